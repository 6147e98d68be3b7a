//! Health checks between nodes: the question and the answer.
//!
//! A node's health is encoded behind a length, so that a later version can append figures.

use std::time::Duration;

use quorate_consensus::NodeId;
use quorate_engine::{MemoryReport, WorkerInfo};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::admin::text;
use crate::codec::{Sink, Wire, decode_list, decode_option, wire_enum, wire_struct};
use crate::expiry::Expiry;
use crate::health::{
    ArbiterStatus, GuestInfo, Hindrance, Latency, LeaseStatus, NodeHealth, StatementInfo,
    StorageState, Warning,
};
use crate::limits::NODE_IDS_MAX;
use crate::problem_kind::ProblemKind;
use crate::slow::{Slow, SlowCause};

/// The longest health report, bytes. The reports of all nodes fit into one admin answer.
const HEALTH_BYTES_MAX: usize = 16 << 10;

/// The encoder truncates longer texts, bytes.
const TEXT_BYTES_MAX: usize = 512;

/// The byte before a hindrance, which follows the figures of older versions.
const HINDRANCE: u8 = 1;

/// The byte before the figures from `opened_unix_ms` on. Earlier releases stop reading here.
const OPERATION: u8 = 2;

/// A report lists no further guest once it is this long, bytes. The rest is room for the last one.
const GUESTS_UNTIL_BYTES: usize = 12 << 10;

/// The byte before the workers, which follow the guests. Earlier releases stop reading here.
const WORKERS: u8 = 3;

/// The most workers in a report. At 13 bytes each they fit behind the longest list of guests.
const WORKERS_MAX: usize = 100;

/// The byte before the encryption and the warnings. Earlier releases stop reading here.
const WARNINGS: u8 = 4;

/// The kinds of warnings, by their numbers. One with an unknown number is passed over.
const WARNING_KINDS: [ProblemKind; 8] = [
    ProblemKind::WrongAddress,
    ProblemKind::Restart,
    ProblemKind::SetAside,
    ProblemKind::Clock,
    ProblemKind::Procedures,
    ProblemKind::Backup,
    ProblemKind::Memory,
    ProblemKind::Certificate,
];

/// The byte before the arbiter, which follows the warnings. Earlier releases stop reading here.
const ARBITER: u8 = 5;

/// The byte before the statements, which follow the arbiter. Earlier releases stop reading here.
const STATEMENTS: u8 = 6;

/// The byte before the lease, which follows the statements. Earlier releases stop reading here.
const LEASE: u8 = 7;

/// The byte before the stalled followers. Earlier releases stop reading here.
const STALLED: u8 = 8;

/// The byte before the node's own stall and slowness. Earlier releases stop reading here.
const SLOW: u8 = 9;

/// The causes of slowness, by their numbers. One with an unknown number is passed over.
const SLOW_CAUSES: [SlowCause; 3] = [SlowCause::Disk, SlowCause::Pauses, SlowCause::DistantLeader];

/// No further statement is listed once they are this long. They take their room from the guests.
const STATEMENTS_UNTIL_BYTES: usize = 3 << 10;

/// The most warnings in a report. They take their room from the guests.
const WARNINGS_MAX: usize = 8;

/// More than any node has.
const CERTIFICATES_MAX: usize = 8;

/// The bytes before the parts that may follow a checkup, in their order.
const OLDER_GUEST: u8 = 1;
const MEMORY: u8 = 2;

/// The payload of a frame of kind `Health`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkup {
    /// The asking node's clock when it asked; the answer repeats it.
    pub asked_us: u64,
    /// `None` in a question.
    pub answer: Option<Box<NodeHealth>>,
    /// The sender has a guest that cannot read key suffixes. Only for a peer that can read them.
    pub has_older_guest: bool,
    /// A report of the sender's memory. The frame then has no other meaning, and gets no answer.
    /// Only for a peer of 0.4 or later.
    pub memory: Option<MemoryReport>,
}

impl Checkup {
    /// Appends its bytes.
    pub fn encode(&self, writer: &mut Writer) {
        self.asked_us.encode(writer);
        self.answer.is_some().encode(writer);
        if let Some(health) = &self.answer {
            health.encode(writer);
        }
        if self.has_older_guest {
            writer.u8(OLDER_GUEST);
        }
        if let Some(memory) = &self.memory {
            writer.u8(MEMORY);
            memory.encode(writer);
        }
    }

    /// Reads what `encode` wrote.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (asked_us, answer) = (reader.u64()?, Option::decode(reader)?.map(Box::new));
        let mut tag = reader.u8().ok();
        let has_older_guest = tag == Some(OLDER_GUEST);
        if has_older_guest {
            tag = reader.u8().ok();
        }
        let memory = (tag == Some(MEMORY)).then(|| MemoryReport::decode(reader)).transpose()?;
        Ok(Self { asked_us, answer, has_older_guest, memory })
    }
}

