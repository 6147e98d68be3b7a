//! The server's thread: wait, accept, read, let the clients take a turn, call the leader, write.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{self, Context, Wake, Waker};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use quorate::forks::Thread;
use quorate::{CallError, CommitError, ConnectError, Connection, Subscription};
use quorate_monitor::net::unless_blocked;
use tracing::{error, warn};

use super::port::Acceptor;
use super::reports::Reports;
use super::socket::{Socket, takes_reserved_descriptor};
use super::tls::{ClientTls, TlsStream};
use crate::clients::{Clients, ConnectionId, Errand, Outcome, Peer, Service};
use crate::error::{Error, ErrorCode};
use crate::heartbeat::{Mode, NodeState};
use crate::leader::WRITE;
use crate::leader::call::Call;
use crate::options::{Reconfig, ServerOptions};
use crate::tree::Rules;
use crate::tree::journal::JOURNAL_CLASS;

/// Listeners have the tokens from 0 on, and connections those after them.
const WAKER: Token = Token(usize::MAX);

/// The longest wait, which is also the time between two looks at all deadlines.
const SWEEP: Duration = Duration::from_millis(100);

/// After a pause, the confirmations of the other servers come within so many heartbeats.
const WAKING_HEARTBEATS: u32 = 6;

/// A longer time between two turns was a pause of the server.
const PAUSE_MS: u64 = 500;

/// One turn reads so many bytes of a connection, and accepts so many connections of a port.
const READ_BYTES: usize = 64 << 10;
const ACCEPTS: usize = 64;

/// A turn takes up no more TLS handshakes after they have cost this much, so that a crowd of new
/// clients cannot starve the open sessions.
const HANDSHAKE_TIME: Duration = Duration::from_millis(2);

type Task = Box<dyn FnOnce(&mut EventLoop) + Send>;

/// Lets other threads run a function in the loop.
#[derive(Clone)]
pub(super) struct Remote {
    tasks: Sender<Task>,
    waker: Waker,
}

impl Remote {
    /// The task is dropped if the loop has ended.
    pub(super) fn run(&self, task: impl FnOnce(&mut EventLoop) + Send + 'static) {
        let _ = self.tasks.send(Box::new(task));
        self.waker.wake_by_ref();
    }
}

struct PollWaker(mio::Waker);

impl Wake for PollWaker {
    fn wake(self: Arc<Self>) {
        let _ = self.0.wake(); // if this fails, the next sweep wakes the loop
    }
}

/// The transport of one connection.
pub(super) struct Link {
    socket: Socket,
    address: SocketAddr,
    pub(super) tls: Option<Box<TlsStream>>,
}

/// Counts of connections and their plain bytes since the server started.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) arrived: u64,
    pub(super) rejected: u64,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) excess_handshakes: u64,
    pub(super) failed_handshakes: u64,
}

pub(super) struct EventLoop {
    pub(super) node: Arc<NodeState>,
    pub(super) connection: Connection,
    pub(super) clients: Clients,
    pub(super) acceptors: Vec<Acceptor>,
    pub(super) reports: Reports,
    poll: Poll,
    remote: Remote,
    tasks: Receiver<Task>,
    pub(super) links: HashMap<ConnectionId, Link>,
    pub(super) counts: Counts,
    /// Each TLS handshake under way holds a clone.
    handshakes: Arc<()>,
    /// The time that TLS handshakes have taken in this turn.
    handshake_time: Duration,
    per_address: HashMap<IpAddr, usize>,
    next_id: ConnectionId,
    /// The sockets that may have bytes to read or room to write.
    ready: Vec<ConnectionId>,
    call: Option<Call>,
    /// Wakes the loop for other nodes' writes. It exists only while a client has a watch.
    changes: Option<Subscription>,
    started: Instant,
    /// The end of the last pause.
    woke: Instant,
    next_sweep: Instant,
    is_stopped: bool,
}

