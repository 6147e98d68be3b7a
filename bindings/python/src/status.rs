//! The status of a cluster and the health of a node as dicts, and the server of the status page.
//!
//! Keys are only ever added: programs read them by name. Times are in seconds.

use std::sync::Arc;
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::forks::locks::Mutex;
use quorate::{
    ArbiterStatus, ClusterMember, ClusterStatus, Expiry, GuestInfo, Latency, NodeHealth, NodeId,
    Problem, Role, StorageState,
};
use quorate_monitor::{Monitor, MonitorOptions};

use crate::database::{Database, closed};
use crate::errors::{OrRaise, Raise, error};
use crate::values::datetime_of_ms;
use crate::waiting::{let_go, patiently};

/// A monitor until it is closed. No Python runs under the lock.
pub(crate) type Served = Arc<Mutex<Option<Monitor>>>;

/// A server of ``/metrics``, ``/health`` and the status page. Its database keeps it running.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct StatusServer {
    served: Served,
    database: Py<Database>,
    /// Where it listens, as ``host:port``.
    #[pyo3(get)]
    address: String,
}

#[pymethods]
impl StatusServer {
    /// The address of the status page.
    #[getter]
    fn url(&self) -> String {
        format!("http://{}/", self.address)
    }

    /// Closes the port. In a forked child this does not affect the parent's server.
    fn close(&self) {
        let process = self.database.get().process;
        let taken = process.is_this().then(|| self.served.lock().take());
        let_go(taken, process);
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    #[pyo3(signature = (*_exception))]
    fn __exit__(&self, _exception: &Bound<'_, PyAny>) {
        self.close();
    }

    fn __repr__(&self) -> String {
        format!("<quorate.StatusServer at {}>", self.url())
    }
}

/// Starts a server that ends with the database.
#[pyfunction]
pub(crate) fn serve_status(
    py: Python<'_>,
    database: Py<Database>,
    address: String,
    insecure: bool,
    host_names: Vec<String>,
) -> PyResult<StatusServer> {
    let options = MonitorOptions::default().with_insecure(insecure);
    let options = host_names.into_iter().fold(options, MonitorOptions::with_host_name);
    let inner = database.get().get(py)?;
    let serve = move || quorate_monitor::serve(&inner, &address, options);
    let monitor = patiently(py, serve)?.or_raise(py)?;
    let address = monitor.address().to_string();
    let served = Arc::new(Mutex::new(Some(monitor)));
    {
        let mut monitors = database.get().monitors.lock();
        monitors.retain(|served| served.lock().is_some());
        monitors.push(Arc::clone(&served));
    }
    let server = StatusServer { served, database, address };
    if !server.database.get().is_open() {
        server.close(); // another thread closed the database before the server was listed
        return Err(closed(py));
    }
    Ok(server)
}

/// Takes the monitors out of a database's list, so that dropping them closes their ports.
pub(crate) fn take_monitors(monitors: &Mutex<Vec<Served>>) -> Vec<Monitor> {
    monitors.lock().drain(..).filter_map(|served| served.lock().take()).collect()
}

pub(crate) fn status<'py>(py: Python<'py>, status: &ClusterStatus) -> PyResult<Bound<'py, PyDict>> {
    let told = PyDict::new(py);
    told.set_item("node_id", status.node_id.0)?;
    told.set_item("leader", status.leader.map(|leader| leader.0))?;
    told.set_item("term", status.term)?;
    told.set_item("index", status.index.0)?;
    told.set_item("quorum", status.quorum)?;
    told.set_item("insecure", status.insecure)?;
    told.set_item("ready", status.ready)?;
    told.set_item("phase", format!("{:?}", status.phase).to_lowercase())?;
    told.set_item("can_lose", status.can_lose())?;
    told.set_item("arbiter", status.arbiter().map(|it| arbiter(py, it)).transpose()?)?;
    told.set_item("problems", problems(py, &status.problems())?)?;
    let members = status.members.iter().map(|one| member(py, one));
    told.set_item("members", members.collect::<PyResult<Vec<_>>>()?)?;
    let guests = status.guest_list().into_iter().map(|(node, one)| guest(py, node, one));
    told.set_item("guests", guests.collect::<PyResult<Vec<_>>>()?)?;
    Ok(told)
}

fn guest<'py>(py: Python<'py>, node: NodeId, guest: &GuestInfo) -> PyResult<Bound<'py, PyDict>> {
    let told = PyDict::new(py);
    told.set_item("node_id", node.0)?;
    told.set_item("name", &guest.name)?;
    told.set_item("role", &guest.role)?;
    told.set_item("addr", &guest.address)?;
    told.set_item("serial", &guest.serial)?;
    told.set_item("since", datetime_of_ms(py, guest.since_unix_ms).ok())?;
    Ok(told)
}

fn member<'py>(py: Python<'py>, member: &ClusterMember) -> PyResult<Bound<'py, PyDict>> {
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    let told = PyDict::new(py);
    told.set_item("node_id", member.info.node_id.0)?;
    told.set_item("addr", &member.info.addr)?;
    told.set_item("qrank", member.rank)?;
    told.set_item("connected", member.connected)?;
    told.set_item("joined", member.joined)?;
    told.set_item("lag", member.lag)?;
    told.set_item("round_trip", seconds(member.round_trip))?;
    told.set_item("silent_for", seconds(member.silent_for))?;
    told.set_item("health", member.health.as_ref().map(|own| health(py, own)).transpose()?)?;
    Ok(told)
}

