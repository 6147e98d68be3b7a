//! The base of `exdb.Cursor`: finding a record, and stepping to the next.
//!
//! Both leave the position for later. `find` looks a unique key up without a cursor, since most
//! programs never move on from there, and `next` reads ahead in a transaction that only reads.
//! `settle` gives the exact position before any other move.

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use quorate::Position;
use quorate::schema::IndexKind;

use super::{BaseConnection, Choice, Object, is_plain};
use crate::ahead::{AT_ONCE, Ahead};
use crate::cursor::Cursor;
use crate::errors::error;
use crate::row::Row;
use crate::shortcuts::{Exclusive, Slot, Taken, is_unshared};
use crate::table::Table;
use crate::transaction::in_use;

/// The base of `exdb.Cursor`.
#[pyclass(frozen, subclass, module = "quorate._native")]
#[derive(Default)]
pub(crate) struct BaseCursor {
    connection: Slot<BaseConnection>,
    choice: Slot<Choice>,
    /// The result of the last SQL statement, until the cursor moves to a record again.
    fetched: Slot<PyAny>,
    place: Exclusive<Place>,
    /// The last two objects. When a loop asks for the next, it has mostly dropped the older one,
    /// which then serves again, as the tuples of Python's `zip` do.
    given: [Slot<Object>; 2],
}

#[derive(Default)]
enum Place {
    #[default]
    Start,
    /// At the record that this key has found.
    Found(Table, Py<PyAny>, quorate::Handle),
    /// Where this `Cursor` is, or for a class without an index or a search by place this `Scan`.
    At(Py<PyAny>),
    Behind(Box<Stride>),
    /// Where this `Cursor` is after a match, with the arguments for its `next_match`.
    Match(Py<Cursor>, Vec<u8>, bool),
}

/// A place behind a cursor that has read ahead.
struct Stride {
    cursor: Py<Cursor>,
    ahead: Ahead,
    /// The position before the batch, and the steps since.
    from: Option<Position>,
    steps: usize,
}

/// `Operation.BestMatch` finds the last match, so the others lie before it.
const BEST_MATCH: u8 = 9;

type Moved<'py> = PyResult<Option<Bound<'py, Object>>>;

#[pymethods]
impl BaseCursor {
    #[new]
    #[pyo3(signature = (*_args, **_named), text_signature = "(connection, cls, index)")]
    fn new(_args: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> Self {
        BaseCursor::default()
    }

    pub(super) fn __init__<'py>(
        &self,
        connection: Bound<'py, BaseConnection>,
        cls: &Bound<'py, PyAny>,
        index: &Bound<'py, PyAny>,
    ) -> PyResult<()> {
        self.connection.set(cls.py(), Some(connection));
        if cls.is_none() { Ok(()) } else { self.choose(cls, index) }
    }

    #[getter(_connection)]
    fn connection<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, BaseConnection>> {
        let message = "the cursor has no connection. Create it with cursor()";
        self.connection.get(py).ok_or_else(|| error(py, "UsageError", message))
    }

    #[getter]
    fn _class(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Ok(self.choice(py)?.get().kind.clone_ref(py))
    }

    #[getter]
    fn _index(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Ok(self.choice(py)?.get().index.clone_ref(py))
    }

    #[getter(_fetched)]
    fn fetched<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyAny>> {
        self.fetched.get(py)
    }

    #[setter(_fetched)]
    fn set_fetched(&self, py: Python<'_>, fetched: Option<Bound<'_, PyAny>>) {
        self.fetched.set(py, fetched);
    }

