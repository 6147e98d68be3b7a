//! Turns for statements that keep losing conflicts.
//!
//! The first committer wins. So a session that commits and begins again at once beats all equally
//! slow ones, every time. A loser therefore joins a queue, and the commits of the database's other
//! sessions wait for it, as writers wait in SQLite.
//!
//! A turn only delays: every commit is still certified, and every wait has an end.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use quorate::Database;

use crate::Error;
use crate::interrupt::Interrupt;

/// The longest wait. The loser may be a statement without an end.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The time between two looks for an interrupt.
const LOOK: Duration = Duration::from_millis(20);

/// The turns of all databases of the process.
static QUEUE: Mutex<Vec<Place>> = Mutex::new(Vec::new());
/// The length of the queue, so that a commit takes no lock while it is empty.
static QUEUED: AtomicUsize = AtomicUsize::new(0);
static NEXT_TICKET: AtomicU64 = AtomicU64::new(0);
static LEFT: Condvar = Condvar::new();

struct Place {
    ticket: u64,
    database: usize,
    thread: ThreadId,
}

/// A place in the queue, until it is dropped.
pub(crate) struct Turn(u64);

impl Turn {
    /// Joins the queue, and waits for the statements before.
    pub(crate) fn take(database: &Database, interrupt: &Interrupt) -> Result<Turn, Error> {
        let mut queue = lock();
        let ticket = NEXT_TICKET.fetch_add(1, Ordering::Relaxed);
        queue.push(Place { ticket, database: address(database), thread: thread::current().id() });
        QUEUED.store(queue.len(), Ordering::Relaxed);
        drop(queue);
        let turn = Turn(ticket);
        wait_before(ticket, database, interrupt).map(|()| turn)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queue = lock();
        queue.retain(|place| place.ticket != self.0);
        QUEUED.store(queue.len(), Ordering::Relaxed);
        LEFT.notify_all();
    }
}

/// Before a commit: waits for the statements that are in the queue now, unless this thread is.
#[inline]
pub(crate) fn give_way(database: &Database, interrupt: &Interrupt) -> Result<(), Error> {
    if QUEUED.load(Ordering::Relaxed) == 0 {
        return Ok(());
    }
    let thread = thread::current().id();
    if lock().iter().any(|place| place.thread == thread) {
        return Ok(());
    }
    wait_before(NEXT_TICKET.load(Ordering::Relaxed), database, interrupt)
}

/// True if a commit of this database would have to give way.
pub(crate) fn is_queued(database: &Database) -> bool {
    QUEUED.load(Ordering::Relaxed) > 0
        && lock().iter().any(|place| place.database == address(database))
}

fn wait_before(ticket: u64, database: &Database, interrupt: &Interrupt) -> Result<(), Error> {
    // A waiting transaction must not expire.
    let limit = match database.params().transaction_limit_ms {
        0 => WAIT_MAX,
        limit_ms => WAIT_MAX.min(Duration::from_millis(limit_ms / 4)),
    };
    let (start, database) = (Instant::now(), address(database));
    let is_ahead = |place: &Place| place.ticket < ticket && place.database == database;
    loop {
        let waited = LEFT.wait_timeout_while(lock(), LOOK, |queue| queue.iter().any(is_ahead));
        let is_first = !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out();
        if is_first || start.elapsed() >= limit {
            return Ok(());
        }
        if interrupt.is_due() {
            return Err(Error::interrupted());
        }
    }
}

/// All clones of a database share its parameters.
fn address(database: &Database) -> usize {
    std::ptr::from_ref(database.params()).addr()
}

fn lock() -> MutexGuard<'static, Vec<Place>> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}
