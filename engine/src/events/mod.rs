//! Events: the changes that committed transactions made to records, delivered to subscribers.
//!
//! ```text
//!   Writer -- apply --> Feed: copies the wanted changes        under the writer's lock
//!      |                  | staged, one list for each subscriber
//!      +-- publish -----> Queue, bounded --+--> Subscription: next(), by any thread
//!                                          +--> Delivery: the thread that calls observers,
//!                                               and wakes tasks that poll a subscription
//! ```
//!
//! The writer never waits for a subscriber. A queue that overflows is emptied, and the subscriber
//! gets [`Lagged`] in place of the events: it reads the state again and continues from there.
//! Without subscribers the writer tests one field and copies nothing.
//!
//! Invariants:
//! - a queue holds events of published transactions only, in the order in which they were applied;
//! - a subscriber gets every event it wants exactly once, or a [`Lagged`] that covers the event;
//! - a schema change costs no event, and gives a [`Lagged`] only for what it drops or replaces;
//! - locks are taken in the order writer, delivery, queue; no callback runs under any of them.
//!
//! A worker applies nothing: its feed gets the changes from a `relay` in its owner.

mod delivery;
mod event;
mod feed;
mod interest;
mod queue;
mod relay;
mod subscription;

use std::sync::Arc;
use std::time::Duration;

use quorate_forks::locks::MutexGuard;

pub(crate) use delivery::Delivery;
pub use delivery::{DeliveryError, Observer, ObserverPanicked};
pub use event::{Event, EventKind};
pub(crate) use feed::{At, Feed};
pub use interest::Interest;
pub use relay::Relay;
pub use subscription::{EventStream, Lagged, Subscription};

use crate::database::Shared;
use crate::store::HeldSnapshot;
use crate::writer::Writer;
use crate::{ConnectError, Database, Error, Index, clock};
use queue::Queue;
use subscription::Source;

impl Database {
    /// Documented as `quorate::Database::subscribe`.
    pub fn subscribe(&self, interest: Interest) -> Result<Subscription, Error> {
        Ok(Subscription::new(self.source(&interest, false)?))
    }

    /// Documented as `quorate::Database::observe`.
    pub fn observe(
        &self,
        interest: Interest,
        callback: impl FnMut(Result<Event, Lagged>) + Send + 'static,
    ) -> Result<Observer, Error> {
        let source = self.source(&interest, true)?;
        self.shared.delivery.add(source, Box::new(callback))
    }

    /// Documented as `quorate::Database::wait_delivered`.
    pub fn wait_delivered(&self, index: Index, timeout: Duration) -> Result<(), DeliveryError> {
        let Some(attached) = &self.shared.attached else {
            return self.shared.delivery.wait(index, timeout);
        };
        let start = clock::now();
        let has_subscribers = self.shared.writer.lock().feed.subscribers() > 0;
        if has_subscribers && attached.owner.catch_up(index, Some(timeout)) {
            self.shared.writer.lock().feed.reach(index);
        }
        self.shared.delivery.wait(index, timeout.saturating_sub(clock::now() - start))
    }

    /// A queue that gets all wanted events from now on.
    fn source(&self, interest: &Interest, is_observed: bool) -> Result<Source, Error> {
        let mut named = interest.names().filter_map(|name| self.dictionary().class_by_name(name));
        named.try_for_each(|class| self.shared.chosen.expect(class))?;
        let queue = Arc::new(Queue::new(interest.limits(), is_observed));
        let mut writer = self.shared.writer.lock();
        // A worker's feed may not have heard of the newest schema yet.
        let wanted = match self.shared.attached {
            Some(_) => interest.look_up(self.dictionary())?,
            None => interest.look_up(writer.feed.dictionary())?,
        };
        if self.shared.is_closed() {
            return Err(ConnectError::Closed.into());
        }
        let is_relayed = writer.feed.is_relayed(interest);
        writer.feed.add(interest.clone(), wanted, Arc::clone(&queue));
        if let Some(attached) = self.shared.attached.as_ref().filter(|_| !is_relayed) {
            writer.feed.hold_back(&queue);
            if !MutexGuard::unlocked(&mut writer, || attached.owner.catch_up(Index(0), None)) {
                writer.feed.ask_for_gap();
            }
        }
        let first = self.shared.restart(&mut writer, &queue).meta.index;
        if interest.is_snapshot_first() {
            queue.lose(Index(0), first);
        }
        Ok(Source { queue, database: Arc::downgrade(&self.shared) })
    }
}

impl Shared {
    /// Empties a queue, and returns the snapshot that its next event follows.
    fn restart(&self, writer: &mut Writer, queue: &Arc<Queue>) -> HeldSnapshot {
        if self.attached.is_none() {
            // Changes that are applied must be in the snapshot, and none may arrive later.
            self.publish(writer);
        }
        let snapshot = self.newest();
        if self.attached.is_some() {
            let root = &snapshot.meta;
            writer.feed.meet(root, &self.dictionaries.of(root.dictionary).dictionary);
        }
        writer.feed.go_on_from(queue, &snapshot.meta);
        queue.clear();
        snapshot
    }
}
