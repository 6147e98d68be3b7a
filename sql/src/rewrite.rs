//! Edits that give the same rows sooner. SQLite has shortcuts for its own tables that it never
//! takes on a virtual one, and each module here spells one of them out.

mod counts;
mod least;
mod pages;
mod probes;
mod transitive;
mod twins;

use std::rc::Rc;

use crate::syntax::{Call, Edits, ExprId, Node, Select, SourceId, Tree};
use crate::tables::{Table, TableColumn};
use crate::typing::{Bindings, Bound};

pub(crate) struct Rewriter<'r, 't> {
    pub(crate) tree: &'t Tree<'t>,
    pub(crate) bindings: &'r Bindings,
    pub(crate) edits: &'r mut Edits<'t>,
    /// The size of a table. A statement that asks is compiled again when that has changed much.
    pub(crate) rows: &'r dyn Fn(&Rc<Table>) -> f64,
    /// The number of columns in the statement's result.
    pub(crate) width: usize,
}

impl<'r, 't> Rewriter<'r, 't> {
    /// An edit that copies text must follow those within that text, so inner parts come first.
    pub(crate) fn rewrite(mut self) {
        if self.tree.is_partial {
            return;
        }
        self.probe_indexes();
        for select in &self.tree.selects {
            self.count_by_engine(select);
            self.seek_least(select);
            self.imply_joins(select);
        }
        self.order_by_twins();
        self.stop_page_early();
    }

    /// The column of a class that an expression is.
    fn column(&self, id: ExprId) -> Option<(Bound, &'r TableColumn)> {
        let bound = self.bindings.column(id)?;
        Some((bound, &self.bindings.table(bound).columns[bound.column]))
    }

    /// The one table of a `SELECT`, and its aggregates. None if its results read anything else.
    fn aggregates(&self, select: &Select) -> Option<(SourceId, Vec<(ExprId, &'t Call)>)> {
        let tree = self.tree;
        let source = select.only_source().filter(|_| select.is_simple())?;
        let mut pending: Vec<ExprId> =
            select.results.iter().map(|it| it.value()).collect::<Option<_>>()?;
        let mut all = Vec::new();
        while let Some(id) = pending.pop() {
            match tree.node(id) {
                Node::Call(call) if tree.is_aggregate(call) => {
                    all.push(call.is_plain().then_some((id, &**call))?);
                }
                Node::Column { .. } | Node::Query(_) | Node::Exists(_) | Node::In { .. } => {
                    return None;
                }
                node => pending.extend(node.operands()),
            }
        }
        (!all.is_empty()).then_some((source, all))
    }

    /// The name by which a query knows one of its tables, in quotes.
    fn qualifier(&self, source: SourceId) -> String {
        let name = self.tree[source].qualifier().expect("a class has a name");
        crate::quote_name(&self.tree.name(name))
    }
}
