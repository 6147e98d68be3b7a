//! Passes on what the replica concludes from its peers' releases: to committing threads, whether
//! write sets may have patches, emptyings and early autoids, and to the transport, which nodes are
//! too old. The rules themselves are in `replica::peers`.

use std::sync::atomic::Ordering;

use super::Runtime;

impl Runtime {
    /// Runs before anything is sent: see `replica::schema_features`.
    pub(super) fn keep_older_nodes_out(&mut self) {
        if let Some(transport) = &mut self.transport {
            transport.need_capability(self.replica.needed_capability());
        }
    }

    /// Called when the node list changes, or a link goes up or down.
    pub(super) fn decide_on_patches(&mut self) {
        self.shared.all_read_patches.store(self.replica.may_send_patches(), Ordering::Relaxed);
        self.shared.all_read_emptyings.store(self.replica.may_send_emptyings(), Ordering::Relaxed);
        self.shared.has_older_node.store(!self.replica.may_send_autoids(), Ordering::Relaxed);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quorate_consensus::NodeId;
    use quorate_engine::{CommitPath, dictionary_digest};

    use super::super::pair::Pair;
    use super::*;
    use crate::replica::{ChangeRequest, Input};
    use crate::wire::{READS_AUTOIDS, READS_EMPTYINGS, READS_PATCHES, READS_SCHEMA_FEATURES};

    /// Repeats the handshake of node 1 with these capabilities.
    fn announce(runtime: &mut Runtime, reads: u64) {
        let members = runtime.replica.core().unwrap().config().identities();
        let peer = members.into_iter().find(|it| it.node == NodeId(1)).unwrap();
        let input = Input::PeerUp { peer, provenance: None, reads: Some(reads) };
        runtime.replica.step(runtime.now(), input, &mut runtime.outputs);
        runtime.decide_on_patches();
    }

    #[test]
    fn patches_are_sent_only_while_all_nodes_are_connected_and_read_them() {
        let Pair { own: _own, mut runtime, other, _folder } = Pair::start();
        assert!(runtime.shared.may_send_patches());

        for (reads, may) in [(!READS_PATCHES, false), (READS_PATCHES, true)] {
            announce(&mut runtime, reads);
            assert_eq!(runtime.shared.may_send_patches(), may);
        }

        drop(other);
        while !runtime.connected.is_empty() {
            runtime.iterate(runtime.now() + 10).unwrap();
        }
        assert!(!runtime.shared.may_send_patches(), "it may come back as an older release");
    }

    #[test]
    fn a_change_with_newer_schema_features_is_refused_beside_an_older_node() {
        let Pair { own, mut runtime, other: _other, _folder } = Pair::start();
        announce(&mut runtime, !READS_SCHEMA_FEATURES);
        let from = own.dictionary();
        let to = from.edit().set_keep("A", Some(("x", 5))).finish().unwrap();
        let request = ChangeRequest::new(dictionary_digest(from), to, None);
        let progress = format!("{:?}", runtime.replica.change(runtime.now(), &request, true));
        assert!(progress.contains("node 1 is unreachable or runs an older release"), "{progress}");

        runtime.transport().pretend_reads(NodeId(1), !READS_SCHEMA_FEATURES);
        runtime.transport().need_capability(Some(READS_SCHEMA_FEATURES));
        assert!(!runtime.transport().is_up(NodeId(1)));
    }

    #[test]
    fn a_class_is_emptied_at_once_unless_a_node_was_last_seen_as_older() {
        for (reads, may) in [(!READS_EMPTYINGS, false), (READS_EMPTYINGS, true)] {
            let Pair { own: _own, mut runtime, other, _folder } = Pair::start();
            announce(&mut runtime, reads);
            assert_eq!(runtime.shared.may_send_emptyings(), may);
            drop(other);
            while !runtime.connected.is_empty() {
                runtime.iterate(runtime.now() + 10).unwrap();
            }
            assert_eq!(runtime.shared.may_send_emptyings(), may);
        }
    }

    #[test]
    fn early_autoids_are_refused_only_while_a_node_is_known_to_be_older() {
        for (reads, may) in [(!READS_AUTOIDS, false), (READS_AUTOIDS, true)] {
            let Pair { own: _own, mut runtime, other, _folder } = Pair::start();
            assert!(runtime.shared.may_send_autoids());
            announce(&mut runtime, reads);
            assert_eq!(runtime.shared.may_send_autoids(), may);

            drop(other);
            while !runtime.connected.is_empty() {
                runtime.iterate(runtime.now() + 10).unwrap();
            }
            assert_eq!(runtime.shared.may_send_autoids(), may, "an absent node counts as it was");
        }
    }
}
