//! Nodes that keep their data on disk: every acknowledged commit is there when they come back.

use std::path::Path;
use std::{fs, thread};

use crate::support::disks::Disks;
use crate::support::{Node, add_times, all_have, dictionary, open_all, params, stop};
use quorate_cluster::{Database, Durability, OpenError, Options};

/// The total size of the files in a folder and its subfolders.
fn bytes_in(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
    let bytes = entries.map(|entry| match entry.metadata().unwrap() {
        about if about.is_dir() => bytes_in(&entry.path()),
        about => about.len(),
    });
    bytes.sum()
}

#[test]
fn a_node_with_few_records_takes_little_room() {
    let disks = Disks::new(2);
    let options = |id| {
        Options::from(params(&disks.addresses, &[1, 1], id))
            .durable(Durability::sync(disks.path(id)))
    };
    for round in 1..=3 {
        let nodes = open_all([0, 1], options);
        add_times(&nodes[0], 1);
        all_have(&nodes, round);
        for node in &nodes {
            let bytes = bytes_in(&disks.path(node.id));
            assert!(bytes < (600 + 960) << 10, "node {} has {bytes} bytes", node.id);
        }
        stop(nodes);
    }
}

#[test]
fn a_node_that_comes_back_is_the_same_and_needs_no_image() {
    let disks = Disks::new(3);
    let mut nodes = disks.open_all(&[0, 1, 2]);
    add_times(&nodes[0], 50);
    nodes.remove(2).kill();
    add_times(&nodes[1], 50);
    nodes.push(disks.open(2).unwrap());
    all_have(&nodes, 100);
    let status = nodes[2].db.cluster_status().unwrap();
    assert_eq!(status.counters.images_installed, 0);
    // The node is a voter again, so one of the others may die.
    nodes.remove(0).kill();
    add_times(&nodes[1], 50);
    all_have(&nodes, 150);
}

#[test]
fn a_node_whose_log_is_damaged_takes_the_state_of_the_others() {
    let disks = Disks::new(3);
    let mut nodes = disks.open_all(&[0, 1, 2]);
    add_times(&nodes[0], 300);
    all_have(&nodes, 300);
    nodes.remove(1).kill();
    let log = disks.path(1).join("log");
    let is_log = |path: &std::path::PathBuf| path.extension().is_some_and(|end| end == "log");
    let files = std::fs::read_dir(&log).unwrap().map(|entry| entry.unwrap().path());
    for file in files.filter(is_log) {
        let mut bytes = std::fs::read(&file).unwrap();
        bytes.iter_mut().skip(4096).step_by(97).for_each(|byte| *byte ^= 1);
        std::fs::write(&file, bytes).unwrap();
    }
    nodes.push(disks.open(1).unwrap());
    add_times(&nodes[2], 10);
    all_have(&nodes, 310);
    assert!(log.with_extension("damaged-1").is_dir(), "the damaged log is kept");
    // It counts again, and remembers its new incarnation.
    nodes.remove(0).kill();
    add_times(&nodes[1], 10);
    all_have(&nodes, 320);
    nodes.into_iter().for_each(Node::kill);
    let nodes = disks.open_all(&[1, 2]);
    all_have(&nodes, 320);
}

#[test]
fn a_node_that_left_comes_back_as_a_new_incarnation() {
    let disks = Disks::new(3);
    let mut nodes = disks.open_all(&[0, 1, 2]);
    add_times(&nodes[0], 10);
    let node = nodes.remove(2);
    node.db.connect().unwrap().detach().unwrap();
    node.listener.join().unwrap();
    drop(node.db);
    add_times(&nodes[1], 10);
    nodes.push(disks.open(2).unwrap());
    all_have(&nodes, 20);
    stop(nodes);
}

#[test]
fn a_cluster_may_have_nodes_without_a_disk() {
    let disks = Disks::new(3);
    let open_two = || disks.open_all(&[0, 1]);
    let without = || crate::support::open(params(&disks.addresses, &[1, 1, 1], 2)).unwrap();
    let (mut nodes, third) = thread::scope(|scope| {
        let third = scope.spawn(without);
        (open_two(), third.join().unwrap())
    });
    nodes.push(third);
    add_times(&nodes[2], 100);
    all_have(&nodes, 100);
    nodes.into_iter().for_each(Node::kill);
    let mut nodes = open_two();
    nodes.push(without());
    all_have(&nodes, 100);
    stop(nodes);
}

#[test]
fn a_folder_of_something_else_is_refused() {
    let disks = Disks::new(1);
    let durability = Durability::sync(disks.path(0));
    drop(Database::open("test", dictionary(), Options::default().durable(durability)).unwrap());
    let refused = disks.open(0).err().unwrap();
    assert!(refused.to_string().contains("not to a cluster node"), "{refused}");
}

#[test]
fn a_folder_belongs_to_one_process() {
    let disks = Disks::new(1);
    let node = disks.open(0).unwrap();
    assert!(matches!(disks.open(0), Err(OpenError::Durable(_))));
    add_times(&node, 1);
    node.kill();
    all_have(&[disks.open(0).unwrap()], 1);
}

#[test]
fn a_node_stays_in_its_folder_when_that_is_renamed() {
    let disks = Disks::new(1);
    let node = disks.open(0).unwrap();
    add_times(&node, 10);
    let moved = disks.folder.path().join("moved");
    std::fs::rename(disks.path(0), &moved).unwrap();
    add_times(&node, 500); // more than a file of the log holds, and a checkpoint
    assert!(!disks.path(0).exists(), "something was made where the folder was");
    node.kill();
    std::fs::rename(moved, disks.path(0)).unwrap();
    all_have(&[disks.open(0).unwrap()], 510);
}

/// A folder that cannot be renamed, like a mount point; a symbolic link stands in for that here.
#[test]
fn a_node_whose_log_cannot_be_renamed_begins_another_in_its_place() {
    let disks = Disks::new(3);
    let elsewhere = disks.folder.path().join("elsewhere");
    std::fs::create_dir(&elsewhere).unwrap();
    std::fs::create_dir(disks.path(1)).unwrap();
    std::os::unix::fs::symlink(&elsewhere, disks.path(1).join("log")).unwrap();
    let mut nodes = disks.open_all(&[0, 1, 2]);
    add_times(&nodes[0], 300);
    all_have(&nodes, 300);
    nodes.remove(1).kill();
    std::fs::write(elsewhere.join("state"), [7; 8192]).unwrap();
    nodes.push(disks.open(1).unwrap());
    add_times(&nodes[2], 10);
    all_have(&nodes, 310);
    let kept = std::fs::read(elsewhere.join("damaged-1/state")).unwrap();
    assert_eq!(kept, [7; 8192], "the damaged log is kept");
    nodes.remove(0).kill();
    add_times(&nodes[1], 10);
    all_have(&nodes, 320);
}

mod slow {
    use super::*;

    #[test]
    fn a_whole_cluster_comes_back_with_all_that_was_acknowledged() {
        let disks = Disks::new(3);
        let all = [0, 1, 2];
        for round in 1..=4 {
            let nodes = disks.open_all(&all);
            nodes.iter().for_each(|node| add_times(node, 200));
            all_have(&nodes, 600 * round);
            if round % 2 == 0 { stop(nodes) } else { nodes.into_iter().for_each(Node::kill) }
        }
    }
}
