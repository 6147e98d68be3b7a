//! Elections, and leaders that step down, hand over or are not allowed to lead.

use quorate_consensus::{Input, Output, Refusal, Role, Settings, StepDown, Term};

use super::{cluster, is_clean, isolate, kill, led_by_first, refusal, saw, window};
use crate::world::{World, id};

#[test]
fn a_single_node_leads_and_commits_by_itself() {
    let (mut world, _) = cluster(&[1]);
    world.propose(0);
    assert_eq!(world.core(0).commit(), world.core(0).last().0);
}

#[test]
fn a_broken_connection_to_the_leader_costs_at_most_fifty_ticks() {
    for ranks in [&[1, 1, 1][..], &[1, 1, 1, 1, 1], &[2, 2, 1]] {
        for seed in 0..50 {
            let mut world = World::new(Settings::default(), ranks, true, seed);
            world.run(1000);
            let old = world.leader().unwrap();
            kill(&mut world, old);
            world.run(50);
            let leader = world.leader().expect("a new leader in time");
            assert!(world.core(leader).has_committed_in_term(), "{ranks:?} seed {seed}");
            is_clean(&world);
        }
    }
}

#[test]
fn a_silent_leader_is_suspected_after_the_election_timeout_and_not_before() {
    let (mut world, old) = cluster(&[1, 1, 1]);
    let term = world.core(old).term();
    isolate(&mut world, old);
    world.run(240);
    let others = |world: &World| (0..3).filter(|n| *n != old).map(|n| world.core(n).term()).max();
    assert_eq!(others(&world), Some(term));
    world.run(400);
    assert!(world.leader().is_some_and(|leader| leader != old));
    is_clean(&world);
}

#[test]
fn the_highest_rank_leads_when_logs_are_equal() {
    for seed in 0..20 {
        let mut world = World::new(Settings::default(), &[1, 3, 2, 2], true, seed);
        world.run(1000);
        assert_eq!(world.leader(), Some(1), "seed {seed}");
        kill(&mut world, 1);
        world.run(100);
        assert_eq!(world.leader(), Some(2), "seed {seed}");
    }
}

#[test]
fn a_node_that_was_cut_off_does_not_disturb_when_it_returns() {
    let (mut world, leader) = cluster(&[1, 1, 1]);
    let (term, lonely) = (world.core(leader).term(), (leader + 1) % 3);
    isolate(&mut world, lonely);
    world.run(3000);
    assert_eq!(world.core(lonely).term(), term);
    world.cut.clear();
    world.run(1000);
    assert_eq!((world.leader(), world.core(leader).term()), (Some(leader), term));
    assert_eq!(world.core(lonely).leader(), Some(id(leader as u32)));
}

#[test]
fn one_broken_link_to_the_leader_does_not_disturb() {
    let mut world = led_by_first(&[1, 1, 1]);
    let term = world.core(0).term();
    world.cut.extend([(0, 1), (1, 0)]);
    world.step(1, Input::PeerDown { peer: id(0) });
    world.step(0, Input::PeerDown { peer: id(1) });
    world.run(3000);
    assert_eq!((world.leader(), world.core(0).term()), (Some(0), term));
    assert_eq!(world.core(1).term(), term);
}

#[test]
fn a_leader_that_hears_no_quorum_steps_down_and_refuses() {
    let (mut world, leader) = cluster(&[1, 1, 1]);
    isolate(&mut world, leader);
    world.run(400);
    assert_eq!(world.core(leader).role(), Role::Follower);
    let lost = |o: &Output| *o == Output::SteppedDown { reason: StepDown::LostQuorum };
    assert!(saw(&world, leader, lost));
    let refused = refusal(&mut world, leader, window(1));
    assert_eq!(refused, Some(Refusal::NotLeader { leader: None }));
}

#[test]
fn a_leader_that_cannot_store_leaves_it_to_others() {
    let mut world = World::new(Settings::default(), &[1, 1, 1], false, 1);
    world.run(1000);
    let late = world.leader().expect("a leader");
    world.stuck.insert(late);
    world.propose(late);
    world.run(3000);
    let leader = world.leader().expect("another leader");
    assert_ne!(leader, late);
    assert!(saw(&world, late, |o| *o == Output::SteppedDown { reason: StepDown::NotStored }));
    let commit = world.core(leader).commit();
    world.propose(leader);
    world.run(100);
    assert!(world.core(leader).commit() > commit);
    // The late node is a member like any other once its disk works again. Alone, a node goes on
    // leading.
    world.stuck.clear();
    world.run(100);
    assert_eq!(world.core(late).durable(), world.core(leader).durable());
    let mut alone = World::new(Settings::default(), &[1], false, 1);
    alone.run(1000);
    alone.stuck.insert(0);
    alone.propose(0);
    alone.run(3000);
    assert_eq!(alone.leader(), Some(0));
}

#[test]
fn a_leader_whose_connections_broke_steps_down_at_once() {
    let (mut world, leader) = cluster(&[1, 1, 1]);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    world.step(leader, Input::PeerDown { peer: id(others[0] as u32) });
    assert_eq!(world.core(leader).role(), Role::Leader);
    world.step(leader, Input::PeerDown { peer: id(others[1] as u32) });
    assert_eq!(world.core(leader).role(), Role::Follower);
    assert!(!world.core(leader).connected_quorum());
}

#[test]
fn ranks_decide_which_nodes_may_be_lost() {
    let mut world = led_by_first(&[2, 1, 1]);
    kill(&mut world, 1);
    world.propose(0);
    world.settle();
    assert_eq!(world.core(0).commit(), world.core(0).last().0);
    let mut world = led_by_first(&[2, 1, 1]);
    kill(&mut world, 0);
    world.run(3000);
    assert_eq!(world.leader(), None);
}

#[test]
fn leadership_goes_where_it_is_sent() {
    let mut world = led_by_first(&[3, 1, 1, 1]);
    let term = world.core(0).term();
    world.step(0, Input::TransferLeadership { to: id(2) });
    let refused = refusal(&mut world, 0, window(1));
    assert!(matches!(refused, Some(Refusal::Transferring)), "{refused:?}");
    world.settle();
    assert_eq!((world.leader(), world.core(2).term()), (Some(2), Term(term.0 + 1)));
    is_clean(&world);
}

#[test]
fn a_transfer_to_a_silent_node_is_given_up() {
    let mut world = led_by_first(&[1, 1, 1]);
    isolate(&mut world, 2);
    world.step(0, Input::TransferLeadership { to: id(2) });
    world.run(400);
    assert_eq!(world.leader(), Some(0));
    assert_eq!(refusal(&mut world, 0, window(1)), None);
}

#[test]
fn a_veto_ends_leading_but_not_acknowledging() {
    let mut world = led_by_first(&[1, 1, 1]);
    world.step(0, Input::Veto { on: true });
    assert_eq!(world.core(0).role(), Role::Follower);
    assert_eq!(refusal(&mut world, 0, window(1)), Some(Refusal::Vetoed));
    world.run(1000);
    let leader = world.leader().unwrap();
    assert_ne!(leader, 0);
    kill(&mut world, 3 - leader);
    world.propose(leader);
    world.run(100);
    assert_eq!(world.core(0).commit(), world.core(leader).last().0);
    kill(&mut world, leader);
    world.run(2000);
    assert_eq!(world.core(0).role(), Role::Follower);
}
