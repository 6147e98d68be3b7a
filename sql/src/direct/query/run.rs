//! One run of a query. It makes each row when that is asked for, as SQLite's machine does.
#![allow(clippy::mem_forget)] // inside of `self_cell!`

use std::rc::Rc;

use quorate::forks::floats::with_standard_floats;
use quorate::{Record, Transaction};
use self_cell::self_cell;
use smallvec::{SmallVec, smallvec};

use super::arm::Checks;
use super::joins::Joined;
use super::{Aggregate, Field, Output, Query};
use crate::batch::Filling;
use crate::context::{Context, Open};
use crate::direct::{copy, shown};
use crate::filter::Check;
use crate::series::Cell;
use crate::tables::keys::Key;
use crate::walk::ordered::compare;
use crate::walk::ranges::Reading;
use crate::walk::{Found, Hits, passes};
use crate::write::Target;
use crate::{Error, SqlValue};

/// SQLite sorts if more rows are wanted, since its memory is counted.
const SORTED_MAX: u64 = 4096;
/// A sort gathers this many rows more than twice the wanted ones, before it drops the last.
const SORT_SPARE: usize = 16;
/// The rows that are passed over between two looks for an interrupt.
const PASSED_PER_LOOK: u64 = 1 << 14;

self_cell!(
    /// A run with the transaction that it borrows.
    pub(crate) struct Running {
        owner: Rc<Open>,
        #[not_covariant]
        dependent: Run,
    }
);

impl Running {
    #[inline]
    pub(crate) fn start(
        query: &Rc<Query>,
        context: &Context,
        values: &[SqlValue<'_>],
    ) -> Option<Running> {
        Running::try_new(context.use_open().ok()?, |open| {
            Run::new(query, (context, open.transaction()), values).ok_or(())
        })
        .ok()
    }

    /// Moves to the next row. False at the end.
    #[inline]
    pub(crate) fn step(&mut self, context: &Context) -> Result<bool, Error> {
        with_standard_floats(|| self.with_dependent_mut(|_, run| run.step(context)))
    }

    #[inline]
    pub(crate) fn value(&self, at: usize) -> SqlValue<'_> {
        self.with_dependent(|_, run| run.value(at))
    }

