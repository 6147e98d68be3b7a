//! Streams of bytes over MPI, which a node uses as it does sockets.
//!
//! ```text
//!   transport ---- Stream, Listener ----> exchange ---- calls ----> MPI ----> other processes
//!      ^                                     |
//!      +------ Poller: ready streams <-------+
//! ```
//!
//! MPI replaces only the socket. Frames, handshake, timeouts and closing are those of every other
//! connection, so MPI admits exactly the callers that TCP admits.
//!
//! MPI offers no descriptor to wait on, so it must be polled. The node's listener does that in
//! [`Poller::wait`]. It polls [`SPINS`] times without a pause, because the answer to its last
//! message usually arrives soon. After that it sleeps for [`NAP`] between polls. A commit or any
//! other command ends the sleep through the waker, as with TCP. So an unexpected message is noticed
//! up to a millisecond late, and an idle node costs a few percent of a core.
//!
//! A client that sends for a sleeping listener makes its calls in its own thread; hence MPI must
//! allow calls of any thread. The exchange has a lock, and no thread waits for a transfer while it
//! holds that lock.

mod calls;
mod exchange;
mod packet;

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use mio::Token;

use super::Ready;
use super::waker::Waker;
use crate::error::MpiError;
use exchange::{Port, with};

/// How often the listener polls without a pause, yielding the processor each time.
const SPINS: u64 = 100;

/// The sleep between later polls: the shortest timeout of the operating system's readiness call.
const NAP: Duration = Duration::from_millis(1);

/// This process's rank in its job, and the number of processes in the job.
pub(crate) fn job() -> Result<(u32, u32), MpiError> {
    with(|exchange| Ok((exchange.job.rank, exchange.job.size)))
}

/// A port on which a node accepts streams.
#[derive(Debug)]
pub(super) struct Listener {
    port: u16,
}

/// One connection.
#[derive(Debug)]
pub(super) struct Stream {
    id: u64,
}

/// Polls MPI for a node's listener.
#[derive(Debug)]
pub(super) struct Poller {
    port: u16,
}

impl Listener {
    /// Takes a port of this process.
    pub(super) fn bind(rank: u32, port: u16) -> io::Result<Self> {
        let is_free = with(|exchange| {
            if rank != exchange.job.rank {
                return Err(MpiError::OtherRank { rank, own: exchange.job.rank });
            }
            let is_free = !exchange.ports.contains_key(&port);
            if is_free {
                exchange.ports.insert(port, Port::default());
            }
            Ok(is_free)
        })?;
        if is_free { Ok(Self { port }) } else { Err(io::ErrorKind::AddrInUse.into()) }
    }

    /// Begins to connect. Whether that worked shows when the stream becomes writable.
    pub(super) fn dial(&self, to: (u32, u16), tag: i32) -> io::Result<Stream> {
        Ok(with(|exchange| exchange.call(self.port, to, tag)).map(|id| Stream { id })?)
    }

    pub(super) fn accept(&self) -> io::Result<Stream> {
        let waiting = with(|exchange| {
            let port = exchange.ports.get_mut(&self.port).expect("taken until this is dropped");
            Ok(port.waiting.pop_front())
        })?;
        waiting.map(|id| Stream { id }).ok_or_else(|| io::ErrorKind::WouldBlock.into())
    }

    pub(super) fn register(&self, token: Token) -> io::Result<()> {
        Ok(with(|exchange| {
            exchange.ports.get_mut(&self.port).expect("taken until this is dropped").token =
                Some(token);
            Ok(())
        })?)
    }

    /// Creates the poller for the node's listener; `waker` ends its sleep.
    pub(super) fn poller(&self, waker: &Arc<Waker>) -> io::Result<Poller> {
        with(|exchange| {
            exchange.ports.get_mut(&self.port).expect("taken until this is dropped").waker =
                Some(Arc::clone(waker));
            Ok(())
        })?;
        Ok(Poller { port: self.port })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // Once MPI is finalised, the other end cannot be notified.
        let _ = with(|exchange| {
            let port = exchange.ports.remove(&self.port);
            let waiting = port.into_iter().flat_map(|port| port.waiting);
            waiting.into_iter().try_for_each(|id| exchange.end(id, true))
        });
    }
}

impl Stream {
    pub(super) fn connected(&self) -> io::Result<bool> {
        let taken = with(|exchange| Ok(exchange.streams[&self.id].is_taken()))?;
        taken.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
    }

    pub(super) fn read(&self, bytes: &mut [u8]) -> io::Result<usize> {
        let (count, has_ended) = with(|exchange| {
            let count = exchange.read(self.id, bytes)?;
            Ok((count, exchange.streams[&self.id].has_ended()))
        })?;
        if count > 0 || has_ended { Ok(count) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    pub(super) fn write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match with(|exchange| exchange.write(self.id, slices))? {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }

    pub(super) fn finish(&self) -> io::Result<()> {
        Ok(with(|exchange| exchange.end(self.id, false))?)
    }

    pub(super) fn register(&self, token: Token) -> io::Result<()> {
        Ok(with(|exchange| {
            let stream = exchange.streams.get_mut(&self.id).expect("there until this is dropped");
            stream.token = Some(token);
            let (port, ready) = (stream.port(), stream.readiness(token));
            ready.into_iter().for_each(|ready| exchange.notify(port, ready));
            Ok(())
        })?)
    }

    pub(super) fn deregister(&self) -> io::Result<()> {
        Ok(with(|exchange| {
            let stream = exchange.streams.get_mut(&self.id).expect("there until this is dropped");
            stream.token = None;
            Ok(())
        })?)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // Once MPI is finalised, the other end cannot be notified.
        let _ = with(|exchange| exchange.end(self.id, true));
    }
}

impl Poller {
    /// Waits until a stream is ready, `poll` reports an event, or the timeout expires. `poll`
    /// sleeps at most for the given time, and returns whether it saw an event.
    pub(super) fn wait(
        &self,
        timeout: Option<Duration>,
        mut poll: impl FnMut(Duration) -> io::Result<bool>,
    ) -> io::Result<()> {
        let start = Instant::now();
        for asked in 0_u64.. {
            if with(|exchange| exchange.iterate(self.port))? {
                return poll(Duration::ZERO).map(|_| ());
            }
            let left = timeout.map_or(NAP, |timeout| timeout.saturating_sub(start.elapsed()));
            let nap = if asked < SPINS { Duration::ZERO } else { NAP.min(left) };
            if poll(nap)? || left.is_zero() {
                break;
            }
            if nap.is_zero() {
                thread::yield_now();
            }
        }
        Ok(())
    }

    /// Takes the pending readiness events.
    pub(super) fn take_ready(&mut self) -> Vec<Ready> {
        let ready = with(|exchange| {
            let port = exchange.ports.get_mut(&self.port);
            Ok(port.map(|port| std::mem::take(&mut port.ready)))
        });
        ready.ok().flatten().unwrap_or_default()
    }
}
