//! Adds `a = c` to a join that says `a = b AND b = c`.
//!
//! SQLite infers that for its own tables, but tells a virtual table only of the conditions in the
//! text. The tables of `a` and `c` could then be joined only by way of the third.

use quorate::schema::Type;

use super::Rewriter;
use crate::quote_name;
use crate::syntax::{ExprId, Node, Operator, Select};
use crate::typing::Bound;

/// The number of pairs grows with the square of this.
const EQUAL_COLUMNS_MAX: usize = 5;
const EQUALITIES_MAX: usize = 64;

impl Rewriter<'_, '_> {
    pub(super) fn imply_joins(&mut self, select: &Select) {
        // The condition of an outer join does not hold for each row.
        if select.from.len() < 2 || select.from.iter().any(|it| it.keeps_left || it.keeps_right) {
            return;
        }
        let conditions = select.from.iter().filter_map(|join| join.on).chain(select.filter);
        let terms = conditions.flat_map(|it| self.tree.terms(it, Operator::And));
        let equalities = terms.filter_map(|term| Some((term, self.equal_integers(select, term)?)));
        let (terms, pairs): (Vec<_>, Vec<_>) = equalities.take(EQUALITIES_MAX).unzip();
        let name = |it: Bound| {
            let column = &self.bindings.table(it).columns[it.column];
            format!("{}.{}", self.qualifier(it.source), quote_name(&column.name))
        };
        let added: String = implied(&pairs)
            .into_iter()
            .map(|[a, b]| format!(" AND {} = {}", name(a), name(b)))
            .collect();
        if let Some(last) = terms.last().filter(|_| !added.is_empty()) {
            self.edits.wrap(self.tree[*last].span, "", added);
        }
    }

    /// The two sides of `a = b`. For other types, collations and conversions can break the chain.
    fn equal_integers(&self, select: &Select, term: ExprId) -> Option<[Bound; 2]> {
        let Node::Binary { left, operator: Operator::Equal, right } = *self.tree.node(term) else {
            return None;
        };
        let integer = |id| {
            let (bound, column) = self.column(id)?;
            let is_integer =
                matches!(column.ty, Type::Signed(_) | Type::Unsigned(..8) | Type::Autoid);
            (is_integer && select.from.iter().any(|join| join.source == bound.source))
                .then_some(bound)
        };
        Some([integer(left)?, integer(right)?])
    }
}

/// The pairs that follow from these, and are not among them.
fn implied(pairs: &[[Bound; 2]]) -> Vec<[Bound; 2]> {
    let mut groups: Vec<Vec<Bound>> = Vec::new();
    for pair in pairs {
        let met = groups.extract_if(.., |group| pair.iter().any(|it| group.contains(it)));
        let mut group: Vec<Bound> = met.flatten().chain(*pair).collect();
        group.sort_unstable_by_key(|it| (it.source.0, it.column));
        group.dedup();
        groups.push(group);
    }
    let mut new = Vec::new();
    for group in groups.iter().filter(|group| group.len() <= EQUAL_COLUMNS_MAX) {
        for (at, a) in group.iter().enumerate() {
            let is_new = |b: &&Bound| !pairs.iter().any(|it| it.contains(a) && it.contains(b));
            new.extend(group[..at].iter().filter(is_new).map(|b| [*a, *b]));
        }
    }
    new
}
