//! Backups in files, and opening a database from them.

use std::ffi::{c_char, c_int};
use std::fs::File;
use std::path::Path;

use quorate::settings::Given;
use quorate::settings::table::{FOLDER, FORMER_KEY, KEY};
use quorate::{Backup, BackupError, Database, Index, Key, NewFile, RestoreError};

use crate::border::{border, on_helper_thread};
use crate::database::{Db, not_opened, opening};
use crate::objects::{making, object};
use crate::options::Options;
use crate::params::bad;
use crate::pointers::{Out, array, file_name, string};
use crate::results::{
    Answer, Failure, QUORATE_OK, QUORATE_REJECTED, QUORATE_SYSTEM, QUORATE_UNSUPPORTED,
};

fn save(
    database: &Database,
    path: &Path,
    since: u64,
    key: Option<&Key>,
) -> Result<u64, BackupError> {
    let mut file = NewFile::create(path)?;
    let info = match (since, key) {
        (0, None) => database.backup(&mut file)?,
        (0, Some(key)) => database.backup_with_key(&mut file, key)?,
        (_, None) => database.backup_since(Index(since), &mut file)?,
        (_, Some(key)) => database.backup_since_with_key(Index(since), &mut file, key)?,
    };
    file.keep()?;
    Ok(info.index.0)
}

fn refused(path: &Path, why: &std::io::Error) -> Failure {
    Failure::new(QUORATE_SYSTEM, format_args!("{}: {why}; nothing was changed", path.display()))
}

fn read(paths: &[&Path], given: &Given) -> Answer<Backup<'static>> {
    let mut all: Option<Backup<'_>> = None;
    for path in paths {
        let open = || File::open(path).map_err(|why| refused(path, &why));
        let mut next = match given.key(KEY) {
            Some(key) => Backup::read_with_key(open()?, key),
            None => Backup::read(open()?),
        };
        if let (Err(RestoreError::WrongKey), Some(former)) = (&next, given.key(FORMER_KEY)) {
            next = Backup::read_with_key(open()?, former);
        }
        let both = all.into_iter().fold(next, |next, earlier| earlier.then(next?));
        all = Some(both.map_err(|why| not_opened(format_args!("{}: {why}", path.display())))?);
    }
    all.ok_or_else(|| Failure::misuse("there is no backup to restore"))
}

/// Writes a backup to a new file, whole or not at all, while the database is in use. `index` may be
/// null, and gets the backup's log index. `since` is 0, or on disk the index of an earlier backup,
/// for only the commits after it. If the data directory has a key, the backup is encrypted with it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_backup(
    db: *mut Db,
    path: *const c_char,
    since: u64,
    index: *mut u64,
) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe { backup(db, path, since, None, index) })
}

/// As `quorate_backup`, encrypted with `key`: 64 hexadecimal digits, or a passphrase.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_backup_with_key(
    db: *mut Db,
    path: *const c_char,
    since: u64,
    key: *const c_char,
    index: *mut u64,
) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe {
        let key = Key::parse(string(key, "key")?.as_bytes()).map_err(Failure::value)?;
        backup(db, path, since, Some(&key), index)
    })
}

unsafe fn backup(
    db: *mut Db,
    path: *const c_char,
    since: u64,
    key: Option<&Key>,
    index: *mut u64,
) -> Answer {
    // SAFETY: the rules.
    let (db, path, index) =
        unsafe { (object(db)?.shared()?, file_name(path, "path")?, Out::optional(index)) };
    index.set(on_helper_thread(|| {
        save(&db.database, path, since, key).map_err(|error| match error {
            BackupError::Write(why) => refused(path, &why),
            BackupError::Log(_) => Failure::new(QUORATE_SYSTEM, error),
            BackupError::NoLog => Failure::new(QUORATE_UNSUPPORTED, error),
            _ => Failure::new(QUORATE_REJECTED, error),
        })
    })?);
    Ok(QUORATE_OK)
}

/// As `quorate_open`, with the schema and data of `count` files: a full backup, and its increments
/// in order. A "folder" must hold no database yet. The options "key" and "former_key" read
/// encrypted backups, and "key" encrypts the data directory.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_restore(
    name: *const c_char,
    paths: *const *const c_char,
    count: usize,
    options: *const Options,
    db: *mut *mut Db,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        making(db, || {
            let paths = array(paths, count, "paths")?.iter().map(|path| file_name(*path, "paths"));
            let (name, paths) = (string(name, "name")?, paths.collect::<Answer<Vec<_>>>()?);
            opening(options, |plan, gate| {
                let given = &plan.params.given;
                let only_reads = given.has(KEY) && !given.has(FOLDER);
                let mut plan = plan.clone();
                if only_reads {
                    plan.params.given.retain(|setting| setting != KEY && setting != FORMER_KEY);
                }
                Db::own(&plan, gate, |options| {
                    let backup = read(&paths, given)?;
                    if only_reads && !backup.is_encrypted() {
                        return Err(bad(
                            "the option key is set, but the backup is not encrypted and the option \
                             folder is not set",
                        ));
                    }
                    Ok(Database::restore(name, backup, options)?)
                })
            })
        })
    }
}
