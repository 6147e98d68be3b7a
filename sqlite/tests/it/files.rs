//! Files in one database: sizes, names, attached files, and their end.

use std::time::Duration;

use quorate::{Backup, Database, DatabaseParams, Durability, Options};
use quorate_sqlite::rusqlite::backup::Progress;
use quorate_sqlite::rusqlite::{Connection, ErrorCode, OpenFlags};
use quorate_sqlite::{Error, Files};

use crate::support::{alone, ask, assert_tidy, code, connect, load, reason, records, run};

const COUNT: &str = "SELECT count(*) FROM t";

fn with_megabytes(megabytes: u64) -> Database {
    alone(DatabaseParams::default().with_segment_size_bytes(megabytes << 20))
}

#[test]
fn a_commit_is_one_commit_and_a_rollback_is_none() {
    let database = alone(Options::default());
    let app = connect(&database);
    run(&app, "PRAGMA cache_size = 5; CREATE TABLE t (v)");
    let before = database.visible_index().0;
    run(&app, &format!("BEGIN; {}; ROLLBACK", load(5)));
    assert_eq!(database.visible_index().0, before);
    run(&app, &load(5));
    assert_eq!(database.visible_index().0, before + 1);
}

#[test]
fn large_transactions_are_staged_unseen_and_leave_nothing_behind() {
    let database = with_megabytes(512);
    let (app, reader) = (connect(&database), connect(&database));
    run(&app, "CREATE TABLE t (v); CREATE TABLE s AS SELECT 1 AS n");
    run(&app, &format!("BEGIN; UPDATE s SET n = 2; {}", load(720)));
    assert_eq!([&app, &reader].map(|it| ask::<u32>(it, "SELECT n FROM s")), [2, 1]);
    assert!(records(&database)[1] > 1000, "the pages are staged");
    assert_eq!((ask::<u32>(&app, COUNT), ask::<u32>(&reader, COUNT)), (720, 0));
    run(&app, "ROLLBACK");
    assert_tidy(&database);

    run(&app, &load(200));
    run(&reader, &format!("BEGIN; {COUNT}"));
    run(&app, "DELETE FROM t WHERE rowid % 2; PRAGMA page_size = 1024; VACUUM");
    assert_eq!(ask::<String>(&reader, "PRAGMA integrity_check"), "ok");
    assert_eq!((ask::<u32>(&app, COUNT), ask::<u32>(&reader, COUNT)), (100, 200));
    assert_tidy(&database);
}

#[test]
fn a_full_database_refuses_a_transaction_and_goes_on() {
    let database = with_megabytes(8);
    let app = connect(&database);
    run(&app, "CREATE TABLE t (v)");
    for rows in [70, 120] {
        assert_eq!(code(app.execute(&load(rows), [])), Some(ErrorCode::DiskFull));
        assert!(reason(&app).contains("segment_size_bytes"), "{}", reason(&app));
        assert_eq!(ask::<u32>(&app, COUNT), 0);
        assert_tidy(&database);
    }
    run(&app, &load(30));
}

#[test]
fn zeroed_pages_need_no_room() {
    let app = connect(&with_megabytes(24));
    run(&app, &format!("PRAGMA secure_delete = 1; CREATE TABLE t (v); {}", load(120)));
    run(&app, "DROP TABLE t");
    assert_eq!(ask::<String>(&app, "PRAGMA integrity_check"), "ok");
}

#[test]
fn a_reader_outlasts_the_changes_of_other_files() {
    let database = with_megabytes(8);
    let (app, other) = (connect(&database), Files::of(&database).connect("other").unwrap());
    run(&app, &format!("PRAGMA cache_size = 5; CREATE TABLE t (v); {}", load(3)));
    run(&other, &format!("CREATE TABLE t (v); {}", load(40)));
    run(&app, &format!("BEGIN; {COUNT}"));
    for row in 1..=40 {
        run(&other, &format!("UPDATE t SET v = zeroblob(100000) WHERE rowid = {row}"));
    }
    assert_eq!(ask::<String>(&app, "PRAGMA integrity_check"), "ok");
}

#[test]
fn attached_files_commit_together_or_not_at_all() {
    ["synchronous = FULL", "synchronous = OFF", "journal_mode = MEMORY"]
        .into_iter()
        .for_each(attached);
}

fn attached(pragma: &str) {
    let database = with_megabytes(8);
    let app = connect(&database);
    run(&app, &format!("PRAGMA {pragma}"));
    run(
        &app,
        "ATTACH 'other' AS o; PRAGMA o.auto_vacuum = 1; CREATE TABLE s (v); CREATE TABLE o.t (v)",
    );
    let both = |rows| format!("BEGIN; INSERT INTO s VALUES (1); {}; COMMIT", load(rows));
    let before = database.visible_index().0;
    run(&app, &both(2));
    assert_eq!(database.visible_index().0, before + 1);
    assert_eq!(code(app.execute_batch(&both(70))), Some(ErrorCode::DiskFull));
    assert_eq!((ask::<u32>(&app, "SELECT count(*) FROM s"), ask::<u32>(&app, COUNT)), (1, 2));
    run(&app, "BEGIN; DELETE FROM s; DELETE FROM t; COMMIT");
    assert_eq!(ask::<String>(&app, "PRAGMA integrity_check"), "ok");
    assert_eq!(Files::of(&database).list().unwrap()[1].bytes, 3 * 4096);
    assert_tidy(&database);
}

