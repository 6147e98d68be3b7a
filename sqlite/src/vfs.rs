//! The VFS: which names are files of a database, and opening them.
//!
//! Temporary files and paths, as in `VACUUM INTO '/backups/app.db'`, go to the system's VFS.
//! The VFS of a `folder` is SQLite's default instead, and takes the paths in that folder.
#![allow(unsafe_code)] // called by a C library

use std::ffi::{c_char, c_int};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use rusqlite::ffi::{self, sqlite3_file, sqlite3_vfs};

use crate::folder::{self, as_path};
use crate::library::{bytes, c_string};
use crate::locks::{self, Main};
use crate::methods::{Opened, guarded, install};
use crate::reads::Reads;
use crate::remote::{self, Place};
use crate::{Error, Files, Folder, Library, together};

type Source = Arc<dyn Fn() -> Result<Files, Error> + Send + Sync>;

#[repr(C)]
struct Vfs {
    base: sqlite3_vfs,
    system: *mut sqlite3_vfs,
    library: Library,
    source: Mutex<Option<Source>>,
    folder: Option<&'static Folder>,
}

/// The addresses of our own VFS. None is ever freed: SQLite does not say when it is done with one.
static OURS: Mutex<Vec<usize>> = Mutex::new(Vec::new());

unsafe extern "C" {
    fn atexit(handler: extern "C" fn()) -> c_int;
}

/// A method that only calls the system's.
macro_rules! forwarded {
    ($method:ident($($name:ident: $type:ty),*) -> $result:ty, $otherwise:expr) => {{
        unsafe extern "C" fn forward(vfs: *mut sqlite3_vfs, $($name: $type),*) -> $result {
            // SAFETY: the VFS is ours, and the arguments are SQLite's for this method.
            unsafe {
                let system = ours(vfs).system;
                (*system).$method.map_or($otherwise, |method| method(system, $($name),*))
            }
        }
        Some(forward)
    }};
}

/// Calls a method that every VFS has.
macro_rules! system {
    ($vfs:expr, $method:ident($($argument:expr),*)) => {
        (*$vfs.system).$method.map_or(ffi::SQLITE_IOERR, |it| it($vfs.system, $($argument),*))
    };
}

pub(crate) fn register(
    library: Library,
    name: &str,
    source: Option<Source>,
    folder: Option<&'static Folder>,
) -> Result<(), Error> {
    let (mut all, c_name) = (OURS.lock(), c_string(name));
    // SAFETY: SQLite takes a name, or null for its default.
    let [known, system] =
        [c_name.as_ptr(), std::ptr::null()].map(|it| unsafe { (library.vfs_find)(it) });
    if all.contains(&known.addr()) {
        drop(all);
        // SAFETY: the VFS is ours.
        let known = unsafe { ours(known) };
        let _dropped_unlocked = source.and_then(|source| known.source.lock().replace(source));
        return Ok(());
    } else if !known.is_null() || system.is_null() || name.is_empty() || name.contains('\0') {
        return Err(Error::Invalid(format!(
            "cannot register the VFS {name:?}: the name is invalid or in use, or SQLite has no \
             default VFS"
        )));
    }
    // SAFETY: a VFS of SQLite's lasts while it is registered, and the default stays so.
    let base = methods(c_name.into_raw(), unsafe { &*system });
    let source = Mutex::new(source);
    let vfs = Box::into_raw(Box::new(Vfs { base, system, library, source, folder }));
    if all.is_empty() {
        // SAFETY: the handler lasts as long as the VFS. Without it, the next writer only waits.
        unsafe { atexit(crate::files::release_at_exit) };
    }
    all.push(vfs.addr());
    // SAFETY: the VFS is whole and never freed.
    match unsafe { (library.vfs_register)(vfs.cast(), c_int::from(folder.is_some())) } {
        ffi::SQLITE_OK => Ok(()),
        code => Err(Error::Other(format!("SQLite refused the VFS with code {code}"))),
    }
}

fn methods(name: *const c_char, system: &sqlite3_vfs) -> sqlite3_vfs {
    type Handle = *mut std::ffi::c_void;
    type Symbol = Option<unsafe extern "C" fn(*mut sqlite3_vfs, Handle, *const c_char)>;
    sqlite3_vfs {
        iVersion: system.iVersion.min(2),
        szOsFile: system.szOsFile.max(crate::methods::FILE_BYTES),
        mxPathname: system.mxPathname,
        pNext: std::ptr::null_mut(),
        zName: name,
        pAppData: std::ptr::null_mut(),
        xOpen: Some(open),
        xDelete: Some(delete),
        xAccess: Some(access),
        xFullPathname: Some(full_name),
        xDlOpen: forwarded!(xDlOpen(path: *const c_char) -> Handle, std::ptr::null_mut()),
        xDlError: forwarded!(xDlError(room: c_int, text: *mut c_char) -> (), ()),
        xDlSym: forwarded!(xDlSym(handle: Handle, name: *const c_char) -> Symbol, None),
        xDlClose: forwarded!(xDlClose(handle: Handle) -> (), ()),
        xRandomness: forwarded!(xRandomness(room: c_int, into: *mut c_char) -> c_int, 0),
        xSleep: Some(sleep),
        xCurrentTime: forwarded!(xCurrentTime(into: *mut f64) -> c_int, ffi::SQLITE_ERROR),
        xGetLastError: forwarded!(xGetLastError(room: c_int, into: *mut c_char) -> c_int, 0),
        xCurrentTimeInt64: forwarded!(xCurrentTimeInt64(to: *mut i64) -> c_int, ffi::SQLITE_ERROR),
        xSetSystemCall: None,
        xGetSystemCall: None,
        xNextSystemCall: None,
    }
}

