//! All MPI streams of this process: their readiness and their flow control.
//!
//! Invariants:
//!
//! * a process has one exchange, because it has one MPI; several nodes may use it, each on its own
//!   port;
//! * at most [`WINDOW_BYTES`] of a stream are sent and not read, so a slow node cannot fill any
//!   process's memory;
//! * every message of a stream has the tag of its channel, and messages with one tag from one
//!   process are handled in the order of sending. A long message may take several iterations to
//!   arrive, and delays only its own channel;
//! * the end of a stream is handled after everything that its process sent earlier on any channel,
//!   because a leaving node sends its last messages on one channel and then closes all.

use std::collections::{HashMap, VecDeque};
use std::io::IoSlice;
use std::sync::Arc;

use mio::Token;
use quorate_forks::locks::Mutex;
use tracing::warn;

use super::super::Ready;
use super::super::waker::Waker;
use super::calls::{Job, Transfer};
use super::packet::{HEAD_BYTES, Head, Kind};
use crate::error::MpiError;

/// How much of a stream may be sent and not read. A window of the log fits.
const WINDOW_BYTES: usize = 2 << 20;

/// The longest message. No other thread can use MPI while a message is copied and sent.
const MESSAGE_BYTES: usize = 128 << 10;

/// How many receives are started before the node gets its turn.
const MESSAGES_AN_ITERATION: usize = 256;

/// How many calls may wait to be accepted, as on a socket.
const WAITING_MAX: usize = 1_024;

static STATE: Mutex<State> = Mutex::new(State::Unused);

/// Whether there is an exchange.
#[derive(Debug)]
enum State {
    Unused,
    Used(Exchange),
    /// MPI was finalised.
    Over,
}

/// The streams and ports of this process.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) job: Job,
    /// Incoming messages, in the order in which their receives began: sender's rank, tag, transfer.
    arriving: Vec<(u32, i32, Transfer)>,
    leaving: Vec<Transfer>,
    pub(super) ports: HashMap<u16, Port>,
    pub(super) streams: HashMap<u64, Stream>,
    newest: u64,
    /// The port of the node that is driving the exchange right now.
    driver: Option<u16>,
}

/// A port on which a node accepts streams.
#[derive(Debug, Default)]
pub(super) struct Port {
    /// Ends the sleep of the node's listener.
    pub(super) waker: Option<Arc<Waker>>,
    /// The token of the event for an incoming call.
    pub(super) token: Option<Token>,
    pub(super) waiting: VecDeque<u64>,
    pub(super) ready: Vec<Ready>,
}

/// One end of a stream.
#[derive(Debug)]
pub(super) struct Stream {
    /// The process at the other end.
    rank: u32,
    tag: i32,
    /// The port of the node that owns the stream.
    port: u16,
    /// The stream's id at the other end, once the call is accepted.
    peer: Option<u64>,
    pub(super) token: Option<Token>,
    /// Received messages, and how much of the first has been read.
    arrived: VecDeque<Vec<u8>>,
    first_read: usize,
    unread_bytes: usize,
    /// Bytes read that have not been reported to the other end.
    untold_bytes: usize,
    /// How much may be sent.
    room_bytes: usize,
    /// A write found no room.
    is_held: bool,
    /// The other end sends nothing more.
    has_ended: bool,
    /// The other end no longer reads either.
    is_gone: bool,
}

/// Runs `act` on the exchange, which is created on first use.
pub(super) fn with<T>(
    act: impl FnOnce(&mut Exchange) -> Result<T, MpiError>,
) -> Result<T, MpiError> {
    let mut state = STATE.lock();
    if let State::Unused = *state {
        *state = State::Used(Exchange::new(Job::enter()?));
    }
    match &mut *state {
        State::Used(exchange) => act(exchange),
        State::Unused | State::Over => Err(MpiError::Finalized),
    }
}

/// Stops all use of MPI. Waits for a thread that is using the exchange.
pub(super) fn end() {
    *STATE.lock() = State::Over;
}

impl Exchange {
    fn new(job: Job) -> Self {
        Self {
            job,
            arriving: Vec::new(),
            leaving: Vec::new(),
            ports: HashMap::new(),
            streams: HashMap::new(),
            newest: 0,
            driver: None,
        }
    }

    /// Lets MPI make progress, and handles the messages for all nodes of this process. True if the
    /// node on this port has events, or is gone.
    pub(super) fn iterate(&mut self, port: u16) -> Result<bool, MpiError> {
        self.driver = Some(port);
        let heard = self.hear();
        self.driver = None;
        heard?;
        Ok(self.ports.get(&port).is_none_or(|port| !port.ready.is_empty()))
    }

