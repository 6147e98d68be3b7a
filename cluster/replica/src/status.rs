//! The status that a node reports about its cluster.

use std::fmt;
use std::time::Duration;

use quorate_consensus::{NodeId, Role};
use quorate_engine::Index;
use quorate_engine::released_texts::Cause;

use crate::counters::Counters;
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::event::NodeInfo;
use crate::health::{GuestInfo, NodeHealth};
use crate::phase::Phase;

/// The status of the cluster, as this node sees it at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The version of this node's library.
    pub version: String,
    /// Its cluster; 0 while it has none.
    pub cluster_id: u128,
    /// The cluster's epoch.
    pub epoch: Epoch,
    /// This node.
    pub node_id: NodeId,
    /// Its phase: forming, joining, member, stopping or ended.
    pub phase: Phase,
    /// Its role in consensus.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The leader it follows, if it knows one.
    pub leader: Option<NodeId>,
    /// Whether it and the nodes connected to it form a quorum by rank, without a veto.
    pub quorum: bool,
    /// Whether it holds the newest state, has its rank, and can commit.
    pub ready: bool,
    /// The reasons why `ready` is false, each with the node that it concerns.
    pub waiting_for: Vec<(NodeId, String)>,
    /// The newest transaction that can be read here.
    pub index: Index,
    /// Every node of the list, in order, and any removed node whose vote still counts.
    pub members: Vec<ClusterMember>,
    /// The positions of the first and the last entry of the log in memory; 0 and 0 without state.
    pub log_entries: (u64, u64),
    /// Counts since the database was opened.
    pub counters: Counters,
    /// How many calls of the user's callbacks panicked.
    pub callback_panics: u64,
    /// Whether `ClusterParams::insecure` takes effect on this
    /// node: then the network has to keep strangers out. Nodes of the first release do not say so.
    pub insecure: bool,
    /// How many guests this node serves; see `Database::visit`.
    pub guests: u32,
}

impl ClusterStatus {
    /// The guests of all connected nodes, each with its node. Earlier releases list none.
    pub fn guest_list(&self) -> Vec<(NodeId, &GuestInfo)> {
        let connected = self.members.iter().filter(|member| member.connected);
        let reports = connected.filter_map(|it| Some((it.info.node_id, it.health.as_ref()?)));
        reports.flat_map(|(node, it)| it.guest_list.iter().map(move |one| (node, one))).collect()
    }

    /// Whether this member runs and reaches the asked node, but is not
    /// [`connected`](ClusterMember::connected) because one of the two may have lost a part of its
    /// log. [`waiting_for`](Self::waiting_for) has the reason.
    pub fn is_set_aside(&self, member: &ClusterMember) -> bool {
        let mut reasons = self.waiting_for.iter().filter(|(node, _)| *node == member.info.node_id);
        !member.connected && reasons.any(|(_, why)| Cause::of(why) == Cause::SetAside)
    }
}

/// One node of a [`ClusterStatus`].
///
/// Comparisons leave out the measurements, from `health` on, which change from moment to moment.
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct ClusterMember {
    /// The node as configured.
    pub info: NodeInfo,
    /// Its rank in the configuration in force; 0 if it is not in it.
    pub rank: u32,
    /// Whether the configuration holds it.
    pub joined: bool,
    /// Whether the connection to it is up (always, for the node itself).
    pub connected: bool,
    /// Why the last attempt to connect it was refused, by either side.
    pub refusal: Option<RejectReason>,
    /// Its last report, which nodes exchange twice a second. None from a node of the first release,
    /// and from a node that was never connected.
    pub health: Option<NodeHealth>,
    /// How many transactions it was behind the most advanced node in the last exchange.
    pub lag: Option<u64>,
    /// For how long it has lacked transactions that another node had half a second earlier.
    pub behind_for: Duration,
    /// The round-trip time of the asked node's last health query; none for the asked node itself.
    pub round_trip: Option<Duration>,
    /// For how long it has not answered, or has not been connected; none while it answers.
    pub silent_for: Option<Duration>,
}

impl PartialEq for ClusterMember {
    fn eq(&self, other: &Self) -> bool {
        let standing = |it: &Self| (it.rank, it.joined, it.connected, it.refusal);
        self.info == other.info && standing(self) == standing(other)
    }
}

