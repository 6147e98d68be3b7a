//! The handshake: the dialer introduces itself, and the other side answers. No other frame is
//! accepted before it.
//!
//! The dialer sends a [`Hello`], and the other side answers with a [`Welcome`] or a
//! [`RejectReason`]. The dialer then sends a ping with the welcome's connection epoch, which shows
//! that the hello was no replay. After that, messages flow. The transport decides whether to
//! welcome a dialer; this module only defines the messages and their bytes.
//!
//! Each side names its *capabilities*, the messages that it reads, as 64 flags. Version 0.1.0 has
//! room for eight, in a byte in the middle of the message, and ignores the message's end. So the
//! other flags stand at the end.

use quorate_consensus::{Identity, NodeId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::frame::{VERSION, VERSION_MIN};
use super::secret::{Offer, decode_offer, encode_offer};
use crate::capabilities::{READS, READS_ROLES, READS_SECRETS};
#[cfg(doc)]
use crate::capabilities::{READS_COMPRESSED, READS_SCHEMA_FEATURES};
use crate::codec::{Wire, wire_enum, wire_struct};
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::replica::{Channel, Provenance, Trust};

/// The first bytes of every [`Hello`], "QUORATE1". They expose another protocol at once.
const MAGIC: u64 = u64::from_le_bytes(*b"QUORATE1");

/// In place of a protocol version: the sender needs [`READS_SCHEMA_FEATURES`], and speaks version
/// 1. Older nodes know no refusal for that, but an unknown version makes them ask for an update.
pub const VERSION_SCHEMA_FEATURES: u16 = 200;

/// The same for a sender whose schema has key suffixes.
pub const VERSION_KEY_SUFFIXES: u16 = 201;

/// A node's description of itself in the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Card {
    /// The node and its incarnation.
    pub identity: Identity,
    /// 128 random bits drawn at every start of the process. They distinguish two processes that
    /// claim the same identity.
    pub nonce: u128,
    /// The node's cluster; 0 while it has none.
    pub cluster_id: u128,
    /// The cluster's epoch.
    pub epoch: Epoch,
    /// The length of the node's node list.
    pub node_count: u32,
}

/// The dialer's first message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The oldest protocol version that the dialer speaks.
    pub version_min: u16,
    /// The newest protocol version that the dialer speaks.
    pub version_max: u16,
    /// The sender's description of itself.
    pub card: Card,
    /// The node that the dialer expects to reach.
    pub to: NodeId,
    /// The channel that the connection will carry.
    pub channel: Channel,
    /// The sender's capabilities beyond the first release: flags such as [`READS_COMPRESSED`].
    pub reads: u64,
    /// Present if the dialer has a secret.
    pub offer: Option<Offer>,
    /// The state that the sender started with; the first release does not send it.
    pub provenance: Option<Provenance>,
    /// The size limit of the sender's segment, bytes; 0 if not given.
    pub segment_bytes: u64,
}

/// The answer that accepts a [`Hello`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The protocol version to speak.
    pub version: u16,
    /// The sender's description of itself.
    pub card: Card,
    /// Random bits that every frame of this connection carries from now on.
    pub connection_epoch: u64,
    /// The sender's capabilities beyond the first release: flags such as [`READS_COMPRESSED`].
    pub reads: u64,
    /// The state that the sender started with; the first release does not send it.
    pub provenance: Option<Provenance>,
    /// The size limit of the sender's segment, bytes; 0 if not given.
    pub segment_bytes: u64,
}

impl Hello {
    /// A hello that offers the protocol versions of this application.
    pub fn new(card: Card, to: NodeId, channel: Channel) -> Self {
        let (version_min, version_max) = (VERSION_MIN, VERSION);
        let (reads, offer, provenance) = (READS, None, Some(Provenance::default()));
        Self {
            version_min,
            version_max,
            card,
            to,
            channel,
            reads,
            offer,
            provenance,
            segment_bytes: 0,
        }
    }

    /// The newest version that both sides speak.
    pub fn common_version(&self) -> Option<u16> {
        if matches!(self.version_min, VERSION_SCHEMA_FEATURES | VERSION_KEY_SUFFIXES) {
            return Some(VERSION_MIN);
        }
        let common = self.version_max.min(VERSION);
        (common >= self.version_min && common >= VERSION_MIN).then_some(common)
    }

    /// Appends the message's bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u64(MAGIC);
        writer.u16(self.version_min);
        writer.u16(self.version_max);
        self.card.encode(writer);
        self.to.encode(writer);
        self.channel.encode(writer);
        encode_reads(self.reads, writer);
        encode_offer(self.offer, writer);
        encode_tail(self.provenance, self.segment_bytes, self.reads, writer);
    }

    /// Reads a hello. A later version may append fields, which stay unread.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        if reader.u64()? != MAGIC {
            return Err(reader.malformed("a hello must start with QUORATE1"));
        }
        let hello = Self {
            version_min: reader.u16()?,
            version_max: reader.u16()?,
            card: Card::decode(reader)?,
            to: NodeId::decode(reader)?,
            channel: Channel::decode(reader)?,
            reads: decode_reads(reader),
            offer: decode_offer(reader)?,
            provenance: decode_provenance(reader)?,
            segment_bytes: decode_segment(reader),
        };
        Ok(Self { reads: hello.reads | decode_more_reads(reader), ..hello })
    }
}

