//! The transactions of a session: the engine's, and beside it SQLite's for temporary tables.
//!
//! Invariants:
//! * SQLite is in a transaction only inside `BEGIN`, from the first statement that it runs there.
//! * The engine's transaction is open while a statement runs. Between statements it is open only
//!   inside `BEGIN`, from the first statement that has used a class.
//! * The engine commits first, and SQLite then commits or rolls back as the engine did.

use std::rc::Rc;
use std::time::Duration;

use quorate::{
    Access, BeginError, CommitOptions, Committed, Handle, Isolation, Savepoint, Transaction,
};

use crate::connection_cell::ConnectionCell;
use crate::context::Open;
use crate::error::engine;
use crate::interrupt::{BUDGET_ROWS, Check};
use crate::session::run::attempts::Attempts;
use crate::session::schema::undo::Made;
use crate::sqlite::Statement;
use crate::syntax::Control;
use crate::{Error, ErrorKind, Session, SqlValue, status, turns};

/// The wait for a commit between two checks, and the last wait, which may still learn its outcome.
const SLICE: Duration = Duration::from_millis(20);
const GRACE: Duration = Duration::from_millis(250);
/// Each addition takes room in the commit, so further ones are plain updates.
const ADDITIONS_MAX: usize = 1024;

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
    /// The records that it has added to without a conflict.
    pub(crate) added: Vec<Handle>,
    /// It has done more than add and insert, so the program may rely on its conflicts.
    pub(crate) has_read: bool,
    pub(crate) has_written_temporary: bool,
    is_in_sqlite: bool,
    is_lent: bool,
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
    fn new(isolation: Option<Isolation>, access: Access, is_savepoint: bool) -> Explicit {
        Explicit {
            isolation,
            access,
            is_savepoint,
            savepoints: Vec::new(),
            made: Vec::new(),
            cannot_write: None,
            has_defined_temporary: false,
            added: Vec::new(),
            has_read: false,
            has_written_temporary: false,
            is_in_sqlite: false,
            is_lent: false,
        }
    }

    /// For one statement in the program's transaction, which may have read anything.
    pub(crate) fn lent(access: Access) -> Explicit {
        Explicit { has_read: true, is_lent: true, ..Explicit::new(None, access, false) }
    }

    pub(crate) fn may_add(&self) -> bool {
        !self.has_read && self.added.len() < ADDITIONS_MAX
    }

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
            self.close(open);
            return Ok(false);
        }
        self.context.is_used.set(false);
        self.context.open.replace(Some(open));
        if self.context.client.get().is_some() {
            self.context.with_idle(|transaction| transaction.lift_time_limit());
        }
        Ok(true)
    }

    /// Runs the current statement if it is a query by key outside of `BEGIN`. Its row is copied at
    /// once, so nothing else needs its transaction, which stays on the stack. None declines.
    #[inline(always)]
    pub(crate) fn read_by_key(&mut self, values: &[SqlValue<'_>]) -> Option<Result<(), Error>> {
        let direct = self.cache.current().kept.direct.as_ref()?;
        if !direct.is_query_by_key() || self.explicit.is_some() {
            return None;
        }
        let connection = Open::own(self.idle.as_mut()?);
        let read = |transaction: Transaction<'_>| {
            self.tables.are_of(transaction.dictionary()).then_some(())?;
            direct.read((&self.context, &transaction), values, &mut self.rows)
        };
        let begun = self.database.admit_snapshot().and_then(|()| {
            connection.begin_confirmed_into(Access::ReadOnly, Isolation::Snapshot, read)
        });
        begun.unwrap_or_else(|error| Some(Err(engine(error))))
    }

    #[inline]
    fn begin_engine(
        &mut self,
        access: Access,
        isolation: Isolation,
        attempts: &mut Attempts,
    ) -> Result<Rc<Open>, BeginError> {
        let mut open = match self.idle.take() {
            Some(idle) => idle,
            None => Open::new(self.database.connect_internal().map_err(|_| BeginError::Closed)?),
        };
        Open::own(&mut open).begin(access, isolation)?;
        if access == Access::ReadWrite && self.explicit.is_none() {
            attempts.series = open.transaction().will_retry(attempts.series, attempts.losses);
        }
        Ok(open)
    }

    /// A node that cannot write can still be read, and BEGIN does not say which is wanted.
    #[cold]
    fn begin_reading(
        &mut self,
        error: BeginError,
        isolation: Isolation,
    ) -> Result<Rc<Open>, Error> {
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

    #[inline(always)]
    pub(crate) fn take_open(&mut self) -> Option<Rc<Open>> {
        let open = self.context.open.take()?;
        self.context.uncommitted.borrow_mut().lower_to(0);
        self.context.rowids.with_new_rows.borrow_mut().clear();
        if let Some(explicit) = &mut self.explicit {
            explicit.savepoints.iter_mut().for_each(|mark| mark.engine = None);
        }
        Some(open)
    }

    #[inline(always)]
    pub(crate) fn rollback_engine(&mut self) {
        if self.context.open.borrow().is_some() {
            self.rollback_open();
        }
    }

    #[inline(never)]
    fn rollback_open(&mut self) {
        if let Some(open) = self.take_open() {
            self.close(open);
        }
    }

    /// Rolls back, unless the transaction was taken for its commit, and keeps the connection.
    #[inline]
    pub(crate) fn close(&mut self, mut open: Rc<Open>) {
        Open::own(&mut open).end();
        self.idle = Some(open);
    }

    /// Commits the engine's transaction, if one is open, and shows the result to `then`. A tried
    /// statement gives up before a commit that could take long, and the transaction stays.
    #[inline]
    pub(crate) fn commit_engine(
        &mut self,
        then: impl FnOnce(&mut Session, &Committed),
    ) -> Result<(), Error> {
        let writes = self.context.open.borrow().as_ref().map(|it| it.transaction().writes());
        let Some(writes) = writes else { return Ok(()) };
        let may_be_quick =
            writes == 0 || self.has_quick_commits && !turns::is_queued(&self.database);
        let at_once = may_be_quick
            .then(|| self.context.with_own(|place| Transaction::commit_at_once(place)))
            .flatten()
            .flatten();
        match at_once {
            Some(Ok(ref committed)) => {
                self.note_commit(Some(committed));
                then(self, committed);
                Ok(())
            }
            Some(Err(error)) => {
                self.note_commit(None);
                Err(engine(error))
            }
            None => self.commit_waiting().map(|committed| then(self, &committed)),
        }
    }

    #[inline(never)]
    fn commit_waiting(&mut self) -> Result<Committed, Error> {
        self.context.interrupt.begin_long_work()?;
        turns::give_way(&self.database, &self.context.interrupt)?;
        let check = self.commit_check.as_mut();
        let result = self.context.with_own(|it| commit(it.take().expect("it was open"), check));
        let result = result.expect("statements are reset before their transaction ends");
        self.note_commit(result.as_ref().ok());
        result
    }

    /// The engine's transaction has ended in a commit, or in a failed one.
    #[inline]
    fn note_commit(&mut self, committed: Option<&Committed>) {
        self.idle = self.take_open();
        self.context.rowids.settle(committed);
        self.last_commit = committed.map(|it| it.index).or(self.last_commit);
    }

    /// After an error: SQLite rolls its transaction back for some, such as an interrupted write.
    pub(crate) fn follow_sqlite(&mut self, error: Error) -> Error {
        if self.explicit.as_ref().is_none_or(|it| !it.is_in_sqlite)
            || !self.main.connection.is_autocommit()
        {
            return error;
        }
        match self.end(false) {
            Ok(()) => error.with_note("the transaction was rolled back"),
            Err(worse) => worse,
        }
    }

    pub(crate) fn control(&mut self, control: Control) -> Result<(), Error> {
        match control {
            Control::Begin { isolation, is_read_only } => {
                self.start(isolation, is_read_only, false)
            }
            Control::Commit => self.prepare_end().and_then(|()| self.end(true)),
            Control::Rollback => self.prepare_end().and_then(|()| self.end(false)),
            // SQLite compiles a statement of its own for each of the others.
            _ if self.context.interrupt.begin_long_work().is_err() => Err(Error::interrupted()),
            Control::Savepoint(name) => self.savepoint(name),
            Control::Release(name) => self.release(self.depth_of(&name)?),
            Control::RollbackTo(name) => self.rollback_to(self.depth_of(&name)?),
        }
    }

    /// A statement that is tried gives up before it ends a large transaction.
    fn prepare_end(&self) -> Result<(), Error> {
        let writes = self.context.open.borrow().as_ref().map_or(0, |it| it.transaction().writes());
        let has_more = |it: &Explicit| it.has_written_temporary || !it.made.is_empty();
        let is_large = writes >= BUDGET_ROWS || self.explicit.as_ref().is_some_and(has_more);
        if is_large { self.context.interrupt.begin_long_work() } else { Ok(()) }
    }

    /// An interrupted write ends its transaction, as it does in SQLite.
    #[cold]
    pub(crate) fn end_if_interrupted(&mut self, error: Error) -> Error {
        if error.kind() != ErrorKind::Interrupted
            || self.context.interrupt.is_trying()
            || self.explicit.as_ref().is_none_or(|explicit| explicit.is_lent)
        {
            return self.follow_sqlite(error);
        }
        match self.end(false) {
            Ok(()) => error.with_note("the transaction was rolled back"),
            Err(worse) => worse,
        }
    }

    fn start(
        &mut self,
        isolation: Option<Isolation>,
        is_read_only: bool,
        is_savepoint: bool,
    ) -> Result<(), Error> {
        if self.explicit.is_some() {
            return Err(misplaced(
                "a transaction is already open. Commit or roll it back, or use SAVEPOINT",
            ));
        }
        let access = if is_read_only { Access::ReadOnly } else { Access::ReadWrite };
        self.explicit = Some(Explicit::new(isolation.or(self.isolation), access, is_savepoint));
        Ok(())
    }

    #[inline]
    pub(crate) fn note_read(&mut self) {
        self.explicit.iter_mut().for_each(|explicit| explicit.has_read = true);
    }

    /// Begins SQLite's side of the explicit transaction, before SQLite runs a statement.
    #[inline]
    pub(crate) fn join_sqlite(&mut self) -> Result<(), Error> {
        if self.explicit.as_ref().is_some_and(|it| !it.is_in_sqlite && !it.is_lent) {
            self.bracket(false)?;
            self.explicit.iter_mut().for_each(|explicit| explicit.is_in_sqlite = true);
        }
        Ok(())
    }

    /// Runs SQLite's `BEGIN` or `COMMIT`.
    fn bracket(&mut self, commits: bool) -> Result<(), Error> {
        let sql = if commits { "COMMIT" } else { "BEGIN" };
        let (main, kept) = (&self.main, &mut self.brackets[usize::from(commits)]);
        main.trusted(|_| {
            if kept.is_none() {
                *kept = Statement::new(&main.connection, sql).ok();
            }
            if let Some(statement) = kept {
                let _ = statement.step();
                statement.reset();
            }
            Ok(())
        })?;
        // The steps of all its runs add up, so an interrupt can meet a kept statement.
        if main.connection.is_autocommit() == commits { Ok(()) } else { main.run(sql) }
    }

    /// Makes updates of the additions of a transaction that went on to read.
    fn protect_additions(&self, explicit: &Explicit) -> Result<(), Error> {
        if !explicit.has_read || explicit.added.is_empty() || self.context.open.borrow().is_none() {
            return Ok(());
        }
        let open = self.context.use_open()?;
        let transaction = open.transaction();
        for handle in &explicit.added {
            if transaction.has_written(*handle) && transaction.record(*handle)?.is_some() {
                transaction.update_fields(*handle, &[])?;
            }
        }
        Ok(())
    }

    /// Ends the explicit transaction, also if its commit fails. Only a commit that is tried and
    /// gives up leaves it open.
    pub(crate) fn end(&mut self, commits: bool) -> Result<(), Error> {
        let explicit = self.explicit.take().ok_or_else(|| misplaced("no transaction is open"))?;
        let result = match commits {
            true if status::has_deferred_violation(&self.main.connection) => Err(Error::new(
                ErrorKind::Constraint,
                "FOREIGN KEY constraint failed in a temporary table, so the transaction was rolled \
                 back. Insert the missing parent rows before COMMIT",
            )),
            true => self.protect_additions(&explicit).and_then(|()| self.commit_engine(|_, _| ())),
            false => Ok(()),
        };
        let has_given_up = |error: &Error| error.kind() == ErrorKind::Interrupted;
        if self.context.interrupt.is_trying() && result.as_ref().is_err_and(has_given_up) {
            self.explicit = Some(explicit);
            return result;
        }
        self.context.interrupt.stop_trying();
        self.rollback_engine();
        self.context.rowids.settle(None);
        self.is_stale |= explicit.has_defined_temporary;
        if !self.main.connection.is_autocommit() {
            // An interrupt must not report a commit as failed. Without temporary tables SQLite has
            // nothing to roll back.
            let is_kept =
                (commits && result.is_ok() || !self.has_temporary) && self.bracket(true).is_ok();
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

    /// Gives the open transaction away with its writes, paused. The caller has waited for
    /// [`Session::confirm_transaction`].
    #[doc(hidden)]
    pub fn hand_over(&mut self) -> Result<ConnectionCell, Error> {
        self.finish();
        let explicit = self.explicit.as_mut().ok_or_else(|| misplaced("no transaction is open"))?;
        if !explicit.made.is_empty()
            || !explicit.savepoints.is_empty()
            || explicit.has_written_temporary
        {
            return Err(misplaced(
                "cannot use objects in this transaction: its SQL has used a savepoint, a schema \
                 change or a temporary table. Commit or roll back first",
            ));
        }
        explicit.has_read = true;
        let isolation = explicit.isolation.unwrap_or(Isolation::Snapshot);
        while self.context.open.borrow().is_none() {
            self.refresh()?;
            self.enter(Access::ReadWrite, isolation, &mut Attempts::default())?;
        }
        self.explicit.iter().try_for_each(|explicit| self.protect_additions(explicit))?;
        self.context.pause();
        let open = self.take_open().expect("it was begun above");
        let Some(Open::Own(own)) = Rc::into_inner(open) else {
            unreachable!("no statement runs, and a lent transaction is not handed over")
        };
        self.end(false).map(|()| own)
    }

    /// Reads in the open transaction, which stays the session's. `None` if it has no snapshot.
    #[doc(hidden)]
    pub fn peek<R>(&mut self, read: impl FnOnce(&Transaction<'_>) -> R) -> Option<R> {
        self.note_read();
        self.context.with_idle(|transaction| {
            let done = transaction.resume().ok().map(|()| read(transaction));
            transaction.pause();
            done
        })?
    }

    fn savepoint(&mut self, name: String) -> Result<(), Error> {
        if self.explicit.is_none() {
            self.start(None, false, true)?;
        }
        self.join_sqlite()?;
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

fn commit(transaction: Transaction<'_>, check: Option<&mut Check>) -> Result<Committed, Error> {
    let Some(check) = check else { return transaction.commit().map_err(engine) };
    let mut options = CommitOptions::default();
    options.is_awaited = true;
    let mut underway = transaction.commit_async(options).map_err(engine)?;
    while !underway.is_done_within(SLICE) {
        if check() && !underway.is_done_within(GRACE) {
            let message = "outcome unknown: the wait was interrupted, but the commit continues and \
                           may succeed. Check the data before you retry";
            return Err(Error::new(ErrorKind::InDoubt, message));
        }
    }
    underway.wait().map_err(engine)
}

fn misplaced(message: &str) -> Error {
    Error::new(ErrorKind::Transaction, message)
}
