//! The writer: the one place where data changes.
//!
//! It holds the *working* state, which may be ahead of the published state, and the certifier's
//! base that belongs to it. All changes happen here, under one lock: the applier brings replicated
//! write sets in log order, and clients bring write sets of local classes.
//!
//! Invariants: `base.last() == root.index` and `local_base.last() == root.local_index`; so a
//! decision made under the lock holds for exactly the state it is applied to.

mod emptying;
mod images;
mod limit;
mod local;
mod memory;
mod readers;
mod schema_change;
mod workers;

use std::io;
use std::sync::Arc;

use quorate_planted::plant;
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;
use quorate_store::{REGIONS, Versions};

use crate::certify::{self, Base, Budget, Request};
use crate::events::{At, Feed};
use crate::expiry::RecentSweeps;
use crate::guest::{self, Taps};
use crate::outcome::ExactlyOnce;
use crate::reserve::{Remedies, Remedy};
use crate::room::Room;
use crate::schema_change::Preparation;
use crate::store::{self, Given, LargeDigests, REPLICATED, Root, Step, Tallies};
use crate::upkeep::Upkeep;
use crate::workers::{note_of, words_of};
use crate::write_set::WriteSet;
use crate::{
    DatabaseParams, Footprint, Index, Isolation, Outcome, ReadSet, Refusal, Settled, Submission,
    Tail, TransactionId,
};
use readers::Readers;

pub(crate) use images::{Built, Held};
pub(crate) use limit::Upkept;
pub(crate) use local::LocalSubmission;
pub(crate) use memory::reserve_heap;
pub use readers::Pressure;
pub(crate) use schema_change::Limited;

/// The region of the tables of local classes.
const LOCAL: usize = 1;

/// The working state of a database. See the module for the invariants.
pub(crate) struct Writer {
    store: quorate_store::Writer<Root>,
    root: Root,
    tallies: [Tallies; REGIONS],
    versions: [store::Versions; REGIONS],
    exactly_once: ExactlyOnce,
    base: Base,
    local_base: Base,
    #[cfg(feature = "planted-bugs")]
    params: DatabaseParams,
    pub(crate) room: Room,
    pub(crate) remedies: Remedies,
    readers: Readers,
    pub(crate) upkeep: Upkeep,
    pub(crate) large: LargeDigests,
    /// The log index of the newest schema change.
    switched: Index,
    /// The next schema change, while it is prepared.
    preparation: Option<Box<Preparation>>,
    /// An empty tail, for write sets that are applied as soon as they are certified.
    no_tail: Tail,
    /// True while the tables change, and after a panic in there: then they must never be published.
    is_applying: bool,
    /// The subscribers.
    pub(crate) feed: Feed,
    /// The guests that copy the state.
    pub(crate) taps: Taps,
    /// The records that sweeps have deleted in each region since the last version.
    pub(crate) expired: [u64; REGIONS],
    /// The newest sweeps of replicated classes, and of local ones.
    pub(crate) sweeps: RecentSweeps,
    local_sweeps: RecentSweeps,
}

impl Writer {
    /// The writer of an empty database. Fails if the system refuses the address space.
    pub(crate) fn new(
        dictionary: &Arc<Dictionary>,
        params: DatabaseParams,
        room: Room,
        is_alone: bool,
    ) -> io::Result<Writer> {
        let region = |reserved_bytes| {
            store::empty_region(dictionary, (reserved_bytes, room.growth_bytes()), params.is_shared)
        };
        let replicated = region(room.reserved_bytes())?;
        let local = region(room.reserved_local_bytes())?;
        let root = Root { lineage: store::random(), ..Root::default() };
        let mut store = quorate_store::Writer::new([replicated, local], root);
        store.limit_memory(room.segment_bytes());
        if params.is_shared {
            store.share(words_of, &note_of(dictionary), root.lineage as u32)?;
        }
        let base = Base::new(params.history_bytes).within(crate::MemoryBudget::of_machine());
        let exactly_once = ExactlyOnce::default();
        let (local_base, feed) = (base.clone(), Feed::new(Arc::clone(dictionary)));
        Ok(Writer {
            store,
            root,
            tallies: Default::default(),
            versions: Default::default(),
            upkeep: Upkeep::default(),
            exactly_once,
            local_base,
            base,
            #[cfg(feature = "planted-bugs")]
            params,
            readers: Readers::new(is_alone),
            room,
            remedies: Remedies::default(),
            large: LargeDigests::default(),
            switched: Index(0),
            preparation: None,
            no_tail: Tail::new(Index(1)),
            is_applying: false,
            feed,
            taps: Taps::default(),
            expired: [0; REGIONS],
            sweeps: RecentSweeps::default(),
            local_sweeps: RecentSweeps::default(),
        })
    }

