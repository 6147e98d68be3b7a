//! Backups through the public API: of a database in memory, on disk, and of a node of a cluster.

use crate::support::{Cluster, add, amount, dictionary};
use quorate_cluster::{
    Backup, BackupError, Database, Durability, OpenError, Options, RestoreError,
};
use quorate_engine::{Access, Isolation, Outcome};
use quorate_schema::Value;

fn backup(db: &Database) -> Vec<u8> {
    let mut bytes = Vec::new();
    db.backup(&mut bytes).unwrap();
    bytes
}

fn restore(bytes: &[u8], options: Options) -> Result<Database, OpenError> {
    Database::restore("restored", Backup::read(bytes)?, options)
}

#[test]
fn a_node_of_a_cluster_becomes_a_database_on_disk() {
    let cluster = Cluster::start(&[1, 1, 1]);
    for id in 0..3 {
        add(&mut cluster.db(id).connect().unwrap(), "shared", 1).unwrap();
    }
    cluster.settle();
    let bytes = backup(cluster.db(1));
    let state_hash = cluster.db(1).state_hash();
    let refused = cluster.db(1).backup_since(cluster.db(1).visible_index(), Vec::new());
    assert!(matches!(refused, Err(BackupError::NoLog)));
    cluster.stop();
    let folder = tempfile::tempdir().unwrap();
    let options = || Options::default().durable(Durability::sync(folder.path()));
    let db = restore(&bytes, options()).unwrap();
    assert_eq!((amount(&db, "shared"), db.state_hash()), (Some(3), state_hash));
    add(&mut db.connect().unwrap(), "shared", 1).unwrap();
    let mut increment = Vec::new();
    let since = Backup::read(&bytes[..]).unwrap().info().index;
    db.backup_since(since, &mut increment).unwrap();
    drop(db);
    let db = Database::open("again", dictionary(), options()).unwrap();
    assert_eq!(amount(&db, "shared"), Some(4));
    drop(db);
    let refused = restore(&bytes, options()).map(drop);
    assert!(matches!(refused, Err(OpenError::Restore(RestoreError::NotEmpty))), "{refused:?}");
    let both = Backup::read(&bytes[..]).unwrap().then(Backup::read(&increment[..]).unwrap());
    let db = Database::restore("copy", both.unwrap(), Options::default()).unwrap();
    assert_eq!(amount(&db, "shared"), Some(4));
}

#[test]
fn a_restored_database_knows_the_outcomes_of_transactions() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options::default().durable(Durability::sync(folder.path()));
    let db = Database::open("first", dictionary(), options).unwrap();
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    tx.insert_values("Counter", &[("name", "a".into()), ("amount", Value::Signed(1))]).unwrap();
    let committed = tx.commit().unwrap();
    let copy = restore(&backup(&db), Options::default()).unwrap();
    let outcome = copy.outcome(committed.id.unwrap()).unwrap();
    assert_eq!(outcome, Outcome::Committed(committed.index));
}
