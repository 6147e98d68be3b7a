//! Digests of the state, compared while the cluster runs. Equal logs produce equal states, unless
//! memory fails or the application has a bug, and then no node may carry on unaware.
//!
//! At every [`DIGEST_INTERVAL`]-th entry of the log each member computes a digest of its applied
//! state and sends it to all others. The interval counts entries rather than transactions, because
//! every node passes each entry boundary with its whole state at hand, and an image ends at one.
//! The digest covers all records, free lists and counters of replicated classes, the log index, the
//! bytes used, the member list, the schema and the term of the entry.
//!
//! Each member judges by its applied configuration, at the newest entries for which it has a digest
//! of its own:
//!
//! * A quorum has a different digest: this node is wrong, and **halts** with
//!   [`ClusterError::Diverged`] before anything that it has not published becomes visible or is
//!   acknowledged. The others have a quorum without it. It comes back without state.
//! * A quorum has this node's digest: everything up to that entry is settled. Members with a
//!   different digest are reported by [`ClusterEvent::Diverged`].
//! * No quorum agrees, and two members with a rank differ: the state is **disputed**. Until a
//!   quorum agrees, the node refuses commits, calls and linearizable reads. A leader accepts no
//!   more requests, logs no batch, confirms no reads, and gives no newcomer its state or a rank. It
//!   goes on leading: its earlier entries are committed, so that lagging members reach the entry
//!   and decide the dispute. Orderly stops go on too. If one of many nodes is wrong, the dispute
//!   lasts until the digests of the others arrive, about a round trip.
//!
//! So a wrong state is found within about one interval, if the digest covers the fault. These
//! differences are not found: one that a majority of rank shares, one that an image passed on
//! before it was found, one in the indexes (they follow from the records, and `Database::check`
//! verifies them), and one in the remembered outcomes of transactions.
//!
//! There are no false alarms, because a digest is a function of the epoch and the log up to the
//! entry. It is computed only for entries known to be committed. Digests of other epochs are
//! ignored, and digests of a state that an image replaced are forgotten. A survivor that treats its
//! whole log as committed, to begin an epoch, compares nothing.
//!
//! Invariants: at most [`KEPT`] digests of this node and of each member are held, in order of their
//! entries; `agreed` never goes back.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_consensus::{Config, Entry, EntryIndex, Identity, NodeId};
use quorate_engine::Index;
use quorate_schema::bytes::Writer;

use super::super::message::PeerMessage;
use super::super::node::Node;
use super::super::sample::sample;
use super::Member;
use crate::epoch::Epoch;
use crate::error::ClusterError;
use crate::event::ClusterEvent;

/// Members compare their states each time they have applied this many more entries of the log.
pub const DIGEST_INTERVAL: u64 = 32;

/// How many digests are kept per member. A member that lags by more is compared at later entries.
const KEPT: usize = 8;

/// A digest of this node.
#[derive(Clone, Copy, Debug)]
struct Own {
    entry: EntryIndex,
    /// The newest transaction in it.
    index: Index,
    digest: u128,
}

/// No quorum has the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Dispute {
    index: Index,
    /// The members with a rank that have a different state.
    others: Vec<NodeId>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Digests {
    own: VecDeque<Own>,
    heard: BTreeMap<Identity, VecDeque<(EntryIndex, u128)>>,
    /// The newest entry at which a quorum has this node's digest.
    agreed: EntryIndex,
    dispute: Option<Dispute>,
    /// Members that were reported as diverged.
    named: BTreeSet<Identity>,
    /// The node applies entries that may not be committed, so its digests are not comparable.
    silent: bool,
}

impl Digests {
    /// The log index at which this node's state is disputed, and the nodes that differ.
    pub(super) fn dispute(&self) -> Option<(Index, Vec<NodeId>)> {
        self.dispute.as_ref().map(|dispute| (dispute.index, dispute.others.clone()))
    }

    pub(super) fn is_disputed(&self) -> bool {
        self.dispute.is_some()
    }

    /// An image replaced the state.
    pub(super) fn replaced(&mut self) {
        self.own.clear();
        self.dispute = None;
    }

    /// From now on no digest is computed or sent.
    pub(super) fn silence(&mut self) {
        self.silent = true;
    }

