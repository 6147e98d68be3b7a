//! The bytes of a bundle: how they are read, and how a new bundle is put together.
//!
//! ```text
//!   | birth 8 | next 4 | rows 2 | units 2 | id 4, each | end of row 2, each | row | row | ... |
//! ```
//!
//! A row is that of a page, without padding. An empty row has no record. A bundle must never be
//! longer than [`BYTES_MAX`].

use std::ops::Range;

use zerocopy::{FromBytes, IntoBytes};

use crate::rows::{ROW_HEADER_BYTES, Stored, bytes_of, outer_record, row_header};
use crate::segment::{Address, Segment, UNIT_BYTES};

/// The largest size that the slab serves exactly. A change copies that much at most.
pub(super) const BYTES_MAX: usize = 2048;

/// The most rows of a bundle: its ids are searched one by one.
pub(super) const ROWS_MAX: usize = 32;

const HEADER_BYTES: usize = 16;

/// The id of a row and its end.
pub(super) const LABEL_BYTES: usize = 6;

/// The longest row: both halves of a bundle that divides are at most three quarters full.
pub(super) const ROW_MAX: usize = BYTES_MAX / 4 - HEADER_BYTES - LABEL_BYTES;

/// The longest record that stands in a bundle.
pub(in crate::rows) const INLINE_MAX: usize = ROW_MAX - ROW_HEADER_BYTES;

pub(super) const LINE_BYTES: usize = 64;

/// One bundle, in place.
#[derive(Clone, Copy, Default)]
pub(super) struct Bundle<'s> {
    pub(super) at: Address,
    /// The number of the next bundle; 0 behind the last.
    pub(super) next: u32,
    pub(super) ids: &'s [u32],
    ends: &'s [u16],
    /// With the unused bytes behind them.
    rows: &'s [u8],
}

/// The length of a bundle of `count` rows, which have `row_bytes` in all.
fn bytes_for(count: usize, row_bytes: usize) -> usize {
    HEADER_BYTES + count * LABEL_BYTES + row_bytes
}

/// The bytes of some rows, given where each row ends.
#[inline]
fn span(ends: &[u16], rows: Range<usize>) -> Range<usize> {
    let start = |row: usize| row.checked_sub(1).map_or(0, |before| usize::from(ends[before]));
    start(rows.start)..start(rows.end)
}

impl<'s> Bundle<'s> {
    /// The bundle at an address from the table of bundles.
    #[inline(always)]
    pub(super) fn at(segment: &'s Segment, at: Address) -> Bundle<'s> {
        assert!(!at.is_none(), "a number that is in use has a bundle");
        let word = bytes_of(segment, at, 8, 8).try_into().expect("eight bytes were asked for");
        let word = u64::from_le_bytes(word);
        let (count, units) = (usize::from((word >> 32) as u16), (word >> 48) as usize);
        let body = bytes_of(segment, at, HEADER_BYTES, units * UNIT_BYTES - HEADER_BYTES);
        let (ids, body) = <[u32]>::ref_from_prefix_with_elems(body, count).expect("ids fit");
        let (ends, rows) = <[u16]>::ref_from_prefix_with_elems(body, count).expect("ends fit");
        Bundle { at, next: word as u32, ids, ends, rows }
    }

    /// Prefetches the header and the labels of a bundle.
    #[inline]
    pub(super) fn prefetch_header(segment: &Segment, at: Address) {
        segment.prefetch(at, 0);
        segment.prefetch(at, LINE_BYTES);
    }

    /// Prefetches some rows.
    #[inline]
    pub(super) fn prefetch(&self, segment: &Segment, rows: Range<usize>) {
        let Range { start, end } = self.place_of(rows);
        (start..end).step_by(LINE_BYTES).for_each(|line| segment.prefetch(self.at, line));
        segment.prefetch(self.at, end - 1);
    }

    /// The place of some rows, in bytes of the bundle.
    #[inline]
    pub(super) fn place_of(&self, rows: Range<usize>) -> Range<usize> {
        let Range { start, end } = span(self.ends, rows);
        bytes_for(self.ids.len(), start)..bytes_for(self.ids.len(), end)
    }

    /// The bytes in use.
    pub(super) fn bytes(&self) -> usize {
        self.place_of(0..self.ids.len()).end
    }

    /// The size of its object.
    pub(super) fn units(&self) -> u32 {
        (bytes_for(self.ids.len(), self.rows.len()) / UNIT_BYTES) as u32
    }

    #[inline]
    pub(super) fn row_of(&self, id: u32) -> Option<usize> {
        self.ids.iter().position(|other| *other == id)
    }

    #[inline]
    pub(super) fn row(&self, row: usize) -> &'s [u8] {
        &self.rows[span(self.ends, row..row + 1)]
    }

