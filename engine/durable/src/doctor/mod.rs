//! The doctor: reports the intact and the damaged parts in the folder of a database that cannot be
//! opened, and on request salvages as much as possible.
//!
//! ```text
//!   log           1 .............. 499   (damage)   521 ................ 1000
//!   checkpoint-0            300
//!   checkpoint-1                                           700
//!
//!   saved:        checkpoint-1, then 701 to 1000: nothing is lost
//! ```
//!
//! Opening refuses any damage to the log that could hide a loss, and never guesses. The doctor
//! instead looks for the path that reaches furthest: from an intact checkpoint, or from the
//! beginning, along an unbroken part of the log. Transactions after the end of that path are given
//! up. Examining changes nothing on disk; salvaging writes a new log and keeps the old one under
//! another name.
//!
//! The doctor checks batches and pieces only by their checksums. Checking their content needs the
//! schema, and happens when the database is opened. So an encrypted folder can be examined without
//! its key. With the key, changes that were made on purpose are found too.

mod salvage;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_engine::Index;
use quorate_log::{Disk, Home, Key, Log, LogError, Params, Seal, Untouched};
use thiserror::Error;

use crate::checkpoint::Checkpoint;
use crate::recovery::{Disks, PARTS, is_of_database};
use crate::restore::UNFINISHED;
use crate::schema::Schema;
use crate::schema_change::end_of;
use crate::{Durability, DurableError};

pub use salvage::{Salvaged, salvage, salvage_on, salvage_with_key};

/// The findings about the data directory of a database.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Examination {
    /// The damage to the log, if any: the file, the offset, and the last transaction before it.
    pub log_damage: Option<LogError>,
    /// The first and the last transaction of each part of the log that can be read, oldest first.
    pub logged: Vec<(Index, Index)>,
    /// The two checkpoints.
    pub checkpoints: [CheckpointFound; 2],
    /// The conclusion.
    pub verdict: Verdict,
    /// The data directory is encrypted.
    pub is_encrypted: bool,
}

/// The findings about one checkpoint.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CheckpointFound {
    /// The newest transaction in it; none if it cannot be used, or was not written yet.
    pub index: Option<Index>,
    /// The damage to it, if any.
    pub damage: Option<LogError>,
}

/// Whether the data directory of a database can be opened or salvaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// Everything is intact, up to this log index.
    Whole(Index),
    /// A checkpoint is damaged. The database can still be opened at this log index, and will write
    /// a new checkpoint.
    Usable(Index),
    /// The database cannot be opened. [`salvage`] recovers it up to this log index.
    Salvageable(Index),
    /// The database cannot be opened, and no state can be recovered: only a backup helps.
    Lost,
    /// A restore into the data directory did not finish. The backup must be restored again.
    Unfinished,
}

/// Why a data directory was not examined or salvaged. The data directory is unchanged.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DoctorError {
    /// There is no database.
    #[error("there is no database in the directory {}", .0.display())]
    NoDatabase(PathBuf),
    /// The data directory does not belong to a standalone database.
    #[error(
        "the data directory does not belong to a standalone database. A cluster node gets missing \
         data from the other nodes"
    )]
    OtherKind,
    /// The data directory cannot be used.
    #[error(transparent)]
    Folder(DurableError),
    /// The disk failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// No state can be recovered from the data directory.
    #[error("no state of the database can be recovered from the data directory. Restore a backup")]
    NothingLeft,
    /// The new log was written but could not be put in place.
    #[error(
        "cannot replace the damaged files in {folder}: {source}. No data was discarded. Fix the \
         cause, then retry"
    )]
    Replace {
        /// The data directory.
        folder: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
}

/// Examines the data directory of a closed database. Blocks while it reads the whole data
/// directory.
///
/// # Errors
///
/// [`DoctorError`], if there is no database or a process has it open.
pub fn examine(folder: &Path) -> Result<Examination, DoctorError> {
    existing(folder)?;
    let disks = Disks::read(folder).map_err(DoctorError::Folder)?;
    match disks.unlock(None, None) {
        Err(DurableError::KeyNeeded) => examine_on(&disks.sealed(&Seal::Blind)),
        plain => examine_on(&plain.map_err(refusal)?),
    }
}

/// As [`examine`], and checks that all of an encrypted data directory was written with its key.
///
/// # Errors
///
/// As [`examine`]; [`DoctorError::Folder`] if the key is not that of the data directory.
pub fn examine_with_key(folder: &Path, key: &Key) -> Result<Examination, DoctorError> {
    existing(folder)?;
    examine_on(&Disks::read(folder).and_then(|it| it.unlock(Some(key), None)).map_err(refusal)?)
}

fn refusal(error: DurableError) -> DoctorError {
    match error {
        DurableError::Log(error) => DoctorError::Log(error),
        error => DoctorError::Folder(error),
    }
}

/// [`examine`] on any disks.
///
/// # Errors
///
/// As [`examine`].
#[doc(hidden)]
pub fn examine_on(disks: &Disks) -> Result<Examination, DoctorError> {
    Ok(Survey::of(disks)?.examination())
}

/// Opens the folder and the disks of a database that exists and is not open elsewhere.
fn closed(folder: &Path, key: Option<&Key>) -> Result<(Home, Disks), DoctorError> {
    let home = existing(folder)?;
    let disks = Disks::lock(&Durability::sync(folder)).map_err(DoctorError::Folder)?;
    Ok((home, disks.unlock(key, None).map_err(refusal)?))
}

fn existing(folder: &Path) -> Result<Home, DoctorError> {
    let home = Home::existing(folder).ok();
    let home = home.filter(|home| PARTS.iter().any(|part| home.has_folder(part)));
    home.ok_or_else(|| DoctorError::NoDatabase(folder.to_owned()))
}

