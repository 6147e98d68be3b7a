//! The leader's side of the log: sending, counting, heartbeats, fresh reads. Must never decide
//! leadership or membership.
//!
//! Entries are sent once they are durable here, so an append tells followers that the leader's copy
//! counts. That allows early commit in one round trip. In memory mode an entry is durable as soon
//! as it is appended. While the disk is late (or with `Settings::send_before_durable`) entries are
//! sent at once, and the followers can commit them without this node. A leader whose disk stays
//! silent while they do so steps down. If all disks are silent, it stays.
//!
//! An entry is sent once on a connection, however long it takes to arrive. If it stays unanswered,
//! the leader sends a short *question* behind it, and only a follower that lacks it gets it again.

use std::collections::VecDeque;

use quorate_planted::plant;

use super::{Core, Leading, Read, State};
use crate::output::{Output, Refusal, StepDown};
use crate::progress::{Followers, OldEntries, Pace, Progress};
use crate::types::{Body, Config, Entry, EntryIndex, Identity, MessageBody, Term};

impl Core {
    /// Starts leading the current term. Committing the `first` entry commits all earlier ones.
    pub(super) fn become_leader(&mut self, first: Body, out: &mut Vec<Output>) {
        assert!(self.hard.vote == Some(self.identity), "leads without its own vote");
        assert!(self.persisted >= self.hard_sequence, "leads with a vote it could forget");
        let opening = self.log.last().0.next();
        self.following.source = Some(self.identity);
        self.state = State::Leader(Leading {
            opening,
            progress: Followers::default(),
            heartbeat_at: self.now.saturating_add(self.settings.heartbeat_interval),
            round: 0,
            reads: VecDeque::new(),
            transfer: None,
            overtaken_at: None,
        });
        self.leaderless_terms = 0;
        self.follow_config();
        self.append(Entry { index: opening, term: self.term(), body: first }, out);
        self.send_appended(out);
    }

    /// Keeps a `Progress` for exactly the other members of the configuration in force.
    pub(super) fn follow_config(&mut self) {
        let next = self.log.last().0.next();
        let members = self.log.config().1.identities();
        let State::Leader(leading) = &mut self.state else { return };
        let others = members.into_iter().filter(|member| *member != self.identity);
        leading.progress.set(others, &Progress::new(next, self.now));
    }

    /// Sends the entries appended in this step, if they need not be durable first.
    pub(super) fn send_appended(&mut self, out: &mut Vec<Output>) {
        if self.sendable() > self.durable {
            self.replicate_all(out);
        }
    }

    /// The newest entry that followers may be sent.
    fn sendable(&self) -> EntryIndex {
        let (last, _) = self.log.last();
        if self.settings.send_before_durable {
            last
        } else if !self.is_disk_late() {
            self.durable.max(self.commit)
        } else if self.is_far_ahead_of_disk() {
            // One entry ahead of the disk is enough to find out whether the others can store.
            self.durable.next().max(self.commit).min(last)
        } else {
            last
        }
    }

    /// More of the leader's log is durable: these entries may now count and be sent.
    pub(super) fn durable_moved(&mut self, out: &mut Vec<Output>) {
        if let State::Leader(leading) = &mut self.state {
            leading.overtaken_at = None;
        }
        self.replicate_all(out);
        self.advance_commit(out);
    }

