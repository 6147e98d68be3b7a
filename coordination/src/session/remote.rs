//! The link over TCP. One thread owns the socket: it sends the callers' requests and pings, hands
//! out replies and events, and moves the session to the next server after a failure.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Sender, bounded};
use mio::{Events, Poll, Token, Waker};
use quorate::forks::Thread;
use quorate::forks::locks::Mutex;

use super::lease::Moment;
use super::shared::{SessionState, Shared, Status};
use super::stream::{Stream, unreadable};
use super::table::WatchId;
use super::{Exchange, Failure, Link, Reply, encode, random};
use crate::error::{Error, ErrorCode};
use crate::tree::journal::Event;
use crate::wire::connect::Connect;
use crate::wire::jute::{Malformed, Reader};
use crate::wire::op;
use crate::wire::reply::EVENT_XID;
use crate::wire::request::Request;
use crate::znode::EventKind;

const PING_XID: i32 = -2;
const AUTH_XID: i32 = -4;

/// The pause grows by this much with each round in which all servers failed, up to a second.
const BACKOFF: Duration = Duration::from_millis(20);
const SECOND: Duration = Duration::from_secs(1);

pub(super) struct Remote {
    shared: Arc<Shared>,
    /// Locked after the status, and empty unless the session is connected.
    unsent: Mutex<Vec<(Vec<u8>, Waiter)>>,
    waker: Waker,
    last_failure: Mutex<Option<Error>>,
}

/// The receivers of a reply. Dropping it tells the caller that the request is in doubt.
#[derive(Default)]
struct Waiter {
    watches: Vec<WatchId>,
    caller: Option<Sender<Result<Reply, Failure>>>,
    /// When the link sent a `sync` of its own.
    asked: Option<Moment>,
}

impl Waiter {
    fn tell(self, result: Result<Reply, Failure>) {
        if let Some(caller) = self.caller {
            let _ = caller.send(result); // the caller may have given up
        }
    }
}

pub(super) fn open(hosts: &str, shared: &Arc<Shared>) -> Result<Arc<Remote>, Error> {
    let list = hosts.split(',').map(parse_host).collect::<Result<Vec<_>, _>>()?;
    let failed = || Error::io("starting a session's thread");
    quorate::forks::reserve_stdio();
    let poll = Poll::new().map_err(failed())?;
    let waker = Waker::new(poll.registry(), Token(1)).map_err(failed())?;
    let (unsent, last_failure) = Default::default();
    let link = Arc::new(Remote { shared: Arc::clone(shared), unsent, waker, last_failure });
    let events = Events::with_capacity(4);
    let driver = Driver { link: Arc::clone(&link), hosts: list, poll, events };
    let first_turn = random()?[0].into();
    let thread = Thread::named("quorate-session");
    thread.spawn(move || driver.run(first_turn)).map_err(failed())?;
    if shared.connected(Instant::now() + shared.options.request_limit).is_ok() {
        return Ok(link);
    }
    shared.enter(&mut shared.lock(), SessionState::Closed);
    link.stop();
    let failure = link.last_failure.lock().take();
    Err(failure.unwrap_or_else(|| no_session(hosts, ErrorKind::TimedOut.into())))
}

fn no_session(host: &str, error: io::Error) -> Error {
    Error::io(format!("cannot open a session at {host:?}"))(error)
}

fn parse_host(host: &str) -> Result<String, Error> {
    let host = host.trim();
    let split = host.rsplit_once(':').filter(|_| !host.ends_with(']'));
    let (name, port) = split.unwrap_or((host, "2181"));
    if name.is_empty() || name.contains('/') || port.parse::<u16>().is_err() {
        let rule = "use HOST:PORT, separated by commas and without a path";
        return Err(Error::Options(format!("invalid server address {host:?}: {rule}")));
    }
    Ok(format!("{name}:{port}"))
}

