//! The records of the snapshot that a transaction wrote, found by class and id.
//!
//! A record is in one of three forms:
//!
//! | its writes | form |
//! | --- | --- |
//! | plain updates: see [`put_plain`] | the bytes that the write set will have |
//! | one delete | a bit in [`Deleted`] |
//! | any others | a [`Changed`] |
//!
//! A list in order is searched by halving, and a short list linearly. Any other gets a hash table.
//! A filter spares most searches for records that are not there.
//!
//! Invariants: `places` is empty, or has the position of every entry; the `start`s of the entries
//! ascend.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::Arc;

use quorate_schema::ClassId;

use super::deleted::Deleted;
use super::load::KEPT_BYTES;
use super::overlay::{Changed, Own};
use crate::Handle;
use crate::hashing::MultiplyHasher;
use crate::write_set::{self, MAX_WRITE_SET_BYTES, plain_at, plain_image_mut, put_plain};

/// The longest list that is searched linearly.
const SEARCHED_MAX: usize = if cfg!(test) { 8 } else { 128 };

/// With 2048 bits for those 128 records, few searches are in vain.
const FILTER_WORDS: usize = 32;

/// The written records of the snapshot.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// In the order of their first writes.
    list: Vec<Entry>,
    places: HashMap<(ClassId, u64), u32, BuildHasherDefault<MultiplyHasher>>,
    /// A bit for each record of the list, by the last bits of its id.
    filter: [u64; FILTER_WORDS],
    /// The sum of the entries' `growth_bytes`.
    growth_bytes: i64,
    /// Set once a record came out of order.
    is_unsorted: bool,
    /// Set once a record needed a [`Changed`].
    has_others: bool,
    /// The plain updates, one after another.
    encoded: Vec<u8>,
    pub(super) deleted: Deleted,
}

#[derive(Debug)]
struct Entry {
    id: u64,
    class: ClassId,
    /// The length of `encoded` before its first write.
    start: u32,
    /// By how much a plain update is longer than the committed image.
    growth_bytes: i64,
    /// None for a plain update.
    changed: Option<Box<Changed>>,
}

/// What a transaction did to a record of its snapshot.
#[derive(Clone, Copy, Debug)]
pub(super) enum Written<'c> {
    /// A plain update, at the start of these bytes.
    Plain {
        encoded: &'c [u8],
        growth_bytes: i64,
    },
    Deleted,
    Changed(&'c Changed),
}

impl Written<'_> {
    #[inline]
    pub(super) fn is_deleted(self) -> bool {
        matches!(self, Written::Deleted | Written::Changed(Changed { new: None, .. }))
    }
}

impl<'c> Written<'c> {
    /// The new image, which may be slim; none for a delete.
    pub(super) fn image(self) -> Option<&'c [u8]> {
        match self {
            Written::Plain { encoded, .. } => Some(plain_at(encoded).1),
            Written::Deleted => None,
            Written::Changed(changed) => Some(&changed.new.as_ref()?.image),
        }
    }
}

impl Entry {
    #[inline]
    fn record(&self) -> (ClassId, u64) {
        (self.class, self.id)
    }

    /// Its [`Changed`], which a plain update gets now.
    fn unpack(&mut self, encoded: &[u8]) -> &mut Changed {
        let start = self.start as usize;
        self.changed.get_or_insert_with(|| {
            let (Handle { class, creation, .. }, image) = plain_at(&encoded[start..]);
            let image = Arc::from(image);
            let new = Own { class, creation, image, kept: None, keys: None, serial: 0 };
            Box::new(Changed { creation, new: Some(new), added: None })
        })
    }
}

impl Changes {
    pub(super) const fn new() -> Changes {
        Changes {
            list: Vec::new(),
            places: HashMap::with_hasher(BuildHasherDefault::new()),
            filter: [0; FILTER_WORDS],
            growth_bytes: 0,
            is_unsorted: false,
            has_others: false,
            encoded: Vec::new(),
            deleted: Deleted::new(),
        }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty() && self.deleted.is_empty()
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.list.len() + self.deleted.len()
    }

    /// The number of records without those in [`Deleted`].
    pub(super) fn listed(&self) -> usize {
        self.list.len()
    }

    /// A little more than the length of the committed images, if all writes are plain updates.
    #[inline]
    pub(super) fn plain_old_bytes(&self) -> Option<usize> {
        let are_plain = !self.has_others && self.deleted.is_empty();
        are_plain.then(|| (self.encoded.len() as i64 - self.growth_bytes) as usize)
    }

