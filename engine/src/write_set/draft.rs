//! Writing a write set: the parts a transaction gathered, and their encoding.

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};

use quorate_schema::bytes::Writer;
use quorate_schema::{ClassId, Dictionary, Key};

use super::{
    Addition, Changes, Counter, EXPIRY, Insert, Inserts, KEYED_INSERTS_MAX, Kind, Listed, Operator,
    VERSION, VERSION_WITH_EMPTYINGS, WriteSet, emptying, version,
};
use crate::elements::by_position;
use crate::keys::key_of;
use crate::{Index, Isolation, TransactionId};

/// A write set before it has an id. All local checks run before the id is assigned.
#[derive(Clone, Debug)]
pub(crate) struct Draft<'o> {
    pub(crate) kind: Kind,
    /// The length of all kept fields, and the weight of the listed keys of inserts.
    pub(crate) implied_bytes: usize,
    /// It lacks its length until [`Draft::measure`].
    parts: WriteSet<'o>,
}

impl<'o> Deref for Draft<'o> {
    type Target = WriteSet<'o>;

    #[inline]
    fn deref(&self) -> &WriteSet<'o> {
        &self.parts
    }
}

impl DerefMut for Draft<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.parts
    }
}

/// Bytes of the header with the counts of the four lists.
pub(crate) const HEADER_BYTES: usize = 3 + 16 + 8 + 8 + 8 + 8 + 4 * 4;

/// Bytes of one operation of an addition.
pub(super) const OPERATION_BYTES: usize = 4 + 1 + 16;

impl<'o> Draft<'o> {
    pub(crate) fn nothing() -> Self {
        Draft::new(Kind::Replicated, Isolation::Snapshot, Index(0))
    }

    /// A draft that changes nothing yet.
    #[inline(always)]
    pub(crate) fn new(kind: Kind, isolation: Isolation, snapshot: Index) -> Self {
        let parts = WriteSet {
            id: TransactionId { origin: 0, sequence: 1 },
            low_water: 0,
            snapshot,
            isolation,
            is_expiry: false,
            byte_delta: 0,
            emptied: Vec::new(),
            dependencies: Vec::new(),
            changes: Changes::default(),
            inserts: Inserts::Many(Vec::new()),
            additions: Vec::new(),
            counters: Vec::new(),
            listed: None,
            encoded_bytes: 0,
            unmade_key_bytes: 0,
            is_own: true,
        };
        Draft { kind, implied_bytes: 0, parts }
    }

    /// In debug builds, panics if the lists are not in the order that the decoder demands.
    pub(crate) fn assert_invariants(&self) {
        let changes = || self.changes.iter().map(|change| (change.class, change.id));
        let additions = || self.additions.iter().map(|addition| (addition.class, addition.id));
        debug_assert!(changes().is_sorted_by(|a, b| a < b), "the changes are out of order");
        debug_assert!(additions().is_sorted_by(|a, b| a < b), "the additions are out of order");
        debug_assert!(!adds_to_changed(&self.additions, &self.changes), "a record is in both");
    }

    /// Notes its length, once it is complete. Gives the size that is limited: implied bytes count,
    /// since every node makes them.
    #[inline(always)]
    pub(crate) fn measure(&mut self) -> usize {
        let bytes = self.count_bytes();
        self.parts.encoded_bytes = bytes as u64;
        bytes + self.implied_bytes
    }

    /// The size of the encoding, in bytes; exact.
    #[inline(always)]
    fn count_bytes(&self) -> usize {
        let addition =
            |addition: &Addition| 4 + 8 + 8 + 4 + OPERATION_BYTES * addition.operations.len();
        HEADER_BYTES
            + 8 * self.dependencies.len()
            + self.changes.as_bytes().len()
            + self.inserts.iter().map(|insert| 4 + 4 + insert.image.len()).sum::<usize>()
            + self.additions.iter().map(addition).sum::<usize>()
            + if self.has_counters() { 4 + Counter::BYTES * self.counters.len() } else { 0 }
            + if self.emptied.is_empty() { 0 } else { 4 + emptying::BYTES * self.emptied.len() }
            + self.listed.as_deref().map_or(0, Listed::encoded_bytes)
    }

