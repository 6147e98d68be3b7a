//! Brings the VFS into the program's SQLite, which is another copy than the one compiled in.

use std::ffi::{CString, c_char, c_int, c_void};
use std::ptr::null_mut;
use std::sync::Mutex;
use std::sync::atomic::{AtomicPtr, Ordering};

use nix::libc;
use quorate::Database;
use quorate_sqlite::rusqlite::ffi;
use quorate_sqlite::{Files, Library, load_extension};

use crate::border::lock;
use crate::results::{Answer, Failure, QUORATE_BAD_VALUE, QUORATE_OK, QUORATE_UNSUPPORTED};

type Opaque = *const c_void;

/// The routines of the copy of SQLite that has loaded the extension last.
static NEWEST: AtomicPtr<c_void> = AtomicPtr::new(null_mut());

pub(crate) unsafe fn load(
    connection: Opaque,
    message: *mut *mut c_char,
    routines: Opaque,
) -> c_int {
    // SAFETY: these are SQLite's arguments for an extension.
    if let Some(code) = unsafe { Library::load_for_folder(message, routines) } {
        return code;
    }
    // SAFETY: as above.
    let code = unsafe { load_extension(connection, message, routines) };
    if code == ffi::SQLITE_OK {
        NEWEST.store(routines.cast_mut(), Ordering::Release);
    }
    code
}

fn programs_sqlite() -> Answer<Library> {
    let find = |name: &str| {
        let name = CString::new(name).unwrap_or_default();
        // SAFETY: the name ends with a zero. Our own SQLite exports no symbol.
        unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) }.cast_const()
    };
    let routines = NEWEST.load(Ordering::Acquire);
    // SAFETY: the functions are SQLite's, and the caller keeps it loaded.
    let found = unsafe {
        if routines.is_null() {
            Library::from_symbols(find)
        } else {
            Library::from_routines(routines)
        }
    };
    let advice = "Link with -lsqlite3, or first pass sqlite3_quorate_init to \
                  sqlite3_auto_extension and open \":memory:\"";
    found.map_err(|why| Failure::new(QUORATE_UNSUPPORTED, format!("{why}. {advice}")))
}

/// The files of a database, once a VFS has them. A VFS lasts, so they are closed with this.
#[derive(Default)]
pub(crate) struct Registered(Mutex<Option<Files>>);

impl Registered {
    pub(crate) fn register(&self, database: &Database, vfs: &str) -> Answer {
        let library = programs_sqlite()?;
        let files = lock(&self.0).insert(Files::of(database)).clone();
        let done = library.register(vfs, move || Ok(files.clone()));
        done.map(|()| QUORATE_OK).map_err(|why| Failure::new(QUORATE_BAD_VALUE, why))
    }

    pub(crate) fn close(&self) {
        let files = lock(&self.0).take();
        files.iter().for_each(Files::close);
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.close();
    }
}
