//! Which version of a region each commit was applied in, roughly. With that, an emptying finds the
//! records that were written after its snapshot, and need not walk its class.
//!
//! An answer may be too early, which costs time. It must never be too late.

use std::collections::VecDeque;

use quorate_schema::ClassId;
use quorate_store::{Region, Stored};

use super::ClassView;

/// A commit is noted once those since the last note have so many bytes.
const NOTED_EVERY_BYTES: u64 = 16 << 10;

/// They reach back over 64 MiB of commits, as far as the history does by default.
const NOTES_MAX: usize = 4096;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// Ascending log indexes, each with a version: no commit from there on is in an earlier one.
    notes: VecDeque<(u64, u64)>,
    unnoted_bytes: u64,
}

impl Versions {
    /// A write set of this length is about to be applied to `region` at `index`.
    #[inline(always)]
    pub(crate) fn note(&mut self, index: u64, bytes: u64, region: &Region) {
        if self.unnoted_bytes >= NOTED_EVERY_BYTES {
            self.add(index, region.version());
        }
        self.unnoted_bytes += bytes;
    }

    #[cold]
    fn add(&mut self, index: u64, version: u64) {
        if self.notes.len() == NOTES_MAX {
            self.notes.pop_front();
        }
        self.notes.push_back((index, version));
        self.unnoted_bytes = 0;
    }

    /// The tables were replaced, so the births of their objects tell nothing about earlier commits.
    pub(crate) fn forget(&mut self) {
        self.notes.clear();
        self.unnoted_bytes = NOTED_EVERY_BYTES;
    }

    /// A version from which on all commits after `snapshot` were applied; 0 if none is known.
    pub(crate) fn after(&self, snapshot: u64, applied: u64) -> u64 {
        if snapshot >= applied {
            return u64::MAX;
        }
        let known = self.notes.partition_point(|(index, _)| *index <= snapshot + 1);
        known.checked_sub(1).map_or(0, |last| self.notes[last].1)
    }
}

/// Shows the records of a class that were written after `snapshot`, and some others. `version` is
/// from [`Versions::after`].
pub(crate) fn each_written_after(
    (region, class): (&Region, ClassId),
    (snapshot, version): (u64, u64),
    mut show: impl FnMut(u64, Stored<'_>),
) {
    let mut newer = 0;
    region.each_written_since(class.0 as usize, version, |id, record| {
        newer += usize::from(record.creation > snapshot);
        show(id, record);
    });
    debug_assert_eq!(
        newer,
        ClassView::new(region.reader(), class).all().filter(|it| it.1.creation > snapshot).count(),
        "the records after log index {snapshot}, from version {version} on"
    );
}
