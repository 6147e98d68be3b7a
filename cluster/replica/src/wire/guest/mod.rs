//! The messages between a guest and its node, in frames of [`Kind::Guest`](super::Kind::Guest).
//!
//! ```text
//!   guest                                     node
//!   admin hello with READS_GUESTS  ------->   checks as for any operator
//!                                  <-------   welcome with READS_GUESTS, or a refusal
//!   Visit                          ------->
//!                                  <-------   Admitted, or UnknownClass, or Unable
//!                                  <-------   Image, Piece ..., then Commit, Reached, Renewed ...
//!   Ping, Ask, Heard               ------->   (a new Image may begin at any time)
//!                                  <-------   Pong, Answer
//! ```
//!
//! After a hello and a welcome with `WANTS_BACKUP`, `Admitted` is followed by the bytes of a backup
//! in `Piece`s and by `Reached`, or by `Unable`. The guest sends a `Ping` once it has stored them.
//! An empty last `Piece` says that the node's data directory is encrypted.
//!
//! Decoding trusts nothing: it allocates no more than the payload justifies, lists have limits, and
//! text for people is made printable. Schemas, images and write sets are checked by their readers.

mod answer;
#[cfg(test)]
pub(super) mod tests;
pub mod worker;

use std::sync::Arc;

use quorate_engine::{Index, TransactionId};
use quorate_schema::Dictionary;
use quorate_schema::bytes::{Malformed, Reader};

use super::FrameWriter;
use crate::codec::{Wire, decode_list, decode_option, wire_cases, wire_enum, wire_struct};
use crate::procedure::CallRequest;
use crate::rights::UserRole;
use crate::text::printable;
use worker::Topic;

pub use answer::Answer;

/// The most names or addresses in a list.
pub(crate) const NAMES_MAX: usize = 1 << 16;

/// The greatest log index that is accepted, so that counting on from it never overflows.
pub const INDEX_MAX: Index = Index(u64::MAX >> 1);

/// A message from a guest to its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromGuest {
    Visit(Visit),
    /// Asks for the node's standing; the number is the guest's own time, ms.
    Ping(u64),
    /// A request, with the token that its answer will carry.
    Ask(u64, Request),
    /// The guest knows how the commit with this reserved id ended.
    Heard(TransactionId),
    /// The changes that a worker's subscribers want from now on.
    Wish(Arc<[u8]>),
    /// The beginning of a worker's long parcel.
    Piece(Arc<[u8]>),
    /// The client's id, before its first request; only for a node with `READS_CLIENT_IDS`.
    Identify(u128),
    /// The client ends for good; only for a node with `READS_CLIENT_IDS`.
    Goodbye,
    /// A worker has had current readers, so its owner should keep a read lease.
    WantsLease,
    /// So many more reads fell back to the local copy; only for a node with `READS_GUEST_LEASES`.
    StaleReads(u32),
}

/// A guest's first message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Visit {
    /// `None` for all classes. A returning guest sends the names that [`Admitted`] gave it.
    pub classes: Option<Vec<String>>,
    /// The cluster whose data the guest has already, and up to which log index.
    pub holds: Option<(u128, Index)>,
    /// The guest has a node already, and leaves it only for a node without `trouble`.
    pub needs_current: bool,
}

/// A task that a guest gives its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Reserve the id for a commit.
    Reserve,
    /// Commit an encoded submission that has a reserved id.
    Submit { submission: Arc<[u8]>, limit_ms: Option<u64>, everywhere: bool },
    /// Report the log index that a linearizable read must see.
    Fresh { limit_ms: u64 },
    /// The same for a current read; only for a node with `READS_GUEST_LEASES`.
    Current { limit_ms: u64 },
    /// Report the outcome of a transaction.
    Outcome(TransactionId),
    /// Change the schema; only for a node with `READS_GUEST_CHANGES`. It may be repeated.
    Change(Change),
    /// Call a procedure; only for a node with `READS_GUEST_CALLS`. The id is a reserved one. The
    /// node sets the request's low water.
    Call { id: Option<TransactionId>, limit_ms: Option<u64>, request: Arc<CallRequest> },
    /// Ask a service of this node; only for a node with `READS_GUEST_CALLS`. It may be repeated.
    Service(Arc<CallRequest>),
    /// Commit a worker's parcel, which begins with the `Piece`s before this. It is refused unless
    /// its id has been sent by `until_ms` of the owner's [clock](FromNode::Clock).
    Commit { parcel: Arc<[u8]>, limit_ms: Option<u64>, everywhere: bool, until_ms: u64 },
    /// Report to a worker.
    Report(Topic),
    /// Answer a worker as for `Fresh`, once this log index is visible and its events are sent.
    Reach { index: Index, limit_ms: u64 },
}

