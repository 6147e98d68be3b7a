//! Running a statement that writes until its result can be trusted.
//!
//! * Outside of `BEGIN` a statement that loses a conflict runs again. A serializable statement
//!   loses to any write of the rows that it has read, so a long one needs help against short ones:
//!   it waits in line at the leader, or else takes a [`Turn`] among this node's sessions, and the
//!   leader reserves its rows.
//! * A transaction that writes nothing is never certified. On a node that lags, an UPDATE would
//!   then miss a row that another node has acknowledged. So the node catches up in that case, and
//!   the statement runs once more.

use std::time::Duration;

use quorate::{CommitError, FreshError, Freshness, Index, Isolation};

use crate::error::engine;
use crate::memory::WRITE_SET_BYTES;
use crate::session::compile::prepare::{Action, Prepared};
use crate::syntax::OnViolation;
use crate::turns::Turn;
use crate::{Error, ErrorKind, Session, SqlValue};

/// A statement takes a turn after so many losses.
const LOSSES_BEFORE_TURN: u32 = 2;
/// The same where the certifier keeps lines. Its line comes first, as two orders hinder each other.
const LOSSES_BEFORE_TURN_WITH_LINES: u32 = 4;
/// Far more than a statement loses with a turn and a reservation.
const LOSSES_BEFORE_SNAPSHOT: u32 = 24;
/// An error in a statement's text is not held back for longer while the node catches up.
const SCHEMA_WAIT: Duration = Duration::from_secs(2);

/// The earlier runs of one statement.
#[derive(Default)]
pub(crate) struct Attempts {
    pub(crate) losses: u32,
    /// The number by which the leader knows these runs as one statement's; 0 without lines.
    pub(crate) series: u64,
    /// The node has caught up since the statement was given.
    pub(crate) is_fresh: bool,
    /// The data was found as fresh as the session asks.
    pub(crate) is_confirmed: bool,
    turn: Option<Turn>,
    /// Why the statement cannot commit as a serializable one.
    weakened: Option<&'static str>,
}

