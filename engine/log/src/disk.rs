//! The log's interface to a disk: files of a fixed size in one folder, written in place.
//!
//! The simulator has a disk of its own, which loses unsynced data, tears writes and fails. So all
//! disk access goes through these traits.

use std::fmt::Debug;
use std::io;

use crate::Seal;
pub(crate) use crate::folder::OWN;

/// A folder that belongs to one log.
pub trait Disk: Debug + Send + Sync {
    /// The names of all files. Once this returns, the names survive a power cut.
    fn names(&self) -> io::Result<Vec<String>>;

    /// Creates a file of `bytes` bytes, `start` followed by zeros, replacing any file with this
    /// name. Once this returns, the file survives a power cut; before that, it is either complete
    /// or absent.
    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>>;

    /// As [`Disk::create`] of a file of zeros, which may be reserved instead of written. That saves
    /// writing the file twice, but each sync then also stores which of its blocks are in use.
    fn reserve(&self, name: &str, bytes: u64) -> io::Result<Box<dyn File>> {
        self.create(name, &[], bytes)
    }

    /// Opens an existing file.
    fn open(&self, name: &str) -> io::Result<Box<dyn File>>;

    /// Removes a file, which a power cut may bring back. `Unsupported` if the disk keeps all files.
    fn remove(&self, _name: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The room for further files, in bytes.
    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    /// The files that were opened or created here, and that somebody else has deleted or replaced
    /// since. Writes to them still succeed.
    fn missing(&self) -> Vec<String> {
        Vec::new()
    }

    /// A number that no other log has. It seeds the checksums of a new log, and is no secret.
    fn new_checksum_seed(&self) -> io::Result<u64> {
        getrandom::u64().map_err(|error| io::Error::other(error.to_string()))
    }

    /// Whether the log on this disk is encrypted: see [`Seal::over`].
    fn seal(&self) -> &Seal {
        &Seal::Plain
    }
}

/// A file of a [`Disk`].
pub trait File: Debug + Send {
    /// The length in bytes.
    fn bytes(&self) -> io::Result<u64>;

    /// Fills `to` with the bytes at `offset`.
    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()>;

    /// Writes within the file's length. Until [`File::sync`] returns, a power cut may keep any part
    /// of the write.
    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Waits until all writes are on stable storage.
    fn sync(&mut self) -> io::Result<()>;

    /// An id that distinguishes this file from all others, including its copies, and survives a
    /// restart of the machine; 0 if there is none.
    fn place(&self) -> io::Result<u128> {
        Ok(0)
    }

    /// Whether this may be the file for which [`File::place`] returned `place`.
    fn is_at(&self, place: u128) -> io::Result<bool> {
        Ok([0, self.place()?].contains(&place))
    }
}
