//! Writers on several nodes and guests take turns.

use std::time::Duration;

use quorate::{Database, DatabaseParams, GuestOptions, Isolation, Options, Transaction};
use quorate_kit::Relay;
use quorate_kit::cluster::Cluster;
use quorate_kit::counters::{self, add};
use quorate_kit::{side_by_side, until};
use quorate_sqlite::rusqlite::{ErrorCode, OpenFlags};
use quorate_sqlite::{Abandoned, CLASSES, Error, Files};

use crate::support::{ask, assert_tidy, code, connect, load, reason, records, run};

pub(crate) const ADD: &str = "UPDATE t SET n = n + 1";

pub(crate) fn start(ranks: &[u32]) -> Cluster {
    start_with(ranks, true)
}

fn start_with(ranks: &[u32], has_lock: bool) -> Cluster {
    let cluster = Cluster::start(ranks);
    cluster.live().filter(|_| !has_lock).for_each(|node| without_lock(&node.db));
    run(&connect(cluster.db(0)), "CREATE TABLE t (n); INSERT INTO t VALUES (0)");
    cluster
}

/// Makes the node's writers queue by tickets alone, as those of older releases do.
pub(crate) fn without_lock(database: &Database) {
    database.offer_service(quorate::LOCK_SERVICE, |_| Vec::new());
}

fn address(cluster: &Cluster) -> String {
    cluster.db(0).nodes()[0].addr.clone()
}

pub(crate) fn sum(database: &Database) -> u32 {
    ask(&connect(database), "SELECT n FROM t")
}

/// A guest that the test can cut off.
pub(crate) fn behind_relay(cluster: &Cluster) -> (Relay, Database) {
    let relay = Relay::to(&address(cluster));
    let options = GuestOptions::default().with_addresses::<String>([]);
    let guest = Database::visit(&relay.addr(), options.with_timeout(Duration::from_secs(3)));
    (relay, guest.unwrap())
}

#[test]
fn no_writer_fails_and_no_update_is_lost() {
    side_by_side([true, false], write_at_once);
}

fn write_at_once(has_lock: bool) {
    let cluster = start_with(&[1, 1, 1], has_lock);
    let guest = Database::visit(&address(&cluster), GuestOptions::default()).unwrap();
    side_by_side(0..8, |writer| {
        let app = connect(if writer % 4 == 3 { &guest } else { cluster.db(writer % 4) });
        if writer == 0 {
            let own_handler = |_| {
                std::thread::sleep(Duration::from_millis(10));
                true
            };
            app.busy_handler(Some(own_handler)).unwrap();
        }
        (0..25).for_each(|_| run(&app, ADD));
    });
    cluster.settle();
    for node in cluster.live() {
        assert_eq!(sum(&node.db), 200);
        assert_tidy(&node.db);
        until(|| records(&node.db)[2] == u64::from(has_lock));
    }
}

#[test]
fn only_an_open_transaction_makes_the_file_busy() {
    let cluster = start(&[1, 1]);
    let apps = [0, 1].map(|node| connect(cluster.db(node)));
    for (round, timeout_ms) in [0, 0, 30, 0].into_iter().enumerate() {
        let (first, second) = (&apps[round % 2], &apps[1 - round % 2]);
        second.busy_timeout(Duration::from_millis(timeout_ms)).unwrap();
        run(first, "BEGIN IMMEDIATE");
        assert_eq!(code(second.execute(ADD, [])), Some(ErrorCode::DatabaseBusy));
        assert_eq!(ask::<u32>(second, "SELECT n FROM t"), 0);
        run(first, "COMMIT");
    }
}

#[test]
fn a_slow_writer_keeps_its_turn_and_the_others_their_order() {
    side_by_side([true, false], wait_for_a_slow_writer);
}

fn wait_for_a_slow_writer(has_lock: bool) {
    let cluster = start_with(&[1, 1, 1], has_lock);
    let slow = connect(cluster.db(0));
    run(&slow, "BEGIN; UPDATE t SET n = 9");
    std::thread::scope(|scope| {
        for node in [1, 2] {
            let app = connect(cluster.db(node));
            scope.spawn(move || run(&app, &format!("UPDATE t SET n = n * 10 + {node}")));
            std::thread::sleep(Duration::from_secs(2));
            until(|| has_lock || records(cluster.db(0))[2] == u64::from(node) + 1);
        }
        run(&slow, "COMMIT");
    });
    assert_eq!(sum(cluster.db(0)), 912);
}

#[test]
fn a_writer_that_was_cut_off_never_commits() {
    // In the second case the file stays as the old writer knows it, and from the third on that
    // writer changes nothing in it.
    let cases = [
        (ADD, ADD, 1),
        (ADD, "BEGIN IMMEDIATE; END", 0),
        ("DELETE FROM t WHERE n", ADD, 1),
        ("DELETE FROM t WHERE n; CREATE TABLE o.s (v)", ADD, 1),
        ("END; BEGIN IMMEDIATE", ADD, 1),
    ];
    let cases = cases.into_iter().flat_map(|case| [(case, true), (case, false)]);
    side_by_side(cases, |((old, new, expected), has_lock)| {
        let cluster = start_with(&[1], has_lock);
        let (relay, guest) = behind_relay(&cluster);
        let app = connect(&guest);
        run(&app, &format!("ATTACH 'other' AS o; BEGIN; {old}"));
        relay.freeze();
        run(&connect(cluster.db(0)), new);
        relay.heal();
        until(|| guest.visible_index() >= cluster.db(0).visible_index());
        assert_eq!(code(app.execute_batch("COMMIT")), Some(ErrorCode::SystemIoFailure));
        assert!(reason(&app).contains("lost the write lock"), "{}", reason(&app));
        assert_eq!(ask::<u32>(&app, "SELECT n FROM t"), expected);
        run(&app, ADD);
        assert_eq!(sum(cluster.db(0)), expected + 1);
    });
}

