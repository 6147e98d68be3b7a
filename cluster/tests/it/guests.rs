//! Guests hold the cluster's data, follow its commits, and commit through their node.

mod backups;
mod calls;
mod changes;
mod chosen;
mod doors;
pub(crate) mod emptying;
mod faults;
mod roles;
mod suffixes;
mod wire;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use quorate_cluster::{
    Backup, CallError, CallOptions, Database, FreshError, Freshness, GuestOptions, Options,
};
use quorate_engine::{
    Access, Acknowledge, CommitError, CommitOptions, Error, Index, Isolation, Outcome,
};
use quorate_schema::Value;

use crate::support::{Cluster, PATIENCE, add, amount, eventually, put_picture, text, try_add};

/// The options of a guest on a busy machine.
fn patient() -> GuestOptions {
    GuestOptions::default().with_timeout(PATIENCE)
}

fn visit(cluster: &Cluster, node: usize) -> Database {
    Database::visit(&cluster.addresses[node], patient()).unwrap()
}

/// Waits until the guest has caught up with a node on which nothing commits any more.
fn expect_equal(guest: &Database, node: &Database) {
    let state = |db: &Database| (db.visible_index(), db.state_hash());
    eventually("the guest holds what the node does", || state(guest) == state(node));
    guest.check().unwrap();
}

#[test]
fn guests_that_come_while_nodes_commit_end_up_with_the_same_state() {
    let cluster = Cluster::start(&[1, 1, 1]);
    (0..20).for_each(|number| put_picture(cluster.db(0), number, 100_000));
    let is_over = AtomicBool::new(false);
    let guests: Vec<Database> = thread::scope(|scope| {
        for node in 0..3 {
            let (mut con, is_over) = (cluster.db(node).connect().unwrap(), &is_over);
            scope.spawn(move || {
                for round in (0..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
                    add(&mut con, &format!("{node} {}", round % 500), 1).unwrap();
                }
            });
        }
        let options = |node: usize| Database::visit(&cluster.addresses[node], patient());
        let guests: Vec<_> = (0..3).map(options).collect();
        let later = Index(cluster.db(0).visible_index().0 + 300);
        let follow =
            |guest: &Database| guest.connect().unwrap().fresh(Freshness::AtLeast(later), None);
        let followed: Vec<_> = guests.iter().flatten().map(follow).collect();
        is_over.store(true, Ordering::SeqCst);
        assert!(followed.iter().all(Result::is_ok), "{followed:?}");
        guests.into_iter().map(Result::unwrap).collect()
    });
    cluster.settle();
    for guest in &guests {
        expect_equal(guest, cluster.db(0));
        assert!(guest.is_guest() && guest.cluster_status().is_none());
        assert_eq!((guest.name(), guest.dictionary()), ("test", cluster.db(0).dictionary()));
        eventually("it knows that it is current", || guest.guest_status().unwrap().is_current());
    }
    assert_eq!(cluster.db(0).nodes().len(), 3, "guests are no members");
    assert!(!cluster.db(0).is_guest() && cluster.db(0).guest_status().is_none());
    cluster.stop();
}

#[test]
fn a_guest_commits_like_a_node_and_reads_its_writes() {
    let cluster = Cluster::start(&[1, 1, 1]);
    let guests = [visit(&cluster, 1), visit(&cluster, 2)];
    let mut con = guests[0].connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    let fields = [("name", text("shared")), ("amount", Value::Signed(0))];
    let provisional = tx.insert_values("Counter", &fields).unwrap();
    let everywhere = CommitOptions::default().acknowledge(Acknowledge::AllLive);
    let committed = tx.commit_with(everywhere).unwrap();
    assert_eq!(committed.applied_by, Some(vec![0, 1, 2]));
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    assert!(tx.record(committed.resolve(provisional).unwrap()).unwrap().is_some());
    assert!(matches!(tx.insert_values("Counter", &fields), Err(Error::UniqueViolation { .. })));
    drop(tx);
    let outcome = guests[1].outcome(committed.id.unwrap());
    assert_eq!(outcome, Ok(Outcome::Committed(committed.index)));
    assert_eq!(amount(&guests[1], "shared"), Some(0));

    thread::scope(|scope| {
        for db in [&guests[0], &guests[0], &guests[1], cluster.db(0)] {
            let mut con = db.connect().unwrap();
            scope.spawn(move || (0..40).for_each(|_| add(&mut con, "shared", 1).unwrap()));
        }
    });
    con.fresh(Freshness::Linearizable, None).unwrap();
    assert_eq!(amount(&guests[0], "shared"), Some(160));
    cluster.settle();
    expect_equal(&guests[1], cluster.db(0));
    cluster.stop();
}

