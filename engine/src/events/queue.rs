//! The bounded queue of one subscriber. An overflow leaves a gap, which the subscriber is notified
//! of.
//!
//! Invariants: events keep the order in which they were pushed; a gap precedes all events, and
//! covers everything that was dropped since the last event taken; `bytes` is the size of the
//! events. The gap of a schema change drops nothing, and so waits in line as an event does.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Instant;

use quorate_forks::locks::{Condvar, Mutex, MutexGuard};

use super::event::{Change, Event};
use crate::Index;

/// The capacity of a queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) events: usize,
    pub(super) bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { events: 1 << 16, bytes: 16 << 20 }
    }
}

/// An event that waits.
pub(super) struct Queued {
    pub(super) change: Arc<Change>,
    pub(super) is_last: bool,
}

/// An item taken from a queue.
pub(super) enum Taken {
    Event(Event),
    /// Events are missing from the first log index to the second.
    Gap(Index, Index),
    /// A [`Change::gap`].
    SchemaChange(Arc<Change>),
}

/// One subscriber's waiting events.
pub(super) struct Queue {
    pub(super) limits: Limits,
    /// True if the delivery thread takes from it.
    pub(super) is_observed: bool,
    waiting: Mutex<Waiting>,
    ready: Condvar,
}

#[derive(Default)]
struct Waiting {
    gap: Option<(Index, Index)>,
    events: VecDeque<Queued>,
    bytes: usize,
    /// The log index of the item that the observer's callback is handling.
    in_hand: Option<Index>,
    /// No more events will be pushed.
    is_closed: bool,
    /// The waker of a task that found the queue empty.
    waker: Option<Waker>,
}

impl Queue {
    pub(super) fn new(limits: Limits, is_observed: bool) -> Queue {
        let (waiting, ready) = (Mutex::default(), Condvar::new());
        Queue { limits, is_observed, waiting, ready }
    }

    /// Appends all of `staged`, which take `bytes`. Returns false and does nothing if they do not
    /// fit. A closed queue discards them without a gap.
    pub(super) fn push(&self, staged: &mut Vec<Queued>, bytes: usize) -> bool {
        debug_assert_eq!(
            staged.iter().map(|event| event.change.bytes()).sum::<usize>(),
            bytes,
            "the staged size is wrong"
        );
        let mut waiting = self.waiting.lock();
        if waiting.is_closed {
            return true;
        }
        let events = waiting.events.len() + staged.len();
        if events > self.limits.events || waiting.bytes + bytes > self.limits.bytes {
            return false;
        }
        waiting.bytes += bytes;
        waiting.events.extend(staged.drain(..));
        self.assert_invariants(&waiting);
        self.ready.notify_all();
        true
    }

