//! Which SQLite file has a table, for the messages of those who look for it among the classes.

use std::cell::RefCell;
use std::sync::OnceLock;

use quorate::Database;
use rusqlite::{Connection, OpenFlags};

use crate::{Error, Files, Library, classes};

/// A database may have a file for each tenant, and the caller only wants a hint.
const FILES_MAX: usize = 32;

/// A VFS is never freed, so all searches share this one.
const VFS: &str = "quorate-tables";

thread_local! {
    /// The files that this thread searches.
    static SEARCHED: RefCell<Option<Files>> = const { RefCell::new(None) };
}

/// The first SQLite file that has a table or view of this name. It reads the local copy, writes
/// nothing, and passes over files that it cannot read.
pub fn file_with_table(database: &Database, table: &str) -> Option<String> {
    static REGISTERED: OnceLock<Result<(), Error>> = OnceLock::new();
    if !classes::are_in(database.dictionary()) {
        return None;
    }
    let searched = || SEARCHED.with_borrow(Clone::clone).ok_or(Error::Closed);
    REGISTERED.get_or_init(|| Library::bundled().register(VFS, searched)).as_ref().ok()?;
    let files = Files::of(database);
    let mut names = files.list_local().ok()?.into_iter().take(FILES_MAX).map(|file| file.name);
    SEARCHED.set(Some(files));
    let found = names.find(|file| has_table(file, table).unwrap_or(false));
    SEARCHED.take();
    Error::take_last(); // it is no error of the caller's next connection
    found
}

fn has_table(file: &str, table: &str) -> rusqlite::Result<bool> {
    let escaped: Vec<String> = file.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let uri = format!("file:{}?freshness=local", escaped.concat());
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
    let connection = Connection::open_with_flags_and_vfs(uri, flags, VFS)?;
    let sql = "SELECT 1 FROM sqlite_master WHERE type IN ('table', 'view') AND name = ? \
               COLLATE NOCASE";
    connection.prepare(sql)?.exists([table])
}
