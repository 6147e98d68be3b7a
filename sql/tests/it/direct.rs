//! Statements that run without SQLite's machine, additions, batches, and lent transactions.

use quorate::{Access, Isolation};
use quorate_sql::{ErrorKind, Session, SqlValue};

use crate::support::{ask, failure, session};

/// A statement with `WITH` is left to SQLite.
const BY_MACHINE: &str = "WITH unread AS (SELECT 1) ";

const KINDS: &str = "enum E { a, b }; class t {
    int8 k; nullable char<3> s; int8 n = 5; nullable uint1 u; nullable uint8 w; double d = 1;
    nullable float f; double<numeric> m = 2; nullable date day; nullable boolean yes; E e = a;
    nullable binary b; vector<int4> v;
    unique tree<k> primary_key; unique hash<s, u> by_both; unique tree<w> by_wide; };";
const COUNTS: &str = "class t { int8 k; int8 n = 0; uint1 u = 0; unique tree<k> primary_key; };";

fn outcome(session: &mut Session, sql: &str, values: &[SqlValue<'_>]) -> String {
    let rows = session.query(sql, values).and_then(|it| Ok((it.changed_rows(), it.into_vec()?)));
    let rows = rows.map_err(|error| (error.kind(), error.to_string()));
    format!("{rows:?} {}", state(session))
}

fn state(session: &mut Session) -> String {
    ask(session, "SELECT *, changes(), total_changes(), last_insert_rowid() FROM t ORDER BY k")
}

#[test]
fn direct_statements_answer_as_those_that_sqlite_runs() {
    let mut values = vec![SqlValue::Null, vec![1_u8].into()];
    values.extend([0, 1, 2, -1, 255, i64::MAX, i64::MIN].map(SqlValue::from));
    values.extend([1.0, 0.1, 1e300, f64::INFINITY, f64::NAN].map(SqlValue::from));
    values.extend(["1", "b", "", "2024-02-29", "[1]", "18446744073709551615"].map(SqlValue::from));
    let mut statements = [
        "SELECT * FROM t WHERE k = ?",
        "SELECT t.n AS x, [s] FROM t WHERE u = 1 AND s = :s",
        "SELECT k FROM t WHERE w = ?1",
        "SELECT k FROM t WHERE k = 1 AND k = ?",
        "UPDATE t SET n = n + :x, w = (t.w + 1) WHERE k = :x",
        "UPDATE t SET n = u + 1, n = ? WHERE k = 1",
        "DELETE FROM t WHERE s = '1' AND u = ?",
        "UPDATE t SET d = d + 1, n = n - ?",
        "SELECT ?, * FROM t x ORDER BY 2 DESC",
        "SELECT k FROM t ORDER BY k LIMIT ?1 OFFSET ?1",
        "DELETE FROM t WHERE k = (SELECT max(k) FROM t WHERE k < ?) RETURNING *",
        "UPDATE t SET f = ? WHERE k IN (SELECT k FROM t ORDER BY s LIMIT 1) RETURNING f, m",
        "UPDATE t SET n = 0 WHERE k = (SELECT k FROM t x WHERE t.k = ? ORDER BY k LIMIT 1)",
    ]
    .map(String::from)
    .to_vec();
    for c in "k s n u w d f m day yes e b v".split(' ') {
        for condition in ["= ?", "!= ?", "<= ?"] {
            statements.push(format!("SELECT count(*), min(k) FROM t WHERE {c} {condition}"));
        }
        for not in ["", "NOT"] {
            statements.push(format!("SELECT k FROM t WHERE {not} {c} AND k != ?"));
        }
        let sets = ["?".to_owned(), format!("{c} + ?"), format!("{c} - ?")];
        for rows in ["WHERE k = 1", ""] {
            statements.extend(sets.iter().map(|set| format!("UPDATE t SET {c} = {set} {rows}")));
        }
        statements
            .extend(["", "OR IGNORE"].map(|or| format!("INSERT {or} INTO t ({c}) VALUES (?)")));
    }
    let mut both = [(session(KINDS), ""), (session(KINDS), BY_MACHINE)];
    for (session, _) in &mut both {
        ask(session, "INSERT INTO t (k, s, u, w, f) VALUES (1, '1', 1, 1, 0.1), (2, 'b', 1, 2, 2)");
    }
    for (sql, value) in statements.iter().flat_map(|sql| values.chunks(1).map(move |it| (sql, it)))
    {
        let [direct, usual] = both.each_mut().map(|(session, start)| {
            ask(session, "BEGIN");
            outcome(session, &format!("{start}{sql}"), value) + &ask(session, "ROLLBACK")
        });
        assert_eq!(direct, usual, "{sql} with {value:?}");
    }
    ask(&mut both[0].0, "CREATE TEMP VIEW t AS SELECT k, 9 AS n FROM main.t");
    assert_eq!(ask(&mut both[0].0, "SELECT n FROM t WHERE k = 1"), "9");
}

#[test]
fn common_queries_run_without_the_machine_and_pass_over_rows_unread() {
    let s = &mut session("");
    let script = "CREATE TABLE t (id INTEGER PRIMARY KEY, n INT, at DATETIME);
        CREATE INDEX by_n ON t (n);
        WITH s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT 20000)
        INSERT INTO t SELECT i, nullif(i % 7, 0), datetime(i, 'unixepoch') FROM s";
    s.execute_script(script).unwrap();
    for sql in [
        "SELECT * FROM t ORDER BY id LIMIT 2 OFFSET 16384",
        "SELECT t.* FROM t ORDER BY t.id DESC LIMIT 19999, 2",
        "SELECT id FROM t WHERE n = 3 ORDER BY id DESC LIMIT 2 OFFSET 2857",
        "SELECT id FROM t WHERE n = 3 ORDER BY id LIMIT 2 OFFSET 2856",
        "SELECT id FROM t WHERE n IN (5, 2, 9) AND at >= '1970-01' ORDER BY id LIMIT 4",
        "SELECT id FROM t WHERE (n, id) > (2, 19990) ORDER BY n, id LIMIT 4",
        "SELECT count(*) FROM t WHERE n < 7",
        "SELECT count(*) AS c FROM (SELECT id FROM t WHERE n IS NULL) AS anon",
        "SELECT EXISTS (SELECT 1 FROM t WHERE n > 5) AS anon",
        "SELECT min(n) FROM t",
    ] {
        let before = s.rows_read();
        let rows = s.query(sql, ()).unwrap();
        assert!(rows.session().is_running_directly(), "{sql}");
        let answer = rows.into_vec().unwrap();
        assert!(s.rows_read() - before <= 6, "{sql}");
        let rows = s.query(&format!("{BY_MACHINE}{sql}"), ()).unwrap();
        assert!(!rows.session().is_running_directly(), "{sql}");
        assert_eq!(answer, rows.into_vec().unwrap(), "{sql}");
    }
    s.set_interrupt_check(|| true);
    for rest in ["WHERE n > 0", "WHERE at IS NULL"] {
        let error = failure(s, &format!("SELECT count(*) FROM t {rest}"));
        assert_eq!(error.kind(), ErrorKind::Interrupted);
    }
}

