//! Checking the lists of one class in the pieces of an image, and preparing them for its tables.
//!
//! Free places come first, so that each record can be checked against them. Records follow in order
//! of their ids, and go into the hash indexes at once. Then each ordered index lists the ids of all
//! records in order of their keys. If its entries ascend strictly and are as many as the records,
//! it has each record once. Equal keys are adjacent, so a comparison with the previous entry finds
//! a duplicate.
//!
//! No key waits for its index: the keys can take as much memory as the tables. `filling` gets the
//! ids instead, and looks their records up. The keys of hash indexes are made here and go with
//! their piece, unless memory is tight.
//!
//! A clustering index gets each entry with its record, so that the record is written once, in its
//! place. The list of that index is checked like any other.
//!
//! This module must never need the region, so that it can run beside the thread that fills it.

use std::collections::BTreeMap;

use quorate_schema::bytes::{Malformed, Reader};
use quorate_schema::{ClassDef, Dictionary, IndexKind, RecordRef};

use super::builder::filling::{Content, Order, Record, Records};
use super::{has_list, id_bytes};
use crate::digest::{free_digest, record_digest};
use crate::elements::{self, keys_of};
use crate::keys::{entry_bytes, key_of, record_bytes};
use crate::store::KeyBytes;
use crate::{Index, MemoryBudget};

/// The sums over all classes, as `store` keeps them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sums {
    pub(super) bytes: u64,
    pub(super) digest: u128,
}

impl Sums {
    pub(super) fn add(&mut self, bytes: i64, digest: u128) {
        self.bytes = self.bytes.saturating_add_signed(bytes);
        self.digest = self.digest.wrapping_add(digest);
    }
}

/// The lists of one class while they are read.
#[derive(Debug)]
pub(super) struct ClassBuilder {
    next_id: u64,
    next_autoid: u64,
    free: u64,
    /// How many free places and records are still to come.
    pub(super) missing_free: u64,
    pub(super) missing_records: u64,
    /// By position of the index: how many of its entries are still to come.
    pub(super) missing_entries: Vec<u64>,
    /// How many records came.
    records: u64,
    /// The free places read so far, as a bitmap keyed by the place divided by 64.
    free_places: BTreeMap<u64, u64>,
    /// The least id the next record may have.
    least: u64,
    /// True if keys go with their records.
    passes_keys: bool,
    /// The last id of the index that is being built.
    last_id: Option<u64>,
    /// The position of the clustering index.
    clustering: Option<usize>,
}

/// The least bytes of a record in a piece: its id, its creation and its length.
const RECORD_BYTES: usize = 8 + 8 + 4;

impl ClassBuilder {
    /// Reads the head of a class.
    pub(super) fn start(
        (dictionary, class): (&Dictionary, &ClassDef),
        clustering: Option<usize>,
        from: &mut Reader<'_>,
    ) -> Result<Self, Malformed> {
        let (next_id, next_autoid) = (from.u64()?, from.u64()?);
        let (free, records) = (from.u64()?, from.u64()?);
        // Every place is free or live. If the places are distinct, this count proves that none is
        // missing.
        if free.checked_add(records).and_then(|all| all.checked_add(1)) != Some(next_id) {
            return Err(from.malformed("record slots that are neither free nor used"));
        }
        if next_autoid == 0 {
            return Err(from.malformed("autoids count from 1"));
        }
        if next_id > u64::from(u32::MAX) {
            return Err(from.malformed("more record slots than a class can have"));
        }
        let listed = |index| if has_list(dictionary, index) { records } else { 0 };
        Ok(ClassBuilder {
            clustering,
            passes_keys: records > 0 && !MemoryBudget::is_tight(),
            next_id,
            next_autoid,
            free,
            missing_free: free,
            missing_records: records,
            missing_entries: class.indexes.iter().map(listed).collect(),
            records: 0,
            free_places: BTreeMap::new(),
            least: 1,
            last_id: None,
        })
    }

    pub(super) fn counters(&self) -> Content {
        Content::Counters { next_id: self.next_id, next_autoid: self.next_autoid }
    }

    /// Reads `count` free places.
    pub(super) fn free(
        &mut self,
        class: &ClassDef,
        count: u64,
        sums: &mut Sums,
        from: &mut Reader<'_>,
    ) -> Result<Content, Malformed> {
        debug_assert!(count <= self.missing_free, "a free place beyond the announced number");
        let mut ids = Vec::new();
        for _ in 0..count {
            let id = from.u64()?;
            let bit = 1 << (id % 64);
            let places = self.free_places.entry(id / 64).or_default();
            if id == 0 || id >= self.next_id || *places & bit != 0 {
                return Err(from.malformed("a free slot that is out of range or listed twice"));
            }
            *places |= bit;
            sums.add(0, free_digest(class.id, self.free - self.missing_free, id));
            self.missing_free -= 1;
            ids.push(id);
        }
        Ok(Content::Free(ids))
    }

