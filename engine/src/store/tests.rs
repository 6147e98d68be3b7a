//! The store against its oracle: random write sets, right and wrong, on every kind of index and
//! field, with snapshots held meanwhile and nodes of few entries, so that the trees are deep.
#![allow(clippy::unwrap_used)]

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use quorate_schema::{ClassId, Dictionary, FieldId, IndexKind, Reference, Value};

use super::simple::Simple;
use super::{ClassView, HeldSnapshot, REPLICATED, Root, Step, check, class_in, empty_region};
use crate::Handle;
use crate::keys::{key_of, total_bytes};
use crate::write_set::{
    Addition, ChangeWriter, Draft, Insert, Inserts, Operation, Operator, Removed, WriteSet,
};

/// The class is declared twice, so that tables have neighbours; the second is clustered.
const CLASS: &str = "{
    unsigned<2> k;
    nullable string s;
    string t;
    signed<1> v;
    ref<Item> link;
    autoid n;
    signed<1> c;
    nullable unsigned<1> u;
    unique hash<k> by_k;
    unique tree<s> by_s;
    unique hash<s, v> by_sv;
    tree<t desc, v> by_tv;
    hash<t> by_t;
    unique tree<t, k> by_tk;
    unique tree<n desc> by_n;
    tree<link> by_link;
    hash<link> with_link;
};";

/// The numbers of the fields that can be added to: `c` and `u`.
const NUMBERS: [FieldId; 2] = [FieldId(6), FieldId(7)];

/// All fields that programs write, in order.
#[derive(Clone, Debug)]
struct Row {
    k: u16,
    s: Option<String>,
    t: String,
    v: i8,
    /// Selects an existing or a new record.
    link: Option<u8>,
    c: i8,
    u: Option<u8>,
}

#[derive(Clone, Debug)]
enum Write {
    Insert(ClassId, Row),
    /// Updates the fields of a record that the bit mask selects.
    Update(usize, Row, u8),
    Delete(usize),
    Add(usize, FieldId, Operator, i8),
}

#[derive(Clone, Debug)]
enum Act {
    /// The number selects a defect for the write set, usually none.
    Commit(Vec<Write>, u8),
    /// The same as an attempt, after a trial of other writes.
    Attempt(Vec<Write>, u8, Vec<Write>),
    Publish,
    Hold,
    Release(usize),
}

/// Texts of all lengths, many with a long common prefix, some too long for a node.
fn text() -> impl Strategy<Value = String> {
    let beginning = prop_oneof![Just(0), Just(20), Just(119), Just(300)];
    (beginning, "[a-d]{0,9}").prop_map(|(length, end)| "y".repeat(length) + &end)
}

fn row() -> impl Strategy<Value = Row> {
    let (s, link, u) = (
        prop::option::of(text()),
        prop::option::weighted(0.4, any::<u8>()),
        prop::option::weighted(0.8, any::<u8>()),
    );
    (0..30_000_u16, s, text(), -3..3_i8, link, any::<i8>(), u)
        .prop_map(|(k, s, t, v, link, c, u)| Row { k, s, t, v, link, c, u })
}

fn write() -> impl Strategy<Value = Write> {
    let operator = prop_oneof![Just(Operator::Add), Just(Operator::Min), Just(Operator::Max)];
    let which = any::<usize>();
    prop_oneof![
        6 => (0..2_u32, row()).prop_map(|(class, row)| Write::Insert(ClassId(class), row)),
        3 => (which, row(), any::<u8>()).prop_map(|(at, row, bits)| Write::Update(at, row, bits)),
        2 => which.prop_map(Write::Delete),
        1 => (which, prop::sample::select(&NUMBERS[..]), operator, any::<i8>())
            .prop_map(|(at, field, operator, operand)| Write::Add(at, field, operator, operand)),
    ]
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let writes = || prop::collection::vec(write(), 1..30);
    let wrong = prop_oneof![5 => Just(0_u8), 1 => 1..=6_u8];
    let act = prop_oneof![
        3 => (writes(), wrong.clone(), writes())
            .prop_map(|(writes, wrong, tried)| Act::Attempt(writes, wrong, tried)),
        6 => (writes(), wrong).prop_map(|(writes, wrong)| Act::Commit(writes, wrong)),
        2 => Just(Act::Publish),
        1 => Just(Act::Hold),
        1 => any::<usize>().prop_map(Act::Release),
    ];
    prop::collection::vec(act, 1..50)
}

