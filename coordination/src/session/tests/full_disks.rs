//! Queues and records on real disks that are full.

use std::path::Path;

use quorate::{CommitError, Durability, Isolation, Transaction};
use quorate_kit::mount::{Mounted, Mounts};
use quorate_kit::side_by_side;

use super::*;
use crate::recipes::LockingQueue;

/// A node on a small disk of its own; standalone without `addresses`.
fn open(folder: &Path, id: u32, addresses: &[String]) -> Node {
    let options = Options::default().durable(Durability::sync(folder.join("db")));
    if addresses.is_empty() {
        return Node::open(options);
    }
    let members = Vec::from_iter(addresses.iter().map(ClusterNodeParams::new));
    let mut params = ClusterParams::new(id, members).with_connect(60_000, 20);
    params.election_timeout_ms = 1_500;
    Node::open(options.cluster(params))
}

fn order(node: &Node, bytes: usize) -> Result<(), quorate::Error> {
    let item = [("item", "x".repeat(bytes).into())];
    let insert = |tx: &Transaction<'_>| tx.insert_values("Order", &item).map(drop);
    node.tree.database().transact(Isolation::Snapshot, insert)
}

/// Fills the disks and the logs' files, and returns the error of an ordinary commit.
fn fill(node: &Node, disks: &[Mounted]) -> CommitError {
    disks.iter().for_each(|disk| drop(disk.fill()));
    while order(node, 20_000).is_ok() {}
    let refused = std::iter::repeat_with(|| order(node, 0)).find_map(Result::err);
    match refused {
        Some(quorate::Error::Commit(error)) => error,
        other => panic!("{other:?}"),
    }
}

fn deletes_and_drains(nodes: u32, is_refusal: fn(&CommitError) -> bool) {
    let Some(mounts) = Mounts::private() else { return };
    let folders = Vec::from_iter((0..nodes).map(|_| tempfile::tempdir().unwrap()));
    let disks = folders.iter().map(|folder| mounts.disk_of("16m", folder.path()));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
    let addresses = if nodes > 1 { free_addresses(nodes as usize) } else { Vec::new() };
    let nodes = side_by_side(0..nodes, |id| open(folders[id as usize].path(), id, &addresses));
    until(|| nodes.iter().all(|node| node.tree.mode() != Mode::CutOff));
    let node = nodes.iter().min_by_key(|node| node.tree.mode() == Mode::Leader).unwrap();
    let producer = LockingQueue::new(&node.local(), "/jobs");
    producer.put_all(&[&b"job"[..]; 30], 100).unwrap();
    (0..50).for_each(|_| order(node, 20_000).unwrap());

    let refused = fill(node, &disks);
    assert!(is_refusal(&refused) && refused.to_string().contains("No space left"), "{refused}");
    let consumer = LockingQueue::new(&node.local(), "/jobs");
    for _ in 0..30 {
        consumer.try_get().unwrap().unwrap().consume().unwrap();
        producer.put(b"job").unwrap_err();
        assert!(is_refusal(&fill(node, &disks)));
    }
    assert!(consumer.is_empty().unwrap());
    let delete_all = |tx: &Transaction<'_>| {
        let handles = Vec::from_iter(tx.scan("Order")?.map(|(handle, _)| handle));
        handles.into_iter().try_for_each(|handle| tx.delete(handle))
    };
    node.tree.database().transact(Isolation::Snapshot, delete_all).unwrap();

    disks.iter().for_each(|disk| std::fs::remove_file(disk.fill()).unwrap());
    until(|| order(node, 20_000).is_ok());
}

mod slow {
    use super::*;

    #[test]
    fn a_standalone_database_on_a_full_disk_deletes_and_drains() {
        deletes_and_drains(1, |error| matches!(error, CommitError::NotStored { .. }));
    }

    #[test]
    fn a_cluster_on_full_disks_deletes_and_drains() {
        deletes_and_drains(3, |error| matches!(error, CommitError::NoQuorum { .. }));
    }
}