    /// Makes room for so many more plain updates of the length that the present ones have.
    pub(super) fn reserve(&mut self, records: usize) {
        let each_bytes = self.encoded.len().div_ceil(self.list.len().max(1)).max(1);
        let records = records.min(MAX_WRITE_SET_BYTES / each_bytes);
        // Without the memory they grow step by step, and the transaction may never need it.
        let _ = self.list.try_reserve(records);
        let _ = self.encoded.try_reserve(records * each_bytes);
    }

    /// About how long its part of the write set will be, without the `emptied` classes.
    pub(super) fn estimated_bytes(&self, emptied: &[ClassId]) -> usize {
        /// A delete with one short key.
        const DELETE_BYTES: usize = 48;
        let left_out: usize = emptied.iter().map(|class| self.deleted.count_of(*class)).sum();
        self.encoded.len() + MAX_WRITE_SET_BYTES.min(DELETE_BYTES * (self.deleted.len() - left_out))
    }

    /// In debug builds, panics if the hash table does not cover the list.
    #[inline]
    pub(super) fn assert_invariants(&self) {
        let (records, places) = (self.list.len(), self.places.len());
        debug_assert!(places == 0 || places == records, "{places} places for {records} records");
        debug_assert!(places > 0 || !self.needs_table(), "{records} records without a table");
    }

    #[inline]
    fn needs_table(&self) -> bool {
        self.is_unsorted && self.list.len() > SEARCHED_MAX
    }

    #[inline(always)]
    fn position(&self, record: &(ClassId, u64)) -> Option<usize> {
        if self.filter[filter_word(record.1)] >> (record.1 % 64) & 1 == 0 {
            return None;
        }
        let last = self.list.last()?;
        if !self.is_unsorted && last.record() < *record { None } else { self.search(record) }
    }

    #[inline(never)]
    fn search(&self, record: &(ClassId, u64)) -> Option<usize> {
        if !self.places.is_empty() {
            self.places.get(record).map(|at| *at as usize)
        } else if self.is_unsorted {
            self.list.iter().position(|entry| entry.record() == *record)
        } else {
            self.list.binary_search_by_key(record, Entry::record).ok()
        }
    }

    #[inline(always)]
    pub(super) fn contains_key(&self, record: &(ClassId, u64)) -> bool {
        self.position(record).is_some() || self.deleted.contains(record.0, record.1)
    }

