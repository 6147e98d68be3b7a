//! Key suffixes: `tree<state> by_state then id` stores each key with the record's `id` behind it.
//!
//! The suffix only orders records with equal values, so [`IndexDef::parts`] does not have it. The
//! key of a record ends with it, and a key that is made of values is a prefix of such keys.
//!
//! Invariant: the field is the autoid or has a unique index. So code that asks whether a write can
//! change any key of a class need not know of suffixes.

use crate::{ClassId, Dictionary, FieldId, IndexDef, IndexId, IndexKind, IndexPart, Type};

/// Each index with its suffix as a last part, by [`IndexId`]. Empty if no index has a suffix.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suffixed(Vec<Option<IndexDef>>);

/// Ignores the names, because a rename does not reach these copies.
impl PartialEq for Suffixed {
    fn eq(&self, other: &Suffixed) -> bool {
        let suffix = |index: &Option<IndexDef>| index.as_ref().and_then(last_field);
        self.0.iter().map(suffix).eq(other.0.iter().map(suffix))
    }
}

#[inline]
fn last_field(index: &IndexDef) -> Option<FieldId> {
    index.parts.last()?.path.first().copied()
}

impl Dictionary {
    /// The field that the stored keys of `index` end with, ascending: an autoid, or an integer that
    /// is unique and never null.
    #[doc(hidden)]
    #[inline]
    pub fn key_suffix(&self, index: &IndexDef) -> Option<FieldId> {
        self.suffixed(index).and_then(last_field)
    }

    /// True if any index has a [suffix](Dictionary::key_suffix). Releases before 0.3 cannot read
    /// such a schema.
    #[doc(hidden)]
    #[inline]
    pub fn has_key_suffixes(&self) -> bool {
        !self.suffixed.0.is_empty()
    }

    /// `index` with all parts of its stored keys: its suffix, if any, is the last one.
    #[doc(hidden)]
    #[inline]
    pub fn stored_index<'d>(&'d self, index: &'d IndexDef) -> &'d IndexDef {
        self.suffixed(index).unwrap_or(index)
    }

    /// Why the keys of `index` cannot end with this field of its class; none if they can.
    #[doc(hidden)]
    pub fn suffix_refusal(&self, index: &IndexDef, field: FieldId) -> Option<&'static str> {
        let class = &self.classes[index.class.0 as usize];
        let is_it = |part: &IndexPart| part.path == [field];
        let is_key = class.fields.get(field.0 as usize).is_some_and(|found| match found.ty {
            Type::Autoid => true,
            Type::Signed(_) | Type::Unsigned(_) if !found.nullable => {
                class.indexes.iter().any(|key| key.unique && key.parts.iter().all(is_it))
            }
            _ => false,
        });
        if index.kind != IndexKind::Tree || index.unique || !self.is_plain(index) {
            Some("`then` needs a `tree` without `unique`, `nocase`, a vector or a `decimal`")
        } else if index.parts.iter().any(is_it) {
            Some("the field after `then` is already in the key")
        } else if !is_key {
            Some("`then` needs an autoid, or an integer with a unique index and without `nullable`")
        } else {
            None
        }
    }

    /// This dictionary as releases before 0.3 can read it.
    #[doc(hidden)]
    #[must_use]
    pub fn without_key_suffixes(&self) -> Dictionary {
        Dictionary { suffixed: Suffixed::default(), ..self.clone() }.with_plain_classes()
    }

    fn with_plain_classes(mut self) -> Dictionary {
        for class in &self.classes {
            if class.indexes.iter().all(|index| self.is_plain(index)) {
                self.layouts[class.id.0 as usize].plain_class = class.id;
            }
        }
        self
    }

    #[inline]
    pub(crate) fn suffixed(&self, index: &IndexDef) -> Option<&IndexDef> {
        self.suffixed.0.get(index.id.0 as usize)?.as_ref()
    }

    pub(crate) fn suffix_name(&self, index: &IndexDef) -> Option<&str> {
        let field = self.key_suffix(index)?;
        Some(&self.classes[index.class.0 as usize].fields[field.0 as usize].name)
    }

    /// Gives an index a suffix, or returns its [`Dictionary::suffix_refusal`].
    pub(crate) fn set_suffix(&mut self, id: IndexId, field: FieldId) -> Result<(), &'static str> {
        let mut index = self.index(id).expect("the index is one of this dictionary").clone();
        self.suffix_refusal(&index, field).map_or(Ok(()), Err)?;
        index.parts.push(IndexPart { path: vec![field], descending: false });
        self.layouts[index.class.0 as usize].plain_class = ClassId(u32::MAX);
        self.suffixed.0.resize(self.indexes.len(), None);
        self.suffixed.0[id.0 as usize] = Some(index);
        Ok(())
    }
}
