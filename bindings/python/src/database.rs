//! The native database object, which lives as long as the program uses the data.

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::thread;
use std::time::{Duration, Instant};

use pyo3::IntoPyObjectExt;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::forks::locks::Mutex;
use quorate::{
    Access, CallError, CallOptions, Confirmation, ConnectError, FreshError, Freshness, Index,
    Isolation, Lookup, OpenError, Options, TransactionId,
};
use quorate_coordination::{Coordination, with_tree};
use quorate_sql::ConnectionCell;
use quorate_sqlite::Files;

use crate::awaited::start_transaction;
use crate::connections::{Connections, Waiter, may_wait};
use crate::errors::{OrRaise, error};
use crate::events::{Events, Filter};
use crate::hindrances::{HeldUp, Probe};
use crate::inquiries::Inquiries;
use crate::keys::{self, Keys};
use crate::row::View;
use crate::schema::Dictionary;
use crate::shortcuts::Exclusive;
use crate::transaction::Transaction;
use crate::waiting::{Process, PyCanceller, briefly, let_go, limit_of, patiently, until_cancelled};
use crate::wakeups::Bell;
use crate::zookeeper::{self, Attached, tree_options};
use crate::{
    backups, freshness, guests, in_place, nodes, options, procedures, sql, status, workers,
};

/// How long an event loop waits for the writer, which applies small commits in microseconds.
const WRITER_WAIT: Duration = Duration::from_millis(2);

/// A database that this process has open, alone or as a node of a cluster. Threads may share it.
#[pyclass(frozen, weakref, module = "quorate")]
pub(crate) struct Database {
    inner: Mutex<Option<quorate::Database>>,
    /// Mirrors `inner`, which spares each transaction a lock.
    is_closed: AtomicBool,
    /// True once its SQLite files were used.
    has_files: AtomicBool,
    /// Connections that no transaction uses.
    pub(crate) connections: Arc<Connections>,
    /// How many tickets have not given their outcome yet.
    pub(crate) tickets: AtomicUsize,
    /// True if the last look of an event loop found the writer busy for long.
    is_writer_slow: AtomicBool,
    pub(crate) process: Process,
    /// The view of the schema that was requested last.
    view: Exclusive<Option<Arc<View>>>,
    /// For a database without a cluster: makes calls run one after the other, as on a leader.
    turn: Option<Arc<Mutex<()>>>,
    /// The Python function that runs procedures, once they are registered.
    pub(crate) procedures: OnceLock<Py<PyAny>>,
    pub(crate) tree: zookeeper::Slot,
    pub(crate) monitors: Mutex<Vec<status::Served>>,
    /// The ports and timers of a settings file.
    node: Mutex<Option<quorate_server::Node>>,
    pub(crate) sessions: sql::Sessions,
    /// True if a commit waits for a disk or for other nodes.
    pub(crate) has_slow_commits: bool,
    /// True if workers may attach.
    is_shared: bool,
    /// True for a worker too.
    pub(crate) is_guest: bool,
    /// A guest or worker that was given a `max_age`.
    has_max_age: bool,
    /// The seconds for which a guest or worker waits for its node.
    #[pyo3(get)]
    timeout: Option<f64>,
    inquiries: Inquiries,
    name: String,
}

#[pymethods]
impl Database {
    /// Opens a database. With a cluster it waits for a quorum.
    #[staticmethod]
    fn open(
        py: Python<'_>,
        name: String,
        dictionary: &Dictionary,
        options: &Bound<'_, PyDict>,
    ) -> PyResult<Database> {
        let schema = match tree_options(options)? {
            Some(_) => with_tree(&dictionary.schema).or_raise(py)?,
            None => quorate::Dictionary::clone(&dictionary.schema),
        };
        Database::make(py, name, options, |name, options| {
            Ok(quorate::Database::open(name, schema, options))
        })
    }

    /// Opens a database from a backup and the increments that follow it, in order.
    #[staticmethod]
    fn restore(
        py: Python<'_>,
        name: String,
        backups: Vec<PathBuf>,
        options: &Bound<'_, PyDict>,
    ) -> PyResult<Database> {
        // The keys may be for the backups alone, which `make` would refuse.
        let (keys, options) = (Keys::of(options)?, options.copy()?);
        keys::NAMES.into_iter().try_for_each(|name| options.set_item(name, py.None()))?;
        let needless = "nothing was restored: a key was passed, but a backup is not encrypted and \
                        there is no data directory to encrypt. Omit the key";
        let needless = error(py, "WrongKeyError", needless);
        Database::make(py, name, &options, move |name, mut options| {
            let backup = backups::read(&backups, &keys)?;
            if let Some(durability) = &mut options.durability {
                durability.key = keys.key;
            } else if keys.key.is_some() && backup.as_ref().is_ok_and(|it| !it.is_encrypted()) {
                return Err(needless);
            }
            let restore = |backup| quorate::Database::restore(name, backup, options);
            Ok(backup.map_err(OpenError::from).and_then(restore))
        })
    }

