//! The actions that can happen next. Must never change any state: `world` does that.

use std::sync::Arc;

use quorate_consensus::{Arbitration, Content};

use crate::network::Packet;

/// One event in a cluster. Nodes are named by their position in the node list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A message arrives; it can arrive again.
    Deliver(Arc<Packet>),
    /// A node's timeout for its leader, or for its own campaign, expires.
    Campaign(usize),
    /// A leader sends a heartbeat.
    Heartbeat(usize),
    /// A leader has heard from no follower for an election timeout.
    FindSilence(usize),
    /// A client's window reaches a leader.
    Propose(usize),
    /// A leader is asked to change the members to the target with this number.
    Change(usize, usize),
    /// A leader is asked to hand over to another node.
    Transfer(usize, usize),
    /// A leader is asked for a fresh read.
    Read(usize),
    /// A node forgets the entries that it has committed.
    Compact(usize),
    /// The oldest write of a node becomes durable.
    Sync(usize),
    /// A node dies and restarts. This many of its pending writes had reached the disk.
    Crash(usize, usize),
    /// A node dies, and restarts without its last entry, not knowing how many it lost.
    Cut(usize),
    /// A node dies and returns without state, as a new incarnation.
    Forget(usize),
    /// A leader is asked to log this arbiter, or none.
    Register(usize, Option<u64>),
    /// A node has read a register, and sends a swap for this content.
    Ask(usize, Content),
    /// That swap takes effect.
    Swap(Content),
    /// A node learns of a win that it has had, and wants to go on alone.
    Win(usize, Arbitration),
}
