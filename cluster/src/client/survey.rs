//! Asks nodes for their positions before `recover`. The node and the command both do that, since
//! each may reach nodes that the other does not.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_forks::Thread;

use super::{AdminClient, AdminClientError};
use crate::error::RejectReason;
use crate::position::{NodePosition, Survey};

enum Answer {
    Position(NodePosition),
    Starting(NodeId),
}

/// Asks at all these addresses at once, and returns what has come within `limit`.
pub(crate) fn survey(
    nodes: Vec<(NodeId, String)>,
    limit: Duration,
    dial: impl Fn(&str) -> Result<AdminClient, AdminClientError> + Clone + Send + 'static,
) -> Survey {
    let deadline = Instant::now() + limit;
    let (sender, answers) = mpsc::channel();
    for (node, addr) in nodes {
        let dial = dial.clone();
        let sender = sender.clone();
        let ask = move || drop(sender.send(ask(node, dial(&addr))));
        // The lookup of a name has no time limit, so the threads are not joined. A node that cannot
        // be asked is reported as silent.
        let _ = Thread::named("quorate-ask").spawn(ask);
    }
    drop(sender);
    let mut survey = Survey::default();
    while let Ok(answer) = answers.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    {
        match answer {
            Some(Answer::Position(position)) => survey.positions.push(position),
            Some(Answer::Starting(node)) => survey.starting.push(node),
            None => {}
        }
    }
    survey
}

fn ask(node: NodeId, dialled: Result<AdminClient, AdminClientError>) -> Option<Answer> {
    match dialled {
        Ok(mut client) => client.position().map(Answer::Position),
        Err(AdminClientError::Rejected { reason: RejectReason::Starting, .. }) => {
            Some(Answer::Starting(node))
        }
        Err(_) => None,
    }
}
