//! The HTTP server of the status port and of ZooKeeper's AdminServer: one `GET` or `HEAD` for each
//! connection, within fixed limits. It never calls the database.
//!
//! Its owner describes a [`Site`] and calls [`Server::turn`] in a loop. A route either replies at
//! once, or leaves a *question* of the type `Q`, which waits until the owner has the facts for
//! [`Server::answer`].
//!
//! A health check stands in the system's backlog behind all earlier connections. So idle ones never
//! stop the accepting: when the server is full, the oldest of them is closed for each new one.
//!
//! Invariants:
//! - At most `capacity` connections are open, none beyond the site's time limit.
//! - A turn accepts at most half as many, and only the older half gives way at once. So no
//!   connection is closed as idle before a turn has read from it.

mod exchange;
mod reply;
mod request;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::{Events, Interest, Poll, Token, Waker};
use nix::sys::resource::{Resource, getrlimit};

use self::exchange::Exchange;
pub use self::reply::{OK, Reply};
pub use self::request::{Hosts, Request, Route, Site};
use crate::net::{Listener, unless_blocked};

/// The bounds of a server's capacity.
const CONNECTIONS_MIN: u64 = 16;
const CONNECTIONS_MAX: u64 = 256;

/// A server takes one in so many of the files that the process may open. The database needs the
/// rest, and `quorate zookeeper` has three servers.
const SHARE_OF_FILES: u64 = 16;

/// When the replies that wait for their readers take more, the oldest reader is closed.
const UNSENT_BYTES_MAX: usize = 32 << 20;

/// While the server is full, a slow reader of this age gives way too.
const GIVES_WAY_AFTER: Duration = Duration::from_millis(500);

/// How often the limits are checked while a connection is open or waits to be accepted.
const TICK: Duration = Duration::from_millis(50);

/// Connections get their tokens in rising order, from 0.
const LISTENERS: Token = Token(usize::MAX - 1);
const WAKER: Token = Token(usize::MAX - 2);

/// The way in which other threads reach the server's thread.
pub struct Signal {
    waker: Waker,
    is_stopped: AtomicBool,
}

impl Signal {
    /// Ends the wait of the current or the next turn.
    pub fn wake(&self) {
        let _ = self.waker.wake(); // fails only if the poll is gone, and the server with it
    }

    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        self.wake();
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::SeqCst)
    }
}

pub struct Server<Q> {
    /// The server keeps the waker too, because a dropped one takes its last event with it.
    pub signal: Arc<Signal>,
    site: Site<Q>,
    poll: Poll,
    events: Events,
    listeners: Vec<Listener>,
    /// While connections may wait to be accepted: the time until the next attempt.
    accepts_after: Option<Duration>,
    capacity: usize,
    /// The oldest first.
    exchanges: BTreeMap<Token, Exchange<Q>>,
    next: Token,
}

