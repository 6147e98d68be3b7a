//! `uuid` and `decimal`: a `string` with a mark, which says what its text stands for.
//!
//! [`Type`](crate::Type) is exhaustive, so the mark stands beside the field, in the layout of its
//! class. The stored schema spells these types, so releases that lack them refuse it.
//!
//! Invariant: such a field holds only the [stored spelling](TextType::stored) of a value.

use crate::ddl::syntax::{FieldSyntax, TypeSyntax};
use crate::decimal::Written;
use crate::{ClassDef, ClassId, Dictionary, FieldId, IndexDef};

/// What the text of a `string` stands for. See [`Dictionary::text_type`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TextType {
    /// `uuid`: 32 hexadecimal digits in lower case, with four hyphens.
    Uuid,
    /// `decimal`: an exact number such as `-9.50`, which indexes compare by value.
    Decimal,
}

impl TextType {
    /// Its name in a schema.
    pub fn word(self) -> &'static str {
        match self {
            TextType::Uuid => "uuid",
            TextType::Decimal => "decimal",
        }
    }

    pub(crate) fn named(word: &str) -> Option<TextType> {
        [TextType::Uuid, TextType::Decimal].into_iter().find(|it| it.word() == word)
    }

    /// The spelling in which a field stores this value; none if the text is no such value. A UUID
    /// may have capitals and may lack its hyphens, and a decimal may have an exponent.
    pub fn stored(self, text: &str) -> Option<String> {
        match self {
            TextType::Uuid => uuid(text.trim_ascii()),
            TextType::Decimal => Written::parse(text.as_bytes()).map(Written::to_text),
        }
    }

    /// As [`TextType::stored`]. The empty text is what a record gets for a field that it omits.
    pub(crate) fn stored_or_zero(self, text: &str) -> Option<String> {
        self.stored(if text.is_empty() { "00000000000000000000000000000000" } else { text })
    }
}

fn uuid(text: &str) -> Option<String> {
    const HYPHENS: [usize; 4] = [8, 13, 18, 23];
    let text = text.strip_prefix('{').and_then(|it| it.strip_suffix('}')).unwrap_or(text);
    if !matches!(text.len(), 32 | 36) || !text.is_ascii() {
        return None;
    }
    let mut stored = text.to_ascii_lowercase();
    HYPHENS.iter().filter(|_| text.len() == 32).for_each(|at| stored.insert(*at, '-'));
    let fits = |(at, byte): (usize, u8)| match HYPHENS.contains(&at) {
        true => byte == b'-',
        false => byte.is_ascii_hexdigit(),
    };
    stored.bytes().enumerate().all(fits).then_some(stored)
}

impl Dictionary {
    /// Whether a field of one of its classes was declared `uuid` or `decimal`. Its type is
    /// [`Type::String`](crate::Type::String).
    #[inline]
    pub fn text_type(&self, class: ClassId, field: FieldId) -> Option<TextType> {
        self.layout(class).slots.get(field.0 as usize)?.text_type
    }

    /// True if any field has a [`TextType`].
    #[doc(hidden)]
    pub fn has_text_types(&self) -> bool {
        self.layouts.iter().flat_map(|it| &it.slots).any(|slot| slot.text_type.is_some())
    }

    /// True if releases before 0.3 cannot read its stored text.
    #[doc(hidden)]
    pub fn needs_0_3(&self) -> bool {
        self.has_key_suffixes() || self.has_text_types()
    }

    /// The text type of each field of a class.
    pub(crate) fn text_types(&self, class: ClassId) -> impl Iterator<Item = Option<TextType>> {
        self.layout(class).slots.iter().map(|slot| slot.text_type)
    }

    /// A bit for each part of the index that is a decimal.
    pub(crate) fn decimal_parts(&self, index: &IndexDef) -> u16 {
        let parts = index.parts.iter().enumerate();
        let decimals = parts
            .filter(|(_, it)| self.text_type(index.class, it.path[0]) == Some(TextType::Decimal));
        decimals.map(|(at, _)| 1 << at).sum()
    }

    /// Gives the strings among `fields` the text types of their namesakes in `class`.
    pub(crate) fn spell_text_types(&self, class: &ClassDef, fields: &mut [FieldSyntax]) {
        for (own, text_type) in class.fields.iter().zip(self.text_types(class.id)) {
            let Some(text_type) = text_type else { continue };
            let is_it = |it: &&mut FieldSyntax| it.name.text == own.name;
            if let Some(field) = fields.iter_mut().find(is_it)
                && field.ty.name.text == "string"
            {
                field.ty = TypeSyntax::named(text_type.word());
            }
        }
    }
}