    /// Opens a copy of a running cluster's database. It shows the names of `program`, if any.
    #[staticmethod]
    fn visit(
        py: Python<'_>,
        address: String,
        others: Vec<String>,
        options: &Bound<'_, PyDict>,
        canceller: &PyCanceller,
        program: Option<&Dictionary>,
    ) -> PyResult<Database> {
        let mut parsed =
            guests::options(options, canceller.0.clone())?.with_first_addresses(others);
        if let Some(program) = program {
            parsed = parsed.with_names_of(Arc::clone(&program.schema));
        }
        let visit = move || quorate::Database::visit(&address, parsed);
        let inner = until_cancelled(py, Some(&canceller.0), visit)?.or_raise(py)?;
        Database::of_client(inner, options)
    }

    /// Attaches to the database that another process shares under this name.
    #[staticmethod]
    #[pyo3(signature = (name, options, program=None))]
    fn attach(
        py: Python<'_>,
        name: String,
        options: &Bound<'_, PyDict>,
        program: Option<&Dictionary>,
    ) -> PyResult<Database> {
        let mut parsed = workers::options(options)?;
        if let Some(program) = program {
            parsed = parsed.with_names_of(Arc::clone(&program.schema));
        }
        let inner = patiently(py, move || quorate::Database::attach(&name, parsed))?;
        Database::of_client(inner.or_raise(py)?, options)
    }

    /// Lets workers attach, if it was opened with `shared`.
    fn admit_workers(&self, py: Python<'_>) -> PyResult<()> {
        self.ask(py, quorate::Database::admit_workers)?.map_err(OpenError::from).or_raise(py)
    }

    /// The processes that are attached to this database.
    fn workers<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyDict>>> {
        let all = self.inquire(py, quorate::Database::workers)?;
        all.iter().map(|worker| workers::info(py, worker)).collect()
    }

    /// Opens the node that a settings file describes; also gives its `share`. It serves
    /// after `start()`.
    #[staticmethod]
    fn open_node(
        file: PathBuf,
        dictionary: Option<&Dictionary>,
        params: &Bound<'_, PyDict>,
        set_up_log: &Bound<'_, PyAny>,
        canceller: &PyCanceller,
    ) -> PyResult<(Database, Option<String>)> {
        let (node, shared) = nodes::open(&file, dictionary, params, set_up_log, &canceller.0)?;
        let database = Database::new(node.database().clone(), false, true);
        *database.tree.write() = node.coordination().cloned().map(Attached::new);
        *database.node.lock() = Some(node);
        Ok((database, shared))
    }

    /// True if it has ZooKeeper's tree.
    #[getter]
    fn has_tree(&self) -> bool {
        self.tree.read().is_some()
    }

    /// Reads the settings file, certificates and secrets again; returns the keys that need a
    /// restart.
    fn reload(&self, py: Python<'_>) -> PyResult<Vec<&'static str>> {
        self.ask(py, |_| ())?;
        let reloaded = py.detach(|| self.node.lock().as_mut().map(quorate_server::Node::reload));
        let no_file = || {
            error(py, "UsageError", "reload() needs a database that was opened with open_node()")
        };
        reloaded.ok_or_else(no_file)?.or_raise(py)
    }

    /// The database's name.
    #[getter]
    fn name(&self) -> &str {
        &self.name
    }

    /// True until `close()`.
    #[getter]
    pub(crate) fn is_open(&self) -> bool {
        self.inner.lock().is_some()
    }

    /// Begins a transaction.
    ///
    /// `serializable` also protects the records that were only read. `freshness` is "local",
    /// "current", "linearizable", a log index, or None for the database's default. The call may
    /// wait for other nodes, by that or by `max_age`.
    #[pyo3(signature = (write=true, serializable=false, freshness=None))]
    pub(crate) fn begin<'py>(
        slf: &Bound<'py, Self>,
        write: bool,
        serializable: bool,
        freshness: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Bound<'py, Transaction>> {
        let (py, this) = (slf.py(), slf.get());
        let freshness = freshness::parse(freshness)?;
        let connection = this.take(py)?;
        if let Err(problem) = freshness::wait(py, connection.confirm(freshness)) {
            this.give_back(connection);
            return Err(problem);
        }
        let kind = kind_of_transaction(write, serializable);
        Transaction::begin(py, slf.clone().unbind(), connection, kind)
    }

