//! The rows of the plans that stop early: see `plan::early`.

use std::cmp::Ordering;
use std::ops::Bound;
use std::rc::Rc;

use foldhash::HashSet;
use quorate::schema::Type;
use quorate::{Handle, Record, Value};
use smallvec::SmallVec;

use super::filter::Key;
use super::{Found, Hits, Reading, Search, Source, read};
use crate::bounds::Span;
use crate::plan::{IndexAccess, Ordered, Plan};
use crate::sqlite::Argument;
use crate::tables::{Table, TableColumn};
use crate::{Error, SqlValue};

/// The rival reads so many rows first. Most conditions find fewer, and then the other index is not
/// touched, so a serializable transaction does not conflict there.
const HEAD_START: usize = 32;

/// A new search costs about as much as reading so many rows.
const DUPLICATES_MAX: usize = 8;

/// True if the values of a column can be compared in place, in SQL's order.
pub(crate) fn can_compare(column: &TableColumn) -> bool {
    (Key::fits(column) || column.ty == Type::Autoid)
        && column.is_ordered()
        && column.twin_of.is_none()
}

#[inline]
fn key<'r>(column: &TableColumn, record: &'r Record<'_>) -> Key<'r> {
    if Key::fits(column) {
        return Key::read(column, record);
    }
    match read(column, record) {
        SqlValue::Integer(autoid) => Key::Whole(autoid.into()),
        _ => Key::Null,
    }
}

fn compare(table: &Table, order: &[(usize, bool)], a: &Found<'_>, b: &Found<'_>) -> Ordering {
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

/// Rows in the order of a plan.
struct InOrder<'t> {
    table: Rc<Table>,
    plan: Rc<Plan>,
    /// The rows in the order of the first `terms`; none after the last one, or once the race is lost.
    index: Option<Source<'t>>,
    terms: usize,
    /// The newest rows of `index`, which are equal in these terms.
    ties: Vec<Found<'t>>,
    /// The rows that come next, the first one last.
    ready: Vec<Found<'t>>,
    race: Option<Race<'t>>,
}

struct Race<'t> {
    rival: Source<'t>,
    gathered: Vec<Found<'t>>,
    /// The rows that the other index has given.
    given: Vec<Handle>,
}

impl<'t> InOrder<'t> {
    /// Reads a row of each index.
    fn step(&mut self) -> Option<()> {
        let index = self.index.as_mut()?;
        if let Some(race) = &mut self.race {
            let Some(row) = race.rival.next() else {
                let given: HashSet<Handle> = race.given.iter().copied().collect();
                self.ties = std::mem::take(&mut race.gathered);
                self.ties.retain(|row| !given.contains(&row.0));
                (self.index, self.race) = (None, None);
                self.sort_ties();
                return Some(());
            };
            race.gathered.push(row);
        }
        let leading = &self.plan.order[..self.terms];
        match (index.next(), self.ties.last()) {
            (None, _) => {
                self.index = None;
                self.sort_ties();
            }
            (Some(row), _) if self.terms == self.plan.order.len() => self.ready.push(row),
            (Some(row), Some(last)) if compare(&self.table, leading, last, &row).is_ne() => {
                self.sort_ties();
                self.ties.push(row);
            }
            (Some(row), _) => self.ties.push(row),
        }
        Some(())
    }

    fn sort_ties(&mut self) {
        debug_assert!(self.ready.is_empty(), "rows would be lost");
        self.ties.sort_by(|a, b| compare(&self.table, &self.plan.order, a, b));
        self.ties.reverse();
        std::mem::swap(&mut self.ties, &mut self.ready);
    }
}

impl<'t> Iterator for InOrder<'t> {
    type Item = Found<'t>;

    fn next(&mut self) -> Option<Found<'t>> {
        while self.ready.is_empty() {
            self.step()?;
        }
        let row = self.ready.pop()?;
        if let Some(race) = &mut self.race {
            race.given.push(row.0);
        }
        Some(row)
    }
}

impl<'t> Search<'_, 't> {
    /// The rows may fail the conditions of one index. SQLite checks those of both.
    #[inline(never)]
    pub(super) fn by_order(&self, access: &Ordered) -> Result<Hits<'t>, Error> {
        let mut race = None;
        if let Some(rival) = &access.rival {
            let arguments: SmallVec<[Argument<'_>; 4]> =
                rival.arguments.iter().map(|at| self.arguments[*at]).collect();
            let search = Search { arguments: &arguments, is_ordered: false, ..*self };
            let mut rival = search.by_parts(&rival.index)?.into_source();
            let mut gathered = Vec::with_capacity(HEAD_START);
            gathered.extend(rival.by_ref().take(HEAD_START));
            if gathered.len() < HEAD_START {
                gathered.sort_by(|a, b| compare(self.table, &self.plan.order, a, b));
                return Ok(Hits::Many(Box::new(gathered.into_iter())));
            }
            race = Some(Race { rival, gathered, given: Vec::new() });
        }
        Ok(Hits::Many(Box::new(InOrder {
            table: Rc::clone(self.table),
            plan: Rc::clone(self.plan),
            index: Some(self.by_parts(&access.index)?.into_source()),
            terms: access.terms,
            ties: Vec::new(),
            ready: Vec::new(),
            race,
        })))
    }

    /// The rows of a range, without most of those that repeat the value of the part behind `prefix`.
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
