//! One process's link to the table: it sends its slots' requests, and hands out the answers.
//!
//! In a worker the thread that completes a request runs [`Link::take_answer`], so no thread waits.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use quorate_forks::locks::{Condvar, Mutex};

use super::messages::{Action, Answer, News, Request, SERVICE, SlotError, Welcome};
use super::table::{Party, Table};
use crate::calls::CallHandle;
use crate::clients::guest::RequestQueue;
use crate::procedure::{CallError, CallOptions, CallRequest};

/// The number of the process's newest link.
static LINKS: AtomicU64 = AtomicU64::new(0);

pub(super) enum Way {
    Here(Arc<Table>),
    ToOwner(Arc<RequestQueue>),
}

pub(super) struct Link {
    pub(super) way: Way,
    number: u64,
    /// The last ticket. Requests are sent under this lock, which keeps them in order.
    ticket: Mutex<u64>,
    inboxes: Mutex<BTreeMap<u64, Arc<Inbox>>>,
    /// The greatest values that any news had.
    version: AtomicU64,
    pub(super) released: AtomicU64,
    is_listening: AtomicBool,
    has_ended: AtomicBool,
    pub(super) fork_depth: u32,
}

/// Where one slot gets its answers.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) answers: Mutex<Answers>,
    pub(super) changed: Condvar,
    /// Outside the lock, since a connection looks at it in each call.
    pub(super) has_left: AtomicBool,
}

#[derive(Default)]
pub(super) struct Answers {
    pub(super) entered: Option<Result<Welcome, SlotError>>,
    /// The newest ticket that the table has seen.
    pub(super) acknowledged: u64,
    /// The newest ticket that has got the write lock.
    pub(super) granted: u64,
    pub(super) rests_until: Option<Instant>,
    pub(super) waker: Option<Waker>,
}

/// A request under way, which is its own waker.
struct Pending {
    link: Weak<Link>,
    request: Request,
    /// `None` once it is done.
    handle: Mutex<Option<CallHandle>>,
}

/// The waker for the end of the worker's connection.
struct Loss(Weak<Link>);

impl Link {
    pub(super) fn new(way: Way) -> Arc<Self> {
        let link = Arc::new(Self {
            way,
            number: LINKS.fetch_add(1, SeqCst) + 1,
            ticket: Mutex::default(),
            inboxes: Mutex::default(),
            version: AtomicU64::new(0),
            released: AtomicU64::new(0),
            is_listening: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            fork_depth: quorate_forks::depth(),
        });
        if let Way::ToOwner(request_queue) = &link.way {
            request_queue.wake_at_loss(Arc::new(Loss(Arc::downgrade(&link))).into());
        }
        link
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(SeqCst)
    }

    /// Returns the new slot's number.
    pub(super) fn add(&self, inbox: &Arc<Inbox>) -> u64 {
        let mut ticket = self.ticket.lock();
        *ticket += 1;
        self.inboxes.lock().insert(*ticket, Arc::clone(inbox));
        *ticket
    }

    /// Never waits for the owner. Returns the request's ticket.
    pub(super) fn ask(self: &Arc<Self>, slot: u64, action: Action) -> u64 {
        let mut ticket = self.ticket.lock();
        *ticket += 1;
        self.send(Request { link: self.number, slot, ticket: *ticket, action });
        *ticket
    }

    pub(super) fn hear(&self, news: News) {
        if self.version.fetch_max(news.version, SeqCst) >= news.version {
            return;
        }
        self.tell(news.holder, |answers| {
            if news.granted > answers.granted {
                let rest = Some(news.rest_ms).filter(|ms| *ms > 0).map(Duration::from_millis);
                answers.rests_until = rest.map(|rest| Instant::now() + rest);
                answers.granted = news.granted;
            }
        });
        if self.released.fetch_max(news.released, SeqCst) < news.released {
            self.wake_all();
        }
    }

    fn send(self: &Arc<Self>, request: Request) {
        match &self.way {
            Way::Here(table) => self.take_answer(request, table.answer(Party::Owner, request)),
            Way::ToOwner(_) if self.has_ended() => {}
            Way::ToOwner(request_queue) => {
                let handle = Mutex::new(Some(ask_owner(request_queue, request)));
                Arc::new(Pending { link: Arc::downgrade(self), request, handle }).wake();
            }
        }
    }

