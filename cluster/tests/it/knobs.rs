//! The effects of a cluster's parameters, seen from outside. The parameters of connections are
//! tested beside the transport, and each time limit with the feature that it limits.

use std::net::TcpListener;
use std::time::Duration;

use crate::support::mini::Mini;
use crate::support::{
    Cluster, Node, Relay, add, amount, counters, eventually, free_addresses, open, open_all,
    params, put_picture, side_by_side, stop,
};
use quorate_cluster::replica::ReplicaSettings;
use quorate_cluster::{ClusterParams, Database, OpenError, Options};
use quorate_engine::{
    Access, CommitError, CommitHandle, CommitOptions, DatabaseParams, Isolation, Transaction,
};
use quorate_schema::Value;

/// A leader with one window under way for ever, and twelve more transactions of 1000 bytes: how
/// many windows it closed by now, and after `later_ms`.
fn windows(tweak: fn(&mut ReplicaSettings), later_ms: u64) -> (u64, u64) {
    let mut mini = Mini::start_with(&[1, 1, 1], |settings| {
        (settings.window_bytes, settings.window_transactions) = (1 << 20, 1_000);
        tweak(settings);
    });
    let leader = mini.leader().unwrap();
    let count = |mini: &Mini| mini.nodes[leader].replica.counters().windows;
    let before = count(&mini);
    mini.hold(|_, _, _| true);
    for number in 0..13 {
        mini.submit(leader, &format!("{number:01000}"));
        mini.settle();
    }
    let at_once = count(&mini) - before;
    mini.run_only(&[leader], later_ms);
    (at_once, count(&mini) - before)
}

#[test]
fn a_window_closes_by_count_by_bytes_and_by_time() {
    assert_eq!(windows(|_| {}, 50), (1, 1), "nothing closes the second");
    assert_eq!(windows(|settings| settings.window_transactions = 4, 50), (1 + 3, 1 + 3));
    // Three times a thousand bytes are beyond it.
    assert_eq!(windows(|settings| settings.window_bytes = 2_500, 50), (1 + 4, 1 + 4));
    assert_eq!(windows(|settings| settings.window_timeout_ms = 40, 39), (1, 1));
    assert_eq!(windows(|settings| settings.window_timeout_ms = 40, 40), (1, 2));
}

/// Submits an insert.
fn submit(db: &Database, number: usize) -> Result<CommitHandle, CommitError> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let fields = [("name", Value::Text(number.to_string())), ("amount", Value::Signed(1))];
    tx.insert_values("Counter", &fields).unwrap();
    tx.commit_async(CommitOptions::default())
}

#[test]
fn conn_pool_factor_is_how_many_commits_are_under_way_before_others_wait() {
    let addresses = free_addresses(2);
    let wire = Relay::to(&addresses[0]);
    let seen_by_one = [wire.addr(), addresses[1].clone()];
    let nodes = open_all([0, 1], |id| {
        let list = if id == 0 { &addresses[..] } else { &seen_by_one };
        let params = params(list, &[1, 1], id).with_conn_pool_factor(25).with_commit_limit(60_000);
        Options::from(params).database(DatabaseParams::default().with_max_connections(20))
    });
    add(&mut nodes[0].db.connect().unwrap(), "works", 1).unwrap();
    // From now on no commit comes to its end.
    wire.freeze();
    let handles = Vec::from_iter((0..20).map(|number| submit(&nodes[0].db, number).unwrap()));
    let mut con = nodes[0].db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    tx.insert_values("Counter", &[]).unwrap();
    let hasty = CommitOptions::default().limit(Duration::from_millis(20));
    let error = tx.commit_with(hasty).unwrap_err();
    assert!(error.is_overloaded() && error.to_string().contains(": 5 commits"), "{error}");
    drop(con);
    wire.heal();
    for (number, handle) in handles.into_iter().enumerate() {
        match handle.wait() {
            Ok(_) => {}
            // The link may have been taken for dead meanwhile.
            Err(CommitError::NoQuorum { .. }) if number >= 5 => {}
            other => panic!("{other:?} for {number}"),
        }
    }
    assert_eq!(amount(&nodes[1].db, "works"), Some(1));
    stop(nodes);
}

/// Inserts `count` pictures of `bytes` bytes each.
fn paint(db: &Database, count: u32, bytes: usize) {
    (0..count).for_each(|number| put_picture(db, number, bytes));
}

#[test]
fn sync_msg_size_is_the_size_of_the_pieces_of_state() {
    let small = |params: ClusterParams| params.with_sync_msg_size(8_000);
    let mut cluster = Cluster::start_with(&[1, 0], small);
    paint(cluster.db(0), 200, 1_000);
    cluster.kill(1);
    cluster.open_all(&[1]);
    let total = cluster.db(0).applier().image_stream().total_bytes();
    let pieces = counters(cluster.db(1)).pieces_received;
    let size = total / pieces;
    assert!((4_000..=10_000).contains(&size), "{total} bytes in {pieces} pieces");
    cluster.stop();
}

