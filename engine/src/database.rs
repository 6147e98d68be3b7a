//! The database: the state that all connections share, opening and closing.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_forks::locks::Mutex;
use quorate_planted::plant;
use quorate_schema::Dictionary;
use quorate_store::{Reading, Region, Versions};

use crate::blocks::Blocks;
use crate::connection::User;
use crate::dictionaries::{Dictionaries, Known};
use crate::digest::KeyPoints;
use crate::events::Delivery;
use crate::expiry::Expiry;
use crate::guest::Chosen;
use crate::lease::{BeginGate, Lease};
use crate::open_writers::{OpenWriter, OpenWriters};
use crate::pending::Pending;
use crate::room::Room;
use crate::statistics::Counters;
use crate::store::{self, HeldSnapshot, REPLICATED, Root, Unhashed};
use crate::tasks;
use crate::transact;
use crate::workers::Attached;
use crate::write_set::changed_records;
use crate::writer::Writer;
use crate::{
    Applier, BeginError, CloseError, CommitPath, ConnectError, Connection, Damage, DatabaseParams,
    Error, Index, Isolation, OpenError, Outcome, Statistics, Transaction, TransactionId, alone,
};

/// An open database. Cheap to clone; all clones are the same database, which lives as long as one
/// of them, or a connection, does. Programs use it through `quorate::Database`.
// Other types link to the methods by a relative address, which in `quorate` leads to that type.
#[derive(Clone)]
pub struct Database {
    pub(crate) shared: Arc<Shared>,
}

/// The state that all connections of one database share.
pub(crate) struct Shared {
    pub(crate) name: String,
    pub(crate) dictionaries: Arc<Dictionaries>,
    pub(crate) chosen: Chosen,
    pub(crate) params: DatabaseParams,
    /// The addresses for a copy of the replicated classes. It and the next two repeat the writer's
    /// [`Room`], for threads that must not wait for its lock.
    reserved_bytes: AtomicU64,
    growth_bytes: u64,
    /// See [`Room::largest_bytes`].
    pub(crate) largest_segment_bytes: AtomicU64,
    /// How large the segment may become, unless the program lets it grow.
    pub(crate) segment_bytes: u64,
    /// The published versions, from which snapshots are taken.
    versions: Arc<Versions<Root>>,
    /// Set in a worker. It reads its owner's versions, and its own writer only feeds subscribers.
    pub(crate) attached: Option<Attached>,
    /// The depth of forks at which it was opened, if it has shared memory: a child lacks that.
    pub(crate) fork_depth: Option<u32>,
    /// The log index of the newest published version.
    pub(crate) visible: AtomicU64,
    /// The thread of `upkeep` shares only this, so it keeps no database open.
    pub(crate) writer: Arc<Mutex<Writer>>,
    /// Changed under the writer's lock.
    is_crowded: Crowded,
    pub(crate) lease: Lease,
    /// Set if the program's transactions need more than the data that is here.
    pub(crate) gate: OnceLock<Arc<dyn BeginGate>>,
    /// The terms that are missing from the digest in the newest version's root. Locked after the
    /// writer, and held while a version that changes the list is published.
    unhashed: Mutex<Unhashed>,
    /// The memory of the images that are being built.
    pub(crate) loading_bytes: Arc<AtomicU64>,
    pub(crate) commit_path: Option<Arc<dyn CommitPath>>,
    pub(crate) key_points: KeyPoints,
    /// None in a cluster, where transactions of other nodes need the history too.
    pub(crate) open_writers: Option<OpenWriters>,
    pub(crate) pending: Pending,
    pub(crate) autoids: Arc<Blocks>,
    /// Calls observers.
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) counters: Counters,
    pub(crate) expiry: Expiry,
    /// The log index of the newest image installed: older snapshots belong to another history.
    pub(crate) installed: AtomicU64,
    /// Counts transactions that insert, from 1.
    pub(crate) serials: AtomicU64,
    /// Counts runs of `transact` that lost, from 1.
    pub(crate) series: AtomicU64,
    /// How many connections are open, as the sum of their [`User`]s, or [`CLOSED`].
    connections: AtomicU64,
    pool: quorate_forks::tasks::Pool,
}

