//! A statement that wants a few rows reads a few records, as it would in SQLite.

use quorate_sql::{ErrorKind, Session, SqlValue};

use crate::support::{ask, lines, session};

const ROWS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000)";

fn filled(script: &str) -> Session {
    let mut session = session("");
    session.execute_script(&script.replace("@rows", ROWS)).unwrap();
    session
}

/// Asserts the answer of a statement, and that it reads no more than `most` records.
#[track_caller]
fn reads(s: &mut Session, sql: &str, values: &[SqlValue<'_>], answer: &str, most: u64) {
    let before = s.rows_read();
    let rows = s.query(sql, values).unwrap().into_vec().unwrap();
    let records = s.rows_read() - before;
    assert_eq!(lines(&rows, " ").join(", "), answer, "{sql}");
    assert!(records <= most, "{sql}: {records} records");
}

/// Each total from 0 to 499.5 is there twice, in two spellings.
fn bills() -> Session {
    filled(
        "CREATE TABLE bill (id INTEGER PRIMARY KEY, total DECIMAL_TEXT NOT NULL);
         CREATE INDEX by_total ON bill (total);
         CREATE TABLE payment (id INTEGER PRIMARY KEY, amount DECIMAL_TEXT);
         @rows INSERT INTO bill
            SELECT i, (i % 1000 / 2) || '.' || (i % 2 * 5) || iif(i > 1000, '0', '') FROM n;
         @rows INSERT INTO payment SELECT i, nullif(i - 1000, 1000) || '.000' FROM n",
    )
}

#[test]
fn a_list_of_decimals_is_looked_up_by_value() {
    let s = &mut bills();
    let list = "FROM bill WHERE total IN (100, 9.5, 9.500, 20)";
    for (sql, answer) in [
        (format!("SELECT count(*) {list}"), "6"),
        (format!("SELECT id {list} ORDER BY total, id"), "19, 1019, 40, 1040, 200, 1200"),
        (format!("SELECT id % 1000 {list} ORDER BY total DESC LIMIT 3"), "200, 200, 40"),
    ] {
        reads(s, &sql, &[], answer, 6);
    }
    let paid = "SELECT id FROM bill WHERE total IN (SELECT amount FROM payment WHERE id = 1009)";
    reads(s, paid, &[], "18, 1018", 3);
}

#[test]
fn a_page_by_a_decimal_stops_early() {
    let s = &mut bills();
    let page = "SELECT id FROM bill WHERE (total, id) > (?, ?) ORDER BY total, id LIMIT 3";
    reads(s, page, &["9.5".into(), 19.into()], "1019, 20, 1020", 6);
    let back =
        "SELECT id FROM bill WHERE (total, id) < (?, ?) ORDER BY total DESC, id DESC LIMIT 2";
    reads(s, back, &["10".into(), 1020.into()], "20, 1019", 6);
    reads(s, "SELECT id FROM bill ORDER BY total DESC, id LIMIT 2", &[], "999, 1999", 3);
    let sorted = "SELECT amount FROM payment ORDER BY amount DESC LIMIT 2";
    reads(s, sorted, &[], "999.000, 998.000", 2000);
}

#[test]
fn decimals_are_joined_and_grouped_by_hash() {
    let s = &mut bills();
    let join = "SELECT count(p.id) FROM bill b LEFT JOIN payment p ON p.amount = b.total";
    reads(s, join, &[], "1000", 6000);
    ask(s, "UPDATE payment SET amount = CASE id % 4 WHEN 0 THEN '10' WHEN 1 THEN '9.5' END");
    ask(s, "UPDATE payment SET amount = '9.50' WHERE id % 4 = 2");
    let groups = "SELECT amount, count(*) FROM payment GROUP BY amount";
    assert_eq!(ask(s, groups), "NULL 500, 9.5 1000, 10 500");
    assert!(ask(s, &format!("EXPLAIN QUERY PLAN {groups}")).contains("in groups"));
}

/// A table `t` for each kind of rowid. The row with `n` has the rowid `n`.
fn tables_by_key() -> impl Iterator<Item = Session> {
    let keys = [
        "k INTEGER PRIMARY KEY AUTOINCREMENT",
        "k TEXT PRIMARY KEY",
        "k INT",
        "k UINT4 PRIMARY KEY",
        "k UINT8 PRIMARY KEY",
    ];
    keys.into_iter().map(|key| {
        filled(&format!(
            "CREATE TABLE t ({key}, n INT, state TEXT);
             CREATE INDEX by_state ON t (state);
             CREATE TABLE other (n INT);
             @rows INSERT INTO t SELECT i, i, iif(i > 1000, 'new', 'old') FROM n"
        ))
    })
}

#[test]
fn a_rowid_is_looked_up() {
    for mut s in tables_by_key() {
        let s = &mut s;
        for (value, answer) in [(7.into(), "7"), ("7".into(), "7"), (7.0.into(), "7")] {
            reads(s, "SELECT n + 0 FROM t WHERE rowid = ?", &[value], answer, 1);
        }
        for value in [0.into(), 7.5.into(), (-7).into(), i64::MAX.into(), i64::MIN.into()] {
            reads(s, "SELECT n + 0 FROM t WHERE rowid = ?", &[value], "", 1);
        }
        let list = "SELECT n + 0 FROM t WHERE oid IN (9, '9', 3, NULL, 'x') ORDER BY oid DESC";
        reads(s, list, &[], "9, 3", 2);
        let join = "SELECT b.n FROM t a JOIN t b ON b.rowid = a.n + 1 WHERE a.rowid IS 4";
        reads(s, join, &[], "5", 2);
        let any = "SELECT count(*) FROM t WHERE rowid = abs(random() % 2000) + 1";
        reads(s, any, &[], "1", 1);
        let batch = "rowid IN (SELECT rowid FROM t WHERE state = 'old' LIMIT 10)";
        reads(s, &format!("DELETE FROM t WHERE {batch}"), &[], "", 20);
        reads(s, &format!("UPDATE t SET state = 'new' WHERE {batch}"), &[], "", 20);
        assert_eq!(ask(s, "SELECT count(*), sum(state = 'old') FROM t"), "1990 980");
    }
}

#[test]
fn a_rowid_is_looked_up_among_the_own_writes() {
    for mut s in tables_by_key() {
        let s = &mut s;
        let script = "BEGIN; DELETE FROM t WHERE n = 7; UPDATE t SET n = -8 WHERE n = 8;
            INSERT INTO other VALUES (1); INSERT INTO t VALUES (2001, 1, 'own'), (2002, 2, 'own')";
        s.execute_script(script).unwrap();
        reads(s, "SELECT n + 0 FROM t WHERE rowid IN (7, 8, 9)", &[], "-8, 9", 3);
        let other = "SELECT t.n FROM other o JOIN t ON t.rowid = o.rowid";
        reads(s, other, &[], "", 2);
        let own = "rowid IN (SELECT rowid FROM t WHERE state = 'own' AND n + 0 = 2)";
        reads(s, &format!("DELETE FROM t WHERE {own} RETURNING n"), &[], "2", 3);
        assert_eq!(ask(s, "SELECT n FROM t WHERE state = 'own'"), "1");
    }
}

#[test]
fn a_condition_on_the_rowid_gives_new_rows_their_autoids() {
    let s = &mut tables_by_key().next().unwrap();
    ask(s, "BEGIN");
    for (query, n) in [("= 2001", "1"), ("IN (0, 2002)", "2"), ("BETWEEN 2003 AND 2003", "3")] {
        ask(s, &format!("INSERT INTO t (n) VALUES ({n})"));
        reads(s, &format!("SELECT n + 0 FROM t WHERE rowid {query}"), &[], n, 2);
    }
    let first = "SELECT n + 0 FROM t WHERE state = 'new' ORDER BY rowid LIMIT 1";
    reads(s, first, &[], "1001", 1);
    ask(s, "INSERT INTO t (state) VALUES ('own'), ('own'), ('own')");
    let back = "SELECT rowid + 0 FROM t WHERE state > 'old' ORDER BY state DESC";
    reads(s, back, &[], "2006, 2005, 2004", 3);
}

#[test]
fn the_rowid_of_a_great_unsigned_key_is_negative() {
    let s = &mut tables_by_key().last().unwrap();
    ask(s, "INSERT INTO t VALUES ('18446744073709551615', 0, '')");
    reads(s, "SELECT k FROM t WHERE rowid = -1", &[], "18446744073709551615", 1);
    assert_eq!(ask(s, "SELECT n FROM t WHERE rowid < 2 ORDER BY rowid"), "0, 1");
}

#[test]
fn a_page_by_rowid_stops_early() {
    for mut s in tables_by_key().take(4) {
        let s = &mut s;
        let page = "SELECT n + 0 FROM t WHERE rowid > ? ORDER BY rowid LIMIT 2";
        reads(s, page, &[500.into()], "501, 502", 2);
        reads(s, "SELECT n + 0 FROM t ORDER BY rowid DESC LIMIT 2", &[], "2000, 1999", 2);
        reads(s, "SELECT sum(n) FROM t WHERE rowid BETWEEN 2.5 AND '4'", &[], "7", 3);
        reads(s, "SELECT max(rowid) + 0 FROM t", &[], "2000", 1);
        let script = "BEGIN; DELETE FROM t WHERE n IN (2, 1999); INSERT INTO other VALUES (1);
            INSERT INTO t VALUES (2001, 2001, ''), (2002, 2002, ''), (2003, 2003, '')";
        s.execute_script(script).unwrap();
        let limits = ["< 4", "<= -3", "> -4", ">= 1998", "< 'x'", "> NULL", "BETWEEN -3 AND 1"];
        for (limit, way) in limits.into_iter().flat_map(|it| [(it, "ASC"), (it, "DESC")]) {
            let sql = format!("SELECT n + 0 FROM t WHERE @ {limit} ORDER BY @ {way} LIMIT 6");
            let scanned = ask(s, &sql.replace('@', "+rowid"));
            reads(s, &sql.replace('@', "rowid"), &[], &scanned, 6);
        }
    }
}

#[test]
fn a_lookup_by_place_is_certified() {
    for (condition, write, conflicts) in [
        ("= 5", "UPDATE t SET n = 0 WHERE k = '5'", true),
        ("= 5", "DELETE FROM t WHERE k = '5'", true),
        ("= 5", "DELETE FROM t", true),
        ("= 5", "DELETE FROM t WHERE k = '6'", false),
        ("= 5", "INSERT INTO t (k) VALUES ('x')", false),
        ("= 2001", "INSERT INTO t (k) VALUES ('x')", true),
        ("= 2001", "UPDATE t SET n = 0 WHERE k = '5'", false),
        ("> 1999", "INSERT INTO t (k) VALUES ('x')", true),
        ("> 1999", "UPDATE t SET n = 0 WHERE k = '2000'", true),
        ("> 1999", "UPDATE t SET n = 0 WHERE k = '1999'", false),
    ] {
        let mut first = tables_by_key().nth(1).unwrap();
        let read = format!("BEGIN SERIALIZABLE; SELECT sum(n) FROM t WHERE rowid {condition}");
        first.execute_script(&format!("{read}; INSERT INTO other VALUES (1)")).unwrap();
        ask(&mut Session::new(first.database()).unwrap(), write);
        let error = first.execute("COMMIT", ()).err().map(|error| error.kind());
        assert_eq!(error, conflicts.then_some(ErrorKind::Conflict), "{read}; {write}");
    }
}

#[test]
fn the_few_rows_that_have_a_value_are_found_by_its_index() {
    let s = &mut filled(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, deleted DATE, tenant INT, score REAL, n INT);
         CREATE INDEX by_deleted ON t (deleted);
         CREATE INDEX by_score ON t (tenant, score DESC);
         CREATE INDEX by_n ON t (n);
         @rows INSERT INTO t SELECT i, iif(i % 500, NULL, date(2460000 - i)), i % 2,
            iif(i % 400, NULL, i), -i FROM n",
    );
    for (query, answer, most) in [
        ("count(*) FROM t WHERE deleted IS NOT NULL", "4", 4),
        ("sum(id) FROM t WHERE deleted IS NOT NULL", "5000", 4),
        ("id FROM t WHERE deleted NOTNULL ORDER BY id", "500, 1000, 1500, 2000", 4),
        ("id FROM t WHERE deleted IS NOT NULL ORDER BY id LIMIT 2", "500, 1000", 4),
        ("id + 0 FROM t WHERE deleted IS NOT NULL ORDER BY id LIMIT 2", "500, 1000", 4),
        ("id FROM t WHERE deleted IS NOT NULL ORDER BY deleted", "2000, 1500, 1000, 500", 4),
        ("count(*) FROM t WHERE deleted IS NOT NULL AND tenant = 0", "4", 4),
        ("count(*) FROM t WHERE score IS NOT NULL AND tenant = 0", "5", 5),
        ("sum(id) FROM t WHERE score IS NOT NULL AND tenant = 0", "6000", 5),
        ("tenant, count(*) FROM t WHERE deleted IS NOT NULL GROUP BY tenant", "0 4", 4),
        ("count(*) FROM t a JOIN t b ON b.id = a.id - 1 WHERE a.deleted IS NOT NULL", "4", 8),
        ("count(*) FROM t a LEFT JOIN t b ON b.id = 1 AND a.deleted IS NOT NULL", "2000", 4000),
        // Most rows have a value here, so the table keeps its order.
        ("id FROM t WHERE n IS NOT NULL LIMIT 2", "1, 2", 2),
        ("id + 0 FROM t WHERE n IS NOT NULL ORDER BY id LIMIT 2", "1, 2", 2),
    ] {
        reads(s, &format!("SELECT {query}"), &[], answer, most);
    }
    reads(s, "DELETE FROM t WHERE deleted IS NOT NULL", &[], "", 4);
}

