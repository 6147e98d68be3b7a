//! Threads that run transactions for asynchronous tasks.
//!
//! A transaction can wait in many places: for room among the pending commits, for a guest's id, for
//! autoids in the middle of its body, and before a retry. So all of it leaves the executor. A fixed
//! number of threads also keeps a thousand tasks from all conflicting with each other.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{io, thread};

use quorate_forks::tasks::{JobId, Pool, PoolParams, Slot};

/// The most threads of one database, even if it allows more connections.
const THREADS_MAX: u32 = 256;

/// The future of a job. Dropping it withdraws a job that has not begun, so the application's tasks
/// bound the pool's queue.
pub(crate) struct Started<'p, T> {
    pool: &'p Pool,
    job: JobId,
    result: Arc<Slot<thread::Result<T>>>,
}

/// The threads of one database.
pub(crate) fn pool(threads: u32) -> Pool {
    Pool::new(PoolParams::new("quorate-transact", threads.min(THREADS_MAX) as usize))
}

/// Queues `work`. Fails if the pool has no thread, and the system starts none.
pub(crate) fn start<T: Send + 'static>(
    pool: &Pool,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Started<'_, T>> {
    let result = Slot::new();
    let theirs = Arc::clone(&result);
    let job = pool.run(move || theirs.fill(catch_unwind(AssertUnwindSafe(work))))?;
    Ok(Started { pool, job, result })
}

impl<T> Future for Started<'_, T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.result.poll(context).map(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}

impl<T> Drop for Started<'_, T> {
    fn drop(&mut self) {
        self.pool.withdraw(self.job);
        self.result.forget_task();
    }
}
