//! Writing single rows to a class, with SQL's rules for omitted columns and violated constraints.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasherDefault;
use std::rc::Rc;

use quorate::schema::{ClassId, ValueError};
use quorate::{Handle, MultiplyHasher, Transaction, Value};
use smallvec::SmallVec;

use crate::convert::{integer, misfit};
use crate::rowid::{LastRow, Rowids};
use crate::sqlite::Argument;
use crate::syntax::OnViolation;
use crate::tables::{Table, TableIndex};
use crate::{Error, ErrorKind, SqlValue};

/// A row that a statement has written or deleted, with a value for each field of its class.
pub(crate) type Written = (Handle, Vec<Value>);

/// A row with the new values of some fields, by their positions.
type Blocked = (Handle, Vec<(usize, Value)>);

/// A column that an UPDATE sets, with its value or the reason why it cannot take that.
type Assignment = (usize, Result<Value, Error>);

/// The state of the statement that writes.
#[derive(Default)]
pub(crate) struct Writing {
    pub(crate) on_violation: OnViolation,
    /// For each column, true if the INSERT leaves it out. SQLite gives NULL for those.
    pub(crate) omitted: Option<Rc<[bool]>>,
    /// The records behind the rowids that SQLite was given.
    pub(crate) handles: HashMap<(ClassId, i64), Handle, BuildHasherDefault<MultiplyHasher>>,
    /// The rows that an UPSERT inserts, which wait here until SQLite has made all of them.
    pub(crate) proposed: Option<Vec<Vec<Value>>>,
    /// The last assignments to each rowid in an `UPDATE ... FROM`. SQLite updates a row of its own
    /// tables once, and a row of a virtual table once for each match.
    pub(crate) joined: Option<BTreeMap<i64, Vec<Assignment>>>,
    /// The rows for `RETURNING`, if the statement has that.
    pub(crate) written: Option<Vec<Written>>,
    pub(crate) changed_rows: u64,
    /// The updates whose unique keys another row had, which the statement may still move away. None
    /// if the statement has its own rule for such a row.
    pub(crate) blocked: Option<Vec<Blocked>>,
    /// The text that release 0.2 stored for a decimal parameter, by the digits that are stored now.
    pub(crate) spellings: HashMap<String, String>,
    pub(crate) warning: Option<String>,
}

/// The table that a statement writes to.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) table: &'a Table,
    pub(crate) transaction: &'a Transaction<'a>,
    pub(crate) rowids: &'a Rowids,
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

