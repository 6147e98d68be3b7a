//! A file that is written once, from its start to its end, such as a backup.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::handle::{Handle, sync};

/// A new file that only this user can read, for a backup. It is removed again unless
/// [`NewFile::keep`] is called.
#[derive(Debug)]
pub struct NewFile {
    folder: Handle,
    name: OsString,
    file: fs::File,
    is_kept: bool,
}

impl NewFile {
    /// Creates the file.
    ///
    /// # Errors
    ///
    /// File system errors; `AlreadyExists` if the name is taken.
    pub fn create(path: impl AsRef<Path>) -> io::Result<NewFile> {
        let path = path.as_ref();
        let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?.to_owned();
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let folder = Handle::open(folder.unwrap_or(Path::new(".")))?;
        let file = folder.new_file(&name)?;
        Ok(NewFile { folder, name, file, is_kept: false })
    }

    /// Keeps the file. Blocks until the file and its name are on stable storage.
    ///
    /// # Errors
    ///
    /// File system errors; the file is then removed.
    pub fn keep(mut self) -> io::Result<()> {
        sync(&self.file)?;
        self.folder.sync()?;
        self.is_kept = true;
        Ok(())
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.is_kept {
            // A partial file is useless, and would block the next attempt.
            let _ = self.folder.remove_file(&self.name);
        }
    }
}