#[test]
fn sync_rate_holds_the_state_back() {
    // A second piece would be due in a quarter of an hour.
    let slow = |params: ClusterParams| params.with_sync_msg_size(1_024).with_sync_rate(1);
    let mut cluster = Cluster::start_with(&[1, 0], slow);
    paint(cluster.db(0), 20, 1_000);
    cluster.kill(1);
    let params = params(&cluster.addresses, &cluster.ranks, 1).with_connect(3_000, 50);
    let refused = open(params).map(|_| ());
    assert!(matches!(refused, Err(OpenError::Timeout { .. })), "{refused:?}");
    assert_eq!(counters(cluster.db(0)).pieces_sent, 1);
}

/// The bytes that a leader sends to a joining node: the state, and then the committed windows.
fn sent_to_a_joiner(tweak: fn(ClusterParams) -> ClusterParams) -> u64 {
    let addresses = free_addresses(2);
    let wire = Relay::to(&addresses[0]);
    let seen_by_one = [wire.addr(), addresses[1].clone()];
    let params = |id| tweak(params(if id == 0 { &addresses } else { &seen_by_one }, &[1, 0], id));
    let mut nodes = open_all([0, 1], params);
    paint(&nodes[0].db, 200, 5_000);
    let has_all = |nodes: &[Node]| nodes[1].db.visible_index() >= nodes[0].db.visible_index();
    // Commits do not wait for a node without rank.
    eventually("it has all windows", || has_all(&nodes));
    drop(nodes.pop());
    nodes.push(open(params(1)).unwrap());
    eventually("it has all", || has_all(&nodes));
    assert_eq!(nodes[0].db.state_hash(), nodes[1].db.state_hash());
    stop(nodes);
    wire.carried()
}

#[test]
fn compression_shortens_windows_and_state_on_the_wire() {
    // The same megabyte twice: in windows, then as state.
    let plain = sent_to_a_joiner(|params| params);
    let short = sent_to_a_joiner(|params| params.with_compression(4_096));
    assert!(plain > 2_000_000 && short < plain / 4, "{short} bytes instead of {plain}");
}

#[test]
fn log_keep_is_how_much_of_the_log_stays() {
    let first_entry = |log_keep_bytes| {
        let alone = params(&free_addresses(1), &[1], 0).with_window(1_024, 1, 0);
        let node = open(alone.with_log_keep(log_keep_bytes)).unwrap();
        paint(&node.db, 40, 10_000);
        let (first, last) = node.db.cluster_status().unwrap().log_entries;
        stop(vec![node]);
        assert!(last > 40, "{last}");
        first
    };
    assert_eq!(first_entry(64 << 20), 1, "all of it");
    let (some, few) = (first_entry(200_000), first_entry(1));
    assert!(1 < some && some < few, "{some} and {few}");
}

#[test]
fn no_more_of_the_log_is_kept_than_a_small_state_is_worth() {
    const ROUNDS: u64 = 24;
    let node = open(params(&free_addresses(1), &[1], 0).with_log_keep(64 << 20)).unwrap();
    let first_kept = || node.db.cluster_status().unwrap().log_entries.0;
    paint(&node.db, 1, 1_000_000);
    let zero = [Value::Unsigned(0)];
    for round in 0..ROUNDS {
        let bytes = ("bytes", Value::Bytes(vec![round as u8; 1_000_000]));
        let again = |tx: &Transaction<'_>| {
            let (picture, _) = tx.find_record("Picture", "by_number", &zero)?.expect("it is there");
            tx.update_fields(picture, std::slice::from_ref(&bytes))
        };
        node.db.transact(Isolation::Snapshot, again).unwrap();
    }
    let short = first_kept();
    assert!(short > ROUNDS - 4 && short < ROUNDS, "4 MiB of a log of {ROUNDS}: from {short}");
    stop(vec![node]);
}

#[test]
fn ipv6_addresses_form_a_cluster() {
    let six = |addr: &String| addr.replace("127.0.0.1", "[::1]");
    let addresses: Vec<String> = free_addresses(2).iter().map(six).collect();
    let opened = side_by_side([0, 1], |id| open(params(&addresses, &[1, 1], id)));
    if TcpListener::bind("[::1]:0").is_err() {
        // A machine without IPv6 says so.
        let refused = |node: &Result<Node, OpenError>| matches!(node, Err(OpenError::Bind { .. }));
        assert!(opened.iter().all(refused));
        return quorate_kit::skip("this machine has no IPv6 on loopback");
    }
    let nodes: Vec<Node> = opened.into_iter().map(Result::unwrap).collect();
    add(&mut nodes[0].db.connect().unwrap(), "six", 6).unwrap();
    eventually("it is there", || amount(&nodes[1].db, "six") == Some(6));
    stop(nodes);
}
