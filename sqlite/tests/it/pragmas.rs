//! The pragmas with which programs start, beside those of a plain file.

use std::time::Duration;

use quorate::Options;
use quorate_sqlite::Files;
use quorate_sqlite::rusqlite::{Connection, OpenFlags};

use crate::support::{alone, ask, assert_tidy, connect, run};

/// The column's name and the value.
fn answer(connection: &Connection, sql: &str) -> Option<(String, String)> {
    let mut statement = connection.prepare(sql).unwrap();
    let name = statement.column_names().first().map(|name| (*name).to_owned());
    let mut rows = statement.query([]).unwrap();
    name.zip(rows.next().unwrap().map(|row| format!("{:?}", row.get_ref_unwrap(0))))
}

#[test]
fn modes_are_answered_and_remembered_as_on_a_plain_file() {
    let (database, folder) = (alone(Options::default()), tempfile::tempdir().unwrap());
    for connection in [
        "journal_mode; mmap_size; journal_mode = wal; page_count; journal_mode",
        "journal_mode; journal_mode = WAL; user_version = 7; journal_mode; journal_mode = what",
        "journal_mode; journal_mode = delete; journal_mode; user_version",
        "journal_mode; journal_mode = memory; user_version = 8; journal_mode; journal_mode = wal",
        "journal_mode = truncate; user_version = 9; journal_mode; journal_mode = persist",
        "journal_mode; user_version; integrity_check",
    ] {
        let pair = [connect(&database), Connection::open(folder.path().join("a")).unwrap()];
        for pragma in connection.split("; ") {
            let [ours, plain] = pair.each_ref().map(|it| answer(it, &format!("PRAGMA {pragma}")));
            assert_eq!(ours, plain, "{pragma} in {connection}");
        }
    }
}

#[test]
fn no_spelling_of_off_takes_the_journal_away() {
    let app = connect(&alone(Options::default()));
    run(&app, "CREATE TABLE t (v)");
    assert_eq!(ask::<String>(&app, "PRAGMA journal_mode = Of"), "off");
    run(&app, "BEGIN; SAVEPOINT s; INSERT INTO t VALUES (1); ROLLBACK TO s; COMMIT");
    assert_eq!(ask::<u32>(&app, "SELECT count(*) FROM t"), 0);
}

#[test]
fn a_stored_mode_needs_no_lock_and_outlasts_a_vacuum() {
    let database = alone(Options::default());
    let (app, other) = (connect(&database), connect(&database));
    run(&app, "PRAGMA journal_mode = WAL; CREATE TABLE t (v); VACUUM; BEGIN; DELETE FROM t");
    other.busy_timeout(Duration::ZERO).unwrap();
    let before = database.visible_index();
    assert_eq!(answer(&other, "PRAGMA journal_mode = WAL").unwrap().0, "journal_mode");
    assert_eq!(database.visible_index(), before);
    let reader = Files::of(&database).connect_with("app", OpenFlags::SQLITE_OPEN_READ_ONLY);
    for connection in [&app, &other, &reader.unwrap()] {
        assert_eq!(ask::<String>(connection, "PRAGMA journal_mode"), "wal");
    }
    run(&app, "INSERT INTO t VALUES (1); COMMIT");
    run(&other, "PRAGMA journal_mode; INSERT INTO t VALUES (2)");
    assert_eq!(ask::<u32>(&app, "SELECT sum(v) FROM t"), 3);
    assert_tidy(&database);
}

#[test]
fn a_reader_opens_a_file_that_has_no_table_yet() {
    let database = alone(Options::default());
    let read = || Files::of(&database).connect_with("app", OpenFlags::SQLITE_OPEN_READ_ONLY);
    let app = connect(&database);
    drop((read().unwrap(), app));
    read().unwrap_err();
    run(&connect(&database), "PRAGMA journal_mode = WAL");
    assert_eq!(ask::<u32>(&read().unwrap(), "SELECT count(*) FROM sqlite_schema"), 0);
}
