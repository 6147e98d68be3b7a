//! Test doubles that the tests of several crates share. The product must never depend on them.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_engine::{
    Access, Acknowledged, BeginError, CommitError, CommitOptions, CommitPath, CommitTicket,
    Database, Index, Refusal, Submission, Tail, TransactionId,
};
use quorate_log::{Folder, Log, Params};

/// Overwrites a part of the state of a stopped node's log; `engine/log/FORMATS.md` has the
/// offsets.
///
/// # Panics
///
/// If the log cannot be opened or written, or its state is too short.
pub fn overwrite_state(folder: &Path, offset: usize, bytes: &[u8]) {
    let disk = Arc::new(Folder::open(folder.join("log")).expect("the node is stopped"));
    let (mut log, mut found) = Log::open(disk, Params::default()).expect("the log is whole");
    found.state[offset..][..bytes.len()].copy_from_slice(bytes);
    log.save_state(&found.state).expect("the disk works");
}

/// A [`CommitPath`] that keeps every submission for the test.
///
/// By default it commits nothing: a commit returns [`CommitError::InDoubt`], and the test calls
/// [`Capture::take`] and orders the submission itself. After [`Capture::apply_to`] or
/// [`Capture::decide_with`], a commit is decided at once.
///
/// Sequences count up from 1. The origin is 0 and the low water mark 1 until the test sets them.
#[derive(Default)]
pub struct Capture {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    submissions: Vec<Submission>,
    origin: u128,
    /// The newest sequence handed out.
    sequence: u64,
    low_water: u64,
    /// Replaces `origin` and `low_water`.
    numbering: Option<Numbering>,
    /// Overrides the numbering for one commit.
    next_id: Option<(TransactionId, u64)>,
    decide: Option<Arc<Decide>>,
    allows_patches: bool,
    allows_emptyings: bool,
}

/// Maps a sequence to a transaction's id and low water mark.
pub type Numbering = fn(u64) -> (TransactionId, u64);

type Decide = dyn Fn(&Submission) -> Result<Index, CommitError> + Send + Sync;

impl Capture {
    /// Removes and returns the newest submission.
    pub fn take(&self) -> Option<Submission> {
        self.state.lock().submissions.pop()
    }

    /// Removes and returns all submissions, oldest first.
    pub fn take_all(&self) -> Vec<Submission> {
        std::mem::take(&mut self.state.lock().submissions)
    }

    /// Certifies, applies and publishes each later commit on `database`, like a leader with an
    /// empty tail. The path and its database then keep each other alive until
    /// [`Capture::stop_deciding`].
    pub fn apply_to(&self, database: &Database) {
        let database = database.clone();
        self.decide_with(move |submission| {
            let applier = database.applier();
            let tail = Tail::new(applier.applied().next());
            applier.certify(&tail, submission).map_err(Refusal::into_commit_error)?;
            Ok(apply(&database, submission))
        });
    }

    /// Lets `decide` give the result of each later commit.
    pub fn decide_with(
        &self,
        decide: impl Fn(&Submission) -> Result<Index, CommitError> + Send + Sync + 'static,
    ) {
        self.state.lock().decide = Some(Arc::new(decide));
    }

    /// Leaves later commits in doubt again.
    pub fn stop_deciding(&self) {
        self.state.lock().decide = None;
    }

    /// Sets the origin of later transaction ids.
    pub fn set_origin(&self, origin: u128) {
        self.state.lock().origin = origin;
    }

    /// Declares the sequences below `low_water` settled. A transaction never advertises a mark
    /// above its own sequence.
    pub fn set_low_water(&self, low_water: u64) {
        self.state.lock().low_water = low_water;
    }

    /// Derives later ids and low water marks from the sequence alone.
    pub fn set_numbering(&self, numbering: Numbering) {
        self.state.lock().numbering = Some(numbering);
    }

    /// Chooses the id and the low water mark of the next commit only. Uses up no sequence.
    pub fn set_next_id(&self, id: TransactionId, low_water: u64) {
        self.state.lock().next_id = Some((id, low_water));
    }

    /// The newest sequence handed out; 0 before the first.
    pub fn newest_sequence(&self) -> u64 {
        self.state.lock().sequence
    }

    /// Lets later write sets empty a class in one operation.
    pub fn allow_emptyings(&self) {
        self.state.lock().allows_emptyings = true;
    }

    /// Lets later write sets carry patches of large records.
    pub fn allow_patches(&self) {
        self.state.lock().allows_patches = true;
    }
}

impl CommitPath for Capture {
    fn admit(&self, _: Access) -> Result<(), BeginError> {
        Ok(())
    }

    fn submit(
        &self,
        submission: Submission,
        _: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        // Applying may call back into this path, so decide without the lock.
        let decide = self.state.lock().decide.clone();
        let result = match decide {
            Some(decide) => decide(&submission),
            None => Err(CommitError::InDoubt(submission.id)),
        };
        self.state.lock().submissions.push(submission);
        Ok(Arc::new(Ok(Acknowledged::from(result?))))
    }

    fn next_id(&self) -> (TransactionId, u64) {
        let mut state = self.state.lock();
        if let Some(chosen) = state.next_id.take() {
            return chosen;
        }
        state.sequence += 1;
        let State { origin, sequence, low_water, numbering, .. } = *state;
        match numbering {
            Some(numbering) => numbering(sequence),
            None => (TransactionId { origin, sequence }, low_water.clamp(1, sequence)),
        }
    }

    fn may_send_emptyings(&self) -> bool {
        self.state.lock().allows_emptyings
    }

    fn may_send_patches(&self) -> bool {
        self.state.lock().allows_patches
    }
}

/// Applies and publishes a certified submission at the next log index, and returns that index.
///
/// # Panics
///
/// If the write set does not apply.
pub fn apply(database: &Database, submission: &Submission) -> Index {
    let applier = database.applier();
    let index = applier.applied().next();
    applier.apply(index, &submission.write_set).expect("a certified write set applies");
    applier.publish();
    index
}
