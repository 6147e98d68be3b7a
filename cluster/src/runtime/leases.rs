//! Read leases between the replica and the threads of its node: readers learn of the lease, the
//! replica learns of the readers, and a thread that reports a commit waits for the other holders.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_consensus::Ticks;
use quorate_engine::Index;

use super::command::Command;
use super::{Runtime, Shared};
use crate::fresh::Freshness;
use crate::health::LeaseStatus;
use crate::recency::{Source, failed};
use crate::replica::LEASE_WAIT_MS;
use crate::slot::{FreshSlot, Slot};

impl Runtime {
    /// Passes on the wish of readers who have found a lease, and so have sent no command.
    pub(super) fn note_current_readers(&mut self, now: Ticks) {
        if self.applier.database().take_wish_for_lease() && self.finished.is_none() {
            self.replica.want_lease(now);
        }
    }

    pub(super) fn show_lease(&self, until: Ticks) {
        let deadline_ns = if until == 0 { 0 } else { self.start_ns + until * 1_000_000 };
        self.applier.database().show_lease(deadline_ns);
    }

    pub(super) fn lease_status(&self) -> LeaseStatus {
        let mut status = self.replica.lease_status();
        status.stale_reads = self.shared.stale_reads.load(Ordering::Relaxed);
        status
    }

    pub(super) fn show_acknowledged(&self) {
        let index = self.replica.acknowledged().0;
        if self.shared.acknowledged.load(Ordering::Relaxed) < index {
            self.shared.acknowledged.fetch_max(index, Ordering::Release);
        }
    }
}

impl Source for Shared {
    fn ask(&self, freshness: Freshness, limit: Option<Duration>) -> Arc<FreshSlot> {
        self.start_fresh(freshness, limit).unwrap_or_else(failed)
    }

    fn count_stale_read(&self) {
        self.stale_reads.fetch_add(1, Ordering::Relaxed);
    }
}

impl Shared {
    /// Every read lease shows the commits up to this log index.
    pub(crate) fn acknowledged(&self) -> Index {
        Index(self.acknowledged.load(Ordering::Acquire))
    }

    /// Blocks until every read lease shows the commit at `index`, which is visible here. That takes
    /// [`LEASE_WAIT_MS`] at most.
    pub(crate) fn await_leases(&self, index: Index) {
        if index <= self.acknowledged() {
            return;
        }
        let end = Instant::now() + Duration::from_millis(LEASE_WAIT_MS);
        let slot = Slot::new();
        self.tell_listener(Command::Acknowledge(index, Arc::clone(&slot)));
        let left = || end.saturating_duration_since(Instant::now());
        while !left().is_zero() {
            // Without the replica's word the leases are waited out; nothing fills the slot again.
            if slot.wait_for(left()).is_some_and(|answer| answer.is_ok()) {
                return;
            }
        }
        self.acknowledged.fetch_max(index.0, Ordering::Release);
    }
}
