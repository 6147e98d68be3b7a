//! Nodes without a program beside programs: who founds the cluster, and who leads it.

use std::sync::Arc;

use quorate_cluster::replica::{Input, PeerMessage, ReplicaSettings};
use quorate_cluster::wire::{READS, READS_CLAIMS};
use quorate_cluster::{
    AdminAnswer, AdminError, AdminRequest, CallError, CallOptions, ClusterEvent, NodeId,
};

use crate::support::mini::{DDL, Mini, has_entries, others, ranks, ready, settings};
use crate::support::{Cluster, Node, PATIENCE, add_everywhere, eventually, open};

/// The schema of a node without a program: no classes, and another name.
const EMPTY: &str = "declare database other;";

/// Starts the next process of a node of three; a program has the procedure `echo`.
fn boot(mini: &mut Mini, node: usize, has_program: bool, ddl: &str) {
    let mut settings = ReplicaSettings { has_program, ..settings(node as u32, &[1; 3]) };
    settings.identity.incarnation.0 += u128::from(mini.now()) << 8;
    mini.boot_with(settings, ddl);
    if has_program {
        mini.nodes[node].procedures.register("echo", Arc::new(|_, args, _| Ok(args.to_vec())));
    }
}

/// Three blank nodes without links, of which these have no program.
fn blank(bare: &[usize]) -> Mini {
    let mut mini = Mini::open(&[], &[], false);
    for node in 0..3 {
        let has_program = !bare.contains(&node);
        boot(&mut mini, node, has_program, if has_program { DDL } else { EMPTY });
    }
    mini
}

fn form(mini: &mut Mini) {
    mini.link_all();
    mini.run_until("all are ready", |mini| (0..3).all(|node| ready(mini, node)));
    mini.run(200);
}

fn start(bare: &[usize]) -> Mini {
    let mut mini = blank(bare);
    form(&mut mini);
    mini
}

fn cut_off(mini: &mut Mini, node: usize) {
    others(node).into_iter().for_each(|other| mini.cut(node, other));
}

fn link(mini: &mut Mini, node: usize) {
    others(node).into_iter().for_each(|other| mini.link(node, other));
}

fn has_led(mini: &Mini, node: usize) -> bool {
    mini.nodes[node].events.contains(&ClusterEvent::LeaderChanged(Some(NodeId(node as u32))))
}

fn echo(mini: &mut Mini, node: usize) -> Result<Vec<u8>, CallError> {
    let call = mini.call(node, "echo", b"hello");
    mini.called(node, call).map(|result| result.bytes)
}

#[test]
fn the_third_voter_lets_the_programs_lead_after_a_dead_or_silent_leader() {
    for bare in 0..3 {
        let mut mini = start(&[bare]);
        for round in 0..6 {
            let leader = mini.leader().unwrap();
            if round % 2 == 0 {
                cut_off(&mut mini, leader);
            } else {
                mini.hold(move |from, to, _| from == leader || to == leader);
            }
            mini.run_until("the other leads", |mini| mini.leader() == Some(3 - bare - leader));
            assert_eq!(echo(&mut mini, bare).unwrap(), b"hello");
            cut_off(&mut mini, leader);
            mini.release();
            link(&mut mini, leader);
            mini.commit_when_ready(&format!("round {round}"));
        }
        let to = NodeId(bare as u32);
        let answer = mini.operate_now(0, AdminRequest::TransferLeadership { to });
        assert!(
            matches!(answer, AdminAnswer::Refused(AdminError::CannotLead { .. })),
            "{answer:?}"
        );
        assert!(!has_led(&mini, bare), "node {bare}");
    }
}

/// No other node can win then without losing a commit.
#[test]
fn with_the_longest_log_it_leads_only_to_pass_that_on_and_no_call_fails() {
    for bare in 0..3 {
        let mut mini = start(&[bare]);
        let leader = mini.leader().unwrap();
        let heir = 3 - bare - leader;
        mini.hold(move |_, to, message| to == heir && has_entries(message));
        mini.commit(leader, "acknowledged");
        cut_off(&mut mini, leader);
        let calls = [bare, heir].map(|node| (node, mini.call(node, "echo", b"hello")));
        mini.run_until("the longest log wins", |mini| has_led(mini, bare));
        mini.release();
        for (node, call) in calls {
            assert_eq!(mini.called(node, call).unwrap().bytes, b"hello");
        }
        assert_eq!(mini.leader(), Some(heir));
        assert!(mini.nodes[heir].knows("acknowledged"));
    }
}

#[test]
fn without_any_program_commits_go_on_and_calls_wait_for_one() {
    let mut mini = start(&[0, 1]);
    cut_off(&mut mini, 2);
    mini.commit(0, "without a program");
    for node in [0, 1] {
        let error = echo(&mut mini, node).unwrap_err();
        assert!(error.to_string().contains("runs without an application"), "{error}");
    }
    let call = mini.call(0, "echo", b"hello");
    boot(&mut mini, 2, true, DDL);
    link(&mut mini, 2);
    assert_eq!(mini.called(0, call).unwrap().bytes, b"hello");
    assert_eq!(mini.leader(), Some(2));
}

#[test]
fn a_restarted_program_does_not_pay_for_the_failed_transfers_before() {
    let mut mini = start(&[0, 1]);
    mini.step(2, Input::Veto { on: true });
    mini.run(22_000); // the pause between two tries has just reached its maximum
    mini.commit(0, "beside a program that must not lead");
    boot(&mut mini, 2, true, DDL);
    link(&mut mini, 2);
    assert_eq!(echo(&mut mini, 0).unwrap(), b"hello");
}