    /// Panics if an invariant is broken. Call it at the end of each change, when the histories
    /// have caught up with the root. Release builds compare only the log indexes. No check may
    /// take time linear in the data.
    #[inline]
    fn assert_invariants(&self) {
        assert_eq!(self.base.last(), self.root.index, "the history is not at the working state");
        assert_eq!(self.local_base.last(), self.root.local_index, "the local history is behind");
        if cfg!(debug_assertions) {
            self.assert_parts();
        }
    }

    fn assert_parts(&self) {
        let (applied, oldest) = (self.root.index, self.store.oldest());
        assert!(!self.is_applying, "a write set was applied in part");
        assert!(self.switched <= applied, "a schema change at {}, after {applied}", self.switched);
        assert!(oldest.index <= applied, "a version at {}, after {applied}", oldest.index);
        assert!(oldest.local_index <= self.root.local_index, "local {}", oldest.local_index);
        self.base.assert_invariants();
        self.local_base.assert_invariants();
        self.exactly_once.assert_invariants();
        self.large.assert_invariants();
        self.feed.assert_invariants(applied);
        self.taps.assert_invariants(applied);
    }

    /// The published versions, which readers pin.
    pub(crate) fn versions(&self) -> &Arc<Versions<Root>> {
        self.store.versions()
    }

    /// The newest state, published or not.
    pub(crate) fn root(&self) -> &Root {
        &self.root
    }

    /// The oldest snapshot that can be certified.
    pub(crate) fn floor(&self) -> Index {
        self.base.floor()
    }

    /// The certifier's history of replicated classes.
    pub(crate) fn history(&mut self) -> &mut Base {
        &mut self.base
    }

    /// The outcomes of transactions, in the newest state.
    pub(crate) fn exactly_once(&self) -> &ExactlyOnce {
        &self.exactly_once
    }

    /// The state hash of the newest state.
    pub(crate) fn state_hash(&mut self, dictionary: &Dictionary) -> u128 {
        self.hash_large_records();
        store::state_hash(dictionary, &self.root, self.store.region(REPLICATED).reader())
    }

    fn hash_large_records(&mut self) {
        let tables = self.store.region(REPLICATED).reader();
        let digest = self.large.settle(tables, &mut self.tallies[REPLICATED]);
        self.root.digest = self.root.digest.wrapping_add(digest);
    }

    /// Publishes the newest state to new readers, and returns its log index.
    #[inline(always)]
    pub(crate) fn publish(&mut self) -> Index {
        assert!(!self.is_applying, "a write set was applied in part");
        self.store.publish(self.root);
        self.taps.published(self.root.index);
        self.root.index
    }

    /// Releases the events up to `published` to the subscribers.
    #[inline]
    pub(crate) fn tell(&mut self, published: Index) {
        debug_assert_eq!(published, self.root.index, "events would go out before their state");
        plant!(self.params, LagsUntold, self.feed.bug = self.params.bug);
        self.feed.release(published);
    }

    /// The log index of the oldest pinned version.
    pub(crate) fn oldest_snapshot(&self) -> Index {
        self.store.oldest().index
    }

    pub(crate) fn certify(
        &mut self,
        tail: &Tail,
        submission: &Submission,
        footprint: &Footprint,
    ) -> Result<(), Refusal> {
        match self.known(tail, submission.id) {
            Outcome::Unknown => {}
            known => return Err(Refusal::Known(known)),
        }
        let Submission { snapshot, isolation, reads, .. } = submission;
        self.decide(tail, *snapshot, *isolation, footprint, reads)
    }

    /// The outcome of `id` in the applied state or, failing that, in the tail. The order matters: a
    /// fence in the tail may follow a commit that is applied.
    pub(crate) fn known(&self, tail: &Tail, id: TransactionId) -> Outcome {
        match self.exactly_once.outcome(id) {
            Outcome::Unknown => tail.outcome(id),
            known => known,
        }
    }

    /// The log index that a retry's snapshot must reach, so as not to lose against the same commit
    /// again. None if no write set that is applied or in `tail` conflicts with the transaction.
    pub(crate) fn rival(&self, tail: &Tail, request: Request<'_>) -> Option<Index> {
        certify::rival(tail, request).or_else(|| {
            let loses_here = self.certify_against(&self.no_tail, request) == Err(Refusal::Conflict);
            loses_here.then_some(self.root.index)
        })
    }

