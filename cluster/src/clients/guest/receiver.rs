//! The guest's thread: it applies the node's commits, sends the program's requests, and starts a
//! search for another node when its node is gone, silent or without a quorum.
//!
//! Twice a second it asks the node for its standing. Once the log index in the answer is visible on
//! the guest, the guest's data is at least as new as the node's was when the ping left: that gives
//! the age.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError, sync_channel};
use std::time::{Duration, Instant};

use quorate_engine::{Applier, Index};
use quorate_forks::Thread;
use tracing::{info, warn};

use super::GuestOptions;
use super::conversion::SchemaChange;
use super::copy::{Copy, parse};
use super::error::{MORE_ROOM, TooSmall};
use super::in_flight::{InFlight, Outlook};
use super::request_queue::{RequestQueue, millis};
use super::search::{self, Found, NotFound};
use crate::limits::NODES_MAX;
use crate::transport::{Line, Watch};
use crate::wire::guest::{FromGuest, FromNode, Standing, Visit};

/// How often the node is asked for its standing.
pub(super) const PING: Duration = Duration::from_millis(500);

/// The longest wait of the thread.
pub(super) const TICK: Duration = Duration::from_millis(100);

/// A guest looks for a better node when its own has been silent or in trouble for this long, which
/// is longer than an election takes.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);

/// How long a guest that leaves waits for a silent node.
const FAREWELL: Duration = Duration::from_millis(300);

/// How long a node may take to admit a guest that moves.
const DIAL: Duration = Duration::from_secs(3);

/// The pauses between rounds of a search: each is twice as long as the one before.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The most answers to pings that are kept until the guest has caught up with them.
const UNCONFIRMED_MAX: usize = 64;

/// See the module.
pub(super) struct Receiver {
    copy: Copy,
    request_queue: Arc<RequestQueue>,
    watch: Watch,
    options: GuestOptions,
    in_flight: InFlight,
    line: Option<Line>,
    node_takes_ids: bool,
    /// The address that the program gave, and those that the cluster lists.
    given: String,
    listed: Vec<String>,
    cluster_id: u128,
    /// The chosen classes, by their stored names: those that the node sends, or that the next
    /// node is asked for.
    classes: Option<Vec<String>>,
    start: Instant,
    ping_at: Instant,
    /// For each ping, the log index that the node answered with, and when the ping was sent.
    unconfirmed: VecDeque<(Index, Instant)>,
    troubled_since: Option<Instant>,
    /// See [`RequestQueue::note_silence`].
    pinged_at: Option<Instant>,
    search: Option<mpsc::Receiver<Result<Found, NotFound>>>,
    search_at: Instant,
    /// The pause after the next round that fails.
    pause: Duration,
}

impl Receiver {
    pub(super) fn new(
        applier: Applier,
        request_queue: Arc<RequestQueue>,
        watch: Watch,
        address: &str,
        options: GuestOptions,
    ) -> Self {
        let now = Instant::now();
        Self {
            in_flight: InFlight::new(applier.database().clone(), options.timeout),
            copy: Copy::new(applier),
            request_queue,
            watch,
            options,
            line: None,
            node_takes_ids: false,
            given: address.to_owned(),
            listed: Vec::new(),
            cluster_id: 0,
            classes: None,
            start: now,
            ping_at: now,
            unconfirmed: VecDeque::new(),
            troubled_since: None,
            pinged_at: None,
            search: None,
            search_at: now,
            pause: PAUSE_MIN,
        }
    }

