//! Why a node cannot commit or read fresh: the reason in refusals and events, and its remedy.

use std::fmt;

use quorate_consensus::NodeId;
use quorate_engine::Index;
use quorate_engine::message::Message;
use quorate_engine::released_texts::AT_RISK;

/// Why this node is, or is not, part of a quorum now. The text of a refusal names the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QuorumReason {
    /// This node and the members it is connected to have too few votes.
    NotConnected {
        /// The members with a rank that it is not connected to.
        missing: Vec<NodeId>,
        /// The rank of this node and of the members connected to it.
        connected_rank: u64,
        /// The rank of all members. More than half of it is needed.
        total_rank: u64,
    },
    /// Enough votes are reachable; an election, if one is in progress, will be over soon.
    Connected {
        /// The rank of this node and of the members connected to it.
        connected_rank: u64,
        /// The rank of all members.
        total_rank: u64,
    },
    /// Enough votes are reachable, but no leader is known: an election is in progress.
    NoLeader {
        /// The term of this node.
        term: u64,
    },
    /// Enough votes are reachable, but this node has known no leader for a while, and the leader
    /// may be one of the members that it is not connected to.
    NoLeaderInReach {
        /// The members with a rank that it is not connected to.
        missing: Vec<NodeId>,
    },
    /// A leader is known, but it is not connected to this node.
    LeaderAway {
        /// The leader.
        leader: NodeId,
    },
    /// The leader is connected, but did not complete the request in time.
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
    /// Enough votes are reachable, but some nodes may have lost the end of their log, and a member
    /// that may hold those commits is not connected.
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
    /// As many commits as allowed are in progress, and none finished in time.
    Full {
        /// The number of commits in progress.
        in_flight: u32,
    },
    /// The database is a guest that has no node, or whose node has no part in a quorum.
    Guest {
        /// The reason, as text.
        why: String,
    },
    /// This node is one of a pair with an arbiter, cannot reach the other node, and may not
    /// continue without it.
    Arbiter {
        /// The reason, as text.
        why: String,
    },
}

impl fmt::Display for QuorumReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message().fmt(f)
    }
}

impl QuorumReason {
    /// The cause and the advice. A `why` is finished text, and counts as the cause.
    pub(crate) fn message(&self) -> Message {
        match self {
            Self::NotConnected { missing, connected_rank, total_rank } => {
                let (votes, needed) = (reachable(*connected_rank, *total_rank), total_rank / 2 + 1);
                Message::new(format!("only {votes}, and {needed} {} needed", is_or_are(needed)))
                    .advise(format!("Start {} or repair the network, then retry", Nodes(missing)))
                    .advise("`quorate status` has details")
            }
            Self::Connected { connected_rank, total_rank } => {
                Message::new(reachable(*connected_rank, *total_rank))
            }
            Self::NoLeader { term } => {
                Message::new(format!("a leader election is in progress (term {term})"))
                    .advise("Retry in a moment")
            }
            Self::NoLeaderInReach { missing } => Message::new(format!(
                "this node cannot reach a leader, and is not connected to {}",
                Nodes(missing)
            ))
            .advise("Retry, and if this persists, start the missing nodes or repair the network"),
            Self::LeaderAway { leader } => {
                Message::new(format!("the leader, node {leader}, is unreachable"))
                    .advise("Retry in a moment")
            }
            Self::LeaderSilent { leader } => Message::new(format!(
                "the leader, node {leader}, did not complete the request in time"
            ))
            .advise("Retry"),
            Self::Disks { troubles } => describe_disks(troubles),
            Self::CommitsAtRisk { damaged, missing, index, recover_at } => {
                describe_risk(damaged, missing, *index, recover_at)
            }
            Self::Vetoed => Message::new("the quorum callback of this node forbids commits")
                .advise("Use another node, or retry when the callback allows them"),
            Self::NoState => Message::new("this node has not joined the cluster yet")
                .advise("Retry when it has joined"),
            Self::Disputed { index, others } => Message::new(format!(
                "this node's state after log index {index} differs from that of {}, and no quorum \
                 agrees",
                Nodes(others)
            ))
            .advise(
                "Reconnect unreachable nodes. Otherwise stop the nodes that are wrong and \
                 `recover` from a correct one, which discards their state",
            ),
            Self::Guest { why } | Self::Arbiter { why } => Message::new(why),
            Self::Full { in_flight } => Message::new(format!(
                "{in_flight} commits are in progress, which is the limit set by conn_pool_factor"
            ))
            .advise("Retry later"),
        }
    }
}

