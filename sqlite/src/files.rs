//! The SQLite files of one database, and the connections that this process has to them.

use std::collections::BTreeMap;
use std::sync::{Arc, Once, OnceLock, Weak};
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use quorate::{Access, Database, Isolation, Value, forks};
use rusqlite::{Connection, OpenFlags};

use crate::classes::{self, Head, Indexes};
use crate::file::File;
use crate::presence::Presence;
use crate::reads::{OwnCommits, Reads, catch_up};
use crate::together::{Connections, Siblings};
use crate::write_lock::WriteLock;
use crate::{Error, Library, abandoned, commit};

const NAME_BYTES_MAX: usize = 255;

/// All handles of one database must share its write locks.
static ALL: Mutex<Vec<(u32, Weak<Shared>)>> = Mutex::new(Vec::new());

/// The SQLite files of a database. Cheap to clone.
///
/// This handle and each connection keep the database open, until [`Files::close`].
#[derive(Clone)]
pub struct Files(Arc<Shared>);

struct Shared {
    /// [`forks::depth`] of the process that made it.
    depth: u32,
    /// None after `close`.
    state: Mutex<Option<State>>,
    vfs: OnceLock<Result<String, Error>>,
    /// Frees the pages that an earlier process left in a private database.
    first_sweep: Once,
    own_commits: Arc<OwnCommits>,
    presence: Arc<Presence>,
}

struct State {
    database: Database,
    write_locks: BTreeMap<String, Weak<WriteLock>>,
    open: Vec<Weak<Slot>>,
    connections: Connections,
}

/// An open file, which [`Files::close`] can take away from its connection.
pub(crate) type Slot = Mutex<Option<File>>;

/// A file in [`Files::list`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileInfo {
    /// Its name.
    pub name: String,
    /// Its size.
    pub bytes: u64,
}

impl Files {
    /// The files of a node, a standalone database, a guest or a worker. Changes nothing.
    pub fn of(database: &Database) -> Files {
        let (mut all, depth) = (ALL.lock(), forks::depth());
        all.retain(|(made_at, shared)| *made_at == depth && shared.strong_count() > 0);
        let mut known = all.iter().filter_map(|(_, shared)| shared.upgrade()).map(Files);
        if let Some(files) =
            known.find(|files| files.database().is_ok_and(|it| it.is_same(database)))
        {
            return files;
        }
        let state = State {
            database: database.clone(),
            write_locks: BTreeMap::new(),
            open: Vec::new(),
            connections: Connections::new(),
        };
        let (state, vfs) = (Mutex::new(Some(state)), OnceLock::new());
        let own_commits = Arc::new(OwnCommits::new());
        let (first_sweep, presence) = (Once::new(), Arc::new(Presence::new(database)));
        let shared = Arc::new(Shared { depth, state, vfs, first_sweep, own_commits, presence });
        all.push((depth, Arc::downgrade(&shared)));
        Files(shared)
    }

    /// Opens a file with the SQLite that is compiled in, and creates it at the first write. The
    /// `busy_timeout` is 5 s.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] for the name. The first file adds [`CLASSES`](crate::CLASSES) to the
    /// schema, which needs a quorum, and in a guest the role operator.
    pub fn connect(&self, name: &str) -> Result<Connection, Error> {
        self.connect_with(name, OpenFlags::default())
    }

    /// As [`Files::connect`], with other flags.
    ///
    /// # Errors
    ///
    /// Also [`Error::Missing`] without `SQLITE_OPEN_CREATE`.
    pub fn connect_with(&self, name: &str, flags: OpenFlags) -> Result<Connection, Error> {
        Files::check_name(name)?;
        Error::take_last();
        Connection::open_with_flags_and_vfs(name, flags, self.vfs()?)
            .map_err(|error| Error::take_last().unwrap_or_else(|| Error::Other(error.to_string())))
    }

    /// The name of a VFS for these files in the SQLite that is compiled in, as in
    /// `file:app?vfs=NAME`. It works while this handle or a connection lives.
    ///
    /// # Errors
    ///
    /// As [`Library::register`].
    pub fn vfs(&self) -> Result<&str, Error> {
        let register = || {
            let (name, weak) =
                (format!("quorate-{:x}", classes::random()?), Arc::downgrade(&self.0));
            let files = move || weak.upgrade().map(Files).ok_or(Error::Closed);
            Library::bundled().register(&name, files).map(|()| name)
        };
        self.0.vfs.get_or_init(register).as_deref().map_err(Error::clone)
    }

