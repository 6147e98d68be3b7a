//! The delivery thread: it calls the observers of one database, one after another, and wakes the
//! tasks that wait for events.
//!
//! It exists while there are observers or tasks that poll for events. A callback runs under its own
//! lock only, which no other code takes. So a callback may commit, subscribe, and end observers,
//! its own included.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::thread::{self, ThreadId};
use std::time::Duration;

use quorate_forks::Thread;
use quorate_forks::locks::{Condvar, Mutex};
use thiserror::Error;

use super::Event;
use super::queue::{Queue, wait_until};
use super::subscription::{Lagged, Source};
use crate::transaction::panic_message;
use crate::{Error, Index, clock};

/// The most events that an observer gets in one turn.
const TURN: usize = 64;

type Callback = Box<dyn FnMut(Result<Event, Lagged>) + Send>;

/// The observers of one database, and their thread.
#[derive(Default)]
pub(crate) struct Delivery {
    state: Mutex<State>,
    /// Signalled when the thread may have work.
    work: Condvar,
    /// Signalled after a delivery or a publication.
    progress: Condvar,
}

#[derive(Default)]
struct State {
    recipients: Vec<Arc<Recipient>>,
    /// All events up to this log index are in the queues.
    published: Index,
    has_work: bool,
    /// Tasks with events waiting.
    to_wake: Vec<Waker>,
    /// How many subscriptions are polled by tasks.
    pollers: usize,
    /// None while the thread is not running.
    thread: Option<ThreadId>,
}

/// Keeps the thread alive for a subscription that a task polls.
pub(super) struct Poller(Arc<Delivery>);

impl Drop for Poller {
    fn drop(&mut self) {
        self.0.state.lock().pollers -= 1;
        self.0.work.notify_one();
    }
}

/// An observer, as the thread sees it.
struct Recipient {
    source: Source,
    callback: Mutex<Callback>,
    panic: Arc<OnceLock<String>>,
}

/// How a turn ended.
#[derive(PartialEq, Eq)]
enum Turn {
    Over,
    More,
    Ended,
}

impl Delivery {
    pub(super) fn add(
        self: &Arc<Delivery>,
        source: Source,
        callback: Callback,
    ) -> Result<Observer, Error> {
        debug_assert!(source.queue.is_observed, "its events would not wake the thread");
        let (queue, panic) = (Arc::clone(&source.queue), Arc::default());
        let observer = Observer { queue, delivery: Arc::clone(self), panic: Arc::clone(&panic) };
        let recipient = Arc::new(Recipient { source, callback: Mutex::new(callback), panic });
        let mut state = self.state.lock();
        self.have_thread(&mut state)?;
        state.recipients.push(recipient);
        state.has_work = true;
        self.work.notify_one();
        drop(state);
        Ok(observer)
    }

    /// Keeps the thread running, so that it can wake tasks.
    pub(super) fn attend(self: &Arc<Delivery>) -> Result<Poller, Error> {
        let mut state = self.state.lock();
        self.have_thread(&mut state)?;
        state.pollers += 1;
        Ok(Poller(Arc::clone(self)))
    }

    fn have_thread(self: &Arc<Delivery>, state: &mut State) -> Result<(), Error> {
        if state.thread.is_none() {
            let delivery = Arc::clone(self);
            let builder = Thread::named("quorate-events");
            let spawned = builder.spawn(move || delivery.run());
            let spawned = spawned.map_err(|error| Error::NoThread { problem: error.to_string() });
            state.thread = Some(spawned?.thread().id());
        }
        Ok(())
    }

    fn remove(&self, queue: &Arc<Queue>) {
        let mut state = self.state.lock();
        let is_it = |recipient: &Arc<Recipient>| Arc::ptr_eq(&recipient.source.queue, queue);
        let position = state.recipients.iter().position(is_it);
        let removed = position.map(|position| state.recipients.remove(position));
        self.work.notify_one();
        self.progress.notify_all();
        // Dropped outside the lock: a callback may own anything, including this database.
        drop(state);
        drop(removed);
    }

    /// Reports that all events up to `index` are in the queues. `is_observed` is true if an
    /// observer's queue got some; `to_wake` are the tasks that got some.
    pub(super) fn published(&self, index: Index, is_observed: bool, mut to_wake: Vec<Waker>) {
        let mut state = self.state.lock();
        debug_assert!(index >= state.published, "{index} is published after {}", state.published);
        state.published = index;
        self.progress.notify_all();
        if is_observed || !to_wake.is_empty() {
            state.to_wake.append(&mut to_wake);
            state.has_work = true;
            self.work.notify_one();
        }
    }

    /// A worker's next owner may count log indexes from the start.
    pub(super) fn start_over(&self) {
        self.state.lock().published = Index(0);
    }

