//! The condition of a schema change that must not drop anything that its caller has not seen.

use quorate_schema::ClassId;

use super::Applier;
use crate::certify::ages::HAS_AGES;
use crate::digest::{membership_point, record_point};
use crate::writer::Writer;
use crate::{Footprint, Index, Isolation, ReadSet, Tail, TransactionId};

/// The condition that no commit has written a replicated class since a log index.
///
/// It is certified like a serializable scan. So a standalone database can tell only while a
/// read-write transaction with that snapshot is open; in doubt the condition does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unwritten {
    /// The class, by its number in the current dictionary.
    pub class: ClassId,
    /// The snapshot in which the caller has read the class.
    pub since: Index,
}

impl Unwritten {
    /// See the fields.
    pub fn new(class: ClassId, since: Index) -> Unwritten {
        Unwritten { class, since }
    }

    /// `reads` is from [`Applier::scan_of`].
    pub(super) fn holds(self, writer: &mut Writer, tail: Option<&Tail>, reads: &ReadSet) -> bool {
        let isolation = Isolation::Serializable;
        let nothing = Footprint::nothing(TransactionId { origin: 0, sequence: 0 }, 0);
        let decided = match tail {
            _ if self.since > writer.root().index => return false,
            Some(tail) => writer.decide(tail, self.since, isolation, &nothing, reads),
            None => writer.decide_at_once(self.since, isolation, &nothing, reads),
        };
        decided.is_ok()
    }
}

impl Applier {
    /// Whether the condition holds for the applied commits, and for those of a leader's `tail`.
    /// Takes time linear in the records of the class.
    pub fn is_unwritten(&self, condition: Unwritten, tail: Option<&Tail>) -> bool {
        let reads = self.scan_of(condition.class);
        condition.holds(&mut self.database.shared.writer.lock(), tail, &reads)
    }

    /// The reads of a scan. Any state will do, as inserts and deletes change the membership.
    pub(super) fn scan_of(&self, class: ClassId) -> ReadSet {
        let (state, mut reads) = (self.image_stream(), ReadSet::default());
        reads.point(membership_point(class));
        if state.dictionary().classes().get(class.0 as usize).is_some_and(|class| !class.local) {
            let (table, mut next) = (state.table(class), 1);
            while let Some((id, _)) = table.record_from(next) {
                reads.point(record_point(class, id));
                next = id + 1;
            }
        }
        reads.point(HAS_AGES); // an emptying writes the membership
        reads.normalise();
        reads
    }
}
