//! The methods that SQLite calls on an open file. They turn pointers into values, and errors and
//! panics into codes.
#![allow(unsafe_code)] // called by a C library

use std::ffi::{CStr, c_char, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};

use rusqlite::ffi::{self, sqlite3_file};

use crate::journal::Journal;
use crate::journal_mode::{self, Asker};
use crate::library::bytes;
use crate::locks::Main;
use crate::{Error, together};

pub(crate) enum Opened {
    Main(Main),
    Journal(Journal),
    /// Keeps nothing: SQLite reads it only to learn whether it may delete it.
    SuperJournal,
}

#[repr(C)]
struct Raw {
    base: sqlite3_file,
    opened: *mut Opened,
    /// Where SQLite keeps the connection that uses the file now; null until it has told.
    connection: *const *mut ffi::sqlite3,
}

pub(crate) const FILE_BYTES: c_int = size_of::<Raw>() as c_int;

static METHODS: ffi::sqlite3_io_methods = ffi::sqlite3_io_methods {
    iVersion: 1,
    xClose: Some(close),
    xRead: Some(read),
    xWrite: Some(write),
    xTruncate: Some(truncate),
    xSync: Some(sync),
    xFileSize: Some(size),
    xLock: Some(lock),
    xUnlock: Some(unlock),
    xCheckReservedLock: Some(is_reserved),
    xFileControl: Some(control),
    xSectorSize: Some(sector_size),
    xDeviceCharacteristics: Some(characteristics),
    xShmMap: None,
    xShmLock: None,
    xShmBarrier: None,
    xShmUnmap: None,
    xFetch: None,
    xUnfetch: None,
};

/// SQLite switches to WAL mode only if a file has this method. It never gets a WAL to map.
static METHODS_FOR_SWITCH: ffi::sqlite3_io_methods =
    ffi::sqlite3_io_methods { iVersion: 2, xShmMap: Some(map_nothing), ..METHODS };

/// # Safety
///
/// `file` has room for [`FILE_BYTES`].
pub(crate) unsafe fn install(file: *mut sqlite3_file, opened: Opened) {
    let base = sqlite3_file { pMethods: &raw const METHODS };
    let raw = Raw { base, opened: Box::into_raw(Box::new(opened)), connection: std::ptr::null() };
    // SAFETY: the caller's promise.
    unsafe { file.cast::<Raw>().write(raw) };
}

/// No panic may unwind into SQLite.
pub(crate) fn guarded<R>(act: impl FnOnce() -> Result<R, Error>) -> Result<R, Error> {
    let panicked = |_| Err(Error::Other("Quorate's VFS panicked; please report this".into()));
    catch_unwind(AssertUnwindSafe(act)).unwrap_or_else(panicked)
}

/// Runs a method; `failure` is its I/O error.
///
/// # Safety
///
/// `file` was installed and is not closed. SQLite makes one call on it at a time.
unsafe fn call(
    file: *mut sqlite3_file,
    failure: c_int,
    act: impl FnOnce(&mut Opened) -> Result<c_int, Error>,
) -> c_int {
    // SAFETY: the caller's promise.
    let opened = unsafe { &mut *(*file.cast::<Raw>()).opened };
    guarded(|| act(opened)).unwrap_or_else(|error| match opened {
        Opened::Main(main) => main.link.report(error, failure),
        _ => error.code(failure),
    })
}

fn ok<R>(_: R) -> c_int {
    ffi::SQLITE_OK
}

unsafe extern "C" fn close(file: *mut sqlite3_file) -> c_int {
    // SAFETY: SQLite closes a file once, and `install` made the box.
    let opened = unsafe { Box::from_raw((*file.cast::<Raw>()).opened) };
    match &*opened {
        Opened::Main(main) if main.link.files.expect_own().is_err() => ok(Box::leak(opened)),
        _ => guarded(|| Ok(ok(opened))).unwrap_or(ffi::SQLITE_IOERR_CLOSE),
    }
}

unsafe extern "C" fn read(
    file: *mut sqlite3_file,
    into: *mut c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: SQLite gives an open file and `length` bytes, which are only written.
    unsafe {
        let into = std::slice::from_raw_parts_mut(into.cast::<u8>(), length as usize);
        call(file, ffi::SQLITE_IOERR_READ, |opened| {
            let is_whole = match opened {
                Opened::Main(main) => main.read(offset as u64, into)?,
                Opened::Journal(journal) => journal.read(offset as usize, into),
                Opened::SuperJournal => Journal::default().read(0, into),
            };
            Ok(if is_whole { ffi::SQLITE_OK } else { ffi::SQLITE_IOERR_SHORT_READ })
        })
    }
}

