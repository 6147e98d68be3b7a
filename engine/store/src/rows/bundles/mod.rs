//! The records of a clustered table: rows in the order of one index, a few to a bundle.
//!
//! ```text
//!   id --homes--> number --addresses--> bundle --next--> number --addresses--> bundle ...
//! ```
//!
//! The clustering index is an ordinary tree from keys to ids, so no search knows about bundles. A
//! walk takes its first id from that tree, finds the next records in the rows behind that one, and
//! follows the chain to prefetch.
//!
//! A bundle is copied when it changes, like any object. It keeps its number, so neither the homes
//! of its rows nor the link to it change; only rows that go to another bundle get a new home. A
//! full bundle divides in the middle, or before a row that is appended to the table,
//! and a sparse one takes in the next.
//!
//! An entry and its record come and go in any order. So an id has a row while it has either: the
//! row is empty without the record, and it is *listed* with the entry.
//!
//! Invariants, checked by [`Bundles::misplaced`]:
//! 1. an id has a home exactly if it has a row, and that row is in the bundle that the home names;
//! 2. the chain starts at [`FIRST`] and passes every bundle; only its last one can be empty;
//! 3. along the chain, the listed rows are in the order of their entries;
//! 4. the hint of a bundle agrees with its header.

mod change;
mod layout;
mod walk;

use super::{Stored, outer_of};
use crate::numbers::Numbers;
use crate::radix::{Radix, value_in};
use crate::rubble::{Piece, Values};
use crate::segment::{Address, Segment, UNIT_BYTES};
use crate::space::Space;
pub(super) use layout::INLINE_MAX;
use layout::{Bundle, LINE_BYTES};
pub(crate) use walk::Walk;

/// The number of the first bundle of the chain; 0 is no bundle.
const FIRST: u32 = 1;

/// See the module. A copy is as good as the original until one of them changes.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Bundles {
    /// By id: see [`Home`].
    homes: Numbers,
    /// By [`Bundles::address_key`]: the address of a bundle, and behind it its [`Hint`].
    addresses: Radix,
    /// A stack of the numbers that no bundle has now.
    spare: Numbers,
    spare_count: u32,
    highest_number: u32,
    highest_id: u32,
    /// How many rows are not listed.
    unlisted: u32,
    /// An id once had two entries, so invariant 3 need not hold. The engine never does that.
    is_confused: bool,
    /// How many units may still go into bundles of just the right size: see `change`.
    tight_units: u32,
    longest_row_bytes: u16,
    /// The most rows of a bundle; 0 if the table is not clustered.
    rows_max: u16,
}

/// The bundle that has the row of an id.
#[derive(Clone, Copy, Debug)]
struct Home {
    number: u32,
    is_listed: bool,
}

impl Home {
    #[inline]
    fn decoded(home: u32) -> Option<Home> {
        (home > 0).then_some(Home { number: home >> 1, is_listed: home & 1 == 1 })
    }

    fn encoded(self) -> u32 {
        self.number << 1 | u32::from(self.is_listed)
    }
}

/// A copy of two numbers from the header of a bundle: its lines, and the next bundle. With hints a
/// reader prefetches bundles without waiting for their headers. A hint is only good for a prefetch,
/// because the highest bits of a number do not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Hint(u32);

impl Hint {
    const LINE_BITS: u32 = 6;

    fn new(at: Address, bytes: usize, next: u32) -> Hint {
        let before = at.0 as usize % (LINE_BYTES / UNIT_BYTES) * UNIT_BYTES;
        Hint(next << Hint::LINE_BITS | (before + bytes).div_ceil(LINE_BYTES) as u32)
    }

    #[inline]
    fn next(self) -> u32 {
        self.0 >> Hint::LINE_BITS
    }

    /// An end of the bundle such that steps of a line from its start meet each of its lines.
    #[inline]
    fn bytes(self) -> usize {
        let lines = self.0 as usize % (1 << Hint::LINE_BITS);
        (lines * LINE_BYTES).saturating_sub(LINE_BYTES - 1)
    }
}

