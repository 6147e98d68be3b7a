//! Records from data frames, the reverse of `arrow`. The streams of [Apache Arrow] are read without
//! a Python object for each value.
//!
//! Each Arrow type goes into any field that can hold it, so a column need not be as wide as its
//! field. The engine decides whether a value fits, as it does for Python values.
//!
//! Arrow allows anything in places that no valid row refers to: under a null, outside of a slice,
//! and in the unused words of a dictionary. So every reader gets the positions that it is to read,
//! and must look at no others.
//!
//! [Apache Arrow]: https://arrow.apache.org/docs/format/CDataInterface/PyCapsuleInterface.html

mod marked;
mod pandas;

use std::collections::HashSet;
use std::ops::Range;

use arrow_array::cast::AsArray;
use arrow_array::ffi_stream::RecordBatchStreamReader;
use arrow_array::types::{
    Date32Type, Date64Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    Time32MillisecondType, Time32SecondType, Time64MicrosecondType, Time64NanosecondType,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType,
    TimestampSecondType, UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use arrow_array::{Array, ArrayAccessor, ArrowPrimitiveType, RecordBatch, RecordBatchReader as _};
use arrow_schema::{DataType, TimeUnit};
use pyo3::exceptions::PyTypeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyCapsule;
use quorate::Value;
use quorate::forks::floats::narrow;
use quorate::schema::{ClassDef, Dictionary, Reference, Type};

use crate::errors::error;
use crate::waiting::yield_gil;

const NS_PER_DAY: i128 = 86_400 * 1_000_000_000;

/// How many rows are converted at once: few enough that they stay in the processor's cache.
const AT_ONCE: usize = 512;

/// Inserts rows of values for the named fields, and returns their count.
type Insert<'a> = &'a dyn Fn(&[&str], &mut dyn Iterator<Item = &[Value]>) -> PyResult<usize>;

/// Passes the rows of a data frame to `insert`, and returns their count.
pub(crate) fn load(
    source: &Bound<'_, PyAny>,
    schema: &Dictionary,
    class: &ClassDef,
    insert: Insert<'_>,
) -> PyResult<usize> {
    let py = source.py();
    if source.hasattr(intern!(py, "itertuples"))? {
        return pandas::load(source, schema, class, insert);
    } else if !source.hasattr(intern!(py, "__arrow_c_stream__"))? {
        let message = "insert_many() takes either field names and rows, or one data frame";
        return Err(PyTypeError::new_err(message));
    }
    let mut frame = Frame::read(source)?;
    let names = std::mem::take(&mut frame.names);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let (mut values, mut count) = (Vec::new(), 0);
    while let Some(batch) = frame.next(py)? {
        for start in (0..batch.num_rows()).step_by(AT_ONCE) {
            let rows = start..batch.num_rows().min(start + AT_ONCE);
            values.resize(rows.len() * names.len(), Value::Null);
            for (at, (column, name)) in batch.columns().iter().zip(&names).enumerate() {
                // The engine reports an unknown field.
                let Some((_, field)) = class.field(name) else { continue };
                let places = values.chunks_exact_mut(names.len()).map(|row| &mut row[at]);
                fill(schema, &field.ty, &**column, rows.clone(), places).map_err(|wrong| {
                    error(py, "FieldError", format!("{}.{name}: {wrong}", class.name))
                })?;
            }
            count += insert(&names, &mut values.chunks(names.len().max(1)))?;
            yield_gil(py)?;
        }
    }
    Ok(count)
}

/// The batches of a stream, and the names of their columns.
struct Frame {
    batches: RecordBatchStreamReader,
    names: Vec<String>,
}

impl Frame {
    /// Asks an object for its `__arrow_c_stream__`.
    ///
    /// # Errors
    /// The exception that the object raises, or a `UsageError` if its stream holds no tables.
    #[allow(unsafe_code, reason = "a stream comes as a pointer to another library's memory")]
    fn read(source: &Bound<'_, PyAny>) -> PyResult<Frame> {
        let capsule = source.call_method0("__arrow_c_stream__")?.cast_into::<PyCapsule>()?;
        let stream = capsule.pointer_checked(Some(c"arrow_array_stream"))?;
        // SAFETY: a capsule of this name holds such a stream, by Arrow's interface for Python, and
        // lives until the end of this function. The reader takes the stream out of it.
        let batches = unsafe { RecordBatchStreamReader::from_raw(stream.as_ptr().cast()) };
        let batches = batches.map_err(|wrong| error(source.py(), "UsageError", wrong))?;
        let schema = batches.schema();
        let names: Vec<String> = schema.fields().iter().map(|field| field.name().clone()).collect();
        expect_distinct(source.py(), &names)?;
        Ok(Frame { batches, names })
    }

    /// The next batch of records; `None` at the end.
    fn next(&mut self, py: Python<'_>) -> PyResult<Option<RecordBatch>> {
        let batch = self.batches.next().transpose();
        batch.map_err(|wrong| {
            // Polars exports untyped columns in a form of its own.
            let schema = self.batches.schema();
            let untyped = schema.fields().iter().find(|of| *of.data_type() == DataType::Null);
            let message = match untyped {
                Some(column) => format!(
                    "column {} has no type because it has no values. Drop the column or cast it to \
                     a type",
                    column.name()
                ),
                None => format!("cannot read the data frame: {wrong}"),
            };
            error(py, "UsageError", message)
        })
    }
}

/// Refuses a frame with two columns of one name, of which only one could be stored.
fn expect_distinct(py: Python<'_>, names: &[String]) -> PyResult<()> {
    let Some(name) = repeated(names.iter().map(String::as_str)) else { return Ok(()) };
    let message = format!(
        "nothing was inserted: the data frame has two columns named {name:?}. Rename or drop one \
         of them"
    );
    Err(error(py, "UsageError", message))
}

fn repeated<'n>(names: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    let mut seen = HashSet::new();
    names.into_iter().find(|name| !seen.insert(*name))
}

