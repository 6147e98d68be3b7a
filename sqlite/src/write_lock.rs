//! One writer at a time: the connections of this process wait here, in order of arrival.
//!
//! They share the process's ticket, which the `keepalive` gets from the other processes. The
//! process keeps it between transactions, so that a busy writer need not ask the leader each time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::Thread;
use std::time::{Duration, Instant};

use quorate::Database;
use quorate::forks::locks::{Condvar, Mutex};

use crate::holder::Holder;
use crate::{Error, classes, keepalive};

/// How long a process begins new transactions while another process waits.
const SLICE: Duration = Duration::from_millis(10);

/// Passing the write lock on takes about as long as a commit. So with slow commits a process gets
/// this many transactions, if they begin within as many slices.
const USES: u32 = 5;

/// The longest that an unused write lock is kept. It is far shorter than the silence that loses it.
pub(crate) const LINGER: Duration = Duration::from_millis(500);

/// The write lock of one file in this process.
pub(crate) struct WriteLock {
    pub(crate) name: String,
    /// The name of this process in the tickets, while it gets no lock from the leader.
    pub(crate) writer: u64,
    /// False if no other process can write.
    pub(crate) needs_ticket: bool,
    pub(crate) state: Mutex<State>,
    pub(crate) changed: Condvar,
}

pub(crate) struct State {
    pub(crate) waiters: VecDeque<u64>,
    arrivals: u64,
    pub(crate) is_in_use: bool,
    in_use_since: Instant,
    /// The open connections.
    pub(crate) users: usize,
    /// A connection has opened the file in order to create it, so it counts as there.
    pub(crate) is_expected: bool,
    pub(crate) is_closed: bool,
    pub(crate) keepalive: Option<Thread>,
    /// The present name of this process in the tickets.
    pub(crate) writer: u64,
    /// The number of the process's ticket, while that is the first.
    pub(crate) granted: Option<u64>,
    /// When the first transaction under that ticket began.
    first_used: Option<Instant>,
    uses: u32,
    last_used: Instant,
    /// A connection that was refused may be back before this time.
    kept_until: Instant,
    /// Another process has a ticket.
    pub(crate) has_rivals: bool,
    /// Another process has a ticket, or waits for the lock.
    pub(crate) is_contested: bool,
    /// The process that has the write lock, if it was in a transaction after ours had joined the
    /// queue.
    pub(crate) holder: Option<Holder>,
    /// Who had the write lock when a connection was last refused.
    pub(crate) refused_by: Option<Holder>,
    /// The process gives up its write lock, or its place in the queue.
    pub(crate) is_yielding: bool,
    /// No process may use the ticket again.
    pub(crate) is_void: bool,
    /// The reason why the keepalive thread's last request or commit failed.
    pub(crate) trouble: Option<Error>,
}

impl State {
    /// True if the ticket admits no further transaction.
    pub(crate) fn is_spent(&self, now: Instant) -> bool {
        let slice = if self.uses < USES { SLICE * USES } else { SLICE };
        let is_over = |first| self.is_contested && now > first + slice;
        self.is_void
            || self.is_yielding
            || self.first_used.is_some_and(|first| is_over(first) || now > self.last_used + LINGER)
    }

    pub(crate) fn is_wanted(&self) -> bool {
        !self.waiters.is_empty() && !self.is_closed
    }

    /// True if no connection is likely to come soon, after a `pause` since the last transaction.
    pub(crate) fn is_idle(&self, pause: Duration) -> bool {
        self.users == 0 || Instant::now() > self.kept_until.max(self.last_used + pause)
    }

    /// Notes where the process stands, and returns true if that is news for the waiters.
    pub(crate) fn show(&mut self, granted: Option<u64>, holder: Option<Holder>) -> bool {
        let is_news = granted != self.granted || holder.is_some() != self.holder.is_some();
        if granted != self.granted {
            self.first_used = None;
            self.uses = 0;
        }
        if is_news {
            self.trouble = None;
        }
        self.granted = granted;
        self.holder = holder;
        is_news
    }

