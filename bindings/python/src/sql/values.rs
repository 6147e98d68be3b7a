//! The parameters of a statement from Python, and its rows to Python.
//!
//! SQL has five kinds of values. A column that is a field as it stands gets back the Python type of
//! that field; an expression stays as SQL has it. `quorate/_parameters.py` has the other direction.

use std::collections::BTreeMap;
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyByteArray, PyBytes, PyFloat, PyInt, PyList, PyMapping, PyString, PyTuple};
use quorate::Dictionary as Schema;
use quorate::schema::{FieldDef, Type};
use quorate_sql::{
    AwaitedRow, Batch, Column, Compared, Error, Params, Session, SqlValue, to_value,
};
use smallvec::SmallVec;

use super::shape::{AsText, Shape};
use crate::errors::error;
use crate::row::Row;
use crate::values::{Handle, half_a_character, to_python};

/// After so many values other threads have their turn.
const VALUES_PER_TURN: usize = 4096;

const ORDERED_AS_TEXT: &str = "a Decimal is compared with a column of text, in which 9.50 is \
    greater than 20. Declare the field as decimal, or write COLLATE decimal after the column";

const ROUNDED_IN_PART: &str = "a Decimal is rounded to about 15 digits where it meets no decimal \
    column. Write CAST(... AS DECIMAL_TEXT) around it there";

/// Parameters that need no interpreter any more. They borrow the texts and bytes of a tuple.
#[derive(Default)]
pub(super) struct Given<'a> {
    pub(super) values: SmallVec<[SqlValue<'a>; 6]>,
    /// None if all values are plain, and go by position.
    extras: Option<Box<Extras>>,
}

#[derive(Clone, Default)]
struct Extras {
    /// The name of each value, unless they go by position.
    names: Option<Vec<String>>,
    /// The positions of the values that are text only because SQL has no such type, ascending.
    disguised: Vec<(usize, Disguise)>,
    /// Each `Decimal` with its position, until [`Given::settle`] chooses its form.
    decimals: Vec<(usize, Decimal)>,
    /// See [`Params::WithNumbers`].
    numbers: Vec<(usize, SqlValue<'static>)>,
}

/// `quorate._parameters.Digits`. Its `number` stands among the values.
#[derive(Clone, FromPyObject)]
struct Decimal {
    text: String,
    /// What it means to pass the number in place of the text.
    warning: Option<String>,
    refusal: Option<String>,
}

#[derive(Clone, Copy)]
enum Disguise {
    List,
    Dict,
    Address,
    Uuid,
}

/// The result of a statement. It is filled in its place, and serves one statement after another.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) rows: Batch,
    /// None until a statement has succeeded.
    pub(super) shape: Option<Arc<Shape>>,
    /// The session may have more rows.
    pub(super) goes_on: bool,
    pub(super) changes: Option<u64>,
    pub(super) last_id: Option<LastId>,
}

/// The rowid of the last row that a statement inserted.
pub(super) enum LastId {
    Known(i64),
    Awaited(AwaitedRow),
}

impl<'a> Given<'a> {
    /// Takes the parameters in. It is filled in its place, since moving it takes long.
    #[inline(always)]
    pub(super) fn read(&mut self, given: Option<&'a Bound<'_, PyAny>>) -> PyResult<()> {
        let Some(given) = given else { return Ok(()) };
        // A tuple never changes, and the caller keeps it alive, also while other threads run.
        let Ok(tuple) = given.cast::<PyTuple>() else { return self.read_copies(given) };
        for value in tuple.iter_borrowed() {
            match plain_parameter(value)? {
                Some(plain) => self.values.push(plain),
                None => self.push_converted(&value)?,
            }
        }
        Ok(())
    }

    /// Parameters that borrow nothing.
    pub(super) fn copies_of(given: &Bound<'_, PyAny>) -> PyResult<Given<'static>> {
        let mut all = Given::default();
        all.read_copies(given).map(|()| all)
    }

    pub(super) fn to_owned(&self) -> Given<'static> {
        let values = self.values.iter().map(|value| value.borrowed().into_owned());
        Given { values: values.collect(), extras: self.extras.clone() }
    }

