//! Commits: the moment at which the leader and its followers may count an entry as committed.

use quorate_consensus::{
    Config, Core, EntryIndex, Input, Message, MessageBody, Output, Settings, Start, Term,
};

use super::{append, leader_with_old_entry, led_by_first, noop, saw};
use crate::world::{id, members};

#[test]
fn equal_three_commit_at_every_node_in_one_round_trip() {
    let mut world = led_by_first(&[1, 1, 1]);
    world.propose(0);
    let (last, _) = world.core(0).last();
    // One way: the followers prove it although the leader has heard nothing yet.
    for packet in std::mem::take(&mut world.packets) {
        world.deliver(packet);
    }
    assert!(world.core(0).commit() < last);
    for follower in [1, 2] {
        assert_eq!(world.core(follower).commit(), last);
        let early = |o: &Output| *o == Output::Commit { upto: last, early: true };
        assert!(saw(&world, follower, early));
    }
    // The other way: the leader hears of it.
    for packet in std::mem::take(&mut world.packets) {
        world.deliver(packet);
    }
    assert_eq!(world.core(0).commit(), last);
    // No message is needed to tell any node.
    assert!(world.packets.is_empty());
}

#[test]
fn followers_that_cannot_prove_a_commit_are_told_at_once() {
    let mut world = led_by_first(&[1, 1, 1, 1, 1]);
    world.propose(0);
    let (last, _) = world.core(0).last();
    for packet in std::mem::take(&mut world.packets) {
        world.deliver(packet);
    }
    assert!((1..5).all(|n| world.core(n).commit() < last));
    world.settle();
    assert!((0..5).all(|n| world.core(n).commit() == last));
}

#[test]
fn commits_of_earlier_terms_wait_for_an_entry_of_the_leaders_own() {
    let (mut core, mut out) = (leader_with_old_entry(), Vec::new());
    let term = core.term();
    core.step(2000, accept(1, term), &mut out);
    assert_eq!(core.commit(), EntryIndex(0));
    assert!(!core.has_committed_in_term());
    core.step(2000, accept(2, term), &mut out);
    assert_eq!(core.commit(), EntryIndex(2));
    assert!(core.has_committed_in_term());
}

fn accept(matched: u64, term: Term) -> Input {
    let matched = EntryIndex(matched);
    let body =
        MessageBody::AppendAnswer { matched, matched_term: Term(0), accepted: true, round: 0 };
    Input::Receive { from: id(1), message: Message { term, body } }
}

#[test]
fn early_commit_needs_the_current_term_and_both_copies_durable() {
    let start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    let mut core = Core::new(Settings::default(), id(1), start, 0);
    let (term, mut out) = (Term(2), Vec::new());
    core.step(0, Input::PeerUp { peer: id(0) }, &mut out);
    // An entry of an earlier term, durable on both, is not committed.
    core.step(0, append((0, 0), vec![noop(1, 1)], 1, term), &mut out);
    core.step(0, Input::Persisted { sequence: 1 }, &mut out);
    assert_eq!((core.durable(), core.commit()), (EntryIndex(1), EntryIndex(0)));
    // An entry of the current term is not committed before it is durable here.
    core.step(0, append((1, 1), vec![noop(2, 2), noop(3, 2)], 2, term), &mut out);
    assert_eq!(core.commit(), EntryIndex(0));
    // Both new entries are durable here, and only the first at the leader.
    core.step(0, Input::Persisted { sequence: 2 }, &mut out);
    assert_eq!((core.durable(), core.commit()), (EntryIndex(3), EntryIndex(2)));
}

#[test]
fn a_stale_suffix_is_neither_acknowledged_nor_committed() {
    let mut start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    start.hard.term = Term(1);
    start.entries = vec![noop(1, 1), noop(2, 1), noop(3, 1)];
    let mut core = Core::new(Settings::default(), id(1), start, 0);
    let mut out = Vec::new();
    // A heartbeat of a later leader whose log agrees up to 1; it claims that 3 is committed.
    let body = MessageBody::Append {
        previous: EntryIndex(1),
        previous_term: Term(1),
        entries: Vec::new(),
        commit: EntryIndex(3),
        durable: EntryIndex(3),
        round: 9,
    };
    let message = Message { term: Term(2), body };
    core.step(0, Input::Receive { from: id(0), message }, &mut out);
    assert_eq!(core.commit(), EntryIndex(1));
    let acknowledged = out.iter().find_map(|output| match output {
        Output::Send {
            message: Message { body: MessageBody::AppendAnswer { matched, round, .. }, .. },
            ..
        } => Some((*matched, *round)),
        _ => None,
    });
    assert_eq!(acknowledged, Some((EntryIndex(1), 9)));
}

#[test]
fn the_answer_to_an_append_of_an_earlier_term_confirms_no_round() {
    let mut start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    start.hard.term = Term(3);
    let mut core = Core::new(Settings::default(), id(1), start, 0);
    let (none, entries, mut out) = (EntryIndex(0), Vec::new(), Vec::new());
    let (previous, previous_term, commit, durable) = (none, Term(0), none, none);
    let body = MessageBody::Append { previous, previous_term, entries, commit, durable, round: 9 };
    core.step(
        0,
        Input::Receive { from: id(0), message: Message { term: Term(1), body } },
        &mut out,
    );
    let answer = out.iter().find_map(|output| match output {
        Output::Send {
            message: Message { term, body: MessageBody::AppendAnswer { round, .. } },
            ..
        } => Some((*term, *round)),
        _ => None,
    });
    assert_eq!(answer, Some((Term(3), 0)));
}

/// Node 1 has committed three entries of term 1, and forgotten those up to `base`.
fn contradicted_at(base: u64, previous: (u64, u64), index: u64, commit: u64) -> Option<u64> {
    let mut start = Start::genesis(Config::new(members(&[1, 1, 1])).unwrap());
    start.entries = (1..=3).map(|index| noop(index, 1)).collect();
    start.commit = EntryIndex(3);
    let mut core = Core::new(Settings::default(), id(1), start, 0);
    let mut out = Vec::new();
    core.step(0, Input::Compact { upto: EntryIndex(base) }, &mut out);
    let body = MessageBody::Append {
        previous: EntryIndex(previous.0),
        previous_term: Term(previous.1),
        entries: vec![noop(index, 2)],
        commit: EntryIndex(commit),
        durable: EntryIndex(index),
        round: 0,
    };
    let message = Message { term: Term(2), body };
    core.step(0, Input::Receive { from: id(0), message }, &mut out);
    let at = out.iter().find_map(|output| match output {
        Output::Contradicted { at, .. } => Some(at.0),
        _ => None,
    });
    let is_answered = out.iter().any(|output| matches!(output, Output::Send { .. }));
    assert!(at.is_none() || !is_answered && core.last() == (EntryIndex(3), Term(1)), "{out:?}");
    at
}

#[test]
fn a_follower_reports_a_leader_that_committed_other_entries() {
    assert_eq!(contradicted_at(0, (1, 1), 2, 2), Some(2));
    assert_eq!(contradicted_at(0, (3, 2), 4, 4), Some(3));
    assert_eq!(contradicted_at(3, (1, 1), 2, 2), Some(2), "an entry that is forgotten here");
    assert_eq!(contradicted_at(0, (1, 1), 2, 1), None, "the leader has not committed it");
    assert_eq!(contradicted_at(3, (3, 1), 4, 4), None, "the logs agree");
}
