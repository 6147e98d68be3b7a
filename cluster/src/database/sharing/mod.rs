//! A database that is shared with workers: its public methods, and the thread that takes workers
//! in.
//!
//! ```text
//!   owner's thread --a worker connects----> a thread for its line (`host`)
//!                  --a channel at the door-> a thread for its `errands`
//! ```
//!
//! These threads use the database as the program does, and nothing waits for them. So a frozen
//! worker stops only its own threads. The worker's side is `guest::worker`.

mod alone;
mod errands;
mod host;

use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, ThreadId};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, poll};
use quorate_engine::{WorkerInfo, Workers};
use quorate_forks::Thread;
use quorate_forks::locks::Mutex;
use quorate_forks::{Descriptor, Unshared, receive_descriptors};
use socket2::SockRef;
use tracing::{debug, warn};

use super::route::Route;
use super::{Database, OpenError, Options};
use crate::guest::{AttachOptions, Errands, Guest};
use crate::place::{AttachError, Place, ShareError};
use crate::transport::{Channel, own_process};
use errands::Handovers;

/// The most lines and channels of all workers together; each has a thread.
const CHANNELS_MAX: usize = 4096;

/// How often the snapshots of workers that have ended are looked for, and how long to wait after a
/// failure to take one in.
const TICK_MS: u16 = 500;

type Talk = dyn Fn(Channel) + Send + Sync;

/// Keeps a database shared. Only the program's handles have it, and the threads' handles do not.
pub(super) struct Sharing {
    house: Arc<House>,
    /// `None` once sharing has ended.
    place: Mutex<Option<Place>>,
    thread: Mutex<Option<JoinHandle<()>>>,
    fork_depth: u32,
}

/// What the threads have in common.
struct House {
    database: Database,
    workers: Workers,
    /// The workers' end, and the owner's.
    door: (Descriptor, Descriptor),
    is_closed: AtomicBool,
    /// The running threads, each with its socket.
    served: Mutex<Vec<(JoinHandle<()>, Descriptor)>>,
    handovers: Handovers,
    talks: Mutex<BTreeMap<String, Arc<Talk>>>,
}

impl Database {
    /// Attaches to the database that another process of this user and machine, its *owner*, has
    /// opened with [`Options::shared`]. The time and memory that this takes do not depend on the
    /// data.
    ///
    /// This process becomes a *worker*: its transactions read the owner's memory in place, and the
    /// owner commits for it. Subscriptions, calls, schema changes and backups work as on the owner.
    /// If the owner ends, its last state stays readable, commits end with `NoQuorum`, and
    /// [`Database::guest_status`] says so. The worker attaches to the next owner by itself.
    ///
    /// A forked child must attach itself, and use nothing of its parent's database.
    ///
    /// ```
    /// use quorate::{AttachOptions, Database, Dictionary, Isolation, Options};
    ///
    /// # let name = &format!("doc-{}", std::process::id());
    /// let schema = Dictionary::parse("declare database shop; class Note { string text; };")?;
    /// let owner = Database::open("shop", schema, Options::default().shared(name))?;
    ///
    /// // In another process:
    /// let db = Database::attach(name, AttachOptions::default())?;
    /// db.transact(Isolation::Snapshot, |tx| tx.insert_values("Note", &[("text", "hi".into())]))?;
    /// assert_eq!(db.visible_index(), owner.visible_index());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`AttachError`]; nothing was opened.
    pub fn attach(name: &str, options: AttachOptions) -> Result<Database, AttachError> {
        let (engine, guest) = Guest::attach(name, options)?;
        let (procedures, route) = (Arc::default(), Route::Guest(guest));
        Ok(Self {
            engine,
            node: None,
            keeper: None,
            key: None,
            procedures,
            route,
            inspector: None,
            sharing: None,
            sweeper: None,
        })
    }

    /// True if it was opened by [`Database::attach`]. Such a database is a [guest](Self::is_guest)
    /// too.
    pub fn is_attached(&self) -> bool {
        self.errands().is_some()
    }

