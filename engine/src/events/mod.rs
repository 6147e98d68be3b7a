//! Events: the changes that committed transactions made to records, delivered to subscribers.
//!
//! ```text
//!   Writer -- apply --> Feed: copies the wanted changes        under the writer's lock
//!      |                  | staged, one list for each subscriber
//!      +-- publish -----> Queue, bounded --+--> Subscription: next(), by any thread
//!                                          +--> Delivery: the thread that calls observers,
//!                                               and wakes tasks that poll a subscription
//! ```
//!
//! The writer never waits for a subscriber. A queue that overflows is emptied, and the subscriber
//! gets [`Lagged`] in place of the events: it reads the state again and continues from there.
//! Without subscribers the writer tests one field and copies nothing.
//!
//! Invariants:
//! - a queue holds events of published transactions only, in the order in which they were applied;
//! - a subscriber gets every event it wants exactly once, or a [`Lagged`] that covers the event;
//! - locks are taken in the order writer, delivery, queue; no callback runs under any of them.
//!
//! This module neither interprets events nor forwards them.

mod delivery;
mod event;
mod feed;
mod interest;
mod queue;
mod subscription;

use std::sync::Arc;
use std::time::Duration;

pub(crate) use delivery::Delivery;
pub use delivery::{DeliveryError, Observer, ObserverPanicked};
pub use event::{Event, EventKind};
pub(crate) use feed::{At, Feed};
pub use interest::Interest;
pub use subscription::{Lagged, Subscription};

use crate::{ConnectError, Database, Error, Index};
use queue::Queue;
use subscription::Source;

impl Database {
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
    /// use quorate_engine::{Database, DatabaseParams, Interest, Isolation};
    /// use quorate_schema::{Class, Dictionary};
    ///
    /// #[derive(Class)]
    /// #[class(crate = "quorate_schema", index(unique, hash(icao)))]
    /// struct Airport {
    ///     icao: String,
    ///     elevation: i32,
    /// }
    ///
    /// let dictionary = Dictionary::builder("air").class::<Airport>().build()?;
    /// let db = Database::open("air", dictionary, DatabaseParams::default())?;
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
    pub fn subscribe(&self, interest: Interest) -> Result<Subscription, Error> {
        Ok(Subscription::new(self.source(&interest, false)?))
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
    /// # use quorate_engine::{Database, DatabaseParams, Interest, Isolation};
    /// # use quorate_schema::{Dictionary, Value};
    /// # use std::time::Duration;
    /// # let ddl = "declare database air; class Airport { string icao; signed<4> elevation; };";
    /// # let db = Database::open("air", Dictionary::parse(ddl)?, DatabaseParams::default())?;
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
    pub fn observe(
        &self,
        interest: Interest,
        callback: impl FnMut(Result<Event, Lagged>) + Send + 'static,
    ) -> Result<Observer, Error> {
        let source = self.source(&interest, true)?;
        self.shared.delivery.add(source, Box::new(callback))
    }

    /// Blocks until all observers have received every event up to `index` and their callbacks have
    /// returned. For local classes it waits for everything committed before the call. Returns at
    /// once if there are no observers. It does not wait for subscriptions, which take events at
    /// their own pace.
    ///
    /// # Errors
    ///
    /// [`DeliveryError`] if `timeout` passes first, or if a callback calls this.
    pub fn wait_delivered(&self, index: Index, timeout: Duration) -> Result<(), DeliveryError> {
        self.shared.delivery.wait(index, timeout)
    }

    /// A queue that gets all wanted events from now on.
    fn source(&self, interest: &Interest, is_observed: bool) -> Result<Source, Error> {
        let mut named = interest.names().filter_map(|name| self.dictionary().class_by_name(name));
        named.try_for_each(|class| self.shared.chosen.expect(class))?;
        let queue = Arc::new(Queue::new(interest.limits(), is_observed));
        let mut writer = self.shared.writer.lock();
        let wanted = writer.feed.look_up(interest)?;
        if self.shared.is_closed() {
            return Err(ConnectError::Closed.into());
        }
        writer.feed.add(interest.clone(), wanted, Arc::clone(&queue));
        // Changes that are already applied were not staged for this queue, so they must be in the
        // first snapshot that the subscriber can read.
        self.shared.publish(&mut writer);
        if interest.is_snapshot_first() {
            queue.lose(Index(0), self.visible_index());
        }
        Ok(Source { queue, database: Arc::downgrade(&self.shared) })
    }
}