#[test]
fn an_or_keeps_its_indexes_after_a_write() {
    let s = &mut filled(
        "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, a INT, b INT, n INT);
         CREATE INDEX by_a ON t (a);
         CREATE INDEX by_b ON t (b);
         CREATE TABLE other (n INT);
         @rows INSERT INTO t SELECT i, i > 1000, i > 1500, i FROM n;
         BEGIN",
    );
    let last = "SELECT id FROM t WHERE a = ? OR b = ? ORDER BY id DESC LIMIT 2";
    for (write, value, answer) in [
        ("INSERT INTO other VALUES (1)", 0, "1500, 1499"),
        ("UPDATE t SET b = 1 WHERE id = 1500", 0, "1499, 1498"),
        ("INSERT INTO t (a, b) VALUES (0, 1), (1, 1), (1, 0)", 0, "2003, 2001"),
        ("INSERT INTO t (a, b) VALUES (2, 1)", 2, "2004"),
    ] {
        ask(s, write);
        reads(s, last, &[value.into(), value.into()], answer, 4);
        reads(s, "SELECT sum(n) FROM t WHERE a = 3 OR b = 3 OR id = 5", &[], "5", 1);
    }
    let claim = "UPDATE t SET n = 0 WHERE id =
        (SELECT id FROM t WHERE a = 1 OR b = 1 ORDER BY id LIMIT 1) RETURNING id";
    reads(s, claim, &[], "1001", 3);
    ask(s, "INSERT INTO t (a, b) VALUES (4, 4)");
    let take = "DELETE FROM t WHERE id =
        (SELECT id FROM t WHERE a = 4 OR b = 4 ORDER BY id LIMIT 1) RETURNING id";
    reads(s, take, &[], "2005", 3);
    assert_eq!(ask(s, "SELECT last_insert_rowid()"), "2005");
}

