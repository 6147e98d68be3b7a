//! Staging the changes of a step, and tracking when they are durable. Must never wait.
//!
//! # Durability without waiting
//!
//! A step never waits. Changes that must be durable are *staged* and leave as one `Persist` with
//! the next sequence, before the other outputs. A message that makes a promise carries the sequence
//! after which it may be sent. So no other node ever sees a promise that this node could forget,
//! and the rules can treat "stored" and "promised" as one moment. A node counts its own vote and
//! its own copy of an entry only from `Persisted` on. A forgotten vote could give a term two
//! leaders, and a forgotten entry could leave a commit on less than a quorum.
//!
//! # Late disks
//!
//! A commit needs the disks of a quorum, and no particular one. While a node's disk is *late*, the
//! node works ahead of it: a leader sends entries that it has not stored, and a follower answers
//! with *receipts*, which promise only the stored entries (see `following`). The entries wait in
//! memory meanwhile, so this ends at `Settings::max_unstored_bytes`.

use quorate_planted::plant;

use super::replication::entry_bytes;
use super::{Core, State};
use crate::output::Output;
use crate::types::{Body, Entry, EntryIndex, Identity, Message, MessageBody, Term, Ticks};

/// About the memory that a driver needs for a waiting write, besides its entries.
const WRITE_BYTES: u64 = 512;

/// A `Persist` that is not answered yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Write {
    pub(super) sequence: u64,
    /// The last entry that is durable with it.
    pub(super) last: EntryIndex,
    pub(super) asked_at: Ticks,
    bytes: u64,
}

/// The changes of one step that must be made durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Staged {
    hard: bool,
    truncate_from: Option<EntryIndex>,
    append: Option<(EntryIndex, EntryIndex)>,
    bytes: u64,
}

impl Core {
    /// Whether more waits for the disk than `Settings::max_unstored_bytes`.
    pub fn is_far_ahead_of_disk(&self) -> bool {
        let staged = self.staged.as_ref().map_or(0, |staged| WRITE_BYTES + staged.bytes);
        self.unstored_bytes + staged > self.max_unstored_bytes()
    }

    /// Whether the disk is overdue, and the leader has gone on without this node for much longer.
    pub fn is_left_behind(&self) -> bool {
        let is_long_ago = |at| self.now.saturating_sub(at) / 3 >= self.settings.overdue_after;
        self.following.starved_at.is_some_and(is_long_ago) && self.is_disk_overdue()
    }

    /// Whether a write waits that has taken long already, or is likely to.
    pub(super) fn is_disk_late(&self) -> bool {
        let late_after = self.settings.late_after.min(self.settings.heartbeat_interval);
        self.persisted < self.sequence && self.store_time.max(self.waited()) >= late_after
    }

    /// Whether the disk has left a write unanswered for so long that others should go on.
    pub fn is_disk_overdue(&self) -> bool {
        !self.pending.is_empty() && self.waited() >= self.storing_patience()
    }

    /// Whether the term, the vote and the newest image are durable.
    pub(super) const fn is_term_durable(&self) -> bool {
        self.persisted >= self.hard_sequence
    }

    /// The age of the oldest unanswered write.
    pub fn waited(&self) -> Ticks {
        self.pending.front().map_or(0, |write| self.now.saturating_sub(write.asked_at))
    }

    /// Capped, so that sums cannot overflow.
    fn max_unstored_bytes(&self) -> u64 {
        (self.settings.max_unstored_bytes as u64).min(1 << 40)
    }

    pub(super) fn persisted(&mut self, sequence: u64, out: &mut Vec<Output>) {
        let sequence = sequence.min(self.sequence);
        if sequence <= self.persisted {
            return;
        }
        let was_term_durable = self.is_term_durable();
        self.persisted = sequence;
        self.store_time = self.waited().max(self.store_time / 2);
        while let Some(write) = self.pending.front().filter(|write| write.sequence <= sequence) {
            self.durable = self.durable.max(write.last);
            self.unstored_bytes -= write.bytes;
            self.pending.pop_front();
        }
        if !was_term_durable && self.is_term_durable() {
            self.vote_stored();
        }
        match self.state {
            State::Follower | State::PreCandidate(_) => {
                self.answer_as_owed(out);
                self.commit_as_follower(out);
            }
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

    /// Stages the restart of the log after an image. The image has an unknown size, so the node
    /// does not work ahead of its disk until it is stored.
    pub(super) fn stage_image(&mut self, truncate_from: EntryIndex) {
        let bytes = self.max_unstored_bytes();
        let staged = self.stage();
        (staged.truncate_from, staged.bytes) = (Some(truncate_from), bytes);
        self.hard_sequence = self.sequence;
    }

    /// Appends to the log and stages it.
    pub(super) fn append(&mut self, entry: Entry, out: &mut Vec<Output>) {
        let index = entry.index;
        let config = match &entry.body {
            Body::Config(config) => Some(config.clone()),
            Body::Noop | Body::Window { .. } => None,
        };
        self.stage().bytes += entry_bytes(&entry) as u64;
        self.log.append(entry);
        let append = &mut self.stage().append;
        *append = Some(append.map_or((index, index), |(first, _)| (first, index)));
        if let Some(config) = config {
            self.recount_connected();
            out.push(Output::ConfigInForce { index, config });
        }
    }

    /// Drops entries from the log and stages it.
    pub(super) fn truncate(&mut self, from: EntryIndex, out: &mut Vec<Output>) {
        assert!(from > self.commit, "truncation from {from:?} at commit {:?}", self.commit);
        let config_changed = self.log.truncate(from);
        let kept = self.log.last().0;
        self.durable = self.durable.min(kept);
        // A write of the dropped entries must not make their replacements count as durable.
        for write in &mut self.pending {
            write.last = write.last.min(kept);
        }
        let staged = self.stage();
        assert!(staged.append.is_none(), "truncation behind an append of the same step");
        staged.truncate_from = Some(from);
        out.push(Output::Truncated { from });
        if config_changed {
            self.recount_connected();
            let (index, config) = self.log.config();
            out.push(Output::ConfigInForce { index, config: config.clone() });
        }
    }

    /// Turns the staged changes into the first output of the step.
    pub(super) fn flush(&mut self, start: usize, out: &mut Vec<Output>) {
        let Some(staged) = self.staged.take() else { return };
        let (sequence, bytes) = (self.sequence, WRITE_BYTES + staged.bytes);
        self.unstored_bytes += bytes;
        self.pending.push_back(Write {
            sequence,
            last: self.log.last().0,
            asked_at: self.now,
            bytes,
        });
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
        plant!(self.settings, AnswerBeforeDurable, after = 0);
        out.push(Output::Send { to, message: Message { term, body }, after });
    }
}
