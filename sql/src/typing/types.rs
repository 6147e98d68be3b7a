//! The type of an expression, and that of a choice among several.

use std::rc::Rc;

use quorate::schema::Type;

use crate::SqlValue;
use crate::convert::integer_range;
use crate::tables::{Table, TableColumn, is_temporal, stored};

#[derive(Clone)]
pub(crate) enum Ty {
    Unknown,
    Null,
    Integer,
    Real,
    Text,
    Blob,
    /// The result of a calculation with decimals.
    Decimal,
    /// Values of this column of a class.
    Column(Rc<Table>, usize),
    /// Values of the first type, a column's, among others that may spell such values. The second
    /// is their storage class.
    Mixed(Box<(Ty, Ty)>),
    /// Converted values among those of another type, so no conversion fits. With the storage class.
    Unconverted(Box<Ty>),
    /// Of an unknown type, without a collation.
    Given(Origin),
    /// The result of one of SQLite's JSON functions.
    Json,
}

/// Where a value of an unknown type comes from. The numbers are positions of tokens.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Parameter(usize),
    /// An item of the JSON array in this parameter or literal.
    List(usize),
    OtherJson,
}

impl Ty {
    pub(crate) fn column(&self) -> Option<&TableColumn> {
        if let Ty::Column(table, at) = self { Some(&table.columns[*at]) } else { None }
    }

    pub(super) fn field_type(&self) -> Option<&Type> {
        self.column().map(|column| &column.ty)
    }

    pub(crate) fn is_decimal(&self) -> bool {
        matches!(self, Ty::Decimal) || self.column().is_some_and(|it| it.is_decimal())
    }

    pub(super) fn is_temporal(&self) -> bool {
        self.field_type().is_some_and(is_temporal)
    }

    /// True if a write may have stored these values in another spelling than it was given.
    pub(super) fn is_respelled(&self) -> bool {
        let ty = self.unmixed();
        ty.is_temporal()
            || matches!(ty, Ty::Unconverted(_))
            || matches!(ty.field_type(), Some(Type::Boolean | Type::Float | Type::Enum(_)))
            || matches!(ty, Ty::Decimal)
            || ty
                .column()
                .is_some_and(|it| it.is_json() || it.is_address() || it.text_type.is_some())
    }

    /// The column's type of a mixed one.
    pub(super) fn unmixed(&self) -> &Ty {
        if let Ty::Mixed(both) = self { &both.0 } else { self }
    }

    /// True for a column that would store the value as it is.
    pub(super) fn holds(&self, value: &SqlValue<'_>) -> bool {
        let Ty::Column(table, at) = self else { return false };
        stored(table, &table.columns[*at], value).is_some_and(|it| it == *value)
    }

    /// True if a reader who expects this column's values would not mistake the value for another.
    pub(super) fn can_return(&self, value: &SqlValue<'_>) -> bool {
        let Ty::Column(table, at) = self else { return false };
        stored(table, &table.columns[*at], value)
            .map_or(matches!(value, SqlValue::Text(_)), |it| it == *value)
    }

    /// SQL's storage class.
    pub(crate) fn plain(&self) -> Ty {
        match self.column().map(|column| &column.ty) {
            None => match self {
                Ty::Mixed(both) => both.1.clone(),
                Ty::Unconverted(plain) => plain.plain(),
                Ty::Given(_) => Ty::Unknown,
                Ty::Json | Ty::Decimal => Ty::Text,
                plain => plain.clone(),
            },
            Some(Type::Float | Type::Double) => Ty::Real,
            Some(Type::Binary(_) | Type::Blob) => Ty::Blob,
            Some(ty) if integer_range(ty).is_some() => Ty::Integer,
            Some(_) => Ty::Text,
        }
    }

    /// The type of a value that may come from either.
    pub(super) fn or(self, other: Ty) -> Ty {
        let is_alike =
            |(a, b): (&TableColumn, &TableColumn)| (&a.ty, a.text_type) == (&b.ty, b.text_type);
        let plain = match (self.plain(), other.plain()) {
            _ if self.column().zip(other.column()).is_some_and(is_alike) => return self,
            _ if self.is_decimal() && other.is_decimal() => return Ty::Decimal,
            (_, Ty::Null) => return self,
            (Ty::Null, _) => return other,
            (Ty::Integer, Ty::Integer) => Ty::Integer,
            (Ty::Integer | Ty::Real, Ty::Integer | Ty::Real) => Ty::Real,
            (Ty::Text, Ty::Text) => Ty::Text,
            (Ty::Blob, Ty::Blob) => Ty::Blob,
            _ => Ty::Unknown,
        };
        if self.is_respelled() || other.is_respelled() {
            Ty::Unconverted(Box::new(plain))
        } else {
            plain
        }
    }
}

/// The type of a value that may be any of these, as in `coalesce(seen, '1970-01-01')`.
pub(super) fn mixture<'t>(all: impl Iterator<Item = &'t Ty> + Clone) -> Ty {
    let common = all.clone().fold(Ty::Null, |ty, it| ty.or(it.clone()));
    let types = || all.clone().map(Ty::unmixed);
    let is_spelled = |ty: &&Ty| ty.is_temporal() || ty.field_type() == Some(&Type::Boolean);
    let widest =
        types().filter(is_spelled).max_by_key(|ty| ty.field_type() == Some(&Type::DateTime));
    let is_foreign = |ty: &Ty| ty.column().is_some_and(|it| !it.is_text()) && !is_spelled(&ty);
    match widest.filter(|_| common.column().is_none() && !types().any(is_foreign)) {
        Some(ty) => Ty::Mixed(Box::new((ty.clone(), common.plain()))),
        None => common,
    }
}
