//! Finds the statements that can run directly. Any node that is not expected here leaves the
//! statement to SQLite.

mod conditions;
mod joins;
mod select;

use std::cell::RefCell;
use std::rc::Rc;

use quorate::Transaction;
use quorate::schema::Type;

use super::query::{Aggregate, Comparison, Field, Output, Select};
use super::sets::{Operand, Set};
use super::{Action, Direct, Key, PARTS_MAX, Source, Term};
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
                let select = self.query(*query).or_else(|| self.distinct(*query));
                let Some(select) = select else { return self.join(*query).map(Direct::giving) };
                let Some((key, columns)) = by_key(&select) else {
                    return select.plan(self.transaction, self.planning).map(Direct::giving);
                };
                let source = Source::Key(key);
                Some(Direct::new(select.table, source, Action::Give, columns))
            }
            Body::Write(write) => self.on(write.target)?.write(write),
            _ => None,
        }
    }

    fn on(self, source: SourceId) -> Option<OnTable<'t>> {
        Some(OnTable { whole: self, tree: self.tree, table: self.bindings.class(source)?, source })
    }
}

impl Direct {
    fn giving(query: Rc<super::Query>) -> Direct {
        let table = Rc::clone(&query.table);
        Direct::new(table, Source::Search(query), Action::Give, Vec::new())
    }
}

/// The key and the columns of a query that only asks for columns of the row with a unique key.
fn by_key(select: &Select) -> Option<(Key, Vec<usize>)> {
    let (Output::Rows(fields), [comparisons], None) =
        (&select.output, &select.arms[..], &select.limit)
    else {
        return None;
    };
    Some((unique_key(&select.table, comparisons)?, copied_columns(fields.iter())?))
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
        (write.with.is_empty() && write.from_span.is_none()).then_some(())?;
        let columns = copied_columns(self.fields(&write.returning)?.iter())?;
        let action = match (write.verb, &write.upserts[..]) {
            (Verb::Insert, []) => Action::Insert,
            (Verb::Insert, [only]) if only.filter.is_none() => {
                Action::Upsert(self.sets(&only.assignments)?)
            }
            (Verb::Update, _) if write.on_violation == OnViolation::Abort => {
                Action::Update(self.sets(&write.assignments)?)
            }
            (Verb::Delete, _) => Action::Delete,
            _ => return None,
        };
        let source = match write.filter.and_then(|filter| self.key(filter)) {
            _ if write.verb == Verb::Insert => Source::Values(self.rows(write)?),
            Some(key) => Source::Key(key),
            None => {
                let moves_keys = matches!(&action, Action::Update(sets)
                    if sets.iter().any(|set| self.table.is_indexed(set.column)));
                let arms = write.filter.map_or(Some(vec![Vec::new()]), |it| self.arms(it))?;
                let mut select = Select::new(self.table, Output::Rows(Vec::new()), arms);
                select.takes_any_order = !moves_keys && columns.is_empty();
                Source::Search(select.plan(self.whole.transaction, self.whole.planning)?)
            }
        };
        Some(Direct::new(Rc::clone(self.table), source, action, columns))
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

    /// In the order of the table's columns, as SQLite's query would give them.
    fn sets(&self, assignments: &[Assignment]) -> Option<Vec<Set>> {
        let mut sets: Vec<Set> =
            assignments.iter().map(|it| self.set(it)).collect::<Option<_>>()?;
        sets.sort_by_key(|set| set.column);
        are_distinct(sets.iter().map(|set| set.column)).map(|()| sets)
    }

    fn set(&self, assignment: &Assignment) -> Option<Set> {
        let [name] = assignment.columns[..] else { return None };
        let column = self.table.column(&self.tree.name(name))?;
        let known = &self.table.columns[column];
        let Node::Binary { left, operator, right } = *self.tree.node(assignment.value) else {
            let first = self.operand(assignment.value, column)?;
            let needs_digits = matches!(first, Operand::Excluded(at)
                if self.table.columns[at].is_real() && known.is_text());
            return (!needs_digits).then_some(Set { column, first, second: None });
        };
        let sign = match operator {
            syntax::Operator::Add => 1,
            syntax::Operator::Subtract => -1,
            _ => return None,
        };
        let is_number = |at: usize| {
            let column = &self.table.columns[at];
            column.is_real() || integer_range(&column.ty).is_some()
        };
        let number = |id: ExprId| {
            let operand = self.operand(id, column);
            operand.filter(|it| !matches!(it, Operand::Excluded(at) if !is_number(*at)))
        };
        is_number(column).then_some(())?;
        Some(Set { column, first: number(left)?, second: Some((sign, number(right)?)) })
    }

    /// An operand in the assignment to a column. An autoid may be pending.
    fn operand(&self, id: ExprId, assigned: usize) -> Option<Operand> {
        let Node::Column { table, name } = *self.tree.node(id) else {
            return self.term(id).map(Operand::Term);
        };
        let column = self.table.column(&self.tree.name(name))?;
        (self.table.columns[column].ty != Type::Autoid).then_some(())?;
        // SQLite has accepted the name, and the statement has no other table.
        let own = self.tree.name(self.tree[self.source].qualifier()?);
        match table.filter(|table| !self.tree.is_named(*table, &own)) {
            Some(_) => Some(Operand::Excluded(column)),
            None => (column == assigned).then_some(Operand::Old),
        }
    }

    fn rows(&self, write: &Write) -> Option<Vec<Vec<Option<Term>>>> {
        let columns: Vec<usize> = match &write.columns {
            Some(names) => names
                .iter()
                .map(|it| self.table.column(&self.tree.name(*it)))
                .collect::<Option<_>>()?,
            None => (0..self.table.visible).collect(),
        };
        are_distinct(columns.iter().copied())?;
        let row = |values: &ExprId| {
            let mut row = vec![None; self.table.visible];
            for (column, value) in columns.iter().zip(self.tree.node(*values).operands()) {
                row[*column] = Some(self.term(value)?);
            }
            Some(row)
        };
        let query = &self.tree[write.rows?];
        let rows = &self.tree.only_select(write.rows?)?.rows;
        (!rows.is_empty() && query.limit.is_none()).then_some(())?;
        rows.iter().map(row).collect()
    }
}
