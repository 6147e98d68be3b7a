//! A model of any schema: all records in one map, each question answered by looking at all of them.
//! Transactions are lists of steps, so that each can be taken again on another state.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use quorate_engine::{Committed, Handle};
use quorate_schema::{ClassDef, ClassId, Dictionary, IndexDef, Reference, Type, Value};

/// Where a record is: its class, whether it is new, its place or number.
pub(crate) type Place = (ClassId, bool, u64);

pub(crate) type Row = (Handle, Vec<Value>);

pub(crate) type Rows = BTreeMap<Place, Row>;

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// The values of the fields at these positions; the others get their defaults.
    Insert(ClassId, Vec<(usize, Value)>),
    Update(Handle, Vec<(usize, Value)>),
    Delete(Handle),
    Get(Handle),
    /// By the index at this position of its class.
    Find(ClassId, usize, Vec<Value>),
    Walk(ClassId, usize, Walk),
    Scan(ClassId),
}

#[derive(Clone, Debug)]
pub(crate) struct Walk {
    pub(crate) low: Bound<Vec<Value>>,
    pub(crate) high: Bound<Vec<Value>>,
    pub(crate) backward: bool,
    pub(crate) most: usize,
}

#[derive(Clone, Debug)]
pub(crate) enum Answer {
    Done,
    Inserted(Handle),
    /// The record, or one that it was to refer to, is not there.
    Gone,
    /// The unique index in which another record has the key.
    Taken(String),
    Found(Vec<Row>),
}

impl Answer {
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Answer::Gone | Answer::Taken(_))
    }

    pub(crate) fn is(&self, other: &Answer) -> bool {
        match (self, other) {
            (Answer::Found(a), Answer::Found(b)) => {
                let is_same = |(a, b): (&Row, &Row)| a.0 == b.0 && is_same(&a.1, &b.1);
                a.len() == b.len() && a.iter().zip(b).all(is_same)
            }
            (Answer::Inserted(a), Answer::Inserted(b)) => a == b,
            (Answer::Taken(a), Answer::Taken(b)) => a == b,
            (Answer::Done, Answer::Done) | (Answer::Gone, Answer::Gone) => true,
            _ => false,
        }
    }
}

/// Not-a-number is itself here.
fn is_same(a: &[Value], b: &[Value]) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.key_order(b).is_eq())
}

pub(crate) fn place(handle: Handle) -> Place {
    (handle.class, handle.is_provisional(), handle.id)
}

/// The view and the writes of one transaction.
#[derive(Clone)]
pub(crate) struct View<'d> {
    pub(crate) dictionary: &'d Dictionary,
    pub(crate) rows: Rows,
    /// The committed records that it wrote.
    pub(crate) written: BTreeSet<Place>,
}

impl<'d> View<'d> {
    pub(crate) fn new(dictionary: &'d Dictionary, rows: Rows) -> View<'d> {
        View { dictionary, rows, written: BTreeSet::new() }
    }

    /// `new` is the handle for a record that is inserted.
    pub(crate) fn take(&mut self, step: &Step, new: Option<Handle>) -> Answer {
        match step {
            Step::Insert(class, given) => self.insert(*class, given, new),
            Step::Update(handle, changes) => self.update(*handle, changes),
            Step::Delete(handle) => self.delete(*handle),
            Step::Get(handle) => {
                let row = self.rows.get(&place(*handle)).filter(|row| row.0 == *handle);
                Answer::Found(row.into_iter().cloned().collect())
            }
            Step::Find(class, index, key) => {
                let index = &self.class(*class).indexes[*index];
                let key = self.folded(index, key);
                let has_key = |row: &&Row| self.has_key(index, &row.1, &key);
                let first =
                    self.of(*class).filter(has_key).min_by_key(|row| self.suffix(index, row));
                Answer::Found(first.into_iter().cloned().collect())
            }
            Step::Walk(class, index, walk) => self.walk(*class, *index, walk),
            Step::Scan(class) => Answer::Found(self.of(*class).cloned().collect()),
        }
    }

    fn class(&self, class: ClassId) -> &'d ClassDef {
        &self.dictionary.classes()[class.0 as usize]
    }

    fn of(&self, class: ClassId) -> impl Iterator<Item = &Row> {
        self.rows.range((class, false, 0)..=(class, true, u64::MAX)).map(|(_, row)| row)
    }

    pub(crate) fn has(&self, handle: Handle) -> bool {
        self.rows.get(&place(handle)).is_some_and(|row| row.0 == handle)
    }

    fn insert(&mut self, id: ClassId, given: &[(usize, Value)], new: Option<Handle>) -> Answer {
        let class = self.class(id);
        let initial = class.fields.iter().map(|field| self.dictionary.initial_value(field));
        let mut values: Vec<Value> = initial.map(|value| stored(value, false)).collect();
        given.iter().for_each(|(field, value)| values[*field] = value.clone());
        if let Some(field) = class.autoid {
            values[field.0 as usize] = Value::Null;
        }
        let mut targets = BTreeSet::new();
        for (field, value) in class.fields.iter().zip(&values) {
            self.targets(&field.ty, value, false, &mut targets);
        }
        if !targets.into_iter().all(|target| self.has(target)) {
            return Answer::Gone;
        }
        if let Some(index) = self.taken(class, &values, None) {
            return Answer::Taken(index);
        }
        let Some(handle) = new else { return Answer::Done };
        self.rows.insert(place(handle), (handle, values));
        Answer::Inserted(handle)
    }

