//! The digests of large records, which are computed when the state hash is asked for.
//!
//! A record's digest covers its whole image, and all releases must agree on it. So that an update
//! of a small field does not hash a large record twice, the writer remembers the digest of each
//! large record, and leaves the most recently written records out of the sum until the hash is
//! needed. The free places that an emptying leaves below its survivors are deferred too: they can
//! be as many as the class had records.
//!
//! Invariants: a record is in at most one of `known` and `unhashed`, and then it is live and large;
//! the root's digest lacks exactly the digests of the records in `unhashed`, and of `places`.

use std::collections::{HashMap, VecDeque};

use quorate_schema::ClassId;
use quorate_store::Reader;

use super::{ClassView, Tallies};
use crate::digest::{free_digest, record_digest};

/// Hashing a shorter image takes less than a microsecond.
pub(super) const LARGE_BYTES: usize = 16 << 10;

/// Bounds on the work left for a call that needs the state hash: about two milliseconds.
const UNHASHED_MAX: usize = 512;
const UNHASHED_MAX_BYTES: usize = 32 << 20;

/// A replicated record, by its class and id.
pub(crate) type RecordId = (ClassId, u64);

/// The known and the deferred digests of the large replicated records.
#[derive(Debug, Default)]
pub(crate) struct LargeDigests {
    known: HashMap<RecordId, u128>,
    /// The deferred records with the lengths of their images, oldest write first.
    unhashed: VecDeque<(RecordId, usize)>,
    unhashed_bytes: usize,
    places: Vec<Places>,
    /// `unhashed` or `places` have changed since the last [`LargeDigests::take_news`].
    has_news: bool,
}

/// The terms of a free list in which each position below `count` has the place one above it.
#[derive(Clone, Copy, Debug)]
struct Places {
    class: ClassId,
    count: u64,
}

impl Places {
    /// The sum of the terms from a position on.
    fn digest_from(self, first: u64) -> u128 {
        let terms = (first..self.count).map(|at| free_digest(self.class, at, at + 1));
        terms.fold(0, u128::wrapping_add)
    }
}

/// The terms that the digest of a root lacks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unhashed {
    records: Vec<RecordId>,
    places: Vec<Places>,
}

impl Unhashed {
    /// Their sum, given the tables of that root.
    pub(crate) fn digest(&self, tables: Reader<'_>) -> u128 {
        let records = self.records.iter().map(|record| digest_of(*record, tables));
        records.chain(self.places.iter().map(|it| it.digest_from(0))).fold(0, u128::wrapping_add)
    }
}

/// The large records that one write set removed or replaced, and the large records that it wrote.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    pub(super) gone: Vec<RecordId>,
    pub(super) written: Vec<(RecordId, usize)>,
}

impl LargeDigests {
    /// The share of a large record in the root's digest, if that is known without hashing.
    pub(super) fn share(&self, record: RecordId) -> Option<u128> {
        let unhashed = || self.position(record).map(|_| 0);
        self.known.get(&record).copied().or_else(unhashed)
    }

    /// Panics if the sizes or the newest unhashed record break an invariant of the module.
    pub(crate) fn assert_invariants(&self) {
        let (count, bytes) = (self.unhashed.len(), self.unhashed_bytes);
        assert!(count <= UNHASHED_MAX, "{count} records are unhashed");
        assert!(bytes <= UNHASHED_MAX_BYTES, "{bytes} bytes are unhashed");
        assert!(bytes >= count * LARGE_BYTES, "{count} large records in {bytes} bytes");
        match self.unhashed.back() {
            Some((record, _)) => assert!(!self.known.contains_key(record), "{record:?} is hashed"),
            None => assert_eq!(bytes, 0, "unhashed bytes without a record"),
        }
    }

    fn position(&self, record: RecordId) -> Option<usize> {
        self.unhashed.iter().rposition(|(other, _)| *other == record)
    }

