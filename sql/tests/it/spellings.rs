//! A differential test: each spelling of a value gives the rows that SQLite gives for its stored
//! form, in each place of a statement, as a literal and as a parameter, with and without an index.

use quorate_sql::{ErrorKind, Session};

use crate::support::{Engine, ask, failure, lines, session, warnings};

/// A field's type, a value as it is stored, its other spellings, and a smaller value.
const VALUES: &[(&str, &str, &[&str], &str)] = &[
    ("boolean", "1", &["'true'", "'TRUE'", "'1'"], "0"),
    (
        "datetime",
        "'2024-02-29 13:05:00'",
        &["'2024-02-29T13:05'", "'2024-03-01T00:05+11:00'"],
        "'2024-02-29 09:00:00'",
    ),
    ("date", "'2024-02-29'", &["'2024-02-29T00:00Z'", "'2024-02-28 23:00-01:00'"], "'2024-02-28'"),
    ("time", "'13:05:00'", &["'13:05'", "'13:05:00.0'"], "'09:00:00'"),
    ("Colour", "'red'", &["5"], "'green'"),
    ("vector<int4>", "'[1,2]'", &["'[1, 2]'"], "'[0]'"),
];

/// `$` stands for the value. The table `x` holds it in a plain column.
const QUERIES: &[&str] = &[
    "SELECT id FROM t WHERE c = $",
    "SELECT id FROM t WHERE $ <> c",
    "SELECT id FROM t WHERE $ > c",
    "SELECT id FROM t WHERE c IS NOT $",
    "SELECT id FROM t WHERE c BETWEEN $ AND $",
    "SELECT id FROM t WHERE c NOT IN ($, $)",
    "SELECT id FROM t WHERE $ IN (c, NULL)",
    "SELECT id FROM t WHERE c IN (SELECT $ UNION SELECT NULL)",
    "SELECT id FROM t WHERE c IN (SELECT value FROM json_each(json_array($)))",
    "SELECT t.id FROM t, json_each(json_array($)) WHERE value = c",
    "SELECT id FROM t WHERE (id, c) IN (VALUES (1, $))",
    "SELECT id FROM t WHERE (id, c) = (SELECT 1, $)",
    "SELECT CASE c WHEN $ THEN 'it' END, nullif(c, $) FROM t",
    "SELECT id FROM t GROUP BY id HAVING max(c) = $",
    "SELECT id FROM (SELECT * FROM t UNION ALL SELECT * FROM t) WHERE c = $",
    "SELECT id FROM (t JOIN (SELECT 1)) j WHERE j.c = $",
    "SELECT id, rank() OVER (w ORDER BY c = $) FROM t WINDOW w AS ()",
    "SELECT c FROM t INTERSECT SELECT $",
    "SELECT c FROM t EXCEPT SELECT v FROM x",
    "SELECT id FROM x JOIN t ON v = c",
    "SELECT id, v IS NULL FROM t LEFT JOIN x ON v = c",
    "SELECT m, v IS NULL FROM (SELECT max(c) m FROM t GROUP BY id) LEFT JOIN x ON v = m",
    "SELECT id FROM copy WHERE c = $",
    "WITH k(z) AS (VALUES ($)) SELECT id FROM t WHERE c IN k",
    "WITH a AS (SELECT id FROM b WHERE c = $), b AS (SELECT * FROM t) SELECT * FROM a",
];

fn fill(engine: &mut dyn Engine, value: &str, smaller: &str) {
    let plain = if value.starts_with('\'') { "TEXT" } else { "INTEGER" };
    for statement in [
        format!("INSERT INTO t VALUES (2, {smaller}), (1, {value}), (3, NULL)"),
        format!("CREATE TABLE x (v {plain})"),
        format!("INSERT INTO x VALUES ({value})"),
        "CREATE TABLE copy AS SELECT * FROM t".to_owned(),
    ] {
        engine.run(&statement).unwrap();
    }
}

