//! The sweeper's thread in every kind of database, with clocks that the tests set.

use quorate_cluster::{
    AdminClient, AdminRequest, AttachOptions, Backup, CallOptions, Database, Durability,
    GuestOptions, Options,
};
use quorate_engine::{
    Access, CommitError, DatabaseParams, Interest, Isolation, Subscription, Transaction,
};
use quorate_kit::cluster::{Cluster, Node};
use quorate_kit::{Clock, PATIENCE, poll, until};
use quorate_schema::{Dictionary, Value};

const DDL: &str = "declare database d;
    class Lease { datetime until; string text; expires<until>; };
    class Ticket { datetime until; TTL_clock_time 10 sec; };
    class Sample { datetime until; string text; TTL_count 3; };
    local class Own { datetime until; expires<until>; };";

const SECOND: i64 = 1_000_000_000;

fn open(options: Options) -> Database {
    Database::open("d", Dictionary::parse(DDL).unwrap(), options).unwrap()
}

fn put(db: &Database, class: &str, seconds: i64) {
    let until = [("until", Value::DateTime(seconds * SECOND))];
    db.transact(Isolation::Snapshot, |tx| tx.insert_values(class, &until)).unwrap();
}

fn count(db: &Database, class: &str) -> u64 {
    let mut con = db.connect_internal().unwrap();
    con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap().count(class).unwrap()
}

/// Waits until the sweeper has been through all classes at this time, and no earlier lease is left.
fn await_sweeps(db: &Database, seconds: i64, later_leases: u64) {
    for _ in 0..2 {
        put(db, "Lease", seconds);
        until(|| count(db, "Lease") <= later_leases);
    }
    assert_eq!(count(db, "Lease"), later_leases);
}

fn next_is_expiry(events: &mut Subscription) -> bool {
    poll(PATIENCE, || events.try_next()).unwrap().unwrap().is_expiry()
}

#[test]
fn a_database_alone_expires_in_memory_and_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    let on_disk = Options::default().durable(Durability::sync(folder.path()));
    for options in [Options::default(), on_disk.clone()] {
        let clock = Clock::default();
        let db = open(options.clock(clock.reader()));
        let classes = ["Lease", "Ticket", "Sample", "Own"];
        (8..13).for_each(|seconds| classes.iter().for_each(|class| put(&db, class, seconds)));
        clock.set(9 * SECOND);
        await_sweeps(&db, 9, 3);
        assert_eq!(classes.map(|class| count(&db, class)), [3, 5, 3, 3]);
        clock.set(10 * SECOND);
        until(|| classes.map(|class| count(&db, class)) == [2, 0, 3, 2]);
        assert_eq!((db.statistics().expired, db.statistics().commits), (15, 22));
        db.close().unwrap();
    }
    let (tool, mut backup) = (open(on_disk.clone().sweeping(false)), Vec::new());
    tool.backup(&mut backup).unwrap();
    let copy = Database::restore("d", Backup::read(&backup[..]).unwrap(), Options::default());
    until(|| count(copy.as_ref().unwrap(), "Lease") == 0);
    assert_eq!((count(&tool, "Lease"), tool.statistics().expired), (2, 0));
    assert!(tool.statistics().expiry_lag_ms > 0);
    drop(tool);
    let db = open(on_disk);
    until(|| count(&db, "Lease") == 0);
}

#[test]
fn the_sweeper_keeps_no_database_alive() {
    for ddl in [DDL, "declare database d;"] {
        let held = std::sync::Arc::new(0);
        let seen = std::sync::Arc::downgrade(&held);
        let options = Options::default().clock(move || *held);
        drop(Database::open("d", Dictionary::parse(ddl).unwrap(), options).unwrap());
        until(|| seen.strong_count() == 0);
    }
}

#[test]
fn a_rule_that_comes_with_a_schema_change_is_followed() {
    let ddl = "declare database d; class Lease { datetime until; };";
    let alone = Database::open("d", Dictionary::parse(ddl).unwrap(), Options::default()).unwrap();
    let cluster = Cluster::start_by(&[1, 1], move |params| Node::open("d", ddl, params));
    for db in [&alone, cluster.db(1)] {
        put(db, "Lease", 1);
        let ruled = Dictionary::parse(&ddl.replace("until;", "until; expires<until>;")).unwrap();
        db.change_schema(db.dictionary(), &ruled).unwrap();
        until(|| count(db, "Lease") == 0);
    }
    cluster.stop();
}

