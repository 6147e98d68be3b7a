//! Attached workers, with each kind of owner. Here both are in one process, and the worker maps the
//! memory a second time; `deaths` has real processes.

mod current;
mod damaged;
mod deaths;
mod exdb;
#[cfg(feature = "planted-bugs")]
mod shortage;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;

use quorate::*;
use quorate_kit::cluster::{Cluster, params};
use quorate_kit::counters::{self, add, amount, dictionary, text, try_add};
use quorate_kit::{PATIENCE, eventually, free_addresses, side_by_side};

fn new_name() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("test-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed))
}

fn own(name: &str, options: impl Into<Options>) -> Database {
    let db = Database::open("test", dictionary(), options.into().shared(name)).unwrap();
    let _unless_alone = db.spawn_listener();
    db
}

fn attach(name: &str) -> Database {
    let options = AttachOptions::default().with_wait(PATIENCE).with_timeout(PATIENCE);
    Database::attach(name, options.with_transact_attempts(10_000)).unwrap()
}

fn is_current(worker: &Database) -> bool {
    worker.guest_status().unwrap().is_current()
}

/// Calls `test` with an owner and its worker: alone in memory, on disk, and as a node.
fn with_each_owner(test: impl Fn(&Database, &Database)) {
    let folder = tempfile::tempdir().unwrap();
    let on_disk = Options::default().durable(Durability::sync(folder.path()));
    for options in [Options::default(), on_disk, params(&free_addresses(1), &[1], 0).into()] {
        let name = new_name();
        test(&own(&name, options), &attach(&name));
    }
}

fn note(db: &Database) {
    db.transact(Isolation::Snapshot, |tx| tx.insert_values("Note", &[("text", text("x"))]))
        .unwrap();
}

fn start_add(db: &Database, name: &str, options: CommitOptions) -> CommitHandle {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    tx.insert_values("Counter", &[("name", text(name))]).unwrap();
    tx.commit_async(options).unwrap()
}

#[test]
fn a_call_waits_for_a_node_that_is_about_to_listen() {
    let (name, node) = (new_name(), Options::from(params(&free_addresses(1), &[1], 0)));
    let owner = Database::open("test", dictionary(), node.shared(&name)).unwrap();
    owner.register("echo", |_, args, _| Ok(args.to_vec()));
    let worker = attach(&name);
    let patient = worker.call_async("echo", b"hi", CallOptions::default());
    let hasty = CallOptions::default().limit(std::time::Duration::from_millis(200));
    let refused = worker.call_async("echo", b"", hasty).wait();
    assert_eq!(refused, Err(CallError::NotListening));
    let _listener = owner.spawn_listener().unwrap();
    assert_eq!(patient.wait().unwrap().bytes, b"hi");
}

#[test]
fn a_worker_empties_a_class_in_one_operation() {
    with_each_owner(|owner, worker| {
        for (class, field) in [("Counter", "name"), ("Note", "text")] {
            assert!(crate::guests::emptying::is_emptied_at_once(worker, class, field));
        }
        owner.check().unwrap();
    });
}

#[test]
fn owner_and_worker_add_to_one_counter_and_lose_nothing() {
    with_each_owner(|owner, worker| {
        side_by_side([owner, worker, worker], |db| {
            (0..40).for_each(|_| add(&mut db.connect().unwrap(), "n", 1).unwrap());
        });
        assert_eq!([owner, worker].map(|db| amount(db, "n")), [Some(120); 2]);
        assert_eq!((worker.state_hash(), worker.check()), (owner.state_hash(), Ok(())));
        assert_eq!(worker.statistics().allowed_bytes, owner.statistics().allowed_bytes);
        assert_eq!(worker.cluster_status().is_some(), owner.cluster_status().is_some());
    });
}

#[test]
fn a_workers_reads_are_certified_against_the_owners_later_commits() {
    with_each_owner(|owner, worker| {
        let mut con = worker.connect().unwrap();
        let mut commit_after = |meanwhile: &dyn Fn(), class: &str| {
            let tx = con.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
            tx.find_record("Counter", "by_name", &[text("read")]).unwrap();
            tx.scan("Note").unwrap().count();
            let fields = [("number", Value::Unsigned(tx.snapshot().0))];
            let new = tx.insert_values(class, &fields[..usize::from(class == "Picture")]).unwrap();
            meanwhile();
            tx.commit().map(|committed| committed.resolve(new).unwrap())
        };
        let write = |name| {
            move || (0..70).for_each(|_| add(&mut owner.connect().unwrap(), name, 1).unwrap())
        };
        for class in ["Picture", "Note"] {
            let new = commit_after(&write("other"), class).unwrap();
            assert!(
                owner.transact(Isolation::Snapshot, |tx| Ok(tx.record(new)?.is_some())).unwrap()
            );
            assert_eq!(commit_after(&write("read"), class), Err(CommitError::Conflict));
            assert_eq!(commit_after(&|| note(owner), class), Err(CommitError::Conflict));
        }
    });
}

