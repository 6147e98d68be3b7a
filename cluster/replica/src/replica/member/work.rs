//! A member while its engine is lent for long work (see `engine`), and when it comes back.
//!
//! Meanwhile the member votes, acknowledges, leads and forwards its clients' requests. It puts off
//! all that needs the engine: committed entries stay in the log, the leader's requests in its queue
//! (`deferred`), and images, checkpoints and the check for fences are noted here.
//!
//! Long work, here or at the leader, does not count against the default time limit of a request.
//! Work that is overdue does, and a node with such work does not lead.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_consensus::{Body, Entry, Identity, Message, MessageBody, Ticks};
use quorate_engine::{CommitError, Outcome};

use super::super::api::{NEVER, Output};
use super::super::job::{Finished, Job, Task, Worked};
use super::super::message::PeerMessage;
use super::super::node::Node;
use super::super::schema_change::Conversion;
use super::Member;
use super::shortage::Shortage;

/// How often a leader tells its followers that long work goes on, ms.
const TELL_MS: Ticks = 100;

/// The backlog of a node that waits for memory: a part of what the store leaves to the process.
const SHORT_BACKLOG_BYTES: usize = 256 << 10;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Work {
    /// How many items of the entry after `applied_entry` are applied.
    pub(super) items_applied: usize,
    /// The schema change that the engine is lent for.
    pub(super) conversion: Option<Conversion>,
    /// About how many bytes of entries came since this node last had applied all that it could.
    backlog_bytes: usize,
    /// A heartbeat in place of the last append that there was no room for, and its sender.
    dropped: Option<(Identity, Message)>,
    /// Local requests that a fence may have settled before they came.
    unchecked: Vec<u64>,
    /// Nodes that wait for an image.
    images: BTreeSet<Identity>,
    is_checkpoint_due: bool,
    /// A job has just prepared the images.
    are_images_prepared: bool,
    is_overdue: bool,
    pub(super) shortage: Option<Shortage>,
    /// The time of long work is counted up to here.
    counted_at: Ticks,
    told_at: Ticks,
}

impl Work {
    pub(super) fn entry_applied(&mut self, entry: &Entry) {
        self.items_applied = 0;
        self.backlog_bytes = self.backlog_bytes.saturating_sub(bytes_of(entry));
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        let Self { items_applied, conversion, unchecked, .. } = self;
        let is_idle = *items_applied == 0 && conversion.is_none() && unchecked.is_empty();
        let is_idle = is_idle && !self.is_overdue;
        debug_assert!(is_idle || node.applier.is_lent(), "{self:?} waits for no job");
    }
}

/// The memory that an entry takes, roughly.
pub(super) fn bytes_of(entry: &Entry) -> usize {
    const OVERHEAD_BYTES: usize = 128;
    match &entry.body {
        Body::Window { payload, .. } => payload.len() + OVERHEAD_BYTES,
        Body::Noop | Body::Config(_) => OVERHEAD_BYTES,
    }
}

impl Node {
    /// Lends the engine to the driver for a job.
    pub(super) fn start(&mut self, job: Job) {
        self.applier.lend(self.now, job.effort_us);
        self.output(Output::Work(job));
    }

    /// If the engine's pause is over, asks the driver to give it back.
    pub(in super::super) fn look_at_pause(&mut self) {
        if self.applier.end_pause(self.now) {
            self.output(Output::Work(Job::rest()));
        }
    }
}

impl Member {
    /// The engine comes back with the result of its job.
    pub(in super::super) fn worked(&mut self, node: &mut Node, Worked(finished): Worked) {
        self.count_work(node);
        node.applier.take_back();
        match *finished {
            Finished::Transaction(verdict, reservations) => {
                self.transaction_certified(node, verdict, reservations);
            }
            Finished::Batch(verdict, reservations) => {
                self.batch_certified(node, verdict, reservations);
            }
            Finished::ImagesPrepared => {
                self.work.are_images_prepared = true;
                let job = self.make_wanted_images(node);
                debug_assert!(job.is_none(), "prepared images need another job");
                self.work.are_images_prepared = false;
            }
            applied => self.resume_applying(node, Some(applied)),
        }
        if !node.applier.is_lent() && self.applied_entry < self.core.commit() {
            self.resume_applying(node, None);
        }
        if !node.applier.is_lent() && self.end.is_none() {
            self.work.backlog_bytes = 0;
            self.check_fences(node);
        }
        self.look_at_work(node);
        if self.has_room(node)
            && self.end.is_none()
            && let Some((from, message)) = self.work.dropped.take()
            // It is no sign of life of a leader that is gone or silent since.
            && (self.core.leader(), self.core.term()) == (Some(from), message.term)
        {
            self.receive_core(node, from, message, &mut |_, _| false);
        }
    }

    /// Counts the time of long work, tells the followers of it, and stands back if it is overdue.
    pub(super) fn look_at_work(&mut self, node: &mut Node) {
        if self.count_work(node) && self.is_leading() && node.now >= self.work.told_at + TELL_MS {
            self.work.told_at = node.now;
            node.broadcast(&PeerMessage::Working);
        }
        let is_overdue = node.applier.time_of_work().is_some_and(|time| node.now >= time.end)
            || self.is_out_of_memory();
        if std::mem::replace(&mut self.work.is_overdue, is_overdue) != is_overdue {
            self.veto(node, node.vetoed || node.rollback.is_suspect());
        }
    }

    /// True while the engine's work takes so long that it may never end.
    pub(in super::super) fn is_overdue(&self) -> bool {
        self.work.is_overdue
    }

