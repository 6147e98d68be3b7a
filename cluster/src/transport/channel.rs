//! A blocking connection between two processes of one machine, which carries whole messages: for
//! the greeting of a worker, and for its backups.

use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Instant;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use quorate_forks::Unshared;

use super::{Dialled, Line};
use crate::wire::Incoming;

/// More than the largest schema.
const MESSAGE_BYTES_MAX: usize = 1 << 30;

/// Each message is its length in four bytes, the highest first, and then its bytes.
/// A forked child does not keep the socket.
#[derive(Debug)]
pub(crate) struct Channel {
    _unshared: Unshared,
    reader: BufReader<UnixStream>,
    /// The length and the bytes of the next message, as far as they have come.
    coming: [Vec<u8>; 2],
}

impl Channel {
    /// Takes a blocking socket over.
    pub(crate) fn new(socket: UnixStream) -> Self {
        Self {
            _unshared: Unshared::new(&socket),
            reader: BufReader::new(socket),
            coming: Default::default(),
        }
    }

    /// The socket, for time limits and for shutting it down.
    pub(crate) fn socket(&self) -> &UnixStream {
        self.reader.get_ref()
    }

    /// Sends one message of two parts.
    ///
    /// # Errors
    ///
    /// Those of the socket; the other end does not get the message whole.
    pub(crate) fn send(&self, head: &[u8], rest: &[u8]) -> io::Result<()> {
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
    pub(crate) fn receive(&mut self) -> io::Result<Vec<u8>> {
        let limit = self.socket().read_timeout()?;
        let end = limit.and_then(|limit| Instant::now().checked_add(limit));
        let [length, message] = &mut self.coming;
        fill(&mut self.reader, length, 4, end)?;
        let bytes = length.iter().fold(0, |all, byte| all << 8 | usize::from(*byte));
        if bytes > MESSAGE_BYTES_MAX {
            return Err(io::Error::other("received a message that is too long"));
        }
        fill(&mut self.reader, message, bytes, end)?;
        length.clear();
        Ok(std::mem::take(message))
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
