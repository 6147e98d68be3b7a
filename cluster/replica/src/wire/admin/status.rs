//! The status of a cluster, as one of its nodes sees it: the longest of the answers.

use std::time::Duration;

use quorate_consensus::{NodeId, Role};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::text;
use crate::codec::{Wire, decode_list, wire_enum, wire_struct};
use crate::counters::Counters;
use crate::event::NodeInfo;
use crate::limits::NODES_MAX;
use crate::phase::Phase;
use crate::status::{ClusterMember, ClusterStatus};

wire_enum!(Phase, "no such phase", {
    1 => Forming,
    2 => Joining,
    3 => Member,
    4 => Stopping,
    5 => Ended,
});

wire_enum!(Role, "no such role", {
    1 => Follower,
    2 => PreCandidate,
    3 => Candidate,
    4 => Leader,
});

wire_struct!(NodeInfo { node_id, addr: text, qrank });

/// Appends the fields of a status that the first release reads.
pub(super) fn encode_status(status: &ClusterStatus, writer: &mut Writer) {
    status.version.encode(writer);
    status.cluster_id.encode(writer);
    status.epoch.encode(writer);
    status.node_id.encode(writer);
    status.phase.encode(writer);
    status.role.encode(writer);
    status.term.encode(writer);
    status.leader.encode(writer);
    status.quorum.encode(writer);
    status.ready.encode(writer);
    status.waiting_for.encode(writer);
    status.index.encode(writer);
    writer.u32(status.members.len() as u32);
    for member in &status.members {
        encode_member(member, writer);
    }
    status.log_entries.encode(writer);
    let counters = status.counters.named();
    writer.u32(counters.len() as u32);
    for (name, count) in counters {
        writer.str(name);
        writer.u64(count);
    }
    status.callback_panics.encode(writer);
}

/// Reads the fields that [`encode_status`] wrote.
pub(super) fn decode_status(reader: &mut Reader<'_>) -> Result<ClusterStatus, Malformed> {
    Ok(ClusterStatus {
        version: text(reader)?,
        cluster_id: Wire::decode(reader)?,
        epoch: Wire::decode(reader)?,
        node_id: Wire::decode(reader)?,
        phase: Wire::decode(reader)?,
        role: Wire::decode(reader)?,
        term: Wire::decode(reader)?,
        leader: Wire::decode(reader)?,
        quorum: Wire::decode(reader)?,
        ready: Wire::decode(reader)?,
        waiting_for: list(reader, |reader| Ok((NodeId::decode(reader)?, text(reader)?)))?,
        index: Wire::decode(reader)?,
        members: list(reader, decode_member)?,
        log_entries: Wire::decode(reader)?,
        counters: decode_counters(reader)?,
        callback_panics: Wire::decode(reader)?,
        insecure: false,
        guests: 0,
    })
}

/// Counters are sent by name, so that the unknown counters of another version can be skipped.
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
    member.info.encode(writer);
    member.rank.encode(writer);
    member.joined.encode(writer);
    member.connected.encode(writer);
    member.refusal.encode(writer);
}

fn decode_member(reader: &mut Reader<'_>) -> Result<ClusterMember, Malformed> {
    let info = NodeInfo::decode(reader)?;
    Ok(ClusterMember {
        rank: Wire::decode(reader)?,
        joined: Wire::decode(reader)?,
        connected: Wire::decode(reader)?,
        refusal: Wire::decode(reader)?,
        ..ClusterMember::unknown(info)
    })
}

/// Appends a member's health and measurements, which the first release does not read.
pub(super) fn encode_checked(member: &ClusterMember, writer: &mut Writer) {
    let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    member.health.encode(writer);
    member.lag.encode(writer);
    member.round_trip.map(us).encode(writer);
    member.silent_for.map(us).encode(writer);
    us(member.behind_for).encode(writer);
}

/// Reads the fields that [`encode_checked`] wrote.
pub(super) fn decode_checked(
    member: &mut ClusterMember,
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    member.health = Wire::decode(reader)?;
    member.lag = Wire::decode(reader)?;
    member.round_trip = Option::decode(reader)?.map(Duration::from_micros);
    member.silent_for = Option::decode(reader)?.map(Duration::from_micros);
    member.behind_for = Duration::from_micros(reader.u64()?);
    Ok(())
}

/// Reads a list. No list in a status is much longer than the cluster's node list.
fn list<'a, T>(
    reader: &mut Reader<'a>,
    item: impl FnMut(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    decode_list(reader, 4 * NODES_MAX, "more than a cluster can have", item)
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
