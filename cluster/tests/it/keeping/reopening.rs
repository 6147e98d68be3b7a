//! Real nodes that are opened again from their folders, after a damaged log or after all detached.

use std::net::TcpListener;

use crate::support::{Node, add, amount, disks, free_addresses, params};
use quorate_cluster::{Durability, OpenError, Options};
use quorate_engine::Isolation;
use quorate_schema::Value;

fn open_one(folder: &std::path::Path, addresses: &[String]) -> Result<Node, OpenError> {
    disks::open(folder, params(addresses, &[1], 0).with_connect(3_000, 50))
}

/// The last node detaches, as all others did before it.
#[test]
fn the_last_one_that_detached_can_be_opened_again() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = free_addresses(1);
    let node = open_one(folder.path(), &addresses).unwrap();
    add(&mut node.db.connect().unwrap(), "shared", 1).unwrap();
    node.db.connect().unwrap().detach().unwrap();
    node.listener.join().unwrap();
    drop(node.db);
    let node = open_one(folder.path(), &addresses).map_err(|error| error.to_string());
    assert_eq!(amount(&node.unwrap().db, "shared"), Some(1));
}

/// All leave, one after the other.
#[test]
fn a_cluster_that_all_have_left_can_be_opened_again() {
    let disks = disks::Disks::new(3);
    let nodes = disks.open_all(&[0, 1, 2]);
    add(&mut nodes[0].db.connect().unwrap(), "shared", 1).unwrap();
    for node in nodes {
        node.db.connect().unwrap().detach().unwrap();
        node.listener.join().unwrap();
        drop(node.db);
    }
    let nodes = disks.open_all(&[0, 1, 2]);
    assert!(nodes.iter().all(|node| amount(&node.db, "shared") == Some(1)));
}

#[test]
fn a_node_writes_one_checkpoint_of_a_load_when_it_ends() {
    for detaches in [false, true] {
        let (folder, addresses) = (tempfile::tempdir().unwrap(), free_addresses(1));
        let open = || {
            let options = Options::default().cluster(params(&addresses, &[1], 0));
            crate::support::open(options.durable(Durability::sync(folder.path()))).unwrap()
        };
        let node = open();
        for number in 0..12 {
            let bytes = Value::Bytes(vec![7; 1 << 20]);
            let fields = [("number", Value::Unsigned(number)), ("bytes", bytes)];
            let stored = node
                .db
                .transact(Isolation::Snapshot, |tx| tx.insert_values("Picture", &fields).map(drop));
            stored.unwrap();
        }
        let hash = node.db.state_hash();
        if detaches {
            node.db.connect().unwrap().detach().unwrap();
        }
        let _ = node.end();
        let length = |name: &str| -> u64 {
            let files = std::fs::read_dir(folder.path().join(name)).unwrap();
            files.map(|file| file.unwrap().metadata().unwrap().len()).sum()
        };
        let mut lengths = ["checkpoint-0", "checkpoint-1"].map(length);
        lengths.sort_unstable();
        assert!(lengths[0] < 10 << 20 && lengths[1] > 12 << 20, "{lengths:?}");
        assert_eq!(open().db.state_hash(), hash);
    }
}

mod slow {
    use super::*;

    /// A damaged log was put aside, and that start failed for another reason (the port was taken).
    #[test]
    fn a_node_with_a_damaged_log_does_not_begin_empty_at_the_second_try() {
        let folder = tempfile::tempdir().unwrap();
        let addresses = free_addresses(1);
        let node = open_one(folder.path(), &addresses).unwrap();
        let mut con = node.db.connect().unwrap();
        (0..2_000).for_each(|_| add(&mut con, "shared", 1).unwrap());
        drop(con);
        std::thread::sleep(std::time::Duration::from_millis(2_500)); // checkpoints
        node.kill();
        let log = folder.path().join("log");
        for entry in std::fs::read_dir(&log).unwrap() {
            let file = entry.unwrap().path();
            if file.extension().is_some_and(|end| end == "log") {
                let mut bytes = std::fs::read(&file).unwrap();
                bytes.iter_mut().skip(4096).step_by(97).for_each(|byte| *byte ^= 1);
                std::fs::write(&file, bytes).unwrap();
            }
        }
        let taken = TcpListener::bind(&addresses[0]).unwrap();
        assert!(matches!(open_one(folder.path(), &addresses), Err(OpenError::AddrInUse { .. })));
        drop(taken);
        // The incarnation with all the rank is gone, so an operator has to decide. The node does
        // not start empty.
        let second = open_one(folder.path(), &addresses);
        assert!(matches!(second, Err(OpenError::Timeout { .. })), "it started empty");
    }
}