    /// Certifies a write set that is applied at once if it is admitted.
    pub(crate) fn decide_at_once(
        &mut self,
        snapshot: Index,
        isolation: Isolation,
        footprint: &Footprint,
        reads: &ReadSet,
    ) -> Result<(), Refusal> {
        let request = Request { snapshot, isolation, footprint, reads };
        self.certify_against(&self.no_tail, request)?;
        self.expect_memory(footprint.byte_delta)
    }

    /// Certification without asking whether the transaction is known.
    pub(crate) fn decide(
        &mut self,
        tail: &Tail,
        snapshot: Index,
        isolation: Isolation,
        footprint: &Footprint,
        reads: &ReadSet,
    ) -> Result<(), Refusal> {
        self.certify_against(tail, Request { snapshot, isolation, footprint, reads })?;
        self.expect_quorum_room(tail, footprint.byte_delta)?;
        self.expect_memory(footprint.byte_delta)
    }

    /// [`Writer::decide_at_once`] for a transaction that read the newest state, and so has no
    /// rival.
    #[inline(always)]
    pub(crate) fn expect_room(&mut self, byte_delta: i64) -> Result<(), Refusal> {
        certify::check_budget(&self.base, &self.no_tail, byte_delta, self.budget())?;
        self.expect_memory(byte_delta)
    }

    /// Takes back a refusal for lack of memory, if the write set is a remedy that fits the reserve.
    /// Memory is checked last, so the write set has no conflict.
    #[cold]
    pub(crate) fn try_reserve(
        &mut self,
        refusal: Refusal,
        tail: Option<&Tail>,
        write_set: &WriteSet<'_>,
    ) -> Result<(), Refusal> {
        let is_full = matches!(refusal, Refusal::SegmentFull { .. });
        let Some(remedy) = is_full.then(|| self.remedy(write_set)).flatten() else {
            return Err(refusal);
        };
        let allowed_bytes = remedy.limit_bytes(self.allowed_bytes());
        let (tail, budget) =
            (tail.unwrap_or(&self.no_tail), Budget { allowed_bytes, ..self.budget() });
        let fits = certify::check_budget(&self.base, tail, write_set.byte_delta, budget).is_ok()
            && (remedy >= Remedy::Delete || self.quorum_has_reserve(tail, write_set.byte_delta))
            && (remedy == Remedy::Operator || self.expect_memory(0).is_ok());
        if fits { Ok(()) } else { Err(refusal) }
    }

    /// Which remedy a write set under the present dictionary is.
    pub(crate) fn remedy(&self, write_set: &WriteSet<'_>) -> Option<Remedy> {
        self.remedies.of(self.feed.dictionary(), write_set)
    }

    fn budget(&self) -> Budget {
        Budget { used_bytes: self.root.used_bytes, allowed_bytes: self.allowed_bytes() }
    }

    fn certify_against(&self, tail: &Tail, request: Request<'_>) -> Result<(), Refusal> {
        let (base, Request { footprint, reads, .. }) = (&self.base, request);
        plant!(self.params, CertifyIgnoresTail, tail = &Tail::new(tail.next()));
        plant!(self.params, CertifyIgnoresReads, reads = &ReadSet::default());
        plant!(self.params, ReadSetRangeMissed, reads = &reads.without_ranges());
        plant!(self.params, WritesUnchecked, footprint = &footprint.without_points());
        plant!(self.params, AddersUnchecked, footprint = &footprint.without_adders());
        plant!(self.params, AddersForgotten, base = &base.without_adders());
        plant!(self.params, AddersForgotten, tail = &tail.without_adders());
        certify::check_without_ages(base, tail, request)?;
        self.check_emptyings(REPLICATED, (base, tail), request)?;
        certify::certify(base, tail, Request { footprint, reads, ..request }, self.budget())
    }

    /// Refuses a transaction that read under an older dictionary: the numbers of classes and
    /// indexes, and the bytes of records, may mean something else by now.
    pub(crate) fn expect_dictionary(&self, read: &Root) -> Result<(), Refusal> {
        debug_assert!(read.index <= self.root.index, "snapshot {} is not applied", read.index);
        if read.dictionary == self.root.dictionary {
            return Ok(());
        }
        Err(Refusal::SnapshotTooOld { floor: self.switched })
    }

