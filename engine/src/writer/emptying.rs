//! Certifies an emptying against the applied commits, by asking the history about each record.

use super::Writer;
use crate::certify::{Base, Emptying, Request};
use crate::digest::{membership_point, record_point};
use crate::store::ClassView;
use crate::{Index, Refusal, Tail};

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
        let has_lost = |emptying: &Emptying| {
            let view = ClassView::new(self.store.region(region).reader(), emptying.class);
            has_lost(emptying, view, (base, tail), request.snapshot)
        };
        if request.footprint.emptied.iter().any(has_lost) { Err(Refusal::Conflict) } else { Ok(()) }
    }

    /// Frees all of the emptied tables that no reader has. It may take too long for an event loop.
    #[cold]
    pub(crate) fn free_emptied(&mut self) {
        self.store.clear_rubble(usize::MAX);
    }
}

/// A node passes a guest's write set on unchecked if it finds a conflict. So whatever loses here
/// must also lose at a leader that has applied less, even if its count is wrong.
#[cold]
fn has_lost(
    emptying: &Emptying,
    view: ClassView<'_>,
    (base, tail): (&Base, &Tail),
    snapshot: Index,
) -> bool {
    if snapshot < base.floor() {
        return false; // it is refused as too old
    }
    let members = membership_point(emptying.class);
    let may_lack_some =
        base.written_after(members, snapshot) || tail.written_after(members, snapshot);
    // The records of a snapshot that is not applied here yet cannot be counted.
    if snapshot > base.last() || snapshot == base.last() && !may_lack_some {
        return may_lack_some;
    }
    let mut records = 0;
    let is_touched = view.created_up_to(emptying.as_of).any(|(id, _)| {
        let point = record_point(emptying.class, id);
        records += 1;
        base.written_after(point, snapshot) || base.added_after(point, snapshot)
    });
    is_touched || may_lack_some && records != emptying.records
}
