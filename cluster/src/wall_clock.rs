//! The wall clock, for procedures and health reports. Replication never depends on it.

use std::time::{SystemTime, UNIX_EPOCH};

/// This machine's time in milliseconds since the Unix epoch; 0 if the clock is set before that. It
/// may go back, so code that logs it must keep the logged times monotonic.
pub(crate) fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
