//! The rows of the plans that stop early: see `plan::early`.

use std::cmp::Ordering;
use std::ops::Bound;
use std::rc::Rc;

use foldhash::HashSet;
use quorate::schema::Type;
use quorate::{Access, Handle, Isolation, Record, Value};
use smallvec::SmallVec;

use super::filter::{Check, Key};
use super::frontier::Scout;
use super::pile::Pile;
use super::site::{Site, passes};
use super::{Found, Hits, Reading, Search, Source, read};
use crate::bounds::Span;
use crate::plan::{IndexAccess, Ordered, Plan};
use crate::sqlite::Argument;
use crate::tables::{Table, TableColumn};
use crate::{Error, SqlValue};

/// The rival reads so many rows first. Most conditions find fewer.
const HEAD_START: usize = 32;

/// The same where reads are certified. The other index would add conflicts with the rows it passes.
const CERTIFIED_HEAD_START: usize = 256;

/// Once the rival has read so many rows, it reads `LONG_PACE` for each row of the other index. So
/// a long race costs little more than the rival would alone.
const LONG_RACE: usize = 1024;
const LONG_PACE: usize = 16;

/// A new search costs about as much as reading so many rows.
const DUPLICATES_MAX: usize = 8;

/// True if the values of a column can be compared in place, in SQL's order.
pub(crate) fn can_compare(column: &TableColumn) -> bool {
    (Key::fits(column) || column.ty == Type::Autoid)
        && column.is_ordered()
        && column.twin_of.is_none()
}

#[inline(always)]
pub(crate) fn key<'r>(column: &TableColumn, record: &'r Record<'_>) -> Key<'r> {
    if Key::fits(column) {
        return Key::read(column, record);
    }
    match read(column, record) {
        SqlValue::Integer(autoid) => Key::Whole(autoid.into()),
        _ => Key::Null,
    }
}

pub(super) fn compare(
    table: &Table,
    order: &[(usize, bool)],
    a: &Found<'_>,
    b: &Found<'_>,
) -> Ordering {
    for (column, is_descending) in order {
        let column = &table.columns[*column];
        match key(column, &a.1).order(key(column, &b.1)) {
            Ordering::Equal => {}
            order if *is_descending => return order.reverse(),
            order => return order,
        }
    }
    Ordering::Equal
}

/// Rows in the order of a plan. Those that fail the checks come out of turn: the cursor drops them,
/// and looks for an interrupt meanwhile.
struct InOrder<'t> {
    table: Rc<Table>,
    plan: Rc<Plan>,
    checks: Vec<(usize, Check)>,
    /// The rows in the order of the first `terms`; none at their end, or if the rival has won.
    index: Option<Source<'t>>,
    terms: usize,
    /// The newest rows of `index`, which are equal in these terms.
    ties: Vec<Found<'t>>,
    /// The rows that come next.
    ready: Pile<'t>,
    race: Option<Race<'t>>,
    /// Until it has found the first row of the rival in the order.
    scout: Option<Scout<'t>>,
}

struct Race<'t> {
    rival: Source<'t>,
    rows_read: usize,
    /// Those of its rows that pass the checks.
    gathered: Vec<Found<'t>>,
    /// The rows that the other index has given.
    given: Vec<Handle>,
}

impl<'t> InOrder<'t> {
    /// Lets the rival read. Returns true if it has won, and all remaining rows are ready.
    #[inline]
    fn is_race_lost(&mut self) -> bool {
        let Some(race) = &mut self.race else { return false };
        for _ in 0..if race.rows_read < LONG_RACE { 1 } else { LONG_PACE } {
            let Some(row) = race.rival.next() else {
                let given: HashSet<Handle> = race.given.iter().copied().collect();
                race.gathered.retain(|row| !given.contains(&row.0));
                self.ready.refill(&mut race.gathered);
                self.scout.take().inspect(|scout| scout.end(&self.table));
                (self.index, self.race, self.terms) = (None, None, 0);
                return true;
            };
            race.rows_read += 1;
            if let Some(scout) = &mut self.scout {
                scout.see_rival(&self.table, &row);
            }
            if passes(&self.checks, &self.table, &row.1) {
                race.gathered.push(row);
            }
        }
        false
    }

    fn give(&mut self, row: Found<'t>) -> Found<'t> {
        if let Some(race) = &mut self.race {
            race.given.push(row.0);
        }
        row
    }
}

impl<'t> Iterator for InOrder<'t> {
    type Item = Found<'t>;

