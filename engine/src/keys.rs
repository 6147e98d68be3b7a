//! Helpers for indexes and their keys that several modules share.

use std::cell::Cell;

use quorate_schema::{ClassDef, Dictionary, IndexDef, Key, RecordRef, Type};

use crate::elements::Difference;

/// The position of an index among those of its class.
pub(crate) fn position(dictionary: &Dictionary, index: &IndexDef) -> usize {
    let first = dictionary.classes()[index.class.0 as usize].indexes[0].id;
    let position = (index.id.0 - first.0) as usize;
    debug_assert_eq!(dictionary.classes()[index.class.0 as usize].indexes[position].id, index.id);
    position
}

/// The key of `image`, an image of the class of `index` that was checked.
#[inline]
pub(crate) fn key_of(dictionary: &Dictionary, index: &IndexDef, image: &[u8]) -> Key {
    let class = &dictionary.classes()[index.class.0 as usize];
    dictionary.key(index, RecordRef::new(dictionary, class, image))
}

/// True if a candidate of a hash index has exactly this key. An index by element has no others.
pub(crate) fn has_key(dictionary: &Dictionary, index: &IndexDef, image: &[u8], key: &[u8]) -> bool {
    let class = &dictionary.classes()[index.class.0 as usize];
    dictionary.is_by_element(index)
        || dictionary.has_key(index, RecordRef::new(dictionary, class, image), key)
}

/// Lends an empty buffer for a key or a new image, so that making it allocates nothing.
pub(crate) fn with_buffer<R>(with: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    const KEPT_BYTES: usize = 4096;
    thread_local! {
        static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    }
    // The buffer is taken out, so a nested call gets another buffer.
    let mut lent = BUFFER.take();
    lent.clear();
    let result = with(&mut lent);
    if lent.capacity() <= KEPT_BYTES {
        BUFFER.set(lent);
    }
    result
}

/// True if a key of the index may hold numbers that are given out only when it is applied, so
/// that certification cannot know it. Such writes count as changes of the class's membership.
/// A suffix does not count: see `certify::suffixes`.
pub(crate) fn may_await_patches(dictionary: &Dictionary, index: &IndexDef) -> bool {
    index
        .parts
        .iter()
        .any(|part| matches!(dictionary.part_type(index, part).0, Type::Ref(_) | Type::Autoid))
}

/// A key for people: its values, or its bytes if it cannot be read.
pub(crate) fn readable(dictionary: &Dictionary, index: &IndexDef, key: &[u8]) -> String {
    match dictionary.key_values(index, key) {
        Ok(values) => {
            let values: Vec<String> = values.iter().map(|value| value.describe()).collect();
            format!("({})", values.join(", "))
        }
        Err(_) => format!("{key:02x?}"),
    }
}

/// The bytes that one record takes of the budget without its index entries: its image and a fixed
/// amount for its place. The formula is part of the replicated contract.
pub(crate) fn record_bytes(image: &[u8]) -> i64 {
    64 + image.len() as i64
}

/// The bytes that one index entry takes of the budget.
pub(crate) fn entry_bytes(key: &[u8]) -> i64 {
    48 + key.len() as i64
}

/// The bytes that a record takes with all its entries.
pub(crate) fn total_bytes(dictionary: &Dictionary, class: &ClassDef, image: &[u8]) -> i64 {
    if dictionary.has_element_index(class.id) {
        let entries = Difference::of(dictionary, class.id, None, Some(image));
        return record_bytes(image) + entries.byte_delta();
    }
    let entries =
        class.indexes.iter().map(|index| entry_bytes(&key_of(dictionary, index, image).bytes));
    record_bytes(image) + entries.sum::<i64>()
}