wire_struct!(MemoryReport { used_bytes, live_bytes, is_default, capacity_bytes });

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
        encode_operation(self, writer);
        to.writer().bytes(writer.as_slice());
    }

    fn decode(outer: &mut Reader<'_>) -> Result<Self, Malformed> {
        let bytes = outer.bytes()?;
        if bytes.len() > HEALTH_BYTES_MAX {
            return Err(outer.malformed("a health report that is too long"));
        }
        let reader = &mut Reader::new(bytes);
        let mut health = Self {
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
            hindrance: None,
            opened_unix_ms: None,
            last_backup_unix_ms: None,
            sync_latency: Latency::default(),
            encrypted: None,
            key_fingerprint: None,
            arbiter: None,
            lease: None,
            warnings: Vec::new(),
            disk_free_bytes: None,
            certificates: Vec::new(),
            guests: 0,
            guest_list: Vec::new(),
            workers: 0,
            worker_list: Vec::new(),
            stalled: Vec::new(),
            is_stalled: false,
            slow: Vec::new(),
            statements: 0,
            statement_list: Vec::new(),
        };
        let mut tag = reader.u8().ok();
        if tag == Some(HINDRANCE) {
            health.hindrance = decode_hindrance(reader);
            tag = reader.u8().ok().filter(|_| health.hindrance.is_some());
        }
        if tag == Some(OPERATION) {
            decode_operation(&mut health, reader)?;
        }
        Ok(health)
    }
}

wire_struct!(Expiry { is_ca, begins_unix_s, ends_unix_s });

/// A node passes on the report of an earlier release as it got it.
fn encode_operation(health: &NodeHealth, writer: &mut Writer) {
    let NodeHealth { opened_unix_ms, certificates, guest_list, .. } = health;
    if opened_unix_ms.is_none() && certificates.is_empty() && guest_list.is_empty() {
        return;
    }
    let tail = [
        encode_warnings(health),
        encode_arbiter(health),
        encode_statements(health),
        encode_lease(health),
        encode_stalled(health),
        encode_slow(health),
    ]
    .concat();
    writer.u8(OPERATION);
    opened_unix_ms.encode(writer);
    health.last_backup_unix_ms.encode(writer);
    let syncs = &health.sync_latency;
    syncs.counts.into_iter().chain([syncs.sum_us]).for_each(|number| writer.u64(number));
    health.disk_free_bytes.encode(writer);
    certificates.encode(writer);
    health.guests.encode(writer);
    for GuestInfo { name, role, address, serial, since_unix_ms } in guest_list {
        if writer.as_slice().len() + tail.len() >= GUESTS_UNTIL_BYTES {
            break;
        }
        true.encode(writer);
        [name, role, address].into_iter().for_each(|text| encode_text(text, writer));
        serial.is_some().encode(writer);
        serial.iter().for_each(|serial| encode_text(serial, writer));
        since_unix_ms.encode(writer);
    }
    false.encode(writer);
    if health.workers > 0 {
        let listed = &health.worker_list[..health.worker_list.len().min(WORKERS_MAX)];
        writer.u8(WORKERS);
        health.workers.encode(writer);
        listed.to_vec().encode(writer);
    }
    writer.raw(&tail);
}

fn encode_warnings(health: &NodeHealth) -> Vec<u8> {
    let NodeHealth { encrypted, key_fingerprint, warnings, .. } = health;
    if encrypted.is_none() && key_fingerprint.is_none() && warnings.is_empty() {
        return Vec::new();
    }
    let mut writer = Writer::new();
    writer.u8(WARNINGS);
    encrypted.encode(&mut writer);
    encode_text(key_fingerprint.as_deref().unwrap_or_default(), &mut writer);
    writer.u8(warnings.len().min(WARNINGS_MAX) as u8);
    for Warning { kind, text } in warnings.iter().take(WARNINGS_MAX) {
        writer.u8(WARNING_KINDS.iter().position(|it| it == kind).map_or(u8::MAX, |at| at as u8));
        encode_text(text, &mut writer);
    }
    writer.finish()
}

fn encode_arbiter(health: &NodeHealth) -> Vec<u8> {
    let mut writer = Writer::new();
    if let Some(arbiter) = &health.arbiter {
        writer.u8(ARBITER);
        arbiter.encode(&mut writer);
    }
    writer.finish()
}

fn encode_statements(health: &NodeHealth) -> Vec<u8> {
    if health.statements == 0 {
        return Vec::new();
    }
    let mut writer = Writer::new();
    writer.u8(STATEMENTS);
    writer.u32(health.statements);
    for statement in &health.statement_list {
        if writer.len() >= STATEMENTS_UNTIL_BYTES {
            break;
        }
        true.encode(&mut writer);
        statement.encode(&mut writer);
    }
    false.encode(&mut writer);
    writer.finish()
}

fn encode_lease(health: &NodeHealth) -> Vec<u8> {
    let mut writer = Writer::new();
    if let Some(lease) = &health.lease {
        writer.u8(LEASE);
        lease.encode(&mut writer);
    }
    writer.finish()
}

fn encode_stalled(health: &NodeHealth) -> Vec<u8> {
    let mut writer = Writer::new();
    if !health.stalled.is_empty() {
        writer.u8(STALLED);
        health.stalled.encode(&mut writer);
    }
    writer.finish()
}

