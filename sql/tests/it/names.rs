//! Any name for a table, column or index, and `RENAME`: as in SQLite, and after a restart.

use quorate::{Database, Durability, Options};
use quorate_sql::{Session, quote_name};

use crate::support::{Engine, ask, dictionary, failure, session};

const NAMES: [&str; 16] = [
    "event",
    "string",
    "Unit Price",
    "Unit_Price",
    "größe",
    "Äpfel",
    "a\"b'c`d",
    "a.b",
    "1st",
    "",
    "x\ny",
    "b__gone",
    "kept__",
    "Changed__",
    "Names__",
    "primary_key",
];

/// Runs statements here and in SQLite, which must give the same rows, or both fail.
fn compare(session: &mut Session, sqlite: &mut rusqlite::Connection, statements: &[String]) {
    for sql in statements {
        let (ours, theirs) = (session.run(sql), sqlite.run(sql));
        assert_eq!(ours.is_ok(), theirs.is_ok(), "{sql}: {ours:?}, {theirs:?}");
        assert_eq!(ours.map(|it| it.0).ok(), theirs.map(|it| it.0).ok(), "{sql}");
    }
}

#[test]
fn tables_columns_and_indexes_take_any_name() {
    let mut sqlite = rusqlite::Connection::open_in_memory().unwrap();
    let mut session = session("");
    for (name, other) in NAMES.iter().zip(NAMES.iter().cycle().skip(1)) {
        let index = quote_name(&format!("{other} "));
        let (name, other) = (quote_name(name), quote_name(other));
        let statements = [
            format!("CREATE TABLE {name} ({name} INTEGER PRIMARY KEY, b TEXT, {other} BOOLEAN)"),
            format!("ALTER TABLE {name} DROP COLUMN b"),
            format!("ALTER TABLE {name} ADD COLUMN {index} NUMERIC DEFAULT 2"),
            format!("CREATE UNIQUE INDEX {index} ON {name} ({other} DESC)"),
            format!("INSERT INTO {name} ({other}) VALUES (1) RETURNING *"),
            format!("INSERT INTO {name} ({other}) VALUES (1)"),
            format!("SELECT {name}, {index} FROM {name} WHERE {other} = 1"),
            format!("DROP INDEX {index}"),
            format!("INSERT INTO {name} ({other}) VALUES (1)"),
        ];
        compare(&mut session, &mut sqlite, &statements);
    }
    let all = "SELECT m.name, c.name FROM sqlite_master m, pragma_table_info(m.name) c";
    compare(&mut session, &mut sqlite, &[format!("{all} ORDER BY 1, 2")]);
}

#[test]
fn renames_keep_rows_and_constraints_through_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        let options = Options::default().durable(Durability::sync(folder.path()));
        let database = Database::open("test", dictionary("class Own { int8 n; };"), options);
        Session::new(&database.unwrap()).unwrap()
    };
    let mut sqlite = rusqlite::Connection::open_in_memory().unwrap();
    for script in [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, a TEXT UNIQUE, b NUMERIC NOT NULL DEFAULT 5);
         CREATE INDEX b ON t (b); INSERT INTO t (a) VALUES ('x');
         ALTER TABLE t RENAME a TO c; ALTER TABLE t RENAME COLUMN b TO a;
         ALTER TABLE t RENAME c TO b; ALTER TABLE t RENAME b TO b; ALTER TABLE t RENAME a TO B;
         ALTER TABLE t RENAME TO json_each; ALTER TABLE json_each RENAME TO [the table];
         SELECT * FROM t",
        "INSERT INTO [the table] (b) VALUES ('x'); INSERT INTO [the table] (b) VALUES ('y');
         SELECT id, a / 2, b FROM [the table]; CREATE TABLE t (n INT); INSERT INTO t VALUES (1);
         ALTER TABLE t RENAME TO [The Table]; CREATE TABLE copy (n INT, m INT);
         INSERT INTO copy SELECT n, 2 FROM t; DROP TABLE t; ALTER TABLE copy RENAME TO t",
        "SELECT * FROM t; BEGIN; ALTER TABLE t RENAME m TO k; ALTER TABLE t RENAME TO u;
         SELECT k FROM u; ROLLBACK; SELECT m FROM t; SELECT * FROM u; DROP INDEX b;
         DROP TABLE [the table]; ALTER TABLE t RENAME TO copy; CREATE TABLE t (z INT)",
        "SELECT * FROM copy; SELECT z FROM t; SELECT * FROM [the table]",
    ] {
        let statements: Vec<String> = script.split(';').map(str::to_owned).collect();
        compare(&mut open(), &mut sqlite, &statements);
    }
    for sql in ["ALTER TABLE Own RENAME TO other", "ALTER TABLE Own RENAME n TO m"] {
        let error = failure(&mut open(), sql).to_string();
        assert!(error.contains("Rename it there"), "{error}");
    }
}

#[test]
fn in_memory_the_classes_of_the_program_can_be_renamed() {
    let mut session = session("class A { int8 n; tree<n> by_n; }; class B { ref<A> a; };");
    let script = "INSERT INTO A VALUES (7); INSERT INTO B SELECT _ref FROM A;
        ALTER TABLE A RENAME TO class; ALTER TABLE class RENAME n TO [n 2]";
    session.execute_script(script).unwrap();
    assert_eq!(ask(&mut session, "SELECT [n 2] FROM B JOIN class ON a = class._ref"), "7");
}

#[test]
fn a_program_must_say_which_table_it_means_by_a_name_that_moved() {
    let folder = tempfile::tempdir().unwrap();
    let open = |classes: &str| {
        let options = Options::default().durable(Durability::sync(folder.path()));
        Database::open("test", dictionary(classes), options).map(|it| Session::new(&it).unwrap())
    };
    let script = "CREATE TABLE t (a TEXT); INSERT INTO t VALUES ('old');
        ALTER TABLE t RENAME TO t_old; CREATE TABLE t (a TEXT); INSERT INTO t VALUES ('new')";
    open("").unwrap().execute_script(script).unwrap();
    let error = open("class t { nullable string a; };").map(drop).unwrap_err().to_string();
    assert!(error.contains("`t was t_2`") && error.contains("`t_old was t`"), "{error}");
    for classes in ["class t was t_2", "class t_old was t"] {
        let mut session = open(&format!("{classes} {{ nullable string a; }};")).unwrap();
        assert_eq!(ask(&mut session, "SELECT t.a || t_old.a FROM t, t_old"), "newold");
    }
}
