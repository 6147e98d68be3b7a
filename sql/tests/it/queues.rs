//! A session finds the first row of a long backlog without reading the backlog.

use proptest::prelude::*;
use quorate::{Access, Isolation};
use quorate_sql::{ErrorKind, Session};

use crate::support::{ask, failure, lines, session, warnings};

const NEXT: &str = "SELECT id FROM job WHERE state = 'new' ORDER BY id LIMIT 1";

/// The first half of the jobs is done. Their places are not in the order of their ids.
fn queue(jobs: u64) -> Session {
    let mut s = session("");
    let script = format!(
        "CREATE TABLE job (id INTEGER PRIMARY KEY, state TEXT, at INT, note TEXT);
         CREATE TABLE log (id INT);
         CREATE INDEX by_state ON job (state);
         CREATE INDEX by_at ON job (at DESC);
         WITH s(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM s LIMIT {jobs}),
              n(id) AS (SELECT 1 + i * 7919 % {jobs} FROM s)
         INSERT INTO job SELECT id, iif(id > {jobs} / 2, 'new', 'done'), id / 3, '' FROM n;"
    );
    s.execute_script(&script).unwrap();
    s
}

#[test]
fn emptying_a_queue_reads_few_rows_for_each_job() {
    let s = &mut queue(10_000);
    let producer = &mut Session::new(s.database()).unwrap();
    assert_eq!(ask(s, NEXT), "5001");
    let claim = format!("UPDATE job SET state = 'done' WHERE id = ({NEXT}) RETURNING id");
    for job in 5001..5200 {
        ask(producer, "INSERT INTO job (state) VALUES ('new')");
        let before = s.rows_read();
        assert_eq!(ask(s, NEXT), job.to_string());
        assert_eq!(ask(s, &claim), job.to_string());
        assert!(s.rows_read() - before <= 3, "{} rows", s.rows_read() - before);
    }
}

#[test]
fn other_spellings_of_a_queue_read_few_rows() {
    let script = "CREATE TABLE job (
            id INTEGER PRIMARY KEY AUTOINCREMENT, state TEXT, queue INT, at INT, taken REAL);
        CREATE INDEX by_state ON job (state);
        CREATE INDEX by_queue ON job (queue, state);
        CREATE INDEX by_taken ON job (queue, taken);
        CREATE INDEX by_at ON job (state, at);
        WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000)
        INSERT INTO job SELECT i, iif(i > 1000, 'new', 'done'), i % 3, nullif(i % 7, 0),
            iif(i > 1000, NULL, i) FROM n";
    let s = &mut session("");
    s.execute_script(script).unwrap();
    for (query, expected) in [
        ("rowid FROM job WHERE state = 'new' ORDER BY rowid LIMIT 1", "1001"),
        ("min(id) FROM job WHERE state = 'new' AND queue + 1 < 3", "1002"),
        ("coalesce(min(id), 0) + 1 FROM job", "2"),
        ("id FROM job WHERE queue IN (0, 1) AND state IN ('new', 'x') ORDER BY id LIMIT 1", "1002"),
        ("id FROM job WHERE queue IN (0, 1) AND taken IS NULL ORDER BY id LIMIT 1", "1002"),
        ("id FROM job WHERE state = 'new' ORDER BY id NULLS LAST LIMIT 1", "1001"),
        ("id FROM job WHERE state = 'new' ORDER BY at NULLS LAST, id LIMIT 1", "1002"),
        ("id FROM job WHERE state = 'new' ORDER BY at DESC NULLS FIRST, id DESC LIMIT 1", "1995"),
        ("sum(EXISTS (SELECT 1 FROM job WHERE at = column1)) FROM (VALUES (1), (2), (3))", "3"),
    ] {
        for form in ["SELECT @", "UPDATE job SET at = at + 0 WHERE id = (SELECT @) RETURNING id"] {
            let (sql, before) = (form.replace('@', query), s.rows_read());
            assert_eq!(ask(s, &sql), expected, "{sql}");
            assert!(s.rows_read() - before <= 10, "{sql}: {} rows", s.rows_read() - before);
        }
    }
    assert_eq!(failure(s, "UPDATE job SET rowid = 0 WHERE id = 1").kind(), ErrorKind::Refused);
}

#[test]
fn an_older_snapshot_and_own_writes_have_their_own_first_row() {
    let s = &mut queue(2000);
    let mut connection = s.database().connect().unwrap();
    let older = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    ask(s, "UPDATE job SET state = 'done' WHERE id <= 1100");
    assert_eq!(ask(s, NEXT), "1101");
    let found = s.query_in(&older, NEXT, ()).unwrap().into_vec().unwrap();
    assert_eq!(lines(&found, " "), ["1001"]);
    for change in ["state = 'new' WHERE id = 7", "id = -7 WHERE id = 1500"] {
        assert_eq!(ask(s, NEXT), "1101");
        ask(s, "BEGIN");
        ask(s, &format!("UPDATE job SET {change}"));
        assert!(ask(s, NEXT).ends_with('7'));
        ask(s, "ROLLBACK");
    }
    ask(s, "BEGIN");
    ask(s, "DELETE FROM job WHERE id = 1101");
    assert_eq!(ask(s, NEXT), "1102");
    ask(s, "ROLLBACK");
    assert_eq!(ask(s, NEXT), "1101");
}

