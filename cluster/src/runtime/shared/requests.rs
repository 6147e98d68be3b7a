//! Requests to the listener whose callers wait for the answer: ending, admin requests, the status,
//! the outcome of a transaction, and fresh reads. Calls of procedures are in
//! [`calls`](super::super::calls).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_engine::{CommitPath, Index, Outcome, TransactionId};

use super::super::admin::AdminReply;
use super::super::command::Command;
use super::{Absent, Inbox, Shared, Stage};
use crate::admin::{AdminAnswer, AdminError, AdminRequest};
use crate::error::{ClusterError, OutcomeError, ReloadError};
use crate::fresh::{FreshError, Freshness};
use crate::limits::LIMIT_MAX;
use crate::params::Checked;
use crate::replica::{ChangeRequest, Progress};
use crate::slot::{FreshSlot, Slot};
use crate::status::ClusterStatus;
use crate::tie_breaker::Arbiter;

impl Shared {
    /// Waits until `deadline` for a listener, hands it a command, and waits for the answer in the
    /// command's slot. `command` is called with the inbox locked.
    fn ask<T>(
        &self,
        deadline: Instant,
        command: impl FnOnce(&mut Inbox, Arc<Slot<T>>) -> Command,
    ) -> Result<T, Absent> {
        Ok(self.hand_in(deadline, command)?.wait())
    }

    /// As [`Shared::ask`], but returns the slot without waiting for the answer.
    fn hand_in<T>(
        &self,
        deadline: Instant,
        command: impl FnOnce(&mut Inbox, Arc<Slot<T>>) -> Command,
    ) -> Result<Arc<Slot<T>>, Absent> {
        let slot = Slot::new();
        let mut inbox = self.listening(deadline)?;
        let command = command(&mut inbox, Arc::clone(&slot));
        self.push(&mut inbox, command);
        Ok(slot)
    }

    /// Asks to stop in order or to detach, and waits until the listener has ended.
    pub(crate) fn end_and_wait(&self, orderly: bool) -> Result<(), ClusterError> {
        let mut inbox = match self.listening(Instant::now() + self.limits.wait) {
            Ok(inbox) => inbox,
            Err(Absent::Ended(result)) => return result,
            Err(Absent::NotListening) => return Err(ClusterError::NotListening),
        };
        self.drain_queue(&mut inbox);
        if !orderly {
            self.await_commits(&mut inbox);
        }
        if let Stage::Ended(result) = &inbox.stage {
            return result.clone();
        }
        let slot = Slot::new();
        self.push(&mut inbox, Command::End { orderly, slot: Arc::clone(&slot) });
        drop(inbox);
        slot.wait()
    }

    /// `count` pending detach calls were refused.
    pub(in super::super) fn ends_refused(&self, count: usize) {
        let mut inbox = self.inbox.lock();
        inbox.ends_asked -= u32::try_from(count).expect("as many as asked");
    }

    /// Hands in an operator's request and waits for the answer; refused while no listener runs.
    pub(crate) fn admin(&self, request: AdminRequest) -> AdminAnswer {
        let deadline = Instant::now() + self.limits.wait;
        let answer = self.ask(deadline, |_, slot| Command::Admin(request, AdminReply::Slot(slot)));
        answer.unwrap_or_else(|absent| {
            AdminAnswer::Refused(absent.choose(AdminError::NotListening, AdminError::Stopped))
        })
    }

    /// Hands new certificates and secrets to the listener.
    pub(crate) fn reload(&self, checked: Checked) -> Result<(), ReloadError> {
        let deadline = Instant::now() + self.limits.wait;
        let answer = self.ask(deadline, |_, slot| Command::Reload(Box::new(checked), slot));
        answer.unwrap_or(Err(ReloadError::NotListening))
    }

    pub(crate) fn set_arbiter(&self, arbiter: Option<Arbiter>) -> Result<(), ReloadError> {
        let deadline = Instant::now() + self.limits.wait;
        let answer = self.ask(deadline, |_, slot| Command::SetArbiter(arbiter, slot));
        answer.unwrap_or(Err(ReloadError::NotListening))
    }

    /// The progress of a schema change; `None` while no listener runs.
    pub(crate) fn change(&self, request: &Arc<ChangeRequest>, asks: bool) -> Option<Progress> {
        self.ask(Instant::now(), |_, slot| Command::Change(Arc::clone(request), asks, slot)).ok()?
    }

    /// The status of the cluster, from the listener or from its end; `None` before a listener runs.
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        match self.ask(Instant::now(), |_, slot| Command::Status(slot)) {
            Ok(status) => status,
            Err(Absent::NotListening) => None,
            Err(Absent::Ended(_)) => self.inbox.lock().last_status.clone(),
        }
    }

    /// See [`Replica::demote`](crate::replica::Replica::demote).
    pub(crate) fn demote(&self, node: NodeId) -> bool {
        self.ask(Instant::now(), |_, slot| Command::Demote(node, slot)).unwrap_or(false)
    }

    /// Waits until transactions begun here see a state as fresh as asked for, and returns the
    /// visible log index. Without a `limit` it waits as long as a commit may take.
    pub(crate) fn fresh(
        &self,
        freshness: Freshness,
        limit: Option<Duration>,
    ) -> Result<Index, FreshError> {
        self.start_fresh(freshness, limit)?.wait()
    }

    /// As [`Shared::fresh`], but returns the slot without waiting for the answer.
    pub(crate) fn start_fresh(
        &self,
        freshness: Freshness,
        limit: Option<Duration>,
    ) -> Result<Arc<FreshSlot>, FreshError> {
        let start = Instant::now();
        let limit = limit.unwrap_or(self.limits.wait).min(LIMIT_MAX);
        let slot = self.hand_in(start + limit, |_, slot| {
            let left_ms = limit.saturating_sub(start.elapsed()).as_millis() as u64;
            Command::Fresh { freshness, limit_ms: left_ms.max(1), slot }
        });
        slot.map_err(|absent| absent.choose(FreshError::NotListening, FreshError::Stopped))
    }

    /// The final outcome of a transaction; `known` is its outcome by the visible state. Asks the
    /// cluster unless this node knows the outcome.
    pub(crate) fn final_outcome(
        &self,
        id: TransactionId,
        known: Outcome,
    ) -> Result<Outcome, OutcomeError> {
        let outcome = match (self.own_outcome(id), known) {
            (Some(outcome), _) => outcome,
            (None, Outcome::Unknown) => self.remembered(id, self.outcome(id)?),
            (None, known) => self.remembered(id, known),
        };
        if let Outcome::Committed(index) = outcome {
            self.await_leases(index);
        }
        Ok(outcome)
    }

    /// Asks the cluster for the outcome of a transaction, and makes that outcome final. Waits as
    /// long as a commit may take.
    pub(crate) fn outcome(&self, wanted: TransactionId) -> Result<Outcome, OutcomeError> {
        let (id, _) = self.next_id();
        let (deadline, limit_ms) =
            (Instant::now() + self.limits.wait, self.limits.wait.as_millis() as u64);
        let answer = self.ask(deadline, |_, slot| Command::Outcome { id, wanted, limit_ms, slot });
        let result = answer.unwrap_or_else(|absent| {
            Err(absent.choose(OutcomeError::NotListening, OutcomeError::Stopped))
        });
        if !matches!(result, Err(OutcomeError::TimedOut)) {
            self.settled(id.sequence); // else the fence is in doubt, and settled later
        }
        result
    }
}
