//! Arrival: the moment when a node that was started has caught up with its cluster.
//!
//! A node that finds its state on disk looks like a member at once: it has its rank in its
//! configuration, and an entry of a term that may still be current. Both can be outdated. The other
//! nodes went on, and may have taken it out meanwhile. So the node has arrived only once it has
//! applied everything that was acknowledged before its process began; its configuration is then at
//! least as recent. Either of two things proves that:
//!
//! * The leader of its term asked this process for its vote. So the term began after the process
//!   did, and everything acknowledged earlier precedes the entry that opens the term. Once that
//!   entry is applied here, the node has arrived. After a restart of all nodes the election is
//!   enough: no further query needs an answer, so all nodes can be opened before any listens.
//! * A leader confirmed a read index, as it does for a fresh read (see `reads`), and the node has
//!   applied that far.
//!
//! A node that takes part in the beginning of its cluster, or of an epoch, has arrived with it.

use std::collections::BTreeMap;

use quorate_consensus::{Identity, Message, MessageBody, Term};

use super::super::node::Node;
use super::Member;
use crate::fresh::Freshness;

/// The token of the node's own fresh read. Clients' tokens count from 1.
pub(super) const OWN_READER: u64 = 0;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// The node has arrived. Never becomes false again.
    pub(super) is_over: bool,
    /// In which term a peer last asked this process for its vote.
    candidates: BTreeMap<Identity, Term>,
}

impl Arrival {
    /// `is_over`: the node has nothing to catch up with.
    pub(super) fn new(is_over: bool) -> Self {
        Self { is_over, candidates: BTreeMap::new() }
    }

    /// Notes a consensus message if it asks for a vote.
    pub(super) fn heard(&mut self, from: Identity, message: &Message) {
        if !self.is_over && matches!(message.body, MessageBody::Vote { .. }) {
            self.candidates.insert(from, message.term);
        }
    }
}

impl Member {
    /// Whether this node has held everything that was acknowledged before its process began.
    pub(in super::super) fn has_arrived(&self) -> bool {
        self.arrival.is_over
    }

    /// Checks whether the node has arrived, and asks the leader if no election proves it.
    pub(super) fn look_at_arrival(&mut self, node: &mut Node) {
        if self.arrival.is_over {
            return;
        }
        let Some(leader) = self.core.leader() else { return };
        let term = self.core.term();
        let is_new_term =
            leader == node.identity() || self.arrival.candidates.get(&leader) == Some(&term);
        if is_new_term {
            self.arrival.is_over = self.applied_term == term; // soon, if not yet
        } else if !self.reads.waits(OWN_READER) {
            self.fresh(node, OWN_READER, Freshness::Linearizable, u64::MAX);
        }
    }
}