#[test]
fn many_commits_of_one_thread_can_be_under_way() {
    with_each_owner(|owner, worker| {
        let mut con = worker.connect().unwrap();
        let start = |number: u64| {
            let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let bytes = Value::Bytes(vec![7; if number == 0 { 3 << 20 } else { 10 }]);
            tx.insert_values("Picture", &[("number", Value::Unsigned(number)), ("bytes", bytes)])
                .unwrap();
            tx.commit_async(CommitOptions::default()).unwrap()
        };
        let mut changes = worker.subscribe(Interest::class("Picture")).unwrap();
        let handles: Vec<_> = (0..300).map(start).collect();
        let last =
            handles.into_iter().map(|handle| handle.wait().unwrap()).max_by_key(|it| it.index);
        let Committed { id, index, .. } = last.unwrap();
        assert_eq!(worker.outcome(id.unwrap()), Ok(Outcome::Committed(index)));
        assert_eq!(std::iter::from_fn(|| changes.try_next()).flatten().count(), 300);
        assert_eq!(worker.state_hash(), owner.state_hash());
    });
}

#[test]
fn a_worker_calls_changes_the_schema_and_makes_backups() {
    with_each_owner(|owner, worker| {
        owner.register("echo", |_, args, _| Ok(args.to_vec()));
        let mut con = worker.connect().unwrap();
        assert_eq!(con.call("echo", b"hi", CallOptions::default()).unwrap().bytes, b"hi");
        assert_eq!(con.fresh(Freshness::Linearizable, None), Ok(owner.visible_index()));
        let mut changes = worker.subscribe(Interest::all_classes()).unwrap();
        let old = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        old.insert_values("Counter", &[("name", text("old"))]).unwrap();
        let from = worker.dictionary();
        worker
            .change_schema(from, &from.including("class Added { autoid; string text; };").unwrap())
            .unwrap();
        assert!(matches!(old.commit(), Err(CommitError::SnapshotTooOld { .. })));
        assert!(changes.try_next().is_none(), "no class of the subscriber has changed");
        let (new, committed) = con
            .transact_committed(Isolation::Snapshot, |tx| tx.insert_values("Added", &[]))
            .unwrap();
        assert_eq!(committed.autoid(new), Some(1));
        assert_eq!(changes.try_next().unwrap().unwrap().class().name, "Added");
        let mut bytes = Vec::new();
        assert_eq!(worker.backup(&mut bytes).unwrap().state_hash, owner.state_hash());
        let (name, backup) = (new_name(), Backup::read(&bytes[..]).unwrap());
        let _restored =
            Database::restore("test", backup, Options::default().shared(&name)).unwrap();
        assert_eq!(attach(&name).state_hash(), owner.state_hash());
    });
}

#[test]
fn a_subscriber_that_comes_and_lags_among_commits_misses_nothing_and_gets_nothing_twice() {
    let name = new_name();
    let (owner, worker) = (own(&name, Options::default()), attach(&name));
    let amount_in = |record: Record<'_>| record.value("amount").unwrap();
    thread::scope(|scope| {
        let writer = scope
            .spawn(|| (0..3000).for_each(|_| add(&mut owner.connect().unwrap(), "n", 1).unwrap()));
        while !writer.is_finished() {
            let interest = Interest::class("Counter").snapshot_first().max_events(8);
            let (mut changes, mut copy) = (worker.subscribe(interest).unwrap(), BTreeMap::new());
            for _ in 0..50 {
                match changes.next_timeout(PATIENCE).unwrap() {
                    Ok(event) => {
                        let before = copy.insert(event.handle(), amount_in(event.record()));
                        assert_eq!(before, event.before().map(amount_in));
                    }
                    Err(lagged) => {
                        let tx = lagged.resynchronise();
                        copy.extend(
                            tx.scan("Counter").unwrap().map(|(it, record)| (it, amount_in(record))),
                        );
                    }
                }
                if copy.values().any(|amount| *amount == Value::Signed(3000)) {
                    break;
                }
            }
        }
    });
    eventually("the owner sends no more", || owner.statistics().subscribers == 0);
    let (seen, events) = std::sync::mpsc::channel();
    let _observer = worker
        .observe(Interest::class("Note"), move |event| seen.send(event.is_ok()).unwrap())
        .unwrap();
    note(&owner);
    worker.wait_delivered(owner.visible_index(), PATIENCE).unwrap();
    assert_eq!(events.try_recv(), Ok(true));
}