    #[inline(never)]
    fn read_copies(&mut self, given: &Bound<'_, PyAny>) -> PyResult<()> {
        if let Ok(tuple) = given.cast::<PyTuple>() {
            return tuple.iter_borrowed().try_for_each(|value| self.push(&value));
        }
        if let Ok(list) = given.cast_exact::<PyList>() {
            return self.read_copies(&list.to_tuple());
        }
        if given.is_none() {
            return Ok(());
        }
        if !given.is_instance_of::<PyList>()
            && let Ok(mapping) = given.cast::<PyMapping>()
        {
            let mut names = Vec::new();
            for item in mapping.items()? {
                let (name, value): (Bound<'_, PyAny>, Bound<'_, PyAny>) = item.extract()?;
                names.push(name.str()?.extract()?);
                self.push(&value)?;
            }
            self.extras.get_or_insert_default().names = Some(names);
            return Ok(());
        }
        // Text and bytes have items too, and a set has them in no order.
        let is_one_value = given.is_instance_of::<PyString>()
            || given.is_instance_of::<PyBytes>()
            || given.is_instance_of::<PyByteArray>();
        let is_sequence = !is_one_value && given.hasattr("__getitem__")?;
        let Some(items) = given.try_iter().ok().filter(|_| is_sequence) else {
            let message = format!(
                "the parameters must be a sequence such as (value,) or a dict, not {}",
                given.get_type().name()?
            );
            return Err(error(given.py(), "SqlError", message));
        };
        for value in items {
            self.push(&value?)?;
        }
        Ok(())
    }

    #[inline]
    fn push(&mut self, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let Some(plain) = plain_parameter(value.as_borrowed())? else {
            return self.push_converted(value);
        };
        self.values.push(plain.into_owned());
        Ok(())
    }

    #[inline(never)]
    fn push_converted(&mut self, value: &Bound<'_, PyAny>) -> PyResult<()> {
        static STORED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let stored = STORED.import(value.py(), "quorate._parameters", "stored")?.call1((value,))?;
        let (mut stored, was): (Bound<'_, PyAny>, String) = stored.extract()?;
        if was == "decimal" {
            let decimal = (self.values.len(), stored.extract()?);
            self.extras.get_or_insert_default().decimals.push(decimal);
            stored = stored.getattr("number")?;
        }
        let disguise = match was.as_str() {
            "list" => Some(Disguise::List),
            "dict" => Some(Disguise::Dict),
            "address" => Some(Disguise::Address),
            "uuid" => Some(Disguise::Uuid),
            _ => None,
        };
        if let Some(disguise) = disguise {
            self.extras.get_or_insert_default().disguised.push((self.values.len(), disguise));
        }
        let unknown =
            || error(value.py(), "FieldError", "a parameter has a type that SQL does not support");
        self.values.push(plain_parameter(stored.as_borrowed())?.ok_or_else(unknown)?.into_owned());
        Ok(())
    }

    #[inline]
    pub(super) fn is_settled(&self) -> bool {
        self.extras.as_ref().is_none_or(|extras| extras.decimals.is_empty())
    }

    /// Makes each `Decimal` its digits if it meets text or a decimal, and else a number.
    #[cold]
    pub(super) fn settle(&mut self, py: Python<'_>, shape: &Shape) -> PyResult<()> {
        let Some(extras) = &mut self.extras else { return Ok(()) };
        let mut as_text = BTreeMap::<usize, Vec<&AsText>>::new();
        for parameter in &shape.as_text {
            if let Some(at) = extras.position(parameter.position, parameter.name.as_deref()) {
                as_text.entry(at).or_default().push(parameter);
            }
        }
        let warn =
            |text: &str| py.import("quorate._parameters")?.call_method1("warn", (text,)).map(drop);
        for (at, decimal) in std::mem::take(&mut extras.decimals) {
            let Some(uses) = as_text.get(&at) else {
                if let Some(refusal) = decimal.refusal {
                    return Err(error(py, "FieldError", refusal));
                }
                decimal.warning.iter().try_for_each(|text| warn(text))?;
                continue;
            };
            let number = std::mem::replace(&mut self.values[at], decimal.text.into());
            let mixed = uses.iter().filter(|it| it.mixed.is_some());
            extras.numbers.extend(mixed.map(|it| (it.position, number.clone().into_owned())));
            if uses.iter().any(|it| it.is_ordered) {
                warn(ORDERED_AS_TEXT)?;
            }
            let is_rounded = decimal.refusal.or(decimal.warning).is_some();
            if is_rounded && uses.iter().any(|it| it.mixed == Some(true)) {
                warn(ROUNDED_IN_PART)?;
            }
        }
        extras.numbers.sort_unstable_by_key(|number| number.0);
        Ok(())
    }

    /// True if its values can run without [`Given::check`], and by position.
    pub(super) fn is_plain(&self, is_compared: bool) -> bool {
        self.extras.as_deref().is_none_or(|Extras { names, disguised, decimals, numbers }| {
            names.is_none()
                && numbers.is_empty()
                && decimals.is_empty()
                && (disguised.is_empty() || !is_compared)
        })
    }

    /// Refuses a value that the statement compares with something that it can never equal.
    #[inline]
    pub(super) fn check(&self, session: &mut Session, statement: &str) -> Result<(), Error> {
        self.extras.as_ref().map_or(Ok(()), |extras| extras.check(session, statement))
    }

    /// The size of its texts and blobs.
    pub(super) fn bytes(&self) -> usize {
        let length = |value: &SqlValue<'_>| match value {
            SqlValue::Text(text) => text.len(),
            SqlValue::Blob(bytes) => bytes.len(),
            _ => 0,
        };
        self.values.iter().map(length).sum()
    }

