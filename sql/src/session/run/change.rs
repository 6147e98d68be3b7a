//! INSERT, UPDATE and DELETE on a class, with `ON CONFLICT` and `RETURNING`.
//!
//! SQLite has neither clause for virtual tables, so each becomes a statement of its own:
//!
//! * The INSERT of an UPSERT only proposes rows. Each one is inserted, or its conflict goes to
//!   `UPDATE t SET ... WHERE _ref = ?`, with parameters in place of `excluded.column`.
//! * `RETURNING x` is `SELECT x FROM t WHERE _written = 1`, on copies of the written rows.
//!
//! A column of `excluded` has no affinity in SQLite, so a parameter compares as it does.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use quorate::{Committed, Handle, Value};

use crate::casefold::ignores_case;
use crate::context::Context;
use crate::convert::reference_text;
use crate::guard::Facts;
use crate::session::compile::prepare::{Action, Prepared, mixed_with_catalog};
use crate::sqlite::Statement;
use crate::syntax::{self, Edits, ExprId, Node, OnViolation, Span, Tree, Verb, Write};
use crate::tables::Table;
use crate::value::OwnedRow;
use crate::write::{Target, Writing, Written};
use crate::{Error, ErrorKind, Session, SqlValue, StatementKind, quote_name, to_sql};

pub(crate) struct Change {
    pub(crate) table: Rc<Table>,
    statement: Statement,
    pub(crate) on_violation: OnViolation,
    is_joined: bool,
    /// An INSERT reads its table under another name, so SQLite does not gather its rows first.
    gathers: bool,
    omitted: Rc<[bool]>,
    upserts: Vec<Upsert>,
    returning: Option<Statement>,
    /// The positions of the parameters that are the digits of a decimal, each with that of its old
    /// spelling.
    pub(crate) spellings: Vec<(usize, usize)>,
}

struct Upsert {
    /// The unique indexes whose conflicts it takes, in the order in which it looks at them.
    indexes: Vec<usize>,
    /// Its parameters: those of the user, the reference to the row, each of `excluded`.
    update: Option<Statement>,
    /// How many parameters the user's statement has.
    parameters: usize,
    excluded: Vec<usize>,
}

/// The result of one run.
#[derive(Default)]
pub(crate) struct Changed {
    pub(crate) rows: u64,
    /// The rule that held at the end: in the update of an UPSERT it is always `Abort`.
    pub(crate) on_violation: OnViolation,
    pub(crate) written: Option<Rc<Vec<Written>>>,
    pub(crate) returned: Vec<OwnedRow>,
}

impl Session {
    /// None if the statement writes to a temporary table, where SQLite does it all.
    pub(crate) fn compile_change(
        &mut self,
        tree: &Tree<'_>,
        write: &Write,
    ) -> Result<Option<Prepared>, Error> {
        let sql = tree.sql;
        let body = &sql[..write.cut.map_or(sql.len(), |cut| tree.tokens[cut].start)];
        let (statement, facts) = self.compile_noting_keys(body)?;
        let table = facts.target.as_ref().and_then(|name| self.tables.find(name));
        let Some(table) = table.cloned() else { return Ok(None) };
        check(&table, &facts)?;
        self.context.expect_open(&table)?;
        let omitted = omitted(&table, tree, write)?;
        let mut prepared = Prepared::new(StatementKind::Write, Action::Nothing);
        prepared.has_numeric_text = facts.uses_temporary || write.cut.is_some();
        prepared.description.parameters = statement.parameter_names();
        let mut functions = self.tables.functions.iter().filter(|it| it.class == table.class);
        let searches = functions.any(|it| facts.reads.iter().any(|read| read.0 == it.name));
        prepared.description.queries_its_table = searches || queries(&table, tree, &facts);
        let names_autoid = Cell::new(self.names_autoid(&facts));
        let mut change = Change {
            table,
            statement,
            on_violation: write.on_violation,
            is_joined: !write.from.is_empty(),
            gathers: searches && write.verb == Verb::Insert,
            omitted,
            upserts: Vec::new(),
            returning: None,
            spellings: Vec::new(),
        };
        if write.cut.is_some() {
            match self.compile_clauses(tree, write, &mut change, &names_autoid) {
                Ok(()) => prepared.description.parameters = tree.parameter_names(),
                Err(error) if error.kind() != ErrorKind::Statement => return Err(error.at(None)),
                // On an ordinary table SQLite finds the mistake at its place in the user's text.
                Err(error) => {
                    return Err(self.catalog()?.compile(sql).err().unwrap_or(error.at(None)));
                }
            }
        }
        if let Some(returning) = &change.returning {
            prepared.description.columns = self.columns_of(returning);
        }
        prepared.ignores_autoids = !names_autoid.get();
        prepared.action = Action::Change(Box::new(change));
        Ok(Some(prepared))
    }

