//! The thread that gets a file's write lock for this process: first the leader's lock, and then a
//! ticket.
//!
//! The processes queue for a lock in the leader's memory, which costs no commit. Its holder needs
//! one of the stored `tickets` too, since each commit checks that. But it leaves that ticket
//! standing when it is done, and passes it to the next holder in the `baton`:
//!
//! - A holder that inherits the ticket waits for the baton's log index, and writes.
//! - It inherits none if the former holder was killed or silent, had a commit fail, or had another
//!   leader. It then replaces the standing ticket by a new one, in a commit that fences the former.
//!
//! So only one process can commit under a ticket, whatever any leader believes.
//!
//! A process that gets no lock, because it or a node is older, queues by a ticket alone. For it the
//! lock's holder is one more process in that queue, which deletes its ticket when it is done.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use quorate::{
    Access, CommitError, Connection, Database, FreshError, Freshness, Interest, Isolation,
    LeaderLock, LockError, LockStatus, Subscription, forks,
};

use crate::Error;
use crate::baton::{Baton, MIXED};
use crate::classes::{self, FILE, Indexes, TICKET, Ticket};
use crate::holder::Holder;
use crate::library::warn;
use crate::tickets::{ANSWER, Beats, Change};
use crate::write_lock::{LINGER, State, WriteLock};

const THREAD: &str = "quorate-keepalive";

/// While others wait, a pause this long between two transactions gives the write lock away.
const IDLE: Duration = Duration::from_millis(1);

/// The same while none waits, if getting the write lock again will cost no commit.
const IDLE_ALONE: Duration = Duration::from_millis(10);

/// The longest sleep. Events wake the keepalive thread sooner, unless a program's observer holds
/// them up.
const TICK: Duration = Duration::from_millis(50);

/// How long a new leader waits for a claim, if a ticket stands that may or may not be in use.
const CLAIM_WAIT: Duration = Duration::from_secs(1);

/// How long a holder waits for the commits of the former one, and holds up all others meanwhile.
const CATCH_UP: Duration = Duration::from_secs(2);

/// A process that gets no lock asks again after this time.
const UNSERVED: Duration = Duration::from_secs(5);

enum Step {
    Commit(Change),
    /// The lock was requested or released.
    Again,
    Sleep(Duration),
    End,
}

struct Keepalive<'t> {
    write_lock: &'t WriteLock,
    database: &'t Database,
    connection: Connection,
    waker: Waker,
    news: Option<Subscription>,
    lock: LeaderLock,
    round: Option<Round>,
    beats: Beats,
}

/// The time from the leader's grant, or its refusal to serve, until the release.
struct Round {
    /// The name of this process in the tickets.
    writer: u64,
    has_lock: bool,
    began: Instant,
    /// The baton has named a ticket, which has not been looked for yet.
    expects_ticket: bool,
    /// As in [`Baton`].
    mixed_until_ms: u64,
    /// An own ticket that a pending commit may delete.
    retired: Option<u64>,
    /// The round admits no further transaction.
    is_over: bool,
    /// Since when a waiter for the lock has been without an answer.
    asked_since: Option<Instant>,
}

/// What this node has stored.
struct Stored {
    indexes: Indexes,
    queue: Vec<Ticket>,
    has_file: bool,
}

pub(crate) fn start(write_lock: &Arc<WriteLock>, database: &Database) -> Result<Thread, Error> {
    let write_lock = Arc::clone(write_lock);
    let database = database.clone();
    let started = forks::Thread::named(THREAD).spawn(move || {
        let (mut state, trouble) = loop {
            let ran =
                catch_unwind(AssertUnwindSafe(|| Keepalive::new(&write_lock, &database)?.run()));
            let trouble = ran.unwrap_or_else(|_| Err(panicked())).err();
            let mut state = write_lock.state.lock();
            state.show(None, None);
            if state.waiters.is_empty() || state.is_closed || trouble.is_some() {
                break (state, trouble);
            }
        };
        drop(database);
        state.keepalive = None;
        state.trouble = trouble;
        write_lock.changed.notify_all();
    });
    Ok(started.map_err(no_thread)?.thread().clone())
}

impl<'t> Keepalive<'t> {
    fn new(write_lock: &'t WriteLock, database: &'t Database) -> Result<Self, Error> {
        Ok(Keepalive {
            write_lock,
            database,
            connection: database.connect_internal()?,
            waker: own_waker(),
            news: None,
            lock: LeaderLock::new(database, FILE, &write_lock.name),
            round: None,
            beats: Beats::new(),
        })
    }

