//! The choice of an index for the conditions and the order that SQLite offers.
//!
//! A plan may give too many rows, but never too few, and it must keep an order that it promises.
//!
//! * Every condition that a plan relies on is one of its arguments, even `IS NULL`, which has no
//!   value. Only so does SQLite learn where the plan is valid: a condition of a LEFT JOIN must not
//!   select the rows of the left table.
//! * SQLite checks every condition again on each row, but for equalities on the leading integers of
//!   a key, for ranges of dates, and for literals that the cursor compares exactly.
//! * Statistics decide between plans, and never what a plan gives.
//! * SQLite compares a `uint8` from 2^63 on rounded, so the cursor checks such equalities too.

mod cost;
mod derived;
mod early;
mod explain;
pub(crate) mod nearest;
mod order;
mod rowids;
mod survey;

use std::rc::Rc;

use quorate::schema::Type;

use crate::access::{Access, Filter, IndexAccess, Operator, Plan};
use crate::bounds::is_exact_limit;
use crate::casefold::{CASEFOLD, ignores_case};
use crate::filter::Check;
use crate::tables::keys::Key;
use crate::tables::{Table, TableColumn};
use cost::{Estimator, POINT};
use order::Given;
pub(crate) use rowids::column_of_rowid;
pub(crate) use survey::{Assumptions, Planning, Survey, WideColumns};

impl Operator {
    /// True if an index has the rows that pass under several keys. NaN reads as NULL.
    pub(crate) fn is_list(self, column: &TableColumn) -> bool {
        self == Operator::In || self == Operator::IsNull && column.is_real()
    }

    fn sign(self) -> &'static str {
        match self {
            Operator::Equal | Operator::Is | Operator::IsNull => "=",
            Operator::In => " IN ",
            Operator::Above { .. } | Operator::NotNull => ">",
            Operator::Below { .. } => "<",
            Operator::Like => " LIKE ",
            Operator::Glob => " GLOB ",
            Operator::Match => " MATCH ",
        }
    }
}

/// A condition on a column whose other side is known before the table is read.
#[derive(Debug)]
pub(crate) struct Condition {
    /// Its position in SQLite's list.
    pub(crate) position: usize,
    pub(crate) column: usize,
    pub(crate) operator: Operator,
    pub(crate) collation: String,
    /// Its check, if the other side is a literal and the column has keys.
    pub(crate) literal: Option<Check>,
    /// That check passes no value too many.
    pub(crate) is_exact: bool,
    /// The other side seems to depend on no table.
    pub(crate) is_constant: bool,
    /// The other side may differ each time that it is evaluated.
    pub(crate) is_volatile: bool,
    /// The statement names its collation, for which it was moved to a twin.
    pub(crate) is_moved: bool,
}

impl Condition {
    /// True if it can select keys of an index's part on this column. Equal texts are equal in a
    /// twin too, but have another order there.
    fn narrows(&self, table: &Table, column: usize) -> bool {
        let is_range = matches!(self.operator, Operator::Above { .. } | Operator::Below { .. });
        self.column == column || self.column == table.original(column) && !is_range
    }

    /// True for a range that the cursor applies exactly, whatever its value is.
    fn is_exact_limit(&self, table: &Table) -> bool {
        let column = &table.columns[self.column];
        Key::fits(column) && is_exact_limit(&column.ty, self.operator) && !self.is_volatile
    }
}

/// Moves a condition to the twin of its column, if no row is lost there.
pub(crate) fn move_to_twin(table: &Table, condition: &mut Condition) {
    let fits = match condition.operator {
        Operator::Equal | Operator::Is | Operator::In => ignores_case(&condition.collation),
        Operator::Above { .. } | Operator::Below { .. } => condition.collation == CASEFOLD,
        _ => false,
    };
    let mut columns = table.columns.iter();
    if fits && let Some(twin) = columns.position(|it| it.twin_of == Some(condition.column)) {
        (condition.column, condition.collation) = (twin, CASEFOLD.into());
        (condition.literal, condition.is_exact, condition.is_moved) = (None, false, true);
    }
}

