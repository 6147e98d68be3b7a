//! Strategies for any message, including the handshake.

use std::sync::Arc;

use proptest::prelude::*;
use quorate_cluster::replica::{
    Claim, DeclineReason, DiskReport, Fitness, Genesis, Holder, Holders, ImageHead, ImageId,
    ImagePiece, LeaseMessage, MemberList, MemberListChange, MemberListError, PairReport,
    PeerMessage, Provenance, RefusalReason, Request, Standing, Trust,
};
use quorate_cluster::wire::Card;
use quorate_cluster::{CallRequest, Epoch, RejectReason};
use quorate_consensus::{
    Body, Config, Entry, EntryIndex, Identity, Member, Message, MessageBody, NodeId, Payload, Term,
};
use quorate_engine::{Index, TransactionId};

use super::lineage;

fn identity() -> impl Strategy<Value = Identity> {
    (0..40u32, any::<u128>()).prop_map(|(node, incarnation)| Identity::new(node, incarnation))
}

fn term() -> impl Strategy<Value = Term> {
    any::<u64>().prop_map(Term)
}

fn entry_index() -> impl Strategy<Value = EntryIndex> {
    any::<u64>().prop_map(EntryIndex)
}

fn addr() -> impl Strategy<Value = String> {
    (0..200u32, 1..9_999u16).prop_map(|(host, port)| format!("n{host}:{port}"))
}

fn member_list() -> impl Strategy<Value = MemberList> {
    let nodes = prop::collection::vec((addr(), 1..9u32), 1..6);
    (nodes, prop::collection::vec(member_list_change(), 0..4)).prop_map(|(nodes, changes)| {
        let mut member_list = MemberList::new(nodes);
        for change in &changes {
            let _ = member_list.apply(change);
        }
        member_list
    })
}

fn member_list_change() -> impl Strategy<Value = MemberListChange> {
    let node = || (0..8u32).prop_map(NodeId);
    prop_oneof![
        (addr(), any::<u32>()).prop_map(|(addr, rank)| MemberListChange::Add { addr, rank }),
        node().prop_map(|node| MemberListChange::Remove { node }),
        (node(), any::<u32>()).prop_map(|(node, rank)| MemberListChange::SetRank { node, rank }),
        (node(), addr()).prop_map(|(node, addr)| MemberListChange::SetAddress { node, addr }),
    ]
}

fn member_list_error() -> impl Strategy<Value = MemberListError> {
    prop_oneof![
        any::<u32>().prop_map(|node| MemberListError::UnknownNode { node: NodeId(node) }),
        Just(MemberListError::NoRank),
        any::<u32>().prop_map(|limit| MemberListError::TooManyNodes { limit }),
        any::<u64>().prop_map(|limit| MemberListError::RankOverflow { limit }),
        Just(MemberListError::MalformedAddress),
        any::<u32>().prop_map(|node| MemberListError::DuplicateAddress { node: NodeId(node) }),
        Just(MemberListError::Unchanged),
    ]
}

fn payload() -> impl Strategy<Value = Payload> {
    let size = prop_oneof![9 => 0..200usize, 1 => 16_000..40_000usize];
    size.prop_flat_map(|size| prop::collection::vec(any::<u8>(), size)).prop_map(Payload::from)
}

fn members() -> impl Strategy<Value = Vec<Member>> {
    prop::collection::btree_map(identity(), any::<u32>(), 1..8).prop_map(|members| {
        let mut members: Vec<Member> =
            members.into_iter().map(|(identity, rank)| Member { identity, rank }).collect();
        members[0].rank = members[0].rank.max(1);
        members
    })
}

fn config() -> impl Strategy<Value = Config> {
    (members(), prop::option::of(members()))
        .prop_map(|(current, next)| Config { next, ..Config::of(current) })
}

fn genesis() -> impl Strategy<Value = Genesis> {
    (any::<u128>(), members()).prop_map(|(cluster_id, mut members)| {
        members.dedup_by_key(|member| member.identity.node);
        let addresses =
            members.iter().map(|member| format!("n{}:1", member.identity.node)).collect();
        Genesis { cluster_id, members, addresses, dictionary: 3 }
    })
}

