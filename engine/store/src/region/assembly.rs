//! Assembling a new list of tables from the parts of shown tables and drafts.
//!
//! Only roots are moved, so the cost does not depend on the data. Older versions keep their own
//! list and share the parts. Unused parts become `rubble`.

use std::collections::BTreeSet;
use std::mem::take;

use super::{Aside, Index, Region, Table, indexes_in};
use crate::rubble::{self, Cause};
use crate::space::Space;
use crate::tracked::Tracked;

/// The table from which a part is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// The shown table with this number.
    Shown(usize),
    /// The draft with this number.
    Draft(usize),
}

/// The parts of one new table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assembly {
    /// The counters and the free places.
    pub places: Origin,
    /// The records.
    pub records: Origin,
    /// Each index, with its position in its origin.
    pub indexes: Vec<(Origin, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Places,
    Records,
    Index(usize),
}

impl Region {
    /// Replaces the tables by these. All other parts of tables and drafts are dropped; publishing
    /// frees their memory bit by bit. `image_bytes` has the length of each shown table's records,
    /// from which their memory is estimated.
    ///
    /// # Panics
    ///
    /// If a change is under way, a part is used twice or does not exist, or clustered records are
    /// separated from their index. Nothing has changed then.
    pub fn assemble(&mut self, assemblies: &[Assembly], image_bytes: &[u64]) {
        assert!(!self.is_changing(), "a change of the shown tables is under way");
        let (mut tables, mut indexes, mut used) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut claim = |origin: Origin, part: Part| {
            assert!(used.insert((origin, part)), "{part:?} of {origin:?} is used twice");
            self.origin(origin)
        };
        for (number, assembly) in (0..).zip(assemblies) {
            let (places, _) = claim(assembly.places, Part::Places);
            let (Table { records, live, .. }, _) = claim(assembly.records, Part::Records);
            tables.push(Table { records, live, first_index: indexes.len() as u32, ..places });
            let mut is_clustered = false;
            for (origin, position) in &assembly.indexes {
                let index = claim(*origin, Part::Index(*position)).1[*position];
                let is_clustering = index.clusters.is_some();
                assert!(!is_clustering || *origin == assembly.records, "{origin:?} is clustered");
                is_clustered |= is_clustering;
                let clusters = std::num::NonZeroU32::new(number + 1).filter(|_| is_clustering);
                indexes.push(Index { clusters, ..index });
            }
            assert_eq!(is_clustered, records.bundles.are_used(), "clustering of table {number}");
        }
        let version = self.space.version();
        let mut old = (Tracked::new(tables, version), Tracked::new(indexes, version));
        std::mem::swap(&mut self.tables, &mut old.0);
        std::mem::swap(&mut self.indexes, &mut old.1);
        let is_used = |table, part| used.contains(&(Origin::Shown(table), part));
        let parts = unused(&mut self.space, (&old.0, &old.1), image_bytes, is_used);
        self.rubble.add(version, Cause::SchemaChange, parts);
        let drafts = take(&mut self.aside);
        let is_used = |draft, part| used.contains(&(Origin::Draft(draft), part));
        let parts = unused(&mut self.space, (&drafts.tables, &drafts.indexes), &[], is_used);
        self.rubble.add(drafts.birth, Cause::SchemaChange, parts);
        self.trim_from = Some(version);
    }

    /// Drops all drafts; publishing frees their memory bit by bit.
    pub fn drop_drafts(&mut self) {
        self.with_drafts(|drafts| (0..drafts.count()).for_each(|draft| drafts.empty(draft)));
        self.aside = Aside::default();
    }

    fn origin(&self, origin: Origin) -> (Table, &[Index]) {
        let (tables, indexes, number) = match origin {
            Origin::Shown(table) => (&self.tables, &self.indexes, table),
            Origin::Draft(draft) => (&self.aside.tables, &self.aside.indexes, draft),
        };
        (tables[number], indexes_in(tables, indexes, number))
    }

