//! The codec of peer messages: messages round-trip, and no bytes can harm it.

mod codec;
mod messages;

use std::sync::Arc;

use quorate_cluster::replica::{
    Channel, Genesis, ImageHead, ImageId, ImagePiece, Lineage, MemberList, PeerMessage,
    RefusalReason, Request, Standing,
};
use quorate_cluster::wire::{
    Card, FrameWriter, Hello, Incoming, Kind, PAYLOAD_BYTES_MAX, READS, Stamp, Welcome, decode,
    decode_reject, encode, encode_for,
};
use quorate_cluster::{CALL_BYTES_MAX, CallRequest, Epoch};
use quorate_consensus::{
    Body, Config, Entry, EntryIndex, Identity, Incarnation, Member, Message, MessageBody, NodeId,
    Payload, Term,
};
use quorate_engine::TransactionId;
use quorate_kit::Random;
use quorate_schema::Dictionary;
use quorate_schema::bytes::{Reader, Writer};

fn frame_bytes(message: &PeerMessage) -> Vec<u8> {
    let mut frame = FrameWriter::new();
    encode(message, &mut frame);
    let parts = frame.finish(Kind::Message, Stamp::default()).unwrap();
    parts.iter().flat_map(|part| part.as_slice().to_vec()).collect()
}

fn payload_bytes(message: &PeerMessage) -> Vec<u8> {
    let mut incoming = Incoming::new();
    incoming.feed(&frame_bytes(message));
    let (header, payload) = incoming.next_frame(PAYLOAD_BYTES_MAX).unwrap().unwrap();
    assert_eq!(header.kind, Kind::Message);
    payload.to_vec()
}

fn lineage() -> Lineage {
    let ddl = "declare database d; class A { string s; list; };";
    Lineage::new(Arc::new(Dictionary::parse(ddl).unwrap()))
}

fn samples() -> Vec<PeerMessage> {
    let identity = Identity { node: NodeId(1), incarnation: Incarnation(77) };
    let members =
        vec![Member { identity, rank: 1 }, Member { identity: Identity::new(2, 5), rank: 0 }];
    let config = Config { next: Some(members.clone()), ..Config::of(members.clone()) };
    let genesis =
        Genesis { cluster_id: 9, members, addresses: vec!["a:1".into(); 2], dictionary: 3 };
    let payload: Payload = Arc::from([1, 2, 3].as_slice());
    let bodies = [
        Body::Noop,
        Body::Window { first_index: 3, count: 1, payload: Arc::clone(&payload) },
        Body::Config(config.clone()),
    ];
    let entries = (6..)
        .zip(bodies)
        .map(|(index, body)| Entry { index: EntryIndex(index), term: Term(2), body })
        .collect();
    let body = MessageBody::Append {
        previous: EntryIndex(5),
        previous_term: Term(1),
        entries,
        commit: EntryIndex(5),
        durable: EntryIndex(6),
        round: 12,
    };
    let id = TransactionId { origin: 77, sequence: 4 };
    let head = ImageHead {
        holders: Default::default(),
        last_term: Term(2),
        config,
        genesis: genesis.clone(),
        epoch: Epoch { counter: 1, bits: 7 },
        stopped: vec![identity],
        member_list: MemberList::new([("a:1".to_string(), 1)]),
        time_ms: 5,
        lineage: lineage(),
    };
    let image = ImageId { term: Term(3), number: 1, last: EntryIndex(8) };
    let (head, bytes) = (Some(Box::new(head)), Arc::clone(&payload));
    let piece = ImagePiece { id: image, number: 0, total_bytes: 10, head, bytes };
    let request = Request::Transaction(payload);
    vec![
        PeerMessage::Core(Message { term: Term(3), body }),
        PeerMessage::Standing(Standing::Member(genesis, Epoch::default())),
        PeerMessage::Submit { term: Term(3), id, copy: 1, request },
        PeerMessage::Refused { id, copy: 1, term: Term(3), reason: RefusalReason::Conflict },
        PeerMessage::Image(piece),
    ]
}

