//! Building the tables of one class from the pieces of an image.
//!
//! Free places come first, so that each record can be checked against them. Records follow in order
//! of their ids, and go into the hash indexes at once. Then each ordered index lists the ids of all
//! records in order of their keys. If its entries ascend strictly and are as many as the records,
//! it has each record once. Equal keys are adjacent, so a comparison with the previous entry finds
//! a duplicate.
//!
//! Keys are computed while a record is at hand, and wait in a table by id until their index is
//! read. Finding the record again would follow five uncached pointers, which costs more than all
//! the rest.
//!
//! A clustering index gets each entry with its record, so that the record is written once, in its
//! place. The list of that index is checked like any other.

use std::collections::BTreeMap;

use quorate_schema::bytes::{Malformed, Reader};
use quorate_schema::{ClassDef, ClassId, Dictionary, IndexDef, IndexKind, RecordRef};
use quorate_store::Region;

use super::id_bytes;
use crate::Index;
use crate::digest::{free_digest, record_digest};
use crate::keys::{entry_bytes, key_of, record_bytes};
use crate::store::{ClassView, KeyBytes, clustering_position};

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

/// The tables of one class while they are built.
#[derive(Debug)]
pub(super) struct ClassBuilder {
    class: ClassId,
    next_id: u64,
    next_autoid: u64,
    free: u64,
    records: u64,
    /// The free places read so far, as a bitmap keyed by the place divided by 64.
    free_places: BTreeMap<u64, u64>,
    /// The least id the next record may have.
    least: u64,
    /// By position of the index: the keys that are not in it yet.
    keys: Vec<WaitingKeys>,
    /// The last entry of the index that is being built.
    last: Option<(KeyBytes, u64)>,
    /// The position of the clustering index, and how many of its ids came.
    clustering: Option<(usize, u64)>,
}

/// Keys by id, in chunks, so that growing never moves them.
#[derive(Debug, Default)]
struct WaitingKeys {
    chunks: Vec<Vec<Option<KeyBytes>>>,
}

/// How many keys are looked for at once.
const SIDE_BY_SIDE: usize = 64;

/// How many keys a chunk holds: 96 KiB.
const CHUNK_KEYS: usize = 4096;

impl WaitingKeys {
    /// Adds the key of the next place; none if it is free.
    fn push(&mut self, key: Option<KeyBytes>) {
        match self.chunks.last_mut() {
            Some(chunk) if chunk.len() < CHUNK_KEYS => chunk.push(key),
            _ => {
                let mut chunk = Vec::with_capacity(CHUNK_KEYS);
                chunk.push(key);
                self.chunks.push(chunk);
            }
        }
    }

    /// Loads the keys of these places into the processor's cache. The loop does nothing else, so
    /// that the loads overlap.
    fn touch(&self, ids: &[u64]) {
        let is_there = |id: &&u64| {
            let at = id.wrapping_sub(1) as usize;
            let chunk = self.chunks.get(at / CHUNK_KEYS);
            chunk.is_some_and(|chunk| matches!(chunk.get(at % CHUNK_KEYS), Some(Some(_))))
        };
        std::hint::black_box(ids.iter().filter(is_there).count());
    }

    /// Removes and returns the key of place `id`.
    fn take(&mut self, id: u64) -> Option<KeyBytes> {
        let at = usize::try_from(id.checked_sub(1)?).ok()?;
        self.chunks.get_mut(at / CHUNK_KEYS)?.get_mut(at % CHUNK_KEYS)?.take()
    }
}

