//! The command's output files: a [`NewFile`] with messages for users, which Ctrl-C interrupts.
//!
//! A backup or export that fails, or whose process is killed, must leave nothing under the name.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use quorate::NewFile;

use crate::failure::Failure;
use crate::interrupt;

/// A file being written. It is removed again unless [`WholeFile::keep`] is called.
pub(crate) struct WholeFile {
    partial: BufWriter<NewFile>,
    path: PathBuf,
}

impl WholeFile {
    pub(crate) fn create(path: &Path, replaces: bool) -> Result<WholeFile, Failure> {
        expect_free(path, replaces)?;
        let partial = if replaces { NewFile::replacing(path) } else { NewFile::create(path) };
        let partial = partial.map_err(|error| no_draft(path, &error))?;
        Ok(WholeFile { partial: BufWriter::new(partial), path: path.to_owned() })
    }

    /// Gives the file its name. Blocks until the file would survive a power cut.
    pub(crate) fn keep(self) -> Result<(), Failure> {
        let WholeFile { partial, path } = self;
        let kept = partial.into_inner().map_err(io::Error::from).and_then(NewFile::keep);
        kept.map_err(|error| failed(&path, &error.to_string()))
    }
}

impl Write for WholeFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        interrupt::check().map_err(io::Error::other)?;
        self.partial.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.partial.flush()
    }
}

/// Refuses a name that is taken.
pub(crate) fn expect_free(path: &Path, replaces: bool) -> Result<(), Failure> {
    let why = match path.symlink_metadata() {
        Ok(found) if !found.is_file() => "it exists and is not a regular file. Choose another name",
        Ok(_) if !replaces => {
            "it already exists. Choose another name, or pass --force to overwrite it"
        }
        _ => return Ok(()),
    };
    Err(failed(path, why))
}

pub(crate) fn no_draft(path: &Path, error: &io::Error) -> Failure {
    failed(path, &format!("cannot create a file in its directory ({})", error.kind()))
}

pub(crate) fn failed(path: &Path, why: &str) -> Failure {
    Failure::new(format!("{} was not written: {why}", path.display()))
}
