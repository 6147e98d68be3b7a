//! Records of an older dictionary as a newer one has them.
//!
//! Fields are found by their names in the data. A field that the older record lacks gets its
//! default, and so does a field that held a dropped member of an enum. `diff` decides whether that
//! is allowed.

use std::mem::replace;

use crate::record::layout::PatchWhat;
use crate::{
    ClassDef, Dictionary, EnumId, FieldDef, FieldId, IndexDef, IndexPart, RecordRef, StructId,
    Type, Value, ValueError,
};

/// Takes the records of one class from an older dictionary to a newer one.
#[derive(Debug)]
pub struct ClassEvolution<'d> {
    old: (&'d Dictionary, &'d ClassDef),
    new: (&'d Dictionary, &'d ClassDef),
    fields: Vec<Source>,
    /// The same for the fields of structs, by their ids in the newer dictionary.
    structs: Vec<Vec<Source>>,
}

/// Where the value of a field comes from.
#[derive(Debug)]
enum Source {
    /// From the field at this position.
    Old(usize, Shape),
    Initial(Value),
}

/// The parts of a value that have to be converted.
#[derive(Debug)]
enum Shape {
    Plain,
    Struct(StructId),
    Items(Box<Shape>),
    /// An enum that lost members; a value of a lost member is replaced by this one.
    Member(EnumId, Value),
    /// Text that becomes a `uuid` or `decimal`, or ceases to be one. Its spelling or key may
    /// change.
    Retyped,
    /// Likewise, and the empty text becomes null.
    RetypedOrNull,
}

/// A field in which records may lack the value that a schema change needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Gap {
    /// It becomes required, so a null refuses the change.
    Null(FieldId),
    /// It becomes a `uuid` or `decimal`, and an empty text becomes zero.
    EmptyText(FieldId),
}

