//! Clusters side by side: three nodes of Quorate and of other systems, with the same clients.
//!
//! This module starts and ends each cluster, runs its clients, and counts their work. The choice of
//! clusters and workloads belongs to `contest` and `disk`.

pub(crate) mod bare;
pub(crate) mod etcd;
pub(crate) mod galera;
pub(crate) mod load;
pub(crate) mod node;
pub(crate) mod nodes;
pub(crate) mod orders;
pub(crate) mod pair;
pub(crate) mod place;
pub(crate) mod records;
pub(crate) mod redis;
mod servers;
pub(crate) mod zookeeper;

use std::time::Duration;

use crate::AnyError;
use load::{Load, Meter};

/// How many nodes a cluster has where it is compared with others.
pub(crate) const NODES: usize = 3;

/// The operation that a client repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Workload {
    /// Gives one record another value.
    Write,
    /// Gives ten records other values, all or none.
    Txn10,
    /// Reads a record and writes its successor, unless another client changed it first.
    Rmw,
    /// Reads a record, and sees every write that was acknowledged anywhere before.
    ReadLinearizable,
    /// Reads a record from the local state of the client's node.
    ReadLocal,
    /// Nineteen reads that see every acknowledged write, and then a write.
    Mixed,
}

impl Workload {
    /// Its name, in files and on command lines.
    pub(crate) fn name(self) -> String {
        clap::ValueEnum::to_possible_value(&self).expect("none is hidden").get_name().to_owned()
    }

    /// The workload of a client's operation with this number.
    pub(crate) fn operation(self, number: u64) -> Self {
        match self {
            Self::Mixed if number.is_multiple_of(20) => Self::Write,
            Self::Mixed => Self::ReadLinearizable,
            other => other,
        }
    }

    /// How many records one operation touches.
    pub(crate) fn records(self) -> usize {
        if self == Workload::Txn10 { 10 } else { 1 }
    }
}

/// The work of all clients of a cluster in one turn.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    /// The workload of all clients.
    pub(crate) workload: Workload,
    /// The numbers of the clients at each node.
    pub(crate) clients: Vec<Vec<u64>>,
    /// For how long.
    pub(crate) time: Duration,
}

/// Spreads the clients evenly over the nodes, starting with the leader.
pub(crate) fn spread(clients: u64, nodes: usize, leader: usize) -> Vec<Vec<u64>> {
    let mut places = vec![Vec::new(); nodes];
    for client in 0..clients {
        places[(leader + client as usize) % nodes].push(client);
    }
    places
}

/// Some nodes that hold the records of all clients.
pub(crate) trait Cluster {
    /// Its name, in tables.
    fn name(&self) -> &'static str;

    /// The number of the node that leads.
    fn leader(&mut self) -> Result<usize, AnyError>;

    /// The ids of its processes, a node each.
    fn processes(&self) -> Vec<u32>;

    /// True if the cluster supports the workload.
    fn can(&self, _workload: Workload) -> bool {
        true
    }

    /// A line for the end of the output.
    fn remark(&mut self) -> Result<Option<String>, AnyError> {
        Ok(None)
    }

    /// Lets clients work. The meter runs while all of them do.
    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError>;
}
