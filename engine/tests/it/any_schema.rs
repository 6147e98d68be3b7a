//! Random schemas, each with random concurrent transactions, compared with a model. Committed
//! serializable transactions are run again on the state that they committed to: there each step
//! must have the same answer.
//!
//! `cargo xtask fuzz 100000 any_schema` tries that many schemas.

use std::cell::Cell;
use std::ops::{Bound, ControlFlow};

use proptest::prelude::*;
use proptest::test_runner::{TestCaseError, TestRunner};
use quorate_engine::{
    Access, CommitError, Connection, Cursor, Database, DatabaseParams, Error, Handle, Index,
    Isolation, Record, Transaction,
};
use quorate_kit::Random;
use quorate_schema::{ClassId, Dictionary, IndexKind, Value};

use crate::support::invented::{Inventor, schema};
use crate::support::serial::{Answer, Rows, Step, View, Walk};

/// How often each database is written to by a few transactions side by side.
const ROUNDS: u64 = 40;

/// The cases that the runs covered: a run that covered too few proves too little.
#[derive(Clone, Copy, Debug, Default)]
struct Met {
    commits: u64,
    taken_again: u64,
    conflicts: u64,
    refused: u64,
}

struct Open<'c, 'd> {
    tx: Transaction<'c>,
    begun: Rows,
    view: View<'d>,
    steps: Vec<(Step, Answer)>,
}

fn run(ddl: &str, random: &mut Random, mut met: Met) -> Met {
    let dictionary = Dictionary::parse(ddl).unwrap();
    let db = Database::open("invented", dictionary, DatabaseParams::default()).unwrap();
    let dictionary = db.dictionary();
    let mut connections: Vec<Connection> = (0..3).map(|_| db.connect().unwrap()).collect();
    let (mut newest, mut index) = (Rows::new(), Index(0));
    for _ in 0..ROUNDS {
        let mut waiting: Vec<&mut Connection> = connections.iter_mut().collect();
        let mut open: Vec<Open<'_, '_>> = Vec::new();
        while !waiting.is_empty() || !open.is_empty() {
            let choice = random.below(10);
            if choice < 3 && !waiting.is_empty() {
                let isolation = *random.pick(&[Isolation::Snapshot, Isolation::Serializable]);
                let tx = waiting.pop().unwrap().begin(Access::ReadWrite, isolation).unwrap();
                let view = View::new(dictionary, newest.clone());
                open.push(Open { tx, begun: newest.clone(), view, steps: Vec::new() });
            } else if open.is_empty() {
                continue;
            } else if choice < 5 {
                let done = open.swap_remove(random.below(open.len() as u64) as usize);
                commit(done, &mut newest, &mut index, &mut met);
            } else {
                let at = random.below(open.len() as u64) as usize;
                let step = open[at].invent(random, &newest);
                open[at].take(step, &mut met);
            }
        }
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        let mut view = View::new(dictionary, newest.clone());
        for class in dictionary.classes() {
            let all = Step::Scan(class.id);
            expect(&all, &answer(&tx, &all), &view.take(&all, None));
        }
    }
    db.check().unwrap();
    let copy = Database::open("copy", dictionary.clone(), DatabaseParams::default()).unwrap();
    copy.applier().install(&db.applier().image().bytes).unwrap();
    copy.check().unwrap();
    met
}

fn expect(step: &Step, found: &Answer, expected: &Answer) {
    assert!(found.is(expected), "{step:?}\n   gave {found:?}\n    not {expected:?}");
}

