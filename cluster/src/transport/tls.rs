//! TLS sockets, and the checks of a peer's claims against its certificate.
//!
//! ```text
//!   Connection <--plain bytes-- session <--records-- socket
//!              --slices------->         --records-->
//! ```
//!
//! A session never blocks: it is fed received bytes and asked for bytes to send. So a connection is
//! the same state machine with or without TLS. A hello waits in the session until both sides have
//! verified the certificates, and [`HANDSHAKE_MS`](super::HANDSHAKE_MS) covers both handshakes. No
//! peer can make a session hold more than [`ARRIVED_BYTES`], [`UNSENT_BYTES`] and a record or two.

use std::io::{self, ErrorKind, IoSlice, Read, Write};

use mio::Token;
use quorate_consensus::NodeId;
use rustls::Connection as Session;
use rustls::pki_types::CertificateDer;
use tracing::warn;

use super::connection::Ended;
use super::socket::Socket;
use super::{LinkEvent, Transport};
use crate::error::RejectReason;
use crate::tls::{TlsError, Who};

/// How much is read from the operating system at once: two full records.
const ARRIVED_BYTES: usize = 32 << 10;

/// How much output a session buffers while the socket is full.
const UNSENT_BYTES: usize = 128 << 10;

/// How much may arrive without any application data: enough for the longest handshake or for TLS's
/// own messages. Such bytes cost the receiver as much as data does.
const WORDLESS_BYTES_MAX: usize = 128 << 10;

/// A socket and the session on it.
#[derive(Debug)]
pub(super) struct TlsSocket {
    pub(super) raw: Socket,
    session: Session,
    /// Received bytes; the session has consumed `taken` of the first `length`.
    arrived: Box<[u8]>,
    taken: usize,
    length: usize,
    /// Bytes received since the last application data.
    wordless: usize,
    /// Bytes received that [`TlsSocket::arrived_bytes`] has not reported yet.
    untold: usize,
    /// The sending side is to be closed when all is sent.
    finishing: bool,
}

/// Lets a session write its records to the socket.
struct Records<'a>(&'a mut Socket);

impl Write for Records<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.write(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TlsSocket {
    pub(super) fn new(raw: Socket, mut session: Session) -> Self {
        session.set_buffer_limit(Some(UNSENT_BYTES));
        let arrived = vec![0; ARRIVED_BYTES].into_boxed_slice();
        Self {
            raw,
            session,
            arrived,
            taken: 0,
            length: 0,
            wordless: 0,
            untold: 0,
            finishing: false,
        }
    }

    /// Reads application data. `Ok(0)` at the end of the connection.
    ///
    /// An end without a close notification is a normal end too, because a killed process ends that
    /// way. An attacker who cuts the connection gains nothing from this: a frame is either whole or
    /// ignored, and a broken link is dialled again.
    pub(super) fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        loop {
            match self.session.reader().read(&mut bytes[filled..]) {
                Ok(0) => return Ok(filled),
                Ok(count) => {
                    self.wordless = 0;
                    filled += count;
                    if filled == bytes.len() {
                        return Ok(filled);
                    }
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            if self.taken == self.length {
                if filled > 0 {
                    return Ok(filled);
                }
                if !self.receive()? {
                    return Ok(0);
                }
            }
            self.take()?;
        }
    }

    /// The bytes received since the last call, including TLS's own records.
    pub(super) fn arrived_bytes(&mut self) -> usize {
        std::mem::take(&mut self.untold)
    }

    /// Sends as much as fits. Bytes that a full socket does not take wait in the session.
    pub(super) fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush()?;
        let count = self.session.writer().write_vectored(slices)?;
        match self.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ if count == 0 => Err(ErrorKind::WouldBlock.into()),
            _ => Ok(count),
        }
    }

    /// Sends the session's buffered output.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut Records(&mut self.raw)) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.finishing {
            self.finishing = false;
            self.raw.finish();
        }
        Ok(())
    }

    /// Whether the session holds output that a full socket did not take.
    pub(super) fn is_full(&self) -> bool {
        self.session.wants_write()
    }

    /// Announces the end, and closes the sending side when all is sent.
    pub(super) fn finish(&mut self) {
        self.session.send_close_notify();
        self.finishing = true;
        // The next flush sends the rest; a broken connection shows on the next read.
        let _ = self.flush();
    }

    fn is_of(&self, who: Who) -> bool {
        self.chain().first().is_some_and(|certificate| who.is_named_by(certificate))
    }

    /// The certificates that the other side presented, its own first.
    pub(super) fn chain(&self) -> &[CertificateDer<'static>] {
        self.session.peer_certificates().unwrap_or_default()
    }

    /// Reads more from the operating system; false at the end.
    fn receive(&mut self) -> io::Result<bool> {
        if self.wordless > WORDLESS_BYTES_MAX {
            return Err(TlsError::Wordless.into());
        }
        let begun = !self.session.is_handshaking();
        match self.raw.read(&mut self.arrived) {
            Ok(0) if begun => Ok(false),
            Ok(0) => Err(TlsError::CutOff.into()),
            Err(error) if error.kind() == ErrorKind::ConnectionReset && !begun => {
                Err(TlsError::CutOff.into())
            }
            Err(error) => Err(error),
            Ok(count) => {
                (self.taken, self.length) = (0, count);
                self.wordless += count;
                self.untold += count;
                Ok(true)
            }
        }
    }

    /// Feeds the received bytes to the session, and sends its response.
    fn take(&mut self) -> io::Result<()> {
        let mut rest = &self.arrived[self.taken..self.length];
        self.taken += self.session.read_tls(&mut rest)?;
        let processed = self.session.process_new_packets();
        let answered = match self.flush() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            other => other,
        };
        // The session's error takes precedence: the response was then an alert, which may be lost.
        processed.map_err(TlsError::from)?;
        answered
    }
}

