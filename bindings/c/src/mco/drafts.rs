//! The changes of objects that the engine has not seen yet. A checkpoint or the commit *stores*
//! them, so that many `put`s cost one write, and unique keys are checked only then.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use foldhash::fast::RandomState;
use quorate::schema::{ClassDef, FieldId};
use quorate::{Error, Handle, Value};
use smallvec::SmallVec;

use super::codes::{E_DELETED, E_TRANSACT, E_UNSUPPORTED, S_OK, refused};
use super::reads::Reader;
use super::sessions::Session;
use crate::connection::Tx;
use crate::results::{Answer, Failure};

/// Between transactions a connection keeps room for about this many values.
const KEPT_MAX: usize = 1 << 14;

#[derive(Default)]
pub(super) struct Drafts {
    all: Vec<Draft>,
    /// For each draft a value for each field, and whether that value counts.
    values: Vec<Value>,
    is_set: Vec<bool>,
    by_record: HashMap<Handle, usize, RandomState>,
    /// The drafts that may wait to be stored.
    updates: Vec<usize>,
    inserts: Vec<usize>,
    /// How many new objects are not stored, and the length of their values.
    unstored: u64,
    value_bytes: u64,
    /// All new objects before this draft have their autoids.
    numbered: usize,
    /// Whether the written classes are local.
    is_local: Option<bool>,
    /// The puts whose bytes were refused and not replaced since, by draft and path.
    refused_puts: BTreeMap<(usize, Vec<u32>), Failure>,
}

struct Draft {
    class: &'static ClassDef,
    start: usize,
    /// None until a new object is stored.
    record: Option<Handle>,
    autoid: Option<u64>,
    state: State,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Changed,
    Stored,
    Deleted,
}

/// The newest version of a field.
pub(super) enum Source<'d> {
    Draft(&'d Value),
    Record(Handle),
}

#[cold]
pub(super) fn deleted() -> Failure {
    refused(E_DELETED, "the object was deleted")
}

/// The least that a value adds to its record, if it can be long. It takes constant time, since a
/// program fills a vector item by item.
#[inline]
fn least_bytes(value: &Value) -> u64 {
    match value {
        Value::Text(text) => text.len() as u64,
        Value::Bytes(bytes) => bytes.len() as u64,
        Value::List(items) => items.len() as u64,
        _ => 0,
    }
}

impl Draft {
    fn fields(&self) -> Range<usize> {
        self.start..self.start + self.class.fields.len()
    }
}

impl Session {
    /// Writes to the engine. After an error the transaction cannot commit.
    pub(super) fn storing(
        &mut self,
        tx: Tx,
        body: impl FnOnce(&mut Drafts) -> Answer<()>,
    ) -> Answer {
        let work = self.writing(tx)?;
        work.reader = Reader::default();
        body(&mut work.drafts).inspect_err(|why| self.spoil(why)).map(|()| S_OK)
    }
}

impl Drafts {
    pub(super) fn clear(&mut self) {
        if self.values.len().max(self.all.len()) > KEPT_MAX {
            *self = Drafts::default();
        }
        let Drafts {
            all,
            values,
            is_set,
            by_record,
            updates,
            inserts,
            unstored,
            value_bytes,
            numbered,
            is_local,
            refused_puts,
        } = self;
        refused_puts.clear();
        all.clear();
        values.clear();
        is_set.clear();
        by_record.clear();
        by_record.shrink_to(256); // clearing takes time for all of its room
        updates.clear();
        inserts.clear();
        (*unstored, *value_bytes) = (0, 0);
        (*numbered, *is_local) = (0, None);
    }

    #[inline]
    pub(super) fn of(&self, object: Handle) -> Option<usize> {
        if object.creation == 0 {
            Some(object.id as usize)
        } else {
            self.by_record.get(&object).copied()
        }
    }

    #[inline]
    fn living(&self, object: Handle) -> Answer<Option<usize>> {
        match self.of(object) {
            Some(at) if self.all[at].state == State::Deleted => Err(deleted()),
            found => Ok(found),
        }
    }

    /// The record of an object that still exists; None for a new one that is not stored.
    pub(super) fn record(&self, tx: Tx, object: Handle) -> Answer<Option<Handle>> {
        match self.living(object)? {
            Some(at) => Ok(self.all[at].record),
            None => tx.record(object)?.map(|_| Some(object)).ok_or_else(deleted),
        }
    }

