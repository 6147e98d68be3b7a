//! A batch: entries that are written together, in whole blocks of a file.
//!
//! ```text
//!   header:   | magic 4 | checksum 4 | sequence 8 | previous 8 | synced 8 | first 8 |
//!             | entries 4 | flags 1 | last term 3 | body bytes 4 | body checksum 4 |
//!   body:     | term 8 | length 4 | bytes ... | term 8 | length 4 | bytes ... | ...
//!   then zeros to the end of the block
//! ```
//!
//! Numbers are little-endian. Checksums are seeded with the log's key, the file and the offset, so
//! bytes written to the wrong place, or by another log, are not a valid batch. Sequence numbers
//! only grow, so a batch left from an earlier use of the file is older than all live batches.

use std::ops::Range;

use crc32c::crc32c_append;

/// Writes begin and end at multiples of this: a torn one never touches another batch.
pub(crate) const BLOCK_BYTES: usize = 4096;

pub(crate) const HEADER_BYTES: usize = 56;
pub(crate) const ENTRY_HEADER_BYTES: usize = 12;

const MAGIC: u32 = u32::from_le_bytes(*b"QLB1");

/// Flag: all entries before this batch are discarded, and the log restarts here.
const ANEW: u32 = 1;

/// Flag: the body is encrypted. It only shows what the files are once their state file is lost;
/// whether a body is decrypted depends on the disk's seal alone.
const SEALED: u32 = 2;

/// The location of a batch, which its checksums cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// The number in the file's name.
    pub(crate) file: u32,
    pub(crate) offset: u64,
}

/// The header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) sequence: u64,
    /// The sequence of the batch before it; 0 if it is the first one.
    pub(crate) previous: u64,
    /// Every batch of the log up to this one was on stable storage when this one was written.
    pub(crate) synced: u64,
    /// The log index of its first entry.
    pub(crate) first: u64,
    pub(crate) entries: u32,
    /// The term of its last entry, for the case that the body is broken; 0 if it is not given.
    pub(crate) last_term: u32,
    pub(crate) is_anew: bool,
    pub(crate) is_sealed: bool,
    pub(crate) body_bytes: u32,
    pub(crate) body_checksum: u32,
}

impl Header {
    /// A term as [`Header::last_term`], which has three bytes.
    pub(crate) fn short_term(term: u64) -> u32 {
        if term < 1 << 24 { term as u32 } else { 0 }
    }