    /// Copies all rows that are left, or about `most`. True if more may follow.
    #[inline]
    pub(crate) fn fill(
        &mut self,
        context: &Context,
        rows: &mut Filling<'_>,
        most: Option<usize>,
    ) -> Result<bool, Error> {
        self.with_dependent_mut(|_, run| {
            while run.step(context)? {
                run.copy(rows)?;
                if rows.has_enough(most) {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }
}

pub(crate) struct Run<'t> {
    query: Rc<Query>,
    reading: Reading<'t>,
    arms: SmallVec<[ArmRows<'t>; 1]>,
    offset: u64,
    /// How many more rows the limit allows.
    left: u64,
    has_begun: bool,
    /// Counts the rows that were read, to look for an interrupt.
    steps: usize,
    current: Option<Record<'t>>,
    /// The rows of the other tables for the row that was read last.
    joined: Joined<'t>,
    /// For `DISTINCT`, the row that was read last.
    last: Option<Found<'t>>,
    /// The constants or the aggregates, at their positions in the result.
    made: SmallVec<[SqlValue<'static>; 1]>,
}

struct ArmRows<'t> {
    rows: Hits<'t>,
    checks: Checks,
    /// In a merge, the row that it has read ahead.
    head: Option<Found<'t>>,
}

impl<'t> Run<'t> {
    /// None if SQLite must run the query.
    #[inline]
    pub(in crate::direct) fn new(
        query: &Rc<Query>,
        (context, transaction): (&Context, &'t Transaction<'t>),
        values: &[SqlValue<'_>],
    ) -> Option<Run<'t>> {
        let (offset, left) = query.window(values).filter(|window| window.1 > 0)?;
        let table = &query.table;
        // New rows take their autoids first. If they cannot, SQLite reads NULL or gives the error.
        let target = Target { table, transaction, rowids: &context.rowids };
        if query.reads_autoid && target.may_await_autoids() {
            context.interrupt.begin_long_work().ok()?;
            transaction.give_autoids(&table.class().name).ok()?;
        }
        let mut run = Run {
            query: Rc::clone(query),
            reading: Reading::new(context, table, transaction),
            arms: SmallVec::new(),
            offset,
            left,
            has_begun: false,
            steps: 0,
            current: None,
            joined: Joined::new(),
            last: None,
            made: SmallVec::new(),
        };
        if query.joins.len() > 0 {
            return run.search_joined(context, values).map(|()| run);
        }
        run.search(context, values)?;
        let fields = if let Output::Rows(fields) = &query.output { &fields[..] } else { &[] };
        for (at, field) in fields.iter().enumerate() {
            let Field::Constant(term) = field else { continue };
            run.made.resize(at, SqlValue::Null);
            run.made.push(match term.of(values) {
                SqlValue::Integer(number) => SqlValue::Integer(*number),
                _ => return None,
            });
        }
        Some(run)
    }

    fn search(&mut self, context: &Context, values: &[SqlValue<'_>]) -> Option<()> {
        let Query { table, arms, .. } = &*self.query;
        for (at, arm) in arms.iter().enumerate() {
            if arm.needs_sort && self.offset.saturating_add(self.left) > SORTED_MAX {
                return None;
            }
            let checks = arm.checks(table, values, at + 1 < arms.len())?;
            let rows = arm.search((context, &self.reading), values, &checks)?;
            self.arms.push(ArmRows { rows, checks, head: None });
        }
        Some(())
    }

    #[inline(never)]
    fn search_joined(&mut self, context: &Context, values: &[SqlValue<'_>]) -> Option<()> {
        let query = Rc::clone(&self.query);
        if !query.joins.start((context, self.reading.transaction), values, &mut self.joined)? {
            self.has_begun = true;
            self.left = 0;
            return Some(());
        }
        let (Some(lead), Some(Some(record))) = (&query.joins.lead, self.joined.first().cloned())
        else {
            return self.search(context, values);
        };
        let lent = lead.lent.iter().map(|column| shown(&lead.table, &record, *column));
        let all: SmallVec<[SqlValue<'_>; 8]> =
            values.iter().map(SqlValue::borrowed).chain(lent).collect();
        self.search(context, &all)
    }

    /// The checks of a search that has no index, and so reads the whole table by places.
    pub(in crate::direct) fn checks_of_scan(&self) -> Option<&[(usize, Check)]> {
        let ([arm], [rows]) = (&self.query.arms[..], &self.arms[..]) else { return None };
        arm.is_scan().then_some(&rows.checks[..])
    }

    /// Passes each row to `see`, for a search without an order and a limit.
    #[inline]
    pub(in crate::direct) fn each(
        &mut self,
        context: &Context,
        mut see: impl FnMut(Found<'t>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        while let Some(row) = self.next_found(context)? {
            see(row)?;
        }
        Ok(())
    }

    /// Moves to the next row. False at the end.
    #[inline]
    pub(in crate::direct) fn step(&mut self, context: &Context) -> Result<bool, Error> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.sort_arms(context)?;
            if self.offset > 0 && self.pass(context, self.offset)? < self.offset {
                self.left = 0;
            }
            if let Output::Aggregates(all) = &Rc::clone(&self.query).output {
                self.aggregate(context, all)?;
                self.left = 0;
                return Ok(true);
            }
        }
        self.current = self.take(context)?.map(|found| found.1);
        Ok(self.current.is_some())
    }

    /// A value of the current row.
    #[inline]
    pub(in crate::direct) fn value(&self, at: usize) -> SqlValue<'_> {
        let (Output::Rows(fields), Some(record)) = (&self.query.output, &self.current) else {
            return self.made[at].borrowed();
        };
        match fields[at] {
            Field::Column(column) => shown(&self.reading.table, record, column),
            Field::Constant(_) => self.made[at].borrowed(),
            Field::Joined(joined, column) => match &self.joined[joined] {
                Some(record) => shown(self.query.joins.table(joined), record, column),
                None => SqlValue::Null,
            },
        }
    }

    /// Appends the current row.
    #[inline]
    fn copy(&self, to: &mut Filling<'_>) -> Result<(), Error> {
        let (Output::Rows(fields), Some(record)) = (&self.query.output, &self.current) else {
            return to.push_row(self.made.iter().map(SqlValue::borrowed));
        };
        for (at, field) in fields.iter().enumerate() {
            let (table, record, column) = match *field {
                Field::Column(column) => (&*self.reading.table, Some(record), column),
                Field::Joined(joined, column) => {
                    (self.query.joins.table(joined), self.joined[joined].as_ref(), column)
                }
                Field::Constant(_) => {
                    to.push(Cell::of(&self.made[at]))?;
                    continue;
                }
            };
            match record {
                Some(record) => copy(table, record, column, to)?,
                None => to.push(Cell::Null)?,
            }
        }
        to.end_row()
    }

    /// The next row within the limit.
    #[inline]
    fn take(&mut self, context: &Context) -> Result<Option<Found<'t>>, Error> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        self.next(context)
    }

    #[inline]
    fn next(&mut self, context: &Context) -> Result<Option<Found<'t>>, Error> {
        match self.query.is_distinct || !self.query.joins.partners.is_empty() {
            true => self.next_kept(context),
            false => self.next_found(context),
        }
    }

    /// The next row that has its partners, and is no duplicate. Only those count for the limit.
    #[inline(never)]
    fn next_kept(&mut self, context: &Context) -> Result<Option<Found<'t>>, Error> {
        while let Some(row) = self.next_found(context)? {
            let is_kept = match self.query.is_distinct {
                true => {
                    let last = self.last.replace(row.clone());
                    last.is_none_or(|last| self.query.compare(&last, &row).is_ne())
                }
                false => self.has_partners(context, &row.1)?,
            };
            if is_kept {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    fn has_partners(&mut self, context: &Context, record: &Record<'_>) -> Result<bool, Error> {
        let Reading { table, transaction, .. } = &self.reading;
        self.query.joins.complete((context, transaction), (table, record), &mut self.joined)
    }

    #[inline]
    fn next_found(&mut self, context: &Context) -> Result<Option<Found<'t>>, Error> {
        if self.arms.len() == 1 { self.next_of(context, 0) } else { self.next_merged(context) }
    }

    /// The next row of an arm that passes its checks.
    #[inline]
    fn next_of(&mut self, context: &Context, at: usize) -> Result<Option<Found<'t>>, Error> {
        let ArmRows { rows, checks, .. } = &mut self.arms[at];
        for row in rows {
            self.steps += 1;
            context.interrupt.at_step(self.steps)?;
            if passes(checks, &self.reading.table, &row.1) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// Rows are checked after the merge where that is possible, so that no arm reads far ahead.
    #[inline(never)]
    fn next_merged(&mut self, context: &Context) -> Result<Option<Found<'t>>, Error> {
        loop {
            for at in 0..self.arms.len() {
                self.arms[at].head = match self.arms[at].head {
                    Some(_) => continue,
                    None if self.query.moves_nulls => self.next_of(context, at)?,
                    None if self.query.arms[at].keeps_order_of_all() => self.arms[at].rows.next(),
                    None => self.next_of(context, at)?,
                };
            }
            let table = &*self.reading.table;
            let heads =
                self.arms.iter().zip(0..).filter_map(|(it, at)| Some((it.head.as_ref()?, at)));
            let Some((row, at)) = heads.min_by(|a, b| self.query.compare(a.0, b.0)) else {
                return Ok(None);
            };
            self.steps += 1;
            context.interrupt.at_step(self.steps)?;
            // A row that passes several arms is given by the first.
            let first = self.arms.iter().position(|arm| passes(&arm.checks, table, &row.1));
            let row = self.arms[at].head.take();
            if first == Some(at) {
                return Ok(row);
            }
        }
    }

    /// Passes over at most so many rows, and returns their number.
    fn pass(&mut self, context: &Context, most: u64) -> Result<u64, Error> {
        let mut passed = 0;
        while let [ArmRows { rows: Hits::Range(range), checks, .. }] = &mut self.arms[..]
            && checks.is_empty()
            && !self.query.joins.may_drop_rows()
        {
            let count = range.pass(PASSED_PER_LOOK.min(most - passed));
            passed += count;
            if count < PASSED_PER_LOOK {
                return Ok(passed);
            }
            if context.interrupt.is_due() {
                return Err(Error::interrupted());
            }
        }
        while passed < most && self.next(context)?.is_some() {
            passed += 1;
        }
        Ok(passed)
    }

    /// Reads the arms that have no order, and keeps the first rows of each. Equal rows keep their
    /// order, so that pages by `OFFSET` fit together.
    fn sort_arms(&mut self, context: &Context) -> Result<(), Error> {
        let query = Rc::clone(&self.query);
        let by_order = |a: &Found<'t>, b: &Found<'t>| compare(&query.table, &query.order, a, b);
        for at in (0..query.arms.len()).filter(|at| query.arms[*at].needs_sort) {
            let wanted = (self.offset + self.left) as usize;
            let (mut first, mut is_full) = (Vec::new(), false);
            while let Some(row) = self.next_of(context, at)? {
                if is_full && by_order(&row, &first[wanted - 1]).is_ge() {
                    continue;
                }
                if query.joins.may_drop_rows() && !self.has_partners(context, &row.1)? {
                    continue;
                }
                first.push(row);
                if first.len() == if is_full { 2 * wanted + SORT_SPARE } else { wanted } {
                    first.sort_by(by_order);
                    first.truncate(wanted);
                    is_full = true;
                }
            }
            first.sort_by(by_order);
            first.truncate(wanted);
            self.arms[at].rows = Hits::Many(Box::new(first.into_iter()));
        }
        Ok(())
    }

    fn aggregate(&mut self, context: &Context, all: &[Aggregate]) -> Result<(), Error> {
        if all == [Aggregate::CountAll] {
            let rows = match self.query.has_all_rows() {
                true => self.reading.count()?,
                false => self.pass(context, self.left)?,
            };
            self.made.push(rows.into());
            return Ok(());
        }
        let mut states: SmallVec<[(u64, Option<Found<'t>>); 2]> = smallvec![(0, None); all.len()];
        while let Some(row) = self.take(context)? {
            let table = &*self.reading.table;
            let has_value = |column: usize| Key::read(&table.columns[column], &row.1) != Key::Null;
            for (aggregate, (count, best)) in all.iter().zip(&mut states) {
                match *aggregate {
                    Aggregate::CountAll => *count += 1,
                    Aggregate::Count(column) => *count += u64::from(has_value(column)),
                    Aggregate::Extreme(column, is_greatest) => {
                        let order = [(column, is_greatest)];
                        let is_better = |best| compare(table, &order, &row, best).is_lt();
                        if has_value(column) && best.as_ref().is_none_or(is_better) {
                            *best = Some(row.clone());
                        }
                    }
                }
            }
        }
        for (aggregate, (count, best)) in all.iter().zip(states) {
            self.made.push(match *aggregate {
                Aggregate::Extreme(column, _) => {
                    best.map(|row| shown(&self.reading.table, &row.1, column).into_owned()).into()
                }
                _ => count.into(),
            });
        }
        Ok(())
    }
}
