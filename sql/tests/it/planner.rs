//! Plans follow the data, and the cursor's shortcuts keep the promises of a scan.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quorate_sql::{ErrorKind, Session, SqlValue};

use crate::support::{ask, failure, lines, session, warnings};

const SHOP: &str = "
    CREATE TABLE customer (id INTEGER PRIMARY KEY, name TEXT);
    CREATE TABLE sale (id INTEGER PRIMARY KEY, a INT, b INT, note TEXT, day DATE);
    CREATE INDEX by_a ON sale (a);
    CREATE INDEX by_b ON sale (b)";
const BOTH: &str = "SELECT count(*) FROM sale WHERE a = ? AND b = ?";

fn series(rows: u32) -> String {
    format!("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})")
}

fn sell(session: &mut Session, rows: u32, a_and_b: &str) {
    let values = format!("NULL, {a_and_b}, 'n' || i, date(2460000 + i)");
    ask(session, &format!("{} INSERT INTO sale SELECT {values} FROM n", series(rows)));
}

fn shop(sales: u32) -> Session {
    let mut session = session("");
    session.execute_script(SHOP).unwrap();
    sell(&mut session, sales, "1, i % 100");
    session
}

/// The answer, and the work for it: the session calls its check once for 512 rows that a cursor
/// skips, and once for some hundred rows that reach SQLite.
fn work(session: &mut Session, sql: &str, values: &[SqlValue<'_>]) -> (String, u32) {
    let calls = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&calls);
    session.set_interrupt_check(move || counted.fetch_add(1, Ordering::Relaxed) == u32::MAX);
    let rows = session.query(sql, values).unwrap().into_vec().unwrap();
    (lines(&rows, " ").join(", "), calls.load(Ordering::Relaxed))
}

