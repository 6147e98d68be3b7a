//! Plans that stop early: the rows come in the query's order, so its `LIMIT` ends the reading.
//!
//! An index may give only the first terms of the order. The cursor then sorts the rows that are
//! equal in those.
//!
//! One index may give the order while another serves the conditions. Which is faster depends on the
//! parameters: `state = ?` may find ten rows or a million. So the cursor reads both in turn, and
//! the rival with the conditions wins if it ends before the query does. So the query reads few rows
//! if either index would.

use super::{Choice, Condition, Request, order};
use crate::access::{Access, Filter, IndexAccess, Operator, Ordered, Rival};
use crate::tables::Table;
use crate::tables::keys::{Key, can_compare};

/// The plan that stops early, if there is one. `choices` are weighed.
pub(super) fn choose(
    table: &Table,
    request: &Request,
    usable: &[&Condition],
    choices: &[Choice],
) -> Option<Choice> {
    let (ordered, given) = choices
        .iter()
        .filter_map(|choice| Some((choice, choice.given?)))
        .min_by(|a, b| a.0.rows.total_cmp(&b.0.rows).then(b.1.terms.cmp(&a.1.terms)))?;
    let mut index = index_of(ordered)?.clone();
    index.is_backward = given.is_backward;
    let serves_more = |it: &&Choice| it.arguments.iter().any(|at| !ordered.arguments.contains(at));
    // Estimates of ranges are guesses, so only an equality excuses from the race.
    let rival = (choices.iter().filter(serves_more))
        .min_by(|a, b| a.cost.total_cmp(&b.cost))
        .filter(|rival| index.equal.is_empty() || rival.rows < ordered.rows);
    // SQLite takes no order from the inner loop of a join.
    let joins = |c: &&Condition| c.operator == Operator::Equal && !c.is_constant;
    if request.has_join && usable.iter().any(joins) {
        return None;
    }
    if rival.is_none() && given.terms == request.order.len() {
        return Some(ordered.clone());
    }
    let is_comparable = |term: &(usize, bool)| table.columns.get(term.0).is_some_and(can_compare);
    request.order.iter().all(is_comparable).then_some(())?;
    let mut choice = ordered.clone();
    let rival = match rival {
        Some(rival) => Some(choice.add_rival(table, usable, rival)?),
        None => None,
    };
    let arguments = choice.arguments.len();
    let remedy = order::remedy(table, (&index, rival.as_ref().map(|it| &it.index)), request);
    choice.plan.access =
        Access::Ordered(Ordered { index, terms: given.terms, rival, arguments, remedy });
    choice.plan.order.clone_from(&request.order);
    Some(choice)
}

fn index_of(choice: &Choice) -> Option<&IndexAccess> {
    if let Access::Index(access) = &choice.plan.access { Some(access) } else { None }
}

impl Choice {
    fn add_rival(&mut self, table: &Table, usable: &[&Condition], rival: &Choice) -> Option<Rival> {
        let index = index_of(rival)?.clone();
        let mut arguments = Vec::new();
        for argument in &rival.arguments {
            let known = self.arguments.iter().position(|own| own == argument);
            arguments.push(known.unwrap_or(self.arguments.len()));
            if known.is_some() {
                continue;
            }
            // The rows of the index with the order are tested in place.
            let &&Condition { column, operator, .. } =
                usable.iter().find(|c| c.position == argument.0)?;
            if Key::fits(&table.columns[column]) && table.original(column) == column {
                let argument = self.arguments.len();
                self.plan.filters.push(Filter { column, operator, argument, is_literal: false });
            }
            self.arguments.push(*argument);
        }
        self.sure.retain(|position| rival.sure.contains(position));
        self.rows = self.rows.min(rival.rows);
        self.cost = self.cost.min(rival.cost);
        Some(Rival { index, arguments })
    }

    /// Lets an index skip the rows that repeat a value of `DISTINCT`.
    pub(super) fn skip_duplicates(&mut self, table: &Table, request: &Request) {
        let (Some(used), Some(access)) = (&request.distinct_columns, index_of(self)) else {
            return;
        };
        let Some(parts) = table.indexes[access.index].parts.get(..=access.equal.len()) else {
            return;
        };
        let last = &table.columns[parts[access.equal.len()].0];
        self.plan.is_distinct = !self.plan.order.is_empty()
            && !order::has_list(table, parts, &access.equal)
            && can_compare(last)
            && !last.is_real()
            && used.iter().all(|column| parts.iter().any(|part| part.0 == *column));
    }
}
