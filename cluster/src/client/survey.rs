//! Asks nodes for their positions before `recover`. The node and the command both do that, since
//! each may reach nodes that the other does not.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, unbounded};
use quorate_consensus::NodeId;
use quorate_forks::Thread;

use super::{AdminClient, AdminClientError};
use crate::error::RejectReason;
use crate::position::{NodePosition, Survey};

/// The pause before a node that is starting is asked again.
const PAUSE: Duration = Duration::from_millis(200);

enum Answer {
    Position(NodePosition),
    Starting,
    /// The node was starting, and its port has closed.
    Gone,
}

/// Asks at all these addresses at once, and returns what has come within `limit`. A node that is
/// reading its data is waited for, up to `patience`.
pub(crate) fn survey(
    nodes: Vec<(NodeId, String)>,
    (limit, patience): (Duration, Duration),
    dial: impl Fn(&str) -> Result<AdminClient, AdminClientError> + Clone + Send + 'static,
) -> Survey {
    let begun = Instant::now();
    let (sender, answers) = unbounded();
    // The threads notice when this is dropped.
    let (_is_waiting, ended) = unbounded();
    // After a move a node may have two addresses, and another node may answer at one of them.
    let ids: Vec<NodeId> = nodes.iter().map(|(node, _)| *node).collect();
    for (at, (_, addr)) in nodes.into_iter().enumerate() {
        let dial = dial.clone();
        let sender = sender.clone();
        let ended = ended.clone();
        let ask = move || ask(at, || dial(&addr), &sender, &ended);
        // The lookup of a name has no time limit, so the threads are not joined. A node that cannot
        // be asked is reported as silent.
        let _ = Thread::named("quorate-ask").spawn(ask);
    }
    drop(sender);
    let mut positions = Vec::new();
    let mut starting = BTreeSet::new();
    loop {
        let allowed = if starting.is_empty() { limit } else { patience.max(limit) };
        let left = allowed.checked_sub(begun.elapsed());
        let Some((at, answer)) = left.and_then(|left| answers.recv_timeout(left).ok()) else {
            break;
        };
        starting.remove(&at);
        match answer {
            Answer::Position(position) => positions.push(position),
            Answer::Starting => drop(starting.insert(at)),
            Answer::Gone => {}
        }
    }
    Survey { positions, starting: starting.into_iter().map(|at| ids[at]).collect() }
}

/// Asks at one address until its node has started, or nobody waits for the answer.
fn ask(
    at: usize,
    dial: impl Fn() -> Result<AdminClient, AdminClientError>,
    answers: &Sender<(usize, Answer)>,
    ended: &Receiver<()>,
) {
    let mut was_starting = false;
    loop {
        let answer = match dial().map(|mut client| client.position()) {
            Ok(Some(position)) => Answer::Position(position),
            Err(AdminClientError::Rejected { reason: RejectReason::Starting, .. }) => {
                Answer::Starting
            }
            _ if !was_starting => return,
            Err(AdminClientError::Connect { source, .. }) if is_closed(&source) => Answer::Gone,
            // A node may be too busy to answer just as it starts.
            _ => Answer::Starting,
        };
        was_starting = matches!(answer, Answer::Starting);
        let _ = answers.send((at, answer));
        if !was_starting || ended.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// Whether nothing listens at the address. A closing node removes its Unix socket.
fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Surveys a node that says three times that it is starting, and then fails with `later`.
    fn starting_then(later: fn(String) -> AdminClientError, patience: Duration) -> (Survey, u32) {
        let calls = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&calls);
        let dial = move |addr: &str| {
            let addr = addr.to_owned();
            Err(match counted.fetch_add(1, Ordering::Relaxed) {
                0..3 => AdminClientError::Rejected { addr, reason: RejectReason::Starting },
                _ => later(addr),
            })
        };
        let found = survey(vec![(NodeId(1), "db1".to_owned())], (2 * PAUSE, patience), dial);
        (found, calls.load(Ordering::Relaxed))
    }

    #[test]
    fn a_node_that_dies_while_it_starts_is_no_longer_waited_for() {
        let refused = |addr| AdminClientError::Connect {
            addr,
            source: io::ErrorKind::ConnectionRefused.into(),
        };
        let (found, calls) = starting_then(refused, Duration::from_secs(60));
        assert_eq!((found.starting, calls), (vec![], 4));
    }

    #[test]
    fn a_node_that_falls_silent_while_it_starts_still_counts_as_starting() {
        let mute = |addr| AdminClientError::Stranger { addr, what: "nothing".to_owned() };
        let late =
            |addr| AdminClientError::Connect { addr, source: io::ErrorKind::TimedOut.into() };
        for silence in [mute, late] {
            let (found, _) = starting_then(silence, 8 * PAUSE);
            assert_eq!(found.starting, [NodeId(1)]);
        }
    }
}
