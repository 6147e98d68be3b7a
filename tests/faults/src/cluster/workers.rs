//! A worker process beside each node, for the scenario of [current reads](crate::current). A worker
//! outlives the restarts of its node.

use std::fs::File;

use quorate_kit::process::Signal;

use super::{Cluster, SHARE_VARIABLE};
use crate::processes::NodeProcess;
use crate::protocol::Command;
use crate::{Result, Trouble};

impl Cluster {
    /// Starts the workers, and the current readers and their writers in all processes. Nodes that
    /// are restarted later get such clients too.
    ///
    /// # Errors
    ///
    /// If a node is gone, or a worker cannot be started.
    pub fn read_current(&mut self) -> Result<()> {
        assert!(self.options.has_workers, "the nodes share nothing");
        let this = std::env::current_exe().map_err(Trouble::doing("finding this program"))?;
        for node in 0..self.size() {
            self.send(node, &Command::ReadCurrent)?;
            let mut program = self.lab.command(node, &this);
            program.arg("worker").env(SHARE_VARIABLE, self.share_folder());
            let log = File::create(self.directory().join(format!("{node}-worker.log")));
            let log = log.map_err(Trouble::doing("making a log"))?;
            self.workers.push(NodeProcess::start(program, &self.setup(node, 0, 0), log)?);
        }
        Ok(())
    }

    /// Stops the node's worker, as SIGSTOP does.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn stop_worker(&mut self, node: usize) -> Result<()> {
        self.workers[node].signal(Signal::SIGSTOP)
    }

    /// Lets a stopped worker go on.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn resume_worker(&mut self, node: usize) -> Result<()> {
        self.workers[node].signal(Signal::SIGCONT)
    }

    pub(super) fn check_workers(&mut self) -> Result<()> {
        self.workers.iter_mut().enumerate().try_for_each(|(node, worker)| {
            worker.check().map_err(|why| Trouble::new(format!("the worker of node {node}: {why}")))
        })
    }
}
