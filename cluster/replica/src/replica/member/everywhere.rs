//! Commits that wait until every live node has applied them (`Acknowledge::AllLive`).
//!
//! The members of the applied configuration count, including learners. A member is *live* while its
//! link is up, and for the silence limit after the link broke, since it may still serve readers. So
//! only silence removes a member from the set, and the acknowledgement lists the nodes that had
//! applied the commit. A joiner enters the set when it reports that it holds the state, before it
//! gets its rank: a state transfer delays only the joiner.
//!
//! The origin asks each linked member to report its applied log index until it reaches the newest
//! one that a commit waits for. That is one query per member, however many commits wait. A commit
//! that waits here is finished as far as the log and all other commits are concerned.
//!
//! Invariants:
//!
//! * a commit in `waiting` is applied and visible here, and its caller has not been answered;
//! * a member's entry in `applied` was reported over its current link: a node that restarts from
//!   disk may have applied less than before.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{Identity, Ticks};
use quorate_engine::{Acknowledged, CommitError, Index};
use quorate_planted::plant;

use super::super::message::{PeerMessage, Standing};
use super::super::node::Node;
use super::super::sample::sample;
use super::Member;

/// See the module. Bounded by the commits that may wait, and by the number of members.
#[derive(Debug, Default)]
pub(super) struct Everywhere {
    /// This node's waiting commits, with their deadlines.
    waiting: BTreeMap<(Index, u64), Ticks>,
    /// The log index that each member reported as applied.
    applied: BTreeMap<Identity, Index>,
    /// How far each linked member was asked to report.
    asked: BTreeMap<Identity, Index>,
    /// Since when a member is not linked.
    unlinked: BTreeMap<Identity, Ticks>,
    /// Peers that asked for this node's applied log index, and up to which index.
    watchers: BTreeMap<Identity, Index>,
}

impl Everywhere {
    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Ticks> {
        self.waiting.values().min().copied()
    }

    pub(super) fn link_up(&mut self, peer: Identity) {
        self.unlinked.remove(&peer);
    }

    pub(super) fn link_broke(&mut self, peer: Identity, now: Ticks) {
        self.asked.remove(&peer);
        self.watchers.remove(&peer);
        self.applied.remove(&peer);
        self.unlinked.insert(peer, now);
    }

    /// The queries may have been lost, so they are sent again.
    pub(super) fn forget_asked(&mut self) {
        self.asked.clear();
    }

    fn has_applied(&self, member: Identity, index: Index) -> bool {
        self.applied.get(&member).is_some_and(|applied| *applied >= index)
    }

    /// The members that are linked, or were within the silence limit.
    fn live(&mut self, node: &Node, members: &[Identity]) -> Vec<Identity> {
        let silence = node.settings.silence_ms;
        let mut is_live = |member: &&Identity| {
            node.is_linked(**member) || {
                let since = *self.unlinked.entry(**member).or_insert(node.now);
                node.now < since.saturating_add(silence)
            }
        };
        members.iter().filter(|member| is_live(member)).copied().collect()
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        for (_, sequence) in sample(self.waiting.keys()) {
            debug_assert!(!node.pending.contains(*sequence), "commit {sequence} is still pending");
        }
        for peer in sample(self.applied.keys()) {
            debug_assert!(node.is_linked(*peer), "the report of {peer:?} outlived its link");
        }
        for peer in sample(self.asked.keys()) {
            debug_assert!(node.is_linked(*peer), "the query to {peer:?} outlived its link");
        }
        for peer in sample(self.watchers.keys()) {
            debug_assert!(node.is_linked(*peer), "the query from {peer:?} outlived its link");
        }
        for (peer, since) in sample(&self.unlinked) {
            debug_assert!(!node.is_linked(*peer), "linked {peer:?} counts as silent since {since}");
        }
    }
}

impl Member {
    /// A local transaction is applied here, and its caller waits for the other nodes.
    pub(super) fn await_everywhere(
        &mut self,
        node: &mut Node,
        (index, sequence): (Index, u64),
        deadline: Ticks,
    ) {
        node.through(sequence);
        let before = self.everywhere.waiting.insert((index, sequence), deadline);
        debug_assert_eq!(before, None, "commit {sequence} waits twice");
    }

