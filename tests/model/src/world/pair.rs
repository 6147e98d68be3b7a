//! The actions of a pair and its arbiters. Any node may take its peer for dead at any moment.

use quorate_consensus::{Arbitration, Input, Role};

use super::{Explored, World};
use crate::action::Action;
use crate::arbiter::REGISTERS;
use crate::event::Event;

impl World {
    pub(super) fn pair_actions(&self, model: &Explored, actions: &mut Vec<Action>) {
        actions.extend(self.arbiters.swaps().iter().copied().map(Action::Swap));
        for (place, node) in self.nodes.iter().enumerate() {
            for found in self.arbiters.contents() {
                let swaps = [false, true].map(|claims| node.core.swap_for(found, claims));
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

    pub(super) fn swap(&mut self, model: &Explored, new: Arbitration) {
        let old = self.arbiters.contents().iter().find(|old| old.register == new.register);
        if new.winner.is_none() {
            model.tally.note(Event::Armed);
        } else if old.is_some_and(|old| old.winner == new.winner) {
            model.tally.note(Event::ClaimedInReturn);
        }
        self.arbiters.swap(new);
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
