//! How a space gets addresses and memory from the system.
//!
//! A space *moves* to a larger segment if it needs more addresses and its limit allows them.
//! Addresses are offsets, so for a private space that is one copy. A shared one only maps more of
//! its file. The old segment stays as long as a version shows it. A small space begins with few
//! addresses.
#![allow(unsafe_code)]

use std::io;
use std::sync::Arc;

use super::Space;
use crate::loading::spare;
use crate::machine::Left;
use crate::mapping::{HUGE_BYTES, expect_file_size};
use crate::pages::has_addresses;
use crate::segment::{Address, SEGMENT_MAX_BYTES, Segment, UNIT_BYTES, spare_beside};
use crate::slab::Slab;

/// The addresses with which a small space begins.
const FIRST_BYTES: u64 = 2 << 20;

/// Up to this size a space doubles its addresses as needed, since moving it takes milliseconds. A
/// larger one takes all that it may ever need, unless it is shared and so moves without a copy.
const SMALL_BYTES: u64 = 64 << 20;

/// A larger space is never copied: commits would wait for minutes.
const COPIED_BYTES_MAX: u64 = 64 << 30;

/// The least size of a segment that is halved for lack of addresses.
const STEP_BYTES: u64 = 1 << 20;

/// Addresses to leave for the rest of the program: half as many as are taken, within these bounds.
const SPARE_BYTES: (u64, u64) = (4 << 20, 64 << 20);

/// The memory that [`Space::room_bytes`] keeps back: a 32nd of the limit, within these bounds.
const MARGIN_BYTES: (u64, u64) = (4 << 20, 64 << 20);

/// Gaps are tried only while this much is left for deletes, which copy what they change.
const LAST_BYTES: u64 = 1 << 20;

