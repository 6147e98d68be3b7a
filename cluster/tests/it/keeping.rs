//! Replicas on disks that forget and fail, and clusters that end in every way and begin again.

mod broken_links;
mod ends;
mod forming;
mod full_disks;
mod hung_disks;
mod long_logs;
mod old_log;
mod pairs;
mod reopening;
mod seeded;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::mini::{Machine, Mini, ready, settings};
use quorate_cluster::replica::{Input, PeerMessage, Persist, Request};
use quorate_cluster::storage::{Past, Storage};
use quorate_cluster::{AdminAnswer, AdminRequest};
use quorate_consensus::{Identity, NodeId};
use quorate_engine::TransactionId;
use quorate_kit::Random;

fn machines(count: usize) -> Vec<Machine> {
    (0..count).map(|_| Machine::default()).collect()
}

fn formed(ranks: &[u32], machines: &[Machine], is_sync: bool) -> Mini {
    let mut mini = Mini::open(ranks, machines, is_sync);
    mini.link_all();
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.run(500);
    mini
}

fn has_leader_within(mini: &mut Mini, ms: u64) -> bool {
    (0..ms).any(|_| {
        mini.run(1);
        mini.leader().is_some()
    })
}

/// Connects these nodes, and again whenever one asks for that or has a new identity, until all of
/// them are ready.
fn is_ready_within(mini: &mut Mini, nodes: &[usize], ms: u64) -> bool {
    let mut known = vec![None; mini.nodes.len()];
    (0..ms).any(|_| {
        mini.settle();
        for &node in nodes {
            let identity = Some(mini.nodes[node].identity);
            let is_new = std::mem::replace(&mut known[node], identity) != identity;
            if std::mem::take(&mut mini.nodes[node].wants_links) || is_new {
                let others = nodes.iter().filter(|other| **other != node);
                others.for_each(|other| mini.meet(node, *other));
            }
        }
        mini.run(1);
        nodes.iter().all(|node| ready(mini, *node))
    })
}

fn write_checkpoint(mini: &mut Mini, node: usize) {
    mini.step(node, Input::Checkpoint);
    let Some(checkpoint) = mini.nodes[node].checkpoints.pop() else { return };
    let storage = mini.nodes[node].storage.as_mut().unwrap();
    if let Some(mut writer) = storage.checkpoint_writer(checkpoint).unwrap() {
        writer.write().unwrap();
        storage.checkpoint_written(writer).unwrap();
    }
}

/// Async, a power cut, and the next start says Sync: the node lacks acknowledged entries.
#[test]
fn a_power_cut_in_async_mode_is_not_forgotten_by_a_change_to_sync() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, false);
    mini.nodes.iter_mut().for_each(|node| node.storage.as_mut().unwrap().sync().unwrap());
    // Node 2 is away; 0 and 1 acknowledge.
    mini.cut(0, 2);
    mini.cut(1, 2);
    mini.run(2_000);
    mini.commit(0, "acknowledged");
    // One machine loses power, and is opened with another mode.
    let lost = disks[1].log.copy_cut();
    let machine = Machine { log: lost, checkpoints: disks[1].checkpoints.clone() };
    let storage = machine.open(true, 2);
    let is_same = matches!(storage.past(), Past::Same { .. });
    let mut own = settings(1, &[1, 1, 1]);
    own.identity = Identity::new(1, 777);
    mini.reboot(own, storage);
    assert!(!is_same, "it lacks promised entries");
    // Node 0 is away now.
    mini.link(1, 2);
    assert!(!has_leader_within(&mut mini, 10_000), "neither has the acknowledged commit");
}

/// The question was sent on an earlier connection, by a peer that is no longer suspect.
#[test]
fn a_late_question_about_a_disk_does_not_keep_a_new_node_from_its_leader() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    let leader = mini.leader().unwrap();
    let (node, from) = ((leader + 1) % 3, mini.nodes[leader].identity);
    let mut own = settings(node as u32, &[1, 1, 1]);
    own.identity = Identity::new(node as u32, 777);
    mini.reboot(own, Machine::default().open(true, 1));
    mini.meet(node, leader);
    mini.step(node, Input::Receive { from, message: PeerMessage::AskDisk });
    mini.run(100);
    assert!(mini.nodes[node].wants_links);
    assert!(is_ready_within(&mut mini, &[0, 1, 2], 10_000));
}

