//! A peer's records of voters whose place another incarnation of their node has taken.
//!
//! A node has one record, which the newest incarnation overwrites. So the voter's record is kept
//! apart first, and its disk is judged by that record if it returns. These records stand among the
//! others, under the node's id with high bits set. Earlier releases drop them, as they do the
//! record of any node that is not listed.

use quorate_consensus::{EntryIndex, Identity, Incarnation, NodeId, Term};

use super::{Context, Provenance, Rollback, Seen, run_after_catching_up};
use crate::logging::warn;

/// The bits of a node's two keys. It has two voters while one incarnation replaces another.
const SLOTS: [u32; 2] = [0b10 << 30, 0b11 << 30];

/// The node that a record with this key is about.
pub(super) fn node_of(key: NodeId) -> NodeId {
    NodeId(key.0 & !SLOTS[1])
}

fn keys_of(node: NodeId) -> [NodeId; 2] {
    SLOTS.map(|slot| NodeId(node.0 | slot))
}

/// A record that a node stores about itself, to show that it keeps displaced voters apart.
pub(super) fn mark_of(own: Identity) -> (NodeId, Seen) {
    (keys_of(own.node)[0], unmet(own.incarnation))
}

fn unmet(incarnation: Incarnation) -> Seen {
    Seen { incarnation, run: 0, tag: 0, held: EntryIndex(0), is_older: false }
}

impl Rollback {
    fn displaced_key(&self, who: Identity) -> Option<NodeId> {
        let is_own = |seen: &Seen| seen.incarnation == who.incarnation;
        keys_of(who.node).into_iter().find(|key| self.seen.get(key).is_some_and(is_own))
    }

    /// Keeps the records of these incarnations of one node apart. `term` is this node's.
    fn displace(&mut self, voters: &[Identity], term: Term) {
        for &voter in voters {
            if self.displaced_key(voter).is_some() {
                continue;
            }
            let keys = keys_of(voter.node);
            let is_needed = |key| voters.iter().any(|who| self.displaced_key(*who) == Some(key));
            let free = keys.into_iter().find(|key| !self.seen.contains_key(key));
            let Some(key) = free.or(keys.into_iter().rfind(|key| !is_needed(*key))) else { return };
            let known = self.seen.get(&voter.node).filter(|it| it.incarnation == voter.incarnation);
            let mut seen = known.copied().unwrap_or(unmet(voter.incarnation));
            // Its disk may hold a skip that no handshake has shown yet. Only a skip in a later term
            // proves that it has caught up since today.
            seen.run = seen.run.max(run_after_catching_up(0, term));
            self.seen.insert(key, seen);
            self.is_unstored = true;
        }
    }

    /// Removes the record that was kept apart for this peer, if there is one.
    fn take_displaced(&mut self, peer: Identity) -> Option<Seen> {
        let key = self.displaced_key(peer)?;
        self.is_unstored = true;
        self.seen.remove(&key)
    }

    /// Must be called before the record of `peer`'s node is overwritten with that of `peer`.
    pub(super) fn make_room_for(&mut self, context: &Context<'_>, peer: Identity) {
        self.take_displaced(peer);
        let is_other = |who: &Identity| who.node == peer.node && *who != peer;
        let (mut voters, term) = match context.core {
            Some(core) => {
                let config = core.config();
                let voters = config.identities().into_iter().filter(|who| config.rank_of(*who) > 0);
                (Vec::from_iter(voters), core.term())
            }
            // Without a configuration, the incarnation that it met last may be the voter.
            None if context.is_joining => {
                let last = self.seen.get(&peer.node);
                let last = last.map(|seen| Identity { incarnation: seen.incarnation, ..peer });
                (Vec::from_iter(last), Term(0))
            }
            None => return,
        };
        voters.retain(is_other);
        self.displace(&voters, term);
    }

    /// Doubts a voter that starts from its disk, if another incarnation of its node was met since.
    /// The voter's disk was away meanwhile. Its run shows whether it has caught up since then.
    pub(super) fn look_for_old_disk(
        &mut self,
        context: &Context<'_>,
        peer: Identity,
        says: &Provenance,
    ) {
        let Some(core) = context.core else { return };
        if says.run == 0 || core.config().rank_of(peer) == 0 {
            return;
        }
        let Some(seen) = self.take_displaced(peer) else { return };
        self.make_room_for(context, peer);
        self.seen.insert(peer.node, Seen { is_older: true, ..seen });
        if self.had_more(peer, says) {
            warn!(
                node = peer.node.0,
                "a node reconnected with a different data directory than it last used, and is \
                 suspected of data loss"
            );
        }
    }

    /// Takes over the records on this node's disk. In those of an earlier release, only the record
    /// of another incarnation shows that a voter was displaced.
    pub(super) fn adopt_stored_records(&mut self, context: &Context<'_>) {
        let (mark, _) = mark_of(context.settings.identity);
        if self.seen.remove(&mark).is_some() {
            return;
        }
        let own = context.settings.identity.node;
        for (node, seen) in self.seen.clone() {
            if node != own {
                self.make_room_for(context, Identity { node, incarnation: seen.incarnation });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_voters_of_a_node_are_kept_and_a_former_one_gives_way() {
        let [first, second, third] = [1, 2, 3].map(|incarnation| Identity::new(7, incarnation));
        let mut rollback = Rollback::default();
        rollback.displace(&[first, second], Term(1));
        assert!(
            rollback.displaced_key(first).is_some() && rollback.displaced_key(second).is_some()
        );
        rollback.displace(&[second, third], Term(1));
        assert!(rollback.seen.keys().all(|key| node_of(*key) == NodeId(7)));
        assert_eq!(rollback.take_displaced(first), None);
        for voter in [second, third] {
            let kept = rollback.take_displaced(voter).map(|seen| seen.incarnation);
            assert_eq!(kept, Some(voter.incarnation));
        }
    }
}
