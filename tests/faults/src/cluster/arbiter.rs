//! The arbiter of a [pair](crate::pair): a process at the lab's spare place.

use quorate_harness::protocol::Role;
use quorate_harness::{Member, this_program};
use quorate_kit::PATIENCE;

use super::Cluster;
use crate::Result;
use crate::protocol::PairView;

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
        let mut setup = self.setup(self.size(), Role::Arbiter, "arbiter");
        setup.folder = Some(self.directory().join("arbiter"));
        let mut arbiter = Member::new(setup, this_program()?);
        arbiter.start_by(self.lab.command(self.size(), &arbiter.program), None)?;
        arbiter.await_open(PATIENCE)?;
        self.arbiter = Some(arbiter);
        Ok(())
    }

    /// Kills the arbiter's process, as `kill -9` does. Its records stay.
    ///
    /// # Errors
    ///
    /// If the system refuses.
    pub fn kill_arbiter(&mut self) -> Result<()> {
        self.arbiter.take().map_or(Ok(()), |mut arbiter| arbiter.kill())
    }

    /// The last report of the node's present process; all zero if there is none.
    pub fn pair_view(&self, node: usize) -> PairView {
        self.nodes[node].last_event().map(|view| view.pair).unwrap_or_default()
    }
}
