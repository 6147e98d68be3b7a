//! Reading a table by a plan: the cursor of a virtual table.
//!
//! A row is a record borrowed from the snapshot. A column is read in place when SQLite asks for it.
#![allow(clippy::mem_forget)] // inside of `self_cell!`

mod derived;
mod merge;
mod nearest;
pub(crate) mod ordered;
mod pile;
pub(crate) mod ranges;
mod rowids;
mod site;

use std::cmp::Ordering;
use std::rc::Rc;

use foldhash::HashMap;
use quorate::schema::{Type, decimal_key, fold_case};
use quorate::{Handle, Record, Transaction, Value};
use self_cell::self_cell;
use smallvec::SmallVec;

use crate::access::{Access, IndexAccess, Operator, Plan};
use crate::bounds::{self, Equal, Span};
use crate::context::{Context, Open};
use crate::convert::{parse_reference, reference_text};
use crate::filter::Check;
use crate::interrupt::BUDGET_ROWS;
use crate::sqlite::Argument;
use crate::tables::keys::{put_column, read};
use crate::tables::{Table, TableColumn};
use crate::write::Written;
use crate::{Error, SqlValue, to_sql};
use nearest::Neighbours;
use ranges::{Range, Reading, Selection};
use site::Site;
pub(crate) use site::passes;

pub(crate) type Found<'t> = (Handle, Record<'t>);
type Parts = SmallVec<[Value; 4]>;
type Source<'t> = Box<dyn Steps<'t> + 't>;

/// The loops over an iterator, compiled for each one. Returning each row through a dynamic call
/// takes longer than testing it.
pub(crate) trait Steps<'t>: Iterator<Item = Found<'t>> {
    fn step(&mut self, current: &mut Option<Found<'t>>) {
        *current = self.next();
    }

    /// Stops at a row that passes or at the end. False if it is time to look for an interrupt.
    fn step_checked(
        &mut self,
        (checks, table): (&[(usize, Check)], &Table),
        skipped: &mut usize,
        current: &mut Option<Found<'t>>,
    ) -> bool {
        for (handle, record) in self {
            if passes(checks, table, &record) {
                *current = Some((handle, record));
                break;
            }
            *skipped += 1;
            if skipped.is_multiple_of(BUDGET_ROWS) {
                return false;
            }
        }
        true
    }
}

impl<'t, I: Iterator<Item = Found<'t>>> Steps<'t> for I {}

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
    rest: Rest<'t>,
    sites: Vec<Site<'t>>,
    /// The rows that have failed a check. SQLite cannot look for an interrupt among those.
    skipped: usize,
}

/// The rows behind the current one.
#[derive(Default)]
enum Rest<'t> {
    #[default]
    None,
    All(Source<'t>),
    /// Those that pass the checks of a site.
    Checked {
        site: usize,
        rows: Source<'t>,
    },
    /// The same, from its hash table.
    Hashed {
        site: usize,
        next: usize,
    },
    /// In place of records: the rows for `RETURNING`, and the position among them.
    Written(Rc<Vec<Written>>, usize),
    /// In place of records: their number.
    Count(u64),
    Nearest(Box<Neighbours<'t>>),
}

/// One call of SQLite to start a walk.
pub(crate) struct Search<'s, 't> {
    pub(crate) context: &'s Context,
    pub(crate) table: &'s Rc<Table>,
    pub(crate) transaction: &'t Transaction<'t>,
    pub(crate) plan: &'s Rc<Plan>,
    pub(crate) arguments: &'s [Argument<'s>],
    /// Tells apart the places in the statement that use this cursor.
    pub(crate) site: usize,
    /// The rows must come in the order of the plan.
    pub(crate) is_ordered: bool,
}

/// The rows of an access. A point needs no iterator, and a range can pass over rows.
pub(crate) enum Hits<'t> {
    Point(Option<Found<'t>>),
    Range(Box<Range<'t>>),
    Many(Source<'t>),
}

impl<'t> Hits<'t> {
    fn into_source(self) -> Source<'t> {
        match self {
            Hits::Point(found) => Box::new(found.into_iter()),
            Hits::Range(range) => range,
            Hits::Many(source) => source,
        }
    }
}

impl<'t> Iterator for Hits<'t> {
    type Item = Found<'t>;

    #[inline]
    fn next(&mut self) -> Option<Found<'t>> {
        match self {
            Hits::Point(found) => found.take(),
            Hits::Range(range) => range.next(),
            Hits::Many(source) => source.next(),
        }
    }
}

