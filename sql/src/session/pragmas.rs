//! The pragmas that the session answers itself, and `ANALYZE`.

use std::borrow::Cow;

use quorate::Freshness;
use rusqlite::config::DbConfig;

use crate::memory::{self, LIMIT_MIN_BYTES};
use crate::session::compile::prepare::{Action, Prepared};
use crate::session::confined::only_in_copy;
use crate::syntax::{Setting, Tree};
use crate::{
    Allowance, Column, Error, ErrorKind, FRESHNESS_WORDS, Session, SqlValue, StatementKind,
};

/// A pragma with the value that it sets; none if it only asks.
#[derive(Clone, Copy)]
pub(crate) enum Pragma {
    ForeignKeys(Option<bool>),
    MemoryLimit(Option<u64>),
    Freshness,
    /// None is the database's default.
    SetFreshness(Option<Freshness>),
    Analyze,
    /// It changes nothing, and answers with this row unless that is empty.
    Idle(&'static [SqlValue<'static>]),
    /// It asks for synced commits, which is not for a session to decide.
    Synced,
}

const ZERO: SqlValue<'static> = SqlValue::Integer(0);
const MEMORY: &[SqlValue<'static>] = &[SqlValue::Text(Cow::Borrowed("memory"))];
const NO_LOG: &[SqlValue<'static>] = &[ZERO, SqlValue::Integer(-1), SqlValue::Integer(-1)];

/// The pragmas that tune SQLite's files, caches and locks, none of which a class has. Programs set
/// them when they connect. Each gives a row if SQLite's does.
fn tuning(name: &str, value: &str) -> Option<Pragma> {
    Some(Pragma::Idle(match (name, value) {
        ("optimize", _) => return Some(Pragma::Analyze),
        ("synchronous", "full" | "extra" | "2" | "3") => return Some(Pragma::Synced),
        ("journal_mode", _) => MEMORY,
        ("wal_checkpoint", _) => NO_LOG,
        ("temp_store", "") => &[SqlValue::Integer(2)],
        ("busy_timeout" | "journal_size_limit" | "mmap_size" | "wal_autocheckpoint", _)
        | ("auto_vacuum" | "cache_size" | "page_size" | "synchronous", "") => &[ZERO],
        ("auto_vacuum" | "cache_size" | "page_size" | "synchronous", _)
        | ("temp_store", "memory" | "default" | "0" | "2") => &[],
        _ => return None,
    }))
}

/// None for any other statement.
pub(crate) fn compile(tree: &Tree<'_>) -> Result<Option<Prepared>, Error> {
    let Some(Setting { name, value, offset }) = tree.pragma() else { return Ok(None) };
    let wrong = |form: &str| {
        let message = format!("PRAGMA {name} must be {form}");
        Error::new(ErrorKind::Statement, message).at(offset)
    };
    let pragma = match (name.as_str(), value.as_str()) {
        ("foreign_keys", _) if offset.is_none() => Pragma::ForeignKeys(None),
        ("foreign_keys", "on" | "yes" | "true") => Pragma::ForeignKeys(Some(true)),
        ("foreign_keys", "off" | "no" | "false") => Pragma::ForeignKeys(Some(false)),
        ("foreign_keys", number) => {
            Pragma::ForeignKeys(Some(number.parse::<u64>().map_err(|_| wrong("ON or OFF"))? != 0))
        }
        ("memory_limit", _) if offset.is_none() => Pragma::MemoryLimit(None),
        ("memory_limit", number) => {
            let bytes = number.parse::<i64>().ok().and_then(|bytes| u64::try_from(bytes).ok());
            let bytes = bytes.filter(|bytes| *bytes == 0 || *bytes >= LIMIT_MIN_BYTES);
            let form = format!("at least {LIMIT_MIN_BYTES} bytes, or 0 for the default");
            Pragma::MemoryLimit(Some(bytes.ok_or_else(|| wrong(&form))?))
        }
        ("freshness", _) if offset.is_none() => Pragma::Freshness,
        ("freshness", "default") => Pragma::SetFreshness(None),
        ("freshness", value) => match FRESHNESS_WORDS.iter().find(|(word, _)| *word == value) {
            Some((_, freshness)) => Pragma::SetFreshness(Some(*freshness)),
            None => return Err(wrong("local, current, linearizable or default")),
        },
        (name, value) => match tuning(name, value) {
            Some(pragma) => pragma,
            None => return Ok(None),
        },
    };
    let names: &[&str] = match pragma {
        Pragma::Idle([_, _, _]) => &["busy", "log", "checkpointed"],
        Pragma::Idle([_])
        | Pragma::ForeignKeys(None)
        | Pragma::MemoryLimit(None)
        | Pragma::Freshness => &[&name],
        _ => &[],
    };
    let column =
        |name: &&str| Column { name: (*name).into(), declared_type: None, field_type: None };
    let mut prepared = Prepared::new(StatementKind::Query, Action::Pragma(pragma));
    prepared.description.columns = names.iter().map(column).collect();
    Ok(Some(prepared))
}

impl Session {
    fn answer(&mut self, row: &[SqlValue<'_>]) -> Result<(), Error> {
        self.rows.fill(row.len(), &self.context.interrupt).push_row(row.iter().cloned())
    }

    pub(crate) fn pragma(&mut self, pragma: Pragma) -> Result<(), Error> {
        match pragma {
            Pragma::Idle([]) => {}
            Pragma::Idle(row) => return self.answer(row),
            Pragma::Synced => self.warn(
                "PRAGMA synchronous has no effect: durability is chosen when the database is \
                 opened",
            ),
            Pragma::Analyze => {
                self.tables.all.iter().for_each(|table| table.statistics.forget());
                self.is_stale = true;
            }
            Pragma::Freshness => {
                let value = match self.freshness_in_effect() {
                    Freshness::AtLeast(index) => index.0.into(),
                    named => {
                        let found = FRESHNESS_WORDS.iter().find(|(_, it)| *it == named);
                        found.map_or(SqlValue::Null, |(word, _)| (*word).into())
                    }
                };
                return self.answer(&[value]);
            }
            Pragma::SetFreshness(freshness) => self.choose_freshness(freshness)?,
            Pragma::ForeignKeys(None) => return self.answer(&[0.into()]),
            Pragma::MemoryLimit(chosen) if self.context.client.get().is_some() => {
                return match chosen {
                    None => self.answer(&[Allowance::limit_bytes().into()]),
                    Some(_) => Err(only_in_copy("PRAGMA memory_limit")),
                };
            }
            Pragma::MemoryLimit(None) => return self.answer(&[memory::limit_bytes().into()]),
            Pragma::MemoryLimit(Some(bytes)) => memory::choose(bytes),
            Pragma::ForeignKeys(Some(is_on)) => {
                // Temporary tables are SQLite's own, and it keeps their foreign keys.
                let setting = DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY;
                self.main.trusted(|main| main.set_db_config(setting, is_on))?;
                (self.wants_foreign_keys, self.is_stale) = (is_on, true);
                if is_on {
                    self.warn(
                        "PRAGMA foreign_keys stays 0: foreign keys are not enforced, and this \
                         session now rejects tables that declare one",
                    );
                }
            }
        }
        Ok(())
    }
}
