//! The queue of the processes that want to write a file, and the thread that acts for this one.
//!
//! Each process inserts a ticket, and the oldest ticket has the turn. Tickets are ordinary records,
//! so the queue works alike for nodes, guests and workers, and outlives a leader. A process sees
//! its ticket come first only after all commits of the earlier ones.
//!
//! While there are several tickets, each process counts up the beats of its own, and deletes an
//! earlier ticket that stood still for [`SILENT_BEATS`] of them. So no clocks are compared, and a
//! cluster that stalls evicts no process.
//!
//! Safety needs no timing. A writer's commit finds its ticket in its snapshot and writes the file's
//! record, and so does the commit that deletes the first ticket: only one of the two can succeed.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use quorate::{Access, Connection, Database, Interest, Isolation, Subscription, Transaction};
use tracing::warn;

use crate::Error;
use crate::classes::{Indexes, TICKET, Ticket};
use crate::turn::{LINGER, State, Turn};

const BEAT: Duration = Duration::from_millis(500);
const SILENT_BEATS: u64 = 6;

/// How long a new ticket waits for the answer that the file is in use. Most get the turn sooner.
const ANSWER: Duration = Duration::from_millis(20);

/// While others wait, a pause this long between two transactions gives the turn away.
const IDLE: Duration = Duration::from_millis(1);

/// The longest sleep. Events wake the clerk sooner, unless a program's observer holds them up.
const TICK: Duration = Duration::from_millis(50);

enum Step {
    /// Deletes the own ticket if there is one, and inserts a new one if `rejoins`.
    Leave {
        rejoins: bool,
    },
    Beat {
        answered: u64,
    },
    Evict(Ticket),
    Sleep(Duration),
    End,
}

struct Clerk<'t> {
    turn: &'t Turn,
    database: &'t Database,
    connection: Connection,
    news: Option<Subscription>,
    /// An own ticket that a pending commit may delete.
    retired: Option<u64>,
    beats: u64,
    last_beat: Instant,
    /// For each earlier ticket its beats, and the own beats when they last changed.
    heard: HashMap<u64, (u64, u64)>,
    asked_since: Option<Instant>,
}

pub(crate) fn start(turn: &Arc<Turn>, database: &Database) -> Result<Thread, Error> {
    let (turn, database) = (Arc::clone(turn), database.clone());
    let started = quorate::forks::Thread::named("quorate-clerk").spawn(move || {
        let (mut state, trouble) = loop {
            let ran = catch_unwind(AssertUnwindSafe(|| Clerk::new(&turn, &database)?.run()));
            let panicked = |_| Err(Error::Other("the thread quorate-clerk panicked".into()));
            let (mut state, trouble) = (turn.state.lock(), ran.unwrap_or_else(panicked).err());
            // The next clerk cannot know what became of a ticket that is still there.
            (state.granted, state.first_used, state.is_void) = (None, None, true);
            if state.waiters.is_empty() || state.is_closed || trouble.is_some() {
                break (state, trouble);
            }
        };
        drop(database);
        (state.clerk, state.is_answered, state.trouble) = (None, false, trouble);
        turn.changed.notify_all();
    });
    let failed = |error| Error::Other(format!("no thread can be started: {error}"));
    Ok(started.map_err(failed)?.thread().clone())
}

impl<'t> Clerk<'t> {
    fn new(turn: &'t Turn, database: &'t Database) -> Result<Self, Error> {
        Ok(Clerk {
            turn,
            database,
            connection: database.connect_internal()?,
            news: None,
            retired: None,
            beats: 0,
            last_beat: Instant::now(),
            heard: HashMap::new(),
            asked_since: None,
        })
    }

    fn run(mut self) -> Result<(), Error> {
        let (turn, waker) = (self.turn, Waker::from(Arc::new(Unpark(thread::current()))));
        loop {
            if let Some(news) = &mut self.news {
                while let Poll::Ready(Some(_)) = news.poll_next(&mut Context::from_waker(&waker)) {}
            }
            let tx = self.connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
            let indexes = Indexes::of(&tx)?;
            let queue = indexes.queue(&tx, &turn.name)?;
            drop(tx);
            let step = self.decide(&mut turn.state.lock(), &queue);
            match step {
                Step::End => return Ok(()),
                Step::Sleep(_) if self.news.is_none() => {
                    self.news = Some(self.database.subscribe(Interest::class(TICKET))?);
                }
                Step::Sleep(time) => thread::park_timeout(time),
                _ if self.commit(&indexes, &step, queue.first())? => {}
                _ if turn.state.lock().users == 0 => return Ok(()),
                _ => turn.pause(TICK)?,
            }
        }
    }

