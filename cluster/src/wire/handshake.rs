//! The handshake: the dialer introduces itself, and the other side answers. No other frame is
//! accepted before it.
//!
//! The dialer sends a [`Hello`], and the other side answers with a [`Welcome`] or a
//! [`RejectReason`]. The dialer then sends a ping with the welcome's connection epoch, which shows
//! that the hello was no replay. After that, messages flow. The transport decides whether to
//! welcome a dialer; this module only defines the messages and their bytes.

use quorate_consensus::{Identity, NodeId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::frame::{VERSION, VERSION_MIN};
use super::secret::{Offer, decode_offer, encode_offer};
use crate::codec::{Wire, wire_enum, wire_struct};
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::replica::{Channel, Provenance, Trust};

/// The first bytes of every [`Hello`], "QUORATE1". They expose another protocol at once.
const MAGIC: u64 = u64::from_le_bytes(*b"QUORATE1");

/// Capability: the program reads compressed messages. A peer without it is never sent one.
pub const READS_COMPRESSED: u8 = 1;

/// Capability: the program reads refusals that name the commit that a transaction lost to. A peer
/// without it is sent a plain conflict.
pub const READS_LOSSES: u8 = 2;

/// Capability: the program reads a refusal for a missing secret, and whether a node is insecure. A
/// peer without it is sent neither.
pub const READS_SECRETS: u8 = 4;

/// Capability: the program reads reports that a node's disk accepts no writes for now. A peer
/// without it is not sent them.
pub const READS_DISKS: u8 = 8;

/// Capability: the program reads calls with their own size limit. A peer without it is sent only
/// calls within the default limit.
pub const READS_CALL_LIMITS: u8 = 16;

/// Capability: the program reads the health of nodes. A peer without it is sent neither health
/// checks nor their results.
pub const READS_HEALTH: u8 = 32;

/// Capability: the program reads write sets that carry only the changed bytes of a large record. A
/// node writes them only if all other nodes are connected and have this capability.
pub const READS_PATCHES: u8 = 64;

/// In an admin hello: the caller is a guest. After the welcome: the node serves the caller as a
/// guest. A node of the first release omits the flag, and welcomes the guest as an operator.
pub const READS_GUESTS: u8 = 128;

/// Capability of a node: it reads write sets that reserve autoids, or whose new records have theirs
/// already. Only nodes' hellos and welcomes have it, so it can share the bit of [`READS_GUESTS`].
pub const READS_AUTOIDS: u8 = 128;

/// The capabilities that this program has as a node and as an operator.
pub const READS: u8 = READS_COMPRESSED
    | READS_LOSSES
    | READS_SECRETS
    | READS_DISKS
    | READS_CALL_LIMITS
    | READS_HEALTH
    | READS_PATCHES;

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
    pub reads: u8,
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
    pub reads: u8,
    /// The state that the sender started with; the first release does not send it.
    pub provenance: Option<Provenance>,
    /// The size limit of the sender's segment, bytes; 0 if not given.
    pub segment_bytes: u64,
}

impl Hello {
    /// A hello that offers the protocol versions of this program.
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
        writer.u8(self.reads);
        encode_offer(self.offer, writer);
        encode_provenance(self.provenance, writer);
        encode_segment(self.segment_bytes, writer);
    }

    /// Reads a hello. A later version may append fields, which stay unread.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        if reader.u64()? != MAGIC {
            return Err(reader.malformed("a hello starts with QUORATE1"));
        }
        Ok(Self {
            version_min: reader.u16()?,
            version_max: reader.u16()?,
            card: Card::decode(reader)?,
            to: NodeId::decode(reader)?,
            channel: Channel::decode(reader)?,
            reads: decode_reads(reader),
            offer: decode_offer(reader)?,
            provenance: decode_provenance(reader)?,
            segment_bytes: decode_segment(reader),
        })
    }
}

impl Welcome {
    /// Appends the message's bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u16(self.version);
        self.card.encode(writer);
        writer.u64(self.connection_epoch);
        writer.u8(self.reads);
        encode_provenance(self.provenance, writer);
        encode_segment(self.segment_bytes, writer);
    }

    /// Reads a welcome.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let version = reader.u16()?;
        if !(VERSION_MIN..=VERSION).contains(&version) {
            return Err(reader.malformed("welcomed in a version that was not offered"));
        }
        let card = Card::decode(reader)?;
        let connection_epoch = reader.u64()?;
        let (reads, provenance) = (decode_reads(reader), decode_provenance(reader)?);
        let segment_bytes = decode_segment(reader);
        Ok(Self { version, card, connection_epoch, reads, provenance, segment_bytes })
    }
}

wire_struct!(Card { identity, nonce, cluster_id, epoch, node_count });
wire_struct!(Provenance { run, tag, end, trust });
wire_enum!(Channel, "no such channel", { 0 => Control, 1 => Bulk, 2 => State });
wire_enum!(Trust, "no such trust", { 0 => Plain, 1 => InQuestion, 2 => Cleared });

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
});

/// Appends the reason for a refusal.
pub fn encode_reject(reason: &RejectReason, writer: &mut Writer) {
    reason.encode(writer);
}

/// Reads the reason for a refusal.
pub fn decode_reject(reader: &mut Reader<'_>) -> Result<RejectReason, Malformed> {
    RejectReason::decode(reader)
}

/// A peer that sends no capabilities has none.
pub(super) fn decode_reads(reader: &mut Reader<'_>) -> u8 {
    reader.u8().unwrap_or(0)
}

fn encode_provenance(provenance: Option<Provenance>, writer: &mut Writer) {
    if let Some(provenance) = provenance {
        provenance.encode(writer);
    }
}

fn decode_provenance(reader: &mut Reader<'_>) -> Result<Option<Provenance>, Malformed> {
    (reader.remaining() > 0).then(|| Provenance::decode(reader)).transpose()
}

/// The size follows the provenance, so a node that sends the size must also send the provenance.
fn encode_segment(segment_bytes: u64, writer: &mut Writer) {
    if segment_bytes != 0 {
        writer.u64(segment_bytes);
    }
}

fn decode_segment(reader: &mut Reader<'_>) -> u64 {
    reader.u64().unwrap_or(0)
}
