//! The actions of a pair and its arbiters. Any node may take its peer for dead at any moment.

use quorate_consensus::{Arbitration, Content, Input, Role};

use super::{Explored, World};
use crate::action::Action;
use crate::arbiter::{REGISTERS, unmarked};
use crate::check::Wrong;
use crate::event::Event;

impl World {
    pub(super) fn pair_actions(&self, model: &Explored, actions: &mut Vec<Action>) {
        actions.extend(self.arbiters.swaps().iter().copied().map(Action::Swap));
        for (place, node) in self.nodes.iter().enumerate() {
            for found in self.arbiters.contents() {
                let arming = node.core.swap_for(&found.round, false).map(unmarked);
                let swaps = [arming, self.claim(model, place, found)];
                actions.extend(swaps.into_iter().flatten().map(|new| Action::Ask(place, new)));
            }
            if self.is_busy(model, place) {
                continue;
            }
            actions.extend(self.arbiters.wins_of(node.who()).map(|win| Action::Win(place, *win)));
            if self.left.registrations > 0 && node.core.role() == Role::Leader {
                let choices = REGISTERS.map(Some).into_iter().chain([None]);
                actions.extend(choices.map(|register| Action::Register(place, register)));
            }
        }
    }

    pub(super) fn register(&mut self, model: &Explored, place: usize, register: Option<u64>) {
        let last = self.nodes[place].core.last().0;
        self.input(model, place, Input::ProposeArbiter { register });
        if self.nodes[place].core.last().0 > last {
            self.left.registrations -= 1;
        }
    }

    /// A node that does not know tentative claims neither sees nor keeps a mark.
    fn claim(&self, model: &Explored, place: usize, found: &Content) -> Option<Content> {
        let core = &self.nodes[place].core;
        if model.setup.tentative.contains(&place) {
            return core.tentative_swap_for(found);
        }
        core.swap_for(&found.round, true).map(unmarked)
    }

    /// A node may be deaf from now on, so it must not ask for a win before it has read its mark.
    pub(super) fn ask(&mut self, model: &Explored, place: usize, new: Content) {
        let own = Some(self.who(place).node);
        let has_read_mark =
            |found: &Content| found.round.register == new.round.register && found.claimant == own;
        let is_alone = self.nodes[place].core.config().sole_voter().is_some();
        if is_alone {
            model.tally.note(Event::RecordClosed);
        }
        let is_win = new.round.winner.is_some() && new.claimant.is_none() && !is_alone;
        let knows_marks = model.setup.tentative.contains(&place);
        if is_win && knows_marks && !self.arbiters.contents().iter().any(has_read_mark) {
            self.truth.fail(Wrong::LockedOut);
        }
        self.arbiters.ask(new);
    }

    pub(super) fn swap(&mut self, model: &Explored, new: Content) {
        let old = self.arbiters.swap(new);
        let successor = new.claimant.or(new.round.winner.map(|winner| winner.node));
        if old.claimant.is_some() && successor.is_some() && successor != old.claimant {
            model.tally.note(Event::ClaimTakenOver);
        }
        if new.claimant.is_some() {
            self.check_others_may_claim(model, &new);
        } else if new.round.winner.is_none() {
            model.tally.note(Event::Armed);
        } else if old.round.winner == new.round.winner {
            model.tally.note(Event::ClaimedInReturn);
        }
    }

    fn check_others_may_claim(&mut self, model: &Explored, marked: &Content) {
        let may_claim = |place, found| self.claim(model, place, found).is_some();
        let plain = unmarked(marked.round);
        if (0..self.nodes.len()).any(|it| may_claim(it, &plain) && !may_claim(it, marked)) {
            self.truth.fail(Wrong::LockedOut);
        }
    }

    pub(super) fn win(&mut self, model: &Explored, place: usize, record: Arbitration) {
        let core = &self.nodes[place].core;
        if core.has_won(&record) {
            model.tally.note(Event::WentAlone);
        } else if core.config().sole_voter().is_none() && !core.is_going_alone() {
            model.tally.note(Event::OldWinIgnored);
        }
        self.input(model, place, Input::Won { record });
    }
}
