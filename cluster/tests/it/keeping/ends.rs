//! Logs that end in a broken write: it may have been acknowledged, or merely torn.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::{is_ready_within, machines};
use crate::support::disks::Disks;
use crate::support::mini::{Machine, Mini, others, ready, settings};
use crate::support::{Node, add, amount, dictionary, eventually};
use quorate_cluster::replica::{Input, PeerMessage, ReplicaSettings};
use quorate_cluster::storage::Storage;
use quorate_cluster::{
    AdminAnswer, AdminClient, AdminError, AdminRequest, ClusterError, Phase, ProblemKind,
    StoppedNode,
};
use quorate_consensus::{Identity, Message, MessageBody, NodeId, Term};
use quorate_durable::DurableError;
use quorate_engine::DatabaseParams;
use quorate_kit::Random;
use quorate_kit::disk::END_DAMAGES;
use quorate_kit::doubles::overwrite_state;
use quorate_log::LogError;

const ALL: [usize; 3] = [0, 1, 2];

fn running(ranks: &[u32]) -> (Mini, Vec<Machine>) {
    let disks = machines(ranks.len());
    let mut mini = Mini::open(ranks, &disks, true);
    assert!(is_ready_within(&mut mini, &ALL[..ranks.len()], 10_000));
    mini.commit_when_ready("early");
    (mini, disks)
}

/// Kills a node and starts it again. A damaged log is put aside, as `Database::open` does it.
fn restart(mini: &mut Mini, node: usize, machine: &mut Machine) {
    restart_with(mini, node, machine, 0);
}

fn restart_with(mini: &mut Mini, node: usize, machine: &mut Machine, accept_loss_after_ms: u64) {
    mini.nodes[node].storage = None;
    let params = Machine::params(true, 1);
    let storage = match Storage::open(machine.disks(), params) {
        Err(DurableError::Log(LogError::Damaged { .. })) => {
            machine.log = Default::default();
            Storage::open_damaged(machine.disks(), params)
        }
        opened => opened,
    };
    let identity = Identity::new(node as u32, 777 + u128::from(mini.now()));
    let ranks = vec![1; mini.nodes.len()];
    let own = ReplicaSettings { identity, accept_loss_after_ms, ..settings(node as u32, &ranks) };
    mini.reboot(own, storage.unwrap());
}

/// Nodes 0 and 1 acknowledge a commit while node 2 is cut off. Then node 1 is cut off too.
fn acknowledged_by_two() -> (Mini, Vec<Machine>) {
    let (mut mini, disks) = running(&[1; 3]);
    [0, 1].into_iter().for_each(|node| mini.cut(node, 2));
    mini.run(2_000);
    mini.commit(1, "acknowledged");
    mini.cut(0, 1);
    (mini, disks)
}

fn assert_the_commit_survives(mini: &mut Mini, what: &str) {
    assert!(!is_ready_within(mini, &[0, 2], 3_000), "{what}");
    assert_eq!(mini.leader(), None, "{what}: a leader lacks an acknowledged commit");
    assert!(is_ready_within(mini, &ALL, 20_000), "{what}");
    mini.commit_when_ready("afterwards");
    assert!(mini.nodes.iter().all(|node| node.knows("acknowledged")), "{what}");
}

/// Node 0 has lost the commit, node 1 has it, and node 2 is away.
fn cut_and_waiting() -> Mini {
    let (mut mini, mut disks) = acknowledged_by_two();
    disks[0].log.damage_end(3, &mut Random::for_disk(0)).unwrap();
    restart(&mut mini, 0, &mut disks[0]);
    restart(&mut mini, 1, &mut disks[1]);
    assert!(!is_ready_within(&mut mini, &[0, 1], 3_000));
    mini
}

/// Breaks the body of the newest write, and leaves its header whole.
fn tear(machine: &Machine) {
    machine.log.damage_end(1, &mut Random::for_disk(0)).unwrap();
}

