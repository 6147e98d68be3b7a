//! Savepoints and attempts. The model is a list of the writes that were not taken back: a second
//! database does only those, and must show and commit the same.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use proptest::prelude::*;
use quorate_engine::{
    Access, CommitError, Connection, Cursor, Database, DatabaseParams, Error, Handle, Isolation,
    Record, Transaction,
};
use quorate_schema::{Dictionary, Value};

const DDL: &str = "declare database savepoints;
class A {
    unsigned<4> id; unsigned<4> rank; signed<8> sum; ref<A> next;
    unique tree<id> by_id; tree<rank> by_rank; hash<rank> of_rank;
};
local class Note { string text; list; };";

const IDS: u32 = 6;

#[derive(Clone, Copy, Debug)]
enum Write {
    Insert,
    Delete,
    Set(&'static str),
    Add,
    Max,
    Refer,
}

/// A write, the id of its record, and a number.
type Job = (Write, u32, u32);

#[derive(Clone, Debug)]
enum Step {
    Write(Job),
    Savepoint,
    RollBack(usize),
    Release(usize),
    /// 0 succeeds, 1 fails, 2 panics.
    Attempt(Vec<Step>, u8),
    Walk,
    Compare,
}

/// A database with the records 0, 2 and 4.
fn open() -> Connection {
    let dictionary = Dictionary::parse(DDL).unwrap();
    let db = Database::open("s", dictionary, DatabaseParams::default()).unwrap();
    for id in [0, 2, 4] {
        db.transact(Isolation::Snapshot, |tx| write(tx, (Write::Insert, id, 1))).unwrap();
    }
    db.connect().unwrap()
}

fn begin(con: &mut Connection) -> Transaction<'_> {
    con.begin(Access::ReadWrite, Isolation::Serializable).unwrap()
}

fn find(tx: &Transaction<'_>, id: u32) -> Result<Handle, Error> {
    let found = tx.find_record("A", "by_id", &[id.into()])?;
    found.map(|(handle, _)| handle).ok_or_else(|| Error::application("no such record"))
}

fn write(tx: &Transaction<'_>, (write, id, n): Job) -> Result<(), Error> {
    match write {
        Write::Insert => tx.insert_values("A", &[("id", id.into()), ("rank", n.into())]).map(drop),
        Write::Delete => tx.delete(find(tx, id)?),
        Write::Set(field) => tx.update_fields(find(tx, id)?, &[(field, n.into())]),
        Write::Add => tx.add(find(tx, id)?, "sum", n),
        Write::Max => tx.max(find(tx, id)?, "sum", n),
        Write::Refer => {
            tx.update_fields(find(tx, id)?, &[("next", Value::Ref(find(tx, n)?.reference()))])
        }
    }
}

/// The records by every index. References show as ids, since provisional numbers differ.
fn view(tx: &Transaction<'_>) -> Vec<Vec<Value>> {
    let show = |(_, record): (Handle, Record<'_>)| {
        let value = |field| record.value(field).unwrap();
        let is_next = |(other, _): &(Handle, _)| Value::Ref(other.reference()) == value("next");
        let next = tx.scan("A").unwrap().find(is_next).map(|(_, next)| next.value("id").unwrap());
        vec![value("id"), value("rank"), value("sum"), next.unwrap_or(Value::Null)]
    };
    let mut all = Vec::new();
    for index in ["by_id", "by_rank", "of_rank"] {
        let found = (0..IDS).filter_map(|key| tx.find_record("A", index, &[key.into()]).unwrap());
        all.extend(found.map(show));
        all.extend(tx.cursor("A", index).unwrap().rows().map(show));
    }
    all
}

struct Run<'t> {
    tx: &'t Transaction<'t>,
    /// Open across all steps.
    cursor: Cursor<'t>,
    kept: Vec<(Job, bool)>,
    model: Connection,
}

