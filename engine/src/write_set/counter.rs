//! The part of a write set that moves the counters of autoids.
//!
//! A write set whose new records have their autoids already raises each class's counter above
//! them. A *reservation* has one counter and nothing else: it skips a block of numbers, which then
//! belong to its origin.

use std::collections::BTreeMap;

use quorate_schema::bytes::Writer;
use quorate_schema::{ClassId, Dictionary, PatchWhat, RecordRef};

use super::Insert;

/// The greatest autoid that a program can give: the greatest integer of SQL. The counter can go on
/// from there for longer than any database lives.
pub(crate) const AUTOID_MAX: u64 = i64::MAX as u64;

/// The most numbers of one reservation.
pub(crate) const RESERVED_MAX: u64 = 1 << 24;

/// The counter becomes at least `least`, and then grows by `reserved`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Counter {
    pub(crate) class: ClassId,
    pub(crate) least: u64,
    pub(crate) reserved: u64,
}

impl Counter {
    /// The length of its encoding.
    pub(super) const BYTES: usize = 4 + 8 + 8;

    /// The greatest `least`: far enough above [`AUTOID_MAX`] for all numbers that follow it.
    pub(super) const LEAST_MAX: u64 = AUTOID_MAX + (1 << 62);

    /// The counters just beyond the autoids that these new records have, in order of class.
    pub(crate) fn beyond(dictionary: &Dictionary, inserts: &[Insert<'_>]) -> Vec<Counter> {
        let mut greatest = BTreeMap::new();
        for insert in inserts {
            if let Some(autoid) = insert.autoid(dictionary) {
                let known = greatest.entry(insert.class).or_insert(autoid);
                *known = autoid.max(*known);
            }
        }
        let counter = |(class, autoid): (_, u64)| Counter { class, least: autoid + 1, reserved: 0 };
        greatest.into_iter().map(counter).collect()
    }

    pub(super) fn encode(&self, to: &mut Writer) {
        to.u32(self.class.0);
        to.u64(self.least);
        to.u64(self.reserved);
    }
}

impl Insert<'_> {
    /// The autoid that the new record has already.
    pub(crate) fn autoid(&self, dictionary: &Dictionary) -> Option<u64> {
        let class = &dictionary.classes()[self.class.0 as usize];
        let field = class.autoid?;
        if self.patches.iter().any(|patch| patch.what == PatchWhat::Autoid) {
            return None;
        }
        RecordRef::new(dictionary, class, &self.image).unsigned(field)
    }
}
