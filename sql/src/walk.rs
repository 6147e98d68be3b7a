//! Reading a table by a plan: the cursor of a virtual table.
//!
//! A row is a record borrowed from the snapshot. A column is read in place when SQLite asks for it.
#![allow(clippy::mem_forget)] // inside of `self_cell!`

use std::cmp::Ordering;
use std::collections::HashMap;
use std::ops::Bound;
use std::rc::Rc;

use quorate::schema::Type;
use quorate::{Handle, Record, Transaction, Value};
use self_cell::self_cell;

use crate::bounds::{self, Equal, Span};
use crate::context::{Context, Open, Written};
use crate::convert::{self, parse_reference, reference_text};
use crate::plan::{Access, IndexAccess, Operator, Plan};
use crate::sqlite::Argument;
use crate::tables::{Table, TableColumn};
use crate::{Error, SqlValue, to_sql};

type Found<'t> = (Handle, Record<'t>);
type Source<'t> = Box<dyn Iterator<Item = Found<'t>> + 't>;

self_cell!(
    /// A walk with the transaction that it borrows.
    pub(crate) struct Cursor {
        owner: Rc<Open>,
        #[not_covariant]
        dependent: Walk,
    }
);

#[derive(Default)]
pub(crate) struct Walk<'t> {
    current: Option<Found<'t>>,
    rest: Option<Source<'t>>,
    /// In place of records: the rows for `RETURNING`, and the position among them.
    written: Option<(Rc<Vec<Written>>, usize)>,
    /// The plan and the arguments of its access in the last search with matched columns.
    last_search: Option<(Rc<Plan>, Vec<SqlValue<'static>>)>,
    /// The rows of that search by their matched columns, once it was repeated.
    hashed: Option<HashMap<Vec<u8>, Rc<[Found<'t>]>>>,
}

/// One call of SQLite to start a walk.
pub(crate) struct Search<'s, 't> {
    pub(crate) context: &'s Context,
    pub(crate) table: &'s Rc<Table>,
    pub(crate) transaction: &'t Transaction<'t>,
    pub(crate) plan: &'s Rc<Plan>,
    pub(crate) arguments: &'s [Argument<'s>],
}

/// The rows of an access. A point needs no iterator.
enum Hits<'t> {
    Point(Option<Found<'t>>),
    Many(Source<'t>),
}

impl<'t> Hits<'t> {
    fn into_source(self) -> Source<'t> {
        match self {
            Hits::Point(found) => Box::new(found.into_iter()),
            Hits::Many(source) => source,
        }
    }
}

