//! Forming: how configured nodes without state become a cluster, in two steps.
//!
//! The node with the lowest id proposes a genesis (cluster id, identities, ranks) once it is linked
//! to every configured node and all are blank. Each node promises to accept it. A node holds one
//! promise at a time, and drops it when the proposer's link breaks. With all promises in hand the
//! proposer *is* a member, and announces that. A node that finds its own identity in a member's
//! genesis starts too. That is safe however late it happens: the identity is in the configuration,
//! and it cannot have forgotten anything, because it never had state. A cluster cannot form
//! with fewer nodes, nor with a node that lost the state on its disk.
//!
//! Nodes may be killed at any step. A node with a disk stores its identity before it promises, and
//! the proposer stores the beginning before it announces it. So after a restart either all nodes
//! are blank and form anew, or the genesis names them and they start. A node without a disk has a
//! new identity then, finds members, and joins them.
//!
//! If the nodes are not all alike, as when some hold a backup, one of them begins the cluster alone
//! and the others join it: see `founder`.
//!
//! Forming has no start message. Any member's `Standing` names the beginning, and can be repeated,
//! as a lossy network requires.

use std::collections::BTreeSet;

use quorate_consensus::{EntryIndex, Identity, Member as ConfigMember, NodeId, Ticks};

use super::api::Output;
use super::founder::Founding;
use super::message::{Claim, DeclineReason, Genesis, PeerMessage, Standing};
use super::node::Node;
use super::sample::sample;
use super::stored::Persist;
use crate::epoch::Epoch;
use crate::error::{ClusterError, RejectReason};

/// The promise and the proposal of a node without state.
#[derive(Debug, Default)]
pub(super) struct Blank {
    /// The proposer and the genesis that this node promised. One at a time.
    promise: Option<(Identity, Genesis)>,
    /// The genesis that this node proposes, and the nodes that promised it.
    proposal: Option<(Genesis, BTreeSet<NodeId>)>,
    /// How many proposals this node has made; keeps their cluster ids distinct.
    proposals: u32,
    /// When the node last repeated its messages, which can be lost.
    said_at: Ticks,
}

/// How often a node without state repeats its messages, ms.
const REPEAT_MS: Ticks = 100;

/// The next stage of a blank node.
#[derive(Debug)]
pub(super) enum Next {
    /// The node stays blank.
    Stay,
    /// The node is a member of the cluster with this genesis.
    Start(Genesis),
    /// The node is the only member of the cluster with this genesis, and keeps its state.
    Found(Genesis),
    /// A cluster exists without this identity: ask to join it.
    Join(Genesis, Epoch),
    /// Waiting cannot help.
    Fail(ClusterError),
}

impl Blank {
    /// Proposes a genesis, or founds the cluster, as soon as all nodes are linked and blank.
    pub(super) fn try_propose(&mut self, node: &mut Node, seed: u128) -> Next {
        let (own, founding) = (node.identity().node, node.founding());
        if founding != Founding::NotYet
            && let Some(error) = node.unreadable_beginning()
        {
            return Next::Fail(error);
        }
        let proposes = founding == Founding::Together && own == NodeId(0);
        if self.proposal.is_some() || !proposes && founding != Founding::By(own) {
            return Next::Stay;
        }
        let others = node.links.len();
        self.proposals += 1;
        let cluster_id = seed.wrapping_add(u128::from(self.proposals)).max(1);
        let cluster_id = node.backup.map_or(cluster_id, |backup| backup.cluster_id(cluster_id));
        let members = members(node);
        debug_assert_eq!(
            members.len(),
            node.member_list.iter().count(),
            "a genesis names all nodes"
        );
        let addresses = node.member_list.iter().map(|(_, listed)| listed.addr.clone()).collect();
        let dictionary = node.applier.dictionary_digest();
        let genesis = Genesis { cluster_id, members, addresses, dictionary };
        if !proposes {
            return Next::Found(genesis);
        }
        if others == 0 {
            return Next::Start(genesis);
        }
        node.broadcast(&PeerMessage::Form(genesis.clone()));
        self.proposal = Some((genesis, BTreeSet::new()));
        Next::Stay
    }

