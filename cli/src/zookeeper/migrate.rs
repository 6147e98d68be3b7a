//! `quorate zookeeper import` and `export`, and the first start after an import.
//!
//! An import leaves an ordinary backup in `dataDir`. The server that finds it begins the ensemble
//! with it, once all other founders are there without data or with an equal import, and then
//! deletes it.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt as _};
use std::path::{Path, PathBuf};

use quorate::{
    Backup, ClusterError, Database, DatabaseParams, DurableError, Key, NewFile, OpenError, Options,
    RestoreError, StoppedNode,
};
use quorate_coordination::migration::{self, ImportOptions, Report};
use tracing::info;

use super::failure::{Failure, KEY_PROPERTY, refuse};
use super::folder::{self, IMPORT_FILE};
use super::settings::{FOLDER, Settings};
use crate::key::{self, KeyFile};
use crate::output;
use quorate_coordination::ensemble;

const DATABASE: &str = "zookeeper";

/// A note in `dataDir`: all data in the folder comes from the import that it describes. So a server
/// that is killed before it has deleted the import goes on by itself.
const BEGUN: &str = "import.begun";

#[derive(clap::Subcommand, Clone, Debug)]
pub(super) enum Migration {
    /// Import the data of a stopped ZooKeeper, on one server of the new ensemble
    #[command(after_help = "Example:\n  quorate zookeeper import /var/lib/zookeeper")]
    Import(Import),
    /// Export the data of stopped servers, or of a backup, as a ZooKeeper snapshot
    #[command(after_help = "Example:\n  quorate zookeeper export /var/lib/zookeeper --into back")]
    Export(Export),
}

#[derive(clap::Args, Clone, Debug)]
pub(super) struct Import {
    /// ZooKeeper's dataDir; its files are only read
    #[arg(value_name = "DATADIR")]
    data_dir: PathBuf,

    /// ZooKeeper's dataLogDir, if it has one
    #[arg(long, value_name = "DIR", env = "QUORATE_LOG_DIR")]
    log_dir: Option<PathBuf>,

    /// The dataDir of the new server [default: DATADIR]
    #[arg(long, value_name = "DIR", env = "QUORATE_INTO")]
    into: Option<PathBuf>,

    /// Read and check everything, print the last zxid, and write nothing
    #[arg(long, env = "QUORATE_CHECK")]
    check: bool,

    /// Accept a snapshot without any transaction log
    #[arg(long, env = "QUORATE_WITHOUT_LOGS")]
    without_logs: bool,

    /// Accept a znode tree that does not match ZooKeeper's digest
    #[arg(long, env = "QUORATE_IGNORE_DIGEST")]
    ignore_digest: bool,

    #[command(flatten)]
    key: KeyFile,

    #[command(flatten)]
    limit: Limit,
}

#[derive(clap::Args, Clone, Debug)]
pub(super) struct Export {
    /// A backup file, or a server's dataDir (its dataLogDir, if it has one). With several servers
    /// of one ensemble, the most recent data is used
    #[arg(value_name = "SOURCE", required = true)]
    sources: Vec<PathBuf>,

    /// ZooKeeper's dataDir, where version-2 is created
    #[arg(long, value_name = "DIR", env = "QUORATE_INTO")]
    into: PathBuf,

    #[command(flatten)]
    key: KeyFile,

    #[command(flatten)]
    limit: Limit,
}

#[derive(clap::Args, Clone, Debug)]
struct Limit {
    /// Memory limit for one copy of the znode tree, in GiB: 1 to 32, or up to 1024GiB
    #[arg(long, value_name = "GIB", env = "QUORATE_MEMORY", default_value_t = 32)]
    #[arg(value_parser = crate::sizes::gibibytes)]
    memory: u64,
}

impl Migration {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Import(import) => import.run(),
            Self::Export(export) => export.run(),
        }
    }
}

impl Import {
    fn run(&self) -> Result<(), Failure> {
        let key = self.key.read().or_else(refuse)?;
        let above = self.data_dir.ends_with("version-2").then(|| self.data_dir.join(".."));
        let into = self.into.as_ref().or(above.as_ref()).unwrap_or(&self.data_dir);
        let file = into.join(IMPORT_FILE);
        let mut earlier = vec![file.clone(), into.join(FOLDER)];
        if self.into.is_none() {
            earlier.extend(self.log_dir.iter().map(|dir| dir.join(FOLDER)));
        }
        if let Some(earlier) = earlier.iter().find(|path| path.exists() && !self.check) {
            return Err(Failure::Data(format!(
                "nothing was imported: {earlier:?} already exists, and an import starts a new \
                 ensemble. Move it elsewhere, or choose another directory with --into"
            )));
        }
        let mut options = ImportOptions::new(&self.data_dir);
        options.log_dir = self.log_dir.clone();
        options.allows_no_logs = self.without_logs;
        options.ignores_digest = self.ignore_digest;
        options.memory_bytes = self.limit.memory << 30;
        let (database, report) = migration::import(&options, ensemble::dictionary())?;
        if self.check {
            tell(&report, "the files can be imported; nothing was written");
            return Ok(());
        }
        let doing = format!("nothing was imported: cannot write {file:?}");
        save(&database, into, key.as_ref()).map_err(Failure::io(doing))?;
        let next = "start this server, and the other servers without data and without an import";
        tell(&report, &format!("wrote {file:?}; {next}"));
        Ok(())
    }
}

