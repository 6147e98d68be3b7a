//! The follower's side of the log: storing entries, and proving commits without the leader.
//!
//! # Early commit
//!
//! An append carries the entry index up to which the leader's own log is durable. A follower that
//! durably holds such an entry of the leader's *current* term knows of two copies: the leader's and
//! its own. If their ranks are a quorum, the entry is committed, and the follower need not wait for
//! the leader to say so.
//!
//! This is safe because it is Raft's commit rule, checked by another node. An entry is committed by
//! the fact that a quorum has stored it in the term that made it, whoever learns of that first.
//! Each later leader needs the vote of one of these two nodes, and neither votes for a log without
//! the entry. Each condition is needed:
//! - *current term*: an entry of an earlier term can be replaced although a quorum holds it (the
//!   figure 8 case of the Raft paper).
//! - *verified*: only the prefix known to equal the leader's log counts; a longer log on the
//!   follower may end in a stale suffix.
//! - *durable on both sides*: a copy that a crash may lose does not count. The follower's term must
//!   be stored too, as for any acknowledgement.
//! - *quorum by the configuration of the verified prefix*: a stale suffix may hold a configuration
//!   that was never committed. If the leader's log continues with a newer configuration, each
//!   quorum of that one shares a member with these two nodes, as for any two consecutive
//!   configurations. A second change is logged only once the first, and so this entry, is
//!   committed.
//!
//! # Receipts
//!
//! An answer usually waits for the disk. If the disk is late, the leader would take this node for
//! dead and stop sending. So the node answers at once with a *receipt*, and again whenever more is
//! stored. A receipt promises only facts that are durable already: the stored part of the verified
//! prefix, and nothing at all before the term is stored. It also reports the entries that are in
//! memory, which keeps the appends coming and never counts in a quorum.
//!
//! Must never send anything but answers.

use quorate_planted::plant;

use super::{Core, State};
use crate::output::Output;
use crate::types::{Entry, EntryIndex, Identity, MessageBody, Term};

/// How an append relates to this node's log.
enum Fit {
    /// No leader of this term can have sent the append.
    Impossible,
    /// This log is missing the entry before the append's first one, or has another entry there.
    Mismatch,
    /// The logs agree up to this index. Later entries must be appended, after dropping any entries
    /// in their place.
    Behind(EntryIndex),
}

impl Core {
    /// The end of the part of this log that is known to equal the leader's.
    pub fn verified(&self) -> EntryIndex {
        self.following.verified
    }

    /// Whether the leader has told this follower of entries that have not arrived.
    pub fn lacks_entries(&self) -> bool {
        let following = &self.following;
        following.leader_commit.max(following.leader_durable) > following.verified
    }

    /// The newest entry that is known to be committed, even if it has not arrived.
    pub fn known_commit(&self) -> EntryIndex {
        self.commit.max(self.following.leader_commit)
    }

    pub(super) fn on_append(
        &mut self,
        from: Identity,
        term: Term,
        body: MessageBody,
        out: &mut Vec<Output>,
    ) {
        let MessageBody::Append { previous, previous_term, entries, commit, durable, round } = body
        else {
            return;
        };
        if term < self.term() {
            // The answer's term makes a deposed leader step down. It carries no round: the sender
            // may lead this term too, where the round would confirm other reads.
            self.answer(from, (self.commit, Term(0)), false, 0, out);
            return;
        }
        if !self.accept_leader(from) {
            return;
        }
        // A question does not say how much the leader has.
        if durable.0 > 0 {
            self.bound_by_leader(commit.max(durable), &entries);
        }
        if let Some(at) = self.contradiction((previous, previous_term), &entries, commit) {
            out.push(Output::Contradicted { by: from, at });
            return;
        }
        match self.fit(previous, previous_term, &entries) {
            Fit::Impossible => {}
            Fit::Mismatch => {
                let guess = self.log.agreement(EntryIndex(previous.0 - 1), previous_term);
                if self.is_disk_late() {
                    self.answer_at_once(from, guess, false, round, out);
                } else {
                    self.answer(from, guess, false, round, out);
                }
            }
            Fit::Behind(same) => {
                let end = EntryIndex(previous.0 + entries.len() as u64);
                self.store(same, entries, out);
                let following = &mut self.following;
                let has_grown = end > following.verified;
                following.verified = following.verified.max(end);
                following.leader_commit = following.leader_commit.max(commit);
                following.leader_durable = following.leader_durable.max(durable);
                let verified = following.verified;
                let is_starved = !has_grown && following.leader_commit > verified;
                following.starved_at = is_starved.then(|| following.starved_at.unwrap_or(self.now));
                self.acknowledge(from, round, out);
                self.commit_as_follower(out);
            }
        }
    }

