//! The one way in which Python sleeps: a waiter has a [`Bell`], which its sources ring.
//!
//! | waiter | sleeps on |
//! | --- | --- |
//! | a greenlet, or a task of asyncio | the descriptor of its event loop's [`ReadyQueue`] |
//! | the main thread | a descriptor of its own, since a signal interrupts the read |
//! | another thread | a futex, so that a thousand threads need no descriptor |
//!
//! Ringing runs no Python and never blocks, so it is safe under any lock. The locks here are those
//! of `std`: `parking_lot` lists its waiting threads in a table of the process, and a child that is
//! forked during a long wait would crash on the dead entry.

use std::cell::RefCell;
use std::io::{self, IoSlice, Read};
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use pyo3::intern;
use pyo3::prelude::*;

use crate::callers::{hub, is_main_thread};
use crate::waiting::{PATIENCE, Process, end_after};

/// The main thread looks this often for a signal that the system gave to another thread.
const STRAY_SIGNALS: Duration = Duration::from_millis(250);

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Wakes one waiter. A ring that finds no waiter ends the next wait.
#[pyclass(frozen, module = "quorate._native")]
#[derive(Clone)]
pub(crate) struct Bell(Arc<Clapper>);

struct Clapper {
    state: Mutex<Ringing>,
    rung: Condvar,
    process: Process,
}

#[derive(Default)]
struct Ringing {
    is_rung: bool,
    /// Passes the next ring on to a descriptor.
    relay: Option<Waker>,
}

impl Wake for Clapper {
    fn wake(self: Arc<Self>) {
        if !self.process.is_this() {
            return; // the waiter is the parent's
        }
        let rung = Ringing { is_rung: true, relay: None };
        let before = std::mem::replace(&mut *locked(&self.state), rung);
        match before.relay {
            Some(relay) => relay.wake(),
            None => self.rung.notify_one(),
        }
    }
}

#[pymethods]
impl Bell {
    #[new]
    pub(crate) fn new() -> Self {
        let (state, rung) = Default::default();
        Self(Arc::new(Clapper { state, rung, process: Process::this() }))
    }

    /// Any thread or signal handler may call this.
    pub(crate) fn ring(&self) {
        self.0.wake_by_ref();
    }

    /// Takes the ring, if there was one, and ends `wake_when_ready`.
    fn take(&self) -> bool {
        std::mem::take(&mut *locked(&self.0.state)).is_rung
    }

    /// Waits for a ring and takes it. False after `timeout` seconds.
    fn wait(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<bool> {
        self.sleep(py, end_after(timeout))
    }

    /// Puts `token` into `queue` once, as soon as the bell has rung.
    fn wake_when_ready(&self, queue: &ReadyQueue, token: u64) {
        self.relay_to(queue.waker(token));
    }
}

impl Bell {
    pub(crate) fn waker(&self) -> Waker {
        Arc::clone(&self.0).into()
    }

    /// Runs `poll` now and after each ring, until it is ready. `None` once `end` has passed.
    ///
    /// A sleeping greenlet's stack is moved away, and other greenlets run in its thread. So the
    /// caller must lend nothing on its stack to another thread, and hold no contended lock.
    ///
    /// # Errors
    /// The exception of a signal handler, or one that was thrown into the greenlet.
    pub(crate) fn until<T>(
        &self,
        py: Python<'_>,
        end: Option<Instant>,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> PyResult<Option<T>> {
        let waker = self.waker();
        loop {
            if let Poll::Ready(value) = poll(&mut Context::from_waker(&waker)) {
                return Ok(Some(value));
            }
            if !self.sleep(py, end)? {
                return Ok(None);
            }
        }
    }

    /// As [`Bell::until`], for one ring. False once `end` has passed.
    pub(crate) fn sleep(&self, py: Python<'_>, end: Option<Instant>) -> PyResult<bool> {
        let mut is_long = false;
        loop {
            self.0.process.check(py)?;
            let left = end.map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()));
            if left.is_zero() {
                return Ok(false);
            }
            if let Some(hub) = hub(py)? {
                let seconds = end.map(|_| left.as_secs_f64());
                hub.call_method1(intern!(py, "wait"), (self.clone(), seconds))?;
            } else if is_main_thread(py)? {
                py.check_signals()?;
                py.detach(|| {
                    // A socket's timeout is coarse, so the futex also serves the last stretch.
                    let limit = left.saturating_sub(PATIENCE).min(STRAY_SIGNALS);
                    if !is_long || limit.is_zero() || self.on_descriptor(limit).is_none() {
                        self.on_futex(left.min(PATIENCE));
                    }
                });
            } else {
                py.detach(|| self.on_futex(left));
            }
            if self.take() {
                return Ok(true);
            }
            is_long = true;
        }
    }

    fn on_futex(&self, limit: Duration) {
        drop(self.0.rung.wait_timeout_while(locked(&self.0.state), limit, |it| !it.is_rung));
    }