    pub(super) fn source(&self, object: Handle, field: usize) -> Answer<Source<'_>> {
        let Some(at) = self.living(object)? else { return Ok(Source::Record(object)) };
        let Draft { start, record, .. } = self.all[at];
        Ok(match record {
            Some(record) if !self.is_set[start + field] => Source::Record(record),
            _ => Source::Draft(&self.values[start + field]),
        })
    }

    pub(super) fn admit(&mut self, class: &ClassDef) -> Answer<()> {
        if *self.is_local.get_or_insert(class.local) == class.local {
            return Ok(());
        }
        Err(Failure::new(E_UNSUPPORTED, Error::MixedTransaction { class: class.name.clone() }))
    }

    pub(super) fn create(&mut self, tx: Tx, class: &'static ClassDef) -> Answer<Handle> {
        self.admit(class)?;
        tx.expect_room(class, self.unstored, self.value_bytes)?;
        let start = self.values.len();
        self.values.extend(class.fields.iter().map(|field| tx.dictionary().initial_value(field)));
        self.unstored += 1;
        self.value_bytes += self.values[start..].iter().map(least_bytes).sum::<u64>();
        let at = self.push(class, None, State::Changed);
        self.inserts.push(at);
        Ok(Handle { class: class.id, id: at as u64, creation: 0 })
    }

    fn push(&mut self, class: &'static ClassDef, record: Option<Handle>, state: State) -> usize {
        self.all.push(Draft { class, start: self.is_set.len(), record, autoid: None, state });
        self.is_set.resize(self.values.len(), record.is_none());
        self.all.len() - 1
    }

    #[inline(never)]
    fn open(&mut self, tx: Tx, record: Handle) -> Answer<usize> {
        let class = tx.record(record)?.ok_or_else(deleted)?.class();
        self.admit(class)?;
        self.values.resize_with(self.values.len() + class.fields.len(), || Value::Null);
        self.by_record.insert(record, self.all.len());
        Ok(self.push(class, Some(record), State::Stored))
    }

    /// Changes a field. `body` changes nothing if it fails, and gets the old value if `needs_old`.
    #[inline]
    pub(super) fn change(
        &mut self,
        tx: Tx,
        (object, field): (Handle, usize),
        needs_old: bool,
        body: impl FnOnce(&mut Value) -> Answer<()>,
    ) -> Answer<()> {
        let at = self.living(object)?.map_or_else(|| self.open(tx, object), Ok)?;
        let draft = &mut self.all[at];
        let slot = draft.start + field;
        let old_bytes = least_bytes(&self.values[slot]);
        if needs_old
            && !self.is_set[slot]
            && let Some(record) = draft.record
        {
            self.values[slot] =
                tx.record(record)?.ok_or_else(deleted)?.field(FieldId(field as u32))?;
        }
        let changed = body(&mut self.values[slot]);
        if draft.record.is_none() {
            self.value_bytes = self.value_bytes + least_bytes(&self.values[slot]) - old_bytes;
        }
        changed?;
        self.is_set[slot] = true;
        if std::mem::replace(&mut draft.state, State::Changed) == State::Stored {
            self.updates.push(at);
        }
        Ok(())
    }

    /// Notes that the bytes for a path were refused. Programs seldom check a `put`, so the commit
    /// fails too, unless the transaction gives the field another value, before or afterwards.
    #[cold]
    pub(super) fn note_refusal(&mut self, tx: Tx, object: Handle, steps: &[u32], why: &Failure) {
        let Some(at) = self.of(object) else { return };
        let (draft, field) = (&self.all[at], steps[0] as usize);
        let slot = draft.start + field;
        let initial = tx.dictionary().initial_value(&draft.class.fields[field]);
        let has_text = matches!(self.values[slot], Value::Text(_)) && self.values[slot] != initial;
        if self.is_set[slot] && has_text {
            tracing::warn!("a field keeps the value of an earlier put: {}", why.message());
        } else {
            self.refused_puts.insert((at, steps.to_vec()), why.clone());
        }
    }

    /// A value was stored at this path.
    #[inline]
    pub(super) fn forget_refusal(&mut self, object: Handle, steps: &[u32]) {
        if !self.refused_puts.is_empty()
            && let Some(at) = self.of(object)
        {
            self.refused_puts.remove(&(at, steps.to_vec()));
        }
    }

    pub(super) fn expect_no_refusal(&self) -> Answer<()> {
        let mut all = self.refused_puts.iter();
        let Some((_, why)) = all.find(|((at, _), _)| self.all[*at].state != State::Deleted) else {
            return Ok(());
        };
        let text = "the transaction is rolled back, because a put was refused";
        Err(Failure::new(E_TRANSACT, format_args!("{text}: {}", why.message())))
    }

    pub(super) fn autoid(&mut self, tx: Tx, object: Handle) -> Answer<Option<u64>> {
        match self.record(tx, object)? {
            Some(record) => Ok(tx.autoid(record)?),
            None => {
                self.number(tx, object.id as usize).map(|()| self.all[object.id as usize].autoid)
            }
        }
    }

    /// Gives autoids up to this draft, so that they ascend in the order of `new`.
    fn number(&mut self, tx: Tx, last: usize) -> Answer<()> {
        while self.numbered <= last {
            let draft = &mut self.all[self.numbered];
            if draft.class.autoid.is_some() && (draft.record, draft.state) == (None, State::Changed)
            {
                draft.autoid = Some(tx.take_autoid(draft.class)?);
            }
            self.numbered += 1;
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, tx: Tx, object: Handle) -> Answer<()> {
        let at = self.living(object)?;
        if let Some(record) = at.map_or(Some(object), |at| self.all[at].record) {
            tx.delete(record)?;
        }
        at.into_iter().for_each(|at| self.settle(at, State::Deleted));
        Ok(())
    }

    pub(super) fn delete_all(&mut self, tx: Tx, class: &ClassDef) -> Answer<()> {
        tx.scan(&class.name)?.try_for_each(|(record, _)| self.delete(tx, record))?;
        for at in std::mem::take(&mut self.inserts) {
            if self.all[at].class.id == class.id {
                self.settle(at, State::Deleted);
            } else {
                self.inserts.push(at);
            }
        }
        Ok(())
    }

    fn settle(&mut self, at: usize, state: State) {
        if (self.all[at].record, self.all[at].state) == (None, State::Changed) {
            self.unstored -= 1;
            self.value_bytes -=
                self.values[self.all[at].fields()].iter().map(least_bytes).sum::<u64>();
        }
        self.all[at].state = state;
        self.values[self.all[at].fields()].fill_with(|| Value::Null);
        self.is_set[self.all[at].fields()].fill(false);
    }

    pub(super) fn store(&mut self, tx: Tx, object: Handle) -> Answer<()> {
        let Some(at) = self.living(object)? else { return Ok(()) };
        self.number(tx, at)?;
        if self.write(tx, at).is_err() {
            // Another draft may give up the key.
            self.store_updates(tx)?;
            self.write(tx, at)?;
        }
        Ok(())
    }

    /// With `is_last` the drafts are of no use afterwards, and the commit gives missing autoids.
    pub(super) fn store_all(&mut self, tx: Tx, is_last: bool) -> Answer<()> {
        self.store_updates(tx)?;
        self.inserts.reverse();
        while let Some(at) = self.inserts.pop() {
            let draft = &self.all[at];
            if !is_last {
                self.number(tx, at)?;
                self.write(tx, at)?;
            } else if draft.state == State::Changed {
                tx.insert_row(draft.class, &self.values[draft.fields()], draft.autoid)?;
            }
        }
        Ok(())
    }

    fn store_updates(&mut self, tx: Tx) -> Answer<()> {
        let mut together = Vec::new();
        self.updates.reverse();
        while let Some(at) = self.updates.pop() {
            match (self.write(tx, at), self.all[at].record) {
                (Err(Error::UniqueViolation { .. }), Some(record)) => {
                    together.push((record, self.changes(at)));
                    self.settle(at, State::Stored);
                }
                (result, _) => result?,
            }
        }
        if together.is_empty() { Ok(()) } else { Ok(tx.update_together(&together)?) }
    }

    fn write(&mut self, tx: Tx, at: usize) -> Result<(), Error> {
        let draft = &self.all[at];
        match draft.record {
            _ if draft.state != State::Changed => {}
            Some(record) => {
                tx.update_fields(record, &self.changes(at))?;
                self.settle(at, State::Stored);
            }
            None => {
                let record =
                    tx.insert_row(draft.class, &self.values[draft.fields()], draft.autoid)?;
                self.settle(at, State::Stored);
                self.all[at].record = Some(record);
                self.by_record.insert(record, at);
            }
        }
        Ok(())
    }

    fn changes(&self, at: usize) -> SmallVec<[(&'static str, Value); 4]> {
        let Draft { class, start, .. } = self.all[at];
        let set = class.fields.iter().zip(start..).filter(|(_, slot)| self.is_set[*slot]);
        set.map(|(field, slot)| (&*field.name, self.values[slot].clone())).collect()
    }
}
