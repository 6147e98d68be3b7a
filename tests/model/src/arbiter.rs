//! The registers of a pair's arbiters, and the requests and answers on their way. Must never decide
//! what a node writes: the core does.
//!
//! A swap can take effect at any time after it was asked for, also after a crash of its node, or
//! never. A win can be reported at any later time, and any number of times. So lost replies and
//! crashes of the arbiter need no action of their own. An arbiter that has lost its record is
//! another register, so there are two.

use quorate_consensus::{Arbitration, Identity};

/// The identities of the registers. A pair begins with the first.
pub(crate) const REGISTERS: [u64; 2] = [1, 2];

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Arbiters {
    contents: Vec<Arbitration>,
    /// The new contents of the swaps that expect a present content, sorted.
    swaps: Vec<Arbitration>,
    /// Every content that has ever named a winner, sorted.
    wins: Vec<Arbitration>,
}

/// The content of a new register, which also arms a pair that begins with it.
pub(crate) fn first_content(register: u64) -> Arbitration {
    Arbitration { register, generation: Default::default(), winner: None }
}

impl Arbiters {
    pub(crate) fn new() -> Self {
        Self { contents: REGISTERS.map(first_content).to_vec(), ..Self::default() }
    }

    pub(crate) fn contents(&self) -> &[Arbitration] {
        &self.contents
    }

    pub(crate) fn swaps(&self) -> &[Arbitration] {
        &self.swaps
    }

    pub(crate) fn wins_of(&self, who: Identity) -> impl Iterator<Item = &Arbitration> {
        self.wins.iter().filter(move |win| win.winner == Some(who))
    }

    pub(crate) fn has_winner(&self) -> bool {
        !self.wins.is_empty()
    }

    /// A swap of the present content of its register is on its way.
    pub(crate) fn ask(&mut self, new: Arbitration) {
        insert(&mut self.swaps, new);
    }

    /// The swap takes effect. The others on that register fail, as no content ever comes back.
    pub(crate) fn swap(&mut self, new: Arbitration) {
        self.swaps.retain(|other| other.register != new.register);
        let content = self.contents.iter_mut().find(|it| it.register == new.register);
        *content.expect("a swap names one of the registers") = new;
        if new.winner.is_some() {
            insert(&mut self.wins, new);
        }
    }
}

fn insert(sorted: &mut Vec<Arbitration>, new: Arbitration) {
    let key = |it: &Arbitration| (it.register, it.generation, it.winner);
    if let Err(place) = sorted.binary_search_by_key(&key(&new), key) {
        sorted.insert(place, new);
    }
}
