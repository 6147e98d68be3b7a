//! Rows that are sorted only as far as they are taken, since a `LIMIT` mostly wants few of them.

use std::cmp::Ordering;

use quorate::schema::decimal_key;

use super::Found;
use super::ordered::compare;
use crate::tables::Table;
use crate::tables::keys::Key;

/// So many rows are sorted at first. Each further round sorts `GROWTH` times as many as are taken.
const FIRST_ROWS: usize = 32;
const GROWTH: usize = 8;

#[derive(Default)]
pub(super) struct Pile<'t> {
    rows: Vec<Found<'t>>,
    /// The position of each row, behind the rank of its first term. Reading a value from its record
    /// takes much longer than comparing it.
    places: Vec<(i128, usize)>,
    sorted: usize,
    taken: usize,
}

impl<'t> Pile<'t> {
    pub(super) fn of(rows: Vec<Found<'t>>) -> Pile<'t> {
        Pile { rows, ..Pile::default() }
    }

    /// Takes other rows, and leaves an empty list in their place.
    pub(super) fn refill(&mut self, rows: &mut Vec<Found<'t>>) {
        debug_assert_eq!(self.taken, self.rows.len(), "rows would be lost");
        self.rows.clear();
        self.places.clear();
        std::mem::swap(&mut self.rows, rows);
        (self.sorted, self.taken) = (0, 0);
    }

    /// The next row. Equal rows keep their order, so that pages by `OFFSET` fit together.
    #[inline]
    pub(super) fn take(&mut self, table: &Table, order: &[(usize, bool)]) -> Option<Found<'t>> {
        let at = match self.rows.len() {
            count if self.taken == count => return None,
            1 => 0,
            _ => {
                if self.taken == self.sorted {
                    self.sort_more(table, order);
                }
                self.places[self.taken].1
            }
        };
        self.taken += 1;
        Some(self.rows[at].clone())
    }

    fn sort_more(&mut self, table: &Table, order: &[(usize, bool)]) {
        let Pile { rows, places, sorted, .. } = self;
        if places.is_empty() {
            let (column, is_descending) = (&table.columns[order[0].0], order[0].1);
            let ranks = rows.iter().map(|row| match Key::read(column, &row.1) {
                Key::Bytes(text) if column.is_decimal() => rank(Key::Bytes(&decimal_key(text))),
                key => rank(key),
            });
            places.extend(ranks.map(|rank| if is_descending { -rank } else { rank }).zip(0..));
        }
        let by_order = |(a, at): &(i128, usize), (b, other): &(i128, usize)| -> Ordering {
            let by_values = || compare(table, order, &rows[*at], &rows[*other]);
            a.cmp(b).then_with(by_values).then(at.cmp(other))
        };
        let rest = &mut places[*sorted..];
        let count = rest.len().min(FIRST_ROWS.max(*sorted * GROWTH));
        if count < rest.len() {
            rest.select_nth_unstable_by(count, by_order);
        }
        rest[..count].sort_unstable_by(by_order);
        *sorted += count;
    }
}

/// A number that is less only if the value is less, among the values of one column.
#[inline(always)]
fn rank(key: Key<'_>) -> i128 {
    match key {
        Key::Null => -i128::MAX,
        Key::Whole(number) => number,
        Key::Real(number) => {
            let magnitude = i128::from(number.abs().to_bits());
            if number < 0.0 { -magnitude } else { magnitude }
        }
        Key::Bytes(bytes) => {
            let (mut start, length) = ([0; 16], bytes.len().min(15));
            start[1..=length].copy_from_slice(&bytes[..length]);
            i128::from_be_bytes(start)
        }
    }
}
