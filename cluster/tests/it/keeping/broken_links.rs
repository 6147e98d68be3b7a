//! Links that stay down while all nodes run: the lead moves to a node that reaches the others.

use std::time::Duration;

use quorate_engine::{CommitError, CommitOptions};

use crate::support::mini::Mini;
use quorate_cluster::replica::{Input, PeerMessage};

fn newest_term(mini: &Mini) -> u64 {
    mini.nodes.iter().map(|node| node.replica.status().term.0).max().unwrap()
}

#[test]
fn the_lead_moves_also_while_another_member_is_away() {
    let mut mini = Mini::start(&[1, 1, 1, 1, 1]);
    let old = mini.leader().unwrap();
    let (stranded, away) = ((old + 1) % 5, (old + 2) % 5);
    (0..5).filter(|node| *node != away).for_each(|node| mini.cut(node, away));
    mini.cut(old, stranded);
    mini.run(10_000);
    mini.commit(stranded, "through another node");
    mini.commit(old, "as before");
}

#[test]
fn a_stranded_member_names_the_missing_link() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let stranded = (leader + 1) % 3;
    mini.hold(|_, _, message| matches!(message, PeerMessage::Transfer { .. }));
    mini.cut(leader, stranded);
    let submission = mini.prepare(stranded, "in vain");
    let id = submission.id;
    let mut options = CommitOptions::default();
    options.limit = Some(Duration::from_secs(2));
    mini.step(stranded, Input::Submit((&submission).into(), options));
    mini.run(2_100);
    let refused = mini.nodes[stranded].completed[&id].clone().unwrap_err();
    assert!(matches!(refused, CommitError::NoQuorum { .. }), "{refused}");
    let expected = format!("cannot reach a leader, and is not connected to node {leader}");
    assert!(refused.to_string().contains(&expected), "{refused}");
}

mod slow {
    use super::*;

    #[test]
    fn a_member_that_reaches_the_leader_only_through_others_commits() {
        for ranks in [&[1, 1, 1][..], &[1, 1, 1, 1, 1], &[1, 1, 1, 0]] {
            let mut mini = Mini::start(ranks);
            let (old, term) = (mini.leader().unwrap(), newest_term(&mini));
            let stranded = (0..ranks.len()).rfind(|node| *node != old).unwrap();
            mini.cut(old, stranded);
            mini.commit(stranded, "through another node");
            mini.run(20_000);
            assert_eq!(newest_term(&mini), term + 1, "{ranks:?}");
            for node in 0..ranks.len() {
                mini.commit(node, &node.to_string());
            }
        }
    }

    #[test]
    fn the_lead_comes_to_rest_where_no_node_reaches_all() {
        let mut mini = Mini::start(&[1, 1, 1, 1, 1]);
        let term = newest_term(&mini);
        (0..5).for_each(|node| mini.cut(node, (node + 2) % 5));
        mini.run(150_000);
        assert!(newest_term(&mini) <= term + 5, "each node tries once");
        mini.commit(mini.leader().unwrap(), "in a ring");
    }
}
