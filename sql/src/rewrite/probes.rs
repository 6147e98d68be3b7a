//! Lets `x IN (SELECT key FROM t)` search the index of `key`.
//!
//! SQLite does that for its own tables, and copies all rows of a virtual one.

use std::rc::Rc;

use super::Rewriter;
use crate::convert::integer_range;
use crate::quote_name;
use crate::syntax::{ExprId, Members, Node, Operator, QueryId};
use crate::tables::{Table, TableColumn};
use crate::typing::Bound;

/// A smaller table is copied about as fast as it is searched, and its copy is faster.
const ROWS_MIN: f64 = 100.0;

impl<'r> Rewriter<'r, '_> {
    pub(super) fn probe_indexes(&mut self) {
        for (at, expression) in self.tree.expressions.iter().enumerate() {
            if let Node::In { left, is_negated, members: Members::Query(query), .. } =
                expression.node
            {
                self.probe(ExprId(at), left, is_negated, query);
            }
        }
    }

    fn probe(&mut self, id: ExprId, left: ExprId, is_negated: bool, query: QueryId) -> Option<()> {
        let (table, key) = self.whole_index(query)?;
        let outer = self.column(left);
        let is_fit = match outer {
            Some((_, column)) => are_alike(column, key),
            // Only an integer is found by its index whatever the affinity of the value is.
            None => self.tree.is_constant(left) || is_integer(key) && self.is_repeatable(left),
        };
        is_fit.then_some(())?;
        // A conversion would be lost, or would hide the index.
        (!self.edits.touches(self.tree[id].span)).then_some(())?;
        let rows = (self.rows)(table);
        let may_lead = outer.is_some_and(|(bound, _)| !is_negated && self.may_lead(bound, rows));
        (rows >= ROWS_MIN && !may_lead).then_some(())?;
        let value = format!("({})", self.edits.text_of(self.tree[left].span));
        // The table's own names would hide those in the value.
        let name = "quorate_member";
        let [column, table] = [&key.name, &table.name].map(|name| quote_name(name));
        let any = format!("EXISTS (SELECT 1 FROM (SELECT {column} AS {name} FROM main.{table})");
        let (found, missing) = if is_negated { (0, 1) } else { (1, 0) };
        let has_null = match key.may_read_null() {
            true => format!("WHEN {any} WHERE {name} IS NULL) THEN NULL"),
            false => String::new(),
        };
        let text = format!(
            "CASE WHEN {any} WHERE {name} = {value}) THEN {found} \
             WHEN {value} IS NULL AND {any}) THEN NULL {has_null} ELSE {missing} END"
        );
        self.edits.replace(self.tree[id].span, text);
        Some(())
    }

    /// The table and column of `SELECT key FROM t`, if an index begins with that column.
    fn whole_index(&self, query: QueryId) -> Option<(&'r Rc<Table>, &'r TableColumn)> {
        let select = self
            .tree
            .only_select(query)
            .filter(|it| it.filter.is_none() && it.groups.is_empty() && it.having.is_none())?;
        let [result] = select.results[..] else { return None };
        let (bound, key) = self.column(result.value()?)?;
        let table = self.bindings.class(select.only_source().filter(|it| *it == bound.source)?)?;
        (self.tree[query].limit.is_none() && begins_index(table, bound.column))
            .then_some((table, key))
    }

    /// True for arithmetic on columns and constants, which has the same value each time.
    fn is_repeatable(&self, id: ExprId) -> bool {
        self.tree.within(id).iter().all(|it| match it.node {
            Node::Binary { operator, .. } => operator.is_arithmetic(),
            Node::Column { .. } | Node::Literal(_) | Node::Parameter(_) | Node::Unary { .. } => {
                true
            }
            _ => false,
        })
    }

    /// True if the outer table is better searched for each of so many members.
    fn may_lead(&self, column: Bound, members: f64) -> bool {
        let table = self.bindings.table(column);
        let key = table.primary.map(|at| Bound { column: table.indexes[at].parts[0].0, ..column });
        let is_key = |id: ExprId| key.is_some() && self.bindings.column(id) == key;
        let limits_key = |term: ExprId| match *self.tree.node(term) {
            Node::Binary { left, operator, right }
                if operator == Operator::Equal || operator.is_order() =>
            {
                is_key(left) && self.tree.is_constant(right)
                    || is_key(right) && self.tree.is_constant(left)
            }
            Node::Between { left, is_negated: false, .. }
            | Node::In { left, is_negated: false, members: Members::List(_), .. } => is_key(left),
            _ => false,
        };
        let filters = self
            .tree
            .selects
            .iter()
            .map(|it| it.filter)
            .chain(self.tree.write().map(|it| it.filter));
        let mut terms = filters.flatten().flat_map(|it| self.tree.terms(it, Operator::And));
        begins_index(table, column.column) && members < (self.rows)(table) && !terms.any(limits_key)
    }
}

fn begins_index(table: &Table, column: usize) -> bool {
    let mut indexes =
        table.indexes.iter().filter(|it| it.keys.are_values && (it.is_tree || it.parts.len() == 1));
    indexes.any(|index| index.parts[0].0 == column)
}

fn is_integer(column: &TableColumn) -> bool {
    integer_range(&column.ty).is_some() && column.collation() == "BINARY"
}

/// True if the two compare without a conversion, and under one collation.
fn are_alike(a: &TableColumn, b: &TableColumn) -> bool {
    a.text_type == b.text_type
        && (a.ty == b.ty || a.is_text() && b.is_text() || is_integer(a) && is_integer(b))
}