    /// More is stored: tells the leader, if it got only receipts for it.
    pub(super) fn answer_as_owed(&mut self, out: &mut Vec<Output>) {
        let (Some(round), Some(leader)) = (self.following.owed_round, self.following.source) else {
            return;
        };
        if self.persisted == self.sequence {
            self.following.owed_round = None;
        }
        self.send_receipt(leader, round, out);
    }

    /// Answers an accepted append.
    fn acknowledge(&mut self, to: Identity, round: u64, out: &mut Vec<Output>) {
        if !self.is_disk_late() {
            let verified = self.following.verified;
            let verified_term = self.log.term_at(verified).unwrap_or_default();
            return self.answer(to, (verified, verified_term), true, round, out);
        }
        self.following.owed_round = self.following.owed_round.max(Some(round));
        if self.is_far_ahead_of_disk() {
            // Only a sign of life. Any position would make a probing leader send entries again.
            self.answer_at_once(to, (EntryIndex(0), Term(0)), true, round, out);
        } else {
            self.send_receipt(to, round, out);
        }
    }

    fn send_receipt(&self, to: Identity, round: u64, out: &mut Vec<Output>) {
        let verified = self.following.verified;
        let stored =
            if self.is_term_durable() { verified.min(self.durable) } else { EntryIndex(0) };
        plant!(self.settings, ReceiptCountsAsStored, stored = verified);
        let in_memory = verified.0 - stored.0;
        let matched_term = if in_memory == 0 || self.is_far_ahead_of_disk() {
            self.log.term_at(stored).unwrap_or_default()
        } else {
            Term(self.term().0 + in_memory)
        };
        self.answer_at_once(to, (stored, matched_term), true, round, out);
    }

    /// Sends an answer that promises no unstored entry. It confirms a round of reads only in a
    /// term that this node cannot forget.
    fn answer_at_once(
        &self,
        to: Identity,
        (matched, matched_term): (EntryIndex, Term),
        accepted: bool,
        round: u64,
        out: &mut Vec<Output>,
    ) {
        let round = if self.is_term_durable() { round } else { 0 };
        let body = MessageBody::AppendAnswer { matched, matched_term, accepted, round };
        self.send(to, self.term(), body, 0, out);
    }

    /// Commits up to the leader's commit, and further if this node can prove it.
    pub(super) fn commit_as_follower(&mut self, out: &mut Vec<Output>) {
        // Entries beyond `verified` may be a stale suffix, not the ones that the leader committed.
        let told = self.following.leader_commit.min(self.following.verified);
        if told > self.commit {
            self.commit_to(told, false, out);
        }
        if let Some(proven) = self.proven_commit() {
            self.commit_to(proven, true, out);
        }
    }

    /// Early commit: the newest entry that this node knows a quorum to hold, if it is not committed
    /// yet. The head of this module gives the reason for each condition.
    fn proven_commit(&self) -> Option<EntryIndex> {
        let verified = self.following.verified;
        let leader = self.following.source?;
        let proven = self.following.leader_durable.min(verified).min(self.durable);
        plant!(self.settings, EarlyCommitBeyondDurable, proven = verified);
        if proven <= self.commit {
            return None;
        }
        // This node's copy counts as an acknowledgement in this term, so the term must be durable
        // too.
        let term_is_durable = self.is_term_durable();
        plant!(self.settings, EarlyCommitBeyondDurable, term_is_durable = true);
        let term_is_current = self.log.term_at(proven) == Some(self.term());
        plant!(self.settings, EarlyCommitWithoutTerm, term_is_current = true);
        let (_, config) = self.log.config_as_of(verified);
        plant!(self.settings, JointAsksOneHalf, config = &config.old_half());
        let is_held = config.is_quorum(|who| who == leader || who == self.identity);
        plant!(self.settings, EarlyCommitWithoutQuorum, is_held = true);
        let is_proven = term_is_durable && term_is_current && is_held;
        is_proven.then_some(proven)
    }