#[test]
fn a_quorum_goes_on_at_once_if_a_peer_has_the_torn_entry() {
    // Also if the write is known to be synced, and the node has entered a later term since.
    for has_campaigned in [false, true] {
        let (mut mini, mut disks) = acknowledged_by_two();
        if has_campaigned {
            let (from, term) = (mini.nodes[2].identity, Term(9));
            let body = MessageBody::VoteAnswer { granted: false };
            mini.link(0, 2);
            mini.step(
                0,
                Input::Receive { from, message: PeerMessage::Core(Message { term, body }) },
            );
            mini.store(0);
            mini.cut(0, 2);
        }
        let identity = mini.nodes[0].identity;
        tear(&disks[0]);
        restart(&mut mini, 0, &mut disks[0]);
        restart(&mut mini, 1, &mut disks[1]);
        assert!(is_ready_within(&mut mini, &[0, 1], 1_000), "{has_campaigned}");
        assert!(mini.nodes[0].knows("acknowledged"));
        assert_eq!(mini.nodes[0].identity, identity);
    }
}

#[test]
fn a_cut_node_follows_its_leader_without_an_image_or_an_election() {
    for way in [1, 3] {
        let (mut mini, mut disks) = running(&[1; 3]);
        let leader = mini.leader().unwrap();
        let [cut, other] = others(leader);
        let (identity, term) = (mini.nodes[cut].identity, mini.nodes[leader].replica.status().term);
        disks[cut].log.damage_end(way, &mut Random::for_disk(0)).unwrap();
        restart(&mut mini, cut, &mut disks[cut]);
        [leader, other].into_iter().for_each(|peer| mini.meet(cut, peer));
        mini.run_until("it is ready", |mini| ready(mini, cut));
        let node = &mini.nodes[cut];
        assert_eq!((node.identity, node.replica.status().term), (identity, term));
        assert_eq!(node.replica.counters().images_begun, 0);
        // It counts at once, and after a restart.
        [cut, other].into_iter().for_each(|node| mini.cut(node, leader));
        restart(&mut mini, cut, &mut disks[cut]);
        assert!(is_ready_within(&mut mini, &[cut, other], 2_000));
    }
}

#[test]
fn a_waiting_quorum_names_the_risk_and_the_one_command() {
    let (mut mini, mut disks) = acknowledged_by_two();
    tear(&disks[0]);
    restart(&mut mini, 0, &mut disks[0]);
    assert!(!is_ready_within(&mut mini, &[0, 2], 3_000));
    for node in [0, 2] {
        let status = mini.nodes[node].replica.status();
        let why = &status.waiting_for[0].1;
        assert!(!status.quorum && why.contains("missing: node 0 may have lost"), "{why}");
        assert!(why.contains("Start node 1") && why.contains("`quorate recover --from "), "{why}");
    }
    let recovers =
        |node| matches!(mini.operate_now(node, AdminRequest::Recover), AdminAnswer::Recovered(_));
    assert!([2, 0].into_iter().any(recovers), "a quorum that cannot elect refuses `recover`");
}

#[test]
fn an_empty_directory_does_not_answer_for_the_disk_that_is_not_mounted() {
    let (mut mini, mut disks) = acknowledged_by_two();
    tear(&disks[0]);
    restart(&mut mini, 0, &mut disks[0]);
    restart(&mut mini, 1, &mut Machine::default());
    assert!(!is_ready_within(&mut mini, &ALL, 3_000));
    assert_eq!(mini.leader(), None);
    let why = &mini.nodes[0].replica.status().waiting_for[0].1;
    assert!(why.contains("Start node 1 with its own data"), "{why}");
    restart(&mut mini, 1, &mut disks[1]);
    assert!(is_ready_within(&mut mini, &ALL, 20_000));
    assert!(mini.nodes.iter().all(|node| node.knows("acknowledged")));
}

#[test]
fn a_sound_node_leaves_the_recovery_to_a_copy_with_a_longer_log() {
    let (mut mini, mut disks) = acknowledged_by_two();
    disks[0].log.copy_files();
    restart(&mut mini, 0, &mut disks[0]);
    assert!(!is_ready_within(&mut mini, &[0, 2], 1_000));
    let status = mini.nodes[2].replica.status();
    assert!(status.waiting_for.iter().any(|(_, why)| why.contains("may be missing")), "{status:?}");
    let answer = mini.operate_now(2, AdminRequest::Recover);
    assert!(format!("{answer:?}").contains("`recover` on node 0"), "{answer:?}");
}