struct World<'d> {
    dictionary: &'d Dictionary,
    store: quorate_store::Writer<Root>,
    root: Root,
    simple: Simple<'d>,
    held: Vec<(HeldSnapshot, Simple<'d>)>,
    applied: u32,
    refused: u32,
}

impl<'d> World<'d> {
    fn new(dictionary: &'d Dictionary, entries_max: usize) -> World<'d> {
        let region = || {
            let mut region = empty_region(dictionary, (64 << 20, 0), false).unwrap();
            region.limit_entries(entries_max);
            region
        };
        let root = Root::default();
        let store = quorate_store::Writer::new([region(), region()], root);
        let (simple, held) = (Simple::new(dictionary), Vec::new());
        World { dictionary, store, root, simple, held, applied: 0, refused: 0 }
    }

    fn act(&mut self, act: &Act) {
        match act {
            Act::Commit(writes, wrong) => self.commit(writes, *wrong, false),
            Act::Attempt(writes, wrong, tried) => {
                self.try_out(tried);
                self.commit(writes, *wrong, true);
            }
            Act::Publish => self.store.publish(self.root),
            Act::Hold => self.held.push((self.store.hold(self.root), self.simple.clone())),
            Act::Release(which) => {
                if let Some(at) = which.checked_rem(self.held.len()) {
                    self.check_held(at);
                    self.held.swap_remove(at);
                }
            }
        }
    }

    fn try_out(&mut self, writes: &[Write]) {
        let bytes = self.draft(writes).encode();
        let Ok(write_set) = WriteSet::decode(&bytes, self.dictionary) else { return };
        self.store.begin_attempt(REPLICATED);
        let (region, index) = (self.store.region_mut(REPLICATED), self.root.index.next().0);
        let before = region.memory();
        let tried = Step::new(region, self.dictionary, index).try_out(&write_set);
        assert_eq!(tried.is_ok(), self.simple.after(index, &write_set).is_some());
        assert_eq!(region.memory().used_bytes, before.used_bytes);
        assert_eq!(region.memory().retired_bytes, before.retired_bytes);
    }

    /// The store and the oracle both apply the write set, or both refuse it and stay unchanged.
    fn commit(&mut self, writes: &[Write], wrong: u8, is_attempt: bool) {
        let bytes = self.draft(writes).encode();
        let Ok(mut write_set) = WriteSet::decode(&bytes, self.dictionary) else {
            return; // it writes nothing
        };
        spoil(&mut write_set, wrong);
        let index = self.root.index.next();
        if is_attempt {
            self.store.begin_attempt(REPLICATED);
        }
        let region = self.store.region_mut(REPLICATED);
        let count = write_set.operation_count() as u64;
        assert!(
            is_attempt || region.ensure(&[(0, count), (1, count)], 20 * write_set.encoded_bytes)
        );
        let mut step = Step::new(region, self.dictionary, index.0);
        let found = step.run(&write_set);
        let digest = step.digest;
        match (found, self.simple.after(index.0, &write_set)) {
            (Ok(given), Some((next, expected))) => {
                assert_eq!(given, expected);
                self.simple = next;
                self.root.index = index;
                self.root.digest = self.root.digest.wrapping_add(digest);
                let used_bytes = self.root.used_bytes.checked_add_signed(write_set.byte_delta);
                self.root.used_bytes = used_bytes.unwrap();
                self.applied += 1;
            }
            (Err(_), None) => self.refused += 1,
            (found, expected) => {
                let expected = expected.map(|(_, given)| given);
                panic!("{found:?} instead of {expected:?}: {write_set:?}")
            }
        }
        assert_eq!(self.root.digest, self.simple.digest());
        assert_eq!(self.root.used_bytes, self.simple.used_bytes());
        let reader = self.store.region(REPLICATED).reader();
        compare(self.dictionary, &self.simple, |class| ClassView::new(reader, class));
    }

    fn check_held(&self, at: usize) {
        let (version, simple) = &self.held[at];
        check(version, &version.meta, self.dictionary).unwrap();
        let classes = self.dictionary.classes();
        compare(self.dictionary, simple, |class| class_in(version, &classes[class.0 as usize]));
    }

    /// The draft of a transaction with these writes. Only the first write of each record counts.
    fn draft(&self, writes: &[Write]) -> Draft<'static> {
        let (mut draft, mut changes) = (Draft::nothing(), ChangeWriter::default());
        let records: Vec<_> = self.simple.records().collect();
        let links = self.links(writes);
        let mut written = BTreeMap::new();
        for write in writes {
            match write {
                Write::Insert(class, row) => draft.insert(self.dictionary, *class, row, &links),
                Write::Update(at, ..) | Write::Delete(at) | Write::Add(at, ..) => {
                    if let Some(at) = at.checked_rem(records.len()) {
                        written.entry(at).or_insert(write);
                    }
                }
            }
        }
        // Records are in the order that write sets have.
        for (at, write) in written {
            draft.write(self.dictionary, records[at], (write, &links), &mut changes);
        }
        draft.changes = changes.finish();
        draft
    }

