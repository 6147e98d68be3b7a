//! Reading the data in the folder of a stopped node, without its cluster.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_durable::{Disks, Durability, DurableError, LOG};
use quorate_engine::DatabaseParams;
use quorate_log::{Folder, Key, Untouched};
use quorate_schema::Dictionary;

use super::{Database, OpenError};
use crate::disk;
use crate::replica::Stored;
use crate::storage::{Past, Storage};

/// The data of a stopped node, with its whole log applied.
///
/// A node learns of a commit after it has stored it, so the end of its log is applied too. That end
/// may hold transactions whose outcome no caller has received.
#[derive(Debug)]
#[non_exhaustive]
pub struct StoppedNode {
    /// A copy of the data, as a standalone in-memory database.
    pub database: Database,
    /// The cluster that the node belongs to.
    pub cluster_id: u128,
    /// The epoch's counter, and the term and position of the log's last entry. Among the nodes of a
    /// quorum, the node with the greatest value has every acknowledged commit.
    pub position: (u64, u64, u64),
    /// False if the node may have lost entries that it had confirmed, as in a power cut without
    /// synchronous writes.
    pub is_whole: bool,
}

impl StoppedNode {
    /// Reads a node's data directory, and blocks meanwhile. No data in the data directory is
    /// changed.
    ///
    /// # Errors
    ///
    /// [`OpenError::Durable`] if the node runs, or its data directory is damaged or holds no state;
    /// with [`DurableError::OfDatabase`] if the data directory is that of a standalone database.
    pub fn read(
        folder: &Path,
        dictionary: Dictionary,
        params: DatabaseParams,
    ) -> Result<Self, OpenError> {
        Self::load(open_untouched(folder, None)?, dictionary, params)
    }

    /// [`StoppedNode::read`] for an encrypted data directory.
    ///
    /// # Errors
    ///
    /// As [`StoppedNode::read`].
    pub fn read_with_key(
        folder: &Path,
        dictionary: Dictionary,
        params: DatabaseParams,
        key: &Key,
    ) -> Result<Self, OpenError> {
        Self::load(open_untouched(folder, Some(key))?, dictionary, params)
    }

    /// Reads the data directory of a node that stopped with
    /// [`ClusterError::Contradicted`](crate::ClusterError::Contradicted), with the schema that is
    /// stored in it. Returns `None` for the data directory of any other node.
    ///
    /// # Errors
    ///
    /// As [`StoppedNode::read`].
    pub fn read_contradicted(
        folder: &Path,
        params: DatabaseParams,
    ) -> Result<Option<Self>, OpenError> {
        Self::load_contradicted(open_untouched(folder, None)?, params)
    }

    /// [`StoppedNode::read_contradicted`] for an encrypted data directory.
    ///
    /// # Errors
    ///
    /// As [`StoppedNode::read`].
    pub fn read_contradicted_with_key(
        folder: &Path,
        params: DatabaseParams,
        key: &Key,
    ) -> Result<Option<Self>, OpenError> {
        let mut found = Self::load_contradicted(open_untouched(folder, Some(key))?, params)?;
        if let Some(node) = &mut found {
            node.database.key = Some(key.clone()); // so that its backups are encrypted too
        }
        Ok(found)
    }

    fn load_contradicted(
        storage: Storage,
        params: DatabaseParams,
    ) -> Result<Option<Self>, OpenError> {
        if !storage.is_contradicted() {
            return Ok(None);
        }
        let dictionary = storage.dictionary()?;
        Self::load(storage, dictionary, params).map(Some)
    }

    fn load(
        mut storage: Storage,
        dictionary: Dictionary,
        params: DatabaseParams,
    ) -> Result<Self, OpenError> {
        let name = dictionary.name().to_owned();
        let database =
            Database::open(&name, dictionary, super::Options::from(params).sweeping(false))?;
        let applier = database.applier();
        let mut stored = storage.peek(&applier)?;
        let applied = stored.apply_log(&applier, database.dictionary());
        applied.map_err(|error| DurableError::of_entry(stored.last.next().0, error))?;
        let Stored { head, last, .. } = stored;
        Ok(Self {
            cluster_id: head.genesis.cluster_id,
            position: (head.epoch.counter, head.last_term.0, last.0),
            is_whole: matches!(storage.past(), Past::Same { .. }) && !storage.is_cut(),
            database,
        })
    }
}

pub(super) fn open_untouched(folder: &Path, key: Option<&Key>) -> Result<Storage, OpenError> {
    // Opening would create a missing folder.
    if !folder.join(LOG).is_dir() {
        return Err(DurableError::of_folder(folder, LOG)(io::ErrorKind::NotFound.into()).into());
    }
    let durability = Durability::sync(folder);
    let checkpoints = Disks::read(folder)?.checkpoints;
    // Only this kind of disk tells a node's own log from a copy.
    let log = Folder::open(folder.join(LOG)).map_err(DurableError::of_folder(folder, LOG))?;
    let disks = Disks { log: Arc::new(Untouched(Arc::new(log))), checkpoints };
    let opened = disks
        .unlock(key, None)
        .and_then(|disks| Storage::open(disks, disk::storage_params(&durability)));
    Ok(opened.map_err(|error| error.in_folder(folder))?)
}
