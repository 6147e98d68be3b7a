//! Reading committed entries again, for a follower that lacks more than its leader keeps in memory.

use quorate_consensus::{Entry, EntryIndex, Term};
use quorate_durable::DurableError;
use quorate_log::Excerpt;

use super::Storage;
use super::format::decode_entry;
use crate::replica::LogRead;

/// A [`LogRead`] that any thread can carry out.
#[derive(Debug)]
pub struct LogReader {
    excerpt: Excerpt,
    generation: u32,
    from: EntryIndex,
    upto: EntryIndex,
}

impl Storage {
    /// Prepares a read without reading. None if the log does not reach back so far, or is too long.
    ///
    /// # Errors
    ///
    /// A file cannot be opened. The log stays usable.
    pub fn log_reader(&self, read: &LogRead) -> Result<Option<LogReader>, DurableError> {
        let LogRead { from, upto, .. } = *read;
        let (first, end) = self.log.range();
        // Until the next write, the log may have void entries under a checkpoint's indexes.
        if self.begins_anew || !(first..end).contains(&from.0) {
            return Ok(None);
        }
        if read.rest_bytes_max.is_some_and(|most| self.log.bytes_from(from.0) > most) {
            return Ok(None);
        }
        let excerpt = self.log.excerpt(from.0..=upto.0, read.bytes)?;
        Ok(Some(LogReader { excerpt, generation: self.life.generation, from, upto }))
    }
}

impl LogReader {
    /// The entries. None if they belong to a state that this node has replaced since.
    ///
    /// # Errors
    ///
    /// The disk fails, or the entries are damaged or were overwritten. The log stays usable.
    pub fn read(self) -> Result<Option<Vec<Entry>>, DurableError> {
        let LogReader { excerpt, generation, from, upto } = self;
        let mut entries = Vec::new();
        excerpt.read(|index, term, bytes| {
            if (from.0..=upto.0).contains(&index) {
                let entry = decode_entry(generation, EntryIndex(index), Term(term), bytes);
                entries.push(entry.map_err(|error| DurableError::of_entry(index, error)));
            }
        })?;
        entries.into_iter().collect()
    }
}
