//! Opening a database: loads the newest intact checkpoint, and replays the log after it.

use std::io;
use std::sync::Arc;

use quorate_engine::{Applier, Database, DatabaseParams, EvolveError, Index, dictionary_digest};
use quorate_log::{Disk, Folder, Home, Log, LogError, ReadFolder, Recovered};
use quorate_planted::plant;
use quorate_schema::Dictionary;
use tracing::{info, warn};

use crate::checkpoint::{Checkpoint, pieces_of};
use crate::keys::wrap_set_aside;
use crate::log_writer::{Files, LogWriter};
use crate::path::Path;
use crate::restore::UNFINISHED;
use crate::schema::{Schema, check_positions};
use crate::schema_change::{SchemaFile, dictionary_after, end_of, is_change, weight_bytes};
use crate::{Durability, DurableError};

/// Where a database is kept: the log, and two checkpoints.
#[derive(Debug)]
pub struct Disks {
    /// For the log.
    pub log: Arc<dyn Disk>,
    /// For the checkpoints.
    pub checkpoints: [Arc<dyn Disk>; 2],
}

/// The name of the log's folder inside the database's folder.
pub const LOG: &str = "log";

/// The folders of the log and of the two checkpoints.
pub const PARTS: [&str; 3] = [LOG, "checkpoint-0", "checkpoint-1"];

/// Opens the database in a folder, or creates an empty one there. Blocks while it reads all the
/// data. The database accepts commits for as long as the [`LogWriter`] lives.
///
/// The schema may be newer than the one that the data was last opened with. The schema change is
/// then applied to the records, if [`Dictionary::diff`] allows it: classes, indexes, and fields
/// that have a default or are nullable may be added, indexes may be removed, types may be widened.
/// From then on the folder has the newer schema. The change needs memory for two copies of all
/// records, and writes the records to disk once before this returns. A power cut at any moment
/// leaves the data either unchanged or completely converted.
///
/// The schema may also be older, as when a release is rolled back. The database then keeps the
/// folder's schema, in which the program finds everything that it declares. See
/// [`Dictionary::for_program`]. If the program's fields have other positions there, it needs
/// [`Durability::fields_by_name()`].
///
/// The schema may drop classes and fields (`drop`), which loses their values. Renamed classes and
/// fields (`was`) stay as they are on disk: only this program sees them under the new names.
///
/// # Errors
///
/// [`DurableError`]. Nothing on disk is lost. [`DurableError::Evolve`] lists the differences of a
/// newer schema and says why the change is impossible; the data is then unchanged.
pub fn open(
    name: &str,
    dictionary: Dictionary,
    params: DatabaseParams,
    durability: &Durability,
) -> Result<(Database, LogWriter), DurableError> {
    let opened = open_on(name, dictionary, params, durability, Disks::open(durability)?);
    opened.map_err(|error| in_folder(error, durability))
}

/// Opens the existing database in the folder of `durability`, and changes nothing there. Commits
/// and schema changes are refused. Other readers may have the folder open too, but no writer.
///
/// # Errors
///
/// As [`open`]; [`DurableError::Folder`] if there is no database.
pub fn open_read_only(
    name: &str,
    dictionary: Dictionary,
    params: DatabaseParams,
    durability: &Durability,
) -> Result<(Database, LogWriter), DurableError> {
    let folder = &durability.folder;
    Home::existing(&folder.join(LOG)).map_err(DurableError::of_folder(folder, LOG))?;
    let disks =
        Disks::read(folder)?.unlock(durability.key.as_ref(), durability.former_key.as_ref());
    let loaded = disks.and_then(|disks| load(name, dictionary, params, durability, disks));
    let Loaded { path, database, files, .. } = loaded.map_err(|why| in_folder(why, durability))?;
    let log_writer = LogWriter::refusing(path, database.applier(), files.log);
    Ok((database, log_writer))
}

pub(crate) fn in_folder(error: DurableError, durability: &Durability) -> DurableError {
    match error {
        DurableError::Log(error @ LogError::Damaged { .. }) => {
            DurableError::Damaged { folder: durability.folder.clone(), error }
        }
        error => error.in_folder(&durability.folder),
    }
}

impl Disks {
    /// Opens the disks in a folder for reading. They discard all writes, and a missing one is
    /// empty. No process can open the folder for writing until they are dropped.
    ///
    /// # Errors
    ///
    /// [`DurableError::Folder`].
    pub fn read(folder: &std::path::Path) -> Result<Disks, DurableError> {
        let [log, a, b] = PARTS.map(|part| -> Result<Arc<dyn Disk>, DurableError> {
            let opened = ReadFolder::open(&folder.join(part));
            Ok(Arc::new(opened.map_err(DurableError::of_folder(folder, part))?))
        });
        Ok(Disks { log: log?, checkpoints: [a?, b?] })
    }

