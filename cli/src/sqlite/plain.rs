//! The source of an import: a plain SQLite file, read at one moment and left as it was.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use nix::unistd::{AccessFlags, access};
use quorate_sqlite::rusqlite::config::DbConfig;
use quorate_sqlite::rusqlite::{self, Connection, ErrorCode, OpenFlags};

use super::check;
use crate::transfer::progress;

/// The sizes and times of a file and its WAL.
type Stamp = [Option<(u64, SystemTime)>; 2];

/// A sound file, in a read transaction.
pub(super) struct Plain {
    pub(super) connection: Connection,
    pub(super) bytes: u64,
    path: PathBuf,
    /// Set if no lock keeps writers away.
    stamp: Option<Stamp>,
}

impl Plain {
    /// Opens and checks the file, or says why it cannot be imported.
    pub(super) fn open(path: &Path, is_quiet: bool) -> Result<Plain, String> {
        if path == Path::new("-") || !path.metadata().map_err(|e| e.to_string())?.is_file() {
            return Err("it is a directory, a pipe or a device. Pass a SQLite file".into());
        }
        let (path, start) = start_of(path).map_err(|error| error.to_string())?;
        let before = stamp(&path);
        let declared = check::header(&start, before[0].map_or(0, |it| it.0))?;
        let (connection, is_locked) = connect(&path, start[19] == 2).map_err(check::cause)?;
        let begun = begin_reading(&connection);
        let bytes = match &begun {
            Ok(bytes) => *bytes,
            Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseCorrupt) => declared,
            Err(_) => 0,
        };
        // SQLite fills a last page that is cut with zeros.
        if let [Some((length, _)), None | Some((0, _))] = stamp(&path)
            && length < bytes
        {
            return Err(format!("it is truncated ({length} of {bytes} bytes). Copy it again"));
        }
        begun.map_err(check::cause)?;
        let plain = Plain { connection, bytes, path, stamp: (!is_locked).then_some(before) };
        let _bar = progress("checking", 1, is_quiet);
        let checked = check::pages(&plain.connection);
        plain.expect_same().and(checked).map(|()| plain)
    }

    pub(super) fn expect_same(&self) -> Result<(), String> {
        match self.stamp.is_none_or(|before| before == stamp(&self.path)) {
            true => Ok(()),
            false => {
                Err("it could not be locked, and it changed while it was being read. Try again"
                    .into())
            }
        }
    }
}

/// The real path, beside which the logs lie, and the first bytes. It must run before SQLite opens
/// the file, since closing a file ends all locks that the process has on it.
pub(super) fn start_of(path: &Path) -> io::Result<(PathBuf, Vec<u8>)> {
    let mut start = Vec::new();
    File::open(path)?.take(4096).read_to_end(&mut start)?;
    Ok((path.canonicalize()?, start))
}

/// Also returns whether the connection takes locks. In WAL mode those need two more files, which
/// a read-only connection would leave behind, or fail to create.
fn connect(path: &Path, is_wal: bool) -> rusqlite::Result<(Connection, bool)> {
    let open = |parameters: &str| {
        let bytes = path.as_os_str().as_bytes().iter();
        let escaped: Vec<String> = bytes.map(|byte| format!("%{byte:02x}")).collect();
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_URI;
        Connection::open_with_flags(format!("file:{}?{parameters}", escaped.concat()), flags)
    };
    let is_writable = path.ancestors().take(2).all(|it| access(it, AccessFlags::W_OK).is_ok());
    match ["-wal", "-shm"].map(|ending| beside(path, ending).exists()) {
        [false, _] if is_wal && is_writable => Ok((open("mode=rw")?, true)),
        [false, _] if is_wal => Ok((open("mode=ro&immutable=1")?, false)),
        [true, false] => {
            // In this mode SQLite keeps the index of the WAL in its own memory.
            let connection = open("mode=ro&vfs=unix-none")?;
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
            connection.execute_batch("PRAGMA locking_mode = EXCLUSIVE")?;
            Ok((connection, false))
        }
        _ => Ok((open("mode=ro")?, true)),
    }
}

/// Begins a read transaction, and returns the file's size in it.
pub(super) fn begin_reading(connection: &Connection) -> rusqlite::Result<u64> {
    connection.execute_batch("BEGIN")?;
    let number = |name| connection.pragma_query_value(None, name, |row| row.get::<_, u32>(0));
    Ok(u64::from(number("page_count")?) * u64::from(number("page_size")?))
}

pub(super) fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

fn stamp(path: &Path) -> Stamp {
    ["", "-wal"].map(|ending| {
        let found = beside(path, ending).metadata().ok()?;
        Some((found.len(), found.modified().ok()?))
    })
}
