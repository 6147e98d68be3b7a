//! The choice of an index for the conditions and the order that SQLite offers.
//!
//! A plan may give too many rows, but never too few, and it must keep an order that it promises.
//!
//! * Every condition that a plan relies on is one of its arguments, even `IS NULL`, which has no
//!   value. Only so does SQLite learn where the plan is valid: a condition of a LEFT JOIN must not
//!   select the rows of the left table.
//! * SQLite checks every condition again on each row, but for the key of a point by integers.
//! * SQLite compares a `uint8` from 2^63 on rounded, so the cursor checks such equalities too.

use std::rc::Rc;

use quorate::schema::Type;

use crate::tables::{Table, TableColumn, TableIndex};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    /// `IN`, with all its values at once.
    In,
    /// `IS`, which finds NULL too.
    Is,
    /// Its argument is NULL.
    IsNull,
    Above {
        is_strict: bool,
    },
    Below {
        is_strict: bool,
    },
    Like,
    Glob,
}

/// A condition on a column whose other side is known before the table is read.
#[derive(Debug)]
pub(crate) struct Condition {
    /// Its position in SQLite's list.
    pub(crate) position: usize,
    pub(crate) column: usize,
    pub(crate) operator: Operator,
    pub(crate) collation: String,
}

/// The question of SQLite's planner.
#[derive(Debug, Default)]
pub(crate) struct Request {
    pub(crate) conditions: Vec<Condition>,
    /// Columns, each with true if descending.
    pub(crate) order: Vec<(usize, bool)>,
    /// The order is that of a GROUP BY, and SQLite knows of no condition at all.
    pub(crate) is_plain_grouping: bool,
    /// The statement says `COLLATE`, which SQLite does not report for the right side of `IN`.
    pub(crate) has_collate: bool,
}

