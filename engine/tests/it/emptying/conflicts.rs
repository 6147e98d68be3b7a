//! An emptying has the conflicts and the results of single deletes, whatever runs beside it.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_engine::{
    Access, Database, DatabaseParams, Error, Isolation, ReadSet, Refusal, Reservations, Submission,
    Tail, Transaction, WriteSet,
};
use quorate_kit::Random;
use quorate_kit::doubles::{Capture, apply};
use quorate_schema::Value;
use quorate_schema::bytes::{Reader, Writer};

use super::{MANY, delete_each, write};
use crate::support::captured;

const DDL: &str = "declare database d;
    class A { uint8 k; int8 n; unique tree<k> by_k; };
    class B { nullable ref<A> a; };";

fn open(allows_emptyings: bool) -> (Database, Arc<Capture>) {
    let (db, path) = captured::open(DDL, DatabaseParams::default());
    if allows_emptyings {
        path.allow_emptyings();
    }
    path.apply_to(&db);
    write(&db, |tx| tx.insert_many("A", &["k"], (0..MANY).map(|k| [k.into()])));
    path.stop_deciding();
    (db, path)
}

fn submission(
    (db, path): &(Database, Arc<Capture>),
    isolation: Isolation,
    body: impl FnOnce(&Transaction<'_>),
) -> Submission {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, isolation).unwrap();
    body(&tx);
    tx.insert_values("B", &[]).unwrap();
    tx.commit().unwrap_err();
    path.take().unwrap()
}

/// One operation on one of a few keys, half of which are there at first.
fn operate(tx: &Transaction<'_>, random: &mut Random) -> Result<(), Error> {
    let [key, other] = [(); 2].map(|()| Value::from(MANY - 2 + random.below(5)));
    let find = || tx.find_record("A", "by_k", std::slice::from_ref(&key));
    match random.below(12) {
        0..4 => tx.insert_values("A", &[("k", key.clone())]).map(drop),
        4 => tx.cursor("A", "by_k")?.seek(std::slice::from_ref(&key)).map(drop),
        5 => tx.count("A").map(drop),
        kind => find()?.map_or(Ok(()), |(record, _)| match kind {
            6 => tx.update_fields(record, &[("n", 7.into())]),
            7 => tx.update_fields(record, &[("k", other)]),
            8 => tx.add(record, "n", 1),
            9 => tx.delete(record),
            10 => tx.insert_values("B", &[("a", Value::Ref(record.reference()))]).map(drop),
            _ => Ok(()),
        }),
    }
}

fn any_submission(
    node: &(Database, Arc<Capture>),
    random: &mut Random,
    empties: bool,
) -> Submission {
    let isolation = *random.pick(&[Isolation::Snapshot, Isolation::Serializable]);
    submission(node, isolation, |tx| {
        if empties {
            delete_each(tx, "A", 1).unwrap();
        }
        let savepoint = tx.savepoint();
        let result = operate(tx, random);
        assert!(matches!(result, Ok(()) | Err(Error::UniqueViolation { .. })), "{result:?}");
        if random.one_in(5) {
            tx.rollback_to(&savepoint).unwrap();
        }
    })
}

/// The verdicts on all waiting transactions after each step, the records at the end, and the number
/// of emptyings in the log.
fn run(seed: u64, allows_emptyings: bool) -> (Vec<Vec<bool>>, Vec<Vec<Value>>, usize) {
    let (node, mut random) = (open(allows_emptyings), Random::xorshift53(seed));
    let (db, applier) = (&node.0, node.0.applier());
    let (mut tail, mut log) = (Tail::new(applier.applied().next()), VecDeque::new());
    let (mut waiting, mut verdicts, mut emptyings) = (Vec::new(), Vec::new(), 0);
    for step in 0..12 {
        for turn in 0..6 {
            let empties = turn == 0 && step % 3 == 1;
            waiting.push((empties, any_submission(&node, &mut random, empties)));
        }
        let certify = |it: &(bool, Submission)| applier.certify(&tail, &it.1).ok();
        let mut footprints = Vec::from_iter(waiting.iter().map(certify));
        verdicts.push(Vec::from_iter(footprints.iter().map(Option::is_some)));
        let emptying = (0..waiting.len()).find(|at| waiting[*at].0 && footprints[*at].is_some());
        let any = random.below(waiting.len() as u64) as usize;
        let at = emptying.filter(|_| random.one_in(4)).unwrap_or(any);
        if let Some(footprint) = footprints.swap_remove(at) {
            tail.observe(tail.next(), &footprint);
            emptyings += usize::from(WriteSet::has_emptying(&waiting[at].1.write_set));
            log.push_back(waiting.remove(at).1);
        }
        while !log.is_empty() && (step == 11 || !random.one_in(3)) {
            tail.settle(apply(db, &log.pop_front().unwrap()));
        }
        if step == 9 {
            applier.install(&applier.image().bytes).unwrap();
        }
    }
    db.check().unwrap();
    let rows = write(db, |tx| {
        Ok(tx.cursor("A", "by_k")?.rows().map(|(_, it)| it.view().values()).collect())
    });
    (verdicts, rows, emptyings)
}

