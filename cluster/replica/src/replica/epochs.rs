//! Epochs: forming a cluster again from one survivor, and the effect on the other nodes.
//!
//! When a majority of rank is lost for good, consensus cannot go on. An operator can then choose a
//! survivor to begin a new *epoch* of the cluster. The survivor starts alone, with its state and
//! its whole log, at log indexes far beyond any of the old epoch. A node that still holds state of
//! an older epoch gives it up: it joins as a new incarnation, and never counts as its old one.
//! Nodes of one cluster in different epochs are never linked.
//!
//! The survivor keeps its uncommitted entries too, because the lost nodes may have acknowledged
//! them.

use std::cmp::Ordering;

use quorate_consensus::{
    Config, EntryIndex, Identity, Incarnation, Member as ConfigMember, NodeId, Term,
};
use quorate_engine::{CommitError, Index};

use super::api::Output;
use super::holders::Holders;
use super::member::{Beginning, Member};
use super::message::Genesis;
use super::node::Ending;
use super::pending::Pending;
use super::{Replica, Stage, evidence};
use crate::admin::{AdminError, Recovery};
use crate::epoch::Epoch;
use crate::error::ClusterError;
use crate::event::ClusterEvent;
use crate::fresh::FreshError;
use crate::logging::warn;
use crate::reason::{Nodes, QuorumReason};

/// The gap between the survivor's newest log index and the first of a new epoch: more than the lost
/// nodes can have committed.
const EPOCH_INDEXES: u64 = 1 << 32;

/// The low half of an epoch's bits is that of the survivor's newest commit. Earlier releases drew
/// all bits at random, so a node believes them only if it is at most this far behind.
const BEHIND_MAX: u32 = 1 << 20;

impl Replica {
    /// True if this node is about to give up its state for `epoch`, and may hold commits that the
    /// survivor lacked.
    pub fn may_have_more_than(&self, epoch: Epoch) -> bool {
        if self.node.epoch.compare(epoch) != Some(Ordering::Less) {
            return false;
        }
        let Stage::Member(member) = &self.stage else { return self.applied() > Index(0) };
        let newest = evidence::newest_index(member.core()).max(self.applied()).0;
        let behind = (epoch.bits as u32).wrapping_sub(newest as u32);
        epoch.counter != self.node.epoch.counter + 1 || behind > BEHIND_MAX
    }

    /// Another node of this cluster reports a newer epoch.
    pub(super) fn newer_epoch(&mut self, epoch: Epoch) {
        if self.node.epoch.compare(epoch) != Some(Ordering::Less) {
            return; // the peer learns of this node's epoch in the same way
        }
        match &self.stage {
            Stage::Member(member) => {
                let genesis = member.genesis().clone();
                self.be_reborn(genesis, epoch);
            }
            Stage::Joining(joining) => {
                let genesis = joining.genesis.clone();
                self.join(genesis, epoch);
            }
            Stage::Blank(_) | Stage::Ended => {}
        }
    }

    /// Gives up this node's state for the cluster's in `epoch`, and joins as a new incarnation. The
    /// old state stays readable until the new one has arrived.
    pub(super) fn be_reborn(&mut self, genesis: Genesis, epoch: Epoch) {
        if self.node.ending != Ending::No {
            return self.end(Err(ClusterError::NoQuorum));
        }
        self.give_up_pending(false);
        self.take_new_identity();
        if epoch != self.node.epoch {
            self.node.event(ClusterEvent::EpochChanged(epoch));
        }
        self.join(genesis, epoch);
    }

    /// Becomes a new incarnation, without links.
    pub(super) fn take_new_identity(&mut self) {
        self.rebirths += 1;
        self.node.schema_settled = false;
        let own = self.node.identity().node;
        let identity = Identity { node: own, incarnation: self.next_incarnation() };
        debug_assert_ne!(identity, self.node.identity(), "reborn as the same incarnation");
        self.node.settings.identity = identity;
        let peers: Vec<NodeId> = self.node.links.keys().copied().collect();
        for peer in peers {
            self.node.links.remove(&peer);
            self.node.event(ClusterEvent::Disconnected(peer));
        }
        self.node.await_voters(Vec::new());
        let says = self.node.rollback.reset();
        self.node.output(Output::Provenance(says));
        self.node.output(Output::Reborn { identity });
    }

    /// Whether `recover` may run on this node now.
    pub(super) fn check_recovery(&self, is_forced: bool) -> Result<(), AdminError> {
        let Stage::Member(member) = &self.stage else { return Err(AdminError::NotMember) };
        let node = &self.node;
        if node.ending != Ending::No {
            return Err(AdminError::Stopped);
        }
        // Neither a suspect nor a node with outdated ranks can use its quorum.
        let is_usable = !node.rollback.is_suspect() && member.lack_by_newer_ranks(node).is_none();
        if member.has_quorum(node) && is_usable && !member.lacks_answers(node) {
            return Err(AdminError::StillQuorum);
        }
        match evidence::objection(self).filter(|_| !is_forced) {
            Some(objection) => Err(AdminError::Invalid { what: objection.message().into() }),
            None => Ok(()),
        }
    }