    fn compile_clauses(
        &self,
        tree: &Tree<'_>,
        write: &Write,
        change: &mut Change,
        names_autoid: &Cell<bool>,
    ) -> Result<(), Error> {
        let table = &*change.table;
        let mut edits = Edits::new(tree);
        let with = write.with_span.map(|it| edits.text_of(it)).unwrap_or_default();
        let name = quote_name(&table.name);
        let alias = quote_name(&tree.name(tree[write.target].qualifier().expect("it is a table")));
        let compile = |sql: String| {
            let (statement, facts) = self.compile_noting_keys(&sql)?;
            names_autoid.set(names_autoid.get() || self.names_autoid(&facts));
            check(table, &facts).map(|()| statement)
        };
        for upsert in &write.upserts {
            let (mut excluded, mut update) = (Vec::new(), None);
            if let [first, .., last] | [first @ last] = &upsert.assignments[..] {
                let set = first.span.through(last.span);
                // As in SQLite, a table of that name hides the proposed row.
                if !alias.eq_ignore_ascii_case("\"excluded\"") {
                    let all = upsert.filter.map_or(set, |it| set.through(tree[it].span));
                    excluded = replace_excluded(tree, &mut edits, table, all)?;
                }
                let set = edits.text_of(set);
                let condition = upsert.filter.map_or("1".into(), |it| edits.text_of(tree[it].span));
                let row = format!("{} = ?{}", table.reference_name, tree.parameters + 1);
                update = Some(compile(format!(
                    "{with} UPDATE main.{name} AS {alias} SET {set} WHERE {row} AND ({condition})"
                ))?);
            }
            let indexes = indexes_of(table, tree, upsert)?;
            change.upserts.push(Upsert { indexes, update, parameters: tree.parameters, excluded });
        }
        if let Some(returning) = write.returning_span {
            let (list, written) = (edits.text_of(returning), &table.written_name);
            let select = format!("{with} SELECT {list} FROM main.{name} WHERE {written} = 1");
            change.returning = Some(compile(select)?);
        }
        Ok(())
    }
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
    facts.updated_columns.iter().try_for_each(|name| writable(table, name).map(drop))
}

fn writable(table: &Table, name: &str) -> Result<usize, Error> {
    let message = || format!("{}.{name} is read-only", table.name);
    table.column(name).ok_or_else(|| Error::refused(message()))
}

