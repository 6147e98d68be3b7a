//! The note of a node's id and of its cluster's list, as of the last time that the node was ready.
//!
//! It tells a program how to open the folder without reading the data. The node itself never reads
//! it: the roster in its state is newer.

use std::io;
use std::sync::Arc;

use quorate_log::Disk;

use super::{Storage, placed};

const NAME: &str = "seat";

/// The place of the note.
#[derive(Debug)]
pub(crate) struct Seat(pub(crate) Arc<dyn Disk>);

impl Storage {
    /// The note stays within reach while another thread has the storage.
    pub(crate) fn seat(&self) -> Seat {
        Seat(Arc::clone(&self.disk))
    }
}

impl Seat {
    /// The content; `None` if there is no note, or a damaged one, which the next start replaces.
    pub(crate) fn read(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(placed::read(&*self.0, NAME)?.and_then(Result::ok).map(|found| found.content))
    }

    /// Replaces the note, unless it has this content.
    pub(crate) fn write(&self, content: &[u8]) -> io::Result<()> {
        if self.read()?.as_deref() == Some(content) {
            return Ok(());
        }
        placed::write(&*self.0, NAME, content)
    }
}
