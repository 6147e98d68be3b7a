//! The engine's part of `expires` and `keep`. It reads no wall clock and starts no thread.
//!
//! ```text
//!   Database::backlogs --> Pace --> Transaction::sweep --> an ordinary commit of deletes
//!   what is due            how much   one batch
//! ```
//!
//! The layer above takes these steps, and is the [`Timekeeper`]. Commits of programs pass through
//! `waiting`, `stamps` and `pauses`, but only under a schema with a rule.

mod pace;
mod pauses;
mod stamps;
mod waiting;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_schema::{ClassDef, ClassId, Dictionary, IndexId, RecordRef, Value};
use quorate_store::{Entries, Stored};

pub use pace::{Pace, Swept};
pub(crate) use pauses::RecentSweeps;

use crate::database::Shared;
use crate::store::{ClassView, class_in};
use crate::writer::Writer;
use crate::{CommitError, Database, Index, ReadSet, Refusal, WriteSet};

/// Gives a database the time, and sweeps it. Times are nanoseconds since the Unix epoch. Local
/// classes go by the machine's clock, and the others by their cluster's.
pub trait Timekeeper: Send + Sync + 'static {
    /// The best guess of the time. No delete depends on it.
    fn now_ns(&self, is_local: bool) -> i64;

    /// The time for new records with `TTL_clock_time`. No sweep may be beyond it.
    ///
    /// # Errors
    ///
    /// The error with which the commit ends, if that time is not known.
    fn stamp_ns(&self, is_local: bool) -> Result<i64, CommitError>;

    /// A version with a rule was published. The caller holds the writer's lock.
    fn published(&self) {}

    /// This thread wants to wait for a sweep. False if it must not, or if none will come.
    fn hurry(&self, _is_local: bool) -> bool {
        false
    }

    /// True if its sweeps pause for a transaction that they have defeated. A pause goes by the real
    /// clock, so a simulation has none.
    fn gives_way(&self) -> bool {
        false
    }
}

/// What the rules of one class are going to delete.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Backlog {
    /// The class.
    pub class: ClassId,
    /// True for a local class.
    pub is_local: bool,
    /// The earliest deadline of its records, if one has any.
    pub due_ns: Option<i64>,
    /// How many records it has beyond its `keep`.
    pub surplus: u64,
    /// Its sweeps give way to a transaction that they have defeated, and would be refused.
    pub is_paused: bool,
}

impl Backlog {
    /// True if a sweep up to this time would delete a record.
    pub fn has_work(&self, until_ns: Option<i64>) -> bool {
        self.surplus > 0 || self.due_ns.is_some() && self.due_ns <= until_ns
    }

    fn lag_ms(&self, now_ns: i64) -> u64 {
        self.due_ns.map_or(0, |due_ns| now_ns.saturating_sub(due_ns).max(0) as u64 / 1_000_000)
    }
}

/// The state of expiry in one database.
#[derive(Default)]
pub(crate) struct Expiry {
    timekeeper: OnceLock<Arc<dyn Timekeeper>>,
    expired: AtomicU64,
    /// Of replicated classes, and of local ones.
    accounts: [waiting::Account; 2],
    pub(crate) pauses: pauses::Pauses,
}

#[doc(hidden)]
impl Database {
    /// Sets the timekeeper, unless there is one.
    pub fn set_timekeeper(&self, timekeeper: Arc<dyn Timekeeper>) {
        let (expiry, writer) = (&self.shared.expiry, &mut self.shared.writer.lock());
        expiry.timekeeper.get_or_init(|| timekeeper);
        // The sweeps in a log that was read are those of an earlier process.
        writer.expired = [0; 2];
        expiry.expired.store(0, Ordering::Relaxed);
        if self.dictionary().has_expiry() {
            expiry.published(writer);
        }
    }

    /// The backlog of each class with a rule, in the newest version.
    pub fn backlogs(&self) -> Vec<Backlog> {
        self.shared.backlogs()
    }
}

impl Shared {
    fn backlogs(&self) -> Vec<Backlog> {
        let version = self.newest();
        let dictionary = &*self.dictionaries.of(version.meta.dictionary).dictionary;
        let backlog = |class: &ClassDef| {
            let table = class_in(&version, class);
            let due_ns = by_deadline(dictionary, class, table).next().map(|(due_ns, _)| due_ns);
            let surplus = surplus(dictionary, class, table);
            let is_paused = self.expiry.pauses.holds(class.id);
            Backlog { class: class.id, is_local: class.local, due_ns, surplus, is_paused }
        };
        dictionary.classes().iter().filter(|it| has_rule(dictionary, it.id)).map(backlog).collect()
    }

