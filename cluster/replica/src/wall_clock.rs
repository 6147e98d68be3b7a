//! The wall clock, for procedures, expiry and health reports. Replication never depends on it.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// This machine's time in milliseconds since the Unix epoch; 0 if the clock is set before that. It
/// may go back, so code that logs it must keep the logged times monotonic.
pub fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The clock for expiry: the machine's, unless a test supplies one.
#[derive(Clone, Default)]
pub struct WallClock(pub Option<Arc<Supplied>>);

/// The bounds keep those of `Options`.
type Supplied = dyn Fn() -> i64 + Send + Sync + std::panic::RefUnwindSafe;

impl WallClock {
    /// Nanoseconds since the Unix epoch; 0 for a time that a `datetime` from then on cannot hold.
    pub fn unix_ns(&self) -> i64 {
        let since = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.0.as_ref().map_or_else(|| since().as_nanos().try_into().unwrap_or(0), |it| it())
    }
}

impl std::fmt::Debug for WallClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "Supplied" } else { "System" })
    }
}
