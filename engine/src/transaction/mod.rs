//! Transactions: reading a snapshot through the transaction's own writes, and committing them.
//!
//! ```text
//!   reads  --> Overlay (own writes) over the snapshot (immutable)
//!   writes --> Overlay
//!   commit --> Draft --> write set bytes --> commit path
//! ```
//!
//! Before its commit a transaction changes nothing shared. A serializable transaction notes its
//! reads; under snapshot isolation it does not. The overlay is kept behind a `RefCell`, so that
//! cursors can stay open while the transaction writes; no borrow outlives a call.

// The API docs list the methods of `Transaction` in the order of these modules, and rustfmt sorts
// only within a group. Reading and writing come first.
mod count;
mod find;
mod read;
mod reads;

mod insert;
mod write;

// Cursors, searches, and the same operations by derived types.
mod cursor;
mod search;
mod typed;

// Ending a transaction, or a part of it.
mod commit;
mod pause;
mod places;
mod retry;
mod savepoint;

// Special writes, other types, and internals.
mod add;
mod added;
mod ascending;
mod autoid;
mod batch;
mod changes;
mod deleted;
mod drafting;
mod edit;
mod effort;
mod handle;
mod listed;
mod load;
mod numbers;
mod overlay;
mod patricia;
mod record;
mod references;
mod removed;
mod size;
mod sweep;
mod trail;
mod undo;
mod versions;
mod view;

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::sync::Arc;

use quorate_schema::{ClassDef, Dictionary, IndexDef};
use quorate_store::Version;

pub use batch::{Batch, Failed, panic_message};
pub(crate) use commit::ALONE;
pub use commit::Committed;
pub use cursor::{Cursor, Position, Rows};
pub use edit::Editor;
pub use handle::CommitHandle;
pub(crate) use handle::Underway;
pub(crate) use numbers::Numbers;
pub use read::Scan;
pub use record::Record;
pub(crate) use retry::RetryHistory;
pub use savepoint::Savepoint;
pub use search::{Matches, Search, SearchProgress};

use crate::clock::Age;
use crate::database::Shared;
use crate::dictionaries::Known;
use crate::lookup::unknown_index;
use crate::open_writers::OpenWriter;
use crate::store::{HeldSnapshot, PausedSnapshot, Root, Snapshot};
use crate::write_set::Kind;
use crate::{Access, Error, Index, Isolation, ReadSet};
use overlay::Writes;
use reads::LazyReads;

/// One transaction. Dropping it rolls it back.
///
/// It reads the state that was visible when it began, with its own writes in it. An operation that
/// fails changes nothing, and the transaction continues.
///
/// Records are accessed as Rust types that derive [`Class`](quorate_schema::Class)
/// ([`insert`](Self::insert), [`update`](Self::update), [`get`](Self::get), [`find`](Self::find)),
/// or by name and [`Value`](quorate_schema::Value) ([`insert_values`](Self::insert_values),
/// [`update_fields`](Self::update_fields), [`record`](Self::record),
/// [`find_record`](Self::find_record)). A [`cursor`](Self::cursor) walks any index.
///
/// The examples continue that of [`Database`](struct.Database.html): `db` has two airports, and
/// `con` is a connection to it.
///
/// ```
#[doc = include_str!("../example.txt")]
/// use quorate::Isolation;
///
/// db.transact(Isolation::Serializable, |tx| {
///     let graz = tx.insert(&Airport { icao: "LOWG".into(), elevation: 1100 })?;
///     tx.update_fields(graz, &[("elevation", 1115.into())])?;
///     assert_eq!(tx.get::<Airport>(graz)?.map(|graz| graz.elevation), Some(1115));
///     tx.delete(graz)
/// })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Transaction<'c> {
    shared: &'c Arc<Shared>,
    /// The dictionary of the snapshot.
    dictionary: &'c Dictionary,
    known: &'c Known,
    snapshot: Pinned<'c>,
    /// Keeps the history that its commit is certified against; None for a read-only transaction.
    open_writer: Option<OpenWriter<'c>>,
    access: Access,
    isolation: Isolation,
    retries: Cell<RetryHistory>,
    /// None if it has no time limit.
    age: Option<Age>,
    state: RefCell<State>,
}

/// The version that a transaction reads.
pub(crate) enum Pinned<'c> {
    /// Pinned in the slot of a connection.
    Session(Snapshot<'c>),
    /// Pinned without a connection.
    Held(HeldSnapshot),
    /// The snapshot at this log index after [`Transaction::pause`].
    Paused(PausedSnapshot<'c>, Index),
    /// The snapshot at this log index is gone.
    Ended(Index),
}

impl Deref for Pinned<'_> {
    type Target = Version<Root>;

    #[inline]
    fn deref(&self) -> &Version<Root> {
        match self {
            Pinned::Session(snapshot) => snapshot,
            Pinned::Held(snapshot) => snapshot,
            Pinned::Paused(..) | Pinned::Ended(_) => pause::not_resumed(),
        }
    }
}

/// The mutable state of a transaction.
#[derive(Debug, Default)]
struct State {
    overlay: Writes,
    reads: LazyReads,
}

