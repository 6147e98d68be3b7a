//! How a space gets addresses and memory from the system.
//!
//! A space *moves* to a larger segment if it needs more addresses and its limit allows them.
//! Addresses are offsets, so that is one copy. The old segment never changes again, and stays as
//! long as a version shows it. A small private space begins with few addresses. A shared one does
//! not, since its move needs a file descriptor, which the program may have used up.
#![allow(unsafe_code)]

use std::io;
use std::sync::Arc;

use super::Space;
use crate::mapping::{HUGE_BYTES, expect_file_size};
use crate::pages::has_addresses;
use crate::segment::{SEGMENT_MAX_BYTES, Segment, UNIT_BYTES};
use crate::slab::Slab;

/// The addresses with which a small space begins.
const FIRST_BYTES: u64 = 2 << 20;

/// Up to this size a space doubles its addresses as needed, since moving it takes milliseconds. A
/// larger one takes all that it may ever need.
const SMALL_BYTES: u64 = 64 << 20;

/// The least size of a segment that is halved for lack of addresses.
const STEP_BYTES: u64 = 1 << 20;

/// Addresses to leave for the rest of the program: half as many as are taken, within these bounds.
const SPARE_BYTES: (u64, u64) = (4 << 20, 64 << 20);

/// The first segment of a space of at most `bytes`, and its slab.
pub(super) fn begin(bytes: u64, is_shared: bool) -> io::Result<(Segment, Slab)> {
    let most_bytes = bytes.min(SEGMENT_MAX_BYTES);
    let is_small = most_bytes <= SMALL_BYTES && !is_shared;
    let first_bytes = if is_small { FIRST_BYTES.min(most_bytes) } else { most_bytes };
    if is_shared {
        expect_file_size(first_bytes)?; // with half as much it would fail later
    }
    let segment = reserve(STEP_BYTES, first_bytes, is_shared)?;
    let slab = Slab::new(if is_small { units_in(most_bytes) } else { segment.units() });
    Ok((segment, slab))
}

impl Space {
    /// Gets `units` of fresh memory, if its limit and the system allow. It may move for that.
    #[cold]
    pub(super) fn open_for(&mut self, units: u64) {
        if let Some(wanted) = self.slab.wants_opened(units, self.most_units) {
            if wanted > self.segment.units() {
                self.move_for(wanted);
            }
            self.grow(units);
        }
    }

    /// From now on it may take up to `bytes`, if that is more than before.
    pub(crate) fn raise_limit(&mut self, bytes: u64) {
        self.most_units = self.most_units.max(units_in(bytes));
    }

    /// Takes all addresses up to its limit now, unless it is small. For a space that is about to
    /// grow: later there would be more to copy, perhaps more than the machine can hold twice.
    pub(crate) fn take_addresses(&mut self) {
        if bytes_in(self.segment.units()) > SMALL_BYTES {
            self.move_for(self.segment.units());
        }
    }

    /// Moves to a larger segment with at least `units`, if its limit and the system allow one.
    #[cold]
    fn move_for(&mut self, units: u32) {
        let (present, most) = (bytes_in(self.segment.units()), bytes_in(self.most_units));
        // A small step would not be worth its copy.
        let least = bytes_in(units).max(present + present / 8);
        let least = least.next_multiple_of(STEP_BYTES).min(most);
        let doubled = least.next_power_of_two();
        let wanted = if doubled <= SMALL_BYTES { doubled.min(most) } else { most };
        if present < most
            && has_addresses(least + SPARE_BYTES.0)
            && let Ok(segment) = reserve(least, wanted, self.segment.is_shared())
            && let Some(opened) = segment.grow(0, self.slab.opened_units())
        {
            self.move_to(segment);
            self.slab.open(opened);
        }
    }

    fn move_to(&mut self, segment: Segment) {
        let touched = self.slab.touched_units();
        self.huge_units = first_huge_unit(segment.is_shared());
        self.moved_in = Some(self.version);
        let old = std::mem::replace(&mut self.segment, Arc::new(segment));
        if touched > self.huge_units {
            self.add_huge_pages(touched);
        }
        // SAFETY: only the owner of the space writes, and no version shows the new segment yet.
        unsafe { self.segment.copy_start_of(&old, touched) };
    }

    /// Opens more of the segment until there are `units` fresh ones, if the segment and the system
    /// have them.
    pub(super) fn grow(&mut self, units: u64) {
        if let Some(wanted) = self.slab.wants_opened(units, self.segment.units())
            && let Some(opened) = self.segment.grow(self.slab.opened_units(), wanted)
        {
            self.slab.open(opened);
        }
    }

    #[cold]
    pub(super) fn add_huge_pages(&mut self, units: u32) {
        let end = (units as usize * UNIT_BYTES).next_multiple_of(HUGE_BYTES);
        self.segment.mapping().make_huge(self.huge_units as usize * UNIT_BYTES..end);
        self.huge_units = u32::try_from(end / UNIT_BYTES).unwrap_or(u32::MAX);
    }

    /// Goes on in a copy of its shared memory, and leaves the old one to other processes.
    pub(crate) fn leave_memory(&mut self) -> io::Result<()> {
        let opened = self.segment.opened_bytes() as usize;
        let used = opened.min(self.huge_units as usize * UNIT_BYTES);
        // SAFETY: only the owner of the space writes, and no object ends beyond `huge_units`.
        unsafe { self.segment.mapping().leave(used, opened) }
    }
}

pub(super) fn units_in(bytes: u64) -> u32 {
    u32::try_from(bytes / UNIT_BYTES as u64).unwrap_or(u32::MAX)
}

fn bytes_in(units: u32) -> u64 {
    u64::from(units) * UNIT_BYTES as u64
}

pub(super) fn first_huge_unit(is_shared: bool) -> u32 {
    if is_shared { units_in(HUGE_BYTES as u64) } else { u32::MAX }
}

/// A segment of `bytes`. It is halved down to `least_bytes` while the system refuses it, or the
/// program would be left without addresses: its next allocation would end it.
fn reserve(least_bytes: u64, mut bytes: u64, is_shared: bool) -> io::Result<Segment> {
    loop {
        let spare_bytes = (bytes / 2).clamp(SPARE_BYTES.0, SPARE_BYTES.1);
        match Segment::reserve(bytes, is_shared) {
            last if bytes <= least_bytes => return last,
            Ok(segment) if has_addresses(spare_bytes) => return Ok(segment),
            _ => bytes = (bytes / 2).max(least_bytes),
        }
    }
}
