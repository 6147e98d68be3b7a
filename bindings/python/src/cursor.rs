//! Walking an index. The engine's cursor borrows its transaction, which a Python object cannot do.
//! So only the position is kept here, and each step opens a cursor at that position.

use std::ops::Bound as Limit;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use pyo3::prelude::*;
use pyo3::types::{PyCapsule, PyTuple};
use quorate::forks::locks::Mutex;
use quorate::schema::{IndexId, IndexKind, Type};
use quorate::{Error, Handle, Lookup, Position, Record, Value};

use crate::ahead::{AT_ONCE, Ahead};
use crate::arrow::{Batches, Columns};
use crate::errors::{OrRaise, error};
use crate::row::{Found, Row};
use crate::schema::key_types;
use crate::search::Search;
use crate::shortcuts::Exclusive;
use crate::transaction::{Transaction, in_use};
use crate::values;
use crate::waiting::yield_gil;

/// How many records are copied to columns before other threads may run.
const MANY: usize = 1 << 12;

/// The part of an index that a cursor walks.
pub(crate) enum Range {
    All,
    /// The keys that start with these values.
    Prefix(Vec<Value>),
    Between(Limit<Vec<Value>>, Limit<Vec<Value>>),
}

/// A position in the order of an index. Each step sees the transaction's earlier writes.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Cursor {
    pub(crate) transaction: Py<Transaction>,
    class: usize,
    index: IndexId,
    lookup: Lookup,
    range: Range,
    backwards: bool,
    at: Mutex<Option<Position>>,
}

#[pymethods]
impl Cursor {
    /// Moves to the first record, and returns it.
    pub(crate) fn first<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.step(py, |cursor| Ok(cursor.first()))
    }

    /// Moves to the last record, and returns it.
    pub(crate) fn last<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.step(py, |cursor| Ok(cursor.last()))
    }

    /// Moves to the next record, and returns it; None at the end. With a `moment` it skips the
    /// records that the transaction inserted after that moment.
    #[pyo3(signature = (moment=None))]
    pub(crate) fn next<'py>(
        &self,
        py: Python<'py>,
        moment: Option<u64>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let moment = moment.unwrap_or(u64::MAX);
        self.step(py, |cursor| {
            Ok(std::iter::from_fn(|| cursor.next()).find(|(handle, _)| was_there(*handle, moment)))
        })
    }

    /// The current moment, to pass to `next`.
    fn moment(&self, py: Python<'_>) -> PyResult<u64> {
        self.transaction.get().inside(py, |tx| tx.next_id())
    }

    /// Moves to the previous record, and returns it; None before the first.
    fn prev<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.step(py, |cursor| Ok(cursor.prev()))
    }

    /// The current record, with its current values.
    pub(crate) fn current<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.step(py, |cursor| Ok(cursor.current()))
    }

    /// Moves to the first record with a key at or after `key`, and returns it. With `after` it also
    /// skips all keys that equal `key` or start with it. With `equal` it returns None unless the
    /// record's key equals `key` or starts with it.
    #[pyo3(signature = (key, *, after=false, equal=false))]
    pub(crate) fn seek<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        after: bool,
        equal: bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let (py, schema) = (key.py(), &self.transaction.get().view.schema);
        let index = schema.index(self.index).expect("the index is one of this dictionary");
        let key = values::key(schema, index, key)?;
        if !after {
            return self.step(py, |cursor| {
                let found = cursor.seek(&key)?;
                let Some((handle, _)) = found.as_ref().filter(|_| equal) else { return Ok(found) };
                let first = cursor.clone().prefix(&key)?.first();
                let is_equal = first.is_some_and(|(first, _)| first == *handle);
                Ok(found.filter(|_| is_equal))
            });
        }
        if !matches!(self.range, Range::All) {
            let message =
                "`after` needs a cursor over a whole index, but this cursor is limited to a key";
            return Err(error(py, "UsageError", message));
        }
        self.step(py, |cursor| {
            let behind = (Limit::Excluded(&key[..]), Limit::Unbounded);
            let mut behind = cursor.clone().range(behind.0, behind.1)?;
            let found = behind.first();
            *cursor = cursor.clone().at(&behind.position());
            Ok(found)
        })
    }

    fn __iter__(&self, py: Python<'_>) -> Rows {
        let cursor = Cursor {
            transaction: self.transaction.clone_ref(py),
            class: self.class,
            index: self.index,
            lookup: self.lookup,
            range: self.range.clone(),
            backwards: self.backwards,
            at: Mutex::new(self.at.lock().clone()),
        };
        Rows::new(py, cursor)
    }
}

