//! Write sets that are decoded once, for certification and for applying.
//!
//! A leader, or a standalone database on disk, certifies a write set and applies it a moment later.
//! In between [`Certified`] keeps the decoded form. It is a cache and never decides anything: the
//! decoded form is used only for the same bytes under the same dictionary. In every other case the
//! bytes of the log are decoded again.

#![allow(clippy::mem_forget, reason = "`self_cell` disarms a guard of its own this way")]

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use quorate_schema::Dictionary;
use quorate_schema::bytes::{Malformed, Reader};

use super::Applier;
use crate::database::Shared;
use crate::digest::KeyPoints;
use crate::write_set::listed_weight;
use crate::{Footprint, Index, Refusal, Reservations, Settled, Submission, Tail, WriteSet};

/// The most that [`Certified`] keeps, in encoded bytes. The decoded form of very short records
/// takes several times as much.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// The approximate fixed cost of a decoded write set, in bytes.
const OVERHEAD_BYTES: usize = 1024;

self_cell::self_cell!(
    struct Bytes {
        owner: Arc<[u8]>,
        #[not_covariant]
        dependent: WriteSet,
    }
);

/// A write set with its bytes and its footprint, made by [`Applier::decode`].
pub struct DecodedWriteSet {
    bytes: Bytes,
    footprint: Footprint,
    dictionary: Arc<Dictionary>,
    key_points: KeyPoints,
}

/// Write sets that were certified and wait to be applied, up to 16 MiB of them.
///
/// Invariants: log indexes ascend; `bytes` is the sum of the costs of the kept write sets.
#[derive(Debug, Default)]
pub struct Certified {
    kept: VecDeque<(Index, DecodedWriteSet)>,
    bytes: usize,
}

impl DecodedWriteSet {
    /// Decodes a write set under the newest applied dictionary.
    pub(crate) fn new(shared: &Shared, write_set: &Arc<[u8]>) -> Result<Self, Malformed> {
        let (dictionary, key_points) =
            (&shared.dictionaries.applied().dictionary, shared.key_points);
        let bytes =
            Bytes::try_new(Arc::clone(write_set), |bytes| WriteSet::decode(bytes, dictionary))?;
        let footprint = bytes.with_dependent(|_, set| set.footprint_in(dictionary, key_points));
        Ok(DecodedWriteSet { bytes, footprint, dictionary: Arc::clone(dictionary), key_points })
    }

    /// Its footprint, for [`Tail::observe`].
    pub fn footprint(&self) -> &Footprint {
        &self.footprint
    }

    pub(super) fn is_expiry(&self) -> bool {
        self.bytes.with_dependent(|_, write_set| write_set.is_expiry)
    }

    fn cost_bytes(&self) -> usize {
        let bytes = self.bytes.borrow_owner();
        bytes.len() + listed_weight(bytes) + OVERHEAD_BYTES
    }

    /// True if `applier` would now decode `bytes` to this write set.
    pub fn stands_for(&self, bytes: &[u8], applier: &Applier) -> bool {
        let own: &[u8] = self.bytes.borrow_owner();
        Arc::ptr_eq(&self.dictionary, applier.dictionary())
            && self.key_points == applier.database.shared.key_points
            && (std::ptr::eq(own, bytes) || own == bytes)
    }
}

impl fmt::Debug for DecodedWriteSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecodedWriteSet").field("id", &self.footprint.id).finish_non_exhaustive()
    }
}

impl Certified {
    /// Keeps the write set that is to be applied at `index`, if there is room. Write sets that were
    /// kept for this log index or later ones never got into the log, and are dropped.
    pub fn keep(&mut self, index: Index, write_set: DecodedWriteSet) {
        while self.kept.back().is_some_and(|(last, _)| *last >= index) {
            self.bytes -= self.kept.pop_back().map_or(0, |(_, dropped)| dropped.cost_bytes());
        }
        if self.bytes + write_set.cost_bytes() <= KEPT_BYTES_MAX {
            self.bytes += write_set.cost_bytes();
            self.kept.push_back((index, write_set));
        }
        self.assert_invariants();
    }

    /// How many write sets are kept.
    pub fn count(&self) -> usize {
        self.kept.len()
    }