/// The readable parts of a folder.
struct Survey {
    log_damage: Option<LogError>,
    /// Unbroken parts of the log, the newest first.
    parts: Vec<Log>,
    checkpoints: [CheckpointFound; 2],
    /// The log index of the last schema change. Older data can serve as a start only if the schema
    /// file still has its schema.
    since: Index,
    schema: Option<Schema>,
    seal: Seal,
}

/// A path from a checkpoint, or from the beginning, along a part of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Way {
    /// The log index that it reaches.
    index: Index,
    /// The part of the log, if any.
    part: Option<usize>,
}

impl Survey {
    fn of(disks: &Disks) -> Result<Survey, DoctorError> {
        let [a, b] = &disks.checkpoints;
        let checkpoints = [look_at_checkpoint(a)?, look_at_checkpoint(b)?];
        let params = Params::default();
        let opened = if Log::is_there(&*disks.log)? {
            Log::open(Arc::new(Untouched(Arc::clone(&disks.log))), params)
        } else {
            Err(LogError::Damaged { file: "state".into(), offset: 0, last_good: 0 })
        };
        let seal = disks.log.seal().clone();
        let opened = opened.and_then(|(log, _)| {
            let forged = seal.key().and_then(|_| log.entries(0).find_map(Result::err));
            forged.map_or(Ok(log), Err)
        });
        let (log_damage, parts) = match opened {
            Ok(log) => (None, vec![log]),
            Err(damage @ LogError::Damaged { .. }) => {
                let parts = match Log::remains(Arc::clone(&disks.log), params) {
                    Err(LogError::Damaged { .. }) => Vec::new(),
                    parts => parts?,
                };
                (Some(damage), parts)
            }
            Err(error) => return Err(error.into()),
        };
        if !parts.iter().all(|part| is_of_database(part.state())) {
            return Err(DoctorError::OtherKind);
        }
        let since = Schema::since(&*disks.log, parts.first().map_or(&[], |part| part.state()))?;
        Ok(Survey {
            log_damage,
            parts,
            checkpoints,
            since,
            seal,
            schema: Schema::kept(&*disks.log)?,
        })
    }

    fn examination(self) -> Examination {
        let verdict = self.verdict();
        let logged = self.parts.iter().rev().filter_map(|part| logged(part, self.since)).collect();
        let Survey { log_damage, checkpoints, seal, .. } = self;
        let is_encrypted = !matches!(seal, Seal::Plain);
        Examination { log_damage, logged, checkpoints, verdict, is_encrypted }
    }

    fn verdict(&self) -> Verdict {
        if self.parts.iter().any(|part| part.state() == UNFINISHED) {
            return Verdict::Unfinished;
        }
        let has_damage = self.checkpoints.iter().any(|checkpoint| checkpoint.damage.is_some());
        match self.furthest() {
            None => Verdict::Lost,
            Some(Way { index, part: Some(_) })
                if self.log_damage.is_none() && index >= self.since =>
            {
                if has_damage {
                    Verdict::Usable(index)
                } else {
                    Verdict::Whole(index)
                }
            }
            Some(Way { index, .. }) => Verdict::Salvageable(index),
        }
    }

    /// The path that reaches furthest; in a tie, the one along the newer part.
    fn furthest(&self) -> Option<Way> {
        let whole = self.checkpoints.iter().filter_map(|checkpoint| checkpoint.index);
        let along = |from: Index| {
            let reached = self.parts.iter().enumerate().rev().filter_map(move |(part, log)| {
                let (first, end) = (log.range().0, end_of(log, self.since));
                let index = Index(from.0.max(end - 1));
                (first <= from.next().0).then_some(Way { index, part: Some(part) })
            });
            let stays = (from > Index(0)).then_some(Way { index: from, part: None });
            reached.chain(stays)
        };
        let is_known = |from: &Index| {
            // Without the key, the earlier schemas cannot be looked up.
            matches!(self.seal, Seal::Blind)
                || *from >= self.since
                || self.schema.as_ref().is_some_and(|schema| schema.covers(*from))
        };
        let ways = whole.chain([Index(0)]).filter(is_known).flat_map(along);
        ways.max_by_key(|way| (way.index, way.part.is_some(), std::cmp::Reverse(way.part)))
    }
}

/// The first and the last transaction of a log, if it has any.
fn logged(log: &Log, since: Index) -> Option<(Index, Index)> {
    let (mut first, end) = (log.range().0, end_of(log, since));
    // An empty entry stands for the backup from which the database was restored.
    if let Some(Ok((_, _, bytes))) = log.entries(first).next() {
        first += u64::from(bytes.is_empty());
    }
    (first < end).then_some((Index(first), Index(end - 1)))
}

fn look_at_checkpoint(disk: &Arc<dyn Disk>) -> Result<CheckpointFound, LogError> {
    if !Log::is_there(&**disk)? {
        return Ok(CheckpointFound::default());
    }
    let untouched = || Arc::new(Untouched(Arc::clone(disk)));
    let damage = match Log::open(untouched(), Params::default()) {
        Err(damage @ LogError::Damaged { .. }) => Some(damage),
        Ok(_) if matches!(disk.seal(), Seal::Blind) => None,
        opened => opened?.0.entries(0).find_map(Result::err),
    };
    let index = match damage {
        Some(error) if error.is_no_memory() => return Err(error),
        None => Checkpoint::open(untouched(), Params::default())?.index,
        Some(_) => None,
    };
    Ok(CheckpointFound { index, damage })
}
