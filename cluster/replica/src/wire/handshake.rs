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
//! other flags stand at the end. A new capability takes the next free bit.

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
pub const READS_COMPRESSED: u64 = 1;

/// Capability: the program reads refusals that name the commit that a transaction lost to. A peer
/// without it is sent a plain conflict.
pub const READS_LOSSES: u64 = 2;

/// Capability: the program reads a refusal for a missing secret, and whether a node is insecure. A
/// peer without it is sent neither.
pub const READS_SECRETS: u64 = 4;

/// Capability: the program reads reports that a node's disk accepts no writes for now. A peer
/// without it is not sent them.
pub const READS_DISKS: u64 = 8;

/// Capability: the program reads calls with their own size limit. A peer without it is sent only
/// calls within the default limit.
pub const READS_CALL_LIMITS: u64 = 16;

/// Capability: the program reads the health of nodes. A peer without it is sent neither health
/// checks nor their results.
pub const READS_HEALTH: u64 = 32;

/// Capability: the program reads write sets that carry only the changed bytes of a large record. A
/// node writes them only if all other nodes are connected and have this capability.
pub const READS_PATCHES: u64 = 64;

/// In an admin hello: the caller is a guest. After the welcome: the node serves the caller as a
/// guest. A node of the first release omits the flag, and welcomes the guest as an operator.
pub const READS_GUESTS: u64 = 128;

/// Capability: the program reads write sets that reserve autoids, or whose new records have theirs
/// already.
pub const READS_AUTOIDS: u64 = 1 << 8;

/// Capability: the program reads that the leader is busy with a large item, and the ranks of a node
/// without a leader. A peer without it is sent neither.
pub const READS_WORKING: u64 = 1 << 9;

/// Capability: the program reads refusals that name roles or a revocation. As a node it also
/// enforces revocations, and takes the requests about them.
pub const READS_ROLES: u64 = 1 << 10;

/// In a guest's hello and in its welcome: the program knows schema changes by guests, and refusals
/// for lack of rights.
pub const READS_GUEST_CHANGES: u64 = 1 << 12;

/// In a guest's hello: the guest wants only a backup. In the welcome: the node sends one.
pub const WANTS_BACKUP: u64 = 1 << 13;

/// Capability: the program reads the claims of blank nodes, and how fit a node is to lead. A peer
/// without it is sent a plain standing, and no fitness.
pub const READS_CLAIMS: u64 = 1 << 15;

/// In a guest's hello and in its welcome: the program knows calls and services for guests.
pub const READS_GUEST_CALLS: u64 = 1 << 16;

/// In a guest's hello and in its welcome: the program knows clients' ids and goodbyes.
pub const READS_CLIENT_IDS: u64 = 1 << 32;

/// Capability: the program reads schemas with new words (`Dictionary::has_new_words`). No node or
/// guest without it is admitted while the cluster's schema has any.
pub const READS_NEW_WORDS: u64 = 1 << 17;

/// Capability: the program tells its clock under any schema, and can reset the cluster's time.
pub const READS_CLOCKS: u64 = 1 << 18;

/// Capability: the program reads the votes of a node that may have lost entries. A peer without it
/// is sent a refusal instead, and is not told that a node has no disk.
pub const READS_QUALIFIED_VOTES: u64 = 1 << 28;

/// Capability: the program checks requests against the quorum that they leave. It reads forced
/// requests, the refusals of that check, and revocations that name an issuer.
pub const READS_QUORUM_CHECKS: u64 = 1 << 23;

/// Capability: the program keeps locks in its memory while it leads, and reads letters about them.
pub const READS_LOCKS: u64 = 1 << 47;

/// Capability: the program reads that a transaction waits in line at a hot record. The transactions
/// of a peer without it get no place in a line.
pub const READS_TURNS: u64 = 1 << 40;

/// In a guest's hello: the guest converts its copy for a schema change. One without it is sent a
/// new image.
pub const READS_GUEST_RENEWALS: u64 = 1 << 41;

/// Capability: the program knows read leases. None is granted while a listed node lacks it.
pub const READS_LEASES: u64 = 1 << 48;

/// Capability: the program reads configurations with an arbiter, and the reports of a pair.
pub const READS_PAIRS: u64 = 1 << 49;

/// In place of a protocol version: the sender needs [`READS_NEW_WORDS`], and speaks version 1.
/// Older nodes know no refusal for that, but an unknown version makes them ask for an update.
pub const VERSION_NEW_WORDS: u16 = 200;

/// The capabilities that this program has as a node and as an operator.
pub const READS: u64 = READS_COMPRESSED
    | READS_LOSSES
    | READS_QUALIFIED_VOTES
    | READS_SECRETS
    | READS_DISKS
    | READS_CALL_LIMITS
    | READS_CLAIMS
    | READS_CLOCKS
    | READS_HEALTH
    | READS_LEASES
    | READS_LOCKS
    | READS_PAIRS
    | READS_PATCHES
    | READS_QUORUM_CHECKS
    | READS_ROLES
    | READS_TURNS
    | READS_AUTOIDS
    | READS_NEW_WORDS
    | READS_WORKING;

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
        if self.version_min == VERSION_NEW_WORDS {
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
    19 => Denied(denied),
    20 => Revoked,
});

/// Appends the reason for a refusal.
pub fn encode_reject(reason: &RejectReason, writer: &mut Writer) {
    reason.encode(writer);
}

/// The closest reason that a program with the capabilities `reads` knows.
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

/// Appends the fields that older programs leave out. They have no tags, so a field is sent only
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
    use crate::wire::AdminHello;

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
