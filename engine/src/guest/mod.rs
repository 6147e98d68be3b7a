//! The engine's support for guests: databases that copy another database and take no part in
//! ordering its commits.
//!
//! ```text
//!   node:  Applier::apply --> Tap: an image, then write sets (`part`: of chosen classes only)
//!   guest: ImageBuilder, then Applier::apply or apply_part; or switch_schema_like
//!   node:  Applier::try_out of a write set that a guest made, before it is submitted
//! ```
//!
//! A guest with chosen classes has the whole dictionary, so that numbers of classes and indexes
//! are those of the node. Its other tables are empty, and transactions refuse to use them.
//!
//! A guest of a release before 0.3 has the dictionary without its key suffixes: see `suffixes`.

mod part;
mod suffixes;
mod tap;

use std::sync::OnceLock;

use quorate_schema::ClassDef;

pub(crate) use part::byte_delta;
pub(crate) use suffixes::Schemas;
pub(crate) use tap::{SwitchedClass, Taps};
pub use tap::{Tap, TapEnd, Tapped};

use crate::{Database, Error};

/// The names of the replicated classes that a guest holds; not set if a database holds all.
#[derive(Debug, Default)]
pub(crate) struct Chosen(OnceLock<Vec<String>>);

impl Chosen {
    #[inline]
    fn has(&self, class: &ClassDef) -> bool {
        self.0.get().is_none_or(|names| class.local || names.contains(&class.name))
    }

    /// Refuses a class that the guest did not choose, since its empty table would mislead.
    #[inline]
    pub(crate) fn expect(&self, class: &ClassDef) -> Result<(), Error> {
        if self.has(class) { Ok(()) } else { Err(Error::NotChosen { class: class.name.clone() }) }
    }

    pub(crate) fn choose(&self, names: Vec<String>) {
        assert!(self.0.set(names).is_ok(), "classes are chosen once");
    }
}

impl Database {
    /// Documented as `quorate::Database::chosen_classes`.
    pub fn chosen_classes(&self) -> Option<&[String]> {
        self.shared.chosen.0.get().map(Vec::as_slice)
    }
}
