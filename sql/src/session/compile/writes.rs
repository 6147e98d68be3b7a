//! Compiling an INSERT, UPDATE or DELETE on a class. Each part of it becomes a query of SQLite:
//!
//! * Its rows are those of a [`Feed`].
//! * The `DO UPDATE` of an upsert is the feed of `UPDATE t SET ... WHERE _ref = ?`, with parameters
//!   in place of `excluded.column`. Such a column has no affinity in SQLite, so a parameter
//!   compares as it does.
//! * `RETURNING x` is `SELECT x FROM t WHERE _written = 1`, on copies of the written rows.

use std::rc::Rc;

use crate::casefold::ignores_case;
use crate::feed::{Feed, Layout};
use crate::guard::Facts;
use crate::session::compile::prepare::{Action, Prepared, mixed_with_catalog};
use crate::session::run::change::{Change, Upsert};
use crate::syntax::{self, Edits, ExprId, Node, OnViolation, Span, Tree, Verb, Write};
use crate::tables::Table;
use crate::write::NewRow;
use crate::{Batch, Error, ErrorKind, Session, StatementKind, quote_name};

impl Session {
    /// None if the statement writes to a temporary table, where SQLite does it all.
    pub(crate) fn compile_change(
        &mut self,
        tree: &Tree<'_>,
        write: &Write,
    ) -> Result<Option<Prepared>, Error> {
        let Some(table) = self.target_of(tree, write)? else { return Ok(None) };
        self.context.expect_open(&table)?;
        let (feed, facts) = self.compile_feed(&table, tree, write)?;
        let mut prepared = Prepared::new(StatementKind::Write, Action::Nothing);
        prepared.has_numeric_text = facts.uses_temporary || write.cut.is_some();
        prepared.description.parameters = tree.parameter_names();
        prepared.description.queries_its_table =
            self.searches(&table, &facts) || queries(&table, tree, &facts);
        let mut names_autoid = self.names_autoid(&facts);
        let mut change = Change {
            table,
            verb: write.verb,
            on_violation: write.on_violation,
            feed,
            conflicts: Vec::new(),
            upserts: Vec::new(),
            returning: None,
            spellings: Vec::new(),
            row: NewRow::default(),
        };
        match self.compile_clauses(tree, write, &mut change, &mut names_autoid) {
            Ok(()) => {}
            Err(error) if error.kind() != ErrorKind::Statement => return Err(error.at(None)),
            // On an ordinary table SQLite finds the mistake at its place in the user's text.
            Err(error) => {
                return Err(self.catalog()?.compile(tree.sql).err().unwrap_or(error.at(None)));
            }
        }
        if let Some(returning) = &change.returning {
            prepared.description.columns = self.columns_of(returning);
        }
        prepared.ignores_autoids = !names_autoid;
        prepared.action = Action::Change(Box::new(change));
        Ok(Some(prepared))
    }

    /// The class that a statement writes to. SQLite checks the statement itself only where its
    /// query could hide a mistake, since that would double the time of compiling.
    fn target_of(&self, tree: &Tree<'_>, write: &Write) -> Result<Option<Rc<Table>>, Error> {
        let target = &tree[write.target];
        let name = target.table().expect("it is a table");
        let is_main = name == target.span.from || tree.is_named(target.span.from, "main");
        let may_differ = |node: &Node| match node {
            Node::Call(call) => tree.is_aggregate(call),
            _ => false,
        };
        let is_plain = is_main
            && !self.has_temporary
            && !tree.is_partial
            && write.from_span.is_none()
            && write.assignments.iter().all(|it| it.columns.len() == 1)
            && !tree.expressions.iter().any(|it| may_differ(&it.node));
        if let Some(table) = self.tables.find(&tree.name(name)).filter(|_| is_plain) {
            return Ok(Some(Rc::clone(table)));
        }
        let (_, facts) = self.main.compile(body(tree, write))?;
        Ok(facts.target.and_then(|name| self.tables.find(&name)).cloned())
    }

