//! Long work is done beside the replica, which keeps its cluster alive meanwhile.

use quorate_cluster::replica::Input;
use quorate_engine::{CommitError, CommitOptions, TransactionId};
use std::time::Duration;

use crate::support::mini::Mini;

/// Three nodes that take a fact with a long name for large, and whose jobs wait for the test.
fn working() -> (Mini, usize, usize) {
    let mut mini = Mini::start(&[1, 1, 1]);
    mini.hold_jobs(100);
    let leader = mini.leader().unwrap();
    (mini, leader, (leader + 1) % 3)
}

fn large(name: &str) -> String {
    name.repeat(3_000)
}

fn term(mini: &Mini, node: usize) -> u64 {
    mini.nodes[node].replica.status().term.0
}

fn result(mini: &Mini, node: usize, id: TransactionId) -> Option<Result<(), CommitError>> {
    mini.nodes[node].completed.get(&id).map(|result| result.clone().map(drop))
}

/// Each job takes `ms`, until none is left.
fn work_slowly(mini: &mut Mini, ms: u64) {
    while mini.nodes.iter().any(|node| node.job.is_some()) {
        mini.run(ms);
        (0..3).for_each(|node| mini.finish_job(node));
        mini.settle();
    }
}

#[test]
fn a_large_commit_and_those_behind_it_outlast_their_time_limit_without_an_election() {
    for origin in 0..3 {
        let (mut mini, leader, follower) = working();
        let before = term(&mini, leader);
        let first = mini.submit(origin, &large("a"));
        mini.settle();
        assert!(mini.nodes[leader].job.is_some(), "the leader certifies it beside");
        let second = mini.submit(follower, "small");
        work_slowly(&mut mini, 4_000); // twice, and the time limit is 5 s
        assert_eq!(result(&mini, origin, first), Some(Ok(())));
        assert_eq!(result(&mini, follower, second), Some(Ok(())));
        assert!((0..3).all(|node| term(&mini, node) == before));
        assert!(mini.nodes.iter().all(|node| node.knows(&large("a")) && node.knows("small")));
    }
}

#[test]
fn the_callers_own_time_limit_counts_long_work() {
    let (mut mini, leader, _) = working();
    mini.submit(leader, &large("a"));
    let hasty = mini.prepare(leader, "small");
    let options = CommitOptions::default().limit(Duration::from_millis(50));
    mini.step(leader, Input::Submit((&hasty).into(), options));
    mini.run(51);
    assert_eq!(result(&mini, leader, hasty.id), Some(Err(CommitError::InDoubt(hasty.id))));
}

#[test]
fn a_small_commit_needs_no_job() {
    let (mut mini, _, follower) = working();
    mini.commit(follower, "small");
    assert!(mini.nodes.iter().all(|node| node.job.is_none()));
}

#[test]
fn a_commit_behind_a_large_one_is_certified_against_it() {
    let (mut mini, leader, follower) = working();
    let late = mini.prepare(follower, &large("a"));
    let first = mini.submit(leader, &large("a"));
    mini.step(follower, Input::Submit((&late).into(), CommitOptions::default()));
    work_slowly(&mut mini, 10);
    assert_eq!(result(&mini, leader, first), Some(Ok(())));
    assert_eq!(result(&mini, follower, late.id), Some(Err(CommitError::Conflict)));
}

#[test]
fn followers_that_apply_a_large_commit_acknowledge_the_next_and_elect_a_leader() {
    let (mut mini, leader, follower) = working();
    mini.submit(leader, &large("a"));
    for _certified_then_applied in 0..2 {
        mini.finish_job(leader);
        mini.settle();
    }
    mini.commit(leader, "next");
    let other = 3 - leader - follower;
    assert!(mini.nodes[follower].job.is_some() && mini.nodes[other].job.is_some());
    mini.cut(leader, follower);
    mini.cut(leader, other);
    mini.run_until("another leader", |mini| mini.leader().is_some_and(|new| new != leader));
    let last = mini.submit(follower, "last");
    work_slowly(&mut mini, 10);
    assert_eq!(result(&mini, follower, last), Some(Ok(())));
    assert!(mini.nodes[other].knows(&large("a")) && mini.nodes[other].knows("next"));
}

#[test]
fn a_leader_whose_work_never_ends_loses_the_lead() {
    let (mut mini, leader, follower) = working();
    let stuck = mini.submit(leader, &large("a"));
    mini.run_until("another leader", |mini| mini.leader().is_some_and(|new| new != leader));
    mini.commit(follower, "small");
    mini.run_until("an answer", |mini| result(mini, leader, stuck).is_some());
    assert_eq!(result(&mini, leader, stuck), Some(Err(CommitError::InDoubt(stuck))));
    work_slowly(&mut mini, 10);
    assert!(mini.nodes[leader].knows("small"), "it goes on as a follower");
}

#[test]
fn a_node_without_memory_shows_nothing_of_a_commit_says_so_and_tries_again() {
    for is_leader in [false, true] {
        let (mut mini, leader, follower) = working();
        let (short, other) = if is_leader { (leader, follower) } else { (follower, leader) };
        mini.submit(other, &large("a"));
        let mut tries = 0;
        for _ in 0..500 {
            if let Some(failed) = mini.nodes[short].job.as_ref().and_then(|it| it.without_memory())
            {
                (mini.nodes[short].job, tries) = (None, tries + 1);
                mini.step(short, Input::Worked(failed));
            }
            (0..3).for_each(|node| mini.finish_job(node));
            mini.run(20);
        }
        assert!((5..20).contains(&tries), "{tries} tries");
        assert_ne!(mini.leader(), Some(short));
        mini.commit(other, "next");
        assert!(!mini.nodes[short].knows(&large("a")) && !mini.nodes[short].knows("next"));
        assert!(mini.nodes[short].replica.memory_warning().is_some());
        mini.run_until("the next try", |mini| mini.nodes[short].job.is_some());
        work_slowly(&mut mini, 10);
        assert!(mini.nodes[short].knows(&large("a")) && mini.nodes[short].knows("next"));
        assert!(mini.nodes[short].replica.memory_warning().is_none());
        mini.commit(short, "last");
    }
}

#[test]
fn a_follower_that_cannot_apply_takes_only_a_bounded_backlog() {
    let mut mini = Mini::start_with(&[1, 1, 1], |settings| settings.log_keep_bytes = 4_000);
    mini.hold_jobs(100);
    let leader = mini.leader().unwrap();
    let (slow, other) = ((leader + 1) % 3, (leader + 2) % 3);
    mini.submit(leader, &large("a"));
    for node in [leader, leader, other] {
        mini.finish_job(node);
        mini.settle();
    }
    for number in 0..100 {
        mini.commit(leader, &number.to_string());
    }
    let last = |node: usize| mini.nodes[node].replica.core().unwrap().last().0.0;
    assert!(last(slow) + 50 < last(leader), "{} of {}", last(slow), last(leader));
    // No time passes: the follower asks for the rest, and waits for no timeout of the leader.
    while mini.nodes[slow].job.is_some() {
        mini.finish_job(slow);
        mini.settle();
    }
    assert!(mini.nodes[slow].knows("99"));
}
