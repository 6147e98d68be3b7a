//! Write sets that are decoded once: certification and apply give the same as with the bytes.

use std::sync::Arc;

use crate::support::captured;
use quorate_engine::{
    Access, Certified, CommitError, Database, DatabaseParams, Index, Isolation, Refusal,
    Reservations, Submission, Tail,
};
use quorate_kit::Random;
use quorate_kit::doubles::Capture;
use quorate_schema::bytes::{Reader, Writer};
use quorate_schema::{Dictionary, Value};

const DDL: &str = "declare database once;
    class Thing { unsigned<4> number; string text; unique tree<number> by_number; };";

/// The same images, with one more key each.
const NEWER: &str = "declare database once;
    class Thing { unsigned<4> number; string text; unique tree<number> by_number;
        tree<text> by_text; };";

fn open() -> (Database, Arc<Capture>) {
    captured::open(DDL, DatabaseParams::default())
}

/// A transaction that gives the thing with this number a text, and inserts it if it is missing.
fn put((db, capture): &(Database, Arc<Capture>), number: u64, text: String) -> Submission {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    let values = [("number", Value::Unsigned(number)), ("text", Value::Text(text))];
    let by_number = db.lookup("Thing", "by_number").unwrap();
    match tx.look_up(&by_number, &[Value::Unsigned(number)]).unwrap() {
        Some((thing, _)) => tx.update_fields(thing, &values[1..]).unwrap(),
        None => drop(tx.insert_values("Thing", &values).unwrap()),
    }
    assert!(matches!(tx.commit(), Err(CommitError::InDoubt(_))));
    capture.take().unwrap()
}

fn encoded(submission: &Submission) -> Vec<u8> {
    let mut to = Writer::new();
    submission.encode(&mut to);
    to.finish()
}

#[test]
fn decoded_write_sets_get_the_verdicts_and_the_state_of_their_bytes() {
    let (node, mut random) = (open(), Random::xorshift53(7));
    let (once, plain) = (node.0.applier(), open().0.applier());
    let (mut certified, mut conflicts) = (Certified::default(), 0);
    let mut reservations = [Reservations::new(10), Reservations::new(10)];
    for round in 0..300 {
        let (mut tail, mut log) = (Tail::new(once.applied().next()), Vec::new());
        for step in 0..=random.below(6) {
            let sent = encoded(&put(&node, random.below(12), format!("{round} {step}")));
            let (submission, decoded) = once.decode_submission(&mut Reader::new(&sent)).unwrap();
            assert_eq!(encoded(&submission), sent);
            let asked = (&submission, &decoded);
            let verdict = once.certify_decoded(&tail, asked, &mut reservations[0], round);
            let expected = plain.certify_fairly(&tail, &submission, &mut reservations[1], round);
            assert_eq!(verdict.map(|()| decoded.footprint().clone()), expected);
            if expected.is_err() {
                assert_eq!(once.rival_of_decoded(&tail, asked), plain.rival(&tail, &submission));
                conflicts += 1;
                continue;
            }
            tail.observe(tail.next(), decoded.footprint());
            certified.keep(tail.last(), decoded);
            log.push(submission.write_set);
        }
        match random.below(4) {
            0 => log.clear(), // the log did not take them
            1 => log = vec![put(&node, 12, format!("{round}")).write_set], // another leader's
            _ => {}
        }
        for bytes in log {
            let index = once.applied().next();
            if random.below(2) == 0 {
                once.apply_certified(index, &bytes, &mut certified).unwrap();
                plain.apply(index, &bytes).unwrap();
            } else {
                once.apply_certified_batch(index, Some(&bytes), &[], &mut certified).unwrap();
                plain.apply_batch(index, Some(&bytes), &[]).unwrap();
            }
        }
        once.publish();
        assert_eq!(once.digest(&[]), plain.digest(&[]), "round {round}");
        assert!(certified.count() <= 6, "applied write sets are dropped");
    }
    assert!(conflicts > 50, "only {conflicts} conflicts");
}

#[test]
fn a_write_set_that_was_decoded_under_an_older_dictionary_is_decoded_again() {
    let node = open();
    let (applier, mut certified) = (node.0.applier(), Certified::default());
    let submission = put(&node, 1, "one".into());
    let decoded = applier.decode(&submission.write_set).unwrap();
    let newer = Dictionary::parse(NEWER).unwrap().numbered_like(applier.dictionary()).unwrap();
    applier.switch_schema(Index(1), &Arc::new(newer)).unwrap();
    let (tail, mut reservations) = (Tail::new(Index(2)), Reservations::new(10));
    let verdict = applier.certify_decoded(&tail, (&submission, &decoded), &mut reservations, 0);
    assert_eq!(verdict, Err(Refusal::Conflict));
    certified.keep(Index(2), decoded);
    let applied = applier.apply_certified(Index(2), &submission.write_set, &mut certified);

    let plain = open().0.applier();
    plain.switch_schema(Index(1), applier.dictionary()).unwrap();
    assert_eq!(applied, plain.apply(Index(2), &submission.write_set));
    assert_eq!(applier.digest(&[]), plain.digest(&[]));
}

#[test]
fn no_more_than_sixteen_mebibytes_are_kept() {
    let node = open();
    let (applier, mut certified) = (node.0.applier(), Certified::default());
    let bytes = put(&node, 1, "x".repeat(60_000)).write_set;
    for index in 1..=400 {
        certified.keep(Index(index), applier.decode(&bytes).unwrap());
    }
    let kept = certified.count();
    assert!(((15 << 20)..=(16 << 20)).contains(&(kept * bytes.len())), "{kept} are kept");
    applier.apply_certified(Index(1), &bytes, &mut certified).unwrap();
    certified.keep(Index(401), applier.decode(&bytes).unwrap());
    assert_eq!(certified.count(), kept, "the applied one made room");
}

#[test]
fn damaged_submissions_get_the_errors_of_the_plain_decoder() {
    let node = open();
    let (applier, sound) = (node.0.applier(), encoded(&put(&node, 1, "one".into())));
    for at in 0..sound.len() {
        let mut flipped = sound.clone();
        flipped[at] ^= 0x41;
        for bytes in [&sound[..at], &flipped] {
            let once = applier.decode_submission(&mut Reader::new(bytes));
            let plain = Submission::decode(&mut Reader::new(bytes), applier.dictionary());
            assert_eq!(once.map(|(read, _)| encoded(&read)), plain.map(|read| encoded(&read)));
        }
    }
}