    /// Adds this node's digest for a later entry than all before. Returns how many peers' digests
    /// it is compared to.
    fn take(&mut self, own: Own) -> usize {
        debug_assert!(own.entry.0.is_multiple_of(DIGEST_INTERVAL), "{own:?} is off the interval");
        debug_assert!(self.own.back().is_none_or(|last| last.entry < own.entry), "{own:?} is late");
        if self.own.len() == KEPT {
            self.own.pop_front();
        }
        debug_assert!(own.entry > self.agreed, "{own:?} is not after agreed {:?}", self.agreed);
        self.own.push_back(own);
        self.heard.values().filter(|told| digest_at(told, own.entry).is_some()).count()
    }

    /// Adds a peer's digest. Returns 1 if this node has a digest to compare it to, otherwise 0.
    fn hear(&mut self, from: Identity, entry: EntryIndex, digest: u128) -> usize {
        let told = self.heard.entry(from).or_default();
        let Err(place) = told.binary_search_by_key(&entry, |(entry, _)| *entry) else {
            return 0; // repeated when the link came back
        };
        if told.len() < KEPT {
            told.insert(place, (entry, digest));
        } else if place > 0 {
            told.pop_front();
            told.insert(place - 1, (entry, digest));
        } else {
            return 0;
        }
        usize::from(self.own.iter().any(|own| own.entry == entry))
    }

    /// Forgets the digests of former members.
    fn forget_others_than(&mut self, config: &Config) {
        self.heard.retain(|who, _| config.contains(*who));
        self.named.retain(|who| config.contains(*who));
    }

    /// Compares the digests. The error is the log index at which a quorum differs from this node.
    fn judge(&mut self, identity: Identity, config: &Config) -> Result<(), Index> {
        self.dispute = None;
        for own in self.own.iter().rev().take_while(|own| own.entry > self.agreed) {
            let heard = self.heard.iter();
            let told = heard.filter_map(|(who, told)| Some((*who, digest_at(told, own.entry)?)));
            let all: BTreeMap<Identity, u128> = told.chain([(identity, own.digest)]).collect();
            let is_of_quorum =
                |digest: u128| config.is_quorum(|who| all.get(&who) == Some(&digest));
            if is_of_quorum(own.digest) {
                self.agreed = own.entry;
                return Ok(());
            }
            if all.values().any(|digest| is_of_quorum(*digest)) {
                return Err(own.index);
            }
            let ranked = all.iter().filter(|(who, _)| config.rank_of(**who) > 0);
            let found: BTreeSet<u128> = ranked.clone().map(|(_, digest)| *digest).collect();
            if found.len() > 1 {
                let others = ranked.filter(|(_, digest)| **digest != own.digest);
                let others = others.map(|(who, _)| who.node).collect();
                self.dispute.get_or_insert(Dispute { index: own.index, others });
            }
        }
        Ok(())
    }

    /// The members, not reported before, that differ at an entry where a quorum agrees with this
    /// node.
    fn name_diverged(&mut self) -> Vec<NodeId> {
        let mut diverged = Vec::new();
        let settled: Vec<Own> =
            self.own.iter().filter(|own| own.entry <= self.agreed).copied().collect();
        for (who, told) in &self.heard {
            let differs = |own: &Own| digest_at(told, own.entry).is_some_and(|d| d != own.digest);
            if settled.iter().any(differs) && self.named.insert(*who) {
                diverged.push(who.node);
            }
        }
        diverged
    }

    pub(super) fn assert_invariants(&self, applied: EntryIndex) {
        assert!(self.own.len() <= KEPT, "{} digests of this node are kept", self.own.len());
        debug_assert!(
            self.own.back().is_none_or(|own| own.entry <= applied),
            "a digest of an entry after applied {applied:?}"
        );
        debug_assert!(self.agreed <= applied, "agreed on {:?}, applied {applied:?}", self.agreed);
        debug_assert!(!self.silent, "a member goes on after it applied uncommitted entries");
        if let Some(dispute) = &self.dispute {
            debug_assert!(!dispute.others.is_empty(), "no node differs in {dispute:?}");
            debug_assert!(
                self.own.iter().any(|own| own.index == dispute.index),
                "stale {dispute:?}"
            );
        }
        for (peer, told) in sample(&self.heard) {
            debug_assert!(told.len() <= KEPT, "{} digests of {peer:?} are kept", told.len());
            debug_assert!(told.iter().is_sorted_by(|a, b| a.0 < b.0), "{peer:?} is out of order");
        }
    }
}

