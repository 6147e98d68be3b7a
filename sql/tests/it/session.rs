//! The interface of a session: parameters, columns, errors, interrupts, and other sessions.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use quorate::schema::Type;
use quorate::{CommitError, Database, DatabaseParams, Durability, Isolation, Options};
use quorate_sql::{ErrorKind, Params, Session, SqlValue, StatementKind, is_complete, split};

use crate::support::{ask, dictionary, failure, session};

const ITEM: &str = "class Item { autoid id; string name; int8 n = 0; nullable date day;
    unique tree<name> by_name; };";
const ENDLESS: &str = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c)";

fn pair() -> (Session, Session) {
    let mut first = session(ITEM);
    ask(&mut first, "INSERT INTO Item (name) VALUES ('a'), ('b')");
    let second = Session::new(first.database()).unwrap();
    (first, second)
}

#[test]
fn parameters_go_by_position_or_by_name_also_into_clauses() {
    let (mut session, _) = pair();
    let upsert = "INSERT INTO Item (name, n) VALUES (:name, ?) ON CONFLICT (name) \
                  DO UPDATE SET n = excluded.n + @more WHERE name = :name RETURNING n, ?";
    let rows = session.query(upsert, &["a".into(), 5.into(), 10.into(), "x".into()]).unwrap();
    assert_eq!(rows.into_vec().unwrap(), [[SqlValue::Integer(15), "x".into()]]);
    let named = Params::Named(&[("b", 2.into()), (":a", "".into()), ("unused", SqlValue::Null)]);
    let rows = session.query("SELECT :a, $b, :a", named).unwrap().into_vec().unwrap();
    assert_eq!(rows, [[SqlValue::from(""), 2.into(), "".into()]]);
    for (sql, params) in [("SELECT ?", ().into()), ("SELECT ?", named), ("SELECT :c", named)] {
        assert_eq!(session.execute(sql, params).unwrap_err().kind(), ErrorKind::Parameter);
    }
    session.execute("CREATE TABLE c AS SELECT name FROM Item WHERE n > ?", &[1.into()]).unwrap();
    assert_eq!(ask(&mut session, "SELECT * FROM c"), "a");
}

#[test]
fn a_description_has_the_kind_the_parameters_and_the_types() {
    let (mut session, _) = pair();
    let found = session.describe("SELECT day AS d, n + :x FROM Item WHERE n > ?").unwrap();
    assert_eq!(
        (found.kind, &found.parameters),
        (StatementKind::Query, &vec![Some(":x".into()), None])
    );
    let types =
        found.columns.iter().map(|c| (&*c.name, c.declared_type.as_deref(), c.field_type.clone()));
    assert_eq!(
        types.collect::<Vec<_>>(),
        [("d", Some("DATE"), Some(Type::Date)), ("n + :x", None, None)]
    );
    assert_eq!(session.describe("DELETE FROM Item").unwrap().kind, StatementKind::Write);
    assert_eq!(session.describe("DROP TABLE Item").unwrap().kind, StatementKind::Schema);
    assert_eq!(ask(&mut session, "SELECT count(*) FROM Item"), "2");
    assert_eq!(session.tables().unwrap()[0].indexes[0].columns, ["name"]);
    assert_eq!(session.query("CREATE TABLE c AS SELECT 1 AS x", ()).unwrap().columns(), []);
}

#[test]
fn an_error_names_its_place() {
    let (mut session, _) = pair();
    for (sql, rest) in [
        ("SELECT 'é', nam FROM Item", "nam FROM Item"),
        ("SELECT 1; SELECT 2", "SELECT 2"),
        ("DELETE FROM Item\0 WHERE 0", "\0 WHERE 0"),
        ("BEGIN NOW", "NOW"),
        ("DELETE FROM Item RETURNING nam", "nam"),
        ("INSERT INTO Item (name) VALUES (?) ON CONFLICT DO UPDATE SET n = m + 1", "m + 1"),
        ("CREATE TABLE c AS SELECT nam FROM Item", "nam FROM Item"),
    ] {
        let error = failure(&mut session, sql);
        assert_eq!(
            (error.kind(), error.offset().map(|at| &sql[at..])),
            (ErrorKind::Statement, Some(rest))
        );
    }
    assert_eq!(session.execute_script("SELECT 1; SELECT x").unwrap_err().offset(), Some(17));
    let twice = failure(&mut session, "INSERT INTO Item (name) VALUES ('a')");
    assert_eq!(twice.kind(), ErrorKind::Constraint);
    assert!(matches!(twice.into_engine(), Ok(quorate::Error::UniqueViolation { .. })));
}