    /// As `begin`, for an event loop. In place of waiting it gives a ticket for the transaction.
    fn begin_or_start(
        slf: &Bound<'_, Self>,
        write: bool,
        serializable: bool,
        freshness: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let (py, this) = (slf.py(), slf.get());
        let freshness = freshness::parse(freshness)?;
        let kind = kind_of_transaction(write, serializable);
        let Ok(connection) = this.try_take(py)? else {
            return start_transaction(slf, this.confirm(py, freshness)?, kind).into_py_any(py);
        };
        let Some(confirmation) = connection.confirm(freshness) else {
            return Transaction::begin(py, slf.clone().unbind(), connection, kind)?.into_py_any(py);
        };
        let ticket = start_transaction(slf, Some(confirmation), kind);
        this.give_back(connection);
        ticket.into_py_any(py)
    }

    /// Begins a transaction for the package itself, whatever the default freshness and `max_age`.
    #[pyo3(signature = (write=false, serializable=false))]
    fn begin_unconfirmed<'py>(
        slf: &Bound<'py, Self>,
        write: bool,
        serializable: bool,
    ) -> PyResult<Bound<'py, Transaction>> {
        let (py, kind) = (slf.py(), kind_of_transaction(write, serializable));
        Transaction::begin(py, slf.clone().unbind(), slf.get().take(py)?, kind)
    }

    /// Runs this node's part of the cluster in the calling thread, until the node's end.
    fn listen(&self, py: Python<'_>) -> PyResult<()> {
        let database = self.get(py)?;
        let listen = move || {
            let listener = database.spawn_listener()?;
            drop(database); // the node ends when its last handle is dropped
            listener.join()
        };
        patiently(py, listen)?.or_raise(py)
    }

    /// As `listen`, in a thread of the library's own; returns at once.
    fn start(&self, py: Python<'_>) -> PyResult<()> {
        self.process.check(py)?;
        if let Some(ran) = py.detach(|| self.node.lock().as_mut().map(quorate_server::Node::run)) {
            return ran.or_raise(py);
        }
        self.ask(py, |database| database.spawn_listener())?.or_raise(py).map(drop)
    }

    /// Stops the cluster cleanly; waits until every live node has called this.
    fn stop(&self, py: Python<'_>) -> PyResult<()> {
        let connection = self.take(py)?;
        patiently(py, move || connection.stop())?.or_raise(py)
    }

    /// Leaves the cluster, which goes on.
    fn detach(&self, py: Python<'_>) -> PyResult<()> {
        let connection = self.take(py)?;
        patiently(py, move || connection.detach())?.or_raise(py)
    }

    /// Closes the database; refused while transactions are open.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        self.process.check(py)?;
        let Some(database) = self.inner.lock().clone() else { return Ok(()) };
        let has_files = || self.has_files.load(Ordering::Acquire);
        if has_files() {
            // First, since only an open database can give back a turn to write.
            let database = database.clone();
            briefly(py, move || Files::of(&database).close())?;
        }
        drop(self.connections.take_all());
        if let tickets @ 1.. = self.tickets.load(Ordering::SeqCst) {
            let message = format!(
                "the database was not closed: {tickets} asynchronous commits, calls or reads are \
                 still in progress. Await them first"
            );
            return Err(error(py, "BusyError", message));
        }
        database.close().or_raise(py)?;
        self.is_closed.store(true, Ordering::Release);
        let last = self.inner.lock().take();
        drop(database);
        let tree = self.tree.write().take();
        let monitors = status::take_monitors(&self.monitors);
        py.detach(|| self.sessions.end());
        let node = py.detach(|| self.node.lock().take());
        let has_files = has_files();
        briefly(py, move || {
            // Another thread may have opened a file meanwhile.
            last.iter().filter(|_| has_files).for_each(|database| Files::of(database).close());
            drop((monitors, tree, node, last));
        })
    }

    /// The outcome of the transaction with this id: "committed" with its log index, "not
    /// committed", which is final, "forgotten" if it was long ago, or "unknown". Waits for other
    /// nodes.
    fn outcome(&self, py: Python<'_>, transaction_id: &str) -> PyResult<(String, Option<u64>)> {
        let Some(id) = parse_id(transaction_id) else {
            let message = format!("{transaction_id:?} is not a valid transaction id");
            return Err(error(py, "ParameterError", message));
        };
        let database = self.get(py)?;
        Ok(match patiently(py, move || database.outcome(id))?.or_raise(py)? {
            quorate::Outcome::Committed(Index(index)) => ("committed".to_owned(), Some(index)),
            quorate::Outcome::NotCommitted => ("not committed".to_owned(), None),
            quorate::Outcome::Forgotten => ("forgotten".to_owned(), None),
            quorate::Outcome::Unknown => ("unknown".to_owned(), None),
        })
    }

    /// Internal: admits a worker's or guest's schema, or says why it does not fit.
    fn admit(&self, py: Python<'_>, program: &Dictionary) -> PyResult<Option<String>> {
        let (inner, program) = (self.get(py)?, Arc::clone(&program.schema));
        Ok(patiently(py, move || inner.admit_schema(&program))?.or_raise(py)?.err())
    }

    /// The newest log index that a transaction on this node sees.
    #[getter]
    pub(crate) fn index(&self, py: Python<'_>) -> PyResult<u64> {
        self.process.check(py)?;
        let index = self.inner.lock().as_ref().map(|database| database.visible_index().0);
        index.ok_or_else(|| closed(py))
    }

    /// The cluster's state as this node sees it; None without a cluster. With `promptly`, here and
    /// below, a worker waits only a moment for its owner, and then answers with what it knows.
    #[pyo3(signature = (promptly=false))]
    fn status<'py>(&self, py: Python<'py>, promptly: bool) -> PyResult<Option<Bound<'py, PyDict>>> {
        if promptly && self.ask(py, |database| database.is_attached())? {
            return self.inquiries.status(py, self.get(py)?);
        }
        let status = self.inquire(py, quorate::Database::cluster_status)?;
        status.map(|status| status::status(py, &status)).transpose()
    }

    /// The health of this node, or of this database alone.
    #[pyo3(signature = (promptly=false))]
    fn health<'py>(&self, py: Python<'py>, promptly: bool) -> PyResult<Bound<'py, PyDict>> {
        let without_owner = |worker: &quorate::Database| {
            worker.health_from(&self.inquiries.statistics_without_owner(worker))
        };
        let health = self.inquire_unless_late(py, promptly, quorate::Database::health)?;
        let health = health.map_or_else(|| self.ask(py, without_owner), Ok)?;
        let told = status::health(py, &health)?;
        if self.is_guest {
            let is_worker = self.ask(py, |database| database.is_attached())?;
            told.set_item("role", if is_worker { "worker" } else { "guest" })?;
        }
        Ok(told)
    }

    /// Which node a guest follows, and how old its data can be; none if this is no guest.
    fn guest_status<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        let status = self.ask(py, quorate::Database::guest_status)?;
        status.map(|status| guests::status(py, &status)).transpose()
    }

    /// Counts and sizes.
    #[pyo3(signature = (promptly=false))]
    fn statistics<'py>(&self, py: Python<'py>, promptly: bool) -> PyResult<Bound<'py, PyDict>> {
        let without_owner = |it: &quorate::Database| self.inquiries.statistics_without_owner(it);
        let answer = self.inquire_unless_late(py, promptly, quorate::Database::statistics)?;
        let answer = answer.inspect(|statistics| self.inquiries.remember(statistics));
        let statistics = answer.map_or_else(|| self.ask(py, without_owner), Ok)?;
        let told = PyDict::new(py);
        told.set_item("index", statistics.visible_index.0)?;
        told.set_item("used_bytes", statistics.used_bytes)?;
        told.set_item("allowed_bytes", statistics.allowed_bytes)?;
        told.set_item("memory_bytes", statistics.memory_bytes)?;
        told.set_item("resident_bytes", statistics.resident_bytes)?;
        told.set_item("commits", statistics.commits)?;
        told.set_item("conflicts", statistics.conflicts)?;
        told.set_item("failures", statistics.failures)?;
        told.set_item("expired", statistics.expired)?;
        told.set_item("expiry_lag", statistics.expiry_lag_ms as f64 / 1e3)?;
        let records = PyDict::new(py);
        for class in statistics.classes.iter().filter(|class| !class.is_placeholder) {
            records.set_item(&class.name, class.records)?;
        }
        told.set_item("records", records)?;
        Ok(told)
    }

    /// Writes a backup to a new file while the database stays in use, and returns its log index.
    /// With `since`, the log index of an earlier backup, the file holds only the later commits.
    #[pyo3(signature = (path, since=None, key=None))]
    fn backup(
        &self,
        py: Python<'_>,
        path: PathBuf,
        since: Option<u64>,
        key: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<u64> {
        backups::save(py, self, path, since, keys::parse("key", key)?)
    }

    /// Lets every node call these names while this node leads: `run(name, transaction, arguments)`
    /// takes and returns bytes. Call this once, before the listener runs.
    fn register(slf: &Bound<'_, Self>, names: Vec<String>, run: Py<PyAny>) -> PyResult<()> {
        let inner = slf.get().get(slf.py())?;
        if slf.get().procedures.set(run).is_err() {
            let message = "the database's procedures are already registered";
            return Err(error(slf.py(), "UsageError", message));
        }
        let probe = Arc::<Probe>::default();
        let register = |name| procedures::register((slf, &inner), name, Arc::clone(&probe));
        names.into_iter().try_for_each(register)
    }

    /// Lets the garbage collector see the procedures, which may refer to this database.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.procedures.get().map_or(Ok(()), |run| visit.call(run))
    }

    /// Runs a procedure on the leader, and waits until its writes are committed and visible on this
    /// node. The limits are in seconds: `limit` for the outcome, `run_limit` for the procedure.
    /// With `withdraws`, a call that the leader is kept from running ends early, and has no effect.
    #[pyo3(signature = (
        name, arguments, *, limit=None, run_limit=None, max_bytes=None, withdraws=false
    ))]
    #[allow(clippy::too_many_arguments, reason = "they are Python's named arguments")]
    fn call(
        &self,
        py: Python<'_>,
        name: String,
        arguments: Vec<u8>,
        limit: Option<f64>,
        run_limit: Option<f64>,
        max_bytes: Option<usize>,
        withdraws: bool,
    ) -> PyResult<Vec<u8>> {
        let mut options = call_options(py, limit, run_limit)?;
        options.max_bytes = max_bytes;
        // Taken for every call: `close` and `max_connections` count calls by their connections.
        let mut connection = self.take(py)?;
        if let Some(turn) = &self.turn {
            let may_wait = self.has_slow_commits || self.is_shared;
            let call = || connection.call(&name, &arguments, options);
            if let Some(called) = in_place::run(py, turn, may_wait, call).transpose() {
                self.give_back(connection);
                return Ok(called?.or_raise(py)?.bytes);
            }
        } else {
            let database = self.get(py)?;
            let mut held_up = HeldUp::new(&database, withdraws);
            let start = || database.call_async(&name, &arguments, options);
            match procedures::wait(py, start, |id| held_up.look(py, id)) {
                Ok(Err(CallError::Busy { .. })) => {} // the blocking call below waits for room
                called => {
                    self.give_back(connection);
                    return Ok(called?.map_err(|error| held_up.raise(py, error))?.bytes);
                }
            }
        }
        let turn = self.turn.clone();
        let call = move || {
            let _turn = turn.as_ref().map(|turn| turn.lock());
            let called = connection.call(&name, &arguments, options);
            (connection, called)
        };
        let (connection, called) = patiently(py, call)?;
        self.give_back(connection);
        Ok(called.or_raise(py)?.bytes)
    }

    /// True for a database without a cluster: a procedure runs in the thread that calls it.
    #[getter]
    pub(crate) fn runs_procedures_in_place(&self) -> bool {
        self.turn.is_some()
    }

    /// True while the leader's program keeps its procedures from running.
    fn is_leader_hindered(&self, py: Python<'_>) -> PyResult<bool> {
        self.inquire(py, |database| database.health().hindrance.is_some())
    }

    /// Subscribes to future changes. None only with `promptly`, if the owner of a worker is late.
    #[pyo3(signature = (filter, promptly=false))]
    fn subscribe(
        slf: &Bound<'_, Self>,
        filter: Filter,
        promptly: bool,
    ) -> PyResult<Option<Events>> {
        let py = slf.py();
        let interest = filter.interest(py)?;
        let subscribe = |database: &quorate::Database| database.subscribe(interest);
        let subscription = slf.get().inquire_unless_late(py, promptly, subscribe)?;
        let subscription = subscription.transpose().or_raise(py)?;
        subscription.map(|subscription| Events::new(slf, subscription, filter)).transpose()
    }

    /// False if no record can have changed since `index` was the visible log index. Changes of
    /// local classes do not move that.
    fn may_have_changed(&self, py: Python<'_>, index: u64) -> PyResult<bool> {
        self.ask(py, |database| {
            let has_local_class = database.dictionary().classes().iter().any(|class| class.local);
            has_local_class || database.visible_index() != Index(index)
        })
    }

    /// True if the table that SQL knows by this name numbers its rows with an autoid.
    fn has_autoid(&self, py: Python<'_>, table: &str) -> PyResult<bool> {
        self.ask(py, |database| {
            let schema = database.dictionary();
            let class = schema.live_classes().find(|it| it.name.eq_ignore_ascii_case(table));
            class.is_some_and(|it| it.autoid.is_some_and(|field| !schema.is_hidden(it, field)))
        })
    }

    fn __repr__(&self) -> String {
        let state = if self.is_open() { "" } else { " closed" };
        format!("<quorate.Database {:?}{state}>", self.name)
    }
}

