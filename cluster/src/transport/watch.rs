//! Waiting for lines: until one can be read or written, another thread wakes this one, or the time
//! is over.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Poll, Registry, Token};
use quorate_forks::Unshared;

use super::poller::Poller;
use super::{Line, WAKER, Waker};

/// The end at which one thread waits.
pub(crate) struct Watch {
    sockets: Sockets,
    poller: Poller,
}

/// The end at which any thread chooses the lines. A line is watched until it is dropped.
#[derive(Clone)]
pub(crate) struct Sockets(Arc<(Unshared, Registry)>);

impl Watch {
    /// Creates a watch without a line, and the waker by which other threads end its waits.
    pub(crate) fn new() -> io::Result<(Self, Arc<Waker>)> {
        quorate_forks::reserve_stdio();
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let registry = poll.registry().try_clone()?;
        let sockets = Sockets(Arc::new((Unshared::new(&registry), registry)));
        Ok((Self { sockets, poller: Poller::new(poll, None) }, waker))
    }

    pub(crate) fn sockets(&self) -> Sockets {
        self.sockets.clone()
    }

    /// As [`Sockets::watch`], for the only line.
    pub(crate) fn add(&self, line: &mut Line) -> io::Result<()> {
        self.sockets.watch(line, 1)
    }

    pub(crate) fn wait(&mut self, timeout: Duration) -> io::Result<()> {
        self.poller.wait(Some(timeout))
    }

    /// True if the last wait was not ended by its timeout.
    pub(crate) fn has_ready(&self) -> bool {
        self.poller.has_ready()
    }

    /// The numbers of the lines that the last wait found ready.
    pub(crate) fn ready(&mut self) -> impl Iterator<Item = usize> {
        self.poller.ready().map(|ready| ready.token).filter(|it| *it != WAKER).map(|it| it.0)
    }
}

impl Sockets {
    /// Reports the line under this number, which is not 0. Call it after each flush: room for
    /// writing is reported only if that flush lacked some.
    pub(crate) fn watch(&self, line: &mut Line, number: usize) -> io::Result<()> {
        let (registry, wanted) = (&self.0.1, line.interest());
        let was_muted = std::mem::take(&mut line.is_muted);
        let source = &mut SourceFd(&line.descriptor());
        match line.watched.replace(wanted) {
            None => registry.register(source, Token(number), wanted),
            Some(before) if before != wanted || was_muted => {
                registry.reregister(source, Token(number), wanted)
            }
            Some(_) => Ok(()),
        }
    }

    /// Reports only the line's end. A later [`Sockets::watch`] reports what has arrived meanwhile.
    pub(crate) fn watch_end(&self, line: &mut Line, number: usize) -> io::Result<()> {
        if line.watched.is_none() {
            self.watch(line, number)?;
        }
        // epoll always reports a hang-up. mio has no empty interest, and even with `PRIORITY` each
        // message would wake the waiting thread inside the kernel.
        #[cfg(any(target_os = "linux", target_os = "android"))]
        #[allow(deprecated, reason = "its successor must own the descriptor, which is mio's")]
        if !std::mem::replace(&mut line.is_muted, true) {
            use nix::sys::epoll::{EpollEvent, EpollFlags, EpollOp, epoll_ctl};
            let epoll = std::os::fd::AsRawFd::as_raw_fd(&self.0.1);
            let mut none = EpollEvent::new(EpollFlags::EPOLLET, number as u64);
            epoll_ctl(epoll, EpollOp::EpollCtlMod, line.descriptor(), &mut none)?;
        }
        Ok(())
    }

    /// Reports the line no longer.
    pub(crate) fn unwatch(&self, line: &mut Line) -> io::Result<()> {
        let source = &mut SourceFd(&line.descriptor());
        line.watched.take().map_or(Ok(()), |_| self.0.1.deregister(source))
    }
}

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::Write;
    use std::net::Shutdown;
    use std::os::unix::net::UnixStream;

    use super::super::line::Dialled;
    use super::*;
    use crate::wire::Incoming;

    #[test]
    fn a_line_that_is_watched_for_its_end_loses_no_report() {
        let (own, mut other) = UnixStream::pair().unwrap();
        let mut line = Line::dialled(Dialled::Unix(own), None, 0, Incoming::new()).unwrap();
        let (mut watch, _waker) = Watch::new().unwrap();
        let sockets = watch.sockets();
        let mut is_reported = || watch.wait(Duration::ZERO).is_ok() && watch.has_ready();

        sockets.watch_end(&mut line, 1).unwrap();
        other.write_all(b"answer").unwrap();
        assert!(!is_reported());
        sockets.watch(&mut line, 1).unwrap();
        assert!(is_reported(), "the bytes that came meanwhile");

        sockets.watch_end(&mut line, 1).unwrap();
        other.shutdown(Shutdown::Both).unwrap();
        assert!(is_reported(), "the end");
        assert!(line.read().unwrap() && line.is_drained());
        sockets.watch(&mut line, 1).unwrap();
        assert!(is_reported() && line.read().is_err(), "the end that was not read");
    }
}
