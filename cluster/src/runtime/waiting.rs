//! The clients that wait for the replica: commits, calls, requests for outcomes, and fresh reads.
//!
//! A client is added when the listener takes its command. It is removed when the replica answers,
//! or when the node ends, so that no client is left waiting.

use std::sync::Arc;
use std::time::Instant;

use foldhash::HashMap;
use quorate_engine::{CommitError, Index, Outcome};

use super::Runtime;
use super::shared::WaitingCommit;
use crate::calls::Reply;
use crate::error::OutcomeError;
use crate::fresh::FreshError;
use crate::procedure::{CallError, Called, count_call};
use crate::slot::{CommitResult, FreshSlot, OutcomeSlot};

/// Identifies a waiting client. Sequences count up from 1 and the keys of reads count down from
/// `u64::MAX`, so the two never meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key(u64);

/// Where a client waits.
pub(super) enum Client {
    Commit(WaitingCommit),
    /// A call of a procedure, and when the listener took it.
    Call(Reply, Instant),
    Outcome(Arc<OutcomeSlot>),
    Fresh(Arc<FreshSlot>),
}

/// The replica's answer to the [`Client`] of the same kind.
pub(super) enum Answer {
    Commit(CommitResult),
    Call(Called),
    Outcome(Result<Outcome, OutcomeError>),
    Fresh(Result<Index, FreshError>),
}

/// All waiting clients of a node.
///
/// Invariant: `commits` and `outcomes` count the clients of these kinds.
#[derive(Default)]
pub(super) struct Waiting {
    clients: HashMap<Key, Client>,
    commits: usize,
    outcomes: usize,
}

impl Key {
    /// The key of a commit, a call or a request for an outcome, by the sequence of its id.
    pub(super) fn request(sequence: u64) -> Self {
        Self(sequence)
    }

    /// The key of a fresh read, which has a token instead of an id.
    pub(super) fn read(token: u64) -> Self {
        Self(u64::MAX - token)
    }
}

impl Waiting {
    pub(super) fn add(&mut self, key: Key, client: Client) {
        if let Some(count) = self.count_of(&client) {
            *count += 1;
        }
        let before = self.clients.insert(key, client);
        assert!(before.is_none(), "two clients wait under {key:?}");
    }

    fn remove(&mut self, key: Key) -> Option<Client> {
        let client = self.clients.remove(&key)?;
        if let Some(count) = self.count_of(&client) {
            *count -= 1;
        }
        Some(client)
    }

    /// The waiting commit with this sequence.
    pub(super) fn commit(&mut self, sequence: u64) -> Option<&mut WaitingCommit> {
        match self.clients.get_mut(&Key::request(sequence))? {
            Client::Commit(commit) => Some(commit),
            _ => None,
        }
    }

    pub(super) fn has_commits(&self) -> bool {
        self.commits > 0
    }

    /// True if no commit, call or fresh read waits.
    pub(super) fn has_only_outcomes(&self) -> bool {
        self.clients.len() == self.outcomes
    }

    fn count_of(&mut self, client: &Client) -> Option<&mut usize> {
        match client {
            Client::Commit(_) => Some(&mut self.commits),
            Client::Outcome(_) => Some(&mut self.outcomes),
            Client::Call(..) | Client::Fresh(_) => None,
        }
    }
}

impl Runtime {
    /// Gives clients their answers. Commits and calls are completed together, under one lock.
    pub(super) fn answer(&mut self, mut answers: Vec<(Key, Answer)>) {
        if answers.is_empty() {
            self.answers = answers;
            return;
        }
        self.arrivals.answered = answers.len();
        let now = Instant::now();
        let (mut commits, mut calls) = (Vec::with_capacity(answers.len()), Vec::new());
        for (key, answer) in answers.drain(..) {
            let Some(client) = self.waiting.remove(key) else { continue };
            match (client, answer) {
                (Client::Commit(commit), Answer::Commit(result)) => {
                    self.checkups.latency.note(now - commit.since);
                    commits.push((key.0, commit, result));
                }
                (Client::Call(reply, since), Answer::Call(result)) => {
                    self.checkups.latency.note(now - since);
                    count_call(self.applier.database(), result.as_ref().err());
                    calls.push((key.0, reply, result));
                }
                (Client::Outcome(slot), Answer::Outcome(result)) => slot.fill(result),
                (Client::Fresh(slot), Answer::Fresh(result)) => slot.fill(result),
                _ => unreachable!("the answer for {key:?} is not of the kind of its request"),
            }
        }
        self.answers = answers;
        if let Some((_, first, _)) = commits.first() {
            self.lone.answered(commits.len() == 1 && !self.waiting.has_commits(), first.since, now);
            self.shared.complete(commits);
        }
        self.shared.complete_calls(calls);
    }

    /// Answers all waiting clients as the node ends. Commits and calls are in doubt.
    pub(super) fn give_up_waiting(&mut self) {
        for (Key(sequence), client) in std::mem::take(&mut self.waiting).clients {
            let id = || self.shared.transaction_id(sequence);
            match client {
                Client::Commit(commit) => {
                    self.shared.complete(vec![(sequence, commit, Err(CommitError::InDoubt(id())))]);
                }
                Client::Call(reply, _) => {
                    let in_doubt = Err(CallError::InDoubt(id()));
                    count_call(self.applier.database(), in_doubt.as_ref().err());
                    self.shared.complete_calls(vec![(sequence, reply, in_doubt)]);
                }
                Client::Outcome(slot) => slot.fill(Err(OutcomeError::Stopped)),
                Client::Fresh(slot) => slot.fill(Err(FreshError::Stopped)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slot::Slot;

    #[test]
    fn clients_are_counted_by_kind_and_a_token_is_not_a_sequence() {
        let mut waiting = Waiting::default();
        waiting.add(Key::request(2), Client::Outcome(Slot::new()));
        assert!(waiting.has_only_outcomes() && !waiting.has_commits());
        let commit = WaitingCommit::new(Slot::new());
        waiting.add(Key::request(1), Client::Commit(commit));
        waiting.add(Key::read(1), Client::Fresh(Slot::new()));
        assert!(waiting.has_commits() && waiting.commit(2).is_none());
        assert!(matches!(waiting.remove(Key::request(1)), Some(Client::Commit(_))));
        assert!(!waiting.has_only_outcomes() && !waiting.has_commits());
        assert!(matches!(waiting.remove(Key::read(1)), Some(Client::Fresh(_))));
        assert!(waiting.has_only_outcomes());
    }
}