unsafe extern "C" fn write(
    file: *mut sqlite3_file,
    from: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    // SAFETY: SQLite gives an open file and `length` bytes.
    unsafe {
        let bytes = std::slice::from_raw_parts(from.cast::<u8>(), length as usize);
        call(file, ffi::SQLITE_IOERR_WRITE, |opened| match opened {
            Opened::Main(main) if main.is_pretending() => Ok(ffi::SQLITE_OK),
            Opened::Main(main) => main.link.with(|file| file.write(offset as u64, bytes)).map(ok),
            Opened::Journal(journal) => journal.write(offset as usize, bytes).map(ok),
            Opened::SuperJournal => Ok(together::step(|| together::expect_ours(bytes))),
        })
    }
}

unsafe extern "C" fn truncate(file: *mut sqlite3_file, bytes: i64) -> c_int {
    let act = |opened: &mut Opened| {
        match opened {
            Opened::Main(main) => main.link.with(|file| file.truncate(bytes as u64))?,
            Opened::Journal(journal) => journal.truncate(bytes as usize),
            Opened::SuperJournal => {}
        }
        Ok(ffi::SQLITE_OK)
    };
    // SAFETY: SQLite gives an open file.
    unsafe { call(file, ffi::SQLITE_IOERR_TRUNCATE, act) }
}

unsafe extern "C" fn size(file: *mut sqlite3_file, bytes: *mut i64) -> c_int {
    // SAFETY: SQLite gives an open file and room for the answer.
    unsafe {
        call(file, ffi::SQLITE_IOERR_FSTAT, |opened| {
            *bytes = match opened {
                Opened::Main(main) => main.look(|file| Ok(file.head.bytes))? as i64,
                Opened::Journal(journal) => journal.0.len() as i64,
                Opened::SuperJournal => 0,
            };
            Ok(ffi::SQLITE_OK)
        })
    }
}

unsafe extern "C" fn lock(file: *mut sqlite3_file, level: c_int) -> c_int {
    let act = |opened: &mut Opened| match opened {
        Opened::Main(main) => main.lock(level).map(ok),
        _ => Ok(ffi::SQLITE_OK),
    };
    // SAFETY: SQLite gives an open file.
    unsafe { call(file, ffi::SQLITE_IOERR_LOCK, act) }
}

unsafe extern "C" fn unlock(file: *mut sqlite3_file, level: c_int) -> c_int {
    let act = |opened: &mut Opened| {
        if let Opened::Main(main) = opened {
            main.unlock(level);
        }
        Ok(ffi::SQLITE_OK)
    };
    // SAFETY: SQLite gives an open file.
    unsafe { call(file, ffi::SQLITE_IOERR_UNLOCK, act) }
}

/// SQLite asks only about a journal that it has found, and it finds none.
unsafe extern "C" fn is_reserved(_: *mut sqlite3_file, answer: *mut c_int) -> c_int {
    // SAFETY: SQLite gives room for the answer.
    unsafe { *answer = 0 };
    ffi::SQLITE_OK
}

/// The argument of `SQLITE_FCNTL_BUSYHANDLER`.
#[derive(Clone, Copy)]
#[repr(C)]
struct BusyHandler(Option<unsafe extern "C" fn(*mut c_void) -> c_int>, *mut c_void);