    fn hear(&mut self) -> Result<(), MpiError> {
        for mut transfer in std::mem::take(&mut self.leaving) {
            if !transfer.is_complete()? {
                self.leaving.push(transfer);
            }
        }
        for _ in 0..MESSAGES_AN_ITERATION {
            let Some(message) = self.job.receive()? else { break };
            self.arriving.push(message);
        }
        let mut held: Vec<(u32, i32)> = Vec::new();
        for (from, tag, mut transfer) in std::mem::take(&mut self.arriving) {
            let is_held = held.contains(&(from, tag))
                || !transfer.is_complete()?
                || held.iter().any(|(other, _)| *other == from) && Head::is_end(transfer.bytes());
            if is_held {
                held.push((from, tag));
                self.arriving.push((from, tag, transfer));
                continue;
            }
            self.heard(from, tag, transfer.into_bytes())?;
        }
        Ok(())
    }

    fn heard(&mut self, from: u32, tag: i32, bytes: Vec<u8>) -> Result<(), MpiError> {
        let head = match Head::decode(&bytes) {
            Ok(head) => head,
            Err(malformed) => {
                warn!(from, what = malformed.what, "ignored an invalid MPI message");
                return Ok(());
            }
        };
        if head.kind == Kind::Call {
            return self.called(from, tag, head);
        }
        let known = self.streams.get_mut(&head.to).filter(|stream| stream.rank == from);
        let Some(stream) = known else {
            // The stream was closed before the call was accepted, so the other end does not know
            // yet.
            let is_late = head.kind == Kind::Answer;
            return if is_late {
                self.tell(from, tag, Kind::Closed, head.value, 0)
            } else {
                Ok(())
            };
        };
        let (mut is_writable, mut is_ending) = (false, false);
        match head.kind {
            Kind::Call => {}
            Kind::Answer => {
                stream.peer = Some(head.value);
                is_writable = true;
            }
            Kind::Data => {
                let length = bytes.len() - HEAD_BYTES;
                if stream.unread_bytes + stream.untold_bytes + length > WINDOW_BYTES {
                    warn!(from, "closed an MPI stream: the sender exceeded the receive buffer");
                    (stream.has_ended, is_ending) = (true, true);
                } else if length > 0 {
                    stream.unread_bytes += length;
                    stream.arrived.push_back(bytes);
                }
            }
            Kind::Read => {
                let read_bytes = usize::try_from(head.value).unwrap_or(usize::MAX);
                stream.room_bytes = stream.room_bytes.saturating_add(read_bytes).min(WINDOW_BYTES);
                is_writable = std::mem::take(&mut stream.is_held);
                if !is_writable {
                    return Ok(());
                }
            }
            Kind::Finished => (stream.has_ended, is_ending) = (true, true),
            Kind::Closed => {
                (stream.has_ended, stream.is_gone) = (true, true);
                (is_writable, is_ending) = (true, true);
            }
        }
        if let Some(token) = stream.token {
            let port = stream.port;
            self.notify(port, Ready { token, is_writable, is_ending });
        }
        Ok(())
    }

    /// Handles a call to a port. The call is accepted at once, as an operating system would do.
    fn called(&mut self, from: u32, tag: i32, head: Head) -> Result<(), MpiError> {
        let number = u16::try_from(head.to).ok();
        let free = number.and_then(|number| Some((number, self.ports.get(&number)?)));
        let free = free.filter(|(_, port)| port.waiting.len() < WAITING_MAX);
        let Some((number, token)) = free.map(|(number, port)| (number, port.token)) else {
            return self.tell(from, tag, Kind::Closed, head.value, 0);
        };
        let id = self.add(from, tag, number, Some(head.value));
        self.ports.get_mut(&number).expect("looked up above").waiting.push_back(id);
        if let Some(token) = token {
            self.notify(number, Ready { token, is_writable: false, is_ending: false });
        }
        self.tell(from, tag, Kind::Answer, head.value, id)
    }

    /// Tells a node that something is ready.
    pub(super) fn notify(&mut self, port: u16, ready: Ready) {
        let drives = self.driver == Some(port);
        let Some(port) = self.ports.get_mut(&port) else { return };
        if let Some(known) = port.ready.iter_mut().find(|known| known.token == ready.token) {
            known.is_writable |= ready.is_writable;
            known.is_ending |= ready.is_ending;
            return;
        }
        if let Some(waker) = port.waker.as_ref().filter(|_| !drives && port.ready.is_empty()) {
            let _ = waker.wake(); // without it the listener looks a moment later
        }
        port.ready.push(ready);
    }

    fn add(&mut self, rank: u32, tag: i32, port: u16, peer: Option<u64>) -> u64 {
        self.newest += 1;
        let stream = Stream {
            rank,
            tag,
            port,
            peer,
            token: None,
            arrived: VecDeque::new(),
            first_read: 0,
            unread_bytes: 0,
            untold_bytes: 0,
            room_bytes: WINDOW_BYTES,
            is_held: false,
            has_ended: false,
            is_gone: false,
        };
        self.streams.insert(self.newest, stream);
        self.newest
    }

