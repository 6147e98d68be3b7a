//! The diagnosis of a status: its problems in words.
//!
//! The command, the status page and Python all show this one diagnosis.

use std::fmt;
use std::time::Duration;

use quorate_consensus::NodeId;
use quorate_engine::released_texts::{Cause, FILES_ARE_GONE};

use crate::health::{ArbiterStatus, Hindrance, NodeHealth, StorageState};
use crate::phase::Phase;
use crate::problem_kind::ProblemKind;
use crate::status::{ClusterMember, ClusterStatus};
use crate::text::printable;
use crate::wall_clock::unix_ms;

/// A node that has not caught up for this long counts as lagging.
const LAGGING_FROM: Duration = Duration::from_secs(2);

/// From this share of its limit on, a node's memory is a problem.
const MEMORY_PERCENT: u128 = 90;

/// The rest of a sentence about a node whose event loop has finished.
const HAS_STOPPED: &str = "has stopped and cannot commit. Its log has the reason";

/// The rest of a sentence about a node that waits for memory.
pub(crate) const OUT_OF_MEMORY: &str = "cannot apply commits: it is out of memory, and keeps \
    trying. Free memory or raise its limits (`ulimit -v`, `ulimit -d`, `memory`)";

/// Something that an operator should look at.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The kind of problem, for applications.
    pub kind: ProblemKind,
    /// The node that has it; none for the whole cluster or a standalone database.
    pub node: Option<NodeId>,
    /// A description: the symptom and the next step.
    pub text: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl NodeHealth {
    /// The problems of its disk, memory and certificates, and whether its node is stopping or has
    /// stopped. For the problems of a whole cluster use [`ClusterStatus::problems`].
    pub fn problems(&self) -> Vec<Problem> {
        let stopped = match self.phase {
            Phase::Stopping => Some("the node is stopping and cannot commit".to_owned()),
            Phase::Ended => Some(format!("the node {HAS_STOPPED}")),
            Phase::Forming | Phase::Joining | Phase::Member => None,
        };
        let stopped = stopped.map(|text| (ProblemKind::NotReady, text));
        let found = self.own_problems("the database").into_iter().chain(stopped);
        let found = found.map(|(kind, text)| Problem { kind, node: None, text });
        found.chain(self.hindrance.as_ref().and_then(|it| it.problem())).collect()
    }

    fn own_problems(&self, subject: &str) -> Vec<(ProblemKind, String)> {
        let mut found = Vec::new();
        if self.storage.has_lost_files() {
            let text = format!(
                "{subject} cannot store commits: {FILES_ARE_GONE}. Its memory may hold the last \
                 copy. Save a backup first, then restart it with a new data directory"
            );
            found.push((ProblemKind::Storage, text));
        } else if let StorageState::Stuck { reason, .. } = &self.storage {
            let step = if self.storage.is_full() { "Free disk space" } else { "Check the disk" };
            let is_on_reserve = self.storage.is_on_reserve();
            let state = if is_on_reserve { "is out of disk space" } else { "cannot write to disk" };
            let text = format!("{subject} {state}: {reason}. {step}, and it resumes automatically");
            found.push((ProblemKind::Storage, text));
        }
        let percent = (100 * u128::from(self.used_bytes)).checked_div(self.allowed_bytes.into());
        if let Some(percent) = percent.filter(|percent| *percent >= MEMORY_PERCENT) {
            let text = format!(
                "{subject} has used {percent} % of its memory limit. Delete records, or restart it \
                 with a higher limit (`memory` or segment_size_bytes)"
            );
            found.push((ProblemKind::Memory, text));
        }
        let due = self.certificates.iter().filter(|certificate| certificate.is_due());
        found.extend(due.map(|it| (ProblemKind::Certificate, it.advice(subject))));
        let trouble = self.arbiter.as_ref().and_then(|arbiter| arbiter.trouble.as_deref());
        found.extend(
            trouble.map(|it| (ProblemKind::Arbiter, format!("{subject} {}", printable(it)))),
        );
        found.extend(
            self.warnings.iter().map(|it| (it.kind, format!("{subject} {}", printable(&it.text)))),
        );
        for slow in self.slow.iter().filter(|slow| slow.delays_commits) {
            let text = format!("{subject} {slow}, which delays commits. {}", slow.cause.advice());
            found.push((ProblemKind::Slow, text));
        }
        found
    }
}

fn is_stuck(health: &NodeHealth) -> bool {
    matches!(health.storage, StorageState::Stuck { .. })
}

impl ClusterStatus {
    /// The health of the asked node; none from a node of the first release.
    pub fn health(&self) -> Option<&NodeHealth> {
        self.members.iter().find(|member| member.info.node_id == self.node_id)?.health.as_ref()
    }