impl Run<'_> {
    fn steps(&mut self, steps: &[Step]) {
        let (tx, mut points) = (self.tx, Vec::new());
        for step in steps {
            match *step {
                Step::Write(job) => self.kept.push((job, write(tx, job).is_ok())),
                Step::Savepoint => points.push((tx.savepoint(), self.kept.len())),
                Step::RollBack(at) => {
                    points.truncate(at + 1);
                    let Some((point, kept)) = points.last() else { continue };
                    tx.rollback_to(point).unwrap();
                    self.kept.truncate(*kept);
                }
                Step::Release(at) => {
                    points.truncate(at + 1);
                    points.pop().into_iter().for_each(|(point, _)| tx.release(point).unwrap());
                }
                Step::Attempt(ref steps, end) => self.attempt(steps, end),
                Step::Walk => {
                    if let Some((handle, seen)) = self.cursor.next().or_else(|| self.cursor.first())
                    {
                        let now = tx.record(handle).unwrap().unwrap();
                        assert_eq!(seen.value("rank").unwrap(), now.value("rank").unwrap());
                    }
                }
                Step::Compare => drop(self.compare()),
            }
        }
    }

    fn attempt(&mut self, steps: &[Step], end: u8) {
        let (tx, kept) = (self.tx, self.kept.len());
        let body = || {
            self.steps(steps);
            match end {
                0 => Ok(0),
                1 => Err(1),
                _ => resume_unwind(Box::new(end)),
            }
        };
        let ended = match catch_unwind(AssertUnwindSafe(|| tx.attempt(body))) {
            Ok(Ok(ended) | Err(ended)) => ended,
            Err(panic) => *panic.downcast::<u8>().unwrap(),
        };
        assert_eq!(ended, end);
        if end > 0 {
            self.kept.truncate(kept);
        }
    }

    fn compare(&mut self) -> Transaction<'_> {
        let model = begin(&mut self.model);
        for (job, was_ok) in &self.kept {
            assert_eq!(write(&model, *job).is_ok(), *was_ok, "{job:?}");
        }
        assert_eq!((view(self.tx), self.tx.writes()), (view(&model), model.writes()));
        model
    }
}

fn step() -> impl Strategy<Value = Step> {
    use Write::*;
    let writes = vec![
        Insert,
        Insert,
        Delete,
        Set("id"),
        Set("rank"),
        Set("sum"),
        Set("sum"),
        Add,
        Add,
        Max,
        Refer,
    ];
    let leaf = prop_oneof![
        24 => (prop::sample::select(writes), 0..IDS, 0..IDS).prop_map(Step::Write),
        4 => Just(Step::Savepoint),
        3 => (0..4_usize).prop_map(Step::RollBack),
        1 => (0..4_usize).prop_map(Step::Release),
        2 => Just(Step::Walk),
        1 => Just(Step::Compare),
    ];
    leaf.prop_recursive(3, 64, 16, |inner| {
        let attempt = (prop::collection::vec(inner.clone(), 0..16), 0..3_u8);
        prop_oneof![4 => inner, 1 => attempt.prop_map(|(steps, end)| Step::Attempt(steps, end))]
    })
}

proptest! {
    #[test]
    fn writes_taken_back_leave_no_trace(
        steps in prop::collection::vec(step(), 0..60),
        is_serializable: bool,
    ) {
        let mut con = open();
        let isolation = if is_serializable { Isolation::Serializable } else { Isolation::Snapshot };
        let tx = con.begin(Access::ReadWrite, isolation).unwrap();
        let cursor = tx.cursor("A", "by_rank").unwrap();
        let mut run = Run { tx: &tx, cursor, kept: Vec::new(), model: open() };
        run.steps(&steps);
        run.compare().commit().unwrap();
        let expected = run.model.database().state_hash();
        drop(run);
        tx.commit().unwrap();
        con.database().check().unwrap();
        prop_assert_eq!(con.database().state_hash(), expected);
    }
}

#[test]
fn a_savepoint_counts_only_in_its_transaction_and_attempt() {
    let (mut con, mut other) = (open(), open());
    let (tx, other) = (begin(&mut con), begin(&mut other));
    let is_refused = |point: &_| matches!(tx.rollback_to(point), Err(Error::NoSavepoint));
    let (first, foreign, second) = (tx.savepoint(), other.savepoint(), tx.savepoint());
    let inner = tx.attempt(|| {
        write(&tx, (Write::Insert, 1, 1))?;
        assert!(is_refused(&second));
        Ok::<_, Error>(tx.savepoint())
    });
    assert!(is_refused(&inner.unwrap()) && is_refused(&foreign));
    assert_eq!(tx.writes(), 1);
    tx.rollback_to(&first).unwrap();
    assert!(is_refused(&second) && tx.release(second).is_err());
    tx.insert_values("Note", &[]).expect("no replicated write is left");
    tx.commit().unwrap();
}

