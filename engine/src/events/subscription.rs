//! Subscriptions: the reader's end of a queue, and the way to catch up after a gap.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use thiserror::Error;

use super::Event;
use super::delivery::Poller;
use super::queue::{Queue, Taken};
use crate::database::Shared;
use crate::transaction::Pinned;
use crate::{Access, Index, Isolation, Transaction, clock};

/// A queue and the database that feeds it. Dropping it unsubscribes.
pub(super) struct Source {
    pub(super) queue: Arc<Queue>,
    pub(super) database: Weak<Shared>,
}

impl Source {
    /// Converts a queue item into the subscriber's result. A gap ends the subscription if the
    /// database is gone: the missed changes cannot be read, so the later events are useless.
    pub(super) fn tell(&self, taken: Option<Taken>) -> Option<Result<Event, Lagged>> {
        let (from, to) = match taken? {
            Taken::Event(event) => return Some(Ok(event)),
            Taken::Gap(from, to) => (from, to),
            Taken::SchemaChange(change) => (change.index, change.index),
        };
        let Some(shared) = self.database.upgrade() else {
            self.queue.clear();
            return None;
        };
        Some(Err(Lagged { from, to, queue: Arc::clone(&self.queue), shared }))
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        if let Some(shared) = self.database.upgrade() {
            shared.writer.lock().feed.remove(&self.queue);
        }
        self.queue.close();
        self.queue.clear();
    }
}

/// The changes that a subscriber asked for, in order. See
/// [`Database::subscribe`](struct.Database.html#method.subscribe).
///
/// As an iterator it blocks for the next event, and ends when the database is closed or dropped and
/// all events were taken.
pub struct Subscription {
    source: Source,
    /// Set once a task polls the subscription.
    poller: Option<Poller>,
}

impl Subscription {
    pub(super) fn new(source: Source) -> Subscription {
        Subscription { source, poller: None }
    }

    /// The next event, if it waits already. Never blocks.
    pub fn try_next(&mut self) -> Option<Result<Event, Lagged>> {
        self.source.tell(self.source.queue.take())
    }

    /// The next event; None if none came within `timeout`, or none will come.
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<Result<Event, Lagged>> {
        self.source.tell(self.source.queue.wait(clock::deadline(timeout)))
    }

    /// Polls for the next event, like a stream: None once the subscription has ended. If no event
    /// is waiting, the thread that calls observers wakes the task when one arrives. That one thread
    /// serves all subscriptions of a database.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Event, Lagged>>> {
        if self.poller.is_none() {
            let shared = self.source.database.upgrade();
            self.poller = shared.and_then(|shared| shared.delivery.attend().ok());
        }
        let polled = self.source.queue.poll(context.waker().clone());
        if polled.is_pending() && self.poller.is_none() {
            context.waker().wake_by_ref(); // no delivery thread could start: poll again
        }
        polled.map(|taken| self.source.tell(taken))
    }

    /// The same subscription for an asynchronous task.
    pub fn into_stream(self) -> EventStream {
        EventStream(self)
    }

    /// True if the database is closed or gone, and everything was taken.
    pub fn is_ended(&self) -> bool {
        self.source.queue.is_ended()
    }
}

impl Iterator for Subscription {
    type Item = Result<Event, Lagged>;

    fn next(&mut self) -> Option<Result<Event, Lagged>> {
        self.source.tell(self.source.queue.wait(None))
    }
}

impl std::fmt::Debug for Subscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subscription").field("is_ended", &self.is_ended()).finish()
    }
}

/// A [`Subscription`] as a [`Stream`], for any runtime.
///
/// It is a type of its own because a subscription is a blocking iterator. On one type with both
/// traits, calls such as `next` and `map` would be ambiguous.
#[derive(Debug)]
pub struct EventStream(Subscription);

impl EventStream {
    /// The next event; None once the subscription has ended. Dropping the future loses no event.
    pub async fn next(&mut self) -> Option<Result<Event, Lagged>> {
        poll_fn(|context| self.0.poll_next(context)).await
    }
}

impl Stream for EventStream {
    type Item = Result<Event, Lagged>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next(context)
    }
}

