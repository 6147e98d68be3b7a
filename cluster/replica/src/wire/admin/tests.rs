//! Arbitrary requests and answers: round trips, and truncated, damaged or forged bytes.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use proptest::prelude::*;
use quorate_consensus::{EntryIndex, NodeId, Role, Term};
use quorate_engine::Index;
use quorate_schema::bytes::{Reader, Writer};

use super::*;
use crate::admin::{AdminAnswer, AdminError, AdminRequest, Recovery};
use crate::counters::Counters;
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::event::NodeInfo;
use crate::health::{Latency, NodeHealth, StatementInfo, StorageState};
use crate::phase::Phase;
use crate::status::{ClusterMember, ClusterStatus};

/// Text that is printable already.
fn shown(most: usize) -> impl Strategy<Value = String> {
    let line = format!("[^\\p{{C}}\\p{{Zl}}\\p{{Zp}}]{{0,{most}}}");
    prop::string::string_regex(&line).unwrap()
}

fn request() -> impl Strategy<Value = AdminRequest> {
    let node = || any::<u32>().prop_map(NodeId);
    prop_oneof![
        Just(AdminRequest::Status),
        ("[a-z:/.]{0,75}", any::<u32>())
            .prop_map(|(addr, rank)| AdminRequest::AddNode { addr, rank }),
        node().prop_map(|node| AdminRequest::RemoveNode { node }),
        (node(), any::<u32>()).prop_map(|(node, rank)| AdminRequest::SetRank { node, rank }),
        (node(), shown(75)).prop_map(|(node, addr)| AdminRequest::SetAddress { node, addr }),
        node().prop_map(|to| AdminRequest::TransferLeadership { to }),
        Just(AdminRequest::Recover),
        Just(AdminRequest::Position),
    ]
}

#[test]
fn a_position_is_read_back() {
    let position = crate::position::NodePosition {
        cluster_id: 1,
        epoch: Epoch { counter: 2, bits: 3 },
        node: NodeId(4),
        has_quorum: true,
        listed: vec![NodeId(4), NodeId(5)],
        committed: Index(6),
        newest: Some(Index(7)),
        log_end: Some((Term(8), EntryIndex(9))),
    };
    let (answer, mut writer) = (AdminAnswer::Position(Box::new(position)), Writer::new());
    encode_admin_answer(&answer, &mut writer);
    assert_eq!(decode_admin_answer(writer.as_slice()), Ok(answer));
}

fn member() -> impl Strategy<Value = ClusterMember> {
    let refusal = prop_oneof![
        Just(None),
        any::<(u64, u64)>().prop_map(|(counter, bits)| {
            Some(RejectReason::OtherEpoch { epoch: Epoch { counter, bits } })
        }),
        any::<u32>().prop_map(|limit| Some(RejectReason::TooManyConnections { limit })),
        Just(Some(RejectReason::NoSecret)),
    ];
    let figures = any::<([Option<u64>; 3], u64)>();
    (any::<(u32, u32, u32, bool, bool)>(), shown(40), refusal, prop::option::of(health()), figures)
        .prop_map(|((node, qrank, rank, joined, connected), addr, refusal, health, figures)| {
            let ([lag, round_trip, silent_for], behind_for) = figures;
            ClusterMember {
                info: NodeInfo { node_id: NodeId(node), addr, qrank },
                rank,
                joined,
                connected,
                refusal,
                health,
                lag,
                behind_for: Duration::from_micros(behind_for),
                round_trip: round_trip.map(Duration::from_micros),
                silent_for: silent_for.map(Duration::from_micros),
            }
        })
}

fn statement(client: &str, sql: &str, is_waiting: bool, n: [u64; 9]) -> StatementInfo {
    let (client, sql) = (client.to_owned(), sql.to_owned());
    StatementInfo { client, sql, is_waiting, elapsed_ms: n[0], busy_ms: n[1] }
}

fn lease(is_held: bool, n: [u64; 9]) -> crate::health::LeaseStatus {
    let [waits, wait_ms, unleased_reads, stale_reads, ..] = n;
    crate::health::LeaseStatus { is_held, waits, wait_ms, unleased_reads, stale_reads }
}

