//! Several bodies one after another in one transaction, each of which may fail alone.
//!
//! A node runs all waiting procedure calls as one batch. Each body sees the writes of the earlier
//! bodies, and the writes of a failed body are rolled back. The batch is certified as one
//! transaction, so its bodies need not be certified against each other.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::commit::expect_at_most;
use super::{Pinned, State, Transaction};
use crate::database::Shared;
use crate::write_set::{MAX_READS_BYTES, MAX_WRITE_SET_BYTES, stamp};
use crate::{Access, CommitError, Index, Isolation, Refusal, Submission, TransactionId};

/// A serializable transaction on replicated classes that runs the bodies of several requests.
///
/// Invariant: its overlay holds exactly the writes of the bodies that returned `Ok`. Its read set
/// and the overlay's dependencies cover all bodies, since the error of a failed body depends on its
/// reads too.
#[derive(Debug)]
pub struct Batch<'a> {
    transaction: Transaction<'a>,
}

/// The failure of a body that did not return `Ok`. Its writes were rolled back.
#[derive(Debug)]
pub enum Failed<E> {
    /// It returned this error.
    Error(E),
    /// It panicked, with this message.
    Panic(String),
}

impl<'a> Batch<'a> {
    pub(crate) fn new(shared: &'a Arc<Shared>) -> Batch<'a> {
        let pin = || Pinned::Held(shared.newest());
        let (access, isolation) = (Access::ReadWrite, Isolation::Serializable);
        let mut transaction = Transaction::new(shared, pin, access, isolation);
        transaction.age = None; // bodies have limits of their own
        transaction.write_replicated_only();
        Batch { transaction }
    }

    /// Runs `body`. Unless it returns `Ok`, its writes are rolled back and only its reads remain.
    /// The cost does not grow with the earlier writes of the batch.
    ///
    /// # Errors
    ///
    /// [`Failed`]: the body's error, or its panic, which is caught here.
    pub fn attempt<R, E>(
        &mut self,
        body: impl FnOnce(&Transaction<'_>) -> Result<R, E>,
    ) -> Result<R, Failed<E>> {
        let transaction = &self.transaction;
        match catch_unwind(AssertUnwindSafe(|| transaction.attempt(|| body(transaction)))) {
            Ok(result) => result.map_err(Failed::Error),
            Err(panic) => Err(Failed::Panic(panic_message(panic.as_ref()))),
        }
    }

    /// The transaction itself, for a caller that makes its own attempts.
    pub fn transaction(&self) -> &Transaction<'a> {
        &self.transaction
    }

    /// The log index of its snapshot.
    pub fn snapshot(&self) -> Index {
        self.transaction.snapshot()
    }

    /// How many records it writes.
    pub fn writes(&self) -> usize {
        self.transaction.writes()
    }

    /// Ends the batch and returns the submission for
    /// [`Applier::certify_batch`](crate::Applier::certify_batch). If nothing was written, the write
    /// set is empty; no other submission has an empty write set.
    ///
    /// # Errors
    ///
    /// As for a commit before it is submitted: too large, or a conflict on this node.
    pub fn into_submission(
        mut self,
        id: TransactionId,
        low_water: u64,
    ) -> Result<Submission, CommitError> {
        let shared = self.transaction.shared;
        let root = self.transaction.snapshot.meta;
        let installed = Index(shared.installed.load(Ordering::Acquire));
        if root.index < installed {
            return Err(CommitError::SnapshotTooOld { floor: installed });
        }
        let snapshot = root.index;
        self.transaction.use_spare_autoids();
        let mut state: State = std::mem::take(&mut *self.transaction.state.borrow_mut());
        // The callers may learn the numbers even if nothing is written.
        state.overlay.numbering.spend();
        debug_assert_ne!(state.overlay.kind, Some(crate::write_set::Kind::Local), "a local batch");
        if state.overlay.is_empty() {
            // No write set will carry the dependencies, so they become reads.
            for target in &state.overlay.dependencies {
                let point = target.point(state.reads.found());
                state.reads.replicated.point(point);
            }
        }
        state.reads.add_ages();
        state.reads.normalise();
        if !state.reads.local.is_empty() {
            let writer = shared.writer.lock();
            let checked = writer.check_local_reads(&root, &state.reads.local);
            checked.map_err(Refusal::into_commit_error)?;
        }
        expect_at_most(state.reads_bytes(), MAX_READS_BYTES)?;
        self.transaction.prepare_reads_to_travel(&mut state);
        let write_set = if state.overlay.is_empty() {
            Vec::new()
        } else {
            let mut draft = self.transaction.empty_draft(&state.overlay);
            self.transaction.fill_draft(&state.overlay, &mut draft);
            if self.transaction.dictionary.has_expiry() {
                self.transaction.heed_expiry(&mut draft, None)?;
            }
            expect_at_most(draft.measure(), MAX_WRITE_SET_BYTES)?;
            let mut bytes = draft.encode();
            stamp(&mut bytes, id, low_water);
            bytes
        };
        Ok(Submission {
            id,
            low_water,
            snapshot,
            isolation: Isolation::Serializable,
            write_set: write_set.into(),
            reads: std::mem::take(&mut state.reads.replicated),
            attempts: 0,
            series: 0,
        })
    }
}

/// The message of a caught panic.
pub fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied().map(str::to_owned);
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "no panic message".to_owned())
}
