//! The order in which an index gives its rows, once its first parts have equalities.
//!
//! One of these may be a list. Its column has one value within each range, so merging the ranges
//! gives every order that one of them gives.

use super::Request;
use crate::access::{IndexAccess, Operator};
use crate::quote_name;
use crate::tables::keys::can_compare;
use crate::tables::{Table, can_get_suffix};

/// What an index does for the order of a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Given {
    pub(super) terms: usize,
    pub(super) is_backward: bool,
}

/// What an index's key gives of the order. None unless that is all of it, or divides its rows.
pub(super) fn given(
    table: &Table,
    key: &[(usize, bool)],
    equal: &[Operator],
    request: &Request,
) -> Option<Given> {
    let order = &request.order;
    // For all rows a sort is as good as a merge, which keeps each range open.
    let can_merge = || {
        order.iter().all(|term| table.columns.get(term.0).is_some_and(can_compare))
            && (request.may_stop_early || leading_list(key, equal, order).is_some())
    };
    if order.is_empty() || has_list(table, key, equal) && !can_merge() {
        return None;
    }
    let (fixed, free) = key.split_at(equal.len());
    let (mut parts, mut is_backward) = (free.iter().enumerate(), None);
    let is_given = |(column, is_descending): &&(usize, bool)| {
        if fixed.iter().any(|part| part.0 == *column) {
            return true;
        }
        let Some((at, part)) = parts.next().filter(|(_, part)| part.0 == *column) else {
            return false;
        };
        let column = &table.columns[*column];
        // NaN sorts last in an index and first in SQL. The cursor can look for it in one part only.
        let is_ordered = column.is_ordered() && (at == 0 || !column.is_real());
        let is_reversed = part.1 != *is_descending;
        is_ordered && *is_backward.get_or_insert(is_reversed) == is_reversed
    };
    let terms = order.iter().take_while(is_given).count();
    (terms == order.len() || is_backward.is_some())
        .then(|| Given { terms, is_backward: is_backward.unwrap_or(false) })
}

/// Why a plan that stops early may be slow, and what helps, with the index that this is about.
pub(super) fn remedy(
    table: &Table,
    (ordered, rival): (&IndexAccess, Option<&IndexAccess>),
    request: &Request,
) -> Option<(usize, String)> {
    let access = rival.unwrap_or(ordered);
    let index = &table.indexes[access.index];
    let name = quote_name(&index.name);
    if needs_suffix(table, access, request) {
        let text = format!(
            "the index {name} does not end with its table's key. Run ALTER INDEX {name} REBUILD"
        );
        return Some((access.index, text));
    }
    // Only here is the best index beyond doubt.
    rival.filter(|it| {
        it.limits.is_empty() && ordered.equal.is_empty() && ordered.limits.is_empty()
    })?;
    let fixed = &index.key[..access.equal.len()];
    let free = request.order.iter().filter(|term| fixed.iter().all(|part| part.0 != term.0));
    let part = |(column, is_descending): &(usize, bool)| {
        quote_name(&table.columns[table.original(*column)].name)
            + if *is_descending { " DESC" } else { "" }
    };
    let parts = Vec::from_iter(fixed.iter().chain(free).map(part)).join(", ");
    Some((access.index, format!("the index {name} lacks its order. Create an index on ({parts})")))
}

/// True if the index would give the whole order after `ALTER INDEX ... REBUILD`.
fn needs_suffix(table: &Table, access: &IndexAccess, request: &Request) -> bool {
    let Some(column) = table.row_key.filter(|_| can_get_suffix(table, access.index)) else {
        return false;
    };
    let key = [&table.indexes[access.index].parts[..], &[(column, false)]].concat();
    given(table, &key, &access.equal, request).is_some_and(|it| it.terms == request.order.len())
}

pub(super) fn has_list(table: &Table, key: &[(usize, bool)], equal: &[Operator]) -> bool {
    equal.iter().zip(key).any(|(operator, part)| operator.is_list(&table.columns[part.0]))
}

fn leading_list(
    key: &[(usize, bool)],
    equal: &[Operator],
    order: &[(usize, bool)],
) -> Option<(usize, bool)> {
    let list = key[equal.iter().position(|operator| *operator == Operator::In)?].0;
    let is_fixed = |column| column != list && key[..equal.len()].iter().any(|it| it.0 == column);
    order.iter().copied().find(|term| !is_fixed(term.0)).filter(|term| term.0 == list)
}

impl IndexAccess {
    /// The term for the column of its `IN`, if that decides first: its ranges then need no merge.
    pub(crate) fn leading_list(
        &self,
        table: &Table,
        order: &[(usize, bool)],
    ) -> Option<(usize, bool)> {
        leading_list(&table.indexes[self.index].key, &self.equal, order)
    }

    /// True if NaN may be out of order among its rows. It reads as NULL, so it passes no limit.
    #[inline]
    pub(crate) fn may_meet_nan(&self, table: &Table) -> bool {
        let next = table.indexes[self.index].key.get(self.equal.len());
        self.limits.is_empty() && next.is_some_and(|part| table.columns[part.0].is_real())
    }
}