impl<'t> Walk<'t> {
    #[inline]
    pub(crate) fn start(&mut self, search: &Search<'_, 't>) -> Result<(), Error> {
        (self.current, self.rest) = (None, Rest::None);
        let plan = search.plan;
        match plan.access {
            Access::Written => {
                self.rest = Rest::Written(Rc::clone(&search.context.written.borrow()), 0)
            }
            Access::Count => self.rest = Rest::Count(search.reading().count()?),
            Access::Nearest { arguments, .. } => {
                if let Some(mut rows) = Neighbours::new(search, arguments)? {
                    (self.current, self.rest) = (rows.next(), Rest::Nearest(Box::new(rows)));
                }
            }
            _ if plan.matched.is_empty() && plan.timed.is_none() && plan.filters.is_empty() => {
                let hits = search.hits(None)?;
                self.give(if plan.wide.is_empty() { hits } else { search.exactly(hits) });
            }
            _ => self.start_checked(search)?,
        }
        Ok(())
    }

    #[inline]
    fn give(&mut self, hits: Hits<'t>) {
        match hits {
            Hits::Point(found) => self.current = found,
            mut rows => (self.current, self.rest) = (rows.next(), Rest::All(rows.into_source())),
        }
    }

    fn start_checked(&mut self, search: &Search<'_, 't>) -> Result<(), Error> {
        let known = self.sites.iter().position(|site| site.id == search.site);
        let at = known.unwrap_or(self.sites.len());
        if known.is_none() {
            self.sites.push(Site::new(search)?);
        }
        let site = &mut self.sites[at];
        let exact = |hits| search.exactly(hits).into_source();
        self.rest = match site.start(search)? {
            Some(next) if !search.has_wide_number() => Rest::Hashed { site: at, next },
            Some(next) => {
                let chain = std::iter::successors(site.rows.get(next), |row| site.rows.get(row.1));
                let rows: Vec<Found<'t>> = chain.map(|row| row.0.clone()).collect();
                Rest::Checked { site: at, rows: exact(Hits::Many(Box::new(rows.into_iter()))) }
            }
            None if search.plan.is_grouped => Rest::All(exact(search.hits(Some(site))?)),
            None => Rest::Checked { site: at, rows: exact(search.hits(Some(site))?) },
        };
        self.advance(search.context, search.table)
    }

    #[inline]
    pub(crate) fn advance(&mut self, context: &Context, table: &Table) -> Result<(), Error> {
        self.current = None;
        match &mut self.rest {
            Rest::All(rows) => (**rows).step(&mut self.current),
            Rest::Checked { site, rows } => {
                let checks = (self.sites[*site].checks(), table);
                while !(**rows).step_checked(checks, &mut self.skipped, &mut self.current) {
                    if context.interrupt.is_due() {
                        return Err(Error::interrupted());
                    }
                }
            }
            Rest::Hashed { site, next } => {
                let site = &self.sites[*site];
                while let Some((found, after)) = site.rows.get(*next) {
                    *next = *after;
                    if site.passes(table, &found.1) {
                        self.current = Some(found.clone());
                        break;
                    }
                    self.skipped += 1;
                    context.interrupt.at_step(self.skipped)?;
                }
            }
            Rest::Written(_, at) => *at += 1,
            Rest::Count(_) => self.rest = Rest::None,
            Rest::Nearest(rows) => self.current = rows.next(),
            Rest::None => {}
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn is_at_end(&self) -> bool {
        self.current.is_none()
            && self.written_row().is_none()
            && !matches!(self.rest, Rest::Count(_))
    }

    #[inline]
    pub(crate) fn record(&self) -> Option<&Record<'t>> {
        self.current.as_ref().map(|found| &found.1)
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
                to_sql(&table.dictionary, &column.ty, &column.inside(&values[column.field()]))
                    .into_owned()
            }),
            (None, _) => match self.rest {
                Rest::Nearest(ref rows) => rows.column(at - table.visible, self.handle()),
                _ if at == table.columns.len() => {
                    self.handle().map(|handle| reference_text(handle.reference())).into()
                }
                Rest::Count(rows) => rows.into(),
                _ => matches!(self.rest, Rest::Written(..)).into(),
            },
        }
    }

    fn written_row(&self) -> Option<&Written> {
        let Rest::Written(rows, at) = &self.rest else { return None };
        rows.get(*at)
    }
}

