//! Opens the folder of a cluster's node, and puts aside the data that the node gives up.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use quorate_durable::{
    BEFORE_RECOVERY, Disks, Durability, DurableError, FileWatch, LOG, Mode, PARTS,
};
use quorate_log::{Disk, Folder, Home, LogError};
use tracing::warn;

use crate::disk_watch::DiskWatch;
use crate::storage::{Ending, Storage, StorageParams};

/// The file in which Linux identifies the current boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The name of a new log until it replaces a damaged one.
const NEW: &str = "log.new";

/// Opens the folder of a node. A damaged log is put aside: the node keeps the entries before the
/// damage, and rejoins as a new incarnation.
pub(crate) fn open(
    durability: &Durability,
    watch: &DiskWatch,
) -> Result<(Storage, FileWatch), DurableError> {
    let params = storage_params(durability);
    let folder = &durability.folder;
    let home = Home::open(folder).map_err(DurableError::of_folder(folder, ""))?;
    let Disks { log, checkpoints } = Disks::open(durability)?;
    let open = |disks: Disks| {
        let files = FileWatch::of(&disks);
        Storage::open(watch.over(disks), params).map(|storage| (storage, files))
    };
    let opened = match open(Disks { log: Arc::clone(&log), checkpoints: checkpoints.clone() }) {
        Err(DurableError::Log(damage @ LogError::Damaged { .. })) => {
            let aside = begin_anew(&home, checkpoints, params)?;
            drop(log); // its lock kept other processes from doing the same
            warn!(%damage, aside = %aside.display(),
                "the log is damaged and was moved aside. This node keeps the entries before the \
                 damage, and must get the rest from the other nodes");
            if let Err(error) = keep_intact(durability, &aside) {
                warn!(%error, "not all entries before the damage could be kept");
            }
            open(Disks::open(durability)?)
        }
        opened => opened,
    };
    let (mut storage, files) = opened.map_err(|error| error.in_folder(folder))?;
    if durability.follows_data() {
        storage.follow_data();
    }
    Ok((storage, files))
}

/// Copies the node's files, before the state of this newer epoch replaces them. The copy is marked
/// as contradicted: `quorate backup save` reads it, and no node starts from it.
pub(crate) fn set_aside(durability: &Durability, epoch: u64) -> Result<(), LogError> {
    let mark = |folder: &Path| -> Result<(), DurableError> {
        let mut copy = durability.clone();
        copy.folder = folder.to_owned();
        let mut storage = Storage::open(Disks::open(&copy)?, storage_params(&copy))?;
        Ok(storage.close(Ending::Contradicted)?)
    };
    let name = format!("{BEFORE_RECOVERY}{epoch}");
    Home::existing(&durability.folder)
        .and_then(|home| home.copy(&PARTS, &name, |copy| mark(copy).map_err(io::Error::other)))
        .map_err(LogError::disk("copying the data from before the recovery"))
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

fn keep_intact(durability: &Durability, aside: &Path) -> Result<(), DurableError> {
    let disks = Disks::open(durability)?;
    let damaged = Folder::open(aside).map_err(DurableError::of_folder(aside, ""))?;
    let damaged = disks.log.seal().over(Arc::new(damaged));
    Ok(Storage::open(disks, storage_params(durability))?.keep_intact(damaged)?)
}

/// Identifies the current boot of the machine; 0 if that is not possible.
fn boot() -> u128 {
    let text = fs::read_to_string(BOOT_ID).unwrap_or_default();
    u128::from_str_radix(&text.trim().replace('-', ""), 16).unwrap_or(0)
}
