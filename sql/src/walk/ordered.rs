//! The rows of the plans that stop early: see `plan::early`.

use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::Bound;
use std::rc::Rc;

use foldhash::HashSet;
use quorate::schema::compare_decimals;
use quorate::{Access, Handle, Isolation, Value};
use smallvec::SmallVec;

use super::pile::Pile;
use super::site::{Site, passes};
use super::{Found, Hits, Reading, Search, Source};
use crate::access::{IndexAccess, Ordered, Plan};
use crate::bounds::Span;
use crate::context::Context;
use crate::filter::Check;
use crate::sqlite::Argument;
use crate::tables::Table;
use crate::tables::keys::Key;
use crate::{Error, access};

/// The rival reads so many rows first. Most conditions find fewer.
const HEAD_START: usize = 32;

/// The same where reads are certified. The other index would add conflicts with the rows it passes.
const CERTIFIED_HEAD_START: usize = 256;

/// Once the rival has read so many rows, it reads `LONG_PACE` for each row of the other index. So
/// a long race costs little more than the rival would alone.
const LONG_RACE: usize = 1024;
const LONG_PACE: usize = 16;

/// A query is slow if it holds back so many rows to find their order.
const SLOW_ROWS: usize = 4096;

/// A new search costs about as much as reading so many rows.
const DUPLICATES_MAX: usize = 8;

pub(crate) fn compare(
    table: &Table,
    order: &[(usize, bool)],
    a: &Found<'_>,
    b: &Found<'_>,
) -> Ordering {
    for (column, is_descending) in order {
        let column = &table.columns[*column];
        let order = match (Key::read(column, &a.1), Key::read(column, &b.1)) {
            (Key::Bytes(a), Key::Bytes(b)) if column.is_decimal() => by_value(a, b),
            (a, b) => a.order(b),
        };
        match order {
            Ordering::Equal => {}
            order if *is_descending => return order.reverse(),
            order => return order,
        }
    }
    Ordering::Equal
}

/// The order of two decimals. It is not inlined, so that other types pay nothing for it.
#[inline(never)]
fn by_value(a: &[u8], b: &[u8]) -> Ordering {
    let text = |bytes| str::from_utf8(bytes).expect("a stored decimal is ASCII");
    if a == b { Ordering::Equal } else { compare_decimals(text(a), text(b)) }
}

/// Rows in the order of a plan. Those that fail the checks come out of turn: the cursor drops them,
/// and looks for an interrupt meanwhile.
struct InOrder<'t> {
    table: Rc<Table>,
    plan: Rc<Plan>,
    checks: Vec<(usize, Check)>,
    /// The rows in the order of the first `terms`; none at their end, or if the rival has won.
    index: Option<Hits<'t>>,
    terms: usize,
    /// The newest rows of `index`, which are equal in these terms.
    ties: Vec<Found<'t>>,
    /// The rows that come next.
    ready: Pile<'t>,
    race: Option<Race<'t>>,
    /// The session's place for a warning.
    warning: Rc<Cell<Option<String>>>,
}

struct Race<'t> {
    rival: Hits<'t>,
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
                (self.index, self.race, self.terms) = (None, None, 0);
                return true;
            };
            race.rows_read += 1;
            if passes(&self.checks, &self.table, &row.1) {
                race.gathered.push(row);
            }
        }
        if race.rows_read >= SLOW_ROWS + 2 * LONG_PACE * race.given.len() {
            self.advise();
        }
        false
    }

    fn advise(&self) {
        if let access::Access::Ordered(Ordered { remedy: Some((index, why)), .. }) =
            &self.plan.access
            && !self.table.indexes[*index].is_reported.replace(true)
        {
            self.warning.set(Some(format!("the query is slow, because {why}")));
        }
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
            if self.ties.len() == SLOW_ROWS {
                self.advise();
            }
        }
    }
}

impl<'t> Reading<'t> {
    /// The rows of a plan that stops early. `index` is not asked if the rival has few rows.
    pub(crate) fn in_order<E>(
        &self,
        context: &Context,
        (plan, access): (&Rc<Plan>, &Ordered),
        checks: &[(usize, Check)],
        rival: Option<Hits<'t>>,
        index: impl FnOnce() -> Result<Hits<'t>, E>,
    ) -> Result<Hits<'t>, E> {
        let mut rows = InOrder {
            table: Rc::clone(&self.table),
            plan: Rc::clone(plan),
            checks: Vec::new(),
            index: None,
            terms: 0,
            ties: Vec::new(),
            ready: Pile::default(),
            race: None,
            warning: Rc::clone(&context.warning),
        };
        if let Some(mut rival) = rival {
            let is_certified = self.transaction.isolation() == Isolation::Serializable
                && self.transaction.access() == Access::ReadWrite;
            let head_start = if is_certified { CERTIFIED_HEAD_START } else { HEAD_START };
            let mut gathered = Vec::with_capacity(HEAD_START);
            gathered.extend(rival.by_ref().take(head_start));
            let rows_read = gathered.len();
            gathered.retain(|row| passes(checks, &self.table, &row.1));
            if rows_read < head_start {
                rows.ready = Pile::of(gathered);
                return Ok(Hits::Many(Box::new(rows)));
            }
            rows.race = Some(Race { rival, rows_read, gathered, given: Vec::new() });
        }
        rows.index = Some(index()?);
        rows.checks = checks.to_vec();
        rows.terms = access.terms;
        Ok(Hits::Many(Box::new(rows)))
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
        let rival = access.rival.as_ref().map(|rival| {
            let arguments: SmallVec<[Argument<'_>; 4]> =
                rival.arguments.iter().map(|at| self.arguments[*at]).collect();
            Search { arguments: &arguments, is_ordered: false, ..*self }.by_parts(&rival.index)
        });
        let checks = site.map_or(&[][..], Site::checks);
        let index = || self.by_parts(&access.index);
        self.reading().in_order(
            self.context,
            (self.plan, access),
            checks,
            rival.transpose()?,
            index,
        )
    }
}

impl<'t> Reading<'t> {
    /// The rows of a range, without most of those that repeat the part behind `prefix`.
    pub(crate) fn distinct(
        &self,
        access: &IndexAccess,
        prefix: &[Value],
        mut span: Span,
    ) -> Result<Source<'t>, Error> {
        let (reading, access, prefix) = (self.clone(), access.clone(), prefix.to_vec());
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
