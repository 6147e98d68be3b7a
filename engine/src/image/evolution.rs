//! Converts a whole state to a new dictionary, as a copy. An open database changes its schema in
//! place (`schema_change`), with the same result.
//!
//! Records are rewritten in order of their places. Then each index is built from its sorted keys,
//! so that equal keys are adjacent. The numbers of classes and indexes may change, and the
//! certifier's history depends on them, so the history starts again here.
//!
//! A clustering index gets each entry with its record, so that the record is written once.
//!
//! The result is a function of the old state, the dictionaries and the log index.

use std::collections::TryReserveError;
use std::sync::Arc;

use quorate_schema::{ClassDef, ClassEvolution, Dictionary, IndexDef};
use quorate_store::Region;

use super::class::Sums;
use super::{ImageBuilder, ImageStream, replicated};
use crate::certify::History;
use crate::database::Shared;
use crate::digest::{free_digest, record_digest};
use crate::elements::{self, keys_of};
use crate::keys::{entry_bytes, key_of, readable, record_bytes};
use crate::store::{self, ClassView, Root, Tallies};
use crate::writer::Built;
use crate::{EvolveError, Index};

/// See [`Applier::evolve`](crate::Applier::evolve). The conversion stops at `allowed_bytes`, so a
/// change that would multiply the data does not first take that much.
pub(crate) fn evolve(
    shared: &Shared,
    old: &ImageStream,
    dictionary: &Arc<Dictionary>,
    allowed_bytes: u64,
    index: Index,
) -> Result<ImageBuilder, EvolveError> {
    assert!(index > old.index(), "a change at {index}, of a state at {}", old.index());
    let diff = old.dictionary.diff(dictionary);
    if !diff.is_applicable() {
        return Err(EvolveError::Refused(diff));
    }
    // Only the program's own view of a dictionary says which classes are clustered.
    let region = shared.empty_region(&shared.dictionaries.seen(dictionary));
    let region = region.map_err(|_| EvolveError::Memory)?;
    let mut tables = Tables { dictionary, region, sums: Sums::default(), allowed_bytes };
    let mut tallies = Tallies::default();
    // No log has this change, so no other release repeats it.
    let strict = Dictionary::clone(dictionary).strict_for(&old.dictionary);
    for class in replicated(dictionary) {
        // A new class starts empty.
        if let Some(evolution) = ClassEvolution::new(&old.dictionary, &strict, class) {
            tables.fill(class, &evolution, old.table(evolution.old_class().id))?;
            tallies.add_rest(class.id, tables.sums.bytes, tables.sums.digest);
        }
    }
    let Tables { region, sums, .. } = tables;
    let root = Root { index, used_bytes: sums.bytes, digest: sums.digest, ..Root::default() };
    let history = History::none(index);
    let exactly_once = old.exactly_once.clone();
    let built = Built { region, root, tallies, exactly_once, history };
    Ok(ImageBuilder::complete(Arc::clone(dictionary), built))
}

/// The entries of one index, to be sorted. They take two allocations, whose failure is an error.
#[derive(Default)]
struct Entries {
    list: Vec<Entry>,
    keys: Vec<u8>,
}

struct Entry {
    /// The first bytes of the key, which decide most comparisons.
    prefix: u64,
    /// The place of the key in [`Entries::keys`].
    start: usize,
    length: u32,
    id: u64,
    has_null: bool,
}

impl Entries {
    fn push(&mut self, key: &[u8], id: u64, has_null: bool) -> Result<(), TryReserveError> {
        self.list.try_reserve(1)?;
        self.keys.try_reserve(key.len())?;
        let prefix = u64::from_be_bytes(std::array::from_fn(|at| *key.get(at).unwrap_or(&0)));
        let (start, length) = (self.keys.len(), key.len() as u32);
        self.list.push(Entry { prefix, start, length, id, has_null });
        self.keys.extend_from_slice(key);
        Ok(())
    }
}

/// The tables of the new dictionary, and the sums over them.
struct Tables<'d> {
    dictionary: &'d Dictionary,
    region: Region,
    sums: Sums,
    /// The limit of the bytes in `sums`.
    allowed_bytes: u64,
}

