//! Stopping a statement that runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use crate::Error;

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
}

impl Interrupt {
    pub(crate) fn clear(&self) {
        self.is_asked.store(false, Ordering::Relaxed);
    }

    /// Returns the check before.
    pub(crate) fn set_check(&self, check: Option<Check>) -> Option<Check> {
        std::mem::replace(&mut self.check.lock().unwrap_or_else(PoisonError::into_inner), check)
    }

    /// Once true it stays so for the statement, since a check may say yes only once.
    pub(crate) fn is_due(&self) -> bool {
        let mut check = self.check.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.is_asked.load(Ordering::Relaxed) && check.as_mut().is_some_and(|check| check()) {
            self.is_asked.store(true, Ordering::Relaxed);
        }
        self.is_asked.load(Ordering::Relaxed)
    }

    /// For loops outside of SQLite: looks at every 1024th step.
    #[inline]
    pub(crate) fn at_step(&self, step: usize) -> Result<(), Error> {
        if step % 1024 == 1023 && self.is_due() { Err(Error::interrupted()) } else { Ok(()) }
    }
}

impl std::fmt::Debug for Interrupt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Interrupt").field("is_asked", &self.is_asked).finish_non_exhaustive()
    }
}
