//! Texts about a database.

use std::ffi::{c_char, c_int};

use quorate::Database;

use crate::border::roomy;
use crate::database::Db;
use crate::objects::{making, object};
use crate::results::{Failure, QUORATE_SYSTEM};

unsafe fn report(db: *mut Db, text: *mut *mut c_char, write: fn(&Database) -> String) -> c_int {
    // SAFETY: the rules, and `strndup` reads no more than the length.
    unsafe {
        making(text, || {
            let db = object(db)?.shared()?;
            let text = roomy(|| Ok(write(&db.database)))?;
            let copy = nix::libc::strndup(text.as_ptr().cast(), text.len());
            let failure = || Failure::new(QUORATE_SYSTEM, "out of memory for the returned text");
            (!copy.is_null()).then_some(copy).ok_or_else(failure)
        })
    }
}

/// Gives the health, the members and the counts, as the status port's /status.json. `free` it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_status(db: *mut Db, json: *mut *mut c_char) -> c_int {
    // SAFETY: the rules.
    unsafe { report(db, json, quorate_monitor::status_json) }
}

/// Gives the schema that the database has now. `free` it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_schema(db: *mut Db, text: *mut *mut c_char) -> c_int {
    // SAFETY: the rules.
    unsafe { report(db, text, |database| database.dictionary().to_ddl()) }
}
