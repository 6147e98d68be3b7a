//! Lets `ORDER BY o.id, i.line LIMIT 20` stop early if an index gives only its first terms.
//!
//! SQLite offers a virtual table an order only if all terms are its columns. But it sorts the rows
//! of an ordered subquery group by group, and stops at the limit:
//!
//! ```text
//!   WITH quorate_page(c0, c1, c2) AS (SELECT sku, o.id, i.line FROM ... ORDER BY 2 LIMIT -1)
//!   SELECT c0 FROM quorate_page ORDER BY c1, c2 LIMIT 20
//! ```

use super::Rewriter;
use crate::syntax::{Body, Node, OrderTerm, Query, Select, Span};

impl Rewriter<'_, '_> {
    pub(super) fn stop_page_early(&mut self) -> Option<()> {
        let Body::Query(id) = self.tree.body else { return None };
        let query = &self.tree[id];
        // A subquery there would lose the tables of the query's `WITH`.
        let is_constant = |id| self.tree.is_constant(id);
        let limit =
            query.limit.filter(|it| is_constant(it.rows) && it.offset.is_none_or(is_constant))?;
        let select = self.tree.only_select(id).filter(|it| it.is_simple())?;
        let given = self.given_terms(query).filter(|_| !self.has_aggregate(query, select))?;
        let mut added = Vec::new();
        let mut position = |term: &OrderTerm| {
            self.bindings.result(term.value).unwrap_or_else(|| {
                added.push(format!(", {}", self.edits.text_of(self.tree[term.value].span)));
                self.width + added.len() - 1
            })
        };
        let terms: Vec<_> =
            query.order.iter().map(|term| (position(term), direction(term))).collect();
        let inner: Vec<_> =
            terms[..given].iter().map(|(at, words)| format!("{} {words}", at + 1)).collect();
        let outer: Vec<_> = terms.iter().map(|(at, words)| format!("c{at} {words}")).collect();
        let names: Vec<_> = (0..self.width + added.len()).map(|at| format!("c{at}")).collect();
        let limit = self.edits.text_of(limit.span);
        self.edits.wrap(Span::of(select.results_end), added.concat(), "");
        // Without a limit SQLite would drop the order of the subquery.
        let rest = Span { from: select.span.to, to: query.span.to };
        self.edits.replace(rest, format!("ORDER BY {} LIMIT -1", inner.join(", ")));
        let results = names[..self.width].join(", ");
        self.edits.wrap(
            query.span,
            format!("WITH quorate_page({}) AS (", names.join(", ")),
            format!(") SELECT {results} FROM quorate_page ORDER BY {} {limit}", outer.join(", ")),
        );
        Some(())
    }

    /// How many of the first terms are columns of one table that has an index for the first. None
    /// if that is none of them, or all.
    fn given_terms(&self, query: &Query) -> Option<usize> {
        let first = self.bindings.column(query.order.first()?.value)?;
        let is_own = |term: &&OrderTerm| {
            !term.moves_nulls
                && self.bindings.column(term.value).is_some_and(|it| it.source == first.source)
        };
        let given = query.order.iter().take_while(is_own).count();
        // A number or alias with a collation would mean something else among the results.
        let is_movable = |term: &OrderTerm| {
            let inner = self.tree.uncollated(term.value);
            inner == term.value
                || self.bindings.result(inner).is_none()
                    && !matches!(self.tree.node(inner), Node::Literal(_))
        };
        let is_known = |term: &OrderTerm| {
            !self.tree.is_constant(term.value) || self.bindings.result(term.value).is_some()
        };
        let trees = self.bindings.class(first.source)?.indexes.iter().filter(|it| it.is_tree);
        let is_indexed = trees.flat_map(|index| &index.key).any(|part| part.0 == first.column);
        let is_plain = query.order.iter().all(|term| is_movable(term) && is_known(term));
        ((1..query.order.len()).contains(&given) && is_indexed && is_plain).then_some(given)
    }

    fn has_aggregate(&self, query: &Query, select: &Select) -> bool {
        let values = select.results.iter().filter_map(|it| it.value());
        let mut all = values
            .chain(query.order.iter().map(|term| term.value))
            .flat_map(|it| self.tree.descendants(it));
        all.any(|it| matches!(self.tree.node(it), Node::Call(call) if self.tree.is_aggregate(call)))
    }
}

fn direction(term: &OrderTerm) -> &'static str {
    match (term.is_descending, term.moves_nulls) {
        (false, false) => "",
        (false, true) => "NULLS LAST",
        (true, false) => "DESC",
        (true, true) => "DESC NULLS FIRST",
    }
}
