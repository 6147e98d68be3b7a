//! The base of `exdb.Object`: a record that follows its connection from one transaction to the
//! next. Its methods in Python have double underscores, so that its fields may have any other name.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use pyo3::exceptions::PyAttributeError;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{IntoPyDict, PyDict, PyList, PySet, PyString, PyTuple, PyType};

use super::field::Field;
use super::{BaseConnection, Choice, is_plain};
use crate::errors::error;
use crate::row::Row;
use crate::shortcuts::{Exclusive, Slot, Taken, blank};
use crate::sql::SqlSession;
use crate::table::Table;
use crate::transaction::{Transaction, in_use};
use crate::values::Handle;

/// Names and values of fields, in the order of their first assignment.
type Assigned = Vec<(Py<PyAny>, Py<PyAny>)>;

/// The base of `exdb.Object`.
#[pyclass(frozen, subclass, name = "BaseObject", module = "quorate._native")]
#[derive(Default)]
pub(crate) struct Object {
    connection: Slot<BaseConnection>,
    choice: Slot<Choice>,
    /// The values that are assigned until the record is inserted.
    fields: Exclusive<Assigned>,
    /// None until then.
    row: Slot<Row>,
    /// The connection's `_shared`, if the row is a copy from a transaction that SQL had.
    peeked: Slot<PyAny>,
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
    #[pyo3(signature = (*_args, **_named), text_signature = "(connection, kind, row)")]
    fn new(_args: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> Object {
        Object::default()
    }

    fn __init__<'py>(
        &self,
        connection: Bound<'py, BaseConnection>,
        kind: &Bound<'py, PyAny>,
        row: Option<Bound<'py, Row>>,
    ) -> PyResult<()> {
        let choice = BaseConnection::choose_class(&connection, kind)?;
        self.begin(connection, choice, row);
        Ok(())
    }

    /// The value of a field. Later reads of this name go through a descriptor.
    fn __field__<'py>(
        slf: &Bound<'py, Self>,
        name: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let value = slf.get().value(name)?;
        if slf.get_type().is(object_class(slf.py())?) {
            Field::describe(name)?;
        }
        Ok(value)
    }

    /// Assigns to a field.
    #[pyo3(signature = (name, value, /))]
    fn __assign__<'py>(&self, name: &Bound<'py, PyAny>, value: &Bound<'py, PyAny>) -> PyResult<()> {
        let (py, choice) = (name.py(), self.choice(name.py())?);
        let name = choice.get().field(name)?;
        if self.is_new(py) {
            let (mut fields, value) = (self.fields(py)?, value.clone().unbind());
            if let Some((_, old)) = fields.iter_mut().find(|(known, _)| known.is(name)) {
                let _old = std::mem::replace(old, value);
                drop(fields); // dropping a value may run Python
            } else {
                if fields.is_empty() {
                    *fields = Vec::with_capacity(choice.get().names.len().min(12));
                }
                fields.push((name.clone().unbind(), value));
            }
            return Ok(());
        }
        let connection = &self.connection(py)?;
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

    fn __dir__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        PyList::new(py, &self.choice(py)?.get().names)
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        if !self.is_new(py) {
            return Ok(self.now(py)?.repr()?.to_string());
        }
        let each =
            self.assigned(py)?.into_iter().map(|(name, it)| Ok(format!("{name}={}", it.repr()?)));
        let fields = each.collect::<PyResult<Vec<_>>>()?.join(", ");
        Ok(format!("{}({fields})", self.choice(py)?.get().class_name))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.connection.traverse(&visit)?;
        self.fields.traverse(&visit, |all, visit| all.iter().try_for_each(|it| visit.call(&it.1)))
    }

    fn __clear__(&self, py: Python<'_>) {
        let fields = self.fields.take(py).map(|mut fields| std::mem::take(&mut *fields));
        for (name, value) in fields.unwrap_or_default() {
            name.drop_ref(py);
            value.drop_ref(py);
        }
    }
}

/// `exdb.Object`.
#[inline]
pub(super) fn object_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    CLASS.import(py, "quorate.exdb", "Object")
}

