//! Transactions that lost a conflict. Their answers are delayed until a retry can succeed.
//!
//! The winning commit is still on its way to the disk. A caller that was answered before that
//! commit is visible would retry on the same state, and lose again. Some losers instead give way to
//! a transaction that lost often and has a reservation. They wait for the next commit, but only
//! briefly, since it may never come. Others wait in line at a hot record until their turn begins.

use std::time::{Duration, Instant};

use quorate_engine::CommitError;

/// The longest wait of a loser that gives way.
const GIVE_WAY: Duration = Duration::from_millis(10);

/// The longest wait in line. The caller then runs again, and keeps its place.
const QUEUE: Duration = Duration::from_secs(1);

/// A refused commit that has not been answered yet.
#[derive(Debug)]
pub(crate) struct Loser {
    pub(crate) sequence: u64,
    pub(crate) error: CommitError,
    /// Until when it gives way or waits in line, if it does.
    until: Option<Instant>,
    is_queued: bool,
}

/// The losers that wait for their answer.
#[derive(Debug, Default)]
pub(crate) struct Losers(Vec<Loser>);

impl Losers {
    /// Adds a commit that lost to one being stored or, if it `gives_way`, to a reservation.
    pub(crate) fn push(&mut self, sequence: u64, error: CommitError, gives_way: bool) {
        let until = gives_way.then(|| Instant::now() + GIVE_WAY);
        self.0.push(Loser { sequence, error, until, is_queued: false });
    }

    /// Adds a commit that waits in line.
    pub(crate) fn queue(&mut self, sequence: u64) {
        let until = Some(Instant::now() + QUEUE);
        self.0.push(Loser { sequence, error: CommitError::Conflict, until, is_queued: true });
    }

    /// Ends the wait in line of the commits with these sequences.
    pub(crate) fn call(&mut self, is_called: impl Fn(u64) -> bool) {
        for loser in self.0.iter_mut().filter(|loser| is_called(loser.sequence)) {
            loser.until = None;
            loser.is_queued = false;
        }
    }

    /// When the first loser has waited for long enough.
    pub(crate) fn next_at(&self) -> Option<Instant> {
        self.0.iter().filter_map(|loser| loser.until).min()
    }

    /// Removes the losers that are due for an answer: if a new commit is visible, all that do not
    /// wait in line. Called when no commit is being stored.
    pub(crate) fn take(&mut self, is_something_new: bool) -> Vec<Loser> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let now = Instant::now();
        let goes_on = |loser: &Loser| loser.until.is_some_and(|until| now < until);
        let is_due = |loser: &mut Loser| is_something_new && !loser.is_queued || !goes_on(loser);
        self.0.extract_if(.., is_due).collect()
    }
}