    fn run(mut self) -> Result<(), Error> {
        let write_lock = self.write_lock;
        loop {
            if let Some(news) = &mut self.news {
                let mut context = Context::from_waker(&self.waker);
                while let Poll::Ready(Some(_)) = news.poll_next(&mut context) {}
            }
            self.hear_leader()?;
            // Read under the lock, so that it has the commits of a transaction that has ended.
            let mut state = write_lock.state.lock();
            let stored = self.read()?;
            let step = self.decide(&mut state, &stored);
            drop(state);
            match step {
                Step::End => return Ok(()),
                Step::Again => {}
                Step::Sleep(_) if self.news.is_none() && self.is_mixed() => {
                    self.news = Some(self.database.subscribe(Interest::class(TICKET))?);
                }
                Step::Sleep(time) => thread::park_timeout(time),
                Step::Commit(change) if self.commit(&stored, change)? => {}
                Step::Commit(_) if write_lock.state.lock().users == 0 => return Ok(()),
                Step::Commit(_) => write_lock.pause(TICK)?,
            }
        }
    }

    fn read(&mut self) -> Result<Stored, Error> {
        let tx = self.connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        let indexes = Indexes::of(&tx)?;
        let queue = indexes.queue(&tx, &self.write_lock.name)?;
        let has_file = indexes.head(&tx, &self.write_lock.name)?.handle.is_some();
        Ok(Stored { indexes, queue, has_file })
    }

    /// True if processes without the leader's lock may come for the write lock.
    fn is_mixed(&self) -> bool {
        let is_mixed = |it: &Round| !it.has_lock || self.database.time_ms() < it.mixed_until_ms;
        self.round.as_ref().is_some_and(is_mixed)
    }

    /// Exchanges news with the leader, and begins a round when that has decided.
    fn hear_leader(&mut self) -> Result<(), Error> {
        let polled = self.lock.poll(&self.waker);
        match (self.lock.status(), polled) {
            (LockStatus::Waiting(_), Err(error)) => self.report(error),
            (LockStatus::Unserved, _) if self.round.is_none() => {
                self.round = Some(Round::new(self.write_lock.writer));
                // A ticket that an earlier round has left may have pending commits.
                self.write_lock.state.lock().is_void = true;
            }
            (LockStatus::Held, _) if self.round.is_none() => self.accept_lock()?,
            _ => {}
        }
        Ok(())
    }

    /// Tells the waiters why the lock cannot be had, unless an election ends that.
    fn report(&self, error: LockError) {
        let reason = match error {
            LockError::NoLeader => {
                match self.connection.fresh(Freshness::Linearizable, Some(CATCH_UP)) {
                    Ok(_) => return,
                    Err(FreshError::NoQuorum { reason }) => reason.to_string(),
                    Err(_) => error.to_string(),
                }
            }
            other => other.to_string(),
        };
        self.refuse_waiters(CommitError::NoQuorum { reason }.into());
    }

    fn refuse_waiters(&self, error: Error) {
        self.write_lock.state.lock().trouble = Some(error);
        self.write_lock.changed.notify_all();
    }

    fn accept_lock(&mut self) -> Result<(), Error> {
        let baton = Baton::decode(&self.lock.take_baton());
        if baton.writer.is_some()
            && let Err(lag) = self.connection.fresh(Freshness::AtLeast(baton.index), Some(CATCH_UP))
        {
            self.lock.release(Baton { writer: None, ..baton }.encode());
            self.refuse_waiters(lag.into());
            return Ok(());
        }
        let writer = baton.writer.map_or_else(classes::random_heritable, Ok)?;
        self.round = Some(Round {
            has_lock: true,
            expects_ticket: baton.writer.is_some(),
            mixed_until_ms: baton.mixed_until_ms,
            ..Round::new(writer)
        });
        let mut state = self.write_lock.state.lock();
        state.is_void = false;
        state.is_yielding = false;
        Ok(())
    }

    /// Tells the waiters where the process stands, and chooses the next step.
    fn decide(&mut self, state: &mut State, stored: &Stored) -> Step {
        if let Some(mut round) = self.round.take() {
            round.observe(state, &stored.queue, self.write_lock, self.database);
            round.is_over |= *self.lock.status() == LockStatus::Lost;
            return self.decide_in_round(round, state, stored);
        }
        let is_yielding = std::mem::take(&mut state.is_yielding);
        match self.lock.status() {
            LockStatus::Waiting(holder)
                if !is_yielding && (state.is_wanted() || !state.is_idle(IDLE)) =>
            {
                let holder = holder.as_ref().map(Holder::of_lock);
                self.show(state, None, holder);
                Step::Sleep(TICK)
            }
            LockStatus::Outside | LockStatus::Leaving if state.is_wanted() && !state.is_in_use => {
                self.request(&stored.queue)
            }
            LockStatus::Outside if !state.is_in_use => Step::End,
            LockStatus::Outside | LockStatus::Leaving => Step::Sleep(TICK),
            _ => self.release(state, Baton::default(), &stored.queue),
        }
    }

