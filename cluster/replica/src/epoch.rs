//! Epochs, which keep the histories of a cluster before and after a recovery apart.
//!
//! A cluster that lost the majority of its rank for good can be formed again from a survivor. Its
//! history then differs from the history that the lost nodes may still hold, so it gets a new
//! epoch, and the two never mix.

use std::cmp::Ordering;
use std::fmt;

/// A cluster's epoch: a count of its recoveries, and random bits that distinguish two independent
/// recoveries with the same count.
///
/// The first epoch is `Epoch::default()`, with both fields 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Epoch {
    /// How often the cluster was formed again.
    pub counter: u64,
    /// 64 random bits, drawn at the recovery; 0 in the first epoch.
    pub bits: u64,
}

impl Epoch {
    /// Compares two epochs of the same cluster: the greater replaces the lesser. `None` means equal
    /// counters with different bits: two histories that can never merge.
    pub fn compare(self, other: Self) -> Option<Ordering> {
        match self.counter.cmp(&other.counter) {
            Ordering::Equal if self.bits != other.bits => None,
            ordering => Some(ordering),
        }
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:016x}", self.counter, self.bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greater_counter_replaces_and_other_bits_never_meet() {
        let epoch = |counter, bits| Epoch { counter, bits };
        assert_eq!(epoch(2, 9).compare(epoch(1, 10)), Some(Ordering::Greater));
        assert_eq!(epoch(1, 10).compare(epoch(2, 9)), Some(Ordering::Less));
        assert_eq!(epoch(2, 9).compare(epoch(2, 9)), Some(Ordering::Equal));
        assert_eq!(epoch(2, 9).compare(epoch(2, 8)), None);
        assert_eq!(epoch(2, 255).to_string(), "2.00000000000000ff");
    }
}
