//! Guests under faults: a node that dies or loses its quorum, a broken connection, a slow guest.

use std::thread;
use std::time::Duration;

use quorate_cluster::{ClusterParams, Database, FreshError, Freshness, NodeId, Options};
use quorate_engine::{
    Access, CommitError, CommitOptions, DatabaseParams, Isolation, TapEnd, Tapped,
};
use quorate_schema::Value;

use super::wire::{ANSWER_LOST, COMMIT_LOST, SLOW, Wire};
use super::{expect_equal, patient, put_picture, visit};
use crate::support::{
    Cluster, PATIENCE, Relay, amount, dictionary, eventually, free_addresses, params, text, try_add,
};

fn problem(guest: &Database) -> String {
    guest.guest_status().unwrap().problem.unwrap_or_default()
}

fn repaint(db: &Database, number: u32, bytes: usize) {
    let (key, bytes) =
        ([Value::Unsigned(number.into())], [("bytes", Value::Bytes(vec![8; bytes]))]);
    let changed = db.transact(Isolation::Snapshot, |tx| {
        tx.update_fields(tx.find_record("Picture", "by_number", &key)?.unwrap().0, &bytes)
    });
    changed.unwrap();
}

#[test]
fn a_guest_moves_when_its_node_dies_and_says_so_when_the_cluster_is_lost() {
    let mut cluster = Cluster::start(&[1, 1, 1]);
    let guest = visit(&cluster, 0);
    try_add(&guest, "first", 1).unwrap();
    cluster.kill(0);
    eventually("it commits through another node", || try_add(&guest, "second", 2).is_ok());
    expect_equal(&guest, cluster.db(1));
    eventually("it is current", || guest.guest_status().unwrap().is_current());
    let NodeId(node) = guest.guest_status().unwrap().node.unwrap();

    cluster.kill(3 - node);
    eventually("it says that there is no quorum", || problem(&guest).contains("no quorum"));
    let mut con = guest.connect().unwrap();
    // Without a node both wait for one, up to their limit.
    let mut is_refused = |limit| {
        let read = con.fresh(Freshness::Linearizable, Some(limit));
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        tx.insert_values("Counter", &[("name", text("x"))]).unwrap();
        let written = tx.commit_with(CommitOptions::default().limit(limit));
        assert!(matches!(read, Err(FreshError::NoQuorum { .. })), "{read:?}");
        assert!(matches!(written, Err(CommitError::NoQuorum { .. })), "{written:?}");
        assert_eq!(amount(&guest, "second"), Some(2));
    };
    is_refused(PATIENCE);
    let late = visit(&cluster, node as usize);
    assert_eq!((amount(&late, "second"), late.guest_status().unwrap().age), (Some(2), None));

    cluster.kill(node);
    eventually("it says that it has no node", || {
        problem(&guest).contains("cannot find a usable node")
    });
    is_refused(Duration::from_millis(10));
    cluster.open_all(&[0, 1, 2]);
    eventually("it takes no other cluster's data", || {
        problem(&guest).contains("a different cluster")
    });
    is_refused(Duration::from_millis(10));
    cluster.stop();
}

#[test]
fn a_guest_leaves_a_node_that_falls_silent() {
    let cluster = Cluster::start(&[1, 1]);
    let proxy = Relay::to(&cluster.addresses[0]);
    let options = patient().with_addresses([&cluster.addresses[1]]);
    let guest = Database::visit(&proxy.addr(), options).unwrap();
    proxy.freeze();
    try_add(cluster.db(0), "meanwhile", 1).unwrap();
    guest.connect().unwrap().fresh(Freshness::Linearizable, None).unwrap();
    assert_eq!(amount(&guest, "meanwhile"), Some(1));
    assert_eq!(guest.guest_status().unwrap().node, Some(NodeId(1)));
    cluster.stop();
}

#[test]
fn a_guest_leaves_a_node_that_has_no_part_in_the_quorum() {
    let mut cluster = Cluster::start_with(&[1, 1, 1], |params| match params.node_id {
        0 => params.with_quorum_callback(1000, |connected| connected.len() == 2),
        _ => params,
    });
    let guest = visit(&cluster, 0);
    cluster.kill(2);
    eventually("it has moved", || guest.guest_status().unwrap().node == Some(NodeId(1)));
    eventually("it commits there", || try_add(&guest, "moved", 1).is_ok());
}

