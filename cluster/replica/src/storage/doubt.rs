//! The note that a background sync failed.
//!
//! A node that does not wait for its disk has by then acknowledged entries that may be lost when
//! its process ends. The next process finds the note, and rejoins as a new incarnation.

use std::io;

use quorate_log::{Disk, LogError};

/// The note's file; it is not empty while the note applies.
const NAME: &str = "doubt";

/// Writes the note, or clears it.
pub(super) fn note(disk: &dyn Disk, is_there: bool) -> io::Result<()> {
    let content: &[u8] = if is_there { b"a sync failed" } else { b"" };
    disk.create(NAME, content, content.len() as u64).map(drop)
}

/// True if the note is there.
pub(super) fn is_noted(disk: &dyn Disk) -> Result<bool, LogError> {
    let failed = LogError::disk("checking for an earlier fsync failure");
    match disk.open(NAME).and_then(|file| file.bytes()) {
        Ok(bytes) => Ok(bytes > 0),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(failed(error)),
    }
}