fn body() -> impl Strategy<Value = Body> {
    prop_oneof![
        Just(Body::Noop),
        (any::<u64>(), any::<u32>(), payload()).prop_map(|(first_index, count, payload)| {
            Body::Window { first_index, count, payload }
        }),
        config().prop_map(Body::Config),
    ]
}

fn append() -> impl Strategy<Value = MessageBody> {
    let numbers = (0..u64::MAX / 2, term(), entry_index(), entry_index(), any::<u64>());
    let entries = prop::collection::vec((term(), body()), 0..5);
    (numbers, entries).prop_map(|((previous, previous_term, commit, durable, round), entries)| {
        let entries = (previous + 1..)
            .zip(entries)
            .map(|(index, (term, body))| Entry { index: EntryIndex(index), term, body })
            .collect();
        let previous = EntryIndex(previous);
        MessageBody::Append { previous, previous_term, entries, commit, durable, round }
    })
}

fn core() -> impl Strategy<Value = Message> {
    let body = prop_oneof![
        (entry_index(), term(), any::<bool>()).prop_map(|(last, last_term, transfer)| {
            MessageBody::PreVote { last, last_term, transfer }
        }),
        any::<bool>().prop_map(|granted| MessageBody::PreVoteAnswer { granted }),
        (entry_index(), term(), any::<bool>()).prop_map(|(last, last_term, transfer)| {
            MessageBody::Vote { last, last_term, transfer }
        }),
        any::<bool>().prop_map(|granted| MessageBody::VoteAnswer { granted }),
        any::<(bool, bool)>()
            .prop_map(|(pre_vote, granted)| MessageBody::QualifiedAnswer { pre_vote, granted }),
        append(),
        (entry_index(), term(), any::<bool>(), any::<u64>()).prop_map(
            |(matched, matched_term, accepted, round)| {
                MessageBody::AppendAnswer { matched, matched_term, accepted, round }
            }
        ),
        Just(MessageBody::TimeoutNow),
    ];
    (term(), body).prop_map(|(term, body)| Message { term, body })
}

fn transaction_id() -> impl Strategy<Value = TransactionId> {
    (any::<u128>(), any::<u64>()).prop_map(|(origin, sequence)| TransactionId { origin, sequence })
}

fn refusal() -> impl Strategy<Value = RefusalReason> {
    prop_oneof![
        Just(RefusalReason::WrongTerm),
        Just(RefusalReason::Conflict),
        any::<u64>().prop_map(|to| RefusalReason::Lost { to: Index(to) }),
        Just(RefusalReason::Queued),
        any::<u64>().prop_map(|next| RefusalReason::Reserved { next: Index(next) }),
        any::<u64>().prop_map(|floor| RefusalReason::SnapshotTooOld { floor }),
        any::<(u64, u64, u64)>().prop_map(|(used_bytes, needed_bytes, allowed_bytes)| {
            RefusalReason::SegmentFull { used_bytes, needed_bytes, allowed_bytes }
        }),
        Just(RefusalReason::Malformed),
        Just(RefusalReason::FencesFull),
        Just(RefusalReason::Disputed),
        member_list_error().prop_map(RefusalReason::MemberList),
    ]
}

fn image_id() -> impl Strategy<Value = ImageId> {
    // An image ends at an entry, and consensus counts no further than half of 64 bits.
    let counted = || 1..=u64::MAX >> 1;
    (counted(), any::<u64>(), counted()).prop_map(|(term, number, last)| ImageId {
        term: Term(term),
        number,
        last: EntryIndex(last),
    })
}

fn image_head() -> impl Strategy<Value = ImageHead> {
    let stopped = prop::collection::vec(identity(), 0..4);
    let numbers = (1..=u64::MAX >> 1, any::<u64>());
    (numbers, config(), (genesis(), epoch()), stopped, member_list()).prop_map(
        |((last_term, time_ms), config, (genesis, epoch), stopped, member_list)| {
            let last_term = Term(last_term);
            let lineage = lineage();
            let mut holders = Holders::default();
            for (grant, identity) in (1..).zip(stopped.iter().copied().skip(1)) {
                holders.grant(Index(grant), Holder { identity, run: time_ms as u32 });
            }
            ImageHead {
                last_term,
                config,
                genesis,
                epoch,
                stopped,
                member_list,
                time_ms,
                lineage,
                holders,
            }
        },
    )
}

