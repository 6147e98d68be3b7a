//! The SQL functions that read the state of a session.
#![allow(unsafe_code)] // rusqlite wants each function to be `Send`

use std::rc::Rc;

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::{ToSqlOutput, Value, ValueRef};

use super::Context;
use crate::SqlValue;
use crate::tables::{STORED, TRUTH, stored, truth};

/// The context, for an SQL function, which rusqlite wants to be `Send`.
struct Owned(Rc<Context>);

// SAFETY: its one owner is a connection of the session, and moves with it: see `session::send`.
unsafe impl Send for Owned {}

impl Owned {
    fn stored(&self, call: &rusqlite::functions::Context<'_>) -> Option<Value> {
        let given = match call.get_raw(0) {
            ValueRef::Integer(number) => number.into(),
            ValueRef::Real(number) => number.into(),
            other => other.as_str().ok()?.into(),
        };
        let (tables, name) = (self.0.tables.borrow(), call.get_raw(2).as_str().ok()?);
        let table = tables.get(call.get_raw(1).as_str().ok()?)?;
        Some(match stored(table, table.columns.iter().find(|it| it.name == name)?, &given)? {
            SqlValue::Null => Value::Null,
            SqlValue::Integer(number) => number.into(),
            SqlValue::Real(number) => number.into(),
            SqlValue::Text(text) => text.into_owned().into(),
            SqlValue::Blob(bytes) => bytes.into_owned().into(),
        })
    }

    fn last_insert_rowid(&self) -> rusqlite::Result<i64> {
        self.0.last_insert_rowid().map_err(|error| {
            let message = error.to_string();
            self.0.failure.replace(Some(error));
            rusqlite::Error::UserFunctionError(message.into())
        })
    }
}

pub(crate) fn add_conversions(
    connection: &Connection,
    context: &Rc<Context>,
) -> rusqlite::Result<()> {
    let owned = Owned(Rc::clone(context));
    let flags = FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_UTF8;
    connection.create_scalar_function(TRUTH, 1, flags, |call| {
        let number = call.get_raw(0).as_str().ok().and_then(truth);
        Ok(number.map_or(ToSqlOutput::Arg(0), ToSqlOutput::from))
    })?;
    connection.create_scalar_function(STORED, 3, flags, move |call| {
        Ok(owned.stored(call).map_or(ToSqlOutput::Arg(0), ToSqlOutput::Owned))
    })
}

/// Replaces SQLite's `last_insert_rowid()`, which knows nothing of classes, and adds the functions
/// that only edited statements call.
pub(crate) fn add_session_functions(
    connection: &Connection,
    context: &Rc<Context>,
) -> rusqlite::Result<()> {
    add_conversions(connection, context)?;
    crate::packed::add_function(connection)?;
    let (owned, flags) = (Owned(Rc::clone(context)), FunctionFlags::SQLITE_UTF8);
    connection
        .create_scalar_function("last_insert_rowid", 0, flags, move |_| owned.last_insert_rowid())
}
