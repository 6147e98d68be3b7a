//! Hides `(a, b) IN (SELECT ...)` from SQLite's planner.
//!
//! SQLite offers each field of such a row value to a virtual table as an equality, and nothing
//! tells it from `a = ?`. If the table takes it, SQLite loops over the right side and compares each
//! field without the affinity and the collation of that side. So the text `'01'` no longer equals
//! an INTEGER column with 1, and `'1'` equals an untyped column with 1.
//!
//! Behind a unary plus the condition has the same value, and SQLite evaluates it for each row as it
//! does on its own tables. That costs the index, so it is done only if a plan has taken an equality
//! on text, and not for a list of constants, which have neither affinity nor collation.
//!
//! A RIGHT or FULL JOIN hides them all: SQLite builds the right side once for its two passes, and
//! mixes up the fields if a plan takes them in another order. So does MATCH: a search for each row
//! value would not give the longest prefix first.

use crate::syntax::{Edits, Node, Tree};

/// Puts `+(...)` around each such condition, if the statement needs that.
///
/// `is_feared`: a plan for the statement has taken an equality on text.
pub(super) fn hide(tree: &Tree<'_>, edits: &mut Edits<'_>, is_feared: bool, has_match: bool) {
    let hides_all = has_match || tree.table_lists().flatten().any(|join| join.keeps_right);
    // The plans of a view are made later, by the statements that use it.
    if !(is_feared || hides_all || tree.is_view()) {
        return;
    }
    for expression in &tree.expressions {
        if let Node::In { left, is_negated: false, members, .. } = &expression.node
            && matches!(tree.node(*left), Node::Row(_))
        {
            let has_collate =
                tree.within(*left).iter().any(|it| matches!(it.node, Node::Collate { .. }));
            let are_constants =
                tree.listed(members).is_some_and(|all| all.iter().all(|it| tree.is_constant(*it)));
            if hides_all || has_collate || !are_constants {
                edits.wrap(expression.span, "+(", ")");
            }
        }
    }
}
