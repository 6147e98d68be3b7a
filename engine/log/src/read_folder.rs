//! Opening a folder for reading: nothing in it is created, changed or repaired.
//!
//! Opening a log finishes interrupted writes, and begins a log where there is none. The disk here
//! discards such writes and opens every file read-only. So a folder can be read on a read-only
//! disk, and by root, without a trace. Readers share the folder's lock, which keeps a writer out.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::{Disk, File};

/// A folder as a [`Disk`] that discards all writes. A missing folder is empty.
#[derive(Debug)]
pub struct ReadFolder {
    path: PathBuf,
    /// `None` if the folder has no lock file, so that no process has it open.
    _lock: Option<Flock<fs::File>>,
}

impl ReadFolder {
    /// Opens the folder. No process can open it for writing until this is dropped.
    ///
    /// # Errors
    ///
    /// File system errors; `WouldBlock` if the folder is open for writing.
    pub fn open(path: &Path) -> io::Result<ReadFolder> {
        quorate_forks::reserve_stdio();
        let lock = |file| Flock::lock(file, FlockArg::LockSharedNonblock).map_err(|(_, why)| why);
        let lock = if_there(fs::File::open(path.join("lock")))?.map(lock).transpose()?;
        Ok(ReadFolder { path: path.to_owned(), _lock: lock })
    }

    /// Opens a folder that another process may be writing.
    pub fn unlocked(path: &Path) -> ReadFolder {
        ReadFolder { path: path.to_owned(), _lock: None }
    }
}

impl Disk for ReadFolder {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in if_there(fs::read_dir(&self.path))?.into_iter().flatten() {
            let entry = entry?;
            if !entry.path().is_dir() {
                names.extend(entry.file_name().into_string());
            }
        }
        Ok(names)
    }

    fn create(&self, _: &str, _: &[u8], _: u64) -> io::Result<Box<dyn File>> {
        Ok(Box::new(ReadFile(None)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(ReadFile(Some(fs::File::open(self.path.join(name))?))))
    }
}

/// `None` stands for a file that was not created.
#[derive(Debug)]
struct ReadFile(Option<fs::File>);

impl File for ReadFile {
    fn bytes(&self) -> io::Result<u64> {
        self.0.as_ref().map_or(Ok(0), |file| Ok(file.metadata()?.len()))
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        self.0.as_ref().ok_or(io::ErrorKind::UnexpectedEof)?.read_exact_at(to, offset)
    }

    fn write(&mut self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    /// The last commits of a killed process may be only in the system's cache. A power cut must not
    /// take them from the folder once a backup has them, or no increment would fit that backup.
    fn sync(&mut self) -> io::Result<()> {
        let is_read_only = |error: &io::Error| {
            let number = error.raw_os_error().map(Errno::from_raw);
            matches!(number, Some(Errno::EINVAL | Errno::EROFS | Errno::ENOTSUP | Errno::EBADF))
        };
        match self.0.as_ref().map(fs::File::sync_data) {
            Some(Err(error)) if !is_read_only(&error) => Err(error),
            _ => Ok(()),
        }
    }
}

fn if_there<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}
