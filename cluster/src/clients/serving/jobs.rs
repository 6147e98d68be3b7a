//! Blocking work for clients, done in order by a bounded number of threads.

use quorate_forks::tasks::{Pool, PoolParams};

use super::IS_SERVING;

/// The most jobs that wait for a thread.
const WAITING_MAX: usize = 1 << 16;

/// A pool whose threads count as serving. Dropping it drops the jobs that have not begun.
pub(crate) struct Jobs(Pool);

impl Jobs {
    pub(crate) fn new(thread_name: &'static str, threads_max: usize) -> Self {
        let mut params = PoolParams::new(thread_name, threads_max);
        params.waiting_max = WAITING_MAX;
        Self(Pool::new(params))
    }

    /// False if the job is not taken: too many wait, or the system gives no thread.
    #[must_use]
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) -> bool {
        let serving = move || {
            IS_SERVING.set(true);
            job();
        };
        self.0.run(serving).is_ok()
    }
}