#[test]
fn many_commits_of_a_guest_can_be_under_way() {
    let cluster = Cluster::start(&[1, 1]);
    let guest = visit(&cluster, 1);
    let mut con = guest.connect().unwrap();
    let submit = |number: i64| {
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let fields = [("name", text(&number.to_string())), ("amount", Value::Signed(number))];
        tx.insert_values("Counter", &fields).unwrap();
        tx.commit_async(CommitOptions::default()).unwrap()
    };
    // More than a node lets a guest have reserved at once.
    let handles: Vec<_> = (0..1100).map(submit).collect();
    handles.into_iter().for_each(|handle| drop(handle.wait().unwrap()));
    assert!((0..1100).all(|number| amount(&guest, &number.to_string()) == Some(number)));
    cluster.stop();
}

#[test]
fn a_read_only_guest_writes_local_classes_only_and_calls_no_procedures() {
    let cluster = Cluster::start(&[1]);
    let guest = Database::visit(&cluster.addresses[0], patient().with_read_only(true)).unwrap();
    assert_eq!(try_add(&guest, "a", 1), Err(CommitError::ReadOnlyGuest));
    let note = [("text", text("mine"))];
    guest.transact(Isolation::Snapshot, |tx| tx.insert_values("Note", &note)).unwrap();
    let called = guest.connect().unwrap().call("any", b"", CallOptions::default());
    assert!(matches!(called, Err(CallError::Refused { .. })), "{called:?}");
    assert_eq!(amount(cluster.db(0), "a"), None);
    cluster.stop();
}

#[test]
fn a_guest_follows_the_writes_of_procedures() {
    let cluster = Cluster::start(&[1]);
    let guest = visit(&cluster, 0);
    cluster.db(0).register("put", |tx, _, _| {
        tx.insert_values("Counter", &[("name", text("called")), ("amount", Value::Signed(3))])?;
        Ok(Vec::new())
    });
    let mut con = cluster.db(0).connect().unwrap();
    con.call("put", b"", CallOptions::default()).unwrap();
    // Takes a log index, and writes nothing.
    con.call("put", b"", CallOptions::default()).unwrap_err();
    expect_equal(&guest, cluster.db(0));
    assert_eq!(amount(&guest, "called"), Some(3));
    assert_eq!(guest.guest_status().unwrap().images, 1);
    drop(con);
    cluster.stop();
}

#[test]
fn a_reader_waits_for_an_index_no_longer_than_it_allows() {
    let cluster = Cluster::start(&[1]);
    let guest = visit(&cluster, 0);
    let (visible, limit) = (guest.visible_index(), Some(Duration::from_millis(20)));
    let waited = guest.connect().unwrap().fresh(Freshness::AtLeast(Index(1 << 40)), limit);
    assert_eq!(waited, Err(FreshError::TimedOut { limit_ms: 20, visible }));
    cluster.stop();
}

#[test]
fn the_backup_of_a_guest_restores_like_that_of_a_node() {
    let cluster = Cluster::start(&[1]);
    try_add(cluster.db(0), "before", 1).unwrap();
    let guest = visit(&cluster, 0);
    try_add(&guest, "after", 2).unwrap();
    let mut file = Vec::new();
    let info = guest.backup(&mut file).unwrap();
    assert_eq!((&*info.name, info.state_hash), ("test", cluster.db(0).state_hash()));
    let copy = Database::restore("test", Backup::read(&file[..]).unwrap(), Options::default());
    expect_equal(&copy.unwrap(), cluster.db(0));
    cluster.stop();
}
