//! Staging the changes of a step, and tracking when they are durable. Must never wait.
//!
//! # Durability without waiting
//!
//! A step never waits. Changes that must be durable are *staged* and leave as one `Persist` with
//! the next sequence, before the other outputs. A message that makes a promise carries the sequence
//! after which it may be sent. So no other node ever sees a promise that this node could forget,
//! and the rules can treat "stored" and "promised" as one moment. A node counts its own vote and
//! its own copy of an entry only from `Persisted` on.

use super::{Core, State};
use crate::output::Output;
use crate::planted::Bug;
use crate::types::{Body, Entry, EntryIndex, Identity, Message, MessageBody, Term};

/// The changes of one step that must be made durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Staged {
    hard: bool,
    pub(super) truncate_from: Option<EntryIndex>,
    append: Option<(EntryIndex, EntryIndex)>,
}

impl Core {
    pub(super) fn persisted(&mut self, sequence: u64, out: &mut Vec<Output>) {
        let sequence = sequence.min(self.sequence);
        if sequence <= self.persisted {
            return;
        }
        self.persisted = sequence;
        while let Some(&(first, last)) = self.pending.front() {
            if first > sequence {
                break;
            }
            self.durable = self.durable.max(last);
            self.pending.pop_front();
        }
        self.storing_since = self.now;
        match self.state {
            State::Follower | State::PreCandidate(_) => self.commit_as_follower(out),
            State::Candidate(_) => self.count_votes(out),
            State::Leader(_) => self.durable_moved(out),
        }
    }

    /// The staged changes of this step. The first change takes a new sequence.
    pub(super) fn stage(&mut self) -> &mut Staged {
        if self.staged.is_none() {
            self.sequence += 1;
        }
        self.staged.get_or_insert_default()
    }

    pub(super) fn stage_hard(&mut self) {
        self.stage().hard = true;
        self.hard_sequence = self.sequence;
    }

    /// Appends to the log and stages it.
    pub(super) fn append(&mut self, entry: Entry, out: &mut Vec<Output>) {
        let index = entry.index;
        let config = match &entry.body {
            Body::Config(config) => Some(config.clone()),
            Body::Noop | Body::Window { .. } => None,
        };
        self.log.append(entry);
        let append = &mut self.stage().append;
        *append = Some(append.map_or((index, index), |(first, _)| (first, index)));
        if let Some(config) = config {
            out.push(Output::ConfigInForce { index, config });
        }
    }

    /// Drops entries from the log and stages it.
    pub(super) fn truncate(&mut self, from: EntryIndex, out: &mut Vec<Output>) {
        assert!(from > self.commit, "truncation from {from:?} at commit {:?}", self.commit);
        let config_changed = self.log.truncate(from);
        let kept = self.log.last().0;
        self.durable = self.durable.min(kept);
        for (_, last) in &mut self.pending {
            *last = (*last).min(kept);
        }
        let staged = self.stage();
        assert!(staged.append.is_none(), "truncation behind an append of the same step");
        staged.truncate_from = Some(from);
        out.push(Output::Truncated { from });
        if config_changed {
            let (index, config) = self.log.config();
            out.push(Output::ConfigInForce { index, config: config.clone() });
        }
    }

    /// Turns the staged changes into the first output of the step.
    pub(super) fn flush(&mut self, start: usize, out: &mut Vec<Output>) {
        let Some(staged) = self.staged.take() else { return };
        let sequence = self.sequence;
        if self.pending.is_empty() {
            self.storing_since = self.now;
        }
        self.pending.push_back((sequence, self.log.last().0));
        let hard = staged.hard.then_some(self.hard);
        let Staged { truncate_from, append, .. } = staged;
        out.insert(start, Output::Persist { sequence, hard, truncate_from, append });
    }

    /// Queues a message that may leave once `after` is persisted.
    pub(super) fn send(
        &self,
        to: Identity,
        term: Term,
        body: MessageBody,
        after: u64,
        out: &mut Vec<Output>,
    ) {
        let after = if self.planted(Bug::AnswerBeforeDurable) { 0 } else { after };
        out.push(Output::Send { to, message: Message { term, body }, after });
    }
}
