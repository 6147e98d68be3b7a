//! Who uses a dictionary, and so which names it keeps when the data is renamed.
//!
//! An application keeps the names of its own schema. A served node follows the labels of the data,
//! unless its file is newer. A worker or guest keeps the names of the schema that it passed, and
//! follows the labels for all else.

use std::collections::{BTreeMap, BTreeSet};

use super::names::{Asker, Doubt, Meaning};
use super::past::Place;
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

    /// A warning for each name of a worker or guest that could mean either of two things.
    #[doc(hidden)]
    pub fn warnings_for_client(&self, application: &Dictionary) -> Vec<String> {
        Meaning::new(self, application, Asker::Client).doubts.iter().map(Doubt::warning).collect()
    }

    /// The names that an application has for the things here.
    fn names_in<'a>(&self, application: &'a Dictionary) -> BTreeMap<Place, &'a str> {
        let data = self.as_stored();
        let resolved = Meaning::new(self, application, Asker::Client).resolve(application);
        let twins = data.twins(&resolved.by_first_names(&data)).into_iter();
        twins.map(|(place, found)| (found, application.name_of(place).as_str())).collect()
    }
}