    fn compile_feed(
        &self,
        table: &Table,
        tree: &Tree<'_>,
        write: &Write,
    ) -> Result<(Feed, Facts), Error> {
        // SQLite finds a mistake at its place in the user's text.
        let explained = |error: Error| match error.kind() {
            ErrorKind::Interrupted | ErrorKind::Memory => error,
            _ => self.main.compile(body(tree, write)).err().unwrap_or(error.at(None)),
        };
        let (layout, query) = Layout::of(table, tree, write).map_err(explained)?;
        let reads_others = tree.sources.len() > 1 || tree.is_partial;
        let moves_keys = layout.sets_indexed_column(table);
        self.context.planning.borrow_mut().takes_any_order = write.verb != Verb::Insert
            && write.on_violation == OnViolation::Abort
            && write.returning.is_empty()
            && !reads_others
            && !moves_keys;
        let compiled = self.compile_noting_keys(&query);
        self.context.planning.borrow_mut().takes_any_order = false;
        let (statement, facts) = compiled.map_err(explained)?;
        if !layout.fits(statement.width()) {
            let message = "the number of values is not that of the columns";
            return Err(explained(Error::new(ErrorKind::Statement, message)));
        }
        check(table, &facts)?;
        let gathers = match write.verb {
            Verb::Insert => {
                let is_target = |read: &(String, String)| read.0.eq_ignore_ascii_case(&table.name);
                facts.reads.iter().any(is_target) || self.searches(table, &facts)
            }
            Verb::Update => reads_others || moves_keys,
            Verb::Delete => true,
        };
        let is_joined = write.from_span.is_some();
        Ok((Feed { statement, layout, gathers, is_joined, rows: Batch::default() }, facts))
    }

    /// True if a statement reads the table through one of its functions.
    fn searches(&self, table: &Table, facts: &Facts) -> bool {
        let mut functions = self.tables.functions.iter().filter(|it| it.class == table.class);
        functions.any(|it| facts.reads.iter().any(|read| read.0 == it.name))
    }

    fn compile_clauses(
        &self,
        tree: &Tree<'_>,
        write: &Write,
        change: &mut Change,
        names_autoid: &mut bool,
    ) -> Result<(), Error> {
        if write.cut.is_none() {
            return Ok(());
        }
        let table = &*change.table;
        let mut edits = Edits::new(tree);
        let with = write.with_span.map(|it| edits.text_of(it)).unwrap_or_default();
        let name = quote_name(&table.name);
        let alias = quote_name(&tree.name(tree[write.target].qualifier().expect("it is a table")));
        for upsert in &write.upserts {
            let mut compiled = None;
            if let [first, .., last] | [first @ last] = &upsert.assignments[..] {
                let set = first.span.through(last.span);
                let mut excluded = Vec::new();
                // As in SQLite, a table of that name hides the proposed row.
                if !alias.eq_ignore_ascii_case("\"excluded\"") {
                    let all = upsert.filter.map_or(set, |it| set.through(tree[it].span));
                    excluded = replace_excluded(tree, &mut edits, table, all)?;
                }
                let set = edits.text_of(set);
                let condition = upsert.filter.map_or("1".into(), |it| edits.text_of(tree[it].span));
                let row = format!("{} = ?{}", table.reference_name, tree.parameters + 1);
                let target = format!("{with} UPDATE main.{name} AS {alias}");
                let update = format!("{target} SET {set} WHERE {row} AND ({condition})");
                let (feed, facts) = self.compile_update(table, &update)?;
                *names_autoid |= self.names_autoid(&facts);
                compiled = Some(Upsert { feed, parameters: tree.parameters, excluded });
            }
            change.conflicts.push(indexes_of(table, tree, upsert)?);
            change.upserts.push(compiled);
        }
        if let Some(returning) = write.returning_span {
            let (list, written) = (edits.text_of(returning), &table.written_name);
            let select = format!("{with} SELECT {list} FROM main.{name} WHERE {written} = 1");
            let (statement, facts) = self.compile_noting_keys(&select)?;
            check(table, &facts)?;
            *names_autoid |= self.names_autoid(&facts);
            change.returning = Some(statement);
        }
        Ok(())
    }

    fn compile_update(&self, table: &Table, sql: &str) -> Result<(Feed, Facts), Error> {
        let tree = Tree::parse(sql)?;
        let unknown = || Error::new(ErrorKind::Statement, "syntax error in DO UPDATE");
        let write = tree.write().ok_or_else(unknown)?;
        self.target_of(&tree, write)?;
        self.compile_feed(table, &tree, write)
    }
}

