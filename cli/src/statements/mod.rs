//! Statements at the node: how `quorate serve` runs the SQL of `shell` and `query`.
//!
//! ```text
//!   link --orders, in pieces--> pool --one order at a time--> runner, with its SQL session
//!   link <--replies, in pieces- pool <--a batch of rows-------'
//! ```
//!
//! The command is a guest that holds only the schema. Its `link` sends numbered requests, and the
//! node's `pool` keeps one session for it. A session has a thread only while it works on an order:
//! between two batches of rows it is parked. `wire` has the messages, and `timer` the time limit.
//! Imports and exports use the same sessions, for the steps in `records`.
//!
//! Invariants:
//!
//! * A request may arrive twice. The pool obeys a number once, and repeats its answer.
//! * Only a step named `Commit` commits, and only with the ticket that the session has just given
//!   out. So a write runs at most once, and after the loss of any other order nothing was written.
//! * A session ends with its client's connection, and so with the client's rights.
//! * The threads that serve connections only queue orders and pass pieces on.
//!
//! It is not part of `quorate-server`, whose users may link another SQLite.

mod link;
mod pool;
pub(crate) mod records;
mod runner;
mod slot;
#[cfg(test)]
mod tests;
mod timer;
mod wire;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate::{Database, UserRole};
use quorate_sql::Allowance;
use tracing::warn;

pub(crate) use link::{Link, Loss, greet};
use pool::Pool;
use timer::Timers;
pub(crate) use wire::{Cause, End, Order, Problem, Rows, Spelling, State, Step, decode, encode};

/// The name of the service. A new [`Step`] needs no other, since a node refuses those it lacks.
const SERVICE: &str = "quorate sql 1";

/// The limits of a node's service.
#[derive(Clone, Copy)]
struct Limits {
    threads: usize,
    sessions: usize,
    /// A transaction or a half-read result ends when its client has asked nothing for so long.
    idle: Duration,
    /// The interval at which the pool looks at the clock while it has sessions.
    tick: Duration,
}

const LIMITS: Limits = Limits {
    threads: 8,
    sessions: 256,
    idle: Duration::from_secs(3600),
    // A client hears of the node within two ticks, and its least timeout is a second.
    tick: Duration::from_millis(250),
};

/// The service of a node. Dropping it ends all sessions, which releases the database.
pub(crate) struct Service {
    pool: Arc<Pool>,
    timers: Arc<Timers>,
}

/// Lets clients run statements at this node. Call it before any thread can use SQLite.
pub(crate) fn offer(database: &Database, timeout: Option<Duration>) -> io::Result<Option<Service>> {
    if !Allowance::install() {
        warn!(
            "cannot limit the memory of SQL statements, because this process has already used \
             SQLite. `quorate shell` and `quorate query` will copy the data instead"
        );
        return Ok(None);
    }
    Service::start(database, LIMITS, timeout).map(Some)
}

impl Service {
    fn start(
        database: &Database,
        limits: Limits,
        timeout: Option<Duration>,
    ) -> io::Result<Service> {
        let timers = Arc::<Timers>::default();
        timers.set_limit(timeout);
        let pool = Pool::new(database, limits, Arc::clone(&timers));
        let service = Service { pool, timers: Arc::clone(&timers) };
        service.pool.start()?;
        database.report_statements(move || timers.statements());
        let pool = Arc::clone(&service.pool);
        database.on_departure(SERVICE, move |client, how| pool.part_from(client, how));
        let pool = Arc::clone(&service.pool);
        database.offer_deferred_service(SERVICE, UserRole::Reader, move |it| pool.hear(it));
        Ok(service)
    }

    /// Changes the time limit of statements, including those that run.
    pub(crate) fn set_timeout(&self, timeout: Option<Duration>) {
        self.timers.set_limit(timeout);
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.pool.stop();
    }
}
