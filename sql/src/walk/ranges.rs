//! The rows under some keys of an index: a point, a range, or a range for each value of a list.

use std::cell::Cell;
use std::ops::Bound;
use std::rc::Rc;

use quorate::schema::compare_decimals;
use quorate::{Transaction, Value};

use super::merge::Merge;
use super::{Found, Hits, Parts, Source, sorted};
use crate::Error;
use crate::access::{IndexAccess, Plan};
use crate::bounds::Span;
use crate::context::Context;
use crate::tables::{Table, TableColumn, TableIndex};

/// The keys that a search wants.
pub(crate) struct Selection {
    /// A value for each of the first parts.
    pub(crate) prefix: Parts,
    /// The position of a part with several values, and these in their order.
    pub(super) list: Option<(usize, Vec<Value>)>,
    /// The values of the next part.
    pub(crate) span: Span,
}

impl Selection {
    #[inline]
    pub(crate) fn all() -> Selection {
        Selection { prefix: Parts::new(), list: None, span: Span::ALL }
    }

    /// Gives the next part, which is on `column`, any of these values. False if there are none.
    pub(crate) fn push_list(&mut self, column: &TableColumn, mut keys: Vec<Value>) -> bool {
        let order = |a: &Value, b: &Value| match (a, b) {
            (Value::Text(a), Value::Text(b)) if column.is_decimal() => compare_decimals(a, b),
            _ => a.key_order(b),
        };
        keys.sort_by(order);
        keys.dedup_by(|a, b| order(a, b).is_eq());
        if keys.len() <= 1 {
            return keys.pop().map(|key| self.prefix.push(key)).is_some();
        }
        debug_assert!(self.list.is_none(), "a plan has one list");
        self.list = Some((self.prefix.len(), keys));
        self.prefix.push(Value::Null);
        true
    }

    /// The same for the values that read as NULL.
    pub(crate) fn push_nulls(&mut self, column: &TableColumn) -> bool {
        let null = column.is_nullable.then_some(Value::Null);
        if !column.is_real() {
            return null.map(|null| self.prefix.push(null)).is_some();
        }
        self.push_list(column, null.into_iter().chain([Value::Float(f32::NAN)]).collect())
    }
}

/// The rows of one range, in either direction.
pub(crate) struct Range<'t> {
    cursor: quorate::Cursor<'t>,
    step: Step,
    rows_read: Rc<Cell<u64>>,
}

enum Step {
    Forward,
    ToLast,
    Back,
}

impl<'t> Iterator for Range<'t> {
    type Item = Found<'t>;

    #[inline]
    fn next(&mut self) -> Option<Found<'t>> {
        let found = match self.step {
            Step::Forward => self.cursor.next()?,
            Step::ToLast => {
                self.step = Step::Back;
                self.cursor.last()?
            }
            Step::Back => self.cursor.prev()?,
        };
        self.rows_read.update(|rows| rows + 1);
        Some(found)
    }
}

impl Range<'_> {
    /// Passes over at most so many rows without reading their records, and returns their number.
    pub(crate) fn pass(&mut self, most: u64) -> u64 {
        match self.step {
            _ if most == 0 => 0,
            Step::Forward => self.cursor.skip(most),
            Step::ToLast => self.next().map_or(0, |_| 1 + self.cursor.skip_back(most - 1)),
            Step::Back => self.cursor.skip_back(most),
        }
    }
}

/// A table in a transaction. Unlike a search it may outlast SQLite's call.
#[derive(Clone)]
pub(crate) struct Reading<'t> {
    pub(crate) table: Rc<Table>,
    pub(crate) transaction: &'t Transaction<'t>,
    rows_read: Rc<Cell<u64>>,
}

impl<'t> Reading<'t> {
    #[inline]
    pub(crate) fn new(
        context: &Context,
        table: &Rc<Table>,
        transaction: &'t Transaction<'t>,
    ) -> Self {
        Reading { table: Rc::clone(table), transaction, rows_read: Rc::clone(&context.rows_read) }
    }

