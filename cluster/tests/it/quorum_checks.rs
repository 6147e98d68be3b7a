//! Operators' requests are checked against the quorum that they leave.

use quorate_cluster::replica::{Input, PeerMessage, Phase};
use quorate_cluster::{AdminAnswer, AdminError, AdminRequest, ClusterError, NodeId};

use crate::support::mini::{Mini, forced, others, ranks, set_rank};
use crate::support::{Cluster, eventually, try_add};

fn remove(node: usize) -> AdminRequest {
    AdminRequest::RemoveNode { node: NodeId(node as u32) }
}

fn is_refused(answer: &AdminAnswer) -> bool {
    matches!(answer, AdminAnswer::Refused(AdminError::WouldLoseQuorum(_)))
}

/// A cluster of equal nodes, and their ids: the leader first, and last one that is cut off.
fn with_one_down<const N: usize>() -> (Mini, [usize; N]) {
    let mut mini = Mini::start(&[1; N]);
    let leader = mini.leader().unwrap();
    let ids: [usize; N] = std::array::from_fn(|step| (leader + step) % N);
    ids[..N - 1].iter().for_each(|node| mini.cut(ids[N - 1], *node));
    mini.run(50);
    (mini, ids)
}

#[test]
fn a_change_that_would_take_the_quorum_is_refused_and_logs_nothing() {
    let (mut mini, [leader, other, down]) = with_one_down();
    let before = mini.nodes[leader].replica.applied();
    for asked in [leader, other] {
        let lower = set_rank(other as u32, 0);
        for request in [remove(other), remove(leader), lower] {
            let answer = mini.operate_now(asked, request);
            let AdminAnswer::Refused(AdminError::WouldLoseQuorum(lack)) = answer else {
                panic!("{answer:?}")
            };
            assert_eq!((lack.needed.0 as usize, 2 * lack.working_rank), (down, lack.total_rank));
        }
    }
    assert_eq!(mini.nodes[leader].replica.applied(), before);
    for harmless in [remove(down), remove(other)] {
        assert!(matches!(mini.operate_now(leader, harmless), AdminAnswer::Changed { .. }));
    }
}

#[test]
fn a_full_node_counts_only_if_the_nodes_with_room_are_no_quorum_anyway() {
    const FULL: &str = "the disk is full, and the rest of its reserve is only for operators";
    let mut mini = Mini::start(&[1; 3]);
    let leader = mini.leader().unwrap();
    let [other, full] = others(leader);
    mini.step(full, Input::DiskTrouble(Some(FULL.into())));
    mini.run(50);
    assert!(is_refused(&mini.operate_now(leader, remove(other))));
    mini.step(other, Input::DiskTrouble(Some(FULL.into())));
    mini.run(50);
    assert!(matches!(mini.operate_now(leader, remove(other)), AdminAnswer::Changed { .. }));
}

#[test]
fn a_higher_rank_for_an_absent_node_waits_for_it_and_commits_go_on() {
    let (mut mini, [leader, other, down]) = with_one_down();
    mini.operate(leader, set_rank(down as u32, 5));
    mini.run(100);
    let shown = mini.nodes[leader].replica.status().members[down].clone();
    assert_eq!((shown.rank, shown.wanted_rank), (1, 5));
    mini.commit(other, "goes on");
}

#[test]
fn of_two_concurrent_requests_only_the_one_that_leaves_a_quorum_passes() {
    for detaches in 0..=2 {
        let (mut mini, [leader, one, two, _]) = with_one_down();
        for (number, node) in [one, two].into_iter().enumerate() {
            if number < detaches {
                mini.step(node, Input::Detach);
            } else {
                mini.operate(node, remove(node));
            }
        }
        mini.run(1_000);
        let stays = |node: &usize| mini.nodes[*node].replica.phase() == Phase::Member;
        assert_eq!([one, two].into_iter().filter(stays).count(), 1, "{detaches} detaches");
        assert!(mini.nodes[leader].replica.member_list().unwrap().iter().count() >= 3);
        assert_eq!(ranks(&mini, leader).len(), 3);
        mini.commit(leader, "goes on");
    }
}

#[test]
fn a_broken_link_between_followers_refuses_no_detach() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [one, two] = others(leader);
    mini.cut(one, two);
    mini.step(one, Input::Detach);
    mini.run_until("it is out", |mini| mini.nodes[one].finished == Some(Ok(())));
    mini.commit(two, "goes on");
}

#[test]
fn a_detach_that_an_older_leader_leaves_unanswered_does_not_take_the_quorum() {
    let (mut mini, [leader, other, _]) = with_one_down();
    mini.hold(|_, _, message| matches!(message, PeerMessage::Stay(_)));
    mini.step(other, Input::Detach);
    mini.run_until("it stays", |mini| mini.nodes[other].replica.phase() == Phase::Member);
    mini.commit(leader, "goes on");
}

#[test]
fn a_node_that_is_connected_and_silent_does_not_count() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let [other, silent] = others(leader);
    mini.hold(move |from, _, _| from == silent);
    mini.run(1_500);
    assert!(is_refused(&mini.operate_now(leader, remove(other))));
}

#[test]
fn a_forced_removal_waits_for_the_missing_node_and_its_vote_is_shown_meanwhile() {
    let (mut mini, [leader, other, down]) = with_one_down();
    mini.operate(leader, forced(remove(other)));
    mini.run(100);
    let shown = mini.nodes[leader].replica.status().members[other].clone();
    assert_eq!((shown.node.0 as usize, shown.rank, shown.wanted_rank), (other, 1, 0));
    mini.link(down, leader);
    mini.run_until("it is out", |mini| mini.nodes[other].finished.is_some());
    assert_eq!(mini.nodes[leader].replica.status().members.len(), 2);
}

#[test]
fn a_refused_detach_leaves_its_node_at_work_and_the_status_counts_a_removed_voter() {
    let mut cluster = Cluster::start(&[1, 1, 1]);
    cluster.kill(2);
    let status = |node| cluster.db(node).cluster_status().unwrap();
    eventually("both know", || [0, 1].map(|node| status(node).can_lose()) == [Some(0); 2]);
    for node in [0, 1] {
        let refused = cluster.db(node).connect().unwrap().detach();
        assert!(matches!(refused, Err(ClusterError::WouldLoseQuorum(_))), "{refused:?}");
        try_add(cluster.db(node), &format!("by {node}"), 1).unwrap();
    }
    let operator = cluster.db(0).cluster().unwrap();
    std::thread::spawn(move || operator.request(forced(remove(1))));
    eventually("it is logged", || status(0).members[1].info.qrank == 0);
    eventually("it still counts", || status(0).ready && status(0).can_lose() == Some(0));
}
