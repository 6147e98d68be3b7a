//! A TCP relay on loopback that a test puts between two programs, to break their link.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;

use parking_lot::{Condvar, Mutex};

/// Forwards connections from its own address to a target. Dropping it breaks them.
pub struct Relay {
    addr: String,
    shared: Arc<Shared>,
}

/// The way that bytes take through a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From the side that connected.
    ToTarget,
    /// To the side that connected.
    FromTarget,
}

struct Shared {
    state: Mutex<State>,
    thawed: Condvar,
    filter: Option<Box<Filter>>,
}

type Filter = dyn Fn(Direction, &[u8]) -> bool + Send + Sync;

#[derive(Default)]
struct State {
    is_frozen: bool,
    /// True once the relay accepts no more connections.
    has_ended: bool,
    /// The bytes that may still come from the target; `None` for any number.
    budget: Option<usize>,
    carried: u64,
    streams: Vec<Weak<TcpStream>>,
}

impl Relay {
    /// Starts a relay to `target`, such as `127.0.0.1:7000`.
    pub fn to(target: &str) -> Self {
        Self::start(target, None)
    }

    /// Starts a relay for one connection, after which its port is closed. `passes` sees all bytes
    /// as they arrive, and may sleep to delay them. If it returns false, they are lost.
    pub fn filtered(
        target: &str,
        passes: impl Fn(Direction, &[u8]) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self::start(target, Some(Box::new(passes)))
    }

    fn start(target: &str, filter: Option<Box<Filter>>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let addr = listener.local_addr().expect("the socket is bound").to_string();
        let shared = Arc::new(Shared { state: Mutex::default(), thawed: Condvar::new(), filter });
        let (accepting, target) = (Arc::clone(&shared), target.to_owned());
        thread::spawn(move || accepting.accept(&listener, &target));
        Self { addr, shared }
    }

    /// The address to connect to in place of the target's.
    pub fn addr(&self) -> String {
        self.addr.clone()
    }

    /// How many bytes have come from the target.
    pub fn carried(&self) -> u64 {
        self.shared.state.lock().carried
    }

    /// Breaks all connections, and new ones until [`Relay::heal`].
    pub fn cut(&self) {
        let mut state = self.shared.state.lock();
        (state.budget, state.is_frozen) = (Some(0), false);
        state
            .streams
            .drain(..)
            .filter_map(|stream| stream.upgrade())
            .for_each(|stream| close(&stream));
        self.shared.thawed.notify_all();
    }

    /// Lets this many more bytes come from the target, and then breaks each connection on which the
    /// target sends, and all new ones. So with 0 a request still arrives, and its answer is lost.
    pub fn cut_after(&self, bytes: usize) {
        self.shared.state.lock().budget = Some(bytes);
    }

    /// True if new connections are broken, after [`Relay::cut`] or [`Relay::cut_after`].
    pub fn is_cut(&self) -> bool {
        self.shared.state.lock().budget == Some(0)
    }

    /// Holds back all bytes until [`Relay::heal`], without a sign that anything is wrong.
    pub fn freeze(&self) {
        let mut state = self.shared.state.lock();
        (state.budget, state.is_frozen) = (None, true);
    }

    /// Ends a cut or a freeze.
    pub fn heal(&self) {
        let mut state = self.shared.state.lock();
        (state.budget, state.is_frozen) = (None, false);
        self.shared.thawed.notify_all();
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.cut();
        let mut state = self.shared.state.lock();
        // Wake the accepting thread, unless it has ended: then the port may be another test's.
        if !std::mem::replace(&mut state.has_ended, true) {
            let _ = TcpStream::connect(&self.addr);
        }
    }
}

impl Shared {
    fn accept(self: Arc<Self>, listener: &TcpListener, target: &str) {
        for client in listener.incoming().map_while(Result::ok) {
            let mut state = self.state.lock();
            if state.has_ended {
                return;
            }
            if state.budget == Some(0) {
                continue; // dropping the connection breaks it
            }
            let Ok(server) = TcpStream::connect(target) else { continue };
            // Disable Nagle's algorithm as nodes do, or the relay would add its delay.
            let _ = client.set_nodelay(true).and(server.set_nodelay(true));
            let (client, server) = (Arc::new(client), Arc::new(server));
            state.streams.extend([&client, &server].map(Arc::downgrade));
            let ways = [
                (Direction::ToTarget, Arc::clone(&client), Arc::clone(&server)),
                (Direction::FromTarget, server, client),
            ];
            for (direction, from, to) in ways {
                let shared = Arc::clone(&self);
                thread::spawn(move || shared.forward(direction, &from, &to));
            }
            if self.filter.is_some() {
                state.has_ended = true;
                return;
            }
        }
    }

    fn forward(&self, direction: Direction, mut from: &TcpStream, mut to: &TcpStream) {
        let mut buffer = vec![0; 1 << 18];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if self.filter.as_ref().is_some_and(|passes| !passes(direction, &buffer[..length])) {
                continue;
            }
            let (allowed, is_last) = self.admit(direction, length);
            if to.write_all(&buffer[..allowed]).is_err() || is_last {
                break;
            }
        }
        close(from);
        close(to);
    }

    /// Waits out a freeze. Returns how many of the bytes pass, and whether the connection ends.
    fn admit(&self, direction: Direction, length: usize) -> (usize, bool) {
        let mut state = self.state.lock();
        self.thawed.wait_while(&mut state, |state| state.is_frozen);
        if direction == Direction::ToTarget {
            return (length, false);
        }
        let allowed = state.budget.map_or(length, |left| left.min(length));
        state.budget = state.budget.map(|left| left - allowed);
        state.carried += allowed as u64;
        (allowed, state.budget == Some(0))
    }
}

fn close(stream: &TcpStream) {
    let _ = stream.shutdown(Shutdown::Both); // it may be closed already
}
