//! The updates and deletes of a write set, which have no other form than their encoding.
//!
//! ```text
//!   operation 1 | class 4 | id 8 | creation 8
//!   image          unless it is a delete: length 4, bytes
//!   kept fields    only in a patch: count 4, and 4 for each
//!   removed keys   count 4, and for each: position 4, null flag 1, length 4, bytes
//! ```
//!
//! A transaction writes these bytes, and certification and apply read them in place. So a change
//! takes no allocation, and no more memory than it has in the log.
//!
//! Invariant: the bytes were written here or have passed the decoder, so reading them cannot fail.

use std::borrow::Cow;

use quorate_schema::{ClassId, Dictionary, FieldId, Key, Patch};

use crate::Handle;
use crate::elements::by_position;
use crate::keys::{entry_bytes, key_of, record_bytes};

pub(super) const UPDATE: u8 = 1;
pub(super) const DELETE: u8 = 2;
pub(super) const PATCH: u8 = 3;

/// The bytes of a change before its image.
const HEAD_BYTES: usize = 1 + 4 + 8 + 8;

/// The bytes of a count or a length.
const COUNT_BYTES: usize = 4;

const WHOLE: &str = "the changes were written here, or checked by the decoder";

/// Changes in order of class and id, each record once.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Changes<'a> {
    bytes: Cow<'a, [u8]>,
    pub(crate) totals: Totals,
}

/// The facts about all changes that would otherwise need a pass over them.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Totals {
    pub(crate) changes: usize,
    pub(crate) has_patches: bool,
    pub(crate) removed_keys: usize,
    /// The length of the keys that replace removed ones.
    pub(crate) new_key_bytes: usize,
}

/// The update (with an image) or delete (without) of one committed record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'a> {
    pub(crate) class: ClassId,
    pub(crate) id: u64,
    pub(crate) creation: u64,
    pub(crate) image: Option<&'a [u8]>,
    kept: &'a [u8],
    removed: &'a [u8],
}

/// A key that a record gives up.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Removed<'a> {
    /// The index, by its position in the class.
    pub(crate) position: usize,
    pub(crate) key: &'a [u8],
    pub(crate) has_null: bool,
}

impl<'a> Changes<'a> {
    /// Bytes that a decoder has checked and counted.
    pub(super) fn checked(bytes: &'a [u8], totals: Totals) -> Changes<'a> {
        Changes { bytes: Cow::Borrowed(bytes), totals }
    }

    /// So many plain updates, which stand in order.
    #[inline]
    pub(crate) fn of_plain(bytes: &'a [u8], changes: usize) -> Changes<'a> {
        Changes::checked(bytes, Totals { changes, ..Totals::default() })
    }

    #[inline]
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.totals.changes
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.totals.changes == 0
    }

    #[inline]
    pub(crate) fn first_class(&self) -> Option<ClassId> {
        self.bytes.first_chunk().map(|head| record_in(head).class)
    }

    pub(crate) fn first(&self) -> Option<Change<'_>> {
        self.iter().next()
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_> {
        Iter(&self.bytes)
    }
}

/// The changes that are left.
#[derive(Clone, Debug)]
pub(crate) struct Iter<'a>(&'a [u8]);

impl<'a> Iter<'a> {
    /// Passes over the plain updates at the front, for as long as `take` takes them.
    #[inline(always)]
    pub(crate) fn take_plain(&mut self, mut take: impl FnMut(Handle, &'a [u8]) -> bool) {
        while let Some((head @ [UPDATE, ..], mut rest)) = self.0.split_first_chunk::<HEAD_BYTES>() {
            let image = take_items(&mut rest, 1);
            if take_count(&mut rest) > 0 || !take(record_in(head), image) {
                return;
            }
            self.0 = rest;
        }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Change<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Change<'a>> {
        let (head, mut rest) = self.0.split_first_chunk::<HEAD_BYTES>()?;
        let image = (head[0] != DELETE).then(|| take_items(&mut rest, 1));
        let kept = if head[0] == PATCH { take_items(&mut rest, size_of::<FieldId>()) } else { &[] };
        let keys = take_count(&mut rest);
        let start = rest;
        for _ in 0..keys {
            take_removed(&mut rest);
        }
        self.0 = rest;
        let Handle { class, id, creation } = record_in(head);
        let removed = &start[..start.len() - rest.len()];
        Some(Change { class, id, creation, image, kept, removed })
    }
}

#[inline(always)]
fn record_in(head: &[u8; HEAD_BYTES]) -> Handle {
    let word = |at: usize| u64::from_le_bytes(*head[at..].first_chunk().expect(WHOLE));
    Handle { class: ClassId(word(1) as u32), id: word(5), creation: word(13) }
}

#[inline(always)]
fn take_count(bytes: &mut &[u8]) -> usize {
    let (count, rest) = bytes.split_first_chunk().expect(WHOLE);
    *bytes = rest;
    u32::from_le_bytes(*count) as usize
}

/// Takes a count and so many items.
#[inline(always)]
fn take_items<'a>(bytes: &mut &'a [u8], item_bytes: usize) -> &'a [u8] {
    let count = take_count(bytes);
    bytes.split_off(..count * item_bytes).expect(WHOLE)
}