#[test]
fn a_commit_without_a_node_fails_and_drops_the_cache() {
    let cluster = start(&[1]);
    let (relay, guest) = behind_relay(&cluster);
    let app = connect(&guest);
    run(&app, &format!("BEGIN; {ADD}"));
    relay.cut();
    assert_eq!(code(app.execute_batch("COMMIT")), Some(ErrorCode::SystemIoFailure));
    assert_eq!(ask::<u32>(&app, "SELECT n FROM t"), 0);
    relay.heal();
    run(&app, ADD);
    assert_eq!(sum(cluster.db(0)), 1);
}

#[test]
fn a_read_only_guest_reads() {
    let cluster = start(&[1]);
    let options = GuestOptions::default().with_read_only(true);
    let app = connect(&Database::visit(&address(&cluster), options).unwrap());
    assert_eq!(code(app.execute(ADD, [])), Some(ErrorCode::ReadOnly));
    assert_eq!(ask::<u32>(&app, "SELECT n FROM t"), 0);
}

#[test]
fn an_impatient_writer_evicts_no_waiter() {
    let cluster = start_with(&[1, 1, 1], false);
    let [first, second] = [0, 1].map(|node| connect(cluster.db(node)));
    run(&first, "BEGIN IMMEDIATE");
    let waiter = std::thread::spawn(move || run(&second, ADD));
    let tickets = || {
        let handles = |tx: &Transaction<'_>| Ok(tx.scan(CLASSES[2])?.map(|it| it.0).collect());
        cluster.db(0).transact::<Vec<_>>(Isolation::Snapshot, handles).unwrap()
    };
    std::thread::sleep(Duration::from_secs(1)); // a slow waiter may change its ticket at first
    until(|| tickets().len() == 2);
    let (before, _keeps_the_keepalive) = (tickets(), connect(cluster.db(2)));
    for _ in 0..20 {
        let impatient = connect(cluster.db(2));
        impatient.busy_timeout(Duration::ZERO).unwrap();
        assert_eq!(code(impatient.execute(ADD, [])), Some(ErrorCode::DatabaseBusy));
    }
    assert!(before.iter().all(|ticket| tickets().contains(ticket)));
    run(&first, "COMMIT");
    waiter.join().unwrap();
}

#[test]
fn a_database_without_room_for_a_ticket_can_be_emptied() {
    let cluster = Cluster::start_by(&[1], |params| {
        let small = DatabaseParams::default().with_segment_size_bytes(128 << 10);
        counters::open(Options::from(small).cluster(params))
    });
    let database = cluster.db(0);
    run(&connect(database), "CREATE TABLE t (n); INSERT INTO t VALUES (zeroblob(3000))");
    let mut connection = database.connect().unwrap();
    let standing = |tx: &Transaction<'_>| tx.delete(tx.scan(CLASSES[2])?.next().unwrap().0);
    connection.transact(Isolation::Snapshot, standing).unwrap();
    (0..).find(|name: &u32| add(&mut connection, &name.to_string(), 1).is_err());
    run(&connect(database), "DELETE FROM t");
    Files::of(database).remove("app", Duration::ZERO).unwrap();
    until(|| records(database) == [0; 3]);
}

mod slow {
    use super::*;

    #[test]
    fn the_pages_of_a_lost_writer_are_no_file_and_are_freed_without_a_write() {
        let cluster = start(&[1]);
        let (node, (relay, guest)) = (cluster.db(0), behind_relay(&cluster));
        let (files, mut abandoned) = (Files::of(node), Abandoned::default());
        let big = Files::of(&guest).connect("big").unwrap();
        run(&big, &format!("BEGIN; CREATE TABLE t (v); {}", load(750)));
        let staged = records(node)[1];
        assert!(staged > 1_000, "{staged}");
        assert_eq!(files.list().unwrap().len(), 1);
        let opened = files.connect_with("big", OpenFlags::SQLITE_OPEN_READ_WRITE);
        assert_eq!(opened.err(), Some(Error::Missing("big".into())));

        (0..2).for_each(|_| abandoned.sweep(&files).unwrap());
        assert_eq!(records(node)[1], staged, "the writer lives");

        // What a standalone database finds after its process was killed at this moment.
        let mut backup = Vec::new();
        node.backup(&mut backup).unwrap();
        let backup = quorate::Backup::read(&backup[..]).unwrap();
        assert_tidy(&Database::restore("test", backup, Options::default()).unwrap());

        relay.cut();
        abandoned.sweep(&files).unwrap();
        assert_eq!(records(node)[..2], [1, 2]);
    }
}
