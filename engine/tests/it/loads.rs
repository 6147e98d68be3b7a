//! Inserts through the overlay's load, compared with inserts one by one.
//!
//! Three databases take the same steps. The first loads. The second sets a savepoint first, which
//! keeps every record out of the load. The third loads, and applies the encoded write set as a node
//! of a cluster does. Answers and state hashes must be equal.

use quorate_engine::{Access, Database, DatabaseParams, Handle, Isolation, Record, Transaction};
use quorate_kit::Random;
use quorate_schema::{ClassDef, Dictionary, Type, Value};

use crate::support::captured;
use crate::support::invented::{Inventor, schema};

/// Random schemas have few values of each type. This one has enough for deep trees.
const MANY: &str = "declare database many;
class Twin { unsigned<8> k; string s; unique hash<k> by_hash; unique tree<k> by_k; tree<s> by_s; };
class Tree { unsigned<8> k; nullable string s; autoid n; unique tree<k> by_k; unique tree<s> by_s;
    unique tree<n> by_n; };
class Bare { unsigned<8> k; binary b; };";

#[derive(Debug)]
enum Step {
    Insert(String, Vec<String>, Vec<Vec<Value>>),
    Update(Handle, String, Value),
    Delete(Handle),
    Read(Handle),
    Walk(String, Option<String>),
    /// A step that is taken back.
    Undone(Box<Step>),
}

