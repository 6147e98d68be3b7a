//! Folders that are rolled back to an earlier state: commits that the node acknowledged since are
//! not lost, and no transaction gets the id of another.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use quorate_cluster::replica::{Memory, PeerMessage, ReplicaSettings, Seen, Trust};
use quorate_cluster::{AdminAnswer, AdminClient, AdminRequest, OpenError};
use quorate_consensus::{EntryIndex, Identity};
use quorate_engine::{Access, Index, Isolation, Outcome, TransactionId};

use crate::support::disks::{Disks, open};
use crate::support::mini::{Machine, Mini, ready, settings};
use crate::support::{Node, add, amount, eventually, params, text};

/// Copies a folder, as `cp -r` does, in the place of the one that is there.
pub(crate) fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

fn roll_back(disks: &Disks, copied: &Path, node: u32) {
    copy(copied, &disks.path(node));
}

/// Restores a folder like an image of the whole disk: nothing shows that the files were replaced.
pub(crate) fn roll_back_unseen(disks: &Disks, copied: &Path, node: u32) {
    roll_back(disks, copied, node);
    fs::remove_file(disks.path(node).join("log/seen")).unwrap();
}

fn add_some(node: &Node, name: &str) {
    let mut con = node.db.connect().unwrap();
    (0..4).for_each(|_| add(&mut con, name, 1).unwrap());
}

fn all_have(nodes: &[Node], name: &str) {
    let all = || nodes.iter().all(|node| amount(&node.db, name) == Some(4));
    eventually("all have what was acknowledged", all);
}

/// Runs a cluster of `count` nodes, copies the last node's folder, then runs the nodes in `later`.
fn ran(count: u32, later: &[u32]) -> (Disks, std::path::PathBuf) {
    let disks = Disks::new(count as usize);
    let all: Vec<u32> = (0..count).collect();
    let nodes = disks.open_all(&all);
    add_some(&nodes[0], "early");
    all_have(&nodes, "early");
    nodes.into_iter().for_each(Node::kill);
    let copied = disks.folder.path().join("copied");
    copy(&disks.path(count - 1), &copied);
    let nodes = disks.open_all(later);
    add_some(&nodes[0], "late");
    all_have(&nodes, "late");
    nodes.into_iter().for_each(Node::kill);
    (disks, copied)
}

#[test]
fn a_node_that_was_rolled_back_waits_for_nodes_that_may_know_more() {
    let (disks, copied) = ran(3, &[1, 2]);
    roll_back(&disks, &copied, 2);
    // Node 0 was away: these two cannot know which commits were acknowledged.
    let open = |id: u32| {
        let params = params(&disks.addresses, &[1; 3], id).with_connect(1_500, 50);
        open(&disks.path(id), params).map(|node| node.id)
    };
    let opened = thread::scope(|scope| {
        let other = scope.spawn(|| open(0));
        [open(2), other.join().unwrap()]
    });
    let [error, other] = opened.map(Result::unwrap_err);
    assert!(matches!(other, OpenError::Timeout { .. }), "{other}");
    assert!(error.to_string().contains("restored from an old copy"), "{error}");
    let nodes = disks.open_all(&[0, 1, 2]);
    all_have(&nodes, "late");
    add_some(&nodes[2], "afterwards");
    all_have(&nodes, "afterwards");
}

#[test]
fn a_node_that_was_rolled_back_takes_the_state_of_the_others() {
    for roll_back in [roll_back, roll_back_unseen] {
        let (disks, copied) = ran(3, &[0, 1, 2]);
        roll_back(&disks, &copied, 2);
        let mut nodes = disks.open_all(&[0, 1, 2]);
        all_have(&nodes, "late");
        // It counts again.
        nodes.remove(0).kill();
        add_some(&nodes[1], "afterwards");
        nodes.into_iter().for_each(Node::kill);
        all_have(&disks.open_all(&[0, 2]), "afterwards");
    }
}