impl Tables<'_> {
    fn fill(
        &mut self,
        class: &ClassDef,
        evolution: &ClassEvolution<'_>,
        old: ClassView<'_>,
    ) -> Result<(), EvolveError> {
        let table = class.id.0 as usize;
        debug_assert_eq!(
            ClassView::new(self.region.reader(), class.id).next_id(),
            1,
            "filled twice"
        );
        self.region.set_counters(table, old.next_id(), old.next_autoid());
        for (position, id) in (0..).zip(old.free_from(0)) {
            self.make_room(class, &[], &[])?;
            self.region.push_free(table, id);
            self.sums.digest = self.sums.digest.wrapping_add(free_digest(class.id, position, id));
        }
        let clustering = store::clustering_position(self.region.reader(), class);
        for (id, record) in old.records_from(0) {
            let unfit = |error| EvolveError::Record { class: class.name.clone(), id, error };
            let image = evolution.image(record.image).map_err(unfit)?;
            elements::check(self.dictionary, class, &image).map_err(unfit)?;
            if let Some(position) = clustering {
                // A duplicate key is found again, and refused, by `index`.
                let key = key_of(self.dictionary, &class.indexes[position], &image).bytes;
                self.make_room(class, &[], &key)?;
                self.region.try_add_entry(table, position, &key, id);
            }
            self.make_room(class, &image, &[])?;
            self.region.put_record(table, id, record.creation, &image);
            self.count(record_bytes(&image))?;
            let digest = record_digest(class.id, id, record.creation, &image);
            self.sums.digest = self.sums.digest.wrapping_add(digest);
        }
        class
            .indexes
            .iter()
            .enumerate()
            .try_for_each(|(at, index)| self.index(class, at, index))?;
        let new = ClassView::new(self.region.reader(), class.id);
        debug_assert_eq!(new.records(), old.records(), "{} lost records", class.name);
        new.assert_invariants(self.dictionary, class);
        Ok(())
    }

    fn index(
        &mut self,
        class: &ClassDef,
        position: usize,
        index: &IndexDef,
    ) -> Result<(), EvolveError> {
        let view = ClassView::new(self.region.reader(), class.id);
        let mut entries = Entries::default();
        entries.list.try_reserve_exact(view.records() as usize).map_err(|_| EvolveError::Memory)?;
        let mut bytes = 0;
        for (id, record) in view.records_from(0) {
            let keys = keys_of(self.dictionary, index, record.image);
            bytes += keys.iter().map(|key| entry_bytes(&key.bytes)).sum::<i64>();
            if self.sums.bytes.saturating_add_signed(bytes) > self.allowed_bytes {
                break;
            }
            let added = keys.iter().try_for_each(|key| entries.push(&key.bytes, id, key.has_null));
            added.map_err(|_| EvolveError::Memory)?;
        }
        self.count(bytes)?;
        let Entries { mut list, keys } = entries;
        let key = |entry: &Entry| &keys[entry.start..][..entry.length as usize];
        let order = |a: &Entry, b: &Entry| a.prefix.cmp(&b.prefix).then_with(|| key(a).cmp(key(b)));
        list.sort_unstable_by(|a, b| order(a, b).then(a.id.cmp(&b.id)));
        let is_twice = |pair: &&[Entry]| order(&pair[0], &pair[1]).is_eq() && !pair[0].has_null;
        if let Some(pair) = list.windows(2).find(is_twice).filter(|_| index.unique) {
            return Err(EvolveError::NotUnique {
                class: class.name.clone(),
                index: index.name.clone(),
                key: readable(self.dictionary, index, key(&pair[0])),
            });
        }
        if self.region.reader().is_clustered_by(class.id.0 as usize, position) {
            return Ok(());
        }
        for entry in &list {
            self.make_room(class, &[], key(entry))?;
            self.region.add_entry(class.id.0 as usize, position, key(entry), entry.id);
        }
        Ok(())
    }

    /// Adds to the size by the logical formula, within its limit.
    fn count(&mut self, bytes: i64) -> Result<(), EvolveError> {
        self.sums.bytes = self.sums.bytes.saturating_add_signed(bytes);
        if self.sums.bytes > self.allowed_bytes { Err(EvolveError::Memory) } else { Ok(()) }
    }

    /// Makes sure that there is memory for one more object of a class.
    fn make_room(&mut self, class: &ClassDef, image: &[u8], key: &[u8]) -> Result<(), EvolveError> {
        let has_room =
            self.region.ensure_step(class.id.0 as usize, image.len() as u64, key.len() as u64);
        if has_room { Ok(()) } else { Err(EvolveError::Memory) }
    }
}