    /// Refuses a name that no file can have.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`], with the rule.
    pub fn check_name(name: &str) -> Result<(), Error> {
        let is_odd = |c: char| c.is_control() || matches!(c, '/' | ':');
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(is_odd) {
            let start: String = name.chars().take(80).collect();
            return Err(Error::Invalid(format!(
                "{start:?} is not a valid name for a SQLite file in the database. Use 1 to \
                 {NAME_BYTES_MAX} bytes without a slash, a colon or a control character, such as \
                 \"app\""
            )));
        }
        Ok(())
    }

    /// All files, in order of their names. A file exists from its first commit on.
    ///
    /// # Errors
    ///
    /// If the database is closed, or a guest that has not chosen the classes.
    pub fn list(&self) -> Result<Vec<FileInfo>, Error> {
        catch_up(&self.database()?)?;
        self.list_local()
    }

    /// As [`Files::list`], without waiting for other nodes.
    pub(crate) fn list_local(&self) -> Result<Vec<FileInfo>, Error> {
        let files = self.stored()?.into_iter().filter(|(name, _)| Files::check_name(name).is_ok());
        Ok(files.map(|(name, bytes)| FileInfo { name, bytes }).collect())
    }

    /// The sizes of all files by their stored names, including the deleted ones.
    pub(crate) fn stored(&self) -> Result<BTreeMap<String, u64>, Error> {
        let mut connection = self.database()?.connect_internal()?;
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        let mut files = BTreeMap::new();
        if classes::are_in(tx.dictionary()) {
            Indexes::of(&tx)?;
            for found in tx.scan(classes::FILE)? {
                let bytes = Head::of(&found).bytes;
                if bytes > 0
                    && let Value::Text(name) = found.1.value("name")?
                {
                    files.insert(name, bytes);
                }
            }
        }
        Ok(files)
    }

    /// Deletes a file, after waiting up to `timeout` for its writer. Connections that have read it
    /// fail from their next transaction on.
    ///
    /// # Errors
    ///
    /// [`Error::Missing`], [`Error::Busy`], and the errors of a commit.
    pub fn remove(&self, name: &str, timeout: Duration) -> Result<(), Error> {
        Files::check_name(name)?;
        self.remove_stored(name, timeout)
    }

    pub(crate) fn remove_stored(&self, name: &str, timeout: Duration) -> Result<(), Error> {
        self.write_locked(name, timeout, |file| {
            file.write_lock.state.lock().is_expected = false;
            file.truncate(0)?;
            commit::commit(&mut [file])
        })
    }

    /// Runs `write` as the file's writer, after freeing the pages that earlier writers left. Those
    /// pages may be all that there is of the file.
    pub(crate) fn write_locked<R>(
        &self,
        name: &str,
        timeout: Duration,
        write: impl FnOnce(&mut File) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let (slot, head) = self.open_slot(name, false, Reads::LOCAL)?;
        head.handle.ok_or_else(|| Error::Missing(name.to_owned()))?;
        Files::write_slot(&slot, timeout, write)
    }

    /// As [`Files::write_locked`], for a file that need not exist.
    pub(crate) fn write_locked_or_new<R>(
        &self,
        name: &str,
        timeout: Duration,
        write: impl FnOnce(&mut File) -> Result<R, Error>,
    ) -> Result<R, Error> {
        Files::write_slot(&self.open_slot(name, false, Reads::LOCAL)?.0, timeout, write)
    }

    fn write_slot<R>(
        slot: &Slot,
        timeout: Duration,
        write: impl FnOnce(&mut File) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let began = Instant::now();
        let mut slot = slot.lock();
        let file = slot.as_mut().ok_or(Error::Closed)?;
        file.await_write_lock(&mut |waiter| {
            waiter.sleep(timeout.min(Duration::from_millis(100)));
            began.elapsed() < timeout
        })?;
        file.begin(&mut [])?;
        file.reserve(&mut |_| false)?;
        write(file).inspect(|_| file.end())
    }

    /// Lets go of the database, so that it can end although connections are open. Their
    /// transactions are rolled back, and all that they do from now on fails. Waits for commits that
    /// are in progress.
    pub fn close(&self) {
        let state = self.expect_own().ok().and_then(|()| self.0.state.lock().take());
        let Some(State { write_locks, open, .. }) = state else { return };
        self.0.presence.close();
        let write_locks: Vec<Arc<WriteLock>> =
            write_locks.values().filter_map(Weak::upgrade).collect();
        write_locks.iter().for_each(|write_lock| write_lock.close());
        open.iter().filter_map(Weak::upgrade).for_each(|slot| drop(slot.lock().take()));
        write_locks.iter().for_each(|write_lock| write_lock.await_keepalive());
    }

