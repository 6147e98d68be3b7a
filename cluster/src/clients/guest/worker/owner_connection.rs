//! A worker's channel: it sends the request queue's requests, brings answers and events, and
//! attaches again when the owner returns. No read waits for it.
//!
//! The worker's own thread serves the channel. But a thread that blocks for the only commit under
//! way reads the channel itself for a moment, which spares two wake-ups. The worker's thread
//! then watches only for the connection's end. It stays so after the commit, until some message is
//! expected. So each commit of a series takes one write, one wait and one read.

use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, poll};
use quorate_engine::{Acknowledged, Attachment, Index, lease_clock_ns, memory_layout};
use quorate_forks::locks::{Mutex, MutexGuard};
use quorate_forks::{Descriptor, receive_descriptors, send_descriptors};
use tracing::{info, warn};

use super::super::commits::Body;
use super::super::in_flight::{InFlight, Outlook, OwnerTerms};
use super::super::pending::Pending;
use super::super::receiver::{PATIENCE, PING};
use super::super::request_queue::{RequestQueue, millis};
use super::OwnerLink;
use crate::backoff::Spin;
use crate::clients::place::{self, AttachError};
use crate::epoch::Epoch;
use crate::fresh::Freshness;
use crate::recency::Recency;
use crate::slot::CommitSlot;
use crate::text::printable;
use crate::transport::{Channel, Line, Sockets, Watch};
use crate::wire::guest::worker::{ATTACH, GREETING, Offer, Welcome, decoded};
use crate::wire::guest::{Answer, FromGuest, FromNode};

/// The pause between two looks for an owner.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// How long a committing thread reads the channel itself. It cannot be interrupted meanwhile.
const MOMENT: Duration = Duration::from_millis(50);

/// The most reads before requests are answered and sent again.
const READS_A_STEP: usize = 16;

/// An owner of the same build that has made its offer.
pub(super) struct Met {
    pub(super) channel: Channel,
    path: PathBuf,
    pub(super) offer: Offer,
    asked_at: Instant,
    offered_at: Instant,
    /// The owner's clock of leases is this process's.
    has_same_clock: bool,
}

impl Met {
    pub(super) fn find(name: &str, limit: Duration) -> Result<Self, AttachError> {
        let asked_at = Instant::now();
        let asked_ns = lease_clock_ns();
        let (mut channel, path) = place::find(name, limit)?;
        let greeting = channel.receive()?;
        let build = greeting.strip_prefix(GREETING).map(String::from_utf8_lossy);
        if build.as_deref() != Some(&memory_layout()) {
            return Err(AttachError::other_build(build.map(|text| printable(&text).into_owned())));
        }
        match decoded(&channel.receive()?).map_err(io::Error::other)?.0 {
            Welcome::Offer(offer) => {
                let has_same_clock = (asked_ns..=lease_clock_ns()).contains(&offer.clock_ns);
                let offered_at = Instant::now();
                Ok(Self { channel, path, offer, asked_at, offered_at, has_same_clock })
            }
            Welcome::Refused(why) => {
                Err(io::Error::other(format!("the owner accepts no more workers: {why}")).into())
            }
        }
    }
}

/// What a committing thread needs to wait for the channel.
struct Direct {
    /// A second descriptor of the socket, for use without the lock.
    socket: Option<Descriptor>,
    spin: Spin,
}

