//! Random numbers from a seed, so that the seed is all that a failed test needs to be repeated.
//!
//! Every sequence here is frozen: tests name seeds that once found a bug, and each planted bug has
//! a budget of seeds. New tests take [`Random::new`]. The other constructors give the sequences
//! that older tests were recorded with.

/// 2^64 divided by the golden ratio. Its multiples spread evenly over all numbers.
pub const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

/// A seeded generator of random numbers.
#[derive(Clone, Debug)]
pub struct Random {
    state: u64,
    algorithm: Algorithm,
}

#[derive(Clone, Copy, Debug)]
enum Algorithm {
    SplitMix,
    XorShift { dropped_bits: u32 },
    XorShiftStar,
    Congruential { increment: u64 },
}

impl Random {
    /// SplitMix64 (Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014).
    pub fn new(seed: u64) -> Self {
        Self { state: seed, algorithm: Algorithm::SplitMix }
    }

    /// Marsaglia's xorshift64. The state must not be 0; [`spread`] makes one from a seed.
    pub fn xorshift(state: u64) -> Self {
        Self { state, algorithm: Algorithm::XorShift { dropped_bits: 0 } }
    }

    /// The upper 53 bits of xorshift64, from a seed.
    pub fn xorshift53(seed: u64) -> Self {
        Self { state: spread(seed), algorithm: Algorithm::XorShift { dropped_bits: 11 } }
    }

    /// Vigna's xorshift64*. The state must not be 0.
    pub fn xorshift_star(state: u64) -> Self {
        Self { state, algorithm: Algorithm::XorShiftStar }
    }

    /// The upper 31 bits of a linear congruential generator with Knuth's multiplier.
    pub fn congruential(seed: u64, increment: u64) -> Self {
        Self { state: seed, algorithm: Algorithm::Congruential { increment } }
    }

    /// The next number: 64 random bits, unless the constructor says fewer.
    #[inline]
    pub fn bits(&mut self) -> u64 {
        let state = &mut self.state;
        match self.algorithm {
            Algorithm::SplitMix => {
                *state = state.wrapping_add(GOLDEN);
                mix(*state)
            }
            Algorithm::XorShift { dropped_bits } => {
                *state ^= *state << 13;
                *state ^= *state >> 7;
                *state ^= *state << 17;
                *state >> dropped_bits
            }
            Algorithm::XorShiftStar => {
                *state ^= *state >> 12;
                *state ^= *state << 25;
                *state ^= *state >> 27;
                state.wrapping_mul(0x2545_F491_4F6C_DD1D)
            }
            Algorithm::Congruential { increment } => {
                *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(increment);
                *state >> 33
            }
        }
    }

    /// A number below `bound`. A bound of 0 gives 0, and uses up no number.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.bits() % bound }
    }

    /// A position among `length` items. A length of 0 gives 0, and uses up a number like any other.
    #[inline]
    pub fn index(&mut self, length: usize) -> usize {
        self.below(length.max(1) as u64) as usize
    }

    /// A number from `low` up to and including `high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// True once in `times`.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times.max(1)) == 0
    }

    /// True this many times in a million.
    pub fn chance(&mut self, per_million: u64) -> bool {
        self.below(1_000_000) < per_million
    }

    /// One of the items, of which there must be one.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.index(items.len())]
    }

    /// Random bytes.
    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.bits() as u8).collect()
    }

    /// Damages bytes in one of the ways that files and networks do, or attackers would.
    pub fn damage(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..=self.below(3) {
            let at = self.index(bytes.len());
            match self.below(6) {
                _ if bytes.is_empty() => bytes.push(self.bits() as u8),
                0 => bytes[at] ^= 1 << self.below(8),
                1 => bytes[at] = *self.pick(&[0, 1, 0x7F, 0x80, 0xFF]),
                2 => bytes.truncate(at),
                3 => bytes.insert(at, self.bits() as u8),
                4 => {
                    bytes.remove(at);
                }
                _ => {
                    let end = (at + 4).min(bytes.len());
                    let word = (self.bits() as u32 >> self.below(32)).to_le_bytes();
                    bytes[at..end].copy_from_slice(&word[..end - at]);
                }
            }
        }
    }
}

/// The finaliser of SplitMix64: a permutation of all numbers, which scatters neighbours.
#[inline]
pub fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    number ^ (number >> 31)
}

/// A state for xorshift from a small seed: never 0, and far from the next seed's.
pub fn spread(seed: u64) -> u64 {
    seed.wrapping_mul(GOLDEN) | 1
}

/// How many seeds a random test tries: `in_ci`, unless `QUORATE_SEEDS` asks for a longer run.
pub fn seeds(in_ci: u64) -> u64 {
    let asked = std::env::var("QUORATE_SEEDS").ok();
    asked.map_or(in_ci, |text| text.parse().expect("QUORATE_SEEDS is a number"))
}
