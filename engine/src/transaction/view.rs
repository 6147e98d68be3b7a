//! The indexes as a transaction sees them: the entries of its snapshot, minus the entries it
//! removed, plus its own.
//!
//! An ordered index is walked by its entries, (key, record). A hash index cannot be walked: a
//! cursor meets all records in the order of their places, or looks up the records with one key.

use std::ops::Bound;

use quorate_schema::{ClassDef, IndexDef, IndexKind};
use quorate_store::Entries;

use super::Transaction;
use super::overlay::{EntryKey, Own, RecordKey};
use crate::keys;
use crate::store::{ClassView, KeyBytes, class_in};

/// An index of a class, with its position among the indexes of the class.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place<'c> {
    pub(super) class: &'c ClassDef,
    pub(super) index: &'c IndexDef,
    pub(super) position: usize,
}

impl<'c> Transaction<'c> {
    /// The class as the snapshot has it.
    #[inline]
    pub(super) fn table(&self, class: &ClassDef) -> ClassView<'_> {
        class_in(&self.snapshot, class)
    }

    pub(super) fn place(&self, class: &'c ClassDef, index: &'c IndexDef) -> Place<'c> {
        debug_assert_eq!(index.class, class.id, "index {} is of another class", index.name);
        Place { class, index, position: keys::position(self.dictionary(), index) }
    }

    /// The first record from `from` on that has exactly this key.
    pub(super) fn first_with(
        &self,
        place: Place<'_>,
        key: &[u8],
        from: Bound<RecordKey>,
    ) -> Option<RecordKey> {
        let Place { class, index, position } = place;
        let (table, dictionary) = (self.table(class), self.dictionary());
        let first_from = |least| table.ids_of_from(dictionary, index, position, key, least).next();
        let committed = first_from(match from {
            Bound::Included(RecordKey::Committed(id)) => id,
            Bound::Excluded(RecordKey::Committed(id)) => id + 1,
            Bound::Unbounded => 0,
            Bound::Included(_) | Bound::Excluded(_) => u64::MAX,
        });
        let mut state = self.state.borrow_mut();
        let overlay = &mut state.overlay;
        if overlay.is_index_unchanged(index.id) {
            return committed.map(RecordKey::Committed);
        }
        let own = overlay.own_with(index.id, key, from);
        if committed.is_none() || !overlay.has_removed(index.id) {
            return first(committed.map(RecordKey::Committed), own);
        }
        let key = KeyBytes::from(key);
        let entry = |id: u64| (key.clone(), RecordKey::Committed(id));
        // A gap may extend into other keys: then no entry of this key is left.
        let committed = overlay.pass_removed(index.id, committed.map(entry), true, |last| {
            let last = last.1.committed().filter(|_| last.0 == key)?;
            first_from(last + 1).map(entry)
        });
        first(committed.filter(|found| found.0 == key).map(|found| found.1), own)
    }

    /// The last record up to `to` that has exactly this key.
    pub(super) fn last_with(
        &self,
        place: Place<'_>,
        key: &[u8],
        to: Bound<RecordKey>,
    ) -> Option<RecordKey> {
        let Place { class, index, position } = place;
        let (table, dictionary) = (self.table(class), self.dictionary());
        let last_to = |most| table.ids_of_up_to(dictionary, index, position, key, most).next();
        let committed = last_to(match to {
            Bound::Included(RecordKey::Committed(id)) => id,
            Bound::Excluded(RecordKey::Committed(id)) => id.saturating_sub(1),
            _ => u64::MAX,
        });
        let mut state = self.state.borrow_mut();
        let overlay = &mut state.overlay;
        let key = KeyBytes::from(key);
        let entry = |id: u64| (key.clone(), RecordKey::Committed(id));
        let committed = overlay.pass_removed(index.id, committed.map(entry), false, |first| {
            let first = first.1.committed().filter(|_| first.0 == key)?;
            last_to(first - 1).map(entry)
        });
        let high = match to {
            Bound::Unbounded => Bound::Included((key.clone(), RecordKey::Provisional(u64::MAX))),
            to => to.map(|to| (key.clone(), to)),
        };
        let own = overlay.own_up_to(index.id, &high).filter(|own| own.0 == key);
        committed.filter(|found| found.0 == key).max(own).map(|found| found.1)
    }

    /// The first entry of an ordered index in `low..`, below `high` if there is one.
    pub(super) fn first_entry(
        &self,
        place: Place<'_>,
        low: Bound<EntryKey>,
        high: Option<&[u8]>,
    ) -> Option<EntryKey> {
        self.first_entry_by(&mut self.table(place.class).ordered(place.position), place, low, high)
    }

    /// The same with the index's `entries`. If they are at `low`, no search is needed.
    pub(super) fn first_entry_by(
        &self,
        entries: &mut Entries<'_>,
        place: Place<'_>,
        low: Bound<EntryKey>,
        high: Option<&[u8]>,
    ) -> Option<EntryKey> {
        debug_assert_eq!(place.index.kind, IndexKind::Tree, "a hash index has no order");
        let mut state = self.state.borrow_mut();
        let (overlay, index) = (&mut state.overlay, place.index.id);
        let is_there = match &low {
            Bound::Included((key, record)) => seek(entries, key, *record, true),
            Bound::Excluded((key, record)) => go_past(entries, key, *record),
            Bound::Unbounded => entries.first(),
        };
        let committed = is_there.then(|| entry_at(entries));
        let committed = overlay.pass_removed(index, committed, true, |(key, record)| {
            go_past(entries, key, *record).then(|| entry_at(entries))
        });
        let found = first(committed, overlay.own_from(index, &low))?;
        debug_assert!(
            std::ops::RangeBounds::contains(&(low, Bound::Unbounded), &found),
            "a step back"
        );
        high.is_none_or(|high| &*found.0 < high).then_some(found)
    }

    /// The last entry of an ordered index in `..high`, from `low` on.
    pub(super) fn last_entry(
        &self,
        place: Place<'_>,
        low: &[u8],
        high: Bound<EntryKey>,
    ) -> Option<EntryKey> {
        debug_assert_eq!(place.index.kind, IndexKind::Tree, "a hash index has no order");
        let mut state = self.state.borrow_mut();
        let (overlay, index) = (&mut state.overlay, place.index.id);
        let mut entries = self.table(place.class).ordered(place.position);
        let is_there = match &high {
            Bound::Included((key, record)) => seek_back(&mut entries, key, *record, true),
            Bound::Excluded((key, record)) => seek_back(&mut entries, key, *record, false),
            Bound::Unbounded => entries.last(),
        };
        let committed = is_there.then(|| entry_at(&mut entries));
        let committed = overlay.pass_removed(index, committed, false, |(key, record)| {
            seek_back(&mut entries, key, *record, false).then(|| entry_at(&mut entries))
        });
        let found = overlay.own_up_to(index, &high).max(committed)?;
        debug_assert!(
            std::ops::RangeBounds::contains(&(Bound::Unbounded, high), &found),
            "a step forward"
        );
        (&*found.0 >= low).then_some(found)
    }

    /// The first record of a class from `from` on.
    pub(super) fn first_record(
        &self,
        class: &ClassDef,
        from: Bound<RecordKey>,
    ) -> Option<RecordKey> {
        let overlay = &mut self.state.borrow_mut().overlay;
        let least = match from {
            Bound::Included(RecordKey::Committed(id)) => Some(id),
            Bound::Excluded(RecordKey::Committed(id)) => Some(id + 1),
            Bound::Unbounded => Some(0),
            Bound::Included(_) | Bound::Excluded(_) => None,
        };
        let mut committed = least.into_iter().flat_map(|id| self.table(class).records_from(id));
        let committed = committed.find(|(id, _)| !overlay.has_deleted(class.id, *id));
        if let Some((id, _)) = committed {
            return Some(RecordKey::Committed(id));
        }
        let low = match from {
            Bound::Included(RecordKey::Provisional(number)) => Bound::Included(number),
            Bound::Excluded(RecordKey::Provisional(number)) => Bound::Excluded(number),
            _ => Bound::Unbounded,
        };
        let own = overlay.inserted_of(class.id).from(&low).find(|(_, own)| own.class == class.id);
        own.map(|(number, _)| RecordKey::Provisional(*number))
    }

    /// The last record of a class up to `to`.
    pub(super) fn last_record(&self, class: &ClassDef, to: Bound<RecordKey>) -> Option<RecordKey> {
        let overlay = &mut self.state.borrow_mut().overlay;
        let high = match to {
            Bound::Included(RecordKey::Provisional(number)) => Some(Bound::Included(number)),
            Bound::Excluded(RecordKey::Provisional(number)) => Some(Bound::Excluded(number)),
            Bound::Unbounded => Some(Bound::Unbounded),
            Bound::Included(_) | Bound::Excluded(_) => None,
        };
        let is_of_class = |(_, own): &(&u64, &Own)| own.class == class.id;
        let inserted = overlay.inserted_of(class.id);
        let own = high.and_then(|high| inserted.up_to(&high).find(is_of_class));
        if let Some((number, _)) = own {
            return Some(RecordKey::Provisional(*number));
        }
        let mut most = match to {
            Bound::Included(RecordKey::Committed(id)) => id,
            Bound::Excluded(RecordKey::Committed(id)) => id.checked_sub(1)?,
            _ => u64::MAX,
        };
        loop {
            let (id, _) = self.table(class).record_up_to(most)?;
            if !overlay.has_deleted(class.id, id) {
                return Some(RecordKey::Committed(id));
            }
            most = id.checked_sub(1)?;
        }
    }
}