    pub(super) fn tick_leader(&mut self, out: &mut Vec<Output>) {
        let State::Leader(leading) = &mut self.state else { return };
        leading.transfer = leading.transfer.take().filter(|t| self.now < t.give_up_at);
        if self.now < leading.heartbeat_at {
            return;
        }
        leading.heartbeat_at = self.now.saturating_add(self.settings.heartbeat_interval);
        let patience = self.settings.election_timeout;
        let heard: Vec<_> = leading
            .progress
            .iter()
            .filter(|(_, p)| self.now < p.last_heard.saturating_add(patience))
            .map(|(identity, _)| *identity)
            .collect();
        if self.commit > self.durable {
            leading.overtaken_at.get_or_insert(self.now);
        }
        let overtaken_for = leading.overtaken_at.map(|at| self.now.saturating_sub(at));
        if overtaken_for >= Some(self.storing_patience()) && self.is_late_storing() {
            self.abdicate(StepDown::NotStored, out);
        } else if self.is_quorum(|who| who == self.identity || heard.contains(&who)) {
            self.send_appended(out); // the disk may have become late
            self.heartbeat_all(out);
            self.ask_about_unanswered(out);
            self.answer_reads(out); // no answer may come if this node has become a quorum alone
        } else {
            // Check-quorum: this leader cannot commit, and its heartbeats would keep the followers
            // that still hear them from electing another.
            self.step_down(StepDown::LostQuorum, out);
        }
    }

    pub(super) fn on_append_answer(
        &mut self,
        from: Identity,
        term: Term,
        body: &MessageBody,
        out: &mut Vec<Output>,
    ) {
        let &MessageBody::AppendAnswer { matched, matched_term, accepted, round } = body else {
            return;
        };
        let (last, _) = self.log.last();
        let received = EntryIndex(matched.0 + matched_term.0.saturating_sub(term.0));
        // An answer from an earlier term may be about entries that were replaced since.
        if term != self.term() || accepted && matched > last {
            return;
        }
        let State::Leader(leading) = &mut self.state else { return };
        let Some(progress) = leading.progress.get_mut(&from) else { return };
        progress.last_heard = self.now;
        progress.round = progress.round.max(round.min(leading.round));
        if accepted {
            let received = if received <= last { received } else { matched };
            progress.accept((matched, received), self.log.base(), self.now);
            self.advance_commit(out);
        } else {
            self.back_up(from, (matched, matched_term));
        }
        self.replicate_to(from, out);
        if accepted && received > matched {
            self.tell_commit(out); // this follower was expected to prove it
        }
        self.hand_over_if_ready(out);
        self.answer_reads(out);
    }

    /// The follower must acknowledge its entries again: its disk may have been rolled back to an
    /// earlier state meanwhile.
    pub(super) fn follower_reconnected(&mut self, peer: Identity, out: &mut Vec<Output>) {
        self.follower_disconnected(peer);
        if let State::Leader(leading) = &mut self.state
            && let Some(progress) = leading.progress.get_mut(&peer)
        {
            progress.matched = EntryIndex(0);
        }
        self.replicate_to(peer, out);
    }

    /// All messages in flight to the follower are lost.
    pub(super) fn follower_disconnected(&mut self, peer: Identity) {
        let State::Leader(leading) = &mut self.state else { return };
        leading.transfer = leading.transfer.take().filter(|transfer| transfer.to != peer);
        if let Some(progress) = leading.progress.get_mut(&peer) {
            progress.old = OldEntries::default();
            match progress.pace {
                Pace::Replicate => progress.probe_from(progress.held().next()),
                Pace::Probe { .. } | Pace::Image => progress.probe_from(progress.next),
            }
        }
    }

    pub(super) fn image_sent(&mut self, to: Identity, last: EntryIndex, out: &mut Vec<Output>) {
        let last = last.min(self.log.last().0);
        let log_goes_on = self.has_old_entries || self.log.term_at(last).is_some();
        let State::Leader(leading) = &mut self.state else { return };
        let Some(progress) = leading.progress.get_mut(&to) else { return };
        let is_waited_for = match progress.pace {
            Pace::Image => true,
            // A follower without a log could not answer the probe. With the image it can.
            Pace::Probe { .. } => log_goes_on && last > progress.matched,
            Pace::Replicate => false,
        };
        if is_waited_for {
            progress.probe_from(last.next());
            self.replicate_to(to, out);
        }
    }

