//! A worker process beside each node, for the scenario of [current reads](crate::current). A worker
//! outlives the restarts of its node.

use quorate_harness::protocol::Role;
use quorate_harness::{Member, this_program};

use super::Cluster;
use crate::Result;
use crate::protocol::Order;

impl Cluster {
    /// Starts the workers, and the current readers and their writers in all processes. Nodes that
    /// are restarted later get such clients too.
    ///
    /// # Errors
    ///
    /// If a node is gone, or a worker cannot be started.
    pub fn read_current(&mut self) -> Result<()> {
        assert!(self.options.has_workers, "the nodes share nothing");
        for node in 0..self.size() {
            self.nodes[node].post(Order::ReadCurrent)?;
            let mut setup = self.setup(node, Role::Worker, &format!("{node}-worker"));
            setup.connect_timeout_ms = None;
            let mut worker = Member::new(setup, this_program()?);
            worker.start_by(self.lab.command(node, &worker.program), None)?;
            self.workers.push(worker);
        }
        Ok(())
    }
}