    /// Notes a write set that is applied to `tables`. Gives an amount to add to the root's digest,
    /// and adds it to `tallies`.
    #[inline(never)]
    pub(crate) fn note(
        &mut self,
        touched: Touched,
        tables: Reader<'_>,
        tallies: &mut Tallies,
    ) -> u128 {
        let mut left = Vec::new();
        for record in touched.gone {
            self.known.remove(&record);
            if let Some((_, bytes)) = self.position(record).and_then(|at| self.unhashed.remove(at))
            {
                self.unhashed_bytes -= bytes;
                left.push(record);
            }
        }
        for (record, bytes) in &touched.written {
            debug_assert!(*bytes >= LARGE_BYTES, "{record:?} has only {bytes} bytes");
            debug_assert!(!self.known.contains_key(record), "{record:?} keeps its old digest");
        }
        self.has_news |= !touched.written.iter().map(|(record, _)| record).eq(&left);
        self.unhashed_bytes += touched.written.iter().map(|(_, bytes)| bytes).sum::<usize>();
        self.unhashed.extend(touched.written);
        self.hash_beyond(UNHASHED_MAX, tables, tallies)
    }

    /// Notes that a class was emptied, and that so many free places are left out of its digest. It
    /// comes before [`LargeDigests::note`] of the same write set.
    #[cold]
    pub(crate) fn note_emptying(&mut self, class: ClassId, free_places: u64) {
        self.known.retain(|(of, _), _| *of != class);
        self.unhashed.retain(|((of, _), _)| *of != class);
        self.unhashed_bytes = self.unhashed.iter().map(|(_, bytes)| bytes).sum();
        self.places.retain(|places| places.class != class);
        self.places.extend((free_places > 0).then_some(Places { class, count: free_places }));
        self.has_news = true;
    }

    /// True if [`LargeDigests::hash_places`] has work.
    #[inline(always)]
    pub(crate) fn has_places(&self) -> bool {
        !self.places.is_empty()
    }

    /// Hashes up to `most` free places. Otherwise as [`LargeDigests::note`].
    pub(crate) fn hash_places(&mut self, mut most: u64, tallies: &mut Tallies) -> u128 {
        let mut sum = 0_u128;
        for places in &mut self.places {
            let count = most.min(places.count);
            let digest = places.digest_from(places.count - count);
            places.count -= count;
            most -= count;
            tallies.add(places.class, 0, digest);
            sum = sum.wrapping_add(digest);
            self.has_news = true;
        }
        self.places.retain(|places| places.count > 0);
        sum
    }

    /// Hashes all that was deferred. Otherwise as [`LargeDigests::note`].
    pub(crate) fn settle(&mut self, tables: Reader<'_>, tallies: &mut Tallies) -> u128 {
        self.hash_beyond(0, tables, tallies).wrapping_add(self.hash_places(u64::MAX, tallies))
    }

    fn hash_beyond(&mut self, most: usize, tables: Reader<'_>, tallies: &mut Tallies) -> u128 {
        let mut sum = 0_u128;
        while self.unhashed.len() > most || self.unhashed_bytes > UNHASHED_MAX_BYTES {
            let (record, bytes) = self.unhashed.pop_front().expect("the bytes are of some record");
            let digest = digest_of(record, tables);
            assert!(self.known.insert(record, digest).is_none(), "{record:?} was hashed before");
            (self.unhashed_bytes, self.has_news) = (self.unhashed_bytes - bytes, true);
            tallies.add(record.0, 0, digest);
            sum = sum.wrapping_add(digest);
        }
        sum
    }

    /// Forgets all records: the tables and the root were replaced.
    pub(crate) fn clear(&mut self) {
        *self = LargeDigests { has_news: true, ..LargeDigests::default() };
    }

    /// The deferred terms, if they have changed since the last call.
    #[inline]
    pub(crate) fn take_news(&mut self) -> Option<Unhashed> {
        std::mem::take(&mut self.has_news).then(|| Unhashed {
            records: self.unhashed.iter().map(|(record, _)| *record).collect(),
            places: self.places.clone(),
        })
    }
}

/// The digest of a live record.
pub(crate) fn digest_of((class, id): RecordId, tables: Reader<'_>) -> u128 {
    let record = ClassView::new(tables, class).place(id).expect("an unhashed record is live");
    record_digest(class, id, record.creation, record.image)
}
