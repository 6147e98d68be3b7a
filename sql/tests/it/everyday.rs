//! The queries of `everyday.sql` give SQLite's answers, and read few rows for them.

use quorate_sql::{Session, SqlValue};

use crate::support::{Engine, ask, lines, session};

const ROWS: &str = "10000";

/// Takes the first line of a query if it is this note.
fn note<'q>(query: &mut &'q str, name: &str) -> Option<&'q str> {
    let (note, rest) = query.strip_prefix(&format!("-- {name}: "))?.split_once('\n')?;
    *query = rest;
    Some(note)
}

mod slow {
    use super::*;

    #[test]
    fn everyday_queries_read_few_rows() {
        let text = include_str!("everyday.sql").replace("{rows}", ROWS);
        let (setup, queries) = text.split_once("\n\n").unwrap();
        let mut theirs = rusqlite::Connection::open_in_memory().unwrap();
        theirs.execute_batch(setup).unwrap();
        let mut loading = session("");
        loading.execute_script(setup).unwrap();
        let mut ours = Session::new(loading.database()).unwrap();
        let mut wrong = Vec::new();
        for mut query in queries.split("\n\n") {
            let name = note(&mut query, "name").unwrap();
            let mut evaluate = |list| theirs.run(&format!("SELECT {list}")).unwrap().0.remove(0);
            let most = evaluate(note(&mut query, "reads").unwrap()).remove(0);
            let listed = note(&mut query, "values");
            let values = listed.map(evaluate).unwrap_or_default();
            let before = ours.rows_read();
            let answer = ours.query(query, &values).unwrap().into_vec().unwrap();
            let read = (ours.rows_read() - before) as i64;
            let mut literals = listed.unwrap_or_default().split(", ");
            let spelled = query.split_inclusive('?').map(|piece| match piece.strip_suffix('?') {
                Some(text) => format!("{text}({})", literals.next().unwrap()),
                None => piece.to_owned(),
            });
            let expected = theirs.run(&spelled.collect::<String>()).unwrap().0;
            assert_eq!(answer, expected, "{name}");
            if !matches!(most, SqlValue::Integer(most) if read <= most) {
                let plan = ours.query(&format!("EXPLAIN QUERY PLAN {query}"), &values).unwrap();
                let plan = lines(&plan.into_vec().unwrap(), " ");
                wrong.push(format!("{name}: {read} rows, not {most:?}, by {plan:?}"));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

#[test]
fn an_index_finds_what_a_scan_finds_for_a_partial_date() {
    let s = &mut session("");
    ask(s, "CREATE TABLE t (at DATETIME, day DATE, plain_at DATETIME, plain_day DATE)");
    ask(s, "CREATE INDEX by_at ON t (at)");
    ask(s, "CREATE INDEX by_day ON t (day)");
    let hours = "WITH h(n) AS (SELECT 0 UNION ALL SELECT n + 6 FROM h LIMIT 400), \
                 m(at) AS (SELECT datetime('2023-11-28', n || ' hours') FROM h)";
    ask(s, &format!("{hours} INSERT INTO t SELECT at, date(at), at, date(at) FROM m"));
    for whole in ["2023-12-31 06:00", "2024-01-01T1", "2024-02-30 1", "2023-13-00", "2024-02-29~"] {
        for text in (3..=whole.len()).map(|end| &whole[..end]) {
            for (column, sign) in [("at", ">"), ("at", "<="), ("day", ">="), ("day", "<")] {
                // Behind `IS 1`, SQLite compares each row itself.
                let query = |(prefix, end)| {
                    format!("SELECT count(*) FROM t WHERE ({prefix}{column} {sign} '{text}') {end}")
                };
                let mut answer = |form| {
                    let is_valid = s.execute(&query(form), ()).is_ok();
                    is_valid.then(|| ask(s, &query(form)))
                };
                let expected = answer(("plain_", "IS 1"));
                for form in [("", ""), ("", "AND 1"), ("plain_", "AND 1")] {
                    assert_eq!(answer(form), expected, "{}", query(form));
                }
            }
        }
    }
}
