//! Changes to a running cluster: its nodes, their ranks and addresses, and its leader.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::{AdminAnswer, AdminError, AdminRequest, Cluster, NodeId};

use crate::database::Database;
use crate::errors::{NOT_LISTENING, OrRaise, Raise, error};
use crate::waiting::patiently;

/// Adds a node, and returns its id.
#[pyfunction]
pub(crate) fn add_node(
    py: Python<'_>,
    database: &Database,
    address: String,
    rank: u32,
) -> PyResult<u32> {
    ask(py, database, move |cluster| cluster.add_node(&address, rank).map(|(node, _)| node.0))
}

/// Removes a node permanently.
#[pyfunction]
pub(crate) fn remove_node(
    py: Python<'_>,
    database: &Database,
    node: u32,
    force: bool,
) -> PyResult<()> {
    change(py, database, AdminRequest::RemoveNode { node: NodeId(node) }, force)
}

/// Gives a node another rank.
#[pyfunction]
pub(crate) fn set_rank(
    py: Python<'_>,
    database: &Database,
    node: u32,
    rank: u32,
    force: bool,
) -> PyResult<()> {
    change(py, database, AdminRequest::SetRank { node: NodeId(node), rank }, force)
}

/// Sets a node's address.
#[pyfunction]
pub(crate) fn set_address(
    py: Python<'_>,
    database: &Database,
    node: u32,
    address: String,
) -> PyResult<()> {
    ask(py, database, move |cluster| cluster.set_address(NodeId(node), &address).map(drop))
}

/// Makes another node the leader.
#[pyfunction]
pub(crate) fn transfer_leadership(py: Python<'_>, database: &Database, to: u32) -> PyResult<()> {
    ask(py, database, move |cluster| cluster.transfer_leadership(NodeId(to)))
}

/// Forms the cluster again from this node alone, and reports the commits that may be lost.
#[pyfunction]
pub(crate) fn recover<'py>(
    py: Python<'py>,
    database: &Database,
    force: bool,
) -> PyResult<Bound<'py, PyDict>> {
    let (cluster, request) = (cluster_of(py, database)?, forced(AdminRequest::Recover, force));
    let recovery = match patiently(py, move || cluster.request(request))? {
        AdminAnswer::Recovered(recovery) => recovery,
        AdminAnswer::Refused(AdminError::Invalid { what }) => {
            let text = format!("nothing was changed: {what}. To recover anyway, pass force=True");
            return Err(error(py, "UsageError", text));
        }
        AdminAnswer::Refused(refusal) => return Err(refusal.raise(py)),
        other => return Err(error(py, "ClusterError", format!("unexpected reply {other:?}"))),
    };
    let told = PyDict::new(py);
    told.set_item("index", recovery.index.0)?;
    told.set_item("survivor_index", recovery.survivor_index.0)?;
    told.set_item("may_be_lost", recovery.may_be_lost)?;
    Ok(told)
}

fn forced(request: AdminRequest, force: bool) -> AdminRequest {
    if force { AdminRequest::Forced(Box::new(request)) } else { request }
}

fn change(py: Python<'_>, database: &Database, request: AdminRequest, force: bool) -> PyResult<()> {
    let request = forced(request, force);
    ask(py, database, move |cluster| match cluster.request(request) {
        AdminAnswer::Refused(error) => Err(error),
        _ => Ok(()),
    })
}

fn ask<T: Send + 'static>(
    py: Python<'_>,
    database: &Database,
    question: impl FnOnce(&Cluster) -> Result<T, AdminError> + Send + 'static,
) -> PyResult<T> {
    let cluster = cluster_of(py, database)?;
    patiently(py, move || question(&cluster))?.or_raise(py)
}

/// The cluster of a node, for a call that changes it.
pub(crate) fn cluster_of(py: Python<'_>, database: &Database) -> PyResult<Cluster> {
    let inner = database.get(py)?;
    let Some(cluster) = inner.cluster() else {
        let message = match inner.is_guest() {
            true if inner.is_attached() => {
                "a worker cannot change the cluster. Make this call in the owner process, or use \
                 `quorate member`"
            }
            true => {
                "a guest cannot change the cluster. Make this call on a node, or use `quorate \
                 member`"
            }
            false => "the database is standalone, and this call needs a cluster",
        };
        return Err(error(py, "UsageError", message));
    };
    Ok(cluster)
}

impl Raise for AdminError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let class = match self {
            AdminError::NoQuorum { .. } => "NoQuorumError",
            AdminError::Stopped => "StoppedError",
            AdminError::NotListening => return error(py, "NotListeningError", NOT_LISTENING),
            AdminError::WouldLoseQuorum(_) => {
                return error(py, "ClusterError", format!("{self}, or pass force=True"));
            }
            AdminError::UnknownNode { .. }
            | AdminError::Invalid { .. }
            | AdminError::AddressTaken { .. }
            | AdminError::LastVoter { .. }
            | AdminError::StillQuorum
            | AdminError::TooManyNodes { .. } => "UsageError",
            _ => "ClusterError",
        };
        error(py, class, self)
    }
}
