//! The ways in which a node that works is slow, as its health report names them.

use std::fmt;

/// From this time on an fsync, a pause or a round trip is slow, ms. A cloud disk under load and a
/// link across a continent stay below it.
pub const SLOW_MS: u32 = 100;

/// What a node's commits may have to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SlowCause {
    /// The fsyncs of its log.
    Disk,
    /// Its process, which does not run for much of the time.
    Pauses,
    /// The round trip to its leader.
    DistantLeader,
}

/// One way in which a node is slow. It is shown as the rest of a sentence about that node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Slow {
    /// What is slow.
    pub cause: SlowCause,
    /// The usual time of one fsync, pause or round trip.
    pub ms: u32,
    /// Commits wait for it at present, which makes it a problem.
    pub delays_commits: bool,
}

impl SlowCause {
    /// A stable name, for JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Pauses => "pauses",
            Self::DistantLeader => "distant_leader",
        }
    }

    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::Disk => "Check the disk, and what else uses it",
            Self::Pauses => "Check its CPU quota, and whether its machine is overloaded or swaps",
            Self::DistantLeader => "Choose a nearer leader with `quorate member transfer`",
        }
    }
}

impl Slow {
    /// `None` if that time is not slow.
    pub fn of(cause: SlowCause, ms: u32, delays_commits: bool) -> Option<Self> {
        (ms >= SLOW_MS).then_some(Self { cause, ms, delays_commits })
    }
}

impl fmt::Display for Slow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.ms;
        match self.cause {
            SlowCause::Disk => write!(f, "has a slow disk: an fsync takes {ms} ms"),
            SlowCause::Pauses => write!(f, "is starved: its process keeps pausing for {ms} ms"),
            SlowCause::DistantLeader => {
                write!(f, "is far from its leader: a round trip takes {ms} ms")
            }
        }
    }
}
