//! `quorate backup`: of a running cluster, and the subcommands save, verify, inspect and restore.

mod cluster;
mod node_log;
pub(crate) mod options;

use std::error::Error;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate::doctor::{self, DoctorError};
use quorate::{
    Backup, BackupInfo, Database, DatabaseParams, Dictionary, DurableError, Index, Key, NewFile,
    NodeLog, Options, RestoreError, StoppedNode,
};

pub(crate) use self::cluster::of_cluster;
use self::options::{Action, ActionOptions, BackupOptions, Keys};
use crate::key::{self, KeyFile};
use crate::output;
use crate::report::{self, Done, at};
use crate::source::of_node;

/// Runs a subcommand of `quorate backup`.
pub(crate) fn run(options: &ActionOptions) -> u8 {
    // Memory is taken as it is used; this is only the limit.
    let params = DatabaseParams::default().with_segment_size_bytes(options.memory << 30);
    let done = match &options.action {
        Action::Save { folder: Some(folder), file, since, to, key, .. } => {
            save(folder, file, (since.map(Index), to.map(Index)), key, params)
        }
        Action::Save { folder: None, file, attach, cluster, key, .. } => {
            let (file, attach, node) = (file.clone(), attach.clone(), cluster.clone());
            let options = BackupOptions {
                file,
                attach,
                force: false,
                require_quorum: false,
                key: key.clone(),
                node,
            };
            return of_cluster(&options);
        }
        Action::Verify { files, keys } => verify(files, keys, params),
        Action::Inspect { file, key } => inspect(file, key, params),
        Action::Restore { files, into, to, keys } => {
            restore(files, keys, into, to.map(Index), params)
        }
    };
    report::finish(done.map_err(|error| key::explain(&*error).into()))
}

/// Whether `--attach`, `--node` or its environment variable names a running database.
pub(crate) fn has_node(options: &BackupOptions) -> bool {
    options.attach.is_some() || options.node.named().is_some()
}

fn is_of_node(folder: &Path) -> bool {
    !folder.join("log/schema").exists()
        && matches!(doctor::examine(folder), Err(DoctorError::OtherKind))
}

/// Refuses the folder of a running node, which `is_of_node` cannot examine.
fn expect_stopped(folder: &Path) -> Result<(), Box<dyn Error>> {
    if folder.join("log/schema").exists() {
        return Ok(());
    }
    match doctor::examine(folder) {
        Err(DoctorError::Folder(DurableError::Folder { source, .. }))
            if source.kind() == ErrorKind::WouldBlock =>
        {
            let folder = folder.display();
            Err(format!("cannot read the log in {folder}: its node is running. Stop it first")
                .into())
        }
        _ => Ok(()),
    }
}

/// Reads a database alone, or a contradicted node. The folder of any other node may lack commits,
/// and its cluster can be asked instead.
fn read_folder(
    folder: &Path,
    key: Option<&Key>,
    params: DatabaseParams,
) -> Result<Database, Box<dyn Error>> {
    if !folder.join("log").is_dir() {
        return Err(format!("there is no database in {}", folder.display()).into());
    }
    let schema = folder.join("log/schema");
    if is_of_node(folder) {
        let node = match key {
            Some(key) => StoppedNode::read_contradicted_with_key(folder, params, key)?,
            None => StoppedNode::read_contradicted(folder, params)?,
        };
        return Ok(node.ok_or_else(|| of_node(folder))?.database);
    }
    let text = key::schema_text(folder, key)?;
    let dictionary = Dictionary::parse_kept(&text).map_err(|error| at(&schema, &error))?;
    let name = dictionary.name().to_owned();
    Ok(key::open_read_only(&name, dictionary, params, folder, key)?)
}

