//! The applier: makes the write sets that a commit path has ordered visible in this database.

mod certifying;
mod decoded;
mod images;
mod replay;
mod schema_change;
mod turns;
mod unwritten;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use crate::digest::told_digest;
use crate::write_set::WriteSet;
use crate::writer::reserve_heap;
use crate::{Batch, Database, Footprint, Index, Outcome, Settled, TransactionId};

pub use decoded::{Certified, DecodedWriteSet};
pub use turns::InTurn;
pub use unwritten::Unwritten;

/// The interface for the code that runs a node: it certifies, applies in order, publishes, and
/// makes and installs images. Call it from one thread. Clients keep reading and running beside it,
/// and block it for one local commit at most.
///
/// Invariant: the state after log index n depends only on the items applied at 1..=n.
#[derive(Clone, Debug)]
pub struct Applier {
    database: Database,
}

impl Applier {
    pub(crate) fn new(database: Database) -> Applier {
        Applier { database }
    }

    /// Begins a batch, which runs the bodies of several requests one after another on the newest
    /// visible state. The batch may run in another thread than the applier.
    pub fn batch(&self) -> Batch<'_> {
        Batch::new(&self.database.shared)
    }

    /// Applies an optional write set at `index` and records the outcomes of the `settled` requests:
    /// each either committed at `index` or will never commit. Otherwise as [`Applier::apply`].
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn apply_batch(
        &self,
        index: Index,
        write_set: Option<&[u8]>,
        settled: &[Settled],
    ) -> Result<(), Malformed> {
        let dictionary = self.dictionary();
        let bytes = write_set.unwrap_or_default();
        let write_set = write_set.map(|bytes| WriteSet::decode(bytes, dictionary)).transpose()?;
        let footprint = write_set.as_ref().map(|set| self.footprint_of(set)).transpose()?;
        self.apply_decoded_batch(index, bytes, write_set.as_ref().zip(footprint.as_ref()), settled)
    }

    fn apply_decoded_batch(
        &self,
        index: Index,
        bytes: &[u8],
        decoded: Option<(&WriteSet<'_>, &Footprint)>,
        settled: &[Settled],
    ) -> Result<(), Malformed> {
        let mut writer = self.database.shared.writer.lock();
        match decoded {
            Some((write_set, footprint)) => {
                let given = writer.insist(write_set, |it| {
                    it.apply(self.dictionary(), index, write_set, footprint)
                })?;
                writer.taps.applied(index, bytes, &given);
            }
            None => writer.skip(index),
        }
        writer.settle(index, settled);
        Ok(())
    }

    /// Applies `write_set` at `index`. It is then in the working state, but not yet visible. The
    /// write set was certified before; this call decides nothing.
    ///
    /// Bytes that no correct leader writes are refused. Nothing of them is applied, and the node
    /// cannot continue with this log. After [`Malformed::NO_MEMORY`] nothing is applied either:
    /// publish, which may free old versions, and try again.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn apply(&self, index: Index, write_set: &[u8]) -> Result<(), Malformed> {
        let decoded = WriteSet::decode(write_set, self.dictionary())?;
        let footprint = self.footprint_of(&decoded)?;
        self.apply_decoded(index, write_set, (&decoded, &footprint))
    }

    /// As [`Applier::apply`], for a write set from a [`Tap`](crate::Tap) with chosen classes.
    pub fn apply_part(&self, index: Index, part: &[u8]) -> Result<(), Malformed> {
        let mut write_set = WriteSet::decode(part, self.dictionary())?;
        write_set.byte_delta =
            self.database.shared.writer.lock().byte_delta(self.dictionary(), &write_set);
        let footprint = self.footprint_of(&write_set)?;
        self.apply_decoded(index, part, (&write_set, &footprint))
    }

    fn footprint_of(&self, write_set: &WriteSet<'_>) -> Result<Footprint, Malformed> {
        drop(reserve_heap(self.dictionary(), write_set)?);
        Ok(write_set.footprint_in(self.dictionary(), self.database.shared.key_points))
    }

    fn apply_decoded(
        &self,
        index: Index,
        bytes: &[u8],
        (write_set, footprint): (&WriteSet<'_>, &Footprint),
    ) -> Result<(), Malformed> {
        debug_assert_eq!(bytes.len() as u64, write_set.encoded_bytes, "taps would get other bytes");
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let mut writer = shared.writer.lock();
        let given =
            writer.insist(write_set, |it| it.apply(dictionary, index, write_set, footprint))?;
        writer.taps.applied(index, bytes, &given);
        drop(writer);
        shared.pending.fill(write_set.id(), given);
        Ok(())
    }

    /// Skips `index`, a log item without data.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn skip(&self, index: Index) {
        self.database.shared.writer.lock().skip(index);
    }

    /// Skips `index`, a log item that changes no records but has an id like a transaction's. From
    /// now on [`Applier::known`] reports that `id` committed at `index`, unless `id` has an outcome
    /// already. `low_water` is the low water mark of its origin, as in a
    /// [`Submission`](crate::Submission).
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn note(&self, index: Index, id: TransactionId, low_water: u64) {
        self.database.shared.writer.lock().note(index, id, low_water);
    }

    /// Applies a fence at `index`: from now on `id` is [`Outcome::NotCommitted`] and is always
    /// refused. If `id` committed before, or was settled otherwise, only the log index changes.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn fence(&self, index: Index, id: TransactionId) {
        self.database.shared.writer.lock().fence(index, id);
    }

    /// Moves the log index forward to `least` or a little later, publishes the unchanged data
    /// there, and returns the new log index. Transactions that began before end with
    /// `SnapshotTooOld` if they write.
    ///
    /// For a cluster that is formed again from this node: other nodes may have used the skipped log
    /// indexes for a different history.
    ///
    /// # Panics
    ///
    /// If `least` is below [`Applier::applied`].
    pub fn jump(&self, least: Index) -> Index {
        let shared = &self.database.shared;
        let mut writer = shared.writer.lock();
        let index = writer.jump(least);
        shared.installed.store(index.0, Ordering::Release);
        shared.publish(&mut writer);
        index
    }

    /// Makes everything applied visible, at once.
    pub fn publish(&self) {
        let shared = &self.database.shared;
        shared.publish(&mut shared.writer.lock());
    }

    /// Frees the history of a standalone database if everything is published, no read-write
    /// transaction is open, and `is_idle` then reports that no submission waits to be certified or
    /// applied. Commits wait while `is_idle` runs. In a cluster it does nothing.
    pub fn forget_unneeded_history(&self, is_idle: impl FnOnce() -> bool) {
        let shared = &self.database.shared;
        shared.forget_history(&mut shared.writer.lock(), is_idle);
    }

    /// The oldest snapshot on which a writing transaction can still be certified.
    pub fn floor(&self) -> Index {
        self.database.shared.writer.lock().floor()
    }

    /// The newest applied log index, visible or not.
    pub fn applied(&self) -> Index {
        self.database.shared.writer.lock().root().index
    }

    /// The bytes that the replicated records and their keys take in the working state: about the
    /// size of an image. Equal on all nodes that applied the same log.
    pub fn used_bytes(&self) -> u64 {
        self.database.shared.writer.lock().root().used_bytes
    }

    /// [`Applier::used_bytes`] of the visible state. It never waits for the writer.
    pub fn visible_bytes(&self) -> u64 {
        self.database.shared.newest().meta.used_bytes
    }

    /// The limit of [`Applier::used_bytes`] here. Applying does not check it.
    pub fn allowed_bytes(&self) -> u64 {
        self.database.shared.writer.lock().allowed_bytes()
    }

    /// How far remedies may take [`Applier::used_bytes`] beyond [`Applier::allowed_bytes`].
    pub fn reserve_bytes(&self) -> u64 {
        crate::reserve::reserve_bytes(self.allowed_bytes())
    }

    /// A limit, and as much as remedies may add to it.
    #[doc(hidden)]
    pub fn with_reserve(allowed_bytes: u64) -> u64 {
        allowed_bytes.saturating_add(crate::reserve::reserve_bytes(allowed_bytes))
    }

    /// The outcome of a transaction in the working state.
    pub fn outcome(&self, id: TransactionId) -> Outcome {
        self.database.shared.writer.lock().exactly_once().outcome(id)
    }

    /// Whether transaction `id` committed at the applied log index `index`; None if that is
    /// forgotten. Called for the write sets of a log, it shows whether the log belongs to this
    /// database's history.
    pub fn committed_at(&self, id: TransactionId, index: Index) -> Option<bool> {
        self.database.shared.writer.lock().exactly_once().committed_at(id, index)
    }

    /// The transaction that committed at `index`; None if there was none, or it is forgotten. At
    /// least the newest transaction of each origin is remembered.
    pub fn transaction_at(&self, index: Index) -> Option<TransactionId> {
        self.database.shared.writer.lock().exactly_once().transaction_at(index)
    }

    /// [`Database::state_hash`] of the working state.
    pub fn state_hash(&self) -> u128 {
        self.database.shared.writer.lock().state_hash(self.dictionary())
    }

    /// A digest of the replicated part of the working state (the state hash, the log index and the
    /// bytes used) and of `beside`, the caller's own replicated state. Two nodes that applied the
    /// same log have the same digest. The cost is linear in the number of classes, not in the size
    /// of the data.
    ///
    /// The digest covers neither the outcomes of transactions nor the certifier's history.
    pub fn digest(&self, beside: &[u8]) -> u128 {
        let mut writer = self.database.shared.writer.lock();
        let state = writer.state_hash(self.dictionary());
        let root = writer.root();
        told_digest(state, root.index.0, root.used_bytes, beside)
    }

    /// Declares this database a guest that holds only these replicated classes. Transactions refuse
    /// other classes with [`Error::NotChosen`](crate::Error::NotChosen).
    ///
    /// # Panics
    ///
    /// If classes were chosen before.
    pub fn choose(&self, classes: Vec<String>) {
        self.database.shared.chosen.choose(classes);
    }

    /// The maximum size of this database's segment, in bytes. The cluster's leader needs it; see
    /// [`Applier::meet_voters`].
    pub fn segment_size_bytes(&self) -> u64 {
        self.database.shared.segment_bytes
    }

    /// The memory budget of this database's process.
    pub fn memory_budget(&self) -> crate::MemoryBudget {
        crate::MemoryBudget::of_machine()
    }

    /// What this node tells the others about its memory. Asks the system.
    #[doc(hidden)]
    pub fn report_memory(&self) -> crate::MemoryReport {
        self.database.shared.writer.lock().report_memory()
    }

    /// Sets the cluster's other voters. As a leader this node admits only as much data as the
    /// limits of all of them allow, unless its program set a size. In any case it admits no more
    /// than `quorum_bytes`, which a quorum can hold under its hard limits, nor more than a release
    /// before 0.4 can if one `may_be_older`.
    #[doc(hidden)]
    pub fn meet_voters(
        &self,
        voters: &[crate::Voter],
        quorum_bytes: Option<u64>,
        may_be_older: bool,
    ) {
        self.database.shared.change_room(|writer| {
            let own = writer.usage();
            writer.room.meet(voters, quorum_bytes, own);
            writer.room.meet_releases(may_be_older, own.used_bytes);
        });
    }

    /// The error for a commit at a node to which the system gives no more memory.
    #[doc(hidden)]
    pub fn out_of_memory(&self) -> crate::CommitError {
        let writer = self.database.shared.writer.lock();
        let used_bytes = writer.root().used_bytes;
        let allowed_bytes = writer.allowed_bytes().max(used_bytes);
        crate::Refusal::by_system(used_bytes, 0, allowed_bytes).into_commit_error()
    }

    /// The database that this applier changes.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// The dictionary of the newest applied state.
    pub fn dictionary(&self) -> &Arc<Dictionary> {
        &self.database.shared.dictionaries.applied().dictionary
    }

    /// [`dictionary_digest`](crate::dictionary_digest) of [`Applier::dictionary`], at no cost.
    pub fn dictionary_digest(&self) -> u128 {
        self.database.shared.dictionaries.applied().digest
    }
}
