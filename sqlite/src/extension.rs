//! The loadable extension, which the library for C and the copy of Python's module both are.
#![allow(unsafe_code)] // called by a C library

use std::ffi::{c_char, c_int, c_void};
use std::mem::MaybeUninit;
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicPtr, Ordering};

use nix::libc;
use rusqlite::ffi;

use crate::{Error, Library};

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

/// The body of an entry point: registers the VFS `quorate`, and gives the connection the function
/// `quorate_error`.
///
/// # Safety
///
/// The arguments are those that SQLite gives an extension.
pub unsafe fn load_extension(
    connection: Opaque,
    message: *mut *mut c_char,
    routines: Opaque,
) -> c_int {
    // SQLite unloads an extension with its connection, a JVM a driver with its class loader, and
    // Node an addon with its last worker. But the VFS and its threads last until the process ends.
    keep_loaded(load_extension as Opaque);
    keep_loaded(routines);
    // SAFETY: the caller's promise, and that SQLite now stays loaded.
    let code = unsafe { Library::load(message, routines) };
    if code != ffi::SQLITE_OK_LOAD_PERMANENTLY {
        return code;
    }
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
    // `sqlite3_auto_extension` takes any other code for a failure.
    ffi::SQLITE_OK
}

/// Keeps the library with this address from being unloaded.
pub(crate) fn keep_loaded(address: Opaque) {
    let mut found = MaybeUninit::<libc::Dl_info>::uninit();
    let flags = libc::RTLD_LAZY | libc::RTLD_NOLOAD | libc::RTLD_NODELETE;
    // SAFETY: the description is read only after it was filled. The flags load nothing new.
    unsafe {
        if libc::dladdr(address, found.as_mut_ptr()) != 0 {
            libc::dlopen(found.assume_init().dli_fname, flags);
            libc::dlerror(); // an executable is not found so, and the program would see that error
        }
    }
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