    /// The pair's arbiter as the asked node sees it; none without one.
    pub fn arbiter(&self) -> Option<&ArbiterStatus> {
        self.health()?.arbiter.as_ref()
    }

    /// All problems that the asked node sees, the gravest first.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        if !self.quorum {
            let text = self.want_of_quorum();
            problems.push(Problem { kind: ProblemKind::NoQuorum, node: None, text });
        }
        for member in &self.members {
            let node = Some(member.info.node_id);
            let found = self.problems_of(member).into_iter();
            problems.extend(found.map(|(kind, text)| Problem { kind, node, text }));
        }
        problems.extend(self.health().and_then(|own| own.hindrance.as_ref()?.problem()));
        problems.extend(self.arbiter().filter(|_| self.quorum).and_then(ArbiterStatus::problem));
        problems.sort_by_key(|problem| problem.kind);
        problems
    }

    /// The asked node's first reason, to follow "waiting for". It names the peer that it concerns.
    fn awaited(&self) -> Option<String> {
        let (node, why) = self.waiting_for.first()?;
        Some(if *node == self.node_id { why.clone() } else { format!("node {node}: {why}") })
    }

    /// `recover` can lose commits, so it is named only where it may be the way out.
    fn want_of_quorum(&self) -> String {
        if self.phase == Phase::Ended {
            let node = self.node_id;
            return match self.awaited() {
                Some(why) => match Cause::of(&why) {
                    Cause::NeedsOperator(rest) => format!("node {node} {rest}"),
                    _ => format!("node {node} has stopped, and is waiting for {why}"),
                },
                None => format!("node {node} {HAS_STOPPED}"),
            };
        }
        // A node lists a risk before the reason of its pair.
        for (_, why) in &self.waiting_for {
            if let Cause::AtRisk(why) | Cause::PairWaits(why) = Cause::of(why) {
                return format!("node {} cannot commit: {why}", self.node_id);
            }
        }
        let is_ready = |member: &&ClusterMember| member.present_health().is_some_and(|it| it.ready);
        let is_stuck = |member: &ClusterMember| member.present_health().is_some_and(is_stuck);
        let mut absent = self.members.iter().filter(|member| !member.connected);
        let expired = absent.find_map(|member| self.expiry_that_bars(member));
        let step = match (expired, self.members.iter().find(is_ready)) {
            (Some(advice), _) => format!(": {advice}"),
            (_, Some(other)) => {
                format!(". Node {} has a quorum, so check this node only", other.info.node_id)
            }
            _ if self.members.iter().any(is_stuck) => ". Repair the disks first".to_owned(),
            // Such a node has no state to recover from.
            _ if self.phase == Phase::Forming => ". Start the other nodes".to_owned(),
            _ => ". Check the other nodes and the network. Use `quorate recover` only if their \
                  data is lost: it discards commits that this node lacks, and can create a second \
                  cluster"
                .to_owned(),
        };
        format!("node {} has no quorum and cannot commit{step}", self.node_id)
    }

    /// The advice on an expired certificate that keeps the asked node and an absent one apart. The
    /// absent node may have got a new one since its last report.
    fn expiry_that_bars(&self, absent: &ClusterMember) -> Option<String> {
        let advice = |node: NodeId, health: Option<&NodeHealth>| {
            let expired = health?.certificates.iter().find(|it| it.has_expired())?;
            Some(expired.advice(&format!("node {node}")))
        };
        advice(self.node_id, self.health()).or_else(|| {
            let advice = advice(absent.info.node_id, absent.health.as_ref())?;
            Some(format!("unless it has been renewed, {advice}"))
        })
    }

    fn problems_of(&self, member: &ClusterMember) -> Vec<(ProblemKind, String)> {
        let (node, addr) = (member.info.node_id, &member.info.addr);
        if self.is_set_aside(member) {
            let text = format!(
                "node {node} is running, but it or node {} may have lost part of its log. Start \
                 the missing nodes, and both continue automatically",
                self.node_id
            );
            return vec![(ProblemKind::NotReady, text)];
        }
        if !member.connected {
            return vec![self.absence(member)];
        }
        if member.is_silent() {
            let seconds = member.silent_for.unwrap_or_default().as_secs();
            let text = format!(
                "node {node} is connected but has not answered for {seconds} s. Check whether its \
                 process is paused or its machine is overloaded"
            );
            return vec![(ProblemKind::Silent, text)];
        }
        let Some(health) = &member.health else { return Vec::new() };
        let mut found = health.own_problems(&format!("node {node}"));
        let is_stuck = is_stuck(health);
        // Each node prefers its own list, so an old stored address matters only if links are down.
        let matters = |own: &&String| *own != addr || !health.unreachable.is_empty();
        if let Some(own) = health.misplaced_at.as_ref().filter(matters) {
            let listed = if own == addr { "the address stored in its log" } else { addr };
            let text = format!(
                "node {node} was started at {own}, but the member list has it at {listed}. Restart \
                 it with that address, or change the list with `quorate member address`"
            );
            found.push((ProblemKind::WrongAddress, text));
        }
        // No node stays in the phase `Forming` while there is a quorum, so such a report is stale.
        if !health.ready && !is_stuck && self.quorum && health.phase != Phase::Forming {
            let why = match self.awaited().filter(|_| node == self.node_id) {
                Some(reason) => format!("It is waiting for {reason}"),
                None => format!("Run `quorate status --node {addr}` for the reason"),
            };
            let text = format!("node {node} cannot commit now ({}). {why}", health.phase);
            found.push((ProblemKind::NotReady, text));
        }
        if self.is_stalled(node) {
            let text = format!(
                "node {node} answers heartbeats but acknowledges no log entries. Check its memory, \
                 and its network for a wrong MTU or a filter"
            );
            found.push((ProblemKind::Lagging, text));
        } else if member.behind_for >= LAGGING_FROM && !is_stuck && self.quorum {
            // Without a quorum no leader sends it the log, so only this case is its own problem.
            let (lag, seconds) = (member.lag.unwrap_or(0), member.behind_for.as_secs());
            let text = format!(
                "node {node} is {lag} transactions behind, and has been behind for {seconds} s. \
                 Check its CPU, disk and network"
            );
            found.push((ProblemKind::Lagging, text));
        }
        for other in self.cut_off_from(node, health) {
            let text = format!(
                "nodes {node} and {other} are running but not connected to each other. Check their \
                 addresses and the network between them"
            );
            found.push((ProblemKind::Unreachable, text));
        }
        found
    }

    /// A node that another node reaches is not down.
    fn absence(&self, member: &ClusterMember) -> (ProblemKind, String) {
        let (node, addr, own) = (member.info.node_id, &member.info.addr, self.node_id);
        let why = member.refusal.map_or(String::new(), |reason| format!(" ({reason})"));
        // The others' reports are up to a round old, so they count only once the absence is older.
        let is_settled = member.silent_for.is_none_or(|time| time >= LAGGING_FROM);
        let reaches = |other: &&ClusterMember| {
            let health = other.present_health().filter(|health| health.ready && is_settled);
            other.info.node_id != own && health.is_some_and(|it| !it.unreachable.contains(&node))
        };
        let rollback = self.members.iter().find(reaches).filter(|_| member.joined);
        if let Some(advice) = self.expiry_that_bars(member) {
            let kind = rollback.map_or(ProblemKind::Down, |_| ProblemKind::Unreachable);
            return (kind, format!("node {node} at {addr} is not connected{why}: {advice}"));
        }
        match rollback {
            Some(other) => {
                let text = format!(
                    "node {own} has no connection to node {node} at {addr}{why}, although node {} \
                     has one. Check their addresses and the network between them",
                    other.info.node_id
                );
                (ProblemKind::Unreachable, text)
            }
            // It runs, and the refusal has its own advice.
            None if member.refusal.is_some() => {
                (ProblemKind::Down, format!("node {node} at {addr} is not connected{why}"))
            }
            // Removing a node needs a quorum.
            None if !self.quorum => {
                let text = format!(
                    "node {node} at {addr} is not connected{why}. Start it, or if it is running, \
                     check `quorate status --node {addr}`"
                );
                (ProblemKind::Down, text)
            }
            None => {
                let text = format!(
                    "node {node} at {addr} is not connected{why}. Start it. If it is \
                     permanently lost, replace it or run `quorate member remove {node}`"
                );
                (ProblemKind::Down, text)
            }
        }
    }

    /// The nodes with a greater id that agree with `node` that the two are not connected.
    fn cut_off_from(&self, node: NodeId, health: &NodeHealth) -> Vec<NodeId> {
        let is_cut = |other: &&ClusterMember| {
            let id = other.info.node_id;
            let agrees = other.present_health().is_some_and(|it| it.unreachable.contains(&node));
            id > node && agrees && health.unreachable.contains(&id)
        };
        self.members.iter().filter(is_cut).map(|other| other.info.node_id).collect()
    }
}

