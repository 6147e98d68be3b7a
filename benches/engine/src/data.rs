//! The records of every workload: the same keys, values and sums in every run and for every
//! contender.
//!
//! Keys are not stored but computed from their numbers, so choosing a key takes no cache space from
//! the contender.

use std::hint::black_box;

/// The length of a value.
pub(crate) const VALUE_BYTES: usize = 100;

/// The initial balance of a record; transfers move balances between records.
pub(crate) const BALANCE: u64 = 1_000;

/// The value of a record: its balance, its key, then bytes that every update changes.
pub(crate) type Value = [u8; VALUE_BYTES];

/// The set of records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Data {
    /// At least [`crate::workloads::SCAN`].
    pub(crate) records: u64,
    /// The greatest key at which a scan still finds enough records.
    last_start: u64,
}

impl Data {
    pub(crate) fn new(records: u64, scan: usize) -> Data {
        let mut keys: Vec<u64> = (0..records).map(key).collect();
        let at = keys.len().checked_sub(scan).expect("there are records enough for one scan");
        let (_, last_start, _) = keys.select_nth_unstable(at);
        Data { records, last_start: *last_start }
    }

    /// A random key.
    pub(crate) fn key(&self, chance: &mut Chance) -> u64 {
        key(chance.below(self.records))
    }

    /// A key with enough others after it for a scan.
    pub(crate) fn scan_start(&self, chance: &mut Chance) -> u64 {
        self.key(chance).min(self.last_start)
    }
}

/// The key of a number. Keys are distinct, and their order is unrelated to that of the numbers.
pub(crate) fn key(number: u64) -> u64 {
    mix(number.wrapping_add(1))
}

pub(crate) fn value(key: u64, balance: u64, stamp: u64) -> Value {
    let mut value = [stamp as u8; VALUE_BYTES];
    value[..8].copy_from_slice(&balance.to_le_bytes());
    value[8..16].copy_from_slice(&key.to_le_bytes());
    value
}

pub(crate) fn balance(value: &[u8]) -> u64 {
    u64::from_le_bytes(value[..8].try_into().expect("eight bytes"))
}

/// Reads a value as a program would, at its beginning and its end, and checks that it belongs to
/// the key. Returns the balance.
pub(crate) fn touch(key: u64, value: &[u8]) -> u64 {
    assert_eq!(value.len(), VALUE_BYTES, "the value of {key} has another length");
    assert_eq!(value[8..16], key.to_le_bytes(), "the value of {key} is that of another key");
    black_box(value[VALUE_BYTES - 1]);
    balance(value)
}

/// Random numbers that are the same in every run.
#[derive(Clone, Debug)]
pub(crate) struct Chance(u64);

impl Chance {
    pub(crate) fn new(seed: u64) -> Chance {
        Chance(mix(seed ^ 0x5155_4F52_4154_4521))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        mix(self.0)
    }

    /// A number less than `limit`.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        ((u128::from(self.next()) * u128::from(limit)) >> 64) as u64
    }
}

/// The finaliser of `splitmix64`: a permutation of all numbers.
fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    number ^ (number >> 31)
}
