//! The end mark: a block that stands where the next batch will begin.
//!
//! ```text
//!   | magic 4 | checksum 4 | highest sequence 8 | zeros to the end of the block
//! ```
//!
//! A batch that is damaged beyond recognition, or zeroed, looks like one that was never written.
//! But each batch overwrites the end mark of its predecessor, and no damage brings that back. So a
//! log whose last whole batch is followed by an end mark has lost nothing that was synced.
//!
//! The checksum covers the log's key and the place, like that of a batch.
//!
//! A mark costs no sync of its own. But one that shares the sync of its batch is mostly lost when
//! that batch is torn, and then nothing shows that no further batch followed. So while batches are
//! short, the blocks ahead of the log are marked in advance.

use std::ops::Range;

use crc32c::crc32c_append;

use crate::LogError;
use crate::batch::{BLOCK_BYTES, Place, seed};
use crate::disk::File;

const MAGIC: [u8; 4] = *b"QLE1";

const USED_BYTES: usize = 16;

/// How far ahead blocks are marked. They are marked again when half of them are used.
const AHEAD_BYTES: u64 = 64 << 10;

/// After a longer batch only its own end is marked: marks ahead would double the bytes written.
const SHORT_BATCH_BYTES: u64 = 16 << 10;

/// The offsets to mark for a batch that ends at `end`, if those before `marked` are marked already.
pub(crate) fn due(end: u64, batch_bytes: u64, marked: u64) -> Range<u64> {
    let block = BLOCK_BYTES as u64;
    let wanted = match batch_bytes <= SHORT_BATCH_BYTES {
        true if marked <= end + AHEAD_BYTES / 2 => end + AHEAD_BYTES,
        _ => end + block,
    };
    let from = marked.max(end);
    from..wanted.max(from)
}

/// Writes an end mark into each block from `place` up to the offset `until`. `highest` is the
/// newest sequence that any batch on the disk may have: the remains of writes that were cut off
/// earlier are no news to the next recovery.
pub(crate) fn write(
    file: &mut dyn File,
    key: u64,
    place: Place,
    until: u64,
    highest: u64,
) -> Result<(), LogError> {
    // Whole blocks, because the system would have to read the rest of a part.
    let mut blocks = vec![0; (until - place.offset) as usize];
    let offsets = (place.offset..until).step_by(BLOCK_BYTES);
    for (block, offset) in blocks.chunks_mut(BLOCK_BYTES).zip(offsets) {
        block[..USED_BYTES].copy_from_slice(&encode(key, Place { offset, ..place }, highest));
    }
    file.write(place.offset, &blocks).map_err(LogError::disk("marking the end of the log"))
}

/// The `highest` of the end mark at `place`; `None` if `bytes` begin with anything else.
pub(crate) fn decode(key: u64, place: Place, bytes: &[u8]) -> Option<u64> {
    let found: &[u8; USED_BYTES] = bytes.first_chunk().filter(|it| it.starts_with(&MAGIC))?;
    let highest = u64::from_le_bytes(*found.last_chunk()?);
    (*found == encode(key, place, highest)).then_some(highest)
}

/// The places at which the batch after `end` may begin: there, and at the start of the file that
/// the state file names, if that is another one.
pub(crate) fn places(end: Option<Place>, file: u32) -> impl Iterator<Item = Place> {
    let is_other = file != 0 && end.is_none_or(|end| end.file != file);
    end.into_iter().chain(is_other.then_some(Place { file, offset: 0 }))
}

fn encode(key: u64, place: Place, highest: u64) -> [u8; USED_BYTES] {
    let highest = highest.to_le_bytes();
    let mut bytes = [0; USED_BYTES];
    bytes[..4].copy_from_slice(&MAGIC);
    bytes[4..8].copy_from_slice(&crc32c_append(seed(key, place), &highest).to_le_bytes());
    bytes[8..].copy_from_slice(&highest);
    bytes
}