    /// Follows the sender of an append of the current term. False if the sender cannot be its
    /// leader.
    fn accept_leader(&mut self, from: Identity) -> bool {
        // If this node led the term, it is the source itself: no other node can lead that term.
        if self.following.source.is_some_and(|source| source != from) {
            return false;
        }
        self.following.source = Some(from);
        (self.following.is_asked_in_vain, self.following.has_stood_back) = (false, false);
        self.leaderless_terms = 0;
        if !matches!(self.state, State::Follower) {
            self.wait_as_follower(self.patient_at());
        }
        // A late message over a broken connection does not show that the leader is still alive.
        if self.connected.contains(&from) {
            self.following.leader = Some(from);
            self.following.heard_at = self.now;
            self.election_at = self.patient_at();
        }
        true
    }

    /// The first place of an append at which both sides have committed an entry, and not the same.
    /// The leader's other entries prove nothing: it may be deposed without knowing it.
    fn contradiction(
        &self,
        previous: (EntryIndex, Term),
        entries: &[Entry],
        leader_commit: EntryIndex,
    ) -> Option<EntryIndex> {
        let places = std::iter::once(previous).chain(entries.iter().map(|it| (it.index, it.term)));
        let differs = |&(index, term): &(EntryIndex, Term)| match self.log.term_at(index) {
            Some(own) => own != term,
            // Terms never fall, so no forgotten entry had a later term than the base.
            None => Some(term) > self.log.term_at(self.log.base()),
        };
        let both = self.commit.min(leader_commit);
        places.take_while(|(index, _)| *index <= both).find(differs).map(|(index, _)| index)
    }

    /// Compares an append with this node's log. Entries up to the base are committed, and so are
    /// the same in every leader's log.
    fn fit(&self, previous: EntryIndex, previous_term: Term, entries: &[Entry]) -> Fit {
        let base = self.log.base();
        // Log matching: logs with the same term at an index are equal up to there, so one
        // comparison verifies the whole prefix.
        if previous >= base && self.log.term_at(previous) != Some(previous_term) {
            let is_committed = previous <= self.commit;
            return if is_committed { Fit::Impossible } else { Fit::Mismatch };
        }
        let mut same = previous.max(base);
        for entry in entries.iter().skip_while(|entry| entry.index < base) {
            match self.log.term_at(entry.index) {
                Some(term) if term == entry.term => same = entry.index,
                Some(_) => {
                    let settled = self.commit.max(self.following.verified);
                    if entry.index <= settled {
                        return Fit::Impossible;
                    }
                    break;
                }
                None => break,
            }
        }
        Fit::Behind(same)
    }

    /// Appends the entries after `same`, first dropping any conflicting entries. Only a conflict
    /// truncates: a delayed, shorter append must not remove entries that were acknowledged since.
    fn store(&mut self, same: EntryIndex, entries: Vec<Entry>, out: &mut Vec<Output>) {
        let mut missing = entries.into_iter().skip_while(|entry| entry.index <= same).peekable();
        let Some(first) = missing.peek().map(|entry| entry.index) else { return };
        if first <= self.log.last().0 {
            self.truncate(first, out);
        }
        for entry in missing {
            self.append(entry, out);
        }
    }

    /// Answers an append. The entries that it acknowledges may be staged in this step, so the
    /// answer waits for the newest `Persist`.
    fn answer(
        &self,
        to: Identity,
        (matched, matched_term): (EntryIndex, Term),
        accepted: bool,
        round: u64,
        out: &mut Vec<Output>,
    ) {
        let body = MessageBody::AppendAnswer { matched, matched_term, accepted, round };
        self.send(to, self.term(), body, self.sequence, out);
    }
}