impl Welcome {
    /// Appends the message's bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u16(self.version);
        self.card.encode(writer);
        writer.u64(self.connection_epoch);
        encode_reads(self.reads, writer);
        encode_tail(self.provenance, self.segment_bytes, self.reads, writer);
    }

    /// Reads a welcome.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let version = reader.u16()?;
        if !(VERSION_MIN..=VERSION).contains(&version) {
            return Err(reader.malformed("the peer chose a protocol version that was not offered"));
        }
        let card = Card::decode(reader)?;
        let connection_epoch = reader.u64()?;
        let (reads, provenance) = (decode_reads(reader), decode_provenance(reader)?);
        let segment_bytes = decode_segment(reader);
        let reads = reads | decode_more_reads(reader);
        Ok(Self { version, card, connection_epoch, reads, provenance, segment_bytes })
    }
}

wire_struct!(Card { identity, nonce, cluster_id, epoch, node_count });
wire_struct!(Provenance { run, tag, end, trust });
wire_enum!(Channel, "no such channel", { 0 => Control, 1 => Bulk, 2 => State });
wire_enum!(Trust, "no such trust", { 0 => Plain, 1 => Suspect, 2 => Cleared });

wire_enum!(RejectReason, "no such reason", {
    1 => VersionUnsupported { min, max },
    2 => OtherCluster { cluster_id },
    3 => OtherEpoch { epoch },
    4 => OtherDictionary { digest },
    5 => DuplicateNode,
    6 => UnknownNode { nodes },
    7 => NodesDiffer { nodes },
    8 => WrongNode { node },
    9 => SelfConnection,
    10 => WrongDirection,
    11 => ShuttingDown,
    12 => TooManyConnections { limit },
    13 => ForkedEpoch { epoch },
    14 => Removed,
    15 => OtherCertificate,
    16 => NoOperator,
    17 => NoTls,
    18 => NoSecret,
    19 => Denied(denied),
    20 => Revoked,
    30 => Starting,
});

/// Appends the reason for a refusal.
pub fn encode_reject(reason: &RejectReason, writer: &mut Writer) {
    reason.encode(writer);
}

/// The closest reason that an application with the capabilities `reads` knows.
pub fn reject_for(reads: u64, reason: RejectReason) -> RejectReason {
    match reason {
        RejectReason::Denied(_) if reads & READS_ROLES == 0 => RejectReason::NoOperator,
        // The text of `NoTls` points to the log.
        RejectReason::Revoked if reads & READS_ROLES == 0 => RejectReason::NoTls,
        RejectReason::NoSecret if reads & READS_SECRETS == 0 => RejectReason::NoTls,
        known => known,
    }
}

/// Reads the reason for a refusal.
pub fn decode_reject(reader: &mut Reader<'_>) -> Result<RejectReason, Malformed> {
    RejectReason::decode(reader)
}

/// Appends the eight capabilities that version 0.1.0 knows.
pub(super) fn encode_reads(reads: u64, writer: &mut Writer) {
    writer.u8(reads as u8);
}

/// A peer that sends no capabilities has none.
pub(super) fn decode_reads(reader: &mut Reader<'_>) -> u64 {
    reader.u8().map_or(0, u64::from)
}

/// Appends the later capabilities, if there are any.
pub(super) fn encode_more_reads(reads: u64, writer: &mut Writer) {
    if reads >> 8 != 0 {
        writer.u64(reads >> 8);
    }
}

pub(super) fn decode_more_reads(reader: &mut Reader<'_>) -> u64 {
    reader.u64().unwrap_or(0) << 8
}

/// Appends the fields that older applications leave out. They have no tags, so a field is sent only
/// with all those before it.
fn encode_tail(provenance: Option<Provenance>, segment_bytes: u64, reads: u64, out: &mut Writer) {
    let Some(provenance) = provenance else { return };
    provenance.encode(out);
    if segment_bytes != 0 || reads >> 8 != 0 {
        out.u64(segment_bytes);
    }
    encode_more_reads(reads, out);
}

fn decode_provenance(reader: &mut Reader<'_>) -> Result<Option<Provenance>, Malformed> {
    (reader.remaining() > 0).then(|| Provenance::decode(reader)).transpose()
}

fn decode_segment(reader: &mut Reader<'_>) -> u64 {
    reader.u64().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{AdminHello, READS_LOSSES};

    fn written(encode: impl Fn(&mut Writer)) -> Vec<u8> {
        let mut writer = Writer::new();
        encode(&mut writer);
        writer.finish()
    }

    #[test]
    fn each_of_64_capabilities_arrives_behind_the_bytes_that_version_0_1_reads() {
        let (identity, epoch) = (Identity::new(1, 2), Epoch { counter: 3, bits: 4 });
        let card = Card { identity, nonce: 5, cluster_id: 6, epoch, node_count: 3 };
        let hello = |reads| Hello { reads, ..Hello::new(card, NodeId(0), Channel::Control) };
        let welcome = |reads| {
            let (version, provenance) = (VERSION, Some(Provenance::default()));
            Welcome { version, card, connection_epoch: 7, reads, provenance, segment_bytes: 0 }
        };
        let admin = |reads| AdminHello { reads, ..AdminHello::default() };
        let all = |reads| {
            [
                written(|writer| hello(reads).encode(writer)),
                written(|writer| welcome(reads).encode(writer)),
                written(|writer| admin(reads).encode(writer)),
            ]
        };
        for reads in (0..64).map(|bit| 1 << bit | READS_LOSSES) {
            let (new, old) = (all(reads), all(reads & 0xff));
            assert!(new.iter().zip(&old).all(|(new, old)| new.starts_with(old)), "{reads:x}");
            assert_eq!(Hello::decode(&mut Reader::new(&new[0])), Ok(hello(reads)));
            assert_eq!(Welcome::decode(&mut Reader::new(&new[1])), Ok(welcome(reads)));
            assert_eq!(AdminHello::decode(&mut Reader::new(&new[2])), Ok(admin(reads)));
        }
    }
}
