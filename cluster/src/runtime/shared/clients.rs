//! The node as its guests and workers see it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_engine::{
    CommitError, CommitOptions, Database, Index, Outcome, SchemaChangeError, Submission,
    TransactionId,
};

use super::super::command::Command;
use super::Shared;
use crate::calls::CallHandle;
use crate::clients::Dated;
use crate::clients::{Node, Reservations};
use crate::error::{ClusterError, OutcomeError};
use crate::fresh::Freshness;
use crate::procedure::{CallError, CallRequest, Permit};
use crate::slot::{CommitSlot, FreshSlot, Slot};
use crate::wire::guest::Change;

impl Node for Shared {
    fn has_ended(&self) -> bool {
        self.ended().is_some()
    }

    fn is_opening(&self) -> bool {
        self.is_parked()
    }

    fn is_encrypted(&self) -> bool {
        self.is_encrypted.load(Ordering::Relaxed)
    }

    fn progress(&self) -> u64 {
        self.excused_ms.load(Ordering::Relaxed) + self.dequeued.load(Ordering::Relaxed)
    }

    fn standing(&self, slot: Arc<Slot<Dated>>) {
        self.tell(Command::Standing(slot));
    }

    fn fresh(&self, freshness: Freshness, limit_ms: u64, slot: Arc<FreshSlot>) {
        self.tell(Command::Fresh { freshness, limit_ms, slot });
    }

    fn count_stale_reads(&self, count: u32) {
        self.stale_reads.fetch_add(count.into(), Ordering::Relaxed);
    }

    fn reservations(&self) -> Option<&dyn Reservations> {
        Some(self)
    }

    fn call(
        &self,
        reserved: Option<(TransactionId, u64)>,
        request: CallRequest,
        limit: Option<Duration>,
        permit: Permit,
    ) -> Result<CallHandle, CallError> {
        self.call_as(reserved, request, limit, Some(permit))
    }

    fn outcome(&self, database: &Database, id: TransactionId) -> Result<Outcome, OutcomeError> {
        self.final_outcome(id, database.known_outcome(id))
    }

    fn change_schema(
        &self,
        database: &Database,
        change: &Change,
    ) -> Result<Index, SchemaChangeError> {
        self.change_schema_for_guest(database, change)
    }

    fn stop(&self) -> Result<(), ClusterError> {
        if self.is_served.load(Ordering::Relaxed) {
            let why = "a worker cannot stop a served node; use close() to detach this worker";
            return Err(ClusterError::owner(why.to_owned()));
        }
        self.end_and_wait(true)
    }
}

impl Reservations for Shared {
    fn reserve(&self, until: Instant) -> (TransactionId, u64) {
        Shared::reserve(self, until)
    }

    fn release(&self, sequence: u64, at: Option<Instant>) {
        Shared::release(self, sequence, at);
    }

    fn submit(&self, submission: Submission, mut options: CommitOptions, slot: Arc<CommitSlot>) {
        let id = submission.id;
        if !self.claim(id) {
            let reason = "the guest's commit took too long to arrive".into();
            return slot.fill(Err(CommitError::NoQuorum { reason }));
        }
        options.is_for_client = true;
        if let Err(error) = self.hand_in_commit((submission, None), options, Some(&slot)) {
            self.settled(id.sequence);
            slot.fill(Err(error));
        }
    }
}
