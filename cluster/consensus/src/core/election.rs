//! Elections: terms, votes and deadlines.
//!
//! A follower that loses its leader first runs a *pre-vote*, which changes no term or vote, and
//! campaigns only when a quorum would vote for it. Otherwise a node that cannot win would raise its
//! term with each attempt, and that term would depose a working leader.
//!
//! The completeness of the logs decides which members can win. Deadlines decide the order in which
//! they try, so that votes are seldom split: each member waits one *slot* per connected member that
//! is preferred to it (higher rank, else lower identity), and jitter spreads the rest. After a
//! broken connection to the leader a slot is a fiftieth of the election timeout, so that losing a
//! leader costs milliseconds. If the leader is merely silent, the follower first waits the whole
//! timeout. Slow disks and failed elections lengthen the waits: see `patience`.
//!
//! A *reserve* is a member that should lead only if no other can. It waits for one more election
//! before it tries, unless a candidate's log turns out to be older than its own. Only its deadlines
//! differ, so it is as safe as any member.
//!
//! Must never touch the log beyond reading its end.

use std::collections::BTreeSet;

use quorate_planted::plant;

use super::{Campaign, Core, Following, State, mix};
use crate::output::{Output, Refusal, StepDown};
use crate::plausible::NUMBER_MAX;
use crate::types::{Body, EntryIndex, HardState, Identity, MessageBody, Term, Ticks};

/// A member's answer to a pre-vote or a vote.
#[derive(Clone, Copy)]
pub(super) struct Ballot {
    pub(super) from: Identity,
    pub(super) granted: bool,
    /// It may have had a newer log than the candidate; see `loss`.
    pub(super) is_qualified: bool,
}

impl Campaign {
    fn note_qualification(&mut self, ballot: Ballot) {
        if ballot.is_qualified {
            self.qualified.insert(ballot.from);
        } else {
            self.qualified.remove(&ballot.from);
        }
    }
}

impl Core {
    /// Names the reserves, possibly this node among them: see the module.
    pub fn set_reserves(&mut self, reserves: BTreeSet<Identity>) {
        self.reserves = reserves;
    }

    /// Whether this member is a reserve.
    pub fn is_reserve(&self, member: Identity) -> bool {
        self.reserves.contains(&member)
    }

    pub(super) fn tick_election(&mut self, out: &mut Vec<Output>) {
        match &self.state {
            State::Follower if self.now >= self.election_at => {
                self.following.leader = None;
                if !self.may_campaign() {
                    self.election_at = self.patient_at();
                } else if self.is_reserve(self.identity) && !self.following.has_stood_back {
                    self.following.has_stood_back = true;
                    self.election_at = self.now.saturating_add(self.election_time());
                } else {
                    self.pre_campaign(out);
                }
            }
            State::PreCandidate(campaign) if self.now >= campaign.ask_at => {
                if self.may_campaign() {
                    self.ask(out);
                    self.count_pre_votes(out);
                } else {
                    self.wait_as_follower(self.patient_at());
                }
            }
            State::Candidate(_) if self.now >= self.election_at && !self.is_term_durable() => {
                self.election_at = self.give_up_at(); // no request has left yet
            }
            State::Candidate(_) if self.now >= self.election_at => {
                self.wait_as_follower(self.now);
                self.tick_election(out);
            }
            State::Candidate(campaign) if self.now >= campaign.ask_at => self.ask(out),
            _ => {}
        }
    }

    pub(super) fn peer_up(&mut self, peer: Identity, out: &mut Vec<Output>) {
        if peer == self.identity {
            return;
        }
        self.connected.insert(peer);
        self.recount_connected();
        match self.state {
            State::Leader(_) => self.follower_reconnected(peer, out),
            State::Follower if self.following.leader.is_none() && self.connected_quorum() => {
                // An existing leader would send a heartbeat before then.
                let soon = self.quick_at() + 2 * self.settings.heartbeat_interval;
                self.election_at = self.election_at.min(soon);
            }
            _ => {}
        }
    }

