//! The commits that wait for room among those under way, in the order of their arrival.
//!
//! Waiting is back-pressure, and no error. A commit is refused only when its own limit is over, or
//! when no commit has left the queue for as long as a commit may take.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{Acknowledge, CommitOptions};

use crate::replica::Submitted;
use crate::slot::CommitSlot;

/// The most commits in the queue, and their bytes.
const COMMITS_MAX: usize = 1 << 16;
const BYTES_MAX: usize = 256 << 20;

/// A commit that waits.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) submitted: Submitted,
    pub(super) options: CommitOptions,
    pub(super) slot: Arc<CommitSlot>,
    pub(super) bytes: usize,
    pub(super) since: Instant,
}

/// Invariant: `bytes` is the sum of the commits' bytes.
#[derive(Debug, Default)]
pub(super) struct Queue {
    plain: VecDeque<Queued>,
    /// Those that wait for all nodes need room of a second kind, and must not hold up the others.
    everywhere: VecDeque<Queued>,
    bytes: usize,
    moved_at: Option<Instant>,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.plain.is_empty() && self.everywhere.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.plain.len() + self.everywhere.len() >= COMMITS_MAX || self.bytes >= BYTES_MAX
    }

    pub(super) fn push(&mut self, queued: Queued) {
        self.bytes += queued.bytes;
        match queued.options.acknowledge {
            Acknowledge::AllLive => self.everywhere.push_back(queued),
            _ => self.plain.push_back(queued),
        }
    }

    /// The commit that has waited longest, of those for which there is room.
    pub(super) fn pop(&mut self, has_room_for_everywhere: bool) -> Option<Queued> {
        let other = self.everywhere.front().filter(|_| has_room_for_everywhere);
        let is_earlier =
            |other: &Queued| self.plain.front().is_none_or(|it| other.since < it.since);
        let from =
            if other.is_some_and(is_earlier) { &mut self.everywhere } else { &mut self.plain };
        let queued = from.pop_front()?;
        self.bytes -= queued.bytes;
        self.moved_at = Some(Instant::now());
        Some(queued)
    }

    /// Takes out the commits that have waited too long. `patience` is the time of a commit.
    pub(super) fn take_expired(&mut self, now: Instant, patience: Duration) -> Vec<Queued> {
        let is_stuck = self.moved_at.is_none_or(|at| now >= at + patience);
        self.take_if(|queued| {
            let waited = now.saturating_duration_since(queued.since);
            queued.options.limit.is_some_and(|limit| waited >= limit)
                || is_stuck && waited >= patience
        })
    }

    pub(super) fn take_if(&mut self, is_taken: impl Fn(&Queued) -> bool) -> Vec<Queued> {
        let mut taken = Vec::new();
        for all in [&mut self.plain, &mut self.everywhere] {
            if all.iter().any(&is_taken) {
                let (gone, kept): (VecDeque<_>, _) = all.drain(..).partition(&is_taken);
                *all = kept;
                taken.extend(gone);
            }
        }
        self.bytes -= taken.iter().map(|queued| queued.bytes).sum::<usize>();
        taken
    }
}
