//! The cluster's time, for procedures and expiry. No single wall clock decides it.
//!
//! Members ask each other for their clocks: once a second, and the leader also before a sweep. An
//! answer counts from the moment of its question, so a late one is never taken for fresh. The
//! driver passes this node's clock in.
//!
//! Procedures get the leader's clock if a quorum bears it out, and otherwise the quorum's time.
//! While the clocks at hand do not agree, as two of three may not, the last agreed time runs on.
//!
//! Sweeps go up to the latest time that a quorum has reached. New records are stamped with the
//! earliest time that a quorum has not passed. Two quorums share a member, so no stamp lies before
//! a sweep's time, whichever nodes are down.

use std::time::Duration;

use quorate_consensus::{Config, Identity, Role, Ticks};
use quorate_planted::plant;

use super::node::Node;
use super::{Output, PeerMessage, Replica, Stage};

const ASK_EVERY_MS: Ticks = 1_000;

/// How long after its question a reading counts, ms.
pub const CLOCK_FRESH_MS: Ticks = 2_000;

/// Clocks that are this close agree. A reading may be off by as much, for its time on the network.
const AGREE_NS: u64 = CLOCK_FRESH_MS * 1_000_000;

/// A clock that the log has passed by more than this is wrong. Right clocks can be some seconds
/// behind the log: it may hold another leader's own time, or one that ran on without readings.
const PASSED_MS: u64 = 60_000;

/// What a node knows of time. Times are nanoseconds since the Unix epoch; they are `None`
/// without fresh readings from a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterTime {
    /// The node has a quorum.
    pub has_quorum: bool,
    /// It has a leader too, so sweeps can be expected.
    pub is_led: bool,
    /// It is that leader.
    pub sweeps: bool,
    /// The clocks of a quorum have shown this time, or a later one.
    pub reached_ns: Option<i64>,
    /// What a new question would probably make of `reached_ns`.
    pub about_ns: Option<i64>,
    /// The clocks of a quorum are not beyond this time.
    pub stamp_ns: Option<i64>,
    /// The best estimate of the present. It outlasts the readings.
    pub now_ns: Option<i64>,
    /// How far this node's clock is beyond `stamp_ns`, once that is certain to be its mistake.
    pub own_lead_ns: i64,
}

impl ClusterTime {
    /// For data that one process has to itself.
    pub fn of_one_clock(unix_ns: i64, sweeps: bool) -> Self {
        let [reached_ns, about_ns, stamp_ns, now_ns] = [Some(unix_ns); 4];
        Self {
            has_quorum: true,
            is_led: sweeps,
            sweeps,
            reached_ns,
            about_ns,
            stamp_ns,
            now_ns,
            own_lead_ns: 0,
        }
    }

    /// The time in milliseconds since the Unix epoch, if it is known.
    pub fn now_ms(&self) -> Option<u64> {
        Some(u64::try_from(self.now_ns? / 1_000_000).unwrap_or(0))
    }

    /// The same knowledge, a while later. Time that was not read on clocks is never reached.
    #[must_use]
    pub fn after(self, passed: Duration) -> Self {
        let later = |unix_ns: i64| unix_ns.saturating_add_unsigned(passed.as_nanos() as u64);
        Self {
            about_ns: self.about_ns.map(later),
            stamp_ns: self.stamp_ns.map(later),
            now_ns: self.now_ns.map(later),
            ..self
        }
    }
}

/// The exchange of clocks over one link.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    asked_at: Option<Ticks>,
    /// The peer's question that is not answered yet.
    question: Option<Ticks>,
    /// When this node asked, and the peer's clock.
    reading: Option<(Ticks, i64)>,
}

impl Exchange {
    fn hear(&mut self, message: &PeerMessage) {
        match *message {
            PeerMessage::AskClock { asked_at } => self.question = Some(asked_at),
            PeerMessage::Clock { asked_at, unix_ns }
                if Some(asked_at) <= self.asked_at
                    && self.reading.is_none_or(|(before, _)| before <= asked_at) =>
            {
                self.reading = Some((asked_at, unix_ns));
            }
            _ => {}
        }
    }
}

