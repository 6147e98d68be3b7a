//! A node without state receives it as fast as it acknowledges the pieces. The transfer waits for
//! the clock only to leave time for commits.

use crate::support::mini::{Mini, settings};
use quorate_cluster::replica::{Input, ReplicaSettings};
use quorate_consensus::Identity;

const RANKS: [u32; 3] = [1, 1, 1];

/// Every record is a piece of its own.
fn small_pieces(settings: &mut ReplicaSettings) {
    settings.image_piece_objects = 1;
}

/// Three nodes with `facts` facts; the last node has just lost all its state.
fn with_a_blank_node(facts: u32, tweak: impl Fn(&mut ReplicaSettings)) -> (Mini, usize) {
    let mut mini = Mini::start_with(&RANKS, &tweak);
    let leader = mini.leader().unwrap();
    let lost = (leader + 1) % 3;
    let names: Vec<String> = (0..facts).map(|fact| format!("fact {fact}")).collect();
    for names in names.chunks(1_000) {
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        mini.commit_all(leader, &names);
    }
    mini.run(200);
    let mut settings = settings(lost as u32, &RANKS);
    settings.identity = Identity::new(lost as u32, 999);
    tweak(&mut settings);
    mini.boot(settings);
    (mini, lost)
}

/// Links the blank node to the others, and delivers every message that needs no time.
fn link(mini: &mut Mini, lost: usize) {
    for other in (0..3).filter(|other| *other != lost) {
        mini.link(lost, other);
    }
    mini.settle();
}

fn has_piece_due(mini: &Mini, node: usize) -> bool {
    mini.nodes[node].replica.has_piece_due(mini.now())
}

fn pieces_sent(mini: &Mini, node: usize) -> u64 {
    mini.nodes[node].replica.counters().pieces_sent
}

/// Ticks at this very moment for as long as that sends pieces.
fn tick_while_due(mini: &mut Mini, node: usize) {
    let mut ends = 0;
    while has_piece_due(mini, node) {
        let before = pieces_sent(mini, node);
        mini.step(node, Input::Tick { random: 7 });
        mini.settle();
        ends += u32::from(pieces_sent(mini, node) == before);
        assert!(ends <= 1, "a tick that changed nothing, for one image");
    }
}

#[test]
fn a_node_without_state_is_a_voter_before_the_clock_moves() {
    let (mut mini, lost) = with_a_blank_node(300, small_pieces);
    let leader = mini.leader().unwrap();
    let start = mini.now();
    link(&mut mini, lost);
    assert!(has_piece_due(&mini, leader), "its first configuration is committed");
    tick_while_due(&mut mini, leader);
    assert!(pieces_sent(&mini, leader) > 300);
    assert_eq!(mini.now(), start);
    let status = mini.nodes[lost].replica.status();
    assert!(status.ready, "{status:?}");
    assert!(mini.nodes[lost].knows("fact 299"));
}

#[test]
fn commits_get_the_leader_to_themselves_between_pieces() {
    let (mut mini, lost) = with_a_blank_node(20_000, |_| {});
    let leader = mini.leader().unwrap();
    link(&mut mini, lost);
    for number in 0..6 {
        let sent = pieces_sent(&mini, leader);
        mini.submit(leader, &format!("beside it {number}"));
        mini.settle();
        mini.run_until("a piece", |mini| pieces_sent(mini, leader) > sent);
        tick_while_due(&mut mini, leader);
        // Rests are shorter than a tick of the clock, so they add up.
        assert!(pieces_sent(&mini, leader) <= sent + 3, "a few pieces, and then the commits");
    }
    mini.run_until("a voter", |mini| mini.nodes[lost].replica.status().ready);
}

/// How many ms a blank node takes while a client commits all the time, and in how many pieces.
fn time_beside_commits(piece_objects: usize) -> (u64, u64) {
    let tweak = |settings: &mut ReplicaSettings| settings.image_piece_objects = piece_objects;
    let (mut mini, lost) = with_a_blank_node(20_000, tweak);
    let leader = mini.leader().unwrap();
    let start = mini.now();
    link(&mut mini, lost);
    while !mini.nodes[lost].replica.status().ready {
        mini.submit(leader, &format!("beside it at {}", mini.now()));
        mini.settle();
        tick_while_due(&mut mini, leader);
        mini.run(1);
    }
    (mini.now() - start, pieces_sent(&mini, leader))
}

#[test]
fn beside_commits_small_pieces_bring_the_state_as_soon_as_large_ones() {
    let (usual_ms, usual_pieces) = time_beside_commits(1_000);
    for piece_objects in [100, 10] {
        let (ms, pieces) = time_beside_commits(piece_objects);
        assert!(pieces > 5 * usual_pieces, "{pieces} pieces, else {usual_pieces}");
        assert!(ms < 2 * usual_ms, "{ms} ms in {pieces} pieces, else {usual_ms} ms");
    }
}

#[test]
fn a_rate_is_kept_however_often_the_loop_turns() {
    let slow = |settings: &mut ReplicaSettings| {
        small_pieces(settings);
        settings.image_rate_bytes_per_s = 100_000;
    };
    let (mut mini, lost) = with_a_blank_node(300, slow);
    let leader = mini.leader().unwrap();
    let start = mini.now();
    link(&mut mini, lost);
    while !mini.nodes[lost].replica.status().ready {
        tick_while_due(&mut mini, leader);
        mini.run(1);
    }
    let bytes = mini.nodes[leader].database.applier().image_stream().total_bytes();
    let least_ms = bytes * 1_000 / 100_000 / 2;
    assert!(mini.now() - start > least_ms, "{} ms", mini.now() - start);
}
