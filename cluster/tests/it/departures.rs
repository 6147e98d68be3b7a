//! Members that leave or are replaced, and come back or do not: replicas in one thread, with the
//! test controlling the network.

use crate::support::mini::{Mini, MiniNode, ranks, ready, set_rank, settings};
use quorate_cluster::AdminRequest;
use quorate_cluster::replica::{Input, PeerMessage, Phase, ReplicaSettings};
use quorate_consensus::{Identity, NodeId};

/// Three nodes, of which node 2 does not lead. A blank process has replaced node 2, and waits for
/// the state as a learner. Also returns the leader and node 2's former incarnation, which is away.
fn learner_in_place() -> (Mini, usize, MiniNode) {
    let mut mini = Mini::start(&[1, 1, 1]);
    if mini.leader() == Some(2) {
        mini.operate_now(2, AdminRequest::TransferLeadership { to: NodeId(0) });
    }
    let leader = mini.leader().unwrap();
    (0..2).for_each(|other| mini.cut(2, other));
    let former = mini.nodes.pop().unwrap();
    let mut again = settings(2, &[1, 1, 1]);
    again.identity = Identity::new(2, 999);
    mini.boot(again);
    mini.hold(|_, _, message| matches!(message, PeerMessage::Image(_)));
    mini.link(2, leader);
    mini.run_until("a learner", |mini| ranks(mini, leader).contains(&(2, 0)));
    (mini, leader, former)
}

/// The learner is gone, and the former self is back.
fn former_is_back(mini: &mut Mini, leader: usize, former: MiniNode) {
    mini.cut(2, leader);
    mini.release();
    mini.nodes.pop();
    mini.nodes.push(former);
    (0..2).for_each(|other| mini.link(2, other));
}

#[test]
fn a_learner_whose_former_self_is_back_is_forgotten() {
    let (mut mini, leader, former) = learner_in_place();
    former_is_back(&mut mini, leader, former);
    let wanted = [(0, 1), (1, 1), (2, 1)];
    mini.run_until("it is forgotten", |mini| (0..3).all(|node| ranks(mini, node) == wanted));
    mini.commit(2, "by the former self");
}

#[test]
fn the_absent_one_of_two_learners_of_a_node_is_forgotten() {
    let (mut mini, leader, former) = learner_in_place();
    mini.cut(2, leader);
    mini.operate_now(leader, set_rank(2, 0));
    mini.run_until("two learners", |mini| ranks(mini, leader)[2..] == [(2, 0), (2, 0)]);
    let former_self = former.identity;
    former_is_back(&mut mini, leader, former);
    let wanted = [(0, 1), (1, 1), (2, 0)];
    mini.run_until("it is forgotten", |mini| (0..3).all(|node| ranks(mini, node) == wanted));
    let config = mini.nodes[leader].replica.core().unwrap().config().clone();
    assert!(config.contains(former_self), "{config:?}");
    mini.commit(2, "by the former self");
}

#[test]
fn a_learner_that_made_way_for_its_former_self_may_come_again() {
    let (mut mini, leader, former) = learner_in_place();
    mini.cut(2, leader);
    mini.release();
    let learner = mini.nodes.pop().unwrap();
    mini.nodes.push(former);
    (0..2).for_each(|other| mini.link(2, other));
    let wanted = [(0, 1), (1, 1), (2, 1)];
    mini.run_until("it is forgotten", |mini| ranks(mini, leader) == wanted);
    (0..2).for_each(|other| mini.cut(2, other));
    mini.nodes.pop();
    let identity = learner.identity;
    mini.nodes.push(learner);
    (0..2).for_each(|other| mini.link(2, other));
    mini.run_until("ready", |mini| ready(mini, 2));
    assert_eq!(mini.nodes[leader].replica.core().unwrap().config().rank_of(identity), 1);
    mini.commit(2, "by the new self");
}

#[test]
fn a_learner_that_was_forgotten_when_its_former_self_left_may_come_again() {
    let (mut mini, leader, former) = learner_in_place();
    mini.cut(2, leader);
    let learner = mini.nodes.pop().unwrap();
    mini.nodes.push(former);
    // It asks to leave before the leader sees that it is back.
    mini.hold(|from, _, message| from == 2 && matches!(message, PeerMessage::Standing(_)));
    mini.link(2, leader);
    mini.step(2, Input::Detach);
    mini.run_until("it is out", |mini| mini.nodes[2].finished.is_some());
    assert_eq!(ranks(&mini, leader), [(0, 1), (1, 1)]);
    mini.cut(2, leader);
    mini.release();
    mini.nodes.pop();
    mini.nodes.push(learner);
    (0..2).for_each(|other| mini.link(2, other));
    mini.run_until("ready", |mini| ready(mini, 2));
    mini.commit(2, "by the new self");
}