fn compare(seeds: std::ops::Range<u64>) {
    let mut emptyings = 0;
    for seed in seeds.clone() {
        let (single, whole) = (run(seed, false), run(seed, true));
        for (step, (single, whole)) in single.0.iter().zip(&whole.0).enumerate() {
            assert_eq!(single, whole, "seed {seed}, step {step}");
        }
        assert!(single.1 == whole.1 && single.2 == 0, "seed {seed}");
        emptyings += whole.2;
    }
    assert!(emptyings > seeds.count() / 2, "only {emptyings} emptyings");
}

#[test]
fn verdicts_and_records_are_those_of_single_deletes() {
    compare(1..20);
}

#[test]
fn a_leader_certifies_an_emptying_whose_snapshot_it_has_not_applied() {
    let (node, leader) = (open(true), open(true).0.applier());
    let mut tail = Tail::new(leader.applied().next());
    let last = |tx: &Transaction<'_>| tx.scan("A").unwrap().last().unwrap().0;
    let insert = submission(&node, Isolation::Snapshot, |tx| {
        tx.insert_values("A", &[("k", MANY.into())]).unwrap();
    });
    tail.observe(apply(&node.0, &insert), &leader.certify(&tail, &insert).unwrap());
    let all = submission(&node, Isolation::Snapshot, |tx| delete_each(tx, "A", 1).unwrap());
    leader.certify(&tail, &all).unwrap();
    let add = submission(&node, Isolation::Snapshot, |tx| tx.add(last(tx), "n", 1).unwrap());
    tail.observe(tail.next(), &leader.certify(&tail, &add).unwrap());
    assert_eq!(leader.certify(&tail, &all), Err(Refusal::Conflict));
    assert_eq!(leader.rival(&tail, &all), Some(tail.last()));
}

#[test]
fn an_emptying_that_keeps_losing_has_its_records_reserved() {
    let (node, mut reservations) = (open(true), Reservations::new(1000));
    let all = submission(&node, Isolation::Snapshot, |tx| delete_each(tx, "A", 1).unwrap());
    let add =
        |tx: &Transaction<'_>| tx.add(tx.scan("A").unwrap().next().unwrap().0, "n", 1).unwrap();
    let tail = Tail::new(apply(&node.0, &submission(&node, Isolation::Snapshot, add)).next());
    let mut passes = |it: Submission, now| {
        node.0.applier().certify_fairly(&tail, &it, &mut reservations, now).is_ok()
    };
    for now in [0, 10] {
        assert!(!passes(Submission { attempts: 9, series: 1, ..all.clone() }, now));
    }
    assert!(!passes(submission(&node, Isolation::Snapshot, add), 11));
    assert!(passes(submission(&node, Isolation::Snapshot, |_| {}), 11));
}

#[test]
fn the_reads_of_an_older_release_conflict_with_any_emptying() {
    let (node, mut one_point) = (open(true), Writer::new());
    one_point.u32(1);
    one_point.u64(77);
    one_point.u32(0);
    let reads = ReadSet::decode(&mut Reader::new(&one_point.finish())).unwrap();
    let older = Submission { reads, ..submission(&node, Isolation::Serializable, |_| {}) };
    let applier = node.0.applier();
    let certify = || applier.certify(&Tail::new(applier.applied().next()), &older);
    certify().unwrap();
    apply(&node.0, &submission(&node, Isolation::Snapshot, |tx| delete_each(tx, "A", 1).unwrap()));
    assert_eq!(certify(), Err(Refusal::Conflict));
}

mod slow {
    #[test]
    fn many_more_runs_agree_with_single_deletes() {
        super::compare(20..200);
    }
}
