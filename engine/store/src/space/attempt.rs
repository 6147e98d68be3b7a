//! What a space remembers during an attempt, so that it can forget all that the attempt made.
//!
//! Invariant: during an attempt no byte of an older object changes, and none of them is freed.

use std::collections::HashMap;

use super::Space;
use crate::segment::{Address, UNIT_BYTES};

/// See `region::attempt`.
#[derive(Debug)]
pub(super) struct Attempt {
    /// The places that it has taken and not given back, with their units.
    taken: HashMap<u64, u32>,
    /// Empty, with room for all of `taken`: an attempt is abandoned when memory is short.
    sorted: Vec<(u64, u32)>,
    /// The unused places of older runs that it has given up. The saved roots still own them.
    given_up: Vec<(Address, u32)>,
    /// The space's figures from before.
    fresh_units: u64,
    retired_count: usize,
    retired_units: u64,
    new_retired_units: u64,
}

impl Attempt {
    /// Notes `count` places of `units` each, one behind the other.
    #[cold]
    pub(super) fn note_taken(&mut self, at: Address, units: u32, count: u32) {
        self.taken.extend((0..count).map(|number| (at.0 + u64::from(number * units), units)));
    }

    /// True if this place may be used again at once.
    #[cold]
    pub(super) fn note_freed(&mut self, at: Address, units: u32) -> bool {
        let is_own = self.taken.remove(&at.0).is_some();
        self.given_up.extend((!is_own).then_some((at, units)));
        is_own
    }
}

impl Space {
    /// No object may have been born in the version that is being made.
    pub(crate) fn begin_attempt(&mut self) {
        // An abandoned attempt has turned a part of the headroom into free places.
        self.slab.gather_fresh();
        self.attempt = Some(Box::new(Attempt {
            taken: HashMap::new(),
            sorted: Vec::new(),
            given_up: Vec::new(),
            fresh_units: self.slab.fresh_units(),
            retired_count: self.retired.len(),
            retired_units: self.retired_units,
            new_retired_units: self.new_retired_units,
        }));
    }

    /// False during an attempt: a write above the mark could not be taken back.
    #[inline(always)]
    pub(crate) fn writes_in_place(&self) -> bool {
        self.attempt.is_none()
    }

    /// Makes room in the lists that the next step adds to. False if the allocator refuses.
    pub(crate) fn reserve_lists(&mut self) -> bool {
        const OBJECTS: usize = 256;
        self.attempt.as_mut().is_none_or(|attempt| {
            attempt.taken.try_reserve(OBJECTS).is_ok()
                && attempt.sorted.try_reserve(attempt.taken.len() + OBJECTS).is_ok()
        }) && self.retired.try_reserve(OBJECTS).is_ok()
    }

    /// Makes sure that later changes find `bytes`. Free places will do if the attempt has used no
    /// fresh memory: otherwise deletes that took some of it would block inserts for good.
    pub(crate) fn ensure_headroom(&mut self, bytes: u64) -> bool {
        let is_spared = |attempt: &Attempt| self.slab.fresh_units() >= attempt.fresh_units;
        let has_places = self.slab.free_units() >= bytes / UNIT_BYTES as u64
            && self.attempt.as_deref().is_some_and(is_spared);
        self.ensure_object(bytes, 0) || has_places
    }

    pub(crate) fn keep_attempt(&mut self) {
        let attempt = self.attempt.take().expect("an attempt was begun");
        attempt.given_up.into_iter().for_each(|(at, units)| self.free(at, units));
    }

    /// Frees the objects that the attempt made, and revives those that it retired.
    pub(crate) fn abandon_attempt(&mut self) {
        let attempt = self.attempt.take().expect("an attempt was begun");
        self.retired.truncate(attempt.retired_count);
        self.retired_units = attempt.retired_units;
        self.new_retired_units = attempt.new_retired_units;
        // The next attempt then gets its places in ascending order, as from fresh memory.
        let mut taken = attempt.sorted;
        taken.extend(attempt.taken);
        taken.sort_unstable();
        taken.into_iter().rev().for_each(|(at, units)| self.free(Address(at), units));
    }
}

#[cfg(all(test, not(miri)))]
mod tests {
    use super::*;

    const HEADROOM_BYTES: u64 = 512 << 10;

    /// Makes objects of 16 KiB together as one attempt, which must leave the headroom.
    fn insert(space: &mut Space) -> bool {
        space.begin_attempt();
        let mut step = || space.ensure(1024).then(|| space.create_bytes(64)).is_some();
        let fits = (0..16).all(|_| step()) && space.ensure_headroom(HEADROOM_BYTES);
        if fits {
            space.keep_attempt()
        } else {
            space.abandon_attempt()
        }
        fits
    }

    #[test]
    fn inserts_that_are_tried_again_leave_the_headroom() {
        let mut space = Space::new(8 << 20, false).unwrap();
        // These gaps add up to more than the headroom, but no insert fits into one.
        assert!(space.ensure(2 << 20));
        let small: Vec<_> = (0..1 << 16).map(|_| space.create_bytes(2)).collect();
        small.iter().step_by(2).for_each(|at| space.retire(*at, 2));
        while insert(&mut space) || insert(&mut space) {}
        assert!(space.memory().used_bytes > 6 << 20);
        assert!(space.slab.fresh_units() * UNIT_BYTES as u64 >= HEADROOM_BYTES);
    }
}