    pub(super) fn peer_down(&mut self, peer: Identity, out: &mut Vec<Output>) {
        self.connected.remove(&peer);
        self.recount_connected();
        if matches!(self.state, State::Leader(_)) {
            self.follower_disconnected(peer);
            // Check-quorum (see `tick_leader`), without waiting for the timeout.
            if !self.connected_quorum() {
                self.step_down(StepDown::LostQuorum, out);
            }
        } else if self.following.leader == Some(peer) {
            self.following.leader = None;
            self.election_at = self.election_at.min(self.quick_at());
        } else if self.awaits_winner() && self.hard.vote == Some(peer) {
            // The candidate is gone, so slow disks are no reason to wait for it.
            self.election_at = self.election_at.min(self.patient_at());
        }
    }

    pub(super) fn on_pre_vote(
        &mut self,
        from: Identity,
        term: Term,
        last: (EntryIndex, Term),
        transfer: bool,
        out: &mut Vec<Output>,
    ) {
        let leads = matches!(self.state, State::Leader(_));
        // Stickiness: one candidate's bad link is no reason to replace a leader that works.
        let willing = !leads && (transfer || !self.leader_is_alive());
        let granted = term > self.term() && willing && self.is_up_to_date(last);
        if willing && !self.is_up_to_date(last) && !self.is_entitled() {
            self.following.is_asked_in_vain = true;
        }
        let is_idle = matches!(self.state, State::Follower);
        if willing && is_idle && !self.is_up_to_date(last) && self.is_reserve(self.identity) {
            self.following.has_stood_back = true;
            self.election_at = self.election_at.min(self.quick_at());
        }
        if granted && is_idle && !std::mem::replace(&mut self.following.has_yielded, true) {
            // The request for the vote comes only after the candidate's disk has answered. A
            // campaign of this node until then would split the votes.
            self.election_at = self.election_at.max(self.now.saturating_add(self.yield_time()));
        }
        // A grant names the campaign that it is for. A refusal carries this node's term, or else a
        // candidate with an older term would be refused for ever.
        let term = if granted { term } else { self.term() };
        let body = match self.may_have_had_more_than((last.1, last.0)) {
            true => MessageBody::QualifiedAnswer { pre_vote: true, granted },
            false => MessageBody::PreVoteAnswer { granted },
        };
        self.send(from, term, body, self.hard_sequence, out);
    }

    pub(super) fn on_pre_vote_answer(&mut self, ballot: Ballot, term: Term, out: &mut Vec<Output>) {
        let asked = Term(self.term().0 + 1);
        let State::PreCandidate(campaign) = &mut self.state else { return };
        campaign.note_qualification(ballot);
        if ballot.granted && term == asked {
            campaign.granted.insert(ballot.from);
            self.count_pre_votes(out);
        } else if !ballot.granted {
            campaign.granted.remove(&ballot.from);
        }
    }

    pub(super) fn on_vote(
        &mut self,
        from: Identity,
        term: Term,
        last: (EntryIndex, Term),
        out: &mut Vec<Output>,
    ) {
        if term > self.term() {
            return; // Not adopted: a live leader must not be disturbed.
        }
        // The first answer may have been lost, so the same candidate gets the vote again.
        let repeated = self.hard.vote == Some(from);
        // One vote a term, so two candidates cannot both reach a quorum. No vote once the term has
        // a leader, as no other candidate can win it.
        let free = self.hard.vote.is_none() && self.following.source.is_none();
        plant!(self.settings, VoteTwiceInTerm, free = !matches!(self.state, State::Leader(_)));
        let complete = self.is_up_to_date(last);
        let granted = term == self.term() && (repeated || free && complete);
        if granted && !repeated {
            self.hard.vote = Some(from);
            self.stage_hard();
            // A campaign of this node would now spoil the election that it voted in.
            self.wait_as_follower(self.patient_at());
        }
        let body = match self.may_have_had_more_than((last.1, last.0)) {
            true => MessageBody::QualifiedAnswer { pre_vote: false, granted },
            false => MessageBody::VoteAnswer { granted },
        };
        self.send(from, self.term(), body, self.hard_sequence, out);
    }