    /// Opens the disks in the folder of `durability`. They are locked by this process until they
    /// are dropped.
    ///
    /// # Errors
    ///
    /// [`DurableError::Folder`]; as [`Disks::unlock`].
    pub fn open(durability: &Durability) -> Result<Disks, DurableError> {
        let Durability { folder, key, former_key, .. } = durability;
        let disks = Disks::lock(durability)?.unlock(key.as_ref(), former_key.as_ref());
        let disks = disks.map_err(|error| error.in_folder(folder))?;
        if former_key.is_some() {
            wrap_set_aside(folder, disks.log.seal());
        }
        Ok(disks)
    }

    /// As [`Disks::open`], without a look at keys.
    pub(crate) fn lock(durability: &Durability) -> Result<Disks, DurableError> {
        let folder = |part: &str| -> Result<Arc<dyn Disk>, DurableError> {
            let opened = Folder::open(durability.folder.join(part));
            plant!(durability, Log(bug), opened = opened.map(|disk| disk.planted(Some(bug))));
            Ok(Arc::new(opened.map_err(DurableError::of_folder(&durability.folder, part))?))
        };
        let [log, a, b] = PARTS;
        Ok(Disks { log: folder(log)?, checkpoints: [folder(a)?, folder(b)?] })
    }
}

/// [`open`] on any disks; the folder of `durability` is not looked at.
///
/// # Errors
///
/// As [`open`].
pub fn open_on(
    name: &str,
    dictionary: Dictionary,
    params: DatabaseParams,
    durability: &Durability,
    disks: Disks,
) -> Result<(Database, LogWriter), DurableError> {
    let disks = disks.with_key_of(durability)?;
    let disk = Arc::clone(&disks.log);
    let watch = crate::FileWatch::of(&disks);
    let Loaded { path, database, mut files, recovered, schema, mut now } =
        load(name, dictionary, params, durability, disks)?;
    let (applier, since) = (database.applier(), now.since);
    let is_newer = schema.as_ref().is_some_and(|schema| schema.since < since);
    plant!(durability, SchemaEarly, is_newer = false);
    if is_newer {
        write_checkpoint(&applier, &mut files)?;
    }
    let beginning = (files.log.range().0 == 1).then_some(Index(0));
    let starts = files.checkpoints.iter().filter_map(|checkpoint| checkpoint.index);
    now.keep_starts(&starts.chain(beginning).collect::<Vec<_>>());
    now.keep(schema.as_ref(), &*disk, &mut files.log, &recovered.state)?;
    if now.earliest() > Index(0)
        && files.checkpoints.iter().any(|checkpoint| checkpoint.index.is_none())
    {
        // The log is useless before the schema change, so both checkpoints must be newer.
        files.grown_bytes = u64::MAX;
    }
    let log_writer = LogWriter::start(
        path,
        applier,
        (files, SchemaFile { disk, schema: now }),
        watch,
        durability,
    );
    let log_writer = log_writer.map_err(|error| {
        if error.kind() == io::ErrorKind::OutOfMemory {
            return DurableError::Memory;
        }
        // Not with the system's `WouldBlock`, which here means that another process has the folder.
        let source = io::Error::other(format!("cannot start the log writer thread: {error}"));
        DurableError::Folder { folder: durability.folder.clone(), source }
    })?;
    Ok((database, log_writer))
}

/// A database with the data of its folder.
struct Loaded {
    path: Arc<Path>,
    database: Database,
    files: Files,
    recovered: Recovered,
    /// The schema that the folder has, and the one that it needs for new commits.
    schema: Option<Schema>,
    now: Schema,
}

