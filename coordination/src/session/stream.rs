//! A client's socket as a stream of frames. Only connecting blocks.

use std::io::{self, ErrorKind, Read, Write};
use std::net::ToSocketAddrs;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use quorate::forks::{Sending, Unshared};
use quorate_monitor::net::unless_blocked;
use rustls::ClientConnection;

use crate::tree::answers::REPLY_BYTES_MAX;

/// A list of children or of replayed events can be longer than a subtree.
const FRAME_BYTES_MAX: usize = 4 * REPLY_BYTES_MAX;

pub(super) struct Stream {
    _unshared: Unshared,
    socket: TcpStream,
    tls: Option<ClientConnection>,
    buffer: Vec<u8>,
    input: BytesMut,
    output: BytesMut,
}

impl Stream {
    /// A name can stand for several servers, of which `turn` chooses the first to try.
    pub(super) fn connect(
        host: &str,
        tls: Option<ClientConnection>,
        turn: usize,
        limit: Duration,
        registry: &Registry,
    ) -> io::Result<Self> {
        let addresses: Vec<_> = host.to_socket_addrs()?.collect();
        let (count, mut socket) = (addresses.len(), Err(ErrorKind::NotFound.into()));
        for place in 0..count {
            let (address, limit) = (&addresses[(turn + place) % count], limit / count as u32);
            quorate::forks::reserve_stdio();
            socket = socket.or_else(|_| std::net::TcpStream::connect_timeout(address, limit));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        let mut socket = TcpStream::from_std(socket);
        registry.register(&mut socket, Token(0), Interest::READABLE | Interest::WRITABLE)?;
        let (buffer, input, output) = (vec![0; 64 << 10], BytesMut::new(), BytesMut::new());
        Ok(Self { _unshared: Unshared::new(&socket), socket, tls, buffer, input, output })
    }

    pub(super) fn put(&mut self, bytes: &[u8]) {
        self.output.extend_from_slice(bytes);
    }

    /// Writes as much as the socket takes.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        let mut socket = Sending(&self.socket);
        loop {
            let written = unless_blocked(|| match &mut self.tls {
                Some(tls) if tls.wants_write() => tls.write_tls(&mut socket),
                _ if self.output.is_empty() => Ok(0),
                Some(tls) => tls.writer().write(&self.output).inspect(|n| self.output.advance(*n)),
                None => socket.write(&self.output).inspect(|n| self.output.advance(*n)),
            });
            if matches!(written?, None | Some(0)) {
                return Ok(());
            }
        }
    }

    /// Unlike the streams of rustls, this reads even while the socket takes no more output.
    fn read(&mut self) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(&mut self.buffer) };
        loop {
            if let Some(count) = unless_blocked(|| tls.reader().read(&mut self.buffer))? {
                return Ok(count);
            }
            tls.read_tls(&mut self.socket)?;
            tls.process_new_packets().map_err(io::Error::other)?;
        }
    }

    /// The next frame without its length, or `None` until the socket is readable again.
    pub(super) fn frame(&mut self) -> io::Result<Option<BytesMut>> {
        loop {
            if let Some(length) = self.input.first_chunk() {
                let length = u32::from_be_bytes(*length) as usize;
                if length > FRAME_BYTES_MAX {
                    return Err(unreadable());
                }
                if self.input.len() >= 4 + length {
                    self.input.advance(4);
                    return Ok(Some(self.input.split_to(length)));
                }
            }
            match unless_blocked(|| self.read())? {
                None => return Ok(None),
                Some(0) => return Err(io::Error::other("the server has closed the connection")),
                Some(count) => self.input.extend_from_slice(&self.buffer[..count]),
            }
        }
    }
}

pub(super) fn unreadable() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the reply is not in ZooKeeper's protocol")
}