    pub(super) fn on_vote_answer(&mut self, ballot: Ballot, term: Term, out: &mut Vec<Output>) {
        let Ballot { from, granted, .. } = ballot;
        if term != self.term() {
            return;
        }
        let State::Candidate(campaign) = &mut self.state else { return };
        if granted {
            plant!(self.settings, VoteCountedTwice, {
                self.log.config().1.count_again(from, &mut campaign.granted);
            });
            // A set, because answers can be duplicated and each voter must count once.
            campaign.granted.insert(from);
            campaign.note_qualification(ballot);
            self.count_votes(out);
        } else {
            campaign.refused.insert(from);
            let refused = campaign.refused.clone();
            let granted = campaign.granted.clone();
            let is_there = |who| who == self.identity || self.connected.contains(&who);
            let may_grant = |who| is_there(who) && !refused.contains(&who);
            // A campaign that cannot be won any more ends now, so a split vote costs no timeout.
            if !self.is_quorum(|who| granted.contains(&who) || may_grant(who)) {
                self.wait_as_follower(self.retry_at());
            }
        }
    }

    pub(super) fn on_timeout_now(&mut self, from: Identity, term: Term, out: &mut Vec<Output>) {
        // A transfer skips the pre-vote, which the followers of a live leader would refuse. So only
        // this term's leader may ask for one: a delayed request must not depose a later leader.
        let from_leader = term == self.term() && self.following.source == Some(from);
        if from_leader && matches!(self.state, State::Follower) && self.may_campaign() {
            self.campaign(true, out);
        }
    }

    /// The term and the vote are stored, so messages leave only now: the wait for the outcome of
    /// the election begins.
    pub(super) fn vote_stored(&mut self) {
        if matches!(self.state, State::Candidate(_)) {
            self.election_at = self.give_up_at();
        } else if self.awaits_winner() {
            self.election_at = self.patient_at().saturating_add(self.extra_patience());
        }
    }

    /// Whether this follower has voted for another node, and has heard of no leader since.
    fn awaits_winner(&self) -> bool {
        matches!(self.state, State::Follower)
            && self.following.source.is_none()
            && self.hard.vote.is_some_and(|candidate| candidate != self.identity)
    }

    /// Becomes leader once a quorum has voted. This node's own vote counts once it is durable.
    pub(super) fn count_votes(&mut self, out: &mut Vec<Output>) {
        let State::Candidate(campaign) = &self.state else { return };
        // Even if the other votes suffice: a leader that forgot its term in a crash could win it
        // again, and write different entries under the same index and term.
        if self.is_term_durable() && (campaign.is_alone || self.is_won(campaign)) {
            let first =
                if campaign.is_alone { Body::Config(self.alone_config()) } else { Body::Noop };
            self.become_leader(first, out);
        }
    }

    /// Enters a higher term as a follower without a known leader.
    pub(super) fn become_follower(&mut self, term: Term, out: &mut Vec<Output>) {
        assert!(term > self.term(), "term from {:?} to {term:?}", self.term());
        match self.state {
            State::Leader(_) => self.step_down(StepDown::HigherTerm, out),
            State::PreCandidate(_) | State::Candidate(_) => self.wait_as_follower(self.retry_at()),
            State::Follower => {}
        }
        self.enter_term(HardState { term, vote: None });
    }

    /// Stops leading. The current term stays without a leader.
    pub(super) fn step_down(&mut self, reason: StepDown, out: &mut Vec<Output>) {
        let state = std::mem::replace(&mut self.state, State::Follower);
        let State::Leader(leading) = state else { return };
        self.election_at = self.patient_at();
        for read in leading.reads {
            let reason = Refusal::NotLeader { leader: None };
            out.push(Output::ReadRefused { token: read.token, reason });
        }
        out.push(Output::SteppedDown { reason });
    }

    /// Stops leading or campaigning because of the veto.
    pub(super) fn stop_campaigning(&mut self, out: &mut Vec<Output>) {
        match self.state {
            State::Leader(_) => self.step_down(StepDown::Vetoed, out),
            State::PreCandidate(_) | State::Candidate(_) => {
                self.wait_as_follower(self.patient_at());
            }
            State::Follower => {}
        }
    }