fn compare(
    ours: &mut Session,
    theirs: &mut dyn Engine,
    query: &str,
    [spelling, stored]: [&str; 2],
) {
    let sorted = |rows| {
        let mut rows = lines(&rows, " ");
        rows.sort();
        rows
    };
    let expected = sorted(theirs.run(&query.replace('$', stored)).unwrap().0);
    let literal = query.replace('$', spelling);
    assert_eq!(sorted(ours.run(&literal).unwrap().0), expected, "{literal} for {spelling}");
    if query.contains('$') {
        let value = theirs.run(&format!("SELECT {spelling}")).unwrap().0.remove(0);
        let rows = ours.query(&query.replace('$', "?1"), &value).unwrap().into_vec().unwrap();
        assert_eq!(sorted(rows), expected, "{query} with the parameter {spelling}");
    }
}

#[test]
fn each_spelling_finds_what_sqlite_finds_for_the_stored_form() {
    for (field, stored, spellings, smaller) in VALUES {
        let mut theirs = rusqlite::Connection::open_in_memory().unwrap();
        theirs.run("CREATE TABLE t (id, c)").unwrap();
        fill(&mut theirs, stored, smaller);
        for spelling in *spellings {
            let class = format!("class t {{ int8 id; nullable {field} c; }};");
            let mut ours = session(&format!("enum Colour {{ green, red = 5 }}; {class}"));
            fill(&mut ours, spelling, smaller);
            for change in ["SELECT 1", "CREATE INDEX by_v ON x (v)", "CREATE INDEX by_c ON t (c)"] {
                ask(&mut ours, change);
                for query in QUERIES {
                    compare(&mut ours, &mut theirs, query, [spelling, stored]);
                }
            }
        }
    }
}

#[test]
fn digits_in_a_column_equal_a_boolean_only_where_they_do_in_sqlite() {
    let mut ours = session("");
    let mut theirs = rusqlite::Connection::open_in_memory().unwrap();
    for statement in [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, s TEXT, b BOOLEAN)",
        "INSERT INTO t (s, b) SELECT s.column1, b.column1 FROM (VALUES (1), (0), (NULL)) b,
         (VALUES ('1'), ('01'), ('1.0'), (' 1'), ('0'), ('00'), ('2'), ('x'), (NULL)) s",
        "CREATE TEMP TABLE x (id INTEGER, typed TEXT, untyped)",
        "INSERT INTO x SELECT id, s, s FROM t",
    ] {
        ours.run(statement).unwrap();
        theirs.run(statement).unwrap();
    }
    for condition in [
        "s IN (b)",
        "s NOT IN (b, b)",
        "s IN (b, '01')",
        "s IN (b, 2, typed)",
        "CAST(typed AS TEXT) IN (b)",
        "typed IN (b)",
        "typed NOT IN (b, 'x')",
        "untyped IN (b)",
        "s = b",
        "b IN (s)",
        "s = +b",
        "coalesce(b, '01') = s",
        "s < coalesce(b, 0)",
        "s BETWEEN b AND '01'",
        "CASE s WHEN +b THEN 1 WHEN '00' THEN 2 END",
        "(s, 1) = (+b, 1)",
        "s IN (SELECT b FROM t)",
        "s IN (SELECT max(b) FROM t)",
        "+b IN (SELECT s FROM t WHERE s <> '1')",
    ] {
        let query = format!("SELECT id, s, b, {condition} FROM t JOIN x USING (id) ORDER BY id");
        let expected = lines(&theirs.run(&query).unwrap().0, " ");
        assert_eq!(lines(&ours.run(&query).unwrap().0, " "), expected, "{condition}");
    }
}

