//! The executor of statements: its budget, its writes, and the reads that those stand for.

use quorate_sql::{Batch, Call, ErrorKind, Session};

use crate::support::{Engine, ask, session};

const STATE: &str =
    "SELECT count(*), sum(k), sum(n), changes(), total_changes(), last_insert_rowid() FROM t";

fn filled(rows: u32) -> Session {
    let mut session = session("");
    session.set_quick_commits();
    let script = format!(
        "CREATE TABLE t (k INTEGER PRIMARY KEY, n INT, s TEXT, g INT);
        CREATE INDEX by_g ON t (g);
        WITH s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT {rows})
        INSERT INTO t SELECT i, i % 7, iif(i = 5, hex(zeroblob(200000)), 'x'), i % 3 FROM s"
    );
    session.execute_script(&script).unwrap();
    session
}

/// Compiles and plans a statement, which is long work of its own.
fn warm_up(session: &mut Session, sql: &str) {
    for statement in ["BEGIN", sql, "ROLLBACK"] {
        ask(session, statement);
    }
}

/// The number of rows that it gives; none if it gives up.
fn call(session: &mut Session, sql: &str, may_block: bool) -> Option<usize> {
    session.describe(sql).unwrap();
    let mut rows = Batch::default();
    let call = Call { may_block, ..Call::default() };
    session.call(sql, ().into(), call, &mut rows).unwrap().map(|_| rows.rows())
}

#[test]
fn a_statement_that_gives_up_leaves_nothing_and_then_runs_once() {
    let rows: Vec<String> = (5000..6000).map(|k| format!("({k}, 1)")).collect();
    let long_insert = format!("INSERT INTO t (k, n) VALUES {}", rows.join(", "));
    for sql in [
        "UPDATE t SET n = n + 1",
        "UPDATE t SET n = n + 1 WHERE k > 10 RETURNING k",
        "UPDATE t SET n = n * 2",
        "UPDATE t SET g = g + 1, n = 9 WHERE g >= 0",
        "UPDATE t SET n = 9 WHERE k = 5 RETURNING s",
        "UPDATE t SET n = 1 WHERE n = 99",
        "DELETE FROM t WHERE k > 3",
        "DELETE FROM t",
        "SELECT k FROM t WHERE n = 99",
        "SELECT s FROM t WHERE k = 5",
        &long_insert,
    ] {
        for (begin, end) in [("", ""), ("BEGIN; INSERT INTO t (k) VALUES (0)", "COMMIT")] {
            let (mut tried, mut usual) = (filled(2000), filled(2000));
            for session in [&mut tried, &mut usual] {
                warm_up(session, sql);
                session.execute_script(begin).unwrap();
            }
            assert_eq!(call(&mut tried, sql, false), None, "{sql}");
            assert_eq!(ask(&mut tried, STATE), ask(&mut usual, STATE), "{sql}");
            let rows = usual.run(sql).unwrap().0.len();
            assert_eq!(call(&mut tried, sql, true), Some(rows), "{sql}");
            tried.execute_script(end).unwrap();
            usual.execute_script(end).unwrap();
            assert_eq!(ask(&mut tried, STATE), ask(&mut usual, STATE), "{sql}");
        }
    }
}

#[test]
fn a_statement_is_tried_again_once_it_was_short() {
    const SQL: &str = "SELECT k FROM t WHERE n = 3";
    let session = &mut filled(2000);
    assert_eq!(call(session, SQL, false), None);
    ask(session, "DELETE FROM t WHERE k > 10");
    warm_up(session, SQL);
    let before = session.rows_read();
    assert_eq!(call(session, SQL, false), None);
    assert_eq!(session.rows_read(), before);
    assert_eq!(call(session, SQL, true), Some(2));
    assert_eq!(call(session, SQL, false), Some(2));
}

#[test]
fn a_commit_that_gives_up_leaves_its_transaction_whole() {
    let session = &mut filled(5);
    // The row with the key 5 is too long for a small commit.
    session.execute_script("BEGIN; UPDATE t SET n = 9 WHERE k > 3").unwrap();
    assert_eq!(call(session, "COMMIT", false), None);
    assert!(session.in_transaction());
    assert_eq!(call(session, "COMMIT", true), Some(0));
    assert_eq!(ask(&mut Session::new(session.database()).unwrap(), "SELECT sum(n) FROM t"), "24");
}