#[test]
fn one_of_two_nodes_that_was_rolled_back_catches_up() {
    for roll_back in [roll_back, roll_back_unseen] {
        let (disks, copied) = ran(2, &[0, 1]);
        roll_back(&disks, &copied, 1);
        let nodes = disks.open_all(&[0, 1]);
        all_have(&nodes, "late");
        add_some(&nodes[1], "afterwards");
        all_have(&nodes, "afterwards");
    }
}

#[test]
fn a_cluster_whose_folders_were_all_copied_goes_on() {
    let (disks, _) = ran(3, &[0, 1, 2]);
    for node in 0..3 {
        let moved = disks.folder.path().join("moved");
        copy(&disks.path(node), &moved);
        copy(&moved, &disks.path(node));
    }
    let nodes = disks.open_all(&[0, 1, 2]);
    all_have(&nodes, "late");
    add_some(&nodes[1], "afterwards");
    all_have(&nodes, "afterwards");
}

#[test]
fn a_copied_folder_of_any_rank_can_be_all_that_is_left() {
    for ranks in [[1, 1], [3, 1]] {
        let disks = Disks::new(2);
        let open = |id| open(&disks.path(id), params(&disks.addresses, &ranks, id)).unwrap();
        let nodes = thread::scope(|scope| {
            let other = scope.spawn(|| open(1));
            vec![open(0), other.join().unwrap()]
        });
        add_some(&nodes[0], "kept");
        nodes.into_iter().for_each(Node::kill);
        let moved = disks.folder.path().join("moved");
        copy(&disks.path(0), &moved);
        copy(&moved, &disks.path(0));
        let node = thread::scope(|scope| {
            let opening = scope.spawn(|| open(0));
            eventually("an operator forms the cluster again", || {
                let asked = AdminClient::connect(&disks.addresses[0], Duration::from_secs(5))
                    .and_then(|mut client| client.request(&AdminRequest::Recover));
                matches!(asked, Ok(AdminAnswer::Recovered(_)))
            });
            opening.join().unwrap()
        });
        assert_eq!(amount(&node.db, "kept"), Some(4));
        add_some(&node, "afterwards");
        node.kill();
    }
}

/// The node's old list of members names an incarnation of the other node that is gone.
#[test]
fn a_node_that_was_rolled_back_asks_the_current_incarnations() {
    let (disks, ranks) = (Disks::new(2), [2, 1]);
    let open = |id| open(&disks.path(id), params(&disks.addresses, &ranks, id)).unwrap();
    let open_both = || {
        thread::scope(|scope| {
            let other = scope.spawn(|| open(1));
            vec![open(0), other.join().unwrap()]
        })
    };
    open_both().into_iter().for_each(Node::kill);
    let copied = disks.folder.path().join("copied");
    copy(&disks.path(0), &copied);
    fs::remove_dir_all(disks.path(1)).unwrap();
    let nodes = open_both();
    add_some(&nodes[0], "late");
    all_have(&nodes, "late");
    nodes.into_iter().for_each(Node::kill);
    roll_back(&disks, &copied, 0);
    let nodes = open_both();
    all_have(&nodes, "late");
    add_some(&nodes[0], "afterwards");
    all_have(&nodes, "afterwards");
}

/// Nodes 1 and 2 lost their disks once, and got others. Then the old ones come back, first that of
/// node 2, and the one of node 1 remembers that it had more.
#[test]
fn a_cluster_does_not_stop_for_the_memory_of_an_old_disk() {
    let disks = Disks::new(3);
    let run = || disks.open_all(&[0, 1, 2]).into_iter().for_each(Node::kill);
    let [first, second] = [1, 2].map(|id| disks.folder.path().join(format!("old {id}")));
    run();
    copy(&disks.path(2), &second);
    run();
    copy(&disks.path(1), &first);
    for id in [1, 2] {
        fs::remove_dir_all(disks.path(id)).unwrap();
        run();
    }
    roll_back_unseen(&disks, &second, 2);
    let mut nodes = disks.open_all(&[0, 1, 2]);
    nodes.remove(1).kill();
    roll_back(&disks, &first, 1);
    nodes.push(disks.open(1).unwrap());
    add_some(&nodes[1], "afterwards");
    all_have(&nodes, "afterwards");
}

