//! A database that is shared with workers: its public methods, and how long it serves them.
//!
//! The work is done in [`serving`](crate::clients::serving), whose threads use the database as the
//! program does.

mod standalone;

use std::io::{self, Write};
use std::net::Shutdown;
use std::sync::{Arc, mpsc};

use quorate_durable::{BackupError, BackupInfo, backup_giving_way};
use quorate_engine::{Index, WorkerInfo, Workers};
use quorate_forks::locks::Mutex;

use super::route::Route;
use super::{Database, OpenError, Options};
use crate::clients::Node;
use crate::clients::guest::{AttachOptions, Guest, OwnerLink};
use crate::clients::place::{AttachError, Place, ShareError};
use crate::clients::serving::{Entrance, Server, is_serving_thread};
use crate::fresh::Freshness;
use crate::procedure::Budget;
use crate::transport::Channel;
use crate::wall_clock::unix_ms;
use standalone::Standalone;

/// The most bytes of arguments of workers' calls that a standalone database holds.
const CALLS_BYTES_MAX: usize = 256 << 20;

/// Keeps a database shared. Only the program's handles have it, and the threads' handles do not.
pub(super) struct Sharing {
    workers: Workers,
    /// The engine of a standalone owner, whose lease lasts for as long as it shares its name.
    standalone: Option<quorate_engine::Database>,
    /// `None` once sharing has ended.
    place: Arc<Mutex<Option<Place>>>,
    stage: Mutex<Stage>,
    /// Ends when the last thread has let go of the database.
    released: Mutex<mpsc::Receiver<()>>,
    fork_depth: u32,
    /// The default of workers that have none of their own.
    freshness: Freshness,
}

enum Stage {
    /// No workers are admitted yet.
    Prepared(Arc<Held>),
    /// Shutting the channel ends the service.
    Serving(Channel),
    Ended,
}

/// The threads' handle of the database.
struct Held {
    database: Database,
    /// Dropped after the database.
    _released: mpsc::Sender<()>,
}

impl Database {
    /// Attaches to the database that another process of this user and machine, its *owner*, has
    /// opened with [`Options::shared`]. The time and memory that this takes do not depend on the
    /// data.
    ///
    /// This process becomes a *worker*: its transactions read the owner's memory in place, and the
    /// owner commits for it. Subscriptions, calls, schema changes and backups work as on the owner.
    /// If the owner exits, its last state stays readable, and [`Database::guest_status`] says so.
    /// The worker attaches to the next owner by itself, and commits wait for that up to the
    /// [timeout](AttachOptions::with_timeout).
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
            log_writer: None,
            key: None,
            procedures,
            services: Arc::default(),
            route,
            inspector: None,
            sharing: None,
            sweeper: None,
        })
    }

    /// True if it was opened by [`Database::attach`]. Such a database is a [guest](Self::is_guest)
    /// too.
    pub fn is_attached(&self) -> bool {
        self.owner().is_some()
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
        self.sharing.as_ref().map_or_else(Vec::new, |sharing| sharing.workers.list())
    }

    pub(super) fn owner(&self) -> Option<&OwnerLink> {
        self.route.owner()
    }

    /// Opens a database, and shares it if the options say so. The name is taken first, so that a
    /// second owner is refused before it reads or joins anything.
    pub(super) fn sharing(
        mut options: Options,
        open: impl FnOnce(Options) -> Result<Self, OpenError>,
    ) -> Result<Self, OpenError> {
        options.warn_of_ulimit();
        options.database = options.database.with_shared_memory(options.shared.is_some());
        let (shared, freshness) = (options.shared.take(), options.freshness);
        let place = shared.as_ref().map(|(name, _)| Place::take(name)).transpose()?;
        let mut database = open(options)?;
        if let Some(recency) = database.route.recency() {
            recency.govern(&database.engine, freshness);
        }
        let Some((place, (_, is_later))) = place.zip(shared) else { return Ok(database) };
        let sharing = Sharing::new(place, database.clone(), freshness);
        database.sharing = Some(Arc::new(sharing));
        if !is_later {
            database.admit_workers()?;
        }
        Ok(database)
    }
}

