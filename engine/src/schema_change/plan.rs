//! The plan of a schema change: which records and indexes each new class shares with an old one.
//!
//! A plan depends on the two dictionaries only, so it is made without the writer's lock.
#![allow(clippy::mem_forget, reason = "`self_cell` disarms a guard of its own this way")]

use std::sync::Arc;

use quorate_schema::{ClassDef, ClassEvolution, ClassId, Dictionary, IndexDef};

use crate::dictionaries::Dictionaries;
use crate::{EvolveError, dictionary_digest, keys, store};

/// See the module.
pub(crate) struct Plan {
    evolutions: Evolutions,
    /// By new class id; none for a class that starts empty.
    classes: Vec<Option<Shared>>,
    /// The digest of the old dictionary.
    pub(crate) from: u128,
    /// The digests of the new dictionary as it is stored, and in the words of the old data, which
    /// decide where the values of its fields come from.
    to: [u128; 2],
}

struct Schemas {
    old: Arc<Dictionary>,
    new: Arc<Dictionary>,
    /// Only the program's own view of the new dictionary says which classes are clustered.
    seen: Arc<Dictionary>,
}

type ByClass<'d> = Vec<Option<ClassEvolution<'d>>>;

self_cell::self_cell!(
    struct Evolutions {
        owner: Schemas,
        #[covariant]
        dependent: ByClass,
    }
);

/// The parts of an old class that a new one takes over.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Shared {
    pub(super) old: ClassId,
    /// The bytes of its records change.
    pub(super) is_converted: bool,
    /// Its records are written again: they are converted, or clustered in another way.
    pub(super) is_copied: bool,
    /// For each new index, the position of the old index with the same entries.
    pub(super) indexes: Vec<Option<usize>>,
}

/// A new class that has the records of an old one.
#[derive(Clone, Copy)]
pub(super) struct Task<'p> {
    pub(super) dictionary: &'p Dictionary,
    pub(super) class: &'p ClassDef,
    pub(super) shared: &'p Shared,
    pub(super) evolution: &'p ClassEvolution<'p>,
}

impl Plan {
    /// The plan for a change of the applied dictionary. Refuses a dictionary that has no place for
    /// the records.
    pub(crate) fn new(all: &Dictionaries, new: &Arc<Dictionary>) -> Result<Plan, EvolveError> {
        let applied = all.applied();
        let diff = applied.dictionary.diff(new);
        if !diff.is_applicable() {
            return Err(EvolveError::Refused(diff));
        }
        Ok(Plan::of((&applied.dictionary, applied.digest), new, all.seen(new), true))
    }

    /// The plan for the local classes alone, when an image replaces the others.
    pub(crate) fn for_local_classes(all: &Dictionaries, new: &Arc<Dictionary>) -> Plan {
        let applied = all.applied();
        Plan::of((&applied.dictionary, applied.digest), new, all.seen(new), false)
    }

    fn of(
        (old, from): (&Arc<Dictionary>, u128),
        new: &Arc<Dictionary>,
        seen: Arc<Dictionary>,
        has_replicated: bool,
    ) -> Plan {
        let to = [dictionary_digest(new), dictionary_digest(&new.by_first_names(&old.as_stored()))];
        let schemas = Schemas { old: Arc::clone(old), new: Arc::clone(new), seen };
        let evolutions = Evolutions::new(schemas, |schemas| schemas.evolutions(has_replicated));
        let schemas = evolutions.borrow_owner();
        let classes = new.classes().iter().zip(evolutions.borrow_dependent());
        let classes = classes.map(|(class, found)| Some(schemas.shared(class, found.as_ref()?)));
        Plan { classes: classes.collect(), evolutions, from, to }
    }

    /// True if the drafts for `other` are those for this plan.
    pub(crate) fn is_like(&self, other: &Plan) -> bool {
        (self.from, self.to) == (other.from, other.to)
            && self.classes == other.classes
            && self.dictionary().is_strict() == other.dictionary().is_strict()
    }

    /// The new dictionary.
    pub(crate) fn dictionary(&self) -> &Arc<Dictionary> {
        &self.evolutions.borrow_owner().new
    }