    pub(super) fn read_index(&mut self, token: u64, out: &mut Vec<Output>) {
        // Before its first commit a leader does not know how far earlier leaders have committed.
        let ready = self.has_committed_in_term();
        let leader = self.leader();
        // A follower can commit early, and answer its client, before this leader commits. It never
        // passes the leader's durable entries, so a read that waits for these misses nothing.
        let index = self.commit.max(self.durable);
        let State::Leader(leading) = &mut self.state else {
            out.push(Output::ReadRefused { token, reason: Refusal::NotLeader { leader } });
            return;
        };
        if !ready {
            out.push(Output::ReadRefused { token, reason: Refusal::NotReady });
            return;
        }
        // Another leader may have been elected and have committed more. Only a quorum's answers to
        // heartbeats sent after the read arrived rule that out, so a round under way does not
        // count. All reads that arrive during one round share the next round.
        let idle = leading.reads.is_empty();
        leading.reads.push_back(Read { token, index, round: leading.round + 1 });
        if idle {
            self.start_round(out);
        }
    }

    pub(super) fn replicate_all(&mut self, out: &mut Vec<Output>) {
        self.for_each_follower(|core, follower| core.replicate_to(follower, out));
    }

    pub(super) fn replicate_to(&mut self, to: Identity, out: &mut Vec<Output>) {
        while self.replicate_once(to, out) {}
    }

    pub(super) fn heartbeat_all(&mut self, out: &mut Vec<Output>) {
        self.for_each_follower(|core, follower| core.heartbeat_to(follower, out));
    }

    /// Raises commit to the newest entry of this leader's term that a quorum holds. Entries of
    /// earlier terms are committed only through a later entry of this term: until then a leader
    /// that lacks them could still replace them (figure 8 of the Raft paper).
    pub(super) fn advance_commit(&mut self, out: &mut Vec<Output>) {
        let State::Leader(leading) = &self.state else { return };
        let held = |who: Identity| {
            if who == self.identity {
                // Followers can be ahead of this disk, and a copy in memory is lost in a crash.
                return self.durable;
            }
            leading.progress.get(&who).map_or(EntryIndex(0), |progress| progress.matched)
        };
        // A quorum that holds an entry holds all earlier ones, so each test narrows the range.
        let (mut index, mut lacking) = (self.commit, EntryIndex(u64::MAX));
        for candidate in leading.progress.values().map(|it| it.matched).chain([self.durable]) {
            if candidate <= index || candidate >= lacking {
                continue;
            }
            if self.is_quorum(|who| held(who) >= candidate) {
                index = candidate;
            } else {
                lacking = candidate;
            }
        }
        if index == self.commit {
            return;
        }
        let own_term = self.log.term_at(index) == Some(self.term());
        plant!(self.settings, CommitOldTermByCounting, own_term = true);
        if own_term {
            self.commit_to(index, false, out);
            self.config_committed(out);
            self.tell_commit(out);
        }
    }

    /// Confirms the reads of the round that a quorum has answered, and starts a round for the rest.
    pub(super) fn answer_reads(&mut self, out: &mut Vec<Output>) {
        let State::Leader(leading) = &self.state else { return };
        let Some(round) = leading.reads.front().map(|read| read.round) else { return };
        let is_confirmed = self.is_quorum(|who| {
            who == self.identity || leading.progress.get(&who).is_some_and(|p| p.round >= round)
        });
        if !is_confirmed {
            return;
        }
        let State::Leader(leading) = &mut self.state else { return };
        while let Some(read) = leading.reads.front().filter(|read| read.round <= round) {
            out.push(Output::ReadReady { token: read.token, index: read.index });
            leading.reads.pop_front();
        }
        if !leading.reads.is_empty() {
            self.start_round(out);
        }
    }

    /// `visit` must not change the members.
    fn for_each_follower(&mut self, mut visit: impl FnMut(&mut Self, Identity)) {
        let mut position = 0;
        while let State::Leader(leading) = &self.state
            && let Some(follower) = leading.progress.identity_at(position)
        {
            visit(self, follower);
            position += 1;
        }
    }