impl<'t> Search<'_, 't> {
    /// The rows of the access. Only those that pass the checks of `site` are grouped or sorted.
    #[inline]
    fn hits(&self, site: Option<&Site<'t>>) -> Result<Hits<'t>, Error> {
        match &self.plan.access {
            _ if self.plan.is_grouped => self.groups(site),
            Access::Ordered(access) => self.by_order(access, site),
            _ => self.by_access(),
        }
    }

    #[inline]
    fn by_access(&self) -> Result<Hits<'t>, Error> {
        match &self.plan.access {
            Access::Index(access) => self.by_index(access),
            Access::Ordered(access) => self.by_order(access, None),
            Access::Derived(access) => self.by_derived(access),
            Access::Rowids(access) => self.by_rowids(access),
            Access::Scan | Access::Written | Access::Nearest { .. } | Access::Count => {
                self.scan().map(Hits::Many)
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

    fn has_wide_number(&self) -> bool {
        self.plan.wide.iter().any(|it| bounds::wide_number(&self.arguments[it.0].value()).is_some())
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
        self.reading().scan()
    }

    #[inline]
    fn reading(&self) -> Reading<'t> {
        Reading::new(self.context, self.table, self.transaction)
    }

    #[inline]
    fn by_index(&self, access: &IndexAccess) -> Result<Hits<'t>, Error> {
        let (table, index) = (self.table, &self.table.indexes[access.index]);
        // The most common search of all needs no list for its key.
        if let ([Operator::Equal], [(column, _)]) = (&access.equal[..], &index.parts[..])
            && index.is_unique
            && let Equal::One(key) = bounds::equal_in(table, *column, self.arguments[0])
        {
            self.context.rows_read.update(|rows| rows + 1);
            return Ok(Hits::Point(self.transaction.look_up(index.lookup()?, &[key][..])?));
        }
        self.by_parts(access)
    }

    fn by_parts(&self, access: &IndexAccess) -> Result<Hits<'t>, Error> {
        let (table, index) = (self.table, &self.table.indexes[access.index]);
        let mut arguments = self.arguments.iter().copied();
        let mut selection = Selection::all();
        for (operator, (column, _)) in access.equal.iter().zip(&index.key) {
            let argument = arguments.next().expect("each condition has an argument");
            let equal = |argument: Argument<'_>| bounds::equal_in(table, *column, argument);
            let has_keys = match operator {
                Operator::In => match bounds::listed(equal, argument, usize::MAX)? {
                    Some(keys) => selection.push_list(&table.columns[*column], keys),
                    None => return self.by_first_parts(access, selection),
                },
                Operator::Is | Operator::IsNull if argument.value() == SqlValue::Null => {
                    selection.push_nulls(&table.columns[*column])
                }
                _ => match equal(argument) {
                    Equal::One(key) => {
                        selection.prefix.push(key);
                        true
                    }
                    Equal::None => false,
                    Equal::Unknown => return self.by_first_parts(access, selection),
                },
            };
            if !has_keys {
                return Ok(Hits::Point(None));
            }
        }
        let span = &mut selection.span;
        for limit in access.limits.iter().copied().zip(arguments) {
            let TableColumn { ty, twin_of, .. } = &table.columns[index.key[access.equal.len()].0];
            if twin_of.is_some() && matches!(limit.0, Operator::Like | Operator::Glob) {
                *span = bounds::twins::span_of_pattern(limit);
                continue;
            }
            if !span.limit(&table.dictionary, ty, limit, self.context.has_numeric_text.get()) {
                return Ok(Hits::Point(None));
            }
        }
        if self.plan.is_distinct {
            let rows = self.reading().distinct(access, &selection.prefix, selection.span);
            return rows.map(Hits::Many);
        }
        self.reading().select(access, &mut selection, self.is_ordered.then_some(self.plan))
    }

    /// The rows for a search whose next part has no known keys. SQLite checks that and the others.
    fn by_first_parts(&self, access: &IndexAccess, first: Selection) -> Result<Hits<'t>, Error> {
        let prefix = &first.prefix[..first.list.map_or(first.prefix.len(), |(at, _)| at)];
        let rows = match self.table.indexes[access.index].is_tree {
            true => self.reading().range(access, prefix, &Span::ALL)?,
            false => Hits::Many(self.scan()?),
        };
        if !self.is_ordered {
            return Ok(rows);
        }
        let rows =
            rows.zip(0..).map(|(row, step)| self.context.interrupt.at_step(step).map(|()| row));
        Ok(self.reading().sort(rows.collect::<Result<_, _>>()?, &self.plan.order))
    }

    /// The rows in the order of the plan; each group keeps the order of the access.
    fn groups(&self, site: Option<&Site<'t>>) -> Result<Hits<'t>, Error> {
        let (mut groups, mut key) = (HashMap::<_, Vec<_>>::default(), Vec::new());
        for (step, found) in self.by_access()?.into_source().enumerate() {
            self.context.interrupt.at_step(step)?;
            if site.is_some_and(|site| !site.passes(self.table, &found.1)) {
                continue;
            }
            key.clear();
            for (column, _) in &self.plan.order {
                put_column(&self.table.columns[*column], &found.1, &mut key);
            }
            match groups.get_mut(&key) {
                Some(group) => group.push(found),
                None => drop(groups.insert(key.clone(), vec![found])),
            }
        }
        let groups = groups.into_values().collect();
        let groups =
            sorted(self.table, &self.plan.order, groups, |rows: &Vec<Found<'t>>| &rows[0].1);
        Ok(Hits::Many(Box::new(fetching_ahead(groups))))
    }
}

fn sorted<'t, T, F: Fn(&T) -> &Record<'t>>(
    table: &Table,
    order: &[(usize, bool)],
    items: Vec<T>,
    record: F,
) -> std::vec::IntoIter<T> {
    let mut keys = Vec::with_capacity(items.len() * order.len());
    for item in &items {
        keys.extend(order.iter().map(|term| sort_key(&table.columns[term.0], record(item))));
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

/// The records of a group lie far apart. Touching several at once overlaps their cache misses.
fn fetching_ahead<'t>(
    mut groups: impl Iterator<Item = Vec<Found<'t>>>,
) -> impl Iterator<Item = Found<'t>> {
    const AHEAD: usize = 32;
    let mut rows = Vec::new().into_iter();
    std::iter::from_fn(move || {
        let is_new = rows.len() == 0;
        if is_new {
            rows = groups.next()?.into_iter();
        }
        if is_new || rows.len().is_multiple_of(AHEAD) {
            let ahead = rows.as_slice().iter().take(AHEAD).filter_map(|it| it.1.in_snapshot());
            // The fields of fixed size often reach into a second line of the cache.
            let bytes = ahead.filter_map(|it| Some(it.first()? ^ it.get(63).or(it.last())?));
            std::hint::black_box(bytes.fold(0, |sum, byte| sum ^ byte));
        }
        rows.next()
    })
}

/// A value whose order as a key is the column's order in SQL.
fn sort_key(column: &TableColumn, record: &Record<'_>) -> Value {
    match (&column.ty, read(column, record)) {
        (_, SqlValue::Null) => Value::Null,
        (_, SqlValue::Text(text)) if column.twin_of.is_some() => (&*fold_case(&text)).into(),
        (_, SqlValue::Text(text)) if column.is_decimal() => {
            Value::Bytes(decimal_key(text.as_bytes()))
        }
        (Type::Enum(_) | Type::Char(_) | Type::String, SqlValue::Text(text)) => {
            Value::Text(text.into_owned())
        }
        _ => column.inside(&record.view().value(column.path[0])).into_owned(),
    }
}
