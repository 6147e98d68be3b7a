//! A TLS 1.3 session after its handshake, reduced to its two keys: 120 bytes in place of 5 KB.
//!
//! The cipher suite still seals and opens each record. Only application data is accepted: an alert
//! or a key update ends the connection, and the node then makes a new one.
//!
//! Invariant: no sequence number is used twice, and none beyond the cipher's limit.

use std::io;

use rustls::crypto::cipher::{InboundOpaqueMessage, OutboundChunks, OutboundPlainMessage};
use rustls::server::UnbufferedServerConnection;
use rustls::{
    CipherSuite, ConnectionTrafficSecrets, ContentType, ProtocolVersion, Tls13CipherSuite,
};

use crate::tls::TlsError;

const HEADER_BYTES: usize = 5;

/// The longest encrypted record (RFC 8446, 5.2).
const RECORD_BYTES_MAX: usize = (1 << 14) + 256;

/// The most records that an AES key may seal (RFC 8446, 5.5).
const RECORDS_MAX: u64 = 1 << 24;

pub(super) struct Traffic {
    suite: &'static Tls13CipherSuite,
    sending: Direction,
    receiving: Direction,
}

struct Direction {
    key: [u8; 32],
    iv: [u8; 12],
    sequence: u64,
}

impl Traffic {
    /// The suite of a session that can be reduced. rustls takes keys back only if they have 256
    /// bits, as those of the default suite have.
    pub(super) fn suite_of(tls: &UnbufferedServerConnection) -> Option<&'static Tls13CipherSuite> {
        let suite = tls.negotiated_cipher_suite()?;
        suite.tls13().filter(|_| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256)
    }

    /// Takes over from a session that has nothing left to send.
    pub(super) fn new(
        tls: UnbufferedServerConnection,
        suite: &'static Tls13CipherSuite,
    ) -> io::Result<Self> {
        let (secrets, _) = tls.dangerous_into_kernel_connection().map_err(TlsError::from)?;
        let keys = Direction::new(secrets.tx).zip(Direction::new(secrets.rx));
        let (sending, receiving) = keys.ok_or(io::ErrorKind::Unsupported)?;
        Ok(Self { suite, sending, receiving })
    }

    /// Whether it is time for a new connection: after 97 days of one request a second.
    pub(super) fn is_worn(&self) -> bool {
        self.sending.sequence >= RECORDS_MAX / 2
    }

    /// Takes all whole records out of `arrived`, and returns their data.
    pub(super) fn open(&mut self, arrived: &mut Vec<u8>) -> io::Result<Vec<u8>> {
        let mut received = Vec::new();
        while let Some((header, rest)) = arrived.split_first_chunk_mut::<HEADER_BYTES>() {
            let [kind, major, minor, high, low] = *header;
            let length = usize::from(u16::from_be_bytes([high, low]));
            if length > RECORD_BYTES_MAX {
                return Err(TlsError::from(rustls::Error::PeerSentOversizedRecord).into());
            }
            let Some(body) = rest.get_mut(..length) else { break };
            let version = u16::from_be_bytes([major, minor]).into();
            let record = InboundOpaqueMessage::new(kind.into(), version, body);
            let Direction { key, iv, .. } = self.receiving;
            let mut cipher = self.suite.aead_alg.decrypter(key.into(), iv.into());
            let plain =
                cipher.decrypt(record, self.receiving.advance()?).map_err(TlsError::from)?;
            if plain.typ != ContentType::ApplicationData {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            received.extend_from_slice(plain.payload);
            arrived.drain(..HEADER_BYTES + length);
        }
        Ok(received)
    }

    /// One record with this data, which must be shorter than 16 KiB.
    pub(super) fn seal(&mut self, data: &[u8]) -> io::Result<Vec<u8>> {
        let plain = OutboundPlainMessage {
            typ: ContentType::ApplicationData,
            version: ProtocolVersion::TLSv1_2,
            payload: OutboundChunks::Single(data),
        };
        let Direction { key, iv, .. } = self.sending;
        let mut cipher = self.suite.aead_alg.encrypter(key.into(), iv.into());
        Ok(cipher.encrypt(plain, self.sending.advance()?).map_err(TlsError::from)?.encode())
    }
}

impl Direction {
    fn new((sequence, secrets): (u64, ConnectionTrafficSecrets)) -> Option<Self> {
        use ConnectionTrafficSecrets::{Aes256Gcm, Chacha20Poly1305};
        let (Aes256Gcm { key, iv } | Chacha20Poly1305 { key, iv }) = secrets else { return None };
        Some(Self {
            key: key.as_ref().try_into().ok()?,
            iv: iv.as_ref().try_into().ok()?,
            sequence,
        })
    }

    /// The number of the next record.
    fn advance(&mut self) -> io::Result<u64> {
        if self.sequence >= RECORDS_MAX {
            return Err(io::Error::other("the connection's keys have reached their usage limit"));
        }
        self.sequence += 1;
        Ok(self.sequence - 1)
    }
}
