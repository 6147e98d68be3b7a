//! The TLS state of one connection, between its socket and its plain bytes.

use std::io::{self, Read, Write};
use std::sync::Arc;

use der::Decode;
use quorate_monitor::net::unless_blocked;
use rustls::{CertificateError, Error, ServerConnection};

use super::ClientTls;
use super::certificate::Certificate;
use super::subject::rfc2253;
use crate::server::socket::Socket;

/// The most plain bytes that are encrypted ahead of the socket.
const SEALED_BYTES_MAX: usize = 64 << 10;

pub(in crate::server) struct TlsStream {
    connection: ServerConnection,
    /// Counts among the server's handshakes until it is dropped.
    handshake: Option<Arc<()>>,
    /// The number of bytes at the front of the output that are encrypted, but not yet all in the
    /// socket.
    sealed: usize,
    /// The bytes of the current frame that are not encrypted yet.
    frame_rest: usize,
}

/// The result of one read.
#[derive(Default)]
pub(in crate::server) struct Input {
    /// The subject of the client's certificate, when this read has completed the handshake.
    pub(in crate::server) subject: Option<String>,
    pub(in crate::server) bytes: Vec<u8>,
    pub(in crate::server) has_ended: bool,
}

impl TlsStream {
    pub(in crate::server) fn new(tls: &ClientTls, handshakes: &Arc<()>) -> Result<Self, Error> {
        let mut connection = ServerConnection::new(Arc::clone(&tls.config.lock()))?;
        connection.set_buffer_limit(None); // `seal` has the limit
        Ok(Self { connection, handshake: Some(Arc::clone(handshakes)), sealed: 0, frame_rest: 0 })
    }

    pub(in crate::server) fn is_handshaking(&self) -> bool {
        self.handshake.is_some()
    }

    /// Decrypts all complete records, so that the socket's readiness alone tells of more input.
    pub(in crate::server) fn read(
        &mut self,
        socket: &mut Socket,
        buffer: &mut [u8],
    ) -> Result<Input, String> {
        let mut input = Input::default();
        let mut records = match socket.read(buffer) {
            Ok(None) => return Ok(input),
            Ok(Some(0)) | Err(_) => return Ok(Input { has_ended: true, ..input }),
            Ok(Some(count)) => &buffer[..count],
        };
        while !records.is_empty() && !input.has_ended {
            self.connection.read_tls(&mut records).map_err(|error| error.to_string())?;
            let state = self.connection.process_new_packets().map_err(reason)?;
            let start = input.bytes.len();
            input.bytes.resize(start + state.plaintext_bytes_to_read(), 0);
            let plain = &mut input.bytes[start..];
            self.connection.reader().read_exact(plain).map_err(|error| error.to_string())?;
            input.has_ended = state.peer_has_closed();
        }
        if !self.connection.is_handshaking() && self.handshake.take().is_some() {
            input.subject = self.subject().map_err(reason)?;
        }
        Ok(input)
    }

    /// An empty subject names no client, so it gives no identity.
    fn subject(&self) -> Result<Option<String>, Error> {
        let Some([own, ..]) = self.connection.peer_certificates() else { return Ok(None) };
        let name = Certificate::from_der(own).and_then(|own| rfc2253(own.body.subject));
        Ok(Some(name.map_err(|_| CertificateError::BadEncoding)?).filter(|name| !name.is_empty()))
    }

    /// Returns the number of bytes whose records the socket has taken completely. The caller keeps
    /// the others and offers them again, so it never closes a connection with records unsent.
    pub(in crate::server) fn send(
        &mut self,
        socket: &mut Socket,
        output: &[u8],
    ) -> io::Result<usize> {
        let mut sent = 0;
        while self.flush(socket)? {
            // An aborted connection has thrown its output away.
            sent = output.len().min(sent + std::mem::take(&mut self.sealed));
            if sent == output.len() {
                break;
            }
            self.seal(&output[sent..])?;
        }
        Ok(sent)
    }

    /// Ends a record with each frame. kazoo reads one frame and then waits for its socket, so it
    /// would not notice a second frame in the same record.
    fn seal(&mut self, mut output: &[u8]) -> io::Result<()> {
        while !output.is_empty() && self.sealed < SEALED_BYTES_MAX {
            if self.frame_rest == 0 {
                // The text that answers a four-letter word looks like one very long frame.
                let length = output.first_chunk().map_or(0, |head| u32::from_be_bytes(*head));
                self.frame_rest = (length as usize).saturating_add(4);
            }
            let count = self.frame_rest.min(output.len()).min(SEALED_BYTES_MAX - self.sealed);
            self.connection.writer().write_all(&output[..count])?;
            self.frame_rest -= count;
            self.sealed += count;
            output = &output[count..];
        }
        Ok(())
    }

    /// Returns whether the socket has taken all records.
    fn flush(&mut self, socket: &mut Socket) -> io::Result<bool> {
        while self.connection.wants_write() {
            if unless_blocked(|| self.connection.write_tls(socket))?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Sends the last alert, if the socket has room for it.
    pub(in crate::server) fn close(&mut self, socket: &mut Socket) {
        self.connection.send_close_notify();
        let _ = self.flush(socket); // the socket is closed next in any case
    }
}

fn reason(error: Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::Other(reason)) => reason.to_string(),
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the trust store lacks the issuer of its certificate".to_owned()
        }
        Error::InvalidMessage(_) => format!("{error}; is the client set to use TLS?"),
        other => other.to_string(),
    }
}
