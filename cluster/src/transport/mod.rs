//! Links to the other nodes: dialling, handshake, frames in and out, silence.
//!
//! ```text
//!            readiness            frames               link events, messages
//!   sockets ----------> connections ------> links ------------------------> runtime
//!           <----------             <------       <------------------------
//!             vectored writes        queues                 send
//! ```
//!
//! One readiness loop owns the transport. Nothing in it blocks, and it makes no decision about the
//! cluster. It only decides which connections to accept, by these rules:
//!
//! * the node with the higher id dials, one connection per channel; a link is up when the same
//!   process has welcomed all its connections, and down when any of them ends;
//! * an absent node is also asked for its epoch, and sought at a second address; see [`inquiry`];
//! * while the node reads its data, callers are told so or wait; see [`starting`];
//! * an accepted connection must send a valid hello first, within [`HANDSHAKE_MS`]; the number of
//!   connections in their handshake is limited, and strangers never displace nodes; see [`room`];
//! * a node listens at all addresses of its name; see [`listener`];
//! * the cluster's node list decides which nodes exist; see [`nodes`];
//! * a hello may be a replay: it takes effect once the caller has sent a ping with the connection
//!   epoch of its welcome;
//! * a second process under the id of a connected node is refused while the first is still sending;
//! * with a secret, a hello is judged only after the caller has proved that it knows the secret;
//!   see [`secrets`];
//! * a program that is not a node may send an admin hello instead, and then requests; see
//!   [`admin`]; a guest's connection is handed to another thread; see [`line`](mod@line);
//! * a connection is closed once its certificate or secret no longer counts; see [`rights`];
//! * other threads work on long messages, which keep their order; see [`offload`];
//! * any other fault on a connection closes that link only;
//! * a forked child keeps none of the descriptors, so a killed node disappears at once even if its
//!   worker processes live on;
//! * a peer that reads too slowly is disconnected when its queue is full; other peers are not
//!   affected.

mod admin;
mod admission;
mod channel;
mod connection;
mod ending;
mod endpoint;
mod inquiry;
mod invariants;
mod line;
mod link;
mod listener;
mod lookup;
#[cfg_attr(not(feature = "mpi"), path = "mpi/without.rs")]
mod mpi;
mod nodes;
mod offload;
mod opening;
mod options;
mod poller;
pub(crate) mod posts;
mod protocol;
mod reach;
mod reading;
mod rights;
mod room;
mod secrets;
mod sending;
mod socket;
mod starting;
mod state;
#[cfg(test)]
mod tests;
mod tls;
mod trouble;
mod unix;
mod users;
mod waker;
mod watch;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use mio::{Poll, Registry, Token};
use quorate_consensus::{Identity, NodeId, Ticks};
use quorate_forks::Unshared;
use tracing::info;

use crate::address::Address;
use crate::admin::AdminRequest;
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::leader_locks::Letter;
use crate::replica::{PeerMessage, Provenance};
use crate::secret::Secrets;
use crate::tls::Tls;
use crate::wire::{Card, Checkup};
use connection::Connection;
use link::Link;
use listener::Listener;
use nodes::Claim;
use poller::{Poller, Ready};
use rights::Rights;
use room::Names;
use state::State;

pub(crate) use channel::Channel;
pub(crate) use endpoint::{ARBITER_GREETING, Port, Stream, is_arbiter_greeting};
pub(crate) use line::{Dialled, Line};
pub(crate) use link::Place;
pub(crate) use mpi::job as mpi_job;
pub(crate) use options::{SocketOptions, Told, possible_keep_alive, unless_closed};
pub(crate) use reach::look_aside;
pub(crate) use rights::NodeCertificate;
pub(crate) use room::StrangerLogLimit;
pub(crate) use socket::socket_addrs;
pub(crate) use starting::Doorman;
pub(crate) use users::{own_process, why_closed};
pub(crate) use waker::Waker;
pub(crate) use watch::{Sockets, Watch};

/// How long a connection may take to complete its handshake, ms.
const HANDSHAKE_MS: Ticks = 5_000;

/// A moment that never comes.
const NEVER: Ticks = Ticks::MAX;

const WAKER: Token = Token(0);
const LISTENER: Token = Token(1);
const FIRST_CONNECTION: usize = 2;

