//! Makes a statement's expressions on `decimal` columns exact, where SQLite would use doubles.
//!
//! ```text
//!   total + 0.1
//!   (CAST(quorate_decimal(quorate_decimal_add(total, '0.1')) AS TEXT) COLLATE decimal)
//! ```
//!
//! The cast and the collation let such a result compare and sort as the column does. So each
//! decimal is a column or *closed* like this. Only the operands of a calculation stay unclosed, so
//! that a quotient is not rounded before the end.

use quorate::schema::{TextType, Type};

use super::expressions::{Expression, Form};
use super::{Ty, Typer};
use crate::Error;
use crate::decimal::{COLLATION, Ending, Mode};
use crate::syntax::{ExprId, Kind, Span, quote_text};

impl Typer<'_, '_> {
    fn ending(&self) -> Ending {
        if self.around.mode == Mode::Strict { Ending::Strict } else { Ending::Lenient }
    }

    pub(super) fn closed(&mut self, value: Expression) -> Expression {
        if !matches!(value.form, Form::Unclosed) {
            return value;
        }
        // Its column may have other text, which a query can return as it is.
        let is_sure = self.is_calculation(value.id);
        self.enclose(value.span, if is_sure { self.ending() } else { Ending::Lenient });
        value.in_place(Ty::Decimal)
    }

    fn enclose(&mut self, span: Span, ending: Ending) {
        let (before, after) = enclosure(ending);
        self.has_decimals = true;
        self.edits.wrap(span, before, after);
    }

    /// The text around a number that makes it a closed decimal, and passes other values on.
    pub(super) fn enclosure(&mut self) -> (String, String) {
        self.has_decimals = true;
        enclosure(Ending::Lenient)
    }

    pub(super) fn enclose_leniently(&mut self, value: &Expression) {
        self.make_exact(value.id);
        self.enclose(value.span, Ending::Lenient);
    }

    /// Makes a closed decimal of any value.
    pub(super) fn enclose_value(&mut self, value: &Expression) {
        self.make_exact(value.id);
        self.enclose(value.span, self.ending());
    }

    /// Makes the text of a decimal of a value that gets its collation from another.
    pub(super) fn make_decimal(&mut self, value: &Expression) {
        if value.ty.is_decimal() || matches!(value.ty, Ty::Null) || self.is_truth(value) {
            return;
        }
        self.has_decimals = true;
        if let Some(digits) = self.digits(value.id) {
            return self.edits.replace(value.span, quote_text(&digits));
        }
        self.make_exact(value.id);
        self.edits.wrap(value.span, format!("CAST({}(", self.ending().function()), ") AS TEXT)");
    }

    /// `IS TRUE` is no comparison.
    pub(super) fn is_truth(&self, value: &Expression) -> bool {
        matches!(value.form, Form::Literal(at) if self.tree.tokens[at].kind == Kind::Word)
    }

    /// A calculation with a decimal among its unclosed operands.
    pub(super) fn calculate(&mut self, id: ExprId, operands: &[Expression]) -> (Ty, Form) {
        for operand in operands.iter().filter(|it| !it.ty.is_decimal()) {
            self.make_exact(operand.id);
            if self.around.mode == Mode::Strict {
                self.convert_operand(operand);
            }
        }
        self.use_exact_function(id, self.around.mode);
        (Ty::Decimal, Form::Unclosed)
    }

    /// A REAL column stays as it is, so that the calculation refuses it.
    fn convert_operand(&mut self, operand: &Expression) {
        let is_open = self.is_open(operand.id);
        if self.digits(operand.id).is_some() || is_open && self.is_calculation(operand.id) {
            return;
        }
        // Beside `id = 2.5`, SQLite puts that real in the place of an integer column.
        let is_integer = matches!(operand.ty.field_type(), Some(Type::Signed(_) | Type::Autoid));
        if is_integer && operand.is_stored() {
            self.edits.wrap(operand.span, "CAST(", "AS INTEGER)");
        } else if is_open
            || matches!(operand.ty, Ty::Given(_))
            || matches!(operand.ty.plain(), Ty::Integer)
        {
            self.call_on(operand.span, Ending::Strict.function());
        }
    }

    /// Makes decimals of all choices, if one is a decimal and none is other text.
    pub(super) fn choose_decimal(&mut self, all: &[Expression]) -> bool {
        let is_other = |it: &Expression| {
            let is_number = match it.form {
                Form::Literal(at) => TextType::Decimal.stored(&self.tree.name(at)).is_some(),
                _ => false,
            };
            !it.ty.is_decimal() && !is_number && matches!(it.ty.plain(), Ty::Text | Ty::Blob)
        };
        let is_decimal = all.iter().any(|it| it.ty.is_decimal()) && !all.iter().any(is_other);
        all.iter().filter(|_| is_decimal).for_each(|it| self.make_decimal(it));
        is_decimal
    }

    pub(super) fn refuse_inexact(&mut self, what: &str) {
        let text =
            format!("{what} would not be exact on a decimal. CAST the decimal AS REAL or INTEGER");
        self.has_decimals = true;
        self.refusal = Some(Error::refused(text));
    }

    /// True if the statement has the names of a table and of one of its decimal columns.
    pub(super) fn may_name_decimal(&self) -> bool {
        let names: std::collections::HashSet<String> =
            self.tree.names().map(|it| it.to_ascii_lowercase()).collect();
        let tables = names.iter().filter_map(|name| self.around.tables.find(name));
        let mut decimals = tables.flat_map(|it| &it.columns).filter(|it| it.is_decimal());
        decimals.any(|column| names.contains(&column.name.to_ascii_lowercase()))
    }
}

fn enclosure(ending: Ending) -> (String, String) {
    (format!("(CAST({}(", ending.function()), format!(") AS TEXT) COLLATE {COLLATION})"))
}
