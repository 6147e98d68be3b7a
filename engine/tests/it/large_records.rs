//! Large records: updates that keep long values, compared with a model and with whole images.
//!
//! One database commits alone. Its write sets also go to a node that sends patches, and to a node
//! that sends whole images, as beside the first release.

use quorate_engine::{
    Access, Database, DatabaseParams, Handle, Index, Isolation, Transaction, WriteSet,
};
use quorate_kit::Random;
use quorate_kit::doubles::Capture;
use quorate_schema::bytes::Writer;
use quorate_schema::{Dictionary, MAX_VARIABLE_BYTES, Value};

use crate::support::captured;

const DDL: &str = "declare database large;
class Doc { unsigned<8> n; nullable string text; string name; blob body; vector<ref<Doc>> links;
    nullable binary extra; tree<name> by_name; };";

const FIELDS: [&str; 6] = ["n", "text", "name", "body", "links", "extra"];

fn value(field: usize, random: &mut Random) -> Value {
    let bytes = vec![b'a' + random.below(2) as u8; *random.pick(&[0, 9, 600, 5000, 20_000])];
    match field {
        0 => random.below(100).into(),
        1 | 5 if random.one_in(5) => Value::Null,
        1 | 2 => String::from_utf8(bytes).unwrap().into(),
        4 => Value::List(vec![Value::Ref(Handle::NOTHING); random.below(3) as usize]),
        _ => Value::Bytes(bytes),
    }
}

type Model = Vec<(Handle, Vec<Value>)>;

/// Some writes, chosen by `seed`. Gives the model after them.
fn write(tx: &Transaction<'_>, mut model: Model, seed: u64) -> Model {
    let random = &mut Random::xorshift53(seed);
    for _ in 0..1 + random.below(5) {
        let at = random.below(5) as usize;
        let Some((handle, values)) = model.get_mut(at) else {
            let values: Vec<Value> = (0..FIELDS.len()).map(|at| value(at, random)).collect();
            model.push((tx.insert_many("Doc", &FIELDS, [&values]).unwrap()[0], values));
            continue;
        };
        match random.below(12) {
            0 => tx.delete(model.swap_remove(at).0).unwrap(),
            1 => assert_eq!(tx.record(*handle).unwrap().unwrap().view().values(), *values),
            2 | 3 => {
                tx.add(*handle, "n", 1).unwrap();
                let Value::Unsigned(n) = &mut values[0] else { unreachable!() };
                *n += 1;
            }
            4 => {
                let savepoint = tx.savepoint();
                tx.update_fields(*handle, &[("body", value(3, random))]).unwrap();
                tx.rollback_to(&savepoint).unwrap();
            }
            choice => {
                let field = random.below(FIELDS.len() as u64) as usize;
                values[field] = value(field, random);
                let written = if choice == 5 { 0..FIELDS.len() } else { field..field + 1 };
                let changes: Vec<_> = written.map(|at| (FIELDS[at], values[at].clone())).collect();
                tx.update_fields(*handle, &changes).unwrap();
            }
        }
    }
    model
}

/// Gives the number of write sets with patches.
pub(crate) fn run(seed: u64, params: &DatabaseParams) -> usize {
    let alone = Database::open("large", Dictionary::parse(DDL).unwrap(), params.clone()).unwrap();
    let nodes = [(); 2].map(|()| captured::open(DDL, params.clone()));
    nodes[0].1.allow_patches();
    let (mut model, mut patched, mut random) = (Model::new(), 0, Random::xorshift53(seed));
    for _ in 0..40 {
        let (seed, before) = (random.below(u64::MAX), model.clone());
        let body = |tx: &Transaction<'_>| Ok(write(tx, before.clone(), seed));
        let committed;
        (model, committed) =
            alone.connect().unwrap().transact_committed(Isolation::Snapshot, body).unwrap();
        model.iter_mut().for_each(|(handle, _)| *handle = committed.resolve(*handle).unwrap());
        for (at, (node, capture)) in nodes.iter().enumerate() {
            drop(node.transact(Isolation::Snapshot, body));
            let (Some(sent), applier) = (capture.take(), node.applier()) else { continue };
            assert!(at == 0 || sent.write_set[0] == 2, "the first release could not read it");
            patched += usize::from(sent.write_set[0] == 3);
            applier.apply(applier.applied().next(), &sent.write_set).unwrap();
            let shown = node.state_hash();
            match random.below(6) {
                0 => assert_eq!(applier.state_hash(), alone.state_hash()),
                1 => drop(applier.image_stream()),
                _ => {}
            }
            assert_eq!(node.state_hash(), shown, "nothing is published yet");
            applier.publish();
            if random.one_in(10) {
                applier.install(&alone.applier().image().bytes).unwrap();
            }
            assert_eq!(node.state_hash(), alone.state_hash());
        }
        let mut connection = alone.connect().unwrap();
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        for (handle, values) in &model {
            assert!(tx.record(*handle).unwrap().unwrap().view().values() == *values, "{handle}");
        }
        alone.check().unwrap();
    }
    nodes.iter().for_each(|(node, _)| node.check().unwrap());
    patched
}

