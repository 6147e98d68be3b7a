//! Opening and closing databases.

use std::ffi::{c_char, c_int};

use quorate::{Database, Dictionary};

use crate::border::{aside, border};
use crate::objects::{Object, create, object};
use crate::pointers::{Out, string};
use crate::results::{Failure, QUORATE_BAD_SCHEMA, QUORATE_BUSY, QUORATE_NOT_OPENED, QUORATE_OK};

/// An open database, for all threads.
pub struct Db {
    pub(crate) database: Database,
}

impl Object for Db {
    const NAME: &'static str = "quorate_db";
}

/// How a database is opened.
pub struct Options(());

/// Opens a database in memory.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_open(
    name: *const c_char,
    schema: *const c_char,
    _options: *const Options,
    db: *mut *mut Db,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (name, schema, db) =
            unsafe { (string(name, "name")?, string(schema, "schema")?, Out::new(db, "db")?) };
        let database = aside(|| {
            let schema =
                Dictionary::parse(schema).map_err(|why| Failure::new(QUORATE_BAD_SCHEMA, why))?;
            Database::open(name, schema, quorate::Options::default())
                .map_err(|why| Failure::new(QUORATE_NOT_OPENED, why))
        })?;
        db.set(create(|_| Db { database }));
        Ok(QUORATE_OK)
    })
}

/// Closes a database. `QUORATE_BUSY` while it has connections.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_close(db: *mut Db) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let db = unsafe { object(db) }?;
        db.shared()?.database.close().map_err(|why| Failure::new(QUORATE_BUSY, why))?;
        db.close_shared().map(|_| QUORATE_OK)
    })
}