    /// True if its version has the list of counters.
    #[inline(always)]
    fn has_counters(&self) -> bool {
        !self.counters.is_empty() || !self.emptied.is_empty()
    }

    /// The bytes of the write set, valid but with a placeholder id: see [`stamp`].
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut to = Writer::with_capacity(self.count_bytes());
        to.u8(version(self));
        to.u8(u8::from(self.kind == Kind::Local) | if self.is_expiry { EXPIRY } else { 0 });
        to.u8(match self.isolation {
            Isolation::Snapshot => 0,
            Isolation::Serializable => 1,
        });
        debug_assert_eq!(to.len(), STAMP_OFFSET, "the name stands elsewhere");
        to.raw(&stamp_of(TransactionId { origin: 0, sequence: 1 }, 0));
        to.u64(self.snapshot.0);
        to.i64(self.byte_delta);
        if !self.emptied.is_empty() {
            emptying::encode(&self.emptied, &mut to);
        }
        put_count(&mut to, self.dependencies.len());
        self.dependencies.iter().for_each(|point| to.u64(*point));
        put_count(&mut to, self.changes.len());
        to.raw(self.changes.as_bytes());
        put_count(&mut to, self.inserts.len());
        for insert in &*self.inserts {
            to.u32(insert.class.0);
            to.bytes(&insert.image);
        }
        put_count(&mut to, self.additions.len());
        self.additions.iter().for_each(|addition| addition.encode(&mut to));
        if self.has_counters() {
            put_count(&mut to, self.counters.len());
            self.counters.iter().for_each(|counter| counter.encode(&mut to));
        }
        let bytes = match &self.listed {
            Some(listed) => listed.finish(to),
            None => to.finish(),
        };
        debug_assert_eq!(bytes.len(), self.count_bytes(), "the size was foretold wrongly");
        bytes
    }

    /// The write set that [`WriteSet::decode`] would read from its encoding, built without encoding
    /// it. For a caller that uses it at once and needs no bytes for a log. [`Draft::measure`] comes
    /// first.
    #[inline(always)]
    pub(crate) fn write_set(&mut self, dictionary: &Dictionary) -> &mut WriteSet<'o> {
        debug_assert_eq!(self.parts.encoded_bytes, self.count_bytes() as u64, "not measured");
        if cfg!(debug_assertions) && self.changes.len() + self.inserts.len() <= KEYED_INSERTS_MAX {
            let bytes = self.encode();
            let decoded = super::decode::decode(&bytes, dictionary, self.kind);
            let decoded = decoded.map(|decoded| WriteSet { is_own: true, ..decoded });
            assert_eq!(decoded.as_ref(), Ok(&self.parts), "there are two readings of one draft");
        }
        &mut self.parts
    }
}

/// The offset of the id and the low water mark in a write set.
const STAMP_OFFSET: usize = 3;
const STAMP_BYTES: usize = 16 + 8 + 8;

/// Writes the id into an encoded write set. The id is assigned last, after all local checks.
pub(crate) fn stamp(write_set: &mut [u8], id: TransactionId, low_water: u64) {
    debug_assert!(write_set.len() >= HEADER_BYTES, "a write set of {} bytes", write_set.len());
    debug_assert!(
        (VERSION..=VERSION_WITH_EMPTYINGS).contains(&write_set[0]),
        "version {}",
        write_set[0]
    );
    write_set[STAMP_OFFSET..][..STAMP_BYTES].copy_from_slice(&stamp_of(id, low_water));
}