    /// Lets workers attach to a database of [`Options::shared_later`]. Does nothing otherwise.
    ///
    /// # Errors
    ///
    /// If the system gives no socket or thread.
    pub fn admit_workers(&self) -> Result<(), ShareError> {
        Ok(self.sharing.as_ref().map_or(Ok(()), |sharing| sharing.begin())?)
    }

    /// True if no other process can commit to this database: it is alone, and takes no workers.
    #[doc(hidden)]
    pub fn is_private(&self) -> bool {
        self.sharing.is_none() && self.node.is_none() && !self.is_guest()
    }

    /// The processes that are attached to this database.
    pub fn workers(&self) -> Vec<WorkerInfo> {
        self.sharing.as_ref().map_or_else(Vec::new, |sharing| sharing.house.workers.list())
    }

    /// Lets a library in a worker talk to the same library here. `talk` gets each channel in a
    /// thread of its own, and the worker speaks first. The channel ends with the worker's process,
    /// when `talk` returns, and when sharing ends; `talk` must return soon after. It must not own a
    /// handle of this database. Does nothing unless the database is shared.
    #[doc(hidden)]
    pub fn offer_talk(&self, name: &str, talk: impl Fn(Channel) + Send + Sync + 'static) {
        if let Some(sharing) = &self.sharing {
            sharing.house.talks.lock().insert(name.to_owned(), Arc::new(talk));
        }
    }

    /// A channel to the owner's [`Database::offer_talk`]; `None` if there is no such offer.
    ///
    /// # Errors
    ///
    /// If the owner is gone, or does not answer in time.
    #[doc(hidden)]
    pub fn talk_to_owner(&self, name: &str) -> io::Result<Option<Channel>> {
        self.errands().map_or(Ok(None), |errands| errands.talk(name))
    }

    pub(super) fn errands(&self) -> Option<&Errands> {
        self.route.errands()
    }

    /// Opens a database, and shares it if the options say so. The name is taken first, so that a
    /// second owner is refused before it reads or joins anything.
    pub(super) fn sharing(
        mut options: Options,
        open: impl FnOnce(Options) -> Result<Self, OpenError>,
    ) -> Result<Self, OpenError> {
        options.database = options.database.with_shared_memory(options.shared.is_some());
        let Some((name, is_later)) = options.shared.take() else { return open(options) };
        let place = Place::take(&name)?;
        let mut database = open(options)?;
        let sharing = Sharing::new(place, database.clone()).map_err(ShareError::Io)?;
        database.sharing = Some(Arc::new(sharing));
        if !is_later {
            database.admit_workers()?;
        }
        Ok(database)
    }
}

impl Sharing {
    fn new(place: Place, database: Database) -> io::Result<Self> {
        let workers = Workers::of(&database).expect("it was opened with shared memory");
        let of_cluster = database.cluster_status().map(|status| status.cluster_id as u32);
        workers.set_data_id(of_cluster.or(database.keeper().map(|_| 0)));
        quorate_forks::reserve_stdio();
        let (outer, inner) = UnixDatagram::pair()?;
        outer.set_write_timeout(Some(Duration::from_secs(5)))?;
        let door = (Descriptor::new(outer), Descriptor::new(inner));
        let (is_closed, served, handovers, talks) = Default::default();
        let house =
            Arc::new(House { database, workers, door, is_closed, served, handovers, talks });
        let (place, fork_depth) = (Mutex::new(Some(place)), quorate_forks::depth());
        Ok(Self { house, place, thread: Mutex::default(), fork_depth })
    }

    fn begin(&self) -> io::Result<()> {
        if let (Some(place), thread @ None) = (&*self.place.lock(), &mut *self.thread.lock()) {
            let (listener, house) = (place.listen()?, Arc::clone(&self.house));
            let listener = (Unshared::new(&listener), listener);
            let run = move || house.take_in(&listener);
            *thread = Some(Thread::named("quorate-owner").spawn(run)?);
        }
        Ok(())
    }

    /// Frees the name, and ends the workers' connections. Does not wait for the threads.
    pub(super) fn end(&self) {
        if self.fork_depth != quorate_forks::depth() {
            return;
        }
        self.place.lock().take();
        self.house.is_closed.store(true, Ordering::SeqCst);
        let served = self.house.served.lock();
        for socket in served.iter().map(|(_, socket)| socket).chain([&self.house.door.1]) {
            let _ = SockRef::from(socket).shutdown(Shutdown::Both); // it may have ended already
        }
    }
}

