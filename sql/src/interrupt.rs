//! Stopping a statement that runs: because the program asks for that, or because the statement has
//! used up its budget.
//!
//! A driver that must not block, such as one that holds Python's interpreter, *tries* a statement.
//! Every loop looks for an interrupt after [`BUDGET_ROWS`] steps, and so does every wait. A tried
//! statement ends at its first look, as an interrupted one does, and the driver runs it again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use crate::Error;

/// The steps of a loop between two looks. They take some tens of microseconds.
pub(crate) const BUDGET_ROWS: usize = 512;

/// Interrupts the statements of one session from any thread. It may outlive the session.
#[derive(Clone, Debug)]
pub struct InterruptHandle(pub(crate) Arc<Interrupt>);

impl InterruptHandle {
    /// Ends the running statement soon, with [`ErrorKind::Interrupted`](crate::ErrorKind). Does
    /// nothing to statements that begin later, nor to a commit in progress. It only sets a
    /// flag, so a signal handler may call it.
    pub fn interrupt(&self) {
        self.0.is_asked.store(true, Ordering::Relaxed);
    }
}

pub(crate) type Check = Box<dyn FnMut() -> bool + Send>;

#[derive(Default)]
pub(crate) struct Interrupt {
    is_asked: AtomicBool,
    check: Mutex<Option<Check>>,
    is_trying: AtomicBool,
    /// The statement has gone beyond the budget, whether it was tried or not.
    is_long: AtomicBool,
}

impl Interrupt {
    pub(crate) fn clear(&self) {
        self.is_asked.store(false, Ordering::Relaxed);
    }

    /// Gives the next statement a new budget, which ends that statement if it `is_trying`.
    #[inline]
    pub(crate) fn begin_budget(&self, is_trying: bool) {
        self.is_trying.store(is_trying, Ordering::Relaxed);
        self.is_long.store(false, Ordering::Relaxed);
    }

    /// The statement can no longer be taken back, so it must go on. True if it was being tried.
    #[inline]
    pub(crate) fn stop_trying(&self) -> bool {
        let was_trying = self.is_trying();
        self.is_trying.store(false, Ordering::Relaxed);
        was_trying
    }

    #[inline]
    pub(crate) fn is_trying(&self) -> bool {
        self.is_trying.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn is_long(&self) -> bool {
        self.is_long.load(Ordering::Relaxed)
    }

    /// Comes before work that may take long or wait, and has no loop that looks.
    #[inline]
    pub(crate) fn begin_long_work(&self) -> Result<(), Error> {
        self.is_long.store(true, Ordering::Relaxed);
        if self.is_trying() { Err(Error::interrupted()) } else { Ok(()) }
    }

    /// Returns the check before.
    pub(crate) fn set_check(&self, check: Option<Check>) -> Option<Check> {
        std::mem::replace(&mut self.check.lock().unwrap_or_else(PoisonError::into_inner), check)
    }

    /// Once true it stays so for the statement, since a check may say yes only once.
    pub(crate) fn is_due(&self) -> bool {
        if self.begin_long_work().is_err() {
            return true;
        }
        let mut check = self.check.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.is_asked.load(Ordering::Relaxed) && check.as_mut().is_some_and(|check| check()) {
            self.is_asked.store(true, Ordering::Relaxed);
        }
        self.is_asked.load(Ordering::Relaxed)
    }

    /// For loops outside of SQLite.
    #[inline]
    pub(crate) fn at_step(&self, step: usize) -> Result<(), Error> {
        let is_time = step % BUDGET_ROWS == BUDGET_ROWS - 1;
        if is_time && self.is_due() { Err(Error::interrupted()) } else { Ok(()) }
    }
}

impl std::fmt::Debug for Interrupt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Interrupt").field("is_asked", &self.is_asked).finish_non_exhaustive()
    }
}