/// The state of the channel.
pub(super) struct OwnerConnection {
    attachment: Attachment,
    link: Arc<OwnerLink>,
    request_queue: Arc<RequestQueue>,
    recency: Arc<Recency>,
    /// The worker's own default; without one it takes its owner's.
    freshness: Option<Freshness>,
    /// The owner is told of current readers no earlier than this.
    lease_due_at: Instant,
    sockets: Sockets,
    in_flight: InFlight,
    line: Option<Line>,
    /// The cluster whose data the worker shows, and its epoch.
    history: Option<(u128, Epoch)>,
    /// The `Piece`s since the last message that took them.
    pieces: Vec<u8>,
    start: Instant,
    /// When to ping, or to look for an owner.
    due_at: Instant,
    /// All that the owner had sent at this moment has been read.
    read_out_at: Instant,
    /// `None` while a committing thread reads the channel; no other may then.
    direct: Option<Box<Direct>>,
    /// The worker's thread woke while it could not read, perhaps for the connection's end.
    has_skipped_read: bool,
    awaits_pong: bool,
    /// See [`RequestQueue::note_silence`].
    pinged_at: Option<Instant>,
}

impl Direct {
    /// Waits until the socket can be read, or written if that is wanted, or until `end`.
    fn wait(&mut self, wants_room: bool, end: Instant) {
        let Some(socket) = &self.socket else { return };
        let events =
            if wants_room { PollFlags::POLLIN | PollFlags::POLLOUT } else { PollFlags::POLLIN };
        let is_ready =
            |wait_ms: u8| poll(&mut [PollFd::new(socket.as_fd(), events)], wait_ms) != Ok(0);
        if !self.spin.briefly(|| is_ready(0)) {
            let left = end.saturating_duration_since(Instant::now());
            is_ready(u8::try_from(left.as_millis() + 1).unwrap_or(u8::MAX));
        }
    }
}

impl OwnerConnection {
    pub(super) fn new(
        attachment: Attachment,
        link: Arc<OwnerLink>,
        sockets: Sockets,
        (recency, freshness): (Arc<Recency>, Option<Freshness>),
    ) -> Self {
        let now = Instant::now();
        Self {
            in_flight: InFlight::new(attachment.database().clone(), link.request_queue.timeout),
            attachment,
            request_queue: Arc::clone(&link.request_queue),
            link,
            recency,
            freshness,
            lease_due_at: now,
            sockets,
            line: None,
            history: None,
            pieces: Vec::new(),
            start: now,
            due_at: now,
            read_out_at: now,
            direct: Some(Box::new(Direct { socket: None, spin: Spin::default() })),
            has_skipped_read: false,
            awaits_pong: false,
            pinged_at: None,
        }
    }

    pub(super) fn adopt(&mut self, met: Met) -> Result<(), AttachError> {
        let Met { channel, path, offer, asked_at, offered_at, has_same_clock } = met;
        let (cluster_id, node) = offer.node.unzip();
        if node.is_none() != self.link.is_alone {
            let why = "the owner changed between standalone and cluster mode. Restart the worker";
            return Err(io::Error::other(why).into());
        }
        let is_same_cluster = node.is_some() && cluster_id == self.history.map(|(id, _)| id);
        if is_same_cluster && offer.index < self.attachment.database().visible_index() {
            let why = "the owner's data is older than the worker's. If its data directory was \
                       restored from an old copy, restart the worker";
            return Err(io::Error::other(why).into());
        }
        let history = cluster_id.map(|id| (id, offer.epoch));
        let continued =
            (is_same_cluster && history == self.history).then(|| self.attachment.lineage());
        self.attachment.follow(|own| {
            send_descriptors(channel.socket(), ATTACH, &own)?;
            Ok(receive_descriptors(channel.socket(), false)?.1)
        })?;
        self.history = history;
        self.in_flight.owner = Some(OwnerTerms {
            is_alone: self.link.is_alone,
            names_commits: offer.names_commits,
            clock_zero: offered_at,
            continues: continued.map(|before| (before, self.attachment.lineage())),
        });
        let socket = Some(Descriptor::new(channel.socket().try_clone()?));
        self.direct = Some(Box::new(Direct { socket, spin: Spin::default() }));
        let watched = self.link.is_alone.then(|| channel.socket().try_clone()).transpose()?;
        let mut line = channel.into_line()?;
        line.send(FromGuest::Identify(self.request_queue.client_id.0).encode())?;
        *self.link.socket.write() = watched.map(Descriptor::new);
        let shares_lease = has_same_clock || self.link.is_alone;
        self.attachment.share_lease(shares_lease);
        if !shares_lease {
            warn!(
                "every current read needs a request to the owner, which is in another time \
                 namespace"
            );
        }
        let freshness = self.freshness.unwrap_or(Freshness::of_number(offer.freshness));
        self.recency.govern(self.attachment.database(), freshness);
        self.lease_due_at = asked_at;
        self.pinged_at = None;
        self.request_queue.set_cut_off(false);
        self.line = Some(line);
        self.due_at = asked_at;
        self.request_queue.announce(|state| {
            state.node = node;
            state.address = format!("unix:{}", path.display());
            state.trouble = (!offer.is_current).then(|| "the owner is not up to date".to_owned());
            state.confirmed_at = state.confirmed_at.max(offer.is_current.then_some(asked_at));
            state.images += 1;
            state.has_owner = true;
        });
        Ok(())
    }

