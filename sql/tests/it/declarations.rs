//! A declaration is kept, refused or named in a warning; a rollback leaves the schema as it was.

use quorate::{Access, Database, Durability, Freshness, Isolation, Options, SchemaChangeError};
use quorate_kit::cluster::{Cluster, Node};
use quorate_kit::until;
use quorate_sql::{ErrorKind, Session};

use crate::support::{ask, dictionary, failure, session, warnings};

const SCHEMA: &str = "SELECT sql FROM sqlite_master ORDER BY name";

fn with_table() -> Session {
    let mut session = session("");
    let script = "CREATE TABLE t (a INT NOT NULL, b INT); CREATE INDEX by_a ON t (a);
        INSERT INTO t VALUES (1, 2)";
    session.execute_script(script).unwrap();
    session
}

#[test]
fn a_foreign_key_is_refused_or_left_out_with_a_warning() {
    let mut session = with_table();
    let told = warnings(&mut session);
    let declarations = [
        "CREATE TABLE c (a INT REFERENCES t (a) ON DELETE CASCADE)",
        "ALTER TABLE t ADD COLUMN c INT REFERENCES t (a)",
    ];
    for setting in ["", "PRAGMA main.foreign_keys('yes')"] {
        ask(&mut session, setting);
        assert_eq!(ask(&mut session, "PRAGMA foreign_keys"), "0");
        for sql in declarations {
            assert_eq!(failure(&mut session, sql).kind(), ErrorKind::Refused);
        }
    }
    assert!(told.try_recv().unwrap().contains("stays 0"));
    assert_eq!(failure(&mut session, "PRAGMA foreign_keys = of").kind(), ErrorKind::Statement);
    ask(&mut session, "PRAGMA foreign_keys = 0");
    for sql in declarations {
        ask(&mut session, sql);
        assert!(told.try_recv().unwrap().contains("are ignored"));
    }
    ask(&mut session, "CREATE TABLE IF NOT EXISTS c (a INT REFERENCES t (a))");
    assert_eq!(told.try_iter().count(), 0);
}

#[test]
fn a_deferred_foreign_key_of_a_temporary_table_fails_the_commit() {
    let mut session = with_table();
    let script = "CREATE TEMP TABLE p (id INTEGER PRIMARY KEY);
        CREATE TEMP TABLE c (p REFERENCES p DEFERRABLE INITIALLY DEFERRED);
        BEGIN; INSERT INTO c VALUES (1); DELETE FROM t";
    session.execute_script(script).unwrap();
    assert_eq!(failure(&mut session, "COMMIT").kind(), ErrorKind::Constraint);
    assert_eq!(ask(&mut session, "SELECT count(*) FROM t"), "1");
    session.execute_script("PRAGMA foreign_keys = OFF; INSERT INTO c VALUES (1)").unwrap();
}

