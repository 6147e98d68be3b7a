//! How much rank the cluster can be sure of.
//!
//! A cluster without disks that loses more than it can do without is lost, and says so: that is not
//! a failure of the test. With operators, the configuration alone does not tell which nodes are
//! dispensable: a rank that was requested, or is in the member list, may be in force a moment
//! later. Lowering a rank while another voter is down, and not yet noticed, leaves a cluster that
//! only a recovery repairs. So faults and operators act only if a quorum remains in each of these
//! cases.

use std::collections::BTreeMap;

use quorate_consensus::{Identity, NodeId};
use quorate_replica::admin::AdminRequest;
use quorate_replica::replica::Phase;

use crate::node::Process;
use crate::world::World;

/// The ranks that a node has, or may have soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Range {
    least: u32,
    most: u32,
}

impl Range {
    fn include(&mut self, rank: u32) {
        self.least = self.least.min(rank);
        self.most = self.most.max(rank);
    }
}

impl World {
    /// Whether the living nodes remain a quorum if `victim` is lost and `change` is made, for any
    /// outcome of the changes that may be under way.
    pub(crate) fn has_sure_quorum(
        &self,
        victim: Option<usize>,
        change: Option<&AdminRequest>,
    ) -> bool {
        let members =
            |process: &&Process| process.replica.core().is_some() && self.is_current(process);
        let living = self.nodes.iter().flatten().filter(members);
        let newest = living.max_by_key(|process| process.replica.core().map(|core| core.commit()));
        let Some((core, member_list)) = newest
            .and_then(|process| Some((process.replica.core()?, process.replica.member_list()?)))
        else {
            return false;
        };
        let config = core.config();
        let mut ranges: BTreeMap<NodeId, Range> = BTreeMap::new();
        let mut voters: Vec<Identity> = Vec::new();
        let mut may_have = |node: NodeId, rank: u32| {
            let range = ranges.entry(node).or_insert(Range { least: rank, most: rank });
            range.include(rank);
        };
        for half in [Some(&config.current), config.next.as_ref()].into_iter().flatten() {
            for member in half.iter().filter(|member| member.rank > 0) {
                may_have(member.identity.node, member.rank);
                voters.push(member.identity);
            }
        }
        member_list.iter().for_each(|(node, listed)| may_have(node, listed.rank));
        let asked = self.operators.ranks_asked(self.now);
        asked.into_iter().chain(change.and_then(rank_of)).for_each(|(node, rank)| {
            may_have(node, rank);
        });
        for voter in voters.iter().filter(|voter| member_list.is_removed(voter.node)) {
            may_have(voter.node, 0);
        }
        let (mut sure, mut lost) = (0, 0);
        for (node, range) in ranges {
            match self.only_process(node, victim).filter(|process| stays(process)) {
                Some(process) if voters.contains(&process.identity) => sure += range.least,
                // A new incarnation, or a node without rank yet, votes once it has its rank.
                Some(_) if voters.iter().all(|voter| voter.node != node) => {}
                _ => lost += range.most,
            }
        }
        sure > lost
    }

    /// The node's only process. Only one of two under one id can be reached, and both may be
    /// needed.
    fn only_process(&self, node: NodeId, victim: Option<usize>) -> Option<&Process> {
        let slots = [node.0 as usize, node.0 as usize + self.nodes.len() / 2];
        let left = slots.into_iter().filter(|slot| Some(*slot) != victim);
        let mut here = left.filter_map(|slot| self.nodes[slot].as_ref());
        match (here.next(), here.next()) {
            (only, None) => only,
            _ => None,
        }
    }
}

/// A leaving node may be gone at any moment, with the entries that it holds.
fn stays(process: &Process) -> bool {
    !process.ended && process.replica.phase() != Phase::Stopping
}

/// The rank that a request asks for.
pub(crate) fn rank_of(request: &AdminRequest) -> Option<(NodeId, u32)> {
    match request {
        AdminRequest::SetRank { node, rank } => Some((*node, *rank)),
        AdminRequest::RemoveNode { node } => Some((*node, 0)),
        _ => None,
    }
}