impl ArbiterStatus {
    fn problem(&self) -> Option<Problem> {
        let alone = self.alone?;
        let seconds = self.alone_since_unix_ms.map(|since| unix_ms().saturating_sub(since) / 1000);
        let time = match seconds {
            None => String::new(),
            Some(seconds @ ..120) => format!(" for {seconds} s"),
            Some(seconds @ ..7200) => format!(" for {} minutes", seconds / 60),
            Some(seconds) => format!(" for {} hours", seconds / 3600),
        };
        let text = format!(
            "node {alone} has been running without its peer{time}. Only it has the newest commits, \
             so the pair cannot survive another failure. Bring the other node back, and it catches \
             up automatically"
        );
        Some(Problem { kind: ProblemKind::Alone, node: Some(alone), text })
    }
}

impl Hindrance {
    #[doc(hidden)]
    pub fn problem(&self) -> Option<Problem> {
        /// A shorter wait needs no operator.
        const PROBLEM_FROM: Duration = Duration::from_secs(1);
        let (kind, node) = (ProblemKind::Procedures, Some(self.node));
        let text = format!(
            "{self}. Calls are blocked meanwhile. If this persists, choose another leader with \
             `quorate member transfer`"
        );
        (self.waited >= PROBLEM_FROM).then_some(Problem { kind, node, text })
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::Role;
    use quorate_engine::{Database, DatabaseParams, Index};
    use quorate_schema::Dictionary;

    use super::*;
    use crate::counters::Counters;
    use crate::epoch::Epoch;
    use crate::event::NodeInfo;
    use crate::expiry::Expiry;

    /// Node 0's status of three nodes: the first `connected` are connected, and the first
    /// `stuck` have a stuck disk.
    fn without_quorum(connected: u32, stuck: u32) -> ClusterStatus {
        let empty = Dictionary::parse("declare database d;").expect("a constant");
        let engine = Database::open("d", empty, DatabaseParams::default()).expect("in memory");
        let sound = NodeHealth::alone("d", &engine.statistics(), StorageState::Memory);
        let member = |node: u32| {
            let mut health = NodeHealth { ready: connected - stuck >= 2, ..sound.clone() };
            if node < stuck {
                health.storage = StorageState::Stuck { since_unix_ms: None, reason: "full".into() };
                health.ready = false;
            }
            let info = NodeInfo { node_id: NodeId(node), addr: String::new(), qrank: 1 };
            let (connected, health) = (node < connected, Some(health));
            ClusterMember { rank: 1, connected, health, ..ClusterMember::unknown(info) }
        };
        ClusterStatus {
            version: String::new(),
            cluster_id: 1,
            epoch: Epoch::default(),
            node_id: NodeId(0),
            phase: Phase::Member,
            role: Role::Follower,
            term: 1,
            leader: None,
            quorum: false,
            ready: false,
            waiting_for: Vec::new(),
            index: Index(0),
            members: (0..3).map(member).collect(),
            log_entries: (0, 0),
            counters: Counters::default(),
            callback_panics: 0,
            insecure: false,
            guests: 0,
        }
    }

    #[test]
    fn recover_is_advised_only_where_nodes_are_missing() {
        let advice = |connected, stuck| without_quorum(connected, stuck).problems().remove(0).text;
        assert!(advice(1, 0).contains("quorate recover"));
        assert!(advice(3, 1).ends_with("Node 1 has a quorum, so check this node only"));
        assert!(advice(2, 1).ends_with("Repair the disks first"));
    }

    #[test]
    fn a_reason_that_concerns_a_peer_names_it() {
        for (node, end) in [(0, "waiting for its disk"), (2, "waiting for node 2: its disk")] {
            let mut status = without_quorum(3, 0);
            status.phase = Phase::Ended;
            status.waiting_for = vec![(NodeId(node), "its disk".to_owned())];
            let text = status.problems().remove(0).text;
            assert!(text.ends_with(end), "{text}");
        }
    }

    #[test]
    fn an_expired_certificate_is_named_as_the_cause_and_recover_is_not_advised() {
        let problems = |node: usize, hours_left| {
            let mut status = without_quorum(1, 0);
            let health = status.members[node].health.as_mut().expect("it has reported");
            health.certificates = vec![Expiry::in_hours(9_000, hours_left)];
            status.problems()
        };
        for node in [0, 1] {
            for Problem { text, .. } in &problems(node, -6)[..2] {
                let cause = format!("the certificate of node {node} expired 5 hours ago");
                assert!(text.contains(&cause) && !text.contains("recover"), "{text}");
            }
        }
        let soon = problems(0, 29 * 24);
        assert!(!soon[0].text.contains("certificate"), "{soon:?}");
        assert_eq!((soon[3].kind, soon[3].node), (ProblemKind::Certificate, Some(NodeId(0))));
        assert_eq!(problems(0, 31 * 24).len(), 3);
    }
}