impl Database {
    fn new(inner: quorate::Database, is_alone: bool, has_slow_commits: bool) -> Database {
        Database {
            name: inner.name().to_owned(),
            is_guest: inner.is_guest(),
            timeout: inner.guest_timeout().as_ref().map(Duration::as_secs_f64),
            inner: Mutex::new(Some(inner)),
            is_closed: AtomicBool::new(false),
            has_files: AtomicBool::new(false),
            connections: Arc::default(),
            tickets: AtomicUsize::new(0),
            is_writer_slow: AtomicBool::new(false),
            process: Process::this(),
            view: Exclusive::default(),
            turn: is_alone.then(Arc::default),
            procedures: OnceLock::new(),
            tree: zookeeper::Slot::default(),
            monitors: Mutex::default(),
            node: Mutex::default(),
            sessions: sql::Sessions::default(),
            has_slow_commits,
            is_shared: false,
            has_max_age: false,
            inquiries: Inquiries::default(),
        }
    }

    /// A guest or a worker.
    fn of_client(inner: quorate::Database, options: &Bound<'_, PyDict>) -> PyResult<Database> {
        let mut database = Database::new(inner, false, true);
        database.has_max_age = options.get_item("max_age")?.is_some_and(|age| !age.is_none());
        Ok(database)
    }

