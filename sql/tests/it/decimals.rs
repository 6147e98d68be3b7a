//! Decimals where the random tests do not take them: in declarations, beside a file, and as the
//! parameters of a driver.

use quorate_sql::{FileSession, Params, Session, SqlValue};

use crate::support::{ask, failure, lines, session, warnings};

/// Runs a statement whose only parameter is a decimal, as a driver passes it.
fn with_decimal(s: &mut Session, sql: &str, digits: &str) -> String {
    let number = SqlValue::Real(digits.parse().unwrap());
    let description = s.describe(sql).unwrap();
    let numbers = Vec::from_iter(description.mixed.iter().map(|it| (it.0, number.clone())));
    let value = [if description.as_text.is_empty() { number } else { digits.into() }];
    let rows = s.query(sql, Params::WithNumbers(&Params::Positional(&value), &numbers));
    lines(&rows.unwrap().into_vec().unwrap(), " ").join(", ")
}

#[test]
fn each_use_of_a_parameter_gets_its_own_form() {
    let s = &mut session("");
    ask(s, "CREATE TABLE t (id INTEGER PRIMARY KEY, total DECIMAL_TEXT, note TEXT, half REAL)");
    let insert = "INSERT INTO t VALUES (1, :x, :x, :x / 2) ON CONFLICT DO UPDATE \
                  SET total = total + :x, half = excluded.half + :x WHERE :x < 0 \
                  RETURNING total, note, half, :x > 0";
    assert_eq!(with_decimal(s, insert, "-5.00"), "-5.00 -5.00 -2.5 0");
    assert_eq!(with_decimal(s, insert, "-1.10"), "-6.10 -5.00 -1.6500000000000001 0");
    assert_eq!(with_decimal(s, insert, "1.10"), "");
    let texts = "UPDATE t SET total = :x, note = coalesce(:x, note) RETURNING note, 'paid ' || :x";
    assert_eq!(with_decimal(s, texts, "9.50"), "9.50 paid 9.50");
    let union = "INSERT INTO t (note) SELECT :x UNION SELECT :x RETURNING note";
    assert_eq!(with_decimal(s, union, "9.50"), "9.50");
}

#[test]
fn a_column_of_text_matches_both_released_spellings() {
    let s = &mut session("");
    let told = warnings(s);
    ask(s, "CREATE TABLE t (price TEXT UNIQUE, n INTEGER)");
    ask(s, "INSERT INTO t VALUES (9.5, 1), ('9.50', 2), ('9.500', 4), (NULL, 8), ('1.0', 16)");
    for (condition, sum) in [
        ("price = ?", "3"),
        ("? = price", "3"),
        ("price IS ?", "3"),
        ("price IN ('x', ?)", "3"),
        ("price IN (VALUES (?))", "3"),
        ("(price, 1) = (?, 1)", "3"),
        ("(price, 1) IN (VALUES (?, 1))", "3"),
        ("CASE price WHEN ? THEN 1 END", "3"),
        ("price <> ?", "20"),
        ("price NOT IN (?)", "20"),
        ("price IS NOT ?", "28"),
    ] {
        let sql = format!("SELECT sum(n) FROM t WHERE {condition}");
        assert_eq!(with_decimal(s, &sql, "9.50"), sum, "{condition}");
    }
    // The double of this one is 1.0, which is another value.
    assert_eq!(with_decimal(s, "SELECT n FROM t WHERE price = ?", "1.0000000000000000001"), "");
    with_decimal(s, "INSERT INTO t VALUES (?, 0)", "2.50");
    with_decimal(s, "UPDATE t SET price = ? WHERE n = 16", "1.00");
    assert_eq!(told.try_iter().count(), 0);
    for sql in ["INSERT INTO t VALUES (?, 0)", "UPDATE t SET price = ? WHERE n = 8"] {
        with_decimal(s, sql, if sql.starts_with('I') { "9.5000" } else { "9.50000" });
        assert!(told.try_recv().unwrap().contains("t.price now has two keys"), "{sql}");
    }
}

#[test]
fn a_type_with_a_size_stays_text_and_warns() {
    let s = &mut session("");
    let told = warnings(s);
    ask(s, "CREATE TABLE t (total DECIMAL_TEXT(10,2))");
    assert!(told.try_recv().unwrap().contains("Declare it DECIMAL_TEXT alone"));
    ask(s, "ALTER TABLE t ADD id uuid_text (36)");
    assert!(told.try_recv().unwrap().contains("Declare it UUID_TEXT alone"));
    assert_eq!(ask(s, "INSERT INTO t VALUES ('any', 'text') RETURNING *"), "any text");
}

#[test]
fn a_subquery_that_rounds_a_number_for_a_decimal_warns() {
    let s = &mut session("");
    ask(s, "CREATE TABLE t (total DECIMAL_TEXT)");
    let told = warnings(s);
    let insert = "INSERT INTO t SELECT v FROM (SELECT round(3 * 0.145, 2) AS v)";
    assert_eq!(ask(s, &format!("{insert} RETURNING total")), "0.44");
    assert_eq!(told.try_iter().count(), 0);
    ask(s, &format!("{insert} WHERE v > 0"));
    assert!(told.try_recv().unwrap().contains("AS DECIMAL_TEXT"));
    let sorted = "INSERT INTO t SELECT 100.10 UNION SELECT 20 UNION SELECT 9.50 ORDER BY 1 LIMIT 2";
    assert_eq!(ask(s, &format!("{sorted} RETURNING total")), "9.50, 20");
}