    fn ask_about_unanswered(&mut self, out: &mut Vec<Output>) {
        self.for_each_follower(|core, to| {
            let State::Leader(leading) = &mut core.state else { return };
            let Some(progress) = leading.progress.get_mut(&to) else { return };
            if !progress.is_unanswered(core.now, 2 * core.settings.election_timeout) {
                return;
            }
            progress.moved_at = core.now;
            let previous = EntryIndex(progress.next.0 - 1);
            let old_term = progress.old.get(previous).map(|entry| entry.term);
            let previous_term = core.log.term_at(previous).or(old_term);
            plant!(core.settings, ResentOnTimer, previous_term = None);
            let Some(previous_term) = previous_term else {
                // The probe is the question, once the term is read again. Or it leads to an image.
                let is_known = core.has_old_entries;
                plant!(core.settings, ResentOnTimer, is_known = false);
                progress.probe_from(if is_known { progress.next } else { progress.held().next() });
                return;
            };
            let (entries, commit, durable) = (Vec::new(), EntryIndex(0), EntryIndex(0));
            let body =
                MessageBody::Append { previous, previous_term, entries, commit, durable, round: 0 };
            core.send(to, core.term(), body, core.hard_sequence, out);
        });
    }

    fn start_round(&mut self, out: &mut Vec<Output>) {
        let State::Leader(leading) = &mut self.state else { return };
        leading.round += 1;
        self.heartbeat_all(out);
        self.answer_reads(out);
    }

    /// Handles a rejected append: the follower lacks the previous entry. Goes back to where both
    /// logs can agree, skipping whole terms. `guess` is the newest entry at which the follower
    /// could agree.
    fn back_up(&mut self, from: Identity, guess: (EntryIndex, Term)) {
        let base = self.log.base();
        let guessed = guess.0.min(self.log.last().0);
        let State::Leader(leading) = &mut self.state else { return };
        let Some(progress) = leading.progress.get_mut(&from) else { return };
        let is_stale = match progress.pace {
            Pace::Probe { .. } => guessed.next() >= progress.next,
            Pace::Replicate => false,
            Pace::Image => true,
        };
        if is_stale || guessed < progress.matched {
            return;
        }
        // Below the base there is nothing to compare with, so the guess is tried as it is.
        let agreed = if guessed < base { guessed } else { self.log.agreement(guessed, guess.1).0 };
        progress.probe_from(agreed.next());
    }

    /// Sends one append with entries, or a probe, if the follower's pace allows one. Returns
    /// whether another may follow.
    fn replicate_once(&mut self, to: Identity, out: &mut Vec<Output>) -> bool {
        let limit = self.sendable();
        let State::Leader(leading) = &mut self.state else { return false };
        let Some(progress) = leading.progress.get_mut(&to) else { return false };
        let may_send = match progress.pace {
            Pace::Probe { sent } => sent.is_none(),
            Pace::Replicate => {
                progress.next <= limit && progress.in_flight.len() < self.settings.max_in_flight
            }
            Pace::Image => false,
        };
        if !may_send || !self.connected.contains(&to) {
            return false;
        }
        let previous = EntryIndex(progress.next.0 - 1);
        let entries = if previous < self.log.base() {
            let Some(entries) = self.old_batch(to, out) else { return false };
            entries
        } else {
            progress.old.entries.clear();
            let kept = self.log.from(previous.next()).take_while(|entry| entry.index <= limit);
            batch(kept, self.settings.max_append_bytes)
        };
        let end = EntryIndex(previous.0 + entries.len() as u64);
        self.note_sent(to, end, entries.first().map_or(0, entry_bytes));
        self.send_append(to, previous, entries, out);
        end < limit
    }

    fn note_sent(&mut self, to: Identity, end: EntryIndex, first_bytes: usize) {
        let State::Leader(leading) = &mut self.state else { return };
        let Some(progress) = leading.progress.get_mut(&to) else { return };
        if let Pace::Probe { sent } = &mut progress.pace {
            *sent = Some(end);
            return;
        }
        if progress.in_flight.is_empty() {
            progress.moved_at = self.now;
        }
        // The limit on appends in flight is to bound their bytes, which one long entry can exceed.
        let places = (first_bytes / self.settings.max_append_bytes).max(1);
        progress
            .in_flight
            .extend(std::iter::repeat_n(end, places.min(self.settings.max_in_flight)));
        progress.next = end.next();
    }