#[test]
fn mutated_messages_are_decoded_or_refused_and_never_harm() {
    let samples: Vec<Vec<u8>> = samples().iter().map(payload_bytes).collect();
    let mut random = Random::xorshift_star(0x51_4F52_4154_4531);
    let (mut accepted, mut refused) = (0, 0);
    for _ in 0..100_000 {
        let mut bytes = samples[random.index(samples.len())].clone();
        for _ in 0..1 + random.index(4) {
            let at = random.index(bytes.len());
            match random.index(6) {
                0 => bytes[at] ^= 1 << random.index(8),
                1 => bytes[at] = [0, 1, 0x7F, 0x80, 0xFF][random.index(5)],
                2 => bytes.insert(at, random.bits() as u8),
                3 => bytes.truncate(at.max(1)),
                4 if bytes.len() >= at + 4 => {
                    bytes[at..at + 4].copy_from_slice(&u32::MAX.to_le_bytes());
                }
                _ => bytes[at] = random.bits() as u8,
            }
        }
        match decode(&bytes) {
            Ok(message) => {
                // Accepted bytes encode back to themselves.
                assert_eq!(payload_bytes(&message), bytes);
                accepted += 1;
            }
            Err(_) => refused += 1,
        }
    }
    assert!(accepted > 1_000 && refused > 1_000, "{accepted} accepted, {refused} refused");
}

#[test]
fn mutated_handshakes_are_decoded_or_refused() {
    let card = Card {
        identity: Identity::new(1, 2),
        nonce: 3,
        cluster_id: 4,
        epoch: Epoch { counter: 5, bits: 6 },
        node_count: 3,
    };
    let mut writer = Writer::new();
    Hello::new(card, NodeId(0), Channel::Control).encode(&mut writer);
    let hello = writer.finish();
    let mut random = Random::xorshift_star(99);
    for _ in 0..100_000 {
        let mut bytes = hello.clone();
        for _ in 0..1 + random.index(4) {
            let at = random.index(bytes.len());
            bytes[at] = random.bits() as u8;
        }
        bytes.truncate(1 + random.index(2 * bytes.len()));
        let _ = Hello::decode(&mut Reader::new(&bytes)).map(|hello| hello.common_version());
        let _ = Welcome::decode(&mut Reader::new(&bytes));
        let _ = decode_reject(&mut Reader::new(&bytes));
    }
}

fn malformed(message: &PeerMessage) -> bool {
    decode(&payload_bytes(message)).is_err()
}

#[test]
fn impossible_values_are_malformed() {
    let member = |node, rank| Member { identity: Identity::new(node, 1), rank };
    let standing = |members: Vec<Member>| {
        let addresses = vec!["a:1".to_string(); members.len()];
        let genesis = Genesis { cluster_id: 1, members, addresses, dictionary: 3 };
        PeerMessage::Standing(Standing::Member(genesis, Epoch::default()))
    };
    assert!(!malformed(&standing(vec![member(0, 1), member(1, 0)])));
    assert!(malformed(&standing(vec![])), "nobody");
    assert!(malformed(&standing(vec![member(0, 0), member(1, 0)])), "no rank");
    assert!(malformed(&standing(vec![member(1, 1), member(0, 1)])), "out of order");
    assert!(malformed(&standing(vec![member(1, 1), member(1, 1)])), "twice");
    let twice = vec![member(1, 1), Member { identity: Identity::new(1, 2), rank: 1 }];
    assert!(malformed(&standing(twice)), "one node in two lives");
    let many = (0..300).map(|node| member(node, 1)).collect();
    assert!(malformed(&standing(many)), "too many members");
    let Some(PeerMessage::Image(piece)) = samples().pop() else { panic!("the last is an image") };
    assert!(!malformed(&PeerMessage::Image(piece.clone())));
    let headless = ImagePiece { head: None, ..piece.clone() };
    assert!(malformed(&PeerMessage::Image(headless)), "a first piece without a head");
    let later = PeerMessage::Image(ImagePiece { number: 1, ..piece });
    let later = decode(&payload_bytes(&later));
    assert!(
        !matches!(later, Ok(PeerMessage::Image(ImagePiece { head: Some(_), .. }))),
        "a later piece with a head: {later:?}"
    );
}

