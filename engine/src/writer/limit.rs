//! The writer's account of real memory, and the commits that it refuses by that account.
//!
//! `room` has the limits. The store counts the objects of the working state, of old versions and of
//! dropped tables, and the free space between them. The memory for a single write set is in
//! `memory`, and the end of old readers in `readers`.

use quorate_store::{Memory, REGIONS};

use super::Writer;
use crate::certify::{self, Budget};
use crate::room::{MemoryReport, Usage};
use crate::store::REPLICATED;
use crate::{Refusal, Tail};

/// The result of a step of [`Writer::do_upkeep`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Upkept {
    More,
    /// The rest waits for readers.
    Waiting,
    Done,
}

impl Writer {
    /// The memory that records and indexes take, old versions included. Frees unread versions.
    pub(crate) fn memory(&mut self) -> Memory {
        /// A few milliseconds.
        const DROPPED_OBJECTS: usize = 1 << 15;
        self.store.clear_rubble(DROPPED_OBJECTS);
        self.store.reclaim();
        self.store.memory()
    }

    /// All memory that the store holds.
    pub(crate) fn resident_bytes(&self) -> u64 {
        self.store.resident_bytes()
    }

    /// The size of the replicated classes.
    #[inline(always)]
    pub(crate) fn usage(&self) -> Usage {
        let live_bytes = self.store.region(REPLICATED).memory().live_bytes();
        Usage { used_bytes: self.root.used_bytes, live_bytes }
    }

    /// The figures for the other nodes. Asks the system.
    pub(crate) fn report_memory(&mut self) -> MemoryReport {
        let usage = self.usage();
        let room_bytes = self.store.region_mut(REPLICATED).room_bytes().map(|bytes| {
            // A node frees its old versions before it gives up on a commit, except those of images.
            let old_bytes = self.store.region(REPLICATED).memory().used_bytes - usage.live_bytes;
            bytes + old_bytes.saturating_sub(self.weigh_images(old_bytes).unwrap_or(0))
        });
        self.room.report(usage, room_bytes)
    }

    /// True if there is work that should not wait for commits.
    #[inline(always)]
    pub(crate) fn has_upkeep(&self) -> bool {
        self.store.has_upkeep() || self.large.has_places()
    }

    /// Does about a millisecond of that work.
    pub(crate) fn do_upkeep(&mut self) -> Upkept {
        if self.is_applying {
            return Upkept::Done; // another thread has panicked in the middle of a write set
        }
        if self.large.has_places() {
            self.hash_places();
            return Upkept::More;
        }
        match self.store.do_upkeep() {
            true => Upkept::More,
            false if self.store.has_upkeep() => Upkept::Waiting,
            false => Upkept::Done,
        }
    }

    /// See [`Database::grow_segment`](crate::Database::grow_segment).
    pub(crate) fn grow_segment(&mut self, wanted: impl FnOnce(u64) -> u64) -> Result<u64, u64> {
        let before = self.room.segment_bytes();
        let bytes = self.room.grow(wanted, self.root.used_bytes)?;
        // Local classes have a tenth of the segment, so they seldom outgrow their addresses.
        if bytes > before {
            self.store.region_mut(REPLICATED).take_addresses(self.room.ample_bytes());
        }
        Ok(bytes)
    }

    /// Passes a change of the limit on to the store.
    pub(crate) fn follow_room(&mut self) {
        self.store.limit_memory(self.room.segment_bytes());
    }

    /// How much replicated classes may use now.
    #[inline(always)]
    pub(crate) fn allowed_bytes(&self) -> u64 {
        self.room.allowed_bytes(self.root.used_bytes, || self.usage())
    }

    /// How much memory the database may take now. Other databases of the process may lower it.
    pub(super) fn memory_bytes(&self) -> u64 {
        let others_bytes = quorate_store::opened_bytes().saturating_sub(self.store.opened_bytes());
        self.room.memory_bytes(self.root.used_bytes, others_bytes)
    }

