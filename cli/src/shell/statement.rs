//! One statement in the SQL session: its rows for the printer, or its error with a caret.

use quorate::released_texts::autoid_cause;
use quorate_sql::{Session, SqlValue, StatementKind, TableInfo};
use unicode_width::UnicodeWidthStr as _;

use super::at_node::{AtNode, Stop, Survey};
use super::console::Printer;
use super::file::OpenFile;
use super::table;
use super::target::{self, Target};
use crate::failure::Failure;
use crate::source::{self, Opened};
use crate::statements::{Cause, Problem, Spelling};
use crate::terminal::{Look, fitted};
use crate::transfer::datum::Datum;
use crate::{interrupt, output, sqlite};

/// Follows "no such table" while the data may be out of date.
const BEHIND: &str =
    ". The node may be behind and not have this table yet. Check `quorate status`, then retry";

/// The SQL session of a console.
pub(super) struct Sql<'d> {
    target: &'d Target,
    /// The database that was used last. Of two guests, it has seen all that the console has done.
    pub(super) opened: &'d Opened,
    /// On `opened`.
    session: Session,
    /// While there is one, it gets the statements in place of `session`.
    at_node: Option<AtNode<'d>>,
    /// While there is one, it gets the statements in place of both.
    pub(super) file: Option<OpenFile>,
}

impl<'d> Sql<'d> {
    pub(super) fn new(target: &'d Target) -> Result<Sql<'d>, Failure> {
        let opened = &target.opened;
        let at_node = target.remote.as_ref().map(|remote| {
            AtNode::new(&opened.database, remote.node.timeout(), opened.read_only.is_some())
        });
        Ok(Sql { target, opened, session: session(opened)?, at_node, file: None })
    }

    /// Turns to a SQLite file, or back to the classes. After a failure all stays as it was.
    pub(super) fn open(&mut self, name: Option<&str>) -> Result<(), Failure> {
        self.file = name.map(|name| OpenFile::open(self.with_records()?, name)).transpose()?;
        Ok(())
    }

    /// The database, for a command that needs its records in this process.
    pub(super) fn with_records(&mut self) -> Result<&'d Opened, Failure> {
        self.turn_to(self.target.with_records()?)?;
        Ok(self.opened)
    }

    /// Runs the statements in this process from now on, unless the session at the node has a
    /// transaction or temporary tables.
    pub(super) fn move_to_copy(&mut self) -> Result<(), Failure> {
        if let Some(carried) = self.at_node.as_ref().and_then(AtNode::carried) {
            self.with_records()?;
            self.session.take_over(carried).map_err(Failure::new)?;
            self.at_node = None;
        }
        Ok(())
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.session.in_transaction()
            || self.at_node.as_ref().is_some_and(AtNode::is_in_transaction)
            || self.file.as_ref().is_some_and(|file| file.session.in_transaction())
    }

    /// The tables with these names, or all whose records can be read.
    pub(super) fn tables(&mut self, names: &[String]) -> Result<Vec<TableInfo>, Failure> {
        let mut tables = self.session.tables().map_err(Failure::new)?;
        let is_named = |table: &TableInfo, name: &String| table.name.eq_ignore_ascii_case(name);
        if let Some(name) = names.iter().find(|name| !tables.iter().any(|t| is_named(t, name))) {
            let advice = if self.may_be_behind() { BEHIND } else { ". Type .tables for a list" };
            return Err(Failure::new(format!("no such table: {name}{advice}")));
        }
        let can_read = |class: &String| match &self.target.remote {
            Some(remote) if !self.has_records() => {
                remote.classes.as_ref().is_none_or(|listed| listed.contains(class))
            }
            _ => self.opened.has(class),
        };
        tables.retain(|table| match names {
            [] => can_read(&table.class),
            _ => names.iter().any(|name| is_named(table, name)),
        });
        Ok(tables)
    }

    pub(super) fn survey(&mut self) -> Result<Survey, Failure> {
        let has_records = self.has_records();
        match self.at_node.as_mut().filter(|_| !has_records).map(AtNode::survey) {
            Some(Ok(survey)) => return Ok(survey),
            Some(Err(Stop::Moves(why))) => self.move_because(why)?,
            Some(Err(stop)) => return Err(self.explained(stop, "")),
            None => {}
        }
        let classes = self.opened.database.statistics().classes.into_iter();
        let counts = classes.map(|class| (class.name, class.records)).collect();
        Ok(Survey { counts, files: sqlite::names(self.opened)? })
    }

