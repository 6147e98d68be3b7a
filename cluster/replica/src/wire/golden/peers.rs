//! One sample of each message between nodes, the handshake included.

use std::sync::Arc;

use quorate_consensus::{
    Arbitration, Body, Config, Entry, EntryIndex, Identity, Member, Message, MessageBody, NodeId,
    Term,
};
use quorate_engine::{Index, TransactionId};
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::{Lines, payload};
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::procedure::CallRequest;
use crate::replica::{
    Channel, DeclineReason, DiskReport, Genesis, ImageHead, ImageId, ImagePiece, Lineage,
    MemberList, MemberListChange, MemberListError, PairReport, PeerMessage, Provenance,
    RefusalReason, Request, Standing, Trust,
};
use crate::wire::{self, Card, FrameWriter, Hello, Incoming, Kind, Offer, Stamp, Welcome};

const EPOCH: Epoch = Epoch { counter: 1, bits: 2 };
const ID: TransactionId = TransactionId { origin: 3, sequence: 4 };
const IMAGE: ImageId = ImageId { term: Term(5), number: 6, last: EntryIndex(7) };
const SHORTFALL: crate::shortfall::Shortfall =
    crate::shortfall::Shortfall { working_rank: 1, total_rank: 2, needed: NODE };
const NODE: NodeId = NodeId(8);

pub(super) fn add(lines: &mut Lines) {
    let encode = |message: &PeerMessage| {
        let mut frame = FrameWriter::new();
        wire::encode(message, &mut frame);
        payload(frame)
    };
    lines.add("consensus", &consensus(), encode, wire::decode);
    lines.add("submit", &submissions(), encode, wire::decode);
    lines.add("refused", &refusals(), encode, wire::decode);
    lines.add("peer", &others(), encode, wire::decode);
    lines.add("pair", &of_pairs(), encode, wire::decode);
    lines.add_part("reject", &rejections(), wire::encode_reject, wire::decode_reject);
    add_handshakes(lines);
    add_frames(lines);
}

/// A whole frame of each kind. Its checksums refuse every change.
fn add_frames(lines: &mut Lines) {
    let nodes = [Kind::Hello, Kind::Welcome, Kind::Reject, Kind::Ping, Kind::Message];
    let admin = [Kind::AdminHello, Kind::AdminWelcome, Kind::AdminRequest, Kind::AdminAnswer];
    let later = [Kind::Duplicate, Kind::Challenge, Kind::Proof, Kind::Health, Kind::Guest];
    let stamp = Stamp { cluster_id: 3, epoch: EPOCH, connection_epoch: 4 };
    let kinds = nodes.into_iter().chain(admin).chain(later);
    let frames: Vec<_> = kinds.map(|kind| (kind, stamp, vec![5])).collect();
    let encode = |(kind, stamp, payload): &(Kind, Stamp, Vec<u8>)| {
        let mut frame = FrameWriter::new();
        frame.writer().raw(payload);
        frame.finish(*kind, *stamp).unwrap()[0].as_slice().to_vec()
    };
    lines.add("frame", &frames, encode, |bytes| {
        let mut incoming = Incoming::new();
        incoming.feed(bytes);
        let frame = incoming.next_frame(100).ok().flatten();
        let (header, payload) = frame.ok_or(Malformed { what: "no frame", offset: 0 })?;
        Ok((header.kind, header.stamp, payload.to_vec()))
    });
}

fn members() -> Vec<Member> {
    [(1, 9), (2, 0)].map(|(node, rank)| Member { identity: Identity::new(node, 10), rank }).into()
}

fn config() -> Config {
    Config { next: Some(members()[..1].to_vec()), ..Config::of(members()) }
}

fn of_pairs() -> [PeerMessage; 2] {
    let winner = Some(Identity::new(1, 10));
    let round = Arbitration { register: 3, generation: (Term(4), EntryIndex(5)), winner };
    let config = Config { arbiter: Some(Box::new(round)), ..config() };
    [
        PeerMessage::Pair(PairReport { is_set: true, register: Some(3), is_stuck: false }),
        PeerMessage::Ranks { last: EntryIndex(6), term: Term(7), config },
    ]
}