/// Reads the data, and converts it in memory if the program's schema is newer.
fn load(
    name: &str,
    dictionary: Dictionary,
    params: DatabaseParams,
    durability: &Durability,
    disks: Disks,
) -> Result<Loaded, DurableError> {
    let mut origin = [0; 16];
    getrandom::fill(&mut origin).map_err(|error| DurableError::Unfit { why: error.to_string() })?;
    let path = Arc::new(Path::new(u128::from_le_bytes(origin)));
    let mut database = Database::open_with(name, dictionary, params, Arc::clone(&path) as _)?;
    let params = durability.log_params();
    let disk = Arc::clone(&disks.log);
    let (log, recovered) = Log::open(disks.log, params)?;
    if recovered.state == UNFINISHED {
        return Err(DurableError::Unfinished);
    }
    if !is_of_database(&recovered.state) {
        return Err(DurableError::OfNode);
    }
    let [a, b] = disks.checkpoints.map(|disk| Checkpoint::open(disk, params));
    let mut files = Files { log, checkpoints: [a?, b?], grown_bytes: 0 };

    let mut schema = Schema::find(&*disk, &recovered.state, database.dictionary())?;
    let has_data = !is_empty(&files);
    if schema.is_none() && has_data {
        return Err(Schema::missing(&*disk));
    }
    let kept = schema.as_mut().filter(|_| has_data);
    let program = match &kept {
        Some(kept) => kept.meaning_of(database.dictionary())?,
        None => database.dictionary().clone(),
    };
    let opened = kept.map(|kept| kept.dictionary_for(&program));
    if let Some(opened) = opened.filter(|opened| opened != database.dictionary()) {
        if !durability.fields_by_name {
            check_positions(&program, &opened)?;
        }
        info!(
            name,
            "the stored schema has additions or other names compared with the application's"
        );
        let params = database.params().clone();
        drop(database); // its addresses are wanted
        database = Database::open_with(name, opened, params, Arc::clone(&path) as _)?;
    }
    let since = take_in(&database, &mut files, schema.as_ref())?;
    let now = Schema::new(database.dictionary(), since)
        .opened_by(&program, schema.as_ref().filter(|_| has_data));
    log_opening(name, database.applier().applied(), recovered.was_cut);
    Ok(Loaded { path, database, files, recovered, schema, now })
}

fn log_opening(name: &str, index: Index, was_cut: bool) {
    if was_cut {
        warn!(
            name,
            last_index = index.0,
            "discarded an unreadable write at the end of the log. Either a power cut interrupted \
             it, or it was damaged later and may have held acknowledged commits"
        );
    }
    info!(name, index = index.0, cut = was_cut, "opened from disk");
}

/// True if a log with this state belongs to a standalone database. Its state is a schema digest
/// with an optional log index, or the mark of a restore. A node's state is longer.
pub fn is_of_database(state: &[u8]) -> bool {
    state.len() <= 24
}

/// Loads the data on disk into an empty database. Returns the log index from which all data has the
/// database's schema.
fn take_in(
    database: &Database,
    files: &mut Files,
    schema: Option<&Schema>,
) -> Result<Index, DurableError> {
    let applier = database.applier();
    let Some(schema) = schema else { return Ok(Index(0)) }; // there is nothing yet
    if dictionary_digest(&schema.dictionary) == dictionary_digest(database.dictionary()) {
        recover(&applier, files, schema)?;
        return Ok(schema.since);
    }
    if schema.since == Index(0) && is_empty(files) {
        return Ok(Index(0)); // nothing was ever committed, so any dictionary will do
    }
    evolve(database, files, schema)
}

fn is_empty(files: &Files) -> bool {
    files.log.range() == (1, 1) && files.checkpoints.iter().all(|one| one.index.is_none())
}

/// Converts the data on disk to the newer schema of `database`. The schema change takes the next
/// log index, which is returned.
fn evolve(database: &Database, files: &mut Files, schema: &Schema) -> Result<Index, DurableError> {
    let diff = schema.dictionary.diff(database.dictionary());
    if !diff.is_applicable() {
        return Err(EvolveError::Refused(diff).into()); // before all is read
    }
    let (params, nobody) = (database.params().clone(), Arc::new(Path::new(0)));
    let dictionary = schema.dictionary.clone();
    let older = Database::open_with(database.name(), dictionary, params, nobody)?.applier();
    recover(&older, files, schema)?;
    let strict = database.dictionary().clone().strict_for(&schema.dictionary);
    for warning in older.database().warnings_of_conversion(&strict) {
        warn!("{warning}");
    }
    let index = older.applied().next();
    let applier = database.applier();
    let evolved = applier.evolve(&older.image_stream(), index)?;
    drop(older); // its memory is wanted
    applier.install_built(evolved)?;
    info!(index = index.0, "the schema change is applied to the data");
    Ok(index)
}

/// Writes the first checkpoint under a newer schema. It is not used until the schema file is
/// replaced: until then the other checkpoint and the log hold everything under the older schema.
fn write_checkpoint(applier: &Applier, files: &mut Files) -> Result<(), LogError> {
    let [a, b] = &mut files.checkpoints;
    let (oldest, newest) = if b.index < a.index { (b, a) } else { (a, b) };
    oldest.write(applier.applied(), applier.image_stream(), || {})?;
    newest.index = None;
    Ok(())
}

