//! A guest's report of its connection and of the age of its data.

use std::time::Duration;

use quorate_consensus::NodeId;
use quorate_engine::Index;

/// A guest's status at one moment; see [`Database::guest_status`](crate::Database::guest_status).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GuestStatus {
    /// The node that it is connected to; `None` while it looks for one.
    pub node: Option<NodeId>,
    /// The address of that node, or of the last one.
    pub address: String,
    /// The newest transaction that can be read here.
    pub index: Index,
    /// The data's greatest possible age: this long ago, a node with a quorum had nothing that the
    /// guest lacks now. It stays below a second while all is well. `None` if no such node has
    /// served the guest yet.
    pub age: Option<Duration>,
    /// Why the data may be out of date, for people: the guest has no node, its node has no quorum,
    /// it is too small for the data, or `age` is above three seconds. `None` while all is well.
    pub problem: Option<String>,
    /// How often the guest has received the whole state: once at first, and again after each move,
    /// time that it fell behind, or schema change that it could not follow.
    pub images: u64,
}

impl GuestStatus {
    /// True if there is no [`problem`](GuestStatus::problem).
    pub fn is_current(&self) -> bool {
        self.problem.is_none()
    }
}