/// The settings that a transport is made with. Times are milliseconds.
#[derive(Clone, Debug)]
pub(crate) struct TransportSettings {
    /// This node, as handshakes describe it; `cluster_id` is 0 until [`Transport::stamp`].
    pub(crate) card: Card,
    /// The nodes' addresses, by node id.
    pub(crate) addresses: Vec<Option<Address>>,
    /// Where absent nodes are sought too; see [`inquiry`].
    pub(crate) other_addresses: Vec<(NodeId, Address)>,
    /// Where this node listens, if not at its address in the list.
    pub(crate) listen: Option<Address>,
    pub(crate) options: SocketOptions,
    /// Admits other users of the machine at unix sockets. With TLS or a secret, the certificates or
    /// the secret decide instead.
    pub(crate) takes_all_users: bool,
    /// If set, every connection uses TLS.
    pub(crate) tls: Option<Tls>,
    /// The secrets that this node knows, and whether callers have to know one.
    pub(crate) secrets: Secrets,
    /// The longest pause between attempts to dial.
    pub(crate) connect_interval_ms: Ticks,
    /// A connection on which nothing arrives for this long is closed.
    pub(crate) silence_ms: Ticks,
    /// A connection on which nothing was sent for this long gets a ping.
    pub(crate) ping_ms: Ticks,
    /// A process that sent something within this time cannot be replaced by another with its node
    /// id.
    pub(crate) alive_ms: Ticks,
    /// A peer is disconnected if more than this is queued on a connection that it no longer reads.
    pub(crate) send_limit_bytes: usize,
    /// The same limit while it reads.
    pub(crate) send_burst_bytes: usize,
    /// A connection's budget for one iteration: both for bytes read and for decompressed payload
    /// handled.
    pub(crate) iteration_bytes: usize,
    /// Messages of at least this size are compressed, except control messages; `None` for never.
    pub(crate) compress_from_bytes: Option<usize>,
    /// Whether every message is traced; see [`protocol`].
    pub(crate) traces_messages: bool,
    /// Seed of the connection epochs.
    pub(crate) random: u64,
}

/// Something that happened on a link. The transport gives events out in order.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "few wait at a time; a box each would cost more")]
pub(crate) enum LinkEvent {
    /// Messages flow to and from this process from now on.
    Up(Identity),
    /// Messages no longer flow to and from this process.
    Down(Identity),
    /// A peer sent a message.
    Message(Identity, PeerMessage),
    /// A node asks for this one's health, or answers with its own.
    Checkup(NodeId, Checkup),
    /// A node asks about locks, or the leader answers.
    Letter(NodeId, Letter),
    /// An operator's request; answer it with [`Transport::answer_admin`].
    Admin { token: Token, request: AdminRequest },
    /// A guest has at least a reader's role, and speaks this version of the protocol; to be
    /// answered with [`Transport::release_guest`] or [`Transport::refuse_guest`].
    Guest { token: Token, version: u16, reads: u64 },
    /// `node` belongs to this cluster, and is in a later epoch.
    NewerEpoch { node: NodeId, epoch: Epoch },
    /// This process does not answer at its listed address, but at that of this node's settings.
    /// [`Transport::dial_other_address`] links it there.
    Moved(Identity),
    /// Another process claims the id `node`, which belongs to a connected node or to this node.
    Duplicate { node: NodeId },
    /// A handshake was refused: by that node, or (`by_us`) by this one.
    Refused { node: NodeId, reason: RejectReason, by_us: bool },
}

