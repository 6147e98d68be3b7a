//! The callbacks by which SQLite reaches a class: a virtual table.
//!
//! Each class is a module of its own, whose table has the module's name and is in no schema. So no
//! ROLLBACK can undo its declaration. The module has no callbacks for transactions: SQLite would
//! tell only of those that write, and the session begins and ends all of them itself.
//!
//! Every callback that runs more than a field access does so inside [`Binding::run`], so that no
//! panic reaches C. SQLite calls them one at a time, with pointers that they made before.
#![allow(unsafe_code)] // callbacks of a C library

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::{mem, ptr};

use quorate::schema::Type;
use rusqlite::{Connection, ffi};

use crate::access::Operator;
use crate::calendar::plain_date;
use crate::context::Context;
use crate::filter::Check;
use crate::plan::{self, Choice, Condition, Request, Survey, nearest};
use crate::rowid::unless_refused;
use crate::sqlite::{
    Argument, CALLS_MATCH, FEARS_ROW_VALUES, HAS_MATCH, IS_VOLATILE, internal, items, parts, text,
};
use crate::tables::keys::Key;
use crate::tables::matcher::Matcher;
use crate::tables::spot::Form;
use crate::tables::{Table, Tables};
use crate::walk::{Cursor, Search, Walk};
use crate::write;
use crate::{Error, ErrorKind, SqlValue, hidden, matching};

#[derive(Clone)]
struct Binding {
    context: Rc<Context>,
    table: Rc<Table>,
}

#[repr(C)]
struct VirtualTable {
    base: ffi::sqlite3_vtab,
    binding: Binding,
}

#[repr(C)]
struct VirtualCursor {
    base: ffi::sqlite3_vtab_cursor,
    binding: Binding,
    cursor: Cursor,
    is_at_end: bool,
}

/// Set in the number of a plan whose statement uses the autoid of the table.
const READS_AUTOID: c_int = 1 << 30;
/// Under this constraint SQLite's sorter keeps few rows, while groups would keep all.
const LIMIT: u8 = ffi::SQLITE_INDEX_CONSTRAINT_LIMIT as u8;
const EQUAL: u8 = ffi::SQLITE_INDEX_CONSTRAINT_EQ as u8;
/// The subtype of a value that comes straight from the column in [`Table::last_read`].
const MATCHABLE: u32 = b'M' as u32;

static MODULE: ffi::sqlite3_module = ffi::sqlite3_module {
    iVersion: 1,
    xConnect: Some(connect),
    xBestIndex: Some(best_index),
    xDisconnect: Some(disconnect),
    xOpen: Some(open),
    xClose: Some(close),
    xFilter: Some(filter),
    xNext: Some(next),
    xEof: Some(is_at_end),
    xColumn: Some(column),
    xRowid: Some(rowid),
    xUpdate: Some(update),
    xFindFunction: Some(find_function),
    // SAFETY: the other fields are optional functions, and zero is none.
    ..unsafe { mem::zeroed() }
};

pub(crate) static READ_ONLY: ffi::sqlite3_module = ffi::sqlite3_module { xUpdate: None, ..MODULE };

/// Makes these the virtual tables of the connection, in place of all that it had: also those that
/// SQLite brings for full text and statistics. It registers `json_each` anew when that is used.
pub(crate) fn declare(
    connection: &Connection,
    context: &Rc<Context>,
    tables: &Tables,
) -> Result<(), Error> {
    drop_modules(connection);
    hidden::create_collations(connection).map_err(internal)?;
    for function in &tables.functions {
        set_module(connection, context, function, Some(&READ_ONLY))?;
    }
    tables.all.iter().try_for_each(|table| set_module(connection, context, table, Some(&MODULE)))
}

/// Takes all modules of virtual tables from a connection.
pub fn drop_modules(connection: &Connection) {
    // SAFETY: the connection is open. A module that is in use lives on by its count of references.
    unsafe { ffi::sqlite3_drop_modules(connection.handle(), ptr::null_mut()) };
}

