//! Apply: a write set changes the working state. Total, and takes no decision.
//!
//! The order of steps is fixed, because it assigns ids, which must be equal on all nodes:
//! 1. emptyings; then changes, in order: deleted places go to the free list, and old index keys
//!    are removed;
//! 2. the counters of autoids are raised; then inserts, in order: each takes the place freed last,
//!    else a new one, and its autoid unless it has one;
//! 3. images and keys are patched with these numbers, then records and index keys are stored;
//! 4. additions, in order, which affect no index.
//!
//! An update that awaits no number and changes no key is stored in step 1 already, while its record
//! is in the cache. No other step depends on it.
//!
//! The common runs have a loop each: updates that keep their keys and their length, read in place
//! from the bytes of the write set, and inserts into one class. Every path uses them.
//!
//! A write set that contradicts the state is refused as [`Malformed`]: no correct leader admits it.
//! The region logs how to undo each change, and a refusal undoes them all, so it leaves no trace.
//!
//! If the region is in an attempt, each write first secures its memory, and a lack of it is such a
//! refusal too. Otherwise the caller has secured the worst case.

mod emptying;

use std::borrow::Cow;

use quorate_planted::plant;
use quorate_schema::bytes::Malformed;
use quorate_schema::{ClassDef, ClassId, Dictionary, FieldId, Key, Patch, PatchWhat, RecordRef};
use quorate_store::{IndexShape, Region, Stored};
use smallvec::SmallVec;

pub(crate) use self::emptying::Emptied;
use super::large::{LARGE_BYTES, LargeDigests, RecordId, Touched, digest_of};
use super::{ClassView, Tallies};
use crate::Handle;
use crate::digest::{free_digest, record_digest, update_digest};
use crate::elements::{Difference, by_position};
use crate::keys::{entry_bytes, has_key, key_of, record_bytes};
use crate::write_set::{
    Addition, Change, Changes, Counter, Insert, Listed, Rekeyed, WriteSet, kept, operated,
};

/// The permanent numbers of one inserted record. A reservation gets one with its first autoid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Given {
    pub(crate) class: ClassId,
    pub(crate) id: u64,
    pub(crate) creation: u64,
    /// None if the class has none.
    pub(crate) autoid: Option<u64>,
}

/// How many lookups are prefetched together.
const SIDE_BY_SIDE: usize = 16;

/// Fewer inserts than this are faster without prefetching.
const WORTH_IT: usize = 4;

const KEY_HELD: &str = "a duplicate key in a unique index";

fn refused(what: &'static str) -> Malformed {
    Malformed { what, offset: 0 }
}

/// The state while one write set is applied.
pub(crate) struct Step<'r, 'd> {
    pub(crate) region: &'r mut Region,
    pub(crate) dictionary: &'d Dictionary,
    /// The log index of the transaction; for a transaction on local classes, the local index.
    pub(crate) creation: u64,
    #[cfg(feature = "planted-bugs")]
    pub(crate) bug: Option<crate::Bug>,
    /// The amount that it adds to the digest of the state.
    pub(crate) digest: u128,
    pub(crate) byte_delta: i64,
    /// If set, large records are left out of `digest`, and listed in `touched` instead.
    pub(crate) large: Option<&'r LargeDigests>,
    pub(crate) touched: Touched,
    /// One for each emptying of the write set.
    pub(crate) emptied: &'r [Emptied],
    /// See [`WriteSet::is_own`].
    is_own: bool,
    /// The memory that an attempt must leave for later write sets.
    pub(crate) headroom_bytes: u64,
    /// The class that the sums are changing for.
    class: ClassId,
    /// The classes before it, each with the sums as they were when it was left.
    left: Vec<(ClassId, i64, u128)>,
}

/// The share in the sums of an image that is replaced or deleted.
struct Leaving {
    bytes: i64,
    digest: u128,
    /// The record, if [`LargeDigests`] has it.
    known: Option<RecordId>,
}

