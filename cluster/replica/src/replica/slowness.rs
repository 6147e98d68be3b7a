//! How slow this node's own machine is: how long its fsyncs take, and how long its process pauses.
//!
//! Only measured times count, so load and distance never look like slowness. A figure is the least
//! of several periods in a row, so one hiccup does not either. `member/slowness` acts on them.

use quorate_consensus::{NodeId, Ticks};

use super::message::SlownessReport;
use super::node::{Link, Node};
use super::{Replica, Stage};
use crate::slow::{SLOW_MS, Slow};

/// The length of a period, ms, and how many make a figure.
const PERIOD_MS: Ticks = 2_000;
const PERIODS: usize = 3;

/// Pauses count if they take one part in this many of a period.
const PAUSED_ONE_IN: Ticks = 4;

/// A step that comes this much later than it was wanted shows a pause, ms.
const LATE_MS: Ticks = 50;

/// After a pause of this length the peers may have closed their links, ms.
const LONG_PAUSE_MS: Ticks = 500;

/// How long they then get to connect again, ms.
const RECONNECT_MS: Ticks = 2_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Slowness {
    period_began: Ticks,
    periods_ended: u32,
    syncs: Samples,
    pauses: Samples,
    /// Until then a lack of links may be due to this node's own pause.
    waking_until: Ticks,
    /// The beginning and the end of the last long pause, or of several that came close together.
    long_pause: Option<(Ticks, Ticks)>,
}

#[derive(Debug, Default)]
struct Samples {
    /// Of the present period.
    count: u64,
    sum_us: u64,
    /// The means of the last periods, ms.
    means: [u32; PERIODS],
}

impl Samples {
    fn add(&mut self, count: u64, sum_us: u64) {
        self.count += count;
        self.sum_us = self.sum_us.saturating_add(sum_us);
    }

    fn end_period(&mut self) {
        let mean_us = self.sum_us.checked_div(self.count).unwrap_or(0);
        self.means.rotate_left(1);
        self.means[PERIODS - 1] = u32::try_from(mean_us / 1_000).unwrap_or(u32::MAX);
        self.count = 0;
        self.sum_us = 0;
    }

    fn figure_ms(&self) -> u32 {
        self.means.into_iter().min().unwrap_or(0)
    }

    fn worst_ms(&self) -> u32 {
        self.means.into_iter().max().unwrap_or(0)
    }
}

impl Slowness {
    pub(super) fn look(&mut self, now: Ticks) {
        let length_ms = now - self.period_began;
        if length_ms < PERIOD_MS {
            return;
        }
        self.period_began = now;
        self.periods_ended = self.periods_ended.saturating_add(1);
        // An idle disk is as slow as it was.
        if self.syncs.count > 0 {
            self.syncs.end_period();
        }
        if self.pauses.sum_us / 1_000 < length_ms / PAUSED_ONE_IN {
            self.pauses.sum_us = 0;
        }
        self.pauses.end_period();
    }

    pub(super) fn sync_ms(&self) -> u32 {
        self.syncs.figure_ms()
    }

    pub(super) fn pause_ms(&self) -> u32 {
        self.pauses.figure_ms()
    }

    /// By how much this node delays a commit that it leads.
    pub(super) fn delay_ms(&self) -> u32 {
        self.sync_ms().saturating_add(self.pause_ms())
    }

    /// The slowest period's fsync and pause, once a whole period is over. Peers get these, so that
    /// a node which has just become slow never looks faster than one that has noticed it earlier.
    pub(super) fn worst_ms(&self) -> Option<(u32, u32)> {
        (self.periods_ended > 1).then(|| (self.syncs.worst_ms(), self.pauses.worst_ms()))
    }

    /// True shortly after a long pause of this process.
    pub(super) fn is_waking(&self, now: Ticks) -> bool {
        now < self.waking_until
    }
}

impl Node {
    /// The last report of a linked peer, and when it came. An older release sends none.
    pub(super) fn slowness_of(&self, peer: NodeId) -> Option<(SlownessReport, Ticks)> {
        self.links.get(&peer)?.slowness
    }

    /// A leader wakes more often than a follower, and so notices shorter pauses. While a peer
    /// reports any, this node wakes often too, or pauses of all machines would seem the leader's.
    pub(super) fn pause_watch_deadline(&self) -> Ticks {
        let has_pauses = |link: &Link| link.slowness.is_some_and(|(it, _)| it.pause_ms > 0);
        if self.links.values().any(has_pauses) { self.now + LATE_MS } else { Ticks::MAX }
    }

