//! The state that all connections of an `exdb` database share, in whichever process: their number,
//! the turn to write, and the release of waits for events.
//!
//! ```text
//!   Seat --request, ticket--> Seats, in the owner --request, ticket--> the seat's Inbox
//! ```
//!
//! In the owner these are calls. A worker's seat has a channel, which ends with its process. No
//! thread here runs Python. The owner sends only answers, so a frozen worker's socket never fills.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::mem::ManuallyDrop;
use std::net::Shutdown;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use pyo3::prelude::*;
use quorate::Channel;

use crate::database::Database;
use crate::errors::error;
use crate::waiting::{Process, patiently};
use crate::wakeups::{Bell, Bells, locked};

const TALK: &str = "exdb";

/// A holder of the turn may be killed after it has sent its commit. The turn rests this long, so
/// that the next writer sees that commit and does not conflict with it.
const LAST_COMMIT: Duration = Duration::from_millis(500);

/// How long a worker waits for its seat, and either side for room in the socket.
const SILENCE: Duration = Duration::from_secs(10);

/// The requests by their numbers: see [`Seat::ask`].
const REQUESTS: [&str; 5] = ["turn", "done", "watch", "release", "echo"];
const TURN: u8 = 0;
const DONE: u8 = 1;
const WATCH: u8 = 2;
const RELEASE: u8 = 3;

/// The first byte of the owner's welcome. The schema follows, or the reason of a refusal.
const SIDE_BY_SIDE: u8 = 0;
const IN_TURNS: u8 = 1;
const FULL: u8 = 2;
const SHUT: u8 = 3;

type Refusal = (u8, String);
type Answer = Box<dyn Fn(u8, u64) + Send>;

/// The connections of a database. Its length is their number.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Seats(Arc<Hall>);

struct Hall {
    state: Mutex<State>,
    /// Outside the lock, which a forked child must not take.
    taken: AtomicUsize,
    limit: usize,
    takes_turns: bool,
    process: Process,
}

#[derive(Default)]
struct State {
    seats: BTreeMap<u64, Answer>,
    last_seat: u64,
    /// Seats with their tickets. The first one has the turn.
    writers: VecDeque<(u64, u64)>,
    /// The newest ticket of each seat that waits for a release.
    watchers: BTreeMap<u64, u64>,
    is_shut: bool,
}

#[pymethods]
impl Seats {
    #[new]
    fn new(limit: usize, takes_turns: bool) -> Self {
        let (state, taken) = Default::default();
        Self(Arc::new(Hall { state, taken, limit, takes_turns, process: Process::this() }))
    }

    /// A seat for a connection of this process.
    fn take(&self, py: Python<'_>) -> PyResult<Seat> {
        self.0.process.check(py)?;
        let inbox = Arc::<Inbox>::default();
        let own = Arc::clone(&inbox);
        let number = self.0.enter(Box::new(move |request, ticket| own.hear(request, ticket)));
        let way = Way::Here(Arc::clone(&self.0), number.map_err(|why| refused(py, why))?);
        Ok(Seat::new(way, inbox, self.0.takes_turns))
    }

    /// Gives seats to the workers of a shared database, together with this schema.
    fn offer(&self, py: Python<'_>, database: &Database, schema: String) -> PyResult<()> {
        let hall = Arc::clone(&self.0);
        // An error ends the channel, which tells the worker.
        database.ask(py, |it| it.offer_talk(TALK, move |line| drop(hall.serve(line, &schema))))
    }

    /// Refuses new connections if at most `taken` are open. Returns how many are.
    fn shut(&self, py: Python<'_>, taken: usize) -> PyResult<usize> {
        self.0.process.check(py)?;
        let mut state = locked(&self.0.state);
        state.is_shut = state.seats.len() <= taken;
        Ok(state.seats.len())
    }

    /// Undoes `shut`.
    fn reopen(&self) {
        locked(&self.0.state).is_shut = false;
    }

    fn __len__(&self) -> usize {
        self.0.taken.load(SeqCst)
    }
}

impl Hall {
    fn enter(&self, answer: Answer) -> Result<u64, Refusal> {
        let (state, limit) = (&mut *locked(&self.state), self.limit);
        if state.is_shut {
            return Err((SHUT, "the database is being closed or restored; connect later".into()));
        }
        if state.seats.len() >= limit {
            let advice = "close one, or open the database with a greater db_max_connections";
            return Err((FULL, format!("all {limit} connections are in use; {advice}")));
        }
        state.last_seat += 1;
        state.seats.insert(state.last_seat, answer);
        self.taken.store(state.seats.len(), SeqCst);
        Ok(state.last_seat)
    }