/// True while no transaction may begin: see `writer::readers`. It has its own cache lines, since
/// every transaction reads it, and commits write its neighbours.
#[derive(Default)]
#[repr(align(128))]
struct Crowded(AtomicBool);

/// In place of the number of connections: the database was closed.
const CLOSED: u64 = u64::MAX;

impl Database {
    /// Opens an empty standalone database in memory, which orders its own commits.
    ///
    /// `name` is for people; it is not looked up anywhere.
    pub fn open(
        name: &str,
        dictionary: Dictionary,
        params: DatabaseParams,
    ) -> Result<Database, OpenError> {
        Shared::new(name, dictionary, params, None).map(Database::of)
    }

    /// Opens an empty database that lets `commit_path` order the commits of replicated classes. The
    /// ordered write sets come back through the [`Applier`]. Local classes are ordered here.
    #[doc(hidden)]
    pub fn open_with(
        name: &str,
        dictionary: Dictionary,
        params: DatabaseParams,
        commit_path: Arc<dyn CommitPath>,
    ) -> Result<Database, OpenError> {
        Shared::new(name, dictionary, params, Some(commit_path)).map(Database::of)
    }

    pub(crate) fn of(shared: Shared) -> Database {
        Database { shared: Arc::new(shared) }
    }

    /// The name it was opened with.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Documented as `quorate::Database::dictionary`.
    #[inline]
    pub fn dictionary(&self) -> &Dictionary {
        &self.shared.visible_dictionary().dictionary
    }

    /// The parameters it was opened with.
    pub fn params(&self) -> &DatabaseParams {
        &self.shared.params
    }

    /// A new connection, which counts against `max_connections` until it is dropped. Never blocks.
    pub fn connect(&self) -> Result<Connection, ConnectError> {
        let limit = self.shared.params.max_connections;
        let one_more = |open: u64| ((open as u32) < limit).then(|| open + 1);
        let connections = &self.shared.connections;
        match connections.try_update(Ordering::AcqRel, Ordering::Acquire, one_more) {
            Ok(_) => Ok(Connection::new(self.clone(), User::Program)),
            Err(CLOSED) => Err(ConnectError::Closed),
            Err(_) => Err(ConnectError::ConnectionLimit { limit }),
        }
    }

    /// A connection for the threads of a library, which leaves all `max_connections` to the
    /// program. It does not hinder [`Database::close`], and begins no transaction after it. Never
    /// blocks.
    pub fn connect_internal(&self) -> Result<Connection, ConnectError> {
        if self.shared.is_closed() {
            return Err(ConnectError::Closed);
        }
        Ok(Connection::new(self.clone(), User::Library))
    }

    /// Refuses a new snapshot while transactions that were asked to end keep too much memory; waits
    /// a tenth of a second for them first. [`Connection::begin`] calls this, except on an internal
    /// connection: a library calls it before a transaction that its caller may leave open.
    #[doc(hidden)]
    #[inline]
    pub fn admit_snapshot(&self) -> Result<(), BeginError> {
        if self.shared.is_crowded.0.load(Ordering::Relaxed) {
            return self.shared.await_old_readers();
        }
        Ok(())
    }

    pub(crate) fn disconnect(&self, user: User) {
        let before = self.shared.connections.fetch_sub(user as u64, Ordering::AcqRel);
        assert!(before >= user as u64 && before != CLOSED, "a connection was counted wrongly");
    }

    /// Runs a read-write transaction on a connection of its own; see [`Connection::transact`].
    pub fn transact<R>(
        &self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let one_more = |open: u64| open.checked_add(User::Transact as u64);
        let connections = &self.shared.connections;
        let counted = connections.try_update(Ordering::AcqRel, Ordering::Acquire, one_more);
        counted.map_err(|_| ConnectError::Closed)?;
        let mut connection = Connection::new(self.clone(), User::Transact);
        transact::transact(&mut connection, isolation, body).map(|(result, _)| result)
    }

