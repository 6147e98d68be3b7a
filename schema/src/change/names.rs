//! The one rule for what a name in a program's schema means in the data.
//!
//! A name can have had several holders (`holders`), and a thing several names. So all declarations
//! of a class choose their things together (`choice`). After `email` became `login`, and a new
//! field became `email`:
//!
//! | the program declares | its `email` is |
//! | --- | --- |
//! | `email` | the first field: the program is older than the rename |
//! | `login`, `email` | the new field |
//! | `email`, `drop field login` | the new field |
//!
//! The first row is a *doubt*, since a newer program that leaves `login` out looks the same. Every
//! doubt is told: as a warning if a schema made the rename, else as a refusal where 0.3 refused.
//!
//! The result is the program's dictionary with a `was` for each first name that it left out. From
//! there on, and in the log, only first names count (`words`).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::choice::{Declared, Group};
use super::holders::{Holder, Holders};
use super::past::{Kind, Place, Scope, later_name};
use super::users::User;
use super::words::{Scopes, claims};
use crate::ddl::names::is_word;
use crate::{Dictionary, SchemaDiff};

/// Who asks. They differ only after renames that are not [recorded](Holder::is_recorded).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asker {
    /// A node or a standalone database. It asks again after each change, and keeps its answer.
    Application,
    /// A worker or guest that starts. It takes the present holder of a name that SQL has moved.
    Client,
    /// A schema that is new to the data, as that of `schema apply`.
    Newcomer,
}

/// What the names of a program mean.
pub(super) struct Meaning<'d> {
    pub(super) holders: Holders<'d>,
    /// The things in the data, by the places of their declarations. Indexes are not among them.
    pub(super) found: BTreeMap<Place, Place>,
    /// The things in the data that the program drops, by the scopes of the `drop`s.
    pub(super) dropped: BTreeMap<Scope, Vec<Place>>,
    pub(super) doubts: Vec<Doubt>,
    scopes: Scopes,
}

/// A declaration that could mean either of two things.
pub(super) struct Doubt {
    pub(super) name: String,
    /// Both meanings, and how to choose one.
    pub(super) explanation: String,
    /// The first name of the thing that it is taken for, if any.
    pub(super) taken_for: Option<String>,
    /// The data knows that an older schema means the earlier thing.
    pub(super) is_settled: bool,
}

impl Dictionary {
    /// This dictionary, of a program, with the first name in `data` of each thing that it declares
    /// or drops. So [`Dictionary::diff`] compares each declaration with the thing that it means.
    #[doc(hidden)]
    pub fn resolved_in(&self, data: &Dictionary) -> Cow<'_, Dictionary> {
        let is_copy = self.is_changed() || matches!(self.user, User::Client { .. });
        if is_copy || !data.has_other_names() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Meaning::new(data, self, Asker::Application).resolve(self))
    }

    /// A refusal if an application uses a name that one thing had first and another has now, as
    /// after `ALTER TABLE t RENAME TO t_old; CREATE TABLE t`. It could mean either.
    #[doc(hidden)]
    pub fn confusion_with(&self, program: &Dictionary) -> Option<SchemaDiff> {
        self.doubts_of(program).iter().find(|doubt| !doubt.is_settled).map(Doubt::refusal)
    }

    /// A warning for each name of an application that means an earlier thing than it does now.
    #[doc(hidden)]
    pub fn warnings_on_names(&self, program: &Dictionary) -> Vec<String> {
        self.doubts_of(program).iter().map(Doubt::warning).collect()
    }

    fn doubts_of(&self, program: &Dictionary) -> Vec<Doubt> {
        if program.is_changed() || !self.has_other_names() {
            return Vec::new();
        }
        Meaning::new(self, program, Asker::Application).doubts
    }

    /// False if each thing has had only its first name, so that there is nothing to choose.
    fn has_other_names(&self) -> bool {
        !self.past.was.is_empty() || self.structs.iter().any(|declared| declared.is_mark())
    }
}

impl Doubt {
    pub(super) fn refusal(&self) -> SchemaDiff {
        SchemaDiff::refusal(&self.name, self.explanation.clone())
    }

    pub(super) fn warning(&self) -> String {
        let Doubt { name, explanation, .. } = self;
        match &self.taken_for {
            Some(first) => format!("{name} means what is stored as {first}: {explanation}"),
            None => format!("{name} means nothing that is stored: {explanation}"),
        }
    }
}