/// Declares one table, or without a module takes it away.
pub(crate) fn set_module(
    connection: &Connection,
    context: &Rc<Context>,
    table: &Rc<Table>,
    module: Option<&'static ffi::sqlite3_module>,
) -> Result<(), Error> {
    let name = CString::new(table.name.as_str()).expect("names of classes have no NUL");
    // SAFETY: SQLite copies the name, and gives the binding to `free` once, also on failure.
    let code = unsafe {
        let (db, name) = (connection.handle(), name.as_ptr());
        if let Some(module) = module {
            let binding = Binding { context: Rc::clone(context), table: Rc::clone(table) };
            let binding = Box::into_raw(Box::new(binding)).cast();
            ffi::sqlite3_create_module_v2(db, name, module, binding, Some(free))
        } else {
            ffi::sqlite3_create_module_v2(db, name, ptr::null(), ptr::null_mut(), None)
        }
    };
    if code != ffi::SQLITE_OK {
        return Err(Error::new(ErrorKind::Internal, format!("SQLite failed with code {code}")));
    }
    Ok(())
}

impl Binding {
    /// Runs the body of a callback, and keeps its error or panic for the session.
    #[inline]
    fn run(&self, body: impl FnOnce() -> Result<(), Error>) -> c_int {
        match catch_unwind(AssertUnwindSafe(body)) {
            Ok(Ok(())) => ffi::SQLITE_OK,
            Ok(Err(error)) => self.fail(error),
            Err(panic) => {
                let said = panic.downcast_ref::<String>().map(String::as_str);
                let said = said.or(panic.downcast_ref::<&str>().copied()).unwrap_or("a panic");
                let message = format!(
                    "the statement failed with an internal error and changed nothing: {said}"
                );
                self.fail(Error::new(ErrorKind::Internal, message))
            }
        }
    }

    fn condition(
        &self,
        position: usize,
        column: usize,
        operator: Operator,
        collation: String,
        value: Option<Argument<'_>>,
    ) -> Condition {
        let (dictionary, field) = (&self.table.dictionary, self.table.columns.get(column));
        let is_constant = value.is_some()
            || matches!(operator, Operator::In | Operator::IsNull | Operator::NotNull)
            || field.is_some_and(|field| self.context.planning.borrow().has_parameter_for(field));
        let (is_exact, literal) = match (field.filter(|field| Key::fits(field)), value) {
            (Some(_), _) if operator == Operator::IsNull => (false, Some(Check::Null)),
            _ if operator == Operator::NotNull => (false, None),
            (Some(field), Some(value)) => (
                Check::is_exact(dictionary, &field.ty, (operator, value)),
                Check::new(dictionary, &field.ty, (operator, value), false).ok().flatten(),
            ),
            _ => (false, None),
        };
        let is_volatile = IS_VOLATILE.get();
        let mut condition = Condition {
            position,
            column,
            operator,
            collation,
            literal,
            is_exact,
            is_constant,
            is_volatile,
            is_moved: false,
        };
        plan::move_to_twin(&self.table, &mut condition);
        condition
    }

    /// A column of the cursor's row. A pending autoid is taken now.
    #[inline]
    fn column<'a>(&'a self, cursor: &'a Cursor, at: usize) -> Result<SqlValue<'a>, Error> {
        let Binding { context, table } = self;
        let (value, handle) =
            cursor.with_dependent(|_, walk| (walk.column(table, at), walk.handle()));
        match (value, handle) {
            (SqlValue::Null, Some(handle))
                if table.row_key == Some(at)
                    && table.class().autoid.is_some()
                    && context.needs_autoids() =>
            {
                Ok(unless_refused(context.early_autoid(handle))?.into())
            }
            (value, _) => Ok(value),
        }
    }

    #[cold]
    fn fail(&self, error: Error) -> c_int {
        if let Ok(mut failure) = self.context.failure.try_borrow_mut() {
            *failure = Some(error);
        }
        ffi::SQLITE_ERROR
    }
}

/// Drops a box that SQLite has given back.
///
/// # Safety
///
/// `raw` came from `Box::into_raw`, and is not used again.
unsafe fn release<T>(raw: *mut T) -> c_int {
    // SAFETY: the caller's promise.
    let boxed = unsafe { Box::from_raw(raw) };
    catch_unwind(AssertUnwindSafe(|| drop(boxed))).map_or(ffi::SQLITE_ERROR, |()| ffi::SQLITE_OK)
}