#[test]
fn among_equals_the_lead_stays_even_if_one_end_of_a_link_is_up_first() {
    let mut mini = start(&[0, 1, 2]);
    let leader = mini.leader().unwrap();
    let [other, _] = others(leader);
    mini.cut(leader, other);
    // The leader ignores the first messages, as it does while it has doubts about a peer's disk.
    for (this, that) in [(other, leader), (leader, other)] {
        let peer = mini.nodes[that].identity;
        mini.step(this, Input::PeerUp { peer, provenance: None, reads: Some(READS) });
        mini.settle();
    }
    mini.run(3_000);
    assert!(!has_led(&mini, other));
    let error = echo(&mut mini, other).unwrap_err();
    assert!(error.to_string().contains("echo"), "the procedure is unknown: {error}");
}

/// Else `open` would return, and the program's first commits would be on one node only.
#[test]
fn a_founder_is_not_ready_before_the_others_vote() {
    let mut mini = blank(&[0]);
    mini.hold(|_, _, message| matches!(message, PeerMessage::Image(_)));
    mini.link_all();
    mini.run(1_000);
    assert_eq!(mini.leader(), Some(1));
    assert!(!ready(&mini, 1));
    mini.release();
    mini.run_until("the founder is ready", |mini| ready(mini, 1));
    assert_eq!(ranks(&mini, 1), [(0, 1), (1, 1), (2, 1)]);
}

/// A node that holds a backup closes its links when it meets the founder, and comes back to join.
/// Programs with little work would else have ended the cluster by then.
#[test]
fn a_founder_waits_a_while_for_a_node_that_went_away() {
    for comes_back in [true, false] {
        let mut mini = blank(&[0]);
        mini.hold(|_, to, message| to == 2 && matches!(message, PeerMessage::Image(_)));
        mini.link_all();
        mini.run_until("the cluster is founded", |mini| mini.leader() == Some(1));
        cut_off(&mut mini, 2);
        mini.release();
        mini.run(500);
        assert!(ranks(&mini, 1).starts_with(&[(0, 1), (1, 1)]) && !ready(&mini, 1));
        if comes_back {
            link(&mut mini, 2);
        }
        mini.run_until("the founder is ready", |mini| ready(mini, 1));
        assert_eq!(ranks(&mini, 1).contains(&(2, 1)), comes_back);
    }
}

/// Such a list may be outdated, and the cluster may live on in nodes that were added later.
#[test]
fn a_list_with_removed_nodes_founds_no_empty_cluster() {
    for has_program in [true, false] {
        let mut mini = Mini::open(&[], &[], false);
        for node in 0..2 {
            let mut settings = ReplicaSettings { has_program, ..settings(node, &[1, 1, 0]) };
            settings.addresses[2].clear();
            mini.boot(settings);
        }
        mini.link_all();
        mini.run(2_000);
        assert_eq!(mini.leader(), None);
        let reasons = mini.nodes[0].replica.status().waiting_for;
        assert!(reasons[0].1.contains("lists removed nodes"), "{reasons:?}");
    }
}

#[test]
fn programs_of_an_earlier_release_join_it_and_get_the_lead() {
    for (bare, earlier) in [(2, vec![0]), (0, vec![1]), (0, vec![1, 2]), (2, vec![0, 1])] {
        let mut mini = blank(&[bare]);
        // It is the founder if both programs are old, and then has to know the database's name.
        boot(&mut mini, bare, false, "declare database mini;");
        earlier.iter().for_each(|node| mini.nodes[*node].reads &= !READS_CLAIMS);
        form(&mut mini);
        for _ in 0..2 {
            assert_eq!(echo(&mut mini, bare).unwrap(), b"hello", "{bare} beside {earlier:?}");
            let leader = mini.leader().unwrap();
            assert_ne!(leader, bare);
            cut_off(&mut mini, leader);
            assert_eq!(echo(&mut mini, bare).unwrap(), b"hello");
            link(&mut mini, leader);
        }
        mini.commit_when_ready("on all three");
    }
}

#[test]
fn hand_over_chooses_the_other_program() {
    let mut cluster = Cluster::start_by(&[1, 1, 1], |params| {
        let params = params.with_commit_limit(60_000);
        if params.node_id == 0 {
            return Node::open("test", EMPTY, params.without_program());
        }
        open(params).inspect(|node| node.db.register("echo", |_, args, _| Ok(args.to_vec())))
    });
    add_everywhere(&cluster, "shared");
    // On a busy machine the lead can move by itself at any time.
    for (from, to) in [(1, 2), (2, 1)] {
        let operator = cluster.db(from).cluster().unwrap();
        eventually("the other program takes over", || {
            operator.transfer_leadership(NodeId(from)).is_ok()
                && operator.hand_over(PATIENCE) == Ok(Some(NodeId(to)))
                && operator.hand_over(PATIENCE) == Ok(None)
        });
        assert!(operator.status().unwrap().members.iter().all(|member| member.rank == 1));
    }
    cluster.kill(1);
    let call = cluster.db(0).call_async("echo", b"hello", CallOptions::default());
    assert_eq!(call.wait().unwrap().bytes, b"hello");
    cluster.settle();
}

#[test]
fn hand_over_without_another_voter_does_nothing() {
    let cluster = Cluster::start(&[1, 0]);
    assert_eq!(cluster.db(0).cluster().unwrap().hand_over(PATIENCE), Ok(None));
    add_everywhere(&cluster, "shared");
}
