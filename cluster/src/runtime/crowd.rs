//! Clients who come back together.
//!
//! Whoever was answered together asks again together, but not at the same instant. Taken as they
//! come, the first would get a window, a question or a batch of its own, and all others would wait
//! until that is through. So if fewer ask than were answered last, and no client here waits for
//! anything else, the listener waits for the others: for some microseconds, in which they have the
//! processor. What other nodes ask or acknowledge meanwhile is late by as much.
//!
//! A client that was answered alone never waits for this. If the others do not come, the next
//! answer goes to fewer, and that many are expected then. After each wait in vain twice as many
//! chances to wait are passed over, so that clients who do other things in between hardly notice.
//!
//! A listener that [lingers](super::linger) has waited for them already, without a timer.

use std::time::Duration;

use quorate_consensus::Ticks;

use super::Runtime;
use super::command::Command;

/// How long to wait for the others. Timers of operating systems are late by about as much again.
const WAIT: Duration = Duration::from_micros(40);

/// How many chances to wait are passed over at most.
const PASSED_OVER_MAX: u32 = 63;

/// Who is likely to come back together.
#[derive(Debug, Default)]
pub(super) struct Crowd {
    /// How many clients were answered together last.
    pub(super) answered: usize,
    /// How many chances to wait were passed over after the last wait in vain.
    pause: u32,
    /// How many of them are left.
    pub(super) left: u32,
}

impl Crowd {
    /// Whether to wait, now that `asked` are there.
    fn expects_more_than(&mut self, asked: usize) -> bool {
        let expects = 0 < asked && asked < self.answered;
        if expects && self.left > 0 {
            self.left -= 1;
            return false;
        }
        expects
    }

    /// It was waited for.
    fn waited(&mut self, in_vain: bool) {
        self.pause = if in_vain { (2 * self.pause + 1).min(PASSED_OVER_MAX) } else { 0 };
        self.left = self.pause;
    }
}

impl Runtime {
    /// Takes in who is about to ask anyway, before what is at hand is sent.
    pub(super) fn gather(&mut self, now: Ticks) {
        let asked = self.commands.len();
        if self.linger.is_on || !self.is_idle() || !self.crowd.expects_more_than(asked) {
            return;
        }
        self.shared.await_commands(self.crowd.answered - asked, WAIT);
        self.shared.take_commands(&mut self.commands);
        self.crowd.waited(self.commands.len() == asked);
        // Those of other nodes had the same time. A wait that fails will fail again, and say so.
        if self.transport().wait(Some(Duration::ZERO)).is_ok() {
            self.transport().receive(now);
            self.link_events(now);
        }
    }

    /// True if no client here waits for anything but what is asked in this turn. Without other
    /// nodes nothing takes long enough to be shared.
    fn is_idle(&self) -> bool {
        let is_by_client = |command: &Command| {
            matches!(command, Command::Submit(..) | Command::Fresh { .. } | Command::Call { .. })
        };
        let nobody_waits =
            self.slots.is_empty() && self.readers.is_empty() && self.callers.is_empty();
        nobody_waits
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
    fn who_asks_alone_or_with_all_others_does_not_wait() {
        let mut crowd = Crowd::default();
        assert!(!crowd.expects_more_than(1), "nobody was answered yet");
        crowd.answered = 1;
        assert!(!crowd.expects_more_than(1));
        crowd.answered = 3;
        assert!(crowd.expects_more_than(2));
        assert!(!crowd.expects_more_than(3));
        assert!(!crowd.expects_more_than(0), "nobody asks");
    }

    #[test]
    fn waits_in_vain_become_rare_until_one_is_not() {
        let mut crowd = Crowd { answered: 2, ..Crowd::default() };
        let waits = |crowd: &mut Crowd| {
            let waited = (0..1_000).filter(|_| {
                let waits = crowd.expects_more_than(1);
                if waits {
                    crowd.waited(true);
                }
                waits
            });
            waited.count()
        };
        assert!(waits(&mut crowd) < 25);
        while !crowd.expects_more_than(1) {}
        crowd.waited(false);
        assert!(crowd.expects_more_than(1));
    }
}