/// Prefetches the index nodes that the inserts of many small write sets will read. Larger write
/// sets prefetch for themselves: see [`Step::insert_run`].
pub(crate) fn look_ahead(region: &Region, write_sets: &[WriteSet<'_>]) {
    let small = write_sets.iter().filter(|write_set| write_set.inserts.len() < WORTH_IT);
    let mut inserts: Vec<&Insert<'_>> = small.flat_map(|write_set| &*write_set.inserts).collect();
    inserts.sort_by_key(|insert| insert.class);
    for run in inserts.chunk_by(|a, b| a.class == b.class) {
        prefetch_keys(ClassView::new(region.reader(), run[0].class), run);
    }
}

fn prefetch_keys(view: ClassView<'_>, inserts: &[&Insert<'_>]) {
    if inserts.len() < WORTH_IT {
        return;
    }
    for position in 0..inserts[0].added.len() {
        let keys = inserts.iter().map(|insert| &insert.added[position].bytes[..]);
        view.prefetch_keys(position, &keys.collect::<Vec<_>>());
    }
}

impl<'r, 'd> Step<'r, 'd> {
    #[inline(always)]
    pub(crate) fn new(region: &'r mut Region, dictionary: &'d Dictionary, creation: u64) -> Self {
        assert!(creation > 0, "0 is the empty database, no transaction");
        let (large, touched) = (None, Touched::default());
        Step {
            region,
            dictionary,
            creation,
            #[cfg(feature = "planted-bugs")]
            bug: None,
            digest: 0,
            byte_delta: 0,
            large,
            touched,
            emptied: &[],
            is_own: false,
            headroom_bytes: 0,
            class: ClassId(0),
            left: Vec::new(),
        }
    }

    /// Applies `write_set`; on an error the region is unchanged.
    #[inline(always)]
    pub(crate) fn run(&mut self, write_set: &WriteSet<'_>) -> Result<Vec<Given>, Malformed> {
        self.is_own = write_set.is_own && cfg!(not(debug_assertions));
        if self.region.is_in_attempt() {
            return self.attempt(write_set, true);
        }
        // An own one was made from this state, so nothing will have to be taken back.
        if !write_set.is_own {
            self.region.begin();
        }
        let applied = self.apply(write_set);
        match (&applied, write_set.is_own) {
            (Ok(_), true) => {}
            (Ok(_), false) => self.region.commit(),
            (Err(error), true) => panic!("a write set made here does not fit the state: {error}"),
            (Err(_), false) => self.region.rollback(),
        }
        applied
    }

    /// Checks whether [`Step::run`] would accept `write_set`, and leaves the region unchanged.
    pub(crate) fn try_out(&mut self, write_set: &WriteSet<'_>) -> Result<(), Malformed> {
        if self.region.is_in_attempt() {
            return self.attempt(write_set, false).map(drop);
        }
        self.region.begin();
        let applied = self.apply(write_set);
        self.region.rollback();
        applied.map(drop)
    }

    /// Applies `write_set`, and ends the region's attempt.
    #[inline(never)]
    fn attempt(&mut self, write_set: &WriteSet<'_>, keeps: bool) -> Result<Vec<Given>, Malformed> {
        let applied = self.apply(write_set).and_then(|given| {
            self.region
                .ensure_headroom(self.headroom_bytes)
                .then_some(given)
                .ok_or(Malformed::NO_MEMORY)
        });
        match applied.is_ok() && keeps {
            true => self.region.keep_attempt(),
            false => self.region.abandon_attempt(),
        }
        applied
    }

    /// In an attempt, secures the memory to write one record with an image and keys so long.
    #[inline(always)]
    fn secure(
        &mut self,
        class: ClassId,
        image_bytes: usize,
        key_bytes: usize,
    ) -> Result<(), Malformed> {
        let is_secured = !self.region.is_in_attempt()
            || self.region.ensure_step(class.0 as usize, image_bytes as u64, key_bytes as u64);
        if is_secured { Ok(()) } else { Err(Malformed::NO_MEMORY) }
    }

    /// Adds each class's share of an applied write set to its tally. Gives the amount to add to the
    /// root's digest, and the large records if it touched any.
    #[inline(always)]
    pub(crate) fn finish(&mut self, tallies: &mut Tallies) -> (u128, Option<Touched>) {
        let (mut bytes, mut digest) = (0, 0_u128);
        for &(class, bytes_then, digest_then) in &self.left {
            tallies.add(class, bytes_then - bytes, digest_then.wrapping_sub(digest));
            (bytes, digest) = (bytes_then, digest_then);
        }
        tallies.add(self.class, self.byte_delta - bytes, self.digest.wrapping_sub(digest));
        let has_large = !self.touched.gone.is_empty() || !self.touched.written.is_empty();
        (self.digest, has_large.then(|| std::mem::take(&mut self.touched)))
    }

