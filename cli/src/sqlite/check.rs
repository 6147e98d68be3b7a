//! Whether a file is a sound SQLite file, and what it is otherwise.

use std::collections::HashSet;

use quorate_sqlite::rusqlite::functions::FunctionFlags;
use quorate_sqlite::rusqlite::types::Null;
use quorate_sqlite::rusqlite::{self, Connection, ErrorCode, ffi};

use crate::interrupt;
use crate::source::SQLITE_MAGIC;

const HEADER_BYTES: usize = 100;

/// The most collations and functions of its own that a file may use.
const STAND_INS_MAX: usize = 1000;

const OTHER_KINDS: &[(&[u8], &str)] = &[
    (b"\x1f\x8b", "compressed with gzip; unpack it first"),
    (b"PK\x03\x04", "a ZIP archive; unpack it first"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd; unpack it first"),
    (b"\xfd7zXZ", "compressed with xz; unpack it first"),
    (b"BZh", "compressed with bzip2; unpack it first"),
    (b"QuorBak\n", "a backup of Quorate; give it as --db, or use quorate backup restore"),
    (b"\x37\x7f\x06", "the -wal file of a SQLite file; name that file, with this one beside it"),
    (b"\x18\xe2\x2d\0", "the -shm file of a SQLite file; name that file"),
    (b"\xd9\xd5\x05\xf9", "the -journal file of a SQLite file; name that file"),
    (b"** This file contains an SQLite 2", "of SQLite 2; dump it, and load that with --file"),
];

/// Judges the start of a file of this length. Returns the length that its header declares.
pub(super) fn header(start: &[u8], length: u64) -> Result<u64, String> {
    if !start.starts_with(SQLITE_MAGIC) || start.len() < HEADER_BYTES {
        return Err(format!("it is {}", other_kind(start, length)));
    }
    let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
    let page_bytes = number(&start[16..18]);
    Ok(number(&start[28..32]) * if page_bytes == 1 { 1 << 16 } else { page_bytes })
}

fn other_kind(start: &[u8], length: u64) -> &'static str {
    // Without its zeros, UTF-16 reads well enough.
    let text = String::from_utf8_lossy(start).replace('\0', "").to_ascii_uppercase();
    let is_text = !text.is_empty() && !text.contains(|c: char| c < '\t');
    let has_sql = ["CREATE TABLE", "INSERT INTO", "DROP TABLE", "PRAGMA ", "BEGIN TRANSACTION"]
        .iter()
        .any(|words| text.contains(words));
    let is_random = start.iter().take(512).collect::<HashSet<_>>().len() > 192;
    match OTHER_KINDS.iter().find(|(magic, _)| start.starts_with(magic)) {
        Some((_, kind)) => kind,
        None if start.is_empty() => "empty; quorate shell --file NAME begins a new file",
        None if start.iter().zip(SQLITE_MAGIC).all(|(a, b)| a == b) => {
            "cut short within its header; copy it again"
        }
        None if is_text && has_sql => "SQL text; load it with quorate query --file NAME < FILE",
        None if is_text => "text, and no SQLite file; quorate import reads CSV and JSON",
        None if is_random && length.is_multiple_of(512) => {
            "encrypted, or no SQLite file; decrypt it first, as with SQLCipher's sqlcipher_export"
        }
        None => "no SQLite file, or its header is damaged",
    }
}

/// Reads the whole file, and refuses a damaged one.
pub(super) fn pages(connection: &Connection) -> Result<(), String> {
    first_fault(connection).map_err(cause)?.map_or(Ok(()), |fault| Err(damaged(&fault)))
}

/// The application's own collations and functions get stand-ins, so that the check compiles.
/// Values cannot be judged then, but the structure of all pages can.
fn first_fault(connection: &Connection) -> rusqlite::Result<Option<String>> {
    // A virtual table may need the application's code too. Its data is in ordinary tables.
    quorate_sql::drop_modules(connection);
    connection.progress_handler(10_000, Some(interrupt::is_raised))?;
    connection.execute_batch("PRAGMA ignore_check_constraints = ON; PRAGMA cache_size = -65536")?;
    let mut stand_ins = 0;
    let mut check = loop {
        let sql = if stand_ins == 0 { "PRAGMA integrity_check" } else { "PRAGMA quick_check" };
        match connection.prepare(sql) {
            Err(error) if stand_ins < STAND_INS_MAX => add_stand_in(connection, error)?,
            compiled => break compiled?,
        }
        stand_ins += 1;
    };
    let mut rows = check.query([])?;
    let finding = match rows.next() {
        Ok(Some(row)) => String::from_utf8_lossy(row.get_ref(0)?.as_bytes()?).into_owned(),
        Err(error) if error.sqlite_error_code() != Some(ErrorCode::Unknown) => return Err(error),
        // An expression has failed. Faults of the structure would have come before it.
        _ => return Ok(None),
    };
    Ok(match finding.strip_prefix("*** in database main ***\n") {
        Some(faults) => faults.lines().next().map(str::to_owned),
        // Versions of SQLite round differently.
        None if finding == "ok" || finding.contains("imprecise floating-point") => None,
        None => (stand_ins == 0 || finding.starts_with("wrong # of entries")).then_some(finding),
    })
}

/// Gives the error back unless it names something that is missing.
fn add_stand_in(connection: &Connection, error: rusqlite::Error) -> rusqlite::Result<()> {
    let (rusqlite::Error::SqliteFailure(_, Some(text))
    | rusqlite::Error::SqlInputError { msg: text, .. }) = &error
    else {
        return Err(error);
    };
    match text.split_once(": ") {
        Some(("no such collation sequence", name)) => connection.create_collation(name, str::cmp),
        Some(("unknown function", call)) => {
            let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
            connection.create_scalar_function(call.trim_end_matches("()"), -1, flags, |_| Ok(Null))
        }
        _ => Err(error),
    }
}

/// What an error of SQLite says about the file.
pub(super) fn cause(error: rusqlite::Error) -> String {
    match error.sqlite_error().map(|error| (error.code, error.extended_code)) {
        Some((ErrorCode::DatabaseCorrupt, _)) => damaged(&error.to_string()),
        Some((ErrorCode::NotADatabase, _)) => "its header is damaged, or it is encrypted".into(),
        Some((ErrorCode::DatabaseBusy, _)) => "another program keeps it locked; try again".into(),
        Some((ErrorCode::OperationInterrupted, _)) => "interrupted".into(),
        Some((_, ffi::SQLITE_READONLY_ROLLBACK)) => {
            "a crash has left half a transaction in it; read it once with sqlite3, which rolls \
             that back"
                .into()
        }
        _ => format!("SQLite cannot read it: {error}"),
    }
}

fn damaged(fault: &str) -> String {
    format!("it is damaged ({fault}); import an older copy, or try .recover in sqlite3")
}
