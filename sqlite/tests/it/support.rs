//! Databases, and short ways to ask SQLite.

use quorate::{Access, Database, Isolation, Options};
use quorate_kit::counters::dictionary;
use quorate_sqlite::rusqlite::types::FromSql;
use quorate_sqlite::rusqlite::{self, Connection, ErrorCode};
use quorate_sqlite::{CLASSES, Files};

pub(crate) fn alone(options: impl Into<Options>) -> Database {
    Database::open("test", dictionary(), options).unwrap()
}

pub(crate) fn connect(database: &Database) -> Connection {
    let connection = Files::of(database).connect("app").unwrap();
    connection.busy_timeout(quorate_kit::PATIENCE).unwrap();
    connection
}

#[track_caller]
pub(crate) fn run(connection: &Connection, sql: &str) {
    let result = connection.execute_batch(sql);
    assert!(result.is_ok(), "{sql}: {result:?}, {}", reason(connection));
}

#[track_caller]
pub(crate) fn ask<T: FromSql>(connection: &Connection, sql: &str) -> T {
    connection.query_row(sql, [], |row| row.get(0)).unwrap()
}

pub(crate) fn reason(connection: &Connection) -> String {
    ask(connection, "PRAGMA quorate_error")
}

pub(crate) fn code<T>(result: rusqlite::Result<T>) -> Option<ErrorCode> {
    result.err()?.sqlite_error_code()
}

/// Inserts rows of 100 kB into the table `t`.
pub(crate) fn load(rows: u32) -> String {
    format!(
        "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) \
         INSERT INTO t SELECT CAST(printf('%.*c', 100000, char(65 + i % 26)) AS BLOB) FROM n"
    )
}

/// The numbers of files, pages and tickets.
pub(crate) fn records(database: &Database) -> [u64; 3] {
    let mut connection = database.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    CLASSES.map(|class| tx.scan(class).unwrap().count() as u64)
}

/// The file is intact, and the database keeps no page that no file needs.
#[track_caller]
pub(crate) fn assert_tidy(database: &Database) {
    assert_eq!(ask::<String>(&connect(database), "PRAGMA integrity_check"), "ok");
    let files = Files::of(database).list().unwrap();
    let needed: u64 = files.iter().map(|file| file.bytes.div_ceil(4096)).sum();
    let stored = records(database)[1];
    assert!(stored <= needed, "{stored} records for {needed} pages");
}