    /// Runs a statement. Gives the number of changed rows if it is one that writes.
    pub(super) fn run(
        &mut self,
        text: &str,
        printer: &mut Printer,
    ) -> Result<Option<u64>, Failure> {
        let ran = match &mut self.file {
            Some(_) if is_memory_limit(text) => self.run_here(text, printer),
            Some(file) => file.run(self.opened, text, printer).map_err(Stop::Failed),
            None => self.run_on_classes(text, printer),
        };
        ran.map_err(|stop| self.with_lag_hint(self.explained(stop, text)))
    }

    /// Runs an insert that gives an autoid. If the table refuses the number, this gives the reason.
    pub(super) fn insert_with_autoid(
        &mut self,
        text: &str,
        printer: &mut Printer,
    ) -> Result<Option<String>, Failure> {
        match self.run_on_classes(text, printer) {
            Ok(_) => Ok(None),
            Err(Stop::Problem(Problem { cause: Cause::Autoid(reason), .. })) => {
                Ok(Some(autoid_cause(&reason).to_owned()))
            }
            Err(stop) => Err(self.explained(stop, text)),
        }
    }

    fn run_on_classes(&mut self, text: &str, printer: &mut Printer) -> Result<Option<u64>, Stop> {
        if self.at_node.is_some() {
            self.turn_to(&self.target.opened).map_err(Stop::Failed)?;
        }
        match self.at_node.as_mut().map(|at_node| at_node.run(text, printer)) {
            Some(Err(Stop::Moves(why))) => self.move_because(why).map_err(Stop::Failed)?,
            Some(ran) => return ran,
            None => {}
        }
        self.run_here(text, printer)
    }

    fn run_here(&mut self, text: &str, printer: &mut Printer) -> Result<Option<u64>, Stop> {
        let database = &self.opened.database;
        let failed = |error| Stop::Problem(problem_of(&error, database));
        if self.opened.read_only.is_some() {
            let kind = self.session.describe(text).map_err(failed)?.kind;
            if matches!(kind, StatementKind::Write | StatementKind::Schema) {
                self.opened.expect_writable().map_err(Stop::Failed)?;
            }
        }
        let mut rows = self.session.query(text, ()).map_err(failed)?;
        let changed = rows.changed_rows();
        let columns = rows.columns().iter();
        let (names, spellings): (Vec<_>, Vec<_>) =
            columns.map(|it| (it.name.clone(), Spelling::of(it.field_type.as_ref()))).unzip();
        // Asked for first, so that a query that fails at once prints no header.
        let mut row = rows.next().map_err(failed)?;
        if !names.is_empty() {
            printer.begin(&names).map_err(Stop::Failed)?;
        }
        while let Some(values) = row {
            let data = values.values().zip(&spellings).map(|(value, it)| datum(value, *it));
            printer.row(&data.collect::<Vec<_>>()).map_err(Stop::Failed)?;
            row = rows.next().map_err(failed)?;
        }
        Ok(changed)
    }

    fn has_records(&self) -> bool {
        self.target.remote.is_none() || !std::ptr::eq(self.opened, &self.target.opened)
    }

    fn turn_to(&mut self, next: &'d Opened) -> Result<(), Failure> {
        if !std::ptr::eq(self.opened, next) {
            target::follow(&next.database, &self.opened.database);
            self.session = session(next)?;
            self.opened = next;
        }
        Ok(())
    }

    fn move_because(&mut self, why: &str) -> Result<(), Failure> {
        output::note(&fitted(&format!(
            "note: {why}, so the session continues on a local copy of the data"
        )));
        self.move_to_copy()
    }

    fn may_be_behind(&self) -> bool {
        source::lag(&self.opened.database).is_some()
    }

    /// A node without a quorum may lack the commit that created a table.
    fn with_lag_hint(&self, mut failure: Failure) -> Failure {
        if failure.message.starts_with("no such table") && self.may_be_behind() {
            let line_end = failure.message.find('\n').unwrap_or(failure.message.len());
            failure.message.insert_str(line_end, BEHIND);
        }
        failure
    }

