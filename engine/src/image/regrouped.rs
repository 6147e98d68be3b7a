//! The order of an index without its key suffix, for a guest or a backup of an older release.
//!
//! Records with equal values are in the order of their suffixes here, and of their ids there. So
//! each group of them is read to its end and sorted, which takes 8 bytes for each of its records.

use quorate_schema::{ClassId, Dictionary};

use crate::store::{ClassView, KeyBytes};

/// How many entries are read at once, unless their last group is longer.
const ENTRIES: usize = if cfg!(debug_assertions) { 8 } else { 4096 };

/// Whole groups of one index.
#[derive(Debug)]
pub(super) struct Regrouped {
    pub(super) class: ClassId,
    pub(super) position: usize,
    /// In the order of the index without its suffix.
    pub(super) ids: Vec<u64>,
    /// The last entry that was read, if more follow.
    pub(super) last: Option<(KeyBytes, u64)>,
}

impl Regrouped {
    /// Reads the groups behind the entry `after`. None if the index has no suffix.
    pub(super) fn read(
        suffixed: &Dictionary,
        table: &ClassView<'_>,
        (class, position): (ClassId, usize),
        after: Option<&(KeyBytes, u64)>,
    ) -> Option<Regrouped> {
        let index = &suffixed.classes()[class.0 as usize].indexes[position];
        suffixed.key_suffix(index)?;
        let mut entries = table.ordered(position);
        let mut is_there = match after {
            Some((key, id)) => entries.seek(key, *id, false),
            None => entries.first(),
        };
        let mut ids = Vec::new();
        while is_there && ids.len() < ENTRIES {
            let group = KeyBytes::from(suffixed.split_key(index, entries.key()).0);
            let start = ids.len();
            // No key is the start of another, so the start tells the group.
            while is_there && entries.key().starts_with(&group) {
                ids.extend(entries.id());
                is_there = entries.next();
            }
            ids[start..].sort_unstable();
        }
        let mut last = None;
        if is_there {
            entries.prev();
            last = entries.id().map(|id| (KeyBytes::from(entries.key()), id));
        }
        Some(Regrouped { class, position, ids, last })
    }
}