#[test]
fn an_image_of_nothing_or_beyond_all_numbers_is_refused() {
    let good = samples().into_iter().find_map(|message| match message {
        PeerMessage::Image(piece) => Some(piece),
        _ => None,
    });
    let good = good.unwrap();
    let refused = |piece: ImagePiece| decode(&payload_bytes(&PeerMessage::Image(piece))).is_err();
    assert!(!refused(good.clone()));
    let (id, head) = (good.id, good.head.clone().unwrap());
    for number in [0, 1 << 63, u64::MAX] {
        let last_term = Some(Box::new(ImageHead { last_term: Term(number), ..*head.clone() }));
        assert!(refused(ImagePiece { head: last_term, ..good.clone() }), "{number}");
        let ids =
            [ImageId { last: EntryIndex(number), ..id }, ImageId { term: Term(number), ..id }];
        for id in ids {
            assert!(refused(ImagePiece { id, ..good.clone() }), "{number}");
            let asked = PeerMessage::AskImage { image: id };
            assert!(decode(&payload_bytes(&asked)).is_err(), "{number}");
        }
    }
}

#[test]
fn a_digest_of_no_entry_is_refused() {
    let digest = |entry| PeerMessage::Digest {
        epoch: Epoch { counter: 1, bits: 7 },
        entry: EntryIndex(entry),
        digest: 5,
    };
    assert!(!malformed(&digest(64)));
    assert_eq!(digest(64).channel(), Channel::Control);
    for entry in [0, 1 << 63, u64::MAX] {
        assert!(malformed(&digest(entry)), "{entry}");
    }
}

#[test]
fn a_call_with_a_raised_limit_reaches_the_first_release_within_the_old_limit() {
    let submit = |name: &str, bytes| {
        let (name, args) = (name.to_owned(), vec![7; bytes]);
        let call = Arc::new(CallRequest { low_water: 1, run_limit_ms: 1, name, args });
        let id = TransactionId { origin: 1, sequence: 1 };
        PeerMessage::Submit { term: Term(1), id, copy: 1, request: Request::Call(call) }
    };
    let raised = "p\0max_bytes=2000000";
    for (reads, bytes, expected) in [
        (READS, 2_000_000, submit(raised, 2_000_000)),
        (0, CALL_BYTES_MAX, submit("p", CALL_BYTES_MAX)),
        (0, 2_000_000, submit("\0unsent_bytes=2000000", 0)),
    ] {
        let mut frame = FrameWriter::new();
        encode_for(reads, &submit(raised, bytes), &mut frame);
        let parts = frame.finish(Kind::Message, Stamp::default()).unwrap();
        let sent: Vec<&[u8]> = parts.iter().map(|part| part.as_slice()).collect();
        assert!(sent.concat() == frame_bytes(&expected), "{bytes} bytes, reads {reads}");
    }
    assert!(decode(&payload_bytes(&submit(raised, 2_000_001))).is_err());
}

#[test]
fn a_node_that_reads_no_claims_is_sent_a_standing_that_it_knows() {
    use quorate_cluster::replica::{Claim, Standing};
    let backup = Claim::Backup { index: quorate_engine::Index(1), hash: 2 };
    for (reads, claim, expected) in [
        (READS, backup, Standing::Claiming(backup)),
        (0, backup, Standing::Joining { cluster_id: 0 }),
        (0, Claim::NoApplication { dictionary: 3 }, Standing::Blank),
        (0, Claim::Lost, Standing::Blank),
    ] {
        let mut frame = FrameWriter::new();
        encode_for(reads, &PeerMessage::Standing(Standing::Claiming(claim)), &mut frame);
        let parts = frame.finish(Kind::Message, Stamp::default()).unwrap();
        let sent: Vec<&[u8]> = parts.iter().map(|part| part.as_slice()).collect();
        assert_eq!(sent.concat(), frame_bytes(&PeerMessage::Standing(expected)));
    }
}
