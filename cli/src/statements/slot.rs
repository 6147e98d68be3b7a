//! The node's end of one client's requests: their numbers, the pieces, and the last answer.
//!
//! It runs nothing and takes no lock. The pool keeps a slot for a while after its session ends,
//! so that a client that comes back learns how its last order went.

use std::sync::Arc;
use std::time::Instant;

use quorate::{Client, ServiceRequest};

use super::runner::{Runner, Signals};
use super::timer::Timers;
use super::wire::{self, Answer, PIECE_BYTES};

/// Invariant: while `is_busy`, a job has the runner, and the request `number` has no answer yet.
pub(super) struct Slot {
    /// Its rights when the session began.
    client: Client,
    pub(super) signals: Arc<Signals>,
    /// None while it works, and after the end.
    pub(super) runner: Option<Runner>,
    pub(super) is_busy: bool,
    /// The number of the newest request that was taken.
    pub(super) number: u64,
    /// The time of that request or of its answer, or of the session's end.
    pub(super) used_at: Instant,
    /// Since when it has worked or had a cursor without a break.
    pub(super) reads_since: Option<Instant>,
    answer: Vec<u8>,
    /// The request that waits for the job, and the time at which it came.
    waiting: Option<(ServiceRequest, Instant)>,
    /// The pieces of the next order so far. None if it is too long.
    order: Option<Vec<u8>>,
    /// The last reply, and how much of it was sent.
    reply: Vec<u8>,
    sent_bytes: usize,
}

impl Slot {
    /// A slot for the request `number`, which the caller goes on to take.
    pub(super) fn new(
        database: quorate::Database,
        client: &Client,
        timers: &Arc<Timers>,
        number: u64,
    ) -> Slot {
        let signals = Arc::<Signals>::default();
        let timer = timers.add(client.name.clone());
        Slot {
            client: client.clone(),
            runner: Some(Runner::new(database, client.clone(), Arc::clone(&signals), timer)),
            signals,
            is_busy: false,
            number,
            used_at: Instant::now(),
            reads_since: None,
            answer: Vec::new(),
            waiting: None,
            order: Some(Vec::new()),
            reply: Vec::new(),
            sent_bytes: 0,
        }
    }

    /// False if a client has come back with another certificate or secret.
    pub(super) fn is_for(&self, client: &Client) -> bool {
        self.client.role == client.role
            && self.client.classes == client.classes
            && self.client.serial == client.serial
    }

    pub(super) fn has_ended(&self) -> bool {
        self.signals.ended.get().is_some()
    }

    /// The bytes of an order that is not complete.
    pub(super) fn order_bytes(&self) -> usize {
        self.order.as_ref().map_or(0, Vec::len)
    }

    /// True between the pieces of an order or of a reply.
    pub(super) fn is_in_message(&self) -> bool {
        self.order_bytes() > 0 || !self.reply.is_empty()
    }

    /// Adds a piece to the next order, or gives that up if there is no room.
    pub(super) fn append(&mut self, piece: &[u8], has_room: bool) {
        self.order.take_if(|_| !has_room);
        self.order.iter_mut().for_each(|order| order.extend_from_slice(piece));
    }

    pub(super) fn take_order(&mut self) -> Option<Vec<u8>> {
        self.order.replace(Vec::new())
    }

    /// Answers the request `number`, which may have come before, now or when its job is done.
    pub(super) fn answer_when_done(&mut self, request: ServiceRequest) {
        if self.is_busy {
            self.reassure();
            self.waiting = Some((request, Instant::now()));
        } else {
            request.answer(self.answer.clone());
        }
    }

    pub(super) fn waits_since(&self) -> Option<Instant> {
        self.waiting.as_ref().map(|(_, since)| *since)
    }

    /// Tells the waiting request that the node is alive.
    pub(super) fn reassure(&mut self) {
        if let Some((request, _)) = self.waiting.take() {
            request.answer(wire::encode(&Answer::Working, &[]));
        }
    }

    /// Sets the answer to the request `number`.
    pub(super) fn set_answer(&mut self, answer: Vec<u8>) {
        self.is_busy = false;
        self.used_at = Instant::now();
        self.answer = answer;
        if let Some((request, _)) = self.waiting.take() {
            request.answer(self.answer.clone());
        }
    }

    pub(super) fn begin_reply(&mut self, reply: Vec<u8>) {
        self.reply = reply;
        self.sent_bytes = 0;
        self.continue_reply();
    }

    /// Makes the next piece of the reply the answer.
    pub(super) fn continue_reply(&mut self) {
        let rest = &self.reply[self.sent_bytes..];
        let piece = &rest[..rest.len().min(PIECE_BYTES)];
        let is_last = piece.len() == rest.len();
        let answer = wire::encode(&Answer::Piece { is_last }, piece);
        self.sent_bytes += piece.len();
        if is_last || self.has_ended() {
            self.drop_reply();
        }
        self.set_answer(answer);
    }

    /// Ends the session, and interrupts its work. The runner is for a thread of the pool to drop.
    pub(super) fn end(&mut self, why: &'static str) -> Option<Runner> {
        if self.signals.ended.set(why).is_ok() {
            self.used_at = Instant::now();
        }
        self.reads_since = None;
        self.order = None;
        self.drop_reply();
        self.runner.take()
    }

    fn drop_reply(&mut self) {
        self.reply = Vec::new();
        self.sent_bytes = 0;
    }
}