    fn update(&mut self, handle: Handle, changes: &[(usize, Value)]) -> Answer {
        if !self.has(handle) {
            return Answer::Gone;
        }
        let (class, old) = (self.class(handle.class), self.rows[&place(handle)].1.clone());
        let mut values = old.clone();
        for (field, value) in changes {
            let (mut before, mut after) = (BTreeSet::new(), BTreeSet::new());
            self.targets(&class.fields[*field].ty, &old[*field], false, &mut before);
            self.targets(&class.fields[*field].ty, value, false, &mut after);
            if !after.difference(&before).all(|target| self.has(*target)) {
                return Answer::Gone;
            }
            values[*field] = value.clone();
        }
        if let Some(index) = self.taken(class, &values, Some(handle)) {
            return Answer::Taken(index);
        }
        self.write(handle, values);
        Answer::Done
    }

    fn write(&mut self, handle: Handle, values: Vec<Value>) {
        if !handle.is_provisional() {
            self.written.insert(place(handle));
        }
        self.rows.insert(place(handle), (handle, values));
    }

    fn delete(&mut self, handle: Handle) -> Answer {
        if !self.has(handle) {
            return Answer::Gone;
        }
        self.rows.remove(&place(handle));
        if !handle.is_provisional() {
            self.written.insert(place(handle));
            return Answer::Done;
        }
        // Only own records can refer to it, and their references are cleared.
        for (holder, values) in self.rows.values().cloned().collect::<Vec<_>>() {
            let clear = |value: &Value| without(value, handle.reference(), false);
            let cleared: Vec<Value> = values.iter().map(clear).collect();
            if !is_same(&cleared, &values) {
                self.write(holder, cleared);
            }
        }
        Answer::Done
    }

    /// The first unique index in which another record than `but` has a key of these values.
    pub(crate) fn taken(
        &self,
        class: &ClassDef,
        values: &[Value],
        but: Option<Handle>,
    ) -> Option<String> {
        let is_taken = |index: &&IndexDef| {
            let is_held = |key: &Vec<Value>| {
                let mut others = self.of(class.id).filter(|row| Some(row.0) != but);
                !key.iter().any(Value::is_null)
                    && others.any(|row| self.has_key(index, &row.1, key))
            };
            index.unique
                && !self.awaits_number(index, values)
                && self.keys(index, values).iter().any(is_held)
        };
        class.indexes.iter().find(is_taken).map(|index| index.name.clone())
    }

    fn awaits_number(&self, index: &IndexDef, values: &[Value]) -> bool {
        let Some(autoid) = self.class(index.class).autoid else { return false };
        values[autoid.0 as usize].is_null() && index.parts.iter().any(|part| part.path == [autoid])
    }

    /// The number that orders equal keys, if the index has a suffix.
    fn suffix(&self, index: &IndexDef, row: &Row) -> Option<i128> {
        Some(match row.1[self.dictionary.key_suffix(index)?.0 as usize] {
            Value::Signed(number) => number.into(),
            Value::Unsigned(number) => number.into(),
            _ => i128::MAX,
        })
    }

    fn has_key(&self, index: &IndexDef, values: &[Value], key: &[Value]) -> bool {
        self.keys(index, values).iter().any(|own| is_same(own, key))
    }

    /// The distinct keys of a record.
    fn keys(&self, index: &IndexDef, values: &[Value]) -> Vec<Vec<Value>> {
        let count = if self.dictionary.is_by_element(index) { usize::MAX } else { 1 };
        let mut keys: Vec<Vec<Value>> = Vec::new();
        for key in (0..count).map_while(|element| self.key(index, values, element)) {
            let key = self.folded(index, &key);
            if !key.contains(&Value::Ref(Handle::NOTHING))
                && !keys.iter().any(|it| is_same(it, &key))
            {
                keys.push(key);
            }
        }
        keys
    }

    fn folded(&self, index: &IndexDef, key: &[Value]) -> Vec<Value> {
        let fold = |(part, value): (usize, &Value)| match value {
            Value::Text(text) if self.dictionary.is_nocase(index, part) => {
                text.to_lowercase().into()
            }
            other => other.clone(),
        };
        key.iter().enumerate().map(fold).collect()
    }

    /// The key for one element, if there is one. A number that is not given out yet is greater than
    /// all others.
    pub(crate) fn key(
        &self,
        index: &IndexDef,
        values: &[Value],
        element: usize,
    ) -> Option<Vec<Value>> {
        let autoid = self.class(index.class).autoid;
        let parts = index.parts.iter().enumerate().map(|(at, part)| {
            let mut value = &values[part.path[0].0 as usize];
            if value.is_null() && autoid == Some(part.path[0]) {
                return Some(Value::Unsigned(u64::MAX));
            }
            if self.dictionary.is_element_part(index, at) {
                let Value::List(items) = value else { return None };
                value = items.get(element)?;
            }
            for field in &part.path[1..] {
                let Value::Struct(fields) = value else { return Some(Value::Null) };
                value = &fields[field.0 as usize];
            }
            Some(value.clone())
        });
        parts.collect()
    }

