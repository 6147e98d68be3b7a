//! Keeps a socket of the package's Python code from forked children, even if the fork runs none of
//! Python's hooks.

use std::os::fd::RawFd;
use std::sync::Mutex;

use pyo3::prelude::*;

use crate::wakeups::locked;

/// Until `release`, a forked child finds `/dev/null` in place of the descriptor.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Unshared(Mutex<Option<quorate::forks::Unshared>>);

#[pymethods]
impl Unshared {
    #[new]
    fn new(descriptor: RawFd) -> Self {
        Self(Mutex::new(Some(quorate::forks::Unshared::new(&descriptor))))
    }

    /// Call this before closing the descriptor, whose number another file may get.
    fn release(&self) {
        locked(&self.0).take();
    }
}