#[test]
fn a_query_that_reads_no_autoid_reserves_none() {
    let s = &mut filled(
        "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, a INT);
         CREATE INDEX by_a ON t (a);
         BEGIN; INSERT INTO t (a) VALUES (1), (2), (2)",
    );
    let before = s.database().visible_index();
    assert_eq!(ask(s, "SELECT a FROM t WHERE a < 2 OR a > 1 ORDER BY a LIMIT 5"), "1, 2, 2");
    assert_eq!(ask(s, "SELECT count(*) FROM t WHERE a = 2"), "2");
    assert_eq!(s.database().visible_index(), before);
    assert_eq!(ask(s, "SELECT count(id) FROM t WHERE a = 2"), "2");
}

#[test]
fn a_page_of_a_join_stops_early() {
    let s = &mut filled(
        "CREATE TABLE o (id INTEGER PRIMARY KEY, created INTEGER NOT NULL);
         CREATE INDEX by_created ON o (created);
         CREATE TABLE item (o INTEGER NOT NULL, line INTEGER NOT NULL, PRIMARY KEY (o, line));
         @rows INSERT INTO o SELECT i, i * 7 FROM n;
         @rows INSERT INTO item SELECT i, line FROM n, (SELECT 1 AS line UNION SELECT 2)",
    );
    for (rest, answer) in [
        ("JOIN item i ON i.o = o.id ORDER BY o.id, i.line DESC LIMIT ?", "1 2, 1 1, 2 2"),
        ("LEFT JOIN item i ON i.o = id ORDER BY created DESC, 2 LIMIT ?", "2000 1, 2000 2, 1999 1"),
        ("JOIN item i ON i.o = id ORDER BY k, -line LIMIT ? OFFSET 2", "2 2, 2 1, 3 2"),
    ] {
        reads(s, &format!("SELECT o.id AS k, line FROM o {rest}"), &[3.into()], answer, 16);
    }
    let limit = "LIMIT (SELECT count(*) FROM item)";
    assert_eq!(
        ask(s, &format!("WITH item AS (SELECT 1) SELECT id FROM o ORDER BY id, -id {limit}")),
        "1"
    );
}

