//! Records by id: four neighbours stand in one page, which is found by their number.
//!
//! ```text
//!   page:  | birth 8 | row bytes 4 | held 1 | rows 1 | - 2 | row | row | ... up to 4 |
//!   row:   | creation 8 | length 4 | bytes ..., or of long ones the address of their object |
//! ```
//!
//! A row has four bytes for that address. Its high bits stand above the creation.
//!
//! So a lookup hardly waits for the table of pages, which is a quarter of one of records; and where
//! a row stands is known before the page is read, if its rows are as long as those of the page made
//! last. The price is that a change copies the neighbours, too: eight in a page are found a little
//! sooner, and changed a fifth more slowly.
//!
//! All rows of a page are equally long. A record that would make them too long for the others has
//! an object of its own. A page with places for all four has each where its number says; one with
//! fewer has only records that are there, in their order. Pages grow while a change is under way,
//! and shrink at its end, if half of their places or of their rows' length is not used.
//!
//! A page is *regular* if it has four rows as long as those of the table's first page. While all
//! pages are, the record of an index entry is read without the header: a line of the cache less.
//!
//! A record with a new highest id is written into its page in place: see `mark`.
//!
//! A clustered table has no pages: its rows stand in `bundles`.
//!
//! Invariants: `held` has a bit for each record that is there; there are at least as many rows as
//! bits; no page is without records, but while a change is under way; [`Rows::create`] makes every
//! page that is no copy, and `irregular` counts the pages that are not regular.
#![allow(unsafe_code)]

mod bundles;
mod by_place;
mod listed;
mod quick;
mod runs;
mod written;

use std::ops::Range;

use quorate_planted::plant;
use zerocopy::{FromBytes, IntoBytes};

use crate::mark::Word64;
use crate::radix::{Radix, prefetch_in, value_in};
use crate::rubble::{Piece, Values};
use crate::segment::{Address, Object, Segment, UNIT_BYTES};
use crate::space::Space;
use bundles::Bundles;
pub(crate) use bundles::{Walk, take_bundle_apart};
pub use by_place::ByPlace;
use runs::Runs;

/// Records of a page; at most 8, a bit for each.
const PLACES: usize = 4;

const PAGE_HEADER_BYTES: usize = 16;
const ROW_HEADER_BYTES: usize = 12;

/// The longest record that stands in a page.
const INLINE_MAX: usize = 244;

const ROW_MIN: usize = ROW_HEADER_BYTES + size_of::<u32>();
const ROW_MAX: usize = ROW_HEADER_BYTES + INLINE_MAX;

/// Set in the length of a record that has an object of its own: its birth, then its bytes.
const OUTER: u32 = 1 << 31;

/// The bits that a creation may have.
const CREATION_BITS: u32 = u64::BITS - (Address::BITS - u32::BITS);

/// The highest creation of a record.
pub const CREATION_MAX: u64 = (1 << CREATION_BITS) - 1;

/// The length of the header of such an object.
const BIRTH_BYTES: usize = 8;

/// One record, in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored<'s> {
    /// The creation number that the user gave, at most [`CREATION_MAX`].
    pub creation: u64,
    /// Its bytes.
    pub image: &'s [u8],
}

/// See the module. A copy is as good as the original until one of them changes.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Rows {
    /// By number: the ids divided by [`PLACES`].
    pages: Radix,
    /// One more than the mark: no page ever had a record from this id on.
    end: u64,
    /// How long the rows of the page made last are.
    usual_bytes: u32,
    /// How long the longest rows ever were.
    longest_bytes: u32,
    /// How long the rows of a regular page are; 0 before the first page.
    regular_bytes: u32,
    irregular: u32,
    runs: Runs,
    pub(crate) bundles: Bundles,
}

/// The page and place of a record, whether it is there or not.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spot {
    /// None if there is no page.
    pub(crate) page: Address,
    place: u8,
}

