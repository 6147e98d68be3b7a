//! The feature `sql`: a session together with the rows that borrow it.

use std::ffi::{CString, c_char};
use std::ptr::NonNull;

use quorate::schema::KeyPart;
use quorate::{Connection, Database};
use quorate_sql::{Error, ErrorKind, Rows, SqlValue};

use crate::border::roomy;
use crate::pointers::Out;
use crate::results::*;
use crate::sql::SqlResult;
use crate::transactions::Receipt;
use crate::values::{CValue, Input, QUORATE_BYTES, QUORATE_DOUBLE, QUORATE_SIGNED, QUORATE_TEXT};

pub(crate) struct Session {
    /// From `Box::leak`, because `rows` borrows it.
    inner: NonNull<quorate_sql::Session>,
    rows: Option<Rows<'static>>,
    row: Vec<SqlValue<'static>>,
    names: Vec<CString>,
    pointers: Vec<*const c_char>,
    /// The session keeps its node alive, so `quorate_close` must count it.
    _counted: Connection,
}

// SAFETY: it owns all that its pointers lead to, and that may move between threads.
unsafe impl Send for Session {}

impl Session {
    pub(crate) fn new(database: &Database) -> Answer<Session> {
        let _counted = database.connect().map_err(quorate::Error::from)?;
        let inner = Box::leak(Box::new(quorate_sql::Session::new(database)?)).into();
        let (rows, row, names, pointers) = Default::default();
        Ok(Session { inner, rows, row, names, pointers, _counted })
    }

    /// Ends the rows. The result must be gone, or in `rows`, before the next call of this.
    fn idle(&mut self) -> &'static mut quorate_sql::Session {
        self.rows = None;
        // SAFETY: nothing borrows it now, and it lives until `drop`.
        unsafe { self.inner.as_mut() }
    }

    /// Bad input too ends the old rows, and tells whether a transaction is open.
    pub(crate) fn run(&mut self, input: Answer<(&str, &[CValue])>, out: &Out<SqlResult>) -> Answer {
        // The arguments may point into the old row.
        let _old = std::mem::take(&mut self.row);
        let ran = input.and_then(|(text, values)| {
            let values = values.iter().map(parameter).collect::<Answer<Vec<_>>>()?;
            roomy(|| Ok(self.idle().query(text, &values).map(|rows| self.rows = Some(rows))))
        });
        let rows = self.rows.as_ref().filter(|_| ran.is_ok());
        self.names = rows.iter().flat_map(|it| it.columns()).map(|it| for_c(&it.name)).collect();
        self.pointers = self.names.iter().map(|name| name.as_ptr()).collect();
        let (columns, names) = (self.pointers.len(), self.pointers.as_ptr());
        let changed_rows = rows.and_then(Rows::changed_rows).unwrap_or(0);
        let session = if let Some(rows) = rows { rows.session() } else { self.idle() };
        let receipt = match ran.as_ref().ok().and_then(|ran| ran.as_ref().err()?.engine()) {
            Some(quorate::Error::Commit(error)) => Receipt::of(Err(error)),
            _ => Receipt::new(session.last_commit().map_or(0, |index| index.0), None),
        };
        let in_transaction = session.in_transaction().into();
        out.set(SqlResult { columns, names, changed_rows, receipt, in_transaction });
        Ok(ran?.map(|()| QUORATE_OK)?)
    }

    pub(crate) fn step(&mut self) -> Answer {
        self.row.clear();
        let none =
            || Failure::misuse("no statement is running").advise("Call quorate_sql_run first");
        let stepped = roomy(|| {
            let this = &mut *self;
            let Some(row) = this.rows.as_mut().ok_or_else(none)?.next()? else {
                return Ok(QUORATE_END);
            };
            this.row.extend(row.values().map(SqlValue::into_owned));
            Ok(QUORATE_OK)
        });
        // A later step must not look like the regular end.
        stepped.inspect_err(|_| self.rows = None)
    }

    pub(crate) fn column(&self, column: usize) -> Answer<CValue> {
        let missing = || match self.row.len() {
            0 => Failure::misuse("there is no current row").advise("Call quorate_sql_step first"),
            count => {
                Failure::misuse(format_args!("there is no column {column} in a row of {count}"))
            }
        };
        Ok(match self.row.get(column).ok_or_else(missing)? {
            SqlValue::Null => CValue::null(),
            SqlValue::Integer(number) => CValue::number(QUORATE_SIGNED, *number as u64),
            SqlValue::Real(number) => CValue::number(QUORATE_DOUBLE, number.to_bits()),
            SqlValue::Text(text) => CValue::borrowed(QUORATE_TEXT, text.as_bytes()),
            SqlValue::Blob(bytes) => CValue::borrowed(QUORATE_BYTES, bytes),
        })
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.rows = None;
        // SAFETY: it is from `Box::leak`, and nothing borrows it.
        drop(unsafe { Box::from_raw(self.inner.as_ptr()) });
    }
}

fn parameter(value: &CValue) -> Answer<SqlValue<'_>> {
    Ok(match value.input("values")? {
        Input::Plain(KeyPart::Null) => SqlValue::Null,
        Input::Plain(KeyPart::Boolean(truth)) => SqlValue::Integer(truth.into()),
        Input::Plain(KeyPart::Signed(number)) => SqlValue::Integer(number),
        Input::Plain(KeyPart::Unsigned(number)) => number.into(),
        Input::Plain(KeyPart::Double(number)) => SqlValue::Real(number),
        Input::Plain(KeyPart::Text(text)) => SqlValue::Text(text.into()),
        Input::Plain(KeyPart::Bytes(bytes)) => SqlValue::Blob(bytes.into()),
        _ => return Err(Failure::value("SQL accepts only null, numbers, text and bytes")),
    })
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let code = match error.kind() {
            ErrorKind::Statement => QUORATE_BAD_SQL,
            ErrorKind::Parameter | ErrorKind::Value => QUORATE_BAD_VALUE,
            ErrorKind::Constraint => QUORATE_CONSTRAINT,
            ErrorKind::Refused => QUORATE_UNSUPPORTED,
            ErrorKind::Transaction => QUORATE_MISUSE,
            ErrorKind::Conflict => QUORATE_CONFLICT,
            ErrorKind::NoQuorum => error.engine().map_or(QUORATE_NO_QUORUM, code_of),
            ErrorKind::InDoubt => QUORATE_IN_DOUBT,
            ErrorKind::Schema => QUORATE_BAD_SCHEMA,
            ErrorKind::Memory => QUORATE_TOO_LARGE,
            ErrorKind::Internal => QUORATE_INTERNAL,
            _ => error.engine().map_or(QUORATE_REJECTED, code_of),
        };
        Failure::new(code, error)
    }
}
