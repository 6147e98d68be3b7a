//! What a session knows of the data: the sizes of tables, and samples of the columns in conditions.
//!
//! All of it is read in the statement's own transaction, and none of it is certified. A statement
//! is compiled before that begins, so it is compiled once more if its plan lacked something.

use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::rc::Rc;

use foldhash::HashMap;
use foldhash::quality::FixedState;
use quorate::schema::ClassDef;
use quorate::{Record, Transaction, Value};

use crate::SqlValue;
use crate::syntax::{ExprId, Node, Tree};
use crate::tables::{Table, TableColumn};
use crate::walk::filter::Key;
use crate::walk::{put_column, read};

const SAMPLED_ROWS: u64 = 1024;
const HASHED_BYTES: usize = 512;
/// The values that are kept of a sample, to try literals on, and the bytes of each.
const KEPT_VALUES: usize = 128;
const KEPT_BYTES: usize = 64;
/// A value with this share makes a column skewed.
const DOMINANT: f64 = 0.9;
/// Smaller tables count as equal in size, or a short queue would be planned for again and again.
pub(super) const FEW_ROWS: u64 = 32;

/// The statistics of one table.
#[derive(Default)]
pub(crate) struct Statistics {
    /// The size at which the samples hold. Plans are made for it.
    pub(crate) rows: Cell<Option<u64>>,
    samples: RefCell<HashMap<usize, Rc<Sample>>>,
    /// The writes of a transaction when they were last counted, and the rows that they added.
    own: Cell<(u64, i64)>,
}

pub(super) struct Sample {
    /// The different values of the whole column, without NULL.
    pub(super) distinct: f64,
    /// The share of the rows that `=` finds with a value that is not known yet.
    pub(super) equal_share: f64,
    /// Nearly all rows have one value.
    pub(super) is_skewed: bool,
    /// Empty for a column without keys.
    pub(super) values: Vec<Value>,
}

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

impl Sample {
    fn new(column: &TableColumn, rows: u64, records: &[Record<'_>]) -> Sample {
        if records.is_empty() {
            let (distinct, values) = (FEW_ROWS as f64 / 2.0, Vec::new());
            return Sample { distinct, equal_share: 1.0 / distinct, is_skewed: false, values };
        }
        let (mut seen, mut key) = (HashMap::<u64, u32>::default(), Vec::new());
        for record in records {
            key.clear();
            match Key::fits(column).then(|| Key::read(column, record)) {
                // Planning must not read through large values.
                Some(Key::Bytes(all)) if all.len() > HASHED_BYTES => {
                    key.extend(&all[..HASHED_BYTES])
                }
                Some(Key::Null) => continue,
                None if read(column, record) == SqlValue::Null => continue,
                _ => put_column(column, record, &mut key),
            }
            *seen.entry(FixedState::default().hash_one(&key)).or_default() += 1;
        }
        // The estimator of Haas and Stokes: values that came once stand for those that never came.
        let once = seen.values().filter(|times| **times == 1).count() as f64;
        let (size, filled) = (records.len() as f64, f64::from(seen.values().sum::<u32>().max(1)));
        let distinct = filled * seen.len().max(1) as f64
            / (filled - once + once * size / size.max(rows as f64));
        let equal_share = filled / size / distinct;
        let is_skewed = seen.values().any(|times| f64::from(*times) >= size * DOMINANT);
        let value = |record: &Record<'_>| match Key::read(column, record) {
            Key::Bytes(bytes) => Value::Bytes(bytes[..bytes.len().min(KEPT_BYTES)].to_vec()),
            _ => record.view().value(column.path[0]),
        };
        // The steps vary, or they could fall in with a period of the data.
        let parts = records.chunks(records.len().div_ceil(KEPT_VALUES)).enumerate();
        let kept = parts.map(|(at, part)| &part[at % part.len()]).filter(|_| Key::fits(column));
        Sample { distinct, equal_share, is_skewed, values: kept.map(value).collect() }
    }
}

impl Statistics {
    pub(crate) fn forget(&self) {
        self.rows.set(None);
        self.own.take();
        self.samples.take();
    }
}

fn class<'t>(table: &Table, transaction: &Transaction<'t>) -> &'t ClassDef {
    &transaction.dictionary().classes()[table.class.0 as usize]
}

/// Starts the statistics anew if the table has doubled or halved.
pub(crate) fn follow(table: &Table, transaction: &Transaction<'_>) {
    let (statistics, class) = (&table.statistics, class(table, transaction));
    let Ok(stored) = transaction.count_in_snapshot(class) else { return };
    let known = statistics.rows.get().map(|rows| rows.max(FEW_ROWS));
    // Counting the own writes takes time in proportion to them, so it is done ever more rarely.
    let writes = transaction.writes() as u64;
    if writes <= stored.max(FEW_ROWS) / 4 {
        statistics.own.take();
    } else if writes.abs_diff(statistics.own.get().0) > (known.unwrap_or(0) / 4).max(writes / 32) {
        let Ok((rows, _)) = transaction.sample(class, 0) else { return };
        statistics.own.set((writes, rows as i64 - stored as i64));
    }
    let rows = stored.saturating_add_signed(statistics.own.get().1);
    if known.is_none_or(|known| rows >= known * 2 || rows.max(FEW_ROWS) * 2 <= known) {
        statistics.rows.set(Some(rows));
        statistics.samples.take();
    }
}
