//! Writing backups and restoring databases from them: the public API over the crate `durable`,
//! which alone knows the format.

use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_durable::{Backup, BackupError, BackupInfo, Durability, RestoreError};
use quorate_engine::{DatabaseParams, Index};
use quorate_log::Key;
use quorate_schema::Dictionary;
use tracing::{info, warn};

use super::open::{Failed, Opening, Start};
use super::{Database, OpenError, Options, Route};
use crate::error::{ClusterError, ParamsError};
use crate::fresh::{FreshError, Freshness};
use crate::inspector::accept_for_backup;
use crate::replica::HeldBackup;
use crate::sweeper::Sweeping;
use crate::wall_clock::unix_ms;

/// The longest wait for a quorum before a backup. One that exists answers much sooner.
const CONFIRM_LIMIT: Duration = Duration::from_secs(5);

impl Database {
    /// Writes a full backup to a file or stream: all data that is committed here when the call
    /// begins, without `local` classes. It works for a database in memory, a database on disk, and
    /// any node of a cluster. If the data directory is encrypted, so is the backup, with the same
    /// key; also a worker's. A guest has no key: see [`Database::backup_with_key`].
    ///
    /// In a cluster it first waits up to five seconds for all acknowledged commits. If no quorum
    /// confirms that it has them, it logs a warning and writes the data that is here.
    ///
    /// Blocks until the backup is written and flushed. For a file, write to a
    /// [`NewFile`](crate::NewFile), which gets its name only when it is whole and synced.
    /// Transactions continue meanwhile. The versions that they replace stay in memory until the
    /// backup is written, so use a fast destination.
    ///
    /// ```
    /// use quorate::{Backup, Database, Dictionary, Options};
    ///
    /// let ddl = "declare database air; class A { unsigned<4> x; list; };";
    /// let db = Database::open("air", Dictionary::parse(ddl)?, Options::default())?;
    /// let mut file = Vec::new();
    /// let info = db.backup(&mut file)?;
    ///
    /// let copy = Database::restore("air", Backup::read(&file[..])?, Options::default())?;
    /// assert_eq!((copy.visible_index(), copy.state_hash()), (info.index, info.state_hash));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`BackupError::Write`]; the partial backup cannot be restored. A guest with chosen classes
    /// writes nothing, and fails with [`ErrorKind::Unsupported`].
    pub fn backup(&self, to: impl Write) -> Result<BackupInfo, BackupError> {
        BackupInfo::sealing(to, self.backup_key(), |to| self.write_full(to))
    }

    /// As [`Database::backup`], encrypted with this key. [`Backup::read_with_key`] reads it.
    ///
    /// # Errors
    ///
    /// As [`Database::backup`]. A worker whose owner has another key writes nothing, and fails with
    /// [`ErrorKind::InvalidInput`].
    pub fn backup_with_key(&self, to: impl Write, key: &Key) -> Result<BackupInfo, BackupError> {
        BackupInfo::sealing(to, Some(self.given_key(key)), |to| self.write_full(to))
    }

