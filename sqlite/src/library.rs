//! A copy of SQLite. A process may have several: Python's is not the one that is compiled in.
#![allow(unsafe_code)] // calls to a C library

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::sync::{Arc, OnceLock};

use nix::libc;
use rusqlite::ffi;
use tracing::subscriber::NoSubscriber;

use crate::{Error, Files, Folder, extension, folder, vfs};

/// The oldest SQLite whose calls at a commit are those that `methods` expects.
const OLDEST: c_int = 3_026_000;

/// The command's preloaded library looks for this name.
const FOLDER_VFS: &str = "quorate-folder";

/// The functions that the VFS calls, with their places in `sqlite3_api_routines`.
const FUNCTIONS: [(&str, usize); 10] = [
    ("sqlite3_exec", 55),
    ("sqlite3_get_autocommit", 60),
    ("sqlite3_libversion_number", 67),
    ("sqlite3_malloc", 68),
    ("sqlite3_file_control", 127),
    ("sqlite3_vfs_find", 141),
    ("sqlite3_vfs_register", 142),
    ("sqlite3_log", 167),
    ("sqlite3_uri_boolean", 187),
    ("sqlite3_uri_parameter", 189),
];

/// The function by which the command's preloaded library learns that this thread has committed.
static ON_COMMIT: OnceLock<Option<extern "C" fn()>> = OnceLock::new();

/// Its function that counts how often the program has closed descriptors of ours.
static LOSSES: OnceLock<Option<extern "C" fn() -> c_int>> = OnceLock::new();

type Text = *const c_char;
type Sqlite = *mut ffi::sqlite3;
type OnRow =
    Option<unsafe extern "C" fn(*mut c_void, c_int, *mut *mut c_char, *mut *mut c_char) -> c_int>;

/// A copy of SQLite in this process, in which the VFS can be registered.
#[derive(Clone, Copy, Debug)]
#[repr(C)] // in the order of `FUNCTIONS`
pub struct Library {
    pub(crate) exec:
        unsafe extern "C" fn(Sqlite, Text, OnRow, *mut c_void, *mut *mut c_char) -> c_int,
    pub(crate) is_autocommit: unsafe extern "C" fn(Sqlite) -> c_int,
    version: unsafe extern "C" fn() -> c_int,
    malloc: unsafe extern "C" fn(c_int) -> *mut c_void,
    pub(crate) file_control: unsafe extern "C" fn(Sqlite, Text, c_int, *mut c_void) -> c_int,
    pub(crate) vfs_find: unsafe extern "C" fn(Text) -> *mut ffi::sqlite3_vfs,
    pub(crate) vfs_register: unsafe extern "C" fn(*mut ffi::sqlite3_vfs, c_int) -> c_int,
    log: unsafe extern "C" fn(c_int, Text, ...),
    pub(crate) uri_boolean: unsafe extern "C" fn(Text, Text, c_int) -> c_int,
    pub(crate) uri_parameter: unsafe extern "C" fn(Text, Text) -> Text,
}

impl Library {
    /// The SQLite that is compiled in, which [`rusqlite`] uses.
    pub fn bundled() -> Library {
        Library {
            exec: ffi::sqlite3_exec,
            is_autocommit: ffi::sqlite3_get_autocommit,
            version: ffi::sqlite3_libversion_number,
            malloc: ffi::sqlite3_malloc,
            file_control: ffi::sqlite3_file_control,
            vfs_find: ffi::sqlite3_vfs_find,
            vfs_register: ffi::sqlite3_vfs_register,
            log: ffi::sqlite3_log,
            uri_boolean: ffi::sqlite3_uri_boolean,
            uri_parameter: ffi::sqlite3_uri_parameter,
        }
    }

    /// The SQLite whose functions `find` gives by their names, or null.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if a function is missing, or that SQLite is too old.
    ///
    /// # Safety
    ///
    /// The addresses are those functions of one copy of SQLite, which is never unloaded.
    pub unsafe fn from_symbols(
        mut find: impl FnMut(&str) -> *const c_void,
    ) -> Result<Library, Error> {
        // SAFETY: the caller's promise.
        unsafe { Library::from_addresses(FUNCTIONS.map(|(name, _)| find(name))) }
    }

    /// The SQLite that has passed `routines` to the entry point of an extension.
    ///
    /// # Errors
    ///
    /// As [`Library::from_symbols`].
    ///
    /// # Safety
    ///
    /// `routines` is null, or the `sqlite3_api_routines` of a SQLite that is never unloaded.
    pub unsafe fn from_routines(routines: *const c_void) -> Result<Library, Error> {
        if routines.is_null() {
            return Err(Error::Invalid("this SQLite was built without extensions".into()));
        }
        let table = routines.cast::<*const c_void>();
        // SAFETY: the table has had these places since SQLite 3.7.16, and only ever grows.
        unsafe { Library::from_addresses(FUNCTIONS.map(|(_, place)| *table.add(place))) }
    }

    unsafe fn from_addresses(addresses: [*const c_void; 10]) -> Result<Library, Error> {
        if let Some(at) = addresses.iter().position(|address| address.is_null()) {
            return Err(Error::Invalid(format!("this SQLite has no {}", FUNCTIONS[at].0)));
        }
        // SAFETY: the addresses are those of the fields' functions, and none is null.
        let library = unsafe { std::mem::transmute::<[*const c_void; 10], Library>(addresses) };
        // SAFETY: the function takes no arguments.
        if unsafe { (library.version)() } < OLDEST {
            return Err(Error::Invalid("Quorate's files need SQLite 3.26 or newer".into()));
        }
        Ok(library)
    }

