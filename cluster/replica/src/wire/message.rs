//! The bytes of [`PeerMessage`].
//!
//! Decoding is total: any input gives a message or [`Malformed`], and nothing is allocated for a
//! count or a length before it is known to fit the remaining bytes. Every check that does not need
//! the receiver's state happens while decoding: configurations are valid, entries are dense (their
//! log indexes are not even sent), and only the first piece of an image has a head.

use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_consensus::{EntryIndex, Message, MessageBody, Term};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::core::decode_members;
use super::frame::FrameWriter;
use crate::capabilities::{
    LEVEL_0_4, READS_CALL_LIMITS, READS_CLAIMS, READS_DISKS, READS_LEASES, READS_LOSSES,
    READS_PAIRS, READS_QUALIFIED_VOTES, READS_QUORUM_CHECKS, READS_SCHEMA_FEATURES,
    READS_TENTATIVE_CLAIMS, READS_WORKING,
};
use crate::codec::{Sink, Wire, wire_cases, wire_enum, wire_struct};
use crate::procedure::CallRequest;
use crate::replica::{
    Claim, DeclineReason, DiskReport, Fitness, Genesis, Holders, ImageHead, ImageId, ImagePiece,
    LeaseMessage, Lineage, MemberList, MemberListChange, MemberListError, PairReport, PeerMessage,
    RefusalReason, Request, SlownessReport, Standing,
};
use crate::shortfall::Shortfall;

/// The valid terms and entry numbers of an image or a digest. Consensus counts no higher, and 0
/// would refer to an empty log.
const COUNTED: RangeInclusive<u64> = 1..=(u64::MAX >> 1);

/// The longest description of a disk problem, bytes.
const TROUBLE_BYTES_MAX: usize = 1024;

/// Appends a message to a frame.
pub fn encode(message: &PeerMessage, frame: &mut FrameWriter) {
    message.encode(frame);
}

/// False for a message that a peer with the capabilities `reads` can read in no form.
#[inline]
pub fn is_sent_to(reads: u64, message: &PeerMessage) -> bool {
    capability_for(message) & !reads == 0
}

/// The capability without which a peer is not sent this message; 0 if all read it.
#[inline]
fn capability_for(message: &PeerMessage) -> u64 {
    match message {
        PeerMessage::DiskTrouble(_) => READS_DISKS,
        PeerMessage::Working | PeerMessage::Ranks { .. } => READS_WORKING,
        PeerMessage::AskClock { .. } => READS_SCHEMA_FEATURES,
        PeerMessage::Stay(_) => READS_QUORUM_CHECKS,
        PeerMessage::Fitness(_) => READS_CLAIMS,
        PeerMessage::Diskless => READS_QUALIFIED_VOTES,
        PeerMessage::Pair(_) => READS_PAIRS,
        PeerMessage::Demote { .. } => READS_TENTATIVE_CLAIMS,
        PeerMessage::AskReceipt | PeerMessage::Receipt => LEVEL_0_4,
        PeerMessage::Encoding | PeerMessage::Slowness(_) => LEVEL_0_4,
        PeerMessage::Lease(LeaseMessage::Ask { .. }) => 0, // others get it as a plain question
        PeerMessage::Lease(_) => READS_LEASES,
        _ => 0,
    }
}

/// As [`encode`], for a peer that announced the capabilities `reads` in its handshake.
pub fn encode_for(reads: u64, message: &PeerMessage, frame: &mut FrameWriter) {
    match *message {
        PeerMessage::Refused { id, copy, term, reason } if reads & READS_LOSSES == 0 => {
            let reason = reason.for_first_release();
            PeerMessage::Refused { id, copy, term, reason }.encode(frame);
        }
        PeerMessage::Submit { term, id, copy, request: Request::Call(ref call) }
            if reads & READS_CALL_LIMITS == 0 =>
        {
            let request = Request::Call(Arc::new(call.for_first_release()));
            PeerMessage::Submit { term, id, copy, request }.encode(frame);
        }
        PeerMessage::Submit {
            term,
            id,
            copy,
            request: Request::CheckedChange { low_water, ref change },
        } if reads & READS_QUORUM_CHECKS == 0 => {
            let request = Request::Change { low_water, change: change.clone() };
            PeerMessage::Submit { term, id, copy, request }.encode(frame);
        }
        PeerMessage::Standing(Standing::Claiming(claim)) if reads & READS_CLAIMS == 0 => {
            PeerMessage::Standing(claim.for_earlier_releases()).encode(frame);
        }
        PeerMessage::Core(Message {
            term,
            body: MessageBody::QualifiedAnswer { pre_vote, granted },
        }) if reads & READS_QUALIFIED_VOTES == 0 => {
            // A granted pre-vote names the proposed term, which a refusal would impose.
            let term = if pre_vote && granted { Term(term.0 - 1) } else { term };
            let body = match pre_vote {
                true => MessageBody::PreVoteAnswer { granted: false },
                false => MessageBody::VoteAnswer { granted: false },
            };
            PeerMessage::Core(Message { term, body }).encode(frame);
        }
        PeerMessage::Lease(LeaseMessage::Ask { token, .. }) if reads & READS_LEASES == 0 => {
            PeerMessage::AskRead { token }.encode(frame);
        }
        _ => message.encode(frame),
    }
}