#[test]
fn a_subquery_of_a_whole_index_is_searched_and_not_copied() {
    let s = &mut filled(
        "CREATE TABLE log (id INTEGER PRIMARY KEY, state TEXT);
         CREATE TABLE seen (name TEXT UNIQUE);
         INSERT INTO log (state) VALUES ('n7'), ('new'), (NULL);
         @rows INSERT INTO seen SELECT 'n' || i FROM n",
    );
    let test = "SELECT state NOT IN (SELECT name FROM seen) FROM log";
    reads(s, test, &[], "0, 1, NULL", 8);
    reads(s, "SELECT id FROM log WHERE state IN (SELECT name FROM seen)", &[], "1", 8);
    reads(s, "SELECT ? IN (SELECT name FROM seen)", &["n9".into()], "1", 2);
    let upsert = "INSERT INTO log VALUES (1, 'new') ON CONFLICT DO UPDATE SET state = NULL \
                  WHERE excluded.state IN (SELECT name FROM seen) RETURNING id";
    reads(s, upsert, &[], "", 4);
    reads(s, "SELECT name IN (SELECT name FROM seen) FROM (SELECT 'x' name)", &[], "0", 2000);
    ask(s, "INSERT INTO seen VALUES (NULL)");
    reads(s, test, &[], "0, NULL, NULL", 8);
}

#[test]
fn counts_and_extremes_read_few_records_in_any_spelling() {
    let s = &mut filled(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, r REAL);
         CREATE INDEX by_r ON t (r);
         @rows INSERT INTO t SELECT i, i FROM n",
    );
    for (sql, answer) in [
        ("SELECT count(*) n FROM t", "2000"),
        ("SELECT (COUNT( * )) + 1 FROM (main.[t]) x LIMIT 1", "2001"),
        ("WITH c(n) AS (SELECT count(1) FROM t) SELECT n FROM c", "2000"),
        ("SELECT round(min(main.t.r)) least FROM main.t WHERE (r > 5)", "6.0"),
        ("SELECT id + 1 IN (SELECT id FROM t) FROM t WHERE id = 2000", "0"),
        ("UPDATE t SET r = (SELECT count(*) FROM t) WHERE id = 2000 RETURNING r", "2000.0"),
        ("WITH m AS (SELECT min(x.r) AS r FROM t x) SELECT r FROM m", "1.0"),
    ] {
        reads(s, sql, &[], answer, 3);
    }
}