    /// Replaces the waiting events by a gap. It runs from `first`, or from the oldest waiting item
    /// if that is earlier, to `last`. True if the gap is new, false if an existing gap grew.
    pub(super) fn lose(&self, first: Index, last: Index) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.is_closed {
            return false;
        }
        let front = waiting.events.front().map(|event| event.change.index);
        let before = waiting.gap.map(|(first, _)| first);
        let first = before.or(front).unwrap_or(last).min(first);
        waiting.clear();
        waiting.gap = Some((first, last));
        self.assert_invariants(&waiting);
        self.ready.notify_all();
        before.is_none()
    }

    /// Drops the waiting events and the gap.
    pub(super) fn clear(&self) {
        self.waiting.lock().clear();
    }

    /// The next item, if there is one.
    pub(super) fn take(&self) -> Option<Taken> {
        self.take_from(&mut self.waiting.lock())
    }

    /// Waits for the next item; None if `deadline` passes or the queue has ended.
    pub(super) fn wait(&self, deadline: Option<Instant>) -> Option<Taken> {
        let mut waiting = self.waiting.lock();
        loop {
            let taken = self.take_from(&mut waiting);
            if taken.is_some() || waiting.is_closed {
                return taken;
            }
            if wait_until(&self.ready, &mut waiting, deadline) {
                return self.take_from(&mut waiting);
            }
        }
    }

    /// The next item; None if the queue has ended. While the queue is empty, it keeps `waker`.
    pub(super) fn poll(&self, waker: Waker) -> Poll<Option<Taken>> {
        let mut waiting = self.waiting.lock();
        let taken = self.take_from(&mut waiting);
        if taken.is_some() || waiting.is_closed {
            return Poll::Ready(taken);
        }
        let old = waiting.waker.replace(waker);
        drop(waiting);
        drop(old); // outside the lock: a waker may own anything
        Poll::Pending
    }

    /// The task to wake now, if any. Call it after every change.
    pub(super) fn to_wake(&self) -> Option<Waker> {
        let mut waiting = self.waiting.lock();
        let is_ready = waiting.is_closed || waiting.gap.is_some() || !waiting.events.is_empty();
        waiting.waker.take_if(|_| is_ready)
    }

    /// In debug builds, panics if the ends or the sizes break an invariant of the module.
    fn assert_invariants(&self, waiting: &Waiting) {
        let (count, bytes) = (waiting.events.len(), waiting.bytes);
        let oldest = waiting.events.front().map(|event| event.change.index);
        let newest = waiting.events.back().map(|event| event.change.index);
        debug_assert!(count <= self.limits.events, "{count} events exceed the limit");
        debug_assert!(bytes <= self.limits.bytes, "{bytes} bytes exceed the limit");
        debug_assert_eq!(count == 0, bytes == 0, "{count} events in {bytes} bytes");
        debug_assert!(oldest <= newest, "events from {oldest:?} to {newest:?}");
        if let Some((first, last)) = waiting.gap {
            debug_assert!(first <= last, "a gap from {first} to {last}");
            debug_assert!(oldest.is_none_or(|at| last <= at), "{oldest:?} is in the gap to {last}");
        }
    }

    fn take_from(&self, waiting: &mut Waiting) -> Option<Taken> {
        if let Some((first, last)) = waiting.gap.take() {
            waiting.in_hand = self.is_observed.then_some(first);
            return Some(Taken::Gap(first, last));
        }
        let Queued { change, is_last } = waiting.events.pop_front()?;
        waiting.bytes -= change.bytes();
        waiting.in_hand = self.is_observed.then_some(change.index);
        self.assert_invariants(waiting);
        if change.is_gap() {
            return Some(Taken::SchemaChange(change));
        }
        Some(Taken::Event(Event { change, is_last }))
    }

    /// Notes that the callback has finished with the last item taken.
    pub(super) fn put_down(&self) {
        debug_assert!(self.waiting.lock().in_hand.is_some(), "no item is being handled");
        self.waiting.lock().in_hand = None;
    }

    /// True if no item up to `index` is waiting or being handled.
    pub(super) fn is_past(&self, index: Index) -> bool {
        let waiting = self.waiting.lock();
        let front = waiting.events.front().map(|event| event.change.index);
        let gap = waiting.gap.map(|(first, _)| first);
        [waiting.in_hand, gap, front].into_iter().flatten().all(|left| left > index)
    }

    /// Accepts no more events; the waiting events can still be taken.
    pub(super) fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.ready.notify_all();
    }

    /// True if nothing is left and nothing will come.
    pub(super) fn is_ended(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.is_closed && waiting.gap.is_none() && waiting.events.is_empty()
    }
}

impl Waiting {
    fn clear(&mut self) {
        self.gap = None;
        self.events.clear();
        self.bytes = 0;
    }
}

/// Waits for a condition; true if the deadline passed. Without a deadline it waits indefinitely.
pub(super) fn wait_until<T>(
    condition: &Condvar,
    guard: &mut MutexGuard<'_, T>,
    deadline: Option<Instant>,
) -> bool {
    match deadline {
        Some(deadline) => condition.wait_until(guard, deadline).timed_out(),
        None => {
            condition.wait(guard);
            false
        }
    }
}
