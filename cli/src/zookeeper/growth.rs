//! Turns the data of a standalone server into the import with which an ensemble begins.
//!
//! ```text
//!   quorate  --rename-->  quorate.growing  --write import.backup, rename-->  quorate.standalone
//! ```
//!
//! Each step is atomic and none deletes data. After a kill, `quorate.growing` tells the next start
//! to repeat the second step, or to take the first one back if the server is standalone again.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use quorate::{DurableError, OpenError};
use quorate_coordination::ensemble::{self, EnsembleOptions};
use tracing::info;

use super::failure::Failure;
use super::folder::{self, IMPORT_FILE};
use super::migrate;
use super::settings::{FOLDER, Settings};
use crate::key;

const GROWING: &str = "quorate.growing";
const FORMER: &str = "quorate.standalone";

/// Does nothing unless the folder is, or just was, that of a standalone server.
pub(super) fn prepare(settings: &Settings) -> Result<(), Failure> {
    let Some((data_dir, folder)) = settings.data_dir.as_ref().zip(settings.folder()) else {
        return Ok(());
    };
    let places = [data_dir].into_iter().chain(&settings.log_dir);
    let interrupted = places.map(|dir| dir.join(GROWING)).find(|it| it.exists());
    let import = data_dir.join(IMPORT_FILE);
    let growing = match (interrupted, &settings.ensemble) {
        (Some(growing), None) => {
            folder::delete(&import)?;
            return rename(&growing, &growing.with_file_name(FOLDER));
        }
        (Some(growing), Some(_)) => growing,
        (None, Some(ensemble)) if is_standalone(settings, folder)? => {
            expect_founder(ensemble, &import)?;
            let growing = folder.with_file_name(GROWING);
            rename(folder, &growing)?;
            growing
        }
        (None, _) => return Ok(()),
    };
    let key = migrate::key_of(&settings.database);
    let database = migrate::read_standalone(&growing, key, settings.database.database.clone())?;
    let doing = format!("cannot write {import:?} (the data is unchanged, in {growing:?})");
    migrate::save(&database, data_dir, key).map_err(Failure::io(doing))?;
    drop(database);
    let former = unused_name(&growing);
    rename(&growing, &former)?;
    info!(
        ?former,
        "the ensemble starts with the data of this standalone server. Its former data directory \
         can be deleted once all servers are serving clients"
    );
    Ok(())
}

/// Fails on nothing else: opening the folder gives the better reason.
fn is_standalone(settings: &Settings, folder: &Path) -> Result<bool, Failure> {
    if folder::load_identity(folder)?.is_some() {
        return Ok(false);
    }
    let params = settings.database.database.clone();
    let read =
        key::read_node(folder, ensemble::dictionary(), params, migrate::key_of(&settings.database));
    Ok(matches!(read, Err(OpenError::Durable(DurableError::OfDatabase))))
}

fn expect_founder(ensemble: &EnsembleOptions, import: &Path) -> Result<(), Failure> {
    let remedy = if import.exists() {
        format!(
            "An import also exists. Delete {import:?} to start with the standalone data, or move \
             the directory `quorate` elsewhere to use the import"
        )
    } else if !ensemble.founders.contains(&ensemble.myid) {
        "To keep that data, make this server a participant, and list it in quorate.founders if \
         set. To join without it, move the directory `quorate` elsewhere"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(Failure::Data(format!(
        "cannot start: the data directory belongs to a standalone server. {remedy}"
    )))
}

fn unused_name(beside: &Path) -> PathBuf {
    let names = [FORMER.to_owned()].into_iter().chain((2_u64..).map(|n| format!("{FORMER}.{n}")));
    let mut paths = names.map(|name| beside.with_file_name(name));
    paths.find(|path| !path.exists()).expect("the numbers do not end")
}

fn rename(from: &Path, to: &Path) -> Result<(), Failure> {
    let renamed = fs::rename(from, to).and_then(|()| File::open(to.join(".."))?.sync_all());
    renamed.map_err(Failure::io(format!("cannot rename {from:?} to {to:?} (no data was changed)")))
}
