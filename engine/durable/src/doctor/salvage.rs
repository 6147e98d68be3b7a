//! Salvaging a damaged database: writes a new log from an unbroken part of the old one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_engine::Index;
use quorate_log::{Disk, Entry, Key, Log, Params};

use super::{DoctorError, Survey, Verdict, Way, closed, logged};
use crate::recovery::{Disks, LOG};
use crate::schema::Schema;
use crate::schema_change::{dictionary_after, is_change};

/// The folder of the new log, until it is in place.
const NEW: &str = "log.salvaged";

/// The length of the new log's files: small, as the total to be written is unknown.
const FILE_BYTES: u64 = 4 << 20;

/// The result of [`salvage`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Salvaged {
    /// The newest transaction that is left.
    pub index: Index,
    /// The first and the last transaction of each readable part that was given up because an
    /// earlier transaction is missing. Unreadable transactions are lost too.
    pub given_up: Vec<(Index, Index)>,
    /// Where the damaged parts are now.
    pub aside: Vec<PathBuf>,
}

/// Repairs a damaged database so that it can be opened, without the transactions after the damage.
/// The damaged log and checkpoints are renamed, not deleted. Does nothing if the database can be
/// opened as it is.
///
/// Blocks until the new log is on stable storage. Needs as much disk space as the log's entries
/// take.
///
/// # Errors
///
/// [`DoctorError`]; the data directory is as it was.
pub fn salvage(folder: &Path) -> Result<Salvaged, DoctorError> {
    salvage_as(folder, None)
}

/// [`salvage`] for an encrypted data directory. The new log is encrypted too.
///
/// # Errors
///
/// As [`salvage`].
pub fn salvage_with_key(folder: &Path, key: &Key) -> Result<Salvaged, DoctorError> {
    salvage_as(folder, Some(key))
}

fn salvage_as(folder: &Path, key: Option<&Key>) -> Result<Salvaged, DoctorError> {
    let (home, disks) = closed(folder, key)?;
    let failed = |source| DoctorError::Replace { folder: folder.to_owned(), source };
    let survey = Survey::of(&disks)?;
    if let Verdict::Whole(index) | Verdict::Usable(index) = survey.verdict() {
        return Ok(Salvaged { index, given_up: Vec::new(), aside: Vec::new() });
    }
    if home.has_folder(NEW) {
        // Left by an interrupted salvage. It may hold the log that was damaged then.
        home.set_aside(NEW).map_err(failed)?;
    }
    let disk = Arc::new(home.folder(NEW).map_err(failed)?);
    let mut salvaged = save(&survey, &disks, disk)?;
    for (number, checkpoint) in survey.checkpoints.iter().enumerate() {
        if checkpoint.damage.is_some() {
            let aside = home.set_aside(&format!("checkpoint-{number}"));
            salvaged.aside.push(aside.map_err(failed)?);
        }
    }
    salvaged.aside.push(home.replace(LOG, NEW).map_err(failed)?);
    Ok(salvaged)
}

/// [`salvage`] on any disks: writes a log to `new` that is meant to replace the log of `disks`.
///
/// # Errors
///
/// As [`salvage`].
#[doc(hidden)]
pub fn salvage_on(disks: &Disks, new: Arc<dyn Disk>) -> Result<Salvaged, DoctorError> {
    save(&Survey::of(disks)?, disks, new)
}

fn save(survey: &Survey, old: &Disks, new: Arc<dyn Disk>) -> Result<Salvaged, DoctorError> {
    let way = survey.furthest().filter(|_| survey.verdict() != Verdict::Unfinished);
    let Way { index, part } = way.ok_or(DoctorError::NothingLeft)?;
    let new = old.log.seal().over(new);
    Log::copy_others(&*old.log, &*new)?;
    let params = Params { file_bytes: FILE_BYTES, ..Params::default() };
    let mut log = Log::open_or_begin(Arc::clone(&new), params)?;
    let part = part.map(|part| &survey.parts[part]).filter(|part| part.range().1 > index.0);
    match part {
        Some(part) => part.copy_to(&mut log)?,
        // Only the checkpoint is left, and the log must not look as if it began at the start.
        None => log.begin_anew(index.0, &[Entry { term: 0, bytes: &[] }])?,
    }
    log.sync()?;
    match survey.schema.as_ref().filter(|schema| index < schema.since) {
        Some(newer) => schema_at(newer, part, index)?.keep(None, &*new, &mut log, &[])?,
        None => log.save_state(survey.parts.first().map_or(&[], |part| part.state()))?,
    }
    let behind =
        |(first, last): (Index, Index)| (last > index).then_some((first.max(index.next()), last));
    let logged = survey.parts.iter().rev().filter_map(|part| logged(part, survey.since));
    Ok(Salvaged { index, given_up: logged.filter_map(behind).collect(), aside: Vec::new() })
}

/// The schema at `index`, if the changes after it are given up.
fn schema_at(newer: &Schema, part: Option<&Log>, index: Index) -> Result<Schema, DoctorError> {
    let mut schema = newer.taken_back(index).ok_or(DoctorError::NothingLeft)?;
    let Some(part) = part else { return Ok(schema) };
    for entry in part.entries(part.range().0.max(schema.since.next().0)) {
        let (at, _, entry) = entry?;
        if at <= index.0 && is_change(&entry) {
            let to = dictionary_after(&schema.dictionary, &entry);
            schema = schema.changed(&to.ok_or(DoctorError::NothingLeft)?, Index(at));
        }
    }
    Ok(schema)
}