    /// The record of a row, unless the row is empty.
    #[inline]
    pub(super) fn record(&self, segment: &'s Segment, row: usize) -> Option<Stored<'s>> {
        let row = self.row(row);
        let image = row.get(ROW_HEADER_BYTES..)?;
        match row_header(row) {
            (creation, _, false) => Some(Stored { creation, image }),
            _ => outer_record(segment, row),
        }
    }
}

/// Rows on their way into one or two bundles: at most those of a full bundle and one more.
pub(super) struct Draft {
    count: usize,
    ids: [u32; ROWS_MAX + 1],
    ends: [u16; ROWS_MAX + 1],
    rows: [u8; BYTES_MAX + ROW_MAX],
}

impl Draft {
    pub(super) fn new() -> Draft {
        let (ids, ends) = ([0; ROWS_MAX + 1], [0; ROWS_MAX + 1]);
        Draft { count: 0, ids, ends, rows: [0; BYTES_MAX + ROW_MAX] }
    }

    pub(super) fn ids(&self) -> &[u32] {
        &self.ids[..self.count]
    }

    /// Appends rows of a bundle.
    pub(super) fn extend(&mut self, bundle: &Bundle<'_>, rows: Range<usize>) {
        let (from, start) = (span(bundle.ends, rows.clone()), span(&self.ends, 0..self.count).end);
        self.rows[start..start + from.len()].copy_from_slice(&bundle.rows[from.clone()]);
        for row in rows {
            self.ids[self.count] = bundle.ids[row];
            self.ends[self.count] = bundle.ends[row] - from.start as u16 + start as u16;
            self.count += 1;
        }
    }

    /// Appends a row that is given in parts.
    pub(super) fn push(&mut self, id: u32, parts: &[&[u8]]) {
        let mut end = span(&self.ends, 0..self.count).end;
        for part in parts {
            self.rows[end..end + part.len()].copy_from_slice(part);
            end += part.len();
        }
        (self.ids[self.count], self.ends[self.count]) = (id, end as u16);
        self.count += 1;
    }

    /// The length of a bundle of these rows.
    pub(super) fn bytes(&self, rows: Range<usize>) -> usize {
        bytes_for(rows.len(), span(&self.ends, rows).len())
    }

    /// Makes an object a bundle of these rows; its birth stays.
    pub(super) fn write(&self, rows: Range<usize>, next: u32, object: &mut [u8]) {
        let (count, units) = (rows.len(), (object.len() / UNIT_BYTES) as u64);
        let word = u64::from(next) | (count as u64) << 32 | units << 48;
        object[8..HEADER_BYTES].copy_from_slice(&word.to_le_bytes());
        let (ids, body) = object[HEADER_BYTES..].split_at_mut(count * size_of::<u32>());
        ids.copy_from_slice(self.ids[rows.clone()].as_bytes());
        let (ends, body) = body.split_at_mut(count * size_of::<u16>());
        let from = span(&self.ends, rows.clone());
        for (to, end) in ends.as_chunks_mut().0.iter_mut().zip(&self.ends[rows]) {
            *to = (end - from.start as u16).to_ne_bytes();
        }
        body[..from.len()].copy_from_slice(&self.rows[from]);
    }
}