    /// Wakes the thread to look at the observers' queues and to wake these tasks.
    pub(super) fn wake(&self, mut to_wake: Vec<Waker>) {
        let mut state = self.state.lock();
        state.to_wake.append(&mut to_wake);
        state.has_work = true;
        self.work.notify_one();
    }

    pub(super) fn wait(&self, index: Index, timeout: Duration) -> Result<(), DeliveryError> {
        let deadline = clock::deadline(timeout);
        let mut state = self.state.lock();
        let mut is_late = false;
        loop {
            let is_past = |recipient: &Arc<Recipient>| recipient.source.queue.is_past(index);
            if state.recipients.is_empty() {
                return Ok(());
            }
            if state.thread == Some(thread::current().id()) {
                return Err(DeliveryError::FromCallback);
            }
            if state.published >= index && state.recipients.iter().all(is_past) {
                return Ok(());
            }
            if is_late {
                return Err(DeliveryError::TimedOut { index });
            }
            is_late = wait_until(&self.progress, &mut state, deadline);
        }
    }

    /// The body of the thread.
    fn run(&self) {
        // A callback's panic is caught at the call. A value that a callback owns may also panic
        // when it is dropped; delivery to the other observers then continues.
        while catch_unwind(AssertUnwindSafe(|| self.deliver())).is_err() {
            self.wake(Vec::new());
        }
    }

    fn deliver(&self) {
        while let Some((recipients, to_wake)) = self.next_round() {
            for waker in to_wake {
                // A waker that panics must not leave the other tasks asleep.
                let _ = catch_unwind(AssertUnwindSafe(|| waker.wake()));
            }
            for recipient in recipients {
                match self.give_turn(&recipient) {
                    Turn::Over => {}
                    Turn::More => self.state.lock().has_work = true,
                    Turn::Ended => self.remove(&recipient.source.queue),
                }
            }
        }
    }

    /// Waits for work. Returns None when no observer or polling task is left; the thread must then
    /// exit.
    fn next_round(&self) -> Option<(Vec<Arc<Recipient>>, Vec<Waker>)> {
        let mut state = self.state.lock();
        debug_assert_eq!(state.thread, Some(thread::current().id()), "a second delivery thread");
        loop {
            if std::mem::take(&mut state.has_work) {
                return Some((state.recipients.clone(), std::mem::take(&mut state.to_wake)));
            }
            if state.recipients.is_empty() && state.pollers == 0 {
                state.thread = None;
                return None;
            }
            self.work.wait(&mut state);
        }
    }

    fn give_turn(&self, recipient: &Recipient) -> Turn {
        let queue = &recipient.source.queue;
        for _ in 0..TURN {
            let Some(event) = recipient.source.tell(queue.take()) else {
                return if queue.is_ended() { Turn::Ended } else { Turn::Over };
            };
            let call = || (*recipient.callback.lock())(event);
            let called = catch_unwind(AssertUnwindSafe(call));
            queue.put_down();
            if let Err(panic) = called {
                let _ = recipient.panic.set(panic_message(panic.as_ref()));
                return Turn::Ended;
            }
            let _state = self.state.lock(); // so that no waiter misses the signal
            self.progress.notify_all();
        }
        Turn::More
    }
}

/// An observer: while it lives, its callback is called. See
/// [`Database::observe`](struct.Database.html#method.observe).
///
/// Dropping it ends the calls without waiting: a call in progress runs to its end.
#[must_use = "dropping it ends the calls"]
pub struct Observer {
    queue: Arc<Queue>,
    delivery: Arc<Delivery>,
    panic: Arc<OnceLock<String>>,
}

impl Observer {
    /// Checks that the callback has not been stopped by its own panic.
    ///
    /// # Errors
    ///
    /// [`ObserverPanicked`]: it panicked.
    pub fn check(&self) -> Result<(), ObserverPanicked> {
        match self.panic.get() {
            Some(message) => Err(ObserverPanicked { message: message.clone() }),
            None => Ok(()),
        }
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.queue.close();
        self.queue.clear();
        self.delivery.remove(&self.queue);
    }
}

impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observer").field("panic", &self.panic.get()).finish_non_exhaustive()
    }
}

/// The callback of an observer panicked. The database and all other observers continue.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "the observer has stopped because its callback panicked: {message}. Its last event may be only \
     partly processed. Fix the callback and observe again"
)]
#[non_exhaustive]
pub struct ObserverPanicked {
    /// The panic's message.
    pub message: String,
}

/// Why [`Database::wait_delivered`](struct.Database.html#method.wait_delivered) gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DeliveryError {
    /// Not everything was delivered in time.
    #[error(
        "timed out before all observers received the events up to index {index}. Delivery \
         continues, so wait again"
    )]
    TimedOut {
        /// The log index that the caller waited for.
        index: Index,
    },
    /// A callback cannot wait for itself.
    #[error(
        "cannot wait for delivery inside an observer's callback: it would wait for itself. Wait in \
         another thread"
    )]
    FromCallback,
}