/// All links of a node.
///
/// Invariants, checked by [`Transport::assert_invariants`]: every token in a link names a live
/// connection of that node and channel; a connection with a route is named by its link; a link's
/// channel is open exactly if its connection is, and all open connections lead to one process.
pub(crate) struct Transport {
    settings: TransportSettings,
    /// The state that this node began with, as handshakes describe it.
    provenance: Provenance,
    /// The size limit of this node's segment, bytes, which handshakes also carry.
    segment_bytes: u64,
    /// A node without this capability cannot read the schema, and is not admitted.
    needed_capability: Option<u64>,
    /// The process that bound this transport; a forked child has another id.
    process: u32,
    /// Reports ready sockets; `None` while a thread has taken it to wait elsewhere.
    poller: Option<Poller>,
    _unshared: Unshared,
    registry: Registry,
    listener: Listener,
    connections: HashMap<Token, Connection>,
    /// By node id; this node's own entry is unused.
    links: Vec<Link>,
    /// Whether the node list came from the cluster, by [`Transport::set_nodes`], and not from this
    /// node's parameters.
    has_member_list: bool,
    /// Whether the node has changed its cluster or epoch since it got the node list.
    has_earlier_list: bool,
    /// See [`Transport::shun`].
    shunned: Option<(u128, crate::epoch::Epoch)>,
    /// Another process that claims this node's own id.
    own_claim: Claim,
    /// While the node reads its data: the callers that wait for the end of that.
    parked: Option<Vec<(Token, secrets::Visitor)>>,
    next_token: usize,
    /// Connections with more to read than one iteration allowed.
    unread: VecDeque<Token>,
    /// An empty buffer for [`Transport::receive`], kept to save an allocation.
    readable: Vec<Token>,
    /// Connections with queued frames whose socket has not reported that it is full.
    unsent: Vec<Token>,
    /// Connections with more to write than one iteration allowed.
    unwritten: Vec<Token>,
    /// When to accept next: now if a connection waits, later if accepting failed for lack of
    /// resources.
    accept_at: Ticks,
    names: Names,
    rights: Rights,
    stranger_log: StrangerLogLimit,
    /// See [`Transport::foreign_caller`]; with the time of the call.
    foreign_call: Option<(NodeId, Ticks)>,
    /// Why the latest accepted connection ended that sent no valid hello or belonged to another
    /// user.
    stranger: Option<trouble::Trouble>,
    /// Until then a connection that only hangs up does not replace that reason.
    stranger_stays_until: Ticks,
    scratch: Vec<u8>,
    events: VecDeque<LinkEvent>,
    posts: Arc<posts::Posts>,
    now: Ticks,
}

impl Transport {
    /// Binds this node's address. Nothing is dialled before the first [`Transport::tick`].
    pub(crate) fn bind(settings: TransportSettings) -> io::Result<(Self, Arc<Waker>)> {
        let own = settings.card.identity.node.0;
        let listed = settings.addresses[own as usize].as_ref();
        let address = settings.listen.as_ref().or(listed).expect("it listens somewhere");
        let mut listener = Listener::bind(address, &settings.options)?;
        info!(node = own, at = %listener, "listens");
        reach::check(&listener, &settings.addresses);
        quorate_forks::reserve_stdio();
        let poll = Poll::new()?;
        listener.register(poll.registry(), LISTENER)?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let link = |(node, address): (u32, &Option<Address>)| {
            let mut link = Link::new(node < own, 0);
            link.place = address.clone().map_or(Place::Unlisted, Place::At);
            link
        };
        let registry = poll.registry().try_clone()?;
        let transport = Self {
            provenance: Provenance::default(),
            segment_bytes: 0,
            needed_capability: None,
            process: std::process::id(),
            links: (0..).zip(&settings.addresses).map(link).collect(),
            has_member_list: false,
            has_earlier_list: false,
            shunned: None,
            own_claim: Claim::default(),
            parked: None,
            _unshared: Unshared::new(&registry),
            registry,
            poller: Some(Poller::new(poll, listener.mpi_poller(&waker)?)),
            listener,
            connections: HashMap::default(),
            next_token: FIRST_CONNECTION,
            unread: VecDeque::new(),
            readable: Vec::new(),
            unsent: Vec::new(),
            unwritten: Vec::new(),
            accept_at: NEVER,
            names: Names::default(),
            rights: Rights::default(),
            stranger_log: StrangerLogLimit::default(),
            foreign_call: None,
            stranger: None,
            stranger_stays_until: 0,
            scratch: vec![0; settings.iteration_bytes.min(1 << 18)],
            events: VecDeque::new(),
            posts: posts::Posts::new(&waker),
            now: 0,
            settings,
        };
        Ok((transport, waker))
    }