unsafe extern "C" fn free(binding: *mut c_void) {
    // SAFETY: `set_module` made the box, and SQLite is done with the module.
    unsafe { release(binding.cast::<Binding>()) };
}

unsafe extern "C" fn connect(
    db: *mut ffi::sqlite3,
    binding: *mut c_void,
    _count: c_int,
    _arguments: *const *const c_char,
    out: *mut *mut ffi::sqlite3_vtab,
    _message: *mut *mut c_char,
) -> c_int {
    // SAFETY: this is the binding that `set_module` gave with the module.
    let binding = unsafe { &*binding.cast::<Binding>() };
    binding.run(|| {
        let declaration = CString::new(binding.table.declaration()).expect("names have no NUL");
        // SAFETY: this is the place to call it; the message lasts until the next call.
        unsafe {
            if ffi::sqlite3_declare_vtab(db, declaration.as_ptr()) != ffi::SQLITE_OK {
                let why = text(ffi::sqlite3_errmsg(db)).unwrap_or_default();
                return Err(Error::refused(format!(
                    "cannot use {} as a table: {why}",
                    binding.table.name
                )));
            }
        }
        // SAFETY: SQLite wants the base zeroed, and `out` is its place for the table.
        unsafe {
            let table = VirtualTable { base: mem::zeroed(), binding: binding.clone() };
            *out = Box::into_raw(Box::new(table)).cast();
        }
        Ok(())
    })
}

unsafe extern "C" fn disconnect(table: *mut ffi::sqlite3_vtab) -> c_int {
    // SAFETY: `connect` made the box, and SQLite is done with it.
    unsafe { release(table.cast::<VirtualTable>()) }
}

/// Leaves it to SQLite to sort, and to judge ranges of text.
fn leave_order_of_text(request: &mut Request, table: &Table) {
    request.conditions.retain(|condition| {
        !matches!(condition.operator, Operator::Above { .. } | Operator::Below { .. })
            || table.columns.get(condition.column).is_none_or(|column| !column.is_text())
    });
    request.order.clear();
    (request.may_group, request.is_plain_grouping) = (false, false);
    request.may_stop_early = false;
}

unsafe extern "C" fn best_index(
    table: *mut ffi::sqlite3_vtab,
    info: *mut ffi::sqlite3_index_info,
) -> c_int {
    // SAFETY: `connect` made the table.
    let binding = unsafe { &(*table.cast::<VirtualTable>()).binding };
    let mut is_possible = true;
    let code = binding.run(|| {
        binding.context.expect_open(&binding.table)?;
        // SAFETY: `info` is that of this call.
        let mut request = unsafe { request(info, binding) };
        let Binding { context, table } = binding;
        if context.is_utf16.get() {
            leave_order_of_text(&mut request, table);
        }
        context.is_planned.set(true);
        if table.nearest.is_some() {
            match nearest::choose(table, &request)? {
                // SAFETY: as above, and the choice answers its request.
                Some(choice) => unsafe { answer(info, table, &request, choice) },
                None => is_possible = false,
            }
            return Ok(());
        }
        // If the snapshot has ended, the statement says so when it runs.
        context.with_idle(|transaction| transaction.resume());
        let open = context.open.borrow();
        let transaction = open.as_ref().map(|open| open.transaction());
        let choice =
            plan::choose(&Survey { table, transaction, planning: &context.planning }, &request);
        if choice.fears_row_values(&binding.table, &request) {
            FEARS_ROW_VALUES.set(true);
        }
        // SAFETY: as above, and the choice answers its request.
        unsafe { answer(info, table, &request, choice) };
        Ok(())
    });
    if is_possible { code } else { ffi::SQLITE_CONSTRAINT }
}