    /// Refuses data that no quorum can hold under its hard limits.
    #[inline]
    pub(super) fn expect_quorum_room(&self, tail: &Tail, byte_delta: i64) -> Result<(), Refusal> {
        let Some(allowed_bytes) = self.room.quorum_bytes() else { return Ok(()) };
        let used_bytes = self.root.used_bytes;
        certify::check_budget(&self.base, tail, byte_delta, Budget { used_bytes, allowed_bytes })
            .map_err(|_| {
                Refusal::by_system(used_bytes, byte_delta.unsigned_abs(), self.allowed_bytes())
            })
    }

    /// True if a remedy fits into the margin that the nodes keep below their hard limits.
    pub(super) fn quorum_has_reserve(&self, tail: &Tail, byte_delta: i64) -> bool {
        const RESERVE_BYTES: u64 = 1 << 20;
        self.room.quorum_bytes().is_none_or(|bytes| {
            let allowed_bytes = bytes.saturating_add(RESERVE_BYTES);
            let budget = Budget { used_bytes: self.root.used_bytes, allowed_bytes };
            certify::check_budget(&self.base, tail, byte_delta, budget).is_ok()
        })
    }

    /// Refuses a write if memory is short. Old versions that are still read take memory too.
    #[inline(always)]
    pub(super) fn expect_memory(&mut self, byte_delta: i64) -> Result<(), Refusal> {
        let memory_bytes = self.memory_bytes();
        if byte_delta < 0 || self.store.memory().used_bytes <= memory_bytes {
            return Ok(());
        }
        self.find_memory(byte_delta.unsigned_abs(), memory_bytes)
    }

    #[cold]
    fn find_memory(&mut self, needed_bytes: u64, allowed_bytes: u64) -> Result<(), Refusal> {
        // Freeing dropped tables at once would take too long, so each write frees more than it
        // takes. Beyond the ceiling their estimated sizes are not trusted.
        let ceiling_bytes = self.room.ceiling_bytes(allowed_bytes);
        let is_beyond = self.store.memory().used_bytes > ceiling_bytes;
        let objects = if is_beyond { usize::MAX } else { 256 + (needed_bytes / 64) as usize };
        self.store.clear_rubble(objects);
        let live_bytes = self.live_bytes();
        let old_bytes_max = if needed_bytes == 0 {
            // The write only changes existing data, so only old versions grow.
            ceiling_bytes.saturating_sub(live_bytes).max(live_bytes)
        } else {
            let full = Refusal::SegmentFull { used_bytes: live_bytes, needed_bytes, allowed_bytes };
            // A table that is emptied and filled again has changed only existing data too.
            let kept = (0..REGIONS).map(|number| self.store.region(number).kept_rubble_bytes());
            let most_bytes = (ceiling_bytes - allowed_bytes).max(live_bytes);
            // The new records must fit too, or the next emptying would have to abort readers.
            let most_bytes = most_bytes.saturating_sub(needed_bytes.saturating_mul(9) / 8);
            allowed_bytes.checked_sub(live_bytes).ok_or(full)? + most_bytes.min(kept.sum())
        };
        let fits = |memory: Memory| memory.retired_bytes <= old_bytes_max;
        // Some old versions may have no readers, and nothing else frees them while commits are
        // refused.
        if fits(self.store.memory())
            || fits(self.memory())
            || self.taps.release_images() && fits(self.memory())
            || self.fits_without_images(old_bytes_max)
        {
            return Ok(());
        }
        self.shake_off_workers(old_bytes_max);
        self.release_idle_readers(old_bytes_max);
        let memory = self.store.memory();
        if fits(memory) || self.fits_without_images(old_bytes_max) {
            return Ok(());
        }
        Err(Refusal::SegmentFull { used_bytes: memory.used_bytes, needed_bytes: 0, allowed_bytes })
    }

    /// The memory that the working state takes, without old versions.
    pub(super) fn live_bytes(&self) -> u64 {
        self.store.memory().live_bytes()
    }
}
