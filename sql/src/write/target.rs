//! The table that a statement writes to: its generated keys, and the rows that a new key meets.

use quorate::schema::ValueError;
use quorate::{Handle, Record, Transaction, Value};
use smallvec::SmallVec;

use crate::Error;
use crate::convert::{integer, misfit};
use crate::rowid::Rowids;
use crate::tables::{Table, TableColumn, TableIndex};

/// A row that has a unique key.
pub(crate) type Holder<'t> = (Handle, Record<'t>);

/// A table in a transaction.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub(crate) table: &'a Table,
    pub(crate) transaction: &'a Transaction<'a>,
    pub(crate) rowids: &'a Rowids,
}

impl<'a> Target<'a> {
    /// False if no row of the table can be waiting for its autoid.
    #[inline]
    pub(crate) fn may_await_autoids(&self) -> bool {
        match self.rowids.notes_touched.get() {
            _ if self.table.class().autoid.is_none() => false,
            // The transaction is the program's, which may have inserted anything.
            true => self.transaction.next_id() > 0,
            false => self.rowids.with_new_rows.borrow().contains(&self.table.class),
        }
    }

    /// The rowid of a new record with these values, if they tell it.
    #[inline]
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
    #[inline]
    pub(crate) fn given_autoid(&self, values: &[Value]) -> Option<u64> {
        match values[self.table.class().autoid?.0 as usize] {
            Value::Unsigned(autoid @ 1..) => Some(autoid),
            _ => None,
        }
    }

    /// Gives an `INTEGER PRIMARY KEY` without a value the number after the greatest one. A given
    /// autoid may be that of an earlier new row, so those rows get theirs.
    ///
    /// `greatest` spares the search for that key. The result is the key that it has generated.
    #[inline]
    pub(crate) fn number(
        &self,
        values: &mut [Value],
        greatest: Option<i128>,
    ) -> Result<Option<i128>, Error> {
        if self.given_autoid(values).is_some() {
            self.transaction.give_autoids(&self.table.class().name)?;
        }
        let Some((index, column)) = self.table.numbered() else { return Ok(None) };
        let column = &self.table.columns[column];
        if !values[column.field()].is_null() {
            return Ok(None);
        }
        let key = greatest.map_or_else(|| self.greatest_key(index, column), Ok)? + 1;
        values[column.field()] = integer(&column.ty, key).ok_or_else(|| self.used_up(column))?;
        Ok(Some(key))
    }

    #[inline(never)]
    fn greatest_key(&self, index: &TableIndex, column: &TableColumn) -> Result<i128, Error> {
        let mut cursor = self.transaction.cursor_of(index.lookup()?)?;
        let greatest = if index.parts[0].1 { cursor.first() } else { cursor.last() };
        Ok(match greatest.map(|(_, record)| record.view().value(column.path[0])) {
            Some(Value::Signed(key)) => i128::from(key),
            Some(Value::Unsigned(key)) => i128::from(key),
            _ => 0,
        })
    }

    #[cold]
    fn used_up(&self, column: &TableColumn) -> Error {
        let place = format!("{}.{}", self.table.name, column.name);
        misfit(&place, "has reached its maximum, so no key can be generated. Specify a value")
    }

    /// The first of [`Target::holders`].
    #[inline]
    pub(crate) fn first_holder(
        &self,
        index: &TableIndex,
        values: &[Value],
    ) -> Result<Option<Holder<'a>>, Error> {
        if let ([(column, _)], true) = (&index.parts[..], index.is_unique)
            && let [field] = self.table.columns[*column].path[..]
            && index.keys.elements.is_empty()
        {
            return self.holder(index, std::slice::from_ref(&values[field.0 as usize]));
        }
        let Some(&first) = self.holders(index, values)?.first() else { return Ok(None) };
        Ok(self.transaction.record(first)?.map(|record| (first, record)))
    }

    #[inline]
    fn holder(&self, index: &TableIndex, key: &[Value]) -> Result<Option<Holder<'a>>, Error> {
        if key.iter().any(Value::is_null) {
            return Ok(None);
        }
        match self.transaction.look_up(index.lookup()?, key) {
            // No row has such a key, as 33 bits of 32. The write will refuse it.
            Err(quorate::Error::Value(ValueError::WrongSearch { .. })) => Ok(None),
            found => Ok(found?),
        }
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
        let mut key: SmallVec<[Value; 2]> =
            columns.map(|c| c.inside(&values[c.field()]).into_owned()).collect();
        let take = |at: &usize| match std::mem::replace(&mut key[*at], Value::Null) {
            Value::List(items) => (*at, items),
            _ => (*at, Vec::new()),
        };
        let lists: Vec<_> = index.keys.elements.iter().map(take).collect();
        for element in 0..lists.first().map_or(1, |list| list.1.len()) {
            lists.iter().for_each(|(at, items)| key[*at] = items[element].clone());
            let found = self.holder(index, &key)?;
            holders.extend(found.map(|it| it.0).filter(|it| !holders.contains(it)));
        }
        Ok(holders)
    }

    /// Deletes the other records that have a unique key of these values.
    pub(super) fn make_room(&self, values: &[Value], own: Option<Handle>) -> Result<(), Error> {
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
