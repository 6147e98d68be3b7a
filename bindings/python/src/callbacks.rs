//! Calls a cluster's notification and quorum callbacks in Python.
//!
//! Callbacks run in a thread of the library. Their exceptions go to `sys.unraisablehook`, and the
//! cluster goes on. No callback is called once the interpreter is shutting down.

use pyo3::prelude::*;
use quorate::{ClusterEvent, ClusterParams, NodeInfo};

use crate::shortcuts::call_unwinding;
use crate::waiting::attached;

/// Calls `callback(event, details, (node id, address, rank))` with each event.
pub(crate) fn notify(params: ClusterParams, callback: Py<PyAny>) -> ClusterParams {
    params.with_notify(move |event, node| {
        attached(|py| {
            let details = format!("{event:?}");
            let node = (node.node_id.0, &node.addr, node.qrank);
            if let Err(raised) = call_unwinding(callback.bind(py), (name(event), details, node)) {
                raised.write_unraisable(py, Some(callback.bind(py)));
            }
        });
    })
}

/// Asks `callback([node id, ...])` whether this node may take part. An exception counts as yes,
/// which is also the answer without a callback.
pub(crate) fn quorum(params: ClusterParams, limit_ms: u64, callback: Py<PyAny>) -> ClusterParams {
    params.with_quorum_callback(limit_ms, move |nodes: &[NodeInfo]| {
        let ids: Vec<u32> = nodes.iter().map(|node| node.node_id.0).collect();
        let ask = |py: Python<'_>| match call_unwinding(callback.bind(py), (ids,))
            .and_then(|a| a.is_truthy())
        {
            Ok(answer) => answer,
            Err(raised) => {
                raised.write_unraisable(py, Some(callback.bind(py)));
                true
            }
        };
        attached(ask).unwrap_or(true)
    })
}

fn name(event: &ClusterEvent) -> &'static str {
    match event {
        ClusterEvent::Connected(_) => "connected",
        ClusterEvent::Disconnected(_) => "disconnected",
        ClusterEvent::Formed => "formed",
        ClusterEvent::Joining => "joining",
        ClusterEvent::Joined(_) => "joined",
        ClusterEvent::Left(_) => "left",
        ClusterEvent::RosterChanged { .. } => "roster_changed",
        ClusterEvent::RankChanged { .. } => "rank_changed",
        ClusterEvent::LeaderChanged(_) => "leader_changed",
        ClusterEvent::QuorumGained(_) => "quorum_gained",
        ClusterEvent::QuorumLost(_) => "quorum_lost",
        ClusterEvent::StateTransfer { .. } => "state_transfer",
        ClusterEvent::Departed(_) => "departed",
        ClusterEvent::DuplicateNode(_) => "duplicate_node",
        ClusterEvent::Diverged(_) => "diverged",
        ClusterEvent::EpochChanged(_) => "epoch_changed",
        ClusterEvent::Lagged { .. } => "lagged",
        _ => "other",
    }
}