impl Clone for Range {
    fn clone(&self) -> Range {
        match self {
            Range::All => Range::All,
            Range::Prefix(values) => Range::Prefix(values.clone()),
            Range::Between(low, high) => Range::Between(low.clone(), high.clone()),
        }
    }
}

impl Cursor {
    pub(crate) fn new(
        transaction: Py<Transaction>,
        (class, index, lookup): (usize, IndexId, Lookup),
        range: Range,
        backwards: bool,
    ) -> Cursor {
        Cursor { transaction, class, index, lookup, range, backwards, at: Mutex::new(None) }
    }

    /// # Errors
    /// If the range is invalid. This reports the error before the first step.
    pub(crate) fn check(&self, py: Python<'_>) -> PyResult<()> {
        let check = |tx: &quorate::Transaction<'_>| {
            if self.is_plain() {
                tx.cursor_of(&self.lookup).map(drop)
            } else {
                self.open(tx).map(drop)
            }
        };
        self.transaction.get().inside(py, check)?.or_raise(py)
    }

    /// True if the range is certainly valid, so that its keys need not be encoded to check it.
    fn is_plain(&self) -> bool {
        let schema = &self.transaction.get().view.schema;
        let index = schema.index(self.index).expect("the index is one of this dictionary");
        let fits = |key: &[Value]| {
            let types = key_types(schema, index);
            key.iter().zip(types).all(|part| match part {
                (Value::Signed(n), Type::Signed(bytes)) => matches!(n >> (8 * bytes - 1), 0 | -1),
                (Value::Unsigned(n), Type::Unsigned(bytes)) => n >> (8 * bytes - 1) <= 1,
                (Value::Text(_), Type::String) => true,
                _ => false,
            })
        };
        let is_valid = |limit: &Limit<Vec<Value>>| match limit {
            Limit::Included(key) | Limit::Excluded(key) => fits(key),
            Limit::Unbounded => true,
        };
        match &self.range {
            Range::All => true,
            _ if index.kind != IndexKind::Tree || !schema.is_plain(index) => false,
            Range::Prefix(key) => fits(key),
            Range::Between(low, high) => is_valid(low) && is_valid(high),
        }
    }

    /// The first or the last record. It spares the cost of noting a position.
    pub(crate) fn end(self, py: Python<'_>, is_last: bool) -> PyResult<Option<Bound<'_, PyAny>>> {
        let transaction = self.transaction.bind(py);
        let find = |tx: &quorate::Transaction<'_>| {
            let cursor = &mut self.open(tx)?;
            let found = if is_last { cursor.last() } else { cursor.first() };
            Ok::<_, Error>(found.map(|(handle, record)| transaction.get().found(handle, &record)))
        };
        let found = transaction.get().inside(py, find)?.or_raise(py)?;
        found.map_or(Ok(None), |found| Row::make(transaction, found))
    }

    /// Moves to where a search for `key` has found this record, even if it was written since.
    pub(crate) fn move_to(&self, key: &Bound<'_, PyAny>, record: Handle) -> PyResult<()> {
        let (py, schema) = (key.py(), &self.transaction.get().view.schema);
        let index = schema.index(self.index).expect("the index is one of this dictionary");
        let key = values::key(schema, index, key)?;
        let place = |tx: &quorate::Transaction<'_>| {
            let key = schema.key_from_values(index, &key)?;
            Ok::<_, Error>(self.open(tx)?.at_entry(&key, record, true).position())
        };
        let position = self.transaction.get().inside(py, place)?.or_raise(py)?;
        *self.at.lock() = Some(position);
        Ok(())
    }

    /// Moves to the record that one of eXtremeDB's matches finds. Gives the bytes that the keys
    /// of further matches begin with.
    pub(crate) fn first_match(
        &self,
        key: &Bound<'_, PyAny>,
        opcode: u8,
    ) -> PyResult<Option<Vec<u8>>> {
        let schema = &self.transaction.get().view.schema;
        let index = schema.index(self.index).expect("the index is one of this dictionary");
        let (py, key) = (key.py(), values::key(schema, index, key)?);
        let find = |tx: &quorate::Transaction<'_>| {
            let (cursor, stem) = tx.patricia_match(&self.lookup, &key, opcode)?.unzip();
            *self.at.lock() = cursor.map(|cursor| cursor.position());
            Ok::<_, Error>(stem)
        };
        self.transaction.get().inside(py, find)?.or_raise(py)
    }

    /// Takes a step, unless that leaves the keys which begin with `stem`.
    pub(crate) fn next_match<'py>(
        &self,
        py: Python<'py>,
        stem: &[u8],
        is_forward: bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.step(py, |cursor| Ok(cursor.step_within(stem, is_forward)))
    }

    pub(crate) fn position(&self) -> Option<Position> {
        self.at.lock().clone()
    }

    /// Reads up to `most` records ahead.
    pub(crate) fn read_ahead(
        &self,
        py: Python<'_>,
        ahead: &mut Ahead,
        most: usize,
    ) -> PyResult<()> {
        let push = |at, record: &Record<'_>| ahead.push(self.transaction.get(), at, record, most);
        self.walk(py, &u64::MAX.into(), most, push).map(drop)
    }

    /// Moves to so many `steps` behind an earlier position.
    pub(crate) fn return_to(
        &self,
        py: Python<'_>,
        from: Option<Position>,
        steps: usize,
    ) -> PyResult<()> {
        *self.at.lock() = from;
        if steps == 0 {
            return Ok(());
        }
        self.walk(py, &u64::MAX.into(), steps, |_, _| {}).map(drop)
    }

    fn open<'t>(&self, tx: &'t quorate::Transaction<'t>) -> Result<quorate::Cursor<'t>, Error> {
        let cursor = tx.cursor_of(&self.lookup)?;
        let cursor = match &self.range {
            Range::All => cursor,
            Range::Prefix(values) => cursor.prefix(values)?,
            Range::Between(Limit::Unbounded, Limit::Unbounded) => cursor,
            Range::Between(low, high) => {
                cursor.range(low.as_ref().map(Vec::as_slice), high.as_ref().map(Vec::as_slice))?
            }
        };
        Ok(match &*self.at.lock() {
            Some(position) => cursor.at(position),
            None => cursor,
        })
    }

    fn step<'py>(
        &self,
        py: Python<'py>,
        take: impl for<'t> FnOnce(
            &mut quorate::Cursor<'t>,
        ) -> Result<Option<(Handle, Record<'t>)>, Error>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let transaction = self.transaction.bind(py);
        let step = |tx: &quorate::Transaction<'_>| {
            let mut cursor = self.open(tx)?;
            let found =
                take(&mut cursor)?.map(|(handle, record)| transaction.get().found(handle, &record));
            *self.at.lock() = Some(cursor.position());
            Ok::<_, Error>(found)
        };
        let found = transaction.get().inside(py, step)?.or_raise(py)?;
        found.map_or(Ok(None), |found| Row::make(transaction, found))
    }

    /// Passes up to `most` further records to `take`, in the cursor's direction, and returns their
    /// count. Skips the records that the transaction inserted with an id of `began` or greater.
    fn walk(
        &self,
        py: Python<'_>,
        began: &OnceLock<u64>,
        most: usize,
        mut take: impl FnMut(Handle, &Record<'_>),
    ) -> PyResult<usize> {
        let read = |tx: &quorate::Transaction<'_>| {
            let mut cursor = self.open(tx)?;
            let began = *began.get_or_init(|| tx.next_id());
            let (mut is_start, mut taken) = (self.backwards && self.at.lock().is_none(), 0);
            while taken < most {
                let record = match (self.backwards, is_start) {
                    (false, _) => cursor.next(),
                    (true, true) => cursor.last(),
                    (true, false) => cursor.prev(),
                };
                let Some((handle, record)) = record else { break };
                is_start = false;
                if was_there(handle, began) {
                    take(handle, &record);
                    taken += 1;
                }
            }
            *self.at.lock() = Some(cursor.position());
            Ok::<_, Error>(taken)
        };
        self.transaction.get().inside(py, read)?.or_raise(py)
    }
}

