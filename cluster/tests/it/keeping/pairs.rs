//! Pairs with damaged disks and old copies: who waits, why, and where `recover` is accepted.

use quorate_cluster::replica::{Input, ReplicaSettings};
use quorate_cluster::storage::{Past, Storage};
use quorate_cluster::{AdminAnswer, AdminError, AdminRequest};
use quorate_consensus::{Identity, NodeId, Role};
use quorate_kit::Random;
use quorate_kit::disk::Simulated;

use super::{has_leader_within, is_ready_within, machines, write_checkpoint};
use crate::support::mini::{Machine, Mini, forced, set_rank, settings};

fn is_covered(mini: &Mini) -> bool {
    mini.nodes.iter().all(|it| it.replica.status().arbiter.is_some_and(|it| it.is_ready))
}

fn pair() -> (Mini, Vec<Machine>) {
    let disks = machines(2);
    let mut mini = Mini::open(&[1, 1], &disks, true);
    mini.nodes.iter_mut().for_each(|node| node.replica.set_arbiter(true));
    assert!(is_ready_within(&mut mini, &[0, 1], 10_000));
    mini.run_until("the pair registers", is_covered);
    mini.commit_when_ready("on both");
    (mini, disks)
}

/// Node 1 claims nothing, and reaches nobody.
fn lose_peer(mini: &mut Mini) {
    mini.nodes[1].replica.set_arbiter(false);
    mini.cut(0, 1);
}

/// Node 0 runs by itself, and has made a commit.
fn survivor() -> (Mini, Vec<Machine>) {
    let (mut mini, disks) = pair();
    lose_peer(&mut mini);
    mini.run_until("node 0 continues", |mini| mini.leader() == Some(0));
    mini.commit(0, "alone");
    (mini, disks)
}

/// Starts node 0 again, with its arbiter.
fn restart(mini: &mut Mini, storage: Storage, accept_loss_after_ms: u64) {
    let identity = Identity::new(0, 777 + u128::from(mini.now()));
    let own = ReplicaSettings { identity, accept_loss_after_ms, ..settings(0, &[1, 1]) };
    mini.reboot(own, storage);
    mini.nodes[0].replica.set_arbiter(true);
}

fn tear(machine: &Machine) {
    machine.log.damage_end(1, &mut Random::for_disk(0)).unwrap();
}

/// Puts a damaged log aside, as `Database::open` does.
fn open_damaged(machine: &mut Machine) -> Storage {
    let (aside, params) = (machine.disks().log, Machine::params(true, 1));
    machine.log = Simulated::default();
    let _ = Storage::open_damaged(machine.disks(), params).unwrap().keep_intact(aside);
    machine.open(true, 1)
}

fn copy(machine: &Machine) -> Machine {
    Machine {
        log: machine.log.copy(),
        checkpoints: machine.checkpoints.each_ref().map(Simulated::copy),
    }
}

#[track_caller]
fn assert_waits(mini: &Mini, words: &str) {
    let status = mini.nodes[0].replica.status();
    let says_so = status.waiting_for.iter().any(|(_, why)| why.contains(words));
    assert!(!status.ready && says_so, "{:?}", status.waiting_for);
}

fn leads_within(mini: &mut Mini, ms: u64) -> bool {
    (0..ms).any(|_| {
        mini.run(1);
        mini.leader() == Some(0)
    })
}

#[track_caller]
fn assert_refused(mini: &mut Mini, node: usize, words: &str) {
    let answer = mini.operate_now(node, AdminRequest::Recover);
    let AdminAnswer::Refused(AdminError::Invalid { what }) = answer else { panic!("{answer:?}") };
    assert!(what.contains(words), "{what}");
}

#[track_caller]
fn recover(mini: &mut Mini, node: usize, request: AdminRequest) -> String {
    let answer = mini.operate_now(node, request);
    let AdminAnswer::Recovered(recovery) = answer else { panic!("{answer:?}") };
    recovery.may_be_lost
}

#[test]
fn a_damaged_survivor_recovers_up_to_its_last_good_entry() {
    let (mut mini, mut disks) = survivor();
    mini.commit(0, "the last write");
    tear(&disks[0]);
    restart(&mut mini, open_damaged(&mut disks[0]), 0);
    assert!(!is_ready_within(&mut mini, &[0, 1], 1_000));
    assert_waits(&mini, "node 0 may have lost log entries. It cannot vote");
    assert_refused(&mut mini, 1, "Use `recover` on node 0");
    recover(&mut mini, 0, AdminRequest::Recover);
    let knows = ["on both", "alone", "the last write"].map(|fact| mini.nodes[0].knows(fact));
    assert_eq!(knows, [true, true, false]);
}