    /// Documented as `quorate::Database::transact_async`.
    pub async fn transact_async<R: Send + 'static>(
        &self,
        isolation: Isolation,
        body: impl FnMut(&Transaction<'_>) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        let database = self.clone();
        let started = tasks::start(&self.shared.pool, move || database.transact(isolation, body));
        started.map_err(|error| Error::NotStarted { problem: error.to_string() })?.await
    }

    /// The log index that a transaction sees if it begins now.
    pub fn visible_index(&self) -> Index {
        match self.shared.own_attachment() {
            None => Index(self.shared.visible.load(Ordering::Acquire)),
            Some(attached) => attached.newest_root().index,
        }
    }

    /// Documented as `quorate::Database::state_hash`.
    pub fn state_hash(&self) -> u128 {
        let (version, root) = self.shared.newest_with_digest();
        if version.unmapped().is_some() {
            return 0;
        }
        let dictionary = &self.shared.dictionaries.of(root.dictionary).dictionary;
        store::state_hash(dictionary, &root, version.reader(REPLICATED))
    }

    /// True if another thread keeps the writer's lock for longer than a small commit would. A
    /// thread that serves many clients then comes back later.
    #[doc(hidden)]
    pub fn is_writer_busy(&self) -> bool {
        let is_free = |_| {
            std::thread::yield_now();
            self.shared.writer.try_lock().is_some()
        };
        !(0..64).any(is_free)
    }

    /// Documented as `quorate::Database::known_outcome`.
    pub fn known_outcome(&self, id: TransactionId) -> Outcome {
        if self.shared.commit_path.is_none()
            && let own @ Outcome::Committed(_) = alone::outcome(id, self.visible_index())
        {
            return own;
        }
        // A standalone database may have installed an image with the commits of other origins.
        let writer = self.shared.writer.lock();
        match writer.exactly_once().outcome(id) {
            // Applied, but not published yet.
            Outcome::Committed(index) if index > self.visible_index() => Outcome::Unknown,
            outcome => outcome,
        }
    }

    /// Documented as `quorate::Database::statistics`.
    pub fn statistics(&self) -> Statistics {
        let mut statistics = self.own_statistics();
        if let Some(attached) = &self.shared.attached {
            attached.complete(&mut statistics);
        }
        statistics
    }

    /// As [`Database::statistics`], without the figures that a worker must ask its owner for.
    #[doc(hidden)]
    pub fn own_statistics(&self) -> Statistics {
        let Shared { dictionaries, counters, .. } = &*self.shared;
        let mut writer = self.shared.writer.lock();
        let workers = writer.workers();
        let memory = writer.memory();
        self.shared.start_upkeep(&mut writer);
        let resident_bytes = writer.resident_bytes();
        let oldest = writer.oldest_snapshot();
        let allowed = (writer.allowed_bytes(), writer.room.allowed_local_bytes());
        let feed = (writer.feed.subscribers(), writer.feed.lags());
        drop(writer);
        let version = self.shared.newest();
        let dictionary = &dictionaries.of(version.meta.dictionary).dictionary;
        let mut statistics =
            counters.statistics(dictionary, allowed, &version, (memory, oldest), feed);
        drop(version);
        statistics.workers = workers;
        statistics.resident_bytes =
            resident_bytes + self.shared.loading_bytes.load(Ordering::Relaxed);
        (statistics.expired, statistics.expiry_lag_ms) = self.shared.expiry_figures();
        statistics
    }

    /// Raises the segment's size to what `wanted` makes of the present one, and returns it. From
    /// then on it counts as a size that the program gave. It may copy the data. It does nothing
    /// useful in a worker or a guest, and in a cluster the leader's size decides.
    ///
    /// # Errors
    ///
    /// The bytes by which it can still grow, if that is too little. Nothing is changed.
    #[doc(hidden)]
    pub fn grow_segment(&self, wanted: impl FnOnce(u64) -> u64) -> Result<u64, u64> {
        self.shared.grow_segment(wanted)
    }

    /// Documented as `quorate::Database::check`.
    pub fn check(&self) -> Result<(), Damage> {
        let (version, root) = self.shared.newest_with_digest();
        if let Some(problem) = version.unmapped() {
            return Err(Damage::NotChecked { problem: problem.to_owned() });
        }
        let dictionary = &self.shared.dictionaries.of(root.dictionary).dictionary;
        if self.shared.attached.is_none() {
            store::assert_clustering(&version, dictionary); // only the owner's program declares it
        }
        store::check(&version, &root, dictionary)
    }