fn omitted(table: &Table, tree: &Tree<'_>, write: &Write) -> Result<Rc<[bool]>, Error> {
    let mut omitted = vec![write.columns.is_some(); table.visible];
    for name in write.columns.iter().flatten() {
        omitted[writable(table, &tree.name(*name))?] = false;
    }
    Ok(omitted.into())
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

impl Change {
    /// Runs in the open transaction. After an error the caller takes the writes back. `commits`
    /// says that the transaction ends with this statement.
    pub(crate) fn run(
        &mut self,
        context: &Context,
        values: &[SqlValue<'_>],
        commits: bool,
    ) -> (Changed, Result<(), Error>) {
        let spelling = |at: &(usize, usize)| match (&values[at.0], &values[at.1]) {
            (SqlValue::Text(new), SqlValue::Text(old)) if new != old => {
                Some((new.to_string(), old.to_string()))
            }
            _ => None,
        };
        context.writing.replace(Some(Writing {
            on_violation: self.on_violation,
            omitted: Some(Rc::clone(&self.omitted)),
            proposed: (self.gathers || !self.upserts.is_empty()).then(Vec::new),
            joined: self.is_joined.then(BTreeMap::new),
            written: self.returning.is_some().then(Vec::new),
            blocked: (self.on_violation == OnViolation::Abort && self.upserts.is_empty())
                .then(Vec::new),
            spellings: self.spellings.iter().filter_map(spelling).collect(),
            ..Writing::default()
        }));
        let mut result = match run_to_end(context, &mut self.statement, values) {
            Ok(_) if self.is_joined => self.update_joined(context),
            Ok(_) => self.upsert_all(context, values),
            // The rows before the violation come first, and stay under OR FAIL.
            Err(error) if error.kind() == ErrorKind::Constraint => {
                self.upsert_all(context, values).and(Err(error))
            }
            Err(error) => Err(error),
        };
        result = result.and_then(|()| self.move_keys(context));
        let writing = context.writing.take().unwrap_or_default();
        if let Some(warning) = writing.warning {
            context.warning.replace(Some(warning));
        }
        let mut changed = Changed {
            rows: writing.changed_rows,
            on_violation: writing.on_violation,
            written: writing.written.map(Rc::new),
            returned: Vec::new(),
        };
        if result.is_ok() {
            context.returns_again.set(commits);
            result = self.evaluate_returning(context, values, &mut changed);
            context.returns_again.set(false);
        }
        (changed, result)
    }

    pub(crate) fn evaluate_returning(
        &mut self,
        context: &Context,
        values: &[SqlValue<'_>],
        changed: &mut Changed,
    ) -> Result<(), Error> {
        let Some(returning) = &mut self.returning else { return Ok(()) };
        let none = context.written.replace(changed.written.clone().unwrap_or_default());
        let returned = run_to_end(context, returning, values);
        context.written.replace(none);
        changed.returned = returned?;
        Ok(())
    }

    /// Puts the autoids and places that the commit gave into the written rows. False if there are
    /// none.
    pub(crate) fn resolve(&self, changed: &mut Changed, committed: &Committed) -> bool {
        let mut is_changed = false;
        for (handle, values) in changed.written.iter_mut().flat_map(Rc::make_mut) {
            if let (Some(field), Some(id)) = (self.table.class().autoid, committed.autoid(*handle))
            {
                values[field.0 as usize] = Value::Unsigned(id);
            }
            is_changed |= handle.is_provisional();
            *handle = committed.resolve(*handle).unwrap_or(*handle);
        }
        is_changed
    }

    fn move_keys(&self, context: &Context) -> Result<(), Error> {
        let (open, table) = (context.use_open()?, &*self.table);
        let target = Target { table, transaction: open.transaction(), rowids: &context.rowids };
        with_writing(context, |writing| writing.update_blocked(target))
    }

    fn update_joined(&self, context: &Context) -> Result<(), Error> {
        let (open, table) = (context.use_open()?, &*self.table);
        let target = Target { table, transaction: open.transaction(), rowids: &context.rowids };
        let joined = with_writing(context, |writing| writing.joined.take()).unwrap_or_default();
        for (step, (rowid, assignments)) in joined.into_iter().enumerate() {
            context.interrupt.at_step(step)?;
            with_writing(context, |writing| writing.update_row(target, rowid, assignments))?;
        }
        Ok(())
    }

    fn upsert_all(&mut self, context: &Context, values: &[SqlValue<'_>]) -> Result<(), Error> {
        let Some(proposed) = with_writing(context, |writing| writing.proposed.take()) else {
            return Ok(());
        };
        let (open, table) = (context.use_open()?, &*self.table);
        let target = Target { table, transaction: open.transaction(), rowids: &context.rowids };
        'rows: for (step, mut row) in proposed.into_iter().enumerate() {
            context.interrupt.at_step(step)?;
            target.number(&mut row)?;
            for upsert in &mut self.upserts {
                for index in &upsert.indexes {
                    if let [holder, ..] = target.holders(&table.indexes[*index], &row)?[..] {
                        // The word behind INSERT OR does not hold for the update.
                        with_writing(context, |writing| writing.on_violation = OnViolation::Abort);
                        upsert.update(context, table, values, holder, &row)?;
                        with_writing(context, |writing| writing.on_violation = self.on_violation);
                        continue 'rows;
                    }
                }
            }
            with_writing(context, |writing| writing.insert_row(target, row))?;
        }
        Ok(())
    }
}

impl Upsert {
    fn update(
        &mut self,
        context: &Context,
        table: &Table,
        values: &[SqlValue<'_>],
        holder: Handle,
        row: &[Value],
    ) -> Result<(), Error> {
        let Some(update) = &mut self.update else { return Ok(()) };
        let values = &values[..self.parameters];
        update.bind(values.len(), &reference_text(holder.reference()).into())?;
        for (position, at) in (values.len() + 1..).zip(&self.excluded) {
            let column = &table.columns[*at];
            let value = to_sql(&table.dictionary, &column.ty, &row[column.field()]);
            update.bind(position, &table.shown(*at, value))?;
        }
        run_to_end(context, update, values).map(drop)
    }
}

fn with_writing<R>(context: &Context, with: impl FnOnce(&mut Writing) -> R) -> R {
    with(context.writing.borrow_mut().as_mut().expect("the statement is running"))
}

/// Runs a statement and copies its rows.
pub(crate) fn run_to_end(
    context: &Context,
    statement: &mut Statement,
    values: &[SqlValue<'_>],
) -> Result<Vec<OwnedRow>, Error> {
    let (mut rows, mut meter) = (Vec::new(), crate::memory::Meter::default());
    let result = statement.bind_all(values).and_then(|()| {
        while statement.step()? {
            let mut row = Vec::with_capacity(statement.width());
            meter
                .gather((0..statement.width()).map(|at| statement.value(at)), |it| row.push(it))?;
            rows.push(row);
        }
        Ok(())
    });
    statement.reset();
    statement.unbind();
    // Without memory for a value, SQLite gives a callback NULL, which may be refused as such.
    let cause = |error: Error| {
        context.failure.take().filter(|_| error.kind() != ErrorKind::Memory).unwrap_or(error)
    };
    result.map(|()| rows).map_err(cause)
}