    #[inline]
    pub(super) fn get(&self, record: &(ClassId, u64)) -> Option<Written<'_>> {
        match self.position(record) {
            Some(at) => Some(self.written(&self.list[at])),
            None => self.deleted.contains(record.0, record.1).then_some(Written::Deleted),
        }
    }

    #[inline]
    fn written<'c>(&'c self, entry: &'c Entry) -> Written<'c> {
        let Entry { start, growth_bytes, .. } = *entry;
        match &entry.changed {
            Some(changed) => Written::Changed(changed),
            None => Written::Plain { encoded: &self.encoded[start as usize..], growth_bytes },
        }
    }

    /// A record of the list, for a further write.
    #[inline]
    pub(super) fn get_mut(&mut self, record: &(ClassId, u64)) -> Option<&mut Changed> {
        let at = self.position(record)?;
        self.has_others = true;
        Some(self.list[at].unpack(&self.encoded))
    }

    /// Adds a record that is not there.
    #[inline]
    pub(super) fn push(&mut self, (class, id): (ClassId, u64), changed: Changed) {
        let (start, changed) = (self.encoded.len() as u32, Some(Box::new(changed)));
        self.has_others = true;
        self.append(Entry { id, class, start, growth_bytes: 0, changed });
    }

    /// Adds a record that is not there, if [`put_plain`] takes its update, and returns the length
    /// of the new image. `old_bytes` is that of the committed image.
    #[inline(always)]
    pub(super) fn push_plain(
        &mut self,
        record: Handle,
        old_bytes: usize,
        put_image: impl FnOnce(&mut Vec<u8>) -> bool,
    ) -> Option<usize> {
        // Such a transaction cannot commit, and `start` must not overflow.
        if self.encoded.len() > MAX_WRITE_SET_BYTES {
            return None;
        }
        let start = self.encoded.len() as u32;
        let bytes = put_plain(&mut self.encoded, record, put_image)?;
        let growth_bytes = bytes as i64 - old_bytes as i64;
        self.append(Entry {
            id: record.id,
            class: record.class,
            start,
            growth_bytes,
            changed: None,
        });
        Some(bytes)
    }

    /// The position and the image of a record that has only plain updates.
    #[inline]
    pub(super) fn plain(&self, record: Handle) -> Option<(usize, &[u8])> {
        let at = self.position(&(record.class, record.id))?;
        let Written::Plain { encoded, .. } = self.written(&self.list[at]) else { return None };
        let (found, image) = plain_at(encoded);
        (found == record).then_some((at, image))
    }

    /// Gives the plain update at a position another image. False, and nothing changes, if the
    /// bytes of other records would have to move.
    #[inline]
    pub(super) fn replace_plain(&mut self, at: usize, image: &[u8]) -> bool {
        let start = self.list[at].start as usize;
        let old = plain_image_mut(&mut self.encoded[start..]);
        if old.len() == image.len() {
            old.copy_from_slice(image);
            return true;
        }
        if at + 1 < self.list.len() {
            return false;
        }
        let growth_bytes = image.len() as i64 - old.len() as i64;
        self.list[at].growth_bytes += growth_bytes;
        self.growth_bytes += growth_bytes;
        let (record, _) = plain_at(&self.encoded[start..]);
        self.encoded.truncate(start);
        put_plain(&mut self.encoded, record, |to| {
            to.extend_from_slice(image);
            true
        });
        true
    }

    #[inline(always)]
    fn append(&mut self, entry: Entry) {
        let record = entry.record();
        debug_assert!(!self.contains_key(&record), "{record:?} is written already");
        self.is_unsorted |= self.list.last().is_some_and(|last| last.record() > record);
        self.filter[filter_word(entry.id)] |= 1 << (entry.id % 64);
        self.growth_bytes += entry.growth_bytes;
        self.list.push(entry);
        if self.needs_table() || !self.places.is_empty() {
            self.complete_table();
        }
    }

    fn complete_table(&mut self) {
        for at in self.places.len()..self.list.len() {
            let position = u32::try_from(at).expect("no memory holds so many writes");
            let before = self.places.insert(self.list[at].record(), position);
            assert!(before.is_none(), "a record is in the list twice");
        }
    }

    /// The record of the list that was added last.
    pub(super) fn last(&self) -> Option<((ClassId, u64), Written<'_>)> {
        self.list.last().map(|entry| (entry.record(), self.written(entry)))
    }

    /// Removes the record that [`Changes::last`] shows.
    pub(super) fn pop(&mut self) {
        if let Some(last) = self.list.pop() {
            self.growth_bytes -= last.growth_bytes;
            self.places.remove(&last.record());
            self.encoded.truncate(last.start as usize);
        }
    }

    pub(super) fn deleted_of(&self, class: ClassId) -> usize {
        let is_deleted = |entry: &&Entry| entry.class == class && self.written(entry).is_deleted();
        let listed = if self.has_others { self.list.iter().filter(is_deleted).count() } else { 0 };
        listed + self.deleted.count_of(class)
    }

    /// The changes of the write set and their growth, if they stand here as they are needed.
    #[inline]
    pub(super) fn as_written(&self) -> Option<(write_set::Changes<'_>, i64)> {
        (!self.is_unsorted && !self.has_others && self.deleted.is_empty()).then(|| {
            (write_set::Changes::of_plain(&self.encoded, self.list.len()), self.growth_bytes)
        })
    }

    /// Visits all records in the order of class and id, except those of the `emptied` classes.
    #[inline]
    pub(super) fn in_order<'c>(
        &'c self,
        emptied: &[ClassId],
        mut show: impl FnMut((ClassId, u64), Written<'c>),
    ) {
        let mut sorted = Vec::new();
        if self.is_unsorted {
            // Places have 32 bits. One word has a place and a position, and sorts without a branch.
            sorted
                .extend(self.list.iter().enumerate().map(|(at, entry)| entry.id << 32 | at as u64));
            sorted.sort_unstable();
            if self.list.iter().any(|entry| entry.class != self.list[0].class) {
                sorted.sort_by_key(|number| self.list[*number as u32 as usize].class);
            }
        }
        let mut deleted = self.deleted.in_order(emptied);
        let mut next_deleted = deleted.next();
        for rank in 0..self.list.len() {
            let entry = &self.list[sorted.get(rank).map_or(rank, |number| *number as u32 as usize)];
            while let Some(record) = next_deleted.filter(|record| *record < entry.record()) {
                show(record, Written::Deleted);
                next_deleted = deleted.next();
            }
            if !emptied.contains(&entry.class) {
                show(entry.record(), self.written(entry));
            }
        }
        next_deleted.into_iter().chain(deleted).for_each(|record| show(record, Written::Deleted));
    }

    /// Empties it, and keeps the memory of a list of usual length.
    #[inline]
    pub(super) fn clear(&mut self) {
        const KEPT: usize = 1024;
        if self.list.capacity() > KEPT || self.encoded.capacity() > KEPT_BYTES {
            *self = Changes::new();
        }
        // The bit of a record that was taken back may stay, which only costs a search.
        for entry in &self.list {
            self.filter[filter_word(entry.id)] = 0;
        }
        self.growth_bytes = 0;
        self.list.clear();
        self.places.clear();
        self.encoded.clear();
        self.deleted.clear();
        (self.is_unsorted, self.has_others) = (false, false);
    }
}

