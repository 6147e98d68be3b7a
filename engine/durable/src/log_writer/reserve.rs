//! A full disk: ordinary commits are refused, and remedies are stored from the log's reserve.
//!
//! Drawn room would fit any commit. So from the first draw until the reserve is whole again, the
//! certifier admits only remedies.

use quorate_engine::CommitError;
use quorate_log::{Log, LogError};

use super::Storing;
use crate::path::Waiting;

/// Applications may have a database for each tenant, so a small one has a small reserve.
pub(super) const LEAST_BYTES: u64 = 192 << 10;

/// The error for ordinary commits, while the log lacks a part of its reserve.
pub(super) fn shortage_of(log: &Log) -> Option<LogError> {
    log.shortage().map(|shortage| LogError::Full { error: shortage.error })
}

impl Storing {
    /// Lets ordinary commits try the disk again, unless the reserve cannot be restored.
    pub(super) fn restore_reserve(&mut self) {
        if self.full.is_none() {
            return;
        }
        let mut log = self.log.lock();
        log.restore_reserve();
        self.full = shortage_of(&log);
        drop(log);
        if let Some(error) = self.full.clone() {
            self.worry(&error);
            self.checkpoints.hurry(); // which frees files of the log
        }
    }

    /// True if commits that `error` has refused are to be certified and written again: first only
    /// the remedies among them, then with room from the reserve.
    pub(super) fn turn_to_reserve(&mut self, refused: &[Waiting], error: &LogError) -> bool {
        if !matches!(error, LogError::Full { .. }) {
            return false;
        }
        self.checkpoints.hurry();
        let bytes = refused.iter().map(|it| it.submission.write_set.len() as u64).sum();
        self.full.replace(error.clone()).is_none() || self.log.lock().draw_reserve(bytes, error)
    }

    pub(super) fn refuse_for_room(&self, waiting: Waiting) {
        let reason = self.full.as_ref().expect("only then is room reserved").to_string();
        self.refuse(vec![waiting], &CommitError::NotStored { reason });
    }
}
