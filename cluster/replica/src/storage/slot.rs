//! A slot for a checkpoint. There are two, so that one is complete while the other is written.
//!
//! A slot knows how a checkpoint is stored and installed, not when one is due.

use std::fmt;
use std::sync::Arc;

use quorate_durable::{DurableError, load_pieces, pieces_of};
use quorate_engine::{Applier, ImageBuilder};
use quorate_log::{Disk, LogError, Params, Pieces};
use quorate_schema::bytes::{Reader, Writer};

use super::format::Label;
use crate::logging::warn;
use crate::replica::{Checkpoint, ImageHead, Memory, Stored, StoredLog};
use crate::wire;

/// A slot for a checkpoint.
#[derive(Debug)]
pub(super) struct Slot {
    pieces: Pieces,
    /// The state that the checkpoint has; `None` if there is none that can be used.
    pub(super) label: Option<Label>,
    /// The rest of a beginning that the disk has not accepted yet.
    pub(super) left: Option<Left>,
}

/// The part of a beginning's state that is yet to be stored.
pub(super) struct Left {
    /// The sequence of that beginning.
    pub(super) sequence: u64,
    pieces: Box<dyn Iterator<Item = Vec<u8>> + Send>,
}

impl fmt::Debug for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Left").field("sequence", &self.sequence).finish_non_exhaustive()
    }
}

impl Slot {
    fn open(disk: Arc<dyn Disk>, params: Params) -> Result<Slot, LogError> {
        let mut slot = Slot { pieces: Pieces::open_unread(disk, params)?, label: None, left: None };
        slot.read_label();
        Ok(slot)
    }

    fn read_label(&mut self) {
        if let Some(damage) = self.pieces.damage() {
            warn!(%damage, "a checkpoint cannot be used");
        }
        self.label = Label::decode(self.pieces.label());
    }

    /// Reads the whole checkpoint. It loses its label if it is damaged.
    fn check(&mut self) -> Result<(), LogError> {
        if self.label.is_some() {
            self.pieces.check()?;
            self.read_label();
        }
        Ok(())
    }

    /// The length of the checkpoint on disk; 0 if there is none.
    pub(super) fn bytes(&self) -> u64 {
        self.label.map_or(0, |_| self.pieces.bytes())
    }

    /// Calls `rest` before each piece that it writes.
    pub(super) fn write(
        &mut self,
        label: Label,
        checkpoint: &Checkpoint,
        mut rest: impl FnMut(),
    ) -> Result<(), LogError> {
        (self.label, self.left) = (None, None);
        self.pieces.write(&label.encode(), pieces_in(checkpoint).inspect(|_| rest()))?;
        self.label = Some(label);
        Ok(())
    }

    /// Writes the state with which the log begins anew. If the disk accepts no more for now, the
    /// next call with the same `sequence` resumes.
    pub(super) fn begin(
        &mut self,
        sequence: u64,
        label: Label,
        beginning: &Checkpoint,
    ) -> Result<(), LogError> {
        self.label = None;
        let left = self.left.take().filter(|left| left.sequence == sequence);
        let is_begun = left.is_some();
        let new = || Left { sequence, pieces: Box::new(pieces_in(beginning)) };
        let mut left = left.unwrap_or_else(new);
        let encoded = label.encode();
        let written = match is_begun {
            true => self.pieces.go_on(&encoded, &mut left.pieces),
            false => self.pieces.write(&encoded, &mut left.pieces),
        };
        match written {
            Ok(()) => self.label = Some(label),
            Err(_) => self.left = Some(left),
        }
        written
    }

    /// The replicated state other than the data.
    pub(super) fn head(&self) -> Result<ImageHead, DurableError> {
        decode_head(self.pieces.read().next().transpose()?.as_deref())
    }

    /// Installs the image into an empty database; returns the state that is stored beside it.
    pub(super) fn install(&self, label: Label, applier: &Applier) -> Result<Stored, DurableError> {
        let mut pieces = self.pieces.read();
        let head = decode_head(pieces.next().transpose()?.as_deref())?;
        let dictionary = Arc::clone(&head.lineage.dictionary);
        let mut builder: ImageBuilder = applier.image_builder_of(dictionary);
        load_pieces(&mut builder, pieces)?;
        applier.adopt_built(builder)?;
        let (log, memory) = (StoredLog::default(), Memory::default());
        Ok(Stored { last: label.last, head, log, run: 0, memory })
    }
}

fn decode_head(first_piece: Option<&[u8]>) -> Result<ImageHead, DurableError> {
    let unfit = |why: &str| DurableError::Unfit { why: why.to_owned() };
    let head = first_piece.ok_or_else(|| unfit("a checkpoint is empty"))?;
    wire::decode_head(&mut Reader::new(head)).map_err(|error| unfit(&error.to_string()))
}

/// Opens both slots. The node must know at once whether it has a state, so the newer checkpoint is
/// checked; the older one only if the newer one cannot stand for it.
pub(super) fn open_slots(disks: [Arc<dyn Disk>; 2], params: Params) -> Result<Vec<Slot>, LogError> {
    let [a, b] = disks.map(|disk| Slot::open(disk, params));
    let (mut a, mut b) = (a?, b?);
    let (newer, older) = if a.label > b.label { (&mut a, &mut b) } else { (&mut b, &mut a) };
    newer.check()?;
    let generation = |slot: &Slot| slot.label.map(|label| label.generation);
    if generation(newer) != generation(older) {
        older.check()?;
    }
    Ok(vec![a, b])
}

/// The pieces of a checkpoint, its head first. They can be taken once.
fn pieces_in(checkpoint: &Checkpoint) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
    let mut head = Writer::new();
    wire::encode_head(&checkpoint.head, &mut head);
    let image = checkpoint.take_image().into_iter().flat_map(pieces_of);
    std::iter::once(head.finish()).chain(image.map(|piece| piece.as_ref().to_vec()))
}