/// A row, found by its id.
#[derive(Clone, Copy)]
struct Found<'s> {
    home: Home,
    bundle: Bundle<'s>,
    row: usize,
}

/// Retires a bundle of a dropped table, with the objects of its long records.
pub(crate) fn take_bundle_apart(space: &mut Space, at: Address) {
    let bundle = Bundle::at(space.segment(), at);
    let rows = (0..bundle.ids.len()).map(|row| bundle.row(row)).filter(|row| !row.is_empty());
    let (outers, units) = (rows.filter_map(outer_of).collect::<Vec<_>>(), bundle.units());
    outers.into_iter().for_each(|(outer, units)| space.retire(outer, units));
    space.retire(at, units);
}

impl Bundles {
    /// The roots of all its objects, as rubble.
    pub(super) fn pieces(&self) -> impl Iterator<Item = Piece> {
        let numbers = [self.homes, self.spare].map(|numbers| numbers.piece());
        numbers.into_iter().flatten().chain(self.addresses.piece(Values::Bundles))
    }

    /// Makes the table a clustered one, with at most `most` rows in a bundle.
    pub(crate) fn limit_rows(&mut self, most: usize) {
        self.rows_max = most.min(layout::ROWS_MAX) as u16;
    }

    /// True if the table is clustered.
    #[inline]
    pub(crate) fn are_used(&self) -> bool {
        self.rows_max > 0
    }

    /// True if the rows along the chain are exactly the entries of the index, in their order.
    #[inline]
    pub(crate) fn mirror_index(&self) -> bool {
        self.unlisted == 0 && !self.is_confused
    }

    #[inline]
    fn home(&self, segment: &Segment, id: u64) -> Option<Home> {
        Home::decoded(self.homes.get(segment, id))
    }

    #[inline]
    fn address(&self, segment: &Segment, number: u32) -> Address {
        Address(self.addresses.get(segment, Bundles::address_key(number)))
    }

    #[inline]
    fn address_key(number: u32) -> u64 {
        2 * u64::from(number)
    }

    /// Prefetches a whole bundle, so that its rows do not wait for its header.
    #[inline]
    fn approach(&self, segment: &Segment, number: u32) -> (Address, Hint) {
        let key = Bundles::address_key(number);
        let node = self.addresses.prefetch(segment, key);
        let at = Address(value_in(segment, node, key));
        let hint = Hint(value_in(segment, node, key + 1) as u32);
        (0..hint.bytes()).step_by(LINE_BYTES).for_each(|line| segment.prefetch(at, line));
        (at, hint)
    }