#[inline]
fn take_removed<'a>(bytes: &mut &'a [u8]) -> Removed<'a> {
    let position = take_count(bytes);
    let has_null = *bytes.split_off_first().expect(WHOLE) == 1;
    Removed { position, has_null, key: take_items(bytes, 1) }
}

impl<'a> Change<'a> {
    #[inline]
    pub(crate) fn plain(Handle { class, id, creation }: Handle, image: &'a [u8]) -> Change<'a> {
        Change { class, id, creation, image: Some(image), kept: &[], removed: &[] }
    }

    #[inline]
    pub(crate) fn handle(&self) -> Handle {
        Handle { class: self.class, id: self.id, creation: self.creation }
    }

    /// True if its image is slim: see `kept`.
    #[inline]
    pub(crate) fn is_patch(&self) -> bool {
        !self.kept.is_empty()
    }

    /// The fields that are empty in the image, and stay as the record has them.
    pub(crate) fn kept(&self) -> Vec<FieldId> {
        self.kept.as_chunks().0.iter().map(|field| FieldId(u32::from_le_bytes(*field))).collect()
    }

    #[inline]
    pub(crate) fn removes_keys(&self) -> bool {
        !self.removed.is_empty()
    }

    /// In order of their positions; a delete removes all its keys.
    #[inline]
    pub(crate) fn removed(&self) -> impl Iterator<Item = Removed<'a>> + use<'a> {
        let mut rest = self.removed;
        std::iter::from_fn(move || (!rest.is_empty()).then(|| take_removed(&mut rest)))
    }

    /// The key that replaces a removed one; none for a delete.
    #[inline]
    pub(crate) fn new_key(&self, dictionary: &Dictionary, removed: Removed<'_>) -> Option<Key> {
        let index = &dictionary.classes()[self.class.0 as usize].indexes[removed.position];
        Some(key_of(dictionary, index, self.image?))
    }

    /// The places in its image that await the numbers of new records.
    pub(crate) fn patches(&self, dictionary: &Dictionary) -> Vec<Patch> {
        let layout = dictionary.layout(self.class);
        self.image.map_or_else(Vec::new, |image| layout.patches(dictionary, image))
    }
}

#[inline(always)]
fn put_head(to: &mut Vec<u8>, operation: u8, Handle { class, id, creation }: Handle) {
    let mut head = [operation; HEAD_BYTES];
    head[1..5].copy_from_slice(&class.0.to_le_bytes());
    head[5..13].copy_from_slice(&id.to_le_bytes());
    head[13..].copy_from_slice(&creation.to_le_bytes());
    to.extend_from_slice(&head);
}

#[inline(always)]
fn count_bytes(count: usize) -> [u8; COUNT_BYTES] {
    u32::try_from(count).expect("a record and its keys are far below 4 GiB").to_le_bytes()
}

/// Appends a *plain* update, which keeps no field and changes no key. `put_image` appends the image
/// and says whether the update is plain. Returns the length of the image; none if it is not plain,
/// and then nothing is appended.
#[inline(always)]
pub(crate) fn put_plain(
    to: &mut Vec<u8>,
    record: Handle,
    put_image: impl FnOnce(&mut Vec<u8>) -> bool,
) -> Option<usize> {
    let start = to.len();
    begin_plain(to, record);
    let image_start = to.len();
    if !put_image(to) {
        to.truncate(start);
        return None;
    }
    Some(end_plain(to, image_start))
}

/// Inlined into a long function, each append would become a call of `memcpy`.
#[inline(never)]
fn begin_plain(to: &mut Vec<u8>, record: Handle) {
    put_head(to, UPDATE, record);
    to.extend_from_slice(&count_bytes(0));
}

/// Gives the length of the image.
#[inline(never)]
fn end_plain(to: &mut Vec<u8>, image_start: usize) -> usize {
    let length = to.len() - image_start;
    to[image_start - COUNT_BYTES..image_start].copy_from_slice(&count_bytes(length));
    to.extend_from_slice(&count_bytes(0));
    length
}

/// The record and the image of the plain update at the start of `bytes`.
#[inline]
pub(crate) fn plain_at(bytes: &[u8]) -> (Handle, &[u8]) {
    let change = Iter(bytes).next().expect(WHOLE);
    (change.handle(), change.image.expect("it is an update"))
}

/// The image of [`plain_at`], to be overwritten.
#[inline]
pub(crate) fn plain_image_mut(bytes: &mut [u8]) -> &mut [u8] {
    let length = take_count(&mut &bytes[HEAD_BYTES..]);
    &mut bytes[HEAD_BYTES + COUNT_BYTES..][..length]
}

/// Writes changes, which must come in order.
#[derive(Debug, Default)]
pub(crate) struct ChangeWriter {
    bytes: Vec<u8>,
    totals: Totals,
    /// Where the newest change counts its removed keys.
    count_at: usize,
}

impl ChangeWriter {
    pub(crate) fn with_capacity(bytes: usize) -> ChangeWriter {
        ChangeWriter { bytes: Vec::with_capacity(bytes), ..ChangeWriter::default() }
    }

