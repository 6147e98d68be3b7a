//! The cluster's time for expiry, which no single wall clock decides.
//!
//! While a replicated class has `expires`, members ask each other for their clocks: once a second,
//! and the leader also before a sweep. An answer counts from the moment of its question, so a late
//! one is never taken for fresh. The driver passes this node's clock in.
//!
//! Sweeps go up to the latest time that a quorum has reached. New records are stamped with the
//! earliest time that a quorum has not passed. Two quorums share a member, so no stamp lies before
//! a sweep's time, whichever nodes are away.

use std::time::Duration;

use quorate_consensus::{Config, Identity, Role, Ticks};
use quorate_planted::plant;

use super::node::Node;
use super::{Output, PeerMessage, Replica, Stage};

const ASK_EVERY_MS: Ticks = 1_000;

/// How long after its question a reading counts, ms.
pub const CLOCK_FRESH_MS: Ticks = 2_000;

/// What a node knows for expiry. Times are nanoseconds since the Unix epoch; they are `None`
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
}

impl ClusterTime {
    /// For data that one process has to itself.
    pub(crate) fn of_one_clock(unix_ns: i64, sweeps: bool) -> Self {
        let [reached_ns, about_ns, stamp_ns] = [Some(unix_ns); 3];
        Self { has_quorum: true, is_led: sweeps, sweeps, reached_ns, about_ns, stamp_ns }
    }

    /// The same knowledge, a while later. Time that was not read on clocks is never reached.
    #[must_use]
    pub fn after(self, passed: Duration) -> Self {
        let later = |unix_ns: i64| unix_ns.saturating_add_unsigned(passed.as_nanos() as u64);
        Self { about_ns: self.about_ns.map(later), stamp_ns: self.stamp_ns.map(later), ..self }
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
    /// True if the cluster's schema has a rule. The driver then calls [`Replica::compare_clocks`]
    /// in each turn.
    #[inline]
    pub fn has_expiry(&self) -> bool {
        self.node.lineage.dictionary.has_expiry()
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
        // The program's own schema may be about to lift a rule.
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
        let stamp_ns = of_quorum(core.config(), by_now, i64::le).min();
        plant!(node.settings, StampsByOwnClock, stamp_ns = Some(unix_ns));
        ClusterTime { has_quorum, is_led, sweeps, reached_ns, about_ns, stamp_ns }
    }
}

impl Node {
    pub(super) fn hear_clock(&mut self, from: Identity, message: &PeerMessage) {
        if let Some(link) = self.links.get_mut(&from.node) {
            link.clock.hear(message);
        }
    }

    fn exchange_clocks(&mut self, unix_ns: i64, out: &mut Vec<Output>) {
        let (is_wanted, now) = (std::mem::take(&mut self.wants_clocks), self.now);
        let schema = &self.lineage.dictionary;
        for link in self.links.values_mut() {
            if let Some(asked_at) = link.clock.question.take() {
                out.push(Output::send(link.identity, PeerMessage::Clock { asked_at, unix_ns }));
            }
            if is_wanted || link.clock.asked_at.is_none_or(|at| now >= at + ASK_EVERY_MS) {
                link.clock.asked_at = Some(now);
                if schema.classes().iter().any(|it| !it.local && schema.expires(it.id).is_some()) {
                    out.push(Output::send(link.identity, PeerMessage::AskClock { asked_at: now }));
                }
            }
        }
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
