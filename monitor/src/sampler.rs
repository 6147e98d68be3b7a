//! The thread that asks the database for its facts. It never touches a socket.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use crate::facts::Facts;
use crate::http::Signal;
use crate::source::Source;

/// A database tells nobody that it was closed, so a monitor that ends with it looks this often.
const CLOSED_INTERVAL: Duration = Duration::from_millis(250);

/// When a monitor ends, besides when it is dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    WithDatabase,
    Never,
}

/// Takes one sample for each request, until the server has ended.
pub(crate) fn run(
    (source, end): (&Source, End),
    requests: &Receiver<()>,
    samples: &Sender<Option<Facts>>,
    signal: &Signal,
) {
    let start = Instant::now();
    let patience = if end == End::WithDatabase { CLOSED_INTERVAL } else { Duration::MAX };
    loop {
        let request = requests.recv_timeout(patience);
        let was_closed = source.drop_if_closed();
        match request {
            Err(RecvTimeoutError::Disconnected) => break,
            _ if was_closed && end == End::WithDatabase => break,
            Ok(()) => {
                let _ = samples.send(source.facts(start.elapsed())); // the server may be gone
                signal.wake();
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    // In this order a closed port proves that the database was let go.
    source.set_database(None);
    signal.stop();
}
