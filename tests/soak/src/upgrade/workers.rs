//! Workers in an upgrade. They run the same writers as the nodes, and meet the same judges.
//!
//! An owner may refuse a worker of another version. If it admits one, that worker must work: this
//! finds a change of the shared memory that did not change its layout's number.

use quorate_harness::protocol::Role;
use quorate_kit::Result;

use crate::cluster::Cluster;
use crate::protocol::{NODES, Order, RecentOrder, WORKERS};

const OWNERS: [usize; 2] = [0, NODES - 1];

/// Adds the workers, after the guests.
pub(super) fn add(cluster: &mut Cluster) {
    for (worker, owner) in WORKERS.into_iter().zip(OWNERS) {
        cluster.add(Role::Worker, &cluster.members[owner].program.clone());
        cluster.members[worker].setup.host = owner;
    }
}

/// Kills the workers. They will start at their own nodes, with those nodes' programs.
pub(super) fn follow_nodes(cluster: &mut Cluster) -> Result<()> {
    for (worker, owner) in WORKERS.into_iter().zip(OWNERS) {
        cluster.members[worker].program = cluster.members[owner].program.clone();
        cluster.members[worker].setup.host = owner;
    }
    cluster.members.kill(&WORKERS)
}

/// Moves each worker to the node of the other version, unless that node refuses it.
pub(super) fn swap(cluster: &mut Cluster) -> Result<()> {
    for (worker, other) in WORKERS.into_iter().zip(OWNERS.into_iter().rev()) {
        if cluster.ask(worker, &Order::Recent(RecentOrder::MayAttach(other)))? {
            cluster.members.kill(&[worker])?;
            cluster.members[worker].setup.host = other;
            println!("node {other} admits a worker of the other version");
        } else {
            println!("node {other} refuses a worker of the other version");
        }
    }
    cluster.work()
}
