//! The size of a class's next sweep, as a pure function of how its earlier sweeps ended.

use crate::CommitError;
use crate::certify::RESERVE_ATTEMPTS;

/// The most records in one sweep.
const BATCH_MAX: usize = 1000;

/// A sweep for `keep` loses to any delete in its class, whatever its size. So it stays as large
/// for so many losses, by which it has a reservation.
const KEEP_LOSSES: u16 = 12;

/// How a sweep ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Swept {
    /// How many records it chose.
    pub records: usize,
    /// Its snapshot had further records to delete.
    pub has_more: bool,
    pub(crate) is_for_keep: bool,
    /// The outcome of its commit; `Ok` without records.
    pub result: Result<(), CommitError>,
}

/// Sizes the sweeps of one class.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub(crate) most: usize,
    /// How many of the first records are left for later, since programs keep writing them.
    pub(crate) skipped: usize,
    /// The losses since the last commit. A leader reserves the data of a frequent loser.
    pub(crate) losses: u16,
}

impl Default for Pace {
    fn default() -> Self {
        Pace { most: BATCH_MAX, skipped: 0, losses: 0 }
    }
}

impl Pace {
    /// The same pace, with no more than this many records in a sweep.
    #[must_use]
    pub fn at_most(self, records: usize) -> Pace {
        Pace { most: self.most.min(records.max(1)), ..self }
    }

    /// True if its next sweep asks for a reservation, which only a large batch repays.
    pub fn is_losing(&self) -> bool {
        self.losses >= RESERVE_ATTEMPTS
    }

    /// Halves the batch after a refusal, and doubles it otherwise.
    pub fn follow(&mut self, swept: &Swept) {
        if swept.result.is_err() {
            let insists = swept.is_for_keep && self.losses < KEEP_LOSSES;
            self.most = if insists { self.most } else { (swept.records / 2).max(1) };
            self.skipped += usize::from(swept.records == 1 && !insists);
            self.losses = self.losses.saturating_add(1);
            return;
        }
        self.most = (2 * self.most).min(BATCH_MAX);
        if swept.records > 0 {
            self.losses = 0;
        }
        if !swept.has_more || self.most == BATCH_MAX {
            self.skipped = 0;
        }
    }
}
