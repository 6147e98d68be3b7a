//! The messages between a guest and its node, in frames of [`Kind::Guest`](super::Kind::Guest).
//!
//! ```text
//!   guest                                     node
//!   admin hello with READS_GUESTS  ------->   checks as for any operator
//!                                  <-------   welcome with READS_GUESTS, or a refusal
//!   Visit                          ------->
//!                                  <-------   Admitted, or UnknownClass, or Unable
//!                                  <-------   Image, Piece ..., then Commit and Reached ...
//!   Ping, Ask, Heard               ------->   (a new Image may begin at any time)
//!                                  <-------   Pong, Answer
//! ```
//!
//! Decoding trusts nothing: it allocates no more than the payload justifies, lists have limits, and
//! text for people is made printable. Schemas, images and write sets are checked by their readers.

mod answer;
#[cfg(test)]
pub(super) mod tests;

use std::sync::Arc;

use quorate_engine::{Index, TransactionId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::FrameWriter;
use crate::text::printable;

pub(crate) use answer::Answer;

/// The most names or addresses in a list.
pub(crate) const NAMES_MAX: usize = 1 << 16;

/// No index is greater, so that counting on from one never overflows.
pub(crate) const INDEX_MAX: Index = Index(u64::MAX >> 1);

/// A message from a guest to its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FromGuest {
    Visit(Visit),
    /// Asks for the node's standing; the number is the guest's own time, ms.
    Ping(u64),
    /// A request, and the token that its answer has.
    Ask(u64, Request),
    /// The guest knows how the commit with this reserved id ended.
    Heard(TransactionId),
}

/// A guest's first message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Visit {
    /// `None` for all. A guest that returns has the names that [`Admitted`] gave it.
    pub(crate) classes: Option<Vec<String>>,
    /// The cluster whose data the guest has already, and up to which index.
    pub(crate) holds: Option<(u128, Index)>,
    /// The guest has a node already, and leaves it only for one without trouble.
    pub(crate) needs_current: bool,
}

/// A task that a guest gives its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// To give it the id for a commit.
    Reserve,
    /// To commit an encoded submission that has a reserved id.
    Submit { submission: Arc<[u8]>, limit_ms: Option<u64>, everywhere: bool },
    /// To tell up to where a linearizable read has to see.
    Fresh { limit_ms: u64 },
    /// To tell what became of a transaction.
    Outcome(TransactionId),
}

/// A message from a node to a guest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FromNode {
    Admitted(Admitted),
    /// A chosen class is none of the known ones.
    UnknownClass {
        name: String,
        known: Vec<String>,
    },
    /// Why the node cannot serve this guest now.
    Unable(String),
    /// An image begins, of a dictionary with this text.
    Image(String),
    Piece(Arc<[u8]>),
    /// Indexes that were left out changed nothing that the guest holds.
    Commit(Index, Arc<[u8]>),
    Reached(Index),
    /// A sign of life while a long message of the guest arrives, behind which its pings wait.
    Receiving,
    Pong(u64, Standing),
    /// The guest passes it on once it shows the index `after`.
    Answer {
        token: u64,
        after: Index,
        answer: Answer,
    },
}

/// A node's answer to a visit that it serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Admitted {
    pub(crate) cluster_id: u128,
    pub(crate) name: String,
    /// The dictionary, in the words of the node's program.
    pub(crate) ddl: String,
    /// The chosen classes, with the names that the data has on every node.
    pub(crate) classes: Option<Vec<String>>,
    pub(crate) standing: Standing,
}

/// How a node is at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    /// Its visible index.
    pub(crate) index: Index,
    /// Why the cluster may have newer data than this node.
    pub(crate) trouble: Option<String>,
    /// Where the nodes of the cluster are.
    pub(crate) addresses: Vec<String>,
}

impl FromGuest {
    pub(crate) fn encode(&self) -> FrameWriter {
        let mut frame = FrameWriter::new();
        let to = frame.writer();
        match self {
            Self::Visit(Visit { classes, holds, needs_current }) => {
                to.u8(1);
                put_option(to, classes.as_deref(), put_names);
                put_option(to, *holds, |to, (cluster_id, index)| {
                    to.u128(cluster_id);
                    to.u64(index.0);
                });
                to.u8((*needs_current).into());
            }
            Self::Ping(at_ms) => put_tagged(to, 2, *at_ms),
            Self::Heard(id) => {
                to.u8(3);
                put_id(to, *id);
            }
            Self::Ask(token, Request::Reserve) => put_tagged(to, 4, *token),
            Self::Ask(token, Request::Submit { submission, limit_ms, everywhere }) => {
                put_tagged(to, 5, *token);
                put_option(to, *limit_ms, Writer::u64);
                to.u8((*everywhere).into());
                frame.shared(submission);
            }
            Self::Ask(token, Request::Fresh { limit_ms }) => {
                put_tagged(to, 6, *token);
                to.u64(*limit_ms);
            }
            Self::Ask(token, Request::Outcome(id)) => {
                put_tagged(to, 7, *token);
                put_id(to, *id);
            }
        }
        frame
    }

