//! Records as columns, for data frames and other readers of [Apache Arrow]. The reader takes over
//! the memory, and no value becomes a Python object.
//!
//! | field | Arrow |
//! | --- | --- |
//! | `boolean`, numbers, `autoid` | the same, as wide |
//! | `char`, `string` / `binary`, `blob` | `LargeUtf8` / `LargeBinary` |
//! | `decimal`, `uuid` | `Decimal128` if its values fit, `LargeUtf8` |
//! | `date`, `time`, `datetime` | `Date32`, `Time64(ns)`, `Timestamp(ns, UTC)` |
//! | enum | a dictionary of the members' names |
//! | struct, vector, array | `Struct`, `LargeList`, `FixedSizeList` |
//! | `ref` | `Struct` of two numbers, which identify the record |
//!
//! [Apache Arrow]: https://arrow.apache.org/docs/format/CDataInterface/PyCapsuleInterface.html

mod batches;
mod decimals;
mod results;

use std::sync::Arc;

use arrow_array::builder::{BooleanBuilder, LargeBinaryBuilder};
use arrow_array::ffi_stream::FFI_ArrowArrayStream;
use arrow_array::types::Int32Type;
use arrow_array::{
    ArrayRef, DictionaryArray, FixedSizeListArray, Int32Array, LargeListArray, LargeStringArray,
    RecordBatch, RecordBatchIterator, StructArray, make_array,
};
use arrow_buffer::{MutableBuffer, NullBufferBuilder, OffsetBuffer};
use arrow_data::ArrayData;
use arrow_schema::{DataType, Field, Fields, SchemaRef, TimeUnit};
use pyo3::prelude::*;
use pyo3::types::PyCapsule;
use quorate::Value;
use quorate::schema::{Dictionary, FieldDef, Reference, Type};

pub(crate) use self::batches::Batches;
pub(crate) use self::results::{marked_column, number_column, plain_column, result_columns};

/// How many records a batch has at most.
const BATCH_RECORDS: usize = 1 << 16;

const FITS: &str = "the column was made for this type";

/// Copied columns, for any reader of Arrow: `polars.DataFrame(columns)`. They need no transaction,
/// and can be read more than once.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Columns {
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
}

#[pymethods]
impl Columns {
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        let _ = requested_schema; // Arrow allows ignoring the request
        self.stream(py)
    }

    fn __repr__(&self) -> String {
        let names: Vec<&str> = self.schema.fields().iter().map(|it| it.name().as_str()).collect();
        format!("<quorate.Columns {}>", names.join(", "))
    }
}

impl Columns {
    /// The capsule that `__arrow_c_stream__` returns.
    pub(crate) fn stream<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyCapsule>> {
        let batches = self.batches.clone().into_iter().map(Ok);
        let batches = RecordBatchIterator::new(batches, Arc::clone(&self.schema));
        let stream = FFI_ArrowArrayStream::new(Box::new(batches));
        PyCapsule::new_with_value(py, stream, c"arrow_array_stream")
    }
}

fn fields(dictionary: &Dictionary, declared: &[FieldDef]) -> Fields {
    // Every column is nullable, because the fields of a null struct are null.
    let field = |field: &FieldDef| Field::new(&field.name, data_type(dictionary, &field.ty), true);
    declared.iter().map(field).collect()
}

/// A record's id is reused, so a reference also holds the record's creation.
fn reference_fields() -> Fields {
    ["id", "creation"].map(|name| Field::new(name, DataType::UInt64, true)).to_vec().into()
}

fn item(dictionary: &Dictionary, ty: &Type) -> Arc<Field> {
    Arc::new(Field::new("item", data_type(dictionary, ty), true))
}

