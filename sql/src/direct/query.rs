//! A search on one table, run without SQLite's machine.
//!
//! ```text
//!   arm OR arm ...  ->  merge in order  ->  partners  ->  OFFSET, LIMIT  ->  columns or aggregates
//! ```
//!
//! An arm is a list of comparisons with values, joined by `AND`. The planner of the virtual tables
//! chooses its index, and their code reads that. But nothing checks a row again here, so a value
//! must be one that its column can hold. For any other, SQLite runs the query.

mod arm;
mod comparison;
mod joins;
mod run;

use std::cell::RefCell;
use std::cmp::Ordering;
use std::rc::Rc;

use quorate::Transaction;
use quorate::schema::Type;

use super::Term;
use crate::SqlValue;
use crate::access::Operator;
use crate::plan::{Planning, Request, Survey};
use crate::tables::Table;
use crate::tables::keys::Key;
use crate::walk::Found;
use crate::walk::ordered::compare;
use arm::Arm;
pub(super) use comparison::Comparison;
pub(super) use joins::{Joins, Lead, Partner, Place};
pub(super) use run::Run;
pub(crate) use run::Running;

/// The most arms that are made of the values of an `IN`.
const SPLIT_ARMS_MAX: usize = 32;

/// A query as its text has it.
pub(super) struct Select {
    pub(super) table: Rc<Table>,
    pub(super) output: Output,
    /// The arms of its condition; one empty arm without `WHERE`.
    pub(super) arms: Vec<Vec<Comparison>>,
    /// Columns, each with true if descending.
    pub(super) order: Vec<(usize, bool)>,
    /// NULL is the greatest value of the order's first column, and not the least.
    pub(super) moves_nulls: bool,
    pub(super) limit: Option<Term>,
    pub(super) offset: Option<Term>,
    pub(super) joins: Joins,
    /// It gives one row for each value of the order's only column.
    pub(super) is_distinct: bool,
    /// See [`Request::takes_any_order`].
    pub(super) takes_any_order: bool,
}

pub(super) enum Output {
    Rows(Vec<Field>),
    /// One row, made of those that the limit leaves.
    Aggregates(Vec<Aggregate>),
}

pub(super) enum Field {
    Column(usize),
    Constant(Term),
    /// A position among the joined rows, and a column of that.
    Joined(usize, usize),
}

