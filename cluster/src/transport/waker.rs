//! The waker, by which another thread ends the wait for sockets.
//!
//! On Linux that takes a descriptor, which a forked child must not keep: the child's copy would
//! wake its parent. Elsewhere there is none, and `mio` does it all.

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