    fn explained(&self, stop: Stop, text: &str) -> Failure {
        match stop {
            Stop::Problem(problem) => match self.opened.expect_writable() {
                Err(read_only) if problem.cause == Cause::ReadOnly => read_only,
                _ => failure(&problem, text),
            },
            Stop::Failed(failure) => failure,
            Stop::Moves(why) => Failure::new(why),
        }
    }
}

/// A node that starts without a quorum is still opening, but only its own reason helps the user.
fn problem_of(error: &quorate_sql::Error, database: &quorate::Database) -> Problem {
    use quorate::{CommitError, Error};
    match (error.engine(), source::lag(database)) {
        (Some(Error::Commit(CommitError::NotListening)), Some(why)) => {
            let step = "Run `quorate status` for the next step, then retry";
            Problem::new(Cause::Passing, format!("not committed: {why}. {step}"))
        }
        _ => Problem::of(error),
    }
}

fn session(opened: &Opened) -> Result<Session, Failure> {
    let mut session = Session::new(&opened.database).map_err(Failure::new)?;
    session.set_interrupt_check(interrupt::is_raised);
    session.set_warning_handler(warn);
    Ok(session)
}

pub(super) fn warn(text: &str) {
    output::note(&fitted(&format!("warning: {text}")));
}

/// That limit holds for the whole process, and SQLite would ignore its pragma.
fn is_memory_limit(text: &str) -> bool {
    let mut words = text.split([' ', '\t', '\r', '\n', '=', '(', ';']).filter(|it| !it.is_empty());
    ["PRAGMA", "memory_limit"]
        .iter()
        .all(|it| words.next().is_some_and(|word| word.eq_ignore_ascii_case(it)))
}

pub(super) fn datum(value: SqlValue<'_>, spelling: Spelling) -> Datum {
    match (value, spelling) {
        (SqlValue::Null, _) => Datum::Null,
        (SqlValue::Integer(number @ (0 | 1)), Spelling::Boolean) => Datum::Boolean(number == 1),
        (SqlValue::Integer(number), _) => Datum::Number(number.to_string()),
        (SqlValue::Real(number), _) => Datum::real(number),
        (SqlValue::Blob(bytes), _) => Datum::bytes(&bytes),
        (SqlValue::Text(text), Spelling::Unsigned) if is_canonical(&text) => {
            Datum::Number(text.into())
        }
        (SqlValue::Text(text), Spelling::Json) => {
            crate::transfer::json::parse(&text).unwrap_or_else(|_| Datum::Text(text.into()))
        }
        (SqlValue::Text(text), _) => Datum::Text(text.into()),
    }
}

pub(super) fn failure(problem: &Problem, text: &str) -> Failure {
    let place = problem.offset.and_then(|offset| caret(text, offset)).unwrap_or_default();
    Failure {
        is_in_doubt: problem.cause == Cause::InDoubt,
        is_passing: problem.cause == Cause::Passing,
        ..Failure::new(format!("{}{place}", problem.message))
    }
}

/// The line of the mistake, or as much of it as fits, and a caret below the mistake.
fn caret(text: &str, offset: usize) -> Option<String> {
    let room = Look::now().width.unwrap_or(100).saturating_sub(4).max(10);
    let (before, behind) = text.split_at_checked(offset)?;
    let shown = |part: &str| table::escaped(&part.replace('\t', " "));
    let before = shown(before.rsplit('\n').next()?);
    let behind = shown(behind.lines().next().unwrap_or_default());
    let left = room - behind.width().min(room / 3);
    let backwards: String = before.chars().rev().take(4 * left).collect();
    let kept = &before[before.len() - crate::terminal::front(&backwards, left).len()..];
    let rest = crate::terminal::front(&behind, room.saturating_sub(kept.width()));
    let start = if kept.len() < before.len() { " …" } else { "  " };
    let end = if rest.len() < behind.len() { "…" } else { "" };
    Some(format!("\n{start}{kept}{rest}{end}\n  {}^", " ".repeat(kept.width())))
}

/// Another arm of a `UNION` may put any text into a column of numbers.
fn is_canonical(text: &str) -> bool {
    text.parse::<u64>().is_ok_and(|number| number.to_string() == text)
}
