//! The frozen hash of everything that is compared between nodes: certification points, the state
//! hash, the dictionary.
//!
//! All of it is xxh3, and all of it is replicated state: two nodes that hash differently decide
//! differently. The test vectors at the bottom freeze every function; changing one changes the wire
//! version.
//!
//! The state hash is *additive*: each record adds its hash to a 128-bit sum, and a removal
//! subtracts it. So the sum follows the state at constant cost and does not depend on the order in
//! which the state was reached.

use quorate_schema::{ClassId, Dictionary, IndexId};
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_64_with_seed, xxh3_128, xxh3_128_with_seed};

use crate::Handle;

const POINT_RECORD: u8 = 1;
const POINT_UNIQUE_KEY: u8 = 2;
const POINT_MEMBERSHIP: u8 = 3;

/// The point of one record: written by its update and its delete.
pub(crate) fn record_point(class: ClassId, id: u64) -> u64 {
    let mut bytes = [0; 13];
    bytes[0] = POINT_RECORD;
    bytes[1..5].copy_from_slice(&class.0.to_le_bytes());
    bytes[5..].copy_from_slice(&id.to_le_bytes());
    xxh3_64(&bytes)
}

/// How unique keys become points.
///
/// For a key of up to 8 bytes, xxh3 depends on little more than the key XOR the seed. With adjacent
/// seeds, such as the numbers of indexes, a short key of one index has the same point as another
/// short key of another index, so concurrent writers of the two always conflict. That costs a retry
/// and hides no conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyPoints {
    /// As in every release so far. In a cluster, nodes of two releases certify each other's reads,
    /// and a point computed differently would hide a conflict.
    Frozen,
    /// With seeds that are far apart, for a database that no other node ever certifies for.
    Apart,
}

impl KeyPoints {
    /// The point of one key of one unique index: written by every operation that adds or removes
    /// the key.
    #[inline]
    pub(crate) fn point(self, index: IndexId, key: &[u8]) -> u64 {
        let seed = u64::from(POINT_UNIQUE_KEY) << 32 | u64::from(index.0);
        match self {
            KeyPoints::Frozen => xxh3_64_with_seed(key, seed),
            KeyPoints::Apart => xxh3_64_with_seed(key, seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)),
        }
    }
}

/// The point of a class's set of records: written by insert and delete.
pub(crate) fn membership_point(class: ClassId) -> u64 {
    let mut bytes = [0; 5];
    bytes[0] = POINT_MEMBERSHIP;
    bytes[1..].copy_from_slice(&class.0.to_le_bytes());
    xxh3_64(&bytes)
}

/// The point of the records that a class's `keep` counts on: written by a delete, and by an update
/// that lowers a key of its index. Other writes cannot save a record that is beyond the count.
pub(crate) fn kept_point(class: ClassId) -> u64 {
    record_point(class, 0) // no record has this place
}

/// One record's term of the state hash.
pub(crate) fn record_digest(class: ClassId, id: u64, creation: u64, image: &[u8]) -> u128 {
    xxh3_128_with_seed(image, record_seed(class, id, creation))
}

/// What a new image of a record adds to the state hash.
#[inline(always)]
pub(crate) fn update_digest(
    Handle { class, id, creation }: Handle,
    old: &[u8],
    new: &[u8],
) -> u128 {
    let seed = record_seed(class, id, creation);
    xxh3_128_with_seed(new, seed).wrapping_sub(xxh3_128_with_seed(old, seed))
}

#[inline(always)]
fn record_seed(class: ClassId, id: u64, creation: u64) -> u64 {
    // Class 4, id 8, creation 8 and four zeros, put together as the words that are hashed.
    let words = [u64::from(class.0) | id << 32, id >> 32 | creation << 32, creation >> 32];
    xxh3_64(words.map(u64::to_le_bytes).as_flattened())
}

/// The term of the state hash for one place in the free list of a class.
pub(crate) fn free_digest(class: ClassId, position: u64, id: u64) -> u128 {
    let mut bytes = [0; 24];
    bytes[..4].copy_from_slice(b"free");
    bytes[4..8].copy_from_slice(&class.0.to_le_bytes());
    bytes[8..16].copy_from_slice(&position.to_le_bytes());
    bytes[16..].copy_from_slice(&id.to_le_bytes());
    xxh3_128(&bytes)
}

/// The term of the state hash for the counters of a class.
pub(crate) fn counters_digest(class: ClassId, next_id: u64, next_autoid: u64) -> u128 {
    let mut bytes = [0; 24];
    bytes[..4].copy_from_slice(b"next");
    bytes[4..8].copy_from_slice(&class.0.to_le_bytes());
    bytes[8..16].copy_from_slice(&next_id.to_le_bytes());
    bytes[16..].copy_from_slice(&next_autoid.to_le_bytes());
    xxh3_128(&bytes)
}

/// The digest that nodes compare at one log index: the state hash, the log index, the bytes used,
/// and the replicated state of the caller's layer.
pub(crate) fn told_digest(state: u128, index: u64, used_bytes: u64, beside: &[u8]) -> u128 {
    let mut hasher = Xxh3::new();
    hasher.update(b"told");
    hasher.update(&state.to_le_bytes());
    hasher.update(&index.to_le_bytes());
    hasher.update(&used_bytes.to_le_bytes());
    hasher.update(beside);
    hasher.digest128()
}

/// A hash of a dictionary, local classes included. Two hashes are equal exactly if the stored forms
/// ([`Dictionary::as_stored`]) have the same canonical DDL. Programs may use other names.
///
/// Nodes compare it when they connect, and an image carries the digest of its dictionary.
pub fn dictionary_digest(dictionary: &Dictionary) -> u128 {
    xxh3_128(dictionary.as_stored().to_ddl().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_are_frozen() {
        let class = ClassId(3);
        let found = [
            u128::from(record_point(class, 77)),
            u128::from(KeyPoints::Frozen.point(IndexId(5), b"LOWW")),
            u128::from(membership_point(class)),
            record_digest(class, 77, 1000, b"image"),
            free_digest(class, 2, 77),
            counters_digest(class, 78, 12),
            told_digest(5, 6, 7, b"beside"),
        ];
        let frozen = [
            0xfbb83fd09ea0f735,
            0xe2b2055f8151fede,
            0xed511b857331e1a0,
            0x8347c8739cc65c158aa80fe18f96c983,
            0x8fe51682bcd8e9b2ea713c50b78c92a6,
            0x77bbda469b0a59f4c8f71bc16cecadb2,
            0x2c27a68f0139d5dd81f60c23430fd239,
        ];
        assert_eq!(found, frozen, "{found:#x?}");
    }

    #[test]
    fn points_of_different_kinds_differ() {
        assert_ne!(record_point(ClassId(0), 1), record_point(ClassId(1), 0));
        assert_ne!(membership_point(ClassId(0)), KeyPoints::Frozen.point(IndexId(0), b""));
    }

    #[test]
    fn short_keys_of_different_indexes_have_points_of_their_own() {
        let mut points = std::collections::HashMap::new();
        for index in 0..8 {
            for number in 0..4096_u16 {
                let [high, low] = number.to_be_bytes();
                for key in
                    [&[low][..], &[high, low], &[1, high, low], &[high, 1, 1, 1, 1, 1, 1, low]]
                {
                    let of = (index, key.to_vec());
                    let before =
                        points.insert(KeyPoints::Apart.point(IndexId(index), key), of.clone());
                    assert!(before.is_none_or(|before| before == of), "{of:?}");
                }
            }
        }
    }
}
