//! One connection at the arbiter: its bytes, and the handshake that decides whether it is a node's.
//! It knows no records.

use std::io;
use std::time::Instant;

use quorate_schema::bytes::Reader;

use super::params::Admission;
use super::wire::{self, PAYLOAD_BYTES_MAX, Verdict};
use crate::secret::{Called, Greeting};
use crate::tls::{Tls, Who};
use crate::transport::Stream;
use crate::wire::{Incoming, Kind, decode_proofs};

/// Only a caller that asks without reading gets there.
const UNSENT_BYTES_MAX: usize = 80 << 10;

#[derive(Debug)]
pub(super) enum State {
    AwaitHello,
    AwaitProof(Box<Called>),
    /// A node, which may send a request.
    Idle,
    /// A node whose swap is with the writer.
    Swapping,
    /// Its input is discarded until it hangs up, since a reset could overtake the refusal.
    Refused,
}

pub(super) struct Connection {
    pub(super) stream: Stream,
    incoming: Incoming,
    unsent: Vec<u8>,
    pub(super) state: State,
    /// The time of its last request, or else of its start.
    pub(super) since: Instant,
    /// The credentials that judged it have been replaced.
    pub(super) is_outdated: bool,
}

impl Connection {
    pub(super) fn new(mut stream: Stream, admission: &mut Admission) -> io::Result<Self> {
        if !admission.takes_all_users {
            stream.check_user()?;
        }
        if let Some(tls) = &mut admission.tls {
            stream = stream.secured(tls.accept()?);
        }
        Ok(Self {
            stream,
            incoming: Incoming::new(),
            unsent: Vec::new(),
            state: State::AwaitHello,
            since: Instant::now(),
            is_outdated: false,
        })
    }

    pub(super) fn is_admitted(&self) -> bool {
        matches!(self.state, State::Idle | State::Swapping)
    }

    /// Reads once. False if nothing was there.
    pub(super) fn read(&mut self, scratch: &mut [u8]) -> io::Result<bool> {
        if matches!(self.state, State::Refused) {
            return self.stream.discard(scratch);
        }
        let Some(count) = self.stream.read(scratch)? else { return Ok(false) };
        self.incoming.feed(&scratch[..count]);
        Ok(true)
    }

    pub(super) fn next_frame(&mut self) -> io::Result<Option<(Kind, Vec<u8>)>> {
        let limit = if self.is_admitted() { wire::PROBE_BYTES } else { PAYLOAD_BYTES_MAX };
        let frame = self.incoming.next_frame(limit).map_err(|error| {
            io::Error::other(format!(
                "invalid frame ({error}). Check that both sides use TLS or neither does"
            ))
        })?;
        let frame = frame.map(|(header, payload)| (header.kind, payload.to_vec()));
        self.incoming.shrink_to(0);
        Ok(frame)
    }

    /// Queues a frame; it leaves with [`Connection::flush`].
    pub(super) fn send(&mut self, kind: Kind, payload: &[u8]) {
        self.unsent.extend(wire::frame(kind, payload));
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.stream.write(&mut self.unsent)?;
        if self.unsent.is_empty() {
            self.unsent = Vec::new();
        } else if self.unsent.len() > UNSENT_BYTES_MAX {
            return Err(io::Error::other("the client is not reading its replies"));
        }
        Ok(())
    }

    /// Sends the refusal that is queued, and nothing after it.
    pub(super) fn refuse(&mut self) -> io::Result<()> {
        self.state = State::Refused;
        self.incoming = Incoming::new();
        self.flush()?;
        self.stream.finish();
        Ok(())
    }

    /// Handles a frame of the handshake. Returns the verdict once that is queued.
    pub(super) fn greet(
        &mut self,
        kind: Kind,
        payload: &[u8],
        admission: &Admission,
        has_room: bool,
    ) -> Option<Verdict> {
        let welcome = if has_room { Verdict::Welcome } else { Verdict::Full };
        let greeting = if let State::AwaitProof(called) = &mut self.state {
            let proofs = decode_proofs(&mut Reader::new(payload)).unwrap_or_default();
            let is_convinced = kind == Kind::Proof && called.is_convinced(&proofs);
            let mut greeting = if is_convinced { welcome } else { Verdict::NoSecret }.encode();
            greeting.extend(called.seal(&greeting).into_iter().flatten());
            greeting
        } else {
            let verdict = match wire::decode_hello(kind, payload) {
                None => Verdict::OtherProtocol,
                Some(_) if !self.is_certified(admission.tls.as_ref()) => Verdict::NoNode,
                Some(hello) => match admission.secrets.greet(hello.offer, payload) {
                    Greeting::Welcome => welcome,
                    Greeting::Refuse => Verdict::NoSecret,
                    Greeting::Challenge(random, called) => {
                        self.state = State::AwaitProof(called);
                        self.send(Kind::Challenge, &random.to_le_bytes());
                        return None;
                    }
                },
            };
            verdict.encode()
        };
        self.send(Kind::Ping, &greeting);
        Some(Verdict::decode(&greeting))
    }

    /// Whether its certificate is a node's. Always true without mutual TLS.
    fn is_certified(&self, tls: Option<&Tls>) -> bool {
        let shown = self.stream.chain().first();
        !tls.is_some_and(Tls::is_mutual) || shown.is_some_and(|it| Who::AnyNode.is_named_by(it))
    }
}