#[test]
fn a_word_in_a_column_equals_a_boolean_in_each_comparison() {
    let mut session = session("class t { string s; boolean b; };");
    ask(&mut session, "INSERT INTO t VALUES ('true', 1), ('No', 0), ('yes', 0)");
    ask(&mut session, "CREATE TEMP TABLE x AS SELECT s AS copy FROM t");
    for condition in [
        "s = b",
        "s IN (b)",
        "s IN (b, 'other')",
        "copy IN (b)",
        "+b IN (s)",
        "s = coalesce(b, 'false')",
        "s BETWEEN b AND b",
        "s IN (SELECT +b)",
        "+b IN (SELECT s)",
    ] {
        let query = format!("SELECT sum({condition}) FROM t JOIN x ON copy = s");
        assert_eq!(ask(&mut session, &query), "2", "{condition}");
    }
}

fn visits() -> Session {
    let mut session = session("class t { boolean b; datetime at; date d; double r; };");
    ask(&mut session, "INSERT INTO t VALUES (1, '2024-01-02T10:00', '2024-01-02', 1.5)");
    session
}

#[test]
fn a_default_in_another_spelling_keeps_the_meaning() {
    let mut session = visits();
    for condition in [
        "coalesce(b, 'false') = 'true'",
        "coalesce(at, '1970-01-01') > '2024-01-02T09:00'",
        "coalesce(at, d, CURRENT_TIMESTAMP) IN (SELECT '2024-01-02T10:00')",
        "'2024-01-02T09:00' BETWEEN d AND at",
        "'2024-01-02T09:00' BETWEEN '2024-01-02T09:00' AND at",
        "b = 'yes'",
        "(SELECT 1 FROM (SELECT b FROM t UNION SELECT r > 5 FROM t) WHERE b = 'true')",
    ] {
        assert_eq!(ask(&mut session, &format!("SELECT {condition} FROM t")), "1", "{condition}");
    }
}

