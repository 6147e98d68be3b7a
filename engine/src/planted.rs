//! The planted bugs of this crate, for [`quorate_planted::plant`]. Must hold no production code.

use crate::{Footprint, ReadSet};

pub(crate) use Bug::*;

/// Mistakes that the tests must find, each a single wrong decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// The leader certifies against the applied state only, not against its uncommitted tail.
    CertifyIgnoresTail,
    /// Reads of serializable transactions are not certified.
    CertifyIgnoresReads,
    /// Point reads are certified, ranges are not.
    ReadSetRangeMissed,
    /// No outcome is ever remembered.
    ExactlyOnceForgotten,
    /// Free places are taken oldest first on this node: ids differ from other nodes.
    FreeListOrder,
    /// Writes are not certified: updates are lost.
    WritesUnchecked,
    /// An addition to a record is not checked against the record's writers.
    AddersUnchecked,
    /// Writes and reads of a record are not checked against additions to it: additions are lost.
    AddersForgotten,
    /// A subscriber with a full queue is not notified of the gap.
    LagsUntold,
    /// A load does not check its unique keys.
    LoadUnchecked,
    /// A standalone database forgets its history although a writer is open.
    HistoryDroppedEarly,
    /// A large record keeps a long value although the update gives another one.
    WrittenValueKept,
    /// A sweep for `keep` commits although a record that it counted on is gone.
    KeepIgnoresDeletes,
}

impl ReadSet {
    pub(crate) fn without_ranges(&self) -> ReadSet {
        ReadSet { ranges: Vec::new(), ..self.clone() }
    }
}

impl Footprint {
    pub(crate) fn without_points(&self) -> Footprint {
        Footprint { points: Vec::new(), ..self.clone() }
    }

    pub(crate) fn without_adders(&self) -> Footprint {
        Footprint { adders: Vec::new(), ..self.clone() }
    }
}
