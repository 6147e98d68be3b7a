//! Inserting the rows of an import, in the command's own database or at a node.

use quorate::message::Message;
use quorate::released_texts::autoid_cause;
use quorate::schema::{FieldDef, Type};
use quorate::{Error, Handle, Transaction, Value};
use serde::{Deserialize, Serialize};

use super::numbered;

/// Inserts rows with the same fields into one transaction.
pub(crate) struct Inserter<'a, 't> {
    transaction: &'a Transaction<'t>,
    table: &'a str,
    key: Option<Key<'t>>,
    /// The position of the autoid among the fields.
    autoid: Option<usize>,
}

/// Why a row does not fit.
#[derive(Serialize, Deserialize)]
pub(crate) struct BadRow {
    /// For a row that is skipped, where advice would mislead.
    pub(super) cause: String,
    /// For a row that stops the import.
    pub(super) whole: String,
}

impl<'a, 't> Inserter<'a, 't> {
    pub(crate) fn new(
        transaction: &'a Transaction<'t>,
        table: &'a str,
        fields: &[&FieldDef],
    ) -> Result<Self, String> {
        let key = Key::of(transaction, table)?;
        let autoid = fields.iter().position(|field| field.ty == Type::Autoid);
        Ok(Inserter { transaction, table, key, autoid })
    }

    /// Inserts a row. The inner error is the row's own, so other rows may still fit.
    pub(crate) fn insert(
        &mut self,
        mut values: Vec<(&'t str, Value)>,
    ) -> Result<Result<Handle, BadRow>, String> {
        let autoid = self.autoid.map(|at| values.remove(at).1);
        let number = self.key.as_ref().map(|key| key.fill(&mut values)).transpose()?;
        let inserted = match autoid {
            Some(Value::Unsigned(autoid)) => {
                self.transaction.insert_with_autoid(self.table, autoid, &values)
            }
            _ => self.transaction.insert_values(self.table, &values),
        };
        match inserted {
            Ok(handle) => {
                if let Some(key) = &mut self.key {
                    key.greatest = key.greatest.max(number);
                }
                Ok(Ok(handle))
            }
            Err(Error::UniqueViolation { index, key, .. }) => {
                let cause = format!("duplicate key {key} in the unique index {index}");
                Ok(Err(Message::new(cause).into()))
            }
            Err(Error::Value(error)) => {
                Ok(Err(BadRow { cause: error.cause_text(), whole: error.to_string() }))
            }
            Err(Error::AutoidRefused { class, reason }) => {
                let told = |reason: &str| {
                    Error::AutoidRefused { class: class.clone(), reason: reason.into() }.to_string()
                };
                Ok(Err(BadRow { cause: told(autoid_cause(&reason)), whole: told(&reason) }))
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

impl BadRow {
    pub(super) fn at_line(self, line: u64) -> BadRow {
        BadRow { cause: at_line(line, &self.cause), whole: at_line(line, &self.whole) }
    }
}

impl From<Message> for BadRow {
    fn from(message: Message) -> Self {
        Self { whole: message.to_string(), cause: message.cause }
    }
}

pub(super) fn at_line(line: u64, why: &str) -> String {
    format!("line {line}: {why}")
}

/// An `INTEGER PRIMARY KEY`. A row without one gets the greatest plus one, as in `INSERT`.
struct Key<'t> {
    field: &'t FieldDef,
    greatest: Option<i128>,
}

impl<'t> Key<'t> {
    fn of(transaction: &Transaction<'t>, table: &str) -> Result<Option<Key<'t>>, String> {
        let class = transaction.dictionary().class_by_name(table);
        let Some((index, field)) = class.and_then(numbered) else { return Ok(None) };
        let mut cursor = transaction.cursor(table, &index.name).map_err(|why| why.to_string())?;
        let part = &index.parts[0];
        let last = if part.descending { cursor.first() } else { cursor.last() };
        let greatest = last.and_then(|(_, record)| integer(&record.view().value(part.path[0])));
        Ok(Some(Key { field, greatest }))
    }

    /// Adds the key to the values of a row if they lack it, and returns it.
    fn fill(&self, values: &mut Vec<(&'t str, Value)>) -> Result<i128, String> {
        let name = self.field.name.as_str();
        let given = values.iter().find(|(field, _)| *field == name);
        if let Some(given) = given.and_then(|(_, value)| integer(value)) {
            return Ok(given);
        }
        let next = self.greatest.unwrap_or(0) + 1;
        let value = match self.field.ty {
            Type::Signed(_) => next.try_into().map(Value::Signed),
            _ => next.try_into().map(Value::Unsigned),
        };
        let value = value.map_err(|_| {
            format!("cannot generate a value for {name}: the maximum has been reached")
        })?;
        values.retain(|(field, _)| *field != name);
        values.push((name, value));
        Ok(next)
    }
}

fn integer(value: &Value) -> Option<i128> {
    match value {
        Value::Signed(number) => Some((*number).into()),
        Value::Unsigned(number) => Some((*number).into()),
        _ => None,
    }
}
