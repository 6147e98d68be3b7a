//! A few threads that run steps of tasks: when a socket is ready, a waker is used or a
//! time has come.
//!
//! Usually one thread does everything: it waits for the sockets, and then runs the tasks that are
//! ready. That needs no handover between threads. The others stand by and look in every few
//! milliseconds. So they take over when a step blocks, and help when many tasks are ready.
//!
//! A thread costs addresses for its stack and for an arena of the allocator. So another one starts
//! only when none is left to stand by.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::task::{self, Wake};
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit};
use quorate_forks::Thread;
use quorate_forks::locks::{Condvar, Mutex, MutexGuard};
use tracing::warn;

use super::IS_SERVING;
use crate::backoff::Spin;
use crate::transport::{Line, Sockets, Waker, Watch};

/// One may check commits and two may wait for the writer's lock, while one still serves.
const THREADS: usize = 4;

/// Under a lower `ulimit -v` there are only half as many, or their arenas would crowd out the data.
const AMPLE_ADDRESS_BYTES: u64 = 1 << 30;

/// How long ready tasks wait for a thread that stands by.
const STANDBY: Duration = Duration::from_millis(10);

/// A thread that has polled the sockets within this time does not count as blocked.
const RECENT: Duration = Duration::from_millis(1);

/// The longest wait for the sockets.
const IDLE: Duration = Duration::from_secs(60);

/// Work that a pool does in steps. Only one thread at a time takes a step of it.
pub(super) trait Task: Send {
    fn step(&mut self, context: &Context<'_>) -> Next;
}

/// When a task wants its next step, unless it is woken earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// After the other tasks that are ready.
    Again,
    After(Duration),
    /// As `After`, but its client is likely to speak within microseconds.
    Soon(Duration),
    /// The task is dropped.
    Never,
}

/// A task's view of its pool during a step.
pub(super) struct Context<'p> {
    sockets: &'p Sockets,
    number: usize,
    /// This is the task's last step.
    pub(super) is_closing: bool,
}

/// Runs tasks until it is dropped. Each task then gets a last step.
pub(super) struct Pool(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    standby: Condvar,
    threads_max: usize,
    sockets: Sockets,
    /// Ends the wait for the sockets.
    waker: Arc<Waker>,
}

/// Invariants: `ready` lists the tasks that are woken and not running; `timers` has the `due` of
/// each task that has one.
#[derive(Default)]
struct State {
    tasks: BTreeMap<usize, Entry>,
    newest: usize,
    ready: VecDeque<usize>,
    timers: BTreeSet<(Instant, usize)>,
    /// `None` while a thread waits for the sockets.
    watch: Option<Box<(Watch, Spin)>>,
    /// That thread must be woken for a ready task.
    is_asleep: bool,
    /// The steps until the sockets are looked at again.
    round: usize,
    steps: u64,
    threads: usize,
    /// The threads that are in a step.
    busy: usize,
    /// When the system last refused a thread.
    refused_at: Option<Instant>,
    polled_at: Option<Instant>,
    /// Threads stand by without a time limit, as nothing was going on.
    has_dozers: bool,
    expects_client: bool,
    is_closed: bool,
}

struct Entry {
    /// `None` during a step.
    task: Option<Box<dyn Task>>,
    is_woken: bool,
    due: Option<Instant>,
}

struct TaskWaker {
    pool: Weak<Shared>,
    number: usize,
}

impl Context<'_> {
    /// Gives the task a step when the line can be read, or written again. Call it after each flush.
    pub(super) fn watch(&self, line: &mut Line) -> io::Result<()> {
        self.sockets.watch(line, self.number)
    }

    /// Takes the line out, so that another thread can wait for it.
    pub(super) fn unwatch(&self, line: &mut Line) -> io::Result<()> {
        self.sockets.unwatch(line)
    }
}

impl Pool {
    /// No task gets a step before [`Pool::start`].
    pub(super) fn new() -> io::Result<Self> {
        let (watch, waker) = Watch::new()?;
        let sockets = watch.sockets();
        let state = State { watch: Some(Box::new((watch, Spin::default()))), ..State::default() };
        let is_ample = getrlimit(Resource::RLIMIT_AS)?.0 >= AMPLE_ADDRESS_BYTES;
        let threads_max = if is_ample { THREADS } else { THREADS / 2 };
        let (state, standby) = (Mutex::new(state), Condvar::new());
        let shared = Shared { state, standby, threads_max, sockets, waker };
        Ok(Self(Arc::new(shared)))
    }

