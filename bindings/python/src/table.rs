//! The records of a class in a transaction, found by the key of one of its indexes.

use std::ops::Bound as Limit;

use pyo3::exceptions::{PyKeyError, PyTypeError};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyCapsule, PyDict, PyList, PySlice, PyString, PyTuple};
use quorate::schema::{ClassDef, IndexDef, IndexForm, IndexKind};
use quorate::{Lookup, Matches, Value};

use crate::ahead::Ahead;
use crate::arrow::Columns;
use crate::cursor::{Cursor, Range, Rows, Tuples};
use crate::errors::{OrRaise, error};
use crate::frames;
use crate::packed::Packed;
use crate::row::{Found, Row, RowClass};
use crate::search::{self, Neighbours, Search};
use crate::shortcuts::{Keywords, own_attribute};
use crate::transaction::{Transaction, in_use};
use crate::values;
use crate::waiting::yield_gil;

/// How many rows are converted, inserted or looked up at once: few enough that they stay in the
/// processor's cache, and other threads need not wait long.
const AT_ONCE: usize = 512;

/// How many records a scan reads before it lets other threads run. The transaction stays in use
/// meanwhile, so they cannot enter it.
const SCANNED_AT_ONCE: usize = 1 << 12;

/// The records of a class in a transaction, as `Row`s: `tx.Airport`. Keys are those of its first
/// unique index; another index is an attribute, `tx.Airport.by_city`. An index on a vector's
/// elements must always be named.
///
/// `table[key]`, `key in table`, `del table[key]`; a slice of keys is a range, in the order of the
/// index; a key of several parts is a tuple. Iterating gives all records.
///
///     >>> import quorate
///     >>> schema = "declare database d; class City { string name; unique tree<name> by_name; };"
///     >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
///     ...     tx.City.insert_many(["name"], [["Vienna"], ["Graz"], ["Linz"]])
///     ...     tx.City["Graz"], tx.City.get("Rome")
///     ...     [city.name for city in tx.City["H":]]
///     3
///     (City(name='Graz'), None)
///     ['Linz', 'Vienna']
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Table {
    transaction: Py<Transaction>,
    class: usize,
    /// The index used for lookups; `None` if the class has no index.
    index: Option<usize>,
    lookup: Option<Lookup>,
}

#[pymethods]
impl Table {
    /// The same class with another index. Use this if the index has the same name as a method.
    pub(crate) fn index(&self, py: Python<'_>, name: &str) -> PyResult<Table> {
        let class = self.row_class().class();
        let index = class.indexes.iter().position(|index| index.name == name);
        let mut table = Table::at(self.transaction.bind(py), self.class, index)?;
        if index.is_none() {
            // The engine's error suggests names of indexes.
            let database = self.transaction.get().database.get();
            table.lookup = Some(database.lookup(py, &class.name, name)?);
        }
        Ok(table)
    }