/// A leader is cut off with entries that no other node gets, until the others elect a new leader.
fn depose(mini: &mut Mini) -> (usize, Vec<usize>) {
    let old = mini.leader().unwrap();
    let others: Vec<usize> = (0..3).filter(|node| *node != old).collect();
    mini.hold(move |from, _, _| from == old);
    for number in 0..30 {
        mini.submit(old, &format!("stale {number}"));
        mini.run(2);
    }
    others.iter().for_each(|other| mini.cut(old, *other));
    mini.release();
    mini.run_until("another leader", |mini| mini.leader().is_some_and(|leader| leader != old));
    (old, others)
}

/// The write of a new term still waits for the returned node's disk, and an image makes it void.
fn overtaken_by_an_image(disks: &[Machine]) -> (Mini, usize) {
    let mut mini = Mini::open_with(&[1, 1, 1], disks, true, |own| own.log_keep_bytes = 1);
    mini.link_all();
    mini.commit_when_ready("early");
    let (old, others) = depose(&mut mini);
    for number in 0..50 {
        mini.commit(others[0], &format!("new {number}"));
    }
    mini.nodes[old].stalled = true;
    mini.hold(|_, _, message| matches!(message, PeerMessage::Image(_)));
    others.iter().for_each(|other| mini.link(old, *other));
    mini.run_until("a term", |mini| mini.nodes[old].queue.iter().any(|it| it.hard.is_some()));
    mini.release();
    let has_image = |mini: &Mini| mini.nodes[old].queue.iter().any(|it| it.beginning.is_some());
    mini.run_until("an image", has_image);
    (mini, old)
}

#[test]
fn a_term_is_stored_although_an_image_overtakes_it() {
    let disks = machines(3);
    let (mut mini, node) = overtaken_by_an_image(&disks);
    let image = mini.nodes[node].queue.iter().rfind(|it| it.beginning.is_some()).unwrap();
    assert_eq!(image.hard, Some(mini.nodes[node].replica.core().unwrap().hard_state()));
    mini.nodes[node].stalled = false;
    mini.commit_when_ready("late");
}

#[test]
fn a_term_that_an_earlier_release_lost_to_an_image_is_stored_at_the_next_start() {
    let disks = machines(3);
    let (mut mini, node) = overtaken_by_an_image(&disks);
    mini.nodes[node].queue.iter_mut().for_each(|persist| persist.hard = None);
    mini.store(node);
    mini.nodes[node].storage = None;
    mini.reboot(settings(node as u32, &[1, 1, 1]), disks[node].open(true, 1));
    assert!(is_ready_within(&mut mini, &[0, 1, 2], 10_000));
    mini.commit((node + 1) % 3, "late");
    // The storage asserts that it has the term of each entry.
    mini.run_until("it has the entry", |mini| mini.nodes[node].knows("late"));
}

/// A checkpoint of applied entries is on disk before the entries are: the stale tail that they
/// replace is read behind it.
#[test]
fn a_checkpoint_does_not_go_on_with_a_stale_tail() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    let (old, others) = depose(&mut mini);
    mini.commit(others[0], "new");
    // It is back, and its disk is slow, or full. It applies entries that only the others have
    // stored.
    mini.nodes[old].stalled = true;
    others.iter().for_each(|other| mini.link(old, *other));
    mini.run(300);
    assert!(mini.nodes[old].knows("new"));
    // The log writer's checkpoint thread is faster than its sync.
    mini.step(old, Input::Checkpoint);
    let checkpoint = mini.nodes[old].checkpoints.pop().unwrap();
    let storage = mini.nodes[old].storage.as_mut().unwrap();
    let mut writer = storage.checkpoint_writer(checkpoint).unwrap().unwrap();
    writer.write().unwrap();
    // The process is killed.
    mini.nodes[old].storage = None;
    let storage = disks[old].open(true, 1);
    mini.reboot(settings(old as u32, &[1, 1, 1]), storage);
    others.iter().for_each(|other| mini.link(old, *other));
    mini.run(1_000);
    assert!(mini.nodes[old].knows("new"));
}

