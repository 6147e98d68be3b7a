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
//! [`LEASE_MS`]: super::LEASE_MS

mod answers;
mod delays;
mod granting;
mod holding;

use std::collections::BTreeSet;

use quorate_consensus::{Config, Identity, Term, Ticks};
use quorate_engine::Index;
use quorate_planted::plant;

use super::api::NEVER;
use super::holders::{Holder, Holders, LEASE_WAIT_MS};
use super::message::LeaseMessage;
use super::node::Node;
use super::view::View;
use crate::epoch::Epoch;
use granting::Granting;
use holding::Holding;

pub(super) use answers::{Answer, Answers};
pub(super) use granting::LogState;
pub(super) use holding::LEASE_READER;

/// See the module.
#[derive(Debug)]
pub(crate) struct Leases {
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

/// What the leases ask their member to do.
#[derive(Debug)]
pub(crate) enum Effect {
    Send(Identity, LeaseMessage),
    Broadcast(LeaseMessage),
    /// Ask this node to report when it has applied this log index.
    Probe(Identity, Index),
    /// Tell the local readers until when their lease lasts.
    Show {
        until: Ticks,
    },
    /// Begin a linearizable read with the token [`LEASE_READER`].
    Renew,
    /// Give this answer: every lease shows the commit at `index`.
    Answer {
        answer: Answer,
        index: Index,
        deadline: Ticks,
        held_ms: Ticks,
    },
    /// Leave the caller in doubt: a lease may still lack the commit at `index`.
    GiveUp {
        answer: Answer,
        index: Index,
    },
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

    /// True while there is nothing to do at the end of an iteration.
    pub(super) fn is_unused(&self, node: &Node) -> bool {
        self.holders.is_empty()
            && node.lease_wanted_until <= node.now
            && self.answers.is_empty()
            && self.granting.as_ref().is_none_or(Granting::is_idle)
    }

    /// True while commits wait for this process.
    pub(super) fn is_holder(&self, node: &Node) -> bool {
        self.own_grant(node).is_some()
    }

    pub(super) fn has_applied_grant(&self) -> bool {
        self.was_granted
    }

    /// Applies a grant.
    pub(super) fn granted(&mut self, view: &View<'_>, grant: Index, holder: Holder) {
        let View { node, core, .. } = *view;
        self.holders.grant(grant, holder);
        self.was_granted = true;
        if holder == node.holder() {
            self.holding.renew_soon();
        }
        if let Some(granting) = &mut self.granting
            && view.applied_term == core.term()
            && self.holders.get(grant).is_some()
        {
            granting.begin(grant, node.now);
        }
    }

    /// Applies the end of a grant.
    pub(super) fn ended(&mut self, grant: Index) {
        self.holders.end(grant);
        self.forget_ended_leases();
    }

    /// An image replaces the applied state.
    pub(super) fn adopt_holders(&mut self, _node: &Node, holders: Holders) {
        plant!(_node.settings, HoldersLostInImage, holders = Holders::default());
        self.was_granted |= !holders.is_empty();
        self.holders = holders;
        self.forget_ended_leases();
    }

    fn forget_ended_leases(&mut self) {
        let Leases { holders, released, granting, .. } = self;
        released.retain(|grant| holders.get(*grant).is_some());
        if let Some(granting) = granting {
            granting.keep_only(holders);
        }
    }

    /// A node says how far it has applied the log.
    pub(super) fn hear_applied(&mut self, node: &Node, from: Identity, applied: Index) {
        if let Some(granting) = &mut self.granting {
            granting.hear_applied(from, applied, node.now);
        }
    }

    pub(super) fn link_broke(&mut self, peer: Identity) {
        self.granting.iter_mut().for_each(|granting| granting.link_broke(peer));
    }

    pub(super) fn receive(
        &mut self,
        node: &Node,
        from: Identity,
        said: LeaseMessage,
    ) -> Vec<Effect> {
        match said {
            LeaseMessage::Ask { .. } | LeaseMessage::Renewed { .. } => {} // these are reads
            LeaseMessage::Report { run, applied, is_waiting } => {
                if let Some(granting) = &mut self.granting {
                    granting.hear(Holder { identity: from, run }, applied, is_waiting);
                }
            }
            // True for ever, whoever leads by now.
            LeaseMessage::Covered { index } => self.covered = self.covered.max(index),
            LeaseMessage::Released { grant } if self.own_grant(node) == Some(grant) => {
                return self.release(node);
            }
            LeaseMessage::Released { grant } => {
                if self.holders.get(grant).is_some_and(|holder| holder.identity == from) {
                    self.released.insert(grant);
                }
            }
            LeaseMessage::Followed { term, ago_ms } => {
                if let Some(granting) = &mut self.granting {
                    granting.note_followed(from, term, node.now.saturating_sub(ago_ms));
                }
            }
        }
        Vec::new()
    }

    /// This node has a leader, which may be the same one after a broken link. The message for it
    /// must wait until the term is stored: only then does this node answer no earlier leader.
    pub(super) fn leader_found(
        &mut self,
        view: &View<'_>,
        leader: Identity,
    ) -> Option<LeaseMessage> {
        self.answers.report_again();
        if leader == view.node.identity() || self.holders.is_empty() {
            return None;
        }
        let term = view.core.term();
        Some(LeaseMessage::Followed { term, ago_ms: view.node.now - self.followed.before(term) })
    }

    /// At the end of an iteration, once all is applied that can be. A leader gives the time of its
    /// longest recent commit.
    pub(super) fn settle(&mut self, view: &View<'_>, commit_ms: Option<Ticks>) -> Vec<Effect> {
        let mut out = Vec::new();
        self.cover_for_all(view.node, commit_ms, &mut out);
        self.release_answers(view.node, &mut out);
        self.report_to_leader(view, &mut out);
        out
    }

    /// When the leases need the next iteration.
    pub(super) fn deadline(&self, view: &View<'_>, next_round: Ticks, is_renewing: bool) -> Ticks {
        let granting = self.granting.as_ref();
        let end = granting.map_or(NEVER, |granting| granting.next_end(&self.holders));
        // An end that is due waits for long work.
        let end = if end <= view.node.now { next_round } else { end };
        end.min(self.renewal_deadline(view, is_renewing)).min(self.answer_deadline(next_round))
    }

    pub(super) fn assert_invariants(&self, is_leading: bool) {
        let Leases { holders, released, granting, .. } = self;
        debug_assert_eq!(granting.is_some(), is_leading, "only a leader grants leases");
        debug_assert!(
            released.iter().all(|grant| holders.get(*grant).is_some()),
            "an ended grant counts as released"
        );
    }
}