impl<'d> ClassEvolution<'d> {
    /// How records get into `class`, which is one of `new`; none if `old` has no such records.
    ///
    /// Only for dictionaries whose [`Dictionary::diff`] is applicable; for local classes if
    /// [`Dictionary::keeps_local`] says so.
    pub fn new(
        old: &'d Dictionary,
        new: &'d Dictionary,
        class: &'d ClassDef,
    ) -> Option<ClassEvolution<'d>> {
        let old_words = old.as_stored();
        let words = Words { old: &old_words, new: &new.by_first_names(&old_words) };
        ClassEvolution::in_words(&words, old, (new, class))
    }

    /// [`ClassEvolution::new`] for each class of `new`, in their order. Much cheaper than one call
    /// for each.
    pub fn all(old: &'d Dictionary, new: &'d Dictionary) -> Vec<Option<ClassEvolution<'d>>> {
        let old_words = old.as_stored();
        let words = Words { old: &old_words, new: &new.by_first_names(&old_words) };
        new.classes
            .iter()
            .map(|class| ClassEvolution::in_words(&words, old, (new, class)))
            .collect()
    }

    fn in_words(
        words: &Words<'_>,
        old: &'d Dictionary,
        (new, class): (&'d Dictionary, &'d ClassDef),
    ) -> Option<ClassEvolution<'d>> {
        let (at, new_words) = (class.id.0 as usize, words.new);
        let is_it = |old: &&ClassDef| old.name == new_words.classes[at].name;
        // Most classes keep their numbers.
        let mut candidates = words.old.classes.get(at).into_iter().chain(&words.old.classes);
        let old_class = candidates.find(is_it).filter(|old| old.local == class.local)?;
        let mut fields = words.sources(&old_class.fields, &new_words.classes[at].fields);
        let declared = class.fields.iter().zip(new.text_types(class.id));
        for (source, (field, text_type)) in fields.iter_mut().zip(declared) {
            if let Source::Old(at, shape) = source
                && old.text_type(old_class.id, FieldId(*at as u32)) != text_type
            {
                let takes_null = new.is_strict() && field.nullable && text_type.is_some();
                *shape = if takes_null { Shape::RetypedOrNull } else { Shape::Retyped };
            }
        }
        let structs = new_words.structs.iter().map(|declared| {
            let same = words.old.structs.iter().find(|old| old.name == declared.name);
            same.map_or(Vec::new(), |old| words.sources(&old.fields, &declared.fields))
        });
        let structs = structs.collect();
        let old_class = &old.classes[old_class.id.0 as usize];
        Some(ClassEvolution { old: (old, old_class), new: (new, class), fields, structs })
    }

    /// The class in the older dictionary.
    pub fn old_class(&self) -> &'d ClassDef {
        self.old.1
    }

    /// The image of a record in the newer dictionary. `old_image` is that of a committed record.
    ///
    /// # Errors
    ///
    /// [`ValueError::TooLong`]: with its new fields the record is longer than one may be.
    /// [`ValueError::WrongType`]: its text is not the `uuid` or `decimal` that the field becomes.
    ///
    /// # Panics
    ///
    /// If `old_image` is none of the older class.
    pub fn image(&self, old_image: &[u8]) -> Result<Vec<u8>, ValueError> {
        let (dictionary, class) = self.new;
        let record = RecordRef::new(self.old.0, self.old.1, old_image);
        let mut values = self.carried(&self.fields, record.values());
        // The number that was given out stays, and only a patch can put it in.
        let autoid = class.autoid.map(|field| replace(&mut values[field.0 as usize], Value::Null));
        let encoded = dictionary.layout(class.id).encode(dictionary, &values)?;
        let mut image = encoded.image;
        for patch in &encoded.patches {
            match (patch.what, &autoid) {
                (PatchWhat::Autoid, Some(Value::Unsigned(number))) => {
                    patch.apply(&mut image, *number);
                }
                (what, _) => panic!("a committed record awaits {what:?}"),
            }
        }
        Ok(image)
    }

    /// True if [`ClassEvolution::image`] may refuse a value that the older class can have.
    #[doc(hidden)]
    pub fn checks_values(&self) -> bool {
        let is_retyped = |it: &Source| matches!(it, Source::Old(_, Shape::RetypedOrNull));
        !self.gaps().is_empty() || self.fields.iter().any(is_retyped)
    }

    /// The gaps of the older class.
    #[doc(hidden)]
    pub fn gaps(&self) -> Vec<Gap> {
        let (dictionary, class) = self.new;
        let declared = class.fields.iter().zip(dictionary.text_types(class.id));
        let mut gaps = Vec::new();
        for (source, (field, text_type)) in self.fields.iter().zip(declared) {
            let Source::Old(at, shape) = source else { continue };
            if self.old.1.fields[*at].accepts_null() && !field.accepts_null() {
                gaps.push(Gap::Null(FieldId(*at as u32)));
            }
            if matches!(shape, Shape::Retyped) && text_type.is_some() {
                gaps.push(Gap::EmptyText(FieldId(*at as u32)));
            }
        }
        gaps
    }

    /// True if [`ClassEvolution::image`] gives every image back as it is.
    pub fn keeps_images(&self) -> bool {
        self.keeps_fields(&self.fields, &self.old.1.fields, &self.new.1.fields)
    }

    /// True if a field may get another value, as one that held a dropped member of an enum does.
    #[doc(hidden)]
    pub fn replaces_values(&self) -> bool {
        self.fields.iter().any(|source| self.replaces(source))
    }

    fn replaces(&self, source: &Source) -> bool {
        let Source::Old(_, shape) = source else { return false };
        let mut shape = shape;
        while let Shape::Items(item) = shape {
            shape = item;
        }
        match shape {
            Shape::Struct(id) => self.structs[id.0 as usize].iter().any(|it| self.replaces(it)),
            shape => matches!(shape, Shape::Member(..)),
        }
    }

    /// True if `new`, an index of the newer class, is of the same kind as `old`, one of the older
    /// class, and every record has the same key in both.
    pub fn keeps_entries(&self, old: &IndexDef, new: &IndexDef) -> bool {
        let (old, new) = (self.old.0.stored_index(old), self.new.0.stored_index(new));
        let keeps_part = |(before, now): (&IndexPart, &IndexPart)| {
            let (old_type, was_nullable) = self.old.0.part_type(old, before);
            let (new_type, is_nullable) = self.new.0.part_type(new, now);
            (before.descending, was_nullable) == (now.descending, is_nullable)
                && self.shape_at(before, now).is_some_and(|it| self.keeps(it, old_type, new_type))
        };
        (old.kind, old.unique, old.parts.len()) == (new.kind, new.unique, new.parts.len())
            && self.old.0.derivation(old) == self.new.0.derivation(new)
            && old.parts.iter().zip(&new.parts).all(keeps_part)
    }

    /// The shape of the field of `new`, if its values come from the field of `old`.
    fn shape_at(&self, old: &IndexPart, new: &IndexPart) -> Option<&Shape> {
        let (mut sources, mut found) = (&self.fields, None);
        for (before, now) in old.path.iter().zip(&new.path) {
            match &sources[now.0 as usize] {
                Source::Old(at, shape) if *at == before.0 as usize => found = Some(shape),
                _ => return None,
            }
            if let Some(Shape::Items(item)) = found {
                found = Some(item);
            }
            if let Some(Shape::Struct(id)) = found {
                sources = &self.structs[id.0 as usize];
            }
        }
        found.filter(|_| old.path.len() == new.path.len())
    }

    fn keeps_fields(&self, sources: &[Source], old: &[FieldDef], new: &[FieldDef]) -> bool {
        let keeps_field = |(position, source): (usize, &Source)| match source {
            Source::Old(at, shape) if *at == position => {
                old[*at].accepts_null() == new[*at].accepts_null()
                    && self.keeps(shape, &old[*at].ty, &new[*at].ty)
            }
            _ => false,
        };
        old.len() == sources.len() && sources.iter().enumerate().all(keeps_field)
    }

    /// True if each value has the same bytes under both types.
    fn keeps(&self, shape: &Shape, old: &Type, new: &Type) -> bool {
        match (old, new) {
            _ if matches!(shape, Shape::Retyped | Shape::RetypedOrNull) => false,
            (Type::Struct(old), Type::Struct(new)) => self.keeps_fields(
                &self.structs[new.0 as usize],
                &self.old.0.structs[old.0 as usize].fields,
                &self.new.0.structs[new.0 as usize].fields,
            ),
            (Type::Array(_, before), Type::Array(_, now)) if before != now => false,
            (Type::Vector(old), Type::Vector(new)) | (Type::Array(old, _), Type::Array(new, _)) => {
                self.keeps(if let Shape::Items(item) = shape { item } else { shape }, old, new)
            }
            (Type::Enum(_), Type::Enum(_)) => matches!(shape, Shape::Plain),
            (Type::Char(_) | Type::String, Type::Char(_) | Type::String)
            | (Type::Binary(_) | Type::Blob, Type::Binary(_) | Type::Blob)
            | (Type::Ref(_), Type::Ref(_)) => true,
            _ => old == new,
        }
    }

    fn carried(&self, sources: &[Source], mut old: Vec<Value>) -> Vec<Value> {
        let value = |source: &Source| match source {
            Source::Old(at, shape) => self.shaped(shape, replace(&mut old[*at], Value::Null)),
            Source::Initial(value) => value.clone(),
        };
        sources.iter().map(value).collect()
    }

    fn shaped(&self, shape: &Shape, value: Value) -> Value {
        match (shape, value) {
            (Shape::Struct(id), Value::Struct(values)) => {
                Value::Struct(self.carried(&self.structs[id.0 as usize], values))
            }
            (Shape::Items(item), Value::List(values)) => {
                Value::List(values.into_iter().map(|value| self.shaped(item, value)).collect())
            }
            (Shape::Member(id, instead), Value::Enum(number)) => {
                let is_kept = self.new.0.enums[id.0 as usize].member(number).is_some();
                if is_kept { Value::Enum(number) } else { instead.clone() }
            }
            (Shape::RetypedOrNull, Value::Text(text)) if text.is_empty() => Value::Null,
            (_, value) => value,
        }
    }
}