    /// Documented as `quorate::Database::close`.
    pub fn close(&self) -> Result<(), CloseError> {
        let connections = &self.shared.connections;
        match connections.compare_exchange(0, CLOSED, Ordering::AcqRel, Ordering::Acquire) {
            Ok(_) => {
                self.shared.writer.lock().feed.close();
                Ok(())
            }
            Err(CLOSED) => Ok(()),
            Err(both) => {
                let open = (both as u32).saturating_add((both >> 32) as u32);
                Err(CloseError::ConnectionsOpen { open })
            }
        }
    }

    /// The entry point for ordered write sets. Only the code that runs the node may use it: one
    /// thread at a time, and only with a database opened by [`Database::open_with`].
    #[doc(hidden)]
    pub fn applier(&self) -> Applier {
        Applier::new(self.clone())
    }
}

impl Shared {
    pub(crate) fn new(
        name: &str,
        dictionary: Dictionary,
        params: DatabaseParams,
        commit_path: Option<Arc<dyn CommitPath>>,
    ) -> Result<Shared, OpenError> {
        params.validate()?;
        let dictionary = Arc::new(dictionary);
        let room = Room::new(&params);
        let (reserved_bytes, segment_bytes) = (room.reserved_bytes(), room.segment_bytes());
        let growth_bytes = room.growth_bytes();
        let is_alone = commit_path.as_ref().is_none_or(|path| path.is_alone());
        let writer = Writer::new(&dictionary, params.clone(), room, is_alone);
        let writer = writer.map_err(|error| OpenError::Memory { problem: error.to_string() })?;
        let key_points = if is_alone { KeyPoints::Apart } else { KeyPoints::Frozen };
        Ok(Shared {
            name: name.to_owned(),
            versions: Arc::clone(writer.versions()),
            delivery: Arc::clone(writer.feed.delivery()),
            visible: AtomicU64::new(0),
            lease: Lease::new(writer.board()),
            gate: OnceLock::new(),
            writer: Arc::new(Mutex::new(writer)),
            is_crowded: Crowded::default(),
            unhashed: Mutex::default(),
            loading_bytes: Arc::default(),
            dictionaries: Arc::new(Dictionaries::new(dictionary)),
            attached: None,
            fork_depth: params.is_shared.then(quorate_forks::depth),
            chosen: Chosen::default(),
            pool: tasks::pool(params.max_connections),
            params,
            reserved_bytes: reserved_bytes.into(),
            growth_bytes,
            largest_segment_bytes: segment_bytes.into(),
            segment_bytes,
            commit_path,
            key_points,
            open_writers: is_alone.then(OpenWriters::default),
            pending: Pending::default(),
            autoids: Arc::default(),
            counters: Counters::default(),
            expiry: Expiry::default(),
            installed: AtomicU64::new(0),
            serials: AtomicU64::new(1),
            series: AtomicU64::new(1),
            connections: AtomicU64::new(0),
        })
    }

    pub(crate) fn grow_segment(&self, wanted: impl FnOnce(u64) -> u64) -> Result<u64, u64> {
        self.change_room(|writer| writer.grow_segment(wanted))
    }

    /// Runs anything that changes the writer's [`Room`].
    pub(crate) fn change_room<R>(&self, change: impl FnOnce(&mut Writer) -> R) -> R {
        let mut writer = self.writer.lock();
        let result = change(&mut writer);
        writer.follow_room();
        self.reserved_bytes.store(writer.room.reserved_bytes(), Ordering::Relaxed);
        self.largest_segment_bytes.store(writer.room.largest_bytes(), Ordering::Relaxed);
        result
    }

    /// Empty tables for a copy of the replicated classes.
    pub(crate) fn empty_region(&self, dictionary: &Dictionary) -> io::Result<Region> {
        if quorate_forks::limits::limits_addresses() {
            let mut writer = self.writer.lock();
            if writer.shrink_if_unused(self.params.is_shared)? {
                self.publish(&mut writer);
            }
        }
        let reserved_bytes = self.reserved_bytes.load(Ordering::Relaxed);
        store::empty_region(dictionary, (reserved_bytes, self.growth_bytes), self.params.is_shared)
    }

