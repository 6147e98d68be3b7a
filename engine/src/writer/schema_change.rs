//! The writer's work for a schema change: keeping its preparation current, and the switch.
//!
//! Invariant: the regions have drafts only while there is a preparation, and that is for the
//! dictionary of the working state.

use std::sync::Arc;

use quorate_schema::ClassDef;
use quorate_store::REGIONS;

use super::{LOCAL, Writer};
use crate::certify::History;
use crate::dictionaries::Dictionaries;
use crate::guest::SwitchedClass;
use crate::schema_change::{self, NoMemory, Outdated, Plan, Preparation};
use crate::store::{ClassView, Given, REPLICATED};
use crate::write_set::WriteSet;
use crate::{EvolveError, Index};

/// The classes that a schema change must not take beyond their limit. As for a commit, only growth
/// is refused: dropping a field must work when the segment is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limited {
    /// The change is decided, and cannot be refused any more.
    Nothing,
    /// In a cluster, where one node's local data must not decide a schema change for all nodes.
    /// Some room is left for the commits that are logged before the change.
    Replicated,
    All,
}

/// The objects of dropped tables that the switch retires, so that a small table is gone at once.
const CLEARED_AT_SWITCH: usize = 1024;

impl Writer {
    /// Starts to prepare `plan`, or goes on with a preparation like it.
    pub(crate) fn begin_schema_change(&mut self, plan: &Arc<Plan>) {
        if let Some(preparation) = self.preparation.as_mut().filter(|it| it.plan.is_like(plan)) {
            // Errors use the names in the newest plan.
            preparation.plan = Arc::clone(plan);
            return;
        }
        self.abandon_schema_change();
        let mut preparation = Box::new(Preparation::new(Arc::clone(plan)));
        (0..REGIONS).for_each(|number| preparation.start(number, self.store.region_mut(number)));
        self.preparation = Some(preparation);
    }

    /// Drops the preparation and its drafts.
    pub(crate) fn abandon_schema_change(&mut self) {
        if self.preparation.take().is_some() {
            (0..REGIONS).for_each(|number| self.store.region_mut(number).drop_drafts());
            self.store.clear_rubble(CLEARED_AT_SWITCH);
        }
    }

    fn preparation_for(&self, plan: &Plan) -> Option<&Preparation> {
        self.preparation.as_deref().filter(|preparation| preparation.plan.is_like(plan))
    }

    /// Converts records of about this weight. True if more are left: the preparation of `plan` is
    /// neither finished nor dropped. An error drops it.
    pub(crate) fn prepare_more(
        &mut self,
        plan: &Plan,
        budget: u64,
        limited: Limited,
    ) -> Result<bool, EvolveError> {
        if self.preparation_for(plan).is_none() {
            return Ok(false);
        }
        // The memory of the last change's old records serves for this one.
        self.store.clear_rubble(budget as usize);
        if self.advance(budget, limited).is_err() || !self.is_within(limited) {
            self.abandon_schema_change();
            return Err(EvolveError::Memory);
        }
        Ok(self.preparation.as_ref().is_some_and(|preparation| !preparation.is_finished()))
    }

    fn advance(&mut self, budget: u64, limited: Limited) -> Result<(), NoMemory> {
        if self.try_to_advance(budget).is_ok() {
            return Ok(());
        }
        self.store.clear_rubble(usize::MAX);
        if limited == Limited::Nothing {
            self.taps.release_images();
            self.end_all_readers();
        }
        self.store.reclaim();
        self.try_to_advance(budget)
    }

    fn try_to_advance(&mut self, mut budget: u64) -> Result<(), NoMemory> {
        let preparation = self.preparation.as_mut().expect("it was begun");
        (0..REGIONS).try_for_each(|number| {
            preparation.advance((number, self.store.region_mut(number)), &mut budget)
        })
    }

