//! Seeded runs: clusters end or are formed again at random moments, lose power, and come back with
//! every acknowledged commit.

use super::{formed, machines, write_checkpoint};
use crate::support::mini::{Machine, Mini};
use quorate_cluster::replica::Input;
use quorate_cluster::storage::Ending;
use quorate_cluster::{AdminAnswer, AdminRequest};
use quorate_consensus::Identity;
use quorate_kit::random::{GOLDEN, Random, seeds};

fn for_seeds(run: fn(u64) -> Result<(), String>) {
    for seed in 0..seeds(25) {
        run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

fn end_and_open(seed: u64) -> Result<(), String> {
    let mut chance = Random::for_disk(seed.wrapping_mul(GOLDEN) ^ 77);
    let count = 2 + chance.below(2) as usize;
    let disks = machines(count);
    let mut acknowledged: Vec<String> = Vec::new();
    for round in 0..6_u128 {
        let mut mini = Mini::open_again(&vec![1; count], &disks, true, round);
        mini.link_all();
        let all_ready =
            |mini: &Mini| (0..count).all(|node| crate::support::mini::ready(mini, node));
        let is_ready = (0..60_000).any(|_| {
            mini.run(1);
            all_ready(&mini)
        });
        let all_know = |fact: &String| mini.nodes.iter().all(|node| node.knows(fact));
        if !is_ready || !acknowledged.iter().all(all_know) {
            return Err(format!("round {round}: ready {is_ready}: {}", described(&mini)));
        }
        for number in 0..chance.below(10) {
            let name = format!("{round} {number}");
            mini.commit(chance.below(count as u64) as usize, &name);
            acknowledged.push(name);
        }
        if chance.below(3) == 0 {
            (0..count).for_each(|node| write_checkpoint(&mut mini, node));
        }
        end_somehow(&mut mini, &mut chance);
        drop(mini);
        cut_power(&disks, &mut chance);
    }
    Ok(())
}

/// Each node stops, detaches or does nothing, at a random time; in half of the cases all end in
/// order.
fn end_somehow(mini: &mut Mini, chance: &mut Random) {
    let (count, is_orderly) = (mini.nodes.len(), chance.below(2) == 0);
    let least = u64::from(is_orderly);
    let wants = (0..count).map(|_| (chance.below(3).max(least), chance.below(1_500)));
    let wants: Vec<(u64, u64)> = wants.collect();
    let time = if is_orderly { 20_000 } else { chance.below(3_000) };
    for now in 0..time {
        for (node, (what, _)) in wants.iter().enumerate().filter(|(_, want)| want.1 == now) {
            match what {
                1 => mini.step(node, Input::Stop),
                2 => mini.step(node, Input::Detach),
                _ => {}
            }
        }
        mini.run(1);
        for node in 0..count {
            if mini.nodes[node].finished.take().is_none() {
                continue;
            }
            mini.settle();
            (0..count).filter(|other| *other != node).for_each(|other| mini.cut(node, other));
            let mut storage = mini.nodes[node].storage.take().unwrap();
            storage.store(&mut mini.nodes[node].queue).unwrap();
            storage.close(Ending::Closed).unwrap();
        }
    }
}

fn cut_power(disks: &[Machine], chance: &mut Random) {
    for disk in disks {
        disk.log.lose_power(chance);
        disk.checkpoints.iter().for_each(|disk| disk.lose_power(chance));
    }
}

/// Describes the state of each node.
fn described(mini: &Mini) -> String {
    let node = |node: &crate::support::mini::MiniNode| {
        let (status, core) = (node.replica.status(), node.replica.core());
        let core = core.map(|core| (core.config().clone(), core.last(), core.commit()));
        format!("{:?} {:?} {core:?}\n", status.phase, status.waiting_for)
    };
    mini.nodes.iter().map(node).collect()
}

/// Runs for `ms`, and links all nodes anew whenever an identity changes.
fn run_linked(mini: &mut Mini, ms: u64, known: &mut Vec<Identity>) {
    for _ in 0..ms {
        mini.run(1);
        let now: Vec<Identity> = mini.nodes.iter().map(|node| node.identity).collect();
        if now != *known {
            *known = now;
            let count = mini.nodes.len();
            (0..count).for_each(|a| (0..a).for_each(|b| mini.cut(a, b)));
            mini.link_all();
        }
    }
}

fn recover_and_open(seed: u64) -> Result<(), String> {
    let mut chance = Random::for_disk(seed.wrapping_mul(GOLDEN) ^ 99);
    let disks = machines(3);
    let mut mini = formed(&[1, 1, 1], &disks, true);
    let mut acknowledged = Vec::new();
    for number in 0..chance.below(10) {
        mini.commit(chance.below(3) as usize, &format!("before {number}"));
        acknowledged.push(format!("before {number}"));
    }
    mini.run(500);
    for (a, b) in [(0, 1), (0, 2), (1, 2)] {
        mini.cut(a, b);
    }
    mini.run(2_000);
    let survivor = chance.below(3) as usize;
    let token = mini.operate(survivor, AdminRequest::Recover);
    if !matches!(mini.nodes[survivor].answers.get(&token), Some(AdminAnswer::Recovered(_))) {
        return Err(format!("{:?}", mini.nodes[survivor].answers.get(&token)));
    }
    mini.run(1_000);
    for number in 0..chance.below(10) {
        mini.commit(survivor, &format!("after {number}"));
        acknowledged.push(format!("after {number}"));
    }
    let mut known = Vec::new();
    let time = chance.below(1_500);
    run_linked(&mut mini, time, &mut known);
    for round in 1..5_u128 {
        drop(mini);
        cut_power(&disks, &mut chance);
        mini = Mini::open_again(&[1, 1, 1], &disks, true, round);
        known.clear();
        if round < 4 {
            let time = chance.below(2_000);
            run_linked(&mut mini, time, &mut known);
            continue;
        }
        let ready = (0..600).any(|_| {
            run_linked(&mut mini, 100, &mut known);
            (0..3).all(|node| crate::support::mini::ready(&mini, node))
        });
        if !ready {
            return Err(format!("not ready: {}", described(&mini)));
        }
        run_linked(&mut mini, 1_000, &mut known);
        for node in 0..3 {
            if let Some(fact) = acknowledged.iter().find(|fact| !mini.nodes[node].knows(fact)) {
                return Err(format!("node {node} lacks {fact}: {}", described(&mini)));
            }
        }
    }
    Ok(())
}

mod slow {
    use super::*;

    /// Clusters that are ended in all ways, cut off from their power in the middle of it, and
    /// opened again.
    #[test]
    fn clusters_that_ended_somehow_come_back() {
        for_seeds(end_and_open);
    }

    /// A majority is away, a survivor goes on, all come back, and the power goes at any time.
    #[test]
    fn clusters_formed_again_come_back_after_power_cuts() {
        for_seeds(recover_and_open);
    }
}
