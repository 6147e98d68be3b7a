//! Nodes whose disks may have lost entries that they acknowledged. Must never change the log.
//!
//! Such a node keeps its identity, follows a leader and acknowledges like any other. It knows a
//! *bound*: the end of the newest log that it may have had.
//!
//! 1. It votes as if it still had that log, also for itself. So Raft's election restriction holds
//!    as if nothing was lost.
//! 2. An append from the leader of the bound's term lowers the bound. That leader has discarded the
//!    node's acknowledgements when it reconnected, so only those entries can rest on them that the
//!    leader has committed, or has stored and thus offered for early commit.
//! 3. For a log between its own and the bound, the node gives a *qualified* vote. That counts only
//!    if every member votes for the candidate. Then no member has a newer log or follows an earlier
//!    leader, and waiting could not bring an entry back.
//!
//! The bound ends once the stored log has reached it.
//!
//! A disk that was restored from a copy has also lost its term and vote. Its node takes no part
//! until every member has sent a [`Report`]. Each candidate and leader that it may have answered is
//! among them, so the newest reported term bounds its votes and its log.
//!
//! "Every member" includes learners, and the members of the previous configuration while the newest
//! is not committed. A learner may have got a rank in the lost entries, and the previous
//! configuration may have elected another leader. Every connected peer must vote too, as it may be
//! a newer incarnation of a member. The driver excuses those that can have no log to offer.

use std::collections::{BTreeMap, BTreeSet};

use quorate_planted::plant;

use super::{Campaign, Core, State};
use crate::output::{Input, Output};
use crate::plausible::NUMBER_MAX;
use crate::types::{Body, Config, Entry, EntryIndex, Identity, LogEnd, NodeId, Term};

/// A member's account of its state, for a node whose disk was restored from a copy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Report {
    /// The end of its log.
    pub end: LogEnd,
    /// Its term.
    pub term: Term,
    /// Its [`Core::deciding_config`].
    pub config: Config,
}

impl Core {
    /// The disk has kept term and vote, but its log may have reached to `bound`. Call it before the
    /// first step. An index of [`EntryIndex::UNKNOWN`] stands for any number of entries.
    pub fn may_have_had(&mut self, bound: LogEnd) {
        self.bound = self.bound.max(Some(bound));
    }

    /// The bound, until the stored log has reached it.
    pub const fn bound(&self) -> Option<LogEnd> {
        self.bound
    }

    /// Gives up the lost entries beyond `newest`, the newest log of a connected peer. Commits that
    /// only absent members still hold can be overwritten.
    pub fn accept_loss(&mut self, newest: LogEnd) {
        self.bound = self.bound.min(Some(newest.max(self.log.end())));
    }

    /// Whether a quorum is connected and has no leader. A restored node must also reach a quorum of
    /// the newest reported log, or the others may be committing without it.
    pub fn is_quorum_waiting(&self) -> bool {
        let is_here = |who| who == self.identity || self.connected.contains(&who);
        self.leader().is_none()
            && self.connected_quorum()
            && self.newer_report().is_none_or(|newer| newer.config.is_quorum(is_here))
    }

    /// Names the members and peers that rule 3 does not wait for.
    pub fn excuse_voters(&mut self, excused: BTreeSet<Identity>) {
        self.excused = excused;
    }

    /// The newest configuration, joined with the previous one while it is not committed. For a
    /// restored node it is that of the newest reported log, until its own log is as new.
    pub fn deciding_config(&self) -> Config {
        if let Some(newer) = self.newer_report() {
            return newer.config.clone();
        }
        let (index, newest) = self.log.config();
        let is_settled = index <= self.commit || newest.is_joint();
        plant!(self.settings, PreviousMembersIgnored, is_settled = true);
        if is_settled {
            return newest.clone();
        }
        let (_, previous) = self.log.config_as_of(EntryIndex(index.0 - 1));
        Config { next: Some(newest.current.clone()), ..Config::of(previous.current.clone()) }
    }

    /// The members that may have lost entries, if they keep this node from being elected.
    pub fn blocked_by(&self) -> Option<Vec<Identity>> {
        let State::PreCandidate(campaign) = &self.state else { return None };
        let is_here = |who| who == self.identity || self.connected.contains(&who);
        let lacks = |who| is_here(who) && self.is_qualified(campaign, who);
        let is_blocked =
            self.connected_quorum() && !self.is_quorum(|who| is_here(who) && !lacks(who));
        let members = self.config().identities().into_iter();
        is_blocked.then(|| members.filter(|who| lacks(*who)).collect())
    }

    /// The connected voters that have not granted this node's pre-vote. As a rule, each of them
    /// follows a leader or has a newer log.
    pub fn unwilling_voters(&self) -> Vec<Identity> {
        let State::PreCandidate(campaign) = &self.state else { return Vec::new() };
        let unwilling = self.connected.difference(&campaign.granted).copied();
        unwilling.filter(|who| self.config().rank_of(*who) > 0).collect()
    }

