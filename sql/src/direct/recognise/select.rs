//! Reads a `SELECT` on one table.

use super::{OnTable, Recogniser};
use crate::direct::Term;
use crate::direct::query::{Aggregate, Field, Output, Select};
use crate::syntax::{self, Node, OrderTerm, QueryId, ResultColumn, SourceKind};
use crate::tables::keys::can_compare;

impl<'t> Recogniser<'t> {
    /// A query, or the count or the existence of its rows.
    pub(super) fn query(self, id: QueryId) -> Option<Select> {
        let Some((inner, asks_for_any)) = self.inner_query(id) else { return self.select(id) };
        let mut select = self.select(inner).filter(|it| matches!(it.output, Output::Rows(_)))?;
        select.order = Vec::new();
        select.moves_nulls = false;
        select.output = Output::Aggregates(vec![Aggregate::CountAll]);
        if asks_for_any && select.limit.replace(Term::ONE).is_some_and(|it| it != Term::ONE) {
            return None;
        }
        Some(select)
    }

    /// That of `SELECT EXISTS (...)` with true, or that of `SELECT count(*) FROM (...)`.
    fn inner_query(self, id: QueryId) -> Option<(QueryId, bool)> {
        let select = self.plain_select(id).filter(|it| it.filter.is_none())?;
        let [result] = select.results[..] else { return None };
        self.tree[id].limit.is_none().then_some(())?;
        match (self.tree.node(result.value()?), &select.from[..]) {
            (Node::Exists(inner), []) => Some((*inner, true)),
            (Node::Call(call), [only]) if self.tree.counts_rows(call) => {
                match self.tree[only.source].kind {
                    SourceKind::Query(inner) => Some((inner, false)),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    pub(super) fn plain_select(self, id: QueryId) -> Option<&'t syntax::Select> {
        self.tree.only_select(id).filter(|it| it.is_simple() && self.tree[id].with.is_empty())
    }

    /// A `SELECT`, whose names must be those of its own table.
    pub(super) fn select(self, id: QueryId) -> Option<Select> {
        let query = &self.tree[id];
        let select = self.plain_select(id)?;
        let on = self.on(select.only_source()?)?;
        let output = match on.fields(&select.results) {
            Some(fields) => Output::Rows(fields),
            None if query.order.is_empty() && query.limit.is_none() => Output::Aggregates(
                select.results.iter().map(|it| on.aggregate(it)).collect::<Option<_>>()?,
            ),
            None => return None,
        };
        let arms = select.filter.map_or(Some(vec![Vec::new()]), |it| on.arms(it))?;
        on.ordered(Select::new(on.table, output, arms), query)
    }

    /// `SELECT DISTINCT` of one column, in the order of that column or in none.
    pub(super) fn distinct(self, id: QueryId) -> Option<Select> {
        let query = &self.tree[id];
        let select = self.tree.only_select(id).filter(|it| it.is_distinct)?;
        let has_more = !select.groups.is_empty() || select.having.is_some();
        (!has_more && select.windows.is_empty() && query.with.is_empty()).then_some(())?;
        let on = self.on(select.only_source()?)?;
        let [result] = select.results[..] else { return None };
        let column = on.compared_column(result.value()?)?;
        let arms = select.filter.map_or(Some(vec![Vec::new()]), |it| on.arms(it))?;
        let output = Output::Rows(vec![Field::Column(column)]);
        let mut select = on.ordered(Select::new(on.table, output, arms), query)?;
        if select.order.is_empty() {
            select.order.push((column, false));
        }
        select.is_distinct = true;
        let is_by_column = matches!(select.order[..], [(only, _)] if only == column);
        (is_by_column && !select.moves_nulls).then_some(select)
    }
}

impl OnTable<'_> {
    /// Adds the query's order and limit.
    pub(super) fn ordered(&self, mut select: Select, query: &syntax::Query) -> Option<Select> {
        let terms: Vec<_> =
            query.order.iter().map(|it| self.order_term(it)).collect::<Option<_>>()?;
        terms.iter().skip(1).all(|(_, moves_nulls)| !moves_nulls).then_some(())?;
        let bound = |id: Option<_>| id.map_or(Some(None), |id| self.constant(id).map(Some));
        select.moves_nulls = terms.first().is_some_and(|first| first.1);
        select.order = terms.into_iter().map(|term| term.0).collect();
        select.limit = bound(query.limit.map(|it| it.rows))?;
        select.offset = bound(query.limit.and_then(|it| it.offset))?;
        Some(select)
    }

    pub(super) fn fields(&self, results: &[ResultColumn]) -> Option<Vec<Field>> {
        let mut fields = Vec::with_capacity(results.len());
        for result in results {
            match result.value() {
                None => fields.extend((0..self.table.visible).map(Field::Column)),
                Some(value) => {
                    let constant = || self.term(value).map(Field::Constant);
                    fields.push(self.column(value).map(Field::Column).or_else(constant)?);
                }
            }
        }
        Some(fields)
    }

    fn aggregate(&self, result: &ResultColumn) -> Option<Aggregate> {
        let Node::Call(call) = self.tree.node(result.value()?) else { return None };
        if self.tree.counts_rows(call) {
            return Some(Aggregate::CountAll);
        }
        let ([argument], true) = (&call.arguments[..], call.is_plain()) else { return None };
        match self.tree.name(call.name).to_ascii_lowercase().as_str() {
            "count" => Some(match self.compared_column(*argument)? {
                column if self.table.columns[column].may_read_null() => Aggregate::Count(column),
                _ => Aggregate::CountAll,
            }),
            name @ ("min" | "max") => {
                let column =
                    self.column(*argument).filter(|at| can_compare(&self.table.columns[*at]))?;
                Some(Aggregate::Extreme(column, name == "max"))
            }
            _ => None,
        }
    }

    /// The column with true if it descends, and true if it has NULLs at the other end than usual.
    fn order_term(&self, term: &OrderTerm) -> Option<((usize, bool), bool)> {
        let column = self.column(term.value)?;
        let known = &self.table.columns[column];
        let moves_nulls = term.moves_nulls && (known.is_nullable || known.is_real());
        can_compare(known).then_some(((column, term.is_descending), moves_nulls))
    }
}
