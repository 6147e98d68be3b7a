//! A submission: the write set, with the data that certification needs and the log does not.

use std::iter::repeat_n;
use std::sync::Arc;

use quorate_schema::Dictionary;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::WriteSet;
use crate::{Index, Isolation, ReadSet, TransactionId};

/// The most bytes of reads that travel with a write set: 32 MiB, four million points.
pub(crate) const MAX_READS_BYTES: usize = 32 << 20;

/// A transaction on replicated classes that asks to be certified.
///
/// Invariant: id, low water, snapshot and isolation equal the header of the write set. The
/// exception is the empty write set of a batch that only read, which is never sent.
#[derive(Clone, Debug)]
pub struct Submission {
    /// The transaction's permanent id.
    pub id: TransactionId,
    /// Sequences of its origin below this are settled and may be forgotten.
    pub low_water: u64,
    /// The log index of its snapshot.
    pub snapshot: Index,
    /// The isolation it asks for.
    pub isolation: Isolation,
    /// The bytes of its [`WriteSet`], as the log stores them.
    pub write_set: Arc<[u8]>,
    /// Its reads, if it is serializable. They never enter the log.
    pub reads: ReadSet,
    /// How often `transact` has run it before and lost. This does not enter the log either.
    pub attempts: u16,
    /// The run of `transact` it belongs to, by its number at the origin; 0 if it will not run
    /// again. Older releases also give 0 to a first attempt.
    pub series: u64,
}

impl Submission {
    /// Appends its wire form.
    pub fn encode(&self, to: &mut Writer) {
        to.bytes(&self.write_set);
        self.encode_behind(to);
    }

    /// Its wire form, for which the write set is copied only once.
    pub fn encoded(&self) -> Arc<[u8]> {
        let length = u32::try_from(self.write_set.len()).expect("limited by MAX_WRITE_SET_BYTES");
        let mut behind = Writer::with_capacity(self.reads.encoded_bytes() + 2 + 8);
        self.encode_behind(&mut behind);
        let parts = [&length.to_le_bytes(), &*self.write_set, behind.as_slice()];
        let mut all: Arc<[u8]> = repeat_n(0, parts.iter().map(|part| part.len()).sum()).collect();
        let mut rest = Arc::get_mut(&mut all).expect("it was just made");
        for part in parts {
            rest.split_off_mut(..part.len()).expect("they were counted").copy_from_slice(part);
        }
        all
    }

    fn encode_behind(&self, to: &mut Writer) {
        self.reads.encode(to);
        to.u16(self.attempts);
        to.u64(self.series);
    }

    /// The log index of its snapshot, from its wire form alone, for a reader with another
    /// dictionary.
    pub fn peek_snapshot(from: &mut Reader<'_>) -> Result<Index, Malformed> {
        super::decode::peek_snapshot(from.bytes()?)
    }

    /// Decodes the output of [`Submission::encode`]. Never panics: the write set is checked as by
    /// [`WriteSet::decode`].
    pub fn decode(from: &mut Reader<'_>, dictionary: &Dictionary) -> Result<Self, Malformed> {
        let start = from.offset();
        let write_set = from.bytes()?;
        let view = WriteSet::decode(write_set, dictionary)
            .map_err(|error| Malformed { offset: start + 4 + error.offset, ..error })?;
        Self::decode_behind(&view, write_set.into(), from)
    }

    /// Reads the part after the write set; `view` is that write set, decoded.
    pub(crate) fn decode_behind(
        view: &WriteSet<'_>,
        write_set: Arc<[u8]>,
        from: &mut Reader<'_>,
    ) -> Result<Self, Malformed> {
        debug_assert_eq!(
            view.encoded_bytes,
            write_set.len() as u64,
            "the view of another write set"
        );
        let (id, low_water, snapshot, isolation) =
            (view.id, view.low_water, view.snapshot, view.isolation);
        let reads_start = from.offset();
        let reads = ReadSet::decode(from)?;
        if from.offset() - reads_start > MAX_READS_BYTES {
            return Err(from.malformed("more reads than a commit may carry"));
        }
        if isolation == Isolation::Snapshot && !reads.is_empty() {
            return Err(from.malformed("reads of a transaction that is not serializable"));
        }
        let (attempts, series) = (from.u16()?, from.u64()?);
        Ok(Submission { id, low_water, snapshot, isolation, write_set, reads, attempts, series })
    }
}
