//! Brings the VFS into the program's SQLite, which is another copy than the one compiled in.

use std::ffi::{CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};
use std::sync::Mutex;
use std::sync::atomic::{AtomicPtr, Ordering};

use nix::libc;
use quorate::Database;
use quorate_sqlite::rusqlite::ffi;
use quorate_sqlite::{Error, Files, Library};

use crate::border::lock;
use crate::results::{Answer, Failure, QUORATE_BAD_VALUE, QUORATE_OK, QUORATE_UNSUPPORTED};

type Opaque = *const c_void;
type Function = unsafe extern "C" fn(Opaque, c_int, Opaque);

/// The start of `sqlite3_api_routines`, which only ever grows.
#[repr(C)]
struct Routines {
    _before: [Opaque; 45],
    create_function: unsafe extern "C" fn(
        Opaque,
        *const c_char,
        c_int,
        c_int,
        Opaque,
        Function,
        Opaque,
        Opaque,
    ) -> c_int,
    _between: [Opaque; 39],
    result_text: unsafe extern "C" fn(Opaque, *const u8, c_int, ffi::sqlite3_destructor_type),
}

/// The copies of SQLite that have loaded the extension. An SQL function is not told which copy
/// calls it, so each has its own instance of [`last_error`].
static COPIES: [AtomicPtr<Routines>; 4] = [const { AtomicPtr::new(null_mut()) }; 4];
const LAST_ERROR: [Function; 4] =
    [last_error::<0>, last_error::<1>, last_error::<2>, last_error::<3>];

/// The routines of the copy that did so last.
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
    let code = unsafe { Library::load(message, routines) };
    if code != ffi::SQLITE_OK_LOAD_PERMANENTLY {
        return code;
    }
    NEWEST.store(routines.cast_mut(), Ordering::Release);
    let table = routines.cast::<Routines>().cast_mut();
    let place = COPIES.iter().position(|copy| {
        let taken = copy.compare_exchange(null_mut(), table, Ordering::AcqRel, Ordering::Acquire);
        taken.is_ok() || taken == Err(table)
    });
    if let Some(place) = place {
        let (name, function, none) = (c"quorate_error".as_ptr(), LAST_ERROR[place], null());
        let flags = ffi::SQLITE_UTF8 | ffi::SQLITE_DIRECTONLY;
        // SAFETY: as above. A refusal is harmless: a statement runs, and has the function already.
        unsafe {
            ((*table).create_function)(connection, name, 0, flags, none, function, none, none)
        };
    }
    // `sqlite3_auto_extension` takes any other code for a failure, and the linker's `nodelete`
    // keeps the library loaded.
    ffi::SQLITE_OK
}

/// `quorate_error()` in SQL. After a failed open there is no connection for that pragma.
unsafe extern "C" fn last_error<const COPY: usize>(context: Opaque, _: c_int, _: Opaque) {
    if let Ok(Some(error)) = std::panic::catch_unwind(Error::take_last) {
        let (text, table) = (error.to_string(), COPIES[COPY].load(Ordering::Acquire));
        let bytes = c_int::try_from(text.len()).unwrap_or(c_int::MAX);
        // SAFETY: the table is that of the calling SQLite, which copies the text.
        unsafe { ((*table).result_text)(context, text.as_ptr(), bytes, ffi::SQLITE_TRANSIENT()) };
    }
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