    /// The count of expired records and the lag, as in [`Statistics`](crate::Statistics).
    pub(crate) fn expiry_figures(&self) -> (u64, u64) {
        let lag_ms = self.expiry.timekeeper.get().and_then(|time| {
            self.backlogs().iter().map(|it| it.lag_ms(time.now_ns(it.is_local))).max()
        });
        (self.expiry.expired.load(Ordering::Relaxed), lag_ms.unwrap_or(0))
    }
}

impl Expiry {
    /// Passes on the certifier's verdict on a write set, unless it is a sweep that must give way.
    /// `snapshot` is in the order of the write set's kind of classes.
    #[inline(always)]
    pub(crate) fn review(
        &self,
        verdict: Result<(), Refusal>,
        sweeps: &RecentSweeps,
        (snapshot, write_set, reads): (Index, &WriteSet<'_>, &ReadSet),
    ) -> Result<(), Refusal> {
        match verdict {
            Ok(()) => return self.pauses.admit(write_set, reads),
            Err(Refusal::Conflict) if self.timekeeper.get().is_some_and(|it| it.gives_way()) => {
                for class in sweeps.winners(snapshot, write_set, reads) {
                    self.pauses.begin(class, write_set, reads);
                }
            }
            Err(_) => {}
        }
        verdict
    }

    #[inline(never)]
    pub(crate) fn published(&self, writer: &mut Writer) {
        let [replicated, local] = std::mem::take(&mut writer.expired);
        if replicated + local > 0 {
            self.expired.fetch_add(replicated + local, Ordering::Relaxed);
        }
        let (root, local_bytes) = (writer.root(), writer.room.allowed_local_bytes());
        self.accounts[0].note(replicated, root.used_bytes, writer.allowed_bytes());
        self.accounts[1].note(local, root.used_local_bytes, local_bytes);
        if let Some(timekeeper) = self.timekeeper.get() {
            timekeeper.published();
        }
    }
}

pub(crate) fn has_rule(dictionary: &Dictionary, class: ClassId) -> bool {
    dictionary.expires(class).is_some() || dictionary.keep(class).is_some()
}

pub(crate) fn surplus(dictionary: &Dictionary, class: &ClassDef, table: ClassView<'_>) -> u64 {
    dictionary.keep(class.id).map_or(0, |keep| table.records().saturating_sub(keep.count))
}

/// The records beyond a class's `keep` with their places, the least key first.
pub(crate) fn beyond_keep<'s>(
    dictionary: &Dictionary,
    class: &ClassDef,
    table: ClassView<'s>,
) -> impl Iterator<Item = (u64, Stored<'s>)> {
    let all =
        dictionary.keep(class.id).map(|it| walk(table.ordered(position(class, it.index)), &[]));
    all.into_iter().flatten().take(surplus(dictionary, class, table) as usize)
}

/// The records that have a deadline, each after it and with its place; the earliest first.
pub(crate) fn by_deadline<'s>(
    dictionary: &Dictionary,
    class: &ClassDef,
    table: ClassView<'s>,
) -> impl Iterator<Item = (i64, (u64, Stored<'s>))> {
    dictionary.expires(class.id).into_iter().flat_map(move |rule| {
        let position = position(class, rule.index);
        let after_nulls = dictionary
            .key_from_values(&class.indexes[position], &[Value::DateTime(i64::MIN)])
            .expect("the index begins with a datetime");
        walk(table.ordered(position), &after_nulls).map_while(move |record| {
            let value = RecordRef::new(dictionary, class, record.1.image).value(rule.field);
            let Value::DateTime(at_ns) = value else { return None };
            let due_ns = i128::from(at_ns) + rule.after.as_nanos() as i128;
            Some((i64::try_from(due_ns).ok()?, record))
        })
    })
}

fn position(class: &ClassDef, index: IndexId) -> usize {
    (index.0 - class.indexes[0].id.0) as usize
}

fn walk<'s>(
    mut entries: Entries<'s>,
    from: &[u8],
) -> impl Iterator<Item = (u64, Stored<'s>)> + use<'s> {
    let mut is_there = entries.seek(from, 0, true);
    std::iter::from_fn(move || {
        let record = is_there.then(|| entries.record())?;
        is_there = entries.next();
        Some(record)
    })
}