/// None for a constraint that no plan serves.
fn operator(code: u8, is_list: bool) -> Option<Operator> {
    Some(match c_int::from(code) {
        ffi::SQLITE_INDEX_CONSTRAINT_EQ if is_list => Operator::In,
        ffi::SQLITE_INDEX_CONSTRAINT_EQ => Operator::Equal,
        ffi::SQLITE_INDEX_CONSTRAINT_IS => Operator::Is,
        ffi::SQLITE_INDEX_CONSTRAINT_ISNULL => Operator::IsNull,
        ffi::SQLITE_INDEX_CONSTRAINT_ISNOTNULL => Operator::NotNull,
        ffi::SQLITE_INDEX_CONSTRAINT_GT => Operator::Above { is_strict: true },
        ffi::SQLITE_INDEX_CONSTRAINT_GE => Operator::Above { is_strict: false },
        ffi::SQLITE_INDEX_CONSTRAINT_LT => Operator::Below { is_strict: true },
        ffi::SQLITE_INDEX_CONSTRAINT_LE => Operator::Below { is_strict: false },
        ffi::SQLITE_INDEX_CONSTRAINT_LIKE => Operator::Like,
        ffi::SQLITE_INDEX_CONSTRAINT_GLOB => Operator::Glob,
        ffi::SQLITE_INDEX_CONSTRAINT_MATCH => Operator::Match,
        _ => return None,
    })
}

/// # Safety
///
/// `info` is that of a running call of `best_index`.
unsafe fn request(info: *mut ffi::sqlite3_index_info, binding: &Binding) -> Request {
    // SAFETY: the lists have these lengths, and last as long as the call.
    let (constraints, order, sorting, used) = unsafe {
        let constraints = items((*info).aConstraint, (*info).nConstraint);
        let order = items((*info).aOrderBy, (*info).nOrderBy);
        (constraints, order, ffi::sqlite3_vtab_distinct(info), (*info).colUsed)
    };
    let (is_grouping, is_distinct) = (sorting == 1, sorting >= 2);
    // The rowid has the number -1.
    let table = &binding.table;
    let column = |number: c_int, operator: Option<Operator>| {
        usize::try_from(number).unwrap_or_else(|_| plan::column_of_rowid(table, operator))
    };
    let (mut conditions, mut count) = (Vec::new(), None);
    for (position, constraint) in constraints.iter().enumerate().filter(|(_, c)| c.usable != 0) {
        // SAFETY: the position is one of the list; -1 only asks. The name ends with NUL.
        let (is_list, collation) = unsafe {
            let is_list = ffi::sqlite3_vtab_in(info, position as c_int, -1) != 0;
            (is_list, text(ffi::sqlite3_vtab_collation(info, position as c_int)))
        };
        let Some(operator) = operator(constraint.op, is_list) else { continue };
        let column = column(constraint.iColumn, Some(operator));
        if operator == Operator::Match && column == table.columns.len() + 1 {
            count = Some(position);
            continue;
        }
        HAS_MATCH.set(HAS_MATCH.get() || operator == Operator::Match);
        let collation = hidden::usual_name(collation.unwrap_or_default());
        // SAFETY: as above. The value stays null unless it is a literal, and lasts for the call.
        let literal = unsafe {
            let mut value = ptr::null_mut();
            ffi::sqlite3_vtab_rhs_value(info, position as c_int, &raw mut value);
            Argument::new(value)
        };
        conditions.push(binding.condition(position, column, operator, collation, literal));
    }
    // A GROUP BY with the same ORDER BY is offered as a mere order.
    let planning = binding.context.planning.borrow();
    let may_group = (is_grouping || planning.has_group_by)
        && !order.is_empty()
        && constraints.iter().all(|it| it.usable != 0 && it.op != LIMIT)
        && conditions.iter().all(|condition| condition.is_constant);
    let awaited = constraints.iter().filter(|it| it.usable == 0 && it.op == EQUAL);
    // The last bit of `used` stands for all further columns.
    let may_skip = is_distinct && planning.lacks_rowid && !IS_VOLATILE.get() && used >> 63 == 0;
    let terms: Vec<_> =
        order.iter().map(|term| (column(term.iColumn, None), term.desc != 0)).collect();
    Request {
        may_stop_early: planning.may_stop_early(&binding.table, &terms),
        has_join: planning.has_join,
        has_or: planning.has_or,
        takes_any_order: planning.takes_any_order,
        distinct_columns: may_skip.then(|| (0..63).filter(|at| used >> at & 1 == 1).collect()),
        conditions,
        awaited: awaited.map(|it| column(it.iColumn, Some(Operator::Equal))).collect(),
        count,
        may_group,
        order: terms,
        is_plain_grouping: is_grouping && constraints.is_empty() && !order.is_empty(),
        has_collate: binding.context.has_collate.get() || binding.context.has_defined_collate.get(),
    }
}

