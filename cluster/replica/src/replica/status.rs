//! A node's status: its view of itself and of its cluster.

use quorate_consensus::{Config, NodeId, Role, Term};
use quorate_engine::message::Message;
use quorate_engine::released_texts::{NEEDS_OPERATOR, PAIR_WAITS, SET_ASIDE};

use super::api::{MemberStatus, Status};
use super::founder::Founding;
use super::joining::Joining;
use super::member::Member;
use super::member_list::MemberList;
use super::membership::has_less_rank;
use super::message::{Claim, Standing};
use super::rollback::loss;
use super::stalls::Stall;
use super::{Replica, Stage};
use crate::epoch::Epoch;
use crate::error::{ClusterError, contradicted};
use crate::health::{LeaseStatus, Warning};
use crate::problem_kind::ProblemKind;
use crate::problems::OUT_OF_MEMORY;
use crate::reason::{Nodes, QuorumReason};
use crate::status::ClusterStatus;

impl Replica {
    /// The replica's part of a cluster's status. The caller adds the members and the rest.
    pub fn cluster_status(
        &self,
        status: &Status,
        (cluster_id, epoch): (u128, Epoch),
    ) -> ClusterStatus {
        let log_entries = self.core().map_or((0, 0), |core| {
            let (last, _) = core.last();
            (core.first().0, last.0)
        });
        ClusterStatus {
            version: env!("CARGO_PKG_VERSION").to_string(),
            cluster_id,
            epoch,
            index: self.applied(),
            node_id: self.node_id(),
            phase: status.phase,
            role: status.role,
            term: status.term.0,
            leader: status.leader,
            quorum: status.quorum,
            ready: status.ready,
            waiting_for: Vec::new(),
            members: Vec::new(),
            log_entries,
            counters: self.counters(),
            callback_panics: 0,
            insecure: false,
            guests: 0,
        }
    }

    /// The node's current view of its cluster.
    pub fn status(&self) -> Status {
        let member = self.stage.member();
        let mut waiting_for = self.waiting_for(member);
        let can_store = member.is_some_and(|member| member.can_store(&self.node));
        let ready = can_store && waiting_for.is_empty();
        // Reported even if the cluster is ready without that disk: an operator has to know.
        waiting_for.extend(self.waits_for_disks());
        Status {
            phase: self.phase(),
            role: member.map_or(Role::Follower, |member| member.core().role()),
            term: member.map_or(Term(0), |member| member.core().term()),
            leader: member.and_then(|member| member.core().leader()).map(|leader| leader.node),
            quorum: member.is_some_and(|member| self.has_quorum(member)),
            members: self.member_statuses(member),
            ready,
            waiting_for: waiting_for.into_iter().map(|(node, why)| (node, why.into())).collect(),
            arbiter: member.and_then(|member| member.arbiter_status(&self.node)),
        }
    }

    /// The node's read lease and its counts, without the stale reads, which the caller adds.
    pub fn lease_status(&self) -> LeaseStatus {
        let is_held = self.stage.member().is_some_and(|member| member.holds_lease(&self.node));
        LeaseStatus { is_held, ..self.node.lease_status }
    }

    /// [`Status::waiting_for`], with causes and advice apart.
    pub fn reasons_to_wait(&self) -> Vec<(NodeId, Message)> {
        let member = if let Stage::Member(member) = &self.stage { Some(&**member) } else { None };
        self.waiting_for(member).into_iter().chain(self.waits_for_disks()).collect()
    }

    /// Whether this node waits at the cluster's first start, and has no link to that other node.
    pub fn lacks_to_form(&self, node: NodeId) -> bool {
        matches!(self.stage, Stage::Blank(_))
            && node != self.node_id()
            && !self.node.links.contains_key(&node)
    }

    fn waits_for_disks(&self) -> impl Iterator<Item = (NodeId, Message)> {
        let after = |words| move |(node, report)| (node, Message::new(report).after(words));
        let troubles =
            self.node.disk_troubles().map(after("its disk, which is not accepting writes: "));
        troubles.chain(self.node.disk_reserves().map(after("free disk space, because ")))
    }

    /// A quorum by outdated ranks does not count.
    fn has_quorum(&self, member: &Member) -> bool {
        member.may_commit(&self.node) && member.lack_by_newer_ranks(&self.node).is_none()
    }

    /// The peers that are connected, but not linked because this node is suspect.
    pub fn peers_in_quarantine(&self) -> Vec<(NodeId, Message)> {
        let rollback = &self.node.rollback;
        let Stage::Member(member) = &self.stage else { return Vec::new() };
        let with_more = loss::peer_with_more(&self.node, member.core());
        let describe = |node| {
            let why = "this node is suspected of data loss and cannot vote yet";
            let why = Message::new(format!("{SET_ASIDE} {why}"));
            let has_more = with_more == Some(node);
            (node, if has_more { why.advise("That node has the newest log") } else { why })
        };
        let nodes = self.node.member_list.iter().map(|(node, _)| node);
        nodes
            .filter(|node| rollback.is_suspect() && rollback.is_quarantined(*node))
            .map(describe)
            .collect()
    }