#[test]
fn a_serializable_transaction_conflicts_with_a_new_first_row() {
    for (jobs, change, conflicts) in [
        (2000, "state = 'new' WHERE id = 7", true),
        (2000, "id = -7 WHERE id = 1999", true),
        (2000, "note = 'old' WHERE id = 7", false),
        (200, "note = 'old' WHERE id = 7", false),
    ] {
        let s = &mut queue(jobs);
        ask(s, NEXT);
        ask(s, "BEGIN SERIALIZABLE");
        ask(s, &format!("INSERT INTO log {NEXT}"));
        ask(&mut Session::new(s.database()).unwrap(), &format!("UPDATE job SET {change}"));
        if conflicts {
            assert_eq!(failure(s, "COMMIT").kind(), ErrorKind::Conflict, "{change}");
        } else {
            ask(s, "COMMIT");
        }
    }
}

/// Each finds job 1001 first, and would find an appended job last.
const FORMS: &[&str] = &[
    "state = 'waiting for a worker' ORDER BY id",
    "state = 'waiting for a worker' AND id > 0 ORDER BY id",
    "state IN ('waiting for a worker', 'retry') ORDER BY id",
    "state = 'retry' OR state = 'waiting for a worker' ORDER BY id",
    "taken IS NULL ORDER BY id",
    "since IS NULL ORDER BY id",
    "priority >= 0 ORDER BY priority, id",
];
const APPEND: &str = "INSERT INTO job (state, priority) VALUES ('waiting for a worker', 0)";

fn backlog(key: &str) -> Session {
    let mut s = session("");
    let script = format!(
        "CREATE TABLE job (id {key}, state TEXT, taken INT, since REAL, priority INT, note TEXT);
         CREATE INDEX by_state ON job (state);
         CREATE INDEX by_taken ON job (taken);
         CREATE INDEX by_since ON job (since);
         CREATE INDEX by_priority ON job (priority);
         WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000)
         INSERT INTO job SELECT NULL, iif(i > 1000, 'waiting for a worker', 'done'),
           iif(i > 1000, NULL, i), iif(i > 1000, NULL, i), i <= 1000, '' FROM n;"
    );
    s.execute_script(&script).unwrap();
    s
}

#[test]
fn a_claim_reads_few_rows_and_conflicts_only_with_an_earlier_job() {
    let revive = "UPDATE job SET state = 'waiting for a worker', taken = NULL, since = NULL, \
                  priority = 0 WHERE id = 7";
    let finish = "UPDATE job SET state = 'done', taken = 7, since = 7, priority = 1 WHERE id = 7";
    // A subquery leaves a query to SQLite's machine.
    let both = FORMS.iter().flat_map(|form| [("job", *form), ("(SELECT * FROM job)", *form)]);
    let either = ("job", "taken IS NULL OR state = 'retry' AND priority < 5 ORDER BY id");
    for key in ["INTEGER PRIMARY KEY", "INTEGER PRIMARY KEY AUTOINCREMENT"] {
        let other = &mut backlog(key);
        for (table, form) in both.clone().chain([either]) {
            let next = format!("SELECT id FROM {table} WHERE {form} LIMIT 1");
            let claim = format!("UPDATE job SET note = 'mine' WHERE id = ({next}) RETURNING id");
            for (change, conflicts) in [(APPEND, false), (revive, true)] {
                let s = &mut Session::new(other.database()).unwrap();
                ask(s, "BEGIN IMMEDIATE");
                assert_eq!(ask(s, &claim), "1001", "{key}: {next}");
                assert!(s.rows_read() <= 3, "{key}: {next} read {} rows", s.rows_read());
                ask(other, change);
                let lost = s.execute("COMMIT", ()).err().map(|error| error.kind());
                assert_eq!(lost, conflicts.then_some(ErrorKind::Conflict), "{key}: {next}");
            }
            ask(other, finish);
        }
    }
}