    fn links(&self, writes: &[Write]) -> Vec<Value> {
        let items = self.simple.records().filter(|(class, ..)| class.id == ClassId(0));
        let items = items.map(|(_, id, creation, _)| Reference { id, creation });
        let inserts = writes.iter().filter_map(|write| match write {
            Write::Insert(class, _) => Some(*class),
            _ => None,
        });
        let new = inserts.zip(0..).filter(|(class, _)| *class == ClassId(0));
        let new = new.map(|(_, id)| Reference { id, creation: Reference::PROVISIONAL });
        items.chain(new).map(Value::Ref).collect()
    }
}

impl Row {
    /// The value of each field.
    fn values(&self, links: &[Value]) -> Vec<Value> {
        let link = self.link.and_then(|link| usize::from(link).checked_rem(links.len()));
        vec![
            Value::Unsigned(self.k.into()),
            self.s.clone().map_or(Value::Null, Value::Text),
            Value::Text(self.t.clone()),
            Value::Signed(self.v.into()),
            link.map_or(Value::Null, |link| links[link].clone()),
            Value::Null,
            Value::Signed(self.c.into()),
            self.u.map_or(Value::Null, |u| Value::Unsigned(u.into())),
        ]
    }
}

impl Draft<'_> {
    fn insert(&mut self, dictionary: &Dictionary, class: ClassId, row: &Row, links: &[Value]) {
        let encoded = dictionary.layout(class).encode(dictionary, &row.values(links)).unwrap();
        let class = &dictionary.classes()[class.0 as usize];
        self.byte_delta += total_bytes(dictionary, class, &encoded.image);
        let image = Cow::Owned(encoded.image);
        let new = Insert::new(dictionary, class.id, image, None);
        self.inserts = Inserts::Many([&self.inserts[..], &[new]].concat());
    }

    fn write(
        &mut self,
        dictionary: &Dictionary,
        (class, id, creation, old): (&quorate_schema::ClassDef, u64, u64, &[u8]),
        (write, links): (&Write, &[Value]),
        to: &mut ChangeWriter,
    ) {
        let layout = dictionary.layout(class.id);
        let new = match write {
            Write::Add(_, field, operator, operand) => {
                let operations = vec![Operation::new(*field, *operator, (*operand).into())];
                self.additions.push(Addition { class: class.id, id, creation, operations });
                return;
            }
            Write::Update(_, row, bits) => {
                let values = (0..).map(FieldId).zip(row.values(links));
                let is_written = |(field, _): &(FieldId, Value)| {
                    class.autoid != Some(*field) && bits >> field.0 & 1 == 1
                };
                let changes: Vec<_> = values.filter(is_written).collect();
                Some(layout.update(dictionary, old, &changes).unwrap().image)
            }
            _ => None,
        };
        to.begin(Handle { class: class.id, id, creation }, new.as_deref(), &[]);
        for (position, index) in class.indexes.iter().enumerate() {
            let key = key_of(dictionary, index, old);
            let new = new.as_ref().map(|new| key_of(dictionary, index, new));
            if new.as_ref() != Some(&key) {
                let removed = Removed { position, key: &key.bytes, has_null: key.has_null };
                to.remove(removed, new.map_or(0, |new| new.bytes.len()));
            }
        }
        let bytes = |image: &Vec<u8>| total_bytes(dictionary, class, image);
        self.byte_delta += new.as_ref().map_or(0, bytes) - total_bytes(dictionary, class, old);
    }
}

