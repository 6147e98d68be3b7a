//! An operator's changes to a running cluster: its members, and recovery from a lost majority.

use std::time::Duration;

use quorate_harness::protocol::{Command, Request};

use super::{Cluster, PORT};
use crate::{Result, Trouble, lab};

/// How long an operator's request is retried.
const REQUEST_LIMIT: Duration = Duration::from_secs(20);

impl Cluster {
    /// Sends an operator's request to a node, and waits until it is done.
    ///
    /// # Errors
    ///
    /// If it is refused.
    pub fn operate(&mut self, asked: usize, request: Request) -> Result<()> {
        self.nodes.ask(asked, Command::Operate(request, REQUEST_LIMIT))
    }

    /// Adds a node and waits until it is a member. The lab has room for one more node only.
    ///
    /// # Errors
    ///
    /// If it does not become one.
    pub fn grow(&mut self, asked: usize) -> Result<usize> {
        let node = self.size();
        self.operate(asked, Request::Add(format!("{}:{PORT}", lab::address(node))))?;
        self.lives.push(0);
        self.relays.push(None);
        let member = self.spawn(node, node)?;
        self.nodes.push(member);
        self.await_ready(node)?;
        Ok(node)
    }

    /// Removes the node that was added.
    ///
    /// # Errors
    ///
    /// If that is refused.
    pub fn shrink(&mut self, asked: usize) -> Result<()> {
        let node = self.size() - 1;
        self.operate(asked, Request::Remove(node as u32))?;
        self.relays.pop();
        self.lives.pop();
        self.nodes.pop().map_or(Ok(()), |mut removed| removed.kill())
    }

    /// Lets the clients rest, kills enough nodes to lose the quorum, and forms the cluster again
    /// from a survivor. Then all nodes come back and the work resumes.
    ///
    /// # Errors
    ///
    /// If the cluster cannot be formed again, or a node does not come back.
    pub fn lose_majority(&mut self, survivor: usize) -> Result<()> {
        let work = self.work.clone().ok_or_else(|| Trouble::new("nobody works"))?;
        self.rest()?;
        let others = (0..self.size()).filter(|node| *node != survivor);
        let lost: Vec<usize> = others.take(self.size().div_ceil(2)).collect();
        lost.iter().try_for_each(|node| self.nodes[*node].kill())?;
        self.operate(survivor, Request::Recover)?;
        lost.iter().try_for_each(|node| self.restart(*node))?;
        lost.iter().try_for_each(|node| self.await_ready(*node))?;
        self.go_on(&work)
    }
}
