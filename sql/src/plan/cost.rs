//! How many rows a plan reads and gives, and what that costs. The unit is one row of a scan.

use super::survey::Survey;
use super::{Choice, Condition};
use crate::access::{Access, Derived, Operator};
use crate::tables::keys::Key;
use crate::tables::statistics::FEW_ROWS;

/// The cost of a search by a unique key, and of the start of any other.
pub(super) const POINT: f64 = 8.0;
const SEEK: f64 = 16.0;
/// The start of a scan is taken for dear, so that small tables are read by their indexes too.
const SCAN: f64 = 1000.0;
/// The cost of a row by another index than the primary key: those rows lie far apart.
const SCATTERED: f64 = 3.0;
/// The cost of giving a row to SQLite. From 1 on it would scan once for each arm of an OR.
const GIVEN: f64 = 0.5;
/// The cost of putting a row into a hash table.
const HASHED: f64 = 3.0;
/// The share of its keys that a hash table is taken to be asked for. SQLite wants the cost of one
/// search and does not say how many will come, so the building is spread over these.
const PROBED: f64 = 0.25;
/// A sample misses short runs of equal keys, and columns that depend on each other.
const UNSEEN_ROWS: f64 = 2.0;
/// The values that an `IN` is taken to have.
const LIST_ITEMS: f64 = 5.0;
/// The share that passes an unknown bound. Two such ranges of an OR must cost less than a scan.
const BOUNDED: f64 = 1.0 / 6.0;
/// The share that is sought in a skewed column with an index of its own, such as the state of a
/// job: that index was made for the rare values. It must beat a range that gives the order.
const RARE: f64 = 0.025;
/// The share of the rows that have an element.
const MATCHED: f64 = 0.01;
/// The rows that a LIMIT is taken to want.
const LIMIT_ROWS: f64 = 10.0;

pub(super) struct Estimator<'e> {
    survey: &'e Survey<'e>,
    usable: &'e [&'e Condition],
    rows: f64,
}

