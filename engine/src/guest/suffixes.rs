//! Write sets to and from a guest whose release cannot read key suffixes.
//!
//! Such a guest gets the schema [without them](Dictionary::without_key_suffixes). Its records are
//! the node's, and it makes its own keys of them. A write set depends on the suffixes in two
//! places only: the keys that its changes give up, and its byte delta.
//!
//! The guest's reads need no conversion. Each key with a suffix is also certified without it, under
//! the same index (`certify::suffixes`), and that is the key which the guest has read.

use std::sync::Arc;

use quorate_schema::{ClassId, Dictionary, Type};
use quorate_store::Reader;

use crate::elements::{Difference, Entry, by_position};
use crate::keys::key_of;
use crate::store::ClassView;
use crate::write_set::{
    Change, ChangeWriter, Changes, Draft, Kind, Rekeyed, Removed, WriteSet, stamp,
};

/// A schema with suffixes, and the same without them.
#[derive(Clone, Copy)]
pub(crate) struct Schemas<'d> {
    pub(crate) suffixed: &'d Dictionary,
    pub(crate) plain: &'d Dictionary,
}

impl Schemas<'_> {
    /// An applied write set, or a part of one, as the guest must apply it.
    pub(super) fn for_guest(self, bytes: Arc<[u8]>) -> Arc<[u8]> {
        let write_set = WriteSet::decode(&bytes, self.suffixed).expect("it was applied under it");
        if !self.concerns(&write_set) {
            return bytes;
        }
        let mut changes = ChangeWriter::default();
        for change in write_set.changes.iter() {
            changes.begin(change.handle(), change.image, &change.kept());
            for removed in change.removed() {
                let key = self.cut(change.class, removed.position, removed.key);
                // An update of only the suffix leaves the guest's key as it is.
                if change.new_key(self.plain, removed).is_none_or(|new| *new.bytes != *key) {
                    changes.remove(Removed { key, ..removed }, 0);
                }
            }
        }
        let listed = write_set.listed.iter().flat_map(|listed| &listed.changes);
        let listed = listed.map(|one| Rekeyed { entries: self.cut_entries(one), ..*one }).collect();
        let byte_delta = write_set.byte_delta - self.growth_of_suffixes(&write_set);
        encode(self.plain, &write_set, changes.finish(), listed, byte_delta)
    }

    /// A guest's write set, as the node's own transaction would have made it; `None` if it is that
    /// already. `tables` must be no older than its snapshot.
    ///
    /// The suffixes come from the records in `tables`. If one of them was changed or deleted after
    /// the snapshot, its keys here are wrong, but then certification refuses the write set.
    pub(crate) fn for_node(
        self,
        write_set: &WriteSet<'_>,
        tables: Reader<'_>,
    ) -> Option<Arc<[u8]>> {
        if !self.concerns(write_set) {
            return None;
        }
        let old_image = |change: &Change<'_>| {
            Some(ClassView::new(tables, change.class).record(change.handle())?.image)
        };
        let mut changes = ChangeWriter::default();
        let mut listed = Vec::new();
        for (at, change) in write_set.changes.iter().enumerate() {
            let (class, old) = (change.class, old_image(&change));
            changes.begin(change.handle(), change.image, &change.kept());
            match old {
                Some(old) => self.remove_keys(&mut changes, &change, old),
                None => change.removed().for_each(|removed| changes.remove(removed, 0)),
            }
            if self.suffixed.has_element_index(class) {
                let entries = Difference::of(self.suffixed, class, old, change.image);
                listed.push(Rekeyed { class, at, entries });
            }
        }
        let byte_delta = write_set.byte_delta.saturating_add(self.growth_of_suffixes(write_set));
        Some(encode(self.suffixed, write_set, changes.finish(), listed, byte_delta))
    }

    /// True if it inserts, updates or deletes a record whose class has a suffix.
    fn concerns(self, write_set: &WriteSet<'_>) -> bool {
        let changed = write_set.changes.iter().map(|change| change.class);
        let mut classes = changed.chain(write_set.inserts.iter().map(|insert| insert.class));
        classes.any(|class| self.suffix_bytes(class) > 0)
    }

    fn cut(self, class: ClassId, position: usize, key: &[u8]) -> &[u8] {
        let index = &self.suffixed.classes()[class.0 as usize].indexes[position];
        self.suffixed.split_key(index, key).0
    }

    fn cut_entries(self, one: &Rekeyed) -> Difference {
        let cut = |(position, key): &Entry| {
            let mut key = key.clone();
            key.bytes = self.cut(one.class, *position, &key.bytes).into();
            (*position, key)
        };
        let mut entries = Difference::default();
        entries.extend(one.entries.lost.iter().map(cut), one.entries.gained.iter().map(cut));
        entries
    }

    /// Writes the keys that a change takes from the record `old`.
    fn remove_keys(self, to: &mut ChangeWriter, change: &Change<'_>, old: &[u8]) {
        for (position, index) in by_position(self.suffixed, change.class).iter().enumerate() {
            let key = key_of(self.suffixed, index, old);
            let new = change.image.map(|image| key_of(self.suffixed, index, image));
            if new.is_none_or(|new| new.bytes != key.bytes) {
                to.remove(Removed { position, key: &key.bytes, has_null: key.has_null }, 0);
            }
        }
    }

    /// A suffix has a fixed length, so only inserts and deletes change the bytes that all take.
    fn growth_of_suffixes(self, write_set: &WriteSet<'_>) -> i64 {
        let deletes = write_set.changes.iter().filter(|change| change.image.is_none());
        let freed: i64 = deletes.map(|change| self.suffix_bytes(change.class)).sum();
        write_set.inserts.iter().map(|insert| self.suffix_bytes(insert.class)).sum::<i64>() - freed
    }

    /// The length of the suffixes of all keys of one record.
    fn suffix_bytes(self, class: ClassId) -> i64 {
        let class = &self.suffixed.classes()[class.0 as usize];
        let suffixes = class.indexes.iter().filter_map(|index| self.suffixed.key_suffix(index));
        let bytes = suffixes.map(|field| match class.fields[field.0 as usize].ty {
            Type::Signed(bytes) | Type::Unsigned(bytes) => i64::from(bytes),
            _ => 8, // an autoid
        });
        bytes.sum()
    }
}

/// `like`, with these keys and this byte delta, for a reader with `dictionary`.
fn encode(
    dictionary: &Dictionary,
    like: &WriteSet<'_>,
    changes: Changes<'static>,
    listed: Vec<Rekeyed>,
    byte_delta: i64,
) -> Arc<[u8]> {
    let mut draft = Draft::new(Kind::Replicated, like.isolation, like.snapshot);
    draft.is_expiry = like.is_expiry;
    draft.emptied.clone_from(&like.emptied);
    draft.dependencies.clone_from(&like.dependencies);
    draft.changes = changes;
    draft.inserts.clone_from(&like.inserts);
    draft.additions.clone_from(&like.additions);
    draft.counters.clone_from(&like.counters);
    draft.list(dictionary, listed);
    draft.byte_delta = byte_delta;
    let mut bytes = draft.encode();
    stamp(&mut bytes, like.id, like.low_water);
    bytes.into()
}
