//! The command's end of the service: it sends an order in numbered pieces, and waits for the reply.
//!
//! It repeats a request that got no answer, which the numbers make safe. It never repeats an order.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use quorate::{CallError, CommitError, Database};

use super::SERVICE;
use super::wire::{self, Answer, Numbered, Order, PIECE_BYTES, Part, Reply, Request};

/// The time between two looks for Ctrl-C, and before a request is sent again.
const LOOK: Duration = Duration::from_millis(50);

/// A client's way to its session at the node.
pub(crate) struct Link<'d> {
    database: &'d Database,
    /// How long the node may be silent, or have no thread for an order.
    limit: Duration,
    /// That of the newest request.
    pub(super) number: u64,
}

/// Why an order has no reply. The session is lost with it.
#[derive(Debug)]
pub(crate) enum Loss {
    /// The node has no such session. Another one can be opened.
    Gone {
        why: String,
        /// The order was never obeyed.
        is_certain: bool,
    },
    /// The guest has moved to a node that runs no statements.
    NoService,
    /// No node answered in time, or the user would not wait.
    Silence(String),
    /// Trying again would not help, as after a revocation.
    Refusal(String),
}

struct Unpark(Thread);

/// The only classes that this client may read, or none for all. It fails if the node runs no
/// statements.
pub(crate) fn greet(database: &Database, limit: Duration) -> Result<Option<Vec<String>>, Loss> {
    let hello = wire::encode(&Request::Hello, &[]);
    let answer = database.ask_service(SERVICE, &hello, limit).wait().map_err(Loss::from)?;
    match wire::decode(&answer.bytes) {
        Some((Answer::Welcome(classes), _)) => Ok(classes),
        _ => Err(Loss::senseless()),
    }
}

impl<'d> Link<'d> {
    pub(crate) fn new(database: &'d Database, limit: Duration) -> Link<'d> {
        Link { database, limit, number: 0 }
    }

    /// Has an order obeyed, and returns the reply with its rows. `may_open` allows a new session.
    /// Once `is_cancelled` is true, the node is asked to interrupt it.
    pub(crate) fn exchange(
        &mut self,
        order: &Order,
        text: &str,
        may_open: bool,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(Reply, Vec<u8>), Loss> {
        self.exchange_bytes(order, text.as_bytes(), may_open, is_cancelled)
    }

    /// As [`Link::exchange`], for an order whose tail is no statement.
    pub(crate) fn exchange_bytes(
        &mut self,
        order: &Order,
        tail: &[u8],
        may_open: bool,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(Reply, Vec<u8>), Loss> {
        let order = wire::encode(order, tail);
        let reply = self.exchange_pieces(&order, may_open, is_cancelled).and_then(|mut message| {
            let (reply, rows) = wire::decode(&message).ok_or_else(Loss::senseless)?;
            message.drain(..message.len() - rows.len());
            Ok((reply, message))
        });
        // The node may still have the session. After a gap in the numbers it does not use it.
        reply.inspect_err(|_| self.number += 1)
    }

    fn exchange_pieces(
        &mut self,
        order: &[u8],
        may_open: bool,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>, Loss> {
        let mut pieces = order.chunks(PIECE_BYTES).peekable();
        let mut reply = Vec::new();
        let mut is_first = true;
        loop {
            let (part, piece) = match pieces.next() {
                Some(piece) if pieces.peek().is_some() => (Part::Piece, piece),
                Some(piece) => (Part::LastPiece, piece),
                None => (Part::More, &[][..]),
            };
            self.number += 1;
            let numbered = Numbered {
                number: self.number,
                may_open: std::mem::take(&mut is_first) && may_open,
                limit_ms: u32::try_from(self.limit.as_millis()).unwrap_or(u32::MAX),
                part,
            };
            let answer =
                self.ask(&wire::encode(&Request::Numbered(numbered), piece), is_cancelled)?;
            match wire::decode(&answer) {
                Some((Answer::Taken, _)) if part == Part::Piece => {}
                Some((Answer::Piece { is_last }, piece)) if part != Part::Piece => {
                    reply.extend_from_slice(piece);
                    if is_last {
                        return Ok(reply);
                    }
                }
                Some((Answer::Gone { why, is_certain }, _)) => {
                    return Err(Loss::Gone { why, is_certain: is_certain && part != Part::More });
                }
                Some((Answer::Broken(why), _)) => return Err(Loss::Refusal(why)),
                _ => return Err(Loss::senseless()),
            }
        }
    }

    /// Sends a request until it has an answer other than [`Answer::Working`].
    fn ask(&self, request: &[u8], is_cancelled: &dyn Fn() -> bool) -> Result<Vec<u8>, Loss> {
        let mut until = Instant::now() + self.limit;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            match self.ask_once(request, left, is_cancelled).map_err(Loss::from) {
                Ok(answer) if matches!(wire::decode(&answer), Some((Answer::Working, _))) => {
                    until = Instant::now() + self.limit;
                }
                // A guest without a node gives up at once, but its node may be back in time.
                Err(Loss::Silence(_)) if Instant::now() + LOOK < until && !is_cancelled() => {
                    thread::sleep(LOOK);
                }
                answer => return answer,
            }
        }
    }

    fn ask_once(
        &self,
        request: &[u8],
        limit: Duration,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Vec<u8>, CallError> {
        let mut answer = pin!(self.database.ask_service(SERVICE, request, limit));
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut cancellation = None;
        loop {
            if let Poll::Ready(answer) = answer.as_mut().poll(&mut Context::from_waker(&waker)) {
                return answer.map(|answer| answer.bytes);
            }
            if cancellation.is_none() && is_cancelled() {
                let cancel = wire::encode(&Request::Cancel(self.number), &[]);
                cancellation = Some(self.database.ask_service(SERVICE, &cancel, limit));
            }
            thread::park_timeout(LOOK);
        }
    }
}

impl Loss {
    fn senseless() -> Loss {
        Loss::Refusal("invalid response from the node".to_owned())
    }
}

impl From<CallError> for Loss {
    fn from(error: CallError) -> Loss {
        match error {
            CallError::UnknownProcedure { .. } | CallError::Refused { .. } => Loss::NoService,
            CallError::NoQuorum { reason } => Loss::Silence(reason),
            CallError::Stopped | CallError::Busy { .. } => {
                Loss::Silence("the node did not accept the request".to_owned())
            }
            CallError::Commit(CommitError::Denied { reason }) => Loss::Refusal(reason),
            other => Loss::Refusal(other.to_string()),
        }
    }
}

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
