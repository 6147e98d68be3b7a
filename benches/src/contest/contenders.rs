//! The names of the contenders, and how each is started. Their code is in `clusters`; the
//! measurements know them only by name.

use std::path::Path;

use crate::AnyError;
use crate::clusters::bare::Bare;
use crate::clusters::etcd::Etcd;
use crate::clusters::galera::Galera;
use crate::clusters::nodes::{Nodes, Setup};
use crate::clusters::pair::{self, Pair};
use crate::clusters::redis::Redis;
use crate::clusters::zookeeper::ZooKeeper;
use crate::clusters::{Cluster, NODES};

/// The contenders of three nodes, in the order of the tables.
pub(crate) const NAMES: [&str; 9] = [
    "quorate",
    "quorate-current",
    "quorate-async",
    "quorate-tls",
    "bare-loop",
    "redis-wait1",
    "zookeeper",
    "etcd",
    "galera",
];

/// The contenders of two nodes. They run only if they are named.
pub(crate) const PAIRS: [&str; 2] = [pair::WITH_ARBITER, pair::ARBITER_DOWN];

/// Starts a contender with its files in `folder`. Prints a note if it is not installed.
pub(crate) fn start(name: &str, folder: &Path) -> Result<Option<Box<dyn Cluster>>, AnyError> {
    let started: Option<Box<dyn Cluster>> = match name {
        "quorate" => Some(Box::new(Nodes::start(NODES, Setup::Memory)?)),
        "quorate-current" => Some(Box::new(Nodes::start(NODES, Setup::Current)?)),
        "quorate-async" => Some(Box::new(Nodes::start(NODES, Setup::Pipelined)?)),
        "quorate-tls" => Some(Box::new(Nodes::start(NODES, Setup::Tls)?)),
        pair::WITH_ARBITER => Some(Box::new(Pair::start(folder)?)),
        pair::ARBITER_DOWN => Some(Box::new(Pair::start(folder)?.end_arbiter()?)),
        "bare-loop" => Some(Box::new(Bare::start()?)),
        "redis-wait1" => Redis::start(folder)?.map(|redis| Box::new(redis) as _),
        "zookeeper" => ZooKeeper::start(folder)?.map(|zookeeper| Box::new(zookeeper) as _),
        "etcd" => Etcd::start(folder)?.map(|etcd| Box::new(etcd) as _),
        "galera" => Galera::start(folder)?.map(|galera| Box::new(galera) as _),
        _ => return Err(format!("no contender `{name}`").into()),
    };
    if started.is_none() {
        println!("{name} is not there, so it is left out; `cargo xtask bench cluster` gets it");
    }
    Ok(started)
}