    /// When the engine's work has to be counted again, or becomes overdue.
    pub(super) fn work_deadline(&self, node: &Node) -> Ticks {
        let time = node.applier.time_of_work().filter(|_| !self.work.is_overdue);
        let pause_end = node.applier.pause_end().unwrap_or(NEVER);
        time.map_or(pause_end, |time| time.end.min(self.work.counted_at.max(time.start) + TELL_MS))
    }

    /// True if long work goes on here, and is not overdue.
    fn count_work(&mut self, node: &mut Node) -> bool {
        let replicated = || self.leading.as_ref()?.time_of_large_item();
        let Some(time) = node.applier.time_of_work().or_else(replicated) else { return false };
        self.count_time(node, time.start..time.end.min(node.now));
        node.now < time.end
    }

    fn count_time(&mut self, node: &mut Node, time: Range<Ticks>) {
        let start = time.start.max(self.work.counted_at);
        node.pending.excuse(time.end.saturating_sub(start));
        self.work.counted_at = self.work.counted_at.max(time.end);
    }

    /// A peer says that it is busy: the leader with long work, or a follower with its entries.
    pub(super) fn told_working(&mut self, node: &mut Node, from: Identity) {
        if self.core.leader() == Some(from) {
            self.count_time(node, node.now.saturating_sub(2 * TELL_MS)..node.now);
        } else {
            self.stalls.excuse(from);
        }
    }

    /// True while this node takes no more entries because of work that will end.
    pub(super) fn is_behind_with_work(&self, node: &Node) -> bool {
        !self.has_room(node) && !self.work.is_overdue
    }

    /// False for an append that would add to too large a backlog. Otherwise a node that applies
    /// more slowly than its leader would fill its memory.
    ///
    /// The leader would ask about it only after two election timeouts. So this node keeps a
    /// heartbeat that names the append's last entry, and takes that once it has room. The core
    /// rejects it, since the entry is missing, and the leader sends at once.
    pub(super) fn has_room_for(&mut self, node: &Node, from: Identity, message: &Message) -> bool {
        let MessageBody::Append { ref entries, commit, durable, .. } = message.body else {
            return true;
        };
        if message.body.is_question() && self.work.dropped.is_some() && !self.has_room(node) {
            return false; // the answer would bring entries that still find no room
        }
        let Some(last) = entries.last().filter(|_| node.applier.is_lent()) else { return true };
        if !self.has_room(node) {
            let (previous, previous_term, entries) = (last.index, last.term, Vec::new());
            let body =
                MessageBody::Append { previous, previous_term, entries, commit, durable, round: 0 };
            self.work.dropped = Some((from, Message { term: message.term, body }));
            return false;
        }
        self.work.backlog_bytes += entries.iter().map(bytes_of).sum::<usize>();
        true
    }

    fn has_room(&self, node: &Node) -> bool {
        let spare_bytes =
            if self.work.shortage.is_some() { SHORT_BACKLOG_BYTES } else { usize::MAX };
        !node.applier.is_lent()
            || self.work.backlog_bytes < node.settings.log_keep_bytes.min(spare_bytes)
    }

    /// Whether a fence has settled this local request before it came. If the engine is lent, the
    /// request goes its way, and is answered later if there was a fence.
    pub(super) fn is_fenced(&mut self, node: &Node, sequence: u64) -> bool {
        if node.applier.is_lent() {
            self.work.unchecked.push(sequence);
            return false;
        }
        node.applier.outcome(node.transaction_id(sequence)) == Outcome::NotCommitted
    }

    /// Answers the requests that came while the engine was lent, if they were fenced before.
    pub(super) fn check_fences(&mut self, node: &mut Node) {
        for sequence in std::mem::take(&mut self.work.unchecked) {
            if node.pending.contains(sequence) && self.is_fenced(node, sequence) {
                let fenced = CommitError::Fenced(node.transaction_id(sequence));
                self.settle_request(node, sequence, Err(fenced));
            }
        }
    }

    /// True if the image for `to` has to wait; it is begun later then.
    pub(super) fn puts_off_image(&mut self, node: &Node, to: Identity) -> bool {
        let must_wait = !self.can_make_image(node) || self.needs_job_for_image(node);
        self.work.images.extend(must_wait.then_some(to));
        must_wait
    }

    /// Asks for a checkpoint, which is made as soon as that is possible.
    pub(in super::super) fn want_checkpoint(&mut self) {
        self.work.is_checkpoint_due = true;
    }

    /// An image is of the state after an entry, and needs the engine.
    fn can_make_image(&self, node: &Node) -> bool {
        !node.applier.is_lent() && self.work.items_applied == 0
    }

    fn needs_job_for_image(&self, node: &Node) -> bool {
        !self.work.are_images_prepared && node.applier.is_long(node.applier.upkeep_us())
    }

    /// Begins the images and the checkpoint that wait, or returns the job that must come first.
    #[must_use]
    pub(super) fn make_wanted_images(&mut self, node: &mut Node) -> Option<Job> {
        let is_wanted = self.work.is_checkpoint_due || !self.work.images.is_empty();
        if !is_wanted || !self.can_make_image(node) {
            return None;
        }
        if self.needs_job_for_image(node) {
            return Some(Job::new(Task::PrepareImages, node.applier.upkeep_us()));
        }
        if std::mem::take(&mut self.work.is_checkpoint_due) {
            self.checkpoint_due(node);
        }
        for to in std::mem::take(&mut self.work.images) {
            if self.core.progress(to).is_some() {
                self.start_image(node, to);
            }
        }
        None
    }
}
