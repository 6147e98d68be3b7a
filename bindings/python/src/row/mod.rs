//! Rows: one record as its transaction has it, with its fields as attributes.
//!
//! A row keeps a copy of the record's bytes and decodes fields on demand, so it outlives its
//! transaction. All rows of a record show their transaction's writes, no matter through which row
//! they were made: see `written`.
//!
//! A row may be written in a later transaction than its own. If another transaction changed the
//! same fields meanwhile, the program may have used stale values. That is a conflict, and the row
//! then shows the current record, so that the retry uses current values.

mod attributes;
mod new;
mod shown;
mod view;
mod written;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyIterator, PyTuple};
use quorate::schema::RecordRef;
use quorate::{Dictionary as Schema, Error, Handle, Value};

use self::shown::Shown;
pub(crate) use self::view::{RowClass, View};
pub(crate) use self::written::Written;
use self::written::{Newest, Seat};
use crate::errors::{OrRaise, error};
use crate::shortcuts::{Exclusive, own_attribute};
use crate::transaction::Transaction;
use crate::values;

/// A record as it was read: its handle and its bytes.
#[derive(Clone)]
pub(crate) struct Found {
    pub(crate) handle: Handle,
    pub(crate) image: Box<[u8]>,
    /// The write count of `Written` at which `image` is current.
    pub(crate) count: u32,
}

impl Found {
    /// A record that has seen no write.
    #[inline]
    pub(crate) fn new(handle: Handle, record: &quorate::Record<'_>) -> Found {
        Found { handle, image: record.view().image().into(), count: 0 }
    }

    /// The values of the fields at these positions, as a row of `transaction` would show them.
    #[inline]
    pub(crate) fn tuple<'py>(
        &self,
        py: Python<'py>,
        transaction: &Transaction,
        fields: &[usize],
    ) -> PyResult<Bound<'py, PyTuple>> {
        let (class, writer) =
            (&transaction.view.rows[self.handle.class.0 as usize], Some(transaction));
        let shown = Shown { class, handle: &self.handle, image: &self.image, writer };
        shown.tuple(py, fields)
    }

    pub(crate) fn view<'a>(&'a self, schema: &'a Schema) -> RecordRef<'a> {
        let class = &schema.classes()[self.handle.class.0 as usize];
        RecordRef::new(schema, class, &self.image)
    }
}

/// One record. Its fields are attributes, and assigning to one writes it in the row's transaction.
/// `dict(row)` returns all fields. A row can still be read after its transaction has ended.
///
///     >>> import quorate
///     >>> schema = "declare database d; class Item { string name; int4 stock; };"
///     >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
///     ...     tea = tx.Item.insert(name="tea")
///     ...     tea.stock += 3
///     >>> dict(tea)
///     {'name': 'tea', 'stock': 3}
#[pyclass(frozen, weakref, module = "quorate")]
pub(crate) struct Row {
    origin: Origin,
    handle: Handle,
    /// The record's bytes as they were read.
    image: Box<[u8]>,
    /// The write count of `Written` at which `image` is current. It advances when other records of
    /// the group are written.
    count: AtomicU32,
    /// The record since it was written. Never locked while Python runs, which could come back to
    /// this row.
    since: Exclusive<Option<Since>>,
    /// Mirrors `since`, so that threads can read a row without taking turns.
    has_since: AtomicBool,
}

/// Where a row comes from; the origin knows the row's class. All threads share the same classes, so
/// a reference count per row would make them contend.
enum Origin {
    Transaction(Seat),
    Event(Arc<RowClass>),
}

/// A row's state after its record was written.
#[derive(Clone)]
struct Since {
    image: Arc<[u8]>,
    /// The write count at which `image` is current.
    count: u32,
    /// True once the record was deleted through this row, which keeps showing the last values.
    is_kept: bool,
    /// The transaction that wrote the row, if not the row's own. The row then shows that
    /// transaction's record.
    elsewhere: Option<Arc<Elsewhere>>,
}

/// A row's record in another transaction than its own.
struct Elsewhere {
    seat: Seat,
    class: Arc<RowClass>,
    handle: Handle,
    /// The row's earlier state. It is restored if the transaction fails; otherwise a retry would
    /// apply an increment twice.
    before: Option<Since>,
}