#[test]
fn the_kept_entries_do_not_bar_the_older_checkpoint() {
    let (mut mini, mut disks) = survivor();
    write_checkpoint(&mut mini, 0);
    mini.commit(0, "between");
    let before = copy(&disks[0]);
    write_checkpoint(&mut mini, 0);
    mini.commit(0, "later");
    mini.commit(0, "the last write");
    tear(&disks[0]);
    drop(open_damaged(&mut disks[0]));
    disks[0].checkpoints = before.checkpoints; // the newer one is gone
    restart(&mut mini, disks[0].open(true, 1), 0);
    assert!(mini.nodes[0].knows("alone") && !mini.nodes[0].knows("later"));
}

#[test]
fn recover_at_a_node_without_its_log_is_refused_beside_its_peer_unless_it_is_forced() {
    let (mut mini, mut disks) = survivor();
    disks[0].log = Simulated::default();
    restart(&mut mini, open_damaged(&mut disks[0]), 0);
    assert!(!is_ready_within(&mut mini, &[0, 1], 1_000));
    assert_refused(&mut mini, 0, "node 1 has a newer log, so recovery could lose its commits");
    let lost = recover(&mut mini, 0, forced(AdminRequest::Recover));
    assert!(lost.contains("forced, although node 1 has a newer log"), "{lost}");
}

#[test]
fn a_forced_recovery_stops_a_winner_that_works() {
    let (mut mini, _disks) = survivor();
    mini.nodes[1].replica.set_arbiter(true);
    mini.run(1_000);
    assert_refused(&mut mini, 1, "has answered through the arbiter");
    recover(&mut mini, 1, forced(AdminRequest::Recover));
    mini.run(2_000);
    assert_waits(&mini, "`recover` has run on the other node");
}

#[test]
fn a_survivor_that_lost_unsynced_writes_is_told_to_recover() {
    let disks = machines(2);
    let mut mini = Mini::open(&[1, 1], &disks, false);
    mini.nodes.iter_mut().for_each(|node| node.replica.set_arbiter(true));
    assert!(is_ready_within(&mut mini, &[0, 1], 10_000));
    mini.run_until("the pair registers", is_covered);
    lose_peer(&mut mini);
    mini.run_until("node 0 continues", |mini| mini.leader() == Some(0));
    let storage = disks[0].open(false, 2); // after another boot
    assert_eq!(storage.past(), Past::Doubtful);
    restart(&mut mini, storage, 0);
    mini.run(1_000);
    assert_waits(&mini, "`quorate recover --from node-0:1`");
}

#[test]
fn a_node_that_may_lack_entries_says_so_and_continues_after_accept_loss_after() {
    for (is_copied, was_alone) in [(false, false), (true, false), (false, true)] {
        let (mut mini, disks) = if was_alone { survivor() } else { pair() };
        lose_peer(&mut mini);
        if is_copied {
            disks[0].log.copy_files()
        } else {
            tear(&disks[0])
        }
        restart(&mut mini, disks[0].open(true, 1), 3_000);
        assert!(!leads_within(&mut mini, 2_900));
        assert_waits(&mini, "node 0 may have lost log entries. Start node 1 with its own data");
        assert!(leads_within(&mut mini, 3_000), "{is_copied} {was_alone}");
    }
}

#[test]
fn accept_loss_after_does_not_run_while_the_other_node_has_won() {
    let (mut mini, disks) = pair();
    mini.nodes[0].replica.set_arbiter(false);
    mini.cut(0, 1);
    mini.run_until("node 1 continues", |mini| mini.leader() == Some(1));
    mini.nodes[0].storage.as_mut().unwrap().mark().unwrap();
    tear(&disks[0]);
    restart(&mut mini, disks[0].open(true, 1), 500);
    mini.run(3_000);
    assert_waits(&mini, "node 1 continued by itself");
    assert!(mini.nodes[0].replica.core().unwrap().bound().is_some());
}

/// Copies the survivor's disk once its peer is no member. The peer then returns for a commit.
fn outdated_copy(is_copied: bool) -> (Mini, Machine) {
    let (mut mini, disks) = survivor();
    let members = |mini: &Mini| mini.nodes[0].replica.core().unwrap().config().current.len();
    mini.run_until("the peer is no member", |mini| members(mini) == 1);
    mini.run(2_000);
    mini.nodes[0].storage.as_mut().unwrap().mark().unwrap();
    let old = copy(&disks[0]);
    if is_copied {
        old.log.copy_files();
    }
    mini.nodes[1].replica.set_arbiter(true);
    assert!(is_ready_within(&mut mini, &[0, 1], 10_000));
    mini.run_until("both vote again", is_covered);
    mini.commit_when_ready("after the copy");
    (mini, old)
}

