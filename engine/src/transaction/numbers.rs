//! The provisional numbers of a transaction's new records, which get places in this order.

use std::ops::Range;

/// Ascending numbers. They have holes only after a delete or a rollback.
#[derive(Clone, Debug)]
pub(crate) enum Numbers {
    Run(Range<u64>),
    Listed(Vec<u64>),
}

impl Numbers {
    pub(crate) const NONE: Numbers = Numbers::Run(0..0);

    /// How many numbers stand before this one, if it is there.
    pub(crate) fn position(&self, number: u64) -> Option<usize> {
        match self {
            Numbers::Run(run) => run.contains(&number).then(|| (number - run.start) as usize),
            Numbers::Listed(all) => all.binary_search(&number).ok(),
        }
    }
}
