//! Changing the bundles of a clustered table.
//!
//! A changed bundle is written anew into an object of just its size, so no memory is unused. But a
//! bundle that grows row by row leaves a free place of each size behind, and a promise of memory
//! would have to count them all. So only [`TIGHT_BYTES`] are taken that way after each promise;
//! from then on a bundle gets the largest size once, and changes in place. A later version that
//! changes it makes it tight again.
//!
//! Changes must never take more than [`Bundles::growth_bytes`] says.

use std::ops::Range;

use quorate_planted::plant;

use super::layout::{BYTES_MAX, Draft, LABEL_BYTES, ROW_MAX, ROWS_MAX};
use super::{Bundle, Bundles, FIRST, Found, Hint, Home};
use crate::rows::{ROW_MIN, edit_bytes, own_object};
use crate::segment::{Address, UNIT_BYTES};
use crate::space::Space;

/// Enough for about 10 000 new records in one transaction.
const TIGHT_BYTES: u64 = 32 << 20;

/// The most bundles that one change writes: its row leaves (1), arrives (2) and is written (2); as
/// many again if the change is taken back.
const WRITTEN_MAX: u64 = 10;

const UNITS_MAX: u32 = (BYTES_MAX / UNIT_BYTES) as u32;

impl Bundles {
    /// The most bytes that this number of changes can take, if their new records have `bytes` in
    /// all and the table has `live` records.
    pub(in crate::rows) fn growth_bytes(&self, changes: u64, bytes: u64, live: u64) -> u64 {
        let (add, times) = (u64::saturating_add, u64::saturating_mul);
        let written = times(changes, WRITTEN_MAX);
        let touched = written.min(u64::from(self.highest_number - self.spare_count) + 1);
        // An old row may move, get its old length back and move back.
        let moved = times(changes.min(live), 3);
        let new_bytes = bytes.min(times(changes, ROW_MAX as u64));
        let row_bytes = add(new_bytes, times(moved, self.longest_row_bytes.into()));
        let rows = add(changes, moved);
        let row_bytes = add(row_bytes, times(rows, (ROW_MIN + LABEL_BYTES) as u64));
        // A bundle that was divided or joined has a quarter of its bytes and of its rows left.
        let by_rows = rows / u64::from(self.rows_max / 4).max(1);
        let divided = add(touched, add(row_bytes / (BYTES_MAX as u64 / 4), by_rows));
        let roomy = times(add(2 * touched, divided), BYTES_MAX as u64);
        let tight = u64::from(self.tight_units) * UNIT_BYTES as u64;
        let bundles = add(tight, roomy).min(times(written, BYTES_MAX as u64));
        let rehomed = times(written, self.rows_max.into());
        let tables = [
            self.homes.growth_bytes(changes),
            self.homes.copied_bytes(rehomed, self.highest_id),
            self.addresses.growth_bytes(times(divided, 2)),
            self.addresses.copied_bytes(written, self.highest_number.saturating_mul(2) | 1),
            self.spare.growth_bytes(written.min(add(touched, divided))),
        ];
        tables.into_iter().fold(bundles, add)
    }

    /// Tests that limit the rows of a bundle also get few tight ones.
    fn tight_bytes(&self) -> u64 {
        if usize::from(self.rows_max) < ROWS_MAX { 2 * BYTES_MAX as u64 } else { TIGHT_BYTES }
    }

    /// To be called with each promise of memory. Without tight bundles less has to be promised.
    pub(crate) fn begin_promise(&mut self, is_tight: bool) {
        self.tight_units =
            if is_tight { (self.tight_bytes() / UNIT_BYTES as u64) as u32 } else { 0 };
    }

    /// Gives an id a row with a record, which is given in parts. A new row goes to the front, until
    /// its entry says where it belongs.
    pub(in crate::rows) fn write(&mut self, space: &mut Space, id: u64, parts: &[&[u8]]) {
        let id = u32::try_from(id).expect("places are counted in 32 bits");
        let length: usize = parts.iter().map(|part| part.len()).sum();
        self.longest_row_bytes = self.longest_row_bytes.max(length as u16);
        let Some(Found { home, bundle, row }) = self.find(space.segment(), id.into()) else {
            return self.insert(space, (FIRST, 0), id, false, parts);
        };
        let (at, units, place) = (bundle.at, bundle.units(), bundle.place_of(row..row + 1));
        let (bytes, next) = (bundle.bytes(), bundle.next);
        let is_tight = units as usize == bytes.div_ceil(UNIT_BYTES);
        if place.len() != length || !is_tight && !space.is_own(at) {
            return self.splice(space, home.number, row..row + 1, Some((id, parts)));
        }
        let owned = own_object(space, at, units);
        if owned != at {
            self.name(space, home.number, owned, Hint::new(owned, bytes, next));
        }
        let mut rest = &mut edit_bytes(space, owned, place.end)[place.start..];
        for part in parts {
            rest.split_off_mut(..part.len()).expect("it is as long").copy_from_slice(part);
        }
    }