#[test]
fn an_old_copy_of_a_survivor_waits_for_its_peer_although_it_has_won_again() {
    for is_copied in [true, false] {
        let (mut mini, old) = outdated_copy(is_copied);
        lose_peer(&mut mini);
        mini.run_until("node 0 continues", |mini| mini.leader() == Some(0) && !is_covered(mini));
        mini.run(500);
        restart(&mut mini, old.open(true, 1), 1_000);
        assert!(!has_leader_within(&mut mini, 5_000), "{is_copied}");
        assert_waits(&mini, "has newer commits than this node");
        assert!(is_ready_within(&mut mini, &[0, 1], 20_000), "{is_copied}");
        assert!(mini.nodes[0].knows("after the copy"));
    }
}

#[test]
fn an_old_copy_of_an_only_voter_hears_the_listed_nodes_before_it_leads() {
    for is_peer_running in [true, false] {
        let (mut mini, old) = outdated_copy(true);
        lose_peer(&mut mini);
        mini.reboot(settings(0, &[1, 1]), old.open(true, 1)); // without an arbiter
        assert!(!leads_within(&mut mini, 1_000));
        let running = if is_peer_running { &[0, 1][..] } else { &[0] };
        assert!(is_ready_within(&mut mini, running, 10_000));
        assert_eq!(mini.nodes[0].knows("after the copy"), is_peer_running);
    }
}

/// Ends the pair by `end`, and then starts node 0 from a snapshot of its whole disk from before.
fn restored_after(end: impl Fn(&mut Mini)) -> Mini {
    let (mut mini, disks) = pair();
    mini.nodes[0].storage.as_mut().unwrap().mark().unwrap();
    let old = copy(&disks[0]);
    end(&mut mini);
    mini.run(3_000);
    mini.cut(0, 1);
    restart(&mut mini, old.open(true, 1), 0);
    mini
}

#[test]
fn a_node_that_is_restored_to_before_the_end_of_its_pair_does_not_lead() {
    let ends: [fn(&mut Mini); 4] = [
        |mini| _ = mini.operate(1, set_rank(0, 0)),
        |mini| _ = mini.operate(1, set_rank(1, 2)),
        |mini| _ = mini.operate(1, AdminRequest::RemoveNode { node: NodeId(0) }),
        |mini| mini.step(0, Input::Detach),
    ];
    for (way, end) in ends.into_iter().enumerate() {
        let mut mini = restored_after(end);
        for _ in 0..5_000 {
            mini.run(1);
            assert_ne!(mini.nodes[0].replica.status().role, Role::Leader, "way {way}");
        }
        assert_waits(&mini, "the pair was ended");
        mini.commit(1, "after the end");
    }
}

#[test]
fn a_node_that_is_restored_to_before_the_end_of_its_pair_can_be_recovered() {
    let mut mini = restored_after(|mini| _ = mini.operate(1, set_rank(0, 0)));
    mini.run(2_000);
    assert_refused(&mut mini, 0, "has answered through the arbiter");
    mini.nodes[1].replica.set_arbiter(false); // it is lost
    recover(&mut mini, 0, AdminRequest::Recover);
    mini.run(2_000);
    mini.commit(0, "recovered");
    assert!(mini.nodes[0].knows("on both"));
}

#[test]
fn the_only_voter_of_an_ended_pair_restarts_and_can_begin_a_new_pair() {
    let (mut mini, disks) = pair();
    mini.operate_now(0, set_rank(1, 0));
    mini.run(3_000);
    let closed = mini.register.clone();
    mini.cut(0, 1);
    restart(&mut mini, disks[0].open(true, 1), 0);
    assert!(leads_within(&mut mini, 3_000));
    mini.commit(0, "by itself");
    mini.run(3_000);
    assert_eq!(mini.register, closed, "the record is closed only once");
    assert!(is_ready_within(&mut mini, &[0, 1], 10_000));
    mini.operate_now(0, set_rank(1, 1));
    mini.run_until("the pair registers again", is_covered);
    assert!(!String::from_utf8_lossy(&mini.register).contains("closed"));
    lose_peer(&mut mini);
    mini.run(3_000);
    mini.commit(0, "after the failover");
}
