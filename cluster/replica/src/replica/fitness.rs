//! How fit each node is to lead, judged by the procedures that it can run.
//!
//! The leader runs all procedures. An application is taken to have all of them, since it may
//! register one at any time. A node without an application has only those of libraries, and is the
//! less fit the fewer it has. `member/succession` acts on that order.
//!
//! Only nodes without an application and their peers speak of this. A peer that says nothing is an
//! application, as every node of an earlier release is.

use quorate_consensus::{NodeId, Ticks};

use super::message::{Fitness, PeerMessage};
use super::node::Node;

/// How often an unchanged fitness is repeated, as any message can be lost, ms.
const REPEAT_MS: Ticks = 5_000;

/// A node's place in the order of fitness; a greater one is fitter.
pub(super) type Level = u64;

fn level_of(fitness: Option<&Fitness>) -> Level {
    match fitness {
        Some(Fitness { has_program: false, procedures }) => Level::from(*procedures),
        _ => Level::MAX,
    }
}

impl Node {
    /// True if this node, or one that it has met, has no application.
    pub(super) fn knows_node_without_application(&self) -> bool {
        !self.settings.has_program || self.fitness.values().any(|peer| !peer.has_program)
    }

    /// A listed node that runs an application, or may: it has not said otherwise.
    pub(super) fn node_with_application(&self) -> Option<NodeId> {
        self.member_list.iter().map(|(id, _)| id).find(|id| self.level(*id) == Level::MAX)
    }

    /// The level of this node, or of another one as it last reported it.
    pub(super) fn level(&self, id: NodeId) -> Level {
        if id == self.identity().node {
            return level_of(Some(&self.own_fitness()));
        }
        level_of(self.fitness.get(&id))
    }

    /// True if a listed voter is fitter than this node, or may be: it need not be connected.
    pub(super) fn lists_fitter_voter(&self) -> bool {
        let own = self.level(self.identity().node);
        self.member_list.iter().any(|(id, listed)| listed.rank > 0 && self.level(id) > own)
    }

    /// Reports this node's fitness to the peers that need it and lack it.
    pub(super) fn tell_fitness(&mut self) {
        if !self.knows_node_without_application() {
            return;
        }
        let (own, now) = (self.own_fitness(), self.now);
        let mut untold = Vec::new();
        for (id, link) in &mut self.links {
            let is_needed = !own.has_program || level_of(self.fitness.get(id)) < Level::MAX;
            let is_known = |(told, at)| told == own && now < at + REPEAT_MS;
            if is_needed && !link.told_fitness.is_some_and(is_known) {
                link.told_fitness = Some((own, now));
                untold.push(link.identity);
            }
        }
        untold.into_iter().for_each(|peer| self.send(peer, PeerMessage::Fitness(own)));
    }

    /// Notes a peer's fitness. Its first report over a link is answered: the peer may have taken
    /// the link into use later than this node, and ignored what came before.
    pub(super) fn hear_fitness(&mut self, from: NodeId, fitness: Fitness) {
        if self.fitness.insert(from, fitness).is_none()
            && let Some(link) = self.links.get_mut(&from)
        {
            link.told_fitness = None;
        }
    }

    fn own_fitness(&self) -> Fitness {
        Fitness { has_program: self.settings.has_program, procedures: self.procedures.count() }
    }
}