impl Transport {
    /// Wraps a socket in TLS if this node uses it: as a client of `dialled`, or else as a server.
    pub(super) fn secure(&mut self, raw: Socket, dialled: Option<NodeId>) -> io::Result<Socket> {
        let Some(tls) = &mut self.settings.tls else { return Ok(raw) };
        let session = match dialled {
            Some(node) => tls.dial(Who::Node(node))?.into(),
            None => tls.accept()?.into(),
        };
        Ok(Socket::Tls(Box::new(TlsSocket::new(raw, session))))
    }

    /// Whether the peer's certificate entitles it to act as `who`. Always true without mutual TLS.
    pub(super) fn is_certified(&self, token: Token, who: Who) -> bool {
        match (&self.settings.tls, &self.connections[&token].socket) {
            (Some(tls), Socket::Tls(socket)) => !tls.is_mutual() || socket.is_of(who),
            (tls, _) => tls.is_none(),
        }
    }

    /// Reports a TLS failure on a connection to a node, once until the link comes up.
    pub(super) fn note_distrust(&mut self, node: NodeId, ended: &Ended) {
        let reason = RejectReason::NoTls;
        let link = &mut self.links[node.0 as usize];
        let is_tls = matches!(ended, Ended::Io(error) if TlsError::is(error));
        if is_tls && !link.up && link.refusal != Some(reason) {
            link.refusal = Some(reason);
            warn!(node = node.0, %ended, "no TLS connection to the other node");
            self.events.push_back(LinkEvent::Refused { node, reason, by_us: true });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::net::UnixStream;
    use std::sync::Arc;

    use quorate_crypto::suites::TLS13_AES_256_GCM_SHA384;
    use rcgen::{CertificateParams, KeyPair};
    use rustls::crypto::cipher::{OutboundChunks, OutboundPlainMessage};
    use rustls::pki_types::PrivateKeyDer;
    use rustls::{
        ClientConfig, ClientConnection, ConnectionTrafficSecrets, ContentType, ProtocolVersion,
        RootCertStore, ServerConfig, ServerConnection,
    };

    use super::super::connection::Connection;
    use super::super::state::State;
    use super::*;

    /// A node's connection and the client at its other end, after the TLS handshake.
    fn greeted() -> (Connection, ClientConnection, UnixStream) {
        let provider = Arc::new(quorate_crypto::provider());
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(["node".to_owned()]).unwrap().self_signed(&key);
        let certificate = certificate.unwrap().der().clone();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone()).unwrap();
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], PrivateKeyDer::from(key))
            .unwrap();
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        client.enable_secret_extraction = true;
        let (mut stream, accepted) = UnixStream::pair().unwrap();
        stream.set_nonblocking(true).unwrap();
        accepted.set_nonblocking(true).unwrap();
        let session = ServerConnection::new(Arc::new(server)).unwrap();
        let raw = Socket::Unix(mio::net::UnixStream::from_std(accepted));
        let socket = Socket::Tls(Box::new(TlsSocket::new(raw, session.into())));
        let mut node = Connection::new(Token(2), socket, State::AwaitHello, 0);
        let name = "node".try_into().unwrap();
        let mut peer = ClientConnection::new(Arc::new(client), name).unwrap();
        while peer.is_handshaking() {
            stream.write_all(&said(&mut peer)).unwrap();
            assert_eq!(node.read(&mut [0; 100], 0).unwrap(), 0);
            peer.read_tls(&mut stream).unwrap();
            peer.process_new_packets().unwrap();
        }
        stream.write_all(&said(&mut peer)).unwrap();
        (node, peer, stream)
    }

    fn said(peer: &mut ClientConnection) -> Vec<u8> {
        let mut bytes = Vec::new();
        while peer.wants_write() {
            peer.write_tls(&mut bytes).unwrap();
        }
        bytes
    }

    #[test]
    fn tls_records_without_data_count_against_the_iteration() {
        let (mut node, mut peer, mut stream) = greeted();
        (0..20).for_each(|_| peer.refresh_traffic_keys().unwrap());
        peer.writer().write_all(b"x").unwrap();
        let bytes = said(&mut peer);
        stream.write_all(&bytes).unwrap();
        assert!(node.read(&mut [0; 100], 0).unwrap() >= bytes.len());
    }

    #[test]
    fn a_peer_that_sends_only_empty_records_is_disconnected() {
        let (mut node, peer, mut stream) = greeted();
        let (mut sequence, secrets) = peer.dangerous_extract_secrets().unwrap().tx;
        let ConnectionTrafficSecrets::Aes256Gcm { key, iv } = secrets else { panic!("the best") };
        let suite = TLS13_AES_256_GCM_SHA384.tls13().unwrap();
        let mut sealing = suite.aead_alg.encrypter(key, iv);
        // The kind of a record follows its content, and zeros after that are padding.
        let mut padding = vec![0; 16_000];
        padding[0] = ContentType::ApplicationData.into();
        let ended = (0..20).find_map(|_| {
            let message = OutboundPlainMessage {
                typ: ContentType::from(0),
                version: ProtocolVersion::TLSv1_2,
                payload: OutboundChunks::Single(&padding),
            };
            let record = sealing.encrypt(message, sequence).unwrap().encode();
            sequence += 1;
            stream.write_all(&record).unwrap();
            node.read(&mut [0; 100], 0).err()
        });
        let ended = ended.unwrap().to_string();
        assert!(ended.contains("records without data"), "{ended}");
    }
}