    fn take_answer(self: &Arc<Self>, request: Request, answer: Answer) {
        let Request { slot, ticket, action, .. } = request;
        let entered = match (action, answer) {
            (Action::Enter { .. }, Answer::Entered(welcome)) => Ok(welcome),
            (Action::Enter { .. }, Answer::Refused(why)) if why != SlotError::Lost => Err(why),
            (_, Answer::News(news)) => {
                self.hear(news);
                return match action {
                    Action::Listen => self.listen(),
                    Action::Leave => self.remove(slot),
                    _ => self.tell(slot, |it| it.acknowledged = it.acknowledged.max(ticket)),
                };
            }
            _ => return self.end(),
        };
        let is_worker = matches!(self.way, Way::ToOwner(_));
        if entered.is_ok() && is_worker && !self.is_listening.swap(true, SeqCst) {
            self.listen();
        }
        self.tell(slot, |answers| answers.entered = Some(entered));
    }

    fn listen(self: &Arc<Self>) {
        let ticket = self.version.load(SeqCst);
        self.send(Request { link: self.number, slot: 0, ticket, action: Action::Listen });
    }

    pub(super) fn remove(&self, slot: u64) {
        let removed = self.inboxes.lock().remove(&slot);
        if let Some(inbox) = removed {
            inbox.has_left.store(true, SeqCst);
            inbox.change(|_| {});
        }
    }

    fn tell(&self, slot: u64, change: impl FnOnce(&mut Answers)) {
        let inbox = self.inboxes.lock().get(&slot).cloned();
        if let Some(inbox) = inbox {
            inbox.change(change);
        }
    }

    fn wake_all(&self) {
        let all = Vec::from_iter(self.inboxes.lock().values().cloned());
        all.iter().for_each(|inbox| inbox.change(|_| {}));
    }

    /// The owner is told too: it may be the same one, or get a request that is sent again.
    fn end(&self) {
        if let Way::ToOwner(request_queue) = &self.way
            && !self.has_ended.swap(true, SeqCst)
        {
            self.wake_all();
            let close = Request { link: self.number, slot: 0, ticket: 0, action: Action::Close };
            drop(ask_owner(request_queue, close));
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if self.fork_depth == quorate_forks::depth() {
            self.end();
        }
    }
}

impl Inbox {
    fn change(&self, change: impl FnOnce(&mut Answers)) {
        let mut answers = self.answers.lock();
        change(&mut answers);
        let waker = answers.waker.clone();
        drop(answers);
        self.changed.notify_all();
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Wake for Pending {
    fn wake(self: Arc<Self>) {
        let waker = Waker::from(Arc::clone(&self));
        let mut handle = self.handle.lock();
        let polled = handle.as_mut().map(|it| Pin::new(it).poll(&mut Context::from_waker(&waker)));
        let Some(Poll::Ready(result)) = polled else { return };
        *handle = None;
        drop(handle);
        let answer = match result {
            Ok(done) => Answer::decode(&done.bytes).unwrap_or(Answer::Refused(SlotError::Lost)),
            Err(CallError::UnknownProcedure { .. }) => Answer::Refused(SlotError::NoTable),
            Err(_) => Answer::Refused(SlotError::Lost),
        };
        if let Some(link) = self.link.upgrade() {
            link.take_answer(self.request, answer);
        }
    }
}

impl Wake for Loss {
    fn wake(self: Arc<Self>) {
        self.0.upgrade().iter().for_each(|link| link.end());
    }
}

/// A request has no limit: a frozen owner answers later, and the loss of the owner ends the link.
fn ask_owner(request_queue: &RequestQueue, request: Request) -> CallHandle {
    let call = CallRequest::new(SERVICE, &request.encode(), CallOptions::default());
    let asked = call.and_then(|call| request_queue.ask_service(call, Duration::MAX));
    asked.unwrap_or_else(|error| CallHandle::done(Err(error)))
}
