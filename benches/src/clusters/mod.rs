//! Clusters side by side: three nodes of ours and of others, and the same clients for all.
//!
//! What lives here: how each is started and ended, what its clients do, and how what they did is
//! counted. Which of them are compared, and at what, belongs to the programs in `src/bin`.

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

/// What a client does over and over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Gives one record another value.
    Write,
    /// Gives ten records other values, all or none.
    Txn10,
    /// Reads a record and writes what follows from that, unless somebody else was quicker.
    Rmw,
    /// Reads what was acknowledged anywhere before.
    ReadLinearizable,
    /// Reads what the client's node has.
    ReadLocal,
}

impl Workload {
    /// All there are, in the order of the tables.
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

    /// How many records one operation has to do with.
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

/// What all clients of a cluster do for a while.
#[derive(Clone, Debug)]
pub struct Job {
    /// The same for all of them.
    pub workload: Workload,
    /// The numbers of the clients at each node.
    pub clients: Vec<Vec<u64>>,
    /// For how long.
    pub time: Duration,
}

/// So many clients, spread over so many nodes; the first one is at the leader's.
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

    /// The place of the node that leads.
    fn leader(&mut self) -> Result<usize, AnyError>;

    /// The ids of its processes, a node each.
    fn processes(&self) -> Vec<u32>;

    /// True if it can do that.
    fn can(&self, _workload: Workload) -> bool {
        true
    }

    /// Lets clients work. The meter runs while all of them do.
    fn drive(&mut self, job: &Job, meter: &mut dyn Meter) -> Result<Load, AnyError>;
}
