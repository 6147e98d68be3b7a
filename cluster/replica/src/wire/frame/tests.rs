//! Frames that are cut anywhere, damaged or too long.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use super::*;

pub(super) const STAMP: Stamp =
    Stamp { cluster_id: 7, epoch: Epoch { counter: 8, bits: 10 }, connection_epoch: 9 };

pub(super) fn frame(payload: &[u8]) -> Vec<u8> {
    let mut frame = FrameWriter::new();
    frame.writer().raw(payload);
    joined(&frame.finish(Kind::Message, STAMP).unwrap())
}

pub(super) fn joined(parts: &[Part]) -> Vec<u8> {
    parts.iter().flat_map(|part| part.as_slice().to_vec()).collect()
}

#[test]
fn frames_come_out_as_they_went_in_however_they_are_cut() {
    let wire: Vec<u8> = [frame(b"one"), frame(b""), frame(&[3; 300])].concat();
    for step in 1..wire.len() {
        let mut incoming = Incoming::new();
        let mut payloads = Vec::new();
        for piece in wire.chunks(step) {
            incoming.feed(piece);
            while let Some((header, payload)) = incoming.next_frame(1_000).unwrap() {
                assert_eq!(header.stamp, STAMP);
                payloads.push(payload.to_vec());
            }
        }
        assert_eq!(payloads, [b"one".to_vec(), Vec::new(), vec![3; 300]], "step {step}");
    }
}

#[test]
fn every_flipped_bit_is_noticed() {
    let wire = frame(b"payload");
    for bit in 0..wire.len() * 8 {
        let mut damaged = wire.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        let mut incoming = Incoming::new();
        incoming.feed(&damaged);
        let result = incoming.next_frame(1_000).map(|frame| frame.is_some());
        assert!(result != Ok(true), "bit {bit} went unnoticed");
    }
}

#[test]
fn a_damaged_header_is_noticed_before_the_payload_is_there() {
    let wire = frame(&[7; 100]);
    // Every field except the checksum that covers the payload.
    for bit in 0..(HEADER_BYTES - 4) * 8 {
        let mut head = wire[..HEADER_BYTES].to_vec();
        head[bit / 8] ^= 1 << (bit % 8);
        let mut incoming = Incoming::new();
        incoming.feed(&head);
        let result = incoming.next_frame(PAYLOAD_BYTES_MAX);
        assert!(result.is_err(), "bit {bit} makes the receiver wait");
    }
}

#[test]
fn a_length_beyond_the_limit_is_refused_by_its_header_alone() {
    let mut wire = frame(b"");
    wire[..4].copy_from_slice(&u32::MAX.to_le_bytes());
    let mut incoming = Incoming::new();
    incoming.feed(&wire);
    let (length, limit) = (u32::MAX as usize, PAYLOAD_BYTES_MAX);
    assert_eq!(incoming.next_frame(limit).unwrap_err(), FrameError::TooLong { length, limit });
}

#[test]
fn a_frame_beyond_the_payload_limit_is_not_sent() {
    let half: Arc<[u8]> = vec![0; PAYLOAD_BYTES_MAX / 2 + 1].into();
    let mut frame = FrameWriter::new();
    frame.shared(&half);
    frame.shared(&half);
    let error = frame.finish(Kind::Message, STAMP).unwrap_err();
    assert!(matches!(error, FrameError::TooLong { .. }));
}

#[test]
fn each_kind_is_sent_as_the_byte_that_it_is_read_from() {
    for byte in 0..=u8::MAX {
        let Ok(kind) = Kind::decode(&mut Reader::new(&[byte])) else { continue };
        assert_eq!(joined(&FrameWriter::new().finish(kind, STAMP).unwrap())[4], byte);
    }
}
