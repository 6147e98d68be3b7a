//! The one task that checks the commits of all clients of a server, in the order of their arrival.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;
use std::time::{Duration, Instant};

use quorate_forks::locks::Mutex;

use super::pool::{Context, Next, Pool, Task};

/// After this long the checker lets the channels send what it has decided.
const TURN: Duration = Duration::from_micros(500);

/// A channel is not read while several of its commits wait here with more bytes than this.
const WAITING_BYTES_MAX: usize = 16 << 20;

type Check = Box<dyn FnOnce() + Send>;

/// The way into the checker's queue.
pub(super) struct Checker {
    queue: Arc<Mutex<VecDeque<Check>>>,
    waker: Waker,
}

/// The commits of one client that wait for the checker.
#[derive(Default)]
pub(super) struct Backlog {
    commits: AtomicUsize,
    bytes: AtomicUsize,
}

struct Checking(Arc<Mutex<VecDeque<Check>>>);

impl Checker {
    pub(super) fn start(pool: &Pool) -> Self {
        let queue = Arc::<Mutex<_>>::default();
        let mut waker = Waker::noop().clone();
        pool.add(|own| {
            waker = own;
            Checking(Arc::clone(&queue))
        });
        Self { queue, waker }
    }

    /// Queues the check of a commit with this many bytes. `client` is woken after it.
    pub(super) fn add(
        &self,
        backlog: &Arc<Backlog>,
        bytes: usize,
        client: &Waker,
        check: impl FnOnce() + Send + 'static,
    ) {
        backlog.commits.fetch_add(1, Ordering::Relaxed);
        backlog.bytes.fetch_add(bytes, Ordering::Relaxed);
        let (backlog, client) = (Arc::clone(backlog), client.clone());
        let mut queue = self.queue.lock();
        queue.push_back(Box::new(move || {
            // The panic was reported, and must not end the checks for other clients.
            let _ = catch_unwind(AssertUnwindSafe(check));
            backlog.commits.fetch_sub(1, Ordering::Release);
            backlog.bytes.fetch_sub(bytes, Ordering::Relaxed);
            client.wake();
        }));
        let is_first = queue.len() == 1;
        drop(queue);
        if is_first {
            self.waker.wake_by_ref();
        }
    }
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.commits.load(Ordering::Acquire) == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.commits.load(Ordering::Relaxed) > 1
            && self.bytes.load(Ordering::Relaxed) > WAITING_BYTES_MAX
    }
}

impl Task for Checking {
    fn turn(&mut self, _: &Context<'_>) -> Next {
        let start = Instant::now();
        loop {
            let Some(check) = self.0.lock().pop_front() else {
                return Next::After(Duration::from_secs(3600));
            };
            check();
            if start.elapsed() >= TURN {
                return Next::Again;
            }
        }
    }
}
