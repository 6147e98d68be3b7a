//! SQLite's statements and values behind a safe interface.
//!
//! rusqlite's statements borrow their connection and its rows borrow their statement, so a session
//! could keep neither in a cache with facts of its own. Connections are rusqlite's.
#![allow(unsafe_code)] // calls to a C library

mod right_joins;
mod row_values;

use std::borrow::Cow;
use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ptr::{self, NonNull};
use std::rc::Rc;
use std::slice;

use quorate::forks::floats::with_standard_floats;
use rusqlite::{Connection, ffi};

use crate::calendar::compare_instant_bytes;
use crate::hidden::plain_type;
use crate::syntax::{Edits, Tree, may_need_guards};
use crate::{Error, ErrorKind, SqlValue};

/// Adds the collation of dates. rusqlite's way would decode both texts for each comparison.
pub(crate) fn add_instant_collation(connection: &Connection) -> rusqlite::Result<()> {
    type Start = *const c_void;
    unsafe extern "C" fn compare(_: *mut c_void, m: c_int, a: Start, n: c_int, b: Start) -> c_int {
        // SAFETY: SQLite gives two texts with their lengths, valid during this call.
        let (a, b) = unsafe { (items(a.cast::<u8>(), m), items(b.cast::<u8>(), n)) };
        std::panic::catch_unwind(|| compare_instant_bytes(a, b) as c_int).unwrap_or(0)
    }
    // SAFETY: the connection is open, SQLite copies the name, and the function needs no state.
    let code = unsafe {
        let (db, name) = (connection.handle(), c"instant".as_ptr());
        ffi::sqlite3_create_collation_v2(
            db,
            name,
            ffi::SQLITE_UTF8,
            ptr::null_mut(),
            Some(compare),
            None,
        )
    };
    let failure = || rusqlite::Error::SqliteFailure(ffi::Error::new(code), None);
    (code == ffi::SQLITE_OK).then_some(()).ok_or_else(failure)
}

thread_local! {
    /// Set by the planner, which SQLite calls on the thread that compiles, for a plan that must not
    /// be offered the fields of a row value.
    pub(crate) static FEARS_ROW_VALUES: Cell<bool> = const { Cell::new(false) };
    /// Set likewise if a condition on a column is a `MATCH`.
    pub(crate) static HAS_MATCH: Cell<bool> = const { Cell::new(false) };
    /// Set likewise if no plan has taken a `MATCH`, so that SQLite calls its function.
    pub(crate) static CALLS_MATCH: Cell<bool> = const { Cell::new(false) };
    /// Set by the guard before the planner runs: the statement calls a function such as `random()`,
    /// so the other side of a condition may differ from row to row.
    pub(crate) static IS_VOLATILE: Cell<bool> = const { Cell::new(false) };
    /// Set by the guard if the statement that was compiled last may read a view.
    pub(crate) static READS_VIEW: Cell<bool> = const { Cell::new(false) };
}

/// Beside `c = 1` SQLite puts 1 for `c` in other conditions, but `MATCH` must see its column read.
/// This lasts for the connection, since SQLite may compile a statement again at any run.
fn stop_propagating_constants(connection: &Connection) {
    /// `SQLITE_PropagateConst` of the bundled SQLite. `derived.slt` fails if it changes.
    const MASK: u32 = 0x8000;
    // SAFETY: the connection is open, and the operation takes these two arguments.
    unsafe {
        ffi::sqlite3_test_control(ffi::SQLITE_TESTCTRL_OPTIMIZATIONS, connection.handle(), MASK)
    };
}

/// A compiled statement.
pub(crate) struct Statement {
    /// Valid until this is dropped.
    raw: NonNull<ffi::sqlite3_stmt>,
    connection: Rc<Connection>,
    pub(crate) parameters: usize,
    /// The names of the columns in the user's text, if another text was compiled.
    names: Vec<String>,
}

/// A column of a statement's result.
pub(crate) struct ResultColumn {
    pub(crate) name: String,
    pub(crate) declared_type: Option<String>,
    /// Schema, table and column, if the result is a column as it is.
    pub(crate) origin: Option<(String, String, String)>,
}