    /// The length of the batch with its padding, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        (HEADER_BYTES + self.body_bytes as usize).next_multiple_of(BLOCK_BYTES)
    }

    fn flags(&self) -> u32 {
        (if self.is_anew { ANEW } else { 0 }) | if self.is_sealed { SEALED } else { 0 }
    }

    /// What an encrypted body is bound to: its log, its place and its header.
    pub(crate) fn context(&self, key: u64, place: Place) -> [[u8; 8]; 9] {
        let Header { sequence, previous, synced, first, .. } = *self;
        let [file, entries, flags] = [place.file, self.entries, self.flags()].map(u64::from);
        [key, file, place.offset, sequence, previous, synced, first, entries, flags]
            .map(u64::to_le_bytes)
    }

    /// Whether an unchecked header is that of an encrypted batch; `None` if it is no header.
    pub(crate) fn looks_sealed(bytes: &[u8; HEADER_BYTES]) -> Option<bool> {
        bytes.starts_with(&MAGIC.to_le_bytes()).then_some(u32::from(bytes[44]) & SEALED != 0)
    }

    fn encode(&self, key: u64, place: Place) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let mut at = 8;
        let mut put = |part: &[u8]| {
            bytes[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        };
        for long in [self.sequence, self.previous, self.synced, self.first] {
            put(&long.to_le_bytes());
        }
        let flags_and_term = self.flags() | self.last_term << 8;
        for short in [self.entries, flags_and_term, self.body_bytes, self.body_checksum] {
            put(&short.to_le_bytes());
        }
        bytes[..4].copy_from_slice(&MAGIC.to_le_bytes());
        let checksum = crc32c_append(seed(key, place), &bytes[8..]);
        bytes[4..8].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Decodes the header at `place`; `None` if there is no valid one.
    pub(crate) fn decode(key: u64, place: Place, bytes: &[u8]) -> Option<Header> {
        let bytes: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let short = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| bytes[at + byte]));
        let long = |at: usize| u64::from(short(at)) | u64::from(short(at + 4)) << 32;
        if short(0) != MAGIC || short(4) != crc32c_append(seed(key, place), &bytes[8..]) {
            return None;
        }
        let header = Header {
            sequence: long(8),
            previous: long(16),
            synced: long(24),
            first: long(32),
            entries: short(40),
            last_term: short(44) >> 8,
            is_anew: short(44) & ANEW != 0,
            is_sealed: short(44) & SEALED != 0,
            body_bytes: short(48),
            body_checksum: short(52),
        };
        // The log never writes other values, so reject them even if the checksum matches.
        let is_sound = header.sequence > header.previous
            && header.first > 0
            && header.entries > 0
            && header.first.checked_add(header.entries.into()).is_some();
        is_sound.then_some(header)
    }

    /// True if this block, which has no valid header, looks like the damaged start of a batch that
    /// follows batch `newest`. Old data in a reused file hardly does.
    pub(crate) fn resembles(block: &[u8; BLOCK_BYTES], newest: u64) -> bool {
        let is = |at: usize, value: u64| block[at..at + 8] == value.to_le_bytes();
        let signs = [block.starts_with(&MAGIC.to_le_bytes()), is(8, newest + 1), is(16, newest)];
        // A zeroed header is followed by a small term, and by a length.
        let (header, body) = block.split_at(HEADER_BYTES);
        let is_zeroed =
            header == [0; HEADER_BYTES] && body[4..8] == [0; 4] && body[8..12] != [0; 4];
        is_zeroed || signs.into_iter().filter(|sign| *sign).count() >= 2
    }

    /// True if `body` is the body that was written with this header.
    pub(crate) fn fits(&self, key: u64, place: Place, body: &[u8]) -> bool {
        body.len() == self.body_bytes as usize
            && crc32c_append(seed(key, place), body) == self.body_checksum
    }
}

pub(crate) fn seed(key: u64, place: Place) -> u32 {
    let start = crc32c_append(0, &key.to_le_bytes());
    let start = crc32c_append(start, &place.file.to_le_bytes());
    crc32c_append(start, &place.offset.to_le_bytes())
}

/// Completes a batch: fills in the header and pads to whole blocks. The body starts
/// [`HEADER_BYTES`] into `bytes`.
pub(crate) fn finish(key: u64, place: Place, header: Header, bytes: &mut Vec<u8>) -> Header {
    let body = &bytes[HEADER_BYTES..];
    let header = Header {
        body_bytes: u32::try_from(body.len()).expect("limited by Log::append"),
        body_checksum: crc32c_append(seed(key, place), body),
        ..header
    };
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode(key, place));
    bytes.resize(header.bytes(), 0);
    header
}

/// Appends an entry to a body.
pub(crate) fn put_entry(to: &mut Vec<u8>, term: u64, head: &[u8], bytes: &[u8]) {
    to.extend_from_slice(&term.to_le_bytes());
    to.extend_from_slice(&((head.len() + bytes.len()) as u32).to_le_bytes());
    to.extend_from_slice(head);
    to.extend_from_slice(bytes);
}

/// The entry that starts at `at` in a body: its term, and where its bytes are.
pub(crate) fn entry_at(body: &[u8], at: usize) -> Option<(u64, Range<usize>)> {
    let (term, rest) = body.get(at..)?.split_first_chunk()?;
    let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    let start = at + ENTRY_HEADER_BYTES;
    let end = start.checked_add(length).filter(|end| *end <= body.len())?;
    Some((u64::from_le_bytes(*term), start..end))
}
