//! Properties of everything that peers' bytes go through, from frames to messages.
//!
//! `cargo xtask fuzz 100000 codec` runs them with that many cases each; the ordinary run has 256.

use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::Index;
use quorate_cluster::replica::{Channel, PeerMessage, Request};
use quorate_cluster::wire::{
    AdminHello, AdminWelcome, FrameWriter, HEADER_BYTES, Hello, Incoming, Kind, Offer,
    PAYLOAD_BYTES_MAX, READS_COMPRESSED, Stamp, VERSION, Welcome, decode, decode_admin_answer,
    decode_admin_request, decode_proofs, decode_reject, encode, encode_admin_answer,
    encode_admin_request, encode_proofs, encode_reject,
};
use quorate_cluster::{AdminAnswer, AdminError, AdminRequest};
use quorate_consensus::NodeId;
use quorate_schema::bytes::{Reader, Writer};

use super::messages::{card, message, provenance, reject};
use super::payload_bytes;

proptest! {
    #[test]
    fn a_message_comes_out_as_it_went_in(message in message()) {
        prop_assert_eq!(decode(&payload_bytes(&message)).unwrap(), message);
    }

    #[test]
    fn a_cut_message_is_malformed(message in message(), cut in any::<prop::sample::Index>()) {
        let bytes = payload_bytes(&message);
        prop_assert!(decode(&bytes[..cut.index(bytes.len())]).is_err());
    }

    #[test]
    fn the_handshake_comes_out_as_it_went_in(
        card in card(), to in any::<u32>(), epoch in any::<u64>(), reason in reject(),
        channel in prop::sample::select(Channel::ALL.as_slice()), provenance in provenance(),
        segment_bytes in any::<u64>(),
    ) {
        // A node that sends its segment's size also sends its provenance.
        let segment_bytes = provenance.map_or(0, |_| segment_bytes);
        let hello = Hello { provenance, segment_bytes, ..Hello::new(card, NodeId(to), channel) };
        let hello = Hello { reads: provenance.map_or(READS_COMPRESSED, |_| hello.reads), ..hello };
        let mut writer = Writer::new();
        hello.encode(&mut writer);
        prop_assert_eq!(Hello::decode(&mut Reader::new(writer.as_slice())).unwrap(), hello);
        let version = hello.common_version().unwrap();
        let (reads, connection_epoch) = (READS_COMPRESSED, epoch);
        let welcome =
            Welcome { version, card, connection_epoch, reads, provenance, segment_bytes };
        let mut writer = Writer::new();
        welcome.encode(&mut writer);
        prop_assert_eq!(Welcome::decode(&mut Reader::new(writer.as_slice())).unwrap(), welcome);
        let mut writer = Writer::new();
        encode_reject(&reason, &mut writer);
        prop_assert_eq!(decode_reject(&mut Reader::new(writer.as_slice())).unwrap(), reason);
    }
}

/// A payload with its own kind of frame.
#[derive(Clone, Debug)]
enum Said {
    Message { message: PeerMessage, compressed: bool },
    Other(Kind, Vec<u8>),
}

impl Said {
    fn frame(&self) -> Vec<u8> {
        let mut frame = FrameWriter::new();
        let kind = match self {
            Said::Message { message, compressed } => {
                encode(message, &mut frame);
                if *compressed {
                    frame.compress();
                }
                Kind::Message
            }
            Said::Other(kind, payload) => {
                frame.writer().raw(payload);
                *kind
            }
        };
        let parts = frame.finish(kind, Stamp::default()).unwrap();
        parts.iter().flat_map(|part| part.as_slice().to_vec()).collect()
    }
}

