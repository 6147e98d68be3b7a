//! Full verification of a version: every invariant of the module `store`, from the records up.

use std::collections::BTreeSet;

use quorate_schema::{ClassDef, Dictionary};
use quorate_store::Version;

use super::{ClassView, Root, class_in, clustering_position, region_of};
use crate::Damage;
use crate::digest::{free_digest, record_digest};
use crate::elements::{self, has_whole_keys, keys_of};
use crate::keys::{entry_bytes, total_bytes};

/// The sums over some classes.
#[derive(Default)]
struct Sums {
    bytes: u64,
    digest: u128,
}

/// Checks every invariant; takes time linear in the data, and blocks no other thread.
/// `root` is the version's, with the digests of all records in it.
pub(crate) fn check(
    version: &Version<Root>,
    root: &Root,
    dictionary: &Dictionary,
) -> Result<(), Damage> {
    let mut replicated = Sums::default();
    let mut local = Sums::default();
    for class in dictionary.classes() {
        let sums = if class.local { &mut local } else { &mut replicated };
        let view = class_in(version, class);
        check_places(class, view)?;
        sum_records(dictionary, class, view, sums)?;
        (0..class.indexes.len()).try_for_each(|at| check_index(dictionary, class, view, at))?;
        check_order(class, version)?;
    }
    compare("digest", root.digest, replicated.digest)?;
    compare("bytes used", root.used_bytes.into(), replicated.bytes.into())?;
    compare("local bytes used", root.used_local_bytes.into(), local.bytes.into())
}

/// A class that is not clustered as declared is slower, but not damaged.
pub(crate) fn assert_clustering(version: &Version<Root>, dictionary: &Dictionary) {
    for class in dictionary.classes() {
        let position = clustering_position(version.reader(region_of(class)), class);
        let declared = dictionary.clustered_by(class.id).map(|index| index.id);
        debug_assert_eq!(position.map(|at| class.indexes[at].id), declared, "{}", class.name);
    }
}

/// The digest of all replicated records and free lists, from the records up.
pub(crate) fn whole_digest(version: &Version<Root>, dictionary: &Dictionary) -> u128 {
    let mut sums = Sums::default();
    for class in dictionary.classes().iter().filter(|class| !class.local) {
        // `check` reports the damage.
        let _ = sum_records(dictionary, class, class_in(version, class), &mut sums);
    }
    sums.digest
}

fn compare(what: &'static str, kept: u128, found: u128) -> Result<(), Damage> {
    if kept == found { Ok(()) } else { Err(Damage::Sum { what, kept, found }) }
}

fn sum_records(
    dictionary: &Dictionary,
    class: &ClassDef,
    view: ClassView<'_>,
    sums: &mut Sums,
) -> Result<(), Damage> {
    let mut records = 0;
    for (id, record) in view.records_from(0) {
        records += 1;
        if record.creation == 0 {
            return Err(damaged(class, id, "no transaction created it"));
        }
        if dictionary.layout(class.id).check(dictionary, record.image).is_err() {
            return Err(damaged(class, id, "its bytes cannot be decoded"));
        }
        if elements::check(dictionary, class, record.image).is_err() {
            return Err(damaged(class, id, "its values cannot be indexed"));
        }
        let digest = record_digest(class.id, id, record.creation, record.image);
        sums.digest = sums.digest.wrapping_add(digest);
        sums.bytes += total_bytes(dictionary, class, record.image) as u64;
    }
    for (position, id) in (0..).zip(view.free_from(0)) {
        sums.digest = sums.digest.wrapping_add(free_digest(class.id, position, id));
    }
    if records != view.records() {
        return Err(damaged(class, records, "the record count of the class is wrong"));
    }
    Ok(())
}

/// Every place below `next_id` is live or free, once.
fn check_places(class: &ClassDef, view: ClassView<'_>) -> Result<(), Damage> {
    let mut free = BTreeSet::new();
    for id in view.free_from(0) {
        if !free.insert(id) || view.place(id).is_some() {
            return Err(damaged(class, id, "its slot is also on the free list"));
        }
    }
    let inside = |id: u64| (1..view.next_id()).contains(&id);
    let ends = [
        view.record_from(0).map(|(id, _)| id),
        view.record_up_to(u64::MAX).map(|(id, _)| id),
        free.first().copied(),
        free.last().copied(),
    ];
    let all = free.len() as u64 + view.records();
    if !ends.into_iter().flatten().all(inside) || all + 1 != view.next_id() {
        return Err(damaged(class, view.next_id(), "record slots are missing or out of range"));
    }
    Ok(())
}

fn check_index(
    dictionary: &Dictionary,
    class: &ClassDef,
    view: ClassView<'_>,
    position: usize,
) -> Result<(), Damage> {
    let index = &class.indexes[position];
    let names = || (class.name.clone(), index.name.clone());
    let mut entries = view.entries(position);
    if has_whole_keys(dictionary, index) {
        entries = walk(view, position);
    }
    let keys = || {
        view.records_from(0).flat_map(|(id, record)| {
            keys_of(dictionary, index, record.image).into_iter().map(move |key| (id, key))
        })
    };
    let expected =
        if dictionary.is_by_element(index) { keys().count() as u64 } else { view.records() };
    if entries != expected || entries != view.entries(position) {
        let ((class, index), records) = (names(), view.records());
        return Err(Damage::EntryCount { class, index, entries, records });
    }
    let mut bytes = 0;
    for (id, key) in keys() {
        bytes += entry_bytes(&key.bytes) as u64;
        if !view.has_entry(position, &key.bytes, id) {
            let (class, index) = names();
            return Err(Damage::WrongEntry { class, index, id });
        }
        let holders = || view.ids_of(dictionary, index, position, &key.bytes).take(2).count();
        if index.unique && !key.has_null && holders() > 1 {
            let (class, index) = names();
            return Err(Damage::DuplicateKey { class, index, id });
        }
    }
    compare("bytes of an index", view.index_bytes(position).into(), bytes.into())
}

/// The records of a clustered class stand in the order of their index.
fn check_order(class: &ClassDef, version: &Version<Root>) -> Result<(), Damage> {
    let reader = version.reader(region_of(class));
    let position = clustering_position(reader, class);
    match position.and_then(|position| reader.misplaced(class.id.0 as usize, position)) {
        Some(id) => Err(damaged(class, id, "its position does not match its clustered index")),
        None => Ok(()),
    }
}

/// Counts the entries by iterating over them.
fn walk(view: ClassView<'_>, position: usize) -> u64 {
    let mut entries = view.ordered(position);
    let mut is_there = entries.first();
    let mut count = 0;
    while is_there {
        count += 1;
        is_there = entries.next();
    }
    count
}

fn damaged(class: &ClassDef, id: u64, problem: &'static str) -> Damage {
    Damage::Record { class: class.name.clone(), id, problem }
}
