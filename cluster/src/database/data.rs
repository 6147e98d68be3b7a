//! The methods of a [`Database`] that its engine carries out without the cluster.
//!
//! Each is one inlined call, and adds no behaviour. They exist so that users find them, with their
//! documentation, on the type that they hold.

use std::time::Duration;

use quorate_engine::{
    Accessor, CloseError, Damage, DatabaseParams, DeliveryError, Error, Event, Index, Interest,
    Isolation, Lagged, Lookup, Observer, Outcome, Statistics, Subscription, Transaction,
    TransactionId, Viewer,
};
use quorate_schema::typed::FieldView;
use quorate_schema::{Dictionary, View};

use super::Database;

impl Database {
    /// Runs `body` in a read-write transaction on a connection of its own, commits it, and runs it
    /// again after a conflict: see [`Connection::transact`](crate::Connection::transact).
    ///
    /// That connection does not count against `max_connections`, so any number of threads may call
    /// this concurrently.
    #[inline]
    pub fn transact<R>(
        &self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        self.engine.transact(isolation, body)
    }

    /// [`Database::transact`] for asynchronous tasks, with any runtime. The future is `Send`, and
    /// never blocks its executor.
    ///
    /// `body` runs on a thread of the database. There are up to `max_connections` of them, and 256
    /// at most; further transactions wait in the order of their first polls. A panic of `body`
    /// rolls back, and continues in the task.
    ///
    /// Dropping the future withdraws a transaction that still waits. One that has begun continues,
    /// and may commit.
    ///
    /// # Errors
    ///
    /// As [`Database::transact`], and [`Error::NotStarted`].
    pub async fn transact_async<R: Send + 'static>(
        &self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        self.engine.transact_async(isolation, body).await
    }

    /// Delivers every later change that `interest` selects, in commit order, through a new queue.
    ///
    /// When a commit returns on this node, its events are in the queue, and a transaction that
    /// begins after an event was taken sees the change. Changes of other nodes arrive as they are
    /// applied here. The subscription ends when it is dropped, and when the database is closed or
    /// dropped: it does not keep the database open.
    ///
    /// This example keeps a copy of some records up to date. The same code fills the copy at the
    /// start and after every gap:
    ///
    /// ```
    /// use std::collections::BTreeMap;
    /// use quorate::{Class, Database, Dictionary, Interest, Isolation, Options};
    ///
    /// #[derive(Class)]
    /// #[class(index(unique, hash(icao)))]
    /// struct Airport {
    ///     icao: String,
    ///     elevation: i32,
    /// }
    ///
    /// let dictionary = Dictionary::builder("air").class::<Airport>().build()?;
    /// let db = Database::open("air", dictionary, Options::default())?;
    /// let insert = |icao: &str, elevation| {
    ///     let icao = icao.to_owned();
    ///     db.transact(Isolation::Snapshot, |tx| {
    ///         tx.insert(&Airport { icao: icao.clone(), elevation })
    ///     })
    /// };
    /// insert("LOWW", 600)?;
    ///
    /// let mut airports = db.subscribe(Interest::of::<Airport>().snapshot_first())?;
    /// insert("LOWI", 1906)?;
    ///
    /// let mut elevations = BTreeMap::new();
    /// while let Some(event) = airports.try_next() {
    ///     match event {
    ///         Ok(event) => match event.after() {
    ///             Some(airport) => {
    ///                 elevations.insert(event.handle(), airport.to::<Airport>()?.elevation);
    ///             }
    ///             None => drop(elevations.remove(&event.handle())),
    ///         },
    ///         Err(lagged) => {
    ///             let tx = lagged.resynchronise();
    ///             elevations.clear();
    ///             for (handle, airport) in tx.scan("Airport")? {
    ///                 elevations.insert(handle, airport.to::<Airport>()?.elevation);
    ///             }
    ///         }
    ///     }
    /// }
    /// assert_eq!(elevations.into_values().collect::<Vec<_>>(), [600, 1906]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::UnknownClass`] and [`Error::UnknownField`]; [`Error::Connect`] if it is closed.
    #[inline]
    pub fn subscribe(&self, interest: Interest) -> Result<Subscription, Error> {
        self.engine.subscribe(interest)
    }

    /// Calls `callback` with every later change that `interest` selects, in commit order, until the
    /// returned observer is dropped, or the database is closed or dropped.
    ///
    /// All callbacks of a database run one after another on one thread, which exists while there
    /// are observers. Commits do not wait for them, but a slow callback delays the other callbacks,
    /// and an observer that falls too far behind gets [`Lagged`]. A callback may use the database
    /// in any way, also begin transactions and drop its own observer. A callback that owns a clone
    /// of the database keeps it open.
    ///
    /// ```
    /// use std::time::Duration;
    /// use quorate::{Database, Dictionary, Interest, Isolation, Options, Value};
    ///
    /// let ddl = "declare database air; class Airport { string icao; signed<4> elevation; };";
    /// let db = Database::open("air", Dictionary::parse(ddl)?, Options::default())?;
    /// let (sender, received) = std::sync::mpsc::channel();
    /// let observer = db.observe(Interest::class("Airport").inserts(), move |event| {
    ///     let Ok(event) = event else { return }; // a gap: nothing to catch up on here
    ///     let _ = sender.send(event.record().value("icao"));
    /// })?;
    /// let icao = Value::Text("LOWW".into());
    /// db.transact(Isolation::Snapshot, |tx| {
    ///     tx.insert_values("Airport", &[("icao", icao.clone())])
    /// })?;
    /// db.wait_delivered(db.visible_index(), Duration::from_secs(60))?;
    /// assert_eq!(received.try_recv()??, icao);
    /// observer.check()?; // it did not panic
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Database::subscribe`], and [`Error::NoThread`].
    #[inline]
    pub fn observe(
        &self,
        interest: Interest,
        callback: impl FnMut(Result<Event, Lagged>) + Send + 'static,
    ) -> Result<Observer, Error> {
        self.engine.observe(interest, callback)
    }

    /// Blocks until all observers have received every event up to `index` and their callbacks have
    /// returned. For local classes it waits for everything committed before the call. Returns
    /// immediately if there are no observers. It does not wait for subscriptions, which take events
    /// at their own pace.
    ///
    /// # Errors
    ///
    /// [`DeliveryError`] if `timeout` passes first, or if a callback calls this.
    #[inline]
    pub fn wait_delivered(&self, index: Index, timeout: Duration) -> Result<(), DeliveryError> {
        self.engine.wait_delivered(index, timeout)
    }

    /// Finds an index by class and index name, for [`Transaction::look_up`]. The lookup works for
    /// this database, also after a schema change that keeps the index, and for every other database
    /// with the same dictionary.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownClass`], [`Error::UnknownIndex`].
    #[inline]
    pub fn lookup(&self, class: &str, index: &str) -> Result<Lookup, Error> {
        self.engine.lookup(class, index)
    }

    /// Looks up a field by class and field name, for reading it from many records.
    ///
    /// The accessor works for every record of a class of that name that has the field, also after a
    /// schema change or in another database. In those cases it looks the field up for each record,
    /// so make a new accessor after a schema change to get its speed back.
    ///
    /// ```
    /// use quorate::{Accessor, Database, Dictionary, Isolation, Options};
    ///
    /// let ddl = "declare database air; class Airport { string icao; list; };";
    /// let db = Database::open("air", Dictionary::parse(ddl)?, Options::default())?;
    /// let icao: Accessor<&str> = db.accessor("Airport", "icao")?; // once
    /// db.transact(Isolation::Snapshot, |tx| {
    ///     tx.insert_values("Airport", &[("icao", "LOWW".into())])?;
    ///     for (_, record) in tx.scan("Airport")? {
    ///         assert_eq!(icao.read(&record)?, "LOWW");
    ///     }
    ///     Ok(())
    /// })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::UnknownClass`], [`Error::UnknownField`]; [`Error::Value`] if the field is of a type
    /// that cannot be read as `T`.
    #[inline]
    pub fn accessor<T: FieldView<K>, K>(
        &self,
        class: &str,
        field: &str,
    ) -> Result<Accessor<T, K>, Error> {
        self.engine.accessor(class, field)
    }

    /// Looks up the fields of a [`View`] in its class. The viewer works wherever an
    /// [accessor](Database::accessor) does.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownClass`]; [`Error::Value`] if the class lacks a field of the view, or has it
    /// with a type that the view cannot read.
    #[inline]
    pub fn viewer<V: View>(&self) -> Result<Viewer<V>, Error> {
        self.engine.viewer()
    }

    /// The name it was opened with.
    #[inline]
    pub fn name(&self) -> &str {
        self.engine.name()
    }

    /// The dictionary of transactions that begin now. A schema change, which in a cluster a newer
    /// application may also cause, replaces it while the database is open; a transaction keeps its
    /// own.
    #[inline]
    pub fn dictionary(&self) -> &Dictionary {
        self.engine.dictionary()
    }

    /// The parameters it was opened with.
    #[inline]
    pub fn params(&self) -> &DatabaseParams {
        self.engine.params()
    }

    /// The replicated classes that a guest chose. `None` if the database holds all classes of its
    /// dictionary.
    #[inline]
    pub fn chosen_classes(&self) -> Option<&[String]> {
        self.engine.chosen_classes()
    }

    /// The log index that a transaction sees if it begins now.
    #[inline]
    pub fn visible_index(&self) -> Index {
        self.engine.visible_index()
    }

    /// A 128-bit hash of all replicated records, free places and counters at the visible log index.
    /// Databases at the same log index of the same log have equal hashes. It is 0 in a worker that
    /// [cannot map the data](quorate_engine::BeginError::Memory).
    #[inline]
    pub fn state_hash(&self) -> u128 {
        self.engine.state_hash()
    }

    /// The outcome of a transaction according to the visible state. Contacts no other node, but may
    /// wait for a commit that is being applied: use it for transactions in doubt, not for every
    /// commit. [`Database::outcome`] asks the cluster, and its answer is final.
    ///
    /// Like a read, it may show a commit that is not acknowledged yet, and which a
    /// [current](crate::Freshness::Current) read on another node still misses.
    #[inline]
    pub fn known_outcome(&self, id: TransactionId) -> Outcome {
        self.engine.known_outcome(id)
    }

    /// Counts and sizes, at one moment. Also frees old versions that have no readers, and commits
    /// wait for that: call it now and then, not at each commit.
    #[inline]
    pub fn statistics(&self) -> Statistics {
        self.engine.statistics()
    }

    /// Verifies the visible state: the entries of every index are exactly the keys of the live
    /// records, unique keys are unique, all sums are right. Takes time linear in the data and
    /// blocks neither readers nor writers.
    #[inline]
    pub fn check(&self) -> Result<(), Damage> {
        self.engine.check()
    }

    /// Closes the database: it accepts no new connections, and subscribers get no further changes.
    /// Refused while connections of this process are open. Workers lose their owner.
    #[inline]
    pub fn close(&self) -> Result<(), CloseError> {
        self.engine.close()?;
        self.sharing.iter().for_each(|sharing| sharing.end());
        self.sweeper.iter().for_each(|sweeper| sweeper.end());
        Ok(())
    }
}
