//! What a transaction tells the certifier about the runs before it, so that a loser gets its turn.

use std::sync::atomic::Ordering;

use super::Transaction;
use crate::certify::ASKS_FOR_TURN;

/// The earlier losses of one call that runs again after a conflict.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RetryHistory {
    /// How often it lost.
    pub(crate) attempts: u16,
    /// The call's number in this process; 0 for a transaction that will not run again.
    pub(crate) series: u64,
}

impl Transaction<'_> {
    /// Promises that the caller runs it again after a conflict, as `transact` does. Its commit may
    /// then wait for its turn at a hot record before it reports the conflict.
    ///
    /// `losses` counts the runs before. `series` is 0 for the first run, and then the result of
    /// this call. It stays 0 in a standalone database in memory, which keeps no lines.
    #[doc(hidden)]
    #[inline]
    pub fn will_retry(&self, series: u64, losses: u32) -> u64 {
        self.join_series(series, losses.min(u32::from(ASKS_FOR_TURN - 1)) as u16)
    }

    /// As [`Transaction::will_retry`], for a caller that expects a line and wants to spare its
    /// first run: the commit ends with a conflict when its turn has come.
    ///
    /// A certifier that keeps no line for it commits it as usual. So its writes must change
    /// nothing.
    #[doc(hidden)]
    pub fn ask_for_turn(&self) -> u64 {
        self.join_series(0, ASKS_FOR_TURN)
    }

    #[inline]
    fn join_series(&self, mut series: u64, attempts: u16) -> u64 {
        let shared = self.shared;
        if series == 0 && (shared.commit_path.is_some() || shared.attached.is_some()) {
            series = shared.series.fetch_add(1, Ordering::Relaxed);
        }
        self.retries.set(RetryHistory { attempts, series });
        series
    }
}