#[test]
fn a_full_database_with_large_records_and_an_old_reader_expires() {
    let (clock, params) = (Clock::default(), DatabaseParams::default());
    let db = open(Options::from(params.with_segment_size_bytes(16 << 20)).clock(clock.reader()));
    let large = [("until", Value::DateTime(1)), ("text", "x".repeat(1 << 20).into())];
    let insert = || db.transact(Isolation::Snapshot, |tx| tx.insert_values("Lease", &large));
    while insert().is_ok() {}
    let mut con = db.connect().unwrap();
    let old = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    clock.set(1);
    until(|| count(&db, "Lease") == 0);
    assert_eq!(old.count("Lease").unwrap(), 10);
    drop(old);
    insert().unwrap();
}

#[test]
fn one_wrong_clock_deletes_nothing_and_the_next_leader_sweeps() {
    let clocks: [Clock; 3] = Default::default();
    let (given, name) = (clocks.clone(), |id| format!("expiry-{}-{id}", std::process::id()));
    let mut cluster = Cluster::start_by(&[1, 1, 1], move |params| {
        let id = params.node_id;
        let options = Options::from(params).clock(given[id as usize].reader());
        Node::open("d", DDL, options.shared(&name(id)))
    });
    for node in cluster.live() {
        node.db.register("put", |tx, _, _| tx.insert_values("Ticket", &[]).map(|_| Vec::new()));
    }
    let leader = poll(PATIENCE, || cluster.db(0).cluster_status()?.leader).unwrap().0;
    let [other, third] = [1, 2].map(|step| (leader + step) % 3);
    let db = cluster.db(other).clone();
    let patient = GuestOptions::default().with_timeout(PATIENCE);
    let guest = Database::visit(&cluster.addresses[other as usize], patient).unwrap();
    let worker = Database::attach(&name(other), AttachOptions::default()).unwrap();
    let all = [&db, cluster.db(third), &guest, &worker];
    let mut events = all.map(|db| db.subscribe(Interest::class("Ticket")).unwrap());

    clocks[other as usize].set(-1000 * SECOND);
    [&db, &guest, &worker].iter().for_each(|db| put(db, "Ticket", 0));
    db.connect().unwrap().call("put", &[], CallOptions::default()).unwrap();
    put(&db, "Lease", 500);
    clocks[other as usize].set(0);
    clocks[leader as usize].set(1000 * SECOND);
    await_sweeps(&db, 0, 1);
    assert_eq!(count(&db, "Ticket"), 4);

    put(&worker, "Own", 0);
    put(&guest, "Own", 0);
    until(|| count(&db, "Own") + count(&guest, "Own") == 0);
    cluster.kill(leader);
    clocks.iter().for_each(|clock| clock.set(500 * SECOND));
    for events in &mut events {
        (0..8).for_each(|number| assert_eq!(next_is_expiry(events), number >= 4));
    }
    until(|| worker.statistics().expired == 8);
    cluster.settle();
}

#[test]
fn early_autoids_of_two_nodes_follow_each_other_under_keep() {
    const DDL: &str = "declare database d; class Last { autoid; keep 3 by<autoid>; };";
    let cluster = Cluster::start_by(&[1, 1], |params| {
        Node::open("d", DDL, Options::default().cluster(params))
    });
    let insert = |turn: u32| {
        let db = cluster.db(turn % 2);
        db.transact(Isolation::Snapshot, |tx| tx.autoid(tx.insert_values("Last", &[])?)).unwrap()
    };
    assert!((0..100).map(insert).is_sorted());
}

#[test]
fn one_clock_that_is_ahead_moves_no_time_and_a_wrong_time_can_be_reset() {
    const DAY: i64 = 86_400 * SECOND;
    let clocks: [Clock; 3] = Default::default();
    let given = clocks.clone();
    let cluster = Cluster::start_by(&[1, 1, 1], move |params| {
        let clock = given[params.node_id as usize].reader();
        Node::open("d", DDL, Options::from(params).clock(clock))
    });
    for node in cluster.live() {
        node.db.register("day", |tx, _, call| {
            tx.insert_values("Sample", &[]).map(|_| vec![(call.time_ms() / 86_400_000) as u8])
        });
    }
    let leader = poll(PATIENCE, || cluster.db(0).cluster_status()?.leader).unwrap().0;
    let db = cluster.db(leader);
    let day = || db.connect().unwrap().call("day", &[], CallOptions::default()).unwrap().bytes[0];
    let problems = || format!("{:?}", db.cluster_status().unwrap().problems());
    clocks[leader as usize].set(9 * DAY);
    until(|| problems().contains("9 days ahead of the cluster"));
    assert_eq!(day(), 0);

    clocks.iter().for_each(|clock| clock.set(9 * DAY));
    until(|| day() == 9);
    clocks.iter().for_each(|clock| clock.set(0));
    until(|| problems().contains("reset-clock"));
    assert_eq!(day(), 9);
    let mut operator = AdminClient::connect(&cluster.addresses[0], PATIENCE).unwrap();
    operator.request(&AdminRequest::ResetClock).unwrap();
    assert_eq!(day(), 0);
    cluster.stop();
}

