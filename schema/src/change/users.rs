//! Who uses a dictionary, and so which names it keeps when the data is renamed.
//!
//! An application keeps the names of its own schema. A served node follows the labels of the data,
//! unless its file is newer. A worker or guest keeps the names of the schema that it passed, and
//! follows the labels for all else.

use std::collections::{BTreeMap, BTreeSet};

use super::past::{Kind, Place};
use super::words::{Scopes, claims};
use crate::Dictionary;

/// See the module. It is no part of the schema, so all values are equal.
#[derive(Clone, Debug, Default)]
pub(crate) enum User {
    #[default]
    Application,
    /// The schema file of a served node, with those of its drops that are not carried out.
    File { idle_drops: BTreeSet<String> },
    /// A worker or guest, with the things that its own schema names.
    Client { named: BTreeSet<Place> },
}

impl PartialEq for User {
    fn eq(&self, _: &User) -> bool {
        true
    }
}

impl Dictionary {
    /// The dictionary with which a worker or guest opens the data, which its node sees as `self`.
    /// All that `application` declares has the name that it has there, be that older or newer.
    #[doc(hidden)]
    #[must_use]
    pub fn for_client(&self, application: Option<&Dictionary>) -> Dictionary {
        let names = application.map(|it| self.names_in(it)).unwrap_or_default();
        let mut seen = self.clone();
        seen.user = User::Client { named: names.keys().copied().collect() };
        if names.iter().all(|(place, name)| self.name_of(*place) == name) {
            return seen;
        }
        let renamed = self.past.was.keys().filter(|place| !names.contains_key(place));
        let renamed = renamed.map(|place| (*place, self.name_of(*place).clone())).collect();
        for (place, name) in self.free_names(names, renamed) {
            let first = self.first_name(place);
            if name == *self.name_of(place) {
                continue;
            } else if name == first {
                seen.past.was.remove(&place);
            } else {
                seen.past.was.insert(place, vec![first.to_owned()]);
            }
            *seen.name_mut(place) = name;
        }
        seen
    }

    /// The names that an application has for the things here.
    fn names_in<'a>(&self, application: &'a Dictionary) -> BTreeMap<Place, &'a str> {
        let present: BTreeMap<_, _> =
            self.places().map(|(at, name)| ((at.0, at.1, name), at)).collect();
        let first: BTreeMap<_, _> =
            self.places().map(|(at, _)| ((at.0, at.1, self.first_name(at)), at)).collect();
        let (claims, mut scopes) = (claims(application), Scopes::default());
        let (mut words, mut taken) = (application.as_stored().into_owned(), BTreeSet::new());
        for (place, name) in application.places().filter(|(it, _)| it.1 != Kind::Index) {
            let was = application.past.was(place);
            let found = scopes.of(place.0).and_then(|scope| {
                let by = |all: &BTreeMap<_, Place>, name| all.get(&(scope, place.1, name)).copied();
                let is_free = |it: &Place| !claims.contains(&(place.0, self.first_name(*it)));
                (was.iter().rev().find_map(|it| by(&first, it.as_str())))
                    .or_else(|| by(&present, name).or(by(&first, name)).filter(is_free))
                    .or_else(|| was.iter().find_map(|it| by(&present, it.as_str())))
            });
            let found = found.filter(|found| taken.insert(*found));
            found.inspect(|found| scopes.add(place, *found));
            // Nothing has the empty name.
            *words.name_mut(place) = found.map(|it| self.name_of(it).clone()).unwrap_or_default();
        }
        let twins = self.twins(&words).into_iter();
        twins.map(|(place, found)| (found, application.name_of(place).as_str())).collect()
    }
}