#[test]
fn a_read_by_autoid_conflicts_with_an_insert_only_if_it_reaches_the_new_number() {
    for (rest, conflicts) in [
        ("WHERE id = 2", false),
        ("ORDER BY id LIMIT 2", false),
        ("WHERE id = 3", true),
        ("WHERE id <= 3", true),
        ("ORDER BY id LIMIT 3", true),
        ("ORDER BY id DESC LIMIT 1", true),
    ] {
        let s = &mut session("");
        let script = format!(
            "CREATE TABLE job (id INTEGER PRIMARY KEY AUTOINCREMENT, n INT);
             INSERT INTO job (n) VALUES (0), (0);
             BEGIN IMMEDIATE; SELECT id FROM job {rest}; UPDATE job SET n = 1 WHERE id = 1"
        );
        s.execute_script(&script).unwrap();
        let other = &mut Session::new(s.database()).unwrap();
        assert_eq!(ask(other, "INSERT INTO job (n) VALUES (0) RETURNING id"), "3");
        assert_eq!(s.execute("COMMIT", ()).is_err(), conflicts, "{rest}");
    }
}

#[test]
fn a_slow_query_on_an_index_without_the_key_warns_once_with_the_remedy() {
    let s = &mut session(
        "class job { int8 id; string state; unique tree<id> primary_key; tree<state> by_state; };",
    );
    let numbers = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 10000)";
    ask(s, &format!("{numbers} INSERT INTO job SELECT i, iif(i > 5000, 'new', 'done') FROM n"));
    let mut remedy = String::new();
    for slow in
        [NEXT, "SELECT id FROM (SELECT * FROM job) WHERE state > 'e' ORDER BY state, id LIMIT 1"]
    {
        let s = &mut Session::new(s.database()).unwrap();
        let told = warnings(s);
        ask(s, "SELECT id FROM job WHERE state = 'done' ORDER BY id LIMIT 5000");
        assert_eq!(told.try_iter().count(), 0);
        assert_eq!([ask(s, slow), ask(s, slow)], ["5001", "5001"]);
        let [warning] = &Vec::from_iter(told.try_iter())[..] else { panic!("{slow}") };
        remedy = warning.split_once("Run ").unwrap().1.to_owned();
    }
    ask(s, &remedy);
    let before = s.rows_read();
    assert_eq!((ask(s, NEXT), s.rows_read() - before), ("5001".into(), 1));
}

#[test]
fn a_slow_query_between_two_indexes_names_the_index_for_both() {
    let s = &mut queue(10_000);
    let told = warnings(s);
    ask(s, "SELECT id FROM job WHERE state = 'new' ORDER BY at LIMIT 1");
    assert!(told.try_recv().unwrap().ends_with(r#"("state", "at")"#));
}

#[test]
fn nan_holds_up_no_range_of_a_merge() {
    let s = &mut session("class t { int8 k; nullable double r; tree<k, r> by_both; };");
    let mut connection = s.database().connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    for (k, r) in [(1, f64::NAN), (1, 9.0), (2, 1.0)] {
        tx.insert_values("t", &[("k", k.into()), ("r", r.into())]).unwrap();
    }
    tx.commit().unwrap();
    for sql in [
        "SELECT max(r) FROM t WHERE k IN (1, 2)",
        "SELECT r FROM (SELECT * FROM t) WHERE k IN (1, 2) AND r > 0 ORDER BY r DESC LIMIT 1",
        "SELECT r FROM t WHERE k = 1 AND r > 0 OR k = 2 AND r > 0 ORDER BY r DESC LIMIT 1",
    ] {
        assert_eq!(ask(s, sql), "9.0", "{sql}");
    }
}

fn change() -> impl Strategy<Value = String> {
    (0..8, 0..3200, 0..200).prop_map(|(kind, id, count)| {
        let some = format!("WHERE id BETWEEN {id} AND {id} + {count}");
        match kind {
            0 => format!("UPDATE job SET state = 'new' WHERE id = {id}"),
            1 => format!("UPDATE OR IGNORE job SET id = {id} - 4000 WHERE id = {id}"),
            2 => format!("UPDATE job SET at = nullif({count}, 0) * 9 WHERE id = {id}"),
            3 => format!("UPDATE job SET state = 'done' {some}"),
            4 => format!("DELETE FROM job {some}"),
            5 => format!("INSERT OR REPLACE INTO job VALUES ({id}, 'new', NULL, '')"),
            6 => "INSERT INTO job (state, at) SELECT 'new', at FROM job LIMIT 70".to_owned(),
            _ => format!("DELETE FROM job WHERE id IN ({NEXT}{})", count % 2),
        }
    })
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5))]

        #[test]
        fn the_first_rows_follow_all_changes(changes in prop::collection::vec(change(), 40)) {
            let s = &mut queue(3000);
            let writer = &mut Session::new(s.database()).unwrap();
            for change in changes {
                ask(writer, &change);
                for order in ["id", "id DESC", "at, id", "at DESC, id"] {
                    for state in ["new", "done"] {
                        // The plus keeps an index from being used.
                        let query = |plus| {
                            format!("SELECT id FROM job WHERE {plus}state = '{state}' \
                                     ORDER BY {plus}{order} LIMIT 2")
                        };
                        let (fast, plain) = (query(""), query("+"));
                        prop_assert_eq!(ask(s, &fast), ask(s, &plain), "{}", fast);
                    }
                }
            }
        }
    }
}
