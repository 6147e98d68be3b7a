//! Two equal voters with an arbiter, with `--pair`. Must change nothing in the other runs.
//!
//! `arbiter` is the register and the way to it. `mishaps` are its faults in the storm, beside those
//! of every run. `dispensable` says when a node may lose its data. After the storm, `trials` strike
//! a pair that is ready with one fault at a time, `overruling` tries `recover` on it, and
//! `half_broken` a slow entry and a revocation.
//! `slips` are an operator's mistakes with damaged disks and old copies.
//!
//! The usual checkers judge that the nodes never commit apart and lose no commit. They take a swap
//! that the arbiter has really stored in place of the other node's vote.

mod arbiter;
mod dispensable;
mod half_broken;
mod mishaps;
mod overruling;
mod slips;
mod trials;

use std::collections::BTreeSet;

use quorate_kit::Random;
use quorate_replica::admin::AdminAnswer;

use crate::options::{Mix, Options};
use crate::rng::seeded;
use crate::world::World;
use arbiter::{Arbiter, Call, Way};
use mishaps::Mishap;

pub(crate) use arbiter::Asking;

const RANKS: [&[u32]; 6] = [&[1, 1], &[1, 1], &[1, 1], &[2, 2], &[1, 1, 0], &[0, 1, 1]];

/// Something that is going to happen to an arbiter.
#[derive(Clone, Debug)]
pub(crate) enum PairEvent {
    Serve(Call),
    Answer(Call, Result<Vec<u8>, String>),
    Strike(Mishap),
}

/// The arbiters of a run. They have random numbers of their own.
pub(crate) struct Pair {
    rng: Random,
    arbiters: [Arbiter; 2],
    /// By slot.
    ways: Vec<Way>,
    /// Chance that a request is lost or late, or its reply is lost.
    loss: u64,
    /// Until then an error, a late request or the break of a link is still to come.
    troubled_until: u64,
    /// The nodes that have lost data and are not ready again. The record must stay meanwhile.
    bereft: BTreeSet<usize>,
    /// The storm is over, and faults strike one at a time.
    is_on_trial: bool,
    /// The node whose next swap is held up until a trial lets it go, and that swap.
    held_up: Option<(usize, Option<Call>)>,
    /// The answers to the newest uses of `recover`.
    recoveries: Vec<AdminAnswer>,
}

impl Pair {
    /// Fits the mix to a pair, if the run has one.
    pub(crate) fn of(seed: u64, mix: &mut Mix, options: &Options) -> Option<Self> {
        if !options.pair {
            return None;
        }
        let mut rng = seeded(seed.rotate_left(52));
        mix.ranks = rng.pick(&RANKS).to_vec();
        mix.slow_node = mix.slow_node.map(|node| node % mix.ranks.len());
        // The trials take the place of liveness mode and of a lost majority.
        mix.core.clear();
        (mix.recovers, mix.double_every_ms) = (false, 0);
        mix.operate_every_ms = if rng.below(2) == 0 { 0 } else { rng.between(200, 1_500) };
        // A pair takes a second to register, and as long to become whole after each fault.
        mix.storm_ms += 3_000;
        let loss = *rng.pick(&[0, 0, 30_000, 300_000]);
        Some(Self {
            rng,
            arbiters: Default::default(),
            ways: vec![Way::default(); 2 * (mix.ranks.len() + crate::operators::ADDED_MAX)],
            loss,
            troubled_until: 0,
            bereft: BTreeSet::new(),
            is_on_trial: false,
            held_up: None,
            recoveries: Vec::new(),
        })
    }
}

impl World {
    pub(crate) fn happen_to_pair(&mut self, event: PairEvent) -> Result<(), String> {
        match event {
            PairEvent::Serve(call) => self.serve(call),
            PairEvent::Answer(call, content) => self.answer(call, content),
            PairEvent::Strike(mishap) => self.befall(mishap),
        }
    }

    pub(crate) fn is_on_trial(&self) -> bool {
        self.pair.as_ref().is_some_and(|pair| pair.is_on_trial)
    }

    fn pair(&self) -> &Pair {
        self.pair.as_ref().expect("only runs with a pair get here")
    }

    fn pair_mut(&mut self) -> &mut Pair {
        self.pair.as_mut().expect("only runs with a pair get here")
    }

    fn run_for(&mut self, low_ms: u64, high_ms: u64) -> Result<(), String> {
        let wait = self.pair_mut().rng.between(low_ms, high_ms);
        self.run_until(self.now + wait, |_| false)
    }
}
