//! Checkpoints: an image of the whole database at one log index.
//!
//! There are two. A new checkpoint overwrites the older one, so the other stays intact meanwhile.

use std::borrow::BorrowMut;
use std::sync::Arc;

use quorate_engine::{Applier, ImageBuilder, ImageStream, Index, MemoryBudget};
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
    /// The bytes that its records took when it was installed; 0 if it was not.
    pub(crate) installed_bytes: u64,
}

/// The remaining pieces of an image, in the size in which they are stored.
pub fn pieces_of(mut image: impl BorrowMut<ImageStream>) -> impl Iterator<Item = impl AsRef<[u8]>> {
    // Writing or loading a piece takes several times its size, beside a database that may be full.
    let parts = if MemoryBudget::is_tight() { 8 } else { 1 };
    let (objects, bytes) = (PIECE_OBJECTS / parts, PIECE_BYTES / parts);
    std::iter::from_fn(move || image.borrow_mut().next_piece(objects, bytes))
}

/// Gives the stored pieces of an image to `builder`, with the help of other threads.
///
/// # Errors
///
/// The first piece that cannot be read, or is refused.
pub fn load_pieces(
    builder: &mut ImageBuilder,
    pieces: impl Iterator<Item = Result<Vec<u8>, LogError>>,
) -> Result<(), DurableError> {
    let mut unread = Ok(());
    builder.push_all(pieces.map_while(|piece| piece.map_err(|error| unread = Err(error)).ok()))?;
    Ok(unread?)
}

impl Checkpoint {
    /// Opens the checkpoint. A damaged one counts as absent, and stays on disk until it is
    /// overwritten. Damage within a long checkpoint shows only when it is installed.
    pub(crate) fn open(disk: Arc<dyn Disk>, params: Params) -> Result<Checkpoint, LogError> {
        let pieces = Pieces::open_unread(disk, params)?;
        if let Some(damage) = pieces.damage() {
            warn!(%damage, "a checkpoint cannot be used");
        }
        let index = <[u8; 8]>::try_from(pieces.label()).ok();
        let index = index.map(|bytes| Index(u64::from_le_bytes(bytes)));
        Ok(Checkpoint { pieces, index, installed_bytes: 0 })
    }

    /// Its length on disk; 0 if it is incomplete.
    pub(crate) fn bytes(&self) -> u64 {
        self.index.map_or(0, |_| self.pieces.bytes())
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
    pub(crate) fn install(&mut self, applier: &Applier) -> Result<Index, DurableError> {
        let mut builder = applier.image_builder();
        load_pieces(&mut builder, self.pieces.read())?;
        self.installed_bytes = builder.used_bytes();
        // The files may still hold an older image.
        if builder.index() != self.index {
            return Err(DurableError::Unfit {
                why: "the checkpoint has an unexpected log index".into(),
            });
        }
        Ok(applier.install_built(builder)?)
    }
}
