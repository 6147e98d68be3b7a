//! The renewal of a lease without a commit, for a session within the process.
//!
//! Every node promises that, should it lead, it will not end the session within its timeout. A node
//! that restarts forgets that, but gives every session it finds a whole timeout. A promise comes
//! too late if a leader has decided already, so it renews only a lease that has not run out. While
//! any node is absent, leases are renewed by commits.

use super::Ledger;

/// The most sessions that wait for promises, so that they fit into a report.
const ASKED_MAX: usize = 4_096;

/// Requests are withdrawn after so many heartbeats.
const ASKING_HEARTBEATS: u64 = 6;

impl Ledger {
    /// Asks all nodes for their promise, if they can be expected to give it.
    pub(crate) fn ask_promises(&mut self, session: i64, now_ms: u64) -> bool {
        let can_ask = self.hears_everyone() && self.asked.len() < ASKED_MAX;
        if can_ask {
            self.asked.insert(session, now_ms);
            self.promise(session, now_ms);
        }
        can_ask
    }

    /// Whether all nodes have promised everything that was asked at this time; `None` while that
    /// is open.
    pub(crate) fn is_promised(&self, asked_ms: u64) -> Option<bool> {
        match self.withdrawn_ms {
            Some(at_ms) if asked_ms <= at_ms => Some(false),
            _ => (self.echoed_by_all_ms() > asked_ms).then_some(true),
        }
    }

    pub(super) fn promise(&mut self, session: i64, now_ms: u64) {
        let timer = self.timer(session);
        timer.answered_ms = timer.answered_ms.max(now_ms);
    }

    /// Each report renews the promises that it asks for, so no request may stay in them for long.
    pub(super) fn forget_promised(&mut self) {
        let echoed_ms = self.echoed_by_all_ms();
        self.asked.retain(|_, asked_ms| *asked_ms >= echoed_ms);
        let limit_ms = ASKING_HEARTBEATS * self.heartbeat_ms;
        if self.asked.values().any(|asked_ms| self.now_ms > asked_ms + limit_ms) {
            self.asked.clear();
            self.withdrawn_ms = Some(self.now_ms);
        }
    }
}
