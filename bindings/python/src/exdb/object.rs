//! `exdb.Object`: a record that follows its connection from one transaction to the next. It has no
//! methods in Python, so that its fields may have any name.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PySet, PyString, PyTuple};

use super::{BaseConnection, Choice, is_plain};
use crate::errors::error;
use crate::row::Row;
use crate::shortcuts::{Slot, own_attribute};
use crate::table::Table;
use crate::transaction::Transaction;
use crate::values::Handle;

/// A record, with a field for each attribute. Assigned values are written by its transaction.
///
/// The object shows the record as the connection's current transaction sees it.
#[pyclass(frozen, subclass, module = "quorate.exdb")]
pub(crate) struct Object {
    connection: Py<BaseConnection>,
    choice: Py<Choice>,
    /// The values that are assigned until the record is inserted.
    fields: Slot<PyDict>,
    row: Slot<Row>,
    /// The transaction in which the object was last used.
    transaction: Slot<Transaction>,
    /// True if the object was written in that transaction.
    is_written: AtomicBool,
    /// The object's row in the previous transaction, which the program may have relied on, and the
    /// set of the fields that the program has read or written since.
    past: Slot<PyTuple>,
}

#[pymethods]
impl Object {
    #[new]
    #[pyo3(signature = (connection, kind, row=None))]
    pub(super) fn new<'py>(
        connection: &Bound<'py, BaseConnection>,
        kind: &Bound<'py, PyAny>,
        row: Option<Bound<'py, Row>>,
    ) -> PyResult<Object> {
        let first_index = kind.py().None().into_bound(kind.py());
        Ok(Object::of(
            connection.clone(),
            BaseConnection::choose(connection, kind, &first_index)?,
            row,
        ))
    }

    /// Fields come first, as `__getattr__` costs a hidden exception; but not before the attributes
    /// of a subclass.
    fn __getattribute__<'py>(
        slf: &Bound<'py, Self>,
        name: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (py, this) = (slf.py(), slf.get());
        if slf.is_exact_instance_of::<Object>() {
            if let Some(row) = this.found_here(py)
                && let Some(Ok(value)) = row.get().field_as_read(name)
            {
                return this.given(name, value);
            }
            if this.types(py).contains(name)? {
                return this.read(name);
            }
        }
        own_attribute(slf.as_any(), name)
    }

    fn __getattr__<'py>(&self, name: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        if self.found_here(name.py()).is_none() {
            self.expect_field(name)?; // else the row tells, and SQL may have given it more fields
        }
        self.read(name)
    }

    fn __setattr__<'py>(
        &self,
        name: &Bound<'py, PyAny>,
        value: &Bound<'py, PyAny>,
    ) -> PyResult<()> {
        let (py, connection) = (name.py(), self.connection.bind(name.py()));
        self.expect_field(name)?;
        if let Some(fields) = self.fields.get(py) {
            return fields.set_item(name, value);
        }
        let value = self.converted(intern!(py, "_stored_in"), name, value.clone())?;
        let row = self.writable(connection, Some(name))?;
        let tx = BaseConnection::transaction(connection)?;
        if !connection.get().has_waiting(py) {
            match Transaction::assign(
                &tx,
                row.get(),
                std::iter::once((name.clone(), value.clone())),
            ) {
                Err(raised) if is_a(py, &raised, "UniqueViolation")? => {}
                written => return written,
            }
        }
        connection.get().waiting.call_method1(py, "assign", (tx, row, name, value)).map(drop)
    }

    fn __dir__<'py>(&self, py: Python<'py>) -> Bound<'py, PyList> {
        self.types(py).keys()
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let Some(fields) = self.fields.get(py) else {
            return Ok(self.now(py)?.repr()?.to_string());
        };
        let each =
            fields.copy()?.into_iter().map(|(name, it)| Ok(format!("{name}={}", it.repr()?)));
        let fields = each.collect::<PyResult<Vec<_>>>()?.join(", ");
        Ok(format!("{}({fields})", self.choice.get().class_name))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.connection)?;
        self.fields.traverse(&visit)
    }
}

impl Object {
    /// The object of a row, or without one a new object.
    #[inline]
    pub(super) fn of(
        connection: Bound<'_, BaseConnection>,
        choice: Bound<'_, Choice>,
        row: Option<Bound<'_, Row>>,
    ) -> Object {
        let py = connection.py();
        Object {
            transaction: Slot::new(connection.get().tx.get(py)),
            connection: connection.unbind(),
            choice: choice.unbind(),
            fields: Slot::new(row.is_none().then(|| PyDict::new(py))),
            row: Slot::new(row),
            is_written: false.into(),
            past: Slot::default(),
        }
    }

    pub(super) fn is_new(&self, py: Python<'_>) -> bool {
        self.fields.get(py).is_some()
    }

    /// Inserts a new object's record. After an error it stays new.
    pub(super) fn insert(slf: &Bound<'_, Self>) -> PyResult<()> {
        let (py, this) = (slf.py(), slf.get());
        let (connection, class) = (this.connection.bind(py), &this.choice.get().class_name);
        if let Some(mut fields) = this.fields.get(py) {
            if cfg!(Py_GIL_DISABLED) {
                fields = fields.copy()?; // another thread may assign meanwhile
            }
            if !fields.iter().all(|(_, value)| is_plain(&value)) {
                let stored =
                    connection.call_method1(intern!(py, "_stored_fields"), (slf, class, fields));
                fields = stored?.cast_into()?;
            }
            let table = Table::new(&BaseConnection::transaction(connection)?, class)?;
            this.show(table.insert_fields(py, fields.iter())?.cast_into()?, None);
            this.fields.set(py, None);
        }
        connection.get().new.bind(py).call_method1(intern!(py, "remove"), (slf,)).map(drop)
    }

