//! Random choices that a seed repeats.

use std::cell::Cell;

/// SplitMix64.
pub(super) struct Dice(Cell<u64>);

impl Dice {
    pub(super) fn new(seed: u64) -> Dice {
        Dice(Cell::new(seed))
    }

    pub(super) fn below(&self, limit: usize) -> usize {
        self.0.set(self.0.get().wrapping_add(0x9E37_79B9_7F4A_7C15));
        let bits = self.0.get();
        let bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((bits ^ (bits >> 31)) % limit as u64) as usize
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
