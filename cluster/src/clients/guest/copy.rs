//! The guest's copy of the data: images are built beside it and replace it, commits are applied.
//!
//! Nothing from the node is trusted. After an error the copy is a state that the cluster had, and
//! the follower gives up the connection; after [`TooSmall`] it gives up the visit.

use std::io;
use std::sync::Arc;

use quorate_engine::{Applier, ImageBuilder, ImageError, Index, dictionary_digest};
use quorate_schema::Dictionary;

use super::error::TooSmall;
use crate::wire::guest::{INDEX_MAX, stored_names};

/// The most log indexes that may be skipped at once. A node reports its progress far more often.
const GAP_MAX: u64 = 1 << 24;

/// See the module.
pub(super) struct Copy {
    applier: Applier,
    stage: Stage,
}

enum Stage {
    /// No commit can be applied before an image has arrived.
    Waiting,
    Building(Box<ImageBuilder>),
    Following,
}

/// Parses the schema that a node sent.
pub(super) fn parse(ddl: &str) -> io::Result<Dictionary> {
    let unreadable = "this program cannot read the cluster's schema, and may be too old";
    Dictionary::parse_kept(ddl).map_err(|_| io::Error::other(unreadable))
}

impl Copy {
    pub(super) fn new(applier: Applier) -> Self {
        Self { applier, stage: Stage::Waiting }
    }

    /// Makes all applied commits visible, and returns the visible log index.
    pub(super) fn publish(&self) -> Index {
        if self.applier.applied() > self.visible_index() {
            self.applier.publish();
        }
        self.visible_index()
    }

    pub(super) fn visible_index(&self) -> Index {
        self.applier.database().visible_index()
    }

    /// True once the image of this connection is installed.
    pub(super) fn is_following(&self) -> bool {
        matches!(self.stage, Stage::Following)
    }

    /// The connection is gone, and with it the rest of an image.
    pub(super) fn break_off(&mut self) {
        self.stage = Stage::Waiting;
    }

    /// Returns the stored names that the chosen classes have in this image, if the guest has any.
    pub(super) fn begin_image(&mut self, ddl: &str) -> io::Result<Option<Vec<String>>> {
        self.stage = Stage::Waiting; // frees an unfinished image
        let dictionary = parse(ddl)?;
        let chosen = self.applier.database().chosen_classes();
        let stored = |dictionary: &Dictionary| chosen.map(|names| stored_names(dictionary, names));
        let (needed, builder) =
            if dictionary_digest(&dictionary) == self.applier.dictionary_digest() {
                (stored(self.applier.dictionary()), self.applier.image_builder())
            } else {
                (stored(&dictionary), self.applier.image_builder_of(Arc::new(dictionary)))
            };
        self.stage = Stage::Building(Box::new(builder));
        Ok(needed)
    }

    /// Adds a piece to the image. Returns the number of objects received, or `None` if this was the
    /// last piece and the image is now the visible state.
    pub(super) fn piece(&mut self, piece: &[u8]) -> io::Result<Option<u64>> {
        let Stage::Building(mut builder) = std::mem::replace(&mut self.stage, Stage::Waiting)
        else {
            return Err(io::Error::other("a piece of no image"));
        };
        let pushed = builder.push(piece);
        self.expect_room(builder.used_bytes())?;
        pushed.map_err(of_image)?;
        if builder.index() > Some(INDEX_MAX) {
            return Err(io::Error::other("an image at an index that cannot be"));
        }
        if !builder.is_complete() {
            let objects = builder.objects();
            self.stage = Stage::Building(builder);
            return Ok(Some(objects));
        }
        self.applier.adopt_built(*builder).map_err(of_image)?;
        self.stage = Stage::Following;
        Ok(None)
    }

    pub(super) fn commit(&self, index: Index, write_set: &[u8]) -> io::Result<()> {
        let before = index.0.checked_sub(1).ok_or_else(out_of_order)?;
        self.reach(Index(before))?;
        let applied = match self.applier.database().chosen_classes() {
            Some(_) => self.applier.apply_part(index, write_set),
            None => self.applier.apply(index, write_set),
        };
        applied.map_err(io::Error::other)?;
        self.expect_room(self.applier.used_bytes())
    }

    /// No leader knows a guest's limit, so the guest keeps it itself.
    fn expect_room(&self, used_bytes: u64) -> io::Result<()> {
        let allowed_bytes = self.applier.allowed_bytes();
        if used_bytes <= allowed_bytes || used_bytes - allowed_bytes <= self.applier.reserve_bytes()
        {
            return Ok(());
        }
        Err(io::Error::other(TooSmall { allowed_bytes: Some(allowed_bytes) }))
    }

    /// Skips the log indexes up to this one.
    pub(super) fn reach(&self, index: Index) -> io::Result<()> {
        let applied = self.applier.applied().0;
        let gap = index.0.checked_sub(applied);
        if !self.is_following() || gap.is_none_or(|gap| gap > GAP_MAX) {
            return Err(out_of_order());
        }
        (applied + 1..=index.0).for_each(|index| self.applier.skip(Index(index)));
        Ok(())
    }
}

fn of_image(error: ImageError) -> io::Error {
    match error {
        ImageError::Memory => io::Error::other(TooSmall { allowed_bytes: None }),
        other => io::Error::other(other),
    }
}

fn out_of_order() -> io::Error {
    io::Error::other("a commit that is out of order")
}
