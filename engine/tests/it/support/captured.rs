//! A database whose commits are kept for the test, which applies them when it likes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use quorate_engine::{
    Access, BeginError, CommitError, CommitOptions, CommitPath, CommitTicket, Database,
    DatabaseParams, Submission, TransactionId,
};
use quorate_schema::Dictionary;

/// Keeps the newest submission, and tells its program that the outcome is not known.
#[derive(Default)]
pub(crate) struct Capture {
    submitted: Mutex<Option<Submission>>,
    sequences: AtomicU64,
    /// The id and the low water mark of the next transaction, if they are not to be counted up.
    pub(crate) next: Mutex<Option<(TransactionId, u64)>>,
    pub(crate) takes_patches: AtomicBool,
}

impl Capture {
    pub(crate) fn open(ddl: &str, params: DatabaseParams) -> (Database, Arc<Capture>) {
        let capture = Arc::new(Capture::default());
        let path = Arc::clone(&capture) as Arc<dyn CommitPath>;
        let dictionary = Dictionary::parse(ddl).unwrap();
        (Database::open_with("captured", dictionary, params, path).unwrap(), capture)
    }

    /// What was submitted last, if it was not asked for before.
    pub(crate) fn take(&self) -> Option<Submission> {
        self.submitted.lock().unwrap().take()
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
        let id = submission.id;
        *self.submitted.lock().unwrap() = Some(submission);
        Err(CommitError::InDoubt(id))
    }

    fn may_send_patches(&self) -> bool {
        self.takes_patches.load(Ordering::Relaxed)
    }

    fn next_id(&self) -> (TransactionId, u64) {
        if let Some(chosen) = self.next.lock().unwrap().take() {
            return chosen;
        }
        let sequence = self.sequences.fetch_add(1, Ordering::Relaxed) + 1;
        (TransactionId { origin: 5, sequence }, sequence.saturating_sub(20))
    }
}