    /// Follows until the guest is dropped, or is too small for the data.
    pub(super) fn run(mut self, first: Found) {
        self.cluster_id = first.admitted.cluster_id;
        self.adopt(first);
        loop {
            let mut state = self.request_queue.state();
            if state.is_leaving {
                drop(state);
                return self.say_goodbye();
            }
            state.requests.drain(..).for_each(|pending| self.in_flight.add(pending));
            drop(state);
            let has_read = match self.talk().map_err(io::Error::downcast::<TooSmall>) {
                Ok(has_read) => has_read,
                Err(Ok(too_small)) => {
                    warn!(why = %too_small, "the guest has stopped following the cluster");
                    self.request_queue.state().too_small = Some(too_small);
                    return;
                }
                Err(Err(why)) => {
                    self.lose(&why.to_string());
                    true
                }
            };
            if self.line.is_none() {
                self.settle(true);
            }
            let has_moved = self.look_around();
            let due = self.in_flight.next_due(Instant::now());
            let left = due.map_or(TICK, |due| due.saturating_duration_since(Instant::now()));
            let timeout = if has_read || has_moved { Duration::ZERO } else { left.min(TICK) };
            if let Err(error) = self.watch.wait(timeout) {
                return warn!(%error, "the guest has stopped following the cluster: polling failed");
            }
        }
    }

    /// Waits a little for the node to close the connection: closing it here could lose the
    /// goodbye. If that is lost all the same, the node waits for the timeouts.
    fn say_goodbye(&mut self) {
        let Some(line) = self.line.as_mut().filter(|_| self.node_takes_ids) else { return };
        let mut end = Instant::now() + FAREWELL;
        let mut is_open = line.send(FromGuest::Goodbye.encode()).is_ok();
        while is_open && Instant::now() < end {
            let written = line.written_bytes();
            let read = line.flush().and_then(|()| self.watch.add(line)).and_then(|()| line.read());
            while let Ok(Some(_)) = line.next_payload() {}
            is_open = read.is_ok_and(|has_read| has_read || self.watch.wait(TICK).is_ok());
            if line.written_bytes() > written {
                end = Instant::now() + FAREWELL;
            }
        }
    }

    /// One step with the node. True if more may have arrived.
    fn talk(&mut self) -> io::Result<bool> {
        let Some(mut line) = self.line.take() else { return Ok(false) };
        let read = line.read();
        self.pinged_at.take_if(|_| matches!(read, Ok(true)));
        self.request_queue.note_silence(self.pinged_at);
        while let Some(payload) = line.next_payload()? {
            let message = FromNode::decode(payload).map_err(io::Error::other)?;
            self.hear(message)?;
        }
        let (has_read, now) = (read?, Instant::now());
        if now >= self.ping_at {
            self.ping_at = now + PING;
            self.pinged_at.get_or_insert(now);
            line.send(FromGuest::Ping(millis(now - self.start)).encode())?;
            let stale = self.request_queue.take_stale_reads();
            if let Some(stale) = stale.filter(|_| self.in_flight.node_shares_lease) {
                line.send(stale.encode())?;
            }
        }
        if has_read {
            self.in_flight.await_changes_until(now + self.options.timeout.max(PATIENCE));
        }
        let has_backlog = self.copy.catch_up()?;
        self.settle(false); // first, as it makes room for more requests
        self.in_flight.send(&mut line)?;
        line.flush()?;
        self.watch.add(&mut line)?;
        self.line = Some(line);
        Ok(has_read || has_backlog)
    }

    fn hear(&mut self, message: FromNode) -> io::Result<()> {
        match message {
            FromNode::Image(ddl) => {
                let needed = self.copy.begin_image(&ddl)?;
                self.expect_sent(needed)?;
            }
            FromNode::SchemaChanged { index, ddl, digest } => {
                let dictionary = parse(&ddl)?;
                self.expect_sent(self.copy.needed_in(&dictionary))?;
                self.copy.switch_schema(SchemaChange { index, dictionary, digest }, ddl.len())?;
            }
            FromNode::Piece(piece) => match self.copy.piece(&piece)? {
                Some(objects) => {
                    let mut state = self.request_queue.state();
                    state.objects = state.objects.max(objects);
                }
                None => {
                    self.pause = PAUSE_MIN;
                    self.settle(false); // the age is known when `visit` returns
                    self.request_queue.announce(|state| state.images += 1);
                }
            },
            FromNode::Commit(index, write_set) => self.copy.commit(index, write_set)?,
            FromNode::Reached(index) => self.copy.reach(index)?,
            FromNode::Receiving => self.in_flight.excuse(Instant::now()),
            FromNode::Pong(at_ms, standing) => {
                let since_start = Duration::from_millis(at_ms).min(self.start.elapsed());
                self.note(standing, self.start + since_start);
            }
            FromNode::Answer { token, after, answer } => {
                self.in_flight.answered(token, after, answer);
            }
            FromNode::Events
            | FromNode::Named(..)
            | FromNode::Committed { .. }
            | FromNode::Clock(_) => {
                return Err(io::Error::other("the node sent a message that is meant for a worker"));
            }
            FromNode::Admitted(_)
            | FromNode::UnknownClass { .. }
            | FromNode::Unable(_)
            | FromNode::Denied(_) => {
                return Err(io::Error::other("the node answered the guest's handshake twice"));
            }
        }
        Ok(())
    }

