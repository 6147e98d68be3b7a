//! The one task that checks the commits of all clients of a server.
//!
//! The clients take turns, so one that loads in bulk delays each commit of another by one check.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use quorate_forks::locks::Mutex;

use super::pool::{Context, Next, Pool, Task};

/// After this long the checker lets the channels send what it has decided.
const SLICE: Duration = Duration::from_micros(500);

/// A channel is not read while several of its commits wait here with more bytes than this.
const WAITING_BYTES_MAX: usize = 16 << 20;

type Check = Box<dyn FnOnce() + Send>;

/// The clients that have commits waiting, in the order of their turns.
type Ready = Mutex<VecDeque<Arc<Backlog>>>;

/// The way to the checker.
pub(super) struct Checker {
    ready: Arc<Ready>,
    waker: Waker,
}

/// The commits of one client that wait for the checker.
pub(super) struct Backlog {
    state: Mutex<State>,
    /// Woken after each check.
    client: Waker,
}

/// Invariant: while `commits` is not 0, the backlog is among the ready ones or being checked.
#[derive(Default)]
struct State {
    waiting: VecDeque<(usize, Check)>,
    /// These two count a check that runs, too.
    commits: usize,
    bytes: usize,
}

struct Checking(Arc<Ready>);

impl Checker {
    pub(super) fn start(pool: &Pool) -> Self {
        let ready = Arc::<Ready>::default();
        let mut waker = Waker::noop().clone();
        pool.add(|own| {
            waker = own;
            Checking(Arc::clone(&ready))
        });
        Self { ready, waker }
    }

    /// Queues the check of a commit with this many bytes.
    pub(super) fn add(
        &self,
        backlog: &Arc<Backlog>,
        bytes: usize,
        check: impl FnOnce() + Send + 'static,
    ) {
        let mut state = backlog.state.lock();
        state.waiting.push_back((bytes, Box::new(check)));
        state.commits += 1;
        state.bytes += bytes;
        if state.commits == 1 {
            self.ready.lock().push_back(Arc::clone(backlog));
            self.waker.wake_by_ref();
        }
    }
}

impl Backlog {
    pub(super) fn new(client: Waker) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), client })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().commits == 0
    }

    pub(super) fn is_full(&self) -> bool {
        let state = self.state.lock();
        state.commits > 1 && state.bytes > WAITING_BYTES_MAX
    }

    /// Runs the oldest check. True if more wait.
    fn check_one(&self) -> bool {
        let (bytes, check) = self.state.lock().waiting.pop_front().expect("it has its turn");
        // The panic was reported, and must not end the checks for other clients.
        let _ = catch_unwind(AssertUnwindSafe(check));
        let mut state = self.state.lock();
        state.commits -= 1;
        state.bytes -= bytes;
        let has_more = state.commits > 0;
        drop(state);
        self.client.wake_by_ref();
        has_more
    }
}

impl Task for Checking {
    fn step(&mut self, _: &Context<'_>) -> Next {
        let start = Instant::now();
        loop {
            let Some(backlog) = self.0.lock().pop_front() else {
                return Next::After(Duration::from_secs(3600));
            };
            if backlog.check_one() {
                self.0.lock().push_back(backlog);
            }
            if start.elapsed() >= SLICE {
                return Next::Again;
            }
        }
    }
}
