//! INSERT, UPDATE and DELETE. The session makes a query of their clauses, so a clause that the
//! parser cannot follow still gets its span.

use super::super::{
    Assignment, Common, ExprId, Node, OnViolation, QueryId, SourceId, SourceKind, Upsert, Verb,
    Write,
};
use super::Parser;

const ON_VIOLATION: [(&str, OnViolation); 5] = [
    ("ABORT", OnViolation::Abort),
    ("FAIL", OnViolation::Fail),
    ("IGNORE", OnViolation::Ignore),
    ("REPLACE", OnViolation::Replace),
    ("ROLLBACK", OnViolation::Rollback),
];

impl Parser<'_> {
    /// From behind the `WITH` clause, which has begun at `from` if there is one.
    pub(super) fn write(&mut self, with: Vec<Common>, from: usize) -> Option<Write> {
        let with_span = (self.at > from).then(|| self.since(from));
        let (verb, on_violation) = self.verb()?;
        let mut write = Write {
            with,
            with_span,
            verb,
            on_violation,
            target: self.target()?,
            columns: None,
            rows: None,
            assignments: Vec::new(),
            from: Vec::new(),
            from_span: None,
            filter: None,
            cut: None,
            upserts: Vec::new(),
            returning: Vec::new(),
            returning_span: None,
        };
        if verb == Verb::Insert {
            write.columns = Some(self.column_names()?).filter(|names| !names.is_empty());
        }
        self.rows(&mut write)?;
        write.cut = (!self.is_at_end()).then_some(self.at);
        while verb == Verb::Insert && self.take_all(&["ON", "CONFLICT"]) {
            write.upserts.push(self.upsert()?);
        }
        if self.take("RETURNING") {
            let from = self.at;
            write.returning = self.list(Self::result)?;
            write.returning_span = Some(self.since(from));
        }
        self.is_at_end().then_some(write)
    }

    /// True before `RETURNING` or `ON CONFLICT`. A join may be on a column `conflict`.
    pub(super) fn sees_clause_of_write(&self) -> bool {
        let is_upsert = self.sees("ON") && self.sees_ahead(1, "CONFLICT");
        self.sees("RETURNING") || is_upsert && (self.sees_ahead(2, "(") || self.sees_ahead(2, "DO"))
    }

    /// Reads the words before the table's name.
    fn verb(&mut self) -> Option<(Verb, OnViolation)> {
        if self.take_all(&["REPLACE", "INTO"]) {
            return Some((Verb::Insert, OnViolation::Replace));
        }
        if self.take_all(&["DELETE", "FROM"]) {
            return Some((Verb::Delete, OnViolation::Abort));
        }
        let is_insert = self.take("INSERT");
        (is_insert || self.take("UPDATE")).then_some(())?;
        let on_violation = self.clause(&["OR"], |it| {
            ON_VIOLATION.into_iter().find(|(word, _)| it.take(word)).map(|known| known.1)
        })?;
        match is_insert {
            true => self.take("INTO").then_some((Verb::Insert, on_violation)),
            false => Some((Verb::Update, on_violation)),
        }
    }

    fn target(&mut self) -> Option<SourceId> {
        let from = self.at;
        let (schema, name) = self.qualified_name()?;
        let alias = self.clause(&["AS"], |it| it.name().map(Some))?;
        self.index_hint()?;
        let id = self.add_source(from, SourceKind::Table { schema, name, arguments: None });
        self.tree.sources[id.0].alias = alias;
        Some(id)
    }

    /// Reads the clauses that give or choose the rows.
    fn rows(&mut self, write: &mut Write) -> Option<()> {
        match write.verb {
            Verb::Insert if self.take_all(&["DEFAULT", "VALUES"]) => {
                write.columns = Some(Vec::new())
            }
            Verb::Insert => write.rows = Some(self.new_rows()?),
            Verb::Update => {
                self.expect("SET")?;
                write.assignments = self.list(Self::assignment)?;
                if self.take("FROM") {
                    self.joined_tables(write)?;
                }
                write.filter = self.filter()?;
            }
            Verb::Delete => write.filter = self.filter()?,
        }
        Some(())
    }

    fn new_rows(&mut self) -> Option<QueryId> {
        let start = self.mark();
        if let Some(query) = self.query().filter(|_| self.sees_end_of_rows()) {
            return Some(query);
        }
        let query = self.skip_query(&start);
        (self.at > start.at).then_some(query)
    }

    fn joined_tables(&mut self, write: &mut Write) -> Option<()> {
        let start = self.mark();
        let is_end = |it: &Self| it.sees("WHERE") || it.sees_end_of_rows();
        match self.joins().filter(|_| is_end(self)) {
            Some(joins) => write.from = joins,
            None => self.skip(&start, is_end),
        }
        write.from_span = Some(self.since(start.at));
        (self.at > start.at).then_some(())
    }

    fn filter(&mut self) -> Option<Option<ExprId>> {
        self.clause(&["WHERE"], |it| it.expression_until(Self::sees_end_of_rows).map(Some))
    }

    fn assignment(&mut self) -> Option<Assignment> {
        let from = self.at;
        let columns = if self.sees("(") { self.column_names()? } else { vec![self.name()?] };
        self.take_any(&["=", "=="]).then_some(())?;
        let value = self.expression_until(|it| {
            let is_operator = it.tree.tokens[it.at - 1].is("DISTINCT");
            it.sees_any(&[",", "FROM", "WHERE"]) && !is_operator || it.sees_end_of_rows()
        })?;
        Some(Assignment { span: self.since(from), columns, value })
    }

    /// An expression that reaches to the first token that `is_end` accepts.
    fn expression_until(&mut self, is_end: impl Fn(&Self) -> bool) -> Option<ExprId> {
        let start = self.mark();
        if let Some(expression) = self.expression().filter(|_| is_end(self)) {
            return Some(expression);
        }
        self.skip(&start, is_end);
        (self.at > start.at).then(|| self.add(start.at, start.lengths[0], Node::Skipped))
    }

    fn sees_end_of_rows(&self) -> bool {
        self.is_at_end() || self.sees_clause_of_write()
    }

    /// From behind `ON CONFLICT`.
    fn upsert(&mut self) -> Option<Upsert> {
        let target =
            self.clause(&["("], |it| it.list(Self::order_term).filter(|_| it.take(")")))?;
        // This condition chooses among partial indexes, and no index of a class is partial.
        self.condition("WHERE")?;
        if self.take_all(&["DO", "NOTHING"]) {
            return Some(Upsert { target, assignments: Vec::new(), filter: None });
        }
        self.take_all(&["DO", "UPDATE", "SET"]).then_some(())?;
        let assignments = self.list(Self::assignment)?;
        Some(Upsert { target, assignments, filter: self.condition("WHERE")? })
    }
}
