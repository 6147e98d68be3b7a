//! Finds the statements that can run directly. Any node that is not expected here leaves the
//! statement to SQLite.

mod conditions;
mod select;

use std::cell::RefCell;
use std::rc::Rc;

use quorate::Transaction;

use super::query::{Aggregate, Comparison, Field, Output, Select};
use super::{Direct, Key, PARTS_MAX, Set, Term, Work};
use crate::SqlValue;
use crate::access::Operator;
use crate::convert::integer_range;
use crate::plan::Planning;
use crate::syntax::{
    self, Assignment, Body, ExprId, Kind, Members, Node, OnViolation, SourceId, Tree, Verb, Write,
};
use crate::tables::Table;
use crate::typing::Bindings;

/// The direct path keeps a copy of each literal, and is of no use for such long lists.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// A statement, and the transaction in which its statistics are read.
#[derive(Clone, Copy)]
pub(crate) struct Recogniser<'t> {
    pub(crate) tree: &'t Tree<'t>,
    pub(crate) bindings: &'t Bindings,
    pub(crate) transaction: Option<&'t Transaction<'t>>,
    pub(crate) planning: &'t RefCell<Planning>,
}

/// Reads the expressions on one table.
struct OnTable<'t> {
    whole: Recogniser<'t>,
    tree: &'t Tree<'t>,
    table: &'t Rc<Table>,
    source: SourceId,
}

impl<'t> Recogniser<'t> {
    /// The direct form of the statement, if it has one.
    pub(crate) fn direct(self) -> Option<Direct> {
        let tree = self.tree;
        match &tree.body {
            _ if tree.is_explain || tree.is_partial || tree.sql.len() > TEXT_BYTES_MAX => None,
            Body::Query(query) => {
                let select = self.query(*query)?;
                let table = Rc::clone(&select.table);
                let work = match by_key(&select) {
                    Some(work) => work,
                    None => Work::Query(select.plan(self.transaction, self.planning)?),
                };
                Some(Direct { table, work, returning: Vec::new() })
            }
            Body::Write(write) => self.on(write.target)?.write(write),
            _ => None,
        }
    }

    fn on(self, source: SourceId) -> Option<OnTable<'t>> {
        Some(OnTable { whole: self, tree: self.tree, table: self.bindings.class(source)?, source })
    }
}

/// The work for a query that only asks for columns of the row with a unique key.
fn by_key(select: &Select) -> Option<Work> {
    let (Output::Rows(fields), [comparisons], None) =
        (&select.output, &select.arms[..], &select.limit)
    else {
        return None;
    };
    Some(Work::Select(unique_key(&select.table, comparisons)?, copied_columns(fields.iter())?))
}

fn unique_key(table: &Table, comparisons: &[Comparison]) -> Option<Key> {
    let term = |column: usize| {
        let known = &table.columns[column];
        let is_plain = known.is_text() || integer_range(&known.ty).is_some();
        let is_it = |it: &&Comparison| it.column == column && it.operator == Operator::Equal;
        Some(comparisons.iter().find(is_it).filter(|_| is_plain)?.terms[0].clone())
    };
    table.indexes.iter().enumerate().find_map(|(at, index)| {
        let columns = index.parts.iter().map(|part| part.0);
        are_distinct(columns.clone())?;
        let terms: Vec<Term> = columns.map(term).collect::<Option<_>>()?;
        let fits = terms.len() == comparisons.len() && terms.len() <= PARTS_MAX;
        let key = Key { index: at, terms, query: None };
        (index.is_unique && index.keys.are_values && fits).then_some(key)
    })
}

fn copied_columns<'f>(fields: impl Iterator<Item = &'f Field>) -> Option<Vec<usize>> {
    let columns: Vec<usize> = fields.map(Field::column).collect::<Option<_>>()?;
    // Repeats would copy a record many times, outside of the limit of memory.
    are_distinct(columns.iter().copied()).map(|()| columns)
}

fn are_distinct(mut columns: impl Iterator<Item = usize>) -> Option<()> {
    let mut seen = std::collections::BTreeSet::new();
    columns.all(|column| seen.insert(column)).then_some(())
}

