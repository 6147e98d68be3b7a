//! Sessions and plain SQLite behind one interface.

use std::sync::mpsc;

use proptest::test_runner::{Config, RngSeed};
use quorate::{Database, Dictionary, Options};
use quorate_sql::{Error, Session, SqlValue};
use rusqlite::types::ValueRef;

pub(crate) type Table = Vec<Vec<SqlValue<'static>>>;

pub(crate) trait Engine {
    /// The rows of a statement and the number of rows that it has changed, or its message.
    fn run(&mut self, sql: &str) -> Result<(Table, u64), String>;
}

impl Engine for Session {
    fn run(&mut self, sql: &str) -> Result<(Table, u64), String> {
        let rows = self.query(sql, ()).map_err(|error| error.to_string())?;
        let changed = rows.changed_rows().unwrap_or(0);
        Ok((rows.into_vec().map_err(|error| error.to_string())?, changed))
    }
}

impl Engine for rusqlite::Connection {
    fn run(&mut self, sql: &str) -> Result<(Table, u64), String> {
        let value = |value: ValueRef<'_>| match value {
            ValueRef::Null => SqlValue::Null,
            ValueRef::Integer(number) => number.into(),
            ValueRef::Real(number) => number.into(),
            ValueRef::Text(text) => String::from_utf8_lossy(text).into_owned().into(),
            ValueRef::Blob(bytes) => bytes.to_vec().into(),
        };
        let before = self.total_changes();
        let rows = self.prepare(sql).and_then(|mut statement| {
            let width = statement.column_count();
            let row =
                |row: &rusqlite::Row<'_>| (0..width).map(|at| row.get_ref(at).map(value)).collect();
            statement.query_map([], row)?.collect()
        });
        Ok((rows.map_err(|error| error.to_string())?, self.total_changes() - before))
    }
}

/// The same few cases in each run. `PROPTEST_CASES` asks for that many new ones.
pub(crate) fn config(cases: u32) -> Config {
    let config = Config { failure_persistence: None, ..Config::default() };
    match std::env::var_os("PROPTEST_CASES") {
        Some(_) => config,
        None => Config { cases, rng_seed: RngSeed::Fixed(1), ..config },
    }
}

pub(crate) fn dictionary(classes: &str) -> Dictionary {
    Dictionary::parse(&format!("declare database test; {classes}")).unwrap()
}

pub(crate) fn session(classes: &str) -> Session {
    Session::new(&Database::open("test", dictionary(classes), Options::default()).unwrap()).unwrap()
}

/// The warnings of a session from now on.
pub(crate) fn warnings(session: &mut Session) -> mpsc::Receiver<String> {
    let (sender, warnings) = mpsc::channel();
    session.set_warning_handler(move |text| drop(sender.send(text.to_owned())));
    warnings
}

pub(crate) fn lines(rows: &Table, separator: &str) -> Vec<String> {
    let cell = |value: &SqlValue<'_>| match value {
        SqlValue::Null => "NULL".to_owned(),
        SqlValue::Integer(number) => number.to_string(),
        SqlValue::Real(number) => format!("{number:?}"),
        SqlValue::Text(text) if text.is_empty() => "(empty)".to_owned(),
        SqlValue::Text(text) => text.to_string(),
        SqlValue::Blob(bytes) => format!("{bytes:02X?}"),
    };
    rows.iter().map(|row| row.iter().map(cell).collect::<Vec<_>>().join(separator)).collect()
}

/// The rows of a statement as one text: spaces between values, commas between rows.
#[track_caller]
pub(crate) fn ask(session: &mut Session, sql: &str) -> String {
    lines(&session.run(sql).unwrap().0, " ").join(", ")
}

#[track_caller]
pub(crate) fn failure(session: &mut Session, sql: &str) -> Error {
    session.execute(sql, ()).expect_err(sql)
}