/// True unless the transaction inserted the record with an id of `next_id` or greater.
pub(crate) fn was_there(record: Handle, next_id: u64) -> bool {
    !record.is_provisional() || record.id < next_id
}

/// Where a loop gets more records.
#[allow(clippy::large_enum_variant, reason = "a box would cost each loop an allocation")]
enum Source {
    Nowhere,
    Cursor(Cursor),
    Search(Box<Search>),
}

/// An iterator that yields each record once, with its current values. The loop may write freely:
/// records that it inserts, or deletes before reaching them, are left out. An index on a vector's
/// elements yields a record once for each matching element.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Rows {
    transaction: Py<Transaction>,
    class: usize,
    source: Source,
    /// When the loop began: see `Cursor::walk`.
    began: OnceLock<u64>,
    /// Records are read ahead in batches.
    ahead: Exclusive<Ahead>,
    /// The size of the next batch; 0 once the cursor has reached its end. A loop that reads
    /// singly counts its steps here, to give other threads their turn as often.
    batch: AtomicUsize,
}

impl Rows {
    #[inline]
    pub(crate) fn new(py: Python<'_>, cursor: Cursor) -> Rows {
        let batch = match cursor.range {
            // A batch keeps its order when the loop changes keys, so programs can tell its size.
            _ if !cursor.transaction.get().is_read_only => AT_ONCE,
            // Of a range with an open end, often only the first record is wanted.
            Range::All
            | Range::Between(Limit::Unbounded, _)
            | Range::Between(_, Limit::Unbounded) => 1,
            _ => 16,
        };
        let (transaction, class) = (cursor.transaction.clone_ref(py), cursor.class);
        let (began, ahead) = Default::default();
        Rows {
            transaction,
            class,
            source: Source::Cursor(cursor),
            began,
            ahead,
            batch: batch.into(),
        }
    }

