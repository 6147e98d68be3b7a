//! The way of a commit from its client to the listener and back: it waits for room, goes into the
//! inbox, and makes room for others when it is answered.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use quorate_engine::{
    Access, Acknowledge, BeginError, CommitError, CommitOptions, CommitPath, CommitTicket,
    DecodedWriteSet, Submission, TransactionId, effort_us,
};
use quorate_forks::locks::MutexGuard;

use super::super::command::Command;
use super::super::slot::{CommitResult, CommitSlot, Slot};
use super::super::wakeups::lease::LoneTicket;
use super::super::worker::STEP_US;
use super::{Absent, Inbox, Shared, Stage};
use crate::limits::WRITE_SET_BYTES_MAX;
use crate::reason::QuorumReason;
use crate::replica::Submitted;

/// A commit under way, as the listener knows it.
#[derive(Debug)]
pub(in super::super) struct WaitingCommit {
    pub(in super::super) slot: Arc<CommitSlot>,
    /// The commit is done on this node, and waits for other nodes only.
    pub(in super::super) through: bool,
    /// When the listener took it.
    pub(in super::super) since: Instant,
}

impl Shared {
    /// A commit is done on this node, and waits for other nodes: other commits may take its room.
    pub(in super::super) fn through(&self) {
        let mut inbox = self.inbox.lock();
        inbox.in_flight -= 1;
        inbox.everywhere += 1;
        self.room.notify_all();
    }

    /// These commits are done: makes room for others, and answers. All at once, since many clients
    /// want the same locks.
    pub(in super::super) fn complete(&self, done: Vec<(u64, WaitingCommit, CommitResult)>) {
        let through = done.iter().filter(|(_, waiting, _)| waiting.through).count() as u32;
        let mut inbox = self.inbox.lock();
        inbox.everywhere -= through;
        inbox.in_flight -= done.len() as u32 - through;
        if through > 0 || inbox.everywhere > 0 {
            self.room.notify_all(); // waiting commits may need room of one kind or of both
        } else {
            for _ in &done {
                self.room.notify_one();
            }
        }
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

    /// Waits until a thread runs the listener and there is room for one more commit.
    pub(super) fn admitted(
        &self,
        options: CommitOptions,
    ) -> Result<MutexGuard<'_, Inbox>, CommitError> {
        let waits_for_others = options.acknowledge == Acknowledge::AllLive;
        let wait = options.limit.map_or(self.limits.wait, |limit| limit.min(self.limits.wait));
        let deadline = Instant::now() + wait;
        loop {
            let absent = |why: Absent| why.choose(CommitError::NotListening, CommitError::Stopped);
            let mut inbox = self.listening(deadline).map_err(absent)?;
            if inbox.ends_asked > 0 {
                return Err(CommitError::Stopped);
            }
            let limit = self.limits.in_flight;
            if inbox.in_flight < limit && (inbox.everywhere < limit || !waits_for_others) {
                return Ok(inbox);
            }
            if self.room.wait_until(&mut inbox, deadline).timed_out() {
                let in_flight = inbox.in_flight.max(inbox.everywhere);
                let reason = QuorumReason::Full { in_flight };
                return Err(CommitError::NoQuorum { reason: reason.to_string() });
            }
        }
    }

    fn submit_admitted(
        &self,
        (submission, decoded): (Submission, Option<DecodedWriteSet>),
        mut options: CommitOptions,
    ) -> Result<Arc<CommitSlot>, CommitError> {
        let bytes = submission.write_set.len();
        if bytes > WRITE_SET_BYTES_MAX {
            let limit_bytes = WRITE_SET_BYTES_MAX as u64;
            return Err(CommitError::TooLarge { bytes: bytes as u64, limit_bytes });
        }
        let submitted = Submitted::new(submission, decoded);
        let start = Instant::now();
        let mut inbox = self.admitted(options)?;
        options.limit = options.limit.map(|limit| limit.saturating_sub(start.elapsed()));
        inbox.in_flight += 1;
        let slot = Slot::among(inbox.cohorts.join());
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
        match self.submit_admitted(asked, options) {
            Ok(slot) if self.lease.is_running() => {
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

    fn may_send_autoids(&self) -> bool {
        !self.has_older_node.load(Ordering::Relaxed)
    }

    fn keep_writer(&self, effort_us: u64, work: &mut dyn FnMut()) {
        self.with_engine(effort_us, work);
    }
}
