//! The limit on the memory that old readers keep.
//!
//! A node must apply the commits of others, whatever its own transactions still read. Records are
//! read in place, so a version can only be freed once no reference into it exists. Hence three
//! steps, when old versions take more than their limit:
//!
//! 1. The oldest transactions that have paused lose their snapshots at once.
//! 2. The other transactions on those versions get an error at their next call.
//! 3. While these stay open, the database is *crowded*, and no transaction begins. Without new
//!    snapshots, old versions can grow by one copy of the data at most.
//!
//! Images (checkpoints, backups, state transfers) are few and never ended here. Their memory counts
//! against the limit, but it alone ends no transaction and refuses no commit. They are told to
//! hurry instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Writer;

/// The limit is never below this, so a commit usually pays for one comparison.
const FEW_BYTES: u64 = 2 << 20;

/// The writer's state for the limit.
pub(super) struct Readers {
    /// The database orders its own commits, so it can refuse them instead of ending readers.
    is_alone: bool,
    /// The readers of the versions up to this number were asked to end.
    ended: u64,
    /// The last result of [`Writer::weigh_readers`], while old versions exceed their limit.
    weighed: Option<Weighed>,
    /// The last result of [`Writer::weigh_images`].
    images: Images,
    pressure: Pressure,
}

/// Tells the makers of images that old versions pile up, so that they should not rest.
#[derive(Clone, Debug, Default)]
pub struct Pressure(Arc<AtomicBool>);