/// The question of SQLite's planner.
#[derive(Debug, Default)]
pub(crate) struct Request {
    pub(crate) conditions: Vec<Condition>,
    /// The columns with an equality whose other side is not known yet.
    pub(crate) awaited: Vec<usize>,
    /// Columns, each with true if descending.
    pub(crate) order: Vec<(usize, bool)>,
    /// The order is that of a GROUP BY, and SQLite knows of no condition at all.
    pub(crate) is_plain_grouping: bool,
    /// The order may be that of a GROUP BY, and no condition joins the table to another.
    pub(crate) may_group: bool,
    /// The position of the condition that asks for the number of rows.
    pub(crate) count: Option<usize>,
    /// The right side of an `IN` may have a collation, which SQLite does not report.
    pub(crate) has_collate: bool,
    /// There is an order, and SQLite may want only the first rows.
    pub(crate) may_stop_early: bool,
    /// The statement joins tables.
    pub(crate) has_join: bool,
    /// The statement has an `OR`, for whose arms SQLite may weigh plans of their own.
    pub(crate) has_or: bool,
    /// Nobody can tell in which order the rows come, so a scan may take them by their places.
    pub(crate) takes_any_order: bool,
    /// One row is enough of all that are equal in these columns.
    pub(crate) distinct_columns: Option<Vec<usize>>,
}

/// The answer to SQLite's planner.
#[derive(Clone, Debug)]
pub(crate) struct Choice {
    pub(crate) plan: Plan,
    /// The positions of the conditions whose values the plan wants, each with true for all values
    /// of an `IN` at once.
    pub(crate) arguments: Vec<(usize, bool)>,
    pub(crate) rows: f64,
    pub(crate) cost: f64,
    /// It has an equality for each part of a unique key.
    pub(crate) is_point: bool,
    /// Set if its index gives the order, or some first terms of it.
    given: Option<Given>,
    /// At most one row comes. An UPDATE or DELETE then looks at the first row only.
    pub(crate) is_single: bool,
    /// The positions of the conditions that each row passes, so SQLite need not check them.
    pub(crate) sure: Vec<usize>,
}

/// A check that is made anew for each search pays from so many rows on; that of an `IN` later.
const ROWS_FOR_CHECK: f64 = 8.0;
const ROWS_FOR_LIST: f64 = 256.0;
/// SQLite tells `IN` from `=` for this many conditions. It runs a later `IN` as a loop.
const REPORTED_LISTS: usize = 32;
/// The share of the cost that is left by one more equality. At equal cost SQLite would take the
/// plan that needs fewer other tables.
const GAIN: f64 = 0.75;

pub(crate) fn choose(survey: &Survey<'_>, request: &Request) -> Choice {
    let table = &**survey.table;
    if let Some(position) = request.count {
        let (arguments, sure) = (vec![(position, false)], vec![position]);
        return Choice { arguments, sure, ..Choice::new(Access::Count, &[]) };
    }
    let on_hidden = |column: usize| {
        let is_it = |c: &&Condition| c.column == column && c.operator == Operator::Equal;
        request.conditions.iter().filter(is_it).find(|c| c.collation.eq_ignore_ascii_case("BINARY"))
    };
    if let Some(condition) = on_hidden(table.columns.len() + 1) {
        return Choice { cost: 0.1, ..Choice::new(Access::Written, &[condition]) };
    }
    let usable: Vec<&Condition> =
        request.conditions.iter().filter(|c| is_usable(table, request, c)).collect();
    if let Some(condition) = on_hidden(table.columns.len()) {
        let mut choice =
            Choice { cost: POINT / 2.0, ..Choice::new(Access::Reference, &[condition]) };
        choice.match_wide_numbers(table, &usable);
        return Choice { is_single: true, ..choice };
    }
    let indexed = (0..table.indexes.len()).filter_map(|at| by_index(table, at, &usable, request));
    let all = indexed.chain(rowids::by_lookup(table, request));
    let (points, mut others): (Vec<_>, Vec<_>) = all.partition(|choice| choice.is_point);
    let point = points.into_iter().min_by_key(|point| !point.is_single);
    let mut best = point.or_else(|| unrivalled(table, request, &others)).unwrap_or_else(|| {
        let estimator = Estimator::new(survey, &usable);
        if let Some(longest_first) = derived::by_prefix(table, &usable, request, &estimator) {
            return longest_first;
        }
        others.iter_mut().for_each(|choice| estimator.weigh_access(choice));
        others.retain(|it| !it.only_skips_nulls(request) || estimator.beats_scan(it));
        let early = request.may_stop_early.then(|| early::choose(table, request, &usable, &others));
        let mut best =
            early.flatten().unwrap_or_else(|| for_all_rows(table, request, &estimator, others));
        best.skip_duplicates(table, request);
        estimator.complete(&mut best);
        best.match_times(table, request);
        best
    });
    best.match_wide_numbers(table, &usable);
    best
}

