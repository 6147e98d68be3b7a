//! A comparison of a column with values, as keys of an index or as a check of rows.
//!
//! Both are exact, except the keys for a `LIKE`. A method returns none for a value that SQLite
//! would have to convert.

use quorate::Value;
use quorate::schema::Type;

use crate::SqlValue;
use crate::access::Operator;
use crate::bounds::{Span, is_exact_as_real, is_exact_limit};
use crate::convert::{from_text, integer};
use crate::direct::Term;
use crate::filter::{Check, PATTERN_BYTES_MAX};
use crate::plan::Condition;
use crate::tables::Table;
use crate::walk::ranges::Selection;

#[derive(Clone, PartialEq)]
pub(in crate::direct) struct Comparison {
    pub(in crate::direct) column: usize,
    /// `NotNull` also stands for `!=` and `NOT IN`: the value is none of the terms.
    pub(in crate::direct) operator: Operator,
    /// For `Like`: the pattern, and perhaps the value of `ESCAPE`.
    pub(in crate::direct) terms: Vec<Term>,
}

impl Comparison {
    /// Its form for the planner, if an index could serve it.
    pub(super) fn condition(&self, table: &Table, position: usize) -> Option<Condition> {
        let Comparison { column, operator, .. } = *self;
        let is_literal = match operator {
            Operator::NotNull if !self.terms.is_empty() => return None,
            Operator::NotNull | Operator::In => false,
            _ => self.terms.iter().all(|term| matches!(term, Term::Literal(_))),
        };
        Some(Condition {
            position,
            column,
            operator,
            collation: table.columns[column].collation().to_owned(),
            literal: is_literal.then(|| self.check(table, &[])).flatten(),
            is_exact: false,
            is_constant: true,
            is_volatile: false,
            is_moved: false,
        })
    }

    /// Narrows a search by the next part of its index. False if no row can pass.
    #[inline]
    pub(super) fn narrow(
        &self,
        table: &Table,
        values: &[SqlValue<'_>],
        selection: &mut Selection,
    ) -> Option<bool> {
        Some(match self.operator {
            Operator::IsNull => selection.push_nulls(&table.columns[self.column]),
            Operator::In => {
                selection.push_list(&table.columns[self.column], self.keys(table, values)?)
            }
            Operator::NotNull => true, // each limit leaves out the NULLs
            Operator::Equal => {
                selection.prefix.push(self.key(table, self.terms[0].of(values))?);
                true
            }
            Operator::Like => {
                selection.span = Span::in_any_case(&self.pieces(values)?[0]);
                true
            }
            _ => self.limit(table, values, &mut selection.span)?,
        })
    }

    pub(super) fn check(&self, table: &Table, values: &[SqlValue<'_>]) -> Option<Check> {
        let mut span = Span::ALL;
        Some(match self.operator {
            Operator::IsNull => Check::Null,
            Operator::In => Check::among(self.keys(table, values)?),
            Operator::NotNull => Check::Not(Check::among(self.keys(table, values)?).into()),
            Operator::Equal => Check::equal(self.key(table, self.terms[0].of(values))?),
            Operator::Like => Check::Pieces(self.pieces(values)?),
            _ if self.limit(table, values, &mut span)? => Check::within(span),
            _ => Check::among(Vec::new()),
        })
    }

    fn limit(&self, table: &Table, values: &[SqlValue<'_>], span: &mut Span) -> Option<bool> {
        let (ty, value) = (&table.columns[self.column].ty, self.terms[0].of(values));
        if let Some(key) = self.key(table, value) {
            span.set(self.operator, key);
            return Some(true);
        }
        let SqlValue::Text(text) = value else { return None };
        is_exact_limit(ty, self.operator)
            .then(|| span.limit_by_text(&table.dictionary, ty, self.operator, text))
    }

    /// The texts before each `%` of a pattern that ends with one, and has no other wildcard.
    fn pieces(&self, values: &[SqlValue<'_>]) -> Option<Vec<String>> {
        let SqlValue::Text(pattern) = self.terms[0].of(values) else { return None };
        let escape = match self.terms.get(1).map(|term| term.of(values)) {
            None => None,
            Some(SqlValue::Text(text)) => Some(text.parse().ok().filter(char::is_ascii_graphic)?),
            Some(_) => return None,
        };
        // SQLite ends a pattern at NUL, and takes the other three for one character.
        let is_special = |c| matches!(c, '\0' | '\u{FFFD}'..='\u{FFFF}');
        if pattern.len() > PATTERN_BYTES_MAX || pattern.contains(is_special) {
            return None;
        }
        let (mut pieces, mut piece, mut rest) = (Vec::new(), String::new(), pattern.chars());
        while let Some(next) = rest.next() {
            match next {
                _ if Some(next) == escape => piece.push(rest.next()?),
                '%' => pieces.push(std::mem::take(&mut piece)),
                '_' => return None,
                _ => piece.push(next),
            }
        }
        (piece.is_empty() && !pieces.is_empty()).then_some(pieces)
    }

    fn keys(&self, table: &Table, values: &[SqlValue<'_>]) -> Option<Vec<Value>> {
        self.terms.iter().map(|term| self.key(table, term.of(values))).collect()
    }

    #[inline]
    fn key(&self, table: &Table, value: &SqlValue<'_>) -> Option<Value> {
        let column = &table.columns[self.column];
        match (&column.ty, value) {
            (Type::Signed(8), SqlValue::Integer(number)) => Some(Value::Signed(*number)),
            (Type::Double, SqlValue::Real(number)) if !number.is_nan() => Some((*number).into()),
            (Type::Double, SqlValue::Integer(number)) if is_exact_as_real(*number) => {
                Some(Value::Double(*number as f64))
            }
            (Type::Binary(_) | Type::Blob, SqlValue::Blob(bytes)) => Some(bytes[..].into()),
            (ty, SqlValue::Integer(number)) => integer(ty, (*number).into()),
            (_, SqlValue::Text(text)) if column.text_type.is_some() => {
                column.text_type?.stored(text).map(Value::Text)
            }
            (ty, SqlValue::Text(text)) => from_text(&table.dictionary, ty, text),
            _ => None,
        }
    }
}
