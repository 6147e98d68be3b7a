//! The one parser of statements. Everything else works on its [`Tree`], and changes a statement by
//! [`Edits`] at the positions that the tree records.
//!
//! SQLite judges the syntax, so the parser accepts some text that is wrong. It skips an expression
//! or subquery that it cannot follow, and the tree is then [partial](Tree::is_partial).
//!
//! The nodes lie in lists, each behind those that it contains. So a question about a whole
//! statement is a loop, and no long chain of operators needs a deep stack. Parentheses make no
//! node: they only widen its span.

pub(crate) mod constraints;
mod control;
mod edits;
pub(crate) mod expiry;
mod hazards;
pub(crate) mod indexes;
mod nodes;
mod parser;
mod reader;
mod tokens;

use std::borrow::Cow;
use std::ops::Index;

use smallvec::SmallVec;

use crate::{Error, ErrorKind};
pub(crate) use control::{Control, Setting};
pub(crate) use edits::Edits;
pub(crate) use hazards::may_need_guards;
pub(crate) use nodes::*;
pub(crate) use tokens::{Kind, PARAMETERS_MAX, Token, Tokens, quote_text};
pub use tokens::{is_complete, quote_name, split};

pub(crate) const ROWID: [&str; 3] = ["rowid", "oid", "_rowid_"];

/// One statement. A number in a node is the position of a token.
pub(crate) struct Tree<'s> {
    pub(crate) sql: &'s str,
    /// Without the semicolon.
    pub(crate) tokens: Vec<Token<'s>>,
    pub(crate) body: Body,
    pub(crate) is_explain: bool,
    /// The parser has skipped a part.
    pub(crate) is_partial: bool,
    /// The greatest number of a parameter.
    pub(crate) parameters: usize,
    pub(crate) expressions: Vec<Expr>,
    pub(crate) queries: Vec<Query>,
    pub(crate) selects: Vec<Select>,
    pub(crate) sources: Vec<Source>,
}

impl<'s> Tree<'s> {
    /// Fails only if the text is not one statement, or has too many parameters.
    pub(crate) fn parse(sql: &'s str) -> Result<Tree<'s>, Error> {
        let mut tokens = tokens::of_statement(sql)?;
        let parameters = tokens::number_parameters(&mut tokens)?;
        Ok(parser::parse(Tree {
            sql,
            body: Body::Other,
            is_explain: false,
            is_partial: false,
            parameters,
            expressions: Vec::with_capacity(tokens.len() / 2),
            queries: Vec::new(),
            selects: Vec::new(),
            sources: Vec::new(),
            tokens,
        }))
    }

    /// True if the statement begins with these keywords.
    pub(crate) fn starts_with(&self, words: &str) -> bool {
        reader::Reader(&self.tokens).take(words)
    }

    /// True if a keyword stands anywhere in the statement.
    pub(crate) fn has_word(&self, word: &str) -> bool {
        self.tokens.iter().any(|token| token.is(word))
    }

    /// Everything in the statement that can be a name.
    pub(crate) fn names(&self) -> impl Iterator<Item = Cow<'s, str>> {
        self.tokens.iter().filter_map(Token::name)
    }

