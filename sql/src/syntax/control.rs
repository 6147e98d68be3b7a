//! The statements that the session answers itself: those of transactions, and pragmas.

use quorate::Isolation;

use super::Tree;
use super::reader::Reader;
use crate::Error;

/// A statement that begins or ends a transaction, or a part of one.
#[derive(Clone, Debug)]
pub(crate) enum Control {
    Begin { isolation: Option<Isolation>, is_read_only: bool },
    Commit,
    Rollback,
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

/// `PRAGMA name`, perhaps with a value.
pub(crate) struct Setting {
    /// Both are in lower case.
    pub(crate) name: String,
    pub(crate) value: String,
    /// The offset of the value, if it has one.
    pub(crate) offset: Option<usize>,
}

impl Tree<'_> {
    /// None for another statement.
    pub(crate) fn control(&self) -> Result<Option<Control>, Error> {
        let mut reader = Reader(&self.tokens);
        let control = if reader.take("BEGIN") || reader.take("START TRANSACTION") {
            begin(&mut reader)
        } else if reader.take("COMMIT") || reader.take("END") {
            reader.take("TRANSACTION");
            Control::Commit
        } else if reader.take("ROLLBACK") {
            reader.take("TRANSACTION");
            match reader.take("TO SAVEPOINT") || reader.take("TO") {
                true => Control::RollbackTo(reader.name()?),
                false => Control::Rollback,
            }
        } else if reader.take("SAVEPOINT") {
            Control::Savepoint(reader.name()?)
        } else if reader.take("RELEASE SAVEPOINT") || reader.take("RELEASE") {
            Control::Release(reader.name()?)
        } else {
            return Ok(None);
        };
        reader.expect_end()?;
        Ok(Some(control))
    }

    /// None for another statement.
    pub(crate) fn pragma(&self) -> Option<Setting> {
        let (name, rest) = match &self.tokens[..] {
            [verb, _, dot, name, rest @ ..] if verb.is("PRAGMA") && dot.is(".") => (name, rest),
            [verb, name, rest @ ..] if verb.is("PRAGMA") => (name, rest),
            _ => return None,
        };
        let parts = rest.iter().filter(|token| !token.is_any(&["=", "==", "(", ")"]));
        let value: String = parts.map(|token| token.name().unwrap_or(token.text.into())).collect();
        Some(Setting {
            name: name.name().unwrap_or_default().to_lowercase(),
            value: value.to_lowercase(),
            offset: rest.first().map(|token| token.start),
        })
    }
}

fn begin(reader: &mut Reader<'_>) -> Control {
    // Programs for SQLite say these words to rule out anomalies, and serializable rules them out.
    let locks = reader.take("IMMEDIATE") || reader.take("EXCLUSIVE");
    let _ = locks || reader.take("DEFERRED");
    reader.take("TRANSACTION");
    let mut level = |name| reader.take(name) || reader.take(&format!("ISOLATION LEVEL {name}"));
    let isolation = if level("SERIALIZABLE") || locks {
        Some(Isolation::Serializable)
    } else if level("SNAPSHOT") || level("REPEATABLE READ") {
        Some(Isolation::Snapshot)
    } else {
        None
    };
    let is_read_only = !reader.take("READ WRITE") && reader.take("READ ONLY");
    Control::Begin { isolation, is_read_only }
}