    /// The keepalive thread has given up the ticket, so all that spoke against using it is dealt
    /// with.
    pub(crate) fn end_slice(&mut self) {
        self.first_used = None;
        self.is_void = false;
        self.is_yielding = false;
    }

    /// True if the first waiter can take the write lock.
    fn is_free(&self, needs_ticket: bool) -> bool {
        // Without room for a ticket, rows and files must still be deletable.
        let is_full = matches!(self.trouble, Some(Error::Full(_))) && !self.has_rivals;
        let may_write = || (self.granted.is_some() || is_full) && !self.is_spent(Instant::now());
        !self.is_in_use && (!needs_ticket || may_write())
    }

    fn wake_keepalive(&self) {
        self.keepalive.iter().for_each(Thread::unpark);
    }
}

impl WriteLock {
    pub(crate) fn new(database: &Database, name: &str) -> Result<WriteLock, Error> {
        let now = Instant::now();
        let writer = classes::random()?;
        let state = State {
            waiters: VecDeque::new(),
            arrivals: 0,
            is_in_use: false,
            in_use_since: now,
            users: 0,
            is_expected: false,
            is_closed: false,
            keepalive: None,
            writer,
            granted: None,
            first_used: None,
            uses: 0,
            last_used: now,
            kept_until: now,
            has_rivals: false,
            is_contested: false,
            holder: None,
            refused_by: None,
            is_yielding: false,
            is_void: false,
            trouble: None,
        };
        Ok(WriteLock {
            name: name.to_owned(),
            writer,
            needs_ticket: !database.is_private(),
            state: Mutex::new(state),
            changed: Condvar::new(),
        })
    }

    /// Joins the waiters. `is_again` if this transaction was refused a moment ago.
    pub(crate) fn join(self: &Arc<Self>, database: &Database, is_again: bool) -> Waiter {
        let mut state = self.state.lock();
        if state.waiters.is_empty() {
            state.trouble = None;
            // That answer may be about a transaction which has ended, so the process asks again.
            if !is_again && state.holder.take().is_some() {
                state.is_yielding = true;
            }
        }
        state.arrivals += 1;
        let number = state.arrivals;
        state.waiters.push_back(number);
        if self.needs_ticket && state.keepalive.is_none() && !state.is_closed {
            match keepalive::start(self, database) {
                Ok(thread) => state.keepalive = Some(thread),
                Err(error) => state.trouble = Some(error),
            }
        }
        Waiter { write_lock: Arc::clone(self), number }
    }

    /// Keeps the ticket for a connection that SQLite is about to send again.
    pub(crate) fn keep_for(&self, time: Duration) {
        self.state.lock().kept_until = Instant::now() + time;
    }

    /// Notes that a connection was closed. The process may end after the last one, and a write lock
    /// that it kept would hold up the next writer.
    pub(crate) fn leave(&self) {
        let mut state = self.state.lock();
        state.users -= 1;
        state.is_expected &= state.users > 0;
        state.wake_keepalive();
        let is_leaving = |state: &mut State| state.users == 0 && state.keepalive.is_some();
        self.changed.wait_while_for(&mut state, is_leaving, Duration::from_secs(2));
    }

    /// Asks the keepalive thread to give back a write lock that no connection uses or awaits.
    /// Returns true while that may be under way. Never blocks.
    pub(crate) fn release(&self) -> bool {
        let Some(mut state) = self.state.try_lock() else { return true };
        let is_unused = state.keepalive.is_some() && !state.is_in_use && state.waiters.is_empty();
        if is_unused {
            state.is_yielding = true;
            state.wake_keepalive();
        }
        is_unused
    }