/// Loads the newest checkpoint, and then the log, into a database of the folder's schema.
fn recover(applier: &Applier, files: &mut Files, schema: &Schema) -> Result<(), DurableError> {
    let digest = applier.dictionary_digest();
    install(applier, &mut files.checkpoints, files.log.range().0, schema)?;
    files.grown_bytes = apply(applier, &files.log, schema.since)?;
    let index = applier.applied();
    if index < schema.since || applier.dictionary_digest() != digest {
        let why = format!(
            "the log ends at index {index}, but the schema change at index {} is missing",
            schema.since
        );
        return Err(DurableError::Unfit { why });
    }
    Ok(())
}

/// Loads the newest intact checkpoint from which the log continues, which begins at `first`.
fn install(
    applier: &Applier,
    checkpoints: &mut [Checkpoint; 2],
    first: u64,
    schema: &Schema,
) -> Result<(), DurableError> {
    for checkpoint in &mut *checkpoints {
        checkpoint.index = checkpoint.index.filter(|index| schema.covers(*index));
    }
    let mut by_age: Vec<&mut Checkpoint> = checkpoints.iter_mut().collect();
    by_age.sort_by_key(|checkpoint| std::cmp::Reverse(checkpoint.index));
    let mut why = "there is none".to_owned();
    for checkpoint in by_age {
        let Some(index) = checkpoint.index.filter(|index| first <= index.next().0) else {
            continue;
        };
        match take_schema_at(applier, schema, index).and_then(|()| checkpoint.install(applier)) {
            Ok(_) => return Ok(()),
            Err(error) if error.is_no_memory() => return Err(error),
            Err(error) => {
                warn!(index = index.0, %error, "a checkpoint cannot be used");
                why = error.to_string();
                checkpoint.index = None; // the next one is written here, not over a good one
            }
        }
    }
    if first == 1 && schema.covers(Index(0)) {
        take_schema_at(applier, schema, Index(0))
    } else {
        Err(DurableError::NoCheckpoint { first, why })
    }
}

/// Gives an empty database the schema that the data had at `index`.
fn take_schema_at(applier: &Applier, schema: &Schema, index: Index) -> Result<(), DurableError> {
    let dictionary = schema.dictionary_at(index).ok_or(DurableError::Newer)?;
    if dictionary_digest(&dictionary) == applier.dictionary_digest() {
        return Ok(());
    }
    let small = DatabaseParams::default().with_segment_size_bytes(1 << 20);
    let empty = Database::open(applier.database().name(), dictionary, small)?.applier();
    let mut builder = applier.image_builder_of(Arc::clone(empty.dictionary()));
    pieces_of(empty.image_stream()).try_for_each(|piece| builder.push(piece.as_ref()))?;
    applier.adopt_built(builder)?;
    Ok(())
}

/// Applies the log's entries after the checkpoint; returns their size in bytes. The newest schema
/// change is at `since`.
fn apply(applier: &Applier, log: &Log, since: Index) -> Result<u64, DurableError> {
    let (next, end) = (applier.applied().next().0, end_of(log, since));
    let (mut entries, mut bytes) = ((next..end).zip(log.entries(next)), 0);
    loop {
        let mut stop = Ok(None);
        let write_sets = entries.by_ref().map_while(|(expected, entry)| {
            let (index, _, entry) = entry.map_err(|error| stop = Err(error)).ok()?;
            assert_eq!(index, expected, "the log has no gaps");
            if is_change(&entry) {
                stop = Ok(Some((Index(index), entry)));
                return None;
            }
            bytes += entry.len() as u64;
            Some(entry)
        });
        let replayed = applier.replay_all(write_sets);
        replayed.map_err(|error| DurableError::of_entry(applier.applied().next().0, error))?;
        let Some((index, entry)) = stop? else { break };
        bytes += change(applier, index, &entry, since)?;
    }
    // Publish only now: published data would be copied before each change.
    applier.publish();
    Ok(bytes)
}

/// Makes a logged schema change again; returns its weight in bytes.
fn change(
    applier: &Applier,
    index: Index,
    entry: &[u8],
    since: Index,
) -> Result<u64, DurableError> {
    if index > since {
        return Err(DurableError::NoSchema); // commits follow it, so the file is outdated
    }
    let to = Arc::new(dictionary_after(applier.dictionary(), entry).ok_or(DurableError::Newer)?);
    let bytes = weight_bytes(applier, entry, &to);
    applier.switch_schema(index, &to).map_err(|error| match error {
        EvolveError::Memory => DurableError::Memory, // the program's schema is not at fault
        error => error.into(),
    })?;
    applier.publish(); // frees the state before it
    Ok(bytes)
}
