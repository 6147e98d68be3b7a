//! SQLite files for Python's `sqlite3`, whose SQLite is another copy than the one compiled in.
#![allow(unsafe_code)] // takes the functions of that copy by their addresses

use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use pyo3::exceptions::PyKeyboardInterrupt;
use pyo3::prelude::*;
use quorate_sqlite::rusqlite::ffi::SQLITE_OK;
use quorate_sqlite::{Error, Files, Library, load_extension};

use crate::database::Database;
use crate::errors::{OrRaise, Raise};
use crate::waiting::{attached, limit_of, patiently};

pyo3::import_exception!(sqlite3, OperationalError);

impl Raise for Error {
    fn raise(self, _: Python<'_>) -> PyErr {
        OperationalError::new_err(self.to_string())
    }
}

/// The SQLite that has loaded this module as an extension.
static LOADER: OnceLock<Result<Library, Error>> = OnceLock::new();

/// False in the copy of this module that `quorate sqlite extension` and `run` give to programs.
static IS_IMPORTED: AtomicBool = AtomicBool::new(false);

pub(crate) fn note_import() {
    IS_IMPORTED.store(true, Ordering::Relaxed);
}

/// The entry point for a Python whose SQLite hides its symbols. Python keeps this module loaded.
///
/// # Safety
///
/// The arguments are those that SQLite gives an extension.
#[unsafe(no_mangle)]
unsafe extern "C" fn sqlite3_extension_init(
    connection: *mut c_void,
    message: *mut *mut c_char,
    routines: *const c_void,
) -> c_int {
    if message.is_null() || !IS_IMPORTED.load(Ordering::Relaxed) {
        // SAFETY: the caller's promise.
        return unsafe { sqlite3_quorate_init(connection, message, routines) };
    }
    // SAFETY: the caller's promise.
    LOADER.get_or_init(|| unsafe { Library::from_routines(routines) });
    SQLITE_OK
}

/// The entry point of the copy, as in the library for C. It must use nothing of Python.
///
/// # Safety
///
/// As above.
#[unsafe(no_mangle)]
unsafe extern "C" fn sqlite3_quorate_init(
    connection: *mut c_void,
    message: *mut *mut c_char,
    routines: *const c_void,
) -> c_int {
    quorate::forks::quiet_threads(|_| {});
    // SAFETY: the caller's promise.
    unsafe {
        Library::load_for_folder(message, routines)
            .unwrap_or_else(|| load_extension(connection, message, routines))
    }
}

/// Registers a VFS in the SQLite whose functions `find` gives, or else in the one that has loaded
/// this module. `source()` gives the database at each open; without it the VFS is that for URIs.
#[pyfunction]
pub(crate) fn sqlite_register(
    py: Python<'_>,
    find: Option<&Bound<'_, PyAny>>,
    name: &str,
    source: Option<Py<PyAny>>,
) -> PyResult<()> {
    let library = match find {
        Some(find) => {
            let address = |name: &str| {
                let found = find.call1((name,)).and_then(|it| it.extract());
                std::ptr::with_exposed_provenance(found.unwrap_or(0))
            };
            // SAFETY: `quorate.sqlite` looks the names up with ctypes, which unloads no library.
            unsafe { Library::from_symbols(address) }
        }
        None => LOADER
            .get()
            .cloned()
            .unwrap_or(Err(Error::Other("the extension was not loaded".into()))),
    };
    let registered = library.and_then(|library| match source {
        Some(source) => library.register(name, move || files_of(&source)),
        None => library.register_for_uris(),
    });
    registered.or_raise(py)
}

/// Asks Python each time, since a forked child has another database than its parent.
fn files_of(source: &Py<PyAny>) -> Result<Files, Error> {
    let database = attached(|py| {
        let ask = || source.bind(py).call0()?.cast::<Database>()?.get().for_files(py);
        ask().map_err(|error| {
            let reason = Error::Other(error.value(py).to_string());
            if error.is_instance_of::<PyKeyboardInterrupt>(py) {
                // No exception passes through SQLite.
                let _ = py.import("_thread").and_then(|it| it.call_method0("interrupt_main"));
            }
            reason
        })
    });
    Ok(Files::of(&database.ok_or(Error::Closed)??))
}

/// Refuses a name that no file can have.
#[pyfunction]
pub(crate) fn sqlite_check_name(py: Python<'_>, name: &str) -> PyResult<()> {
    Files::check_name(name).or_raise(py)
}

/// Takes the reason for this thread's newest error of a file.
#[pyfunction]
pub(crate) fn sqlite_take_error() -> Option<String> {
    Error::take_last().as_ref().map(Error::to_string)
}

/// The names and sizes of the files.
#[pyfunction]
pub(crate) fn sqlite_files(py: Python<'_>, database: &Database) -> PyResult<Vec<(String, u64)>> {
    let database = database.for_files(py)?;
    let files = patiently(py, move || Files::of(&database).list())?.or_raise(py)?;
    Ok(files.into_iter().map(|file| (file.name, file.bytes)).collect())
}

/// Deletes a file.
#[pyfunction]
pub(crate) fn sqlite_remove(
    py: Python<'_>,
    database: &Database,
    name: String,
    timeout: f64,
) -> PyResult<()> {
    let (timeout, database) = (limit_of(py, timeout)?, database.for_files(py)?);
    patiently(py, move || Files::of(&database).remove(&name, timeout))?.or_raise(py)
}