/// The parts of one of our VFS that SQLite never writes.
struct Parts {
    system: *mut sqlite3_vfs,
    library: Library,
    source: &'static Mutex<Option<Source>>,
    folder: Option<&'static Folder>,
}

impl Parts {
    /// True if the name is of a file on the disk.
    fn is_plain(&self, name: &[u8]) -> bool {
        self.folder.map_or_else(|| name.contains(&b'/'), |folder| !folder.holds(name))
    }
}

/// # Safety
///
/// `vfs` was made by [`register`].
unsafe fn ours(vfs: *mut sqlite3_vfs) -> Parts {
    let vfs = vfs.cast::<Vfs>();
    // SAFETY: the caller's promise.
    unsafe {
        Parts {
            system: (*vfs).system,
            library: (*vfs).library,
            source: &(*vfs).source,
            folder: (*vfs).folder,
        }
    }
}

unsafe extern "C" fn open(
    vfs: *mut sqlite3_vfs,
    uri: *const c_char,
    file: *mut sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    // SAFETY: SQLite gives our VFS, a name or null, and room for a file. The name of a main file is
    // one that its functions for URIs take.
    unsafe {
        let (vfs, name) = (ours(vfs), bytes(uri));
        let (library, is_main) = (vfs.library, flags & ffi::SQLITE_OPEN_MAIN_DB != 0);
        let parameter = |key: &str| {
            let value = bytes((library.uri_parameter)(uri, c_string(key).as_ptr()))?;
            Some(String::from_utf8_lossy(value).into_owned())
        };
        // A program that names this VFS for a path expects replication, so that is refused below.
        let is_named = || ["vfs", "node", "attach"].into_iter().any(|it| parameter(it).is_some());
        let is_asked_for = || is_main && vfs.folder.is_none() && is_named();
        let Some(name) = name.filter(|name| !vfs.is_plain(name) || is_asked_for()) else {
            return system!(vfs, xOpen(uri, file, flags, flags_out));
        };
        (*file).pMethods = std::ptr::null();
        let is_set = |key: &str, otherwise| {
            (library.uri_boolean)(uri, c_string(key).as_ptr(), otherwise) != 0
        };
        let opened = guarded(|| match is_main {
            true => open_main(&vfs, name, flags, &parameter, &is_set),
            false if flags & ffi::SQLITE_OPEN_WAL != 0 => {
                Err(Error::Invalid("a replicated file has no WAL file".into()))
            }
            false if flags & ffi::SQLITE_OPEN_SUPER_JOURNAL != 0 => {
                together::begin(name);
                Ok(Opened::SuperJournal)
            }
            false => Ok(Opened::Journal(Default::default())),
        });
        match opened {
            Ok(opened) => install(file, opened),
            Err(error) => {
                library.report(&String::from_utf8_lossy(name), &error, ffi::SQLITE_CANTOPEN);
                return ffi::SQLITE_CANTOPEN;
            }
        }
        flags_out.as_mut().into_iter().for_each(|out| *out = flags);
        ffi::SQLITE_OK
    }
}

fn open_main(
    vfs: &Parts,
    name: &[u8],
    flags: c_int,
    parameter: &dyn Fn(&str) -> Option<String>,
    is_set: &dyn Fn(&str, c_int) -> bool,
) -> Result<Opened, Error> {
    let invalid = |text: &str| Error::Invalid(text.to_owned());
    if is_set("nolock", 0) || is_set("immutable", 0) {
        return Err(invalid(
            "nolock= and immutable= are not supported, because each snapshot begins with a lock. \
             Remove them",
        ));
    } else if parameter("fresh").is_some() && is_set("fresh", 0) != is_set("fresh", 1) {
        return Err(invalid("fresh= must be 1 or 0"));
    }
    let may_create = flags & ffi::SQLITE_OPEN_CREATE != 0;
    if let Some(folder) = vfs.folder {
        let setting = |name: &str| parameter(name).or_else(|| Folder::setting(name));
        let is_fresh = is_set("fresh", 0);
        let reads = Reads::of(if is_fresh { parameter } else { &setting }, is_fresh)?;
        return open_in_folder(vfs.library, folder, as_path(name), flags, reads);
    }
    let name = std::str::from_utf8(name).map_err(|_| invalid("a file's name must be UTF-8"))?;
    Files::check_name(name)?;
    let reads = Reads::of(parameter, is_set("fresh", 0))?;
    let source = vfs.source.lock().clone();
    let files = match (Place::of(parameter)?, source) {
        (Some(place), _) => place.files(name, may_create, Instant::now())?,
        (None, Some(source)) => source()?,
        (None, None) => Place::implied(parameter)?.files(name, may_create, Instant::now())?,
    };
    let slot = files.open(name, may_create, reads)?;
    Ok(Opened::Main(Main::new(vfs.library, name, files, slot)))
}