impl Session {
    /// The isolation of the engine's transaction that this statement begins.
    #[inline]
    pub(crate) fn isolation_for(
        &self,
        writes: bool,
        values: &[SqlValue<'_>],
        attempts: &Attempts,
    ) -> Isolation {
        let (asked, protects_reads) = match &self.explicit {
            Some(explicit) => (explicit.isolation, writes && self.queries_its_table()),
            // Noting its reads would cost time, and would make an addition conflict.
            None if writes && self.writes_what_it_reads(values) => (None, false),
            None => (self.isolation, attempts.weakened.is_none()),
        };
        asked.unwrap_or(if protects_reads { Isolation::Serializable } else { Isolation::Snapshot })
    }

    /// Judges a run of a write outside of `BEGIN`. None if the statement is to run again.
    #[inline]
    pub(crate) fn judge(
        &mut self,
        result: Result<Option<u64>, Error>,
        attempts: &mut Attempts,
    ) -> Result<Option<u64>, Error> {
        match (result, attempts.weakened) {
            (Ok(Some(done)), Some(why)) => {
                self.warn(&format!(
                    "the statement committed under snapshot isolation and not as serializable, \
                     because {why}. Add an index for its conditions"
                ));
                Ok(Some(done))
            }
            (Err(error), _) => self.prepare_again(error, attempts).map(|()| None),
            (result, _) => result,
        }
    }

    #[cold]
    fn prepare_again(&mut self, error: Error, attempts: &mut Attempts) -> Result<(), Error> {
        let may_weaken = self.isolation.is_none() && attempts.weakened.is_none();
        if may_weaken && has_read_too_much(&error) {
            self.context.interrupt.begin_long_work()?;
            attempts.weakened = Some("it read too many rows to check for conflicts");
            return self.take_turn(attempts);
        }
        if error.kind() != ErrorKind::Conflict {
            return Err(error);
        }
        self.context.interrupt.begin_long_work()?;
        attempts.losses += 1;
        if attempts.losses >= self.database.params().transact_attempts {
            return Err(match error.into_engine()? {
                quorate::Error::Commit(last) => {
                    engine(quorate::Error::Exhausted { attempts: attempts.losses, last })
                }
                other => other.into(),
            });
        }
        // Turns do not hold back the transactions of objects. Without a query on its table,
        // the statement's write protects the rows of that table by which it decides.
        if may_weaken && attempts.losses >= LOSSES_BEFORE_SNAPSHOT && !self.queries_its_table() {
            attempts.weakened = Some("other transactions kept writing the rows that it read");
        }
        let has_lines = attempts.series != 0;
        let enough = if has_lines { LOSSES_BEFORE_TURN_WITH_LINES } else { LOSSES_BEFORE_TURN };
        if attempts.losses >= enough {
            self.take_turn(attempts)?;
        }
        quorate::pause_before_retry(attempts.losses);
        if self.context.interrupt.is_due() { Err(Error::interrupted()) } else { Ok(()) }
    }

    #[inline]
    fn writes_what_it_reads(&self, values: &[SqlValue<'_>]) -> bool {
        let Prepared { action: Action::Change(change), kept, .. } = self.cache.current() else {
            return false;
        };
        let Some(direct) = &kept.direct else { return false };
        change.on_violation == OnViolation::Abort
            && direct.writes_what_it_reads(values, &change.conflicts)
    }

    fn queries_its_table(&self) -> bool {
        self.cache.current().description.queries_its_table
    }

    fn take_turn(&self, attempts: &mut Attempts) -> Result<(), Error> {
        if attempts.turn.is_none() {
            attempts.turn = Some(Turn::take(&self.database, &self.context.interrupt)?);
        }
        Ok(())
    }

    /// Catches up with the cluster. True if it has commits that the snapshot lacks.
    #[cold]
    pub(crate) fn is_behind(&self, snapshot: Index) -> Result<bool, Error> {
        if self.writes_local_class() {
            return Ok(false);
        }
        Ok(self.catch_up(None).map_err(unconfirmed)? > snapshot)
    }

    /// True if this node lacked a change of the schema, and has it now. A node that cannot catch
    /// up goes by the schema that it has.
    #[cold]
    pub(crate) fn finds_newer_schema(&self) -> bool {
        self.context.open.borrow().is_none()
            && self.may_lag
            && self.catch_up(Some(SCHEMA_WAIT)).is_ok()
            && !self.tables.are_of(self.database.dictionary())
    }

    pub(crate) fn catch_up(&self, limit: Option<Duration>) -> Result<Index, FreshError> {
        // The session's own connection may be lent to a transaction.
        let connection = self.database.connect_internal();
        connection.map_err(|_| quorate::BeginError::Closed)?.fresh(Freshness::Linearizable, limit)
    }

    /// No other node has rows of a local class, and it can be written without a quorum.
    pub(crate) fn writes_local_class(&self) -> bool {
        matches!(&self.cache.current().action, Action::Change(change) if change.table.class().local)
    }
}

/// The error of a statement that changed nothing on a node that could not catch up.
pub(crate) fn unconfirmed(error: FreshError) -> Error {
    let why = match &error {
        FreshError::Begin(error) => return engine(error.clone()),
        FreshError::NoQuorum { reason } => reason.to_string(),
        FreshError::TimedOut { limit_ms, .. } => format!("no answer within {limit_ms} ms. Retry"),
        _ => "the node is not active in its cluster. Retry on another node".to_owned(),
    };
    let message = format!(
        "the statement found nothing to change, but this node may lack newer commits: {why}"
    );
    Error::new(ErrorKind::NoQuorum, message).caused_by(error)
}

/// The engine has the same error for reads and writes, and the lower limit for reads.
pub(crate) fn has_read_too_much(error: &Error) -> bool {
    matches!(
        error.engine(),
        Some(quorate::Error::Commit(CommitError::TooLarge { limit_bytes, .. }))
            if *limit_bytes < WRITE_SET_BYTES
    )
}