impl Writing {
    pub(crate) fn insert(&mut self, target: Target<'_>, row: &[Argument<'_>]) -> Result<(), Error> {
        let table = target.table;
        let mut values = vec![Value::Null; table.class().fields.len()];
        for (at, argument) in row[..table.visible].iter().enumerate() {
            let (column, field) = (&table.columns[at], table.field(at));
            let is_omitted = self.omitted.as_ref().is_some_and(|omitted| omitted[at]);
            let value = match is_omitted && table.has_default(at) {
                true => table.dictionary.initial_value(field),
                false => value_of(table, at, *argument)?,
            };
            let is_filled_later = value.is_null() && table.is_filled_later(at);
            let value =
                if is_filled_later { Some(value) } else { self.not_null(table, at, value)? };
            let Some(value) = value else { return Ok(()) };
            values[column.field()] = value;
        }
        match &mut self.proposed {
            Some(proposed) => proposed.push(values),
            None => self.insert_row(target, values)?,
        }
        Ok(())
    }

    /// Inserts a value for each field of the class.
    pub(crate) fn insert_row(
        &mut self,
        target: Target<'_>,
        mut values: Vec<Value>,
    ) -> Result<(), Error> {
        let Target { table, transaction, rowids } = target;
        target.number(&mut values)?;
        self.look_for_old_spelling(target, &values, None)?;
        if self.on_violation == OnViolation::Replace {
            target.make_room(&values, None)?;
        }
        let class = &transaction.dictionary().classes()[table.class.0 as usize];
        let autoid = target.given_autoid(&values);
        let key = target.row_key(&values);
        let inserted = match autoid.zip(class.autoid) {
            Some((autoid, field)) => {
                let names = class.fields.iter().map(|field| field.name.as_str());
                let mut named: Vec<(&str, Value)> = names.zip(values).collect();
                named.remove(field.0 as usize);
                transaction.insert_with_autoid(&class.name, autoid, &named)
            }
            None => transaction.insert_row(class, &values, None),
        };
        let Some(handle) = self.unless_ignored(inserted)? else { return Ok(()) };
        rowids.last.set(key.map_or(LastRow::Awaited(handle), LastRow::Known));
        self.count(target, handle)
    }

    pub(crate) fn update(
        &mut self,
        target: Target<'_>,
        rowid: i64,
        row: &[Argument<'_>],
    ) -> Result<(), Error> {
        let table = target.table;
        let set = row[..table.visible].iter().enumerate().filter(|(_, new)| !new.is_unchanged());
        let assignments = set.map(|(at, argument)| (at, value_of(table, at, *argument)));
        match &mut self.joined {
            Some(joined) => drop(joined.insert(rowid, assignments.collect())),
            None => self.update_row(target, rowid, assignments)?,
        }
        Ok(())
    }

    pub(crate) fn update_row(
        &mut self,
        target: Target<'_>,
        rowid: i64,
        assignments: impl IntoIterator<Item = Assignment>,
    ) -> Result<(), Error> {
        let Target { table, transaction, .. } = target;
        let handle = self.handle(target.table, rowid)?;
        let mut replaced = None;
        if self.on_violation == OnViolation::Replace || !self.spellings.is_empty() {
            // An earlier row may have replaced the record since SQLite has read it.
            let Some(record) = transaction.record(handle)? else { return Ok(()) };
            replaced = Some(record.view().values());
        }
        target.rowids.touch(handle);
        let mut changes = SmallVec::<[_; 4]>::new();
        for (at, value) in assignments {
            let Some(value) = self.not_null(table, at, value?)? else { return Ok(()) };
            if let Some(values) = &mut replaced {
                values[table.columns[at].field()] = value.clone();
            }
            changes.push((table.field(at).name.as_str(), value));
        }
        if let Some(values) = replaced {
            self.look_for_old_spelling(target, &values, Some(handle))?;
            if self.on_violation == OnViolation::Replace {
                target.make_room(&values, Some(handle))?;
            }
        }
        let updated = transaction.update_fields(handle, &changes);
        if let (Err(quorate::Error::UniqueViolation { .. }), Some(blocked)) =
            (&updated, &mut self.blocked)
        {
            let field = |name| table.class().field(name).expect("it is a column").0.0 as usize;
            let changes = changes.into_iter().map(|(name, value)| (field(name), value));
            blocked.push((handle, changes.collect()));
            return Ok(());
        }
        match self.unless_ignored(updated)? {
            Some(()) => self.count(target, handle),
            None => Ok(()),
        }
    }

    /// Warns if another row than `own` has the same unique key, but for the spelling of a decimal.
    #[inline]
    fn look_for_old_spelling(
        &mut self,
        target: Target<'_>,
        values: &[Value],
        own: Option<Handle>,
    ) -> Result<(), Error> {
        if self.spellings.is_empty() {
            return Ok(());
        }
        let old = |value: &Value| match value {
            Value::Text(text) => self.spellings.get(text).unwrap_or(text).as_str().into(),
            other => other.clone(),
        };
        let respelled: Vec<Value> = values.iter().map(old).collect();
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
    pub(crate) fn update_blocked(&mut self, target: Target<'_>) -> Result<(), Error> {
        let Some(blocked) = self.blocked.take().filter(|all| !all.is_empty()) else {
            return Ok(());
        };
        let fields = &target.table.class().fields;
        let named = |(at, value): (usize, Value)| (fields[at].name.as_str(), value);
        let updates: Vec<(Handle, Vec<_>)> = blocked
            .into_iter()
            .map(|(handle, changes)| (handle, changes.into_iter().map(named).collect()))
            .collect();
        target.transaction.update_together(&updates)?;
        updates.iter().try_for_each(|(handle, _)| self.count(target, *handle))
    }

    pub(crate) fn delete(&mut self, target: Target<'_>, rowid: i64) -> Result<(), Error> {
        let handle = self.handle(target.table, rowid)?;
        target.rowids.touch(handle);
        let is_last = matches!(target.rowids.last.get(), LastRow::Awaited(last) if last == handle);
        if is_last && rowid > 0 {
            target.rowids.last.set(LastRow::Known(rowid));
        }
        self.count(target, handle)?;
        Ok(target.transaction.delete(handle)?)
    }

    fn handle(&self, table: &Table, rowid: i64) -> Result<Handle, Error> {
        let unknown = || {
            Error::new(
                ErrorKind::Internal,
                "internal error: SQLite referred to a row that it has not read",
            )
        };
        self.handles.get(&(table.class, rowid)).copied().ok_or_else(unknown)
    }

    fn count(&mut self, target: Target<'_>, handle: Handle) -> Result<(), Error> {
        self.changed_rows += 1;
        if let Some(written) = &mut self.written {
            let record = target.transaction.record(handle)?;
            written.extend(record.map(|record| (handle, record.view().values())));
        }
        Ok(())
    }

    /// The value to write; none if the row is to be left out.
    fn not_null(&self, table: &Table, at: usize, value: Value) -> Result<Option<Value>, Error> {
        if !value.is_null() || table.columns[at].is_nullable {
            return Ok(Some(value));
        }
        match (self.on_violation, &table.field(at).default) {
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

    fn unless_ignored<T>(&self, result: Result<T, quorate::Error>) -> Result<Option<T>, Error> {
        match result {
            Err(quorate::Error::UniqueViolation { .. })
                if self.on_violation == OnViolation::Ignore =>
            {
                Ok(None)
            }
            result => Ok(Some(result?)),
        }
    }
}

impl Target<'_> {
    /// The rowid of a new record with these values, if they tell it.
    pub(crate) fn row_key(&self, values: &[Value]) -> Option<i64> {
        match values[self.table.columns[self.table.row_key?].field()] {
            _ if self.table.class().autoid.is_some() => Some(self.given_autoid(values)? as i64),
            Value::Signed(key) => Some(key),
            Value::Unsigned(key) => Some(key as i64),
            Value::Boolean(key) => Some(i64::from(key)),
            _ => None,
        }
    }

    /// The autoid among these values. NULL and 0 ask for a new one.
    pub(crate) fn given_autoid(&self, values: &[Value]) -> Option<u64> {
        match values[self.table.class().autoid?.0 as usize] {
            Value::Unsigned(autoid @ 1..) => Some(autoid),
            _ => None,
        }
    }

    /// Gives an `INTEGER PRIMARY KEY` without a value the number after the greatest one. A given
    /// autoid may be that of an earlier new row, so those rows get theirs.
    pub(crate) fn number(&self, values: &mut [Value]) -> Result<(), Error> {
        if self.given_autoid(values).is_some() {
            self.transaction.give_autoids(&self.table.class().name)?;
        }
        let Some((index, column)) = self.table.numbered() else { return Ok(()) };
        let column = &self.table.columns[column];
        if !values[column.field()].is_null() {
            return Ok(());
        }
        let mut cursor = self.transaction.cursor_of(index.lookup()?)?;
        let greatest = if index.parts[0].1 { cursor.first() } else { cursor.last() };
        let greatest = match greatest.map(|(_, record)| record.view().value(column.path[0])) {
            Some(Value::Signed(key)) => i128::from(key),
            Some(Value::Unsigned(key)) => i128::from(key),
            _ => 0,
        };
        let place = || format!("{}.{}", self.table.name, column.name);
        let used_up = || {
            misfit(&place(), "has reached its maximum, so no key can be generated. Specify a value")
        };
        values[column.field()] = integer(&column.ty, greatest + 1).ok_or_else(used_up)?;
        Ok(())
    }

    /// The records that have a key of these values in a unique index: one for each element at most.
    pub(crate) fn holders(
        &self,
        index: &TableIndex,
        values: &[Value],
    ) -> Result<SmallVec<[Handle; 1]>, Error> {
        let mut holders = SmallVec::new();
        if !index.is_unique {
            return Ok(holders);
        }
        let columns = index.parts.iter().map(|part| &self.table.columns[part.0]);
        let mut key: Vec<Value> =
            columns.map(|c| c.inside(&values[c.field()]).into_owned()).collect();
        let take = |at: &usize| match std::mem::replace(&mut key[*at], Value::Null) {
            Value::List(items) => (*at, items),
            _ => (*at, Vec::new()),
        };
        let lists: Vec<_> = index.keys.elements.iter().map(take).collect();
        for element in 0..lists.first().map_or(1, |list| list.1.len()) {
            lists.iter().for_each(|(at, items)| key[*at] = items[element].clone());
            if !key.contains(&Value::Null) {
                let found = match self.transaction.look_up(index.lookup()?, &key) {
                    // No row has such a key, as 33 bits of 32. The write will refuse it.
                    Err(quorate::Error::Value(ValueError::WrongSearch { .. })) => None,
                    found => found?,
                };
                holders.extend(found.map(|it| it.0).filter(|it| !holders.contains(it)));
            }
        }
        Ok(holders)
    }

    /// Deletes the other records that have a unique key of these values.
    fn make_room(&self, values: &[Value], own: Option<Handle>) -> Result<(), Error> {
        for index in &self.table.indexes {
            for holder in
                self.holders(index, values)?.into_iter().filter(|found| Some(*found) != own)
            {
                self.rowids.touch(holder);
                self.transaction.delete(holder)?;
            }
        }
        Ok(())
    }
}

fn value_of(table: &Table, at: usize, argument: Argument<'_>) -> Result<Value, Error> {
    let column = &table.columns[at];
    let wrong = |why: &str| misfit(&format!("{}.{}", table.name, column.name), why);
    if argument.is_broken_text() {
        return Err(wrong("does not accept text that is not UTF-8"));
    }
    // In SQLite's own digits, so that the text equals the number in later comparisons.
    let value = if column.is_text() && !column.is_decimal() {
        argument.with_real_as_text()
    } else {
        argument.value()
    };
    let converted = column.convert(&table.dictionary, &value).map_err(|why| wrong(&why))?;
    if column.is_numeric {
        crate::numeric::expect_exact(&value, &converted).map_err(|why| wrong(&why.to_string()))?;
    }
    Ok(converted)
}