fn written(write: impl Fn(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::new();
    write(&mut writer);
    writer.finish()
}

/// A frame of any kind.
fn said() -> impl Strategy<Value = Said> {
    let offer = any::<(u128, bool)>().prop_map(|(random, demands)| Offer { random, demands });
    let offer = prop::option::of(offer);
    let hello = (card(), any::<u32>(), offer).prop_map(|(card, to, offer)| {
        let hello = Hello { offer, ..Hello::new(card, NodeId(to), Channel::State) };
        Said::Other(Kind::Hello, written(|writer| hello.encode(writer)))
    });
    let welcome = (card(), any::<u64>(), provenance());
    let welcome = welcome.prop_map(|(card, connection_epoch, provenance)| {
        let (version, reads) = (VERSION, READS_COMPRESSED);
        let segment_bytes = 0;
        let welcome = Welcome { version, card, connection_epoch, reads, provenance, segment_bytes };
        Said::Other(Kind::Welcome, written(|writer| welcome.encode(writer)))
    });
    let reject = reject()
        .prop_map(|reason| Said::Other(Kind::Reject, written(|w| encode_reject(&reason, w))));
    let admin_welcome = AdminWelcome { version: VERSION, node: NodeId(1), connection_epoch: 7 };
    let requests = [
        AdminRequest::Status,
        AdminRequest::AddNode { addr: "node:1".into(), rank: 1 },
        AdminRequest::SetAddress { node: NodeId(1), addr: "node:2".into() },
        AdminRequest::SetRank { node: NodeId(1), rank: 2 },
    ];
    let request = |request| written(|writer| encode_admin_request(&request, writer));
    let answer = AdminAnswer::Refused(AdminError::Stopped);
    let mut fixed = vec![
        (Kind::Ping, Vec::new()),
        (Kind::Duplicate, Vec::new()),
        (Kind::AdminHello, written(|writer| AdminHello::default().encode(writer))),
        (Kind::AdminWelcome, written(|writer| admin_welcome.encode(writer))),
        (Kind::AdminAnswer, written(|writer| encode_admin_answer(&answer, writer))),
        (Kind::Challenge, vec![7; 16]),
        (Kind::Proof, written(|writer| encode_proofs(&[[1; 32], [2; 32]], writer))),
    ];
    fixed.extend(requests.map(|asked| (Kind::AdminRequest, request(asked))));
    let fixed = prop::sample::select(fixed).prop_map(|(kind, payload)| Said::Other(kind, payload));
    let message = (message(), any::<bool>())
        .prop_map(|(message, compressed)| Said::Message { message, compressed });
    prop_oneof![6 => message, 1 => hello, 1 => welcome, 1 => reject, 2 => fixed]
}

/// One change that keeps most of the structure: decoders trip over a wrong number in the right
/// place, or a right part in the wrong one.
#[derive(Clone, Debug)]
enum Change {
    Flip(Index, u8),
    /// A number of 1, 2, 4 or 8 bytes becomes one at the edge.
    Number(Index, usize, u64),
    Remove(Index, usize),
    /// Some bytes turn up again somewhere else.
    Copy(Index, Index, usize),
}

fn change() -> impl Strategy<Value = Change> {
    let edge =
        prop::sample::select(vec![0, 1, 0x7F, 0x80, 0xFFFF, 1 << 31, u64::MAX >> 1, u64::MAX]);
    let width = prop::sample::select(vec![1, 2, 4, 8]);
    prop_oneof![
        (any::<Index>(), 0..8u8).prop_map(|(at, bit)| Change::Flip(at, bit)),
        (any::<Index>(), width, edge).prop_map(|(at, width, to)| Change::Number(at, width, to)),
        (any::<Index>(), 1..40usize).prop_map(|(at, count)| Change::Remove(at, count)),
        (any::<Index>(), any::<Index>(), 1..40usize)
            .prop_map(|(from, to, count)| Change::Copy(from, to, count)),
    ]
}

fn apply(change: &Change, bytes: &mut Vec<u8>) {
    if bytes.is_empty() {
        return;
    }
    let end = |at: usize, count: usize| (at + count).min(bytes.len());
    match change {
        Change::Flip(at, bit) => {
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
        }
        Change::Number(at, width, to) => {
            let at = at.index(bytes.len());
            let end = end(at, *width);
            bytes[at..end].copy_from_slice(&to.to_le_bytes()[..end - at]);
        }
        Change::Remove(at, count) => {
            let at = at.index(bytes.len());
            let end = end(at, *count);
            bytes.drain(at..end);
        }
        Change::Copy(from, to, count) => {
            let from = from.index(bytes.len());
            let part = bytes[from..end(from, *count)].to_vec();
            let to = to.index(bytes.len());
            bytes.splice(to..to, part);
        }
    }
}

/// Makes length and checksums right again, so that the payload's decoder is reached.
fn seal(frame: &mut [u8]) {
    let length = (frame.len() - HEADER_BYTES) as u32;
    frame[..4].copy_from_slice(&length.to_le_bytes());
    let head = crc32c::crc32c(&frame[..48]);
    let all = crc32c::crc32c_append(head, &frame[HEADER_BYTES..]);
    frame[48..52].copy_from_slice(&head.to_le_bytes());
    frame[52..56].copy_from_slice(&all.to_le_bytes());
}

/// Receives arbitrary bytes. An accepted frame must be one that a correct peer could have sent.
fn receive(bytes: &[u8], limit: usize) {
    let mut incoming = Incoming::new();
    for piece in bytes.chunks(1_000) {
        incoming.feed(piece);
        while let Ok(Some((header, payload))) = incoming.next_frame(limit) {
            assert!(payload.len() <= limit);
            let mut reader = Reader::new(payload);
            match header.kind {
                Kind::Hello => drop(Hello::decode(&mut reader).map(|hello| hello.common_version())),
                Kind::Welcome => drop(Welcome::decode(&mut reader)),
                Kind::Reject => drop(decode_reject(&mut reader)),
                Kind::Ping | Kind::Duplicate => {}
                Kind::Message => {
                    if let Ok(message) = decode(payload) {
                        assert_eq!(payload_bytes(&message), payload);
                    }
                }
                Kind::AdminHello => drop(AdminHello::decode(&mut reader)),
                Kind::AdminWelcome => drop(AdminWelcome::decode(&mut reader)),
                Kind::AdminRequest => drop(decode_admin_request(payload)),
                Kind::AdminAnswer => drop(decode_admin_answer(payload)),
                Kind::Challenge => drop(reader.u128()),
                Kind::Proof => drop(decode_proofs(&mut reader)),
                Kind::Health => {} // its codec is attacked beside that of a status
                Kind::Guest => {}  // its codec is attacked where it is
            }
        }
    }
}

proptest! {
    #[test]
    fn changed_frames_of_every_kind_are_decoded_or_refused(
        said in prop::collection::vec(said(), 1..3),
        changes in prop::collection::vec(change(), 0..5),
        is_head_changed in prop::bool::weighted(0.2),
    ) {
        let mut all = Vec::new();
        for said in &said {
            let mut frame = said.frame();
            let mut payload = frame.split_off(HEADER_BYTES);
            changes.iter().for_each(|change| apply(change, &mut payload));
            if is_head_changed {
                // Kind, flags, version and stamp, under a checksum that is right.
                changes.iter().for_each(|change| apply(change, &mut frame));
                frame.resize(HEADER_BYTES, 0);
            }
            frame.extend_from_slice(&payload);
            seal(&mut frame);
            all.extend_from_slice(&frame);
        }
        receive(&all, PAYLOAD_BYTES_MAX);
        receive(&all, 300);
    }

    #[test]
    fn a_compressed_message_is_the_same_message(message in message(), zeros in 0..70_000usize) {
        let message = match message {
            // One compressible message among incompressible ones.
            PeerMessage::Submit { term, id, copy, .. } => {
                let request = Request::Transaction(Arc::from(vec![0; zeros]));
                PeerMessage::Submit { term, id, copy, request }
            }
            other => other,
        };
        let plain = Said::Message { message: message.clone(), compressed: false }.frame();
        let short = Said::Message { message: message.clone(), compressed: true }.frame();
        prop_assert!(short.len() <= plain.len());
        let mut incoming = Incoming::new();
        incoming.feed(&short);
        let (header, payload) = incoming.next_frame(PAYLOAD_BYTES_MAX).unwrap().unwrap();
        prop_assert_eq!(header.is_compressed, short.len() < plain.len());
        prop_assert_eq!(decode(payload).unwrap(), message);
    }
}