#[test]
fn like_finds_the_rows_that_sqlite_finds() {
    let s = &mut session("class t { nullable string s; tree<s> by_s; };");
    let letters = ["", "a", "B", "b", "é", "%", "_", "\\", "\0", "\u{FFFF}"];
    let pairs = Vec::from_iter(letters.iter().flat_map(|a| letters.map(|b| [a, b].concat())));
    for text in &pairs {
        s.execute("INSERT INTO t VALUES (?1), (?1 || 'A'), (NULL)", &[text[..].into()]).unwrap();
    }
    let mut direct_runs = 0;
    for pattern in pairs.iter().flat_map(|it| ["@", "@%", "%@%"].map(|at| at.replace('@', it))) {
        for escape in ["", "ESCAPE '\\'", "ESCAPE '%'", "ESCAPE '_'", "ESCAPE 'b'"] {
            let [direct, usual] = ["", "+"].map(|sign| {
                let sql = format!("SELECT s FROM t WHERE {sign}s LIKE ? {escape} ORDER BY s");
                let rows = s.query(&sql, &[pattern[..].into()]).unwrap();
                direct_runs += usize::from(rows.session().is_running_directly());
                rows.into_vec().unwrap()
            });
            assert_eq!(direct, usual, "{pattern:?} {escape}");
        }
    }
    assert!(direct_runs > 300, "{direct_runs}");
}

