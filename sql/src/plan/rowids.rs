//! Plans for the `rowid` where it cannot stand for a column.
//!
//! | the table's key | an equality or a list | a range or an order |
//! | --- | --- | --- |
//! | a signed integer | the column | the column |
//! | a `uint8` | here | a scan |
//! | an autoid, or another integer | here | the column |
//! | no integer | here | here |
//!
//! A `uint8` from 2^63 on has a negative rowid. So has a new row without an integer key, or one
//! that cannot get its autoid because a node of an older release is in the cluster.

use quorate::schema::Type;

use super::{Choice, Condition, Request};
use crate::access::{Access, Operator, Rowids};
use crate::tables::Table;

/// The column of a condition or an order on a rowid that stands for no column.
pub(crate) const ROWID: usize = usize::MAX;

/// The column for a condition on the rowid, or without an operator for an order by it.
pub(crate) fn column_of_rowid(table: &Table, operator: Option<Operator>) -> usize {
    let stands_for = |column: &usize| match table.columns[*column].ty {
        Type::Signed(_) => true,
        Type::Unsigned(8) => false,
        _ => !operator.is_some_and(is_lookup),
    };
    table.row_key.filter(stands_for).unwrap_or(ROWID)
}

fn is_lookup(operator: Operator) -> bool {
    matches!(operator, Operator::Equal | Operator::Is | Operator::In)
}

/// The plan for one rowid, or else for a list of them.
pub(super) fn by_lookup(table: &Table, request: &Request) -> Option<Choice> {
    let lookups = request.conditions.iter().filter(|c| c.column == ROWID && is_lookup(c.operator));
    let condition = lookups.min_by_key(|c| c.operator == Operator::In)?;
    if table.row_key.is_some() && table.index_of_row_key().is_none() {
        return None;
    }
    let mut choice = choice(&[condition], request);
    choice.is_point = condition.operator != Operator::In;
    choice.is_single = choice.is_point;
    // A second check by SQLite would draw another number for `rowid = random() % 100`.
    choice.sure.extend((condition.operator == Operator::Equal).then_some(condition.position));
    Some(choice)
}

/// The plan for a range of places, or for their order.
pub(super) fn by_range(table: &Table, request: &Request) -> Option<Choice> {
    let find = |is_it: fn(Operator) -> bool| {
        request.conditions.iter().find(|c| c.column == ROWID && is_it(c.operator))
    };
    let low = find(|operator| matches!(operator, Operator::Above { .. }));
    let high = find(|operator| matches!(operator, Operator::Below { .. }));
    let used = Vec::from_iter(low.into_iter().chain(high));
    let is_wanted = !used.is_empty() || request.order.first().is_some_and(|it| it.0 == ROWID);
    (is_wanted && table.row_key.is_none()).then(|| choice(&used, request))
}

fn choice(used: &[&Condition], request: &Request) -> Choice {
    // No two rows share a rowid, so the later terms of the order have no say.
    let first = request.order.first().filter(|term| term.0 == ROWID);
    let terms = used.iter().map(|c| c.operator).collect();
    let is_backward = first.is_some_and(|term| term.1);
    let mut choice = Choice::new(Access::Rowids(Rowids { terms, is_backward }), used);
    if first.is_some() {
        choice.plan.order.clone_from(&request.order);
    }
    choice
}

impl Rowids {
    pub(super) fn describe(&self) -> String {
        let terms = Vec::from_iter(self.terms.iter().map(|it| format!("rowid{}?", it.sign())));
        let terms = if terms.is_empty() { "by rowid".to_owned() } else { terms.join(" AND ") };
        terms + if self.is_backward { " backwards" } else { "" }
    }
}

impl Request {
    /// True if a condition or the order is on the rowid, or on the column that it stands for.
    pub(crate) fn names_rowid(&self, table: &Table) -> bool {
        let conditions = self.conditions.iter().map(|condition| condition.column);
        let mut columns = conditions.chain(self.order.iter().map(|term| term.0));
        columns.any(|column| column == ROWID || Some(column) == table.row_key)
    }
}
