//! The store: all records and indexes of one database, as immutable versions.
//!
//! `quorate-store` keeps tables by number; here they become classes. Applying a write set changes
//! the working state of the one writer; publishing makes that state the next version. A snapshot is
//! a pinned version: readers never wait, and their view never changes.
//!
//! ```text
//!   version { root: index, sums; replicated tables; local tables }      table number = class id
//! ```
//!
//! Replicated and local classes are kept apart, because an image replaces the replicated classes
//! and keeps the local classes. A version always holds both as they were at one moment.
//!
//! Invariants of every version, checked in full by `check`:
//! * for every index, its entries are exactly (k, id of r) for the keys k of the live records r;
//! * a unique index has no key without a null part twice;
//! * every place below `next_id` is either live or on the free list, once;
//! * the records of a clustered class stand in the order of its clustering index;
//! * places and creation indexes count from 1: `Handle::NOTHING` names no record;
//! * the sums (bytes used, digest) are those of the live records and counters.
//!
//! This module takes no decision: `certify` decides which write sets are applied.

mod apply;
mod check;
mod class;
mod key_bytes;
mod large;
#[cfg(test)]
mod simple;
mod tallies;
#[cfg(test)]
mod tests;
mod versions;

use std::io;

use quorate_schema::{ClassDef, Dictionary, IndexDef};
use quorate_store::{IndexShape, Region, Version};

use crate::Index;
use crate::dictionaries::DictionaryId;

pub(crate) use apply::{Emptied, Given, Step, look_ahead};
pub(crate) use check::{assert_clustering, check, whole_digest};
pub(crate) use class::ClassView;
pub(crate) use key_bytes::KeyBytes;
pub(crate) use large::{LargeDigests, Unhashed};
pub(crate) use tallies::{Tallies, Tally};
pub(crate) use versions::{Versions, each_written_after};

/// The region of the tables of replicated classes.
pub(crate) const REPLICATED: usize = 0;

/// The data of a version beside its tables.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Root {
    /// The log index of the newest transaction on replicated classes in it.
    pub(crate) index: Index,
    /// How many transactions on local classes are in it.
    pub(crate) local_index: Index,
    /// The bytes that replicated classes use, by the logical formula.
    pub(crate) used_bytes: u64,
    /// The bytes that local classes use.
    pub(crate) used_local_bytes: u64,
    /// The sum of the digests of all replicated records and free lists, except the large records
    /// that are not hashed yet: see `large`.
    pub(crate) digest: u128,
    /// The dictionary of its tables.
    pub(crate) dictionary: DictionaryId,
    /// Changes when the state does not follow from the one before: with an image, a new epoch, and
    /// for a worker with another owner.
    pub(crate) lineage: u64,
    /// See [`Transaction::data_id`](crate::Transaction::data_id).
    pub(crate) data_id: u32,
}

/// A version that a connection has pinned.
pub(crate) type Snapshot<'s> = quorate_store::Snapshot<'s, Root>;

/// A version that a connection has pinned, and that the writer may take away.
pub(crate) type PausedSnapshot<'s> = quorate_store::PausedSnapshot<'s, Root>;

/// A version that is pinned without a connection.
pub(crate) type HeldSnapshot = quorate_store::HeldSnapshot<Root>;

/// The region that holds a class.
pub(crate) fn region_of(class: &ClassDef) -> usize {
    usize::from(class.local)
}

/// The class as a version shows it.
pub(crate) fn class_in<'s>(version: &'s Version<Root>, class: &ClassDef) -> ClassView<'s> {
    ClassView::new(version.reader(region_of(class)), class.id)
}

/// Empty tables for all classes of a dictionary, in at most `reserved_bytes` of address space.
/// If they outgrow that, they may move to `growth_bytes`.
pub(crate) fn empty_region(
    dictionary: &Dictionary,
    (reserved_bytes, growth_bytes): (u64, u64),
    is_shared: bool,
) -> io::Result<Region> {
    let shapes = |class: &ClassDef| index_shapes(dictionary, class);
    let tables: Vec<Vec<IndexShape>> = dictionary.classes().iter().map(shapes).collect();
    let new = if is_shared { Region::shared } else { Region::new };
    let mut region = new(&tables, reserved_bytes, random())?;
    region.raise_limit(growth_bytes);
    for index in dictionary.classes().iter().filter_map(|class| dictionary.clustered_by(class.id)) {
        region.cluster(index.class.0 as usize, crate::keys::position(dictionary, index));
    }
    Ok(region)
}

/// The shapes of the indexes of a class.
pub(crate) fn index_shapes(dictionary: &Dictionary, class: &ClassDef) -> Vec<IndexShape> {
    let shape = |index: &IndexDef| IndexShape {
        is_ordered: crate::elements::has_whole_keys(dictionary, index),
        is_single: ClassView::is_single(dictionary, index),
    };
    class.indexes.iter().map(shape).collect()
}

/// The position of the index by which the tables of `reader` cluster a class, if they do.
pub(crate) fn clustering_position(
    reader: quorate_store::Reader<'_>,
    class: &ClassDef,
) -> Option<usize> {
    (0..class.indexes.len()).find(|position| reader.is_clustered_by(class.id.0 as usize, *position))
}

/// A secret number, as for the seed that decides which keys collide in a hash index. The replicated
/// state must not depend on it.
pub(crate) fn random() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(std::process::id()) // forked children inherit the state
}

/// The 128-bit hash of the replicated state: records, free lists and counters.
pub(crate) fn state_hash(
    dictionary: &Dictionary,
    root: &Root,
    reader: quorate_store::Reader<'_>,
) -> u128 {
    let replicated = dictionary.classes().iter().filter(|class| !class.local);
    let counters = replicated.map(|class| {
        let table = ClassView::new(reader, class.id);
        crate::digest::counters_digest(class.id, table.next_id(), table.next_autoid())
    });
    counters.fold(root.digest, u128::wrapping_add)
}
