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
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use quorate::{Committed, Handle, Value};

use crate::casefold::ignores_case;
use crate::context::{Context, Written};
use crate::convert::reference_text;
use crate::guard::Facts;
use crate::prepare::{Action, Prepared, mixed_with_catalog};
use crate::shape::{self, Dml, OnViolation};
use crate::sqlite::Statement;
use crate::tables::Table;
use crate::tokens::{Token, parameter_numbers};
use crate::write::{Target, Writing};
use crate::{Error, ErrorKind, Session, SqlValue, StatementKind, quote_name, to_sql};

pub(crate) type OwnedRow = Vec<SqlValue<'static>>;

pub(crate) struct Change {
    table: Rc<Table>,
    statement: Statement,
    pub(crate) on_violation: OnViolation,
    is_joined: bool,
    /// An INSERT reads its table under another name, so SQLite does not gather its rows first.
    gathers: bool,
    omitted: Rc<[bool]>,
    upserts: Vec<Upsert>,
    returning: Option<Statement>,
}

struct Upsert {
    /// The unique indexes whose conflicts it takes, in the order in which it looks at them.
    indexes: Vec<usize>,
    /// Its parameters: those of the user, the reference to the row, each of `excluded`.
    update: Option<Statement>,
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

/// Copies parts of a statement into new ones, in which each parameter keeps its number.
struct Rewriter<'a> {
    sql: &'a str,
    table: &'a Table,
    names: Vec<Option<String>>,
    /// The number of the parameter that starts at an offset.
    numbers: HashMap<usize, usize>,
}