#[test]
fn a_copy_with_a_longer_log_of_an_older_term_leaves_the_recovery_to_the_sound_node() {
    let (mut mini, mut disks) = running(&[1; 3]);
    let copied = mini.leader().unwrap();
    let [sound, dead] = others(copied);
    mini.hold(move |from, _, _| from == copied);
    for number in 0..5 {
        let stale = format!("stale {number} {}", "x".repeat(200_000));
        mini.submit(copied, &stale);
        mini.run(10);
    }
    [sound, dead].into_iter().for_each(|node| mini.cut(copied, node));
    mini.release();
    mini.run(2_000);
    mini.commit(sound, "acknowledged");
    mini.cut(sound, dead);
    disks[copied].log.copy_files();
    restart(&mut mini, copied, &mut disks[copied]);
    assert!(!is_ready_within(&mut mini, &[copied, sound], 1_000));
    let last = |node: usize| mini.nodes[node].replica.core().unwrap().last().0;
    assert!(last(copied) > last(sound), "the copy's log is not longer");
    assert!(matches!(mini.operate_now(copied, AdminRequest::Recover), AdminAnswer::Refused(_)));
    assert!(matches!(mini.operate_now(sound, AdminRequest::Recover), AdminAnswer::Recovered(_)));
    assert!(mini.nodes[sound].knows("acknowledged"));
}

#[test]
fn a_cut_node_refuses_to_recover_beside_the_follower_of_a_leader_that_it_does_not_reach() {
    // The leader may also come only after the follower has given its pre-vote.
    for has_waited in [false, true] {
        let (mut mini, mut disks) = acknowledged_by_two();
        tear(&disks[0]);
        restart(&mut mini, 0, &mut disks[0]);
        if has_waited {
            assert!(!is_ready_within(&mut mini, &[0, 2], 1_000));
        }
        mini.link(1, 2);
        mini.run_until("node 1 leads", |mini| mini.leader() == Some(1));
        if !has_waited {
            mini.meet(0, 2);
        }
        mini.run(400);
        assert_eq!(mini.leader(), Some(1));
        let status = mini.nodes[0].replica.status();
        assert!(!format!("{status:?}").contains("may be missing"), "{status:?}");
        let answer = mini.operate_now(0, AdminRequest::Recover);
        assert_eq!(answer, AdminAnswer::Refused(AdminError::StillQuorum), "{has_waited}");
    }
}

#[test]
fn the_setting_does_not_count_an_empty_directory_towards_the_waiting_quorum() {
    let (mut mini, mut disks) = acknowledged_by_two();
    disks[0].log.copy_files();
    restart_with(&mut mini, 0, &mut disks[0], 2_000);
    restart(&mut mini, 1, &mut Machine::default());
    assert!(!is_ready_within(&mut mini, &[0, 1], 3_000));
    assert!(!is_ready_within(&mut mini, &[0, 2], 1_900));
}

#[test]
fn a_restored_node_that_stops_waiting_uses_no_term_of_an_absent_one() {
    let (mut mini, mut disks) = running(&[1; 3]);
    let checkpoints = [0, 1].map(|which| disks[0].checkpoints[which].copy());
    let mut earlier = Machine { log: disks[0].log.copy(), checkpoints };
    earlier.log.copy_files();
    [0, 1].into_iter().for_each(|node| restart(&mut mini, node, &mut disks[node]));
    assert!(is_ready_within(&mut mini, &[0, 1], 5_000));
    let absent = mini.nodes[1].replica.status().term;
    restart_with(&mut mini, 0, &mut earlier, 1_000);
    assert!(is_ready_within(&mut mini, &[0, 2], 5_000));
    assert!(mini.nodes[2].replica.status().term > absent);
}

#[test]
fn the_setting_ends_the_wait_only_after_a_quorum_has_waited_that_long() {
    for is_copied in [false, true] {
        let (mut mini, mut disks) = acknowledged_by_two();
        match is_copied {
            true => disks[0].log.copy_files(),
            false => drop(disks[0].log.damage_end(3, &mut Random::for_disk(0))),
        }
        restart_with(&mut mini, 0, &mut disks[0], 2_000);
        mini.run(3_000); // without a quorum the time does not count
        assert!(!is_ready_within(&mut mini, &[0, 1], 1_900));
        assert!(is_ready_within(&mut mini, &[0, 1], 4_000));
        assert!(mini.nodes[0].knows("acknowledged"));
    }
}