/// Commits `times` times, and returns the ids and log indexes.
fn commit(node: &Node, names: &str, times: usize) -> Vec<(TransactionId, Index)> {
    let mut con = node.db.connect().unwrap();
    let commit = |number| {
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let name = text(&format!("{names} {number}"));
        tx.insert_values("Counter", &[("name", name)]).unwrap();
        let committed = tx.commit().unwrap();
        (committed.id.unwrap(), committed.index)
    };
    (0..times).map(commit).collect()
}

#[test]
fn transactions_of_a_node_that_was_rolled_back_have_ids_of_their_own() {
    let disks = Disks::new(3);
    disks.open_all(&[0, 1, 2]).into_iter().for_each(Node::kill);
    let copied = disks.folder.path().join("copied");
    copy(&disks.path(2), &copied);
    let nodes = disks.open_all(&[0, 1, 2]);
    let lost = commit(&nodes[2], "before", 6);
    nodes.into_iter().for_each(Node::kill);
    for roll_back in [roll_back, roll_back_unseen] {
        roll_back(&disks, &copied, 2);
        let nodes = disks.open_all(&[0, 1, 2]);
        let own = commit(&nodes[2], &format!("after {:?}", nodes[2].db.visible_index()), 6);
        for (id, index) in &own {
            assert!(lost.iter().all(|(other, _)| other != id), "{id} is given twice");
            let outcome = nodes[2].db.outcome(*id).unwrap();
            assert!([Outcome::Committed(*index), Outcome::Forgotten].contains(&outcome));
        }
        for (id, index) in &lost {
            let outcome = nodes[2].db.outcome(*id).unwrap();
            assert!([Outcome::Committed(*index), Outcome::Forgotten].contains(&outcome));
        }
        nodes.into_iter().for_each(Node::kill);
    }
}

/// Three replicas that tell each other of their disks, with a leader.
fn peers() -> (Mini, Vec<Machine>) {
    let machines: Vec<Machine> = (0..3).map(|_| Machine::default()).collect();
    let mut mini = Mini::open(&[1; 3], &machines, true);
    meet(&mut mini, &ALL);
    mini.commit_when_ready("early");
    (mini, machines)
}

const ALL: [(usize, usize); 3] = [(0, 1), (0, 2), (1, 2)];

/// Connects these pairs, and again whenever one of their nodes asks for that, for three seconds.
fn meet(mini: &mut Mini, pairs: &[(usize, usize)]) {
    pairs.iter().for_each(|(a, b)| mini.meet(*a, *b));
    for _ in 0..3_000 {
        mini.run(1);
        for node in 0..mini.nodes.len() {
            if std::mem::take(&mut mini.nodes[node].wants_links) {
                let own = pairs.iter().filter(|(a, b)| node == *a || node == *b);
                own.for_each(|(a, b)| mini.meet(*a, *b));
            }
        }
    }
}

fn snapshot(machine: &Machine) -> Machine {
    let checkpoints = [0, 1].map(|which| machine.checkpoints[which].copy());
    Machine { log: machine.log.copy(), checkpoints }
}

/// Kills node 0 and starts it from this disk, without connections.
fn restart(mini: &mut Mini, machine: &Machine) {
    mini.nodes[0].storage = None;
    mini.reboot(settings(0, &[1; 3]), machine.open(true, 1));
}

/// Nodes 0 and 1 acknowledge a commit while node 2 is cut off.
fn commit_without_node_2(mini: &mut Mini) {
    mini.cut(0, 2);
    mini.cut(1, 2);
    mini.run(2_000);
    mini.commit(1, "late");
}

