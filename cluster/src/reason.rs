//! Why a node cannot commit or read fresh: the reason in refusals and events, and its remedy.

use std::fmt;

use quorate_consensus::NodeId;
use quorate_engine::Index;

/// How the text of [`QuorumReason::CommitsAtRisk`] begins, by which a status is known to have it.
pub(crate) const AT_RISK: &str = "acknowledged commits after log index";

/// The words before the text of [`QuorumReason::Arbiter`] in a status.
pub(crate) const PAIR_WAITS: &str = "the other node of its pair, as";

/// Why this node is, or is not, part of a quorum now. The text of a refusal names the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QuorumReason {
    /// This node and the members it is linked to hold too little of the configured rank.
    NotConnected {
        /// The members with a rank that it is not linked to.
        missing: Vec<NodeId>,
        /// The rank of this node and of the members linked to it.
        connected_rank: u64,
        /// The rank of all members. More than half of it is needed.
        total_rank: u64,
    },
    /// Enough rank is linked; an election, if one is under way, will be over soon.
    Connected {
        /// The rank of this node and of the members linked to it.
        connected_rank: u64,
        /// The rank of all members.
        total_rank: u64,
    },
    /// Enough rank is linked, but no leader is known: an election is under way.
    NoLeader {
        /// The term of this node.
        term: u64,
    },
    /// Enough rank is linked, but this node has known no leader for a while, and the leader may be
    /// one of the members that it is not linked to.
    NoLeaderInReach {
        /// The members with a rank that it is not linked to.
        missing: Vec<NodeId>,
    },
    /// A leader is known, but it is not linked to this node.
    LeaderAway {
        /// The leader.
        leader: NodeId,
    },
    /// The leader is linked, but did not complete the request in time.
    LeaderSilent {
        /// The leader.
        leader: NodeId,
    },
    /// Disks accept no writes for now, so their nodes acknowledge nothing: this node's disk, or the
    /// disks of so many other nodes that the rest is not a quorum.
    Disks {
        /// The nodes, each with its system's error text.
        troubles: Vec<(NodeId, String)>,
    },
    /// Enough rank is linked, but some of it may have lost the end of its log, and a member that
    /// may hold those commits is not linked.
    CommitsAtRisk {
        /// The nodes whose log was cut, or whose data directory was restored from a copy.
        damaged: Vec<NodeId>,
        /// The members that are waited for.
        missing: Vec<NodeId>,
        /// Only commits after this log index are at risk.
        index: Index,
        /// The address of the connected node with the newest log, where `recover` loses least.
        recover_at: String,
    },
    /// The quorum callback of this node forbids it.
    Vetoed,
    /// The cluster has not formed yet, or this node does not hold its state yet.
    NoState,
    /// This node and others built different states from the same log, and no quorum agrees on one
    /// state: it is not known which node is right.
    Disputed {
        /// The log index at which the nodes compared.
        index: Index,
        /// The members with a rank whose state differs from this node's.
        others: Vec<NodeId>,
    },
    /// As many commits as allowed are under way, and none got through in time.
    Full {
        /// The number of commits under way.
        in_flight: u32,
    },
    /// The database is a guest that has no node, or whose node has no part in a quorum.
    Guest {
        /// Why, for people.
        why: String,
    },
    /// This node is one of a pair with an arbiter, lacks the other node, and may not go on alone.
    Arbiter {
        /// Why, for people.
        why: String,
    },
}

