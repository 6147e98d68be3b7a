//! A node sends a backup to a caller that keeps no copy.

use std::io;

use quorate_cluster::{Backup, ClusterBackup, Database, Options};
use quorate_engine::{DatabaseParams, Isolation};
use quorate_kit::cluster::Node;

use super::changes::{create, put};
use super::{patient, visit};
use crate::support::{Cluster, eventually, put_picture, text, try_add};

#[test]
fn a_backup_takes_no_guests_place_and_counts_once_it_is_stored() {
    let cluster = Cluster::start_with(&[1], |params| params.with_max_guests(1));
    let (node, _guest) = (cluster.db(0), visit(&cluster, 0));
    (0..8).for_each(|number| put_picture(node, number, 3 << 20));
    let mut backup = ClusterBackup::begin(&cluster.addresses[0], &patient()).unwrap();
    assert_eq!(backup.lag(), None);
    // More is to come than the sockets hold, so these fall into the backup's time.
    try_add(node, "later", 1).unwrap();
    create(node, "Memo").unwrap();
    let mut file = Vec::new();
    let info = backup.write_to(&mut file).unwrap();
    let copy = Database::restore("test", Backup::read(&file[..]).unwrap(), Options::default());
    assert_eq!(copy.unwrap().state_hash(), info.state_hash);
    assert!(file.len() > 24 << 20 && node.health().last_backup_unix_ms.is_none());
    backup.confirm();
    assert!(node.health().last_backup_unix_ms.is_some());
    cluster.stop();
}

#[test]
fn a_backup_without_a_quorum_says_so_and_does_not_count() {
    let mut cluster = Cluster::start(&[1, 1]);
    cluster.kill(1);
    eventually("it has no quorum", || !cluster.db(0).cluster_status().unwrap().quorum);
    let mut backup = ClusterBackup::begin(&cluster.addresses[0], &patient()).unwrap();
    assert!(backup.lag().unwrap().contains("no quorum"));
    backup.write_to(io::sink()).unwrap();
    backup.confirm();
    assert_eq!(cluster.db(0).health().last_backup_unix_ms, None);
}

#[test]
fn a_backup_that_is_not_read_gives_its_memory_to_commits() {
    let cluster = Cluster::start_by(&[1], |params| {
        let small = DatabaseParams::default().with_segment_size_bytes(64 << 20);
        let schema = "declare database test; class Memo { string text; list; };";
        Node::open("test", schema, Options::from(small).cluster(params))
    });
    let node = cluster.db(0);
    (0..76).for_each(|_| put(node, "Memo", &"a".repeat(500_000)));
    let mut backup = ClusterBackup::begin(&cluster.addresses[0], &patient()).unwrap();
    for round in 0..2 * 76 {
        let (at, values) = (round % 76, [("text", text(&"b".repeat(500_001 + round)))]);
        node.transact(Isolation::Snapshot, |tx| {
            let (handle, _) = tx.scan("Memo")?.nth(at).unwrap();
            tx.update_fields(handle, &values)
        })
        .unwrap();
    }
    let error = backup.write_to(io::sink()).unwrap_err();
    assert!(error.to_string().contains("to free memory for commits"), "{error}");
    cluster.stop();
}

mod slow {
    use super::*;

    #[test]
    fn a_backup_survives_a_reader_that_pauses_longer_than_a_node_may() {
        let cluster = Cluster::start_with(&[1], |params| params.with_election(300, 50));
        (0..8).for_each(|number| put_picture(cluster.db(0), number, 3 << 20));
        let mut backup = ClusterBackup::begin(&cluster.addresses[0], &patient()).unwrap();
        // A link between nodes breaks after 3 s, and a guest's after 10 s.
        std::thread::sleep(std::time::Duration::from_secs(12));
        backup.write_to(io::sink()).unwrap();
        backup.confirm();
        assert!(cluster.db(0).health().last_backup_unix_ms.is_some());
        cluster.stop();
    }
}
