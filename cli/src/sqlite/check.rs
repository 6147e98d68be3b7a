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
    (b"\x1f\x8b", "compressed with gzip. Decompress it first"),
    (b"PK\x03\x04", "a ZIP archive. Extract it first"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd. Decompress it first"),
    (b"\xfd7zXZ", "compressed with xz. Decompress it first"),
    (b"BZh", "compressed with bzip2. Decompress it first"),
    (b"QuorBak\n", "a Quorate backup. Open it with --db, or use `quorate backup restore`"),
    (
        b"\x37\x7f\x06",
        "a SQLite -wal file. Import the main database file, with this file next to it",
    ),
    (b"\x18\xe2\x2d\0", "a SQLite -shm file. Import the main database file"),
    (b"\xd9\xd5\x05\xf9", "a SQLite -journal file. Import the main database file"),
    (
        b"** This file contains an SQLite 2",
        "a SQLite 2 database. Dump it as SQL, and load the dump with `quorate query --file NAME`",
    ),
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
    match OTHER_KINDS.iter().find(|(magic, _)| start.starts_with(magic)) {
        Some((_, kind)) => kind,
        None if start.is_empty() => {
            "empty. To create a new SQLite file, use `quorate shell --file NAME`"
        }
        None if start.iter().zip(SQLITE_MAGIC).all(|(a, b)| a == b) => {
            "truncated within its header. Copy it again"
        }
        None if is_text && has_sql => "SQL text. Load it with `quorate query --file NAME < FILE`",
        None if is_text => "text, not a SQLite file. For CSV and JSON, use `quorate import`",
        None if looks_encrypted(start, length) => {
            "encrypted, or not a SQLite file. Decrypt it first, for example with SQLCipher's \
             sqlcipher_export"
        }
        None => "not a SQLite file, or its header is damaged",
    }
}

/// True for whole pages of random bytes.
pub(super) fn looks_encrypted(start: &[u8], length: u64) -> bool {
    let is_random = start.iter().take(512).collect::<HashSet<_>>().len() > 192;
    is_random && length.is_multiple_of(512) && !start.starts_with(SQLITE_MAGIC)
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
        Some((ErrorCode::DatabaseBusy, _)) => {
            "it is locked by another process. Try again later".into()
        }
        Some((ErrorCode::OperationInterrupted, _)) => "interrupted".into(),
        Some((_, ffi::SQLITE_READONLY_ROLLBACK)) => {
            "it contains an unfinished transaction from a crash. Read it once with sqlite3, which \
             rolls the transaction back"
                .into()
        }
        _ => format!("SQLite cannot read it: {error}"),
    }
}

fn damaged(fault: &str) -> String {
    format!("it is damaged ({fault}). Import an older copy, or try .recover in sqlite3")
}