/// An index that serves all conditions and the order, if SQLite has no use for its cost. It needs
/// no statistics, whose samples take a new session many times as long as the query.
fn unrivalled(table: &Table, request: &Request, choices: &[Choice]) -> Option<Choice> {
    if request.has_join || request.has_or || !request.awaited.is_empty() {
        return None;
    }
    let serving = choices.iter().filter_map(|choice| {
        let Access::Index(access) = &choice.plan.access else { return None };
        let is_served = |c: &Condition| match choice.uses(c) {
            true => c.is_constant,
            false => c.operator == Operator::NotNull && !choices.iter().any(|it| it.uses(c)),
        };
        let serves_all =
            choice.plan.order == request.order && request.conditions.iter().all(is_served);
        (serves_all && !choice.only_skips_nulls(request)).then_some((choice, access.index))
    });
    let mut best = serving.min_by_key(|(_, index)| table.primary != Some(*index))?.0.clone();
    best.skip_duplicates(table, request);
    Some(best)
}

/// The cheapest way to all rows that pass. `choices` are those with an index, and are weighed.
fn for_all_rows(
    table: &Table,
    request: &Request,
    estimator: &Estimator<'_>,
    mut choices: Vec<Choice>,
) -> Choice {
    if let Some(mut range) = rowids::by_range(table, request) {
        estimator.weigh_access(&mut range);
        choices.push(range);
    }
    let is_sorted = |choice: &Choice| choice.plan.order.len() == request.order.len();
    // An index that only gives the order reads all rows.
    let has_conditions = choices.iter().any(|choice| !choice.arguments.is_empty());
    choices.retain(|it| if has_conditions { !it.arguments.is_empty() } else { is_sorted(it) });
    let sorted_cost = |it: &Choice| it.cost + it.rows * if is_sorted(it) { 1.0 } else { 8.0 };
    let best = choices.into_iter().min_by(|a, b| sorted_cost(a).total_cmp(&sorted_cost(b)));
    best.unwrap_or_else(|| {
        let mut scan = without_index(table, request, estimator);
        estimator.weigh_access(&mut scan);
        scan
    })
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
            Operator::Match => false,
            // An index has the decimals that begin with the same digits far apart.
            Operator::Like | Operator::Glob if column.is_decimal() => false,
            Operator::In if condition.is_moved => true,
            Operator::In => has_collation && !(request.has_collate && compares_text(column)),
            Operator::Is => has_collation && has_true_nulls,
            Operator::IsNull => column.ty != Type::Autoid,
            Operator::NotNull => column.is_nullable,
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

fn without_index(table: &Table, request: &Request, estimator: &Estimator<'_>) -> Choice {
    let can_group = |(column, _): &(usize, bool)| {
        let column = table.columns.get(*column).filter(|it| it.twin_of.is_none());
        column.is_some_and(|column| column.is_ordered() || matches!(column.ty, Type::Enum(_)))
    };
    let is_grouped = request.order.iter().all(can_group)
        && (request.is_plain_grouping
            || request.may_group
                && estimator.has_large_groups(request.order.iter().map(|it| it.0)));
    // Programs for SQLite count on the order of an INTEGER PRIMARY KEY, even without ORDER BY.
    let access = match (table.numbered(), table.primary) {
        _ if request.takes_any_order || is_grouped && request.is_plain_grouping => Access::Scan,
        (Some(_), Some(index)) => Access::Index(IndexAccess {
            index,
            equal: Vec::new(),
            limits: Vec::new(),
            is_backward: false,
        }),
        _ => Access::Scan,
    };
    let mut choice = Choice::new(access, &[]);
    if is_grouped {
        (choice.plan.is_grouped, choice.plan.order) = (true, request.order.clone());
    }
    choice
}

fn by_index(table: &Table, at: usize, usable: &[&Condition], request: &Request) -> Option<Choice> {
    let index = &table.indexes[at];
    if !index.keys.are_values {
        return derived::by_index(table, at, usable, request);
    }
    let find = |column: usize, is_it: &dyn Fn(Operator) -> bool| {
        // SQLite gives each condition's value once, and an index may have a column and its twin.
        let is_own =
            |c: &Condition| c.column == column || index.parts.iter().all(|part| part.0 != c.column);
        usable.iter().copied().find(|c| c.narrows(table, column) && is_own(c) && is_it(c.operator))
    };
    let mut used: Vec<&Condition> = Vec::new();
    for (column, _) in &index.key {
        let has_list = used.iter().any(|c| c.operator.is_list(&table.columns[c.column]));
        let fits = |op: Operator| !(has_list && op.is_list(&table.columns[*column]));
        let found = find(*column, &|op| op == Operator::Equal)
            .or_else(|| {
                find(*column, &|op| matches!(op, Operator::Is | Operator::IsNull) && fits(op))
            })
            .or_else(|| find(*column, &|op| op == Operator::In && fits(op)));
        let Some(found) = found else { break };
        used.push(found);
    }
    let equal: Vec<Operator> = used.iter().map(|c| c.operator).collect();
    if let Some((column, _)) = index.key.get(equal.len()) {
        if !index.is_tree {
            return None;
        }
        used.extend(find(*column, &|op| matches!(op, Operator::Above { .. })));
        used.extend(find(*column, &|op| matches!(op, Operator::Below { .. })));
        if used.len() == equal.len() {
            used.extend(find(*column, &|op| matches!(op, Operator::Like | Operator::Glob)));
        }
    }
    let given = order::given(table, &index.key, &equal, request);
    let has_start =
        used[equal.len()..].iter().any(|c| !matches!(c.operator, Operator::Below { .. }));
    if let Some((column, _)) = index.key.get(equal.len())
        && !has_start
    {
        used.extend(find(*column, &|op| op == Operator::NotNull));
    }
    let limits: Vec<Operator> = used[equal.len()..].iter().map(|c| c.operator).collect();
    if used.is_empty() && given.is_none() {
        return None;
    }
    let is_whole = equal.len() == index.parts.len();
    let is_point = is_whole && index.is_unique && equal.iter().all(|op| *op == Operator::Equal);
    let whole_order = given.filter(|given| given.terms == request.order.len());
    let is_backward = whole_order.is_some_and(|given| given.is_backward);
    let access = Access::Index(IndexAccess { index: at, equal, limits, is_backward });
    let mut choice = Choice { is_point, given, ..Choice::new(access, &used) };
    if whole_order.is_some() {
        choice.plan.order.clone_from(&request.order);
    }
    // A number can equal several texts ('1' and '1.0'), or several integers above 2^63.
    let is_exact = |column: &TableColumn| !column.is_text() && column.ty != Type::Unsigned(8);
    choice.is_single = is_point && index.parts.iter().all(|part| is_exact(&table.columns[part.0]));
    let is_sure = |c: &&Condition| {
        c.operator == Operator::Equal && matches!(table.columns[c.column].ty, Type::Signed(_))
            || c.is_exact_limit(table)
    };
    // A hash index is given up for a scan if any part has no single key.
    if index.is_tree || used.iter().all(is_sure) {
        choice.sure = used.into_iter().take_while(is_sure).map(|c| c.position).collect();
    }
    Some(choice)
}

impl Choice {
    /// With the rows and the cost of a point.
    pub(crate) fn new(access: Access, used: &[&Condition]) -> Choice {
        let arguments = used.iter().map(|c| (c.position, c.operator == Operator::In)).collect();
        let plan = Plan {
            access,
            matched: Vec::new(),
            timed: None,
            may_hash: false,
            filters: Vec::new(),
            is_volatile: false,
            is_grouped: false,
            is_distinct: false,
            wide: Vec::new(),
            order: Vec::new(),
        };
        Choice {
            plan,
            arguments,
            rows: 1.0,
            cost: POINT,
            is_point: false,
            given: None,
            is_single: false,
            sure: Vec::new(),
        }
    }

    fn uses(&self, condition: &Condition) -> bool {
        self.arguments.iter().any(|(at, _)| *at == condition.position)
    }

    /// True if its index serves only `IS NOT NULL`, and no order. Mostly nearly all rows pass that.
    fn only_skips_nulls(&self, request: &Request) -> bool {
        let Access::Index(access) = &self.plan.access else { return false };
        let gives_order =
            !self.plan.order.is_empty() || request.may_stop_early && self.given.is_some();
        access.equal.is_empty() && access.limits == [Operator::NotNull] && !gives_order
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

    fn match_times(&mut self, table: &Table, request: &Request) {
        let is_timed = |c: &&Condition| {
            c.operator == Operator::Equal
                && !(c.is_constant || c.is_volatile)
                && c.position < REPORTED_LISTS
                && ["instant", "time_of_day"].contains(&c.collation.as_str())
                && table.columns.get(c.column).is_some_and(|it| it.is_text() && Key::fits(it))
        };
        let is_free = self.plan.matched.is_empty() && self.arguments.iter().all(|it| !it.1);
        if let Some(condition) = request.conditions.iter().find(is_timed).filter(|_| is_free) {
            self.plan.timed = Some((self.arguments.len(), condition.column));
            self.plan.may_hash = true;
            self.arguments.push((condition.position, false));
            self.cost *= GAIN;
        }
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
            }
            self.cost *= GAIN;
        }
    }

    fn match_the_rest(&mut self, table: &Table, usable: &[&Condition]) {
        // The values of an IN cannot be compared with those of the call before.
        if self.arguments.iter().any(|(_, is_list)| *is_list) {
            return;
        }
        for condition in usable.iter().filter(|c| table.columns[c.column].twin_of.is_none()) {
            let is_equality = condition.operator == Operator::Equal;
            // An implied equality leaves the same rows as the join that it follows from.
            let is_join = |c: &Condition| c.operator == Operator::Equal && !c.is_constant;
            let is_joined =
                usable.iter().any(|c| c.column == condition.column && is_join(c) && self.uses(c));
            let is_new = !is_joined
                && !self.uses(condition)
                && !self.plan.matched.contains(&condition.column);
            self.plan.may_hash |= is_equality && is_new;
            if is_equality && is_new && condition.literal.is_none() {
                self.plan.is_volatile |= condition.is_volatile;
                self.plan.matched.push(condition.column);
                self.arguments.push((condition.position, false));
            }
        }
    }

    /// `rows` is the number that one search would test.
    fn filter_the_rest(&mut self, table: &Table, usable: &[&Condition], rows: f64) {
        for condition in usable.iter().filter(|c| Key::fits(&table.columns[c.column])) {
            let Condition { column, operator, position, .. } = **condition;
            let is_literal = condition.literal.is_some();
            let is_worth_it = match operator {
                _ if is_literal => true,
                _ if condition.is_volatile => false,
                // It may be a field of a row value, for each of whose rows SQLite would search.
                Operator::Equal | Operator::NotNull => false,
                Operator::In => rows >= ROWS_FOR_LIST,
                _ => rows >= ROWS_FOR_CHECK,
            };
            if is_worth_it && !self.uses(condition) {
                let argument = self.arguments.len();
                self.plan.filters.push(Filter { column, operator, argument, is_literal });
                self.arguments.push((position, operator == Operator::In));
                let is_exact = condition.is_exact || condition.is_exact_limit(table);
                self.sure.extend(is_exact.then_some(position));
            }
        }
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
}
