//! What the planner learns beside SQLite's question: notes on the statement, and the statistics of
//! its tables.

use std::cell::RefCell;
use std::rc::Rc;

use quorate::Transaction;

use crate::syntax::{ExprId, Node, Tree};
use crate::tables::statistics::{FEW_ROWS, SAMPLED_ROWS, Sample, class, follow};
use crate::tables::{Table, TableColumn};

/// The tables of a statement, each with the size that it was planned for; none for a guess.
pub(crate) type Assumptions = Vec<(Rc<Table>, Option<u64>)>;

/// Columns of `uint8`, each as its table and position.
pub(crate) type WideColumns = Vec<(Rc<Table>, usize)>;

/// The planner's notes on the statement that is being compiled.
#[derive(Default)]
pub(crate) struct Planning {
    pub(crate) assumptions: Assumptions,
    /// The columns from which the `uint8` keys of an automatic index may come.
    pub(crate) wide_keys: WideColumns,
    pub(crate) has_group_by: bool,
    pub(crate) has_join: bool,
    pub(crate) has_or: bool,
    /// See [`Request::takes_any_order`](super::Request::takes_any_order).
    pub(crate) takes_any_order: bool,
    /// It says `LIMIT`. SQLite tells of that only in some queries on one table.
    has_limit: bool,
    /// The columns whose `min` or `max` the statement takes.
    extremes: Vec<String>,
    /// It reads no rowid, which SQLite does not count among the columns in use.
    pub(crate) lacks_rowid: bool,
    /// The names that are compared with a parameter. SQLite offers `a = ?` as it offers a join.
    /// Only costs depend on this, so a namesake does no harm.
    compared: Vec<String>,
}

impl Planning {
    /// What a partial tree does not show is assumed to be there.
    pub(crate) fn new(tree: &Tree<'_>) -> Planning {
        let mut planning = Planning {
            has_group_by: tree.is_partial || tree.selects.iter().any(|it| !it.groups.is_empty()),
            has_join: tree.is_partial || tree.table_lists().any(|joins| joins.len() > 1),
            has_or: tree.has_or(),
            has_limit: tree.queries.iter().any(|query| query.limit.is_some()),
            lacks_rowid: !(0..tree.tokens.len()).any(|at| tree.is_rowid(at)),
            ..Planning::default()
        };
        let name = |id: ExprId| match *tree.node(id) {
            Node::Column { name, .. } => Some(tree.name(name).into_owned()),
            _ => None,
        };
        let is_given = |id: ExprId| {
            let all = || tree.within(id).iter().map(|it| &it.node);
            all().all(|it| !matches!(it, Node::Column { .. }))
                && all().any(|it| matches!(it, Node::Parameter(_)))
        };
        for expression in &tree.expressions {
            let [a, b] = match expression.node {
                Node::Binary { left, operator, right }
                    if operator.is_equality() || operator.is_order() =>
                {
                    [left, right]
                }
                Node::Between { left, low: right, .. }
                | Node::Like { left, pattern: right, .. } => [left, right],
                Node::Call(ref call) if tree.tokens[call.name].is_any(&["min", "max"]) => {
                    planning.extremes.extend(if let [only] = call.arguments[..] {
                        name(only)
                    } else {
                        None
                    });
                    continue;
                }
                _ => continue,
            };
            for (column, value) in [(a, b), (b, a)] {
                planning.compared.extend(name(column).filter(|_| is_given(value)));
            }
        }
        planning.compared.sort_unstable();
        planning.compared.dedup();
        planning
    }

    /// True if SQLite may want only the first rows in this order.
    pub(crate) fn may_stop_early(&self, table: &Table, order: &[(usize, bool)]) -> bool {
        let is_extreme = |column: &TableColumn| {
            self.extremes.iter().any(|name| name.eq_ignore_ascii_case(&column.name))
        };
        match order {
            [] => false,
            _ if self.has_group_by => false,
            _ if self.has_limit => true,
            [(only, _)] => table.columns.get(*only).is_some_and(is_extreme),
            _ => false,
        }
    }

    pub(crate) fn has_parameter_for(&self, column: &TableColumn) -> bool {
        self.compared.iter().any(|name| name.eq_ignore_ascii_case(&column.name))
    }
}

/// The planner's way to the statistics of a table. It notes on what the plan rests.
pub(crate) struct Survey<'s> {
    pub(crate) table: &'s Rc<Table>,
    pub(crate) transaction: Option<&'s Transaction<'s>>,
    pub(crate) planning: &'s RefCell<Planning>,
}

impl Survey<'_> {
    pub(crate) fn rows(&self) -> f64 {
        if let Some(transaction) = self.transaction {
            follow(self.table, transaction);
        }
        let rows = self.table.statistics.rows.get();
        self.assume(rows);
        rows.filter(|rows| *rows > 0).unwrap_or(FEW_ROWS) as f64
    }

    pub(super) fn sample(&self, column: usize) -> Option<Rc<Sample>> {
        let mut samples = self.table.statistics.samples.borrow_mut();
        if let Some(sample) = samples.get(&column) {
            return Some(Rc::clone(sample));
        }
        let Some(transaction) = self.transaction else {
            self.assume(None);
            return None;
        };
        let (rows, records) =
            transaction.sample(class(self.table, transaction), SAMPLED_ROWS).ok()?;
        let sample = Rc::new(Sample::new(&self.table.columns[column], rows, &records));
        samples.insert(column, Rc::clone(&sample));
        Some(sample)
    }

    fn assume(&self, rows: Option<u64>) {
        let all = &mut self.planning.borrow_mut().assumptions;
        match all.iter_mut().find(|(table, _)| Rc::ptr_eq(table, self.table)) {
            Some((_, assumed)) => *assumed = rows.and(*assumed),
            None => all.push((Rc::clone(self.table), rows)),
        }
    }
}