    fn decide_in_round(&mut self, mut round: Round, state: &mut State, stored: &Stored) -> Step {
        let own = round.own(&stored.queue).map(|ticket| ticket.number);
        state.is_contested = state.has_rivals || self.lock.is_contested();
        state.is_yielding |= round.is_over;
        let may_stand = round.has_lock
            && !round.is_over
            && stored.has_file
            && !state.has_rivals
            && self.database.time_ms() >= round.mixed_until_ms;
        let idle = match (state.is_contested, may_stand) {
            (true, _) => IDLE,
            (false, true) => IDLE_ALONE,
            (false, false) => LINGER,
        };
        let is_done = state.is_spent(Instant::now()) || state.is_idle(idle) && !state.is_wanted();
        if is_done && !state.is_in_use {
            if may_stand {
                let writer = (own.is_some() && !state.is_void).then_some(round.writer);
                let baton = Baton { writer, index: self.database.visible_index(), ..round.baton() };
                return self.release(state, baton, &stored.queue);
            }
            round.retired = own;
            round.is_over |= round.has_lock || round.began.elapsed() > UNSERVED;
            state.end_slice();
        }
        if own.is_none() && !state.is_in_use && (round.is_over || !state.is_wanted()) {
            return self.release(state, round.baton(), &stored.queue);
        }
        let change = self.next_change(&round, state, &stored.queue);
        let has_answered = self.answer_lock_waiters(&mut round, state);
        self.round = Some(round);
        // While others wait, the keepalive thread looks often for the end of a transaction or of a
        // pause.
        let is_asked = self.beats.asked_since.is_some() || self.lock.has_new_waiters();
        let is_alert = state.is_contested && (is_asked || !state.is_in_use);
        match change {
            Some(change) => Step::Commit(change),
            None if has_answered => Step::Again,
            None => Step::Sleep(if is_alert && state.granted.is_some() { IDLE } else { TICK }),
        }
    }

    /// Tells the waiters where the process stands among the tickets, and returns the commit that is
    /// due there.
    fn next_change(
        &mut self,
        round: &Round,
        state: &mut State,
        queue: &[Ticket],
    ) -> Option<Change> {
        // A transaction that outlasts its round still needs the beats.
        let is_valid =
            |ticket: &Ticket| ticket.writer == round.writer && Some(ticket.number) != round.retired;
        let place = queue.iter().position(is_valid);
        let own = place.map(|place| queue[place].number);
        let granted = own.filter(|_| place == Some(0));
        let is_answered = granted.is_none() && own.is_some_and(|own| queue[0].answered >= own);
        state.writer = round.writer;
        self.show(state, granted, is_answered.then(Holder::of_ticket));
        if granted.is_none() || !state.has_rivals {
            self.beats.asked_since = None;
        }
        let earlier = &queue[..place.unwrap_or(queue.len())];
        let is_former = |it: &&Ticket| it.is_heritable() || it.writer == self.write_lock.writer;
        let former = earlier.iter().find(is_former).filter(|_| round.has_lock && !round.is_over);
        match (place, former) {
            (None, _) if state.is_in_use => None,
            (_, Some(former)) => Some(Change::Fence { former: *former, joins: place.is_none() }),
            (None, None) => Some(Change::Leave { rejoins: state.is_wanted() && !round.is_over }),
            (Some(_), None) if !state.has_rivals => None,
            (Some(0), None) => self.beats.hold(state.is_in_use, queue),
            (Some(_), None) => self.beats.wait(earlier),
        }
    }

    /// Returns true if the waiters for the lock are to hear now that the file is in use.
    fn answer_lock_waiters(&mut self, round: &mut Round, state: &State) -> bool {
        let since = round.asked_since.unwrap_or_else(Instant::now);
        round.asked_since = self.lock.has_new_waiters().then_some(since);
        let is_busy = state.is_in_use || state.holder.is_some();
        let is_due = is_busy && round.asked_since.is_some_and(|since| since.elapsed() > ANSWER);
        if is_due {
            round.asked_since = None;
            self.lock.answer_waiters();
        }
        is_due
    }

    fn show(&self, state: &mut State, granted: Option<u64>, holder: Option<Holder>) {
        if state.show(granted, holder) {
            self.write_lock.changed.notify_all();
        }
    }

    fn request(&mut self, queue: &[Ticket]) -> Step {
        let may_be_held = queue.iter().any(Ticket::is_heritable);
        self.lock.request(if may_be_held { CLAIM_WAIT } else { Duration::ZERO });
        Step::Again
    }

