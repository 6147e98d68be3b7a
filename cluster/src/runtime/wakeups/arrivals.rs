//! Batches the requests of clients that return at nearly the same time.
//!
//! Clients that were answered together send their next requests together, but not at the same
//! instant. If requests were handled as they arrive, the first would get a window, a read query or
//! a batch of its own, and all others would wait until that is through. So if fewer requests are
//! there than were answered last, and no other client of this node is waiting, the listener waits
//! for the rest: for some microseconds, in which those clients have the processor. Requests and
//! acknowledgements of other nodes are delayed by as much.
//!
//! A client that was answered alone never waits for this. If the others do not come, the next
//! answer goes to fewer clients, and that many are expected then. After each useless wait twice as
//! many chances to wait are skipped, so that clients with other work in between hardly notice.
//!
//! A listener that [lingers](super::linger) does not wait here: it keeps the window open instead.

use std::time::Duration;

use quorate_consensus::Ticks;

use crate::runtime::Runtime;
use crate::runtime::command::Command;

/// How long to wait for the others. Timers of operating systems are late by about as much again.
const WAIT: Duration = Duration::from_micros(40);

/// The most chances to wait that are skipped in a row.
const PASSED_OVER_MAX: u32 = 63;

/// Predicts how many clients will return together.
#[derive(Debug, Default)]
pub(in crate::runtime) struct ArrivalBatcher {
    /// How many clients were answered together last.
    pub(in crate::runtime) answered: usize,
    /// How many chances to wait were skipped after the last useless wait.
    pause: u32,
    /// How many of them are left.
    pub(in crate::runtime) left: u32,
}

impl ArrivalBatcher {
    /// Whether to wait, now that `asked` requests are there.
    fn expects_more_than(&mut self, asked: usize) -> bool {
        let expects = 0 < asked && asked < self.answered;
        if expects && self.left > 0 {
            self.left -= 1;
            return false;
        }
        expects
    }

    /// Records the result of a wait.
    fn waited(&mut self, in_vain: bool) {
        self.pause = if in_vain { (2 * self.pause + 1).min(PASSED_OVER_MAX) } else { 0 };
        self.left = self.pause;
    }
}

impl Runtime {
    /// Waits briefly for the requests that are about to arrive, so that all are sent together.
    /// Returns the time after the wait, if there was one.
    pub(in crate::runtime) fn wait_for_batch(&mut self) -> Option<Ticks> {
        let asked = self.commands.len();
        if self.linger.is_on || !self.is_idle() || !self.arrivals.expects_more_than(asked) {
            return None;
        }
        self.shared.await_commands(self.arrivals.answered - asked, WAIT);
        self.shared.take_commands(&mut self.commands);
        self.arrivals.waited(self.commands.len() == asked);
        // Clients of other nodes had the same time to return. If this wait fails, the next wait
        // fails too, and reports it.
        let may_read = self.transport().wait(Some(Duration::ZERO)).is_ok();
        Some(if may_read { self.receive() } else { self.now() })
    }

    /// True if the only waiting clients are those of this iteration. False without other nodes:
    /// then no step takes long enough to be worth sharing.
    fn is_idle(&self) -> bool {
        let is_by_client = |command: &Command| {
            matches!(command, Command::Submit(..) | Command::Fresh { .. } | Command::Call { .. })
        };
        self.waiting.has_only_outcomes()
            && !self.connected.is_empty()
            && self.outputs.is_empty()
            && self.replica.core().is_some_and(|core| core.commit() == core.last().0)
            && self.commands.iter().all(is_by_client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lone_client_or_a_complete_group_does_not_wait() {
        let mut arrivals = ArrivalBatcher::default();
        assert!(!arrivals.expects_more_than(1), "no client was answered yet");
        arrivals.answered = 1;
        assert!(!arrivals.expects_more_than(1));
        arrivals.answered = 3;
        assert!(arrivals.expects_more_than(2));
        assert!(!arrivals.expects_more_than(3));
        assert!(!arrivals.expects_more_than(0), "no client asks");
    }

    #[test]
    fn waits_in_vain_become_rare_until_one_is_not() {
        let mut arrivals = ArrivalBatcher { answered: 2, ..ArrivalBatcher::default() };
        let waits = |arrivals: &mut ArrivalBatcher| {
            let waited = (0..1_000).filter(|_| {
                let waits = arrivals.expects_more_than(1);
                if waits {
                    arrivals.waited(true);
                }
                waits
            });
            waited.count()
        };
        assert!(waits(&mut arrivals) < 25);
        while !arrivals.expects_more_than(1) {}
        arrivals.waited(false);
        assert!(arrivals.expects_more_than(1));
    }
}
