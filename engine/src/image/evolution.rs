//! Schema change: converts a state to a new dictionary.
//!
//! Records are rewritten in order of their places. Then each index is built from its sorted keys,
//! so that equal keys are adjacent. The numbers of classes and indexes may change, and the
//! certifier's history depends on them, so the history starts again here.
//!
//! A clustering index gets each entry with its record, so that the record is written once.
//!
//! The result is a function of the old state, the dictionaries and the log index.

use std::sync::Arc;

use quorate_schema::{ClassDef, ClassEvolution, Dictionary, IndexDef};
use quorate_store::{Reader, Region};

use super::class::Sums;
use super::{ImageBuilder, ImageStream, replicated};
use crate::certify::History;
use crate::database::Shared;
use crate::digest::{free_digest, record_digest};
use crate::keys::{entry_bytes, key_of, readable, record_bytes};
use crate::store::{self, ClassView, KeyBytes, Root};
use crate::writer::Built;
use crate::{EvolveError, Index};

/// The memory that converted records may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The address space of their region.
    pub(crate) reserved_bytes: u64,
    /// Their size by the logical formula. The conversion stops there, so a change that would
    /// multiply the data does not first take that much.
    pub(crate) used_bytes: u64,
}

impl Limits {
    /// For a change that is decided, and cannot be refused any more.
    pub(crate) fn decided(reserved_bytes: u64) -> Limits {
        Limits { reserved_bytes, used_bytes: u64::MAX }
    }

    /// For a change of records that take `used_bytes`. As for a commit, only growth is refused:
    /// dropping a field must work when the segment is full.
    pub(crate) fn growing(reserved_bytes: u64, used_bytes: u64, allowed_bytes: u64) -> Limits {
        Limits { reserved_bytes, used_bytes: used_bytes.max(allowed_bytes) }
    }
}

/// See [`Applier::evolve`](crate::Applier::evolve).
pub(crate) fn evolve(
    shared: &Shared,
    old: &ImageStream,
    dictionary: &Arc<Dictionary>,
    limits: Limits,
    index: Index,
) -> Result<ImageBuilder, EvolveError> {
    assert!(index > old.index(), "a change at {index}, of a state at {}", old.index());
    let diff = old.dictionary.diff(dictionary);
    if !diff.is_applicable() {
        return Err(EvolveError::Refused(diff));
    }
    // Only the program's own view of a dictionary says which classes are clustered.
    let region = store::empty_region(&shared.dictionaries.seen(dictionary), limits.reserved_bytes);
    let region = region.map_err(|_| EvolveError::Memory)?;
    let mut tables = Tables::new(dictionary, region, limits);
    for class in replicated(dictionary) {
        // A new class starts empty.
        if let Some(evolution) = ClassEvolution::new(&old.dictionary, dictionary, class) {
            tables.fill(class, &evolution, old.table(evolution.old_class().id))?;
        }
    }
    let Tables { region, sums, .. } = tables;
    let root = Root { index, used_bytes: sums.bytes, digest: sums.digest, ..Root::default() };
    let history = History::none(index);
    let built = Built { region, root, exactly_once: old.exactly_once.clone(), history };
    Ok(ImageBuilder::complete(Arc::clone(dictionary), built))
}

/// Tables for the local classes of a new dictionary, and their size by the logical formula; None if
/// there is no memory for them.
///
/// A class starts empty if its records do not fit. They would be lost with the process anyway, and
/// one node's local data must not decide the schema change for all nodes.
pub(crate) fn evolve_local(
    (old, reader): (&Dictionary, Reader<'_>),
    dictionary: &Dictionary,
    limits: Limits,
) -> Option<(Region, u64)> {
    let is_kept = |class: &&ClassDef| class.local && old.keeps_local(dictionary, &class.name);
    let mut kept: Vec<&ClassDef> = dictionary.classes().iter().filter(is_kept).collect();
    loop {
        let region = store::empty_region(dictionary, limits.reserved_bytes).ok()?;
        let mut tables = Tables::new(dictionary, region, limits);
        let unfit = kept.iter().position(|class| {
            let evolution = ClassEvolution::new(old, dictionary, class).expect("it is kept");
            let table = ClassView::new(reader, evolution.old_class().id);
            tables.fill(class, &evolution, table).is_err()
        });
        match unfit {
            Some(_) if tables.is_full => return None,
            Some(unfit) => drop(kept.remove(unfit)),
            None => return Some((tables.region, tables.sums.bytes)),
        }
    }
}

/// The tables of the new dictionary, and the sums over them.
struct Tables<'d> {
    dictionary: &'d Dictionary,
    region: Region,
    sums: Sums,
    /// The limit of the bytes in `sums`.
    allowed_bytes: u64,
    /// There was no memory for more.
    is_full: bool,
}

