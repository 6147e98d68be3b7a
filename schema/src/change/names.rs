//! The one rule for what a name in a program's schema means in the data.
//!
//! A name can have had several holders (`holders`), and a thing several names. So the rule looks at
//! all declarations of a class together, in two steps.
//!
//! **A version that was applied** means what it meant then. If there was a time at which the things
//! had all the names that the program declares, the program is of that time.
//!
//! **Any other version** is read as a change of the present. Each declaration has a list of things
//! that it may mean, and the rule pairs as many as it can with a thing of their own. A `was`
//! chooses first, then a present name, then an earlier one. A `drop` comes last, and so never takes
//! what the schema declares.
//!
//! After `email` became `login`, and a new field became `email`:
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
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_planted::plant;

use super::holders::{Holder, Holders, NOW};
use super::past::{Kind, Place, Scope, earlier_name, later_name};
use super::users::User;
use super::words::{Scopes, claims};
use crate::ddl::names::is_word;
use crate::ddl::spelled;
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
    name: String,
    /// Both meanings, and how to choose one.
    explanation: String,
    /// The first name of the thing that it is taken for, if any.
    taken_for: Option<String>,
    /// The data knows that an older schema means the earlier thing.
    is_settled: bool,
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

    /// A refusal if a program drops the first name of a thing, and declares the name under which
    /// this data's application shows it. Only a `was` links these two, and the values would be
    /// lost.
    #[doc(hidden)]
    pub fn mistaken_drop_in(&self, program: &Dictionary) -> Option<SchemaDiff> {
        if !program.has_drops() || program.is_changed() {
            return None;
        }
        let data = self.as_stored();
        let stored = Meaning::new(&data, program, Asker::Application);
        let shown = Meaning::new(self, program, Asker::Newcomer);
        let (place, found) = shown.found.iter().find(|(place, found)| {
            program.past.was(**place).is_empty()
                && self.name_of(**found) == program.name_of(**place)
                && stored.dropped.values().flatten().any(|dropped| dropped == *found)
        })?;
        let (name, first) = (spelled(program.name_of(*place)), self.first_name(*found));
        let why = format!(
            "the data has it as `{first}`, so that `drop` would erase its values; remove the \
             `drop`, and declare `{name} was {first}`"
        );
        Some(SchemaDiff::refusal(&name, why))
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

/// The names of one declaration.
struct Declared<'p> {
    name: &'p str,
    /// The newest first.
    former: &'p [String],
    /// Its first name, such as `note__2`, if it takes the name of another thing.
    successor: Option<&'p str>,
    /// Another declaration of the program has its name in a `was` or `drop`.
    is_claimed: bool,
}

impl<'p> Declared<'p> {
    fn new(program: &'p Dictionary, place: Place, is_claimed: bool) -> Declared<'p> {
        let name = program.name_of(place).as_str();
        let (former, successor) = match program.past.was(place) {
            [only] if only == name => (&[][..], None),
            [only] if earlier_name(only) == Some(name) => (&[][..], Some(only.as_str())),
            former => (former, None),
        };
        Declared { name, former, successor, is_claimed }
    }

    /// True if it says nothing but its name.
    fn is_plain(&self) -> bool {
        self.former.is_empty() && self.successor.is_none()
    }
}

/// When a declaration or a drop chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Renamed,
    Present,
    Earlier,
    /// A thing has its name now, but an older program would mean a dropped one.
    Contested,
    Successor,
    Drop,
}

/// The declarations of one kind in one scope.
struct Group<'g> {
    holders: &'g Holders<'g>,
    /// In the data.
    scope: Scope,
    kind: Kind,
    declared: Vec<Declared<'g>>,
    plain_names: BTreeSet<&'g str>,
    asker: Asker,
}