impl<'t> Walk<'t> {
    #[inline]
    pub(crate) fn start(&mut self, search: &Search<'_, 't>) -> Result<(), Error> {
        (self.current, self.rest, self.written) = (None, None, None);
        if search.plan.access == Access::Written {
            self.written = Some((Rc::clone(&search.context.written.borrow()), 0));
            return Ok(());
        }
        let plan = search.plan;
        let hits = if plan.matched.is_empty() { search.hits()? } else { self.matching(search)? };
        match if plan.wide.is_empty() { hits } else { search.exactly(hits) } {
            Hits::Point(found) => self.current = found,
            Hits::Many(mut source) => (self.current, self.rest) = (source.next(), Some(source)),
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn advance(&mut self) {
        self.current = self.rest.as_mut().and_then(Iterator::next);
        if let Some((_, at)) = &mut self.written {
            *at += 1;
        }
    }

    #[inline]
    pub(crate) fn handle(&self) -> Option<Handle> {
        let written = || self.written_row().map(|row| row.0);
        self.current.as_ref().map(|found| found.0).or_else(written)
    }

    #[inline]
    pub(crate) fn column<'a>(&'a self, table: &'a Table, at: usize) -> SqlValue<'a> {
        match (table.columns.get(at), &self.current) {
            (Some(column), Some((_, record))) => read(column, record),
            (Some(column), None) => self.written_row().map_or(SqlValue::Null, |(_, values)| {
                to_sql(&table.dictionary, &column.ty, column.inside(&values[column.field()]))
            }),
            (None, _) if at == table.columns.len() => {
                self.handle().map(|handle| reference_text(handle.reference())).into()
            }
            (None, _) => self.written.is_some().into(),
        }
    }

    fn written_row(&self) -> Option<&Written> {
        self.written.as_ref().and_then(|(rows, at)| rows.get(*at))
    }

    /// The rows of a plan with matched columns. A search that comes once gives all rows of its
    /// access. One that comes again is the inner loop of a join, and is worth a hash table.
    fn matching(&mut self, search: &Search<'_, 't>) -> Result<Hits<'t>, Error> {
        let Search { table, plan, arguments, .. } = *search;
        let (of_access, of_matched) = arguments.split_at(plan.access.arguments());
        let values = of_access.iter().map(|argument| argument.value());
        let is_repeated = self.last_search.as_ref().is_some_and(|(last, last_values)| {
            Rc::ptr_eq(last, plan) && values.clone().eq(last_values.iter().map(SqlValue::borrowed))
        });
        // The values of an IN cannot be compared with those of the call before.
        let has_list =
            matches!(&plan.access, Access::Index(by) if by.equal.contains(&Operator::In));
        let is_repeated = is_repeated && !has_list;
        if !is_repeated || of_access.iter().any(|argument| argument.is_broken_text()) {
            self.last_search = Some((Rc::clone(plan), values.map(SqlValue::into_owned).collect()));
            self.hashed = None;
        }
        let mut key = Vec::new();
        for (column, argument) in plan.matched.iter().zip(of_matched) {
            let ty = &table.columns[*column].ty;
            match bounds::equal(&table.dictionary, ty, *argument) {
                Equal::None => return Ok(Hits::Point(None)),
                Equal::Unknown => return search.hits(),
                Equal::One(value) => put_key(&to_sql(&table.dictionary, ty, &value), &mut key),
            }
        }
        if !is_repeated {
            return search.hits();
        }
        if self.hashed.is_none() {
            let groups = search.gather(search.hits()?.into_source(), &plan.matched)?;
            self.hashed = Some(groups.into_iter().map(|(key, rows)| (key, rows.into())).collect());
        }
        Ok(match self.hashed.as_ref().and_then(|hashed| hashed.get(&key)).cloned() {
            Some(rows) => Hits::Many(Box::new((0..rows.len()).map(move |at| rows[at].clone()))),
            None => Hits::Point(None),
        })
    }
}

impl<'t> Search<'_, 't> {
    #[inline]
    fn hits(&self) -> Result<Hits<'t>, Error> {
        match &self.plan.access {
            Access::Index(access) => self.by_index(access),
            Access::Scan | Access::Written => self.scan().map(Hits::Many),
            Access::Groups => {
                let columns: Vec<usize> = self.plan.order.iter().map(|term| term.0).collect();
                let groups = self.gather(self.scan()?, &columns)?.into_values().collect();
                let groups = self.sorted(groups, |rows: &Vec<Found<'t>>| &rows[0].1);
                Ok(Hits::Many(Box::new(groups.flat_map(fetching_ahead))))
            }
            Access::Reference => {
                let SqlValue::Text(text) = self.arguments[0].value() else {
                    return Ok(Hits::Point(None));
                };
                let Some(reference) = parse_reference(&text) else { return Ok(Hits::Point(None)) };
                let handle = Handle::from_reference(self.table.class, reference);
                Ok(Hits::Point(self.transaction.record(handle)?.map(|record| (handle, record))))
            }
        }
    }

    /// Drops the neighbours of a `uint8` from 2^63 on, which SQLite would take for equal.
    fn exactly(&self, mut hits: Hits<'t>) -> Hits<'t> {
        for (argument, column) in &self.plan.wide {
            let Some(number) = bounds::wide_number(&self.arguments[*argument].value()) else {
                continue;
            };
            let (table, column) = (Rc::clone(self.table), *column);
            let wanted = SqlValue::from(number);
            let is_equal =
                move |found: &Found<'t>| read(&table.columns[column], &found.1) == wanted;
            hits = Hits::Many(Box::new(hits.into_source().filter(is_equal)));
        }
        hits
    }

    fn scan(&self) -> Result<Source<'t>, Error> {
        Ok(Box::new(self.transaction.scan(&self.table.class().name)?))
    }

