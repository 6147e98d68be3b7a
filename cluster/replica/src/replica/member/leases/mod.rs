//! Read leases: how a node shows every acknowledged commit without asking anyone.
//!
//! ```text
//!   holder                        leader                        any node
//!   AskLease -------------------> logs a grant ---- log ------> from here on holds back answers
//!   AskLease, again and again --> a read index, confirmed
//!   applied that far <-- Lease -- by a quorum
//!   LeaseReport: applied -------> all holders have it --------> Covered: answers
//!   Released, or silence -------> logs the end ---- log ------> answers at once again
//! ```
//!
//! A lease is renewed by a linearizable read (`reads`), and lasts for [`LEASE_MS`] from the moment
//! at which that read began. Take a commit that was acknowledged while a lease lasts. If it was
//! committed before the renewal began, the holder has applied it. Otherwise it follows the grant in
//! the log, so its node knew the holder, and answered for one of three reasons:
//!
//! * the holder had applied it;
//! * the end of the grant was applied, which a leader logs only once the lease has run out or was
//!   released. So the lease does not last;
//! * [`LEASE_WAIT_MS`] had passed since the node applied it. The renewal began before the commit,
//!   so again the lease does not last.
//!
//! The third reason needs no leader and no quorum, so no answer is ever held for longer.
//!
//! `holding` is the holder's side, `granting` the leader's, and `answers` that of a node that
//! acknowledges. The driver must read its clock *after* it has received a step's message: a wait
//! that begins at an earlier time would end too soon.
//!
//! Invariants:
//!
//! * `covered` only grows, and every lease that lasts shows that log index;
//! * `granting` exists iff this node leads;
//! * a grant in `released` is never used again by its holder.
//!
//! [`LEASE_MS`]: super::super::LEASE_MS

mod answers;
mod granting;
mod holding;

use std::collections::BTreeSet;

use quorate_consensus::{Config, Identity, NodeId, Term, Ticks};
use quorate_engine::Index;
use quorate_planted::plant;

use super::super::api::NEVER;
use super::super::holders::{Holder, Holders, LEASE_WAIT_MS};
use super::super::message::{LeaseMessage, PeerMessage};
use super::super::node::Node;
use super::{Member, ROUND_MS};
use crate::epoch::Epoch;
use answers::Answers;
use granting::Granting;
use holding::Holding;

pub(super) use holding::LEASE_READER;

/// See the module.
#[derive(Debug)]
pub(super) struct Leases {
    /// As of the applied log.
    holders: Holders,
    /// This process has applied a grant, so no older release can follow this log.
    was_granted: bool,
    /// The grants in `holders` that their holders have given up.
    released: BTreeSet<Index>,
    /// Until then a lease of an earlier epoch may last, which no log here names.
    unknown_until: Ticks,
    /// Commits up to here may be acknowledged.
    covered: Index,
    followed: Followed,
    holding: Holding,
    answers: Answers,
    granting: Option<Granting>,
}

/// When this node last led, or answered a leader: it helped to renew no lease after that.
#[derive(Debug)]
struct Followed {
    term: Term,
    at: Ticks,
    /// The same for the terms before `term`.
    earlier_at: Ticks,
}

impl Followed {
    fn note(&mut self, term: Term, now: Ticks) {
        if term > self.term {
            self.term = term;
            self.earlier_at = self.at;
        }
        if term == self.term {
            self.at = now;
        }
    }

    fn before(&self, term: Term) -> Ticks {
        if self.term < term { self.at } else { self.earlier_at }
    }
}

impl Leases {
    pub(super) fn new(node: &Node, holders: Holders, config: &Config) -> Self {
        // The survivor of `recover` may lack the newest grants.
        let begins_epoch =
            node.epoch != Epoch::default() && config.identities() == [node.identity()];
        plant!(node.settings, RecoveryIgnoresLeases, begins_epoch = false);
        Self {
            was_granted: !holders.is_empty(),
            holders,
            released: BTreeSet::new(),
            unknown_until: if begins_epoch { node.now + LEASE_WAIT_MS } else { 0 },
            covered: Index(0),
            // An earlier process of this node may have answered a leader until now.
            followed: Followed { term: Term(0), at: node.now, earlier_at: node.now },
            holding: Holding::default(),
            answers: Answers::default(),
            granting: None,
        }
    }

    pub(super) fn holders(&self) -> &Holders {
        &self.holders
    }

    /// True while leases of an earlier epoch may last. A newcomer would not know that.
    pub(super) fn may_have_unknown(&self, now: Ticks) -> bool {
        now < self.unknown_until
    }

    /// An append of this term has come.
    pub(super) fn follow(&mut self, term: Term, now: Ticks) {
        self.followed.note(term, now);
    }

    /// The holders that may read, except for this process, which shows what it has applied.
    fn others(&self, node: &Node) -> impl Iterator<Item = (Index, Holder)> {
        let own = node.holder();
        self.holders
            .iter()
            .filter(move |(grant, holder)| *holder != own && !self.released.contains(grant))
    }