impl Replica {
    /// True if the driver has to call [`Replica::compare_clocks`] in this iteration. Otherwise
    /// twice a second is enough.
    #[inline]
    pub fn needs_clock(&self) -> bool {
        self.node.has_clock_news || self.node.lineage.dictionary.has_expiry()
    }

    /// The time of the newest applied call, ms since the Unix epoch.
    pub fn logged_time_ms(&self) -> u64 {
        self.node.logged_time_ms
    }

    /// Makes the next [`Replica::compare_clocks`] ask the other members.
    pub fn want_clocks(&mut self) {
        self.node.wants_clocks = true;
    }

    /// Answers and asks for clocks; `unix_ns` is this node's.
    pub fn compare_clocks(
        &mut self,
        now: Ticks,
        unix_ns: i64,
        out: &mut Vec<Output>,
    ) -> ClusterTime {
        let Self { node, stage: Stage::Member(member), .. } = self else {
            return ClusterTime::default();
        };
        node.now = node.now.max(now);
        let (core, has_quorum) = (member.core(), member.may_commit(node));
        let is_led = has_quorum && core.leader().is_some();
        // The application's own schema may be about to lift a rule.
        let sweeps = is_led && core.role() == Role::Leader && node.schema_settled;
        node.exchange_clocks(unix_ns, out);
        let readings = node.readings(unix_ns);
        let shown = readings.clone().map(|(who, shown_ns, _)| (who, shown_ns));
        let by_now = readings.map(|(who, shown_ns, age_ms)| {
            (who, shown_ns.saturating_add_unsigned(age_ms.saturating_mul(1_000_000)))
        });
        let reached_ns = of_quorum(core.config(), shown, i64::ge).max();
        plant!(node.settings, SweepsByOwnClock, reached_ns = Some(unix_ns));
        let about_ns = of_quorum(core.config(), by_now.clone(), i64::ge).max();
        let stamp_ns = of_quorum(core.config(), by_now.clone(), i64::le).min();
        let likely_ns = earliest_plausible(by_now.map(|(_, time)| time), node.logged_time_ms);
        let now_ns = node.present(unix_ns, about_ns.zip(stamp_ns), likely_ns);
        let own_lead_ns = node.own_lead(unix_ns, stamp_ns);
        plant!(node.settings, StampsByOwnClock, stamp_ns = Some(unix_ns));
        ClusterTime {
            has_quorum,
            is_led,
            sweeps,
            reached_ns,
            about_ns,
            stamp_ns,
            now_ns,
            own_lead_ns,
        }
    }
}

impl Node {
    pub(super) fn hear_clock(&mut self, from: Identity, message: &PeerMessage) {
        if let Some(link) = self.links.get_mut(&from.node) {
            link.clock.hear(message);
            self.has_clock_news = true;
        }
    }

    fn exchange_clocks(&mut self, unix_ns: i64, out: &mut Vec<Output>) {
        let (is_wanted, now) = (std::mem::take(&mut self.wants_clocks), self.now);
        self.has_clock_news = false;
        for link in self.links.values_mut() {
            if let Some(asked_at) = link.clock.question.take() {
                out.push(Output::send(link.identity, PeerMessage::Clock { asked_at, unix_ns }));
            }
            if is_wanted || link.clock.asked_at.is_none_or(|at| now >= at + ASK_EVERY_MS) {
                link.clock.asked_at = Some(now);
                out.push(Output::send(link.identity, PeerMessage::AskClock { asked_at: now }));
            }
        }
    }

