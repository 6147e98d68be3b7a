//! A standalone database as its workers see it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_engine::{Index, Outcome, SchemaChangeError, TransactionId};
use quorate_forks::locks::Mutex;

use super::Held;
use crate::calls::{Alone, CallHandle};
use crate::clients::Dated;
use crate::clients::serving::Jobs;
use crate::clients::{Node, Reservations};
use crate::error::{ClusterError, OutcomeError};
use crate::fresh::Freshness;
use crate::procedure::{CallError, CallRequest, Permit, QueueId};
use crate::slot::{FreshSlot, Slot};
use crate::wire::guest::Change;

pub(super) struct Standalone {
    held: Arc<Held>,
    alone: Arc<Alone>,
    /// Without a disk a call runs in its caller's thread, so each queue needs one for workers.
    queues: Mutex<BTreeMap<QueueId, Jobs>>,
    looks: AtomicU64,
}

impl Standalone {
    pub(super) fn new(held: Arc<Held>, alone: Arc<Alone>) -> Self {
        Self { held, alone, queues: Mutex::default(), looks: AtomicU64::new(0) }
    }
}

impl Node for Standalone {
    fn has_ended(&self) -> bool {
        false
    }

    fn is_opening(&self) -> bool {
        false
    }

    fn is_encrypted(&self) -> bool {
        self.held.database.key.is_some()
    }

    /// It sets its calls no limit, so they wait for as long as it answers at all.
    fn progress(&self) -> u64 {
        self.looks.fetch_add(1, Ordering::Relaxed)
    }

    fn standing(&self, slot: Arc<Slot<Dated>>) {
        slot.fill(Dated::default());
    }

    fn fresh(&self, _: Freshness, _: u64, slot: Arc<FreshSlot>) {
        slot.fill(Ok(self.held.database.visible_index()));
    }

    fn reservations(&self) -> Option<&dyn Reservations> {
        None
    }

    fn call(
        &self,
        _: Option<(TransactionId, u64)>,
        request: CallRequest,
        _: Option<Duration>,
        permit: Permit,
    ) -> Result<CallHandle, CallError> {
        let database = &self.held.database;
        if database.log_writer.is_some() {
            return self.alone.call_async(request);
        }
        let queue = database.procedures.queue_of(&request);
        let (handle, reply) = CallHandle::pending(Some(permit));
        let (alone, held) = (Arc::clone(&self.alone), Arc::clone(&self.held));
        let run = move || {
            reply.send(alone.call_async(request).and_then(CallHandle::wait));
            drop(held);
        };
        let mut queues = self.queues.lock();
        if queues.entry(queue).or_insert_with(|| Jobs::new("quorate-requests", 1)).run(run) {
            return Ok(handle);
        }
        let message = "the call was not run: the owner could not start a thread for it".to_owned();
        Err(CallError::Refused { message })
    }

    fn outcome(
        &self,
        _: &quorate_engine::Database,
        id: TransactionId,
    ) -> Result<Outcome, OutcomeError> {
        self.held.database.outcome(id)
    }

    fn change_schema(
        &self,
        _: &quorate_engine::Database,
        change: &Change,
    ) -> Result<Index, SchemaChangeError> {
        self.held.database.change_schema_for_worker(change)
    }

    fn stop(&self) -> Result<(), ClusterError> {
        Err(ClusterError::Alone)
    }
}
