//! A node whose own requests or entries make no progress, a slow leader, and a node after a pause.

use quorate_cluster::replica::PeerMessage;
use quorate_cluster::{AdminAnswer, AdminError, AdminRequest, Freshness, NodeId};

use crate::support::mini::{Mini, has_entries, others, ready};

/// Longer than a stall may last with the default election timeout, ms.
const STALLED_MS: u64 = 2_500;

/// Long enough for a figure of slowness, ms.
const MEASURED_MS: u64 = 9_000;

fn is_request(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Submit { .. } | PeerMessage::AskReceipt)
}

/// Runs with these times of an fsync, and returns the leader at the end.
fn run_with_disks(mini: &mut Mini, sync_ms: [u64; 3], ms: u64) -> usize {
    for _ in 0..ms / 500 {
        for (node, sync_ms) in mini.nodes.iter_mut().zip(sync_ms) {
            node.replica.note_syncs(1, sync_ms * 1_000);
        }
        mini.run(500);
    }
    mini.leader().unwrap()
}

fn only_slow(node: usize) -> [u64; 3] {
    [0, 1, 2].map(|it| if it == node { 500 } else { 2 })
}

#[test]
fn a_follower_whose_requests_reach_no_leader_is_not_ready() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let [ill, _] = others(mini.leader().unwrap());
    mini.hold(move |from, _, message| from == ill && is_request(message));
    mini.run(2 * STALLED_MS);
    assert!(ready(&mini, ill), "it is owed nothing");
    mini.submit(ill, "large");
    mini.run_until("it is stalled", |mini| mini.nodes[ill].replica.is_stalled());
    assert!(!ready(&mini, ill));
    mini.release();
    mini.run_until("it is ready again", |mini| ready(mini, ill));
}

#[test]
fn a_request_whose_bytes_keep_arriving_is_no_stall() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [far, _] = others(leader);
    let sender = mini.nodes[far].identity;
    mini.hold(|_, _, message| is_request(message));
    mini.submit(far, "large");
    for _ in 0..8 {
        mini.nodes[leader].replica.note_arriving(sender);
        mini.run(500);
        assert!(ready(&mini, far));
    }
}

#[test]
fn a_follower_that_gets_no_entries_is_not_ready_and_knows_its_age() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [ill, _] = others(leader);
    mini.hold(move |_, to, message| to == ill && (has_entries(message) || message.is_question()));
    mini.commit(leader, "large");
    mini.run(2 * STALLED_MS);
    assert!(!ready(&mini, ill));
    assert!(mini.nodes[ill].replica.lag_ms() >= STALLED_MS);
    mini.release();
    mini.run_until("it is ready again", |mini| ready(mini, ill));
    assert_eq!(mini.nodes[ill].replica.lag_ms(), 0);
}

#[test]
fn a_slow_leader_hands_over_at_most_once_a_minute() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let first = mini.leader().unwrap();
    let second = run_with_disks(&mut mini, only_slow(first), MEASURED_MS);
    assert_ne!(second, first);
    assert_eq!(run_with_disks(&mut mini, only_slow(second), 45_000), second);
    assert_ne!(run_with_disks(&mut mini, only_slow(second), 20_000), second);
}

#[test]
fn a_slow_node_that_alone_reaches_all_others_keeps_the_lead() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let first = mini.leader().unwrap();
    let [bridge, stranded] = others(first);
    run_with_disks(&mut mini, only_slow(bridge), MEASURED_MS);
    mini.cut(first, stranded);
    assert_eq!(run_with_disks(&mut mini, only_slow(bridge), MEASURED_MS), bridge);
    for _ in 0..70 {
        assert_eq!(run_with_disks(&mut mini, only_slow(bridge), 1_000), bridge);
    }
    mini.commit(first, "as before");
    mini.commit(stranded, "through the slow node");
}

#[test]
fn a_slow_node_that_reaches_all_others_asks_for_the_lead_again() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let first = mini.leader().unwrap();
    let [bridge, stranded] = others(first);
    run_with_disks(&mut mini, [500; 3], MEASURED_MS);
    mini.cut(first, stranded);
    assert_eq!(run_with_disks(&mut mini, [500; 3], MEASURED_MS), bridge);
    mini.operate(bridge, AdminRequest::TransferLeadership { to: NodeId(first as u32) });
    assert_eq!(run_with_disks(&mut mini, [500; 3], 500), first);
    assert_eq!(run_with_disks(&mut mini, [500; 3], MEASURED_MS), bridge);
}