fn open_in_folder(
    library: Library,
    folder: &Folder,
    path: &Path,
    flags: c_int,
    reads: Reads,
) -> Result<Opened, Error> {
    let name = folder.name_of(path)?;
    let exists = folder.expect_free(path)?;
    let cleared =
        || Error::Invalid("the application has cleared Quorate's environment variables".into());
    let place = Place::of(&Folder::setting)?.ok_or_else(cleared)?;
    // An empty file on the disk is an empty database, also for a reader.
    let may_create = flags & ffi::SQLITE_OPEN_CREATE != 0 || exists;
    let seconds = Folder::setting("timeout").and_then(|it| it.parse::<u32>().ok());
    let deadline = Instant::now() + Duration::from_secs(seconds.unwrap_or(0).into());
    let files = place.files(&name, may_create, deadline)?;
    if may_create {
        remote::add_classes(&files.database()?, deadline)?;
    }
    let slot = files.open(&name, may_create, reads)?;
    let mut main = Main::new(library, &name, files, slot);
    main.can_exclude =
        Folder::setting("strict").is_some() && flags & ffi::SQLITE_OPEN_READONLY == 0;
    main.unmarked = Some(path.to_owned());
    main.mark();
    if !exists && main.unmarked.is_some() {
        folder::create(path).map_err(|error| Error::Invalid(error.to_string()))?;
    }
    Ok(Opened::Main(main))
}

unsafe extern "C" fn delete(vfs: *mut sqlite3_vfs, name: *const c_char, syncs: c_int) -> c_int {
    // SAFETY: SQLite gives our VFS and a name.
    unsafe {
        match (ours(vfs), bytes(name).unwrap_or_default()) {
            (vfs, path) if vfs.is_plain(path) => system!(vfs, xDelete(name, syncs)),
            // After a rollback SQLite deletes a super-journal without a sync.
            (_, name) if syncs != 0 && together::is_begun(name) => {
                together::step(|| together::commit(None))
            }
            _ => ffi::SQLITE_OK,
        }
    }
}

/// No journal outlives its transaction, so SQLite never finds one to recover from.
unsafe extern "C" fn access(
    vfs: *mut sqlite3_vfs,
    name: *const c_char,
    flags: c_int,
    answer: *mut c_int,
) -> c_int {
    // SAFETY: SQLite gives our VFS, a name, and room for the answer.
    unsafe {
        match bytes(name).unwrap_or_default() {
            path if ours(vfs).is_plain(path) || flags != ffi::SQLITE_ACCESS_EXISTS => {
                return system!(ours(vfs), xAccess(name, flags, answer));
            }
            name => *answer = c_int::from(together::is_begun(name)),
        }
    }
    ffi::SQLITE_OK
}

unsafe extern "C" fn full_name(
    vfs: *mut sqlite3_vfs,
    name: *const c_char,
    room: c_int,
    into: *mut c_char,
) -> c_int {
    // SAFETY: SQLite gives our VFS, a name, and `room` bytes.
    unsafe {
        let vfs = ours(vfs);
        let is_name = |name: &&[u8]| vfs.folder.is_none() && !vfs.is_plain(name);
        if let Some(bytes) = bytes(name).filter(|it| is_name(it) && it.len() < room as usize) {
            into.copy_from(name, bytes.len() + 1);
            return ffi::SQLITE_OK;
        }
        let code = system!(vfs, xFullPathname(name, room, into));
        if vfs.folder.is_some()
            && code & 0xFF == ffi::SQLITE_OK
            && let Some(path) = bytes(into).and_then(|path| folder::resolved(as_path(path)))
        {
            let path = path.into_os_string().into_vec();
            if path.len() >= room as usize {
                return ffi::SQLITE_CANTOPEN;
            }
            into.copy_from(path.as_ptr().cast(), path.len());
            *into.add(path.len()) = 0;
        }
        code
    }
}

extern "C" fn sleep(_: *mut sqlite3_vfs, microseconds: c_int) -> c_int {
    locks::sleep(Duration::from_micros(microseconds.max(0) as u64));
    microseconds
}