impl<Q: Copy> Server<Q> {
    /// Without listeners a turn only waits for the signal.
    pub fn new(mut listeners: Vec<Listener>, site: Site<Q>) -> io::Result<Self> {
        quorate::forks::reserve_stdio();
        let poll = Poll::new()?;
        for listener in &mut listeners {
            poll.registry().register(&mut listener.socket, LISTENERS, Interest::READABLE)?;
        }
        let waker = Waker::new(poll.registry(), WAKER)?;
        let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(soft, _)| soft);
        let capacity = (files / SHARE_OF_FILES).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX) as usize;
        Ok(Self {
            signal: Arc::new(Signal { waker, is_stopped: false.into() }),
            site,
            poll,
            events: Events::with_capacity(2 * capacity),
            listeners,
            accepts_after: None,
            capacity,
            exchanges: BTreeMap::new(),
            next: Token(0),
        })
    }

    /// The address of the first listener.
    pub fn address(&self) -> Option<SocketAddr> {
        self.listeners.first().map(|listener| listener.address)
    }

    /// Waits for the sockets or the signal, at most for `limit`. Then reads, writes and accepts.
    pub fn turn(&mut self, limit: Option<Duration>) -> io::Result<()> {
        let tick = (!self.exchanges.is_empty()).then_some(TICK);
        let limit = [limit, tick, self.accepts_after].into_iter().flatten().min();
        unless_blocked(|| self.poll.poll(&mut self.events, limit))?;
        for token in self.events.iter().map(|event| event.token()).collect::<Vec<_>>() {
            match token {
                LISTENERS => self.accepts_after = Some(Duration::ZERO),
                WAKER => {}
                _ => self.advance(token),
            }
        }
        while let Some(oldest) = self.exchanges.first_entry()
            && oldest.get().accepted.elapsed() > self.site.time_limit
        {
            oldest.remove();
        }
        if self.accepts_after.is_some() {
            self.accepts_after = (0..self.listeners.len()).filter_map(|it| self.accept(it)).min();
        }
        Ok(())
    }

    /// Whether a question waits for its answer.
    pub fn is_asked(&self) -> bool {
        self.exchanges.values().any(|exchange| exchange.question().is_some())
    }

    /// Answers all questions that wait.
    pub fn answer(&mut self, reply_to: impl Fn(Q) -> Reply) {
        let asked = self.exchanges.iter().filter_map(|(token, it)| Some((*token, it.question()?)));
        for (token, question) in asked.collect::<Vec<_>>() {
            self.exchanges.entry(token).and_modify(|exchange| exchange.reply(&reply_to(question)));
            self.advance(token);
        }
    }

    /// Forgets the connection if it has ended.
    fn advance(&mut self, token: Token) {
        let Some(exchange) = self.exchanges.get_mut(&token) else { return };
        if !exchange.advance(&self.site).unwrap_or(false) {
            self.exchanges.remove(&token);
        } else if exchange.reply_bytes() > 0 {
            self.limit_replies();
        }
    }

    /// Closes the oldest readers beyond [`UNSENT_BYTES_MAX`]. The newest stays, whatever its size.
    fn limit_replies(&mut self) {
        let mut newer: usize = self.exchanges.values().map(Exchange::reply_bytes).sum();
        self.exchanges.retain(|_, exchange| {
            let own = exchange.reply_bytes();
            newer -= own;
            own == 0 || newer == 0 || own + newer <= UNSENT_BYTES_MAX
        });
    }

    /// Accepts one listener's share of a turn. Returns when to go on, unless its backlog is empty.
    fn accept(&mut self, listener: usize) -> Option<Duration> {
        for _ in 0..(self.capacity / 2 / self.listeners.len()).max(1) {
            let leaver = (self.exchanges.len() >= self.capacity).then(|| self.leaver());
            if leaver == Some(None) {
                return Some(TICK);
            }
            quorate::forks::reserve_stdio();
            let Ok(accepted) = unless_blocked(|| self.listeners[listener].socket.accept()) else {
                return Some(TICK); // perhaps no descriptor is free
            };
            let (mut stream, _) = accepted?;
            if let Some(token) = leaver.flatten() {
                self.exchanges.remove(&token);
            }
            let interest = Interest::READABLE | Interest::WRITABLE;
            if self.poll.registry().register(&mut stream, self.next, interest).is_ok() {
                self.exchanges.insert(self.next, Exchange::new(stream));
                self.next.0 = (self.next.0 + 1) % WAKER.0;
            }
        }
        Some(Duration::ZERO)
    }

    /// The oldest connection that has to give way.
    fn leaver(&self) -> Option<Token> {
        self.exchanges.iter().enumerate().find_map(|(place, (token, exchange))| {
            let is_idle = place < self.capacity / 2 && exchange.reply_bytes() == 0;
            let has_had_time = is_idle || exchange.accepted.elapsed() > GIVES_WAY_AFTER;
            (exchange.question().is_none() && has_had_time).then_some(*token)
        })
    }
}
