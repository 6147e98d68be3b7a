//! A SQLite file of the database, while the shell has it open.

use quorate_sql::{FileSession, quote_name};
use quorate_sqlite::rusqlite::OpenFlags;
use quorate_sqlite::{CLASSES, Error, Files};

use super::console::Printer;
use super::statement::{datum, failure, warn};
use crate::failure::Failure;
use crate::source::Opened;
use crate::statements::{Problem, Spelling};
use crate::transfer::datum::Datum;
use crate::{interrupt, output, sqlite};

/// The entries of the file's schema, without those that SQLite makes for itself.
const OBJECTS: &str = "main.sqlite_schema WHERE name NOT GLOB 'sqlite_*' AND tbl_name NOT IN \
                       (SELECT name FROM pragma_table_list WHERE type = 'shadow')";

pub(super) struct OpenFile {
    pub(super) name: String,
    pub(super) session: FileSession,
}

impl OpenFile {
    pub(super) fn open(opened: &Opened, name: &str) -> Result<OpenFile, Failure> {
        check_name(name)?;
        if !CLASSES.iter().all(|class| opened.has(class)) {
            return Err(Failure::new(
                "cannot open the SQLite file: --classes fetched no SQLite files. Pass --file \
                 together with --classes",
            ));
        }
        let flags = match opened.read_only {
            Some(_) => OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX,
            None => OpenFlags::default(),
        };
        let connection = Files::of(&opened.database).connect_with(name, flags)?;
        if !sqlite::names(opened)?.iter().any(|known| known == name) {
            output::note(&format!("note: the SQLite file {name} is new and empty{}", hint(name)));
        }
        let session = FileSession::new(&opened.database, connection, interrupt::is_raised);
        Ok(OpenFile { name: name.to_owned(), session: session.map_err(Failure::new)? })
    }

    /// Runs a statement. Gives the number of changed rows if it is one that writes.
    pub(super) fn run(
        &mut self,
        opened: &Opened,
        text: &str,
        printer: &mut Printer,
    ) -> Result<Option<u64>, Failure> {
        let failed = |error| explained(&error, text);
        Error::take_last();
        let mut statement = self.session.prepare(text).map_err(failed)?;
        statement.warnings().iter().for_each(|text| warn(text));
        if statement.writes() {
            opened.expect_writable()?;
        }
        let mut row = statement.next_row().map_err(failed)?;
        let columns = statement.columns();
        if !columns.is_empty() {
            printer.begin(&columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>())?;
        }
        while let Some(values) = row {
            let typed = values.into_iter().zip(&columns);
            let data =
                typed.map(|(value, column)| datum(value, Spelling::of(column.field_type.as_ref())));
            printer.row(&data.collect::<Vec<_>>())?;
            row = statement.next_row().map_err(failed)?;
        }
        Ok(statement.changed_rows())
    }

    /// The rows of `.tables`. Views and virtual tables are not counted, which could take any time.
    pub(super) fn tables(&mut self) -> Result<Vec<[Datum; 3]>, Failure> {
        let all = format!("SELECT name, rootpage FROM {OBJECTS} AND type IN ('table', 'view')");
        let mut tables = Vec::new();
        for row in self.rows(&format!("{all} ORDER BY name"))? {
            let name = row[0].text().to_string();
            let count = format!("SELECT count(*) FROM main.{} NOT INDEXED", quote_name(&name));
            let columns = format!(
                "SELECT group_concat(name, ', ') FROM pragma_table_xinfo('{}', 'main') \
                 WHERE hidden != 1",
                name.replace('\'', "''")
            );
            // A table that needs the application's own code must not hide the others.
            let mut value = |sql| self.rows(sql).ok()?.pop()?.pop();
            let count = if row[1].text() == "0" { None } else { value(&count) };
            let row = [Some(Datum::Text(name)), count, value(&columns)];
            tables.push(row.map(|datum| datum.unwrap_or(Datum::Null)));
            interrupt::check().map_err(Failure::new)?;
        }
        Ok(tables)
    }

    /// The statements that made the table of this name, or all. Empty if there is none.
    pub(super) fn schema(&mut self, name: Option<&str>) -> Result<String, Failure> {
        let mut rows = self.rows(&format!("SELECT tbl_name, sql FROM {OBJECTS} ORDER BY rowid"))?;
        rows.retain(|row| name.is_none_or(|name| row[0].text().eq_ignore_ascii_case(name)));
        Ok(rows.iter().map(|row| row[1].text().to_string() + ";\n").collect())
    }

    fn rows(&mut self, sql: &str) -> Result<Vec<Vec<Datum>>, Failure> {
        let (failed, mut rows) = (|error| explained(&error, ""), Vec::new());
        let mut statement = self.session.prepare(sql).map_err(failed)?;
        while let Some(row) = statement.next_row().map_err(failed)? {
            rows.push(row.into_iter().map(|value| datum(value, Spelling::Plain)).collect());
        }
        Ok(rows)
    }
}

pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    Files::check_name(name).map_err(|error| Failure::new(format!("{error}{}", hint(name))))
}

/// Users of `sqlite3` expect a name to be a path.
fn hint(name: &str) -> &'static str {
    let plain = ". To use the file of that name on disk, run `quorate sqlite import` first";
    if std::path::Path::new(name).is_file() { plain } else { "" }
}

fn explained(error: &quorate_sql::Error, text: &str) -> Failure {
    error
        .sqlite_code()
        .and_then(sqlite::reason)
        .unwrap_or_else(|| failure(&Problem::of(error), text))
}