pub(crate) fn health<'py>(py: Python<'py>, health: &NodeHealth) -> PyResult<Bound<'py, PyDict>> {
    let role = match health.role {
        Role::Follower => "follower",
        Role::PreCandidate | Role::Candidate => "candidate",
        Role::Leader => "leader",
    };
    let (storage, reason, since_ms) = match &health.storage {
        StorageState::Memory => ("memory", None, None),
        StorageState::Ok => ("ok", None, None),
        stuck @ StorageState::Stuck { since_unix_ms, reason, .. } => {
            (if stuck.is_full() { "full" } else { "failing" }, Some(reason), *since_unix_ms)
        }
        _ => ("unknown", None, None),
    };
    let told = PyDict::new(py);
    told.set_item("name", &health.name)?;
    told.set_item("version", &health.version)?;
    told.set_item("phase", format!("{:?}", health.phase).to_lowercase())?;
    told.set_item("role", role)?;
    told.set_item("ready", health.ready)?;
    told.set_item("index", health.index.0)?;
    told.set_item("storage", storage)?;
    told.set_item("storage_reason", reason)?;
    // Another node's clock may be anywhere, and a status must be readable all the same.
    told.set_item("storage_since", since_ms.and_then(|ms| datetime_of_ms(py, ms).ok()))?;
    told.set_item("used_bytes", health.used_bytes)?;
    told.set_item("allowed_bytes", health.allowed_bytes)?;
    told.set_item("memory_bytes", health.memory_bytes)?;
    told.set_item("commits_per_second", health.commits_per_second)?;
    told.set_item("commits", health.commits)?;
    told.set_item("conflicts", health.conflicts)?;
    told.set_item("failures", health.failures)?;
    told.set_item("leader_changes", health.leader_changes)?;
    let ends = Latency::BOUNDS_US.iter().map(|us| Some(*us as f64 / 1e6)).chain([None]);
    told.set_item("latency", ends.zip(health.latency.counts).collect::<Vec<_>>())?;
    told.set_item("problems", problems(py, &health.problems())?)?;
    told.set_item("arbiter", health.arbiter.as_ref().map(|it| arbiter(py, it)).transpose()?)?;
    told.set_item("lease", lease(py, health)?)?;
    told.set_item("encrypted", health.encrypted)?;
    told.set_item("key_fingerprint", &health.key_fingerprint)?;
    told.set_item("disk_free_bytes", health.disk_free_bytes)?;
    let last_backup = health.last_backup_unix_ms.and_then(|ms| datetime_of_ms(py, ms).ok());
    told.set_item("last_backup", last_backup)?;
    told.set_item("guests", health.guests)?;
    told.set_item("workers", health.workers)?;
    let workers = health.worker_list.iter().map(|one| crate::workers::info(py, one));
    told.set_item("worker_list", workers.collect::<PyResult<Vec<_>>>()?)?;
    let certificates = health.certificates.iter().map(|one| certificate(py, one));
    told.set_item("certificates", certificates.collect::<PyResult<Vec<_>>>()?)?;
    Ok(told)
}

fn arbiter<'py>(py: Python<'py>, arbiter: &ArbiterStatus) -> PyResult<Bound<'py, PyDict>> {
    let since = arbiter.alone_since_unix_ms.and_then(|ms| datetime_of_ms(py, ms).ok());
    let told = PyDict::new(py);
    told.set_item("addr", &arbiter.address)?;
    told.set_item("ready", arbiter.is_ready)?;
    told.set_item("alone", arbiter.alone.map(|node| node.0))?;
    told.set_item("alone_since", since)?;
    told.set_item("trouble", &arbiter.trouble)?;
    Ok(told)
}

fn lease<'py>(py: Python<'py>, health: &NodeHealth) -> PyResult<Option<Bound<'py, PyDict>>> {
    let Some(lease) = health.lease else { return Ok(None) };
    let told = PyDict::new(py);
    told.set_item("held", lease.is_held)?;
    told.set_item("waits", lease.waits)?;
    told.set_item("wait_seconds", lease.wait_ms as f64 / 1e3)?;
    told.set_item("unleased_reads", lease.unleased_reads)?;
    told.set_item("stale_reads", lease.stale_reads)?;
    Ok(Some(told))
}

fn certificate<'py>(py: Python<'py>, expiry: &Expiry) -> PyResult<Bound<'py, PyDict>> {
    let told = PyDict::new(py);
    told.set_item("kind", expiry.name())?;
    told.set_item("ends", datetime_of_ms(py, expiry.ends_unix_s.saturating_mul(1_000)).ok())?;
    told.set_item("days_left", expiry.days_left())?;
    Ok(told)
}

fn problems<'py>(py: Python<'py>, problems: &[Problem]) -> PyResult<Vec<Bound<'py, PyDict>>> {
    let one = |problem: &Problem| {
        let told = PyDict::new(py);
        told.set_item("kind", problem.kind.name())?;
        told.set_item("node_id", problem.node.map(|node| node.0))?;
        told.set_item("text", &problem.text)?;
        Ok(told)
    };
    problems.iter().map(one).collect()
}

impl Raise for quorate_monitor::Error {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            Self::Closed => closed(py),
            Self::Listen { ref source, .. } | Self::Io(ref source) => {
                std::io::Error::new(source.kind(), self.to_string()).into()
            }
            other => error(py, "ParameterError", other),
        }
    }
}