/// As [`read`], into `places`. The usual columns go there directly.
fn fill<'v>(
    schema: &Dictionary,
    ty: &Type,
    column: &dyn Array,
    rows: Range<usize>,
    places: impl Iterator<Item = &'v mut Value>,
) -> Result<(), String> {
    let places = rows.clone().zip(places);
    let text = |text: &str, to: &mut Value| checked(text).map(|text| set_text(to, text));
    match (column.data_type(), ty) {
        (DataType::Int64, Type::Signed(_)) => numbers::<Int64Type>(column, places, Value::Signed),
        (DataType::Int32, Type::Signed(_)) => {
            numbers::<Int32Type>(column, places, |it| Value::Signed(it.into()))
        }
        (DataType::Float64, Type::Double) => numbers::<Float64Type>(column, places, Value::Double),
        (DataType::Date32, _) => numbers::<Date32Type>(column, places, Value::Date),
        (DataType::Utf8, Type::String | Type::Char(_)) => {
            put(column.as_string::<i32>(), places, text)
        }
        (DataType::LargeUtf8, Type::String | Type::Char(_)) => {
            put(column.as_string::<i64>(), places, text)
        }
        (DataType::Utf8View, Type::String | Type::Char(_)) => {
            put(column.as_string_view(), places, text)
        }
        _ => {
            let values = read(schema, ty, column, &rows.collect::<Vec<_>>())?;
            places.zip(values).for_each(|((_, place), value)| *place = value);
            Ok(())
        }
    }
}

fn numbers<'v, T: ArrowPrimitiveType>(
    column: &dyn Array,
    places: impl Iterator<Item = (usize, &'v mut Value)>,
    value: impl Fn(T::Native) -> Value,
) -> Result<(), String> {
    put(column.as_primitive::<T>(), places, |number, to| {
        *to = value(number);
        Ok(())
    })
}

fn put<'v, A: ArrayAccessor>(
    column: A,
    places: impl Iterator<Item = (usize, &'v mut Value)>,
    set: impl Fn(A::Item, &mut Value) -> Result<(), String>,
) -> Result<(), String> {
    let nulls = column.nulls();
    for (row, place) in places {
        if nulls.is_some_and(|nulls| nulls.is_null(row)) {
            *place = Value::Null;
        } else {
            set(column.value(row), place)?;
        }
    }
    Ok(())
}

/// Reuses the memory of an earlier row's text, unless that was long.
#[inline]
fn set_text(to: &mut Value, text: &str) {
    match to {
        Value::Text(old) if old.capacity() <= 1024 => {
            old.clear();
            old.push_str(text);
        }
        _ => *to = Value::Text(text.to_owned()),
    }
}

