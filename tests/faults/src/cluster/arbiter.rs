//! The arbiter of a [pair](crate::pair): a process at the lab's spare place.

use std::fs::File;

use super::Cluster;
use crate::processes::NodeProcess;
use crate::protocol::PairView;
use crate::{Result, Trouble};

impl Cluster {
    /// Starts the arbiter and waits until it listens. Does nothing if it runs, or without a pair.
    ///
    /// # Errors
    ///
    /// If it cannot be started.
    pub fn start_arbiter(&mut self) -> Result<()> {
        if !self.options.is_pair || self.arbiter.is_some() {
            return Ok(());
        }
        let this = std::env::current_exe().map_err(Trouble::doing("finding this program"))?;
        let mut program = self.lab.command(self.size(), &this);
        program.arg("arbiter");
        let log = self.directory().join("arbiter.log");
        let log = File::options().append(true).create(true).open(log);
        let log = log.map_err(Trouble::doing("making a log"))?;
        let mut arbiter = NodeProcess::start(program, &self.setup(self.size(), 0, 0), log)?;
        self.until("the arbiter does not start", |_| arbiter.answer().map_err(|it| about(&it)))?;
        self.arbiter = Some(arbiter);
        Ok(())
    }

    /// Kills the arbiter's process, as `kill -9` does. Its records stay.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn kill_arbiter(&mut self) -> Result<()> {
        self.arbiter.take().map_or(Ok(()), NodeProcess::kill)
    }

    /// The last report of the node's present process; all zero if there is none.
    pub fn pair_view(&self, node: usize) -> PairView {
        self.nodes[node].process.as_ref().and_then(NodeProcess::pair_view).unwrap_or_default()
    }

    pub(super) fn check_arbiter(&mut self) -> Result<()> {
        self.arbiter.as_mut().map_or(Ok(()), NodeProcess::check).map_err(|it| about(&it))
    }
}

fn about(trouble: &Trouble) -> Trouble {
    Trouble::new(format!("the arbiter: {trouble}"))
}
