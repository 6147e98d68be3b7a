//! A store and its model: sorted maps, copied whole for each snapshot, so simple that they are
//! right. Acts on both, and every way to read, compared.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use quorate_store::{Entries, HeldSnapshot, IndexShape, Reader, Region, Stored, Writer};

const ORDERED: IndexShape = IndexShape { is_ordered: true, is_single: false };
const ORDERED_SINGLE: IndexShape = IndexShape { is_ordered: true, is_single: true };
const HASHED: IndexShape = IndexShape { is_ordered: false, is_single: false };
const HASHED_SINGLE: IndexShape = IndexShape { is_ordered: false, is_single: true };
pub(crate) const SHAPES: [IndexShape; 4] = [ORDERED, ORDERED_SINGLE, HASHED, HASHED_SINGLE];

/// Everything in one table, as simply as possible.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Model {
    records: BTreeMap<u64, (u64, Vec<u8>)>,
    /// By id.
    keys: BTreeMap<u64, Vec<u8>>,
    free: Vec<u64>,
    next_id: u64,
    entries: [BTreeSet<(Vec<u8>, u64)>; SHAPES.len()],
}

/// The change of one record.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Insert {
        key: Vec<u8>,
        bytes: usize,
    },
    /// Keys change.
    Update {
        which: usize,
        key: Vec<u8>,
        bytes: usize,
    },
    Remove {
        which: usize,
    },
}

#[derive(Clone, Debug)]
pub(crate) enum Act {
    /// Together, each of another record.
    Change(Vec<Change>),
    Publish,
    Hold,
    Release {
        which: usize,
    },
    Compare {
        which: usize,
    },
    Seek {
        key: Vec<u8>,
        id: u64,
        is_included: bool,
    },
}

/// Keys of all lengths that share beginnings, and none of which is the beginning of another.
fn keys() -> impl Strategy<Value = Vec<u8>> {
    let bytes = prop::collection::vec(prop_oneof![Just(1u8), Just(2), Just(255)], 0..12);
    let prefix = prop_oneof![
        4 => Just(Vec::new()),
        2 => Just(b"https://example.org/".to_vec()),
        1 => Just(vec![7; 90]),
        1 => Just(vec![8; 300]),
    ];
    (prefix, bytes).prop_map(|(mut key, bytes)| {
        key.extend(bytes);
        key.extend([0, 0]);
        key
    })
}

fn changes() -> impl Strategy<Value = Change> {
    let bytes = prop_oneof![8 => 0usize..200, 2 => Just(40), 1 => 400usize..500, 2 => 0usize..5000];
    prop_oneof![
        8 => (keys(), bytes.clone()).prop_map(|(key, bytes)| Change::Insert { key, bytes }),
        4 => (any::<usize>(), keys(), bytes)
            .prop_map(|(which, key, bytes)| Change::Update { which, key, bytes }),
        5 => any::<usize>().prop_map(|which| Change::Remove { which }),
    ]
}

pub(crate) fn acts() -> impl Strategy<Value = Act> {
    prop_oneof![
        15 => changes().prop_map(|change| Act::Change(vec![change])),
        2 => prop::collection::vec(changes(), 2..30).prop_map(Act::Change),
        4 => Just(Act::Publish),
        1 => Just(Act::Hold),
        1 => any::<usize>().prop_map(|which| Act::Release { which }),
        1 => any::<usize>().prop_map(|which| Act::Compare { which }),
        3 => (keys(), 0u64..40, any::<bool>())
            .prop_map(|(key, id, is_included)| Act::Seek { key, id, is_included }),
    ]
}

/// The same acts for the same seed, always.
pub(crate) fn acts_of(seed: u64, count: usize) -> Vec<Act> {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(ProptestConfig::default(), random);
    prop::collection::vec(acts(), count).new_tree(&mut runner).unwrap().current()
}

/// The key in each index: single ones make it unique by the id.
fn key_in(position: usize, key: &[u8], id: u64) -> Vec<u8> {
    let mut key = key.to_vec();
    if SHAPES[position].is_single {
        key.extend(id.to_be_bytes());
    }
    key
}

/// A record that goes, if there is an id, and one that comes, if there is a key.
struct Planned {
    id: Option<u64>,
    new: Option<(Vec<u8>, usize)>,
}

pub(crate) struct World {
    pub(crate) writer: Writer<u64>,
    pub(crate) model: Model,
    pub(crate) held: Vec<(HeldSnapshot<u64>, Model)>,
    /// Acts that changed something, and acts for which there was no memory.
    pub(crate) changes: u64,
    pub(crate) refused: u64,
}

impl World {
    pub(crate) fn new(entries_max: usize, bytes: u64) -> World {
        World::clustered(entries_max, bytes, None)
    }

