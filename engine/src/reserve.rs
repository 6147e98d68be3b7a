//! Remedies: the writes that get a database out of being full, and so may use a reserve.
//!
//! Making room can need room: a consumer locks a job before it deletes it, and a revocation is a
//! record. So ordinary writes stop at the memory limit, and remedies a little above it. The log on
//! disk has a reserve too, which its writer opens by [`Reservations::admit_from`].
//!
//! A remedy is known by its content. So it needs no mark on the wire, and no client can claim the
//! reserve for other data. The engine knows plain deletes; the layers above add rules for their
//! own classes. No rule runs while there is room.
//!
//! [`Reservations::admit_from`]: crate::Reservations::admit_from

use std::collections::BTreeMap;

use quorate_schema::{ClassId, Dictionary, RecordRef};

use crate::{Database, WriteSet};

/// How much a write is needed, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Remedy {
    /// It adds a small record that goes with its client, such as a lock.
    Lock,
    /// It adds a small record without which no queue can be drained.
    Drain,
    /// It deletes, or adds only to bookkeeping that has a limit of its own.
    Delete,
    /// An operator's request.
    Operator,
}

/// What a write set does to one record.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Written<'a> {
    /// The name of its class.
    pub class: &'a str,
    /// True for an insert.
    pub is_new: bool,
    /// The new values; `None` for a delete. An update may show long fields that it keeps as empty.
    pub record: Option<RecordRef<'a>>,
}

/// Says which remedy a write set is, if any.
pub type RemedyRule = fn(&[Written<'_>]) -> Option<Remedy>;

/// The rules of one database, by their names.
#[derive(Default)]
pub(crate) struct Remedies(BTreeMap<&'static str, RemedyRule>);

#[doc(hidden)]
impl Database {
    /// Adds a rule, or replaces that of the same name. It runs under the writer's lock.
    pub fn add_remedies(&self, name: &'static str, rule: RemedyRule) {
        self.shared.writer.lock().remedies.0.insert(name, rule);
    }
}

impl Remedies {
    /// Which remedy a write set is. A sweep is none: it would use up the disk's reserve in seconds.
    #[cold]
    pub(crate) fn of(&self, dictionary: &Dictionary, write_set: &WriteSet<'_>) -> Option<Remedy> {
        if write_set.is_expiry {
            return None;
        }
        let WriteSet { changes, inserts, additions, byte_delta, .. } = write_set;
        let empties = !write_set.emptied.is_empty();
        let deletes = empties || changes.iter().any(|change| change.image.is_none());
        if deletes && inserts.is_empty() && *byte_delta < 0 {
            return Some(Remedy::Delete);
        }
        if empties || !additions.is_empty() || changes.is_empty() && inserts.is_empty() {
            return None;
        }
        let written = |ClassId(class), is_new, image: Option<_>| {
            let class = &dictionary.classes()[class as usize];
            let record = image.map(|image| RecordRef::new(dictionary, class, image));
            Written { class: &class.name, is_new, record }
        };
        let changed = changes.iter().map(|it| written(it.class, false, it.image));
        let new = inserts.iter().map(|it| written(it.class, true, Some(&*it.image)));
        let all: Vec<Written<'_>> = changed.chain(new).collect();
        self.0.values().filter_map(|rule| rule(&all)).max()
    }
}

impl Remedy {
    /// How far it may take the records of a database with this limit.
    pub(crate) fn limit_bytes(self, allowed_bytes: u64) -> u64 {
        match self {
            Remedy::Lock => allowed_bytes + reserve_bytes(allowed_bytes) / 8,
            // The rest is for the bookkeeping of deletes, and for operators.
            Remedy::Drain => allowed_bytes + reserve_bytes(allowed_bytes) / 8 * 5,
            Remedy::Delete | Remedy::Operator => u64::MAX,
        }
    }
}

/// How far remedies take the records beyond their limit, as a rule.
pub(crate) fn reserve_bytes(allowed_bytes: u64) -> u64 {
    (allowed_bytes / 12).max(64 << 10)
}

impl std::fmt::Debug for Written<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Written").field("class", &self.class).finish_non_exhaustive()
    }
}