    /// Starts the first thread, unless there is one.
    pub(super) fn start(&self) -> io::Result<()> {
        let mut state = self.0.state.lock();
        if state.threads == 0 { self.0.add_thread(&mut state) } else { Ok(()) }
    }

    /// Adds the task that `make` builds with its waker. It gets its first step at once.
    pub(super) fn add<T: Task + 'static>(&self, make: impl FnOnce(task::Waker) -> T) {
        let mut state = self.0.state.lock();
        state.newest += 1;
        let number = state.newest;
        let waker = Arc::new(TaskWaker { pool: Arc::downgrade(&self.0), number }).into();
        let task: Box<dyn Task> = Box::new(MutexGuard::unlocked(&mut state, || make(waker)));
        state.tasks.insert(number, Entry { task: Some(task), is_woken: false, due: None });
        drop(state);
        self.0.wake(number);
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_closed = true;
        for number in Vec::from_iter(state.tasks.keys().copied()) {
            state.wake(number);
        }
        drop(state);
        self.0.standby.notify_all();
        let _ = self.0.waker.wake(); // else the next timer ends the wait
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if let Some(pool) = self.pool.upgrade() {
            pool.wake(self.number);
        }
    }
}

impl Shared {
    fn wake(&self, number: usize) {
        let mut state = self.state.lock();
        state.wake(number);
        let must_ring = !state.ready.is_empty() && std::mem::take(&mut state.is_asleep);
        drop(state);
        if must_ring {
            let _ = self.waker.wake(); // else the next timer ends the wait
        }
    }

    fn add_thread(self: &Arc<Self>, state: &mut State) -> io::Result<()> {
        let shared = Arc::clone(self);
        Thread::named("quorate-serve").spawn(move || shared.serve())?;
        state.threads += 1;
        Ok(())
    }

    /// The step that begins may block, so another thread must be there to take over.
    fn add_standby(self: &Arc<Self>, state: &mut State) {
        if !state.is_closed
            && state.refused_at.is_none_or(|at| at.elapsed() >= IDLE)
            && let Err(error) = self.add_thread(state)
        {
            state.refused_at = Some(Instant::now());
            warn!(%error, "clients may wait for each other: cannot start another thread for them");
        }
    }

    fn serve(self: &Arc<Self>) {
        IS_SERVING.set(true);
        let mut state = self.state.lock();
        let mut seen_steps = 0;
        while !state.is_closed || !state.ready.is_empty() {
            let wants_sockets = state.round == 0 || state.ready.is_empty();
            if let Some(watch) = state.watch.take_if(|_| wants_sockets) {
                self.poll(&mut state, watch);
            } else if let Some(number) = state.ready.pop_front() {
                state.round = state.round.saturating_sub(1);
                self.take_step(&mut state, number);
            } else {
                let is_idle = std::mem::replace(&mut seen_steps, state.steps) == state.steps;
                self.stand_by(&mut state, is_idle);
            }
        }
    }

    /// Sleeps until the thread that has the sockets may need help. Taking over from one that keeps
    /// up would cost wake-ups and cold caches, and could move the work to its client's processor.
    fn stand_by(&self, state: &mut MutexGuard<'_, State>, is_idle: bool) {
        state.has_dozers |= is_idle;
        self.standby.wait_for(state, if is_idle { Duration::MAX } else { STANDBY });
        while !state.is_closed
            && state.ready.len() <= 1
            && state.polled_at.is_some_and(|at| at.elapsed() < RECENT)
        {
            self.standby.wait_for(state, STANDBY);
        }
    }

