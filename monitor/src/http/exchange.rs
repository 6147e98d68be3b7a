//! One connection: one request and one reply, without ever blocking.

use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::time::Instant;

use mio::net::TcpStream;
use quorate::forks::{Sending, Unshared};

use super::reply::Reply;
use super::request::{HEAD_BYTES_MAX, Route, Site};
use crate::net::unless_blocked;

/// Closing a socket with unread input can destroy its reply, so this much input is thrown away.
const INPUT_BYTES_MAX: usize = 64 << 10;

pub(super) struct Exchange<Q> {
    _unshared: Unshared,
    stream: TcpStream,
    pub(super) accepted: Instant,
    head: Vec<u8>,
    input_bytes: usize,
    has_hung_up: bool,
    stage: Stage<Q>,
}

enum Stage<Q> {
    Reading,
    Asked(Q),
    Writing(Vec<u8>),
    Written,
}

impl<Q: Copy> Exchange<Q> {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self {
            _unshared: Unshared::new(&stream),
            stream,
            accepted: Instant::now(),
            head: Vec::new(),
            input_bytes: 0,
            has_hung_up: false,
            stage: Stage::Reading,
        }
    }

    /// The question that waits for facts.
    pub(super) fn question(&self) -> Option<Q> {
        if let Stage::Asked(question) = self.stage { Some(question) } else { None }
    }

    /// The memory of a reply that its reader has not taken yet.
    pub(super) fn reply_bytes(&self) -> usize {
        if let Stage::Writing(bytes) = &self.stage { bytes.capacity() } else { 0 }
    }

    pub(super) fn reply(&mut self, reply: &Reply) {
        self.stage = Stage::Writing(reply.bytes(!self.head.starts_with(b"HEAD ")));
    }

    /// Reads and writes as far as the socket allows. Returns whether the connection stays open.
    pub(super) fn advance(&mut self, site: &Site<Q>) -> io::Result<bool> {
        let mut buffer = [0; 4096];
        while !self.has_hung_up {
            let Some(count) = unless_blocked(|| self.stream.read(&mut buffer))? else { break };
            self.head.extend(&buffer[..count.min(HEAD_BYTES_MAX - self.head.len())]);
            self.input_bytes += count;
            self.has_hung_up = count == 0 || self.input_bytes > INPUT_BYTES_MAX;
        }
        if matches!(self.stage, Stage::Reading) && !self.head.is_empty() {
            match site.read(&self.head) {
                Some(Route::Ask(question)) => self.stage = Stage::Asked(question),
                Some(Route::Reply(reply)) => self.reply(&reply),
                None => {}
            }
        }
        while let Stage::Writing(bytes) = &mut self.stage {
            let Some(count) = unless_blocked(|| Sending(&self.stream).write(bytes))? else { break };
            bytes.drain(..count);
            if bytes.is_empty() {
                self.stream.shutdown(Shutdown::Write)?;
                self.stage = Stage::Written;
            }
        }
        Ok(!self.has_hung_up || matches!(self.stage, Stage::Asked(_) | Stage::Writing(_)))
    }
}