fn starved() -> Vec<crate::slow::Slow> {
    Vec::from_iter(crate::slow::Slow::of(crate::slow::SlowCause::Pauses, 350, true))
}

fn guest(name: &str, role: &str, serial: Option<String>, since: u64) -> crate::health::GuestInfo {
    let (name, role) = (name.to_owned(), role.to_owned());
    crate::health::GuestInfo { name, role, address: String::new(), serial, since_unix_ms: since }
}

fn health() -> impl Strategy<Value = NodeHealth> {
    let stuck = |(since_unix_ms, reason)| StorageState::Stuck { since_unix_ms, reason };
    let storage = prop_oneof![
        Just(StorageState::Memory),
        Just(StorageState::Ok),
        (any::<Option<u64>>(), shown(20)).prop_map(stuck),
    ];
    let numbers = any::<([u64; 9], [u64; 16], Option<u64>, bool, [u32; 2])>();
    (shown(9), shown(9), prop::option::of(shown(9)), storage, numbers).prop_map(
        |(name, version, misplaced_at, storage, (n, counts, commits_per_second, ready, nodes))| {
            let (node, waited) = (NodeId(nodes[0]), Duration::from_millis(n[0]));
            NodeHealth {
                hindrance: ready.then(|| crate::health::Hindrance {
                    node,
                    waited,
                    cause: name.clone(),
                }),
                opened_unix_ms: commits_per_second,
                last_backup_unix_ms: ready.then_some(n[1]),
                sync_latency: Latency { counts, sum_us: n[2] },
                encrypted: commits_per_second.map(|_| ready),
                key_fingerprint: Some("passphrase".to_owned()),
                warnings: vec![crate::health::Warning::new(
                    crate::problem_kind::ProblemKind::Clock,
                    "is late".to_owned(),
                )],
                arbiter: ready.then(|| crate::health::ArbiterStatus {
                    address: misplaced_at.clone(),
                    is_ready: false,
                    alone: Some(node),
                    alone_since_unix_ms: commits_per_second,
                    trouble: Some(name.clone()),
                }),
                disk_free_bytes: Some(n[3]),
                lease: (n[0] % 2 == 0).then(|| lease(ready, n)),
                certificates: vec![crate::expiry::Expiry::new(ready, n[4], n[5])],
                stalled: vec![NodeId(1)],
                is_stalled: true,
                slow: starved(),
                statements: 2,
                statement_list: vec![statement(&name, &version, ready, n)],
                workers: 1,
                worker_list: vec![quorate_engine::WorkerInfo::new(nodes[1], Some(Index(n[0])))],
                guests: nodes[1],
                guest_list: vec![guest(&name, &version, misplaced_at.clone(), n[6])],
                name,
                version,
                phase: Phase::Joining,
                role: Role::Candidate,
                ready,
                index: Index(n[0]),
                storage,
                used_bytes: n[1],
                allowed_bytes: n[2],
                memory_bytes: n[3],
                commits_per_second,
                commits: n[4],
                conflicts: n[5],
                failures: n[6],
                latency: Latency { counts, sum_us: n[7] },
                leader_changes: n[8],
                misplaced_at,
                unreachable: nodes.map(NodeId).to_vec(),
            }
        },
    )
}

fn status() -> impl Strategy<Value = ClusterStatus> {
    let phases = [Phase::Forming, Phase::Joining, Phase::Member, Phase::Stopping, Phase::Ended];
    let roles = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];
    let why = (any::<u32>(), shown(40)).prop_map(|(node, why)| (NodeId(node), why));
    (
        any::<(u128, u64, u64, u32, u64, Option<u32>)>(),
        any::<(bool, bool, u64, (u64, u64), u64)>(),
        prop::sample::select(phases.to_vec()),
        prop::sample::select(roles.to_vec()),
        prop::collection::vec(why, 0..4),
        prop::collection::vec(member(), 0..6),
        any::<[u64; 2]>(),
        shown(20),
    )
        .prop_map(|(ids, rest, phase, role, waiting_for, members, counts, version)| {
            let (cluster_id, counter, bits, node, term, leader) = ids;
            let (quorum, ready, index, log_entries, callback_panics) = rest;
            let [applied, truncations] = counts;
            let counters = Counters { applied, truncations, ..Counters::default() };
            ClusterStatus {
                version,
                cluster_id,
                epoch: Epoch { counter, bits },
                node_id: NodeId(node),
                phase,
                role,
                term,
                leader: leader.map(NodeId),
                quorum,
                ready,
                waiting_for,
                index: Index(index),
                members,
                log_entries,
                counters,
                callback_panics,
                insecure: callback_panics % 2 == 1,
                guests: callback_panics as u32,
            }
        })
}

