//! The writer's work for an emptying. It is certified against the applied commits by asking the
//! history about each record that was written since its snapshot.

use std::cell::Cell;

use super::{LOCAL, Writer};
use crate::certify::{Base, Emptying, Request};
use crate::digest::{membership_point, record_point};
use crate::store::{ClassView, Emptied, REPLICATED, each_written_after};
use crate::write_set::WriteSet;
use crate::{Index, Refusal, Tail};

/// So many free places are hashed at once: less than a millisecond.
const HASHED_PLACES: u64 = 1 << 17;

impl Writer {
    /// Refuses a request if a record that it empties away was written after its snapshot. `base` is
    /// the history of `region`.
    #[inline]
    pub(super) fn check_emptyings(
        &self,
        region: usize,
        (base, tail): (&Base, &Tail),
        request: Request<'_>,
    ) -> Result<(), Refusal> {
        let has_lost = |it: &Emptying| self.has_lost((region, it), (base, tail), request.snapshot);
        if request.footprint.emptied.iter().any(has_lost) { Err(Refusal::Conflict) } else { Ok(()) }
    }

    /// The figures that a step needs for the emptyings of a write set.
    #[inline(always)]
    pub(super) fn look_at_emptied(&self, region: usize, write_set: &WriteSet<'_>) -> Vec<Emptied> {
        let look_at = |emptying: &Emptying| Emptied {
            bytes: self.tallies[region].of(emptying.class).bytes,
            version: self.version_after(region, emptying.as_of),
            free_places: Cell::new(0),
        };
        if write_set.emptied.is_empty() {
            Vec::new()
        } else {
            write_set.emptied.iter().map(look_at).collect()
        }
    }

    /// Brings the deferred digests up to date after replicated classes were emptied.
    #[cold]
    pub(super) fn defer_digests(&mut self, emptyings: &[Emptying], emptied: &[Emptied]) {
        for (emptying, emptied) in emptyings.iter().zip(emptied) {
            self.large.note_emptying(emptying.class, emptied.free_places.get());
        }
        self.hash_places();
    }

    /// Adds some of the free places that emptyings have left to the digest.
    pub(super) fn hash_places(&mut self) {
        let digest = self.large.hash_places(HASHED_PLACES, &mut self.tallies[REPLICATED]);
        self.root.digest = self.root.digest.wrapping_add(digest);
    }

    fn version_after(&self, region: usize, snapshot: u64) -> u64 {
        let applied = if region == LOCAL { self.root.local_index } else { self.root.index };
        self.versions[region].after(snapshot, applied.0)
    }

    /// A node passes a guest's write set on unchecked if it finds a conflict. So whatever loses
    /// here must also lose at a leader that has applied less, even if its count is wrong.
    #[cold]
    fn has_lost(
        &self,
        (region, emptying): (usize, &Emptying),
        (base, tail): (&Base, &Tail),
        snapshot: Index,
    ) -> bool {
        if snapshot < base.floor() {
            return false; // it is refused as too old
        }
        let &Emptying { class, as_of, records, .. } = emptying;
        let members = membership_point(class);
        let may_lack_some =
            base.written_after(members, snapshot) || tail.written_after(members, snapshot);
        // The records of a snapshot that is not applied here yet cannot be counted.
        if snapshot > base.last() || snapshot == base.last() && !may_lack_some {
            return may_lack_some;
        }
        let is_written = |id: u64| {
            let point = record_point(class, id);
            base.written_after(point, snapshot) || base.added_after(point, snapshot)
        };
        let (version, region) = (self.version_after(region, as_of), self.store.region(region));
        let view = ClassView::new(region.reader(), class);
        let (mut is_touched, mut old) = (false, view.records());
        each_written_after((region, class), (as_of, version), |id, record| {
            if record.creation > as_of {
                old -= 1;
            } else {
                is_touched = is_touched || is_written(id);
            }
        });
        debug_assert_eq!(is_touched, view.created_up_to(as_of).any(|(id, _)| is_written(id)));
        is_touched || may_lack_some && old != records
    }
}