#[pymethods]
impl Row {
    /// Fields come first: they are the most frequent lookups, and may have any name.
    fn __getattribute__<'py>(
        slf: &Bound<'py, Self>,
        name: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        slf.get().field_as_read(name).unwrap_or_else(|| Row::attribute(slf, name))
    }

    /// Called for a name that is neither a field nor an attribute of `object`.
    fn __getattr__(&self, name: &Bound<'_, PyAny>) -> PyResult<Py<PyAny>> {
        Err(self.class().unknown(name))
    }

    fn __setattr__(&self, name: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let py = name.py();
        let Origin::Transaction(seat) = &self.origin else {
            let message = "a row from a change event is read-only. Get the record in a transaction \
                           to change it";
            return Err(error(py, "UsageError", message));
        };
        let class = self.class();
        let Some(position) = class.position(name)? else { return Err(class.unknown(name)) };
        let field = &class.class().fields[position];
        let value = values::from_python(&class.schema, &field.ty, value)?;
        self.write(seat.bind(py), &[(&field.name, value)])
    }

    fn __dir__(&self, py: Python<'_>) -> Vec<String> {
        let elsewhere = self.elsewhere(py);
        let class = elsewhere.as_ref().map_or_else(|| self.class(), |elsewhere| &elsewhere.class);
        class.schema.shown_fields(class.class()).map(|(_, field)| field.name.clone()).collect()
    }

    pub(crate) fn __getitem__<'py>(&self, name: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let py = name.py();
        self.look(py, |shown| {
            let position = shown.class.position(name)?.ok_or_else(|| shown.class.unknown(name))?;
            shown.value(py, position)
        })
    }

    /// The names of the fields, for `dict(row)` and `**row`. A field of this name hides it.
    fn keys(&self, py: Python<'_>) -> PyResult<Py<PyTuple>> {
        self.look(py, |shown| Ok(shown.class.live_names.clone_ref(py)))
    }

    /// A copy has the values, and no way to the database.
    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let values = PyDict::from_sequence(self.__iter__(py)?.as_any())?;
        let copy = py.import("quorate._copies")?.getattr("RowCopy")?;
        (copy, (&self.class().class().name, values)).into_pyobject(py)
    }

    /// Pairs of name and value.
    fn __iter__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyIterator>> {
        // `zip` uses one pair for all fields, if its reader keeps none.
        static ZIP: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        self.look(py, |shown| {
            let both = (&shown.class.live_names, shown.tuple(py, &shown.class.live)?);
            ZIP.import(py, "builtins", "zip")?.call1(both)?.try_iter()
        })
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let text = self.look(py, |shown| {
            let class = shown.class.class();
            let mut fields = Vec::new();
            for (id, field) in shown.class.schema.shown_fields(class) {
                let value = match shown.value(py, id.0 as usize) {
                    Ok(value) => value.repr()?.to_string(),
                    Err(_) => "...".to_owned(), // an autoid, which the commit assigns
                };
                fields.push(format!("{}={value}", field.name));
            }
            Ok(format!("{}({})", class.name, fields.join(", ")))
        });
        Ok(text.unwrap_or_else(|_| format!("<deleted {}>", self.class().class().name)))
    }
}

impl Row {
    /// An argument that must be a row.
    #[inline]
    pub(crate) fn of<'a>(given: &'a Bound<'_, PyAny>) -> PyResult<&'a Row> {
        given.cast::<Row>().map(Bound::get).or_else(|_| {
            let kind = given.get_type().name()?;
            let advice = match given.hasattr("_quorate_row")? {
                true => format!(". Pass tx.table({kind}).untyped(row)"),
                false => String::new(),
            };
            let message = format!("nothing was changed: expected a Row, not {kind}{advice}");
            Err(error(given.py(), "FieldTypeError", message))
        })
    }