    /// Sends a heartbeat, which also repeats a probe that may have been lost.
    fn heartbeat_to(&mut self, to: Identity, out: &mut Vec<Output>) {
        if !self.connected.contains(&to) {
            return;
        }
        let base = self.log.base();
        let State::Leader(leading) = &self.state else { return };
        let Some(progress) = leading.progress.get(&to) else { return };
        let probed = EntryIndex(progress.next.0 - 1);
        let is_probing = matches!(progress.pace, Pace::Probe { .. });
        let can_probe = !is_probing || probed >= base || self.old_batch(to, out).is_some();
        let State::Leader(leading) = &mut self.state else { return };
        let Some(progress) = leading.progress.get_mut(&to) else { return };
        let previous = match &mut progress.pace {
            Pace::Probe { sent } if can_probe => {
                sent.get_or_insert(probed);
                probed
            }
            // Names an entry that the follower certainly has, so that a heartbeat that overtakes
            // entries is accepted.
            Pace::Replicate if progress.matched >= base => progress.matched,
            Pace::Probe { .. } | Pace::Replicate | Pace::Image => EntryIndex(0),
        };
        self.send_append(to, previous, Vec::new(), out);
    }

    /// Sends the new commit at once to followers that expect no further append and cannot prove the
    /// commit themselves.
    fn tell_commit(&mut self, out: &mut Vec<Output>) {
        self.for_each_follower(|core, follower| {
            let State::Leader(leading) = &core.state else { return };
            let Some(progress) = leading.progress.get(&follower) else { return };
            let more_follows = progress.next <= core.durable;
            let proves_it = progress.durable_sent >= core.commit
                && progress.received.is_none()
                && core.is_quorum(|who| who == core.identity || who == follower);
            let knows = progress.commit_sent >= core.commit || proves_it;
            if progress.pace == Pace::Replicate && !more_follows && !knows {
                core.heartbeat_to(follower, out);
            }
        });
    }

    fn send_append(
        &mut self,
        to: Identity,
        previous: EntryIndex,
        entries: Vec<Entry>,
        out: &mut Vec<Output>,
    ) {
        let previous_term = if previous.0 == 0 {
            Term(0)
        } else {
            let Some(term) = self.term_for(to, previous) else { return };
            term
        };
        let (commit, durable) = (self.commit, self.durable);
        let State::Leader(leading) = &mut self.state else { return };
        let round = leading.round;
        if let Some(progress) = leading.progress.get_mut(&to) {
            progress.commit_sent = commit;
            progress.durable_sent = durable;
        }
        let body = MessageBody::Append { previous, previous_term, entries, commit, durable, round };
        self.send(to, self.term(), body, self.hard_sequence, out);
    }
}

/// As many of the entries as fit into one append, at least one if any.
pub(super) fn batch<'e>(entries: impl Iterator<Item = &'e Entry>, most_bytes: usize) -> Vec<Entry> {
    let mut bytes = 0;
    let fits = |entry: &&Entry| {
        let fits_first = bytes == 0;
        bytes += entry_bytes(entry);
        fits_first || bytes <= most_bytes
    };
    entries.take_while(fits).cloned().collect()
}

/// About how many bytes an entry takes in an append. Never 0.
pub(super) fn entry_bytes(entry: &Entry) -> usize {
    const HEAD_BYTES: usize = 32;
    const MEMBER_BYTES: usize = 24;
    let content = match &entry.body {
        Body::Noop => 0,
        Body::Window { payload, .. } => payload.len(),
        Body::Config(Config { current, next, .. }) => {
            (current.len() + next.as_ref().map_or(0, Vec::len)) * MEMBER_BYTES
        }
    };
    HEAD_BYTES + content
}