/// The answer to a step, as text; the handles of new records are added to `handles`.
fn take(tx: &Transaction<'_>, step: &Step, one_by_one: bool, handles: &mut Vec<Handle>) -> String {
    let shown = |(handle, record): (Handle, Record<'_>)| format!("{handle} {record:?}");
    match step {
        Step::Insert(class, fields, rows) => {
            let fields: Vec<&str> = fields.iter().map(String::as_str).collect();
            let single = |row: &Vec<Value>| {
                let values: Vec<_> = fields.iter().copied().zip(row.iter().cloned()).collect();
                tx.insert_values(class, &values)
            };
            let new = if one_by_one || rows.len() == 1 {
                rows.iter().map(single).collect()
            } else {
                tx.insert_many(class, &fields, rows)
            };
            handles.extend(new.iter().flatten());
            format!("{new:?} {}", tx.writes())
        }
        Step::Update(handle, field, value) => {
            format!("{:?}", tx.update_fields(*handle, &[(field, value.clone())]))
        }
        Step::Delete(handle) => format!("{:?}", tx.delete(*handle)),
        Step::Read(handle) => format!("{:?}", tx.record(*handle)),
        Step::Walk(class, None) => tx.scan(class).unwrap().map(shown).collect(),
        Step::Walk(class, Some(index)) => {
            let mut cursor = tx.cursor(class, index).unwrap();
            let last = cursor.last().into_iter();
            last.chain((0..40).map_while(|_| cursor.prev())).map(shown).collect()
        }
        Step::Undone(step) => {
            tx.attempt(|| Err::<(), _>(take(tx, step, one_by_one, handles))).unwrap_err()
        }
    }
}

fn invent(
    dictionary: &Dictionary,
    random: &mut Random,
    handles: &[Handle],
    next: &mut u64,
) -> Step {
    let class = random.pick(dictionary.classes());
    let handle = (!handles.is_empty()).then(|| *random.pick(handles));
    match (random.below(12), handle) {
        (0, Some(handle)) => Step::Delete(handle),
        (1, Some(handle)) => Step::Read(handle),
        (2, Some(handle)) => {
            let class = &dictionary.classes()[handle.class.0 as usize];
            let value =
                rows(dictionary, class, random, handles, next).swap_remove(0).swap_remove(0);
            Step::Update(handle, class.fields[0].name.clone(), value)
        }
        (3, _) => {
            let index = class.indexes.get(random.below(3) as usize);
            Step::Walk(class.name.clone(), index.map(|index| index.name.clone()))
        }
        (4, _) => Step::Undone(invent(dictionary, random, handles, next).into()),
        _ => {
            let fields = class.fields.iter().map(|field| field.name.clone()).collect();
            Step::Insert(class.name.clone(), fields, rows(dictionary, class, random, handles, next))
        }
    }
}

/// In [`MANY`] keys ascend, descend or jump, and now and then one comes twice.
fn rows(
    dictionary: &Dictionary,
    class: &ClassDef,
    random: &mut Random,
    handles: &[Handle],
    next: &mut u64,
) -> Vec<Vec<Value>> {
    let is_many = dictionary.class_by_name("Twin").is_some();
    let count = *random.pick(if is_many { &[1, 3, 70, 200] } else { &[1, 1, 3, 6] });
    let order = random.below(3);
    let targets = handles.iter().map(|handle| (handle.class, handle.reference())).collect();
    let mut inventor = Inventor { random, dictionary, targets };
    let row = |_| {
        *next += 1;
        let number =
            *next - if inventor.random.one_in(300) { inventor.random.below(*next) } else { 0 };
        let key = [number << 32, u64::from(u32::MAX) - number, number.reverse_bits() >> 33];
        let key = key[order as usize];
        let value = |field: &quorate_schema::FieldDef| match &field.ty {
            Type::Autoid => Value::Null,
            _ if !is_many => inventor.field(field),
            Type::String if field.accepts_null() && key.is_multiple_of(3) => Value::Null,
            Type::String => format!("{}{key}", "long ".repeat((key % 7 / 6 * 30) as usize)).into(),
            Type::Binary(_) => Value::Bytes(vec![1; (key % 5 * (key % 70)) as usize]),
            _ => Value::Unsigned(key),
        };
        class.fields.iter().map(value).collect()
    };
    (0..count).map(row).collect()
}

/// Gives the number of steps that a unique index refused.
pub(crate) fn run(seed: u64, params: &DatabaseParams) -> usize {
    let mut random = Random::xorshift53(seed);
    let ddl = if seed.is_multiple_of(8) { MANY.to_owned() } else { schema(&mut random) };
    let open =
        || Database::open("loads", Dictionary::parse(&ddl).unwrap(), params.clone()).unwrap();
    let (node, capture) = captured::open(&ddl, params.clone());
    let databases = [open(), open(), node];
    let mut connections = databases.each_ref().map(|db| db.connect().unwrap());
    let (mut handles, mut next, mut refused) = (Vec::new(), 0, 0);
    for _ in 0..12 {
        let isolation = *random.pick(&[Isolation::Snapshot, Isolation::Serializable]);
        let [loaded, single, sent] =
            connections.each_mut().map(|one| one.begin(Access::ReadWrite, isolation).unwrap());
        let _set = single.savepoint();
        for _ in 0..1 + random.below(5) {
            let step = invent(databases[0].dictionary(), &mut random, &handles, &mut next);
            let expected = take(&single, &step, true, &mut Vec::new());
            assert_eq!(take(&loaded, &step, false, &mut handles), expected, "{step:?} in {ddl}");
            assert_eq!(take(&sent, &step, false, &mut Vec::new()), expected, "{step:?} in {ddl}");
            refused += usize::from(expected.contains("UniqueViolation"));
        }
        let (committed, expected) = (loaded.commit().unwrap(), single.commit().unwrap());
        let lasting = |handle: &Handle| {
            assert_eq!(committed.resolve(*handle), expected.resolve(*handle));
            committed.resolve(*handle)
        };
        handles = handles.iter().filter_map(lasting).collect();
        if sent.commit().is_err() {
            let applier = databases[2].applier();
            applier.apply(applier.applied().next(), &capture.take().unwrap().write_set).unwrap();
            applier.publish();
        }
        assert_eq!(databases.each_ref().map(Database::state_hash), [databases[1].state_hash(); 3]);
    }
    databases.iter().for_each(|db| db.check().unwrap());
    refused
}

mod slow {
    use super::*;

    #[test]
    fn loaded_records_are_as_if_inserted_one_by_one() {
        let refused: usize = (1..=200).map(|seed| run(seed, &DatabaseParams::default())).sum();
        assert!(refused > 100, "only {refused} steps met a key that was taken");
    }
}
