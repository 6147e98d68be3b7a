//! The calls of `quorate.exdb` that a program makes for each record. `exdb.Connection` and
//! `exdb.Cursor` derive from the classes here, which call back for all that is rare: errors, keys
//! that wait, and values that need a conversion.

mod cursor;
mod object;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyString, PyTuple};

pub(crate) use self::cursor::BaseCursor;
pub(crate) use self::object::Object;
use crate::row::Row;
use crate::shortcuts::Slot;
use crate::table::Table;
use crate::transaction::Transaction;

/// The base of `exdb.Connection`.
#[pyclass(frozen, subclass, module = "quorate._native")]
pub(crate) struct BaseConnection {
    tx: Slot<Transaction>,
    has_used_objects: AtomicBool,
    /// True if another process has the database, and can end the connection at any time.
    is_attached: AtomicBool,
    /// A deque of the objects that are not inserted yet: their fields are still being assigned.
    #[pyo3(get, name = "_new")]
    new: Py<PyAny>,
    #[pyo3(get, name = "_waiting")]
    waiting: Py<PyDict>,
    /// The `Choice`s so far, by the name of the class and then by that of the index.
    choices: Py<PyDict>,
}

/// An `exdb.Class` and one of its indexes, or None if it has none.
#[pyclass(frozen, module = "quorate._native")]
struct Choice {
    kind: Py<PyAny>,
    index: Py<PyAny>,
    /// The types of the class's fields, by their names.
    fields: Py<PyDict>,
    class_name: String,
    index_name: Option<String>,
}

impl Choice {
    fn table(&self, tx: &Bound<'_, Transaction>) -> PyResult<Table> {
        let table = Table::new(tx, &self.class_name)?;
        match &self.index_name {
            Some(name) if *name != table.by(tx.py())?.1.name => table.index(tx.py(), name),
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
            new: py.import("collections")?.call_method0("deque")?.unbind(),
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

    /// Rolls the open transaction back, with all that waits to be written in it.
    fn _discard(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (py, this) = (slf.py(), slf.get());
        // This also works without an owner.
        let tx = this.tx.get(py).map_or_else(|| Self::transaction(slf), Ok)?;
        this.set_tx(py, None);
        if this.has_new(py)? {
            this.new.call_method0(py, "clear")?;
        }
        this.waiting.bind(py).clear();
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

    /// A new record. Its insert is deferred so that fields can be assigned first: until the next
    /// read from the database, or the commit.
    #[pyo3(name = "new")]
    #[allow(non_snake_case, reason = "it is eXtremeDB's name")]
    fn new_object<'py>(
        slf: &Bound<'py, Self>,
        className: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, Object>> {
        let py = slf.py();
        Self::transaction(slf)?;
        let made = Bound::new(py, Object::new(slf, className, None)?)?;
        slf.get().new.bind(py).call_method1(intern!(py, "append"), (&made,))?;
        Ok(made)
    }

    /// Inserts the new objects in their order: all of them, or up to `last`.
    #[pyo3(name = "_insert_new", signature = (last=None))]
    fn insert_new(&self, py: Python<'_>, last: Option<&Object>) -> PyResult<()> {
        let mut count = 0_usize;
        while self.has_new(py)? && last.is_none_or(|last| last.is_new(py)) {
            Object::insert(self.new.bind(py).get_item(0)?.cast()?)?;
            count += 1;
            if count.is_multiple_of(256) {
                crate::waiting::give_turn(py)?;
            }
        }
        Ok(())
    }

    /// The row of an object, which is inserted first if it is new here.
    fn _row<'py>(&self, object: &Bound<'py, Object>) -> PyResult<Bound<'py, Row>> {
        let py = object.py();
        if object.get().is_new(py) && self.new.bind(py).contains(object)? {
            Object::insert(object)?;
        }
        object.get().now(py)
    }

    /// The row of an object, before it is deleted.
    fn _row_to_delete<'py>(slf: &Bound<'py, Self>, object: &Object) -> PyResult<Bound<'py, Row>> {
        object.writable(slf, None)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.new)?;
        visit.call(&self.waiting)
    }
}

impl BaseConnection {
    fn has_new(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.new.bind(py).len()? > 0)
    }

    fn has_waiting(&self, py: Python<'_>) -> bool {
        !self.waiting.bind(py).is_empty()
    }

    /// As `transaction`, but it looks for an owner only the first time: that takes a system call.
    fn reading<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, Transaction>> {
        let tx = slf.get().tx.get(slf.py()).filter(|_| slf.get().has_used_objects.load(Relaxed));
        tx.map_or_else(|| Self::transaction(slf), Ok)
    }

    /// A class and an index, each given by itself or by its name. None is the first index.
    fn choose<'py>(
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
        let choice = Choice {
            fields: kind.getattr("fields")?.cast_into()?.unbind(),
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