/// A server must never find half a file, so the file gets its name last.
pub(super) fn save(database: &Database, into: &Path, key: Option<&Key>) -> io::Result<()> {
    DirBuilder::new().mode(0o700).recursive(true).create(into)?;
    let mut file = NewFile::replacing(into.join(IMPORT_FILE))?;
    let written = match key {
        Some(key) => database.backup_with_key(&mut file, key),
        None => database.backup(&mut file),
    };
    written.map_err(io::Error::other)?;
    file.keep()
}

impl Export {
    fn run(&self) -> Result<(), Failure> {
        let params = DatabaseParams::default().with_segment_size_bytes(self.limit.memory << 30);
        let report = migration::export(&self.read(params)?, &self.into)?;
        let next = "give every ZooKeeper server a copy of it, and none of its old logs";
        tell(&report, &format!("wrote {:?}; {next}", self.into.join("version-2")));
        Ok(())
    }

    fn read(&self, params: DatabaseParams) -> Result<Database, Failure> {
        let key = self.key.read().or_else(refuse)?;
        let mut newest: Option<StoppedNode> = None;
        for source in &self.sources {
            let failed = |error: Failure| {
                Failure::Data(format!("{source:?} was not exported: {}", error.naming(key::OPTION)))
            };
            let node = match read_source(source, &self.key, key.as_ref(), params.clone())
                .map_err(failed)?
            {
                Source::Alone(database) if self.sources.len() == 1 => return Ok(database),
                Source::Node(node) if newest.iter().all(|it| it.cluster_id == node.cluster_id) => {
                    node
                }
                _ => return refuse("multiple sources must all be servers of the same ensemble"),
            };
            let (epoch, term, entry) = node.position;
            output::line(&format!("{source:?} ends at epoch {epoch}, term {term}, entry {entry}"));
            if !node.is_whole {
                output::line("note: that server may have lost writes, so name all other servers");
            }
            newest = newest.into_iter().chain([node]).max_by_key(|node| node.position);
        }
        output::line(
            "note: the export has every acknowledged write if the sources include the last \
             leader, or a majority of the voting servers",
        );
        Ok(newest.expect("a source is a required argument").database)
    }
}

enum Source {
    Alone(Database),
    Node(StoppedNode),
}

fn read_source(
    source: &Path,
    key_file: &KeyFile,
    key: Option<&Key>,
    params: DatabaseParams,
) -> Result<Source, Failure> {
    if source.is_file() {
        let options = Options::from(params).sweeping(false);
        let backup = read_backup(source, key)?;
        key_file.expect_used_by(&backup).or_else(refuse)?;
        return Ok(Source::Alone(Database::restore(DATABASE, backup, options)?));
    }
    let places = [source.join(FOLDER), source.to_owned()];
    let Some(folder) = places.iter().find(|folder| folder.join("checkpoint-0").is_dir()) else {
        return refuse(
            "it has no directory `quorate` with data. Pass a dataDir, a dataLogDir or a backup \
             file",
        );
    };
    match key::read_node(folder, ensemble::dictionary(), params.clone(), key) {
        Err(OpenError::Durable(DurableError::OfDatabase)) => {
            Ok(Source::Alone(read_standalone(folder, key, params)?))
        }
        node => Ok(Source::Node(node?)),
    }
}

pub(super) fn read_standalone(
    folder: &Path,
    key: Option<&Key>,
    params: DatabaseParams,
) -> Result<Database, Failure> {
    // Opening with our own dictionary would add its classes to another program's folder.
    let schema = folder.join("log/schema");
    let text = key::schema_text(folder, key).map_err(OpenError::from)?;
    let dictionary = quorate::Dictionary::parse(&text)
        .map_err(|error| Failure::Data(format!("{schema:?}: {error}")))?;
    Ok(key::open_read_only(DATABASE, dictionary, params, folder, key)?)
}

