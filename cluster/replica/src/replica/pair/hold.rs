//! Holds the only voter back while the other node may have taken over. Such a voter needs nobody
//! for a commit, so only the arbiter or its peer can tell it.

use quorate_planted::plant;

use super::super::register::{Found, Record};
use super::super::view::{View, log_end};
use super::Pairing;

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

impl Pairing {
    /// Runs whenever the register, the links or the configuration may have changed. True if the
    /// hold begins or ends.
    pub(crate) fn look_at_hold(&mut self, view: &View<'_>) -> bool {
        let View { node, core, .. } = *view;
        let is_alone = core.config().sole_voter() == Some(node.identity());
        plant!(node.settings, WinnerNeverHeld, is_alone = false);
        let hold = if is_alone && node.register.is_set { self.next_hold(view) } else { None };
        let before = std::mem::replace(&mut self.hold, hold);
        before.is_some() != hold.is_some()
    }

    /// Holds a node that has just started as the only voter. True if it is one.
    pub(crate) fn begin_hold(&mut self, view: &View<'_>) -> bool {
        let View { node, core, .. } = *view;
        let is_held = node.register.is_set && core.config().sole_voter() == Some(node.identity());
        if is_held {
            self.hold = Some(Hold::Unconfirmed);
        }
        is_held
    }

    fn next_hold(&self, view: &View<'_>) -> Option<Hold> {
        let View { node, core, .. } = *view;
        let has_rank = |id| node.member_list.rank(id).is_some_and(|rank| rank > 0);
        // Nodes of different epochs are never linked.
        let meets_peer = node.links.keys().copied().any(has_rank);
        // The winner itself may have lost the entry that gave its peer a rank again.
        let is_ahead = |Record { round, .. }: &Record| {
            round.generation > log_end(core) && round.winner != Some(node.identity())
        };
        match (node.register.found, self.hold) {
            (Found::Own(record), _) if is_ahead(&record) => Some(Hold::Outdated),
            (Found::Own(record), _) if !record.is_asked => None,
            (Found::Later(_), _) | (_, Some(Hold::Recovered)) => {
                (!meets_peer).then_some(Hold::Recovered)
            }
            // A node that became the only voter without a claim does not depend on the arbiter.
            (_, Some(Hold::Unconfirmed)) if node.register.failure.is_some() => {
                (!meets_peer && core.config().arbiter.is_some()).then_some(Hold::Unconfirmed)
            }
            (_, hold) => hold,
        }
    }
}