impl Spot {
    /// The spot of an id whose page is known.
    #[inline]
    pub(crate) fn of(page: Address, id: u64) -> Spot {
        Spot { page, place: (id % PLACES as u64) as u8 }
    }
}

/// The bytes of a page before its rows.
#[derive(FromBytes, IntoBytes)]
#[repr(C)]
struct PageStart {
    birth: u64,
    head: Word64,
}

impl Object for PageStart {}

/// The header of a page.
#[derive(Clone, Copy, Debug)]
struct Head {
    row_bytes: usize,
    held: u8,
    rows: usize,
}

impl Head {
    #[inline]
    fn holds(self, place: usize) -> bool {
        self.held >> place & 1 == 1
    }

    fn count(self) -> usize {
        self.held.count_ones() as usize
    }

    /// Where the row of a place starts, in bytes of the page.
    #[inline]
    fn start(self, place: usize) -> usize {
        let before = self.held & ((1 << place) - 1);
        let row = if self.rows == PLACES { place } else { before.count_ones() as usize };
        PAGE_HEADER_BYTES + row * self.row_bytes
    }

    fn bytes(self) -> usize {
        PAGE_HEADER_BYTES + self.rows * self.row_bytes
    }

    fn units(self) -> u32 {
        self.bytes().div_ceil(UNIT_BYTES) as u32
    }

    fn encoded(self) -> u64 {
        let (held, rows) = (u64::from(self.held), self.rows as u64);
        self.row_bytes as u64 | held << 32 | rows << 40
    }
}

#[inline]
fn head_word(segment: &Segment, page: Address) -> &Word64 {
    // SAFETY: addresses in the table of pages are of pages, which live as long as the table does.
    &unsafe { segment.get::<PageStart>(page) }.head
}

#[inline]
fn head(segment: &Segment, page: Address) -> Head {
    let word = head_word(segment, page).load();
    Head {
        row_bytes: word as u32 as usize,
        held: (word >> 32) as u8,
        rows: usize::from((word >> 40) as u8),
    }
}

/// The bytes of a page that was made or owned in this version.
fn edit(space: &mut Space, page: Address, head: Head) -> &mut [u8] {
    edit_bytes(space, page, head.bytes())
}

/// The first bytes of a page or a bundle that was made or owned in this version.
fn edit_bytes(space: &mut Space, at: Address, bytes: usize) -> &mut [u8] {
    // SAFETY: its header says that it is that long, and no version that is frozen can see it.
    unsafe { space.edit_bytes(at, bytes) }
}

/// A page or a bundle, or a copy in its place, that may be changed.
#[inline(always)]
fn own_object(space: &mut Space, at: Address, units: u32) -> Address {
    // SAFETY: its table names it, so it is live, and its header gives its size.
    unsafe { space.own_units(at, units) }
}

/// Some bytes of a page or a bundle.
#[inline]
fn bytes_of(segment: &Segment, at: Address, start: usize, length: usize) -> &[u8] {
    // SAFETY: its header says that it is that long, and its rows up to the mark are at rest.
    unsafe { segment.bytes(at, start, length) }
}

/// The record of a row that has an object.
#[cold]
fn outer_record<'s>(segment: &'s Segment, row: &[u8]) -> Option<Stored<'s>> {
    let (creation, length, _) = row_header(row);
    let (outer, _) = outer_of(row)?;
    // SAFETY: its row names it and says how long it is; it is at rest as the row is.
    let image = unsafe { segment.bytes(outer, BIRTH_BYTES, length) };
    Some(Stored { creation: creation & CREATION_MAX, image })
}

/// A row's creation, its length, and whether it has an object.
#[inline]
fn row_header(row: &[u8]) -> (u64, usize, bool) {
    let (creation, rest) = row.split_first_chunk().expect("rows have a header");
    let length = u32::from_ne_bytes(*rest.first_chunk().expect("rows have a header"));
    (u64::from_ne_bytes(*creation), (length & !OUTER) as usize, length & OUTER != 0)
}