    /// True if this node's unsettled requests are so small that a message queued after them hardly
    /// waits: TCP sends that much without an acknowledgement.
    pub fn asks_little(&self) -> bool {
        self.node.pending.fits_into(12 << 10)
    }

    /// True if this node leads, no window is in flight, and the open window is likely to get more
    /// commits in a moment, from the clients of the previous window.
    pub fn has_short_window(&self) -> bool {
        matches!(&self.stage, Stage::Member(member) if member.has_short_window())
    }

    /// While this is on, the end of an iteration does not close a short window. The driver has to
    /// turn it off within a moment, and then end an iteration.
    pub fn keep_window_open(&mut self, is_kept: bool) {
        self.node.keeps_window_open = is_kept;
    }

    /// The member's consensus core, for checkers; none while the node holds no state.
    pub fn core(&self) -> Option<&quorate_consensus::Core> {
        match &self.stage {
            Stage::Member(member) => Some(member.core()),
            _ => None,
        }
    }

    /// The member list as of the newest transaction applied here; none while the node holds no
    /// state.
    pub fn member_list(&self) -> Option<&MemberList> {
        matches!(self.stage, Stage::Member(_)).then_some(&self.node.member_list)
    }

    fn member_statuses(&self, member: Option<&Member>) -> Vec<MemberStatus> {
        let member_list = &self.node.member_list;
        let all = (0..member_list.next_id().0).map(|id| self.member_status(member, NodeId(id)));
        // A removed node votes until the others are a quorum without it.
        all.filter(|status| !member_list.is_removed(status.node) || status.rank > 0).collect()
    }

    fn member_status(&self, member: Option<&Member>, node: NodeId) -> MemberStatus {
        let newer = member.and_then(|member| Some(member.newer_ranks(&self.node)?.1));
        let config = newer.or(member.map(Member::config)).map(|config| &config.current);
        let entry = config.and_then(|members| {
            members.iter().filter(|m| m.identity.node == node).max_by_key(|m| m.rank)
        });
        let listed = self.node.member_list.get(node);
        MemberStatus {
            node,
            addr: listed.filter(|listed| listed.revised).map(|listed| listed.addr.clone()),
            wanted_rank: listed.map_or(0, |listed| listed.rank),
            rank: entry.map_or(0, |entry| entry.rank),
            joined: entry.is_some(),
            connected: node == self.node_id() || self.node.links.contains_key(&node),
        }
    }

    /// Why an absent node is waited for, by the newest ranks; none if it is to have no rank.
    fn why_needed(&self, member: &Member, node: NodeId) -> Option<Message> {
        let newer = member.newer_ranks(&self.node);
        let config = newer.map_or(member.core().config(), |(_, config)| config);
        let has_rank = |config: &Config, node: NodeId| {
            let mut voters = config.current.iter().chain(config.next.iter().flatten());
            voters.any(|voter| voter.identity.node == node && voter.rank > 0)
        };
        let wanted = self.node.member_list.iter().filter(|(_, listed)| listed.rank > 0);
        let out = wanted.map(|(node, _)| node).filter(|node| !has_rank(config, *node));
        let out: Vec<NodeId> = out.collect();
        let mut why = Message::new("not connected, and its vote may be needed");
        if !has_rank(config, node) {
            // It may have got its rank back in a part of the log that only absent nodes have.
            return self.node.member_list.rank(node).is_some_and(|rank| rank > 0).then_some(why);
        }
        if !out.is_empty() {
            let log = newer.map_or(self.node_id(), |(peer, _)| peer);
            why = why.advise(format!(
                "It may have the only copy of the last commits: the newest reachable log (on \
                 node {log}) gives {} no vote, as after `detach`",
                Nodes(&out)
            ));
        }
        // No node dials one that was removed, and only a listed one can be asked.
        if node > self.node_id() && self.node.links.is_empty() {
            why = why.advise(
                "If it is running, check with `quorate status` there whether this node was removed",
            );
        }
        Some(why)
    }

