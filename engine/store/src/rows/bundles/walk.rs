//! Reading the records of a clustered table in the order of its clustering index.
//!
//! ```text
//!   bundle:   here        the next       the second               the third
//!             is read     asked for      asked for, a few lines   its place in the table
//!                                        with each record         of bundles asked for
//! ```
//!
//! A walk must never rely on the order unless [`Bundles::mirror_index`]: an id that is not where it
//! is expected is looked up.

use super::layout::LINE_BYTES;
use super::{Bundle, Bundles, Hint};
use crate::radix::value_in;
use crate::rows::Stored;
use crate::segment::{Address, Segment};

/// How many bundles are prefetched before they are read.
const BUNDLES_AHEAD: usize = 2;

/// Asking for a whole bundle at once would stop the processor until most of it has come.
const LINES_AT_ONCE: usize = 3;

/// The row that was read last, and the bundles behind it.
#[derive(Clone, Default)]
pub(crate) struct Walk<'s> {
    here: Bundle<'s>,
    row: usize,
    scout: Scout,
    /// How many bundles the scout is less far ahead than it should be.
    owed: usize,
}

/// Goes along the hints, ahead of the walk, and prefetches. It reads no bundle.
#[derive(Clone, Copy, Default)]
struct Scout {
    at: Address,
    /// The bytes of that bundle that are not prefetched yet.
    start: usize,
    end: usize,
    /// The next bundle, and the node of the table that names it.
    next: u32,
    node: Address,
}

impl Scout {
    fn before(bundles: &Bundles, segment: &Segment, next: u32) -> Scout {
        let node = bundles.addresses.prefetch(segment, Bundles::address_key(next));
        Scout { next, node, ..Scout::default() }
    }

    #[inline(always)]
    fn ask(&mut self, segment: &Segment) {
        for line in 0..LINES_AT_ONCE {
            segment.prefetch(self.at, (self.start + line * LINE_BYTES).min(self.end - 1));
        }
        self.start += LINES_AT_ONCE * LINE_BYTES;
    }

    /// Prefetches the rest of its bundle, and goes to the next one.
    #[inline(never)]
    fn go_on(&mut self, bundles: &Bundles, segment: &Segment) {
        while self.start < self.end {
            self.ask(segment);
        }
        let key = Bundles::address_key(self.next);
        let at = Address(value_in(segment, self.node, key));
        let hint = Hint(value_in(segment, self.node, key + 1) as u32);
        *self = Scout { at, end: hint.bytes(), ..Scout::before(bundles, segment, hint.next()) };
    }
}

impl<'s> Walk<'s> {
    /// The record with this id. `looks_ahead`: the rows behind it will probably be read next.
    #[inline(always)]
    pub(crate) fn record(
        &mut self,
        (bundles, segment): (&Bundles, &'s Segment),
        id: u32,
        looks_ahead: impl FnOnce() -> bool,
    ) -> Option<Stored<'s>> {
        self.row += 1;
        if self.here.ids.get(self.row) != Some(&id) {
            self.find((bundles, segment), id, looks_ahead())?;
        }
        self.read((bundles, segment))
    }

    /// The id and the record of the row behind the one read last.
    ///
    /// # Panics
    ///
    /// If there is no such row.
    #[inline(always)]
    pub(crate) fn next(&mut self, table: (&Bundles, &'s Segment)) -> (u32, Option<Stored<'s>>) {
        self.row += 1;
        if self.row == self.here.ids.len() {
            self.enter_next(table);
        }
        (self.here.ids[self.row], self.read(table))
    }

    #[inline(always)]
    fn read(&mut self, (bundles, segment): (&Bundles, &'s Segment)) -> Option<Stored<'s>> {
        if self.scout.start < self.scout.end {
            self.scout.ask(segment);
        } else if self.owed > 0 {
            self.owed -= 1;
            self.scout.go_on(bundles, segment);
        }
        self.here.record(segment, self.row)
    }

    #[inline(never)]
    fn enter_next(&mut self, (bundles, segment): (&Bundles, &'s Segment)) {
        (self.here, self.row) = (bundles.bundle(segment, self.here.next), 0);
        if self.owed + 1 < BUNDLES_AHEAD {
            self.owed += 1;
        } else {
            self.scout.go_on(bundles, segment);
        }
    }

    #[inline(never)]
    fn find(
        &mut self,
        (bundles, segment): (&Bundles, &'s Segment),
        id: u32,
        looks_ahead: bool,
    ) -> Option<()> {
        if looks_ahead && self.here.next != 0 && self.row == self.here.ids.len() {
            self.enter_next((bundles, segment));
        }
        if let Some(row) = self.here.row_of(id) {
            self.row = row;
            return Some(());
        }
        let (at, hint) = bundles.approach(segment, bundles.home(segment, id.into())?.number);
        (self.scout, self.owed) = (Scout::default(), 0);
        if looks_ahead {
            (self.scout, self.owed) = (Scout::before(bundles, segment, hint.next()), BUNDLES_AHEAD);
        }
        self.here = Bundle::at(segment, at);
        self.row = self.here.row_of(id)?;
        Some(())
    }
}
