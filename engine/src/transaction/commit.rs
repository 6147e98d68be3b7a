//! Commit: the overlay becomes a write set, and the write set gets a log index.

use std::borrow::Cow;

use quorate_schema::Dictionary;

use super::handle::Underway;
use super::{Numbers, Pinned, State, Transaction};
use crate::alone::Locked;
use crate::clock::Age;
use crate::database::Shared;
use crate::open_writers::OpenWriter;
use crate::released_texts::OLDER_NODE;
use crate::store::Given;
use crate::workers::{Parcel, hand_over};
use crate::write_set::{Draft, Kind, Listed, MAX_READS_BYTES, MAX_WRITE_SET_BYTES, stamp};
use crate::writer::LocalSubmission;
use crate::{
    Acknowledge, Acknowledged, CommitError, CommitHandle, CommitOptions, DecodedWriteSet, Handle,
    Index, Isolation, ReadSet, Refusal, Submission, TransactionId, alone,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The node number of a standalone database.
pub(crate) const ALONE: u32 = 0;

/// A transaction with more changes and reads than this is not certified before it is sent: that
/// would keep the writer's lock for long, and its node's listener waiting.
const EARLY_USES_MAX: usize = 1 << 15;

const FORKED: &str =
    "the transaction belongs to the parent process. Attach to the database in this process";

const NOT_ALONE: &str = "a standalone database uses `commit_alone`";

/// A transaction that committed.
#[derive(Clone, Debug)]
pub struct Committed {
    /// Its log index. For a transaction that wrote nothing, the log index of its snapshot; for a
    /// transaction on local classes, the visible log index at its commit.
    pub index: Index,
    /// Its id, if it wrote replicated classes.
    pub id: Option<TransactionId>,
    /// With [`Acknowledge::AllLive`](crate::Acknowledge::AllLive), if it wrote replicated classes:
    /// the nodes that had applied it, in order, which are all nodes that were live. A standalone
    /// database is node 0.
    pub applied_by: Option<Vec<u32>>,
    /// The provisional numbers of the inserted records, in the order they were given places.
    pub(crate) numbers: Numbers,
    pub(crate) given: Option<Vec<Given>>,
}

impl Committed {
    /// The permanent handle of a record that the transaction inserted. A handle that is not
    /// provisional is returned unchanged.
    ///
    /// None for a record that was deleted again, and in the rare case that this node learned of
    /// the commit from a state snapshot and not from the log: then look the record up.
    pub fn resolve(&self, handle: Handle) -> Option<Handle> {
        if !handle.is_provisional() {
            return Some(handle);
        }
        let given = self.given(handle)?;
        Some(Handle { class: given.class, id: given.id, creation: given.creation })
    }

    /// The autoid of a record the transaction inserted; None as for [`Committed::resolve`], and if
    /// its class has no autoid.
    pub fn autoid(&self, handle: Handle) -> Option<u64> {
        self.given(handle)?.autoid
    }

    fn given(&self, handle: Handle) -> Option<&Given> {
        let position = self.numbers.position(handle.id)?;
        let given = self.given.as_ref()?.get(position)?;
        (handle.is_provisional() && given.class == handle.class).then_some(given)
    }
}

impl Transaction<'_> {
    /// Commits. Blocks until the outcome is known and, if it committed, visible here.
    ///
    /// A transaction that wrote nothing always succeeds immediately. For the errors see
    /// [`CommitError`]. After `InDoubt` the transaction may still commit, and after `NotEverywhere`
    /// it has committed; after any other error it has no effect.
    pub fn commit(mut self) -> Result<Committed, CommitError> {
        self.commit_and_wait(CommitOptions::default(), None)
    }

    /// As [`Transaction::commit`], with another acknowledgement or time limit.
    pub fn commit_with(mut self, options: CommitOptions) -> Result<Committed, CommitError> {
        self.commit_and_wait(options, None)
    }

    /// Submits the commit and returns a handle that waits for its outcome. So one thread can have
    /// many commits pending; they are ordered by their log indexes, not by their submission.
    ///
    /// It waits for no other thread or process. A commit that finds no room among those in progress
    /// waits in a queue, and this blocks only while 65 536 commits or 256 MiB are queued. In a
    /// standalone database in memory, and for local classes outside of workers, the commit is done
    /// when this returns.
    ///
    /// A transaction begun before the outcome is known reads without these writes, and conflicts
    /// with them if it writes the same data.
    ///
    /// # Errors
    ///
    /// The errors of [`Transaction::commit`] that this node detects locally. Nothing was submitted.
    pub fn commit_async(mut self, options: CommitOptions) -> Result<CommitHandle, CommitError> {
        self.begin_commit((options, None), CommitHandle::done, |_, handle| Ok(handle))
    }

    /// As [`Transaction::commit_async`], under an id that the node has reserved, with its low
    /// water. Panics unless it has written replicated classes of a node.
    #[doc(hidden)]
    pub fn commit_as(
        mut self,
        reserved: (TransactionId, u64),
        options: CommitOptions,
    ) -> Result<CommitHandle, CommitError> {
        let is_replicated = self.state.get_mut().overlay.kind == Some(Kind::Replicated);
        assert!(is_replicated && self.shared.commit_path.is_some(), "no commit of a node");
        self.use_spare_autoids();
        let result = self.commit_writes(options, Some(&reserved));
        if result.is_err() {
            self.shared.counters.count(&result);
        }
        result
    }

    /// The transaction is of no use afterwards. It is borrowed, since moving it takes long.
    #[inline(never)]
    pub(crate) fn commit_and_wait(
        &mut self,
        options: CommitOptions,
        locked: Locked<'_>,
    ) -> Result<Committed, CommitError> {
        self.begin_commit(
            (CommitOptions { is_awaited: true, ..options }, locked),
            |done| done,
            |this, handle| {
                // Its snapshot would keep old versions during the wait.
                this.snapshot = Pinned::Ended(this.snapshot());
                this.open_writer = None;
                handle.wait()
            },
        )
    }

    /// Gives the result of `done` if the commit needs no other thread, else that of `pending`.
    #[inline(always)]
    fn begin_commit<R>(
        &mut self,
        (options, locked): (CommitOptions, Locked<'_>),
        done: impl FnOnce(Committed) -> R,
        pending: impl FnOnce(&mut Self, CommitHandle) -> Result<R, CommitError>,
    ) -> Result<R, CommitError> {
        self.use_spare_autoids();
        let counters = &self.shared.counters;
        if self.state.get_mut().overlay.is_empty() {
            // The program may keep the number of a record that it has deleted again.
            self.state.get_mut().overlay.numbering.spend();
            return Ok(done(committed(&self.state.borrow(), self.snapshot().into(), None, None)));
        }
        if locked.is_some() || self.is_alone() {
            let result = self.commit_writes_alone(options, locked);
            counters.count(&result);
            return result.map(done);
        }
        let result = self.commit_writes(options, None);
        match &result {
            Err(_) => counters.count(&result),
            Ok(handle) if handle.is_done() => counters.count(&result),
            Ok(_) => {} // counted with its outcome
        }
        pending(self, result?)
    }

    /// True if it writes replicated classes of a standalone database in memory.
    #[inline(always)]
    pub(super) fn is_alone(&self) -> bool {
        matches!(self.state.borrow().overlay.kind, Some(Kind::Replicated))
            && self.shared.commit_path.is_none()
            && self.shared.attached.is_none()
    }

    #[inline(always)]
    fn commit_writes_alone(
        &mut self,
        options: CommitOptions,
        locked: Locked<'_>,
    ) -> Result<Committed, CommitError> {
        self.prepare_commit()?;
        let state = self.state.borrow();
        let mut draft = self.empty_draft(&state.overlay);
        self.complete_draft(&state, &mut draft, options)?;
        let pins = (&mut self.snapshot, &mut self.open_writer);
        commit_alone((self.shared, self.dictionary), pins, &state, &mut draft, (options, locked))
    }

    #[inline(never)]
    pub(super) fn commit_writes(
        &mut self,
        options: CommitOptions,
        reserved: Option<&(TransactionId, u64)>,
    ) -> Result<CommitHandle, CommitError> {
        if self.is_alone() {
            return self.commit_writes_alone(options, None).map(CommitHandle::done);
        }
        self.prepare_commit()?;
        let mut state = self.state.take();
        self.prepare_reads_to_travel(&mut state);
        let mut draft = self.empty_draft(&state.overlay);
        self.complete_draft(&state, &mut draft, options)?;
        if self.shared.attached.is_some() {
            return self.hand_to_owner(&state, &draft, options);
        }
        match draft.kind {
            Kind::Replicated => {
                let write_set = self.encode_unless_lost(&state, draft)?;
                self.submit(state, write_set, options, reserved)
            }
            Kind::Local => self.commit_local(&state, &draft).map(CommitHandle::done),
        }
    }

    /// Refuses a transaction that may not commit any more, and completes its reads.
    #[inline(always)]
    fn prepare_commit(&mut self) -> Result<(), CommitError> {
        debug_assert_eq!(
            self.access,
            crate::Access::ReadWrite,
            "a read-only transaction has writes"
        );
        debug_assert!(
            self.is_certified() || self.state.borrow().reads.replicated.is_empty(),
            "reads that are not certified"
        );
        self.age.map_or(Ok(()), Age::check)?;
        if self.shared.is_inherited() {
            return Err(CommitError::Denied { reason: FORKED.to_owned() });
        }
        self.resume()?;
        self.expect_same_history()?;
        let state = &mut *self.state.borrow_mut();
        if self.isolation == Isolation::Serializable {
            state.read_targets();
            state.reads.add_ages();
        }
        if !self.may_leave_unsorted(state) {
            state.reads.normalise();
        }
        state.overlay.numbering.spend();
        Ok(())
    }

    /// Fills the draft, and refuses a transaction that is too large.
    #[inline(always)]
    fn complete_draft<'s>(
        &self,
        state: &'s State,
        draft: &mut Draft<'s>,
        options: CommitOptions,
    ) -> Result<(), CommitError> {
        self.fill_draft(&state.overlay, draft);
        if self.dictionary.has_expiry() {
            self.heed_expiry(draft, options.limit)?;
        }
        expect_at_most(draft.measure(), MAX_WRITE_SET_BYTES)?;
        expect_at_most(state.reads_bytes(), MAX_READS_BYTES)
    }

    #[inline(always)]
    pub(super) fn prepare_reads_to_travel(&self, state: &mut State) {
        // A standalone database certifies the reads in this process, as they are.
        if self.shared.open_writers.is_none() || self.shared.attached.is_some() {
            state.reads.prepare_to_travel();
        }
    }

    /// Points that do not travel are seldom looked at, so sorting them would not pay. Ranges that
    /// overlap would each be searched, and a sweep's pause goes by the number of points.
    #[inline(always)]
    fn may_leave_unsorted(&self, state: &State) -> bool {
        self.shared.commit_path.is_none()
            && self.shared.attached.is_none()
            && state.reads.replicated.ranges.len() + state.reads.local.ranges.len() <= 1
            && state.reads_bytes() <= MAX_READS_BYTES
            && !self.dictionary.has_expiry()
    }

    /// Refuses a snapshot from before the newest image.
    #[inline(always)]
    pub(super) fn expect_same_history(&self) -> Result<(), CommitError> {
        let installed = Index(self.shared.installed.load(Ordering::Acquire));
        if self.snapshot() < installed {
            return Err(CommitError::SnapshotTooOld { floor: installed });
        }
        Ok(())
    }

    #[inline(never)]
    pub(super) fn heed_expiry(
        &self,
        draft: &mut Draft<'_>,
        limit: Option<Duration>,
    ) -> Result<(), CommitError> {
        let growth = (draft.kind, &draft.inserts[..], draft.byte_delta);
        self.shared.await_sweeps(self.dictionary, growth, limit);
        self.shared.expiry.stamp(self.dictionary, draft)
    }

    #[inline(never)]
    fn hand_to_owner(
        &self,
        state: &State,
        draft: &Draft<'_>,
        options: CommitOptions,
    ) -> Result<CommitHandle, CommitError> {
        let parcel = Parcel {
            kind: draft.kind,
            lineage: self.snapshot.meta.lineage,
            dictionary: self.known.digest,
            local_index: self.snapshot.meta.local_index,
            retries: self.retries.get(),
            reads: Cow::Borrowed(&state.reads.replicated),
            local_reads: Cow::Borrowed(&state.reads.local),
            write_set: &draft.encode(),
        };
        hand_over(self.shared, &parcel, state.overlay.inserted_numbers(), options)
    }

    /// Certifies the reads of local classes for a transaction on replicated classes.
    fn check_local_reads(&self, state: &State) -> Result<(), CommitError> {
        if self.isolation != Isolation::Serializable || state.reads.local.is_empty() {
            return Ok(());
        }
        let writer = self.shared.writer.lock();
        let checked = writer.check_local_reads(&self.snapshot.meta, &state.reads.local);
        checked.map_err(Refusal::into_commit_error)
    }

    /// The write set for the commit path, unless this node knows that it would be refused.
    pub(super) fn encode_unless_lost(
        &self,
        state: &State,
        mut draft: Draft<'_>,
    ) -> Result<Vec<u8>, CommitError> {
        debug_assert_eq!(draft.kind, Kind::Replicated, "local classes would leave this node");
        let path = self.shared.commit_path.as_ref().expect(NOT_ALONE);
        if !draft.counters.is_empty() && !path.may_send_autoids() {
            return Err(CommitError::Rejected { reason: OLDER_NODE.to_owned() });
        }
        self.check_local_reads(state)?;
        // A second loss must reach the leader, which gives turns and reservations.
        let changes = draft.changes.len()
            + draft.emptied_records()
            + draft.inserts.len()
            + draft.additions.len()
            + draft.listed.as_deref().map_or(0, Listed::entry_count);
        let is_short = changes + state.reads.replicated.encoded_bytes() / 8 <= EARLY_USES_MAX;
        if self.retries.get().attempts == 0 && is_short {
            self.abort_early(&mut draft, &state.reads.replicated)?;
        }
        Ok(draft.encode())
    }

    pub(super) fn submit(
        &self,
        mut state: State,
        mut write_set: Vec<u8>,
        options: CommitOptions,
        reserved: Option<&(TransactionId, u64)>,
    ) -> Result<CommitHandle, CommitError> {
        let shared = self.shared;
        let path = shared.commit_path.as_ref().expect(NOT_ALONE);
        let (reads, numbers) = (state.reads.take_replicated(), state.overlay.inserted_numbers());
        // A large overlay goes before the write set is copied; a small one not before it is sent.
        let _state = (write_set.len() <= super::load::KEPT_BYTES).then_some(state);
        let (id, low_water) = reserved.copied().unwrap_or_else(|| path.next_id());
        stamp(&mut write_set, id, low_water);
        let submission = Submission {
            id,
            low_water,
            snapshot: self.snapshot(),
            isolation: self.isolation,
            write_set: write_set.into(),
            reads,
            attempts: self.retries.get().attempts,
            series: self.retries.get().series,
        };
        shared.pending.expect(id);
        let decoded = (path.takes_decoded(&submission.write_set))
            .then(|| DecodedWriteSet::new(shared, &submission.write_set));
        let submitted = match decoded {
            Some(Ok(decoded)) => path.submit_decoded((submission, decoded), options),
            _ => path.submit(submission, options),
        };
        match submitted {
            Ok(ticket) => {
                let shared = Arc::clone(shared);
                Ok(CommitHandle::underway(Underway { shared, ticket, id, numbers }))
            }
            Err(error) => {
                shared.pending.take(id);
                Err(error)
            }
        }
    }

    /// Certifies against the state applied here, so that a certain loser is not sent to the leader.
    fn abort_early(&self, draft: &mut Draft<'_>, reads: &ReadSet) -> Result<(), CommitError> {
        let shared = self.shared;
        let write_set = draft.write_set(self.dictionary());
        let footprint_of = || write_set.footprint_in(self.dictionary(), shared.key_points);
        // Computed before the lock is taken, so that the listener need not wait for it.
        let is_overtaken = shared.visible.load(Ordering::Relaxed) != self.snapshot().0;
        let footprint = is_overtaken.then(footprint_of);
        let mut writer = shared.writer.lock();
        let decided = writer.expect_dictionary(&self.snapshot.meta).and_then(|()| {
            if writer.root().index == self.snapshot() {
                return writer.expect_room(write_set.byte_delta);
            }
            let footprint = footprint.unwrap_or_else(footprint_of);
            writer.decide_at_once(self.snapshot(), self.isolation, &footprint, reads)
        });
        let decided = decided.or_else(|refusal| writer.try_reserve(refusal, None, write_set));
        if decided.is_err() && writer.root().index.0 > shared.visible.load(Ordering::Acquire) {
            // The winning commit may not be visible yet. The commit path waits for that.
            return Ok(());
        }
        if decided == Err(Refusal::Conflict)
            && !writer.sweeps.winners(self.snapshot(), write_set, reads).is_empty()
        {
            // Sweeps give way only to a loser that the leader has seen.
            return Ok(());
        }
        decided.map_err(Refusal::into_commit_error)
    }

    pub(super) fn commit_local(
        &self,
        state: &State,
        draft: &Draft<'_>,
    ) -> Result<Committed, CommitError> {
        debug_assert_eq!(draft.kind, Kind::Local, "replicated classes would bypass the log");
        let shared = self.shared;
        let submission = LocalSubmission {
            write_set: draft.encode().into(),
            read: self.snapshot.meta,
            isolation: self.isolation,
            reads: &state.reads.replicated,
            local_reads: &state.reads.local,
        };
        let (applied, index) = shared.keep_writer(&submission.write_set, |writer| {
            let applied = writer.commit_local(self.dictionary(), &submission, shared);
            // Publish even after a conflict, so that a retry sees the winning commit.
            shared.publish(writer);
            (applied, writer.root().index)
        });
        let given = applied.map_err(Refusal::into_commit_error)?;
        Ok(committed(state, index.into(), None, Some(given)))
    }
}