#[test]
fn a_serializable_transaction_is_certified_by_the_writes_that_it_took_back() {
    type Probe = fn(&Transaction<'_>, Handle) -> Result<(), Error>;
    let refer: Probe = |tx, zero| {
        let values = [("id", 9_u32.into()), ("next", Value::Ref(zero.reference()))];
        tx.insert_values("A", &values).map(drop)
    };
    let cases: [(Probe, Job); 4] = [
        (|tx, _| write(tx, (Write::Insert, 1, 1)), (Write::Insert, 1, 1)),
        (|tx, zero| tx.add(zero, "sum", 1), (Write::Delete, 0, 0)),
        (|tx, zero| tx.delete(zero), (Write::Delete, 0, 0)),
        (refer, (Write::Delete, 0, 0)),
    ];
    for (probe, rival) in cases {
        for isolation in [Isolation::Serializable, Isolation::Snapshot] {
            let mut con = open();
            let (db, zero) = (con.database().clone(), find(&begin(&mut con), 0).unwrap());
            let tx = con.begin(Access::ReadWrite, isolation).unwrap();
            let point = tx.savepoint();
            probe(&tx, zero).unwrap();
            tx.rollback_to(&point).unwrap();
            write(&tx, (Write::Insert, 5, 5)).unwrap();
            db.transact(isolation, |tx| write(tx, rival)).unwrap();
            let expected = (isolation == Isolation::Serializable).then_some(CommitError::Conflict);
            assert_eq!(tx.commit().err(), expected, "{rival:?}");
        }
    }
}

#[test]
fn a_paused_rollback_brings_back_records_that_searches_have_passed() {
    let schema = "declare database d; class Job { int8 k; unique tree<k> by_k; };";
    let dictionary = Dictionary::parse(schema).unwrap();
    let db = Database::open("d", dictionary, DatabaseParams::default()).unwrap();
    let rows = (0..100_i64).map(|k| [Value::Signed(k * 37 % 100)]);
    db.transact(Isolation::Snapshot, |tx| tx.insert_many("Job", &["k"], rows.clone())).unwrap();
    let mut connection = db.connect().unwrap();
    let mut tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let take_first = |tx: &Transaction<'_>| {
        let (handle, job) = tx.cursor("Job", "by_k").unwrap().first().unwrap();
        tx.delete(handle).unwrap();
        job.value("k").unwrap()
    };
    for k in 0..90_i64 {
        let savepoint = tx.savepoint();
        (k..k + 5).for_each(|k| assert_eq!(take_first(&tx), k.into()));
        tx.pause();
        tx.rollback_to(&savepoint).unwrap();
        tx.resume().unwrap();
        assert_eq!(take_first(&tx), k.into());
    }
}

#[test]
fn repeated_updates_of_any_length_go_back_to_each_savepoint() {
    let ddl = "declare database d; class T { string text; list; };";
    let db =
        Database::open("d", Dictionary::parse(ddl).unwrap(), DatabaseParams::default()).unwrap();
    db.transact(Isolation::Snapshot, |tx| tx.insert_many("T", &[], [[], []])).unwrap();
    let texts = |tx: &Transaction<'_>| -> Vec<Value> {
        tx.scan("T").unwrap().map(|(_, record)| record.value("text").unwrap()).collect()
    };
    let (mut con, mut random) = (db.connect().unwrap(), quorate_kit::Random::new(1));
    let mut model = vec![Value::from(""); 2];
    for _ in 0..500 {
        let (tx, mut points) = (begin(&mut con), Vec::new());
        for step in 0..8 {
            assert_eq!(texts(&tx), model);
            match random.below(6) as usize {
                0 => points.push((tx.savepoint(), model.clone())),
                1 => {
                    let Some((point, then)) = points.last() else { continue };
                    tx.rollback_to(point).unwrap();
                    model.clone_from(then);
                }
                choice => {
                    let (handle, _) = tx.scan("T").unwrap().nth(choice % 2).unwrap();
                    model[choice % 2] = step.to_string().repeat(choice / 2).into();
                    tx.update_fields(handle, &[("text", model[choice % 2].clone())]).unwrap();
                }
            }
        }
        tx.commit().unwrap();
        db.check().unwrap();
    }
}