    /// The nodes that keep this blank node from forming a cluster, and why.
    fn waits_to_form(&self) -> Vec<(NodeId, Message)> {
        let nodes = self.node.member_list.iter().map(|(node, _)| node);
        let founder = match self.node.founding() {
            Founding::NotYet => None,
            Founding::Together => Some(NodeId(0)),
            Founding::By(founder) => Some(founder),
        };
        let reason = |node: NodeId| match self.node.links.get(&node).map(|link| &link.standing) {
            None => Some("not connected"),
            Some(Some(Standing::Joining { cluster_id: 0 })) => {
                Some("it is restoring a backup, which needs all nodes to be running and empty")
            }
            Some(Some(Standing::Joining { .. })) => Some("it is joining another cluster"),
            Some(_) if Some(node) == founder => {
                Some("connected, and about to bootstrap the cluster")
            }
            Some(Some(Standing::Claiming(Claim::Lost))) if self.node.backup.is_none() => Some(
                "it has seen an earlier cluster, and needs a backup or a node that has the data",
            ),
            Some(_) => None,
        };
        let others = nodes.filter(|node| *node != self.node_id());
        others.filter_map(|node| Some((node, Message::new(reason(node)?)))).collect()
    }

    /// The reason why a joining node waits. Only a leader sends the state, and there is no leader
    /// if too many nodes lost theirs. The ranks come from this node's own list, so this is an
    /// estimate.
    fn waits_for_state(&self, joining: &Joining) -> Message {
        let with_state = self.node.links.iter().filter_map(|(node, link)| {
            matches!(link.standing, Some(Standing::Member(..))).then_some(*node)
        });
        let with_state: Vec<NodeId> = with_state.collect();
        let ranks = &self.node.settings.ranks;
        let rank = |node: &NodeId| u64::from(ranks.get(node.0 as usize).copied().unwrap_or(0));
        let held: u64 = with_state.iter().map(rank).sum();
        let total: u64 = self.node.member_list.iter().map(|(node, _)| rank(&node)).sum();
        let leader = "the cluster's leader to send its state";
        if joining.receiving.is_some() || with_state.is_empty() || 2 * held > total {
            return Message::new(leader);
        }
        Message::new(leader).advise(format!(
            "The connected nodes with data ({}) have only {held} of {total} votes. Start or \
             connect the other nodes, and check the addresses and `quorate status` on each",
            Nodes(&with_state)
        ))
    }

    /// The peers that this node waits for while its disk is suspect.
    fn waits_for_reports(&self) -> Vec<(NodeId, Message)> {
        let why = if !self.node.awaited_voters.is_empty() {
            "this node stopped during the cluster's first start"
        } else {
            "this node's data directory was copied or restored from an old copy"
        };
        let silent = self.unheard_peers();
        if silent.is_empty() {
            return vec![(
                self.node_id(),
                format!("the other nodes to elect a leader, because {why}").into(),
            )];
        }
        let reason = Message::new(format!("it must report its log position, because {why}"));
        let mut reasons: Vec<_> = silent.iter().map(|node| (*node, reason.clone())).collect();
        if let Stage::Member(member) = &self.stage {
            let risk = loss::risk(&self.node, member.core(), vec![self.node_id()], silent);
            reasons.push((self.node_id(), risk.message().after("a decision: ")));
        }
        reasons
    }

    fn waiting_for(&self, member: Option<&Member>) -> Vec<(NodeId, Message)> {
        let own = self.node_id();
        let mut reasons = Vec::new();
        match &self.stage {
            Stage::Blank(_) if self.node.claim() == Some(Claim::Lost) => {
                let reason = Message::new("a node that has the cluster's data").advise(
                    "This node cannot bootstrap a cluster: it lost its data, lists removed nodes \
                     or has seen a running cluster. Start or connect the other nodes",
                );
                reasons.push((own, reason));
            }
            Stage::Blank(_) => {
                reasons = self.waits_to_form();
                if reasons.is_empty() {
                    reasons.push((
                        own,
                        Message::new("the other nodes to agree to bootstrap the cluster"),
                    ));
                }
            }
            Stage::Joining(joining) if joining.unlisted => {
                let reason = "an operator to add this node, which is not in the cluster's member \
                              list (`quorate member add`)";
                reasons.push((own, Message::new(reason)));
            }
            Stage::Joining(joining) => {
                reasons.push((own, self.waits_for_state(joining)));
            }
            Stage::Ended => {
                if let Some(ClusterError::Contradicted { leader, index }) = self.contradiction {
                    reasons.push((own, contradicted(leader, index).after(NEEDS_OPERATOR)));
                }
            }
            Stage::Member(_) => {}
        }
        if self.node.rollback.is_suspect() {
            return self.waits_for_reports();
        }
        let Some(member) = member else { return reasons };
        if let Some(risk) = loss::commits_at_risk(&self.node, member.core()) {
            return vec![(own, risk.message().after("a decision: "))];
        }
        if !self.has_quorum(member) {
            reasons.extend(self.waits_for_quorum(member));
        }
        let joins = "it must receive the new cluster's state and its vote";
        reasons.extend(self.node.awaited_voters.iter().map(|node| (*node, Message::new(joins))));
        if !self.node.schema_settled {
            let reads = "it must be connected and support the features in this node's schema";
            let awaited = self.node.who_may_not_read(&self.node.brought);
            reasons.extend(awaited.map(|node| (node, Message::new(reads))));
        }
        reasons.extend(self.waits_to_arrive(member).map(|reason| (own, reason)));
        reasons.extend(self.waits_in_vain(member).map(|reason| (own, reason)));
        reasons
    }

