//! Reads a join in which one table is searched, and a unique key finds the row of each other one.
//!
//! That leaves no order of tables to choose. At most one table has its key in the statement's
//! values: it is read first, and its columns are values for the search.

use std::rc::Rc;

use quorate::schema::Type;

use super::{Recogniser, unique_key};
use crate::access::Operator;
use crate::convert::integer_range;
use crate::direct::query::{Comparison, Field, Joins, Lead, Output, Partner, Place, Query, Select};
use crate::direct::{PARTS_MAX, Term};
use crate::syntax::{self, ExprId, Node, QueryId, ResultColumn, SourceId};
use crate::tables::{Table, TableColumn};

const TABLES_MAX: usize = 6;

/// A column, with the position of its table in `FROM`.
type Column = (usize, usize);

/// An equality of columns of two tables.
#[derive(Clone, Copy)]
struct Link {
    columns: [Column; 2],
    /// The table of the `LEFT JOIN` in whose `ON` it stands.
    optional: Option<usize>,
}

/// The tables and conditions of a join.
struct Parts<'t> {
    sources: Vec<SourceId>,
    tables: Vec<&'t Rc<Table>>,
    is_optional: Vec<bool>,
    links: Vec<Link>,
    /// For each table, the conditions on it alone.
    conditions: Vec<Vec<ExprId>>,
}

impl<'t> Recogniser<'t> {
    pub(super) fn join(self, id: QueryId) -> Option<Rc<Query>> {
        let select = self.plain_select(id)?;
        (2..=TABLES_MAX).contains(&select.from.len()).then_some(())?;
        let parts = self.parts(select)?;
        let mut searched = (0..parts.tables.len()).filter(|at| !parts.is_optional[*at]);
        searched.find_map(|at| self.around(id, &parts, at)?.plan(self.transaction, self.planning))
    }

    fn parts(self, select: &syntax::Select) -> Option<Parts<'t>> {
        let is_plain = |it: &syntax::Join| !it.keeps_right && !it.is_natural && it.using.is_empty();
        select.from.iter().all(is_plain).then_some(())?;
        let sources: Vec<SourceId> = select.from.iter().map(|join| join.source).collect();
        let mut parts = Parts {
            tables: sources.iter().map(|it| self.bindings.class(*it)).collect::<Option<_>>()?,
            is_optional: select.from.iter().map(|join| join.keeps_left).collect(),
            links: Vec::new(),
            conditions: vec![Vec::new(); sources.len()],
            sources,
        };
        let of_joins = select.from.iter().enumerate();
        let of_joins = of_joins.filter_map(|(at, it)| Some((it.on?, it.keeps_left.then_some(at))));
        for (condition, optional) in of_joins.chain(select.filter.map(|it| (it, None))) {
            for term in self.tree.terms(condition, syntax::Operator::And) {
                if let Some(columns) = self.link(&parts, term) {
                    parts.links.push(Link { columns, optional });
                    continue;
                }
                let is_on = |source| self.on(source).and_then(|on| on.conjunction(&[term]));
                let at = parts.sources.iter().position(|it| is_on(*it).is_some())?;
                (optional.is_none() && !parts.is_optional[at]).then_some(())?;
                parts.conditions[at].push(term);
            }
        }
        Some(parts)
    }

    /// The columns of an equality that needs no conversion and no collation.
    fn link(self, parts: &Parts<'_>, term: ExprId) -> Option<[Column; 2]> {
        let Node::Binary { left, operator: syntax::Operator::Equal, right } = *self.tree.node(term)
        else {
            return None;
        };
        let columns = [self.column_of(parts, left)?, self.column_of(parts, right)?];
        let both = columns.map(|(table, column)| &parts.tables[table].columns[column]);
        let is_whole = |it: &TableColumn| {
            it.ty == Type::Autoid || integer_range(&it.ty).is_some() && it.ty != Type::Unsigned(8)
        };
        let is_text = |it: &TableColumn| it.is_text() && it.text_type.is_none();
        let are_alike = both.into_iter().all(is_whole) || both.into_iter().all(is_text);
        (are_alike && columns[0].0 != columns[1].0).then_some(columns)
    }

    fn column_of(self, parts: &Parts<'_>, id: ExprId) -> Option<Column> {
        let bound = self.bindings.column(id)?;
        let table = parts.sources.iter().position(|source| *source == bound.source)?;
        (bound.column < parts.tables[table].visible).then_some((table, bound.column))
    }

    /// The join as a search of the table at this position.
    fn around(self, id: QueryId, parts: &Parts<'t>, searched: usize) -> Option<Select> {
        let on = self.on(parts.sources[searched])?;
        let mut arms = on.conjunction(&parts.conditions[searched])?;
        let mut links = parts.links.clone();
        let mut joins = Joins::default();
        // For each table that is read so far, its position among the lead and the partners.
        let mut found = vec![None; parts.tables.len()];
        found[searched] = Some(None);
        for at in (0..found.len()).filter(|at| *at != searched && !parts.conditions[*at].is_empty())
        {
            let conditions = self.on(parts.sources[at])?.conjunction(&parts.conditions[at])?;
            let ([comparisons], None) = (&conditions[..], &joins.lead) else { return None };
            let table = Rc::clone(parts.tables[at]);
            let mut lead = Lead { key: unique_key(&table, comparisons)?, table, lent: Vec::new() };
            for [(_, column), (_, lent)] in take_links(&mut links, searched, at) {
                let terms = vec![Term::Parameter(self.tree.parameters + lead.lent.len())];
                let comparison = Comparison { column, operator: Operator::Equal, terms };
                arms.iter_mut().for_each(|arm| arm.push(comparison.clone()));
                lead.lent.push(lent);
            }
            joins.lead = Some(lead);
            found[at] = Some(Some(0));
        }
        while found.contains(&None) {
            let mut unread = (0..found.len()).filter(|at| found[*at].is_none());
            let (at, partner) =
                unread.find_map(|at| Some((at, partner(parts, &mut links, &found, at)?)))?;
            found[at] = Some(Some(joins.len()));
            joins.partners.push(partner);
        }
        links.is_empty().then_some(())?;
        let field = |(table, column): Column| match found[table].flatten() {
            None => Field::Column(column),
            Some(joined) => Field::Joined(joined, column),
        };
        let columns = self.results(parts, self.tree.only_select(id)?)?;
        let output = Output::Rows(columns.into_iter().map(field).collect());
        on.ordered(Select { joins, ..Select::new(on.table, output, arms) }, &self.tree[id])
    }

    fn results(self, parts: &Parts<'_>, select: &syntax::Select) -> Option<Vec<Column>> {
        let mut columns = Vec::new();
        for result in &select.results {
            let name = match *result {
                ResultColumn::All { table } => table.map(|token| self.tree.name(token)),
                ResultColumn::Value { value, .. } => {
                    columns.push(self.column_of(parts, value)?);
                    continue;
                }
            };
            for (at, source) in parts.sources.iter().enumerate() {
                let qualifier = self.tree[*source].qualifier()?;
                if name.as_ref().is_none_or(|name| self.tree.is_named(qualifier, name)) {
                    columns.extend((0..parts.tables[at].visible).map(|column| (at, column)));
                }
            }
        }
        Some(columns)
    }
}