/// The first segment of a space of at most `bytes`, and its slab.
pub(super) fn begin(bytes: u64, is_shared: bool) -> io::Result<(Segment, Slab)> {
    let most_bytes = bytes.min(SEGMENT_MAX_BYTES);
    let is_small = most_bytes <= SMALL_BYTES;
    let first_bytes = if is_small { FIRST_BYTES.min(most_bytes) } else { most_bytes };
    if is_shared {
        expect_file_size(most_bytes)?; // with less it would fail later
    }
    let segment = reserve(STEP_BYTES, first_bytes, |bytes| Segment::reserve(bytes, is_shared))?;
    let slab = Slab::new(segment.units());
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

    /// Takes all addresses up to its limit now if it has fewer than `bytes`, unless moving is
    /// cheap. For a space that is about to grow: later there would be more to copy, perhaps more
    /// than the machine can hold twice.
    pub(crate) fn take_addresses(&mut self, bytes: u64) {
        let present = bytes_in(self.segment.units());
        if SMALL_BYTES < present && present < bytes && !self.segment.is_shared() {
            self.move_for(self.segment.units());
        }
    }

    /// Moves to a larger segment with at least `units`, if its limit and the system allow one.
    #[cold]
    fn move_for(&mut self, units: u64) {
        let shared = self.segment.is_shared().then(|| self.segment.mapping());
        let file_units = shared.map_or(u64::MAX, |it| units_in(it.file_bytes() as u64));
        let present = bytes_in(self.segment.units());
        let most = bytes_in(self.most_units.min(file_units));
        // A small step would not be worth a move.
        let least = bytes_in(units).max(present + present / 8);
        let least = least.next_multiple_of(STEP_BYTES).min(most);
        let doubled = least.next_power_of_two();
        let is_cheap = doubled <= SMALL_BYTES || shared.is_some();
        let wanted = if is_cheap { doubled.min(most) } else { most };
        let new = |bytes| match shared {
            Some(mapping) => mapping.again(bytes as usize).map(Segment::of),
            None => Segment::reserve(bytes, false),
        };
        if present < most
            && (shared.is_some() || self.can_be_copied())
            && let Some((segment, opened)) = self.successor(least, wanted, new)
        {
            let old = self.move_to(segment, opened);
            if !old.is_shared() {
                self.copy_from(&old);
            }
        }
    }

    fn can_be_copied(&self) -> bool {
        bytes_in(self.slab.touched_units()) <= COPIED_BYTES_MAX
    }

    /// A segment from `new` that is opened at least as far as the present one, and how far.
    fn successor(
        &self,
        least_bytes: u64,
        bytes: u64,
        new: impl Fn(u64) -> io::Result<Segment>,
    ) -> Option<(Segment, u64)> {
        let slack_bytes = if self.segment.is_shared() { HUGE_BYTES as u64 } else { 0 };
        if !has_addresses(least_bytes + slack_bytes + spare(SPARE_BYTES.0)) {
            return None;
        }
        let segment = reserve(least_bytes, bytes, new).ok()?;
        let opened = segment.grow(0, self.slab.opened_units())?;
        Some((segment, opened))
    }

    /// Gives the old segment.
    fn move_to(&mut self, segment: Segment, opened: u64) -> Arc<Segment> {
        segment.open(Address::of_unit(0), self.slab.touched_units());
        if segment.is_shared() {
            self.segment.stop_counting();
        }
        self.slab.open(opened);
        self.moved_in = Some(self.version);
        std::mem::replace(&mut self.segment, Arc::new(segment))
    }

    /// Fills the segment that it has just moved to.
    fn copy_from(&mut self, old: &Segment) {
        let touched = self.slab.touched_units();
        self.huge_units = first_huge_unit(old.is_shared());
        if touched > self.huge_units {
            self.add_huge_pages(touched);
        }
        // SAFETY: only the owner of the space writes, and no version shows the new segment yet.
        unsafe { self.segment.copy_start_of(old, touched) };
        self.slab.note_copy();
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
    pub(super) fn add_huge_pages(&mut self, units: u64) {
        let end = (units as usize * UNIT_BYTES).next_multiple_of(HUGE_BYTES);
        self.segment.mapping().make_huge(self.huge_units as usize * UNIT_BYTES..end);
        self.huge_units = (end / UNIT_BYTES) as u64;
    }

    /// How much more its objects may take before a hard limit of the process is near; none without
    /// such a limit. Asks the system.
    pub(crate) fn room_bytes(&mut self) -> Option<u64> {
        self.room_under(crate::machine::left_bytes()?)
    }

    fn room_under(&mut self, left: Left) -> Option<u64> {
        self.most_live_bytes = self.most_live_bytes.max(self.memory().live_bytes());
        // The margin is for the growth of other memory until the next look.
        let margin = (left.limit_bytes / 32).clamp(MARGIN_BYTES.0, MARGIN_BYTES.1);
        let room = self.room_within(left, margin)?;
        if room >= margin {
            return Some(room);
        }
        self.slab.join_all();
        let room = self.room_within(left, margin);
        // Otherwise the heap could take it, and nothing would be left to try gaps with.
        self.grow(units_in(MARGIN_BYTES.0));
        room
    }

    fn room_within(&mut self, left: Left, margin: u64) -> Option<u64> {
        let memory = self.memory();
        let used = memory.used_bytes;
        let opened = bytes_in(self.slab.opened_units());
        let joined = self.slab.joined_units() * UNIT_BYTES as u64;
        let spare = spare_beside(opened);
        // The gaps that deletes have left may be too short for new records. So they are offered in
        // steps that the margin could cover. Records that fit leave it whole for the next step.
        let freed = self.most_live_bytes - memory.live_bytes();
        let gaps = freed.min(self.slab.free_units() * UNIT_BYTES as u64);
        let room = |certain: u64, kept: u64| {
            let step = certain.saturating_sub(LAST_BYTES) / 2;
            certain.saturating_sub(kept).max(gaps.min(step))
        };
        // `ulimit -d` does not count shared memory.
        let data_bytes = left.data_bytes.filter(|_| !self.segment.is_shared());
        let of_data = data_bytes.map(|free| room(joined + free.saturating_sub(spare), margin));
        let resident = joined.saturating_sub(opened.saturating_sub(self.resident_bytes()));
        // Here nothing keeps the objects out of the spare memory, so half of it covers gaps too.
        let of_group = left
            .group_bytes
            .map(|free| room((resident + free).saturating_sub(spare / 2), spare / 2 + margin));
        // Reserved addresses are taken already, and a move needs all of them again.
        let of_addresses = left.address_bytes.map(|free| {
            let can_open = free >= spare;
            let reach = if can_open { bytes_in(self.segment.units()).max(free) } else { opened };
            reach.saturating_sub(used + MARGIN_BYTES.0)
        });
        [of_data, of_group, of_addresses].into_iter().flatten().min()
    }

    /// The memory for [`Space::leave_memory`]; none if the system refuses, or it is too large.
    pub(crate) fn other_memory(&self) -> Option<(Segment, u64)> {
        self.can_be_copied().then_some(())?;
        let present = bytes_in(self.segment.units());
        let least = bytes_in(self.slab.opened_units()).next_multiple_of(STEP_BYTES).min(present);
        self.successor(least, present, |bytes| Segment::reserve(bytes, true))
    }

    /// Goes on in a copy of its shared memory. The old file, which it leaves to its readers, never
    /// changes again.
    pub(crate) fn leave_memory(&mut self, (segment, opened): (Segment, u64)) {
        let old = self.move_to(segment, opened);
        self.copy_from(&old);
    }
}

pub(super) fn units_in(bytes: u64) -> u64 {
    bytes.min(SEGMENT_MAX_BYTES) / UNIT_BYTES as u64
}

fn bytes_in(units: u64) -> u64 {
    units * UNIT_BYTES as u64
}

pub(super) fn first_huge_unit(is_shared: bool) -> u64 {
    if is_shared { units_in(HUGE_BYTES as u64) } else { u64::MAX }
}

/// A segment of `bytes`. It is halved down to `least_bytes` while the system refuses it, or the
/// program would be left without addresses: its next allocation would end it.
fn reserve(
    least_bytes: u64,
    mut bytes: u64,
    new: impl Fn(u64) -> io::Result<Segment>,
) -> io::Result<Segment> {
    loop {
        let spare_bytes = spare((bytes / 2).clamp(SPARE_BYTES.0, SPARE_BYTES.1));
        match new(bytes) {
            last if bytes <= least_bytes => return last,
            Ok(segment) if has_addresses(spare_bytes) => return Ok(segment),
            _ => bytes = (bytes / 2).max(least_bytes),
        }
    }
}

#[cfg(all(test, not(miri)))]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const GROUP_BYTES: u64 = 96 << 20;

    /// Makes objects of `units` while a cgroup that holds nothing else is said to have room.
    fn fill_group(space: &mut Space, units: u32) -> Vec<Address> {
        let mut objects = Vec::new();
        loop {
            let free = GROUP_BYTES.checked_sub(space.resident_bytes()).expect("it was not killed");
            let left = Left {
                limit_bytes: GROUP_BYTES,
                data_bytes: None,
                address_bytes: None,
                group_bytes: Some(free),
            };
            let count = space.room_under(left).unwrap() / bytes_in(units.into());
            if count == 0 {
                return objects;
            }
            for _ in 0..count {
                assert!(space.ensure(bytes_in(units.into())));
                objects.push(space.create_bytes(units));
            }
        }
    }

    /// A space that fills the cgroup with objects of `units`, of which every second is then freed.
    fn with_gaps(units: u32) -> (Space, usize) {
        let mut space = Space::new(1 << 30, false).unwrap();
        let objects = fill_group(&mut space, units);
        let filled_percent = 100 * space.memory().used_bytes / GROUP_BYTES;
        assert!((75..95).contains(&filled_percent), "{filled_percent} %");
        for at in objects.iter().step_by(2) {
            space.retire(*at, units);
        }
        (space, objects.len() / 2)
    }

    #[cfg(all(target_os = "linux", not(asan)))]
    #[test]
    fn objects_stand_on_both_sides_of_a_border_in_a_sparse_segment() {
        const COUNT: u64 = 4096;
        for border in [64 << 30, 1 << 40] {
            let mut space = Space::new(2 * border, false).unwrap();
            space.slab.skip(units_in(border - COUNT / 2 * 1024));
            let fill = |space: &mut Space| {
                let create = |number: u64| {
                    assert!(space.ensure(1024), "the system gives no memory near {border}");
                    space.create_from([&[0; 8], &number.to_ne_bytes().repeat(127)])
                };
                Vec::from_iter((0..COUNT).map(create))
            };
            let objects = fill(&mut space);
            let below = objects.iter().filter(|at| bytes_in(at.unit()) < border).count();
            assert_eq!(below as u64, COUNT / 2);
            for (number, at) in (0_u64..).zip(&objects) {
                // SAFETY: it was made above, and is that long.
                assert_eq!(unsafe { space.segment.bytes(*at, 1016, 8) }, number.to_ne_bytes());
            }
            objects.iter().for_each(|at| space.retire(*at, 64));
            space.slab.join_all();
            assert_eq!(fill(&mut space), objects, "the same memory is used again");
        }
    }

    #[test]
    fn a_full_cgroup_offers_the_gaps_of_deletes() {
        let (mut space, gaps) = with_gaps(64);
        let refilled = fill_group(&mut space, 64).len();
        assert!(refilled >= gaps / 10 * 9, "{refilled} objects in {gaps} gaps");
    }

    #[test]
    fn objects_that_fit_no_gap_leave_a_full_cgroup_its_spare_memory() {
        let (mut space, _) = with_gaps(64);
        fill_group(&mut space, 256);
        assert!(space.resident_bytes() <= GROUP_BYTES - MARGIN_BYTES.0);
    }
}
