//! Versions: the state of all regions at one moment as readers see it, and the writer that makes
//! them.
//!
//! A version is immutable and whole: the roots of all tables and the user's metadata. The writer
//! changes its regions, unseen by readers; [`Writer::publish`] freezes them as the next version. It
//! takes a version that no reader pins any more, and copies the roots that have changed since. So
//! its cost depends neither on the data nor on the number of tables, if a version is spare.
//!
//! Invariants: the numbers of versions ascend; what a version shows is not changed in place any
//! more, since its space goes on with the next number; a region belongs to one writer for ever,
//! because only that one knows which snapshots see it.

mod old;
pub(crate) mod sharing;

use std::borrow::Cow;
use std::mem::needs_drop;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_planted::plant;

use crate::pins::{Head, Held, Paused, Pinned, Publisher, Session};
use crate::reader::Reader;
use crate::region::{Index, Region, Table};
use crate::segment::Segment;
use crate::space::Memory;
use old::Replaced;
use sharing::Exhibit;

pub use old::OldVersions;

/// How many regions a store has.
pub const REGIONS: usize = 2;

/// A region at one version.
struct Frozen {
    segment: Arc<Segment>,
    /// A worker borrows these from the owner's memory, for as long as the version is pinned.
    tables: Cow<'static, [Table]>,
    indexes: Cow<'static, [Index]>,
    seed: u64,
    /// The number of its version.
    number: u64,
}

impl Frozen {
    #[cold]
    fn of(region: &Region) -> Frozen {
        let (tables, indexes) = region.roots();
        Frozen {
            segment: Arc::clone(region.space().segment()),
            tables: tables.to_vec().into(),
            indexes: indexes.to_vec().into(),
            seed: region.seed(),
            number: region.space().version(),
        }
    }

    #[inline]
    fn is_of(&self, region: &Region) -> bool {
        Arc::ptr_eq(&self.segment, region.space().segment())
    }

    /// Becomes the region that it was made of as that is now, which may be in another segment.
    /// Gives the number of roots that it copied only because it was older than the newest version.
    #[inline(always)]
    fn renew(&mut self, region: &Region) -> usize {
        let (tables, indexes) = region.roots();
        let before = std::mem::replace(&mut self.number, region.space().version());
        // Both lists are replaced together.
        if !tables.is_in(before) || !self.is_of(region) {
            *self = Frozen::of(region);
            return 0;
        }
        tables.each_changed(before, |at, table| self.tables.to_mut()[at] = *table)
            + indexes.each_changed(before, |at, index| self.indexes.to_mut()[at] = *index)
    }
}

/// See the module.
pub struct Version<M> {
    /// The user's metadata.
    pub meta: M,
    regions: [Frozen; REGIONS],
    is_ended: AtomicBool,
    /// Made by [`Writer::hold`].
    is_held: bool,
    unmapped: Option<Box<str>>,
}

impl<M> Version<M> {
    fn new(meta: M, regions: [Frozen; REGIONS]) -> Version<M> {
        Version { meta, regions, is_ended: AtomicBool::new(false), is_held: false, unmapped: None }
    }

    /// True if its readers are asked to end: see [`Writer::end_readers`]. It can still be read.
    #[inline]
    pub fn is_ended(&self) -> bool {
        self.is_ended.load(Ordering::Relaxed)
    }

    /// Why a worker could not map this version. It then has its metadata and counts, but no
    /// records, and [is ended](Version::is_ended). If not even those could be mapped, they are an
    /// earlier version's.
    #[inline]
    pub fn unmapped(&self) -> Option<&str> {
        self.unmapped.as_deref()
    }

    /// The tables of a region.
    #[inline]
    pub fn reader(&self, region: usize) -> Reader<'_> {
        let Frozen { segment, tables, indexes, seed, .. } = &self.regions[region];
        Reader::new(segment, tables, indexes, *seed)
    }
}

/// The source of reading sessions.
pub type Versions<M> = Publisher<Version<M>>;

/// One reader: see [`Session::pin`].
pub type Reading<M> = Session<Version<M>>;

/// A version while it is read.
pub type Snapshot<'s, M> = Pinned<'s, Version<M>>;

/// A version between two reads: see [`Pinned::pause`].
pub type PausedSnapshot<'s, M> = Paused<'s, Version<M>>;

/// A version that is held for itself.
pub type HeldSnapshot<M> = Held<Version<M>>;

