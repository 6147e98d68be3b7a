//! Values of fields, to Python and back.
//!
//! | field | Python |
//! | --- | --- |
//! | `boolean`, numbers, `autoid` | `bool`, `int`, `float` |
//! | `char`, `string` / `binary`, `blob` | `str` / `bytes` |
//! | `uuid`, `decimal` | `UUID`, `Decimal` |
//! | `date`, `time`, `datetime` | the types of `datetime`; in UTC, cut to microseconds |
//! | enum | the member's name |
//! | struct / vector, array | `dict` / `tuple`; copies, so a field is assigned as a whole |
//! | `ref` | `Handle`, or a row when it is written |
//!
//! Values of other libraries are converted to plain Python values: see [`standing_for`].

use pyo3::exceptions::PyOverflowError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{
    PyBool, PyByteArray, PyBytes, PyDict, PyFloat, PyInt, PyList, PyMemoryView, PyString, PyTuple,
    PyType,
};
use quorate::Value;
use quorate::forks::floats::{narrow, widen};
use quorate::schema::{
    ClassId, Dictionary as Schema, FieldId, IndexDef, IndexForm, RecordRef, Type,
};

use crate::errors::error;
use crate::moments;
use crate::prefixes;
use crate::row::Row;
use crate::schema::key_types;
use crate::text_types;

/// Identifies a record; the value of a `ref` field. It outlives transactions, and finds nothing
/// once its record is deleted.
#[pyclass(frozen, eq, hash, module = "quorate")]
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Handle(pub(crate) quorate::Handle);

#[pymethods]
impl Handle {
    #[new]
    fn new(class_: u32, id: u64, creation: u64) -> Handle {
        Handle(quorate::Handle { class: ClassId(class_), id, creation })
    }

    /// A handle can be pickled: it means the same in every process that has the database.
    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> (Bound<'py, PyType>, (u32, u64, u64)) {
        let quorate::Handle { class, id, creation } = slf.get().0;
        (slf.get_type(), (class.0, id, creation))
    }

    fn __repr__(&self) -> String {
        format!("<quorate.Handle {}>", self.0)
    }
}

/// The value of a field of a record.
#[inline]
pub(crate) fn field<'py>(
    py: Python<'py>,
    record: &RecordRef<'_>,
    position: usize,
) -> PyResult<Bound<'py, PyAny>> {
    let (ty, id) = (&record.class().fields[position].ty, FieldId(position as u32));
    // The common types need no `Value`, which would copy text and bytes twice.
    let common = match ty {
        Type::Signed(_) => record.signed(id).map(|value| PyInt::new(py, value).into_any()),
        Type::Unsigned(_) => record.unsigned(id).map(|value| PyInt::new(py, value).into_any()),
        Type::Double => record.double(id).map(|value| PyFloat::new(py, value).into_any()),
        Type::String | Type::Char(_) => {
            record.text(id).map(|text| PyString::new(py, text).into_any())
        }
        Type::Binary(_) | Type::Blob => {
            record.bytes(id).map(|bytes| PyBytes::new(py, bytes).into_any())
        }
        _ => None,
    };
    common.map_or_else(|| to_python(py, record.dictionary(), ty, record.value(id)), Ok)
}

pub(crate) fn to_python<'py>(
    py: Python<'py>,
    schema: &Schema,
    ty: &Type,
    value: Value,
) -> PyResult<Bound<'py, PyAny>> {
    Ok(match (value, ty) {
        (Value::Null, _) => py.None().into_bound(py),
        (Value::Boolean(value), _) => PyBool::new(py, value).to_owned().into_any(),
        (Value::Signed(value), _) => value.into_pyobject(py)?.into_any(),
        (Value::Unsigned(value), _) => value.into_pyobject(py)?.into_any(),
        (Value::Float(value), _) => PyFloat::new(py, widen(value)).into_any(),
        (Value::Double(value), _) => PyFloat::new(py, value).into_any(),
        (Value::Text(value), _) => PyString::new(py, &value).into_any(),
        (Value::Bytes(value), _) => PyBytes::new(py, &value).into_any(),
        (Value::Date(days), _) => moments::date(py, days)?,
        (Value::Time(ns), _) => moments::time(py, ns)?,
        (Value::DateTime(ns), _) => moments::datetime(py, ns.div_euclid(1000))?,
        (Value::Enum(number), Type::Enum(id)) => {
            match schema.enumeration(*id).and_then(|declared| declared.member(number)) {
                Some(name) => PyString::new(py, name).into_any(),
                None => number.into_pyobject(py)?.into_any(),
            }
        }
        (Value::Enum(number), _) => number.into_pyobject(py)?.into_any(),
        (Value::Struct(values), Type::Struct(id)) => {
            let declared = schema.structure(*id).expect("the dictionary is complete");
            let made = PyDict::new(py);
            for (field, value) in declared.fields.iter().zip(values) {
                made.set_item(&field.name, to_python(py, schema, &field.ty, value)?)?;
            }
            made.into_any()
        }
        (Value::List(values), Type::Vector(item) | Type::Array(item, _)) => {
            let items = values.into_iter().map(|value| to_python(py, schema, item, value));
            PyTuple::new(py, items.collect::<PyResult<Vec<_>>>()?)?.into_any()
        }
        // A list cannot hold null, and has this in its place.
        (Value::Ref(quorate::Handle::NOTHING), _) => py.None().into_bound(py),
        (Value::Ref(reference), Type::Ref(class)) => {
            let handle = quorate::Handle::from_reference(*class, reference);
            Handle(handle).into_pyobject(py)?.into_any()
        }
        (value, ty) => unreachable!("{value:?} in a field of type {ty:?}"),
    })
}