#[test]
fn no_beginning_of_a_statement_makes_a_session_panic() {
    let (mut session, _) = pair();
    for sql in [
        "WITH é AS (SELECT 'x''') INSERT OR FAIL INTO main.[Item] AS i (\"name\") \
         SELECT * FROM é WHERE 1 ON CONFLICT (name) WHERE 1 DO UPDATE \
         SET n = excluded.`n` /* c */ WHERE 1 RETURNING *",
        "ROLLBACK TRANSACTION TO SAVEPOINT 'a'",
        "CREATE TABLE IF NOT EXISTS Item AS SELECT 1 AS x",
        "PRAGMA foreign_keys = 'on'",
    ] {
        for end in (0..=sql.len()).filter(|end| sql.is_char_boundary(*end)) {
            let error = session.execute(&sql[..end], ()).err();
            assert!(
                error.is_none_or(|error| error.kind() != ErrorKind::Internal),
                "{}",
                &sql[..end]
            );
        }
    }
}

#[test]
fn scripts_split_at_the_semicolons_that_end_statements() {
    let trigger = "CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; DELETE FROM t; END";
    let script = format!(";; /* ; */ SELECT \";\", [;] -- ;\n; {trigger}; SELECT 'a;");
    let found: Vec<&str> = split(&script).map(|(_, sql)| sql).collect();
    assert_eq!(found, ["SELECT \";\", [;]", trigger, "SELECT 'a;"]);
    assert!(["", "-- a", "SELECT 1; -- a"].into_iter().all(is_complete));
    assert!(
        !["SELECT 1", "SELECT ';", "SELECT 1; /* a", "SELECT 1; SELECT"]
            .into_iter()
            .any(is_complete)
    );
}

#[test]
fn an_autoid_is_known_before_and_after_the_commit() {
    let (mut session, _) = pair();
    assert_eq!(session.last_insert_rowid(), Some(2));
    assert_eq!(ask(&mut session, "INSERT INTO Item (name) VALUES ('c') RETURNING id"), "3");
    ask(&mut session, "BEGIN");
    assert_eq!(ask(&mut session, "INSERT INTO Item (name) VALUES ('d') RETURNING id"), "4");
    assert_eq!(session.last_insert_rowid(), Some(4));
    assert_eq!(ask(&mut session, "UPDATE Item SET n = 1 WHERE id = 4 RETURNING name"), "d");
    ask(&mut session, "COMMIT");
    assert_eq!(ask(&mut session, "SELECT last_insert_rowid(), max(id) FROM Item"), "4 4");
}

#[test]
fn a_transaction_and_a_query_each_read_one_snapshot() {
    let (mut reader, mut writer) = pair();
    let mut rows = reader.query("SELECT name FROM Item ORDER BY name", ()).unwrap();
    rows.next().unwrap();
    ask(&mut writer, "UPDATE Item SET name = 'c' WHERE name = 'b'");
    assert_eq!(rows.into_vec().unwrap(), [[SqlValue::from("b")]]);
    reader.execute_script("BEGIN; SELECT * FROM Item").unwrap();
    writer.execute_script("DELETE FROM Item; ALTER TABLE Item DROP COLUMN day").unwrap();
    let mut reader = thread::spawn(move || {
        assert_eq!(ask(&mut reader, "SELECT name, day FROM Item WHERE name > 'a'"), "c NULL");
        reader
    })
    .join()
    .unwrap();
    ask(&mut reader, "COMMIT");
    assert_eq!(ask(&mut reader, "SELECT count(*) FROM Item"), "0");
    assert_eq!(failure(&mut reader, "SELECT day FROM Item").kind(), ErrorKind::Statement);
}

