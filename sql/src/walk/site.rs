//! What a cursor keeps from one search to the next: its checks, and the hash table of a join.

use std::hash::BuildHasher;

use foldhash::HashMap;
use quorate::Record;

use super::{Found, Search};
use crate::access::{Access, Operator};
use crate::bounds::{self, Equal};
use crate::calendar::{parse_datetime, parse_time};
use crate::filter::Check;
use crate::sqlite::Argument;
use crate::tables::Table;
use crate::tables::keys::{Key, put_column, put_value};
use crate::{Error, SqlValue};

/// The end of a chain of rows.
pub(super) const END: usize = usize::MAX;

/// A search is repeated until so many rows were read. An `EXISTS` may never need more.
const ROWS_BEFORE_HASH: u64 = 64;

/// One place in a statement that starts searches. The arms of an OR share a cursor, and may have
/// the same plan with other literals.
#[derive(Default)]
pub(super) struct Site<'t> {
    pub(super) id: usize,
    /// Each with its column. The first `fixed` ones are of literals, and hold for all searches.
    /// They are tried from the last one on, so equalities and numbers stand last.
    checks: Vec<(usize, Check)>,
    fixed: usize,
    /// The arguments of the access in the last search, if the plan may hash.
    last_search: Option<Vec<SqlValue<'static>>>,
    /// The session's count of rows read, before that search first ran.
    rows_read: u64,
    /// Once that search was repeated: its first row for each hash of the matched columns. SQLite
    /// checks these columns again, so equal hashes of different values do no harm.
    heads: Option<HashMap<u64, usize>>,
    /// Those rows, each with the position of the next one of its hash.
    pub(super) rows: Vec<(Found<'t>, usize)>,
    key: Vec<u8>,
}

impl<'t> Site<'t> {
    pub(super) fn new(search: &Search<'_, 't>) -> Result<Self, Error> {
        let mut site = Site { id: search.site, ..Site::default() };
        for filter in search.plan.filters.iter().filter(|filter| filter.is_literal) {
            site.add(search, filter.column, (filter.operator, search.arguments[filter.argument]))?;
        }
        site.checks.sort_by_key(|it| matches!(it.1, Check::Wholes(..) | Check::Reals(..)));
        site.fixed = site.checks.len();
        Ok(site)
    }

    /// Sets the checks for a search. Gives the start of its chain if the hash table has its rows.
    pub(super) fn start(&mut self, search: &Search<'_, 't>) -> Result<Option<usize>, Error> {
        let Search { table, plan, arguments, .. } = *search;
        self.checks.truncate(self.fixed);
        let (of_access, of_matched) = arguments.split_at(plan.access.arguments());
        // A search that comes again is the inner loop of a join, and is worth a hash table.
        let is_repeated = plan.may_hash && self.is_repeated(of_access);
        let rows_read = search.context.rows_read.get();
        if !is_repeated {
            self.rows_read = rows_read;
        }
        let is_worth_it = match plan.access {
            Access::Derived(_) => is_repeated, // it does not count its rows
            _ => rows_read - self.rows_read >= ROWS_BEFORE_HASH,
        };
        let chain = if is_worth_it { self.chain(search, of_matched)? } else { None };
        for filter in plan.filters.iter().filter(|it| !it.is_literal && chain != Some(END)) {
            self.add(search, filter.column, (filter.operator, arguments[filter.argument]))?;
        }
        for (column, argument) in plan.matched.iter().zip(of_matched) {
            if chain.is_some() || plan.is_volatile {
                break;
            }
            // No row can match NULL, so none is read.
            if argument.value() == SqlValue::Null {
                return Ok(Some(END));
            }
            if Key::fits(&table.columns[*column]) {
                self.add(search, *column, (Operator::Equal, *argument))?;
            }
        }
        Ok(chain)
    }

    #[inline(always)]
    pub(super) fn passes(&self, table: &Table, record: &Record<'_>) -> bool {
        passes(&self.checks, table, record)
    }

    pub(super) fn checks(&self) -> &[(usize, Check)] {
        &self.checks
    }

