//! AUTOINCREMENT inside transactions, given keys, and unique keys that change places.

use quorate_sql::ErrorKind;

use crate::support::{Engine, ask, failure, session};

#[test]
fn autoincrement_gives_the_answers_of_sqlite() {
    let script = "
        CREATE TABLE invoice (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE);
        CREATE TABLE line (number INTEGER PRIMARY KEY, invoice INTEGER);
        BEGIN; INSERT INTO invoice (name) VALUES ('a'), ('b');
        INSERT INTO line (invoice) VALUES (last_insert_rowid());
        INSERT INTO invoice (name) VALUES ('c') RETURNING id, rowid;
        INSERT INTO invoice (name) VALUES ('d'); SELECT name FROM invoice WHERE id = 4;
        INSERT INTO invoice (name) VALUES ('e'); SELECT name FROM invoice WHERE rowid = 5;
        INSERT INTO invoice (name) VALUES ('f'); SELECT max(id), count(id) FROM invoice;
        INSERT INTO invoice (name) VALUES ('g'); DELETE FROM invoice WHERE id > 6;
        SELECT last_insert_rowid();
        INSERT INTO invoice (name) VALUES ('h'); COMMIT; SELECT last_insert_rowid();
        BEGIN; INSERT INTO invoice (name) VALUES ('x') RETURNING id; ROLLBACK;
        INSERT INTO invoice (name) VALUES ('i') RETURNING id;
        INSERT INTO invoice VALUES (100, 'j'), (NULL, 'k'), (50, 'l'), (NULL, 'm') RETURNING id;
        INSERT INTO invoice VALUES (50, 'x');
        INSERT OR IGNORE INTO invoice VALUES (50, 'x');
        INSERT OR REPLACE INTO invoice VALUES (50, 'n');
        BEGIN; INSERT INTO invoice (name) VALUES ('o');
        INSERT INTO invoice VALUES (103, 'p') ON CONFLICT (id) DO UPDATE SET name = excluded.name;
        INSERT INTO invoice VALUES (7, 'q'); SELECT last_insert_rowid(); COMMIT;
        SELECT * FROM invoice ORDER BY id; SELECT * FROM line";
    let (mut ours, mut theirs) = (session(""), rusqlite::Connection::open_in_memory().unwrap());
    for sql in script.split(';') {
        let rows = |engine: &mut dyn Engine| engine.run(sql).map(|(rows, _)| rows).map_err(drop);
        assert_eq!(rows(&mut ours), rows(&mut theirs), "{sql}");
    }
}

#[test]
fn only_a_program_that_reads_a_key_reserves_it() {
    let mut session = session("");
    ask(&mut session, "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, n INTEGER)");
    let before = session.database().visible_index().0;
    assert_eq!(ask(&mut session, "INSERT INTO t (n) VALUES (1) RETURNING id"), "1");
    session.execute_script("BEGIN; INSERT INTO t (n) VALUES (2); SELECT sum(n) FROM t").unwrap();
    let second = session.awaited_row().unwrap();
    session.execute_script("INSERT INTO t (n) VALUES (3); COMMIT").unwrap();
    assert_eq!((second.rowid(), session.last_insert_rowid()), (Some(2), Some(3)));
    assert_eq!(session.database().visible_index().0, before + 2);
}

#[test]
fn a_rowid_that_only_the_commit_gives_is_not_read_as_zero() {
    let mut session = session("");
    session.execute_script("CREATE TABLE t (n INTEGER); BEGIN; INSERT INTO t VALUES (7)").unwrap();
    let error = failure(&mut session, "INSERT INTO t VALUES (last_insert_rowid())");
    assert_eq!((error.kind(), session.last_insert_rowid()), (ErrorKind::Refused, None));
    ask(&mut session, "COMMIT");
    assert_eq!(ask(&mut session, "SELECT n FROM t WHERE rowid = last_insert_rowid()"), "7");
}

#[test]
fn one_update_moves_unique_keys_onto_each_other() {
    let mut session = session("");
    let rows = "SELECT group_concat(k || name, '' ORDER BY k) FROM t";
    ask(&mut session, "CREATE TABLE t (k INTEGER PRIMARY KEY, name TEXT UNIQUE)");
    ask(&mut session, "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')");
    assert_eq!(session.execute("UPDATE t SET k = k + 1", ()).unwrap(), 3);
    let swap = "UPDATE t SET name = iif(name = 'a', 'b', 'a') WHERE k < 4 RETURNING k || name";
    assert_eq!(session.query(swap, ()).unwrap().into_vec().unwrap().len(), 2);
    assert_eq!(ask(&mut session, rows), "2b3a4c");
    ask(&mut session, "BEGIN");
    for sql in ["UPDATE t SET k = k + 1 WHERE k < 4", "UPDATE t SET name = 'z'"] {
        assert_eq!(failure(&mut session, sql).kind(), ErrorKind::Constraint);
        assert_eq!(ask(&mut session, rows), "2b3a4c");
    }
}