impl Statement {
    /// Compiles the first statement of `sql`; again for [`row_values`] and [`right_joins`].
    pub(crate) fn new(connection: &Rc<Connection>, sql: &str) -> Result<Statement, Error> {
        FEARS_ROW_VALUES.set(false);
        IS_VOLATILE.set(false);
        HAS_MATCH.set(false);
        Statement::compile(connection, sql)?.guarded(sql, true)
    }

    /// Applies [`right_joins`] to a statement that was just compiled from `sql`, and also
    /// [`row_values`] if it `may_read_classes`.
    pub(crate) fn guarded(mut self, sql: &str, may_read_classes: bool) -> Result<Statement, Error> {
        if !may_need_guards(sql) {
            return Ok(self);
        }
        let tree = Tree::parse(sql)?;
        let mut edits = Edits::new(&tree);
        let reads_view = READS_VIEW.get();
        if may_read_classes {
            row_values::hide(&tree, &mut edits, FEARS_ROW_VALUES.get(), HAS_MATCH.get());
        }
        let hidden = edits.len();
        if hidden > 0 {
            self = self.rewritten(&edits.apply())?;
        }
        right_joins::guard(&tree, &mut edits, reads_view);
        match (edits.len() > hidden).then(|| self.rewritten(&edits.apply())) {
            None => Ok(self),
            // `INDEXED BY` a partial index has no plan without the term.
            Some(Err(error)) if error.kind() == ErrorKind::Statement => Ok(self),
            Some(result) => result,
        }
    }

    /// As [`Statement::new`] for an edited text of this statement, whose names the columns keep.
    pub(crate) fn edited(&self, text: &str) -> Result<Statement, Error> {
        self.lend_names(Statement::new(&self.connection, text))
    }

    /// The same for a text that has its guards.
    fn rewritten(&self, text: &str) -> Result<Statement, Error> {
        self.lend_names(Statement::compile(&self.connection, text))
    }

    fn lend_names(&self, other: Result<Statement, Error>) -> Result<Statement, Error> {
        let mut other = other.map_err(|error| error.at(None))?;
        other.names = self.columns().into_iter().map(|column| column.name).collect();
        Ok(other)
    }

    fn compile(connection: &Rc<Connection>, sql: &str) -> Result<Statement, Error> {
        CALLS_MATCH.set(false);
        let statement = Statement::verbatim(connection, sql)?;
        if !CALLS_MATCH.get() {
            return Ok(statement);
        }
        stop_propagating_constants(connection);
        Statement::verbatim(connection, sql)
    }

    pub(crate) fn verbatim(connection: &Rc<Connection>, sql: &str) -> Result<Statement, Error> {
        READS_VIEW.set(false);
        let wrong = |message| Error::new(ErrorKind::Statement, message);
        let length = c_int::try_from(sql.len()).map_err(|_| wrong("the statement is too long"))?;
        let (mut raw, text) = (ptr::null_mut(), sql.as_ptr().cast());
        // SAFETY: the connection is open, and `text` has `length` bytes.
        let (code, offset) = unsafe {
            let db = connection.handle();
            let code = ffi::sqlite3_prepare_v2(db, text, length, &raw mut raw, ptr::null_mut());
            (code, ffi::sqlite3_error_offset(db))
        };
        if code != ffi::SQLITE_OK {
            let offset = usize::try_from(offset).ok().filter(|at| sql.is_char_boundary(*at));
            return Err(last_error(connection, code, ErrorKind::Statement).at(offset));
        }
        let raw = NonNull::new(raw).ok_or_else(|| wrong("incomplete input"))?;
        // SAFETY: the statement was just made.
        let parameters = unsafe { ffi::sqlite3_bind_parameter_count(raw.as_ptr()) } as usize;
        Ok(Statement { raw, connection: Rc::clone(connection), parameters, names: Vec::new() })
    }

