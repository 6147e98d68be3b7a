//! Lets the engine answer `SELECT count(*) FROM t`, for which SQLite would step through all rows.
//!
//! `MATCH` on the last hidden column of a table selects one row, which has the count there. The
//! query stays an aggregate, so that SQLite does not merge it into a query around it.

use super::Rewriter;
use crate::syntax::Select;

impl Rewriter<'_, '_> {
    pub(super) fn count_by_engine(&mut self, select: &Select) {
        if select.filter.is_some() {
            return;
        }
        let Some((source, calls)) = self.aggregates(select) else { return };
        let Some(table) = self.bindings.class(source) else { return };
        if calls.iter().all(|(_, call)| self.tree.counts_rows(call)) {
            let column = &table.written_name;
            for (id, _) in calls {
                self.edits.replace(self.tree[id].span, format!("sum({column})"));
            }
            self.edits.wrap(self.tree.tail(select), "", format!("WHERE {column} MATCH 1"));
        }
    }
}
