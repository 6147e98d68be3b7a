//! Assembling a new list of tables from the parts of shown tables and drafts.
//!
//! Only roots are moved, so the cost does not depend on the data. Older versions keep their own
//! list and share the parts. Unused parts become `rubble`.

use std::collections::BTreeSet;
use std::mem::take;

use super::{Index, Region, Table, indexes_in};
use crate::rubble::{Piece, Values};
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
    /// frees their memory bit by bit.
    ///
    /// # Panics
    ///
    /// If a change is under way, a part is used twice or does not exist, or clustered records are
    /// separated from their index. Nothing has changed then.
    pub fn assemble(&mut self, assemblies: &[Assembly]) {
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
        let pieces = unused(&mut self.space, (&old.0, &old.1), is_used);
        self.rubble.add(version, pieces);
        self.drop_unused_drafts(|draft, part| used.contains(&(Origin::Draft(draft), part)));
    }

    /// Drops all drafts; publishing frees their memory bit by bit.
    pub fn drop_drafts(&mut self) {
        self.drop_unused_drafts(|_, _| false);
    }

    fn drop_unused_drafts(&mut self, is_used: impl Fn(usize, Part) -> bool) {
        let drafts = take(&mut self.aside);
        let pieces = unused(&mut self.space, (&drafts.tables, &drafts.indexes), is_used);
        self.rubble.add(drafts.birth, pieces);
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

    /// See [`Rubble::clear`](crate::rubble::Rubble::clear).
    pub(crate) fn clear_rubble(&mut self, objects: usize, live: &[u64]) -> bool {
        self.rubble.clear(&mut self.space, objects, live)
    }

    /// See [`Rubble::trickle`](crate::rubble::Rubble::trickle).
    pub(crate) fn trickle_rubble(&mut self, live: &[u64]) -> usize {
        self.rubble.trickle(&mut self.space, live)
    }
}

/// The roots of all parts of one table.
pub(super) fn pieces_of(space: &mut Space, table: Table, indexes: &[Index]) -> Vec<Piece> {
    unused(space, (&[Table { first_index: 0, ..table }], indexes), |_, _| false)
}

/// The roots of all parts that are not used any more.
fn unused(
    space: &mut Space,
    (tables, indexes): (&[Table], &[Index]),
    is_used: impl Fn(usize, Part) -> bool,
) -> Vec<Piece> {
    let mut pieces = Vec::new();
    for (number, table) in tables.iter().enumerate() {
        if !is_used(number, Part::Places) {
            pieces.extend(table.free.piece(Values::Numbers));
        }
        if !is_used(number, Part::Records) {
            table.records.give_up(space, &mut pieces);
        }
        for (position, index) in indexes_in(tables, indexes, number).iter().enumerate() {
            if !is_used(number, Part::Index(position)) {
                pieces.extend(index.tree.piece().into_iter().chain(index.trie.piece()));
            }
        }
    }
    pieces
}
