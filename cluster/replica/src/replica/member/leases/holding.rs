//! The holder's side: it renews its lease while it has current readers, and releases it afterwards.

use quorate_consensus::Ticks;
use quorate_engine::Index;
use quorate_planted::plant;

use super::super::super::api::{NEVER, Output};
use super::super::super::holders::LEASE_MS;
use super::super::super::message::{LeaseMessage, PeerMessage};
use super::super::super::node::{Ending, Node};
use super::super::Member;
use crate::fresh::Freshness;

/// The token of the read that renews the lease. Clients' tokens count from 1.
pub(in super::super) const LEASE_READER: u64 = u64::MAX;

/// The time between two renewals, ms. The rest of a lease is the margin for a late one.
const RENEW_MS: Ticks = LEASE_MS / 4;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Holding {
    /// When the newest renewal began.
    asked_at: Ticks,
    /// The grant that the leader has renewed in its answer to that.
    renewed: Option<Index>,
    renew_at: Ticks,
    /// Readers were told of a lease, and not yet of its end.
    is_shown: bool,
}

impl Holding {
    pub(super) fn renew_soon(&mut self) {
        self.renew_at = 0;
    }
}

impl Member {
    /// The grant under which this process may read.
    pub(super) fn own_grant(&self, node: &Node) -> Option<Index> {
        let grant = self.leases.holders.grant_of(node.holder());
        grant.filter(|grant| !self.leases.released.contains(grant))
    }

    fn wants_lease(&self, node: &Node) -> bool {
        node.now < node.lease_wanted_until
            && node.ending == Ending::No
            && !self.digests.is_disputed()
    }

    /// Asks for a lease or renews it, if that is due. Releases one that is not wanted.
    pub(super) fn keep_lease(&mut self, node: &mut Node) {
        if !self.wants_lease(node) {
            return self.release_lease(node);
        }
        // The read has no time limit. So a node that cannot apply its log stops renewing.
        if node.now >= self.leases.holding.renew_at && !self.reads.waits(LEASE_READER) {
            let holding = &mut self.leases.holding;
            holding.asked_at = node.now;
            holding.renewed = None;
            holding.renew_at = node.now + RENEW_MS;
            self.leases.answers.report_again();
            self.fresh(node, LEASE_READER, Freshness::Linearizable, u64::MAX);
        }
    }

    /// The leader has answered the renewal, and renewed this grant, if any.
    pub(in super::super) fn renewal_answered(&mut self, node: &mut Node, grant: Option<Index>) {
        // The leader has missed the release. It would renew that grant for ever, and all commits
        // would wait for reports that never come.
        if let Some(grant) = grant.filter(|grant| self.leases.released.contains(grant)) {
            node.broadcast(&PeerMessage::Lease(LeaseMessage::Released { grant }));
        }
        self.leases.holding.renewed = grant;
        plant!(node.settings, LeaseFromAnswer, self.leases.holding.asked_at = node.now);
        plant!(node.settings, LeaseBeforeApplied, self.renewal_applied(node));
    }

    /// This node has applied the read index of its renewal.
    pub(in super::super) fn renewal_applied(&mut self, node: &mut Node) {
        let renewed = self.leases.holding.renewed.take();
        if renewed.is_some() && renewed == self.own_grant(node) && self.wants_lease(node) {
            self.leases.holding.is_shown = true;
            node.output(Output::Lease { until: self.leases.holding.asked_at + LEASE_MS });
        }
    }

    /// Takes the lease from the readers, and then tells all nodes that they need not wait for it.
    pub(in super::super::super) fn release_lease(&mut self, node: &mut Node) {
        plant!(node.settings, ReleasedLeaseUsed, self.leases.holding.is_shown = false);
        if std::mem::take(&mut self.leases.holding.is_shown) {
            node.output(Output::Lease { until: 0 });
        }
        if let Some(grant) = self.own_grant(node) {
            self.leases.released.insert(grant);
            node.broadcast(&PeerMessage::Lease(LeaseMessage::Released { grant }));
        }
    }

    pub(super) fn renewal_deadline(&self, node: &Node) -> Ticks {
        if !self.wants_lease(node) {
            return if self.own_grant(node).is_some() { node.now + 1 } else { NEVER };
        }
        let is_renewing = self.reads.waits(LEASE_READER);
        let renewal = if is_renewing { NEVER } else { self.leases.holding.renew_at };
        renewal.min(node.lease_wanted_until).max(node.now + 1)
    }
}
