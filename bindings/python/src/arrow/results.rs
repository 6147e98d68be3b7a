//! The rows of an SQL statement as columns.
//!
//! In SQL a type belongs to a value, so a column gets the type of its values. Times are in
//! microseconds, as in the rows. Decimals and UUIDs are text to SQL, so their declared type counts.

use std::sync::Arc;

use arrow_array::builder::PrimitiveBuilder;
use arrow_array::builder::{BooleanBuilder, LargeBinaryBuilder, LargeStringBuilder};
use arrow_array::types::{
    Date32Type, Float64Type, Int64Type, Time64MicrosecondType, TimestampMicrosecondType, UInt64Type,
};
use arrow_array::{
    ArrayRef, ArrowPrimitiveType, LargeListArray, PrimitiveArray, RecordBatch, RecordBatchOptions,
    StructArray, new_null_array,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::{DataType, Field, Fields, Schema, TimeUnit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{
    PyBool, PyByteArray, PyBytes, PyDate, PyDateTime, PyDelta, PyDict, PyFloat, PyInt, PyList,
    PyString, PyTime, PyTuple, PyTzInfo,
};
use quorate::schema::TextType;
use quorate_sql::declared_text_type;

use super::decimals::{self, NARROW_DIGITS, WIDE_DIGITS};
use super::{Columns, FITS, reference_fields};
use crate::errors::error;
use crate::sql::HeldRows;
use crate::text_types;
use crate::values::Handle;
use crate::waiting::yield_gil;

/// After so many values other threads have their turn.
const VALUES_PER_TURN: usize = 1 << 14;

/// `date(1970, 1, 1).toordinal()`
const EPOCH_ORDINAL: i32 = 719_163;

type Object<'py> = Bound<'py, PyAny>;

/// A column of plain values, from a list of tuples or from [`HeldRows`].
fn plain(rows: &Object<'_>, at: usize) -> PyResult<Option<ArrayRef>> {
    match rows.cast::<HeldRows>().map(Bound::get) {
        Ok(held) => Ok(rows.py().detach(|| held.plain(at))),
        Err(_) => fitting(Values { list: rows.cast()?, at: Some(at) }.plain()),
    }
}

fn any(rows: &Object<'_>, at: usize) -> PyResult<Option<ArrayRef>> {
    let Ok(held) = rows.cast::<HeldRows>() else {
        return fitting(Values { list: rows.cast()?, at: Some(at) }.any());
    };
    match plain(rows, at)? {
        None => fitting(Values { list: &held.get().column(rows.py(), at)?, at: None }.any()),
        plain => Ok(plain),
    }
}

/// A column of decimals or of UUIDs; None for any other, and if it has other values too.
fn marked(
    rows: &Object<'_>,
    (at, name): (usize, &str),
    declared: Option<&str>,
    digits_max: usize,
) -> PyResult<Option<ArrayRef>> {
    let Some(text_type) = declared.and_then(declared_text_type) else { return Ok(None) };
    let texts = match rows.cast::<HeldRows>() {
        Ok(held) => match plain(rows, at)?.filter(|it| *it.data_type() == DataType::LargeUtf8) {
            Some(texts) => Ok(texts),
            None => Values { list: &held.get().column(rows.py(), at)?, at: None }.texts(text_type),
        },
        Err(_) => Values { list: rows.cast()?, at: Some(at) }.texts(text_type),
    };
    let Some(mut array) = fitting(texts)? else { return Ok(None) };
    if text_type == TextType::Decimal {
        decimals::convert(rows.py(), name, std::slice::from_mut(&mut array), digits_max)?;
    }
    Ok(Some(array))
}

/// All columns of these rows.
#[pyfunction]
pub(crate) fn result_columns(
    rows: &Object<'_>,
    names: Vec<String>,
    types: Vec<Option<String>>,
) -> PyResult<Columns> {
    let mut columns = Vec::new();
    for (at, (name, declared)) in names.into_iter().zip(types).enumerate() {
        if let Some(array) = marked(rows, (at, &name), declared.as_deref(), WIDE_DIGITS)? {
            columns.push((name, array));
            continue;
        }
        let Some(mut array) = any(rows, at)? else {
            let message = format!(
                "cannot convert the column {name:?}: no single Arrow type can hold all its values. \
                 Select it with CAST"
            );
            return Err(error(rows.py(), "FieldError", message));
        };
        if let (DataType::Null, Some(declared)) = (array.data_type(), declared) {
            array = new_null_array(&declared_type(&declared), rows.len()?);
        }
        columns.push((name, array));
    }
    Ok(table(columns, rows.len()?))
}

/// One column of these rows; None unless its values are of one plain type.
#[pyfunction]
pub(crate) fn plain_column(rows: &Object<'_>, at: usize) -> PyResult<Option<Columns>> {
    let count = rows.len()?;
    Ok(plain(rows, at)?.map(|array| table(vec![("values".to_owned(), array)], count)))
}

/// One column of these rows, in a type that Polars has; None unless it has decimals or UUIDs.
#[pyfunction]
pub(crate) fn marked_column(
    rows: &Object<'_>,
    at: usize,
    name: String,
    declared: Option<&str>,
) -> PyResult<Option<Columns>> {
    let (array, count) = (marked(rows, (at, &name), declared, NARROW_DIGITS)?, rows.len()?);
    Ok(array.map(|array| table(vec![(name, array)], count)))
}

/// The memory of one column; None unless it has only integers, only floats or only datetimes.
#[pyfunction]
pub(crate) fn number_column<'py>(
    rows: &Object<'py>,
    at: usize,
) -> PyResult<Option<Bound<'py, PyByteArray>>> {
    let array = plain(rows, at)?.filter(|array| {
        use DataType::{Float64, Int64, Timestamp};
        array.null_count() == 0 && matches!(array.data_type(), Int64 | Float64 | Timestamp(..))
    });
    Ok(array.map(|array| PyByteArray::new(rows.py(), &array.to_data().buffers()[0])))
}

