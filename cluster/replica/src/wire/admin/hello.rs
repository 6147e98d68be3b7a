//! The beginning of an admin connection: an operator's application says hello, and a node welcomes
//! it.

use quorate_consensus::NodeId;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::capabilities::READS;
use crate::wire::frame::{VERSION, VERSION_MIN};
use crate::wire::handshake::{decode_more_reads, decode_reads, encode_more_reads, encode_reads};
use crate::wire::secret::{Offer, decode_offer, encode_offer};

/// First bytes of every [`AdminHello`], "QUORADM1".
const MAGIC: u64 = u64::from_le_bytes(*b"QUORADM1");

/// The first message of an operator's application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdminHello {
    /// The oldest protocol version that the application speaks.
    pub version_min: u16,
    /// The newest protocol version that the application speaks.
    pub version_max: u16,
    /// The application's capabilities beyond the first release.
    pub reads: u64,
    /// Present if the application has a secret.
    pub offer: Option<Offer>,
}

/// A node's answer to a hello that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdminWelcome {
    /// The protocol version to speak.
    pub version: u16,
    /// The node that answers.
    pub node: NodeId,
    /// Random bits that every frame of this connection carries from now on.
    pub connection_epoch: u64,
}

impl Default for AdminHello {
    /// Without a secret.
    fn default() -> Self {
        Self::new(None)
    }
}

impl AdminHello {
    /// A hello that offers the protocol versions of this application.
    pub fn new(offer: Option<Offer>) -> Self {
        Self { version_min: VERSION_MIN, version_max: VERSION, reads: READS, offer }
    }

    /// The newest version that both sides speak.
    pub fn common_version(&self) -> Option<u16> {
        let common = self.version_max.min(VERSION);
        (common >= self.version_min && common >= VERSION_MIN).then_some(common)
    }

    /// Appends the message's bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u64(MAGIC);
        writer.u16(self.version_min);
        writer.u16(self.version_max);
        encode_reads(self.reads, writer);
        encode_offer(self.offer, writer);
        encode_more_reads(self.reads, writer);
    }

    /// Reads a hello. A later version may append fields, which stay unread.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        if reader.u64()? != MAGIC {
            return Err(reader.malformed("an admin hello must start with QUORADM1"));
        }
        let (version_min, version_max) = (reader.u16()?, reader.u16()?);
        let (reads, offer) = (decode_reads(reader), decode_offer(reader)?);
        Ok(Self { version_min, version_max, reads: reads | decode_more_reads(reader), offer })
    }
}

impl AdminWelcome {
    /// Appends the message's bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u16(self.version);
        writer.u32(self.node.0);
        writer.u64(self.connection_epoch);
    }

    /// Appends the node's answer to a hello's wishes, such as `READS_GUESTS`, after the welcome.
    pub fn encode_granted(granted: u64, writer: &mut Writer) {
        encode_reads(granted, writer);
        encode_more_reads(granted, writer);
    }

    /// Reads that answer; nothing is granted if it is missing.
    pub fn decode_granted(reader: &mut Reader<'_>) -> u64 {
        decode_reads(reader) | decode_more_reads(reader)
    }

    /// Reads a welcome.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let version = reader.u16()?;
        if !(VERSION_MIN..=VERSION).contains(&version) {
            return Err(reader.malformed("the peer chose a protocol version that was not offered"));
        }
        Ok(Self { version, node: NodeId(reader.u32()?), connection_epoch: reader.u64()? })
    }
}