    #[inline]
    fn bundle<'s>(&self, segment: &'s Segment, number: u32) -> Bundle<'s> {
        Bundle::at(segment, self.address(segment, number))
    }

    #[inline]
    fn find<'s>(&self, segment: &'s Segment, id: u64) -> Option<Found<'s>> {
        let home = self.home(segment, id)?;
        let (at, _) = self.approach(segment, home.number);
        let bundle = Bundle::at(segment, at);
        let row = bundle.row_of(id as u32).expect("the home of an id has its row");
        Some(Found { home, bundle, row })
    }

    /// The record with this id.
    pub(super) fn get<'s>(&self, segment: &'s Segment, id: u64) -> Option<Stored<'s>> {
        let Found { bundle, row, .. } = self.find(segment, id)?;
        bundle.record(segment, row)
    }

    /// The records with these ids. The lookups go on side by side.
    pub(super) fn get_many<'s, const MOST: usize>(
        &self,
        segment: &'s Segment,
        ids: &[u64; MOST],
        found: &mut [Option<(u64, Stored<'s>)>],
    ) {
        for id in ids {
            self.homes.prefetch(segment, *id);
        }
        let numbers = ids.map(|id| self.home(segment, id).map_or(0, |home| home.number));
        let addresses = numbers.map(|number| self.address(segment, number));
        addresses.iter().for_each(|at| Bundle::prefetch_header(segment, *at));
        let mut rows = [None; MOST];
        for ((row, at), id) in rows.iter_mut().zip(addresses).zip(ids) {
            let bundle = (!at.is_none()).then(|| Bundle::at(segment, at));
            *row = bundle.and_then(|bundle| Some((bundle, bundle.row_of(*id as u32)?)));
            row.inspect(|(bundle, row)| bundle.prefetch(segment, *row..*row + 1));
        }
        for ((found, row), id) in found.iter_mut().zip(rows).zip(ids) {
            *found = row.and_then(|(bundle, row)| Some((*id, bundle.record(segment, row)?)));
        }
    }

    /// Prefetches the headers of the bundles that have these ids.
    pub(super) fn prefetch_many(&self, segment: &Segment, ids: &[u64]) {
        ids.iter().for_each(|id| self.homes.prefetch(segment, *id));
        for home in ids.iter().filter_map(|id| self.home(segment, *id)) {
            Bundle::prefetch_header(segment, self.address(segment, home.number));
        }
    }

    /// The row of the record with this id.
    pub(super) fn row<'s>(&self, segment: &'s Segment, id: u64) -> Option<&'s [u8]> {
        let Found { bundle, row, .. } = self.find(segment, id)?;
        Some(bundle.row(row)).filter(|row| !row.is_empty())
    }

    /// The first record from `id` on.
    pub(super) fn next_from<'s>(&self, segment: &'s Segment, id: u64) -> Option<(u64, Stored<'s>)> {
        let from = |id: u64| self.homes.next_from(segment, id);
        let mut next = from(id)?;
        loop {
            match self.get(segment, next) {
                Some(record) => return Some((next, record)),
                None => next = from(next + 1)?,
            }
        }
    }

    /// The last record up to `id`.
    pub(super) fn last_to<'s>(&self, segment: &'s Segment, id: u64) -> Option<(u64, Stored<'s>)> {
        let up_to = |id: u64| self.homes.last_to(segment, id);
        let mut last = up_to(id)?;
        loop {
            match self.get(segment, last) {
                Some(record) => return Some((last, record)),
                None => last = up_to(last.checked_sub(1)?)?,
            }
        }
    }

    /// Shows the records of the bundles that were born in `version` or later.
    pub(super) fn each_written_since(
        &self,
        space: &Space,
        version: u64,
        show: &mut impl FnMut(u64, Stored<'_>),
    ) {
        let segment = space.segment();
        self.addresses.each_set_since(space, version, &mut |key, at| {
            if key.is_multiple_of(2) && space.birth(Address(at)) >= version {
                let bundle = Bundle::at(segment, Address(at));
                for (row, id) in bundle.ids.iter().enumerate() {
                    bundle.record(segment, row).inspect(|record| show((*id).into(), *record));
                }
            }
        });
    }

    /// The first id at which the invariants are broken, given the ids of the index in its order; 0
    /// if the chain itself is wrong.
    pub(crate) fn misplaced(
        &self,
        segment: &Segment,
        mut listed: impl Iterator<Item = u32>,
    ) -> Option<u32> {
        let mut number = FIRST.min(self.highest_number);
        for _ in self.spare_count..self.highest_number {
            if self.address(segment, number).is_none() {
                return Some(0);
            }
            let bundle = self.bundle(segment, number);
            for (row, id) in bundle.ids.iter().enumerate() {
                let is_right = match self.home(segment, (*id).into()) {
                    Some(home) if home.number != number => false,
                    Some(home) if home.is_listed => listed.next() == Some(*id),
                    Some(_) => self.unlisted > 0 && !bundle.row(row).is_empty(),
                    None => false,
                };
                if !is_right {
                    return Some(*id);
                }
            }
            let (at, hint) = self.approach(segment, number);
            let is_stale = hint != Hint::new(at, bundle.bytes(), bundle.next);
            if is_stale || bundle.ids.is_empty() && bundle.next != 0 {
                return Some(0);
            }
            number = bundle.next;
        }
        listed.next().or((number != 0).then_some(0))
    }
}