fn piece() -> impl Strategy<Value = ImagePiece> {
    let number = prop_oneof![Just(0), any::<u64>()];
    (image_id(), number, any::<u64>(), image_head(), payload()).prop_map(
        |(id, number, total_bytes, head, bytes)| {
            let head = (number == 0).then(|| Box::new(head));
            ImagePiece { id, number, total_bytes, head, bytes }
        },
    )
}

fn of_leases() -> impl Strategy<Value = LeaseMessage> {
    any::<(u64, u64, u32, bool)>().prop_flat_map(|(token, number, run, is_waiting)| {
        let (index, term) = (Index(number), Term(token));
        prop::sample::select(vec![
            LeaseMessage::Ask { token, run },
            LeaseMessage::Renewed { token, index: EntryIndex(number), term, grant: index },
            LeaseMessage::Report { run, applied: index, is_waiting },
            LeaseMessage::Covered { index },
            LeaseMessage::Released { grant: index },
            LeaseMessage::Followed { term, ago_ms: number },
        ])
    })
}

pub(crate) fn message() -> impl Strategy<Value = PeerMessage> {
    let standing = prop_oneof![
        Just(Standing::Blank),
        claim().prop_map(Standing::Claiming),
        (genesis(), epoch()).prop_map(|(genesis, epoch)| Standing::Member(genesis, epoch)),
        any::<u128>().prop_map(|cluster_id| Standing::Joining { cluster_id }),
    ];
    let change = (any::<u64>(), member_list_change())
        .prop_map(|(low_water, change)| Request::Change { low_water, change });
    let call = (any::<u64>(), any::<u32>(), "[a-z]{0,255}", payload()).prop_map(
        |(low_water, run_limit_ms, name, args)| {
            let args = args.to_vec();
            Request::Call(Arc::new(CallRequest { low_water, run_limit_ms, name, args }))
        },
    );
    let request = prop_oneof![
        call,
        payload().prop_map(Request::Transaction),
        Just(Request::Stop),
        ".{0,40}".prop_map(|text: String| Request::SchemaChange(text.into())),
        change,
        transaction_id().prop_map(Request::Fence),
    ];
    prop_oneof![
        4 => core().prop_map(PeerMessage::Core),
        1 => standing.prop_map(PeerMessage::Standing),
        1 => genesis().prop_map(PeerMessage::Form),
        1 => any::<u128>().prop_map(|cluster_id| PeerMessage::Promised { cluster_id }),
        1 => any::<u32>().prop_map(|node| PeerMessage::Declined {
            reason: DeclineReason::NodesDiffer { node: NodeId(node) }
        }),
        1 => Just(PeerMessage::Declined { reason: DeclineReason::NotListed }),
        1 => any::<u128>().prop_map(|digest| PeerMessage::Declined {
            reason: DeclineReason::OtherDictionary { digest }
        }),
        1 => any::<u64>().prop_map(|out| PeerMessage::Join { out_as_of: EntryIndex(out) }),
        1 => Just(PeerMessage::Leave),
        1 => (entry_index(), term()).prop_map(|(entry, term)| PeerMessage::Left { entry, term }),
        1 => Just(PeerMessage::Removed),
        1 => (0..64u32).prop_map(|node| PeerMessage::Transfer { to: NodeId(node) }),
        1 => (term(), transaction_id(), any::<u32>(), request)
            .prop_map(|(term, id, copy, request)| PeerMessage::Submit { term, id, copy, request }),
        1 => (term(), transaction_id(), any::<u32>(), refusal())
            .prop_map(|(term, id, copy, reason)| PeerMessage::Refused { id, copy, term, reason }),
        1 => piece().prop_map(PeerMessage::Image),
        1 => image_id().prop_map(|image| PeerMessage::AskImage { image }),
        1 => (image_id(), any::<u64>())
            .prop_map(|(image, pieces)| PeerMessage::Received { image, pieces }),
        1 => entry_index().prop_map(|last| PeerMessage::Installed { last }),
        1 => Just(PeerMessage::Goodbye),
        1 => any::<(bool, Option<u64>, bool)>().prop_map(|(is_set, register, is_stuck)| {
            PeerMessage::Pair(PairReport { is_set, register, is_stuck })
        }),
        2 => of_leases().prop_map(PeerMessage::Lease),
        1 => any::<u64>().prop_map(|token| PeerMessage::AskRead { token }),
        1 => any::<u64>().prop_map(|index| PeerMessage::AskApplied { index: Index(index) }),
        1 => any::<u64>().prop_map(|index| PeerMessage::Applied { index: Index(index) }),
        1 => (epoch(), 1..=u64::MAX >> 1, any::<u128>()).prop_map(|(epoch, entry, digest)| {
            PeerMessage::Digest { epoch, entry: EntryIndex(entry), digest }
        }),
        1 => proptest::option::of("[a-z ]{1,40}").prop_map(PeerMessage::DiskTrouble),
        1 => (any::<u64>(), entry_index(), term())
            .prop_map(|(token, index, term)| PeerMessage::ReadIndex { token, index, term }),
        1 => (entry_index(), term(), config())
            .prop_map(|(last, term, config)| PeerMessage::Ranks { last, term, config }),
        1 => fitness().prop_map(PeerMessage::Fitness),
        1 => Just(PeerMessage::AskDisk),
        1 => disk_report().prop_map(PeerMessage::Disk),
        1 => entry_index().prop_map(|entry| PeerMessage::Holds { entry }),
    ]
}

