//! The subcommands of `quorate backup`: save, verify, inspect and restore.
//!
//! The backup of a running cluster is made in [`shell::backup`].

pub(crate) mod options;

use std::error::Error;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use quorate::doctor::{self, DoctorError};
use quorate::{
    Backup, BackupInfo, Database, DatabaseParams, Dictionary, Durability, Index, NewFile, Options,
    StoppedNode,
};

use self::options::{Action, ActionOptions};
use crate::report::{self, Done, at};
use crate::shell::{self, options::BackupOptions};

/// Runs a subcommand of `quorate backup`.
pub(crate) fn run(options: &ActionOptions) -> u8 {
    // Memory is taken as it is used; this is only the limit.
    let params = DatabaseParams::default().with_segment_size_bytes(options.memory << 30);
    let done = match &options.action {
        Action::Save { folder: Some(folder), file, since, .. } => {
            save(folder, file, since.map(Index), params)
        }
        Action::Save { folder: None, file, cluster, .. } => {
            let (file, node) = (file.clone(), cluster.clone());
            return shell::backup(&BackupOptions { file, force: false, node });
        }
        Action::Verify { files } => verify(files, params),
        Action::Inspect { file } => inspect(file),
        Action::Restore { files, into, to } => restore(files, into, to.map(Index), params),
    };
    report::finish(done)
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
    let dictionary = Dictionary::parse(&text).map_err(|error| at(&schema, &error))?;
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
    Ok(format!("{}\n\n{}", told(backup.info()), backup.dictionary().to_ddl().trim_end()))
}

fn restore(files: &[PathBuf], into: &Path, to: Option<Index>, params: DatabaseParams) -> Done {
    let mut backup = read(files)?;
    if let Some(index) = to {
        backup = backup.up_to(index);
    }
    let name = backup.info().name.clone();
    let options = Options::from(params).durable(Durability::sync(into));
    let database = Database::restore(&name, backup, options)?;
    let index = database.visible_index();
    Ok(format!("database {name:?} is in {}, at transaction {index}", into.display()))
}

/// Opens the first file as a backup and appends the others to it.
fn read(files: &[PathBuf]) -> Result<Backup<'static>, Box<dyn Error>> {
    let one = |file: &PathBuf| {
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

/// The refusal of a node's folder, with the commands that reach its data.
pub(crate) fn of_node(folder: &Path) -> String {
    format!(
        "the folder {} is that of a cluster's node, not of a database alone; no data was changed. \
         While the node runs, use quorate shell --node ADDR or quorate backup --node ADDR FILE",
        folder.display()
    )
}

pub(crate) fn told(info: &BackupInfo) -> String {
    let BackupInfo { name, since, index, state_hash, .. } = info;
    let what = match since {
        None => "full backup".to_owned(),
        Some(since) => format!("increment behind transaction {since}"),
    };
    format!("{what} of database {name:?}, up to transaction {index}, state {state_hash:032x}")
}
