//! Clients whose requests the event loop takes together sleep together, and are woken at once.
//!
//! Such requests are mostly answered together too. Woken one by one, each client would take the
//! processor from the event loop and give it back: two context switches and a system call for each.
//! A client that is woken without an answer sleeps again.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The most requests in one cohort. It bounds the clients that an answer can wake needlessly.
const MEMBERS_MAX: usize = 32;

/// Where clients sleep. One system call wakes them all.
#[derive(Debug, Default)]
pub struct Cohort {
    sleepers: Mutex<usize>,
    answered: Condvar,
}

/// The cohort that new requests join.
#[derive(Debug, Default)]
pub struct Cohorts {
    open: Option<Arc<Cohort>>,
    members: usize,
}

impl Cohort {
    /// Sleeps until `is_answered`, or for `limit`. [`Cohort::wake`] must follow each answer.
    pub(super) fn sleep(&self, is_answered: impl Fn() -> bool, limit: Option<Duration>) {
        // The answer is checked under the lock, which `wake` takes after the answer is there.
        let mut sleepers = self.sleepers();
        *sleepers += 1;
        let goes_on = |_: &mut usize| !is_answered();
        sleepers = match limit {
            None => {
                self.answered.wait_while(sleepers, goes_on).unwrap_or_else(PoisonError::into_inner)
            }
            Some(limit) => {
                let waited = self.answered.wait_timeout_while(sleepers, limit, goes_on);
                waited.unwrap_or_else(PoisonError::into_inner).0
            }
        };
        *sleepers -= 1;
    }

    pub(super) fn wake(&self) {
        let has_sleepers = *self.sleepers() > 0;
        if has_sleepers {
            self.answered.notify_all();
        }
    }

    fn sleepers(&self) -> MutexGuard<'_, usize> {
        self.sleepers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cohorts {
    /// The cohort of a new request.
    pub fn join(&mut self) -> Arc<Cohort> {
        if self.members >= MEMBERS_MAX {
            self.close();
        }
        self.members += 1;
        Arc::clone(self.open.get_or_insert_default())
    }

    /// Later requests belong to another cohort.
    pub fn close(&mut self) {
        *self = Self::default();
    }
}
