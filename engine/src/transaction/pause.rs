//! A transaction's side of the limit on old readers (`writer::readers`): pausing, so that its
//! snapshot can be taken away, and noticing that it is asked to end.

use super::{Pinned, Transaction};
use crate::{CommitError, Error, Index};

impl Transaction<'_> {
    /// Lets the database take the snapshot away until [`Transaction::resume`], if old versions need
    /// too much memory. Call it before a transaction lies idle, as in a pool: otherwise it keeps
    /// its memory until it is dropped. Pausing and resuming together cost one atomic exchange.
    ///
    /// A paused transaction can be committed and rolled back. Reading or writing its records before
    /// it has resumed panics.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::{Access, Isolation};
    ///
    /// let mut tx = con.begin(Access::ReadOnly, Isolation::Snapshot)?;
    /// tx.pause();
    /// // Much later:
    /// tx.resume()?;
    /// assert_eq!(tx.scan("Airport")?.count(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[inline]
    pub fn pause(&mut self) {
        let index = self.snapshot();
        self.snapshot = match std::mem::replace(&mut self.snapshot, Pinned::Ended(index)) {
            Pinned::Session(snapshot) if snapshot.is_ended() => Pinned::Ended(index),
            Pinned::Session(snapshot) => Pinned::Paused(snapshot.pause(), index),
            other => other,
        };
    }

    /// Ends a [`Transaction::pause`]; does nothing if there is none. Never blocks.
    ///
    /// # Errors
    ///
    /// [`CommitError::SnapshotEnded`]. The transaction stays paused for good, and commits only if
    /// it wrote nothing.
    #[inline(always)]
    pub fn resume(&mut self) -> Result<(), CommitError> {
        match self.snapshot {
            Pinned::Paused(_, index) | Pinned::Ended(index) => self.resume_at(index),
            _ => Ok(()),
        }
    }

    #[inline]
    fn resume_at(&mut self, index: Index) -> Result<(), CommitError> {
        let snapshot = match std::mem::replace(&mut self.snapshot, Pinned::Ended(index)) {
            Pinned::Paused(paused, _) => paused.resume(),
            _ => None,
        };
        self.snapshot = Pinned::Session(snapshot.ok_or(CommitError::SnapshotEnded)?);
        if !self.state.get_mut().overlay.undeleted.is_empty() {
            self.split_gaps();
        }
        Ok(())
    }

    /// Refuses a call of a transaction that is asked to end.
    #[inline]
    pub(super) fn expect_snapshot(&self) -> Result<(), Error> {
        if matches!(self.snapshot, Pinned::Ended(_)) || self.snapshot.is_ended() {
            return Err(ended(&self.snapshot));
        }
        Ok(())
    }
}

#[cold]
fn ended(snapshot: &Pinned<'_>) -> Error {
    if let Pinned::Held(version) = snapshot
        && let Some(problem) = version.unmapped()
    {
        return crate::BeginError::Memory { problem: problem.to_owned() }.into();
    }
    CommitError::SnapshotEnded.into()
}

#[cold]
pub(super) fn not_resumed() -> ! {
    panic!("a paused transaction was used without a successful `resume`")
}
