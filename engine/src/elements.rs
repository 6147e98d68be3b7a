//! The index entries of a class with an index by element, where a record has any number of keys.
//!
//! The usual paths carry one key for each index, by its position. For such a class they carry none
//! (see [`by_position`]). All its entries, also those of its other indexes, are *listed* instead:
//! made from the images, in order of index and key.
//!
//! The store keeps a hash index by element as a tree of whole keys. Two elements of one record
//! could have the same hash, and telling candidates apart would read all their elements.

use std::cmp::Ordering;

use quorate_schema::{
    ClassDef, ClassId, Dictionary, IndexDef, IndexKind, IndexPart, Key, RecordRef, Type, Value,
    ValueError,
};

use crate::Handle;
use crate::keys::entry_bytes;

/// A key, after the position of its index in the class.
pub(crate) type Entry = (usize, Key);

/// The indexes whose keys are carried by position: all of a class, or none.
#[inline]
pub(crate) fn by_position(dictionary: &Dictionary, class: ClassId) -> &[IndexDef] {
    let indexes = &dictionary.classes()[class.0 as usize].indexes;
    if dictionary.has_element_index(class) { &[] } else { indexes }
}

/// True if the store has the keys of an index, and not their hashes.
pub(crate) fn has_whole_keys(dictionary: &Dictionary, index: &IndexDef) -> bool {
    index.kind == IndexKind::Tree || dictionary.is_by_element(index)
}

/// The distinct keys of a checked image in any index, in order.
pub(crate) fn keys_of(dictionary: &Dictionary, index: &IndexDef, image: &[u8]) -> Vec<Key> {
    let class = &dictionary.classes()[index.class.0 as usize];
    let mut keys = Vec::new();
    dictionary.push_keys(index, RecordRef::new(dictionary, class, image), &mut keys);
    let refers = |part| matches!(dictionary.part_type(index, part).0, Type::Ref(_));
    if dictionary.is_by_element(index) && index.parts.iter().any(refers) {
        // It stands for null in a list, so it must not be a duplicate in a unique index.
        let nothing = Value::Ref(Handle::NOTHING);
        let has_nothing = |key: &[u8]| {
            key.windows(16).any(|bytes| bytes == [0; 16] || bytes == [0xFF; 16])
                && dictionary.key_values(index, key).is_ok_and(|all| all.contains(&nothing))
        };
        keys.retain(|key| !has_nothing(&key.bytes));
    }
    keys
}

/// The order of listed entries.
pub(crate) fn order(a: &Entry, b: &Entry) -> Ordering {
    (a.0, &a.1.bytes[..]).cmp(&(b.0, &b.1.bytes[..]))
}

/// The entries that a write takes from a record and gives to it, each in [`order`].
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Difference {
    pub(crate) lost: Vec<Entry>,
    pub(crate) gained: Vec<Entry>,
}

impl Difference {
    /// An insert has no old image, and a delete no new one.
    pub(crate) fn of(
        dictionary: &Dictionary,
        class: ClassId,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Difference {
        let stays = |part: &IndexPart| {
            old.zip(new).is_some_and(|(a, b)| dictionary.layout(class).has_same(part.path[0], a, b))
        };
        let mut all = Difference::default();
        for (position, index) in dictionary.classes()[class.0 as usize].indexes.iter().enumerate() {
            if !dictionary.stored_index(index).parts.iter().all(stays) {
                let entries = |image: Option<&[u8]>| {
                    let keys = image.map(|image| keys_of(dictionary, index, image));
                    keys.unwrap_or_default().into_iter().map(move |key| (position, key))
                };
                all.extend(entries(old), entries(new));
            }
        }
        all
    }

    /// Appends the entries that only one of two ordered lists has.
    pub(crate) fn extend(
        &mut self,
        old: impl Iterator<Item = Entry>,
        new: impl Iterator<Item = Entry>,
    ) {
        let mut new = new.peekable();
        for old in old {
            self.gained.extend(std::iter::from_fn(|| new.next_if(|it| order(it, &old).is_lt())));
            if new.next_if(|it| order(it, &old).is_eq()).is_none() {
                self.lost.push(old);
            }
        }
        self.gained.extend(new);
    }

    pub(crate) fn both(&self) -> impl Iterator<Item = &Entry> {
        self.lost.iter().chain(&self.gained)
    }

    /// The growth of the indexes by the logical formula.
    pub(crate) fn byte_delta(&self) -> i64 {
        let bytes = |all: &[Entry]| all.iter().map(|(_, key)| entry_bytes(&key.bytes)).sum::<i64>();
        bytes(&self.gained) - bytes(&self.lost)
    }
}

/// Refuses a record that an index of any form cannot take. Call it before its keys are made.
#[inline]
pub(crate) fn check(
    dictionary: &Dictionary,
    class: &ClassDef,
    image: &[u8],
) -> Result<(), ValueError> {
    if !dictionary.checks_keys(class.id) {
        return Ok(());
    }
    dictionary.check_keys(RecordRef::new(dictionary, class, image))
}