#[test]
fn a_worker_outlives_its_owner_and_commits_nothing_of_that_one_to_the_next() {
    let name = new_name();
    let (owner, worker) = (own(&name, Options::default()), attach(&name));
    let second = Database::open("test", dictionary(), Options::default().shared(&name));
    assert!(matches!(second, Err(OpenError::Share(ShareError::Taken { .. }))));
    try_add(&owner, "first", 1).unwrap();
    let (mut con, mut changes) =
        (worker.connect().unwrap(), worker.subscribe(Interest::all_classes()).unwrap());
    let old = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    drop(owner);
    eventually("the worker notices", || !is_current(&worker));
    let briefly = CommitOptions::default().limit(std::time::Duration::ZERO);
    assert!(matches!(
        start_add(&worker, "lost", briefly).wait(),
        Err(CommitError::NoQuorum { .. })
    ));
    let next =
        Database::open("test", dictionary(), Options::default().shared_later(&name)).unwrap();
    try_add(&next, "second", 2).unwrap();
    let early = Database::attach(&name, AttachOptions::default());
    assert!(matches!(early, Err(AttachError::NotFound { .. })));
    assert_eq!(amount(&worker, "first"), Some(1));
    next.admit_workers().unwrap();
    eventually("the worker attaches again", || is_current(&worker));
    assert_eq!(["first", "second"].map(|name| amount(&worker, name)), [None, Some(2)]);
    assert!(changes.try_next().unwrap().is_err());
    old.delete(old.find_record("Counter", "by_name", &[text("first")]).unwrap().unwrap().0)
        .unwrap();
    assert!(matches!(old.commit(), Err(CommitError::SnapshotTooOld { .. })));
}

#[test]
fn a_worker_follows_its_node_through_a_restart_and_a_state_transfer() {
    let name = new_name();
    let of_two = format!("{name}-2");
    let mut cluster = Cluster::start_by(&[1, 1, 1], move |params| {
        let name = format!("{name}-{}", params.node_id);
        counters::open(Options::from(params).shared(&name))
    });
    let worker = attach(&of_two);
    let mut con = worker.connect().unwrap();
    add(&mut con, "n", 1).unwrap();
    cluster.kill(2);
    eventually("the others go on", || add(&mut cluster.db(0).connect().unwrap(), "m", 1).is_ok());
    cluster.open_all(&[2]);
    eventually("the worker attaches again", || {
        is_current(&worker) && amount(&worker, "m").is_some()
    });
    add(&mut cluster.db(1).connect().unwrap(), "n", 1).unwrap();
    con.fresh(Freshness::AtLeast(cluster.db(1).visible_index()), None).unwrap();
    assert_eq!(amount(&worker, "n"), Some(2));
}

