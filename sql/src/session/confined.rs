//! A session that a node runs for one of its clients, with no more than that client's rights.
//!
//! A guest is held to its rights by the records that it gets and by the requests that its node
//! takes. A session at the node has all records and commits by itself, so it checks the same here:
//!
//! * A class that the client may not read is refused when a statement is compiled. So neither rows
//!   nor the planner's statistics of it can show.
//! * A write to a class needs the role writer before it runs, and a change of the schema the role
//!   operator.
//! * The node's `local` classes and the limit of its process are not for clients.
//!
//! Files, extensions and SQLite's pragmas are closed to every session, by `guard`.

use std::sync::Arc;

use quorate::schema::ClassId;
use quorate::{
    Client, CommitError, Dictionary, Freshness, Index, SchemaChangeError, Transaction, UserRole,
};

use crate::context::Context;
use crate::error::engine;
use crate::guard::STEPS_PER_LOOK;
use crate::memory::Meter;
use crate::rowid::LastRow;
use crate::session::compile::prepare::Action;
use crate::session::pragmas::Pragma;
use crate::syntax::Control;
use crate::syntax::{Kind, Tokens};
use crate::tables::Table;
use crate::{Error, ErrorKind, Session, StatementKind, account};

/// The memory that compiling takes outside of SQLite, for each token of a statement.
const TOKEN_BYTES: u64 = 128;

/// As [`STEPS_PER_LOOK`], but a few rows: a function may take long for each of them.
const CLIENT_STEPS_PER_LOOK: i32 = 100;

/// The length at which [`Session::redacted`] cuts a statement.
const REDACTED_BYTES: usize = 200;

/// What a session outside of a transaction remembers, apart from temporary tables. With it another
/// session can take its place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Carried {
    /// The result of `last_insert_rowid()`.
    pub last_rowid: Option<i64>,
    /// The result of `changes()`.
    pub changes: Option<i64>,
    /// The result of `total_changes()`.
    pub total_changes: Option<i64>,
    /// `PRAGMA foreign_keys` was switched off.
    pub ignores_foreign_keys: bool,
    /// The value of `PRAGMA freshness`; none for the default.
    pub freshness: Option<Freshness>,
}

/// The cause of a refusal that holds only at a node.
#[derive(Debug)]
struct OnlyInCopy;

#[doc(hidden)]
impl Session {
    /// A session with the rights of `client`. Its transactions have no time limit, since people
    /// type slowly: the caller ends an abandoned one.
    pub fn for_client(database: &quorate::Database, client: Client) -> Result<Self, Error> {
        let session = Session::new(database)?;
        session.context.client.get_or_init(|| client);
        Ok(session)
    }

    /// As [`Session::describe`]. Within an allowance, an interrupt ends SQLite's compiler too.
    pub fn describe_interruptibly(&mut self, sql: &str) -> Result<StatementKind, Error> {
        self.finish();
        self.context.interrupt.clear();
        self.refresh()?;
        let interrupt = Arc::clone(&self.context.interrupt);
        let describe = || self.describe(sql).map(|it| it.kind);
        let kind = account::interruptible(Arc::clone(&interrupt), describe);
        if !matches!(kind, Ok(StatementKind::Transaction)) && interrupt.is_due() {
            // A pass may have taken the refusal of memory for an answer, so its result must go.
            self.is_stale = true;
            self.context.failure.take();
            return Err(self.follow_sqlite(Error::interrupted()));
        }
        let kind = kind?;
        let steps = match self.cache.current().action {
            // SQLite commits these itself, and reports an interrupt at a look that follows that.
            Action::Temporary { .. } | Action::Control(_) => STEPS_PER_LOOK,
            _ => CLIENT_STEPS_PER_LOOK,
        };
        self.main.trusted(|it| it.progress_handler(steps, Some(move || interrupt.is_due())))?;
        Ok(kind)
    }

    /// The start of a statement in one line, for people who may not read its data. Each value is a
    /// `?`, and comments are left out.
    pub fn redacted(sql: &str) -> String {
        let (mut text, mut end, mut is_default) = (String::new(), 0, false);
        for token in Tokens::new(sql) {
            let is_value = match token.kind {
                Kind::Text | Kind::Number => true,
                // SQLite takes a name behind DEFAULT for a text.
                Kind::Word | Kind::Quoted if is_default => !token.is("VALUES"),
                _ => token.is_any(&["TRUE", "FALSE"]),
            };
            let shown = match token.kind {
                Kind::Blob => "x?",
                _ if is_value => "?",
                _ => token.text,
            };
            let gap = (end > 0 && token.start > end).then_some(' ');
            for letter in gap.into_iter().chain(shown.chars()) {
                if text.len() >= REDACTED_BYTES {
                    return text + "...";
                }
                text.push_str(&quorate::printable(letter.encode_utf8(&mut [0; 4])));
            }
            (end, is_default) = (token.end(), token.is("DEFAULT"));
        }
        text
    }

