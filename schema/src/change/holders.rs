//! Which things of the data have a name, or had it before. `names` chooses among them.
//!
//! A thing has its first name for good. Beside that it may have a label, the names that `schema
//! apply` gave it earlier, and the name under which the application that owns the data shows it.
//! The changes that gave names are numbered, so the names of each earlier *time* are known.

use std::collections::{BTreeMap, BTreeSet};

use quorate_planted::plant;

use super::past::{Kind, Place, Scope, earlier_name};
use crate::Dictionary;
use crate::ddl::marks::{self, Labels};

/// A thing that has or had a name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holder {
    /// Its position among its kind in its scope.
    pub(super) at: usize,
    /// The name is its first one.
    pub(super) is_first: bool,
    /// It has the name now.
    pub(super) is_present: bool,
    /// A schema gave it the name, or took the name away. SQL's renames are not recorded, and
    /// neither are those that 0.3 applied.
    pub(super) is_recorded: bool,
    /// The data itself has its present name, and not just the application that shows it.
    pub(super) is_labelled: bool,
    /// The time at which it first had the name.
    pub(super) since: u64,
}

/// The holders of all names in the data, but for those of indexes.
pub(super) struct Holders<'d> {
    pub(super) data: &'d Dictionary,
    labels: Labels,
    by_name: BTreeMap<(Scope, Kind), BTreeMap<String, Vec<Holder>>>,
    /// The names of each thing with their times, from time 0 to its present name. The empty name
    /// says that it did not exist yet.
    histories: BTreeMap<Place, Vec<(u64, String)>>,
}

/// The time of the present names that no schema has recorded.
pub(super) const NOW: u64 = u64::MAX;

impl<'d> Holders<'d> {
    /// `data` has its own names, or those of the application that shows it.
    pub(super) fn of(data: &'d Dictionary) -> Holders<'d> {
        let labels = data.labels();
        let given = marks::given_names(&labels);
        let (by_name, histories) = Default::default();
        let mut holders = Holders { data, labels, by_name, histories };
        let is_named = |(_, kind, at): &Place| match kind {
            Kind::Index => false,
            Kind::Class => !data.classes[*at].is_placeholder(),
            _ => true,
        };
        for place in data.places().map(|(place, _)| place).filter(is_named) {
            let thing = data.thing(place.0, data.first_name(place));
            holders.add_thing(place, given.get(&thing).map_or(&[], Vec::as_slice));
        }
        holders.add_successors();
        let all = holders.by_name.values_mut().flat_map(BTreeMap::values_mut);
        all.for_each(|holders| holders.sort_by_key(|holder| holder.since));
        holders
    }

    /// The things that have or had a name, the earliest first.
    pub(super) fn named(&self, scope: Scope, kind: Kind, name: &str) -> &[Holder] {
        let found = self.by_name.get(&(scope, kind)).and_then(|names| names.get(name));
        found.map_or(&[], Vec::as_slice)
    }

    /// The name that a thing had at a time; empty if it did not exist.
    pub(super) fn name_at(&self, place: Place, time: u64) -> &str {
        let earlier = self.histories[&place].iter().take_while(|(since, _)| *since <= time);
        earlier.last().map_or("", |(_, name)| name)
    }

    /// The things of one kind in a scope.
    pub(super) fn things(&self, scope: Scope, kind: Kind) -> impl Iterator<Item = Place> {
        let range = (scope, kind, 0)..=(scope, kind, usize::MAX);
        self.histories.range(range).map(|(place, _)| *place)
    }

    /// The times at which one of them got a name, the earliest first.
    pub(super) fn times(&self, scope: Scope, kind: Kind) -> BTreeSet<u64> {
        let changes = self.things(scope, kind).flat_map(|place| &self.histories[&place]);
        changes.map(|(since, _)| *since).collect()
    }

    /// True if a `drop` of this name was carried out, so that it does not mean a later holder.
    pub(super) fn was_dropped(&self, scope: Scope, name: &str) -> bool {
        self.labels.contains_key(&marks::tombstone(&self.data.thing(scope, name)))
    }

    fn add_thing(&mut self, place: Place, given: &[(u64, String)]) {
        plant!(crate::planted::CHOICE, FormerNamesAreForgotten, given = &given[..0]);
        let (first, own) = (self.data.first_name(place), self.data.name_of(place));
        let label = self.data.label_key(place).and_then(|key| self.labels.get(&key).cloned());
        let newest = given.last().map(|(_, name)| name);
        let present = label.as_ref().or(newest).unwrap_or(own).clone();
        let oldest = given.first().map_or(first, |(_, name)| name);
        let mut history = vec![(0, oldest.to_owned())];
        history.extend(given.iter().skip(1).cloned());
        if history.last().is_none_or(|(_, name)| *name != present) {
            history.push((NOW, present.clone()));
        }
        let mut names = vec![(0, first)];
        names.extend(history.iter().map(|(since, name)| (*since, name.as_str())));
        names.push((NOW, own));
        for (since, name) in names.into_iter().filter(|(_, name)| !name.is_empty()) {
            let holder = Holder {
                at: place.2,
                is_first: name == first,
                is_present: name == present,
                is_recorded: label.is_none() || given.iter().any(|(_, given)| given == name),
                is_labelled: label.is_some() || !given.is_empty(),
                since,
            };
            self.add(place, name, holder);
        }
        self.histories.insert(place, history);
    }

    /// An application stores a thing that takes another's name as `name__2`, and leaves no label.
    fn add_successors(&mut self) {
        let successors = self.histories.keys().filter_map(|place| {
            let earlier = earlier_name(self.data.first_name(*place))?;
            let is_taken = !self.named(place.0, place.1, earlier).is_empty();
            is_taken.then(|| (*place, earlier.to_owned()))
        });
        for (place, name) in successors.collect::<Vec<_>>() {
            let holder = Holder {
                at: place.2,
                is_first: false,
                is_present: false,
                is_recorded: true,
                is_labelled: false,
                since: NOW - 1,
            };
            self.add(place, &name, holder);
        }
    }

    fn add(&mut self, (scope, kind, _): Place, name: &str, holder: Holder) {
        let holders = self.by_name.entry((scope, kind)).or_default();
        let holders = holders.entry(name.to_owned()).or_default();
        if holders.iter().all(|known| known.at != holder.at) {
            holders.push(holder);
        }
    }
}