/// Fills a row that is exactly long enough.
#[inline(always)]
fn fill_row(row: &mut [u8], creation: u64, length: u32, bytes: &[u8]) {
    row[..8].copy_from_slice(&creation.to_ne_bytes());
    row[8..ROW_HEADER_BYTES].copy_from_slice(&length.to_ne_bytes());
    row[ROW_HEADER_BYTES..].copy_from_slice(bytes);
}

/// The object of a row that has one, and its size in units.
pub(crate) fn outer_of(row: &[u8]) -> Option<(Address, u32)> {
    let (creation, length, is_outer) = row_header(row);
    let whole =
        |low: &_| Address::joined(u32::from_ne_bytes(*low), (creation >> CREATION_BITS) as u8);
    let at = row[ROW_HEADER_BYTES..].first_chunk().map(whole);
    at.filter(|_| is_outer).map(|at| (at, (BIRTH_BYTES + length).div_ceil(UNIT_BYTES) as u32))
}

/// The row length of a page that holds a row of `row_bytes`.
fn rounded(row_bytes: usize) -> usize {
    row_bytes.max(ROW_MIN).next_multiple_of(4)
}

/// The needs of a page's rows: their number, their total length, and the longest.
struct Needs {
    count: usize,
    bytes: usize,
    longest: usize,
    longest_place: u8,
}

/// True if rows as long as the longest one would take half as much again as their content.
fn is_too_long(longest: usize, count: usize, bytes: usize) -> bool {
    const SPARE_BYTES: usize = 128;
    count * longest > bytes + bytes / 2 + SPARE_BYTES
}

impl Rows {
    /// The most bytes that this number of changes can take, if their new records have `bytes` in
    /// all and the table has `live` records.
    pub(crate) fn growth_bytes(&self, changes: u64, bytes: u64, live: u64) -> u64 {
        if self.bundles.are_used() {
            return self.bundles.growth_bytes(changes, bytes, live);
        }
        let page_bytes = |row: usize| (2 * UNIT_BYTES + PLACES * row) as u64;
        // No more pages are copied than there are, and each has a record.
        let copied = changes.min(live).saturating_mul(page_bytes(self.longest_bytes as usize));
        let as_before = copied.saturating_add(changes.saturating_mul(page_bytes(0)));
        // A longer record makes all rows of its page longer.
        let header_bytes = changes.saturating_mul(ROW_MIN as u64);
        let longer = bytes.saturating_add(header_bytes).saturating_mul(PLACES as u64);
        let longer = longer.min(changes.saturating_mul(page_bytes(ROW_MAX)));
        // At the end half of the copied bytes may be copied once more, to a smaller page.
        let pages = as_before.saturating_add(longer);
        let tables =
            self.pages.growth_bytes(changes).saturating_add(self.runs.growth_bytes(changes));
        tables.saturating_add(pages).saturating_add(pages / 2)
    }

    /// Where the record with this id is, if it is there. An id above the mark has no page.
    #[inline(always)]
    pub(crate) fn spot(&self, segment: &Segment, id: u64) -> Spot {
        self.spot_in(segment, self.node_of(segment, id), id)
    }

    /// The node of the page table for an id up to the mark.
    #[inline(always)]
    fn node_of(&self, segment: &Segment, id: u64) -> Address {
        if id >= self.end {
            return Address::NONE;
        }
        self.pages.node_within(segment, id / PLACES as u64)
    }

    /// Where the writer would put a record. An id above the mark may belong to the last page.
    #[inline]
    fn spot_for(&self, segment: &Segment, id: u64) -> Spot {
        Spot::of(self.spot(segment, id - id % PLACES as u64).page, id)
    }