fn commit(done: Open<'_, '_>, newest: &mut Rows, index: &mut Index, met: &mut Met) {
    let Open { tx, begun, view, steps } = done;
    let (snapshot, isolation) = (tx.snapshot(), tx.isolation());
    let has_written =
        !view.written.is_empty() || view.rows.values().any(|row| row.0.is_provisional());
    let committed = match tx.commit() {
        Ok(committed) => committed,
        Err(CommitError::Conflict) => {
            assert!(
                has_written && snapshot < *index,
                "refused, but no other transaction committed"
            );
            met.conflicts += 1;
            return;
        }
        Err(other) => panic!("commit failed: {other}"),
    };
    if !has_written {
        return;
    }
    met.commits += 1;
    for at in &view.written {
        let (now, then) = (newest.get(at).map(|row| row.0), begun.get(at).map(|row| row.0));
        assert_eq!(now, then, "a record was written that another one had deleted");
    }
    if isolation == Isolation::Serializable {
        let mut again = View::new(view.dictionary, newest.clone());
        for (number, (step, found)) in steps.iter().enumerate() {
            let new = if let Answer::Inserted(handle) = found { Some(*handle) } else { None };
            let now = again.take(step, new);
            let all = || format!("{steps:#?}\nstep {number} gave {found:?}, now {now:?}");
            // A step with several reasons for a refusal may report a different reason each time.
            let is_same = found.is(&now) || found.is_refusal() && now.is_refusal();
            assert!(is_same, "committed, but is not as if it had run alone: {}", all());
        }
        met.taken_again += 1;
    }
    *newest = view.committed(newest, &committed);
    *index = committed.index;
    let next = View::new(view.dictionary, newest.clone());
    for (handle, values) in newest.values() {
        let class = &view.dictionary.classes()[handle.class.0 as usize];
        assert_eq!(
            next.taken(class, values, Some(*handle)),
            None,
            "{handle} has no key of its own"
        );
    }
}

impl Open<'_, '_> {
    fn take(&mut self, step: Step, met: &mut Met) {
        let found = answer(&self.tx, &step);
        let new = if let Answer::Inserted(handle) = &found { Some(*handle) } else { None };
        expect(&step, &found, &self.view.take(&step, new));
        met.refused += u64::from(found.is_refusal());
        self.steps.push((step, found));
    }

    /// A record that it sees, often its own newest one, or sometimes one of its past or future.
    fn handle(&self, random: &mut Random, newest: &Rows) -> Option<Handle> {
        let others = if random.one_in(8) { newest } else { &self.view.rows };
        let handles: Vec<Handle> = others.values().map(|row| row.0).collect();
        let own = handles.iter().rev().find(|handle| handle.is_provisional());
        match own.filter(|_| random.one_in(3)) {
            Some(own) => Some(*own),
            None if handles.is_empty() => None,
            None => Some(*random.pick(&handles)),
        }
    }

    fn invent(&self, random: &mut Random, newest: &Rows) -> Step {
        let dictionary = self.view.dictionary;
        let class = random.pick(dictionary.classes());
        let choice = random.below(16);
        let handle = self.handle(random, newest);
        let targets = self.view.rows.values().map(|row| row.0).chain(handle);
        let targets = targets.map(|handle| (handle.class, handle.reference())).collect();
        let mut inventor = Inventor { random, dictionary, targets };
        let mut values = |class: ClassId, one_in: u64| {
            let class = &dictionary.classes()[class.0 as usize];
            let mut values = Vec::new();
            for (position, field) in class.fields.iter().enumerate() {
                let is_autoid = class.autoid.is_some_and(|autoid| autoid.0 as usize == position);
                if !is_autoid && (one_in == 0 || !inventor.random.one_in(one_in)) {
                    values.push((position, inventor.field(field)));
                }
            }
            values
        };
        match (choice, handle) {
            (5..=7, Some(handle)) => return Step::Update(handle, values(handle.class, 2)),
            (8..=10, Some(handle)) => return Step::Delete(handle),
            (11, Some(handle)) => return Step::Get(handle),
            (12, _) => return Step::Scan(class.id),
            (13.., _) if !class.indexes.is_empty() => {}
            _ => return Step::Insert(class.id, values(class.id, 6)),
        }
        let mut key = |index: usize| loop {
            let mut row: Vec<Value> = vec![Value::Null; class.fields.len()];
            values(class.id, 0).into_iter().for_each(|(field, value)| row[field] = value);
            if let Some(field) = class.autoid {
                row[field.0 as usize] = Value::Unsigned(number(&row));
            }
            if let Some(key) = self.view.key(&class.indexes[index], &row, 0) {
                break key;
            }
        };
        let at = (choice as usize + self.steps.len()) % class.indexes.len();
        let (low, high) = (key(at), key(at));
        if class.indexes[at].kind == IndexKind::Hash || random.one_in(3) {
            return Step::Find(class.id, at, low);
        }
        let mut bound = |mut key: Vec<Value>| {
            key.truncate(1 + random.below(2) as usize);
            match random.below(3) {
                0 => Bound::Unbounded,
                1 => Bound::Included(key),
                _ => Bound::Excluded(key),
            }
        };
        let (low, high) = (bound(low), bound(high));
        let (backward, most) = (random.one_in(2), 1 + random.below(5) as usize);
        Step::Walk(class.id, at, Walk { low, high, backward, most })
    }
}