    /// The object's row, in the open transaction if there is one.
    pub(super) fn now<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, Row>> {
        let Some(row) = self.row.get(py) else {
            let message = "the record was never inserted: its transaction was rolled back";
            return Err(error(py, "GoneError", message));
        };
        let open = &self.connection.get().tx;
        if self.transaction.is(py, open) || open.get(py).is_none() {
            return Ok(row);
        }
        let tx = BaseConnection::transaction(self.connection.bind(py))?;
        let Some(found) = Transaction::get(&tx, row.as_any())? else {
            self.show(row.clone(), None);
            return Ok(row);
        };
        // Values written by a transaction that did not commit never existed.
        let is_void = self.is_written.load(Relaxed)
            && self.transaction.get(py).is_some_and(|last| last.get().has_failed());
        let past = if is_void { None } else { Some((row, PySet::empty(py)?).into_pyobject(py)?) };
        let found = found.cast_into::<Row>()?;
        self.show(found.clone(), past);
        Ok(found)
    }

    /// The object's row, before `connection` writes this field of it, or all.
    pub(super) fn writable<'py>(
        &self,
        connection: &Bound<'py, BaseConnection>,
        name: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, Row>> {
        let py = connection.py();
        let row = self.now(py)?;
        if let Some(past) = self.past.get(py) {
            let given = (&self.choice.get().kind, past, &row, name);
            connection.call_method1(intern!(py, "_compare"), given)?;
        }
        self.is_written.store(true, Relaxed);
        Ok(row)
    }

    fn show(&self, row: Bound<'_, Row>, past: Option<Bound<'_, PyTuple>>) {
        let py = row.py();
        self.row.set(py, Some(row));
        self.transaction.set(py, self.connection.get().tx.get(py));
        self.is_written.store(false, Relaxed);
        self.past.set(py, past);
    }

    /// The row, if it alone has all values, as it mostly does in the transaction that found it.
    #[inline]
    fn found_here<'py>(&self, py: Python<'py>) -> Option<Bound<'py, Row>> {
        let connection = self.connection.get();
        let is_here = self.transaction.is(py, &connection.tx) && self.past.get(py).is_none();
        self.row.get(py).filter(|_| is_here && !connection.has_waiting(py))
    }

    /// The value of a field, wherever the record is by now.
    #[inline(never)]
    fn read<'py>(&self, name: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let (py, connection) = (name.py(), self.connection.bind(name.py()));
        let is_autoid = || self.types(py).get_item(name)?.map_or(Ok(false), |ty| ty.eq("autoid"));
        if let Some(fields) = self.fields.get(py) {
            if let Some(value) = fields.get_item(name)? {
                return Ok(value);
            }
            // Later objects may not have their unique keys yet.
            connection.get().insert_new(py, is_autoid()?.then_some(self))?;
        }
        let row = self.now(py)?;
        if let Some(past) = self.past.get(py) {
            past.get_item(1)?.cast::<PySet>()?.add(name)?;
        }
        if connection.get().has_waiting(py) {
            let given = (BaseConnection::transaction(connection)?, &row);
            let waiting = connection.get().waiting.bind(py).call_method1("values_of", given)?;
            if let Some(value) = waiting.cast::<PyDict>()?.get_item(name)? {
                let Ok(target) = value.cast::<Row>() else { return self.given(name, value) };
                return Ok(Bound::new(py, Handle(target.get().handle()))?.into_any());
            }
        }
        match row.get().__getitem__(name) {
            Err(raised)
                if is_autoid()?
                    && is_a(py, &raised, "UsageError")?
                    && self.transaction.is(py, &connection.get().tx) =>
            {
                let tx = BaseConnection::transaction(connection)?;
                Ok(Transaction::autoid(&tx, &row)?.into_pyobject(py)?)
            }
            value => self.given(name, value?),
        }
    }

    /// The value of a field as the program gave it.
    #[inline]
    fn given<'py>(
        &self,
        name: &Bound<'py, PyAny>,
        value: Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.converted(intern!(name.py(), "_given_by"), name, value)
    }

    /// Passes a field's value through a method of the connection, unless it is plain.
    #[inline]
    fn converted<'py>(
        &self,
        method: &Bound<'py, PyString>,
        name: &Bound<'py, PyAny>,
        value: Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        if is_plain(&value) {
            return Ok(value);
        }
        self.connection
            .bind(name.py())
            .call_method1(method, (&self.choice.get().class_name, name, value))
    }

    fn types<'py>(&self, py: Python<'py>) -> &Bound<'py, PyDict> {
        self.choice.get().fields.bind(py)
    }

    fn expect_field(&self, name: &Bound<'_, PyAny>) -> PyResult<()> {
        if self.types(name.py()).contains(name)? {
            return Ok(());
        }
        let message = format!("class {} has no field {name}", self.choice.get().class_name);
        Err(error(name.py(), "UnknownNameError", message))
    }
}

fn is_a(py: Python<'_>, raised: &PyErr, class: &str) -> PyResult<bool> {
    Ok(raised.is_instance(py, &py.import("quorate._errors")?.getattr(class)?))
}
