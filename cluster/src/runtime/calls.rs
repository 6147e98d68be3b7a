//! Calls of procedures: their way to the listener and back, and the threads that run them while
//! this node leads.
//!
//! A procedure may take long, and the listener must not wait for it: one thread for each queue runs
//! batch after batch and hands each back as a command. The thread starts with the first batch, and
//! ends with the listener, once its current procedure has returned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_engine::{Applier, CommitPath, TransactionId};
use quorate_forks::Thread;
use tracing::warn;

use super::command::Command;
use super::shared::{Absent, Shared};
use crate::calls::CallHandle;
use crate::health::{Hindrance, Warning};
use crate::limits::LIMIT_MAX;
use crate::procedure::{
    BatchContext, CallBatch, CallError, CallRequest, Clock, Permit, Procedures, QueueId,
};

impl Shared {
    /// Hands a call to the listener. A call with a permit is one of `call_async`, which does not
    /// wait for a listener to come.
    pub(crate) fn call(
        &self,
        request: CallRequest,
        limit: Option<Duration>,
        permit: Option<Permit>,
    ) -> Result<CallHandle, CallError> {
        self.call_as(None, request, limit, permit)
    }

    /// As [`Shared::call`], under a [reserved](Shared::reserve) id and low water if one is given.
    pub(super) fn call_as(
        &self,
        reserved: Option<(TransactionId, u64)>,
        mut request: CallRequest,
        limit: Option<Duration>,
        permit: Option<Permit>,
    ) -> Result<CallHandle, CallError> {
        let start = Instant::now();
        let wait = if permit.is_some() { Duration::ZERO } else { self.limits.wait };
        let (mut handle, reply) = CallHandle::pending(permit);
        let deadline = start + limit.map_or(wait, |limit| limit.min(wait));
        let absent = |why: Absent| why.choose(CallError::NotListening, CallError::Stopped);
        let mut inbox = self.listening(deadline).map_err(absent)?;
        if inbox.ends_asked > 0 {
            return Err(CallError::Stopped);
        }
        let left = limit.map(|limit| limit.min(LIMIT_MAX).saturating_sub(start.elapsed()));
        let limit_ms = left.map(|left| (left.as_millis() as u64).max(1));
        if reserved.is_some_and(|(id, _)| !self.claim(id)) {
            let reason = "the guest's call took too long to arrive".to_owned();
            return Err(CallError::NoQuorum { reason });
        }
        let (id, low_water) = reserved.unwrap_or_else(|| self.next_id());
        (handle.id, request.low_water) = (Some(id), low_water);
        inbox.calls += 1;
        let is_alone = inbox.is_quiet();
        let command = Command::Call { id, request: Arc::new(request), limit_ms, reply };
        self.push_urgent(inbox, command, is_alone);
        Ok(handle)
    }
}

/// See the module.
pub(super) struct Runner {
    pub(super) procedures: Arc<Procedures>,
    applier: Applier,
    shared: Arc<Shared>,
    batches: BTreeMap<QueueId, Sender<(BatchContext, CallBatch)>>,
}

impl Runner {
    pub(super) fn new(procedures: Arc<Procedures>, applier: Applier, shared: Arc<Shared>) -> Self {
        Self { procedures, applier, shared, batches: BTreeMap::new() }
    }

    pub(super) fn overrun(&self) -> Option<Warning> {
        self.procedures.overruns.warning()
    }

    /// The thing that holds up the procedures of this node, which has the id `own`.
    pub(super) fn hindrance(&self, own: NodeId) -> Option<Hindrance> {
        self.procedures.hindrances.current(own)
    }

    /// Runs a batch after the earlier batches of its queue; the result comes back as a command.
    /// Its time floor is its time.
    pub(super) fn run(&mut self, context: BatchContext, batch: CallBatch) {
        let batch = match self.batches.get(&context.queue) {
            None => batch,
            Some(batches) => match batches.send((context, batch)) {
                Ok(()) => return,
                Err(mpsc::SendError((_, batch))) => batch, // the thread is gone: another one
            },
        };
        let (sender, receiver) = mpsc::channel::<(BatchContext, CallBatch)>();
        let procedures = Arc::clone(&self.procedures);
        let (applier, shared) = (self.applier.clone(), Arc::clone(&self.shared));
        let started = Thread::named("quorate-procedures").spawn(move || {
            let start = Instant::now();
            while let Ok((context, batch)) = receiver.recv() {
                let clock = Clock { unix_ms: batch.time_floor_ms, elapsed: &|| start.elapsed() };
                let ran = procedures.run_in(context, &applier, &batch, clock);
                shared.ran(ran);
            }
        });
        match started {
            Ok(_) => {
                // Its receiver is alive: it waits for this very batch.
                let _ = sender.send((context, batch));
                self.batches.insert(context.queue, sender);
            }
            Err(error) => warn!(
                %error,
                "cannot start a thread for procedures: calls wait until another node is the leader"
            ),
        }
    }
}