fn table(columns: Vec<(String, ArrayRef)>, rows: usize) -> Columns {
    let (fields, arrays) = described(columns);
    let schema = Arc::new(Schema::new(fields));
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    let batch = RecordBatch::try_new_with_options(Arc::clone(&schema), arrays, &options);
    Columns { schema, batches: vec![batch.expect(FITS)] }
}

fn described(columns: Vec<(String, ArrayRef)>) -> (Fields, Vec<ArrayRef>) {
    let fields = columns.iter().map(|(name, it)| Field::new(name, it.data_type().clone(), true));
    (fields.collect(), columns.into_iter().map(|(_, array)| array).collect())
}

/// The type of a column without values.
fn declared_type(declared: &str) -> DataType {
    let declared = declared.to_ascii_uppercase();
    let has = |words: &[&str]| words.iter().any(|word| declared.contains(word));
    match () {
        () if has(&["BOOL"]) => DataType::Boolean,
        () if has(&["DATETIME", "TIMESTAMP"]) => {
            DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))
        }
        () if has(&["DATE"]) => DataType::Date32,
        () if has(&["TIME"]) => DataType::Time64(TimeUnit::Microsecond),
        () if has(&["INT"]) => DataType::Int64,
        () if has(&["REAL", "FLOAT", "DOUBLE"]) => DataType::Float64,
        () if has(&["TEXT", "CHAR"]) => DataType::LargeUtf8,
        () if has(&["BLOB", "BINARY"]) => DataType::LargeBinary,
        () => DataType::Null,
    }
}

enum Stop {
    /// A value is not of the type that was tried.
    Unfit,
    Raised(PyErr),
}

impl From<PyErr> for Stop {
    fn from(raised: PyErr) -> Stop {
        Stop::Raised(raised)
    }
}

fn fitting<T>(tried: Result<T, Stop>) -> PyResult<Option<T>> {
    match tried {
        Ok(array) => Ok(Some(array)),
        Err(Stop::Unfit) => Ok(None),
        Err(Stop::Raised(raised)) => Err(raised),
    }
}

fn exactly<'a, 'py, T: pyo3::PyTypeInfo>(
    value: &'a Object<'py>,
) -> Result<&'a Bound<'py, T>, Stop> {
    value.cast_exact().map_err(|_| Stop::Unfit)
}

/// The items of a list, or with `at` that value of each of its tuples.
struct Values<'a, 'py> {
    list: &'a Bound<'py, PyList>,
    at: Option<usize>,
}