#[test]
fn only_serializable_transactions_rule_out_write_skew() {
    for (begin, default, is_refused) in [
        ("BEGIN", Isolation::Snapshot, false),
        ("BEGIN", Isolation::Serializable, true),
        ("BEGIN SNAPSHOT", Isolation::Serializable, false),
        ("BEGIN ISOLATION LEVEL SERIALIZABLE", Isolation::Snapshot, true),
        ("BEGIN IMMEDIATE", Isolation::Snapshot, true),
    ] {
        let (mut first, mut second) = pair();
        for (session, name) in [(&mut first, "a"), (&mut second, "b")] {
            session.set_isolation(default);
            let update = format!("UPDATE Item SET n = 1 WHERE name = '{name}'");
            session.execute_script(&format!("{begin}; SELECT sum(n) FROM Item; {update}")).unwrap();
        }
        ask(&mut first, "COMMIT");
        let kind = second.execute("COMMIT", ()).err().map(|error| error.kind());
        assert_eq!(kind, is_refused.then_some(ErrorKind::Conflict), "{begin}");
    }
}

#[test]
fn a_commit_that_fails_takes_temporary_rows_back_too() {
    let (mut first, mut second) = pair();
    let script =
        "CREATE TEMP TABLE log (x); BEGIN; INSERT INTO log VALUES (1); UPDATE Item SET n = 1";
    first.execute_script(script).unwrap();
    ask(&mut second, "UPDATE Item SET n = 2");
    let error = failure(&mut first, "COMMIT");
    assert!(matches!(error.engine(), Some(quorate::Error::Commit(CommitError::Conflict))));
    assert!(!first.in_transaction());
    assert_eq!(ask(&mut first, "SELECT count(*), (SELECT sum(n) FROM Item) FROM log"), "0 4");
}

/// Has another session write `times` times in the middle of a slow update.
fn disturbed_update(attempts: u32, times: usize) -> (Result<u64, ErrorKind>, String) {
    let params = DatabaseParams::default().with_transact_attempts(attempts);
    let database = Database::open("test", dictionary(ITEM), params).unwrap();
    let [mut slow, mut quick] = [(); 2].map(|()| Session::new(&database).unwrap());
    ask(&mut slow, "INSERT INTO Item (name) VALUES ('a')");
    let mut left = times;
    slow.set_interrupt_check(move || {
        if left > 0 {
            left -= 1;
            ask(&mut quick, "UPDATE Item SET n = n + 1");
        }
        false
    });
    let sql = format!("{ENDLESS} UPDATE Item SET n = n + (SELECT i FROM c LIMIT 1 OFFSET 999)");
    let result = slow.execute(&sql, ()).map_err(|error| error.kind());
    (result, ask(&mut Session::new(&database).unwrap(), "SELECT n FROM Item"))
}

#[test]
fn a_single_statement_runs_again_after_a_conflict_but_not_for_ever() {
    assert_eq!(disturbed_update(100, 30), (Ok(1), "1030".into()));
    assert_eq!(disturbed_update(3, usize::MAX).0, Err(ErrorKind::Conflict));
}

#[test]
fn another_thread_interrupts_a_statement_which_then_changes_nothing() {
    let (mut session, _) = pair();
    let (handle, (running, is_running)) = (session.interrupt_handle(), mpsc::channel());
    handle.interrupt(); // too early for any statement
    session.set_interrupt_check(move || {
        let _ = running.send(());
        false
    });
    let endless = format!("{ENDLESS} INSERT INTO Item (name) SELECT 'n' || i FROM c");
    let error = thread::scope(|scope| {
        scope.spawn(move || is_running.recv().map(|()| handle.interrupt()));
        ask(&mut session, "BEGIN");
        failure(&mut session, &endless)
    });
    assert_eq!((error.kind(), session.in_transaction()), (ErrorKind::Interrupted, false));
    assert_eq!(ask(&mut session, "SELECT count(*) FROM Item"), "2");
}