impl OnTable<'_> {
    fn write(&self, write: &Write) -> Option<Direct> {
        let table = self.table;
        (write.with.is_empty() && write.from.is_empty() && write.upserts.is_empty())
            .then_some(())?;
        let work = match (write.verb, write.on_violation, write.filter) {
            (Verb::Insert, OnViolation::Abort | OnViolation::Ignore, _) => {
                Work::Insert(self.row(write)?, write.on_violation)
            }
            (Verb::Update, OnViolation::Abort, filter) => {
                let sets: Vec<Set> =
                    write.assignments.iter().map(|it| self.set(it)).collect::<Option<_>>()?;
                are_distinct(sets.iter().map(|set| set.column))?;
                let is_indexed = |set: &Set| {
                    let mut parts = table.indexes.iter().flat_map(|index| &index.key);
                    parts.any(|part| {
                        table.columns[part.0].field() == table.columns[set.column].field()
                    })
                };
                match filter {
                    None if !sets.iter().any(is_indexed) => Work::UpdateAll(sets),
                    filter => Work::Update(self.key(filter?)?, sets),
                }
            }
            (Verb::Delete, _, None) => Work::DeleteAll,
            (Verb::Delete, _, Some(filter)) => Work::Delete(self.key(filter)?),
            _ => return None,
        };
        let returning = copied_columns(self.fields(&write.returning)?.iter())?;
        let can_return = returning.is_empty() || matches!(work, Work::Update(..) | Work::Delete(_));
        can_return.then(|| Direct { table: Rc::clone(table), work, returning })
    }

    /// In a subquery a name may mean a column of the outer table.
    fn column(&self, id: ExprId) -> Option<usize> {
        let bound = self.whole.bindings.column(id)?;
        (bound.source == self.source && bound.column < self.table.visible).then_some(bound.column)
    }

    fn term(&self, id: ExprId) -> Option<Term> {
        let (Node::Literal(at) | Node::Parameter(at)) = *self.tree.node(id) else { return None };
        let token = &self.tree.tokens[at];
        Some(Term::Literal(match token.kind {
            Kind::Parameter => return Some(Term::Parameter(token.parameter)),
            Kind::Number => SqlValue::Integer(token.text.parse().ok()?),
            Kind::Text => token.name()?.into_owned().into(),
            _ => token.is("NULL").then_some(SqlValue::Null)?,
        }))
    }

    fn key(&self, filter: ExprId) -> Option<Key> {
        self.queried_key(filter).or_else(|| {
            let [comparisons] = &self.arms(filter)?[..] else { return None };
            unique_key(self.table, comparisons)
        })
    }

    /// `id = (SELECT ...)`, or `id IN (SELECT ... LIMIT 1)`.
    fn queried_key(&self, filter: ExprId) -> Option<Key> {
        let (left, query, is_list) = match *self.tree.node(filter) {
            Node::In { left, is_negated: false, members: Members::Query(query), .. } => {
                (left, query, true)
            }
            Node::Binary { left, operator: syntax::Operator::Equal, right } => {
                let Node::Query(query) = *self.tree.node(right) else { return None };
                (left, query, false)
            }
            _ => return None,
        };
        let column = self.column(left)?;
        let select = self.whole.select(query)?;
        let source = match &select.output {
            Output::Rows(_) if is_list && select.limit != Some(Term::ONE) => return None,
            Output::Rows(fields) => fields[0].column()?,
            Output::Aggregates(all) => match all[0] {
                Aggregate::Extreme(source, _) => source,
                _ => return None,
            },
        };
        // Another type would bring its affinity.
        (select.table.columns[source].ty == self.table.columns[column].ty).then_some(())?;
        let terms = vec![Term::Parameter(0)];
        let key =
            unique_key(self.table, &[Comparison { column, operator: Operator::Equal, terms }])?;
        Some(Key { query: Some(select.plan(self.whole.transaction, self.whole.planning)?), ..key })
    }

    fn set(&self, assignment: &Assignment) -> Option<Set> {
        let [name] = assignment.columns[..] else { return None };
        let column = self.table.column(&self.tree.name(name))?;
        let Node::Binary { left, operator, right } = *self.tree.node(assignment.value) else {
            return Some(Set { column, sign: None, term: self.term(assignment.value)? });
        };
        let sign = match operator {
            syntax::Operator::Add => 1,
            syntax::Operator::Subtract => -1,
            _ => return None,
        };
        self.column(left).filter(|read| *read == column)?;
        Some(Set { column, sign: Some(sign), term: self.term(right)? })
    }

    fn row(&self, write: &Write) -> Option<Vec<Option<Term>>> {
        let columns: Vec<usize> = match &write.columns {
            Some(names) => names
                .iter()
                .map(|it| self.table.column(&self.tree.name(*it)))
                .collect::<Option<_>>()?,
            None => (0..self.table.visible).collect(),
        };
        are_distinct(columns.iter().copied())?;
        let [only] = self.tree.only_select(write.rows?)?.rows[..] else { return None };
        let mut row = vec![None; self.table.visible];
        for (column, value) in columns.into_iter().zip(self.tree.node(only).operands()) {
            row[column] = Some(self.term(value)?);
        }
        Some(row)
    }
}
