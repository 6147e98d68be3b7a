//! Reads a `WHERE` as arms: any of them may hold, and each is comparisons that must all hold.

use quorate::schema::Type;

use super::Parser;
use crate::SqlValue;
use crate::direct::Term;
use crate::direct::query::Comparison;
use crate::plan::Operator;
use crate::tokens::Kind;
use crate::walk::filter::Key;

/// Each `OR` inside of an `AND` multiplies the arms.
const ARMS_MAX: usize = 8;
const COMPARISONS_MAX: usize = 16;
const DEPTH_MAX: usize = 16;
/// SQLite may round a longer number in another way.
const DECIMAL_BYTES_MAX: usize = 15;

/// Each sign of an operator is a token, so the longer ones come first.
const OPERATORS: [(&str, Operator); 9] = [
    ("= =", Operator::Equal),
    ("=", Operator::Equal),
    ("IS", Operator::Is),
    ("! =", Operator::NotNull),
    ("< >", Operator::NotNull),
    ("< =", Operator::Below { is_strict: false }),
    ("<", Operator::Below { is_strict: true }),
    ("> =", Operator::Above { is_strict: false }),
    (">", Operator::Above { is_strict: true }),
];

/// What may follow a whole condition.
const ENDS: &[&str] = &["AND", "OR", ")", "ORDER", "LIMIT"];

type Arms = Vec<Vec<Comparison>>;

impl Parser<'_> {
    pub(super) fn arms(&mut self) -> Option<Arms> {
        let arms = self.list("OR", Parser::conjunction)?.concat();
        let column = arms[0][0].column;
        let is_item = |arm: &Vec<Comparison>| {
            matches!(arm[..], [Comparison { operator: Operator::Equal | Operator::In, .. }])
                && arm[0].column == column
        };
        if arms.len() > 1 && arms.iter().all(is_item) {
            let terms = arms.into_iter().flatten().flat_map(|it| it.terms).collect();
            return Some(vec![vec![Comparison { column, operator: Operator::In, terms }]]);
        }
        (arms.len() <= ARMS_MAX).then_some(arms)
    }

    /// A column whose values can be read in place.
    pub(super) fn compared_column(&mut self) -> Option<usize> {
        let at = self.column()?;
        let column = &self.table.columns[at];
        (Key::fits(column) || column.ty == Type::Autoid).then_some(at)
    }

    /// A term, or a number with a sign or a point.
    pub(super) fn constant(&mut self) -> Option<Term> {
        let is_negative = self.reader.take("-");
        let token = self.reader.0.first()?;
        if token.kind != Kind::Number {
            return self.term().filter(|_| !is_negative);
        }
        let text = [if is_negative { "-" } else { "" }, self.token()?.text].concat();
        let is_decimal = text.len() <= DECIMAL_BYTES_MAX && !text.contains(char::is_alphabetic);
        let real = || text.parse().ok().filter(|_| is_decimal).map(SqlValue::Real);
        text.parse().ok().map(SqlValue::Integer).or_else(real).map(Term::Literal)
    }

    fn conjunction(&mut self) -> Option<Arms> {
        self.list("AND", Parser::factor)?.into_iter().try_fold(vec![Vec::new()], |arms, more| {
            let pairs =
                arms.iter().flat_map(|a: &Vec<_>| more.iter().map(|b| [&a[..], b].concat()));
            let arms: Arms = pairs.collect();
            let are_short = arms.iter().all(|arm| arm.len() <= COMPARISONS_MAX);
            (arms.len() <= ARMS_MAX && are_short).then_some(arms)
        })
    }

    fn factor(&mut self) -> Option<Arms> {
        self.reader.0.first().filter(|token| token.depth < DEPTH_MAX)?;
        if !self.reader.take("(") {
            return Some(vec![self.comparisons()?]);
        }
        let inside = self.reader.0;
        let is_row = self.column().is_some() && self.reader.take(",");
        self.reader.0 = inside;
        let arms = if is_row { self.row_values()? } else { self.arms()? };
        self.expect(")").map(|()| arms)
    }

    /// `(a, b) > (x, y)` is `a > x OR a = x AND b > y`. The outer parentheses are the caller's.
    fn row_values(&mut self) -> Option<Arms> {
        let columns = self.list(",", Parser::compared_column).filter(|it| it.len() <= ARMS_MAX)?;
        self.expect(")")?;
        let last = self.operator()?;
        let strict = match last {
            Operator::Above { .. } => Operator::Above { is_strict: true },
            Operator::Below { .. } => Operator::Below { is_strict: true },
            _ => return None,
        };
        self.expect("(")?;
        let terms = self.list(",", Parser::constant).filter(|it| it.len() == columns.len())?;
        let at = |at: usize, operator| self.compare(columns[at], operator, vec![terms[at].clone()]);
        let arm = |end: usize| {
            let deciding = at(end, if end + 1 == columns.len() { last } else { strict });
            (0..end).map(|before| at(before, Operator::Equal)).chain([deciding]).collect()
        };
        (0..columns.len()).rev().map(arm).collect()
    }

    fn comparisons(&mut self) -> Option<Vec<Comparison>> {
        let is_negated = self.reader.take("NOT");
        let column = self.compared_column()?;
        let is_alone = self.reader.0.first().is_none_or(|next| next.is_any(ENDS));
        let (operator, terms) = if is_alone && self.table.columns[column].ty == Type::Boolean {
            (Operator::NotNull, vec![Term::Literal(is_negated.into())])
        } else if is_negated {
            return None;
        } else if self.table.columns[column].is_text() && self.reader.take("LIKE") {
            (Operator::Like, self.list("ESCAPE", Parser::term)?)
        } else if self.reader.take("IS NULL") {
            (Operator::IsNull, Vec::new())
        } else if self.reader.take("IS NOT NULL") {
            (Operator::NotNull, Vec::new())
        } else if self.reader.take("IN (") {
            (Operator::In, self.items()?)
        } else if self.reader.take("NOT IN (") {
            (Operator::NotNull, self.items()?)
        } else if self.reader.take("BETWEEN") {
            let low = vec![self.constant()?];
            self.expect("AND")?;
            let high = vec![self.constant()?];
            return Some(vec![
                self.compare(column, Operator::Above { is_strict: false }, low)?,
                self.compare(column, Operator::Below { is_strict: false }, high)?,
            ]);
        } else {
            (self.operator()?, vec![self.constant()?])
        };
        Some(vec![self.compare(column, operator, terms)?])
    }

    fn items(&mut self) -> Option<Vec<Term>> {
        let items = self.list(",", Parser::constant)?;
        self.expect(")").map(|()| items)
    }

    fn operator(&mut self) -> Option<Operator> {
        OPERATORS.into_iter().find(|(signs, _)| self.reader.take(signs)).map(|known| known.1)
    }

    fn compare(&self, column: usize, operator: Operator, terms: Vec<Term>) -> Option<Comparison> {
        let operator = match operator {
            // NULL is left to SQLite, and with any other value these are alike.
            Operator::In | Operator::Is if terms.len() == 1 => Operator::Equal,
            Operator::Above { .. } | Operator::Below { .. }
                if !self.table.columns[column].is_ordered() =>
            {
                return None;
            }
            operator => operator,
        };
        Some(Comparison { column, operator, terms })
    }
}
