//! Checkpoints: when one is due, how it is written, and which entries the log may then forget.
//!
//! A checkpoint is written concurrently with other work, in any thread. Until it is complete, the
//! previous checkpoint counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_engine::Applier;
use quorate_log::LogError;

use super::Storage;
use super::format::Label;
use super::slot::Slot;
use crate::replica::{Checkpoint, LogHold};

/// With less free room than this, the log is not held for followers.
const HOLD_ROOM_BYTES: u64 = 1 << 30;

/// A checkpoint that is being written; see [`Storage::checkpoint_writer`].
#[derive(Debug)]
pub struct CheckpointWriter {
    slot: Slot,
    label: Label,
    checkpoint: Checkpoint,
    signs: Arc<CheckpointSigns>,
}

/// The facts about checkpoints that other threads need when the node ends.
#[derive(Debug, Default)]
pub struct CheckpointSigns {
    is_due_at_end: AtomicBool,
    pieces: AtomicU64,
}

impl CheckpointSigns {
    /// True if the node should write a checkpoint before it ends.
    pub fn is_due_at_end(&self) -> bool {
        self.is_due_at_end.load(Ordering::Relaxed)
    }

    /// A count that rises while a checkpoint makes progress.
    pub fn pieces(&self) -> u64 {
        self.pieces.load(Ordering::Relaxed)
    }
}

impl Storage {
    /// Lets checkpoints come in proportion to the data, not after
    /// [`checkpoint_bytes`](super::StorageParams::checkpoint_bytes). Call it before loading.
    pub fn follow_data(&mut self) {
        self.follows_data = true;
    }

    /// Tells the schedule of the data, which is that of the newest checkpoint now.
    pub(super) fn watch_data(&mut self, applier: &Applier) {
        if self.follows_data {
            self.oldest_slot();
            let lengths = [self.slots[1].bytes(), self.slots[0].bytes()];
            self.schedule.follow(applier, &self.log, lengths, applier.visible_bytes());
        }
    }

    /// For the threads that need them when the node ends.
    pub fn checkpoint_signs(&self) -> Arc<CheckpointSigns> {
        Arc::clone(&self.signs)
    }

    pub(super) fn show_schedule(&self) {
        self.signs.is_due_at_end.store(self.schedule.is_due_at_end(), Ordering::Relaxed);
    }

    /// True if it is time for a checkpoint, and none is being written.
    pub fn wants_checkpoint(&self) -> bool {
        self.slots.len() == 2 && self.life.generation > 0 && self.schedule.is_due()
    }

    /// How urgent the checkpoint is that is being written: from 1 on it should not rest.
    pub fn growth(&self) -> f64 {
        self.schedule.pressure()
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
        self.schedule.begun();
        self.show_schedule();
        self.oldest_slot();
        let label = Label { generation: self.life.generation, last: checkpoint.last };
        let signs = self.checkpoint_signs();
        Ok(Some(CheckpointWriter { slot: self.slots.remove(0), label, checkpoint, signs }))
    }

    /// Takes the writer back. If it failed, the log keeps its entries, and another checkpoint is
    /// due. Else files of the log can be used again.
    ///
    /// # Errors
    ///
    /// As [`Storage::store`]. The files wait for the next sync then.
    pub fn checkpoint_written(&mut self, writer: CheckpointWriter) -> Result<(), LogError> {
        if writer.slot.label == Some(writer.label) {
            self.schedule.written(writer.slot.bytes());
        } else {
            self.schedule.hurry();
        }
        self.show_schedule();
        self.slots.push(writer.slot);
        // Only entries that both checkpoints cover are released: if one checkpoint is damaged, the
        // log goes on from the other.
        let generation = self.life.generation;
        let last = |slot: &Slot| slot.label.filter(|l| l.generation == generation).map(|l| l.last);
        if self.log.shortage().is_some() && last(&self.slots[0]) != last(&self.slots[1]) {
            self.schedule.hurry();
        }
        if let Some(last) = self.slots.iter().map(last).min().flatten() {
            let hold = writer.checkpoint.hold.filter(|hold| self.can_hold(*hold));
            self.log.release(hold.map_or(last.0, |hold| last.0.min(hold.from.0.saturating_sub(1))));
            self.is_unsynced = true; // a release counts from the next sync on
            self.sync()?;
        }
        Ok(())
    }

    fn can_hold(&self, hold: LogHold) -> bool {
        self.log.shortage().is_none()
            && self.log.bytes_from(hold.from.0) <= hold.bytes_max
            && self.disk.free_bytes().is_ok_and(|bytes| bytes >= HOLD_ROOM_BYTES)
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
    pub fn write_slowly(&mut self, mut rest: impl FnMut()) -> Result<(), LogError> {
        self.slot.write(self.label, &self.checkpoint, || {
            self.signs.pieces.fetch_add(1, Ordering::Relaxed);
            rest();
        })
    }
}