#[test]
fn workers_that_keep_old_snapshots_never_make_the_owner_refuse_a_commit() {
    let small = DatabaseParams::default().with_segment_size_bytes(8 << 20);
    for options in [Options::default(), params(&free_addresses(1), &[1], 0).into()] {
        let name = new_name();
        let (owner, worker) = (own(&name, options.database(small.clone())), attach(&name));
        let picture = |round: u8| Value::Bytes(vec![round; 100_000]);
        let paint = |round, number| {
            owner.transact(Isolation::Snapshot, |tx| {
                let key = Value::Unsigned(number);
                let old = tx.find_record("Picture", "by_number", std::slice::from_ref(&key))?;
                old.map_or(Ok(()), |(handle, _)| tx.delete(handle))?;
                tx.insert_values("Picture", &[("number", key), ("bytes", picture(round))])
            })
        };
        let mut connections: Vec<_> = (0..8).map(|_| worker.connect().unwrap()).collect();
        let mut snapshots = Vec::new();
        for (round, con) in (0..).zip(&mut connections) {
            (0..40).for_each(|number| _ = paint(round, number).unwrap());
            snapshots.push((round, con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap()));
        }
        assert!(owner.statistics().memory_bytes < 16 << 20);
        for (round, tx) in snapshots {
            let is_right =
                |(_, record): &(_, Record<'_>)| record.value("bytes").unwrap() == picture(round);
            assert_eq!(tx.scan("Picture").unwrap().filter(is_right).count(), 40);
        }
    }
}

#[test]
fn a_subscriber_hears_of_all_changes_or_of_a_gap_when_the_owner_ends() {
    let name = new_name();
    let (owner, worker) = (own(&name, Options::default()), attach(&name));
    let mut deletes = worker.subscribe(Interest::class("Picture").deletes()).unwrap();
    let paint = |numbers: std::ops::Range<u64>| {
        let row = |number| [Value::Unsigned(number), Value::Bytes(vec![0; 1 << 20])];
        owner
            .transact(Isolation::Snapshot, |tx| {
                tx.insert_many("Picture", &["number", "bytes"], numbers.clone().map(row))
            })
            .unwrap();
    };
    paint(0..20);
    let mut changes = worker.subscribe(Interest::class("Picture")).unwrap();
    assert!(deletes.try_next().is_none(), "changes that it does not want leave no gap");
    paint(20..30);
    drop(owner);
    while changes.next_timeout(PATIENCE).unwrap().is_ok_and(|event| !event.is_last()) {}
}

#[test]
fn a_worker_that_waits_for_the_cluster_to_stop_does_not_keep_its_owner_open() {
    let name = new_name();
    let of_one = format!("{name}-1");
    let mut cluster = Cluster::start_by(&[1, 1, 1], move |params| {
        let name = format!("{name}-{}", params.node_id);
        counters::open(Options::from(params).shared(&name))
    });
    let con = attach(&of_one).connect().unwrap();
    let stopping = thread::spawn(move || con.stop());
    let is_stopping =
        || cluster.db(1).connect().unwrap().begin(Access::ReadWrite, Isolation::Snapshot).is_err();
    eventually("the node waits for the others", is_stopping);
    cluster.nodes[1].take().unwrap().kill();
    assert!(matches!(stopping.join().unwrap(), Err(ClusterError::Owner { .. })));
}

#[test]
fn commits_and_calls_wait_for_a_node_that_restarts() {
    let (name, folder, addresses) = (new_name(), tempfile::tempdir().unwrap(), free_addresses(1));
    let open = || {
        let options =
            Options::from(params(&addresses, &[1], 0)).durable(Durability::sync(folder.path()));
        let db = Database::open("test", dictionary(), options.shared_later(&name)).unwrap();
        db.register("echo", |_, args, _| Ok(args.to_vec()));
        let _listener = db.spawn_listener();
        db.admit_workers().unwrap();
        db
    };
    let (owner, worker) = (open(), attach(&name));
    try_add(&worker, "before", 1).unwrap();
    owner.connect().unwrap().stop().unwrap();
    let refused = start_add(&worker, "refused by the stopped node", CommitOptions::default());
    drop(owner);
    eventually("the worker notices", || !is_current(&worker));
    let mut unsent = start_add(&worker, "unsent", CommitOptions::default());
    let call = worker.call_async("echo", b"hi", CallOptions::default());
    assert!(unsent.try_wait().is_none() && !call.is_done());
    let owner = open();
    assert_eq!(call.wait().unwrap().bytes, b"hi");
    assert_ne!(refused.wait().unwrap().id, unsent.wait().unwrap().id);
    assert_eq!(amount(&owner, "unsent"), Some(0));
}

#[test]
fn commits_that_nobody_waits_for_are_stored_before_the_worker_closes() {
    let name = new_name();
    for options in [Options::default(), params(&free_addresses(1), &[1], 0).into()] {
        let (owner, worker) = (own(&name, options), attach(&name));
        // More than may be under way, so that some wait in the worker, and some in the node.
        for number in 0..1500 {
            drop(start_add(&worker, &number.to_string(), CommitOptions::default()));
        }
        drop(worker);
        let count = || owner.transact(Isolation::Snapshot, |tx| Ok(tx.scan("Counter")?.count()));
        eventually("all are stored", || count().unwrap() == 1500);
    }
}

#[test]
fn a_removed_socket_is_made_again() {
    let name = new_name();
    let (_owner, first) = (own(&name, Options::default()), attach(&name));
    let address = first.guest_status().unwrap().address;
    let socket = address.strip_prefix("unix:").unwrap();
    for files in [&[socket][..], &[socket, &format!("{socket}.lock")]] {
        files.iter().for_each(|file| std::fs::remove_file(file).unwrap());
        note(&attach(&name));
    }
    let second = Database::open("test", dictionary(), Options::default().shared(&name));
    assert!(matches!(second, Err(OpenError::Share(ShareError::Taken { .. }))));
}

#[test]
fn a_node_that_detaches_under_load_stores_its_queue_and_ends() {
    let mut cluster = Cluster::start(&[1, 1, 1]);
    let db = cluster.db(0).clone();
    let start = |number| start_add(&db, &format!("queued {number}"), CommitOptions::default());
    (0..299).for_each(|number| drop(start(number)));
    let last = start(299);
    thread::scope(|scope| {
        for thread in 0..8 {
            let mut con = db.connect().unwrap();
            scope.spawn(move || while add(&mut con, &thread.to_string(), 1).is_ok() {});
        }
        db.connect().unwrap().detach().unwrap();
    });
    last.wait().unwrap();
    drop((db, cluster.nodes[0].take()));
    eventually("the last one is stored", || amount(cluster.db(1), "queued 299").is_some());
}
