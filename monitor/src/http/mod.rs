//! The HTTP server of the status port and of ZooKeeper's AdminServer: one `GET` or `HEAD` for each
//! connection, within fixed limits. It never calls the database.
//!
//! Its owner describes a [`Site`] and calls [`Server::turn`] in a loop. A route either replies at
//! once, or leaves a *question* of the type `Q`, which waits until the owner has the facts for
//! [`Server::answer`].
//!
//! Invariant: at most `CONNECTIONS_MAX` connections are open, none beyond the site's time limit.

mod exchange;
mod reply;
mod request;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::{Events, Interest, Poll, Token, Waker};

use self::exchange::Exchange;
pub use self::reply::{OK, Reply};
pub use self::request::{Hosts, Request, Route, Site};
use crate::net::{Listener, unless_blocked};

const CONNECTIONS_MAX: usize = 16;

/// While all slots are taken, a connection of this age gives way to a new one. Otherwise sixteen
/// idle connections would fail every health check.
const GIVES_WAY_AFTER: Duration = Duration::from_millis(500);

/// How often the limits are checked while a connection is open or waits to be accepted.
const TICK: Duration = Duration::from_millis(50);

/// The token of a connection is its slot.
const LISTENERS: Token = Token(CONNECTIONS_MAX);
const WAKER: Token = Token(CONNECTIONS_MAX + 1);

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
    /// Connections may wait to be accepted.
    has_backlog: bool,
    exchanges: [Option<Exchange<Q>>; CONNECTIONS_MAX],
}

impl<Q: Copy> Server<Q> {
    /// Without listeners a turn only waits for the signal.
    pub fn new(mut listeners: Vec<Listener>, site: Site<Q>) -> io::Result<Self> {
        let poll = Poll::new()?;
        for listener in &mut listeners {
            poll.registry().register(&mut listener.socket, LISTENERS, Interest::READABLE)?;
        }
        let waker = Waker::new(poll.registry(), WAKER)?;
        Ok(Self {
            signal: Arc::new(Signal { waker, is_stopped: false.into() }),
            site,
            poll,
            events: Events::with_capacity(2 * CONNECTIONS_MAX),
            listeners,
            has_backlog: false,
            exchanges: Default::default(),
        })
    }

    /// The address of the first listener.
    pub fn address(&self) -> Option<SocketAddr> {
        self.listeners.first().map(|listener| listener.address)
    }

    /// Waits for the sockets or the signal, at most for `limit`. Then reads, writes and accepts.
    pub fn turn(&mut self, limit: Option<Duration>) -> io::Result<()> {
        let is_busy = self.has_backlog || self.exchanges.iter().any(Option::is_some);
        let limit = limit.into_iter().chain(is_busy.then_some(TICK)).min();
        unless_blocked(|| self.poll.poll(&mut self.events, limit))?;
        for event in &self.events {
            match event.token() {
                LISTENERS => self.has_backlog = true,
                WAKER => {}
                Token(slot) => advance(&mut self.exchanges[slot], &self.site),
            }
        }
        for slot in &mut self.exchanges {
            slot.take_if(|exchange| exchange.accepted.elapsed() > self.site.time_limit);
        }
        if self.has_backlog {
            self.accept();
        }
        Ok(())
    }

    /// Whether a question waits for its answer.
    pub fn is_asked(&self) -> bool {
        self.exchanges.iter().flatten().any(|exchange| exchange.question().is_some())
    }

    /// Answers all questions that wait.
    pub fn answer(&mut self, reply_to: impl Fn(Q) -> Reply) {
        for slot in &mut self.exchanges {
            let Some(exchange) = slot else { continue };
            let Some(question) = exchange.question() else { continue };
            exchange.reply(&reply_to(question));
            advance(slot, &self.site);
        }
    }

    /// Connections that find no slot stay in the system's backlog.
    fn accept(&mut self) {
        self.has_backlog = false;
        for listener in &self.listeners {
            loop {
                let Some(slot) = self.slot() else {
                    self.has_backlog = true;
                    return;
                };
                let Ok(accepted) = unless_blocked(|| listener.socket.accept()) else {
                    self.has_backlog = true; // perhaps no descriptor is free: try at the next tick
                    break;
                };
                let Some((mut stream, _)) = accepted else { break };
                let interest = Interest::READABLE | Interest::WRITABLE;
                if self.poll.registry().register(&mut stream, Token(slot), interest).is_ok() {
                    self.exchanges[slot] = Some(Exchange::new(stream));
                }
            }
        }
    }

    /// A free slot, or that of the oldest connection that has to give way.
    fn slot(&self) -> Option<usize> {
        self.exchanges.iter().position(Option::is_none).or_else(|| {
            let open = self.exchanges.iter().flatten().enumerate();
            let idle = open.filter(|(_, exchange)| exchange.question().is_none());
            let (slot, oldest) = idle.min_by_key(|(_, exchange)| exchange.accepted)?;
            (oldest.accepted.elapsed() > GIVES_WAY_AFTER).then_some(slot)
        })
    }
}

/// Frees the slot if its connection has ended.
fn advance<Q: Copy>(slot: &mut Option<Exchange<Q>>, site: &Site<Q>) {
    slot.take_if(|exchange| !exchange.advance(site).unwrap_or(false));
}