    /// Repeats this node's standing and proposal. A member answers with its own standing.
    pub(super) fn repeat(&mut self, node: &mut Node) {
        if node.now < self.next_repeat() {
            return;
        }
        self.said_at = node.now;
        node.broadcast(&PeerMessage::Standing(Self::standing(node)));
        if let Some((genesis, _)) = &self.proposal {
            node.broadcast(&PeerMessage::Form(genesis.clone()));
        }
    }

    pub(super) fn standing(node: &Node) -> Standing {
        node.claim().map_or(Standing::Blank, Standing::Claiming)
    }

    pub(super) fn next_repeat(&self) -> Ticks {
        self.said_at + REPEAT_MS
    }

    pub(super) fn link_broke(&mut self, peer: Identity) {
        if self.promise.as_ref().is_some_and(|(proposer, _)| *proposer == peer) {
            self.promise = None;
        }
        self.proposal = None;
    }

    pub(super) fn receive(
        &mut self,
        node: &mut Node,
        from: Identity,
        message: PeerMessage,
    ) -> Next {
        match message {
            PeerMessage::Form(genesis) => self.promise(node, from, genesis),
            PeerMessage::Promised { cluster_id } => self.promised(node, from, cluster_id),
            PeerMessage::Declined { reason: DeclineReason::NodesDiffer { node } } => {
                Next::Fail(ClusterError::NodesDiffer { peer: from.node, node })
            }
            PeerMessage::Declined { reason: DeclineReason::OtherDictionary { digest } } => {
                Next::Fail(other_dictionary(from, digest))
            }
            PeerMessage::Removed => Next::Fail(ClusterError::Removed),
            PeerMessage::Standing(Standing::Claiming(Claim::Backup { index, hash })) => {
                let Some(own) = &mut node.backup else { return Next::Stay };
                if (own.index, own.hash) != (index, hash) {
                    let (peer, own_index) = (from.node, own.index);
                    return Next::Fail(ClusterError::BackupsDiffer { peer, index, own_index });
                }
                own.is_shared = true;
                own.founder = own.founder.filter(|it| it.node < from.node).or(Some(from));
                Next::Stay
            }
            PeerMessage::Standing(Standing::Member(genesis, epoch)) => {
                if let Some(backup) = &mut node.backup {
                    backup.is_in_use = backup.has_begun(genesis.cluster_id);
                    backup.has_seen_founding =
                        genesis.members.iter().any(|it| Some(it.identity) == backup.founder);
                    return Next::Fail(ClusterError::Running { peer: from.node });
                }
                let identity = node.identity();
                let named = genesis.members.iter().any(|member| member.identity == identity);
                if !named || epoch != Epoch::default() {
                    Next::Join(genesis, epoch)
                } else if genesis.dictionary == node.applier.dictionary_digest() {
                    Next::Start(genesis)
                } else {
                    // The node was restarted with another schema since its promise.
                    Next::Fail(other_dictionary(from, genesis.dictionary))
                }
            }
            _ => Next::Stay,
        }
    }