#[test]
fn a_learner_that_left_is_not_taken_in_again_by_the_next_leader() {
    let mut mini = Mini::start(&[1, 1, 0]);
    let leader = mini.leader().unwrap();
    let next = 1 - leader;
    mini.hold(move |from, to, message| {
        (from, to) == (2, next) && matches!(message, PeerMessage::Leave)
    });
    mini.step(2, Input::Detach);
    mini.run_until("the learner is out", |mini| mini.nodes[2].finished.is_some());
    mini.cut(2, leader);
    // The next leader has not noticed yet that the learner is gone.
    mini.step(leader, Input::Detach);
    mini.run_until("the leader is out", |mini| mini.nodes[leader].finished.is_some());
    mini.cut(leader, next);
    mini.run_until("another leads", |mini| mini.leader() == Some(next));
    mini.run(200);
    assert_eq!(ranks(&mini, next), [(next as u32, 1)]);
    mini.step(next, Input::Detach);
    mini.run_until("the last one is out", |mini| mini.nodes[next].finished.is_some());
    assert!(matches!(mini.nodes[next].finished, Some(Ok(()))));
}

#[test]
fn a_learner_whose_other_self_came_and_left_is_taken_in_again() {
    let mut mini = Mini::start(&[1, 1, 0]);
    let leader = mini.leader().unwrap();
    (0..2).for_each(|other| mini.cut(2, other));
    let former = mini.nodes.pop().unwrap();
    let mut again = settings(2, &[1, 1, 0]);
    again.identity = Identity::new(2, 999);
    mini.boot(again);
    (0..2).for_each(|other| mini.link(2, other));
    mini.run_until("the other self", |mini| ready(mini, 2));
    mini.step(2, Input::Detach);
    mini.run_until("it is out", |mini| mini.nodes[2].finished.is_some());
    (0..2).for_each(|other| mini.cut(2, other));
    mini.commit(0, "while nobody is there");
    mini.nodes.pop();
    let identity = former.identity;
    mini.nodes.push(former);
    (0..2).for_each(|other| mini.link(2, other));
    mini.run_until("the former self", |mini| {
        let config = mini.nodes[leader].replica.core().unwrap().config().clone();
        config.contains(identity) && ready(mini, 2) && mini.nodes[2].knows("while nobody is there")
    });
    mini.commit(2, "by the former self");
}

#[test]
fn a_late_notice_that_a_member_is_out_changes_nothing() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let member = (leader + 1) % 3;
    let from = mini.nodes[leader].identity;
    let (entry, term) = mini.nodes[leader].replica.core().unwrap().last();
    mini.step(member, Input::Receive { from, message: PeerMessage::Left { entry, term } });
    mini.run_until("in again", |mini| ready(mini, member));
    mini.commit(member, "as before");
}

#[test]
fn a_late_request_to_leave_takes_out_a_lagging_member_only_for_a_moment() {
    let mut mini = Mini::start_with(&[1, 1, 1], |settings| settings.log_keep_bytes = 1);
    let leader = mini.leader().unwrap();
    let behind = (leader + 1) % 3;
    let others = [leader, (leader + 2) % 3];
    others.into_iter().for_each(|other| mini.cut(behind, other));
    mini.commit(leader, "while one is behind");
    mini.hold(|_, _, message| matches!(message, PeerMessage::Image(_)));
    others.into_iter().for_each(|other| mini.link(behind, other));
    mini.run(50);
    // An earlier run asked to leave; this run does not know that, and is not told that it is out.
    let from = mini.nodes[behind].identity;
    mini.step(leader, Input::Receive { from, message: PeerMessage::Leave });
    mini.run_until("it is out", |mini| ranks(mini, leader).len() == 2);
    mini.release();
    mini.run_until("in again", |mini| ranks(mini, leader).len() == 3 && ready(mini, behind));
    mini.commit(behind, "as before");
}

#[test]
fn a_leader_ignores_a_notice_that_it_is_out() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let from = mini.nodes[(leader + 1) % 3].identity;
    let (entry, term) = mini.nodes[leader].replica.core().unwrap().last();
    mini.step(leader, Input::Receive { from, message: PeerMessage::Left { entry, term } });
    mini.run(2_000);
    assert!(ready(&mini, leader));
}

/// A voter lost its place to a newcomer that died then, and is back: also returns the leader and
/// the voter's identity.
fn voter_without_its_place() -> (Mini, usize, Identity) {
    let (mut mini, leader, former) = learner_in_place();
    mini.release();
    mini.link(2, 1 - leader);
    mini.run_until("ready", |mini| ready(mini, 2));
    assert_eq!(mini.nodes[leader].replica.core().unwrap().config().rank_of(former.identity), 0);
    (0..2).for_each(|other| mini.cut(2, other));
    mini.nodes.pop();
    let identity = former.identity;
    mini.nodes.push(former);
    (mini, leader, identity)
}