impl<'g> Group<'g> {
    fn new(
        holders: &'g Holders<'g>,
        (scope, kind): (Scope, Kind),
        declared: Vec<Declared<'g>>,
        asker: Asker,
    ) -> Group<'g> {
        let plain_names = declared.iter().filter(|it| it.is_plain()).map(|it| it.name).collect();
        Group { holders, scope, kind, declared, plain_names, asker }
    }

    /// The thing of each declaration, and then that of each drop.
    fn choose(&self, drops: &[Vec<String>]) -> Vec<Option<usize>> {
        let pending: Vec<Vec<usize>> = drops.iter().map(|it| self.dropped_by_present(it)).collect();
        // With the present names and a `drop` of one more, it is the next version.
        let is_next = pending.iter().any(|it| !it.is_empty()) && self.things_at(NOW).is_some();
        let applied = self.as_stored().or_else(|| self.as_applied().filter(|_| !is_next));
        plant!(
            crate::planted::CHOICE,
            DropBeforeDeclarations,
            applied = applied.filter(|_| drops.is_empty())
        );
        let mut chosen = match applied {
            Some(things) => things.into_iter().map(Some).collect(),
            None => self.as_change(pending),
        };
        chosen.resize(self.declared.len() + drops.len(), None);
        // These take only what is left: a `drop` of an earlier name, and a declaration whose name
        // a spent `was` or `drop` still claims.
        let mut taken: BTreeSet<usize> = chosen.iter().flatten().copied().collect();
        let (of_declarations, of_drops) = chosen.split_at_mut(self.declared.len());
        plant!(crate::planted::CHOICE, DropBeforeDeclarations, taken.clear());
        for (names, chosen) in drops.iter().zip(of_drops).filter(|it| it.1.is_none()) {
            let mut things =
                self.dropped_by_present(names).into_iter().chain(self.dropped_by_first(names));
            *chosen = things.find(|thing| taken.insert(*thing));
        }
        for (declared, chosen) in self.declared.iter().zip(of_declarations) {
            let holders = self.named(declared.name).iter().rev();
            let mut holders = holders.filter(|it| it.is_present || it.is_first).map(|it| it.at);
            *chosen = chosen.or_else(|| holders.find(|thing| taken.insert(*thing)));
        }
        chosen
    }

    /// Where only applications have renamed, they keep their `was`. So first names count, if they
    /// find every declaration.
    fn as_stored(&self) -> Option<Vec<usize>> {
        let thing = |declared: &Declared<'_>| {
            let former = declared.former.iter().rev().map(String::as_str);
            let own = Some(declared.name).filter(|_| !declared.is_claimed);
            let names = former.chain(declared.successor).chain(own);
            names.flat_map(|name| self.named(name)).find(|it| it.is_first).map(|it| it.at)
        };
        let is_labelled = |place: Place| {
            let holders = self.named(self.first_name(place.2));
            holders.iter().any(|it| it.at == place.2 && it.is_labelled)
        };
        if self.holders.things(self.scope, self.kind).any(is_labelled) {
            return None;
        }
        self.declared.iter().map(thing).collect()
    }

    /// The things that had the declared names at one time. Of several times the earliest counts,
    /// unless a later one has the successors that the program expects, or only swaps names.
    fn as_applied(&self) -> Option<Vec<usize>> {
        let times = self.holders.times(self.scope, self.kind);
        let readings: Vec<_> = times.into_iter().filter_map(|time| self.things_at(time)).collect();
        plant!(crate::planted::CHOICE, ReusedNameMeansNewest, return readings.last().cloned());
        let is_expected = |(declared, thing): (&Declared<'_>, &usize)| {
            declared.successor.is_none_or(|first| first == self.first_name(*thing))
        };
        let expected = readings.iter().find(|it| self.declared.iter().zip(*it).all(is_expected));
        let earliest = expected.or(readings.first())?;
        let set = |things: &[usize]| things.iter().copied().collect::<BTreeSet<_>>();
        let swapped = readings.iter().rfind(|later| set(later) == set(earliest));
        Some(swapped.filter(|_| self.asker != Asker::Application).unwrap_or(earliest).clone())
    }

    fn first_name(&self, thing: usize) -> &'g str {
        self.holders.data.first_name((self.scope, self.kind, thing))
    }

    fn things_at(&self, time: u64) -> Option<Vec<usize>> {
        let by_name: BTreeMap<&str, usize> = (self.holders.things(self.scope, self.kind))
            .map(|place| (self.name_at(place, time), place.2))
            .collect();
        let thing = |declared: &Declared<'_>| {
            let thing = *by_name.get(declared.name)?;
            let had = |name: &String| {
                self.named(name).iter().any(|holder| holder.at == thing && holder.since <= time)
            };
            let is_it = match declared.successor {
                Some(_) => self.first_name(thing) != declared.name,
                None => declared.former.is_empty() || declared.former.iter().any(had),
            };
            is_it.then_some(thing)
        };
        self.declared.iter().map(thing).collect()
    }

    /// SQL's renames have no time. Only an application goes back before them.
    fn name_at(&self, place: Place, time: u64) -> &'g str {
        let name = self.holders.name_at(place, time);
        let is_unrecorded = self.named(name).iter().any(|it| it.at == place.2 && !it.is_recorded);
        let is_present = is_unrecorded && self.asker != Asker::Application;
        if is_present { self.holders.name_at(place, NOW) } else { name }
    }

    /// `pending` has the things that each drop may mean.
    fn as_change(&self, pending: Vec<Vec<usize>>) -> Vec<Option<usize>> {
        let others = self.declared.iter().filter(|it| it.successor.is_none());
        let wanted = others.filter_map(|it| self.candidates(it, &pending).first().copied());
        let wanted: BTreeSet<usize> = wanted.chain(pending.iter().flatten().copied()).collect();
        let of_declarations = self.declared.iter().map(|declared| {
            let stored = declared.successor.and_then(|first| self.named(first).first());
            match stored.filter(|holder| !wanted.contains(&holder.at)) {
                Some(holder) => (Turn::Renamed, vec![holder.at]),
                None => (self.turn(declared), self.candidates(declared, &pending)),
            }
        });
        let of_drops = pending.iter().map(|things| (Turn::Drop, things.clone()));
        let (turns, candidates): (Vec<_>, Vec<_>) = of_declarations.chain(of_drops).unzip();
        let mut order: Vec<usize> = (0..turns.len()).collect();
        order.sort_by_key(|at| turns[*at]);
        let mut pairing = Pairing { candidates, takers: BTreeMap::new() };
        for at in order {
            // An earlier name may as well be that of a new thing, and so displaces nobody.
            if !matches!(turns[at], Turn::Earlier | Turn::Contested)
                || pairing.free_for(at).is_some()
            {
                pairing.pair(at, &mut BTreeSet::new());
            }
        }
        let mut chosen = vec![None; turns.len()];
        for (thing, taker) in pairing.takers {
            chosen[taker] = Some(thing);
        }
        chosen
    }

    fn named(&self, name: &str) -> &'g [Holder] {
        self.holders.named(self.scope, self.kind, name)
    }

    fn present_holder(&self, name: &str) -> Option<&'g Holder> {
        self.named(name).iter().find(|holder| holder.is_present)
    }

    fn present_name(&self, holder: &Holder) -> &'g str {
        self.holders.name_at((self.scope, self.kind, holder.at), NOW)
    }

    fn turn(&self, declared: &Declared<'_>) -> Turn {
        if !declared.is_plain() {
            return if declared.successor.is_some() { Turn::Successor } else { Turn::Renamed };
        }
        let Some(holder) = self.present_holder(declared.name) else { return Turn::Earlier };
        // A running application must keep its fields while SQL drops and renames others.
        let is_unsure =
            self.asker == Asker::Application && !(holder.is_labelled && holder.is_recorded);
        let is_reused = self.holders.was_dropped(self.scope, declared.name);
        if !holder.is_first && (is_unsure || is_reused) { Turn::Contested } else { Turn::Present }
    }

    /// The things that a declaration may mean, the likeliest first.
    fn candidates(&self, declared: &Declared<'_>, pending: &[Vec<usize>]) -> Vec<usize> {
        if let Some(first) = declared.successor {
            // The name may have been reused more than once, which the schema's text cannot know.
            let is_successor = |holder: &&Holder| {
                earlier_name(self.first_name(holder.at)) == Some(declared.name)
                    || !holder.is_first && pending.iter().all(|it| !it.contains(&holder.at))
            };
            let present = self.present_holder(declared.name).filter(is_successor);
            let stored = self.named(first).iter().filter(|_| self.asker == Asker::Application);
            let unnamed = self.named(first).iter().filter(|holder| holder.is_present);
            return stored.chain(unnamed).chain(present).map(|holder| holder.at).collect();
        }
        if declared.is_plain() {
            let mut holders = self.named(declared.name).to_vec();
            if self.asker != Asker::Application {
                holders.sort_by_key(|it| (!self.is_left_by_older(it), !it.is_present));
            }
            return holders.iter().map(|holder| holder.at).collect();
        }
        let former = declared.former.iter().rev().map(String::as_str);
        let own = Some(declared.name).filter(|_| !declared.is_claimed);
        let mut holders: Vec<&Holder> =
            former.clone().chain(own).flat_map(|name| self.named(name)).collect();
        plant!(crate::planted::CHOICE, WasIgnoresLaterNames, holders.retain(|it| it.is_first));
        let count_of = |thing: usize| {
            let had = |name: &&str| self.named(name).iter().any(|holder| holder.at == thing);
            former.clone().chain([declared.name]).filter(had).count()
        };
        // First an application's rename, then one that is made, then one that is still to be made.
        holders.sort_by_key(|holder| {
            let now = Some(self.present_name(holder)).filter(|_| self.asker != Asker::Application);
            let is_made = now == Some(declared.name) && count_of(holder.at) > 1;
            let is_due = now == declared.former.first().map(String::as_str);
            let is_stored = holder.is_first && !holder.is_labelled;
            (!is_stored, !is_made, !is_due, Reverse(count_of(holder.at)))
        });
        holders.iter().map(|holder| holder.at).collect()
    }

    /// The things that have one of these names now, unless its `drop` is spent. An application's
    /// own names do not count, since its drops leave no tombstones that would tell.
    fn dropped_by_present(&self, names: &[String]) -> Vec<usize> {
        let holders = names.iter().filter_map(|name| {
            let holder = self.present_holder(name)?;
            let is_meant = holder.is_labelled && !self.holders.was_dropped(self.scope, name);
            (holder.is_first || is_meant).then_some(holder.at)
        });
        holders.collect()
    }

    /// The things that had one of these names first, unless its `drop` is spent.
    fn dropped_by_first(&self, names: &[String]) -> impl Iterator<Item = usize> {
        names.iter().rev().filter_map(|name| {
            let holder = self.named(name).iter().find(|holder| holder.is_first)?;
            (!holder.is_labelled || !self.holders.was_dropped(self.scope, name))
                .then_some(holder.at)
        })
    }

    /// True if a schema renamed this earlier holder, and the program does not know its new name.
    fn is_left_by_older(&self, holder: &Holder) -> bool {
        !holder.is_present
            && holder.is_recorded
            && !self.plain_names.contains(self.present_name(holder))
    }

    fn doubts(&self, chosen: &[Option<usize>]) -> Vec<Doubt> {
        let taken: BTreeSet<usize> = chosen.iter().flatten().copied().collect();
        let plain = self.declared.iter().zip(chosen).filter(|(declared, _)| declared.is_plain());
        plain.filter_map(|(declared, chosen)| self.doubt(declared, *chosen, &taken)).collect()
    }

    fn doubt(
        &self,
        declared: &Declared<'_>,
        chosen: Option<usize>,
        taken: &BTreeSet<usize>,
    ) -> Option<Doubt> {
        let present = self.present_holder(declared.name)?;
        let first = |thing| self.first_name(thing);
        let (name, own) = (spelled(declared.name).to_string(), first(present.at));
        let Some(chosen) = chosen else {
            let explanation = format!(
                "an earlier {name} was dropped, and {own} has its name now; declare `{name} was \
                 {own}` for that one"
            );
            let is_reused = self.holders.was_dropped(self.scope, declared.name);
            return is_reused.then_some(Doubt {
                name,
                explanation,
                taken_for: None,
                is_settled: true,
            });
        };
        let is_rival = |holder: &&Holder| match chosen == present.at {
            true => !holder.is_present && holder.is_first && !taken.contains(&holder.at),
            false => holder.at == chosen,
        };
        let earlier = self.named(declared.name).iter().find(is_rival)?;
        let now = spelled(self.present_name(earlier));
        let explanation = format!(
            "the earlier {name} is called {now} now, and another has its name; declare `{name} was \
             {own}` for the present one, or `{now} was {}` for the earlier one",
            first(earlier.at),
        );
        let taken_for = Some(first(chosen).to_owned());
        Some(Doubt { name, explanation, taken_for, is_settled: self.is_left_by_older(earlier) })
    }
}

/// Pairs takers with things by augmenting paths. A taker that has a thing never ends without one.
struct Pairing {
    /// The things that each taker accepts.
    candidates: Vec<Vec<usize>>,
    /// By their things.
    takers: BTreeMap<usize, usize>,
}

impl Pairing {
    /// The longest chain of takers that move for one other. It bounds the recursion.
    const MOVES_MAX: usize = 256;

    fn free_for(&self, taker: usize) -> Option<usize> {
        self.candidates[taker].iter().copied().find(|thing| !self.takers.contains_key(thing))
    }

    fn pair(&mut self, taker: usize, tried: &mut BTreeSet<usize>) -> bool {
        let candidates = self.candidates[taker].clone();
        let free = self.free_for(taker);
        let vacated = || {
            candidates.iter().copied().find(|thing| {
                let other = self.takers[thing];
                tried.len() < Self::MOVES_MAX && tried.insert(*thing) && self.pair(other, tried)
            })
        };
        let Some(thing) = free.or_else(vacated) else { return false };
        self.takers.insert(thing, taker);
        true
    }
}