    fn is_within(&mut self, limited: Limited) -> bool {
        let (replicated, local) =
            (self.convertible_bytes(limited), self.room.allowed_local_bytes());
        let mut fits = |number, allowed_bytes: u64| {
            self.prepared_bytes(number) <= allowed_bytes.max(self.used_bytes_in(number))
        };
        match limited {
            Limited::Nothing => true,
            Limited::Replicated => fits(REPLICATED, replicated),
            Limited::All => fits(REPLICATED, replicated) && fits(LOCAL, local),
        }
    }

    fn prepared_bytes(&mut self, number: usize) -> u64 {
        let preparation = self.preparation.as_ref().expect("it was begun");
        preparation.bytes((number, self.store.region_mut(number)), &self.tallies[number])
    }

    fn used_bytes_in(&self, number: usize) -> u64 {
        if number == LOCAL { self.root.used_local_bytes } else { self.root.used_bytes }
    }

    /// True if a region would not grow beyond `allowed_bytes`; an estimate, unless it is prepared.
    fn would_fit(&mut self, plan: &Plan, number: usize, allowed_bytes: u64) -> bool {
        let bytes = if self.preparation_for(plan).is_some_and(Preparation::is_finished) {
            self.prepared_bytes(number)
        } else {
            let shown = (number, self.store.region(number).reader());
            schema_change::estimated_bytes(plan, shown, &self.tallies[number])
        };
        bytes <= allowed_bytes.max(self.used_bytes_in(number))
    }

    /// True if the replicated classes would fit, and leave some room for inserts.
    pub(crate) fn has_room_to_switch(&mut self, plan: &Plan) -> bool {
        self.would_fit(plan, REPLICATED, self.convertible_bytes(Limited::Replicated))
    }

    /// Refuses a change before it starts, if the data is beyond 65 % of the default limit and would
    /// grow too much. The memory for a second copy is then not to spare.
    pub(crate) fn expect_room_to_convert(
        &mut self,
        plan: &Plan,
        limited: Limited,
    ) -> Result<(), EvolveError> {
        let fits = limited == Limited::Nothing
            || !self.room.is_stretched(self.root.used_bytes)
            || self.would_fit(plan, REPLICATED, self.convertible_bytes(limited));
        if fits { Ok(()) } else { Err(EvolveError::Memory) }
    }

    fn convertible_bytes(&self, limited: Limited) -> u64 {
        let part = if limited == Limited::Replicated { most_of } else { |all| all };
        self.room.convertible_bytes(self.usage(), part)
    }

    /// True if the local classes would stay within their limit.
    pub(crate) fn has_local_room_to_switch(&mut self, plan: &Plan) -> bool {
        self.would_fit(plan, LOCAL, self.room.allowed_local_bytes())
    }

    /// True if little work is left for `plan`.
    pub(crate) fn is_quick_to_switch(&self, plan: &Plan) -> bool {
        let region = |number: usize| (self.store.region(number).reader(), &self.tallies[number]);
        schema_change::is_little_work(plan, self.preparation_for(plan), std::array::from_fn(region))
    }

    /// To be called before a write set is applied to a region; [`Writer::follow`] comes after it.
    #[inline(always)]
    pub(super) fn outdated(&mut self, number: usize, write_set: &WriteSet<'_>) -> Option<Outdated> {
        let preparation = self.preparation.as_ref()?;
        Some(preparation.outdated((number, self.store.region_mut(number)), write_set))
    }

    /// Brings the drafts up to date. A commit cannot fail, so without memory they are dropped.
    #[cold]
    pub(super) fn follow(&mut self, number: usize, outdated: Outdated, given: &[Given]) {
        let preparation = self.preparation.as_mut().expect("it gave the outdated records");
        if preparation.follow((number, self.store.region_mut(number)), outdated, given).is_err() {
            self.abandon_schema_change();
        }
    }

