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
//! The mark is written with the batch before it and shares its sync. The checksum covers the log's
//! key and the place, like that of a batch.

use crc32c::crc32c_append;

use crate::LogError;
use crate::batch::{BLOCK_BYTES, Place, seed};
use crate::disk::File;

const MAGIC: [u8; 4] = *b"QLE1";

const USED_BYTES: usize = 16;

/// Writes an end mark. `highest` is the newest sequence that any batch on the disk may have: the
/// remains of writes that were cut off earlier are no news to the next recovery.
pub(crate) fn write(
    file: &mut dyn File,
    key: u64,
    place: Place,
    highest: u64,
) -> Result<(), LogError> {
    // A whole block, because the system would have to read the rest of a part.
    let mut block = [0; BLOCK_BYTES];
    block[..USED_BYTES].copy_from_slice(&encode(key, place, highest));
    file.write(place.offset, &block).map_err(LogError::disk("marking the end of the log"))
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
