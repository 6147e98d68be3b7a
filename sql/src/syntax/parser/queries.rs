//! Queries, with their results and tables.

use super::super::{
    Common, Compound, ExprId, Join, Limit, Node, Query, QueryId, ResultColumn, Select, SelectId,
    Source, SourceId, SourceKind,
};
use super::{Mark, Parser};

/// These can be names, but no alias without `AS`.
const JOIN_WORDS: &[&str] = &["NATURAL", "LEFT", "RIGHT", "FULL", "OUTER", "INNER", "CROSS"];

impl Parser<'_> {
    pub(super) fn query(&mut self) -> Option<QueryId> {
        let from = self.at;
        self.nested(|it| {
            let with = it.with()?;
            it.query_behind(with, from)
        })
    }

    /// From behind the opening parenthesis. The query is skipped if it cannot be followed.
    pub(super) fn subquery(&mut self) -> Option<QueryId> {
        let start = self.mark();
        self.sees_query().then_some(())?;
        let query = self.query().filter(|_| self.sees(")"));
        let query = query.unwrap_or_else(|| self.skip_query(&start));
        self.expect(")").map(|()| query)
    }

    pub(super) fn skip_query(&mut self, start: &Mark) -> QueryId {
        self.skip(start, Self::sees_clause_of_write);
        self.add_query(Query {
            span: self.since(start.at),
            with: Vec::new(),
            parts: Vec::new(),
            operators: Vec::new(),
            order: Vec::new(),
            limit: None,
        })
    }

    fn add_query(&mut self, query: Query) -> QueryId {
        self.tree.queries.push(query);
        QueryId(self.tree.queries.len() - 1)
    }

    /// The tables of `WITH`, if that comes next.
    pub(super) fn with(&mut self) -> Option<Vec<Common>> {
        self.clause(&["WITH"], |it| {
            it.take("RECURSIVE");
            it.list(Self::common)
        })
    }

    fn common(&mut self) -> Option<Common> {
        let name = self.name()?;
        let columns = self.column_names()?;
        self.expect("AS")?;
        self.take("NOT");
        self.take("MATERIALIZED");
        self.expect("(")?;
        Some(Common { name, columns, query: self.subquery()? })
    }

    /// The rest of a query that has begun at `from`.
    pub(super) fn query_behind(&mut self, with: Vec<Common>, from: usize) -> Option<QueryId> {
        let mut parts = vec![self.select()?];
        let mut operators = Vec::new();
        while let Some(operator) = self.compound() {
            operators.push(operator);
            parts.push(self.select()?);
        }
        let order = self.order()?;
        let limit = self.clause(&["LIMIT"], |it| it.limit().map(Some))?;
        Some(self.add_query(Query { span: self.since(from), with, parts, operators, order, limit }))
    }

    fn compound(&mut self) -> Option<Compound> {
        if self.take("UNION") {
            Some(if self.take("ALL") { Compound::UnionAll } else { Compound::Union })
        } else if self.take("EXCEPT") {
            Some(Compound::Except)
        } else {
            self.take("INTERSECT").then_some(Compound::Intersect)
        }
    }

    fn limit(&mut self) -> Option<Limit> {
        let from = self.at - 1;
        let mut rows = self.expression()?;
        let mut offset = None;
        if self.take("OFFSET") {
            offset = Some(self.expression()?);
        } else if self.take(",") {
            offset = Some(std::mem::replace(&mut rows, self.expression()?));
        }
        Some(Limit { span: self.since(from), rows, offset })
    }

    fn select(&mut self) -> Option<SelectId> {
        let mut select = Select {
            span: self.since(self.at),
            rows: self.clause(&["VALUES"], |it| it.list(Self::row))?,
            is_distinct: false,
            results: Vec::new(),
            results_end: self.at,
            from: Vec::new(),
            filter: None,
            groups: Vec::new(),
            having: None,
            windows: Vec::new(),
        };
        if select.rows.is_empty() {
            self.expect("SELECT")?;
            select.is_distinct = !self.take("ALL") && self.take("DISTINCT");
            select.results = self.list(Self::result)?;
            select.results_end = self.at;
            select.from = self.clause(&["FROM"], Self::joins)?;
            select.filter = self.condition("WHERE")?;
            select.groups = self.clause(&["GROUP", "BY"], |it| it.list(Self::clause_expression))?;
            select.having = self.condition("HAVING")?;
            select.windows = self.clause(&["WINDOW"], |it| {
                it.list(|it| it.name().filter(|_| it.take_all(&["AS", "("])).and(it.window()))
            })?;
        }
        select.span.to = self.at;
        self.tree.selects.push(select);
        Some(SelectId(self.tree.selects.len() - 1))
    }

    /// The expression behind this keyword, if that comes next.
    pub(super) fn condition(&mut self, word: &str) -> Option<Option<ExprId>> {
        self.clause(&[word], |it| it.clause_expression().map(Some))
    }

    fn row(&mut self) -> Option<ExprId> {
        let from = self.at;
        let first = self.tree.expressions.len();
        self.expect("(")?;
        let items = self.list(Self::clause_expression)?;
        self.expect(")")?;
        Some(self.add(from, first, Node::Row(items)))
    }

    pub(super) fn result(&mut self) -> Option<ResultColumn> {
        let table = (self.sees_ahead(1, ".") && self.sees_ahead(2, "*")).then_some(self.at);
        self.at += if table.is_some() { 2 } else { 0 };
        if self.take("*") {
            return Some(ResultColumn::All { table });
        }
        Some(ResultColumn::Value { value: self.clause_expression()?, alias: self.alias()? })
    }

    fn alias(&mut self) -> Option<Option<usize>> {
        if self.take("AS") {
            return self.name().map(Some);
        }
        let is_window = self.sees("WINDOW") && self.sees_ahead(2, "AS");
        let is_keyword = is_window || self.sees("INDEXED") || self.sees_any(JOIN_WORDS);
        Some(if is_keyword { None } else { self.name() })
    }

    /// The tables behind `FROM`.
    pub(super) fn joins(&mut self) -> Option<Vec<Join>> {
        let mut joins = Vec::new();
        let mut words = self.since(self.at);
        loop {
            let source = self.source(joins.is_empty())?;
            let has = |kinds: &[&str]| {
                self.tree.tokens[words.from..words.to].iter().any(|word| word.is_any(kinds))
            };
            let mut join = Join {
                keeps_left: has(&["LEFT", "FULL"]),
                keeps_right: has(&["RIGHT", "FULL"]),
                is_natural: has(&["NATURAL"]),
                source,
                on: None,
                using: self.clause(&["USING"], Self::column_names)?,
            };
            if !self.sees_clause_of_write() {
                join.on = self.condition("ON")?;
            }
            // As in SQLite, parentheses around the first tables mean nothing.
            match &mut self.tree.sources[source.0] {
                Source { kind: SourceKind::Joins(inner), alias: None, .. } if joins.is_empty() => {
                    joins = std::mem::take(inner);
                    self.tree.sources.pop();
                }
                _ => joins.push(join),
            }
            words.from = self.at;
            while self.take_any(JOIN_WORDS) {}
            words.to = self.at;
            if !self.take_any(&[",", "JOIN"]) {
                return Some(joins);
            }
        }
    }

    fn source(&mut self, is_first: bool) -> Option<SourceId> {
        let from = self.at;
        let mut id = if !self.take("(") {
            self.named_table()?
        } else if self.sees_query() {
            let kind = SourceKind::Query(self.subquery()?);
            self.add_source(from, kind)
        } else {
            let joins = self.nested(Self::joins).filter(|_| self.take(")"))?;
            self.add_source(from, SourceKind::Joins(joins))
        };
        let mut alias = self.alias()?;
        // A single table in parentheses keeps its own alias only at the start.
        if let SourceKind::Joins(joins) = &self.tree[id].kind
            && let [Join { source, .. }] = joins[..]
        {
            self.tree.sources.pop();
            id = source;
            alias = alias.or(self.tree[id].alias.filter(|_| is_first));
        }
        self.index_hint()?;
        let span = self.since(from);
        let source = &mut self.tree.sources[id.0];
        source.alias = alias;
        source.span = span;
        Some(id)
    }

    pub(super) fn index_hint(&mut self) -> Option<()> {
        self.take_all(&["NOT", "INDEXED"]);
        self.clause(&["INDEXED", "BY"], |it| it.name().map(drop))
    }

    /// A table, or a function of tables.
    pub(super) fn named_table(&mut self) -> Option<SourceId> {
        let from = self.at;
        let (schema, name) = self.qualified_name()?;
        let arguments = self.clause(&["("], |it| it.arguments().map(Some))?;
        Some(self.add_source(from, SourceKind::Table { schema, name, arguments }))
    }

    pub(super) fn add_source(&mut self, from: usize, kind: SourceKind) -> SourceId {
        self.tree.sources.push(Source { span: self.since(from), alias: None, kind });
        SourceId(self.tree.sources.len() - 1)
    }
}
