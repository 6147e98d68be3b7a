//! One statement in the SQL session: its rows for the printer, or its error with a caret.

use quorate::schema::Type;
use quorate_sql::{Error, ErrorKind, Session, SqlValue, StatementKind, TableInfo};
use unicode_width::UnicodeWidthStr as _;

use super::console::Printer;
use super::file::OpenFile;
use super::table;
use crate::failure::Failure;
use crate::interrupt;
use crate::output;
use crate::source::Opened;
use crate::terminal::{Look, fitted};
use crate::transfer::datum::Datum;

/// The SQL session of a console.
pub(super) struct Sql<'d> {
    session: Session,
    /// While there is one, it gets the statements.
    pub(super) file: Option<OpenFile>,
    opened: &'d Opened,
}

impl<'d> Sql<'d> {
    pub(super) fn new(opened: &'d Opened) -> Result<Sql<'d>, Failure> {
        let mut session = Session::new(&opened.database).map_err(Failure::new)?;
        session.set_interrupt_check(interrupt::is_raised);
        session.set_warning_handler(|text| output::note(&fitted(&format!("warning: {text}"))));
        Ok(Sql { session, file: None, opened })
    }

    /// Turns to a SQLite file, or back to the classes. After a failure all stays as it was.
    pub(super) fn open(&mut self, name: Option<&str>) -> Result<(), Failure> {
        self.file = name.map(|name| OpenFile::open(self.opened, name)).transpose()?;
        Ok(())
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.session.in_transaction()
            || self.file.as_ref().is_some_and(|file| file.session.in_transaction())
    }

    /// The tables with these names, or all whose records are here.
    pub(super) fn tables(&mut self, names: &[String]) -> Result<Vec<TableInfo>, Failure> {
        let mut tables = self.session.tables().map_err(Failure::new)?;
        let is_named = |table: &TableInfo, name: &String| table.name.eq_ignore_ascii_case(name);
        if let Some(name) = names.iter().find(|name| !tables.iter().any(|t| is_named(t, name))) {
            return Err(Failure::new(format!("there is no table {name}; .tables lists them")));
        }
        tables.retain(|table| match names {
            [] => self.opened.has(&table.class),
            _ => names.iter().any(|name| is_named(table, name)),
        });
        Ok(tables)
    }

    /// Runs a statement. Gives the number of changed rows if it is one that writes.
    pub(super) fn run(
        &mut self,
        text: &str,
        printer: &mut Printer,
    ) -> Result<Option<u64>, Failure> {
        if let Some(file) = self.file.as_mut().filter(|_| !is_memory_limit(text)) {
            return file.run(self.opened, text, printer);
        }
        let failed = |error| failure(&error, text);
        if self.opened.read_only.is_some() {
            let kind = self.session.describe(text).map_err(failed)?.kind;
            if matches!(kind, StatementKind::Write | StatementKind::Schema) {
                self.opened.expect_writable()?;
            }
        }
        let mut rows = self.session.query(text, ()).map_err(failed)?;
        let (changed, columns) = (rows.changed_rows(), rows.columns().to_vec());
        // Asked for first, so that a query that fails at once prints no header.
        let mut row = rows.next().map_err(failed)?;
        if !columns.is_empty() {
            printer.begin(&columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>())?;
        }
        while let Some(values) = row {
            let typed = values.values().zip(&columns);
            let data = typed.map(|(value, column)| datum(value, column.field_type.as_ref()));
            printer.row(&data.collect::<Vec<_>>())?;
            row = rows.next().map_err(failed)?;
        }
        Ok(changed)
    }

    /// Runs an insert that gives an autoid. If the table refuses the number, this gives the reason.
    pub(super) fn insert_with_autoid(&mut self, text: &str) -> Result<Option<String>, Failure> {
        self.opened.expect_writable()?;
        let Err(error) = self.session.execute(text, ()) else { return Ok(None) };
        match error.engine() {
            Some(quorate::Error::AutoidRefused { reason, .. }) => {
                Ok(reason.split("; ").next().map(str::to_owned))
            }
            _ => Err(failure(&error, text)),
        }
    }
}

/// That limit holds for the whole process, and SQLite would ignore its pragma.
fn is_memory_limit(text: &str) -> bool {
    let mut words = text.split([' ', '\t', '\r', '\n', '=', '(', ';']).filter(|it| !it.is_empty());
    ["PRAGMA", "memory_limit"]
        .iter()
        .all(|it| words.next().is_some_and(|word| word.eq_ignore_ascii_case(it)))
}

/// SQL has booleans as integers, and large numbers and structs as text. The field tells them apart.
pub(super) fn datum(value: SqlValue<'_>, ty: Option<&Type>) -> Datum {
    match (value, ty) {
        (SqlValue::Null, _) => Datum::Null,
        (SqlValue::Integer(number @ (0 | 1)), Some(Type::Boolean)) => Datum::Boolean(number == 1),
        (SqlValue::Integer(number), _) => Datum::Number(number.to_string()),
        (SqlValue::Real(number), _) => Datum::real(number),
        (SqlValue::Blob(bytes), _) => Datum::bytes(&bytes),
        (SqlValue::Text(text), Some(Type::Unsigned(_))) if is_canonical(&text) => {
            Datum::Number(text.into())
        }
        (SqlValue::Text(text), Some(Type::Struct(_) | Type::Vector(_) | Type::Array(..))) => {
            crate::transfer::json::parse(&text).unwrap_or_else(|_| Datum::Text(text.into()))
        }
        (SqlValue::Text(text), _) => Datum::Text(text.into()),
    }
}

pub(super) fn failure(error: &Error, text: &str) -> Failure {
    let place = error.offset().and_then(|offset| caret(text, offset)).unwrap_or_default();
    Failure {
        is_in_doubt: error.kind() == ErrorKind::InDoubt,
        is_passing: matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NoQuorum),
        ..Failure::new(format!("{error}{place}"))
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
