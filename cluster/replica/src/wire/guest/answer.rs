//! A node's answers to the requests of a guest, errors included.

use quorate_engine::{
    Acknowledged, CommitError, EvolveError, Index, Outcome, SchemaChangeError, TransactionId,
};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::worker::Report;
use super::{log_index, text, transaction_id};
use crate::codec::wire_cases;
use crate::error::OutcomeError;
use crate::procedure::{CallError, CallResult, Called, PARTS};

/// The answer to a [`Request`](super::Request) of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// An id, and the low water mark that its write set has to carry.
    Reserved(TransactionId, u64),
    Commit(Result<Acknowledged, CommitError>),
    /// The error is a human-readable text.
    Fresh(Result<(), String>),
    /// Only for `Current`: the time is over, although the node has a leader and a quorum.
    Behind,
    Outcome(Result<Outcome, OutcomeError>),
    Change(Result<Index, SchemaChangeError>),
    /// Also the answer of a service.
    Call(Called),
    Report(Report),
}

impl Answer {
    /// The same in the terms of a guest without `READS_GUEST_CHANGES`.
    pub fn without_roles(self) -> Self {
        match self {
            Self::Commit(Err(CommitError::Denied { reason })) => {
                Self::Commit(Err(CommitError::Rejected { reason }))
            }
            Self::Outcome(Err(denied @ OutcomeError::Denied)) => {
                Self::Outcome(Err(OutcomeError::Refused { reason: denied.to_string() }))
            }
            other => other,
        }
    }
}

wire_cases!(Answer, "unknown answer to a guest", {
    1 (low_water, id: transaction_id) => [Self::Reserved(id, low_water)],
    2 (index: log_index, applied_by) => [Self::Commit(Ok(Acknowledged { index, applied_by }))],
    3 (error) => [Self::Commit(Err(error))],
    4 () => [Self::Fresh(Ok(()))],
    5 (why: text) => [Self::Fresh(Err(why))],
    6 (index: log_index) => [Self::Outcome(Ok(Outcome::Committed(index)))],
    7 () => [Self::Outcome(Ok(Outcome::NotCommitted))],
    8 () => [Self::Outcome(Ok(Outcome::Forgotten))],
    9 () => [Self::Outcome(Err(OutcomeError::TimedOut))],
    10 (reason: text) => [Self::Outcome(Err(OutcomeError::NoQuorum { reason }))],
    11 (reason: text) => [Self::Outcome(Err(OutcomeError::Refused { reason }))],
    12 (index: log_index) => [Self::Change(Ok(index))],
    13 (error) => [Self::Change(Err(error))],
    14 () => [Self::Outcome(Err(OutcomeError::Denied))],
    15 (index: log_index, bytes: (write_bytes, read_bytes))
        => [Self::Call(Ok(CallResult { bytes, index }))],
    16 (error) => [Self::Call(Err(error))],
    20 (report) => [Self::Report(report)],
    21 () => [Self::Behind],
} else {
    Self::Outcome(Ok(Outcome::Unknown)) => Self::Outcome(Err(OutcomeError::TimedOut)),
    Self::Outcome(Err(other)) => {
        Self::Outcome(Err(OutcomeError::NoQuorum { reason: other.to_string() }))
    },
});

wire_cases!(CommitError, "unknown commit error", {
    1 () => [Self::Conflict],
    2 (floor: log_index) => [Self::SnapshotTooOld { floor }],
    3 (used_bytes, needed_bytes, allowed_bytes)
        => [Self::SegmentFull { used_bytes, needed_bytes, allowed_bytes }],
    4 (bytes, limit_bytes) => [Self::TooLarge { bytes, limit_bytes }],
    5 (reason: text) => [Self::NoQuorum { reason }],
    6 (id: transaction_id) => [Self::InDoubt(id)],
    7 (index: log_index, missing) => [Self::NotEverywhere { index, missing }],
    8 (id: transaction_id) => [Self::Fenced(id)],
    9 () => [Self::Stopped],
    10 () => [Self::NotListening],
    11 (reason: text) => [Self::Rejected { reason }],
    12 (reason: text) => [Self::Denied { reason }],
    13 (reason: text) => [Self::NotStored { reason }], // only from a standalone database
} else {
    // Every other error means that nothing was written.
    other => Self::Rejected { reason: other.to_string() },
});

wire_cases!(SchemaChangeError, "unknown schema change error", {
    1 () => [Self::Stale],
    2 (reason: text) => [Self::Unsupported { reason }],
    3 (reason: text) => [Self::Unavailable { reason }],
    4 (reason: text) => [Self::InDoubt { reason }],
    5 (reason: text) => [Self::Denied { reason }],
    6 (class: text, index: text, key: text)
        => [Self::Evolve(EvolveError::NotUnique { class, index, key })],
    7 () => [Self::Evolve(EvolveError::Memory)],
} else {
    other => Self::Unsupported { reason: other.to_string() },
});

// A procedure's own messages arrive unchanged, as they do on a node, since applications parse them.
wire_cases!(CallError, "unknown call error", {
    1 (message) => [Self::Failed { message }],
    2 (message) => [Self::Panicked { message }],
    3 (name) => [Self::UnknownProcedure { name }],
    4 (limit_ms) => [Self::TimedOut { limit_ms }],
    5 (what: (write_part, read_part), bytes, limit_bytes)
        => [Self::TooLarge { what, bytes, limit_bytes }],
    6 () => [Self::Conflict],
    7 (id: transaction_id) => [Self::NotDone(id)],
    8 (index: log_index) => [Self::ResultLost { index }],
    9 (id: transaction_id) => [Self::InDoubt(id)],
    10 (reason: text) => [Self::NoQuorum { reason }],
    11 (error) => [Self::Commit(error)],
    12 (message: text) => [Self::Refused { message }],
    13 () => [Self::Stopped],
    14 () => [Self::NotListening],
    15 (calls, bytes) => [Self::Busy { calls, bytes }],
});

fn write_bytes(bytes: &[u8], to: &mut Writer) {
    to.bytes(bytes);
}

fn read_bytes(from: &mut Reader<'_>) -> Result<Vec<u8>, Malformed> {
    from.bytes().map(<[u8]>::to_vec)
}

fn write_part(what: &str, to: &mut Writer) {
    to.u8(PARTS.iter().position(|part| *part == what).unwrap_or(0) as u8);
}

fn read_part(from: &mut Reader<'_>) -> Result<&'static str, Malformed> {
    PARTS.get(usize::from(from.u8()?)).copied().ok_or(from.malformed("no such part of a call"))
}