    fn make(
        py: Python<'_>,
        name: String,
        options: &Bound<'_, PyDict>,
        open: impl FnOnce(&str, Options) -> PyResult<Result<quorate::Database, OpenError>>
        + Send
        + 'static,
    ) -> PyResult<Database> {
        let of_tree = tree_options(options)?;
        let is_set = |name| options.get_item(name)?.map_or(Ok(false), |value| value.is_truthy());
        let is_shared = is_set("shared")? || is_set("share")?;
        let mut options = options::parse(options)?;
        let cluster = options.cluster.as_mut();
        let canceller = cluster.map(|cluster| cluster.canceller.get_or_insert_default().clone());
        let (is_alone, is_durable) = (options.cluster.is_none(), options.durability.is_some());
        let opened = until_cancelled(py, canceller.as_ref(), move || open(&name, options))??;
        let mut database = Database::new(opened.or_raise(py)?, is_alone, is_durable || !is_alone);
        database.is_shared = is_shared;
        if let Some(options) = of_tree {
            let attached = database.ask(py, |inner| Coordination::attach(inner, options))?;
            *database.tree.write() = Some(Attached::new(attached.or_raise(py)?));
        }
        Ok(database)
    }

    /// The view that rows need for this schema, which must be a `Dictionary` owned by the engine.
    pub(crate) fn view(&self, py: Python<'_>, schema: &quorate::Dictionary) -> PyResult<Arc<View>> {
        let newest = self.view.wait(py).clone();
        if let Some(view) = newest.filter(|view| view.is_of(schema)) {
            return Ok(view);
        }
        let view = Arc::new(View::new(py, schema)?);
        let old = self.view.wait(py).replace(Arc::clone(&view));
        drop(old); // outside the lock: it holds Python objects
        Ok(view)
    }

