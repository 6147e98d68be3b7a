//! A worker's commit as bytes, and the numbers of its new records on their way back.

use std::borrow::Cow;
use std::ops::Range;

use quorate_schema::ClassId;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::store::Given;
use crate::transaction::RetryHistory;
use crate::write_set::Kind;
use crate::{Index, ReadSet};

/// A transaction that asks its owner to be certified.
pub(crate) struct Parcel<'a> {
    pub(crate) kind: Kind,
    /// These three are of its snapshot; the log index is in the write set.
    pub(crate) lineage: u64,
    pub(crate) dictionary: u128,
    pub(crate) local_index: Index,
    pub(crate) retries: RetryHistory,
    pub(crate) reads: Cow<'a, ReadSet>,
    pub(crate) local_reads: Cow<'a, ReadSet>,
    /// Without an id.
    pub(crate) write_set: &'a [u8],
}

impl<'a> Parcel<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let reads_bytes = self.reads.encoded_bytes() + self.local_reads.encoded_bytes();
        let mut to = Writer::with_capacity(64 + reads_bytes + self.write_set.len());
        to.u8(u8::from(self.kind == Kind::Local));
        to.u64(self.lineage);
        to.u128(self.dictionary);
        to.u64(self.local_index.0);
        to.u16(self.retries.attempts);
        to.u64(self.retries.series);
        self.reads.encode(&mut to);
        self.local_reads.encode(&mut to);
        to.bytes(self.write_set);
        to.finish()
    }

    /// Moves an encoded parcel without local reads to another lineage, whose local records have
    /// their own count.
    pub(super) fn set_lineage(encoded: &mut [u8], lineage: u64) {
        const LINEAGE: Range<usize> = 1..9;
        const LOCAL_INDEX: Range<usize> = 25..33;
        let mut to = Writer::new();
        to.u64(lineage);
        encoded[LINEAGE].copy_from_slice(to.as_slice());
        encoded[LOCAL_INDEX].fill(0);
    }

    pub(super) fn decode(bytes: &'a [u8]) -> Result<Parcel<'a>, Malformed> {
        let mut from = Reader::new(bytes);
        let parcel = Parcel {
            kind: if from.u8()? == 0 { Kind::Replicated } else { Kind::Local },
            lineage: from.u64()?,
            dictionary: from.u128()?,
            local_index: Index(from.u64()?),
            retries: RetryHistory { attempts: from.u16()?, series: from.u64()? },
            reads: Cow::Owned(ReadSet::decode(&mut from)?),
            local_reads: Cow::Owned(ReadSet::decode(&mut from)?),
            write_set: from.bytes()?,
        };
        from.finish().map(|()| parcel)
    }
}

pub(super) fn encode_given(all: &[Given]) -> Vec<u8> {
    let mut to = Writer::with_capacity(size_of_val(all));
    for Given { class, id, creation, autoid } in all {
        to.u32(class.0);
        to.u64(*id);
        to.u64(*creation);
        to.u8(autoid.is_some().into());
        autoid.iter().for_each(|autoid| to.u64(*autoid));
    }
    to.finish()
}

pub(super) fn decode_given(bytes: &[u8]) -> Result<Vec<Given>, Malformed> {
    let (mut from, mut all) = (Reader::new(bytes), Vec::new());
    while from.remaining() > 0 {
        let (class, id, creation) = (ClassId(from.u32()?), from.u64()?, from.u64()?);
        let autoid = (from.u8()? != 0).then(|| from.u64()).transpose()?;
        all.push(Given { class, id, creation, autoid });
    }
    Ok(all)
}