#[test]
fn a_temporary_table_hides_only_the_class_of_its_name() {
    let s = &mut session(COUNTS);
    for (script, is_hidden) in [
        ("INSERT INTO t (k) VALUES (1); CREATE TEMP TABLE other (k)", false),
        ("BEGIN; ALTER TABLE other RENAME TO T", true),
        ("COMMIT; BEGIN; DROP TABLE temp.t; SELECT k FROM t; ROLLBACK", true),
    ] {
        s.execute_script(script).unwrap();
        let rows = s.query("SELECT k FROM t", ()).unwrap();
        assert_eq!(rows.session().is_running_directly(), !is_hidden, "{script}");
        assert_eq!(rows.into_vec().unwrap().is_empty(), is_hidden, "{script}");
    }
}

#[test]
fn a_statement_on_all_rows_is_whole_or_undone() {
    let script = [
        "INSERT INTO t (k, n) VALUES (1, 1), (2, 9223372036854775806), (3, 3)",
        "UPDATE t SET n = n + 1",
        "UPDATE t SET n = n + 1", // the second row overflows
        "BEGIN",
        "DELETE FROM t WHERE k = 2",
        "INSERT INTO t (k, u) VALUES (4, 255)",
        "UPDATE t SET n = n - 1",
        "UPDATE t SET u = u + 1", // the new row overflows
        "SAVEPOINT s",
        "DELETE FROM t",
        "INSERT INTO t (k) VALUES (1)",
        "ROLLBACK TO s",
        "COMMIT",
        "DELETE FROM t",
        "DELETE FROM t",
    ];
    let mut both = [(session(COUNTS), ""), (session(COUNTS), BY_MACHINE)];
    for (step, sql) in script.into_iter().enumerate() {
        let [direct, usual] = both.each_mut().map(|(session, start)| {
            let start = if sql.contains(" t") { *start } else { "" };
            outcome(session, &format!("{start}{sql}"), &[])
        });
        assert_eq!(direct, usual, "{sql}");
        assert_eq!(direct.starts_with("Err"), [2, 7].contains(&step), "{sql}: {direct}");
    }
}

#[test]
fn a_check_that_says_yes_only_once_interrupts_a_statement_on_all_rows() {
    let mut session = session(COUNTS);
    let keys = "WITH RECURSIVE s(k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM s WHERE k < 3000)";
    ask(&mut session, &format!("{keys} INSERT INTO t (k) SELECT k FROM s"));
    for sql in ["DELETE FROM t", "UPDATE t SET n = 1"] {
        let mut is_asked = true;
        session.set_interrupt_check(move || std::mem::take(&mut is_asked));
        assert_eq!(failure(&mut session, sql).kind(), ErrorKind::Interrupted);
        assert_eq!(ask(&mut session, "SELECT count(*) FROM t WHERE n = 0"), "3000");
    }
}