    /// Wakes the tasks whose sockets are ready or whose time has come.
    fn poll(&self, state: &mut MutexGuard<'_, State>, mut both: Box<(Watch, Spin)>) {
        let (watch, spin) = &mut *both;
        let timeout = match state.timers.first() {
            _ if !state.ready.is_empty() || state.is_closed => Duration::ZERO,
            Some((due, _)) => due.saturating_duration_since(Instant::now()),
            None => IDLE,
        };
        state.is_asleep = !timeout.is_zero();
        let may_spin = state.is_asleep && std::mem::take(&mut state.expects_client);
        MutexGuard::unlocked(state, || {
            let look = || watch.wait(Duration::ZERO).is_ok() && watch.has_ready();
            let has_come = may_spin && spin.briefly(look);
            if !has_come && let Err(error) = watch.wait(timeout) {
                warn!(%error, "cannot poll client sockets");
                std::thread::park_timeout(STANDBY);
            }
        });
        state.is_asleep = false;
        watch.ready().for_each(|number| state.wake(number));
        let now = Instant::now();
        state.polled_at = Some(now);
        while let Some(&(_, number)) = state.timers.first().filter(|(due, _)| *due <= now) {
            state.set_due(number, None);
            state.wake(number);
        }
        // A commit takes its channel's task, the checker, and the task again.
        state.round = 3 * state.ready.len();
        state.watch = Some(both);
    }

    fn take_step(self: &Arc<Self>, state: &mut MutexGuard<'_, State>, number: usize) {
        let entry = state.tasks.get_mut(&number).expect("a ready task is listed");
        let mut task = entry.task.take().expect("a ready task is not running");
        entry.is_woken = false;
        state.steps += 1;
        state.busy += 1;
        if state.busy == state.threads && state.threads < self.threads_max {
            self.add_standby(state);
        }
        if std::mem::take(&mut state.has_dozers) {
            self.standby.notify_all();
        }
        let context = Context { sockets: &self.sockets, number, is_closing: state.is_closed };
        let kept = MutexGuard::unlocked(state, || {
            let next = catch_unwind(AssertUnwindSafe(|| task.step(&context)));
            let next = next.ok().filter(|next| *next != Next::Never && !context.is_closing);
            next.map(|next| (task, next))
        });
        state.busy -= 1;
        let Some((task, next)) = kept else {
            state.set_due(number, None);
            state.tasks.remove(&number);
            return;
        };
        state.put_back(number, task, next);
        // Another thread may have taken over the sockets, and sleep beyond this task's time.
        let is_first = state.timers.first().is_some_and(|(_, first)| *first == number);
        if is_first && std::mem::take(&mut state.is_asleep) {
            let _ = self.waker.wake();
        }
    }
}

impl State {
    fn wake(&mut self, number: usize) {
        let Some(entry) = self.tasks.get_mut(&number) else { return };
        if !std::mem::replace(&mut entry.is_woken, true) && entry.task.is_some() {
            self.ready.push_back(number);
        }
    }

    fn put_back(&mut self, number: usize, task: Box<dyn Task>, next: Next) {
        let entry = self.tasks.get_mut(&number).expect("only its own turn removes a task");
        entry.task = Some(task);
        entry.is_woken |= next == Next::Again;
        if entry.is_woken {
            self.ready.push_back(number);
        }
        self.expects_client |= matches!(next, Next::Soon(_));
        let (Next::After(wait) | Next::Soon(wait)) = next else { return };
        // An early step does no harm, so a timer is never put off.
        let due = Instant::now() + wait;
        if self.tasks[&number].due.is_none_or(|earlier| due < earlier) {
            self.set_due(number, Some(due));
        }
    }

    fn set_due(&mut self, number: usize, due: Option<Instant>) {
        let Some(entry) = self.tasks.get_mut(&number) else { return };
        if let Some(before) = std::mem::replace(&mut entry.due, due) {
            self.timers.remove(&(before, number));
        }
        self.timers.extend(due.map(|due| (due, number)));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(20);

    struct Calls<F>(F);

    impl<F: FnMut(&Context<'_>) -> Next + Send> Task for Calls<F> {
        fn step(&mut self, context: &Context<'_>) -> Next {
            self.0(context)
        }
    }

    #[test]
    fn a_step_that_blocks_holds_up_no_other_task() {
        let pool = Pool::new().unwrap();
        pool.start().unwrap();
        let (release, released) = mpsc::channel::<()>();
        let (tick, ticks) = mpsc::channel();
        pool.add(|_| {
            Calls(move |_: &Context<'_>| {
                let _ = released.recv();
                Next::Never
            })
        });
        pool.add(|_| {
            Calls(move |context: &Context<'_>| {
                tick.send(context.is_closing).unwrap();
                Next::After(Duration::from_millis(1))
            })
        });
        for _ in 0..5 {
            assert_eq!(ticks.recv_timeout(PATIENCE), Ok(false));
        }
        drop((pool, release));
        assert_eq!(ticks.iter().last(), Some(true), "it gets a last turn, and is dropped");
    }
}
