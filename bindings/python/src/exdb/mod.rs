//! The calls of `quorate.exdb` that a program makes for each record. `exdb.Connection` and
//! `exdb.Cursor` derive from the classes here, which call back for all that is rare: errors, keys
//! that wait, and values that need a conversion.

mod cursor;
mod field;
mod object;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyString, PyTuple, PyType};

pub(crate) use self::cursor::BaseCursor;
pub(crate) use self::object::Object;
use crate::database::Database;
use crate::errors::error;
use crate::row::Row;
use crate::shortcuts::{Exclusive, Slot, Taken, blank, is_unshared};
use crate::table::Table;
use crate::transaction::{Transaction, in_use};

/// The base of `exdb.Connection`.
#[pyclass(frozen, subclass, module = "quorate._native")]
pub(crate) struct BaseConnection {
    tx: Slot<Transaction>,
    /// The open transaction, in place of `tx`, while only SQL has used it.
    sql: Slot<PyAny>,
    has_used_objects: AtomicBool,
    /// True if another process has the database, and can end the connection at any time.
    is_attached: AtomicBool,
    /// The objects that are not inserted yet: their fields are still being assigned.
    new: Exclusive<VecDeque<Py<Object>>>,
    #[pyo3(get, name = "_waiting")]
    waiting: Py<PyDict>,
    /// The `Choice`s so far, by the name of the class and then by that of the index.
    choices: Py<PyDict>,
    /// The last of them, which a loop asks for again.
    chosen: Slot<Choice>,
}

/// An `exdb.Class` and one of its indexes, or None if it has none.
#[pyclass(frozen, module = "quorate._native")]
struct Choice {
    kind: Py<PyAny>,
    index: Py<PyAny>,
    /// The types of the class's fields, by their names.
    fields: Py<PyDict>,
    names: Vec<Py<PyAny>>,
    /// The class and the index as the program first gave them.
    given: (Py<PyAny>, Py<PyAny>),
    class_name: String,
    index_name: Option<String>,
}

impl Choice {
    /// The class's own string for the name of a field, which can be compared by its address.
    #[inline]
    fn field<'py>(&self, name: &Bound<'py, PyAny>) -> PyResult<&Bound<'py, PyAny>> {
        let names = || self.names.iter().map(|known| known.bind(name.py()));
        let equal = || names().find(|known| known.eq(name).unwrap_or(false));
        names().find(|known| known.is(name)).or_else(equal).ok_or_else(|| {
            let message = format!("class {} has no field {name}", self.class_name);
            error(name.py(), "UnknownNameError", message)
        })
    }

    fn table(&self, tx: &Bound<'_, Transaction>) -> PyResult<Table> {
        let table = Table::new(tx, &self.class_name)?;
        match &self.index_name {
            Some(name) if !table.by(tx.py()).is_ok_and(|by| by.1.name == *name) => {
                table.index(tx.py(), name)
            }
            _ => Ok(table),
        }
    }
}

