//! Values as SQL has them, and the parameters of a statement.

use std::borrow::Cow;

use crate::{Error, ErrorKind};

/// A value of one of SQLite's five storage classes. Text and bytes are borrowed where they can be.
#[derive(Clone, Debug, PartialEq)]
pub enum SqlValue<'a> {
    /// `NULL`
    Null,
    /// `INTEGER`
    Integer(i64),
    /// `REAL`. SQLite takes NaN for `NULL`.
    Real(f64),
    /// `TEXT`
    Text(Cow<'a, str>),
    /// `BLOB`
    Blob(Cow<'a, [u8]>),
}

/// A row that borrows nothing.
pub(crate) type OwnedRow = Vec<SqlValue<'static>>;

impl SqlValue<'_> {
    /// The same value, borrowing nothing.
    pub fn into_owned(self) -> SqlValue<'static> {
        match self {
            SqlValue::Null => SqlValue::Null,
            SqlValue::Integer(number) => SqlValue::Integer(number),
            SqlValue::Real(number) => SqlValue::Real(number),
            SqlValue::Text(text) => SqlValue::Text(text.into_owned().into()),
            SqlValue::Blob(bytes) => SqlValue::Blob(bytes.into_owned().into()),
        }
    }

    /// The same value, borrowed from this one.
    pub fn borrowed(&self) -> SqlValue<'_> {
        match self {
            SqlValue::Null => SqlValue::Null,
            SqlValue::Integer(number) => SqlValue::Integer(*number),
            SqlValue::Real(number) => SqlValue::Real(*number),
            SqlValue::Text(text) => SqlValue::Text(Cow::Borrowed(text)),
            SqlValue::Blob(bytes) => SqlValue::Blob(Cow::Borrowed(bytes)),
        }
    }
}

macro_rules! convert {
    ($($from:ty => $variant:ident),*) => {$(
        impl<'a> From<$from> for SqlValue<'a> {
            fn from(value: $from) -> Self {
                SqlValue::$variant(value.into())
            }
        }
    )*};
}

convert!(bool => Integer, i32 => Integer, u32 => Integer, i64 => Integer, f64 => Real);
convert!(&'a str => Text, String => Text, &'a [u8] => Blob, Vec<u8> => Blob);

impl From<u64> for SqlValue<'_> {
    /// A number above `i64::MAX` becomes its decimal text.
    fn from(number: u64) -> Self {
        i64::try_from(number).map_or_else(|_| number.to_string().into(), SqlValue::Integer)
    }
}

impl<'a, T: Into<SqlValue<'a>>> From<Option<T>> for SqlValue<'a> {
    fn from(value: Option<T>) -> Self {
        value.map_or(SqlValue::Null, Into::into)
    }
}

/// The parameters of a statement. `()` converts to none, and a slice of values to positional ones.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Params<'a> {
    /// One value for each parameter, in order: for `?` and `?1`, and for named ones too.
    Positional(&'a [SqlValue<'a>]),
    /// Values for `:name`, `@name` and `$name`, with or without that first character. Names that
    /// the statement does not use are ignored.
    Named(&'a [(&'a str, SqlValue<'a>)]),
    /// For a driver: the values, and by ascending position the number for each of them that is the
    /// digits of a decimal and is [mixed](crate::Description::mixed).
    #[doc(hidden)]
    WithNumbers(&'a Params<'a>, &'a [(usize, SqlValue<'a>)]),
}

impl<'a> Params<'a> {
    /// The values for a statement with these parameters, in order.
    #[inline]
    pub(crate) fn in_order(
        self,
        names: &[Option<String>],
    ) -> Result<Cow<'a, [SqlValue<'a>]>, Error> {
        let wrong = |message: String| Error::new(ErrorKind::Parameter, message);
        let named = match self {
            Params::Positional(values) if values.len() == names.len() => return Ok(values.into()),
            Params::Positional(values) => {
                let (wanted, given) = (names.len(), values.len());
                return Err(wrong(format!(
                    "the statement has {wanted} parameter(s), and {given} were given"
                )));
            }
            Params::Named(named) => named,
            Params::WithNumbers(values, _) => return values.in_order(names),
        };
        let find = |name: &Option<String>| {
            let Some(name) = name else {
                return Err(wrong("`?` has no name. Pass the parameters by position".into()));
            };
            let found = named.iter().find(|(given, _)| given == name || *given == &name[1..]);
            let missing = || wrong(format!("no value was given for the parameter {name}"));
            found.map(|(_, value)| value.borrowed()).ok_or_else(missing)
        };
        names.iter().map(find).collect::<Result<Vec<_>, _>>().map(Cow::Owned)
    }
}

impl From<()> for Params<'_> {
    fn from((): ()) -> Self {
        Params::Positional(&[])
    }
}

impl<'a> From<&'a [SqlValue<'a>]> for Params<'a> {
    fn from(values: &'a [SqlValue<'a>]) -> Self {
        Params::Positional(values)
    }
}

impl<'a, const N: usize> From<&'a [SqlValue<'a>; N]> for Params<'a> {
    fn from(values: &'a [SqlValue<'a>; N]) -> Self {
        Params::Positional(values)
    }
}

impl<'a> From<&'a Vec<SqlValue<'a>>> for Params<'a> {
    fn from(values: &'a Vec<SqlValue<'a>>) -> Self {
        Params::Positional(values)
    }
}
