//! The result of a statement: its columns, and its rows one at a time.

use crate::direct::Running;
use crate::memory::Meter;
use crate::session::compile::prepare::Action;
use crate::sqlite::Statement;
use crate::value::OwnedRow;
use crate::{Batch, Column, Error, Session, SqlValue};

/// The rows of a statement. A query makes each one when it is asked for, from one snapshot.
/// Dropping this ends the query; a statement that writes is complete before it gives any row.
pub struct Rows<'s> {
    session: &'s mut Session,
    /// The rows of a statement that is complete.
    copied: std::vec::IntoIter<OwnedRow>,
    current: OwnedRow,
    changed_rows: Option<u64>,
    /// The query outlives this, for [`Session::resume`].
    goes_on: bool,
    /// The query has given no row yet.
    pub(crate) is_at_start: bool,
}

/// One row, valid until the next one is asked for.
#[derive(Clone, Copy)]
pub struct Row<'r> {
    source: Source<'r>,
    width: usize,
}

#[derive(Clone, Copy)]
enum Source<'r> {
    Copied(&'r [SqlValue<'static>]),
    Direct(&'r Running),
    Sqlite(&'r Statement),
}

impl<'s> Rows<'s> {
    #[inline]
    pub(crate) fn new(session: &'s mut Session, rows: Vec<OwnedRow>, changed: Option<u64>) -> Self {
        Rows {
            session,
            copied: rows.into_iter(),
            current: Vec::new(),
            changed_rows: changed,
            goes_on: false,
            is_at_start: false,
        }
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
            let Some(row) = self.copied.next() else { return Ok(None) };
            self.current = row;
            return Ok(Some(Row {
                source: Source::Copied(&self.current),
                width: self.current.len(),
            }));
        }
        self.is_at_start = false;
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
        // A statement that is complete has counted its rows, and must not fail after its commit.
        let (mut rows, mut meter) = (self.copied.by_ref().collect::<Vec<_>>(), Meter::default());
        while let Some(row) = self.next()? {
            let mut copy = Vec::with_capacity(row.width);
            meter.gather(row.values(), |value| copy.push(value))?;
            rows.push(copy);
        }
        Ok(rows)
    }

    /// As [`Rows::into_vec`], with the values of all rows in one list, row after row.
    pub fn into_values(mut self) -> Result<Vec<SqlValue<'static>>, Error> {
        let mut values: Vec<_> = self.copied.by_ref().flatten().collect();
        let mut meter = Meter::default();
        while let Some(row) = self.next()? {
            meter.gather(row.values(), |value| values.push(value))?;
        }
        Ok(values)
    }

    /// Copies of all rows, or of about `most` and true if the query goes on.
    #[doc(hidden)]
    #[inline]
    pub fn into_batch(mut self, most: Option<usize>) -> Result<(Batch, bool), Error> {
        if !self.session.is_streaming {
            return Ok((Batch::of(std::mem::take(&mut self.copied).collect()), false));
        }
        // A query that goes on cannot give its snapshot up. A node or guest must apply commits all
        // the same, so one forgotten cursor would in the end stop all its transactions.
        let most = most.filter(|_| !self.session.may_lag);
        if most.is_none()
            && self.is_at_start
            && let Some(batch) = self.session.read_whole_table()?
        {
            return Ok((batch, false));
        }
        let mut batch = Batch::default();
        self.goes_on = batch.fill(&mut self, most)?;
        Ok((batch, self.goes_on))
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

impl Drop for Rows<'_> {
    #[inline]
    fn drop(&mut self) {
        if !self.goes_on {
            self.session.finish();
        }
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
            Source::Copied(values) => values[column].borrowed(),
            Source::Direct(running) => running.value(column),
            Source::Sqlite(statement) => statement.value(column),
        }
    }

    /// All values, in order.
    pub fn values(&self) -> impl ExactSizeIterator<Item = SqlValue<'r>> + use<'r> {
        let row = *self;
        (0..row.width).map(move |column| row.get(column))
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