    /// The value of a field, if the record is as it was read and the name is interned.
    #[inline]
    pub(crate) fn field_as_read<'py>(
        &self,
        name: &Bound<'py, PyAny>,
    ) -> Option<PyResult<Bound<'py, PyAny>>> {
        let shown = self.as_read()?;
        Some(shown.value(name.py(), shown.class.interned(name)?))
    }

    #[inline(never)]
    fn attribute<'py>(
        slf: &Bound<'py, Self>,
        name: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (py, row) = (slf.py(), slf.get());
        let field = |shown: Shown<'_>| match shown.class.position(name)? {
            Some(position) => shown.value(py, position).map(Some),
            None => Ok(None),
        };
        let found = match row.as_read() {
            Some(shown) => field(shown)?,
            None => match row.latest(py) {
                Ok(latest) => field(row.shown(&latest))?,
                Err(gone) if row.class().position(name)?.is_some() => return Err(gone),
                Err(_) => None, // a deleted record's row keeps `object`'s attributes
            },
        };
        found.map_or_else(|| own_attribute(slf.as_any(), name), Ok)
    }

    /// A row of a transaction; none if the record was deleted since it was found.
    #[inline]
    pub(crate) fn make<'py>(
        transaction: &Bound<'py, Transaction>,
        found: Found,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let py = transaction.py();
        // Take the seat first: later writes are then kept for this row, and earlier writes show in
        // the count.
        let seat = Seat::take(transaction, found.handle);
        let Some(found) = transaction.get().present(py, found)? else { return Ok(None) };
        Ok(Some(Bound::new(py, Row::new(Origin::Transaction(seat), found))?.into_any()))
    }

    /// A row of an event.
    pub(crate) fn told<'py>(
        py: Python<'py>,
        view: &View,
        found: Found,
    ) -> PyResult<Bound<'py, PyAny>> {
        let class = &view.rows[found.handle.class.0 as usize];
        Ok(Bound::new(py, Row::new(Origin::Event(Arc::clone(class)), found))?.into_any())
    }

    #[inline]
    fn new(origin: Origin, Found { handle, image, count }: Found) -> Row {
        let (since, has_since) = Default::default();
        Row { origin, handle, image, count: count.into(), since, has_since }
    }

    /// Its class when it was read.
    pub(crate) fn class(&self) -> &Arc<RowClass> {
        match &self.origin {
            Origin::Transaction(seat) => {
                &seat.transaction().view.rows[self.handle.class.0 as usize]
            }
            Origin::Event(class) => class,
        }
    }

    pub(crate) fn handle(&self) -> Handle {
        match &self.origin {
            Origin::Transaction(seat) if self.handle.is_provisional() => {
                seat.transaction().lasting(self.handle)
            }
            _ => self.handle,
        }
    }

    /// The transaction in which it was read.
    fn writer(&self) -> Option<&Transaction> {
        match &self.origin {
            Origin::Transaction(seat) => Some(seat.transaction()),
            Origin::Event(_) => None,
        }
    }

    /// The record as it was read, unless it was written since.
    #[inline]
    fn as_read(&self) -> Option<Shown<'_>> {
        if self.has_since.load(Ordering::Acquire) {
            return None;
        }
        let (handle, image) = (&self.handle, &*self.image);
        match &self.origin {
            Origin::Transaction(seat) => {
                let writer = seat.transaction();
                let class = &writer.view.rows[handle.class.0 as usize];
                let is_as_read = writer.written.count(*handle)
                    == self.count.load(Ordering::Relaxed)
                    || self.is_another_written(writer);
                is_as_read.then_some(Shown { class, handle, image, writer: Some(writer) })
            }
            Origin::Event(class) => Some(Shown { class, handle, image, writer: None }),
        }
    }

    /// True if the count advanced only because another record of the group was written.
    #[cold]
    fn is_another_written(&self, writer: &Transaction) -> bool {
        let (count, newest) = writer.written.newest(self.handle);
        if newest.is_none() {
            self.count.store(count, Ordering::Relaxed);
        }
        newest.is_none()
    }

    /// Runs `look` on the record as its transaction has it now.
    ///
    /// # Errors
    /// As [`Row::latest`].
    fn look<R>(&self, py: Python<'_>, look: impl FnOnce(Shown<'_>) -> PyResult<R>) -> PyResult<R> {
        match self.as_read() {
            Some(shown) => look(shown),
            None => look(self.shown(&self.latest(py)?)),
        }
    }

    /// The record as it is for its transaction.
    ///
    /// # Errors
    /// `GoneError` if the transaction deleted the record, but not through this row.
    fn latest(&self, py: Python<'_>) -> PyResult<Since> {
        let mut taken = self.since.wait(py);
        let since = taken.get_or_insert_with(|| self.since_read());
        self.has_since.store(true, Ordering::Release);
        let mut _void = None; // dropped when `since` is unlocked
        if let Some(Elsewhere { seat, before: Some(before), .. }) = since.elsewhere.as_deref()
            && seat.transaction().has_failed()
        {
            let before = before.clone();
            _void = Some(std::mem::replace(since, before));
        }
        let (handle, writer) = match &since.elsewhere {
            Some(elsewhere) => (elsewhere.handle, Some(elsewhere.seat.transaction())),
            None => (self.handle, self.writer()),
        };
        let mut is_deleted = false;
        if let Some(writer) = writer.filter(|_| !since.is_kept)
            && writer.written.count(handle) != since.count
        {
            match writer.written.newest(handle) {
                (count, Some(Newest::Is(image))) => (since.count, since.image) = (count, image),
                (_, Some(Newest::Deleted)) => is_deleted = !writer.has_failed(),
                (count, None) => since.count = count,
            }
        }
        let latest = since.clone();
        drop(taken);
        if is_deleted {
            let name = &self.class().class().name;
            let message = format!("this {name} record was deleted by the row's transaction");
            return Err(error(py, "GoneError", message));
        }
        Ok(latest)
    }

    fn shown<'a>(&'a self, latest: &'a Since) -> Shown<'a> {
        let image = &*latest.image;
        match latest.elsewhere.as_deref() {
            Some(Elsewhere { seat, class, handle, .. }) => {
                Shown { class, handle, image, writer: Some(seat.transaction()) }
            }
            None => {
                Shown { class: self.class(), handle: &self.handle, image, writer: self.writer() }
            }
        }
    }

    fn since_read(&self) -> Since {
        let (image, count) = (Arc::from(&*self.image), self.count.load(Ordering::Relaxed));
        Since { image, count, is_kept: false, elsewhere: None }
    }

    /// Replaces the row's state, and returns the old one, which may only be dropped where Python
    /// may run.
    #[must_use]
    fn show(&self, py: Python<'_>, since: Since) -> Option<Since> {
        let mut known = self.since.wait(py);
        self.has_since.store(true, Ordering::Release);
        known.replace(since)
    }

    /// The transaction that wrote the row, if not the row's own.
    fn elsewhere(&self, py: Python<'_>) -> Option<Arc<Elsewhere>> {
        self.since.wait(py).as_ref().and_then(|since| since.elsewhere.clone())
    }

    /// Writes some fields in a transaction.
    pub(crate) fn write(
        &self,
        to: &Bound<'_, Transaction>,
        fields: &[(&str, Value)],
    ) -> PyResult<()> {
        self.change(to, Change::Update(fields))
    }

    /// True if a worker read the row before its owner returned with other data. Its handle may name
    /// another record there.
    pub(crate) fn is_lost_to(&self, transaction: &Transaction) -> bool {
        let own = self.writer().and_then(|own| own.data_id);
        own.zip(transaction.data_id).is_some_and(|(own, other)| own != other)
    }

    /// True if the row shows its record as this transaction has it.
    pub(crate) fn is_of(&self, transaction: &Bound<'_, Transaction>) -> bool {
        match (self.elsewhere(transaction.py()), &self.origin) {
            (Some(elsewhere), _) => elsewhere.seat.is_in(transaction),
            (None, Origin::Transaction(seat)) => seat.is_in(transaction),
            (None, Origin::Event(_)) => false,
        }
    }

    /// Changes a number of the record in a transaction, without reading its value.
    pub(crate) fn count(
        &self,
        to: &Bound<'_, Transaction>,
        field: &str,
        how: Count,
    ) -> PyResult<()> {
        self.change(to, Change::Count(field, how))
    }

    /// Deletes the record in a transaction. This row keeps showing the last values.
    pub(crate) fn delete(&self, to: &Bound<'_, Transaction>) -> PyResult<()> {
        self.change(to, Change::Delete)
    }

    /// Changes the record in a transaction, and shows the result.
    ///
    /// # Errors
    /// `ConflictError` if a field to be overwritten no longer has the value that this row shows.
    fn change(&self, to: &Bound<'_, Transaction>, change: Change<'_>) -> PyResult<()> {
        let (py, transaction, handle) = (to.py(), to.get(), self.handle());
        if self.is_lost_to(transaction) {
            let message = "nothing was written: the row was read from data that the owner no \
                           longer has. Look the record up again";
            return Err(error(py, "GoneError", message));
        }
        let (elsewhere, is_own) = (self.elsewhere(py), self.is_of(to));
        let known = if is_own { None } else { Some(self.latest(py)?) };
        // The row's place in the writing transaction. A row of another database may have a class
        // that does not exist here; the engine reports that.
        let there = |before| match transaction.view.rows.get(handle.class.0 as usize) {
            Some(class) if !is_own => {
                let (seat, class) = (Seat::take(to, handle), Arc::clone(class));
                Some(Arc::new(Elsewhere { seat, class, handle, before }))
            }
            _ => elsewhere.clone(),
        };
        let (is_kept, written) = (matches!(change, Change::Delete), &transaction.written);
        // Update the row together with the record, or another thread could write in between.
        let write = |tx: &quorate::Transaction<'_>| {
            let is_blind = match change {
                Change::Update(_) => false,
                Change::Count(..) => true, // independent of the old value
                Change::Delete => tx.has_written(handle),
            };
            if let Some(known) = known.as_ref().filter(|_| !is_blind)
                && let Some(record) = tx.record(handle)?
                && let Some(field) = self.shown(known).overtaken(&record.view(), &change)
            {
                let (image, count) = (record.view().image().into(), written.count(handle));
                let elsewhere = there(None);
                let last = self.show(py, Since { image, count, is_kept: false, elsewhere });
                return Ok((last, Some(field.to_owned())));
            }
            let record = match change {
                Change::Update(fields) => {
                    tx.update_fields(handle, fields)?;
                    tx.record(handle)?
                }
                Change::Count(field, how) => {
                    match how {
                        Count::Add(delta) => tx.add(handle, field, delta)?,
                        Count::Min(bound) => tx.min(handle, field, bound)?,
                        Count::Max(bound) => tx.max(handle, field, bound)?,
                    }
                    tx.record(handle)?
                }
                Change::Delete => {
                    let record = tx.record(handle)?;
                    tx.delete(handle)?;
                    record
                }
            };
            let Some(record) = record else { return Err(Error::Gone(handle)) };
            let image: Arc<[u8]> = record.view().image().into();
            let elsewhere = there(known.as_ref().map(|known| known.alone(py)));
            let count = written.note(handle, (!is_kept).then_some(&image)); // after it has its seat
            Ok::<_, Error>((self.show(py, Since { image, count, is_kept, elsewhere }), None))
        };
        let (_last, overtaken) = transaction.inside(py, write)?.or_raise(py)?;
        let Some(field) = overtaken else { return Ok(()) };
        let message = format!(
            "nothing was written: {}.{field} was changed since this row was read. The row now \
             shows the current values, so you can retry",
            self.class().class().name
        );
        Err(error(py, "ConflictError", message))
    }
}

impl Since {
    /// A copy without the earlier state.
    fn alone(&self, py: Python<'_>) -> Since {
        let elsewhere = self.elsewhere.as_ref().map(|there| {
            let Elsewhere { seat, class, handle, before } = &**there;
            if before.is_none() {
                return Arc::clone(there);
            }
            let (seat, class) = (Seat::take(seat.bind(py), *handle), Arc::clone(class));
            Arc::new(Elsewhere { seat, class, handle: *handle, before: None })
        });
        Since { elsewhere, ..self.clone() }
    }
}

/// A change of a record.
pub(crate) enum Change<'a> {
    Update(&'a [(&'a str, Value)]),
    Count(&'a str, Count),
    Delete,
}

/// A change of a number that does not read it.
#[derive(Clone, Copy)]
pub(crate) enum Count {
    Add(i128),
    /// Lowers the number to this bound.
    Min(i128),
    /// Raises the number to this bound.
    Max(i128),
}