#[inline(always)]
fn filter_word(id: u64) -> usize {
    id as usize / 64 % FILTER_WORDS
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use quorate_schema::Dictionary;

    use super::*;

    proptest! {
        #[test]
        fn it_is_a_map(steps in prop::collection::vec((0..24, 0..2usize, 1..140u64), 0..200)) {
            let schema = "declare database d; class A { int4 a; }; class B { int4 b; };";
            let dictionary = Dictionary::parse(schema).expect("it is right");
            let (mut changes, mut model) = (Changes::new(), BTreeMap::new());
            for ((step, class, id), number) in steps.into_iter().zip(1..) {
                let class = &dictionary.classes()[class];
                let (record, image) = ((class.id, id), vec![number; usize::from(number) % 7]);
                let handle = Handle { class: class.id, id, creation: 1 };
                let put = |to: &mut Vec<u8>| {
                    to.extend(&image);
                    step > 9
                };
                match step {
                    0 if id < 40 => {
                        changes.clear();
                        model.clear();
                    }
                    0..3 => {
                        changes.last().and_then(|(last, _)| model.remove(&last));
                        changes.pop();
                    }
                    _ if changes.deleted.contains(class.id, id) => {
                        changes.deleted.remove(class.id, id);
                        model.remove(&record);
                    }
                    10.. if changes.plain(handle).is_some() => {
                        let (at, old) = changes.plain(handle).expect("it was just found");
                        let fits = old.len() == image.len() || at + 1 == changes.listed();
                        prop_assert_eq!(changes.replace_plain(at, &image), fits);
                        model.extend(fits.then_some((record, Some(image))));
                    }
                    _ if model.contains_key(&record) => {
                        prop_assert!(changes.get_mut(&record).is_some());
                    }
                    3..5 => {
                        changes.push(record, Changed { creation: 1, new: None, added: None });
                        model.insert(record, None);
                    }
                    5..8 => {
                        changes.deleted.insert(class, id, 0);
                        model.insert(record, None);
                    }
                    _ => {
                        let length = changes.push_plain(handle, 0, put);
                        prop_assert_eq!(length, (step > 9).then_some(image.len()));
                        model.extend(length.map(|_| (record, Some(image))));
                    }
                }
                changes.assert_invariants();
                let image_of = |written: Written<'_>| written.image().map(<[u8]>::to_vec);
                prop_assert_eq!(changes.get(&record).map(image_of), model.get(&record).cloned());
                let mut all = Vec::new();
                changes.in_order(&[], |record, written| all.push((record, image_of(written))));
                prop_assert_eq!(&all, &Vec::from_iter(model.clone()));
                let deleted = all.iter().filter(|(of, image)| of.0 == class.id && image.is_none());
                prop_assert_eq!(changes.deleted_of(class.id), deleted.count());
                if let Some((encoded, growth_bytes)) = changes.as_written() {
                    let bytes = model.values().flatten().map(Vec::len).sum::<usize>();
                    prop_assert_eq!(growth_bytes as usize, bytes);
                    let read =
                        encoded.iter().map(|it| ((it.class, it.id), it.image.map(Vec::from)));
                    prop_assert_eq!(Vec::from_iter(read), all);
                }
            }
        }
    }
}
