//! Frames: the unit of data on a connection, and the header that delimits them.
//!
//! ```text
//! offset bytes
//!      0     4  length of the payload
//!      4     1  kind
//!      5     1  flags: 1 if the payload is compressed, else 0
//!      6     2  protocol version
//!      8    16  cluster id, 0 while the sender has none
//!     24    16  epoch of the cluster: counter, random bits
//!     40     8  connection epoch: bits agreed on in the handshake, 0 before
//!     48     4  crc32c of bytes 0 to 47
//!     52     4  crc32c of bytes 0 to 47 and of the payload
//!     56        payload
//! ```
//!
//! The header has its own checksum to protect the length. A damaged length would make the receiver
//! wait for megabytes that never come, while later frames kept the connection alive.
//!
//! All numbers are little-endian. The length is checked against a limit first, and the buffer grows
//! only as bytes arrive, so a header alone costs the receiver nothing. This module does not
//! interpret payloads.

mod incoming;
mod outgoing;
#[cfg(test)]
mod tests;

use quorate_schema::bytes::Reader;
use thiserror::Error;

use crate::codec::{Wire, wire_enum};
use crate::epoch::Epoch;

pub use incoming::Incoming;
pub use outgoing::{FrameWriter, Outgoing, Part};

/// The newest version of the protocol that this application speaks.
pub const VERSION: u16 = 1;

/// The oldest version of the protocol that this application speaks.
pub const VERSION_MIN: u16 = 1;

/// Length of a frame's header, bytes.
pub const HEADER_BYTES: usize = 56;

/// The longest payload once the handshake is done, bytes.
pub const PAYLOAD_BYTES_MAX: usize = 128 << 20;

/// The longest payload before the handshake is done, bytes.
pub const HANDSHAKE_BYTES_MAX: usize = 64 << 10;

/// From this length on, copying, checking or compressing a payload takes milliseconds.
pub const LONG_PAYLOAD_BYTES: usize = 4 << 20;

/// The flag of a message whose payload is compressed.
const COMPRESSED: u8 = 1;

/// Offset of the checksums in the header.
const CHECKSUM_AT: usize = 48;

/// The type of a frame's payload, with its byte in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A [`Hello`](super::Hello).
    Hello = 1,
    /// A [`Welcome`](super::Welcome).
    Welcome = 2,
    /// A [`RejectReason`](crate::error::RejectReason).
    Reject = 3,
    /// Shows that the sender is alive. A receiver discards a payload that it cannot read.
    Ping = 4,
    /// A [`PeerMessage`](crate::replica::PeerMessage).
    Message = 5,
    /// No payload: another process claims the receiver's node id.
    Duplicate = 10,
    /// An [`AdminHello`](super::AdminHello).
    AdminHello = 6,
    /// An [`AdminWelcome`](super::AdminWelcome).
    AdminWelcome = 7,
    /// An [`AdminRequest`](crate::admin::AdminRequest).
    AdminRequest = 8,
    /// An [`AdminAnswer`](crate::admin::AdminAnswer).
    AdminAnswer = 9,
    /// A message between a guest and its node.
    Guest = 20,
    /// Random bits, which a caller has to answer with proofs.
    Challenge = 11,
    /// The caller's answer, by [`encode_proofs`](super::encode_proofs).
    Proof = 12,
    /// A question about the receiver's health, or the answer.
    Health = 13,
}

/// The header fields that tie a frame to its cluster and its connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The sender's cluster, 0 while it has none.
    pub cluster_id: u128,
    /// The cluster's epoch.
    pub epoch: Epoch,
    /// The bits both sides agreed on for this connection, 0 before.
    pub connection_epoch: u64,
}

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Length of the payload as it travels, bytes.
    pub length: usize,
    /// Whether the payload travels compressed.
    pub is_compressed: bool,
    /// The type of the payload.
    pub kind: Kind,
    /// The sender's cluster and connection.
    pub stamp: Stamp,
    /// The verified checksum of the header, with which that of the payload begins.
    own_checksum: u32,
    /// The claimed checksum of header and payload.
    checksum: u32,
}

