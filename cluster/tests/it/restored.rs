//! Clusters that begin with a backup.

use std::path::Path;
use std::thread;

use crate::support::{
    Node, add, add_times, all_have, amount, dictionary, eventually, free_addresses, params,
    side_by_side, stop,
};
use quorate_cluster::{
    Backup, Canceller, ClusterError, Database, Durability, OpenError, Options, RestoreError,
};

fn options(addresses: &[String], id: u32, folder: Option<&Path>) -> Options {
    let options = Options::default().cluster(params(addresses, &vec![1; addresses.len()], id));
    match folder {
        Some(folder) => options.durable(Durability::sync(folder.join(id.to_string()))),
        None => options,
    }
}

/// Opens three nodes side by side; node 1 restores the backup, if there is one.
fn open(addresses: &[String], folder: Option<&Path>, backup: Option<&[u8]>) -> Vec<Node> {
    side_by_side(0..3, |id| {
        let options = options(addresses, id, folder);
        let db = match backup {
            Some(backup) if id == 1 => {
                Database::restore("test", Backup::read(backup).unwrap(), options)
            }
            _ => Database::open("test", dictionary(), options),
        };
        Node::listen(db.unwrap())
    })
}

/// A backup of a database alone in which `shared` is 42.
fn backup() -> Vec<u8> {
    let db = Database::open("test", dictionary(), Options::default()).unwrap();
    add(&mut db.connect().unwrap(), "shared", 42).unwrap();
    let mut bytes = Vec::new();
    db.backup(&mut bytes).unwrap();
    bytes
}

#[test]
fn a_cluster_begins_with_a_backup_and_goes_on() {
    let (backup, addresses, folder) = (backup(), free_addresses(3), tempfile::tempdir().unwrap());
    let nodes = open(&addresses, Some(folder.path()), Some(&backup));
    all_have(&nodes, 42);
    nodes.iter().for_each(|node| add_times(node, 1));
    all_have(&nodes, 45);
    stop(nodes);
    let nodes = open(&addresses, Some(folder.path()), None);
    all_have(&nodes, 45);
    stop(nodes);
}

#[test]
fn no_cluster_begins_beside_another() {
    let (backup, addresses) = (backup(), free_addresses(3));
    let mut nodes = open(&addresses, None, None);
    add(&mut nodes[0].db.connect().unwrap(), "shared", 7).unwrap();
    nodes.remove(1).kill();
    let refused =
        Database::restore("test", Backup::read(&backup[..]).unwrap(), options(&addresses, 1, None));
    let error = refused.unwrap_err();
    assert!(matches!(error, OpenError::Cluster(ClusterError::Running { .. })), "{error}");
    assert_eq!(amount(&nodes[0].db, "shared"), Some(7));
}

/// The nodes are killed once the restoring node has stored the backup, before or after the others.
#[test]
fn a_restore_can_be_repeated_until_something_is_committed() {
    let (backup, addresses, folder) = (backup(), free_addresses(3), tempfile::tempdir().unwrap());
    let restore = |backup: &[u8]| {
        let options = options(&addresses, 1, Some(folder.path()));
        Database::restore("test", Backup::read(backup).unwrap(), options).map(drop)
    };
    // The others end as soon as the restoring node is open, mostly without the state.
    let canceller = Canceller::default();
    thread::scope(|scope| {
        for id in [0, 2] {
            let params = params(&addresses, &[1; 3], id).with_canceller(&canceller);
            let options = options(&addresses, id, Some(folder.path())).cluster(params);
            scope.spawn(|| drop(Database::open("test", dictionary(), options)));
        }
        restore(&backup).unwrap();
        canceller.cancel();
    });
    let mut other = Vec::new();
    Database::open("test", dictionary(), Options::default()).unwrap().backup(&mut other).unwrap();
    assert!(matches!(restore(&other), Err(OpenError::Restore(RestoreError::NotEmpty))));
    open(&addresses, Some(folder.path()), Some(&backup)).into_iter().for_each(Node::kill);
    let nodes = open(&addresses, Some(folder.path()), Some(&backup));
    all_have(&nodes, 42);
    add_times(&nodes[1], 1);
    stop(nodes);
    assert!(matches!(restore(&backup), Err(OpenError::Restore(RestoreError::NotEmpty))));
}

#[test]
fn any_nodes_restore_with_a_list_that_has_gaps_and_a_learner() {
    let (backup, mut addresses) = (backup(), free_addresses(5));
    (addresses[0], addresses[2]) = ("removed".into(), "removed".into());
    for holders in [&[4][..], &[3, 4], &[1, 3, 4]] {
        let folder = tempfile::tempdir().unwrap();
        let open = |holders: &[u32]| {
            side_by_side([1, 3, 4], |id| {
                let params = params(&addresses, &[0, 0, 0, 1, 1], id);
                let options = options(&addresses, id, Some(folder.path())).cluster(params);
                let db = if holders.contains(&id) {
                    Database::restore("test", Backup::read(&backup[..]).unwrap(), options)
                } else {
                    Database::open("test", dictionary(), options)
                };
                Node::listen(db.unwrap())
            })
        };
        let nodes = open(holders);
        eventually("the ranks are the list's", || {
            let members = nodes[0].db.cluster_status().unwrap().members;
            members.iter().map(|it| (it.info.node_id.0, it.rank)).eq([(1, 0), (3, 1), (4, 1)])
        });
        nodes.iter().for_each(|node| add_times(node, 1));
        stop(nodes);
        let nodes = open(&[]);
        all_have(&nodes, 45);
        stop(nodes);
    }
}

#[test]
fn open_or_restore_uses_the_backup_only_while_no_node_has_data() {
    let (backup, addresses, folder) = (backup(), free_addresses(3), tempfile::tempdir().unwrap());
    let open = |id| {
        let options = options(&addresses, id, Some(folder.path()));
        let read = || Backup::read(&backup[..]);
        Node::listen(Database::open_or_restore("test", dictionary(), options, read).unwrap())
    };
    let nodes = side_by_side(0..3, open);
    nodes.iter().for_each(|node| add_times(node, 1));
    stop(nodes);
    // The node that founded the cluster gets a new disk, and still has the backup.
    std::fs::remove_dir_all(folder.path().join("0")).unwrap();
    let nodes = side_by_side(0..3, open);
    all_have(&nodes, 45);
    stop(nodes);
}

#[test]
fn no_cluster_begins_with_two_different_backups() {
    let (addresses, canceller, mut other) = (free_addresses(2), Canceller::default(), Vec::new());
    Database::open("test", dictionary(), Options::default()).unwrap().backup(&mut other).unwrap();
    let errors = side_by_side([(0, backup()), (1, other)], |(id, backup)| {
        let params = params(&addresses, &[1, 1], id).with_canceller(&canceller);
        let restored = Database::restore("test", Backup::read(&backup[..]).unwrap(), params);
        canceller.cancel();
        restored.unwrap_err()
    });
    let differ = |it: &_| matches!(it, OpenError::Cluster(ClusterError::BackupsDiffer { .. }));
    assert!(errors.iter().any(differ), "{errors:?}");
}