    /// Moves to the first record with this key.
    fn _find<'py>(
        &self,
        cls: &Bound<'py, PyAny>,
        idx: &Bound<'py, PyAny>,
        value: &Bound<'py, PyAny>,
    ) -> Moved<'py> {
        let py = cls.py();
        self.choose(cls, idx)?;
        let (connection, mut place) = self.prepare(py)?;
        let table = self.choice(py)?.get().table(&BaseConnection::reading(&connection)?)?;
        let (index, parts) = (table.by(py)?.1, plain_parts(value));
        let (is_hash, mut may_be_there) = (index.kind == IndexKind::Hash, true);
        if index.unique && parts == Some(index.parts.len()) {
            match table.find(value) {
                Ok(Some(row)) => {
                    let handle = row.cast::<Row>()?.get().handle();
                    *place = Place::Found(table, value.clone().unbind(), handle);
                    return self.object(Some(row));
                }
                found => may_be_there = found.is_err(), // the cursor reports the error
            }
        }
        let value = match parts {
            Some(_) => value.clone(),
            None => connection.call_method1(intern!(py, "_stored"), (value,))?,
        };
        if !is_hash && may_be_there {
            let cursor = table.cursor(py, None)?;
            if let Some(row) = cursor.seek(&value, false, true)? {
                *place = Place::At(Py::new(py, cursor)?.into_any());
                return self.object(Some(row));
            }
        }
        let cursor = table.cursor(py, Some(&value).filter(|value| !value.is_none()))?;
        let row = if is_hash { cursor.next(py, None)? } else { None };
        *place = Place::At(Py::new(py, cursor)?.into_any());
        self.object(row)
    }

    fn _table(&self, py: Python<'_>) -> PyResult<Table> {
        let connection = self.prepare(py)?.0;
        self.choice(py)?.get().table(&BaseConnection::reading(&connection)?)
    }

    /// Walks this `Scan` from now on.
    fn _follow(&self, py: Python<'_>, scan: Py<PyAny>) -> PyResult<()> {
        *self.place(py)? = Place::At(scan);
        Ok(())
    }

    fn _match<'py>(&self, operation: u8, value: &Bound<'py, PyAny>) -> Moved<'py> {
        let py = value.py();
        let cursor = self._table(py)?.cursor(py, None)?;
        let Some(stem) = cursor.first_match(value, operation)? else { return Ok(None) };
        let row = cursor.current(py)?;
        *self.place(py)? = Place::Match(Py::new(py, cursor)?, stem, operation != BEST_MATCH);
        self.object(row)
    }

    fn _next_match<'py>(&self, py: Python<'py>) -> Moved<'py> {
        let (_, place) = self.prepare(py)?;
        let Place::Match(cursor, stem, is_forward) = &*place else {
            let message = "NextMatch must follow an ExactMatch, BestMatch or PrefixMatch search \
                           that found a record";
            return Err(error(py, "UsageError", message));
        };
        self.object(cursor.get().next_match(py, stem, *is_forward)?)
    }

    /// Moves to the next record.
    fn _next<'py>(&self, py: Python<'py>) -> Moved<'py> {
        self.step(py, None)
    }

    /// Moves before the first record.
    fn reset(&self, py: Python<'_>) -> PyResult<()> {
        self.fetched.set(py, None);
        *self.place(py)? = Place::Start;
        Ok(())
    }

    #[pyo3(name = "_choose")]
    fn choose<'py>(&self, cls: &Bound<'py, PyAny>, index: &Bound<'py, PyAny>) -> PyResult<()> {
        let py = cls.py();
        self.choice.set(py, Some(BaseConnection::choose(&self.connection(py)?, cls, index)?));
        *self.place(py)? = Place::Start;
        Ok(())
    }

    /// A `Cursor` or `Scan` at the position, which moves with it.
    fn _at<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (connection, mut place) = self.prepare(py)?;
        self.settle(&connection, &mut place)
    }

    #[pyo3(name = "_object")]
    fn object<'py>(&self, row: Option<Bound<'py, PyAny>>) -> Moved<'py> {
        let Some(row) = row else { return Ok(None) };
        let (py, row) = (row.py(), row.cast_into_exact()?);
        let (connection, choice) = (self.connection(py)?, self.choice(py)?);
        let older = self.given[0].get(py);
        self.given[0].set(py, self.given[1].get(py));
        let object = match older.filter(is_unshared) {
            Some(spare) => {
                spare.get().begin(connection, choice, Some(row));
                spare
            }
            None => Object::of(connection, choice, Some(row))?,
        };
        self.given[1].set(py, Some(object.clone()));
        Ok(Some(object))
    }

    /// The remaining objects, without those that were inserted after `moment`.
    fn _objects(slf: Py<Self>, moment: u64) -> Objects {
        Objects { cursor: slf, moment }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.connection.traverse(&visit)?;
        self.given.iter().try_for_each(|given| given.traverse(&visit))?;
        self.fetched.traverse(&visit)
    }
}

impl BaseCursor {
    #[inline]
    fn choice<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, Choice>> {
        let message = "the cursor has no class. Pass one to cursor(), find() or search()";
        self.choice.get(py).ok_or_else(|| error(py, "UsageError", message))
    }