fn digest_at(told: &VecDeque<(EntryIndex, u128)>, entry: EntryIndex) -> Option<u128> {
    let place = told.binary_search_by_key(&entry, |(entry, _)| *entry).ok()?;
    Some(told[place].1)
}

impl Member {
    /// Computes and compares a digest after an applied entry, if one is due. True if this node may
    /// go on.
    pub(super) fn entry_digested(&mut self, node: &mut Node, entry: &Entry) -> bool {
        if !entry.index.0.is_multiple_of(DIGEST_INTERVAL) || self.digests.silent {
            return true;
        }
        let mut beside = Writer::new();
        beside.u64(entry.term.0);
        node.member_list.encode(&mut beside);
        beside.u128(node.applier.dictionary_digest());
        let digest = node.applier.digest(beside.as_slice());
        let own = Own { entry: entry.index, index: node.applier.applied(), digest };
        let (epoch, entry) = (node.epoch, entry.index);
        node.broadcast(&PeerMessage::Digest { epoch, entry, digest });
        self.digests.forget_others_than(&self.applied_config);
        node.counters.digests_compared += self.digests.take(own) as u64;
        self.judge_digests(node)
    }

    /// A peer sent a digest of its state.
    pub(super) fn digest_told(
        &mut self,
        node: &mut Node,
        from: Identity,
        epoch: Epoch,
        (entry, digest): (EntryIndex, u128),
    ) {
        let counts = epoch == node.epoch
            && entry.0.is_multiple_of(DIGEST_INTERVAL)
            && self.applied_config.contains(from)
            && !self.digests.silent;
        if counts {
            node.counters.digests_compared += self.digests.hear(from, entry, digest) as u64;
            self.judge_digests(node);
        }
    }

    /// Sends this node's digests again, since the peer may have missed them.
    pub(super) fn repeat_digests(&self, node: &mut Node, peer: Identity) {
        let epoch = node.epoch;
        for &Own { entry, digest, .. } in &self.digests.own {
            node.send(peer, PeerMessage::Digest { epoch, entry, digest });
        }
    }

    fn judge_digests(&mut self, node: &mut Node) -> bool {
        let identity = node.identity();
        if let Err(index) = self.digests.judge(identity, &self.applied_config) {
            node.event(ClusterEvent::Diverged(identity.node));
            self.end = Some(Err(ClusterError::Diverged { index }));
            return false;
        }
        for diverged in self.digests.name_diverged() {
            node.event(ClusterEvent::Diverged(diverged));
        }
        true
    }