    /// Binds a copy of the value to the parameter at a position from 0.
    #[inline]
    pub(crate) fn bind(&mut self, position: usize, value: &SqlValue<'_>) -> Result<(), Error> {
        let (raw, at, copy) = (self.raw.as_ptr(), position as c_int + 1, ffi::SQLITE_TRANSIENT());
        // SAFETY: the statement is valid, SQLite checks the position, and it copies the bytes, of
        // which there are as many as it is told.
        let code = unsafe {
            match value {
                SqlValue::Null => ffi::sqlite3_bind_null(raw, at),
                SqlValue::Integer(number) => ffi::sqlite3_bind_int64(raw, at, *number),
                SqlValue::Real(number) => ffi::sqlite3_bind_double(raw, at, *number),
                SqlValue::Text(text) => {
                    let (start, length) = parts(text.as_bytes());
                    ffi::sqlite3_bind_text64(raw, at, start, length, copy, ffi::SQLITE_UTF8 as u8)
                }
                SqlValue::Blob(bytes) => {
                    let (start, length) = parts(bytes);
                    ffi::sqlite3_bind_blob64(raw, at, start.cast(), length, copy)
                }
            }
        };
        match code {
            ffi::SQLITE_OK => Ok(()),
            code => Err(last_error(&self.connection, code, ErrorKind::Parameter)),
        }
    }

    /// Binds as many of the values as the statement has parameters.
    #[inline]
    pub(crate) fn bind_all(&mut self, values: &[SqlValue<'_>]) -> Result<(), Error> {
        let mut values = values.iter().take(self.parameters).enumerate();
        values.try_for_each(|(position, value)| self.bind(position, value))
    }

    /// Runs to the next row. False at the end.
    #[inline]
    pub(crate) fn step(&mut self) -> Result<bool, Error> {
        // SAFETY: the statement is valid, and `&mut self` shows that no value of it is borrowed.
        match with_standard_floats(|| unsafe { ffi::sqlite3_step(self.raw.as_ptr()) }) {
            ffi::SQLITE_ROW => Ok(true),
            ffi::SQLITE_DONE => Ok(false),
            code => Err(last_error(&self.connection, code, ErrorKind::Value)),
        }
    }

    /// Ends the run, and closes its cursors. An error was reported by `step` before.
    #[inline]
    pub(crate) fn reset(&mut self) {
        // SAFETY: as in `step`.
        unsafe { ffi::sqlite3_reset(self.raw.as_ptr()) };
    }

    /// Frees the copies of the parameters.
    pub(crate) fn unbind(&mut self) {
        // SAFETY: as in `step`.
        unsafe { ffi::sqlite3_clear_bindings(self.raw.as_ptr()) };
    }

    /// A value of the current row; NULL if there is no such row or column.
    #[inline]
    pub(crate) fn value(&self, column: usize) -> SqlValue<'_> {
        self.argument(column).value()
    }

    /// The same as SQLite has it.
    #[inline]
    pub(crate) fn argument(&self, column: usize) -> Argument<'_> {
        // SAFETY: the statement is valid, and SQLite gives a NULL value for a wrong column. The
        // value lasts until `step` or `reset`, which the borrow rules out. The connection has no
        // mutex, so its unprotected values are as good as protected ones.
        let raw = unsafe { ffi::sqlite3_column_value(self.raw.as_ptr(), column as c_int) };
        Argument(raw, PhantomData)
    }

    pub(crate) fn is_read_only(&self) -> bool {
        // SAFETY: the statement is valid.
        unsafe { ffi::sqlite3_stmt_readonly(self.raw.as_ptr()) != 0 }
    }

    pub(crate) fn parameter_names(&self) -> Vec<Option<String>> {
        // SAFETY: the statement is valid, and the name is null or lasts as long as it does.
        let name = |at| unsafe { text(ffi::sqlite3_bind_parameter_name(self.raw.as_ptr(), at)) };
        (1..=self.parameters as c_int).map(name).collect()
    }

    pub(crate) fn columns(&self) -> Vec<ResultColumn> {
        type Ask = unsafe extern "C" fn(*mut ffi::sqlite3_stmt, c_int) -> *const c_char;
        let raw = self.raw.as_ptr();
        let column = |at| {
            // SAFETY: the statement is valid, and each answer is null or lasts until the next call.
            let ask = |question: Ask| unsafe { text(question(raw, at)) };
            let origin = || {
                let schema = ask(ffi::sqlite3_column_database_name)?;
                let table = ask(ffi::sqlite3_column_table_name)?;
                Some((schema, table, ask(ffi::sqlite3_column_origin_name)?))
            };
            let (origin, mut declared_type) = (origin(), ask(ffi::sqlite3_column_decltype));
            if origin
                .as_ref()
                .is_some_and(|(schema, _, name)| schema == "main" && name.contains('.'))
            {
                declared_type = declared_type.map(|reported| plain_type(&reported).to_owned());
            }
            let name = self.names.get(at as usize).cloned();
            ResultColumn {
                name: name.or_else(|| ask(ffi::sqlite3_column_name)).unwrap_or_default(),
                declared_type,
                origin,
            }
        };
        (0..self.width() as c_int).map(column).collect()
    }

    /// How many columns its rows have.
    pub(crate) fn width(&self) -> usize {
        // SAFETY: the statement is valid.
        unsafe { ffi::sqlite3_column_count(self.raw.as_ptr()) as usize }
    }
}