    /// From now on the sums change for this class.
    #[inline(always)]
    fn enter(&mut self, class: ClassId) {
        let before = std::mem::replace(&mut self.class, class);
        if before != class && (self.byte_delta != 0 || self.digest != 0 || !self.left.is_empty()) {
            self.left.push((before, self.byte_delta, self.digest));
        }
    }

    #[inline(always)]
    fn apply(&mut self, write_set: &WriteSet<'_>) -> Result<Vec<Given>, Malformed> {
        if !write_set.emptied.is_empty() {
            self.empty_all(&write_set.emptied)?;
        }
        if let Some(listed) = &write_set.listed {
            self.give_up_listed(listed, &write_set.changes)?;
        }
        let has_inserts = !write_set.inserts.is_empty();
        let has_late_updates =
            !write_set.changes.is_empty() && self.change_all(&write_set.changes, has_inserts)?;
        let mut given = Vec::new();
        if has_inserts || has_late_updates || !write_set.counters.is_empty() {
            given = self.number_and_store(write_set, has_late_updates)?;
        }
        if let Some(listed) = &write_set.listed {
            self.put_listed(listed, &write_set.changes, &given)?;
        }
        for addition in write_set.additions.iter() {
            self.enter(addition.class);
            self.add(addition)?;
        }
        if self.byte_delta != write_set.byte_delta {
            return Err(refused("a byte delta that is not the sum of its changes"));
        }
        if cfg!(debug_assertions) {
            let mut changed: Vec<_> = write_set.changes.iter().map(|it| it.class).collect();
            changed.extend(write_set.inserts.iter().map(|insert| insert.class));
            changed.dedup();
            for class in changed {
                self.view(class).assert_invariants(self.dictionary, self.class(class));
            }
        }
        Ok(given)
    }

    /// Step 1. True if some updates have to wait for step 3.
    #[inline(never)]
    fn change_all(&mut self, changes: &Changes<'_>, has_inserts: bool) -> Result<bool, Malformed> {
        let (mut rest, mut has_late_updates) = (changes.iter(), false);
        loop {
            rest.take_plain(
                #[inline(always)]
                |record, image| {
                    !self.region.is_in_attempt()
                        && !self.awaits_numbers(record.class, has_inserts)
                        && self.overwrite(record, image)
                },
            );
            let Some(change) = rest.next() else { return Ok(has_late_updates) };
            has_late_updates |= self.change(&change, has_inserts)?;
        }
    }

    /// Stores a plain update of a short record that keeps its length. False, and nothing changes,
    /// for any other update and for a wrong one: [`Step::change`] stores or refuses those.
    #[inline(always)]
    fn overwrite(&mut self, record: Handle, image: &[u8]) -> bool {
        self.enter(record.class);
        let (class, table) = (self.class(record.class), record.class.0 as usize);
        self.region.overwrite_record(
            table,
            record.id,
            image,
            #[inline(always)]
            |old| {
                debug_assert!(image.len() < LARGE_BYTES, "a large record has its digest elsewhere");
                let fits = old.creation == record.creation
                    && (self.is_own
                        || check_keys(self.dictionary, class, &Change::plain(record, image), old)
                            .is_ok());
                if fits && !class.local {
                    self.digest = self.digest.wrapping_add(update_digest(record, old.image, image));
                }
                fits
            },
        )
    }

    /// Step 1 of any change. True if it is an update that has to wait for step 3.
    #[inline(never)]
    fn change(&mut self, change: &Change<'_>, has_inserts: bool) -> Result<bool, Malformed> {
        self.enter(change.class);
        self.give_up(change)?;
        let Some(image) = change.image else { return Ok(false) };
        let is_late = self.is_late(change, has_inserts);
        if !is_late {
            self.rewrite_as(change, image.into())?;
        }
        Ok(is_late)
    }

    /// Steps 2 and 3.
    #[inline(never)]
    fn number_and_store(
        &mut self,
        write_set: &WriteSet<'_>,
        has_late_updates: bool,
    ) -> Result<Vec<Given>, Malformed> {
        let inserts = &*write_set.inserts;
        let mut given = Vec::with_capacity(inserts.len());
        write_set.counters.iter().for_each(|counter| self.raise(counter, &mut given));
        for run in inserts.chunk_by(|a, b| a.class == b.class) {
            self.give_numbers(run, &mut given)?;
        }
        if has_late_updates {
            self.update_late(&write_set.changes, !inserts.is_empty(), &given)?;
        }
        if inserts.len() < WORTH_IT {
            self.insert_each(inserts, &given[..inserts.len()], &given)?;
        } else {
            self.insert_runs(inserts, &given)?;
        }
        Ok(given)
    }

