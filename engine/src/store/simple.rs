//! The oracle of the store's tests: records, free places and counters, and nothing else.
//!
//! The store maintains indexes, digest and bytes used incrementally; the oracle computes them from
//! the records on demand. A write set makes a new state from a copy of the old state, or none if it
//! is refused, so there is nothing to undo.

use std::collections::{BTreeMap, BTreeSet};

use quorate_schema::{ClassDef, ClassId, Dictionary, IndexDef, Patch, PatchWhat, RecordRef};

use super::Given;
use crate::digest::{free_digest, record_digest};
use crate::keys::{key_of, total_bytes};
use crate::write_set::{Change, WriteSet, operated};

/// One class.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Table {
    /// Creation and image by id.
    pub(super) records: BTreeMap<u64, (u64, Vec<u8>)>,
    /// The last is taken first.
    pub(super) free: Vec<u64>,
    pub(super) used_ids: u64,
    pub(super) used_autoids: u64,
}

/// The oracle's state.
#[derive(Clone, Debug)]
pub(super) struct Simple<'d> {
    dictionary: &'d Dictionary,
    /// By class id.
    pub(super) tables: Vec<Table>,
}

impl<'d> Simple<'d> {
    pub(super) fn new(dictionary: &'d Dictionary) -> Simple<'d> {
        Simple { dictionary, tables: vec![Table::default(); dictionary.classes().len()] }
    }

    /// The state after `write_set`, and the numbers given; none if it is refused.
    pub(super) fn after(
        &self,
        creation: u64,
        write_set: &WriteSet<'_>,
    ) -> Option<(Simple<'d>, Vec<Given>)> {
        let mut next = self.clone();
        for change in write_set.changes.iter() {
            let old = self.image(change.class, change.id, change.creation)?;
            if !self.tells_its_keys(&change, old) {
                return None;
            }
            if change.image.is_none() {
                let table = &mut next.tables[change.class.0 as usize];
                table.records.remove(&change.id);
                table.free.push(change.id);
            }
        }
        let inserts = write_set.inserts.iter();
        let given: Vec<Given> = inserts.map(|insert| next.give(insert.class, creation)).collect();
        for change in write_set.changes.iter() {
            if let Some(image) = change.image {
                let image = patched(image, &change.patches(self.dictionary), &given, None);
                next.put(change.class, change.id, change.creation, image);
            }
        }
        for (insert, own) in write_set.inserts.iter().zip(&given) {
            let image = patched(&insert.image, &insert.patches, &given, own.autoid);
            next.put(own.class, own.id, creation, image);
        }
        for addition in write_set.additions.iter() {
            let old = next.image(addition.class, addition.id, addition.creation)?;
            let class = next.class(addition.class);
            let changes = operated(next.dictionary, class, old, &addition.operations)?;
            let layout = next.dictionary.layout(class.id);
            let image = layout.update(next.dictionary, old, &changes).ok()?.image;
            next.put(addition.class, addition.id, addition.creation, image);
        }
        let grown = next.used_bytes() as i64 - self.used_bytes() as i64;
        (grown == write_set.byte_delta && next.is_unique()).then_some((next, given))
    }

    fn class(&self, class: ClassId) -> &'d ClassDef {
        &self.dictionary.classes()[class.0 as usize]
    }

    fn image(&self, class: ClassId, id: u64, creation: u64) -> Option<&[u8]> {
        let (created, image) = self.tables[class.0 as usize].records.get(&id)?;
        (*created == creation).then_some(image)
    }

    /// True if a change names exactly the keys that it takes from a record, and leaves its autoid.
    fn tells_its_keys(&self, change: &Change<'_>, old: &[u8]) -> bool {
        let class = self.class(change.class);
        let is_told = |(position, index): (usize, &IndexDef)| {
            let key = key_of(self.dictionary, index, old);
            match change.removed().find(|removed| removed.position == position) {
                Some(removed) => *removed.key == *key.bytes && removed.has_null == key.has_null,
                None => change.image.is_none_or(|new| key_of(self.dictionary, index, new) == key),
            }
        };
        let autoid = |image| {
            let record = RecordRef::new(self.dictionary, class, image);
            class.autoid.map(|field| record.value(field))
        };
        class.indexes.iter().enumerate().all(is_told)
            && change.image.is_none_or(|new| autoid(new) == autoid(old))
    }

    fn give(&mut self, class: ClassId, creation: u64) -> Given {
        let has_autoid = self.class(class).autoid.is_some();
        let table = &mut self.tables[class.0 as usize];
        let id = table.free.pop().unwrap_or_else(|| {
            table.used_ids += 1;
            table.used_ids
        });
        table.used_autoids += u64::from(has_autoid);
        Given { class, id, creation, autoid: has_autoid.then_some(table.used_autoids) }
    }

    fn put(&mut self, class: ClassId, id: u64, creation: u64, image: Vec<u8>) {
        self.tables[class.0 as usize].records.insert(id, (creation, image));
    }

    /// All records, with their classes and ids.
    pub(super) fn records(&self) -> impl Iterator<Item = (&'d ClassDef, u64, u64, &[u8])> {
        let classes = self.dictionary.classes().iter().zip(&self.tables);
        classes.flat_map(|(class, table)| {
            let records = table.records.iter();
            records.map(move |(id, (creation, image))| (class, *id, *creation, &image[..]))
        })
    }

    /// The entries of an index: keys with ids.
    pub(super) fn entries(&self, index: &IndexDef) -> BTreeSet<(Vec<u8>, u64)> {
        let records = self.tables[index.class.0 as usize].records.iter();
        records
            .map(|(id, (_, image))| (key_of(self.dictionary, index, image).bytes.into_vec(), *id))
            .collect()
    }

    fn is_unique(&self) -> bool {
        let mut seen = BTreeSet::new();
        self.records().all(|(class, _, _, image)| {
            class.indexes.iter().filter(|index| index.unique).all(|index| {
                let key = key_of(self.dictionary, index, image);
                key.has_null || seen.insert((index.id, key.bytes))
            })
        })
    }

    pub(super) fn used_bytes(&self) -> u64 {
        let bytes = |(class, _, _, image): (&ClassDef, u64, u64, &[u8])| {
            total_bytes(self.dictionary, class, image) as u64
        };
        self.records().map(bytes).sum()
    }

    pub(super) fn digest(&self) -> u128 {
        let records =
            self.records().map(|(class, id, at, image)| record_digest(class.id, id, at, image));
        let free = self.dictionary.classes().iter().zip(&self.tables).flat_map(|(class, table)| {
            (0..).zip(&table.free).map(|(position, id)| free_digest(class.id, position, *id))
        });
        records.chain(free).fold(0, u128::wrapping_add)
    }
}

fn patched(bytes: &[u8], patches: &[Patch], given: &[Given], autoid: Option<u64>) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for patch in patches {
        let value = match patch.what {
            PatchWhat::RecordId(number) => given[number as usize].id,
            PatchWhat::Creation(number) => given[number as usize].creation,
            PatchWhat::Autoid => autoid.expect("only new records await one"),
        };
        patch.apply(&mut bytes, value);
    }
    bytes
}