    #[inline(always)]
    pub(super) fn with_params<R>(&self, run: impl FnOnce(Params<'_>) -> R) -> R {
        match self.extras {
            None => run(Params::Positional(&self.values)),
            Some(_) => self.with_other_params(run),
        }
    }

    #[inline(never)]
    fn with_other_params<R>(&self, run: impl FnOnce(Params<'_>) -> R) -> R {
        let (named, plain): (Vec<_>, _);
        let mut params = Params::Positional(&self.values);
        if let Some(Extras { names, numbers, .. }) = self.extras.as_deref() {
            if let Some(names) = names {
                let values = self.values.iter().map(SqlValue::borrowed);
                named = names.iter().map(String::as_str).zip(values).collect();
                params = Params::Named(&named);
            }
            if !numbers.is_empty() {
                plain = params;
                params = Params::WithNumbers(&plain, numbers);
            }
        }
        run(params)
    }
}

impl Extras {
    #[inline(never)]
    fn check(&self, session: &mut Session, statement: &str) -> Result<(), Error> {
        const ITEMS: &str = "To compare with its items, write IN (SELECT value FROM json_each(?))";
        if self.disguised.is_empty() {
            return Ok(());
        }
        let description = session.describe(statement)?;
        let mut doubtful = None;
        for &(at, with) in &description.compared {
            let name = description.parameters.get(at).and_then(Option::as_deref);
            let shown = || name.map_or((at + 1).to_string(), str::to_owned);
            let why = match (self.disguise(at, name), with) {
                (Some(Disguise::List), Compared::Text) | (Some(Disguise::Dict), Compared::Item) => {
                    doubtful = Some(shown());
                    continue;
                }
                (Some(Disguise::List), _) => {
                    format!("a list, but a single value is expected. {ITEMS}")
                }
                (Some(Disguise::Dict), Compared::Other | Compared::Address) => {
                    "a dict, but a single value is expected".to_owned()
                }
                (Some(Disguise::Address), Compared::Other) => {
                    "an address, but its column has no prefix index. Write inet_aton(?) or \
                     inet6_aton(?)"
                        .to_owned()
                }
                (Some(Disguise::Uuid), Compared::Other | Compared::Address) => {
                    "a UUID, but its column is not text. For a binary column pass its .bytes"
                        .to_owned()
                }
                _ => continue,
            };
            return Err(Error::parameter(format!(
                "nothing was run: parameter {} is {why}",
                shown()
            )));
        }
        if let Some(name) = doubtful {
            session.warn(&format!(
                "parameter {name} is compared as JSON text. If that is intended, write json(?). \
                 {ITEMS}"
            ));
        }
        Ok(())
    }

    /// Where the value of a statement's parameter stands.
    fn position(&self, at: usize, name: Option<&str>) -> Option<usize> {
        let Some(names) = &self.names else { return Some(at) };
        names.iter().position(|it| name.is_some_and(|name| it == name || *it == name[1..]))
    }

    fn disguise(&self, at: usize, name: Option<&str>) -> Option<Disguise> {
        let at = self.position(at, name)?;
        Some(self.disguised[self.disguised.binary_search_by_key(&at, |it| it.0).ok()?].1)
    }
}

/// None for a value that only Python can convert.
#[inline(always)]
fn plain_parameter<'a>(value: Borrowed<'a, '_, PyAny>) -> PyResult<Option<SqlValue<'a>>> {
    if value.is_exact_instance_of::<PyInt>()
        && let Ok(number) = value.extract::<i64>()
    {
        return Ok(Some(SqlValue::Integer(number)));
    }
    other_parameter(value)
}

fn other_parameter<'a>(value: Borrowed<'a, '_, PyAny>) -> PyResult<Option<SqlValue<'a>>> {
    let reference = |handle: quorate::Handle| match handle.is_provisional() {
        true => format!("{}@new", handle.id).into(),
        false => format!("{}@{}", handle.id, handle.creation).into(),
    };
    Ok(Some(if let Ok(text) = value.cast::<PyString>() {
        value.extract::<&str>().map_err(|raised| half_a_character(&text, &raised))?.into()
    } else if value.is_none() {
        SqlValue::Null
    } else if value.is_instance_of::<PyInt>() {
        let number = value.extract::<i64>().map(SqlValue::from);
        number.or_else(|_| value.extract::<u64>().map(SqlValue::from)).map_err(|_| {
            let message = "nothing was run: an integer parameter does not fit in 64 bits";
            error(value.py(), "FieldError", message)
        })?
    } else if let Ok(number) = value.cast::<PyFloat>() {
        SqlValue::Real(number.value())
    } else if value.is_instance_of::<PyBytes>() {
        value.extract::<&[u8]>()?.into()
    } else if let Ok(handle) = value.cast::<Handle>() {
        reference(handle.get().0)
    } else if let Ok(row) = value.cast::<Row>() {
        reference(row.get().handle())
    } else {
        return Ok(None);
    }))
}

pub(super) fn rows_per_turn(shape: &Shape) -> usize {
    VALUES_PER_TURN.div_ceil(shape.columns.len().max(1))
}

/// A field for a column with values that have another form in Python than in SQL.
pub(super) fn field_of(schema: &Schema, column: &Column) -> Option<FieldDef> {
    /// The schema may be newer than the statement, and may have lost a struct or an enum.
    fn is_declared(schema: &Schema, ty: &Type) -> bool {
        match ty {
            Type::Struct(id) => schema.structure(*id).is_some(),
            Type::Enum(id) => schema.enumeration(*id).is_some(),
            Type::Vector(item) | Type::Array(item, _) => is_declared(schema, item),
            _ => true,
        }
    }
    let ty = column.field_type.as_ref()?;
    let differs = matches!(ty, Type::Boolean | Type::Unsigned(8) | Type::Ref(_))
        || matches!(ty, Type::Date | Type::Time | Type::DateTime)
        || matches!(ty, Type::Struct(_) | Type::Vector(_) | Type::Array(..));
    (differs && is_declared(schema, ty)).then(|| FieldDef {
        name: column.name.clone(),
        ty: ty.clone(),
        nullable: true,
        default: None,
    })
}

/// A value that does not fit the field stays as SQL has it.
pub(super) fn typed<'py>(
    py: Python<'py>,
    schema: &Schema,
    field: &FieldDef,
    value: &SqlValue<'_>,
) -> PyResult<Bound<'py, PyAny>> {
    let has_its_form = match value {
        SqlValue::Integer(_) => field.ty == Type::Boolean,
        SqlValue::Text(_) => field.ty != Type::Boolean,
        _ => false,
    };
    let Some(Ok(stored)) = has_its_form.then(|| to_value(schema, field, value)) else {
        return Ok(plain(py, value));
    };
    to_python(py, schema, &field.ty, stored).map_err(|raised| {
        if !raised.is_instance_of::<pyo3::exceptions::PyOverflowError>(py) {
            return raised;
        }
        let name = &field.name;
        let message = format!(
            "the column {name:?} has a date outside Python's range of years 1 to 9999. Select it \
             with CAST(... AS TEXT)"
        );
        error(py, "FieldError", message)
    })
}

#[inline]
pub(super) fn plain<'py>(py: Python<'py>, value: &SqlValue<'_>) -> Bound<'py, PyAny> {
    match value {
        SqlValue::Null => py.None().into_bound(py),
        SqlValue::Integer(number) => PyInt::new(py, *number).into_any(),
        SqlValue::Real(number) => PyFloat::new(py, *number).into_any(),
        SqlValue::Text(text) => PyString::new(py, text).into_any(),
        SqlValue::Blob(bytes) => PyBytes::new(py, bytes).into_any(),
    }
}