#[pymethods]
impl BaseConnection {
    #[new]
    #[pyo3(signature = (*_args, **_named))]
    fn create(
        py: Python<'_>,
        _args: &Bound<'_, PyTuple>,
        _named: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Self> {
        let waiting = py.import("quorate._exdb.keys")?.call_method0("WaitingKeys")?;
        Ok(BaseConnection {
            tx: Slot::default(),
            has_used_objects: false.into(),
            is_attached: false.into(),
            sql: Slot::default(),
            chosen: Slot::default(),
            new: Exclusive::default(),
            waiting: waiting.cast_into()?.unbind(),
            choices: PyDict::new(py).unbind(),
        })
    }

    #[getter(_tx)]
    fn tx<'py>(&self, py: Python<'py>) -> Option<Bound<'py, Transaction>> {
        self.tx.get(py)
    }

    #[setter(_tx)]
    fn set_tx(&self, py: Python<'_>, tx: Option<Bound<'_, Transaction>>) {
        self.has_used_objects.store(false, Relaxed);
        self.tx.set(py, tx);
    }

    #[getter(_sql)]
    fn sql<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyAny>> {
        self.sql.get(py)
    }

    #[setter(_sql)]
    fn set_sql(&self, py: Python<'_>, sql: Option<Bound<'_, PyAny>>) {
        self.sql.set(py, sql);
    }

    #[getter]
    fn _has_used_objects(&self) -> bool {
        self.has_used_objects.load(Relaxed)
    }

    /// Makes `_transaction` call `_check` each time.
    fn _check_always(&self) {
        self.is_attached.store(true, Relaxed);
    }

    /// The open transaction, for objects.
    #[pyo3(name = "_transaction")]
    fn transaction<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, Transaction>> {
        let (py, this) = (slf.py(), slf.get());
        if this.is_attached.load(Relaxed) {
            slf.call_method0(intern!(py, "_check"))?;
        }
        let tx = match this.tx.get(py) {
            Some(tx) => tx,
            None => slf.call_method0("_without_transaction")?.cast_into()?,
        };
        this.has_used_objects.store(true, Relaxed);
        Ok(tx)
    }

    /// An `exdb.Cursor`, without the cost of calling its class.
    fn _cursor<'py>(
        slf: &Bound<'py, Self>,
        of: &Bound<'py, PyType>,
        kind: &Bound<'py, PyAny>,
        index: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, BaseCursor>> {
        let made = blank(of)?.cast_into::<BaseCursor>()?;
        made.get().__init__(slf.clone(), kind, index)?;
        Ok(made)
    }

    /// Begins a transaction; false if one is open, or the owner must be looked for first.
    fn _begin(&self, database: Bound<'_, Database>, write: bool) -> PyResult<bool> {
        let py = database.py();
        if self.is_attached.load(Relaxed) || self.tx.get(py).is_some() || self.sql.get(py).is_some()
        {
            return Ok(false);
        }
        self.set_tx(py, Some(Database::begin(&database, write, false, None)?));
        Ok(true)
    }

    /// Rolls the open transaction back, with all that waits to be written in it.
    fn _discard(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (py, this) = (slf.py(), slf.get());
        // This also works without an owner.
        let tx = this.tx.get(py).map_or_else(|| Self::transaction(slf), Ok)?;
        this.set_tx(py, None);
        if this.has_new(py)? || this.has_waiting(py) {
            this.__clear__(py);
            this.waiting.bind(py).clear();
        }
        tx.get().rollback(py)
    }

    /// Writes all that waits, and commits unless there is a `conflict` to raise.
    fn _commit(slf: &Bound<'_, Self>, conflict: Option<Bound<'_, PyAny>>) -> PyResult<()> {
        let (py, this, tx) = (slf.py(), slf.get(), Self::transaction(slf)?);
        if this.has_waiting(py) || this.has_new(py)? {
            slf.call_method0(intern!(py, "flush"))?;
        }
        if let Some(conflict) = conflict {
            return Err(PyErr::from_value(conflict));
        }
        this.set_tx(py, None);
        tx.get().commit(py, false, None).map(drop)
    }

    /// A new object, which waits for its insert.
    fn _new<'py>(slf: &Bound<'py, Self>, kind: &Bound<'py, PyAny>) -> PyResult<Bound<'py, Object>> {
        Self::transaction(slf)?;
        let made = Object::of(slf.clone(), Self::choose_class(slf, kind)?, None)?;
        slf.get().pending(slf.py())?.push_back(made.clone().unbind());
        Ok(made)
    }

    /// Inserts the new objects in their order: all of them, or up to `last`.
    #[pyo3(name = "_insert_new", signature = (last=None))]
    fn insert_new(&self, py: Python<'_>, last: Option<&Object>) -> PyResult<()> {
        let mut count = 0_usize;
        while last.is_none_or(|last| last.is_new(py)) {
            let look = |it: &Py<Object>| (is_unshared(it.bind(py)), it.bind(py).clone());
            let Some((is_dropped, first)) = self.pending(py)?.front().map(look) else { break };
            self.insert(&first, is_dropped)?;
            count += 1;
            if count.is_multiple_of(256) {
                crate::waiting::yield_gil(py)?;
            }
        }
        Ok(())
    }

    /// The row of an object, which is inserted first if it is new here.
    fn _row<'py>(&self, object: &Bound<'py, Object>) -> PyResult<Bound<'py, Row>> {
        let py = object.py();
        if object.get().is_new(py) && self.pending(py)?.iter().any(|it| it.is(object)) {
            self.insert(object, false)?;
        }
        object.get().now(py)
    }

    /// The row of an object, before it is deleted.
    fn _row_to_delete<'py>(slf: &Bound<'py, Self>, object: &Object) -> PyResult<Bound<'py, Row>> {
        object.writable(slf, None)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.new.traverse(&visit, |new, visit| new.iter().try_for_each(|it| visit.call(it)))?;
        self.sql.traverse(&visit)?;
        visit.call(&self.waiting)
    }

    fn __clear__(&self, py: Python<'_>) {
        drop(self.new.take(py).map(|mut new| std::mem::take(&mut *new)));
    }
}