    /// A world with a table that is clustered by the index at a position, if there is one.
    pub(crate) fn clustered(entries_max: usize, bytes: u64, position: Option<usize>) -> World {
        let region = || {
            let mut region = Region::new(&[SHAPES.to_vec()], bytes, 7).unwrap();
            region.limit_entries(entries_max);
            position.into_iter().for_each(|position| region.cluster(0, position));
            region
        };
        let model = Model { next_id: 1, ..Model::default() };
        let writer = Writer::new([region(), region()], 0);
        World { writer, model, held: Vec::new(), changes: 0, refused: 0 }
    }

    pub(crate) fn act(&mut self, act: &Act) {
        let nth = |which: usize, count: usize| which.checked_rem(count);
        match act {
            Act::Change(changes) => self.change(changes),
            Act::Publish => self.writer.publish(self.changes),
            Act::Hold => self.held.push((self.writer.hold(self.changes), self.model.clone())),
            Act::Release { which } => {
                if let Some(at) = nth(*which, self.held.len()) {
                    self.held.swap_remove(at);
                }
            }
            Act::Compare { which } => {
                if let Some(at) = nth(*which, self.held.len()) {
                    compare(self.held[at].0.reader(0), &self.held[at].1);
                }
            }
            Act::Seek { key, id, is_included } => {
                seek(self.writer.region(0).reader(), &self.model, key, *id, *is_included);
            }
        }
    }

    fn plan(&self, changes: &[Change]) -> Vec<Planned> {
        let mut ids: Vec<u64> = self.model.keys.keys().copied().collect();
        let mut take = |which: usize| which.checked_rem(ids.len()).map(|at| ids.remove(at));
        let mut plan = Vec::new();
        for change in changes {
            let (id, new) = match change {
                Change::Insert { key, bytes } => (None, Some((key.clone(), *bytes))),
                Change::Update { which, key, bytes } => (take(*which), Some((key.clone(), *bytes))),
                Change::Remove { which } => (take(*which), None),
            };
            plan.push(Planned { id, new });
        }
        plan
    }

    /// Every fifth change is made, taken back, and made again. Nothing happens if there is no
    /// memory for it.
    fn change(&mut self, changes: &[Change]) {
        let plan = self.plan(changes);
        let entries = |key: &[u8]| (0..SHAPES.len()).map(|at| key_in(at, key, 1).len()).sum();
        let bytes = |planned: &Planned| {
            let old: usize = planned.id.map_or(0, |id| entries(&self.model.keys[&id]));
            let new = planned.new.as_ref().map_or(0, |(key, bytes)| entries(key) + bytes);
            (old + new) as u64
        };
        let (records, bytes) = (plan.len() as u64, plan.iter().map(bytes).sum());
        let region = self.writer.region_mut(0);
        if !region.ensure(&[(0, records)], bytes) {
            self.refused += 1;
            return;
        }
        self.changes += 1;
        let creation = self.changes;
        region.begin();
        if creation.is_multiple_of(5) {
            let mut model = self.model.clone();
            plan.iter().for_each(|planned| apply(region, &mut model, planned, creation));
            region.rollback();
            compare(region.reader(), &self.model);
            if !region.ensure(&[(0, records)], bytes) {
                self.refused += 1;
                return;
            }
            region.begin();
        }
        plan.iter().for_each(|planned| apply(region, &mut self.model, planned, creation));
        region.commit();
    }

    /// Takes all records away, one by one.
    pub(crate) fn clear(&mut self) {
        while !self.model.keys.is_empty() {
            self.change(&[Change::Remove { which: 0 }]);
        }
    }
}

fn apply(region: &mut Region, model: &mut Model, planned: &Planned, creation: u64) {
    let old = planned.id.map(|id| (id, model.keys.remove(&id).unwrap()));
    // Records and entries come and go in either order.
    let is_record_first = creation.is_multiple_of(3);
    if let Some((id, key)) = &old {
        if is_record_first && planned.new.is_none() {
            region.remove_record(0, *id);
        }
        for (position, entries) in model.entries.iter_mut().enumerate() {
            let key = key_in(position, key, *id);
            assert!(region.remove_entry(0, position, &key, *id));
            assert!(!region.remove_entry(0, position, &key, *id));
            assert!(entries.remove(&(key, *id)));
        }
    }
    let Some((key, bytes)) = &planned.new else {
        let Some((id, _)) = old else { return };
        region.remove_record(0, id);
        region.push_free(0, id);
        model.records.remove(&id);
        model.free.push(id);
        return;
    };
    let id = old.map_or_else(|| take_place(region, model), |(id, _)| id);
    let image = vec![creation as u8; *bytes];
    if is_record_first {
        region.put_record(0, id, creation, &image);
    }
    for (position, entries) in model.entries.iter_mut().enumerate() {
        let key = key_in(position, key, id);
        region.add_entry(0, position, &key, id);
        entries.insert((key, id));
    }
    if !is_record_first {
        region.put_record(0, id, creation, &image);
    }
    model.records.insert(id, (creation, image));
    model.keys.insert(id, key.clone());
}