impl Request {
    /// The least role that may ask for this.
    pub fn needs(&self) -> UserRole {
        match self {
            Self::Fresh { .. } | Self::Current { .. } | Self::Reach { .. } => UserRole::Reader,
            // A question for an outcome can keep another caller's transaction from committing.
            Self::Reserve | Self::Submit { .. } | Self::Outcome(_) => UserRole::Writer,
            Self::Call { .. } | Self::Commit { .. } => UserRole::Writer,
            // Each service has a least role of its own.
            Self::Service(_) => UserRole::Reader,
            Self::Change(_) | Self::Report(_) => UserRole::Operator,
        }
    }
}

/// A schema change that a guest has worked out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The digest of the schema that it changes.
    pub from: u128,
    /// The new schema, in the form in which it is stored.
    pub ddl: String,
    /// The number of a class that no commit may have written since this log index.
    pub unwritten: Option<(u32, Index)>,
}

/// A message from a node to a guest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromNode {
    Admitted(Admitted),
    /// The guest chose a class that the schema does not have.
    UnknownClass {
        name: String,
        known: Vec<String>,
    },
    /// Why the node cannot serve this guest now.
    Unable(String),
    /// Why the guest's rights do not allow this visit; only for one with `READS_GUEST_CHANGES`.
    Denied(String),
    /// An image begins; the text is the DDL of its schema.
    Image(String),
    Piece(Arc<[u8]>),
    /// A write set. Skipped log indexes changed nothing that the guest holds.
    Commit(Index, Arc<[u8]>),
    Reached(Index),
    /// The schema changed; only for a guest with `READS_GUEST_SCHEMA_CHANGES`. `digest` is that of
    /// the guest's records once it has converted them.
    SchemaChanged {
        index: Index,
        ddl: String,
        digest: u128,
    },
    /// A keep-alive, sent while a long message from the guest is arriving and delays its pings.
    Receiving,
    Pong(u64, Standing),
    /// For a worker: the `Piece`s before this are events.
    Events,
    /// For a worker: the commit with this token is about to be submitted under this id.
    Named(u64, TransactionId),
    /// For a worker: a commit is visible. The numbers of its new records begin with the `Piece`s
    /// before this.
    Committed {
        token: u64,
        index: Index,
        id: Option<TransactionId>,
        applied_by: Option<Vec<u32>>,
        numbers: Arc<[u8]>,
    },
    /// For a worker: the owner's clock, in milliseconds since its offer.
    Clock(u64),
    /// The guest delivers the answer once the log index `after` is visible in its copy.
    Answer {
        token: u64,
        after: Index,
        answer: Answer,
    },
}

/// A node's answer to a visit that it serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    pub cluster_id: u128,
    pub name: String,
    /// The schema, with the names that the node's application uses.
    pub ddl: String,
    /// The chosen classes, with the names that the data has on every node.
    pub classes: Option<Vec<String>>,
    pub standing: Standing,
}

/// A node's condition at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The node's visible log index.
    pub index: Index,
    /// Why the cluster may have newer data than this node.
    pub trouble: Option<String>,
    /// The addresses of the cluster's nodes.
    pub addresses: Vec<String>,
}

/// The names by which messages choose these classes: those that the data has on every node. A name
/// that is no class is left out.
pub fn stored_names(dictionary: &Dictionary, names: &[String]) -> Vec<String> {
    let stored = dictionary.as_stored();
    let named = dictionary.live_classes().filter(|class| names.contains(&class.name));
    named.map(|class| stored.classes()[class.id.0 as usize].name.clone()).collect()
}

impl FromGuest {
    pub fn encode(&self) -> FrameWriter {
        framed(self)
    }

    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        whole(payload)
    }
}

impl FromNode {
    /// The same in the terms of a guest without `READS_GUEST_CHANGES`.
    pub fn without_roles(self) -> Self {
        match self {
            Self::Answer { token, after, answer } => {
                Self::Answer { token, after, answer: answer.without_roles() }
            }
            other => other,
        }
    }

    pub fn encode(&self) -> FrameWriter {
        framed(self)
    }

    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        whole(payload)
    }
}

