//! Gives the replica the times of fsyncs, finds a distant leader, and logs slowness that delays
//! commits. The replica judges the rest.

use std::time::Duration;

use quorate_durable::Mode;
use tracing::{info, warn};

use super::Runtime;
use crate::replica::{MemberStatus, Status};
use crate::slow::{SLOW_MS, Slow, SlowCause};

/// A node is distant if this many round trips in a row were slow. A starved node has said so by
/// then.
const SLOW_TRIPS: u32 = 16;

/// A node is near if its round trip is this many times shorter than the leader's.
const NEARER: u32 = 4;

/// What earlier rounds of checkups have seen.
#[derive(Debug, Default)]
pub(super) struct Noted {
    /// The number of all fsyncs, and the sum of their times.
    syncs: u64,
    syncs_us: u64,
    /// The causes that the log has warned of.
    logged: Vec<SlowCause>,
}

/// The slow round trips to one node since the last quick one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SlowTrips {
    count: u32,
    least_ms: u32,
}

impl SlowTrips {
    pub(super) fn note(&mut self, round_trip: Duration) {
        let ms = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX);
        self.least_ms = if self.count == 0 { ms } else { self.least_ms.min(ms) };
        self.count = if ms < SLOW_MS { 0 } else { self.count.saturating_add(1) };
    }

    pub(super) fn distance_ms(self) -> Option<u32> {
        (self.count >= SLOW_TRIPS).then_some(self.least_ms)
    }
}

impl Runtime {
    /// Runs in each round of checkups.
    pub(super) fn look_at_slowness(&mut self) {
        self.note_syncs();
        let mut delaying = self.slowness(&self.replica.status());
        delaying.retain(|slow| slow.delays_commits);
        let logged = &mut self.checkups.slowness.logged;
        for slow in delaying.iter().filter(|slow| !logged.contains(&slow.cause)) {
            warn!(node = self.own.0, "this node {slow}, which delays commits");
        }
        if delaying.is_empty() && !logged.is_empty() {
            info!(node = self.own.0, "this node no longer delays commits");
        }
        *logged = delaying.iter().map(|slow| slow.cause).collect();
    }

    fn note_syncs(&mut self) {
        // In the other modes no commit waits for an fsync.
        let waits = |it: &&super::LogWriter| it.inspector.durability.mode == Mode::Sync;
        let Some(log_writer) = self.log_writer.as_ref().filter(waits) else { return };
        let (latency, _) = log_writer.watch.figures();
        let count: u64 = latency.counts.iter().sum();
        let noted = &mut self.checkups.slowness;
        self.replica.note_syncs(count - noted.syncs, latency.sum_us - noted.syncs_us);
        noted.syncs = count;
        noted.syncs_us = latency.sum_us;
    }

    /// The ways in which this node is slow.
    pub(super) fn slowness(&self, status: &Status) -> Vec<Slow> {
        let mut slow = self.replica.slowness();
        if !is_starved(&slow) {
            slow.extend(self.distance_to_leader(status));
        }
        slow
    }

    /// Distance counts as delaying commits only if a quorum is near. Otherwise every leader would
    /// be as slow, and the cluster works as it was laid out.
    fn distance_to_leader(&self, status: &Status) -> Option<Slow> {
        let leader = status.leader?;
        let ms = self.checkups.distance_ms(leader)?;
        if is_starved(&self.checkups.health_of(leader)?.slow) {
            return None;
        }
        let near = Duration::from_millis((ms / NEARER).into());
        let is_near = |member: &&MemberStatus| {
            let round_trip = self.checkups.round_trip(member.node);
            member.node == self.own || round_trip.is_some_and(|it| it <= near)
        };
        let rank = |member: &MemberStatus| u64::from(member.rank);
        let near_rank: u64 = status.members.iter().filter(is_near).map(rank).sum();
        let has_near_quorum = 2 * near_rank > status.members.iter().map(rank).sum();
        let delays = has_near_quorum && self.replica.has_recent_requests();
        Slow::of(SlowCause::DistantLeader, ms, delays)
    }
}

/// The pauses of either end make a round trip long.
fn is_starved(slow: &[Slow]) -> bool {
    slow.iter().any(|it| it.cause == SlowCause::Pauses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_quick_round_trip_disproves_a_distance() {
        let mut trips = SlowTrips::default();
        let mut note = |all: &[u64]| {
            all.iter().for_each(|ms| trips.note(Duration::from_millis(*ms)));
            trips.distance_ms()
        };
        assert_eq!(note(&[300; 15]), None);
        assert_eq!(note(&[120, 900]), Some(120));
        assert_eq!(note(&[2]), None);
        assert_eq!(note(&[300; 16]), Some(300));
    }
}
