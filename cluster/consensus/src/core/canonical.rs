//! A canonical form for all states that differ only in time, for exhaustive exploration. Must never
//! be used by a driver: it forgets how long ago things happened.

use super::{Core, State};
use crate::types::Ticks;

impl Core {
    /// The time of a canonical state, in ticks: later than any timeout.
    pub const fn canonical_now(&self) -> Ticks {
        2 * self.settings.election_timeout
    }

    /// Sets the clock to [`Core::canonical_now`], and sets everything that depends on the timing of
    /// earlier steps to one of its possible values:
    ///
    /// - no deadline has passed, and the next one is an arbitrary but fixed time ahead; a
    ///   leadership transfer is abandoned at the next tick;
    /// - a follower's leader has been silent for an election timeout, so the follower does not
    ///   ignore candidates (ignoring one is the same as losing its vote request);
    /// - a leader has just heard from all its followers (the tick after an election timeout finds
    ///   that none has answered since);
    /// - the disk has never been slow, and no election has failed;
    /// - `Persist` sequences are renumbered so that the newest answered one is 0: the driver must
    ///   shift the sequences that it holds by the same amount.
    ///
    /// Terms, votes, the log, commit, the progress of peers and the connections do not change.
    pub fn make_canonical(&mut self) {
        let now = self.canonical_now();
        let timeout = self.settings.election_timeout;
        self.now = now;
        self.jitter = 0;
        self.election_at = now.saturating_add(2 * timeout);
        self.following.heard_at = 0;
        (self.following.has_yielded, self.following.starved_at) = (false, None);
        (self.store_time, self.leaderless_terms) = (0, 0);
        self.pending.iter_mut().for_each(|write| write.asked_at = now);
        match &mut self.state {
            State::Follower => {}
            State::PreCandidate(campaign) | State::Candidate(campaign) => {
                campaign.ask_at = now.saturating_add(timeout);
            }
            State::Leader(leading) => {
                leading.heartbeat_at = now.saturating_add(self.settings.heartbeat_interval);
                leading.overtaken_at = None;
                if let Some(transfer) = &mut leading.transfer {
                    transfer.give_up_at = now.saturating_add(1);
                }
                for progress in leading.progress.values_mut() {
                    progress.moved_at = now;
                    progress.last_heard = now;
                }
            }
        }
        self.count_from_persisted();
        self.assert_invariants();
    }

    fn count_from_persisted(&mut self) {
        let base = self.persisted;
        self.sequence -= base;
        self.hard_sequence = self.hard_sequence.saturating_sub(base);
        for write in &mut self.pending {
            write.sequence -= base;
        }
        self.persisted = 0;
    }
}