    /// Answers the `AllLive` commits that every live node has applied, and queries the other nodes.
    pub(super) fn settle_everywhere(&mut self, node: &mut Node) {
        let Some((&(newest, _), _)) = self.everywhere.waiting.last_key_value() else { return };
        let others = self.others(node);
        let live = self.live(node, &others);
        let awaited = live.as_slice();
        plant!(node.settings, AllLiveIgnoresOne, awaited = live.get(1..).unwrap_or_default());
        while let Some((&(index, sequence), _)) = self.everywhere.waiting.first_key_value() {
            if !awaited.iter().all(|member| self.everywhere.has_applied(*member, index)) {
                break;
            }
            self.everywhere.waiting.pop_first();
            let applied_by = Some(self.applied_by(node, &others, index));
            node.complete_with(sequence, Ok(Acknowledged { index, applied_by }));
        }
        if !self.everywhere.is_waiting() {
            return;
        }
        for member in live {
            let asked = self.everywhere.asked.get(&member).is_some_and(|asked| *asked >= newest);
            if !asked && node.is_linked(member) && !self.everywhere.has_applied(member, newest) {
                self.everywhere.asked.insert(member, newest);
                node.send(member, PeerMessage::AskApplied { index: newest });
            }
        }
    }

    /// Ends the waits that passed their deadline.
    pub(super) fn expire_everywhere(&mut self, node: &mut Node) {
        let now = node.now;
        let is_over = |(_, deadline): &(&(Index, u64), &Ticks)| **deadline <= now;
        let over = self.everywhere.waiting.iter().filter(is_over);
        let over: Vec<(Index, u64)> = over.map(|(key, _)| *key).collect();
        self.give_up_everywhere(node, &over);
    }

    /// The node ends: each caller learns that it committed, and which nodes have not confirmed.
    pub(in super::super) fn end_everywhere(&mut self, node: &mut Node) {
        let all: Vec<(Index, u64)> = self.everywhere.waiting.keys().copied().collect();
        self.give_up_everywhere(node, &all);
    }

    fn give_up_everywhere(&mut self, node: &mut Node, waits: &[(Index, u64)]) {
        if waits.is_empty() {
            return;
        }
        let others = self.others(node);
        let live = self.live(node, &others);
        for &(index, sequence) in waits {
            self.everywhere.waiting.remove(&(index, sequence));
            let lacks = |member: &&Identity| !self.everywhere.has_applied(**member, index);
            let missing = node_ids(live.iter().filter(lacks).copied());
            node.complete_with(sequence, Err(CommitError::NotEverywhere { index, missing }));
        }
    }

    /// A peer asks for reports of this node's applied log index.
    pub(super) fn applied_asked(&mut self, node: &mut Node, from: Identity, index: Index) {
        let until = self.everywhere.watchers.entry(from).or_default();
        *until = index.max(*until);
        self.notify_apply_watchers(node);
    }

    /// Reports the applied log index to the peers that asked for it.
    pub(super) fn notify_apply_watchers(&mut self, node: &mut Node) {
        if self.everywhere.watchers.is_empty() {
            return;
        }
        let index = node.applier.applied();
        for peer in self.everywhere.watchers.keys() {
            node.send(*peer, PeerMessage::Applied { index });
        }
        self.everywhere.watchers.retain(|_, until| *until > index);
    }

    pub(super) fn applied_told(&mut self, node: &Node, from: Identity, index: Index) {
        self.leases.hear_applied(node, from, index);
        let applied = self.everywhere.applied.entry(from).or_default();
        *applied = index.max(*applied);
    }

    /// Forgets the nodes that are no longer members.
    pub(super) fn forget_former_members(&mut self) {
        let members: BTreeSet<Identity> = self.applied_config.identities().into_iter().collect();
        self.everywhere.applied.retain(|who, _| members.contains(who));
        self.everywhere.asked.retain(|who, _| members.contains(who));
        self.everywhere.unlinked.retain(|who, _| members.contains(who));
    }

    /// The members among `others` that may serve readers now. A member without state serves none.
    fn live(&mut self, node: &Node, others: &[Identity]) -> Vec<Identity> {
        let config = &self.applied_config;
        let has_state = |member: &&Identity| {
            let joins = matches!(
                node.standing(**member),
                Some(Standing::Blank | Standing::Claiming(_) | Standing::Joining { .. })
            );
            !joins || config.rank_of(**member) > 0
        };
        let with_state: Vec<Identity> = others.iter().filter(has_state).copied().collect();
        self.everywhere.live(node, &with_state)
    }

    fn others(&self, node: &Node) -> Vec<Identity> {
        let mut members = self.applied_config.identities();
        members.retain(|member| *member != node.identity());
        members
    }

    fn applied_by(&self, node: &Node, others: &[Identity], index: Index) -> Vec<u32> {
        let has = |member: &&Identity| self.everywhere.has_applied(**member, index);
        let own = std::iter::once(node.identity());
        node_ids(own.chain(others.iter().filter(has).copied()))
    }
}

fn node_ids(members: impl Iterator<Item = Identity>) -> Vec<u32> {
    let ids: BTreeSet<u32> = members.map(|member| member.node.0).collect();
    ids.into_iter().collect()
}