    /// True if an image may name new records, whose numbers come in step 2.
    #[inline(always)]
    fn awaits_numbers(&self, class: ClassId, has_inserts: bool) -> bool {
        has_inserts && self.dictionary.layout(class).may_need_patches()
    }

    /// True if an update has to wait for step 3.
    #[inline]
    fn is_late(&self, change: &Change<'_>, has_inserts: bool) -> bool {
        change.removes_keys() || self.awaits_numbers(change.class, has_inserts)
    }

    /// Removes the old keys of a change and, for a delete, its record.
    #[inline(always)]
    fn give_up(&mut self, change: &Change<'_>) -> Result<(), Malformed> {
        let (class, table) = (self.class(change.class), change.class.0 as usize);
        let view = self.view(change.class);
        let old =
            match if self.is_own { view.place_again(change.id) } else { view.place(change.id) } {
                Some(old) if old.creation == change.creation => old,
                _ => return Err(refused("a change of a record that is not there")),
            };
        if !self.is_own {
            check_keys(self.dictionary, class, change, old)?;
        }
        let leaving = self.leaving(class.id, change.id, old);
        self.count_out(leaving);
        for removed in change.removed() {
            self.secure(class.id, 0, removed.key.len())?;
            let was_there =
                self.region.remove_entry(table, removed.position, removed.key, change.id);
            assert!(was_there, "the record has this key, so its entry is in the index");
            self.byte_delta -= entry_bytes(removed.key);
        }
        if change.image.is_none() {
            debug_assert_eq!(
                change.removed().count(),
                by_position(self.dictionary, class.id).len(),
                "a delete keeps a key"
            );
            self.secure(class.id, 0, 0)?;
            self.region.remove_record(table, change.id);
            let position = self.view(change.class).free_places();
            self.digest = self.digest.wrapping_add(free_digest(class.id, position, change.id));
            debug_assert!(self.view(class.id).place(change.id).is_none(), "{} is live", change.id);
            self.region.push_free(table, change.id);
        }
        Ok(())
    }