fn data_type(dictionary: &Dictionary, ty: &Type) -> DataType {
    match ty {
        Type::Boolean => DataType::Boolean,
        Type::Signed(1) => DataType::Int8,
        Type::Signed(2) => DataType::Int16,
        Type::Signed(4) => DataType::Int32,
        Type::Signed(_) => DataType::Int64,
        Type::Unsigned(1) => DataType::UInt8,
        Type::Unsigned(2) => DataType::UInt16,
        Type::Unsigned(4) => DataType::UInt32,
        Type::Unsigned(_) | Type::Autoid => DataType::UInt64,
        Type::Ref(_) => DataType::Struct(reference_fields()),
        Type::Float => DataType::Float32,
        Type::Double => DataType::Float64,
        Type::Char(_) | Type::String => DataType::LargeUtf8,
        Type::Binary(_) | Type::Blob => DataType::LargeBinary,
        Type::Date => DataType::Date32,
        Type::Time => DataType::Time64(TimeUnit::Nanosecond),
        Type::DateTime => DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into())),
        Type::Enum(_) => {
            DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::LargeUtf8))
        }
        Type::Struct(id) => {
            let declared = dictionary.structure(*id).expect("the dictionary is complete");
            DataType::Struct(fields(dictionary, &declared.fields))
        }
        Type::Vector(ty) => DataType::LargeList(item(dictionary, ty)),
        Type::Array(ty, count) => DataType::FixedSizeList(item(dictionary, ty), *count as i32),
    }
}

/// The values of one field.
enum Column {
    Boolean(BooleanBuilder),
    /// Checked for UTF-8 at the end, all at once.
    Text(LargeBinaryBuilder),
    Bytes(LargeBinaryBuilder),
    /// Values of a fixed width.
    Fixed {
        ty: DataType,
        bytes: MutableBuffer,
        nulls: NullBufferBuilder,
    },
    Enum {
        numbers: Vec<i32>,
        names: ArrayRef,
        /// Each record's position in `numbers` and `names`.
        members: Vec<Option<i32>>,
    },
    Struct {
        fields: Fields,
        columns: Vec<Column>,
        nulls: NullBufferBuilder,
    },
    List {
        item: Arc<Field>,
        items: Box<Column>,
        /// The number of items in each list.
        lengths: Vec<usize>,
        nulls: NullBufferBuilder,
    },
    Array {
        item: Arc<Field>,
        items: Box<Column>,
        count: u32,
        nulls: NullBufferBuilder,
    },
}

fn columns(dictionary: &Dictionary, declared: &[FieldDef]) -> Vec<Column> {
    declared.iter().map(|field| Column::new(dictionary, &field.ty)).collect()
}

impl Column {
    fn new(dictionary: &Dictionary, ty: &Type) -> Column {
        let nulls = NullBufferBuilder::new(BATCH_RECORDS);
        match ty {
            Type::Boolean => Column::Boolean(BooleanBuilder::new()),
            Type::Char(_) | Type::String => Column::Text(LargeBinaryBuilder::new()),
            Type::Binary(_) | Type::Blob => Column::Bytes(LargeBinaryBuilder::new()),
            Type::Enum(id) => {
                let declared = dictionary.enumeration(*id).expect("the dictionary is complete");
                let names = declared.members.iter().map(|(name, _)| Some(name.as_str()));
                let names = Arc::new(names.collect::<LargeStringArray>());
                let numbers = declared.members.iter().map(|(_, number)| *number).collect();
                Column::Enum { numbers, names, members: Vec::new() }
            }
            Type::Struct(id) => {
                let declared = dictionary.structure(*id).expect("the dictionary is complete");
                let fields = fields(dictionary, &declared.fields);
                Column::Struct { fields, columns: columns(dictionary, &declared.fields), nulls }
            }
            Type::Ref(_) => {
                let column = || Column::new(dictionary, &Type::Unsigned(8));
                Column::Struct {
                    fields: reference_fields(),
                    columns: vec![column(), column()],
                    nulls,
                }
            }
            Type::Vector(ty) => {
                let items = Box::new(Column::new(dictionary, ty));
                Column::List { item: item(dictionary, ty), items, lengths: Vec::new(), nulls }
            }
            Type::Array(ty, count) => {
                let items = Box::new(Column::new(dictionary, ty));
                Column::Array { item: item(dictionary, ty), items, count: *count, nulls }
            }
            _ => {
                let ty = data_type(dictionary, ty);
                Column::Fixed { ty, bytes: growing(), nulls }
            }
        }
    }

