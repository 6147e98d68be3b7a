//! The counters, limits and allocator of SQLite, which rusqlite does not offer.
#![allow(unsafe_code)] // calls to a C library

use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::{mem, ptr};

use rusqlite::{Connection, ffi};

use crate::account;

/// The functions of SQLite's own allocator, once it is wrapped.
struct Allocator {
    allocate: unsafe extern "C" fn(c_int) -> *mut c_void,
    free: unsafe extern "C" fn(*mut c_void),
    resize: unsafe extern "C" fn(*mut c_void, c_int) -> *mut c_void,
    size: unsafe extern "C" fn(*mut c_void) -> c_int,
}

static WRAPPED: OnceLock<Allocator> = OnceLock::new();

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

/// Lets SQLite's allocator charge `account`. False if SQLite has started, or the second time.
pub(crate) fn wrap_allocator() -> bool {
    // SAFETY: the fields are optional functions and a pointer, for which zero is none.
    let mut methods: ffi::sqlite3_mem_methods = unsafe { mem::zeroed() };
    // SAFETY: the option takes this pointer. SQLite refuses once it has started, and the caller
    // promises that no thread starts it meanwhile.
    let code = unsafe { ffi::sqlite3_config(ffi::SQLITE_CONFIG_GETMALLOC, &raw mut methods) };
    let own = || {
        Some(Allocator {
            allocate: methods.xMalloc?,
            free: methods.xFree?,
            resize: methods.xRealloc?,
            size: methods.xSize?,
        })
    };
    if code != ffi::SQLITE_OK || own().is_none_or(|own| WRAPPED.set(own).is_err()) {
        return false;
    }
    methods.xMalloc = Some(allocate);
    methods.xFree = Some(free);
    methods.xRealloc = Some(resize);
    // SAFETY: as above, and SQLite copies the methods.
    unsafe { ffi::sqlite3_config(ffi::SQLITE_CONFIG_MALLOC, &raw const methods) == ffi::SQLITE_OK }
}

unsafe extern "C" fn allocate(bytes: c_int) -> *mut c_void {
    let own = WRAPPED.get().filter(|_| account::has_room(bytes.unsigned_abs().into()));
    let Some(own) = own else { return ptr::null_mut() };
    // SAFETY: SQLite's call is passed on, and only a block of its allocator is measured.
    unsafe {
        let block = (own.allocate)(bytes);
        if !block.is_null() {
            account::charge((own.size)(block).into());
        }
        block
    }
}

unsafe extern "C" fn free(block: *mut c_void) {
    let Some(own) = WRAPPED.get() else { return };
    // SAFETY: SQLite gives a block of its allocator, and never null.
    unsafe {
        account::charge(-i64::from((own.size)(block)));
        (own.free)(block);
    }
}

unsafe extern "C" fn resize(block: *mut c_void, bytes: c_int) -> *mut c_void {
    let Some(own) = WRAPPED.get() else { return ptr::null_mut() };
    // SAFETY: as for `free`. After a refusal the block stays as it is, as SQLite expects.
    unsafe {
        let before = (own.size)(block);
        if bytes > before && !account::has_room(bytes.abs_diff(before).into()) {
            return ptr::null_mut();
        }
        let resized = (own.resize)(block, bytes);
        if !resized.is_null() {
            account::charge(i64::from((own.size)(resized)) - i64::from(before));
        }
        resized
    }
}
