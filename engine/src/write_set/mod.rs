//! The write set: everything one transaction changed, in the one form that certification reads,
//! the log stores, the network carries and every node applies.
//!
//! ```text
//! header        version, kind, isolation, id, low water, snapshot, byte delta
//! emptyings     only if it has any, in order of class: see `emptying`
//! dependencies  points of the targets of references newly stored, and their ages
//! changes       in order of (class, id), each record once: see `changes`
//!                 update: creation, the new image, the index keys it gives up
//!                 patch:  an update with a slim image, and the fields that it keeps
//!                 delete: creation, all its index keys
//! inserts       class and image, numbered from 0; images name each other by these numbers
//! additions     in order of (class, id), none of them among the changes: creation, and the
//!               operations on integer fields, which apply to the values at that time
//! counters      only with early autoids, in order of class: see `counter`
//! listed keys   only for classes with an index by element: see `listed`
//! ```
//!
//! Images are canonical, and whole except in a patch (see `kept`). Removed keys are carried,
//! because the certifier needs them and must not look into the store. New keys are derived from the
//! images, so they cannot contradict them. Numbers that only the applier knows (record ids,
//! creation indexes, autoids) are patches in images and keys.
//!
//! [`WriteSet::decode`] never panics on hostile bytes, and refuses a write set that is invalid in
//! itself. `store::apply` refuses a write set that contradicts the database.
//!
//! No data leaves the node before the commit. Later changes of a record replace earlier ones,
//! certification needs the write set whole, and a leader would otherwise hold data that may never
//! commit.

mod changes;
mod counter;
mod decode;
mod draft;
mod effects;
mod effort;
mod emptying;
pub(crate) mod kept;
mod listed;
mod operation;
mod submission;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use quorate_schema::bytes::Malformed;
use quorate_schema::{ClassId, Dictionary, IndexDef, IndexKind, Key, Patch};

use crate::certify::{Ages, Emptying, key_prefix};
use crate::digest::{KeyPoints, kept_point, membership_point, record_point};
use crate::elements::by_position;
use crate::{Footprint, Index, Isolation, TransactionId};

pub(crate) use changes::{
    Change, ChangeWriter, Changes, Removed, plain_at, plain_image_mut, put_delete, put_plain,
};
pub(crate) use counter::{AUTOID_MAX, Counter, RESERVED_MAX};
pub(crate) use draft::{Draft, stamp};
pub use effects::Effect;
pub(crate) use effort::changed_records;
pub use effort::effort_us;
pub(crate) use listed::{Listed, Rekeyed, listed_weight};
pub(crate) use operation::{Operation, Operator, operated, refusal};
pub(crate) use submission::MAX_READS_BYTES;
pub use submission::Submission;

/// The largest write set, in bytes: 128 MiB, twice the largest record.
pub const MAX_WRITE_SET_BYTES: usize = 128 << 20;

/// The decoder makes the keys of this many inserts at most. The keys of a short record take several
/// times its bytes, so those of a larger write set are made when they are needed, this many at a
/// time: see [`Insert::keyed`].
pub(crate) const KEYED_INSERTS_MAX: usize = 4096;

/// The version of the encoding.
const VERSION: u8 = 2;

/// The version of a write set with a patch, which the first release cannot read.
const VERSION_WITH_PATCHES: u8 = 3;

/// The version of a write set with counters, which the first two releases cannot read.
const VERSION_WITH_COUNTERS: u8 = 4;

/// The version of a write set that empties a class, which the first four releases cannot read.
const VERSION_WITH_EMPTYINGS: u8 = 5;

/// The oldest version that can hold a write set, so that older releases read as many as possible.
fn version(write_set: &WriteSet<'_>) -> u8 {
    match write_set.counters[..] {
        _ if !write_set.emptied.is_empty() => VERSION_WITH_EMPTYINGS,
        [_, ..] => VERSION_WITH_COUNTERS,
        [] if write_set.changes.totals.has_patches => VERSION_WITH_PATCHES,
        [] => VERSION,
    }
}

/// Whether a write set is on replicated or on local classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Replicated,
    Local,
}

/// The flag in the byte of the kind that marks the write set of a sweep.
const EXPIRY: u8 = 2;

/// A decoded write set. It borrows the bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteSet<'a> {
    pub(crate) id: TransactionId,
    pub(crate) low_water: u64,
    pub(crate) snapshot: Index,
    pub(crate) isolation: Isolation,
    /// A sweep made it, so it only deletes.
    pub(crate) is_expiry: bool,
    pub(crate) byte_delta: i64,
    /// In order of class, each once.
    pub(crate) emptied: Vec<Emptying>,
    pub(crate) dependencies: Vec<u64>,
    pub(crate) changes: Changes<'a>,
    pub(crate) inserts: Inserts<'a>,
    /// In order of (class, id), each once, none among the changes.
    pub(crate) additions: Vec<Addition>,
    /// In order of class, each once.
    pub(crate) counters: Vec<Counter>,
    /// The entries of the classes whose changes and inserts have no keys themselves.
    pub(crate) listed: Option<Arc<Listed>>,
    /// How long its encoding is.
    pub(crate) encoded_bytes: u64,
    /// The length of all keys that its inserts lack.
    pub(crate) unmade_key_bytes: u64,
    /// This process made it from the current state, so it needs no second check.
    pub(crate) is_own: bool,
}