    /// Sleeps before something is tried again, unless the files are closed.
    pub(crate) fn pause(&self, time: Duration) -> Result<(), Error> {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.is_closed, time);
        if state.is_closed { Err(Error::Closed) } else { Ok(()) }
    }

    /// Refuses all waiters from now on.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }

    /// Waits until the keepalive thread has let go of the database. Each of its requests has a time
    /// limit.
    pub(crate) fn await_keepalive(&self) {
        let mut state = self.state.lock();
        while state.keepalive.is_some() {
            state.wake_keepalive();
            self.changed.wait(&mut state);
        }
    }
}

/// A place among the waiters, until it is dropped.
pub(crate) struct Waiter {
    write_lock: Arc<WriteLock>,
    number: u64,
}

impl Waiter {
    fn is_due(&self, state: &State) -> bool {
        state.waiters.front() == Some(&self.number) && state.is_free(self.write_lock.needs_ticket)
    }

    /// Takes the write lock, or says why not. It blocks until that is known: a process that has the
    /// write lock and does not use it, or is dead, makes no writer fail.
    pub(crate) fn take(&self) -> Result<Held, Error> {
        let mut state = self.write_lock.state.lock();
        loop {
            if state.is_closed {
                return Err(Error::Closed);
            } else if self.is_due(&state) {
                let now = Instant::now();
                state.waiters.pop_front();
                state.uses = state.uses.saturating_add(1);
                state.is_in_use = true;
                state.in_use_since = now;
                state.kept_until = now;
                state.first_used.get_or_insert(now);
                let write_lock = Arc::clone(&self.write_lock);
                return Ok(Held { write_lock, writer: state.writer, ticket: state.granted });
            } else if let Some(error) = state.trouble.clone() {
                return Err(error);
            } else if state.is_in_use {
                state.refused_by = Some(Holder::of_this_process(state.in_use_since.elapsed()));
                return Err(Error::Busy);
            } else if state.holder.is_some() {
                state.refused_by = state.holder.clone();
                return Err(Error::Busy);
            } else if state.is_free(self.write_lock.needs_ticket) {
                // The first waiter may be in a busy handler that needs a lock of ours, as in Ruby.
                state.refused_by = Some(Holder::of_this_process(Duration::ZERO));
                return Err(Error::Busy);
            }
            state.wake_keepalive();
            self.write_lock.changed.wait(&mut state);
        }
    }

    /// Sleeps for `time`, or until it is this waiter's turn.
    pub(crate) fn sleep(&self, time: Duration) {
        let goes_on = |state: &mut State| !state.is_closed && !self.is_due(state);
        self.write_lock.changed.wait_while_for(&mut self.write_lock.state.lock(), goes_on, time);
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.write_lock.state.lock().waiters.retain(|number| *number != self.number);
        self.write_lock.changed.notify_all();
    }
}

/// The write lock, until it is dropped.
pub(crate) struct Held {
    write_lock: Arc<WriteLock>,
    /// The name of this process in the tickets.
    pub(crate) writer: u64,
    /// None if the database needs none, or has no room for one.
    pub(crate) ticket: Option<u64>,
}

impl Held {
    /// Makes the next writer get a new ticket, which fences all commits of this transaction.
    pub(crate) fn void(&self) {
        self.write_lock.state.lock().is_void = true;
    }

    /// True if another transaction may commit under its ticket.
    pub(crate) fn is_reusable(&self) -> bool {
        self.ticket.is_some() && !self.write_lock.state.lock().is_void
    }

    /// Gives the write lock back without counting it against the process's slice.
    pub(crate) fn unused(self) {
        self.write_lock.state.lock().first_used = None;
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut state = self.write_lock.state.lock();
        let now = Instant::now();
        (state.is_in_use, state.last_used) = (false, now);
        if state.granted.is_none() || state.is_spent(now) {
            state.wake_keepalive();
        }
        drop(state);
        self.write_lock.changed.notify_all();
    }
}