    pub(crate) fn get(&self, py: Python<'_>) -> PyResult<quorate::Database> {
        self.process.check(py)?;
        let database = self.inner.lock().clone();
        database.ok_or_else(|| closed(py))
    }

    /// As `get`, and makes `close` end the connections to SQLite files.
    pub(crate) fn for_files(&self, py: Python<'_>) -> PyResult<quorate::Database> {
        self.has_files.store(true, Ordering::Release);
        self.get(py)
    }

    /// Runs a quick query. If another thread closes the database meanwhile, dropping the last
    /// handle may block, so the handle is dropped with `let_go`.
    pub(crate) fn ask<R>(
        &self,
        py: Python<'_>,
        ask: impl FnOnce(&quorate::Database) -> R,
    ) -> PyResult<R> {
        let database = self.get(py)?;
        let answer = ask(&database);
        let_go(database, self.process);
        Ok(answer)
    }

    /// Runs a query that may wait for a lock, and in a worker for its owner.
    pub(crate) fn inquire<R: Send + 'static>(
        &self,
        py: Python<'_>,
        ask: impl FnOnce(&quorate::Database) -> R + Send + 'static,
    ) -> PyResult<R> {
        let database = self.get(py)?;
        let is_worker = database.is_attached();
        let ask = move || ask(&database);
        if is_worker { briefly(py, ask) } else { Ok(py.detach(ask)) }
    }

    /// As [`Database::inquire`]. With `promptly` it is `None` if the owner of a worker is late.
    fn inquire_unless_late<R: Send + 'static>(
        &self,
        py: Python<'_>,
        promptly: bool,
        ask: impl FnOnce(&quorate::Database) -> R + Send + 'static,
    ) -> PyResult<Option<R>> {
        if !promptly || !self.ask(py, |database| database.is_attached())? {
            return self.inquire(py, ask).map(Some);
        }
        let worker = self.get(py)?;
        self.inquiries.ask(py, move || ask(&worker))
    }

    /// What a read of this freshness has to wait for. It works while all connections are in use.
    pub(crate) fn confirm(
        &self,
        py: Python<'_>,
        freshness: Option<Freshness>,
    ) -> PyResult<Option<Confirmation>> {
        if let Ok(connection) = self.try_take(py)? {
            let confirmation = connection.confirm(freshness);
            self.give_back(connection);
            return Ok(confirmation);
        }
        self.ask(py, |it| it.connect_internal().map(|own| own.confirm(freshness)))?.or_raise(py)
    }

    /// The visible log index, once the data is as fresh as asked.
    #[inline]
    pub(crate) fn fresh_index(
        &self,
        py: Python<'_>,
        freshness: Option<Freshness>,
    ) -> PyResult<u64> {
        // Shared objects ask at each read, so this keeps the interpreter and clones nothing.
        self.process.check(py)?;
        let local = self.inner.lock().as_ref().and_then(|database| {
            let wanted = freshness.unwrap_or_else(|| database.default_freshness());
            (wanted == Freshness::Local && !self.has_max_age).then(|| database.visible_index().0)
        });
        if let Some(index) = local {
            return Ok(index);
        }
        freshness::wait(py, self.confirm(py, freshness)?)?;
        self.index(py)
    }

    /// Asks for data of this freshness. The future keeps no connection.
    pub(crate) fn fresh(
        &self,
        py: Python<'_>,
        freshness: Freshness,
    ) -> PyResult<Pin<Box<impl Future<Output = Result<Index, FreshError>> + Send + use<>>>> {
        let start = |database: &quorate::Database| {
            database.connect_internal().map(|it| Box::pin(it.fresh_async(freshness)))
        };
        self.ask(py, start)?.or_raise(py)
    }

    /// True if an event loop may submit this commit itself: that takes about a millisecond at most.
    pub(crate) fn is_commit_brief(&self, transaction: &quorate::Transaction<'_>) -> bool {
        if !transaction.is_commit_small() {
            return false;
        }
        // While a large commit is applied, only the first small one pays for finding that out.
        let was_slow = self.is_writer_slow.load(Ordering::Relaxed);
        let mut start = None;
        while transaction.is_writer_busy() {
            if was_slow || start.get_or_insert_with(Instant::now).elapsed() >= WRITER_WAIT {
                self.is_writer_slow.store(true, Ordering::Relaxed);
                return false;
            }
            thread::yield_now();
        }
        self.is_writer_slow.store(false, Ordering::Relaxed);
        true
    }

    /// An idle connection, or a new one. While all are in use, some callers wait: see [`may_wait`].
    #[inline]
    pub(crate) fn take(&self, py: Python<'_>) -> PyResult<ConnectionCell> {
        self.take_idle().map_or_else(|| self.take_other(py), Ok)
    }

    /// It neither waits nor runs Python.
    #[inline(always)]
    pub(crate) fn take_idle(&self) -> Option<ConnectionCell> {
        self.process.is_this().then(|| self.connections.take())?
    }

    #[cold]
    fn take_other(&self, py: Python<'_>) -> PyResult<ConnectionCell> {
        match self.try_take(py)? {
            Err(ConnectError::ConnectionLimit { .. }) if may_wait(py)? => self.await_connection(py),
            taken => taken.or_raise(py),
        }
    }

    /// As [`Database::take`], but it never waits.
    #[inline]
    pub(crate) fn try_take(
        &self,
        py: Python<'_>,
    ) -> PyResult<Result<ConnectionCell, ConnectError>> {
        self.process.check(py)?;
        let idle = self.connections.take();
        idle.map_or_else(|| self.ask(py, connect), |idle| Ok(Ok(idle)))
    }

    #[cold]
    fn await_connection(&self, py: Python<'_>) -> PyResult<ConnectionCell> {
        let (waiter, bell) = (self.connections.waiter(), Bell::new());
        loop {
            let claim = |context: &mut Context<'_>| self.claim(py, &waiter, context);
            if let Some(claimed) = bell.until(py, Some(waiter.deadline()), claim)? {
                return claimed;
            }
        }
    }

    /// The connection of a waiter whose turn has come, or `BusyError` after its deadline.
    pub(crate) fn claim(
        &self,
        py: Python<'_>,
        waiter: &Waiter,
        context: &Context<'_>,
    ) -> Poll<PyResult<ConnectionCell>> {
        if let Some(connection) = waiter.claim(context.waker()) {
            return Poll::Ready(Ok(connection));
        }
        // A connection that was dropped, and not given back, has made room for a new one.
        match self.ask(py, connect)? {
            Err(ConnectError::ConnectionLimit { .. }) if Instant::now() < waiter.deadline() => {
                Poll::Pending
            }
            connected => Poll::Ready(connected.or_raise(py)),
        }
    }

    #[inline]
    pub(crate) fn give_back(&self, connection: ConnectionCell) {
        if !self.process.is_this() || self.is_closed.load(Ordering::Acquire) {
            return self.give_up(connection);
        }
        self.connections.put(connection);
    }

    #[cold]
    fn give_up(&self, connection: ConnectionCell) {
        let_go(connection, self.process);
    }

    pub(crate) fn lookup(&self, py: Python<'_>, class: &str, index: &str) -> PyResult<Lookup> {
        self.ask(py, |database| database.lookup(class, index))?.or_raise(py)
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if self.process.is_this() {
            let_go(status::take_monitors(&self.monitors), self.process);
            let_go(self.connections.take_all(), self.process);
        }
        let_go(std::mem::take(&mut self.sessions), self.process);
        let_go(self.tree.write().take(), self.process);
        let_go(self.node.get_mut().take(), self.process);
        let_go(std::mem::take(&mut self.connections), self.process);
        let_go(self.inner.get_mut().take(), self.process);
    }
}

