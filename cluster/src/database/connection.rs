//! A connection: one thread's handle for transactions, and for running and stopping the node.

use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use quorate_durable::LogWriter;
use quorate_engine::{Access, BeginError, Committed, Error, Index, Isolation, Transaction};

use super::node::Node;
use super::route::Route;
use super::sharing::Sharing;
use crate::calls::CallHandle;
use crate::error::ClusterError;
use crate::fresh::{FreshError, Freshness};
use crate::procedure::{CallError, CallOptions, CallResult};
use crate::recency::{Confirmation, failed};
use crate::slot::FreshSlot;
use crate::sweeper::Sweeper;

/// A connection to a [`Database`](crate::Database), from [`connect`](crate::Database::connect). It
/// counts against `max_connections` until it is dropped.
///
/// It may move between threads, and serves one transaction at a time.
#[derive(Debug)]
pub struct Connection {
    engine: quorate_engine::Connection,
    _sharing: Option<Arc<Sharing>>,
    _sweeper: Option<Arc<Sweeper>>,
    node: Option<Arc<Node>>,
    /// Keeps the disk writer alive as long as this connection can commit.
    _log_writer: Option<Arc<LogWriter>>,
    route: Route,
}

impl Connection {
    pub(super) fn new(engine: quorate_engine::Connection, database: &super::Database) -> Self {
        let super::Database { sharing, sweeper, node, log_writer, route, .. } = database;
        Self {
            engine,
            _sharing: sharing.clone(),
            _sweeper: sweeper.clone(),
            node: node.clone(),
            _log_writer: log_writer.clone(),
            route: route.clone(),
        }
    }

    /// Runs `body` in a read-write transaction and commits it.
    ///
    /// If the commit fails with `Conflict` or `SnapshotTooOld`, `body` runs again on a new
    /// snapshot, after a pause that grows from nothing to a few milliseconds. After
    /// `transact_attempts` runs the result is [`Error::Exhausted`]. So `body` may run many times
    /// and must have no other effects. An error from `body` rolls back and is returned, as is any
    /// other error of the commit.
    ///
    /// In a cluster or on disk, callers that keep conflicting at one record take turns, so a change
    /// costs about two runs. A transaction that has lost six times gets its data reserved for a
    /// while, so that a long transaction gets its turn among short ones.
    ///
    /// ```
    /// use quorate::{Database, Dictionary, Isolation, Options};
    ///
    /// let ddl = "declare database demo; class Note { string text; };";
    /// let db = Database::open("demo", Dictionary::parse(ddl)?, Options::default())?;
    /// let mut con = db.connect()?;
    /// let notes = con.transact(Isolation::Serializable, |tx| {
    ///     tx.insert_values("Note", &[("text", "hello".into())])?;
    ///     Ok(tx.scan("Note")?.count())
    /// })?;
    /// assert_eq!(notes, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[inline]
    pub fn transact<R>(
        &mut self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        self.engine.transact(isolation, body)
    }

    /// As [`Connection::transact`], and also returns the commit, with its log index and the
    /// permanent handles of inserted records.
    #[inline]
    pub fn transact_committed<R>(
        &mut self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error>,
    ) -> Result<(R, Committed), Error> {
        self.engine.transact_committed(isolation, body)
    }

