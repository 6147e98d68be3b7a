//! Batches that are not known to be on stable storage.
//!
//! The system reports a failed write once, to the next sync, and then treats the data as written.
//! The following sync succeeds although nothing was stored, and a read may return the old content.
//! So the bytes stay here until a sync succeeds. After a failed sync all of them are written again,
//! in the same places, before another sync counts.
//!
//! A caller that seldom syncs writes more than memory should hold. Beyond [`KEPT_BYTES_MAX`], older
//! batches are left to the system's cache, from which they can be read back and checked. If the
//! system has dropped one, it cannot be rewritten, and the log has to end.

use std::sync::LazyLock;

use quorate_forks::limits::limit_bytes;

use crate::LogError;
use crate::batch::{BLOCK_BYTES, Place};
use crate::disk::File;

/// The most bytes kept in memory, unless a single batch is larger.
static KEPT_BYTES_MAX: LazyLock<usize> =
    LazyLock::new(|| (limit_bytes().unwrap_or(u64::MAX) / 32).min(16 << 20) as usize);

/// The batches written since the last successful sync.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    batches: Vec<Written>,
    /// The total size of the batches kept in memory.
    bytes: usize,
    /// A write or a sync has failed since the batches were last written.
    is_torn: bool,
}

/// A batch as it was written, or was to be.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) sequence: u64,
    pub(crate) place: Place,
    pub(crate) length: usize,
    /// `None` if only the system's cache has the bytes.
    pub(crate) bytes: Option<Vec<u8>>,
}

/// Why a batch was not written.
pub(crate) enum Unwritten {
    /// Recovery will not find the batch.
    Surely(LogError),
    /// Recovery may find the batch.
    Maybe(LogError),
}

/// Writes a batch; the bytes after the first `used` are padding. The first block is written last,
/// because recovery cannot find the rest without it.
pub(crate) fn put(
    file: &mut dyn File,
    offset: u64,
    bytes: &[u8],
    used: usize,
) -> Result<(), Unwritten> {
    let (first, rest) = bytes.split_at(BLOCK_BYTES);
    if !rest.is_empty() {
        let written = file.write(offset + BLOCK_BYTES as u64, rest);
        written.map_err(|error| Unwritten::Surely(LogError::disk("writing a batch")(error)))?;
    }
    file.write(offset, first).map_err(|error| {
        let error = LogError::disk("writing a batch")(error);
        let used = &first[..used.min(BLOCK_BYTES)];
        let mut found = vec![0; used.len()];
        // An unreachable disk may have stored the block. So may a full one: the error can belong to
        // an earlier write.
        let is_absent = !matches!(error, LogError::Away { .. })
            && file.read(offset, &mut found).is_ok()
            && found != used;
        match error {
            error if is_absent => Unwritten::Surely(error),
            LogError::Disk { what, error } => Unwritten::Maybe(LogError::Unsure { what, error }),
            error => Unwritten::Maybe(error.unsure()),
        }
    })
}

impl Unsynced {
    /// Notes a batch that was written, or may have been.
    pub(crate) fn push(&mut self, sequence: u64, place: Place, bytes: Vec<u8>) {
        if self.bytes + bytes.len() > *KEPT_BYTES_MAX {
            self.batches.iter_mut().for_each(|older| older.bytes = None);
            self.bytes = 0;
        }
        self.bytes += bytes.len();
        let length = bytes.len();
        self.batches.push(Written { sequence, place, length, bytes: Some(bytes) });
    }

    /// Forgets all batches: they are on stable storage, or not needed.
    pub(crate) fn clear(&mut self) {
        *self = Unsynced::default();
    }

    pub(crate) fn tear(&mut self) {
        self.is_torn = true;
    }

    pub(crate) fn is_torn(&self) -> bool {
        self.is_torn
    }

    /// If the batches may be torn, passes each to `write`. They count as rewritten once all calls
    /// have succeeded.
    pub(crate) fn write_again(
        &mut self,
        write: impl FnMut(&Written) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        if self.is_torn {
            self.batches.iter().try_for_each(write)?;
            self.is_torn = false;
        }
        Ok(())
    }

    /// The bytes of a batch that its file may not hold.
    pub(crate) fn torn_batch(&self, place: Place) -> Option<&[u8]> {
        let mut batches = self.batches.iter().rev().filter(|_| self.is_torn);
        batches.find(|batch| batch.place == place)?.bytes.as_deref()
    }
}
