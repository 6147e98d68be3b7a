//! A schema change of the working state, at the cost of the classes that it touches.
//!
//! The `plan` compares the two dictionaries. Records whose bytes stay, and indexes whose keys stay,
//! are shared with the older versions. Everything else is written to drafts, which no version
//! shows, by one `conversion` for each class. That happens in short slices between the commits, and
//! each commit updates the drafts. So the switch only moves roots, at whatever log index it comes:
//!
//! ```text
//!   prepare   slice   slice   slice   finished ................ switch
//!   commits        c c     c c     c c    c   c   c   c   c   |   under the new schema
//! ```
//!
//! Invariant: a finished preparation gives the records, sums and refusals that `image::evolve`
//! gives for the working state. Released nodes convert that way, and compare their hashes with
//! ours.
//!
//! A new or dropped field therefore converts its class. The state hash covers the bytes of each
//! record, which change, and readers use those bytes in place.
//!
//! Nothing here takes a lock or reads a clock: see `applier::schema_change`.

mod conversion;
mod plan;
mod rehearsal;
mod sizes;

use std::sync::Arc;

use quorate_schema::{ClassDef, ClassId};
use quorate_store::{Assembly, Drafts, Origin, REGIONS, Region};

use crate::EvolveError;
use crate::digest::free_digest;
use crate::store::{self, ClassView, Given, REPLICATED, Tallies};
use crate::write_set::WriteSet;
use conversion::{Conversion, Leaving};
use plan::Task;

pub(crate) use conversion::NoMemory;
pub(crate) use plan::Plan;
pub use rehearsal::{GapCount, classes_to_read};
pub(crate) use sizes::{estimated_bytes, is_little_work};

/// The drafts of one schema change.
pub(crate) struct Preparation {
    pub(crate) plan: Arc<Plan>,
    /// For each region, in the order of the new classes.
    conversions: [Vec<Conversion>; REGIONS],
}

/// The records that a write set is about to change, for each conversion of its region.
/// None for a class that it empties.
pub(crate) struct Outdated(Vec<Option<Vec<Leaving>>>);

impl Preparation {
    /// A preparation without drafts: [`Preparation::start`] adds them.
    pub(crate) fn new(plan: Arc<Plan>) -> Preparation {
        Preparation { plan, conversions: Default::default() }
    }

