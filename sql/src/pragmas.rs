//! The pragmas that the session answers itself: `foreign_keys` and `memory_limit`.

use rusqlite::config::DbConfig;

use crate::memory::{self, LIMIT_MIN_BYTES};
use crate::prepare::{Action, Prepared};
use crate::session::Done;
use crate::tokens::Token;
use crate::{Column, Error, ErrorKind, Session, SqlValue, StatementKind};

/// A pragma with the value that it sets; none if it only asks.
#[derive(Clone, Copy)]
pub(crate) enum Pragma {
    ForeignKeys(Option<bool>),
    MemoryLimit(Option<u64>),
}

/// None for any other statement.
pub(crate) fn compile(tokens: &[Token<'_>]) -> Result<Option<Prepared>, Error> {
    let (name, rest) = match tokens {
        [verb, _, dot, name, rest @ ..] if verb.is("PRAGMA") && dot.is(".") => (name, rest),
        [verb, name, rest @ ..] if verb.is("PRAGMA") => (name, rest),
        _ => return Ok(None),
    };
    let name = name.name().unwrap_or_default().to_lowercase();
    let parts = rest.iter().filter(|token| !token.is_any(&["=", "(", ")"]));
    let value: String = parts.map(|token| token.name().unwrap_or(token.text.into())).collect();
    let wrong = |form: &str| {
        let message = format!("PRAGMA {name} takes {form}; nothing was changed");
        Error::new(ErrorKind::Statement, message).at(rest.first().map(|token| token.start))
    };
    let pragma = match (name.as_str(), value.to_lowercase().as_str()) {
        ("foreign_keys", _) if rest.is_empty() => Pragma::ForeignKeys(None),
        ("foreign_keys", "on" | "yes" | "true") => Pragma::ForeignKeys(Some(true)),
        ("foreign_keys", "off" | "no" | "false") => Pragma::ForeignKeys(Some(false)),
        ("foreign_keys", number) => {
            Pragma::ForeignKeys(Some(number.parse::<u64>().map_err(|_| wrong("ON or OFF"))? != 0))
        }
        ("memory_limit", _) if rest.is_empty() => Pragma::MemoryLimit(None),
        ("memory_limit", number) => {
            let bytes = number.parse::<i64>().ok().and_then(|bytes| u64::try_from(bytes).ok());
            let bytes = bytes.filter(|bytes| *bytes == 0 || *bytes >= LIMIT_MIN_BYTES);
            let form = format!("a number of bytes from {LIMIT_MIN_BYTES} on, or 0 for the default");
            Pragma::MemoryLimit(Some(bytes.ok_or_else(|| wrong(&form))?))
        }
        _ => return Ok(None),
    };
    let mut prepared = Prepared::new(StatementKind::Query, Action::Pragma(pragma));
    if rest.is_empty() {
        prepared.description.columns = vec![Column { name, declared_type: None, field_type: None }];
    }
    Ok(Some(prepared))
}

impl Session {
    pub(crate) fn pragma(&mut self, pragma: Pragma) -> Result<Done, Error> {
        let answer = |number: u64| Ok((vec![vec![SqlValue::from(number)]], None));
        match pragma {
            Pragma::ForeignKeys(None) => return answer(0),
            Pragma::MemoryLimit(None) => return answer(memory::limit_bytes()),
            Pragma::MemoryLimit(Some(bytes)) => memory::choose(bytes),
            Pragma::ForeignKeys(Some(is_on)) => {
                // Temporary tables are SQLite's own, and it keeps their foreign keys.
                let setting = DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY;
                self.main.trusted(|main| main.set_db_config(setting, is_on))?;
                (self.wants_foreign_keys, self.is_stale) = (is_on, true);
                if is_on {
                    self.warn(
                        "PRAGMA foreign_keys stays 0: the database enforces no foreign keys, and \
                         this session now refuses tables that declare one",
                    );
                }
            }
        }
        Ok((Vec::new(), None))
    }
}
