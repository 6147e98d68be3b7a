//! Writes to sockets that raise no SIGPIPE.
//!
//! The signal's disposition belongs to the program, and its default ends the process. The standard
//! library suppresses the signal for some of its writes only, and never for vectored ones. Blocking
//! it in the library's threads would not do either, because the program's threads write too.

use std::io::{self, IoSlice, Write};
use std::os::fd::{AsFd, AsRawFd};

use nix::libc;
use nix::sys::socket::{self, MsgFlags};

/// `nix` has no name for this flag on macOS.
const NO_SIGNAL: MsgFlags = MsgFlags::from_bits_retain(libc::MSG_NOSIGNAL);

/// The system's `IOV_MAX`; it refuses a call with more parts.
const PARTS_MAX: usize = 1024;

/// Writes as much of `parts` as a connected socket takes, and returns that number of bytes.
///
/// # Errors
///
/// Those of the system; [`io::ErrorKind::BrokenPipe`] in place of the signal SIGPIPE.
pub fn send(socket: impl AsFd, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    let number = socket.as_fd().as_raw_fd();
    Ok(match parts {
        [bytes] => socket::send(number, bytes, NO_SIGNAL)?,
        _ => {
            let parts = &parts[..parts.len().min(PARTS_MAX)];
            socket::sendmsg::<()>(number, parts, &[], NO_SIGNAL, None)?
        }
    })
}

/// A socket as a [`Write`] that uses [`send`].
#[derive(Debug)]
pub struct Sending<S>(pub S);

impl<S: AsFd> Write for Sending<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        send(&self.0, &[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        send(&self.0, parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use nix::sys::signal::{SigSet, Signal};
    use nix::sys::signalfd::{SfdFlags, SignalFd};

    use super::*;

    #[test]
    fn a_write_to_a_closed_connection_fails_without_a_signal() {
        // A blocked signal stays pending although Rust's runtime ignores it.
        let pipe = SigSet::from(Signal::SIGPIPE);
        pipe.thread_block().unwrap();
        let pending = SignalFd::with_flags(&pipe, SfdFlags::SFD_NONBLOCK).unwrap();
        let (socket, _) = UnixStream::pair().unwrap();
        for count in [1, 2] {
            let error = send(&socket, &vec![IoSlice::new(b"x"); count]).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
        }
        assert!(pending.read_signal().unwrap().is_none());
        nix::unistd::write(&socket, b"x").unwrap_err();
        assert!(pending.read_signal().unwrap().is_some(), "a plain write does raise it");
    }

    #[test]
    fn more_parts_than_the_system_takes_give_a_short_write() {
        let (socket, mut peer) = UnixStream::pair().unwrap();
        let bytes: Vec<u8> = (0..=255).cycle().take(3 * PARTS_MAX).collect();
        let parts: Vec<_> = bytes.chunks(1).map(IoSlice::new).collect();
        assert_eq!(send(&socket, &parts).unwrap(), PARTS_MAX);
        let mut arrived = [0; PARTS_MAX];
        peer.read_exact(&mut arrived).unwrap();
        assert_eq!(arrived, bytes[..PARTS_MAX]);
    }
}
