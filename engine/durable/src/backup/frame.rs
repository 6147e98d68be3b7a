//! The frames of a backup: the layout of the file, and how damage and truncation are detected.
//!
//! ```text
//!   start:  "QuorBak\n" 8 | version 4 | random id 16
//!   frame:  kind 4 | body bytes 4 | body checksum 4 | head checksum 4 | body
//! ```
//!
//! Numbers are little-endian, checksums crc32c. Each head checksum continues that of the previous
//! frame, and the first continues the checksum of the start. So frames of another backup, and
//! missing or swapped frames, also show as damage. The head checksum precedes the body, so a wrong
//! length is detected before it is used.

use std::io::{self, Read, Write};

use crc32c::{crc32c, crc32c_append};

use super::RestoreError;

/// The versions: of a plain backup, and of an encrypted one.
pub(super) const PLAIN: u32 = 1;
pub(super) const SEALED: u32 = 2;

const MAGIC: &[u8; 8] = b"QuorBak\n";
const START_BYTES: usize = 8 + 4 + 16;
const HEAD_BYTES: usize = 4 + 4 + 4 + 4;

/// The longest body. A write set has at most 128 MiB, and a piece of an image is at most slightly
/// longer than the longest record.
const BODY_BYTES_MAX: u32 = 256 << 20;

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The database's name and schema, the log indexes and the state hash.
    Head = 1,
    /// A piece of an image.
    Piece = 2,
    /// A log index and its write set.
    WriteSet = 3,
    /// The end mark, without a body: all frames were written.
    End = 4,
    /// The wrapped data key of an encrypted backup.
    Key = 5,
    /// A sealed part of the plain backup.
    Sealed = 6,
    /// A log index of a cluster that is no transaction, and the write set of its calls, if any.
    Item = 7,
}

impl Kind {
    fn of(number: u32) -> Option<Kind> {
        [Kind::Head, Kind::Piece, Kind::WriteSet, Kind::End, Kind::Key, Kind::Sealed, Kind::Item]
            .into_iter()
            .find(|kind| *kind as u32 == number)
    }
}

/// Writes frames.
#[derive(Debug)]
pub(super) struct FrameWriter<W> {
    pub(super) to: W,
    checksum: u32,
}

impl<W: Write> FrameWriter<W> {
    pub(super) fn begin(mut to: W, version: u32) -> io::Result<FrameWriter<W>> {
        let mut start = [0; START_BYTES];
        start[..8].copy_from_slice(MAGIC);
        start[8..12].copy_from_slice(&version.to_le_bytes());
        getrandom::fill(&mut start[12..]).map_err(|error| io::Error::other(error.to_string()))?;
        to.write_all(&start)?;
        Ok(FrameWriter { to, checksum: crc32c(&start) })
    }

    pub(super) fn put(&mut self, kind: Kind, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len()).ok().filter(|length| *length <= BODY_BYTES_MAX);
        let length = length
            .ok_or_else(|| io::Error::other("a part of the backup is too large for one frame"))?;
        let mut head = [0; HEAD_BYTES];
        head[..4].copy_from_slice(&(kind as u32).to_le_bytes());
        head[4..8].copy_from_slice(&length.to_le_bytes());
        head[8..12].copy_from_slice(&crc32c(body).to_le_bytes());
        self.checksum = crc32c_append(self.checksum, &head[..12]);
        head[12..].copy_from_slice(&self.checksum.to_le_bytes());
        self.to.write_all(&head)?;
        self.to.write_all(body)
    }

    /// Writes the end mark.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.put(Kind::End, &[])?;
        self.to.flush()
    }
}

/// The source may be the frames of an encrypted backup, whose errors keep their kind.
fn unread(error: io::Error) -> RestoreError {
    error.downcast().unwrap_or_else(RestoreError::Read)
}

/// Reads frames. Holds one frame in memory, and never allocates for more bytes than arrive.
#[derive(Debug)]
pub(super) struct FrameReader<R> {
    from: R,
    pub(super) is_sealed: bool,
    checksum: u32,
    offset: u64,
    body: Vec<u8>,
}

impl<R: Read> FrameReader<R> {
    pub(super) fn begin(from: R) -> Result<FrameReader<R>, RestoreError> {
        let mut reader =
            FrameReader { from, is_sealed: false, checksum: 0, offset: 0, body: Vec::new() };
        let mut start = [0; START_BYTES];
        match reader.fill(&mut start) {
            Err(RestoreError::Cut { offset }) if offset < START_BYTES as u64 => {
                return Err(RestoreError::NoBackup);
            }
            filled => filled?,
        }
        if !start.starts_with(MAGIC) {
            return Err(RestoreError::NoBackup);
        }
        let version = [8, 9, 10, 11].map(|at| start[at]);
        match u32::from_le_bytes(version) {
            PLAIN => {}
            SEALED => reader.is_sealed = true,
            other => return Err(RestoreError::Version(other)),
        }
        reader.checksum = crc32c(&start);
        Ok(reader)
    }

    /// The next frame. Must not be called after the end mark.
    pub(super) fn next(&mut self) -> Result<(Kind, &[u8]), RestoreError> {
        let at = self.offset;
        let damaged = |why| RestoreError::Damaged { offset: at, why };
        let mut head = [0; HEAD_BYTES];
        self.fill(&mut head)?;
        let [kind, length, checksum, of_head] =
            [0, 4, 8, 12].map(|at| u32::from_le_bytes([0, 1, 2, 3].map(|byte| head[at + byte])));
        self.checksum = crc32c_append(self.checksum, &head[..12]);
        if self.checksum != of_head {
            return Err(damaged("a frame header has a wrong checksum"));
        }
        let kind = Kind::of(kind).ok_or(damaged("a frame has an unknown type"))?;
        if length > BODY_BYTES_MAX {
            return Err(damaged("a frame is too long"));
        }
        self.body.clear();
        // Growing would take up to twice as much. Reading reports a lack of memory.
        let _ = self.body.try_reserve_exact(length as usize);
        let read = self.from.by_ref().take(length.into()).read_to_end(&mut self.body);
        let read = read.map_err(unread)?;
        self.offset += read as u64;
        if read < length as usize {
            return Err(RestoreError::Cut { offset: self.offset });
        }
        if crc32c(&self.body) != checksum {
            return Err(damaged("a frame body has a wrong checksum"));
        }
        Ok((kind, &self.body))
    }

    /// Where the next frame begins.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    fn fill(&mut self, mut to: &mut [u8]) -> Result<(), RestoreError> {
        while !to.is_empty() {
            match self.from.read(to) {
                Ok(0) => return Err(RestoreError::Cut { offset: self.offset }),
                Ok(read) => {
                    self.offset += read as u64;
                    to = &mut to[read..];
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(unread(error)),
            }
        }
        Ok(())
    }
}
