//! Judges a value that is compared with a column which could not store it. Such a comparison has
//! the same result for nearly all rows, which a `DELETE` seldom means.

use quorate::schema::Type;

use super::expressions::Expression;
use super::{Origin, Ty, Typer};
use crate::calendar::instant_ns;
use crate::convert::{declared_type, describe};
use crate::syntax::{Kind, Token};
use crate::tables::stored;
use crate::{Error, ErrorKind, SqlValue};

const UNCONVERTED: &str = "the values in this statement's conditions are compared without \
    conversion. Write them exactly as a query returns them";

const WIDER: &str = "a FLOAT4 is compared with a column of another type, so numbers with more than \
    7 digits may not match. Use the same type for both columns";

/// A column, and the way in which it meets a value of the caller's.
pub(crate) struct Doubt {
    pub(super) column: Ty,
    /// The value is a JSON array, whose items are compared.
    pub(super) is_list: bool,
    /// A value that the column cannot read may make the statement change all rows.
    pub(super) is_risky: bool,
    /// The value limits a range, as a year can.
    pub(super) is_bound: bool,
}

impl Doubt {
    /// Returns a warning for an unreadable value. Refuses a risky date that is not in ISO form.
    pub(crate) fn judge(&self, value: &SqlValue<'_>) -> Result<Option<String>, Error> {
        let items: Vec<serde_json::Value> = match value {
            _ if !self.is_list => return self.column.judge(value, self),
            SqlValue::Text(text) => serde_json::from_str(text).unwrap_or_default(),
            _ => Vec::new(),
        };
        let mut values = items.iter().filter_map(|item| {
            item.as_str().map(SqlValue::from).or(item.as_i64().map(SqlValue::Integer))
        });
        values.try_fold(None, |warning, it| Ok(warning.or(self.column.judge(&it, self)?)))
    }
}

impl Typer<'_, '_> {
    /// Judges a literal now, and a parameter at each run.
    pub(super) fn doubt(&mut self, ty: &Ty, value: &Expression) {
        // A column is not converted, because it could not be hashed then.
        let is_column =
            value.ty.column().is_some() || value.is_column() && !matches!(value.ty, Ty::Given(_));
        let is_wider = value.ty.field_type() != Some(&Type::Float);
        if ty.field_type() == Some(&Type::Float) && is_column && is_wider {
            self.warn(WIDER);
        }
        let may_be_spelling = !matches!(value.ty, Ty::Null | Ty::Integer | Ty::Unconverted(_));
        if matches!(ty, Ty::Unconverted(_)) && may_be_spelling {
            self.warn(UNCONVERTED);
        }
        if !ty.has_doubts() {
            return;
        }
        let mut literal = self.literal(value);
        let is_number = matches!(value.ty.plain(), Ty::Integer | Ty::Real) && literal.is_none();
        if let Some(column) = ty.column().filter(|_| ty.is_temporal() && is_number) {
            self.warn(&format!(
                "{} is compared with a number, which is less than any date or time. Compare it \
                 with text, such as date('now', '-30 days')",
                column.name
            ));
        }
        let parameter = match value.ty {
            Ty::Given(Origin::List(at)) if self.tree.tokens[at].kind != Kind::Parameter => {
                literal = Some(self.tree.name(at).into_owned().into());
                None
            }
            Ty::Given(Origin::Parameter(at) | Origin::List(at)) => Some(at),
            // As in `coalesce(?, at)`.
            Ty::Mixed(_) => value.parameter().filter(|at| *at == value.span.from + 2),
            _ => None,
        };
        let is_list = matches!(value.ty, Ty::Given(Origin::List(_)));
        let doubt =
            Doubt { column: ty.clone(), is_list, is_risky: self.is_risky, is_bound: self.is_bound };
        match literal.map_or(Ok(None), |it| doubt.judge(&it)) {
            Ok(warning) => warning.iter().for_each(|warning| self.warn(warning)),
            Err(refusal) => self.refusal = Some(refusal),
        }
        self.uses.doubted.extend(parameter.map(|token| (token, doubt)));
    }
}