/// The statement without the clauses that SQLite lacks for virtual tables.
fn body<'s>(tree: &Tree<'s>, write: &Write) -> &'s str {
    &tree.sql[..write.cut.map_or(tree.sql.len(), |cut| tree.tokens[cut].start)]
}

/// Makes a parameter of each `excluded.column` within the span, and returns those columns.
fn replace_excluded(
    tree: &Tree<'_>,
    edits: &mut Edits<'_>,
    table: &Table,
    span: Span,
) -> Result<Vec<usize>, Error> {
    let mut columns = Vec::new();
    // The tokens also have those of a part that the parser has skipped.
    for at in (span.from + 1..span.to - 1)
        .filter(|at| tree.tokens[*at].is(".") && tree.is_named(at - 1, "excluded"))
    {
        let unknown = || {
            let message =
                format!("no such column: excluded.{}", tree.tokens[at + 1].text.escape_debug());
            Error::new(ErrorKind::Statement, message)
        };
        let column = table.column(&tree.name(at + 1)).ok_or_else(unknown)?;
        columns.push(column);
        let number = tree.parameters + 1 + columns.len();
        let parameter = match table.columns[column].collation() {
            "BINARY" => format!("?{number}"),
            collation => format!("(?{number} COLLATE {collation})"),
        };
        edits.replace(Span::of(at - 1).through(Span::of(at + 1)), parameter);
    }
    Ok(columns)
}

/// True if a write to the table may have a query on it, perhaps in a view.
fn queries(table: &Table, tree: &Tree<'_>, facts: &Facts) -> bool {
    let names = tree.sources.iter().filter_map(|source| source.table());
    let is_named_twice = names.filter(|name| tree.is_named(*name, &table.name)).nth(1).is_some();
    let has_query = tree.is_partial || tree.selects.iter().any(|select| select.rows.is_empty());
    has_query && (facts.uses_temporary || is_named_twice || tree.is_partial)
}

fn check(table: &Table, facts: &Facts) -> Result<(), Error> {
    if table.name == quorate::REVOKED_CLASS {
        let why =
            "the list of revocations is read-only in SQL. Change it with `quorate cert revoke`";
        return Err(Error::refused(why));
    }
    if table.is_internal() {
        return Err(Error::refused(format!(
            "{} belongs to the znode tree and is read-only in SQL. Change it through a ZooKeeper \
             or coordination client",
            table.name
        )));
    }
    if facts.describes {
        return Err(mixed_with_catalog());
    }
    Ok(())
}

fn indexes_of(
    table: &Table,
    tree: &Tree<'_>,
    upsert: &syntax::Upsert,
) -> Result<Vec<usize>, Error> {
    let names_column = |term: ExprId, column: &str| match *tree.node(tree.uncollated(term)) {
        Node::Column { name, .. } => tree.is_named(name, column),
        _ => false,
    };
    let is_meant = |at: &usize| {
        let index = &table.indexes[*at];
        let is_named = |part: usize| {
            let column = &table.columns[table.original(index.parts[part].0)];
            let fits = |collation: usize| match index.keys.folded.contains(&part) {
                true => ignores_case(&tree.name(collation)),
                false => tree.is_named(collation, "BINARY"),
            };
            let mut terms = upsert.target.iter().map(|term| term.value);
            terms.any(|term| {
                names_column(term, &column.name) && tree.collation(term).is_none_or(fits)
            })
        };
        let parts = upsert.target.len();
        index.is_unique && (parts == 0 || parts == index.parts.len() && (0..parts).all(is_named))
    };
    // If several rows are in the way, SQLite updates the row with the same rowid, else the row
    // that the newest index finds.
    let mut indexes: Vec<usize> = (0..table.indexes.len()).rev().filter(is_meant).collect();
    indexes.sort_by_key(|at| table.numbered().is_none() || table.primary != Some(*at));
    if indexes.is_empty() && !upsert.target.is_empty() {
        let message = "ON CONFLICT clause does not match any PRIMARY KEY or UNIQUE constraint";
        return Err(Error::new(ErrorKind::Statement, message));
    }
    Ok(indexes)
}
