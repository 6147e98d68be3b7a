//! What a monitor reports on: a database, or the reason why there is none.
//!
//! The two have locks of their own, because the server reads the reason while the sampler may be
//! waiting for the database. A thread that needs both takes the database's first.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate::{ConnectError, Database, Progress, printable};

use crate::facts::{Absence, Facts};

pub(crate) struct Source {
    database: Mutex<Option<Database>>,
    waiting: Mutex<Waiting>,
}

struct Waiting {
    has_database: bool,
    reason: String,
    progress: Option<Progress>,
}

/// A longer reason is cut off, characters.
const REASON_MAX: usize = 2_000;

impl Source {
    pub(crate) fn new() -> Self {
        let reason = "it is starting".to_owned();
        let waiting = Waiting { has_database: false, reason, progress: None };
        Self { database: Mutex::new(None), waiting: Mutex::new(waiting) }
    }

    pub(crate) fn set_reason(&self, reason: &str) {
        lock(&self.waiting).reason = printable(reason).chars().take(REASON_MAX).collect();
    }

    pub(crate) fn follow(&self, progress: &Progress) {
        lock(&self.waiting).progress = Some(progress.clone());
    }

    /// Waits for a sample that is being taken.
    pub(crate) fn set_database(&self, database: Option<Database>) {
        self.replace(&mut lock(&self.database), database);
    }

    pub(crate) fn has_database(&self) -> bool {
        lock(&self.waiting).has_database
    }

    /// Why there is no database. Never waits for a node.
    pub(crate) fn absence(&self) -> Absence {
        let waiting = lock(&self.waiting);
        Absence::new(waiting.progress.as_ref().and_then(Progress::now), &waiting.reason)
    }

    /// Blocks until the database has answered; none without a database.
    pub(crate) fn facts(&self, taken: Duration) -> Option<Facts> {
        lock(&self.database).as_ref().map(|database| Facts::of(database, taken))
    }

    /// Lets go of the database if it is closed, and returns whether it was.
    pub(crate) fn drop_if_closed(&self) -> bool {
        let mut database = lock(&self.database);
        let was_closed = database.as_ref().is_some_and(is_closed);
        if was_closed {
            self.set_reason("its database is closed");
            self.replace(&mut database, None);
        }
        was_closed
    }

    fn replace(&self, held: &mut Option<Database>, database: Option<Database>) {
        lock(&self.waiting).has_database = database.is_some();
        *held = database;
    }
}

pub(crate) fn is_closed(database: &Database) -> bool {
    matches!(database.connect_internal(), Err(ConnectError::Closed))
}

/// Each change is one assignment, so a panic leaves nothing half done.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
