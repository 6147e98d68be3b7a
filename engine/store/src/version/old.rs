//! The memory that old versions keep, and the means to get it back from their readers.
//!
//! The writer never frees a version that a reader can reach. It can take a version away from a
//! reader that has paused, and it can ask the others to end. The user decides when to do either.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::Writer;
use crate::region::Region;

/// A replaced region. It stays as a whole while one of the versions `birth..death` is read.
pub(super) struct Replaced {
    birth: u64,
    pub(super) death: u64,
    bytes: u64,
    pub(super) resident_bytes: u64,
}

impl Replaced {
    pub(super) fn new(region: &Region, death: u64) -> Replaced {
        Replaced {
            birth: region.space().floor(),
            death,
            bytes: region.memory().used_bytes,
            resident_bytes: region.space().resident_bytes(),
        }
    }

    /// The newest of the `live` versions, in ascending order, that shows the region.
    pub(super) fn newest_of(&self, live: &[u64]) -> Option<u64> {
        newest_up_to(live, self.death - 1).filter(|newest| *newest >= self.birth)
    }
}

fn newest_up_to(ascending: &[u64], last: u64) -> Option<u64> {
    ascending[..ascending.partition_point(|number| *number <= last)].last().copied()
}

/// The memory of old versions, by the readers that keep it.
#[derive(Debug, Default)]
pub struct OldVersions {
    /// The bytes that stay if all readers end: the newest published version shows them, or one that
    /// was made by [`Writer::hold`].
    pub held_bytes: u64,
    /// For each version, the bytes that are free once its readers and all older ones have ended.
    read_bytes: BTreeMap<u64, u64>,
}

impl OldVersions {
    /// The bytes that only readers keep.
    pub fn read_bytes(&self) -> u64 {
        self.read_bytes.values().sum()
    }

    /// The number of the last version whose readers must end, with all older ones, if the others
    /// are to keep `most_bytes` at most. None if no reader must end.
    pub fn last_to_end(&self, most_bytes: u64) -> Option<u64> {
        let mut kept_bytes = 0;
        self.read_bytes.iter().rev().find_map(|(number, bytes)| {
            kept_bytes += bytes;
            (kept_bytes > most_bytes).then_some(*number)
        })
    }
}

impl<M> Writer<M> {
    /// The bytes that only old versions show, replaced regions included. Some of them may have no
    /// readers any more: [`Writer::reclaim`] finds that out.
    #[inline]
    pub fn old_bytes(&self) -> u64 {
        self.memory().retired_bytes + self.replaced.iter().map(|one| one.bytes).sum::<u64>()
    }

    /// How many versions were not freed.
    pub fn live_versions(&self) -> usize {
        self.head.versions()
    }

    /// The numbers of the versions of [`Writer::hold`] that were in use at the last reclaim.
    pub fn held_versions(&self) -> Vec<u64> {
        self.head.all().filter(|(_, one)| one.is_held).map(|(number, _)| number).collect()
    }

    /// Reclaims, and divides [`Writer::old_bytes`] among the readers. Takes time linear in the
    /// objects of old versions.
    pub fn old_versions(&mut self) -> OldVersions {
        self.reclaim();
        let held = self.head.all().filter(|(number, one)| one.is_held || *number == self.published);
        let held: Vec<u64> = held.map(|(number, _)| number).collect();
        self.old_versions_beside(&held)
    }

    /// As [`Writer::old_versions`] after its reclaim, if the versions `held` stay.
    pub(super) fn old_versions_beside(&self, held: &[u64]) -> OldVersions {
        let objects = self.regions.iter().flat_map(Region::waiting);
        let regions = self.replaced.iter().filter_map(|replaced| {
            Some((replaced.newest_of(&self.live)?, replaced.birth, replaced.bytes))
        });
        let mut old = OldVersions::default();
        for (newest, birth, bytes) in objects.chain(regions) {
            if newest_up_to(held, newest).is_some_and(|held| held >= birth) {
                old.held_bytes += bytes;
            } else {
                *old.read_bytes.entry(newest).or_default() += bytes;
            }
        }
        old
    }

    /// True if a reader has paused.
    pub fn has_paused(&self) -> bool {
        self.head.has_paused()
    }

    /// Takes the versions up to number `last` away from the readers that have paused, and reclaims.
    pub fn release_paused(&mut self, last: u64) {
        self.head.release_paused(last.min(self.published - 1));
        self.reclaim();
    }

    /// [`Writer::release_paused`], and asks the other readers of these versions to end: see
    /// [`Version::is_ended`](super::Version::is_ended). The newest published version is spared.
    pub fn end_readers(&mut self, last: u64) {
        let old = self.head.all().take_while(|(number, _)| *number <= last.min(self.published - 1));
        old.for_each(|(_, version)| version.is_ended.store(true, Ordering::Relaxed));
        self.release_paused(last);
    }
}
