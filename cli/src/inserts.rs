//! Inserting the rows of an import, in the command's own database or at a node.

use quorate::message::Message;
use quorate::released_texts::autoid_cause;
use quorate::schema::{ClassDef, ClassId, FieldDef, IndexDef, IndexKind, Type};
use quorate::{Dictionary, Error, Handle, Transaction, Value};
use serde::{Deserialize, Serialize};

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
    pub(crate) cause: String,
    /// For a row that stops the import.
    pub(crate) whole: String,
}

/// An error after which no other row would fit either.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fatal {
    #[error("{0}")]
    Key(String),
    #[error(transparent)]
    Engine(Error),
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
    ) -> Result<Result<Handle, BadRow>, Fatal> {
        let autoid = self.autoid.map(|at| values.remove(at).1);
        let number = self.key.as_ref().map(|key| key.fill(&mut values)).transpose();
        let number = number.map_err(Fatal::Key)?;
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
            Err(error) => Err(Fatal::Engine(error)),
        }
    }
}

impl BadRow {
    pub(crate) fn at_line(self, line: u64) -> BadRow {
        BadRow { cause: at_line(line, &self.cause), whole: at_line(line, &self.whole) }
    }
}

impl From<Message> for BadRow {
    fn from(message: Message) -> Self {
        Self { whole: message.to_string(), cause: message.cause }
    }
}

pub(crate) fn at_line(line: u64, why: &dyn std::fmt::Display) -> String {
    format!("line {line}: {why}")
}

/// True if a node can read and write the table for a command that has no copy. A reference is
/// written as a key of another record, and a `local` class is the command's own.
pub(crate) fn is_streamed(dictionary: &Dictionary, class: &ClassDef) -> bool {
    let refers = |field: &FieldDef| refers_to(dictionary, &field.ty, None);
    !class.local && !class.fields.iter().any(refers)
}

/// Whether values of a type can refer to records of a class, or without one of any.
pub(crate) fn refers_to(dictionary: &Dictionary, ty: &Type, class: Option<ClassId>) -> bool {
    match ty {
        Type::Ref(target) => class.is_none_or(|class| class == *target),
        Type::Vector(item) | Type::Array(item, _) => refers_to(dictionary, item, class),
        Type::Struct(id) => {
            let fields = &dictionary.structs()[id.0 as usize].fields;
            fields.iter().any(|field| refers_to(dictionary, &field.ty, class))
        }
        _ => false,
    }
}

/// The index and the field of SQL's `INTEGER PRIMARY KEY`, which numbers rows that have no key.
pub(crate) fn numbered(class: &ClassDef) -> Option<(&IndexDef, &FieldDef)> {
    let index = class.index("primary_key").filter(|it| it.unique && it.kind == IndexKind::Tree)?;
    let [part] = &index.parts[..] else { return None };
    let field = &class.fields[part.path[0].0 as usize];
    matches!(field.ty, Type::Signed(_) | Type::Unsigned(_)).then_some((index, field))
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