/// The values in these rows of a column, for a field of this type.
fn read(
    schema: &Dictionary,
    ty: &Type,
    column: &dyn Array,
    rows: &[usize],
) -> Result<Vec<Value>, String> {
    if rows.is_empty() || *column.data_type() == DataType::Null {
        return Ok(vec![Value::Null; rows.len()]);
    } else if rows.iter().any(|row| *row >= column.len()) {
        return Err("the column is damaged: a row refers to a missing value".to_owned());
    }
    let Some(nulls) = column.nulls().filter(|nulls| nulls.null_count() > 0) else {
        return read_valid(schema, ty, column, rows);
    };
    let valid: Vec<usize> = rows.iter().copied().filter(|row| nulls.is_valid(*row)).collect();
    let values =
        if valid.is_empty() { Vec::new() } else { read_valid(schema, ty, column, &valid)? };
    let mut values = values.into_iter();
    let one = |row: &usize| if nulls.is_valid(*row) { values.next() } else { None };
    Ok(rows.iter().map(one).map(|value| value.unwrap_or(Value::Null)).collect())
}

/// As [`read`], for rows that are not null.
fn read_valid(
    schema: &Dictionary,
    ty: &Type,
    column: &dyn Array,
    rows: &[usize],
) -> Result<Vec<Value>, String> {
    if let Some(values) = marked::read(schema, ty, column, rows) {
        return Ok(values);
    }
    let each = |value: &dyn Fn(usize) -> Result<Value, String>| each(rows, value);
    let bytes = |bytes: &[u8]| Ok(Value::Bytes(bytes.to_vec()));
    let text = |text: &str| text_of(schema, ty, text);
    match column.data_type() {
        DataType::Boolean => each(&|row| Ok(Value::Boolean(column.as_boolean().value(row)))),
        DataType::Int8 => each(&|row| number(ty, at::<Int8Type>(column, row).into())),
        DataType::Int16 => each(&|row| number(ty, at::<Int16Type>(column, row).into())),
        DataType::Int32 => each(&|row| number(ty, at::<Int32Type>(column, row).into())),
        DataType::Int64 => each(&|row| number(ty, at::<Int64Type>(column, row).into())),
        DataType::UInt8 => each(&|row| number(ty, at::<UInt8Type>(column, row).into())),
        DataType::UInt16 => each(&|row| number(ty, at::<UInt16Type>(column, row).into())),
        DataType::UInt32 => each(&|row| number(ty, at::<UInt32Type>(column, row).into())),
        DataType::UInt64 => each(&|row| number(ty, at::<UInt64Type>(column, row).into())),
        DataType::Float32 => each(&|row| real(ty, at::<Float32Type>(column, row).into())),
        DataType::Float64 => each(&|row| real(ty, at::<Float64Type>(column, row))),
        DataType::Utf8 => each(&|row| text(column.as_string::<i32>().value(row))),
        DataType::LargeUtf8 => each(&|row| text(column.as_string::<i64>().value(row))),
        DataType::Utf8View => each(&|row| text(column.as_string_view().value(row))),
        DataType::Binary => each(&|row| bytes(column.as_binary::<i32>().value(row))),
        DataType::LargeBinary => each(&|row| bytes(column.as_binary::<i64>().value(row))),
        DataType::BinaryView => each(&|row| bytes(column.as_binary_view().value(row))),
        DataType::FixedSizeBinary(_) => {
            each(&|row| bytes(column.as_fixed_size_binary().value(row)))
        }
        DataType::Date32
        | DataType::Date64
        | DataType::Time32(_)
        | DataType::Time64(_)
        | DataType::Timestamp(..) => read_moments(ty, column, rows),
        _ => read_nested(schema, ty, column, rows),
    }
}

/// Converts each row with `value`.
fn each(
    rows: &[usize],
    value: &dyn Fn(usize) -> Result<Value, String>,
) -> Result<Vec<Value>, String> {
    let mut values = Vec::with_capacity(rows.len());
    for row in rows {
        values.push(value(*row)?);
    }
    Ok(values)
}