fn connect(database: &quorate::Database) -> Result<ConnectionCell, ConnectError> {
    database.connect().map(ConnectionCell::new)
}

pub(crate) fn closed(py: Python<'_>) -> PyErr {
    error(py, "ClosedError", "the database is closed; open it again")
}

#[inline]
pub(crate) fn kind_of_transaction(write: bool, serializable: bool) -> (Access, Isolation) {
    let access = if write { Access::ReadWrite } else { Access::ReadOnly };
    let isolation = if serializable { Isolation::Serializable } else { Isolation::Snapshot };
    (access, isolation)
}

/// The options of a call, from limits in seconds. Refuses a call from a procedure.
pub(crate) fn call_options(
    py: Python<'_>,
    limit: Option<f64>,
    run_limit: Option<f64>,
) -> PyResult<CallOptions> {
    if procedures::is_one_running() {
        let message = "a procedure cannot use call(), which would deadlock. Call the other \
                       procedure's function directly: `f(tx, ...)`";
        return Err(error(py, "UsageError", message));
    }
    let mut options = CallOptions::default();
    options.limit = limit.map(|limit| limit_of(py, limit)).transpose()?;
    options.run_limit = run_limit.map(|limit| limit_of(py, limit)).transpose()?;
    Ok(options)
}

fn parse_id(text: &str) -> Option<TransactionId> {
    let (origin, sequence) = text.split_once(':')?;
    let origin = u128::from_str_radix(origin, 16).ok()?;
    Some(TransactionId { origin, sequence: sequence.parse().ok()? })
}
