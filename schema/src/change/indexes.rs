//! Which index of a program is which of the data: the one of the same fields.
//!
//! An index holds nothing that is not in the records, so its name says nothing about data. Programs
//! have different ones for it, above all where a field has another name: many make the name of the
//! index of it. Indexes that differ in `nocase` or in their form are never the same: they find
//! other records, so data that serves both programs has both.
//!
//! An index with a suffix serves a program that declares none, and keeps its suffix.

use super::rules::Of;
use crate::derived::Derivation;
use crate::{ClassDef, Dictionary, IndexDef, IndexKind, Type};

/// The indexes of a class of the data, and of the same class of a program. Both are in the words of
/// the data.
pub(crate) struct IndexPairs<'d> {
    found: Vec<Indexed<'d>>,
    wanted: Vec<Indexed<'d>>,
    /// The position in `found`, for each of `wanted`.
    pairs: Vec<Option<usize>>,
}

/// An index and its key: the fields, and which of them are descending.
struct Indexed<'d> {
    index: &'d IndexDef,
    paths: Vec<Vec<&'d str>>,
    descending: Vec<bool>,
    derivation: Derivation,
    suffix: Option<&'d str>,
}

impl<'d> IndexPairs<'d> {
    pub(crate) fn new(
        found: (&'d Dictionary, &'d ClassDef),
        wanted: (&'d Dictionary, &'d ClassDef),
    ) -> IndexPairs<'d> {
        let indexed = |(dictionary, class): (&'d Dictionary, &'d ClassDef)| -> Vec<Indexed<'d>> {
            let all = class.indexes.iter();
            all.map(|index| Indexed::new(dictionary, class, index)).collect()
        };
        let (found, wanted) = (indexed(found), indexed(wanted));
        let mut pairs = vec![None; wanted.len()];
        let mut is_left = vec![true; found.len()];
        // The closest matches come first, so that a more capable index is left for the program's
        // index that needs it.
        type Rule = fn(&Indexed<'_>, &Indexed<'_>) -> bool;
        let rules: [Rule; 5] = [
            |found, wanted| found.is_equal(wanted) && found.index.name == wanted.index.name,
            |found, wanted| found.is_equal(wanted),
            |found, wanted| found.does(wanted) && found.index.name == wanted.index.name,
            |found, wanted| found.does(wanted),
            |found, wanted| found.is_same(wanted),
        ];
        for is_pair in rules {
            for (wanted, pair) in wanted.iter().zip(&mut pairs).filter(|(_, pair)| pair.is_none()) {
                let is_it = |at: &usize| is_left[*at] && is_pair(&found[*at], wanted);
                *pair = (0..found.len()).find(is_it);
                if let Some(at) = *pair {
                    is_left[at] = false;
                }
            }
        }
        IndexPairs { found, wanted, pairs }
    }

    /// The positions of the indexes that are the same, or could be changed into each other: first
    /// the program's, then the data's.
    pub(crate) fn all(&self) -> impl Iterator<Item = (usize, usize)> + '_ {
        self.pairs.iter().enumerate().filter_map(|(at, pair)| Some((at, (*pair)?)))
    }

    /// The pairs that are alike in everything but the name, and a suffix that one lacks.
    pub(crate) fn equal(&self) -> impl Iterator<Item = (usize, usize)> + '_ {
        self.all().filter(|(wanted, found)| self.found[*found].is_equal(&self.wanted[*wanted]))
    }

    /// The indexes of the program whose purpose none in the data serves, with their pairs.
    pub(crate) fn unserved(&self) -> impl Iterator<Item = (usize, Option<usize>)> + '_ {
        let pairs = self.pairs.iter().copied().enumerate();
        pairs.filter(|(at, pair)| !pair.is_some_and(|it| self.found[it].does(&self.wanted[*at])))
    }
}