    /// Publishes the working state of `writer`, which is this database's writer.
    pub(crate) fn publish(&self, writer: &mut Writer) {
        let index = match writer.large.take_news() {
            Some(news) => {
                let mut unhashed = self.unhashed.lock();
                *unhashed = news;
                writer.publish()
            }
            None => writer.publish(),
        };
        self.dictionaries.show(writer.root().dictionary);
        self.limit_readers(writer);
        self.start_upkeep(writer);
        debug_assert!(index.0 >= self.visible.load(Ordering::Relaxed), "back to log index {index}");
        self.visible.store(index.0, Ordering::Release);
        if writer.feed.dictionary().has_expiry() {
            self.expiry.published(writer);
        }
        // Events go out last: a subscriber that then begins a transaction must see the change.
        writer.tell(index);
    }

    /// [`effort_us`](crate::effort_us), and the work for the old images of the changed records.
    pub(crate) fn effort_us(&self, write_set: &[u8]) -> u64 {
        /// The bytes of old images that are copied and hashed in a microsecond.
        const OLD_BYTES_PER_US: u64 = 1024;
        let changed = changed_records(write_set);
        // One record is short enough, and most commits should not pay for the lookup.
        let old_bytes = if changed.len() > 1 { self.old_bytes(&changed) } else { 0 };
        crate::effort_us(write_set) + old_bytes / OLD_BYTES_PER_US
    }

    /// Reads the newest version, so that no client waits for the writer's lock here.
    fn old_bytes(&self, changed: &[(u32, u64)]) -> u64 {
        let version = self.newest();
        let classes = self.dictionaries.of(version.meta.dictionary).dictionary.classes();
        let bytes = |&(class, id): &(u32, u64)| {
            let reader = version.reader(store::region_of(classes.get(class as usize)?));
            Some(reader.record(class as usize, id)?.image.len() as u64)
        };
        changed.iter().filter_map(bytes).sum()
    }

    /// Takes the writer's lock to apply a write set outside of the log, which may take long.
    pub(crate) fn keep_writer<T>(
        &self,
        write_set: &[u8],
        work: impl FnOnce(&mut Writer) -> T,
    ) -> T {
        let Some(path) = &self.commit_path else { return work(&mut self.writer.lock()) };
        let (mut work, mut result) = (Some(work), None);
        path.keep_writer(self.effort_us(write_set), &mut || {
            result = work.take().map(|work| work(&mut self.writer.lock()));
        });
        result.expect("the commit path does the work once")
    }

    /// Lets a thread free the memory that commits would take long to. `writer` is this database's.
    #[inline(always)]
    pub(crate) fn start_upkeep(&self, writer: &mut Writer) {
        if writer.has_upkeep() {
            writer.upkeep.start(&self.writer);
        }
    }

    /// Ends the oldest readers if they keep too much memory. True if the database stays crowded.
    #[inline(always)]
    fn limit_readers(&self, writer: &mut Writer) -> bool {
        let is_crowded = writer.limit_readers();
        if self.is_crowded.0.load(Ordering::Relaxed) != is_crowded {
            self.is_crowded.0.store(is_crowded, Ordering::Relaxed);
        }
        is_crowded
    }

    /// A reader that is at work finds its error within moments, and ends.
    #[cold]
    fn await_old_readers(&self) -> Result<(), BeginError> {
        const LOOKS: u32 = 10;
        const PAUSE: Duration = Duration::from_millis(10);
        for _ in 0..LOOKS {
            if !self.limit_readers(&mut self.writer.lock()) {
                return Ok(());
            }
            std::thread::park_timeout(PAUSE);
        }
        Err(BeginError::OldSnapshots)
    }

