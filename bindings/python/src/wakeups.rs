//! Lets one thread or event loop of Python wait for many subscriptions or watches.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

use pyo3::prelude::*;

use crate::waiting::attached;

/// The tokens of the waiters that have become ready, in that order.
///
/// A thread blocks in `wait()`. An event loop must not block, so it gives `notify`, which the
/// waking thread calls once for all waiters that become ready before the next `drain()`. A session
/// wakes its watches under its lock, where no Python may run: their queue has no `notify`.
///
/// `notify` must not refer back to the queue's owner: Python's garbage collector cannot see that
/// reference.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct ReadyQueue(Arc<Shared>);

/// The locks are those of `std`. `parking_lot` lists its waiting threads in a table of the process,
/// and a child that is forked during the long wait would crash on the dead entry.
struct Shared {
    tokens: Mutex<VecDeque<u64>>,
    pushed: Condvar,
    notify: Option<Py<PyAny>>,
}

impl Shared {
    fn tokens(&self) -> MutexGuard<'_, VecDeque<u64>> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[pymethods]
impl ReadyQueue {
    #[new]
    #[pyo3(signature = (notify=None))]
    fn new(notify: Option<Py<PyAny>>) -> Self {
        Self(Arc::new(Shared { tokens: Mutex::default(), pushed: Condvar::new(), notify }))
    }

    /// Takes all tokens, without waiting.
    fn drain(&self) -> Vec<u64> {
        std::mem::take(&mut *self.0.tokens()).into()
    }

    /// Waits for the next token. This ignores Ctrl-C, so the main thread never calls it.
    fn wait(&self, py: Python<'_>) -> u64 {
        py.detach(|| {
            let waited = self.0.pushed.wait_while(self.0.tokens(), |tokens| tokens.is_empty());
            let mut tokens = waited.unwrap_or_else(PoisonError::into_inner);
            tokens.pop_front().expect("the wait ends with a token")
        })
    }
}

impl ReadyQueue {
    /// A waker that puts `token` into the queue.
    pub(crate) fn waker(&self, token: u64) -> Waker {
        Arc::new(Waiter { queue: Arc::clone(&self.0), token }).into()
    }
}

struct Waiter {
    queue: Arc<Shared>,
    token: u64,
}

impl Wake for Waiter {
    fn wake(self: Arc<Self>) {
        let is_first = {
            let mut tokens = self.queue.tokens();
            tokens.push_back(self.token);
            tokens.len() == 1
        };
        self.queue.pushed.notify_one();
        if is_first && let Some(notify) = &self.queue.notify {
            attached(|py| {
                if let Err(raised) = notify.call0(py) {
                    raised.write_unraisable(py, None);
                }
            });
        }
    }
}
