//! Threads that make blocking calls for a caller who must stay responsive.
//!
//! No call is queued, as calls may wait for each other. A thread stays a moment for the next call,
//! because starting one takes as long as a commit.

use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, bounded};
use pyo3::prelude::*;
use quorate::forks::limits::free_bytes;
use quorate::forks::tasks::{Pool, PoolParams};

use crate::errors::error;
use crate::waiting::{Process, let_go};
use crate::wakeups::Bell;

/// How long an idle thread stays.
const REST: Duration = Duration::from_millis(100);

/// SQLite's compiler recurses, so it gets as much stack as in the main thread.
const STACK_BYTES: usize = 8 << 20;

/// A call that runs in another thread. It goes on if this is dropped.
pub(crate) struct Errand<T: Send> {
    /// `None` once the result is taken.
    result: Option<Receiver<thread::Result<T>>>,
    done: Bell,
    process: Process,
}

impl<T: Send + 'static> Errand<T> {
    pub(crate) fn start(work: impl FnOnce() -> T + Send + 'static) -> PyResult<Self> {
        let (give, result) = bounded(1);
        let done = Bell::new();
        let waker = done.waker();
        let pool = pool_of_this_process();
        let kept = Arc::clone(&pool);
        pool.run(move || {
            drop(kept); // a pool that was dropped any earlier would drop this job
            drop(give.send(catch_unwind(AssertUnwindSafe(work))));
            waker.wake();
        })?;
        Ok(Self { result: Some(result), done, process: Process::this() })
    }

    /// [`Errand::start`] for a caller that would wait without a limit. Near a limit of the process
    /// it does the work itself: a new stack would take the last memory, and abort the process.
    pub(crate) fn start_or_run(
        py: Python<'_>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> PyResult<Self> {
        if free_bytes().is_none_or(|free| free > 4 * STACK_BYTES as u64) {
            return Self::start(work);
        }
        let (give, result) = bounded(1);
        py.detach(move || drop(give.send(catch_unwind(AssertUnwindSafe(work)))));
        Ok(Self { result: Some(result), done: Bell::new(), process: Process::this() })
    }

    /// The result, or `None` once `end` has passed. The outer error is that of [`Bell::until`], and
    /// the inner one tells of a panic.
    pub(crate) fn wait_until(
        &mut self,
        py: Python<'_>,
        end: Option<Instant>,
    ) -> PyResult<Option<PyResult<T>>> {
        let Some(result) = &self.result else { return Ok(None) };
        let ended =
            self.done.until(py, end, |_| result.try_recv().map_or(Poll::Pending, Poll::Ready))?;
        Ok(ended.map(|ended| {
            self.result = None;
            ended.map_err(|_| {
                let message = "internal error: Quorate panicked. See standard error for details";
                error(py, "Error", message)
            })
        }))
    }

    /// As [`Errand::wait_until`], without a limit.
    pub(crate) fn wait(&mut self, py: Python<'_>) -> PyResult<PyResult<T>> {
        Ok(self.wait_until(py, None)?.expect("the result is taken once"))
    }
}

impl<T: Send> Drop for Errand<T> {
    fn drop(&mut self) {
        if let Some(unread) = self.result.take() {
            let_go(unread, self.process);
        }
    }
}

/// A forked child neither drops its parent's pool nor waits for a lock that the parent held.
fn pool_of_this_process() -> Arc<Pool> {
    static POOL: Mutex<Option<(Process, ManuallyDrop<Arc<Pool>>)>> = Mutex::new(None);
    let Ok(mut known) = POOL.try_lock() else { return new_pool() };
    known.take_if(|(process, _)| !process.is_this());
    let (_, pool) = known.get_or_insert_with(|| (Process::this(), ManuallyDrop::new(new_pool())));
    Arc::clone(pool)
}

fn new_pool() -> Arc<Pool> {
    let mut params = PoolParams::new("quorate-waits", usize::MAX);
    params.waiting_max = 0;
    params.idle = REST;
    params.stack_bytes = Some(STACK_BYTES);
    Arc::new(Pool::new(params))
}
