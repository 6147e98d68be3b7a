//! What an operator does at a node: reading its status, and requests. It touches no data.

use std::thread;
use std::time::{Duration, Instant};

use quorate::{AdminError, ClusterMember, Database, NodeId, ProblemKind};
use quorate_kit::{Result, Trouble};

use crate::protocol::{Request, Status};

const REQUEST_PAUSE: Duration = Duration::from_millis(20);

pub(crate) fn status(database: &Database) -> Result<Status> {
    let status = database.cluster_status().ok_or_else(no_node)?;
    let problems = status.problems();
    let disks = problems.iter().filter(|problem| problem.kind == ProblemKind::Storage);
    let takes_part = |member: &ClusterMember| member.rank > 0 && member.health.is_some();
    Ok(Status {
        term: status.term,
        leader: status.leader.map(|node| node.0 as usize),
        is_sound: status.ready && problems.is_empty() && status.members.iter().all(takes_part),
        bad_disks: disks.filter_map(|problem| Some(problem.node?.0 as usize)).collect(),
        images_sent: status.counters.images_sent,
        images_installed: status.counters.images_installed,
    })
}

/// Retries for `limit` after transient refusals.
pub(crate) fn operate(database: &Database, request: &Request, limit: Duration) -> Result<()> {
    let operator = database.cluster().ok_or_else(no_node)?;
    let until = Instant::now() + limit;
    loop {
        let done = match request {
            Request::Add(address) => operator.add_node(address, 1).map(drop),
            Request::Remove(node) => operator.remove_node(NodeId(*node)).map(drop),
            Request::Rank(node, rank) => operator.set_rank(NodeId(*node), *rank).map(drop),
            Request::Lead(node) => operator.transfer_leadership(NodeId(*node)),
            Request::Recover => operator.recover().map(drop),
            Request::RecoverInVain if operator.recover().is_err() => Ok(()),
            Request::RecoverInVain => return Err(Trouble::new("`recover` was not refused")),
        };
        match done {
            Err(error) if may_pass(&error) && Instant::now() < until => {
                thread::sleep(REQUEST_PAUSE);
            }
            done => return done.map_err(Trouble::doing("an operator's request")),
        }
    }
}

/// Whether the refusal is transient, and changed nothing.
fn may_pass(error: &AdminError) -> bool {
    match error {
        AdminError::NoQuorum { .. } | AdminError::NotLeader { .. } => true,
        AdminError::StillQuorum => true,
        #[cfg(feature = "since-05df981c")]
        AdminError::WouldLoseQuorum(_) => true,
        _ => false,
    }
}

fn no_node() -> Trouble {
    Trouble::new("this process is no node, or its node has ended")
}