    /// Calls a node for a stream that belongs to the node at `port`.
    pub(super) fn call(
        &mut self,
        port: u16,
        (rank, to): (u32, u16),
        tag: i32,
    ) -> Result<u64, MpiError> {
        if rank >= self.job.size {
            return Err(MpiError::NoSuchRank { rank, size: self.job.size });
        }
        let id = self.add(rank, tag, port, None);
        self.tell(rank, tag, Kind::Call, to.into(), id)?;
        Ok(id)
    }

    /// Sends as much as there is room for; 0 if there is none. Bytes for a closed end are dropped,
    /// as on a socket: the owner should read that end's last messages before it notices the close.
    pub(super) fn write(&mut self, id: u64, slices: &[IoSlice<'_>]) -> Result<usize, MpiError> {
        let stream = self.streams.get_mut(&id).expect("there until its owner closes it");
        let Some(to) = stream.peer else { return Ok(0) };
        let wanted: usize = slices.iter().map(|slice| slice.len()).sum();
        if stream.is_gone {
            return Ok(wanted);
        }
        let count = wanted.min(stream.room_bytes).min(MESSAGE_BYTES);
        if count == 0 {
            stream.is_held = true;
            return Ok(0);
        }
        stream.room_bytes -= count;
        let mut bytes = Head { kind: Kind::Data, to, value: 0 }.encode(count);
        for slice in slices {
            let left = HEAD_BYTES + count - bytes.len();
            bytes.extend_from_slice(&slice[..slice.len().min(left)]);
        }
        let (rank, tag) = (stream.rank, stream.tag);
        self.send(rank, tag, bytes)?;
        Ok(count)
    }

    /// Reads the received bytes; 0 if there are none.
    pub(super) fn read(&mut self, id: u64, into: &mut [u8]) -> Result<usize, MpiError> {
        let stream = self.streams.get_mut(&id).expect("there until its owner closes it");
        let mut filled = 0;
        while let Some(first) = stream.arrived.front() {
            let rest = &first[HEAD_BYTES + stream.first_read..];
            let count = rest.len().min(into.len() - filled);
            into[filled..filled + count].copy_from_slice(&rest[..count]);
            filled += count;
            stream.first_read += count;
            if count < rest.len() {
                break;
            }
            stream.arrived.pop_front();
            stream.first_read = 0;
        }
        stream.unread_bytes -= filled;
        stream.untold_bytes += filled;
        let (rank, tag, peer) = (stream.rank, stream.tag, stream.peer);
        let told = peer.filter(|_| stream.untold_bytes >= WINDOW_BYTES / 2 && !stream.is_gone);
        if let Some(peer) = told {
            let read_bytes = std::mem::take(&mut stream.untold_bytes);
            self.tell(rank, tag, Kind::Read, peer, read_bytes as u64)?;
        }
        Ok(filled)
    }

    /// Tells the other end that nothing more will be sent. With `is_closed`, nothing more will be
    /// read either, and the stream is removed.
    pub(super) fn end(&mut self, id: u64, is_closed: bool) -> Result<(), MpiError> {
        let stream = &self.streams[&id];
        let (rank, tag) = (stream.rank, stream.tag);
        let peer = stream.peer.filter(|_| !stream.is_gone);
        if is_closed {
            self.streams.remove(&id);
        }
        let kind = if is_closed { Kind::Closed } else { Kind::Finished };
        peer.map_or(Ok(()), |peer| self.tell(rank, tag, kind, peer, 0))
    }

    fn tell(
        &mut self,
        rank: u32,
        tag: i32,
        kind: Kind,
        to: u64,
        value: u64,
    ) -> Result<(), MpiError> {
        self.send(rank, tag, Head { kind, to, value }.encode(0))
    }

    fn send(&mut self, rank: u32, tag: i32, bytes: Vec<u8>) -> Result<(), MpiError> {
        let mut transfer = self.job.send(rank, tag, bytes)?;
        if !transfer.is_complete()? {
            self.leaving.push(transfer);
        }
        Ok(())
    }
}

impl Stream {
    /// Whether the other end accepted the call: `None` if it refused.
    pub(super) fn is_taken(&self) -> Option<bool> {
        (self.peer.is_some() || !self.is_gone).then_some(self.peer.is_some())
    }

    /// Whether nothing more will come.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended && self.arrived.is_empty()
    }

    /// The first readiness event for the stream's owner, if the call has been accepted or refused
    /// already.
    pub(super) fn readiness(&self, token: Token) -> Option<Ready> {
        let ready = Ready { token, is_writable: true, is_ending: self.has_ended };
        (self.peer.is_some() || self.is_gone).then_some(ready)
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }
}
