//! A session finds the first row of a long backlog without reading the backlog again.

use proptest::prelude::*;
use quorate::{Access, Isolation};
use quorate_sql::{ErrorKind, Session};

use crate::support::{ask, failure, lines, session};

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
        assert!(s.rows_read() - before < 400, "{} rows", s.rows_read() - before);
    }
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
