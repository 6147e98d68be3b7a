//! Health checks between nodes: the question and the answer.
//!
//! A node's health is encoded behind a length, so that a later version can append figures.

use std::time::Duration;

use quorate_consensus::NodeId;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::admin::text;
use crate::codec::{Sink, Wire, decode_list, decode_option, wire_enum};
use crate::health::{Hindrance, Latency, NodeHealth, StorageState};
use crate::limits::NODE_IDS_MAX;

/// The longest health report, bytes. The reports of all nodes fit into one admin answer.
const HEALTH_BYTES_MAX: usize = 16 << 10;

/// The encoder truncates longer texts, bytes.
const TEXT_BYTES_MAX: usize = 512;

/// The byte before a hindrance, which follows the figures of older versions.
const HINDRANCE: u8 = 1;

/// The payload of a frame of kind `Health`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkup {
    /// The asking node's clock when it asked; the answer repeats it.
    pub(crate) asked_us: u64,
    /// `None` in a question.
    pub(crate) answer: Option<Box<NodeHealth>>,
}

impl Checkup {
    pub(crate) fn encode(&self, writer: &mut Writer) {
        self.asked_us.encode(writer);
        self.answer.is_some().encode(writer);
        if let Some(health) = &self.answer {
            health.encode(writer);
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self { asked_us: reader.u64()?, answer: Option::decode(reader)?.map(Box::new) })
    }
}

impl Wire for NodeHealth {
    fn encode(&self, to: &mut impl Sink) {
        let writer = &mut Writer::new();
        encode_text(&self.name, writer);
        encode_text(&self.version, writer);
        self.phase.encode(writer);
        self.role.encode(writer);
        self.ready.encode(writer);
        self.storage.encode(writer);
        let sizes = [self.index.0, self.used_bytes, self.allowed_bytes, self.memory_bytes];
        let counts = [self.commits, self.conflicts, self.failures, self.leader_changes];
        let latency = self.latency.counts.into_iter().chain([self.latency.sum_us]);
        sizes.into_iter().chain(counts).chain(latency).for_each(|number| writer.u64(number));
        self.commits_per_second.encode(writer);
        self.misplaced_at.is_some().encode(writer);
        if let Some(address) = &self.misplaced_at {
            encode_text(address, writer);
        }
        self.unreachable.encode(writer);
        if let Some(Hindrance { node, waited, cause }) = &self.hindrance {
            writer.u8(HINDRANCE);
            node.encode(writer);
            writer.u64(u64::try_from(waited.as_millis()).unwrap_or(u64::MAX));
            encode_text(cause, writer);
        }
        to.writer().bytes(writer.as_slice());
    }

    fn decode(outer: &mut Reader<'_>) -> Result<Self, Malformed> {
        let bytes = outer.bytes()?;
        if bytes.len() > HEALTH_BYTES_MAX {
            return Err(outer.malformed("a health report that is too long"));
        }
        let reader = &mut Reader::new(bytes);
        Ok(Self {
            name: text(reader)?,
            version: text(reader)?,
            phase: Wire::decode(reader)?,
            role: Wire::decode(reader)?,
            ready: Wire::decode(reader)?,
            storage: Wire::decode(reader)?,
            index: Wire::decode(reader)?,
            used_bytes: reader.u64()?,
            allowed_bytes: reader.u64()?,
            memory_bytes: reader.u64()?,
            commits: reader.u64()?,
            conflicts: reader.u64()?,
            failures: reader.u64()?,
            leader_changes: reader.u64()?,
            latency: decode_latency(reader)?,
            commits_per_second: Wire::decode(reader)?,
            misplaced_at: decode_option(reader, text)?,
            unreachable: decode_nodes(reader)?,
            hindrance: decode_hindrance(reader),
        })
    }
}

wire_enum!(StorageState, "no such state of a disk", {
    0 => Memory,
    1 => Ok,
    2 => Stuck { since_unix_ms, reason: (encode_text, text) },
});

fn encode_text(text: &str, writer: &mut Writer) {
    let end = (0..=text.len().min(TEXT_BYTES_MAX)).rfind(|end| text.is_char_boundary(*end));
    writer.str(&text[..end.unwrap_or(0)]);
}

fn decode_latency(reader: &mut Reader<'_>) -> Result<Latency, Malformed> {
    let mut latency = Latency::default();
    for count in &mut latency.counts {
        *count = reader.u64()?;
    }
    latency.sum_us = reader.u64()?;
    Ok(latency)
}

/// None also if the report ends here, or goes on with figures of a later version.
fn decode_hindrance(reader: &mut Reader<'_>) -> Option<Hindrance> {
    reader.u8().ok().filter(|tag| *tag == HINDRANCE)?;
    let (node, waited_ms) = (NodeId::decode(reader).ok()?, reader.u64().ok()?);
    Some(Hindrance { node, waited: Duration::from_millis(waited_ms), cause: text(reader).ok()? })
}

fn decode_nodes(reader: &mut Reader<'_>) -> Result<Vec<NodeId>, Malformed> {
    decode_list(reader, NODE_IDS_MAX, "more nodes than a cluster can have", NodeId::decode)
}
