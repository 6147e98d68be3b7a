//! The messages that only a worker and its owner exchange, on blocking channels.
//!
//! ```text
//!   worker                         owner
//!                      <-------    GREETING and its build; Offer
//!   its files          ------->
//!                      <-------    its files, and the door
//!   from here on the messages of a guest, on the same socket
//!
//!   one end of a new channel, through the door
//!   Errand             ------->
//!                      <-------    Report
//! ```
//!
//! Both have the same build, so only the greeting must stay as it is.

use quorate_consensus::NodeId;
use quorate_engine::{CommitError, Index, TransactionId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::codec::{Wire, wire_enum, wire_struct};

/// The second release's `exdb.connect` finds the same socket. It reads the first seven bytes as a
/// welcome without its version, and so tells its user that the owner has another release.
pub(crate) const GREETING: &[u8] = b"(\0\0\0\x02nnquorate owner ";

/// The owner, as it is when a worker comes.
#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) name: String,
    pub(crate) ddl: String,
    pub(crate) index: Index,
    /// Its cluster's id and its own, if it is a node.
    pub(crate) node: Option<(u128, NodeId)>,
    /// It is alone, or up to date and in a quorum.
    pub(crate) is_current: bool,
    /// It submits no commit of replicated classes before it has sent [`Report::Taken`].
    pub(crate) names_commits: bool,
}

/// A request for which a thread of the worker waits itself.
#[derive(Debug)]
pub(crate) enum Errand {
    /// The parcel follows.
    Commit {
        limit_ms: Option<u64>,
        everywhere: bool,
        is_awaited: bool,
    },
    Figures,
    Status,
    Stop,
    Backup {
        since: Option<Index>,
    },
    /// Hands the channel to the library that offers this name.
    Talk(String),
}

/// The answer to an errand.
#[derive(Debug)]
pub(crate) enum Report {
    /// The numbers of the new records follow.
    Committed {
        index: Index,
        id: Option<TransactionId>,
        applied_by: Option<Vec<u32>>,
    },
    /// If the commit is awaited, `Committed` or `Later` follows.
    Taken(TransactionId),
    /// The worker must ask on its line how the commit ends.
    Later,
    Refused(CommitError),
    Figures(Vec<u64>),
    /// A status or a part of a backup follows, or nothing.
    Bytes,
    Failed(String),
    BackedUp {
        index: Index,
        state_hash: u128,
    },
    NoQuorum,
    NoLog,
    TooOld {
        since: Index,
        first: Index,
    },
    Ahead {
        since: Index,
        newest: Index,
    },
}

wire_struct!(Offer { name, ddl, index, node, is_current, names_commits });

wire_enum!(Errand, "no errand of a worker", {
    1 => Commit { limit_ms, everywhere, is_awaited },
    2 => Figures,
    3 => Status,
    4 => Stop,
    5 => Backup { since },
    6 => Talk(name),
});

wire_enum!(Report, "no report to a worker", {
    1 => Committed { index, id, applied_by },
    2 => Taken(id),
    3 => Refused(error),
    4 => Figures(figures),
    5 => Bytes,
    6 => Failed(why),
    7 => BackedUp { index, state_hash },
    8 => NoLog,
    9 => TooOld { since, first },
    10 => Ahead { since, newest },
    11 => NoQuorum,
    12 => Later,
});

pub(crate) fn encoded(head: &impl Wire) -> Vec<u8> {
    let mut to = Writer::with_capacity(64);
    head.encode(&mut to);
    to.finish()
}

/// The head of a message, and the bytes that follow it.
pub(crate) fn decoded<T: Wire>(message: &[u8]) -> Result<(T, &[u8]), Malformed> {
    let mut from = Reader::new(message);
    Ok((T::decode(&mut from)?, &message[from.offset()..]))
}
