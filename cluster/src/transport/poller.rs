//! Which sockets are ready: one wait for all of them, and for streams over MPI if there are any.
//!
//! One thread can wait on the poller while another uses the rest of the transport. The poller knows
//! no connections.

use std::io;
use std::time::Duration;

use mio::event::Event;
use mio::{Events, Poll, Token};
use quorate_forks::Unshared;

use super::mpi;

/// A readiness event of one socket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ready {
    pub(super) token: Token,
    pub(super) is_writable: bool,
    /// The other side sends no more, or it failed.
    pub(super) is_ending: bool,
}

impl From<&Event> for Ready {
    fn from(event: &Event) -> Self {
        let is_ending = event.is_read_closed() || event.is_error();
        Self { token: event.token(), is_writable: event.is_writable(), is_ending }
    }
}

/// Reports which sockets are ready.
pub(crate) struct Poller {
    _unshared: Unshared,
    poll: Poll,
    ready: Events,
    /// Watches the streams over MPI, if this node has any.
    mpi: Option<mpi::Poller>,
}

impl Poller {
    pub(super) fn new(poll: Poll, mpi: Option<mpi::Poller>) -> Self {
        Self { _unshared: Unshared::new(&poll), poll, ready: Events::with_capacity(256), mpi }
    }

    /// Waits until a socket is ready, the waker is used or the time is over.
    pub(crate) fn wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        let Self { poll, ready, mpi, .. } = self;
        let Some(mpi) = mpi else { return wait_for_sockets(poll, ready, timeout) };
        mpi.wait(timeout, |timeout| {
            wait_for_sockets(poll, ready, Some(timeout))?;
            Ok(!ready.is_empty())
        })
    }

    /// The sockets that the last wait found ready.
    pub(super) fn ready(&mut self) -> impl Iterator<Item = Ready> {
        let over_mpi = self.mpi.as_mut().map(mpi::Poller::take_ready);
        self.ready.iter().map(Ready::from).chain(over_mpi.into_iter().flatten())
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn has_mpi(&self) -> bool {
        self.mpi.is_some()
    }

    /// Forgets the ready sockets, once each was handled.
    pub(super) fn clear(&mut self) {
        self.ready.clear();
    }
}

fn wait_for_sockets(
    poll: &mut Poll,
    ready: &mut Events,
    timeout: Option<Duration>,
) -> io::Result<()> {
    match poll.poll(ready, timeout) {
        Err(error) if error.kind() == io::ErrorKind::Interrupted => {
            ready.clear();
            Ok(())
        }
        other => other,
    }
}