/// A new record.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Insert<'a> {
    pub(crate) class: ClassId,
    pub(crate) image: Cow<'a, [u8]>,
    pub(crate) patches: Vec<Patch>,
    /// One for each index of the class, or none: see [`KEYED_INSERTS_MAX`].
    pub(crate) added: Cow<'a, [Key]>,
}

/// New records. A single one, as most write sets have, needs no allocation.
#[derive(Clone, Debug)]
pub(crate) enum Inserts<'a> {
    One(Insert<'a>),
    Many(Vec<Insert<'a>>),
}

impl<'a> Deref for Inserts<'a> {
    type Target = [Insert<'a>];

    fn deref(&self) -> &[Insert<'a>] {
        match self {
            Inserts::One(insert) => std::slice::from_ref(insert),
            Inserts::Many(inserts) => inserts,
        }
    }
}

impl DerefMut for Inserts<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Inserts::One(insert) => std::slice::from_mut(insert),
            Inserts::Many(inserts) => inserts,
        }
    }
}

impl PartialEq for Inserts<'_> {
    fn eq(&self, other: &Inserts<'_>) -> bool {
        **self == **other
    }
}

/// The operations on the integers of one committed record.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Addition {
    pub(crate) class: ClassId,
    pub(crate) id: u64,
    pub(crate) creation: u64,
    /// At least one, on fields that have no [`refusal`].
    pub(crate) operations: Vec<Operation>,
}

impl<'a> WriteSet<'a> {
    /// Reads the write set of a transaction on replicated classes.
    ///
    /// Never panics: images, keys, order and numbers are checked, and lengths are checked before
    /// anything is allocated.
    pub fn decode(bytes: &'a [u8], dictionary: &Dictionary) -> Result<WriteSet<'a>, Malformed> {
        decode::decode(bytes, dictionary, Kind::Replicated)
    }

    pub(crate) fn decode_local(
        bytes: &'a [u8],
        dictionary: &Dictionary,
    ) -> Result<WriteSet<'a>, Malformed> {
        decode::decode(bytes, dictionary, Kind::Local)
    }

    /// The id of an encoded write set, from its header alone. The rest is checked when it is
    /// applied.
    pub fn peek_id(bytes: &[u8]) -> Result<TransactionId, Malformed> {
        decode::peek_id(bytes)
    }

    /// Bytes from which [`WriteSet::peek_id`] reads `id`. They change nothing, so
    /// [`WriteSet::decode`] refuses them: they are a placeholder for a write set that is gone.
    pub fn name_only(id: TransactionId) -> Vec<u8> {
        let mut bytes = Draft::nothing().encode();
        stamp(&mut bytes, id, 0);
        bytes
    }

    /// The id of its transaction.
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// Sequences of its origin below this are settled.
    pub fn low_water(&self) -> u64 {
        self.low_water
    }

    /// The log index of the transaction's snapshot.
    pub fn snapshot(&self) -> Index {
        self.snapshot
    }

    /// The isolation the transaction asked for.
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// How many records it inserts, updates, deletes or adds to. An emptied class counts as one.
    pub fn operation_count(&self) -> usize {
        self.changes.len() + self.inserts.len() + self.additions.len() + self.emptied.len()
    }

    /// True if it inserts, updates, deletes or adds to a record of this class.
    pub(crate) fn writes(&self, class: ClassId) -> bool {
        self.changes.iter().any(|change| change.class == class)
            || self.inserts.iter().any(|insert| insert.class == class)
            || self.additions.iter().any(|addition| addition.class == class)
            || self.empties(class)
    }

    /// Roughly the memory that it takes.
    pub(crate) fn growth_bytes(&self) -> u64 {
        // A hostile delta must not overflow a sum.
        self.encoded_bytes.max(self.byte_delta.clamp(0, 1 << 40).unsigned_abs())
    }

    /// True if it reserves autoids. It does nothing else then.
    pub(crate) fn is_reservation(&self) -> bool {
        self.counters.iter().any(|counter| counter.reserved > 0)
    }

    /// Its footprint, for the certifier of a cluster's node.
    pub fn footprint(&self, dictionary: &Dictionary) -> Footprint {
        self.footprint_in(dictionary, KeyPoints::Frozen)
    }

