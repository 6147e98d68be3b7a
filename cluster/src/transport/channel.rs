//! A blocking connection between two processes of one machine, which carries whole messages.

use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use quorate_forks::Unshared;

use super::{Dialled, Line};
use crate::backoff::{Backoff, Rest};
use crate::wire::Incoming;

/// More than the largest write set with its reads, and than the numbers of its new records.
const MESSAGE_BYTES_MAX: usize = 1 << 30;

/// How long a receiver looks for a message before it sleeps.
const LINGER: Duration = Duration::from_micros(100);

/// A look that took this long has lost the processor to another program.
const LATE: Duration = Duration::from_millis(1);

/// See the module. Each message is its length in four bytes, the highest first, and then its bytes.
/// A forked child does not keep the socket.
#[derive(Debug)]
pub struct Channel {
    _unshared: Unshared,
    reader: BufReader<UnixStream>,
    /// The length and the bytes of the next message, as far as they have come.
    coming: [Vec<u8>; 2],
    lingers: Backoff,
    rest: Rest,
}

impl Channel {
    /// Takes a blocking socket over.
    pub fn new(socket: UnixStream) -> Self {
        Self {
            _unshared: Unshared::new(&socket),
            reader: BufReader::with_capacity(64 << 10, socket),
            coming: Default::default(),
            lingers: Backoff::default(),
            rest: Rest::default(),
        }
    }

    /// The socket, for time limits and for shutting it down.
    pub fn socket(&self) -> &UnixStream {
        self.reader.get_ref()
    }

    /// Sends one message of two parts.
    ///
    /// # Errors
    ///
    /// Those of the socket; the other end does not get the message whole.
    pub fn send(&self, head: &[u8], rest: &[u8]) -> io::Result<()> {
        let length =
            u32::try_from(head.len() + rest.len()).map_err(io::Error::other)?.to_be_bytes();
        let mut parts = &mut [&length, head, rest].map(IoSlice::new)[..];
        while !parts.is_empty() {
            match quorate_forks::send(self.socket(), parts) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                sent => IoSlice::advance_slices(&mut parts, sent?),
            }
        }
        Ok(())
    }

    /// Waits for the next message.
    ///
    /// # Errors
    ///
    /// `WouldBlock` after the socket's time limit; the next call goes on. After any other error the
    /// channel is useless.
    pub fn receive(&mut self) -> io::Result<Vec<u8>> {
        self.receive_within(self.socket().read_timeout()?)
    }

    /// As [`Channel::receive`], with this limit in place of the socket's.
    pub(crate) fn receive_within(&mut self, limit: Option<Duration>) -> io::Result<Vec<u8>> {
        let end = limit.and_then(|limit| Instant::now().checked_add(limit));
        let [length, message] = &mut self.coming;
        fill(&mut self.reader, length, 4, end)?;
        let bytes = length.iter().fold(0, |all, byte| all << 8 | usize::from(*byte));
        if bytes > MESSAGE_BYTES_MAX {
            return Err(io::Error::other("a message that is too long"));
        }
        fill(&mut self.reader, message, bytes, end)?;
        length.clear();
        Ok(std::mem::take(message))
    }

    /// Looks for the next message for a moment, as long as that pays. Waking two sleeping
    /// processors takes longer than a worker's commit itself.
    pub(crate) fn linger(&mut self) {
        let start = Instant::now();
        if !self.reader.buffer().is_empty() || self.rest.lasts_at(start) || !self.lingers.may_try()
        {
            return;
        }
        let mut has_come = false;
        while !has_come && start.elapsed() < LINGER {
            std::thread::yield_now(); // the other end may need this processor
            has_come = await_bytes(self.socket(), Some(start)).is_ok();
        }
        self.lingers.tried(!has_come);
        self.rest.waited(start, Instant::now(), LATE);
    }

    /// Goes on with a guest's messages. Nothing may have been read ahead.
    pub(crate) fn into_line(self) -> io::Result<Line> {
        let socket = self.socket().try_clone()?;
        Line::dialled(Dialled::Unix(socket), None, 0, Incoming::new())
    }
}

fn fill(
    reader: &mut BufReader<UnixStream>,
    to: &mut Vec<u8>,
    bytes: usize,
    end: Option<Instant>,
) -> io::Result<()> {
    while to.len() < bytes {
        if reader.buffer().is_empty() {
            await_bytes(reader.get_ref(), end)?;
        }
        let there = match reader.fill_buf() {
            Ok([]) => return Err(ErrorKind::UnexpectedEof.into()),
            there => there?,
        };
        let count = there.len().min(bytes - to.len());
        to.extend_from_slice(&there[..count]);
        reader.consume(count);
    }
    Ok(())
}

/// A thread that blocked in `read` would also be woken when the other end reads, and each signal
/// would start its time limit again.
fn await_bytes(socket: &UnixStream, end: Option<Instant>) -> io::Result<()> {
    loop {
        let left = end.map(|end| end.saturating_duration_since(Instant::now()));
        let timeout = left.map_or(PollTimeout::NONE, |left| {
            left.as_micros().div_ceil(1000).try_into().unwrap_or(PollTimeout::MAX)
        });
        match poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], timeout) {
            Ok(0) if timeout == PollTimeout::ZERO => return Err(ErrorKind::WouldBlock.into()),
            Ok(0) | Err(Errno::EINTR) => {}
            ready => return Ok(ready.map(drop)?),
        }
    }
}