/// The only object that changes regions and makes versions.
pub struct Writer<M> {
    /// Which of all writers of the process it is, from 1.
    id: u64,
    head: Head<Version<M>>,
    regions: [Region; REGIONS],
    /// Versions of these regions that no reader pins any more. Publishing fills one of them, so
    /// that it allocates nothing.
    spare: Vec<Box<Version<M>>>,
    /// The sum of the results of [`Frozen::renew`] since the last reclaim.
    outdated_roots: usize,
    /// The numbers of the versions that were in use at the last look; kept for its memory.
    live: Vec<u64>,
    /// The number of the version being made.
    number: u64,
    /// The number of the newest published version.
    published: u64,
    /// The replaced regions that old versions still show, the last replaced at the end.
    replaced: Vec<Replaced>,
    /// Shows the published versions to workers.
    exhibit: Option<Box<Exhibit<M>>>,
    due: Due,
    /// With more resident memory than this, free memory goes back to the system sooner.
    limit_bytes: u64,
    /// See [`Writer::has_upkeep`].
    has_upkeep: bool,
}

/// When publishing reclaims. That takes time linear in the live versions, so with many of them it
/// is done less often, and a commit pays the same.
#[derive(Clone, Copy)]
struct Due {
    /// The old versions that the last reclaim has left.
    kept: usize,
    /// Multiples of [`VERSIONS_MAX`], [`VERSIONS_MIN`], [`OUTDATED_ROOTS_MAX`] and [`DEAD_MAX`].
    versions_max: usize,
    versions_min: usize,
    outdated_roots: usize,
    dead: usize,
}

impl Due {
    fn beside(live: usize) -> Due {
        let times = 1 + live / 32;
        Due {
            kept: live - 1,
            versions_max: times * VERSIONS_MAX,
            versions_min: times * VERSIONS_MIN,
            outdated_roots: times * OUTDATED_ROOTS_MAX,
            dead: times * DEAD_MAX,
        }
    }
}

/// So many dead objects of a region are worth a reclaim.
const DEAD_MAX: usize = 64;

/// With more new versions than this, publishing checks which are still needed.
const VERSIONS_MAX: usize = 64;

/// Each version has a copy of all roots, so a large schema makes do with fewer versions: down to
/// this many, as long as they have more roots together than [`COPIED_ROOTS_MAX`].
const VERSIONS_MIN: usize = 6;
const COPIED_ROOTS_MAX: usize = 256;

/// Copying this many outdated roots takes as long as a reclaim, which gives newer spare versions.
const OUTDATED_ROOTS_MAX: usize = 32;

/// How many objects of ended snapshots publishing looks at, besides twice as many as died: a long
/// one must not stop commits when it ends.
const SETTLED_AT_ONCE: usize = 4096;

impl<M> Writer<M> {
    /// Publishes the regions as they are, as the first version.
    ///
    /// # Panics
    ///
    /// If a region belonged to a writer before.
    pub fn new(mut regions: [Region; REGIONS], meta: M) -> Writer<M> {
        static WRITERS: AtomicU64 = AtomicU64::new(0);
        let id = WRITERS.fetch_add(1, Ordering::Relaxed) + 1;
        regions.iter_mut().for_each(|region| region.adopt(id, 1));
        let first = Version::new(meta, regions.each_ref().map(Frozen::of));
        let mut writer = Writer {
            id,
            head: Publisher::start(1, first),
            regions,
            spare: Vec::new(),
            outdated_roots: 0,
            live: Vec::new(),
            number: 1,
            published: 1,
            replaced: Vec::new(),
            exhibit: None,
            due: Due::beside(1),
            limit_bytes: u64::MAX,
            has_upkeep: false,
        };
        writer.go_on();
        writer
    }

    /// The source of reading sessions.
    pub fn versions(&self) -> &Arc<Versions<M>> {
        self.head.publisher()
    }

    /// A region as it is, published or not.
    pub fn region(&self, region: usize) -> &Region {
        &self.regions[region]
    }

    /// A region, to be changed. To put another one in its place, use [`Writer::replace`].
    pub fn region_mut(&mut self, region: usize) -> &mut Region {
        &mut self.regions[region]
    }

    /// Safe code can swap a region through a unique reference. The wrong objects would be freed
    /// after that, or during an attempt, so the writer panics instead.
    fn assert_own_regions(&self) {
        let is_own = |region: &Region| region.space().writer() == self.id;
        assert!(self.regions.iter().all(is_own), "a region was exchanged without `replace`");
        assert!(!self.regions.iter().any(Region::is_in_attempt), "an attempt is under way");
    }