impl fmt::Display for QuorumReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotConnected { missing, connected_rank, total_rank } => {
                let needed = total_rank / 2 + 1;
                write!(
                    f,
                    "this node reaches rank {connected_rank} of {total_rank} and needs {needed}; \
                     not connected: {}; start them or mend the network. If they lost their data, \
                     as nodes without a disk do when they end, only `recover` helps: it forms the \
                     cluster again from one that has the data. If they run, they may have \
                     removed this node, and `recover` would make a second cluster",
                    Nodes(missing)
                )
            }
            Self::Connected { connected_rank, total_rank } => {
                write!(f, "this node reaches rank {connected_rank} of {total_rank}")
            }
            Self::NoLeader { term } => {
                write!(f, "no leader is known in term {term}, an election is under way; try again")
            }
            Self::NoLeaderInReach { missing } => write!(
                f,
                "this node reaches no leader; not connected: {}. If the leader is among them, \
                 this node asks a node that reaches both to take the lead; try again, and start \
                 them or mend the network",
                Nodes(missing)
            ),
            Self::LeaderAway { leader } => {
                write!(f, "node {leader} leads and is not connected to this node; try again")
            }
            Self::LeaderSilent { leader } => {
                write!(f, "node {leader} leads and did not get through with it in time; try again")
            }
            Self::Disks { troubles } => {
                for (node, trouble) in troubles {
                    write!(f, "the disk of node {node} takes nothing for now ({trouble}), ")?;
                }
                f.write_str(
                    "and no commit that is not stored counts; make room or mend it, then the \
                     cluster goes on by itself",
                )
            }
            Self::CommitsAtRisk { damaged, missing, index, recover_at } => {
                describe_risk(f, damaged, missing, *index, recover_at)
            }
            Self::Vetoed => f.write_str(
                "the quorum callback of this node forbids it; commit on another node, or once the \
                 callback allows it",
            ),
            Self::NoState => {
                f.write_str("this node does not hold the cluster's state yet; wait until it joined")
            }
            Self::Disputed { index, others } => write!(
                f,
                "the state of this node behind index {index} is not that of {}, and no quorum has \
                 the same, so that nothing may be built on it; reconnect nodes that are cut off, \
                 or find out which node is right, stop the others, recover the cluster from it \
                 and start the others again",
                Nodes(others)
            ),
            Self::Guest { why } | Self::Arbiter { why } => f.write_str(why),
            Self::Full { in_flight } => write!(
                f,
                "{in_flight} commits are under way, as many as conn_pool_factor allows, and this \
                 one got no room in time; try again later"
            ),
        }
    }
}

fn describe_risk(
    f: &mut fmt::Formatter<'_>,
    damaged: &[NodeId],
    missing: &[NodeId],
    index: Index,
    recover_at: &str,
) -> fmt::Result {
    write!(
        f,
        "{AT_RISK} {index} may be missing, as {} may have lost a part of its log; ",
        Nodes(damaged)
    )?;
    if missing.is_empty() {
        f.write_str(
            "all nodes run, so an election follows, unless a node has to be upgraded first",
        )?;
    } else {
        write!(f, "start {} with its own data, which may have them", Nodes(missing))?;
    }
    write!(f, ". To continue without them: `quorate recover --from {recover_at}`")
}

/// A list of nodes for people.
pub(crate) struct Nodes<'a>(pub(crate) &'a [NodeId]);

impl fmt::Display for Nodes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<String> = self.0.iter().map(|node| format!("node {node}")).collect();
        f.write_str(&ids.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_to_refuse_names_its_remedy() {
        let node = NodeId(2);
        let not_connected =
            QuorumReason::NotConnected { missing: vec![node], connected_rank: 1, total_rank: 3 };
        for (reason, cure) in [
            (not_connected.clone(), "start them or mend the network"),
            (not_connected, "`recover`"),
            (QuorumReason::NoLeader { term: 4 }, "try again"),
            (QuorumReason::NoLeaderInReach { missing: vec![node] }, "mend the network"),
            (QuorumReason::LeaderAway { leader: node }, "try again"),
            (QuorumReason::LeaderSilent { leader: node }, "try again"),
            (QuorumReason::Disks { troubles: vec![(node, "full".into())] }, "make room"),
            (QuorumReason::Vetoed, "commit on another node"),
            (QuorumReason::NoState, "wait until it joined"),
            (QuorumReason::Disputed { index: Index(9), others: vec![node] }, "reconnect nodes"),
            (QuorumReason::Full { in_flight: 8 }, "try again"),
        ] {
            let text = reason.to_string();
            let (what, cures) = text.split_once([';', ',']).unwrap();
            assert!(!what.is_empty() && cures.contains(cure), "{text}");
        }
    }
}
