//! The messages that only a worker and its owner exchange.
//!
//! ```text
//!   worker                         owner
//!                      <-------    GREETING and its build; Welcome
//!   ATTACH, its files  ------->
//!                      <-------    its files
//!   from here on the messages of a guest, on the same socket
//!
//!   or: BACK_UP, since ------->
//!                      <-------    Part ..., then another Report
//! ```
//!
//! Both have the same build, so only the greeting must stay as it is.

use std::sync::Arc;

use quorate_consensus::NodeId;
use quorate_engine::Index;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::codec::{Wire, wire_enum, wire_struct};
use crate::epoch::Epoch;

/// The second release's `exdb.connect` finds the same socket. It reads the first seven bytes as a
/// welcome without its version, and so tells its user that the owner has another release.
pub const GREETING: &[u8] = b"(\0\0\0\x02nnquorate owner ";

/// The numbers with which a newcomer says what it wants.
pub const ATTACH: u32 = 0;
pub const BACK_UP: u32 = 1;

/// The most commits of one worker that are under way. Further ones wait in the worker.
pub const COMMITS_MAX: usize = 1024;

/// The owner's message after its greeting.
#[derive(Debug)]
pub enum Welcome {
    Offer(Offer),
    /// Why it takes no more workers.
    Refused(String),
}

/// The owner, as it is when a worker comes.
#[derive(Debug)]
pub struct Offer {
    pub name: String,
    pub ddl: String,
    pub index: Index,
    /// Its cluster's id and its own, if it is a node.
    pub node: Option<(u128, NodeId)>,
    pub epoch: Epoch,
    /// It is alone, or up to date and in a quorum.
    pub is_current: bool,
    /// It submits no commit of replicated classes before it has sent its id.
    pub names_commits: bool,
    /// Its default freshness, as a number.
    pub freshness: u64,
    /// Its clock of leases. A process in another time namespace reads another.
    pub clock_ns: u64,
}

/// What a worker wants a report on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Figures,
    Status,
    /// The node is to stop.
    Stop,
}

/// The answer on a topic, or a message of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    Figures(Vec<u64>),
    /// A status, or nothing.
    Bytes(Arc<[u8]>),
    /// A part of a backup follows.
    Part,
    Done,
    NotListening,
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

wire_struct!(Offer {
    name,
    ddl,
    index,
    node,
    epoch,
    is_current,
    names_commits,
    freshness,
    clock_ns
});

wire_enum!(Welcome, "unknown welcome message for a worker", {
    1 => Offer(offer),
    2 => Refused(why),
});

wire_enum!(Topic, "unknown report topic", {
    1 => Figures,
    2 => Status,
    3 => Stop,
});

wire_enum!(Report, "unknown report for a worker", {
    1 => Done,
    2 => Part,
    3 => NotListening,
    4 => Figures(figures),
    5 => Bytes(bytes),
    6 => Failed(why),
    7 => BackedUp { index, state_hash },
    8 => NoLog,
    9 => TooOld { since, first },
    10 => Ahead { since, newest },
    11 => NoQuorum,
});

pub fn encoded(head: &impl Wire) -> Vec<u8> {
    let mut to = Writer::with_capacity(64);
    head.encode(&mut to);
    to.finish()
}

/// The head of a message, and the bytes that follow it.
pub fn decoded<T: Wire>(message: &[u8]) -> Result<(T, &[u8]), Malformed> {
    let mut from = Reader::new(message);
    Ok((T::decode(&mut from)?, &message[from.offset()..]))
}
