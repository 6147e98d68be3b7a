//! Procedures in the simulation: the same counting as a transaction's, by a call.
//!
//! A batch's result reaches its replica a while after the batch ran, as with a slow procedure:
//! other transactions enter the log meanwhile, and leaders change. With every fourth seed the calls
//! are spread over three queues, and their batches overtake each other and compete for the
//! counters.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{CommitError, CommitPath, Error, Index, Transaction, TransactionId};
use quorate_replica::procedure::{
    CallBatch, CallContext, CallError, CallRequest, CallResult, Clock, Procedures, QueueOptions,
    RanBatch,
};
use quorate_replica::replica::Input;

use crate::clients::{OperationId, count, journal};
use crate::world::{Event, World};

/// The longest that a batch takes to run, ms.
const RUN_MS: u64 = 30;

/// Queues, and the name that the procedure has in each.
const QUEUES: [(&str, &str); 3] = [("", "count"), ("second", "count 2"), ("small", "count 3")];

/// The procedures of every simulated program.
pub(crate) fn procedures() -> Procedures {
    let procedures = Procedures::default();
    for (queue, name) in QUEUES {
        procedures.register_in(queue, name, Arc::new(count_call));
    }
    procedures.configure_queue("small", QueueOptions::default().batch_calls(3).batch_writes(3));
    procedures
}

fn count_call(tx: &Transaction<'_>, args: &[u8], _: &CallContext<'_>) -> Result<Vec<u8>, Error> {
    let number = |place: usize| -> Result<u64, Error> {
        let bytes = args.get(8 * place..8 * place + 8);
        let bytes = bytes.ok_or_else(|| Error::application("four numbers are wanted"))?;
        Ok(bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    };
    let counter = number(3)? as i64;
    count(tx, counter)?;
    journal(tx, (number(0)?, number(1)?, number(2)?), counter)?;
    Ok(Vec::new())
}

fn arguments(id: OperationId, counter: u64) -> Vec<u8> {
    [id.0, id.1, id.2, counter].iter().flat_map(|number| number.to_le_bytes()).collect()
}

impl World {
    /// A client calls a procedure.
    pub(crate) fn call(&mut self, slot: usize, who: (u64, u64)) -> Result<(), String> {
        let counter = self.rng.below(self.mix.counters);
        let Some(process) = &self.nodes[slot] else { return Ok(()) };
        let (id, low_water) = process.path.next_id();
        let stranded = !self.is_current(process);
        let operation = self.history.begin_call((who, stranded), id);
        let queue = if self.has_queues { id.sequence as usize % QUEUES.len() } else { 0 };
        let (name, args) = (QUEUES[queue].1.to_owned(), arguments(operation, counter));
        let request = Arc::new(CallRequest { low_water, run_limit_ms: 1_000, name, args });
        self.step(slot, Input::Call { id, request, limit_ms: None })
    }

    /// The leader in this slot wants a batch run.
    pub(crate) fn run_batch(&mut self, slot: usize, batch: &CallBatch) -> Result<(), String> {
        let Some(process) = &self.nodes[slot] else { return Ok(()) };
        let clock = Clock { unix_ms: self.now, elapsed: &|| Duration::ZERO };
        // A batch of a past term runs all the same: its replica must ignore it.
        let context = process.replica.batch_context(batch.number).unwrap_or_default();
        let ran = process.procedures.run_in(context, &process.database.applier(), batch, clock);
        let (wait, life) = (self.rng.below(RUN_MS), self.lives[slot]);
        self.after(wait, Event::Ran { slot, life, ran: Box::new(ran) });
        Ok(())
    }

    /// A batch that was run comes back, unless its process is gone.
    pub(crate) fn ran(&mut self, slot: usize, life: u64, ran: Box<RanBatch>) -> Result<(), String> {
        if self.lives[slot] != life {
            return Ok(());
        }
        if self.is_paused(slot) {
            self.after(10, Event::Ran { slot, life, ran });
            return Ok(());
        }
        self.step(slot, Input::Ran(*ran))
    }

    /// A caller receives the outcome of its call.
    pub(crate) fn called(
        &mut self,
        slot: usize,
        id: TransactionId,
        result: Result<CallResult, CallError>,
    ) -> Result<(), String> {
        let result: Result<Index, CommitError> = match result {
            Ok(CallResult { index, .. }) => {
                self.report.calls_done += 1;
                Ok(index)
            }
            Err(CallError::ResultLost { index }) => Ok(index),
            Err(CallError::InDoubt(id)) => Err(CommitError::InDoubt(id)),
            Err(CallError::NoQuorum { reason }) => Err(CommitError::NoQuorum { reason }),
            Err(CallError::NotDone(id)) => Err(CommitError::Fenced(id)),
            Err(CallError::Conflict) => Err(CommitError::Conflict),
            Err(CallError::Stopped) => Err(CommitError::Stopped),
            Err(CallError::Commit(error @ CommitError::SegmentFull { .. })) => Err(error),
            // All voters may lack the procedure. The call must have had no effect then.
            Err(error @ CallError::UnknownProcedure { .. }) if self.mix.bare != 0 => {
                Err(CommitError::NoQuorum { reason: error.to_string() })
            }
            Err(error) => return Err(format!("call {id:?} ended as {error:?}")),
        };
        self.completed(slot, id, &result)
    }
}
