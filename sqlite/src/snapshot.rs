//! The bytes of a file at one moment, for programs that copy it as they would a plain one.

use std::io::{self, Write};
use std::sync::Arc;

use crate::classes::PAGE_BYTES;
use crate::files::Slot;
use crate::reads::Reads;
use crate::{Error, Files, Folder};

const CHUNK_BYTES: usize = 64 * PAGE_BYTES;

/// A read transaction on a file. It does not count as an open connection.
pub struct Snapshot {
    slot: Arc<Slot>,
    /// The file's size.
    pub bytes: u64,
    /// Differs after each commit.
    pub stamp: u64,
    /// Why it may lack acknowledged commits.
    pub doubt: Option<String>,
}

impl Snapshot {
    /// Begins one, as fresh as the settings of `quorate sqlite run` ask.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`], and the errors of a read.
    pub fn of(files: &Files, name: &str) -> Result<Snapshot, Error> {
        let (slot, _) = files.open_slot(name, false, Reads::of(&Folder::setting, false)?)?;
        let mut guard = slot.lock();
        let file = guard.as_mut().ok_or(Error::Closed)?;
        let doubt = file.confirm()?.map(|why| why.cause().to_string());
        file.begin(&mut [])?;
        let head = file.base;
        drop(guard);
        match head.bytes {
            0 => Err(Error::Missing(name.to_owned())),
            bytes => Ok(Snapshot { slot, bytes, stamp: head.stamp, doubt }),
        }
    }

    /// Writes a plain SQLite file that is [marked as a copy](Folder::mark_copy).
    ///
    /// # Errors
    ///
    /// Those of `into`, or if the database has needed the snapshot's memory.
    pub fn write_to(&self, into: &mut dyn Write) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        for offset in (0..self.bytes).step_by(CHUNK_BYTES) {
            let chunk = &mut buffer[..(self.bytes - offset).min(CHUNK_BYTES as u64) as usize];
            let read = self.slot.lock().as_mut().map(|file| file.read_shifted(offset, chunk));
            read.unwrap_or(Err(Error::Closed)).map_err(io::Error::other)?;
            if offset == 0 {
                Folder::mark_copy(chunk);
            }
            into.write_all(chunk)?;
        }
        Ok(())
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