    /// Shows the current state to readers that pin from now on.
    pub fn publish(&mut self, meta: M) {
        let version = self.freeze(meta);
        let word =
            self.exhibit.as_mut().map(|exhibit| exhibit.add(self.number, &version, &self.regions));
        self.head.publish_box(self.number, version);
        if let Some((exhibit, word)) = self.exhibit.as_mut().zip(word) {
            exhibit.show(word);
        }
        self.published = self.number;
        self.go_on();
    }

    /// The current state, for one reader only. It is not published.
    pub fn hold(&mut self, meta: M) -> HeldSnapshot<M> {
        let version = self.freeze(meta);
        let held = self.head.hold(self.number, Version { is_held: true, ..*version });
        self.go_on();
        held
    }

    /// Begins a change of a region that calls [`Region::ensure_step`] for each record, and ends
    /// with [`Region::keep_attempt`] or [`Region::abandon_attempt`]. Until then the writer must
    /// not be used in any other way.
    #[cold]
    pub fn begin_attempt(&mut self, region: usize) {
        self.assert_own_regions();
        self.go_on();
        self.regions[region].begin_attempt();
    }

    #[inline(always)]
    fn freeze(&mut self, meta: M) -> Box<Version<M>> {
        self.assert_own_regions();
        let mut version = match self.spare.pop() {
            Some(mut spare) => {
                (spare.meta, *spare.is_ended.get_mut(), spare.is_held) = (meta, false, false);
                spare
            }
            None => Box::new(Version::new(meta, self.regions.each_ref().map(Frozen::of))),
        };
        for (frozen, region) in version.regions.iter_mut().zip(&self.regions) {
            self.outdated_roots += frozen.renew(region);
            plant!(region.space(), RowMarkIgnored, frozen.tables.to_mut()[0].records.ignore_mark());
            plant!(region.space(), TrieMarkIgnored, {
                frozen.indexes.to_mut().iter_mut().for_each(|index| index.trie.ignore_mark());
            });
        }
        version
    }

    #[inline(always)]
    fn go_on(&mut self) {
        self.number += 1;
        for region in &mut self.regions {
            region.begin_version(self.number);
        }
        if self.has_loose_rubble() {
            self.trickle_rubble();
        }
        let is_due = self.regions.iter().any(|region| region.space().wants_reclaim(self.due.dead))
            || self.outdated_roots > self.due.outdated_roots;
        let has_replaced = self.replaced.last().is_some_and(|last| last.death + 1 == self.number);
        if is_due || has_replaced || self.has_enough_versions() {
            self.reclaim_up_to(SETTLED_AT_ONCE);
        }
    }

    #[cold]
    fn trickle_rubble(&mut self) {
        if let Some(effort @ 1..) = self.regions.iter_mut().map(Region::trickle_rubble).max() {
            self.clear_rubble(effort);
        }
    }

    /// True if old versions should be used again before another one is allocated.
    #[inline(always)]
    fn has_enough_versions(&self) -> bool {
        let versions = self.head.versions() - self.due.kept;
        let roots = |region: &Region| region.roots().0.len() + region.roots().1.len();
        versions > self.due.versions_max
            || self.spare.is_empty()
                && versions >= self.due.versions_min
                && versions * self.regions.iter().map(roots).sum::<usize>() > COPIED_ROOTS_MAX
    }

    /// Frees all objects that no reader can see any more. Publishing does that too, bit by bit.
    pub fn reclaim(&mut self) {
        self.reclaim_up_to(usize::MAX);
    }

    /// True while objects of dropped tables and indexes count as used memory.
    pub fn has_rubble(&self) -> bool {
        self.regions.iter().any(Region::has_rubble)
    }

    #[inline(always)]
    fn has_loose_rubble(&self) -> bool {
        self.regions.iter().any(Region::has_loose_rubble)
    }

    /// Retires about `objects` small objects of dropped tables and indexes, or fewer large ones,
    /// and frees those that no reader can see. Publishing does that too, bit by bit.
    ///
    /// False if there are none, or all wait for their readers.
    pub fn clear_rubble(&mut self, objects: usize) -> bool {
        if !self.has_rubble() {
            return false;
        }
        self.reclaim_up_to(objects);
        let cleared = self.regions.each_mut().map(|it| it.clear_rubble(objects, &self.live));
        self.note_upkeep();
        cleared.contains(&true)
    }

