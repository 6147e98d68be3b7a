//! How long this node waits, given the machine that it runs on. Only liveness rests on these
//! rules: they must never decide a vote or a commit.
//!
//! - A vote waits for two disks in a row. So a candidate's clock starts when its own vote is
//!   stored, and it allows the voters twice the time that its own disk has needed lately.
//! - The voters' disks may be slower still. So the wait doubles with each term that brings no
//!   leader, and is back to normal with the next leader.
//! - A node cannot tell a silent peer from its own process standing still. So it asks for ticks at
//!   short intervals, and does not hold against its peers the time by which a step comes late.

use super::{Core, State};
use crate::types::Ticks;

/// The wait of a campaign doubles at most this often, and grows by at most this many ticks.
const DOUBLINGS_MAX: u32 = 8;
const BACKOFF_MAX: Ticks = 60_000;

/// The most that one slow write adds to a wait. A disk that hung once must not slow down the next
/// election by as long.
const STORE_TIME_MAX: Ticks = 3_000;

impl Core {
    /// How long an election or a transfer of leadership may take with disks like this node's.
    pub fn election_time(&self) -> Ticks {
        self.settings.election_timeout.saturating_add(3 * self.usual_store_time())
    }

    /// The time that a candidate and its voters allow for an election beyond the timeout.
    pub(super) fn extra_patience(&self) -> Ticks {
        let doublings = self.leaderless_terms.saturating_sub(1).min(DOUBLINGS_MAX);
        let backoff = self.settings.election_timeout.saturating_mul((1 << doublings) - 1);
        backoff.min(BACKOFF_MAX) + 2 * self.usual_store_time()
    }

    /// How long a node that has granted a pre-vote expects the request for its vote to take.
    pub(super) fn yield_time(&self) -> Ticks {
        if self.store_time < self.settings.late_after { 0 } else { 3 * self.usual_store_time() }
    }

    /// How long a disk may store nothing before another node should lead.
    pub(super) fn storing_patience(&self) -> Ticks {
        self.settings.overdue_after.max(3 * self.usual_store_time())
    }

    fn usual_store_time(&self) -> Ticks {
        self.store_time.min(STORE_TIME_MAX)
    }

    /// When a follower wants a tick although nothing is due. Heartbeats usually come first.
    pub(super) fn pulse_at(&self) -> Ticks {
        if !self.settings.excuses_stalls || self.following.leader.is_none() {
            return Ticks::MAX;
        }
        self.now.saturating_add(self.settings.heartbeat_interval.saturating_mul(2))
    }

    /// Moves the clock to `now`. If the process has stood still, the peers' deadlines move too.
    pub(super) fn advance_clock(&mut self, now: Ticks) {
        let slack = self.settings.heartbeat_interval;
        if now.saturating_sub(self.now) >= slack && self.settings.excuses_stalls {
            let stall = now.saturating_sub(self.next_wakeup().max(self.now));
            if stall >= slack {
                self.excuse(stall);
            }
        }
        self.now = self.now.max(now);
    }

    fn excuse(&mut self, stall: Ticks) {
        let later = |time: &mut Ticks| *time = time.saturating_add(stall);
        self.pending.iter_mut().for_each(|write| later(&mut write.asked_at));
        match &mut self.state {
            State::Follower if self.following.leader.is_some() => {
                later(&mut self.election_at);
            }
            State::Leader(leading) => {
                leading.overtaken_at.iter_mut().for_each(later);
                for progress in leading.progress.values_mut() {
                    later(&mut progress.last_heard);
                    later(&mut progress.moved_at);
                }
            }
            State::Follower | State::PreCandidate(_) | State::Candidate(_) => {}
        }
    }
}