    pub(crate) fn scan(&self) -> Result<Source<'t>, Error> {
        let rows = self.transaction.scan(&self.table.class().name)?;
        let rows_read = Rc::clone(&self.rows_read);
        Ok(Box::new(rows.inspect(move |_| rows_read.update(|rows| rows + 1))))
    }

    /// The number of all rows.
    pub(crate) fn count(&self) -> Result<u64, Error> {
        // The engine goes through the own writes of all classes, which may take longer than a scan.
        let (class, few) = (self.table.class(), self.transaction.writes() / 64);
        if self.transaction.count_in_snapshot(class)? < few as u64 {
            let rows = self.scan()?.take(few).count();
            if rows < few {
                return Ok(rows as u64);
            }
        }
        Ok(self.transaction.count(&class.name)?)
    }

    /// The selected rows. With a plan they come in its order, as far as the index gives that.
    pub(crate) fn select(
        &self,
        access: &IndexAccess,
        Selection { prefix, list, span }: &mut Selection,
        plan: Option<&Rc<Plan>>,
    ) -> Result<Hits<'t>, Error> {
        let order = plan.map_or(&[][..], |plan| &plan.order);
        let Some((at, mut keys)) = list.take() else {
            return self.range_in_order(access, prefix, span, order);
        };
        let leading = access.leading_list(&self.table, order);
        if leading.is_some_and(|(_, is_descending)| is_descending) {
            keys.reverse();
        }
        let mut ranges = Vec::with_capacity(keys.len());
        for key in keys {
            prefix[at] = key;
            ranges.push(self.range_in_order(access, prefix, span, order)?);
        }
        Ok(match plan.filter(|_| !order.is_empty() && leading.is_none()) {
            None => Hits::Many(Box::new(ranges.into_iter().flatten())),
            Some(plan) => Hits::Many(Box::new(Merge::new(&self.table, plan, ranges))),
        })
    }

    pub(super) fn sort(&self, rows: Vec<Found<'t>>, order: &[(usize, bool)]) -> Hits<'t> {
        Hits::Many(Box::new(sorted(&self.table, order, rows, |it: &Found<'t>| &it.1)))
    }

    #[inline]
    fn range_in_order(
        &self,
        access: &IndexAccess,
        prefix: &[Value],
        span: &Span,
        order: &[(usize, bool)],
    ) -> Result<Hits<'t>, Error> {
        let rows = self.range(access, prefix, span)?;
        let is_spoiled = !order.is_empty() && self.has_nan(access, prefix)?;
        Ok(if is_spoiled { self.sort(rows.collect(), order) } else { rows })
    }

    /// True if NaN spoils the order: an index has it last, and SQL, where it is NULL, first.
    fn has_nan(&self, access: &IndexAccess, prefix: &[Value]) -> Result<bool, Error> {
        if !access.may_meet_nan(&self.table) {
            return Ok(false);
        }
        let key = [prefix, &[Value::Float(f32::NAN)]].concat();
        let cursor = self.transaction.cursor_of(self.table.indexes[access.index].lookup()?)?;
        Ok(cursor.prefix(&key)?.first().is_some())
    }

    pub(super) fn range(
        &self,
        access: &IndexAccess,
        prefix: &[Value],
        span: &Span,
    ) -> Result<Hits<'t>, Error> {
        let index = &self.table.indexes[access.index];
        if is_point(index, prefix) {
            self.rows_read.update(|rows| rows + 1);
            return Ok(Hits::Point(self.transaction.look_up(index.lookup()?, prefix)?));
        }
        Ok(Hits::Range(Box::new(Range {
            cursor: self.cursor(access, prefix, span)?,
            step: if access.is_backward { Step::ToLast } else { Step::Forward },
            rows_read: Rc::clone(&self.rows_read),
        })))
    }

    #[inline]
    fn cursor(
        &self,
        access: &IndexAccess,
        prefix: &[Value],
        span: &Span,
    ) -> Result<quorate::Cursor<'t>, Error> {
        let index = &self.table.indexes[access.index];
        let cursor = self.transaction.cursor_of(index.lookup()?)?.with_suffix();
        let Some((column, is_descending)) = index.key.get(prefix.len()) else {
            return Ok(cursor.prefix(prefix)?);
        };
        // Neither NULL nor NaN passes a limit. They are the first key and the last.
        let column = &self.table.columns[*column];
        let is_limited = !access.limits.is_empty() && prefix.len() == access.equal.len();
        let low = match &span.low {
            Bound::Unbounded if is_limited && column.is_nullable => &Bound::Excluded(Value::Null),
            low => low,
        };
        let high = match &span.high {
            Bound::Unbounded if is_limited && column.is_real() => {
                &Bound::Included(Value::Float(f32::INFINITY))
            }
            high => high,
        };
        if let (Bound::Unbounded, Bound::Unbounded) = (low, high) {
            return Ok(if prefix.is_empty() { cursor } else { cursor.prefix(prefix)? });
        }
        let key = |last: &Value| -> Parts { prefix.iter().chain([last]).cloned().collect() };
        let keys = [low.as_ref().map(key), high.as_ref().map(key)];
        let [low, high] = keys.each_ref().map(|bound| match bound {
            Bound::Unbounded if !prefix.is_empty() => Bound::Included(prefix),
            bound => bound.as_ref().map(Parts::as_slice),
        });
        let (from, to) = if *is_descending { (high, low) } else { (low, high) };
        Ok(cursor.range(from, to)?)
    }
}

#[inline]
fn is_point(index: &TableIndex, key: &[Value]) -> bool {
    index.is_unique && key.len() == index.parts.len() && !key.iter().any(Value::is_null)
}