#[test]
fn generated_keys_follow_the_rows_of_their_own_statement() {
    let session = &mut filled(2);
    let rows = "(NULL), (NULL), (10), (NULL), (7), (NULL), (NULL)";
    let keys = ask(session, &format!("INSERT INTO t (k) VALUES {rows} RETURNING k"));
    assert_eq!(keys, "3, 4, 10, 11, 7, 12, 13");
    ask(session, "CREATE UNIQUE INDEX by_s ON t (n)");
    let rows = "(50), (50), (51), (50), (52)";
    let keys = ask(session, &format!("INSERT OR IGNORE INTO t (n) VALUES {rows} RETURNING k"));
    assert_eq!(keys, "14, 15, 16");
}

#[test]
fn concurrent_upserts_lose_no_count_and_make_no_key_twice() {
    const UPSERT: &str =
        "INSERT INTO t (k, n) VALUES (?, 1) ON CONFLICT (k) DO UPDATE SET n = n + 1";
    let first = &mut filled(0);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            let mut session = Session::new(first.database()).unwrap();
            scope.spawn(move || {
                for step in 0..3000_i64 {
                    assert_eq!(session.execute(UPSERT, &[(step / 3).into()]).unwrap(), 1);
                }
            });
        }
    });
    assert_eq!(ask(first, "SELECT count(*), min(n), max(n) FROM t"), "1000 9 9");
}

#[test]
fn everyday_statements_fit_the_budget() {
    let session = &mut filled(2000);
    for (sql, rows) in [
        ("SELECT DISTINCT g FROM t", 3),
        ("SELECT t.k, u.s FROM t LEFT JOIN t u ON u.k = t.n WHERE t.k BETWEEN 7 AND 9", 3),
        ("INSERT INTO t (k, n) VALUES (1, 1) ON CONFLICT DO UPDATE SET n = n + excluded.n", 0),
        ("INSERT INTO t (k) VALUES (3000), (3001) RETURNING k", 2),
        ("REPLACE INTO t (k) VALUES (2)", 0),
        ("UPDATE t SET n = n + 1 WHERE k = 3 AND n >= 0", 0),
        ("DELETE FROM t WHERE k BETWEEN 10 AND 12", 0),
    ] {
        warm_up(session, sql);
        assert_eq!(call(session, sql, false), Some(rows), "{sql}");
    }
}

#[test]
fn a_write_that_is_rolled_back_still_protects_the_rows_that_it_has_read() {
    for write in [
        "UPDATE t SET n = 8 WHERE k = 1 RETURNING g",
        "UPDATE t SET n = n * 2 WHERE k = 1 RETURNING n",
        "UPDATE t SET n = 8 WHERE k < 3 RETURNING g",
        "UPDATE t SET n = n * 2 RETURNING n",
        "UPDATE t SET n = n + 1",
        "UPDATE t SET n = 8 WHERE n = 2",
        "INSERT INTO t (k) VALUES (1) ON CONFLICT DO UPDATE SET n = 8 RETURNING g",
        "DELETE FROM t WHERE k = 1 RETURNING n",
    ] {
        for (row, is_lost) in [(1, true), (-5, false)] {
            let mut one = filled(4);
            ask(&mut one, "CREATE TABLE log (k INTEGER PRIMARY KEY)");
            let script = format!(
                "BEGIN SERIALIZABLE; SAVEPOINT s; {write}; ROLLBACK TO s;
                INSERT INTO log VALUES (1)"
            );
            one.execute_script(&script).unwrap();
            let other = &mut Session::new(one.database()).unwrap();
            ask(other, &format!("UPDATE t SET s = 'y', n = 5 WHERE k = {row}"));
            let lost = one.execute("COMMIT", ()).err().map(|error| error.kind());
            assert_eq!(lost, is_lost.then_some(ErrorKind::Conflict), "{write}");
        }
    }
}

#[test]
fn a_delete_returns_its_rows_in_the_order_of_their_keys() {
    for columns in ["n", "k + 0"] {
        let session = &mut filled(4);
        let delete = format!("DELETE FROM t WHERE g IN (0, 1, 2) RETURNING {columns}");
        assert_eq!(ask(session, &delete), "1, 2, 3, 4");
    }
}

#[test]
fn a_subquery_sets_more_columns_than_a_function_has_arguments() {
    let session = &mut session("");
    let list = |item: fn(usize) -> String| Vec::from_iter((0..1002).map(item)).join(", ");
    ask(session, &format!("CREATE TABLE t ({})", list(|at| format!("c{at} INT"))));
    ask(session, "INSERT INTO t DEFAULT VALUES");
    let (names, values) = (list(|at| format!("c{at}")), list(|at| at.to_string()));
    ask(session, &format!("UPDATE t SET ({names}) = (SELECT {values})"));
    assert_eq!(ask(session, "SELECT c0, c999, c1000, c1001 FROM t"), "0 999 1000 1001");
}