#[test]
fn few_rows_are_read_and_fewer_reach_sqlite() {
    let mut session = shop(3000);
    ask(&mut session, &format!("{} INSERT INTO customer SELECT i, 'c' || i FROM n", series(100)));
    let cases: [(&str, &[SqlValue<'_>], &str, u32); 11] = [
        ("", &[], "3000", 0),
        ("WHERE a = 1 AND b = 7", &[], "30", 0),
        ("WHERE a = ? AND b = ?", &[1.into(), 7.into()], "30", 0),
        ("WHERE a = 2 AND b > 0", &[], "0", 0),
        ("JOIN customer c ON c.id = b WHERE name LIKE 'c77%'", &[], "30", 0),
        ("JOIN customer c ON c.id = b WHERE name = ?", &["c77".into()], "30", 0),
        ("WHERE note = ?", &["n7".into()], "1", 5),
        ("WHERE note IN ('n7', ?)", &["n8".into()], "2", 5),
        ("WHERE note LIKE ?", &["N%777".into()], "3", 5),
        ("WHERE day BETWEEN ? AND '2024-03-01'", &["2024-02-28".into()], "3", 5),
        ("WHERE day = '2024-03-01' GROUP BY note", &[], "1", 5),
    ];
    for (rest, values, answer, calls) in cases {
        let sql = format!("SELECT count(*) FROM sale {rest}");
        assert_eq!(work(&mut session, &sql, values), (answer.into(), calls), "{sql}");
    }
    let inner = "SELECT count(*) FROM customer CROSS JOIN sale WHERE note = 'n7'";
    assert_eq!(work(&mut session, inner, &[]), ("100".into(), 10));
    session.set_interrupt_check(|| true);
    let error = failure(&mut session, "SELECT id FROM sale WHERE note = 'none'");
    assert_eq!(error.kind(), ErrorKind::Interrupted);
}

#[test]
fn a_compiled_statement_is_planned_again_for_other_data() {
    let ones = [1.into(), 1.into()];
    for (begin, end) in [("", ""), ("BEGIN", "COMMIT")] {
        let mut session = shop(50);
        assert_eq!(work(&mut session, BOTH, &ones), ("1".into(), 0));
        ask(&mut session, begin);
        sell(&mut session, 1100, "i, 1");
        assert_eq!(work(&mut session, BOTH, &ones), ("2".into(), 0), "{begin}");
        let explain = format!("EXPLAIN QUERY PLAN {BOTH}");
        assert!(work(&mut session, &explain, &ones).0.contains("by_a"));
        ask(&mut session, "DELETE FROM sale WHERE id > 50");
        assert!(work(&mut session, &explain, &ones).0.contains("by_b"));
        ask(&mut session, end);
        session.execute_script("UPDATE sale SET a = b, b = a; ANALYZE").unwrap();
        assert!(work(&mut session, &explain, &ones).0.contains("by_a"));
    }
}

#[test]
fn skipped_and_counted_rows_are_certified_and_sampled_ones_are_not() {
    for (condition, write, conflicts) in [
        ("WHERE note = 'x'", "UPDATE sale SET note = 'x' WHERE id = 5", true),
        ("", "INSERT INTO sale (a) VALUES (1)", true),
        ("", "DELETE FROM sale WHERE id = 5", true),
        ("WHERE a = 1 AND b = 7", "DELETE FROM sale WHERE id = 5", false),
    ] {
        let mut first = shop(10);
        let read = format!("BEGIN SERIALIZABLE; SELECT count(*) FROM sale {condition}");
        first.execute_script(&format!("{read}; INSERT INTO customer VALUES (1, '')")).unwrap();
        ask(&mut Session::new(first.database()).unwrap(), write);
        let error = first.execute("COMMIT", ()).err().map(|error| error.kind());
        assert_eq!(error, conflicts.then_some(ErrorKind::Conflict), "{read}; {write}");
    }
}

#[test]
fn a_count_is_of_whatever_has_the_name() {
    let mut session = shop(3);
    assert_eq!(
        session.describe("SELECT COUNT( * ) FROM sale").unwrap().columns[0].name,
        "COUNT( * )"
    );
    assert_eq!(ask(&mut session, "SELECT \"count(*)\" FROM (SELECT count(*) FROM sale s)"), "3");
    assert_eq!(ask(&mut session, "WITH sale AS (SELECT 1) SELECT count(*) FROM sale"), "1");
    ask(&mut session, "CREATE TEMP VIEW sale AS SELECT 1 AS _written");
    assert_eq!(ask(&mut session, "SELECT count(*) FROM sale"), "1");
    assert_eq!(ask(&mut session, "SELECT count(*) FROM main.sale"), "3");
}

#[test]
fn each_row_draws_its_own_random_number() {
    let mut session = session("class t { int8 n; };");
    ask(&mut session, &format!("{} INSERT INTO t SELECT 1 FROM n", series(100)));
    for sign in ["=", "<="].repeat(10) {
        let sql = format!("SELECT count(*) % 100 FROM t WHERE n {sign} (RANDOM() > 0)");
        assert_ne!(ask(&mut session, &sql), "0", "{sql}");
    }
}

#[test]
fn dates_read_as_they_were_written() {
    let mut session = session("class t { date day; string said; };");
    for day in [
        "date(1721060 + i * 2434)",
        "date('1899-01-01', i || ' days')",
        "date('1999-01-01', i || ' days')",
    ] {
        ask(&mut session, &format!("{} INSERT INTO t SELECT {day}, {day} FROM n", series(1500)));
    }
    assert_eq!(ask(&mut session, "SELECT day, said FROM t WHERE day || '' != said"), "");
}

#[test]
fn math_patterns_and_tuning_work() {
    let mut session = session("");
    let told = warnings(&mut session);
    for (sql, answer) in [
        ("SELECT floor(-1.5), ceil(7), trunc('2'), floor('x'), sqrt(' 4')", "-2.0 7 2 NULL 2.0"),
        ("SELECT sqrt(-1), ln(0), log(1, 2), mod(1, 0), pow(NULL, 0)", "NULL NULL NULL NULL NULL"),
        ("SELECT log(100), log(2, 4), mod(-7, 2), degrees(pi())", "2.0 2.0 -1.0 180.0"),
        (
            "SELECT 'aéc' REGEXP '^a.c', 12 REGEXP '^2', NULL REGEXP '', '' REGEXP NULL",
            "1 0 NULL NULL",
        ),
        ("SELECT 'a' REGEXP column1 FROM (VALUES ('a'), ('b'))", "1, 0"),
        ("PRAGMA main.journal_mode = WAL", "memory"),
        ("PRAGMA cache_size = -2000", ""),
        ("PRAGMA wal_checkpoint(TRUNCATE)", "0 -1 -1"),
        ("PRAGMA synchronous = NORMAL", ""),
        ("PRAGMA synchronous = FULL", ""),
    ] {
        assert_eq!(ask(&mut session, sql), answer, "{sql}");
    }
    assert_eq!(told.try_iter().count(), 1);
    for pattern in ["(".into(), "(a{999}){999}".into(), "(a)".repeat(101), "a".repeat(50_001)] {
        let error = failure(&mut session, &format!("SELECT '' REGEXP '{pattern}'"));
        assert!(error.to_string().contains("REGEXP cannot use"), "{error}");
    }
}

/// Asserts that the plan of `SELECT * FROM sale {rest}` starts with a step that has `step`.
fn starts_with(session: &mut Session, rest: &str, step: &str) {
    let values = vec![SqlValue::from(7); rest.matches('?').count()];
    let plan = work(session, &format!("EXPLAIN QUERY PLAN SELECT * FROM sale {rest}"), &values).0;
    assert!(plan.split(", ").next().unwrap().contains(step), "{rest}: {plan}");
}

#[test]
fn an_index_for_rare_values_is_used() {
    for a in ["NULL", "iif(i % 1000, NULL, i)", "iif(i % 40, 0, i)", "i = 7"] {
        let mut session = shop(1);
        sell(&mut session, 2000, &format!("{a}, i"));
        starts_with(&mut session, "WHERE a = ? AND b < ? ORDER BY b", "by_a");
        starts_with(&mut session, "WHERE a IN (1, 2) AND b < ?", "by_a");
        starts_with(&mut session, "WHERE a IS ? AND b = ?", "by_b");
        starts_with(&mut session, "JOIN json_each(?) j ON a = j.value", "SCAN j");
    }
}

#[test]
fn a_few_rows_at_the_ends_of_an_index_are_read_from_there() {
    let mut session = shop(1);
    sell(&mut session, 10_000, "i, i % 100");
    ask(&mut session, &format!("{} INSERT INTO customer SELECT i, i % 5 FROM n", series(100)));
    let newest = "JOIN customer c ON c.id = b WHERE name = '3' ORDER BY sale.id DESC LIMIT 5";
    starts_with(&mut session, newest, "backwards");
    starts_with(&mut session, &newest.replace("'3'", "'rare'"), "SCAN c");
    starts_with(&mut session, "WHERE a < ? OR a > ?", "MULTI-INDEX OR");
}

#[test]
fn a_join_uses_the_equalities_that_follow_from_its_own_and_no_others() {
    let s = &mut session("");
    let script = "CREATE TABLE t (id INTEGER PRIMARY KEY, n INT, s TEXT);
        INSERT INTO t VALUES (1, 2, '1'), (2, 2, '01'), (3, NULL, '3'), (0, 1, '')";
    s.execute_script(script).unwrap();
    let tables = "FROM t a CROSS JOIN t c CROSS JOIN t b";
    let before = s.rows_read();
    assert_eq!(
        ask(s, &format!("SELECT count(*) {tables} ON (a.id = b.id) WHERE b.id = c.id")),
        "4"
    );
    assert_eq!(s.rows_read() - before, 12);
    for condition in [
        "WHERE a.n = b.id AND b.id = c.n",
        "WHERE a.s = b.id AND b.id = c.s",
        "WHERE a.n = b.id AND a.n > 1 OR c.n > 1 AND b.id = c.n",
        "WHERE a.n = b.id AND 1 BETWEEN 0 AND b.id = c.n",
        "WHERE a.n = b.id AND NOT b.id = c.n",
        "WHERE a.n = b.id AND b.id = c.n = 0",
        "WHERE CASE WHEN 1 AND a.n = b.id AND 1 THEN 0 ELSE 1 END AND b.id = c.n",
        "LEFT JOIN t d ON d.id = a.n AND a.n = b.id WHERE b.id = c.n",
    ] {
        let sql = format!("SELECT count(*) {tables} {condition}");
        // The columns of a subquery imply nothing.
        let plain = format!("WITH t AS (SELECT * FROM main.t) {sql}");
        assert_eq!(ask(s, &sql), ask(s, &plain), "{condition}");
    }
}

#[test]
fn a_condition_beside_min_may_name_an_alias() {
    let s = &mut session("class t { nullable int8 a; int8 b; tree<a> by_a; };");
    ask(s, "INSERT INTO t VALUES (1, 5), (2, 7)");
    let least = "SELECT min(a), 5 AS k FROM t WHERE b = k";
    assert_eq!(ask(s, &format!("SELECT (1, 5) = ({least}) FROM (SELECT 7 AS k)")), "1");
}

#[test]
fn a_converted_list_keeps_the_collation_that_it_names() {
    let s = &mut session("enum E { a, b }; class t { E e; string s; };");
    let script =
        "INSERT INTO t VALUES ('a', 'a'); CREATE TEMP TABLE x AS SELECT 'A' AS v, 'a' AS w";
    s.execute_script(script).unwrap();
    for (condition, rows) in [
        ("@ IN (SELECT v COLLATE NOCASE FROM x)", "1"),
        ("@ IN (SELECT (v COLLATE NOCASE) COLLATE BINARY FROM x)", "0"),
        ("@ IN (SELECT (SELECT v COLLATE NOCASE) FROM x ORDER BY v COLLATE NOCASE)", "0"),
        ("@ IN (SELECT v FROM x UNION SELECT v COLLATE NOCASE AS u FROM x)", "1"),
        ("+((@, s) IN (SELECT w, v COLLATE NOCASE FROM x))", "1"),
        ("+((@, s) IN (SELECT w COLLATE NOCASE, v FROM x))", "0"),
    ] {
        for column in ["s", "e"] {
            let sql = format!("SELECT count(*) FROM t WHERE {}", condition.replace('@', column));
            assert_eq!(ask(s, &sql), rows, "{sql}");
        }
    }
    for column in ["s", "e"] {
        let sql = format!("SELECT ({column}, s) = (SELECT w, v COLLATE NOCASE FROM x) FROM t");
        assert_eq!(ask(s, &sql), "1", "{sql}");
    }
}