    /// Becomes a follower in the same term, with a pre-vote due at `election_at`. Not for a leader.
    pub(super) fn wait_as_follower(&mut self, election_at: Ticks) {
        assert!(!matches!(self.state, State::Leader(_)), "a leader steps down instead");
        self.state = State::Follower;
        self.election_at = election_at;
    }

    /// Whether this node leads, or has heard from its leader within the election timeout.
    pub(super) fn leader_is_alive(&self) -> bool {
        if matches!(self.state, State::Leader(_)) {
            return true; // Check-quorum ends this state within an election timeout.
        }
        let silent_at = self.following.heard_at.saturating_add(self.settings.election_timeout);
        self.following.leader.is_some() && self.now < silent_at
    }

    /// When to suspect the leader, if its last message arrived just now.
    pub(super) fn patient_at(&self) -> Ticks {
        let slot = (self.settings.election_timeout / 8).max(1);
        let wait = self.settings.election_timeout + self.preferred() * slot;
        self.now.saturating_add(wait + self.spread(slot))
    }

    pub(super) fn first_election_at(&self) -> Ticks {
        if self.connected_quorum() { self.now } else { self.patient_at() }
    }

    /// When to start a pre-vote after the connection to the leader broke.
    fn quick_at(&self) -> Ticks {
        let slot = self.quick_slot();
        self.now.saturating_add(self.preferred() * slot + self.spread(slot))
    }

    /// When to start the next pre-vote after a lost campaign.
    fn retry_at(&self) -> Ticks {
        let slot = self.quick_slot();
        self.now.saturating_add(slot + self.spread(8 * slot))
    }

    /// When a candidate gives up, if its requests leave just now.
    fn give_up_at(&self) -> Ticks {
        let wait = self.settings.election_timeout.saturating_add(self.extra_patience());
        self.now.saturating_add(wait).saturating_add(self.spread(wait / 2))
    }

    fn quick_slot(&self) -> Ticks {
        (self.settings.election_timeout / 50).max(1)
    }

    fn ask_interval(&self) -> Ticks {
        (self.settings.election_timeout / 10).max(1)
    }

    /// How many connected members should campaign before this one.
    fn preferred(&self) -> u64 {
        let config = self.config();
        let own = config.rank_of(self.identity);
        let is_preferred = |other: &Identity| {
            let rank = config.rank_of(*other);
            (rank > own || rank == own && rank > 0 && *other < self.identity)
                && !self.is_reserve(*other)
        };
        let others = self.connected.iter().filter(|other| Some(**other) != self.following.leader);
        others.filter(|other| is_preferred(other)).count() as u64
    }

    /// Jitter: a number below `range`.
    fn spread(&self, range: Ticks) -> Ticks {
        mix(self.jitter ^ self.now ^ self.term().0.rotate_left(32)) % range.max(1)
    }

    /// Whether this node is allowed to lead and is connected to a quorum. The second condition
    /// keeps a node in a partial partition from campaigning for ever.
    ///
    /// A node without rank in its newest configuration is still allowed until that configuration is
    /// committed: it may be the only holder of the entry, so that no other node could win. It wins
    /// by the votes of that configuration, in which its own vote has no weight, and steps down once
    /// the configuration is committed (Ongaro 2014, section 4.2.2).
    ///
    /// A node without rank in its own log is also allowed after it had to refuse a pre-vote because
    /// its log is newer than the candidate's. The candidate has a configuration in which this
    /// node's vote may be needed, and no node can win until a newer log replaces that
    /// configuration.
    ///
    /// A node with an overdue disk would hold up the election, and one whose vote is still being
    /// stored would compete with its own candidate.
    pub fn may_campaign(&self) -> bool {
        !self.vetoed
            && (self.is_entitled() || self.following.is_asked_in_vain)
            && self.term().0 < NUMBER_MAX
            && self.connected_quorum()
            && !self.is_late_storing()
            && (self.is_term_durable() || !self.awaits_winner())
    }