    /// Lets its readers take all rows of the last page.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn ignore_mark(&mut self) {
        self.end = self.end.next_multiple_of(PLACES as u64);
    }

    /// Prefetches the lines that reading the record at a spot will touch.
    #[inline]
    pub(crate) fn prefetch(&self, segment: &Segment, spot: Spot) {
        if spot.page.is_none() {
            return;
        }
        segment.prefetch(spot.page, 0);
        self.prefetch_row(segment, spot);
    }

    /// Prefetches many records in rounds, so that the loads of each round overlap.
    pub(crate) fn prefetch_many(&self, segment: &Segment, ids: &[u64]) {
        if self.bundles.are_used() {
            return self.bundles.prefetch_many(segment, ids);
        }
        ids.iter().for_each(|id| _ = self.prefetch_spot(segment, *id));
        ids.iter().for_each(|id| self.prefetch(segment, self.spot(segment, *id)));
        if self.longest_bytes as usize == ROW_MIN {
            let outers = ids.iter().filter_map(|id| outer_of(self.row(segment, *id)?));
            outers.for_each(|(outer, _)| segment.prefetch(outer, 0));
        }
    }

    /// Prefetches the slot of an id in the page table. Gives its node, for [`Rows::spot_in`].
    #[inline]
    pub(crate) fn prefetch_spot(&self, segment: &Segment, id: u64) -> Address {
        let node = self.node_of(segment, id);
        prefetch_in(segment, node, id / PLACES as u64);
        node
    }

    /// [`Rows::spot`], if the node that names the page is known.
    #[inline]
    pub(crate) fn spot_in(&self, segment: &Segment, node: Address, id: u64) -> Spot {
        Spot::of(Address(value_in(segment, node, id / PLACES as u64)), id)
    }

    /// The record at a spot.
    #[inline(always)]
    pub(crate) fn at<'s>(&self, segment: &'s Segment, spot: Spot) -> Option<Stored<'s>> {
        let Spot { page, place } = spot;
        if page.is_none() {
            return None;
        }
        let (head, place) = (head(segment, page), usize::from(place));
        if !head.holds(place) {
            return None;
        }
        let start = head.start(place);
        // SAFETY: it is a page with this header, and a row up to the mark is at rest.
        let (creation, length, is_outer) =
            row_header(unsafe { segment.bytes(page, start, ROW_HEADER_BYTES) });
        if is_outer {
            return outer_record(segment, bytes_of(segment, page, start, ROW_MIN));
        }
        // SAFETY: as above, and the row is as long as it says.
        let image = unsafe { segment.bytes(page, start + ROW_HEADER_BYTES, length) };
        Some(Stored { creation, image })
    }

    /// The record with this id.
    #[inline]
    pub(crate) fn get<'s>(&self, segment: &'s Segment, id: u64) -> Option<Stored<'s>> {
        if self.bundles.are_used() {
            return self.bundles.get(segment, id);
        }
        let guess = self.runs.guess(segment, id / PLACES as u64);
        self.prefetch(segment, Spot::of(guess, id));
        let spot = self.spot(segment, id);
        if spot.page != guess {
            self.prefetch(segment, spot);
        }
        self.at(segment, spot)
    }

    /// The bytes of a row as it stands, to be given back by [`Rows::restore`].
    pub(crate) fn row<'s>(&self, segment: &'s Segment, id: u64) -> Option<&'s [u8]> {
        let spot = self.spot(segment, id);
        if spot.page.is_none() { self.bundles.row(segment, id) } else { self.row_at(segment, spot) }
    }

    #[inline]
    fn row_at<'s>(&self, segment: &'s Segment, spot: Spot) -> Option<&'s [u8]> {
        let (head, place) = (head(segment, spot.page), usize::from(spot.place));
        if !head.holds(place) {
            return None;
        }
        // SAFETY: it is a page with this header, and a row up to the mark is at rest.
        let row = unsafe { segment.bytes(spot.page, head.start(place), head.row_bytes) };
        let (_, length, is_outer) = row_header(row);
        Some(&row[..ROW_HEADER_BYTES + if is_outer { size_of::<u32>() } else { length }])
    }

    /// Puts a record in its place, which may be taken. The object of the one that was there stays.
    pub(crate) fn put(&mut self, space: &mut Space, id: u64, creation: u64, image: &[u8]) {
        let length = u32::try_from(image.len()).ok().filter(|length| length & OUTER == 0);
        let length = length.expect("a record is shorter than 2 GiB");
        if self.fits_inline(space.segment(), id, image.len()) {
            return self.write(space, id, creation, length, image);
        }
        let outer = space.create_from([&[0; BIRTH_BYTES], image]);
        self.write_outer(space, id, creation, length, outer);
    }

    /// Writes the row of a record that has an object.
    fn write_outer(&mut self, space: &mut Space, id: u64, creation: u64, length: u32, at: Address) {
        assert!(creation <= CREATION_MAX, "the creation {creation} is too high");
        let (low, high) = at.parts();
        let creation = u64::from(high) << CREATION_BITS | creation;
        self.write(space, id, creation, length | OUTER, &low.to_ne_bytes());
    }

    /// Gives a record that has an object a new one: `new`, with bytes of the old image before some
    /// of its offsets, which ascend. The old object stays.
    pub(crate) fn splice(
        &mut self,
        space: &mut Space,
        id: u64,
        new: &[u8],
        splices: &[(usize, Range<usize>)],
    ) {
        let row = self.row(space.segment(), id).expect("the record is there");
        let (old, _) = outer_of(row).expect("the record has an object");
        let (creation, old_length, _) = row_header(row);
        let length = new.len() + splices.iter().map(|(_, place)| place.len()).sum::<usize>();
        assert!(length < OUTER as usize, "a record is shorter than 2 GiB");
        let outer = space.create_bytes((BIRTH_BYTES + length).div_ceil(UNIT_BYTES) as u32);
        let (mut done, mut end) = (0, BIRTH_BYTES);
        for (offset, place) in splices.iter().chain([&(new.len(), 0..0)]) {
            assert!(place.start <= place.end && place.end <= old_length, "{place:?} is outside");
            let piece = &new[done..*offset];
            // SAFETY: the object was made just now, and is as long as all pieces.
            let bytes = unsafe { space.edit_bytes(outer, end + piece.len()) };
            bytes[end..].copy_from_slice(piece);
            let (from, to) = ((old, BIRTH_BYTES + place.start), (outer, end + piece.len()));
            // SAFETY: the place is inside of the old object, which is live; for the new see above.
            unsafe { space.copy_bytes(from, to, place.len()) };
            (done, end) = (*offset, to.1 + place.len());
        }
        self.write_outer(space, id, creation & CREATION_MAX, length as u32, outer);
    }

    /// Puts back a row that [`Rows::row`] gave. No change was committed since, so there is room.
    pub(crate) fn restore(&mut self, space: &mut Space, id: u64, row: &[u8]) {
        let (creation, length, is_outer) = row_header(row);
        let length = length as u32 | if is_outer { OUTER } else { 0 };
        self.write(space, id, creation, length, &row[ROW_HEADER_BYTES..]);
    }

    /// Whether a record should stand in the page: see [`is_too_long`].
    fn fits_inline(&self, segment: &Segment, id: u64, length: usize) -> bool {
        if self.bundles.are_used() {
            return length <= bundles::INLINE_MAX;
        }
        if length > INLINE_MAX {
            return false;
        }
        let needed = rounded(ROW_HEADER_BYTES + length);
        let Spot { page, place } = self.spot_for(segment, id);
        if page.is_none() {
            return true;
        }
        let head = head(segment, page);
        if needed <= head.row_bytes {
            return true;
        }
        let others =
            (0..PLACES as u8).filter(|other| *other != place && head.holds((*other).into()));
        let rows = others.filter_map(|place| self.row_at(segment, Spot { page, place }));
        let (count, bytes) =
            rows.fold((1, needed), |(count, bytes), row| (count + 1, bytes + rounded(row.len())));
        !is_too_long(needed, count, bytes)
    }

    fn write(&mut self, space: &mut Space, id: u64, creation: u64, length: u32, bytes: &[u8]) {
        if self.bundles.are_used() {
            let parts = [&creation.to_ne_bytes()[..], &length.to_ne_bytes(), bytes];
            return self.bundles.write(space, id, &parts);
        }
        let spot = self.spot_for(space.segment(), id);
        let row_bytes = ROW_HEADER_BYTES + bytes.len();
        let is_above = id >= self.end && space.writes_in_place();
        plant!(space, ReusedInPlace, is_above = self.at(space.segment(), spot).is_none());
        if is_above && !spot.page.is_none() {
            let head = head(space.segment(), spot.page);
            if head.rows == PLACES && row_bytes <= head.row_bytes {
                return self.write_in_place(space, id, (spot, head), creation, length, bytes);
            }
        }
        let (page, head) = self.make_room(space, id, spot, rounded(row_bytes));
        let row = &mut edit(space, page, head)[head.start(spot.place.into())..][..row_bytes];
        fill_row(row, creation, length, bytes);
        self.end = self.end.max(id + 1);
    }

    /// Writes a row above the mark into a page that has a place for it, and raises the mark.
    #[inline(always)]
    fn write_in_place(
        &mut self,
        space: &mut Space,
        id: u64,
        (Spot { page, place }, head): (Spot, Head),
        creation: u64,
        length: u32,
        bytes: &[u8],
    ) {
        let row_bytes = ROW_HEADER_BYTES + bytes.len();
        assert!(head.rows == PLACES && row_bytes <= head.row_bytes, "row {id} would move others");
        // SAFETY: it is a page with this header, and no frozen version has so high an id.
        let row = unsafe { space.above_mark(page, head.start(place.into()), row_bytes) };
        fill_row(row, creation, length, bytes);
        let held = head.held | 1 << place;
        head_word(space.segment(), page).store(Head { held, ..head }.encoded());
        self.end = self.end.max(id + 1);
    }

    /// A page that may be changed and has a row of `row_bytes` at the place of `id`.
    fn make_room(
        &mut self,
        space: &mut Space,
        id: u64,
        Spot { page, place }: Spot,
        row_bytes: usize,
    ) -> (Address, Head) {
        let place = usize::from(place);
        if page.is_none() {
            // A table that is being filled continues behind a full page; other inserts fill gaps.
            let is_filling =
                id < PLACES as u64 || place == 0 && self.is_full(space.segment(), id - 1);
            let rows = if is_filling { PLACES } else { 1 };
            let head = Head { row_bytes, held: 1 << place, rows };
            return (self.create(space, id, head), head);
        }
        let old = head(space.segment(), page);
        let is_full = !old.holds(place) && old.count() == old.rows;
        if row_bytes <= old.row_bytes && !is_full {
            let page = self.own(space, id, page, old);
            let new = Head { held: old.held | 1 << place, ..old };
            if !old.holds(place) {
                let bytes = edit(space, page, old);
                if old.rows < PLACES {
                    let (start, end) =
                        (new.start(place), PAGE_HEADER_BYTES + old.count() * old.row_bytes);
                    bytes.copy_within(start..end, start + old.row_bytes);
                }
                bytes[8..16].copy_from_slice(&new.encoded().to_ne_bytes());
            }
            return (page, new);
        }
        let rows = if is_full { 2 * old.rows } else { old.rows };
        let row_bytes = row_bytes.max(old.row_bytes);
        let new = Head { row_bytes, held: old.held | 1 << place, rows };
        (self.replace(space, id, (page, old), new), new)
    }

    fn is_full(&self, segment: &Segment, id: u64) -> bool {
        let Spot { page, .. } = self.spot(segment, id);
        !page.is_none() && head(segment, page).count() == PLACES
    }

    /// A page with this header, and rows yet to be written.
    fn create(&mut self, space: &mut Space, id: u64, head: Head) -> Address {
        if self.regular_bytes == 0 {
            self.regular_bytes = head.row_bytes as u32;
        }
        self.irregular += u32::from(!self.is_regular(head));
        let page = self.runs.create(space, id / PLACES as u64, head, self.irregular == 0);
        edit(space, page, head)[8..16].copy_from_slice(&head.encoded().to_ne_bytes());
        if id - id % PLACES as u64 >= self.end && space.writes_in_place() {
            self.pages.append(space, id / PLACES as u64, page.0);
        } else {
            self.pages.set(space, id / PLACES as u64, page.0);
        }
        self.usual_bytes = head.row_bytes as u32;
        self.longest_bytes = self.longest_bytes.max(self.usual_bytes);
        page
    }

    /// Another page in the place of `old`, with the records that both have.
    fn replace(&mut self, space: &mut Space, id: u64, old: (Address, Head), new: Head) -> Address {
        let (old_page, old) = old;
        let page = self.create(space, id, new);
        let row_bytes = old.row_bytes.min(new.row_bytes);
        for place in (0..PLACES).filter(|place| old.holds(*place) && new.holds(*place)) {
            let (from, to) = ((old_page, old.start(place)), (page, new.start(place)));
            // SAFETY: two pages with these headers; the new one was made just now.
            unsafe { space.copy_bytes(from, to, row_bytes) };
        }
        self.retire(space, old_page, old);
        page
    }

    fn retire(&mut self, space: &mut Space, page: Address, head: Head) {
        self.irregular -= u32::from(!self.is_regular(head));
        space.retire(page, head.units());
    }

    #[inline(always)]
    fn own(&mut self, space: &mut Space, id: u64, page: Address, head: Head) -> Address {
        let owned = own_object(space, page, head.units());
        if owned != page {
            self.pages.set_within(space, id / PLACES as u64, owned.0);
        }
        owned
    }

    /// Takes a record away, which is there. Its object stays, and the page keeps its size: see
    /// [`Rows::tidy`].
    pub(crate) fn remove(&mut self, space: &mut Space, id: u64) {
        if self.bundles.are_used() {
            return self.bundles.remove(space, id);
        }
        let Spot { page, place } = self.spot(space.segment(), id);
        let (old, place) = (head(space.segment(), page), usize::from(place));
        debug_assert!(old.holds(place), "no record has the id {id}");
        let page = self.own(space, id, page, old);
        let new = Head { held: old.held & !(1 << place), ..old };
        let bytes = edit(space, page, old);
        if old.rows < PLACES {
            let (start, end) = (old.start(place), PAGE_HEADER_BYTES + old.count() * old.row_bytes);
            bytes.copy_within(start + old.row_bytes..end, start);
        }
        bytes[8..16].copy_from_slice(&new.encoded().to_ne_bytes());
    }

    /// True if two ids have the same page.
    pub(crate) fn are_neighbours(a: u64, b: u64) -> bool {
        a / PLACES as u64 == b / PLACES as u64
    }

    /// After a committed change of a record: shrinks its page to fit the remaining rows, and frees
    /// an empty page.
    pub(crate) fn tidy(&mut self, space: &mut Space, id: u64, is_removed: bool) {
        let Spot { mut page, .. } = self.spot(space.segment(), id);
        if page.is_none() {
            return;
        }
        let old = head(space.segment(), page);
        if old.held == 0 {
            self.pages.remove(space, id / PLACES as u64);
            return self.retire(space, page, old);
        }
        let mut rows = self.measure(space.segment(), page);
        while old.row_bytes > ROW_MIN && is_too_long(rows.longest, rows.count, rows.bytes) {
            self.move_out(space, id - id % PLACES as u64 + u64::from(rows.longest_place));
            // A page that was only written above the mark has been copied now.
            page = self.spot(space.segment(), id).page;
            rows = self.measure(space.segment(), page);
        }
        let is_sparse = is_removed && 2 * rows.count <= old.rows;
        let is_wide = 2 * rows.longest <= old.row_bytes;
        if is_sparse || is_wide {
            let usual = self.usual_bytes;
            let count = if is_sparse { rows.count.next_power_of_two() } else { old.rows };
            let row_bytes = if is_wide { rows.longest } else { old.row_bytes };
            self.replace(space, id, (page, old), Head { rows: count, row_bytes, ..old });
            self.usual_bytes = usual;
        }
    }

    /// The needs of a page's rows.
    fn measure(&self, segment: &Segment, page: Address) -> Needs {
        let mut needs = Needs { count: 0, bytes: 0, longest: 0, longest_place: 0 };
        for place in 0..PLACES as u8 {
            let Some(row) = self.row_at(segment, Spot { page, place }) else { continue };
            let bytes = rounded(row.len());
            (needs.count, needs.bytes) = (needs.count + 1, needs.bytes + bytes);
            if bytes > needs.longest {
                (needs.longest, needs.longest_place) = (bytes, place);
            }
        }
        needs
    }

    /// Gives a record an object of its own.
    fn move_out(&mut self, space: &mut Space, id: u64) {
        let stored = self.get(space.segment(), id).expect("it was measured");
        let (creation, image) = (stored.creation, stored.image.to_vec());
        let outer = space.create_from([&[0; BIRTH_BYTES], &image]);
        self.write_outer(space, id, creation, image.len() as u32, outer);
    }

    /// The first record from `id` on. An empty place must never end the search.
    pub(crate) fn next_from<'s>(&self, segment: &'s Segment, id: u64) -> Option<(u64, Stored<'s>)> {
        if self.bundles.are_used() {
            return self.bundles.next_from(segment, id);
        }
        let last = self.end.checked_sub(1)? / PLACES as u64;
        let (mut number, mut places) = (id / PLACES as u64, u8::MAX << (id % PLACES as u64));
        loop {
            let (found, page) = self.pages.next_between(segment, number, last)?;
            let places_there = if found == number { places } else { u8::MAX };
            let held = head(segment, Address(page)).held & places_there;
            if held != 0 {
                return self.with_id(segment, found, Address(page), held.trailing_zeros());
            }
            (number, places) = (found + 1, u8::MAX);
        }
    }

    /// The last record up to `id`.
    pub(crate) fn last_to<'s>(&self, segment: &'s Segment, id: u64) -> Option<(u64, Stored<'s>)> {
        if self.bundles.are_used() {
            return self.bundles.last_to(segment, id);
        }
        let id = id.min(self.end.checked_sub(1)?);
        let above = u8::MAX << (id % PLACES as u64) << 1;
        let (mut number, mut places) = (id / PLACES as u64, !above);
        loop {
            let (found, page) = self.pages.last_to(segment, number)?;
            let places_there = if found == number { places } else { u8::MAX };
            let held = head(segment, Address(page)).held & places_there;
            if held != 0 {
                return self.with_id(segment, found, Address(page), held.ilog2());
            }
            (number, places) = (found.checked_sub(1)?, u8::MAX);
        }
    }

    fn with_id<'s>(
        &self,
        segment: &'s Segment,
        number: u64,
        page: Address,
        place: u32,
    ) -> Option<(u64, Stored<'s>)> {
        let id = number * PLACES as u64 + u64::from(place);
        if id >= self.end {
            return None;
        }
        Some((id, self.at(segment, Spot::of(page, id))?))
    }

    /// Adds the roots of all its objects to `pieces`. No copy of it may be changed afterwards.
    pub(crate) fn give_up(self, space: &mut Space, pieces: &mut Vec<Piece>) {
        pieces.extend(self.pages.piece(Values::Pages));
        pieces.extend(self.runs.give_up(space));
        pieces.extend(self.bundles.pieces());
    }
}

/// Retires a page of a dropped table, with the objects of its long records.
pub(crate) fn take_page_apart(space: &mut Space, page: Address) {
    let head = head(space.segment(), page);
    for place in (0..PLACES).filter(|place| head.holds(*place)) {
        let row = bytes_of(space.segment(), page, head.start(place), ROW_MIN);
        if let Some((outer, units)) = outer_of(row) {
            space.retire(outer, units);
        }
    }
    space.retire(page, head.units());
}