/// Dates and times.
fn read_moments(ty: &Type, column: &dyn Array, rows: &[usize]) -> Result<Vec<Value>, String> {
    let each = |value: &dyn Fn(usize) -> Result<Value, String>| each(rows, value);
    match column.data_type() {
        DataType::Date32 => each(&|row| Ok(Value::Date(at::<Date32Type>(column, row)))),
        DataType::Date64 => each(&|row| day(i128::from(at::<Date64Type>(column, row)) * 1_000_000)),
        DataType::Time32(TimeUnit::Second) => {
            each(&|row| time(i64::from(at::<Time32SecondType>(column, row)), 1_000_000_000))
        }
        DataType::Time32(_) => {
            each(&|row| time(i64::from(at::<Time32MillisecondType>(column, row)), 1_000_000))
        }
        DataType::Time64(TimeUnit::Microsecond) => {
            each(&|row| time(at::<Time64MicrosecondType>(column, row), 1_000))
        }
        DataType::Time64(_) => each(&|row| time(at::<Time64NanosecondType>(column, row), 1)),
        DataType::Timestamp(unit, zone) => {
            if zone.is_none() && *ty != Type::Date {
                return Err(
                    "the timestamp column has no time zone. Set one first, for example with \
                     `dt.replace_time_zone` in Polars"
                        .to_owned(),
                );
            }
            let ns = |row| match unit {
                TimeUnit::Second => at::<TimestampSecondType>(column, row) as i128 * 1_000_000_000,
                TimeUnit::Millisecond => {
                    at::<TimestampMillisecondType>(column, row) as i128 * 1_000_000
                }
                TimeUnit::Microsecond => {
                    at::<TimestampMicrosecondType>(column, row) as i128 * 1_000
                }
                TimeUnit::Nanosecond => at::<TimestampNanosecondType>(column, row).into(),
            };
            each(&|row| if *ty == Type::Date { day(ns(row)) } else { moment(ns(row)) })
        }
        other => unreachable!("{other} is no moment"),
    }
}

/// The values of columns that have other columns inside.
fn read_nested(
    schema: &Dictionary,
    ty: &Type,
    column: &dyn Array,
    rows: &[usize],
) -> Result<Vec<Value>, String> {
    match column.data_type() {
        DataType::Dictionary(..) => {
            let dictionary = column.as_any_dictionary();
            let keys = read_valid(schema, &Type::Unsigned(8), dictionary.keys(), rows)?;
            let position =
                |key| if let Value::Unsigned(key) = key { key as usize } else { usize::MAX };
            let positions: Vec<usize> = keys.into_iter().map(position).collect();
            read(schema, ty, &**dictionary.values(), &positions)
        }
        DataType::List(_) => {
            let lists = column.as_list::<i32>();
            let ends = lists.value_offsets();
            let spans = rows.iter().map(|row| ends[*row] as usize..ends[row + 1] as usize);
            list(schema, ty, &**lists.values(), spans)
        }
        DataType::LargeList(_) => {
            let lists = column.as_list::<i64>();
            let ends = lists.value_offsets();
            let spans = rows.iter().map(|row| ends[*row] as usize..ends[row + 1] as usize);
            list(schema, ty, &**lists.values(), spans)
        }
        DataType::FixedSizeList(_, count) => {
            let count = *count as usize;
            let spans = rows.iter().map(|row| row * count..(row + 1) * count);
            list(schema, ty, &**column.as_fixed_size_list().values(), spans)
        }
        DataType::Struct(_) => structs(schema, ty, column, rows),
        other => Err(format!("the Arrow type {other} is not supported")),
    }
}

/// The number in a row that is not null.
fn at<T: ArrowPrimitiveType>(column: &dyn Array, row: usize) -> T::Native {
    column.as_primitive::<T>().value(row)
}

fn number(ty: &Type, value: i128) -> Result<Value, String> {
    let too_large = || format!("{value} does not fit the field");
    match ty {
        Type::Double | Type::Float => real(ty, value as f64),
        Type::Enum(_) => value.try_into().map(Value::Enum).map_err(|_| too_large()),
        Type::Signed(_) => value.try_into().map(Value::Signed).map_err(|_| too_large()),
        _ if value < 0 => value.try_into().map(Value::Signed).map_err(|_| too_large()),
        _ => value.try_into().map(Value::Unsigned).map_err(|_| too_large()),
    }
}

fn real(ty: &Type, value: f64) -> Result<Value, String> {
    if *ty != Type::Float {
        return Ok(Value::Double(value));
    }
    let rounded = narrow(value);
    if rounded.is_infinite() && value.is_finite() {
        return Err(format!("{value} is too large for the field"));
    }
    Ok(Value::Float(rounded))
}