fn error() -> impl Strategy<Value = AdminError> {
    let node = || any::<u32>().prop_map(NodeId);
    let words = || shown(60);
    prop_oneof![
        words().prop_map(|reason| AdminError::NoQuorum { reason }),
        prop::option::of(node()).prop_map(|leader| AdminError::NotLeader { leader }),
        Just(AdminError::NotMember),
        node().prop_map(|node| AdminError::UnknownNode { node }),
        node().prop_map(|node| AdminError::LastVoter { node }),
        any::<u32>().prop_map(|limit| AdminError::TooManyNodes { limit: limit as usize }),
        (words(), node()).prop_map(|(addr, node)| AdminError::AddressTaken { addr, node }),
        Just(AdminError::Busy),
        (node(), words()).prop_map(|(node, reason)| AdminError::CannotLead { node, reason }),
        Just(AdminError::StillQuorum),
        words().prop_map(|what| AdminError::Invalid { what }),
        words().prop_map(|what| AdminError::Unsupported { what }),
        any::<u64>().prop_map(|limit_ms| AdminError::TimedOut { limit_ms }),
        Just(AdminError::Stopped),
        Just(AdminError::NotListening),
    ]
}

fn answer() -> impl Strategy<Value = AdminAnswer> {
    let recovery = (any::<(u64, u64, u64, u64)>(), shown(80)).prop_map(
        |((counter, bits, index, survivor), lost)| {
            let epoch = Epoch { counter, bits };
            AdminAnswer::Recovered(Recovery::new(epoch, Index(index), Index(survivor), lost))
        },
    );
    prop_oneof![
        4 => status().prop_map(|status| AdminAnswer::Status(Box::new(status))),
        1 => any::<(u64, u32)>().prop_map(|(index, node)| {
            AdminAnswer::Changed { index: Index(index), node: NodeId(node) }
        }),
        1 => Just(AdminAnswer::Transferred),
        1 => recovery,
        4 => error().prop_map(AdminAnswer::Refused),
    ]
}

fn request_bytes(request: &AdminRequest) -> Vec<u8> {
    let mut writer = Writer::new();
    encode_admin_request(request, &mut writer);
    writer.finish()
}

fn answer_bytes(answer: &AdminAnswer) -> Vec<u8> {
    let mut writer = Writer::new();
    encode_admin_answer(answer, &mut writer);
    writer.finish()
}

/// A few bytes replaced, then cut.
fn damaged(mut bytes: Vec<u8>, damage: &[(prop::sample::Index, u8)], cut: usize) -> Vec<u8> {
    for (at, byte) in damage {
        let at = at.index(bytes.len());
        bytes[at] = *byte;
    }
    bytes.truncate(cut.max(1));
    bytes
}

fn damage() -> impl Strategy<Value = Vec<(prop::sample::Index, u8)>> {
    let byte = prop_oneof![Just(0), Just(1), Just(0xFF), any::<u8>()];
    prop::collection::vec((any::<prop::sample::Index>(), byte), 1..5)
}