impl Session {
    /// None if the statement writes to a temporary table, where SQLite does it all.
    pub(crate) fn compile_change(
        &mut self,
        sql: &str,
        tokens: &[Token<'_>],
        dml: &Dml<'_>,
    ) -> Result<Option<Prepared>, Error> {
        let body = &sql[..dml.cut.unwrap_or(sql.len())];
        let (statement, facts) = self.compile_noting_keys(body)?;
        let table = facts.target.as_ref().and_then(|name| self.tables.find(name));
        let Some(table) = table.cloned() else { return Ok(None) };
        check(&table, &facts)?;
        self.context.expect_open(&table)?;
        let (omitted, on_violation) = (omitted(&table, dml.columns.as_deref())?, dml.on_violation);
        let mut prepared = Prepared::new(StatementKind::Write, Action::Nothing);
        prepared.has_numeric_text = self.has_numeric_text(tokens, &facts) || dml.cut.is_some();
        prepared.description.parameters = statement.parameter_names();
        let mut functions = self.tables.functions.iter().filter(|it| it.class == table.class);
        let searches = functions.any(|it| facts.reads.iter().any(|read| read.0 == it.name));
        prepared.description.queries_its_table = searches || queries(&table, tokens, &facts);
        let names_autoid = Cell::new(self.names_autoid(&facts));
        let of_body = &tokens[..tokens.partition_point(|token| token.start < body.len())];
        let statement = self.taking_least(body, of_body).unwrap_or(statement);
        let (is_joined, upserts, returning) = (dml.is_joined, Vec::new(), None);
        let mut change = Change {
            table,
            statement,
            on_violation,
            is_joined,
            gathers: searches && dml.is_insert,
            omitted,
            upserts,
            returning,
        };
        if dml.cut.is_some() {
            match self.compile_clauses(sql, tokens, dml, &mut change, &names_autoid) {
                Ok(names) => prepared.description.parameters = names,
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

    /// Gives the names of the parameters of the whole statement.
    fn compile_clauses(
        &self,
        sql: &str,
        tokens: &[Token<'_>],
        dml: &Dml<'_>,
        change: &mut Change,
        names_autoid: &Cell<bool>,
    ) -> Result<Vec<Option<String>>, Error> {
        let table = &*change.table;
        let rewriter = Rewriter::new(sql, table, tokens)?;
        let (with, name) = (rewriter.copy(dml.with, None)?, quote_name(&table.name));
        let compile = |sql: String| {
            let (statement, facts) = self.compile_noting_keys(&sql)?;
            names_autoid.set(names_autoid.get() || self.names_autoid(&facts));
            check(table, &facts).map(|()| statement)
        };
        for upsert in &dml.upserts {
            let (mut excluded, mut update) = (Vec::new(), None);
            if let Some(set) = upsert.set {
                let alias = quote_name(dml.alias.as_ref().unwrap_or(&table.name));
                // As in SQLite, a table of that name hides the proposed row.
                let is_hidden = alias.eq_ignore_ascii_case("\"excluded\"");
                let mut copy = |part| rewriter.copy(part, (!is_hidden).then_some(&mut excluded));
                let set = copy(set)?;
                let condition = upsert.condition.map(copy);
                let condition = condition.transpose()?.unwrap_or("1".into());
                let row = format!("{} = ?{}", table.reference_name, rewriter.names.len() + 1);
                update = Some(compile(format!(
                    "{with} UPDATE main.{name} AS {alias} SET {set} WHERE {row} AND ({condition})"
                ))?);
            }
            change.upserts.push(Upsert { indexes: indexes_of(table, upsert)?, update, excluded });
        }
        if let Some(returning) = dml.returning {
            let (list, written) = (rewriter.copy(returning, None)?, &table.written_name);
            let select = format!("{with} SELECT {list} FROM main.{name} WHERE {written} = 1");
            change.returning = Some(compile(select)?);
        }
        Ok(rewriter.names)
    }
}

/// True if a write to the table may have a query on it: its name stands twice, or a view hides it.
fn queries(table: &Table, tokens: &[Token<'_>], facts: &Facts) -> bool {
    let is_table = |at: &usize| {
        tokens[*at].name().is_some_and(|name| name.eq_ignore_ascii_case(&table.name))
            && !tokens.get(at + 1).is_some_and(|next| next.is("."))
    };
    tokens.iter().any(|token| token.is("SELECT"))
        && (facts.uses_temporary || (0..tokens.len()).filter(is_table).nth(1).is_some())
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

fn omitted(table: &Table, named: Option<&[String]>) -> Result<Rc<[bool]>, Error> {
    let mut omitted = vec![named.is_some(); table.visible];
    for name in named.unwrap_or_default() {
        omitted[writable(table, name)?] = false;
    }
    Ok(omitted.into())
}

fn indexes_of(table: &Table, upsert: &shape::Upsert<'_>) -> Result<Vec<usize>, Error> {
    let is_meant = |at: &usize| {
        let index = &table.indexes[*at];
        let has_columns = |names: &Vec<shape::Collated>| {
            let is_named = |part: usize| {
                let column = &table.columns[table.original(index.parts[part].0)];
                let fits = |collation: &str| match index.keys.folded.contains(&part) {
                    true => ignores_case(collation),
                    false => collation.eq_ignore_ascii_case("BINARY"),
                };
                names.iter().any(|(name, collation)| {
                    name.eq_ignore_ascii_case(&column.name) && collation.as_deref().is_none_or(fits)
                })
            };
            names.len() == index.parts.len() && (0..names.len()).all(is_named)
        };
        index.is_unique && upsert.target.as_ref().is_none_or(has_columns)
    };
    // If several rows are in the way, SQLite updates the row with the same rowid, else the row
    // that the newest index finds.
    let mut indexes: Vec<usize> = (0..table.indexes.len()).rev().filter(is_meant).collect();
    indexes.sort_by_key(|at| table.numbered().is_none() || table.primary != Some(*at));
    if indexes.is_empty() && upsert.target.is_some() {
        let message = "ON CONFLICT clause does not match any PRIMARY KEY or UNIQUE constraint";
        return Err(Error::new(ErrorKind::Statement, message));
    }
    Ok(indexes)
}

impl<'a> Rewriter<'a> {
    fn new(sql: &'a str, table: &'a Table, tokens: &[Token<'_>]) -> Result<Self, Error> {
        let (names, numbers) = parameter_numbers(tokens)?;
        Ok(Rewriter { sql, table, names, numbers })
    }

    /// The text of the tokens. With `excluded`, columns of that table become parameters too.
    fn copy(
        &self,
        mut tokens: &[Token<'_>],
        mut excluded: Option<&mut Vec<usize>>,
    ) -> Result<String, Error> {
        let mut text = String::new();
        let mut end = tokens.first().map_or(0, |first| first.start);
        let mut depth = 0;
        while let Some(token) = tokens.first() {
            // The text goes into parentheses, and must not close them.
            depth += i32::from(token.is("(")) - i32::from(token.is(")"));
            if depth < 0 {
                return Err(Error::new(ErrorKind::Statement, r#"near ")": syntax error"#));
            }
            let mut collation = "BINARY";
            let (mut number, mut taken) = (self.numbers.get(&token.start).copied(), 1);
            if let (Some(excluded), [table, dot, column, ..]) = (&mut excluded, tokens)
                && dot.is(".")
                && table.name().is_some_and(|name| name.eq_ignore_ascii_case("excluded"))
            {
                let unknown = format!("no such column: excluded.{}", column.text.escape_debug());
                let column = column.name().and_then(|name| self.table.column(&name));
                let column = column.ok_or(Error::new(ErrorKind::Statement, unknown))?;
                collation = self.table.columns[column].collation();
                excluded.push(column);
                (number, taken) = (Some(self.names.len() + 1 + excluded.len()), 3);
            }
            text.push_str(&self.sql[end..token.start]);
            text.push_str(&match (number, collation) {
                (None, _) => token.text.into(),
                (Some(number), "BINARY") => format!("?{number} "),
                (Some(number), _) => format!("(?{number} COLLATE {collation}) "),
            });
            end = tokens[taken - 1].end();
            tokens = &tokens[taken..];
        }
        Ok(text)
    }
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
        context.writing.replace(Some(Writing {
            on_violation: self.on_violation,
            omitted: Some(Rc::clone(&self.omitted)),
            proposed: (self.gathers || !self.upserts.is_empty()).then(Vec::new),
            joined: self.is_joined.then(BTreeMap::new),
            written: self.returning.is_some().then(Vec::new),
            blocked: (self.on_violation == OnViolation::Abort && self.upserts.is_empty())
                .then(Vec::new),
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
