//! The released bytes of every message, and the damaged bytes that each decoder accepts.
//!
//! `golden.txt` has one line for each sample: a name, a fingerprint and the sample's bytes in hex.
//! The fingerprint covers the decoder's verdict on every prefix of the bytes and on many changes of
//! a single byte. A new message adds a line. If an existing line changes, nodes of two releases may
//! no longer understand each other; only a new counter in the status is harmless.

#![allow(clippy::unwrap_used)]

mod admin;
mod locks;
mod peers;

use std::fmt::Write;

use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::{FrameWriter, HEADER_BYTES, Kind, Stamp};

/// Decodes bytes and encodes the result again.
type Recode<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>, Malformed>;

/// The lines of `golden.txt`, as this build produces them.
#[derive(Default)]
pub(super) struct Lines(String);

impl Lines {
    /// Adds a line for each sample of a type whose decoder takes a whole payload.
    pub(super) fn add<T>(
        &mut self,
        name: &str,
        samples: &[T],
        encode: impl Fn(&T) -> Vec<u8>,
        decode: impl Fn(&[u8]) -> Result<T, Malformed>,
    ) {
        for sample in samples {
            let bytes = encode(sample);
            let recode = |bytes: &[u8]| decode(bytes).map(|value| encode(&value));
            assert_eq!(recode(&bytes).as_ref(), Ok(&bytes), "{name}");
            write!(self.0, "{name} {:08x} ", fingerprint(&bytes, &recode)).unwrap();
            bytes.iter().for_each(|byte| write!(self.0, "{byte:02x}").unwrap());
            self.0.push('\n');
        }
    }

    /// As [`Lines::add`], for a codec that works on a writer and a reader.
    fn add_part<T>(
        &mut self,
        name: &str,
        samples: &[T],
        encode: impl Fn(&T, &mut Writer),
        decode: impl Fn(&mut Reader<'_>) -> Result<T, Malformed>,
    ) {
        let encode = |sample: &T| written(|writer| encode(sample, writer));
        self.add(name, samples, encode, |bytes| decode(&mut Reader::new(bytes)));
    }
}

fn written(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::new();
    write(&mut writer);
    writer.finish()
}

/// The payload of a frame, without its header.
pub(super) fn payload(frame: FrameWriter) -> Vec<u8> {
    let parts = frame.finish(Kind::Message, Stamp::default()).unwrap();
    parts.iter().map(|part| part.as_slice()).collect::<Vec<_>>().concat().split_off(HEADER_BYTES)
}

fn fingerprint(bytes: &[u8], recode: Recode<'_>) -> u32 {
    let mut sum = 0;
    let mut judge = |bytes: &[u8]| {
        sum = crc32c::crc32c_append(sum, &recode(bytes).unwrap_or_else(|_| b"refused".to_vec()));
    };
    judge(&[bytes, &[0]].concat());
    let mut changed = bytes.to_vec();
    for (at, &byte) in bytes.iter().enumerate() {
        judge(&bytes[..at]);
        // Zero, the next tag or count, and the top bit of a number.
        for other in [0, byte.wrapping_add(1), byte ^ 0x80] {
            changed[at] = other;
            judge(&changed);
        }
        changed[at] = byte;
    }
    sum
}

#[test]
fn every_message_keeps_its_released_bytes() {
    let mut lines = Lines::default();
    locks::add(&mut lines);
    peers::add(&mut lines);
    admin::add(&mut lines);
    super::guest::tests::add_golden(&mut lines);
    let golden = include_str!("golden.txt");
    let new = lines.0.lines().filter(|line| !golden.lines().any(|known| known == *line));
    assert!(lines.0 == golden, "not in golden.txt:\n{}", new.collect::<Vec<_>>().join("\n"));
}
