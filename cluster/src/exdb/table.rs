//! The owner's table: the slots of all links, and the queue for the write lock. It has no thread.

use std::collections::{BTreeMap, VecDeque};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorate_forks::locks::Mutex;

use super::messages::{Action, Answer, News, Request, SlotError, SlotRequest, Welcome};
use crate::calls::ServiceRequest;
use crate::client_id::ClientId;

/// A holder of the write lock may be killed after it has sent its commit. The next holder waits
/// this long, so that it sees that commit and does not conflict with it.
const LAST_COMMIT: Duration = Duration::from_millis(500);

/// The most links, and the most slots of one link, whatever the program's limit is.
const ENTRIES_MAX: usize = 1 << 16;

/// A link at the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Party {
    Owner,
    Worker { client: ClientId, link: u64 },
}

pub(super) struct Table {
    state: Mutex<State>,
    /// A copy of the state's count, for a forked child, which must not take the lock.
    taken: AtomicUsize,
    tell_owner: OnceLock<Box<dyn Fn(News) + Send + Sync>>,
}

struct State {
    limit: usize,
    welcome: Welcome,
    is_shut: bool,
    taken: usize,
    links: BTreeMap<Party, Entry>,
    /// The first one has the write lock.
    writers: VecDeque<Writer>,
    rests_until: Option<Instant>,
    /// The links with news that the change under way has made.
    changed: Vec<Party>,
}

#[derive(Default)]
struct Entry {
    /// Each slot, and whether it is counted.
    slots: BTreeMap<u64, bool>,
    /// The ticket of the link's newest watch.
    watched: u64,
    news: News,
    listener: Option<ServiceRequest>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Writer {
    party: Party,
    slot: u64,
    ticket: u64,
}

impl Table {
    pub(super) fn new(limit: usize, has_write_lock: bool) -> Self {
        let state = State {
            limit,
            welcome: Welcome { has_write_lock, schema: None },
            is_shut: false,
            taken: 0,
            links: BTreeMap::new(),
            writers: VecDeque::new(),
            rests_until: None,
            changed: Vec::new(),
        };
        Self { state: Mutex::new(state), taken: AtomicUsize::new(0), tell_owner: OnceLock::new() }
    }

    pub(super) fn tell_owner_by(&self, tell: impl Fn(News) + Send + Sync + 'static) {
        self.tell_owner.get_or_init(|| Box::new(tell));
    }

    pub(super) fn begin_serving(&self, schema: Option<String>) {
        self.state.lock().welcome.schema = schema;
        self.remove_links(|party| party != Party::Owner);
    }

    pub(super) fn remove_client(&self, gone: ClientId) {
        self.remove_links(|party| matches!(party, Party::Worker { client, .. } if client == gone));
    }

    pub(super) fn shut(&self, taken: usize) -> usize {
        let mut state = self.state.lock();
        state.is_shut = state.taken <= taken;
        state.taken
    }

    pub(super) fn reopen(&self) {
        self.state.lock().is_shut = false;
    }

    pub(super) fn taken(&self) -> usize {
        self.taken.load(Ordering::SeqCst)
    }

    pub(super) fn serve(&self, asked: ServiceRequest) {
        let Ok(request) = Request::decode(asked.bytes()) else {
            return asked.answer(Answer::Refused(SlotError::Lost).encode());
        };
        let party = Party::Worker { client: asked.client().id, link: request.link };
        let mut state = self.state.lock();
        if let Some(entry) = state.links.get_mut(&party)
            && request.action == Action::Listen
            && entry.news.version <= request.ticket
        {
            let former = entry.listener.replace(asked);
            drop(state);
            return drop(former);
        }
        drop(state);
        asked.answer(self.answer(party, request).encode());
    }

    pub(super) fn answer(&self, party: Party, request: Request) -> Answer {
        let Request { slot, ticket, action, .. } = request;
        if action == Action::Close {
            self.remove_links(|other| other == party);
            return Answer::Refused(SlotError::Lost);
        }
        self.change(|state| {
            match action {
                Action::Enter { is_counted } => {
                    let entered = state.enter(party, slot, is_counted);
                    return entered.map_or_else(Answer::Refused, Answer::Entered);
                }
                Action::Ask(asked) => state.ask(Writer { party, slot, ticket }, asked),
                Action::Leave => state.leave(party, slot),
                Action::Listen | Action::Close => {}
            }
            state.changed.retain(|other| *other != party); // the answer carries its news
            let entry = state.links.get(&party);
            entry.map_or(Answer::Refused(SlotError::Lost), |entry| Answer::News(entry.news))
        })
    }