    fn add(
        &mut self,
        search: &Search<'_, 't>,
        column: usize,
        condition: (Operator, Argument<'_>),
    ) -> Result<(), Error> {
        let (table, has_numeric_text) = (search.table, search.context.has_numeric_text.get());
        let ty = &table.columns[column].ty;
        if let Some(check) = Check::new(&table.dictionary, ty, condition, has_numeric_text)?
            && !self.checks[self.fixed..].iter_mut().any(|it| it.0 == column && it.1.absorb(&check))
        {
            self.checks.push((column, check));
        }
        Ok(())
    }

    fn is_repeated(&mut self, of_access: &[Argument<'_>]) -> bool {
        let values = of_access.iter().map(|argument| argument.value());
        let last = self.last_search.as_ref();
        if last.is_some_and(|last| values.clone().eq(last.iter().map(SqlValue::borrowed)))
            && !of_access.iter().any(|argument| argument.is_broken_text())
        {
            return true;
        }
        let last = self.last_search.get_or_insert_default();
        last.clear();
        // The replacement of broken text must not pass for that text in the next search.
        last.extend(
            of_access.iter().filter(|it| !it.is_broken_text()).map(|it| it.value().into_owned()),
        );
        self.heads = None;
        false
    }

    /// None if several keys can equal the arguments.
    fn chain(
        &mut self,
        search: &Search<'_, 't>,
        arguments: &[Argument<'_>],
    ) -> Result<Option<usize>, Error> {
        let table = search.table;
        self.key.clear();
        for (column, argument) in search.plan.matched.iter().zip(arguments) {
            let column = &table.columns[*column];
            match bounds::equal(&table.dictionary, &column.ty, *argument) {
                Equal::None => return Ok(Some(END)),
                Equal::Unknown => return Ok(None),
                Equal::One(value) => put_value(table, column, &value, &mut self.key),
            }
        }
        if let Some((at, _)) = search.plan.timed {
            match search.arguments[at].value() {
                SqlValue::Null => return Ok(Some(END)),
                SqlValue::Text(text) => put_time(text.as_bytes(), &mut self.key),
                _ => {}
            }
        }
        if self.heads.is_none() {
            self.hash_rows(search)?;
        }
        let heads = self.heads.as_ref();
        let head = heads.and_then(|heads| heads.get(&heads.hasher().hash_one(&self.key)));
        Ok(Some(head.copied().unwrap_or(END)))
    }

    fn hash_rows(&mut self, search: &Search<'_, 't>) -> Result<(), Error> {
        let (mut heads, mut hashes, mut key) = (HashMap::default(), Vec::new(), Vec::new());
        self.rows.clear();
        for (step, found) in search.hits(Some(self))?.into_source().enumerate() {
            search.context.interrupt.at_step(step)?;
            if self.passes(search.table, &found.1) {
                key.clear();
                for column in &search.plan.matched {
                    put_column(&search.table.columns[*column], &found.1, &mut key);
                }
                if let Some((_, column)) = search.plan.timed
                    && let Key::Bytes(text) = Key::read(&search.table.columns[column], &found.1)
                {
                    put_time(text, &mut key);
                }
                hashes.push(heads.hasher().hash_one(&key));
                self.rows.push((found, END));
            }
        }
        // Backwards, so that each chain keeps the order of the access.
        for (at, hash) in hashes.into_iter().enumerate().rev() {
            self.rows[at].1 = heads.insert(hash, at).unwrap_or(END);
        }
        self.heads = Some(heads);
        Ok(())
    }
}

/// All spellings of a date or time get one key. Any other text gets the empty one.
fn put_time(text: &[u8], key: &mut Vec<u8>) {
    let text = str::from_utf8(text).unwrap_or_default();
    let time_ns = parse_datetime(text).or_else(|| parse_time(text)?.try_into().ok());
    key.extend(time_ns.into_iter().flat_map(i64::to_le_bytes));
}

/// Each check has its column.
#[inline(always)]
pub(crate) fn passes(checks: &[(usize, Check)], table: &Table, record: &Record<'_>) -> bool {
    for (column, check) in checks.iter().rev() {
        if !check.passes(Key::read(&table.columns[*column], record)) {
            return false;
        }
    }
    true
}
