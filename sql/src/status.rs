//! The counters and limits of SQLite that rusqlite does not offer.
#![allow(unsafe_code)] // calls to a C library

use rusqlite::{Connection, ffi};

/// The memory of all SQLite connections of the process.
pub(crate) fn heap_bytes() -> u64 {
    // SAFETY: the call takes no pointer, and any thread may make it.
    unsafe { ffi::sqlite3_memory_used() }.unsigned_abs()
}

/// The limit of [`heap_bytes`]; 0 for none.
pub(crate) fn heap_limit_bytes() -> u64 {
    // SAFETY: as above. A negative number only asks.
    unsafe { ffi::sqlite3_hard_heap_limit64(-1) }.unsigned_abs()
}

pub(crate) fn set_heap_limit(bytes: u64) {
    let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
    // SAFETY: as above. The soft limit follows the hard one down by itself, but not up.
    unsafe {
        ffi::sqlite3_hard_heap_limit64(bytes);
        ffi::sqlite3_soft_heap_limit64(bytes);
    }
}

/// True if a deferred foreign key of a temporary table is violated, so that COMMIT would fail.
pub(crate) fn has_deferred_violation(connection: &Connection) -> bool {
    let (mut now, mut most, asked) = (0, 0, ffi::SQLITE_DBSTATUS_DEFERRED_FKS);
    // SAFETY: the connection is open, and both numbers outlive the call.
    unsafe { ffi::sqlite3_db_status(connection.handle(), asked, &raw mut now, &raw mut most, 0) };
    now != 0
}
