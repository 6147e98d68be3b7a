//! The gate for schemas with words that older releases cannot read
//! ([`Dictionary::has_new_words`]).
//!
//! Such a schema begins a cluster, or enters its log, only while every node is linked and has
//! said in its handshake that it reads them. A node that is away may come back as an older release.
//! From then on the transport admits no older node, so later changes need not wait for anyone.

use quorate_consensus::NodeId;
use quorate_schema::Dictionary;

use super::node::Node;
use super::{Replica, Stage};
use crate::capabilities::READS_NEW_WORDS;
use crate::error::ClusterError;

impl Replica {
    /// True if the cluster's schema has new words. Before a node is a member it knows only its own.
    pub fn has_new_words(&self) -> bool {
        self.node.lineage.dictionary.has_new_words() && matches!(self.stage, Stage::Member(_))
    }
}

impl Node {
    /// A listed node that keeps the cluster from changing to `wanted`: it is older, or away.
    pub(super) fn who_may_not_read(&self, wanted: &Dictionary) -> Option<NodeId> {
        if !wanted.has_new_words() || self.lineage.dictionary.has_new_words() {
            return None;
        }
        self.possibly_without(READS_NEW_WORDS)
    }

    /// A listed node that is linked, and does not read the words.
    pub(super) fn older_member(&self) -> Option<NodeId> {
        self.linked_without(READS_NEW_WORDS)
    }

    /// The error of a blank node whose schema cannot begin a cluster with the linked nodes.
    pub(super) fn unreadable_beginning(&self) -> Option<ClusterError> {
        let node = self.older_member().filter(|_| self.lineage.dictionary.has_new_words())?;
        Some(ClusterError::OlderMember { node })
    }
}