/// Some number of an autoid, the same for the same values.
fn number(values: &[Value]) -> u64 {
    format!("{values:?}").len() as u64 % 20
}

/// The first records that a cursor shows to a closure.
fn each<'t>(cursor: &mut Cursor<'t>, most: usize) -> Vec<(Handle, Record<'t>)> {
    let mut found = Vec::new();
    let _ = cursor.each(|handle, record| {
        found.push((handle, record));
        if found.len() < most { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    found
}

/// The engine's answer.
fn answer(tx: &Transaction<'_>, step: &Step) -> Answer {
    let classes = tx.dictionary().classes();
    let class = |id: ClassId| &classes[id.0 as usize];
    let named = |id: ClassId, values: &[(usize, Value)]| -> Vec<(&str, Value)> {
        let field =
            |(field, value): &(usize, Value)| (&*class(id).fields[*field].name, value.clone());
        values.iter().map(field).collect()
    };
    let refused = |error: Error| match error {
        Error::Gone(_) => Answer::Gone,
        Error::UniqueViolation { index, .. } => Answer::Taken(index),
        other => panic!("{step:?}: {other}"),
    };
    let read = |(handle, record): (Handle, Record<'_>)| (handle, record.view().values());
    match step {
        Step::Insert(id, values) => {
            let inserted = tx.insert_values(&class(*id).name, &named(*id, values));
            inserted.map_or_else(refused, Answer::Inserted)
        }
        Step::Update(handle, values) => {
            let updated = tx.update_fields(*handle, &named(handle.class, values));
            updated.map_or_else(refused, |()| Answer::Done)
        }
        Step::Delete(handle) => tx.delete(*handle).map_or_else(refused, |()| Answer::Done),
        Step::Get(handle) => {
            let record = tx.record(*handle).unwrap();
            Answer::Found(record.map(|record| read((*handle, record))).into_iter().collect())
        }
        Step::Find(id, index, key) => {
            let (class, index) = (class(*id), &class(*id).indexes[*index].name);
            let found = tx.find_record(&class.name, index, key).unwrap();
            Answer::Found(found.map(read).into_iter().collect())
        }
        Step::Walk(id, index, walk) => {
            let (class, index) = (class(*id), &class(*id).indexes[*index].name);
            let cursor = tx.cursor(&class.name, index).unwrap();
            let (low, high) = (walk.low.as_ref(), walk.high.as_ref());
            let mut cursor =
                cursor.range(low.map(|key| &key[..]), high.map(|key| &key[..])).unwrap();
            if !walk.backward && walk.most % 2 == 1 {
                return Answer::Found(each(&mut cursor, walk.most).into_iter().map(read).collect());
            }
            let first = if walk.backward { cursor.last() } else { cursor.first() };
            let next = || if walk.backward { cursor.prev() } else { cursor.next() };
            let others = std::iter::from_fn(next).take(walk.most - 1);
            let found = first.into_iter().chain(others).map(read);
            Answer::Found(found.collect())
        }
        Step::Scan(id) => Answer::Found(tx.scan(&class(*id).name).unwrap().map(read).collect()),
    }
}

mod slow {
    use super::*;

    #[test]
    fn any_schema_answers_as_the_model_and_serializable_as_one_after_the_other() {
        let config =
            ProptestConfig { failure_persistence: None, max_shrink_iters: 0, ..Default::default() };
        let (cases, met) = (u64::from(config.cases), Cell::new(Met::default()));
        let ran = TestRunner::new(config).run(&any::<u64>(), |seed| {
            let mut random = Random::xorshift53(seed);
            let ddl = schema(&mut random);
            let run = std::panic::AssertUnwindSafe(|| run(&ddl, &mut random, met.get()));
            match std::panic::catch_unwind(run) {
                Ok(now) => met.set(now),
                Err(_) => return Err(TestCaseError::fail(format!("see the panic above; {ddl}"))),
            }
            Ok(())
        });
        if let Err(failed) = ran {
            panic!("{failed}");
        }
        let met = met.get();
        // Half of the usual counts, since a few cases can be easy.
        let is_hard = met.commits > 25 * cases
            && met.taken_again > 12 * cases
            && met.conflicts > 2 * cases
            && met.refused > 4 * cases;
        assert!(is_hard || cases < 100, "{met:?}");
    }
}
