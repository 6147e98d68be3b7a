//! Comparisons of a boolean with a column of text. It never converts values for another type.
//!
//! A write takes `'01'` for true, and so does SQLite's `text = flag`, where the affinity of `flag`
//! makes a number of the text. But the boolean has no affinity in `text IN (flag)` or in
//! `text = max(flag)`. There SQLite makes text of it, and finds only `'1'`.
//!
//! So only words such as `'true'` are converted in such a comparison. The column keeps its affinity
//! by a `CAST`, and SQLite's own rules decide about digits.

use quorate::schema::Type;

use super::expressions::Expression;
use super::{Ty, Typer};
use crate::SqlValue;
use crate::tables::{TRUTH, truth};

pub(super) fn is_boolean(ty: &Ty) -> bool {
    ty.field_type() == Some(&Type::Boolean)
}

/// The text around a value that converts it if it is a word.
pub(super) fn word_conversion(has_text_affinity: bool) -> (String, String) {
    match has_text_affinity {
        true => (format!("CAST({TRUTH}("), ") AS TEXT)".to_owned()),
        false => (format!("{TRUTH}("), ")".to_owned()),
    }
}

impl Typer<'_, '_> {
    /// True if the affinity of text may decide how `left` is compared with each of `rights`.
    pub(super) fn may_compare_as_text(&self, left: &Expression, rights: &[&Expression]) -> bool {
        match rights {
            [right] if self.is_boolean_column(left) || self.is_boolean_column(right) => false,
            _ => self.has_text_affinity(left) || rights.iter().all(|it| self.has_text_affinity(it)),
        }
    }

    /// True for a boolean that brings its own affinity to a comparison.
    pub(super) fn is_boolean_column(&self, value: &Expression) -> bool {
        value.is_column() && is_boolean(&value.ty) && !self.bindings.notes[value.id.0].is_listed
    }

    pub(super) fn has_text_affinity(&self, value: &Expression) -> bool {
        let note = &self.bindings.notes[value.id.0];
        note.has_text_affinity && !note.is_listed && matches!(value.ty.plain(), Ty::Text)
    }

    /// A literal stays one, because the planner looks at its value.
    pub(super) fn convert_word(&mut self, value: &Expression) {
        if let Some(SqlValue::Text(text)) = self.literal(value) {
            if let Some(number) = truth(&text) {
                self.edits.replace(value.span, number.to_string());
            }
        } else {
            let (before, after) = word_conversion(self.has_text_affinity(value));
            self.edits.wrap(value.span, before, after);
        }
    }
}
