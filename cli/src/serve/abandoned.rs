//! The thread that frees the pages of killed SQLite imports and other large transactions, and lets
//! writers of older releases pass.
//!
//! It is not part of `quorate-server`, whose users may link another SQLite.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};
use std::{io, thread};

use quorate::Database;
use quorate_sqlite::{Abandoned, Files};

/// A live writer stores its next 2 MiB within this time, even at 1 Mbit/s.
const ROUND: Duration = Duration::from_secs(20);

/// How long an older writer waits for a file that none is writing.
const LOOK: Duration = Duration::from_millis(200);

/// The thread ends, and releases the database, when the result is dropped.
pub(super) fn sweep(database: &Database) -> io::Result<Sender<()>> {
    let (database, (running, stop)) = (database.clone(), mpsc::channel());
    thread::Builder::new().name("quorate-abandoned".into()).spawn(move || {
        let mut abandoned = Abandoned::default();
        let mut swept = Instant::now();
        let mut seen = None;
        while stop.recv_timeout(LOOK) == Err(RecvTimeoutError::Timeout) {
            let index = database.visible_index();
            if seen.replace(index) != Some(index) {
                let _ = Abandoned::make_way(&Files::of(&database)); // or the writer evicts it
            }
            if swept.elapsed() >= ROUND {
                if database.health().ready {
                    let _ = abandoned.sweep(&Files::of(&database)); // the next round tries again
                }
                swept = Instant::now();
            }
        }
    })?;
    Ok(running)
}