    /// This node's answer to a node whose disk was restored.
    pub fn report(&self) -> Report {
        Report { end: self.log.end(), term: self.term(), config: self.deciding_config() }
    }

    /// The configuration of the newest known log. Members of older ones may be gone for good.
    pub fn newest_config(&self, reports: &BTreeMap<NodeId, Report>) -> Config {
        let newest = reports.values().max_by_key(|report| report.end);
        let newer = newest.filter(|report| report.end > self.log.end());
        newer.map_or_else(|| self.deciding_config(), |report| report.config.clone())
    }

    /// The members whose reports a restored node still needs. Any incarnation answers for its node.
    pub fn unreported(&self, reports: &BTreeMap<NodeId, Report>) -> Vec<Identity> {
        let mut members = self.newest_config(reports).identities();
        members.retain(|who| who.node != self.identity.node && !reports.contains_key(&who.node));
        plant!(self.settings, OneReportIsEnough, members.retain(|_| reports.is_empty()));
        members
    }

    /// Keeps the report of the newest log, as it may name members that this node has forgotten.
    pub fn keep_newest(&mut self, reports: &BTreeMap<NodeId, Report>) {
        self.reported = reports.values().max_by_key(|report| report.end).cloned();
    }

    /// The input with which a restored node takes part again, once it has these reports.
    pub fn forgotten(&self, reports: &BTreeMap<NodeId, Report>) -> Input {
        let term = reports.values().map(|report| report.term).fold(self.term(), Term::max);
        Input::Forgot { bound: (term, EntryIndex::UNKNOWN), term }
    }

    fn newer_report(&self) -> Option<&Report> {
        self.reported.as_ref().filter(|report| report.end > self.log.end())
    }

    /// This node may have forgotten entries up to `bound`, and votes up to `term`.
    pub(super) fn forgot(&mut self, bound: LogEnd, term: Term, out: &mut Vec<Output>) {
        if term.0 > NUMBER_MAX || !matches!(self.state, State::Follower) {
            return;
        }
        if term > self.term() {
            self.become_follower(term, out);
        }
        self.may_have_had(bound);
        self.has_forgotten = true;
        // It may have cast this vote already. That matters once its votes are no longer qualified.
        self.hard.vote.get_or_insert(self.identity);
        self.stage_hard();
    }

    /// Whether this node may have had a newer log than one with this end.
    pub(super) fn may_have_had_more_than(&self, end: LogEnd) -> bool {
        plant!(self.settings, LostEntriesIgnored, return false);
        self.bound > Some(end)
    }

    /// Rule 2. `vouched` is the greater of the leader's commit and its stored entries.
    pub(super) fn bound_by_leader(&mut self, vouched: EntryIndex, entries: &[Entry]) {
        plant!(self.settings, BoundByOwnLog, vouched = self.log.last().0);
        let end = Some((self.term(), vouched));
        // A winner at the arbiter begins a term without a vote, so no report need have shown that
        // term. It must not use the same win again before it has all that the leader has.
        if self.has_forgotten && self.bound.is_some() && self.meets_arbiter(entries) {
            self.has_forgotten = false;
            self.bound = end;
        }
        self.bound = self.bound.min(end);
    }

    fn meets_arbiter(&self, entries: &[Entry]) -> bool {
        let has_one = |it: &Entry| matches!(&it.body, Body::Config(new) if new.arbiter.is_some());
        self.config().arbiter.is_some() || entries.iter().any(has_one)
    }

    pub(super) fn end_bound_if_stored(&mut self) {
        let Some(bound) = self.bound else { return };
        let stored = (self.log.term_at(self.durable).unwrap_or_default(), self.durable);
        if stored >= bound && self.is_term_durable() {
            (self.bound, self.reported) = (None, None);
            self.has_forgotten = false;
        }
    }

    /// Whether these votes, with this node's own, elect it: rules 1 and 3.
    pub(super) fn is_won(&self, campaign: &Campaign) -> bool {
        let has_voted = |who| who == self.identity || campaign.granted.contains(&who);
        if self.is_quorum(|who| has_voted(who) && !self.is_qualified(campaign, who)) {
            return true;
        }
        if !self.is_quorum(has_voted) {
            return false;
        }
        let members = self.deciding_config().identities();
        plant!(
            self.settings,
            LearnersIgnored,
            members =
                Vec::from_iter(members.into_iter().filter(|it| self.config().rank_of(*it) > 0))
        );
        plant!(self.settings, QualifiedVoteCounts, return true);
        let mut all = members.iter().chain(&self.connected);
        all.all(|who| has_voted(*who) || self.excused.contains(who))
    }

    /// Whether the campaign may need every member's vote.
    pub(super) fn needs_all(&self, campaign: &Campaign) -> bool {
        let mut voters = campaign.granted.iter().chain([&self.identity]);
        voters.any(|who| self.is_qualified(campaign, *who))
    }

    fn is_qualified(&self, campaign: &Campaign, voter: Identity) -> bool {
        if voter == self.identity {
            return self.may_have_had_more_than(self.log.end());
        }
        campaign.qualified.contains(&voter)
    }
}
