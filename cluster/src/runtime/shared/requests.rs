//! Requests to the listener whose callers wait for the answer: ending, admin requests, the status,
//! the outcome of a transaction, and fresh reads. Calls of procedures are in
//! [`calls`](super::super::calls).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{CommitPath, Index, Outcome, TransactionId};

use super::super::admin::AdminReply;
use super::super::command::Command;
use super::super::slot::Slot;
use super::{Absent, LIMIT_MAX, Shared, Stage};
use crate::admin::{AdminAnswer, AdminError, AdminRequest};
use crate::error::{ClusterError, OutcomeError};
use crate::fresh::{FreshError, Freshness};
use crate::replica::{ChangeRequest, Progress};
use crate::status::ClusterStatus;

impl Shared {
    /// Asks to stop in order or to detach, and waits until the listener has ended.
    pub(crate) fn end_and_wait(&self, orderly: bool) -> Result<(), ClusterError> {
        let slot = Slot::new();
        {
            let mut inbox = match self.listening(Instant::now() + self.limits.wait) {
                Ok(inbox) => inbox,
                Err(Absent::NotListening) => return Err(ClusterError::NotListening),
                Err(Absent::Ended(result)) => return result,
            };
            inbox.ends_asked += 1;
            self.room.notify_all(); // commits that wait for room are refused now
            self.push(&mut inbox, Command::End { orderly, slot: Arc::clone(&slot) });
        }
        slot.wait()
    }

    /// `count` pending detach calls were refused.
    pub(in super::super) fn ends_refused(&self, count: usize) {
        let mut inbox = self.inbox.lock();
        inbox.ends_asked -= u32::try_from(count).expect("as many as asked");
    }

    /// Hands in an operator's request and waits for the answer; refused while no listener runs.
    pub(crate) fn admin(&self, request: AdminRequest) -> AdminAnswer {
        let slot = Slot::new();
        {
            let mut inbox = match self.listening(Instant::now() + self.limits.wait) {
                Ok(inbox) => inbox,
                Err(Absent::NotListening) => return AdminAnswer::Refused(AdminError::NotListening),
                Err(Absent::Ended(_)) => return AdminAnswer::Refused(AdminError::Stopped),
            };
            let reply = AdminReply::Slot(Arc::clone(&slot));
            self.push(&mut inbox, Command::Admin(request, reply));
        }
        slot.wait()
    }

    /// The progress of a schema change; `None` while no listener runs.
    pub(crate) fn change(&self, request: &Arc<ChangeRequest>, asks: bool) -> Option<Progress> {
        let slot = Slot::new();
        let mut inbox = self.listening(Instant::now()).ok()?;
        self.push(&mut inbox, Command::Change(Arc::clone(request), asks, Arc::clone(&slot)));
        drop(inbox);
        slot.wait()
    }

    /// The status of the cluster, from the listener or from its end; `None` before a listener runs.
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        let slot = Slot::new();
        {
            let mut inbox = self.inbox.lock();
            match &inbox.stage {
                Stage::Parked => return None,
                Stage::Ended(_) => return inbox.last_status.clone(),
                Stage::Listening => self.push(&mut inbox, Command::Status(Arc::clone(&slot))),
            }
        }
        slot.wait()
    }

    /// Waits until transactions begun here see a state as fresh as asked for, and returns the
    /// visible log index. Without a `limit` it waits as long as a commit may take.
    pub(crate) fn fresh(
        &self,
        freshness: Freshness,
        limit: Option<Duration>,
    ) -> Result<Index, FreshError> {
        let start = Instant::now();
        let limit = limit.unwrap_or(self.limits.wait).min(LIMIT_MAX);
        let slot = Slot::new();
        let mut inbox = match self.listening(start + limit) {
            Ok(inbox) => inbox,
            Err(Absent::NotListening) => return Err(FreshError::NotListening),
            Err(Absent::Ended(_)) => return Err(FreshError::Stopped),
        };
        let left_ms = limit.saturating_sub(start.elapsed()).as_millis() as u64;
        let limit_ms = left_ms.max(1);
        let command = Command::Fresh { freshness, limit_ms, slot: Arc::clone(&slot) };
        self.push(&mut inbox, command);
        drop(inbox);
        slot.wait()
    }

    /// The final outcome of a transaction; `known` is its outcome by the visible state. Asks the
    /// cluster unless this node knows the outcome.
    pub(crate) fn final_outcome(
        &self,
        id: TransactionId,
        known: Outcome,
    ) -> Result<Outcome, OutcomeError> {
        let told = match (self.own_outcome(id), known) {
            (Some(outcome), _) => return Ok(outcome),
            (None, Outcome::Unknown) => self.outcome(id)?,
            (None, known) => known,
        };
        Ok(self.remembered(id, told))
    }

    /// Asks the cluster for the outcome of a transaction, and makes that outcome final. Waits as
    /// long as a commit may take.
    pub(crate) fn outcome(&self, wanted: TransactionId) -> Result<Outcome, OutcomeError> {
        let (id, _) = self.next_id();
        let result = self.ask_outcome(id, wanted);
        if !matches!(result, Err(OutcomeError::TimedOut)) {
            self.settled(id.sequence); // else the fence is in doubt, and settled later
        }
        result
    }

    fn ask_outcome(
        &self,
        id: TransactionId,
        wanted: TransactionId,
    ) -> Result<Outcome, OutcomeError> {
        let slot = Slot::new();
        {
            let mut inbox = match self.listening(Instant::now() + self.limits.wait) {
                Ok(inbox) => inbox,
                Err(Absent::NotListening) => return Err(OutcomeError::NotListening),
                Err(Absent::Ended(_)) => return Err(OutcomeError::Stopped),
            };
            let limit_ms = self.limits.wait.as_millis() as u64;
            let slot = Arc::clone(&slot);
            self.push(&mut inbox, Command::Outcome { id, wanted, limit_ms, slot });
        }
        slot.wait()
    }
}