    fn promise(&mut self, node: &mut Node, from: Identity, genesis: Genesis) -> Next {
        if let Some(differs) = first_difference(&node.settings.ranks, &genesis) {
            let reason = DeclineReason::NodesDiffer { node: differs };
            node.send(from, PeerMessage::Declined { reason });
            return Next::Fail(ClusterError::NodesDiffer { peer: from.node, node: differs });
        }
        // The proposer may be of a release that takes this node for a plain application.
        let is_alike = node.claim().is_none() || node.founding() == Founding::Together;
        if !is_alike {
            return Next::Stay;
        }
        let digest = node.applier.dictionary_digest();
        if genesis.dictionary != digest {
            let reason = DeclineReason::OtherDictionary { digest };
            node.send(from, PeerMessage::Declined { reason });
            let older = node.unreadable_beginning();
            return Next::Fail(older.unwrap_or(other_dictionary(from, genesis.dictionary)));
        }
        // An older proposer has no gate, and may be linked to all nodes before this one is.
        if let Some(error) = node.unreadable_beginning() {
            return Next::Fail(error);
        }
        let identity = node.identity();
        let includes_both = [identity, from]
            .iter()
            .all(|wanted| genesis.members.iter().any(|member| member.identity == *wanted));
        let promised_elsewhere =
            self.promise.as_ref().is_some_and(|(proposer, _)| *proposer != from);
        if !includes_both || promised_elsewhere || genesis.cluster_id == 0 {
            return Next::Stay;
        }
        let cluster_id = genesis.cluster_id;
        if self.promise.replace((from, genesis)).is_none() {
            persist_identity(node);
        }
        node.send(from, PeerMessage::Promised { cluster_id });
        Next::Stay
    }

    fn promised(&mut self, node: &Node, from: Identity, cluster_id: u128) -> Next {
        let Some((genesis, promised)) = &mut self.proposal else { return Next::Stay };
        let named = genesis.members.iter().any(|member| member.identity == from);
        if genesis.cluster_id != cluster_id || !named {
            return Next::Stay;
        }
        promised.insert(from.node);
        if promised.len() + 1 < node.settings.ranks.len() {
            return Next::Stay;
        }
        Next::Start(genesis.clone())
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        let may_agree = node.settings.may_form && node.backup.is_none();
        if let Some((proposer, genesis)) = &self.promise {
            debug_assert!(may_agree, "a node that may not form a cluster promised {genesis:?}");
            debug_assert!(node.is_linked(*proposer), "a promise outlived the link to {proposer:?}");
            debug_assert_ne!(genesis.cluster_id, 0, "a promise for no cluster");
        }
        let Some((genesis, promised)) = &self.proposal else { return };
        debug_assert!(may_agree, "a node that may not form a cluster proposed {genesis:?}");
        debug_assert_eq!(node.identity().node, NodeId(0), "only the lowest node proposes");
        for id in sample(promised) {
            debug_assert!(node.links.contains_key(id), "the promise of {id} outlived its link");
        }
    }
}

/// Stores this node's identity before any later output is carried out.
fn persist_identity(node: &mut Node) {
    if !node.settings.is_durable {
        return;
    }
    node.persisting += 1;
    let persist = Persist::plain(node.persisting, EntryIndex(0));
    let promiser = Some(node.identity().incarnation);
    node.output(Output::Persist(Persist { must_wait: true, promiser, ..persist }));
}

/// Two nodes that would form a cluster have different schemas, and neither takes precedence.
fn other_dictionary(from: Identity, digest: u128) -> ClusterError {
    let reason = RejectReason::OtherDictionary { digest };
    ClusterError::Rejected { node: from.node, reason }
}

/// The members of a cluster that would begin now.
fn members(node: &Node) -> Vec<ConfigMember> {
    let own = node.identity();
    let linked = node.links.values().map(|link| link.identity);
    let mut members: Vec<ConfigMember> = std::iter::once(own)
        .chain(linked)
        .map(|identity| ConfigMember {
            identity,
            rank: node.settings.ranks[identity.node.0 as usize],
        })
        .collect();
    members.sort_by_key(|member| member.identity);
    members
}

/// The first node about which this node's list and a proposed genesis disagree.
fn first_difference(ranks: &[u32], genesis: &Genesis) -> Option<NodeId> {
    let proposed = |position: usize| genesis.members.get(position);
    (0..ranks.len().max(genesis.members.len()))
        .find(|&position| match (ranks.get(position), proposed(position)) {
            (Some(rank), Some(member)) => {
                *rank != member.rank || member.identity.node.0 as usize != position
            }
            _ => true,
        })
        .map(|position| NodeId(position as u32))
}