/// Converts a Python value for a field of this type. The engine decides whether the value fits, if
/// it can be expressed as a `Value` at all.
///
/// # Errors
/// If the value cannot be converted. Like the engine's errors, the message names the field.
#[inline]
pub(crate) fn from_python(schema: &Schema, ty: &Type, value: &Bound<'_, PyAny>) -> PyResult<Value> {
    // An exact class is told by its address, while each test for a subclass is a call.
    let common = match ty {
        Type::Signed(_) if value.is_exact_instance_of::<PyInt>() => {
            value.extract().ok().map(Value::Signed)
        }
        Type::Unsigned(_) if value.is_exact_instance_of::<PyInt>() => {
            value.extract().ok().map(Value::Unsigned)
        }
        Type::Double => value.cast_exact::<PyFloat>().ok().map(|real| Value::Double(real.value())),
        Type::String | Type::Char(_) => {
            let text = value.cast_exact::<PyString>().ok().and_then(|text| text.to_str().ok());
            text.map(|text| Value::Text(text.to_owned()))
        }
        _ => None,
    };
    if let Some(common) = common {
        return Ok(common);
    }
    convert(schema, ty, value).map_err(|raised| match field_of(schema, ty) {
        Some(field) => about(value.py(), &field, raised),
        None => raised,
    })
}

/// The name of the field that owns `ty`, found by address. Callers pass only a type from the
/// schema, because only an error needs the name.
fn field_of(schema: &Schema, ty: &Type) -> Option<String> {
    schema.classes().iter().find_map(|class| {
        let field = class.fields.iter().find(|field| std::ptr::eq(&field.ty, ty))?;
        Some(format!("{}.{}", class.name, field.name))
    })
}

/// Prefixes the message of one of this package's errors with the name of a field.
fn about(py: Python<'_>, field: &str, raised: PyErr) -> PyErr {
    let tell = || {
        let error = raised.value(py);
        if error.is_instance(&py.import("quorate._errors")?.getattr("Error")?)? {
            let mut args: Vec<Bound<'_, PyAny>> = error.getattr("args")?.extract()?;
            if let Some(message) = args.first_mut() {
                *message = PyString::new(py, &format!("{field}: {message}")).into_any();
            }
            error.setattr("args", PyTuple::new(py, args)?)?;
        }
        Ok(())
    };
    match tell() {
        Ok(()) => raised,
        Err(error) => error,
    }
}

fn convert(schema: &Schema, ty: &Type, value: &Bound<'_, PyAny>) -> PyResult<Value> {
    if value.is_none() {
        return Ok(Value::Null);
    }
    if let Ok(value) = value.cast::<PyString>() {
        let text = value.to_str().map_err(|raised| half_a_character(value, &raised))?;
        return match ty {
            Type::Enum(id) => member(value.py(), schema, *id, text),
            _ => Ok(Value::Text(text.to_owned())),
        };
    }
    // Data frames use NaN for a missing value of any type.
    if *ty == Type::String
        && !value.cast::<PyFloat>().is_ok_and(|it| it.value().is_nan())
        && let Some(text) = text_types::value(schema, ty, value)?
    {
        return Ok(text);
    }
    if let Ok(value) = value.cast::<PyBool>() {
        return Ok(Value::Boolean(value.is_true()));
    }
    if let Ok(value) = value.cast::<PyInt>() {
        return number(ty, value);
    }
    if let Ok(value) = value.cast::<PyFloat>() {
        return real(ty, value);
    }
    if let Ok(value) = value.cast::<PyBytes>() {
        return Ok(Value::Bytes(value.as_bytes().to_vec()));
    }
    if let Ok(value) = value.cast::<PyByteArray>() {
        return Ok(Value::Bytes(value.to_vec()));
    }
    if value.is_instance_of::<PyMemoryView>() {
        return Ok(Value::Bytes(value.call_method0(intern!(value.py(), "tobytes"))?.extract()?));
    }
    if let Ok(row) = value.cast::<Row>() {
        return reference(schema, ty, value, row.get().handle());
    }
    if let Ok(handle) = value.cast::<Handle>() {
        return reference(schema, ty, value, handle.get().0);
    }
    if let Some(address) = prefixes::address(ty, value)? {
        return Ok(address);
    }
    // An array has `__index__` and `__float__`, too.
    if !matches!(ty, Type::Vector(_) | Type::Array(..) | Type::Struct(_))
        && let Some(plain) = standing_for(value, Some(ty))?
    {
        return convert(schema, ty, &plain);
    }
    compound(schema, ty, value)
}