#[test]
fn neither_equal_slowness_nor_distance_moves_the_leader() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    run_with_disks(&mut mini, [2; 3], MEASURED_MS);
    // The nodes do not notice the change at the same time.
    run_with_disks(&mut mini, only_slow(leader), 2_000);
    assert_eq!(run_with_disks(&mut mini, [500; 3], 2 * MEASURED_MS), leader);
    assert_eq!(mini.nodes[leader].replica.slowness()[0].ms, 500);
    mini.late = Some((leader, 120));
    assert_eq!(run_with_disks(&mut mini, [2; 3], 2 * MEASURED_MS), leader);
}

/// Asks the leader or a follower to hand over to a node that has been paused for a while.
fn transfer_to_paused(asks_leader: bool) -> (Mini, [usize; 3], u64) {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [paused, other] = others(leader);
    mini.run(MEASURED_MS);
    mini.hold(move |from, to, _| from == paused || to == paused);
    mini.run(STALLED_MS);
    let asked = if asks_leader { leader } else { other };
    let token = mini.operate(asked, AdminRequest::TransferLeadership { to: NodeId(paused as u32) });
    (mini, [leader, paused, asked], token)
}

#[test]
fn a_transfer_to_a_silent_node_holds_up_no_commit() {
    for asks_leader in [true, false] {
        let (mut mini, [leader, _, asked], token) = transfer_to_paused(asks_leader);
        while !mini.nodes[asked].answers.contains_key(&token) {
            let id = mini.submit(leader, &format!("at {}", mini.now()));
            mini.run(50);
            assert!(mini.nodes[leader].completed[&id].is_ok());
        }
        let answer = &mini.nodes[asked].answers[&token];
        let AdminAnswer::Refused(AdminError::CannotLead { reason, .. }) = answer else {
            panic!("{answer:?}");
        };
        assert!(reason.contains("does not answer"), "{reason}");
    }
}

#[test]
fn a_transfer_waits_for_a_silent_node_to_wake() {
    for asks_leader in [true, false] {
        let (mut mini, [_, paused, asked], token) = transfer_to_paused(asks_leader);
        mini.run(700);
        mini.release();
        mini.run_until("an answer", |mini| mini.nodes[asked].answers.contains_key(&token));
        assert_eq!(mini.nodes[asked].answers[&token], AdminAnswer::Transferred);
        assert_eq!(mini.leader(), Some(paused));
    }
}

#[test]
fn recover_is_not_refused_for_a_quorum_that_has_fallen_silent() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let [survivor, _] = others(mini.leader().unwrap());
    mini.run(MEASURED_MS);
    mini.hold(|_, _, _| true);
    mini.run_only(&[survivor], 3_000);
    let answer = mini.operate_now(survivor, AdminRequest::Recover);
    assert!(matches!(answer, AdminAnswer::Recovered(_)), "{answer:?}");
}

#[test]
fn a_node_that_wakes_calls_its_data_as_old_as_its_pause() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [paused, _] = others(leader);
    let age_ms = |mini: &Mini| mini.nodes[paused].replica.age_ms(mini.now());
    assert_eq!(age_ms(&mini), 0);
    mini.hold(move |from, to, _| from == paused || to == paused);
    mini.submit(leader, "meanwhile");
    mini.run_while_paused(paused, 4_000);
    assert!(age_ms(&mini) >= 4_000, "before its first step");
    mini.run(10);
    assert!(ready(&mini, paused), "it has not noticed what it lacks");
    assert!(age_ms(&mini) >= 4_000);
    mini.run_while_paused(paused, 600);
    assert!(age_ms(&mini) >= 4_600, "a second pause adds to the first");
    mini.run(10);
    assert!(age_ms(&mini) >= 4_600);
    mini.release();
    mini.run(1_000);
    assert_eq!(age_ms(&mini), 0);
}

#[test]
fn a_single_node_misses_nothing_in_a_pause() {
    let mut mini = Mini::start(&[1]);
    mini.run_while_paused(0, 4_000);
    assert_eq!(mini.nodes[0].replica.age_ms(mini.now()), 0);
    mini.run(10);
    assert_eq!(mini.nodes[0].replica.age_ms(mini.now()), 0);
}

#[test]
fn a_read_after_a_pause_waits_for_the_peers_to_connect_again() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [paused, other] = others(leader);
    mini.hold(move |from, to, _| from == paused || to == paused);
    let id = mini.submit(leader, "meanwhile");
    mini.run_while_paused(paused, 4_000);
    let index = mini.nodes[leader].completed[&id].clone().unwrap().index;
    mini.release();
    mini.cut(paused, leader);
    mini.cut(paused, other);
    let token = mini.ask(paused, Freshness::Current, 3_000);
    mini.run(500);
    assert_eq!(mini.nodes[paused].fresh.get(&token), None);
    mini.link(paused, leader);
    mini.run_until("an answer", |mini| mini.nodes[paused].fresh.contains_key(&token));
    assert!(mini.nodes[paused].fresh[&token].is_ok());
    assert!(mini.nodes[paused].database.visible_index() >= index);
}
