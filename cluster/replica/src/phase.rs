//! The phase of a node's life, as status and health report it.

use std::fmt;

/// The phase of a node's life in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Without state, waiting for all configured nodes or for a running cluster.
    Forming,
    /// Asking a running cluster for its state.
    Joining,
    /// Holding state.
    Member,
    /// In an orderly shutdown.
    Stopping,
    /// The node has stopped.
    Ended,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Phase::Forming => "forming",
            Phase::Joining => "joining",
            Phase::Member => "member",
            Phase::Stopping => "stopping",
            Phase::Ended => "ended",
        })
    }
}
