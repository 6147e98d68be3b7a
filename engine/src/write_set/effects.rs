//! What a write set does to each class, for an operator who looks for one commit in a log.

use std::collections::BTreeMap;

use quorate_schema::ClassId;

use super::WriteSet;

/// How many records of one class a write set inserts, updates and deletes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Effect {
    /// The new records.
    pub inserted: u64,
    /// The changed ones.
    pub updated: u64,
    /// The removed ones, also those of a class that is emptied.
    pub deleted: u64,
}

impl WriteSet<'_> {
    /// Its effect on each class that it writes.
    pub fn effects(&self) -> BTreeMap<ClassId, Effect> {
        let mut effects = BTreeMap::<ClassId, Effect>::new();
        for insert in self.inserts.iter() {
            effects.entry(insert.class).or_default().inserted += 1;
        }
        for change in self.changes.iter() {
            let effect = effects.entry(change.class).or_default();
            match change.image {
                Some(_) => effect.updated += 1,
                None => effect.deleted += 1,
            }
        }
        for addition in &self.additions {
            effects.entry(addition.class).or_default().updated += 1;
        }
        for emptying in &self.emptied {
            effects.entry(emptying.class).or_default().deleted += emptying.records;
        }
        effects
    }
}