impl<'d> Meaning<'d> {
    pub(super) fn new(data: &'d Dictionary, program: &Dictionary, asker: Asker) -> Meaning<'d> {
        let (found, dropped, doubts, scopes) = Default::default();
        let mut meaning = Meaning { holders: Holders::of(data), found, dropped, doubts, scopes };
        let mut groups = BTreeMap::from([((Scope::Top, Kind::Class), Vec::new())]);
        for (place, _) in program.places().filter(|(place, _)| place.1 != Kind::Index) {
            groups.entry((place.0, place.1)).or_default().push(place);
        }
        let claims = claims(program);
        // The top scope comes first, and says which scope of the data each other one is.
        for ((scope, kind), places) in groups {
            let Some(there) = meaning.scopes.of(scope) else { continue };
            let declared = places.iter().map(|place| {
                let is_claimed = claims.contains(&(scope, program.name_of(*place).as_str()));
                Declared::new(program, *place, is_claimed)
            });
            let has_drops = !matches!(kind, Kind::Enum | Kind::Struct);
            let drops = if has_drops { program.past.dropped(scope) } else { &[] };
            let group = Group::new(&meaning.holders, (there, kind), declared.collect(), asker);
            let chosen = group.choose(drops);
            meaning.doubts.extend(group.doubts(&chosen));
            let (of_declarations, of_drops) = chosen.split_at(places.len());
            for (place, at) in places.iter().zip(of_declarations) {
                let Some(at) = *at else { continue };
                meaning.found.insert(*place, (there, kind, at));
                meaning.scopes.add(*place, (there, kind, at));
            }
            for at in of_drops.iter().flatten() {
                meaning.dropped.entry(scope).or_default().push((there, kind, *at));
            }
        }
        meaning
    }

    /// The scope of the program for one of the data.
    pub(super) fn scope_in_program(&self, there: Scope) -> Option<Scope> {
        self.scopes.leading_to(there)
    }

    pub(super) fn scope_in_data(&self, own: Scope) -> Option<Scope> {
        self.scopes.of(own)
    }

    /// See [`Dictionary::resolved_in`].
    pub(super) fn resolve(&self, program: &Dictionary) -> Dictionary {
        let (data, mut resolved) = (self.holders.data, program.clone());
        for (place, name) in program.places().filter(|(place, _)| place.1 != Kind::Index) {
            let Some(there) = self.scopes.of(place.0) else { continue };
            let first = match self.found.get(&place) {
                Some(found) => data.first_name(*found).to_owned(),
                None => self.new_first_name(program, place, there),
            };
            if program.is_lookalike(place) && first == name {
                continue;
            }
            let is_first = |name| self.holders.named(there, place.1, name).iter().any(is_first);
            let was = program.past.was(place).iter();
            let was = was.filter(|name| **name != first && !is_first(name.as_str()));
            let mut was: Vec<String> = was.cloned().collect();
            if was.is_empty() && first == name {
                resolved.past.was.remove(&place);
            } else {
                was.push(first);
                resolved.past.was.insert(place, was);
            }
        }
        let first_names = |all: &[Place]| -> Vec<Vec<String>> {
            all.iter().map(|place| vec![data.first_name(*place).to_owned()]).collect()
        };
        let dropped = self.dropped.iter().map(|(scope, all)| (*scope, first_names(all)));
        resolved.past.dropped = dropped.collect();
        resolved
    }

    /// A new thing is stored under a name that no other has had, so first names are the earliest.
    fn new_first_name(&self, program: &Dictionary, place: Place, there: Scope) -> String {
        let (name, first) = (program.name_of(place), program.first_name(place));
        let holders = self.holders.named(there, place.1, first);
        // An older schema file must still meet the tombstone of what it declares.
        let returns = self.holders.was_dropped(there, first) && !holders.iter().any(is_first);
        if holders.is_empty() || returns {
            return first.to_owned();
        }
        let is_taken = |name: &str| {
            let is_it = |it: Place| program.name_of(it) == name || program.first_name(it) == name;
            !self.holders.named(there, place.1, name).is_empty()
                || program.places().any(|(it, _)| it.0 == place.0 && is_it(it))
        };
        later_name(if name.is_ascii() && is_word(name) { name } else { first }, is_taken)
    }
}

fn is_first(holder: &Holder) -> bool {
    holder.is_first
}
