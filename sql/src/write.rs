//! The actions of a statement that writes: insert, upsert, update and delete, with SQL's rules for
//! omitted columns and violated constraints.
//!
//! Every row of a class that SQL writes goes through here. Its source is [`crate::direct`], or a
//! query of SQLite.

mod target;

use std::collections::BTreeMap;

use quorate::schema::{FieldId, Type};
use quorate::{Handle, Savepoint, Value};
use smallvec::SmallVec;

use crate::convert::misfit;
use crate::interrupt::Interrupt;
use crate::memory::{WRITTEN_ROW_BYTES, length};
use crate::rowid::{LastRow, unless_refused};
use crate::syntax::OnViolation;
use crate::tables::Table;
use crate::uncommitted::Uncommitted;
use crate::{Error, ErrorKind, SqlValue};
use target::Holder;
pub(crate) use target::Target;

/// A row that a statement has written or deleted, with a value for each field of its class.
pub(crate) type Written = (Handle, Vec<Value>);

/// The new values of some fields.
type Changes = SmallVec<[(FieldId, Value); 4]>;

/// A [`NewRow`] keeps the memory of values up to this length.
const KEPT_BYTES: u64 = 1 << 10;

/// A row that is not inserted yet. One serves all rows of a statement, and its later runs.
#[derive(Default)]
pub(crate) struct NewRow {
    /// One for each field of the class.
    pub(crate) values: SmallVec<[Value; 8]>,
    /// The length of the texts and blobs that it was given, and of those that are stored as such.
    pub(crate) given_bytes: u64,
    stored_bytes: u64,
    /// The greatest `given_bytes` so far.
    most_bytes: u64,
}

impl NewRow {
    /// Frees the values of a long row. Those of a short one lend their memory to the next.
    #[inline]
    pub(crate) fn trim(&mut self) {
        if self.most_bytes > KEPT_BYTES {
            *self = NewRow::default();
        }
    }
}

/// The state of the statement that writes.
pub(crate) struct Writing<'a> {
    pub(crate) target: Target<'a>,
    pub(crate) interrupt: &'a Interrupt,
    uncommitted: &'a mut Uncommitted,
    /// In the update of an upsert it is always `Abort`.
    pub(crate) on_violation: OnViolation,
    /// The transaction goes on after a failure, so the statement must be able to undo its writes.
    pub(crate) is_inside: bool,
    pub(crate) savepoint: Option<Savepoint>,
    pub(crate) changed_rows: u64,
    /// Set if the statement has `RETURNING`.
    pub(crate) returning: Option<Returning<'a>>,
    /// The updates whose unique keys another row had, which the statement may still move away. None
    /// if the statement has its own rule for such a row, or only one row.
    pub(crate) blocked: Option<Vec<(Handle, Changes)>>,
    /// The text that release 0.2 stored for a decimal parameter, by the digits that are stored now.
    pub(crate) spellings: Option<BTreeMap<String, String>>,
    pub(crate) warning: Option<String>,
    /// The greatest `INTEGER PRIMARY KEY`, if the last action has generated and inserted it.
    greatest_key: Option<i128>,
}

/// Copies of the written rows.
pub(crate) struct Returning<'a> {
    pub(crate) rows: Vec<Written>,
    /// The only columns that are needed, if they are known.
    pub(crate) columns: Option<&'a [usize]>,
    /// A new row that is deleted must take its autoid first.
    pub(crate) needs_autoids: bool,
}

/// The rowid of a record whose column [`Table::row_key`] has this value.
pub(crate) fn rowid(handle: Handle, key: Option<SqlValue<'_>>) -> i64 {
    match key {
        Some(SqlValue::Integer(key)) => key,
        Some(SqlValue::Text(wide)) => wide.parse::<u64>().map_or(0, |key| key as i64),
        // Provisional numbers may equal places, and are below 2^63.
        _ if handle.is_provisional() => !(handle.id as i64),
        _ => handle.id as i64,
    }
}

/// The value of a row's last hidden column, by which a query of SQLite names a row to write.
#[inline]
pub(crate) fn identity(handle: Handle) -> [u8; 16] {
    (u128::from(handle.creation) << 64 | u128::from(handle.id)).to_le_bytes()
}

/// The reverse of [`identity`].
#[inline]
pub(crate) fn handle_of(table: &Table, identity: &[u8]) -> Option<Handle> {
    let number = u128::from_le_bytes(identity.try_into().ok()?);
    Some(Handle { class: table.class, id: number as u64, creation: (number >> 64) as u64 })
}