/// The plain Python value for a value of another library; `None` if it needs no conversion. An
/// object with `__index__` or `__float__` is a number, an array scalar converts itself with
/// `item()`, and a data frame's missing value becomes Python's `None`. No library is imported.
fn standing_for<'py>(
    value: &Bound<'py, PyAny>,
    ty: Option<&Type>,
) -> PyResult<Option<Bound<'py, PyAny>>> {
    let (py, kind) = (value.py(), value.get_type());
    let (module, name) = (kind.module()?, kind.name()?);
    match (module.to_str()?, name.to_str()?) {
        // A duration in nanoseconds would pass for a number.
        ("builtins" | "datetime", _) | ("numpy", "timedelta64") => return Ok(None),
        (module, "NaTType" | "NAType") if module.starts_with("pandas") => {
            return Ok(Some(py.None().into_bound(py)));
        }
        ("numpy", "datetime64") => return moment(value, ty).map(Some),
        (module, "Timestamp") if module.starts_with("pandas") && ty == Some(&Type::Date) => {
            return moment(value, ty).map(Some);
        }
        _ => {}
    }
    if let Ok(dimensions) = value.getattr(intern!(py, "ndim")) {
        if !dimensions.eq(0)? {
            return Ok(None);
        }
        let item = value.call_method0(intern!(py, "item"))?;
        if !item.get_type().is(&kind) {
            return Ok(Some(item));
        }
    }
    // Some types have both methods, and raise in the one that does not apply.
    if kind.hasattr(intern!(py, "__index__"))?
        && let Ok(whole) = operator_index(py)?.call1((value,))
    {
        return Ok(Some(whole));
    }
    if kind.hasattr(intern!(py, "__float__"))? {
        return py.get_type::<PyFloat>().call1((value,)).map(Some);
    }
    Ok(None)
}

fn operator_index(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static INDEX: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let find = || Ok::<_, PyErr>(py.import("operator")?.getattr("index")?.unbind());
    Ok(INDEX.get_or_try_init(py, find)?.bind(py))
}

fn moment<'py>(value: &Bound<'py, PyAny>, ty: Option<&Type>) -> PyResult<Bound<'py, PyAny>> {
    let foreign = value.py().import("quorate._foreign")?;
    foreign.call_method1("moment", (value, ty.map(|ty| *ty == Type::Date)))
}

/// Converts a value of another library without a field's type, as for a parameter of SQL.
#[pyfunction]
pub(crate) fn plain<'py>(value: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    if let Some(plain) = standing_for(value, None)? {
        return Ok(plain);
    }
    if let Ok(items) = value.try_iter() {
        return Ok(PyList::new(value.py(), items.collect::<PyResult<Vec<_>>>()?)?.into_any());
    }
    let kind = value.get_type().name()?;
    let message = format!("nothing was written: values of type {kind} cannot be stored");
    Err(error(value.py(), "FieldError", message))
}