    /// Its footprint, for a certifier that derives points from keys as `points` says.
    pub(crate) fn footprint_in(&self, dictionary: &Dictionary, points: KeyPoints) -> Footprint {
        let keys = 2 * (self.changes.totals.removed_keys + self.inserts.len());
        let mut footprint = Footprint {
            id: self.id,
            low_water: self.low_water,
            points: Vec::with_capacity(self.changes.len() + keys),
            memberships: Vec::new(),
            ordered: Vec::with_capacity(keys),
            dependencies: self.dependencies.to_vec(),
            adders: Vec::with_capacity(self.additions.len()),
            byte_delta: self.byte_delta,
            ages: Ages::default(),
            emptied: Vec::new(),
            growth_bytes: self.growth_bytes(),
        };
        let mut shrunk = None;
        for change in self.changes.iter() {
            let indexes = &dictionary.classes()[change.class.0 as usize].indexes;
            footprint.points.push(record_point(change.class, change.id));
            footprint.ages.note(change.class, change.creation);
            if change.image.is_none() && shrunk.replace(change.class) != Some(change.class) {
                footprint.memberships.push(membership_point(change.class));
            }
            for removed in change.removed() {
                let index = &indexes[removed.position];
                add_key(&mut footprint, dictionary, points, index, removed.key, removed.has_null);
                if let Some(key) = change.new_key(dictionary, removed) {
                    add_new_key(&mut footprint, dictionary, points, index, &key);
                }
            }
        }
        for run in self.inserts.chunk_by(|a, b| a.class == b.class) {
            footprint.memberships.push(membership_point(run[0].class));
            let indexes = by_position(dictionary, run[0].class);
            for insert in run {
                for (position, index) in indexes.iter().enumerate() {
                    add_new_key(
                        &mut footprint,
                        dictionary,
                        points,
                        index,
                        &insert.key(dictionary, position),
                    );
                }
            }
        }
        for addition in self.additions.iter() {
            footprint.adders.push(record_point(addition.class, addition.id));
            footprint.ages.note(addition.class, addition.creation);
        }
        if !self.emptied.is_empty() {
            self.add_emptyings(dictionary, &mut footprint);
        }
        if let Some(listed) = &self.listed {
            listed.add_to(&mut footprint, dictionary, points);
        }
        if dictionary.has_expiry() {
            self.add_kept_points(dictionary, &mut footprint);
        }
        footprint.memberships.sort_unstable();
        footprint.memberships.dedup();
        footprint
    }

    #[inline(never)]
    fn add_kept_points(&self, dictionary: &Dictionary, footprint: &mut Footprint) {
        let mut noted = None;
        for change in self.changes.iter() {
            let keep = dictionary.keep(change.class).filter(|_| noted != Some(change.class));
            let Some(keep) = keep else { continue };
            let indexes = &dictionary.classes()[change.class.0 as usize].indexes;
            let is_lowered = |old: Removed<'_>| {
                indexes[old.position].id == keep.index
                    && change.new_key(dictionary, old).is_some_and(|new| is_lowered(old.key, &new))
            };
            if change.image.is_none() || change.removed().any(is_lowered) {
                footprint.memberships.push(kept_point(change.class));
                noted = Some(change.class);
            }
        }
    }
}

/// True if a record may move towards the end of its index where `keep` deletes.
fn is_lowered(old: &[u8], new: &Key) -> bool {
    *new.bytes < *old || !new.patches.is_empty()
}

fn add_key(
    footprint: &mut Footprint,
    dictionary: &Dictionary,
    points: KeyPoints,
    index: &IndexDef,
    key: &[u8],
    has_null: bool,
) {
    if index.unique && !has_null {
        footprint.points.push(points.point(index.id, key));
        if index.kind == IndexKind::Hash {
            return; // a lookup of such a key reads the point, not a range
        }
    } else if dictionary.key_suffix(index).is_some() {
        return footprint.add_suffixed(dictionary, index, key);
    }
    footprint.ordered.push((index.id, key_prefix(key)));
}

/// A key that awaits patches is not known yet. No other transaction can have the same key, since
/// its number is new, but a range may contain it: such ranges read the membership of the class.
/// A pending autoid in a suffix needs none of that: see `certify::suffixes`.
fn add_new_key(
    footprint: &mut Footprint,
    dictionary: &Dictionary,
    points: KeyPoints,
    index: &IndexDef,
    key: &Key,
) {
    let is_in_suffix = |patch: &Patch| {
        dictionary.has_key_suffixes()
            && patch.offset as usize >= dictionary.split_key(index, &key.bytes).0.len()
    };
    if key.patches.iter().all(is_in_suffix) {
        add_key(footprint, dictionary, points, index, &key.bytes, key.has_null);
    } else {
        footprint.memberships.push(membership_point(index.class));
    }
}
