//! The estimate of a write set's work follows its records, and the old images that it rewrites.

use crate::support::captured;
use quorate_engine::{Access, DatabaseParams, Isolation, Transaction, effort_us};
use quorate_kit::doubles::apply;
use quorate_schema::Value;

const DDL: &str = "declare database work;
    class Thing { unsigned<4> number; signed<8> count; string text;
        unique tree<number> by_number; };";

/// The estimates for inserting these things, for adding to each, and for deleting them.
fn efforts(things: u64, text_bytes: usize) -> [u64; 3] {
    let (database, capture) = captured::open(DDL, DatabaseParams::default());
    let mut connection = database.connect().unwrap();
    let mut effort = |write: &dyn Fn(&Transaction<'_>)| {
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        write(&tx);
        let _in_doubt = tx.commit();
        let submission = capture.take().unwrap();
        let effort = database.applier().effort_us(&submission.write_set);
        apply(&database, &submission);
        effort
    };
    let all = |tx: &Transaction<'_>| -> Vec<_> {
        tx.cursor("Thing", "by_number").unwrap().rows().map(|(handle, _)| handle).collect()
    };
    let insert = |tx: &Transaction<'_>| {
        for number in 0..things {
            let (number, text) = (Value::Unsigned(number), Value::Text("x".repeat(text_bytes)));
            let values = [("number", number), ("count", Value::Signed(0)), ("text", text)];
            tx.insert_values("Thing", &values).unwrap();
        }
    };
    [
        effort(&insert),
        effort(&|tx| all(tx).into_iter().for_each(|it| tx.add(it, "count", 1).unwrap())),
        effort(&|tx| all(tx).into_iter().for_each(|it| tx.delete(it).unwrap())),
    ]
}

#[test]
fn many_short_records_are_long_work_and_one_long_record_is_not() {
    let many = efforts(5_000, 0);
    assert!(many.iter().all(|effort| (15_000..20_000).contains(effort)), "{many:?}");
    let one = efforts(1, 1 << 20);
    assert!(one.iter().all(|effort| *effort < 5_000), "{one:?}");
}

#[test]
fn a_small_write_set_for_long_records_is_long_work() {
    let long = efforts(60, 300_000);
    assert!(long.iter().all(|effort| *effort > 15_000), "{long:?}");
}

#[test]
fn any_bytes_have_an_estimate() {
    let (database, _) = captured::open(DDL, DatabaseParams::default());
    for (byte, length) in [0, 1, 3, 0xff].into_iter().zip([5_000, 70_000, 60, 9_000]) {
        let bytes = vec![byte; length];
        assert_eq!(database.applier().effort_us(&bytes), effort_us(&bytes));
    }
}