    /// Does the work that is left for `plan`, and checks that the records fit. An error drops the
    /// preparation.
    pub(crate) fn finish_schema_change(
        &mut self,
        plan: &Arc<Plan>,
        limited: Limited,
    ) -> Result<(), EvolveError> {
        /// The limits are checked after this weight, before a change can multiply the data.
        const BUDGET: u64 = 1024;
        self.begin_schema_change(plan);
        while self.prepare_more(plan, BUDGET, limited)? {}
        let preparation = self.preparation.as_ref().expect("nothing else can have dropped it");
        let fit = preparation.expect_fit(self.store.region(REPLICATED));
        fit.inspect_err(|_| self.abandon_schema_change())
    }

    /// The digest of the replicated records after the switch to the finished preparation.
    pub(crate) fn prepared_digest(&mut self) -> u128 {
        self.hash_large_records();
        let preparation = self.preparation.as_ref().expect("it was finished under this lock");
        preparation.digest(self.store.region_mut(REPLICATED), &self.tallies[REPLICATED])
    }

    /// Switches to the finished preparation at `index`.
    pub(crate) fn switch_schema(&mut self, index: Index, dictionaries: &Dictionaries) {
        assert_eq!(index, self.root.index.next(), "applied out of order");
        let preparation = self.preparation.take().expect("it was finished under this lock");
        self.hash_large_records();
        self.feed.announce(index, preparation.plan.dictionary());
        self.jump_to(index, History::none(index));
        self.switch_region(&preparation, REPLICATED);
        let total = self.tallies[REPLICATED].total();
        (self.root.used_bytes, self.root.digest) = (total.bytes, total.digest);
        self.switch_dictionary(&preparation, dictionaries);
        let dictionary = &dictionaries.applied().dictionary;
        self.taps.switched(index, dictionary, |class| SwitchedClass {
            origin: preparation.plan.origin(class),
            is_strict: preparation.plan.dictionary().is_strict(),
            digest: self.tallies[REPLICATED].of(class).digest,
        });
    }

    /// Switches the local classes and the dictionary, once the replicated classes are new.
    pub(super) fn switch_dictionary(&mut self, prepared: &Preparation, all: &Dictionaries) {
        self.switch_region(prepared, LOCAL);
        self.root.used_local_bytes = self.tallies[LOCAL].total().bytes;
        let id = all.keep(prepared.plan.dictionary());
        let dictionary = &all.of(id).dictionary;
        if std::mem::replace(&mut self.root.dictionary, id) != id {
            self.local_base = self.local_base.restored(History::none(self.root.local_index));
            self.switched = self.root.index;
            self.feed.switch_schema(dictionary);
            self.store.set_note(|| crate::workers::note_of(dictionary));
            all.apply(id);
        }
        self.readers.press(); // an image that rests would keep the old tables for long
        self.store.clear_rubble(CLEARED_AT_SWITCH);
        self.store.do_upkeep(); // begins to give memory back, even if nothing was dropped
        self.assert_invariants();
    }

    fn switch_region(&mut self, preparation: &Preparation, number: usize) {
        let (region, old) = (self.store.region_mut(number), &self.tallies[number]);
        let image_bytes = |class: &ClassDef| {
            ClassView::new(region.reader(), class.id).image_bytes(class, old.of(class.id).bytes)
        };
        let image_bytes = Vec::from_iter(self.feed.dictionary().classes().iter().map(image_bytes));
        self.tallies[number] = preparation.switch((number, region), old, &image_bytes);
        self.versions[number].forget();
    }

    /// Frees dropped tables or else the drafts, as a last means to apply a write set. False if
    /// there are neither, or readers still have those tables.
    pub(super) fn free_hidden_tables(&mut self) -> bool {
        if self.store.clear_rubble(usize::MAX) {
            return true;
        }
        if self.preparation.is_none() {
            return false;
        }
        self.abandon_schema_change();
        self.store.clear_rubble(usize::MAX);
        true
    }
}

fn most_of(allowed_bytes: u64) -> u64 {
    allowed_bytes - allowed_bytes / 16
}
