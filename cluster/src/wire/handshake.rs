//! The handshake: who calls, and the answer. Nothing else counts on a connection before it.
//!
//! The dialer says [`Hello`]; the other side answers with a [`Welcome`] or a [`RejectReason`]. A
//! ping that bears the welcome's connection epoch shows that the dialer is no replay; then messages
//! flow.
//! Whether to welcome is decided by the transport; here are only the words and their bytes.

use quorate_consensus::{Identity, NodeId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::frame::{VERSION, VERSION_MIN};
use super::secret::{Offer, decode_offer, encode_offer};
use crate::codec::{Wire, wire_enum, wire_struct};
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::replica::{Channel, Provenance, Trust};

/// First bytes of every [`Hello`], "QUORATE1": a stranger is told apart at once.
const MAGIC: u64 = u64::from_le_bytes(*b"QUORATE1");

/// Among what a program can read: messages whose payload is compressed. Others are never sent one.
pub const READS_COMPRESSED: u8 = 1;

/// Among what a program can read: refusals that name what a transaction lost to. Others hear only
/// that it lost.
pub const READS_LOSSES: u8 = 2;

/// Among what a program can read: that somebody was refused for want of the secret, and how a node
/// is guarded. Others hear of neither.
pub const READS_SECRETS: u8 = 4;

/// Among what a program can read: that a node's disk takes nothing for now. Others are not told.
pub const READS_DISKS: u8 = 8;

/// Among what a program can read: calls with a size limit of their own. Other programs get calls
/// within the default limit only.
pub const READS_CALL_LIMITS: u8 = 16;

/// Among what a program can read: the health of nodes. Other programs are neither asked nor told.
pub const READS_HEALTH: u8 = 32;

/// Among what a program can read: write sets with the changed bytes of a large record in place of
/// its image. No node writes them unless all others are connected and read them.
pub const READS_PATCHES: u8 = 64;

/// In an admin hello: the caller is a guest. Behind the welcome: the node serves it as one. Nodes
/// of the first release welcome it as an operator, without this.
pub const READS_GUESTS: u8 = 128;

/// All that this program can read.
pub const READS: u8 = READS_COMPRESSED
    | READS_LOSSES
    | READS_SECRETS
    | READS_DISKS
    | READS_CALL_LIMITS
    | READS_HEALTH
    | READS_PATCHES;

/// What a node says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Card {
    /// Which node, and which of its lives.
    pub identity: Identity,
    /// 128 random bits made at every start of the process: tells two processes apart that claim the
    /// same identity.
    pub nonce: u128,
    /// Its cluster, 0 while it has none.
    pub cluster_id: u128,
    /// The cluster's epoch.
    pub epoch: Epoch,
    /// Length of its node list.
    pub node_count: u32,
}

/// What the dialer says first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The oldest protocol version it speaks.
    pub version_min: u16,
    /// The newest.
    pub version_max: u16,
    /// Who it is.
    pub card: Card,
    /// Whom it expects to reach.
    pub to: NodeId,
    /// What the connection is for.
    pub channel: Channel,
    /// What it can read beside what the first release did: [`READS_COMPRESSED`], [`READS_LOSSES`].
    pub reads: u8,
    /// Whether it has a secret.
    pub offer: Option<Offer>,
    /// What it says of the state that it began with; the first release says nothing.
    pub provenance: Option<Provenance>,
    /// How large its segment may become, bytes; 0 if it does not say.
    pub segment_bytes: u64,
}

/// What the other side answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The protocol version to speak.
    pub version: u16,
    /// Who it is.
    pub card: Card,
    /// Random bits that every frame of this connection carries from now on.
    pub connection_epoch: u64,
    /// What it can read beside what the first release did: [`READS_COMPRESSED`], [`READS_LOSSES`].
    pub reads: u8,
    /// What it says of the state that it began with; the first release says nothing.
    pub provenance: Option<Provenance>,
    /// How large its segment may become, bytes; 0 if it does not say.
    pub segment_bytes: u64,
}

impl Hello {
    /// Says hello in the versions this program speaks.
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

    /// Appends its bytes.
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

    /// Reads it back. A later version may append fields; they are left alone here.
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
    /// Appends its bytes.
    pub fn encode(&self, writer: &mut Writer) {
        writer.u16(self.version);
        self.card.encode(writer);
        writer.u64(self.connection_epoch);
        writer.u8(self.reads);
        encode_provenance(self.provenance, writer);
        encode_segment(self.segment_bytes, writer);
    }

    /// Reads it back.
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

/// Who does not say what it can read reads plain frames only.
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

/// It stands behind the provenance: a node that says this says that.
fn encode_segment(segment_bytes: u64, writer: &mut Writer) {
    if segment_bytes != 0 {
        writer.u64(segment_bytes);
    }
}

fn decode_segment(reader: &mut Reader<'_>) -> u64 {
    reader.u64().unwrap_or(0)
}