    /// Step 1 of the listed entries, while all old records are there.
    #[inline(never)]
    fn give_up_listed(&mut self, listed: &Listed, changes: &Changes<'_>) -> Result<(), Malformed> {
        for (Rekeyed { entries, .. }, change) in listed.with_changes(changes) {
            let Change { class, id, image, .. } = change;
            let is_true = |old: Stored<'_>| {
                *entries == Difference::of(self.dictionary, class, Some(old.image), image)
            };
            if !self.is_own && !self.view(class).place(id).is_some_and(is_true) {
                return Err(refused("listed keys that are not those of the change"));
            }
            self.enter(class);
            for (position, key) in &entries.lost {
                self.secure(class, 0, key.bytes.len())?;
                let was_there =
                    self.region.remove_entry(class.0 as usize, *position, &key.bytes, id);
                assert!(was_there, "the record has this key, so its entry is in the index");
                self.byte_delta -= entry_bytes(&key.bytes);
            }
        }
        Ok(())
    }

    /// Step 3 of the listed entries, once all new records are there.
    #[inline(never)]
    fn put_listed(
        &mut self,
        listed: &Listed,
        changes: &Changes<'_>,
        given: &[Given],
    ) -> Result<(), Malformed> {
        let updates = listed.with_changes(changes).map(|(one, change)| (one, change.id, None));
        let inserts =
            listed.inserts.iter().map(|one| (one, given[one.at].id, given[one.at].autoid));
        for (&Rekeyed { class, ref entries, .. }, id, autoid) in updates.chain(inserts) {
            self.enter(class);
            for &(position, ref key) in &entries.gained {
                self.put_key(class, position, id, key, given, autoid)?;
            }
        }
        Ok(())
    }

    /// Step 2 of one counter.
    fn raise(&mut self, &Counter { class, least, reserved }: &Counter, given: &mut Vec<Given>) {
        let first = self.view(class).next_autoid().max(least);
        self.region.set_next_autoid(class.0 as usize, first + reserved);
        if reserved > 0 {
            given.push(Given { class, id: 0, creation: self.creation, autoid: Some(first) });
        }
    }

    /// Step 2 of inserts into one class.
    fn give_numbers(
        &mut self,
        run: &[Insert<'_>],
        given: &mut Vec<Given>,
    ) -> Result<(), Malformed> {
        let class = run[0].class;
        self.enter(class);
        let (table, creation) = (class.0 as usize, self.creation);
        let has_autoid = self.class(class).autoid.is_some();
        let reused = self.view(class).free_places();
        for (done, insert) in (0..).zip(run) {
            let autoid = has_autoid.then(|| {
                insert.autoid(self.dictionary).unwrap_or_else(|| self.region.take_autoid(table))
            });
            let id = if done < reused {
                self.secure(class, 0, 0)?;
                self.reuse_place(class)
            } else {
                self.region.take_place(table)
            };
            debug_assert!((1..self.view(class).next_id()).contains(&id), "place {id} is outside");
            given.push(Given { class, id, creation, autoid });
        }
        Ok(())
    }

    #[inline(never)]
    fn reuse_place(&mut self, class: ClassId) -> u64 {
        let id = self.take_place(class);
        plant!(self, FreeListOrder, {
            if self.view(class).free_places() > 0 {
                let other = self.take_place(class);
                let position = self.view(class).free_places();
                self.digest = self.digest.wrapping_add(free_digest(class, position, id));
                self.region.push_free(class.0 as usize, id);
                return other;
            }
        });
        id
    }

    fn take_place(&mut self, class: ClassId) -> u64 {
        let free = self.view(class).free_places();
        let id = self.region.take_place(class.0 as usize);
        if free > 0 {
            self.digest = self.digest.wrapping_sub(free_digest(class, free - 1, id));
        }
        id
    }

    /// Step 3 of the updates that had to wait for it.
    #[inline(never)]
    fn update_late(
        &mut self,
        changes: &Changes<'_>,
        has_inserts: bool,
        given: &[Given],
    ) -> Result<(), Malformed> {
        for change in changes.iter() {
            let image = change.image.filter(|_| self.is_late(&change, has_inserts));
            let Some(image) = image else { continue };
            self.enter(change.class);
            for removed in change.removed() {
                let key = change.new_key(self.dictionary, removed).expect("it has an image");
                self.put_key(change.class, removed.position, change.id, &key, given, None)?;
            }
            self.rewrite_as(
                &change,
                patched(image, &change.patches(self.dictionary), given, None),
            )?;
        }
        Ok(())
    }

    /// Stores the image of an update.
    #[inline(always)]
    fn rewrite_as(&mut self, change: &Change<'_>, image: Cow<'_, [u8]>) -> Result<(), Malformed> {
        if change.is_patch() {
            return self.rewrite_slim(change.handle(), image.into_owned(), &change.kept());
        }
        self.rewrite(change.handle(), &image)
    }

    /// Stores the whole new image of a record.
    #[inline(always)]
    fn rewrite(
        &mut self,
        Handle { class, id, creation }: Handle,
        image: &[u8],
    ) -> Result<(), Malformed> {
        self.secure(class, image.len(), 0)?;
        self.count_record(class, id, creation, image);
        self.region.update_record(class.0 as usize, id, creation, image);
        Ok(())
    }

    /// Stores a new image that lacks the kept fields.
    #[inline(never)]
    fn rewrite_slim(
        &mut self,
        Handle { class, id, creation }: Handle,
        mut slim: Vec<u8>,
        kept: &[FieldId],
    ) -> Result<(), Malformed> {
        debug_assert!(kept.is_sorted_by(|a, b| a < b), "the kept fields {kept:?} are out of order");
        let (table, there) = (class.0 as usize, "the record was looked at in this step");
        let old = self.view(class).place(id).expect(there);
        let splices = self.dictionary.layout(class).fill(&mut slim, kept, old.image);
        let splices = splices.ok_or(refused("a patch that does not fit its record"))?;
        let kept_bytes: usize = splices.iter().map(|(_, place)| place.len()).sum();
        self.secure(class, slim.len() + kept_bytes, 0)?;
        if !self.region.splice_record(table, id, &slim, &splices) {
            let whole =
                kept::spliced(&slim, &splices, self.view(class).place(id).expect(there).image);
            self.region.update_record(table, id, creation, &whole);
        }
        let new = self.view(class).place(id).expect(there).image;
        let (bytes, length) = (record_bytes(new), new.len());
        self.byte_delta += bytes;
        if !self.skips_digest((class, id), length) {
            self.digest = self.digest.wrapping_add(digest_of((class, id), self.region.reader()));
        }
        Ok(())
    }

    /// Step 3 of an insert.
    #[inline(always)]
    fn insert(
        &mut self,
        insert: &Insert<'_>,
        own: &Given,
        given: &[Given],
    ) -> Result<(), Malformed> {
        debug_assert_eq!(own.class, insert.class, "the numbers of another insert");
        debug_assert_eq!(
            insert.added.len(),
            by_position(self.dictionary, own.class).len(),
            "a key is missing"
        );
        let image = patched(&insert.image, &insert.patches, given, own.autoid);
        for (position, key) in insert.added.iter().enumerate() {
            self.put_key(insert.class, position, own.id, key, given, own.autoid)?;
        }
        self.secure(insert.class, image.len(), 0)?;
        self.count_record(insert.class, own.id, own.creation, &image);
        self.region.put_record(insert.class.0 as usize, own.id, own.creation, &image);
        Ok(())
    }

    /// Step 3 of inserts, record by record.
    #[inline(always)]
    fn insert_each(
        &mut self,
        inserts: &[Insert<'_>],
        own: &[Given],
        given: &[Given],
    ) -> Result<(), Malformed> {
        debug_assert_eq!(inserts.len(), own.len(), "each insert needs its numbers");
        for (insert, own) in inserts.iter().zip(own) {
            self.enter(insert.class);
            self.insert(insert, own, given)?;
        }
        Ok(())
    }

    /// Step 3 of many inserts, class by class.
    #[inline(never)]
    fn insert_runs(&mut self, inserts: &[Insert<'_>], given: &[Given]) -> Result<(), Malformed> {
        let (runs, mut rest) = (inserts.chunk_by(|a, b| a.class == b.class), given);
        for run in runs.flat_map(|run| run.chunks(crate::write_set::KEYED_INSERTS_MAX)) {
            let (class, run) = (run[0].class, &*Insert::keyed(self.dictionary, run));
            let own = rest.split_off(..run.len()).expect("each insert got its numbers");
            let is_one_by_one =
                self.region.is_in_attempt() || self.region.is_clustered(class.0 as usize);
            if run.len() >= WORTH_IT && !is_one_by_one {
                self.enter(class);
                self.insert_run(run, own, given)?;
                continue;
            }
            for (inserts, own) in run.chunks(SIDE_BY_SIDE).zip(own.chunks(SIDE_BY_SIDE)) {
                let ahead: SmallVec<[&Insert<'_>; SIDE_BY_SIDE]> = inserts.iter().collect();
                prefetch_keys(self.view(class), &ahead);
                self.insert_each(inserts, own, given)?;
            }
        }
        Ok(())
    }

    /// Step 3 of many inserts into one class: whole pages first, then index by index. The records
    /// come first, since a hash index tells keys apart by them.
    fn insert_run(
        &mut self,
        run: &[Insert<'_>],
        own: &[Given],
        given: &[Given],
    ) -> Result<(), Malformed> {
        debug_assert_eq!(run.len(), own.len(), "each insert needs its numbers");
        debug_assert!(own.iter().all(|own| own.class == run[0].class), "a run of several classes");
        let (class, table) = (self.class(run[0].class), run[0].class.0 as usize);
        debug_assert!(!self.region.is_clustered(table), "{} is clustered", class.name);
        let rows = run.iter().zip(own);
        let mut column: Vec<(Cow<'_, [u8]>, u64)> = Vec::with_capacity(run.len());
        column.extend(rows.clone().map(|(insert, own)| {
            let image = patched(&insert.image, &insert.patches, given, own.autoid);
            self.count_record(class.id, own.id, own.creation, &image);
            (image, own.id)
        }));
        self.region.put_new_records(table, self.creation, &column);
        for (position, index) in class.indexes[..run[0].added.len()].iter().enumerate() {
            // Hashes that may repeat, and unique keys with a nullable part, go in one by one.
            let IndexShape { is_ordered, is_single } = self.region.shape(table, position);
            if !is_single && (index.unique || !is_ordered) {
                self.put_keys(position, run, own, given)?;
                continue;
            }
            column.clear();
            column.extend(rows.clone().map(|(insert, own)| {
                let Key { bytes, patches, .. } = &insert.added[position];
                self.byte_delta += entry_bytes(bytes);
                (patched(bytes, patches, given, own.autoid), own.id)
            }));
            let are_added = if is_ordered {
                self.region.try_add_entries(table, position, &column)
            } else {
                let has_key =
                    |image: &[u8], key: &[u8]| has_key(self.dictionary, index, image, key);
                self.region.try_add_hashed(
                    table,
                    position,
                    &column,
                    (!self.is_own).then_some(has_key),
                )
            };
            if !are_added {
                return Err(refused(KEY_HELD));
            }
        }
        Ok(())
    }

    /// [`Step::put_key`] for one index of a run of inserts.
    fn put_keys(
        &mut self,
        position: usize,
        run: &[Insert<'_>],
        own: &[Given],
        given: &[Given],
    ) -> Result<(), Malformed> {
        for (inserts, own) in run.chunks(SIDE_BY_SIDE).zip(own.chunks(SIDE_BY_SIDE)) {
            let keys = inserts.iter().map(|insert| &insert.added[position].bytes[..]);
            let keys: SmallVec<[&[u8]; SIDE_BY_SIDE]> = keys.collect();
            self.view(run[0].class).prefetch_keys(position, &keys);
            for (insert, own) in inserts.iter().zip(own) {
                let key = &insert.added[position];
                self.put_key(insert.class, position, own.id, key, given, own.autoid)?;
            }
        }
        Ok(())
    }

    /// Step 4 of one record.
    #[inline(never)]
    fn add(&mut self, addition: &Addition) -> Result<(), Malformed> {
        debug_assert!(!addition.operations.is_empty(), "an addition without an operation");
        let class = self.class(addition.class);
        // The sums of this step allow for one write of each record, so its inserts do not count.
        let is_older = addition.creation < self.creation;
        let old = match self.view(class.id).place(addition.id) {
            Some(old) if is_older && old.creation == addition.creation => old,
            _ => return Err(refused("an addition to a record that is not there")),
        };
        let changes = operated(self.dictionary, class, old.image, &addition.operations)
            .ok_or(refused("an addition to null"))?;
        let kept = kept::long_fields(self.dictionary, class, old.image);
        let empty = kept.iter().map(|field| (*field, kept::empty(class, *field)));
        let changes: Vec<_> =
            changes.iter().map(|(field, sum)| (*field, sum)).chain(empty).collect();
        let new = self.dictionary.layout(class.id).update(self.dictionary, old.image, &changes);
        let new = new.expect("sums are clamped to the range of their field");
        let leaving = self.leaving(class.id, addition.id, old);
        self.count_out(leaving);
        let record = Handle { class: class.id, id: addition.id, creation: addition.creation };
        if !kept.is_empty() {
            return self.rewrite_slim(record, new.image, &kept);
        }
        self.rewrite(record, &new.image)
    }

    #[inline(always)]
    fn put_key(
        &mut self,
        class: ClassId,
        position: usize,
        id: u64,
        key: &Key,
        given: &[Given],
        autoid: Option<u64>,
    ) -> Result<(), Malformed> {
        debug_assert!(id > 0, "places count from 1");
        let bytes = patched(&key.bytes, &key.patches, given, autoid);
        self.secure(class, 0, bytes.len())?;
        if !self.is_own && !key.has_null && self.hides_duplicate(class, position, &bytes)
            || !self.region.try_add_entry(class.0 as usize, position, &bytes, id)
        {
            return Err(refused(KEY_HELD));
        }
        self.byte_delta += entry_bytes(&bytes);
        Ok(())
    }

    /// True if a unique index has this key, and adding the entry would not show that. In a single
    /// tree a duplicate is at the same place, so one search both checks and inserts.
    #[inline(never)]
    fn hides_duplicate(&self, class: ClassId, position: usize, key: &[u8]) -> bool {
        let (view, index) = (self.view(class), &self.class(class).indexes[position]);
        let IndexShape { is_ordered, is_single } = self.region.shape(class.0 as usize, position);
        if is_single {
            return !is_ordered && view.find(self.dictionary, index, position, key).is_some();
        }
        index.unique && view.ids_of(self.dictionary, index, position, key).next().is_some()
    }

    /// Adds a record that is about to be stored to the sums.
    #[inline(always)]
    fn count_record(&mut self, class: ClassId, id: u64, creation: u64, image: &[u8]) {
        debug_assert!(
            (1..=self.creation).contains(&creation),
            "record {id} was created at {creation}"
        );
        self.byte_delta += record_bytes(image);
        if !self.skips_digest((class, id), image.len()) {
            self.digest = self.digest.wrapping_add(record_digest(class, id, creation, image));
        }
    }

    /// True if the digest of a new image is computed later, or never: local classes have none.
    #[inline]
    fn skips_digest(&mut self, record: RecordId, length: usize) -> bool {
        let is_local = self.class(record.0).local;
        let is_later = length >= LARGE_BYTES && self.large.is_some() && !is_local;
        if is_later {
            self.touched.written.push((record, length));
        }
        is_later || is_local
    }

    #[inline(always)]
    fn leaving(&self, class: ClassId, id: u64, old: Stored<'_>) -> Leaving {
        let large = self.large.filter(|_| old.image.len() >= LARGE_BYTES);
        let known = large.and_then(|large| large.share((class, id)));
        let hashed = || record_digest(class, id, old.creation, old.image);
        Leaving {
            bytes: record_bytes(old.image),
            digest: if self.class(class).local { 0 } else { known.unwrap_or_else(hashed) },
            known: known.map(|_| (class, id)),
        }
    }

    #[inline]
    fn count_out(&mut self, Leaving { bytes, digest, known }: Leaving) {
        self.byte_delta -= bytes;
        self.digest = self.digest.wrapping_sub(digest);
        self.touched.gone.extend(known);
    }

    fn view(&self, class: ClassId) -> ClassView<'_> {
        ClassView::new(self.region.reader(), class)
    }

    fn class(&self, class: ClassId) -> &'d ClassDef {
        &self.dictionary.classes()[class.0 as usize]
    }
}

/// Checks that a change removes only keys of the old image, that an update removes exactly the keys
/// that its new image lacks, and that an autoid stays the same.
#[inline(never)]
fn check_keys(
    dictionary: &Dictionary,
    class: &ClassDef,
    change: &Change<'_>,
    old: Stored<'_>,
) -> Result<(), Malformed> {
    let mut removed = change.removed().peekable();
    let layout = dictionary.layout(class.id);
    for (position, index) in by_position(dictionary, class.id).iter().enumerate() {
        let old_key = || key_of(dictionary, index, old.image);
        if let Some(removed) = removed.next_if(|removed| removed.position == position) {
            let old_key = old_key();
            if *removed.key != *old_key.bytes || removed.has_null != old_key.has_null {
                return Err(refused("a removed key that the record does not have"));
            }
        } else if let Some(image) = change.image
            && let parts = &dictionary.stored_index(index).parts
            && !parts.iter().all(|part| layout.has_same(part.path[0], old.image, image))
        {
            let key = key_of(dictionary, index, image);
            if !key.patches.is_empty() || key.bytes != old_key().bytes {
                return Err(refused("an update that hides the change of a key"));
            }
        }
    }
    if let (Some(autoid), Some(image)) = (class.autoid, change.image) {
        let value = |image| RecordRef::new(dictionary, class, image).unsigned(autoid);
        if value(image) != value(old.image) {
            return Err(refused("an update that changes an autoid"));
        }
    }
    Ok(())
}

/// `bytes` with all numbers put in that were not known before.
#[inline(always)]
fn patched<'b>(
    bytes: &'b [u8],
    patches: &[Patch],
    given: &[Given],
    autoid: Option<u64>,
) -> Cow<'b, [u8]> {
    if patches.is_empty() {
        bytes.into()
    } else {
        patched_copy(bytes, patches, given, autoid).into()
    }
}

#[inline(never)]
fn patched_copy(bytes: &[u8], patches: &[Patch], given: &[Given], autoid: Option<u64>) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for patch in patches {
        let value = match patch.what {
            PatchWhat::RecordId(number) => given[number as usize].id,
            PatchWhat::Creation(number) => given[number as usize].creation,
            PatchWhat::Autoid => autoid.expect("decode admits autoids in inserts only"),
        };
        patch.apply(&mut bytes, value);
    }
    bytes
}
