//! The native half of `quorate.zookeeper`: the tree of a database, with its servers and sessions.

mod options;
mod requests;
mod session;
mod watch;

use std::sync::{Arc, Weak};

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::forks::locks::{Mutex, RwLock};
use quorate_coordination::{self as tree, Coordination, Error, TreeOptions};

pub(crate) use self::options::tree_options;
pub(crate) use self::requests::{ask_tree, digest};
pub(crate) use self::session::{Lease, Session};
pub(crate) use self::watch::Watch;
use crate::database::{Database, closed};
use crate::errors::{OrRaise, Raise, error};
use crate::waiting::{let_go, patiently};

/// A database's tree, from its opening to its closing. No Python runs under the lock.
pub(crate) type Slot = RwLock<Option<Attached>>;

type Running = Arc<Mutex<Option<tree::Server>>>;

/// Servers and sessions would keep the node running, so dropping this ends them.
pub(crate) struct Attached {
    coordination: Coordination,
    servers: Vec<Running>,
    sessions: Vec<Weak<tree::Session>>,
}

impl Attached {
    pub(crate) fn new(coordination: Coordination) -> Self {
        Self { coordination, servers: Vec::new(), sessions: Vec::new() }
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.sessions.iter().filter_map(Weak::upgrade).for_each(|session| session.abandon());
        for server in &self.servers {
            let taken = server.lock().take();
            drop(taken);
        }
    }
}

/// A guest gets its tree at the first use, so that it costs nothing before, and so that it finds a
/// tree that the cluster has gained since. Only a worker waits here, for its owner.
fn attach_guest(py: Python<'_>, database: &Database) -> PyResult<()> {
    database.process.check(py)?;
    if database.tree.read().is_some() {
        return Ok(());
    }
    let attach = |inner: &quorate::Database| {
        inner.is_guest().then(|| Coordination::attach(inner, TreeOptions::default())).transpose()
    };
    let mut spare = database.inquire(py, attach)?.or_raise(py)?.map(Attached::new);
    let mut slot = database.tree.write();
    if slot.is_none() && database.is_open() {
        *slot = spare.take();
    }
    drop(slot);
    let_go(spare, database.process);
    Ok(())
}

/// Runs a short step on the tree of an open database.
fn with_attached<R>(
    py: Python<'_>,
    database: &Database,
    step: impl FnOnce(&mut Attached) -> R,
) -> PyResult<R> {
    attach_guest(py, database)?;
    let result = database.tree.write().as_mut().map(step);
    result.ok_or_else(|| no_tree(py, database))
}

fn no_tree(py: Python<'_>, database: &Database) -> PyErr {
    match database.is_open() {
        true => Error::NoTree.raise(py),
        false => closed(py),
    }
}

/// A server for ZooKeeper's clients. Its database keeps it running.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Server {
    running: Running,
    database: Py<Database>,
    #[pyo3(get)]
    address: String,
    #[pyo3(get)]
    admin_address: Option<String>,
}

#[pymethods]
impl Server {
    #[new]
    fn new(database: Py<Database>, address: String, options: &Bound<'_, PyDict>) -> PyResult<Self> {
        let py = options.py();
        let (port, options) = options::server_options(address, options)?;
        let coordination = with_attached(py, database.get(), |it| it.coordination.clone())?;
        let server = patiently(py, move || coordination.serve(&[port], options))?.or_raise(py)?;
        let address = server.address().to_string();
        let admin_address = server.admin_address().map(|address| address.to_string());
        let running = Arc::new(Mutex::new(Some(server)));
        let server = Self { running, database, address, admin_address };
        let kept = with_attached(py, server.database.get(), |attached| {
            attached.servers.retain(|server| server.lock().is_some());
            attached.servers.push(Arc::clone(&server.running));
        });
        if kept.is_err() {
            server.close();
        }
        kept.map(|()| server)
    }

    /// A forked child leaves its parent's server alone.
    fn close(&self) {
        let process = self.database.get().process;
        let taken = process.is_this().then(|| self.running.lock().take());
        let_go(taken, process);
    }
}

impl Raise for Error {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            Error::Database(inner) => inner.raise(py),
            Error::Call(inner) => inner.raise(py),
            Error::Options(_) | Error::KeyStore { .. } => error(py, "ParameterError", self),
            Error::NoTree => {
                let advice = "Open it with coordination=True on every node";
                error(py, "UsageError", format!("the database has no znode tree. {advice}"))
            }
            Error::NotSerializable => error(py, "UsageError", self),
            Error::Io { ref source, .. } => {
                std::io::Error::new(source.kind(), self.to_string()).into()
            }
            other => exception(py, &other).unwrap_or_else(|failure| failure),
        }
    }
}

/// Calls no function written in Python: there the end of the interpreter could unwind a daemon
/// thread through the frames of Rust.
fn exception(py: Python<'_>, error: &Error) -> PyResult<PyErr> {
    let (class, path, figure) = match error {
        Error::Refused { path, .. } => ("", Some(path), None),
        Error::MultiFailed { path, index, .. } => ("", Some(path), Some(("index", *index as i64))),
        Error::Fenced { path, token } => ("FencedError", Some(path), Some(("token", *token))),
        Error::InDoubt { path } | Error::AnswerLost { path } => {
            ("WriteInDoubtError", Some(path), None)
        }
        Error::TooOld { zxid } => ("TooOldError", None, Some(("zxid", *zxid))),
        Error::Lagged { zxid } => ("WatchLaggedError", None, Some(("zxid", *zxid))),
        _ => ("ZookeeperError", None, None),
    };
    let (module, message) = (py.import("quorate.zookeeper._errors")?, error.to_string());
    let made = match error.code() {
        Some(code) => {
            let known = module.getattr("BY_CODE")?.get_item(code.number());
            let made = known.or_else(|_| module.getattr("ZookeeperError"))?.call1((message,))?;
            made.setattr("code", code.number())?;
            made
        }
        None => module.call_method1(class, (message,))?,
    };
    made.setattr("path", path)?;
    figure.map_or(Ok(()), |(name, value)| made.setattr(name, value))?;
    Ok(PyErr::from_value(made))
}
