//! Holds the only voter back while the other node may have taken over. Such a voter needs nobody
//! for a commit, so only the arbiter or its peer can tell it.

use quorate_planted::plant;

use super::super::evidence::is_outdated;
use super::super::message::Standing;
use super::super::node::Link;
use super::super::register::Found;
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

    pub(crate) fn is_outdated(&self) -> bool {
        self.hold == Some(Hold::Outdated)
    }

    fn next_hold(&self, view: &View<'_>) -> Option<Hold> {
        let View { node, core, .. } = *view;
        match (node.register.found, self.hold) {
            (Found::Own(record), _) if is_outdated(view, &record) => Some(Hold::Outdated),
            (Found::Own(record), _) if !record.is_asked => None,
            (Found::Later(_), _) | (_, Some(Hold::Recovered)) => {
                (!meets_peer(view)).then_some(Hold::Recovered)
            }
            // A node whose pair an operator has ended does not depend on the arbiter.
            (_, Some(Hold::Unconfirmed)) if node.register.failure.is_some() => {
                let is_confirmed = peer_links(view).any(|link| is_no_newer(view, link));
                (!is_confirmed && core.config().arbiter.is_some()).then_some(Hold::Unconfirmed)
            }
            (_, hold) => hold,
        }
    }
}

/// Whether the other node is linked. Nodes of different epochs never are.
pub(super) fn meets_peer(view: &View<'_>) -> bool {
    peer_links(view).next().is_some()
}

fn peer_links<'v>(view: &View<'v>) -> impl Iterator<Item = &'v Link> {
    let node = view.node;
    let has_rank = move |id| node.member_list.rank(id).is_some_and(|rank| rank > 0);
    node.links.values().filter(move |link| has_rank(link.identity.node))
}

/// True once a peer has shown that it has no entry of a later term than this node's log.
///
/// Its link does not show that: a peer objects only to the rollback of a voter, and this
/// incarnation may have been replaced since. Indexes are not compared, since a leader sends its
/// entries before it has stored them.
fn is_no_newer(view: &View<'_>, link: &Link) -> bool {
    let (own_term, _) = log_end(view.core);
    match link.standing {
        Some(Standing::Member(..)) => {
            link.ranks.peers_end().is_some_and(|(term, _)| term <= own_term)
        }
        Some(_) => true, // it has no state
        None => false,
    }
}