    /// Indexes first: they may have the name of a method that is newer than the program.
    fn __getattribute__<'py>(
        slf: &Bound<'py, Self>,
        name: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (py, this) = (slf.py(), slf.get());
        let Some(index) = this.row_class().indexes.position(name) else {
            return own_attribute(slf.as_any(), name);
        };
        Ok(Bound::new(py, Table::at(this.transaction.bind(py), this.class, Some(index))?)?
            .into_any())
    }

    fn __getattr__(&self, py: Python<'_>, name: &str) -> PyResult<Table> {
        self.index(py, name)
    }

    /// The record with the least key, or `default` if there is none. With `key` only the records of
    /// `all(key)` are considered.
    #[pyo3(signature = (key=None, *, default=None))]
    fn min<'py>(
        &self,
        py: Python<'py>,
        key: Option<&Bound<'py, PyAny>>,
        default: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        Ok(self.outermost(py, key, false)?.or(default))
    }

    /// As `min`, for the greatest key.
    #[pyo3(signature = (key=None, *, default=None))]
    fn max<'py>(
        &self,
        py: Python<'py>,
        key: Option<&Bound<'py, PyAny>>,
        default: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        Ok(self.outermost(py, key, true)?.or(default))
    }

    fn __getitem__<'py>(&self, key: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        if let Ok(slice) = key.cast::<PySlice>() {
            return Ok(Bound::new(key.py(), self.slice(slice)?)?.into_any());
        }
        self.find(key)?.ok_or_else(|| PyKeyError::new_err(key.clone().unbind()))
    }

    fn __contains__(&self, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        Ok(self.find(key)?.is_some())
    }

    fn __delitem__(&self, key: &Bound<'_, PyAny>) -> PyResult<()> {
        let row = self.find(key)?.ok_or_else(|| PyKeyError::new_err(key.clone().unbind()))?;
        row.cast::<Row>()?.get().delete(self.transaction.bind(key.py()))
    }

    /// The record with this key, or `default`.
    #[pyo3(signature = (key, default=None))]
    fn get<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        default: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        Ok(self.find(key)?.or(default))
    }

    /// The records with these keys, in order, with None for a missing key. With a few hundred keys
    /// this is somewhat faster than single lookups.
    fn get_many<'py>(&self, keys: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyList>> {
        let py = keys.py();
        let (_, index, lookup) = self.by(py)?;
        let schema = &self.transaction.get().view.schema;
        // The values of all keys one after the other, and where each key begins and ends.
        let (mut values, mut wanted) = (Vec::new(), Vec::new());
        for key in keys.try_iter()? {
            let start = values.len();
            values::push_key(schema, index, &key?, &mut values)?;
            wanted.push(start..values.len());
            if wanted.len() % AT_ONCE == 0 {
                yield_gil(py)?;
            }
        }
        let transaction = self.transaction.get();
        let mut rows = Vec::with_capacity(wanted.len());
        for places in wanted.chunks(AT_ONCE) {
            let keys: Vec<&[Value]> = places.iter().map(|place| &values[place.clone()]).collect();
            let find = |tx: &quorate::Transaction<'_>| {
                let found = tx.look_up_many(&lookup, &keys)?.into_iter();
                let found =
                    found.map(|one| one.map(|(handle, record)| transaction.found(handle, &record)));
                Ok::<_, quorate::Error>(found.collect::<Vec<_>>())
            };
            for found in transaction.inside(py, find)?.or_raise(py)? {
                rows.push(self.row(py, found)?);
            }
            yield_gil(py)?;
        }
        PyList::new(py, rows)
    }

    /// Every record with a key that equals `key` or starts with it, in the order of the index.
    fn all(&self, key: &Bound<'_, PyAny>) -> PyResult<Rows> {
        let key = self.key(key)?;
        Ok(Rows::new(key.py, self.range(key.py, Range::Prefix(key.values), false)?))
    }

    /// The record with the longest key that `key` begins with, or `default`. The index is a
    /// `prefix` index, or a tree of text or bytes. Leading parts come first, in a tuple.
    ///
    ///     >>> import quorate
    ///     >>> from ipaddress import ip_address
    ///     >>> route = "class Route { uint4 addr; uint1 bits; prefix<addr, bits> by_net; };"
    ///     >>> with quorate.open("demo", "declare database d;" + route) as db:
    ///     ...     with db.transaction() as tx:
    ///     ...         row = tx.Route.insert(addr=ip_address("10.0.0.0"), bits=8)
    ///     ...         tx.Route.longest_prefix(ip_address("10.1.2.3")).bits
    ///     8
    #[pyo3(signature = (key, default=None))]
    fn longest_prefix<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        default: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let (Key { py, values }, lookup) = (self.key(key)?, self.by(key.py())?.2);
        let transaction = self.transaction.get();
        let find = |tx: &quorate::Transaction<'_>| {
            let found = tx.search_of(&lookup)?.longest_prefix(&values[..])?;
            Ok::<_, quorate::Error>(found.map(|(at, record)| transaction.found(at, &record)))
        };
        Ok(self.row(py, transaction.inside(py, find)?.or_raise(py)?)?.or(default))
    }

    /// Every record with a key that `key` begins with, the longest first. See `longest_prefix`.
    fn prefixes_of(&self, key: &Bound<'_, PyAny>) -> PyResult<Rows> {
        let key = self.key(key)?;
        self.matches(key.py, |index| index.prefixes_of(&key.values[..]))
    }

    /// The records of a spatial index that touch the box `(x0, y0, x1, y1)` or the point `(x, y)`,
    /// in no order. Edges count, and sides may be infinite.
    fn overlapping(&self, area: &Bound<'_, PyAny>) -> PyResult<Rows> {
        let rect = search::rect(area)?;
        self.matches(area.py(), |index| index.overlapping(rect))
    }

    /// As `overlapping`, for the records that lie wholly inside the area.
    fn within(&self, area: &Bound<'_, PyAny>) -> PyResult<Rows> {
        let rect = search::rect(area)?;
        self.matches(area.py(), |index| index.within(rect))
    }

    /// As `overlapping`, for the records that cover the whole area.
    fn containing(&self, area: &Bound<'_, PyAny>) -> PyResult<Rows> {
        let rect = search::rect(area)?;
        self.matches(area.py(), |index| index.containing(rect))
    }

    /// The records of a spatial index as pairs of a row and its distance from `(x, y)` in the
    /// plane, the nearest first. It searches only as far as the loop goes.
    ///
    ///     >>> import quorate
    ///     >>> schema = "declare database d; class Well { int4 x; int4 y; spatial<x, y> at; };"
    ///     >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
    ///     ...     count = tx.Well.insert_many(["x", "y"], [(9, 9), (3, 4)])
    ///     ...     list(tx.Well.at.nearest((0, 0), limit=1))
    ///     [(Well(x=3, y=4), 5.0)]
    #[pyo3(signature = (point, limit=None))]
    fn nearest(
        &self,
        point: &Bound<'_, PyAny>,
        limit: Option<Bound<'_, PyAny>>,
    ) -> PyResult<Neighbours> {
        let (py, [x, y]) = (point.py(), search::point(point)?);
        let left = limit.map_or(Ok(usize::MAX), |limit| limit.extract());
        let left = left
            .map_err(|_| error(py, "UsageError", "limit must be a non-negative integer or None"))?;
        let search = self.search(py, |index| index.nearest(x, y))?;
        Ok(Neighbours { transaction: self.transaction.clone_ref(py), search, left: left.into() })
    }

    /// The values of these fields, or of all, as a tuple for each record. This is the fastest loop.
    /// Ranges have it too: `table[1:9].tuples("name")`.
    ///
    ///     >>> import quorate
    ///     >>> schema = "declare database d; class Item { string name; int4 stock; };"
    ///     >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
    ///     ...     tea = tx.Item.insert(name="tea", stock=3)
    ///     ...     dict(tx.Item.tuples("name", "stock"))
    ///     {'tea': 3}
    #[pyo3(signature = (*fields))]
    fn tuples(&self, fields: &Bound<'_, PyTuple>) -> PyResult<Tuples> {
        Rows::tuples(Py::new(fields.py(), self.__iter__(fields.py())?)?, fields)
    }

    /// Inserts a record, and returns its row. Fields that are not named get their default. Raises
    /// `UniqueViolation` if another record has one of its unique keys.
    ///
    ///     >>> import quorate
    ///     >>> schema = "declare database d; class Item { string name; int4 stock; };"
    ///     >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
    ///     ...     tx.Item.insert(name="tea")
    ///     Item(name='tea', stock=0)
    #[pyo3(signature = (**fields))]
    fn insert<'py>(
        &self,
        py: Python<'py>,
        fields: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.insert_fields(py, fields.into_iter().flatten())
    }

    /// Inserts a record for each row of values of these fields, and returns the count. It is
    /// faster than single inserts. If a row has an error, the rows before it are inserted and none
    /// after it.
    ///
    /// `insert_many(frame)` uses the columns of a data frame, or of any other source of Arrow
    /// streams, for the fields of the same names. After an error some of its first rows may be
    /// inserted.
    ///
    ///     >>> import quorate
    ///     >>> schema = "declare database d; class Item { string name; int4 stock; };"
    ///     >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
    ///     ...     tx.Item.insert_many(["name", "stock"], [("tea", 3), ("milk", 1)])
    ///     2
    #[pyo3(signature = (fields, rows=None))]
    fn insert_many<'py>(
        &self,
        py: Python<'py>,
        fields: &Bound<'py, PyAny>,
        rows: Option<Bound<'py, PyAny>>,
    ) -> PyResult<usize> {
        match rows {
            Some(rows) => self.insert_rows(py, &names(fields)?, &rows),
            None => self.insert_frame(py, fields),
        }
    }

    /// A cursor before the first record in the order of the index; with a key, only over the
    /// records of `all(key)`.
    #[pyo3(signature = (key=None))]
    pub(crate) fn cursor(
        &self,
        py: Python<'_>,
        key: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Cursor> {
        let range = match key {
            Some(key) => Range::Prefix(self.key(key)?.values),
            None => Range::All,
        };
        self.range(py, range, false)
    }

    /// The number of records.
    fn __len__(&self, py: Python<'_>) -> PyResult<usize> {
        let class = &self.row_class().class().name;
        Ok(self.transaction.get().inside(py, |tx| tx.count(class))?.or_raise(py)?.try_into()?)
    }

    fn __bool__(&self) -> bool {
        true // an empty table is true, too
    }

    fn __iter__(&self, py: Python<'_>) -> PyResult<Rows> {
        if self.lookup.is_some() {
            return Ok(Rows::new(py, self.range(py, Range::All, false)?));
        }
        let mut found = Ahead::default();
        self.scan(py, |handle, record| {
            found.push(self.transaction.get(), handle, record, usize::MAX);
        })?;
        Ok(Rows::of(self.transaction.clone_ref(py), self.class, found))
    }

    /// Without this, Python would ask for the keys from the length down to zero.
    fn __reversed__(&self, py: Python<'_>) -> PyResult<Rows> {
        if self.lookup.is_none() {
            let class = &self.row_class().class().name;
            let message = format!("{class} has no index, so its records have no order to reverse");
            return Err(pyo3::exceptions::PyTypeError::new_err(message));
        }
        Ok(Rows::new(py, self.range(py, Range::All, true)?))
    }

    /// All records, for data frames: `polars.DataFrame(tx.Airport)`. They are copied immediately.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        let _ = requested_schema; // Arrow allows ignoring the request
        self.arrow(py, Vec::new())?.stream(py)
    }

    /// These fields of all records, for data frames: `polars.DataFrame(table.arrow("a", "b"))`.
    #[pyo3(signature = (*fields))]
    fn arrow(&self, py: Python<'_>, fields: Vec<String>) -> PyResult<Columns> {
        self.__iter__(py)?.copy(py, &fields)
    }

    fn __repr__(&self) -> String {
        let schema = &self.transaction.get().view.schema;
        let class = &schema.classes()[self.class];
        match self.index {
            Some(index) => format!("<quorate.Table {} {}>", class.name, class.indexes[index].name),
            None => format!("<quorate.Table {}>", class.name),
        }
    }
}