    /// Frees the seat, but not its turn. True if it has the turn.
    fn leave(&self, seat: u64) -> bool {
        let mut state = locked(&self.state);
        state.seats.remove(&seat);
        state.watchers.remove(&seat);
        self.taken.store(state.seats.len(), SeqCst);
        state.writers.front().is_some_and(|(first, _)| *first == seat)
    }

    fn hear(&self, seat: u64, request: u8, ticket: u64) {
        let State { seats, writers, watchers, .. } = &mut *locked(&self.state);
        let answer = |request, (seat, ticket)| {
            if let Some(answer) = seats.get(&seat) {
                answer(request, ticket);
            }
        };
        match request {
            TURN | DONE => {
                let before = writers.front().copied();
                writers.retain(|(other, _)| *other != seat);
                writers.extend((request == TURN).then_some((seat, ticket)));
                if let Some(next) = writers.front().filter(|next| Some(**next) != before) {
                    answer(TURN, *next);
                }
            }
            WATCH => drop(watchers.insert(seat, ticket)),
            RELEASE => {
                std::mem::take(watchers).into_iter().for_each(|watcher| answer(WATCH, watcher));
                answer(request, (seat, ticket));
            }
            _ => answer(request, (seat, ticket)),
        }
    }

    fn serve(&self, mut channel: Channel, schema: &str) -> io::Result<()> {
        channel.receive()?;
        let out = sending_half(&channel)?;
        let seat = match self.enter(Box::new(move |request, ticket| send(&out, request, ticket))) {
            Ok(seat) => seat,
            Err((kind, why)) => return channel.send(&[kind], why.as_bytes()),
        };
        let manager = if self.takes_turns { IN_TURNS } else { SIDE_BY_SIDE };
        if channel.send(&[manager], schema.as_bytes()).is_ok() {
            while let Some((request, ticket)) = receive(&mut channel) {
                self.hear(seat, request, ticket);
            }
        }
        if self.leave(seat) {
            thread::sleep(LAST_COMMIT);
        }
        self.hear(seat, DONE, 0);
        Ok(())
    }
}

/// One connection's place among the `Seats`. It is freed when it is collected.
#[pyclass(frozen, weakref, module = "quorate._native")]
pub(crate) struct Seat {
    /// `None` only while it is dropped.
    way: Option<Way>,
    inbox: Arc<Inbox>,
    /// The last ticket; `None` after `leave`. The lock keeps the requests in their tickets' order.
    ticket: Mutex<Option<u64>>,
    /// True if the owner has chosen `mursiw`.
    #[pyo3(get)]
    takes_turns: bool,
    process: Process,
}

enum Way {
    Here(Arc<Hall>, u64),
    ToOwner(Channel),
}

#[derive(Default)]
struct Inbox {
    /// By request, the newest ticket that was answered.
    answered: [AtomicU64; REQUESTS.len()],
    has_ended: AtomicBool,
    bells: Bells,
}

impl Inbox {
    fn hear(&self, request: u8, ticket: u64) {
        self.answered[usize::from(request)].store(ticket, SeqCst);
        self.bells.waker().wake();
    }

    fn end(&self) {
        self.has_ended.store(true, SeqCst);
        self.bells.waker().wake();
    }
}

#[pymethods]
impl Seat {
    /// A seat at the owner of an attached database, and the owner's schema. An owner that does not
    /// use `exdb` has no seats. If the owner is gone or silent, the `ClosedError` has a cause.
    #[staticmethod]
    fn at_owner(py: Python<'_>, database: &Database) -> PyResult<(Option<Seat>, String)> {
        let database = database.get(py)?;
        let ask = move || match database.talk_to_owner(TALK)? {
            Some(channel) => Ok(Self::over(channel)?.map(|(seat, schema)| (Some(seat), schema))),
            None => io::Result::Ok(Ok((None, database.dictionary().to_ddl()))),
        };
        let lost = |why: io::Error| {
            let text = format!("the process that has the database does not answer: {why}");
            let lost = error(py, "ClosedError", text);
            lost.set_cause(py, Some(why.into()));
            lost
        };
        patiently(py, ask)?.map_err(lost)?.map_err(|why| refused(py, why))
    }

    /// Makes a request without waiting, and returns its ticket. "turn" is answered when this seat
    /// may write, which lasts until "done". "watch" is answered at any seat's next "release".
    /// "release" and "echo" are answered at once.
    fn ask(&self, py: Python<'_>, request: &str) -> PyResult<u64> {
        self.process.check(py)?;
        let request = number_of(py, request)?;
        let Some(ticket) = &mut *locked(&self.ticket) else { return Ok(u64::MAX) };
        *ticket += 1;
        match &self.way {
            Some(Way::Here(hall, seat)) => hall.hear(*seat, request, *ticket),
            Some(Way::ToOwner(channel)) => send(channel, request, *ticket),
            None => {}
        }
        Ok(*ticket)
    }

