//! Single statements are serializable, and get their turn among other writers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate::{Isolation, Value};
use quorate_sql::{ErrorKind, Session};

use crate::support::{ask, failure, session, warnings};

const SEAT: &str = "class Seat { int8 seat; int8 guest; };";
/// Takes enough steps for the session to call its check.
const SLOW: &str = "(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c) \
                    SELECT i FROM c LIMIT 1 OFFSET 999)";

fn book(guest: &str) -> String {
    format!("INSERT INTO Seat SELECT 1, {guest} WHERE NOT EXISTS (SELECT 1 FROM Seat)")
}

#[test]
fn a_single_statement_is_serializable_unless_the_program_says_otherwise() {
    for (chosen, guests) in [(None, "7"), (Some(Isolation::Snapshot), "7, 1000")] {
        let mut slow = session(SEAT);
        let mut quick = Session::new(slow.database()).unwrap();
        chosen.into_iter().for_each(|isolation| slow.set_isolation(isolation));
        slow.set_interrupt_check(move || !ask(&mut quick, &book("7")).is_empty());
        ask(&mut slow, &book(SLOW));
        assert_eq!(ask(&mut slow, "SELECT guest FROM Seat ORDER BY 1"), guests);
    }
}

#[test]
fn a_transaction_that_begins_with_a_query_in_a_write_is_serializable() {
    let mut first = session(SEAT);
    let mut second = Session::new(first.database()).unwrap();
    for session in [&mut first, &mut second] {
        session.execute_script(&format!("BEGIN; {}", book("1"))).unwrap();
    }
    ask(&mut first, "COMMIT");
    assert_eq!(failure(&mut second, "COMMIT").kind(), ErrorKind::Conflict);
}

#[test]
fn a_slow_statement_gets_its_turn_among_quick_ones() {
    let mut slow = session(SEAT);
    let mut quick = Session::new(slow.database()).unwrap();
    let (told, is_done) = (warnings(&mut slow), AtomicBool::new(false));
    ask(&mut slow, "INSERT INTO Seat VALUES (1, 0), (2, 0)");
    // Without a turn, the quick session would commit during each run.
    slow.set_interrupt_check(|| {
        thread::sleep(std::time::Duration::from_millis(5));
        false
    });
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                ask(&mut quick, "UPDATE Seat SET guest = guest + 1 WHERE seat = 2");
            }
        });
        let sql = format!("UPDATE Seat SET guest = guest + {SLOW}");
        let changed: Vec<_> = (0..3).map(|_| slow.execute(&sql, ()).ok()).collect();
        is_done.store(true, Ordering::Relaxed);
        assert_eq!(changed, [Some(2); 3]);
    });
    assert_eq!(ask(&mut slow, "SELECT guest FROM Seat WHERE seat = 1"), "3000");
    assert_eq!(told.try_iter().count(), 0);
}

#[test]
fn a_statement_that_always_loses_its_reads_to_objects_commits_with_a_warning() {
    let mut session = session(SEAT);
    let (told, database) = (warnings(&mut session), session.database().clone());
    let rows: Vec<[Value; 2]> = (0..1000_i64).map(|n| [n.into(), 0_i64.into()]).collect();
    let insert = move |rows: &[[Value; 2]]| {
        let insert =
            |tx: &quorate::Transaction<'_>| tx.insert_many("Seat", &["seat", "guest"], rows);
        database.transact(Isolation::Snapshot, insert).unwrap();
    };
    insert(&rows);
    session.set_interrupt_check(move || {
        insert(&rows[..1]);
        false
    });
    assert_eq!(session.execute("DELETE FROM Seat WHERE seat + 0 = 5", ()).unwrap(), 1);
    assert!(told.try_recv().unwrap().contains("not as serializable"));
    let asks = "DELETE FROM Seat WHERE seat = (SELECT max(seat) FROM Seat)";
    assert_eq!(failure(&mut session, asks).kind(), ErrorKind::Conflict);
}
