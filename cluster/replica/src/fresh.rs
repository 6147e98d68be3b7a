//! How fresh a read must be, and why it could not be.

use quorate_engine::released_texts::NODE_IS_STOPPED;
use quorate_engine::{BeginError, Index};
use thiserror::Error;

use crate::reason::QuorumReason;

/// How fresh a transaction's snapshot must be. See `Connection::fresh`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Freshness {
    /// This node's current state: a prefix of the log that includes the node's own commits and
    /// never goes back. Needs no messages.
    #[default]
    Local,
    /// Everything up to this log index, which a commit on any node returned. Needs no messages, but
    /// waits until this node has applied it.
    AtLeast(Index),
    /// Everything that any node had acknowledged before the call. One round of messages.
    Linearizable,
    /// Everything that any node had acknowledged before the call, without a message: the node keeps
    /// a read lease, which its workers share. A guest asks its node, which answers by that lease.
    /// Without a lease it takes one round of messages.
    ///
    /// A lease assumes that no node's clock runs more than 25 % faster than another's. A commit
    /// that is not acknowledged yet may be seen on one node, and missed by a later read on another.
    Current,
}

impl Freshness {
    /// One number, for atomics and messages. No log index comes near the greatest.
    #[doc(hidden)]
    pub fn to_number(self) -> u64 {
        match self {
            Self::Local => 0,
            Self::AtLeast(index) => index.0.min(u64::MAX - 2),
            Self::Linearizable => u64::MAX - 1,
            Self::Current => u64::MAX,
        }
    }

    #[inline]
    #[doc(hidden)]
    pub fn of_number(number: u64) -> Self {
        match number {
            0 => Self::Local,
            u64::MAX => Self::Current,
            _ if number == u64::MAX - 1 => Self::Linearizable,
            index => Self::AtLeast(Index(index)),
        }
    }
}

/// Why a read cannot be as fresh as asked. Nothing was changed; a plain `begin` still sees this
/// node's current state.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FreshError {
    /// No quorum can confirm that this node is up to date.
    #[error("cannot read fresh data: {reason}. Possibly stale data can be read as Local")]
    NoQuorum {
        /// Why there is no quorum.
        reason: QuorumReason,
    },
    /// The wanted state did not become visible here within the time limit.
    #[error(
        "cannot read fresh data: it did not arrive within {limit_ms} ms, and this node is at index \
         {visible}. Retry, or read possibly stale data as Local"
    )]
    TimedOut {
        /// The time limit.
        limit_ms: u64,
        /// The newest log index that is visible here.
        visible: Index,
    },
    /// The database is standalone and has not reached this log index.
    #[error(
        "index {wanted} does not exist in this database, whose newest index is {visible}. It \
         belongs to another database, or to an earlier run of this one"
    )]
    NotGivenOut {
        /// The log index asked for.
        wanted: Index,
        /// The newest log index of the database.
        visible: Index,
    },
    /// No thread runs the event loop, so the other nodes cannot be asked.
    #[error("the event loop is not running. Call spawn_listener(), or listen() in a thread, first")]
    NotListening,
    /// The node has left the cluster.
    #[error("cannot read fresh data: the node is stopped. Its last state can be read as Local")]
    Stopped,
    /// No transaction can be begun.
    #[error(transparent)]
    Begin(#[from] BeginError),
}

impl FreshError {
    /// Why the data was not confirmed, without advice.
    #[doc(hidden)]
    pub fn cause(&self) -> String {
        match self {
            Self::NoQuorum { reason } => reason.to_string(),
            Self::TimedOut { limit_ms, .. } => format!("it was not confirmed within {limit_ms} ms"),
            Self::NotListening => "the event loop is not running".to_owned(),
            Self::Stopped => NODE_IS_STOPPED.to_owned(),
            other => other.to_string(),
        }
    }

    /// True if the time ran out at a node that has a quorum, with or without a leader.
    #[doc(hidden)]
    pub fn is_only_behind(&self) -> bool {
        use QuorumReason::{LeaderAway, LeaderSilent, NoLeader, NoLeaderInReach};
        match self {
            Self::NoQuorum { reason } => matches!(
                reason,
                NoLeader { .. } | NoLeaderInReach { .. } | LeaderAway { .. } | LeaderSilent { .. }
            ),
            other => matches!(other, Self::TimedOut { .. }),
        }
    }

    /// The error of a `begin` that has not named its freshness.
    #[doc(hidden)]
    pub fn into_begin_error(self) -> BeginError {
        match self {
            Self::Begin(error) => error,
            Self::NotListening => BeginError::NotListening,
            other => BeginError::not_fresh(other.cause()),
        }
    }
}
