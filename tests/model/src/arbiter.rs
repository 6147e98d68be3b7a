//! The registers of a pair's arbiters, and the requests and answers on their way. Must never decide
//! what a node writes: the core does.
//!
//! A register is a plain one, with compare-and-swap and no rule of its own. A swap can take effect
//! at any time after it was asked for, also after a crash of its node, or never. A win can be
//! reported at any later time, and any number of times. So lost replies and crashes of the arbiter
//! need no action of their own. An arbiter that has lost its record is another register, so there
//! are two.
//!
//! Tentative claims come and go, so a content can come back and meet a late swap. Here a swap stays
//! possible until the round changes, whatever mark it expects. That includes all real orders.

use quorate_consensus::{Arbitration, Content, Identity};

/// The identities of the registers. A pair begins with the first.
pub(crate) const REGISTERS: [u64; 2] = [1, 2];

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Arbiters {
    contents: Vec<Content>,
    /// The new contents of the swaps that expect a present round, sorted.
    swaps: Vec<Content>,
    /// Every content that has ever named a winner, sorted.
    wins: Vec<Content>,
}

/// The round of a new register, which also arms a pair that begins with it.
pub(crate) fn first_round(register: u64) -> Arbitration {
    Arbitration { register, generation: Default::default(), winner: None }
}

pub(crate) fn unmarked(round: Arbitration) -> Content {
    Content { round, claimant: None }
}

impl Arbiters {
    pub(crate) fn new() -> Self {
        Self { contents: REGISTERS.map(first_round).map(unmarked).to_vec(), ..Self::default() }
    }

    pub(crate) fn contents(&self) -> &[Content] {
        &self.contents
    }

    pub(crate) fn swaps(&self) -> &[Content] {
        &self.swaps
    }

    pub(crate) fn wins_of(&self, who: Identity) -> impl Iterator<Item = &Arbitration> {
        self.wins.iter().map(|win| &win.round).filter(move |win| win.winner == Some(who))
    }

    pub(crate) fn has_winner(&self) -> bool {
        !self.wins.is_empty()
    }

    /// A swap of the present content of its register is on its way.
    pub(crate) fn ask(&mut self, new: Content) {
        insert(&mut self.swaps, new);
    }

    /// The swap takes effect, and returns the old content. If it changes the round, the other swaps
    /// on that register fail, as no round ever comes back.
    pub(crate) fn swap(&mut self, new: Content) -> Content {
        let register = new.round.register;
        let content = self.contents.iter_mut().find(|it| it.round.register == register);
        let old = std::mem::replace(content.expect("a swap names one of the registers"), new);
        if old.round != new.round {
            self.swaps.retain(|other| other.round.register != register);
        }
        if new.round.winner.is_some() {
            insert(&mut self.wins, unmarked(new.round));
        }
        old
    }
}

fn insert(sorted: &mut Vec<Content>, new: Content) {
    let key = |it: &Content| (it.round.register, it.round.generation, it.round.winner, it.claimant);
    if let Err(place) = sorted.binary_search_by_key(&key(&new), key) {
        sorted.insert(place, new);
    }
}
