//! The waker, by which another thread ends the wait for sockets.
//!
//! On Linux that takes a descriptor, which a forked child must not keep: the child's copy would
//! wake its parent. Elsewhere there is none, and `mio` does it all.

use std::sync::Arc;
use std::task;

#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) use mio::Waker;

#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) use event::Waker;

#[cfg(any(target_os = "linux", target_os = "android"))]
mod event {
    use std::io;
    use std::os::fd::{AsFd, AsRawFd};

    use mio::event::Source;
    use mio::unix::SourceFd;
    use mio::{Interest, Registry, Token};
    use nix::sys::eventfd::{EfdFlags, EventFd};
    use quorate_forks::Unshared;

    /// Wakes the thread that waits on the poll whose registry it was created with.
    #[derive(Debug)]
    pub(crate) struct Waker {
        _unshared: Unshared,
        event: EventFd,
    }

    impl Waker {
        /// Creates a waker whose events carry `token`.
        pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
            quorate_forks::reserve_stdio();
            let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
            let number = event.as_fd().as_raw_fd();
            SourceFd(&number).register(registry, token, Interest::READABLE)?;
            Ok(Self { _unshared: Unshared::new(&number), event })
        }

        /// Ends the current wait, or else the next one.
        pub(crate) fn wake(&self) -> io::Result<()> {
            // Each write is a separate event. The counter is never read: it has room for 2^64
            // writes.
            self.event.write(1)?;
            Ok(())
        }
    }
}

/// Lets a future end the wait of the thread that polls it.
pub(crate) fn task_waker(waker: &Arc<Waker>) -> task::Waker {
    struct Task(Arc<Waker>);
    impl task::Wake for Task {
        fn wake(self: Arc<Self>) {
            let _ = self.0.wake(); // else the thread's next look at the clock finds the work
        }
    }
    Arc::new(Task(Arc::clone(waker))).into()
}
