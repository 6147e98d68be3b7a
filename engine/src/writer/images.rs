//! The writer's work for images: pinning its state for an image, and installing an image.

use std::io;
use std::sync::Arc;

use quorate_store::Region;

use super::{Limited, Pressure, Writer};
use crate::certify::History;
use crate::dictionaries::Dictionaries;
use crate::outcome::ExactlyOnce;
use crate::schema_change::Plan;
use crate::store::{self, HeldSnapshot, REPLICATED, Root, Tallies, Tally};
use crate::{ImageError, Index};

/// Everything at one moment, for an image.
pub(crate) struct Held {
    pub(crate) version: HeldSnapshot,
    pub(crate) exactly_once: ExactlyOnce,
    pub(crate) history: History,
    /// The memory that the replicated classes really take.
    pub(crate) live_bytes: u64,
    pub(crate) pressure: Pressure,
}

/// The state that was built from an image.
pub(crate) struct Built {
    pub(crate) region: Region,
    pub(crate) root: Root,
    pub(crate) tallies: Tallies,
    pub(crate) exactly_once: ExactlyOnce,
    pub(crate) history: History,
}

impl Writer {
    /// Pins the newest state, with its history.
    pub(crate) fn hold(&mut self) -> Held {
        Held { history: self.base.history(), ..self.hold_without_history() }
    }

    /// Pins the newest state. It does not sort the history, which takes long after a large commit.
    pub(crate) fn hold_without_history(&mut self) -> Held {
        self.assert_invariants();
        self.hash_large_records();
        let version = self.store.hold(self.root);
        let history = History::none(version.meta.index);
        Held {
            version,
            exactly_once: self.exactly_once.clone(),
            history,
            live_bytes: self.usage().live_bytes,
            pressure: self.readers.watch(),
        }
    }

    /// Switches to the built state, which has the applied dictionary, and keeps the local
    /// classes. Refuses a state that is older than the current state; then nothing changes.
    pub(crate) fn install(&mut self, built: Built) -> Result<(), ImageError> {
        self.expect_newer(&built)?;
        self.abandon_schema_change();
        self.replace(built);
        self.assert_invariants();
        Ok(())
    }

    /// [`Writer::install`] for a state with another dictionary, which applies from now on. Local
    /// classes are converted by `plan` where they fit.
    pub(crate) fn adopt(
        &mut self,
        built: Built,
        plan: &Arc<Plan>,
        dictionaries: &Dictionaries,
    ) -> Result<(), ImageError> {
        self.expect_newer(&built)?;
        self.finish_schema_change(plan, Limited::Nothing).map_err(|_| ImageError::Memory)?;
        let preparation = self.preparation.take().expect("it was finished just now");
        self.replace(built);
        self.switch_dictionary(&preparation, dictionaries);
        Ok(())
    }

    /// Gives up the addresses of the replicated classes if nothing was ever applied, because an
    /// image needs them. They are free after the next publication. False if nothing changed.
    pub(crate) fn shrink_if_unused(&mut self, is_shared: bool) -> io::Result<bool> {
        /// The region moves to more if the image fails and it is used after all.
        const FEW_BYTES: u64 = 2 << 20;
        if self.root.index > Index(0) || self.preparation.is_some() {
            return Ok(false);
        }
        let sizes = (FEW_BYTES, self.room.growth_bytes());
        let region = store::empty_region(self.feed.dictionary(), sizes, is_shared)?;
        self.root.lineage = self.root.lineage.wrapping_add(1);
        drop(self.store.replace(REPLICATED, region));
        Ok(true)
    }

    fn expect_newer(&self, built: &Built) -> Result<(), ImageError> {
        let (image, applied) = (built.root.index, self.root.index);
        if image < applied { Err(ImageError::Older { image, applied }) } else { Ok(()) }
    }

    fn replace(&mut self, Built { region, root, tallies, exactly_once, history }: Built) {
        let sums = Tally { bytes: root.used_bytes, digest: root.digest };
        assert_eq!(tallies.total(), sums, "the classes' shares are not the image's sums");
        self.feed.break_off(self.root.index.next());
        self.jump_to(root.index, history);
        self.taps.replaced();
        (self.root.used_bytes, self.root.digest) = (root.used_bytes, root.digest);
        self.root.lineage = self.root.lineage.wrapping_add(1);
        self.tallies[REPLICATED] = tallies;
        self.exactly_once = exactly_once;
        drop(self.store.replace(REPLICATED, region));
    }

    /// Moves to `index` by other means than a write set.
    pub(super) fn jump_to(&mut self, index: Index, history: History) {
        self.large.clear();
        self.versions[REPLICATED].forget();
        self.root.index = index;
        self.base = self.base.restored(history);
        assert_eq!(self.base.last(), index, "the history ends elsewhere");
    }
}