pub(super) fn key_of(options: &Options) -> Option<&Key> {
    options.durability.as_ref()?.key.as_ref()
}

fn read_backup(file: &Path, key: Option<&Key>) -> Result<Backup<'static>, Failure> {
    let opened = File::open(file).map_err(Failure::io(format!("cannot read {file:?}")))?;
    Ok(key::read_backup(opened, key).map_err(OpenError::from)?)
}

fn tell(report: &Report, outcome: &str) {
    let Report { totals, last_zxid, new_zxid, notes, .. } = report;
    output::line(&format!(
        "{} znodes ({} ephemeral), {} sessions, {} quotas\nlast zxid {last_zxid:#x}; new writes \
         follow {new_zxid:#x}",
        totals.znodes, totals.ephemerals, totals.sessions, totals.quotas
    ));
    notes.iter().for_each(|note| output::line(&format!("note: {note}")));
    output::line(outcome);
}

/// Opens the server's database, from the import if one waits in `dataDir`.
pub(super) fn open(settings: &Settings, options: Options) -> Result<Database, Failure> {
    let plain = |options| Ok(Database::open(DATABASE, ensemble::dictionary(), options)?);
    let Some(data_dir) = &settings.data_dir else { return plain(options) };
    let (file, note) = (data_dir.join(IMPORT_FILE), data_dir.join(BEGUN));
    let Ok(metadata) = fs::metadata(&file) else {
        note.exists().then(|| folder::delete(&note)).transpose()?;
        return plain(options);
    };
    expect_no_later_log(&file, settings.log_dir.as_ref().unwrap_or(data_dir))?;
    info!(?file, "starting with imported data");
    let mark = format!("{} {}.{}\n", metadata.len(), metadata.mtime(), metadata.mtime_nsec());
    if !folder::has_data(settings) {
        folder::save(data_dir, BEGUN, mark.as_bytes())?;
    }
    let was_empty = fs::read_to_string(&note).is_ok_and(|text| text == mark);
    let database = restore(&file, options, was_empty).map_err(|failure| explain(&file, failure))?;
    // A second use would bring back old data after the loss of a folder.
    folder::delete(&file)?;
    folder::delete(&note).map(|()| database)
}

/// Waits for the other founders in one go. A server whose import equals another's gets the tree
/// from that one, and after an interruption it would take their ensemble for a foreign one.
fn restore(file: &Path, options: Options, was_empty: bool) -> Result<Database, Failure> {
    match Database::restore(DATABASE, read_backup(file, key_of(&options))?, options.clone()) {
        // The last process ended just after the ensemble had begun.
        Err(OpenError::Restore(RestoreError::NotEmpty)) if was_empty => {
            Ok(Database::open(DATABASE, ensemble::dictionary(), options)?)
        }
        restored => Ok(restored?),
    }
}

/// Detects a stale import, such as from a rehearsal, after which ZooKeeper has written more.
fn expect_no_later_log(file: &Path, log_dir: &Path) -> Result<(), Failure> {
    let modified = |path: &Path| fs::metadata(path).and_then(|it| it.modified()).ok();
    let entries = fs::read_dir(log_dir.join("version-2")).into_iter().flatten().flatten();
    let mut logs = entries.map(|it| it.path()).filter(|it| it.file_stem() == Some("log".as_ref()));
    match logs.find(|log| modified(log) > modified(file)) {
        None => Ok(()),
        Some(log) => Err(Failure::Data(format!(
            "cannot start: the import is out of date, because {log:?} was written after it. Stop \
             ZooKeeper, delete {file:?} and import again"
        ))),
    }
}

const TWO_IMPORTS: &str = "another server also has an import. Keep the import with the highest \
                           last zxid, and delete this file on all other servers";

fn explain(file: &Path, failure: Failure) -> Failure {
    let Failure::Open(error) = &failure else { return failure };
    let reason = match error {
        // Choosing one of the imports could drop writes that only another one has.
        OpenError::Cluster(ClusterError::BackupsDiffer { .. }) => TWO_IMPORTS,
        OpenError::Cluster(ClusterError::Running { .. }) => {
            "the other servers already form an ensemble. To join it without the imported data, \
             delete this file. To replace its data, stop them and move their `quorate` directories \
             elsewhere"
        }
        OpenError::Restore(RestoreError::NotEmpty) => {
            "this server already has data. To keep that data, delete this file. To replace it, \
             move the directory `quorate` elsewhere on all servers"
        }
        OpenError::Restore(error) => &key::naming(KEY_PROPERTY, error),
        _ => return failure,
    };
    Failure::Data(format!("{file:?} was not used, and no data was changed: {reason}"))
}