    /// True if the statement that was just described can commit a write or change the schema.
    pub fn may_commit(&self) -> bool {
        match self.cache.current().action {
            Action::Define => true,
            Action::Change(_) => self.explicit.is_none(),
            Action::Control(Control::Commit | Control::Release(_)) => {
                self.context.open.borrow().as_ref().is_some_and(|it| it.transaction().writes() > 0)
            }
            _ => false,
        }
    }

    /// True if it has made a temporary table or view at some time.
    pub fn has_temporary(&self) -> bool {
        self.has_temporary
    }

    /// What another session needs to take its place.
    pub fn carried(&self) -> Carried {
        Carried {
            last_rowid: match self.context.rowids.last.get() {
                LastRow::Known(rowid) => Some(rowid),
                LastRow::None | LastRow::Awaited(_) => None,
            },
            changes: self.context.counters.changes.get(),
            total_changes: self.context.counters.total_changes.get(),
            ignores_foreign_keys: !self.wants_foreign_keys,
            freshness: self.freshness,
        }
    }

    /// Lets a new session take the place of another.
    pub fn take_over(&mut self, carried: Carried) -> Result<(), Error> {
        self.context.rowids.last.set(carried.last_rowid.map_or(LastRow::None, LastRow::Known));
        self.context.counters.changes.set(carried.changes);
        // It may come from a client, and later statements add to it.
        let total_changes = carried.total_changes.map(|total| total.clamp(0, i64::MAX / 2));
        self.context.counters.total_changes.set(total_changes);
        self.freshness = carried.freshness;
        if carried.ignores_foreign_keys {
            self.pragma(Pragma::ForeignKeys(Some(false)))?;
        }
        Ok(())
    }

    /// Ends the query that [`Rows::suspend`](crate::Rows::suspend) has left, if there is one.
    pub fn end_query(&mut self) {
        self.finish();
        self.context.pause();
    }
}

impl Session {
    /// Every change of the schema goes through here. `unwritten` is a class that must not have been
    /// written since the snapshot of a transaction.
    pub(crate) fn commit_schema(
        &self,
        from: &Dictionary,
        to: &Dictionary,
        unwritten: Option<(&Transaction<'_>, ClassId)>,
    ) -> Result<Index, SchemaChangeError> {
        let change = || match unwritten {
            Some((reader, class)) => self.database.change_schema_if_unwritten(reader, class, to),
            None => self.database.change_schema(from, to),
        };
        match self.context.client.get() {
            Some(client) => client.change_schema(from, to, change),
            None => change(),
        }
    }
}

impl Context {
    /// Refuses a table that the session's client may not use.
    pub(crate) fn expect_open(&self, table: &Table) -> Result<(), Error> {
        let Some(client) = self.client.get() else { return Ok(()) };
        let class = table.class();
        if class.local {
            return Err(only_in_copy(&format!("the local class {}", class.name)));
        }
        if !client.may_read(&class.name) {
            return Err(quorate::Error::NotChosen { class: class.name.clone() }.into());
        }
        Ok(())
    }

    /// Refuses a client that may not write. A guest learns that only from its commit, but here a
    /// write takes autoids and turns before.
    #[inline]
    pub(crate) fn expect_writer(&self) -> Result<(), Error> {
        let Some(client) = self.client.get() else { return Ok(()) };
        let allowed = client.require(UserRole::Writer);
        allowed.map_err(|denied| engine(CommitError::Denied { reason: denied.to_string() }))
    }

    /// Counts the memory for compiling a client's statement, before any of it is taken.
    pub(crate) fn meter_text(&self, sql: &str) -> Result<Meter, Error> {
        let mut meter = Meter::default();
        if self.client.get().is_some() {
            meter.add(sql.len() as u64 + TOKEN_BYTES * Tokens::new(sql).count() as u64)?;
        }
        Ok(meter)
    }
}

/// The refusal of something that belongs to the client's own process.
pub(crate) fn only_in_copy(what: &str) -> Error {
    let message = format!(
        "{what} needs a copy of the data, but this session runs at the node. Use it before BEGIN \
         and before creating any temporary table"
    );
    Error::refused(message).caused_by(OnlyInCopy)
}

#[doc(hidden)]
impl Error {
    /// True if the statement changed nothing at the node, and may succeed on a guest's copy.
    pub fn needs_copy(&self) -> bool {
        self.kind() == ErrorKind::Memory
            || std::error::Error::source(self).is_some_and(|cause| cause.is::<OnlyInCopy>())
    }
}

impl std::fmt::Display for OnlyInCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the session runs at the node")
    }
}

impl std::error::Error for OnlyInCopy {}
