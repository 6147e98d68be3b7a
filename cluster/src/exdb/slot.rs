//! One connection's slot: its requests, and the waits for their answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::Waker;
use std::time::{Duration, Instant};

use super::link::{Answers, Inbox, Link, Way};
use super::messages::{Action, SlotError, SlotRequest, Welcome};

/// A place in a [`SlotTable`](super::SlotTable), until it is dropped. A forked child may only drop
/// its parent's slot, which leaves it in place.
pub struct ConnectionSlot {
    link: Arc<Link>,
    inbox: Arc<Inbox>,
    number: u64,
    is_leaving: AtomicBool,
}

impl ConnectionSlot {
    pub(super) fn enter(link: &Arc<Link>, is_counted: bool) -> Result<(Self, Welcome), SlotError> {
        let inbox = Arc::<Inbox>::default();
        let number = link.add(&inbox);
        let slot = Self { link: Arc::clone(link), inbox, number, is_leaving: false.into() };
        link.ask(number, Action::Enter { is_counted });
        let mut answers = slot.inbox.answers.lock();
        if let Way::ToOwner(request_queue) = &link.way {
            let is_open = |answers: &mut Answers| answers.entered.is_none() && !slot.has_ended();
            slot.inbox.changed.wait_while_for(&mut answers, is_open, request_queue.timeout);
        }
        let entered = answers.entered.take();
        drop(answers);
        match entered {
            Some(Ok(welcome)) => Ok((slot, welcome)),
            Some(Err(why)) => {
                slot.is_leaving.store(true, SeqCst); // the table does not have it
                link.remove(number);
                Err(why)
            }
            None if slot.has_ended() => Err(SlotError::Lost),
            None => Err(SlotError::Silent),
        }
    }

    /// Sends a request without waiting, and returns its ticket. After [`ConnectionSlot::leave`] no
    /// request is answered.
    pub fn ask(&self, request: SlotRequest) -> u64 {
        if self.is_leaving.load(SeqCst) {
            return u64::MAX;
        }
        self.link.ask(self.number, Action::Ask(request))
    }

    /// Whether the request with this ticket has its answer. A holder must still wait out the
    /// [rest](ConnectionSlot::rest) before it writes.
    pub fn is_answered(&self, request: SlotRequest, ticket: u64) -> bool {
        let newest = match request {
            SlotRequest::Lock => self.inbox.answers.lock().granted,
            SlotRequest::Watch => self.link.released.load(SeqCst),
            _ => self.inbox.answers.lock().acknowledged,
        };
        newest >= ticket
    }

    /// How long the commit of a killed holder may still be under way.
    pub fn rest(&self) -> Duration {
        let end = self.inbox.answers.lock().rests_until;
        end.map_or(Duration::ZERO, |end| end.saturating_duration_since(Instant::now()))
    }

    /// Wakes `waker` at each later answer, and at the slot's end. It must return quickly, and must
    /// not use the slot.
    pub fn wake_at_answers(&self, waker: Waker) {
        self.inbox.answers.lock().waker = Some(waker);
    }

    /// Blocks until the slot may write. False if it has ended.
    pub fn lock(&self) -> bool {
        let ticket = self.ask(SlotRequest::Lock);
        let is_open = |answers: &mut Answers| answers.granted < ticket && !self.has_ended();
        let mut answers = self.inbox.answers.lock();
        self.inbox.changed.wait_while(&mut answers, is_open);
        if let Some(end) = answers.rests_until {
            self.inbox.changed.wait_while_until(&mut answers, |_| !self.has_ended(), end);
        }
        !self.has_ended()
    }

    /// Blocks until the owner has all earlier requests, for at most `limit`.
    pub fn flush(&self, limit: Duration) {
        let ticket = self.ask(SlotRequest::Echo);
        let is_open = |answers: &mut Answers| answers.acknowledged < ticket && !self.has_ended();
        self.inbox.changed.wait_while_for(&mut self.inbox.answers.lock(), is_open, limit);
    }

    /// True once the table has freed the slot, or the worker has lost its owner.
    pub fn has_ended(&self) -> bool {
        self.inbox.has_left.load(SeqCst) || self.link.has_ended()
    }

    /// Gives up the slot and its write lock, without waiting.
    pub fn leave(&self) {
        if self.link.fork_depth == quorate_forks::depth() && !self.is_leaving.swap(true, SeqCst) {
            self.link.ask(self.number, Action::Leave);
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.leave();
    }
}
