//! A statement that wants a few rows reads a few records, as it would in SQLite.

use quorate_sql::{Session, SqlValue};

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
