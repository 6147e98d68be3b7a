//! The steps that etcd, ZooKeeper, Redis and Galera have in common: start one server per node, and
//! load the records in batches.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use quorate_kit::process::{Process, bound};

use super::NODES;
use super::load::RECORDS;
use crate::AnyError;

/// The usual pause between two attempts to reach a cluster that is forming.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// The server processes of a cluster, which are killed on drop.
pub(super) struct Servers {
    /// Where each node accepts clients.
    pub(super) addresses: Vec<SocketAddr>,
    processes: Vec<Process>,
}

impl Servers {
    /// Starts `program` once per node, with its log in `folder`. `prepare` writes the node's files
    /// and returns its arguments. The first [`NODES`] of the `ports` are the ports for clients.
    /// With fewer ports there are fewer nodes.
    pub(super) fn start(
        program: &str,
        folder: &Path,
        ports: &[u16],
        prepare: impl Fn(usize) -> Result<Vec<String>, AnyError>,
    ) -> Result<Servers, AnyError> {
        let start = |node: usize| -> Result<Process, AnyError> {
            let args = prepare(node)?;
            let log = File::create(folder.join(format!("{node}.log")))?;
            Ok(Process::start_logged(bound(program).args(args), log)?)
        };
        let nodes = NODES.min(ports.len());
        let processes = (0..nodes).map(start).collect::<Result<_, _>>()?;
        let addresses = ports[..nodes].iter().map(|port| (Ipv4Addr::LOCALHOST, *port).into());
        Ok(Servers { addresses: addresses.collect(), processes })
    }

    /// The process id of each node.
    pub(super) fn ids(&self) -> Vec<u32> {
        self.processes.iter().map(Process::id).collect()
    }
}

/// The numbers of all records in ascending order, in batches of at most `size`.
pub(super) fn batches(size: u64) -> impl Iterator<Item = Vec<u64>> {
    let firsts = (0..RECORDS).step_by(size as usize);
    firsts.map(move |first| (first..RECORDS.min(first + size)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batches_hold_each_record_once() {
        assert!(batches(1_000).flatten().eq(0..RECORDS));
        assert!(batches(1_000).all(|batch| (1..=1_000).contains(&batch.len())));
    }
}