    /// Counts a read-write transaction that is about to pin its snapshot.
    #[inline]
    pub(crate) fn open_writer(&self) -> Option<OpenWriter<'_>> {
        match &self.attached {
            None => self.open_writers.as_ref().map(OpenWriters::enter),
            Some(attached) => Some(OpenWriter::new(attached.mirror.writers())),
        }
    }

    /// Forgets the history if no transaction can need it and `is_idle` reports that no submission
    /// is pending. `writer` is this database's writer.
    #[inline(always)]
    pub(crate) fn forget_history(
        &self,
        writer: &mut Writer,
        is_idle: impl FnOnce() -> bool,
    ) -> bool {
        let is_published = writer.root().index.0 == self.visible.load(Ordering::Acquire);
        let is_unneeded = is_published
            && self.open_writers.as_ref().is_some_and(|open| open.are_none())
            && !writer.has_writing_workers()
            && is_idle();
        plant!(self.params, HistoryDroppedEarly, is_unneeded = true);
        if is_unneeded {
            writer.drop_history();
        }
        is_unneeded
    }

    /// See [`CommitPath::may_send_autoids`].
    pub(crate) fn may_send_autoids(&self) -> bool {
        self.commit_path.as_ref().is_none_or(|path| path.may_send_autoids())
    }

    /// See [`CommitPath::may_send_emptyings`].
    pub(crate) fn may_send_emptyings(&self) -> bool {
        self.commit_path.as_ref().is_none_or(|path| path.may_send_emptyings())
    }

    /// Guests and workers do not know the releases of their cluster. This gives other bytes for
    /// their write set if it empties a class, and the cluster may not read that.
    pub(crate) fn older_form(
        &self,
        dictionary: &Dictionary,
        write_set: &crate::WriteSet<'_>,
    ) -> Result<Option<Vec<u8>>, crate::CommitError> {
        if write_set.emptied.is_empty() || self.may_send_emptyings() {
            return Ok(None);
        }
        let version = self.newest();
        if !std::ptr::eq(&*self.dictionaries.of(version.meta.dictionary).dictionary, dictionary) {
            return Err(crate::CommitError::SnapshotTooOld { floor: version.meta.index });
        }
        write_set.with_single_deletes(dictionary, version.reader(store::REPLICATED)).map(Some)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.connections.load(Ordering::Acquire) == CLOSED
    }

    /// The newest version, and its root with the digests of all records.
    fn newest_with_digest(&self) -> (HeldSnapshot, Root) {
        if self.attached.is_some() {
            // Only the owner knows which large records are missing from the root's digest.
            let version = self.newest();
            let dictionary = &self.dictionaries.of(version.meta.dictionary).dictionary;
            let root = Root { digest: store::whole_digest(&version, dictionary), ..version.meta };
            return (version, root);
        }
        let unhashed = self.unhashed.lock();
        let (version, terms) = (self.newest(), unhashed.clone());
        drop(unhashed);
        let digest = version.meta.digest.wrapping_add(terms.digest(version.reader(REPLICATED)));
        let root = Root { digest, ..version.meta };
        (version, root)
    }

    /// The newest version, pinned until the result is dropped.
    pub(crate) fn newest(&self) -> HeldSnapshot {
        self.session().hold()
    }

    pub(crate) fn session(&self) -> Reading<Root> {
        self.own_attachment().map_or_else(|| self.versions.session(), |it| it.mirror.session())
    }

    /// None also in a forked child, which lacks the memory, and until attaching has succeeded.
    #[inline]
    fn own_attachment(&self) -> Option<&Attached> {
        self.attached.as_ref().filter(|it| !self.is_inherited() && it.mirror.has_owner())
    }

    /// The dictionary of the newest state that transactions can read.
    #[inline]
    pub(crate) fn visible_dictionary(&self) -> &Known {
        match self.own_attachment() {
            None => self.dictionaries.visible(),
            Some(attached) => self.dictionaries.of(attached.newest_root().dictionary),
        }
    }

    /// True in a forked child, if the data is in shared memory.
    #[inline]
    pub(crate) fn is_inherited(&self) -> bool {
        self.fork_depth.is_some_and(|depth| depth != quorate_forks::depth())
    }
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let index = self.visible_index();
        f.debug_struct("Database").field("name", &self.name()).field("visible", &index).finish()
    }
}
