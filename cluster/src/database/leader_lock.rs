//! A client's side of one of the [leader's locks](crate::leader_locks), and the service behind it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use quorate_forks::locks::Mutex;
use quorate_schema::bytes::{Reader, Writer};

use super::Database;
use crate::calls::{
    CallHandle, Departure, Services, lock_request, random_client_id, send_lock_answer,
};
use crate::client_id::ClientId;
use crate::codec::Wire;
use crate::leader_locks::{
    Answer, Asker, BEAT_MS, Grant, LOCK_SERVICE, LockHolder, Name, Request, SILENCE_MS, Step,
    Table, Wish,
};
use crate::procedure::{CallError, Called};
use crate::rights::UserRole;
use crate::runtime::Shared;

/// How long a client that holds or awaits a lock waits for an answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// The pause before a request that has failed is made again.
const PAUSE: Duration = Duration::from_millis(20);

/// One lock, as one database holds or awaits it. No method blocks. Call [`LeaderLock::poll`] after
/// each change, when its waker is woken, and ten times a second.
#[derive(Debug)]
pub struct LeaderLock {
    database: Database,
    name: Name,
    status: LockStatus,
    round: u64,
    claim_wait_ms: u64,
    holding: Option<Holding>,
    /// Repeated in each request, until one is answered.
    returned: Option<Grant>,
    /// The requests without an answer, oldest first.
    asked: VecDeque<CallHandle>,
    next_request: Instant,
    last_answer: Instant,
}

#[derive(Debug)]
struct Holding {
    grant: u64,
    /// Until the holder takes it.
    baton: Vec<u8>,
    since: Instant,
    last_waiter: u64,
    answered: u64,
}

/// Where a [`LeaderLock`] stands.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockStatus {
    /// It is neither held nor awaited.
    Outside,
    /// It is awaited. The holder is named once that has said that the lock is in use.
    Waiting(Option<LockHolder>),
    /// It is held, as far as the client knows.
    Held,
    /// The leader has taken the lock or the place in the queue away. Release it.
    Lost,
    /// A node runs an older release, or the client may not write. Release it.
    Unserved,
    /// It is released, and the leader has not confirmed that yet.
    Leaving,
}

/// Why a request about locks had no success. Asking again may help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// The node has no leader now, or another one than before.
    #[error("the node cannot reach a leader")]
    NoLeader,
    /// Any other reason, for people.
    #[error("{0}")]
    Unavailable(String),
}

impl LeaderLock {
    /// The lock for a key of a class. Each name has at most 512 bytes.
    pub fn new(database: &Database, class: &str, key: &str) -> LeaderLock {
        LeaderLock {
            database: database.clone(),
            name: Name { class: class.to_owned(), key: key.to_owned() },
            status: LockStatus::Outside,
            round: 0,
            claim_wait_ms: 0,
            holding: None,
            returned: None,
            asked: VecDeque::new(),
            next_request: Instant::now(),
            last_answer: Instant::now(),
        }
    }

    /// The holders of a class's locks, in order of their keys. Blocks for `limit` at most.
    ///
    /// # Errors
    ///
    /// If the leader cannot be asked.
    pub fn holders(
        database: &Database,
        class: &str,
        limit: Duration,
    ) -> Result<Vec<LockHolder>, LockError> {
        let asked = ask(database, &Request::Holders(class.to_owned()), limit);
        if !asked.is_done_within(limit) {
            return Err(silent());
        }
        match answer_of(database, asked.wait())? {
            Answer::Holders(holders) => Ok(holders),
            _ => Ok(Vec::new()),
        }
    }

    /// As of the last poll.
    pub fn status(&self) -> &LockStatus {
        &self.status
    }

    /// Joins the queue, after a release. A leader that is new first waits up to `claim_wait` for a
    /// holder that it does not know.
    pub fn request(&mut self, claim_wait: Duration) {
        static ROUNDS: AtomicU64 = AtomicU64::new(1);
        self.round = ROUNDS.fetch_add(1, Ordering::Relaxed);
        self.claim_wait_ms = claim_wait.as_millis() as u64;
        let is_read_only = self.database.guest().is_some_and(|guest| guest.request_queue.read_only);
        self.begin(if is_read_only { LockStatus::Unserved } else { LockStatus::Waiting(None) });
    }

