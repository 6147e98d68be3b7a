//! Pieces that belong together: either all of them are there, or none.
//!
//! The pieces are the entries of a log of their own, and are written, checked and read like any
//! entries. Their label is that log's state. The label is saved last, and cleared first when new
//! pieces replace the old ones. Without a label there are no pieces.
//!
//! A temporary disk error may interrupt the writing, which can then be resumed. That matters for
//! data that can be read only once, and for large data.

use std::sync::Arc;

use crate::log::{Entry, Log, Params};
use crate::{Disk, LogError};

/// A labelled set of pieces on disk, which is either complete or absent.
#[derive(Debug)]
pub struct Pieces {
    disk: Arc<dyn Disk>,
    params: Params,
    /// `None` after damage or a permanent error: the next write reopens or recreates the log.
    log: Option<Log>,
    label: Vec<u8>,
    damage: Option<LogError>,
    /// The write in progress.
    half: Option<Half>,
}

/// The progress of a write.
#[derive(Debug, Default)]
struct Half {
    /// The previous label has been cleared.
    has_begun: bool,
    written: u64,
    /// A piece that the disk refused.
    refused: Option<Vec<u8>>,
}

impl Pieces {
    /// Opens the stored pieces. Damaged pieces count as absent, and stay on disk until new ones are
    /// written.
    ///
    /// # Errors
    ///
    /// [`LogError::Disk`]: the system failed.
    pub fn open(disk: Arc<dyn Disk>, params: Params) -> Result<Pieces, LogError> {
        Pieces::open_as(disk, params, false)
    }

    /// As [`Pieces::open`], but long pieces are not read. Damage within them shows when they are
    /// read, or with [`Pieces::check`].
    ///
    /// # Errors
    ///
    /// As [`Pieces::open`].
    pub fn open_unread(disk: Arc<dyn Disk>, params: Params) -> Result<Pieces, LogError> {
        Pieces::open_as(disk, params, true)
    }

    /// Reads all pieces. Afterwards they are as after [`Pieces::open`].
    ///
    /// # Errors
    ///
    /// As [`Pieces::open`].
    pub fn check(&mut self) -> Result<(), LogError> {
        if self.read().any(|piece| piece.is_err()) {
            *self = Pieces::open(Arc::clone(&self.disk), self.params)?;
        }
        Ok(())
    }

    fn open_as(disk: Arc<dyn Disk>, params: Params, may_skim: bool) -> Result<Pieces, LogError> {
        let (log, label, damage) = match Log::open_as(Arc::clone(&disk), params, may_skim) {
            Ok((log, recovered)) => (Some(log), recovered.state, None),
            Err(damage @ LogError::Damaged { .. }) => (None, Vec::new(), Some(damage)),
            Err(error) => return Err(error),
        };
        Ok(Pieces { disk, params, log, label, damage, half: None })
    }

    /// The damage that was found on opening, if any.
    pub fn damage(&self) -> Option<&LogError> {
        self.damage.as_ref()
    }

    /// The label of the pieces; empty if there are none.
    pub fn label(&self) -> &[u8] {
        &self.label
    }

    /// The room that the pieces take on disk, in bytes; 0 if there are none.
    pub fn bytes(&self) -> u64 {
        self.log.as_ref().filter(|_| !self.label.is_empty()).map_or(0, |log| log.bytes_from(0))
    }

    /// Replaces the pieces. The label must not be empty. Blocks until all pieces are on stable
    /// storage.
    ///
    /// # Errors
    ///
    /// As [`Log::append`] and [`Log::sync`]. There are then no pieces, and new ones can be written.
    /// If the error [passes](LogError::passes), [`Pieces::go_on`] writes the remaining pieces.
    pub fn write<P: AsRef<[u8]>>(
        &mut self,
        label: &[u8],
        pieces: impl IntoIterator<Item = P>,
    ) -> Result<(), LogError> {
        self.half = Some(Half::default());
        self.go_on(label, pieces)
    }

    /// Resumes after a temporary error of [`Pieces::write`] or of this method. Pass the same label,
    /// and the pieces that were not yet taken from the iterator.
    ///
    /// # Errors
    ///
    /// As [`Pieces::write`]; [`LogError::Ended`] if there is no write to resume.
    pub fn go_on<P: AsRef<[u8]>>(
        &mut self,
        label: &[u8],
        pieces: impl IntoIterator<Item = P>,
    ) -> Result<(), LogError> {
        self.label.clear();
        let half = self.half.as_mut().ok_or(LogError::Ended)?;
        let mut log = match self.log.take() {
            Some(log) => log,
            None => Log::open_or_begin(Arc::clone(&self.disk), self.params)?,
        };
        let written = half.write(&mut log, label, pieces);
        let passes = written.as_ref().is_err_and(LogError::passes);
        if written.is_ok() || passes {
            self.log = Some(log);
        }
        if !passes {
            self.half = None;
        }
        written?;
        self.label = label.to_vec();
        Ok(())
    }

    /// The pieces, each checked again as it is read.
    pub fn read(&self) -> impl Iterator<Item = Result<Vec<u8>, LogError>> + '_ {
        let entries = self.log.iter().flat_map(|log| log.entries(0));
        entries.map(|entry| entry.map(|(_, _, bytes)| bytes))
    }
}

impl Half {
    fn write<P: AsRef<[u8]>>(
        &mut self,
        log: &mut Log,
        label: &[u8],
        pieces: impl IntoIterator<Item = P>,
    ) -> Result<(), LogError> {
        if !self.has_begun {
            log.save_state(&[])?;
            self.has_begun = true;
        }
        if let Some(piece) = self.refused.take() {
            self.append(log, &piece)?;
        }
        for piece in pieces {
            self.append(log, piece.as_ref())?;
            // Sync each piece: one large sync at the end would delay the syncs of other files.
            log.sync()?;
        }
        log.sync()?; // if it failed for the last one
        log.save_state(label)
    }

    fn append(&mut self, log: &mut Log, piece: &[u8]) -> Result<(), LogError> {
        let (number, entry) = (self.written + 1, [Entry { term: 0, bytes: piece }]);
        let appended =
            if number == 1 { log.begin_anew(1, &entry) } else { log.append(number, &entry) };
        match appended {
            // The log has it, and writes it again with the next sync.
            Ok(()) | Err(LogError::Unsure { .. }) => {
                self.written = number;
                Ok(())
            }
            Err(error) => {
                self.refused = Some(piece.to_vec());
                Err(error)
            }
        }
    }
}