impl<'a> Writing<'a> {
    #[inline]
    pub(crate) fn new(
        target: Target<'a>,
        interrupt: &'a Interrupt,
        uncommitted: &'a mut Uncommitted,
        on_violation: OnViolation,
    ) -> Writing<'a> {
        Writing {
            target,
            interrupt,
            uncommitted,
            on_violation,
            is_inside: false,
            savepoint: None,
            changed_rows: 0,
            returning: None,
            blocked: None,
            spellings: None,
            warning: None,
            greatest_key: None,
        }
    }

    /// Comes before a write that something may follow which can fail. One write alone is atomic.
    #[inline]
    pub(crate) fn set_savepoint(&mut self) {
        if self.is_inside && self.savepoint.is_none() {
            self.savepoint = Some(self.target.transaction.savepoint());
        }
    }

    /// Keeps only the memory of the records that are new to the transaction.
    #[inline]
    pub(crate) fn end_statement(&mut self) {
        self.uncommitted.end_statement(self.target.transaction.writes());
    }

    /// Comes before the updates of several rows, which may exchange their unique keys.
    pub(crate) fn allow_exchanges(&mut self) {
        self.blocked = (self.on_violation == OnViolation::Abort).then(Vec::new);
    }

    /// Fills a row. `given` has the value of a column, or none if the INSERT omits it. False if the
    /// row is to be left out.
    #[inline]
    pub(crate) fn make_row<'v>(
        &self,
        row: &mut NewRow,
        given: impl Fn(usize) -> Option<SqlValue<'v>>,
    ) -> Result<bool, Error> {
        let table = self.target.table;
        let fields = table.class().fields.len();
        if row.values.len() != fields {
            row.values.resize_with(fields, || Value::Null);
        }
        row.given_bytes = 0;
        row.stored_bytes = 0;
        let values = &mut row.values[..];
        for (at, column) in table.columns[..table.visible].iter().enumerate() {
            let place = &mut values[column.field()];
            match given(at) {
                Some(value) => {
                    row.given_bytes += length(&value);
                    row.most_bytes = row.most_bytes.max(row.given_bytes);
                    // The text of a date or of JSON is longer than the value that is stored.
                    if column.is_text() || matches!(value, SqlValue::Blob(_)) {
                        row.stored_bytes += length(&value);
                    }
                    match (&value, &mut *place) {
                        (SqlValue::Text(text), Value::Text(old)) if column.takes_any_text() => {
                            (**text).clone_into(old);
                        }
                        _ => *place = value_of(table, at, &value)?,
                    }
                }
                None if table.has_default(at) => {
                    *place = table.dictionary.initial_value(table.field(at));
                }
                None => *place = Value::Null,
            }
            if place.is_null() && !table.is_filled_later(at) {
                let Some(instead) = self.for_null(at)? else { return Ok(false) };
                *place = instead;
            }
        }
        Ok(true)
    }

    pub(crate) fn insert(&mut self, row: &mut NewRow) -> Result<(), Error> {
        let generated = self.number(&mut row.values)?;
        if self.insert_numbered(row)? && self.on_violation != OnViolation::Replace {
            self.greatest_key = generated;
            self.uncommitted.count_inserted(row.stored_bytes)?;
        }
        Ok(())
    }

    /// Inserts the row, unless another has its key in one of the `clauses`, which are lists of
    /// unique indexes. Then `update` gets the clause's position, that other row and the new values.
    #[inline]
    pub(crate) fn upsert(
        &mut self,
        row: &mut NewRow,
        clauses: &[Vec<usize>],
        update: impl FnOnce(&mut Self, usize, &Holder<'a>, &[Value]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.number(&mut row.values)?;
        let target = self.target;
        for (clause, indexes) in clauses.iter().enumerate() {
            for index in indexes.iter().map(|at| &target.table.indexes[*at]) {
                if let Some(holder) = &target.first_holder(index, &row.values)? {
                    // The word behind INSERT OR does not hold for the update.
                    let of_insert = std::mem::take(&mut self.on_violation);
                    update(self, clause, holder, &row.values)?;
                    self.on_violation = of_insert;
                    return Ok(());
                }
            }
        }
        self.insert_numbered(row).map(drop)
    }

    /// As [`Target::number`].
    #[inline]
    fn number(&mut self, values: &mut [Value]) -> Result<Option<i128>, Error> {
        let Target { table, rowids, .. } = self.target;
        // Autoids are reserved by a commit of its own. A row in a transaction of the program takes
        // its autoid at once.
        if table.class().autoid.is_some()
            && (self.target.given_autoid(values).is_some() || rowids.notes_touched.get())
        {
            self.interrupt.begin_long_work()?;
        }
        self.target.number(values, self.greatest_key.take())
    }

    /// False if the row was left out.
    fn insert_numbered(&mut self, row: &mut NewRow) -> Result<bool, Error> {
        let target @ Target { table, transaction, rowids } = self.target;
        let bytes = self.charge(row.given_bytes)?;
        self.look_for_old_spelling(&row.values, None)?;
        if self.on_violation == OnViolation::Replace {
            self.set_savepoint();
            target.make_room(&row.values, None)?;
        }
        let class = &transaction.dictionary().classes()[table.class.0 as usize];
        let key = target.row_key(&row.values);
        let inserted = match target.given_autoid(&row.values).zip(class.autoid) {
            Some((autoid, field)) => {
                let names = class.fields.iter().map(|field| field.name.as_str());
                let mut named: Vec<(&str, Value)> = names.zip(row.values.drain(..)).collect();
                named.remove(field.0 as usize);
                transaction.insert_with_autoid(&class.name, autoid, &named)
            }
            None => transaction.insert_row(class, &row.values, None),
        };
        let Some(handle) = self.unless_ignored(inserted, bytes)? else { return Ok(false) };
        rowids.note_insert(key.map_or(LastRow::Awaited(handle), LastRow::Known));
        if class.autoid.is_some() && !rowids.with_new_rows.borrow().contains(&class.id) {
            rowids.with_new_rows.borrow_mut().push(class.id);
        }
        self.count(handle).map(|()| true)
    }

    /// Gives columns of a row that was just read new values.
    #[inline]
    pub(crate) fn update<'v>(
        &mut self,
        handle: Handle,
        assignments: impl ExactSizeIterator<Item = (usize, SqlValue<'v>)>,
    ) -> Result<(), Error> {
        let transaction = self.target.transaction;
        self.update_by(handle, assignments, |changes| transaction.edit(handle, changes))
    }

    /// The same, and `edit` passes the new values to the engine.
    #[inline(always)]
    pub(crate) fn update_by<'v>(
        &mut self,
        handle: Handle,
        mut assignments: impl ExactSizeIterator<Item = (usize, SqlValue<'v>)>,
        edit: impl FnOnce(&[(FieldId, Value)]) -> Result<(), quorate::Error>,
    ) -> Result<(), Error> {
        let Target { transaction, rowids, .. } = self.target;
        let looks_at_keys = self.on_violation == OnViolation::Replace || self.spellings.is_some();
        // An earlier row may have replaced the record since it was read.
        if looks_at_keys && transaction.record(handle)?.is_none() {
            return Ok(());
        }
        rowids.touch(handle);
        let mut given_bytes = 0;
        let (only, mut several);
        // Most statements set one column, and a list would cost them a tenth of each row.
        let changes: &[_] = if assignments.len() == 1 {
            let first = assignments.next().expect("it has one");
            let Some(change) = self.change(first, &mut given_bytes)? else { return Ok(()) };
            only = change;
            std::slice::from_ref(&only)
        } else {
            several = Changes::new();
            for assignment in assignments {
                let Some(change) = self.change(assignment, &mut given_bytes)? else {
                    return Ok(());
                };
                several.push(change);
            }
            &several
        };
        let bytes = self.charge(given_bytes)?;
        if looks_at_keys {
            self.look_at_new_keys(handle, changes)?;
        }
        match edit(changes) {
            Ok(()) => self.count(handle),
            Err(error) => self.refused(error, (handle, changes), bytes),
        }
    }

    /// The field and the value that an assignment stores. None if the row is to be left out.
    #[inline(always)]
    fn change(
        &self,
        (at, given): (usize, SqlValue<'_>),
        given_bytes: &mut u64,
    ) -> Result<Option<(FieldId, Value)>, Error> {
        let table = self.target.table;
        let field = table.columns[at].path[0];
        *given_bytes += length(&given);
        Ok(match value_of(table, at, &given)? {
            Value::Null => self.for_null(at)?.map(|instead| (field, instead)),
            value => Some((field, value)),
        })
    }

    #[cold]
    fn refused(
        &mut self,
        error: quorate::Error,
        (handle, changes): (Handle, &[(FieldId, Value)]),
        charged_bytes: u64,
    ) -> Result<(), Error> {
        match (error, &mut self.blocked) {
            (quorate::Error::UniqueViolation { .. }, Some(blocked)) => {
                blocked.push((handle, changes.iter().cloned().collect()));
                Ok(())
            }
            (error, _) => self.unless_ignored(Err::<(), _>(error), charged_bytes).map(drop),
        }
    }

    #[cold]
    fn look_at_new_keys(
        &mut self,
        handle: Handle,
        changes: &[(FieldId, Value)],
    ) -> Result<(), Error> {
        let Some(record) = self.target.transaction.record(handle)? else { return Ok(()) };
        let mut values = record.view().values();
        for (field, value) in changes {
            values[field.0 as usize] = value.clone();
        }
        self.look_for_old_spelling(&values, Some(handle))?;
        if self.on_violation == OnViolation::Replace {
            self.set_savepoint();
            self.target.make_room(&values, Some(handle))?;
        }
        Ok(())
    }

    /// Adds to columns without reading them, so that the row conflicts with no other addition.
    pub(crate) fn add(&mut self, handle: Handle, addends: &[(usize, i64)]) -> Result<(), Error> {
        let Target { table, transaction, rowids } = self.target;
        rowids.touch(handle);
        self.charge(0)?;
        if addends.len() > 1 {
            self.set_savepoint();
        }
        for (column, addend) in addends {
            transaction.add(handle, &table.field(*column).name, *addend)?;
        }
        self.count(handle)
    }

    /// Warns if another row than `own` has the same unique key, but for the spelling of a decimal.
    #[inline]
    fn look_for_old_spelling(
        &mut self,
        values: &[Value],
        own: Option<Handle>,
    ) -> Result<(), Error> {
        if self.spellings.is_none() { Ok(()) } else { self.find_old_spelling(values, own) }
    }

    #[cold]
    fn find_old_spelling(&mut self, values: &[Value], own: Option<Handle>) -> Result<(), Error> {
        let Some(spellings) = &self.spellings else { return Ok(()) };
        let old = |value: &Value| match value {
            Value::Text(text) => spellings.get(text).unwrap_or(text).as_str().into(),
            other => other.clone(),
        };
        let respelled: Vec<Value> = values.iter().map(old).collect();
        let target = self.target;
        let table = target.table;
        for index in &table.indexes {
            let mut columns = index.parts.iter().map(|part| &table.columns[table.original(part.0)]);
            if let Some(column) = columns
                .find(|it| it.text_type.is_none() && values[it.field()] != respelled[it.field()])
                && target.holders(index, &respelled)?.iter().any(|it| Some(*it) != own)
            {
                self.warning = Some(format!(
                    "{}.{} now has two keys for one decimal, such as '9.5' and '9.50', because \
                     release 0.2 stored another spelling. Merge those rows, or make the column a \
                     decimal",
                    table.name, column.name
                ));
            }
        }
        Ok(())
    }

    /// Makes the blocked updates together, at the end of the statement.
    #[inline]
    pub(crate) fn update_blocked(&mut self) -> Result<(), Error> {
        match self.blocked.take_if(|all| !all.is_empty()) {
            Some(blocked) => self.update_together(blocked),
            None => Ok(()),
        }
    }

    fn update_together(&mut self, blocked: Vec<(Handle, Changes)>) -> Result<(), Error> {
        let fields = &self.target.table.class().fields;
        let named = |(at, value): (FieldId, Value)| (fields[at.0 as usize].name.as_str(), value);
        let updates: Vec<(Handle, Vec<_>)> = blocked
            .into_iter()
            .map(|(handle, changes)| (handle, changes.into_iter().map(named).collect()))
            .collect();
        self.target.transaction.update_together(&updates)?;
        updates.iter().try_for_each(|(handle, _)| self.count(*handle))
    }

    #[inline]
    pub(crate) fn delete(&mut self, handle: Handle) -> Result<(), Error> {
        self.target.rowids.touch(handle);
        self.uncommitted.charge(self.copies() * WRITTEN_ROW_BYTES)?;
        if handle.is_provisional() {
            let is_returned = self.returning.as_ref().is_some_and(|it| it.needs_autoids);
            self.keep_autoid(handle, is_returned)?;
        }
        self.count(handle)?;
        Ok(self.target.transaction.delete(handle)?)
    }

    /// Neither `last_insert_rowid()` nor `RETURNING` can ask a deleted row for its autoid. A row
    /// that has none yet gets one only if it `is_needed`, since all rows before it then get theirs.
    pub(crate) fn keep_autoid(&self, handle: Handle, is_needed: bool) -> Result<(), Error> {
        let Target { table, transaction, rowids } = self.target;
        let Some(field) = table.class().autoid else { return Ok(()) };
        if is_needed {
            self.interrupt.begin_long_work()?;
            unless_refused(transaction.autoid(handle))?;
        }
        if rowids.last.get() == LastRow::Awaited(handle)
            && let Some(record) = transaction.record(handle)?
            && let Value::Unsigned(autoid @ 1..) = record.view().value(field)
        {
            rowids.last.set(LastRow::Known(autoid as i64));
        }
        Ok(())
    }

    /// Counts the memory that a row takes until its commit, and returns that estimate.
    #[inline]
    fn charge(&mut self, given_bytes: u64) -> Result<u64, Error> {
        let columns = (self.target.table.visible * size_of::<SqlValue<'_>>()) as u64;
        let bytes = self.copies() * (WRITTEN_ROW_BYTES + columns + given_bytes);
        self.uncommitted.charge(bytes).map(|()| bytes)
    }

    #[inline]
    fn copies(&self) -> u64 {
        1 + u64::from(self.returning.is_some())
    }

    #[inline]
    fn count(&mut self, handle: Handle) -> Result<(), Error> {
        self.changed_rows += 1;
        match &mut self.returning {
            Some(returning) => returning.copy(self.target, handle),
            None => Ok(()),
        }
    }

    /// The value to write in place of NULL; none if the row is to be left out.
    fn for_null(&self, at: usize) -> Result<Option<Value>, Error> {
        let table = self.target.table;
        match (self.on_violation, &table.field(at).default) {
            _ if table.columns[at].is_nullable => Ok(Some(Value::Null)),
            (OnViolation::Ignore, _) => Ok(None),
            (OnViolation::Replace, Some(_)) => {
                Ok(Some(table.dictionary.initial_value(table.field(at))))
            }
            _ => {
                let (table, column) = (&table.name, &table.columns[at].name);
                let message = format!(
                    "NOT NULL constraint failed: {table}.{column}; give the column a value"
                );
                Err(Error::new(ErrorKind::Constraint, message))
            }
        }
    }

    /// None if `OR IGNORE` leaves the row out, for which so many bytes were charged.
    #[inline]
    fn unless_ignored<T>(
        &mut self,
        result: Result<T, quorate::Error>,
        charged_bytes: u64,
    ) -> Result<Option<T>, Error> {
        match result {
            Err(quorate::Error::UniqueViolation { .. })
                if self.on_violation == OnViolation::Ignore =>
            {
                self.uncommitted.refund(charged_bytes);
                Ok(None)
            }
            result => Ok(Some(result?)),
        }
    }
}

impl Returning<'_> {
    /// SQLite deletes in the order of the rowids, whichever index has found the rows.
    pub(crate) fn sort(&mut self, target: Target<'_>) {
        let key =
            |(handle, values): &Written| target.row_key(values).unwrap_or(rowid(*handle, None));
        self.rows.sort_by_key(key);
    }

    fn copy(&mut self, target: Target<'_>, handle: Handle) -> Result<(), Error> {
        let Some(record) = target.transaction.record(handle)? else { return Ok(()) };
        let Some(columns) = self.columns else {
            self.rows.push((handle, record.view().values()));
            return Ok(());
        };
        let mut values = vec![Value::Null; record.class().fields.len()];
        let columns = columns.iter().chain(&target.table.row_key);
        for column in columns.map(|at| &target.table.columns[*at]) {
            values[column.field()] = record.view().value(column.path[0]);
        }
        self.rows.push((handle, values));
        Ok(())
    }
}

/// The value that a column stores. A real number for a column of text has become SQLite's text.
#[inline(always)]
fn value_of(table: &Table, at: usize, value: &SqlValue<'_>) -> Result<Value, Error> {
    let column = &table.columns[at];
    match (&column.ty, value) {
        (Type::Signed(8), SqlValue::Integer(number)) => Ok(Value::Signed(*number)),
        (Type::Double, SqlValue::Real(number)) if !column.is_numeric => Ok(Value::Double(*number)),
        (_, SqlValue::Text(text)) if column.takes_any_text() => {
            Ok(Value::Text((**text).to_owned()))
        }
        _ => converted(table, at, value),
    }
}

#[inline(never)]
fn converted(table: &Table, at: usize, value: &SqlValue<'_>) -> Result<Value, Error> {
    let column = &table.columns[at];
    let wrong = |why: &str| misfit(&format!("{}.{}", table.name, column.name), why);
    let converted = column.convert(&table.dictionary, value).map_err(|why| wrong(&why))?;
    if column.is_numeric {
        crate::numeric::expect_exact(value, &converted).map_err(|why| wrong(&why.to_string()))?;
    }
    Ok(converted)
}
