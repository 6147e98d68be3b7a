//! The bytes that a client has sent, cut into requests within the server's limits.
//!
//! A limit on requests under way never closes a connection: the inbox stalls, the server stops
//! reading the socket, and TCP holds the client back.

use std::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

use super::watches::WATCHED_BYTES_MAX;
use crate::options::ServerOptions;
use crate::wire::jute::Reader;
use crate::wire::op;

/// The longest first frame.
const CONNECT_BYTES_MAX: usize = 1 << 10;

/// A longer request counts against the limit that all large requests share, and needs a login if
/// the server demands one.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// The most requests of one connection that are under way.
const QUEUE_MAX: usize = 1024;

/// While other clients wait for its room, a large request must arrive at 1 MB/s after one second.
const HEAD_START_MS: u64 = 1000;
const BYTES_PER_MS_MIN: u64 = 1000;

/// The requests under way of all connections.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) requests: usize,
    pub(super) large_bytes: usize,
}

/// The place where a request is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Leader,
    Here,
    /// A small read. Between two writes it travels with them, because they may share a batch, and
    /// then no snapshot shows the state between them.
    Either,
    /// The request was too long, and its bytes were thrown away.
    Nowhere,
}

/// A request that waits for its reply.
pub(super) struct Queued {
    pub(super) xid: i32,
    pub(super) op: i32,
    /// The operation and its body.
    pub(super) bytes: Bytes,
    pub(super) route: Route,
    pub(super) arrived_ms: u64,
    large_bytes: usize,
}

/// The beginning of a connection.
pub(super) enum Opening {
    Connect(Bytes),
    /// Four bytes that are no length of a connect request.
    Word([u8; 4]),
}

#[derive(Default)]
pub(super) struct Inbox {
    bytes: BytesMut,
    pub(super) queue: VecDeque<Queued>,
    /// The share of the common limit that the incomplete frame holds.
    reserved: usize,
    reserved_ms: u64,
    /// The rest of a request that is too long.
    to_skip: usize,
    /// The next frame waits for room.
    pub(super) is_stalled: bool,
}

impl Inbox {
    pub(super) fn receive(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn opening(&mut self) -> Option<Opening> {
        let head = *self.bytes.first_chunk()?;
        let length = u32::from_be_bytes(head) as usize;
        if length > CONNECT_BYTES_MAX {
            return Some(Opening::Word(head));
        }
        (self.bytes.len() >= 4 + length)
            .then(|| Opening::Connect(self.bytes.split_to(4 + length).freeze().slice(4..)))
    }

    /// Queues the complete requests for which there is room, and returns their number. The error
    /// is a length that ends the connection.
    pub(super) fn cut(
        &mut self,
        load: &mut Load,
        options: &ServerOptions,
        is_logged_in: bool,
        now_ms: u64,
    ) -> Result<usize, i32> {
        let before = self.queue.len();
        self.is_stalled = false;
        while let Some(request) = self.next(load, options, is_logged_in, now_ms)? {
            load.requests += 1;
            self.queue.push_back(request);
        }
        if self.bytes.is_empty() {
            self.bytes = BytesMut::new(); // an idle connection holds no buffer
        }
        Ok(self.queue.len() - before)
    }

    fn next(
        &mut self,
        load: &mut Load,
        options: &ServerOptions,
        is_logged_in: bool,
        arrived_ms: u64,
    ) -> Result<Option<Queued>, i32> {
        let skipped = self.to_skip.min(self.bytes.len());
        self.bytes.advance(skipped);
        self.to_skip -= skipped;
        let mut head = Reader(&self.bytes);
        let Ok(announced) = head.int() else { return Ok(None) };
        // Before the login requests come one by one, since each may change the limits of the next.
        let is_crowded = self.queue.len() >= QUEUE_MAX || load.requests >= options.max_outstanding;
        if !self.queue.is_empty() && (is_crowded || !is_logged_in) {
            self.is_stalled = true;
            return Ok(None);
        }
        let length = usize::try_from(announced).ok().filter(|it| *it >= 8).ok_or(announced)?;
        if !is_logged_in && length > SMALL_BYTES_MAX
            || !options.refuses_large_requests && length > WATCHED_BYTES_MAX
        {
            return Err(announced);
        }
        let (Ok(xid), Ok(op)) = (head.int(), head.int()) else { return Ok(None) };
        let is_return = matches!(op, op::SET_WATCHES | op::SET_WATCHES2);
        if length > if is_return { WATCHED_BYTES_MAX } else { options.max_request_bytes } {
            self.to_skip = options.refuses_large_requests.then_some(4 + length).ok_or(announced)?;
            let (bytes, route) = (Bytes::new(), Route::Nowhere);
            return Ok(Some(Queued { xid, op, bytes, route, arrived_ms, large_bytes: 0 }));
        }
        if length > SMALL_BYTES_MAX && self.reserved == 0 {
            if load.large_bytes > 0 && load.large_bytes + length > options.max_large_request_bytes {
                self.is_stalled = true;
                return Ok(None);
            }
            load.large_bytes += length;
            (self.reserved, self.reserved_ms) = (length, arrived_ms);
        }
        if self.bytes.len() < 4 + length {
            return Ok(None);
        }
        self.bytes.advance(8);
        let bytes = self.bytes.split_to(length - 4).freeze();
        if self.reserved > 0 && self.bytes.len() < length {
            self.bytes = BytesMut::from(&self.bytes[..]); // the rest must not keep the large buffer
        }
        let (route, large_bytes) = (route(op, &bytes[4..]), std::mem::take(&mut self.reserved));
        Ok(Some(Queued { xid, op, bytes, route, arrived_ms, large_bytes }))
    }

    /// Whether the client holds room for a large request that it does not send.
    pub(super) fn is_dawdling(&self, now_ms: u64) -> bool {
        let allowed_ms = HEAD_START_MS + self.bytes.len() as u64 / BYTES_PER_MS_MIN;
        self.reserved > 0 && !self.is_stalled && now_ms - self.reserved_ms > allowed_ms
    }

    /// The server has not read for so long.
    pub(super) fn pardon(&mut self, pause_ms: u64, now_ms: u64) {
        self.reserved_ms = now_ms.min(self.reserved_ms + pause_ms);
    }

    pub(super) fn pop(&mut self, load: &mut Load) -> Option<Queued> {
        let request = self.queue.pop_front()?;
        load.requests -= 1;
        load.large_bytes -= request.large_bytes;
        Some(request)
    }

    pub(super) fn clear(&mut self, load: &mut Load) {
        while self.pop(load).is_some() {}
        load.large_bytes -= std::mem::take(self).reserved;
    }
}

fn route(op: i32, body: &[u8]) -> Route {
    let mut body = Reader(body);
    match op {
        op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => Route::Leader,
        op::DELETE | op::SET_DATA | op::SET_ACL | op::CHECK | op::MULTI => Route::Leader,
        op::SYNC | op::CLOSE => Route::Leader,
        op::EXISTS | op::GET_DATA if body.bytes().and(body.bool()) == Ok(false) => Route::Either,
        op::PING => Route::Either,
        _ => Route::Here,
    }
}