/// Damages a write set so that no transaction could have written it, if it has the needed parts.
fn spoil(write_set: &mut WriteSet<'_>, wrong: u8) {
    write_set.byte_delta += i64::from(wrong == 1);
    let mut to = ChangeWriter::default();
    for (change, number) in write_set.changes.iter().zip(1..) {
        let (mut record, mut keys) = (change.handle(), Vec::from_iter(change.removed()));
        match (wrong, keys.last_mut()) {
            _ if number < write_set.changes.len() => {}
            (2, _) => record.creation += 1,
            (3, _) => record.id += 1000,
            (4, Some(removed)) => removed.has_null ^= true,
            (5, Some(removed)) => removed.key = b"some other key",
            (6, _) if change.image.is_some() => drop(keys.pop()),
            _ => {}
        }
        to.begin(record, change.image, &change.kept());
        keys.into_iter().for_each(|removed| to.remove(removed, 0));
    }
    let totals = write_set.changes.totals;
    write_set.changes = to.finish();
    write_set.changes.totals = totals;
}

/// Compares everything that can be read, in all ways.
fn compare<'s>(
    dictionary: &Dictionary,
    simple: &Simple<'_>,
    view: impl Fn(ClassId) -> ClassView<'s>,
) {
    for (class, table) in dictionary.classes().iter().zip(&simple.tables) {
        let view = view(class.id);
        let records = view.records_from(0).map(|(id, record)| (id, record.creation, record.image));
        let expected = table.records.iter().map(|(id, (at, image))| (*id, *at, &image[..]));
        assert!(records.eq(expected), "other records");
        assert_eq!(view.records(), table.records.len() as u64);
        assert_eq!(view.free_from(0).collect::<Vec<_>>(), table.free);
        assert_eq!(view.next_id(), table.used_ids + 1);
        assert_eq!(view.next_autoid(), table.used_autoids + 1);
        for (position, index) in class.indexes.iter().enumerate() {
            let mut expected = simple.entries(index);
            assert_eq!(view.entries(position), expected.len() as u64);
            if index.kind == IndexKind::Tree {
                let mut entries = view.ordered(position);
                let mut is_there = entries.first();
                for (key, id) in &expected {
                    assert!(is_there && entries.id() == Some(*id) && entries.key() == key);
                    is_there = entries.next();
                }
                assert!(!is_there, "{} has too many entries", index.name);
            }
            while let Some((key, _)) = expected.first().cloned() {
                let others = expected.split_off(&(key.clone(), u64::MAX));
                let ids: Vec<u64> = expected.into_iter().map(|(_, id)| id).collect();
                let found: Vec<u64> = view.ids_of(dictionary, index, position, &key).collect();
                assert_eq!(found, ids, "{}", index.name);
                assert!(ids.iter().all(|id| view.has_entry(position, &key, *id)));
                let middle = ids[ids.len() / 2];
                let found = view.ids_of_from(dictionary, index, position, &key, middle);
                assert!(found.eq(ids[ids.len() / 2..].iter().copied()), "{}", index.name);
                let found = view.ids_of_up_to(dictionary, index, position, &key, middle);
                assert!(found.eq(ids[..=ids.len() / 2].iter().rev().copied()), "{}", index.name);
                expected = others;
            }
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn the_store_matches_its_oracle() {
        let twin = CLASS.replace("tree<t desc, v>", "clustered tree<t desc, v>");
        let text = format!("declare database oracle; class Item {CLASS} class Twin {twin}");
        let dictionary = Dictionary::parse(&text).unwrap();
        let (applied, refused, most_records) = (Cell::new(0), Cell::new(0), Cell::new(0));
        let config = ProptestConfig { cases: 80, failure_persistence: None, ..Default::default() };
        let entries_max = prop_oneof![2 => Just(2_usize), 2 => Just(4), 1 => Just(64)];
        let result = TestRunner::new(config).run(&(entries_max, acts()), |(entries_max, acts)| {
            let mut world = World::new(&dictionary, entries_max);
            acts.iter().for_each(|act| world.act(act));
            (0..world.held.len()).for_each(|at| world.check_held(at));
            applied.set(applied.get() + world.applied);
            refused.set(refused.get() + world.refused);
            most_records.set(most_records.get().max(world.simple.records().count()));
            Ok(())
        });
        result.unwrap_or_else(|error| panic!("{error}"));
        // A run that met too little proves too little.
        let seen = (applied.get(), refused.get(), most_records.get());
        assert!(seen.0 > 400 && seen.1 > 200 && seen.2 > 60, "{seen:?}");
    }
}
