//! `quorate backup`: of a running cluster, and the subcommands save, verify, inspect and restore.

mod cluster;
pub(crate) mod options;

use std::error::Error;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use quorate::doctor::{self, DoctorError};
use quorate::{
    Backup, BackupInfo, Database, DatabaseParams, Dictionary, Durability, Index, NewFile, Options,
    StoppedNode,
};

pub(crate) use self::cluster::of_cluster;
use self::options::{Action, ActionOptions, BackupOptions};
use crate::report::{self, Done, at};
use crate::source::{self, of_node};

/// Runs a subcommand of `quorate backup`.
pub(crate) fn run(options: &ActionOptions) -> u8 {
    // Memory is taken as it is used; this is only the limit.
    let params = DatabaseParams::default().with_segment_size_bytes(options.memory << 30);
    let done = match &options.action {
        Action::Save { folder: Some(folder), file, since, .. } => {
            save(folder, file, since.map(Index), params)
        }
        Action::Save { folder: None, file, attach, cluster, .. } => {
            let (file, attach, node) = (file.clone(), attach.clone(), cluster.clone());
            let options = BackupOptions { file, attach, force: false, require_quorum: false, node };
            return of_cluster(&options);
        }
        Action::Verify { files } => verify(files, params),
        Action::Inspect { file } => inspect(file),
        Action::Restore { files, into, to } => restore(files, into, to.map(Index), params),
    };
    report::finish(done)
}

/// Whether `--attach`, `--node` or its environment variable names a running database.
pub(crate) fn has_node(options: &BackupOptions) -> bool {
    options.attach.is_some() || source::address(&options.node).is_some()
}

/// Reads a database alone, or a contradicted node. The folder of any other node may lack commits,
/// and its cluster can be asked instead.
fn read_folder(folder: &Path, params: DatabaseParams) -> Result<Database, Box<dyn Error>> {
    if !folder.join("log").is_dir() {
        return Err(format!("there is no database in the folder {}", folder.display()).into());
    }
    let schema = folder.join("log/schema");
    if !schema.exists() && matches!(doctor::examine(folder), Err(DoctorError::OtherKind)) {
        let node = StoppedNode::read_contradicted(folder, params)?;
        return Ok(node.ok_or_else(|| of_node(folder))?.database);
    }
    let text = fs::read_to_string(&schema).map_err(|error| at(&schema, &error))?;
    let dictionary = Dictionary::parse_kept(&text).map_err(|error| at(&schema, &error))?;
    let name = dictionary.name().to_owned();
    Ok(Database::open_read_only(&name, dictionary, params, folder)?)
}

fn save(folder: &Path, file: &Path, since: Option<Index>, params: DatabaseParams) -> Done {
    let database = read_folder(folder, params)?;
    let mut to = NewFile::create(file).map_err(|error| at(file, &error))?;
    let saved = match since {
        None => database.backup(&mut to),
        Some(since) => database.backup_since(since, &mut to),
    };
    let info = saved?;
    to.keep().map_err(|error| at(file, &error))?;
    Ok(told(&info))
}

fn verify(files: &[PathBuf], params: DatabaseParams) -> Done {
    let backup = read(files)?;
    let info = backup.verify(params)?;
    Ok(format!("{}\nit is whole", told(&info)))
}

fn inspect(file: &Path) -> Done {
    let backup = read(&[file.to_owned()])?;
    Ok(format!("{}\n\n{}", told(backup.info()), backup.dictionary().to_declared_ddl().trim_end()))
}

fn restore(files: &[PathBuf], into: &Path, to: Option<Index>, params: DatabaseParams) -> Done {
    let mut backup = read(files)?;
    if let Some(index) = to {
        backup = backup.up_to(index);
    }
    let name = backup.info().name.clone();
    let options = Options::from(params).durable(Durability::sync(into)).sweeping(false);
    let database = Database::restore(&name, backup, options)?;
    let index = database.visible_index();
    Ok(format!("database {name:?} is in {}, at transaction {index}", into.display()))
}

/// Opens the first file as a backup and appends the others to it.
fn read(files: &[PathBuf]) -> Result<Backup<'static>, Box<dyn Error>> {
    let one = |file: &PathBuf| {
        if file.as_os_str() == "-" && !file.exists() {
            return Backup::read(std::io::stdin()).map_err(|error| at(file, &error));
        }
        let opened = File::open(file).map_err(|error| at(file, &error))?;
        Backup::read(opened).map_err(|error| at(file, &error))
    };
    let (first, others) = files.split_first().ok_or("there is no file")?;
    let mut backup = one(first)?;
    for file in others {
        backup = backup.then(one(file)?).map_err(|error| at(file, &error))?;
    }
    Ok(backup)
}

fn told(info: &BackupInfo) -> String {
    let BackupInfo { name, since, index, state_hash, .. } = info;
    let what = match since {
        None => "full backup".to_owned(),
        Some(since) => format!("increment behind transaction {since}"),
    };
    format!("{what} of database {name:?}, up to transaction {index}, state {state_hash:032x}")
}
