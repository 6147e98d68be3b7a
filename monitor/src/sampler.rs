//! The thread that asks the database for its facts. It never touches a socket.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use quorate::{ConnectError, Database};

use crate::facts::Facts;
use crate::http::Signal;

/// A database tells nobody that it was closed, so the sampler looks this often.
const CLOSED_INTERVAL: Duration = Duration::from_millis(250);

/// Takes one sample for each request, until the server has ended or the database is closed.
pub(crate) fn run(
    database: Database,
    requests: &Receiver<()>,
    samples: &Sender<Facts>,
    signal: &Signal,
) {
    let start = Instant::now();
    loop {
        match requests.recv_timeout(CLOSED_INTERVAL) {
            Err(RecvTimeoutError::Disconnected) => break,
            _ if is_closed(&database) => break,
            Ok(()) => {
                let facts = Facts::of(&database, start.elapsed());
                let _ = samples.send(facts); // the server may be gone
                signal.wake();
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    // In this order a closed port proves that the database was let go.
    drop(database);
    signal.stop();
}

pub(crate) fn is_closed(database: &Database) -> bool {
    matches!(database.connect_internal(), Err(ConnectError::Closed))
}
