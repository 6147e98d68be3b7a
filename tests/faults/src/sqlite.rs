//! The clients' operations on a SQLite file, which the same judges check.
//!
//! SQLite tells no log index, so each writer counts up a row, whose value takes its place.

use std::time::Duration;

use quorate::Database;
use quorate_kit::Random;
use quorate_sqlite::rusqlite::{self, Connection, Params, ffi};
use quorate_sqlite::{Error, Files};

use crate::client::OPENING_BALANCE;
use crate::history::{Answer, End, Promise, Step};
use crate::{Result, Trouble};

const TABLES: &str = "
    CREATE TABLE register (key INTEGER PRIMARY KEY, value);
    CREATE TABLE series (key, value UNIQUE);
    CREATE INDEX by_key ON series (key);
    CREATE TABLE account (key INTEGER PRIMARY KEY, balance CHECK (balance >= 0));
    CREATE TABLE ballast (key INTEGER PRIMARY KEY, bytes);
    CREATE TABLE commits AS SELECT 0 AS count";

/// Too large for one commit of the engine, so that faults also meet staged pages.
const LARGE: &str = "REPLACE INTO ballast VALUES (1, randomblob(9000000))";

/// One client's connections.
pub(crate) struct Sqlite {
    local: Connection,
    fresh: Connection,
}

fn connect(database: &Database, is_fresh: bool) -> Result<Connection> {
    let files = Files::of(database);
    let vfs = files.vfs().map_err(Trouble::doing("registering"))?;
    Connection::open(format!("file:app?vfs={vfs}&fresh={is_fresh}"))
        .and_then(|connection| connection.busy_timeout(Duration::from_secs(1)).map(|()| connection))
        .map_err(explained)
}

fn explained(error: rusqlite::Error) -> Trouble {
    Trouble::new(format!("SQLite ended with: {error} ({:?})", Error::take_last()))
}

pub(crate) fn prepare(database: &Database, keys: u64) -> Result<()> {
    let rows = (0..keys).map(|key| {
        format!(
            "INSERT INTO register VALUES ({key}, 0); \
             INSERT INTO account VALUES ({key}, {OPENING_BALANCE})"
        )
    });
    let sql = format!("BEGIN; {TABLES}; {}; COMMIT", rows.collect::<Vec<_>>().join(";"));
    connect(database, false)?.execute_batch(&sql).map_err(explained)
}

impl Sqlite {
    pub(crate) fn new(database: &Database) -> Result<Self> {
        Ok(Self { local: connect(database, false)?, fresh: connect(database, true)? })
    }

    pub(crate) fn check_integrity(&self) -> Result<()> {
        let verdict = self.local.query_row("PRAGMA integrity_check", [], |row| row.get(0));
        let verdict: String = verdict.map_err(explained)?;
        (verdict == "ok").then_some(()).ok_or_else(|| Trouble::new(format!("DAMAGE: {verdict}")))
    }

    /// A register's value on this node.
    pub(crate) fn guess(&self, key: u64) -> Option<u64> {
        register(&self.local, key).ok()
    }

    /// Runs the steps in one transaction.
    pub(crate) fn attempt(
        &self,
        mut steps: Vec<Step>,
        promise: Promise,
        random: &mut Random,
    ) -> Result<Answer> {
        // A fresh read has two ways: a parameter of the connection, and a writer's turn.
        let (connection, begin) = match promise {
            Promise::Snapshot | Promise::Current => (&self.local, "BEGIN"),
            Promise::Fresh if random.one_in(2) => (&self.fresh, "BEGIN"),
            Promise::Fresh | Promise::Ordered => (&self.local, "BEGIN IMMEDIATE"),
        };
        let ran = connection.execute_batch(begin).and_then(|()| {
            let changes = connection.total_changes();
            steps.iter_mut().try_for_each(|step| run_step(connection, step))?;
            if promise == Promise::Ordered || connection.total_changes() != changes {
                connection.execute_batch("UPDATE commits SET count = count + 1")?;
                connection.execute_batch(if random.one_in(1500) { LARGE } else { "" })?;
            }
            let index = numbers(connection, "SELECT count FROM commits", [])?[0] as u64;
            connection.execute_batch("COMMIT").map(|()| index)
        });
        let error = match ran {
            Ok(index) => return Ok(Answer { end: End::Ok, steps, index, doubted: false }),
            Err(error) => error,
        };
        let end = match error.sqlite_error().map(|error| error.extended_code) {
            Some(ffi::SQLITE_IOERR_FSYNC) => End::Unknown,
            Some(code) if matches!(code & 0xFF, ffi::SQLITE_BUSY | ffi::SQLITE_IOERR) => {
                End::Failed
            }
            _ => return Err(explained(error)),
        };
        if let Some(unexplained @ (Error::Other(_) | Error::Removed)) = Error::take_last() {
            return Err(Trouble::new(format!("an operation ended with: {unexplained}")));
        }
        if !connection.is_autocommit() {
            connection.execute_batch("ROLLBACK").map_err(explained)?;
        }
        Ok(Answer::without(end, false))
    }
}

fn numbers(connection: &Connection, sql: &str, params: impl Params) -> rusqlite::Result<Vec<i64>> {
    connection.prepare_cached(sql)?.query_map(params, |row| row.get(0))?.collect()
}

fn register(connection: &Connection, key: u64) -> rusqlite::Result<u64> {
    Ok(numbers(connection, "SELECT value FROM register WHERE key = ?", [key as i64])?[0] as u64)
}

fn run_step(connection: &Connection, step: &mut Step) -> rusqlite::Result<()> {
    let write = |sql, key: u64, value: u64| {
        connection.prepare_cached(sql)?.execute([key as i64, value as i64])
    };
    let set = |key, value| write("REPLACE INTO register VALUES (?, ?)", key, value).map(drop);
    match step {
        Step::Read(key, value) => *value = Some(register(connection, *key)?),
        Step::Write(key, value) => set(*key, *value)?,
        Step::Swap(key, expected, value, held) => {
            if held.insert(register(connection, *key)?) == expected {
                set(*key, *value)?;
            }
        }
        Step::List(key, values) => {
            let sql = "SELECT value FROM series WHERE key = ? ORDER BY rowid";
            let found = numbers(connection, sql, [*key as i64])?;
            *values = Some(found.into_iter().map(|value| value as u64).collect());
        }
        Step::Append(key, value) => drop(write("INSERT INTO series VALUES (?, ?)", *key, *value)?),
        Step::Move(from, to, amount, moved) => {
            let take = "UPDATE account SET balance = balance - ?2 WHERE key = ?1 AND balance >= ?2";
            if *moved.insert(from != to && write(take, *from, *amount)? == 1) {
                write("UPDATE account SET balance = balance + ?2 WHERE key = ?1", *to, *amount)?;
            }
        }
        Step::Balances(balances) => {
            *balances = Some(numbers(connection, "SELECT balance FROM account ORDER BY key", [])?);
        }
    }
    Ok(())
}
