//! The kinds of problems, which a node's health report and the status share.

/// The kinds of problems, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ProblemKind {
    /// The asked node reaches too few nodes to commit.
    NoQuorum,
    /// A disk accepts no writes.
    Storage,
    /// A node runs at another address than the cluster's list has for it.
    WrongAddress,
    /// The asked node has no connection to a node.
    Down,
    /// A node is connected and does not answer.
    Silent,
    /// A node answers and cannot commit.
    NotReady,
    /// Two nodes that run have no connection to each other.
    Unreachable,
    /// A node has been behind the others for seconds.
    Lagging,
    /// A node's records are near their limit.
    Memory,
    /// The leader's application keeps its procedures from running.
    Procedures,
    /// A node's certificate or its CA [is due](crate::expiry::Expiry::is_due), or has expired.
    Certificate,
    /// A node's next start would fail or miss data, because a file or a setting changed.
    Restart,
    /// A node has given up data that the cluster may lack.
    SetAside,
    /// A node's clock, or the time in the log, differs from the cluster's time.
    Clock,
    /// A node's last timed backup failed, or was skipped for lack of disk space.
    Backup,
    /// One node of a pair runs without its peer, so the pair cannot survive another failure.
    Alone,
    /// A node of a pair cannot use its arbiter, and would stop if the other node failed.
    Arbiter,
    /// Commits are waiting for a slow disk, a starved process or a distant leader.
    Slow,
}

impl ProblemKind {
    /// A stable name, for JSON and labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoQuorum => "no_quorum",
            Self::Storage => "storage",
            Self::WrongAddress => "wrong_address",
            Self::Down => "down",
            Self::Silent => "silent",
            Self::NotReady => "not_ready",
            Self::Unreachable => "unreachable",
            Self::Lagging => "lagging",
            Self::Memory => "memory",
            Self::Procedures => "procedures",
            Self::Certificate => "certificate",
            Self::Restart => "restart",
            Self::SetAside => "set_aside",
            Self::Clock => "clock",
            Self::Backup => "backup",
            Self::Alone => "alone",
            Self::Arbiter => "arbiter",
            Self::Slow => "slow",
        }
    }
}