    /// Copies the plain update at the start of `bytes`.
    #[inline]
    pub(crate) fn copy_plain(&mut self, bytes: &[u8]) {
        let image_bytes = take_count(&mut &bytes[HEAD_BYTES..]);
        self.bytes.extend_from_slice(&bytes[..HEAD_BYTES + 2 * COUNT_BYTES + image_bytes]);
        self.totals.changes += 1;
    }

    /// Copies a change with this image. Only the encoding is right afterwards, not the totals.
    pub(crate) fn copy(&mut self, change: &Change<'_>, image: Option<&[u8]>) {
        self.begin(change.handle(), image, &change.kept());
        change.removed().for_each(|removed| self.remove(removed, 0));
    }

    pub(crate) fn encoded_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Begins an update, or without an image a delete.
    pub(crate) fn begin(&mut self, record: Handle, image: Option<&[u8]>, kept: &[FieldId]) {
        debug_assert!(image.is_some() || kept.is_empty(), "the delete of {record} keeps fields");
        let operation = match image {
            Some(_) if kept.is_empty() => UPDATE,
            Some(_) => PATCH,
            None => DELETE,
        };
        put_head(&mut self.bytes, operation, record);
        if let Some(image) = image {
            self.put_bytes(image);
        }
        if operation == PATCH {
            self.totals.has_patches = true;
            self.bytes.extend_from_slice(&count_bytes(kept.len()));
            self.bytes.extend(kept.iter().flat_map(|field| field.0.to_le_bytes()));
        }
        self.count_at = self.bytes.len();
        self.bytes.extend_from_slice(&count_bytes(0));
        self.totals.changes += 1;
    }

    /// Adds a key to the change that was begun last. `new_key_bytes` is the length of the key that
    /// replaces it, or 0.
    pub(crate) fn remove(&mut self, removed: Removed<'_>, new_key_bytes: usize) {
        let before = take_count(&mut &self.bytes[self.count_at..]);
        self.bytes[self.count_at..][..COUNT_BYTES].copy_from_slice(&count_bytes(before + 1));
        self.bytes.extend_from_slice(&count_bytes(removed.position));
        self.bytes.push(removed.has_null.into());
        self.put_bytes(removed.key);
        self.totals.removed_keys += 1;
        self.totals.new_key_bytes += new_key_bytes;
    }

    fn put_bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(&count_bytes(bytes.len()));
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn finish(self) -> Changes<'static> {
        Changes { bytes: Cow::Owned(self.bytes), totals: self.totals }
    }
}

/// Writes the delete of a record with this image. Returns the change of the bytes used, without
/// listed entries.
pub(crate) fn put_delete(
    to: &mut ChangeWriter,
    dictionary: &Dictionary,
    record: Handle,
    image: &[u8],
) -> i64 {
    to.begin(record, None, &[]);
    let mut bytes = record_bytes(image);
    for (position, index) in by_position(dictionary, record.class).iter().enumerate() {
        let key = key_of(dictionary, index, image);
        to.remove(Removed { position, key: &key.bytes, has_null: key.has_null }, 0);
        bytes += entry_bytes(&key.bytes);
    }
    -bytes
}
