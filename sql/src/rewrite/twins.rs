//! Moves `ORDER BY name COLLATE CASEFOLD` to the twin of that column, which has the index.

use super::Rewriter;
use crate::casefold::CASEFOLD;
use crate::quote_name;
use crate::syntax::{ExprId, Node, Select};

impl Rewriter<'_, '_> {
    pub(super) fn order_by_twins(&mut self) {
        for query in self.tree.queries.iter().filter(|query| query.parts.len() == 1) {
            for term in &query.order {
                if let Some(twin) = self.twin(term.value, &self.tree[query.parts[0]]) {
                    self.edits.replace(self.tree[term.value].span, twin);
                }
            }
        }
    }

    fn twin(&self, term: ExprId, select: &Select) -> Option<String> {
        let Node::Collate { operand, name } = *self.tree.node(term) else { return None };
        let bound = self.bindings.column(operand).filter(|_| self.tree.is_named(name, CASEFOLD))?;
        select.span.contains(self.tree[bound.source].span).then_some(())?;
        let columns = &self.bindings.class(bound.source)?.columns;
        let twin = columns.iter().find(|column| column.twin_of == Some(bound.column))?;
        Some(format!("{}.{}", self.qualifier(bound.source), quote_name(&twin.name)))
    }
}
