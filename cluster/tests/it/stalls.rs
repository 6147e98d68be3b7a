//! Peers that answer heartbeats and get no entries, and claims that their node never hears of.

use quorate_cluster::NodeId;
use quorate_cluster::replica::{Input, PeerMessage, Record};
use quorate_cluster::wire::{READS_TENTATIVE_CLAIMS, TELLS_PROGRESS};
use quorate_consensus::Role;

use crate::pairs::{is_covered, mini_pair};
use crate::support::mini::{Machine, Mini, has_entries, others, ranks};

/// Longer than a stall may last with the default election timeout, ms.
const STALLED_MS: u64 = 2_500;

fn voters(mini: &Mini, node: usize) -> usize {
    ranks(mini, node).iter().filter(|(_, rank)| *rank > 0).count()
}

/// The leader's next entry does not arrive. Returns the leader.
fn hold_entry(mini: &mut Mini) -> usize {
    let leader = mini.leader().unwrap();
    mini.hold(|_, _, message: &PeerMessage| has_entries(message) || message.is_question());
    mini.submit(leader, "large");
    leader
}

#[test]
fn a_pair_whose_link_carries_no_entries_goes_on_with_one_node() {
    let mut mini = mini_pair();
    let leader = hold_entry(&mut mini);
    mini.run(1_000);
    assert_eq!(voters(&mini, leader), 2, "a short stall is no failure");
    mini.run(STALLED_MS - 1_000);
    assert!(mini.nodes[leader].knows("large"));
    mini.release();
    mini.run_until("both vote again", is_covered);
}

#[test]
fn new_connections_and_elections_are_no_progress() {
    let mut mini = mini_pair();
    let leader = hold_entry(&mut mini);
    for _ in 0..STALLED_MS / 500 {
        mini.run(500);
        mini.relink_without(0, 1, 0);
    }
    assert_eq!(voters(&mini, leader), 1);
}

#[test]
fn an_entry_whose_bytes_keep_arriving_is_no_stall() {
    let mut mini = mini_pair();
    let leader = hold_entry(&mut mini);
    let sender = mini.nodes[leader].identity;
    for _ in 0..4 * STALLED_MS / 500 {
        mini.nodes[1 - leader].replica.note_arriving(sender);
        mini.run(500);
    }
    assert_eq!(voters(&mini, leader), 2);
    mini.run(STALLED_MS);
    assert_eq!(voters(&mini, leader), 1, "the bytes have stopped");
}

#[test]
fn a_pair_does_not_wait_for_the_state_transfer_of_a_voter() {
    let machines = [Machine::default(), Machine::default()];
    let mut mini = Mini::open_with(&[1, 1], &machines, true, |settings| {
        (settings.log_keep_bytes, settings.window_bytes) = (1, 1);
    });
    mini.nodes.iter_mut().for_each(|node| node.replica.set_arbiter(true));
    mini.link_all();
    mini.run_until("the pair registers", is_covered);
    mini.cut(0, 1);
    mini.run(1_000);
    let leader = mini.leader().unwrap();
    // The other node returns, and gets its vote while it lacks the newest commits.
    mini.hold(|_, _, message| matches!(message, PeerMessage::Join { .. }));
    mini.link(0, 1);
    mini.run(500);
    mini.hold(|_, _, message| has_entries(message));
    mini.commit(leader, "the end of its round");
    mini.run(30);
    mini.hold(|_, _, message| message.is_acknowledgement());
    mini.run(1);
    mini.hold(|_, _, message| has_entries(message) || message.is_acknowledgement());
    for name in ["missed", "missed too", "missed as well"] {
        mini.commit(leader, name);
    }
    mini.hold(|_, _, message| has_entries(message));
    mini.run(30);
    assert_eq!(voters(&mini, leader), 2);
    // The leader has dropped those from its log, so they cannot be sent again after a short break.
    mini.cut(0, 1);
    mini.run(25);
    mini.hold(|_, _, message| matches!(message, PeerMessage::Image(_)));
    mini.link(0, 1);
    mini.run(1_000);
    assert_eq!(voters(&mini, leader), 1);
    mini.release();
    mini.run_until("both vote again", is_covered);
}

#[test]
fn an_older_release_is_not_taken_for_stalled_and_is_left_by_a_final_claim() {
    let mut mini = mini_pair();
    mini.relink_without(0, 1, TELLS_PROGRESS | READS_TENTATIVE_CLAIMS);
    mini.run(1_000);
    let leader = hold_entry(&mut mini);
    mini.run(2 * STALLED_MS);
    assert_eq!(voters(&mini, leader), 2);

    mini.deaf_to_arbiter = Some(leader);
    mini.nodes[1 - leader].replica.set_arbiter(false); // so it does not claim
    mini.cut(0, 1);
    mini.run(100);
    let record = Record::parse(&mini.register).unwrap();
    assert_eq!((record.round.winner, record.claimant), (Some(mini.nodes[leader].identity), None));
}

