//! The writer's work for images: pinning its state for an image, and installing an image.

use std::sync::Arc;

use quorate_schema::Dictionary;
use quorate_store::Region;

use super::{LOCAL, Writer};
use crate::certify::{Generation, History};
use crate::dictionaries::DictionaryId;
use crate::image::{Limits, evolve_local};
use crate::outcome::ExactlyOnce;
use crate::store::{HeldSnapshot, REPLICATED, Root};
use crate::{EvolveError, ImageError};

/// Everything at one moment, for an image.
pub(crate) struct Held {
    pub(crate) version: HeldSnapshot,
    pub(crate) exactly_once: ExactlyOnce,
    pub(crate) history: History,
}

/// The state that was built from an image.
pub(crate) struct Built {
    pub(crate) region: Region,
    pub(crate) root: Root,
    pub(crate) exactly_once: ExactlyOnce,
    pub(crate) history: History,
}

impl Writer {
    /// Pins the newest state, with its history.
    pub(crate) fn hold(&mut self) -> Held {
        self.assert_invariants();
        self.hash_large_records();
        Held {
            version: self.store.hold(self.root),
            exactly_once: self.exactly_once.clone(),
            history: self.base.history(),
        }
    }

    /// Switches to the built state, and keeps the local classes. Refuses a state that is older than
    /// the current state; then nothing changes.
    pub(crate) fn install(&mut self, built: Built) -> Result<(), ImageError> {
        let Built { region, root, exactly_once, history } = built;
        if root.index < self.root.index {
            let (image, applied) = (root.index, self.root.index);
            return Err(ImageError::Older { image, applied });
        }
        self.feed.break_off(self.root.index.next());
        self.taps.replaced();
        let Root { local_index, used_local_bytes, dictionary, .. } = self.root;
        self.root = Root { local_index, used_local_bytes, dictionary, ..root };
        self.exactly_once = exactly_once;
        self.large.clear();
        self.prepared = None;
        self.base = self.base.restored(history);
        assert_eq!(self.base.last(), root.index, "the image's history ends elsewhere");
        drop(self.store.replace(REPLICATED, region));
        self.assert_invariants();
        Ok(())
    }

    /// Refuses a schema change that takes the local classes beyond their limit.
    pub(crate) fn expect_local_room(
        &self,
        before: &Dictionary,
        dictionary: &Dictionary,
    ) -> Result<(), EvolveError> {
        let (room, used_bytes) = (&self.room, self.root.used_local_bytes);
        let limits =
            Limits::growing(room.reserved_local_bytes(), used_bytes, room.allowed_local_bytes());
        let local = (before, self.store.region(LOCAL).reader());
        let fits = used_bytes == 0 || evolve_local(local, dictionary, limits).is_some();
        if fits { Ok(()) } else { Err(EvolveError::Memory) }
    }

    /// [`Writer::install`] for a state with another dictionary, which applies from now on. `before`
    /// is the previous dictionary; local classes are converted from it where they fit.
    pub(crate) fn renew(
        &mut self,
        built: Built,
        before: &Dictionary,
        (id, dictionary): (DictionaryId, &Arc<Dictionary>),
    ) -> Result<(), ImageError> {
        debug_assert_ne!(id, self.root.dictionary, "a schema change to the same dictionary");
        let local = self.store.region(LOCAL).reader();
        let limits = Limits::decided(self.room.reserved_local_bytes());
        let (region, used_local_bytes) =
            evolve_local((before, local), dictionary, limits).ok_or(ImageError::Memory)?;
        self.install(built)?;
        drop(self.store.replace(LOCAL, region));
        (self.root.dictionary, self.root.used_local_bytes) = (id, used_local_bytes);
        let local_index = self.root.local_index;
        let generation = Arc::new(Generation::new(local_index, local_index));
        self.local_base = self.local_base.restored(History { generations: vec![generation] });
        self.renewed = self.root.index;
        self.feed.renew(dictionary);
        self.assert_invariants();
        Ok(())
    }
}