wire_cases!(FromGuest, "unknown message from a guest", {
    1 (visit) => [Self::Visit(visit)],
    2 (at_ms) => [Self::Ping(at_ms)],
    3 (id: transaction_id) => [Self::Heard(id)],
    4 (token) => [Self::Ask(token, Request::Reserve)],
    5 (token, limit_ms, everywhere, submission)
        => [Self::Ask(token, Request::Submit { submission, limit_ms, everywhere })],
    6 (token, limit_ms) => [Self::Ask(token, Request::Fresh { limit_ms })],
    7 (token, id: transaction_id) => [Self::Ask(token, Request::Outcome(id))],
    8 (token, change) => [Self::Ask(token, Request::Change(change))],
    9 (token, id: optional_id, limit_ms, request: (CallRequest::encode, call))
        => [Self::Ask(token, Request::Call { id, limit_ms, request })],
    10 (token, request: (CallRequest::encode, call))
        => [Self::Ask(token, Request::Service(request))],
    11 (wish) => [Self::Wish(wish)],
    60 () => [Self::WantsLease],
    61 (token, limit_ms) => [Self::Ask(token, Request::Current { limit_ms })],
    62 (count) => [Self::StaleReads(count)],
    13 (token, index, limit_ms) => [Self::Ask(token, Request::Reach { index, limit_ms })],
    14 (id) => [Self::Identify(id)],
    15 () => [Self::Goodbye],
    16 (piece) => [Self::Piece(piece)],
    17 (token, limit_ms, everywhere, until_ms, parcel)
        => [Self::Ask(token, Request::Commit { parcel, limit_ms, everywhere, until_ms })],
    18 (token, topic) => [Self::Ask(token, Request::Report(topic))],
});

wire_enum!(FromNode, "unknown message from a node to a guest", {
    1 => Admitted(admitted),
    2 => UnknownClass { name: text, known: names },
    3 => Unable(why: text),
    4 => Image(ddl),
    5 => Piece(bytes),
    6 => Commit(index: log_index, write_set),
    7 => Reached(index: log_index),
    8 => Pong(at_ms, standing),
    9 => Answer { token, after: log_index, answer },
    10 => Receiving,
    11 => Denied(why: text),
    12 => Events,
    14 => Named(token, id),
    15 => Committed { token, index, id, applied_by, numbers },
    16 => Clock(now_ms),
    40 => SchemaChanged { index: log_index, ddl, digest },
});

wire_struct!(Change { from, ddl, unwritten });
wire_struct!(Visit { classes: classes, holds: holds, needs_current });
wire_struct!(Admitted { cluster_id, name: text, ddl, classes: classes, standing });
wire_struct!(Standing { index: log_index, trouble: trouble, addresses: names });

fn framed(message: &impl Wire) -> FrameWriter {
    let mut frame = FrameWriter::new();
    message.encode(&mut frame);
    frame
}

/// Reads a message that fills the payload.
fn whole<T: Wire>(payload: &[u8]) -> Result<T, Malformed> {
    let mut reader = Reader::new(payload);
    let message = T::decode(&mut reader)?;
    reader.finish().map(|()| message)
}

fn call(from: &mut Reader<'_>) -> Result<Arc<CallRequest>, Malformed> {
    CallRequest::decode(from).map(Arc::new)
}

fn optional_id(from: &mut Reader<'_>) -> Result<Option<TransactionId>, Malformed> {
    decode_option(from, transaction_id)
}

fn classes(from: &mut Reader<'_>) -> Result<Option<Vec<String>>, Malformed> {
    decode_option(from, names)
}

fn holds(from: &mut Reader<'_>) -> Result<Option<(u128, Index)>, Malformed> {
    decode_option(from, |from| Ok((from.u128()?, log_index(from)?)))
}

fn trouble(from: &mut Reader<'_>) -> Result<Option<String>, Malformed> {
    decode_option(from, text)
}

fn names(from: &mut Reader<'_>) -> Result<Vec<String>, Malformed> {
    decode_list(from, NAMES_MAX, "too many names", text)
}

/// Reads a text and makes it printable, because applications print and log it.
fn text(from: &mut Reader<'_>) -> Result<String, Malformed> {
    const TEXT_BYTES_MAX: usize = 1 << 20;
    let text = from.str()?;
    if text.len() > TEXT_BYTES_MAX {
        return Err(from.malformed("a text that is too long"));
    }
    Ok(printable(text).into_owned())
}

fn log_index(from: &mut Reader<'_>) -> Result<Index, Malformed> {
    let index = Index::decode(from)?;
    if index > INDEX_MAX { Err(from.malformed("a log index out of range")) } else { Ok(index) }
}

fn transaction_id(from: &mut Reader<'_>) -> Result<TransactionId, Malformed> {
    let id = TransactionId::decode(from)?;
    if !(1..u64::MAX).contains(&id.sequence) {
        return Err(from.malformed("a sequence number out of range"));
    }
    Ok(id)
}
