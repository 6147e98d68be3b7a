//! Guards a thing that an application has renamed against a `drop` of its first name.
//!
//! Such a rename is not in the data: only the application's `was` links the two names. If the next
//! version loses that `was`, declares the new name and drops the first one, it seems to replace one
//! field by another. The renames of the version before show that it does not.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_128;

use super::drops::Thing;
use super::names::{Asker, Meaning};
use super::past::{Kind, Place, earlier_name};
use crate::ddl::spelled;
use crate::{Dictionary, SchemaDiff};

/// The renames of an application. They are hashes, so that they need no encryption on a disk.
pub type Renames = BTreeSet<u128>;

impl Dictionary {
    /// The first and the present name of each thing that this dictionary renames.
    #[doc(hidden)]
    pub fn renames(&self) -> Renames {
        // Nobody has renamed a `note` that is stored as `note__2`.
        let is_renamed = |place: &&Place| {
            place.1 != Kind::Index
                && earlier_name(self.first_name(**place)) != Some(self.name_of(**place))
        };
        let hash = |place: &Place| {
            hash_of(&self.thing(place.0, self.first_name(*place)), self.name_of(*place))
        };
        self.past.was.keys().filter(is_renamed).map(hash).collect()
    }

    /// A refusal if this program would erase a thing that it still declares, by one of the renames
    /// of the version before it. `data` is slow, so it is called only for such a program.
    #[doc(hidden)]
    pub fn mistaken_drop(
        &self,
        before: &Renames,
        data: impl FnOnce() -> Option<Dictionary>,
    ) -> Option<SchemaDiff> {
        if before.is_empty() || self.is_changed() {
            return None;
        }
        let mistakes: Vec<(Place, &str)> = (self.places())
            .filter_map(|(place, _)| Some((place, self.dropped_first_name(place, before)?)))
            .collect();
        mistakes.first()?;
        // The drop is harmless if it is spent, or if `schema apply` has recorded the rename.
        let data = data()?;
        let meaning = Meaning::new(&data, self, Asker::Application);
        let gone = meaning.gone();
        let is_erased = |(place, first): &(Place, &str)| {
            gone.contains(&self.thing(place.0, first)) && !meaning.found.contains_key(place)
        };
        let (place, first) = mistakes.into_iter().find(is_erased)?;
        let name = spelled(self.name_of(place));
        let why = format!(
            "the data has it as `{first}`, so that `drop` would erase its values; remove the \
             `drop`, and declare `{name} was {first}`"
        );
        Some(SchemaDiff::refusal(&name, why))
    }

    /// The name in a `drop` that was renamed to one of this declaration's names. A `drop` that
    /// lists both names is meant.
    fn dropped_first_name(&self, place: Place, before: &Renames) -> Option<&str> {
        let drops = self.past.dropped(place.0).iter().filter(|_| place.1 != Kind::Index);
        let mut named = drops.flat_map(|names| names.iter().map(move |first| (names, first)));
        let (_, first) = named.find(|(names, first)| {
            let own = std::iter::once(self.name_of(place)).chain(self.past.was(place));
            let thing = self.thing(place.0, first);
            let mut unlisted = own.filter(|name| !names.contains(name));
            unlisted.any(|name| before.contains(&hash_of(&thing, name)))
        })?;
        Some(first)
    }
}

fn hash_of((owner, first): &Thing, name: &str) -> u128 {
    xxh3_128([owner.as_str(), first, name].join("\0").as_bytes())
}
