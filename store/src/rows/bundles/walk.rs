//! Reading the records of a clustered table in the order of its clustering index.
//!
//! ```text
//!   bundle:   here        the next       the second               the third
//!             is read     asked for      asked for, a few lines   its place in the table
//!                                        with each record         of bundles asked for
//! ```
//!
//! A walk must never rely on the order: an id that is not where it is expected is looked up.

use super::layout::LINE_BYTES;
use super::{Bundle, Bundles, Hint};
use crate::radix::value_in;
use crate::rows::Stored;
use crate::segment::{Address, Segment};

/// How many bundles are asked for before they are read.
const BUNDLES_AHEAD: usize = 2;

/// Asking for a whole bundle at once would stop the processor until most of it has come.
const LINES_AT_ONCE: usize = 3;

/// The row that was read last, and the bundles behind it.
#[derive(Clone, Default)]
pub(crate) struct Walk<'s> {
    here: Bundle<'s>,
    row: usize,
    scout: Scout,
}

/// Goes along the hints, ahead of the walk, and asks for memory. It reads no bundle.
#[derive(Clone, Copy, Default)]
struct Scout {
    at: Address,
    /// The bytes of that bundle that are not asked for yet.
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

    /// Asks for the rest of its bundle, and goes to the next one.
    fn go_on(&mut self, bundles: &Bundles, segment: &Segment) {
        while self.start < self.end {
            self.ask(segment);
        }
        let key = Bundles::address_key(self.next);
        let at = Address(value_in(segment, self.node, key));
        let hint = Hint(value_in(segment, self.node, key + 1));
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
        if self.scout.start < self.scout.end {
            self.scout.ask(segment);
        }
        self.here.record(segment, self.row)
    }

    #[inline(never)]
    fn find(
        &mut self,
        (bundles, segment): (&Bundles, &'s Segment),
        id: u32,
        looks_ahead: bool,
    ) -> Option<()> {
        if looks_ahead && self.here.next != 0 && self.row == self.here.ids.len() {
            let next = bundles.bundle(segment, self.here.next);
            if next.ids.first() == Some(&id) {
                (self.here, self.row) = (next, 0);
                self.scout.go_on(bundles, segment);
                return Some(());
            }
        }
        if let Some(row) = self.here.row_of(id) {
            self.row = row;
            return Some(());
        }
        let (at, hint) = bundles.approach(segment, bundles.home(segment, id.into())?.number);
        self.scout = Scout::default();
        if looks_ahead {
            self.scout = Scout::before(bundles, segment, hint.next());
            (0..BUNDLES_AHEAD).for_each(|_| self.scout.go_on(bundles, segment));
        }
        self.here = Bundle::at(segment, at);
        self.row = self.here.row_of(id)?;
        Some(())
    }
}
