//! The holder's side: it renews its lease while it has current readers, and releases it afterwards.

use quorate_consensus::Ticks;
use quorate_engine::Index;
use quorate_planted::plant;

use super::super::api::NEVER;
use super::super::holders::LEASE_MS;
use super::super::message::LeaseMessage;
use super::super::node::{Ending, Node};
use super::super::view::View;
use super::{Effect, Leases};

/// The token of the read that renews the lease. Clients' tokens count from 1.
pub(crate) const LEASE_READER: u64 = u64::MAX;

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

impl Leases {
    /// The grant under which this process may read.
    pub(super) fn own_grant(&self, node: &Node) -> Option<Index> {
        let grant = self.holders.grant_of(node.holder());
        grant.filter(|grant| !self.released.contains(grant))
    }

    /// Asks for a lease or renews it, if that is due. Releases one that is not wanted.
    pub(crate) fn keep(&mut self, view: &View<'_>, is_renewing: bool) -> Vec<Effect> {
        if !wants_lease(view) {
            return self.release(view.node);
        }
        let (now, holding) = (view.node.now, &mut self.holding);
        // The read has no time limit. So a node that cannot apply its log stops renewing.
        if now < holding.renew_at || is_renewing {
            return Vec::new();
        }
        holding.asked_at = now;
        holding.renewed = None;
        holding.renew_at = now + RENEW_MS;
        self.answers.report_again();
        vec![Effect::Renew]
    }

    /// The leader has answered the renewal, and renewed this grant, if any.
    pub(crate) fn renewal_answered(
        &mut self,
        _view: &View<'_>,
        grant: Option<Index>,
    ) -> Vec<Effect> {
        let mut out = Vec::new();
        // The leader has missed the release. It would renew that grant for ever, and all commits
        // would wait for reports that never come.
        if let Some(grant) = grant.filter(|grant| self.released.contains(grant)) {
            out.push(Effect::Broadcast(LeaseMessage::Released { grant }));
        }
        self.holding.renewed = grant;
        plant!(_view.node.settings, LeaseFromAnswer, self.holding.asked_at = _view.node.now);
        plant!(_view.node.settings, LeaseBeforeApplied, out.extend(self.renewal_applied(_view)));
        out
    }

    /// This node has applied the read index of its renewal.
    pub(crate) fn renewal_applied(&mut self, view: &View<'_>) -> Option<Effect> {
        let renewed = self.holding.renewed.take()?;
        if Some(renewed) != self.own_grant(view.node) || !wants_lease(view) {
            return None;
        }
        self.holding.is_shown = true;
        Some(Effect::Show { until: self.holding.asked_at + LEASE_MS })
    }

    /// Takes the lease from the readers, and then tells all nodes that they need not wait for it.
    pub(crate) fn release(&mut self, node: &Node) -> Vec<Effect> {
        let mut out = Vec::new();
        plant!(node.settings, ReleasedLeaseUsed, self.holding.is_shown = false);
        if std::mem::take(&mut self.holding.is_shown) {
            out.push(Effect::Show { until: 0 });
        }
        if let Some(grant) = self.own_grant(node) {
            self.released.insert(grant);
            out.push(Effect::Broadcast(LeaseMessage::Released { grant }));
        }
        out
    }

    pub(super) fn renewal_deadline(&self, view: &View<'_>, is_renewing: bool) -> Ticks {
        let node = view.node;
        if !wants_lease(view) {
            return if self.own_grant(node).is_some() { node.now + 1 } else { NEVER };
        }
        let renewal = if is_renewing { NEVER } else { self.holding.renew_at };
        renewal.min(node.lease_wanted_until).max(node.now + 1)
    }
}

fn wants_lease(view: &View<'_>) -> bool {
    let node = view.node;
    node.now < node.lease_wanted_until && node.ending == Ending::No && !view.is_disputed
}