/// A way to read a table. Its arguments are those of `access`, then one for each of `matched`, then
/// the arguments that only `wide` needs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Plan {
    pub(crate) access: Access,
    /// Columns with an equality that `access` does not use. SQLite builds no index of its own on a
    /// virtual table, so a join would take quadratic time: the cursor builds a hash table instead.
    pub(crate) matched: Vec<usize>,
    /// The equalities on `uint8` columns: the position of each argument, and its column.
    pub(crate) wide: Vec<(usize, usize)>,
    /// The order that the plan promises.
    pub(crate) order: Vec<(usize, bool)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Access {
    Scan,
    /// All rows, gathered by hash into the groups of the plan's order. That beats SQLite's sorter.
    Groups,
    /// The row with a given `_ref`.
    Reference,
    /// The rows for `RETURNING`.
    Written,
    Index(IndexAccess),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IndexAccess {
    pub(crate) index: usize,
    /// The conditions on the first parts of the key.
    pub(crate) equal: Vec<Operator>,
    /// The conditions on the next part.
    pub(crate) limits: Vec<Operator>,
    pub(crate) is_backward: bool,
}

/// The answer to SQLite's planner.
#[derive(Debug)]
pub(crate) struct Choice {
    pub(crate) plan: Plan,
    /// The positions of the conditions whose values the plan wants, each with true for all values
    /// of an `IN` at once.
    pub(crate) arguments: Vec<(usize, bool)>,
    pub(crate) rows: f64,
    pub(crate) cost: f64,
    /// At most one row comes. An UPDATE or DELETE then looks at the first row only.
    pub(crate) is_single: bool,
    /// The row passes the conditions of this many first arguments, so SQLite need not check them.
    pub(crate) sure_arguments: usize,
}

/// The size assumed for every table. The engine counts records only under the lock of commits.
const ROWS: f64 = 1e6;
/// The cost of finding the start in an index, in rows.
const SEEK: f64 = 10.0;
/// SQLite tells `IN` from `=` for this many conditions. It runs a later `IN` as a loop.
const REPORTED_LISTS: usize = 32;
/// The share of the cost that is left by one more equality. At equal cost SQLite would take the
/// plan that needs fewer other tables.
const GAIN: f64 = 0.75;

pub(crate) fn choose(table: &Table, request: &Request) -> Choice {
    let on_hidden = |column: usize| {
        let is_it = |c: &&Condition| c.column == column && c.operator == Operator::Equal;
        request.conditions.iter().filter(is_it).find(|c| c.collation.eq_ignore_ascii_case("BINARY"))
    };
    if let Some(condition) = on_hidden(table.columns.len() + 1) {
        return Choice::new(Access::Written, &[condition], 1.0, 0.1);
    }
    let usable: Vec<&Condition> =
        request.conditions.iter().filter(|c| is_usable(table, request, c)).collect();
    if let Some(condition) = on_hidden(table.columns.len()) {
        let mut choice = Choice::new(Access::Reference, &[condition], 1.0, SEEK / 2.0);
        choice.match_wide_numbers(table, &usable);
        return Choice { is_single: true, ..choice };
    }
    let sorted_cost = |choice: &Choice| match choice.plan.order.len() == request.order.len() {
        true => choice.cost,
        false => choice.cost + choice.rows * 2.0,
    };
    let indexed = (0..table.indexes.len()).filter_map(|at| by_index(table, at, &usable, request));
    let all = indexed.chain([without_index(table, request)]);
    let best = all.min_by(|a, b| sorted_cost(a).total_cmp(&sorted_cost(b)));
    let mut best = best.expect("a scan is always possible");
    if !best.is_single {
        best.match_the_rest(&usable);
    }
    best.match_wide_numbers(table, &usable);
    best
}

fn is_usable(table: &Table, request: &Request, condition: &Condition) -> bool {
    let Some(column) = table.columns.get(condition.column) else { return false };
    let has_collation =
        !compares_text(column) || condition.collation.eq_ignore_ascii_case(column.collation());
    // NaN and a pending autoid read as NULL, and are not null in an index.
    let has_true_nulls = !column.is_real() && column.ty != Type::Autoid;
    !column.is_json()
        && match condition.operator {
            Operator::Equal => {
                has_collation
                    && (condition.position < REPORTED_LISTS || !differs_in_loop(column, request))
            }
            Operator::In => has_collation && !(request.has_collate && compares_text(column)),
            Operator::Is => has_collation && has_true_nulls,
            Operator::IsNull => has_true_nulls,
            Operator::Above { .. } | Operator::Below { .. } => has_collation && column.is_ordered(),
            Operator::Like | Operator::Glob => column.is_text(),
        }
}

fn reads_as_text(column: &TableColumn) -> bool {
    column.is_text() || matches!(column.ty, Type::Enum(_) | Type::Ref(_))
}

/// False if no collation has a say. SQLite compares the text of a great `uint8` as a number.
fn compares_text(column: &TableColumn) -> bool {
    reads_as_text(column) || matches!(column.ty, Type::Date | Type::Time | Type::DateTime)
}

/// True if SQLite may compare the column wrongly when it loops over the values of an `IN` itself:
/// it then forgets the affinity and the collation of the right side.
fn differs_in_loop(column: &TableColumn, request: &Request) -> bool {
    reads_as_text(column) || request.has_collate && compares_text(column)
}

fn without_index(table: &Table, request: &Request) -> Choice {
    let can_group = |(column, _): &(usize, bool)| {
        let column = table.columns.get(*column);
        column.is_some_and(|column| column.is_ordered() || matches!(column.ty, Type::Enum(_)))
    };
    if request.is_plain_grouping && request.order.iter().all(can_group) {
        let mut choice = Choice::new(Access::Groups, &[], ROWS, ROWS * 1.5);
        choice.plan.order.clone_from(&request.order);
        return choice;
    }
    // Programs for SQLite count on the order of an INTEGER PRIMARY KEY, even without ORDER BY.
    let access = match (table.numbered(), table.primary) {
        (Some(_), Some(index)) => Access::Index(IndexAccess {
            index,
            equal: Vec::new(),
            limits: Vec::new(),
            is_backward: false,
        }),
        _ => Access::Scan,
    };
    Choice::new(access, &[], ROWS, ROWS)
}

fn by_index(table: &Table, at: usize, usable: &[&Condition], request: &Request) -> Option<Choice> {
    let index = &table.indexes[at];
    let find = |column: usize, is_it: &dyn Fn(Operator) -> bool| {
        usable.iter().copied().find(|c| c.column == column && is_it(c.operator))
    };
    let mut used: Vec<&Condition> = Vec::new();
    for (column, _) in &index.parts {
        let has_list = used.iter().any(|c| c.operator == Operator::In);
        let found = find(*column, &|op| op == Operator::Equal)
            .or_else(|| find(*column, &|op| matches!(op, Operator::Is | Operator::IsNull)))
            .or_else(|| find(*column, &|op| op == Operator::In && !has_list));
        let Some(found) = found else { break };
        used.push(found);
    }
    let equal: Vec<Operator> = used.iter().map(|c| c.operator).collect();
    if let Some((column, _)) = index.parts.get(equal.len()) {
        if !index.is_tree {
            return None;
        }
        used.extend(find(*column, &|op| matches!(op, Operator::Above { .. })));
        used.extend(find(*column, &|op| matches!(op, Operator::Below { .. })));
        if used.len() == equal.len() {
            used.extend(find(*column, &|op| matches!(op, Operator::Like | Operator::Glob)));
        }
    }
    let limits: Vec<Operator> = used[equal.len()..].iter().map(|c| c.operator).collect();
    let direction = direction(table, index, &equal, &request.order);
    if used.is_empty() && direction.is_none() {
        return None;
    }
    let is_whole = equal.len() == index.parts.len();
    let is_point = is_whole && index.is_unique && equal.iter().all(|op| *op == Operator::Equal);
    let rows = match equal.len() {
        _ if is_point => 1.0,
        0 => ROWS,
        parts => 10.0 + if is_whole && index.is_unique { 0.0 } else { 100.0 / parts as f64 },
    };
    let rows = rows / 4_f64.powi(limits.len() as i32);
    let is_backward = direction.unwrap_or(false);
    let access = Access::Index(IndexAccess { index: at, equal, limits, is_backward });
    let mut choice = Choice::new(access, &used, rows, SEEK + rows);
    if direction.is_some() {
        choice.plan.order.clone_from(&request.order);
    }
    // A number can equal several texts ('1' and '1.0'), or several integers above 2^63.
    let is_exact = |column: &TableColumn| !column.is_text() && column.ty != Type::Unsigned(8);
    choice.is_single = is_point && index.parts.iter().all(|part| is_exact(&table.columns[part.0]));
    let is_signed = |part: &(usize, bool)| matches!(table.columns[part.0].ty, Type::Signed(_));
    if is_point && index.parts.iter().all(is_signed) {
        choice.sure_arguments = index.parts.len();
    }
    Some(choice)
}

/// True if the index gives the order backwards, false if forwards, none if it does not give it.
fn direction(
    table: &Table,
    index: &TableIndex,
    equal: &[Operator],
    order: &[(usize, bool)],
) -> Option<bool> {
    if order.is_empty() || equal.contains(&Operator::In) {
        return None;
    }
    let (fixed, free) = index.parts.split_at(equal.len());
    let wanted = order.iter().filter(|(column, _)| fixed.iter().all(|part| part.0 != *column));
    let mut is_backward = None;
    for (at, (column, is_descending)) in wanted.enumerate() {
        let part = free.get(at).filter(|part| part.0 == *column)?;
        let column = &table.columns[*column];
        // NaN sorts last in an index and first in SQL. The cursor can look for it in one part only.
        let is_ordered = column.is_ordered() && (at == 0 || !column.is_real());
        let is_reversed = part.1 != *is_descending;
        if !is_ordered || *is_backward.get_or_insert(is_reversed) != is_reversed {
            return None;
        }
    }
    Some(is_backward.unwrap_or(false))
}

impl Choice {
    fn new(access: Access, used: &[&Condition], rows: f64, cost: f64) -> Choice {
        let arguments = used.iter().map(|c| (c.position, c.operator == Operator::In)).collect();
        let plan = Plan { access, matched: Vec::new(), wide: Vec::new(), order: Vec::new() };
        Choice { plan, arguments, rows, cost, is_single: false, sure_arguments: 0 }
    }

    /// True if the plan would give wrong rows, should one of its equalities be a field of a row
    /// value before `IN`. SQLite offers such a field as it offers `=`.
    pub(crate) fn fears_row_values(&self, table: &Table, request: &Request) -> bool {
        let is_used = |c: &&Condition| self.arguments.contains(&(c.position, false));
        let equalities = request.conditions.iter().filter(|c| c.operator == Operator::Equal);
        equalities.filter(is_used).any(|condition| match table.columns.get(condition.column) {
            Some(column) => differs_in_loop(column, request),
            None => request.has_collate,
        })
    }

    fn match_wide_numbers(&mut self, table: &Table, usable: &[&Condition]) {
        let is_wide = |c: &&&Condition| {
            matches!(c.operator, Operator::Equal | Operator::Is)
                && table.columns[c.column].ty == Type::Unsigned(8)
        };
        for condition in usable.iter().filter(is_wide) {
            let used = self.arguments.iter().position(|(at, _)| *at == condition.position);
            self.plan.wide.push((used.unwrap_or(self.arguments.len()), condition.column));
            if used.is_none() {
                self.arguments.push((condition.position, false));
                self.cost *= GAIN;
            }
        }
    }

    fn match_the_rest(&mut self, usable: &[&Condition]) {
        // The values of an IN cannot be compared with those of the call before.
        if self.arguments.iter().any(|(_, is_list)| *is_list) {
            return;
        }
        for condition in usable {
            let is_equality = condition.operator == Operator::Equal;
            let is_used = self.arguments.iter().any(|(at, _)| *at == condition.position);
            if is_equality && !is_used && !self.plan.matched.contains(&condition.column) {
                self.plan.matched.push(condition.column);
                self.arguments.push((condition.position, false));
            }
        }
        if !self.plan.matched.is_empty() && self.rows > 1000.0 {
            (self.rows, self.cost) = (self.rows / 1000.0, self.cost / 100.0);
        }
        let gain = GAIN.powi(self.plan.matched.len() as i32);
        (self.rows, self.cost) = (self.rows * gain, self.cost * gain);
    }
}

impl Plan {
    /// The number by which a statement names the plan.
    pub(crate) fn keep_in(self, table: &Table) -> usize {
        let mut plans = table.plans.borrow_mut();
        plans.iter().position(|known| **known == self).unwrap_or_else(|| {
            plans.push(Rc::new(self));
            plans.len() - 1
        })
    }

    /// The words of `EXPLAIN QUERY PLAN`.
    pub(crate) fn describe(&self, table: &Table) -> String {
        let mut text = match &self.access {
            Access::Scan => "all rows".to_owned(),
            Access::Groups => "all rows in groups".to_owned(),
            Access::Reference => format!("{}=?", table.reference_name),
            Access::Written => "written rows".to_owned(),
            Access::Index(access) => access.describe(table),
        };
        for (at, column) in self.matched.iter().enumerate() {
            text.extend([if at == 0 { " hashed by " } else { ", " }, &table.columns[*column].name]);
        }
        text
    }
}

impl Access {
    /// How many of the plan's arguments it takes.
    pub(crate) fn arguments(&self) -> usize {
        match self {
            Access::Scan | Access::Groups => 0,
            Access::Reference | Access::Written => 1,
            Access::Index(access) => access.equal.len() + access.limits.len(),
        }
    }
}

impl IndexAccess {
    fn describe(&self, table: &Table) -> String {
        let index = &table.indexes[self.index];
        let condition = |(at, operator): (usize, &Operator)| {
            let name = &table.columns[index.parts[at.min(self.equal.len())].0].name;
            let sign = match operator {
                Operator::Equal | Operator::Is | Operator::IsNull => "=",
                Operator::In => " IN ",
                Operator::Above { .. } => ">",
                Operator::Below { .. } => "<",
                Operator::Like => " LIKE ",
                Operator::Glob => " GLOB ",
            };
            format!("{name}{sign}?")
        };
        let all: Vec<String> =
            self.equal.iter().chain(&self.limits).enumerate().map(condition).collect();
        let all = if all.is_empty() { String::new() } else { format!(" ({})", all.join(" AND ")) };
        format!("{}{all}{}", index.name, if self.is_backward { " backwards" } else { "" })
    }
}
