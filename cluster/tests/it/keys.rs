//! Nodes with encrypted folders.

use std::fs;

use quorate_cluster::{Durability, DurableError, Key, OpenError, Options, StoppedNode, change_key};

use crate::support::disks::Disks;
use crate::support::{self, add_times, all_have, dictionary, params, side_by_side, stop};

#[test]
fn each_node_has_a_key_of_its_own_or_none() {
    let disks = Disks::new(3);
    let [a, b] = [1, 2].map(|byte| Key::from_bytes([byte; 32]));
    let open = |id: u32, key: Option<&Key>| {
        let mut durability = Durability::sync(disks.path(id));
        durability.key = key.cloned();
        support::open(Options::from(params(&disks.addresses, &[1; 3], id)).durable(durability))
    };
    let (before, after) = ([Some(&a), Some(&b), None], [None, Some(&a), Some(&b)]);
    let nodes = side_by_side(0..3, |id| open(id, before[id as usize]).unwrap());
    add_times(&nodes[0], 20);
    all_have(&nodes, 20);
    stop(nodes);
    for id in 0..3 {
        change_key(disks.path(id as u32), before[id], after[id]).unwrap();
    }
    let read = StoppedNode::read_with_key(&disks.path(2), dictionary(), Default::default(), &b);
    assert!(read.unwrap().is_whole);

    // Only with its key does a node put a damaged log aside.
    fs::write(disks.path(1).join("log/state"), [7; 8192]).unwrap();
    for (id, wrong) in [(1, &b), (2, &a)] {
        assert!(matches!(open(id, None), Err(OpenError::Durable(DurableError::KeyNeeded))));
        assert!(matches!(open(id, Some(wrong)), Err(OpenError::Durable(DurableError::WrongKey))));
        assert!(!disks.path(id).join("log.damaged-1").exists());
    }
    let nodes = side_by_side(0..3, |id| open(id, after[id as usize]).unwrap());
    add_times(&nodes[1], 5);
    all_have(&nodes, 25);
    stop(nodes);
    for part in ["log", "log.damaged-1", "checkpoint-0", "checkpoint-1"] {
        for file in fs::read_dir(disks.path(1).join(part)).unwrap() {
            let bytes = fs::read(file.unwrap().path()).unwrap();
            assert!(!String::from_utf8_lossy(&bytes).contains("declare database"), "{part}");
        }
    }
}