#[test]
fn a_path_is_a_plain_file_with_transactions_of_its_own() {
    let (database, folder) = (alone(Options::default()), tempfile::tempdir().unwrap());
    let (app, path) = (connect(&database), folder.path().join("copy").display().to_string());
    run(&app, &format!("CREATE TABLE t (v); {}; VACUUM INTO '{path}'", load(1)));
    run(
        &app,
        &format!("ATTACH '{path}' AS p; BEGIN IMMEDIATE; INSERT INTO t SELECT * FROM p.t; END"),
    );
    let plain = Connection::open(&path).unwrap();
    run(&plain, &format!("ATTACH 'file:app?vfs={}' AS p", Files::of(&database).vfs().unwrap()));
    for connection in [&app, &plain] {
        assert!(connection.execute_batch("BEGIN; DELETE FROM t; DELETE FROM p.t; END").is_err());
        assert!(Error::take_last().unwrap().to_string().contains("a transaction for each"));
        assert_eq!((ask::<u32>(&app, COUNT), ask::<u32>(&plain, COUNT)), (2, 1));
    }
}

#[test]
fn a_file_in_wal_mode_is_restored_under_open_connections() {
    let (database, folder) = (alone(Options::default()), tempfile::tempdir().unwrap());
    let (mut app, other, path) = (connect(&database), connect(&database), folder.path().join("a"));
    run(&other, "CREATE TABLE old (v)");
    let plain = Connection::open(&path).unwrap();
    run(&plain, &format!("PRAGMA journal_mode = WAL; CREATE TABLE t (v); {}", load(2)));
    app.restore("main", &path, None::<fn(Progress)>).unwrap();
    assert_eq!((ask::<u32>(&app, COUNT), ask::<u32>(&other, COUNT)), (2, 2));
    assert_eq!(ask::<String>(&app, "PRAGMA journal_mode = WAL"), "wal");
    assert_eq!(ask::<String>(&app, "PRAGMA locking_mode = EXCLUSIVE"), "normal");
}

#[test]
fn folders_and_backups_hold_files_and_close_frees_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    let open = || alone(Options::default().durable(Durability::sync(folder.path())));
    let database = open();
    let app = connect(&database);
    run(&app, &format!("CREATE TABLE t (v); {}; BEGIN; DELETE FROM t", load(2)));
    Files::of(&database).close();
    drop(database);
    assert!(app.execute_batch("COMMIT").is_err());
    assert_eq!(Error::take_last(), Some(Error::Closed));

    let mut backup = Vec::new();
    open().backup(&mut backup).unwrap();
    let backup = Backup::read(std::io::Cursor::new(backup)).unwrap();
    let restored = Database::restore("test", backup, Options::default()).unwrap();
    assert_eq!(ask::<u32>(&connect(&restored), COUNT), 2);
}

#[test]
fn a_removed_file_ends_its_connections() {
    let database = alone(Options::default());
    let (files, app) = (Files::of(&database), connect(&database));
    run(&app, "CREATE TABLE t (v); BEGIN IMMEDIATE");
    assert_eq!(files.remove("app", Duration::ZERO), Err(Error::Busy));
    run(&app, "COMMIT");
    files.remove("app", Duration::ZERO).unwrap();
    assert_eq!(records(&database), [0; 3]);
    // The new file has the same version of its schema, so SQLite would go on with the old one.
    run(&connect(&database), "CREATE TABLE other (a, b)");
    assert!(app.execute_batch("INSERT INTO t VALUES (1)").is_err());
    assert_eq!(Error::take_last(), Some(Error::Removed));
}

#[test]
fn wrong_names_and_parameters_are_refused() {
    let database = alone(Options::default());
    let files = Files::of(&database);
    let missing = files.connect_with("app", OpenFlags::SQLITE_OPEN_READ_ONLY);
    assert_eq!(missing.err(), Some(Error::Missing("app".into())));
    for name in ["", "a/b", ":memory:", "a\n", &"a".repeat(256)] {
        assert!(matches!(files.connect(name), Err(Error::Invalid(_))), "{name}");
    }
    for uri in [
        "/a/b?",
        "%FF?",
        "a?nolock=1&",
        "a?immutable=1&",
        "a?fresh=very&",
        "a?node=a&attach=a&",
        "a?freshness=new&",
        "a?freshness=local&fresh=1&",
        "a?max_age=-1&",
        "a?max_age=5s&",
        "a?max_age=nan&",
        "a?max_age=&",
    ] {
        assert!(Connection::open(format!("file:{uri}vfs={}", files.vfs().unwrap())).is_err());
        assert!(matches!(Error::take_last(), Some(Error::Invalid(_))), "{uri}");
    }
    assert_eq!(database.visible_index().0, 0);
}

#[test]
fn a_write_that_got_its_lock_leaves_no_refusal_behind() {
    let database = alone(Options::default());
    let (app, other) = (connect(&database), connect(&database));
    app.busy_timeout(std::time::Duration::ZERO).unwrap();
    run(&other, "CREATE TABLE t (v); BEGIN IMMEDIATE");
    app.execute_batch("DELETE FROM t").unwrap_err();
    assert_ne!(ask::<String>(&app, "PRAGMA quorate_error"), "");
    run(&other, "COMMIT");
    run(&app, "DELETE FROM t");
    assert_eq!(ask::<String>(&app, "PRAGMA quorate_error"), "");
}