    /// Data that has a PEM file as its key needs its backups. A guest or worker cannot tell.
    fn given_key<'k>(&self, key: &'k Key) -> &'k Key {
        if self.key.as_ref() == Some(key) || self.guest_status().is_some() {
            accept_for_backup(key);
        }
        key
    }

    fn backup_key(&self) -> Option<&Key> {
        if self.inspector.as_ref().is_some_and(|it| it.changed_key().is_some()) {
            warn!(
                "this backup is encrypted with a key that is no longer in the key file. Unless you \
                 have a copy of that key, save another backup with a different key"
            );
        }
        self.key.as_ref()
    }

    /// Waits for the commits of other nodes. A backup with a warning is better than none.
    fn confirm_for_backup(&self) {
        let Ok(connection) = self.connect_internal() else { return };
        let confirmed = match &self.route {
            // The application has stopped this node itself, and saves its last state.
            Route::Cluster { shared, .. } if matches!(shared.ended(), Some(Ok(()))) => return,
            Route::Cluster { shared, .. } if shared.status().is_none() => {
                Err(FreshError::NotListening)
            }
            _ => connection.fresh(Freshness::Linearizable, Some(CONFIRM_LIMIT)),
        };
        if let Err(why) = confirmed {
            warn!(
                reason = why.cause(),
                "this backup may lack acknowledged commits, because no quorum has confirmed its \
                 data. Take another one on a node with a quorum"
            );
        }
    }

    fn write_full(&self, to: &mut dyn Write) -> Result<BackupInfo, BackupError> {
        self.confirm_for_backup();
        if let Some(owner) = self.owner() {
            return owner.backup(self.name(), None, to);
        }
        if self.chosen_classes().is_some() {
            let why = "cannot back up this guest: it holds only some classes, and a backup needs \
                       all of them";
            return Err(io::Error::new(ErrorKind::Unsupported, why).into());
        }
        quorate_durable::backup(self, self.log_writer(), to)
            .inspect(|_| self.note_backup(unix_ms()))
    }

    /// Writes an incremental backup: the commits after `since`, which is the [`BackupInfo::index`]
    /// of the previous backup. It needs a database on disk whose log reaches back that far. The log
    /// keeps at least the last [`checkpoint_bytes`](crate::Durability::checkpoint_bytes) of write
    /// sets, if the application set that or has made a backup while the database was open for
    /// writing. Under `ulimit -v` or `ulimit -d`, only setting it ensures that.
    ///
    /// Blocks as [`Database::backup`] does; commits wait while a part of the log is read.
    ///
    /// # Errors
    ///
    /// [`BackupError`]; if the log does not reach back, or there is none, make a full backup.
    pub fn backup_since(&self, since: Index, to: impl Write) -> Result<BackupInfo, BackupError> {
        BackupInfo::sealing(to, self.backup_key(), |to| self.write_since(since, to))
    }

    /// As [`Database::backup_since`], encrypted with this key.
    ///
    /// # Errors
    ///
    /// As [`Database::backup_since`] and [`Database::backup_with_key`].
    pub fn backup_since_with_key(
        &self,
        since: Index,
        to: impl Write,
        key: &Key,
    ) -> Result<BackupInfo, BackupError> {
        BackupInfo::sealing(to, Some(self.given_key(key)), |to| self.write_since(since, to))
    }

    fn write_since(&self, since: Index, to: &mut dyn Write) -> Result<BackupInfo, BackupError> {
        self.confirm_for_backup();
        if let Some(owner) = self.owner() {
            return owner.backup(self.name(), Some(since), to);
        }
        let log_writer = self.log_writer().ok_or(BackupError::NoLog)?;
        let written = quorate_durable::backup_since(self, log_writer, since, to);
        written.inspect(|_| self.note_backup(unix_ms()))
    }

    /// Tells the database of a backup that was completed at this time, in milliseconds since the
    /// Unix epoch, such as one from before the application's start. The newest time is reported as
    /// [`NodeHealth::last_backup_unix_ms`](crate::NodeHealth::last_backup_unix_ms). A time in the
    /// future counts as now. [`Database::backup`] calls this itself.
    pub fn note_backup(&self, at_unix_ms: u64) {
        self.engine.note_backup(at_unix_ms.min(unix_ms()));
    }

    /// Shows in the status why the last timed backup was not written, with the next step.
    #[doc(hidden)]
    pub fn note_backup_failure(&self, why: Option<String>) {
        if let Some(inspector) = &self.inspector {
            *inspector.backup_failure.lock() = why;
        }
    }

    /// Opens the data directory of a closed standalone database for reading, as for a backup or an
    /// export. Nothing in the data directory is changed, so it may be on a read-only disk. Other
    /// readers can open it at the same time, and a writer cannot. Blocks until all data is read.
    ///
    /// Commits fail with [`CommitError::NotStored`](quorate_engine::CommitError::NotStored), and
    /// [`Database::health`] reports that the storage accepts no writes.
    ///
    /// # Errors
    ///
    /// As [`Database::open`]; [`OpenError::Durable`] if there is no database in the data directory.
    pub fn open_read_only(
        name: &str,
        dictionary: Dictionary,
        params: DatabaseParams,
        folder: &Path,
    ) -> Result<Database, OpenError> {
        Self::read_only(name, dictionary, params, Durability::sync(folder))
    }

    /// [`Database::open_read_only`] for an encrypted data directory.
    ///
    /// # Errors
    ///
    /// As [`Database::open_read_only`].
    pub fn open_read_only_with_key(
        name: &str,
        dictionary: Dictionary,
        params: DatabaseParams,
        folder: &Path,
        key: &Key,
    ) -> Result<Database, OpenError> {
        Self::read_only(name, dictionary, params, Durability::sync(folder).with_key(key.clone()))
    }

    fn read_only(
        name: &str,
        dictionary: Dictionary,
        params: DatabaseParams,
        durability: Durability,
    ) -> Result<Database, OpenError> {
        let (engine, log_writer) =
            quorate_durable::open_read_only(name, dictionary, params, &durability)?;
        let sweeping = Sweeping { is_off: true, ..Sweeping::default() };
        Ok(Database {
            key: durability.key,
            ..Database::alone(engine, Some(Arc::new(log_writer)), sweeping)
        })
    }

    /// Opens a database with the data and the schema of a backup: in memory, or with
    /// [`Options::durable`] in that data directory, which must be empty. Later, open the data
    /// directory with [`Database::open`] like any other.
    ///
    /// Blocks until the backup is read. On disk it is written as a checkpoint and read again, which
    /// takes twice as long; memory holds only one copy of the data at a time.
    ///
    /// With [`ClusterParams`](crate::ClusterParams), a new cluster starts from the backup, with any
    /// list of nodes. One node restores it, or several restore the same one, and the others are
    /// opened as usual, without state. The restoring node with the lowest id waits for all nodes,
    /// as in a cluster that starts empty, and sends them its state. It commits by itself until they
    /// have the state, and with it their rank. Under a supervisor that restarts the application,
    /// use [`Database::open_or_restore`].
    ///
    /// # Errors
    ///
    /// [`OpenError::Restore`] if the backup or the data directory is unusable;
    /// [`ClusterError::Running`] if the cluster exists already; [`ClusterError::BackupsDiffer`] if
    /// another node restores another backup. Otherwise as [`Database::open`].
    pub fn restore(
        name: &str,
        backup: Backup<'_>,
        options: impl Into<Options>,
    ) -> Result<Database, OpenError> {
        Self::sharing(options.into(), |options| Self::restore_data(name, backup, options))
    }

    fn restore_data(
        name: &str,
        backup: Backup<'_>,
        options: Options,
    ) -> Result<Database, OpenError> {
        let dictionary = backup.dictionary().clone();
        if let Some(params) = options.cluster {
            let (checked, durability) = (params.validate()?, options.durability.as_ref());
            let Options { database, sweeping, .. } = options;
            let opening =
                Opening { name, dictionary, database, checked: &checked, durability, sweeping };
            return match opening.clone().open(Start::Backup(Box::new(backup))) {
                Err(Failed { backup: Some(held), .. }) if held.is_shared && held.is_in_use => {
                    if !held.has_seen_founding {
                        warn!("{JOINS_EARLIER_RESTORE}");
                    }
                    opening.open(Start::Joining)
                }
                opened => opened,
            }
            .map_err(|failed| *failed.error);
        }
        if let Some(durability) = &options.durability {
            quorate_durable::restore(name, backup, options.database.clone(), durability)?;
            return Database::open_data(name, dictionary, options);
        }
        let engine = quorate_engine::Database::open(name, dictionary, options.database)?;
        backup.load(&engine.applier())?; // before any sweep, which would take a log index
        Ok(Database::alone(engine, None, options.sweeping))
    }

    /// Opens a node of a cluster, which begins with a backup if none of its nodes has any data. The
    /// same call can be made on any of the nodes or on all, and again after every restart:
    ///
    /// | this node's data directory | the other nodes | the node |
    /// | --- | --- | --- |
    /// | was used before | | is opened as by [`Database::open`]; `backup` is not called |
    /// | is empty | are all empty | restores as by [`Database::restore`] |
    /// | is empty | have a cluster | joins it, and warns unless it has just begun with the backup |
    ///
    /// `dictionary` is the application's own, which may be older or newer than the backup's.
    ///
    /// # Errors
    ///
    /// As [`Database::restore`]; [`ParamsError::NoNodes`] if the options have no cluster.
    pub fn open_or_restore<'b>(
        name: &str,
        dictionary: Dictionary,
        options: impl Into<Options>,
        backup: impl FnOnce() -> Result<Backup<'b>, RestoreError>,
    ) -> Result<Database, OpenError> {
        Self::sharing(options.into(), |options| {
            Self::join_or_restore(name, dictionary, options, backup)
        })
    }

    /// Opens a node in memory again, with a backup of its last state. It joins its cluster if that
    /// runs. Otherwise the newest state among the nodes begins the cluster.
    #[doc(hidden)]
    pub fn reopen(
        name: &str,
        dictionary: Dictionary,
        options: Options,
        last_state: &[u8],
    ) -> Result<Database, OpenError> {
        use ClusterError::{BackupsDiffer, Running};
        if options.durability.is_some() {
            return Self::open(name, dictionary, options); // its data directory has the state
        }
        Self::sharing(options, |Options { database, cluster, sweeping, .. }| {
            let checked = cluster.ok_or(ParamsError::NoNodes)?.validate()?;
            let opening = Opening {
                name,
                dictionary,
                database,
                checked: &checked,
                durability: None,
                sweeping,
            };
            let open = |start| opening.clone().open(start).map_err(|failed| *failed.error);
            let end = Instant::now() + Duration::from_millis(checked.params().connect_timeout_ms);
            loop {
                match open(Start::LastState(Box::new(Backup::read(last_state)?))) {
                    Err(OpenError::Cluster(Running { .. })) => break,
                    Err(OpenError::Cluster(BackupsDiffer { index, own_index, .. }))
                        if index > own_index =>
                    {
                        break;
                    }
                    // The other node gives way.
                    Err(OpenError::Cluster(BackupsDiffer { .. })) if Instant::now() < end => {}
                    opened => return opened,
                }
            }
            open(Start::Joining)
        })
    }

    fn join_or_restore<'b>(
        name: &str,
        dictionary: Dictionary,
        Options { database, cluster, durability, sweeping, .. }: Options,
        backup: impl FnOnce() -> Result<Backup<'b>, RestoreError>,
    ) -> Result<Database, OpenError> {
        let checked = cluster.ok_or(ParamsError::NoNodes)?.validate()?;
        let durability = durability.as_ref();
        let opening =
            Opening { name, dictionary, database, checked: &checked, durability, sweeping };
        let failed = match opening.clone().open(Start::BackupIfEmpty(Box::new(backup))) {
            Ok(database) => return Ok(database),
            Err(failed) => failed,
        };
        let OpenError::Cluster(ClusterError::Running { peer }) = *failed.error else {
            return Err(*failed.error);
        };
        report_joining(failed.backup, peer);
        opening.open(Start::Joining).map_err(|failed| *failed.error)
    }
}

const JOINS_EARLIER_RESTORE: &str = "the backup was not restored on this node: it is joining a \
    running cluster that began with the same backup earlier, and may have changed since. To \
    restore it again, stop all nodes and empty their data directories, which deletes the \
    cluster's current data";

/// Says why a node with a backup joins the cluster of `peer` instead of restoring.
fn report_joining(backup: Option<HeldBackup>, peer: NodeId) {
    match backup.filter(|held| held.is_in_use) {
        Some(held) if held.has_seen_founding => info!(target: "quorate::audit", peer = peer.0,
            "joining the cluster that was restored from this backup"),
        Some(_) => warn!(peer = peer.0, "{JOINS_EARLIER_RESTORE}"),
        None => warn!(
            peer = peer.0,
            "the backup was not restored: this node is joining a running cluster with different \
             data. To restore it, stop all nodes and empty their data directories, which deletes \
             the cluster's current data"
        ),
    }
}

impl From<RestoreError> for OpenError {
    fn from(error: RestoreError) -> OpenError {
        match error {
            // The parameters are at fault, not the backup.
            RestoreError::Open(error) => OpenError::Database(error),
            error => OpenError::Restore(error),
        }
    }
}