    /// True while the engine is idle between two tries for memory. It counts as working.
    pub fn is_paused(&self) -> bool {
        self.node.applier.pause_end().is_some()
    }

    /// The warning of a node that waits for memory.
    pub fn memory_warning(&self) -> Option<Warning> {
        let is_short = matches!(&self.stage, Stage::Member(member) if member.is_out_of_memory());
        is_short.then(|| Warning::new(ProblemKind::Memory, OUT_OF_MEMORY.to_owned()))
    }

    /// What this member lacks for a quorum.
    fn waits_for_quorum(&self, member: &Member) -> Vec<(NodeId, Message)> {
        let own = self.node_id();
        let mut reasons = Vec::new();
        let absent = |node: &NodeId| *node != own && !self.node.links.contains_key(node);
        for node in self.node.member_list.iter().map(|(node, _)| node).filter(absent) {
            let Some(mut reason) = self.why_needed(member, node) else { continue };
            if self.node.rollback.is_quarantined(node) {
                reason = Message::new(format!(
                    "{SET_ASIDE} its data directory was copied or restored from an old copy, so it \
                     cannot vote yet"
                ))
                .advise("Start all other nodes");
            }
            reasons.push((node, reason));
        }
        for node in member.without_their_data(&self.node) {
            let reason = Message::new(format!("{SET_ASIDE} without its data, so it cannot vote"));
            let step = "Start it or any missing nodes with their data. Only if that data is gone, \
                        use `recover` on this node, losing any commits that this node lacks";
            reasons.push((node, reason.advise(step)));
        }
        let risk = loss::commits_at_risk_in_quarantine(&self.node, member.core());
        reasons.extend(risk.map(|risk| (own, risk.message().after("a decision: "))));
        if let reason @ QuorumReason::Disputed { .. } = member.quorum_reason(&self.node) {
            reasons.push((own, reason.message().after("the nodes to agree on the data: ")));
        }
        if let QuorumReason::Arbiter { .. } = member.quorum_reason(&self.node) {
            let why = member.why_not_alone(&self.node);
            reasons.extend(why.map(|why| (own, why.after(PAIR_WAITS))));
        }
        if self.node.vetoed {
            reasons.push((own, Message::new("its quorum callback to allow commits")));
        }
        reasons
    }

    /// The reason of a member that is stalled.
    fn waits_in_vain(&self, member: &Member) -> Option<Message> {
        let stall = member.view(&self.node).own_stall()?;
        let leader = member.core().leader()?.node;
        let network = "for a wrong MTU or a filter";
        Some(match stall {
            Stall::Requests => Message::new(format!(
                "its requests to reach the leader, node {leader}, and be committed"
            ))
            .advise(format!("Check that node's status, and the network to it {network}")),
            Stall::Entries => Message::new(format!(
                "log entries from the leader, node {leader}, of which only heartbeats arrive"
            ))
            .advise(format!("Check the network from that node {network}")),
            Stall::Commits => Message::new("a quorum to store its log entries")
                .advise(format!("Check the nodes' disks, and the network {network}")),
        })
    }

    /// The steps that this member has yet to take before operators may rely on it.
    fn waits_to_arrive(&self, member: &Member) -> impl Iterator<Item = Message> {
        let node = &self.node;
        let view = member.view(node);
        let wants_rank = member.wants_rank(node);
        let step = |is_open: bool, what: &str| is_open.then(|| Message::new(what));
        let steps = [
            step(!view.is_current(), "a leader and the latest log entries"),
            step(member.is_out_of_memory(), "memory to apply a commit"),
            step(
                member.is_overdue() && !member.is_out_of_memory(),
                "a large commit or schema change to finish (it is overdue)",
            ),
            step(
                node.rollback.would_be_doubted(),
                "its disk to record that the node has caught up",
            ),
            (!node.schema_settled).then(|| member.awaited_schema()),
            step(member.has_returned(node), "the leader to log that this node has rejoined"),
            step(wants_rank, "the leader to restore its vote, the last step of joining"),
            step(!wants_rank && has_less_rank(&view), "the leader to apply its new rank"),
        ];
        steps.into_iter().flatten()
    }
}