#[test]
fn a_panic_in_a_callback_becomes_an_error() {
    let (mut session, _) = pair();
    ask(&mut session, &format!("{ENDLESS} INSERT INTO Item (name) SELECT i FROM c LIMIT 1100"));
    let panics = AtomicBool::new(true);
    session.set_interrupt_check(move || {
        assert!(!panics.swap(false, Ordering::Relaxed), "planted");
        false
    });
    // The cursor gathers the groups, and calls the check, before SQLite has made many steps.
    let error = failure(&mut session, "SELECT count(*) FROM Item GROUP BY n");
    assert!(
        error.kind() == ErrorKind::Internal && error.to_string().contains("planted"),
        "{error}"
    );
    assert_eq!(ask(&mut session, "SELECT count(*) FROM Item GROUP BY n"), "1102");
}

#[test]
fn a_join_without_an_index_takes_linear_time() {
    let mut session = session("class A { int8 x; string k; }; class B { int8 x; string k; };");
    for table in ["A", "B"] {
        ask(
            &mut session,
            &format!("{ENDLESS} INSERT INTO {table} SELECT i, 'k' FROM c LIMIT 2000"),
        );
    }
    let looks = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&looks);
    // Nested loops would make some ten thousand looks.
    session.set_interrupt_check(move || counted.fetch_add(1, Ordering::Relaxed) > 500);
    for sql in [
        "SELECT count(*) FROM A JOIN B ON A.x = B.x WHERE A.k = 'k' AND B.k = 'k'",
        "SELECT sum((SELECT count(*) FROM B WHERE B.x = A.x)) FROM A",
    ] {
        looks.store(0, Ordering::Relaxed);
        assert_eq!(ask(&mut session, sql), "2000");
    }
}

#[test]
fn more_statements_than_the_cache_holds_stay_right() {
    let (mut session, _) = pair();
    for n in (0..300).chain((0..300).rev()) {
        assert_eq!(ask(&mut session, &format!("SELECT {n}")), n.to_string());
    }
}

#[test]
fn tables_on_disk_keep_their_constraints() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        let options = Options::default().durable(Durability::sync(folder.path()));
        Session::new(&Database::open("test", dictionary(ITEM), options).unwrap()).unwrap()
    };
    let script = "CREATE TABLE t (id INTEGER PRIMARY KEY, a TEXT UNIQUE, b INT, c INT DEFAULT 7);
        CREATE INDEX by_c ON t (c); ALTER TABLE t DROP COLUMN b; INSERT INTO t (a) VALUES ('x')";
    open().execute_script(script).unwrap();
    let mut session = open();
    assert_eq!(ask(&mut session, "INSERT INTO t (a) VALUES ('y') RETURNING *"), "2 y 7");
    assert_eq!(failure(&mut session, "UPDATE t SET a = 'x'").kind(), ErrorKind::Constraint);
    assert_eq!(failure(&mut session, "DROP TABLE Item").kind(), ErrorKind::Schema);
    session.execute_script("DROP INDEX by_c; DROP TABLE t").unwrap();
}