#[test]
fn decimals_are_exact_beside_a_file() {
    let s = &mut session("");
    ask(s, "CREATE TABLE bill (total DECIMAL_TEXT, day DATE)");
    ask(s, "INSERT INTO bill VALUES (0.10, '2019-06-01'), (0.20, '2035-01-01')");
    let file = rusqlite::Connection::open_in_memory().unwrap();
    let mut session = FileSession::new(s.database(), file, || false).unwrap();
    let mut run = |sql: &str| {
        let mut statement = session.prepare(sql).unwrap();
        let rows = Vec::from_iter(std::iter::from_fn(|| statement.next_row().unwrap()));
        (lines(&rows, " ").join(", "), statement.warnings().len())
    };
    run("CREATE TABLE rate AS SELECT 1.5 AS factor");
    run("CREATE VIEW twice AS SELECT total * 3 AS total FROM bill");
    for (sql, rows, warnings) in [
        ("SELECT sum(total) FROM bill", "0.30", 0),
        ("SELECT sum(total * factor) FROM bill, rate WHERE total < factor", "0.450", 0),
        ("SELECT total FROM classes.bill WHERE day > '2030'", "0.20", 0),
        ("SELECT pow(total, 0) FROM bill LIMIT 1", "1.0", 1),
        ("SELECT min(total) FROM twice", "0.30000000000000004", 1),
        ("CREATE TABLE bill AS SELECT sum(total) + 0 AS total FROM classes.bill", "", 0),
        ("SELECT total, total * 1 FROM bill", "0.30 0.3", 0),
    ] {
        assert_eq!(run(sql), (rows.to_owned(), warnings), "{sql}");
    }
}

#[test]
fn a_statement_that_is_too_deep_for_the_parser_runs_with_a_warning() {
    let s = &mut session("");
    ask(s, "CREATE TABLE t (total DECIMAL_TEXT)");
    ask(s, "INSERT INTO t VALUES (0.5)");
    let told = warnings(s);
    assert_eq!(ask(s, &format!("SELECT total{} FROM t", " + 1".repeat(300))), "300.5");
    assert_eq!(told.try_iter().count(), 0);
    assert_eq!(
        ask(s, &format!("SELECT {}total{} FROM t", "(".repeat(200), ")".repeat(200))),
        "0.5"
    );
    assert!(told.try_recv().unwrap().contains("could not be analysed"));
}

#[test]
fn the_edits_of_a_compound_keep_its_order_and_its_aliases() {
    let s = &mut session("");
    ask(s, "CREATE TABLE l (id INTEGER, total DECIMAL_TEXT, n INTEGER)");
    ask(s, "INSERT INTO l VALUES (1, 9.50, 3), (2, 100.00, 7)");
    ask(s, "CREATE TABLE c AS SELECT 0 AS id, 20 AS n");
    let told = warnings(s);
    for (sql, rows) in [
        (
            "SELECT (n + id) * -1, n + id * -1, total FROM l UNION SELECT 0, 0, 0 \
             ORDER BY n + id * -1",
            "0 0 0, -4 2 9.50, -9 5 100.00",
        ),
        ("SELECT c.* FROM c UNION SELECT id, total FROM l ORDER BY c.n", "1 9.50, 0 20, 2 100.00"),
        (
            "SELECT total FROM l UNION SELECT n k FROM l WHERE coalesce(k, 0) < 5 ORDER BY 1",
            "3, 9.50, 100.00",
        ),
    ] {
        assert_eq!(ask(s, sql), rows, "{sql}");
    }
    assert_eq!(told.try_iter().count(), 0);
    let copy = "CREATE TEMP TABLE copy AS SELECT total FROM l UNION ALL SELECT total FROM l";
    assert!(failure(s, copy).to_string().contains("exact"));
}

#[test]
fn more_decimals_than_have_slots_leave_the_other_edits() {
    let s = &mut session("");
    ask(s, "CREATE TABLE t (total DECIMAL_TEXT, note TEXT)");
    ask(s, "INSERT INTO t VALUES (12345678901234567890.12, '9.50')");
    let told = warnings(s);
    let values = vec![SqlValue::from("9.50"); 32_700];
    let numbers = Vec::from_iter((0..values.len()).map(|at| (at, SqlValue::Real(9.5))));
    let sql =
        format!("SELECT total + 1 FROM t WHERE note IN (?{})", ", ?".repeat(values.len() - 1));
    let rows = s.query(&sql, Params::WithNumbers(&Params::Positional(&values), &numbers));
    assert_eq!(lines(&rows.unwrap().into_vec().unwrap(), " "), ["12345678901234567891.12"]);
    assert!(told.try_recv().unwrap().contains("Pass fewer"));
}