fn compound(schema: &Schema, ty: &Type, value: &Bound<'_, PyAny>) -> PyResult<Value> {
    let py = value.py();
    match ty {
        Type::Date => Ok(Value::Date(stored(value, "days_of_date")?)),
        Type::Time => Ok(Value::Time(stored(value, "ns_of_time")?)),
        Type::DateTime => Ok(Value::DateTime(stored(value, "ns_of_datetime")?)),
        Type::Struct(id) => {
            let declared = schema.structure(*id).expect("the dictionary is complete");
            let Ok(given) = value.cast::<PyDict>() else {
                return Err(unfit(value, &format!("struct {} must be a dict", declared.name)));
            };
            for name in given.keys() {
                let name = name.str()?;
                if !declared.fields.iter().any(|field| name == field.name.as_str()) {
                    let message = format!("struct {} has no field {name}", declared.name);
                    return Err(error(py, "UnknownNameError", message));
                }
            }
            let value = |field: &quorate::schema::FieldDef| match given.get_item(&field.name)? {
                Some(value) => convert(schema, &field.ty, &value)
                    .map_err(|raised| about(py, &field.name, raised)),
                None => Ok(schema.initial_value(field)),
            };
            Ok(Value::Struct(declared.fields.iter().map(value).collect::<PyResult<_>>()?))
        }
        Type::Vector(item) | Type::Array(item, _) => {
            let Ok(items) = value.try_iter() else {
                return Err(unfit(value, &format!("{} must be a sequence", ty.display(schema))));
            };
            let items = items.map(|value| convert(schema, item, &value?));
            Ok(Value::List(items.collect::<PyResult<_>>()?))
        }
        Type::Ref(_) => {
            let message = "nothing was written: a reference must be a row or a handle. Insert or \
                           look up the other record first, and pass its row";
            Err(error(py, "FieldError", message))
        }
        _ => {
            let (ty, given) = (ty.display(schema), value.get_type());
            let given = given.name()?;
            let message = format!(
                "nothing was written: a field of type {ty} cannot hold a value of type {given}"
            );
            Err(error(py, "FieldError", message))
        }
    }
}

/// The error for a string that cannot be encoded as UTF-8.
pub(crate) fn half_a_character(text: &Bound<'_, PyString>, raised: &PyErr) -> PyErr {
    let py = text.py();
    let make = || {
        let at: usize = raised.value(py).getattr("start")?.extract()?;
        let message = format!(
            "nothing was written: the string has a lone surrogate at position {at}, which is not \
             valid in UTF-8"
        );
        let class = py.import("quorate._errors")?.getattr("FieldTextError")?;
        Ok(PyErr::from_value(class.call1((message, text, at))?))
    };
    make().unwrap_or_else(|error: PyErr| error)
}

/// An error for a value of a wrong type, which is a `TypeError`, too.
fn unfit(value: &Bound<'_, PyAny>, wanted: &str) -> PyErr {
    let given = value.get_type().name().map_or_else(|_| "it".to_owned(), |name| name.to_string());
    error(value.py(), "FieldTypeError", format!("nothing was written: {wanted}, not {given}"))
}

/// A date or time as fields store it.
fn stored<'py, T>(given: &Bound<'py, PyAny>, how: &str) -> PyResult<T>
where
    T: for<'a> FromPyObject<'a, 'py, Error = PyErr>,
{
    let py = given.py();
    times(py)?.call_method1(how, (given,))?.extract().map_err(|_: PyErr| {
        error(py, "FieldError", format!("{given} is out of range for the field"))
    })
}

/// A reference does not store its class, so a handle of another class would find a wrong record.
fn reference(
    schema: &Schema,
    ty: &Type,
    given: &Bound<'_, PyAny>,
    handle: quorate::Handle,
) -> PyResult<Value> {
    if let Type::Ref(class) = ty
        && *class != handle.class
    {
        let message = format!("nothing was changed: {given} is not a {}", ty.display(schema));
        return Err(error(given.py(), "FieldError", message));
    }
    Ok(Value::Ref(handle.reference()))
}

fn real(ty: &Type, given: &Bound<'_, PyAny>) -> PyResult<Value> {
    let wrong = || {
        let message = format!("nothing was changed: {given} is too large for the field");
        error(given.py(), "FieldError", message)
    };
    let value: f64 = given.extract().map_err(|_| wrong())?;
    let is_of_numbers = matches!(
        ty,
        Type::Double | Type::Float | Type::Signed(_) | Type::Unsigned(_) | Type::Autoid
    );
    if value.is_nan() && !is_of_numbers {
        return Ok(Value::Null); // data frames also use NaN for missing text
    }
    if *ty != Type::Float {
        return Ok(Value::Double(value));
    }
    let rounded = narrow(value);
    if rounded.is_infinite() && value.is_finite() {
        Err(wrong())
    } else {
        Ok(Value::Float(rounded))
    }
}