impl<'py> Values<'_, 'py> {
    fn each(
        &self,
        mut see: impl FnMut(Option<&Object<'py>>) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        for (number, item) in self.list.iter().enumerate() {
            let value = match self.at {
                Some(at) => item.cast::<PyTuple>().map_err(PyErr::from)?.get_borrowed_item(at)?,
                None => item.as_borrowed(),
            };
            see(Some(&*value).filter(|value| !value.is_none()))?;
            if (number + 1) % VALUES_PER_TURN == 0 {
                yield_gil(item.py())?;
            }
        }
        Ok(())
    }

    /// The first value that is not `None`.
    fn first(&self) -> PyResult<Option<Object<'py>>> {
        let mut first = None;
        fitting(self.each(|value| {
            first = value.cloned();
            if first.is_some() { Err(Stop::Unfit) } else { Ok(()) }
        }))?;
        Ok(first)
    }

    fn numbers<T: ArrowPrimitiveType>(
        &self,
        number: impl Fn(&Object<'py>) -> Result<T::Native, Stop>,
    ) -> Result<PrimitiveArray<T>, Stop> {
        let mut all = PrimitiveBuilder::<T>::with_capacity(self.list.len());
        self.each(|value| value.map(&number).transpose().map(|it| all.append_option(it)))?;
        Ok(all.finish())
    }

    /// Values that are all of one type, which has no others inside.
    fn plain(&self) -> Result<ArrayRef, Stop> {
        let first = self.first()?.ok_or(Stop::Unfit)?;
        Ok(if first.is_instance_of::<PyBool>() {
            let mut all = BooleanBuilder::with_capacity(self.list.len());
            self.each(|value| {
                all.append_option(value.map(exactly::<PyBool>).transpose()?.map(|it| it.is_true()));
                Ok(())
            })?;
            Arc::new(all.finish())
        } else if first.is_instance_of::<PyInt>() {
            Arc::new(self.numbers::<Int64Type>(|it| {
                exactly::<PyInt>(it)?.extract().map_err(|_| Stop::Unfit)
            })?)
        } else if first.is_instance_of::<PyFloat>() {
            Arc::new(self.numbers::<Float64Type>(|it| Ok(exactly::<PyFloat>(it)?.value()))?)
        } else if first.is_instance_of::<PyString>() {
            let mut all = LargeStringBuilder::with_capacity(self.list.len(), 0);
            self.each(|value| {
                let text = value.map(exactly::<PyString>).transpose()?;
                all.append_option(text.map(|it| it.to_str()).transpose()?);
                Ok(())
            })?;
            Arc::new(all.finish())
        } else if first.is_instance_of::<PyBytes>() {
            let mut all = LargeBinaryBuilder::with_capacity(self.list.len(), 0);
            self.each(|value| {
                all.append_option(
                    value.map(exactly::<PyBytes>).transpose()?.map(|it| it.as_bytes()),
                );
                Ok(())
            })?;
            Arc::new(all.finish())
        } else {
            return self.moments(&first);
        })
    }

    /// The stored spelling of each `Decimal` or `UUID`. Text that is no such value stays as it is.
    fn texts(&self, text_type: TextType) -> Result<ArrayRef, Stop> {
        let class = text_types::class(self.list.py(), text_type)?;
        let mut all = LargeStringBuilder::with_capacity(self.list.len(), 0);
        self.each(|value| {
            match value {
                None => all.append_null(),
                Some(value) if value.is_exact_instance(class) => {
                    let text = value.str()?;
                    let text = text.to_str()?;
                    all.append_value(text_type.stored(text).as_deref().unwrap_or(text));
                }
                Some(value) => all.append_value(exactly::<PyString>(value)?.to_str()?),
            }
            Ok(())
        })?;
        Ok(Arc::new(all.finish()))
    }

    fn moments(&self, first: &Object<'py>) -> Result<ArrayRef, Stop> {
        let (py, kind) = (first.py(), first.get_type());
        let check = |it: &Object<'py>| it.is_exact_instance(&kind).then_some(()).ok_or(Stop::Unfit);
        Ok(if first.is_instance_of::<PyDateTime>() {
            let epoch = PyDateTime::from_timestamp(py, 0.0, Some(&*PyTzInfo::utc(py)?))?;
            let microsecond = PyDelta::new(py, 0, 0, 1, false)?;
            let all = self.numbers::<TimestampMicrosecondType>(|it| {
                check(it)?;
                Ok(it.sub(&epoch)?.floor_div(&microsecond)?.extract()?)
            });
            Arc::new(all?.with_timezone("UTC"))
        } else if first.is_instance_of::<PyDate>() {
            let ordinal = kind.getattr("toordinal")?;
            Arc::new(self.numbers::<Date32Type>(|it| {
                check(it)?;
                Ok(ordinal.call1((it,))?.extract::<i32>()? - EPOCH_ORDINAL)
            })?)
        } else if first.is_instance_of::<PyTime>() {
            Arc::new(self.numbers::<Time64MicrosecondType>(|it| {
                check(it)?;
                let part = |name| it.getattr(name)?.extract::<i64>();
                let minutes = part(intern!(py, "hour"))? * 60 + part(intern!(py, "minute"))?;
                let seconds = minutes * 60 + part(intern!(py, "second"))?;
                Ok(seconds * 1_000_000 + part(intern!(py, "microsecond"))?)
            })?)
        } else {
            return Err(Stop::Unfit);
        })
    }

    /// As `plain`, and nested values, and numbers of several types if none has to be rounded.
    fn any(&self) -> Result<ArrayRef, Stop> {
        let Some(first) = self.first()? else {
            return Ok(new_null_array(&DataType::Null, self.list.len()));
        };
        if let Some(array) = fitting(self.plain())? {
            return Ok(array);
        } else if first.is_instance_of::<PyTuple>() {
            return self.lists();
        } else if let Ok(first) = first.cast::<PyDict>() {
            return self.structs(first);
        } else if first.is_instance_of::<Handle>() {
            let ids = self.numbers::<UInt64Type>(|it| Ok(exactly::<Handle>(it)?.get().0.id))?;
            let creations =
                self.numbers::<UInt64Type>(|it| Ok(exactly::<Handle>(it)?.get().0.creation))?;
            let parts: Vec<ArrayRef> = vec![Arc::new(ids), Arc::new(creations)];
            return Ok(Arc::new(StructArray::new(reference_fields(), parts, self.nulls()?)));
        }
        let large = self.numbers::<UInt64Type>(|it| it.extract().map_err(|_| Stop::Unfit));
        if let Some(array) = fitting(large)? {
            return Ok(Arc::new(array));
        }
        Ok(Arc::new(self.numbers::<Float64Type>(|it| {
            let number: f64 = it.extract().map_err(|_| Stop::Unfit)?;
            if number.is_nan() || it.eq(number)? { Ok(number) } else { Err(Stop::Unfit) }
        })?))
    }

    fn nulls(&self) -> Result<Option<NullBuffer>, Stop> {
        let mut are_there = Vec::with_capacity(self.list.len());
        self.each(|value| {
            are_there.push(value.is_some());
            Ok(())
        })?;
        Ok(Some(are_there.into()))
    }

    fn lists(&self) -> Result<ArrayRef, Stop> {
        let (items, mut lengths) = (PyList::empty(self.list.py()), Vec::new());
        self.each(|value| {
            let list = value.map(exactly::<PyTuple>).transpose()?;
            lengths.push(list.map_or(0, |list| list.len()));
            Ok(list.into_iter().flatten().try_for_each(|item| items.append(item))?)
        })?;
        let items = Values { list: &items, at: None }.any()?;
        let item = Arc::new(Field::new("item", items.data_type().clone(), true));
        let ends = OffsetBuffer::from_lengths(lengths);
        Ok(Arc::new(LargeListArray::new(item, ends, items, self.nulls()?)))
    }

    /// All structs of a column come from one field, and so have the members of the first.
    fn structs(&self, first: &Bound<'py, PyDict>) -> Result<ArrayRef, Stop> {
        let mut members = Vec::new();
        for name in first.keys() {
            let items = PyList::empty(first.py());
            self.each(|value| {
                let all = value.map(exactly::<PyDict>).transpose()?;
                Ok(items.append(all.map(|all| all.get_item(&name)).transpose()?.flatten())?)
            })?;
            members.push((name.extract()?, Values { list: &items, at: None }.any()?));
        }
        let (fields, arrays) = described(members);
        let made = StructArray::try_new_with_length(fields, arrays, self.nulls()?, self.list.len());
        Ok(Arc::new(made.expect(FITS)))
    }
}
