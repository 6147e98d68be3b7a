//! The transactions of a session: the engine's, and beside it SQLite's for temporary tables.
//!
//! Invariants:
//! * `Session::explicit` is set exactly while SQLite is in a transaction.
//! * The engine's transaction is open while a statement runs. Between statements it is open only
//!   inside `BEGIN`, from the first statement that has used a class.
//! * The engine commits first, and SQLite then commits or rolls back as the engine did.

use std::rc::Rc;

use quorate::{Access, BeginError, Committed, Isolation, Savepoint};
use self_cell::MutBorrow;

use crate::attempts::Attempts;
use crate::context::Open;
use crate::shape::Control;
use crate::undo::Made;
use crate::{Error, ErrorKind, Session, status, turns};

/// A transaction that `BEGIN` or `SAVEPOINT` began.
pub(crate) struct Explicit {
    /// None leaves it to the first statement.
    pub(crate) isolation: Option<Isolation>,
    access: Access,
    /// `SAVEPOINT` began it, so the release of the first savepoint commits.
    is_savepoint: bool,
    savepoints: Vec<Mark>,
    /// Its changes of the schema. All of them came before its first use of a class.
    pub(crate) made: Vec<Made>,
    /// Why the engine began it for reading only.
    pub(crate) cannot_write: Option<BeginError>,
    /// A rollback may take temporary objects away, or bring them back.
    pub(crate) has_defined_temporary: bool,
}

/// A savepoint.
struct Mark {
    name: String,
    /// None if no class had been written before it.
    engine: Option<Savepoint>,
    /// The length of [`Explicit::made`] at its time.
    made: usize,
    uncommitted_bytes: u64,
}

impl Explicit {
    pub(crate) fn is_read_only(&self) -> bool {
        self.access == Access::ReadOnly
    }
}

impl Session {
    /// Opens the engine's transaction for a statement. False if the schema has changed since the
    /// statement was compiled; then nothing is open.
    #[inline]
    pub(crate) fn enter(
        &mut self,
        access: Access,
        isolation: Isolation,
        attempts: &mut Attempts,
    ) -> Result<bool, Error> {
        let access = self.explicit.as_ref().map_or(access, |explicit| explicit.access);
        self.database.admit_snapshot().map_err(engine)?;
        let open = match self.begin_engine(access, isolation, attempts) {
            Ok(open) => open,
            Err(error) => self.begin_reading(error, isolation)?,
        };
        if !self.tables.are_of(open.transaction().dictionary()) {
            self.connection = Some(open.close());
            return Ok(false);
        }
        self.context.is_used.set(false);
        self.context.open.replace(Some(Rc::new(open)));
        Ok(true)
    }