    /// A schema change can give a chosen name to a class that the node does not send. The guest
    /// must not show that class as empty, so it visits again.
    fn expect_sent(&mut self, needed: Option<Vec<String>>) -> io::Result<()> {
        let is_sent = |name| self.classes.as_ref().is_none_or(|sent| sent.contains(name));
        let Some(name) = needed.iter().flatten().find(|name| !is_sent(*name)) else {
            return Ok(());
        };
        let why = format!("the class {name} is new, or the guest may not read it");
        self.classes = needed;
        Err(io::Error::other(why))
    }

    /// Records the standing that the node had at some time after `asked_at`.
    fn note(&mut self, standing: Standing, asked_at: Instant) {
        let Standing { index, trouble, mut addresses } = standing;
        addresses.truncate(NODES_MAX);
        self.listed = addresses;
        if trouble.is_some() {
            self.troubled_since.get_or_insert_with(Instant::now);
        } else {
            self.troubled_since = None;
            if self.copy.is_following() {
                self.pause = PAUSE_MIN;
            }
            if self.unconfirmed.len() == UNCONFIRMED_MAX {
                self.unconfirmed.pop_back();
            }
            self.unconfirmed.push_back((index, asked_at));
        }
        self.request_queue.state().trouble = trouble;
    }

    /// Publishes the applied commits, and answers the threads that waited for them. `is_alone` says
    /// that the guest has no node.
    fn settle(&mut self, is_alone: bool) {
        let visible = self.copy.publish();
        let mut state = self.request_queue.state();
        while let Some((_, at)) = self.unconfirmed.front().filter(|(index, _)| *index <= visible) {
            state.confirmed_at = state.confirmed_at.max(Some(*at));
            self.unconfirmed.pop_front();
        }
        let trouble = state.trouble.clone();
        // A node that is only a moment behind the guest has caught up before pauses are that long.
        let outlook = match is_alone && self.pause == PAUSE_MAX {
            true if state.is_revoked => Outlook::Refused,
            true => Outlook::Searching,
            false => Outlook::Connected,
        };
        drop(state);
        self.in_flight.settle(Instant::now(), trouble.as_deref(), outlook);
    }

    fn adopt(&mut self, found: Found) {
        let Found {
            mut line,
            node,
            address,
            admitted,
            asked_at,
            takes_changes,
            takes_calls,
            takes_ids,
            takes_emptyings,
            shares_lease,
        } = found;
        self.leave_node();
        (self.classes, self.in_flight.node_takes_changes) = (admitted.classes, takes_changes);
        self.in_flight.node_takes_calls = takes_calls;
        self.in_flight.node_shares_lease = shares_lease;
        self.node_takes_ids = takes_ids;
        self.request_queue.state().node_takes_emptyings = takes_emptyings;
        let identify = FromGuest::Identify(self.request_queue.client_id.0).encode();
        let identified = if takes_ids { line.send(identify) } else { Ok(()) };
        if let Err(error) = identified.and_then(|()| self.watch.add(&mut line)) {
            return self.lose(&error.to_string());
        }
        info!(node = node.0, address, "the guest connected to a node");
        self.request_queue.announce(|state| {
            (state.node, state.address, state.is_revoked) = (Some(node), address, false);
        });
        self.note(admitted.standing, asked_at);
        self.line = Some(line);
    }

