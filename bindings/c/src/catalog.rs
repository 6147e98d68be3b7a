//! The indexes and layouts that one connection has looked up in its current schema.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault};

use foldhash::quality::FixedState;
use quorate::schema::{ClassDef, Offsets, Type};
use quorate::{Dictionary, Lookup, MultiplyHasher, Transaction, Value};

use crate::pointers::string;
use crate::records::CIndex;
use crate::results::{Answer, Failure};
use crate::values::{CValue, Converter};

/// The database keeps its dictionaries for as long as any connection lives.
#[derive(Default)]
pub(crate) struct Catalog {
    dictionary: Option<&'static Dictionary>,
    /// The digest of each class's layout; 0 until it is needed.
    layouts: Vec<u64>,
    /// By the ids of their [`CIndex`].
    places: HashMap<u64, usize, BuildHasherDefault<MultiplyHasher>>,
    indexes: Vec<Found>,
    /// The entry of `places` that was used last.
    last: (u64, usize),
}

/// An index.
#[derive(Clone)]
pub(crate) struct Found {
    pub(crate) lookup: Lookup,
    pub(crate) layout: u64,
    /// The engine takes C's values for all its parts as they are.
    pub(crate) is_plain: bool,
    name: &'static str,
    types: smallvec::SmallVec<[&'static Type; 4]>,
}

impl Catalog {
    #[inline(always)]
    pub(crate) fn follow(&mut self, dictionary: &'static Dictionary) {
        if !self.dictionary.is_some_and(|known| std::ptr::eq(known, dictionary)) {
            self.restart(dictionary);
        }
    }

    #[cold]
    fn restart(&mut self, dictionary: &'static Dictionary) {
        let layouts = vec![0; dictionary.classes().len()];
        *self = Catalog { dictionary: Some(dictionary), layouts, ..Catalog::default() };
    }

    pub(crate) fn dictionary(&self) -> &'static Dictionary {
        self.dictionary.expect("each transaction begins with `follow`")
    }

    #[inline]
    pub(crate) fn layout(&mut self, class: &ClassDef) -> u64 {
        let at = class.id.0 as usize;
        if self.layouts[at] == 0 {
            self.layouts[at] = Offsets::digest(self.dictionary(), class);
        }
        self.layouts[at]
    }

    #[inline(always)]
    pub(crate) fn index(&mut self, tx: &Transaction<'_>, index: &CIndex) -> Answer<&Found> {
        if index.id != self.last.0 || index.id == 0 {
            self.turn_to(tx, index)?;
        }
        Ok(&self.indexes[self.last.1])
    }

    #[inline(never)]
    fn turn_to(&mut self, tx: &Transaction<'_>, index: &CIndex) -> Answer<()> {
        let names = || -> Answer<_> {
            // SAFETY: only C makes a `CIndex`, under the rules.
            Ok(unsafe { (string(index.class_name, "class_name")?, string(index.name, "name")?) })
        };
        let id = if index.id == 0 { id_of(names()?) } else { index.id };
        if let Some(place) = self.places.get(&id) {
            self.last = (id, *place);
            return Ok(());
        }
        let ((class, name), dictionary) = (names()?, self.dictionary());
        let lookup = tx.lookup(class, name)?;
        let class = dictionary.class_by_name(class).expect("the lookup has found it");
        let index = class.index(name).expect("the lookup has found it");
        let types = index.parts.iter().map(|part| dictionary.part_type(index, part).0);
        let (is_plain, layout) = (types.clone().all(is_plain), self.layout(class));
        self.last = (id, self.indexes.len());
        self.places.insert(id, self.indexes.len());
        let types = types.collect();
        self.indexes.push(Found { lookup, layout, is_plain, name: &index.name, types });
        Ok(())
    }
}

impl Found {
    /// The values of leading parts of a key.
    pub(crate) fn key(&self, converter: Converter<'_>, parts: &[CValue]) -> Answer<Vec<Value>> {
        let (name, expected, got) = (self.name, self.types.len(), parts.len());
        if got > expected {
            return Err(Failure::value(format_args!(
                "{name} takes {expected} values but got {got}"
            )));
        }
        let parts = self.types.iter().zip(parts);
        parts.map(|(ty, part)| converter.value(ty, part, Value::Null, name)).collect()
    }
}

pub(crate) fn id_of(names: (&str, &str)) -> u64 {
    FixedState::default().hash_one(names) | 1
}

fn is_plain(ty: &Type) -> bool {
    matches!(
        ty,
        Type::Signed(_) | Type::Unsigned(_) | Type::Char(_) | Type::String | Type::Binary(_)
    )
}
