//! Backups: files that are written while the database is used.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use pyo3::prelude::*;
use quorate::{Backup, BackupError, Index, NewFile, RestoreError};

use crate::database::Database;
use crate::errors::{OrRaise, at, error};
use crate::waiting::patiently;

/// Writes a backup to a new file, and returns its log index.
pub(crate) fn save(
    py: Python<'_>,
    database: &Database,
    path: PathBuf,
    since: Option<u64>,
) -> PyResult<u64> {
    let database = database.get(py)?;
    let write = move || {
        let mut file = NewFile::create(&path).map_err(|error| at(&path, &error))?;
        let written = write(&database, &mut file, since);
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
) -> Result<u64, BackupError> {
    let info = match since {
        None => database.backup(to),
        Some(since) => database.backup_since(Index(since), to),
    };
    Ok(info?.index.0)
}

/// The name, the schema and the log index from a backup's header; the rest is not read.
#[pyfunction]
pub(crate) fn backup_head(py: Python<'_>, path: PathBuf) -> PyResult<(String, String, u64)> {
    let backup = read(std::slice::from_ref(&path))?.map_err(|wrong| {
        let message = format!("{}: {wrong}", path.display());
        error(py, "ParameterError", message)
    })?;
    let info = backup.info();
    Ok((info.name.clone(), backup.dictionary().to_ddl(), info.index.0))
}

/// A backup and the increments that follow it, in order.
pub(crate) fn read(paths: &[PathBuf]) -> PyResult<Result<Backup<'static>, RestoreError>> {
    let read = |path: &PathBuf| {
        Ok::<_, PyErr>(Backup::read(File::open(path).map_err(|error| at(path, &error))?))
    };
    let backups: Vec<_> = paths.iter().map(read).collect::<Result<_, _>>()?;
    let one = backups.into_iter().reduce(|backup, next| backup?.then(next?));
    Ok(one.ok_or_else(|| io::Error::other("there is no backup to restore"))?)
}