    /// Begins a transaction on the newest visible state. Never blocks, except briefly before
    /// [`BeginError::OldSnapshots`], and for the database's default
    /// [freshness](crate::Options::freshness) or `max_age`. Dropping the transaction rolls it back.
    ///
    /// ```
    /// use quorate::{Access, Database, Dictionary, Isolation, Options};
    ///
    /// let ddl = "declare database demo; class Note { string text; };";
    /// let db = Database::open("demo", Dictionary::parse(ddl)?, Options::default())?;
    /// let mut con = db.connect()?;
    /// let tx = con.begin(Access::ReadWrite, Isolation::Snapshot)?;
    /// tx.insert_values("Note", &[("text", "hello".into())])?;
    /// let committed = tx.commit()?;
    /// assert_eq!(db.visible_index(), committed.index);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[inline]
    pub fn begin(
        &mut self,
        access: Access,
        isolation: Isolation,
    ) -> Result<Transaction<'_>, BeginError> {
        self.engine.begin(access, isolation)
    }

    /// Runs this node's part of the cluster in the calling thread. Blocks until the node stops:
    /// until [`Connection::stop`] or [`Connection::detach`] of another connection is done, or the
    /// node cannot continue. Transactions run in other threads meanwhile.
    ///
    /// A committing thread may briefly do the event loop's work. If threads have priorities,
    /// committing threads should not have a lower one than the event loop: the node would miss
    /// heartbeats while they wait for the processor.
    ///
    /// # Errors
    ///
    /// [`ClusterError::Alone`] without a cluster, [`ClusterError::AlreadyListening`] if another
    /// thread listens, [`ClusterError::Ended`] after the node has stopped; otherwise the reason why
    /// the node cannot continue. Its data can be read in any case.
    pub fn listen(&self) -> Result<(), ClusterError> {
        self.node()?.listen()
    }

    /// Stops the cluster in order: from now on this node refuses new transactions (`Stopped`) but
    /// helps the others until every live node has called `stop` too. Blocks until then. A node that
    /// is silent for `departed_after_ms` is not waited for. A worker stops its owner's node.
    ///
    /// # Errors
    ///
    /// [`ClusterError::NoQuorum`] if no quorum could agree within `stop_limit_ms`: the database can
    /// still be read and dropped. [`ClusterError::NotListening`] if no event loop runs or starts
    /// within the commit time limit.
    pub fn stop(&self) -> Result<(), ClusterError> {
        match self.route.owner() {
            Some(owner) => owner.stop(),
            None => self.node()?.shared.end_and_wait(true),
        }
    }

    /// Takes only this node out of the cluster: its rank is removed from the configuration, and the
    /// other nodes continue. Blocks until that is done.
    ///
    /// # Errors
    ///
    /// As [`Connection::stop`]. [`ClusterError::LastVoter`] or [`ClusterError::WouldLoseQuorum`] if
    /// the others could not continue: the node stays a member. Dropping the database is never
    /// refused.
    pub fn detach(&self) -> Result<(), ClusterError> {
        self.node()?.shared.end_and_wait(false)
    }

    /// Runs the procedure `name` ([`Database::register`](crate::Database::register)) on the leader
    /// and waits for the outcome. On success its writes are committed and visible here. A call
    /// takes effect at most once: no failure of nodes or connections puts it into the log twice.
    /// `options` and the cluster's parameters limit how long this blocks.
    ///
    /// All calls that wait in one queue run one after another and commit as one transaction, so
    /// they never conflict with each other. If they conflict with another transaction, the leader
    /// runs them again before it answers. A call that fails does not affect the others.
    ///
    /// A standalone database runs the procedure in the calling thread.
    ///
    /// ```
    /// use quorate::{CallOptions, Database, Dictionary, Error, Options, Value};
    ///
    /// let ddl = "declare database demo; class Line { string text; unsigned<8> at_ms; list; };";
    /// let db = Database::open("demo", Dictionary::parse(ddl)?, Options::default())?;
    /// db.register("note", |tx, args, context| {
    ///     let text = String::from_utf8(args.to_vec()).map_err(Error::application)?;
    ///     let at = Value::Unsigned(context.time_ms());
    ///     tx.insert_values("Line", &[("text", Value::Text(text)), ("at_ms", at)])?;
    ///     Ok(b"noted".to_vec())
    /// });
    /// let mut con = db.connect()?;
    /// assert_eq!(con.call("note", b"hello", CallOptions::default())?.bytes, b"noted");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`CallError`]. After any error but `InDoubt` and `ResultLost`, the call has written nothing.
    /// Pass the id in `InDoubt` to [`Database::outcome`](crate::Database::outcome).
    pub fn call(
        &mut self,
        name: &str,
        args: &[u8],
        options: CallOptions,
    ) -> Result<CallResult, CallError> {
        self.route.call(&mut self.engine, name, args, options)
    }

    /// See [`Database::call_async`](crate::Database::call_async).
    pub fn call_async(&self, name: &str, args: &[u8], options: CallOptions) -> CallHandle {
        self.route.call_async(name, args, options)
    }

    /// Waits until transactions that begin on this node are as fresh as `freshness` asks, and
    /// returns a log index that they will see. Blocks for `limit` at most; without a limit, as long
    /// as a commit may take.
    ///
    /// * [`Freshness::Local`] returns immediately.
    /// * [`Freshness::AtLeast`] waits until this node has applied that log index. Pass the log
    ///   index of a commit to another node to read the commit's writes there.
    /// * [`Freshness::Linearizable`] waits until this node has applied everything that any node had
    ///   acknowledged before this call: later reads are linearizable with all commits. It costs no
    ///   log entry, and one round of messages, which all concurrent readers of all nodes share. It
    ///   trusts no clock: a leader that was cut off, paused or replaced cannot answer, because each
    ///   answer needs a quorum that still follows it.
    /// * [`Freshness::Current`] covers the same commits, and returns immediately while this node
    ///   holds a read lease. The first call asks for one, and it ends three seconds after the last.
    ///
    /// # Errors
    ///
    /// [`FreshError`]. None of them changes anything.
    pub fn fresh(
        &self,
        freshness: Freshness,
        limit: Option<Duration>,
    ) -> Result<Index, FreshError> {
        match self.start_fresh(freshness, limit) {
            None => Ok(self.engine.database().visible_index()),
            Some(slot) => slot.wait(),
        }
    }

    /// As [`Connection::fresh`] without a limit of its own. The request is made at once, and the
    /// future needs no connection. Blocks only while a node's listener has not started.
    #[doc(hidden)]
    pub fn fresh_async(
        &self,
        freshness: Freshness,
    ) -> impl Future<Output = Result<Index, FreshError>> + Send + use<> {
        let started = self.start_fresh(freshness, None);
        let visible = self.engine.database().visible_index();
        poll_fn(move |context| match &started {
            None => Poll::Ready(Ok(visible)),
            Some(slot) => slot.poll(context),
        })
    }

    /// `None` if the data is fresh enough.
    fn start_fresh(&self, freshness: Freshness, limit: Option<Duration>) -> Option<Arc<FreshSlot>> {
        match self.route.recency() {
            Some(recency) => recency.start(&self.engine, freshness, limit),
            None => self.standalone_error(freshness).map(failed),
        }
    }

    /// A standalone database returns a log index only once it is visible.
    #[inline]
    fn standalone_error(&self, freshness: Freshness) -> Option<FreshError> {
        let Freshness::AtLeast(wanted) = freshness else { return None };
        let visible = self.engine.database().visible_index();
        (wanted > visible).then_some(FreshError::NotGivenOut { wanted, visible })
    }

    /// Begins a transaction with this freshness, in place of the database's default. See
    /// [`Connection::fresh`].
    ///
    /// ```
    /// use quorate::{Access, Database, Dictionary, Freshness, Isolation, Options};
    ///
    /// let ddl = "declare database demo; class Login { string name; };";
    /// let db = Database::open("demo", Dictionary::parse(ddl)?, Options::default())?;
    /// let mut con = db.connect()?;
    /// let tx = con.begin_fresh(Access::ReadOnly, Isolation::Snapshot, Freshness::Current)?;
    /// assert_eq!(tx.scan("Login")?.count(), 0);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`FreshError`]; nothing was begun.
    #[inline]
    pub fn begin_fresh(
        &mut self,
        access: Access,
        isolation: Isolation,
        freshness: Freshness,
    ) -> Result<Transaction<'_>, FreshError> {
        if let Some(confirmation) = self.confirm(Some(freshness)) {
            confirmation.wait()?;
        }
        Ok(self.engine.begin_confirmed_into(access, isolation, |transaction| transaction)?)
    }

    /// What a transaction has to wait for, by its freshness or else the database's default, and by
    /// `max_age`. `None` if it may begin at once. Either way it then begins with
    /// `begin_confirmed_into`. Blocks only while a node's listener has not started.
    #[doc(hidden)]
    #[inline]
    pub fn confirm(&self, freshness: Option<Freshness>) -> Option<Confirmation> {
        let Some(recency) = self.route.recency() else {
            return self.standalone_error(freshness?).map(Confirmation::failed);
        };
        recency.confirm(&self.engine, freshness.unwrap_or_else(|| recency.default_freshness()))
    }

    /// For a reader that prefers old data to an error while there is no quorum. With
    /// `wants_current` it waits for [`Freshness::Current`]. Returns why the data may be old, if it
    /// was not confirmed.
    ///
    /// # Errors
    ///
    /// [`BeginError::TooOld`] by `max_age`, or by the database's. [`BeginError::NotFresh`] if the
    /// node has a quorum, and current data did not arrive in time.
    #[doc(hidden)]
    pub fn fresh_if_possible(
        &self,
        wants_current: bool,
        max_age: Option<Duration>,
    ) -> Result<Option<FreshError>, BeginError> {
        let Some(recency) = self.route.recency() else { return Ok(None) };
        recency.confirm_if_possible(&self.engine, wants_current, max_age)
    }

    fn node(&self) -> Result<&Arc<Node>, ClusterError> {
        self.node.as_ref().ok_or(ClusterError::Alone)
    }
}

// See the `Deref` of `Database`.
#[doc(hidden)]
impl Deref for Connection {
    type Target = quorate_engine::Connection;

    fn deref(&self) -> &Self::Target {
        &self.engine
    }
}

#[doc(hidden)]
impl DerefMut for Connection {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.engine
    }
}
