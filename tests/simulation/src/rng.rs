//! The simulator's random numbers. Frozen, so that a seed means the same schedule for ever.

use quorate_kit::Random;

/// The generator for a seed.
pub(crate) fn seeded(seed: u64) -> Random {
    Random::new(seed ^ 0x5851_f42d_4c95_7f2d)
}
