//! Kept fields: the long values of a large record that an update leaves as they are.
//!
//! A transaction, its write set and the log hold only a slim image of such a record (see
//! [`Layout::fill`](quorate_schema::Layout::fill)). The applier copies the kept values once, from
//! the old record into the new. A kept field is never part of an index, so a slim image has the
//! same keys as the whole image.

use std::borrow::Borrow;

use quorate_schema::{ClassDef, Dictionary, FieldId, Splice, Type, Value};

/// A shorter record is always written whole.
pub(crate) const RECORD_MIN_BYTES: usize = 4096;

/// A shorter value is always written.
const VALUE_MIN_BYTES: usize = 512;

/// True if the class has this field, and no index has it.
pub(crate) fn may_keep(class: &ClassDef, field: FieldId) -> bool {
    let mut parts = class.indexes.iter().flat_map(|index| &index.parts);
    (field.0 as usize) < class.fields.len() && parts.all(|part| part.path.first() != Some(&field))
}

/// The fields of a committed record that are worth keeping, in order.
#[inline]
pub(crate) fn long_fields(dictionary: &Dictionary, class: &ClassDef, image: &[u8]) -> Vec<FieldId> {
    if image.len() < RECORD_MIN_BYTES {
        return Vec::new();
    }
    let bytes = |field: &FieldId| dictionary.layout(class.id).plain_bytes(*field, image);
    let is_long =
        |field: &FieldId| bytes(field).is_some_and(|bytes| bytes.len() >= VALUE_MIN_BYTES);
    let fields = (0..class.fields.len() as u32).map(FieldId);
    fields.filter(is_long).filter(|field| may_keep(class, *field)).collect()
}

/// True if `changes` leave a field as the committed record `old` has it.
pub(crate) fn stays<V: Borrow<Value>>(
    (dictionary, class): (&Dictionary, &ClassDef),
    field: FieldId,
    old: &[u8],
    changes: &[(FieldId, V)],
) -> bool {
    debug_assert!(may_keep(class, field), "{field:?} of {} is part of an index", class.name);
    let Some((_, value)) = changes.iter().rfind(|change| change.0 == field) else { return true };
    let new = match (empty(class, field), value.borrow()) {
        (Value::Text(_), Value::Text(text)) => text.as_bytes(),
        (Value::Bytes(_), Value::Bytes(bytes)) => bytes,
        _ => return false,
    };
    dictionary.layout(class.id).plain_bytes(field, old) == Some(new)
}

/// The value of a kept field in a slim image.
pub(crate) fn empty(class: &ClassDef, field: FieldId) -> &'static Value {
    static TEXT: Value = Value::Text(String::new());
    static BYTES: Value = Value::Bytes(Vec::new());
    match class.fields[field.0 as usize].ty {
        Type::Char(_) | Type::String => &TEXT,
        _ => &BYTES,
    }
}

/// How many bytes the kept fields have in `old`.
pub(crate) fn bytes(
    dictionary: &Dictionary,
    class: &ClassDef,
    kept: &[FieldId],
    old: &[u8],
) -> usize {
    let layout = dictionary.layout(class.id);
    kept.iter().filter_map(|field| layout.plain_bytes(*field, old)).map(<[u8]>::len).sum()
}

/// The whole image for a slim image that a transaction made from `old`.
pub(crate) fn whole(
    (dictionary, class): (&Dictionary, &ClassDef),
    slim: &[u8],
    kept: &[FieldId],
    old: &[u8],
) -> Vec<u8> {
    debug_assert!(!kept.is_empty(), "the image is whole already");
    let mut slim = slim.to_vec();
    let splices = dictionary.layout(class.id).fill(&mut slim, kept, old);
    spliced(&slim, &splices.expect("the transaction checked its slim image"), old)
}

/// `new` with these bytes of `old` in it.
pub(crate) fn spliced(new: &[u8], splices: &[Splice], old: &[u8]) -> Vec<u8> {
    debug_assert!(splices.is_sorted_by_key(|(offset, _)| offset), "the splices are out of order");
    let (mut image, mut done) = (Vec::with_capacity(new.len() + old.len()), 0);
    for (offset, place) in splices {
        image.extend_from_slice(&new[done..*offset]);
        image.extend_from_slice(&old[place.clone()]);
        done = *offset;
    }
    image.extend_from_slice(&new[done..]);
    image
}
