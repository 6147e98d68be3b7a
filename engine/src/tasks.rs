//! Threads that run transactions for asynchronous tasks.
//!
//! A transaction can wait in many places: for room among the pending commits, for a guest's id, for
//! autoids in the middle of its body, and before a retry. So all of it leaves the executor. A fixed
//! number of threads also keeps a thousand tasks from all conflicting with each other.
//!
//! Jobs and wakers are the program's code, and must never run or be dropped under a lock here.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{io, thread};

use quorate_forks::Thread;
use quorate_forks::locks::{Condvar, Mutex};

/// The most threads of one database, even if it allows more connections.
const THREADS_MAX: u32 = 256;

/// A thread ends after this long without a job.
const IDLE: Duration = Duration::from_secs(2);

type Job = Box<dyn FnOnce() + Send>;

/// The threads of one database. They start when they are needed.
pub(crate) struct Pool {
    threads_max: usize,
    queue: Mutex<Queue>,
    has_job: Condvar,
}

/// Invariants: a thread exists while a job waits; each waiting job has a live [`Started`], so the
/// program's tasks bound the queue.
#[derive(Default)]
struct Queue {
    jobs: BTreeMap<u64, Job>,
    newest: u64,
    threads: usize,
    idle: usize,
}

/// The future of a job. Dropping it withdraws a job that has not begun.
pub(crate) struct Started<'p, T> {
    pool: &'p Pool,
    number: u64,
    meeting: Arc<Mutex<Meeting<T>>>,
}

struct Meeting<T> {
    result: Option<thread::Result<T>>,
    task: Option<Waker>,
}

/// Wakes a task from a thread of the library, which outlives a waker that panics. The panic hook
/// has reported that by then.
#[doc(hidden)]
#[inline]
pub fn wake_task(task: Option<Waker>) {
    if let Some(task) = task {
        let _ = catch_unwind(AssertUnwindSafe(|| task.wake()));
    }
}

impl Pool {
    pub(crate) fn new(threads: u32) -> Arc<Self> {
        let threads_max = threads.min(THREADS_MAX) as usize;
        Arc::new(Self { threads_max, queue: Mutex::default(), has_job: Condvar::new() })
    }

    /// Queues `work`. Fails if the pool has no thread, and the system starts none.
    pub(crate) fn start<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<Started<'_, T>> {
        let meeting = Arc::new(Mutex::new(Meeting { result: None, task: None }));
        let theirs = Arc::clone(&meeting);
        let job = Box::new(move || {
            let result = catch_unwind(AssertUnwindSafe(work));
            theirs.lock().result = Some(result);
            let task = theirs.lock().task.take();
            wake_task(task);
        });
        let mut queue = self.queue.lock();
        if queue.jobs.len() >= queue.idle && queue.threads < self.threads_max {
            let pool = Arc::clone(self);
            match Thread::named("quorate-transact").spawn(move || pool.serve()) {
                Ok(_) => queue.threads += 1,
                Err(error) if queue.threads == 0 => return Err(error),
                Err(_) => {} // the other threads get to it
            }
        }
        queue.newest += 1;
        let number = queue.newest;
        queue.jobs.insert(number, job);
        drop(queue);
        self.has_job.notify_one();
        Ok(Started { pool: self, number, meeting })
    }

    fn serve(&self) {
        while let Some(job) = self.next_job() {
            // A result that no task waits for is dropped in there, which may panic too.
            let _ = catch_unwind(AssertUnwindSafe(job));
        }
    }

    /// The oldest job; `None` if the calling thread is to end.
    fn next_job(&self) -> Option<Job> {
        let mut queue = self.queue.lock();
        queue.idle += 1;
        self.has_job.wait_while_for(&mut queue, |queue| queue.jobs.is_empty(), IDLE);
        queue.idle -= 1;
        let job = queue.jobs.pop_first().map(|(_, job)| job);
        queue.threads -= usize::from(job.is_none());
        job
    }
}

impl<T> Future for Started<'_, T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        // The waker goes in first, so that a result that comes between the two locks finds it.
        let task = context.waker().clone();
        let _earlier = self.meeting.lock().task.replace(task);
        let Some(result) = self.meeting.lock().result.take() else { return Poll::Pending };
        Poll::Ready(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}

impl<T> Drop for Started<'_, T> {
    fn drop(&mut self) {
        let _job = self.pool.queue.lock().jobs.remove(&self.number);
        let _task = self.meeting.lock().task.take();
    }
}