fn encode_slow(health: &NodeHealth) -> Vec<u8> {
    let mut writer = Writer::new();
    if !health.is_stalled && health.slow.is_empty() {
        return writer.finish();
    }
    writer.u8(SLOW);
    health.is_stalled.encode(&mut writer);
    writer.u8(health.slow.len() as u8);
    for Slow { cause, ms, delays_commits } in &health.slow {
        writer.u8(SLOW_CAUSES.iter().position(|it| it == cause).map_or(u8::MAX, |at| at as u8));
        writer.u32(*ms);
        delays_commits.encode(&mut writer);
    }
    writer.finish()
}

fn decode_slow(health: &mut NodeHealth, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    health.is_stalled = bool::decode(reader)?;
    for _ in 0..reader.u8()? {
        let cause = SLOW_CAUSES.get(usize::from(reader.u8()?));
        let ms = reader.u32()?;
        let delays_commits = bool::decode(reader)?;
        health.slow.extend(cause.map(|&cause| Slow { cause, ms, delays_commits }));
    }
    Ok(())
}

wire_struct!(LeaseStatus { is_held, waits, wait_ms, unleased_reads, stale_reads });

wire_struct!(StatementInfo {
    client: (encode_text, text),
    sql: (encode_text, text),
    is_waiting,
    elapsed_ms,
    busy_ms,
});

wire_struct!(ArbiterStatus {
    address: (encode_optional_text, decode_optional_text),
    is_ready,
    alone,
    alone_since_unix_ms,
    trouble: (encode_optional_text, decode_optional_text),
});

#[expect(clippy::ref_option, reason = "the table passes each field by reference")]
fn encode_optional_text(text: &Option<String>, writer: &mut Writer) {
    text.is_some().encode(writer);
    text.iter().for_each(|text| encode_text(text, writer));
}

fn decode_optional_text(reader: &mut Reader<'_>) -> Result<Option<String>, Malformed> {
    decode_option(reader, text)
}

fn decode_operation(health: &mut NodeHealth, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    health.opened_unix_ms = Wire::decode(reader)?;
    health.last_backup_unix_ms = Wire::decode(reader)?;
    health.sync_latency = decode_latency(reader)?;
    health.disk_free_bytes = Wire::decode(reader)?;
    let too_many = "more certificates than a node has";
    health.certificates = decode_list(reader, CERTIFICATES_MAX, too_many, Expiry::decode)?;
    health.guests = reader.u32()?;
    while bool::decode(reader)? {
        health.guest_list.push(GuestInfo {
            name: text(reader)?,
            role: text(reader)?,
            address: text(reader)?,
            serial: decode_option(reader, text)?,
            since_unix_ms: reader.u64()?,
        });
    }
    let mut tag = reader.u8().ok();
    if tag == Some(WORKERS) {
        health.workers = reader.u32()?;
        let too_many = "more workers than a report lists";
        health.worker_list = decode_list(reader, WORKERS_MAX, too_many, WorkerInfo::decode)?;
        tag = reader.u8().ok();
    }
    if tag == Some(WARNINGS) {
        health.encrypted = Wire::decode(reader)?;
        health.key_fingerprint = Some(text(reader)?).filter(|it| !it.is_empty());
        for _ in 0..reader.u8()? {
            let (kind, text) = (WARNING_KINDS.get(usize::from(reader.u8()?)), text(reader)?);
            health.warnings.extend(kind.map(|kind| Warning::new(*kind, text)));
        }
        tag = reader.u8().ok();
    }
    if tag == Some(ARBITER) {
        health.arbiter = Some(Wire::decode(reader)?);
        tag = reader.u8().ok();
    }
    if tag == Some(STATEMENTS) {
        health.statements = reader.u32()?;
        while bool::decode(reader)? {
            health.statement_list.push(Wire::decode(reader)?);
        }
        tag = reader.u8().ok();
    }
    if tag == Some(LEASE) {
        health.lease = Some(Wire::decode(reader)?);
        tag = reader.u8().ok();
    }
    if tag == Some(STALLED) {
        health.stalled = decode_nodes(reader)?;
        tag = reader.u8().ok();
    }
    if tag == Some(SLOW) {
        decode_slow(health, reader)?;
    }
    Ok(())
}

impl Wire for WorkerInfo {
    fn encode(&self, to: &mut impl Sink) {
        self.process.encode(to);
        self.oldest_snapshot.encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self::new(reader.u32()?, Wire::decode(reader)?))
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

fn decode_hindrance(reader: &mut Reader<'_>) -> Option<Hindrance> {
    let (node, waited_ms) = (NodeId::decode(reader).ok()?, reader.u64().ok()?);
    Some(Hindrance { node, waited: Duration::from_millis(waited_ms), cause: text(reader).ok()? })
}

fn decode_nodes(reader: &mut Reader<'_>) -> Result<Vec<NodeId>, Malformed> {
    decode_list(reader, NODE_IDS_MAX, "more nodes than a cluster can have", NodeId::decode)
}
