//! Lookups: an index that is found by name once and then used many times.
//!
//! Comparing the names for every search would take as long as the search itself.

use quorate_schema::{ClassDef, ClassId, Dictionary, IndexDef, IndexId, IndexKind, KeyForm};

use crate::database::Shared;
use crate::dictionaries::{Dictionaries, Known};
use crate::keys::may_await_patches;
use crate::names::nearest;
use crate::store::ClassView;
use crate::{Database, Error};

/// An index of a class of one database: see
/// [`Database::lookup`](struct.Database.html#method.lookup).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The digest of the dictionary in which it was found.
    pub(crate) dictionary: u128,
    pub(crate) class: ClassId,
    /// The position among the indexes of the class.
    pub(crate) position: usize,
    pub(crate) index: IndexId,
    /// No two records have one key.
    pub(crate) is_single: bool,
}

/// The facts about an index that lookups need, computed once for each dictionary.
pub(crate) struct Indexed {
    position: usize,
    pub(crate) is_single: bool,
    /// The position of a tree of the same fields: itself, or the twin of a unique hash index.
    pub(crate) tree: Option<usize>,
    /// False if it is not unique, or is a tree with the same key as a unique hash index, which is
    /// faster to check.
    pub(crate) needs_check: bool,
    /// The fast way to build its keys, if it is single and has such a form.
    pub(crate) form: Option<KeyForm>,
    /// See [`may_await_patches`].
    pub(crate) may_await_patches: bool,
}

impl Indexed {
    /// In the order of the ids of the indexes.
    pub(crate) fn all(dictionary: &Dictionary) -> Box<[Indexed]> {
        let indexed = |(position, index)| {
            let is_single = ClassView::is_single(dictionary, index);
            let form = dictionary.key_form(index).filter(|_| is_single);
            let (tree, needs_check) = (tree_of(dictionary, index), needs_check(dictionary, index));
            let may_await_patches = may_await_patches(dictionary, index);
            Indexed { position, is_single, tree, needs_check, form, may_await_patches }
        };
        let classes = dictionary.classes().iter();
        classes.flat_map(|class| class.indexes.iter().enumerate()).map(indexed).collect()
    }
}

fn needs_check(dictionary: &Dictionary, index: &IndexDef) -> bool {
    let all = &dictionary.classes()[index.class.0 as usize].indexes;
    index.unique && !all.iter().any(|other| are_twins(dictionary, index, other))
}

fn tree_of(dictionary: &Dictionary, index: &IndexDef) -> Option<usize> {
    let all = &dictionary.classes()[index.class.0 as usize].indexes;
    all.iter().position(|other| match index.kind {
        IndexKind::Tree => other.id == index.id,
        IndexKind::Hash => dictionary.is_plain(index) && are_twins(dictionary, other, index),
    })
}

/// True for a plain tree and a unique hash index of the same fields.
fn are_twins(dictionary: &Dictionary, tree: &IndexDef, hash: &IndexDef) -> bool {
    let paths = hash.parts.iter().map(|part| &part.path);
    (tree.kind, hash.kind) == (IndexKind::Tree, IndexKind::Hash)
        && hash.unique
        && paths.eq(tree.parts.iter().map(|part| &part.path))
        && dictionary.is_plain(tree)
        && dictionary.key_suffix(tree).is_none()
}

impl Lookup {
    #[inline]
    pub(crate) fn new(known: &Known, index: &IndexDef) -> Lookup {
        let Indexed { position, is_single, .. } = known.indexes[index.id.0 as usize];
        debug_assert_eq!(
            position,
            crate::keys::position(&known.dictionary, index),
            "index {} is of another dictionary",
            index.name
        );
        Lookup {
            dictionary: known.digest,
            class: index.class,
            position,
            index: index.id,
            is_single,
        }
    }

    /// The index with the same names in `now`, if this lookup comes from a dictionary in `all`.
    #[cold]
    pub(crate) fn again(&self, all: &Dictionaries, now: &Known) -> Result<Lookup, Error> {
        let then = &all.with_digest(self.dictionary).ok_or(Error::OtherLookup)?.dictionary;
        let class = then.class(self.class).ok_or(Error::OtherLookup)?;
        let index = class.indexes.get(self.position).ok_or(Error::OtherLookup)?;
        let now_index =
            now.dictionary.class_by_name(&class.name).and_then(|c| c.index(&index.name));
        Ok(Lookup::new(now, now_index.ok_or(Error::OtherLookup)?))
    }
}

impl Database {
    /// Documented as `quorate::Database::lookup`.
    pub fn lookup(&self, class: &str, index: &str) -> Result<Lookup, Error> {
        let known = self.shared.visible_dictionary();
        let class = self.shared.class_named(&known.dictionary, class)?;
        let index = class.index(index).ok_or_else(|| unknown_index(class, index))?;
        Ok(Lookup::new(known, index))
    }
}

impl Shared {
    /// The class of this name, if the database holds its records.
    #[inline]
    pub(crate) fn class_named<'d>(
        &self,
        dictionary: &'d Dictionary,
        name: &str,
    ) -> Result<&'d ClassDef, Error> {
        let class = dictionary.class_by_name(name).ok_or_else(|| {
            let known = dictionary.live_classes().map(|class| class.name.as_str());
            let hint = nearest(name, known).map(str::to_owned);
            Error::UnknownClass { name: name.to_owned(), hint }
        })?;
        self.chosen.expect(class)?;
        Ok(class)
    }
}

pub(crate) fn unknown_index(class: &ClassDef, name: &str) -> Error {
    let known = class.indexes.iter().map(|index| index.name.as_str());
    let hint = nearest(name, known).map(str::to_owned);
    Error::UnknownIndex { class: class.name.clone(), name: name.to_owned(), hint }
}