/// Reads a message that fills `bytes`.
///
/// # Errors
///
/// [`Malformed`]: no correct peer sends this.
pub fn decode(bytes: &[u8]) -> Result<PeerMessage, Malformed> {
    let mut reader = Reader::new(bytes);
    let message = PeerMessage::decode(&mut reader)?;
    reader.finish()?;
    Ok(message)
}

wire_enum!(PeerMessage, "no such message", {
    1 => Core(message),
    2 => Standing(standing),
    3 => Form(genesis),
    4 => Promised { cluster_id },
    5 => Declined { reason },
    6 => Join { out_as_of },
    7 => Leave,
    8 => Left { entry, term },
    9 => Submit { term, id, copy, request },
    10 => Refused { id, copy, term, reason },
    11 => Image(piece),
    12 => Installed { last },
    13 => Goodbye,
    14 => Received { image, pieces },
    20 => AskRead { token },
    21 => ReadIndex { token, index, term },
    22 => AskImage { image },
    24 => AskApplied { index },
    25 => Applied { index },
    30 => Removed,
    31 => Transfer { to },
    35 => Stay(shortfall),
    40 => Digest { epoch, entry: counted_entry, digest },
    41 => DiskTrouble(trouble: (encode_trouble, decode_trouble)),
    42 => Ranks { last, term, config },
    43 => Fitness(fitness),
    44 => AskClock { asked_at },
    45 => Clock { asked_at, unix_ns },
    50 => AskDisk,
    51 => Disk(disk_report),
    52 => Holds { entry },
    55 => Diskless,
    70 => Working,
    80 => Lease(said),
    90 => Pair(report),
    95 => Demote { node },
    100 => AskReceipt,
    101 => Receipt,
    103 => Encoding,
    102 => Slowness(report),
});

wire_struct!(SlownessReport { sync_ms, pause_ms, is_disk_hung, quiet_ms });
wire_struct!(PairReport { is_set, register, is_stuck });

wire_enum!(LeaseMessage, "no such message about leases", {
    1 => Ask { token, run },
    2 => Renewed { token, index, term, grant },
    3 => Report { run, applied, is_waiting },
    4 => Covered { index },
    5 => Released { grant },
    6 => Followed { term, ago_ms },
});

wire_enum!(Standing, "no such standing", {
    0 => Blank,
    1 => Member(genesis, epoch),
    2 => Joining { cluster_id },
    3 => Claiming(claim),
});

wire_enum!(Claim, "no such claim", {
    1 => Backup { index, hash },
    2 => NoApplication { dictionary },
    3 => Lost,
});

wire_struct!(Fitness { has_program, procedures });
wire_struct!(Shortfall { working_rank, total_rank, needed });

wire_enum!(DeclineReason, "no such reason to decline", {
    1 => NodesDiffer { node },
    2 => NotListed,
    3 => OtherDictionary { digest },
});

wire_enum!(Request, "no such request", {
    1 => Transaction(submission),
    2 => Stop,
    3 => Change { low_water, change: (MemberListChange::encode, MemberListChange::decode) },
    4 => Fence(fenced),
    5 => Call(call: (CallRequest::encode, decode_call)),
    6 => Return,
    7 => SchemaChange(ddl: (encode_ddl, decode_ddl)),
    15 => CheckedChange { low_water, change: (MemberListChange::encode, MemberListChange::decode) },
});

wire_enum!(RefusalReason, "no such reason to refuse", {
    1 => WrongTerm,
    2 => Conflict,
    3 => SnapshotTooOld { floor },
    4 => SegmentFull { used_bytes, needed_bytes, allowed_bytes },
    5 => Malformed,
    6 => MemberList(error: (MemberListError::encode, MemberListError::decode)),
    7 => FencesFull,
    8 => Disputed,
    9 => Lost { to },
    10 => Reserved { next },
    15 => Quorum(shortfall),
    20 => Queued,
});

wire_cases!(DiskReport, "no such testimony", {
    1 () => [Self::HadMore],
    2 () => [Self::Replaced],
    3 (last, last_term, term, config)
        => [Self::Log { last, last_term, term, is_led: false, config }],
    4 (last, last_term, term, config)
        => [Self::Log { last, last_term, term, is_led: true, config }],
});

