//! One dictionary in the words of another: the same declarations in the same order, under other
//! names.
//!
//! Data keeps the first name of each thing (`past`). All that compares or changes data works with
//! dictionaries in the words of the data, where things are the same if their names are. Only
//! indexes are the same if they are of the same fields (`indexes`). A program sees its own names.
//! Which thing one of those means is decided in `names`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::indexes::IndexPairs;
use super::past::{Kind, Place, Scope};
use super::users::User;
use crate::clustering::Clustering;
use crate::ddl::marks::{free_field_name, given_names};
use crate::ddl::names::free_name;
use crate::dictionary::starts_with;
use crate::{Dictionary, FieldDef, IndexDef};

impl Dictionary {
    /// True if it names no former names and drops nothing: it is its own [`Dictionary::as_stored`].
    #[doc(hidden)]
    pub fn is_as_stored(&self) -> bool {
        self.past.is_empty()
    }

    /// This dictionary with the names under which new data is stored: the first name of each
    /// declaration. It has no other names and no drops, so all versions of this library can read
    /// it.
    #[doc(hidden)]
    pub fn as_stored(&self) -> Cow<'_, Dictionary> {
        if self.past.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut stored = self.clone();
        for (place, was) in &std::mem::take(&mut stored.past).was {
            stored.name_mut(*place).clone_from(was.last().expect("a former name"));
        }
        Cow::Owned(stored)
    }

    /// This dictionary, of a program, with the names that things have in `data`, which is in its
    /// own words. Things that the data does not have get the name that they will have there.
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let data = Dictionary::parse("declare database d; class A { string name; };")?;
    /// let program = "declare database d; class A { string title was label was name; };";
    /// let program = Dictionary::parse(program)?;
    /// assert_eq!(*program.in_words_of(&data), data);
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    pub fn in_words_of(&self, data: &Dictionary) -> Cow<'_, Dictionary> {
        match self.resolved_in(data) {
            Cow::Borrowed(_) => self.by_first_names(data),
            Cow::Owned(resolved) => Cow::Owned(resolved.by_first_names(data).into_owned()),
        }
    }

    /// [`Dictionary::in_words_of`] for a dictionary that is [resolved](Dictionary::resolved_in), or
    /// comes from the log. All releases read the log this way, so the result must never change.
    #[doc(hidden)]
    pub fn by_first_names(&self, data: &Dictionary) -> Cow<'_, Dictionary> {
        // Without former names only a label can lead to a thing of another name.
        let labels = data.labels_by_place();
        if self.past.is_empty() && labels.is_empty() {
            return Cow::Borrowed(self);
        }
        let found = Found::new(data, &labels, self);
        let has_own_names = found.names.iter().all(|(place, name)| self.name_of(*place) == name);
        if self.past.is_empty() && has_own_names {
            return Cow::Borrowed(self);
        }
        let mut words = self.as_stored().into_owned();
        for (place, name) in found.names {
            name.clone_into(words.name_mut(place));
        }
        words.past.dropped = found.dropped;
        words.past.is_strict = self.past.is_strict;
        words.name_indexes_like(data);
        Cow::Owned(words)
    }

    /// This dictionary, of data and in its own words, with the names that `program` has for things.
    /// Things that the program does not know keep their names or labels, or get names that are
    /// free. Classes are clustered as the program declares ([`Dictionary::clustered_by`]).
    ///
    /// ```
    /// # mod quorate { pub use quorate_schema::{self as schema, *}; }
    /// use quorate::Dictionary;
    ///
    /// let data = Dictionary::parse("declare database d; class A { string name; date day; };")?;
    /// let program = "declare database d; class A { string title was name; };";
    /// let seen = data.seen_by(&Dictionary::parse(program)?);
    /// assert_eq!(seen.classes()[0].fields[0].name, "title");
    /// assert_eq!(seen.classes()[0].fields[1].name, "day");
    /// # Ok::<(), quorate::SchemaErrors>(())
    /// ```
    #[doc(hidden)]
    #[must_use]
    pub fn seen_by(&self, program: &Dictionary) -> Dictionary {
        let mut seen = self.clone();
        seen.user = User::default();
        seen.clustering = Clustering::none(self.classes.len());
        let (mut labels, known_labels) = (self.labels_by_place(), program.labels_by_place());
        let has_labels = !labels.is_empty();
        if !has_labels && known_labels.is_empty() && self.has_names_of(program) {
            seen.clustering.0[..program.classes.len()].copy_from_slice(&program.clustering.0);
            return seen;
        }
        let (words, is_copy) = (program.in_words_of(self), program.is_changed());
        let mut names: BTreeMap<Place, &str> = BTreeMap::new();
        let mut twins = self.twins(&words);
        for withheld in self.heirs_of_dropped(program, &labels) {
            labels.remove(&withheld);
            twins.retain(|(_, found)| *found != withheld);
        }
        for (place, found) in twins {
            // A label that the program does not know yet replaces the program's name, unless the
            // program has adopted the thing: then it goes on as an older program does.
            let label = labels.get(&found);
            let is_renamed = label != known_labels.get(&place)
                && match &program.user {
                    User::Application => is_copy || !self.is_kept(found),
                    User::File { .. } => {
                        label.is_none_or(|it| !program.past.was(place).contains(it))
                    }
                    User::Client { named } => !named.contains(&place),
                };
            // A copy of an earlier dictionary may know a dropped index of the same fields.
            let is_successor = is_copy
                && found.1 == Kind::Index
                && self.is_kept(found)
                && program.is_kept(place)
                && program.first_name(place) != self.name_of(found);
            // The name of a placeholder may be the label of another class or field now.
            let is_gone = has_labels
                && match (found.1, place) {
                    (Kind::Class, _) => self.classes[found.2].is_placeholder(),
                    (Kind::Field, (scope, _, at)) => {
                        program.is_dropped_field(scope, at, &program.fields_of(scope)[at])
                    }
                    _ => false,
                };
            if !is_renamed && !is_successor && !is_gone {
                names.insert(found, program.name_of(place));
                labels.remove(&found);
            }
            if program.is_lookalike(place) {
                seen.past.was.insert(found, vec![self.name_of(found).clone()]);
            }
            if let (Scope::Class(class), Kind::Index, index) = place
                && let (Scope::Class(own_class), _, own_index) = found
                && program.clustering.0[class] == Some(index)
            {
                seen.cluster(own_class, own_index);
            }
        }
        for (place, name) in self.free_names(names, labels) {
            if name != *self.name_of(place) {
                let own = std::mem::replace(seen.name_mut(place), name);
                seen.past.was.insert(place, vec![own]);
            }
        }
        seen
    }

    /// The fields to which `schema apply` has given the name of one that a running client declares,
    /// and that is dropped now. That client must fail on the name, and not move to another field.
    fn heirs_of_dropped(
        &self,
        client: &Dictionary,
        labels: &BTreeMap<Place, String>,
    ) -> Vec<Place> {
        let User::Client { named } = &client.user else { return Vec::new() };
        // A dropped field leaves a placeholder at its position.
        let is_dropped = |(scope, kind, at): &&Place| {
            let Scope::Class(class) = scope else { return false };
            let field = self.classes.get(*class).and_then(|class| class.fields.get(*at));
            *kind == Kind::Field && field.is_some_and(FieldDef::is_placeholder)
        };
        let dropped: BTreeSet<(Scope, &String)> =
            named.iter().filter(is_dropped).map(|it| (it.0, client.name_of(*it))).collect();
        let heirs = labels.iter().filter(|(place, label)| {
            place.1 == Kind::Field
                && dropped.contains(&(place.0, label))
                && given_names(&self.labels())
                    .contains_key(&self.thing(place.0, self.name_of(**place)))
        });
        heirs.map(|(place, _)| *place).collect()
    }

    /// A name for each thing. A program's names come first, then labels, then the names of the
    /// data. A label may also be the name of a thing of another kind, as an index's in SQL.
    pub(super) fn free_names(
        &self,
        programs: BTreeMap<Place, &str>,
        labels: BTreeMap<Place, String>,
    ) -> BTreeMap<Place, String> {
        let mut names: BTreeMap<Place, String> =
            programs.into_iter().map(|(place, name)| (place, name.to_owned())).collect();
        let mut in_scope: BTreeSet<(Scope, String)> =
            names.iter().map(|(place, name)| (place.0, name.clone())).collect();
        let mut in_kind: BTreeSet<(Scope, Kind, String)> =
            names.iter().map(|(place, name)| (place.0, place.1, name.clone())).collect();
        for (place @ (scope, kind, _), label) in labels {
            let is_taken = |name: &str| !in_kind.insert((scope, kind, name.to_owned()));
            names.insert(place, free_name(&label, is_taken));
        }
        for (place @ (scope, kind, _), own) in self.places() {
            let is_taken = |name: &str| {
                in_kind.contains(&(scope, kind, name.to_owned()))
                    || !in_scope.insert((scope, name.to_owned()))
            };
            names.entry(place).or_insert_with(|| free_field_name(own, is_taken));
        }
        names
    }

    /// True if `program` renames nothing, and all its classes, fields and indexes stand here at the
    /// same places. Then each declaration keeps its name, which saves pairing them.
    fn has_names_of(&self, program: &Dictionary) -> bool {
        let is_same = |own: &IndexDef, other: &IndexDef| {
            self.declares_like(own, (program, other))
                && own.parts.iter().all(|part| part.path.len() == 1)
        };
        program.past.is_empty()
            && self.only_appends_to(program)
            && starts_with(&self.classes, &program.classes, |own, other| {
                starts_with(&own.indexes, &other.indexes, is_same)
            })
    }

    /// This program's dictionary, for data that it creates or opens unchanged. `words` is this
    /// dictionary with the names of that data: only those names may differ from the first names.
    pub(crate) fn with_names_in(&self, words: &Dictionary) -> Dictionary {
        let mut named = self.clone();
        for ((place, name), (_, stored)) in self.places().zip(words.places()) {
            let was = self.past.was(place);
            if was.last().map_or(name, String::as_str) == stored {
                continue;
            }
            if name == stored {
                named.past.was.remove(&place);
            } else {
                named.past.was.insert(place, vec![stored.to_owned()]);
            }
        }
        named
    }

    /// Everything of `words` that is here, too, and where: both are in the words of the data.
    pub(super) fn twins(&self, words: &Dictionary) -> Vec<(Place, Place)> {
        let mut here: BTreeMap<(Scope, Kind, &str), usize> = BTreeMap::new();
        here.extend(self.places().map(|((scope, kind, at), name)| ((scope, kind, name), at)));
        let (mut twins, mut scopes) = (Vec::new(), Scopes::default());
        for (place, name) in words.places().filter(|((_, kind, _), _)| *kind != Kind::Index) {
            let Some(scope) = scopes.of(place.0) else { continue };
            let Some(at) = here.get(&(scope, place.1, name)) else { continue };
            let found = (scope, place.1, *at);
            scopes.add(place, found);
            twins.push((place, found));
        }
        for (at, wanted) in words.classes.iter().enumerate() {
            let Some(Scope::Class(found)) = scopes.of(Scope::Class(at)) else { continue };
            let pairs = IndexPairs::new((self, &self.classes[found]), (words, wanted));
            twins.extend(pairs.all().map(|(index, own)| {
                ((Scope::Class(at), Kind::Index, index), (Scope::Class(found), Kind::Index, own))
            }));
        }
        twins
    }

    /// Gives each index the name that exactly the same one has in `data`: so it need not be built
    /// again because a field of it has another name now.
    fn name_indexes_like(&mut self, data: &Dictionary) {
        let mut names = Vec::new();
        for (at, class) in self.classes.iter().enumerate() {
            let same = data.namesake(class);
            let pairs = same.map(|found| IndexPairs::new((data, found), (self, class)));
            let is_field = |name: &str| class.fields.iter().any(|field| field.name == name);
            let mut taken: BTreeSet<String> = BTreeSet::new();
            let mut own = vec![None; class.indexes.len()];
            for (index, found) in pairs.iter().flat_map(IndexPairs::equal) {
                let name = &same.expect("it has pairs").indexes[found].name;
                if !is_field(name) {
                    taken.insert(name.clone());
                    own[index] = Some(name.clone());
                }
            }
            for (index, own) in own.into_iter().enumerate() {
                let first = &class.indexes[index].name;
                let is_taken = |name: &str| is_field(name) || !taken.insert(name.to_owned());
                let name = own.unwrap_or_else(|| free_name(first, is_taken));
                names.push(((Scope::Class(at), Kind::Index, index), name));
            }
        }
        names.into_iter().for_each(|(place, name)| *self.name_mut(place) = name);
    }
}

