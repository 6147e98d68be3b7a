//! Backups: files that are written while the database is used.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use pyo3::prelude::*;
use quorate::{Backup, BackupError, Index, Key, NewFile, RestoreError};

use crate::database::Database;
use crate::errors::{OrRaise, at, error};
use crate::keys::{self, Keys};
use crate::waiting::patiently;

/// Writes a backup to a new file, and returns its log index.
pub(crate) fn save(
    py: Python<'_>,
    database: &Database,
    path: PathBuf,
    since: Option<u64>,
    key: Option<Key>,
) -> PyResult<u64> {
    let database = database.get(py)?;
    let write = move || {
        let mut file = NewFile::create(&path).map_err(|error| at(&path, &error))?;
        let written = write(&database, &mut file, since, key.as_ref());
        let written = written.and_then(|index| Ok(file.keep().map(|()| index)?));
        match written {
            Err(BackupError::Write(error)) => Err(at(&path, &error)),
            written => Ok(written),
        }
    };
    patiently(py, write)??.or_raise(py)
}

fn write(
    database: &quorate::Database,
    to: &mut impl Write,
    since: Option<u64>,
    key: Option<&Key>,
) -> Result<u64, BackupError> {
    let info = match (since.map(Index), key) {
        (None, None) => database.backup(to),
        (None, Some(key)) => database.backup_with_key(to, key),
        (Some(since), None) => database.backup_since(since, to),
        (Some(since), Some(key)) => database.backup_since_with_key(since, to, key),
    };
    Ok(info?.index.0)
}

/// The name, the schema and the log index from a backup's header; the rest is not read.
#[pyfunction]
#[pyo3(signature = (path, key=None))]
pub(crate) fn backup_head(
    py: Python<'_>,
    path: PathBuf,
    key: Option<&Bound<'_, PyAny>>,
) -> PyResult<(String, String, u64)> {
    let keys = Keys { key: keys::parse("cipher", key)?, former: None };
    let head = |backup: Backup<'_>| {
        let info = backup.info();
        (info.name.clone(), backup.dictionary().to_ddl(), info.index.0)
    };
    let read = py.detach(|| read(std::slice::from_ref(&path), &keys).map(|it| it.map(head)))?;
    read.map_err(|wrong| {
        let message = format!("{}: {wrong}", path.display());
        match wrong {
            RestoreError::WrongKey | RestoreError::KeyNeeded => error(py, "WrongKeyError", message),
            _ => error(py, "ParameterError", message),
        }
    })
}

/// A backup and the increments that follow it, in order. Each may have either key.
pub(crate) fn read(
    paths: &[PathBuf],
    keys: &Keys,
) -> PyResult<Result<Backup<'static>, RestoreError>> {
    let read = |path: &PathBuf| {
        let open = || File::open(path).map_err(|error| at(path, &error));
        let Some(key) = &keys.key else { return Ok(Backup::read(open()?)) };
        Ok::<_, PyErr>(match (Backup::read_with_key(open()?, key), &keys.former) {
            (Err(RestoreError::WrongKey), Some(former)) => Backup::read_with_key(open()?, former),
            (read, _) => read,
        })
    };
    let backups: Vec<_> = paths.iter().map(read).collect::<Result<_, _>>()?;
    let one = backups.into_iter().reduce(|backup, next| backup?.then(next?));
    Ok(one.ok_or_else(|| io::Error::other("there is no backup to restore"))?)
}