/// A subscriber missed events: its queue overflowed, or the database's state was replaced as a
/// whole, by another node's state or by a schema change.
///
/// All events before log index `from` were delivered. [`Lagged::resynchronise`] reads the state
/// again. A subscriber that does not need the state just continues: the events after `to` are
/// complete.
#[derive(Clone, Error)]
#[error(
    "missed the events of log indexes {from} to {to}. Read the current state in a transaction from \
     resynchronise(), and events continue from there"
)]
pub struct Lagged {
    /// The first log index with events that may be missing; 0 if nothing was delivered yet.
    pub from: Index,
    /// The last log index with events that may be missing.
    pub to: Index,
    queue: Arc<Queue>,
    shared: Arc<Shared>,
}

impl Lagged {
    /// A read-only transaction on the newest state, from which the subscription continues: its next
    /// event is the first that this transaction does not see, so nothing is missing and nothing
    /// comes twice. The events in the queue are dropped.
    ///
    /// It needs no connection, and holds its snapshot as long as it lives. Never blocks for long.
    pub fn resynchronise(&self) -> Transaction<'_> {
        let snapshot =
            Pinned::Held(self.shared.restart(&mut self.shared.writer.lock(), &self.queue));
        Transaction::new(&self.shared, || snapshot, Access::ReadOnly, Isolation::Snapshot)
    }
}

impl std::fmt::Debug for Lagged {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lagged").field("from", &self.from).field("to", &self.to).finish()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};

    use quorate_forks::locks::{Condvar, Mutex};
    use quorate_schema::{Dictionary, Value};

    use super::*;
    use crate::{Database, DatabaseParams, Interest};

    /// A task that counts how often it was woken.
    #[derive(Default)]
    struct Task(Mutex<usize>, Condvar);

    impl Wake for Task {
        fn wake(self: Arc<Task>) {
            *self.0.lock() += 1;
            self.1.notify_all();
        }
    }

    impl Task {
        fn wait(&self) {
            self.1.wait_while(&mut self.0.lock(), |woken| *woken == 0);
            *self.0.lock() = 0;
        }
    }

    fn database() -> Database {
        let ddl = "declare database d; class A { string s; list; }; class B { string s; list; };";
        Database::open("d", Dictionary::parse(ddl).unwrap(), DatabaseParams::default()).unwrap()
    }

    fn insert(db: &Database, class: &str) {
        let values = [("s", Value::Text("x".into()))];
        db.transact(Isolation::Snapshot, |tx| tx.insert_values(class, &values).map(drop)).unwrap();
    }

    #[test]
    fn a_task_is_woken_for_its_events_and_at_the_end() {
        let db = database();
        let mut changes = db.subscribe(Interest::class("A")).unwrap();
        let task = Arc::new(Task::default());
        let waker = Waker::from(Arc::clone(&task));
        let mut context = Context::from_waker(&waker);
        for _ in 0..100 {
            assert!(changes.poll_next(&mut context).is_pending());
            insert(&db, "B");
            assert!(changes.poll_next(&mut context).is_pending());
            insert(&db, "A");
            insert(&db, "A");
            task.wait();
            for _ in 0..2 {
                let Poll::Ready(Some(Ok(event))) = changes.poll_next(&mut context) else {
                    panic!("it was woken for nothing")
                };
                assert_eq!(event.class().name, "A");
            }
        }
        assert!(changes.poll_next(&mut context).is_pending());
        drop(db);
        task.wait();
        assert!(matches!(changes.poll_next(&mut context), Poll::Ready(None)));
    }

    /// Tasks of two threads pass a record to and fro: a wake that is lost would end that.
    #[test]
    fn no_task_sleeps_while_something_waits() {
        let (db, rounds) = (database(), AtomicUsize::new(0));
        let play = |hears: &str, says: &str| {
            let mut changes = db.subscribe(Interest::class(hears)).unwrap();
            let task = Arc::new(Task::default());
            let waker = Waker::from(Arc::clone(&task));
            let says = says.to_owned();
            let (db, rounds) = (&db, &rounds);
            move || {
                while rounds.fetch_add(1, Ordering::Relaxed) < 2000 {
                    while changes.poll_next(&mut Context::from_waker(&waker)).is_pending() {
                        task.wait();
                    }
                    insert(db, &says);
                }
                insert(db, &says); // so that the other one ends, too
            }
        };
        let (one, other) = (play("A", "B"), play("B", "A"));
        std::thread::scope(|scope| {
            scope.spawn(one);
            scope.spawn(other);
            insert(&db, "A");
        });
    }
}
