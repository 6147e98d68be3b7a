//! The steps that etcd, ZooKeeper, Redis and Galera have in common: start one server per node, wait
//! until the cluster has formed, and load the records in batches.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::load::RECORDS;
use super::place::Server;
use super::{AnyError, NODES};

/// How long a cluster may take to form.
const FORM: Duration = Duration::from_secs(60);

/// The usual pause between two attempts to reach a cluster that is forming.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// The server processes of a cluster, which are killed on drop.
pub(super) struct Servers {
    client_ports: Vec<u16>,
    processes: Vec<Server>,
}

impl Servers {
    /// Starts `program` once per node, with its log in `folder`. `prepare` writes the node's files
    /// and returns its arguments. The first [`NODES`] of the `ports` are the ports for clients.
    pub(super) fn start(
        program: &str,
        folder: &Path,
        ports: &[u16],
        prepare: impl Fn(usize) -> Result<Vec<String>, AnyError>,
    ) -> Result<Servers, AnyError> {
        let start = |node: usize| -> Result<Server, AnyError> {
            Ok(Server::start(program, &prepare(node)?, &folder.join(format!("{node}.log")))?)
        };
        let processes = (0..NODES).map(start).collect::<Result<_, _>>()?;
        Ok(Servers { client_ports: ports[..NODES].to_vec(), processes })
    }

    /// The port on which a node accepts clients.
    pub(super) fn port(&self, node: usize) -> u16 {
        self.client_ports[node]
    }

    /// The process id of each node.
    pub(super) fn ids(&self) -> Vec<u32> {
        self.processes.iter().map(Server::id).collect()
    }
}

/// The time limit for a cluster to form.
pub(super) struct Forming(Instant);

impl Forming {
    /// Starts the clock.
    pub(super) fn begin() -> Forming {
        Forming(Instant::now())
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.0.elapsed() > FORM
    }

    /// Repeats `attempt` until it succeeds. Returns its last error once the time limit has passed.
    pub(super) fn retry<T>(
        &self,
        pause: Duration,
        mut attempt: impl FnMut() -> Result<T, AnyError>,
    ) -> Result<T, AnyError> {
        loop {
            match attempt() {
                Err(_) if !self.is_overdue() => thread::sleep(pause),
                result => return result,
            }
        }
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