    /// See [`ClusterTime::now_ns`]. A quorum has reached the first bound and not passed the second.
    /// `likely_ns` counts if the clocks have not agreed since this node's start.
    fn present(&mut self, own_ns: i64, bounds: Option<(i64, i64)>, likely_ns: i64) -> Option<i64> {
        let run_on = self.agreed_time.map(|(at, then_ns)| {
            then_ns.saturating_add_unsigned((self.now - at).saturating_mul(1_000_000))
        });
        let prefer_own = |time: i64| if time.abs_diff(own_ns) <= AGREE_NS { own_ns } else { time };
        let Some((low, high)) = bounds else { return run_on.map(prefer_own) };
        if low.abs_diff(high) <= AGREE_NS {
            self.agreed_time = Some((self.now, low));
            return Some(prefer_own(low));
        }
        Some(prefer_own(run_on.unwrap_or(likely_ns).min(high).max(low)))
    }

    /// See [`ClusterTime::own_lead_ns`]. All clocks may have been set forward together, so only
    /// readings that were asked for after the lead appeared can confirm it.
    fn own_lead(&mut self, own_ns: i64, stamp_ns: Option<i64>) -> i64 {
        let lead_ns = stamp_ns.map_or(0, |stamp_ns| own_ns.saturating_sub(stamp_ns));
        if lead_ns <= AGREE_NS as i64 {
            self.own_lead = None;
            return 0;
        }
        let known = self.own_lead.filter(|(_, known_ns)| known_ns.abs_diff(lead_ns) <= AGREE_NS);
        let (since, _) = *self.own_lead.insert(known.unwrap_or((self.now, lead_ns)));
        let is_confirmed = self.readings(own_ns).all(|(_, _, age_ms)| age_ms < self.now - since);
        if is_confirmed { lead_ns } else { 0 }
    }

    /// This node's clock and the fresh readings of the others, each with its age.
    fn readings(&self, unix_ns: i64) -> impl Iterator<Item = (Identity, i64, Ticks)> + Clone {
        let fresh_ms = CLOCK_FRESH_MS;
        plant!(self.settings, StaleClockCounted, fresh_ms = Ticks::MAX);
        let others = self.links.values().filter_map(move |link| {
            let (asked_at, shown_ns) = link.clock.reading?;
            let age_ms = self.now - asked_at;
            (age_ms <= fresh_ms).then_some((link.identity, shown_ns, age_ms))
        });
        others.chain([(self.identity(), unix_ns, 0)])
    }
}

/// The earliest clock that the log has not passed; `i64::MAX` if it has passed all. In doubt the
/// earlier time is the safe one, because the logged time never goes back.
fn earliest_plausible(clocks_ns: impl Iterator<Item = i64>, logged_ms: u64) -> i64 {
    let least_ns = (i128::from(logged_ms) - i128::from(PASSED_MS)) * 1_000_000;
    clocks_ns.filter(|time| i128::from(*time) >= least_ns).min().unwrap_or(i64::MAX)
}

/// The times among `clocks` to which the clocks of a quorum stand in the relation `holds`.
fn of_quorum(
    config: &Config,
    clocks: impl Iterator<Item = (Identity, i64)>,
    holds: fn(&i64, &i64) -> bool,
) -> impl Iterator<Item = i64> {
    let clocks = Vec::from_iter(clocks);
    (0..clocks.len()).filter_map(move |place| {
        let time = clocks[place].1;
        let agrees = |member| clocks.iter().any(|(who, own)| *who == member && holds(own, &time));
        config.is_quorum(agrees).then_some(time)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_behind_does_not_make_one_that_is_ahead_count() {
        let choose = |clocks_s: &[i64], logged_s: u64| {
            let clocks_ns = clocks_s.iter().map(|time_s| time_s * 1_000_000_000);
            earliest_plausible(clocks_ns, logged_s * 1_000) / 1_000_000_000
        };
        assert_eq!(choose(&[0, 5_000, 9_000], 4_000), 5_000, "three of five, two of them wrong");
        assert_eq!(choose(&[5_000, 9_000], 5_004), 5_000, "the last leader was a little ahead");
        assert_eq!(choose(&[0, 5_000], 4_000), 5_000);
    }
}