    #[inline]
    fn begin_engine(
        &mut self,
        access: Access,
        isolation: Isolation,
        attempts: &mut Attempts,
    ) -> Result<Open, BeginError> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.database.connect_internal().map_err(|_| BeginError::Closed)?,
        };
        if attempts.losses == 0 {
            return Open::begin(connection, access, isolation);
        }
        Open::try_new(MutBorrow::new(connection), |connection| {
            let Attempts { losses, series, .. } = attempts;
            connection.borrow_mut().begin_again(isolation, *losses, series).map(Some)
        })
    }

    /// A node that cannot write can still be read, and BEGIN does not say which is wanted.
    #[cold]
    fn begin_reading(&mut self, error: BeginError, isolation: Isolation) -> Result<Open, Error> {
        let Some(explicit) = &mut self.explicit else { return Err(engine(error)) };
        explicit.cannot_write = Some(error);
        self.begin_engine(Access::ReadOnly, isolation, &mut Attempts::default()).map_err(engine)
    }

    /// Ends a statement's use of the engine without a commit.
    #[inline]
    pub(crate) fn leave(&mut self) {
        if self.explicit.is_none() || !self.context.is_used.get() {
            self.rollback_engine();
        }
    }

    #[inline]
    fn take_open(&mut self) -> Option<Open> {
        let open = self.context.open.take()?;
        self.context.uncommitted.borrow_mut().lower_to(0);
        if let Some(explicit) = &mut self.explicit {
            explicit.savepoints.iter_mut().for_each(|mark| mark.engine = None);
        }
        Some(Rc::into_inner(open).expect("statements are reset before their transaction ends"))
    }

    #[inline]
    pub(crate) fn rollback_engine(&mut self) {
        if let Some(open) = self.take_open() {
            self.connection = Some(open.close());
        }
    }

    pub(crate) fn commit_engine(&mut self) -> Result<Option<Committed>, Error> {
        if self.context.open.borrow().as_ref().is_some_and(|it| it.transaction().writes() > 0) {
            turns::give_way(&self.database, &self.context.interrupt)?;
        }
        let Some(open) = self.take_open() else { return Ok(None) };
        let (connection, result) = open.commit();
        self.connection = Some(connection);
        self.context.rowids.settle(result.as_ref().ok());
        let committed = result.map_err(engine)?;
        self.last_commit = Some(committed.index);
        Ok(Some(committed))
    }

    /// After an error: SQLite rolls its transaction back for some, such as an interrupted write.
    pub(crate) fn follow_sqlite(&mut self, error: Error) -> Error {
        if self.explicit.is_none() || !self.main.connection.is_autocommit() {
            return error;
        }
        match self.end(false) {
            Ok(()) => error.with_note("its transaction was rolled back"),
            Err(worse) => worse,
        }
    }

    pub(crate) fn control(&mut self, control: Control) -> Result<(), Error> {
        match control {
            Control::Begin { isolation, is_read_only } => {
                self.start(isolation, is_read_only, false)
            }
            Control::Commit => self.end(true),
            Control::Rollback => self.end(false),
            Control::Savepoint(name) => self.savepoint(name),
            Control::Release(name) => self.release(self.depth_of(&name)?),
            Control::RollbackTo(name) => self.rollback_to(self.depth_of(&name)?),
        }
    }

    fn start(
        &mut self,
        isolation: Option<Isolation>,
        is_read_only: bool,
        is_savepoint: bool,
    ) -> Result<(), Error> {
        if self.explicit.is_some() {
            return Err(misplaced("a transaction is open already; end it, or use SAVEPOINT"));
        }
        self.main.run("BEGIN")?;
        self.explicit = Some(Explicit {
            isolation: isolation.or(self.isolation),
            access: if is_read_only { Access::ReadOnly } else { Access::ReadWrite },
            is_savepoint,
            savepoints: Vec::new(),
            made: Vec::new(),
            cannot_write: None,
            has_defined_temporary: false,
        });
        Ok(())
    }

    /// Ends the explicit transaction, also if its commit fails.
    pub(crate) fn end(&mut self, commits: bool) -> Result<(), Error> {
        let explicit = self.explicit.take().ok_or_else(|| misplaced("no transaction is open"))?;
        let result = match commits {
            true if status::has_deferred_violation(&self.main.connection) => Err(Error::new(
                ErrorKind::Constraint,
                "FOREIGN KEY constraint failed in a temporary table; the transaction was rolled \
                 back, give each row its parent before COMMIT",
            )),
            true => self.commit_engine().map(drop),
            false => Ok(()),
        };
        self.rollback_engine();
        self.context.rowids.settle(None);
        self.is_stale |= explicit.has_defined_temporary;
        if !self.main.connection.is_autocommit() {
            // An interrupt must not report a commit as failed. Each of these is too short for one.
            let is_kept = commits && result.is_ok() && self.main.run("COMMIT").is_ok();
            if !is_kept {
                self.main.run("ROLLBACK")?;
            }
        }
        let may_be_kept = |error: &Error| error.kind() == ErrorKind::InDoubt;
        if explicit.made.is_empty() || result.as_ref().map_or_else(may_be_kept, |()| commits) {
            return result;
        }
        match (result, self.undo(&explicit.made)) {
            (Err(error), Err(stays)) => Err(error.with_note(&stays.to_string())),
            (result, undone) => result.and(undone),
        }
    }

    fn savepoint(&mut self, name: String) -> Result<(), Error> {
        if self.explicit.is_none() {
            self.start(None, false, true)?;
        }
        let Explicit { savepoints, made, .. } = self.explicit.as_mut().expect("it was begun above");
        self.main.run(&format!("SAVEPOINT s{}", savepoints.len()))?;
        let open = self.context.open.borrow();
        savepoints.push(Mark {
            name,
            engine: open.as_ref().map(|open| open.transaction().savepoint()),
            made: made.len(),
            uncommitted_bytes: self.context.uncommitted.borrow().bytes(),
        });
        Ok(())
    }

    /// Gives the engine's savepoints to those that were set before its transaction began.
    pub(crate) fn catch_up_savepoints(&mut self, open: &Open) {
        let Some(explicit) = &mut self.explicit else { return };
        if explicit.savepoints.first().is_some_and(|first| first.engine.is_none()) {
            // Nothing is written yet, so all of them mark the same state. They are set anew, as
            // the engine wants them in order.
            for mark in &mut explicit.savepoints {
                mark.engine = Some(open.transaction().savepoint());
            }
        }
    }

    fn depth_of(&self, name: &str) -> Result<usize, Error> {
        let savepoints = self.explicit.as_ref().map_or(&[][..], |explicit| &explicit.savepoints);
        let depth = savepoints.iter().rposition(|mark| mark.name.eq_ignore_ascii_case(name));
        depth.ok_or_else(|| misplaced(&format!("no such savepoint: {name:?}")))
    }

    fn release(&mut self, depth: usize) -> Result<(), Error> {
        let explicit = self.explicit.as_mut().expect("it has the savepoint");
        if depth == 0 && explicit.is_savepoint {
            return self.end(true);
        }
        self.main.run(&format!("RELEASE s{depth}"))?;
        let released = explicit.savepoints.drain(depth..).find_map(|mark| mark.engine);
        if let (Some(savepoint), Some(open)) = (released, &*self.context.open.borrow()) {
            open.transaction().release(savepoint)?;
        }
        Ok(())
    }

    fn rollback_to(&mut self, depth: usize) -> Result<(), Error> {
        let explicit = self.explicit.as_mut().expect("it has the savepoint");
        self.main.run(&format!("ROLLBACK TO s{depth}"))?;
        self.is_stale |= explicit.has_defined_temporary;
        explicit.savepoints.truncate(depth + 1);
        let mark = &explicit.savepoints[depth];
        if mark.made < explicit.made.len() {
            // The savepoint is older than any use of a class.
            let made = explicit.made.split_off(mark.made);
            self.rollback_engine();
            self.context.rowids.settle(None);
            return self.undo(&made);
        }
        if let (Some(savepoint), Some(open)) = (&mark.engine, &*self.context.open.borrow()) {
            open.transaction().rollback_to(savepoint)?;
            self.context.uncommitted.borrow_mut().lower_to(mark.uncommitted_bytes);
        }
        Ok(())
    }
}

pub(crate) fn engine(error: impl Into<quorate::Error>) -> Error {
    error.into().into()
}

fn misplaced(message: &str) -> Error {
    Error::new(ErrorKind::Transaction, message)
}