wire_struct!(ImageId { term: counted_term, number, last: counted_entry });

/// Stands before the read leases of an image, where a head without any has its term. So earlier
/// releases read the latter, and refuse the former.
const WITH_LEASES: u64 = u64::MAX - 1;

impl Wire for ImageHead {
    fn encode(&self, to: &mut impl Sink) {
        if !self.holders.is_empty() {
            WITH_LEASES.encode(to);
            self.holders.encode(to);
        }
        self.last_term.encode(to);
        self.config.encode(to);
        self.genesis.encode(to);
        self.epoch.encode(to);
        self.stopped.encode(to);
        self.member_list.encode(to.writer());
        self.time_ms.encode(to);
        self.lineage.encode(to.writer());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (holders, last_term) = match reader.u64()? {
            WITH_LEASES => (Holders::decode(reader)?, Term::decode(reader)?),
            term => (Holders::default(), Term(term)),
        };
        Ok(Self {
            holders,
            last_term,
            config: Wire::decode(reader)?,
            genesis: Wire::decode(reader)?,
            epoch: Wire::decode(reader)?,
            stopped: Wire::decode(reader)?,
            member_list: MemberList::decode(reader)?,
            time_ms: reader.u64()?,
            lineage: Lineage::decode(reader)?,
        })
    }
}

/// Appends the head of an image: the cluster's state besides the data.
pub(crate) fn encode_head(head: &ImageHead, writer: &mut Writer) {
    head.encode(writer);
}

/// Reads the head of an image.
pub(crate) fn decode_head(reader: &mut Reader<'_>) -> Result<ImageHead, Malformed> {
    ImageHead::decode(reader)
}

/// The first piece has a head, and no other piece does.
impl Wire for ImagePiece {
    fn encode(&self, to: &mut impl Sink) {
        self.id.encode(to);
        self.number.encode(to);
        self.total_bytes.encode(to);
        if let Some(head) = &self.head {
            head.encode(to);
        }
        self.bytes.encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (id, number, total_bytes) = (ImageId::decode(reader)?, reader.u64()?, reader.u64()?);
        let head = if number == 0 { Some(Box::new(ImageHead::decode(reader)?)) } else { None };
        if head.as_ref().is_some_and(|head| !COUNTED.contains(&head.last_term.0)) {
            return Err(reader.malformed("a term out of range"));
        }
        Ok(Self { id, number, total_bytes, head, bytes: Wire::decode(reader)? })
    }
}

/// The addresses have no count of their own: there is one for each member.
impl Wire for Genesis {
    fn encode(&self, to: &mut impl Sink) {
        self.cluster_id.encode(to);
        self.members.encode(to);
        self.addresses.iter().for_each(|address| address.encode(to));
        self.dictionary.encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (cluster_id, members) = (reader.u128()?, decode_members(reader)?);
        if members.windows(2).any(|pair| pair[0].identity.node == pair[1].identity.node) {
            return Err(reader.malformed("the initial member list names a node twice"));
        }
        let addresses = members.iter().map(|_| String::decode(reader)).collect::<Result<_, _>>()?;
        Ok(Self { cluster_id, members, addresses, dictionary: reader.u128()? })
    }
}

fn counted_term(reader: &mut Reader<'_>) -> Result<Term, Malformed> {
    counted(reader, "a term out of range").map(Term)
}

fn counted_entry(reader: &mut Reader<'_>) -> Result<EntryIndex, Malformed> {
    counted(reader, "an entry index out of range").map(EntryIndex)
}

fn counted(reader: &mut Reader<'_>, error: &'static str) -> Result<u64, Malformed> {
    let number = reader.u64()?;
    if COUNTED.contains(&number) { Ok(number) } else { Err(reader.malformed(error)) }
}

/// An empty text means that the disk has no problem.
fn encode_trouble(trouble: &Option<String>, writer: &mut Writer) {
    writer.str(trouble.as_deref().unwrap_or_default());
}

fn decode_trouble(reader: &mut Reader<'_>) -> Result<Option<String>, Malformed> {
    let trouble = reader.str()?;
    if trouble.len() > TROUBLE_BYTES_MAX {
        return Err(reader.malformed("the description of a disk problem is too long"));
    }
    Ok((!trouble.is_empty()).then(|| trouble.to_owned()))
}

fn decode_call(reader: &mut Reader<'_>) -> Result<Arc<CallRequest>, Malformed> {
    CallRequest::decode(reader).map(Arc::new)
}

fn encode_ddl(ddl: &str, writer: &mut Writer) {
    writer.str(ddl);
}

fn decode_ddl(reader: &mut Reader<'_>) -> Result<Arc<str>, Malformed> {
    reader.str().map(Arc::from)
}
