//! Questions and answers about health, between nodes.
//!
//! Health is a run of bytes with a length, so that a later version can append figures.

use quorate_consensus::NodeId;
use quorate_engine::Index;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::admin::{decode_phase, decode_role, flag, phase_code, role_code, text};
use crate::health::{Latency, NodeHealth, StorageState};
use crate::limits::NODE_IDS_MAX;

/// The longest health, bytes. The healths of all nodes fit into one answer to an operator.
const HEALTH_BYTES_MAX: usize = 16 << 10;

/// Longer texts are cut.
const TEXT_BYTES_MAX: usize = 512;

/// The payload of a frame of kind `Health`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkup {
    /// The asking node's clock when it asked; the answer repeats it.
    pub(crate) asked_us: u64,
    /// None in a question.
    pub(crate) answer: Option<Box<NodeHealth>>,
}

impl Checkup {
    pub(crate) fn encode(&self, writer: &mut Writer) {
        writer.u64(self.asked_us);
        encode_maybe(self.answer.as_deref(), writer, encode_health);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let asked_us = reader.u64()?;
        Ok(Self { asked_us, answer: decode_maybe(reader, decode_health)?.map(Box::new) })
    }
}

pub(super) fn encode_maybe<T>(value: Option<T>, writer: &mut Writer, some: fn(T, &mut Writer)) {
    writer.u8(value.is_some().into());
    value.into_iter().for_each(|value| some(value, writer));
}

pub(super) fn decode_maybe<'a, T>(
    reader: &mut Reader<'a>,
    some: fn(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Option<T>, Malformed> {
    flag(reader)?.then(|| some(reader)).transpose()
}

pub(super) fn encode_number(number: u64, writer: &mut Writer) {
    writer.u64(number);
}

fn encode_text(text: &str, writer: &mut Writer) {
    let end = (0..=text.len().min(TEXT_BYTES_MAX)).rfind(|end| text.is_char_boundary(*end));
    writer.str(&text[..end.unwrap_or(0)]);
}

pub(super) fn encode_health(health: &NodeHealth, outer: &mut Writer) {
    let writer = &mut Writer::new();
    encode_text(&health.name, writer);
    encode_text(&health.version, writer);
    writer.raw(&[phase_code(health.phase), role_code(health.role), health.ready.into()]);
    match &health.storage {
        StorageState::Memory => writer.u8(0),
        StorageState::Ok => writer.u8(1),
        StorageState::Stuck { since_unix_ms, reason } => {
            writer.u8(2);
            encode_maybe(*since_unix_ms, writer, encode_number);
            encode_text(reason, writer);
        }
    }
    let sizes = [health.index.0, health.used_bytes, health.allowed_bytes, health.memory_bytes];
    let counts = [health.commits, health.conflicts, health.failures, health.leader_changes];
    let latency = health.latency.counts.into_iter().chain([health.latency.sum_us]);
    sizes.into_iter().chain(counts).chain(latency).for_each(|number| writer.u64(number));
    encode_maybe(health.commits_per_second, writer, encode_number);
    encode_maybe(health.misplaced_at.as_deref(), writer, encode_text);
    writer.u32(health.unreachable.len() as u32);
    health.unreachable.iter().for_each(|node| writer.u32(node.0));
    outer.bytes(writer.as_slice());
}

pub(super) fn decode_health(outer: &mut Reader<'_>) -> Result<NodeHealth, Malformed> {
    let bytes = outer.bytes()?;
    if bytes.len() > HEALTH_BYTES_MAX {
        return Err(outer.malformed("a health that is too long"));
    }
    let reader = &mut Reader::new(bytes);
    Ok(NodeHealth {
        name: text(reader)?,
        version: text(reader)?,
        phase: decode_phase(reader)?,
        role: decode_role(reader)?,
        ready: flag(reader)?,
        storage: decode_storage(reader)?,
        index: Index(reader.u64()?),
        used_bytes: reader.u64()?,
        allowed_bytes: reader.u64()?,
        memory_bytes: reader.u64()?,
        commits: reader.u64()?,
        conflicts: reader.u64()?,
        failures: reader.u64()?,
        leader_changes: reader.u64()?,
        latency: decode_latency(reader)?,
        commits_per_second: decode_maybe(reader, Reader::u64)?,
        misplaced_at: decode_maybe(reader, text)?,
        unreachable: decode_nodes(reader)?,
    })
}

fn decode_storage(reader: &mut Reader<'_>) -> Result<StorageState, Malformed> {
    Ok(match reader.u8()? {
        0 => StorageState::Memory,
        1 => StorageState::Ok,
        2 => {
            let since_unix_ms = decode_maybe(reader, Reader::u64)?;
            StorageState::Stuck { since_unix_ms, reason: text(reader)? }
        }
        _ => return Err(reader.malformed("no such state of a disk")),
    })
}

fn decode_latency(reader: &mut Reader<'_>) -> Result<Latency, Malformed> {
    let mut latency = Latency::default();
    for count in &mut latency.counts {
        *count = reader.u64()?;
    }
    latency.sum_us = reader.u64()?;
    Ok(latency)
}

fn decode_nodes(reader: &mut Reader<'_>) -> Result<Vec<NodeId>, Malformed> {
    let count = reader.count(4)?;
    if count > NODE_IDS_MAX {
        return Err(reader.malformed("more nodes than a cluster can have"));
    }
    (0..count).map(|_| reader.u32().map(NodeId)).collect()
}