impl ClusterMember {
    /// A member that is not connected, and about which nothing more is known.
    #[doc(hidden)]
    pub fn unknown(info: NodeInfo) -> Self {
        Self {
            info,
            rank: 0,
            joined: false,
            connected: false,
            refusal: None,
            health: None,
            lag: None,
            behind_for: Duration::ZERO,
            round_trip: None,
            silent_for: None,
        }
    }
}

/// A node that `open` was still waiting for when it timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingFor {
    /// The node.
    pub node: NodeId,
    /// Its address.
    pub addr: String,
    /// Why the node is not ready.
    pub why: String,
    /// What `why` says, as data.
    #[doc(hidden)]
    pub signs: Signs,
}

/// What is known of a node that `open` waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Signs {
    /// Nothing shows that the node is running.
    pub seems_down: bool,
    /// This node's address, if the other node must connect to it and nothing more is known.
    pub must_connect_to: Option<String>,
    /// One side of a TLS handshake has refused the other's certificate.
    pub has_bad_certificate: bool,
    /// The reason has a next step of its own.
    pub has_advice: bool,
}

impl fmt::Display for WaitingFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ({}): {}", self.node, self.addr, self.why)
    }
}

impl WaitingFor {
    /// For the runtime, which knows the connections.
    #[doc(hidden)]
    pub fn new(node: NodeId, addr: String, why: String, signs: Signs) -> Self {
        Self { node, addr, why, signs }
    }
}

/// The nodes and their reasons in one line, to follow "waiting for". Each reason appears once, and
/// so does the advice for nodes that seem to be down.
pub fn list(waiting_for: &[WaitingFor]) -> String {
    if waiting_for.is_empty() {
        return "the other nodes".to_owned();
    }
    let mut groups: Vec<(&WaitingFor, Vec<String>)> = Vec::new();
    for waiting in waiting_for {
        let name = format!("node {} ({})", waiting.node, waiting.addr);
        match groups.iter_mut().find(|(first, _)| first.why == waiting.why) {
            Some((_, names)) => names.push(name),
            None => groups.push((waiting, vec![name])),
        }
    }
    let describe = |(first, names): (&WaitingFor, Vec<String>)| {
        let each = if names.len() > 1 && !first.signs.seems_down { "each of " } else { "" };
        let names = names.join(" and ");
        match &first.signs.must_connect_to {
            Some(own) => format!("{names} to connect to {own}"),
            None => format!("{each}{names}: {}", first.why),
        }
    };
    let parts: Vec<String> = groups.into_iter().map(describe).collect();
    if !waiting_for.iter().all(|it| it.signs.seems_down) {
        return parts.join("; ");
    }
    let they_are = if waiting_for.len() == 1 { "it is" } else { "they are" };
    format!("{}. Check that {they_are} running", parts.join(", and for "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(reasons: &[(u32, &(&str, Signs))]) -> String {
        let waiting = |&(node, (why, signs)): &(u32, &(&str, Signs))| {
            WaitingFor::new(NodeId(node), format!("h:{node}"), (*why).to_owned(), signs.clone())
        };
        list(&reasons.iter().map(waiting).collect::<Vec<_>>())
    }

    #[test]
    fn nodes_that_seem_down_share_their_reason_and_the_advice() {
        let down = Signs { seems_down: true, ..Signs::default() };
        let silent = &("silent", Signs { must_connect_to: Some("own".into()), ..down.clone() });
        let refused = &("not connected (Connection refused)", down);
        assert_eq!(
            listed(&[(1, silent)]),
            "node 1 (h:1) to connect to own. Check that it is running"
        );
        assert_eq!(
            listed(&[(1, silent), (2, silent)]),
            "node 1 (h:1) and node 2 (h:2) to connect to own. Check that they are running"
        );
        assert_eq!(
            listed(&[(0, refused), (2, silent)]),
            "node 0 (h:0): not connected (Connection refused), and for node 2 (h:2) to connect to \
             own. Check that they are running"
        );
    }

    #[test]
    fn other_reasons_are_shown_whole_and_get_no_advice() {
        let failed = "not connected (it must connect to own). The last one failed (TLS)";
        let [first, last] = &[failed, "a leader"].map(|why| (why, Signs::default()));
        assert_eq!(
            listed(&[(1, first), (2, first), (0, last)]),
            format!("each of node 1 (h:1) and node 2 (h:2): {failed}; node 0 (h:0): a leader")
        );
    }
}