    /// Applies a decided write set at `index`. See [`Applier::apply`](crate::Applier::apply).
    pub(crate) fn apply(
        &mut self,
        dictionary: &Dictionary,
        index: Index,
        write_set: &WriteSet<'_>,
        footprint: &Footprint,
    ) -> Result<Vec<Given>, Malformed> {
        debug_assert_eq!(footprint.id, write_set.id, "the footprint of another write set");
        debug_assert_eq!(footprint.byte_delta, write_set.byte_delta, "an outdated footprint");
        let for_history = reserve_heap(dictionary, write_set)?;
        let given = self.apply_unobserved(dictionary, index, write_set)?;
        drop(for_history);
        self.base.observe(index, footprint);
        self.assert_invariants();
        Ok(given)
    }

    /// As [`Writer::apply`] at the next log index, but remembers nothing for certification:
    /// [`Writer::forget_history`] must follow before anything else is done.
    pub(crate) fn replay(
        &mut self,
        dictionary: &Dictionary,
        write_set: &WriteSet<'_>,
    ) -> Result<(), Malformed> {
        self.apply_unobserved(dictionary, self.root.index.next(), write_set).map(drop)
    }

    /// From now on transactions that began before now cannot be certified.
    pub(crate) fn forget_history(&mut self) {
        self.taps.replaced();
        self.drop_history();
    }

    /// As [`Writer::forget_history`], but taps continue.
    #[inline(always)]
    pub(crate) fn drop_history(&mut self) {
        self.base.restart(self.root.index);
        self.assert_invariants();
    }

    /// Adds the newest write set to the history of a database that orders its own commits. There
    /// every transaction pins its snapshot until it is certified, so no snapshot is older than the
    /// oldest version.
    pub(crate) fn observe_alone(&mut self, footprint: &Footprint) {
        self.base.observe(self.root.index, footprint);
        let oldest = self.store.oldest().index;
        // A worker's commit may outlast its pin. The history's budget is the limit then.
        if !self.store.has_commits_in_transit() {
            self.base.forget_before(oldest);
        }
        self.assert_invariants();
    }

    /// The replicated tables of the working state.
    pub(crate) fn region(&self) -> &quorate_store::Region {
        self.store.region(REPLICATED)
    }

