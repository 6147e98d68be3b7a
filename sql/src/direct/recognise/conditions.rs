//! Reads a `WHERE` as arms: any of them may hold, and each is comparisons that must all hold.

use quorate::schema::Type;

use super::OnTable;
use crate::SqlValue;
use crate::access::Operator;
use crate::direct::Term;
use crate::direct::query::Comparison;
use crate::syntax::{self, ExprId, Kind, Members, Node};
use crate::tables::keys::Key;

/// Each `OR` inside of an `AND` multiplies the arms.
const ARMS_MAX: usize = 8;
const COMPARISONS_MAX: usize = 16;
/// SQLite may round a longer number in another way.
const DECIMAL_BYTES_MAX: usize = 15;

type Arms = Vec<Vec<Comparison>>;

/// `is_reversed` if the column stands on the right side.
fn operator(sign: syntax::Operator, is_reversed: bool) -> Option<Operator> {
    use syntax::Operator::{AtLeast, AtMost, Equal, Greater, Is, Less, NotEqual};
    let is_strict = matches!(sign, Less | Greater);
    Some(match (sign, is_reversed) {
        (Equal, _) => Operator::Equal,
        (Is, _) => Operator::Is,
        (NotEqual, _) => Operator::NotNull,
        (Less | AtMost, false) | (Greater | AtLeast, true) => Operator::Below { is_strict },
        (Less | AtMost, true) | (Greater | AtLeast, false) => Operator::Above { is_strict },
        _ => return None,
    })
}

impl OnTable<'_> {
    pub(super) fn arms(&self, condition: ExprId) -> Option<Arms> {
        let mut arms = Arms::new();
        for term in self.tree.terms(condition, syntax::Operator::Or) {
            arms.extend(self.conjunction(&self.tree.terms(term, syntax::Operator::And))?);
        }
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
    pub(super) fn compared_column(&self, id: ExprId) -> Option<usize> {
        let at = self.column(id)?;
        let column = &self.table.columns[at];
        (Key::fits(column) || column.ty == Type::Autoid).then_some(at)
    }

    /// A term, or a number with a sign or a point.
    pub(super) fn constant(&self, id: ExprId) -> Option<Term> {
        let tokens = &self.tree.tokens;
        let (sign, number) = match *self.tree.node(id) {
            Node::Unary { sign, operand } if tokens[sign].is("-") => ("-", operand),
            _ => ("", id),
        };
        let text = match *self.tree.node(number) {
            Node::Literal(at) if tokens[at].kind == Kind::Number => {
                [sign, tokens[at].text].concat()
            }
            _ => return self.term(id),
        };
        let is_decimal = text.len() <= DECIMAL_BYTES_MAX && !text.contains(char::is_alphabetic);
        let real = || text.parse().ok().filter(|_| is_decimal).map(SqlValue::Real);
        text.parse().ok().map(SqlValue::Integer).or_else(real).map(Term::Literal)
    }

    fn constants(&self, all: &[ExprId]) -> Option<Vec<Term>> {
        all.iter().map(|it| self.constant(*it)).collect()
    }

    /// The arms of conditions that must all hold.
    pub(super) fn conjunction(&self, terms: &[ExprId]) -> Option<Arms> {
        terms.iter().try_fold(vec![Vec::new()], |arms, term| {
            let more = self.factor(*term)?;
            let pairs =
                arms.iter().flat_map(|a: &Vec<_>| more.iter().map(|b| [&a[..], b].concat()));
            let arms: Arms = pairs.collect();
            let are_short = arms.iter().all(|arm| arm.len() <= COMPARISONS_MAX);
            (arms.len() <= ARMS_MAX && are_short).then_some(arms)
        })
    }

    fn factor(&self, term: ExprId) -> Option<Arms> {
        let Node::Binary { left, operator: sign, right } = *self.tree.node(term) else {
            return Some(vec![self.tests(term)?]);
        };
        let (left, right, is_reversed) = match sign {
            syntax::Operator::Or => return self.arms(term),
            _ if self.tree.is_constant(left) => (right, left, true),
            _ => (left, right, false),
        };
        let operator = operator(sign, is_reversed)?;
        if let (Node::Row(columns), Node::Row(values)) =
            (self.tree.node(left), self.tree.node(right))
        {
            return self.row_values(columns, operator, values);
        }
        Some(vec![vec![self.compare(
            self.compared_column(left)?,
            operator,
            vec![self.constant(right)?],
        )?]])
    }

    /// `(a, b) > (x, y)` is `a > x OR a = x AND b > y`.
    fn row_values(&self, columns: &[ExprId], last: Operator, values: &[ExprId]) -> Option<Arms> {
        let strict = match last {
            Operator::Above { .. } => Operator::Above { is_strict: true },
            Operator::Below { .. } => Operator::Below { is_strict: true },
            _ => return None,
        };
        let terms = self
            .constants(values)
            .filter(|it| it.len() == columns.len() && it.len() <= ARMS_MAX)?;
        let at = |at: usize, operator| {
            self.compare(self.compared_column(columns[at])?, operator, vec![terms[at].clone()])
        };
        let arm = |end: usize| {
            let deciding = at(end, if end + 1 == columns.len() { last } else { strict });
            (0..end).map(|before| at(before, Operator::Equal)).chain([deciding]).collect()
        };
        (0..columns.len()).rev().map(arm).collect()
    }

    /// A condition that has no sign between two operands.
    fn tests(&self, term: ExprId) -> Option<Vec<Comparison>> {
        let node = self.tree.node(term);
        let subject = match *node {
            Node::Unary { sign, operand } if self.tree.tokens[sign].is("NOT") => operand,
            _ => node.left().unwrap_or(term),
        };
        let column = self.compared_column(subject)?;
        let known = &self.table.columns[column];
        let (operator, terms) = match *node {
            Node::Column { .. } | Node::Unary { .. } if known.ty == Type::Boolean => {
                (Operator::NotNull, vec![Term::Literal((subject != term).into())])
            }
            Node::Like { is_negated: false, word, pattern, escape, .. }
                if known.is_text() && self.tree.tokens[word].is("LIKE") =>
            {
                let terms = [pattern].into_iter().chain(escape).map(|it| self.term(it));
                (Operator::Like, terms.collect::<Option<_>>()?)
            }
            Node::IsNull { is_negated: false, .. } => (Operator::IsNull, Vec::new()),
            Node::IsNull { is_negated: true, .. } => (Operator::NotNull, Vec::new()),
            Node::In { is_negated, members: Members::List(ref items), .. } if !items.is_empty() => {
                (if is_negated { Operator::NotNull } else { Operator::In }, self.constants(items)?)
            }
            Node::Between { is_negated: false, low, high, .. } => {
                return Some(vec![
                    self.compare(
                        column,
                        Operator::Above { is_strict: false },
                        vec![self.constant(low)?],
                    )?,
                    self.compare(
                        column,
                        Operator::Below { is_strict: false },
                        vec![self.constant(high)?],
                    )?,
                ]);
            }
            _ => return None,
        };
        Some(vec![self.compare(column, operator, terms)?])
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
