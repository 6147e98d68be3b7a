//! The default `now` beside nodes that take it for the year 2262.

use std::sync::Arc;

use quorate_cluster::ClusterError;
use quorate_cluster::replica::{ChangeRequest, Progress, has_default_now};
use quorate_cluster::wire::READS_DEFAULT_NOW;
use quorate_consensus::NodeId;
use quorate_engine::{SchemaChangeError, dictionary_digest};
use quorate_kit::Log;
use quorate_schema::Dictionary;

use crate::rules::restart;
use crate::support::mini::{DDL, Mini, others, ready, settings};

const RANKS: [u32; 3] = [1; 3];
const CALL: &str = "class Call { datetime seen = now; list; };";

fn with(classes: &str) -> String {
    format!("{DDL} {classes}")
}

/// Blank nodes without links.
fn blank(ddl: &str, older: Option<usize>) -> Mini {
    let mut mini = Mini::open(&[], &[], false);
    (0..3).for_each(|id| mini.boot_with(settings(id, &RANKS), ddl));
    older.into_iter().for_each(|node| mini.nodes[node].reads &= !READS_DEFAULT_NOW);
    mini
}

fn running(ddl: &str, older: Option<usize>) -> Mini {
    let mut mini = blank(ddl, older);
    mini.link_all();
    mini.commit_when_ready("first");
    mini
}

fn cut_off(mini: &mut Mini, node: usize) {
    others(node).into_iter().for_each(|other| mini.cut(node, other));
}

fn change(mini: &mut Mini, node: usize, classes: &str) -> Progress {
    let from = dictionary_digest(mini.nodes[node].database.dictionary());
    let request = ChangeRequest::new(from, Dictionary::parse(&with(classes)).unwrap(), None);
    let ask = |_| {
        mini.run(1_000);
        let now = mini.now();
        mini.nodes[node].replica.change(now, &request, true)
    };
    let is_final = |it: &Progress| matches!(it, Progress::Done(_) | Progress::Refused(_));
    (0..5).map(ask).find(is_final).unwrap_or(Progress::Preparing)
}

fn is_refused(progress: &Progress) -> bool {
    matches!(progress, Progress::Refused(SchemaChangeError::Unavailable { .. }))
}

fn expect_end_for(mini: &mut Mini, node: usize, older: u32) {
    mini.run_until("it ends", |mini| mini.nodes[node].finished.is_some());
    let error = ClusterError::OlderMember { node: NodeId(older) };
    assert_eq!(mini.nodes[node].finished, Some(Err(error)));
}

#[test]
fn no_cluster_begins_with_it_beside_an_older_node() {
    for (node, older) in [(0, 1), (1, 0)] {
        let mut mini = blank(&with(CALL), Some(older));
        mini.link(0, 1);
        mini.link(0, 2);
        expect_end_for(&mut mini, node, older as u32);
    }
}

#[test]
fn a_backup_with_it_is_restored_beside_an_older_node() {
    let mut mini = blank(&with(CALL), Some(1));
    mini.nodes[0].replica.hold_backup(Arc::new(Dictionary::parse(&with(CALL)).unwrap()));
    mini.link_all();
    mini.commit_when_ready("restored");
}

#[test]
fn a_program_that_adds_it_does_not_open_even_if_the_older_node_connects_last() {
    let mut mini = running(DDL, None);
    let leader = mini.leader().unwrap();
    let [node, older] = others(leader);
    restart(&mut mini, node, &with(CALL), &[leader]);
    mini.run(500);
    mini.relink_without(node, older, READS_DEFAULT_NOW);
    expect_end_for(&mut mini, node, older as u32);
    assert!(!has_default_now(mini.nodes[leader].database.dictionary()));
}

#[test]
fn a_node_that_was_never_met_causes_only_a_warning() {
    let (mut mini, log) = (running(DDL, None), Log::default());
    let leader = mini.leader().unwrap();
    let [node, unmet] = others(leader);
    log.of(|| {
        restart(&mut mini, node, &with(CALL), &[leader]);
        mini.run_until("it opens", |mini| ready(mini, node));
        let both = format!("{CALL} {}", CALL.replace("Call", "Other"));
        assert!(matches!(change(&mut mini, node, &both), Progress::Done(_)));
    });
    assert_eq!(log.count(&[&format!("node {unmet} is unknown"), "2262"]), 2, "{}", log.text());
}

#[test]
fn a_running_change_counts_an_absent_node_as_it_was() {
    let mut mini = running(DDL, Some(1));
    assert!(is_refused(&change(&mut mini, 0, CALL)));
    cut_off(&mut mini, 1);
    assert!(is_refused(&change(&mut mini, 0, CALL)));
    mini.nodes[1].reads |= READS_DEFAULT_NOW;
    mini.link(0, 1);
    cut_off(&mut mini, 1);
    assert!(matches!(change(&mut mini, 0, CALL), Progress::Done(_)));
}

#[test]
fn the_leader_holds_it_back_for_an_older_node_that_only_it_knows() {
    let mut mini = running(DDL, None);
    let leader = mini.leader().unwrap();
    let [node, older] = others(leader);
    mini.relink_without(leader, older, READS_DEFAULT_NOW);
    change(&mut mini, node, CALL);
    assert!(!has_default_now(mini.nodes[leader].database.dictionary()));
}

#[test]
fn an_older_node_that_comes_later_is_named_and_prevents_only_new_uses() {
    let (mut mini, log) = (running(&with(CALL), None), Log::default());
    log.of(|| {
        mini.relink_without(0, 1, READS_DEFAULT_NOW);
        mini.commit_when_ready("beside it");
    });
    assert_eq!(log.count(&["node 1 runs an older release", "2262"]), 1, "{}", log.text());
    let more = format!("class Plain {{ date day; list; }}; {CALL}");
    assert!(matches!(change(&mut mini, 0, &more), Progress::Done(_)));
    assert!(is_refused(&change(&mut mini, 0, &(more + &CALL.replace("Call", "Other")))));
}
