//! Clusters side by side: three nodes of Quorate and of other systems, with the same clients.
//!
//! This module starts and ends each cluster, runs its clients, and counts their work. The choice of
//! clusters and workloads belongs to the programs in `src/bin`.

pub mod bare;
mod certificates;
pub mod etcd;
pub mod galera;
pub mod load;
pub mod node;
pub mod nodes;
pub mod orders;
pub mod place;
pub mod records;
pub mod redis;
mod servers;
pub mod zookeeper;

use std::error::Error;
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;

use load::{Load, Meter};

/// Any error: a bench ends with the first.
pub type AnyError = Box<dyn Error + Send + Sync>;

/// How many nodes a cluster has where it is compared with others.
pub const NODES: usize = 3;

/// The operation that a client repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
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
}

impl Workload {
    /// All workloads, in the order of the tables.
    pub const ALL: [Workload; 5] = [
        Workload::Write,
        Workload::Txn10,
        Workload::Rmw,
        Workload::ReadLinearizable,
        Workload::ReadLocal,
    ];

    /// Its name, in files and on command lines.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Write => "write",
            Workload::Txn10 => "txn10",
            Workload::Rmw => "rmw",
            Workload::ReadLinearizable => "read-linearizable",
            Workload::ReadLocal => "read-local",
        }
    }

    /// How many records one operation touches.
    pub fn records(self) -> usize {
        if self == Workload::Txn10 { 10 } else { 1 }
    }
}

impl FromStr for Workload {
    type Err = AnyError;

    fn from_str(name: &str) -> Result<Workload, AnyError> {
        let found = Workload::ALL.into_iter().find(|workload| workload.name() == name);
        found.ok_or_else(|| format!("no workload `{name}`").into())
    }
}

/// The work of all clients of a cluster in one turn.
#[derive(Clone, Debug)]
pub struct Job {
    /// The workload of all clients.
    pub workload: Workload,
    /// The numbers of the clients at each node.
    pub clients: Vec<Vec<u64>>,
    /// For how long.
    pub time: Duration,
}

/// Spreads the clients evenly over the nodes, starting with the leader.
pub fn spread(clients: u64, nodes: usize, leader: usize) -> Vec<Vec<u64>> {
    let mut places = vec![Vec::new(); nodes];
    for client in 0..clients {
        places[(leader + client as usize) % nodes].push(client);
    }
    places
}

/// Some nodes that hold the records of all clients.
pub trait Cluster {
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

    /// Lets clients work. The meter runs while all of them do.
    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError>;
}