fn reachable(connected_rank: u64, total_rank: u64) -> String {
    format!("{connected_rank} of {total_rank} votes {} reachable", is_or_are(connected_rank))
}

fn is_or_are(count: u64) -> &'static str {
    if count == 1 { "is" } else { "are" }
}

fn describe_disks(troubles: &[(NodeId, String)]) -> Message {
    let one =
        |(node, trouble): &(_, _)| format!("node {node} cannot write to its disk ({trouble})");
    Message::new(troubles.iter().map(one).collect::<Vec<_>>().join(", and "))
        .advise("Free disk space or repair the disk, and the cluster continues automatically")
}

fn describe_risk(damaged: &[NodeId], missing: &[NodeId], index: Index, from: &str) -> Message {
    let step = match missing {
        [] => "Wait for an election, or upgrade any older node".to_owned(),
        _ if missing == damaged => "It cannot vote, and the cluster needs its vote".to_owned(),
        [_] => format!("Start {} with its own data", Nodes(missing)),
        _ => format!("Start {} with their own data", Nodes(missing)),
    };
    let damaged = Nodes(damaged);
    Message::new(format!("{AT_RISK} {index} may be missing: {damaged} may have lost log entries"))
        .advise(step)
        .advise(format!("To continue and lose those commits, run `quorate recover --from {from}`"))
}

/// A list of nodes for people: "node 1", or "nodes 1, 2 and 3".
pub struct Nodes<'a>(pub(crate) &'a [NodeId]);

impl fmt::Display for Nodes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [] => Ok(()),
            [only] => write!(f, "node {only}"),
            [others @ .., last] => {
                let ids: Vec<String> = others.iter().map(NodeId::to_string).collect();
                write!(f, "nodes {} and {last}", ids.join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_to_refuse_names_its_remedy() {
        let node = NodeId(2);
        for (reason, cure) in [
            (QuorumReason::NoLeader { term: 4 }, "Retry"),
            (QuorumReason::NoLeaderInReach { missing: vec![node] }, "repair the network"),
            (QuorumReason::LeaderAway { leader: node }, "Retry"),
            (QuorumReason::LeaderSilent { leader: node }, "Retry"),
            (QuorumReason::Disks { troubles: vec![(node, "full".into())] }, "Free disk space"),
            (QuorumReason::Vetoed, "Use another node"),
            (QuorumReason::NoState, "Retry when it has joined"),
            (QuorumReason::Disputed { index: Index(9), others: vec![node] }, "Reconnect"),
            (QuorumReason::Full { in_flight: 8 }, "Retry"),
        ] {
            let text = reason.to_string();
            let (what, cures) = text.split_once(". ").unwrap();
            assert!(!what.is_empty() && cures.contains(cure), "{text}");
        }
    }

    #[test]
    fn missing_nodes_are_named_and_recover_is_not_advised() {
        let text = |missing: &[u32], connected_rank, total_rank| {
            let missing = missing.iter().copied().map(NodeId).collect();
            QuorumReason::NotConnected { missing, connected_rank, total_rank }.to_string()
        };
        assert_eq!(
            text(&[1, 2], 1, 3),
            "only 1 of 3 votes is reachable, and 2 are needed. Start nodes 1 and 2 or repair the \
             network, then retry. `quorate status` has details"
        );
        assert!(text(&[1], 1, 2).contains("Start node 1 or"));
        assert!(text(&[2, 3, 4], 2, 5).contains("votes are reachable, and 3 are needed"));
        assert!(text(&[2, 3, 4], 2, 5).contains("Start nodes 2, 3 and 4 or"));
    }
}