#[test]
fn a_late_notice_that_it_is_out_does_not_end_a_voter_that_wants_to_leave() {
    let (mut mini, leader, identity) = voter_without_its_place();
    let is_left = |message: &PeerMessage| matches!(message, PeerMessage::Left { .. });
    mini.hold(|from, _, message| from == 2 && matches!(message, PeerMessage::Join { .. }));
    (0..2).for_each(|other| mini.link(2, other));
    mini.run(50);
    // The voter has heard that it is out; later messages to it are delayed.
    mini.hold(move |from, _, message| {
        is_left(message) || from == 2 && matches!(message, PeerMessage::Join { .. })
    });
    mini.run(50);
    mini.hold(move |_, _, message| is_left(message));
    mini.run_until("ready again", |mini| {
        let config = mini.nodes[leader].replica.core().unwrap().config().clone();
        ready(mini, 2) && config.rank_of(identity) == 1
    });
    mini.hold(|from, _, message| from == 2 && matches!(message, PeerMessage::Leave));
    mini.step(2, Input::Detach);
    mini.run(100);
    assert_eq!(ranks(&mini, leader), [(0, 1), (1, 1), (2, 1)]);
    assert_eq!(mini.nodes[2].finished, None, "its vote still counts");
    mini.release();
    mini.run_until("it is out", |mini| mini.nodes[2].finished.is_some());
    assert_eq!(mini.nodes[2].finished, Some(Ok(())));
    assert_eq!(ranks(&mini, leader), [(0, 1), (1, 1)]);
}

#[test]
fn a_voter_that_lost_its_place_to_one_that_died_may_come_again() {
    let (mut mini, leader, identity) = voter_without_its_place();
    (0..2).for_each(|other| mini.link(2, other));
    mini.run_until("ready again", |mini| {
        let config = mini.nodes[leader].replica.core().unwrap().config().clone();
        ready(mini, 2) && config.rank_of(identity) == 1
    });
    mini.commit(2, "by the former self");
}

#[test]
fn a_last_voter_that_was_not_allowed_to_leave_gets_a_rank_again() {
    let mut mini = Mini::start(&[1, 0]);
    // The node asks all others, since it does not lead at the moment.
    mini.step(0, Input::Veto { on: true });
    mini.step(0, Input::Detach);
    mini.run(100);
    mini.step(0, Input::Veto { on: false });
    mini.run_until("it leads again", |mini| mini.leader() == Some(0));
    mini.run(100);
    assert_eq!(mini.nodes[0].finished, None);
    assert_eq!(mini.nodes[0].replica.phase(), Phase::Member, "it stays");
    mini.operate_now(0, set_rank(1, 1));
    mini.operate_now(0, set_rank(0, 0));
    mini.run_until("the other one leads", |mini| mini.leader() == Some(1));
    assert_eq!(ranks(&mini, 1), [(0, 0), (1, 1)]);
    mini.operate(1, set_rank(0, 1));
    mini.run_until("its rank", |mini| ranks(mini, 1) == [(0, 1), (1, 1)]);
}

#[test]
fn a_join_request_from_before_an_image_admits_no_node() {
    let tweak = |settings: &mut ReplicaSettings| settings.log_keep_bytes = 1;
    let mut mini = Mini::start_with(&[1, 1, 1, 0], tweak);
    let leader = mini.leader().unwrap();
    let [behind, third] = [1, 2].map(|step| (leader + step) % 3);
    [leader, third].into_iter().for_each(|other| mini.cut(behind, other));
    // A newcomer asks all nodes, is admitted, and leaves; one node receives only its request.
    let mut again = settings(3, &[1, 1, 1, 0]);
    tweak(&mut again);
    again.identity = Identity::new(3, 999);
    mini.boot(again);
    (0..3).for_each(|other| mini.link(3, other));
    mini.run_until("a learner", |mini| ready(mini, 3));
    mini.hold(move |from, to, _| (from, to) == (3, behind));
    mini.step(3, Input::Detach);
    mini.run_until("it is out", |mini| mini.nodes[3].finished.is_some());
    [leader, third].into_iter().for_each(|other| mini.cut(3, other));
    mini.commit(leader, "while one is behind");
    [leader, third].into_iter().for_each(|other| mini.link(behind, other));
    mini.run_until("an image", |mini| mini.nodes[behind].knows("while one is behind"));
    assert_eq!(mini.nodes[behind].replica.counters().images_installed, 1);
    // It leads before it notices that the newcomer's link is dead.
    let to = NodeId(behind as u32);
    mini.operate_now(behind, AdminRequest::TransferLeadership { to });
    mini.run(200);
    assert_eq!(ranks(&mini, behind), [(0, 1), (1, 1), (2, 1)]);
}

#[test]
fn a_newcomer_whose_cluster_is_gone_looks_for_another() {
    let mut mini = Mini::start(&[1, 1, 1]);
    mini.cut(0, 2);
    mini.cut(1, 2);
    let mut reborn = settings(2, &[1, 1, 1]);
    reborn.identity = Identity::new(2, 900);
    mini.boot(reborn);
    mini.hold(|_, _, message| matches!(message, PeerMessage::Image(_)));
    mini.link(0, 2);
    mini.run(300);
    assert_eq!(mini.nodes[2].replica.phase(), Phase::Joining);
    // No node that could send the state is left. The newcomer holds nothing, and is free again.
    mini.cut(0, 2);
    mini.run(2_000);
    assert_eq!(mini.nodes[2].replica.phase(), Phase::Forming);
    mini.release();
    mini.link(0, 2);
    mini.link(1, 2);
    mini.run_until("it is in", |mini| ready(mini, 2));
}
