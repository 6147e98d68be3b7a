//! Nodes that were told of their removal, and are started again without reaching their cluster.

use std::fs;

use quorate_cluster::{
    AdminAnswer, AdminClient, AdminRequest, ClusterError, NodeId, OpenError, RejectReason,
};

use crate::support::disks::{self, Disks};
use crate::support::{Node, PATIENCE, add_times, all_have, eventually, params, side_by_side};

/// Long enough for an election, ms.
const WAIT_MS: u64 = 3_000;

fn open_within(disks: &Disks, ranks: &[u32], id: u32, ms: u64) -> Result<Node, OpenError> {
    disks::open(&disks.path(id), params(&disks.addresses, ranks, id).with_connect(ms, 50))
}

/// The last node is recovered, and removes the others. Those in `told` learn of that, and then no
/// node runs.
fn old_site(ranks: &[u32], told: &[u32]) -> Disks {
    let disks = Disks::new(ranks.len());
    let open = |id| open_within(&disks, ranks, id, 20_000);
    let mut nodes = side_by_side(0..ranks.len() as u32, |id| open(id).unwrap());
    add_times(&nodes[0], 3);
    all_have(&nodes, 3);
    let survivor = nodes.pop().unwrap();
    nodes.into_iter().for_each(Node::kill);
    let cluster = survivor.db.cluster().unwrap();
    eventually("the survivor is recovered", || cluster.recover().is_ok());
    eventually("it has a vote", || cluster.set_rank(NodeId(survivor.id), 2).is_ok());
    for id in 0..survivor.id {
        eventually("an old node is removed", || cluster.remove_node(NodeId(id)).is_ok());
    }
    for id in told {
        // An only voter may be ready before the answer comes.
        match open(*id).map(|node| node.listener.join()) {
            Ok(Err(ClusterError::Removed))
            | Err(OpenError::Cluster(ClusterError::Removed))
            | Err(OpenError::Rejected { reason: RejectReason::Removed, .. }) => {}
            other => panic!("{other:?}"),
        }
    }
    drop(cluster);
    survivor.kill();
    disks
}

fn recover(address: &str) -> bool {
    let client = AdminClient::connect(address, PATIENCE);
    let answer = client.and_then(|mut client| client.request(&AdminRequest::Recover));
    matches!(answer, Ok(AdminAnswer::Recovered(_)))
}

#[test]
fn a_removed_node_forms_no_cluster_with_another_old_node() {
    // Only the higher id dials, so this tries both directions.
    side_by_side([0, 1], |told: u32| {
        let disks = old_site(&[1, 1, 1], &[told]);
        let open = |id| open_within(&disks, &[1, 1, 1], id, WAIT_MS).map(drop);
        let opened = side_by_side([told, 1 - told], open);
        assert!(opened.iter().all(Result::is_err), "{opened:?}");
        let text = opened[0].as_ref().unwrap_err().to_string();
        assert!(text.contains("was removed") && text.contains("`recover`"), "{text}");
    });
}

#[test]
fn a_removed_only_voter_does_not_lead_until_its_note_is_deleted() {
    let disks = old_site(&[1, 0], &[0]);
    let text = open_within(&disks, &[1, 0], 0, WAIT_MS).map(drop).unwrap_err().to_string();
    let note = disks.path(0).join("removed");
    assert!(text.contains(note.to_str().unwrap()), "{text}");
    fs::remove_file(note).unwrap();
    all_have(&[open_within(&disks, &[1, 0], 0, 20_000).unwrap()], 3);
}

#[test]
fn a_removed_node_can_be_recovered_and_another_one_joins_it() {
    let disks = old_site(&[1, 1, 1], &[0, 1]);
    let nodes = std::thread::scope(|scope| {
        let opening = scope.spawn(|| disks.open_all(&[0, 1]));
        eventually("one of them is recovered", || {
            disks.addresses[..2].iter().any(|address| recover(address))
        });
        opening.join().unwrap()
    });
    add_times(&nodes[1], 1);
    all_have(&nodes, 4);
    eventually("the notes are gone", || (0..2).all(|id| !disks.path(id).join("removed").exists()));
    nodes.into_iter().for_each(Node::kill);
    all_have(&disks.open_all(&[0, 1]), 4);
}
