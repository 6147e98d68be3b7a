//! A descriptor that a waker makes readable, for a program's own `poll` or `epoll`.

use std::ffi::c_int;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};

use nix::sys::eventfd::{EfdFlags, EventFd};

use crate::results::{Answer, Failure, QUORATE_SYSTEM};

/// Dropping it closes the descriptor, although its wakers may live on.
pub(crate) struct Readiness {
    descriptor: Arc<EventFd>,
    waker: Waker,
}

struct Signal(Weak<EventFd>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        if let Some(descriptor) = self.0.upgrade() {
            let _ = descriptor.write(1); // a full counter is readable too
        }
    }
}

impl Readiness {
    /// It is readable at first. The error says that `subject` goes on.
    pub(crate) fn new(subject: &str) -> Answer<Readiness> {
        quorate::forks::reserve_stdio();
        let made = EventFd::from_value_and_flags(1, EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK);
        let descriptor = Arc::new(made.map_err(|why| {
            Failure::new(
                QUORATE_SYSTEM,
                format!("cannot create a file descriptor: {why}; {subject} continues"),
            )
        })?);
        let waker = Waker::from(Arc::new(Signal(Arc::downgrade(&descriptor))));
        Ok(Readiness { descriptor, waker })
    }

    pub(crate) fn fd(&self) -> c_int {
        self.descriptor.as_fd().as_raw_fd()
    }

    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Makes it unreadable until the next wake.
    pub(crate) fn clear(&self) {
        let _ = self.descriptor.read(); // it may be clear already
    }
}