/// Waits for the threads, so that the folder and the ports are free when the program has let go.
impl Drop for Sharing {
    fn drop(&mut self) {
        if self.fork_depth != quorate_forks::depth() {
            let parents = (self.place.get_mut().take(), self.thread.get_mut().take());
            #[allow(clippy::mem_forget, reason = "the name and the threads are the parent's")]
            return std::mem::forget((parents, Arc::clone(&self.house)));
        }
        self.end();
        let served = std::mem::take(&mut *self.house.served.lock());
        // A procedure that a worker has called may drop the last handle, and its host waits for it.
        if thread::current().name() != Some(alone::THREAD) {
            let threads =
                served.into_iter().map(|(thread, _)| thread).chain(self.thread.get_mut().take());
            threads.for_each(|thread| drop(thread.join())); // a panic was reported when it happened
        }
    }
}

impl std::fmt::Debug for Sharing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sharing").field("place", &self.place).finish_non_exhaustive()
    }
}

impl House {
    fn take_in(self: Arc<Self>, (_, listener): &(Unshared, UnixListener)) {
        let (tick, mut swept_at) = (Duration::from_millis(TICK_MS.into()), Instant::now());
        loop {
            let mut both = [listener.as_fd(), self.door.1.as_fd()]
                .map(|it| PollFd::new(it, PollFlags::POLLIN));
            let _ = poll(&mut both, TICK_MS); // after a signal nothing is ready
            quorate_forks::reserve_stdio();
            let taken = match both.map(|one| one.any() == Some(true)) {
                _ if self.is_closed.load(Ordering::SeqCst) => return,
                [true, _] => listener.accept().and_then(|(new, _)| {
                    self.serve(Descriptor::new(new), "quorate-host", host::serve)
                }),
                [_, true] => receive_descriptors(&self.door.1, false).and_then(|(_, all)| {
                    all.into_iter()
                        .try_for_each(|new| self.serve(new, "quorate-errands", errands::serve))
                }),
                _ => Ok(()),
            };
            if let Err(why) = taken {
                warn!(%why, "a worker's connection is refused");
                thread::park_timeout(tick / 10);
            }
            if swept_at.elapsed() >= tick {
                swept_at = Instant::now();
                self.served.lock().retain(|(thread, _)| !thread.is_finished());
                self.workers.list();
                self.handovers.forget_old();
            }
        }
    }

    fn serve(
        self: &Arc<Self>,
        socket: Descriptor,
        name: &str,
        serve: fn(&House, Channel, u32) -> io::Result<()>,
    ) -> io::Result<()> {
        let (process, house) = (own_process(&socket)?, Arc::clone(self));
        let channel = Channel::new(socket.as_fd().try_clone_to_owned()?.into());
        let mut served = self.served.lock();
        served.retain(|(thread, _)| !thread.is_finished());
        if self.is_closed.load(Ordering::SeqCst) {
            return Ok(());
        }
        if served.len() >= CHANNELS_MAX {
            return Err(io::Error::other(format!(
                "workers have {CHANNELS_MAX} connections already"
            )));
        }
        let thread = Thread::named(name).spawn(move || {
            match serve(&house, channel, process) {
                Err(why) if why.raw_os_error() == Some(nix::libc::EMFILE) => {
                    warn!(process, %why, "a worker's connection is refused; raise `ulimit -n`");
                }
                ended => debug!(process, ?ended, "a worker's connection has ended"),
            }
            house.hang_up(thread::current().id());
        })?;
        served.push((thread, socket));
        Ok(())
    }

    /// The list's descriptor would keep the socket of a thread that has ended open for a while.
    fn hang_up(&self, id: ThreadId) {
        if let Some((_, socket)) = self.served.lock().iter().find(|(it, _)| it.thread().id() == id)
        {
            let _ = SockRef::from(socket).shutdown(Shutdown::Both);
        }
    }
}
