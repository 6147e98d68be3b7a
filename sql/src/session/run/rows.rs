//! The result of a statement: its columns, and its rows one at a time.

use quorate::forks::floats::with_standard_floats;

use crate::direct::Running;
use crate::memory::Meter;
use crate::session::compile::prepare::Action;
use crate::sqlite::Statement;
use crate::{Batch, Column, Error, Session, SqlValue};

/// The rows of a statement. A query makes each one when it is asked for, from one snapshot.
/// Dropping this ends the query; a statement that writes is complete before it gives any row.
pub struct Rows<'s> {
    session: &'s mut Session,
    /// The position of the next row of a statement that is complete.
    next_row: usize,
    changed_rows: Option<u64>,
    /// The query outlives this, for [`Session::resume`].
    goes_on: bool,
}

/// One row, valid until the next one is asked for.
#[derive(Clone, Copy)]
pub struct Row<'r> {
    source: Source<'r>,
    width: usize,
}

#[derive(Clone, Copy)]
enum Source<'r> {
    Copied(&'r Batch, usize),
    Direct(&'r Running),
    Sqlite(&'r Statement),
}

impl<'s> Rows<'s> {
    #[inline]
    pub(crate) fn new(session: &'s mut Session, changed_rows: Option<u64>) -> Self {
        Rows { session, next_row: 0, changed_rows, goes_on: false }
    }

    /// The columns; empty for a statement that gives no rows.
    pub fn columns(&self) -> &[Column] {
        &self.session.cache.current().description.columns
    }

    /// How many rows an INSERT, UPDATE or DELETE has changed; none for other statements.
    pub fn changed_rows(&self) -> Option<u64> {
        self.changed_rows
    }

    /// The session, for its state after the statement.
    pub fn session(&self) -> &Session {
        self.session
    }

    /// The next row, or none at the end and after an error.
    ///
    /// # Errors
    ///
    /// An expression cannot be evaluated, or the query was interrupted.
    #[allow(clippy::should_implement_trait)] // a row borrows this, which `Iterator` cannot say
    #[inline]
    pub fn next(&mut self) -> Result<Option<Row<'_>>, Error> {
        if !self.session.is_streaming {
            if self.next_row == self.session.rows.rows() {
                return Ok(None);
            }
            self.next_row += 1;
            let source = Source::Copied(&self.session.rows, self.next_row - 1);
            return Ok(Some(Row { source, width: self.session.rows.width() }));
        }
        if !self.session.step()? {
            return Ok(None);
        }
        let prepared = self.session.cache.current();
        let source = match (&self.session.running, &prepared.action) {
            (Some(running), _) => Source::Direct(running),
            (_, Action::Read(statement) | Action::Describe(statement)) => Source::Sqlite(statement),
            _ => return Ok(None),
        };
        Ok(Some(Row { source, width: prepared.description.columns.len() }))
    }

    /// Copies of all remaining rows. Errors as [`Rows::next`], and
    /// [`ErrorKind::Memory`](crate::ErrorKind) if they need more than `PRAGMA memory_limit`.
    pub fn into_vec(mut self) -> Result<Vec<Vec<SqlValue<'static>>>, Error> {
        let mut rows = Vec::new();
        // A statement that is complete has counted its rows, and must not fail after its commit.
        let mut meter = self.is_streamed().then(Meter::default);
        while let Some(row) = self.next()? {
            let mut copy = Vec::with_capacity(row.width);
            row.copy(&mut meter, &mut copy)?;
            rows.push(copy);
        }
        Ok(rows)
    }

    /// As [`Rows::into_vec`], with the values of all rows in one list, row after row.
    pub fn into_values(mut self) -> Result<Vec<SqlValue<'static>>, Error> {
        let mut values = Vec::new();
        let mut meter = self.is_streamed().then(Meter::default);
        while let Some(row) = self.next()? {
            row.copy(&mut meter, &mut values)?;
        }
        Ok(values)
    }

    /// The further rows of a query that goes on: all, or about `most` and true if there are more.
    #[doc(hidden)]
    pub fn into_batch(mut self, most: Option<usize>) -> Result<(Batch, bool), Error> {
        self.goes_on = with_standard_floats(|| self.session.gather(most, false))?;
        Ok((std::mem::take(&mut self.session.rows), self.goes_on))
    }

    /// True while the rows come from a query that runs, and not from a statement that is complete.
    #[doc(hidden)]
    pub fn is_streamed(&self) -> bool {
        self.session.is_streaming
    }

    /// Leaves the other rows of a query that runs to [`Session::resume`]. It keeps its snapshot, so
    /// the caller must limit that time.
    #[doc(hidden)]
    pub fn suspend(mut self) {
        self.goes_on = true;
    }
}

impl Session {
    /// Copies the rows of a query that streams them into `self.rows`: all, or about `most`. True if
    /// the query goes on. `is_at_start` says that it has given none yet.
    #[inline]
    pub(crate) fn gather(&mut self, most: Option<usize>, is_at_start: bool) -> Result<bool, Error> {
        if !self.is_streaming {
            return Ok(false);
        }
        // A query that goes on cannot give its snapshot up. A node or guest must apply commits all
        // the same, so one forgotten cursor would in the end stop all its transactions.
        let gathered = self.copy_rows(most.filter(|_| !self.may_lag), is_at_start);
        if !matches!(gathered, Ok(true)) {
            self.finish();
        }
        gathered.map_err(|error| self.error_of_query(error))
    }

    fn copy_rows(&mut self, most: Option<usize>, is_at_start: bool) -> Result<bool, Error> {
        if most.is_none()
            && is_at_start
            && let Some(batch) = self.read_whole_table()?
        {
            self.rows = batch;
            return Ok(false);
        }
        let prepared = self.cache.current_mut();
        let width = prepared.description.columns.len();
        let mut filling = self.rows.fill(width, &self.context.interrupt);
        if let Some(running) = &mut self.running {
            return running.fill(&self.context, &mut filling, most);
        }
        let (Action::Read(statement) | Action::Describe(statement)) = &mut prepared.action else {
            return Ok(false);
        };
        while statement.step()? {
            filling.push_row((0..width).map(|column| statement.value(column)))?;
            if filling.has_enough(most) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Drop for Rows<'_> {
    #[inline]
    fn drop(&mut self) {
        if !self.goes_on {
            self.session.finish();
        }
        self.session.rows.clear();
        self.session.context.pause();
        self.session.pass_on_warning();
    }
}

impl<'r> Row<'r> {
    /// The value of the column at a position from 0.
    ///
    /// # Panics
    ///
    /// If the result has no such column.
    #[inline]
    pub fn get(&self, column: usize) -> SqlValue<'r> {
        assert!(column < self.width, "column {column} of a row with {}", self.width);
        match self.source {
            Source::Copied(rows, row) => rows.get(row, column),
            Source::Direct(running) => running.value(column),
            Source::Sqlite(statement) => statement.value(column),
        }
    }

    /// All values, in order.
    pub fn values(&self) -> impl ExactSizeIterator<Item = SqlValue<'r>> + use<'r> {
        let row = *self;
        (0..row.width).map(move |column| row.get(column))
    }

    #[inline]
    fn copy(
        &self,
        meter: &mut Option<Meter>,
        to: &mut Vec<SqlValue<'static>>,
    ) -> Result<(), Error> {
        match meter {
            Some(meter) => meter.gather(self.values(), |value| to.push(value))?,
            None => to.extend(self.values().map(SqlValue::into_owned)),
        }
        Ok(())
    }
}

impl std::fmt::Debug for Rows<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rows").field("columns", &self.columns()).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Row<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.values()).finish()
    }
}