    /// Prefetches the memory that applying these write sets will read.
    pub(crate) fn look_ahead(&self, write_sets: &[WriteSet<'_>]) {
        store::look_ahead(self.store.region(REPLICATED), write_sets);
    }

    /// As [`Writer::apply`]; the history must be brought up to date before the lock is released.
    pub(crate) fn apply_unobserved(
        &mut self,
        dictionary: &Dictionary,
        index: Index,
        write_set: &WriteSet<'_>,
    ) -> Result<Vec<Given>, Malformed> {
        self.apply_as(write_set.is_own, dictionary, index, write_set)
    }

    /// With `is_alone` the id is neither checked nor kept: see `alone`. Otherwise the write set
    /// is logged already. [`Malformed::NO_MEMORY`], like any error, changes nothing.
    pub(crate) fn apply_as(
        &mut self,
        is_alone: bool,
        dictionary: &Dictionary,
        index: Index,
        write_set: &WriteSet<'_>,
    ) -> Result<Vec<Given>, Malformed> {
        assert_eq!(index, self.root.index.next(), "applied out of order");
        if !is_alone && self.exactly_once.outcome(write_set.id) != Outcome::Unknown {
            return Err(refused("a transaction that was applied before"));
        }
        let used_bytes = used(self.root.used_bytes, write_set.byte_delta)?;
        let at = At { index, local_index: None };
        let noted = self.feed.note(at, write_set, self.store.region(REPLICATED));
        let outdated = self.outdated(REPLICATED, write_set);
        let emptied = self.look_at_emptied(REPLICATED, write_set);
        let region = self.store.region(REPLICATED);
        self.versions[REPLICATED].note(index.0, write_set.encoded_bytes, region);
        let headroom_bytes = if is_alone { memory::headroom_bytes(write_set) } else { 0 };
        self.prepare_region(REPLICATED, write_set, headroom_bytes);
        let region = self.store.region_mut(REPLICATED);
        let mut step = Step::new(region, dictionary, index.0);
        step.headroom_bytes = headroom_bytes;
        plant!(self.params, FreeListOrder, step.bug = self.params.bug);
        step.large = Some(&self.large);
        step.emptied = &emptied;
        assert!(!std::mem::replace(&mut self.is_applying, true), "a write set was applied in part");
        let given = step.run(write_set);
        self.is_applying = false;
        let given = given?;
        debug_assert!(given.len() >= write_set.inserts.len(), "an insert got no numbers");
        let tallies = &mut self.tallies[REPLICATED];
        if !write_set.emptied.is_empty() {
            self.root.digest =
                self.root.digest.wrapping_sub(tallies.take_digests(&write_set.emptied));
        }
        let (mut digest, touched) = step.finish(tallies);
        if !emptied.is_empty() {
            self.defer_digests(&write_set.emptied, &emptied);
        }
        let region = self.store.region(REPLICATED);
        if let Some(touched) = touched {
            let tallies = &mut self.tallies[REPLICATED];
            digest = digest.wrapping_add(self.large.note(touched, region.reader(), tallies));
        }
        self.root.digest = self.root.digest.wrapping_add(digest);
        self.feed.stage(at, write_set, noted, &given, region);
        self.root.index = index;
        self.root.used_bytes = used_bytes;
        if write_set.is_expiry {
            self.expired[REPLICATED] += write_set.changes.len() as u64;
            self.sweeps.note(index, write_set);
        }
        let keeps_outcome = !is_alone;
        plant!(self.params, ExactlyOnceForgotten, keeps_outcome = false);
        if keeps_outcome {
            self.exactly_once.observe(write_set.id, write_set.low_water, index);
        }
        if let Some(outdated) = outdated {
            self.follow(REPLICATED, outdated, &given);
        }
        Ok(given)
    }

    /// Whether another process's write set fits the working state, if it is admitted.
    pub(crate) fn try_out(
        &mut self,
        dictionary: &Dictionary,
        write_set: &WriteSet<'_>,
        footprint: &Footprint,
    ) -> Result<Result<(), Malformed>, Refusal> {
        debug_assert!(!write_set.is_own, "own write set {} needs no trial", write_set.id);
        let (snapshot, reads) = (write_set.snapshot, ReadSet::default());
        let decided = self.decide_at_once(snapshot, Isolation::Snapshot, footprint, &reads);
        match decided.or_else(|refusal| self.try_reserve(refusal, None, write_set)) {
            // The leader finds the same conflict, and has to count it for its reservations.
            Err(Refusal::Conflict) => return Ok(Ok(())),
            decided => decided?,
        }
        self.trial(dictionary, write_set, 0)
    }

    /// The growth of the bytes used here by the part of a write set that a guest chose.
    pub(crate) fn byte_delta(&self, dictionary: &Dictionary, part: &WriteSet<'_>) -> i64 {
        guest::byte_delta(dictionary, self.replicated_tables(), part)
    }

    /// The replicated classes in the working state.
    pub(crate) fn replicated_tables(&self) -> quorate_store::Reader<'_> {
        self.store.region(REPLICATED).reader()
    }

    pub(crate) fn skip(&mut self, index: Index) {
        self.base.advance(index);
        self.root.index = index;
        self.assert_invariants();
    }

    /// Moves the log index to the first boundary of history generations from `least` on.
    pub(crate) fn jump(&mut self, least: Index) -> Index {
        let index = Index(least.0.next_multiple_of(certify::BOUNDARY));
        self.feed.break_off(self.root.index.next());
        self.taps.replaced();
        self.base.restart(index);
        self.root.lineage = self.root.lineage.wrapping_add(1);
        self.root.index = index;
        self.assert_invariants();
        index
    }

    pub(crate) fn note(&mut self, index: Index, id: TransactionId, low_water: u64) {
        self.skip(index);
        plant!(self.params, ExactlyOnceForgotten, return);
        self.exactly_once.observe(id, low_water, index);
    }

    /// Records the outcomes that the applied item at `index` settles.
    pub(crate) fn settle(&mut self, index: Index, settled: &[Settled]) {
        debug_assert_eq!(index, self.root.index, "outcomes of an item that is not the newest");
        plant!(self.params, ExactlyOnceForgotten, return);
        settled.iter().for_each(|settled| self.exactly_once.settle_at(*settled, index));
    }

    pub(crate) fn fence(&mut self, index: Index, id: TransactionId) {
        self.skip(index);
        plant!(self.params, ExactlyOnceForgotten, return);
        self.exactly_once.fence(id, index);
    }
}

fn used(before: u64, byte_delta: i64) -> Result<u64, Malformed> {
    before.checked_add_signed(byte_delta).ok_or(refused("more bytes freed than used"))
}

fn refused(what: &'static str) -> Malformed {
    Malformed { what, offset: 0 }
}