impl Dictionary {
    /// This change of `data`, with the suffixes that its indexes have there. It was made by a guest
    /// that sees no suffixes, and so means to remove none.
    #[doc(hidden)]
    #[must_use]
    pub fn keeping_suffixes_of(&self, data: &Dictionary) -> Dictionary {
        let data = data.as_stored();
        self.clone().with_suffixes_of(&data, &self.by_first_names(&data))
    }

    /// A program's dictionary with the suffixes that its indexes have in `data`. `words` is this
    /// dictionary in the words of the data.
    pub(super) fn with_suffixes_of(mut self, data: &Dictionary, words: &Dictionary) -> Dictionary {
        for class in words.classes.iter().filter(|_| data.has_key_suffixes()) {
            let Some(found) = data.namesake(class) else { continue };
            for (own, at) in IndexPairs::new((data, found), (words, class)).all() {
                let suffix = data.suffix_name(&found.indexes[at]);
                if let Some((field, _)) = suffix.and_then(|name| class.field(name)) {
                    // The suffix goes if the program's index or field cannot have it.
                    let _ = self.set_suffix(class.indexes[own].id, field);
                }
            }
        }
        self
    }
}

/// The addresses that are numbers in the `prefix` indexes of a class: the position of the index,
/// the path to the address, and its bytes.
fn addresses<'d>((of, class): Of<'d>) -> impl Iterator<Item = (usize, Vec<&'d str>, u8)> {
    let masked = class.indexes.iter().enumerate().filter(|(_, index)| of.is_masked(index));
    masked.filter_map(move |(at, index)| {
        let part = &index.parts[index.parts.len() - 2];
        let Type::Unsigned(bytes) = of.part_type(index, part).0 else { return None };
        Some((at, of.path_names(class, part).collect(), *bytes))
    })
}

/// The position of an index of `new` whose address has another width in an index of `old`. Bits
/// count from the highest, so the same numbers would be other networks.
pub(super) fn resized_address(old: Of<'_>, new: Of<'_>) -> Option<usize> {
    addresses(new).find_map(|(at, path, bytes)| {
        addresses(old).any(|(_, same, before)| same == path && before != bytes).then_some(at)
    })
}

impl<'d> Indexed<'d> {
    fn new(dictionary: &'d Dictionary, class: &'d ClassDef, index: &'d IndexDef) -> Indexed<'d> {
        let paths =
            index.parts.iter().map(|part| dictionary.path_names(class, part).collect()).collect();
        let descending = index.parts.iter().map(|part| part.descending).collect();
        let (derivation, suffix) = (dictionary.derivation(index), dictionary.suffix_name(index));
        Indexed { index, paths, descending, derivation, suffix }
    }

    fn has_other_suffix(&self, wanted: &Indexed<'_>) -> bool {
        self.suffix.zip(wanted.suffix).is_some_and(|(own, wanted)| own != wanted)
    }

    fn is_equal(&self, wanted: &Indexed<'_>) -> bool {
        (self.index.kind, self.index.unique) == (wanted.index.kind, wanted.index.unique)
            && (&self.paths, &self.descending) == (&wanted.paths, &wanted.descending)
            && self.derivation == wanted.derivation
            && !self.has_other_suffix(wanted)
    }

    /// True if the one can be changed into the other: they make keys alike of the same fields.
    fn is_same(&self, wanted: &Indexed<'_>) -> bool {
        let are_trees = (self.index.kind, wanted.index.kind) == (IndexKind::Tree, IndexKind::Tree);
        self.paths == wanted.paths
            && self.derivation == wanted.derivation
            && !self.has_other_suffix(wanted)
            && (!are_trees || self.descending == wanted.descending)
    }

    /// True if this index can serve the purpose of `wanted`.
    fn does(&self, wanted: &Indexed<'_>) -> bool {
        self.is_same(wanted)
            && (self.index.kind == IndexKind::Tree || wanted.index.kind == IndexKind::Hash)
            && (self.index.unique || !wanted.index.unique)
            && (self.index.unique || self.suffix.is_some() || wanted.suffix.is_none())
    }
}