    /// The name or text at a token, without its quotes.
    pub(crate) fn name(&self, token: usize) -> Cow<'s, str> {
        self.tokens[token].name().unwrap_or_default()
    }

    pub(crate) fn is_named(&self, token: usize, name: &str) -> bool {
        self.name(token).eq_ignore_ascii_case(name)
    }

    pub(crate) fn is_rowid(&self, token: usize) -> bool {
        let name = self.name(token);
        ROWID.iter().any(|rowid| rowid.eq_ignore_ascii_case(&name))
    }

    pub(crate) fn text(&self, span: Span) -> &'s str {
        &self.sql[self.tokens[span.from].start..self.tokens[span.to - 1].end()]
    }

    /// The names of the parameters in order; none for `?`.
    pub(crate) fn parameter_names(&self) -> Vec<Option<String>> {
        let mut names = vec![None; self.parameters];
        for token in self.tokens.iter().filter(|it| it.kind == Kind::Parameter && it.text != "?") {
            names[token.parameter].get_or_insert_with(|| token.text.to_owned());
        }
        names
    }

    /// The error for a write whose clauses the parser could not find.
    pub(crate) fn syntax_error(&self, token: usize) -> Error {
        reader::Reader(&self.tokens[token..]).unexpected()
    }

    pub(crate) fn write(&self) -> Option<&Write> {
        if let Body::Write(write) = &self.body { Some(write) } else { None }
    }

    /// The offset of the query of `CREATE TABLE ... AS`, unless that table is temporary.
    pub(crate) fn query_of_new_table(&self) -> Option<usize> {
        let Body::Create { query, .. } = self.body else { return None };
        self.starts_with("CREATE TABLE").then(|| self.tokens[self[query].span.from - 1].end())
    }

    pub(crate) fn is_view(&self) -> bool {
        matches!(self.body, Body::Create { is_view: true, .. })
    }

    /// The part of a `SELECT` behind its `FROM`.
    pub(crate) fn tail(&self, select: &Select) -> Span {
        Span { from: select.results_end + 1, to: select.span.to }
    }

    /// True for `count(*)` or `count(1)`.
    pub(crate) fn counts_rows(&self, call: &Call) -> bool {
        let is_number = |id: &ExprId| match *self.node(*id) {
            Node::Literal(at) => self.tokens[at].kind == Kind::Number,
            _ => false,
        };
        call.is_plain() && self.is_named(call.name, "count") && call.arguments.iter().all(is_number)
    }

    pub(crate) fn node(&self, id: ExprId) -> &Node {
        &self[id].node
    }

    /// An expression and all that it contains, also in its subqueries.
    pub(crate) fn within(&self, id: ExprId) -> &[Expr] {
        &self.expressions[self[id].first..=id.0]
    }

    /// An expression and its operands from left to right, without those of its subqueries.
    pub(crate) fn descendants(&self, id: ExprId) -> impl Iterator<Item = ExprId> {
        let mut pending: SmallVec<[ExprId; 8]> = smallvec::smallvec![id];
        std::iter::from_fn(move || {
            let next = pending.pop()?;
            pending.extend(self.node(next).operands().into_iter().rev());
            Some(next)
        })
    }

    /// The operands of a chain of `AND` or of `OR`, from left to right, in any parentheses.
    pub(crate) fn terms(&self, id: ExprId, joined_by: Operator) -> SmallVec<[ExprId; 4]> {
        let mut terms = SmallVec::new();
        let mut pending: SmallVec<[ExprId; 8]> = smallvec::smallvec![id];
        while let Some(next) = pending.pop() {
            match *self.node(next) {
                Node::Binary { left, operator, right } if operator == joined_by => {
                    pending.extend([right, left]);
                }
                _ => terms.push(next),
            }
        }
        terms
    }

    /// True if the expression consists of literals and parameters, in rows or with operators.
    pub(crate) fn is_constant(&self, id: ExprId) -> bool {
        self.within(id).iter().all(|it| match it.node {
            Node::Column { table: None, name } => self.tokens[name].is_any(&["TRUE", "FALSE"]),
            Node::Literal(_) | Node::Parameter(_) | Node::Row(_) | Node::Unary { .. } => true,
            Node::Binary { operator, .. } => operator.is_arithmetic(),
            _ => false,
        })
    }

    /// The items of `IN (...)` or the rows of `IN (VALUES ...)`; none for another right side.
    pub(crate) fn listed<'t>(&'t self, members: &'t Members) -> Option<&'t [ExprId]> {
        match members {
            Members::List(items) => Some(items),
            Members::Query(query) if self[*query].with.is_empty() => {
                Some(&self.only_select(*query)?.rows[..]).filter(|rows| !rows.is_empty())
            }
            _ => None,
        }
    }

    /// The `SELECT` or `VALUES` of a query that is not compound.
    pub(crate) fn only_select(&self, query: QueryId) -> Option<&Select> {
        if let [only] = self[query].parts[..] { Some(&self[only]) } else { None }
    }

    /// True for a call of an aggregate or window function.
    pub(crate) fn is_aggregate(&self, call: &Call) -> bool {
        const AGGREGATES: &str = "avg count group_concat string_agg sum total json_group_array \
            json_group_object jsonb_group_array jsonb_group_object median percentile \
            percentile_cont percentile_disc";
        let name = self.name(call.name).to_ascii_lowercase();
        call.window.is_some()
            || matches!(&*name, "min" | "max") && call.arguments.len() == 1
            || AGGREGATES.split(' ').any(|known| known == name)
    }

    /// True if two expressions differ only in their spelling. A subquery must have the same tokens.
    pub(crate) fn are_same(&self, a: ExprId, b: ExprId) -> bool {
        let own_words = |id: ExprId| {
            let inner: Vec<Span> =
                self.node(id).operands().iter().map(|it| self[*it].span).collect();
            let own = (self[id].span.from..self[id].span.to)
                .filter(|at| !inner.iter().any(|it| it.contains(Span::of(*at))));
            let is_query =
                matches!(self.node(id), Node::Query(_) | Node::Exists(_) | Node::In { .. });
            let words =
                own.map(|at| &self.tokens[at]).filter(|it| is_query || !it.is_any(&["(", ")"]));
            let word = |it: &Token<'_>| {
                if it.kind == Kind::Text {
                    it.text.to_owned()
                } else {
                    it.text.to_ascii_lowercase()
                }
            };
            (inner.len(), words.map(word).collect::<Vec<_>>())
        };
        self.descendants(a).zip(self.descendants(b)).all(|(a, b)| {
            match (self.node(a), self.node(b)) {
                (Node::Column { table: t, name: m }, Node::Column { table: u, name: n }) => {
                    self.is_named(*m, &self.name(*n))
                        && t.zip(*u).is_none_or(|(t, u)| self.is_named(t, &self.name(u)))
                }
                (Node::Parameter(m), Node::Parameter(n)) => {
                    self.tokens[*m].parameter == self.tokens[*n].parameter
                }
                _ => own_words(a) == own_words(b),
            }
        })
    }

    /// The name of the collation, if the expression is a `COLLATE`.
    pub(crate) fn collation(&self, id: ExprId) -> Option<usize> {
        if let Node::Collate { name, .. } = *self.node(id) { Some(name) } else { None }
    }

    /// An expression without the `COLLATE`s behind it.
    pub(crate) fn uncollated(&self, mut id: ExprId) -> ExprId {
        while let Node::Collate { operand, .. } = *self.node(id) {
            id = operand;
        }
        id
    }

    /// The name by which other parts of the statement know a result.
    pub(crate) fn result_name(&self, value: ExprId, alias: Option<usize>) -> Cow<'s, str> {
        match (alias, self.node(self.uncollated(value))) {
            (Some(name), _) | (None, &Node::Column { name, .. }) => self.name(name),
            _ => self.text(self[value].span).into(),
        }
    }

    /// The tables of each `FROM`, also those in parentheses.
    pub(crate) fn table_lists(&self) -> impl Iterator<Item = &[Join]> {
        let nested = self.sources.iter().filter_map(|source| match &source.kind {
            SourceKind::Joins(joins) => Some(&joins[..]),
            _ => None,
        });
        let of_selects = self.selects.iter().map(|select| &select.from[..]);
        of_selects.chain(nested).chain(self.write().map(|write| &write.from[..]))
    }
}

macro_rules! index {
    ($($id:ty => $list:ident: $node:ty),*) => {$(
        impl Index<$id> for Tree<'_> {
            type Output = $node;

            fn index(&self, id: $id) -> &$node {
                &self.$list[id.0]
            }
        }
    )*};
}

index!(ExprId => expressions: Expr, QueryId => queries: Query);
index!(SelectId => selects: Select, SourceId => sources: Source);

fn wrong(message: &str, offset: usize) -> Error {
    Error::new(ErrorKind::Statement, message).at(Some(offset))
}
