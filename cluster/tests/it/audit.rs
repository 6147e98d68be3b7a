//! The changes of a cluster leave lines under the target that commands show by default.

use quorate_cluster::{Durability, NodeId, Options};
use quorate_kit::Log;
use quorate_schema::Dictionary;
use tracing::Level;

use crate::support::{Cluster, DDL, eventually, free_addresses, open};

#[test]
fn leaders_peers_members_transfers_schemas_and_recover_are_logged() {
    let (log, folder) = (Log::start_at(Level::INFO), tempfile::tempdir().unwrap());
    let expect = |line: &str| {
        eventually(line, || log.count(&[&format!("INFO quorate::audit: {line}")]) > 0);
    };
    let root = folder.path().to_owned();
    // Node 0 is a quorum by itself until the end, so no request meets an election.
    let mut cluster = Cluster::start_by(&[1, 0], move |params| {
        let durability = Durability::sync(root.join(params.node_id.to_string()));
        open(Options::from(params).durable(durability))
    });
    expect("a new cluster is formed node=1");
    expect("a new leader node=1 leader=0 term=");

    cluster.kill(1);
    expect("a peer disconnected node=0 peer=1");
    cluster.open_all(&[1]);
    expect("a peer reconnected after a restart node=0 peer=1");
    cluster.kill(1);
    std::fs::remove_dir_all(folder.path().join("1")).unwrap();
    cluster.open_all(&[1]);
    expect("a peer reconnected without its earlier data node=0 peer=1");
    expect("sending a state snapshot to a peer node=0");
    expect("received a state snapshot node=1");

    let newer = Dictionary::parse(&format!("{DDL} class More {{ string text; list; }};")).unwrap();
    cluster.db(0).change_schema(cluster.db(0).dictionary(), &newer).unwrap();
    expect("the schema is changed node=1");

    let (operator, addr) = (cluster.db(0).cluster().unwrap(), free_addresses(1).remove(0));
    operator.add_node(&addr, 0).unwrap();
    expect(&format!("a member was added or changed node=1 member=2 rank=0 addr={addr:?}"));
    operator.remove_node(NodeId(2)).unwrap();
    expect("a member is removed from the list node=1 member=2");
    operator.set_rank(NodeId(1), 1).unwrap();
    expect("these ranks are in force node=0 ranks={0: 1, 1: 1}");

    cluster.kill(1);
    eventually("the survivor recovers", || operator.recover().is_ok());
    expect("the cluster was formed again by recover node=0");
}
