//! Opens the folder of a cluster's node, and puts a damaged log aside.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_durable::{Disks, Durability, DurableError, LOG, Mode};
use quorate_log::{Disk, Home, LogError};
use tracing::warn;

use crate::storage::{DiskWatch, Storage, StorageParams};

/// The file in which Linux identifies the current boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The name of a new log until it replaces a damaged one.
const NEW: &str = "log.new";

/// Opens the folder of a node. A damaged log is put aside: the other nodes have its entries, and
/// this node rejoins as a new incarnation.
pub(crate) fn open(durability: &Durability, watch: &DiskWatch) -> Result<Storage, DurableError> {
    let params = storage_params(durability);
    let folder = &durability.folder;
    let home = Home::open(folder).map_err(DurableError::of_folder(folder, ""))?;
    let Disks { log, checkpoints } = Disks::open(durability)?;
    let disks = watch.over(Disks { log: Arc::clone(&log), checkpoints: checkpoints.clone() });
    let opened = match Storage::open(disks, params) {
        Err(DurableError::Log(damage @ LogError::Damaged { .. })) => {
            let aside = begin_anew(&home, checkpoints, params)?;
            drop(log); // its lock kept other processes from doing the same
            warn!(%damage, aside = %aside.display(), "the log was put aside");
            Storage::open(watch.over(Disks::open(durability)?), params)
        }
        opened => opened,
    };
    let mut storage = opened.map_err(|error| error.in_folder(folder))?;
    if durability.follows_data() {
        storage.follow_data();
    }
    Ok(storage)
}

pub(crate) fn storage_params(durability: &Durability) -> StorageParams {
    StorageParams {
        is_sync: durability.mode == Mode::Sync,
        checkpoint_bytes: durability.checkpoint_bytes,
        boot: boot(),
        log: durability.log_params(),
        #[cfg(feature = "planted-bugs")]
        bug: None,
    }
}

/// Replaces the damaged log with a new log that records the damage, and returns the damaged log's
/// new path. One of the two logs is in place at every moment.
fn begin_anew(
    home: &Home,
    checkpoints: [Arc<dyn Disk>; 2],
    params: StorageParams,
) -> Result<PathBuf, DurableError> {
    let failed = DurableError::of_folder(home.path(), NEW);
    home.remove_folder(NEW).map_err(&failed)?; // from a start that ended here
    let log = checkpoints[0].seal().over(Arc::new(home.folder(NEW).map_err(&failed)?));
    Storage::open_damaged(Disks { log, checkpoints }, params)?;
    home.replace(LOG, NEW).map_err(failed)
}

/// Identifies the current boot of the machine; 0 if that is not possible.
fn boot() -> u128 {
    let text = fs::read_to_string(BOOT_ID).unwrap_or_default();
    u128::from_str_radix(&text.trim().replace('-', ""), 16).unwrap_or(0)
}
