//! The limit on memory. It is one for the process, so this is a program of its own with one test.
#![allow(clippy::unwrap_used)] // a test that fails panics

use quorate::{CommitError, Database, DatabaseParams, Dictionary, Options};
use quorate_sql::{Allowance, Error, ErrorKind, Session, SqlValue};

const ENDLESS: &str = "WITH RECURSIVE c(i, a) AS (SELECT 1, zeroblob(20000) \
                       UNION ALL SELECT i + 1, a FROM c)";

fn number(session: &mut Session, sql: &str) -> i64 {
    match session.query(sql, ()).unwrap().into_values().unwrap()[..] {
        [SqlValue::Integer(number)] => number,
        ref other => panic!("{other:?}"),
    }
}

fn failure(session: &mut Session, sql: &str) -> Error {
    session.query(sql, ()).and_then(|rows| rows.into_vec()).map(drop).expect_err(sql)
}

fn statements_without_an_end_fail(session: &mut Session) {
    let doubled = (1..40).map(|at| format!(", t{at} AS (SELECT *, * FROM t{})", at - 1));
    let unused = format!("WITH t0 AS (SELECT 1){} SELECT 1", String::from_iter(doubled));
    assert_eq!(failure(session, &unused).kind(), ErrorKind::Memory);
    for rest in [
        "SELECT * FROM c",
        "SELECT * FROM c ORDER BY -i",
        "SELECT count(DISTINCT CAST(a AS TEXT) || i) FROM c",
        "SELECT sum(i) OVER (), a FROM c",
        "SELECT length(group_concat(a)) FROM (SELECT a FROM c LIMIT 5000)",
        ", d(a) AS (SELECT a FROM (SELECT a FROM c LIMIT 1) UNION ALL SELECT a FROM d, \
         (SELECT 1 UNION SELECT 2)) SELECT count(a) FROM d",
        "SELECT zeroblob(100000000 + i) FROM c LIMIT 1",
        "INSERT INTO T SELECT * FROM c",
        "INSERT INTO T SELECT i, x'' FROM c RETURNING *",
        "INSERT INTO T SELECT * FROM c WHERE 1 ON CONFLICT DO NOTHING",
        "INSERT INTO T SELECT i, x'' FROM c LIMIT 5000 RETURNING zeroblob(20000)",
        "INSERT INTO T SELECT i, zeroblob(100000000 + i) FROM c LIMIT 1",
        "INSERT INTO own SELECT * FROM c",
    ] {
        let error = failure(session, &format!("{ENDLESS} {rest}"));
        assert_eq!(error.kind(), ErrorKind::Memory, "{rest}: {error}");
        assert!(error.to_string().contains("16 MiB"), "{error}");
    }
    for create in ["CREATE TABLE", "CREATE TEMP TABLE"] {
        let sql = format!("{create} copy AS {ENDLESS} SELECT * FROM c");
        assert_eq!(failure(session, &sql).kind(), ErrorKind::Memory);
    }
    assert_eq!(number(session, "SELECT (SELECT count(*) FROM T) + count(*) FROM own"), 0);
}

fn a_transaction_counts_the_rows_that_it_holds(session: &mut Session) {
    let insert = "INSERT INTO T VALUES (?, zeroblob(1000000))";
    session.execute_script("BEGIN; SAVEPOINT s").unwrap();
    let mut results = (0..20).map(|i| session.execute(insert, &[i.into()]));
    assert_eq!(results.find_map(Result::err).unwrap().kind(), ErrorKind::Memory);
    session.execute("ROLLBACK TO s", ()).unwrap();
    session.execute(insert, &[1.into()]).unwrap();
    for _ in 0..20 {
        session.execute("UPDATE T SET a = zeroblob(1000000)", ()).unwrap();
    }
    let ignored = format!("{ENDLESS} INSERT OR IGNORE INTO T SELECT 1, a FROM c LIMIT 2000");
    session.execute_script(&format!("{ignored}; COMMIT")).unwrap();
}

fn the_rows_of_an_emptied_table_do_not_count(session: &mut Session) {
    session.execute("DELETE FROM T", ()).unwrap();
    for first in (0..80_000).step_by(10_000) {
        let fill = format!("{ENDLESS} INSERT INTO T SELECT {first} + i, x'' FROM c LIMIT 10000");
        session.execute(&fill, ()).unwrap();
    }
    session.execute("BEGIN", ()).unwrap();
    assert_eq!(session.execute("DELETE FROM T", ()).unwrap(), 80_000);
    session.execute("COMMIT", ()).unwrap();
}