    fn walk(&self, class: ClassId, index: usize, walk: &Walk) -> Answer {
        let index = &self.class(class).indexes[index];
        // A bound is the first parts of a key, and stands for all keys that begin so.
        let order = |a: &[Value], b: &[Value]| {
            let b = &self.folded(index, b);
            let parts = a.iter().zip(b).zip(&index.parts);
            let orders = parts.map(|((a, b), part)| match part.descending {
                true => b.key_order(a),
                false => a.key_order(b),
            });
            orders.fold(Ordering::Equal, Ordering::then)
        };
        let is_within = |key: &[Value]| {
            let is_above = match &walk.low {
                Bound::Unbounded => true,
                Bound::Included(low) => order(key, low).is_ge(),
                Bound::Excluded(low) => order(key, low).is_gt(),
            };
            is_above
                && match &walk.high {
                    Bound::Unbounded => true,
                    Bound::Included(high) => order(key, high).is_le(),
                    Bound::Excluded(high) => order(key, high).is_lt(),
                }
        };
        let all = self
            .of(class)
            .flat_map(|row| self.keys(index, &row.1).into_iter().map(|key| (key, row.clone())));
        let mut found: Vec<_> = all.filter(|(key, _)| is_within(key)).collect();
        found.sort_by_key(|(_, row)| self.suffix(index, row));
        found.sort_by(|(a, _), (b, _)| order(a, b));
        if walk.backward {
            found.reverse();
        }
        Answer::Found(found.into_iter().take(walk.most).map(|(_, row)| row).collect())
    }

    fn targets(&self, ty: &Type, value: &Value, in_list: bool, into: &mut BTreeSet<Handle>) {
        match (ty, value) {
            (_, Value::Ref(reference)) if in_list && *reference == Handle::NOTHING => {}
            (Type::Ref(class), Value::Ref(reference)) => {
                into.insert(Handle::from_reference(*class, *reference));
            }
            (Type::Vector(item) | Type::Array(item, _), Value::List(values)) => {
                values.iter().for_each(|value| self.targets(item, value, true, into));
            }
            (Type::Struct(id), Value::Struct(values)) => {
                let fields = &self.dictionary.structure(*id).unwrap().fields;
                for (field, value) in fields.iter().zip(values) {
                    self.targets(&field.ty, value, false, into);
                }
            }
            _ => {}
        }
    }

    /// The state after this transaction committed on top of `newest`.
    pub(crate) fn committed(&self, newest: &Rows, committed: &Committed) -> Rows {
        let mut next = newest.clone();
        let new: Vec<_> = self.rows.values().filter(|row| row.0.is_provisional()).collect();
        let place_of =
            |row: &&Row| (row.0.id, committed.resolve(row.0).expect("a new record has a place"));
        let places: BTreeMap<u64, Handle> = new.iter().map(place_of).collect();
        for at in &self.written {
            match self.rows.get(at) {
                Some((handle, values)) => {
                    let values = values.iter().map(|value| lasting(value, &places)).collect();
                    next.insert(*at, (*handle, values));
                }
                None => drop(next.remove(at)),
            }
        }
        for (handle, values) in new {
            let mut values: Vec<Value> =
                values.iter().map(|value| lasting(value, &places)).collect();
            if let Some(field) = self.class(handle.class).autoid {
                values[field.0 as usize] = Value::Unsigned(committed.autoid(*handle).unwrap());
            }
            let handle = places[&handle.id];
            assert!(next.insert(place(handle), (handle, values)).is_none(), "{handle} was there");
        }
        next
    }
}

/// Null stands for nothing in fields, a reference of its own in lists.
fn stored(value: Value, in_list: bool) -> Value {
    match value {
        Value::Null if in_list => Value::Ref(Handle::NOTHING),
        Value::List(values) => {
            Value::List(values.into_iter().map(|value| stored(value, true)).collect())
        }
        other => other,
    }
}

fn without(value: &Value, target: Reference, in_list: bool) -> Value {
    match value {
        Value::Ref(reference) if *reference == target => stored(Value::Null, in_list),
        _ => inside(value, |value, in_list| without(value, target, in_list)),
    }
}

fn lasting(value: &Value, places: &BTreeMap<u64, Handle>) -> Value {
    match value {
        Value::Ref(link) if link.is_provisional() => Value::Ref(places[&link.id].reference()),
        _ => inside(value, |value, _| lasting(value, places)),
    }
}

/// The same value with other ones inside; `change` is told which of them are items of lists.
fn inside(value: &Value, change: impl Fn(&Value, bool) -> Value) -> Value {
    match value {
        Value::Struct(values) => {
            Value::Struct(values.iter().map(|value| change(value, false)).collect())
        }
        Value::List(values) => {
            Value::List(values.iter().map(|value| change(value, true)).collect())
        }
        other => other.clone(),
    }
}