/// As above, with a disk that is not waited for: the checkpoint is synced, the log is not yet.
#[test]
fn a_power_cut_in_async_mode_leaves_no_stale_tail_behind_a_checkpoint() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, false);
    let (old, others) = depose(&mut mini);
    mini.nodes[old].storage.as_mut().unwrap().sync().unwrap(); // a second has passed
    mini.run(6_000); // the callers of the stale commits are told that they are in doubt
    mini.commit(others[0], "new");
    others.iter().for_each(|other| mini.link(old, *other));
    mini.run(300);
    assert!(mini.nodes[old].knows("new"));
    write_checkpoint(&mut mini, old);
    // The machine loses its power before the next sync.
    let log = disks[old].log.copy_cut();
    let machine = Machine { log, checkpoints: disks[old].checkpoints.clone() };
    let storage = machine.open(false, 2);
    let mut own = settings(old as u32, &[1, 1, 1]);
    own.identity = Identity::new(old as u32, 777);
    mini.reboot(own, storage);
    assert!(mini.nodes[old].knows("new"));
}

/// The leader's disk is full; the two others are healthy.
#[test]
fn a_leader_with_a_full_disk_does_not_stop_the_cluster() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    let leader = mini.leader().unwrap();
    let other = (leader + 1) % 3;
    mini.nodes[leader].stalled = true;
    for second in 0..60 {
        let id = mini.submit(other, &format!("fact {second}"));
        mini.run(1_000);
        if mini.nodes[other].completed.get(&id).is_some_and(Result::is_ok) {
            return;
        }
    }
    let leads = mini.leader();
    panic!("no commit in a minute; {leads:?} leads, as {leader} did");
}

/// The log's disk is full while a checkpoint is written. That makes room in the log's own files.
#[test]
fn a_full_log_goes_on_when_a_checkpoint_has_made_room() {
    let disks = machines(1);
    let mut mini = formed(&[1], &disks, true);
    mini.nodes[0].stalled = true; // the test itself calls `store`
    let mut number = 0;
    let mut commit_some = |mini: &mut Mini| {
        number += 1;
        mini.submit(0, &format!("fact {number}"));
        mini.run(1);
        mini.store(0)
    };
    let checkpoint = |mini: &mut Mini| {
        mini.step(0, Input::Checkpoint);
        let checkpoint = mini.nodes[0].checkpoints.pop().unwrap();
        let storage = mini.nodes[0].storage.as_mut().unwrap();
        let mut writer = storage.checkpoint_writer(checkpoint).unwrap().unwrap();
        writer.write().unwrap();
        storage.checkpoint_written(writer).unwrap();
    };
    (0..20).for_each(|_| assert!(commit_some(&mut mini)));
    disks[0].log.limit_files(Some(0)); // no new ones: the disk is full
    while commit_some(&mut mini) {}
    // Two checkpoints cover all that is in the log but its end.
    checkpoint(&mut mini);
    checkpoint(&mut mini);
    for _ in 0..100 {
        if mini.store(0) {
            return;
        }
    }
    panic!("all of the log is in both checkpoints, and none of its files is used again");
}

/// An operator forms the cluster again; the survivor is killed before that is on its disk.
#[test]
fn a_new_epoch_is_not_told_before_it_is_stored() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    mini.commit(0, "fact");
    mini.run(500);
    for (a, b) in [(0, 1), (0, 2), (1, 2)] {
        mini.cut(a, b);
    }
    mini.run(2_000);
    mini.nodes[0].stalled = true; // a checkpoint of all data is written: that takes time
    let token = mini.operate(0, AdminRequest::Recover);
    let told = mini.nodes[0].answers.get(&token).cloned();
    let is_told = matches!(mini.nodes[0].answers.get(&token), Some(AdminAnswer::Recovered(_)));
    // The others are there again after all, and hear of the new epoch from its member.
    mini.link(0, 1);
    mini.link(0, 2);
    mini.run(100);
    // The survivor is killed, and comes back with the old epoch from its disk.
    mini.nodes[0].storage = None;
    let storage = disks[0].open(true, 1);
    mini.reboot(settings(0, &[1, 1, 1]), storage);
    // The handshake informs the node in the older epoch.
    if let Some(AdminAnswer::Recovered(recovery)) = told {
        let epoch = recovery.epoch;
        mini.step(0, Input::NewerEpoch { node: NodeId(1), epoch });
    }
    mini.link_all();
    let has_leader = has_leader_within(&mut mini, 60_000);
    assert!(has_leader, "told {is_told}, and no node holds the epoch that the others wait for");
}

