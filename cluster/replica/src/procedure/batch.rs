//! Running a batch: its calls one after another in one transaction, each of which may fail alone.

use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{
    Applier, Batch, CommitError, Submission, Transaction, TransactionId, panic_message,
};

use super::limits::at_most;
use super::{
    ANSWER, CALL_BYTES_MAX, CallAnswer, CallContext, CallError, CallRequest, Procedures, QueueId,
};
use crate::limits::WRITE_SET_BYTES_MAX;

/// A batch ends after this many bytes of answers: later calls would have to wait until those are
/// logged.
const BATCH_ANSWER_BYTES: usize = 4 << 20;

/// A call's id and its request.
pub type Call = (TransactionId, Arc<CallRequest>);

/// The queue, epoch and term of a batch, from
/// [`Replica::batch_context`](crate::replica::Replica::batch_context).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchContext {
    /// The queue whose thread runs the batch.
    pub queue: QueueId,
    pub(crate) epoch: u64,
    pub(crate) term: u64,
    /// The newest batch before the last reset of the clock in this term.
    pub(crate) reset_after: u64,
}

impl BatchContext {
    /// For a standalone database, which has no epoch and no term.
    pub fn standalone(queue: QueueId) -> Self {
        Self { queue, ..Self::default() }
    }
}

/// Calls to be run one after another in one transaction.
#[derive(Clone, Debug)]
pub struct CallBatch {
    /// Identifies the batch in its [`RanBatch`].
    pub number: u64,
    /// No call may be given an earlier time.
    pub time_floor_ms: u64,
    /// The calls, in order; at least one.
    pub calls: Vec<(TransactionId, Arc<CallRequest>)>,
}

/// A batch that was run.
#[derive(Clone, Debug)]
pub struct RanBatch {
    /// The [`CallBatch::number`].
    pub number: u64,
    /// The time that its calls were given.
    pub time_ms: u64,
    /// The answers of its first calls, at least one; the others were not run.
    pub answers: Vec<CallAnswer>,
    /// The writes and reads of all calls, under the id of the first successful call; none if this
    /// node's state changed in a way that needs another run.
    pub submission: Option<Submission>,
}

/// The source of time for running a batch.
#[derive(Clone, Copy)]
pub struct Clock<'a> {
    /// Now, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// Time that has passed since some fixed moment.
    pub elapsed: &'a dyn Fn() -> Duration,
}

impl fmt::Debug for Clock<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock").field("unix_ms", &self.unix_ms).finish_non_exhaustive()
    }
}

impl Procedures {
    /// [`Procedures::run_in`] the default queue, with epoch and term 0.
    pub fn run(&self, applier: &Applier, batch: &CallBatch, clock: Clock<'_>) -> RanBatch {
        self.run_in(BatchContext::default(), applier, batch, clock)
    }

    /// Runs a batch on the newest visible state, in the calling thread, for as long as it takes. It
    /// may run fewer calls than given: the batch ends early after much work, and before a call that
    /// would make it too large.
    pub fn run_in(
        &self,
        context: BatchContext,
        applier: &Applier,
        batch: &CallBatch,
        mut clock: Clock<'_>,
    ) -> RanBatch {
        assert!(!batch.calls.is_empty(), "an empty batch is never asked for");
        clock.unix_ms = clock.unix_ms.max(batch.time_floor_ms);
        let mut calls = &batch.calls[..];
        loop {
            let work = applier.batch();
            let (time_ms, mut answers) = self.run_calls(work.transaction(), calls, context, clock);
            let submission = match finish(work, calls, &answers) {
                Err(CommitError::TooLarge { .. }) if answers.len() > 1 => {
                    calls = &calls[..answers.len() - 1];
                    continue;
                }
                Err(error @ CommitError::TooLarge { .. }) => {
                    answers = vec![CallAnswer::Failed(error.into())];
                    finish(applier.batch(), calls, &answers).ok()
                }
                finished => finished.ok(),
            };
            return RanBatch { number: batch.number, time_ms, answers, submission };
        }
    }

    /// Runs calls until the batch is full. Returns the time that they were given, and their
    /// answers.
    #[doc(hidden)]
    pub fn run_calls<'a>(
        &self,
        tx: &Transaction<'_>,
        calls: impl IntoIterator<Item = &'a Call>,
        batch: BatchContext,
        Clock { unix_ms, elapsed }: Clock<'_>,
    ) -> (u64, Vec<CallAnswer>) {
        let (time_ms, options) = (self.time_from(batch, unix_ms), self.options(batch.queue));
        let (mut answers, mut bytes) = (Vec::new(), 0);
        let running = self.overruns.watch();
        for (id, request) in calls {
            let limit = Duration::from_millis(request.run_limit_ms.into());
            running.lock().begin(request.name_and_limit().0, limit);
            let (id, began, hindrances) = (*id, Cell::new(elapsed()), &self.hindrances);
            let context = CallContext { time_ms, id, batch, began, limit, elapsed, hindrances };
            let run = || tx.attempt(|| self.run_one(tx, request, &context));
            let result = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
                Err(CallError::Panicked { message: short(&panic_message(panic.as_ref())) })
            });
            let answer = result.map_or_else(CallAnswer::Failed, CallAnswer::Done);
            bytes += answer.bytes();
            answers.push(answer);
            if tx.writes() > options.batch_writes || bytes > BATCH_ANSWER_BYTES {
                break;
            }
        }
        (time_ms, answers)
    }

    fn run_one(
        &self,
        tx: &Transaction<'_>,
        request: &CallRequest,
        context: &CallContext<'_>,
    ) -> Result<Vec<u8>, CallError> {
        if request.is_clock_reset() {
            return Ok(Vec::new());
        }
        let (name, limit_bytes) = request.name_and_limit();
        let Some(procedure) = self.find(name) else {
            return Err(CallError::UnknownProcedure { name: name.to_owned() });
        };
        let result = procedure(tx, &request.args, context);
        if context.expired() {
            return Err(CallError::TimedOut { limit_ms: request.run_limit_ms });
        }
        let bytes = result.map_err(|error| CallError::Failed { message: short(&error) })?;
        at_most(ANSWER, bytes.len(), limit_bytes)?;
        Ok(bytes)
    }
}

/// The submission of the calls that ran, under the id of the first successful call.
fn finish(
    work: Batch<'_>,
    calls: &[Call],
    answers: &[CallAnswer],
) -> Result<Submission, CommitError> {
    let done = answers.iter().position(CallAnswer::is_done).unwrap_or(0);
    let (id, request) = &calls[done];
    let submission = work.into_submission(*id, request.low_water)?;
    // Answers share the entry: a raised limit takes its room from the write set.
    let answered: usize = answers.iter().map(CallAnswer::bytes).sum();
    let limit = WRITE_SET_BYTES_MAX - answered.saturating_sub(BATCH_ANSWER_BYTES + CALL_BYTES_MAX);
    let bytes = submission.write_set.len();
    if bytes > limit {
        return Err(CommitError::TooLarge { bytes: bytes as u64, limit_bytes: limit as u64 });
    }
    Ok(submission)
}

/// The longest error message that is sent to other nodes, bytes.
const MESSAGE_BYTES_MAX: usize = 1_000;

/// A message, cut to [`MESSAGE_BYTES_MAX`].
fn short(message: &impl fmt::Display) -> String {
    let mut text = message.to_string();
    if text.len() > MESSAGE_BYTES_MAX {
        let mut end = MESSAGE_BYTES_MAX;
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
    }
    text
}
