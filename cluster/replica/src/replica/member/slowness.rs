//! Tells the peers how slow this node is (`slowness`), and hands the lead to a much faster node.
//!
//! If slowness came with the lead, each new leader would hand over in turn. So a leader that has
//! handed over asks all nodes to wait for a minute.

use quorate_consensus::{EntryIndex, Identity, Input as CoreInput, Ticks};
use quorate_planted::plant;

use super::super::message::{PeerMessage, SlownessReport};
use super::super::node::{Ending, Node};
use super::super::stalls::is_disk_hung;
use super::Member;
use crate::logging::warn;
use crate::slow::{SLOW_MS, Slow, SlowCause};

/// How often a member reports to its peers, ms.
pub(super) const REPORT_MS: Ticks = 500;

/// The least time between two handovers for slowness, ms.
const QUIET_MS: Ticks = 60_000;

/// How long a slow leader tries to hand over while its successor gets no further entries, ms. Each
/// round trip may cost it a pause, so the usual time for a transfer can be too short.
const TRY_MS: Ticks = 1_500;

/// A successor must be this many times as fast.
const FASTER: u32 = 4;

/// Slowness is a problem for this long after the last commit, ms.
const BUSY_MS: Ticks = 5_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    reported_at: Ticks,
    /// The end of the quiet time that this node has begun, and of the latest that any node has.
    own_quiet_until: Ticks,
    quiet_until: Ticks,
    successor: Option<Successor>,
    applied: EntryIndex,
    /// Until when the cluster, and this node's own clients, count as committing.
    busy_until: Ticks,
    asks_until: Ticks,
}

/// The node that this one is handing over to.
#[derive(Clone, Copy, Debug)]
struct Successor {
    to: Identity,
    matched: EntryIndex,
    give_up_at: Ticks,
}

impl SlownessReport {
    fn delay_ms(self) -> u32 {
        self.sync_ms.saturating_add(self.pause_ms)
    }
}

impl Member {
    pub(super) fn look_at_slowness(&mut self, node: &mut Node) {
        node.slowness.look(node.now);
        let pacing = &mut self.pacing;
        if std::mem::replace(&mut pacing.applied, self.applied_entry) != self.applied_entry {
            pacing.busy_until = node.now + BUSY_MS;
        }
        if !node.pending.is_empty() {
            pacing.asks_until = node.now + BUSY_MS;
        }
        if let Some(successor) = self.faster_successor(node) {
            self.hand_over_for_slowness(node, successor);
        } else if node.now >= self.pacing.reported_at + REPORT_MS {
            self.report_slowness(node);
        }
        self.pursue_handover(node);
    }

    /// The log does not grow meanwhile, so the successor's progress has an end.
    fn pursue_handover(&mut self, node: &mut Node) {
        let Some(mut successor) = self.pacing.successor.take() else { return };
        // Only a leader knows the progress of others.
        let Some(progress) = self.core.progress(successor.to) else { return };
        if progress.matched > successor.matched {
            successor.matched = progress.matched;
            successor.give_up_at = node.now + TRY_MS;
        }
        if node.now < successor.give_up_at {
            self.pacing.successor = Some(successor);
            self.drive(node, CoreInput::TransferLeadership { to: successor.to });
        }
    }

    pub(super) fn hear_slowness(&mut self, node: &mut Node, from: Identity, told: SlownessReport) {
        let until = node.now + Ticks::from(told.quiet_ms).min(QUIET_MS);
        self.pacing.quiet_until = self.pacing.quiet_until.max(until);
        if let Some(link) = node.links.get_mut(&from.node) {
            link.slowness = Some((told, node.now));
        }
    }

    /// A slow disk delays commits if no quorum is without one. Pauses also delay all that passes
    /// through this process.
    pub(in super::super) fn slowness(&self, node: &Node) -> Vec<Slow> {
        let own = node.identity();
        let is_fast = |who: Identity| {
            let report = node.slowness_of(who.node).map(|(report, _)| report);
            who != own && node.is_linked(who) && report.is_none_or(|it| it.delay_ms() < SLOW_MS)
        };
        let config = self.core.config();
        let is_needed = config.rank_of(own) > 0 && !config.is_quorum(is_fast);
        let is_on_path =
            self.is_leading() || self.has_recent_requests(node.now) || self.holds_lease(node);
        let is_busy = node.now < self.pacing.busy_until;
        let disk = Slow::of(SlowCause::Disk, node.slowness.sync_ms(), is_busy && is_needed);
        let delays = is_busy && (is_needed || is_on_path);
        let pauses = Slow::of(SlowCause::Pauses, node.slowness.pause_ms(), delays);
        disk.into_iter().chain(pauses).collect()
    }

    pub(in super::super) fn has_recent_requests(&self, now: Ticks) -> bool {
        now < self.pacing.asks_until
    }

    fn report_slowness(&mut self, node: &mut Node) {
        self.pacing.reported_at = node.now;
        let Some((sync_ms, pause_ms)) = node.slowness.worst_ms() else { return };
        node.broadcast(&PeerMessage::Slowness(SlownessReport {
            sync_ms,
            pause_ms,
            is_disk_hung: is_disk_hung(&self.core),
            quiet_ms: self.pacing.own_quiet_until.saturating_sub(node.now) as u32,
        }));
    }

    /// The fastest voter that could lead at once, if this node leads and is much slower.
    fn faster_successor(&self, node: &Node) -> Option<Identity> {
        let own_ms = node.slowness.delay_ms();
        plant!(node.settings, SlowLeaderStays, return None);
        let is_quiet = node.now < self.pacing.quiet_until;
        plant!(node.settings, HandoverNotPaced, is_quiet = false);
        let is_settled = node.ending == Ending::No && !self.core.pending_config();
        let must_stay = is_quiet || !is_settled || self.is_slow_bridge(node);
        if own_ms < SLOW_MS || !self.is_leading() || must_stay {
            return None;
        }
        let most_ms = own_ms / FASTER;
        plant!(node.settings, HandoverToEqual, most_ms = u32::MAX);
        let able = node.links.values().filter_map(|link| {
            let peer = link.identity;
            let delay_ms = link.slowness?.0.delay_ms();
            // Commits wait while it gets the rest of the log. Under load no node ever has it all,
            // but what is not committed yet holds them up anyway.
            let keeps_up = self.core.progress(peer)?.matched >= self.core.commit();
            let may_lead = self.why_cannot_lead(node, peer.node).is_none();
            (delay_ms <= most_ms && keeps_up && may_lead).then_some((delay_ms, peer))
        });
        able.min().map(|(_, peer)| peer)
    }

    fn hand_over_for_slowness(&mut self, node: &mut Node, to: Identity) {
        warn!(
            node = node.identity().node.0,
            successor = to.node.0,
            fsync_ms = node.slowness.sync_ms(),
            pause_ms = node.slowness.pause_ms(),
            "this node is slow, and hands the lead to a faster one. Check its disk and CPU"
        );
        self.pacing.own_quiet_until = node.now + QUIET_MS;
        self.pacing.quiet_until = node.now + QUIET_MS;
        self.pacing.successor =
            Some(Successor { to, matched: EntryIndex(0), give_up_at: node.now + TRY_MS });
        self.report_slowness(node);
    }
}