fn stamp_of(id: TransactionId, low_water: u64) -> [u8; STAMP_BYTES] {
    let mut bytes = [0; STAMP_BYTES];
    bytes[..16].copy_from_slice(&id.origin.to_le_bytes());
    bytes[16..24].copy_from_slice(&id.sequence.to_le_bytes());
    bytes[24..].copy_from_slice(&low_water.to_le_bytes());
    bytes
}

/// True if a record is in both lists, which are in order.
pub(super) fn adds_to_changed(additions: &[Addition], changes: &Changes<'_>) -> bool {
    let mut changed = changes.iter().map(|change| (change.class, change.id)).peekable();
    additions.iter().map(|addition| (addition.class, addition.id)).any(|record| {
        while changed.next_if(|other| *other < record).is_some() {}
        changed.peek() == Some(&record)
    })
}

impl<'a> Insert<'a> {
    /// `keys` has one for each index; none if they must be made from the image.
    #[inline]
    pub(crate) fn new(
        dictionary: &Dictionary,
        class: ClassId,
        image: Cow<'a, [u8]>,
        keys: Option<&'a [Key]>,
    ) -> Insert<'a> {
        let indexes = || by_position(dictionary, class);
        let new_keys = || indexes().iter().map(|index| key_of(dictionary, index, &image)).collect();
        let added = keys.map_or_else(new_keys, Cow::Borrowed);
        debug_assert_eq!(added.len(), indexes().len(), "a new record of {class:?} lacks a key");
        let patches = dictionary.layout(class).patches(dictionary, &image);
        Insert { class, image, patches, added }
    }

    pub(super) fn without_keys(dictionary: &Dictionary, class: ClassId, image: &'a [u8]) -> Self {
        let patches = dictionary.layout(class).patches(dictionary, image);
        Insert { class, image: image.into(), patches, added: Cow::Borrowed(&[]) }
    }

    /// Its key for the index at `position` of its class.
    #[inline]
    pub(crate) fn key(&self, dictionary: &Dictionary, position: usize) -> Cow<'_, Key> {
        let made = || {
            let index = &dictionary.classes()[self.class.0 as usize].indexes[position];
            Cow::Owned(key_of(dictionary, index, &self.image))
        };
        self.added.get(position).map_or_else(made, Cow::Borrowed)
    }

    /// Its key for each index of its class, unless they are listed.
    pub(crate) fn keys(&self, dictionary: &Dictionary) -> impl Iterator<Item = Cow<'_, Key>> {
        let indexes = by_position(dictionary, self.class).len();
        (0..indexes).map(|position| self.key(dictionary, position))
    }

    /// Inserts into one class, with all their keys in `added`.
    #[inline]
    pub(crate) fn keyed(dictionary: &Dictionary, run: &'a [Insert<'a>]) -> Cow<'a, [Insert<'a>]> {
        let class = run[0].class;
        if run[0].added.len() == dictionary.classes()[class.0 as usize].indexes.len()
            || dictionary.has_element_index(class)
        {
            return Cow::Borrowed(run);
        }
        let keyed = |insert: &'a Insert<'a>| {
            Insert::new(dictionary, class, Cow::Borrowed(&insert.image), None)
        };
        run.iter().map(keyed).collect()
    }
}

impl Addition {
    fn encode(&self, to: &mut Writer) {
        debug_assert!(!self.operations.is_empty(), "nothing is added to record {}", self.id);
        to.u32(self.class.0);
        to.u64(self.id);
        to.u64(self.creation);
        put_count(to, self.operations.len());
        for operation in &self.operations {
            to.u32(operation.field.0);
            to.u8(match operation.operator {
                Operator::Add => 0,
                Operator::Min => 1,
                Operator::Max => 2,
            });
            to.u128(operation.operand as u128);
        }
    }
}

pub(super) fn put_count(to: &mut Writer, count: usize) {
    to.u32(u32::try_from(count).expect("bounded by MAX_WRITE_SET_BYTES"));
}
