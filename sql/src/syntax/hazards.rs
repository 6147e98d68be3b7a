//! Facts about a whole statement, by which a plan can rule out SQLite's rare comparisons. True
//! means only that there may be one.

use super::{Body, Expr, ExprId, Node, Operator, ResultColumn, Token, Tokens, Tree};

/// False if a text has no row value before `IN` and no RIGHT or FULL JOIN, so it needs no tree.
pub(crate) fn may_need_guards(sql: &str) -> bool {
    let mut follows_list = false;
    let is_sign = |token: Token<'_>| {
        std::mem::replace(&mut follows_list, token.is(")")) && token.is("IN")
            || token.is_any(&["RIGHT", "FULL"])
    };
    Tokens::new(sql).any(is_sign)
}

impl Tree<'_> {
    pub(crate) fn has_or(&self) -> bool {
        self.is_partial
            || self
                .expressions
                .iter()
                .any(|it| matches!(it.node, Node::Binary { operator: Operator::Or, .. }))
    }

    /// True if a `COLLATE` may reach the right side of an `IN`, which SQLite also makes of `OR`.
    pub(crate) fn may_collate_lists(&self) -> bool {
        if self.is_partial {
            return self.has_word("COLLATE");
        }
        let collates =
            |all: &[Expr]| all.iter().filter(|it| matches!(it.node, Node::Collate { .. })).count();
        let count = collates(&self.expressions);
        if count == 0 {
            return false;
        }
        let final_ones = self.final_values().into_iter().flat_map(|it| self.descendants(it));
        if final_ones.filter(|it| self.collation(*it).is_some()).count() == count {
            return false;
        }
        let has_no_collation = |id: &ExprId| {
            let mut all = self.within(*id).iter();
            all.all(|it| {
                !matches!(it.node, Node::Collate { .. } | Node::Column { .. } | Node::Query(_))
            })
        };
        self.has_or()
            || self.expressions.iter().any(|it| match &it.node {
                Node::In { left, members, .. } => {
                    matches!(self.node(*left), Node::Row(_) | Node::Query(_))
                        || !self.listed(members).is_some_and(|all| all.iter().all(has_no_collation))
                }
                _ => false,
            })
    }

    /// The results and the order of the outermost query, as far as no condition can read them.
    fn final_values(&self) -> Vec<ExprId> {
        let Body::Query(id) = self.body else { return Vec::new() };
        let mut values: Vec<ExprId> = self[id].order.iter().map(|term| term.value).collect();
        let Some(select) = self.only_select(id) else { return values };
        let clauses = &self.tokens[select.results_end..select.span.to];
        let is_read = |alias: usize| {
            let name = self.name(alias);
            clauses.iter().any(|it| it.name().is_some_and(|it| it.eq_ignore_ascii_case(&name)))
        };
        let is_behind = |id: &ExprId| {
            self.within(*id)
                .iter()
                .all(|it| !matches!(it.node, Node::Query(_) | Node::Exists(_) | Node::In { .. }))
        };
        let has_plain_order = values.iter().all(is_behind);
        for result in &select.results {
            if let ResultColumn::Value { value, alias } = *result
                && alias.is_none_or(|alias| has_plain_order && !is_read(alias))
            {
                values.push(value);
            }
        }
        values
    }
}