    /// The epoch that `recover` would begin now.
    pub(super) fn next_epoch(&self, random: u64) -> Epoch {
        let bits = random << 32 | u64::from(self.node.applier.applied().0 as u32);
        Epoch { counter: self.node.epoch.counter + 1, bits }
    }

    /// Begins `epoch` with this node alone: its state becomes the cluster's. The caller has
    /// [checked](Self::check_recovery) that.
    pub(super) fn recover(&mut self, epoch: Epoch) -> Result<Recovery, AdminError> {
        let overruled = evidence::objection(self).map(|objection| objection.message().cause);
        let silent = self.survey.silent(&self.position());
        let Stage::Member(member) = &mut self.stage else { return Err(AdminError::NotMember) };
        let known = self.node.applier.applied();
        member.apply_for_recovery(&mut self.node);
        if let Some(Err(error)) = member.take_end() {
            let what = error.to_string();
            self.end(Err(error));
            return Err(AdminError::Unsupported { what });
        }
        let survivor_index = self.node.applier.applied();
        let (genesis, last, last_term) = member.position();
        let answers = member.take_answers();
        self.give_up_pending(true);
        let index = self.node.applier.jump(Index(survivor_index.0 + EPOCH_INDEXES));
        debug_assert!(index > survivor_index, "a new epoch reuses log index {index}");
        self.node.epoch = epoch;
        let peers: Vec<NodeId> = self.node.links.keys().copied().collect();
        for peer in peers {
            self.node.links.remove(&peer);
            self.node.event(ClusterEvent::Disconnected(peer));
        }
        self.be_cleared(); // the operator declares this node's state to be the newest
        self.node.output(Output::Stamp { cluster_id: genesis.cluster_id, epoch });
        self.node.event(ClusterEvent::EpochChanged(epoch));
        self.begin_alone(genesis, last, last_term);
        if let Stage::Member(member) = &mut self.stage {
            member.inherit_answers(answers);
        }
        let doubtful = survivor_index.0 - known.0;
        let mut may_be_lost = format!(
            "transactions after index {known} that other nodes acknowledged and this node did not \
             have. The {doubtful} that it had after that index were not known to be committed, \
             and are committed now"
        );
        if !silent.is_empty() {
            may_be_lost = format!("{may_be_lost}. No answer came from {}", Nodes(&silent));
        }
        if let Some(cause) = overruled {
            warn!("`recover` was forced, although {cause}");
            may_be_lost = format!("{may_be_lost}. It was forced, although {cause}");
        }
        Ok(Recovery::new(epoch, index, survivor_index, may_be_lost))
    }

    /// Begins the cluster, or a new epoch of it, with this node alone and its state.
    pub(super) fn begin_alone(&mut self, genesis: Genesis, last: EntryIndex, last_term: Term) {
        debug_assert!(self.node.pending.is_empty(), "requests outlived their epoch");
        let identity = self.node.identity();
        self.node.await_voters(Vec::new()); // `recover` gives up on them
        // Alone, this node needs a rank to decide. It gets the member list's rank when others join.
        let rank = self.node.member_list.rank(identity.node).unwrap_or(0).max(1);
        let beginning = Beginning {
            genesis,
            last,
            last_term,
            config: Config::of(vec![ConfigMember { identity, rank }]),
            stopped: Vec::new(),
            member_list: self.node.member_list.clone(),
            holders: Holders::default(), // a new epoch waits out all leases instead
            is_origin: true,
            stored: None,
        };
        self.stage = Stage::Member(Box::new(Member::new(&mut self.node, beginning)));
    }

    /// Fails the requests in flight, which the old cluster will never answer. With `whole_log`, a
    /// request that is not applied by now never will be; otherwise the survivor's log may hold it.
    fn give_up_pending(&mut self, whole_log: bool) {
        if let Stage::Member(member) = &mut self.stage {
            let reason = QuorumReason::NoState;
            member.end_reads(&mut self.node, &FreshError::NoQuorum { reason });
            member.end_leases(&mut self.node);
            member.end_everywhere(&mut self.node);
            member.end_losers(&mut self.node);
            let limit_ms = self.node.settings.stop_limit_ms;
            member.end_operator_requests(&mut self.node, &AdminError::TimedOut { limit_ms });
        }
        for sequence in self.node.pending.sequences() {
            let id = self.node.transaction_id(sequence);
            let asked = self.node.pending.was_asked(sequence);
            let ended = self.node.pending.remove(sequence);
            if let Some(kind) = ended.and_then(|ended| ended.kind) {
                let reason = "the cluster was re-formed while this request was waiting".into();
                let unasked = CommitError::NoQuorum { reason };
                let error = if asked { CommitError::InDoubt(id) } else { unasked };
                self.node.complete(sequence, kind, Err(error));
            }
            if asked && whole_log {
                self.node.settled(sequence, None);
            }
        }
        // The terms of the next epoch are unrelated to those recorded here.
        self.node.pending = Pending::default();
    }

    /// Derives a new incarnation from the random bits that this process started with.
    fn next_incarnation(&self) -> Incarnation {
        let mut bits = self.cluster_id_seed ^ (u128::from(self.rebirths) << 64);
        for _ in 0..3 {
            bits = bits.wrapping_mul(0x2360_ED05_1FC6_5DA4_4385_DF64_9FCC_F645) ^ (bits >> 67);
        }
        Incarnation(bits.max(1))
    }
}
