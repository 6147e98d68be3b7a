//! One arm of a query's condition: its plan, and the search by that.

use std::rc::Rc;

use super::Comparison;
use crate::SqlValue;
use crate::access::{Access, IndexAccess, Operator, Plan};
use crate::context::Context;
use crate::filter::Check;
use crate::plan::{self, Request, Survey};
use crate::tables::Table;
use crate::walk::Hits;
use crate::walk::ranges::{Reading, Selection};

pub(super) type Checks = Vec<(usize, Check)>;

pub(super) struct Arm {
    pub(super) comparisons: Vec<Comparison>,
    plan: Rc<Plan>,
    /// The positions of the comparisons that are the arguments of the plan's access.
    arguments: Vec<usize>,
    /// The positions of those that the access leaves to checks.
    checked: Vec<usize>,
    pub(super) is_point: bool,
    /// The query has an order that the plan does not give.
    pub(super) needs_sort: bool,
}

impl Arm {
    /// None if the best index has keys that are not the values of its columns.
    pub(super) fn new(
        survey: &Survey<'_>,
        comparisons: Vec<Comparison>,
        mut request: Request,
    ) -> Option<Arm> {
        let table = &**survey.table;
        let conditions = comparisons.iter().zip(0..).filter_map(|(it, at)| it.condition(table, at));
        request.conditions = conditions.collect();
        // SQLite offers no `ESCAPE` to an index, so programs count on the order of the table.
        let has_escape = |it: &Comparison| it.operator == Operator::Like && it.terms.len() == 2;
        if request.order.is_empty() {
            request.conditions.retain(|it| !has_escape(&comparisons[it.position]));
        }
        let choice = plan::choose(survey, &request);
        let access = &choice.plan.access;
        let is_plain = |access: &IndexAccess| table.indexes[access.index].keys.folded.is_empty();
        let has_rival = match access {
            Access::Scan => false,
            Access::Index(index) if is_plain(index) => false,
            Access::Ordered(both)
                if is_plain(&both.index) && both.rival.iter().all(|it| is_plain(&it.index)) =>
            {
                both.rival.is_some()
            }
            _ => return None,
        };
        let arguments =
            Vec::from_iter(choice.arguments[..access.arguments()].iter().map(|it| it.0));
        let needs_check = |at: &usize| {
            has_rival || !arguments.contains(at) || comparisons[*at].operator == Operator::Like
        };
        Some(Arm {
            checked: (0..comparisons.len()).filter(needs_check).collect(),
            comparisons,
            arguments,
            is_point: choice.is_point,
            needs_sort: choice.plan.order != request.order && !choice.is_point,
            plan: Rc::new(choice.plan),
        })
    }

    /// The comparisons that an index serves.
    pub(super) fn searched(&self) -> impl Iterator<Item = &Comparison> {
        self.arguments.iter().map(|at| &self.comparisons[*at])
    }

    /// True if the rows that fail its checks come in order too.
    pub(super) fn keeps_order_of_all(&self) -> bool {
        !matches!(&self.plan.access, Access::Ordered(it) if it.terms < self.plan.order.len())
    }

    pub(super) fn is_scan(&self) -> bool {
        !matches!(self.plan.access, Access::Index(_) | Access::Ordered(_))
    }

    /// True if its index gives the order, and passes over most rows with equal values.
    pub(super) fn skips_duplicates(&self) -> bool {
        let is_by_index = matches!(self.plan.access, Access::Index(_));
        self.plan.is_distinct && is_by_index && self.checked.is_empty() && !self.needs_sort
    }

    /// True if its search may sort any number of rows before it gives one, which nothing can stop.
    #[inline]
    fn may_sort_at_once(&self, table: &Table) -> bool {
        let order = &self.plan.order;
        match &self.plan.access {
            _ if order.is_empty() || self.is_point => false,
            Access::Index(access) => access.may_meet_nan(table),
            Access::Ordered(both) => both.terms < order.len() || both.index.may_meet_nan(table),
            _ => false,
        }
    }

    /// The checks for the rows of its search, or with `is_whole` for any row.
    #[inline]
    pub(super) fn checks(
        &self,
        table: &Table,
        values: &[SqlValue<'_>],
        is_whole: bool,
    ) -> Option<Checks> {
        let mut checks = Checks::new();
        for (at, comparison) in self.comparisons.iter().enumerate() {
            if is_whole || self.checked.contains(&at) {
                checks.push((comparison.column, comparison.check(table, values)?));
            }
        }
        Some(checks)
    }

    /// The rows that may pass. None leaves the query, and any error, to SQLite.
    #[inline]
    pub(super) fn search<'t>(
        &self,
        (context, reading): (&Context, &Reading<'t>),
        values: &[SqlValue<'_>],
        checks: &Checks,
    ) -> Option<Hits<'t>> {
        if self.may_sort_at_once(&reading.table) {
            context.interrupt.begin_long_work().ok()?;
        }
        let by_index = |access: &IndexAccess, moved: Option<&[usize]>| {
            let mut selection = Selection::all();
            for at in 0..access.equal.len() + access.limits.len() {
                let comparison = &self.comparisons[self.arguments[moved.map_or(at, |to| to[at])]];
                if !comparison.narrow(&reading.table, values, &mut selection)? {
                    return Some(Hits::Point(None));
                }
            }
            if self.plan.is_distinct {
                return reading
                    .distinct(access, &selection.prefix, selection.span)
                    .ok()
                    .map(Hits::Many);
            }
            reading.select(access, &mut selection, moved.is_none().then_some(&self.plan)).ok()
        };
        match &self.plan.access {
            Access::Index(access) => by_index(access, None),
            Access::Ordered(both) => {
                let rival = match &both.rival {
                    Some(rival) => Some(by_index(&rival.index, Some(&rival.arguments))?),
                    None => None,
                };
                let index = || by_index(&both.index, None).ok_or(());
                reading.in_order(context, (&self.plan, both), checks, rival, index).ok()
            }
            _ => reading.scan().ok().map(Hits::Many),
        }
    }
}