/// Nodes 0 and 2 lack that commit: they must wait for node 1, and then get it.
fn assert_the_commit_survives(mini: &mut Mini) {
    meet(mini, &[(0, 2)]);
    assert_eq!(mini.leader(), None, "a leader was elected that lacks an acknowledged commit");
    meet(mini, &ALL);
    mini.commit_when_ready("afterwards");
    assert!(mini.nodes.iter().all(|node| node.knows("late")));
}

#[test]
fn damage_to_the_file_seen_does_not_end_the_doubt_about_a_disk() {
    let (mut mini, machines) = peers();
    let copied = snapshot(&machines[0]);
    copied.log.copy_files();
    commit_without_node_2(&mut mini);
    restart(&mut mini, &copied);
    copied.log.edit(|files| *files.get_mut("seen").unwrap().last_mut().unwrap() ^= 1);
    restart(&mut mini, &copied);
    assert_the_commit_survives(&mut mini);
}

/// Node 0 is rolled back unseen, behind two runs that the others met. Both tell it so and answer
/// its questions. It is cleared when this returns, and has no connections.
fn cleared_after_a_rollback(is_disk_slow: bool) -> (Mini, Machine) {
    let (mut mini, machines) = peers();
    let copied = snapshot(&machines[0]);
    for _ in 0..2 {
        restart(&mut mini, &machines[0]);
        meet(&mut mini, &[(0, 1), (0, 2)]);
    }
    commit_without_node_2(&mut mini);
    restart(&mut mini, &copied);
    mini.nodes[0].stalled = is_disk_slow;
    for trust in [Trust::Suspect, Trust::Cleared] {
        [1, 2].into_iter().for_each(|other| mini.meet(0, other));
        mini.run_until("node 0 hears the others", |mini| mini.nodes[0].provenance.trust == trust);
    }
    [1, 2].into_iter().for_each(|other| mini.cut(0, other));
    mini.nodes[0].wants_links = false;
    (mini, copied)
}

#[test]
fn a_node_that_caught_up_counts_for_a_peer_that_did_not_see_it_catch_up() {
    let (mut mini, disk) = cleared_after_a_rollback(false);
    meet(&mut mini, &[(0, 1), (1, 2)]);
    mini.commit_when_ready("caught up");
    // Node 1 is lost, and node 0 is restarted.
    mini.cut(1, 2);
    restart(&mut mini, &disk);
    meet(&mut mini, &[(0, 2)]);
    assert!(mini.leader().is_some(), "two nodes of three have all that was committed");
    mini.commit(0, "afterwards");
    assert!(mini.nodes[0].knows("late"));
}

/// Node 0 catches up on a slow disk. Operators rely on a ready node, so it must not be suspect
/// again when it is restarted.
#[test]
fn a_node_that_was_rolled_back_counts_from_the_moment_it_is_ready() {
    let (mut mini, disk) = cleared_after_a_rollback(false);
    mini.nodes[0].stalled = true;
    meet(&mut mini, &ALL);
    for round in 0.. {
        mini.run(100);
        if ready(&mini, 0) {
            break;
        }
        assert!(round < 10, "not ready: {:?}", mini.nodes[0].replica.status().waiting_for);
        mini.store(0);
    }
    // Node 1 is lost, and node 0 is restarted.
    ALL.into_iter().for_each(|(a, b)| mini.cut(a, b));
    restart(&mut mini, &disk);
    meet(&mut mini, &[(0, 2)]);
    mini.commit(0, "afterwards");
    assert!(mini.nodes[0].knows("late"));
}

#[test]
fn peers_doubt_a_node_that_was_killed_before_it_stored_its_own_doubt() {
    let (mut mini, disk) = cleared_after_a_rollback(true);
    meet(&mut mini, &[(0, 2)]);
    restart(&mut mini, &disk);
    assert_the_commit_survives(&mut mini);
}

/// The others meet node 0 with an empty disk; they have no leader that could take it in.
fn come_with_an_empty_disk(mini: &mut Mini, incarnation: u128) {
    let identity = Identity::new(0, incarnation);
    let empty = Machine::default().open(true, 1);
    mini.reboot(ReplicaSettings { identity, ..settings(0, &[1; 3]) }, empty);
    meet(mini, &[(0, 1), (0, 2)]);
}