/// Commits in a standalone database in memory, where no log needs the whole write set as bytes.
#[inline(always)]
pub(super) fn commit_alone(
    (shared, dictionary): (&Shared, &Dictionary),
    (snapshot, open_writer): (&mut Pinned<'_>, &mut Option<OpenWriter<'_>>),
    state: &State,
    draft: &mut Draft<'_>,
    (options, locked): (CommitOptions, Locked<'_>),
) -> Result<Committed, CommitError> {
    debug_assert_eq!(draft.kind, Kind::Replicated, "local classes have their own order");
    debug_assert!(shared.commit_path.is_none(), "the commit path would be bypassed");
    let pins = (std::mem::replace(snapshot, Pinned::Ended(draft.snapshot)), open_writer.take());
    let reads = (&state.reads.replicated, &state.reads.local);
    let done = alone::commit(shared, dictionary, draft.write_set(dictionary), reads, pins, locked);
    let (index, id, given) = done.map_err(Refusal::into_commit_error)?;
    let all = (options.acknowledge == Acknowledge::AllLive).then(|| vec![ALONE]);
    let acknowledged = Acknowledged { index, applied_by: all };
    Ok(committed(state, acknowledged, Some(id), Some(given)))
}

#[inline(always)]
fn committed(
    state: &State,
    Acknowledged { index, applied_by }: Acknowledged,
    id: Option<TransactionId>,
    given: Option<Vec<Given>>,
) -> Committed {
    let inserts = given.as_ref().map(Vec::len);
    debug_assert!(
        inserts.is_none_or(|n| n == state.overlay.inserted_count())
            || state.overlay.reserves.is_some(),
        "{inserts:?} records got numbers, which is not the count of inserts"
    );
    Committed { index, id, applied_by, numbers: state.overlay.inserted_numbers(), given }
}

pub(super) fn expect_at_most(bytes: usize, limit: usize) -> Result<(), CommitError> {
    if bytes <= limit {
        return Ok(());
    }
    Err(CommitError::TooLarge { bytes: bytes as u64, limit_bytes: limit as u64 })
}