    /// Gives up the lock or the place in the queue. The next holder may get `baton`, which has at
    /// most 512 bytes. The caller must have stopped to use it.
    pub fn release(&mut self, baton: Vec<u8>) {
        if let Some(holding) = self.holding.take() {
            self.returned = Some(Grant { number: holding.grant, baton });
        }
        let is_unknown = matches!(self.status, LockStatus::Outside | LockStatus::Unserved);
        self.begin(if is_unknown { LockStatus::Outside } else { LockStatus::Leaving });
    }

    /// The baton of the former holder, once. It is empty if that has passed none on.
    pub fn take_baton(&mut self) -> Vec<u8> {
        self.holding.as_mut().map(|holding| std::mem::take(&mut holding.baton)).unwrap_or_default()
    }

    /// True if other clients wait for this holder.
    pub fn is_contested(&self) -> bool {
        self.holding.as_ref().is_some_and(|holding| holding.last_waiter != 0)
    }

    /// True if some of them have not been told that the lock is in use.
    pub fn has_new_waiters(&self) -> bool {
        self.holding.as_ref().is_some_and(|holding| holding.last_waiter > holding.answered)
    }

    /// Tells the present waiters that the lock is in use.
    pub fn answer_waiters(&mut self) {
        if let Some(holding) = &mut self.holding {
            holding.answered = holding.last_waiter;
            self.next_request = Instant::now();
        }
    }