    #[inline]
    fn by_index(&self, access: &IndexAccess) -> Result<Hits<'t>, Error> {
        let (table, index) = (self.table, &self.table.indexes[access.index]);
        // The most common search of all needs no list for its key.
        if let ([Operator::Equal], [(column, _)]) = (&access.equal[..], &index.parts[..])
            && index.is_unique
            && let Equal::One(key) =
                bounds::equal(&table.dictionary, &table.columns[*column].ty, self.arguments[0])
        {
            return Ok(Hits::Point(self.transaction.look_up(index.lookup()?, &[key])?));
        }
        self.by_parts(access)
    }

    fn by_parts(&self, access: &IndexAccess) -> Result<Hits<'t>, Error> {
        let (table, index) = (self.table, &self.table.indexes[access.index]);
        let mut arguments = self.arguments.iter().copied();
        let (mut prefix, mut list) = (Vec::with_capacity(index.parts.len()), None);
        for (operator, (column, _)) in access.equal.iter().zip(&index.parts) {
            let argument = arguments.next().expect("each condition has an argument");
            let Some(mut keys) = self.keys(&table.columns[*column], *operator, argument)? else {
                // The parts from here on are left to SQLite.
                prefix.truncate(list.map_or(prefix.len(), |(at, _)| at));
                let rows = match index.is_tree {
                    true => self.range(access, &prefix, &Span::ALL)?,
                    false => self.scan()?,
                };
                return Ok(self.in_order(rows));
            };
            let Some(first) = keys.first().cloned() else { return Ok(Hits::Point(None)) };
            if keys.len() > 1 {
                keys.sort_by(Value::key_order);
                keys.dedup_by(|a, b| a.key_order(b).is_eq());
                list = Some((prefix.len(), keys));
            }
            prefix.push(first);
        }
        let mut span = Span::ALL;
        for limit in access.limits.iter().copied().zip(arguments) {
            let ty = &table.columns[index.parts[prefix.len()].0].ty;
            if !span.limit(&table.dictionary, ty, limit, self.context.has_numeric_text.get()) {
                return Ok(Hits::Point(None));
            }
        }
        let Some((at, keys)) = list else {
            let rows = self.range(access, &prefix, &span)?;
            let has_nan = self.has_nan(access, &prefix)?;
            return Ok(if has_nan { self.in_order(rows) } else { Hits::Many(rows) });
        };
        let range = |key| {
            prefix[at] = key;
            self.range(access, &prefix, &span)
        };
        let ranges: Vec<Source<'t>> = keys.into_iter().map(range).collect::<Result<_, _>>()?;
        Ok(Hits::Many(Box::new(ranges.into_iter().flatten())))
    }

    /// The values of a column that may pass an equality; none if they are not known.
    fn keys(
        &self,
        column: &TableColumn,
        operator: Operator,
        argument: Argument<'_>,
    ) -> Result<Option<Vec<Value>>, Error> {
        let (mut keys, mut are_known) = (Vec::new(), true);
        let mut add = |argument: Argument<'_>| match bounds::equal(
            &self.table.dictionary,
            &column.ty,
            argument,
        ) {
            Equal::None => {}
            Equal::One(key) => keys.push(key),
            Equal::Unknown => are_known = false,
        };
        match operator {
            Operator::In => argument.for_each_item(add)?,
            _ if operator == Operator::Equal || argument.value() != SqlValue::Null => add(argument),
            _ => keys.extend(column.is_nullable.then_some(Value::Null)),
        }
        Ok(are_known.then_some(keys))
    }

    fn range(
        &self,
        access: &IndexAccess,
        prefix: &[Value],
        span: &Span,
    ) -> Result<Source<'t>, Error> {
        let index = &self.table.indexes[access.index];
        if index.is_unique && prefix.len() == index.parts.len() && !prefix.contains(&Value::Null) {
            return Ok(Box::new(self.transaction.look_up(index.lookup()?, prefix)?.into_iter()));
        }
        let cursor = self.transaction.cursor_of(index.lookup()?)?;
        let mut cursor = match index.parts.get(prefix.len()) {
            None => cursor.prefix(prefix)?,
            Some((_, is_descending)) => {
                let key = |bound: &Bound<Value>| match bound {
                    Bound::Unbounded => Bound::Included(prefix.to_vec()),
                    bound => bound.clone().map(|last| [prefix, &[last]].concat()),
                };
                let (low, high) = (key(&span.low), key(&span.high));
                let (from, to) = if *is_descending { (high, low) } else { (low, high) };
                cursor.range(from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice))?
            }
        };
        if !access.is_backward {
            return Ok(Box::new(cursor.rows()));
        }
        let last = cursor.last();
        Ok(Box::new(last.into_iter().chain(std::iter::from_fn(move || cursor.prev()))))
    }

    /// True if NaN spoils the order: an index has it last, and SQL, where it is NULL, first.
    fn has_nan(&self, access: &IndexAccess, prefix: &[Value]) -> Result<bool, Error> {
        let index = &self.table.indexes[access.index];
        let is_real = |part: &&(usize, bool)| self.table.columns[part.0].is_real();
        let next = index.parts.get(prefix.len()).filter(is_real);
        // No NULL passes a limit.
        if next.is_none() || self.plan.order.is_empty() || !access.limits.is_empty() {
            return Ok(false);
        }
        let key = [prefix, &[Value::Float(f32::NAN)]].concat();
        Ok(self.transaction.cursor_of(index.lookup()?)?.prefix(&key)?.first().is_some())
    }

    /// The rows in the order that the plan has promised.
    fn in_order(&self, rows: Source<'t>) -> Hits<'t> {
        if self.plan.order.is_empty() {
            return Hits::Many(rows);
        }
        Hits::Many(Box::new(self.sorted(rows.collect(), |found: &Found<'t>| &found.1)))
    }

    fn sorted<T, F: Fn(&T) -> &Record<'t>>(
        &self,
        items: Vec<T>,
        record: F,
    ) -> std::vec::IntoIter<T> {
        let order = &self.plan.order;
        let mut keys = Vec::with_capacity(items.len() * order.len());
        for item in &items {
            keys.extend(
                order.iter().map(|term| sort_key(&self.table.columns[term.0], record(item))),
            );
        }
        let mut items: Vec<(&[Value], T)> = keys.chunks(order.len().max(1)).zip(items).collect();
        items.sort_by(|(a, _), (b, _)| {
            let terms = a.iter().zip(*b).zip(order);
            let mut orders = terms.map(|((a, b), (_, is_descending))| match is_descending {
                true => b.key_order(a),
                false => a.key_order(b),
            });
            orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        });
        items.into_iter().map(|(_, item)| item).collect::<Vec<T>>().into_iter()
    }

    /// The rows by the values of some columns; each group keeps the order of `rows`.
    fn gather(
        &self,
        rows: Source<'t>,
        columns: &[usize],
    ) -> Result<HashMap<Vec<u8>, Vec<Found<'t>>>, Error> {
        let (mut groups, mut key) = (HashMap::<_, Vec<_>>::new(), Vec::new());
        for (step, found) in rows.enumerate() {
            self.context.interrupt.at_step(step)?;
            key.clear();
            columns
                .iter()
                .for_each(|at| put_key(&read(&self.table.columns[*at], &found.1), &mut key));
            match groups.get_mut(&key) {
                Some(group) => group.push(found),
                None => drop(groups.insert(key.clone(), vec![found])),
            }
        }
        Ok(groups)
    }
}

#[inline(always)]
fn read<'a>(column: &TableColumn, record: &'a Record<'_>) -> SqlValue<'a> {
    match column.path[..] {
        [field] => convert::read(record.view(), field, &column.ty),
        _ => read_inside(column, record),
    }
}

#[inline(never)]
fn read_inside(column: &TableColumn, record: &Record<'_>) -> SqlValue<'static> {
    let view = record.view();
    to_sql(view.dictionary(), &column.ty, column.inside(&view.value(column.path[0]))).into_owned()
}

/// The records of a group lie far apart. Touching several at once overlaps their cache misses.
fn fetching_ahead(rows: Vec<Found<'_>>) -> impl Iterator<Item = Found<'_>> {
    const AHEAD: usize = 32;
    let mut rows = rows.into_iter();
    std::iter::from_fn(move || {
        if rows.len().is_multiple_of(AHEAD) {
            let ahead = rows.as_slice().iter().take(AHEAD);
            let bytes = ahead.filter_map(|(_, record)| record.view().image().first().copied());
            std::hint::black_box(bytes.fold(0, |sum, byte| sum ^ byte));
        }
        rows.next()
    })
}

/// A value whose order as a key is the column's order in SQL.
fn sort_key(column: &TableColumn, record: &Record<'_>) -> Value {
    match (&column.ty, read(column, record)) {
        (_, SqlValue::Null) => Value::Null,
        (Type::Enum(_) | Type::Char(_) | Type::String, SqlValue::Text(text)) => {
            Value::Text(text.into_owned())
        }
        _ => column.inside(&record.view().value(column.path[0])).clone(),
    }
}

/// Appends bytes that are equal exactly if two values of one column are.
#[inline]
fn put_key(value: &SqlValue<'_>, key: &mut Vec<u8>) {
    let (tag, number, bytes): (u8, u64, &[u8]) = match value {
        SqlValue::Null => (0, 0, &[]),
        SqlValue::Integer(number) => (1, *number as u64, &[]),
        SqlValue::Real(number) => (2, (number + 0.0).to_bits(), &[]), // -0 becomes 0
        SqlValue::Text(text) => (3, text.len() as u64, text.as_bytes()),
        SqlValue::Blob(bytes) => (4, bytes.len() as u64, bytes),
    };
    key.push(tag);
    key.extend_from_slice(&number.to_le_bytes());
    key.extend_from_slice(bytes);
}