    /// The old class whose records a new class takes over.
    pub(crate) fn origin(&self, class: ClassId) -> Option<ClassId> {
        self.classes[class.0 as usize].as_ref().map(|shared| shared.old)
    }

    /// The position of the index by which a new class is clustered.
    pub(super) fn clustering_position(&self, class: ClassId) -> Option<usize> {
        clustering_position(&self.evolutions.borrow_owner().seen, class)
    }

    pub(super) fn find_task(&self, class: ClassId) -> Option<Task<'_>> {
        let (dictionary, at) = (&**self.dictionary(), class.0 as usize);
        let shared = self.classes[at].as_ref()?;
        let evolution = self.evolutions.borrow_dependent()[at].as_ref()?;
        Some(Task { dictionary, class: &dictionary.classes()[at], shared, evolution })
    }

    pub(super) fn task(&self, class: ClassId) -> Task<'_> {
        self.find_task(class).expect("a class that is converted has old records")
    }

    /// The tasks for the classes of a region, in their order.
    pub(super) fn tasks(&self, region: usize) -> impl Iterator<Item = Task<'_>> {
        let classes = self.dictionary().classes().iter();
        let here = classes.filter(move |class| store::region_of(class) == region);
        here.filter_map(|class| self.find_task(class.id))
    }
}

impl Schemas {
    fn evolutions(&self, has_replicated: bool) -> ByClass<'_> {
        let Schemas { old, new, seen } = self;
        let all = ClassEvolution::all(old, new).into_iter().zip(seen.classes());
        all.map(|(evolution, class)| {
            if !class.local {
                return evolution.filter(|_| has_replicated);
            }
            // Each dropped class leaves a placeholder, and `keeps_local` compares whole schemas.
            match evolution {
                Some(found) if class.is_placeholder() && found.old_class() == class => Some(found),
                _ if old.keeps_local(seen, &class.name) => ClassEvolution::new(old, seen, class),
                _ => None,
            }
        })
        .collect()
    }

    fn shared(&self, class: &ClassDef, evolution: &ClassEvolution<'_>) -> Shared {
        let old = evolution.old_class();
        let is_same = |before: usize, now: usize| {
            evolution.keeps_entries(&old.indexes[before], &class.indexes[now])
        };
        let is_converted = !evolution.keeps_images();
        let clustering =
            (clustering_position(&self.old, old.id), clustering_position(&self.seen, class.id));
        let is_copied = match clustering {
            _ if is_converted => true,
            (Some(before), Some(now)) => !is_same(before, now),
            (before, now) => before != now,
        };
        // A clustering index belongs to the records: it is shared exactly if they are.
        let mut unused: Vec<usize> =
            (0..old.indexes.len()).filter(|before| Some(*before) != clustering.0).collect();
        let indexes = (0..class.indexes.len()).map(|now| {
            if Some(now) == clustering.1 {
                return clustering.0.filter(|_| !is_copied);
            }
            let found = unused.iter().position(|before| is_same(*before, now))?;
            Some(unused.remove(found))
        });
        Shared { old: old.id, is_converted, is_copied, indexes: indexes.collect() }
    }
}

impl<'p> Task<'p> {
    /// True if each record must be looked at.
    pub(super) fn has_work(&self) -> bool {
        self.shared.is_copied || self.is_rehashed() || self.new_indexes().next().is_some()
    }

    /// True if the digests of the records change: they cover the bytes and the class id.
    pub(super) fn is_rehashed(&self) -> bool {
        !self.class.local && (self.shared.is_converted || self.shared.old != self.class.id)
    }

    /// The indexes that must be built, with their positions.
    pub(super) fn new_indexes(&self) -> impl Iterator<Item = (usize, &'p IndexDef)> + use<'p> {
        let (shared, indexes) = (&self.shared.indexes, &self.class.indexes);
        indexes.iter().enumerate().filter(|(position, _)| shared[*position].is_none())
    }
}

fn clustering_position(dictionary: &Dictionary, class: ClassId) -> Option<usize> {
    dictionary.clustered_by(class).map(|index| keys::position(dictionary, index))
}
