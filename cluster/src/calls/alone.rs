//! Calls on a database alone.
//!
//! A call runs in its caller's thread, unless that thread must not wait for the disk: then the
//! queue's thread runs all waiting calls as one transaction, which takes one sync.
//!
//! Each queue has a *lock*. A transaction that holds it exclusively from begin to commit cannot
//! conflict with the queue's other calls. Blocking calls first try with a shared lock, so that
//! unrelated ones run side by side and share syncs too.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use quorate_engine::{
    Access, BeginError, CommitError, ConnectError, Connection, Database, Error, Index, Isolation,
    Transaction, TransactionId,
};
use quorate_forks::Thread;
use quorate_forks::locks::{Mutex, RwLock};

use super::{CallHandle, Reply};
use crate::procedure::{
    BatchContext, Budget, Call, CallAnswer, CallError, CallRequest, CallResult, Called, Clock,
    Procedures, QueueId,
};
use crate::wall_clock::unix_ms;

/// The most bytes of arguments that wait for the disk.
const WAITING_BYTES_MAX: usize = 128 << 20;

thread_local! {
    /// True while this thread runs a procedure.
    static IS_INSIDE: Cell<bool> = const { Cell::new(false) };
}

/// Runs the calls of a database alone. The threads of the queues end when this is dropped.
#[derive(Debug)]
pub(crate) struct Alone {
    engine: Database,
    procedures: Arc<Procedures>,
    /// None without a disk: then no call waits.
    budget: Option<Arc<Budget>>,
    sequence: AtomicU64,
    queues: Mutex<BTreeMap<QueueId, Arc<Queue>>>,
    threads: Mutex<BTreeMap<QueueId, Sender<(Call, Reply)>>>,
}

#[derive(Debug)]
struct Queue {
    id: QueueId,
    procedures: Arc<Procedures>,
    lock: RwLock<()>,
}

/// The answers of the calls that ran, and the result of their commit.
type Ran = (Vec<CallAnswer>, Result<Index, Error>);

impl Alone {
    pub(crate) fn new(engine: Database, procedures: Arc<Procedures>, has_disk: bool) -> Self {
        let budget = has_disk.then(|| Budget::new(WAITING_BYTES_MAX));
        let (sequence, queues, threads) = Default::default();
        Self { engine, procedures, budget, sequence, queues, threads }
    }

    /// Runs a call in this thread.
    pub(crate) fn call(&self, connection: &mut Connection, request: CallRequest) -> Called {
        let (queue, call) = self.admit(request);
        let calls = [call];
        let (mut answers, committed) = match queue.try_shared(connection, &calls) {
            (_, Err(Error::Commit(lost))) if lost.is_retryable() => {
                queue.commit(connection, &calls)
            }
            ran => ran,
        };
        outcome(answers.pop(), &committed)
    }

    /// Starts a call without waiting for the disk.
    pub(crate) fn call_async(&self, request: CallRequest) -> Result<CallHandle, CallError> {
        let (queue, call) = self.admit(request);
        let Some(budget) = &self.budget else {
            let (mut answers, committed) = queue.commit_on(&self.engine, &[call]);
            return Ok(CallHandle::done(outcome(answers.pop(), &committed)));
        };
        let (handle, reply) = CallHandle::pending(Some(budget.take(queue.id, call.1.args.len())?));
        let (id, mut threads) = (queue.id, self.threads.lock());
        let sender = match threads.remove(&id) {
            Some(sender) => sender,
            None => self.start_thread(queue)?,
        };
        if sender.send((call, reply)).is_ok() {
            threads.insert(id, sender);
        }
        Ok(handle)
    }

    fn start_thread(&self, queue: Arc<Queue>) -> Result<Sender<(Call, Reply)>, CallError> {
        let ((sender, receiver), engine) = (mpsc::channel(), self.engine.clone());
        let thread = Thread::named("quorate-procedures");
        thread.spawn(move || queue.serve(&engine, &receiver)).map_err(|error| {
            let message = format!("call not run: cannot start a thread for procedures: {error}");
            CallError::Refused { message }
        })?;
        Ok(sender)
    }

    fn admit(&self, request: CallRequest) -> (Arc<Queue>, Call) {
        let id = self.procedures.queue_of(&request);
        let queue = Arc::clone(self.queues.lock().entry(id).or_insert_with(|| {
            Arc::new(Queue { id, procedures: Arc::clone(&self.procedures), lock: RwLock::new(()) })
        }));
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed) + 1;
        (queue, (TransactionId { origin: 0, sequence }, Arc::new(request)))
    }
}

