//! The owner's side: it admits workers, and commits their transactions as its own.
//!
//! A worker has the owner's rights. But its memory may be damaged, so each write set is checked and
//! tried out as a guest's is.

use std::io;
use std::sync::Arc;

use quorate_forks::Descriptor;
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::parcel::{Parcel, encode_given};
use super::{Life, owners_figures};
use crate::database::Shared;
use crate::released_texts::OLDER_NODE;
use crate::store::Root;
use crate::transaction::{ALONE, Numbers, Underway};
use crate::write_set::{Kind, WriteSet, stamp};
use crate::writer::{LocalSubmission, Writer};
use crate::{
    Acknowledge, CommitError, CommitHandle, CommitOptions, CommitPath, Committed, Database, Index,
    Isolation, ReadSet, Refusal, Submission, TransactionId, alone,
};

/// A process that is attached to this database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerInfo {
    /// Its process id as the owner sees it; 0 if it is in a namespace that the owner cannot see.
    pub process: u32,
    /// The log index of its oldest open transaction, whose version the owner keeps.
    pub oldest_snapshot: Option<Index>,
}

impl WorkerInfo {
    /// For a node's report that came over a connection.
    #[doc(hidden)]
    pub fn new(process: u32, oldest_snapshot: Option<Index>) -> Self {
        Self { process, oldest_snapshot }
    }
}

/// The interface for the code that serves the workers of a shared database.
#[derive(Clone, Debug)]
pub struct Workers {
    pub(crate) database: Database,
}

/// A worker's commit that has passed the owner's checks.
#[derive(Debug)]
#[allow(clippy::exhaustive_enums, reason = "only the cluster crate uses it")]
pub enum Checked {
    /// It needed no log, and is visible.
    Done(Committed),
    /// It goes to a disk or a cluster.
    Named(NamedCommit),
}

/// A worker's commit that has an id, and is not submitted yet. Dropping it gives the id back.
pub struct NamedCommit {
    shared: Arc<Shared>,
    id: TransactionId,
    /// `None` once it is submitted.
    submission: Option<Submission>,
}

/// A parcel with its write set, decoded under the dictionary of its snapshot.
struct Opened<'a> {
    parcel: Parcel<'a>,
    dictionary: &'a Dictionary,
    write_set: WriteSet<'a>,
}

impl Workers {
    /// None unless the database was opened with shared memory.
    pub fn of(database: &Database) -> Option<Workers> {
        database.params().is_shared.then(|| Workers { database: database.clone() })
    }

    /// Sets the [`data_id`](crate::Transaction::data_id); `None` for data that ends with this
    /// owner.
    pub fn set_data_id(&self, lasting: Option<u32>) {
        let writer = &mut self.database.shared.writer.lock();
        writer.set_data_id(lasting);
        self.database.shared.publish(writer);
    }

    /// See [`Attachment::follow`](super::Attachment::follow).
    ///
    /// # Errors
    ///
    /// If the files are not a worker's, or the system gives no more descriptors.
    pub fn admit(
        &self,
        process: u32,
        files: Vec<Descriptor>,
    ) -> io::Result<(Vec<Descriptor>, Life)> {
        self.database.shared.writer.lock().admit(process, files)
    }

    /// Frees the snapshots of the workers that have ended, and lists the others.
    pub fn list(&self) -> Vec<WorkerInfo> {
        self.database.shared.writer.lock().workers()
    }

    /// The part of the statistics that only the owner knows.
    pub fn figures(&self) -> Vec<u64> {
        owners_figures(&mut self.database.statistics()).map(|figure| *figure).into()
    }

    /// The ids and autoids of a commit's new records, for its worker.
    pub fn numbers(committed: &Committed) -> Vec<u8> {
        encode_given(committed.given.as_deref().unwrap_or_default())
    }