    /// Serves the channel until the worker is dropped.
    pub(super) fn run(owner_connection: Arc<Mutex<Self>>, mut watch: Watch) {
        loop {
            let mut own = owner_connection.lock();
            if !own.take_requests() {
                return;
            }
            let has_more = if own.line.is_some() { own.step() } else { own.look_for_owner() };
            let now = Instant::now();
            let due = own.in_flight.next_due(now).map_or(own.due_at, |due| due.min(own.due_at));
            // The thread that reads the channel meets the deadlines, and wakes this one afterwards.
            let left =
                if own.direct.is_none() { MOMENT } else { due.saturating_duration_since(now) };
            drop(own);
            if !has_more && let Err(error) = watch.wait(left) {
                return warn!(%error, "the worker can no longer commit: polling failed");
            }
        }
    }

    /// Sends a commit, and reads the channel until its slot is filled, for a moment at most. Gives
    /// the request back if the channel is in use.
    pub(super) fn commit_directly(
        owner_connection: &Mutex<Self>,
        pending: Pending,
        slot: &CommitSlot,
    ) -> Option<Pending> {
        let Some(mut own) = owner_connection.try_lock() else { return Some(pending) };
        let is_free = own.line.is_some() && own.take_requests() && !own.in_flight.has_commits();
        let Some(mut direct) = own.direct.take_if(|_| is_free) else { return Some(pending) };
        own.in_flight.add(pending);
        own.send();
        let end = Instant::now() + MOMENT;
        while let Some(line) =
            own.line.as_ref().filter(|_| !slot.is_filled() && Instant::now() < end)
        {
            let wants_room = line.unsent_bytes() > 0;
            MutexGuard::unlocked(&mut own, || direct.wait(wants_room, end));
            own.receive();
            if !slot.is_filled() {
                own.send();
            }
        }
        own.direct = Some(direct);
        if std::mem::take(&mut own.has_skipped_read) || own.expects_traffic() {
            own.send(); // lets the worker's thread watch the socket again
        }
        if own.line.is_none() || own.in_flight.next_due(end).is_some_and(|due| due < own.due_at) {
            own.request_queue.wake();
        }
        None
    }

    /// True if something is to be sent, or may arrive that cannot wait for the next ping.
    fn expects_traffic(&self) -> bool {
        self.awaits_pong
            || !self.in_flight.is_empty()
            || self.link.may_get_events.load(Ordering::Relaxed)
            || self.line.as_ref().is_some_and(|line| line.unsent_bytes() > 0)
    }

    /// False once the worker is dropped.
    fn take_requests(&mut self) -> bool {
        let mut state = self.request_queue.state();
        state.requests.drain(..).for_each(|pending| self.in_flight.add(pending));
        !state.is_leaving
    }

    /// One step of the worker's own thread. True if more may have arrived.
    fn step(&mut self) -> bool {
        self.has_skipped_read = self.direct.is_none();
        let has_more = self.direct.is_some() && self.receive();
        self.send();
        has_more
    }