impl Queue {
    fn serve(&self, engine: &Database, receiver: &Receiver<(Call, Reply)>) {
        let mut waiting = VecDeque::new();
        // The number of calls that run one by one, because together they were refused.
        let mut singly = 0_usize;
        loop {
            if waiting.is_empty() {
                let Ok(first) = receiver.recv() else { return };
                waiting.push_back(first);
            }
            waiting.extend(receiver.try_iter());
            let count = if singly > 0 { 1 } else { self.procedures.options(self.id).batch_calls };
            singly = singly.saturating_sub(1);
            let calls: Vec<Call> = waiting.iter().take(count).map(|one| one.0.clone()).collect();
            let (answers, committed) = self.commit_on(engine, &calls);
            if answers.len() > 1 && committed.as_ref().is_err_and(was_too_much) {
                singly = answers.len();
                continue;
            }
            let mut answers = answers.into_iter();
            for (_, reply) in waiting.drain(..answers.len().max(1)) {
                reply.send(outcome(answers.next(), &committed));
            }
        }
    }

    fn commit_on(&self, engine: &Database, calls: &[Call]) -> Ran {
        match engine.connect_internal() {
            Ok(mut connection) => self.commit(&mut connection, calls),
            Err(error) => (Vec::new(), Err(error.into())),
        }
    }

    /// One attempt, concurrent with other calls. Here and below, a procedure that calls another
    /// takes no lock, since it would wait for itself.
    fn try_shared(&self, connection: &mut Connection, calls: &[Call]) -> Ran {
        let _guard = (!IS_INSIDE.get()).then(|| self.lock.read());
        match connection.begin(Access::ReadWrite, Isolation::Serializable) {
            Ok(tx) => {
                let answers = self.run(&tx, calls);
                (answers, tx.commit().map(|done| done.index).map_err(Error::from))
            }
            Err(error) => (Vec::new(), Err(error.into())),
        }
    }

    fn commit(&self, connection: &mut Connection, calls: &[Call]) -> Ran {
        let _guard = (!IS_INSIDE.get()).then(|| self.lock.write());
        let mut answers = Vec::new();
        let committed = connection.transact_committed(Isolation::Serializable, |tx| {
            answers = self.run(tx, calls);
            Ok(())
        });
        (answers, committed.map(|((), done)| done.index))
    }

    fn run(&self, tx: &Transaction<'_>, calls: &[Call]) -> Vec<CallAnswer> {
        tx.write_replicated_only();
        let start = Instant::now();
        let clock = Clock { unix_ms: unix_ms(), elapsed: &|| start.elapsed() };
        let context = BatchContext::standalone(self.id);
        // A long batch would use up the transaction's time limit for its last calls.
        let in_time = calls[1..].iter().take_while(|_| start.elapsed() < BATCH_TIME);
        let calls = calls[..1].iter().chain(in_time);
        let was_inside = IS_INSIDE.replace(true);
        let (_, answers) = self.procedures.run_calls(tx, calls, context, clock);
        IS_INSIDE.set(was_inside);
        answers
    }
}

/// A batch takes no further call after this time, which equals a few syncs of a slow disk.
const BATCH_TIME: Duration = Duration::from_millis(50);

fn was_too_much(error: &Error) -> bool {
    use CommitError::{Expired, NotStored, SegmentFull, TooLarge};
    matches!(
        error,
        Error::Commit(TooLarge { .. } | SegmentFull { .. } | Expired { .. } | NotStored { .. })
    )
}

/// The outcome of one call; it has no answer if its transaction could not begin.
fn outcome(answer: Option<CallAnswer>, committed: &Result<Index, Error>) -> Called {
    match (answer, committed) {
        (Some(CallAnswer::Done(bytes)), Ok(index)) => Ok(CallResult { bytes, index: *index }),
        // The id of a batch in doubt says nothing of a call that failed in it.
        (Some(CallAnswer::Failed(error)), Ok(_) | Err(Error::Commit(CommitError::InDoubt(_)))) => {
            Err(error)
        }
        (None, Ok(_)) => unreachable!("a batch that committed ran a call"),
        (_, Err(Error::Exhausted { .. })) => Err(CallError::Conflict),
        (_, Err(Error::Commit(error))) => Err(error.clone().into()),
        (_, Err(Error::Begin(BeginError::Closed) | Error::Connect(ConnectError::Closed))) => {
            Err(CallError::Stopped)
        }
        (_, Err(error)) => Err(CallError::Refused { message: error.to_string() }),
    }
}
