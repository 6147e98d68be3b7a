//! Slow and hanging disks, elections that fail, and processes that stand still.

use quorate_consensus::{Input, Message, MessageBody, Output, Role, Settings};

use super::{cluster, is_clean, isolate, kill};
use crate::world::World;

/// A running cluster on disks, and its leader.
fn on_disks(ranks: &[u32], seed: u64) -> (World, usize) {
    let settings = Settings { max_unstored_bytes: 200_000, ..Settings::default() };
    let mut world = World::new(settings, ranks, false, seed);
    world.run(1000);
    let leader = world.leader().expect("a leader");
    (world, leader)
}

/// Runs while each write of a node takes its `write_ticks`, until the condition holds. Returns the
/// time that this took.
fn run_slowly(
    world: &mut World,
    write_ticks: &[u64],
    limit: u64,
    is_done: impl Fn(&World) -> bool,
) -> u64 {
    let (began, mut waited) = (world.now, vec![0; write_ticks.len()]);
    while !is_done(world) && world.now < began + limit {
        for (node, waited) in waited.iter_mut().enumerate() {
            *waited = if world.has_writes(node) { *waited + 2 } else { 0 };
            if *waited >= write_ticks[node] {
                world.stuck.remove(&node);
                world.sync(node);
                *waited = 0;
            }
            world.stuck.insert(node);
        }
        world.run(2);
    }
    world.now - began
}

fn is_led(world: &World) -> bool {
    world.leader().is_some_and(|leader| world.core(leader).has_committed_in_term())
}

#[test]
fn slow_disks_elect_a_leader_that_stays() {
    for write_ticks in [&[1000; 3][..], &[1000; 5], &[2, 1000, 1000], &[1000, 1000, 2]] {
        for seed in 0..10 {
            let (mut world, old) = on_disks(&vec![1; write_ticks.len()], seed);
            kill(&mut world, old);
            let took = run_slowly(&mut world, write_ticks, 10_000, is_led);
            assert!(took < 10_000, "{write_ticks:?}, seed {seed}");
            let leader = world.leader().unwrap();
            let term = world.core(leader).term();
            for _ in 0..3 {
                world.propose(leader);
                run_slowly(&mut world, write_ticks, 3_000, |_| false);
            }
            let core = world.core(leader);
            assert_eq!((core.term(), core.commit()), (term, core.last().0), "seed {seed}");
            is_clean(&world);
        }
    }
}

/// Loses all votes until a node has campaigned `count` times. Returns how long each campaign took.
fn failed_campaigns(world: &mut World, count: usize) -> Vec<u64> {
    let newest = |world: &World| {
        (0..3).filter(|node| world.is_up(*node)).map(|node| world.core(node).term()).max()
    };
    let (mut term, mut times) = (newest(world), Vec::new());
    while times.len() <= count {
        world.pass(2);
        while let Some(packet) = world.packets.pop() {
            if !matches!(packet.message, Message { body: MessageBody::VoteAnswer { .. }, .. }) {
                world.deliver(packet);
            }
        }
        if newest(world) > term {
            term = newest(world);
            times.push(world.now);
        }
    }
    times.windows(2).map(|pair| pair[1] - pair[0]).collect()
}

#[test]
fn failed_elections_back_off_until_there_is_a_leader() {
    let (mut world, old) = cluster(&[1, 1, 1]);
    isolate(&mut world, old);
    for _ in 0..2 {
        let took = failed_campaigns(&mut world, 4);
        assert!(took[0] < 500 && took[3] >= 2_400, "{took:?}");
        world.cut.clear();
        world.run(10_000);
        let leader = world.leader().expect("a leader");
        isolate(&mut world, leader);
    }
}

#[test]
fn a_node_commits_without_its_own_disk() {
    for place in 0..3 {
        let (mut world, first) = on_disks(&[1, 1, 1], 1);
        let hung = (first + place) % 3;
        world.stuck.insert(hung);
        world.propose(first);
        world.run(100);
        // More appends than may be in flight, and long enough for a leader to hand over.
        for _ in 0..200 {
            let leader = world.leader().expect("no pause between two leaders");
            world.propose(leader);
            world.settle();
            assert_eq!(world.core(hung).commit(), world.core(leader).last().0);
            world.run(20);
        }
        assert_ne!(world.leader(), Some(hung));
        world.stuck.clear();
        world.run(10);
        let (leader, core) = (world.leader().unwrap(), world.core(hung));
        let progress = world.core(leader).progress(core.identity()).unwrap();
        assert_eq!(progress.matched, core.last().0);
        is_clean(&world);
    }
}

#[test]
fn entries_that_are_only_in_memory_commit_nothing_and_depose_no_leader() {
    let (mut world, leader) = on_disks(&[1, 1, 1], 1);
    let (term, commit) = (world.core(leader).term(), world.core(leader).commit());
    for stuck in [vec![0, 1, 2], vec![leader, (leader + 1) % 3]] {
        world.stuck = stuck.into_iter().collect();
        world.propose(leader);
        world.run(10_000);
        assert!((0..3).all(|node| world.core(node).last() == world.core(leader).last()));
        assert!((0..3).all(|node| world.core(node).commit() == commit));
    }
    world.stuck.clear();
    world.run(100);
    let core = world.core(leader);
    assert_eq!((core.role(), core.term(), core.commit()), (Role::Leader, term, core.last().0));
}

#[test]
fn a_follower_runs_ahead_of_its_disk_only_so_far() {
    let (mut world, leader) = on_disks(&[1, 1, 1], 1);
    let hung = (leader + 1) % 3;
    world.stuck.insert(hung);
    let mut lasts = Vec::new();
    for _ in 0..3 {
        for _ in 0..700 {
            world.propose(leader);
            world.run(8);
        }
        lasts.push(world.core(hung).last());
    }
    assert_eq!(lasts[1], lasts[2]);
    assert!(world.core(hung).is_left_behind());
    world.stuck.clear();
    world.run(200);
    assert_eq!(world.core(hung).commit(), world.core(leader).last().0);
    assert!(!world.core(hung).is_left_behind());
}

#[test]
fn a_pause_of_all_nodes_causes_no_election() {
    let (mut world, leader) = cluster(&[1, 1, 1]);
    let term = world.core(leader).term();
    world.nodes.iter_mut().for_each(|node| node.events.clear());
    for pause in [310, 500, 60_000] {
        world.pass(pause);
        world.run(100);
    }
    assert_eq!((world.leader(), world.core(leader).term()), (Some(leader), term));
    let mut events = world.nodes.iter().flat_map(|node| &node.events);
    assert!(!events.any(|event| matches!(event, Output::Role { .. })));
}

#[test]
fn a_node_that_always_wakes_late_still_notices_silence() {
    let (mut world, leader) = cluster(&[1, 1, 1]);
    isolate(&mut world, leader);
    for _ in 0..8 {
        world.now += 1_000;
        (0..3).for_each(|node| world.step(node, Input::Tick { random: 0 }));
    }
    assert!((0..3).all(|node| world.core(node).leader().is_none()));
}