fn consensus() -> Vec<PeerMessage> {
    let (last, last_term) = (EntryIndex(1), Term(2));
    let window = Body::Window { first_index: 3, count: 4, payload: Arc::from([5, 6]) };
    let entries = (2..).zip([Body::Noop, window, Body::Config(config())]);
    let entry = |(index, body)| Entry { index: EntryIndex(index), term: Term(7), body };
    let bodies = [
        MessageBody::PreVote { last, last_term, transfer: true },
        MessageBody::PreVoteAnswer { granted: true },
        MessageBody::Vote { last, last_term, transfer: false },
        MessageBody::VoteAnswer { granted: false },
        MessageBody::QualifiedAnswer { pre_vote: true, granted: false },
        MessageBody::Append {
            previous: last,
            previous_term: last_term,
            entries: entries.map(entry).collect(),
            commit: EntryIndex(8),
            durable: EntryIndex(9),
            round: 10,
        },
        MessageBody::AppendAnswer {
            matched: last,
            matched_term: Term(2),
            accepted: true,
            round: 3,
        },
        MessageBody::TimeoutNow,
    ];
    bodies.map(|body| PeerMessage::Core(Message { term: Term(11), body })).into()
}

fn submissions() -> Vec<PeerMessage> {
    let call = CallRequest { low_water: 1, run_limit_ms: 2, name: "p".into(), args: vec![3] };
    let requests = [
        Request::Transaction(Arc::from([1, 2])),
        Request::Stop,
        Request::Return,
        Request::Change { low_water: 1, change: MemberListChange::SetRank { node: NODE, rank: 2 } },
        Request::CheckedChange { low_water: 1, change: MemberListChange::Remove { node: NODE } },
        Request::Fence(TransactionId { origin: 1, sequence: 2 }),
        Request::Call(Arc::new(call)),
        Request::SchemaChange("ddl".into()),
    ];
    requests.map(|request| PeerMessage::Submit { term: Term(5), id: ID, copy: 6, request }).into()
}

fn refusals() -> Vec<PeerMessage> {
    let reasons = [
        RefusalReason::WrongTerm,
        RefusalReason::Conflict,
        RefusalReason::SnapshotTooOld { floor: 1 },
        RefusalReason::SegmentFull { used_bytes: 1, needed_bytes: 2, allowed_bytes: 3 },
        RefusalReason::Malformed,
        RefusalReason::MemberList(MemberListError::UnknownNode { node: NODE }),
        RefusalReason::Quorum(SHORTFALL),
        RefusalReason::FencesFull,
        RefusalReason::Disputed,
        RefusalReason::Lost { to: Index(1) },
        RefusalReason::Reserved { next: Index(2) },
        RefusalReason::Queued,
    ];
    reasons.map(|reason| PeerMessage::Refused { id: ID, copy: 5, term: Term(6), reason }).into()
}

fn genesis() -> Genesis {
    let addresses = vec!["a:1".into(), "b:2".into()];
    Genesis { cluster_id: 11, members: members(), addresses, dictionary: 12 }
}

fn piece(number: u64) -> PeerMessage {
    let dictionary = Dictionary::parse("declare database d; class A { string s; list; };").unwrap();
    let head = ImageHead {
        holders: Default::default(),
        last_term: Term(13),
        config: config(),
        genesis: genesis(),
        epoch: EPOCH,
        stopped: vec![Identity::new(14, 15)],
        member_list: MemberList::new([("a:1".to_owned(), 1)]),
        time_ms: 16,
        lineage: Lineage::new(Arc::new(dictionary)),
    };
    let (head, bytes) = ((number == 0).then(|| Box::new(head)), Arc::from([17]));
    PeerMessage::Image(ImagePiece { id: IMAGE, number, total_bytes: 18, head, bytes })
}