/// # Safety
///
/// `info` is that of a running call of `best_index`, and `choice` answers its request.
unsafe fn answer(
    info: *mut ffi::sqlite3_index_info,
    table: &Table,
    request: &Request,
    choice: Choice,
) {
    let description = CString::new(choice.describe(table, request)).expect("names have no NUL");
    // SAFETY: each position is one of the constraints, and each of those has a usage. SQLite frees
    // the text, which comes from its own allocator.
    unsafe {
        for (at, (position, is_list)) in choice.arguments.into_iter().enumerate() {
            let usage = &mut *(*info).aConstraintUsage.add(position);
            (usage.argvIndex, usage.omit) =
                (at as c_int + 1, u8::from(choice.sure.contains(&position)));
            if is_list {
                ffi::sqlite3_vtab_in(info, position as c_int, 1);
            }
        }
        let info = &mut *info;
        info.idxStr = ffi::sqlite3_mprintf(c"%s".as_ptr(), description.as_ptr());
        info.needToFreeIdxStr = 1;
        info.orderByConsumed = c_int::from(!choice.plan.order.is_empty());
        info.estimatedCost = choice.cost;
        info.estimatedRows = choice.rows.round().max(1.0) as i64;
        info.idxFlags = if choice.is_single { ffi::SQLITE_INDEX_SCAN_UNIQUE } else { 0 };
        info.idxNum = choice.plan.keep_in(table) as c_int;
        // The last bit stands for all further columns, and the rowid has none.
        let is_used = |at: usize| info.colUsed >> at.min(63) & 1 == 1 || request.names_rowid(table);
        if table.class().autoid.is_some() && table.row_key.is_some_and(is_used) {
            info.idxNum |= READS_AUTOID;
        }
    }
}

unsafe extern "C" fn open(
    table: *mut ffi::sqlite3_vtab,
    out: *mut *mut ffi::sqlite3_vtab_cursor,
) -> c_int {
    // SAFETY: `connect` made the table.
    let binding = unsafe { &(*table.cast::<VirtualTable>()).binding };
    binding.run(|| {
        let cursor = Cursor::new(binding.context.use_open()?, |_| Walk::default());
        let base = ffi::sqlite3_vtab_cursor { pVtab: table };
        let cursor = VirtualCursor { base, binding: binding.clone(), cursor, is_at_end: true };
        // SAFETY: `out` is SQLite's place for the cursor.
        unsafe { *out = Box::into_raw(Box::new(cursor)).cast() };
        Ok(())
    })
}

unsafe extern "C" fn close(cursor: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    // SAFETY: `open` made the box, and SQLite is done with it.
    unsafe { release(cursor.cast::<VirtualCursor>()) }
}