    /// Waits until a socket is ready, the waker is used or the time is over.
    pub(crate) fn wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        let timeout = if self.is_busy() { Some(Duration::ZERO) } else { timeout };
        self.poller().wait(timeout)
    }

    /// True if there is work that no readiness event will announce.
    pub(crate) fn is_busy(&self) -> bool {
        let crowded = self.accept_at <= self.now;
        crowded || !self.unread.is_empty() || !self.unwritten.is_empty() || !self.events.is_empty()
    }

    /// True if [`Transport::receive`] has something to do after the last wait for sockets.
    pub(crate) fn has_work(&mut self) -> bool {
        self.poller().has_ready() || self.is_busy()
    }

    /// True if streams over MPI are watched, which only the listener's thread may do.
    pub(crate) fn has_mpi(&mut self) -> bool {
        self.poller().has_mpi()
    }

    /// The connection that the caller is handling, and knows to be alive.
    fn connection(&mut self, token: Token) -> &mut Connection {
        self.connections.get_mut(&token).expect("the connection being handled is alive")
    }

    fn poller(&mut self) -> &mut Poller {
        self.poller
            .as_mut()
            .expect("a thread that took it brings it back before it asks for sockets")
    }

    /// Lends the poller to a thread that waits on it, until [`Transport::found`] returns it.
    pub(crate) fn take_poller(&mut self) -> Poller {
        self.poller.take().expect("one waits at a time")
    }

    /// Takes the poller back, with the sockets that it found ready.
    pub(crate) fn found(&mut self, poller: Poller) {
        self.poller = Some(poller);
    }

    /// Handles the sockets that the last [`Transport::wait`] found ready: accepts, reads, completes
    /// dials. [`Transport::next_event`] gives the results.
    pub(crate) fn receive(&mut self, now: Ticks) {
        self.now = now;
        let mut readable = std::mem::take(&mut self.readable);
        let mut mark_readable = |token| {
            if !readable.contains(&token) {
                readable.push(token); // one iteration per connection
            }
        };
        self.unread.drain(..).for_each(&mut mark_readable);
        let mut writable = std::mem::take(&mut self.unwritten);
        let mut poller = self.take_poller();
        for Ready { token, is_writable, is_ending } in poller.ready() {
            match token {
                WAKER => {}
                LISTENER => self.accept_at = now,
                token => {
                    let Some(connection) = self.connections.get_mut(&token) else { continue };
                    if is_writable && connection.awaits_writable() && !writable.contains(&token) {
                        writable.push(token);
                    }
                    connection.is_ending |= is_ending;
                    mark_readable(token);
                }
            }
        }
        poller.clear();
        self.found(poller);
        self.send_posts();
        for token in writable {
            self.writable(token);
        }
        for token in readable.drain(..) {
            self.read(token);
        }
        self.readable = readable;
        if now >= self.accept_at {
            self.accept();
        }
        self.assert_invariants();
    }

    /// How long another node may wait before it dials again, if its parameters are the same.
    pub(crate) fn longest_pause(&self) -> Ticks {
        self.settings.connect_interval_ms
    }

    /// Does the work that is due by the clock: dials, pings, and closes silent connections.
    pub(crate) fn tick(&mut self, now: Ticks) {
        self.now = now;
        let is_due = |it: &Connection| it.has_offloaded_work() || now >= self.deadline_of(it);
        if self.connections.values().any(is_due) {
            self.collect_offloaded();
            self.end_overdue();
            self.ping_idle();
        }
        self.break_overdue_links();
        self.watch_rights();
        for node in 0..self.links.len() {
            self.links[node].assert_invariants(NodeId(node as u32));
            let target = self.links[node].target(now);
            if let Some(target) = target {
                self.dial(NodeId(node as u32), &target);
            }
            if !self.links[node].up {
                self.inquire(NodeId(node as u32));
            }
        }
        if now >= self.accept_at {
            self.accept();
        }
        self.assert_invariants();
    }

    /// When [`Transport::tick`] is due next.
    pub(crate) fn next_deadline(&self) -> Ticks {
        let dials = self.links.iter().filter_map(Link::next_dial);
        let next = dials.min().unwrap_or(NEVER).min(self.accept_at).min(self.next_look());
        let next = next.min(self.next_inquiry());
        self.connections.values().map(|it| self.deadline_of(it)).fold(next, Ticks::min)
    }

    fn deadline_of(&self, connection: &Connection) -> Ticks {
        let settings = &self.settings;
        match connection.state {
            _ if connection.has_offloaded_work() => self.now + offload::LOOK_EVERY_MS,
            State::Open(_) if connection.outgoing.is_empty() => {
                let silent = connection.heard + settings.silence_ms;
                silent.min(connection.sent + settings.ping_ms)
            }
            State::Open(_) => connection.heard + settings.silence_ms,
            State::Admin(admin) => admin.deadline(),
            _ => connection.born + HANDSHAKE_MS,
        }
    }

    /// The next event, if one waits.
    pub(crate) fn next_event(&mut self) -> Option<LinkEvent> {
        self.events.pop_front()
    }

    /// Updates the clock for a [`Transport::send`] that does not follow a [`Transport::receive`].
    pub(crate) fn pass_time(&mut self, now: Ticks) {
        self.now = now;
    }
}
