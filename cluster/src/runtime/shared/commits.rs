//! The way of a commit from its client to the listener and back: it goes into the inbox, or waits
//! for room in the queue, and makes room for others when it is answered.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_engine::{
    Access, Acknowledge, BeginError, CommitError, CommitOptions, CommitPath, CommitTicket,
    DecodedWriteSet, Submission, TransactionId, effort_us,
};
use quorate_forks::locks::MutexGuard;

use super::super::command::Command;
use super::super::job_thread::STEP_US;
use super::super::wakeups::loop_loan::LoneTicket;
use super::queue::Queued;
use super::{Absent, Inbox, Shared, Stage};
use crate::limits::WRITE_SET_BYTES_MAX;
use crate::reason::QuorumReason;
use crate::replica::Submitted;
use crate::slot::{CommitResult, CommitSlot, Slot};

/// A commit under way, as the listener knows it.
#[derive(Debug)]
pub(in super::super) struct WaitingCommit {
    pub(in super::super) slot: Arc<CommitSlot>,
    /// The commit is done on this node, and waits for other nodes only.
    pub(in super::super) through: bool,
    /// The commit has lost, and waits in line at a hot record.
    pub(in super::super) is_queued: bool,
    /// When the listener took it.
    pub(in super::super) since: Instant,
}

impl WaitingCommit {
    pub(in super::super) fn new(slot: Arc<CommitSlot>) -> Self {
        Self { slot, through: false, is_queued: false, since: Instant::now() }
    }
}

impl Shared {
    /// A commit waits in line. It gives up its room, which the commits before it may need.
    pub(in super::super) fn queued(&self) {
        let mut inbox = self.inbox.lock();
        inbox.in_flight -= 1;
        self.dequeued.fetch_add(1, Ordering::Relaxed); // so that its guest is told to wait
        self.dequeue(&mut inbox);
    }

    /// A commit is done on this node, and waits for other nodes: other commits may take its room.
    pub(in super::super) fn through(&self) {
        let mut inbox = self.inbox.lock();
        inbox.in_flight -= 1;
        inbox.everywhere += 1;
        self.dequeue(&mut inbox);
    }

    /// These commits are done: makes room for others, and answers. All at once, since many clients
    /// want the same locks.
    pub(in super::super) fn complete(&self, done: Vec<(u64, WaitingCommit, CommitResult)>) {
        let through = done.iter().filter(|(_, waiting, _)| waiting.through).count() as u32;
        let queued = done.iter().filter(|(_, waiting, _)| waiting.is_queued).count() as u32;
        let mut inbox = self.inbox.lock();
        inbox.everywhere -= through;
        inbox.in_flight -= done.len() as u32 - through - queued;
        self.dequeue(&mut inbox);
        drop(inbox);
        let mut ids = self.ids.lock();
        for (sequence, _, result) in &done {
            if !matches!(result, Err(CommitError::InDoubt(_))) {
                ids.settle(*sequence);
            }
        }
        drop(ids);
        Slot::fill_all(done.into_iter().map(|(_, waiting, result)| (waiting.slot, result)));
    }

    /// Moves commits from the queue to the listener, as far as there is room.
    fn dequeue(&self, inbox: &mut MutexGuard<'_, Inbox>) {
        let limit = self.limits.in_flight;
        let has_room_for_everywhere = inbox.everywhere < limit;
        while inbox.in_flight < limit
            && let Some(queued) = inbox.queue.pop(has_room_for_everywhere)
        {
            let Queued { submitted, mut options, slot, since, .. } = queued;
            options.limit = options.limit.map(|limit| limit.saturating_sub(since.elapsed()));
            inbox.in_flight += 1;
            self.dequeued.fetch_add(1, Ordering::Relaxed);
            self.push(inbox, Command::Submit(submitted, options, slot));
            self.room.notify_all();
        }
        if inbox.ends_asked > 0 && inbox.in_flight == 0 {
            self.room.notify_all();
        }
    }

    /// True if commits may be waiting for room.
    pub(in super::super) fn has_queue(&self) -> bool {
        self.has_queue.load(Ordering::Relaxed)
    }

    /// Refuses the commits that have waited too long for room.
    pub(in super::super) fn refuse_expired(&self) {
        let mut inbox = self.inbox.lock();
        let expired = inbox.queue.take_expired(Instant::now(), self.limits.wait);
        self.has_queue.store(!inbox.queue.is_empty(), Ordering::Relaxed);
        let error = overloaded(&inbox);
        drop(inbox);
        for Queued { submitted, slot, .. } in expired {
            self.room.notify_all();
            self.settled(submitted.id.sequence);
            slot.fill(Err(error.clone()));
        }
    }

    /// Refuses new commits, and lets the queued ones go ahead: nobody may be waiting for them.
    pub(super) fn drain_queue(&self, inbox: &mut MutexGuard<'_, Inbox>) {
        inbox.ends_asked += 1;
        self.room.notify_all(); // commits that wait for a place in the queue are refused now
        while !inbox.queue.is_empty() && !self.room.wait_for(inbox, self.limits.wait).timed_out() {}
    }

