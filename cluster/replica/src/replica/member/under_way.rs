//! The windows that a leader has in flight, and whether the next may follow them.
//!
//! Nodes that are close to each other commit a window in less than a tick, and that keeps the
//! machine busy: a second window in flight only adds cost. Distant nodes wait for the network, and
//! a commit that just missed a window would wait for two round trips. So the rule depends on how
//! long the last windows took:
//!
//! | links | the last windows took | the next window follows |
//! | --- | --- | --- |
//! | near | less than a tick, at times | when none is in flight |
//! | slow | a tick or more, [`SLOW_WINDOWS`] in a row | when it holds its share of the commits |
//! | far | [`FAR_MS`] or more | a small part of a round trip after the one before |
//!
//! An overloaded machine looks like a slow link, but there windows are large, and a second one
//! costs nothing. Far links are known after one window, as each takes long.

use std::collections::VecDeque;

use quorate_consensus::{EntryIndex, Ticks};

/// This many windows in a row must have taken a tick. Between close nodes a few do by chance.
const SLOW_WINDOWS: u32 = 32;

/// On slow links a window is sent if all others in flight hold at most this many times its
/// transactions, which keeps the number of windows logarithmic.
const SHARE: u64 = 2;

/// A round trip of this length counts as far, ms. Even a window each tick costs little beside it.
const FAR_MS: Ticks = 8;

/// The round trip is the shortest time of this many windows, so that one stall does not count.
const MEASURED_WINDOWS: usize = 4;

/// On far links this many windows share a round trip: a commit waits for a sixteenth at most.
const WINDOWS_A_ROUND_TRIP: usize = 16;

/// A window of this many commits shares its round trip well enough, and waits for no more.
const EXPECTED_MAX: u64 = 16;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct UnderWay {
    /// Oldest first: the entry of each, and when it was proposed.
    windows: VecDeque<(EntryIndex, Ticks)>,
    slow_in_a_row: u32,
    /// How long the last windows took to commit, oldest first.
    durations: VecDeque<Ticks>,
    /// How many clients had a commit in the log or in the open window at the last answers.
    clients: u64,
}

impl UnderWay {
    pub(super) fn proposed(&mut self, entry: EntryIndex, now: Ticks) {
        debug_assert!(
            self.windows.back().is_none_or(|(last, _)| *last < entry),
            "{entry:?} is late"
        );
        self.windows.push_back((entry, now));
    }

    /// Everything up to `upto` is committed.
    pub(super) fn committed(&mut self, upto: EntryIndex, now: Ticks) {
        while let Some(&(entry, proposed)) = self.windows.front()
            && entry <= upto
        {
            debug_assert!(
                proposed <= now,
                "{entry:?} was proposed at {proposed}, committed at {now}"
            );
            let is_slow = now > proposed;
            self.slow_in_a_row = if is_slow { self.slow_in_a_row.saturating_add(1) } else { 0 };
            if self.durations.len() == MEASURED_WINDOWS {
                self.durations.pop_front();
            }
            self.durations.push_back(now - proposed);
            self.windows.pop_front();
        }
    }

    /// On far links, when the next window may follow those in flight. More windows than
    /// `appends_max`, the appends that a follower may have in flight, would only wait in the log.
    pub(super) fn next_at(&self, appends_max: usize) -> Option<Ticks> {
        let (_, last_proposed) = self.windows.back()?;
        let windows = WINDOWS_A_ROUND_TRIP.min(appends_max) as Ticks;
        Some(last_proposed + self.far_round_trip()?.div_ceil(windows))
    }

    /// The longest time that one of the last windows took to commit.
    pub(super) fn longest_commit(&self) -> Ticks {
        self.durations.iter().max().copied().unwrap_or(0)
    }

    fn far_round_trip(&self) -> Option<Ticks> {
        self.durations.iter().min().copied().filter(|round_trip| *round_trip >= FAR_MS)
    }

    /// The clients of `answered` commits get their answers, while `open` others wait.
    pub(super) fn answered(&mut self, answered: u64, open: u32) {
        self.clients = answered + u64::from(open);
    }

    /// True if an open window of this many commits is likely to get more in a moment.
    pub(super) fn expects_more(&self, open: u32) -> bool {
        let is_near = self.slow_in_a_row < SLOW_WINDOWS && self.far_round_trip().is_none();
        is_near && (1..self.clients.min(EXPECTED_MAX)).contains(&u64::from(open))
    }

    /// On slow links, may a window of `open` transactions follow `under_way` uncommitted others?
    pub(super) fn may_follow(&self, open: u64, under_way: u64) -> bool {
        debug_assert!(open > 0, "an empty window follows {under_way} transactions");
        let is_slow = self.slow_in_a_row >= SLOW_WINDOWS && self.far_round_trip().is_none();
        is_slow && under_way <= open.saturating_mul(SHARE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_expects_the_clients_of_the_window_before_and_those_that_waited() {
        let mut way = UnderWay::default();
        let short = |way: &UnderWay| (0..99).filter(|open| way.expects_more(*open)).collect();
        for (answered, open, last) in [(1, 0, 0), (5, 3, 7), (60, 4, 15)] {
            way.answered(answered, open);
            let short: Vec<u32> = short(&way);
            assert_eq!(short, (1..=last).collect::<Vec<_>>());
        }
        way.slow_in_a_row = SLOW_WINDOWS;
        assert!(!way.expects_more(1), "on slow links the other clients are far");
    }

    #[test]
    fn far_links_are_known_after_one_window_and_a_stall_does_not_pass_for_them() {
        let after = |durations: &[Ticks], appends_max| {
            let mut way = UnderWay::default();
            for (entry, ticks) in (1..).zip(durations) {
                way.proposed(EntryIndex(entry), 0);
                way.committed(EntryIndex(entry), *ticks);
            }
            way.proposed(EntryIndex(99), 1000);
            way.next_at(appends_max)
        };
        assert_eq!(after(&[], 32), None);
        assert_eq!(after(&[96], 32), Some(1006));
        assert_eq!(after(&[96], 4), Some(1024));
        assert_eq!(after(&[0, 500, 500, 500], 32), None);
        assert_eq!(after(&[0, 96, 500, 96, 96], 32), Some(1006));
        assert_eq!(after(&[96, 96, 7], 32), None);
    }

    #[test]
    fn a_second_window_follows_on_slow_links_only_and_with_its_share() {
        let mut way = UnderWay::default();
        let commit = |way: &mut UnderWay, entry, ticks: Ticks| {
            way.proposed(EntryIndex(entry), 7);
            way.committed(EntryIndex(entry), 7 + ticks);
        };
        (1..=31).for_each(|entry| commit(&mut way, entry, 1));
        assert!(!way.may_follow(9, 1), "not slow often enough");
        commit(&mut way, 32, 1);
        assert!(way.may_follow(4, 8));
        assert!(!way.may_follow(4, 9), "less than its share");
        way.proposed(EntryIndex(33), 7);
        way.committed(EntryIndex(32), 7);
        assert!(way.may_follow(4, 8), "an uncommitted window does not count yet");
        way.committed(EntryIndex(33), 7);
        assert!(!way.may_follow(4, 1), "one was fast");
    }
}
