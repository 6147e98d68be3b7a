//! The thread that frees the pages of killed SQLite imports and other large transactions.
//!
//! It is not part of `quorate-server`, whose users may link another SQLite.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{io, thread};

use quorate::Database;
use quorate_sqlite::{Abandoned, Files};

/// A live writer stores its next 2 MiB within this time, even at 1 Mbit/s.
const ROUND: Duration = Duration::from_secs(20);

/// The thread ends, and releases the database, when the result is dropped.
pub(super) fn sweep(database: &Database) -> io::Result<Sender<()>> {
    let (database, (running, stop)) = (database.clone(), mpsc::channel());
    thread::Builder::new().name("quorate-abandoned".into()).spawn(move || {
        let mut abandoned = Abandoned::default();
        while stop.recv_timeout(ROUND) == Err(RecvTimeoutError::Timeout) {
            if database.health().ready {
                let _ = abandoned.sweep(&Files::of(&database)); // the next round tries again
            }
        }
    })?;
    Ok(running)
}