    fn push(&mut self, value: Value) {
        let is_there = value != Value::Null;
        match self {
            Column::Boolean(values) => values.append_option(match value {
                Value::Boolean(value) => Some(value),
                _ => None,
            }),
            Column::Text(texts) => texts.append_option(match &value {
                Value::Text(text) => Some(text),
                _ => None,
            }),
            Column::Bytes(all) => all.append_option(match &value {
                Value::Bytes(bytes) => Some(bytes),
                _ => None,
            }),
            Column::Fixed { ty, bytes, nulls } => {
                nulls.append(is_there);
                push_fixed(ty.primitive_width().expect(FITS), &value, bytes);
            }
            Column::Enum { numbers, members, .. } => {
                let Value::Enum(number) = value else { return members.push(None) };
                let position = numbers.iter().position(|member| *member == number);
                members.push(position.map(|position| position as i32));
            }
            Column::Struct { columns, nulls, .. } => {
                nulls.append(is_there);
                let values = match value {
                    Value::Struct(values) => values,
                    Value::Ref(Reference { id, creation }) => {
                        vec![Value::Unsigned(id), Value::Unsigned(creation)]
                    }
                    _ => Vec::new(),
                };
                let values = values.into_iter().chain(std::iter::repeat(Value::Null));
                columns.iter_mut().zip(values).for_each(|(column, value)| column.push(value));
            }
            Column::List { items, lengths, nulls, .. } => {
                nulls.append(is_there);
                let values = if let Value::List(values) = value { values } else { Vec::new() };
                lengths.push(values.len());
                values.into_iter().for_each(|value| items.push(value));
            }
            Column::Array { items, count, nulls, .. } => {
                nulls.append(is_there);
                let values = if let Value::List(values) = value { values } else { Vec::new() };
                let values = values.into_iter().chain(std::iter::repeat(Value::Null));
                values.take(*count as usize).for_each(|value| items.push(value));
            }
        }
    }

    /// Returns the pushed values as an array, and empties the column.
    fn finish(&mut self) -> ArrayRef {
        match self {
            Column::Boolean(values) => Arc::new(values.finish()),
            Column::Text(texts) => {
                Arc::new(LargeStringArray::try_from_binary(texts.finish()).expect(FITS))
            }
            Column::Bytes(all) => Arc::new(all.finish()),
            Column::Fixed { ty, bytes, nulls } => {
                let bytes = std::mem::replace(bytes, growing());
                let data = ArrayData::builder(ty.clone()).len(nulls.len()).nulls(nulls.finish());
                make_array(data.add_buffer(bytes.into()).build().expect(FITS))
            }
            Column::Enum { names, members, .. } => {
                let members = Int32Array::from(std::mem::take(members));
                let names = Arc::clone(names);
                Arc::new(DictionaryArray::<Int32Type>::try_new(members, names).expect(FITS))
            }
            Column::Struct { fields, columns, nulls } => {
                let (count, columns) = (nulls.len(), columns.iter_mut().map(Column::finish));
                let (fields, columns) = (fields.clone(), columns.collect());
                let made = StructArray::try_new_with_length(fields, columns, nulls.finish(), count);
                Arc::new(made.expect(FITS))
            }
            Column::List { item, items, lengths, nulls } => {
                let ends = OffsetBuffer::from_lengths(std::mem::take(lengths));
                let (item, items) = (Arc::clone(item), items.finish());
                Arc::new(LargeListArray::try_new(item, ends, items, nulls.finish()).expect(FITS))
            }
            Column::Array { item, items, count, nulls } => {
                let (item, items) = (Arc::clone(item), items.finish());
                let made = FixedSizeListArray::try_new(item, *count as i32, items, nulls.finish());
                Arc::new(made.expect(FITS))
            }
        }
    }
}

/// An empty buffer that can grow in place, which one with Arrow's wide alignment cannot.
fn growing() -> MutableBuffer {
    Vec::<u64>::new().into()
}

/// Appends a value as `width` bytes; zeros for null.
fn push_fixed(width: usize, value: &Value, to: &mut MutableBuffer) {
    let number = match value {
        Value::Null => 0,
        Value::Signed(value) | Value::DateTime(value) => *value as u64,
        Value::Unsigned(value) | Value::Time(value) => *value,
        Value::Date(days) => *days as u64,
        Value::Float(value) => value.to_bits().into(),
        Value::Double(value) => value.to_bits(),
        value => unreachable!("{value:?} has no such column"),
    };
    match width {
        1 => to.push(number as u8),
        2 => to.push(number as u16),
        4 => to.push(number as u32),
        _ => to.push(number),
    }
}