impl ClassBuilder {
    /// Reads the head of a class.
    pub(super) fn start(
        class: &ClassDef,
        region: &mut Region,
        from: &mut Reader<'_>,
    ) -> Result<Self, Malformed> {
        let (next_id, next_autoid) = (from.u64()?, from.u64()?);
        let (free, records) = (from.u64()?, from.u64()?);
        // Every place is free or live. If the places are distinct, this count proves that none is
        // missing.
        if free.checked_add(records).and_then(|all| all.checked_add(1)) != Some(next_id) {
            return Err(from.malformed("places that are neither free nor taken"));
        }
        if next_autoid == 0 {
            return Err(from.malformed("autoids count from 1"));
        }
        if next_id > u64::from(u32::MAX) {
            return Err(from.malformed("more places than a class has"));
        }
        region.set_counters(class.id.0 as usize, next_id, next_autoid);
        Ok(ClassBuilder {
            clustering: clustering_position(region.reader(), class).map(|position| (position, 0)),
            keys: class.indexes.iter().map(|_| WaitingKeys::default()).collect(),
            class: class.id,
            next_id,
            next_autoid,
            free,
            records,
            free_places: BTreeMap::new(),
            least: 1,
            last: None,
        })
    }

    /// How many free places are still to come.
    pub(super) fn missing_free(&self, region: &Region) -> u64 {
        self.free - self.view(region).free_places()
    }

    /// How many records are still to come.
    pub(super) fn missing_records(&self, region: &Region) -> u64 {
        self.records - self.view(region).records()
    }

    /// How many entries of an index are still to come.
    pub(super) fn missing_entries(&self, region: &Region, position: usize) -> u64 {
        match self.clustering {
            Some((clustering, came)) if clustering == position => self.records - came,
            _ => self.records - self.view(region).entries(position),
        }
    }

