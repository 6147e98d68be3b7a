//! A file that gets its name only when it is complete, and that only its owner can read.
//!
//! A backup or export that fails, or whose process is killed, must leave nothing under the name.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use crate::failure::Failure;
use crate::shell::interrupt;

/// A file being written. It is removed again unless [`WholeFile::keep`] is called.
pub(crate) struct WholeFile {
    partial: BufWriter<NamedTempFile>,
    path: PathBuf,
    replaces: bool,
}

impl WholeFile {
    pub(crate) fn create(path: &Path, replaces: bool) -> Result<WholeFile, Failure> {
        match path.symlink_metadata() {
            Ok(found) if !found.is_file() => {
                return Err(failed(path, "it exists and is no plain file; choose another name"));
            }
            Ok(_) if !replaces => {
                return Err(failed(
                    path,
                    "it exists; choose another name, or replace it with --force",
                ));
            }
            _ => {}
        }
        let partial = tempfile::Builder::new()
            .prefix(".quorate-")
            .suffix(".partial")
            .tempfile_in(folder(path))
            .map_err(|error| {
                failed(path, &format!("its folder takes no file ({})", error.kind()))
            })?;
        Ok(WholeFile { partial: BufWriter::new(partial), path: path.to_owned(), replaces })
    }

    /// Gives the file its name. Blocks until the file would survive a power cut.
    pub(crate) fn keep(self) -> Result<(), Failure> {
        let WholeFile { partial, path, replaces } = self;
        let keep = || -> io::Result<()> {
            let partial = partial.into_inner()?;
            partial.as_file().sync_all()?;
            if replaces {
                partial.persist(&path)?
            } else {
                partial.persist_noclobber(&path)?
            };
            File::open(folder(&path))?.sync_all()
        };
        keep().map_err(|error| failed(&path, &error.to_string()))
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

fn folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn failed(path: &Path, why: &str) -> Failure {
    Failure::new(format!("{} was not written: {why}", path.display()))
}