fn restart_node_2(mini: &mut Mini, machine: &Machine) {
    mini.nodes[2].storage = None;
    mini.reboot(settings(2, &[1; 3]), machine.open(true, 1));
}

#[test]
fn a_node_is_doubted_when_its_old_disk_takes_the_place_of_a_new_one() {
    let (mut mini, machines) = peers();
    let copied = snapshot(&machines[0]);
    commit_without_node_2(&mut mini);
    come_with_an_empty_disk(&mut mini, 777);
    restart(&mut mini, &copied);
    assert_the_commit_survives(&mut mini);
}

#[test]
fn the_doubt_about_an_old_disk_outlasts_a_second_new_one_and_a_restart_of_the_peer() {
    let (mut mini, machines) = peers();
    let copied = snapshot(&machines[0]);
    commit_without_node_2(&mut mini);
    come_with_an_empty_disk(&mut mini, 777);
    come_with_an_empty_disk(&mut mini, 778);
    restart_node_2(&mut mini, &machines[2]);
    restart(&mut mini, &copied);
    assert_the_commit_survives(&mut mini);
}

#[test]
fn an_old_disk_is_doubted_though_it_had_caught_up_before_it_was_swapped() {
    let (mut mini, machines) = peers();
    mini.cut(1, 2);
    come_with_an_empty_disk(&mut mini, 777);
    restart(&mut mini, &machines[0]);
    meet(&mut mini, &[(0, 1), (0, 2)]);
    assert_eq!(mini.nodes[0].provenance.trust, Trust::Cleared);
    meet(&mut mini, &ALL);
    mini.commit_when_ready("caught up");
    meet(&mut mini, &[]);
    let copied = snapshot(&machines[0]);
    commit_without_node_2(&mut mini);
    come_with_an_empty_disk(&mut mini, 778);
    restart(&mut mini, &copied);
    assert_the_commit_survives(&mut mini);
}

#[test]
fn an_old_disk_is_doubted_by_a_peer_that_met_the_new_one_before_its_upgrade() {
    let (mut mini, machines) = peers();
    let copied = snapshot(&machines[0]);
    commit_without_node_2(&mut mini);
    // Earlier releases stored only the record of the new incarnation.
    let Identity { node, incarnation } = Identity::new(0, 777);
    let new = Seen { incarnation, run: 0, tag: 0, held: EntryIndex(0), is_older: false };
    let incarnation = mini.nodes[2].identity.incarnation;
    let memory = Memory { incarnation, seen: [(node, new)].into(), ..Memory::default() };
    mini.nodes[2].storage.as_mut().unwrap().remember(memory);
    restart_node_2(&mut mini, &machines[2]);
    restart(&mut mini, &copied);
    assert_the_commit_survives(&mut mini);
}

#[test]
fn an_old_disk_that_caught_up_counts_for_a_peer_that_remembers_only_the_new_one() {
    let (mut mini, machines) = peers();
    commit_without_node_2(&mut mini);
    come_with_an_empty_disk(&mut mini, 777);
    machines[2].log.limit_files(Some(0)); // `seen` stays as it is now
    restart(&mut mini, &machines[0]);
    meet(&mut mini, &[(0, 1), (0, 2)]);
    assert_eq!(mini.nodes[0].provenance.trust, Trust::Cleared);
    meet(&mut mini, &ALL);
    mini.commit_when_ready("caught up");
    // Node 1 is lost, and the others are restarted.
    machines[2].log.heal();
    restart_node_2(&mut mini, &machines[2]);
    restart(&mut mini, &machines[0]);
    meet(&mut mini, &[(0, 2)]);
    assert!(mini.leader().is_some(), "two nodes of three have all that was committed");
    mini.commit(0, "afterwards");
}

/// Node 2 is a quorum by itself.
const RANKS: [u32; 3] = [1, 1, 3];