    /// Reads `count` records, none of which was created after `upto`.
    pub(super) fn records(
        &mut self,
        (dictionary, class): (&Dictionary, &ClassDef),
        (count, upto): (u64, Index),
        sums: &mut Sums,
        from: &mut Reader<'_>,
    ) -> Result<Content, Malformed> {
        debug_assert_eq!(self.missing_free, 0, "a record before the last free place");
        debug_assert!(count <= self.missing_records, "a record beyond the announced number");
        let mut rows = with_room((from.remaining() / RECORD_BYTES).min(count as usize))?;
        let mut keys = vec![Vec::new(); if self.passes_keys { class.indexes.len() } else { 0 }];
        let is_checked = dictionary.checks_keys(class.id);
        for _ in 0..count {
            let (id, creation) = (from.u64()?, from.u64()?);
            let image = from.bytes()?;
            let in_order = id >= self.least && id < self.next_id;
            if !in_order || self.is_free(id) || !(1..=upto.0).contains(&creation) {
                return Err(from.malformed("a record out of order"));
            }
            // Skipped places are free, so they cannot outnumber the free places, even with a forged
            // id.
            if id - 1 - self.records > self.free {
                return Err(from.malformed("a record after slots that do not exist"));
            }
            check_image(dictionary, class, image, self.next_autoid, from)?;
            if is_checked && elements::check(dictionary, class, image).is_err() {
                return Err(from.malformed("a record that cannot be indexed"));
            }
            for (position, index) in class.indexes.iter().enumerate() {
                if is_checked && dictionary.is_by_element(index) {
                    // They are made again for the tables: waiting, they would dwarf their piece.
                    let keys = keys_of(dictionary, index, image);
                    sums.add(keys.iter().map(|key| entry_bytes(&key.bytes)).sum(), 0);
                    continue;
                }
                let key = key_of(dictionary, index, image);
                sums.add(entry_bytes(&key.bytes), 0);
                let is_needed = index.kind == IndexKind::Hash || self.clustering == Some(position);
                if is_needed && self.passes_keys {
                    keys[position].push((KeyBytes::from(&*key.bytes), key.has_null));
                }
            }
            (self.least, self.records) = (id + 1, self.records + 1);
            sums.add(record_bytes(image), record_digest(class.id, id, creation, image));
            rows.push(Record { id, creation, image: from.offset() - image.len()..from.offset() });
        }
        self.missing_records -= count;
        Ok(Content::Records(Records { rows, keys, clustering: self.clustering }))
    }

    fn is_free(&self, id: u64) -> bool {
        !self.free_places.is_empty()
            && self.free_places.get(&(id / 64)).is_some_and(|places| places & (1 << (id % 64)) != 0)
    }

    /// Reads `count` entries of an index: the ids of the records with the next keys.
    pub(super) fn entries(
        &mut self,
        class: &ClassDef,
        position: usize,
        count: u64,
        from: &mut Reader<'_>,
    ) -> Result<Content, Malformed> {
        debug_assert_eq!(class.indexes[position].kind, IndexKind::Tree, "a hash index has no list");
        debug_assert_eq!(self.missing_records, 0, "entries before the last record");
        debug_assert!(count <= self.missing_entries[position], "{count} entries too many");
        let ids = self.ids(count, from)?;
        self.missing_entries[position] -= count;
        let last = ids.last().copied().filter(|_| self.missing_entries[position] > 0);
        let after = std::mem::replace(&mut self.last_id, last);
        Ok(Content::Order(Order { position, after, ids }))
    }

    fn ids(&self, count: u64, from: &mut Reader<'_>) -> Result<Vec<u64>, Malformed> {
        let id_bytes = id_bytes(self.next_id);
        let room = (from.remaining() / id_bytes).min(usize::try_from(count).unwrap_or(usize::MAX));
        let mut ids = with_room(room)?;
        for _ in 0..count {
            let mut id = [0; 8];
            id[..id_bytes].copy_from_slice(from.raw(id_bytes)?);
            ids.push(u64::from_le_bytes(id));
        }
        Ok(ids)
    }
}

fn with_room<T>(count: usize) -> Result<Vec<T>, Malformed> {
    let mut list = Vec::new();
    list.try_reserve_exact(count).map_err(|_| Malformed::NO_MEMORY)?;
    Ok(list)
}

/// Checks that a stored image awaits no patches, and that its autoid was assigned.
fn check_image(
    dictionary: &Dictionary,
    class: &ClassDef,
    image: &[u8],
    next_autoid: u64,
    from: &Reader<'_>,
) -> Result<(), Malformed> {
    let layout = dictionary.layout(class.id);
    let start = from.offset() - image.len();
    layout
        .check(dictionary, image)
        .map_err(|error| Malformed { offset: start + error.offset, ..error })?;
    if !layout.patches(dictionary, image).is_empty() {
        return Err(from.malformed("a record with numbers that were never assigned"));
    }
    let record = RecordRef::new(dictionary, class, image);
    let autoid = class.autoid.and_then(|field| record.unsigned(field));
    if autoid.is_some_and(|autoid| autoid >= next_autoid) {
        return Err(from.malformed("an autoid that was never assigned"));
    }
    Ok(())
}