    fn view<'r>(&self, region: &'r Region) -> ClassView<'r> {
        ClassView::new(region.reader(), self.class)
    }

    /// Reads one free place.
    pub(super) fn free(
        &mut self,
        class: &ClassDef,
        region: &mut Region,
        sums: &mut Sums,
        from: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        debug_assert!(self.missing_free(region) > 0, "a free place beyond the announced number");
        let id = from.u64()?;
        let bit = 1 << (id % 64);
        let places = self.free_places.entry(id / 64).or_default();
        if id == 0 || id >= self.next_id || *places & bit != 0 {
            return Err(from.malformed("a free place outside of the class or twice"));
        }
        *places |= bit;
        let digest = free_digest(class.id, self.view(region).free_places(), id);
        sums.digest = sums.digest.wrapping_add(digest);
        region.push_free(class.id.0 as usize, id);
        Ok(())
    }

    /// Reads one record.
    pub(super) fn record(
        &mut self,
        dictionary: &Dictionary,
        class: &ClassDef,
        region: &mut Region,
        upto: Index,
        sums: &mut Sums,
        from: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        debug_assert_eq!(self.missing_free(region), 0, "a record before the last free place");
        debug_assert!(self.missing_records(region) > 0, "a record beyond the announced number");
        let (id, creation) = (from.u64()?, from.u64()?);
        let image = from.bytes()?;
        let in_order = id >= self.least && id < self.next_id;
        if !in_order || self.is_free(id) || !(1..=upto.0).contains(&creation) {
            return Err(from.malformed("a record out of order"));
        }
        // Skipped places are free, so they cannot outnumber the free places, even with a forged id.
        if id - 1 - self.view(region).records() > self.free {
            return Err(from.malformed("a record behind places that are not there"));
        }
        check_image(dictionary, class, image, self.next_autoid, from)?;
        let table = class.id.0 as usize;
        if let Some((position, _)) = self.clustering {
            // A duplicate key is found again, and refused, when the ids of the index are read.
            let key = key_of(dictionary, &class.indexes[position], image);
            region.try_add_entry(table, position, &key.bytes, id);
        }
        region.put_record(table, id, creation, image);
        for (position, index) in class.indexes.iter().enumerate() {
            let key = key_of(dictionary, index, image);
            sums.bytes = sums.bytes.saturating_add_signed(entry_bytes(&key.bytes));
            if index.kind == IndexKind::Tree {
                let keys = &mut self.keys[position];
                (self.least..id).for_each(|_| keys.push(None));
                keys.push(Some(KeyBytes::from(&*key.bytes)));
                continue;
            }
            let view = ClassView::new(region.reader(), class.id);
            let is_held = || view.ids_of(dictionary, index, position, &key.bytes).next().is_some();
            if index.unique && !key.has_null && is_held() {
                return Err(from.malformed("a key that its unique index holds twice"));
            }
            region.add_entry(table, position, &key.bytes, id);
        }
        self.least = id + 1;
        sums.bytes = sums.bytes.saturating_add_signed(record_bytes(image));
        sums.digest = sums.digest.wrapping_add(record_digest(class.id, id, creation, image));
        Ok(())
    }

    fn is_free(&self, id: u64) -> bool {
        !self.free_places.is_empty()
            && self.free_places.get(&(id / 64)).is_some_and(|places| places & (1 << (id % 64)) != 0)
    }

    /// Reads `count` entries of an index: the ids of the records with the next keys.
    pub(super) fn entries(
        &mut self,
        dictionary: &Dictionary,
        class: &ClassDef,
        region: &mut Region,
        position: usize,
        count: u64,
        from: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        debug_assert_eq!(class.indexes[position].kind, IndexKind::Tree, "a hash index has no list");
        debug_assert_eq!(self.missing_records(region), 0, "entries before the last record");
        debug_assert!(count <= self.missing_entries(region, position), "{count} entries too many");
        // All keys are fetched first, so that the loads overlap.
        for entry in self.take_entries(position, count, from)? {
            if let Some(before) = &self.last {
                if *before >= entry {
                    return Err(from.malformed("index entries out of order"));
                }
                let index = &class.indexes[position];
                let view = ClassView::new(region.reader(), class.id);
                if index.unique
                    && before.0 == entry.0
                    && !has_null(dictionary, index, view, entry.1)
                {
                    return Err(from.malformed("a key that its unique index holds twice"));
                }
            }
            if let Some((_, came)) = self.clustering.as_mut().filter(|(at, _)| *at == position) {
                *came += 1;
            } else if region.ensure(&[(class.id.0 as usize, 1)], 2 * entry.0.len() as u64) {
                region.add_entry(class.id.0 as usize, position, &entry.0, entry.1);
            } else {
                return Err(from.malformed("more than there is memory for"));
            }
            self.last = Some(entry);
        }
        if self.missing_entries(region, position) == 0 {
            self.last = None;
            self.keys[position] = WaitingKeys::default();
        }
        Ok(())
    }

    fn take_entries(
        &mut self,
        position: usize,
        count: u64,
        from: &mut Reader<'_>,
    ) -> Result<Vec<(KeyBytes, u64)>, Malformed> {
        let id_bytes = id_bytes(self.next_id);
        let room = (from.remaining() / id_bytes).min(usize::try_from(count).unwrap_or(usize::MAX));
        let mut ids = Vec::with_capacity(room);
        for _ in 0..count {
            let mut id = [0; 8];
            id[..id_bytes].copy_from_slice(from.raw(id_bytes)?);
            ids.push(u64::from_le_bytes(id));
        }
        let mut entries = Vec::with_capacity(ids.len());
        for ids in ids.chunks(SIDE_BY_SIDE) {
            self.keys[position].touch(ids);
            for id in ids {
                let Some(key) = self.keys[position].take(*id) else {
                    return Err(from.malformed("an index entry of no record, or its second"));
                };
                entries.push((key, *id));
            }
        }
        debug_assert_eq!(entries.len() as u64, count, "a run was read in part");
        Ok(entries)
    }
}

fn has_null(dictionary: &Dictionary, index: &IndexDef, view: ClassView<'_>, id: u64) -> bool {
    let record = view.place(id).expect("its key was waiting");
    key_of(dictionary, index, record.image).has_null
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
        return Err(from.malformed("a record with numbers not given out"));
    }
    let record = RecordRef::new(dictionary, class, image);
    let autoid = class.autoid.and_then(|field| record.unsigned(field));
    if autoid.is_some_and(|autoid| autoid >= next_autoid) {
        return Err(from.malformed("an autoid not given out yet"));
    }
    Ok(())
}