/// Which scope of one dictionary is which of another.
pub(super) struct Scopes(BTreeMap<Scope, Scope>);

impl Default for Scopes {
    fn default() -> Scopes {
        Scopes(BTreeMap::from([(Scope::Top, Scope::Top)]))
    }
}

impl Scopes {
    pub(super) fn of(&self, scope: Scope) -> Option<Scope> {
        self.0.get(&scope).copied()
    }

    pub(super) fn leading_to(&self, found: Scope) -> Option<Scope> {
        self.0.iter().find(|(_, it)| **it == found).map(|(scope, _)| *scope)
    }

    /// Notes that two things are the same one, which may have a scope of its own.
    pub(super) fn add(&mut self, (_, kind, at): Place, (.., found): Place) {
        let inner = match kind {
            Kind::Class => (Scope::Class(at), Scope::Class(found)),
            Kind::Struct => (Scope::Struct(at), Scope::Struct(found)),
            Kind::Enum => (Scope::Enum(at), Scope::Enum(found)),
            Kind::Field | Kind::Index | Kind::Member => return,
        };
        self.0.insert(inner.0, inner.1);
    }
}

/// The things of a program that data has, too.
struct Found<'d> {
    /// Their names in the data, by their places in the program. Indexes are not among them.
    names: Vec<(Place, &'d str)>,
    /// The declarations that the program drops, by their names in the data.
    dropped: BTreeMap<Scope, Vec<Vec<String>>>,
}