    /// Checks the parcel of the worker with this number, and commits it if it needs no log. It
    /// takes the writer's lock, so it may block.
    ///
    /// # Errors
    ///
    /// The error with which the worker's commit ends.
    pub fn check(
        &self,
        parcel: &[u8],
        worker: u32,
        options: CommitOptions,
    ) -> Result<Checked, CommitError> {
        let shared = &self.database.shared;
        let stamped;
        let mut opened = self.open(parcel);
        if let Ok(Opened { parcel: Parcel { kind, .. }, dictionary, write_set }) = &opened
            && dictionary.has_expiry()
        {
            let growth = (*kind, &*write_set.inserts, write_set.byte_delta);
            shared.await_sweeps(dictionary, growth, options.limit);
            stamped = shared.expiry.stamp_again(dictionary, *kind, (parcel, write_set));
            match &stamped {
                Ok(None) => {}
                Ok(Some(parcel)) => opened = self.open(parcel),
                Err(error) => opened = Err(error.clone()),
            }
        }
        let result = opened.and_then(|opened| match &shared.commit_path {
            _ if opened.parcel.kind == Kind::Local => self.commit_local(&opened).map(Checked::Done),
            None => self.commit_alone(opened, options).map(Checked::Done),
            Some(path) => self.name(&**path, &opened, worker).map(Checked::Named),
        });
        if !matches!(result, Ok(Checked::Named(_))) {
            shared.counters.count(&result);
        }
        result
    }

    fn open<'a>(&'a self, bytes: &'a [u8]) -> Result<Opened<'a>, CommitError> {
        let parcel = Parcel::decode(bytes).map_err(rejected)?;
        let known = self.database.shared.dictionaries.with_digest(parcel.dictionary);
        let floor = self.database.visible_index();
        let dictionary = &known.ok_or(CommitError::SnapshotTooOld { floor })?.dictionary;
        let write_set = match parcel.kind {
            Kind::Replicated => WriteSet::decode(parcel.write_set, dictionary),
            Kind::Local => WriteSet::decode_local(parcel.write_set, dictionary),
        };
        let write_set = write_set.map_err(rejected)?;
        if write_set.isolation == Isolation::Snapshot && !parcel.reads.is_empty() {
            return Err(rejected(Malformed { what: "reads that are not certified", offset: 0 }));
        }
        Ok(Opened { parcel, dictionary, write_set })
    }

    /// The root of the parcel's snapshot, as far as certification needs it, if the working state
    /// follows from that snapshot and has the same local records that it read.
    fn snapshot(&self, writer: &Writer, opened: &Opened<'_>) -> Result<Root, CommitError> {
        let (shared, root, parcel) = (&self.database.shared, writer.root(), &opened.parcel);
        if shared.is_closed() {
            return Err(CommitError::Stopped);
        }
        let (index, local_index) = (opened.write_set.snapshot, parcel.local_index);
        if (parcel.lineage, parcel.dictionary)
            != (root.lineage, shared.dictionaries.applied().digest)
            || index > root.index
            || local_index > root.local_index
        {
            return Err(CommitError::SnapshotTooOld { floor: root.index });
        }
        let read = Root { index, local_index, ..*root };
        if parcel.kind == Kind::Replicated && !parcel.local_reads.is_empty() {
            writer
                .check_local_reads(&read, &parcel.local_reads)
                .map_err(Refusal::into_commit_error)?;
        }
        Ok(read)
    }

    fn commit_local(&self, opened: &Opened<'_>) -> Result<Committed, CommitError> {
        let (shared, parcel) = (&self.database.shared, &opened.parcel);
        shared.keep_writer(parcel.write_set, |writer| {
            let submission = LocalSubmission {
                write_set: parcel.write_set.into(),
                read: self.snapshot(writer, opened)?,
                isolation: opened.write_set.isolation,
                reads: &parcel.reads,
                local_reads: &parcel.local_reads,
            };
            let applied = writer.commit_local(opened.dictionary, &submission, shared);
            shared.publish(writer);
            let (index, given) =
                (writer.root().index, Some(applied.map_err(Refusal::into_commit_error)?));
            Ok(Committed { index, id: None, applied_by: None, numbers: Numbers::NONE, given })
        })
    }