/// Removes the links of inner joins between two tables, and returns their columns in that order.
fn take_links(links: &mut Vec<Link>, first: usize, second: usize) -> Vec<[Column; 2]> {
    let mut taken = Vec::new();
    links.retain(|link| {
        let [a, b] = link.columns;
        let pair = [[a, b], [b, a]].into_iter().find(|[a, b]| (a.0, b.0) == (first, second));
        let pair = pair.filter(|_| link.optional.is_none());
        taken.extend(pair);
        pair.is_none()
    });
    taken
}

/// The way to the table at a position, if links with the `found` tables give a unique key of it.
/// Those links are removed.
fn partner(
    parts: &Parts<'_>,
    links: &mut Vec<Link>,
    found: &[Option<Option<usize>>],
    at: usize,
) -> Option<Partner> {
    let table = parts.tables[at];
    let is_optional = parts.is_optional[at];
    let link_to = |column: usize| {
        links.iter().enumerate().find_map(|(position, link)| {
            let [a, b] = link.columns;
            let (other, from) = [(a, b), (b, a)].into_iter().find(|it| it.0 == (at, column))?.1;
            (link.optional == is_optional.then_some(at)).then_some(())?;
            Some((position, Place { joined: found[other]?, column: from }))
        })
    };
    let mut indexes = table.indexes.iter().enumerate();
    let (index, used): (usize, Vec<(usize, Place)>) = indexes.find_map(|(position, index)| {
        (index.is_unique && index.keys.are_values && index.parts.len() <= PARTS_MAX)
            .then_some(())?;
        Some((position, index.parts.iter().map(|part| link_to(part.0)).collect::<Option<_>>()?))
    })?;
    let mut positions = 0..;
    links.retain(|_| positions.next().is_none_or(|at| used.iter().all(|it| it.0 != at)));
    let key = used.into_iter().map(|it| it.1).collect();
    Some(Partner { table: Rc::clone(table), index, key, is_optional })
}