    /// Adds empty drafts to the region with this number.
    pub(crate) fn start(&mut self, number: usize, region: &mut Region) {
        let tasks = self.plan.tasks(number).filter(Task::has_work);
        let plan = &self.plan;
        self.conversions[number] = region.with_drafts(|drafts| {
            let start = |task: Task<'_>| {
                let draft = add_draft(drafts, plan, task.class, task.shared.is_copied);
                Conversion::new(task.class.id, draft)
            };
            tasks.map(start).collect()
        });
    }

    /// True if the drafts of every class hold all its records.
    pub(crate) fn is_finished(&self) -> bool {
        self.conversions.iter().flatten().all(Conversion::is_finished)
    }

    fn conversion(&self, class: &ClassDef) -> Option<&Conversion> {
        let conversions = &self.conversions[store::region_of(class)];
        let at = conversions.binary_search_by_key(&class.id, |conversion| conversion.class);
        Some(&conversions[at.ok()?])
    }

    /// Converts more records of a region, and takes their weight from `budget`. After an error the
    /// call can be repeated, if no commit came between.
    pub(crate) fn advance(
        &mut self,
        (number, region): (usize, &mut Region),
        budget: &mut u64,
    ) -> Result<(), NoMemory> {
        let (plan, conversions) = (&self.plan, &mut self.conversions[number]);
        region.with_drafts(|drafts| {
            conversions.iter_mut().try_for_each(|conversion| {
                conversion.advance(plan.task(conversion.class), drafts, budget)
            })
        })
    }

    /// To be called before a write set is applied to a region. Changes nothing.
    pub(crate) fn outdated(
        &self,
        (number, region): (usize, &mut Region),
        write_set: &WriteSet<'_>,
    ) -> Outdated {
        let changes = write_set.changes.iter().map(|change| (change.class, change.id));
        let additions = write_set.additions.iter().map(|addition| (addition.class, addition.id));
        let written = changes.chain(additions);
        region.with_drafts(|drafts| {
            let leaving = |conversion: &Conversion| {
                let task = self.plan.task(conversion.class);
                let ids = ids_in(task.shared.old, written.clone());
                (!write_set.empties(task.shared.old)).then(|| conversion.leaving(task, drafts, ids))
            };
            Outdated(self.conversions[number].iter().map(leaving).collect())
        })
    }

    /// Brings the drafts up to date after a write set was applied. After an error they are useless.
    pub(crate) fn follow(
        &mut self,
        (number, region): (usize, &mut Region),
        outdated: Outdated,
        given: &[Given],
    ) -> Result<(), NoMemory> {
        // A reservation of autoids has no place.
        let inserted = given.iter().filter(|one| one.id > 0).map(|one| (one.class, one.id));
        let (plan, conversions) = (&self.plan, &mut self.conversions[number]);
        region.with_drafts(|drafts| {
            conversions.iter_mut().zip(outdated.0).try_for_each(|(conversion, leaving)| {
                let task = plan.task(conversion.class);
                let leaving = leaving.unwrap_or_else(|| {
                    // Only this conversion begins again, with the records that have survived.
                    drafts.empty(conversion.draft);
                    *conversion = Conversion::new(conversion.class, conversion.draft);
                    Vec::new()
                });
                conversion.follow(task, drafts, leaving, ids_in(task.shared.old, inserted.clone()))
            })
        })
    }

    /// The size of a region under the new schema, by the logical formula. Less than that while the
    /// preparation is not finished.
    pub(crate) fn bytes(&self, (number, region): (usize, &mut Region), tallies: &Tallies) -> u64 {
        region.with_drafts(|drafts| {
            let tasks = self.plan.tasks(number).filter(|task| !self.starts_empty(task.class));
            tasks.map(|task| self.class_bytes(task, drafts, tallies)).sum()
        })
    }

    /// The sum of the replicated records' digests under the new schema.
    pub(crate) fn digest(&self, region: &mut Region, tallies: &Tallies) -> u128 {
        debug_assert!(self.is_finished(), "some records were not converted");
        region.with_drafts(|drafts| {
            let tasks = self.plan.tasks(REPLICATED);
            tasks.map(|task| self.class_digest(task, drafts, tallies)).fold(0, u128::wrapping_add)
        })
    }

    fn class_bytes(&self, task: Task<'_>, drafts: &Drafts<'_>, tallies: &Tallies) -> u64 {
        let drafted = self.conversion(task.class).map_or(0, |one| one.bytes);
        sizes::shared_bytes(task, drafts.shown(), tallies) + drafted
    }

    /// A local class starts empty if its records do not fit. They would be lost with the process
    /// anyway, and one node's local data must not decide the schema change for all nodes.
    fn starts_empty(&self, class: &ClassDef) -> bool {
        class.local && self.conversion(class).is_some_and(Conversion::is_refused)
    }

    /// The first reason why the replicated records in `region` do not fit the new schema.
    pub(crate) fn expect_fit(&self, region: &Region) -> Result<(), EvolveError> {
        debug_assert!(self.is_finished(), "some records were not looked at");
        self.conversions[REPLICATED].iter().try_for_each(|conversion| {
            conversion.expect_fit(self.plan.task(conversion.class), region.reader())
        })
    }

    /// Gives a region the tables of the new dictionary, and returns their tallies. `image_bytes`
    /// has the length of each old class's records.
    pub(crate) fn switch(
        &self,
        (number, region): (usize, &mut Region),
        old: &Tallies,
        image_bytes: &[u64],
    ) -> Tallies {
        debug_assert!(self.is_finished(), "some records were not converted");
        let (classes, mut tallies) = (self.plan.dictionary().classes(), Tallies::default());
        let assemblies: Vec<Assembly> = region.with_drafts(|drafts| {
            let assembly = |class: &ClassDef| {
                let is_here = store::region_of(class) == number && !self.starts_empty(class);
                let Some(task) = self.plan.find_task(class.id).filter(|_| is_here) else {
                    let empty = Origin::Draft(add_draft(drafts, &self.plan, class, true));
                    let indexes = (0..class.indexes.len()).map(|at| (empty, at)).collect();
                    return Assembly { places: empty, records: empty, indexes };
                };
                let bytes = self.class_bytes(task, drafts, old) as i64;
                tallies.add(class.id, bytes, self.class_digest(task, drafts, old));
                self.assembly(task)
            };
            classes.iter().map(assembly).collect()
        });
        region.assemble(&assemblies, image_bytes);
        for class in classes {
            ClassView::new(region.reader(), class.id)
                .assert_invariants(self.plan.dictionary(), class);
        }
        tallies
    }

    fn assembly(&self, task: Task<'_>) -> Assembly {
        let shown = Origin::Shown(task.shared.old.0 as usize);
        let draft = || Origin::Draft(self.conversion(task.class).expect("it has work").draft);
        let index = |(position, shared): (usize, &Option<usize>)| match shared {
            Some(old_position) => (shown, *old_position),
            None => (draft(), position),
        };
        Assembly {
            places: shown,
            records: if task.shared.is_copied { draft() } else { shown },
            indexes: task.shared.indexes.iter().enumerate().map(index).collect(),
        }
    }

    fn class_digest(&self, task: Task<'_>, drafts: &Drafts<'_>, tallies: &Tallies) -> u128 {
        let (old, new) = (task.shared.old, task.class.id);
        let of_records = self.conversion(task.class).map_or(0, |one| one.digest);
        let digest = tallies.of(old).digest.wrapping_add(of_records);
        if old == new || task.class.local {
            return digest;
        }
        // Only a dictionary that is not numbered like its predecessor pays for this.
        let free = (0..).zip(ClassView::new(drafts.shown(), old).free_from(0));
        let terms =
            free.map(|(at, id)| free_digest(new, at, id).wrapping_sub(free_digest(old, at, id)));
        terms.fold(digest, u128::wrapping_add)
    }
}

/// Adds an empty draft with all indexes of a new class.
fn add_draft(drafts: &mut Drafts<'_>, plan: &Plan, class: &ClassDef, has_records: bool) -> usize {
    let clustered_by = plan.clustering_position(class.id).filter(|_| has_records);
    drafts.add(&store::index_shapes(plan.dictionary(), class), clustered_by)
}

fn ids_in(class: ClassId, all: impl Iterator<Item = (ClassId, u64)>) -> impl Iterator<Item = u64> {
    all.filter(move |(other, _)| *other == class).map(|(_, id)| id)
}