    /// Reads, and answers the program. True if more may have arrived.
    fn receive(&mut self) -> bool {
        let Some(mut line) = self.line.take() else { return false };
        let mut read = Ok(true);
        let mut reads = 0;
        while reads < READS_A_STEP {
            let now = Instant::now();
            line.excuse_silence(); // on one machine a dead process closes its socket
            read = line.read();
            if let Err(why) = self.hear_all(&mut line) {
                self.lose(&why, line, false);
                return true;
            }
            reads += usize::from(matches!(read, Ok(true)));
            // A committing thread has consumed no report of the watch, so it cannot hide the end.
            if !matches!(read, Ok(true)) || self.direct.is_none() && line.is_drained() {
                self.read_out_at = now;
                break;
            }
        }
        if let Err(why) = &read {
            self.lose(why, line, true);
            return true;
        }
        self.pinged_at.take_if(|_| reads > 0);
        self.request_queue.note_silence(self.pinged_at);
        if reads > 0 {
            self.in_flight
                .await_changes_until(Instant::now() + self.request_queue.timeout.max(PATIENCE));
        }
        self.line = Some(line);
        self.settle(self.read_out_at, Outlook::Connected);
        reads == READS_A_STEP
    }

    /// Sends what is due. After an error the connection is shut, and the next reads find its end
    /// behind all that the owner has sent.
    fn send(&mut self) {
        let Some(mut line) = self.line.take() else { return };
        let sent = self.queue_requests(&mut line).and_then(|()| match self.direct {
            Some(_) => line.flush(),
            // First, or a quick answer would wake the worker's thread.
            None => self.sockets.watch_end(&mut line, 1).and_then(|()| line.flush()),
        });
        let watched = if self.direct.is_some() { self.sockets.watch(&mut line, 1) } else { Ok(()) };
        if sent.and(watched).is_err() {
            line.shut();
        }
        self.line = Some(line);
    }

    fn queue_requests(&mut self, line: &mut Line) -> io::Result<()> {
        let now = Instant::now();
        if now >= self.due_at {
            self.due_at = now + PING;
            self.pinged_at.get_or_insert(now);
            self.attachment.tidy();
            if line.unsent_bytes() <= 1 << 10 {
                line.send(FromGuest::Ping(millis(now - self.start)).encode())?;
                self.awaits_pong = true;
                if let Some(stale) = self.request_queue.take_stale_reads() {
                    line.send(stale.encode())?;
                }
            }
        }
        if now >= self.lease_due_at && self.attachment.database().take_wish_for_lease() {
            self.lease_due_at = now + PING / 2;
            if line.unsent_bytes() <= 1 << 10 {
                line.send(FromGuest::WantsLease.encode())?;
            }
        }
        // Before the requests: a new subscriber asks one, to know that its wish has arrived.
        if let Some(wish) = self.attachment.wish() {
            line.send(FromGuest::Wish(wish.into()).encode())?;
        }
        self.in_flight.send(line)
    }

    fn hear_all(&mut self, line: &mut Line) -> io::Result<()> {
        while let Some(payload) = line.next_payload()? {
            self.hear(FromNode::decode(payload).map_err(io::Error::other)?)?;
        }
        Ok(())
    }