    pub(crate) fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        let from = &mut reader;
        let message = match from.u8()? {
            1 => Self::Visit(Visit {
                classes: option(from, names)?,
                holds: option(from, |from| Ok((from.u128()?, index(from)?)))?,
                needs_current: flag(from)?,
            }),
            2 => Self::Ping(from.u64()?),
            3 => Self::Heard(id(from)?),
            4 => Self::Ask(from.u64()?, Request::Reserve),
            5 => {
                let (token, limit_ms) = (from.u64()?, option(from, Reader::u64)?);
                let (everywhere, submission) = (flag(from)?, from.bytes()?.into());
                Self::Ask(token, Request::Submit { submission, limit_ms, everywhere })
            }
            6 => Self::Ask(from.u64()?, Request::Fresh { limit_ms: from.u64()? }),
            7 => Self::Ask(from.u64()?, Request::Outcome(id(from)?)),
            _ => return Err(from.malformed("no message of a guest")),
        };
        reader.finish().map(|()| message)
    }
}

impl FromNode {
    pub(crate) fn encode(&self) -> FrameWriter {
        let mut frame = FrameWriter::new();
        let to = frame.writer();
        match self {
            Self::Admitted(Admitted { cluster_id, name, ddl, classes, standing }) => {
                to.u8(1);
                to.u128(*cluster_id);
                to.str(name);
                to.str(ddl);
                put_option(to, classes.as_deref(), put_names);
                standing.encode(to);
            }
            Self::UnknownClass { name, known } => {
                put_text(to, 2, name);
                put_names(to, known);
            }
            Self::Unable(why) => put_text(to, 3, why),
            Self::Image(ddl) => put_text(to, 4, ddl),
            Self::Piece(piece) => {
                to.u8(5);
                frame.shared(piece);
            }
            Self::Commit(index, write_set) => {
                put_tagged(to, 6, index.0);
                frame.shared(write_set);
            }
            Self::Reached(index) => put_tagged(to, 7, index.0),
            Self::Receiving => to.u8(10),
            Self::Pong(at_ms, standing) => {
                put_tagged(to, 8, *at_ms);
                standing.encode(to);
            }
            Self::Answer { token, after, answer } => {
                put_tagged(to, 9, *token);
                to.u64(after.0);
                answer.encode(to);
            }
        }
        frame
    }

    pub(crate) fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        let from = &mut reader;
        let message = match from.u8()? {
            1 => Self::Admitted(Admitted {
                cluster_id: from.u128()?,
                name: text(from)?,
                ddl: from.str()?.to_owned(),
                classes: option(from, names)?,
                standing: Standing::decode(from)?,
            }),
            2 => Self::UnknownClass { name: text(from)?, known: names(from)? },
            3 => Self::Unable(text(from)?),
            4 => Self::Image(from.str()?.to_owned()),
            5 => Self::Piece(from.bytes()?.into()),
            6 => Self::Commit(index(from)?, from.bytes()?.into()),
            7 => Self::Reached(index(from)?),
            10 => Self::Receiving,
            8 => Self::Pong(from.u64()?, Standing::decode(from)?),
            9 => {
                let (token, after) = (from.u64()?, index(from)?);
                Self::Answer { token, after, answer: Answer::decode(from)? }
            }
            _ => return Err(from.malformed("no message of a node to a guest")),
        };
        reader.finish().map(|()| message)
    }
}

impl Standing {
    fn encode(&self, to: &mut Writer) {
        to.u64(self.index.0);
        put_option(to, self.trouble.as_deref(), Writer::str);
        put_names(to, &self.addresses);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self { index: index(from)?, trouble: option(from, text)?, addresses: names(from)? })
    }
}

fn put_tagged(to: &mut Writer, tag: u8, number: u64) {
    to.u8(tag);
    to.u64(number);
}

fn put_text(to: &mut Writer, tag: u8, text: &str) {
    to.u8(tag);
    to.str(text);
}

fn put_option<T>(to: &mut Writer, value: Option<T>, put: impl FnOnce(&mut Writer, T)) {
    to.u8(value.is_some().into());
    if let Some(value) = value {
        put(to, value);
    }
}

fn option<'a, T>(
    from: &mut Reader<'a>,
    read: impl FnOnce(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Option<T>, Malformed> {
    flag(from)?.then(|| read(from)).transpose()
}

fn flag(from: &mut Reader<'_>) -> Result<bool, Malformed> {
    match from.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(from.malformed("neither yes nor no")),
    }
}

fn put_names(to: &mut Writer, names: &[String]) {
    to.u32(u32::try_from(names.len()).unwrap_or(u32::MAX));
    names.iter().for_each(|name| to.str(name));
}

fn names(from: &mut Reader<'_>) -> Result<Vec<String>, Malformed> {
    let count = from.count(4)?;
    if count > NAMES_MAX {
        return Err(from.malformed("too many names"));
    }
    (0..count).map(|_| text(from)).collect()
}

/// Text that programs print and write to logs.
fn text(from: &mut Reader<'_>) -> Result<String, Malformed> {
    const TEXT_BYTES_MAX: usize = 1 << 20;
    let text = from.str()?;
    if text.len() > TEXT_BYTES_MAX {
        return Err(from.malformed("a text that is too long"));
    }
    Ok(printable(text).into_owned())
}

fn index(from: &mut Reader<'_>) -> Result<Index, Malformed> {
    let index = Index(from.u64()?);
    if index > INDEX_MAX { Err(from.malformed("an index that cannot be")) } else { Ok(index) }
}

fn put_id(to: &mut Writer, id: TransactionId) {
    to.u128(id.origin);
    to.u64(id.sequence);
}

fn id(from: &mut Reader<'_>) -> Result<TransactionId, Malformed> {
    let id = TransactionId { origin: from.u128()?, sequence: from.u64()? };
    if !(1..u64::MAX).contains(&id.sequence) {
        return Err(from.malformed("a sequence that cannot be"));
    }
    Ok(id)
}
