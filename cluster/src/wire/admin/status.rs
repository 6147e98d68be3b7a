//! The status of a cluster, as one of its nodes sees it: the longest of the answers.

use std::time::Duration;

use quorate_consensus::{NodeId, Role};
use quorate_engine::Index;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::{decode_node, encode_node, flag, text};
use crate::counters::Counters;
use crate::event::NodeInfo;
use crate::limits::NODES_MAX;
use crate::phase::Phase;
use crate::status::{ClusterMember, ClusterStatus};
use crate::wire::handshake::{decode_epoch, decode_reject, encode_epoch, encode_reject};
use crate::wire::health::{
    decode_health, decode_maybe, encode_health, encode_maybe, encode_number,
};

/// Appends a status, but for `insecure`, which the first release does not read.
pub(super) fn encode_status(status: &ClusterStatus, writer: &mut Writer) {
    writer.str(&status.version);
    writer.u128(status.cluster_id);
    encode_epoch(status.epoch, writer);
    writer.u32(status.node_id.0);
    writer.u8(phase_code(status.phase));
    writer.u8(role_code(status.role));
    writer.u64(status.term);
    encode_node(status.leader, writer);
    writer.u8(status.quorum.into());
    writer.u8(status.ready.into());
    writer.u32(status.waiting_for.len() as u32);
    for (node, why) in &status.waiting_for {
        writer.u32(node.0);
        writer.str(why);
    }
    writer.u64(status.index.0);
    writer.u32(status.members.len() as u32);
    for member in &status.members {
        encode_member(member, writer);
    }
    writer.u64(status.log_entries.0);
    writer.u64(status.log_entries.1);
    let counters = status.counters.named();
    writer.u32(counters.len() as u32);
    for (name, count) in counters {
        writer.str(name);
        writer.u64(count);
    }
    writer.u64(status.callback_panics);
}

/// Reads it back.
pub(super) fn decode_status(reader: &mut Reader<'_>) -> Result<ClusterStatus, Malformed> {
    Ok(ClusterStatus {
        version: text(reader)?,
        cluster_id: reader.u128()?,
        epoch: decode_epoch(reader)?,
        node_id: NodeId(reader.u32()?),
        phase: decode_phase(reader)?,
        role: decode_role(reader)?,
        term: reader.u64()?,
        leader: decode_node(reader)?,
        quorum: flag(reader)?,
        ready: flag(reader)?,
        waiting_for: list(reader, |reader| Ok((NodeId(reader.u32()?), text(reader)?)))?,
        index: Index(reader.u64()?),
        members: list(reader, decode_member)?,
        log_entries: (reader.u64()?, reader.u64()?),
        counters: decode_counters(reader)?,
        callback_panics: reader.u64()?,
        insecure: false,
        guests: 0,
    })
}

/// Counts go by name, so that counts of another version that are not known here are left out.
fn decode_counters(reader: &mut Reader<'_>) -> Result<Counters, Malformed> {
    let mut counters = Counters::default();
    for _ in 0..reader.count(4 + 8)? {
        let name = reader.str()?;
        let count = reader.u64()?;
        counters.set(name, count);
    }
    Ok(counters)
}

fn encode_member(member: &ClusterMember, writer: &mut Writer) {
    writer.u32(member.info.node_id.0);
    writer.str(&member.info.addr);
    writer.u32(member.info.qrank);
    writer.u32(member.rank);
    writer.u8(member.joined.into());
    writer.u8(member.connected.into());
    writer.u8(member.refusal.is_some().into());
    if let Some(reason) = &member.refusal {
        encode_reject(reason, writer);
    }
}

fn decode_member(reader: &mut Reader<'_>) -> Result<ClusterMember, Malformed> {
    let node_id = NodeId(reader.u32()?);
    let info = NodeInfo { node_id, addr: text(reader)?, qrank: reader.u32()? };
    Ok(ClusterMember {
        rank: reader.u32()?,
        joined: flag(reader)?,
        connected: flag(reader)?,
        refusal: if flag(reader)? { Some(decode_reject(reader)?) } else { None },
        ..ClusterMember::unknown(info)
    })
}

/// Appends the figures of a member that the first release does not read.
pub(super) fn encode_checked(member: &ClusterMember, writer: &mut Writer) {
    let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    encode_maybe(member.health.as_ref(), writer, encode_health);
    for figure in [member.lag, member.round_trip.map(us), member.silent_for.map(us)] {
        encode_maybe(figure, writer, encode_number);
    }
    writer.u64(us(member.behind_for));
}

/// Reads them back.
pub(super) fn decode_checked(
    member: &mut ClusterMember,
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    member.health = decode_maybe(reader, decode_health)?;
    member.lag = decode_maybe(reader, Reader::u64)?;
    member.round_trip = decode_maybe(reader, Reader::u64)?.map(Duration::from_micros);
    member.silent_for = decode_maybe(reader, Reader::u64)?.map(Duration::from_micros);
    member.behind_for = Duration::from_micros(reader.u64()?);
    Ok(())
}

pub(in super::super) fn phase_code(phase: Phase) -> u8 {
    match phase {
        Phase::Forming => 1,
        Phase::Joining => 2,
        Phase::Member => 3,
        Phase::Stopping => 4,
        Phase::Ended => 5,
    }
}

pub(in super::super) fn decode_phase(reader: &mut Reader<'_>) -> Result<Phase, Malformed> {
    Ok(match reader.u8()? {
        1 => Phase::Forming,
        2 => Phase::Joining,
        3 => Phase::Member,
        4 => Phase::Stopping,
        5 => Phase::Ended,
        _ => return Err(reader.malformed("no such phase")),
    })
}

pub(in super::super) fn role_code(role: Role) -> u8 {
    match role {
        Role::Follower => 1,
        Role::PreCandidate => 2,
        Role::Candidate => 3,
        Role::Leader => 4,
    }
}

pub(in super::super) fn decode_role(reader: &mut Reader<'_>) -> Result<Role, Malformed> {
    Ok(match reader.u8()? {
        1 => Role::Follower,
        2 => Role::PreCandidate,
        3 => Role::Candidate,
        4 => Role::Leader,
        _ => return Err(reader.malformed("no such role")),
    })
}

/// Reads a list, which in a status has few more items than the cluster has nodes.
fn list<T>(
    reader: &mut Reader<'_>,
    mut item: impl FnMut(&mut Reader<'_>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let count = reader.count(8)?;
    if count > 4 * NODES_MAX {
        return Err(reader.malformed("more than a cluster can have"));
    }
    (0..count).map(|_| item(reader)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_versions_counters_are_left_out() {
        let mut writer = Writer::new();
        writer.u32(3);
        for (name, count) in [("applied", 7), ("not_known_here", 8), ("windows", 9)] {
            writer.str(name);
            writer.u64(count);
        }
        let counters = decode_counters(&mut Reader::new(writer.as_slice())).unwrap();
        assert_eq!(counters, Counters { applied: 7, windows: 9, ..Counters::default() });
    }
}
