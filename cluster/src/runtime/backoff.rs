//! How often the runtime tries a shortcut that may not pay.

/// The most chances that are skipped in a row.
const PASSED_OVER_MAX: u32 = 1023;

/// Exponential backoff: after each failed try, twice as many chances are skipped.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// How many chances were to be skipped after the last failed try.
    pause: u32,
    /// How many of them are left.
    left: u32,
}

impl Backoff {
    /// Counts a chance, and returns true if it is to be used.
    pub(super) fn may_try(&mut self) -> bool {
        let may = self.left == 0;
        self.left = self.left.saturating_sub(1);
        may
    }

    /// A chance was used. One success only halves the pause, since it may be luck.
    pub(super) fn tried(&mut self, in_vain: bool) {
        let longer = (2 * self.pause + 1).min(PASSED_OVER_MAX);
        (self.pause, self.left) = if in_vain { (longer, longer) } else { (self.pause / 2, 0) };
    }
}