    fn lose(&mut self, why: &str) {
        self.leave_node();
        self.wait_longer();
        self.request_queue.announce(|state| {
            let address = &state.address;
            warn!(address, why, "the guest lost its node and is looking for another");
            state.trouble = Some(format!("the guest lost its node at {address}: {why}"));
            state.first_loss.get_or_insert_with(|| why.to_owned());
            state.node = None;
        });
    }

    fn leave_node(&mut self) {
        (self.line, self.troubled_since, self.pinged_at) = (None, None, None);
        self.request_queue.set_cut_off(true);
        self.unconfirmed.clear();
        self.copy.break_off();
        self.in_flight.lost(u64::MAX, false); // any request may have arrived
    }

    fn wait_longer(&mut self) {
        self.search_at = Instant::now() + self.pause;
        self.pause = (2 * self.pause).min(PAUSE_MAX);
    }

    /// Starts a search if one is needed, or takes its result. True if the guest has a new node.
    fn look_around(&mut self) -> bool {
        let is_troubled = self.troubled_since.is_some_and(|since| since.elapsed() >= PATIENCE);
        let is_needed =
            is_troubled || self.line.as_ref().is_none_or(|line| line.silent_for() >= PATIENCE);
        let result = match self.search.as_ref().map(mpsc::Receiver::try_recv) {
            None if is_needed && Instant::now() >= self.search_at => {
                self.search = Some(self.start_search());
                return false;
            }
            None | Some(Err(TryRecvError::Empty)) => return false,
            Some(Err(TryRecvError::Disconnected)) => {
                Err(NotFound { why: "cannot start a thread".to_owned(), is_revoked: false })
            }
            Some(Ok(result)) => result,
        };
        self.search = None;
        match result {
            Ok(found) if is_needed => {
                self.adopt(found);
                return true;
            }
            Err(NotFound { why, is_revoked }) if self.line.is_none() => {
                let mut state = self.request_queue.state();
                state.is_revoked = is_revoked;
                state.trouble = Some(format!("the guest cannot find a usable node ({why})"));
            }
            Ok(_) | Err(_) => {}
        }
        self.wait_longer();
        false
    }

    fn start_search(&self) -> mpsc::Receiver<Result<Found, NotFound>> {
        let last = self.request_queue.state().address.clone();
        let mut addresses = self.options.addresses.as_ref().unwrap_or(&self.listed).clone();
        if !addresses.contains(&self.given) {
            addresses.insert(0, self.given.clone());
        }
        // The node that failed is asked last, and a node that is still connected not at all.
        let at = addresses.iter().position(|address| *address == last);
        addresses.rotate_left(at.map_or(0, |at| at + 1));
        addresses.retain(|address| self.line.is_none() || *address != last);
        let visit = Visit {
            classes: self.classes.clone(),
            holds: Some((self.cluster_id, self.copy.visible_index())),
            needs_current: self.line.is_some(),
        };
        let (credentials, request_queue) =
            (self.options.credentials.clone(), Arc::clone(&self.request_queue));
        let (sender, receiver) = sync_channel(1);
        let search = move || {
            // The receiver may have ended.
            let _ = sender.send(search::round(&addresses, DIAL, &credentials, &visit));
            request_queue.wake();
        };
        // If no thread starts, the sender is dropped, and the receiver reports that.
        let _ = Thread::named("quorate-search").spawn(search);
        receiver
    }
}

/// Even after a panic no thread is left waiting, and the data is not reported as current.
impl Drop for Receiver {
    fn drop(&mut self) {
        self.line = None;
        self.request_queue.announce(|state| {
            let ended = "the guest has stopped following the cluster";
            let why = state.too_small.map(|cause| format!("{ended} because {cause}. {MORE_ROOM}"));
            let why = why.as_deref().unwrap_or(ended);
            state.requests.drain(..).for_each(|pending| self.in_flight.add(pending));
            state.first_loss.get_or_insert_with(|| why.to_owned());
            (state.node, state.trouble, state.has_ended) = (None, Some(why.to_owned()), true);
        });
        // Outside of the lock, because the waker of a call may start another.
        let why = self.request_queue.state().trouble.clone().unwrap_or_default();
        self.in_flight.give_up(&why);
    }
}
