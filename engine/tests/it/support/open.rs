//! An open transaction of a `World`: random operations, each compared with the dumb model.

use std::collections::BTreeSet;
use std::ops::Bound;

use quorate_engine::{Error, Handle, Record, Transaction};
use quorate_kit::Random;
use quorate_schema::{Reference, Value};

use super::dumb::{Added, Addition, INDEXES, Index, Read, Row, State, View, place, sorted, view};

/// An open transaction, with its view, reads and writes in the model.
pub(super) struct Open {
    pub(super) tx: Transaction<'static>,
    pub(super) snapshot: usize,
    /// The greatest that was given out in its snapshot.
    pub(super) last_autoid: u64,
    pub(super) serializable: bool,
    /// Its view when it began.
    pub(super) begun: View,
    pub(super) view: View,
    pub(super) touched: BTreeSet<u64>,
    pub(super) added: Added,
    pub(super) targets: BTreeSet<u64>,
    pub(super) reads: Vec<Read>,
}

/// A record that was found, and its values.
type Found = (Handle, Vec<Value>);

fn read((handle, record): (Handle, Record<'_>)) -> Found {
    (handle, values(&record))
}

pub(super) fn values(record: &Record<'_>) -> Vec<Value> {
    record.view().values()
}

impl Open {
    fn random_row(&self, random: &mut Random) -> Row {
        let texts = [None, None, Some(""), Some("a"), Some("ab"), Some("b"), Some("\u{e9}")];
        let links: Vec<Reference> =
            self.view.values().map(|(handle, _)| handle.reference()).collect();
        let link =
            if links.is_empty() || random.one_in(2) { None } else { Some(*random.pick(&links)) };
        let mut items = Vec::new();
        while random.one_in(3) {
            let nothing = links.is_empty() || random.one_in(8);
            items.push(if nothing { Handle::NOTHING } else { *random.pick(&links) });
        }
        Row {
            k: random.below(12),
            v: random.below(4) as i64 - 2,
            s: random.pick(&texts).map(str::to_owned),
            link,
            links: items,
            n: None,
            c: random.below(256) as i64 - 128,
            u: if random.one_in(4) { None } else { Some(random.below(256)) },
        }
    }

    /// A handle from the view, or one that may be gone, or is of the future.
    fn random_handle(&self, random: &mut Random, newest: &State) -> Option<Handle> {
        let handles: Vec<Handle> = if random.one_in(6) {
            view(newest).values().map(|(handle, _)| *handle).collect()
        } else {
            self.view.values().map(|(handle, _)| *handle).collect()
        };
        if handles.is_empty() { None } else { Some(*random.pick(&handles)) }
    }

    fn note(&mut self, read: Read) {
        if self.serializable {
            self.reads.push(read);
        }
    }

    fn note_record(&mut self, handle: Handle) {
        if handle.is_provisional() {
            return;
        }
        if handle.creation > self.snapshot as u64 {
            self.note(Read::Membership);
        } else {
            self.note(Read::Record(handle.id));
        }
    }

    /// True if a read that ends so far behind `end` may meet a key that only a commit completes.
    fn meets_late_keys(&self, index: &Index, end: &[Value], beyond: u64) -> bool {
        let is_given = |n: u64| n.saturating_add(beyond) <= self.last_autoid;
        index.late && !matches!(end, [Value::Unsigned(n)] if is_given(*n))
    }

    fn has(&self, handle: Handle) -> bool {
        self.view.get(&place(handle)).is_some_and(|(found, _)| *found == handle)
    }

    /// The unique index that another row's key stands in the way of, with that key.
    fn violation(&self, row: &Row, except: Option<Handle>) -> Option<(&'static str, Value)> {
        for index in INDEXES.iter().filter(|index| index.unique && index.name != "by_n") {
            let key = row.key(index);
            let taken = self.view.values().any(|(handle, other)| {
                Some(*handle) != except && other.key(index) == key && key[0] != Value::Null
            });
            if taken {
                return Some((index.name, key[0].clone()));
            }
        }
        None
    }

    pub(super) fn insert(&mut self, random: &mut Random) -> bool {
        let row = self.random_row(random);
        let inserted = self.tx.insert_values("Item", &row.values());
        if let Some((index, key)) = self.violation(&row, None) {
            let error = inserted.unwrap_err();
            assert!(matches!(error, Error::UniqueViolation { .. }), "{error}");
            self.note(Read::Unique(index, key));
            return true;
        }
        let handle = inserted.unwrap();
        self.link_to(row.link.iter().chain(&row.links));
        assert!(handle.is_provisional() && !self.has(handle));
        self.view.insert(place(handle), (handle, row));
        false
    }

    fn link_to<'a>(&mut self, links: impl Iterator<Item = &'a Reference>) {
        let committed = links.filter(|link| !link.is_provisional() && **link != Handle::NOTHING);
        self.targets.extend(committed.map(|link| link.id));
    }

    pub(super) fn update(&mut self, random: &mut Random, newest: &State) -> bool {
        let Some(handle) = self.random_handle(random, newest) else { return false };
        let new = self.random_row(random);
        let all = new.values();
        let changes: Vec<(&str, Value)> = all.into_iter().filter(|_| random.one_in(2)).collect();
        let updated = self.tx.update_fields(handle, &changes);
        self.note_record(handle);
        if !self.has(handle) {
            assert!(matches!(updated, Err(Error::Gone(_))), "{updated:?}");
            return false;
        }
        let mut row = self.view[&place(handle)].1.clone();
        let old = row.clone();
        for (field, _) in &changes {
            match *field {
                "k" => row.k = new.k,
                "v" => row.v = new.v,
                "s" => row.s = new.s.clone(),
                "link" => row.link = new.link,
                "c" => row.c = new.c,
                "u" => row.u = new.u,
                _ => row.links = new.links.clone(),
            }
        }
        if let Some((index, key)) = self.violation(&row, Some(handle)) {
            let error = updated.unwrap_err();
            assert!(matches!(error, Error::UniqueViolation { .. }), "{error}");
            self.note(Read::Unique(index, key));
            return true;
        }
        updated.unwrap();
        self.link_to(row.link.iter().filter(|link| old.link != Some(**link)));
        self.link_to(row.links.iter().filter(|link| !old.links.contains(link)));
        self.replace(handle, row);
        false
    }

    /// True if something was added, without reading it.
    pub(super) fn add(&mut self, random: &mut Random, newest: &State) -> bool {
        let Some(handle) = self.random_handle(random, newest) else { return false };
        let field = *random.pick(&["c", "u"]);
        let addition: Addition = (field, random.below(3), random.below(512) as i64 - 256);
        let added = match addition.1 {
            0 => self.tx.add(handle, field, addition.2),
            1 => self.tx.min(handle, field, addition.2),
            _ => self.tx.max(handle, field, addition.2),
        };
        if !self.has(handle) {
            assert!(matches!(added, Err(Error::Gone(_))), "{added:?}");
            self.note_record(handle);
            return false;
        }
        let row = &mut self.view.get_mut(&place(handle)).unwrap().1;
        if !row.add(addition) {
            assert!(matches!(added, Err(Error::NullAddend { .. })), "{added:?}");
            self.note_record(handle);
            return false;
        }
        added.unwrap();
        if !handle.is_provisional() && !self.touched.contains(&handle.id) {
            self.added.entry(handle.id).or_default().push(addition);
        }
        true
    }

    /// A key that the transaction gave to a row and takes away again was found free: no write
    /// tells that any more.
    fn take_keys(&mut self, handle: Handle, new: Option<&Row>) {
        let old = self.view[&place(handle)].1.clone();
        let before = self.begun.get(&place(handle)).map(|(_, row)| row.clone());
        for index in INDEXES.iter().filter(|index| index.unique && index.name != "by_n") {
            let key = old.key(index);
            let is_given = before.as_ref().is_none_or(|before| before.key(index) != key);
            let is_taken = new.is_none_or(|new| new.key(index) != key);
            if is_given && is_taken && key[0] != Value::Null {
                self.note(Read::Unique(index.name, key[0].clone()));
            }
        }
    }

    fn replace(&mut self, handle: Handle, row: Row) {
        self.take_keys(handle, Some(&row));
        if !handle.is_provisional() {
            self.touched.insert(handle.id);
            self.added.remove(&handle.id);
        }
        self.view.insert(place(handle), (handle, row));
    }

    pub(super) fn delete(&mut self, random: &mut Random, newest: &State) {
        let Some(handle) = self.random_handle(random, newest) else { return };
        let deleted = self.tx.delete(handle);
        self.note_record(handle);
        if !self.has(handle) {
            assert!(matches!(deleted, Err(Error::Gone(_))), "{deleted:?}");
            return;
        }
        deleted.unwrap();
        if handle.is_provisional() {
            let target = handle.reference();
            let refers = |row: &Row| row.link == Some(target) || row.links.contains(&target);
            let referring: Vec<(Handle, Row)> =
                self.view.values().filter(|(_, row)| refers(row)).cloned().collect();
            for (holder, mut row) in referring {
                self.note_record(holder);
                row.link = row.link.filter(|link| *link != target);
                let to_target = |link: &&mut Reference| **link == target;
                row.links.iter_mut().filter(to_target).for_each(|link| *link = Handle::NOTHING);
                self.replace(holder, row);
            }
        } else {
            self.touched.insert(handle.id);
            self.added.remove(&handle.id);
        }
        self.take_keys(handle, None);
        self.view.remove(&place(handle));
    }

    pub(super) fn get(&mut self, random: &mut Random, newest: &State) {
        let Some(handle) = self.random_handle(random, newest) else { return };
        let found = self.tx.record(handle).unwrap().map(|record| values(&record));
        self.note_record(handle);
        let expected =
            if self.has(handle) { Some(self.view[&place(handle)].1.read()) } else { None };
        assert_eq!(found, expected);
    }

    pub(super) fn find(&mut self, random: &mut Random) {
        let number = random.below(INDEXES.len() as u64) as usize;
        let index = &INDEXES[number];
        let key = self.random_key(random, index);
        let found = self.tx.find_record("Item", index.name, &key).unwrap().map(read);
        if index.unique && key[0] != Value::Null {
            self.note(Read::Unique(index.name, key[0].clone()));
        } else {
            let (low, high) = (Bound::Included(key.clone()), Bound::Included(key.clone()));
            self.note(Read::Range(number, low, high));
        }
        if self.meets_late_keys(index, &key, 0) {
            self.note(Read::Membership);
        }
        let rows = sorted(&self.view, index);
        let expected = rows.into_iter().find(|(_, row)| row.key(index) == key);
        self.compare(found, expected);
    }

    /// The key of some row, seen or not.
    fn random_key(&self, random: &mut Random, index: &Index) -> Vec<Value> {
        let rows: Vec<&Row> = self.view.values().map(|(_, row)| row).collect();
        let mut row = if rows.is_empty() || random.one_in(2) {
            self.random_row(random)
        } else {
            (*random.pick(&rows)).clone()
        };
        row.n = Some(row.n.unwrap_or(random.below(30)));
        row.key(index)
    }

    fn compare(&mut self, found: Option<Found>, expected: Option<(Handle, Row)>) {
        if let Some((handle, _)) = &expected {
            self.note_record(*handle);
        }
        assert_eq!(found, expected.map(|(handle, row)| (handle, row.read())));
    }

    pub(super) fn walk(&mut self, random: &mut Random) {
        let number = random.below(INDEXES.len() as u64) as usize;
        let index = &INDEXES[number];
        let mut cursor = self.tx.cursor("Item", index.name).unwrap();
        let (mut low, mut high) = (Bound::Unbounded, Bound::Unbounded);
        if index.ordered {
            low = self.random_bound(random, index);
            high = self.random_bound(random, index);
            cursor = cursor.range(as_slice(&low), as_slice(&high)).unwrap();
        }
        // An index by hash is walked in the order of places.
        let mut rows = match index.ordered {
            true => sorted(&self.view, index),
            false => self.view.values().cloned().collect(),
        };
        rows.retain(|(_, row)| index.contains(&low, &high, &row.key(index)));
        let backward = random.one_in(3);
        if backward {
            rows.reverse();
        }
        let limit = random.below(6) as usize + 1;
        let mut steps = Vec::new();
        for step in 0..limit {
            let found = match (step, backward) {
                (0, false) => cursor.first(),
                (0, true) => cursor.last(),
                (_, false) => cursor.next(),
                (_, true) => cursor.prev(),
            };
            steps.push(found.map(read));
            if steps.last().unwrap().is_none() {
                break;
            }
        }
        drop(cursor);
        let meets_late_keys = match (rows.get(steps.len() - 1), &high) {
            (Some((_, last)), _) if !backward => self.meets_late_keys(index, &last.key(index), 0),
            (_, Bound::Included(end)) => self.meets_late_keys(index, end, 1),
            (_, Bound::Excluded(end)) => self.meets_late_keys(index, end, 0),
            (_, Bound::Unbounded) => index.late,
        };
        for (position, found) in steps.iter().enumerate() {
            let expected = rows.get(position).cloned();
            match (&expected, backward) {
                (Some((_, row)), false) if position + 1 == steps.len() => {
                    high = Bound::Included(row.key(index));
                }
                (Some((_, row)), true) if position + 1 == steps.len() => {
                    low = Bound::Included(row.key(index));
                }
                _ => {}
            }
            self.compare(found.clone(), expected);
        }
        if index.ordered {
            self.note(Read::Range(number, low, high));
        }
        if meets_late_keys || !index.ordered {
            self.note(Read::Membership);
        }
    }

    fn random_bound(&self, random: &mut Random, index: &Index) -> Bound<Vec<Value>> {
        let mut key = self.random_key(random, index);
        if key.len() > 1 && random.one_in(2) {
            key.pop();
        }
        match random.below(3) {
            0 => Bound::Unbounded,
            1 => Bound::Included(key),
            _ => Bound::Excluded(key),
        }
    }

    /// A scan that updates some of its records where it stands, and may end early.
    pub(super) fn edit_scanned(&mut self, random: &mut Random) {
        let class = self.tx.dictionary().class_by_name("Item").unwrap();
        let mut editor = self.tx.scan_to_edit("Item").unwrap();
        let mut met = Vec::new();
        for (handle, row) in self.view.values().take(1 + random.below(8) as usize) {
            assert_eq!(editor.next().map(read), Some((*handle, row.read())));
            let mut edited = None;
            while random.one_in(2) {
                let row: &mut Row = edited.get_or_insert_with(|| row.clone());
                let number = random.below(4) as i64 - 2;
                // The field `v` is in an index.
                let (name, field) =
                    if random.one_in(3) { ("v", &mut row.v) } else { ("c", &mut row.c) };
                *field = number;
                editor
                    .edit(*handle, &[(class.field(name).unwrap().0, Value::Signed(number))])
                    .unwrap();
            }
            met.push((*handle, edited));
        }
        drop(editor);
        self.note(Read::Membership);
        for (handle, edited) in met {
            self.note_record(handle);
            edited.into_iter().for_each(|row| self.replace(handle, row));
        }
    }

    pub(super) fn scan(&mut self) {
        let found: Vec<(Handle, Vec<Value>)> = self
            .tx
            .scan("Item")
            .unwrap()
            .map(|(handle, record)| (handle, values(&record)))
            .collect();
        let expected: Vec<(Handle, Vec<Value>)> =
            self.view.values().map(|(handle, row)| (*handle, row.read())).collect();
        assert_eq!(found, expected);
        assert_eq!(self.tx.count("Item").unwrap(), expected.len() as u64);
        self.note(Read::Membership);
        let handles: Vec<Handle> = expected.into_iter().map(|(handle, _)| handle).collect();
        handles.into_iter().for_each(|handle| self.note_record(handle));
    }
}

fn as_slice(bound: &Bound<Vec<Value>>) -> Bound<&[Value]> {
    bound.as_ref().map(|values| &values[..])
}