impl Link for Remote {
    fn exchange(&self, exchange: &Exchange<'_>) -> Result<Reply, Failure> {
        let (caller, reply) = bounded(1);
        let watches = Vec::from_iter(exchange.watch);
        let waiter = Waiter { watches, caller: Some(caller), asked: None };
        let status = self.shared.connected(exchange.resume_deadline)?;
        self.unsent.lock().push((exchange.encoded.to_vec(), waiter));
        drop(status);
        let _ = self.waker.wake(); // if this fails, the next ping wakes the thread
        reply.recv_deadline(exchange.deadline).unwrap_or(Err(Failure::InDoubt))
    }

    /// Does not wait for the thread, which may be resolving a name.
    fn stop(&self) {
        let _ = self.waker.wake();
    }
}

struct Driver {
    link: Arc<Remote>,
    hosts: Vec<String>,
    poll: Poll,
    events: Events,
}

impl Driver {
    fn run(mut self, mut turn: usize) {
        let (shared, count, mut failures) =
            (Arc::clone(&self.link.shared), self.hosts.len(), 0usize);
        while !shared.lock().state.has_ended() {
            turn += 1;
            let host = self.hosts[turn % count].clone();
            if let Err(error) = self.converse(&host, turn / count) {
                tracing::debug!(?host, %error, "a session has no connection");
                *self.link.last_failure.lock() = Some(no_session(&host, error));
            }
            let mut status = shared.lock();
            failures = if status.state == SessionState::Connected { 1 } else { failures + 1 };
            shared.enter(&mut status, SessionState::Suspended);
            for (_, waiter) in self.link.unsent.lock().drain(..) {
                waiter.tell(Err(Failure::NotDone));
            }
            let longest = SECOND.min(status.timeout() / 8);
            drop(status);
            if failures.is_multiple_of(count) {
                shared.pause((BACKOFF * (failures / count) as u32).min(longest));
            }
        }
    }

    /// Runs one connection until it fails or the session ends.
    fn converse(&mut self, host: &str, round: usize) -> io::Result<()> {
        let shared = &self.link.shared;
        // A silent server must leave time to try the others.
        let greeting_limit = SECOND.max(shared.lock().timeout() / (2 * self.hosts.len() as u32));
        let tls = shared.options.tls.as_ref().map(|tls| tls.begin(host)).transpose()?;
        let stream = Stream::connect(host, tls, round, greeting_limit, self.poll.registry())?;
        let mut line = Line::new(stream, &shared.lock().connect, greeting_limit);
        loop {
            let frame = line.stream.frame()?;
            let mut status = shared.lock();
            if let Some(frame) = &frame {
                line.receive(frame, &self.link, &mut status).map_err(|_| unreadable())?;
            }
            if status.state.has_ended() {
                return Ok(());
            }
            let now = Instant::now();
            if now >= line.deadline {
                return Err(io::Error::new(ErrorKind::TimedOut, "the server does not answer"));
            }
            let mut wake_at = line.deadline;
            if status.state == SessionState::Connected {
                line.send_due(&self.link, &mut status, now);
                wake_at = wake_at.min(line.next_ping);
            }
            drop(status);
            line.stream.flush()?;
            if frame.is_none()
                && let Err(error) = self.poll.poll(&mut self.events, Some(wake_at - now))
                && error.kind() != ErrorKind::Interrupted
            {
                return Err(error);
            }
        }
    }
}

/// One connection.
struct Line {
    stream: Stream,
    began: Moment,
    is_greeted: bool,
    sent: VecDeque<(i32, Waiter)>,
    last_xid: i32,
    next_ping: Instant,
    /// Only replies put it off: events do not prove that the server hears the client.
    deadline: Instant,
}

impl Line {
    fn new(mut stream: Stream, connect: &Connect, limit: Duration) -> Self {
        let (mut greeting, now, began) = (Vec::new(), Instant::now(), Moment::now());
        connect.encode_request(&mut greeting);
        stream.put(&greeting);
        let (sent, deadline) = (VecDeque::new(), now + limit);
        Self { stream, began, is_greeted: false, sent, last_xid: 0, next_ping: now, deadline }
    }

