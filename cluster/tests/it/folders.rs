//! Folders that are not this node's own, or not of one disk.

use std::fs;

use crate::support::disks::{self, Disks};
use crate::support::{Node, add_times, all_have, dictionary, params, side_by_side};
use quorate_cluster::{Database, Durability, DurableError, OpenError, Options};
use quorate_kit::mount::Mounts;

#[test]
fn the_folder_of_a_node_is_no_database_alone_and_stays_as_it_is() {
    let disks = Disks::new(1);
    let node = disks.open(0).unwrap();
    add_times(&node, 3);
    node.kill();
    let durability = Durability::sync(disks.path(0));
    let alone = Database::open("test", dictionary(), Options::default().durable(durability));
    let refused = alone.err().unwrap();
    assert!(matches!(refused, OpenError::Durable(DurableError::OfNode)), "{refused}");
    let text = refused.to_string();
    assert!(text.contains("belongs to a cluster node") && !text.contains("damaged"), "{text}");
    all_have(&[disks.open(0).unwrap()], 3);
}

#[test]
fn nodes_that_got_each_others_folders_say_so_and_lose_nothing() {
    let disks = Disks::new(2);
    let nodes = disks.open_all(&[0, 1]);
    add_times(&nodes[0], 3);
    all_have(&nodes, 3);
    nodes.into_iter().for_each(Node::kill);
    let open = |id: u32| {
        let params = params(&disks.addresses, &[1, 1], id).with_connect(1_000, 50);
        disks::open(&disks.path(1 - id), params).err().unwrap().to_string()
    };
    let errors = side_by_side([0, 1], open);
    for (id, error) in errors.iter().enumerate() {
        let why = format!("data directory: it was opened with that of node {}", 1 - id);
        assert!(error.contains(&why), "{error}");
    }
    all_have(&disks.open_all(&[0, 1]), 3);
}

mod slow {
    use super::*;

    /// Where no disk can be mounted, `disks.rs` still does the same with a link.
    #[test]
    fn a_damaged_log_on_a_disk_of_its_own_is_replaced_there() {
        let Some(mounts) = Mounts::private() else { return };
        let disks = Disks::new(3);
        let log = disks.path(1).join("log");
        fs::create_dir_all(&log).unwrap();
        let Some(_disk) = mounts.disk_at(&log) else { return };
        let mut nodes = disks.open_all(&[0, 1, 2]);
        add_times(&nodes[0], 100);
        all_have(&nodes, 100);
        for (round, sum) in [(1, 110), (2, 120)] {
            nodes.remove(1).kill();
            fs::write(log.join("state"), [7; 8192]).unwrap();
            nodes.insert(1, disks.open(1).unwrap());
            add_times(&nodes[2], 10);
            all_have(&nodes, sum);
            let kept = fs::read(log.join(format!("damaged-{round}/state"))).unwrap();
            assert_eq!(kept, [7; 8192], "the damaged one is kept");
        }
        nodes.into_iter().for_each(Node::kill);
    }
}