    /// Ends the round or the wait, and joins the queue again if a connection waits.
    fn release(&mut self, state: &mut State, baton: Baton, queue: &[Ticket]) -> Step {
        self.round = None;
        self.show(state, None, None);
        state.end_slice();
        state.trouble.take_if(|trouble| matches!(trouble, Error::Full(_)));
        self.lock.release(baton.encode());
        if state.is_wanted() && !state.is_in_use { self.request(queue) } else { Step::Again }
    }

    /// Returns false after a failure that may pass.
    fn commit(&mut self, stored: &Stored, change: Change) -> Result<bool, Error> {
        let write_lock = self.write_lock;
        let done = self.transact(stored, change);
        if let (Err(Error::Full(_)), Change::Fence { former, joins: true }) = (&done, change) {
            return self.commit(stored, Change::Fence { former, joins: false });
        }
        let mut state = write_lock.state.lock();
        state.trouble = None;
        match (done, change) {
            (Ok(true), Change::Evict(_)) => {
                let text = "revoked the write lock of a SQLite file from an unresponsive writer";
                warn(&write_lock.name, text);
            }
            (Ok(_), Change::Evict(_)) => {}
            (Ok(_), _) => self.beats.count(),
            (Err(error), _) if !error.is_passing() => return Err(error),
            (Err(error), _) => {
                // The processes at other nodes may be able to commit.
                let is_stuck = !matches!(error, Error::Full(_)) && !state.is_in_use;
                if let Some(round) = self.round.take_if(|round| round.has_lock && is_stuck) {
                    self.release(&mut state, round.baton(), &stored.queue);
                }
                state.trouble = Some(error);
                write_lock.changed.notify_all();
            }
        }
        Ok(state.trouble.is_none())
    }

    /// Commits in another thread, since the leader must hear from this one however long that takes.
    fn transact(&mut self, stored: &Stored, change: Change) -> Result<bool, Error> {
        let Keepalive { write_lock, connection, lock, waker, round, .. } = self;
        let writer = round.as_ref().expect("only a round changes tickets").writer;
        let first = stored.queue.first().map(|ticket| ticket.number);
        let (sender, outcome) = mpsc::channel();
        let commit = move || {
            let done = connection.transact(Isolation::Snapshot, |tx| {
                change.write(tx, &stored.indexes, &write_lock.name, writer, first)
            });
            drop(sender.send(done.map_err(|error| Error::from(error).without_doubt())));
        };
        thread::scope(|scope| {
            forks::Thread::named(THREAD).spawn_scoped(scope, commit).map_err(no_thread)?;
            loop {
                match outcome.recv_timeout(TICK) {
                    Ok(done) => return done,
                    Err(RecvTimeoutError::Timeout) => drop(lock.poll(waker)), // it asks again
                    Err(RecvTimeoutError::Disconnected) => return Err(panicked()),
                }
            }
        })
    }
}

impl Round {
    fn new(writer: u64) -> Round {
        Round {
            writer,
            has_lock: false,
            began: Instant::now(),
            expects_ticket: false,
            mixed_until_ms: 0,
            retired: None,
            is_over: false,
            asked_since: None,
        }
    }

    fn own<'q>(&self, queue: &'q [Ticket]) -> Option<&'q Ticket> {
        queue.iter().find(|ticket| ticket.writer == self.writer)
    }

    /// A baton without a ticket.
    fn baton(&self) -> Baton {
        Baton { mixed_until_ms: self.mixed_until_ms, ..Baton::default() }
    }

    /// Notes what other processes have done to the queue.
    fn observe(
        &mut self,
        state: &mut State,
        queue: &[Ticket],
        write_lock: &WriteLock,
        database: &Database,
    ) {
        let has_own = self.own(queue).is_some();
        state.has_rivals = queue.len() > usize::from(has_own);
        let was_evicted = std::mem::take(&mut self.expects_ticket) && !has_own;
        if was_evicted
            || queue.iter().any(|it| !it.is_heritable() && it.writer != write_lock.writer)
        {
            self.mixed_until_ms = database.time_ms() + MIXED.as_millis() as u64;
        }
        // The lock may have a new holder, whose ticket a new one of this round would fence.
        self.is_over |= self.has_lock && state.granted.is_some() && !has_own;
    }
}

fn panicked() -> Error {
    Error::Other(format!("the thread {THREAD} panicked"))
}

fn no_thread(error: std::io::Error) -> Error {
    Error::Other(format!("cannot start a thread: {error}"))
}

/// A waker that unparks the calling thread.
pub(crate) fn own_waker() -> Waker {
    Waker::from(Arc::new(Unpark(thread::current())))
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