/// After a sync that failed in Async mode the system may drop the unwritten pages. The machine
/// stays up.
#[test]
fn a_failed_sync_in_async_mode_is_not_forgotten() {
    let disks = machines(1);
    let mut mini = formed(&[1], &disks, false);
    mini.nodes[0].storage.as_mut().unwrap().sync().unwrap();
    mini.commit(0, "acknowledged");
    disks[0].log.fail_sync();
    assert!(mini.nodes[0].storage.as_mut().unwrap().sync().is_err());
    mini.nodes[0].storage = None;
    // The pages were clean to the system, and it needed the memory.
    disks[0].log.lose_power(&mut Random::for_disk(1));
    let storage = disks[0].open(false, 1);
    assert!(!matches!(storage.past(), Past::Same { .. }), "{:?}", storage.past());
}

/// A node lost all it had, says so, and is started again.
#[test]
fn a_node_that_lost_everything_still_knows_it_at_the_next_start() {
    let disks = machines(1);
    let params = Machine::params(true, 1);
    let storage = Storage::open_damaged(disks[0].disks(), params).unwrap();
    assert_eq!(storage.past(), Past::Lost);
    drop(storage);
    assert_eq!(disks[0].open(true, 1).past(), Past::Lost);
}

/// A log was put aside, and the process ended before the checkpoint behind it was read.
#[test]
fn an_old_checkpoint_does_not_take_the_place_of_a_new_life() {
    let mut disks = machines(1);
    let mut mini = formed(&[1], &disks, true);
    for number in 0..50 {
        mini.commit(0, &format!("old {number}"));
    }
    for _ in 0..2 {
        mini.step(0, Input::Checkpoint);
        let checkpoint = mini.nodes[0].checkpoints.pop().unwrap();
        let storage = mini.nodes[0].storage.as_mut().unwrap();
        let mut writer = storage.checkpoint_writer(checkpoint).unwrap().unwrap();
        writer.write().unwrap();
        storage.checkpoint_written(writer).unwrap();
    }
    drop(mini);
    disks[0].log = Default::default(); // it was damaged, and is put aside
    let storage = Storage::open_damaged(disks[0].disks(), Machine::params(true, 1)).unwrap();
    drop(storage); // killed, or the port was taken
    let storage = disks[0].open(true, 1);
    let mut mini = Mini::open(&[1], &machines(1), true);
    let mut own = settings(0, &[1]);
    own.identity = Identity::new(0, 7_777);
    mini.reboot(own, storage);
    // The node is a new incarnation, and the one with all the rank is gone: an operator decides.
    mini.run(2_000);
    assert_eq!(mini.leader(), None);
    let token = mini.operate(0, AdminRequest::Recover);
    assert!(matches!(mini.nodes[0].answers.get(&token), Some(AdminAnswer::Recovered(_))));
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.commit(0, "new");
    drop(mini);
    let mut mini = Mini::open(&[1], &disks, true);
    let has_leader = has_leader_within(&mut mini, 10_000);
    let (old, new) = (mini.nodes[0].knows("old 1"), mini.nodes[0].knows("new"));
    assert!(has_leader && old && new, "all that was acknowledged");
}

/// A checkpoint was made, and before the disk gets to it an operator forms the cluster again.
#[test]
fn a_checkpoint_from_before_does_not_count_in_a_new_epoch() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    mini.commit(0, "fact");
    mini.run(500);
    for (a, b) in [(0, 1), (0, 2), (1, 2)] {
        mini.cut(a, b);
    }
    mini.run(2_000);
    mini.step(0, Input::Checkpoint);
    let checkpoint = mini.nodes[0].checkpoints.pop().unwrap();
    let token = mini.operate(0, AdminRequest::Recover);
    assert!(matches!(mini.nodes[0].answers.get(&token), Some(AdminAnswer::Recovered(_))));
    // Both were taken in one turn of the log writer: first the entries to store, then the
    // checkpoint.
    let storage = mini.nodes[0].storage.as_mut().unwrap();
    if let Some(mut writer) = storage.checkpoint_writer(checkpoint).unwrap() {
        writer.write().unwrap();
        storage.checkpoint_written(writer).unwrap();
    }
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.commit(0, "new");
    mini.run(100);
    mini.nodes[0].storage = None;
    let storage = disks[0].open(true, 1);
    mini.reboot(settings(0, &[1, 1, 1]), storage);
    mini.run(5_000);
    assert!(mini.nodes[0].knows("fact") && mini.nodes[0].knows("new"));
}

