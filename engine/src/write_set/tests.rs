//! Write sets that are too large to be decoded with their keys.

#![allow(clippy::unwrap_used)]

use quorate_schema::Value;
use quorate_schema::bytes::Writer;

use super::*;
use crate::keys::{entry_bytes, record_bytes};
use crate::{Database, DatabaseParams, ReadSet};

const SCHEMA: &str = "declare database d;
    class A { signed<8> k; string name; unique tree<k> by_k; hash<name> by_name; };";

const COUNT: i64 = 2 * KEYED_INSERTS_MAX as i64 + 5;

fn open() -> Database {
    Database::open("d", Dictionary::parse(SCHEMA).unwrap(), DatabaseParams::default()).unwrap()
}

fn values(row: i64) -> [Value; 2] {
    [Value::Signed(row * 7919 % COUNT), Value::Text("n".repeat(row as usize % 40))]
}

fn draft(dictionary: &Dictionary, rows: impl Iterator<Item = i64>) -> Draft<'static> {
    let (mut draft, mut inserts) = (Draft::nothing(), Vec::new());
    for row in rows {
        let image = dictionary.layout(ClassId(0)).encode(dictionary, &values(row)).unwrap().image;
        let insert = Insert::new(dictionary, ClassId(0), image.into(), None);
        let entries: i64 = insert.added.iter().map(|key| entry_bytes(&key.bytes)).sum();
        draft.byte_delta += record_bytes(&insert.image) + entries;
        inserts.push(insert);
    }
    draft.inserts = super::Inserts::Many(inserts);
    draft.measure();
    draft
}

#[test]
fn a_large_write_set_holds_no_keys_and_has_the_same_footprint() {
    let dictionary = &Dictionary::parse(SCHEMA).unwrap();
    let mut draft = draft(dictionary, 0..COUNT);
    let bytes = draft.encode();
    let decoded = WriteSet::decode(&bytes, dictionary).unwrap();
    assert!(decoded.inserts.iter().all(|insert| insert.added.is_empty()));
    assert!(decoded.footprint(dictionary) == draft.write_set(dictionary).footprint(dictionary));
    let keys = draft.inserts.iter().flat_map(|insert| insert.added.iter());
    assert_eq!(decoded.unmade_key_bytes, keys.map(|key| key.bytes.len() as u64).sum::<u64>());
}

#[test]
fn a_large_write_set_is_applied_whole_or_not_at_all() {
    let (node, alone) = (open(), open());
    let (applier, dictionary) = (node.applier(), &Dictionary::parse(SCHEMA).unwrap());
    let empty = applier.state_hash();
    let first_key_again = draft(dictionary, (0..COUNT).chain([0])).encode();
    assert!(applier.apply(Index(1), &first_key_again).is_err());
    assert_eq!(applier.state_hash(), empty);
    applier.apply(Index(1), &draft(dictionary, 0..COUNT).encode()).unwrap();
    let insert = |tx: &crate::Transaction<'_>, [k, name]: [Value; 2]| {
        tx.insert_values("A", &[("k", k), ("name", name)]).map(drop)
    };
    alone
        .transact(Isolation::Snapshot, |tx| (0..COUNT).try_for_each(|row| insert(tx, values(row))))
        .unwrap();
    assert_eq!(applier.state_hash(), alone.applier().state_hash());
    applier.publish();
    let repeats = |row| node.transact(Isolation::Snapshot, |tx| insert(tx, values(row))).is_err();
    assert!([0, KEYED_INSERTS_MAX as i64, COUNT - 1].into_iter().all(repeats), "a key is missing");
}

#[test]
fn a_submission_has_one_wire_form() {
    let mut reads = ReadSet::default();
    reads.point(7);
    let submission = Submission {
        id: TransactionId { origin: 1, sequence: 2 },
        low_water: 1,
        snapshot: Index(0),
        isolation: Isolation::Serializable,
        write_set: Draft::nothing().encode().into(),
        reads,
        attempts: 3,
        series: 4,
    };
    let mut writer = Writer::new();
    submission.encode(&mut writer);
    assert_eq!(&*submission.encoded(), writer.as_slice());
}
