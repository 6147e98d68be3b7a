//! Makes a statement's expressions on `decimal` columns exact, where SQLite would use doubles.
//!
//! ```text
//!   total + 0.1
//!   (CAST(quorate_decimal(quorate_decimal_add(total, '0.1')) AS TEXT) COLLATE decimal)
//! ```
//!
//! The cast and the collation let such a result compare and sort as the column does. So each
//! decimal is a column or *closed* like this. A calculation opens its operands again, and takes
//! fractions.

use std::collections::BTreeSet;

use quorate::schema::{TextType, compare_decimals};

use super::expressions::{Expression, Form};
use super::{Edit, Ty, Typer};
use crate::Error;
use crate::decimal::{self, COLLATION, EXACT};
use crate::prepare::Action;
use crate::tables::text_type_name;
use crate::tokens::{Kind, Token};

impl Ty {
    pub(crate) fn is_decimal(&self) -> bool {
        matches!(self, Ty::Decimal) || self.column().is_some_and(|it| it.is_decimal())
    }
}

fn opening() -> String {
    format!(" (CAST({EXACT}(")
}

impl Typer<'_> {
    /// Closes the decimal from the token `from` up to the present one.
    pub(super) fn close_decimal(&mut self, from: usize) -> (Ty, Form) {
        self.enclose(from, self.at);
        (Ty::Decimal, Form::Closed { from, to: self.at })
    }

    fn enclose(&mut self, from: usize, to: usize) {
        let after = Some(format!(") AS TEXT) COLLATE {COLLATION}) "));
        self.has_decimals = true;
        self.edits.push(Edit { from, to, before: opening(), after });
    }

    /// Makes a decimal of a value that meets one.
    pub(super) fn make_decimal(&mut self, value: &Expression) {
        let is_truth =
            matches!(value.form, Form::Literal(at) if self.tokens[at].kind == Kind::Word);
        if !(value.ty.is_decimal()
            || matches!(value.ty, Ty::Null)
            || is_truth
            || self.quote_number(value))
        {
            self.want_text(value, false);
            self.enclose(value.from, value.to);
        }
    }

    /// As [`Typer::make_decimal`], and a literal gets the collation too.
    pub(super) fn enclose_number(&mut self, value: &Expression) {
        self.quote_number(value);
        self.want_text(value, false);
        self.enclose(value.from, value.to);
    }

    /// Keeps all digits of a literal number, which SQLite would round. False for other values.
    fn quote_number(&mut self, value: &Expression) -> bool {
        let tokens = &self.tokens[value.from..value.to];
        let is_part = |it: &&Token<'_>| !it.is_any(&["(", ")"]);
        let text: String = tokens.iter().filter(is_part).map(|it| it.text).collect();
        let stored = tokens.iter().all(|it| matches!(it.kind, Kind::Number | Kind::Sign));
        let Some(stored) = stored.then(|| TextType::Decimal.stored(&text)).flatten() else {
            return false;
        };
        self.has_decimals = true;
        let Expression { from, to, .. } = *value;
        self.edits.push(Edit { from, to, before: format!(" '{stored}' "), after: None });
        true
    }

    /// Notes a parameter that a driver should pass as text if it is a decimal.
    pub(super) fn want_text(&mut self, value: &Expression, is_ordered: bool) {
        let mut tokens = self.tokens[value.from..value.to].iter();
        if let Some(at) = value.parameter()
            && tokens.all(|it| it.kind == Kind::Parameter || it.is_any(&["(", ")"]))
        {
            self.as_text.push((at, is_ordered));
        }
    }

    /// `value` is written to a column of this type.
    pub(super) fn assign(&mut self, column: &Ty, value: &Expression) {
        if column.is_decimal() {
            self.quote_number(value);
            self.writes_decimal = true;
        }
        if column.column().is_some_and(|it| it.is_text()) {
            self.want_text(value, false);
        }
    }

    /// A computed REAL stays as it is, so that the calculation refuses it.
    fn open_operand(&mut self, value: &Expression) {
        if let Form::Closed { from, to } = value.form {
            let is_it = |it: &Edit| (it.from, it.to) == (from, to) && it.before == opening();
            // Its own edit may have converted a REAL.
            let is_call = |it: &Edit| {
                (it.from, it.to) == (from, to) && it.before.contains(&format!("{EXACT}_"))
            };
            if let Some(at) = self.edits.iter().rposition(is_it)
                && self.edits[..at].last().is_some_and(is_call)
            {
                self.edits.remove(at);
            }
        } else if !self.quote_number(value) && matches!(value.ty, Ty::Given(_)) {
            self.make_decimal(value);
        }
    }

    /// `left sign right`, where one side is a decimal.
    pub(super) fn calculate(
        &mut self,
        left: &Expression,
        sign: &str,
        right: &Expression,
    ) -> (Ty, Form) {
        let name = match sign {
            "+" => "add",
            "-" => "subtract",
            "*" => "multiply",
            "/" => "divide",
            "%" => "remainder",
            _ => return self.refuse_inexact("a bit operator"),
        };
        self.open_operand(left);
        self.open_operand(right);
        self.edits.push(Edit { from: left.to, to: right.from, before: ",".into(), after: None });
        self.call_exactly(left.from, name)
    }

    /// `-value`, whose sign is the token `from`.
    pub(super) fn negate(&mut self, from: usize, value: &Expression) -> (Ty, Form) {
        if !self.tokens[from].is("-") {
            return self.refuse_inexact("a bit operator");
        }
        self.open_operand(value);
        self.edits.push(Edit { from, to: from + 1, before: String::new(), after: None });
        self.call_exactly(from, "negate")
    }

    fn call_exactly(&mut self, from: usize, name: &str) -> (Ty, Form) {
        let before = format!(" {}(", decimal::function(name).expect("each operator has one"));
        self.edits.push(Edit { from, to: self.at, before, after: Some(")".to_owned()) });
        self.close_decimal(from)
    }

    /// A call from the token `from` on, with a decimal among its arguments. None if it is no
    /// function of numbers.
    pub(super) fn call_with_decimal(
        &mut self,
        (from, name): (usize, &str),
        arguments: &[Expression],
        is_real: bool,
    ) -> Option<(Ty, Form)> {
        let choices = match (name, arguments) {
            ("min" | "max" | "coalesce" | "ifnull" | "nullif", all)
            | ("iif" | "if", [_, all @ ..]) => all.to_vec(),
            ("likely" | "unlikely" | "likelihood", [first, ..]) => vec![first.clone()],
            ("lag" | "lead", [first, _, default]) => vec![first.clone(), default.clone()],
            _ => {
                let Some(exact) = decimal::function(name) else {
                    return is_real.then(|| self.refuse_inexact(&format!("{name}()")));
                };
                // `sum(DISTINCT x)` needs the collation of its argument.
                if !self.tokens[from + 2].is("DISTINCT") {
                    arguments.iter().for_each(|it| self.open_operand(it));
                }
                self.edits.push(Edit { from, to: from + 1, before: String::new(), after: None });
                let (before, after) = (format!(" {exact}"), Some(String::new()));
                self.edits.push(Edit { from, to: self.at, before, after });
                return Some(self.close_decimal(from));
            }
        };
        self.choose_decimal(&choices).then(|| self.close_decimal(from))
    }

    /// Makes decimals of all choices, if one is a decimal and none is other text.
    pub(super) fn choose_decimal(&mut self, all: &[Expression]) -> bool {
        let is_other = |it: &Expression| {
            let is_number = |text: String| TextType::Decimal.stored(&text).is_some();
            let is_literal = match it.form {
                Form::Literal(at) => self.tokens[at].name().is_some_and(is_number),
                _ => false,
            };
            !it.ty.is_decimal() && !is_literal && matches!(it.ty.plain(), Ty::Text | Ty::Blob)
        };
        let is_decimal = all.iter().any(|it| it.ty.is_decimal()) && !all.iter().any(is_other);
        all.iter().filter(|_| is_decimal).for_each(|it| self.make_decimal(it));
        is_decimal
    }

    /// SQLite finds the bounds of a window's `RANGE` by doubles. Its frame begins at `from`.
    pub(super) fn judge_frame(&mut self, from: usize, is_by_decimal: bool) {
        let frame = &self.tokens[from..self.at];
        let has_offset = frame.iter().any(|it| matches!(it.kind, Kind::Number | Kind::Parameter));
        if is_by_decimal && has_offset && frame[0].is("RANGE") {
            self.refuse_inexact("RANGE with an offset");
        }
    }

    /// Why a statement that was read to its end would lose a decimal's digits or its order.
    pub(super) fn loss_of_decimals(&self, action: &Action, result: &[Ty]) -> Option<Error> {
        let tokens = self.tokens;
        let makes_table =
            tokens.first()?.is("CREATE") && tokens.iter().take(3).any(|it| it.is("TABLE"));
        let is_lost = match action {
            Action::Temporary { .. } if makes_table => {
                let name = text_type_name(TextType::Decimal);
                result.iter().any(Ty::is_decimal) || tokens.iter().any(|it| it.is(name))
            }
            _ => makes_table && result.iter().any(|it| matches!(it, Ty::Decimal)),
        };
        if is_lost {
            return Some(Error::refused(
                "the new table would not keep its decimals exact. Create a table that is not \
                 temporary with a DECIMAL_TEXT column, and then INSERT",
            ));
        }
        if !self.writes_decimal {
            return None;
        }
        let is_rounded = |token: &Token<'_>| {
            let near =
                token.text.parse::<f64>().ok().filter(|_| token.text.parse::<i64>().is_err());
            near.is_some_and(|it| compare_decimals(token.text, &it.to_string()).is_ne())
        };
        let quoted =
            self.edits.iter().filter(|it| it.after.is_none()).flat_map(|it| it.from..it.to);
        let quoted: BTreeSet<usize> = quoted.collect();
        let mut numbers = tokens.iter().enumerate().filter(|(_, it)| it.kind == Kind::Number);
        let (_, number) = numbers.find(|(at, it)| !quoted.contains(at) && is_rounded(it))?;
        Some(Error::refused(format!(
            "{:.60} would be rounded there. Put it in quotes",
            number.text
        )))
    }

    fn refuse_inexact(&mut self, what: &str) -> (Ty, Form) {
        let text =
            format!("{what} would not be exact on a decimal. CAST the decimal AS REAL or INTEGER");
        self.refusal = Some(Error::refused(text));
        (Ty::Real, Form::Other)
    }

    /// True if the statement has the names of a table and of one of its decimal columns.
    pub(super) fn may_name_decimal(&self) -> bool {
        let names = || self.tokens.iter().filter_map(Token::name);
        let tables = names().filter_map(|name| self.session.tables.find(&name));
        let mut decimals = tables.flat_map(|it| &it.columns).filter(|it| it.is_decimal());
        decimals.any(|column| names().any(|name| name.eq_ignore_ascii_case(&column.name)))
    }
}
