//! Autoids before the commit, on all kinds of nodes.

use std::collections::BTreeSet;
use std::thread;

use quorate_cluster::{CallOptions, Database, Durability, Freshness, GuestOptions, Options};
use quorate_engine::{Access, CommitError, Error, Isolation, Transaction};
use quorate_schema::{Dictionary, Value};

use crate::support::{Cluster, DDL, PATIENCE, eventually};

const TEAM: &str = "class Team { autoid id; uint8 told; unique hash<id> by_id; list; };";

/// Inserts a record that holds the number which its transaction was told.
fn found_team(tx: &Transaction<'_>) -> Result<u64, Error> {
    let team = tx.insert_values("Team", &[])?;
    let told = tx.autoid(team)?.unwrap();
    tx.update_fields(team, &[("told", Value::Unsigned(told))])?;
    Ok(told)
}

/// Commits without `transact`, which would hide a conflict. A busy machine may change the leader.
fn commit_team(db: &Database) -> Option<u64> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    match found_team(&tx).and_then(|told| Ok(tx.commit().map(|_| told)?)) {
        Err(Error::Commit(
            CommitError::NoQuorum { .. }
            | CommitError::InDoubt(_)
            | CommitError::SnapshotTooOld { .. },
        )) => None,
        result => Some(result.unwrap()),
    }
}

/// The autoids of all teams, each checked against the number that it was told.
fn teams(db: &Database) -> BTreeSet<u64> {
    let mut con = db.connect().unwrap();
    let tx = con.begin_fresh(Access::ReadOnly, Isolation::Snapshot, Freshness::Linearizable);
    let tx = tx.unwrap();
    let id = |(handle, record): (_, quorate_engine::Record<'_>)| {
        let (id, told) = (tx.autoid(handle).unwrap().unwrap(), record.value("told").unwrap());
        assert!([Value::Unsigned(0), Value::Unsigned(id)].contains(&told), "{id} was {told:?}");
        id
    };
    tx.scan("Team").unwrap().map(id).collect()
}

fn start() -> Cluster {
    let cluster = Cluster::start(&[1, 1, 1]);
    let from = cluster.db(0).dictionary();
    cluster.db(0).change_schema(from, &from.including(TEAM).unwrap()).unwrap();
    cluster.settle();
    cluster
}

#[test]
fn nodes_guests_and_procedures_get_their_own_numbers_without_conflicts() {
    let cluster = start();
    for node in cluster.live() {
        node.db.register("team", |tx, _, _| Ok(found_team(tx)?.to_le_bytes().to_vec()));
    }
    let options = GuestOptions::default().with_timeout(PATIENCE).with_classes(["Team"]);
    let guest = Database::visit(&cluster.addresses[1], options).unwrap();
    let told: Vec<u64> = thread::scope(|scope| {
        let askers = [cluster.db(0), cluster.db(1), cluster.db(2), &guest].map(|db| {
            scope.spawn(move || (0..60).filter_map(|_| commit_team(db)).collect::<Vec<_>>())
        });
        let mut told = Vec::new();
        for _ in 0..30 {
            let silent = |tx: &Transaction<'_>| tx.insert_values("Team", &[]);
            let _ = cluster.db(2).transact(Isolation::Snapshot, silent);
            let options = CallOptions::default().run_limit(PATIENCE);
            let called = cluster.db(1).connect().unwrap().call("team", b"", options);
            told.extend(called.map(|done| u64::from_le_bytes(done.bytes.try_into().unwrap())));
        }
        assert!(!told.is_empty(), "no procedure got a number");
        told.extend(askers.into_iter().flat_map(|asker| asker.join().unwrap()));
        told
    });
    let stored = teams(cluster.db(0));
    assert!(told.len() > 100 && told.iter().all(|id| stored.contains(id)));
    assert_eq!(told.iter().collect::<BTreeSet<_>>().len(), told.len());
    assert_eq!(teams(&guest), stored);
    cluster.settle();
    guest.close().unwrap();
    cluster.stop();
}

#[test]
fn numbers_are_reserved_while_a_node_is_away() {
    let mut cluster = start();
    cluster.kill(2);
    eventually("a team is founded", || commit_team(cluster.db(0)).is_some());
    cluster.open_all(&[2]);
    eventually("a team is founded", || commit_team(cluster.db(2)).is_some());
    assert_eq!(teams(cluster.db(2)), teams(cluster.db(1)));
    cluster.stop();
}

#[test]
fn a_folder_keeps_reserved_and_given_numbers() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        let dictionary = Dictionary::parse(&format!("{DDL} {TEAM}")).unwrap();
        let durability = Durability::sync(folder.path().join("db"));
        Database::open("test", dictionary, Options::default().durable(durability)).unwrap()
    };
    let db = open();
    assert_eq!([(); 3].map(|()| commit_team(&db).unwrap()), [1, 2, 3]);
    db.transact(Isolation::Snapshot, |tx| tx.insert_with_autoid("Team", 70, &[])).unwrap();
    drop(db);
    let db = open();
    assert_eq!(commit_team(&db), Some(71));
    assert_eq!(teams(&db), [1, 2, 3, 70, 71].into());
    db.close().unwrap();
}
