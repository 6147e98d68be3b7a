//! The names of the contenders, and how each is started. Their code is in the library's modules;
//! the rest of this program knows them only by name.

use std::path::Path;

use quorate_benches::clusters::bare::Bare;
use quorate_benches::clusters::etcd::Etcd;
use quorate_benches::clusters::galera::Galera;
use quorate_benches::clusters::nodes::Nodes;
use quorate_benches::clusters::redis::Redis;
use quorate_benches::clusters::zookeeper::ZooKeeper;
use quorate_benches::clusters::{AnyError, Cluster, NODES};

/// All contenders, in the order of the tables.
pub(crate) const NAMES: [&str; 8] = [
    "quorate",
    "quorate-async",
    "quorate-tls",
    "bare-loop",
    "redis-wait1",
    "zookeeper",
    "etcd",
    "galera",
];

/// Starts a contender with its files in `folder`. Prints a note if it is not installed.
pub(crate) fn start(name: &str, folder: &Path) -> Result<Option<Box<dyn Cluster>>, AnyError> {
    let started: Option<Box<dyn Cluster>> = match name {
        "quorate" => Some(Box::new(Nodes::start(NODES, None)?)),
        "quorate-async" => Some(Box::new(Nodes::start(NODES, None)?.pipelined())),
        "quorate-tls" => Some(Box::new(Nodes::start_sealed(NODES, folder)?)),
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
