//! The idle connections of a database, and the line of those who wait for one.
//!
//! A program may have far more tasks or greenlets than connections. A connection that comes back
//! goes straight to the first waiter, so a caller that begins again at once cannot overtake it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate::forks::locks::{Mutex, MutexGuard};
use quorate_sql::ConnectionCell;

use crate::callers::is_greenlet;
use crate::waiting::Process;

/// A wait fails if no connection came back for so long: their holders may be waiting too.
const STANDSTILL: Duration = Duration::from_secs(10);

thread_local!(static WORKS_FOR_TASKS: Cell<bool> = const { Cell::new(false) });

/// Lets the calling thread wait for a connection from now on, as the tasks do that it works for.
#[pyfunction]
pub(crate) fn wait_for_connections() {
    WORKS_FOR_TASKS.set(true);
}

/// True if the caller waits while all connections are in use. Others get an error.
pub(crate) fn may_wait(py: Python<'_>) -> PyResult<bool> {
    Ok(WORKS_FOR_TASKS.get() || is_greenlet(py)?)
}

/// No Python runs under its lock.
#[derive(Default)]
pub(crate) struct Connections(Mutex<State>);

/// Invariant: `idle` or `line` is empty.
#[derive(Default)]
struct State {
    idle: Vec<ConnectionCell>,
    /// The waiters, by the numbers of their arrival.
    line: BTreeMap<u64, Waker>,
    /// The connections of waiters that were woken.
    granted: BTreeMap<u64, ConnectionCell>,
    arrivals: u64,
    granted_at: Option<Instant>,
}

/// A waiter. Dropping it passes on a connection that it has not claimed.
pub(crate) struct Waiter {
    connections: Arc<Connections>,
    number: u64,
    arrived_at: Instant,
    process: Process,
}

impl Connections {
    #[inline]
    pub(crate) fn take(&self) -> Option<ConnectionCell> {
        self.0.lock().idle.pop()
    }

    #[inline(always)]
    pub(crate) fn put(&self, connection: ConnectionCell) {
        let mut state = self.0.lock();
        if state.line.is_empty() {
            state.idle.push(connection)
        } else {
            Self::grant(state, connection)
        }
    }

    #[cold]
    fn grant(mut state: MutexGuard<'_, State>, connection: ConnectionCell) {
        let (number, waker) = state.line.pop_first().expect("somebody waits");
        state.granted.insert(number, connection);
        state.granted_at = Some(Instant::now());
        drop(state);
        waker.wake();
    }

    pub(crate) fn take_all(&self) -> Vec<ConnectionCell> {
        std::mem::take(&mut self.0.lock().idle)
    }

    pub(crate) fn waiter(self: &Arc<Self>) -> Waiter {
        let mut state = self.0.lock();
        state.arrivals += 1;
        Waiter {
            connections: Arc::clone(self),
            number: state.arrivals,
            arrived_at: Instant::now(),
            process: Process::this(),
        }
    }
}

impl Waiter {
    /// A connection, if it is this waiter's turn. Otherwise `waker` is woken at its turn.
    pub(crate) fn claim(&self, waker: &Waker) -> Option<ConnectionCell> {
        let mut state = self.connections.0.lock();
        let claimed = state.granted.remove(&self.number).or_else(|| state.idle.pop());
        if claimed.is_none() {
            state.line.insert(self.number, waker.clone());
        }
        claimed
    }

    /// When the wait fails, unless a connection comes back before.
    pub(crate) fn deadline(&self) -> Instant {
        let granted_at = self.connections.0.lock().granted_at;
        granted_at.map_or(self.arrived_at, |at| at.max(self.arrived_at)) + STANDSTILL
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if !self.process.is_this() {
            return; // the parent may have held the lock
        }
        let mut state = self.connections.0.lock();
        state.line.remove(&self.number);
        let unclaimed = state.granted.remove(&self.number);
        drop(state);
        if let Some(connection) = unclaimed {
            self.connections.put(connection);
        }
    }
}
