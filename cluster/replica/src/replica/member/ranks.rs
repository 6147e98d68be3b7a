//! The newest ranks among the connected nodes, for status and errors while no leader is known.
//!
//! A node that was down has outdated ranks, by which it may even reach a quorum. The others refuse
//! it their votes and wait for a node that it sees no need for. So nodes without a leader tell each
//! other their ranks, and those of the newest log explain the wait. They must never decide a vote
//! or a commit. The end of the log comes with them, and `pair::hold` and `rollback::loss` use that.

use quorate_consensus::{Config, Identity, LogEnd, NodeId};

use super::super::message::PeerMessage;
use super::super::node::Node;
use super::super::view::log_end;
use super::Member;
use crate::reason::QuorumReason;

/// The ranks that were exchanged over one link.
#[derive(Debug, Default)]
pub(in super::super) struct Exchanged {
    told: Option<LogEnd>,
    heard: Option<(LogEnd, Config)>,
}

impl Exchanged {
    /// The end of the peer's log when it last knew no leader.
    pub(in super::super) fn peers_end(&self) -> Option<LogEnd> {
        self.heard.as_ref().map(|(end, _)| *end)
    }
}

impl Member {
    /// While no leader is known, tells each peer the ranks, once for each end of the log.
    pub(super) fn tell_ranks(&self, node: &mut Node) {
        if self.core.leader().is_some() {
            return;
        }
        let (last, term) = self.core.last();
        let untold = node.links.values_mut().filter_map(|link| {
            (link.ranks.told.replace((term, last)) != Some((term, last))).then_some(link.identity)
        });
        for peer in untold.collect::<Vec<Identity>>() {
            node.send(peer, PeerMessage::Ranks { last, term, config: self.core.config().clone() });
        }
    }

    pub(super) fn ranks_told(node: &mut Node, from: Identity, end: LogEnd, config: Config) {
        if let Some(link) = node.links.get_mut(&from.node).filter(|_| config.validate().is_ok()) {
            link.ranks.heard = Some((end, config));
        }
    }

    /// While no leader is known: the connected node with the newest log and its ranks, if that log
    /// is newer than this node's and the ranks differ.
    pub(in super::super) fn newer_ranks<'n>(&self, node: &'n Node) -> Option<(NodeId, &'n Config)> {
        let heard = node.links.iter().filter_map(|(id, it)| Some((*id, it.ranks.heard.as_ref()?)));
        let (peer, (end, config)) = heard.max_by_key(|(_, (end, _))| *end)?;
        let is_news = *end > log_end(&self.core) && config != self.core.config();
        (is_news && self.core.leader().is_none()).then_some((peer, config))
    }

    /// [`QuorumReason::NotConnected`] if this node reaches no quorum by [`Member::newer_ranks`].
    pub(in super::super) fn lack_by_newer_ranks(&self, node: &Node) -> Option<QuorumReason> {
        let (_, config) = self.newer_ranks(node)?;
        let is_here = |who: Identity| who == node.identity() || node.is_linked(who);
        std::iter::once(&config.current).chain(&config.next).find_map(|half| {
            let voters = || half.iter().filter(|voter| voter.rank > 0);
            let absent = || voters().filter(|voter| !is_here(voter.identity));
            let total_rank: u64 = voters().map(|voter| u64::from(voter.rank)).sum();
            let absent_rank: u64 = absent().map(|voter| u64::from(voter.rank)).sum();
            (2 * absent_rank >= total_rank).then(|| QuorumReason::NotConnected {
                missing: absent().map(|voter| voter.identity.node).collect(),
                connected_rank: total_rank - absent_rank,
                total_rank,
            })
        })
    }
}
