//! Long messages, which other threads seal and decode.
//!
//! The checksum, the compression and the copy of 64 MiB take up to some hundred milliseconds, in
//! which the listener would send no heartbeat. So each long message gets a thread, one at a time in
//! each direction of a connection. Later messages on that connection wait behind it; pings and the
//! other connections go on. The threads touch no socket, and the listener polls for their results.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;

use quorate_consensus::Ticks;
use quorate_forks::Thread;

use super::Transport;
use crate::wire::{FrameWriter, Kind, LONG_PAYLOAD_BYTES, Outgoing, Part, Stamp};

/// How often the listener looks for results, ms.
pub(super) const LOOK_EVERY_MS: Ticks = 1;

/// The result of work in another thread. Dropping it lets the work end unobserved.
#[derive(Debug)]
pub(super) enum Offloaded<T> {
    Running(JoinHandle<T>),
    /// The system gave no thread, so the work was done at once.
    Done(Box<T>),
}

impl<T: Send + 'static> Offloaded<T> {
    pub(super) fn start<I: Send + 'static>(input: I, work: fn(I) -> T) -> Self {
        // The input is sent once the thread runs: otherwise a failed spawn would drop it.
        let (give, given) = sync_channel(1);
        let run = move || work(given.recv().expect("it is given as soon as this runs"));
        let Ok(running) = Thread::named("quorate-frames").spawn(run) else {
            return Self::Done(Box::new(work(input)));
        };
        give.send(input).expect("the thread waits for it");
        Self::Running(running)
    }

    pub(super) fn is_done(&self) -> bool {
        !matches!(self, Self::Running(running) if !running.is_finished())
    }

    /// Blocks unless the work is done.
    pub(super) fn wait(self) -> T {
        match self {
            Self::Running(running) => running.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Self::Done(result) => *result,
        }
    }
}

/// A message that is encoded, and is not too long to send.
#[derive(Debug)]
pub(super) struct Unsealed {
    pub(super) frame: FrameWriter,
    pub(super) compresses: bool,
    pub(super) stamp: Stamp,
}

impl Unsealed {
    fn seal(mut self) -> Vec<Part> {
        if self.compresses {
            self.frame.compress();
        }
        self.frame.finish(Kind::Message, self.stamp).expect("its length was checked")
    }
}

/// A long message that is being sealed, and the messages behind it.
///
/// Invariants: messages wait only while one is running; `waiting_bytes` is the sum of their
/// payloads.
#[derive(Debug, Default)]
pub(super) struct Sealing {
    running: Option<Offloaded<Vec<Part>>>,
    waiting: VecDeque<Unsealed>,
    waiting_bytes: usize,
}

impl Sealing {
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_none()
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(super) fn push(&mut self, message: Unsealed) {
        if self.is_empty() {
            self.running = Some(Offloaded::start(message, Unsealed::seal));
        } else {
            self.waiting_bytes += message.frame.payload_bytes();
            self.waiting.push_back(message);
        }
    }

    /// Blocks until all messages are in `outgoing`.
    pub(super) fn finish(&mut self, outgoing: &mut Outgoing) {
        while !self.is_empty() {
            self.pass_on(outgoing);
        }
    }

    /// Moves the running message and the short ones behind it to `outgoing`, and starts the next
    /// long one.
    fn pass_on(&mut self, outgoing: &mut Outgoing) {
        let Some(running) = self.running.take() else { return };
        outgoing.push(running.wait());
        let mut sealed_bytes = 0;
        while let Some(next) = self.waiting.pop_front() {
            self.waiting_bytes -= next.frame.payload_bytes();
            sealed_bytes += next.frame.payload_bytes();
            if sealed_bytes >= LONG_PAYLOAD_BYTES {
                return self.push(next);
            }
            outgoing.push(next.seal());
        }
    }
}

impl Transport {
    /// Serves the connections whose long messages are ready.
    pub(super) fn collect_offloaded(&mut self) {
        for (token, connection) in
            self.connections.iter_mut().filter(|it| it.1.has_offloaded_work())
        {
            if connection.sealing.running.as_ref().is_some_and(Offloaded::is_done) {
                connection.sealing.pass_on(&mut connection.outgoing);
                self.unwritten.push(*token);
            }
            if let Some(decoding) = &connection.decoding {
                connection.heard = self.now; // the silence is this node's own
                self.unread.extend(decoding.is_done().then_some(*token));
            }
        }
    }
}