impl Sharing {
    fn new(place: Place, database: Database, freshness: Freshness) -> Self {
        let workers = Workers::of(&database).expect("it was opened with shared memory");
        let of_cluster = database.cluster_status().map(|status| status.cluster_id as u32);
        workers.set_data_id(of_cluster.or(database.log_writer().map(|_| 0)));
        let standalone = database.node.is_none().then(|| database.engine.clone());
        standalone.iter().for_each(|engine| engine.show_lease(u64::MAX));
        let (_released, released) = mpsc::channel();
        Self {
            workers,
            standalone,
            place: Arc::new(Mutex::new(Some(place))),
            stage: Mutex::new(Stage::Prepared(Arc::new(Held { database, _released }))),
            released: Mutex::new(released),
            fork_depth: quorate_forks::depth(),
            freshness,
        }
    }

    fn begin(&self) -> io::Result<()> {
        let mut stage = self.stage.lock();
        let Stage::Prepared(held) = &*stage else { return Ok(()) };
        let Some(listener) = self.place.lock().as_mut().map(Place::listen).transpose()? else {
            return Ok(());
        };
        let database = &held.database;
        let (node, budget): (Arc<dyn Node>, _) = match database.route.clone() {
            Route::Cluster { shared, budget, .. } => (shared, budget),
            Route::Alone(alone) => {
                (Arc::new(Standalone::new(Arc::clone(held), alone)), Budget::new(CALLS_BYTES_MAX))
            }
            Route::Guest(_) => unreachable!("a guest is opened without `Options`"),
        };
        let procedures = Arc::clone(&database.procedures);
        let services = Arc::clone(&database.services);
        let source = Arc::clone(held);
        let reporter = Arc::clone(held);
        let entrance = Entrance {
            server: Server::new(node, database.applier(), procedures, services, budget)?,
            workers: self.workers.clone(),
            place: Arc::clone(&self.place),
            backup: Arc::new(move |since, to| source.database.backup_for_worker(since, to)),
            status: Arc::new(move || reporter.database.cluster_status()),
            names_commits: database.node.is_some() || database.log_writer.is_some(),
            freshness: self.freshness,
        };
        *stage = Stage::Serving(entrance.open(listener)?);
        Ok(())
    }

    /// Frees the name, and ends the workers' connections. Does not wait for the threads.
    pub(super) fn end(&self) {
        if self.fork_depth != quorate_forks::depth() {
            return;
        }
        // First, since a successor may commit as soon as the name is free.
        self.standalone.iter().for_each(|engine| engine.show_lease(0));
        self.place.lock().take();
        let stage = std::mem::replace(&mut *self.stage.lock(), Stage::Ended);
        if let Stage::Serving(bell) = stage {
            let _ = bell.socket().shutdown(Shutdown::Both); // else closing it does the same
        }
    }
}

/// Waits for the threads, so that the folder and the ports are free when the program has let go.
impl Drop for Sharing {
    fn drop(&mut self) {
        if self.fork_depth != quorate_forks::depth() {
            let stage = std::mem::replace(self.stage.get_mut(), Stage::Ended);
            #[allow(clippy::mem_forget, reason = "the name and the threads are the parent's")]
            return std::mem::forget((stage, Arc::clone(&self.place)));
        }
        self.end();
        // A procedure that a worker has called may drop the last handle.
        if !is_serving_thread() {
            let _ = self.released.get_mut().recv(); // nothing is ever sent
        }
    }
}

impl std::fmt::Debug for Sharing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sharing").field("place", &self.place).finish_non_exhaustive()
    }
}

impl Database {
    fn backup_for_worker(
        &self,
        since: Option<Index>,
        to: &mut dyn Write,
    ) -> Result<BackupInfo, BackupError> {
        let Some(since) = since else {
            let write = |to: &mut dyn Write| backup_giving_way(self, self.log_writer(), to);
            let written = BackupInfo::sealing(to, self.key.as_ref(), write);
            return written.inspect(|_| self.note_backup(unix_ms()));
        };
        self.backup_since(since, to)
    }
}
