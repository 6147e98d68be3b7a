//! A client's socket, which remembers its readiness because the poller reports changes only.

use std::io::{self, IoSlice, Read, Write};
use std::os::fd::AsRawFd;

use mio::event::Event;
use mio::net::TcpStream;
use nix::sys::resource::{Resource, getrlimit};
use quorate::forks::{Sending, Unshared, send};
use quorate_monitor::net::unless_blocked;

/// Clients leave so many file descriptors, or a quarter of all if that is fewer, for the node's
/// files and its links to other nodes.
const RESERVED_DESCRIPTORS: u64 = 256;

pub(super) struct Socket {
    _unshared: Unshared,
    stream: TcpStream,
    pub(super) is_readable: bool,
    is_writable: bool,
    /// The end of the input has arrived, perhaps behind bytes that are not read yet.
    is_ending: bool,
}

impl Socket {
    pub(super) fn new(stream: TcpStream) -> Self {
        let _unshared = Unshared::new(&stream);
        Self { _unshared, stream, is_readable: false, is_writable: true, is_ending: false }
    }

    pub(super) fn note(&mut self, event: &Event) {
        self.is_ending |= event.is_read_closed() || event.is_error();
        self.is_readable |= event.is_readable() || self.is_ending;
        self.is_writable |= event.is_writable() || event.is_error();
    }

    /// The number of bytes read, 0 at the end of the input, `None` if none wait.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let count = unless_blocked(|| self.stream.read(buffer))?;
        // A short read has emptied the socket, which spares a second system call.
        self.is_readable = count.is_some_and(|count| count == buffer.len() || self.is_ending);
        Ok(count)
    }

    /// Writes as much as the socket takes, and returns that number of bytes.
    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut written = 0;
        while self.is_writable && written < bytes.len() {
            match unless_blocked(|| Sending(&self.stream).write(&bytes[written..]))? {
                Some(count) => written += count,
                None => self.is_writable = false,
            }
        }
        Ok(written)
    }
}

/// The way for rustls, which hands over many records in one call.
impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Sending(&self.stream).write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        send(&self.stream, parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The system gives out the lowest free descriptor, so its number tells how many are in use.
pub(super) fn takes_reserved_descriptor(stream: &TcpStream) -> bool {
    getrlimit(Resource::RLIMIT_NOFILE).is_ok_and(|(limit, _)| {
        stream.as_raw_fd() as u64 >= limit - RESERVED_DESCRIPTORS.min(limit / 4)
    })
}