    /// True while objects of dropped tables and indexes count as used memory.
    #[inline]
    pub fn has_rubble(&self) -> bool {
        !self.rubble.is_empty()
    }

    /// The part of [`Memory::retired_bytes`](crate::Memory::retired_bytes) in dropped tables.
    pub fn kept_rubble_bytes(&self) -> u64 {
        self.rubble.waiting_bytes()
    }

    /// About how much memory all of those objects take.
    pub(crate) fn rubble_bytes(&self) -> u64 {
        self.rubble.waiting_bytes() + self.rubble.dropped_bytes()
    }

    /// True if some of those objects wait for no reader.
    #[inline]
    pub(crate) fn has_loose_rubble(&self) -> bool {
        self.rubble.has_work()
    }

    /// Frees what none of the `live` versions can see: see [`Space::reclaim`].
    pub(crate) fn reclaim(&mut self, live: &[u64], objects: usize, is_pressed: bool) {
        if self.has_rubble() {
            self.rubble.look_at(live);
        }
        self.space.reclaim(live, objects, is_pressed);
        if let Some(version) = self.trim_from
            && live.first().is_none_or(|oldest| *oldest >= version)
            && !self.has_rubble()
            && !self.space.is_unsettled()
        {
            self.trim_from = None;
            self.space.ask_for_trim();
            self.space.reclaim(live, 0, is_pressed);
        }
    }

    /// The memory that may go back once the versions before the last schema change are gone.
    pub(crate) fn bytes_to_trim(&self) -> u64 {
        let spare = |_| self.space.resident_bytes().saturating_sub(self.memory().live_bytes());
        self.trim_from.map_or(0, spare)
    }

    /// The dead objects and the rubble that readers keep: see [`Space::waiting`].
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        self.space.waiting().chain(self.rubble.waiting())
    }

    /// See [`Rubble::clear`](crate::rubble::Rubble::clear).
    pub(crate) fn clear_rubble(&mut self, effort: usize, live: &[u64]) -> bool {
        self.rubble.clear(&mut self.space, effort, live)
    }

    /// See [`Rubble::trickle`](crate::rubble::Rubble::trickle).
    pub(crate) fn trickle_rubble(&mut self) -> usize {
        self.rubble.trickle(&mut self.space)
    }
}

/// All parts of one table, whose records have `image_bytes`.
pub(super) fn parts_of(
    space: &mut Space,
    table: Table,
    indexes: &[Index],
    image_bytes: u64,
) -> Vec<rubble::Part> {
    unused(space, (&[Table { first_index: 0, ..table }], indexes), &[image_bytes], |_, _| false)
}

/// The parts that are not used any more.
fn unused(
    space: &mut Space,
    (tables, indexes): (&[Table], &[Index]),
    image_bytes: &[u64],
    is_used: impl Fn(usize, Part) -> bool,
) -> Vec<rubble::Part> {
    /// The header of a row, and its share of the headers and the table of pages.
    const ROW_BYTES: u64 = 20;
    let mut parts = Vec::new();
    for (number, table) in tables.iter().enumerate() {
        if !is_used(number, Part::Places) {
            let bytes = table.free_count * size_of::<u32>() as u64;
            parts.push((Vec::from_iter(table.free.piece()), bytes));
        }
        if !is_used(number, Part::Records) {
            let mut pieces = Vec::new();
            table.records.give_up(space, &mut pieces);
            parts.push((pieces, image_bytes.get(number).unwrap_or(&0) + table.live * ROW_BYTES));
        }
        for (position, index) in indexes_in(tables, indexes, number).iter().enumerate() {
            if !is_used(number, Part::Index(position)) {
                parts.push((Vec::from_iter(index.tree.piece()), index.tree.bytes()));
                parts.push((Vec::from_iter(index.trie.piece()), index.trie.bytes()));
            }
        }
    }
    parts
}