    pub(super) fn has_hung_disk(&self, peer: NodeId) -> bool {
        self.slowness_of(peer).is_some_and(|(report, _)| report.is_disk_hung)
    }
}

impl Replica {
    /// Moves the clock. A member wants a tick at short intervals, so a long gap is a pause.
    #[inline]
    pub(super) fn advance_clock(&mut self, now: Ticks) {
        if now >= self.node.now + Ticks::from(SLOW_MS) {
            self.note_gap(now);
        }
        self.node.now = self.node.now.max(now);
    }

    #[cold]
    fn note_gap(&mut self, now: Ticks) {
        let Stage::Member(member) = &self.stage else { return };
        let wanted_at = member.core().next_wakeup().min(self.node.pause_watch_deadline());
        let wanted_at = wanted_at.max(self.node.now);
        if now.saturating_sub(wanted_at) < LATE_MS {
            return;
        }
        let gap_ms = now - self.node.now;
        self.node.slowness.pauses.add(1, gap_ms.saturating_mul(1_000));
        if gap_ms >= LONG_PAUSE_MS && member.core().leader().is_some() {
            self.node.slowness.waking_until = now + RECONNECT_MS;
            let began = self.unsure_since(self.node.now).unwrap_or(self.node.now);
            self.node.slowness.long_pause = Some((began, now));
        }
    }

    /// How old this node's data may be at `now`, ms. After a long pause it cannot know what it has
    /// missed, until it has had the time to hear from its leader or to give that one up.
    pub fn age_ms(&self, now: Ticks) -> Ticks {
        // Nobody else can have committed anything.
        let is_sole_leader = self.stage.member().is_some_and(|member| {
            let (core, own) = (member.core(), self.node.identity());
            core.leader() == Some(own) && core.config().is_quorum(|who| who == own)
        });
        let paused_at = if is_sole_leader {
            now
        } else if now >= self.node.now + LONG_PAUSE_MS {
            // No step has seen this pause yet.
            self.unsure_since(self.node.now).unwrap_or(self.node.now)
        } else {
            self.unsure_since(now).unwrap_or(now)
        };
        self.lag_ms().max(now.saturating_sub(paused_at))
    }

    /// The start of the pauses in which this node may have missed commits, as it knows at `now`.
    fn unsure_since(&self, now: Ticks) -> Option<Ticks> {
        let (began, ended) = self.node.slowness.long_pause?;
        (now < ended + self.node.settings.core.election_timeout).then_some(began)
    }

    /// Adds fsyncs that commits wait for: their number, and the sum of their times.
    pub fn note_syncs(&mut self, count: u64, sum_us: u64) {
        self.node.slowness.syncs.add(count, sum_us);
    }

    /// True if this node's own clients have asked for commits in the last seconds.
    pub fn has_recent_requests(&self) -> bool {
        self.stage.member().is_some_and(|member| member.has_recent_requests(self.node.now))
    }

    /// The ways in which this node's machine is slow.
    pub fn slowness(&self) -> Vec<Slow> {
        self.stage.member().map(|member| member.slowness(&self.node)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The figures after periods with these fsyncs and pauses, each as a count and a length in ms.
    fn figures(periods: &[[(u64, u64); 2]]) -> (u32, u32) {
        let mut slowness = Slowness::default();
        for (at, [syncs, pauses]) in (1..).zip(periods) {
            slowness.syncs.add(syncs.0, syncs.0 * syncs.1 * 1_000);
            slowness.pauses.add(pauses.0, pauses.0 * pauses.1 * 1_000);
            slowness.look(at * PERIOD_MS);
        }
        (slowness.sync_ms(), slowness.pause_ms())
    }

    #[test]
    fn only_lasting_slowness_has_a_figure() {
        let slow = [(4, 500), (5, 350)];
        assert_eq!(figures(&[slow, slow]), (0, 0));
        assert_eq!(figures(&[slow, slow, slow]), (500, 350));
        assert_eq!(figures(&[slow, slow, slow, [(900, 2), (1, 350)]]), (2, 0));
    }

    #[test]
    fn an_idle_disk_keeps_its_figure() {
        let slow = [(4, 500), (0, 0)];
        assert_eq!(figures(&[slow, slow, slow, [(0, 0), (0, 0)]]), (500, 0));
    }
}
