//! Hashing for tables in memory. No result and no stored byte may depend on it: the hashes that
//! nodes compare are in `digest`.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::LazyLock;

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The hash of a key. It is seeded, so that users cannot choose keys that crowd one bucket.
#[inline]
pub(crate) fn hash(key: &[u8]) -> u64 {
    static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0));
    xxh3_64_with_seed(key, *SEED)
}

/// Hashes a number with one multiplication. The default has no seed, so it is for numbers that
/// users do not choose: ids, and seeded hashes.
#[derive(Debug, Default)]
pub struct MultiplyHasher(u64);

impl Hasher for MultiplyHasher {
    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    #[inline]
    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    /// Folds both halves of a product, so that every input bit affects every bit of the hash.
    #[inline]
    fn write_u64(&mut self, number: u64) {
        const GOLDEN: u128 = 0x9E37_79B9_7F4A_7C15; // 2^64 by the golden ratio
        let product = u128::from(self.0 ^ number) * GOLDEN;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }
}

/// Starts each [`MultiplyHasher`] of a table from a secret, for numbers that users can choose.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RandomSeed(u64);

impl Default for RandomSeed {
    fn default() -> RandomSeed {
        RandomSeed(RandomState::new().hash_one(0))
    }
}

impl BuildHasher for RandomSeed {
    type Hasher = MultiplyHasher;

    #[inline]
    fn build_hasher(&self) -> MultiplyHasher {
        MultiplyHasher(self.0)
    }
}
