//! Asks nodes for their positions before `recover`. The node and the command both do that, since
//! each may reach nodes that the other does not.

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
    for (node, addr) in nodes {
        let dial = dial.clone();
        let sender = sender.clone();
        let ended = ended.clone();
        let ask = move || ask(node, || dial(&addr), &sender, &ended);
        // The lookup of a name has no time limit, so the threads are not joined. A node that cannot
        // be asked is reported as silent.
        let _ = Thread::named("quorate-ask").spawn(ask);
    }
    drop(sender);
    let mut survey = Survey::default();
    loop {
        let allowed = if survey.starting.is_empty() { limit } else { patience.max(limit) };
        let left = allowed.checked_sub(begun.elapsed());
        let Some((node, answer)) = left.and_then(|left| answers.recv_timeout(left).ok()) else {
            return survey;
        };
        survey.starting.retain(|starting| *starting != node);
        match answer {
            Answer::Position(position) => survey.positions.push(position),
            Answer::Starting => survey.starting.push(node),
            Answer::Gone => {}
        }
    }
}

/// Asks one node until it has started, or nobody waits for the answer.
fn ask(
    node: NodeId,
    dial: impl Fn() -> Result<AdminClient, AdminClientError>,
    answers: &Sender<(NodeId, Answer)>,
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
            Err(AdminClientError::Connect { .. }) => Answer::Gone,
            // A node may be too busy to answer just as it starts.
            _ => Answer::Starting,
        };
        was_starting = matches!(answer, Answer::Starting);
        let _ = answers.send((node, answer));
        if !was_starting || ended.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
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
        let (found, _) = starting_then(mute, 8 * PAUSE);
        assert_eq!(found.starting, [NodeId(1)]);
    }
}