impl BaseConnection {
    #[inline]
    fn pending<'a>(&'a self, py: Python<'a>) -> PyResult<Taken<'a, VecDeque<Py<Object>>>> {
        self.new.take(py).ok_or_else(|| in_use(py))
    }

    #[inline]
    fn has_new(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(!self.pending(py)?.is_empty())
    }

    /// Inserts one of the new objects.
    fn insert(&self, object: &Bound<'_, Object>, is_dropped: bool) -> PyResult<()> {
        Object::insert(object, is_dropped)?;
        let mut new = self.pending(object.py())?;
        match new.iter().position(|it| it.is(object)) {
            Some(0) => drop(new.pop_front()),
            place => drop(place.and_then(|place| new.remove(place))),
        }
        if new.is_empty() {
            new.shrink_to(64);
        }
        Ok(())
    }

    #[inline]
    fn has_waiting(&self, py: Python<'_>) -> bool {
        !self.waiting.bind(py).is_empty()
    }

    /// As `transaction`, but it looks for an owner only the first time: that takes a system call.
    fn reading<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, Transaction>> {
        let tx = slf.get().tx.get(slf.py()).filter(|_| slf.get().has_used_objects.load(Relaxed));
        tx.map_or_else(|| Self::transaction(slf), Ok)
    }

    fn choose_class<'py>(
        slf: &Bound<'py, Self>,
        class: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, Choice>> {
        Self::choose(slf, class, &pyo3::types::PyNone::get(slf.py()))
    }

    /// A class and an index, each given by itself or by its name. None is the first index.
    #[inline]
    fn choose<'py>(
        slf: &Bound<'py, Self>,
        class: &Bound<'py, PyAny>,
        index: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, Choice>> {
        let (py, chosen) = (slf.py(), &slf.get().chosen);
        match chosen.get(py) {
            Some(last) if last.get().given.0.is(class) && last.get().given.1.is(index) => Ok(last),
            _ => Self::look_up(slf, class, index).inspect(|it| chosen.set(py, Some(it.clone()))),
        }
    }

    fn look_up<'py>(
        slf: &Bound<'py, Self>,
        class: &Bound<'py, PyAny>,
        index: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, Choice>> {
        let (py, choices) = (slf.py(), slf.get().choices.bind(slf.py()));
        let is_name = |it: &Bound<'_, PyAny>| it.is_exact_instance_of::<PyString>() || it.is_none();
        let name = |it: &Bound<'py, PyAny>| {
            if is_name(it) { Some(it.clone()) } else { it.getattr(intern!(py, "name")).ok() }
        };
        let known = || {
            let by_index =
                choices.get_item(name(class)?).ok()??.cast_into_exact::<PyDict>().ok()?;
            let known = by_index.get_item(name(index)?).ok()??.cast_into_exact::<Choice>().ok()?;
            let fits = |it, chosen: &Py<PyAny>| is_name(it) || chosen.is(it);
            (fits(class, &known.get().kind) && fits(index, &known.get().index)).then_some(known)
        };
        if let Some(known) = known() {
            return Ok(known);
        }
        let (kind, chosen, is_own): (Bound<'_, PyAny>, Bound<'_, PyAny>, bool) =
            slf.call_method1("_choice", (class, index))?.extract()?;
        let fields = kind.getattr("fields")?.cast_into::<PyDict>()?;
        let choice = Choice {
            names: fields.keys().iter().map(Bound::unbind).collect(),
            given: (class.clone().unbind(), index.clone().unbind()),
            fields: fields.unbind(),
            class_name: kind.getattr("name")?.extract()?,
            index_name: chosen.getattr_opt("name")?.map(|name| name.extract()).transpose()?,
            kind: kind.unbind(),
            index: chosen.unbind(),
        };
        let choice = Bound::new(py, choice)?;
        if is_own {
            let Choice { class_name, index_name, .. } = choice.get();
            let by_index = choices
                .call_method1("setdefault", (PyString::intern(py, class_name), PyDict::new(py)))?;
            let index_name = index_name.as_ref().filter(|_| !index.is_none());
            by_index.set_item(index_name.map(|name| PyString::intern(py, name)), &choice)?;
        }
        Ok(choice)
    }
}

/// True for a value that fields take and give as it is.
#[inline]
fn is_plain(value: &Bound<'_, PyAny>) -> bool {
    value.is_exact_instance_of::<PyInt>()
        || value.is_exact_instance_of::<PyString>()
        || value.is_exact_instance_of::<PyFloat>()
        || value.is_exact_instance_of::<PyBytes>()
        || value.is_exact_instance_of::<PyBool>()
        || value.is_none()
}
