//! A pending commit, independent of its transaction and connection.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::{Committed, Numbers};
use crate::database::Shared;
use crate::{Acknowledged, CommitError, CommitTicket, TransactionId};

/// A commit that was submitted, from
/// [`Transaction::commit_async`](crate::Transaction::commit_async).
///
/// It may outlive its transaction and connection and move to another thread. Dropping it does not
/// affect the commit, but the outcome is not reported, and [`Statistics`](crate::Statistics) may
/// not count it. The application can look up the outcome by the id later.
///
/// It is a [`Future`] that needs no runtime: the thread that completes the commit wakes the waker
/// itself, so a waker must return quickly and must not wait for the database.
#[must_use = "only this handle reports the outcome of the commit"]
pub struct CommitHandle {
    progress: Progress,
}

#[derive(Debug)]
enum Progress {
    Done(Result<Committed, CommitError>),
    Underway(Underway),
}

/// Invariant: the id is expected in `shared.pending` as long as this lives.
pub(crate) struct Underway {
    pub(crate) shared: Arc<Shared>,
    pub(crate) ticket: Arc<dyn CommitTicket>,
    /// A provisional one in a guest or worker.
    pub(crate) id: TransactionId,
    /// As in [`Committed`].
    pub(crate) numbers: Numbers,
}

impl CommitHandle {
    pub(crate) fn done(committed: Committed) -> CommitHandle {
        CommitHandle { progress: Progress::Done(Ok(committed)) }
    }

    pub(crate) fn underway(underway: Underway) -> CommitHandle {
        CommitHandle { progress: Progress::Underway(underway) }
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self.progress, Progress::Done(_))
    }

    /// Blocks until the outcome is known and, if it committed, visible here. Errors are those of
    /// [`Transaction::commit`](crate::Transaction::commit).
    pub fn wait(self) -> Result<Committed, CommitError> {
        match self.progress {
            Progress::Done(result) => result,
            Progress::Underway(underway) => underway.finish(underway.ticket.wait()),
        }
    }

    pub(super) fn wait_uncounted(self) -> Result<(), CommitError> {
        match self.progress {
            Progress::Done(result) => result.map(drop),
            Progress::Underway(underway) => underway.ticket.wait().map(drop),
        }
    }

    /// As [`CommitHandle::wait`], but None while that would block. Once there is an outcome, every
    /// call returns it.
    pub fn try_wait(&mut self) -> Option<Result<Committed, CommitError>> {
        self.look(|ticket| ticket.try_wait())
    }

    /// As [`CommitHandle::try_wait`], but it may block for as long as `limit`.
    pub fn wait_for(&mut self, limit: Duration) -> Option<Result<Committed, CommitError>> {
        self.look(|ticket| ticket.wait_for(limit))
    }

    /// True once the outcome is known, so that [`CommitHandle::wait`] returns immediately. Blocks
    /// until then, but for no longer than `limit`.
    pub fn is_done_within(&mut self, limit: Duration) -> bool {
        self.hear(|ticket| match limit {
            Duration::ZERO => ticket.try_wait(),
            limit => ticket.wait_for(limit),
        });
        self.is_done()
    }

    fn look(
        &mut self,
        ask: impl FnOnce(&dyn CommitTicket) -> Option<Result<Acknowledged, CommitError>>,
    ) -> Option<Result<Committed, CommitError>> {
        self.hear(ask);
        match &self.progress {
            Progress::Done(result) => Some(result.clone()),
            Progress::Underway(_) => None,
        }
    }

    fn hear(
        &mut self,
        ask: impl FnOnce(&dyn CommitTicket) -> Option<Result<Acknowledged, CommitError>>,
    ) {
        if let Progress::Underway(underway) = &self.progress
            && let Some(answer) = ask(&*underway.ticket)
        {
            self.progress = Progress::Done(underway.finish(answer));
        }
    }

    /// The transaction's id, with which a database can be asked for its outcome. None if it wrote
    /// no replicated class, or failed.
    ///
    /// In a guest or worker the id comes from the node, so this may block until it is here.
    pub fn id(&self) -> Option<TransactionId> {
        match &self.progress {
            Progress::Done(result) => result.as_ref().ok()?.id,
            Progress::Underway(underway) => underway.ticket.id(underway.id),
        }
    }

    /// As [`CommitHandle::id`], for later and without the handle. It knows the id after a failure
    /// too.
    #[doc(hidden)]
    pub fn id_later(&self) -> Arc<dyn Fn() -> Option<TransactionId> + Send + Sync> {
        let Progress::Underway(underway) = &self.progress else {
            let id = self.id();
            return Arc::new(move || id);
        };
        let (ticket, submitted) = (Arc::clone(&underway.ticket), underway.id);
        Arc::new(move || ticket.id(submitted))
    }
}

impl Future for CommitHandle {
    type Output = Result<Committed, CommitError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = self.look(|ticket| {
            ticket.wake_later(context.waker().clone());
            ticket.try_wait()
        });
        outcome.map_or(Poll::Pending, Poll::Ready)
    }
}

impl Underway {
    fn finish(&self, answer: Result<Acknowledged, CommitError>) -> Result<Committed, CommitError> {
        self.shared.counters.count(&answer);
        let Acknowledged { index, applied_by } = answer?;
        let given = self.shared.pending.take(self.id);
        let numbers = self.numbers.clone();
        Ok(Committed { index, id: self.ticket.id(self.id), applied_by, numbers, given })
    }
}

impl Drop for Underway {
    fn drop(&mut self) {
        self.shared.pending.take(self.id);
    }
}

impl fmt::Debug for Underway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Underway({})", self.id)
    }
}

impl fmt::Debug for CommitHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = self.is_done();
        // Asking for the id of a commit under way may block.
        let id = done.then(|| self.id()).flatten();
        f.debug_struct("CommitHandle").field("id", &id).field("done", &done).finish()
    }
}
