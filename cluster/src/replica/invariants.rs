//! The invariants of a replica as a whole, checked after every step.
//!
//! Each part checks its own in `assert_invariants`, beside its fields. No message of a peer may
//! break one. `assert!` is for O(1) conditions on purely local state; all others are
//! `debug_assert!`, since a wrong assertion would stop a node.

use super::api::Output;
use super::message::PeerMessage;
use super::node::Ending;
use super::sample::sample;
use super::{Replica, Stage};
use crate::epoch::Epoch;

impl Replica {
    /// `was_member`: the node was a member when the step began.
    pub(super) fn assert_invariants(&self, was_member: bool) {
        let node = &self.node;
        node.assert_invariants();
        match &self.stage {
            Stage::Member(member) => return member.assert_invariants(node),
            Stage::Blank(blank) => {
                blank.assert_invariants(node);
                debug_assert!(!was_member, "a member became blank");
                debug_assert_eq!(node.epoch, Epoch::default(), "a blank node has an epoch");
            }
            Stage::Joining(joining) => joining.assert_invariants(node),
            Stage::Ended => {}
        }
        debug_assert!(node.pending.is_empty(), "only a member has requests: {:?}", node.pending);
        if matches!(self.stage, Stage::Ended) {
            return;
        }
        debug_assert_eq!(node.ending, Ending::No, "a node without state ends at once");
        debug_assert!(!node.witness.is_in_question(), "a node without state is in question");
        for output in sample(node.outbox()) {
            let is_core = matches!(output, Output::Send { message: PeerMessage::Core(_), .. });
            debug_assert!(was_member || !is_core, "a node without state sent {output:?}");
        }
    }
}
