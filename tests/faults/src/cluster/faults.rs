//! Faults of a cluster's processes and links, and their repair. Cuts and loss are set on the
//! [`Lab`](crate::lab::Lab) directly, and kills and pauses on a [`Member`].

use std::time::Duration;

use quorate_harness::Member;

use super::Cluster;
use crate::relay;
use crate::{Result, Trouble};

impl Cluster {
    /// Starts a new process of a node that was killed. It need not come up yet.
    ///
    /// # Errors
    ///
    /// If it cannot be started.
    pub fn restart(&mut self, node: usize) -> Result<()> {
        assert!(!self.nodes[node].is_alive(), "node {node} is running");
        self.nodes[node] = self.spawn(node, node)?;
        Ok(())
    }

    /// Starts a second process of the last node, which is the only node that no other node dials.
    ///
    /// # Errors
    ///
    /// If it cannot be started.
    pub fn start_twin(&mut self) -> Result<()> {
        let (place, node) = (self.size(), self.size() - 1);
        self.lab.impersonate(place, node)?;
        self.twin = Some(self.spawn(node, place)?);
        Ok(())
    }

    /// Whether the twin has become a member.
    ///
    /// # Errors
    ///
    /// If it failed.
    pub fn is_twin_ready(&mut self) -> Result<bool> {
        let twin = self.twin.as_mut().ok_or_else(|| Trouble::new("there is no twin"))?;
        twin.check().map(|()| twin.is_open())
    }

    /// Waits until the twin is a member. From then on the twin is the last node. The replaced
    /// process resumes if it was stopped, and is no longer monitored.
    ///
    /// # Errors
    ///
    /// If the twin does not become a member in time.
    pub fn await_takeover(&mut self) -> Result<()> {
        self.until("the twin did not become a member", |it| Ok(it.is_twin_ready()?.then_some(())))?;
        let node = self.size() - 1;
        let twin = self.twin.take().expect("it has become a member");
        self.ousted = Some(std::mem::replace(&mut self.nodes[node], twin));
        self.give_work(node)?;
        self.ousted.as_mut().map_or(Ok(()), Member::resume)
    }

    /// Delays all packets to and from the node.
    ///
    /// # Errors
    ///
    /// If the relay cannot be inserted.
    pub fn delay(&mut self, node: usize, delay: Duration) -> Result<()> {
        self.undelay(node)?;
        let (outer, inner) = self.lab.open_wire(node)?;
        self.relays[node] = Some(relay::start(&self.lab, &outer, &inner, delay)?);
        Ok(())
    }

    /// Ends the delay. Packets under way are lost.
    ///
    /// # Errors
    ///
    /// If the link cannot be restored.
    pub fn undelay(&mut self, node: usize) -> Result<()> {
        self.relays[node] = None;
        self.lab.close_wire(node)
    }

    /// Ends all faults of the network and the processes, and waits until all nodes are members.
    ///
    /// # Errors
    ///
    /// If a node does not come back.
    pub fn heal(&mut self) -> Result<()> {
        self.lab.heal()?;
        self.start_arbiter()?;
        for node in 0..self.size() {
            self.undelay(node)?;
            self.nodes[node].resume()?;
            if !self.nodes[node].is_alive() {
                self.restart(node)?;
            }
        }
        for node in 0..self.size() {
            self.await_ready(node)?;
        }
        self.await_leader().map(|_| ())
    }
}
