//! The arbiter's end of a TLS session, which holds no buffer while it is idle.
//!
//! A node's sessions keep over 32 KiB each. Thousands of those would not fit a small arbiter.

use std::io;

use rustls::pki_types::CertificateDer;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};

use super::traffic::Traffic;
use crate::tls::{CERT_LIST_BYTES_MAX, Tls, TlsError};

/// The longest handshake message, and room for the headers of its records.
const ARRIVED_BYTES_MAX: usize = CERT_LIST_BYTES_MAX as usize + 4_096;

/// More than a record's header and tag, and a key update before it.
const OVERHEAD_BYTES: usize = 128;

pub(super) struct Session {
    stage: Stage,
    /// Received bytes that are not a whole record or handshake message yet.
    arrived: Vec<u8>,
}

enum Stage {
    Whole(Box<UnbufferedServerConnection>),
    Reduced(Traffic),
}

impl Session {
    pub(super) fn accept(tls: &Tls) -> io::Result<Box<Self>> {
        let stage = Stage::Whole(Box::new(tls.accept_unbuffered()?));
        Ok(Box::new(Self { stage, arrived: Vec::new() }))
    }

    /// The caller's certificate, until the session is reduced.
    pub(super) fn certificate(&self) -> Option<&CertificateDer<'static>> {
        let Stage::Whole(tls) = &self.stage else { return None };
        tls.peer_certificates()?.first()
    }

    /// Keeps only the keys, if the cipher allows that. The handshake must be over.
    pub(super) fn reduce(mut self: Box<Self>) -> io::Result<Box<Self>> {
        self.stage = match self.stage {
            Stage::Whole(tls) => match Traffic::suite_of(&tls) {
                Some(suite) => Stage::Reduced(Traffic::new(*tls, suite)?),
                None => Stage::Whole(tls),
            },
            reduced @ Stage::Reduced(_) => reduced,
        };
        Ok(self)
    }

    /// See [`Traffic::is_worn`].
    pub(super) fn is_worn(&self) -> bool {
        matches!(&self.stage, Stage::Reduced(traffic) if traffic.is_worn())
    }

    /// Returns the application data in `bytes`. TLS's own answers are appended to `unsent`.
    pub(super) fn open(&mut self, bytes: &[u8], unsent: &mut Vec<u8>) -> io::Result<Vec<u8>> {
        if self.arrived.len() > ARRIVED_BYTES_MAX {
            return Err(TlsError::Wordless.into());
        }
        self.arrived.extend_from_slice(bytes);
        let opened = match &mut self.stage {
            Stage::Reduced(traffic) => traffic.open(&mut self.arrived),
            Stage::Whole(tls) => {
                advance(tls, &mut self.arrived, &[], unsent).inspect_err(|_| alert(tls, unsent))
            }
        };
        if self.arrived.is_empty() {
            self.arrived = Vec::new();
        }
        opened
    }

    /// Appends `plain` to `unsent`, encrypted. The handshake must be over.
    pub(super) fn seal(&mut self, plain: &[u8], unsent: &mut Vec<u8>) -> io::Result<()> {
        match &mut self.stage {
            Stage::Reduced(traffic) => traffic.seal(plain).map(|record| unsent.extend(record)),
            Stage::Whole(tls) => advance(tls, &mut self.arrived, plain, unsent).map(drop),
        }
    }
}

/// Handles all whole records, and then encrypts `to_send`. Returns the data that has arrived.
fn advance(
    tls: &mut UnbufferedServerConnection,
    arrived: &mut Vec<u8>,
    to_send: &[u8],
    unsent: &mut Vec<u8>,
) -> io::Result<Vec<u8>> {
    let mut received = Vec::new();
    let mut is_done = false;
    while !is_done {
        let UnbufferedStatus { mut discard, state } = tls.process_tls_records(arrived);
        match state.map_err(TlsError::from)? {
            ConnectionState::ReadTraffic(mut traffic) => {
                while let Some(record) = traffic.next_record() {
                    let record = record.map_err(TlsError::from)?;
                    discard += record.discard;
                    received.extend_from_slice(record.payload);
                }
            }
            ConnectionState::EncodeTlsData(data) => encode(data, unsent)?,
            ConnectionState::TransmitTlsData(data) => data.done(),
            ConnectionState::WriteTraffic(mut traffic) if !to_send.is_empty() => {
                let mut sealed = vec![0; to_send.len() + OVERHEAD_BYTES];
                let count = traffic.encrypt(to_send, &mut sealed).map_err(io::Error::other)?;
                unsent.extend_from_slice(&sealed[..count]);
                is_done = true;
            }
            ConnectionState::WriteTraffic(_) | ConnectionState::BlockedHandshake => {
                is_done = true;
            }
            _ => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
        arrived.drain(..discard);
    }
    Ok(received)
}

/// After a failure an alert may wait, which tells the caller why.
fn alert(tls: &mut UnbufferedServerConnection, unsent: &mut Vec<u8>) {
    if tls.wants_write()
        && let Ok(ConnectionState::EncodeTlsData(alert)) = tls.process_tls_records(&mut []).state
    {
        let _ = encode(alert, unsent); // the connection ends anyway
    }
}

fn encode<Side>(mut data: EncodeTlsData<'_, Side>, unsent: &mut Vec<u8>) -> io::Result<()> {
    // The first call only tells the size.
    let mut bytes = match data.encode(&mut []) {
        Err(EncodeError::InsufficientSize(size)) => vec![0; size.required_size],
        other => return other.map(drop).map_err(io::Error::other),
    };
    let count = data.encode(&mut bytes).map_err(io::Error::other)?;
    unsent.extend_from_slice(&bytes[..count]);
    Ok(())
}