impl<'c> Transaction<'c> {
    #[inline(always)]
    pub(crate) fn new(
        shared: &'c Arc<Shared>,
        pin: impl FnOnce() -> Pinned<'c>,
        access: Access,
        isolation: Isolation,
    ) -> Transaction<'c> {
        let (age, open_writer) = match access {
            Access::ReadOnly => (None, None),
            Access::ReadWrite => {
                (Age::limited(shared.params.transaction_limit_ms), shared.open_writer())
            }
        };
        let snapshot = pin(); // only now: see `open_writers`
        let known = shared.dictionaries.of(snapshot.meta.dictionary);
        let dictionary = &*known.dictionary;
        Transaction {
            shared,
            dictionary,
            known,
            snapshot,
            open_writer,
            access,
            isolation,
            retries: Cell::default(),
            age,
            state: RefCell::default(), // last, so that it is built in place
        }
    }

    /// The log index of its snapshot.
    pub fn snapshot(&self) -> Index {
        match &self.snapshot {
            Pinned::Paused(_, index) | Pinned::Ended(index) => *index,
            pinned => pinned.meta.index,
        }
    }

    /// In a worker, a number that changes when the owner returns without the data that it had in
    /// memory, or in another cluster. A [`Handle`](crate::Handle) that was read under another
    /// number may name another record now. `None` in any other database.
    ///
    /// # Panics
    ///
    /// If a worker's transaction is paused.
    #[inline]
    pub fn data_id(&self) -> Option<u32> {
        self.shared.attached.as_ref().map(|_| self.snapshot.meta.data_id)
    }

    /// Whether it may write.
    pub fn access(&self) -> Access {
        self.access
    }

    /// Lets it write, on the same snapshot. False for a serializable transaction that only reads,
    /// since it has not noted its reads. Unless it [is the newest](Self::is_newest) afterwards, its
    /// commit may find the snapshot too old.
    #[doc(hidden)]
    pub fn upgrade(&mut self) -> bool {
        if self.access == Access::ReadOnly && self.isolation == Isolation::Snapshot {
            self.age = Age::limited(self.shared.params.transaction_limit_ms);
            (self.access, self.open_writer) = (Access::ReadWrite, self.shared.open_writer());
        }
        self.access == Access::ReadWrite
    }

    /// Exempts it from `transaction_limit_ms`, for a caller that has a limit of its own.
    #[doc(hidden)]
    pub fn lift_time_limit(&mut self) {
        self.age = None;
    }

    /// True if no commit has become visible since it began. Panics if it is paused.
    #[doc(hidden)]
    pub fn is_newest(&self) -> bool {
        let (own, newest) = (&self.snapshot.meta, self.shared.newest());
        (own.index, own.local_index) == (newest.meta.index, newest.meta.local_index)
    }

    /// Its isolation level.
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// Names the history that the snapshot belongs to. A restore begins another.
    #[doc(hidden)]
    pub fn lineage(&self) -> u64 {
        self.snapshot.meta.lineage
    }

    /// [`Database::grow_segment`](crate::Database::grow_segment) for a procedure, which must not
    /// hold its database. A rollback does not undo it.
    #[doc(hidden)]
    pub fn grow_segment(&self, wanted: impl FnOnce(u64) -> u64) -> Result<u64, u64> {
        self.shared.grow_segment(wanted)
    }

    /// The dictionary that the database had when the transaction began.
    #[inline]
    pub fn dictionary(&self) -> &'c Dictionary {
        self.dictionary
    }

    /// For a transaction that runs the bodies of several callers. From now on writes of local
    /// classes are refused with [`Error::MixedTransaction`], even as the transaction's first write,
    /// and only the commit checks its size.
    #[doc(hidden)]
    pub fn write_replicated_only(&self) {
        self.state.borrow_mut().overlay.only = Some(Kind::Replicated);
    }

    /// Ends the transaction without a trace, as dropping it does.
    pub fn rollback(self) {}

    fn class(&self, name: &str) -> Result<&'c ClassDef, Error> {
        self.expect_snapshot()?;
        self.shared.class_named(self.dictionary(), name)
    }

    fn index(&self, class: &'c ClassDef, name: &str) -> Result<&'c IndexDef, Error> {
        class.index(name).ok_or_else(|| unknown_index(class, name))
    }

    /// True if its reads are certified, and so must be noted.
    fn is_certified(&self) -> bool {
        self.isolation == Isolation::Serializable && self.access == Access::ReadWrite
    }
}

impl State {
    /// If the transaction ends up writing replicated classes, its local records with references to
    /// local targets are gone again. The existence of those targets then counts as a read, since a
    /// write set on replicated classes says nothing about local classes.
    fn read_targets(&mut self) {
        if self.overlay.kind == Some(Kind::Replicated) {
            self.reads.read_targets();
        }
    }

    /// The size of both read sets in their encoding.
    #[inline]
    fn reads_bytes(&self) -> usize {
        self.reads.replicated.encoded_bytes() + self.reads.local.encoded_bytes()
    }

    /// The read set that reads of `class` go to.
    fn reads_of(&mut self, class: &ClassDef) -> &mut ReadSet {
        if class.local { &mut self.reads.local } else { &mut self.reads.replicated }
    }
}

/// The kind of write set that writes of `class` go to.
fn kind_of(class: &ClassDef) -> Kind {
    if class.local { Kind::Local } else { Kind::Replicated }
}

impl std::fmt::Debug for Transaction<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction")
            .field("snapshot", &self.snapshot())
            .field("access", &self.access)
            .field("isolation", &self.isolation)
            .finish_non_exhaustive()
    }
}