/// No step between a file and here checks Arrow's text, and the engine trusts a `str`.
#[inline]
fn checked(text: &str) -> Result<&str, String> {
    std::str::from_utf8(text.as_bytes()).map_err(|_| {
        "a string is not valid UTF-8. Decode it first, or store it as bytes".to_owned()
    })
}

fn text_of(schema: &Dictionary, ty: &Type, text: &str) -> Result<Value, String> {
    let text = checked(text)?;
    let Type::Enum(id) = ty else { return Ok(Value::Text(text.to_owned())) };
    let declared = schema.enumeration(*id).expect("the dictionary is complete");
    let number = declared.number(text).map(Value::Enum);
    number.ok_or_else(|| format!("{text:?} is not a member of enum {}", declared.name))
}

fn day(ns: i128) -> Result<Value, String> {
    if ns.rem_euclid(NS_PER_DAY) != 0 {
        return Err("a date field cannot hold a timestamp with a time of day".to_owned());
    }
    let days = ns.div_euclid(NS_PER_DAY).try_into();
    days.map(Value::Date).map_err(|_| "a date is out of range for the field".to_owned())
}

fn time(count: i64, ns: u64) -> Result<Value, String> {
    let ns = u64::try_from(count).ok().and_then(|count| count.checked_mul(ns));
    ns.map(Value::Time).ok_or_else(|| "a time is out of range for the field".to_owned())
}

fn moment(ns: i128) -> Result<Value, String> {
    let ns = ns.try_into().map(Value::DateTime);
    ns.map_err(|_| "a timestamp is out of range for the field".to_owned())
}

/// Reads lists, each of which is a span of `items`.
fn list(
    schema: &Dictionary,
    ty: &Type,
    items: &dyn Array,
    spans: impl Iterator<Item = Range<usize>> + Clone,
) -> Result<Vec<Value>, String> {
    let (Type::Vector(item) | Type::Array(item, _)) = ty else {
        return Err(format!("a field of type {} cannot hold a list", ty.display(schema)));
    };
    if spans.clone().any(|span| span.start > span.end || span.end > items.len()) {
        return Err("the column is damaged: a list refers to missing items".to_owned());
    }
    let positions: Vec<usize> = spans.clone().flatten().collect();
    let mut items = read(schema, item, items, &positions)?.into_iter();
    Ok(spans.map(|span| Value::List(items.by_ref().take(span.len()).collect())).collect())
}

fn structs(
    schema: &Dictionary,
    ty: &Type,
    column: &dyn Array,
    rows: &[usize],
) -> Result<Vec<Value>, String> {
    let given = column.as_struct();
    if let Some(name) = repeated(given.column_names()) {
        return Err(format!("the struct has two fields named {name:?}"));
    }
    let part = |name: &str, ty: &Type| {
        let found = given.column_by_name(name).map(|part| read(schema, ty, &**part, rows));
        found.transpose()
    };
    match ty {
        Type::Ref(_) => {
            let number = Type::Unsigned(8);
            let (Some(ids), Some(creations)) = (part("id", &number)?, part("creation", &number)?)
            else {
                return Err(
                    "a reference must be a struct with the fields `id` and `creation`".to_owned()
                );
            };
            let reference = |(id, creation)| match (id, creation) {
                (Value::Unsigned(id), Value::Unsigned(creation)) => {
                    Value::Ref(Reference { id, creation })
                }
                _ => Value::Null,
            };
            Ok(ids.into_iter().zip(creations).map(reference).collect())
        }
        Type::Struct(id) => {
            let declared = schema.structure(*id).expect("the dictionary is complete");
            let is_known = |name: &&str| declared.fields.iter().any(|field| field.name == **name);
            if let Some(name) = given.column_names().iter().find(|name| !is_known(name)) {
                return Err(format!("struct {} has no field {name}", declared.name));
            }
            let parts = declared.fields.iter().map(|field| {
                let given =
                    part(&field.name, &field.ty).map_err(|e| format!("{}: {e}", field.name))?;
                let initial = || vec![schema.initial_value(field); rows.len()];
                Ok(given.unwrap_or_else(initial).into_iter())
            });
            let mut parts = parts.collect::<Result<Vec<_>, String>>()?;
            let one = |_| Value::Struct(parts.iter_mut().filter_map(Iterator::next).collect());
            Ok(rows.iter().map(one).collect())
        }
        _ => Err(format!("a field of type {} cannot hold a struct", ty.display(schema))),
    }
}
