//! The past of a stopped node: its older checkpoint, and the entries after that. Must never write.

use quorate_consensus::{Entry, EntryIndex, Term};
use quorate_durable::DurableError;
use quorate_engine::Applier;

use super::Storage;
use super::format::{Label, decode_entry};
use crate::replica::Stored;

impl Storage {
    /// Puts the oldest checkpoint that the log continues into an empty database.
    ///
    /// # Errors
    ///
    /// There is none that can be read, or memory is short.
    pub fn rewind(&self, applier: &Applier) -> Result<Stored, DurableError> {
        self.check_has_state()?;
        let mut usable = Vec::new();
        for slot in &self.slots {
            usable.extend(slot.label.filter(|label| self.continues(*label)).map(|it| (it, slot)));
        }
        usable.sort_by_key(|(label, _)| *label);
        let mut why = "there is none".to_owned();
        for (label, slot) in usable {
            match slot.install(label, applier) {
                Ok(stored) => return Ok(stored),
                Err(error) if error.is_no_memory() => return Err(error),
                Err(error) => why = error.to_string(),
            }
        }
        Err(DurableError::NoCheckpoint { first: self.log.range().0, why })
    }

    fn continues(&self, label: Label) -> bool {
        let (first, end) = self.log.range();
        let is_newest = self.newest_head().is_some_and(|(newest, _)| newest == label);
        let has_next = first <= label.last.next().0 && label.last.next().0 < end;
        label.generation == self.life.generation && (has_next || is_newest)
    }

    /// The last entry that the node had recorded as committed. It records that some time later, so
    /// after a crash further entries may have been acknowledged.
    pub fn known_commit(&self) -> EntryIndex {
        self.life.commit
    }

    /// The entries after `last`, committed or not.
    pub fn entries_after(
        &self,
        last: EntryIndex,
    ) -> impl Iterator<Item = Result<Entry, DurableError>> {
        let mut next = last.next();
        self.log.entries(next.0).map_while(move |read| {
            let (index, term, bytes) = match read {
                Ok(read) => read,
                Err(error) => return Some(Err(error.into())),
            };
            if index != next.0 {
                return None;
            }
            next = next.next();
            let entry = decode_entry(self.life.generation, EntryIndex(index), Term(term), &bytes);
            entry.map_err(|error| DurableError::of_entry(index, error)).transpose()
        })
    }
}
