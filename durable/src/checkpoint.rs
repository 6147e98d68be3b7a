//! Checkpoints: an image of the whole database at one log index.
//!
//! There are two. A new checkpoint overwrites the older one, so the other stays intact meanwhile.

use std::borrow::BorrowMut;
use std::sync::Arc;

use quorate_engine::{Applier, ImageStream, Index};
use quorate_log::{Disk, LogError, Params, Pieces};
use tracing::warn;

use crate::DurableError;

/// The size of one piece of an image.
const PIECE_OBJECTS: usize = 1 << 14;
const PIECE_BYTES: usize = 1 << 20;

/// One of the two checkpoints.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pieces: Pieces,
    /// Its log index; `None` if it is incomplete.
    pub(crate) index: Option<Index>,
}

/// The remaining pieces of an image, in the size in which they are stored.
pub fn pieces_of(mut image: impl BorrowMut<ImageStream>) -> impl Iterator<Item = impl AsRef<[u8]>> {
    std::iter::from_fn(move || image.borrow_mut().next_piece(PIECE_OBJECTS, PIECE_BYTES))
}

impl Checkpoint {
    /// Opens the checkpoint. A damaged one counts as absent, and stays on disk until it is
    /// overwritten.
    pub(crate) fn open(disk: Arc<dyn Disk>, params: Params) -> Result<Checkpoint, LogError> {
        let pieces = Pieces::open(disk, params)?;
        if let Some(damage) = pieces.damage() {
            warn!(%damage, "a checkpoint cannot be used");
        }
        let index = <[u8; 8]>::try_from(pieces.label()).ok();
        Ok(Checkpoint { pieces, index: index.map(|bytes| Index(u64::from_le_bytes(bytes))) })
    }

    /// Overwrites the checkpoint. Blocks until the new one is on stable storage; calls `rest`
    /// before each piece.
    pub(crate) fn write(
        &mut self,
        index: Index,
        image: ImageStream,
        mut rest: impl FnMut(),
    ) -> Result<(), LogError> {
        self.index = None;
        // After a restart no earlier transaction is open, so the history is not needed.
        let pieces = pieces_of(image.without_history()).inspect(|_| rest());
        self.pieces.write(&index.0.to_le_bytes(), pieces)?;
        self.index = Some(index);
        Ok(())
    }

    /// Loads the checkpoint into an empty database.
    pub(crate) fn install(&self, applier: &Applier) -> Result<Index, DurableError> {
        let mut builder = applier.image_builder();
        for piece in self.pieces.read() {
            builder.push(&piece?)?;
        }
        // The files may still hold an older image.
        if builder.index() != self.index {
            return Err(DurableError::Unfit { why: "the image is of another index".into() });
        }
        Ok(applier.install_built(builder)?)
    }
}