/// Whether the statement may select rows because a comparison is false, as `(a = b) = 0` does.
pub(super) fn may_negate(tokens: &[Token<'_>]) -> bool {
    const SIGNS: &[&str] = &["IS", "=", "==", "<", "<=", "<>", "!="];
    let compares_result = |pair: &[Token<'_>]| pair[0].is(")") && pair[1].is_any(SIGNS);
    tokens.iter().any(|token| token.is_any(&["NOT", "CASE", "IIF", "EXCEPT"]))
        || tokens.windows(2).any(compares_result)
}

impl Ty {
    /// True if [`Ty::judge`] can object to a value.
    pub(super) fn has_doubts(&self) -> bool {
        self.is_temporal()
            || self.column().is_some_and(|it| {
                matches!(it.ty, Type::Boolean | Type::Unsigned(4) | Type::Binary(_))
                    || it.is_json()
                    || it.text_type.is_some()
            })
    }

    /// The warning for such an expression in `CREATE TABLE AS`. Released programs read its column
    /// as a plain value, so it cannot get the type.
    pub(crate) fn loss_in_table(&self, name: &str) -> Option<String> {
        let lost =
            self.unmixed().field_type().map(|it| format!("is not declared {}", declared_type(it)));
        self.is_respelled().then(|| {
            format!(
                "the column {name} {}, so its values are compared without conversion. To keep the \
                 type, use CREATE TABLE and then INSERT",
                lost.as_deref().unwrap_or("mixes types")
            )
        })
    }

    fn judge(&self, value: &SqlValue<'_>, doubt: &Doubt) -> Result<Option<String>, Error> {
        let Ty::Column(table, at) = self else { return Ok(None) };
        let column = &table.columns[*at];
        let is_date = matches!(column.ty, Type::Date | Type::DateTime);
        let is_sound = match value {
            SqlValue::Text(text) if is_date => {
                instant_ns(text).is_some()
                    || is_like(text, "0000-00")
                    || doubt.is_bound && is_like(text, "0000")
            }
            // Without a prefix index it takes no address.
            SqlValue::Text(text)
                if column.ty == Type::Unsigned(4) && text.matches('.').count() < 3 =>
            {
                true
            }
            SqlValue::Text(_) => stored(table, column, value).is_some(),
            SqlValue::Integer(number) if column.ty == Type::Boolean => (0..=1).contains(number),
            SqlValue::Null => true,
            _ => !self.is_temporal(),
        };
        if is_sound {
            return Ok(None);
        }
        let (given, wanted) = (describe(value), column.form(&table.dictionary));
        let name = &column.name;
        if doubt.is_risky && is_date && matches!(value, SqlValue::Text(text) if is_local_date(text))
        {
            let text = format!("{given} is ambiguous for {name}. Use {wanted}");
            return Err(Error::new(ErrorKind::Value, text));
        }
        // Without the value, so that a driver can show the warning once.
        Ok(Some(format!("{name} is compared with a value that it can never equal. Use {wanted}")))
    }
}

/// A zero in the pattern stands for any digit.
fn is_like(text: &str, pattern: &str) -> bool {
    text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(pattern.bytes())
}

/// True for three numbers in another form than ISO's, as in `01/02/2025` or `2025-1-2`.
fn is_local_date(text: &str) -> bool {
    let date = text.split([' ', 'T']).next().unwrap_or_default();
    let parts = || date.split(['/', '.', '-']);
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    let lengths: Vec<usize> = parts().take(4).map(str::len).collect();
    matches!(lengths[..], [..=2, ..=2, 2 | 4] | [4, ..=2, ..=2])
        && parts().all(is_number)
        && !is_like(date, "0000-00-00")
}