/// Both dictionaries in the words of the older data.
struct Words<'d> {
    old: &'d Dictionary,
    new: &'d Dictionary,
}

impl Words<'_> {
    fn sources(&self, old_fields: &[FieldDef], new_fields: &[FieldDef]) -> Vec<Source> {
        let source = |field: &FieldDef| {
            let at = old_fields.iter().position(|old_field| old_field.name == field.name);
            let initial = self.new.constant_value(field);
            match at {
                Some(at) => Source::Old(at, self.shape(&field.ty, initial)),
                None => Source::Initial(initial),
            }
        };
        new_fields.iter().map(source).collect()
    }

    fn shape(&self, ty: &Type, initial: Value) -> Shape {
        match ty {
            Type::Struct(id) => Shape::Struct(*id),
            Type::Enum(id) if self.has_lost_members(*id) => Shape::Member(*id, initial),
            Type::Vector(item) | Type::Array(item, _) => {
                match self.shape(item, self.new.zero(item)) {
                    Shape::Plain => Shape::Plain,
                    shape => Shape::Items(Box::new(shape)),
                }
            }
            _ => Shape::Plain,
        }
    }

    fn has_lost_members(&self, id: EnumId) -> bool {
        let now = &self.new.enums[id.0 as usize];
        let before = self.old.enums.iter().find(|before| before.name == now.name);
        let is_lost = |(_, number): &(String, i32)| now.member(*number).is_none();
        before.is_some_and(|before| before.members.iter().any(is_lost))
    }
}