proptest! {
    #[test]
    fn the_admin_codec_round_trips(request in request(), answer in answer()) {
        let bytes = request_bytes(&request);
        prop_assert!(bytes.len() <= ADMIN_REQUEST_BYTES_MAX);
        prop_assert_eq!(decode_admin_request(&bytes).unwrap(), request);
        let bytes = answer_bytes(&answer);
        // As text, since `==` leaves out the measurements of members.
        let back = decode_admin_answer(&bytes).unwrap();
        prop_assert_eq!(format!("{back:?}"), format!("{answer:?}"));
    }

    #[test]
    fn the_first_release_gets_only_the_fields_that_it_reads(status in status()) {
        let mut writer = Writer::new();
        encode_admin_answer_for(0, &AdminAnswer::Status(Box::new(status.clone())), &mut writer);
        let mut expected = ClusterStatus { insecure: false, guests: 0, ..status };
        for member in &mut expected.members {
            let refusal = member.refusal.filter(|reason| *reason != RejectReason::NoSecret);
            let ClusterMember { rank, joined, connected, .. } = *member;
            let unknown = ClusterMember::unknown(member.info.clone());
            *member = ClusterMember { rank, joined, connected, refusal, ..unknown };
        }
        prop_assert_eq!(writer.as_slice()[0], 1);
        let answer = decode_admin_answer(writer.as_slice()).unwrap();
        prop_assert_eq!(answer, AdminAnswer::Status(Box::new(expected)));
    }

    #[test]
    fn any_status_from_the_wire_can_be_diagnosed(status in status()) {
        let problems = status.problems();
        prop_assert!(problems.is_sorted_by_key(|problem| problem.kind));
        prop_assert!(status.can_lose().is_none_or(|count| (count as usize) < status.members.len()));
    }

    #[test]
    fn the_admin_codec_refuses_missing_and_surplus_bytes(
        request in request(), answer in answer(), cut in any::<prop::sample::Index>()
    ) {
        let bytes = request_bytes(&request);
        prop_assert!(decode_admin_request(&bytes[..cut.index(bytes.len())]).is_err());
        prop_assert!(decode_admin_request(&[&bytes[..], &[0]].concat()).is_err());
        let bytes = answer_bytes(&answer);
        prop_assert!(decode_admin_answer(&bytes[..cut.index(bytes.len())]).is_err());
    }

    #[test]
    fn the_admin_codec_is_not_harmed_by_any_bytes(
        request in request(), answer in answer(), damage in damage(), cut in 1..400usize,
        noise in prop::collection::vec(any::<u8>(), 0..200)
    ) {
        let bytes = damaged(request_bytes(&request), &damage, cut);
        if let Ok(request) = decode_admin_request(&bytes) {
            // Accepted bytes are a request like any other.
            prop_assert_eq!(request_bytes(&request), bytes);
        }
        let bytes = damaged(answer_bytes(&answer), &damage, cut);
        if let Ok(answer) = decode_admin_answer(&bytes) {
            prop_assert_eq!(decode_admin_answer(&answer_bytes(&answer)).unwrap(), answer);
        }
        let _ = decode_admin_request(&noise);
        let _ = decode_admin_answer(&noise);
        let _ = AdminHello::decode(&mut Reader::new(&noise)).map(|h| h.common_version());
        let _ = AdminWelcome::decode(&mut Reader::new(&noise));
    }
}

#[test]
fn a_text_longer_than_any_address_is_refused() {
    let addr = |length| AdminRequest::AddNode { addr: "a".repeat(length), rank: 1 };
    let longest = request_bytes(&addr(ADMIN_TEXT_BYTES_MAX));
    assert!(decode_admin_request(&longest).is_ok());
    assert!(decode_admin_request(&request_bytes(&addr(ADMIN_TEXT_BYTES_MAX + 1))).is_err());
}

#[test]
fn text_from_a_node_cannot_steer_a_terminal() {
    let forged = "x\u{1b}]0;owned\u{7}\n0  127.0.0.1:1  leader".to_owned();
    let answer = AdminAnswer::Refused(AdminError::Invalid { what: forged });
    let AdminAnswer::Refused(error) = decode_admin_answer(&answer_bytes(&answer)).unwrap() else {
        panic!("it was a refusal")
    };
    let shown = error.to_string();
    assert_eq!(shown.find(char::is_control), None, "{shown}");
    assert!(shown.contains("x\\u{1b}]0;owned\\u{7}\\n0  127.0.0.1:1  leader"), "{shown}");
}