#[test]
fn a_commit_whose_connection_breaks_ends_as_another_node_says() {
    let cluster = Cluster::start(&[1, 1]);
    for name in [ANSWER_LOST, COMMIT_LOST] {
        let wire = Wire::to(&cluster.addresses[0]);
        let elsewhere = Relay::to(&cluster.addresses[1]);
        elsewhere.cut();
        let options = patient().with_addresses([elsewhere.addr()]);
        let guest = Database::visit(&wire.relay.addr(), options).unwrap();
        let ended = thread::scope(|scope| {
            let commit = scope.spawn(|| try_add(&guest, name, 1));
            eventually("it is lost", || wire.has_lost());
            if name == ANSWER_LOST {
                eventually("it committed", || amount(cluster.db(0), name).is_some());
            }
            drop(wire);
            eventually("it is missed", || cluster.db(0).cluster_status().unwrap().guests == 0);
            // With these the cluster forgets the outcomes that their node has no more use for.
            (0..3)
                .for_each(|at| try_add(cluster.db(0), &format!("{at}{}", &name[..5]), 1).unwrap());
            elsewhere.heal();
            commit.join().unwrap()
        });
        // A commit that never arrived is sent again, to the other node.
        assert_eq!((ended, amount(&guest, name)), (Ok(()), Some(1)));
    }
    cluster.stop();
}

#[test]
fn a_guest_stays_with_its_node_while_a_long_commit_travels() {
    let cluster = Cluster::start(&[1, 1]);
    let wire = Wire::to(&cluster.addresses[0]);
    let guest = Database::visit(&wire.relay.addr(), patient()).unwrap();
    try_add(&guest, SLOW, 1).unwrap();
    put_picture(&guest, 1, 4 << 20);
    assert_eq!(guest.guest_status().unwrap().node, Some(NodeId(0)));
    cluster.stop();
}

#[test]
fn a_guest_that_reads_nothing_hinders_no_commit_and_starts_again() {
    let small = |params: ClusterParams| params.with_cluster_buffers(8 << 20, 256 << 10);
    let cluster = Cluster::start_with(&[1], small);
    let node = cluster.db(0);
    put_picture(node, 1, 10);
    let proxy = Relay::to(&cluster.addresses[0]);
    let guest = Database::visit(&proxy.addr(), patient().with_addresses([""; 0])).unwrap();
    proxy.freeze();
    // More than the queue and the buffers of four sockets hold.
    (0..64).for_each(|round| repaint(node, 1, (1 << 20) + round));
    proxy.heal();
    expect_equal(&guest, node);
    assert!(proxy.carried() < 48 << 20, "the node kept {} bytes for it", proxy.carried());
    eventually("it got a second image", || guest.guest_status().unwrap().images > 1);
    cluster.stop();
}

#[test]
fn an_unread_image_gives_its_memory_to_commits() {
    let options = Options::default()
        .database(DatabaseParams::default().with_segment_size_bytes(64 << 20))
        .cluster(params(&free_addresses(1), &[1], 0));
    let node = Database::open("test", dictionary(), options).unwrap();
    let _listener = node.spawn_listener().unwrap();
    (0..40).for_each(|number| put_picture(&node, number, 1 << 20));
    let mut tap = node.applier().tap(usize::MAX, || {});
    (0..40).for_each(|number| repaint(&node, number, (1 << 20) + 1));
    assert!(tap.take() == Tapped::Ended(TapEnd::Behind), "it holds its image still");
}

#[test]
fn commits_start_while_the_node_is_silent_and_closing_loses_none() {
    let cluster = Cluster::start(&[1]);
    let relay = Relay::to(&cluster.addresses[0]);
    let guest = Database::visit(&relay.addr(), patient().with_addresses([relay.addr()])).unwrap();
    let mut con = guest.connect().unwrap();
    relay.freeze();
    let start = |number: u32| {
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let new = tx.insert_values("Counter", &[("name", text(&number.to_string()))]).unwrap();
        (new, tx.commit_async(CommitOptions::default()).unwrap())
    };
    let mut handles = Vec::from_iter((0..600).map(start));
    let (new, mut first) = handles.swap_remove(0);
    assert!(first.try_wait().is_none());
    relay.heal();
    let id = first.id();
    let committed = first.wait().unwrap();
    assert!(committed.id == id && id.is_some() && committed.resolve(new).is_some());
    drop((handles, con, guest));
    eventually("all are stored", || super::changes::count(cluster.db(0), "Counter") == Some(600));
    cluster.stop();
}
