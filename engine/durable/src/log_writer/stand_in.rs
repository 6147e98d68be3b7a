//! A thread that waits for its commit stands in for the idle log writer, which saves two wake-ups.
//!
//! It makes one attempt. Retries, timers, checkpoints and all long work stay with the log writer's
//! thread, because the committer may want to look for signals while it waits.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::{MARK_EVERY, RequestQueue, Storing};
use crate::Mode;
use crate::path::{Path, Waiting};

const WRITE_MAX: Duration = Duration::from_millis(50);

const BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Debug)]
pub(crate) struct StandIn {
    request_queue: Weak<RequestQueue>,
    path: Weak<Path>,
    /// A forked child must never write its parent's log.
    depth: u32,
}

impl StandIn {
    pub(super) fn new(request_queue: &Arc<RequestQueue>, path: &Arc<Path>) -> StandIn {
        let (request_queue, path) = (Arc::downgrade(request_queue), Arc::downgrade(path));
        StandIn { request_queue, path, depth: quorate_forks::depth() }
    }

    /// Stores the waiting commits, or wakes the log writer's thread for them.
    pub(crate) fn store_or_wake(&self, may_sync: bool) {
        if self.store(may_sync).is_none()
            && let Some(path) = self.path.upgrade()
        {
            path.wake();
        }
    }

    fn store(&self, may_sync: bool) -> Option<()> {
        let request_queue =
            self.request_queue.upgrade().filter(|_| self.depth == quorate_forks::depth())?;
        let mut request_queue = request_queue.try_lock()?;
        let waiting = request_queue
            .as_ref()
            .filter(|it| it.takes_stand_in(may_sync))?
            .path
            .take_up_to(BYTES_MAX)?;
        // Taken out, so that a panic drops it and every caller gets an answer.
        let mut storing = request_queue.take().expect("it was there under this lock");
        storing.store_once(waiting);
        *request_queue = Some(storing);
        Some(())
    }
}

impl Storing {
    /// The log writer's thread keeps the next writes if the disk is slow, or if several committers
    /// share their syncs: a stand-in would rush ahead with a sync for itself.
    pub(super) fn note_write(&mut self, commits: usize, time: Duration) {
        let keeps = time > WRITE_MAX || commits > 1 && self.mode == Mode::Sync;
        self.own_writes = if keeps { 8 } else { self.own_writes.saturating_sub(1) };
    }

    fn takes_stand_in(&self, may_sync: bool) -> bool {
        (may_sync || self.mode != Mode::Sync)
            && !self.is_sync_due()
            && self.marked_at.elapsed() < MARK_EVERY
            && self.own_writes == 0
            && self.trouble.next_at().is_none()
    }

    fn store_once(&mut self, waiting: Vec<Waiting>) {
        let (applied, sync_at) = (self.applier.applied(), self.sync_at());
        let left = self.try_to_store(waiting);
        self.tell_losers(self.applier.applied() > applied);
        let has_new_timer = self.sync_at() != sync_at || self.losers.next_at().is_some();
        if !left.is_empty() || has_new_timer || self.checkpoints.need_attention() {
            self.path.hand_back(left);
        }
    }
}