    /// Whether this node's disk has not answered for so long that another node should lead, and the
    /// connected peers are a quorum without this one.
    pub(super) fn is_late_storing(&self) -> bool {
        self.is_disk_overdue()
            && self.is_quorum(|who| who != self.identity && self.connected.contains(&who))
    }

    /// Whether a configuration that may be in force gives this node a rank.
    fn is_entitled(&self) -> bool {
        self.log.configs_since(self.commit).any(|config| config.rank_of(self.identity) > 0)
    }

    /// Whether a log with this end is at least as new as this node's log. Some voter of each quorum
    /// holds each committed entry, so no candidate wins without it. The term counts first: a longer
    /// log may end in entries that a later leader has replaced.
    fn is_up_to_date(&self, (last, last_term): (EntryIndex, Term)) -> bool {
        plant!(self.settings, VoteForAnyLog, return true);
        (last_term, last) >= self.log.end()
    }

    fn pre_campaign(&mut self, out: &mut Vec<Output>) {
        self.following.leader = None;
        self.state = State::PreCandidate(self.new_campaign(false));
        self.ask(out);
        self.count_pre_votes(out);
    }

    fn count_pre_votes(&mut self, out: &mut Vec<Output>) {
        let State::PreCandidate(campaign) = &self.state else { return };
        if self.is_won(campaign) && self.may_campaign() {
            self.campaign(false, out);
        }
    }

    fn campaign(&mut self, transfer: bool, out: &mut Vec<Output>) {
        let term = Term(self.term().0 + 1);
        self.enter_term(HardState { term, vote: Some(self.identity) });
        self.election_at = self.give_up_at();
        self.state = State::Candidate(self.new_campaign(transfer));
        self.ask(out);
    }

    /// Enters a new term, and leads it once that is stored.
    pub(super) fn campaign_alone(&mut self) {
        let term = Term(self.term().0 + 1);
        self.enter_term(HardState { term, vote: Some(self.identity) });
        self.election_at = self.give_up_at();
        let campaign = Campaign { is_alone: true, ask_at: Ticks::MAX, ..self.new_campaign(false) };
        self.state = State::Candidate(campaign);
    }

    fn new_campaign(&self, transfer: bool) -> Campaign {
        let [granted, refused, qualified] = Default::default();
        Campaign { granted, refused, qualified, ask_at: self.now, transfer, is_alone: false }
    }

    fn enter_term(&mut self, hard: HardState) {
        assert!(hard.term > self.hard.term, "term {:?} again", hard.term);
        self.hard = hard;
        self.following = Following::default();
        self.leaderless_terms = self.leaderless_terms.saturating_add(1);
        self.stage_hard();
    }

    /// Asks all connected voters that have not answered yet; answers can get lost. A qualified
    /// answer makes every member's vote matter, and the wait may be long. So all are asked again.
    fn ask(&mut self, out: &mut Vec<Output>) {
        let ask_at =
            self.now.saturating_add(self.ask_interval() + self.spread(self.ask_interval()));
        let (last, last_term) = self.log.last();
        let (term, campaign, body) = match &mut self.state {
            State::PreCandidate(campaign) => {
                let body = MessageBody::PreVote { last, last_term, transfer: false };
                (Term(self.hard.term.0 + 1), campaign, body)
            }
            State::Candidate(campaign) => {
                let transfer = campaign.transfer;
                (self.hard.term, campaign, MessageBody::Vote { last, last_term, transfer })
            }
            State::Follower | State::Leader(_) => return,
        };
        campaign.ask_at = ask_at;
        let campaign = campaign.clone();
        let needs_all = self.needs_all(&campaign);
        for &member in &self.connected {
            let counts = needs_all || self.config().rank_of(member) > 0;
            let is_final = campaign.refused.contains(&member)
                || campaign.granted.contains(&member) && !needs_all;
            if counts && !is_final {
                self.send(member, term, body.clone(), self.hard_sequence, out);
            }
        }
    }
}
