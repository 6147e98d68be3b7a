//! Changes of members and ranks, and nodes without a rank.

use quorate_consensus::{
    Body, Config, ConfigError, Core, Entry, EntryIndex, Input, Output, Refusal, Role, Settings,
    Start, StepDown, Term,
};

use super::{
    append, cluster, is_clean, isolate, kill, leader_with_old_entry, led_by_first, noop, refusal,
    saw, window,
};
use crate::world::{World, id, members};

#[test]
fn truncation_brings_the_previous_configuration_back() {
    let old = Config::new(members(&[1, 1, 1])).unwrap();
    let new = Config::new(members(&[2, 1, 1])).unwrap();
    let mut start = Start::genesis(old.clone());
    start.hard.term = Term(1);
    let body = Body::Config(new.clone());
    start.entries =
        vec![noop(1, 1), Entry { index: EntryIndex(2), term: Term(1), body }, noop(3, 1)];
    let mut core = Core::new(Settings::default(), id(1), start, 0);
    assert_eq!(core.config(), &new);
    assert_eq!(core.committed_config(), (EntryIndex(0), &old));
    let mut out = Vec::new();
    core.step(0, append((1, 1), vec![noop(2, 2)], 0, Term(2)), &mut out);
    assert_eq!(core.config(), &old);
    assert!(out.contains(&Output::Truncated { from: EntryIndex(2) }));
    assert!(out.contains(&Output::ConfigInForce { index: EntryIndex(0), config: old }));
}

#[test]
fn a_joint_change_needs_both_halves() {
    let mut world = led_by_first(&[1, 1, 1, 0, 0]);
    for node in [3, 4] {
        isolate(&mut world, node);
    }
    let next = members(&[1, 0, 0, 1, 1]);
    assert_eq!(refusal(&mut world, 0, Input::ProposeConfig { members: next.clone() }), None);
    let (joint, _) = world.core(0).last();
    world.run(200);
    // All nodes of the old half hold the joint entry, and one third of the new half.
    assert!(world.core(0).config().is_joint());
    assert!(world.core(0).commit() < joint);
    let again = refusal(&mut world, 0, Input::ProposeConfig { members: next.clone() });
    assert_eq!(again, Some(Refusal::ConfigPending));
    world.cut.clear();
    world.run(1000);
    let leader = world.leader().unwrap();
    assert_eq!(world.core(leader).config(), &Config::of(next));
    assert!(!world.core(leader).pending_config());
    is_clean(&world);
}

#[test]
fn a_leader_without_rank_in_the_new_configuration_hands_over_after_committing_it() {
    let mut world = led_by_first(&[1, 1, 1]);
    let next = members(&[1, 1, 1])[1..].to_vec();
    assert_eq!(refusal(&mut world, 0, Input::ProposeConfig { members: next.clone() }), None);
    world.settle();
    let gone = |o: &Output| *o == Output::SteppedDown { reason: StepDown::NoRank };
    assert!(saw(&world, 0, gone));
    world.run(20);
    let leader = world.leader().expect("the heir leads at once");
    assert_ne!(leader, 0);
    world.propose(leader);
    world.run(20);
    assert_eq!(world.core(leader).config().current, next);
    assert_eq!(world.core(leader).commit(), world.core(leader).last().0);
    is_clean(&world);
}

#[test]
fn changes_of_members_are_refused_when_they_make_no_sense() {
    let mut world = led_by_first(&[1, 1, 1]);
    let propose = |ranks: &[u32]| Input::ProposeConfig { members: members(ranks) };
    let invalid = |error| Some(Refusal::InvalidConfig(error));
    assert_eq!(refusal(&mut world, 0, propose(&[0, 0, 0])), invalid(ConfigError::NoRank));
    assert_eq!(refusal(&mut world, 0, propose(&[1, 1, 1])), invalid(ConfigError::Unchanged));
    let far = propose(&[1, 1, 1, 9]);
    assert_eq!(refusal(&mut world, 0, far), invalid(ConfigError::OutOfReach));
    let elsewhere = refusal(&mut world, 1, propose(&[1, 1]));
    assert_eq!(elsewhere, Some(Refusal::NotLeader { leader: Some(id(0)) }));
    let mut fresh = leader_with_old_entry();
    let mut out = Vec::new();
    fresh.step(1000, propose(&[1, 1]), &mut out);
    assert_eq!(out, [Output::ProposalRefused { reason: Refusal::NotReady }]);
}

#[test]
fn learners_never_count_and_never_campaign() {
    let mut world = led_by_first(&[1, 0, 0]);
    world.propose(0);
    // Node 0 is the quorum alone.
    assert_eq!(world.core(0).commit(), world.core(0).last().0);
    world.settle();
    kill(&mut world, 0);
    world.run(3000);
    assert_eq!(world.leader(), None);
    assert!([1, 2].iter().all(|n| world.core(*n).role() == Role::Follower));
}

/// Node 1 led, and its log alone has a change that gives node 3 most of the rank. Node 0 led after
/// it, and only node 3 has entries of that term. Node 2 has neither. Now node 0 is gone: node 1
/// needs the vote of node 3, whose log is newer, and node 2 that of node 1, whose log is longer.
/// Node 3 has no rank in the configuration that it knows.
#[test]
fn a_learner_with_a_needed_vote_and_the_newest_log_leads_until_others_can() {
    let (mut world, leader) = cluster(&[1, 1, 1, 0]);
    if leader != 1 {
        world.step(leader, Input::TransferLeadership { to: id(1) });
        world.run(100);
    }
    assert_eq!(world.leader(), Some(1));
    isolate(&mut world, 1);
    world.step(1, window(8));
    world.step(1, Input::ProposeConfig { members: members(&[1, 1, 1, 3]) });
    world.core(1).config().next.as_ref().expect("a joint change that only node 1 has");
    // The packets of the next leader's election arrive, but none to node 2 after it.
    for _ in 0..10_000 {
        if world.core(0).role() == Role::Leader {
            break;
        }
        (0..4).for_each(|node| world.sync(node));
        if world.packets.is_empty() {
            world.pass(2);
        } else {
            let packet = world.packets.remove(0);
            world.deliver(packet);
        }
    }
    assert_eq!(world.core(0).role(), Role::Leader);
    world.cut.insert((0, 2));
    world.step(0, window(8));
    world.run(100);
    let last = |world: &World, node| world.core(node).last();
    assert!(last(&world, 3).1 > last(&world, 1).1, "the newest term's entries");
    assert_eq!(last(&world, 1).1, last(&world, 2).1);
    assert!(last(&world, 1) > last(&world, 2), "the longer log of an older term");
    kill(&mut world, 0);
    world.cut.clear();
    world.run(5_000);
    let leader = world.leader().expect("one and two are a quorum, and reach each other");
    assert!([1, 2].contains(&leader), "a node without rank does not go on leading");
    assert!(world.core(leader).has_committed_in_term());
}
