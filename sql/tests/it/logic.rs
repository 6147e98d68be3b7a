//! The files of `tests/logic`, in the format of sqllogictest, on Quorate and on plain SQLite.
//!
//! Records: `statement ok`, `statement count N`, `statement error TEXT`, `query TYPES [rowsort]`
//! with one row a line behind `----`. `onlyif quorate` marks a record where Quorate differs.
//! A file with a `.ddl` beside it starts with these classes, and runs on Quorate only.

use std::path::Path;

use quorate_sql::SqlValue;

use crate::support::{Engine, lines, session};

fn run_file(name: &str, script: &str, engine: &mut dyn Engine, engine_name: &str) {
    for record in script.split("\n\n") {
        let mut rest = record.lines().filter(|line| !line.starts_with('#')).peekable();
        let only = rest.next_if(|line| line.starts_with("onlyif "));
        let Some(head) = rest.next() else { continue };
        if only.is_some_and(|only| only != format!("onlyif {engine_name}")) {
            continue;
        }
        let sql = rest.by_ref().take_while(|line| *line != "----").collect::<Vec<_>>().join("\n");
        let (result, place) = (engine.run(&sql), format!("{name} on {engine_name}:\n{record}\n"));
        let words: Vec<&str> = head.splitn(3, ' ').collect();
        match (&words[..], result) {
            (["statement", "ok"], Ok(_)) => {}
            (["statement", "count", n], Ok((_, count))) => {
                assert_eq!(count.to_string(), *n, "{place}")
            }
            (["statement", "error"], Err(_)) => {}
            (["statement", "error", text], Err(said)) => {
                assert!(said.contains(text), "{place}{said}")
            }
            (["query", types, order @ ..], Ok((mut rows, _))) => {
                if sql.starts_with("EXPLAIN QUERY PLAN") {
                    rows =
                        lines(&rows, " ").iter().map(|line| vec![step_of(line).into()]).collect();
                }
                assert!(rows.iter().all(|row| row.len() == types.len()), "{place}{rows:?}");
                let mut found = lines(&rows, " ");
                if order == ["rowsort"] {
                    found.sort();
                }
                assert_eq!(found, rest.collect::<Vec<_>>(), "{place}");
            }
            (_, result) => panic!("{place}{result:?}"),
        }
    }
}

/// A line of a query plan without SQLite's numbers, which change with its versions.
fn step_of(line: &str) -> String {
    let words = line.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit());
    let words = words.trim_end_matches(|c: char| c == ' ' || c.is_ascii_digit());
    words.split_once(':').map_or(words, |(_, ours)| ours).to_owned()
}

macro_rules! files {
    ($($name:ident),*) => {$(
        #[test]
        fn $name() {
            check(stringify!($name));
        }
    )*};
}

files!(
    catalog,
    comparisons,
    decimals,
    definitions,
    derived,
    guards,
    indexes,
    plans,
    queries,
    transactions,
    types,
    upserts,
    views,
    writes
);

#[test]
fn results_are_described_in_the_words_of_the_user() {
    let mut session =
        session("struct S { date d; }; class t { string k; S s; tree<s.d> by_d; tree<k> by_k; };");
    let condition = "(k, 1) IN (SELECT 1, 1)";
    let sql = format!("SELECT \"s.d\", {condition} FROM t WHERE k = ?");
    let columns = &session.describe(&sql).unwrap().columns;
    assert_eq!(columns[0].declared_type.as_deref(), Some("DATE"));
    assert_eq!(columns[1].name, condition);
}

#[test]
fn a_full_join_on_a_file_has_no_extra_row_and_keeps_its_indexes() {
    let schema = quorate::Dictionary::parse("declare database joins;").unwrap();
    let database = quorate::Database::open("joins", schema, quorate::Options::default()).unwrap();
    let file = rusqlite::Connection::open_in_memory().unwrap();
    file.execute_batch(
        "CREATE TABLE p AS SELECT 1 c; CREATE TABLE r AS SELECT 1 id;
         CREATE TABLE q (a UNIQUE, b UNIQUE); INSERT INTO q VALUES (3, 3);
         CREATE VIEW v AS SELECT * FROM q WHERE a = 3 OR b = 1",
    )
    .unwrap();
    let join = "SELECT count(*) FROM p CROSS JOIN v FULL JOIN r ON id = c WHERE c IS NULL";
    let extra: i64 = file.query_row(join, [], |row| row.get(0)).unwrap();
    assert_eq!(extra, 1, "SQLite is corrected: delete sqlite/right_joins.rs");

    let mut session = quorate_sql::FileSession::new(&database, file, || false).unwrap();
    let mut run = |sql: &str| {
        let mut statement = session.prepare(sql).unwrap();
        std::iter::from_fn(|| statement.next_row().unwrap()).flatten().collect::<Vec<_>>()
    };
    assert_eq!(run(join), [SqlValue::Integer(0)]);
    assert!(run(&format!("EXPLAIN QUERY PLAN {join}")).contains(&"MULTI-INDEX OR".into()));
    let view = format!("CREATE VIEW stored AS {join}");
    run(&view);
    assert_eq!(run("SELECT sql FROM sqlite_schema WHERE name = 'stored'"), [view.as_str().into()]);
}

#[test]
fn a_join_finds_great_numbers_behind_a_leading_semicolon_too() {
    let mut session = session("class t { uint8 v; };");
    session.execute("INSERT INTO t VALUES (1), ('18446744073709551615')", ()).unwrap();
    let join = "; SELECT count(g.v) FROM t LEFT JOIN (SELECT v FROM t GROUP BY v) g ON g.v = t.v";
    let found = session.query(join, ()).unwrap().into_values().unwrap();
    assert_eq!(found, [SqlValue::Integer(2)]);
}

#[test]
fn automatic_indexes_return_after_a_join_that_had_to_do_without() {
    let mut session = session("class t { uint8 v; };");
    let join = "SELECT g.v FROM t LEFT JOIN (SELECT v FROM t GROUP BY v) g ON g.v = t.v";
    session.execute("INSERT INTO t VALUES (1), ('18446744073709551615')", ()).unwrap();
    session.execute(join, ()).unwrap();
    session.execute("DELETE FROM t WHERE v > 1", ()).unwrap();
    session.execute(join, ()).unwrap();
    let plan = session.query(&format!("EXPLAIN QUERY PLAN {join}"), ()).unwrap().into_vec();
    assert!(format!("{plan:?}").contains("AUTOMATIC"), "{plan:?}");
}

fn check(name: &str) {
    let path = Path::new("tests/logic").join(name);
    let script = std::fs::read_to_string(path.with_extension("slt")).unwrap();
    let classes = std::fs::read_to_string(path.with_extension("ddl")).ok();
    if classes.is_none() {
        run_file(name, &script, &mut rusqlite::Connection::open_in_memory().unwrap(), "sqlite");
    }
    let mut session = session(&classes.unwrap_or_default());
    run_file(name, &script, &mut session, "quorate");
    session.database().check().unwrap();
}
