//! The invariants of a member, and of its parts in relation to it. See the parent module's list.

use super::super::node::Node;
use super::super::sample::sample;
use super::Member;
use super::requests::REPEATED_MAX;

impl Member {
    /// Checks a member that goes on after a step. O(1) in a release build.
    pub(in super::super) fn assert_invariants(&self, node: &Node) {
        assert_eq!(self.core.identity(), node.identity(), "the core is another incarnation's");
        let (term, led, repeated) = (self.core.term(), self.last_led, self.repeated.len());
        assert!(led <= term, "led {led:?}, and is in {term:?}");
        assert!(repeated <= REPEATED_MAX, "{repeated} repeated requests are remembered");
        let (before, persisting) = (self.persisted_before, node.persisting);
        assert!(before <= persisting, "the core began after write {before}, of {persisting}");
        debug_assert!(self.end.is_none(), "a member goes on after {:?}", self.end);
        for (after, to, _) in sample(&self.held) {
            debug_assert!(
                *after > node.persisted,
                "a message to {to:?} waits for stored write {after}"
            );
            debug_assert!(
                *after <= persisting,
                "a message waits for write {after}, of {persisting}"
            );
        }
        for joiner in sample(self.joiners.keys()) {
            debug_assert!(node.is_linked(*joiner), "joiner {joiner:?} is not linked");
        }
        self.assert_log_invariants(node);
        self.reads.assert_invariants(self.is_leading());
        self.transfers.assert_invariants(node, self.applied_entry, self.is_leading());
        self.digests.assert_invariants(self.applied_entry);
        self.farewell.assert_invariants(node, &self.applied_config);
        self.everywhere.assert_invariants(node);
        self.losers.assert_invariants(node);
        self.operators.assert_invariants(node);
        self.renewal.assert_invariants();
        self.work.assert_invariants(node);
    }

    /// The applied state and the leader's tail agree with the core.
    fn assert_log_invariants(&self, node: &Node) {
        let (core, applied) = (&self.core, self.applied_entry);
        debug_assert!(applied <= core.commit(), "applied {applied:?} > commit {:?}", core.commit());
        debug_assert!(core.first() <= applied.next(), "entries after {applied:?} were compacted");
        debug_assert!(self.applied_term <= core.term(), "applied future {:?}", self.applied_term);
        self.kept.assert_invariants(core.first(), applied);
        debug_assert_eq!(self.leading.is_some(), self.is_leading(), "a tail as {:?}", core.role());
        if let Some(leading) = &self.leading {
            debug_assert_eq!(leading.term(), core.term(), "the tail belongs to another term");
            debug_assert_eq!(
                self.last_led,
                core.term(),
                "the term that this node leads is not noted"
            );
            leading.assert_invariants(node);
        }
    }
}