fn save(
    folder: &Path,
    file: &Path,
    (since, last): (Option<Index>, Option<Index>),
    key: &KeyFile,
    params: DatabaseParams,
) -> Done {
    let key = key.read()?;
    if since.or(last).is_some() && is_of_node(folder) {
        return node_log::save(NodeLog::open(folder, params, key.as_ref()), file, since, last);
    }
    if last.is_some() {
        expect_stopped(folder)?;
        let why = "--to needs the data directory of a cluster node. For a standalone database, \
                   save an increment with --since, and pass --to to `quorate backup restore`";
        return Err(format!("no backup was written: {why}").into());
    }
    let database = read_folder(folder, key.as_ref(), params)?;
    let mut to = NewFile::create(file).map_err(|error| at(file, &error))?;
    let saved = match since {
        None => database.backup(&mut to),
        Some(since) => database.backup_since(since, &mut to),
    };
    let info = saved?;
    to.keep().map_err(|error| at(file, &error))?;
    Ok(told(&info))
}

fn verify(files: &[PathBuf], keys: &Keys, params: DatabaseParams) -> Done {
    let (backup, key) = read(files, keys)?;
    if key.is_some() && !backup.is_encrypted() {
        let why = "not verified: the backup is not encrypted, so the key cannot authenticate it";
        return Err(format!("{why}. To check only for damage, omit the key").into());
    }
    let info = backup.verify(params)?;
    Ok(format!("{}\nit is whole", told(&info)))
}

fn inspect(file: &Path, key: &KeyFile, params: DatabaseParams) -> Done {
    if file.is_dir() && is_of_node(file) {
        return node_log::list(file, key.read()?.as_ref(), params);
    }
    expect_stopped(file)?;
    let backup = read_one(file, key.read()?.as_ref(), &key.replaced())?;
    key.expect_used_by(&backup)?;
    Ok(format!("{}\n\n{}", told(backup.info()), backup.dictionary().to_declared_ddl().trim_end()))
}

fn restore(
    files: &[PathBuf],
    keys: &Keys,
    into: &Path,
    to: Option<Index>,
    params: DatabaseParams,
) -> Done {
    let (mut backup, key) = read(files, keys)?;
    if key.is_some() && !backup.is_encrypted() {
        output::note("note: a backup is not encrypted, but the new data directory will be");
    }
    if let Some(index) = to {
        backup = backup.up_to(index);
    }
    let name = backup.info().name.clone();
    let options =
        Options::from(params).durable(key::durability(into, key.as_ref())).sweeping(false);
    let database = Database::restore(&name, backup, options)?;
    let index = database.visible_index();
    Ok(format!("database {name:?} is in {}, at transaction {index}", into.display()))
}

fn read_one(
    file: &Path,
    key: Option<&Key>,
    former: &[Key],
) -> Result<Backup<'static>, Box<dyn Error>> {
    let refused = |error| format!("{}: {}", file.display(), key::explain(&error)).into();
    if file.as_os_str() == "-" && !file.exists() {
        return key::read_backup(std::io::stdin(), key).map_err(refused);
    }
    let opened = File::open(file).map_err(|error| at(file, &error))?;
    match key::read_backup(opened, key) {
        // The bytes of a pipe can be read only once.
        Err(RestoreError::WrongKey) if !former.is_empty() && file.is_file() => {
            read_one(file, former.first(), &former[1..])
        }
        read => read.map_err(refused),
    }
}

/// Opens the first file as a backup and appends the others to it. Also returns the present key.
fn read(files: &[PathBuf], keys: &Keys) -> Result<(Backup<'static>, Option<Key>), Box<dyn Error>> {
    let (key, former) = (keys.key.read()?, key::read(keys.former_key_file.as_deref())?);
    if key.is_none() && former.is_some() {
        return Err("--former-key-file has no effect without --key-file".into());
    }
    let former = Vec::from_iter(former.into_iter().chain(keys.key.replaced()));
    let one = |file| read_one(file, key.as_ref(), &former);
    let (first, others) = files.split_first().ok_or("no backup file specified")?;
    let mut backup = one(first)?;
    for file in others {
        backup = backup.then(one(file)?).map_err(|error| at(file, &error))?;
    }
    Ok((backup, key))
}

fn told(info: &BackupInfo) -> String {
    let BackupInfo { name, since, index, state_hash, .. } = info;
    let what = match since {
        None => "full backup".to_owned(),
        Some(since) => format!("increment behind transaction {since}"),
    };
    format!("{what} of database {name:?}, up to transaction {index}, state {state_hash:032x}")
}