fn take_place(region: &mut Region, model: &mut Model) -> u64 {
    let id = region.take_place(0);
    let expected = model.free.pop().unwrap_or(model.next_id);
    model.next_id = model.next_id.max(expected + 1);
    assert_eq!(id, expected);
    id
}

/// All that can be read, in all ways.
pub(crate) fn compare(reader: Reader<'_>, model: &Model) {
    let mut records = Vec::new();
    let mut from = 0;
    while let Some((id, stored)) = reader.record_from(0, from) {
        records.push((id, (stored.creation, stored.image.to_vec())));
        from = id + 1;
    }
    assert!(records.iter().map(|(id, _)| id).eq(model.records.keys()));
    assert_eq!(records, model.records.clone().into_iter().collect::<Vec<_>>());
    assert_eq!(reader.records(0), model.records.len() as u64);
    let last = reader.record_up_to(0, u64::MAX).map(|(id, _)| id);
    assert_eq!(last, model.records.keys().next_back().copied());
    for id in 0..model.next_id + 9 {
        let stored = |(id, stored): (u64, Stored<'_>)| (id, stored.creation, stored.image.to_vec());
        let record =
            |(id, (creation, image)): (&u64, &(u64, Vec<u8>))| (*id, *creation, image.clone());
        let (next, last) =
            (model.records.range(id..).next(), model.records.range(..=id).next_back());
        assert_eq!(reader.record_from(0, id).map(stored), next.map(record), "from {id}");
        assert_eq!(reader.record_up_to(0, id).map(stored), last.map(record), "up to {id}");
    }
    let free: Vec<u64> = (0..reader.free_places(0)).map(|at| reader.free_place(0, at)).collect();
    assert_eq!(free, model.free);
    for (position, shape) in SHAPES.into_iter().enumerate() {
        let expected = &model.entries[position];
        assert_eq!(reader.entries(0, position), expected.len() as u64);
        assert_eq!(reader.misplaced(0, position), None);
        for (key, id) in expected {
            let found: Vec<u64> = reader.ids(0, position, key).collect();
            assert!(found.contains(id), "{shape:?}: {id} among {found:?}");
            // A single index has a key once. Other keys with the same hash come in any order.
            assert!(shape.is_single || found.is_sorted());
        }
        if shape.is_single {
            let keys: Vec<&[u8]> = expected.iter().map(|(key, _)| key.as_slice()).collect();
            let mut found = vec![None; keys.len()];
            reader.first_records(0, position, &keys, &mut found);
            for (found, key) in found.iter().zip(&keys) {
                let id = reader.ids(0, position, key).next().unwrap();
                assert_eq!(*found, reader.record(0, id).map(|record| (id, record)));
            }
        }
        if shape.is_ordered {
            let mut entries = reader.entries_of(0, position);
            let mut found = Vec::new();
            let mut is_there = entries.first();
            while is_there {
                let id = entries.id().unwrap();
                found.push((entries.key().to_vec(), id));
                is_there = entries.next();
            }
            assert!(found.iter().eq(expected), "{shape:?}: {found:?} instead of {expected:?}");
            let mut is_there = entries.last();
            while is_there {
                let id = entries.id().unwrap();
                assert_eq!(found.pop(), Some((entries.key().to_vec(), id)));
                is_there = entries.prev();
            }
            assert_eq!(found, []);
            let ids: Vec<u64> = expected.iter().map(|(_, id)| *id).collect();
            wander(reader, position, &ids);
            each(reader, position, expected);
        }
    }
}

/// Reads the records of an ordered index far on, a little back and on again, some twice and some
/// not at all: despite the look-ahead, each must be that of its entry.
fn wander(reader: Reader<'_>, position: usize, ids: &[u64]) {
    const ON: usize = 40;
    const BACK: usize = 9;
    let mut entries = reader.entries_of(0, position);
    let mut is_there = entries.first();
    let mut at = 0;
    for step in 0.. {
        assert_eq!(is_there, at < ids.len());
        if !is_there {
            return;
        }
        let times = [1, 1, 2, 1, 0, 1, 1, 1, 1, 1, 1][step % 11];
        for _ in 0..times {
            assert_eq!(entries.record(), (ids[at], reader.record(0, ids[at]).unwrap()));
        }
        let is_back = step % (ON + BACK) >= ON && at > 0;
        is_there = if is_back { entries.prev() } else { entries.next() };
        at = if is_back { at - 1 } else { at + 1 };
    }
}

/// Walks leaf by leaf up to a key, with breaks and single steps in between.
fn each(reader: Reader<'_>, position: usize, expected: &BTreeSet<(Vec<u8>, u64)>) {
    let middle = expected.iter().nth(expected.len() * 2 / 3).map(|(key, _)| &key[..]);
    for (high, pause) in [(None, usize::MAX), (middle, 13)] {
        let mut entries = reader.entries_of(0, position);
        let mut found = Vec::new();
        let mut is_there = entries.first();
        while is_there && high.is_none_or(|high| entries.is_below(high)) {
            found.push(entries.record());
            let walked = entries.each(high, |id, stored| {
                found.push((id, stored));
                match found.len() % pause {
                    0 => ControlFlow::Break(id),
                    _ => ControlFlow::Continue(()),
                }
            });
            let ControlFlow::Break(id) = walked else { break };
            assert_eq!(entries.id(), Some(id));
            is_there = entries.next();
        }
        let below = expected.iter().filter(|(key, _)| high.is_none_or(|high| &key[..] < high));
        let records = below.map(|(_, id)| (*id, reader.record(0, *id).unwrap()));
        assert_eq!(found, records.collect::<Vec<_>>());
    }
    if let Some(low) = middle {
        back_to(reader, position, expected, low);
    }
}

/// Walks back to a key. The other end of the range is asked for too, as by a cursor that turns.
fn back_to(reader: Reader<'_>, position: usize, expected: &BTreeSet<(Vec<u8>, u64)>, low: &[u8]) {
    let (high, _) = expected.last().unwrap();
    let mut entries = reader.entries_of(0, position);
    entries.last();
    for (key, id) in expected.iter().rev() {
        assert_eq!((entries.is_from(low), entries.is_below(high)), (&key[..] >= low, key < high));
        assert_eq!(entries.record(), (*id, reader.record(0, *id).unwrap()));
        entries.prev();
    }
}

fn seek(reader: Reader<'_>, model: &Model, key: &[u8], id: u64, is_included: bool) {
    for (position, _) in SHAPES.iter().enumerate().filter(|(_, shape)| shape.is_ordered) {
        let expected = &model.entries[position];
        // Beginnings of keys, too.
        for (length, id) in [(key.len(), id), (key.len(), 0), (key.len() / 2, 0), (0, 0)] {
            let place = (key[..length].to_vec(), id);
            let is_exact = |entry: &&(Vec<u8>, u64)| is_included && **entry == place;
            let mut entries = reader.entries_of(0, position);
            let ahead = expected.iter().filter(|entry| **entry > place || is_exact(entry));
            let is_there = entries.seek(&place.0, id, is_included);
            walk(&mut entries, is_there, &ahead.map(|(_, id)| *id).collect::<Vec<_>>(), true);
            let behind = expected.iter().rev().filter(|entry| **entry < place || is_exact(entry));
            let is_there = entries.seek_back(&place.0, id, is_included);
            walk(&mut entries, is_there, &behind.map(|(_, id)| *id).collect::<Vec<_>>(), false);
        }
        // Each jump starts where the last one has ended: close by, far away or nowhere.
        let mut entries = reader.entries_of(0, position);
        let others = expected.iter().skip(id as usize % 7).step_by(5).take(4);
        for to in [key, &key[..key.len() / 2]].into_iter().chain(others.map(|entry| &entry.0[..])) {
            let place = (to.to_vec(), 0);
            let (ahead, behind) =
                (expected.range(&place..).next(), expected.range(..&place).next_back());
            assert_eq!((entries.jump(to), entries.id()), (ahead.is_some(), ahead.map(|it| it.1)));
            if let Some((short, length)) = entries.short_key() {
                assert_eq!(&short.to_be_bytes()[..length], entries.key());
            }
            let found = (entries.jump_before(to), entries.id());
            assert_eq!(found, (behind.is_some(), behind.map(|it| it.1)));
        }
    }
}

/// Some entries on and back again.
fn walk(entries: &mut Entries<'_>, mut is_there: bool, expected: &[u64], is_forward: bool) {
    const STEPS: usize = 7;
    let step = |entries: &mut Entries<'_>, is_on: bool| {
        if is_on == is_forward { entries.next() } else { entries.prev() }
    };
    for at in 0..=STEPS.min(expected.len()) {
        assert_eq!(entries.id(), expected.get(at).copied(), "{at} of {expected:?}");
        assert_eq!(is_there, at < expected.len());
        if at < STEPS {
            is_there = step(entries, true);
        }
    }
    if expected.len() > STEPS {
        for at in (0..STEPS).rev() {
            assert!(step(entries, false));
            assert_eq!(entries.id(), Some(expected[at]), "back to {at} of {expected:?}");
        }
    }
}
