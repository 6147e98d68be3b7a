//! Keeps SQLite 3.53 from testing a condition before a RIGHT or FULL JOIN has matched its rows.
//!
//! Take `p JOIN q ON q.a = 3 OR q.b = 1 FULL JOIN r ON ... WHERE p.c IS NULL`. If SQLite searches
//! `q` once for each side of the OR, it copies the terms of WHERE into these searches. They drop
//! rows of `p`, so rows of `r` seem unmatched, get NULL for `p.c`, and pass.
//!
//! Only a term that can be true for NULL and false for a value does harm. Behind a unary plus it is
//! not copied, and the OR keeps its indexes. A LIMIT keeps the terms of outer queries out.
//!
//! No switch turns the copying off. SQLite 3.55 is correct, but needs a rusqlite whose interface
//! differs from the one that `quorate-sqlite` exports.

use crate::syntax::{
    Body, Edits, ExprId, Join, Node, Operator, QueryId, ResultColumn, SourceKind, Tree,
};

/// Hides such terms. `reads_view`: the OR may be in another text.
pub(super) fn guard(tree: &Tree<'_>, edits: &mut Edits<'_>, reads_view: bool) {
    if !(reads_view || tree.is_view() || tree.has_or()) {
        return;
    }
    let outermost = match &tree.body {
        Body::Query(query) | Body::Create { query, .. } => Some(*query),
        Body::Write(write) => write.rows,
        _ => None,
    };
    for (at, query) in tree.queries.iter().enumerate() {
        let is_nested = outermost != Some(QueryId(at));
        let mut is_affected = false;
        for select in query.parts.iter().map(|part| &tree[*part]) {
            let Some(mut conditions) = after_late_right_join(tree, &select.from, &mut 0) else {
                continue;
            };
            conditions.extend(select.filter.iter().chain(&select.having));
            hide(tree, edits, &conditions, &select.results, is_nested);
            is_affected = true;
        }
        if is_affected && (is_nested || tree.is_view()) && query.limit.is_none() {
            // A compound that ends with VALUES takes no LIMIT.
            let last = &tree[query.parts[query.parts.len() - 1]];
            if !last.rows.is_empty() {
                edits.wrap(last.span, "SELECT * FROM (", ")");
            }
            edits.wrap(query.span, "", "LIMIT -1");
        }
    }
    if let Some(write) = tree.write()
        && let Some(mut conditions) = after_late_right_join(tree, &write.from, &mut 0)
    {
        conditions.extend(write.filter);
        hide(tree, edits, &conditions, &[], false);
    }
}

/// None unless a RIGHT or FULL JOIN follows another join. Such a join in parentheses is a subquery,
/// into which SQLite can push the later conditions around it, and those are returned.
fn after_late_right_join(
    tree: &Tree<'_>,
    joins: &[Join],
    earlier: &mut usize,
) -> Option<Vec<ExprId>> {
    let mut found: Option<Vec<ExprId>> = None;
    let mut is_nested = false;
    for (at, join) in joins.iter().enumerate() {
        if join.keeps_right && *earlier > 0 {
            found.get_or_insert_default();
        }
        *earlier += usize::from(at > 0);
        if let SourceKind::Joins(inner) = &tree[join.source].kind
            && let Some(conditions) = after_late_right_join(tree, inner, earlier)
        {
            found.get_or_insert_default().extend(conditions);
            is_nested = true;
        }
        if let Some(found) = found.as_mut().filter(|_| is_nested) {
            found.extend(join.on);
        }
    }
    found
}

fn hide(
    tree: &Tree<'_>,
    edits: &mut Edits<'_>,
    conditions: &[ExprId],
    results: &[ResultColumn],
    is_nested: bool,
) {
    let is_alias = |id: ExprId| {
        let Node::Column { table: None, name } = *tree.node(id) else { return false };
        let name = tree.name(name);
        results.iter().filter_map(ResultColumn::alias).any(|alias| tree.is_named(alias, &name))
    };
    for term in conditions.iter().flat_map(|it| tree.terms(*it, Operator::And)) {
        if may_prefer_null(tree, term, is_alias, is_nested) {
            edits.wrap(tree[term].span, "+(", ")");
        }
    }
}

/// False if a term that SQLite would copy cannot become true when the join's columns become NULL.
fn may_prefer_null(
    tree: &Tree<'_>,
    term: ExprId,
    is_alias: impl Fn(ExprId) -> bool,
    is_nested: bool,
) -> bool {
    // A virtual table may need to see such a term. In a subquery the column may be an outer one.
    let compared = match *tree.node(term) {
        Node::Like { left, word, is_negated: false, .. } if tree.tokens[word].is("MATCH") => {
            Some(left)
        }
        Node::Binary { left, operator, .. }
            if operator == Operator::Equal || operator.is_order() =>
        {
            (!is_nested).then_some(left)
        }
        _ => None,
    };
    if compared.is_some_and(|it| matches!(tree.node(it), Node::Column { .. }) && !is_alias(it)) {
        return false;
    }
    tree.descendants(term).any(|id| match tree.node(id) {
        // SQLite moves the terms of an EXISTS into its query.
        Node::IsNull { .. } | Node::Case(_) | Node::Exists(_) | Node::Skipped => true,
        Node::Binary { operator, .. } => matches!(operator, Operator::Is | Operator::IsNot),
        Node::Call(call) => !call.arguments.iter().all(|it| tree.is_constant(*it)),
        _ => is_alias(id),
    })
}