unsafe extern "C" fn filter(
    cursor: *mut ffi::sqlite3_vtab_cursor,
    plan: c_int,
    description: *const c_char,
    count: c_int,
    arguments: *mut *mut ffi::sqlite3_value,
) -> c_int {
    // SAFETY: `open` made the cursor. An argument is a pointer to a value, valid during this call.
    let (VirtualCursor { binding, cursor, is_at_end, .. }, arguments) = unsafe {
        (&mut *cursor.cast::<VirtualCursor>(), items(arguments.cast::<Argument<'_>>(), count))
    };
    binding.run(|| {
        let Binding { context, table } = &*binding;
        let reads_autoid = plan & READS_AUTOID != 0 && context.needs_autoids();
        let plan = &table.plans.borrow()[(plan & !READS_AUTOID) as usize];
        cursor.with_dependent_mut(|open, walk| {
            let transaction = open.transaction();
            if reads_autoid {
                unless_refused(transaction.give_autoids(&table.class().name))?;
            }
            // Each place in the statement owns the text that `answer` made for it.
            let site = description.addr();
            let is_ordered = !plan.order.is_empty();
            walk.start(&Search { context, table, transaction, plan, arguments, site, is_ordered })?;
            *is_at_end = walk.is_at_end();
            Ok(())
        })
    })
}

unsafe extern "C" fn next(cursor: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    // SAFETY: `open` made the cursor.
    let VirtualCursor { binding, cursor, is_at_end, .. } = unsafe { &mut *cursor.cast() };
    binding.run(|| {
        cursor.with_dependent_mut(|_, walk| {
            walk.advance(&binding.context, &binding.table)?;
            *is_at_end = walk.is_at_end();
            Ok(())
        })
    })
}

unsafe extern "C" fn is_at_end(cursor: *mut ffi::sqlite3_vtab_cursor) -> c_int {
    // SAFETY: `open` made the cursor.
    c_int::from(unsafe { (*cursor.cast::<VirtualCursor>()).is_at_end })
}

unsafe extern "C" fn column(
    cursor: *mut ffi::sqlite3_vtab_cursor,
    result: *mut ffi::sqlite3_context,
    column: c_int,
) -> c_int {
    // SAFETY: `open` made the cursor.
    let VirtualCursor { binding, cursor, .. } = unsafe { &*cursor.cast::<VirtualCursor>() };
    // SAFETY: `result` is that of this call.
    let in_place = || unsafe { give_in_place(binding, cursor, result, column as usize) };
    match catch_unwind(AssertUnwindSafe(in_place)) {
        Ok(Some(())) => ffi::SQLITE_OK,
        // SAFETY: as above. A panic comes again there, and is reported.
        _ => unsafe { give(binding, cursor, result, column) },
    }
}

/// The short way for the most common values; none for the others.
///
/// # Safety
///
/// `result` is that of a running call of `column`.
#[inline(always)]
unsafe fn give_in_place(
    binding: &Binding,
    cursor: &Cursor,
    result: *mut ffi::sqlite3_context,
    column: usize,
) -> Option<()> {
    let table = &*binding.table;
    if column == table.columns.len() + 1 && table.nearest.is_none() {
        let handle = cursor.with_dependent(|_, walk| walk.record().and(walk.handle()))?;
        let bytes = write::identity(handle);
        let (start, copy) = (bytes.as_ptr().cast(), ffi::SQLITE_TRANSIENT());
        // SAFETY: the caller's promise. SQLite copies the bytes, and is told their number.
        unsafe { ffi::sqlite3_result_blob(result, start, bytes.len() as c_int, copy) };
        return Some(());
    }
    let column = table.columns.get(column)?;
    let spot = column.given_spot.as_ref()?;
    let key = cursor.with_dependent(|_, walk| Some(spot.read(walk.record()?)))?;
    // SAFETY: the caller's promise. SQLite copies the bytes, of which there are as many as told.
    unsafe {
        let give_text = |bytes: &[u8]| {
            let (start, length) = parts(bytes);
            ffi::sqlite3_result_text(
                result,
                start,
                length.try_into().ok()?,
                ffi::SQLITE_TRANSIENT(),
            );
            Some(())
        };
        match (spot.form, key) {
            (Form::Integer, Key::Whole(number)) => ffi::sqlite3_result_int64(result, number as i64),
            (Form::Date, Key::Whole(days)) => give_text(&plain_date(days as i32)?)?,
            (_, Key::Real(real)) if !column.is_numeric => ffi::sqlite3_result_double(result, real),
            (_, Key::Bytes(text)) => give_text(text)?,
            (_, Key::Null) => ffi::sqlite3_result_null(result),
            _ => return None,
        }
    }
    Some(())
}

/// # Safety
///
/// `result` is that of a running call of `column`.
#[inline(never)]
unsafe fn give(
    binding: &Binding,
    cursor: &Cursor,
    result: *mut ffi::sqlite3_context,
    column: c_int,
) -> c_int {
    binding.run(|| {
        let (copy, value) = (ffi::SQLITE_TRANSIENT(), binding.column(cursor, column as usize)?);
        // SAFETY: SQLite copies the bytes, of which there are as many as it is told.
        unsafe {
            match binding.table.shown(column as usize, value) {
                SqlValue::Null => ffi::sqlite3_result_null(result),
                SqlValue::Integer(number) => ffi::sqlite3_result_int64(result, number),
                SqlValue::Real(number) => ffi::sqlite3_result_double(result, number),
                SqlValue::Text(text) => {
                    // A great `uint8` is text in a column of numeric affinity.
                    let ty = binding.table.columns.get(column as usize).map(|column| &column.ty);
                    if matches!(ty, Some(Type::Unsigned(_))) {
                        binding.context.has_numeric_text.set(true);
                    }
                    let (start, length) = parts(text.as_bytes());
                    ffi::sqlite3_result_text64(result, start, length, copy, ffi::SQLITE_UTF8 as u8);
                }
                SqlValue::Blob(bytes) => {
                    let (start, length) = parts(&bytes);
                    ffi::sqlite3_result_blob64(result, start.cast(), length, copy);
                }
            }
        }
        if let Some(matcher) = binding.table.columns.get(column as usize).and_then(|it| it.matcher)
        {
            let bits = match matcher {
                Matcher::Address { bits } => matching::bits_of(&binding.column(cursor, bits)?),
                _ => None,
            };
            binding.table.last_read.set(Some((column as usize, bits)));
            // SAFETY: the caller's promise.
            unsafe { ffi::sqlite3_result_subtype(result, MATCHABLE) };
        }
        Ok(())
    })
}

type Function =
    unsafe extern "C" fn(*mut ffi::sqlite3_context, c_int, *mut *mut ffi::sqlite3_value);

unsafe extern "C" fn find_function(
    table: *mut ffi::sqlite3_vtab,
    count: c_int,
    name: *const c_char,
    function: *mut Option<Function>,
    data: *mut *mut c_void,
) -> c_int {
    // SAFETY: the name ends with NUL, and the last two are SQLite's places for the answer.
    unsafe {
        let is_match = count == 2 && CStr::from_ptr(name) == c"match";
        if is_match {
            CALLS_MATCH.set(true);
            (*function, *data) = (Some(matches as Function), table.cast());
        }
        is_match.into()
    }
}

/// `column MATCH value`. SQLite gives only the two values, but reads the column right before.
unsafe extern "C" fn matches(
    result: *mut ffi::sqlite3_context,
    count: c_int,
    arguments: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: the data is the table from `find_function`, which the statement holds. An argument
    // points to a value, valid during this call.
    let (binding, arguments) = unsafe {
        let table = &*ffi::sqlite3_user_data(result).cast::<VirtualTable>();
        (&table.binding, items(arguments.cast::<Argument<'_>>(), count))
    };
    let code = binding.run(|| {
        let read = binding.table.last_read.take().filter(|_| arguments[1].subtype() == MATCHABLE);
        let (left, right) = (arguments[1].value(), arguments[0].value());
        if left != SqlValue::Null && right != SqlValue::Null {
            let read = read.ok_or_else(matching::unfit)?;
            let is_match = matching::evaluate(&binding.table, read, &left, &right)?;
            // SAFETY: `result` is that of this call.
            unsafe { ffi::sqlite3_result_int(result, is_match.into()) };
        }
        Ok(())
    });
    if code != ffi::SQLITE_OK {
        // SAFETY: as above.
        unsafe { ffi::sqlite3_result_error_code(result, code) };
    }
}

unsafe extern "C" fn rowid(cursor: *mut ffi::sqlite3_vtab_cursor, out: *mut i64) -> c_int {
    // SAFETY: `open` made the cursor, and `out` is SQLite's place for the rowid.
    let (VirtualCursor { binding, cursor, .. }, out) =
        unsafe { (&*cursor.cast::<VirtualCursor>(), &mut *out) };
    binding.run(|| {
        let table = &binding.table;
        let Some(handle) = cursor.with_dependent(|_, walk| walk.handle()) else { return Ok(()) };
        let key = table.row_key.map(|key| binding.column(cursor, key)).transpose()?;
        *out = write::rowid(handle, key);
        Ok(())
    })
}

/// SQLite checks and explains a write only if its table has this callback. No such statement runs.
unsafe extern "C" fn update(
    table: *mut ffi::sqlite3_vtab,
    _count: c_int,
    _arguments: *mut *mut ffi::sqlite3_value,
    _rowid: *mut i64,
) -> c_int {
    // SAFETY: `connect` made the table.
    let binding = unsafe { &(*table.cast::<VirtualTable>()).binding };
    binding.run(|| Err(Error::refused("only INSERT, UPDATE and DELETE write to a table")))
}