    /// `None` if no descriptor can be used.
    fn on_descriptor(&self, limit: Duration) -> Option<()> {
        // Never closed: a forked child may have given its parent's numbers to other files.
        type Own = Option<(Process, ManuallyDrop<Arc<Pipe>>)>;
        thread_local!(static OWN: RefCell<Own> = const { RefCell::new(None) });
        OWN.with_borrow_mut(|own| {
            if !own.as_ref().is_some_and(|(process, _)| process.is_this()) {
                *own = Some((Process::this(), ManuallyDrop::new(Pipe::new().ok()?)));
            }
            let pipe: &Arc<Pipe> = &own.as_ref()?.1;
            pipe.reader.set_read_timeout(Some(limit)).ok()?;
            self.relay_to(Arc::clone(pipe).into());
            pipe.read();
            Some(())
        })
    }

    fn relay_to(&self, relay: Waker) {
        let mut state = locked(&self.0.state);
        if state.is_rung {
            drop(state);
            relay.wake();
        } else {
            state.relay = Some(relay);
        }
    }
}

/// The bells of all who wait for one source. A bell leaves when it is collected.
#[pyclass(frozen, module = "quorate._native")]
#[derive(Default)]
pub(crate) struct Bells(Arc<Clappers>);

#[derive(Default)]
struct Clappers(Mutex<Vec<Weak<Clapper>>>);

impl Wake for Clappers {
    fn wake(self: Arc<Self>) {
        locked(&self.0).iter().filter_map(Weak::upgrade).for_each(Wake::wake);
    }
}

#[pymethods]
impl Bells {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    pub(crate) fn add(&self, bell: &Bell) {
        let (mut all, new) = (locked(&self.0.0), Arc::downgrade(&bell.0));
        all.retain(|known| known.strong_count() > 0 && !known.ptr_eq(&new));
        all.push(new);
    }

    /// Any thread or signal handler may call this.
    fn ring(&self) {
        self.0.wake_by_ref();
    }
}

impl Bells {
    /// Rings all bells, for a source that keeps only one waker.
    pub(crate) fn waker(&self) -> Waker {
        Arc::clone(&self.0).into()
    }
}

/// A descriptor that a waker makes readable.
struct Pipe {
    reader: UnixStream,
    writer: UnixStream,
}

impl Pipe {
    fn new() -> io::Result<Arc<Self>> {
        quorate::forks::reserve_stdio();
        let (reader, writer) = UnixStream::pair()?;
        writer.set_nonblocking(true)?;
        Ok(Arc::new(Self { reader, writer }))
    }

    fn read(&self) {
        let _bytes_or_timeout_or_signal = (&self.reader).read(&mut [0; 64]);
    }
}

impl Wake for Pipe {
    fn wake(self: Arc<Self>) {
        let _ = quorate::forks::send(&self.writer, &[IoSlice::new(&[0])]); // a full one is readable
    }
}

/// The tokens of the waiters that have become ready, in that order.
///
/// A thread calls `wait()`. An event loop watches `fileno()`, and then calls `drain()`.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct ReadyQueue(Arc<Queue>);

struct Queue {
    ready: Mutex<Ready>,
    pushed: Bell,
}

#[derive(Default)]
struct Ready {
    tokens: Vec<u64>,
    pipe: Option<Arc<Pipe>>,
}

#[pymethods]
impl ReadyQueue {
    #[new]
    fn new() -> Self {
        Self(Arc::new(Queue { ready: Mutex::default(), pushed: Bell::new() }))
    }

    /// A descriptor that is readable while the queue has tokens. The first call opens it.
    fn fileno(&self, py: Python<'_>) -> PyResult<RawFd> {
        let mut ready = self.ready(py)?;
        if let Some(pipe) = &ready.pipe {
            return Ok(pipe.reader.as_raw_fd());
        }
        let pipe = Pipe::new()?;
        pipe.reader.set_nonblocking(true)?;
        if !ready.tokens.is_empty() {
            pipe.wake_by_ref();
        }
        Ok(ready.pipe.insert(pipe).reader.as_raw_fd())
    }

    /// Takes all tokens, without waiting.
    fn drain(&self, py: Python<'_>) -> PyResult<Vec<u64>> {
        let mut ready = self.ready(py)?;
        if let Some(pipe) = &ready.pipe {
            pipe.read();
        }
        Ok(std::mem::take(&mut ready.tokens))
    }

    /// Waits for tokens, and takes all.
    fn wait(&self, py: Python<'_>) -> PyResult<Vec<u64>> {
        self.0.pushed.sleep(py, None)?;
        self.drain(py)
    }
}

impl ReadyQueue {
    /// A waker that puts `token` into the queue.
    pub(crate) fn waker(&self, token: u64) -> Waker {
        Arc::new(Waiter { queue: Arc::downgrade(&self.0), token }).into()
    }

    fn ready(&self, py: Python<'_>) -> PyResult<MutexGuard<'_, Ready>> {
        self.0.pushed.0.process.check(py)?;
        Ok(locked(&self.0.ready))
    }
}

struct Waiter {
    queue: Weak<Queue>,
    token: u64,
}

impl Wake for Waiter {
    fn wake(self: Arc<Self>) {
        let Some(queue) = self.queue.upgrade() else { return };
        let mut ready = locked(&queue.ready);
        ready.tokens.push(self.token);
        if ready.tokens.len() == 1 {
            let waker = ready.pipe.clone().map_or_else(|| queue.pushed.waker(), Waker::from);
            drop(ready);
            waker.wake();
        }
    }
}
