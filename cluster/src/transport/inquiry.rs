//! Inquiries: a hello to an absent node on a connection of its own, which ends with the answer and
//! so can never displace a link. They bring news that no link would.
//!
//! * Only the higher id dials, and only where its list says. So the lower id inquires, and hears if
//!   the cluster has a newer epoch, or has removed it.
//! * An address that an operator has set in the member list takes precedence over this node's own
//!   settings. After a move of the whole cluster only the settings are right, and changing the list
//!   needs a quorum. So while a node does not answer at its listed address, it is sought at that of
//!   the settings. A served node takes its list from its data directory, so it passes those of its
//!   settings separately.

use std::task::Poll;

use mio::Token;
use quorate_consensus::{NodeId, Ticks};
use tracing::{debug, warn};

use super::connection::{Ended, Received};
use super::link::{Link, Place};
use super::lookup::{Lookup, RESOLVE_POLL_MS};
use super::state::{Route, State};
use super::{LinkEvent, NEVER, Transport};
use crate::address::Address;
use crate::error::RejectReason;
use crate::replica::Channel;

/// The pause between two inquiries at one address, ms.
const EVERY_MS: Ticks = 1_000;

/// How long a node asks back before it follows a caller into a newer epoch, ms.
const ASK_BACK_MS: Ticks = 500;

/// The inquiries after one node.
#[derive(Debug)]
pub(super) struct Inquiries {
    /// At its listed address, and at that of the settings.
    both: [Inquiry; 2],
    /// When the node first called from a newer epoch.
    called_at: Option<Ticks>,
}

#[derive(Debug, Default)]
struct Inquiry {
    due_at: Ticks,
    lookup: Lookup,
    /// The connection of the last one, which may have ended.
    token: Option<Token>,
}

impl Inquiries {
    /// The first inquiry of the lower id leaves at once, so that its answer is there before the
    /// nodes of an old epoch have elected a leader.
    pub(super) fn new(dials: bool, now: Ticks) -> Self {
        let due_at = if dials { now + EVERY_MS } else { now };
        Self { both: [(); 2].map(|()| Inquiry { due_at, ..Inquiry::default() }), called_at: None }
    }

    /// A link that merely broke is back before an inquiry could tell anything.
    pub(super) fn put_off(&mut self, now: Ticks) {
        self.called_at = None;
        for inquiry in &mut self.both {
            inquiry.due_at = now + EVERY_MS;
        }
    }
}

impl Link {
    /// Whether the node itself has refused this one, so that its address is right.
    fn is_refused_by_its_node(&self) -> bool {
        use RejectReason::{NoSecret, NoTls, OtherCluster, SelfConnection, WrongNode};
        self.dial_refusal.is_some_and(|it| {
            !matches!(
                it,
                NoSecret | NoTls | OtherCluster { .. } | SelfConnection | WrongNode { .. }
            )
        })
    }
}

impl Transport {
    /// The address of this node's settings for `node`, if the member list has another.
    pub(crate) fn other_address(&self, node: NodeId) -> Option<&Address> {
        let Place::At(listed) = &self.links.get(node.0 as usize)?.place else { return None };
        let given = self.settings.addresses.get(node.0 as usize).and_then(Option::as_ref);
        let others = self.settings.other_addresses.iter();
        let mut others = others.filter(|(id, other)| *id == node && !self.is_taken(other));
        let other = others.next().map(|(_, other)| other);
        given.into_iter().chain(other).find(|address| *address != listed)
    }

    /// Whether this node or a connected one is at this address, as when the settings only have
    /// the nodes in another order.
    fn is_taken(&self, address: &Address) -> bool {
        let own = self.settings.card.identity.node;
        (0..).map(NodeId).zip(&self.links).any(|(node, link)| {
            let is_there = node == own || link.up && !link.has_moved;
            is_there && matches!(&link.place, Place::At(place) if place == address)
        })
    }

    /// Where inquiries after `node` go now, in the order of [`Inquiries`].
    fn addresses_to_ask(&self, node: NodeId) -> [Option<&Address>; 2] {
        let link = &self.links[node.0 as usize];
        let card = &self.settings.card;
        // A node without a cluster has nothing to learn.
        let is_wanted = !link.up && node != card.identity.node && card.cluster_id != 0;
        let (Place::At(listed), true) = (&link.place, is_wanted) else { return [None; 2] };
        let other = self.other_address(node).filter(|_| !link.is_refused_by_its_node());
        [(!link.dials).then_some(listed), other]
    }

    /// When [`Transport::inquire`] is due next.
    pub(super) fn next_inquiry(&self) -> Ticks {
        let mut next = NEVER;
        for (node, link) in (0..).map(NodeId).zip(&self.links).filter(|(_, link)| !link.up) {
            for (address, inquiry) in self.addresses_to_ask(node).iter().zip(&link.inquiries.both) {
                next = if address.is_some() { next.min(inquiry.due_at) } else { next };
            }
        }
        next
    }

