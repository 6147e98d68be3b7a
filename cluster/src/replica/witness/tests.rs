//! Tests of the rules by which a node in question has enough answers, and skips runs.

use quorate_consensus::Member as ConfigMember;

use super::*;

fn members(ranks: &[u32]) -> Vec<ConfigMember> {
    let member = |(node, rank): (usize, &u32)| ConfigMember {
        identity: Identity::new(node as u32, 1),
        rank: *rank,
    };
    ranks.iter().enumerate().map(member).collect()
}

/// Whether the answers of these nodes are enough for node 1.
fn is_enough(current: &[u32], next: Option<&[u32]>, answered: &[u32]) -> bool {
    let config = Config { current: members(current), next: next.map(members) };
    let answers = answered.iter().map(|node| (Identity::new(*node, 1), None)).collect();
    has_heard_enough(&config, Identity::new(1, 1), &answers)
}

#[test]
fn silent_nodes_may_have_decided_in_the_next_configuration() {
    // Node 0 is about to leave. Then nodes 1 and 2 are a quorum, and node 3 is none.
    let (now, next) = (&[3, 2, 2, 1], &[0, 2, 2, 1]);
    assert!(is_enough(now, None, &[0, 2]));
    assert!(!is_enough(now, Some(next), &[0, 3]));
    assert!(is_enough(now, Some(next), &[0, 2, 3]));
    // A change by one rank takes effect at once, and the nodes that missed it know nothing of it.
    assert!(!is_enough(&[1, 1, 1, 1], None, &[0, 3]));
}

#[test]
fn a_disk_from_before_an_earlier_skip_gets_ahead_of_the_runs_after_that_skip() {
    let seen = run_after_catching_up(3, Term(7)) + 100;
    assert!(run_after_catching_up(1, Term(8)) >= seen + RUNS_AHEAD);
    assert!(run_after_catching_up(seen, Term(7)) >= seen + RUNS_AHEAD);
    assert_eq!(run_after_catching_up(u32::MAX, Term(u64::MAX)), u32::MAX);
}

#[test]
fn the_answers_of_all_voters_are_always_enough() {
    assert!(is_enough(&[1, 1], None, &[0]));
    assert!(is_enough(&[1, 5, 0], None, &[0]));
    assert!(is_enough(&[0, 1], None, &[]));
    assert!(!is_enough(&[1, 1, 1], None, &[0]));
}
