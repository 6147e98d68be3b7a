//! Keeps the lead with a node that has the cluster's procedures.
//!
//! A voter is a *reserve* while a fitter voter is connected (see `fitness`). A reserve lets the
//! others campaign first, and is refused as the target of a transfer. It must still be able to win:
//! it may have the only connected copy of the newest commit, and then no other node can. So a
//! reserve that leads brings a fitter voter, its *heir*, up to date, and hands over.
//!
//! Until then it commits transactions as any leader does. It hands calls of procedures that it
//! lacks back to their origins, which repeat them until their time is over (see `calls`).
//!
//! Commits wait during a transfer, and an heir may fail to take over, as under a veto. So the heir
//! must answer and keep up, and the pause between two tries doubles.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use quorate_consensus::{EntryIndex, Identity, Input as CoreInput, NodeId, Term, Ticks};

use super::super::fitness::Level;
use super::super::node::{Ending, Node};
use super::Member;

/// An application registers its procedures after it has opened its database. One that has reported
/// none gets this much time for that, from when it has caught up, ms.
const REGISTERING_MS: Ticks = 1_000;

/// How often the pause between two tries doubles.
const DOUBLINGS_MAX: u32 = 6;

/// A leader's search for an heir, in one term.
#[derive(Debug, Default)]
pub(super) struct Succession {
    term: Term,
    /// A follower keeps up if it holds this entry, which was committed a while ago.
    mark: EntryIndex,
    /// The entry that becomes the mark next, and when.
    next_mark: (EntryIndex, Ticks),
    tries: u32,
    tried_at: Option<Ticks>,
}

impl Succession {
    /// The peer may be another process, so earlier failures say nothing about it.
    pub(super) fn link_up(&mut self) {
        self.tries = 0;
    }
}

impl Member {
    /// Runs after each iteration: names the reserves, and hands over if this node is one and leads.
    pub(super) fn look_at_succession(&mut self, node: &mut Node) {
        let reserves = if node.knows_node_without_application() {
            self.reserves(node)
        } else {
            BTreeSet::new()
        };
        let is_reserve = reserves.contains(&node.identity());
        self.core.set_reserves(reserves);
        if !node.settings.has_program && self.is_leading() {
            let heirs = self.heirs(node);
            if is_reserve && node.ending == Ending::No {
                self.try_heir(node, &heirs);
            }
        }
    }

    /// Why a connected voter is not to be given the lead, if it is a reserve.
    pub(super) fn why_reserve(&self, node: &Node, id: NodeId) -> Option<String> {
        let voters = self.connected_voters(node);
        let fitter = voters.iter().find(|voter| node.level(voter.node) > node.level(id))?;
        Some(format!(
            "it runs without an application, and the leader needs the procedures that node {} has",
            fitter.node
        ))
    }

    /// Why a call was not run, if the leader has no application.
    pub(super) fn why_calls_wait(&self, node: &Node) -> Option<String> {
        let leader = self.core.leader()?.node;
        (node.level(leader) < Level::MAX).then(|| {
            format!(
                "the leader, node {leader}, runs without an application, and no voter with the \
                 procedure has taken over. Start a voter that has the procedure"
            )
        })
    }

    fn connected_voters(&self, node: &Node) -> Vec<Identity> {
        let voters = self.core.config().current.iter().filter(|member| member.rank > 0);
        let is_here = |who: &Identity| *who == node.identity() || node.is_linked(*who);
        voters.map(|member| member.identity).filter(is_here).collect()
    }

    fn reserves(&self, node: &Node) -> BTreeSet<Identity> {
        let voters = self.connected_voters(node);
        let top = voters.iter().map(|voter| node.level(voter.node)).max();
        voters.into_iter().filter(|voter| Some(node.level(voter.node)) < top).collect()
    }

    /// The fitter voters that could take over now, the fittest first.
    fn heirs(&mut self, node: &mut Node) -> Vec<Identity> {
        let (core, now, timeout) = (&self.core, node.now, node.settings.core.election_timeout);
        let succession = &mut self.succession;
        if succession.term != core.term() {
            *succession = Succession { term: core.term(), ..Succession::default() };
        }
        if now >= succession.next_mark.1 {
            succession.mark = succession.next_mark.0;
            succession.next_mark = (core.commit(), now + timeout);
        }
        let mut heirs = Vec::new();
        for (id, link) in &mut node.links {
            let keeps_up = core.progress(link.identity).is_some_and(|progress| {
                let answers = now < progress.last_heard + timeout;
                answers && !progress.needs_image && progress.matched >= succession.mark
            });
            if !keeps_up || core.config().rank_of(link.identity) == 0 {
                link.in_step_since = now;
                continue;
            }
            let has_some = node.fitness.get(id).is_some_and(|fitness| fitness.procedures > 0);
            let has_registered = has_some || now >= link.in_step_since + REGISTERING_MS;
            if has_registered && link.disk_trouble.is_none() {
                heirs.push(link.identity);
            }
        }
        let own = node.level(node.identity().node);
        heirs.retain(|heir| node.level(heir.node) > own);
        heirs.sort_by_key(|heir| Reverse(node.level(heir.node)));
        heirs
    }

    fn try_heir(&mut self, node: &mut Node, heirs: &[Identity]) {
        let Succession { tries, tried_at, .. } = self.succession;
        let pause = self.core.election_time() << tries.clamp(1, DOUBLINGS_MAX);
        let is_early = tried_at.is_some_and(|at| node.now < at + pause);
        // A change of members has to be finished first, and a transfer would hold it up.
        if heirs.is_empty() || is_early || self.core.pending_config() {
            return;
        }
        (self.succession.tries, self.succession.tried_at) = (tries + 1, Some(node.now));
        let to = heirs[tries as usize % heirs.len()];
        self.drive(node, CoreInput::TransferLeadership { to });
    }
}