    fn is_unused(&self, node: &Node) -> bool {
        self.holders.is_empty()
            && node.lease_wanted_until <= node.now
            && self.answers.is_empty()
            && self.granting.as_ref().is_none_or(Granting::is_idle)
    }
}

impl Node {
    pub(super) fn holder(&self) -> Holder {
        Holder { identity: self.identity(), run: self.settings.run }
    }
}

impl Member {
    /// Applies a grant.
    pub(super) fn lease_granted(&mut self, node: &Node, grant: Index, holder: Holder) {
        self.leases.holders.grant(grant, holder);
        self.leases.was_granted = true;
        if holder == node.holder() {
            self.leases.holding.renew_soon();
        }
        if let Some(granting) = &mut self.leases.granting
            && self.applied_term == self.core.term()
            && self.leases.holders.get(grant).is_some()
        {
            granting.begin(grant, node.now);
        }
    }

    /// Applies the end of a grant.
    pub(super) fn lease_ended(&mut self, grant: Index) {
        self.leases.holders.end(grant);
        self.forget_ended_leases();
    }

    /// An image replaces the applied state.
    pub(super) fn adopt_holders(&mut self, _node: &Node, holders: Holders) {
        plant!(_node.settings, HoldersLostInImage, holders = Holders::default());
        self.leases.was_granted |= !holders.is_empty();
        self.leases.holders = holders;
        self.forget_ended_leases();
    }

    fn forget_ended_leases(&mut self) {
        let Leases { holders, released, granting, .. } = &mut self.leases;
        released.retain(|grant| holders.get(*grant).is_some());
        if let Some(granting) = granting {
            granting.keep_only(holders);
        }
    }

    pub(super) fn hear_of_leases(&mut self, node: &mut Node, from: Identity, said: LeaseMessage) {
        match said {
            LeaseMessage::Ask { token, run } => self.read_asked(from, token, Some(run)),
            LeaseMessage::Renewed { token, index, term, grant } => {
                self.read_answered(node, token, (index, term), Some(grant));
            }
            LeaseMessage::Report { run, applied, is_waiting } => {
                if let Some(granting) = &mut self.leases.granting {
                    granting.hear(Holder { identity: from, run }, applied, is_waiting);
                }
            }
            // True for ever, whoever leads by now.
            LeaseMessage::Covered { index } => self.leases.covered = self.leases.covered.max(index),
            LeaseMessage::Released { grant } => {
                if self.leases.holders.get(grant).is_some_and(|holder| holder.identity == from) {
                    self.leases.released.insert(grant);
                }
            }
            LeaseMessage::Followed { term, ago_ms } => {
                if let Some(granting) = &mut self.leases.granting {
                    granting.note_followed(from, term, node.now.saturating_sub(ago_ms));
                }
            }
        }
    }

    /// This node has a leader, which may be the same one after a broken link.
    pub(super) fn tell_leader_of_leases(&mut self, node: &mut Node, leader: Identity) {
        self.leases.answers.report_again();
        if leader != node.identity() && !self.leases.holders.is_empty() {
            let term = self.core.term();
            let ago_ms = node.now - self.leases.followed.before(term);
            // Once the term is stored, this node answers no earlier leader, even after a restart.
            self.promise(node, leader, PeerMessage::Lease(LeaseMessage::Followed { term, ago_ms }));
        }
    }

    /// At the end of a turn, before its question and its window leave.
    pub(super) fn prepare_leases(&mut self, node: &mut Node) {
        if !self.leases.is_unused(node) {
            self.keep_lease(node);
        }
    }

    /// At the end of a turn, once all is applied that can be.
    pub(super) fn settle_leases(&mut self, node: &mut Node) {
        if !self.leases.is_unused(node) {
            self.cover_for_all(node);
            self.release_answers(node);
            self.report_to_leader(node);
        }
    }

    /// When the leases need the next turn.
    pub(super) fn lease_deadline(&self, node: &Node) -> Ticks {
        if self.leases.is_unused(node) {
            return NEVER;
        }
        let granting = self.leases.granting.as_ref();
        let end = granting.map_or(NEVER, |granting| granting.next_end(&self.leases.holders));
        // An end that is due waits for long work.
        let end = if end <= node.now { self.last_round + ROUND_MS } else { end };
        end.min(self.renewal_deadline(node)).min(self.answer_deadline())
    }

    /// A listed node that is, or may be, of a release without leases. It would stop at the first
    /// grant in its log, and so acknowledge nothing that follows.
    pub(super) fn node_without_leases(&self, node: &Node) -> Option<NodeId> {
        let knows = |id: NodeId| {
            let unmet = id == node.identity().node || self.leases.was_granted;
            node.knows_leases.get(&id).copied().unwrap_or(unmet)
        };
        node.roster.iter().map(|(id, _)| id).find(|id| !knows(*id))
    }

    pub(super) fn assert_lease_invariants(&self) {
        let Leases { holders, released, granting, .. } = &self.leases;
        debug_assert_eq!(granting.is_some(), self.is_leading(), "only a leader grants leases");
        debug_assert!(
            released.iter().all(|grant| holders.get(*grant).is_some()),
            "an ended grant counts as released"
        );
    }
}
