//! The reserve: room on disk that the log holds back for the time when the disk is full.
//!
//! It is a row of files that hold nothing, each twice as long as the one before. It grows with the
//! log, and gets its room before the log's next file does.
//!
//! ```text
//!   reserve-0  reserve-1  reserve-2  reserve-3     <- restored from the left
//!   64 KiB     128 KiB    256 KiB    512 KiB       <- drawn from the right
//! ```
//!
//! The log never draws by itself: its writer decides which entries may. A drawn file becomes a free
//! file of the log at once, so that a checkpoint or another program cannot take the room. Nothing
//! here is needed to read the log, and earlier releases ignore these files.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use super::Log;
use crate::LogError;

const PREFIX: &str = "reserve-";

const FIRST_BYTES: u64 = 64 << 10;

/// 64 MiB together.
const FILES_MAX: u32 = 10;

/// The last part of a reserve: 192 KiB, or about 40 small commits.
const LAST_FILES: u32 = 2;

/// Up to this length a reserve is as long as its log, and beyond it a quarter.
const EQUAL_BYTES: u64 = 8 << 20;

/// A log that lacks a part of its reserve.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Shortage {
    /// The system's error.
    pub error: Arc<io::Error>,
    /// The log has drawn on the last 192 KiB.
    pub is_last: bool,
}

/// Invariants: the first `files` files exist; `least <= wanted`; all are 0 without a reserve.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    files: u32,
    least: u32,
    /// How many files end a shortage.
    wanted: u32,
    /// Why the wanted files are not all there, if that is for lack of room.
    full: Option<Arc<io::Error>>,
    /// False for a log that was opened on a full disk, and still has room in its own files.
    is_drawn: bool,
}

/// True if a file with this name is part of a reserve.
pub(crate) fn is_reserve(name: &str) -> bool {
    name.starts_with(PREFIX)
}

fn name_of(number: u32) -> String {
    format!("{PREFIX}{number}")
}

/// The length of the first `files` files.
fn bytes_of(files: u32) -> u64 {
    (FIRST_BYTES << files) - FIRST_BYTES
}

/// How many files fit into this length.
fn files_in(bytes: u64) -> u32 {
    (bytes / FIRST_BYTES + 1).ilog2().min(FILES_MAX)
}

/// How many files the reserve of a log of this length has.
fn files_for(log_bytes: u64) -> u32 {
    files_in(log_bytes.min(EQUAL_BYTES).max(log_bytes / 4))
}

impl Log {
    /// Keeps a reserve from now on, of at least about `least_bytes`. A disk that does not report
    /// its room gets none. Blocks for two syncs of each new file.
    pub fn keep_reserve(&mut self, least_bytes: u64) {
        if !self.disk.free_bytes().is_ok_and(|bytes| bytes < u64::MAX) {
            return;
        }
        let Ok(names) = self.disk.names() else { return };
        let files = (0..FILES_MAX).take_while(|at| names.contains(&name_of(*at))).count() as u32;
        let least = files_in(least_bytes).max(LAST_FILES);
        self.reserve = Reserve { files, least, wanted: least.max(files), ..Reserve::default() };
        self.restore_reserve();
        self.grow_reserve(self.all_bytes());
    }

    /// What the reserve lacks; `None` if it is whole.
    pub fn shortage(&self) -> Option<Shortage> {
        let error = Arc::clone(self.reserve.full.as_ref()?);
        Some(Shortage { error, is_last: self.reserve.is_drawn && self.reserve.files < LAST_FILES })
    }

    /// Makes room for entries of this length, after `error` has refused them. False if the disk is
    /// not full or the reserve is too small; it stays as it is then.
    pub fn draw_reserve(&mut self, bytes: u64, error: &LogError) -> bool {
        let LogError::Full { error } = error else { return false };
        let before = self.reserve.files;
        // An eighth is left to the file system, and to the small files beside the log.
        let room = |left| (bytes_of(before) - bytes_of(left)) / 8 * 7;
        let Some(left) = (0..before).rev().find(|left| room(*left) > bytes) else { return false };
        while self.reserve.files > left {
            if self.remove_reserve_file().is_err() {
                return false;
            }
            (self.reserve.full, self.reserve.is_drawn) = (Some(Arc::clone(error)), true);
        }
        // If this fails, the append tries again with shorter files.
        let _ = self.add_file_of(room(left), true);
        true
    }

    /// Takes back what was drawn, from the disk or else from the free files of the log. Does
    /// nothing while the reserve is whole.
    pub fn restore_reserve(&mut self) {
        while self.reserve.files < self.reserve.wanted {
            match self.add_reserve_file() {
                Ok(()) => {}
                Err(LogError::Full { error }) => {
                    self.reserve.full = Some(error);
                    if !self.give_up_free_files(FIRST_BYTES << self.reserve.files) {
                        return;
                    }
                }
                Err(_) => return, // the log's own writes report it
            }
        }
        self.reserve.full = None;
    }

    /// Enlarges the reserve for a log of this length, as far as there is room.
    pub(super) fn grow_reserve(&mut self, log_bytes: u64) {
        if self.reserve.least == 0 || self.reserve.full.is_some() {
            return;
        }
        while self.reserve.files < files_for(log_bytes) && self.add_reserve_file().is_ok() {}
        self.reserve.wanted = self.reserve.wanted.max(self.reserve.files);
    }

    /// Gives room back after a time in which the log was long. One file a call keeps it short.
    pub(super) fn shrink_reserve(&mut self) {
        let most = self.reserve.least.max(files_for(self.all_bytes()) + 1);
        self.reserve.wanted = self.reserve.wanted.min(most);
        if self.reserve.files > most {
            let _ = self.remove_reserve_file(); // the next call tries again
        }
    }

    fn add_reserve_file(&mut self) -> Result<(), LogError> {
        let number = self.reserve.files;
        let file = self.disk.reserve(&name_of(number), FIRST_BYTES << number);
        file.map_err(LogError::disk("creating the reserve"))?;
        self.reserve.files += 1;
        Ok(())
    }

    fn remove_reserve_file(&mut self) -> io::Result<()> {
        match self.disk.remove(&name_of(self.reserve.files - 1)) {
            // An operator who looks for room may have been first.
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => self.reserve.files -= 1,
        }
        Ok(())
    }

    /// Removes one of the log's free files, if together they have this length.
    fn give_up_free_files(&mut self, bytes: u64) -> bool {
        let free_bytes: u64 = self.free_files().map(|(_, bytes)| bytes).sum();
        let free_bytes = free_bytes.saturating_add(self.disk.free_bytes().unwrap_or(0));
        let longest = self.free_files().max_by_key(|(_, bytes)| *bytes);
        let Some((number, _)) = longest.filter(|_| free_bytes >= bytes) else { return false };
        let removed = self.remove_free_file(number);
        self.noting(removed).is_ok() && !self.files.contains_key(&number)
    }
}
