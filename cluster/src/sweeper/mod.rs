//! The sweeper: gives a database its time, and deletes the records that are due.
//!
//! ```text
//!   engine -- a version is published, a writer waits --> Post --wakes--> the thread (`rounds`)
//!   listener -- the cluster's time -------------------->
//! ```
//!
//! The thread starts with the first version that has a rule. It holds neither the node nor the
//! folder, and nothing waits for its end: a commit of its own is answered when those end.

mod rounds;

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use quorate_engine::{CommitError, Database, Timekeeper};
use quorate_forks::Thread;
use quorate_forks::locks::Mutex;
use tracing::warn;

use crate::replica::{CLOCK_FRESH_MS, ClusterTime};
use crate::wall_clock::WallClock;

thread_local! {
    /// True in a thread that runs a listener. Sweeps need it, so it must not wait for them.
    pub(crate) static IS_LISTENER: Cell<bool> = const { Cell::new(false) };
}

/// The options for expiry.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sweeping {
    pub(crate) is_off: bool,
    pub(crate) clock: WallClock,
}

/// Who orders the commits of replicated classes.
pub(crate) enum Order {
    Memory,
    Disk,
    /// A cluster; with the way to make this node ask for clocks.
    Cluster(Box<dyn Fn() + Send + Sync>),
    /// The node that this guest visits. Only local classes are swept here.
    Host,
}

/// Keeps a database swept. Only the program's handles have it.
#[derive(Debug)]
pub(crate) struct Sweeper {
    pub(crate) post: Arc<Post>,
    fork_depth: u32,
}

/// What the thread shares with committers and the listener.
pub(crate) struct Post {
    pub(crate) options: Sweeping,
    order: Order,
    /// What the thread is going to take along, until it starts or the sweeper ends.
    unstarted: Mutex<Option<(Database, Arc<Post>)>>,
    thread: OnceLock<thread::Thread>,
    /// Counts the versions that were published.
    versions: AtomicU64,
    /// The next version has to wake the thread.
    is_asleep: AtomicBool,
    /// A writer waits.
    is_hurried: AtomicBool,
    is_ended: AtomicBool,
    has_warned: AtomicBool,
    /// The listener's last word, and when it was given.
    time: Mutex<(ClusterTime, Instant)>,
}

impl Sweeper {
    pub(crate) fn of(engine: &Database, order: Order, options: Sweeping) -> Arc<Self> {
        let post = Arc::new(Post {
            options,
            order,
            unstarted: Mutex::default(),
            thread: OnceLock::new(),
            versions: AtomicU64::new(0),
            is_asleep: AtomicBool::new(false),
            is_hurried: AtomicBool::new(false),
            is_ended: AtomicBool::new(false),
            has_warned: AtomicBool::new(false),
            time: Mutex::new((ClusterTime::default(), Instant::now())),
        });
        if !post.options.is_off {
            *post.unstarted.lock() = Some((engine.clone(), Arc::clone(&post)));
        }
        engine.set_timekeeper(post.clone());
        Arc::new(Self { post, fork_depth: quorate_forks::depth() })
    }

    pub(crate) fn end(&self) {
        if self.fork_depth == quorate_forks::depth() {
            self.post.is_ended.store(true, SeqCst);
            let _dropped_unlocked = self.post.unstarted.lock().take();
            self.post.wake();
        }
    }
}

impl Drop for Sweeper {
    fn drop(&mut self) {
        self.end();
    }
}

impl Post {
    /// Takes the cluster's time as of `at`.
    pub(crate) fn show(&self, time: ClusterTime, at: Instant) {
        let (before, _) = std::mem::replace(&mut *self.time.lock(), (time, at));
        if time.sweeps && !(before.sweeps && before.about_ns.is_some() == time.about_ns.is_some()) {
            self.wake();
        }
    }

    /// The time and the duty for one kind of classes, as of now.
    pub(crate) fn time(&self, is_local: bool) -> ClusterTime {
        if is_local || !matches!(self.order, Order::Cluster(_)) {
            let sweeps = !self.options.is_off && (is_local || !matches!(self.order, Order::Host));
            return ClusterTime::of_one_clock(self.options.clock.unix_ns(), sweeps);
        }
        let (time, at) = *self.time.lock();
        time.after(at.elapsed())
    }

    fn ask_clocks(&self) {
        if let Order::Cluster(ask) = &self.order {
            ask();
        }
    }

    fn wake(&self) {
        self.thread.get().into_iter().for_each(thread::Thread::unpark);
    }

    #[cold]
    fn start(&self) {
        let mut unstarted = self.unstarted.lock();
        let Some((engine, post)) = unstarted.clone() else { return };
        let run = move || {
            post.thread.get_or_init(thread::current);
            rounds::run(&engine, &post);
        };
        match Thread::named("quorate-sweeper").spawn(run) {
            Ok(started) => {
                self.thread.get_or_init(|| started.thread().clone());
                *unstarted = None;
            }
            Err(_) if self.has_warned.swap(true, SeqCst) => {}
            Err(error) => {
                warn!(
                    %error,
                    "cannot start the expiry thread: expired records stay until a later commit \
                     starts it"
                )
            }
        }
    }
}

impl Timekeeper for Post {
    fn now_ns(&self, is_local: bool) -> i64 {
        self.time(is_local).about_ns.unwrap_or_else(|| self.options.clock.unix_ns())
    }

    fn stamp_ns(&self, is_local: bool) -> Result<i64, CommitError> {
        const PATIENCE: Duration = Duration::from_millis(CLOCK_FRESH_MS);
        let mut began = None;
        loop {
            if let ClusterTime { stamp_ns: Some(stamp_ns), own_lead_ns, .. } = self.time(is_local) {
                // All clocks may have been set forward since they were read.
                return Ok(stamp_ns.max(self.options.clock.unix_ns().saturating_sub(own_lead_ns)));
            }
            let (start, (time, at)) = (*began.get_or_insert_with(Instant::now), *self.time.lock());
            if at > start && !time.has_quorum || start.elapsed() > PATIENCE || IS_LISTENER.get() {
                let reason = "too few nodes have reported their clocks, which TTL_clock_time needs";
                return Err(CommitError::NoQuorum { reason: reason.to_owned() });
            }
            self.ask_clocks();
            thread::park_timeout(Duration::from_millis(2));
        }
    }

    fn published(&self) {
        self.versions.fetch_add(1, SeqCst);
        if self.thread.get().is_none() {
            self.start();
        } else if self.is_asleep.load(SeqCst) && self.is_asleep.swap(false, SeqCst) {
            self.wake();
        }
    }

    fn hurry(&self, is_local: bool) -> bool {
        let may_wait =
            self.time(is_local).is_led && !IS_LISTENER.get() && !self.is_ended.load(SeqCst);
        if may_wait {
            self.is_hurried.store(true, SeqCst);
            self.wake();
        }
        may_wait
    }

    fn gives_way(&self) -> bool {
        true
    }
}

impl std::fmt::Debug for Post {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Post").field("options", &self.options).finish_non_exhaustive()
    }
}