#[test]
fn a_win_is_used_although_the_peer_is_back() {
    let mut mini = mini_pair();
    let leader = mini.leader().unwrap();
    // The arbiter stores a claim late. Its bytes come from a twin in which the claim was in time.
    let mut twin = mini_pair();
    twin.hold(|_, _, _| true);
    twin.run_only(&[leader], 1_500);
    assert_eq!(voters(&twin, leader), 1);
    mini.register = twin.register;
    // The peer fails again before it has stored another entry.
    mini.hold(|_, _, message| has_entries(message));
    mini.run(STALLED_MS);
    mini.cut(0, 1);
    mini.run(1_000);
    assert_eq!(voters(&mini, leader), 1);
    mini.commit(leader, "without the other");
}

#[test]
fn the_claim_of_a_node_that_hears_nothing_is_taken_over() {
    for deaf in [0, 1] {
        let mut mini = mini_pair();
        mini.deaf_to_arbiter = Some(deaf);
        mini.hold(|_, _, _| true);
        mini.run_only(&[deaf], 900);
        let record = Record::parse(&mini.register).unwrap();
        assert_eq!((record.round.winner, record.claimant), (None, Some(NodeId(deaf as u32))));
        mini.run(1_000);
        mini.commit(1 - deaf, "without the other");
    }
}

#[test]
fn a_leader_names_a_follower_that_gets_no_entries() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [ill, _] = others(leader);
    mini.hold(move |_, to, message| to == ill && (has_entries(message) || message.is_question()));
    mini.run(STALLED_MS);
    assert_eq!(mini.nodes[leader].replica.stalled_followers(), [], "it owes nothing");
    mini.commit(leader, "large");
    // The follower asks for another leader once, which does not help.
    mini.run(2 * STALLED_MS);
    let leader = mini.leader().unwrap();
    assert_eq!(mini.nodes[leader].replica.stalled_followers(), [NodeId(ill as u32)]);
    mini.release();
    mini.run(10);
    assert_eq!(mini.nodes[leader].replica.stalled_followers(), []);
}

#[test]
fn a_leader_whose_entries_reach_nobody_gives_way() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    mini.hold(move |from, _, it| from == leader && (has_entries(it) || it.is_question()));
    mini.submit(leader, "large");
    mini.run(2 * STALLED_MS);
    let successor = mini.leader().filter(|it| *it != leader).expect("another node leads");
    mini.commit(successor, "after it");
}

#[test]
fn a_leader_that_is_elected_again_after_each_break_gives_way_too() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let ill = mini.leader().unwrap();
    // The others cannot stand, so that the same node wins each election.
    others(ill).into_iter().for_each(|other| mini.step(other, Input::Veto { on: true }));
    mini.hold(move |from, _, it| from == ill && (has_entries(it) || it.is_question()));
    mini.submit(ill, "large");
    let leads = |mini: &Mini| mini.nodes[ill].replica.core().unwrap().role() == Role::Leader;
    let mut terms = 0;
    while leads(&mini) {
        terms += 1;
        assert!(terms <= STALLED_MS / 500, "it has led for {terms} terms without a commit");
        others(ill).into_iter().for_each(|other| mini.cut(ill, other));
        mini.run(10);
        assert!(!leads(&mini));
        others(ill).into_iter().for_each(|other| mini.link(ill, other));
        mini.run(700);
    }
    assert!(terms > 1, "one short term is no stall");

    // Its next term gives the followers time again, even distant ones.
    mini.release();
    mini.delay_ms = 40;
    mini.run_until("it commits", |mini| mini.leader() == Some(ill));
}

#[test]
fn one_break_during_a_long_entry_does_not_make_the_leader_give_way() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = hold_entry(&mut mini);
    let sender = mini.nodes[leader].identity;
    others(leader).into_iter().for_each(|other| mini.step(other, Input::Veto { on: true }));
    for _ in 0..2 * STALLED_MS / 500 {
        others(leader).into_iter().for_each(|it| mini.nodes[it].replica.note_arriving(sender));
        mini.run(500);
    }
    others(leader).into_iter().for_each(|other| mini.cut(leader, other));
    mini.run(10);
    others(leader).into_iter().for_each(|other| mini.link(leader, other));
    mini.run(700);
    assert_eq!(mini.nodes[leader].replica.core().unwrap().role(), Role::Leader);
}

#[test]
fn a_demoted_node_regains_its_vote_if_no_revocation_follows() {
    for demotes_leader in [false, true] {
        let mut mini = mini_pair();
        let asked = mini.leader().unwrap() ^ usize::from(demotes_leader);
        assert!(mini.nodes[asked].replica.demote(NodeId(1 - asked as u32)));
        mini.run(5_000);
        assert_eq!(ranks(&mini, asked)[1 - asked].1, 0);
        mini.run_until("both vote again", is_covered);
    }
}

#[test]
fn an_older_learner_does_not_keep_a_voter_from_being_demoted() {
    let machines = [(); 3].map(|()| Machine::default());
    let mut mini = Mini::open(&[1, 1, 0], &machines, true);
    mini.link_all();
    mini.commit_when_ready("first");
    let leader = mini.leader().unwrap();
    let peer = NodeId(1 - leader as u32);
    mini.relink_without(leader, 2, READS_TENTATIVE_CLAIMS);
    assert!(mini.nodes[leader].replica.demote(peer));
    mini.relink_without(0, 1, READS_TENTATIVE_CLAIMS);
    assert!(!mini.nodes[leader].replica.demote(peer));
}