    /// Registers a VFS, which calls `files` whenever it opens a file whose URI has neither `node=`
    /// nor `attach=`. A second call with the same name replaces `files`.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if another library has a VFS of this name.
    pub fn register(
        &self,
        name: &str,
        files: impl Fn() -> Result<Files, Error> + Send + Sync + 'static,
    ) -> Result<(), Error> {
        vfs::register(*self, name, Some(Arc::new(files)), None)
    }

    /// Registers the VFS `quorate` for URIs with `node=` or `attach=`, unless it is there.
    ///
    /// # Errors
    ///
    /// As [`Library::register`].
    pub fn register_for_uris(&self) -> Result<(), Error> {
        vfs::register(*self, "quorate", None, None)
    }

    /// The body of an extension's entry point, with its second and third argument: registers the
    /// VFS `quorate`, and tells SQLite to keep the extension loaded.
    ///
    /// # Safety
    ///
    /// As [`Library::from_routines`]; `message` is null or can be written.
    pub unsafe fn load(message: *mut *mut c_char, routines: *const c_void) -> c_int {
        // SAFETY: the caller's promise.
        let Ok(library) = (unsafe { Library::from_routines(routines) }) else {
            return ffi::SQLITE_ERROR;
        };
        let Err(error) = library.register_for_uris() else {
            return ffi::SQLITE_OK_LOAD_PERMANENTLY;
        };
        // SAFETY: the caller's promise.
        if let Some(message) = unsafe { message.as_mut() } {
            *message = library.text(&error.to_string());
        }
        ffi::SQLITE_ERROR
    }

    /// The entry point's work for `quorate sqlite run`, whose preloaded library calls it without
    /// room for a message: makes the VFS for the folder the default. None for any other call.
    ///
    /// # Safety
    ///
    /// As [`Library::from_routines`].
    #[doc(hidden)]
    pub unsafe fn load_for_folder(
        message: *mut *mut c_char,
        routines: *const c_void,
    ) -> Option<c_int> {
        let folder = message.is_null().then(Folder::adopt)??;
        quorate::forks::quiet_threads(|_| {});
        // The first thread takes the loader's lock. The program's forks wait only during this call.
        drop(quorate::forks::Thread::named(""));
        extension::keep_loaded(routines);
        // SAFETY: the preloaded library gives its functions these types.
        unsafe {
            ON_COMMIT.get_or_init(|| preloaded(c"quorate_run_committed"));
            LOSSES.get_or_init(|| preloaded(c"quorate_run_losses"));
        }
        // SAFETY: the caller's promise.
        let library = unsafe { Library::from_routines(routines) };
        let registered = library.and_then(|it| vfs::register(it, FOLDER_VFS, None, Some(folder)));
        let told = registered.inspect_err(|error| Folder::tell_user(&format!("quorate: {error}")));
        Some(told.map_or(ffi::SQLITE_ERROR, |()| ffi::SQLITE_OK))
    }

    /// A copy that SQLite frees; null without memory.
    pub(crate) fn text(&self, text: &str) -> *mut c_char {
        let text = c_string(text);
        let bytes = text.as_bytes_with_nul();
        // SAFETY: the memory is null or has the size of the bytes.
        unsafe {
            let copy = (self.malloc)(c_int::try_from(bytes.len()).unwrap_or(0)).cast::<u8>();
            if !copy.is_null() {
                copy.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
            }
            copy.cast()
        }
    }

    /// Tells SQLite's log and ours why an operation failed, since SQLite's message will not.
    pub(crate) fn report(&self, file: &str, error: &Error, code: c_int) {
        error.remember();
        if !matches!(error, Error::Busy | Error::Outdated) {
            if !matches!(error, Error::Missing(_) | Error::Invalid(_) | Error::Forked) {
                tracing::warn!(file, "an operation on a SQLite file failed: {error}");
            }
            self.log(file, &error.to_string(), code);
        }
    }

    /// Writes to SQLite's log, the only one that a user of the extension has.
    pub(crate) fn log(&self, file: &str, text: &str, code: c_int) {
        let line = format!("quorate: {file:?}: {text}");
        Folder::tell_user(&line);
        let line = c_string(&line);
        // SAFETY: the format takes one text.
        unsafe { (self.log)(code, c"%s".as_ptr(), line.as_ptr()) };
    }
}

/// Warns in Quorate's log, and on standard error if nobody would see that.
pub(crate) fn warn(file: &str, text: &str) {
    tracing::warn!(file = ?file, "{text}");
    if Folder::is_adopted() || tracing::dispatcher::get_default(|log| log.is::<NoSubscriber>()) {
        folder::print(&format!("quorate: warning: {file:?}: {text}"));
    }
}

pub(crate) fn announce_commit() {
    if let Some(Some(on_commit)) = ON_COMMIT.get() {
        on_commit();
    }
}

/// Grows when the program has closed our descriptors, as a daemon does. Only the preloaded library
/// of `quorate sqlite run` can tell.
pub(crate) fn losses() -> c_int {
    LOSSES.get().copied().flatten().map_or(0, |count| count())
}

/// A function of the command's preloaded library.
///
/// # Safety
///
/// `F` is a pointer to a function of its type.
unsafe fn preloaded<F>(name: &CStr) -> Option<F> {
    // SAFETY: the name ends with NUL, and the rest is the caller's promise.
    unsafe {
        let address = libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr());
        (!address.is_null()).then(|| std::mem::transmute_copy(&address))
    }
}

pub(crate) fn c_string(text: &str) -> CString {
    CString::new(text.replace('\0', " ")).unwrap_or_default()
}

/// The bytes of a C string; none for null.
///
/// # Safety
///
/// `text` is null, or ends with NUL and lasts for `'t`.
pub(crate) unsafe fn bytes<'t>(text: Text) -> Option<&'t [u8]> {
    // SAFETY: the caller's promise.
    (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_bytes())
}