/// A leader's logged entries may still commit after it was killed and came back. Only the log can
/// decide their outcome then.
#[test]
fn a_restarted_leader_refuses_nothing_that_it_may_have_logged() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    let leader = mini.leader().unwrap();
    let term = mini.nodes[leader].replica.core().unwrap().term();
    let origin = (leader + 1) % 3;
    mini.commit(origin, "fact");
    let id = TransactionId { origin: 5, sequence: 1 };
    mini.nodes[leader].storage = None;
    let storage = disks[leader].open(true, 1);
    mini.reboot(settings(leader as u32, &[1, 1, 1]), storage);
    mini.link(leader, origin);
    let refusals = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&refusals);
    mini.hold(move |from, _, message| {
        let is_refusal = from == leader && matches!(message, PeerMessage::Refused { .. });
        counted.fetch_add(usize::from(is_refusal), Ordering::Relaxed);
        false
    });
    let (from, request) = (mini.nodes[origin].identity, Request::Fence(id));
    let message = PeerMessage::Submit { term, id, copy: 1, request };
    mini.step(leader, Input::Receive { from, message });
    mini.run(10);
    assert_eq!(refusals.load(Ordering::Relaxed), 0);
}

/// A survivor's disk is full, and an operator forms the cluster again.
#[test]
fn entries_that_found_no_room_do_not_hold_up_a_new_epoch() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    mini.nodes[0].stalled = true; // the test itself calls `store`
    disks[0].log.limit_files(Some(0));
    while mini.store(0) {
        let origin = mini.leader().unwrap_or(1);
        mini.submit(origin, &format!("at {}", mini.now()));
        mini.run(2);
    }
    (1..3).for_each(|other| mini.cut(0, other));
    mini.run(2_000);
    let token = mini.operate(0, AdminRequest::Recover);
    assert!(matches!(mini.nodes[0].answers.get(&token), Some(AdminAnswer::Recovered(_))));
    assert!(mini.nodes[0].queue.iter().all(|persist| persist.beginning.is_none()), "it is stored");
}

#[test]
fn entries_that_a_lost_write_had_replaced_do_not_count_as_committed() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    let (old, others) = depose(&mut mini);
    // After a restart it submits nothing again, so the replacement stays its last write.
    mini.nodes[old].storage = None;
    mini.reboot(settings(old as u32, &[1, 1, 1]), disks[old].open(true, 1));
    others.iter().for_each(|other| mini.link(old, *other));
    mini.run(1_000);
    // An empty write takes the news of the commit to the disk.
    let mut storage = mini.nodes[old].storage.take().unwrap();
    let commit = mini.nodes[old].replica.core().unwrap().commit();
    let (beginning, hard, promiser, entries) = (None, None, None, Vec::new());
    let news = Persist { sequence: 0, must_wait: true, beginning, hard, entries, commit, promiser };
    storage.store(&mut [news].into()).unwrap();
    storage.mark().unwrap();
    drop(storage);
    disks[old].log.damage_end(1, &mut Random::for_disk(0)).unwrap();
    mini.reboot(settings(old as u32, &[1, 1, 1]), disks[old].open(true, 1));
    mini.run(10);
    assert!(!mini.nodes[old].knows("stale 0"));
}

#[test]
fn a_lost_write_that_replaced_nothing_leaves_the_commit_index_alone() {
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    for name in ["kept", "carries the news of that commit"] {
        mini.commit(mini.leader().unwrap(), name);
    }
    // The last write of the others is then the first entry of a new term.
    let node = depose(&mut mini).1[0];
    mini.nodes[node].storage.take().unwrap().mark().unwrap();
    (0..3).filter(|other| *other != node).for_each(|other| mini.cut(node, other));
    disks[node].log.damage_end(1, &mut Random::for_disk(0)).unwrap();
    mini.reboot(settings(node as u32, &[1, 1, 1]), disks[node].open(true, 1));
    mini.run(10);
    assert!(mini.nodes[node].knows("kept"));
}
