//! The bytes between a node and an arbiter, in the frames that nodes use among themselves.
//!
//! ```text
//!   node                                     arbiter
//!   admin hello of version 201      ----->
//!                                   <-----   challenge      only if a secret is demanded
//!   proofs                          ----->
//!                                   <-----   greeting with a verdict, sealed with the secret
//!   request                         ----->                  one at a time
//!                                   <-----   answer
//! ```
//!
//! In place of a request a node may send a *probe*, a long ping that comes back as it is. Arbiters
//! before 0.4 hang up instead.
//!
//! No node speaks that version, so a node that is dialled by mistake refuses it and is not harmed.

use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::text::printable;
use crate::transport::ARBITER_GREETING;
use crate::wire::{AdminHello, FrameWriter, Kind, Offer, Stamp};

/// The longest record.
pub(super) const RECORD_BYTES_MAX: usize = crate::tie_breaker::Arbiter::BYTES_MAX;

/// The longest payload: a swap has two records.
pub(super) const PAYLOAD_BYTES_MAX: usize = 1_024;

/// The length of a probe, which fills even a jumbo frame.
pub(super) const PROBE_BYTES: usize = 10_000;

/// The longest cause of a refused swap. A character takes up to four bytes.
const CAUSE_CHARS_MAX: usize = 250;

/// The arbiter's versions begin far above those of nodes.
const VERSION: u16 = 201;

/// An arbiter's answer to a hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Welcome = 0,
    OtherProtocol = 1,
    NoSecret = 2,
    NoNode = 3,
    Full = 4,
}

impl Verdict {
    const ALL: [Self; 5] =
        [Self::Welcome, Self::OtherProtocol, Self::NoSecret, Self::NoNode, Self::Full];

    pub(super) fn encode(self) -> Vec<u8> {
        [ARBITER_GREETING, &[self as u8]].concat()
    }

    /// An unknown verdict is a refusal by a later version.
    pub(super) fn decode(greeting: &[u8]) -> Self {
        let code = greeting.get(ARBITER_GREETING.len());
        Self::ALL.into_iter().find(|it| Some(&(*it as u8)) == code).unwrap_or(Self::OtherProtocol)
    }

    /// The cause and the next step, for the node's operator.
    pub(super) fn advice(self) -> &'static str {
        match self {
            Self::Welcome | Self::NoSecret => {
                "the node and the arbiter have no secret in common. Pass the nodes' secret to the \
                 arbiter with --secret-file"
            }
            Self::OtherProtocol => {
                "the node and the arbiter use different protocol versions. Upgrade the older one"
            }
            Self::NoNode => {
                "the arbiter accepts only a node's certificate. Generate one with `quorate cert \
                 node`"
            }
            Self::Full => {
                "the arbiter has too many connections; raise its limit of open files, or use \
                 another arbiter"
            }
        }
    }
}

/// A read, or a compare-and-swap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request<'a> {
    pub(super) pair: u128,
    /// The expected record and the new one.
    pub(super) swap: Option<(&'a [u8], &'a [u8])>,
}

impl<'a> Request<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.u128(self.pair);
        writer.u8(self.swap.is_some().into());
        if let Some((expected, new)) = self.swap {
            writer.bytes(expected);
            writer.bytes(new);
        }
        writer.finish()
    }

    pub(super) fn decode(payload: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        let pair = reader.u128()?;
        let swap = match reader.u8()? {
            0 => None,
            1 => Some((read_record(&mut reader)?, read_record(&mut reader)?)),
            _ => return Err(reader.malformed("neither a read nor a swap")),
        };
        reader.finish()?;
        Ok(Self { pair, swap })
    }
}

/// The record after the operation, or the cause of a refusal.
pub(super) type Answer = Result<Vec<u8>, String>;

pub(super) fn encode_answer(answer: &Answer) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.u8(answer.is_err().into());
    match answer {
        Ok(record) => writer.bytes(record),
        Err(cause) => writer.str(&cause.chars().take(CAUSE_CHARS_MAX).collect::<String>()),
    }
    writer.finish()
}

pub(super) fn decode_answer(payload: &[u8]) -> Result<Answer, Malformed> {
    let mut reader = Reader::new(payload);
    let answer = match reader.u8()? {
        0 => Ok(read_record(&mut reader)?.to_vec()),
        1 => Err(printable(reader.str()?).into_owned()),
        _ => return Err(reader.malformed("neither a record nor a refusal")),
    };
    reader.finish()?;
    Ok(answer)
}

pub(super) fn encode_hello(offer: Option<Offer>) -> Vec<u8> {
    let mut writer = Writer::new();
    let hello = AdminHello { version_min: VERSION, version_max: VERSION, reads: 0, offer };
    hello.encode(&mut writer);
    writer.finish()
}

/// The hello, if it is meant for an arbiter of this version.
pub(super) fn decode_hello(kind: Kind, payload: &[u8]) -> Option<AdminHello> {
    let hello = AdminHello::decode(&mut Reader::new(payload)).ok()?;
    let is_spoken = (hello.version_min..=hello.version_max).contains(&VERSION);
    (kind == Kind::AdminHello && is_spoken).then_some(hello)
}

pub(super) fn frame(kind: Kind, payload: &[u8]) -> Vec<u8> {
    let mut frame = FrameWriter::new();
    frame.writer().raw(payload);
    let parts = frame.finish(kind, Stamp::default()).expect("all payloads here are short");
    parts.iter().flat_map(|part| part.as_slice()).copied().collect()
}

pub(super) fn is_record(bytes: &[u8]) -> bool {
    bytes.len() <= RECORD_BYTES_MAX && bytes.iter().all(|byte| (b' '..=b'~').contains(byte))
}

pub(super) fn read_record<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], Malformed> {
    let record = reader.bytes()?;
    if is_record(record) {
        Ok(record)
    } else {
        Err(reader.malformed("a record has at most 256 bytes of printable ASCII"))
    }
}