impl EventLoop {
    pub(super) fn new(
        node: &Arc<NodeState>,
        mut acceptors: Vec<Acceptor>,
        reports: Reports,
        options: ServerOptions,
    ) -> Result<(Self, Remote), Error> {
        let failed = || Error::io("setting up the server's poller");
        quorate::forks::reserve_stdio();
        let poll = Poll::new().map_err(failed())?;
        let waker = mio::Waker::new(poll.registry(), WAKER).map_err(failed())?;
        for (place, acceptor) in acceptors.iter_mut().enumerate() {
            let socket = &mut acceptor.listener.socket;
            poll.registry().register(socket, Token(place), Interest::READABLE).map_err(failed())?;
        }
        let (sender, tasks) = crossbeam_channel::unbounded();
        let remote = Remote { tasks: sender, waker: Arc::new(PollWaker(waker)).into() };
        let mut connection = node.connect()?;
        let event_loop = Self {
            node: Arc::clone(node),
            clients: node.read(&mut connection, |tree| Clients::new(options, &tree))?,
            connection,
            next_id: acceptors.len() as ConnectionId,
            acceptors,
            reports,
            poll,
            remote: remote.clone(),
            tasks,
            links: HashMap::new(),
            counts: Counts::default(),
            handshakes: Arc::default(),
            handshake_time: Duration::ZERO,
            per_address: HashMap::new(),
            ready: Vec::new(),
            call: None,
            changes: None,
            started: Instant::now(),
            woke: Instant::now(),
            next_sweep: Instant::now(),
            is_stopped: false,
        };
        Ok((event_loop, remote))
    }