impl Drop for Statement {
    fn drop(&mut self) {
        // SAFETY: the statement is valid and never used again; its connection is still open.
        unsafe { ffi::sqlite3_finalize(self.raw.as_ptr()) };
    }
}

/// A value of SQLite's that stays valid, with its bytes, for `'a`.
#[derive(Clone, Copy)]
#[repr(transparent)]
pub(crate) struct Argument<'a>(*mut ffi::sqlite3_value, PhantomData<&'a ()>);

impl<'a> Argument<'a> {
    /// # Safety
    ///
    /// `raw` is null, or a value that stays valid for `'a`.
    pub(crate) unsafe fn new(raw: *mut ffi::sqlite3_value) -> Option<Self> {
        (!raw.is_null()).then_some(Argument(raw, PhantomData))
    }

    /// Text that is not UTF-8 gets replacement characters.
    #[inline]
    pub(crate) fn value(self) -> SqlValue<'a> {
        // SAFETY: the value is valid, and is asked only for its own type, which converts nothing.
        unsafe {
            match ffi::sqlite3_value_type(self.0) {
                ffi::SQLITE_INTEGER => SqlValue::Integer(ffi::sqlite3_value_int64(self.0)),
                ffi::SQLITE_FLOAT => SqlValue::Real(ffi::sqlite3_value_double(self.0)),
                ffi::SQLITE_TEXT => SqlValue::Text(match std::str::from_utf8(self.bytes()) {
                    Ok(text) => Cow::Borrowed(text),
                    Err(_) => String::from_utf8_lossy(self.bytes()),
                }),
                ffi::SQLITE_BLOB => SqlValue::Blob(Cow::Borrowed(self.bytes())),
                _ => SqlValue::Null,
            }
        }
    }

    /// True for text that is not UTF-8, which a cast of a blob can make.
    pub(crate) fn is_broken_text(self) -> bool {
        matches!(self.value(), SqlValue::Text(Cow::Owned(_)))
    }

    /// The mark that the maker of the value has given it, or 0.
    pub(crate) fn subtype(self) -> u32 {
        // SAFETY: the value is valid.
        unsafe { ffi::sqlite3_value_subtype(self.0) }
    }

    /// The value after numeric affinity: a text that reads as a number becomes that number.
    pub(crate) fn with_numeric_affinity(self) -> SqlValue<'a> {
        // SAFETY: the value is valid. SQLite changes its type, and leaves its bytes where they are.
        unsafe { ffi::sqlite3_value_numeric_type(self.0) };
        self.value()
    }

    /// The number with which a numeric column is compared; none for another value.
    pub(crate) fn as_bound(self) -> Option<f64> {
        match self.with_numeric_affinity() {
            SqlValue::Integer(number) => Some(number as f64),
            SqlValue::Real(number) => Some(number),
            _ => None,
        }
    }

    /// As [`Argument::value`], but a real number as the text that SQLite writes for it.
    pub(crate) fn with_real_as_text(self) -> SqlValue<'a> {
        match self.value() {
            // SAFETY: the value is valid, and a number has lent no bytes. The text is null or ends
            // with NUL.
            SqlValue::Real(_) => unsafe { text(ffi::sqlite3_value_text(self.0).cast()) }.into(),
            value => value,
        }
    }

    /// Goes through the values of an `IN` that was asked for as a whole, until `each` says false.
    pub(crate) fn for_each_item(
        self,
        mut each: impl FnMut(Argument<'_>) -> bool,
    ) -> Result<(), Error> {
        let mut item = ptr::null_mut();
        // SAFETY: the value is valid; SQLite answers with an error if it is no such list.
        let mut code = unsafe { ffi::sqlite3_vtab_in_first(self.0, &raw mut item) };
        while code == ffi::SQLITE_OK && !item.is_null() && each(Argument(item, PhantomData)) {
            // SAFETY: as above. The item before cannot have left `each`.
            code = unsafe { ffi::sqlite3_vtab_in_next(self.0, &raw mut item) };
        }
        match code {
            ffi::SQLITE_OK | ffi::SQLITE_DONE => Ok(()),
            code => Err(Error::new(ErrorKind::Internal, format!("SQLite failed with code {code}"))),
        }
    }

    /// The bytes of a text or blob.
    #[inline]
    fn bytes(self) -> &'a [u8] {
        // SAFETY: the value is valid for `'a`. Asking a text or blob for its bytes moves nothing
        // that was given out before, and the pointer is null or has that many bytes.
        unsafe {
            // First, since it converts the text of a file in UTF-16.
            let length = ffi::sqlite3_value_bytes(self.0) as usize;
            let start = ffi::sqlite3_value_blob(self.0).cast::<u8>();
            if start.is_null() { &[] } else { slice::from_raw_parts(start, length) }
        }
    }
}