/// Why bytes are not a frame. The connection cannot be read any further and is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The length is beyond the limit.
    #[error("a frame of {length} bytes exceeds the limit of {limit}")]
    TooLong {
        /// The length claimed.
        length: usize,
        /// The limit in force.
        limit: usize,
    },
    /// No such kind.
    #[error("unknown frame kind {kind}")]
    UnknownKind {
        /// The kind claimed.
        kind: u8,
    },
    /// Flags that this version does not know.
    #[error("flags {flags:#04x} are unknown")]
    UnknownFlags {
        /// The flags.
        flags: u8,
    },
    /// Another version of the protocol.
    #[error("protocol version {version} is not supported")]
    UnknownVersion {
        /// The version claimed.
        version: u16,
    },
    /// The bytes changed on their way.
    #[error("the checksum does not match")]
    Checksum,
    /// The compressed payload is invalid, or does not expand to the claimed length.
    #[error("the compressed payload is invalid or has the wrong length")]
    Compression,
}

wire_enum!(Kind, "no such kind of frame", {
    1 => Hello,
    2 => Welcome,
    3 => Reject,
    4 => Ping,
    5 => Message,
    6 => AdminHello,
    7 => AdminWelcome,
    8 => AdminRequest,
    9 => AdminAnswer,
    10 => Duplicate,
    11 => Challenge,
    12 => Proof,
    13 => Health,
    20 => Guest,
});

impl Kind {
    /// True for frames that are sent before a version is agreed. Every version can read them.
    fn is_handshake(self) -> bool {
        match self {
            Kind::Hello | Kind::Welcome | Kind::Reject | Kind::Challenge | Kind::Proof => true,
            Kind::AdminHello | Kind::AdminWelcome => true,
            Kind::Ping | Kind::Message | Kind::Duplicate | Kind::Health => false,
            Kind::AdminRequest | Kind::AdminAnswer | Kind::Guest => false,
        }
    }
}

impl Header {
    /// Reads a header, and makes every check that does not need the payload.
    pub fn decode(bytes: &[u8; HEADER_BYTES], limit: usize) -> Result<Self, FrameError> {
        let length = u32::from_le_bytes(field(bytes, 0)) as usize;
        let (kind, flags) = (bytes[4], bytes[5]);
        let version = u16::from_le_bytes(field(bytes, 6));
        let word = |at| u64::from_le_bytes(field(bytes, at));
        let stamp = Stamp {
            cluster_id: u128::from_le_bytes(field(bytes, 8)),
            epoch: Epoch { counter: word(24), bits: word(32) },
            connection_epoch: word(40),
        };
        let own_checksum = u32::from_le_bytes(field(bytes, CHECKSUM_AT));
        let checksum = u32::from_le_bytes(field(bytes, CHECKSUM_AT + 4));
        if length > limit {
            return Err(FrameError::TooLong { length, limit });
        }
        if own_checksum != crc32c::crc32c(&bytes[..CHECKSUM_AT]) {
            return Err(FrameError::Checksum);
        }
        let kind = Kind::decode(&mut Reader::new(&[kind]))
            .map_err(|_| FrameError::UnknownKind { kind })?;
        let is_compressed = flags == COMPRESSED && kind == Kind::Message;
        if flags != 0 && !is_compressed {
            return Err(FrameError::UnknownFlags { flags });
        }
        if !kind.is_handshake() && !(VERSION_MIN..=VERSION).contains(&version) {
            return Err(FrameError::UnknownVersion { version });
        }
        Ok(Self { length, is_compressed, kind, stamp, own_checksum, checksum })
    }
}

fn field<const N: usize>(header: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    *header[at..].first_chunk().expect("a header has all its fields")
}
