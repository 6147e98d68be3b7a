//! For the runtime's tests: a cluster of two nodes, one of which the test runs by hand.

#![allow(clippy::unwrap_used)]

use std::thread;

use quorate_schema::Dictionary;
use tempfile::TempDir;

use super::Runtime;
use crate::{ClusterNodeParams, ClusterParams, Database, ListenerHandle};

/// See the module.
pub(super) struct Pair {
    /// Node 0, and its runtime, which no thread runs.
    pub(super) own: Database,
    pub(super) runtime: Box<Runtime>,
    /// Node 1, and the thread that runs it.
    pub(super) other: (Database, ListenerHandle),
    pub(super) _folder: TempDir,
}

impl Pair {
    pub(super) fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let address = |node: u32| format!("unix:{}/{node}", folder.path().display());
        let open = |node| {
            let nodes = (0..2).map(|node| ClusterNodeParams::new(address(node))).collect();
            let ddl = "declare database p; class A { unsigned<4> x; list; };";
            let params = ClusterParams::new(node, nodes).with_connect(60_000, 20);
            Database::open("p", Dictionary::parse(ddl).unwrap(), params).unwrap()
        };
        let (own, other) = thread::scope(|scope| {
            let other = scope.spawn(|| {
                let other = open(1);
                let listener = other.spawn_listener().unwrap();
                (other, listener)
            });
            (open(0), other.join().unwrap())
        });
        let runtime = Box::new(own.node().unwrap().take_runtime().unwrap());
        Self { own, runtime, other, _folder: folder }
    }
}
