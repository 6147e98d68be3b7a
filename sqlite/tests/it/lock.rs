//! The write lock in the leader's memory, alone and beside writers that have only tickets.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::task::Waker;
use std::time::Duration;

use quorate::{Database, GuestOptions, LeaderLock, LockStatus, NodeId};
use quorate_kit::cluster::Cluster;
use quorate_kit::{side_by_side, until};
use quorate_sqlite::rusqlite::ErrorCode;
use quorate_sqlite::{Abandoned, CLASSES, Files, Holder};

use crate::support::{code, connect, reason, records, run};
use crate::writers::{ADD, behind_relay, start, sum, without_lock};

fn guest_of(cluster: &Cluster, node: u32) -> Database {
    let address = &cluster.db(0).nodes()[node as usize].addr;
    Database::visit(address, GuestOptions::default()).unwrap()
}

fn holder(database: &Database) -> Option<Holder> {
    Holder::all(&Files::of(database)).ok()?.remove("app")
}

fn leader(cluster: &Cluster) -> u32 {
    cluster.db(0).cluster_status().unwrap().leader.unwrap().0
}

#[test]
fn a_request_costs_one_commit_with_six_processes_on_three_nodes() {
    let cluster = start(&[1, 1, 1]);
    let guests = [0, 1, 2].map(|node| guest_of(&cluster, node));
    let before = cluster.db(0).visible_index().0;
    side_by_side(guests.iter().chain(cluster.live().map(|node| &node.db)), |database| {
        (0..20).for_each(|_| run(&connect(database), ADD));
    });
    assert_eq!(sum(cluster.db(0)), 120);
    let commits = cluster.db(0).visible_index().0 - before;
    assert!(commits <= 132, "{commits}");
}

#[test]
fn a_holder_is_named_and_keeps_its_lock_under_a_new_leader() {
    let cluster = start(&[1, 1, 1]);
    let [first, second] = [0, 1].map(|node| connect(cluster.db(node)));
    run(&first, "BEGIN; UPDATE t SET n = 10");
    second.busy_timeout(Duration::ZERO).unwrap();
    assert_eq!(code(second.execute(ADD, [])), Some(ErrorCode::DatabaseBusy));
    let name = format!("process {} on node 0", std::process::id());
    assert!(reason(&second).contains(&format!("held by {name}, for ")), "{}", reason(&second));

    let third = connect(cluster.db(2));
    let waiter = std::thread::spawn(move || run(&third, ADD));
    for _ in 0..3 {
        let next = NodeId((leader(&cluster) + 1) % 3);
        cluster.db(0).cluster().unwrap().transfer_leadership(next).unwrap();
        until(|| holder(cluster.db(next.0)).is_some_and(|holder| holder.name == name));
    }
    run(&first, "COMMIT");
    waiter.join().unwrap();
    assert_eq!(sum(cluster.db(0)), 11);
}

#[test]
fn a_broken_connection_only_suspends_the_lock() {
    let cluster = start(&[1]);
    let (relay, guest) = behind_relay(&cluster);
    let (first, second) = (connect(&guest), connect(cluster.db(0)));
    run(&first, "BEGIN; UPDATE t SET n = 10");
    relay.cut();
    let waiter = std::thread::spawn(move || run(&second, ADD));
    until(|| guest.guest_status().unwrap().node.is_none());
    relay.heal();
    run(&first, "COMMIT");
    waiter.join().unwrap();
    assert_eq!(sum(cluster.db(0)), 11);
}

/// Without a waiter, silence would never end the lock.
#[test]
fn a_goodbye_to_a_follower_ends_the_lock() {
    let cluster = start(&[1, 1]);
    let follower = 1 - leader(&cluster);
    let guest = guest_of(&cluster, follower);
    let mut lock = LeaderLock::new(&guest, CLASSES[0], "app");
    lock.request(Duration::ZERO);
    until(|| lock.poll(Waker::noop()).is_ok() && *lock.status() == LockStatus::Held);
    assert!(holder(cluster.db(0)).is_some());
    without_lock(cluster.db(follower)); // so that the release by `drop` does not arrive
    drop((lock, guest));
    until(|| Holder::all(&Files::of(cluster.db(1 - follower))).unwrap().is_empty());
}

#[test]
fn writers_with_and_without_the_lock_take_turns() {
    let cluster = start(&[1, 1, 1]);
    without_lock(cluster.db(2));
    let (older, counts) = (connect(cluster.db(2)), [0, 1, 2].map(|_| AtomicU32::new(0)));
    let waiter = std::thread::spawn(move || run(&older, ADD));
    until(|| records(cluster.db(0))[2] == 2);
    Abandoned::make_way(&Files::of(cluster.db(0))).unwrap();
    waiter.join().unwrap();

    // None rests until all have had their share.
    side_by_side(0..3, |node| {
        let app = connect(cluster.db(node));
        while counts.iter().any(|count| count.load(Ordering::Relaxed) < 20) {
            run(&app, ADD);
            counts[node as usize].fetch_add(1, Ordering::Relaxed);
        }
    });
    assert_eq!(sum(cluster.db(0)), 1 + counts.map(AtomicU32::into_inner).iter().sum::<u32>());
    until(|| records(cluster.db(0))[2] == 0);

    let apps = [0, 2].map(|node| connect(cluster.db(node)));
    for (first, second) in [(&apps[0], &apps[1]), (&apps[1], &apps[0])] {
        second.busy_timeout(Duration::from_millis(30)).unwrap();
        run(first, "BEGIN IMMEDIATE");
        assert_eq!(code(second.execute(ADD, [])), Some(ErrorCode::DatabaseBusy));
        run(first, "COMMIT");
    }
}

/// Ruby's handler needs the global lock to return, and a later writer holds that while it waits.
#[test]
fn a_writer_does_not_block_behind_one_that_is_in_its_busy_handler() {
    static ENTERED: AtomicBool = AtomicBool::new(false);
    static MAY_RETURN: AtomicBool = AtomicBool::new(false);
    fn handler(_: i32) -> bool {
        ENTERED.store(true, Ordering::SeqCst);
        until(|| MAY_RETURN.load(Ordering::SeqCst));
        true
    }
    let cluster = start(&[1]);
    let (relay, guest) = behind_relay(&cluster);
    let [waiter, latecomer] = [(); 2].map(|()| connect(&guest));
    // Without a node, the first writer keeps its place in the queue while its handler runs.
    relay.cut();
    waiter.busy_handler(Some(handler)).unwrap();
    let waiting = std::thread::spawn(move || run(&waiter, ADD));
    until(|| ENTERED.load(Ordering::SeqCst));
    relay.heal();
    latecomer.busy_timeout(Duration::from_millis(20)).unwrap();
    until(|| code(latecomer.execute(ADD, [])) == Some(ErrorCode::DatabaseBusy));
    MAY_RETURN.store(true, Ordering::SeqCst);
    waiting.join().unwrap();
    assert_eq!(sum(cluster.db(0)), 1);
}