    fn is_answered(&self, py: Python<'_>, request: &str, ticket: u64) -> PyResult<bool> {
        Ok(self.inbox.answered[usize::from(number_of(py, request)?)].load(SeqCst) >= ticket)
    }

    /// A new bell that rings at each answer, and at the seat's end.
    fn bell(&self, py: Python<'_>) -> PyResult<Bell> {
        self.process.check(py)?;
        let bell = Bell::new();
        self.inbox.bells.add(&bell);
        Ok(bell)
    }

    /// True once the owner has freed the seat, or is gone.
    #[getter]
    fn has_ended(&self, py: Python<'_>) -> PyResult<bool> {
        self.process.check(py)?;
        // Sending nothing shows the owner's end even before the reading thread has run.
        let is_broken = |channel: &Channel| {
            let sent = quorate::forks::send(channel.socket(), &[]);
            sent.is_err_and(|why| why.kind() == ErrorKind::BrokenPipe)
        };
        Ok(self.inbox.has_ended.load(SeqCst)
            || matches!(&self.way, Some(Way::ToOwner(channel)) if is_broken(channel)))
    }

    /// Gives up the seat and its turn, without waiting. Does nothing in a forked child.
    fn leave(&self) {
        if !self.process.is_this() || locked(&self.ticket).take().is_none() {
            return;
        }
        match &self.way {
            Some(Way::Here(hall, seat)) => {
                hall.leave(*seat);
                hall.hear(*seat, DONE, 0);
                self.inbox.end();
            }
            Some(Way::ToOwner(channel)) => {
                send(channel, DONE, 0);
                send(channel, u8::MAX, 0); // no request, so the owner ends the channel
            }
            None => {}
        }
    }
}

impl Seat {
    fn new(way: Way, inbox: Arc<Inbox>, takes_turns: bool) -> Self {
        let ticket = Mutex::new(Some(0));
        Self { way: Some(way), inbox, ticket, takes_turns, process: Process::this() }
    }

    fn over(mut channel: Channel) -> io::Result<Result<(Self, String), Refusal>> {
        channel.socket().set_read_timeout(Some(SILENCE))?;
        channel.send(&[0], &[])?;
        let welcome = channel.receive()?;
        channel.socket().set_read_timeout(None)?;
        let (&kind, text) = welcome.split_first().ok_or(ErrorKind::InvalidData)?;
        let text = String::from_utf8_lossy(text).into_owned();
        if !matches!(kind, SIDE_BY_SIDE | IN_TURNS) {
            return Ok(Err((kind, text)));
        }
        let (way, inbox) = (Way::ToOwner(sending_half(&channel)?), Arc::<Inbox>::default());
        let seat = Self::new(way, Arc::clone(&inbox), kind == IN_TURNS);
        quorate::forks::Thread::named("quorate-seat").spawn(move || {
            while let Some((request, ticket)) = receive(&mut channel) {
                inbox.hear(request, ticket);
            }
            inbox.end();
        })?;
        Ok(Ok((seat, text)))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.leave();
        if !self.process.is_this() {
            let _parents = ManuallyDrop::new(self.way.take());
        }
    }
}

fn number_of(py: Python<'_>, request: &str) -> PyResult<u8> {
    let found = (0..).zip(REQUESTS).find(|(_, name)| *name == request);
    Ok(found.ok_or_else(|| error(py, "UsageError", format!("there is no request {request}")))?.0)
}

fn refused(py: Python<'_>, (kind, why): Refusal) -> PyErr {
    error(py, if kind == FULL { "BusyError" } else { "ClosedError" }, why)
}

fn sending_half(channel: &Channel) -> io::Result<Channel> {
    channel.socket().set_write_timeout(Some(SILENCE))?;
    channel.socket().try_clone().map(Channel::new)
}

/// A failure ends the channel, which both of its readers notice.
fn send(channel: &Channel, request: u8, ticket: u64) {
    if channel.send(&[request], &ticket.to_le_bytes()).is_err() {
        let _ = channel.socket().shutdown(Shutdown::Both); // it may have ended already
    }
}

/// `None` at the channel's end, and for a message that is no request.
fn receive(channel: &mut Channel) -> Option<(u8, u64)> {
    let [request, ticket @ ..] = <[u8; 9]>::try_from(channel.receive().ok()?).ok()?;
    (usize::from(request) < REQUESTS.len()).then(|| (request, u64::from_le_bytes(ticket)))
}
