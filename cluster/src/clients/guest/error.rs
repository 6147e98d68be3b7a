//! The errors of starting a visit, and the one that ends it.

use std::io;

use quorate_engine::message::{Worded, Wording};
use thiserror::Error;

use crate::client::AdminClientError;
use crate::error::RejectReason;

/// Why [`Database::visit`](crate::Database::visit) opened nothing.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum GuestError {
    /// The node cannot be reached, or does not accept the credentials.
    #[error(transparent)]
    Connect(AdminClientError),
    /// The node runs a release without guests.
    #[error("{}. Upgrade it, or visit another node", self.cause_text())]
    Unsupported {
        /// The node's address.
        addr: String,
    },
    /// The node has reached its limit of guests.
    #[error("{}. Close another guest, visit another node, or raise max_guests", self.cause_text())]
    TooManyGuests {
        /// The node's address.
        addr: String,
        /// [`ClusterParams::max_guests`](crate::ClusterParams::max_guests).
        limit: u32,
    },
    /// The caller's certificate does not list all requested classes.
    #[error("the node at {addr} denied access: {why}")]
    #[non_exhaustive]
    Denied {
        /// The node's address.
        addr: String,
        /// The right that is missing.
        why: String,
    },
    /// A chosen class is not in the cluster's schema.
    #[error("{}. Choose from: {}", self.cause_text(), known.join(", "))]
    UnknownClass {
        /// The name given.
        name: String,
        /// The classes of the schema.
        known: Vec<String>,
    },
    /// The node cannot serve a guest now.
    #[error("{}. Retry, or visit another node", self.cause_text())]
    Unable {
        /// The node's address.
        addr: String,
        /// The node's reason.
        why: String,
    },
    /// The connection ended, or the data could not be loaded, before all of it had arrived.
    #[error("cannot load the data from {addr}: {why}")]
    Broken {
        /// The node's address.
        addr: String,
        /// Why the visit ended.
        why: String,
    },
    /// The node did not answer, or no more data came, within the time limit.
    #[error(
        "{}. Check that the node's event loop is running, or raise the timeout",
        self.cause_text()
    )]
    TimedOut {
        /// The node's address.
        addr: String,
        /// How long the guest waited, milliseconds.
        waited_ms: u64,
    },
    /// The cluster's data is larger than the guest may hold.
    #[error("{}. {MORE_ROOM}", TooSmall { allowed_bytes: *allowed_bytes })]
    TooSmall {
        /// The most that the guest's records may take: 65 % of its memory limit. `None` if the
        /// system refused the memory below that limit.
        allowed_bytes: Option<u64>,
    },
    /// The database parameters cannot work.
    #[error(transparent)]
    Database(#[from] quorate_engine::OpenError),
    /// [`Canceller::cancel`](crate::Canceller::cancel) was called before the data was here.
    #[error("the visit was cancelled before the data was loaded")]
    Cancelled,
    /// The operating system refused a thread or a file descriptor.
    #[error("cannot start the guest: {0}")]
    Io(#[source] io::Error),
}

impl GuestError {
    /// The message without the advice for the caller of `visit`.
    pub(super) fn cause_text(&self) -> String {
        match self {
            Self::Connect(error) => error.cause_text(),
            Self::Unsupported { addr } => {
                format!("the node at {addr} runs a release that does not support guests")
            }
            Self::TooManyGuests { addr, limit } => {
                format!("the node at {addr} accepts no more guests: its max_guests is {limit}")
            }
            Self::UnknownClass { name, .. } => format!("the cluster has no class {name}"),
            Self::Unable { addr, why } => {
                format!("the node at {addr} cannot serve the guest: {why}")
            }
            Self::TimedOut { addr, waited_ms } => {
                format!("cannot load the data from {addr}: nothing received for {waited_ms} ms")
            }
            Self::Denied { .. }
            | Self::Broken { .. }
            | Self::TooSmall { .. }
            | Self::Database(_)
            | Self::Cancelled
            | Self::Io(_) => self.to_string(),
        }
    }
}

impl Worded for GuestError {
    fn worded(&self, wording: Wording) -> String {
        match self {
            Self::Connect(error) => error.worded(wording),
            other => other.to_string(),
        }
    }
}

/// The remedy for [`TooSmall`].
pub(super) const MORE_ROOM: &str =
    "Visit with fewer classes, or with more memory and a larger segment_size_bytes";

/// The cause of [`GuestError::TooSmall`], which also ends a visit later: no other node would help.
#[derive(Clone, Copy, Debug, Error)]
#[error("the cluster's data does not fit in the guest: {}", match allowed_bytes {
    Some(bytes) => format!("its segment_size_bytes allows {bytes} bytes of records"),
    None => "the operating system refused to allocate more memory".to_owned(),
})]
pub(super) struct TooSmall {
    pub(super) allowed_bytes: Option<u64>,
}

impl From<AdminClientError> for GuestError {
    fn from(error: AdminClientError) -> Self {
        match error {
            AdminClientError::Rejected {
                addr,
                reason: RejectReason::TooManyConnections { limit },
            } => Self::TooManyGuests { addr, limit },
            AdminClientError::TimedOut { addr, waited_ms } => Self::TimedOut { addr, waited_ms },
            AdminClientError::Broken { addr, kind } => Self::Broken { addr, why: kind.to_string() },
            other => Self::Connect(other),
        }
    }
}