impl Pressure {
    /// True if old versions have filled a quarter of their room since the newest image began,
    /// or the schema has changed since.
    pub fn is_high(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The old versions that images keep.
#[derive(Default)]
struct Images {
    versions: Vec<u64>,
    /// The bytes of all old versions, and the share of these.
    old_bytes: u64,
    held_bytes: u64,
}

#[derive(Clone, Copy)]
struct Weighed {
    old_bytes: u64,
    versions: usize,
    is_crowded: bool,
}

impl Readers {
    pub(super) fn new(is_alone: bool) -> Readers {
        let (images, pressure) = Default::default();
        Readers { is_alone, ended: 0, weighed: None, images, pressure }
    }

    /// Tells the makers of images to hurry.
    pub(super) fn press(&self) {
        self.pressure.0.store(true, Ordering::Relaxed);
    }

    /// For an image that begins now.
    pub(super) fn watch(&self) -> Pressure {
        self.pressure.0.store(false, Ordering::Relaxed);
        self.pressure.clone()
    }
}

impl Writer {
    /// Ends the oldest readers if old versions take too much memory. True if the database is
    /// crowded all the same.
    #[inline(always)]
    pub(crate) fn limit_readers(&mut self) -> bool {
        if self.store.old_bytes() > FEW_BYTES {
            return self.look_at_readers();
        }
        self.readers.weighed = None;
        false
    }

    #[inline(never)]
    fn look_at_readers(&mut self) -> bool {
        let limit_bytes = self.old_bytes_max();
        if self.store.old_bytes() > self.memory_bytes().saturating_sub(self.live_bytes()) / 4 {
            self.readers.press();
        }
        if self.store.old_bytes() > limit_bytes {
            // A reader may have paused just when it was asked to end.
            self.store.release_paused(self.readers.ended);
        }
        let (old_bytes, versions) = (self.store.old_bytes(), self.store.live_versions());
        // Weighing takes time linear in the old versions, so its result stands for a while.
        let stands = |last: &Weighed| {
            let has_left = last.is_crowded && versions < last.versions;
            old_bytes.abs_diff(last.old_bytes) < limit_bytes / 16 && !has_left
        };
        self.readers.weighed = (old_bytes > limit_bytes).then(|| {
            self.readers.weighed.filter(stands).unwrap_or_else(|| self.weigh_readers(limit_bytes))
        });
        self.readers.weighed.is_some_and(|weighed| weighed.is_crowded)
    }

    /// The most that old versions may take. One old copy of the data is always allowed.
    fn old_bytes_max(&self) -> u64 {
        let ceiling_bytes = self.room.ceiling_bytes(self.memory_bytes());
        let live_bytes = self.live_bytes();
        if self.readers.is_alone {
            // Other commits are refused before: only those that shrink the data get this far, and
            // schema changes.
            return ceiling_bytes.max(live_bytes);
        }
        let ceiling_bytes = ceiling_bytes.min(self.room.addressed_bytes());
        ceiling_bytes.saturating_sub(live_bytes).max(live_bytes)
    }

    fn weigh_readers(&mut self, limit_bytes: u64) -> Weighed {
        self.shake_off_workers(limit_bytes);
        let old = self.store.old_versions();
        let left_bytes = limit_bytes.saturating_sub(old.held_bytes).max(limit_bytes / 8);
        let is_over = old.read_bytes() > left_bytes;
        if let Some(last) = old.last_to_end(with_margin(left_bytes)).filter(|_| is_over) {
            self.end_readers(last);
        }
        let (old_bytes, versions) = (self.store.old_bytes(), self.store.live_versions());
        let is_crowded = old_bytes.saturating_sub(old.held_bytes) > left_bytes;
        Weighed { old_bytes, versions, is_crowded }
    }

    /// True if old versions stay within `limit_bytes` apart from those that images keep, and the
    /// machine can hold them all.
    pub(super) fn fits_without_images(&mut self, limit_bytes: u64) -> bool {
        let memory = self.store.memory();
        let most_bytes = self.room.budget().background_bytes().max(2 * memory.live_bytes());
        memory.used_bytes <= most_bytes
            && self.weigh_images(limit_bytes).is_some_and(|held_bytes| {
                self.store.old_bytes().saturating_sub(held_bytes) <= limit_bytes
            })
    }

    /// About the bytes that images keep, and rather more; none without images.
    pub(super) fn weigh_images(&mut self, limit_bytes: u64) -> Option<u64> {
        let versions = Some(self.store.held_versions()).filter(|held| !held.is_empty())?;
        let last = &self.readers.images;
        // Weighing takes time linear in the old versions, so its result stands for a while.
        let growth_bytes = self.store.old_bytes().checked_sub(last.old_bytes);
        let step_bytes = limit_bytes.max(last.held_bytes) / 8;
        if let Some(bytes) = growth_bytes.filter(|it| *it < step_bytes && last.versions == versions)
        {
            return Some(last.held_bytes + bytes);
        }
        let held_bytes = self.store.old_versions().held_bytes;
        self.readers.images = Images { versions, old_bytes: self.store.old_bytes(), held_bytes };
        Some(held_bytes)
    }

    /// Ends the readers of all old versions, as the last means to apply a logged write set.
    pub(crate) fn end_all_readers(&mut self) {
        self.shake_off_workers(0);
        if let Some(last) = self.store.old_versions().last_to_end(0) {
            self.end_readers(last);
        }
    }

    /// A worker may be frozen, so it cannot be asked to end, and nobody may have to wait for it.
    pub(super) fn shake_off_workers(&mut self, limit_bytes: u64) {
        let copies_bytes = || quorate_store::memory_bytes().map_or(u64::MAX, |all| all / 4 * 3);
        self.store.shake_off_workers(with_margin(limit_bytes), copies_bytes);
    }

    fn end_readers(&mut self, last: u64) {
        self.readers.ended = self.readers.ended.max(last);
        self.store.end_readers(last);
    }

    /// Takes the snapshots of the oldest paused transactions, so that old versions fit into
    /// `limit_bytes`. One node's idle transactions must not stop the commits of a whole cluster.
    pub(super) fn release_idle_readers(&mut self, limit_bytes: u64) {
        if self.readers.is_alone || !self.store.has_paused() {
            return;
        }
        let old = self.store.old_versions();
        let left_bytes = limit_bytes.checked_sub(old.held_bytes);
        if let Some(last) = left_bytes.and_then(|left| old.last_to_end(with_margin(left))) {
            self.store.release_paused(last);
        }
    }
}

/// Somewhat less than a limit, so that the next commit does not reach it again.
fn with_margin(limit_bytes: u64) -> u64 {
    limit_bytes - limit_bytes / 8
}
