//! The functions for SQL. They exist in each build; `session` does their work.

use std::ffi::{c_char, c_int};

use crate::border::{border, roomy};
use crate::database::Db;
use crate::objects::{Given, Object, create, making, object};
use crate::pointers::{Out, array, string};
use crate::results::{Answer, QUORATE_OK};
use crate::session::Session;
use crate::transactions::Receipt;
use crate::values::CValue;

/// A connection for SQL. It runs one statement at a time.
pub struct Sql(Box<Session>);

impl Object for Sql {
    const NAME: &'static str = "quorate_sql";
}

/// What is known of a statement before its rows.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub struct SqlResult {
    pub(crate) columns: usize,
    /// The names of the columns, valid until the next statement.
    pub(crate) names: *const *const c_char,
    pub(crate) changed_rows: u64,
    /// The log index of the connection's last commit, or the id after `QUORATE_IN_DOUBT`.
    pub(crate) receipt: Receipt,
    /// Not 0 if a transaction of BEGIN is still open, also after an error.
    pub(crate) in_transaction: u32,
}

unsafe fn session(sql: *mut Sql) -> Answer<Given<Sql>> {
    #[cfg(not(feature = "sql"))]
    crate::absent::lacks::<()>("sql")?;
    // SAFETY: the rules.
    unsafe { object(sql) }
}

/// Makes a connection for SQL. Outside of BEGIN each statement is a transaction of its own.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_sql_open(db: *mut Db, sql: *mut *mut Sql) -> c_int {
    // SAFETY: the rules.
    unsafe {
        making(sql, || {
            let db = object(db)?.shared()?;
            roomy(|| Session::new(&db.database).map(Box::new)).map(|new| create(|_| Sql(new)))
        })
    }
}

/// Prepares one statement, binds copies of `count` values to its parameters, and runs it. A recent
/// text is not compiled again. The rows of the statement before end. `result` may be null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_sql_run(
    sql: *mut Sql,
    statement: *const c_char,
    values: *const CValue,
    count: usize,
    result: *mut SqlResult,
) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe {
        let result = Out::optional(result);
        result.set(SqlResult::default());
        let (text, values) = (string(statement, "statement"), array(values, count, "values"));
        session(sql)?.with(|sql| sql.0.run(text.and_then(|text| Ok((text, values?))), &result))
    })
}

/// Moves to the statement's next row, or gives `QUORATE_END`. Until then it holds its snapshot.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_sql_step(sql: *mut Sql) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe { session(sql) }?.with(|sql| sql.0.step()))
}

/// Reads a column of the row, from 0: null, signed, double, text or bytes. The value is valid until
/// the next step or statement.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_sql_column(
    sql: *mut Sql,
    column: usize,
    value: *mut CValue,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (sql, value) = unsafe { (session(sql), Out::new(value, "value")?) };
        value.set(CValue::null());
        value.set(sql?.with(|sql| sql.0.column(column))?);
        Ok(QUORATE_OK)
    })
}

/// Closes a connection for SQL, and rolls its open transaction back.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_sql_close(sql: *mut Sql) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let sql = unsafe { session(sql) }?;
        roomy(|| sql.close().map(|_| QUORATE_OK))
    })
}