#[test]
fn patches_give_the_records_and_hashes_that_whole_images_give() {
    let patched: usize = (1..=30).map(|seed| run(seed, &DatabaseParams::default())).sum();
    assert!(patched > 300, "only {patched} write sets had patches");
}

/// A node with one record that has a body of `bytes` bytes.
fn node_with(bytes: usize) -> (Database, std::sync::Arc<Capture>, Handle) {
    let (node, capture) = captured::open(DDL, DatabaseParams::default());
    capture.allow_patches();
    let body = [("body", Value::Bytes(vec![7; bytes]))];
    node.transact(Isolation::Snapshot, |tx| tx.insert_values("Doc", &body)).unwrap_err();
    let applier = node.applier();
    applier.apply(applier.applied().next(), &capture.take().unwrap().write_set).unwrap();
    applier.publish();
    let first = node.transact(Isolation::Snapshot, |tx| Ok(tx.scan("Doc")?.next().unwrap().0));
    (node, capture, first.unwrap())
}

#[test]
fn a_small_field_travels_without_the_large_one_and_damage_to_it_is_harmless() {
    let (node, capture, handle) = node_with(100_000);
    let update = |tx: &Transaction<'_>| tx.update_fields(handle, &[("n", 5_u64.into())]);
    node.transact(Isolation::Snapshot, update).unwrap_err();
    let sent = capture.take().unwrap().write_set;
    assert!(sent.len() < 150, "{} bytes", sent.len());
    let mut applied = 0;
    for (at, flip) in (0..sent.len()).flat_map(|at| [1, 2, 6, 128].map(|flip| (at, flip))) {
        let mut damaged = sent.to_vec();
        damaged[at] ^= flip;
        if WriteSet::decode(&damaged, node.dictionary()).is_ok() {
            let (other, ..) = node_with(5000);
            let applier = other.applier();
            applied += usize::from(applier.apply(applier.applied().next(), &damaged).is_ok());
            applier.publish();
            other.check().unwrap();
        }
    }
    assert!(applied > 0, "a changed number is a valid patch");
}

#[test]
fn kept_values_count_for_the_limit_of_a_record() {
    let (node, _, handle) = node_with(MAX_VARIABLE_BYTES - 100);
    let longer = [("extra", Value::Bytes(vec![1; 100]))];
    let refused = node.transact(Isolation::Snapshot, |tx| tx.update_fields(handle, &longer));
    assert!(format!("{refused:?}").contains("TooLong"), "{refused:?}");
}

#[test]
fn more_large_records_than_stay_unhashed_have_the_right_hash() {
    let db = Database::open("large", Dictionary::parse(DDL).unwrap(), DatabaseParams::default());
    let (db, body) = (db.unwrap(), [Value::Bytes(vec![7; 17_000])]);
    db.transact(Isolation::Snapshot, |tx| tx.insert_many("Doc", &["body"], vec![&body; 600]))
        .unwrap();
    db.check().unwrap();
    let add = |tx: &Transaction<'_>| tx.scan("Doc")?.try_for_each(|(one, _)| tx.add(one, "n", 1));
    db.transact(Isolation::Snapshot, add).unwrap();
    db.check().unwrap();
}

/// No transaction sends this: an addition to its own insert becomes a part of the inserted image.
#[test]
fn an_addition_to_an_insert_of_the_same_write_set_is_refused() {
    let ddl = "declare database large; class Doc { unsigned<8> n; blob body; };";
    let (node, capture) = captured::open(ddl, DatabaseParams::default());
    let body = [("body", Value::Bytes(vec![7; 20_000]))];
    node.transact(Isolation::Snapshot, |tx| tx.insert_values("Doc", &body)).unwrap_err();
    let sent = capture.take().unwrap().write_set;
    let mut forged = Writer::with_capacity(0);
    forged.u32(1); // additions
    forged.u32(0); // its class
    forged.u64(1); // the place of the insert
    forged.u64(1); // its creation: the log index of this write set
    forged.u32(1); // operations
    forged.u32(0); // the field
    forged.u8(0); // a sum
    forged.u128(5);
    let forged = [&sent[..sent.len() - 4], &forged.finish()[..]].concat();

    let error = node.applier().apply(Index(1), &forged).unwrap_err();
    assert!(error.to_string().contains("an addition to a record that is not there"), "{error}");
    node.check().unwrap();
}