#[test]
fn only_blind_additions_that_cannot_overflow_pass_each_other() {
    const ADD: &str = "UPDATE t SET n = n + 1 WHERE k = 1";
    for (start, script, passes) in [
        (0, "@", true),
        (0, "INSERT INTO t (k) VALUES (3); @", true),
        (i64::MAX - 1, "@", false),
        (0, "@ AND n >= 0", false),
        (0, "@ RETURNING n", false),
        (0, "SELECT n FROM t WHERE k = 1; @", false),
        (0, "@; SELECT n FROM t WHERE k = 1", false),
        (0, "@; SAVEPOINT s; SELECT sum(n) FROM t; ROLLBACK TO s", false),
        (0, "@; INSERT INTO t (n) SELECT n FROM t", false),
        (0, "UPDATE t SET n = n + 9223372036854775807 WHERE k = 1", false),
        (0, "UPDATE t SET u = u + 1 WHERE k = 1", false),
    ] {
        let mut one = session(COUNTS);
        one.execute("INSERT INTO t (n) VALUES (?)", &[start.into()]).unwrap();
        one.execute_script(&format!("BEGIN; {}", script.replace('@', ADD))).unwrap();
        ask(&mut Session::new(one.database()).unwrap(), ADD);
        let lost = one.execute("COMMIT", ()).err().map(|error| error.kind());
        assert_eq!(lost, (!passes).then_some(ErrorKind::Conflict), "{script}");
        let sum = start + 1 + i64::from(passes);
        assert_eq!(ask(&mut one, "SELECT n FROM t WHERE k = 1"), sum.to_string(), "{script}");
    }
}

#[test]
fn a_batch_ends_as_its_single_runs_do() {
    for odd in [vec![99.into()], vec![3.into()], vec![SqlValue::Null], vec!["x".into()], vec![]] {
        for sql in ["INSERT INTO t (k) VALUES (?)", "INSERT OR IGNORE INTO t (k) VALUES (?)"] {
            let mut rows: Vec<Vec<SqlValue<'_>>> = (0..40).map(|k| vec![k.into()]).collect();
            rows[20].clone_from(&odd);
            let (mut many, mut each) = (session(COUNTS), session(COUNTS));
            assert_eq!(ask(&mut many, "BEGIN"), ask(&mut each, "BEGIN"));
            let sum: Result<u64, _> = rows.iter().map(|row| each.execute(sql, row)).sum();
            assert_eq!(format!("{:?}", many.execute_many(sql, &rows)), format!("{sum:?}"));
            assert_eq!(state(&mut many), state(&mut each), "{sql} with {odd:?}");
        }
    }
}

#[test]
fn statements_and_records_share_a_transaction() {
    let mut sql = session(COUNTS);
    let mut connection = sql.database().connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let record = tx.insert_values("t", &[("k", 1.into())]).unwrap();
    assert_eq!(sql.execute_in(&tx, "UPDATE t SET n = 7", ()).unwrap(), 1);
    assert_eq!(tx.record(record).unwrap().unwrap().value("n").unwrap(), 7.into());
    sql.execute_in(&tx, "INSERT INTO t (k) VALUES (2), (1)", ()).unwrap_err();
    for refused in ["COMMIT", "DROP TABLE t", "UPDATE OR ROLLBACK t SET n = 1"] {
        assert_eq!(sql.execute_in(&tx, refused, ()).unwrap_err().kind(), ErrorKind::Refused);
    }
    assert_eq!(sql.query_in(&tx, "SELECT n FROM t", ()).unwrap().into_vec().unwrap(), [[7.into()]]);
    assert_eq!(ask(&mut sql, "SELECT n FROM t"), "");
    assert_eq!(failure(&mut sql, "COMMIT").kind(), ErrorKind::Transaction);
    tx.commit().unwrap();
    assert_eq!(ask(&mut sql, "SELECT n FROM t"), "7");

    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    ask(&mut sql, "ALTER TABLE t DROP COLUMN u");
    assert_eq!(sql.execute_in(&tx, "SELECT * FROM t", ()).unwrap_err().kind(), ErrorKind::Conflict);
}
