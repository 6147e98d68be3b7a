//! Blocking work for clients, done in order by a bounded number of threads.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use quorate_forks::Thread;
use quorate_forks::locks::{Condvar, Mutex, MutexGuard};

use super::IS_SERVING;

/// The most jobs that wait for a thread.
const WAITING_MAX: usize = 1 << 16;

/// A thread without work ends after this long.
const IDLE: Duration = Duration::from_secs(2);

type Job = Box<dyn FnOnce() + Send>;

/// A queue with its threads, which start when they are needed. Dropping it drops the jobs that
/// have not begun.
pub(crate) struct Jobs {
    thread_name: &'static str,
    threads_max: usize,
    shared: Arc<(Mutex<State>, Condvar)>,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Job>,
    threads: usize,
    idle_threads: usize,
    is_closed: bool,
}

impl Jobs {
    pub(crate) fn new(thread_name: &'static str, threads_max: usize) -> Self {
        Self { thread_name, threads_max, shared: Arc::default() }
    }

    /// False if the job is not taken: too many wait, or the system gives no thread.
    #[must_use]
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) -> bool {
        let mut state = self.shared.0.lock();
        if state.waiting.len() >= state.idle_threads && state.threads < self.threads_max {
            let shared = Arc::clone(&self.shared);
            let started = Thread::named(self.thread_name).spawn(move || work(&shared.0, &shared.1));
            state.threads += usize::from(started.is_ok());
        }
        if state.threads == 0 || state.waiting.len() >= WAITING_MAX {
            return false;
        }
        state.waiting.push_back(Box::new(job));
        drop(state);
        self.shared.1.notify_one();
        true
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        let mut state = self.shared.0.lock();
        state.is_closed = true;
        let _dropped_unlocked = std::mem::take(&mut state.waiting);
        drop(state);
        self.shared.1.notify_all();
    }
}

fn work(state: &Mutex<State>, changed: &Condvar) {
    IS_SERVING.set(true);
    let mut state = state.lock();
    loop {
        state.idle_threads += 1;
        changed.wait_while_for(&mut state, |it| it.waiting.is_empty() && !it.is_closed, IDLE);
        state.idle_threads -= 1;
        let Some(job) = state.waiting.pop_front() else { break };
        // The panic was reported, and the next job needs this thread.
        MutexGuard::unlocked(&mut state, || drop(catch_unwind(AssertUnwindSafe(job))));
    }
    state.threads -= 1;
}
