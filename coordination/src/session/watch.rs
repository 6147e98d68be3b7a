//! A watch as its reader sees it: a queue of events that ends with a reason.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::shared::Shared;
use super::table::WatchId;
use crate::error::{Error, ErrorCode};
use crate::znode::EventKind;

/// The changes that a lasting watch reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchMode {
    /// All four kinds of events of one znode.
    Persistent = 0,
    /// The creation, deletion and data of a znode and of all its descendants.
    Recursive = 1,
}

/// A change that a watch reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchEvent {
    /// The kind of the change.
    pub kind: EventKind,
    /// The znode.
    pub path: String,
    /// The zxid of the write, which all events of a `multi` or of a session's end share. It is -1
    /// for a change that a one-time watch found after an interruption.
    pub zxid: i64,
}

/// The events of one watch, or the states of a session. Dropping it removes the watch.
///
/// # Errors
///
/// After its last event, a watch gives the reason for its end:
/// * [`ErrorCode::NoWatcher`]: a one-time watch has fired, or the watch was cancelled.
/// * [`ErrorCode::SessionExpired`]: the session has ended.
/// * [`Error::Lagged`]: the queue was full.
/// * [`Error::TooOld`]: an interruption was longer than the journal.
#[must_use = "the watch is removed when it is dropped"]
pub struct Watch<T = WatchEvent> {
    pub(super) queue: Arc<Queue<T>>,
    pub(super) entry: Option<(Arc<Shared>, WatchId)>,
}

impl<T> Watch<T> {
    /// Blocks until the next event.
    pub fn recv(&self) -> Result<T, Error> {
        let waited = self.queue.filled.wait_while(self.queue.lock(), |items| !items.is_ready());
        let mut items = waited.unwrap_or_else(PoisonError::into_inner);
        items.take(&self.queue.path).expect("the queue is ready")
    }

    /// The next event, or `None` after `limit`.
    pub fn recv_timeout(&self, limit: Duration) -> Result<Option<T>, Error> {
        let waited =
            self.queue.filled.wait_timeout_while(self.queue.lock(), limit, |it| !it.is_ready());
        let (mut items, _) = waited.unwrap_or_else(PoisonError::into_inner);
        items.take(&self.queue.path).transpose()
    }

    /// [`Watch::is_ready`] for a task, or for one thread with many watches. The waker runs under
    /// the session's lock, so it must not use the session.
    pub fn poll_ready(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut items = self.queue.lock();
        if items.is_ready() {
            return Poll::Ready(());
        }
        items.waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Whether [`Watch::recv`] would return immediately.
    pub fn is_ready(&self) -> bool {
        self.queue.lock().is_ready()
    }

    /// Removes the watch, and wakes the threads that wait for it.
    pub fn cancel(&self) {
        let end = End::Refused(ErrorCode::NoWatcher);
        match &self.entry {
            Some((shared, id)) => shared.lock().table.end(*id, end),
            None => self.queue.end(end),
        }
    }
}

impl<T> Drop for Watch<T> {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl<T> fmt::Debug for Watch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watch").field(&self.queue.path).finish()
    }
}

#[derive(Clone, Copy)]
pub(super) enum End {
    Refused(ErrorCode),
    Lagged(i64),
    TooOld(i64),
}

/// The writer bounds a queue by the sum of the weights of its items.
///
/// Readers wait for long, so the locks are those of `std`. `parking_lot` lists its waiting threads
/// in one table, and those entries dangle in a forked child that opens a session of its own.
pub(super) struct Queue<T> {
    pub(super) path: Arc<str>,
    items: Mutex<Items<T>>,
    filled: Condvar,
}

struct Items<T> {
    waiting: VecDeque<(T, usize)>,
    weight: usize,
    end: Option<End>,
    waker: Option<Waker>,
}

impl<T> Queue<T> {
    pub(super) fn new(path: &str) -> Arc<Self> {
        let items = Items { waiting: VecDeque::new(), weight: 0, end: None, waker: None };
        Arc::new(Self { path: path.into(), items: Mutex::new(items), filled: Condvar::new() })
    }

    fn lock(&self) -> MutexGuard<'_, Items<T>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn weight(&self) -> usize {
        self.lock().weight
    }

    pub(super) fn drop_oldest(&self) {
        self.lock().take(&self.path);
    }

    pub(super) fn push(&self, item: T, weight: usize) {
        self.change(|items| {
            items.waiting.push_back((item, weight));
            items.weight += weight;
        });
    }

    pub(super) fn end(&self, end: End) {
        self.change(|items| items.end = Some(end));
    }

    fn change(&self, change: impl FnOnce(&mut Items<T>)) {
        let mut items = self.lock();
        if items.end.is_none() {
            change(&mut items);
        }
        let waker = items.waker.take();
        drop(items);
        self.filled.notify_all();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<T> Items<T> {
    fn is_ready(&self) -> bool {
        !self.waiting.is_empty() || self.end.is_some()
    }

    fn take(&mut self, path: &str) -> Option<Result<T, Error>> {
        if let Some((item, weight)) = self.waiting.pop_front() {
            self.weight -= weight;
            return Some(Ok(item));
        }
        Some(Err(match self.end? {
            End::Refused(code) => code.at(path),
            End::Lagged(zxid) => Error::Lagged { zxid },
            End::TooOld(zxid) => Error::TooOld { zxid },
        }))
    }
}
