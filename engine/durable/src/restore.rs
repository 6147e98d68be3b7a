//! Restoring a backup into a folder, as the first checkpoint of an otherwise new database.
//!
//! Until the checkpoint is written, a mark in the log's state prevents opening the folder: a
//! partial or empty database must not be mistaken for the restored one.

use std::sync::Arc;

use quorate_engine::{Database, DatabaseParams, Index};
use quorate_log::{Entry, Log};

use crate::Durability;
use crate::backup::{Backup, RestoreError};
use crate::checkpoint::Checkpoint;
use crate::recovery::Disks;
use crate::schema::Schema;

/// The log's state during a restore. It is shorter than any schema digest.
pub(crate) const UNFINISHED: &[u8] = b"restoring";

/// Restores a backup into an empty folder, to be opened with [`open`](crate::open) and the backup's
/// schema or a newer one. Blocks until the data is on stable storage. One copy of the data is in
/// memory meanwhile, for which `params` must have room.
///
/// # Errors
///
/// [`RestoreError`]. The folder is unchanged or, if its disk failed, cannot be opened until a
/// backup is restored into it.
pub fn restore(
    name: &str,
    backup: Backup<'_>,
    params: DatabaseParams,
    durability: &Durability,
) -> Result<Index, RestoreError> {
    restore_on(name, backup, params, durability, Disks::open(durability)?)
}

/// [`restore`] on any disks; the folder of `durability` is not looked at.
///
/// # Errors
///
/// As [`restore`].
pub fn restore_on(
    name: &str,
    backup: Backup<'_>,
    params: DatabaseParams,
    durability: &Durability,
    disks: Disks,
) -> Result<Index, RestoreError> {
    let disks = disks.with_key_of(durability)?;
    let log_params = durability.log_params();
    let disk = Arc::clone(&disks.log);
    let (mut log, recovered) = Log::open(disks.log, log_params)?;
    let [a, b] = disks.checkpoints;
    let (mut first, second) = (Checkpoint::open(a, log_params)?, Checkpoint::open(b, log_params)?);
    let was_restoring = recovered.state == UNFINISHED;
    let is_empty = recovered.state.is_empty()
        && log.range() == (1, 1)
        && first.index.or(second.index).is_none();
    if !is_empty && !was_restoring {
        return Err(RestoreError::NotEmpty);
    }
    let schema = Schema::new(backup.dictionary(), Index(0));
    let database = Database::open(name, backup.dictionary().clone(), params)?;
    let applier = database.applier();
    log.save_state(UNFINISHED)?;
    let loaded = backup.load(&applier);
    if loaded.is_err() {
        log.save_state(&recovered.state)?; // a damaged backup changes nothing
    }
    let index = loaded?;
    first.write(index, applier.image_stream(), || {})?;
    if index > Index(0) {
        // Start the log here, so that it is not mistaken for a log with the whole history.
        log.begin_anew(index.0, &[Entry { term: 0, bytes: &[] }])?;
        log.sync()?;
    }
    schema.keep(None, &*disk, &mut log, UNFINISHED)?;
    Ok(index)
}