/// Kills a node of a cluster with [`RANKS`], and starts it from this disk, without connections.
fn start_from(mini: &mut Mini, node: usize, machine: &Machine) {
    mini.nodes[node].storage = None;
    let identity = Identity::new(node as u32, 777); // a disk with a past has its own
    let settings = ReplicaSettings { identity, ..settings(node as u32, &RANKS) };
    mini.reboot(settings, machine.open(true, 1));
}

/// Node 0 is rebuilt while node 1 is away. With `by_image`, the log then no longer reaches node 1.
fn rebuilt_without_node_1(by_image: bool) -> (Mini, Vec<Machine>) {
    let mut machines: Vec<Machine> = (0..3).map(|_| Machine::default()).collect();
    let mut mini = Mini::open_with(&RANKS, &machines, true, |own| own.log_keep_bytes = 10_000);
    meet(&mut mini, &ALL);
    mini.commit_when_ready("early");
    mini.cut(1, 2);
    machines[0] = Machine::default();
    start_from(&mut mini, 0, &machines[0]);
    meet(&mut mini, &[(0, 2)]);
    if by_image {
        for number in 0..60 {
            mini.commit(2, &format!("{number} {}", "x".repeat(500)));
        }
    }
    (mini, machines)
}

fn assert_node_1_trusts(mini: &mut Mini, node: usize, machine: &Machine) {
    start_from(mini, node, machine);
    meet(mini, &[(node, 1)]);
    assert_eq!(mini.nodes[node].provenance.trust, Trust::Plain, "a sound node was accused");
}

#[test]
fn a_node_that_was_rebuilt_is_not_doubted_by_a_peer_that_was_away() {
    for by_image in [false, true] {
        let (mut mini, machines) = rebuilt_without_node_1(by_image);
        meet(&mut mini, &[(1, 2)]);
        mini.commit_when_ready("rebuilt");
        assert_node_1_trusts(&mut mini, 0, &machines[0]);
    }
}

/// Node 1 hears of the rebuilt node while it can write to its files, but cannot replace `seen`.
fn assert_trust_after_a_full_disk(by_image: bool) {
    let (mut mini, machines) = rebuilt_without_node_1(by_image);
    mini.meet(1, 2);
    machines[1].log.limit_files(Some(0));
    mini.run(1_000);
    assert_eq!(mini.nodes[1].replica.counters().images_installed, u64::from(by_image));
    machines[1].log.heal();
    start_from(&mut mini, 1, &machines[1]);
    let config = mini.nodes[1].replica.core().unwrap().config();
    assert_eq!(config.rank_of(mini.nodes[0].identity), 1, "the new voter was not stored");
    assert_node_1_trusts(&mut mini, 0, &machines[0]);
}

#[test]
fn a_peer_with_a_full_disk_trusts_a_new_voter_that_it_knows_from_an_entry() {
    assert_trust_after_a_full_disk(false);
}

#[test]
fn a_peer_with_a_full_disk_trusts_a_new_voter_that_it_knows_from_an_image() {
    assert_trust_after_a_full_disk(true);
}

#[test]
fn a_peer_that_had_only_promised_trusts_a_first_voter_that_it_has_not_met() {
    let machines: Vec<Machine> = (0..3).map(|_| Machine::default()).collect();
    let mut mini = Mini::open(&RANKS, &machines, true);
    mini.hold(|_, _, message| matches!(message, PeerMessage::Promised { .. }));
    meet(&mut mini, &ALL);
    start_from(&mut mini, 1, &machines[1]);
    mini.meet(1, 2);
    // The cluster forms with another incarnation of node 2, which node 1 does not meet.
    let new = Machine::default();
    start_from(&mut mini, 2, &new);
    mini.release();
    meet(&mut mini, &[(0, 1), (0, 2)]);
    assert!(mini.nodes[1].replica.core().is_some(), "node 1 is no member");
    assert_node_1_trusts(&mut mini, 2, &new);
}
