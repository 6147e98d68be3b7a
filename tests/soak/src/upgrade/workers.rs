//! Workers in an upgrade. They run the same writers as the nodes, and meet the same judges.
//!
//! An owner may refuse a worker of another version. If it admits one, that worker must work: this
//! finds a change of the shared memory that did not change its layout's number.

use quorate_kit::Result;

use crate::cluster::Cluster;
use crate::protocol::{NODES, Order, RecentOrder, WORKERS};

const OWNERS: [usize; 2] = [0, NODES - 1];

/// Adds the workers, after the guests.
pub(super) fn add(cluster: &mut Cluster) {
    for (worker, owner) in WORKERS.into_iter().zip(OWNERS) {
        cluster.add_seat(&cluster.seats[owner].program.clone());
        cluster.seats[worker].setup.host = owner;
    }
}

/// Kills the workers. They will start at their own nodes, with those nodes' programs.
pub(super) fn follow_nodes(cluster: &mut Cluster) -> Result<()> {
    for (worker, owner) in WORKERS.into_iter().zip(OWNERS) {
        cluster.seats[worker].program = cluster.seats[owner].program.clone();
        cluster.seats[worker].setup.host = owner;
    }
    cluster.kill(&WORKERS)
}

/// Moves each worker to the node of the other version, unless that node refuses it.
pub(super) fn swap(cluster: &mut Cluster) -> Result<()> {
    for (worker, other) in WORKERS.into_iter().zip(OWNERS.into_iter().rev()) {
        if cluster.ask(worker, &Order::Recent(RecentOrder::MayAttach(other)))? {
            cluster.kill(&[worker])?;
            cluster.seats[worker].setup.host = other;
            println!("node {other} admits a worker of the other version");
        } else {
            println!("node {other} refuses a worker of the other version");
        }
    }
    cluster.work()
}