/// A key, in the engine's terms.
struct Key<'py> {
    py: Python<'py>,
    values: Vec<Value>,
}

impl Keywords for Table {
    const METHOD: &str = "insert";

    fn call<'py>(
        slf: &Bound<'py, Self>,
        positional: impl ExactSizeIterator<Item = Bound<'py, PyAny>>,
        keywords: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    ) -> PyResult<Bound<'py, PyAny>> {
        if positional.len() > 0 {
            return Err(PyTypeError::new_err("insert() accepts fields only as keyword arguments"));
        }
        slf.get().insert_fields(slf.py(), keywords)
    }
}

impl Table {
    pub(crate) fn new(transaction: &Bound<'_, Transaction>, name: &str) -> PyResult<Table> {
        let (py, database) = (transaction.py(), transaction.get().database.get());
        let Some(position) = transaction.get().view.classes.named(name) else {
            // The engine's error suggests class names.
            database.lookup(py, name, "")?;
            unreachable!("there is no such class");
        };
        Table::of(transaction, position)
    }

    /// The table of the class at this position in the schema.
    #[inline]
    pub(crate) fn of(transaction: &Bound<'_, Transaction>, position: usize) -> PyResult<Table> {
        Table::at(transaction, position, transaction.get().view.rows[position].main_index)
    }