    /// True once a quorum has a different state: nothing is answered any more.
    pub(super) fn has_diverged(&self) -> bool {
        matches!(
            self.end,
            Some(Err(ClusterError::Diverged { .. } | ClusterError::Contradicted { .. }))
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consensus::Member as ConfigMember;

    fn identity(node: u32) -> Identity {
        Identity::new(node, u128::from(node) + 7)
    }

    fn config(ranks: &[u32]) -> Config {
        let voter =
            |(node, rank): (u32, &u32)| ConfigMember { identity: identity(node), rank: *rank };
        Config::of((0..).zip(ranks).map(voter).collect())
    }

    fn own(entry: u64, digest: u128) -> Own {
        Own { entry: EntryIndex(entry), index: Index(entry * 10), digest }
    }

    /// Node 0 with its own digests and those of its peers.
    fn digests(taken: &[(u64, u128)], heard: &[(u32, u64, u128)]) -> Digests {
        let mut digests = Digests::default();
        taken.iter().for_each(|(entry, digest)| {
            digests.take(own(*entry, *digest));
        });
        for (node, entry, digest) in heard {
            digests.hear(identity(*node), EntryIndex(*entry), *digest);
        }
        digests
    }

    #[test]
    fn a_quorum_with_another_digest_halts_the_node_by_rank_not_by_number() {
        let heard = [(1, 32, 5), (2, 32, 5)];
        assert_eq!(
            digests(&[(32, 9)], &heard).judge(identity(0), &config(&[1, 1, 1])),
            Err(Index(320))
        );
        assert_eq!(digests(&[(32, 5)], &heard).judge(identity(0), &config(&[1, 1, 1])), Ok(()));
        // The two peers have too little rank to be a quorum, and this node alone has enough.
        let mut heavy = digests(&[(32, 9)], &heard);
        assert_eq!(heavy.judge(identity(0), &config(&[3, 1, 1])), Ok(()));
        assert_eq!((heavy.agreed, heavy.is_disputed()), (EntryIndex(32), false));
        assert_eq!(heavy.name_diverged(), [NodeId(1), NodeId(2)]);
        assert_eq!(heavy.name_diverged(), [], "once");
        // A learner halts as well, though it never counts.
        let learner = config(&[0, 1, 1]);
        assert_eq!(digests(&[(32, 9)], &heard).judge(identity(0), &learner), Err(Index(320)));
    }

    #[test]
    fn a_difference_without_a_quorum_is_a_dispute_until_a_third_decides() {
        let three = config(&[1, 1, 1]);
        let mut digests = digests(&[(32, 9)], &[(1, 32, 5)]);
        assert_eq!(digests.judge(identity(0), &three), Ok(()));
        assert_eq!(digests.dispute(), Some((Index(320), vec![NodeId(1)])));
        assert_eq!(digests.hear(identity(2), EntryIndex(32), 9), 1);
        assert_eq!(digests.judge(identity(0), &three), Ok(()));
        assert_eq!(digests.dispute(), None);
        // A learner's digest decides nothing and causes no dispute, not even on the learner.
        let mut alone = self::digests(&[(32, 9)], &[(1, 32, 5)]);
        for ranks in [[1, 0, 1], [0, 1, 1]] {
            assert_eq!(alone.judge(identity(0), &config(&ranks)), Ok(()));
            assert_eq!(alone.dispute(), None);
        }
        // A learner does see a dispute between voters.
        alone.hear(identity(2), EntryIndex(32), 9);
        assert_eq!(alone.judge(identity(0), &config(&[0, 1, 1])), Ok(()));
        assert_eq!(alone.dispute(), Some((Index(320), vec![NodeId(1)])));
    }

    #[test]
    fn a_joint_configuration_needs_both_halves() {
        let mut joint = config(&[1, 1, 1]);
        joint.next = Some(config(&[5, 1, 1]).current);
        let mut digests = digests(&[(32, 9)], &[(1, 32, 5), (2, 32, 5)]);
        assert_eq!(digests.judge(identity(0), &joint), Ok(()));
        assert!(digests.is_disputed());
    }

    #[test]
    fn digests_of_different_entries_and_of_old_ones_are_not_compared() {
        let three = config(&[1, 1, 1]);
        let mut digests = digests(&[(32, 9), (64, 1)], &[(1, 96, 5), (2, 96, 5), (1, 64, 1)]);
        assert_eq!(digests.judge(identity(0), &three), Ok(()));
        assert_eq!((digests.agreed, digests.is_disputed()), (EntryIndex(64), false));
        digests.hear(identity(1), EntryIndex(32), 5);
        digests.hear(identity(2), EntryIndex(32), 5);
        assert_eq!(digests.judge(identity(0), &three), Ok(()), "settled by a later one");
        assert_eq!(digests.take(own(96, 9)), 2);
        assert_eq!(digests.judge(identity(0), &three), Err(Index(960)));
    }

    #[test]
    fn the_kept_digests_are_bounded_for_any_order_of_reports() {
        let mut digests = Digests::default();
        for round in 1..=100 {
            digests.take(own(32 * round, 1));
            digests.hear(identity(1), EntryIndex(32 * round), 1);
            digests.hear(identity(1), EntryIndex(32 * round), 2);
            digests.hear(identity(1), EntryIndex(32 * (101 - round)), 1);
        }
        assert_eq!((digests.own.len(), digests.heard[&identity(1)].len()), (KEPT, KEPT));
        assert!(digests.heard[&identity(1)].iter().is_sorted());
        assert_eq!(digest_at(&digests.heard[&identity(1)], EntryIndex(3200)), Some(1));
        digests.forget_others_than(&config(&[1]));
        assert!(digests.heard.is_empty());
    }
}