impl Object {
    /// The object of a row, or without one a new object.
    #[inline]
    pub(super) fn of<'py>(
        connection: Bound<'py, BaseConnection>,
        choice: Bound<'py, Choice>,
        row: Option<Bound<'py, Row>>,
    ) -> PyResult<Bound<'py, Object>> {
        let made = blank(object_class(connection.py())?)?.cast_into::<Object>()?;
        made.get().begin(connection, choice, row);
        Ok(made)
    }

    #[inline]
    pub(super) fn begin(
        &self,
        connection: Bound<'_, BaseConnection>,
        choice: Bound<'_, Choice>,
        row: Option<Bound<'_, Row>>,
    ) {
        let py = connection.py();
        if let Some(row) = row {
            self.show(connection.get(), row, None);
        }
        self.connection.set(py, Some(connection));
        self.choice.set(py, Some(choice));
    }

    #[inline]
    pub(super) fn is_new(&self, py: Python<'_>) -> bool {
        self.row.get(py).is_none()
    }

    /// Inserts a new object's record. After an error it stays new. One that the program no longer
    /// has gets no row.
    pub(super) fn insert(slf: &Bound<'_, Self>, is_dropped: bool) -> PyResult<()> {
        let (py, this) = (slf.py(), slf.get());
        let (connection, choice) = (this.connection(py)?, this.choice(py)?);
        let (tx, class) = (BaseConnection::transaction(&connection)?, &choice.get().class_name);
        let fields = this.fields(py)?;
        let row = if fields.iter().all(|(_, value)| is_plain(value.bind(py))) {
            let each = fields.iter().map(|(name, it)| (name.bind(py).clone(), it.bind(py).clone()));
            let rows = &tx.get().view.rows;
            if is_dropped && let Some(of) = rows.iter().find(|of| of.class().name == *class) {
                return of.insert(py, tx.get(), each).map(drop);
            }
            let row = Table::new(&tx, class)?.insert_fields(py, each)?;
            drop(fields);
            row
        } else {
            drop(fields);
            let given = (slf, class, this.assigned(py)?.into_py_dict(py)?);
            let stored = connection.call_method1(intern!(py, "_stored_fields"), given)?;
            Table::new(&tx, class)?.insert_fields(py, stored.cast::<PyDict>()?.iter())?
        };
        this.show(connection.get(), row.cast_into()?, None);
        this.__clear__(py);
        Ok(())
    }

    /// The object's row, in the open transaction if there is one.
    pub(super) fn now<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, Row>> {
        let Some(row) = self.row.get(py) else {
            let message = "the record was never inserted: its transaction was rolled back";
            return Err(error(py, "GoneError", message));
        };
        let connection = self.connection(py)?;
        if let Some(sql) = connection.get().sql.get(py) {
            return self.peek(&connection, &sql, row);
        }
        let open = &connection.get().tx;
        if self.transaction.is(py, open) || open.get(py).is_none() {
            return Ok(row);
        }
        let tx = BaseConnection::transaction(&connection)?;
        // A copy does not know which data it is of.
        let is_lost = self.data_id(py).zip(tx.get().data_id).is_some_and(|(own, it)| own != it);
        if is_lost && self.peeked.get(py).is_some() {
            let message = "the object was read from data that the owner no longer has. Look the \
                           record up again";
            return Err(error(py, "GoneError", message));
        }
        let Some(found) = Transaction::get(&tx, row.as_any())? else {
            self.show(connection.get(), row.clone(), None);
            return Ok(row);
        };
        let found = found.cast_into::<Row>()?;
        self.show(connection.get(), found.clone(), self.past_from(&connection, row)?);
        Ok(found)
    }

    /// As `now`, while SQL has the transaction. A read must leave it there: a transaction of
    /// objects would refuse a savepoint.
    fn peek<'py>(
        &self,
        connection: &Bound<'py, BaseConnection>,
        sql: &Bound<'py, PyAny>,
        row: Bound<'py, Row>,
    ) -> PyResult<Bound<'py, Row>> {
        let py = sql.py();
        let session = sql.getattr("statements")?.getattr("session")?.cast_into::<SqlSession>()?;
        let seen = session.get().peek(py, row.get().handle(), self.data_id(py))?;
        let Some((found, is_written)) = seen else { return Ok(row) };
        let found = found.cast_into::<Row>()?;
        self.past.set(py, self.past_from(connection, row)?);
        self.row.set(py, Some(found.clone()));
        self.peeked.set(py, Some(connection.getattr("_shared")?));
        self.is_written.store(is_written, Relaxed);
        Ok(found)
    }

    /// The `past` for the open transaction, of an object that has shown `row` until now.
    fn past_from<'py>(
        &self,
        connection: &Bound<'py, BaseConnection>,
        row: Bound<'py, Row>,
    ) -> PyResult<Option<Bound<'py, PyTuple>>> {
        let py = row.py();
        let has_failed = match self.peeked.get(py) {
            Some(last) if last.is(connection.getattr("_shared")?) => return Ok(self.past.get(py)),
            Some(last) => last.getattr("is_void")?.is_truthy()?,
            None => self.transaction.get(py).is_some_and(|last| last.get().has_failed()),
        };
        // Values written by a transaction that did not commit never existed.
        if has_failed && self.is_written.load(Relaxed) {
            return Ok(None);
        }
        (row, PySet::empty(py)?).into_pyobject(py).map(Some)
    }

    fn data_id(&self, py: Python<'_>) -> Option<u32> {
        self.transaction.get(py)?.get().data_id
    }

    /// The object's row, before `connection` writes this field of it, or all.
    pub(super) fn writable<'py>(
        &self,
        connection: &Bound<'py, BaseConnection>,
        name: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, Row>> {
        let py = connection.py();
        if connection.get().tx.get(py).is_none() && !self.is_new(py) {
            BaseConnection::transaction(connection)?; // takes it over from SQL
        }
        let row = self.now(py)?;
        if let Some(past) = self.past.get(py) {
            let choice = self.choice(py)?;
            let given = (&choice.get().kind, past, &row, name);
            connection.call_method1(intern!(py, "_compare"), given)?;
        }
        self.is_written.store(true, Relaxed);
        Ok(row)
    }

    #[inline]
    fn show(
        &self,
        connection: &BaseConnection,
        row: Bound<'_, Row>,
        past: Option<Bound<'_, PyTuple>>,
    ) {
        let py = row.py();
        self.row.set(py, Some(row));
        self.transaction.set(py, connection.tx.get(py));
        self.peeked.set(py, None);
        self.is_written.store(false, Relaxed);
        self.past.set(py, past);
    }

    /// The value of a field.
    #[inline]
    pub(super) fn value<'py>(&self, name: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let (py, connection) = (name.py(), self.connection(name.py())?);
        let connection = connection.get();
        // The row alone has all values, mostly, in the transaction that found it.
        let is_here = self.transaction.is(py, &connection.tx)
            && self.past.get(py).is_none()
            && connection.sql.get(py).is_none()
            && !connection.has_waiting(py);
        let Some(row) = self.row.get(py).filter(|_| is_here) else {
            return self.read(self.choice(py)?.get().field(name)?);
        };
        match row.get().field_as_read(name) {
            Some(Ok(value)) if is_plain(&value) => Ok(value),
            Some(Ok(value)) => self.given(name, value),
            _ => self.read(name), // the row tells, and SQL may have given it more fields
        }
    }

    /// The value of a field, wherever the record is by now.
    #[inline(never)]
    fn read<'py>(&self, name: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let (py, connection) = (name.py(), &self.connection(name.py())?);
        let is_autoid = || {
            let ty = self.choice(py)?.get().fields.bind(py).get_item(name)?;
            ty.map_or(Ok(false), |ty| ty.eq("autoid"))
        };
        if self.is_new(py) {
            if let Some((_, value)) = self.fields(py)?.iter().find(|(known, _)| known.is(name)) {
                return Ok(value.bind(py).clone());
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
        let py = name.py();
        self.connection(py)?.call_method1(method, (&self.choice(py)?.get().class_name, name, value))
    }

    #[inline]
    fn connection<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, BaseConnection>> {
        self.connection.get(py).ok_or_else(without_init)
    }

    #[inline]
    fn choice<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, Choice>> {
        self.choice.get(py).ok_or_else(without_init)
    }

    #[inline]
    fn fields<'a>(&'a self, py: Python<'a>) -> PyResult<Taken<'a, Assigned>> {
        self.fields.take(py).ok_or_else(|| in_use(py))
    }

    /// A copy of `fields`, for work that runs the program's code.
    fn assigned<'py>(&self, py: Python<'py>) -> PyResult<Vec<(Py<PyAny>, Bound<'py, PyAny>)>> {
        Ok(self
            .fields(py)?
            .iter()
            .map(|(name, it)| (name.clone_ref(py), it.bind(py).clone()))
            .collect())
    }
}

#[cold]
fn without_init() -> PyErr {
    PyAttributeError::new_err("the object has no record: call Object.__init__ first")
}

fn is_a(py: Python<'_>, raised: &PyErr, class: &str) -> PyResult<bool> {
    Ok(raised.is_instance(py, &py.import("quorate._errors")?.getattr(class)?))
}