impl<'e> Estimator<'e> {
    pub(super) fn new(survey: &'e Survey<'e>, usable: &'e [&'e Condition]) -> Self {
        Estimator { survey, usable, rows: survey.rows() }
    }

    /// Sets the rows and the cost of the access alone.
    pub(super) fn weigh_access(&self, choice: &mut Choice) {
        let (table, rows) = (self.survey.table, self.rows * self.share(|c| choice.uses(c)));
        (choice.rows, choice.cost) = match &choice.plan.access {
            Access::Index(access) if !choice.arguments.is_empty() => {
                let index = &table.indexes[access.index];
                let keys = if access.equal.contains(&Operator::In) { LIST_ITEMS } else { 1.0 };
                let is_unique = index.is_unique
                    && access.equal.len() == index.parts.len()
                    && !access.equal.contains(&Operator::IsNull);
                let rows = if is_unique { rows.min(keys) } else { rows + UNSEEN_ROWS };
                let step = if table.primary == Some(access.index) { 1.0 } else { SCATTERED };
                // Never above a scan: an index also spares a serializable transaction conflicts.
                (rows, SEEK + (rows * step).min((rows + self.rows) / 2.0))
            }
            Access::Derived(access @ Derived { index: Some(index), .. }) => {
                let index = &table.indexes[*index];
                let rows = UNSEEN_ROWS
                    + match access.matched() {
                        None => rows,
                        Some(_) if index.is_unique || index.keys.elements.is_empty() => 0.0,
                        Some(_) => rows * MATCHED,
                    };
                (rows, SEEK + (rows * SCATTERED).min((rows + self.rows) / 2.0))
            }
            Access::Rowids(access) if !access.terms.is_empty() => {
                let rows = match access.terms[..] {
                    [Operator::In] => LIST_ITEMS.min(rows),
                    _ => rows * BOUNDED.powi(access.terms.len() as i32),
                };
                (rows, SEEK + rows)
            }
            _ => (rows, SCAN + rows),
        };
    }

    /// Adds the conditions that the access does not serve, and weighs the whole.
    pub(super) fn complete(&self, choice: &mut Choice) {
        let served: Vec<usize> = choice.arguments.iter().map(|argument| argument.0).collect();
        let is_served = |c: &Condition| served.contains(&c.position);
        choice.match_the_rest(self.survey.table, self.usable);
        let joined = self.usable.iter().filter(|c| choice.uses(c) && !c.is_constant);
        let (moving, joined): (Vec<&Condition>, Vec<_>) = joined.partition(|c| is_served(c));
        let is_hashed = moving.is_empty() && !joined.is_empty();
        let mut tested = if served.is_empty() { f64::INFINITY } else { choice.rows };
        if is_hashed {
            let keys = self.distinct(joined.iter().map(|c| c.column));
            let kept = choice.rows * self.share(|c| c.literal.is_some() && !is_served(c));
            let building = (choice.rows + kept * HASHED) / (keys * PROBED).max(1.0);
            tested = kept / keys;
            choice.cost = (SEEK + tested * SCATTERED + building).min(choice.cost * super::GAIN);
        }
        choice.filter_the_rest(self.survey.table, self.usable, tested);
        // Any other condition may need a table that this plan does not wait for.
        choice.rows *= self.share(|c| !is_served(c) && (c.is_constant || choice.uses(c)));
        let planning = self.survey.planning.borrow();
        let may_end_early = planning.may_stop_early(self.survey.table, &choice.plan.order);
        if may_end_early && moving.is_empty() && joined.is_empty() {
            // If a join has more rows than this, its first ones come sooner in order than by a
            // sort. The cost of reading stays, as SQLite may take this plan for an inner loop too.
            choice.rows = choice.rows.min((choice.rows * LIMIT_ROWS).sqrt());
        }
        choice.cost += choice.rows * GIVEN;
    }

    /// True if a weighed search reads so few rows that their scattered places do not matter.
    pub(super) fn beats_scan(&self, choice: &Choice) -> bool {
        choice.rows * SCATTERED < self.rows
    }

    /// True if many rows share their values in these columns.
    pub(super) fn has_large_groups(&self, columns: impl Iterator<Item = usize>) -> bool {
        self.distinct(columns) <= (self.rows / 8.0).max(FEW_ROWS as f64)
    }

    fn distinct(&self, columns: impl Iterator<Item = usize>) -> f64 {
        let each = columns.map(|column| self.survey.sample(column).map_or(10.0, |it| it.distinct));
        each.product::<f64>().clamp(1.0, self.rows)
    }

    /// The share of the rows that pass some of the conditions. Columns count as independent.
    fn share(&self, is_chosen: impl Fn(&Condition) -> bool) -> f64 {
        let mut chosen: Vec<_> = self.usable.iter().copied().filter(|c| is_chosen(c)).collect();
        chosen.sort_by_key(|c| c.column);
        // Each column counts for something, so that the longer key wins on uniform data too.
        chosen.chunk_by(|a, b| a.column == b.column).map(|c| self.share_in(c).min(0.95)).product()
    }

    fn equal_share(&self, column: usize) -> f64 {
        let Some(sample) = self.survey.sample(column) else { return 0.1 };
        let mut indexes = self.survey.table.indexes.iter();
        let is_rare = sample.is_skewed
            && indexes.any(|it| matches!(it.parts[..], [(only, _)] if only == column));
        sample.equal_share.min(if is_rare { RARE } else { 1.0 }).max(1.0 / self.rows)
    }

    /// As [`Self::share`], for the conditions on one column.
    fn share_in(&self, conditions: &[&Condition]) -> f64 {
        let column = conditions[0].column;
        let one = self.equal_share(column);
        let left_out =
            self.survey.sample(column).map_or(0.0, |it| 1.0 - it.equal_share * it.distinct);
        let guess = |is_literal: bool| {
            let such = conditions.iter().filter(|c| c.literal.is_some() == is_literal);
            let shares = such.map(|c| match c.operator {
                // These may ask for the NULLs that `one` leaves out.
                Operator::Is | Operator::IsNull => one.max(left_out * RARE),
                Operator::Equal => one,
                Operator::NotNull => 1.0 - left_out,
                Operator::In => (one * LIST_ITEMS).min(0.5),
                Operator::Above { .. } | Operator::Below { .. } => BOUNDED,
                Operator::Like | Operator::Glob | Operator::Match => 0.1,
            });
            shares.product::<f64>().max(one)
        };
        let sample = self.survey.sample(column).filter(|sample| !sample.values.is_empty());
        let of_literals = sample.map_or(guess(true), |sample| {
            let checks = || conditions.iter().filter_map(|c| c.literal.as_ref());
            let passing = sample.values.iter().filter(|it| checks().all(|c| c.passes(Key::of(it))));
            match (passing.count(), sample.values.len() as f64) {
                (few @ 0..2, size) => guess(true).min((few as f64).max(0.5) / size),
                (many, size) => many as f64 / size,
            }
        });
        of_literals * guess(false)
    }
}
