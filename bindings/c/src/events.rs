//! The callbacks of a node: events of its cluster, and the veto of a quorum.

use std::ffi::{c_char, c_int, c_void};

use quorate::settings::Way;
use quorate::{ClusterEvent, ClusterParams, NodeInfo};

use crate::gate::{Context, Gate};
use crate::options::{Options, Plan, planning};
use crate::pointers::null;
use crate::results::for_c;

/// The node has connected.
pub const QUORATE_EVENT_CONNECTED: u32 = 1;
/// The connection to the node is lost.
pub const QUORATE_EVENT_DISCONNECTED: u32 = 2;
/// The cluster has formed.
pub const QUORATE_EVENT_FORMED: u32 = 3;
/// This node is joining a cluster that runs.
pub const QUORATE_EVENT_JOINING: u32 = 4;
/// The node has joined.
pub const QUORATE_EVENT_JOINED: u32 = 5;
/// The node has left cleanly.
pub const QUORATE_EVENT_LEFT: u32 = 6;
/// The node was added to the member list, removed from it, or changed in it.
pub const QUORATE_EVENT_ROSTER: u32 = 7;
/// The node's rank is now `number`.
pub const QUORATE_EVENT_RANK: u32 = 8;
/// The node is the leader; -1 if there is none.
pub const QUORATE_EVENT_LEADER: u32 = 9;
/// This node and those connected to it are a quorum.
pub const QUORATE_EVENT_QUORUM_GAINED: u32 = 10;
/// The quorum is lost or vetoed.
pub const QUORATE_EVENT_QUORUM_LOST: u32 = 11;
/// A state transfer has done `number` of `total` bytes.
pub const QUORATE_EVENT_TRANSFER: u32 = 12;
/// A cluster stop continues without the node, which does not respond.
pub const QUORATE_EVENT_DEPARTED: u32 = 13;
/// Two processes claim to be the node.
pub const QUORATE_EVENT_DUPLICATE: u32 = 14;
/// The node's data differs from the others'.
pub const QUORATE_EVENT_DIVERGED: u32 = 15;
/// The cluster was recovered, and has a new epoch.
pub const QUORATE_EVENT_EPOCH: u32 = 16;
/// The callback was too slow, and has missed `number` events.
pub const QUORATE_EVENT_LAGGED: u32 = 17;

/// An event of the cluster, valid during the callback. Later releases may add kinds.
#[repr(C)]
pub struct CEvent {
    kind: u32,
    /// The id of the node that it is about, or -1.
    node: i64,
    /// That node's address, or else this node's.
    address: *const c_char,
    number: u64,
    total: u64,
}

/// Receives the events of a cluster, one after the other.
pub type OnEvent = Option<unsafe extern "C" fn(event: *const CEvent, context: *mut c_void)>;

/// Gets the ids of the other connected nodes. It returns 0 if this node must not lead or commit.
pub type OnQuorum =
    Option<unsafe extern "C" fn(nodes: *const u32, count: usize, context: *mut c_void) -> c_int>;

fn describe(event: &ClusterEvent) -> Option<(u32, u64, u64)> {
    let kind = match *event {
        ClusterEvent::Connected(_) => QUORATE_EVENT_CONNECTED,
        ClusterEvent::Disconnected(_) => QUORATE_EVENT_DISCONNECTED,
        ClusterEvent::Formed => QUORATE_EVENT_FORMED,
        ClusterEvent::Joining => QUORATE_EVENT_JOINING,
        ClusterEvent::Joined(_) => QUORATE_EVENT_JOINED,
        ClusterEvent::Left(_) => QUORATE_EVENT_LEFT,
        ClusterEvent::RosterChanged { .. } => QUORATE_EVENT_ROSTER,
        ClusterEvent::RankChanged { rank, .. } => {
            return Some((QUORATE_EVENT_RANK, rank.into(), 0));
        }
        ClusterEvent::LeaderChanged(_) => QUORATE_EVENT_LEADER,
        ClusterEvent::QuorumGained(_) => QUORATE_EVENT_QUORUM_GAINED,
        ClusterEvent::QuorumLost(_) => QUORATE_EVENT_QUORUM_LOST,
        ClusterEvent::StateTransfer { done_bytes, total_bytes, .. } => {
            return Some((QUORATE_EVENT_TRANSFER, done_bytes, total_bytes));
        }
        ClusterEvent::Departed(_) => QUORATE_EVENT_DEPARTED,
        ClusterEvent::DuplicateNode(_) => QUORATE_EVENT_DUPLICATE,
        ClusterEvent::Diverged(_) => QUORATE_EVENT_DIVERGED,
        ClusterEvent::EpochChanged(_) => QUORATE_EVENT_EPOCH,
        ClusterEvent::Lagged { dropped } => return Some((QUORATE_EVENT_LAGGED, dropped, 0)),
        _ => return None,
    };
    Some((kind, 0, 0))
}

impl Plan {
    pub(crate) fn with_callbacks(&self, mut params: ClusterParams, gate: &Gate) -> ClusterParams {
        if let Some((Some(callback), context)) = self.on_event {
            let gate = gate.clone();
            params = params.with_notify(move |event, about| {
                let Some((kind, number, total)) = describe(event) else { return };
                let (node, address) =
                    (event.node().map_or(-1, |id| id.0.into()), for_c(&about.addr));
                let event = CEvent { kind, node, address: address.as_ptr(), number, total };
                // SAFETY: the rules.
                gate.pass(|| unsafe { callback(&event, context.pointer()) });
            });
        }
        if let Some((Some(callback), context)) = self.on_quorum {
            let (gate, limit_ms) = (gate.clone(), params.quorum_callback_limit_ms);
            params = params.with_quorum_callback(limit_ms, move |nodes: &[NodeInfo]| {
                let ids: Vec<u32> = nodes.iter().map(|node| node.node_id.0).collect();
                // SAFETY: the rules.
                gate.pass(|| unsafe { callback(ids.as_ptr(), ids.len(), context.pointer()) })
                    .is_some_and(|said| said != 0)
            });
        }
        if let Some(callbacks) = self.tie_breaker {
            params = params.with_arbiter(callbacks.behind(gate));
        }
        params
    }
}

/// The node calls `callback` in a thread of the library, even before the opening has returned.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_on_event(
    options: *mut Options,
    callback: OnEvent,
    context: *mut c_void,
) -> c_int {
    let set = |plan: &mut Plan| {
        callback.ok_or_else(|| null("callback"))?;
        plan.on_event = Some((callback, Context::new(context)));
        plan.params.note("quorate_options_on_event", &[Way::Node, Way::BesideFile]);
        Ok(())
    };
    // SAFETY: the rules.
    unsafe { planning(options, set) }
}

/// As `quorate_options_on_event`, when the reachable nodes change. The callback can veto a quorum
/// but not make one, and has "quorum_callback_limit_ms" for that.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_options_on_quorum(
    options: *mut Options,
    callback: OnQuorum,
    context: *mut c_void,
) -> c_int {
    let set = |plan: &mut Plan| {
        callback.ok_or_else(|| null("callback"))?;
        plan.on_quorum = Some((callback, Context::new(context)));
        plan.params.note("quorate_options_on_quorum", &[Way::Node, Way::BesideFile]);
        Ok(())
    };
    // SAFETY: the rules.
    unsafe { planning(options, set) }
}