impl Field {
    pub(super) fn column(&self) -> Option<usize> {
        if let Field::Column(at) = self { Some(*at) } else { None }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Aggregate {
    CountAll,
    /// Counts the values of a column that are not NULL.
    Count(usize),
    /// `min` of a column, or with true `max`.
    Extreme(usize, bool),
}

impl Aggregate {
    fn column(&self) -> Option<usize> {
        match *self {
            Aggregate::CountAll => None,
            Aggregate::Count(column) | Aggregate::Extreme(column, _) => Some(column),
        }
    }
}

/// A query with its plan.
pub(crate) struct Query {
    pub(super) table: Rc<Table>,
    output: Output,
    arms: Vec<Arm>,
    order: Vec<(usize, bool)>,
    moves_nulls: bool,
    limit: Option<Term>,
    offset: Option<Term>,
    joins: Joins,
    is_distinct: bool,
    reads_autoid: bool,
}

impl Select {
    /// All rows that pass, in no order.
    pub(super) fn new(table: &Rc<Table>, output: Output, arms: Vec<Vec<Comparison>>) -> Select {
        Select {
            table: Rc::clone(table),
            output,
            arms,
            order: Vec::new(),
            moves_nulls: false,
            limit: None,
            offset: None,
            joins: Joins::default(),
            is_distinct: false,
            takes_any_order: false,
        }
    }

    /// None if SQLite has the better means.
    pub(super) fn plan(
        mut self,
        transaction: Option<&Transaction<'_>>,
        planning: &RefCell<Planning>,
    ) -> Option<Rc<Query>> {
        self.ask_for_first_row();
        self.set_nulls_apart();
        let survey = Survey { table: &self.table, transaction, planning };
        let split = self.split_lists().and_then(|arms| self.plan_arms(&survey, &arms));
        let arms = split.or_else(|| self.plan_arms(&survey, &self.arms))?;
        // For many rows, SQLite may do better to begin with a partner.
        let stops_early = self.limit.is_some() && arms.iter().all(|arm| !arm.needs_sort);
        let is_equality = |it: &Comparison| matches!(it.operator, Operator::Equal | Operator::In);
        let is_narrow = arms.iter().all(|arm| arm.searched().any(is_equality));
        if self.joins.may_drop_rows() && !stops_early && !is_narrow {
            return None;
        }
        if self.is_distinct && !matches!(&arms[..], [only] if only.skips_duplicates()) {
            return None;
        }
        let reads_autoid = self.columns().any(|at| self.table.columns[at].ty == Type::Autoid);
        Some(Rc::new(Query {
            reads_autoid,
            table: self.table,
            output: self.output,
            arms,
            order: self.order,
            moves_nulls: self.moves_nulls,
            limit: self.limit,
            offset: self.offset,
            joins: self.joins,
            is_distinct: self.is_distinct,
        }))
    }

    /// The columns that it names anywhere.
    fn columns(&self) -> impl Iterator<Item = usize> {
        let given: Vec<usize> = match &self.output {
            Output::Rows(fields) => fields.iter().filter_map(Field::column).collect(),
            Output::Aggregates(all) => all.iter().filter_map(Aggregate::column).collect(),
        };
        let compared = self.arms.iter().flatten().map(|comparison| comparison.column);
        let keys = self.joins.partners.iter().flat_map(|partner| &partner.key);
        let keys = keys.filter(|place| place.joined.is_none()).map(|place| place.column);
        given.into_iter().chain(compared).chain(keys).chain(self.order.iter().map(|term| term.0))
    }

    fn plan_arms(&self, survey: &Survey<'_>, arms: &[Vec<Comparison>]) -> Option<Vec<Arm>> {
        let Select { order, limit, .. } = self;
        let may_stop_early = limit.is_some() && !order.is_empty() && !self.is_distinct;
        let plan = |comparisons: &Vec<Comparison>| {
            let request = Request {
                order: order.clone(),
                may_stop_early,
                takes_any_order: self.takes_any_order,
                distinct_columns: self.is_distinct.then(|| self.columns().collect()),
                ..Request::default()
            };
            let arm = Arm::new(survey, comparisons.clone(), request)?;
            // Otherwise several arms would read the same rows, where one scan would do.
            let is_own = |it: &Comparison| arms.iter().any(|other| !other.contains(it));
            let is_narrow = arms.len() == 1 || !order.is_empty() && arm.searched().any(is_own);
            // SQLite's sorter counts towards the limit of memory.
            (is_narrow && (!arm.needs_sort || limit.is_some())).then_some(arm)
        };
        arms.iter().map(plan).collect()
    }

    /// A search takes one list. If an index has the columns of two, the shorter one becomes an arm
    /// for each value.
    fn split_lists(&self) -> Option<Vec<Vec<Comparison>>> {
        let ([arm], Some(_)) = (&self.arms[..], &self.limit) else { return None };
        let list = self.table.indexes.iter().find_map(|index| {
            let on = |part: &(usize, bool)| arm.iter().find(|it| it.column == part.0);
            let is_list = |it: &&Comparison| it.operator.is_list(&self.table.columns[it.column]);
            let lists: Vec<_> = index.parts.iter().map_while(on).filter(is_list).collect();
            lists.get(1)?;
            lists.into_iter().filter(|it| !it.terms.is_empty()).min_by_key(|it| it.terms.len())
        })?;
        let arm_of = |term: &Term| {
            let one = Comparison { operator: Operator::Equal, terms: vec![term.clone()], ..*list };
            arm.iter().filter(|it| *it != list).cloned().chain([one]).collect()
        };
        (list.terms.len() <= SPLIT_ARMS_MAX).then(|| list.terms.iter().map(arm_of).collect())
    }

    /// No index has NULL last. So each arm gets only NULLs or none, and the merge puts them there.
    fn set_nulls_apart(&mut self) {
        let Some(&(column, _)) = self.order.first().filter(|_| self.moves_nulls) else { return };
        for arm in std::mem::take(&mut self.arms) {
            if arm.iter().any(|it| it.column == column) {
                self.arms.push(arm);
                continue;
            }
            for operator in [Operator::NotNull, Operator::IsNull] {
                let side = Comparison { column, operator, terms: Vec::new() };
                self.arms.push([&arm[..], &[side]].concat());
            }
        }
    }

    /// A lone `min` or `max` is in the first row of an order, which an index may give.
    fn ask_for_first_row(&mut self) {
        let Output::Aggregates(all) = &self.output else { return };
        let [Aggregate::Extreme(column, is_greatest)] = all[..] else { return };
        (self.order, self.limit) = (vec![(column, is_greatest)], Some(Term::ONE));
        if self.table.columns[column].may_read_null() {
            let has_value = Comparison { column, operator: Operator::NotNull, terms: Vec::new() };
            self.arms.iter_mut().for_each(|arm| arm.push(has_value.clone()));
        }
    }
}

impl Query {
    /// The columns of a query that gives all rows of its table as they are.
    #[inline]
    pub(crate) fn whole_columns(&self) -> Option<Vec<usize>> {
        let Output::Rows(fields) = &self.output else { return None };
        self.has_all_rows().then(|| fields.iter().map(Field::column).collect())?
    }

    /// True if a unique key finds its only row.
    #[inline]
    pub(super) fn is_point(&self) -> bool {
        matches!(&self.arms[..], [only] if only.is_point)
    }

    /// The order of rows from different arms.
    fn compare(&self, a: &Found<'_>, b: &Found<'_>) -> Ordering {
        let usual = compare(&self.table, &self.order, a, b);
        let is_null =
            |row: &Found<'_>| Key::read(&self.table.columns[self.order[0].0], &row.1) == Key::Null;
        if self.moves_nulls && is_null(a) != is_null(b) { usual.reverse() } else { usual }
    }

    #[inline]
    pub(super) fn has_all_rows(&self) -> bool {
        self.limit.is_none()
            && self.order.is_empty()
            && self.arms[0].comparisons.is_empty()
            && self.joins.len() == 0
    }

    /// How many rows are passed over, and how many are then given at most.
    #[inline]
    fn window(&self, values: &[SqlValue<'_>]) -> Option<(u64, u64)> {
        let number = |term: &Option<Term>, absent: u64| match term.as_ref().map(|it| it.of(values))
        {
            None => Some(absent),
            Some(SqlValue::Integer(number)) => Some(u64::try_from(*number).unwrap_or(absent)),
            Some(_) => None,
        };
        Some((number(&self.offset, 0)?, number(&self.limit, u64::MAX)?))
    }
}