    /// Whether to follow a caller into its newer epoch yet. It has sent its hello before it saw
    /// this node's certificate. Only its answer to a call shows whether that is revoked.
    pub(super) fn has_asked_back(&mut self, node: NodeId) -> bool {
        let link = self.links.get_mut(node.0 as usize).filter(|_| self.settings.tls.is_some());
        let Some(link) = link else { return true };
        let Some(called_at) = link.inquiries.called_at else {
            link.inquiries.called_at = Some(self.now);
            link.inquiries.both.iter_mut().for_each(|inquiry| inquiry.due_at = self.now);
            link.dial_at = link.dial_at.min(self.now);
            return false;
        };
        self.now >= called_at + ASK_BACK_MS
    }

    /// Begins the inquiries after `node` that are due.
    pub(super) fn inquire(&mut self, node: NodeId) {
        for at in 0..2 {
            let is_due = self.now >= self.links[node.0 as usize].inquiries.both[at].due_at;
            if let Some(address) = self.addresses_to_ask(node)[at].filter(|_| is_due).cloned() {
                self.inquire_at(node, at, &address);
            }
        }
    }

    fn inquire_at(&mut self, node: NodeId, at: usize, address: &Address) {
        let link = &mut self.links[node.0 as usize];
        let inquiry = &mut link.inquiries.both[at];
        inquiry.due_at = self.now + EVERY_MS;
        if inquiry.token.is_some_and(|token| self.connections.contains_key(&token)) {
            return;
        }
        let target = match inquiry.lookup.poll(address, link.resolve) {
            Poll::Ready(Ok(target)) => target,
            Poll::Ready(Err(_)) => return,
            Poll::Pending => return inquiry.due_at = self.now + RESOLVE_POLL_MS,
        };
        let route = Route { node, channel: Channel::Control, is_inquiry: true };
        match self.dial_one(route, &target) {
            Ok(token) => {
                self.links[node.0 as usize].inquiries.both[at].token = Some(token);
                self.writable(token); // a unix socket is connected already
            }
            Err(ended) => debug!(node = node.0, %ended, "an inquiry failed"),
        }
    }

    /// Ends an inquiry with its answer.
    pub(super) fn inquiry_answered(&mut self, token: Token, node: NodeId, answer: &Received) {
        let is_trusted = self.distrust(&self.connections[&token]).is_none();
        self.close(token);
        match answer {
            _ if !is_trusted || self.is_up(node) => {}
            Received::Welcome(_, welcome) if welcome.card.identity.node == node => {
                if self.links[node.0 as usize].has_moved {
                    self.dial_other_address(node);
                } else {
                    self.events.push_back(LinkEvent::Moved(welcome.card.identity));
                }
            }
            &Received::Reject(_, reason) => self.inquiry_refused(node, reason),
            _ => {}
        }
    }

    fn inquiry_refused(&mut self, node: NodeId, reason: RejectReason) {
        let link = &mut self.links[node.0 as usize];
        match reason {
            RejectReason::OtherEpoch { epoch } | RejectReason::ForkedEpoch { epoch } => {
                self.note_epoch(node, epoch);
            }
            RejectReason::Removed => {
                warn!(node = node.0, %reason, "refused by the other node");
                self.events.push_back(LinkEvent::Refused { node, reason, by_us: false });
            }
            RejectReason::Starting if !link.dials => link.refusal = Some(reason),
            _ => link.forget_start(),
        }
    }

    /// Closes an inquiry that got no answer. False if the connection is none.
    pub(super) fn end_inquiry(&mut self, token: Token, ended: &Ended) -> bool {
        let state = self.connections.get(&token).map(|connection| &connection.state);
        let Some(node) = state.and_then(State::inquired) else { return false };
        debug!(node = node.0, %ended, "an inquiry failed");
        self.links[node.0 as usize].forget_start();
        self.close(token);
        true
    }

    /// Dials `node` at the address of the settings, unless it has connected meanwhile.
    pub(crate) fn dial_other_address(&mut self, node: NodeId) {
        let Some(address) = self.other_address(node).cloned() else { return };
        let link = &self.links[node.0 as usize];
        if !link.dials || link.peer.is_some() {
            return;
        }
        if !link.is_idle() {
            self.break_link(node, &Ended::Moved);
        }
        warn!(
            node = node.0, %address,
            "a node does not answer at its address in the member list, but at that of this node's \
             settings. Correct the list with `quorate member address`"
        );
        let link = &mut self.links[node.0 as usize];
        link.has_moved = true;
        link.dial_anew(Some(address), self.now);
    }
}