    /// Sends what is due, and takes the answers.
    ///
    /// # Errors
    ///
    /// If a request has failed. It is made again, unless it was a release: then the client's
    /// silence ends the lock.
    pub fn poll(&mut self, waker: &Waker) -> Result<(), LockError> {
        while let Some(wish) = self.wish() {
            if Instant::now() >= self.next_request {
                self.send(wish);
            }
            let Some(outcome) = self.newest_outcome(waker) else { break };
            self.last_answer = Instant::now();
            if self.asked.is_empty() {
                self.next_request = self.last_answer;
            }
            match outcome {
                Ok(answer) => self.hear(answer),
                Err(error) => {
                    self.next_request = self.last_answer + PAUSE;
                    if self.status == LockStatus::Leaving {
                        self.status = LockStatus::Outside;
                    }
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Answers to earlier requests say nothing about the new status.
    fn begin(&mut self, status: LockStatus) {
        self.status = status;
        self.asked.clear();
        self.next_request = Instant::now();
        self.last_answer = self.next_request;
    }

    fn wish(&self) -> Option<Wish> {
        match (&self.status, &self.holding) {
            (LockStatus::Waiting(_), _) => Some(Wish::Wait { claim_wait_ms: self.claim_wait_ms }),
            (LockStatus::Held, Some(holding)) => Some(Wish::Keep {
                grant: holding.grant,
                held_ms: holding.since.elapsed().as_millis() as u64,
                answered: holding.answered,
            }),
            (LockStatus::Leaving, _) => Some(Wish::Leave),
            _ => None,
        }
    }

    /// A release that comes later than the leader's timeout is of no use.
    fn limit(&self) -> Duration {
        let is_leaving = self.status == LockStatus::Leaving;
        if is_leaving { Duration::from_millis(SILENCE_MS) } else { ANSWER_LIMIT }
    }

    fn send(&mut self, wish: Wish) {
        let returned = self.returned.clone();
        let step = Step { name: self.name.clone(), round: self.round, wish, returned };
        self.asked.push_back(ask(&self.database, &Request::Step(step), self.limit()));
        self.next_request = Instant::now() + Duration::from_millis(BEAT_MS);
    }

    /// Each answer tells the whole state, so it outdates the earlier requests.
    fn newest_outcome(&mut self, waker: &Waker) -> Option<Result<Answer, LockError>> {
        for at in (0..self.asked.len()).rev() {
            let polled = Pin::new(&mut self.asked[at]).poll(&mut Context::from_waker(waker));
            if let Poll::Ready(called) = polled {
                self.asked.drain(..=at);
                return Some(answer_of(&self.database, called));
            }
        }
        // A database that asks itself sets no limit.
        (self.last_answer.elapsed() > self.limit() + Duration::from_secs(1)).then(|| {
            self.asked.clear();
            Err(silent())
        })
    }

    fn hear(&mut self, answer: Answer) {
        self.returned = None;
        self.status = match (&self.status, answer) {
            (LockStatus::Leaving, _) => LockStatus::Outside,
            (_, Answer::Granted { grant, last_waiter }) => {
                self.hold(grant, last_waiter);
                LockStatus::Held
            }
            (LockStatus::Waiting(_), Answer::Waiting(holder)) => {
                if holder.is_some() {
                    self.claim_wait_ms = SILENCE_MS; // there is a holder who will claim it
                }
                LockStatus::Waiting(holder)
            }
            (LockStatus::Waiting(_), Answer::Unserved) => LockStatus::Unserved,
            _ => LockStatus::Lost,
        };
    }

    /// Only the first grant of a round brings a baton. Later ones are of new leaders.
    fn hold(&mut self, grant: Grant, last_waiter: u64) {
        let holding = self.holding.get_or_insert_with(|| Holding {
            grant: grant.number,
            baton: grant.baton,
            since: Instant::now(),
            last_waiter,
            answered: 0,
        });
        if holding.grant != grant.number {
            holding.grant = grant.number;
            holding.answered = 0;
        }
        holding.last_waiter = last_waiter;
    }
}

impl Drop for LeaderLock {
    fn drop(&mut self) {
        if self.wish().is_some() {
            self.send(Wish::Leave);
        }
    }
}

/// Lets a node pass its clients' requests to the leader.
pub(super) fn serve_as_node(services: &Services, shared: &Arc<Shared>) {
    let node = Arc::clone(shared);
    let ask = move |asked| node.ask_for_lock(asked);
    services.offer(LOCK_SERVICE, UserRole::Reader, Arc::new(ask));
    let node = Arc::clone(shared);
    on_end(services, move |client| node.end_locks(client));
}

/// Lets a standalone database keep the locks itself.
pub(super) fn serve_standalone(services: &Services) {
    let opened = Instant::now();
    let now_ms = move || opened.elapsed().as_millis() as u64;
    let table = Arc::new(Mutex::new(Table::new(0, random_client_id().0 as u64)));
    let locks = Arc::clone(&table);
    let ask = move |asked| {
        let Some(request) = lock_request(&asked) else {
            return send_lock_answer(&Answer::Unserved, asked);
        };
        let asker = Asker { id: asked.client().id, name: asked.client().name.clone() };
        let answers = locks.lock().ask(now_ms(), asker, request, asked);
        answers.into_iter().for_each(|(asked, answer)| send_lock_answer(&answer, asked));
    };
    services.offer(LOCK_SERVICE, UserRole::Reader, Arc::new(ask));
    on_end(services, move |client| {
        let answers = table.lock().end(now_ms(), client);
        answers.into_iter().for_each(|(asked, answer)| send_lock_answer(&answer, asked));
    });
}

/// A client whose connection broke keeps its locks until it has been silent for too long.
fn on_end(services: &Services, end: impl Fn(ClientId) + Send + Sync + 'static) {
    let listener = move |client, departure| {
        if departure == Departure::Ended {
            end(client);
        }
    };
    services.listen(LOCK_SERVICE, Arc::new(listener));
}

fn silent() -> LockError {
    LockError::Unavailable("the leader is not responding".to_owned())
}

fn ask(database: &Database, request: &Request, limit: Duration) -> CallHandle {
    let mut writer = Writer::new();
    request.encode(&mut writer);
    database.ask_service(LOCK_SERVICE, writer.as_slice(), limit)
}

/// A lasting failure counts as [`Answer::Unserved`], since the client's commit will name it.
fn answer_of(database: &Database, called: Called) -> Result<Answer, LockError> {
    let answer = match called {
        Ok(result) => Answer::decode(&mut Reader::new(&result.bytes)).unwrap_or(Answer::Unserved),
        Err(CallError::NoQuorum { reason }) => return Err(LockError::Unavailable(reason)),
        Err(CallError::Busy { .. }) => Answer::Full,
        Err(CallError::Stopped) if database.is_guest() => Answer::NoLeader,
        Err(_) => Answer::Unserved,
    };
    match answer {
        Answer::NoLeader => Err(LockError::NoLeader),
        Answer::Full => Err(LockError::Unavailable("too many locks are in use".to_owned())),
        answer => Ok(answer),
    }
}