    #[inline]
    fn at(
        transaction: &Bound<'_, Transaction>,
        class: usize,
        index: Option<usize>,
    ) -> PyResult<Table> {
        let (rows, database) = (&transaction.get().view.rows[class], &transaction.get().database);
        let lookup = |index: usize| {
            if let Some(known) = rows.lookups[index].get() {
                return Ok(*known);
            }
            let (py, class) = (transaction.py(), rows.class());
            let found = database.get().lookup(py, &class.name, &class.indexes[index].name)?;
            Ok::<_, PyErr>(*rows.lookups[index].get_or_init(|| found))
        };
        let lookup = index.map(lookup).transpose()?;
        Ok(Table { transaction: transaction.clone().unbind(), class, index, lookup })
    }

    /// Inserts a record, given as names and values, and returns its row.
    pub(crate) fn insert_fields<'py>(
        &self,
        py: Python<'py>,
        fields: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let found = self.row_class().insert(py, self.transaction.get(), fields)?;
        self.row(py, found)?.ok_or_else(|| in_use(py)) // another thread deleted it
    }

    /// The class, and the index used for lookups.
    #[inline]
    pub(crate) fn by(&self, py: Python<'_>) -> PyResult<(&ClassDef, &IndexDef, Lookup)> {
        let class = &self.transaction.get().view.schema.classes()[self.class];
        match (self.index, self.lookup) {
            (Some(index), Some(lookup)) => Ok((class, &class.indexes[index], lookup)),
            _ => {
                let message = match class.indexes.first() {
                    Some(index) => format!(
                        "this operation needs an index. Name one, as in {}.{}",
                        class.name, index.name
                    ),
                    None => format!("class {} has no index to find records by", class.name),
                };
                Err(error(py, "UsageError", message))
            }
        }
    }

    fn key<'py>(&self, key: &Bound<'py, PyAny>) -> PyResult<Key<'py>> {
        let (_, index, _) = self.by(key.py())?;
        let schema = &self.transaction.get().view.schema;
        Ok(Key { py: key.py(), values: values::key(schema, index, key)? })
    }

    pub(crate) fn find<'py>(&self, key: &Bound<'py, PyAny>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let (py, (_, index, lookup)) = (key.py(), self.by(key.py())?);
        let schema = &self.transaction.get().view.schema;
        let find = |tx: &quorate::Transaction<'_>, values: &[Value]| {
            let found = tx.look_up(&lookup, values)?;
            Ok::<_, quorate::Error>(
                found.map(|(handle, record)| self.transaction.get().found(handle, &record)),
            )
        };
        let found = values::with_key(schema, index, key, |values| {
            self.transaction.get().inside(py, |tx| find(tx, values))?.or_raise(py)
        })?;
        self.row(py, found)
    }

    #[inline]
    fn row<'py>(
        &self,
        py: Python<'py>,
        found: Option<Found>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        found.map_or(Ok(None), |found| Row::make(self.transaction.bind(py), found))
    }

    /// Passes every record of the class to `take`, in the engine's order.
    fn scan(
        &self,
        py: Python<'_>,
        mut take: impl FnMut(quorate::Handle, &quorate::Record<'_>),
    ) -> PyResult<()> {
        let class = &self.transaction.get().view.schema.classes()[self.class];
        let scan = |tx: &quorate::Transaction<'_>| {
            for (number, (handle, record)) in tx.scan(&class.name).or_raise(py)?.enumerate() {
                take(handle, &record);
                if number % SCANNED_AT_ONCE == 0 {
                    yield_gil(py)?;
                }
            }
            Ok(())
        };
        self.transaction.get().inside(py, scan)?
    }

    fn slice(&self, slice: &Bound<'_, PySlice>) -> PyResult<Rows> {
        let (py, end) = (slice.py(), |name| slice.getattr(name));
        let limit = |end: Bound<'_, PyAny>| {
            if end.is_none() { Ok(None) } else { Ok::<_, PyErr>(Some(self.key(&end)?.values)) }
        };
        let backwards = match end(intern!(py, "step"))? {
            step if step.is_none() => false,
            step if step.eq(1)? => false,
            step if step.eq(-1)? => true,
            _ => return Err(error(py, "UsageError", "the step of a key range must be 1 or -1")),
        };
        // In both directions the range includes `start` and excludes `stop`.
        let first = limit(end(intern!(py, "start"))?)?.map_or(Limit::Unbounded, Limit::Included);
        let second = limit(end(intern!(py, "stop"))?)?.map_or(Limit::Unbounded, Limit::Excluded);
        let (low, high) = if backwards { (second, first) } else { (first, second) };
        Ok(Rows::new(py, self.range(py, Range::Between(low, high), backwards)?))
    }

    fn insert_rows(
        &self,
        py: Python<'_>,
        fields: &[String],
        rows: &Bound<'_, PyAny>,
    ) -> PyResult<usize> {
        let schema = &self.transaction.get().view.schema;
        let class = &schema.classes()[self.class];
        let types: Vec<_> = fields.iter().map(|name| class.field(name).map(|f| &f.1.ty)).collect();
        let read = |row: PyResult<Bound<'_, PyAny>>, values: &mut Vec<Value>| {
            let (row, mut types) = (row?, types.iter());
            let mut add = |value: &Bound<'_, PyAny>| {
                let ty = types.next().copied().flatten();
                let value = ty.map(|ty| values::from_python(schema, ty, value));
                values.push(value.unwrap_or(Ok(Value::Null))?); // the engine reports the field
                Ok::<_, PyErr>(())
            };
            match row.cast::<PyTuple>() {
                Ok(row) => row.iter_borrowed().try_for_each(|value| add(&value)),
                Err(_) => row.try_iter()?.try_for_each(|value| add(&value?)),
            }
        };
        let names: Vec<&str> = fields.iter().map(String::as_str).collect();
        // Any other iterable may be reading this table, and would see the inserted records.
        let is_fixed =
            rows.is_exact_instance_of::<PyList>() || rows.is_exact_instance_of::<PyTuple>();
        let at_once = if is_fixed { AT_ONCE } else { usize::MAX };
        let (mut rows, mut count) = (rows.try_iter()?, 0);
        // The values of all rows one after the other, and where each row begins and ends.
        let (mut values, mut places) = (Vec::new(), Vec::with_capacity(AT_ONCE));
        loop {
            values.clear();
            places.clear();
            let (mut end, mut packed, mut packed_to) = (None, Packed::default(), 0);
            while places.len() < at_once && end.is_none() {
                let start = values.len();
                match rows.next().map(|row| read(row, &mut values)) {
                    Some(Ok(())) => places.push(start..values.len()),
                    Some(Err(wrong)) => end = Some(Err(wrong)),
                    None => end = Some(Ok(())),
                }
                if places.len() % AT_ONCE == 0 {
                    if !is_fixed && end.is_none() {
                        packed.pack(&mut values[packed_to..]);
                        packed_to = values.len();
                    }
                    yield_gil(py)?;
                }
            }
            for places in places.chunks(AT_ONCE) {
                let all = places[0].start..places[places.len() - 1].end;
                packed.unpack(&mut values[all.clone()]);
                let rows = places.iter().map(|place| &values[place.clone()]);
                let insert =
                    |tx: &quorate::Transaction<'_>| tx.insert_many(&class.name, &names, rows);
                count += self.transaction.get().inside(py, insert)?.or_raise(py)?.len();
                values[all].fill_with(|| Value::Null);
                yield_gil(py)?;
            }
            if let Some(end) = end {
                return end.map(|()| count);
            }
        }
    }

    fn insert_frame(&self, py: Python<'_>, frame: &Bound<'_, PyAny>) -> PyResult<usize> {
        let schema = &self.transaction.get().view.schema;
        let class = &schema.classes()[self.class];
        frames::load(frame, schema, class, &|names, rows| {
            let insert = |tx: &quorate::Transaction<'_>| tx.insert_many(&class.name, names, rows);
            Ok(self.transaction.get().inside(py, insert)?.or_raise(py)?.len())
        })
    }

    /// The record with the least or the greatest key. A descending index has it at the other end;
    /// the first part that `key` leaves open decides the direction.
    fn outermost<'py>(
        &self,
        py: Python<'py>,
        key: Option<&Bound<'py, PyAny>>,
        is_greatest: bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let (class, index, _) = self.by(py)?;
        if index.kind == IndexKind::Hash {
            let message = format!(
                "the hash index {}.{} has no order. Use a tree index",
                class.name, index.name
            );
            return Err(error(py, "UsageError", message));
        }
        if self.row_class().schema.index_form(index) == IndexForm::Spatial {
            return Err(values::without_keys(py, index));
        }
        let key = key.map_or(Ok(Vec::new()), |key| Ok::<_, PyErr>(self.key(key)?.values))?;
        let is_descending = index.parts.get(key.len()).is_some_and(|part| part.descending);
        let cursor = self.range(py, Range::Prefix(key), false)?;
        cursor.end(py, is_greatest != is_descending)
    }

    fn search(
        &self,
        py: Python<'_>,
        start: impl FnOnce(quorate::Search<'_>) -> Result<Matches<'_>, quorate::Error>,
    ) -> PyResult<Search> {
        let lookup = self.by(py)?.2;
        let start = |tx: &quorate::Transaction<'_>| {
            let progress = start(tx.search_of(&lookup)?)?.into_progress().into();
            Ok::<_, quorate::Error>(Search { progress, began: tx.next_id() })
        };
        self.transaction.get().inside(py, start)?.or_raise(py)
    }

    fn matches(
        &self,
        py: Python<'_>,
        start: impl FnOnce(quorate::Search<'_>) -> Result<Matches<'_>, quorate::Error>,
    ) -> PyResult<Rows> {
        Ok(Rows::searching(self.transaction.clone_ref(py), self.class, self.search(py, start)?))
    }

    fn row_class(&self) -> &RowClass {
        &self.transaction.get().view.rows[self.class]
    }

    fn range(&self, py: Python<'_>, range: Range, backwards: bool) -> PyResult<Cursor> {
        let (_, index, lookup) = self.by(py)?;
        let found_by = (self.class, index.id, lookup);
        let cursor = Cursor::new(self.transaction.clone_ref(py), found_by, range, backwards);
        cursor.check(py)?;
        Ok(cursor)
    }
}

/// The names of fields, from a list or from a data frame's columns.
fn names(given: &Bound<'_, PyAny>) -> PyResult<Vec<String>> {
    if given.is_instance_of::<PyString>() {
        return Err(PyTypeError::new_err("fields must be a list of names, not a string"));
    }
    given.try_iter()?.map(|name| name?.extract()).collect()
}
