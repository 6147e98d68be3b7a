//! One sample of each message on an admin connection, and of health checks.

use std::time::Duration;

use quorate_consensus::{NodeId, Role};
use quorate_engine::Index;

use super::{Lines, written};
use crate::admin::{AdminAnswer, AdminError, AdminRequest, Recovery};
use crate::counters::Counters;
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::event::NodeInfo;
use crate::health::{Latency, NodeHealth, StorageState};
use crate::phase::Phase;
use crate::rights::Revoked;
use crate::status::{ClusterMember, ClusterStatus};
use crate::wire::{self, AdminHello, AdminWelcome, Checkup, Offer, READS, READS_SECRETS};

const EPOCH: Epoch = Epoch { counter: 1, bits: 2 };
const NODE: NodeId = NodeId(3);

pub(super) fn add(lines: &mut Lines) {
    let offer = Some(Offer { random: 1, demands: true });
    let hello = AdminHello { reads: 2, ..AdminHello::new(offer) };
    lines.add_part("admin-hello", &[hello], AdminHello::encode, AdminHello::decode);
    let welcome = AdminWelcome { version: wire::VERSION_MIN, node: NODE, connection_epoch: 4 };
    lines.add_part("admin-welcome", &[welcome], AdminWelcome::encode, AdminWelcome::decode);
    let encode = |request: &_| written(|writer| wire::encode_admin_request(request, writer));
    lines.add("request", &requests(), encode, wire::decode_admin_request);
    let encode_for = |reads| {
        move |answer: &_| written(|writer| wire::encode_admin_answer_for(reads, answer, writer))
    };
    lines.add("answer", &answers(), encode_for(READS), wire::decode_admin_answer);
    for reads in [0, READS_SECRETS, READS] {
        let status = AdminAnswer::Status(Box::new(status()));
        lines.add("status", &[status], encode_for(reads), wire::decode_admin_answer);
    }
    let stuck = StorageState::Stuck { since_unix_ms: Some(1), reason: "full".into() };
    let healths = [
        None,
        Some(health(Phase::Forming, Role::Follower, StorageState::Memory)),
        Some(health(Phase::Joining, Role::PreCandidate, StorageState::Ok)),
        Some(health(Phase::Stopping, Role::Candidate, stuck)),
    ];
    let checkups = healths.map(|health| Checkup {
        asked_us: 1,
        answer: health.map(Box::new),
        has_older_guest: false,
        memory: None,
    });
    lines.add_part("checkup", &checkups, Checkup::encode, Checkup::decode);
    let reports = [None, Some(3)].map(|capacity_bytes| Checkup {
        asked_us: 0,
        answer: None,
        has_older_guest: false,
        memory: Some(quorate_engine::MemoryReport {
            used_bytes: 1,
            live_bytes: 2,
            is_default: true,
            capacity_bytes,
        }),
    });
    lines.add_part("memory report", &reports, Checkup::encode, Checkup::decode);
}

fn requests() -> Vec<AdminRequest> {
    vec![
        AdminRequest::Status,
        AdminRequest::AddNode { addr: "a:1".into(), rank: 1 },
        AdminRequest::RemoveNode { node: NODE },
        AdminRequest::SetRank { node: NODE, rank: 1 },
        AdminRequest::SetAddress { node: NODE, addr: "a:1".into() },
        AdminRequest::TransferLeadership { to: NODE },
        AdminRequest::Recover,
        AdminRequest::Revoke(Revoked::Serial("0A".into())),
        AdminRequest::Reinstate(Revoked::User("ann".into())),
        AdminRequest::Revoke(Revoked::Issued { issuer: "1B".into(), serial: "0A".into() }),
        AdminRequest::Forced(Box::new(AdminRequest::RemoveNode { node: NODE })),
    ]
}

fn answers() -> Vec<AdminAnswer> {
    let text = || "why".to_owned();
    let errors = [
        AdminError::NoQuorum { reason: text() },
        AdminError::NotLeader { leader: None },
        AdminError::NotLeader { leader: Some(NODE) },
        AdminError::NotMember,
        AdminError::UnknownNode { node: NODE },
        AdminError::LastVoter { node: NODE },
        AdminError::TooManyNodes { limit: 1 },
        AdminError::AddressTaken { addr: text(), node: NODE },
        AdminError::Busy,
        AdminError::CannotLead { node: NODE, reason: text() },
        AdminError::StillQuorum,
        AdminError::Invalid { what: text() },
        AdminError::Unsupported { what: text() },
        AdminError::TimedOut { limit_ms: 1 },
        AdminError::Stopped,
        AdminError::NotListening,
        AdminError::WouldLoseQuorum(crate::shortfall::Shortfall {
            working_rank: 1,
            total_rank: 2,
            needed: NODE,
        }),
    ];
    let others = [
        AdminAnswer::Changed { index: Index(1), node: NODE },
        AdminAnswer::Transferred,
        AdminAnswer::RightsChanged { index: Index(3), missing: vec![NodeId(2)] },
        AdminAnswer::Recovered(Recovery::new(EPOCH, Index(3), Index(4), text())),
    ];
    others.into_iter().chain(errors.map(AdminAnswer::Refused)).collect()
}

fn health(phase: Phase, role: Role, storage: StorageState) -> NodeHealth {
    NodeHealth {
        name: "n".into(),
        version: "v".into(),
        phase,
        role,
        ready: true,
        index: Index(1),
        storage,
        used_bytes: 2,
        allowed_bytes: 3,
        memory_bytes: 4,
        commits_per_second: Some(5),
        commits: 6,
        conflicts: 7,
        failures: 8,
        latency: Latency { counts: std::array::from_fn(|at| at as u64), sum_us: 9 },
        leader_changes: 10,
        misplaced_at: Some("a:1".into()),
        unreachable: vec![NODE],
        hindrance: None,
        opened_unix_ms: None,
        last_backup_unix_ms: None,
        sync_latency: Latency::default(),
        encrypted: None,
        key_fingerprint: None,
        arbiter: None,
        warnings: Vec::new(),
        disk_free_bytes: None,
        lease: None,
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
    }
}

fn status() -> ClusterStatus {
    let member = ClusterMember {
        info: NodeInfo { node_id: NodeId(4), addr: "a:1".into(), qrank: 5 },
        rank: 6,
        joined: true,
        connected: false,
        refusal: Some(RejectReason::NoSecret),
        health: Some(health(Phase::Ended, Role::Leader, StorageState::Ok)),
        lag: Some(7),
        behind_for: Duration::from_micros(8),
        round_trip: Some(Duration::from_micros(9)),
        silent_for: Some(Duration::from_micros(10)),
    };
    ClusterStatus {
        version: "v".into(),
        cluster_id: 11,
        epoch: EPOCH,
        node_id: NODE,
        phase: Phase::Member,
        role: Role::Leader,
        term: 12,
        leader: Some(NodeId(13)),
        quorum: true,
        ready: false,
        waiting_for: vec![(NodeId(14), "why".into())],
        index: Index(15),
        members: vec![member],
        log_entries: (16, 17),
        counters: Counters { applied: 18, ..Counters::default() },
        callback_panics: 19,
        insecure: true,
        guests: 20,
    }
}