    /// True if, at the last reclaim, more memory was still to be freed or given back than the next
    /// commits will do. [`Writer::do_upkeep`] does that without commits.
    #[inline(always)]
    pub fn has_upkeep(&self) -> bool {
        self.has_upkeep
    }

    /// Does about a millisecond of that work. False if the rest waits for readers, or none is left.
    pub fn do_upkeep(&mut self) -> bool {
        let has_cleared = self.clear_rubble(SETTLED_AT_ONCE);
        self.reclaim_up_to(SETTLED_AT_ONCE);
        let is_busy = |it: &Region| it.space().is_trimming() || it.space().is_unsettled();
        has_cleared || self.regions.iter().any(is_busy)
    }

    fn note_upkeep(&mut self) {
        /// Less than this is not worth a thread.
        const MUCH_BYTES: u64 = 1 << 20;
        self.has_upkeep = self.regions.iter().any(|it| {
            it.space().is_trimming()
                || it.has_rubble() && it.rubble_bytes() > MUCH_BYTES
                || it.bytes_to_trim() > 2 * MUCH_BYTES
        });
    }

    /// Makes free memory go back to the system soon while the regions hold more than `bytes`.
    pub fn limit_memory(&mut self, bytes: u64) {
        self.limit_bytes = bytes;
    }

    #[inline(never)]
    fn reclaim_up_to(&mut self, objects: usize) {
        self.assert_own_regions();
        self.outdated_roots = 0;
        let foreign = |live: &mut Vec<u64>| self.exhibit.iter().for_each(|it| it.pinned(live));
        self.head.reclaim_into(&mut self.live, &mut self.spare, foreign);
        if let Some(exhibit) = &mut self.exhibit {
            exhibit.keep_only(&self.live);
        }
        // A spare version must keep nothing alive: no replaced region, nothing of the user's.
        let is_current = |version: &Version<M>| {
            version.regions.iter().zip(&self.regions).all(|(frozen, now)| frozen.is_of(now))
        };
        self.spare.retain(|version| !needs_drop::<M>() && is_current(version));
        self.due = Due::beside(self.live.len());
        self.spare.truncate(self.due.versions_max);
        self.replaced.retain(|replaced| replaced.newest_of(&self.live).is_some());
        let resident_bytes: u64 = self.regions.iter().map(|it| it.space().resident_bytes()).sum();
        for region in &mut self.regions {
            region.reclaim(&self.live, objects, resident_bytes > self.limit_bytes);
        }
        self.note_upkeep();
    }

    /// Puts a region that was filled elsewhere in the place of one; gives the old one. The cost
    /// does not depend on their sizes.
    ///
    /// # Panics
    ///
    /// If the region belonged to a writer before, this one or another; if this writer is
    /// shared, and the region is not.
    pub fn replace(&mut self, region: usize, mut with: Region) -> Region {
        with.adopt(self.id, self.number);
        self.spare.clear();
        self.replaced.push(Replaced::new(&self.regions[region], self.number));
        std::mem::replace(&mut self.regions[region], with)
    }

    /// The metadata of the oldest version that was still pinned at the last reclaim.
    pub fn oldest(&self) -> &M {
        &self.head.oldest().meta
    }

    /// This one's share of [`opened_bytes`](crate::opened_bytes).
    pub fn opened_bytes(&self) -> u64 {
        self.regions.iter().map(|region| region.space().segment().opened_bytes()).sum()
    }

    /// All memory that it holds: see [`Region::resident_bytes`]. Replaced regions count too, while
    /// old versions show them.
    pub fn resident_bytes(&self) -> u64 {
        let replaced = self.replaced.iter().map(|replaced| replaced.resident_bytes);
        self.regions.iter().map(Region::resident_bytes).chain(replaced).sum()
    }

    /// The memory that the objects of both regions take.
    #[inline]
    pub fn memory(&self) -> Memory {
        let [a, b] = [self.regions[0].memory(), self.regions[1].memory()];
        Memory {
            used_bytes: a.used_bytes + b.used_bytes,
            retired_bytes: a.retired_bytes + b.retired_bytes,
            dropped_bytes: a.dropped_bytes + b.dropped_bytes,
            touched_bytes: a.touched_bytes + b.touched_bytes,
        }
    }
}