#[test]
fn a_write_that_names_no_autoid_leaves_the_numbers_in_the_order_of_commits() {
    let writes = [
        "UPDATE Item SET n = 1 WHERE name = 'slow'",
        "UPDATE Item SET n = it.n FROM (SELECT 1 AS n) AS it WHERE name = 'slow'",
        "INSERT INTO Item (name) VALUES ('slow') ON CONFLICT DO UPDATE SET n = 1 RETURNING n",
        "INSERT INTO Item (name) VALUES ('x'); UPDATE Item SET n = 1;
         DELETE FROM Item WHERE name = 'x'",
    ];
    for write in writes {
        let (mut slow, mut fast) = pair();
        slow.execute_script("BEGIN; INSERT INTO Item (name) VALUES ('slow')").unwrap();
        slow.execute_script(write).unwrap();
        ask(&mut fast, "INSERT INTO Item (name) VALUES ('fast')");
        ask(&mut slow, "COMMIT");
        assert_eq!(ask(&mut fast, "SELECT name, n FROM Item WHERE id = 4"), "slow 1", "{write}");
    }
    let (mut session, _) = pair();
    session.execute_script("BEGIN; INSERT INTO Item (name) VALUES ('c')").unwrap();
    assert_eq!(session.execute("UPDATE Item SET n = id WHERE id = 3", ()).unwrap(), 1);
    ask(&mut session, "INSERT INTO Item (name) VALUES ('d')");
    assert_eq!(session.execute("DELETE FROM Item WHERE rowid = 4", ()).unwrap(), 1);
}

#[test]
fn only_a_query_on_the_written_table_makes_a_plain_transaction_serializable() {
    let (mut session, mut other) = pair();
    ask(&mut session, "CREATE TABLE copy (name TEXT)");
    let cases = [
        ("INSERT INTO copy SELECT name FROM Item", false),
        ("UPDATE copy SET name = (SELECT max(name) FROM Item WHERE name > copy.name)", false),
        ("INSERT INTO Item (name) SELECT 'c' WHERE (SELECT sum(n) FROM item) < 9", true),
    ];
    for (write, is_protected) in cases {
        assert_eq!(session.describe(write).unwrap().queries_its_table, is_protected);
        session.execute_script(&format!("BEGIN; {write}")).unwrap();
        ask(&mut other, "UPDATE Item SET n = n + 1");
        assert_eq!(session.execute("COMMIT", ()).is_err(), is_protected, "{write}");
    }
}

#[test]
fn a_definition_sees_every_table_and_index_that_it_names() {
    let mut session = session("");
    let script = "CREATE TABLE one (a INT, b TEXT UNIQUE); CREATE INDEX by_a ON one (a);
        CREATE TABLE two (c INT, d INT)";
    session.execute_script(script).unwrap();
    for (sql, why) in [
        ("CREATE TABLE [ONE] (x INT)", "already exists"),
        ("CREATE TABLE \"By_A\" (x INT)", "already an index"),
        ("CREATE INDEX 'by_a' ON two (c)", "already exists"),
        ("CREATE INDEX one ON two (c)", "already a table"),
        ("DROP INDEX IF EXISTS sqlite_autoindex_one_1", "cannot be dropped"),
    ] {
        let error = failure(&mut session, sql).to_string();
        assert!(error.contains(why), "{sql}: {error}");
    }
    let script = "CREATE TEMP VIEW both_tables AS SELECT a, c FROM one, two;
        ALTER TABLE two DROP COLUMN d; DROP VIEW both_tables; DROP INDEX main.BY_A";
    session.execute_script(script).unwrap();
    assert_eq!(ask(&mut session, "SELECT count(*) FROM sqlite_master WHERE name = 'by_a'"), "0");
}

#[test]
fn an_interrupt_beside_a_file_ends_only_its_own_statement() {
    static IS_RAISED: AtomicBool = AtomicBool::new(false);
    let classes = dictionary("class Item { int8 id; };");
    let database = Database::open("test", classes, Options::default()).unwrap();
    let fill = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000) \
                INSERT INTO Item SELECT i FROM n";
    Session::new(&database).unwrap().execute(fill, ()).unwrap();
    let file = rusqlite::Connection::open_in_memory().unwrap();
    let is_raised = || IS_RAISED.load(Ordering::Relaxed);
    let mut session = quorate_sql::FileSession::new(&database, file, is_raised).unwrap();
    let mut search = |is_raised| {
        IS_RAISED.store(is_raised, Ordering::Relaxed);
        session.prepare("SELECT id FROM Item WHERE id = -1").unwrap().next_row()
    };
    assert_eq!(search(true).unwrap_err().kind(), ErrorKind::Interrupted);
    assert_eq!(search(false).unwrap(), None);
}