    /// Takes away the record of an id, which is there.
    pub(in crate::rows) fn remove(&mut self, space: &mut Space, id: u64) {
        let Found { home, row, .. } = self.find(space.segment(), id).expect("it is there");
        if home.is_listed {
            self.splice(space, home.number, row..row + 1, Some((id as u32, &[])));
        } else {
            self.take_out(space, (home.number, row), id as u32);
        }
    }

    /// An id has got its entry, next to that of `before`: puts its row there.
    pub(crate) fn list(&mut self, space: &mut Space, id: u32, before: Option<u32>) {
        let behind = |this: &Bundles, space: &Space| {
            let found = before.and_then(|before| this.find(space.segment(), before.into()));
            found.map_or((FIRST, 0), |found| (found.home.number, found.row + 1))
        };
        let Some(Found { home, bundle, row }) = self.find(space.segment(), id.into()) else {
            return self.insert(space, behind(self, space), id, true, &[]);
        };
        self.is_confused |= home.is_listed;
        let is_in_place = behind(self, space) == (home.number, row);
        plant!(space, RowNotMoved, is_in_place = true);
        if is_in_place {
            return self.set_home(space, id, Home { is_listed: true, ..home });
        }
        let mut kept = [0; ROW_MAX];
        let kept = &mut kept[..bundle.row(row).len()];
        kept.copy_from_slice(bundle.row(row));
        self.take_out(space, (home.number, row), id);
        self.insert(space, behind(self, space), id, true, &[kept]);
    }

    /// An id has lost its entry.
    pub(crate) fn unlist(&mut self, space: &mut Space, id: u32) {
        let Some(Found { home, bundle, row }) = self.find(space.segment(), id.into()) else {
            return;
        };
        if bundle.row(row).is_empty() {
            self.take_out(space, (home.number, row), id);
        } else {
            self.set_home(space, id, Home { is_listed: false, ..home });
        }
    }

    fn set_home(&mut self, space: &mut Space, id: u32, home: Home) {
        self.unlisted += u32::from(!home.is_listed);
        self.replace_home(space, id, home.encoded());
    }

    fn replace_home(&mut self, space: &mut Space, id: u32, encoded: u32) {
        let old = Home::decoded(match encoded {
            0 => self.homes.remove(space, id.into()),
            _ => self.homes.set(space, id.into(), encoded),
        });
        self.unlisted -= u32::from(old.is_some_and(|old| !old.is_listed));
    }

    fn insert(
        &mut self,
        space: &mut Space,
        (number, row): (u32, usize),
        id: u32,
        is_listed: bool,
        parts: &[&[u8]],
    ) {
        if self.highest_number == 0 {
            self.highest_number = FIRST;
            self.store(space, FIRST, &Draft::new(), 0..0, 0);
        }
        self.highest_id = self.highest_id.max(id);
        self.set_home(space, id, Home { number, is_listed });
        self.splice(space, number, row..row, Some((id, parts)));
    }

    fn take_out(&mut self, space: &mut Space, (number, row): (u32, usize), id: u32) {
        self.replace_home(space, id, 0);
        self.splice(space, number, row..row + 1, None);
    }

    /// Puts a row or none in the place of some rows of a bundle.
    fn splice(
        &mut self,
        space: &mut Space,
        number: u32,
        rows: Range<usize>,
        new: Option<(u32, &[&[u8]])>,
    ) {
        let (old, mut draft) = (self.bundle(space.segment(), number), Draft::new());
        draft.extend(&old, 0..rows.start);
        if let Some((id, parts)) = new {
            draft.push(id, parts);
        }
        draft.extend(&old, rows.end..old.ids.len());
        let (mut next, count) = (old.next, draft.ids().len());
        if count > self.rows_max.into() || draft.bytes(0..count) > BYTES_MAX {
            let is_appended = next == 0 && rows.end == old.ids.len();
            return self.divide(space, number, &draft, next, is_appended);
        }
        if new.is_none() && next != 0 {
            next = self.join(space, number, &mut draft, next);
        }
        self.store(space, number, &draft, 0..draft.ids().len(), next);
    }

