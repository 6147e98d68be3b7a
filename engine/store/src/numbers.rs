//! Numbers of 32 bits by number, two in each slot of a [`Radix`].

use crate::radix::Radix;
use crate::rubble::{Piece, Values};
use crate::segment::Segment;
use crate::space::Space;

/// See the module. An absent key reads as 0, and a copy is as good as the original until one of
/// them changes.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Numbers(Radix);

#[inline]
fn shift_of(key: u64) -> u32 {
    (key % 2) as u32 * u32::BITS
}

#[inline]
fn half_of(pair: u64, key: u64) -> u32 {
    (pair >> shift_of(key)) as u32
}

fn with_half(pair: u64, key: u64, value: u32) -> u64 {
    pair & !(u64::from(u32::MAX) << shift_of(key)) | u64::from(value) << shift_of(key)
}

impl Numbers {
    /// The whole tree as rubble, unless it has no nodes.
    pub(crate) fn piece(&self) -> Option<Piece> {
        self.0.piece(Values::Numbers)
    }

    /// See [`Radix::growth_bytes`].
    pub(crate) fn growth_bytes(&self, changes: u64) -> u64 {
        self.0.growth_bytes(changes)
    }

    /// See [`Radix::copied_bytes`].
    pub(crate) fn copied_bytes(&self, changes: u64, highest: u32) -> u64 {
        self.0.copied_bytes(changes, highest / 2)
    }

    #[inline]
    pub(crate) fn get(&self, segment: &Segment, key: u64) -> u32 {
        half_of(self.0.get(segment, key / 2), key)
    }

    #[inline]
    pub(crate) fn prefetch(&self, segment: &Segment, key: u64) {
        self.0.prefetch(segment, key / 2);
    }

    /// Gives `key` a value, 0 for none; gives the one it had.
    pub(crate) fn set(&mut self, space: &mut Space, key: u64, value: u32) -> u32 {
        half_of(self.0.change(space, key / 2, |pair| with_half(pair, key, value)), key)
    }

    /// Takes the value of a key that has one, and frees the nodes that have none left.
    pub(crate) fn remove(&mut self, space: &mut Space, key: u64) -> u32 {
        if self.get(space.segment(), key ^ 1) != 0 {
            return self.set(space, key, 0);
        }
        half_of(self.0.remove(space, key / 2), key)
    }

    /// The first key from `from` on that has a value.
    pub(crate) fn next_from(&self, segment: &Segment, from: u64) -> Option<u64> {
        let mut slot = from / 2;
        loop {
            let (found, pair) = self.0.next_from(segment, slot)?;
            let keys = [2 * found, 2 * found + 1];
            match keys.into_iter().find(|key| *key >= from && half_of(pair, *key) != 0) {
                Some(key) => return Some(key),
                None => slot = found + 1,
            }
        }
    }

    /// The last key up to `to` that has a value.
    pub(crate) fn last_to(&self, segment: &Segment, to: u64) -> Option<u64> {
        let mut slot = to / 2;
        loop {
            let (found, pair) = self.0.last_to(segment, slot)?;
            let keys = [2 * found + 1, 2 * found];
            match keys.into_iter().find(|key| *key <= to && half_of(pair, *key) != 0) {
                Some(key) => return Some(key),
                None => slot = found.checked_sub(1)?,
            }
        }
    }
}