    /// An iterator over exactly these records.
    #[inline]
    pub(crate) fn of(transaction: Py<Transaction>, class: usize, found: Ahead) -> Rows {
        let (began, ahead) = (OnceLock::new(), Exclusive::new(found));
        Rows { transaction, class, source: Source::Nowhere, began, ahead, batch: 0.into() }
    }

    pub(crate) fn searching(transaction: Py<Transaction>, class: usize, search: Search) -> Rows {
        let (began, source) = (search.began.into(), Source::Search(Box::new(search)));
        Rows { transaction, class, source, began, ahead: Exclusive::default(), batch: 1.into() }
    }

    #[inline]
    fn walk(
        &self,
        py: Python<'_>,
        most: usize,
        mut take: impl FnMut(Handle, &Record<'_>),
    ) -> PyResult<usize> {
        match &self.source {
            Source::Nowhere => Ok(0),
            Source::Cursor(cursor) => cursor.walk(py, &self.began, most, take),
            Source::Search(search) => {
                search.walk(py, self.transaction.get(), most, |at, record, _| take(at, record))
            }
        }
    }

    #[inline]
    fn take(&self, py: Python<'_>) -> PyResult<Option<Found>> {
        self.transaction.get().database.get().process.check(py)?;
        let first = self.ahead.take(py).ok_or_else(|| in_use(py))?.next();
        if first.is_some() { Ok(first) } else { self.read_on(py) }
    }

    #[inline(never)]
    fn read_on(&self, py: Python<'_>) -> PyResult<Option<Found>> {
        let (transaction, most) = (self.transaction.get(), self.batch.load(Ordering::Relaxed));
        if most == AT_ONCE && self.began.get().is_some() {
            yield_gil(py)?;
        }
        // Taken during the read: if two threads read ahead at once, one would lose its records.
        let mut ahead = self.ahead.take(py).ok_or_else(|| in_use(py))?;
        if ahead.len() == 0 && (most > 0 || !transaction.is_open()) {
            let (most, next) = match self.reads_singly() {
                true => (1, most % AT_ONCE + 1),
                false => (most, AT_ONCE.min(most * 8)),
            };
            let push = |at, record: &Record<'_>| ahead.push(transaction, at, record, most);
            let is_full = self.walk(py, most, push)? == most;
            self.batch.store(if is_full { next } else { 0 }, Ordering::Relaxed);
        }
        Ok(ahead.next())
    }

    /// True if a record that was read ahead might no longer match when the loop comes to it.
    fn reads_singly(&self) -> bool {
        let transaction = self.transaction.get();
        let schema = &transaction.view.schema;
        !transaction.is_read_only
            && match &self.source {
                Source::Nowhere => false,
                Source::Cursor(cursor) => {
                    schema.index(cursor.index).is_some_and(|it| schema.is_by_element(it))
                }
                Source::Search(_) => true,
            }
    }

    /// The remaining records, as columns.
    pub(crate) fn copy(&self, py: Python<'_>, fields: &[String]) -> PyResult<Columns> {
        let transaction = self.transaction.get();
        let schema = &transaction.view.schema;
        let mut batches = Batches::new(py, schema, &schema.classes()[self.class], fields)?;
        let Some(mut ahead) = self.ahead.take(py) else { return Err(in_use(py)) };
        for found in ahead.clone() {
            if let Some(found) = transaction.present(py, found)? {
                batches.push(&found.view(schema));
            }
        }
        let mut walk = || {
            let taken = self.walk(py, MANY, |_, record| batches.push(&record.view()))?;
            yield_gil(py).map(|()| taken == MANY)
        };
        match &self.source {
            Source::Nowhere => {}
            Source::Cursor(cursor) => {
                let start = cursor.at.lock().clone();
                while walk().inspect_err(|_| cursor.at.lock().clone_from(&start))? {}
            }
            Source::Search(search) => {
                let start = search.progress.lock().clone();
                while walk().inspect_err(|_| search.progress.lock().clone_from(&start))? {}
            }
        }
        *ahead = Ahead::default(); // not before: the walk may be refused
        drop(ahead);
        batches.finish(py)
    }
}

#[pymethods]
impl Rows {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        while let Some(found) = self.take(py)? {
            if let Some(row) = Row::make(self.transaction.bind(py), found)? {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// The values of these fields, or of all, as a tuple for each remaining record.
    #[pyo3(signature = (*fields))]
    pub(crate) fn tuples(slf: Py<Self>, fields: &Bound<'_, PyTuple>) -> PyResult<Tuples> {
        let class = &slf.get().transaction.get().view.rows[slf.get().class];
        let position = |name| class.position(&name)?.ok_or_else(|| class.unknown(&name));
        let chosen: Vec<usize> = fields.iter().map(position).collect::<PyResult<_>>()?;
        let fields = if chosen.is_empty() { class.live.clone() } else { chosen };
        Ok(Tuples { rows: slf, fields })
    }

    /// The remaining records, for data frames: `polars.DataFrame(rows)`. All are copied at once.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        let _ = requested_schema; // Arrow allows ignoring the request
        self.copy(py, &[])?.stream(py)
    }

    /// These fields of the remaining records, for data frames.
    #[pyo3(signature = (*fields))]
    fn arrow(&self, py: Python<'_>, fields: Vec<String>) -> PyResult<Columns> {
        self.copy(py, &fields)
    }
}

/// An iterator like `Rows` that yields tuples of values.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Tuples {
    rows: Py<Rows>,
    fields: Vec<usize>,
}

#[pymethods]
impl Tuples {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyTuple>>> {
        let transaction = self.rows.get().transaction.get();
        while let Some(found) = self.rows.get().take(py)? {
            if let Some(found) = transaction.present(py, found)? {
                return found.tuple(py, transaction, &self.fields).map(Some);
            }
        }
        Ok(None)
    }
}
