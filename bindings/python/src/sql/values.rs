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

use super::HeldRows;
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

/// Names and declared types of the columns, the rows, the changed rows, the last inserted id.
pub(crate) type Answer<'py> =
    (Bound<'py, PyTuple>, Bound<'py, PyTuple>, Bound<'py, PyAny>, Option<u64>, Option<i64>);

/// Parameters that need no interpreter any more.
#[derive(Clone, Default)]
pub(super) struct Given {
    pub(super) values: Vec<SqlValue<'static>>,
    /// The name of each value, unless they go by position.
    pub(super) names: Option<Vec<String>>,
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

/// A statement that has run.
pub(super) struct Outcome {
    pub(super) shape: Arc<Shape>,
    pub(super) batch: Batch,
    /// The session may have more rows.
    pub(super) goes_on: bool,
    pub(super) changes: Option<u64>,
    pub(super) last_id: Option<LastId>,
}

/// The rowid of the last row that a statement inserted.
#[derive(PartialEq)]
pub(super) enum LastId {
    Known(i64),
    Awaited(AwaitedRow),
}

impl Given {
    pub(super) fn new(given: &Bound<'_, PyAny>) -> PyResult<Given> {
        let mut all = Given::default();
        if let Ok(tuple) = given.cast::<PyTuple>() {
            all.values.reserve_exact(tuple.len());
            for value in tuple.iter_borrowed() {
                all.push(&value)?;
            }
            return Ok(all);
        }
        if let Ok(list) = given.cast_exact::<PyList>() {
            return Given::new(&list.to_tuple());
        }
        if given.is_none() {
            return Ok(all);
        }
        if !given.is_instance_of::<PyList>()
            && let Ok(mapping) = given.cast::<PyMapping>()
        {
            let mut names = Vec::new();
            for item in mapping.items()? {
                let (name, value): (Bound<'_, PyAny>, Bound<'_, PyAny>) = item.extract()?;
                names.push(name.str()?.extract()?);
                all.push(&value)?;
            }
            return Ok(Given { names: Some(names), ..all });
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
            all.push(&value?)?;
        }
        Ok(all)
    }

    #[inline]
    fn push(&mut self, value: &Bound<'_, PyAny>) -> PyResult<()> {
        static STORED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        if let Some(plain) = plain_parameter(value)? {
            self.values.push(plain);
            return Ok(());
        }
        let stored = STORED.import(value.py(), "quorate._parameters", "stored")?.call1((value,))?;
        let (mut stored, was): (Bound<'_, PyAny>, String) = stored.extract()?;
        if was == "decimal" {
            self.decimals.push((self.values.len(), stored.extract()?));
            stored = stored.getattr("number")?;
        }
        let disguise = match was.as_str() {
            "list" => Some(Disguise::List),
            "dict" => Some(Disguise::Dict),
            "address" => Some(Disguise::Address),
            "uuid" => Some(Disguise::Uuid),
            _ => None,
        };
        self.disguised.extend(disguise.map(|it| (self.values.len(), it)));
        let unknown =
            || error(value.py(), "FieldError", "a parameter has a type that SQL does not support");
        self.values.push(plain_parameter(&stored)?.ok_or_else(unknown)?);
        Ok(())
    }

    #[inline]
    pub(super) fn is_settled(&self) -> bool {
        self.decimals.is_empty()
    }

    /// Makes each `Decimal` its digits if it meets text or a decimal, and else a number.
    #[cold]
    pub(super) fn settle(&mut self, py: Python<'_>, shape: &Shape) -> PyResult<()> {
        let mut as_text = BTreeMap::<usize, Vec<&AsText>>::new();
        for parameter in &shape.as_text {
            if let Some(at) = self.position(parameter.position, parameter.name.as_deref()) {
                as_text.entry(at).or_default().push(parameter);
            }
        }
        let warn =
            |text: &str| py.import("quorate._parameters")?.call_method1("warn", (text,)).map(drop);
        for (at, decimal) in std::mem::take(&mut self.decimals) {
            let Some(uses) = as_text.get(&at) else {
                if let Some(refusal) = decimal.refusal {
                    return Err(error(py, "FieldError", refusal));
                }
                decimal.warning.iter().try_for_each(|text| warn(text))?;
                continue;
            };
            let number = std::mem::replace(&mut self.values[at], decimal.text.into());
            let mixed = uses.iter().filter(|it| it.mixed.is_some());
            self.numbers.extend(mixed.map(|it| (it.position, number.clone())));
            if uses.iter().any(|it| it.is_ordered) {
                warn(ORDERED_AS_TEXT)?;
            }
            let is_rounded = decimal.refusal.or(decimal.warning).is_some();
            if is_rounded && uses.iter().any(|it| it.mixed == Some(true)) {
                warn(ROUNDED_IN_PART)?;
            }
        }
        self.numbers.sort_unstable_by_key(|number| number.0);
        Ok(())
    }

    /// Its values, if they go by position and are all that a statement needs.
    #[inline]
    pub(super) fn positional(&self) -> Option<&[SqlValue<'static>]> {
        (self.names.is_none() && self.numbers.is_empty() && self.is_settled())
            .then_some(&self.values)
    }

    /// True if its values can run without [`Given::check`], and by position.
    pub(super) fn is_plain(&self, is_compared: bool) -> bool {
        self.positional().is_some() && (self.disguised.is_empty() || !is_compared)
    }

    /// Refuses a value that the statement compares with something that it can never equal.
    pub(super) fn check(&self, session: &mut Session, statement: &str) -> Result<(), Error> {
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

    /// The size of its texts and blobs.
    pub(super) fn bytes(&self) -> usize {
        let length = |value: &SqlValue<'_>| match value {
            SqlValue::Text(text) => text.len(),
            SqlValue::Blob(bytes) => bytes.len(),
            _ => 0,
        };
        self.values.iter().map(length).sum()
    }

    pub(super) fn with_params<R>(&self, run: impl FnOnce(Params<'_>) -> R) -> R {
        let run = |params: Params<'_>| match self.numbers.is_empty() {
            true => run(params),
            false => run(Params::WithNumbers(&params, &self.numbers)),
        };
        let Some(names) = &self.names else { return run(Params::Positional(&self.values)) };
        let named =
            names.iter().zip(&self.values).map(|(name, value)| (name.as_str(), value.borrowed()));
        run(Params::Named(&named.collect::<Vec<_>>()))
    }
}

/// None for a value that only Python can convert.
fn plain_parameter(value: &Bound<'_, PyAny>) -> PyResult<Option<SqlValue<'static>>> {
    let reference = |handle: quorate::Handle| match handle.is_provisional() {
        true => format!("{}@new", handle.id).into(),
        false => format!("{}@{}", handle.id, handle.creation).into(),
    };
    Ok(Some(if value.is_none() {
        SqlValue::Null
    } else if value.is_instance_of::<PyInt>() {
        let number = value.extract::<i64>().map(SqlValue::from);
        number.or_else(|_| value.extract::<u64>().map(SqlValue::from)).map_err(|_| {
            let message = "nothing was run: an integer parameter does not fit in 64 bits";
            error(value.py(), "FieldError", message)
        })?
    } else if let Ok(text) = value.cast::<PyString>() {
        text.to_str().map_err(|raised| half_a_character(text, &raised))?.to_owned().into()
    } else if let Ok(number) = value.cast::<PyFloat>() {
        SqlValue::Real(number.value())
    } else if let Ok(bytes) = value.cast::<PyBytes>() {
        bytes.as_bytes().to_vec().into()
    } else if let Ok(handle) = value.cast::<Handle>() {
        reference(handle.get().0)
    } else if let Ok(row) = value.cast::<Row>() {
        reference(row.get().handle())
    } else {
        return Ok(None);
    }))
}

impl Outcome {
    pub(super) fn into_python(self, py: Python<'_>) -> PyResult<Answer<'_>> {
        let Outcome { shape, batch, changes, last_id, .. } = self;
        let [names, types, _] = shape.head(py)?;
        let last_id = if let Some(LastId::Known(id)) = last_id { Some(id) } else { None };
        let (names, types) = (names.bind(py).clone(), types.bind(py).clone());
        Ok((names, types, HeldRows::of(py, shape, batch)?, changes, last_id))
    }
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
