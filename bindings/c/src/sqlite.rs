//! The functions for SQLite files. They exist in each build; `extension` does their work.

use std::ffi::{c_char, c_int, c_void};

use crate::border::{border, prepare};
use crate::database::Db;
use crate::extension;
use crate::objects::object;
use crate::pointers::string;

/// Gives the application's own SQLite a VFS with the files of this database, so that it opens
/// "file:app?vfs=quorate" if `vfs` is "quorate". A second call with that name replaces the database
/// for new connections. `quorate_close` undoes this call, even if it gives `QUORATE_BUSY`: the
/// connections of SQLite then fail, and must still be closed.
///
/// It uses the SQLite that last ran `sqlite3_quorate_init`, or else the shared library that the
/// application is linked with. That SQLite must stay loaded.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_sqlite_register(db: *mut Db, vfs: *const c_char) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe {
        let db = object(db)?.shared()?;
        db.files.register(&db.database, string(vfs, "vfs")?)
    })
}

/// The entry point of this library as an extension of SQLite: see guides/sqlite.md. Only SQLite
/// calls it, for `sqlite3_load_extension` or `sqlite3_auto_extension`, and it gives SQLite's codes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn sqlite3_quorate_init(
    connection: *mut c_void,
    message: *mut *mut c_char,
    routines: *const c_void,
) -> c_int {
    border(|| {
        prepare();
        // SAFETY: these are SQLite's arguments for an extension.
        Ok(unsafe { extension::load(connection, message, routines) })
    })
}
