//! Holds the only voter back while the other node may have taken over. Such a voter needs nobody
//! for a commit, so only the arbiter or its peer can tell it.

use quorate_planted::plant;

use super::super::super::node::Node;
use super::super::super::register::{Found, Record};
use super::super::Member;

/// Why the only voter must not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    /// It has just started, and has heard nothing yet.
    Unconfirmed,
    /// `recover` has begun another epoch.
    Recovered,
    /// The pair has got beyond this node's log, so its disk was restored from a copy.
    Outdated,
}

impl Member {
    /// Runs whenever the register, the links or the configuration may have changed.
    pub(in super::super::super) fn look_at_hold(&mut self, node: &mut Node) {
        let is_alone = self.core.config().sole_voter() == Some(node.identity());
        plant!(node.settings, WinnerNeverHeld, is_alone = false);
        let hold = if is_alone && node.register.is_set { self.next_hold(node) } else { None };
        let before = std::mem::replace(&mut self.pairing.hold, hold);
        if before.is_some() != hold.is_some() {
            self.veto(node, node.vetoed || node.witness.is_in_question());
        }
    }

    /// Holds a node that has just started as the only voter.
    pub(in super::super::super) fn begin_hold(&mut self, node: &mut Node) {
        if node.register.is_set && self.core.config().sole_voter() == Some(node.identity()) {
            self.pairing.hold = Some(Hold::Unconfirmed);
            self.veto(node, true);
        }
    }

    fn next_hold(&self, node: &Node) -> Option<Hold> {
        let has_rank = |id| node.roster.rank(id).is_some_and(|rank| rank > 0);
        // Nodes of different epochs are never linked.
        let meets_peer = node.links.keys().copied().any(has_rank);
        // The winner itself may have lost the entry that gave its peer a rank again.
        let is_ahead = |Record { round, .. }: &Record| {
            round.generation > self.log_end() && round.winner != Some(node.identity())
        };
        match (node.register.found, self.pairing.hold) {
            (Found::Own(record), _) if is_ahead(&record) => Some(Hold::Outdated),
            (Found::Own(record), _) if !record.is_asked => None,
            (Found::Later(_), _) | (_, Some(Hold::Recovered)) => {
                (!meets_peer).then_some(Hold::Recovered)
            }
            // A node that became the only voter without a claim does not depend on the arbiter.
            (_, Some(Hold::Unconfirmed)) if node.register.failure.is_some() => {
                (!meets_peer && self.core.config().arbiter.is_some()).then_some(Hold::Unconfirmed)
            }
            (_, hold) => hold,
        }
    }
}