/// Two cut nodes and two sound ones are four of five, and none of them has the commit.
#[test]
fn two_cut_nodes_of_five_do_not_vouch_for_each_other() {
    let mut disks = machines(5);
    let mut mini = Mini::open(&[1; 5], &disks, true);
    assert!(is_ready_within(&mut mini, &[0, 1, 2, 3, 4], 10_000));
    for (holder, other) in (0..3).flat_map(|holder| [(holder, 3), (holder, 4)]) {
        mini.cut(holder, other);
    }
    mini.run(2_000);
    mini.commit(2, "acknowledged");
    for node in [0, 1] {
        mini.run(10);
        mini.cut(node, 2);
        tear(&disks[node]);
    }
    [0, 1].into_iter().for_each(|node| restart(&mut mini, node, &mut disks[node]));
    assert!(!is_ready_within(&mut mini, &[0, 1, 3, 4], 3_000));
    assert!(is_ready_within(&mut mini, &[0, 1, 2, 3, 4], 10_000));
    assert!(mini.nodes.iter().all(|node| node.knows("acknowledged")));
}

#[test]
fn a_learner_with_the_entry_that_all_voters_lost_passes_it_on() {
    let mut disks = machines(4);
    let mut mini = Mini::open(&[1, 1, 1, 0], &disks, true);
    assert!(is_ready_within(&mut mini, &[0, 1, 2, 3], 10_000));
    mini.commit_when_ready("acknowledged");
    for node in ALL {
        tear(&disks[node]);
        restart(&mut mini, node, &mut disks[node]);
    }
    assert!(!is_ready_within(&mut mini, &ALL, 2_000));
    assert!(is_ready_within(&mut mini, &[0, 1, 2, 3], 5_000));
    assert!(mini.nodes.iter().all(|node| node.knows("acknowledged")));
}

#[test]
fn a_sole_voter_does_not_take_damage_to_a_synced_write_for_a_tear() {
    let (mut mini, disks) = running(&[1]);
    mini.nodes[0].storage.take().unwrap().mark().unwrap();
    tear(&disks[0]);
    let opened = Storage::open(disks[0].disks(), Machine::params(true, 1));
    assert!(matches!(opened, Err(DurableError::Log(LogError::Damaged { .. }))));
}

#[test]
fn a_cut_node_leaves_the_recovery_to_a_peer_with_a_newer_log() {
    let mut mini = cut_and_waiting();
    let answer = mini.operate_now(0, AdminRequest::Recover);
    let AdminAnswer::Refused(AdminError::Invalid { what }) = answer else { panic!("{answer:?}") };
    assert!(what.contains("`recover` on node 1"), "{what}");
    assert!(matches!(mini.operate_now(1, AdminRequest::Recover), AdminAnswer::Recovered(_)));
    assert!(mini.nodes[1].knows("acknowledged"));
}

#[test]
fn a_cut_node_is_recovered_once_the_peer_with_the_newer_log_is_gone() {
    let mut mini = cut_and_waiting();
    mini.cut(0, 1);
    assert!(matches!(mini.operate_now(0, AdminRequest::Recover), AdminAnswer::Recovered(_)));
    assert!(is_ready_within(&mut mini, &[0], 10_000));
    assert!(mini.nodes[0].knows("early"));
}

#[test]
fn the_doubt_survives_a_start_on_a_disk_without_room_for_its_note() {
    let (mut mini, mut disks) = acknowledged_by_two();
    disks[0].log.damage_end(3, &mut Random::for_disk(0)).unwrap();
    disks[0].log.limit_files(Some(0));
    restart(&mut mini, 0, &mut disks[0]);
    assert!(!mini.store(0), "a write would destroy the evidence");
    disks[0].log.heal();
    restart(&mut mini, 0, &mut disks[0]);
    assert_the_commit_survives(&mut mini, "a full disk");
}