/// Sets a field of all records of a class. The record that is due at `second` expires meanwhile.
fn update_all_beside_a_sweep(
    db: &Database,
    class: &str,
    (clock, second): (&Clock, i64),
    await_sweep: impl FnOnce(u64),
) -> Result<(), CommitError> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let handles: Vec<_> = tx.scan(class).unwrap().map(|(handle, _)| handle).collect();
    for handle in &handles {
        tx.update_fields(*handle, &[("flag", Value::Signed(second))]).unwrap();
    }
    clock.set(second * SECOND);
    await_sweep(handles.len() as u64);
    tx.commit().map(drop)
}

const FLAGGED: &str = "declare database d;
    class Lease { datetime until; int8 flag; expires<until>; };
    local class Own { datetime until; int8 flag; expires<until>; };
    class Other { datetime until; expires<until>; };
    local class OwnOther { datetime until; expires<until>; };";

/// One record of `class` is due at each second from `first` on. The same thread sweeps `other`.
fn sweeps_give_way(db: &Database, [class, other]: [&str; 2], clock: &Clock, first: i64) {
    const RECORDS: i64 = 4000;
    let due = |at: i64| if at < 2 { (first + at) * SECOND } else { i64::MAX / 2 };
    let insert = |tx: &Transaction<'_>, at| {
        tx.insert_values(class, &[("until", Value::DateTime(due(at)))]).map(drop)
    };
    db.transact(Isolation::Snapshot, |tx| (0..RECORDS).try_for_each(|at| insert(tx, at))).unwrap();
    let lost = update_all_beside_a_sweep(db, class, (clock, first), |records| {
        until(|| count(db, class) < records);
    });
    assert_eq!(lost, Err(CommitError::Conflict));
    let before = count(db, class);
    let again = update_all_beside_a_sweep(db, class, (clock, first + 1), |_| {
        for _ in 0..2 {
            put(db, other, first + 1);
            until(|| count(db, other) == 0);
        }
    });
    assert_eq!(again, Ok(()));
    until(|| count(db, class) == before - 1);
}

#[test]
fn the_sweeper_of_a_standalone_database_gives_way_to_a_writer_that_it_has_defeated() {
    let folder = tempfile::tempdir().unwrap();
    let on_disk = Options::default().durable(Durability::sync(folder.path()));
    for (number, options) in [Options::default(), on_disk].into_iter().enumerate() {
        let (clock, name) = (Clock::default(), format!("way-{}-{number}", std::process::id()));
        let options = options.clock(clock.reader()).shared(&name);
        let db = Database::open("d", Dictionary::parse(FLAGGED).unwrap(), options).unwrap();
        sweeps_give_way(&db, ["Lease", "Other"], &clock, 10);
        sweeps_give_way(&db, ["Own", "OwnOther"], &clock, 20);
        let worker = Database::attach(&name, AttachOptions::default()).unwrap();
        sweeps_give_way(&worker, ["Lease", "Other"], &clock, 30);
    }
}

#[test]
fn the_sweeper_of_a_cluster_gives_way_to_a_writer_on_any_node_or_guest() {
    let clock = Clock::default();
    let given = clock.clone();
    let cluster = Cluster::start_by(&[1, 1], move |params| {
        Node::open("d", FLAGGED, Options::from(params).clock(given.reader()))
    });
    let patient = GuestOptions::default().with_timeout(PATIENCE);
    let guest = Database::visit(&cluster.addresses[1], patient).unwrap();
    for (db, first) in [(cluster.db(0), 10), (cluster.db(1), 20), (&guest, 30)] {
        sweeps_give_way(db, ["Lease", "Other"], &clock, first);
    }
    drop(guest);
    cluster.stop();
}
