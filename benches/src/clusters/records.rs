//! The records that clusters and disks are measured with: keys of 8 bytes, values of 100, the same
//! in every run.

use quorate::{Database, Dictionary, Error, Isolation, Lookup, Transaction, Value};

/// How many records one loading transaction inserts.
const LOAD_BATCH: u64 = 1_000;

/// The length of a value.
pub(crate) const VALUE_BYTES: usize = 100;

/// The schema of such a database; its records are found by an ordered index.
pub(crate) fn dictionary() -> Dictionary {
    let schema = "declare database bench;
        class Record { unsigned<8> key; binary<100> value; unique tree<key> by_key; };";
    Dictionary::parse(schema).expect("a constant")
}

/// The key of a record. Keys are distinct, and their order is unrelated to that of the numbers.
pub(crate) fn key(record: u64) -> u64 {
    quorate_kit::random::mix(record)
}

/// A value that differs from the one before it.
pub(crate) fn value(stamp: u64) -> [u8; VALUE_BYTES] {
    let mut value = [stamp as u8; VALUE_BYTES];
    value[..8].copy_from_slice(&stamp.to_le_bytes());
    value
}

/// Inserts the first `records` records, many in a transaction.
pub(crate) fn load(database: &Database, records: u64) -> Result<(), Error> {
    for first in (0..records).step_by(LOAD_BATCH as usize) {
        let rows = (first..records.min(first + LOAD_BATCH))
            .map(|record| [Value::Unsigned(key(record)), Value::Bytes(value(record).to_vec())]);
        database.transact(Isolation::Snapshot, |transaction| {
            transaction.insert_many("Record", &["key", "value"], rows.clone()).map(drop)
        })?;
    }
    Ok(())
}

/// Gives a record another value.
pub(crate) fn update(
    transaction: &Transaction<'_>,
    by_key: &Lookup,
    record: u64,
    value: &[u8],
) -> Result<(), Error> {
    let found = transaction.look_up(by_key, &[Value::Unsigned(key(record))])?;
    let (record, _) = found.expect("it was loaded");
    transaction.update_fields(record, &[("value", Value::Bytes(value.to_vec()))])
}

/// Reads a record's value.
pub(crate) fn read(
    transaction: &Transaction<'_>,
    by_key: &Lookup,
    record: u64,
) -> Result<[u8; VALUE_BYTES], Error> {
    let found = transaction.look_up(by_key, &[Value::Unsigned(key(record))])?;
    let (_, record) = found.expect("it was loaded");
    let Value::Bytes(bytes) = record.value("value")? else { panic!("the schema says bytes") };
    Ok(bytes.try_into().expect("the schema says how many"))
}

/// The value that a read-modify-write writes after reading `found`.
pub(crate) fn successor(found: &[u8; VALUE_BYTES]) -> [u8; VALUE_BYTES] {
    let stamp = found.first_chunk().expect("it is longer");
    value(u64::from_le_bytes(*stamp).wrapping_add(1))
}