unsafe extern "C" fn control(
    file: *mut sqlite3_file,
    operation: c_int,
    argument: *mut c_void,
) -> c_int {
    // SAFETY: SQLite gives an open file, and the argument that it defines for each operation. The
    // busy handler lasts as long as the file, and is called only from within its methods.
    unsafe {
        if operation == ffi::SQLITE_FCNTL_PDB {
            (*file.cast::<Raw>()).connection = argument.cast();
        } else if operation == ffi::SQLITE_FCNTL_PRAGMA {
            let [answer, name, value] = &mut *argument.cast::<[*mut c_char; 3]>();
            if bytes(*name).is_some_and(|name| name.eq_ignore_ascii_case(b"journal_mode")) {
                let answered = guarded(|| Ok(Preparing(file).answer(bytes(*value), answer)));
                return answered.unwrap_or(ffi::SQLITE_IOERR);
            }
        }
        call(file, ffi::SQLITE_IOERR_WRITE, |opened| {
            let Opened::Main(main) = opened else { return Ok(ffi::SQLITE_NOTFOUND) };
            main.gets_controls = true;
            match operation {
                ffi::SQLITE_FCNTL_SYNC if main.is_pretending() => {}
                ffi::SQLITE_FCNTL_MMAP_SIZE => *argument.cast::<i64>() = 0,
                ffi::SQLITE_FCNTL_COMMIT_PHASETWO => main.commit()?,
                ffi::SQLITE_FCNTL_SYNC => together::synced(&main.link, bytes(argument.cast()))?,
                ffi::SQLITE_FCNTL_PDB => main.link.meet_siblings(*argument.cast()),
                ffi::SQLITE_FCNTL_BUSYHANDLER => {
                    let BusyHandler(handler, state) = *argument.cast();
                    main.busy_handler = Box::new(move || handler.is_some_and(|it| it(state) != 0));
                }
                ffi::SQLITE_FCNTL_PRAGMA => {
                    let [answer, name, value] = &mut *argument.cast::<[*mut c_char; 3]>();
                    match main.pragma(bytes(*name).unwrap_or_default(), bytes(*value)) {
                        Some(text) => *answer = main.library().text(&text),
                        None => return Ok(ffi::SQLITE_NOTFOUND),
                    }
                }
                ffi::SQLITE_FCNTL_VFSNAME => *argument.cast() = main.library().text("quorate"),
                _ => return Ok(ffi::SQLITE_NOTFOUND),
            }
            Ok(ffi::SQLITE_OK)
        })
    }
}

/// An open file, while SQLite sends it a pragma.
struct Preparing(*mut sqlite3_file);

impl Preparing {
    fn answer(mut self, value: Option<&[u8]>, answer: &mut *mut c_char) -> c_int {
        let word = journal_mode::answer(&mut self, value);
        let text = word.and_then(|word| self.with(|main| main.library().text(word)));
        text.map_or(ffi::SQLITE_NOTFOUND, |text| ok(std::mem::replace(answer, text)))
    }

    fn connection(&self) -> Option<*mut ffi::sqlite3> {
        // SAFETY: the file is open, and the place that SQLite has named lasts as long.
        unsafe { (*self.0.cast::<Raw>()).connection.as_ref().copied() }
    }
}

impl Asker for Preparing {
    fn with<R>(&mut self, act: impl FnOnce(&mut Main) -> R) -> Option<R> {
        // SAFETY: the file is open, and SQLite calls it only during `run` and `can_nest`.
        match unsafe { &mut *(*self.0.cast::<Raw>()).opened } {
            Opened::Main(main) => Some(act(main)),
            _ => None,
        }
    }

    fn can_nest(&mut self) -> bool {
        let Some((library, connection)) = self.with(|it| it.library()).zip(self.connection())
        else {
            return false;
        };
        let mut main = std::ptr::null_mut::<sqlite3_file>();
        let (operation, place) = (ffi::SQLITE_FCNTL_FILE_POINTER, (&raw mut main).cast());
        // SAFETY: this thread has the connection's lock, which is recursive.
        unsafe {
            (library.file_control)(connection, c"main".as_ptr(), operation, place);
            main == self.0 && (library.is_autocommit)(connection) != 0
        }
    }

    fn run(&mut self, sql: &CStr) -> bool {
        let Some((library, connection)) = self.with(|it| it.library()).zip(self.connection())
        else {
            return false;
        };
        let none = std::ptr::null_mut();
        // SAFETY: as above. SQLite allows a statement while it prepares another.
        unsafe {
            (*self.0).pMethods = &raw const METHODS_FOR_SWITCH;
            let code = (library.exec)(connection, sql.as_ptr(), None, none, none.cast());
            (*self.0).pMethods = &raw const METHODS;
            code == ffi::SQLITE_OK
        }
    }
}

extern "C" fn map_nothing(
    _: *mut sqlite3_file,
    _: c_int,
    _: c_int,
    _: c_int,
    _: *mut *mut c_void,
) -> c_int {
    ffi::SQLITE_IOERR_SHMMAP
}

extern "C" fn sync(_: *mut sqlite3_file, _: c_int) -> c_int {
    ffi::SQLITE_OK
}

extern "C" fn sector_size(_: *mut sqlite3_file) -> c_int {
    512
}

/// These spare SQLite the work that guards a journal against a power cut.
extern "C" fn characteristics(_: *mut sqlite3_file) -> c_int {
    ffi::SQLITE_IOCAP_POWERSAFE_OVERWRITE
        | ffi::SQLITE_IOCAP_SAFE_APPEND
        | ffi::SQLITE_IOCAP_SEQUENTIAL
}