#[test]
fn damage_to_either_copy_of_the_state_loses_nothing() {
    for copy in 0..2 {
        let (mut mini, mut disks) = acknowledged_by_two();
        let hard = mini.nodes[0].replica.core().unwrap().hard_state();
        disks[0].log.edit(|files| files.get_mut("state").unwrap()[copy * 4096..][..4096].fill(0));
        restart(&mut mini, 0, &mut disks[0]);
        assert_eq!(mini.nodes[0].replica.core().unwrap().hard_state(), hard);
        assert!(is_ready_within(&mut mini, &[0, 2], 10_000));
        assert!(mini.nodes[2].knows("acknowledged"));
    }
}

#[test]
fn a_node_without_any_file_of_its_log_does_not_begin_empty() {
    let (_, mut disks) = running(&[1]);
    disks[0].log = Default::default();
    for _ in 0..2 {
        let opened = Storage::open(disks[0].disks(), Machine::params(true, 1));
        assert!(matches!(opened, Err(DurableError::Log(LogError::Damaged { .. }))));
    }
}

/// Each node has a write under way that no caller was told of.
fn tear_all(mini: &mut Mini, disks: &mut [Machine]) {
    mini.submit(0, "torn");
    mini.settle();
    for (node, disk) in disks.iter_mut().enumerate() {
        disk.log.damage_end(node as u64 + 1, &mut Random::for_disk(0)).unwrap();
        restart(mini, node, disk);
    }
}

#[test]
fn clusters_come_back_by_themselves_when_every_log_is_torn() {
    for count in 1..=3 {
        let (mut mini, mut disks) = running(&[1; 3][..count]);
        for round in 0..2 {
            tear_all(&mut mini, &mut disks);
            assert!(is_ready_within(&mut mini, &ALL[..count], 20_000), "{count} nodes");
            mini.commit_when_ready(&format!("round {round}"));
            assert!(mini.nodes.iter().all(|node| node.knows("early")));
        }
        restart(&mut mini, 0, &mut disks[0]);
        assert_eq!(mini.nodes[0].replica.core().unwrap().bound(), None, "the doubt is over");
    }
}

#[test]
fn torn_logs_do_not_wait_for_an_incarnation_that_ended_with_the_power() {
    let (mut mini, mut disks) = running(&[1; 3]);
    tear_all(&mut mini, &mut disks);
    mini.boot(ReplicaSettings { identity: Identity::new(2, 888), ..settings(2, &[1; 3]) });
    assert!(is_ready_within(&mut mini, &ALL, 20_000));
    assert!(mini.nodes.iter().all(|node| node.knows("early")));
}

#[test]
fn a_node_that_was_idle_knows_its_newest_commit_after_a_restart() {
    let (mut mini, mut disks) = acknowledged_by_two();
    mini.run(2_000);
    mini.nodes[1].storage.as_mut().unwrap().mark().unwrap();
    restart(&mut mini, 1, &mut disks[1]);
    assert!(mini.nodes[1].knows("acknowledged"));
}

#[test]
fn a_node_whose_commit_is_contradicted_stops_and_keeps_it() {
    let (mut mini, disks) = running(&[1; 3]);
    let checkpoints = [0, 1].map(|which| disks[0].checkpoints[which].copy());
    let mut earlier = Machine { log: disks[0].log.copy(), checkpoints };
    [0, 1].into_iter().for_each(|node| mini.cut(node, 2));
    mini.run(2_000);
    let index = mini.commit(1, "acknowledged");
    // The whole disk goes back while the only peer that knows more is away, which no node can
    // notice.
    restart(&mut mini, 0, &mut earlier);
    assert!(is_ready_within(&mut mini, &[0, 2], 10_000));
    mini.commit(2, "later");
    let leader = mini.leader().unwrap();
    mini.link(1, leader);
    mini.run_until("node 1 stops", |mini| mini.nodes[1].finished.is_some());
    let leader = mini.nodes[leader].identity.node;
    assert_eq!(mini.nodes[1].finished, Some(Err(ClusterError::Contradicted { leader, index })));
    assert!(mini.nodes[1].knows("acknowledged") && !mini.nodes[1].knows("later"));
    let status = mini.nodes[1].replica.status();
    assert_eq!(status.phase, Phase::Ended);
    assert!(status.waiting_for[0].1.contains("contradicts"), "{:?}", status.waiting_for);
}

