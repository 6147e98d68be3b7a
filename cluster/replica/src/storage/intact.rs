//! Saves the entries before the damage from a log that was put aside. Must never change that log.
//!
//! A node that was a quorum by itself may hold their only copy. They are a log that the node once
//! had, so as a new incarnation it may keep them, and `recover` continues from their end.

use std::sync::Arc;

use quorate_consensus::EntryIndex;
use quorate_log::{Disk, Entry, Log, LogError};

use super::format::Life;
use super::{Past, Storage};

/// About how many bytes of entries are copied in one write.
const WRITE_BYTES: usize = 1 << 20;

impl Storage {
    /// Copies the entries of the `damaged` log that follow the newest checkpoint without a gap.
    /// Call it right after [`Storage::open_damaged`]. Blocks while it reads that log.
    ///
    /// # Errors
    ///
    /// [`LogError`]. The entries that were copied until then stay; open the storage again.
    pub fn keep_intact(&mut self, damaged: Arc<dyn Disk>) -> Result<(), LogError> {
        let Some((label, head)) = self.newest_head().filter(|_| self.past == Past::Doubtful) else {
            return Ok(());
        };
        let next = label.last.next().0;
        // A leader may have replaced entries, or a write was never finished.
        let follows = |part: &Log| {
            let term_at = |index| Some(part.entries(index).next()?.ok()?.1);
            let (first, end) = part.range();
            (first..end).contains(&next)
                && (first == next || term_at(label.last.0) == Some(head.last_term.0))
                && term_at(next) >= Some(head.last_term.0)
        };
        let parts = Log::remains(damaged, self.params.log)?;
        let Some(part) = parts.into_iter().find(follows) else { return Ok(()) };
        let (mut entries, mut first, mut last_term) = (part.entries(next).peekable(), next, 0);
        while entries.peek().is_some() {
            let (mut read, mut bytes) = (Vec::new(), 0);
            while bytes < WRITE_BYTES
                && let Some((_, term, entry)) = entries.next().transpose()?
            {
                (bytes, last_term) = (bytes + entry.len(), term);
                read.push((term, entry));
            }
            let written = read.iter().map(|(term, bytes)| Entry { term: *term, bytes });
            self.log.append(first, &written.collect::<Vec<_>>())?;
            self.log.sync()?;
            first += read.len() as u64;
        }
        // After a later term, the lost part may have replaced these entries before they committed.
        let before = Life::decode(part.state()).ok();
        let before = before
            .filter(|life| life.generation == label.generation && life.hard.term.0 <= last_term);
        let commit = before.map_or(label.last, |life| life.commit.min(EntryIndex(first - 1)));
        self.save_life(Life { commit, ..self.life })
    }
}
