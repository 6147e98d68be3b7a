//! Walking an index. The engine's cursor borrows its transaction, which a Python object cannot do.
//! So only the position is kept here, and each step opens a cursor at that position.

use std::collections::VecDeque;
use std::ops::Bound as Limit;
use std::sync::OnceLock;

use parking_lot::Mutex;
use pyo3::prelude::*;
use pyo3::types::PyCapsule;
use quorate::schema::IndexId;
use quorate::{Error, Handle, Lookup, Position, Record, Value};

use crate::arrow::{Batches, Columns};
use crate::errors::{OrRaise, error};
use crate::row::{Found, Row};
use crate::schema::key_types;
use crate::transaction::{Transaction, in_use};
use crate::values;
use crate::waiting::give_turn;

/// How many records an iterator reads at once.
const AT_ONCE: usize = 64;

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
    transaction: Py<Transaction>,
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
    fn next<'py>(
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
    fn current<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.step(py, |cursor| Ok(cursor.current()))
    }

    /// Moves to the first record with a key at or after `key`, and returns it. With `after` it also
    /// skips all keys that equal `key` or start with it. With `equal` it returns None unless the
    /// record's key equals `key` or starts with it.
    #[pyo3(signature = (key, *, after=false, equal=false))]
    fn seek<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        after: bool,
        equal: bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let (py, schema) = (key.py(), &self.transaction.get().view.schema);
        let index = schema.index(self.index).expect("the index is one of this dictionary");
        let types = key_types(schema, &schema.classes()[self.class], index);
        let key = values::key(schema, types, key)?;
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
            let message = "`after` is for a cursor over a whole index; this one walks a part";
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
        cursor.into()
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
        self.transaction.get().inside(py, |tx| self.open(tx).map(drop))?.or_raise(py)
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
            let (mut is_start, mut taken) = (self.at.lock().is_none(), 0);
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
fn was_there(record: Handle, next_id: u64) -> bool {
    !record.is_provisional() || record.id < next_id
}

/// An iterator that yields each record once, with its current values. The loop may write freely:
/// records that it inserts, or deletes before reaching them, are left out.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Rows {
    transaction: Py<Transaction>,
    class: usize,
    cursor: Option<Cursor>,
    /// When the loop began: see `Cursor::walk`.
    began: OnceLock<u64>,
    /// Records are read ahead in batches.
    ahead: Mutex<VecDeque<Found>>,
}

impl From<Cursor> for Rows {
    fn from(cursor: Cursor) -> Rows {
        let transaction = Python::attach(|py| cursor.transaction.clone_ref(py));
        let (class, began, ahead) = (cursor.class, OnceLock::new(), Mutex::default());
        Rows { transaction, class, cursor: Some(cursor), began, ahead }
    }
}

impl Rows {
    /// An iterator over exactly these records.
    pub(crate) fn of(transaction: Py<Transaction>, class: usize, found: VecDeque<Found>) -> Rows {
        Rows { transaction, class, cursor: None, began: OnceLock::new(), ahead: Mutex::new(found) }
    }

    fn take(&self, py: Python<'_>) -> PyResult<Option<Found>> {
        self.transaction.get().database.get().process.check(py)?;
        let lock = || self.ahead.try_lock().ok_or_else(|| in_use(py));
        let first = lock()?.pop_front();
        let (None, Some(cursor)) = (&first, &self.cursor) else { return Ok(first) };
        give_turn(py)?;
        // Locked during the read: if two threads read ahead at once, one would lose its records.
        let mut ahead = lock()?;
        if ahead.is_empty() {
            cursor.walk(py, &self.began, AT_ONCE, |handle, record| {
                ahead.push_back(self.transaction.get().found(handle, record));
            })?;
        }
        Ok(ahead.pop_front())
    }

    /// The remaining records, as columns.
    pub(crate) fn copy(&self, py: Python<'_>, fields: &[String]) -> PyResult<Columns> {
        let transaction = self.transaction.get();
        let schema = &transaction.view.schema;
        let mut batches = Batches::new(py, schema, &schema.classes()[self.class], fields)?;
        let Some(mut ahead) = self.ahead.try_lock() else { return Err(in_use(py)) };
        for found in &*ahead {
            if let Some(found) = transaction.present(py, found.clone())? {
                batches.push(&found.view(schema));
            }
        }
        if let Some(cursor) = &self.cursor {
            let start = cursor.at.lock().clone();
            let mut walk = || {
                let push = |_, record: &Record<'_>| batches.push(&record.view());
                let taken = cursor.walk(py, &self.began, MANY, push)?;
                give_turn(py)?;
                Ok(taken == MANY)
            };
            while walk().inspect_err(|_: &PyErr| cursor.at.lock().clone_from(&start))? {}
        }
        ahead.clear(); // not before: the walk may be refused
        drop(ahead);
        Ok(batches.finish())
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