/// Puts a stopped node into a term that no node has used: entries are told apart by their terms.
fn raise_term(folder: &Path) {
    const TERM_AT: usize = 51; // see engine/log/FORMATS.md
    overwrite_state(folder, TERM_AT, &1_000_u64.to_le_bytes());
}

/// Nodes 0 and 2 go on without a commit that only node 1 has kept.
#[test]
fn a_contradicted_node_says_so_and_leaves_its_folder_alone_from_then_on() {
    let disks = Disks::new(3);
    disks.open_all(&[0, 1, 2]).into_iter().for_each(Node::kill);
    let copied = disks.folder.path().join("copied");
    crate::roll_back::copy(&disks.path(0), &copied);
    let nodes = disks.open_all(&[0, 1]);
    add(&mut nodes[1].db.connect().unwrap(), "lost", 1).unwrap();
    add(&mut nodes[1].db.connect().unwrap(), "lost", 1).unwrap();
    nodes.into_iter().for_each(Node::kill);
    crate::roll_back::roll_back_unseen(&disks, &copied, 0);
    fs::remove_file(disks.path(1).join("log/seen")).unwrap(); // node 1 has no record
    raise_term(&disks.path(2));
    let nodes = disks.open_all(&[0, 2]);
    add(&mut nodes[0].db.connect().unwrap(), "later", 1).unwrap();
    let error = disks.open(1).err().unwrap().to_string();
    assert!(error.contains("contradicts this node's commits"), "{error}");
    let error = disks.open(1).err().unwrap().to_string();
    assert!(error.contains("has lost commits that this data directory holds"), "{error}");
    let read = StoppedNode::read(&disks.path(1), dictionary(), DatabaseParams::default()).unwrap();
    assert_eq!(amount(&read.database, "lost"), Some(2));
    assert!(error.contains("quorate backup save"), "{error}");
    let read = |id| StoppedNode::read_contradicted(&disks.path(id), DatabaseParams::default());
    assert_eq!(amount(&read(1).unwrap().unwrap().database, "lost"), Some(2));
    nodes.into_iter().for_each(Node::kill);
    assert!(read(0).unwrap().is_none());
}

#[test]
fn nodes_that_wait_for_a_third_do_not_report_each_other_as_down() {
    let disks = Disks::new(3);
    disks.open_all(&[0, 1, 2]).into_iter().for_each(Node::kill);
    fs::write(disks.path(0).join("log/seen"), "damaged").unwrap();
    let nodes = thread::scope(|scope| {
        let disks = &disks;
        let opening = [0, 1].map(|id| scope.spawn(move || disks.open(id).unwrap()));
        for (asked, other) in [(0, 1), (1, 0)] {
            eventually("only node 2 is down", || {
                let answer = AdminClient::connect(&disks.addresses[asked], Duration::from_secs(5))
                    .and_then(|mut client| client.request(&AdminRequest::Status));
                let Ok(AdminAnswer::Status(status)) = answer else { return false };
                let down = status.problems().into_iter().filter(|it| it.kind == ProblemKind::Down);
                let down: Vec<_> = down.filter_map(|problem| problem.node).collect();
                status.is_set_aside(&status.members[other]) && down == [NodeId(2)]
            });
        }
        let last = disks.open(2).unwrap();
        opening.map(|node| node.join().unwrap()).into_iter().chain([last]).collect::<Vec<_>>()
    });
    nodes.into_iter().for_each(Node::kill);
}

mod slow {
    use super::*;

    #[test]
    fn damage_to_the_newest_write_loses_no_commit_however_often_the_node_is_started() {
        for (way, starts) in (0..END_DAMAGES).flat_map(|way| [(way, 1), (way, 3)]) {
            let (mut mini, mut disks) = acknowledged_by_two();
            let what = disks[0].log.damage_end(way, &mut Random::for_disk(starts)).unwrap();
            (0..starts).for_each(|_| restart(&mut mini, 0, &mut disks[0]));
            assert_the_commit_survives(&mut mini, &what);
        }
    }
}
