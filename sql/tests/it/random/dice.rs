//! Random choices that a seed repeats.

use std::cell::RefCell;

use quorate_kit::Random;

/// A generator that the nested closures of a grammar can share.
pub(super) struct Dice(RefCell<Random>);

impl Dice {
    pub(super) fn new(seed: u64) -> Dice {
        Dice(RefCell::new(Random::new(seed)))
    }

    pub(super) fn below(&self, limit: usize) -> usize {
        self.0.borrow_mut().index(limit)
    }

    pub(super) fn one_in(&self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub(super) fn pick<'a, T>(&self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }

    /// From one to `most` of the items, each once, in any order.
    pub(super) fn some<T: Clone>(&self, items: &[T], most: usize) -> Vec<T> {
        let mut rest = items.to_vec();
        let count = 1 + self.below(most.min(items.len()));
        (0..count).map(|_| rest.swap_remove(self.below(rest.len()))).collect()
    }

    /// From one to `most` texts, joined.
    pub(super) fn list(&self, most: usize, between: &str, item: impl Fn() -> String) -> String {
        (0..=self.below(most)).map(|_| item()).collect::<Vec<_>>().join(between)
    }
}
