//! Fresh reads: a leader answers only when it is sure that it still leads.

use quorate_consensus::{Input, Output};

use super::{isolate, led_by_first, saw};

#[test]
fn a_fresh_read_waits_for_a_quorum_that_answers_after_it() {
    let mut world = led_by_first(&[1, 1, 1]);
    world.propose(0);
    world.settle();
    world.nodes[0].events.clear();
    let ready = |o: &Output| matches!(o, Output::ReadReady { token: 7, .. });
    world.step(0, Input::ReadIndex { token: 7 });
    assert!(!saw(&world, 0, ready));
    world.settle();
    let index = world.core(0).commit();
    assert!(saw(&world, 0, |o| *o == Output::ReadReady { token: 7, index }));
    // A leader that was replaced without noticing must not answer.
    isolate(&mut world, 0);
    world.nodes[0].events.clear();
    world.step(0, Input::ReadIndex { token: 7 });
    world.run(1000);
    assert!(!saw(&world, 0, ready));
    assert!(saw(&world, 0, |o| matches!(o, Output::ReadRefused { token: 7, .. })));
    let follower = world.leader().map(|leader| 3 - leader).unwrap();
    world.step(follower, Input::ReadIndex { token: 8 });
    assert!(saw(&world, follower, |o| matches!(o, Output::ReadRefused { token: 8, .. })));
}

#[test]
fn a_read_does_not_wait_for_a_voter_that_was_taken_out() {
    let mut world = led_by_first(&[1, 1]);
    world.settle();
    let members = world.core(0).config().current[..1].to_vec();
    world.step(0, Input::ReadIndex { token: 7 });
    world.step(0, Input::ProposeConfig { members });
    world.run(200);
    assert!(saw(&world, 0, |o| matches!(o, Output::ReadReady { token: 7, .. })));
}

#[test]
fn a_read_covers_entries_that_a_follower_committed_before_its_leader() {
    let mut world = led_by_first(&[1, 1, 1]);
    world.propose(0);
    for packet in std::mem::take(&mut world.packets) {
        world.deliver(packet);
    }
    let ahead = world.core(1).commit();
    assert!(ahead > world.core(0).commit());
    let answers = std::mem::take(&mut world.packets);
    world.step(0, Input::ReadIndex { token: 1 });
    world.settle();
    assert!(saw(&world, 0, |o| *o == Output::ReadReady { token: 1, index: ahead }));
    assert!(!answers.is_empty());
}