#[test]
fn no_clause_is_dropped_in_silence() {
    let mut session = with_table();
    let (told, before) = (warnings(&mut session), ask(&mut session, SCHEMA));
    for sql in [
        "CREATE TABLE n (a INT PRIMARY KEY ON CONFLICT IGNORE)",
        "CREATE TABLE n (a INT, UNIQUE (a) ON CONFLICT REPLACE)",
        "CREATE TABLE n (a TEXT, PRIMARY KEY (a COLLATE RTRIM))",
        "CREATE TABLE n (a INT, b INT GENERATED ALWAYS AS (a) STORED)",
        "CREATE TABLE n (a INT, CONSTRAINT c CHECK (a))",
        "CREATE TABLE n (a ANY) STRICT",
        "CREATE INDEX n ON t (a COLLATE RTRIM)",
        "CREATE INDEX n ON t (a NULLS LAST)",
        "ALTER TABLE t ADD COLUMN n INT NOT NULL ON CONFLICT IGNORE DEFAULT 1",
        "ALTER TABLE t ADD COLUMN n INT AS (a)",
        "ALTER TABLE t ADD COLUMN n INT UNIQUE",
        "ALTER TABLE t ADD CONSTRAINT c CHECK (a > 0)",
        "ALTER TABLE t DROP CONSTRAINT c",
        "ALTER TABLE t ALTER a DROP NOT NULL",
        "ALTER TABLE t ALTER b SET NOT NULL",
        "PRAGMA defer_foreign_keys = ON",
        "PRAGMA foreign_key_check",
        "PRAGMA case_sensitive_like = ON",
        "PRAGMA encoding = 'UTF-16'",
        "PRAGMA query_only = ON",
    ] {
        assert_ne!(failure(&mut session, sql).kind(), ErrorKind::Internal, "{sql}");
    }
    assert_eq!(ask(&mut session, SCHEMA), before);
    ask(&mut session, "CREATE TABLE k (a INT, b TEXT, PRIMARY KEY (b, a DESC)) STRICT");
    assert!(ask(&mut session, SCHEMA).contains(r#"PRIMARY KEY ("b", "a" DESC)"#));
    assert_eq!(told.try_iter().count(), 0);
    for sql in [
        "CREATE TABLE d (a INT UNIQUE DEFERRABLE INITIALLY DEFERRED)",
        "CREATE TABLE m AS SELECT 1 AS a UNION ALL SELECT 'one'",
    ] {
        ask(&mut session, sql);
        assert_eq!(told.try_iter().count(), 1, "{sql}");
    }
}

#[test]
fn numeric_keeps_a_number_or_refuses_it_also_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        let options = Options::default().durable(Durability::sync(folder.path()));
        let classes = dictionary("class Own { int8 n; };");
        Session::new(&Database::open("test", classes, options).unwrap()).unwrap()
    };
    let script = "CREATE TABLE t (n NUMERIC UNIQUE, r REAL); ALTER TABLE t ADD d DECIMAL (9, 2);
        INSERT INTO t VALUES (5, 5, '0.10'); CREATE TABLE copy AS SELECT * FROM t";
    open().execute_script(script).unwrap();
    let mut session = open();
    assert_eq!(ask(&mut session, "SELECT n / 2, r / 2, d FROM copy"), "2 2.5 0.1");
    for sql in [
        "INSERT INTO t (n) VALUES (9007199254740993)",
        "INSERT INTO copy (d) VALUES (9223372036854775807)",
        "INSERT OR IGNORE INTO t (d) VALUES (' -9007199254740993')",
        "INSERT INTO t (n) VALUES (5) ON CONFLICT DO UPDATE SET d = '12345678901234567.89'",
        "UPDATE t SET n = n + 9007199254740992",
        "UPDATE t SET n = '1e999'",
        "CREATE TABLE u (n NUMERIC DEFAULT 9007199254740993)",
        "CREATE TABLE u AS SELECT 0.5 AS n UNION ALL SELECT 9007199254740993",
    ] {
        assert_eq!(failure(&mut session, sql).kind(), ErrorKind::Value, "{sql}");
    }
    let exact = "UPDATE t SET n = 1 << 60, r = 9007199254740993, d = '0.10000000000000001' \
                 RETURNING *";
    assert_eq!(ask(&mut session, exact), "1152921504606846976 9007199254740992.0 0.1");
    session.execute_script("ALTER TABLE t DROP d; ALTER TABLE t ADD d REAL DEFAULT 1").unwrap();
    assert_eq!(ask(&mut session, "SELECT d FROM t WHERE n = 1 << 60"), "1.0");
    let told = warnings(&mut session);
    ask(&mut session, "ALTER TABLE Own ADD d NUMERIC");
    assert!(told.try_recv().unwrap().contains("Own.d becomes REAL"));
}