#[test]
fn a_write_refuses_an_ambiguous_date_and_another_unreadable_value_is_reported() {
    let mut session = visits();
    let told = warnings(&mut session);
    for date in ["01/02/2025", "1.2.2025 10:00", "2025-1-2"] {
        let refusal = failure(&mut session, &format!("DELETE FROM t WHERE at <> '{date}'"));
        assert_eq!(refusal.kind(), ErrorKind::Value);
        session.execute("DELETE FROM t WHERE d <> ?", &vec![date.into()]).unwrap_err();
        let list = format!(r#"["2024-01-01", "{date}"]"#);
        let delete = "DELETE FROM t WHERE d NOT IN (SELECT value FROM json_each(?))";
        session.execute(delete, &vec![list.as_str().into()]).unwrap_err();
        failure(&mut session, &delete.replace('?', &format!("'{list}'")));
        failure(&mut session, &format!("DELETE FROM t WHERE NOT at = '{date}'"));
        failure(&mut session, &format!("DELETE FROM t WHERE (at = '{date}') IS FALSE"));
    }
    assert_eq!(ask(&mut session, "SELECT b FROM t WHERE at BETWEEN '2024-01' AND '9999'"), "1");
    assert_eq!(told.try_iter().count(), 0);
    ask(&mut session, "CREATE TABLE g (x TEXT)");
    for rest in [
        "WHERE at > 1900000000",
        "WHERE at > '20250101'",
        "WHERE at <> '2025'",
        "WHERE d > CAST('2030-01-01' AS DATE)",
        "WHERE d > CURRENT_DATE - 30",
        "WHERE at = '2024-01-02 10:00 PM'",
        "WHERE d = '555-123-4567'",
        "WHERE d <> '10-11-12'",
        r#", json_each('["01/02/2025"]') WHERE at = value"#,
        "WHERE b <> 'maybe'",
        "WHERE coalesce(b, r) = 'true'",
        "JOIN (SELECT at FROM t UNION SELECT x FROM g)",
        "NATURAL JOIN (SELECT 'true' b)",
    ] {
        ask(&mut session, &format!("SELECT 1 FROM t {rest}"));
        assert_ne!(told.try_iter().count(), 0, "{rest}");
    }
}

#[test]
fn a_table_that_is_made_from_no_rows_keeps_numbers() {
    let mut session = visits();
    ask(&mut session, "CREATE TABLE u AS SELECT sum(r) s, count(*) n FROM t WHERE 0 GROUP BY b");
    ask(&mut session, "INSERT INTO u VALUES (9.5, 9), (100, 100)");
    assert_eq!(ask(&mut session, "SELECT max(s), max(n) FROM u"), "100.0 100");
    let told = warnings(&mut session);
    ask(&mut session, "CREATE TABLE v AS SELECT max(at) last FROM t");
    assert!(told.try_recv().unwrap().contains("last is not declared DATETIME"));
    ask(&mut session, "CREATE TABLE w AS SELECT at FROM t UNION SELECT d FROM t");
    assert!(told.try_recv().unwrap().contains("at is not declared DATETIME"));
}

#[test]
fn a_new_index_does_not_change_what_matches() {
    let mut session = session("class t { vector<string> tags; };");
    ask(&mut session, r#"INSERT INTO t VALUES ('["us"]'), ('["US"]')"#);
    for change in ["SELECT 1", "CREATE INDEX i ON t (tags COLLATE CASEFOLD)", "DROP INDEX i"] {
        ask(&mut session, change);
        let query = "SELECT count(*) FROM t WHERE tags MATCH 'us'";
        assert_eq!(ask(&mut session, query), "1");
        assert_eq!(ask(&mut session, &format!("{query} COLLATE CASEFOLD")), "2");
    }
}

#[test]
fn a_float_is_found_behind_a_default_and_a_join_that_may_miss_it_warns() {
    let mut session = session("class t { nullable float f; double r; };");
    let told = warnings(&mut session);
    ask(&mut session, "INSERT INTO t VALUES (3.14159265358979, 0)");
    for default in ["0", "-1", "-1.5", "3.14159265358979"] {
        let query = format!("SELECT ifnull(f, {default}) = 3.14159265358979 FROM t");
        assert_eq!(ask(&mut session, &query), "1");
    }
    assert_eq!(told.try_iter().count(), 0);
    for rest in [
        "JOIN (VALUES (3.14159265358979)) ON f = column1",
        "JOIN (VALUES (16777217)) ON f = column1",
        "WHERE (f, 1) = (r, 1)",
        "WHERE f IN (SELECT r FROM t)",
        "WHERE r BETWEEN f AND f",
    ] {
        ask(&mut session, &format!("SELECT 1 FROM t {rest}"));
        assert!(told.try_iter().last().unwrap().contains("FLOAT4"), "{rest}");
    }
}

#[test]
fn a_list_in_a_view_is_compared_with_a_date() {
    let mut session = visits();
    let query = r#"SELECT 1, 2, 3, 4, 5, value FROM json_each('["2024-01-02T00:00"]')"#;
    ask(&mut session, &format!("CREATE TEMP VIEW v AS {query}"));
    assert_eq!(ask(&mut session, "SELECT d = value FROM t, v"), "1");
}

#[test]
fn text_equals_a_number_in_a_list_that_also_has_a_time() {
    let s = &mut session("");
    ask(s, "CREATE TABLE t (code TEXT, at DATETIME)");
    ask(
        s,
        "INSERT INTO t VALUES ('10', NULL), ('2024-01-02T10:00', '2024-01-02 10:00'), ('a', NULL)",
    );
    assert_eq!(ask(s, "SELECT count(*) FROM t WHERE code IN (10, at)"), "2");
    ask(s, "CREATE TEMP TABLE x (n NUMERIC)");
    ask(s, "INSERT INTO x VALUES (10), ('2024-01-02T10:00'), (11)");
    let pairs = "SELECT n FROM x, t WHERE at NOTNULL AND n";
    assert_eq!(ask(s, &format!("{pairs} IN ('10', at) ORDER BY n")), "10, 2024-01-02T10:00");
    assert_eq!(ask(s, &format!("{pairs} NOT IN ('10', t.at) AND 1")), "11");
}

#[test]
fn text_that_looks_like_a_number_compares_with_a_date_as_text() {
    let s = &mut session("");
    ask(s, "CREATE TABLE e (day DATE, at DATETIME, bound TEXT DEFAULT '2030')");
    ask(
        s,
        "INSERT INTO e (day, at) VALUES ('2019-06-01', '2019-06-01'), ('2035-01-01', '2035-01-01')",
    );
    let told = warnings(s);
    for bound in ["'2030'", "bound", "strftime('%Y', '2030-05-05')", "(SELECT max(bound) FROM e)"] {
        for source in ["e", "(SELECT * FROM e LIMIT 9)"] {
            let sql = format!("SELECT day FROM {source} WHERE day > {bound} AND {bound} < at");
            assert_eq!(ask(s, &sql), "2035-01-01", "{sql}");
        }
    }
    assert_eq!(told.try_iter().count(), 0);
    let columns = &s.describe("SELECT * FROM (SELECT day, at FROM e)").unwrap().columns;
    let types = Vec::from_iter(columns.iter().map(|it| it.declared_type.as_deref()));
    assert_eq!(types, [Some("DATE"), Some("DATETIME")]);
}

#[test]
fn a_temporary_column_keeps_its_affinity_between_text_and_a_date() {
    let s = &mut session("");
    ask(s, "CREATE TABLE e (low TEXT, day DATE)");
    ask(s, "INSERT INTO e VALUES ('9', '2030-01-01')");
    ask(s, "CREATE TEMP TABLE x (n INTEGER)");
    ask(s, "INSERT INTO x VALUES (5), (10)");
    assert_eq!(ask(s, "SELECT n FROM x, e WHERE n BETWEEN low AND day"), "10");
    assert_eq!(ask(s, "SELECT n FROM x, e WHERE n NOT BETWEEN low AND day"), "5");
    // Beside a numeric column the text is the number 10. As text it would be below '5'.
    ask(s, "UPDATE e SET low = '10'");
    assert_eq!(ask(s, "SELECT n FROM x, e WHERE n = 5 AND low BETWEEN n AND day"), "5");
    assert_eq!(ask(s, "SELECT low FROM e WHERE low BETWEEN (SELECT n FROM x) AND day"), "10");
}

#[test]
fn text_beside_a_number_and_a_date_has_the_affinity_that_sqlite_gives_it() {
    let (mut ours, mut theirs) = (session(""), rusqlite::Connection::open_in_memory().unwrap());
    for sql in [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, s TEXT, at DATETIME, flag BOOLEAN)",
        "INSERT INTO t VALUES (1, '1', NULL, NULL), (2, '2', NULL, NULL), (3, NULL, NULL, NULL)",
    ] {
        ours.run(sql).unwrap();
        theirs.run(sql).unwrap();
    }
    let texts = [
        "s",
        "s COLLATE NOCASE",
        "CAST(id AS TEXT)",
        "(SELECT s FROM t i WHERE i.id = t.id)",
        "+s",
        "coalesce(s, s)",
        "s || ''",
    ];
    let tests = [
        "$ IN (1, at)",
        "$ IN (flag, 2)",
        "$ IN (SELECT coalesce(at, 1) FROM t)",
        "$ = coalesce(at, 1)",
        "coalesce(at, 1) = $",
        "CASE $ WHEN at THEN 0 WHEN 1 THEN 1 END",
    ];
    for (text, test) in texts.into_iter().flat_map(|text| tests.map(|test| (text, test))) {
        let inner = format!("SELECT id, {text} AS x, at, flag FROM t");
        let outer = test.replace('$', "x");
        for sql in [
            format!("SELECT id FROM t WHERE {}", test.replace('$', text)),
            format!("SELECT id FROM ({inner}) WHERE {outer}"),
            format!("SELECT id FROM (SELECT * FROM ({inner} LIMIT 9)) WHERE {outer}"),
            format!("WITH c AS ({inner} UNION ALL {inner}) SELECT id FROM c WHERE {outer}"),
        ] {
            assert_eq!(ours.run(&sql).unwrap(), theirs.run(&sql).unwrap(), "{sql}");
        }
    }
}