    pub(crate) fn is_same(&self, other: &Files) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// A forked child must not even take a lock of its parent's.
    pub(crate) fn expect_own(&self) -> Result<(), Error> {
        (self.0.depth == forks::depth()).then_some(()).ok_or(Error::Forked)
    }

    pub(crate) fn database(&self) -> Result<Database, Error> {
        self.expect_own()?;
        self.0.state.lock().as_ref().map(|state| state.database.clone()).ok_or(Error::Closed)
    }

    pub(crate) fn of_connection(&self, address: usize) -> Arc<Siblings> {
        let mut state = self.0.state.lock();
        let Some(State { connections, .. }) = state.as_mut() else { return Arc::default() };
        let siblings = connections.get(&address).and_then(Weak::upgrade).unwrap_or_default();
        connections.insert(address, Arc::downgrade(&siblings));
        siblings
    }

    pub(crate) fn open(
        &self,
        name: &str,
        may_create: bool,
        reads: Reads,
    ) -> Result<Arc<Slot>, Error> {
        Files::check_name(name)?;
        let (slot, head) = self.open_slot(name, may_create, reads)?;
        let is_expected = slot.lock().as_mut().is_some_and(|file| {
            file.in_use = self.0.presence.enter(name);
            let mut state = file.write_lock.state.lock();
            state.is_expected |= may_create;
            state.is_expected
        });
        if !is_expected && head.bytes == 0 {
            return Err(Error::Missing(name.to_owned()));
        }
        if may_create && self.database()?.is_private() {
            // After a failure the pages stay for the next writer of their file.
            self.0.first_sweep.call_once(|| drop(abandoned::sweep_all(self)));
        }
        Ok(slot)
    }

    /// Opens a file whether it exists or not, and returns its record too.
    pub(crate) fn open_slot(
        &self,
        name: &str,
        may_create: bool,
        reads: Reads,
    ) -> Result<(Arc<Slot>, Head), Error> {
        let database = self.database()?;
        // A connection that may create the file opens in any case, and its first read fails.
        reads.before_open(&database).or_else(|why| if may_create { Ok(()) } else { Err(why) })?;
        if may_create {
            classes::add_to(&database)?;
        } else if !classes::are_in(database.dictionary()) {
            return Err(Error::Missing(name.to_owned()));
        }
        let mut guard = self.0.state.lock();
        let State { write_locks, open, connections, .. } = guard.as_mut().ok_or(Error::Closed)?;
        // Pruning only before the list grows keeps the cost of opening constant.
        if open.len() == open.capacity() {
            write_locks.retain(|_, write_lock| write_lock.strong_count() > 0);
            open.retain(|slot| slot.strong_count() > 0);
            connections.retain(|_, siblings| siblings.strong_count() > 0);
            open.reserve(open.len());
        }
        let known = write_locks.get(name).and_then(Weak::upgrade);
        let write_lock = known.map_or_else(|| WriteLock::new(&database, name).map(Arc::new), Ok)?;
        write_locks.insert(name.to_owned(), Arc::downgrade(&write_lock));
        let file = File::new(database, write_lock, reads, Arc::clone(&self.0.own_commits))?;
        let head = file.base;
        let slot = Arc::new(Mutex::new(Some(file)));
        open.push(Arc::downgrade(&slot));
        Ok((slot, head))
    }
}

impl Shared {
    /// As [`WriteLock::release`], for all files.
    fn release(&self) -> bool {
        let Some(state) = self.state.try_lock() else { return true };
        let write_locks =
            state.iter().flat_map(|state| state.write_locks.values()).filter_map(Weak::upgrade);
        let releasing = write_locks.filter(|write_lock| write_lock.release()).count();
        self.presence.leave() || releasing > 0
    }
}

/// Many programs exit without closing their connections. This closes nothing, since other threads
/// and later handlers may still write, and it waits for no lock, since its own thread may hold it.
pub(crate) extern "C" fn release_at_exit() {
    let is_under_way = || {
        let Some(all) = ALL.try_lock().map(|all| all.clone()) else { return true };
        let own = all.iter().filter(|it| it.0 == forks::depth()).filter_map(|it| it.1.upgrade());
        own.filter(|shared| shared.release()).count() > 0
    };
    let began = Instant::now();
    while is_under_way() && began.elapsed() < Duration::from_secs(1) {
        std::thread::sleep(Duration::from_millis(1));
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        // The database's threads, for which it would wait, are in the parent.
        if self.depth != forks::depth() {
            let inherited = (self.state.get_mut().take(), Arc::clone(&self.presence));
            let _ = std::mem::ManuallyDrop::new(inherited);
        } else {
            self.presence.close();
        }
    }
}

impl std::fmt::Debug for Files {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Files").finish_non_exhaustive()
    }
}