fn others() -> Vec<PeerMessage> {
    let (entry, term) = (EntryIndex(1), Term(2));
    let log = |is_led| DiskReport::Log {
        last: entry,
        last_term: Term(3),
        term,
        is_led,
        config: config(),
    };
    vec![
        PeerMessage::Standing(Standing::Blank),
        PeerMessage::Standing(Standing::Member(genesis(), EPOCH)),
        PeerMessage::Standing(Standing::Joining { cluster_id: 1 }),
        PeerMessage::Form(genesis()),
        PeerMessage::Promised { cluster_id: 1 },
        PeerMessage::Declined { reason: DeclineReason::NodesDiffer { node: NODE } },
        PeerMessage::Declined { reason: DeclineReason::NotListed },
        PeerMessage::Declined { reason: DeclineReason::OtherDictionary { digest: 1 } },
        PeerMessage::Join { out_as_of: entry },
        PeerMessage::Leave,
        PeerMessage::Stay(SHORTFALL),
        PeerMessage::Demote { node: NodeId(1) },
        PeerMessage::Diskless,
        PeerMessage::AskReceipt,
        PeerMessage::Receipt,
        PeerMessage::Encoding,
        PeerMessage::Slowness(crate::replica::SlownessReport {
            sync_ms: 1,
            pause_ms: 2,
            is_disk_hung: true,
            quiet_ms: 3,
        }),
        PeerMessage::Left { entry, term },
        piece(0),
        piece(2),
        PeerMessage::Installed { last: entry },
        PeerMessage::Goodbye,
        PeerMessage::Received { image: IMAGE, pieces: 1 },
        PeerMessage::AskRead { token: 1 },
        PeerMessage::ReadIndex { token: 3, index: entry, term },
        PeerMessage::AskImage { image: IMAGE },
        PeerMessage::AskApplied { index: Index(1) },
        PeerMessage::Applied { index: Index(1) },
        PeerMessage::Removed,
        PeerMessage::Transfer { to: NODE },
        PeerMessage::Digest { epoch: EPOCH, entry: EntryIndex(3), digest: 4 },
        PeerMessage::DiskTrouble(None),
        PeerMessage::DiskTrouble(Some("full".into())),
        PeerMessage::AskDisk,
        PeerMessage::Disk(DiskReport::HadMore),
        PeerMessage::Disk(DiskReport::Replaced),
        PeerMessage::Disk(log(false)),
        PeerMessage::Disk(log(true)),
        PeerMessage::Holds { entry },
    ]
}

fn rejections() -> Vec<RejectReason> {
    vec![
        RejectReason::VersionUnsupported { min: 1, max: 2 },
        RejectReason::OtherCluster { cluster_id: 1 },
        RejectReason::OtherEpoch { epoch: EPOCH },
        RejectReason::OtherDictionary { digest: 1 },
        RejectReason::DuplicateNode,
        RejectReason::UnknownNode { nodes: 1 },
        RejectReason::NodesDiffer { nodes: 1 },
        RejectReason::WrongNode { node: NODE },
        RejectReason::SelfConnection,
        RejectReason::WrongDirection,
        RejectReason::ShuttingDown,
        RejectReason::TooManyConnections { limit: 1 },
        RejectReason::ForkedEpoch { epoch: EPOCH },
        RejectReason::Removed,
        RejectReason::OtherCertificate,
        RejectReason::NoOperator,
        RejectReason::NoTls,
        RejectReason::NoSecret,
    ]
}

fn add_handshakes(lines: &mut Lines) {
    let identity = Identity::new(3, 4);
    let card = Card { identity, nonce: 5, cluster_id: 6, epoch: EPOCH, node_count: 7 };
    let provenance = |trust| Some(Provenance { run: 9, tag: 10, end: EntryIndex(11), trust });
    let offer = |demands| Some(Offer { random: 12, demands });
    let variants = [
        (Channel::Control, None, None, 0),
        (Channel::Control, None, provenance(Trust::Plain), 0),
        (Channel::Bulk, offer(false), provenance(Trust::Suspect), 13),
        (Channel::State, offer(true), provenance(Trust::Cleared), 13),
    ];
    let hellos = variants.map(|(channel, offer, provenance, segment_bytes)| Hello {
        reads: 14,
        offer,
        provenance,
        segment_bytes,
        ..Hello::new(card, NODE, channel)
    });
    let welcomes = hellos.map(|Hello { reads, provenance, segment_bytes, .. }| Welcome {
        version: wire::VERSION_MIN,
        card,
        connection_epoch: 15,
        reads,
        provenance,
        segment_bytes,
    });
    lines.add_part("hello", &hellos, Hello::encode, Hello::decode);
    lines.add_part("welcome", &welcomes, Welcome::encode, Welcome::decode);
}
