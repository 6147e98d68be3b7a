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
        let source = &mut SourceFd(&line.descriptor());
        match line.watched.replace(wanted) {
            None => registry.register(source, Token(number), wanted),
            Some(before) if before != wanted => registry.reregister(source, Token(number), wanted),
            Some(_) => Ok(()),
        }
    }

    /// Reports the line no longer.
    pub(crate) fn unwatch(&self, line: &mut Line) -> io::Result<()> {
        let source = &mut SourceFd(&line.descriptor());
        line.watched.take().map_or(Ok(()), |_| self.0.1.deregister(source))
    }
}