impl<'d> Found<'d> {
    fn new(data: &'d Dictionary, labels: &BTreeMap<Place, String>, program: &Dictionary) -> Self {
        let mut here: BTreeMap<(Scope, Kind, &str), (usize, &'d str)> = BTreeMap::new();
        here.extend(
            data.places().map(|((scope, kind, at), name)| ((scope, kind, name), (at, name))),
        );
        let (claims, mut scopes) = (claims(program), Scopes::default());
        let labelled: BTreeMap<(Scope, Kind, &str), (usize, &'d str)> = labels
            .iter()
            .map(|(place, label)| {
                ((place.0, place.1, &**label), (place.2, &**data.name_of(*place)))
            })
            .collect();
        let declared: BTreeSet<(Scope, &str)> = program
            .places()
            .filter(|_| !labels.is_empty())
            .map(|(place, name)| (place.0, name))
            .collect();
        let mut found = Found { names: Vec::new(), dropped: BTreeMap::new() };
        for (place, name) in program.places().filter(|((_, kind, _), _)| *kind != Kind::Index) {
            let (scope, kind, _) = place;
            let Some(in_data) = scopes.of(scope) else { continue };
            let by = |name: &str| here.get(&(in_data, kind, name)).copied();
            let was = program.past.was(place).iter().rev().find_map(|name| by(name));
            let is = || by(name).filter(|_| !claims.contains(&(scope, name)));
            // A label counts only if the program says nothing of the first name. So a dictionary in
            // the words of the data means the same to a release that knows no labels.
            let is_unnamed = |(_, first): &(usize, &str)| {
                !declared.contains(&(scope, first)) && !claims.contains(&(scope, first))
            };
            let by_label = || labelled.get(&(in_data, kind, name)).copied().filter(is_unnamed);
            let is_live = |(at, _): &(usize, &str)| {
                kind != Kind::Class || !data.classes[*at].is_placeholder()
            };
            let same = was.or_else(|| is().filter(is_live)).or_else(by_label).or_else(is);
            let Some((own_at, own)) = same else { continue };
            found.names.push((place, own));
            scopes.add(place, (in_data, kind, own_at));
        }
        for (scope, dropped) in &program.past.dropped {
            let Some(in_data) = scopes.of(*scope) else { continue };
            let kind = match scope {
                Scope::Top => Kind::Class,
                Scope::Class(_) | Scope::Struct(_) => Kind::Field,
                Scope::Enum(_) => Kind::Member,
            };
            let is_there = |name: &&String| here.contains_key(&(in_data, kind, name.as_str()));
            let names = dropped.iter().filter_map(|names| names.iter().rev().find(is_there));
            let names: Vec<Vec<String>> = names.map(|name| vec![name.clone()]).collect();
            if !names.is_empty() {
                found.dropped.insert(*scope, names);
            }
        }
        found
    }
}

/// All former names: data may have something under one of them that is called otherwise now. A name
/// that a thing has again is its own.
pub(super) fn claims(program: &Dictionary) -> BTreeSet<(Scope, &str)> {
    let was = program.past.was.iter().flat_map(|(place, names)| {
        let own = program.name_of(*place);
        names.iter().filter(move |name| *name != own).map(move |name| (place.0, name.as_str()))
    });
    let dropped = program.past.dropped.iter().flat_map(|(scope, dropped)| {
        dropped.iter().flatten().map(move |name| (*scope, name.as_str()))
    });
    was.chain(dropped).collect()
}
