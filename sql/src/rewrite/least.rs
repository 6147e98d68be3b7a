//! Lets an index answer `SELECT min(a) FROM t`.
//!
//! For `min`, SQLite wants the rows in an order with NULL last, and never asks a virtual table for
//! such an order. It would read all rows if the column can be NULL, as every `REAL` and autoid can.
//! So the table becomes a subquery with the first row that has a value.

use super::Rewriter;
use crate::quote_name;
use crate::syntax::Select;

impl Rewriter<'_, '_> {
    pub(super) fn seek_least(&mut self, select: &Select) -> Option<()> {
        let (source, calls) = self.aggregates(select)?;
        // The condition could name another result by its alias.
        let ([(_, call)], [_]) = (&calls[..], &select.results[..]) else { return None };
        let argument = *call.arguments.first().filter(|_| self.tree.is_named(call.name, "min"))?;
        let (bound, column) = self.column(argument)?;
        let trees = self.bindings.class(source)?.indexes.iter().filter(|index| index.is_tree);
        let is_indexed = trees.flat_map(|index| &index.parts).any(|part| part.0 == bound.column);
        (bound.source == source && column.may_read_null() && is_indexed).then_some(())?;
        let name = quote_name(&column.name);
        let word = if select.filter.is_some() { "AND" } else { "WHERE" };
        if let Some(filter) = select.filter {
            self.edits.wrap(self.tree[filter].span, "(", ")");
        }
        self.edits.replace(self.tree[argument].span, &name);
        let first =
            format!("{word} {name} NOTNULL ORDER BY {name} LIMIT 1) {}", self.qualifier(source));
        self.edits.wrap(self.tree.tail(select), format!("(SELECT {name} FROM"), first);
        Some(())
    }
}