/// Converts an integer for a field of this type. Refuses an integer that does not fit 64 bits.
fn number(ty: &Type, value: &Bound<'_, PyInt>) -> PyResult<Value> {
    let py = value.py();
    if matches!(ty, Type::Double | Type::Float) {
        return real(ty, value);
    }
    if let Type::Enum(_) = ty
        && let Ok(number) = value.extract()
    {
        return Ok(Value::Enum(number));
    }
    let (signed, unsigned) = (value.extract::<i64>(), value.extract::<u64>());
    match (signed, unsigned) {
        (Ok(value), _) if matches!(ty, Type::Signed(_)) => Ok(Value::Signed(value)),
        (_, Ok(value)) => Ok(Value::Unsigned(value)),
        (Ok(value), _) => Ok(Value::Signed(value)),
        (Err(error), _) if error.is_instance_of::<PyOverflowError>(py) => {
            let message = format!("nothing was changed: {value} does not fit in 64 bits");
            Err(crate::errors::error(py, "FieldError", message))
        }
        (Err(error), _) => Err(error),
    }
}

fn member(
    py: Python<'_>,
    schema: &Schema,
    id: quorate::schema::EnumId,
    name: &str,
) -> PyResult<Value> {
    let declared = schema.enumeration(id).expect("the dictionary is complete");
    if let Some(number) = declared.number(name) {
        return Ok(Value::Enum(number));
    }
    let known: Vec<&str> = declared.members.iter().map(|(name, _)| name.as_str()).collect();
    let message = format!(
        "{name:?} is not a member of enum {}. Its members are {}",
        declared.name,
        known.join(", ")
    );
    Err(error(py, "FieldError", message))
}

/// The values of a key, or of its leading parts: one value, or a tuple.
pub(crate) fn key(
    schema: &Schema,
    index: &IndexDef,
    given: &Bound<'_, PyAny>,
) -> PyResult<Vec<Value>> {
    let mut values = Vec::with_capacity(index.parts.len());
    push_key(schema, index, given, &mut values)?;
    Ok(values)
}

/// As [`key`], for a caller that only borrows the values. A key of few parts needs no vector.
pub(crate) fn with_key<R>(
    schema: &Schema,
    index: &IndexDef,
    given: &Bound<'_, PyAny>,
    body: impl FnOnce(&[Value]) -> PyResult<R>,
) -> PyResult<R> {
    if schema.index_form(index) != IndexForm::Values {
        return body(&key(schema, index, given)?);
    }
    let mut types = key_types(schema, index);
    if let Ok(tuple) = given.cast::<PyTuple>() {
        let (mut values, length) = ([const { Value::Null }; 4], tuple.len());
        if length <= types.len().min(values.len()) {
            for ((place, part), ty) in values.iter_mut().zip(tuple.iter_borrowed()).zip(types) {
                *place = from_python(schema, ty, &part)?;
            }
            return body(&values[..length]);
        }
        return body(&key(schema, index, given)?);
    }
    body(&[from_python(schema, types.next().expect("a key has a part"), given)?])
}

/// As [`key`], and appends the values, so that many keys can share one vector.
pub(crate) fn push_key(
    schema: &Schema,
    index: &IndexDef,
    given: &Bound<'_, PyAny>,
    values: &mut Vec<Value>,
) -> PyResult<()> {
    match schema.index_form(index) {
        IndexForm::Values => {}
        IndexForm::Prefix => {
            return prefixes::key(schema, index, given).map(|it| values.extend(it));
        }
        _ => return Err(without_keys(given.py(), index)),
    }
    let (mut types, parts) = (key_types(schema, index), index.parts.len());
    let Ok(tuple) = given.cast::<PyTuple>() else {
        values.push(from_python(schema, types.next().expect("a key has a part"), given)?);
        return Ok(());
    };
    if tuple.len() > parts {
        let message = format!("the index key has {parts} parts, but {} were passed", tuple.len());
        return Err(error(given.py(), "FieldError", message));
    }
    for (value, ty) in tuple.iter_borrowed().zip(types) {
        values.push(from_python(schema, ty, &value)?);
    }
    Ok(())
}

pub(crate) fn without_keys(py: Python<'_>, index: &IndexDef) -> PyErr {
    let instead = "Use overlapping(), within(), containing() or nearest()";
    let message = format!("the spatial index {} has no keys and no order. {instead}", index.name);
    error(py, "UsageError", message)
}

/// The module that converts dates and times, for which Python's stable ABI has no functions.
fn times(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static TIMES: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let module = || Ok::<_, PyErr>(py.import("quorate._times")?.into_any().unbind());
    Ok(TIMES.get_or_try_init(py, module)?.bind(py))
}

/// A moment, from milliseconds since the Unix epoch.
pub(crate) fn datetime_of_ms(py: Python<'_>, ms: u64) -> PyResult<Bound<'_, PyAny>> {
    moments::datetime(py, i64::try_from(ms)?.saturating_mul(1000))
}