    /// In debug builds, panics if the ends or the size break an invariant.
    fn assert_invariants(&self) {
        let (count, bytes) = (self.kept.len(), self.bytes);
        let oldest = self.kept.front().map(|(index, _)| *index);
        let newest = self.kept.back().map(|(index, _)| *index);
        debug_assert!(bytes <= KEPT_BYTES_MAX, "{bytes} bytes are kept");
        debug_assert!(bytes >= count * OVERHEAD_BYTES, "{count} write sets in {bytes} bytes");
        debug_assert!(count > 0 || bytes == 0, "{bytes} bytes without a write set");
        debug_assert!(count < 2 || oldest < newest, "write sets from {oldest:?} to {newest:?}");
    }

    /// Takes the write set for `index`, and drops older ones.
    fn take(&mut self, index: Index) -> Option<DecodedWriteSet> {
        while self.kept.front()?.0 <= index {
            let (first, write_set) = self.kept.pop_front()?;
            self.bytes -= write_set.cost_bytes();
            self.assert_invariants();
            if first == index {
                return Some(write_set);
            }
        }
        None
    }
}

impl Applier {
    /// Decodes a write set under the newest applied dictionary, as [`WriteSet::decode`] does.
    pub fn decode(&self, write_set: &Arc<[u8]>) -> Result<DecodedWriteSet, Malformed> {
        DecodedWriteSet::new(&self.database.shared, write_set)
    }

    /// [`Submission::decode`] under the newest applied dictionary, with its decoded write set.
    pub fn decode_submission(
        &self,
        from: &mut Reader<'_>,
    ) -> Result<(Submission, DecodedWriteSet), Malformed> {
        let start = from.offset();
        let bytes: Arc<[u8]> = from.bytes()?.into();
        let shifted = |error: Malformed| Malformed { offset: start + 4 + error.offset, ..error };
        let decoded = self.decode(&bytes).map_err(shifted)?;
        let rest = |_: &_, set: &WriteSet<'_>| Submission::decode_behind(set, bytes, from);
        Ok((decoded.bytes.with_dependent(rest)?, decoded))
    }

    /// [`Applier::certify_fairly`] for a submission with its `decoded` write set. If `decoded` was
    /// made from other bytes or under another dictionary, the submission is refused as a conflict.
    pub fn certify_decoded(
        &self,
        tail: &Tail,
        (submission, decoded): (&Submission, &DecodedWriteSet),
        reservations: &mut Reservations,
        now: u64,
    ) -> Result<(), Refusal> {
        if !decoded.stands_for(&submission.write_set, self) {
            return Err(Refusal::Conflict);
        }
        decoded.bytes.with_dependent(|_, write_set| {
            self.admit(tail, submission, (write_set, &decoded.footprint), reservations, now)
        })
    }

    /// [`Applier::rival`] of a submission that [`Applier::certify_decoded`] has just refused.
    pub fn rival_of_decoded(
        &self,
        tail: &Tail,
        (submission, decoded): (&Submission, &DecodedWriteSet),
    ) -> Option<Index> {
        if !decoded.stands_for(&submission.write_set, self) {
            return self.rival(tail, submission);
        }
        self.rival_of(tail, submission, &decoded.footprint)
    }

    /// [`Applier::apply`], without decoding the write set again if `certified` has it. Afterwards
    /// `certified` has nothing up to `index`.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn apply_certified(
        &self,
        index: Index,
        write_set: &[u8],
        certified: &mut Certified,
    ) -> Result<(), Malformed> {
        let kept = certified.take(index).filter(|kept| kept.stands_for(write_set, self));
        let Some(DecodedWriteSet { bytes, footprint, .. }) = kept else {
            return self.apply(index, write_set);
        };
        bytes.with_dependent(|_, set| self.apply_decoded(index, write_set, (set, &footprint)))
    }

    /// [`Applier::apply_batch`], with `certified` as in [`Applier::apply_certified`].
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn apply_certified_batch(
        &self,
        index: Index,
        write_set: Option<&[u8]>,
        settled: &[Settled],
        certified: &mut Certified,
    ) -> Result<(), Malformed> {
        let fits = |kept: &DecodedWriteSet| write_set.is_some_and(|set| kept.stands_for(set, self));
        let Some(DecodedWriteSet { bytes, footprint, .. }) = certified.take(index).filter(fits)
        else {
            return self.apply_batch(index, write_set, settled);
        };
        bytes.with_dependent(|bytes, set| {
            self.apply_decoded_batch(index, bytes, Some((set, &footprint)), settled)
        })
    }
}