    /// Waits for the answers to the commits under way. A node that has left would not get them.
    pub(super) fn await_commits(&self, inbox: &mut MutexGuard<'_, Inbox>) {
        let deadline = Instant::now() + self.limits.wait;
        while inbox.in_flight > 0 && matches!(inbox.stage, Stage::Listening) {
            if self.room.wait_until(inbox, deadline).timed_out() {
                return;
            }
        }
    }

    /// Waits until a thread runs the listener and the queue is not full.
    pub(super) fn admitted(
        &self,
        options: CommitOptions,
    ) -> Result<MutexGuard<'_, Inbox>, CommitError> {
        let wait = options.limit.map_or(self.limits.wait, |limit| limit.min(self.limits.wait));
        let deadline = Instant::now() + if options.is_for_client { Duration::ZERO } else { wait };
        loop {
            let absent = |why: Absent| why.choose(CommitError::NotListening, CommitError::Stopped);
            let mut inbox = self.listening(deadline).map_err(absent)?;
            if inbox.ends_asked > 0 {
                return Err(CommitError::Stopped);
            }
            if !inbox.queue.is_full() {
                return Ok(inbox);
            }
            if self.room.wait_until(&mut inbox, deadline).timed_out() {
                return Err(overloaded(&inbox));
            }
        }
    }

    /// Hands a commit to the listener, or queues it. Its answer goes to `slot`, or to a new one.
    pub(super) fn hand_in_commit(
        &self,
        (submission, decoded): (Submission, Option<DecodedWriteSet>),
        mut options: CommitOptions,
        slot: Option<&Arc<CommitSlot>>,
    ) -> Result<Arc<CommitSlot>, CommitError> {
        let bytes = submission.write_set.len();
        if bytes > WRITE_SET_BYTES_MAX {
            let limit_bytes = WRITE_SET_BYTES_MAX as u64;
            return Err(CommitError::TooLarge { bytes: bytes as u64, limit_bytes });
        }
        let submitted = Submitted::new(submission, decoded);
        let since = Instant::now();
        let mut inbox = self.admitted(options)?;
        let slot = slot.cloned().unwrap_or_else(|| Slot::among(inbox.cohorts.join()));
        let limit = self.limits.in_flight;
        let waits_for_others = options.acknowledge == Acknowledge::AllLive;
        if inbox.in_flight >= limit || waits_for_others && inbox.everywhere >= limit {
            inbox.queue.push(Queued { submitted, options, slot: Arc::clone(&slot), bytes, since });
            if !self.has_queue.swap(true, Ordering::Relaxed) {
                self.wake();
            }
            return Ok(slot);
        }
        options.limit = options.limit.map(|limit| limit.saturating_sub(since.elapsed()));
        inbox.in_flight += 1;
        let is_alone = inbox.in_flight == 1;
        let command = Command::Submit(submitted, options, Arc::clone(&slot));
        self.push_urgent(inbox, command, is_alone);
        Ok(slot)
    }

    fn ticket_for(
        &self,
        asked: (Submission, Option<DecodedWriteSet>),
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        let sequence = asked.0.id.sequence;
        match self.hand_in_commit(asked, options, None) {
            Ok(slot) if self.loan.is_running() => {
                let shared = self.itself.upgrade().expect("the caller holds it");
                Ok(Arc::new(LoneTicket { slot, shared }))
            }
            Ok(slot) => Ok(slot),
            Err(error) => {
                self.settled(sequence);
                Err(error)
            }
        }
    }
}

fn overloaded(inbox: &Inbox) -> CommitError {
    CommitError::overloaded(QuorumReason::Full { in_flight: inbox.in_flight.max(inbox.everywhere) })
}

impl CommitPath for Shared {
    fn admit(&self, access: Access) -> Result<(), BeginError> {
        if access == Access::ReadOnly {
            return Ok(());
        }
        let inbox = self.inbox.lock();
        if inbox.ends_asked > 0 || matches!(inbox.stage, Stage::Ended(_)) {
            return Err(BeginError::Stopped);
        }
        Ok(())
    }

    fn submit(
        &self,
        submission: Submission,
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        self.ticket_for((submission, None), options)
    }

    fn is_full(&self) -> bool {
        self.inbox.lock().queue.is_full()
    }

    fn takes_decoded(&self, write_set: &[u8]) -> bool {
        self.is_leading.load(Ordering::Relaxed) && effort_us(write_set) <= STEP_US
    }

    fn submit_decoded(
        &self,
        (submission, decoded): (Submission, DecodedWriteSet),
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        self.ticket_for((submission, Some(decoded)), options)
    }

    fn next_id(&self) -> (TransactionId, u64) {
        self.ids.lock().give_out()
    }

    fn give_back(&self, id: TransactionId) {
        self.settled(id.sequence);
    }

    fn may_send_patches(&self) -> bool {
        self.all_read_patches.load(Ordering::Relaxed)
    }

    fn may_send_emptyings(&self) -> bool {
        self.all_read_emptyings.load(Ordering::Relaxed)
            && !self.older_guests.lock().iter().any(|guest| guest.is_here())
    }

    fn may_send_autoids(&self) -> bool {
        !self.has_older_node.load(Ordering::Relaxed)
    }

    fn keep_writer(&self, effort_us: u64, work: &mut dyn FnMut()) {
        self.with_engine(effort_us, work);
    }
}
