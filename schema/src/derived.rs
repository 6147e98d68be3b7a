//! Indexes whose keys are derived from values: `nocase`, by element, `prefix`, `spatial`, and
//! those with a `decimal`.
//!
//! [`IndexDef`] is exhaustive, so the dictionary keeps these properties beside it, by its id.
//! Unlike clustering they belong to the data: the stored text and `==` have them.

use crate::key::{Network, Plot};
use crate::{ClassId, Dictionary, IndexDef};

/// The most elements of a vector that an index leads through.
pub const MAX_INDEXED_ELEMENTS: usize = 4096;

/// The most bytes that the keys of a record in one index may repeat beside its elements.
pub(crate) const REPEATED_MAX_BYTES: usize = 16 << 20;

/// What an index is searched by. `prefix` and `spatial` indexes are of the kind
/// [`Tree`](crate::IndexKind::Tree).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum IndexForm {
    /// `tree` and `hash`: the values of its parts.
    #[default]
    Values,
    /// `prefix`: text, bytes, booleans or an address that its keys are the beginning of.
    Prefix,
    /// `spatial`: a place in the plane.
    Spatial,
}

/// What an index declares beyond its [`IndexDef`]. The default is that of a plain index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Derivation {
    pub(crate) form: IndexForm,
    /// A bit for each part that is `nocase`.
    pub(crate) nocase: u16,
    /// A bit for each part that leads through the vector.
    pub(crate) elements: u16,
    /// The length of the path up to and with that vector.
    pub(crate) depth: usize,
}

impl Derivation {
    pub(crate) fn folds(&self, part: usize) -> bool {
        has_bit(self.nocase, part)
    }

    pub(crate) fn is_element(&self, part: usize) -> bool {
        has_bit(self.elements, part)
    }
}

fn has_bit(bits: u16, at: usize) -> bool {
    at < u16::BITS as usize && bits >> at & 1 == 1
}

/// How the keys of an index that is not plain are made.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Recipe {
    pub(crate) derivation: Derivation,
    pub(crate) method: Method,
    /// A bit for each part that is a `decimal`. The fields declare that, and not the index.
    decimals: u16,
}

impl Recipe {
    pub(crate) fn has_decimals(&self) -> bool {
        self.decimals != 0
    }

    pub(crate) fn is_decimal(&self, part: usize) -> bool {
        has_bit(self.decimals, part)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Method {
    /// One key, part by part.
    Parts,
    /// Such a key for each element.
    Elements,
    Masked(Network),
    Spatial(Plot),
}

/// Both lists are empty if all indexes are plain.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Recipes {
    by_index: Vec<Option<Recipe>>,
    by_class: Vec<Needs>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Needs {
    has_elements: bool,
    checks_keys: bool,
}

impl Dictionary {
    /// Takes the checked derivation of each index, in the order of their ids.
    pub(crate) fn derive(&mut self, derivations: &[Derivation]) {
        let indexes = self.classes.iter().flat_map(|class| &class.indexes);
        let decimals: Vec<u16> = indexes.map(|index| self.decimal_parts(index)).collect();
        let has_decimals = decimals.iter().any(|parts| *parts != 0);
        if !has_decimals && derivations.iter().all(|it| *it == Derivation::default()) {
            return;
        }
        let mut by_index = vec![None; derivations.len()];
        let mut by_class = vec![Needs::default(); self.classes.len()];
        for index in self.classes.iter().flat_map(|class| &class.indexes) {
            let (derivation, class) = (derivations[index.id.0 as usize], index.class.0 as usize);
            let (layout, decimals) = (&mut self.layouts[class], decimals[index.id.0 as usize]);
            let method = match derivation.form {
                IndexForm::Spatial => Method::Spatial(Plot::new(layout, index)),
                IndexForm::Prefix => {
                    Network::new(layout, index).map_or(Method::Parts, Method::Masked)
                }
                IndexForm::Values if derivation.elements != 0 => Method::Elements,
                IndexForm::Values if derivation.nocase != 0 || decimals != 0 => Method::Parts,
                IndexForm::Values => continue,
            };
            layout.plain_class = ClassId(u32::MAX);
            by_class[class].has_elements |= method == Method::Elements;
            by_class[class].checks_keys |= method != Method::Parts;
            by_index[index.id.0 as usize] = Some(Recipe { derivation, method, decimals });
        }
        self.recipes = Recipes { by_index, by_class };
    }

    #[inline]
    pub(crate) fn recipe(&self, index: &IndexDef) -> Option<&Recipe> {
        self.recipes.by_index.get(index.id.0 as usize)?.as_ref()
    }

    #[inline]
    pub(crate) fn derivation(&self, index: &IndexDef) -> Derivation {
        self.recipe(index).map(|recipe| recipe.derivation).unwrap_or_default()
    }

    /// True if any index is not [plain](Dictionary::is_plain).
    #[inline]
    pub fn has_derived_keys(&self) -> bool {
        !self.recipes.by_index.is_empty()
    }

    /// True if `index` has one key for each record, and keys compare as the values do: it is a
    /// `tree` or `hash` without `nocase`, a vector or a `decimal`.
    #[inline]
    pub fn is_plain(&self, index: &IndexDef) -> bool {
        self.recipe(index).is_none()
    }

    /// What `index` is searched by.
    #[inline]
    pub fn index_form(&self, index: &IndexDef) -> IndexForm {
        self.derivation(index).form
    }

    /// True if the part at this position is `nocase`: see [`fold_case`](crate::fold_case).
    #[inline]
    pub fn is_nocase(&self, index: &IndexDef, part: usize) -> bool {
        self.derivation(index).folds(part)
    }

    /// True if `index` leads through a vector or array, so a record has any number of keys in it.
    #[inline]
    pub fn is_by_element(&self, index: &IndexDef) -> bool {
        self.derivation(index).elements != 0
    }

    /// True if the part at this position is an element of a vector or array, or a field of one.
    #[inline]
    pub fn is_element_part(&self, index: &IndexDef, part: usize) -> bool {
        self.derivation(index).is_element(part)
    }

    /// True for a `prefix` index that ends with an address and its number of bits.
    #[inline]
    pub fn is_masked(&self, index: &IndexDef) -> bool {
        matches!(self.recipe(index), Some(Recipe { method: Method::Masked(_), .. }))
    }

    /// True if there are records that `index` does not take.
    pub(crate) fn can_refuse(&self, index: &IndexDef) -> bool {
        self.recipe(index).is_some_and(|recipe| recipe.method != Method::Parts)
    }

    /// True if an index of `class` is [by element](Dictionary::is_by_element).
    #[inline]
    pub fn has_element_index(&self, class: ClassId) -> bool {
        self.recipes.by_class.get(class.0 as usize).is_some_and(|it| it.has_elements)
    }

    /// True if [`Dictionary::check_keys`] can refuse a record of `class`.
    #[inline]
    pub fn checks_keys(&self, class: ClassId) -> bool {
        self.recipes.by_class.get(class.0 as usize).is_some_and(|it| it.checks_keys)
    }
}
