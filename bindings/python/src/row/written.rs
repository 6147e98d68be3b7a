//! The current state of the records that a transaction wrote, which keeps its rows consistent.
//!
//! A row reads its fields from its own copy of the record. A program may have several rows of one
//! record, and a write through one of them has to show in all. So the records are divided into
//! groups, and each group counts its writes. A row remembers the count at which its copy was
//! current, and looks here for a newer copy only when the group's count has advanced.
//!
//! A newer copy is kept only while the group has another row that could need it. So a loop that
//! changes a million records leaves nothing here.
//!
//! Invariant: under the lock of `records`, a record is there as its newest write left it, or its
//! group had no row but the writer's at that write. A row that is made at the same time sees the
//! write in the count, because it joins the group before it compares.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use pyo3::prelude::*;
use quorate::forks::locks::Mutex;
use quorate::schema::ClassId;
use quorate::{Handle, MultiplyHasher};

use crate::errors::OrRaise;
use crate::transaction::Transaction;

/// Enough groups that a row held during a loop seldom shares one with the record being written.
const GROUPS: usize = 16;

/// See the module.
pub(crate) struct Written {
    groups: [Group; GROUPS],
    records: Mutex<HashMap<Handle, Newest, BuildHasherDefault<MultiplyHasher>>>,
    /// False while `records` is empty.
    has_records: AtomicBool,
}

/// A record as the newest write left it.
#[derive(Clone)]
pub(super) enum Newest {
    Is(Arc<[u8]>),
    Deleted,
}

#[derive(Default)]
struct Group {
    /// The number of writes. A row would miss one only after exactly 2^32 writes without a look.
    writes: AtomicU32,
    rows: AtomicU32,
}

impl Default for Written {
    fn default() -> Written {
        let groups = std::array::from_fn(|_| Group::default());
        Written { groups, records: Mutex::default(), has_records: AtomicBool::new(false) }
    }
}

impl Written {
    /// The number of writes to this record's group.
    #[inline]
    pub(crate) fn count(&self, record: Handle) -> u32 {
        self.group(record).writes.load(Ordering::SeqCst)
    }

    #[inline]
    fn group(&self, record: Handle) -> &Group {
        &self.groups[group_of(record)]
    }

    /// Records the result of a write, with no image for a delete, and returns the new count. The
    /// row that wrote must be in the group.
    pub(super) fn note(&self, record: Handle, image: Option<&Arc<[u8]>>) -> u32 {
        let group = self.group(record);
        // References to a new record that is deleted again are looked up here.
        let is_wanted =
            || group.rows.load(Ordering::SeqCst) > 1 || image.is_none() && record.is_provisional();
        let is_alone = !cfg!(Py_GIL_DISABLED); // no other thread comes in between
        if is_alone && !self.has_records.load(Ordering::Relaxed) && !is_wanted() {
            return add(&group.writes, 1);
        }
        let mut records = self.records.lock();
        let count = add(&group.writes, 1);
        if is_wanted() {
            let newest = image.map_or(Newest::Deleted, |image| Newest::Is(Arc::clone(image)));
            records.insert(record, newest);
        } else if !records.is_empty() {
            records.remove(&record);
        }
        self.has_records.store(!records.is_empty(), Ordering::Relaxed);
        count
    }

    /// Records the delete of all committed records of a class.
    pub(crate) fn note_emptied(&self, class: ClassId) {
        let mut records = self.records.lock();
        records.insert(all_of(class), Newest::Deleted);
        self.has_records.store(true, Ordering::Relaxed);
        for group in &self.groups {
            add(&group.writes, 1);
        }
    }

    /// A record's newest state, and the count at which it is current. The state is `None` if the
    /// record's rows are up to date.
    pub(super) fn newest(&self, record: Handle) -> (u32, Option<Newest>) {
        if !cfg!(Py_GIL_DISABLED) && !self.has_records.load(Ordering::Relaxed) {
            return (self.count(record), None);
        }
        let records = self.records.lock();
        let of_class = records.get(&all_of(record.class)).filter(|_| !record.is_provisional());
        (self.count(record), of_class.or_else(|| records.get(&record)).cloned())
    }

    /// Shows the rows of a transaction the records that SQL has written.
    pub(crate) fn follow(writer: &Bound<'_, Transaction>, records: Vec<Handle>) -> PyResult<()> {
        for record in records {
            let read = |tx: &quorate::Transaction<'_>| {
                tx.record(record).map(|found| found.map(|it| Arc::from(it.view().image())))
            };
            let image = writer.get().inside(writer.py(), read)?.or_raise(writer.py())?;
            let _seat = Seat::take(writer, record);
            writer.get().written.note(record, image.as_ref());
        }
        Ok(())
    }

    pub(crate) fn is_deleted(&self, record: Handle) -> bool {
        matches!(self.records.lock().get(&record), Some(Newest::Deleted))
    }
}

/// Adds to a count, and returns the new value.
///
/// Callers hold the interpreter's lock, which is enough on builds that have one: an atomic
/// instruction for each row would make reads by key a fifth slower.
#[inline]
fn add(count: &AtomicU32, by: u32) -> u32 {
    if cfg!(Py_GIL_DISABLED) {
        return count.fetch_add(by, Ordering::SeqCst).wrapping_add(by);
    }
    let now = count.load(Ordering::Relaxed).wrapping_add(by);
    count.store(now, Ordering::Relaxed);
    now
}

/// The key for all committed records of a class. It names no record itself.
fn all_of(class: ClassId) -> Handle {
    Handle::from_reference(class, Handle::NOTHING)
}

fn group_of(record: Handle) -> usize {
    record.id as usize % GROUPS
}

/// A row's membership in its record's group. It keeps the transaction alive.
pub(super) struct Seat {
    transaction: Py<Transaction>,
    group: u32,
}

impl Seat {
    #[inline]
    pub(super) fn take(transaction: &Bound<'_, Transaction>, record: Handle) -> Seat {
        let group = group_of(record);
        add(&transaction.get().written.groups[group].rows, 1);
        Seat { transaction: transaction.clone().unbind(), group: group as u32 }
    }

    #[inline]
    pub(super) fn transaction(&self) -> &Transaction {
        self.transaction.get()
    }

    pub(super) fn is_in(&self, transaction: &Bound<'_, Transaction>) -> bool {
        self.transaction.is(transaction)
    }

    pub(super) fn bind<'py>(&self, py: Python<'py>) -> &Bound<'py, Transaction> {
        self.transaction.bind(py)
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        add(&self.transaction().written.groups[self.group as usize].rows, 1_u32.wrapping_neg());
    }
}