    fn commit_alone(
        &self,
        opened: Opened<'_>,
        options: CommitOptions,
    ) -> Result<Committed, CommitError> {
        let shared = &self.database.shared;
        let footprint = opened.write_set.footprint_in(opened.dictionary, shared.key_points);
        let mut writer = shared.writer.lock();
        let read = self.snapshot(&writer, &opened)?;
        let Opened { parcel, dictionary, write_set } = opened;
        let decided =
            writer.decide_at_once(read.index, write_set.isolation, &footprint, &parcel.reads);
        let decided = decided.or_else(|refusal| writer.try_reserve(refusal, None, &write_set));
        let asked = (read.index, &write_set, &*parcel.reads);
        let decided = shared.expiry.review(decided, &writer.sweeps, asked);
        decided.map_err(Refusal::into_commit_error)?;
        let index = writer.root().index.next();
        let apply = |writer: &mut Writer| writer.apply_as(true, dictionary, index, &write_set);
        let applied = writer.or_refuse(crate::store::REPLICATED, &write_set, apply);
        let given = Some(applied.map_err(Refusal::into_commit_error)?.map_err(rejected)?);
        shared.publish(&mut writer);
        writer.observe_alone(&footprint);
        let id = Some(TransactionId { origin: alone::ORIGIN, sequence: index.0 });
        let applied_by = (options.acknowledge == Acknowledge::AllLive).then(|| vec![ALONE]);
        Ok(Committed { index, id, applied_by, numbers: Numbers::NONE, given })
    }

    fn name(
        &self,
        path: &dyn CommitPath,
        opened: &Opened<'_>,
        worker: u32,
    ) -> Result<NamedCommit, CommitError> {
        let (shared, Opened { parcel, dictionary, write_set }) = (&self.database.shared, opened);
        if !write_set.counters.is_empty() && !path.may_send_autoids() {
            return Err(CommitError::Rejected { reason: OLDER_NODE.to_owned() });
        }
        let older = shared.older_form(dictionary, write_set)?;
        let decoded = older.as_ref().map(|bytes| WriteSet::decode(bytes, dictionary));
        let decoded = decoded.transpose().map_err(rejected)?;
        let (bytes, write_set) =
            older.as_deref().zip(decoded.as_ref()).unwrap_or((parcel.write_set, write_set));
        let footprint = write_set.footprint_in(dictionary, shared.key_points);
        shared.keep_writer(bytes, |writer| {
            self.snapshot(writer, opened)?;
            let tried = writer.try_out(dictionary, write_set, &footprint);
            tried.map_err(Refusal::into_commit_error)?.map_err(rejected)
        })?;
        let (mut bytes, (id, low_water)) = (Arc::<[u8]>::from(bytes), path.next_id());
        stamp(Arc::make_mut(&mut bytes), id, low_water);
        // Reservations of keys go by origin and series, and the origin is the owner's.
        let series = parcel.retries.series & 0xffff_ffff;
        let submission = Submission {
            id,
            low_water,
            snapshot: write_set.snapshot,
            isolation: write_set.isolation,
            write_set: bytes,
            reads: ReadSet::clone(&parcel.reads),
            attempts: parcel.retries.attempts,
            series: if series == 0 { 0 } else { 1 << 62 | u64::from(worker) << 32 | series },
        };
        Ok(NamedCommit { shared: Arc::clone(shared), id, submission: Some(submission) })
    }
}

impl NamedCommit {
    /// The id by which the worker can ask for the outcome.
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// False while so many commits are queued that it would be refused.
    pub fn has_room(&self) -> bool {
        self.shared.commit_path.as_ref().is_some_and(|path| !path.is_full())
    }

    /// Submits it, and never blocks.
    pub fn submit(mut self, options: CommitOptions) -> CommitHandle {
        let submission = self.submission.take().expect("it is submitted once");
        let path = self.shared.commit_path.as_ref().expect("its id came from there");
        self.shared.pending.expect(self.id);
        let options = CommitOptions { is_awaited: false, is_for_client: true, ..options };
        let ticket = path.submit(submission, options).unwrap_or_else(|error| Arc::new(Err(error)));
        let shared = Arc::clone(&self.shared);
        CommitHandle::underway(Underway { shared, ticket, id: self.id, numbers: Numbers::NONE })
    }
}

impl Drop for NamedCommit {
    fn drop(&mut self) {
        if let (Some(_), Some(path)) = (&self.submission, &self.shared.commit_path) {
            path.give_back(self.id);
        }
    }
}

impl std::fmt::Debug for NamedCommit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NamedCommit({})", self.id)
    }
}

fn rejected(malformed: Malformed) -> CommitError {
    CommitError::Rejected { reason: format!("the worker sent {}", malformed.what) }
}