    fn hear(&mut self, message: FromNode) -> io::Result<()> {
        let mut pieces = || std::mem::take(&mut self.pieces);
        match message {
            FromNode::Events => self.attachment.hear(&pieces()).map_err(io::Error::other)?,
            FromNode::Piece(piece) => self.pieces.extend_from_slice(&piece),
            FromNode::Named(token, id) => {
                self.in_flight.sent_commit(token).into_iter().for_each(|commit| commit.name(id));
            }
            FromNode::Committed { token, index, id, applied_by, numbers } => {
                let mut all = pieces();
                all.extend_from_slice(&numbers);
                if let Some(commit) = self.in_flight.sent_commit(token) {
                    id.into_iter().for_each(|id| commit.name(id));
                    if let Body::Parcel(handover) = &commit.body {
                        self.attachment.take_numbers(handover, &all);
                    }
                }
                let answer = Answer::Commit(Ok(Acknowledged { index, applied_by }));
                self.in_flight.answered(token, Index(0), answer);
            }
            FromNode::Receiving => self.in_flight.excuse(Instant::now()),
            // All that the owner had when it answered is visible here.
            FromNode::Answer { token, answer, .. } => {
                self.in_flight.answered(token, Index(0), answer);
            }
            FromNode::Clock(now_ms) => {
                let zero = Instant::now().checked_sub(Duration::from_millis(now_ms));
                if let (Some(owner), Some(zero)) = (&mut self.in_flight.owner, zero) {
                    owner.clock_zero = owner.clock_zero.min(zero);
                }
            }
            FromNode::Pong(at_ms, standing) => {
                self.awaits_pong = false;
                let asked_at = self.start + Duration::from_millis(at_ms).min(self.start.elapsed());
                let mut state = self.request_queue.state();
                state.confirmed_at =
                    state.confirmed_at.max(standing.trouble.is_none().then_some(asked_at));
                state.trouble = standing.trouble;
            }
            _ => {
                return Err(io::Error::other("the owner sent a message that is meant for a guest"));
            }
        }
        Ok(())
    }

    fn settle(&mut self, now: Instant, outlook: Outlook) {
        let trouble = self.request_queue.state().trouble.clone();
        self.in_flight.settle(now, trouble.as_deref(), outlook);
    }

    fn lose(&mut self, why: &io::Error, mut line: Line, is_read_out: bool) {
        self.end_current_reads();
        // Closing is not enough, since the socket has a second descriptor.
        let _ = self.sockets.unwatch(&mut line);
        info!(name = self.link.name, %why, "the worker lost its owner and is waiting for it");
        self.request_queue.announce(|state| {
            state.node = None;
            state.has_owner = false;
            state.trouble = Some(format!("the worker lost its owner: {why}"));
        });
        self.request_queue.set_cut_off(true);
        self.pieces.clear();
        self.due_at = Instant::now() + PAUSE;
        self.in_flight.lost(line.written_bytes(), is_read_out);
    }

    fn end_current_reads(&self) {
        self.attachment.share_lease(false);
        self.link.socket.write().take();
    }

    /// True if it has found one.
    fn look_for_owner(&mut self) -> bool {
        // First, since a frozen owner makes the search take seconds.
        self.attachment.miss_events();
        self.settle(Instant::now(), Outlook::Searching);
        if Instant::now() < self.due_at {
            return false;
        }
        self.due_at = Instant::now() + PAUSE;
        let Err(why) = Met::find(&self.link.name, PATIENCE).and_then(|met| self.adopt(met)) else {
            info!(name = self.link.name, "the worker has attached again");
            return true;
        };
        self.request_queue.state().trouble = Some(format!("the worker lost its owner: {why}"));
        self.attachment.tidy();
        false
    }
}

/// Even after a panic no thread is left waiting, and the data is not reported as current.
impl Drop for OwnerConnection {
    fn drop(&mut self) {
        const WHY: &str = "the worker is no longer attached";
        self.end_current_reads();
        if let Some(mut line) = self.line.take() {
            if self.request_queue.state().is_leaving {
                // If it is lost, the owner sees that this worker has unmapped its memory.
                let _ = line.send(FromGuest::Goodbye.encode()).and_then(|()| line.flush());
            }
            self.in_flight.lost(line.written_bytes(), false);
        }
        self.request_queue.announce(|state| {
            state.requests.drain(..).for_each(|pending| self.in_flight.add(pending));
            state.node = None;
            state.has_owner = false;
            state.trouble = Some(WHY.to_owned());
            state.has_ended = true;
        });
        self.in_flight.give_up(WHY);
    }
}
