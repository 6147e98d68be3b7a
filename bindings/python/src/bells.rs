//! Wakes an event loop when a subscription has a change, so that no Python thread has to wait.

use std::sync::Arc;
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use pyo3::prelude::*;

use crate::waiting::attached;

/// Calls `ring()` when a change is ready for one of the bell's waiters, each of which has a number.
/// The call runs in the database's event thread, once for all waiters that become ready before the
/// next `called()`.
///
/// `ring` must not refer back to the bell's owner: Python's garbage collector cannot see that
/// reference.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Bell(Arc<Rope>);

struct Rope {
    ring: Py<PyAny>,
    called: Mutex<Vec<u64>>,
}

#[pymethods]
impl Bell {
    #[new]
    fn new(ring: Py<PyAny>) -> Bell {
        Bell(Arc::new(Rope { ring, called: Mutex::default() }))
    }

    /// Takes the numbers of the ready waiters. The bell rings again for the next ready waiter.
    fn called(&self) -> Vec<u64> {
        std::mem::take(&mut *self.0.called.lock())
    }
}

impl Bell {
    pub(crate) fn waker(&self, number: u64) -> Waker {
        Arc::new(Caller { rope: Arc::clone(&self.0), number }).into()
    }
}

struct Caller {
    rope: Arc<Rope>,
    number: u64,
}

impl Wake for Caller {
    fn wake(self: Arc<Self>) {
        let is_first = {
            let mut called = self.rope.called.lock();
            called.push(self.number);
            called.len() == 1
        };
        if is_first {
            attached(|py| {
                if let Err(raised) = self.rope.ring.call0(py) {
                    raised.write_unraisable(py, None);
                }
            });
        }
    }
}