    fn send(&mut self, request: &[u8], waiter: Waiter) {
        self.last_xid = self.last_xid % i32::MAX + 1;
        let xid = match Reader(request).int() {
            Ok(op::PING) => PING_XID,
            Ok(op::AUTH) => AUTH_XID,
            _ => self.last_xid,
        };
        self.stream.put(&(4 + request.len() as i32).to_be_bytes());
        self.stream.put(&xid.to_be_bytes());
        self.stream.put(request);
        self.sent.push_back((xid, waiter));
    }

    fn send_due(&mut self, link: &Remote, status: &mut Status, now: Instant) {
        link.unsent.lock().drain(..).for_each(|(request, waiter)| self.send(&request, waiter));
        status.table.take_removals().for_each(|request| self.send(&request, Waiter::default()));
        if now >= self.next_ping {
            self.ping(status);
            if status.is_confirmation_due() {
                let waiter = Waiter { asked: Some(Moment::now()), ..Waiter::default() };
                self.send(&encode(&Request::Sync { path: "/" }), waiter);
            }
        }
    }

    fn ping(&mut self, status: &Status) {
        self.next_ping = Instant::now() + status.timeout() / 6;
        self.send(&encode(&Request::Ping), Waiter::default());
    }

    fn receive(
        &mut self,
        frame: &[u8],
        link: &Remote,
        status: &mut Status,
    ) -> Result<(), Malformed> {
        if std::mem::replace(&mut self.is_greeted, true) {
            let mut reader = Reader(frame);
            let (xid, zxid, code) = (reader.int()?, reader.long()?, reader.int()?);
            if xid == EVENT_XID {
                let (kind, _state, path) = (reader.int()?, reader.int()?, reader.text()?);
                let kind = EventKind::from_number(kind).ok_or(Malformed)?;
                status.table.fire(&Event { zxid, kind, path, acl: &[] });
                return Ok(());
            }
            self.take_reply(xid, Reply::new(zxid, code, reader.0), link, status)?;
        } else {
            self.take_greeting(Connect::decode_reply(frame)?, link, status);
        }
        self.deadline = Instant::now() + status.timeout() * 2 / 3;
        Ok(())
    }

    /// The session counts as connected once all requests from here have their replies.
    fn take_greeting(&mut self, granted: Connect, link: &Remote, status: &mut Status) {
        let Connect { session, password, timeout_ms, .. } = granted;
        if timeout_ms <= 0 {
            return link.shared.enter(status, SessionState::Expired);
        }
        status.connect = Connect { session, password, timeout_ms, ..status.connect };
        status.confirm(self.began);
        for credentials in &status.credentials {
            self.send(&encode(&Request::Auth { scheme: "digest", credentials }), Waiter::default());
        }
        for (watches, request) in status.table.resume(status.connect.last_zxid) {
            self.send(&request, Waiter { watches, ..Waiter::default() });
        }
        self.ping(status);
    }

    fn take_reply(
        &mut self,
        xid: i32,
        reply: Reply,
        link: &Remote,
        status: &mut Status,
    ) -> Result<(), Malformed> {
        let place = self.sent.iter().position(|(sent, _)| *sent == xid);
        let (_, waiter) = place.and_then(|place| self.sent.remove(place)).ok_or(Malformed)?;
        waiter.watches.iter().try_for_each(|watch| status.table.settle(*watch, &reply))?;
        if let Err(code @ (ErrorCode::AuthRequired | ErrorCode::AuthFailed)) = reply.body {
            *link.last_failure.lock() = Some(code.at("/"));
            link.shared.fail(status, &code.at("/"));
        } else if self.sent.is_empty() {
            link.shared.enter(status, SessionState::Connected);
        }
        if let (Some(asked), Ok(_)) = (waiter.asked, &reply.body) {
            status.confirm(asked);
        }
        // Before that, some watches have not heard of the changes up to this zxid.
        if status.state == SessionState::Connected {
            status.connect.last_zxid = status.connect.last_zxid.max(reply.zxid);
        }
        waiter.tell(Ok(reply));
        Ok(())
    }
}