    fn next(&mut self) -> Option<Found<'t>> {
        loop {
            if let Some(row) = self.ready.take(&self.table, &self.plan.order[self.terms..]) {
                return Some(self.give(row));
            }
            if self.is_race_lost() {
                continue;
            }
            let Some(row) = self.index.as_mut()?.next() else {
                (self.index, self.race) = (None, None);
                self.ready.refill(&mut self.ties);
                continue;
            };
            self.scout.take_if(|scout| scout.see_in_order(&self.table, &row));
            let leading = &self.plan.order[..self.terms];
            let differs = |last| compare(&self.table, leading, last, &row).is_ne();
            if self.ties.last().is_some_and(differs) {
                self.ready.refill(&mut self.ties);
            }
            if !passes(&self.checks, &self.table, &row.1) {
                return Some(row);
            }
            if self.terms == self.plan.order.len() {
                return Some(self.give(row));
            }
            self.ties.push(row);
        }
    }
}

impl<'t> Search<'_, 't> {
    /// The rows may fail the conditions of one index. SQLite checks those of both.
    #[inline(never)]
    pub(super) fn by_order(
        &self,
        access: &Ordered,
        site: Option<&Site<'t>>,
    ) -> Result<Hits<'t>, Error> {
        let mut rows = InOrder {
            table: Rc::clone(self.table),
            plan: Rc::clone(self.plan),
            checks: Vec::new(),
            index: None,
            terms: 0,
            ties: Vec::new(),
            ready: Pile::default(),
            race: None,
            scout: None,
        };
        let checks = site.map_or(&[][..], Site::checks);
        if let Some(rival) = &access.rival {
            let arguments: SmallVec<[Argument<'_>; 4]> =
                rival.arguments.iter().map(|at| self.arguments[*at]).collect();
            let search = Search { arguments: &arguments, is_ordered: false, ..*self };
            let mut source = search.by_parts(&rival.index)?.into_source();
            let is_certified = self.transaction.isolation() == Isolation::Serializable
                && self.transaction.access() == Access::ReadWrite;
            let indexes = [&access.index, &rival.index];
            let known = self.scout(indexes, &arguments, true);
            let head_start = match known {
                Some(_) => 0,
                None if is_certified => CERTIFIED_HEAD_START,
                None => HEAD_START,
            };
            let mut gathered = Vec::with_capacity(head_start.min(HEAD_START));
            gathered.extend(source.by_ref().take(head_start));
            let rows_read = gathered.len();
            if rows_read == head_start
                && let Some((mut scout, span)) =
                    known.or_else(|| self.scout(indexes, &arguments, false))
            {
                gathered.iter().for_each(|row| scout.see_rival(self.table, row));
                rows.scout = Some(scout);
                rows.index = Some(self.reading().range(&access.index, &[], &span)?);
            }
            gathered.retain(|row| passes(checks, self.table, &row.1));
            if rows_read < head_start {
                rows.ready = Pile::of(gathered);
                return Ok(Hits::Many(Box::new(rows)));
            }
            rows.race = Some(Race { rival: source, rows_read, gathered, given: Vec::new() });
        }
        if rows.index.is_none() {
            rows.index = Some(self.by_parts(&access.index)?.into_source());
        }
        rows.checks = checks.to_vec();
        rows.terms = access.terms;
        Ok(Hits::Many(Box::new(rows)))
    }

    /// The rows of a range, without most of those that repeat the part behind `prefix`.
    pub(super) fn distinct(
        &self,
        access: &IndexAccess,
        prefix: &[Value],
        mut span: Span,
    ) -> Result<Source<'t>, Error> {
        let (reading, access, prefix) = (self.reading(), access.clone(), prefix.to_vec());
        let mut rows = reading.range(&access, &prefix, &span)?;
        let mut last: Option<Found<'t>> = None;
        Ok(Box::new(std::iter::from_fn(move || {
            let Reading { table, .. } = &reading;
            let part = table.indexes[access.index].parts[prefix.len()];
            let is_new = |row: &Found<'t>| {
                last.as_ref().is_none_or(|last| compare(table, &[part], last, row).is_ne())
            };
            let mut found = rows.next()?;
            for _ in 0..DUPLICATES_MAX {
                if !is_new(&found) {
                    found = rows.next()?;
                }
            }
            if !is_new(&found) {
                let value = found.1.view().value(table.columns[part.0].path[0]);
                let is_rising = part.1 == access.is_backward;
                *(if is_rising { &mut span.low } else { &mut span.high }) = Bound::Excluded(value);
                // A duplicate does no harm, so a search that fails is left out.
                if let Ok(rest) = reading.range(&access, &prefix, &span) {
                    rows = rest;
                    found = rows.next()?;
                }
            }
            last = Some(found.clone());
            Some(found)
        })))
    }
}
