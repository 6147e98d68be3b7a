//! The note that a node without state has promised to form a cluster.
//!
//! The cluster's first members are fixed incarnations. A node that is killed between its promise
//! and its first checkpoint must come back as the same one, or the members that were faster may
//! lack a quorum for ever. The note counts only as long as the node has no state.
//!
//! ```text
//!   place 16 | crc32c of the rest 4 | incarnation 16 | run 4
//! ```

use quorate_log::{Disk, LogError};
use quorate_schema::bytes::{Reader, Writer};

use super::placed;

const NAME: &str = "promise";

/// Stores the incarnation that promises, and how many processes ran as it before this one.
pub(super) fn write(disk: &dyn Disk, incarnation: u128, run: u32) -> Result<(), LogError> {
    let mut writer = Writer::new();
    writer.u128(incarnation);
    writer.u32(run);
    placed::write(disk, NAME, &writer.finish())
        .map_err(LogError::disk("storing the bootstrap marker"))
}

/// The incarnation and run of the note. A copy does not count: the original may have got a state.
pub(super) fn read(disk: &dyn Disk) -> Result<Option<(u128, u32)>, LogError> {
    let found =
        placed::read(disk, NAME).map_err(LogError::disk("checking for the bootstrap marker"))?;
    let found = found.and_then(Result::ok).filter(|found| !found.is_copy);
    Ok(found.and_then(|found| {
        let mut reader = Reader::new(&found.content);
        reader.u128().ok().zip(reader.u32().ok())
    }))
}

/// Empties the note, so that it does not count again if the node's state is deleted.
pub(super) fn clear(disk: &dyn Disk) -> Result<(), LogError> {
    disk.create(NAME, &[], 0).map(drop).map_err(LogError::disk("clearing the bootstrap marker"))
}