    fn remove_links(&self, is_gone: impl Fn(Party) -> bool) {
        // Their listeners are dropped after the lock, since that answers them.
        drop(self.change(|state| {
            let parties = Vec::from_iter(state.links.keys().copied().filter(|it| is_gone(*it)));
            let gone = Vec::from_iter(parties.iter().filter_map(|it| state.links.remove(it)));
            let slots = gone.iter().flat_map(|entry| entry.slots.values());
            state.taken -= slots.filter(|is_counted| **is_counted).count();
            if state.writers.front().is_some_and(|holder| is_gone(holder.party)) {
                state.rests_until = Some(Instant::now() + LAST_COMMIT);
            }
            state.change_queue(|writers| writers.retain(|writer| !is_gone(writer.party)));
            gone
        }));
    }

    /// Changes the state, and then sends the news.
    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = self.state.lock();
        let result = change(&mut state);
        self.taken.store(state.taken, Ordering::SeqCst);
        let State { links, changed, .. } = &mut *state;
        let due = Vec::from_iter(changed.drain(..).filter_map(|party| {
            links.get_mut(&party).map(|entry| (party, entry.news, entry.listener.take()))
        }));
        drop(state);
        for (party, news, listener) in due {
            if let Some(listener) = listener {
                listener.answer(Answer::News(news).encode());
            } else if let Some(tell) = self.tell_owner.get().filter(|_| party == Party::Owner) {
                tell(news);
            }
        }
        result
    }
}

impl State {
    fn enter(&mut self, party: Party, slot: u64, is_counted: bool) -> Result<Welcome, SlotError> {
        if is_counted && self.is_shut {
            return Err(SlotError::Shut);
        }
        if is_counted && self.taken >= self.limit {
            return Err(SlotError::Full { limit: self.limit as u64 });
        }
        let entries = self.links.get(&party).map_or(self.links.len(), |entry| entry.slots.len());
        if entries >= ENTRIES_MAX {
            return Err(SlotError::Full { limit: ENTRIES_MAX as u64 });
        }
        let before = self.links.entry(party).or_default().slots.insert(slot, is_counted);
        self.taken = self.taken + usize::from(is_counted) - usize::from(before == Some(true));
        // The owner's own connections have the schema already.
        let schema = (party != Party::Owner).then(|| self.welcome.schema.clone()).flatten();
        Ok(Welcome { has_write_lock: self.welcome.has_write_lock, schema })
    }

    fn leave(&mut self, party: Party, slot: u64) {
        let removed = self.links.get_mut(&party).and_then(|entry| entry.slots.remove(&slot));
        self.taken -= usize::from(removed == Some(true));
        self.change_queue(|writers| writers.retain(|writer| !writer.is_of(party, slot)));
    }

    fn ask(&mut self, asker: Writer, request: SlotRequest) {
        let entry = self.links.get_mut(&asker.party);
        let Some(entry) = entry.filter(|entry| entry.slots.contains_key(&asker.slot)) else {
            return;
        };
        match request {
            SlotRequest::Lock | SlotRequest::Unlock => self.change_queue(|writers| {
                writers.retain(|writer| !writer.is_of(asker.party, asker.slot));
                writers.extend((request == SlotRequest::Lock).then_some(asker));
            }),
            SlotRequest::Watch => entry.watched = asker.ticket,
            SlotRequest::Release => self.release_watches(),
            SlotRequest::Echo => {}
        }
    }

    fn release_watches(&mut self) {
        for (party, entry) in &mut self.links {
            if entry.news.released < entry.watched {
                entry.news.released = entry.watched;
                entry.news.version += 1;
                self.changed.push(*party);
            }
        }
    }

    /// Grants the write lock if the queue has a new head afterwards.
    fn change_queue(&mut self, change: impl FnOnce(&mut VecDeque<Writer>)) {
        let before = self.writers.front().copied();
        change(&mut self.writers);
        let Some(next) = self.writers.front().filter(|next| Some(**next) != before) else { return };
        let rest = self.rests_until.and_then(|end| end.checked_duration_since(Instant::now()));
        self.rests_until = rest.and(self.rests_until);
        let news = &mut self.links.get_mut(&next.party).expect("a writer has its link").news;
        news.holder = next.slot;
        news.granted = next.ticket;
        news.rest_ms = rest.unwrap_or_default().as_millis() as u64;
        news.version += 1;
        self.changed.push(next.party);
    }
}

impl Writer {
    fn is_of(&self, party: Party, slot: u64) -> bool {
        self.party == party && self.slot == slot
    }
}