fn first<T: Ord>(a: Option<T>, b: Option<T>) -> Option<T> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

/// The snapshot's entry at which `entries` stands.
pub(super) fn entry_at(entries: &mut Entries<'_>) -> EntryKey {
    let id = entries.id().expect("it is at an entry");
    (KeyBytes::from(entries.key()), RecordKey::Committed(id))
}

/// Committed entries precede own ones with an equal key.
pub(super) fn seek(
    entries: &mut Entries<'_>,
    key: &[u8],
    record: RecordKey,
    is_included: bool,
) -> bool {
    match record {
        RecordKey::Committed(id) => entries.seek(key, id, is_included),
        RecordKey::Provisional(_) => entries.seek(key, u64::MAX, false),
    }
}

pub(super) fn seek_back(
    entries: &mut Entries<'_>,
    key: &[u8],
    record: RecordKey,
    is_included: bool,
) -> bool {
    match record {
        RecordKey::Committed(id) => entries.seek_back(key, id, is_included),
        RecordKey::Provisional(_) => entries.seek_back(key, u64::MAX, true),
    }
}

/// Moves to the first entry after this one.
fn go_past(entries: &mut Entries<'_>, key: &[u8], record: RecordKey) -> bool {
    let is_here = entries.id().map(RecordKey::Committed) == Some(record) && entries.key() == key;
    if is_here { entries.next() } else { seek(entries, key, record, false) }
}