    /// Stores a draft as the bundle `number` and a new one behind it. If the table's last row is
    /// the new one, more will probably follow it, and the first bundle stays full.
    fn divide(
        &mut self,
        space: &mut Space,
        number: u32,
        draft: &Draft,
        next: u32,
        is_appended: bool,
    ) {
        let (count, rows_max) = (draft.ids().len(), usize::from(self.rows_max));
        let load = |rows: Range<usize>| (rows.len() * BYTES_MAX).max(draft.bytes(rows) * rows_max);
        let first = if is_appended { count - 1 } else { 1 };
        let half = (first..count).min_by_key(|half| load(0..*half).max(load(*half..count)));
        let half = half.expect("one row fits into a bundle");
        let second = self.take_number(space);
        self.store(space, number, draft, 0..half, second);
        self.store(space, second, draft, half..count, next);
        plant!(space, HomeKept, half = half + 1);
        self.rehome(space, &draft.ids()[half..], second);
    }

    /// Appends the rows of the bundle `next` to a sparse draft, if they leave room. Gives the
    /// number of the bundle that follows the draft then.
    fn join(&mut self, space: &mut Space, number: u32, draft: &mut Draft, next: u32) -> u32 {
        let (count, rows_max) = (draft.ids().len(), usize::from(self.rows_max));
        let is_within = |quarters: usize, count: usize, bytes: usize| {
            4 * count <= quarters * rows_max && 4 * bytes <= quarters * BYTES_MAX
        };
        let bytes = draft.bytes(0..count);
        if !is_within(1, count, bytes) {
            return next;
        }
        let other = self.bundle(space.segment(), next);
        if count > 0 && !is_within(3, count + other.ids.len(), bytes + other.bytes()) {
            return next;
        }
        draft.extend(&other, 0..other.ids.len());
        let (at, units, behind) = (other.at, other.units(), other.next);
        space.retire(at, units);
        self.name(space, next, Address::NONE, Hint(0));
        self.spare.set(space, self.spare_count.into(), next);
        self.spare_count += 1;
        self.rehome(space, &draft.ids()[count..], number);
        behind
    }

    fn take_number(&mut self, space: &Space) -> u32 {
        let Some(top) = self.spare_count.checked_sub(1) else {
            self.highest_number += 1;
            return self.highest_number;
        };
        self.spare_count = top;
        self.spare.get(space.segment(), top.into())
    }

    fn rehome(&mut self, space: &mut Space, ids: &[u32], number: u32) {
        for id in ids {
            self.homes.prefetch(space.segment(), (*id).into());
        }
        for id in ids {
            let home = self.home(space.segment(), (*id).into()).expect("a row has a home");
            self.set_home(space, *id, Home { number, ..home });
        }
    }

    /// Makes some rows of a draft the bundle with this number.
    fn store(
        &mut self,
        space: &mut Space,
        number: u32,
        draft: &Draft,
        rows: Range<usize>,
        next: u32,
    ) {
        let bytes = draft.bytes(rows.clone());
        let needed = bytes.div_ceil(UNIT_BYTES) as u32;
        let is_tight = needed <= self.tight_units;
        let units = if is_tight { needed } else { UNITS_MAX };
        let old = self.address(space.segment(), number);
        let old_units = if old.is_none() { 0 } else { Bundle::at(space.segment(), old).units() };
        let at = if old_units == units && space.is_own(old) {
            old
        } else {
            self.tight_units -= if is_tight { units } else { 0 };
            if !old.is_none() {
                space.retire(old, old_units);
            }
            space.create_bytes(units)
        };
        self.name(space, number, at, Hint::new(at, bytes, next));
        draft.write(rows, next, edit_bytes(space, at, units as usize * UNIT_BYTES));
    }

    /// Writes the entry of a bundle in the table of bundles.
    fn name(&mut self, space: &mut Space, number: u32, at: Address, hint: Hint) {
        self.addresses.set(space, Bundles::address_key(number), at.0);
        self.addresses.set(space, Bundles::address_key(number) + 1, hint.0.into());
    }
}