#[test]
fn a_rollback_undoes_new_things_and_a_drop_is_refused() {
    let mut session = with_table();
    let before = ask(&mut session, SCHEMA);
    let changes = "CREATE TABLE n (a INT); CREATE TABLE copy AS SELECT * FROM t;
        ALTER TABLE copy ADD c NUMERIC DEFAULT 1; ALTER TABLE t ADD c TEXT;
        CREATE UNIQUE INDEX by_c ON t (c); INSERT INTO n VALUES (1); UPDATE t SET c = 'x'";
    for (begin, end) in [("BEGIN", "ROLLBACK"), ("SAVEPOINT s", "ROLLBACK TO s; RELEASE s")] {
        ask(&mut session, begin);
        for sql in ["DROP TABLE t", "DROP INDEX by_a", "ALTER TABLE t DROP b"] {
            assert_eq!(failure(&mut session, sql).kind(), ErrorKind::Refused);
        }
        session.execute_script(&format!("{changes}; {end}")).unwrap();
        assert_eq!(ask(&mut session, SCHEMA), before);
    }
    let mut other = Session::new(session.database()).unwrap();
    other.execute_script(&format!("BEGIN; {changes}")).unwrap();
    drop(other);
    assert_eq!(ask(&mut session, SCHEMA), before);
    let script = "BEGIN; CREATE TABLE n (a INT); SAVEPOINT s; CREATE TABLE o (a INT);
        INSERT INTO n VALUES (1); ROLLBACK TO s; INSERT INTO n VALUES (2); ROLLBACK TO s;
        INSERT INTO n VALUES (3); COMMIT";
    session.execute_script(script).unwrap();
    assert_eq!(ask(&mut session, "SELECT * FROM t, n"), "1 2 3");
    assert_eq!(failure(&mut session, "SELECT * FROM o").kind(), ErrorKind::Statement);
}

#[test]
fn a_commit_that_fails_undoes_new_things_but_not_the_rows_of_others() {
    let mut session = with_table();
    let mut other = Session::new(session.database()).unwrap();
    session.execute_script("BEGIN; CREATE TABLE n (a INT); UPDATE t SET a = 2").unwrap();
    ask(&mut other, "UPDATE t SET a = 3");
    assert_eq!(failure(&mut session, "COMMIT").kind(), ErrorKind::Conflict);
    session.execute_script("BEGIN; CREATE TABLE n (a INT); ALTER TABLE t ADD c INT").unwrap();
    other.execute_script("INSERT INTO n VALUES (4); UPDATE t SET c = 5").unwrap();
    let said = failure(&mut session, "ROLLBACK").to_string();
    assert!(said.contains("table n remains") && said.contains("t.c remains"), "{said}");
    assert!(!session.in_transaction());
    assert_eq!(ask(&mut session, "SELECT * FROM t, n"), "3 2 5 4");
}

#[test]
fn a_whole_numeric_of_excluded_is_an_integer() {
    let mut session = session("");
    let script = "CREATE TABLE n (k INT PRIMARY KEY, v NUMERIC); INSERT INTO n VALUES (1, 0)";
    session.execute_script(script).unwrap();
    let upsert = "INSERT INTO n VALUES (1, 5) ON CONFLICT DO UPDATE SET v = excluded.v / 2";
    ask(&mut session, upsert);
    assert_eq!(ask(&mut session, "SELECT v FROM n"), "2");
}

/// The drop of a rollback, with a write between its look at the table and the drop.
pub(crate) fn a_drop_never_takes_a_write_along(database: &Database, writer: &mut Session) {
    let mut session = Session::new(database).unwrap();
    session.execute_script("CREATE TABLE far (a INT); CREATE TABLE near (a INT)").unwrap();
    ask(&mut session, "INSERT INTO near VALUES (1)");
    let mut connection = database.connect().unwrap();
    let writes =
        ["INSERT INTO near VALUES (2)", "UPDATE near SET a = 3", "INSERT INTO far VALUES (1)"];
    for write in writes {
        connection.fresh(Freshness::Linearizable, None).unwrap();
        let reader = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let near = reader.dictionary().class_by_name("near").unwrap().id;
        let to = reader.dictionary().including("class added { int4 a; };").unwrap();
        ask(writer, write);
        match database.change_schema_if_unwritten(&reader, near, &to) {
            Err(SchemaChangeError::Stale) => assert!(write.contains("near")),
            result => assert!(result.is_ok() && write.contains("far"), "{write}: {result:?}"),
        }
    }
}

#[test]
fn a_drop_never_takes_a_write_along_in_memory_or_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    for options in [Options::default(), Options::default().durable(Durability::sync(folder.path()))]
    {
        let database = Database::open("test", dictionary(""), options).unwrap();
        a_drop_never_takes_a_write_along(&database, &mut Session::new(&database).unwrap());
    }
}

/// The names of the indexes that end with their table's key.
fn suffixed(session: &Session) -> Vec<String> {
    let dictionary = session.database().dictionary();
    let all = dictionary.classes().iter().flat_map(|class| &class.indexes);
    all.filter(|it| dictionary.key_suffix(it).is_some()).map(|it| it.name.clone()).collect()
}

