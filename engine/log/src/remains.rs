//! Reading a log, even a damaged one, without changing anything on its disk.

use std::io;
use std::sync::Arc;

use crate::disk::{Disk, File};
use crate::log::{Log, Params, files_of, is_own};
use crate::recovery::parts;
use crate::state::StateFile;
use crate::{DataKey, LogError, Seal, state};

/// A disk that discards all writes. A log on it can be opened and read.
#[derive(Debug)]
pub struct Untouched(pub Arc<dyn Disk>);

#[derive(Debug)]
struct UntouchedFile(Box<dyn File>);

impl Disk for Untouched {
    fn names(&self) -> io::Result<Vec<String>> {
        self.0.names()
    }

    fn create(&self, _: &str, _: &[u8], _: u64) -> io::Result<Box<dyn File>> {
        Err(io::Error::new(io::ErrorKind::PermissionDenied, "the disk is only looked at"))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new(UntouchedFile(self.0.open(name)?)))
    }

    fn seal(&self) -> &Seal {
        self.0.seal()
    }
}

impl File for UntouchedFile {
    fn bytes(&self) -> io::Result<u64> {
        self.0.bytes()
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, to)
    }

    fn write(&mut self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn place(&self) -> io::Result<u128> {
        self.0.place()
    }

    fn is_at(&self, place: u128) -> io::Result<bool> {
        self.0.is_at(place)
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    /// True if `disk` holds a log, or the remains of one.
    ///
    /// # Errors
    ///
    /// [`LogError::Disk`].
    pub fn is_there(disk: &dyn Disk) -> Result<bool, LogError> {
        let (files, has_state) = files_of(disk)?;
        Ok(has_state || !files.is_empty())
    }

    /// True if `disk` has a state file with a copy that is whole.
    ///
    /// # Errors
    ///
    /// [`LogError::Disk`].
    pub fn has_state(disk: &dyn Disk) -> Result<bool, LogError> {
        Ok(StateFile::peek(disk)?.is_some())
    }

    /// Copies the files in a log's folder that do not belong to the log.
    ///
    /// # Errors
    ///
    /// [`LogError::Disk`].
    pub fn copy_others(from: &dyn Disk, to: &dyn Disk) -> Result<(), LogError> {
        let names = from.names().map_err(LogError::disk("listing the files"))?;
        for name in names.iter().filter(|name| !is_own(name)) {
            let copy = || {
                let file = from.open(name)?;
                let mut bytes = vec![0; usize::try_from(file.bytes()?).unwrap_or(usize::MAX)];
                file.read(0, &mut bytes)?;
                to.create(name, &bytes, bytes.len() as u64)
            };
            copy().map_err(LogError::disk("copying a file beside the log"))?;
        }
        Ok(())
    }

    /// The readable parts of a possibly damaged log, newest first. Each part has no gap and is
    /// read-only. Nothing is changed on disk.
    ///
    /// A part that ends before damage may also hold entries of incomplete writes, which
    /// [`Log::open`] would never return. The caller must know from which entry to continue.
    ///
    /// # Errors
    ///
    /// [`LogError::Damaged`] if the state file cannot be read: without its key no batch can be
    /// recognised. [`LogError::Disk`].
    pub fn remains(disk: Arc<dyn Disk>, params: Params) -> Result<Vec<Log>, LogError> {
        let disk: Arc<dyn Disk> = Arc::new(Untouched(disk));
        let open = || {
            let (files, has_state) = files_of(&*disk)?;
            let opened = if has_state { StateFile::open(&*disk)? } else { None };
            let damaged =
                || LogError::Damaged { file: state::NAME.into(), offset: 0, last_good: 0 };
            Ok((opened.ok_or_else(damaged)?, files))
        };
        let (state, files) = open()?;
        let chains = parts(state.key, &files, state.marks, disk.seal().key().map(DataKey::sealer))?;
        let part = |chain| {
            let (state, files) = open()?;
            Log::of(Arc::clone(&disk), params, state, files, chain)
        };
        chains.into_iter().map(part).collect()
    }
}