impl<'d> Tables<'d> {
    fn new(dictionary: &'d Dictionary, region: Region, limits: Limits) -> Tables<'d> {
        let allowed_bytes = limits.used_bytes;
        Tables { dictionary, region, sums: Sums::default(), allowed_bytes, is_full: false }
    }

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
            self.make_room(class, 0)?;
            self.region.push_free(table, id);
            self.sums.digest = self.sums.digest.wrapping_add(free_digest(class.id, position, id));
        }
        let clustering = store::clustering_position(self.region.reader(), class);
        for (id, record) in old.records_from(0) {
            let unfit = |error| EvolveError::Record { class: class.name.clone(), id, error };
            let image = evolution.image(record.image).map_err(unfit)?;
            if let Some(position) = clustering {
                // A duplicate key is found again, and refused, by `index`.
                let key = key_of(self.dictionary, &class.indexes[position], &image).bytes;
                self.make_room(class, key.len())?;
                self.region.try_add_entry(table, position, &key, id);
            }
            self.make_room(class, image.len())?;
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
        new.assert_invariants(class);
        Ok(())
    }

    fn index(
        &mut self,
        class: &ClassDef,
        position: usize,
        index: &IndexDef,
    ) -> Result<(), EvolveError> {
        let view = ClassView::new(self.region.reader(), class.id);
        let mut entries = Vec::with_capacity(view.records() as usize);
        let mut bytes = 0;
        for (id, record) in view.records_from(0) {
            let key = key_of(self.dictionary, index, record.image);
            bytes += entry_bytes(&key.bytes);
            if self.sums.bytes.saturating_add_signed(bytes) > self.allowed_bytes {
                break;
            }
            entries.push((KeyBytes::from(&*key.bytes), id, key.has_null));
        }
        self.count(bytes)?;
        entries.sort_unstable();
        let is_twice = |pair: &&[(KeyBytes, u64, bool)]| pair[0].0 == pair[1].0 && !pair[0].2;
        if let Some(pair) = entries.windows(2).find(is_twice).filter(|_| index.unique) {
            return Err(EvolveError::NotUnique {
                class: class.name.clone(),
                index: index.name.clone(),
                key: readable(self.dictionary, index, &pair[0].0),
            });
        }
        if self.region.reader().is_clustered_by(class.id.0 as usize, position) {
            return Ok(());
        }
        for (key, id, _) in entries {
            self.make_room(class, key.len())?;
            self.region.add_entry(class.id.0 as usize, position, &key, id);
        }
        Ok(())
    }

    /// Adds to the size by the logical formula, within its limit.
    fn count(&mut self, bytes: i64) -> Result<(), EvolveError> {
        self.sums.bytes = self.sums.bytes.saturating_add_signed(bytes);
        self.is_full |= self.sums.bytes > self.allowed_bytes;
        if self.is_full { Err(EvolveError::Memory) } else { Ok(()) }
    }

    /// Makes sure that there is memory for one more object of a class.
    fn make_room(&mut self, class: &ClassDef, bytes: usize) -> Result<(), EvolveError> {
        // Long keys are stored outside the tree nodes, and may be stored again as separators.
        let has_room = self.region.ensure(&[(class.id.0 as usize, 1)], 2 * bytes as u64);
        self.is_full |= !has_room;
        if has_room { Ok(()) } else { Err(EvolveError::Memory) }
    }
}