#[test]
fn a_new_plain_index_ends_with_the_integer_key_and_hides_that() {
    for key in ["INTEGER PRIMARY KEY", "INTEGER PRIMARY KEY AUTOINCREMENT"] {
        let mut session = with_table();
        let script = format!(
            "CREATE TABLE job (id {key}, state TEXT, n INT); CREATE INDEX plain ON job (state);
             CREATE UNIQUE INDEX one ON job (n); CREATE INDEX keyed ON job (n, id DESC);
             CREATE INDEX folded ON job (state COLLATE CASEFOLD);
             INSERT INTO job (id, state) VALUES (3, 'a'), (1, 'a'), (2, 'a');
             ALTER TABLE job RENAME id TO [the id]"
        );
        session.execute_script(&script).unwrap();
        let told = warnings(&mut session);
        for index in ["plain", "by_a", "one", "keyed", "folded"] {
            ask(&mut session, &format!("ALTER INDEX {index} REBUILD"));
            assert_eq!(told.try_iter().count(), usize::from(index != "plain"), "{index}");
        }
        assert_eq!(suffixed(&session), ["plain"]);
        assert_eq!(ask(&mut session, "SELECT name FROM pragma_index_info('plain')"), "state");
        assert_eq!(ask(&mut session, "SELECT [the id] FROM job WHERE state = 'a'"), "1, 2, 3");
        session.database().check().unwrap();
    }
}

const JOB: &str =
    "class job { int8 id; string state; unique hash<id> by_id; tree<state> by_state; };";

#[test]
fn a_rebuilt_index_keeps_its_suffix_when_its_application_returns() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        let options = Options::default().durable(Durability::sync(folder.path()));
        Session::new(&Database::open("test", dictionary(JOB), options).unwrap()).unwrap()
    };
    let mut session = open();
    session.execute_script("INSERT INTO job VALUES (2, 'a'), (1, 'a'); REINDEX; BEGIN").unwrap();
    assert_eq!(failure(&mut session, "ALTER INDEX by_state REBUILD").kind(), ErrorKind::Refused);
    ask(&mut session, "ROLLBACK");
    for slip in ["", "by_state", "by_state REBUILD now", "job REBUILD", "temp.by_state REBUILD"] {
        let error = failure(&mut session, &format!("ALTER INDEX {slip}"));
        assert_eq!(error.kind(), ErrorKind::Statement, "{slip}");
    }
    assert!(suffixed(&session).is_empty());
    ask(&mut session, "alter index main.BY_STATE rebuild");
    let index = session.database().visible_index();
    drop(session);
    let mut session = open();
    assert_eq!(session.database().visible_index(), index, "the data was converted");
    assert_eq!(suffixed(&session), ["by_state"]);
    assert_eq!(ask(&mut session, "SELECT id FROM job WHERE state = 'a'"), "1, 2");
    session.database().check().unwrap();
}

#[test]
fn only_the_first_suffix_needs_all_nodes() {
    let mut cluster = Cluster::start_by(&[1, 1, 1], |params| {
        Database::open("test", dictionary(JOB), params).map(Node::listen)
    });
    let mut session = Session::new(cluster.db(0)).unwrap();
    cluster.kill(2);
    until(|| !cluster.db(0).cluster_status().unwrap().members[2].connected);
    until(|| session.execute("CREATE INDEX IF NOT EXISTS early ON job (state DESC)", ()).is_ok());
    let error = failure(&mut session, "ALTER INDEX by_state REBUILD").to_string();
    assert!(error.contains("node 2 is unreachable") && suffixed(&session).is_empty(), "{error}");
    cluster.open_all(&[2]);
    until(|| session.execute("ALTER INDEX by_state REBUILD", ()).is_ok());
    ask(&mut session, "INSERT INTO job VALUES (2, 'a'), (1, 'a')");
    cluster.settle();
    cluster.kill(2);
    until(|| session.execute("ALTER INDEX early REBUILD", ()).is_ok());
    cluster.open_all(&[2]);
    cluster.settle();
    assert_eq!(suffixed(&Session::new(cluster.db(2)).unwrap()), ["by_state", "early"]);
    cluster.db(2).check().unwrap();
}
