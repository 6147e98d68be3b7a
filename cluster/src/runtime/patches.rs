//! Which newer forms this node's write sets may take: patches, which carry the changed bytes of a
//! large record in place of its image, and early autoids.
//!
//! The first release cannot read patches, and every node applies every write set. So this node
//! writes them only while each other node of the list is connected and has said in its handshake
//! that it reads them. A node that is away may come back as an older release, so it counts as one.
//!
//! Early autoids have no older form to fall back on, and must work while a node is away. So they
//! are refused only while a node of the list lacked the capability in its last handshake.
//!
//! An older node can still meet a newer form that was written before it came. It then stops with
//! `CorruptWindow` before it applies anything of that write set. Without its old folder it gets
//! the state as an image, which holds whole records.

use std::sync::atomic::Ordering;

use super::Runtime;
use crate::wire::{READS_AUTOIDS, READS_PATCHES};

impl Runtime {
    /// Runs before anything is sent: see `replica::words`.
    pub(super) fn keep_older_nodes_out(&mut self) {
        if let Some(transport) = &mut self.transport {
            transport.need_words(self.replica.has_new_words());
        }
    }

    /// Called when the node list changes, or a link goes up or down.
    pub(super) fn decide_on_patches(&mut self) {
        let Some(transport) = &self.transport else { return };
        let mut others = self.nodes.iter().flatten().filter(|info| info.node_id != self.own);
        let all_read = others.all(|info| transport.reads(info.node_id) & READS_PATCHES != 0);
        self.shared.all_read_patches.store(all_read, Ordering::Relaxed);
        for node in &self.connected {
            match transport.reads(*node) {
                0 => {} // its link has just ended
                reads if reads & READS_AUTOIDS == 0 => drop(self.older_nodes.insert(*node)),
                _ => drop(self.older_nodes.remove(node)),
            }
        }
        let mut listed = self.nodes.iter().flatten();
        let has_older = listed.any(|info| self.older_nodes.contains(&info.node_id));
        self.shared.has_older_node.store(has_older, Ordering::Relaxed);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quorate_consensus::NodeId;
    use quorate_engine::{CommitPath, dictionary_digest};

    use super::super::pair::Pair;
    use super::*;
    use crate::replica::ChangeRequest;
    use crate::wire::READS_NEW_WORDS;

    #[test]
    fn patches_are_sent_only_while_all_nodes_are_connected_and_read_them() {
        let Pair { own: _own, mut runtime, other, _folder } = Pair::start();
        assert!(runtime.shared.may_send_patches());

        for (reads, may) in [(!READS_PATCHES, false), (READS_PATCHES, true)] {
            runtime.transport().pretend_reads(NodeId(1), reads);
            runtime.decide_on_patches();
            assert_eq!(runtime.shared.may_send_patches(), may);
        }

        drop(other);
        while !runtime.connected.is_empty() {
            runtime.turn(runtime.now() + 10).unwrap();
        }
        assert!(!runtime.shared.may_send_patches(), "it may come back as an older release");
    }

    #[test]
    fn a_change_with_new_words_is_refused_beside_an_older_node() {
        let Pair { own, mut runtime, other: _other, _folder } = Pair::start();
        runtime.replica.note_words(NodeId(1), false);
        let from = own.dictionary();
        let to = from.edit().set_keep("A", Some(("x", 5))).finish().unwrap();
        let request = ChangeRequest::new(dictionary_digest(from), to, None);
        let progress = format!("{:?}", runtime.replica.change(runtime.now(), &request, true));
        assert!(progress.contains("node 1 is unreachable or runs an older release"), "{progress}");

        runtime.transport().pretend_reads(NodeId(1), !READS_NEW_WORDS);
        runtime.transport().need_words(true);
        assert!(!runtime.transport().is_up(NodeId(1)));
    }

    #[test]
    fn early_autoids_are_refused_only_while_a_node_is_known_to_be_older() {
        for (reads, may) in [(!READS_AUTOIDS, false), (READS_AUTOIDS, true)] {
            let Pair { own: _own, mut runtime, other, _folder } = Pair::start();
            assert!(runtime.shared.may_send_autoids());
            runtime.transport().pretend_reads(NodeId(1), reads);
            runtime.decide_on_patches();
            assert_eq!(runtime.shared.may_send_autoids(), may);

            drop(other);
            while !runtime.connected.is_empty() {
                runtime.turn(runtime.now() + 10).unwrap();
            }
            assert_eq!(runtime.shared.may_send_autoids(), may, "an absent node counts as it was");
        }
    }
}