    /// The number of TLS handshakes under way.
    pub(super) fn handshakes(&self) -> usize {
        Arc::strong_count(&self.handshakes) - 1
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub(super) fn run(mut self) {
        let (mut events, mut buffer) = (Events::with_capacity(1024), vec![0; READ_BYTES]);
        while !self.is_stopped {
            if let Err(error) = self.wait(&mut events).and_then(|()| self.turn(&mut buffer)) {
                // A program may close its database before it drops the server.
                if !matches!(self.node.database.connect_internal(), Err(ConnectError::Closed)) {
                    error!(%error, "the server for ZooKeeper's clients has stopped");
                }
                return;
            }
        }
    }

    fn wait(&mut self, events: &mut Events) -> Result<(), Error> {
        let has_work = self.clients.is_due()
            || !self.ready.is_empty()
            || self.acceptors.iter().any(|acceptor| acceptor.is_ready);
        let pause = self.call.as_ref().and_then(Call::pause).unwrap_or(SWEEP);
        let limit = if has_work { Duration::ZERO } else { pause };
        unless_blocked(|| self.poll.poll(events, Some(limit))).map_err(Error::io("polling"))?;
        for event in &*events {
            let Token(token) = event.token();
            if let Some(acceptor) = self.acceptors.get_mut(token) {
                acceptor.is_ready = true;
            } else if let Some(link) = self.links.get_mut(&(token as ConnectionId)) {
                link.socket.note(event);
                self.ready.push(token as ConnectionId);
            }
        }
        Ok(())
    }

    fn turn(&mut self, buffer: &mut [u8]) -> Result<(), Error> {
        let now = Instant::now();
        self.set_time(now);
        self.set_service();
        while let Ok(task) = self.tasks.try_recv() {
            task(self);
        }
        (0..self.acceptors.len()).for_each(|place| self.accept(place));
        let mut touched = std::mem::take(&mut self.ready);
        touched.sort_unstable();
        touched.dedup();
        self.handshake_time = Duration::ZERO;
        touched.iter().for_each(|id| self.read(*id, buffer));

        // Both come before the snapshot, so that it holds everything they were woken for.
        self.poll_call();
        self.poll_changes();
        self.clients.common.acknowledged = self.node.database.acknowledged_index();
        let clients = &mut self.clients;
        let turn = |tree: crate::Tree<'_>| Ok::<_, Error>(clients.turn(&tree));
        touched.extend(self.node.read(&mut self.connection, turn)?);
        self.send_call();
        touched.sort_unstable();
        touched.dedup();
        touched.into_iter().for_each(|id| self.write(id));

        self.node.hear(self.clients.common.heard.drain(..));
        self.run_errands();
        if now >= self.next_sweep {
            self.sweep(now);
        }
        self.subscribe()
    }

    fn set_time(&mut self, now: Instant) {
        let now_ms = (now - self.started).as_millis() as u64;
        let gap_ms = now_ms - std::mem::replace(&mut self.clients.common.now_ms, now_ms);
        if gap_ms > PAUSE_MS {
            self.clients.pardon(gap_ms - SWEEP.as_millis() as u64);
            self.woke = now;
        }
    }

    fn set_service(&mut self) {
        let service = match self.node.mode() {
            Mode::CutOff if self.clients.common.options.serves_read_only => Service::ReadOnly,
            Mode::CutOff => Service::None,
            _ => Service::Full,
        };
        self.clients.set_service(service);
        if let Some(call) = self.call.as_mut().filter(|_| service != Service::Full) {
            call.give_up();
        }
    }

    fn sweep(&mut self, now: Instant) {
        self.next_sweep = now + SWEEP;
        self.clients.common.patience = self.node.patience();
        // A server that was paused needs a moment to hear from the others. Its time is not counted
        // anew: clients do not notice a short pause, and their sessions go on expiring elsewhere.
        let is_waking = now - self.woke < WAKING_HEARTBEATS * self.node.options.heartbeat;
        let unconfirmed = if is_waking { Duration::ZERO } else { self.node.unconfirmed_for() };
        self.clients.sweep(unconfirmed.as_millis() as u64);
        self.changes.take_if(|_| self.clients.common.watches.is_empty());
        // An accept that failed for lack of descriptors is not reported again.
        self.acceptors.iter_mut().for_each(|acceptor| acceptor.is_ready = true);
    }

    fn subscribe(&mut self) -> Result<(), Error> {
        if self.changes.is_none() && !self.clients.common.watches.is_empty() {
            let interest = quorate::Interest::class(JOURNAL_CLASS).inserts();
            self.changes = Some(self.node.database.subscribe(interest)?);
            self.remote.waker.wake_by_ref(); // for the changes since this turn's snapshot
        }
        Ok(())
    }

    fn poll_changes(&mut self) {
        let Some(changes) = &mut self.changes else { return };
        let mut context = Context::from_waker(&self.remote.waker);
        while let task::Poll::Ready(Some(_)) = changes.poll_next(&mut context) {}
    }

    fn send_call(&mut self) {
        let Some(args) = self.clients.next_call() else { return };
        let allows_ephemerals = !self.clients.common.options.refuses_ephemerals;
        let call = Call::new(WRITE, Rules { allows_ephemerals, ..self.node.rules() }, args);
        self.call = Some(call.outlasting(self.node.options.patience()));
        self.poll_call();
    }

    fn poll_call(&mut self) {
        let poll = |call: &mut Call| call.poll(&self.node.database, &self.remote.waker);
        let Some(result) = self.call.as_mut().and_then(poll) else { return };
        self.call = None;
        let result = result.inspect_err(|error| warn!(%error, "clients' writes have failed"));
        self.clients.complete(match result {
            Ok(answer) => Outcome::Done(answer),
            Err(
                CallError::Failed { .. }
                | CallError::Panicked { .. }
                | CallError::TimedOut { .. }
                | CallError::TooLarge { .. }
                | CallError::Commit(CommitError::SegmentFull { .. })
                | CallError::Commit(CommitError::NotStored { .. }),
            ) => Outcome::Rejected,
            Err(_) => Outcome::Lost,
        });
    }

    fn run_errands(&mut self) {
        for errand in std::mem::take(&mut self.clients.common.errands) {
            match errand {
                Errand::Word(id, word) => self.answer_word(id, &String::from_utf8_lossy(&word)),
                Errand::Reconfig(id, change) => self.reconfigure(id, change),
            }
        }
    }

    fn reconfigure(&mut self, id: ConnectionId, change: Reconfig) {
        let membership = self.clients.common.options.membership.clone();
        let membership = membership.expect("a connection refuses reconfig without it");
        let remote = self.remote.clone();
        let started = Thread::named("quorate-reconfig").spawn(move || {
            let outcome = membership.reconfigure(&change);
            remote.run(move |event_loop| event_loop.clients.reconfigured(id, outcome));
        });
        if started.is_err() {
            self.clients.reconfigured(id, Err(ErrorCode::SystemError));
        }
    }

    fn accept(&mut self, place: usize) {
        quorate::forks::reserve_stdio();
        for _ in 0..ACCEPTS {
            let acceptor = &mut self.acceptors[place];
            if !acceptor.is_ready {
                return;
            }
            let accepted = unless_blocked(|| acceptor.listener.socket.accept());
            acceptor.is_ready = matches!(accepted, Ok(Some(_)));
            let (address, result) = match accepted {
                Ok(None) => return,
                Ok(Some((stream, address))) => {
                    let result = self.admit(stream, address, place);
                    self.counts.arrived += 1;
                    self.counts.rejected += u64::from(result.is_err());
                    (address, result)
                }
                Err(error) => (acceptor.listener.address, Err(error)),
            };
            if let Err(error) = result {
                let common = &mut self.clients.common;
                common.complaints.add(address, &error.to_string(), common.now_ms);
            }
        }
    }

    /// Counts the connection before anything is read from it.
    fn admit(
        &mut self,
        mut stream: TcpStream,
        address: SocketAddr,
        place: usize,
    ) -> io::Result<()> {
        let (options, ip) = (&self.clients.common.options, address.ip().to_canonical());
        if self.links.len() >= options.max_connections {
            return Err(io::Error::other("the server has reached maxCnxns"));
        }
        if takes_reserved_descriptor(&stream) {
            return Err(io::Error::other("too few file descriptors are left. Raise `ulimit -n`"));
        }
        let of_address = self.per_address.get(&ip).copied().unwrap_or(0);
        if (1..=of_address).contains(&options.max_connections_per_address) {
            return Err(io::Error::other("its address has reached maxClientCnxns"));
        }
        let tls = self.acceptors[place].port.tls.as_ref();
        if tls.is_some_and(|tls| self.handshakes() >= tls.max_handshakes) {
            self.counts.excess_handshakes += 1;
            return Err(io::Error::other("too many TLS handshakes are in progress"));
        }
        let begin = |tls: &ClientTls| TlsStream::new(tls, &self.handshakes).map(Box::new);
        let tls = tls.map(begin).transpose().map_err(io::Error::other)?;
        let mut random = [[0; 16]; 3];
        getrandom::fill(random.as_flattened_mut())
            .map_err(|it| io::Error::other(it.to_string()))?;
        stream.set_nodelay(true)?;
        let (id, interest) = (self.next_id, Interest::READABLE | Interest::WRITABLE);
        self.poll.registry().register(&mut stream, Token(id as usize), interest)?;
        self.next_id += 1;
        self.per_address.insert(ip, of_address + 1);
        let address = SocketAddr::new(ip, address.port());
        self.links.insert(id, Link { socket: Socket::new(stream), address, tls });
        let is_linearizable = self.acceptors[place].port.is_linearizable;
        self.clients.accept(id, &Peer { address, is_linearizable, random });
        Ok(())
    }

    fn read(&mut self, id: ConnectionId, buffer: &mut [u8]) {
        let Some((link, client)) = self.links.get_mut(&id).zip(self.clients.get(id)) else {
            return;
        };
        if !link.socket.is_readable || !client.wants_input() {
            return;
        }
        if link.tls.is_some() {
            return self.read_tls(id, buffer);
        }
        match link.socket.read(buffer) {
            Ok(None) => {}
            Ok(Some(0)) | Err(_) => self.clients.hang_up(id),
            Ok(Some(count)) => self.receive(id, &buffer[..count]),
        }
    }

    fn read_tls(&mut self, id: ConnectionId, buffer: &mut [u8]) {
        let Some(Link { socket, address, tls: Some(tls) }) = self.links.get_mut(&id) else {
            return;
        };
        let began = tls.is_handshaking().then(Instant::now);
        if began.is_some() && self.handshake_time >= HANDSHAKE_TIME {
            return; // the socket stays readable, so the next turn comes back to it
        }
        let input = tls.read(socket, buffer);
        self.handshake_time += began.map_or(Duration::ZERO, |began| began.elapsed());
        match input {
            Ok(input) => {
                if let Some(subject) = input.subject {
                    self.clients.certify(id, &subject);
                }
                self.receive(id, &input.bytes);
                if input.has_ended {
                    self.clients.hang_up(id);
                }
            }
            Err(reason) => {
                let common = &mut self.clients.common;
                common.complaints.add(*address, &format!("TLS: {reason}"), common.now_ms);
                self.counts.failed_handshakes += u64::from(began.is_some());
                self.remove(id);
            }
        }
    }

    fn receive(&mut self, id: ConnectionId, bytes: &[u8]) {
        self.counts.received_bytes += bytes.len() as u64;
        self.clients.receive(id, bytes);
    }

    fn write(&mut self, id: ConnectionId) {
        let Some((link, client)) = self.links.get_mut(&id).zip(self.clients.get(id)) else {
            return;
        };
        if link.socket.is_readable && client.wants_input() {
            self.ready.push(id);
        }
        let written = match &mut link.tls {
            None => link.socket.send(client.output()),
            Some(tls) => tls.send(&mut link.socket, client.output()),
        };
        if let Ok(count) = written {
            self.counts.sent_bytes += count as u64;
            self.clients.sent(id, count);
        }
        if written.is_err() || self.clients.get(id).is_some_and(|client| client.is_finished()) {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: ConnectionId) {
        self.clients.remove(id);
        let Some(mut link) = self.links.remove(&id) else { return };
        if let Some(tls) = &mut link.tls {
            tls.close(&mut link.socket);
        }
        match self.per_address.get_mut(&link.address.ip()) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.per_address.remove(&link.address.ip()),
        }
    }
}