/// The process has room for four such sessions.
fn an_allowance_limits_one_session_and_its_stack(database: &Database) {
    let open = || (Session::new(database).unwrap(), Allowance::default());
    let (mut full, mut its_own) = open();
    full.execute("PRAGMA memory_limit = 67108864", ()).unwrap();
    let ten_megabytes = format!("AS {ENDLESS} SELECT * FROM c LIMIT 500");
    let terms = " + 1".repeat(500);
    let tables =
        (1..200).map(|at| format!(", t{at} AS (SELECT (SELECT * FROM t{}){terms})", at - 1));
    let chain = format!("WITH t0 AS (SELECT 1){} SELECT * FROM t199", String::from_iter(tables));
    its_own.within(|| {
        // SQLite holds the rows of the first, and a meter counts those of the second.
        for rest in ["SELECT * FROM c ORDER BY -i", "INSERT INTO T SELECT * FROM c"] {
            let error = failure(&mut full, &format!("{ENDLESS} {rest}"));
            assert!(error.to_string().contains("at most 16 MiB"), "{rest}: {error}");
        }
        full.execute(&format!("CREATE TEMP TABLE first {ten_megabytes}"), ()).unwrap();
    });
    let second = format!("CREATE TEMP TABLE second {ten_megabytes}");
    assert!(its_own.within(|| failure(&mut full, &second)).needs_copy());
    let (mut other, mut its_own) = open();
    its_own.within(|| other.execute(&second, ())).unwrap();

    other.execute("PRAGMA memory_limit = 1000000000", ()).unwrap();
    assert!(its_own.within(|| failure(&mut other, &chain)).needs_copy());
    let sum = format!("SELECT 1{}", " + 1".repeat(900));
    assert_eq!(its_own.within(|| number(&mut other, &sum)), 901);
}

/// The interrupt comes ever later among the allocations of the compiler.
fn an_interrupted_compilation_leaves_nothing_behind(database: &Database, text: &str) {
    let mut session = Session::new(database).unwrap();
    let script = "CREATE TABLE IF NOT EXISTS flags (up BOOLEAN); INSERT INTO flags VALUES (1);
                  CREATE TEMP VIEW seen AS SELECT * FROM flags; CREATE TEMP TABLE notes (n)";
    session.execute_script(script).unwrap();
    for looks in (0..).step_by(7) {
        session.execute_script("BEGIN; INSERT INTO notes VALUES (1)").unwrap();
        let sql = format!("{text} -- {looks}");
        let mut left = 0..looks;
        session.set_interrupt_check(move || left.next().is_none());
        let described = Allowance::default().within(|| session.describe_interruptibly(&sql));
        session.set_interrupt_check(|| false);
        if session.describe(&sql).unwrap().columns.is_empty() {
            assert!(!session.may_commit(), "{looks}: it was taken for a change of the schema");
        } else {
            assert_eq!(number(&mut session, &sql), 1, "{looks}");
        }
        let notes = number(&mut session, "SELECT count(*) FROM notes");
        assert_eq!(notes, i64::from(session.in_transaction()), "{looks}");
        if session.in_transaction() {
            session.execute("ROLLBACK", ()).unwrap();
        }
        match described {
            Ok(_) => return assert!(looks > 10, "the allocator did not look"),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Interrupted, "{looks}: {error}"),
        }
    }
}

#[test]
fn a_statement_ends_at_the_limit_and_the_session_goes_on() {
    assert!(Allowance::install());
    let schema = "declare database d; class T { int8 i; blob a; unique tree<i> by_i; };";
    // More than a write set can hold.
    let options = Options::from(DatabaseParams::default().with_segment_size_bytes(1 << 30));
    let database = Database::open("d", Dictionary::parse(schema).unwrap(), options).unwrap();
    let thread = std::thread::Builder::new().stack_size(Allowance::STACK_BYTES);
    let limited = database.clone();
    let limited = thread.spawn(move || an_allowance_limits_one_session_and_its_stack(&limited));
    limited.unwrap().join().unwrap();
    // A short query would fit into the blocks that SQLite keeps for its connection.
    let list = ", 1".repeat(450);
    let query = format!("SELECT count(*) FROM seen WHERE up = 'true' AND 1 IN (1{list})");
    for sql in [&query, "CREATE TABLE temp.more (n)"] {
        an_interrupted_compilation_leaves_nothing_behind(&database, sql);
    }
    let mut session = Session::new(&database).unwrap();
    session.execute("PRAGMA memory_limit = 0", ()).unwrap();
    assert!(number(&mut session, "PRAGMA memory_limit") > 16 << 20);
    assert_eq!(failure(&mut session, "PRAGMA memory_limit = 1").kind(), ErrorKind::Statement);
    session.execute_script("PRAGMA memory_limit = 16777216; CREATE TEMP TABLE own (i, a)").unwrap();
    statements_without_an_end_fail(&mut session);
    a_transaction_counts_the_rows_that_it_holds(&mut session);
    the_rows_of_an_emptied_table_do_not_count(&mut session);
    // A query that is read row by row holds none of them.
    session.execute(&format!("{ENDLESS} SELECT * FROM c LIMIT 2000"), ()).unwrap();

    session.execute("PRAGMA memory_limit = 1000000000", ()).unwrap();
    assert_eq!(number(&mut session, "PRAGMA memory_limit"), 1_000_000_000);
    assert_eq!(number(&mut session, "SELECT length(hex(zeroblob(10000000)))"), 20_000_000);
    let error = failure(&mut session, &format!("{ENDLESS} INSERT INTO T SELECT -i, a FROM c"));
    assert!(matches!(error.engine(), Some(quorate::Error::Commit(CommitError::TooLarge { .. }))));
}
