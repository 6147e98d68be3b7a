//! Errors about values that do not fit the dictionary.
//!
//! Errors of DDL text live with the parser, errors of bytes in [`bytes`](crate::bytes).

use std::fmt::Write as _;

use thiserror::Error;

use crate::Value;

/// A value that does not fit its field. Nothing was changed.
///
/// `place` names the class and the path to the field, as in `Airport.position.lat`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ValueError {
    /// The value is of another type than the field.
    #[error("{}; nothing was changed", self.cause_text())]
    WrongType {
        /// The class and field.
        place: String,
        /// The type of the field, in DDL.
        expected: String,
        /// The value that was given.
        got: String,
    },
    /// A field of a record does not fit the application's type for it.
    #[error(
        "{}; nothing was changed. Make the application's type match the schema",
        self.cause_text()
    )]
    NotInProgram {
        /// The class and field.
        place: String,
        /// The application's type.
        expected: &'static str,
        /// The value that the record holds.
        got: String,
    },
    /// The number does not fit the type of the field.
    #[error("{}; nothing was changed", self.cause_text())]
    OutOfRange {
        /// The class and field.
        place: String,
        /// The type of the field, in DDL.
        expected: String,
        /// The value given.
        got: String,
    },
    /// Null for a field that is not nullable.
    #[error("{}; nothing was changed", self.cause_text())]
    NotNullable {
        /// The class and field.
        place: String,
        /// The type of the field, in DDL.
        expected: String,
    },
    /// More bytes than the field, or a record as a whole, can hold.
    #[error("{}; nothing was changed", self.cause_text())]
    TooLong {
        /// The class and field.
        place: String,
        /// The type of the field, in DDL, or the limit of a record.
        expected: String,
        /// How many bytes were given.
        got_bytes: usize,
    },
    /// The wrong number of values for the fields, array elements or key parts.
    #[error("{}; nothing was changed", self.cause_text())]
    WrongLength {
        /// The class, field or index.
        place: String,
        /// How many values are expected.
        expected: usize,
        /// How many were given.
        got: usize,
    },
    /// A number that is not a member of the enum.
    #[error("{}; nothing was changed", self.cause_text())]
    UnknownMember {
        /// The class and field.
        place: String,
        /// The name of the enum.
        expected: String,
        /// The value given.
        got: String,
    },
    /// The class has no field with this number or name.
    #[error("{}; nothing was changed", self.cause_text())]
    UnknownField {
        /// The class.
        class: String,
        /// The name of the field, or its number as `#n`.
        field: String,
    },
    /// A value for an `autoid` field, which only the class's counter fills.
    #[error(
        "{}; nothing was changed. Omit it (or pass 0 or null) on insert, and leave it unchanged on \
         update",
        self.cause_text()
    )]
    AutoidGiven {
        /// The class and field.
        place: String,
        /// The value given.
        got: String,
    },
    /// The value of an `autoid` field of a record that is not committed yet.
    #[error("{}. Read it after the commit", self.cause_text())]
    AutoidUnassigned {
        /// The class and field.
        place: String,
    },
    /// A value that fits its field, but not an index of that field.
    #[error("{}; nothing was changed", self.cause_text())]
    NotIndexable {
        /// The class and field.
        place: String,
        /// The name of the index.
        index: String,
        /// What the index takes, and what it got.
        problem: String,
    },
    /// A search that its index cannot answer.
    #[error("{}; nothing was changed", self.cause_text())]
    WrongSearch {
        /// The class and index.
        place: String,
        /// What is wrong with the search.
        problem: String,
    },
}

impl ValueError {
    /// The message without its outcome and its advice.
    #[doc(hidden)]
    pub fn cause_text(&self) -> String {
        match self {
            Self::WrongType { place, expected, got } => {
                format!("{place} is of type {expected} but got {got}")
            }
            Self::NotInProgram { place, expected, got } => {
                format!("{place} holds {got}, which cannot be read as {expected}")
            }
            Self::OutOfRange { place, expected, got } => {
                format!("{place}: {got} does not fit {expected}")
            }
            Self::NotNullable { place, expected } => {
                format!("{place} of type {expected} is not nullable but got null")
            }
            Self::TooLong { place, expected, got_bytes } => {
                format!("{place}: {got_bytes} bytes do not fit in {expected}")
            }
            Self::WrongLength { place, expected, got } => {
                format!("{place} takes {expected} values but got {got}")
            }
            Self::UnknownMember { place, expected, got } => {
                format!("{place}: {got} is not a member of enum {expected}")
            }
            Self::UnknownField { class, field } => format!("class {class} has no field {field}"),
            Self::AutoidGiven { place, got } => {
                format!("{place} is an autoid, which the database assigns, but got {got}")
            }
            Self::AutoidUnassigned { place } => {
                format!("{place} has no value until the record is committed")
            }
            Self::NotIndexable { place, index, problem } => {
                format!("{place} does not fit the index {index}: {problem}")
            }
            Self::WrongSearch { place, problem } => format!("{place}: {problem}"),
        }
    }
}

/// Where a value stands while it is encoded: turned into text only when there is an error.
#[derive(Clone, Copy)]
pub(crate) struct Site<'a> {
    parent: Option<&'a Site<'a>>,
    name: &'a str,
}

impl<'a> Site<'a> {
    pub(crate) fn root(name: &'a str) -> Self {
        Site { parent: None, name }
    }

    pub(crate) fn child(&'a self, name: &'a str) -> Site<'a> {
        Site { parent: Some(self), name }
    }

    /// The path from the class, separated by dots.
    pub(crate) fn path(&self) -> String {
        match self.parent {
            None => self.name.to_owned(),
            Some(parent) => {
                let mut path = parent.path();
                let _ = write!(path, ".{}", self.name);
                path
            }
        }
    }

    pub(crate) fn wrong_type(&self, expected: String, got: &Value) -> ValueError {
        ValueError::WrongType { place: self.path(), expected, got: got.describe() }
    }

    pub(crate) fn out_of_range(&self, expected: String, got: &Value) -> ValueError {
        ValueError::OutOfRange { place: self.path(), expected, got: got.describe() }
    }
}
