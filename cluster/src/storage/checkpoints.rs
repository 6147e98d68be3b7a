//! Checkpoints: when one is due, how it is written, and which entries the log may then forget.
//!
//! A checkpoint is written concurrently with other work, in any thread. Until it is complete, the
//! previous checkpoint counts.

use quorate_log::LogError;

use super::Storage;
use super::format::Label;
use super::slot::Slot;
use crate::replica::Checkpoint;

/// A checkpoint that is being written; see [`Storage::checkpoint_writer`].
#[derive(Debug)]
pub struct CheckpointWriter {
    slot: Slot,
    label: Label,
    checkpoint: Checkpoint,
}

impl Storage {
    /// True if it is time for a checkpoint, and none is being written.
    pub fn wants_checkpoint(&self) -> bool {
        self.slots.len() == 2
            && self.life.generation > 0
            && self.grown_bytes >= self.params.checkpoint_bytes
    }

    /// The growth of the log since the last checkpoint began, as a share of the growth at which the
    /// next checkpoint is due.
    pub fn growth(&self) -> f64 {
        self.grown_bytes as f64 / self.params.checkpoint_bytes.max(1) as f64
    }

    /// Begins to store a checkpoint, unless one is being written. Everything that the node queued
    /// before this checkpoint must be stored already: the log then goes on from there. Blocks until
    /// that is on stable storage. [`CheckpointWriter::write`] may run in any thread;
    /// [`Storage::checkpoint_written`] takes the writer back.
    ///
    /// # Errors
    ///
    /// As [`Storage::store`]. No checkpoint is begun then.
    pub fn checkpoint_writer(
        &mut self,
        checkpoint: Checkpoint,
    ) -> Result<Option<CheckpointWriter>, LogError> {
        // A checkpoint of an earlier disk generation may have waited for its turn.
        let is_of_now = checkpoint.identity.incarnation.0 == self.life.incarnation
            && checkpoint.sequence >= self.begun;
        if self.slots.len() < 2 || !is_of_now {
            return Ok(None);
        }
        self.sync()?;
        self.grown_bytes = 0;
        self.oldest_slot();
        let label = Label { generation: self.life.generation, last: checkpoint.last };
        Ok(Some(CheckpointWriter { slot: self.slots.remove(0), label, checkpoint }))
    }

    /// Takes the writer back. If it failed, the log keeps its entries, and another checkpoint is
    /// due. Else files of the log can be used again.
    ///
    /// # Errors
    ///
    /// As [`Storage::store`]. The files wait for the next sync then.
    pub fn checkpoint_written(&mut self, writer: CheckpointWriter) -> Result<(), LogError> {
        if writer.slot.label != Some(writer.label) {
            self.grown_bytes = self.grown_bytes.max(self.params.checkpoint_bytes);
        }
        self.slots.push(writer.slot);
        // Only entries that both checkpoints cover are released: if one checkpoint is damaged, the
        // log goes on from the other.
        let generation = self.life.generation;
        let last = |slot: &Slot| slot.label.filter(|l| l.generation == generation).map(|l| l.last);
        if let Some(last) = self.slots.iter().map(last).min().flatten() {
            self.log.release(last.0);
            self.is_unsynced = true; // a release counts from the next sync on
            self.sync()?;
        }
        Ok(())
    }

    /// The slot whose checkpoint is least valuable.
    pub(super) fn oldest_slot(&mut self) -> &mut Slot {
        let generation = self.life.generation;
        let worth = |slot: &Slot| {
            let label = slot.label.filter(|label| label.generation == generation);
            (label, slot.left.is_none())
        };
        self.slots.sort_by_key(worth);
        self.slots.first_mut().expect("at most one is being written")
    }
}

impl CheckpointWriter {
    /// Writes the checkpoint. Blocks until it is on stable storage.
    ///
    /// # Errors
    ///
    /// There is one checkpoint less until another is written; the node goes on.
    pub fn write(&mut self) -> Result<(), LogError> {
        self.write_slowly(|| {})
    }

    /// As [`CheckpointWriter::write`], but calls `rest` before each piece.
    ///
    /// # Errors
    ///
    /// As [`CheckpointWriter::write`].
    pub fn write_slowly(&mut self, rest: impl FnMut()) -> Result<(), LogError> {
        self.slot.write(self.label, &self.checkpoint, rest)
    }
}