    #[inline]
    fn place<'a>(&'a self, py: Python<'a>) -> PyResult<Taken<'a, Place>> {
        self.place.take(py).ok_or_else(|| in_use(py))
    }

    /// Before each move: the indexes get the new records, and a statement's rows are forgotten.
    #[inline]
    fn prepare<'a, 'py: 'a>(
        &'a self,
        py: Python<'py>,
    ) -> PyResult<(Bound<'py, BaseConnection>, Taken<'a, Place>)> {
        let connection = self.connection(py)?;
        if connection.get().has_new(py)? {
            connection.get().insert_new(py, None)?;
        }
        self.fetched.set(py, None);
        Ok((connection, self.place(py)?))
    }

    fn settle<'py>(
        &self,
        connection: &Bound<'py, BaseConnection>,
        place: &mut Place,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = connection.py();
        let at = match place {
            Place::At(at) => return Ok(at.bind(py).clone()),
            Place::Match(at, ..) => return Ok(at.bind(py).clone().into_any()),
            Place::Start => {
                let choice = self.choice(py)?;
                let table = choice.get().table(&BaseConnection::reading(connection)?)?;
                match choice.get().index_name {
                    Some(_) => Bound::new(py, table.cursor(py, None)?)?.into_any(),
                    None => py.import("quorate._exdb.scan")?.call_method1("Scan", (table,))?,
                }
            }
            Place::Found(table, key, record) => {
                let (key, is_hash) = (key.bind(py), table.by(py)?.1.kind == IndexKind::Hash);
                let cursor = table.cursor(py, is_hash.then_some(key))?;
                cursor.move_to(key, *record)?;
                Bound::new(py, cursor)?.into_any()
            }
            Place::Behind(stride) => {
                stride.cursor.get().return_to(py, stride.from.clone(), stride.steps)?;
                stride.cursor.bind(py).clone().into_any()
            }
        };
        *place = Place::At(at.clone().unbind());
        Ok(at)
    }

    fn step<'py>(&self, py: Python<'py>, moment: Option<u64>) -> Moved<'py> {
        let (connection, mut place) = self.prepare(py)?;
        if let Place::Behind(stride) = &mut *place {
            return self.object(stride.next(py)?);
        }
        let at = self.settle(&connection, &mut place)?;
        let Ok(cursor) = at.cast_exact::<Cursor>() else {
            let row = at.call_method0(intern!(py, "next"))?;
            return self.object(Some(row).filter(|row| !row.is_none()));
        };
        let row = cursor.get().next(py, moment)?;
        if cursor.get().transaction.get().is_read_only && !matches!(*place, Place::Match(..)) {
            let (from, cursor) = (cursor.get().position(), cursor.clone().unbind());
            *place =
                Place::Behind(Box::new(Stride { cursor, ahead: Ahead::default(), from, steps: 0 }));
        }
        self.object(row)
    }
}

impl Stride {
    #[inline]
    fn next<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let cursor = self.cursor.get();
        let tx = cursor.transaction.bind(py);
        // After the transaction's end or a fork, the read raises the error.
        if self.ahead.len() == 0
            || !tx.get().is_open()
            || !tx.get().database.get().process.is_this()
        {
            crate::waiting::yield_gil(py)?;
            let from = cursor.position();
            cursor.read_ahead(py, &mut self.ahead, (self.steps * 4).clamp(4, AT_ONCE))?;
            (self.from, self.steps) = (from, 0);
        }
        self.steps += 1;
        self.ahead.next().map_or(Ok(None), |found| Row::make(tx, found))
    }
}

/// The number of a key's parts, if all are plain and none is null.
#[inline]
fn plain_parts(key: &Bound<'_, PyAny>) -> Option<usize> {
    let is_value = |part: &Bound<'_, PyAny>| is_plain(part) && !part.is_none();
    match key.cast_exact::<PyTuple>() {
        Ok(parts) => parts.iter_borrowed().all(|part| is_value(&part)).then(|| parts.len()),
        Err(_) => is_value(key).then_some(1),
    }
}

/// An iterator that moves a cursor.
#[pyclass(frozen, module = "quorate._native")]
struct Objects {
    cursor: Py<BaseCursor>,
    moment: u64,
}

#[pymethods]
impl Objects {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> Moved<'py> {
        self.cursor.get().step(py, Some(self.moment))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.cursor)
    }
}