fn disk_report() -> impl Strategy<Value = DiskReport> {
    prop_oneof![
        Just(DiskReport::HadMore),
        Just(DiskReport::Replaced),
        (entry_index(), term(), term(), any::<bool>(), config()).prop_map(
            |(last, last_term, term, is_led, config)| {
                DiskReport::Log { last, last_term, term, is_led, config }
            }
        ),
    ]
}

/// A node's provenance; the first release sends none.
pub(crate) fn provenance() -> impl Strategy<Value = Option<Provenance>> {
    let trust = prop::sample::select(vec![Trust::Plain, Trust::Suspect, Trust::Cleared]);
    let said = (any::<u32>(), any::<u32>(), entry_index(), trust);
    prop::option::of(said.prop_map(|(run, tag, end, trust)| Provenance { run, tag, end, trust }))
}

fn epoch() -> impl Strategy<Value = Epoch> {
    any::<(u64, u64)>().prop_map(|(counter, bits)| Epoch { counter, bits })
}

pub(crate) fn card() -> impl Strategy<Value = Card> {
    let rest = (any::<u128>(), any::<u128>(), epoch(), any::<u32>());
    (identity(), rest).prop_map(|(identity, (nonce, cluster_id, epoch, node_count))| Card {
        identity,
        nonce,
        cluster_id,
        epoch,
        node_count,
    })
}

pub(crate) fn reject() -> impl Strategy<Value = RejectReason> {
    prop_oneof![
        any::<(u16, u16)>().prop_map(|(min, max)| RejectReason::VersionUnsupported { min, max }),
        any::<u128>().prop_map(|cluster_id| RejectReason::OtherCluster { cluster_id }),
        epoch().prop_map(|epoch| RejectReason::OtherEpoch { epoch }),
        any::<u128>().prop_map(|digest| RejectReason::OtherDictionary { digest }),
        Just(RejectReason::DuplicateNode),
        any::<u32>().prop_map(|nodes| RejectReason::UnknownNode { nodes }),
        any::<u32>().prop_map(|nodes| RejectReason::NodesDiffer { nodes }),
        any::<u32>().prop_map(|node| RejectReason::WrongNode { node: NodeId(node) }),
        Just(RejectReason::SelfConnection),
        Just(RejectReason::WrongDirection),
        Just(RejectReason::ShuttingDown),
        Just(RejectReason::OtherCertificate),
        Just(RejectReason::NoOperator),
        Just(RejectReason::NoTls),
    ]
}

fn claim() -> impl Strategy<Value = Claim> {
    let backup = |(index, hash)| Claim::Backup { index: Index(index), hash };
    prop_oneof![
        Just(Claim::Lost),
        any::<u128>().prop_map(|dictionary| Claim::NoApplication { dictionary }),
        (0..1u64 << 40, any::<u128>()).prop_map(backup),
    ]
}

fn fitness() -> impl Strategy<Value = Fitness> {
    any::<(bool, u32)>().prop_map(|(has_program, procedures)| Fitness { has_program, procedures })
}