/// Bytes as SQLite takes them. The pointer of an empty slice leads nowhere, so it is replaced.
#[inline]
pub(crate) fn parts(bytes: &[u8]) -> (*const c_char, u64) {
    (if bytes.is_empty() { c"".as_ptr() } else { bytes.as_ptr().cast() }, bytes.len() as u64)
}

/// # Safety
///
/// `start` leads to `count` items that stay valid for `'a`, or `count` is 0.
#[inline]
pub(crate) unsafe fn items<'a, T>(start: *const T, count: c_int) -> &'a [T] {
    // SAFETY: the caller's promise.
    if count <= 0 { &[] } else { unsafe { slice::from_raw_parts(start, count as usize) } }
}

/// A copy of a C string.
///
/// # Safety
///
/// `start` is null, or leads to bytes that end with NUL.
pub(crate) unsafe fn text(start: *const c_char) -> Option<String> {
    // SAFETY: the caller's promise.
    (!start.is_null()).then(|| unsafe { CStr::from_ptr(start) }.to_string_lossy().into_owned())
}

#[cold]
fn last_error(connection: &Connection, code: c_int, otherwise: ErrorKind) -> Error {
    let kind = match code & 0xFF {
        ffi::SQLITE_INTERRUPT => return Error::interrupted(),
        ffi::SQLITE_CONSTRAINT => ErrorKind::Constraint,
        ffi::SQLITE_AUTH => ErrorKind::Refused,
        ffi::SQLITE_NOMEM => return crate::memory::exceeded(),
        ffi::SQLITE_INTERNAL | ffi::SQLITE_MISUSE => ErrorKind::Internal,
        _ => otherwise,
    };
    // SAFETY: the connection is open, and its message lasts until the next call.
    let message = unsafe { text(ffi::sqlite3_errmsg(connection.handle())) }.unwrap_or_default();
    // The message quotes the statement, whose control characters must not reach a terminal.
    let shown = |c: char| if c.is_control() { c.escape_debug().to_string() } else { c.into() };
    Error::new(kind, message.chars().map(shown).collect::<String>()).with_sqlite_code(code)
}

/// The error of a call that this library made for itself, with fixed text.
pub(crate) fn internal(error: rusqlite::Error) -> Error {
    if error.sqlite_error_code() == Some(rusqlite::ErrorCode::OutOfMemory) {
        return crate::memory::exceeded();
    }
    Error::new(ErrorKind::Internal, format!("SQLite failed: {error}"))
}
