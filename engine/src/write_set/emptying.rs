//! The part of a write set that empties classes, and its older form: a delete for each record.
//!
//! An emptied class has no changes and no additions in the same write set, but may have inserts.

use quorate_schema::Dictionary;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::decode::class;
use super::draft::put_count;
use super::{ChangeWriter, Draft, Kind, MAX_WRITE_SET_BYTES, Rekeyed, WriteSet, put_delete, stamp};
use crate::certify::{Emptying, ages};
use crate::digest::{kept_point, membership_point};
use crate::elements::Difference;
use crate::store::ClassView;
use crate::{CommitError, Footprint, Handle};

/// The length of an encoded emptying.
pub(super) const BYTES: usize = 4 + 8 + 4 + 8;

/// Far more than any class has, and little enough to be added up.
const CLASS_BYTES_MAX: u64 = 1 << 40;

pub(super) fn encode(emptied: &[Emptying], to: &mut Writer) {
    put_count(to, emptied.len());
    for Emptying { class, as_of, records, bytes } in emptied {
        to.u32(class.0);
        to.u64(*as_of);
        to.u32(u32::try_from(*records).expect("places are counted in 32 bits"));
        to.u64(*bytes);
    }
}

#[cold]
pub(super) fn decode(
    from: &mut Reader<'_>,
    dictionary: &Dictionary,
    kind: Kind,
    to: &mut WriteSet<'_>,
) -> Result<(), Malformed> {
    for _ in 0..from.count(BYTES)? {
        let class = class(from, dictionary, kind)?.id;
        let (as_of, records, bytes) = (from.u64()?, from.u32()?.into(), from.u64()?);
        if records == 0
            || bytes > CLASS_BYTES_MAX
            || kind == Kind::Replicated && as_of != to.snapshot.0
            || to.emptied.last().is_some_and(|last| last.class >= class)
        {
            return Err(from.malformed("an invalid emptying of a class"));
        }
        to.emptied.push(Emptying { class, as_of, records, bytes });
    }
    Ok(())
}

/// Passes over this part, and gives the number of its records.
pub(super) fn skip(from: &mut Reader<'_>) -> Result<usize, Malformed> {
    (0..from.count(BYTES)?).try_fold(0_usize, |records, _| {
        let (_, more, _) = (from.raw(4 + 8)?, from.u32()?, from.u64()?);
        Ok(records.saturating_add(more as usize))
    })
}

impl WriteSet<'_> {
    /// True if an encoded write set empties a class, which older releases cannot read.
    #[doc(hidden)]
    #[inline]
    pub fn has_emptying(bytes: &[u8]) -> bool {
        bytes.first() == Some(&super::VERSION_WITH_EMPTYINGS)
    }

    pub(crate) fn empties(&self, class: quorate_schema::ClassId) -> bool {
        self.emptied.binary_search_by_key(&class, |it| it.class).is_ok()
    }

    /// How many records its emptyings delete.
    pub(crate) fn emptied_records(&self) -> usize {
        self.emptied.iter().map(|it| it.records as usize).sum()
    }

    #[cold]
    pub(super) fn changes_emptied_class(&self) -> bool {
        self.changes.iter().any(|it| self.empties(it.class))
            || self.additions.iter().any(|it| self.empties(it.class))
    }

    #[cold]
    pub(super) fn add_emptyings(&self, dictionary: &Dictionary, to: &mut Footprint) {
        to.emptied.clone_from(&self.emptied);
        for emptying @ &Emptying { class, .. } in &self.emptied {
            to.ordered.push(ages::key_of(emptying.age()));
            to.memberships.push(membership_point(class));
            to.memberships.extend(dictionary.keep(class).map(|_| kept_point(class)));
            // Of two concurrent emptyings, the second always loses one of its records.
            to.ages.note(class, 1);
        }
    }

    /// The same write set with single deletes. `tables` may be newer than its snapshot: a record
    /// that differs there is a conflict, which certification finds.
    #[cold]
    pub(crate) fn with_single_deletes(
        &self,
        dictionary: &Dictionary,
        tables: quorate_store::Reader<'_>,
    ) -> Result<Vec<u8>, CommitError> {
        let (mut to, mut others) = (ChangeWriter::default(), self.changes.iter().peekable());
        let mut listed = self.listed.as_ref().map_or_else(Vec::new, |it| it.changes.clone());
        for &Emptying { class, as_of, records, .. } in &self.emptied {
            while let Some(change) = others.next_if(|it| it.class < class) {
                to.copy(&change, change.image);
            }
            let all = || ClassView::new(tables, class).created_up_to(as_of);
            if all().count() as u64 != records {
                return Err(CommitError::Conflict);
            }
            for (id, old) in all() {
                put_delete(
                    &mut to,
                    dictionary,
                    Handle { class, id, creation: old.creation },
                    old.image,
                );
                expect_to_fit(to.encoded_bytes())?;
                if dictionary.has_element_index(class) {
                    let entries = Difference::of(dictionary, class, Some(old.image), None);
                    listed.push(Rekeyed { class, at: 0, entries }); // the position is not encoded
                }
            }
        }
        others.for_each(|change| to.copy(&change, change.image));
        listed.sort_by_key(|one| one.class);

        let mut draft = Draft::nothing();
        *draft =
            WriteSet { changes: to.finish(), emptied: Vec::new(), listed: None, ..self.clone() };
        draft.list(dictionary, listed);
        draft.byte_delta = self.byte_delta;
        expect_to_fit(draft.measure())?;
        let mut bytes = draft.encode();
        stamp(&mut bytes, self.id, self.low_water);
        Ok(bytes)
    }
}

fn expect_to_fit(bytes: usize) -> Result<(), CommitError> {
    let (bytes, limit_bytes) = (bytes as u64, MAX_WRITE_SET_BYTES as u64);
    if bytes <= limit_bytes { Ok(()) } else { Err(CommitError::TooLarge { bytes, limit_bytes }) }
}