    /// Tells the waiters where the process stands, and chooses the next step.
    fn decide(&mut self, state: &mut State, queue: &[Ticket]) -> Step {
        let now = Instant::now();
        let place = queue.iter().position(|ticket| ticket.writer == self.turn.writer);
        let own = place.map(|place| queue[place].number);
        let is_wanted = !state.waiters.is_empty() && !state.is_closed;
        state.is_contested = queue.len() > usize::from(own.is_some());
        let idle = if state.is_contested { IDLE } else { LINGER };
        let is_idle = state.users == 0 || now > state.kept_until.max(state.last_used + idle);
        if !state.is_in_use && (state.is_spent(now) || is_idle && !is_wanted) {
            (self.retired, state.is_void) = (own, false);
        }
        let valid = own.filter(|_| own != self.retired);
        let granted = valid.filter(|_| place == Some(0));
        let is_answered = granted.is_none() && valid.is_some_and(|own| queue[0].answered >= own);
        if granted != state.granted {
            (state.first_used, state.uses, self.asked_since) = (None, 0, None);
        }
        if (granted, is_answered) != (state.granted, state.is_answered) {
            (state.granted, state.is_answered, state.trouble) = (granted, is_answered, None);
            self.turn.changed.notify_all();
        }
        match place.filter(|_| valid.is_some()) {
            None if state.is_in_use => Step::Sleep(TICK),
            None if own.is_none() && !is_wanted => Step::End,
            None => Step::Leave { rejoins: is_wanted },
            Some(_) if !state.is_contested => Step::Sleep(TICK),
            Some(0) => self.hold(state.is_in_use, queue, now),
            Some(place) => self.wait(&queue[..place], now),
        }
    }

    /// The step of the process that has the turn while others wait.
    fn hold(&mut self, is_in_use: bool, queue: &[Ticket], now: Instant) -> Step {
        let (answered, last) = (queue[0].answered, queue[queue.len() - 1].number);
        let asked_since = (answered < last).then(|| self.asked_since.unwrap_or(now));
        self.asked_since = asked_since;
        match asked_since {
            Some(since) if is_in_use && now > since + ANSWER => Step::Beat { answered: last },
            Some(since) if now < since + BEAT => Step::Sleep(IDLE),
            _ if now > self.last_beat + BEAT => Step::Beat { answered },
            _ => Step::Sleep(if is_in_use { TICK } else { IDLE }),
        }
    }

    fn wait(&mut self, earlier: &[Ticket], now: Instant) -> Step {
        let known = std::mem::take(&mut self.heard);
        let mut silent = None;
        for ticket in earlier {
            let same = known.get(&ticket.number).filter(|(beats, _)| *beats == ticket.beats);
            let since = same.map_or(self.beats, |(_, since)| *since);
            self.heard.insert(ticket.number, (ticket.beats, since));
            silent = silent.or((self.beats >= since + SILENT_BEATS).then_some(*ticket));
        }
        match silent {
            Some(ticket) => Step::Evict(ticket),
            None if now > self.last_beat + BEAT => Step::Beat { answered: 0 },
            None => Step::Sleep(TICK),
        }
    }

    /// Commits a step. Returns false after a failure that may pass.
    fn commit(
        &mut self,
        indexes: &Indexes,
        step: &Step,
        first: Option<&Ticket>,
    ) -> Result<bool, Error> {
        let turn = self.turn;
        let done = self.connection.transact(Isolation::Snapshot, |tx| {
            write(tx, indexes, turn, step, first.map(|first| first.number))
        });
        let mut state = turn.state.lock();
        state.trouble = None;
        match (done.map_err(|error| Error::from(error).without_doubt()), step) {
            (Ok(true), Step::Evict(_)) => {
                warn!(file = turn.name, "a writer of a SQLite file was silent, and lost its turn");
            }
            // A process that is refused again and again takes many tickets in the time of a beat.
            (Ok(_), _) if self.last_beat.elapsed() < BEAT => {}
            (Ok(_), Step::Evict(_)) => {}
            (Ok(_), _) => (self.beats, self.last_beat) = (self.beats + 1, Instant::now()),
            (Err(error), _) if !error.is_passing() => return Err(error),
            (Err(error), _) => {
                state.trouble = Some(error);
                turn.changed.notify_all();
            }
        }
        Ok(state.trouble.is_none())
    }
}

/// Writes a step, and returns whether it deleted a ticket. `first` is the first ticket's number.
fn write(
    tx: &Transaction<'_>,
    indexes: &Indexes,
    turn: &Turn,
    step: &Step,
    first: Option<u64>,
) -> Result<bool, quorate::Error> {
    let own = indexes.ticket(tx, &turn.name, turn.writer)?;
    let doomed = match (step, own) {
        (Step::Beat { answered }, Some(own)) => {
            let values = [("beats", (own.beats + 1).into()), ("answered", (*answered).into())];
            return tx.update_fields(own.handle, &values).map(|()| false);
        }
        (Step::Evict(silent), Some(_)) => indexes
            .ticket(tx, &turn.name, silent.writer)?
            .filter(|now| (now.number, now.beats) == (silent.number, silent.beats)),
        (Step::Leave { .. }, _) => own,
        _ => None,
    };
    if let Some(ticket) = doomed {
        tx.delete(ticket.handle)?;
        // Another's ticket may have come first by now. An own one that never did has no commits.
        let may_commit = ticket.writer != turn.writer || Some(ticket.number) == first;
        let head = indexes.head(tx, &turn.name)?;
        if may_commit && head.handle.is_some() {
            head.store(tx, &turn.name)?;
        }
    }
    if matches!(step, Step::Leave { rejoins: true }) {
        let values = [("name", turn.name.as_str().into()), ("writer", turn.writer.into())];
        tx.insert_values(TICKET, &values)?;
    }
    Ok(doomed.is_some())
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
